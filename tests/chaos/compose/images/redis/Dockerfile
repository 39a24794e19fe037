FROM debian:bookworm-slim
RUN groupadd -r -g 999 redis && useradd -r -u 999 -g redis redis \
 && install-packages redis-tools && ln -s redis-check-rdb /usr/bin/redis-server \
 && install -d -o redis -g redis /data
COPY --chmod=755 docker-entrypoint.sh /usr/local/bin/
VOLUME /data
WORKDIR /data
EXPOSE 6379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]
