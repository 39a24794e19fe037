#!/bin/sh
# Starts MySQL or MariaDB with the given arguments, and gives the user "app" the password in the secret.
set -eu
server=mysqld client=mysql
! command -v mariadbd >/dev/null || server=mariadbd client=mariadb
case ${1:-} in mysqld | mariadbd) shift ;; esac

# The temporary server that initializes a new database does not listen on TCP.
sql() { MYSQL_PWD=$MYSQL_ROOT_PASSWORD $client -h 127.0.0.1 -u root "$@"; }

set_login() {
    while :; do
        case $(sql -e 'SELECT 1' 2>&1) in *'ERROR 200'[23]* | *'ERROR 2013'*) sleep 0.5 ;; *) break ;; esac
    done
    MYSQL_PWD=$MYSQL_PASSWORD $client -h 127.0.0.1 -u app -e 'SELECT 1' >/dev/null 2>&1 && return
    quoted=$(printf %s "$MYSQL_PASSWORD" | sed "s/'/''/g")
    sql --default-character-set=utf8mb4 --binary-mode <<END
SET sql_mode = 'NO_BACKSLASH_ESCAPES';
ALTER USER app IDENTIFIED BY '$quoted';
END
}

rm -f /dev/shm/has-login
set_login && touch /dev/shm/has-login || kill $$ &
# The image's entry point does not quote the password, so it gets one that set_login replaces.
MYSQL_PASSWORD=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n') exec docker-entrypoint.sh $server "$@"
