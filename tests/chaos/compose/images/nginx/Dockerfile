FROM debian:bookworm-slim
RUN groupadd -r -g 101 nginx && useradd -r -u 101 -g nginx nginx \
 && install-packages nginx gettext-base \
 && ln -sf /dev/stdout /var/log/nginx/access.log && ln -sf /dev/stderr /var/log/nginx/error.log \
 && rm /etc/nginx/sites-enabled/default && sed -i 's/^user .*/user nginx;/' /etc/nginx/nginx.conf \
 && echo 'server { listen 80; root /usr/share/nginx/html; }' >/etc/nginx/conf.d/default.conf
COPY --chmod=755 docker-entrypoint.sh /
EXPOSE 80
STOPSIGNAL SIGQUIT
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["nginx", "-g", "daemon off;"]
