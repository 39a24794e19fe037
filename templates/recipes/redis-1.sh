#!/bin/sh
# The operations on a Redis database. The first argument names the operation. Flotilla passes its
# current copy of this file to the running container, so a change needs no restart.
set -eu

fail() { echo "$*" >&2; exit 1; }
own() { redis-cli "$@"; }
other() { env -u REDISCLI_AUTH redis-cli -p 16390 "$@"; }
has() { "$1" info | grep -Eq "$2"; }
await() {
    until has "$1" "$2" 2>/dev/null; do
        kill -0 "$server" 2>/dev/null || fail "Redis cannot load the dump."
        sleep 0.2
    done
}
count_lasting_keys() { "$1" info keyspace | awk -F '[=,]' '{ keys += $2 - $4 } END { print keys + 0 }'; }

# Writes a snapshot of one moment, in the RDB format.
dump() {
    file=$(mktemp)
    trap 'rm -f "$file"' EXIT
    own --rdb "$file" >&2
    cat "$file"
}

# The server copies the data from a temporary server, which has loaded the dump. The keys are counted
# for "verify".
restore() {
    cd "$(mktemp -d)"
    cat >dump.rdb
    docker-entrypoint.sh redis-server --bind 127.0.0.1 --port 16390 --dir "$PWD" --save '' --databases 1024 \
        --repl-diskless-sync-delay 0 --loglevel warning >&2 &
    server=$!
    trap 'kill "$server" 2>/dev/null || true; rm -r "$PWD"' EXIT
    await other '^loading:0'
    await own '^loading:0'
    [ "$(own replicaof 127.0.0.1 16390)" = OK ]
    await own '^master_link_status:up'
    [ "$(own replicaof no one)" = OK ]
    while has own '^(aof_rewrite_(in_progress|scheduled)|rdb_bgsave_in_progress):1'; do sleep 0.2; done
    has own '^aof_last_bgrewrite_status:ok'
    [ "$(own save)" = OK ]
    count_lasting_keys other >/dev/shm/restored
}

verify() {
    dumped=$(cat /dev/shm/restored) keys=$(count_lasting_keys own)
    echo "The server has $keys keys that do not expire, and the dump has $dumped."
    [ "$keys" -ge "$dumped" ]
}

case $1 in
dump | restore | verify) "$@" ;;
load) restore ;;
*) fail "This version of Flotilla does not have the operation $1." ;;
esac
