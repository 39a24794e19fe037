FROM debian:bookworm-slim
RUN groupadd -r -g 999 mysql && useradd -r -u 999 -g mysql -d /var/lib/mysql mysql \
 && install-packages mariadb-server-core mariadb-client-core \
 && mkdir -p /docker-entrypoint-initdb.d /etc/mysql/mariadb.conf.d \
 && printf '[mariadbd]\ndatadir=/var/lib/mysql\nhost-cache-size=0\nskip-name-resolve\n' >/etc/mysql/mariadb.conf.d/50-server.cnf \
 && install -d -o mysql -g mysql /var/lib/mysql && install -d -o mysql -g mysql -m 1777 /run/mysqld
COPY --chmod=755 docker-entrypoint.sh /usr/local/bin/
VOLUME /var/lib/mysql
EXPOSE 3306
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["mariadbd"]
