#!/bin/sh
# Starts MySQL or MariaDB with the given arguments. mysql-password-1.sh then sets the passwords.
set -eu
server=mysqld
! command -v mariadbd >/dev/null || server=mariadbd
case ${1:-} in mysqld | mariadbd) shift ;; esac

rm -f /dev/shm/has-login
# Without this, the image of MariaDB leaves the system tables of an older version as they are.
export MARIADB_AUTO_UPGRADE="${MARIADB_AUTO_UPGRADE-1}"
# The image's entry point does not quote the password, so it gets a temporary one.
MYSQL_PASSWORD=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n') exec docker-entrypoint.sh $server "$@"
