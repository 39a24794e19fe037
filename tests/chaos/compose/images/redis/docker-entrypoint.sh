#!/bin/sh -e
# Takes ownership of the data as root, and continues as redis. The official build has no protected mode.
case $1 in -* | *.conf) set -- redis-server "$@" ;; esac
[ "$1" = redis-server ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
    find . ! -user redis -exec chown redis {} +
    exec gosu redis "$0" "$@"
fi
umask 077
exec "$@" --protected-mode no
