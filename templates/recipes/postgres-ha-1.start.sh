#!/bin/sh
# Starts $MEMBER of the replica group $GROUP under Patroni, after finding out whether its data is current.
set -e
umask 077
cd /var/lib/postgresql
fail() { echo "$*" >&2; exit 1; }
identify() { pg_controldata 2>/dev/null | sed -n 's/^Database system identifier: *//p'; }
initialize() {
  rm -rf new
  echo "$POSTGRES_PASSWORD" >/tmp/password
  initdb --username app --pwfile /tmp/password --encoding UTF8 --data-checksums new
  echo 'CREATE DATABASE app' | postgres --single -D new postgres
  mv -T new pgdata
}
[ ! -s pgdata/PG_VERSION ] || [ "$(cat pgdata/PG_VERSION)" = "$PG_MAJOR" ] ||
  fail "The data is of PostgreSQL $(cat pgdata/PG_VERSION). Add a database of version $PG_MAJOR, and load a dump into it."

# The temporary copies that restore or verify a backup run without Patroni.
if [ -z "$CONSUL_ADDR" ] || [ "${SERVICE#restoring-}" != "$SERVICE" ]; then
  [ -d pgdata ] || initialize
  exec postgres -h 0.0.0.0 -k /tmp
fi

# The key "current" has the system identifier of the group's database, which is also the scope of Patroni's keys.
# A key for each member has the identifier that the member used last. A project that is created again has a new
# password, and so new keys.
keys=${KEYS:?}/id-$(echo "$POSTGRES_PASSWORD" | sha256sum | cut -c 1-8)
consul() { key=$1; shift; curl -s -m 5 -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" "$@" "http://$CONSUL_ADDR/v1/kv/$keys/$key?raw"; }
get() {
  until reply=$(consul "$1" -w ' %{http_code}') && case $reply in *' 200' | *' 404') ;; *) false ;; esac; do sleep 1; done
  case $reply in *' 200') echo "${reply% *}" ;; esac
}
put() { until consul "$1" -f -o /dev/null -X PUT -d "$2"; do sleep 1; done; }
another_runs() {
  for other in "$GROUP-a" "$GROUP-b" "$GROUP-c"; do
    [ "$other" != "$MEMBER" ] && curl -fs -m 2 -o /dev/null "http://$other:8008/health" && return
  done
  return 1
}
id=$(get current) last=$(get "$MEMBER") deadline=$(($(date +%s) + 60))
[ "$MEMBER" != "$GROUP-a" ] || [ -n "$id$(identify)" ] || initialize
own=$(identify)
if [ -n "$own" ] && [ "$own" != "$id" ]; then
  # An identifier begins with the time at which the database was created.
  newest=$(printf '%s\n' "$own" "$id" | sort -n | tail -n 1)
  if [ -z "$id" ] || [ "$last" = "$id" ] || { [ "$own" != "$last" ] && [ "$own" = "$newest" ]; }; then
    # The database is new, or a restore has replaced this member's volume.
    put current "$own"
    id=$own
  else
    echo "The database was restored without this member. Its old data stays in $PWD/replaced for a week."
    rm -rf replaced
    touch pgdata
    mv pgdata replaced
    own=
  fi
fi
if [ -z "$own" ]; then
  until another_runs; do
    [ "$(date +%s)" -lt $deadline ] ||
      fail "No member with data is running. Start one, or restore a backup. To start empty, run: flotilla kv delete $keys/current"
    sleep 1
  done
  id=$(get current)
  [ -n "$id" ] || fail "The key $keys/current is missing. Restart a member that has data."
fi
put "$MEMBER" "$id"
while sleep 2; do
  find . -maxdepth 1 -name replaced -mtime +7 -exec rm -rf {} + || true
  current=$(get current)
  [ "${current:-$id}" = "$id" ] || { kill $$; break; }
done &

cat >/tmp/patroni.yaml <<END
name: $MEMBER
namespace: $KEYS
scope: '$id'
restapi: {listen: '0.0.0.0:8008', connect_address: '$MEMBER:8008'}
# Without checks, a restart of the node's server causes no failover.
consul: {host: '$CONSUL_ADDR', token: '$CONSUL_HTTP_TOKEN', checks: []}
postgresql:
  listen: 0.0.0.0:5432
  connect_address: $MEMBER:5432
  data_dir: $PGDATA
  pgpass: /tmp/pgpass
  basebackup: {checkpoint: fast}
  authentication: {superuser: {username: app}, replication: {username: app}}
  parameters: {unix_socket_directories: /tmp}
  pg_hba: [local all all trust, host all all all scram-sha-256, host replication app all scram-sha-256]
END
# Patroni stores these settings once; patronictl edit-config changes them. With this section, an empty member could
# create a second database. A commit waits for each standby that is up. Either can therefore take over, and
# the other is never ahead of it, which would make writes wait for a rewind. With failsafe_mode, the primary
# continues while Flotilla has no quorum, if it reaches both standbys.
[ ! -d pgdata ] || cat >>/tmp/patroni.yaml <<END
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    failsafe_mode: true
    synchronous_mode: true
    synchronous_mode_strict: true
    synchronous_node_count: 2
    postgresql: {use_pg_rewind: true, parameters: {max_slot_wal_keep_size: 8GB}}
END
export PATRONI_SUPERUSER_PASSWORD="$POSTGRES_PASSWORD" PATRONI_REPLICATION_PASSWORD="$POSTGRES_PASSWORD"
exec patroni /tmp/patroni.yaml
