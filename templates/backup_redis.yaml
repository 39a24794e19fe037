backup:
  covers: [.]
  # The dump is a snapshot of one moment, in the RDB format.
  dump: |
    set -e
    {{login}}
    file=$(mktemp); trap 'rm -f "$file"' EXIT
    {{program}}-cli{{options}} --rdb "$file" >&2
    cat "$file"
  # The server copies the data from a temporary server, which has loaded the dump. The keys are counted for "verify".
  restore: |
    set -e
    {{login}}
    own() { {{program}}-cli{{options}} "$@"; }
    other() { env -u REDISCLI_AUTH {{program}}-cli -p 16390 "$@"; }
    has() { [ "$("$1" info | grep -Ec "$2")" != 0 ]; }
    await() { until has "$1" "$2"; do kill -0 "$server"; sleep 0.2; done; }
    cd "$(mktemp -d)"; cat >dump.rdb
    docker-entrypoint.sh {{program}}-server --bind 127.0.0.1 --port 16390 --dir "$PWD" --save '' --databases 1024 \
      --repl-diskless-sync-delay 0 --loglevel warning >&2 &
    server=$!; trap 'kill "$server"; rm -r "$PWD"' EXIT
    await other '^loading:0' 2>/dev/null
    await own '^loading:0'
    [ "$(own replicaof 127.0.0.1 16390)" = OK ]
    await own '^master_link_status:up'
    [ "$(own replicaof no one)" = OK ]
    while has own '^(aof_rewrite_(in_progress|scheduled)|rdb_bgsave_in_progress):1'; do sleep 0.2; done
    has own '^aof_last_bgrewrite_status:ok'
    [ "$(own save)" = OK ]
    other info keyspace | awk -F '[=,]' '{ keys += $2 - $4 } END { print keys + 0 }' >/dev/shm/restored
  verify: |
    set -e
    {{login}}
    dumped=$(cat /dev/shm/restored)
    keys=$({{program}}-cli{{options}} info keyspace | awk -F '[=,]' '{ keys += $2 - $4 } END { print keys + 0 }')
    echo "The server has $keys keys that do not expire, and the dump has $dumped."
    [ "$keys" -ge "$dumped" ]
