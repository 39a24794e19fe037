#!/bin/bash
# Takes ownership of the data as root, and continues as mysql. A new database gets its users and runs its init scripts
# on a temporary server that has only a Unix socket.
set -euo pipefail
[[ $1 != -* ]] || set -- mariadbd "$@"
[ "$1" = mariadbd ] || exec "$@"

if [ "$(id -u)" = 0 ]; then
    find /var/lib/mysql /run/mysqld ! -user mysql -exec chown mysql: {} +
    exec gosu mysql "$0" "$@"
fi

if [ ! -d /var/lib/mysql/mysql ]; then
    password=${MARIADB_PASSWORD:-$(cat "$MARIADB_PASSWORD_FILE")}
    mariadb-install-db --auth-root-authentication-method=normal --skip-test-db
    "$@" --skip-networking &
    until mariadb --user=root --execute='SELECT 1' &>/dev/null; do
        kill -0 $!
        sleep 1
    done
    mariadb --user=root <<SQL
CREATE DATABASE \`$MARIADB_DATABASE\`;
GRANT ALL ON \`$MARIADB_DATABASE\`.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$password';
ALTER USER root@localhost IDENTIFIED BY '$MARIADB_ROOT_PASSWORD';
SQL
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -f "$script" ] || MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb --user=root "$MARIADB_DATABASE" <"$script"
    done
    kill $!
    wait $!
fi
exec "$@"
