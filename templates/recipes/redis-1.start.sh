#!/bin/sh
# Starts Redis with the given arguments. The server syncs each write to disk before it responds.
set -eu
[ "${1:-}" != redis-server ] || shift
escaped=$(printf %s "$REDISCLI_AUTH" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')
printf 'AUTH "%s"\n' "$escaped" >/dev/shm/logins # for redis-password-1.sh
exec docker-entrypoint.sh redis-server - --appendonly yes --appendfsync always "$@" <<END
requirepass "$escaped"
END
