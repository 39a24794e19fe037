#!/bin/sh
# The operations on the archive of PostgreSQL's write-ahead log. The first argument names the operation.
# A replication slot keeps the log that the archive lacks. Its name identifies the chain (see
# wal_chain.h). Positions are numbers of bytes, and times are in milliseconds since 1970.
# A member of a replica group has GROUP, and runs under Patroni.
set -eu
umask 077

export PGUSER=postgres PGDATABASE=postgres PGCONNECT_TIMEOUT=20
# The application may have functions in "public".
export PGOPTIONS='-c default_transaction_read_only=off -c statement_timeout=0 -c search_path=pg_catalog'

fail() { echo "$*" >&2; exit 1; }
sql() { psql -XAtq -F ' ' -v ON_ERROR_STOP=1 "$@"; }

NOW='floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint'
FLUSHED="pg_current_wal_flush_lsn() - '0/0'"

# Arguments: a text that Patroni's settings have after the change, and a Python expression for the
# change. Returns once this member uses the new settings.
configure_patroni() {
    ! grep -qF "$1" "$PGDATA/patroni.dynamic.json" || return 0
    python3 - <<END
import base64, http.client, json, os, sys
login = "{PATRONI_RESTAPI_USERNAME}:{PATRONI_RESTAPI_PASSWORD}".format_map(os.environ)
def request(method, body=None):
    api = http.client.HTTPConnection("127.0.0.1", 8008, timeout=20)
    api.request(method, "/config", body, {"Authorization": b"Basic " + base64.b64encode(login.encode())})
    response = api.getresponse()
    if response.status != 200:
        sys.exit(f"Patroni has not changed its settings: {response.reason}")
    return json.load(response)
try:
    own_slots = [slot for slot in request("GET").get("ignore_slots") or [] if not str(slot.get("name")).startswith("flotilla_")]
    request("PATCH", json.dumps($2))
except OSError as error:
    sys.exit(f"Patroni does not respond: {error}")
END
    for _ in $(seq 100); do
        ! grep -qF "$1" "$PGDATA/patroni.dynamic.json" || return 0
        sleep 0.2
    done
    fail "Patroni has not applied its new settings."
}

# Lets the slot keep a quarter of the available disk space, as a power of two from 64 MB to 8 GB.
# Past that, the server drops the log at its next checkpoint. ALTER SYSTEM overrides the limit. The
# arguments are the size of the kept log, and limit.disk or 0, half of which counts as available.
limit_kept_log() {
    free_kb=$(df -Pk "$PGDATA" | awk 'END { print $4 }')
    free_mb=$((free_kb / 1024 + $1 / 1048576))
    [ "$2" -eq 0 ] || [ $free_mb -lt $(($2 / 2097152)) ] || free_mb=$(($2 / 2097152))
    limit_mb=8192
    while [ $limit_mb -gt 64 ] && [ $limit_mb -gt $((free_mb / 4)) ]; do
        limit_mb=$((limit_mb / 2))
    done
    if [ -n "${GROUP:-}" ]; then
        setting="\"max_slot_wal_keep_size\": \"${limit_mb}MB\""
        configure_patroni "$setting" "{'postgresql': {'parameters': {$setting}}}"
        return
    fi
    line="max_slot_wal_keep_size = ${limit_mb}MB"
    [ "$(cat "$PGDATA/flotilla.conf" 2>/dev/null)" != "$line" ] || return 0
    grep -q '^include_if_exists.*flotilla.conf' "$PGDATA/postgresql.conf" ||
        printf '\n%s\n' "include_if_exists = 'flotilla.conf'" >>"$PGDATA/postgresql.conf"
    echo "$line" >"$PGDATA/flotilla.conf.new"
    mv "$PGDATA/flotilla.conf.new" "$PGDATA/flotilla.conf"
    sql -o /dev/null -c 'SELECT pg_reload_conf()'
}

# Prints the chain, the slot's position, the end of the log, the time, the segment size, the
# timeline and the snapshot of transactions. Moves the slot to the position $3. Unless the expected
# chain is intact, and belongs to this copy of the data, prints only the name for a new one. Prints
# nothing on a standby.
open_chain() {
    sql -v directory="$1" -v expected="$2" -v archived="$3" <<END
SELECT pg_is_in_recovery() AS is_standby \gset
\if :is_standby
    \quit
\endif
SELECT left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) AS timeline \gset
SELECT 'flotilla_' || :'directory' || '_' || lower(:'timeline') || '_' AS prefix \gset
SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots
    WHERE slot_name ~ '^flotilla_[0-9a-f]{8}_' AND NOT (slot_name = :'expected' AND
        starts_with(slot_name, :'prefix') AND coalesce(wal_status, 'lost') <> 'lost') \gset
SELECT count(*) = 0 AS is_new FROM pg_replication_slots WHERE slot_name = :'expected' \gset
\if :is_new
    SELECT :'prefix' || $NOW || '${GROUP:+_ha}';
    \quit
\endif
SELECT count(pg_replication_slot_advance(slot_name, restart_lsn + (:archived - (restart_lsn - '0/0'))))
    FROM pg_replication_slots WHERE slot_name = :'expected' AND restart_lsn - '0/0' < :archived \gset
SELECT slot_name, restart_lsn - '0/0', $FLUSHED, $NOW,
    (SELECT setting FROM pg_settings WHERE name = 'wal_segment_size'), :'timeline', pg_current_snapshot()
    FROM pg_replication_slots WHERE slot_name = :'expected';
END
}

# Most of the log is images of pages, which cost the server far less to compress than restic to store.
compress_log() {
    [ "$(sql -c "SELECT source = 'default' AND 'lz4' = ANY (enumvals) FROM pg_settings
        WHERE name = 'wal_compression'")" = t ] || return 0
    printf '\n%s\n' 'wal_compression = lz4' >>"$PGDATA/postgresql${GROUP:+.base}.conf"
    sql -o /dev/null -c 'SELECT pg_reload_conf()'
}

# Patroni drops a slot unless its settings name it. The arguments are the directory and the chain.
begin_chain() {
    compress_log
    [ -z "${GROUP:-}" ] || configure_patroni "$2" "{'ignore_slots': [*own_slots, {'name': '$2'}]}"
    start=$(sql -c "SELECT $FLUSHED FROM pg_create_physical_replication_slot('$2', true)")
    open_chain "$1" "$2" "$start"
}

# Drops the slot that a standby has from its time as the primary.
release_log() {
    [ -n "$(find "$PGDATA/pg_replslot" -name 'flotilla_*')" ] || return 0
    sql -c "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
        WHERE slot_name ~ '^flotilla_[0-9a-f]{8}_' AND pg_is_in_recovery()"
}

# Commits a transaction, at which a replay can stop. Prints a time before the commit, the commit's
# position, the end of the log, and the snapshot that shows that nothing else has been committed.
commit_marker() {
    sql <<END
SET synchronous_commit = local;
SELECT $NOW AS before, pg_current_snapshot() AS snapshot \gset
SELECT pg_logical_emit_message(true, 'flotilla', '') - '0/0' AS marker,
    pg_current_xact_id()::text::bigint AS own \gset
SELECT :before, :marker, $FLUSHED, CASE WHEN :'snapshot' = :own || ':' || :own || ':'
    THEN :own + 1 || ':' || :own + 1 || ':' ELSE '-' END;
END
}

segment_name() { printf '%s%08X%08X' "$timeline" $(($1 >> 32)) $(($1 % 4294967296 / segment_size)); }

write_log() {
    at=$1
    while [ "$at" -lt "$2" ]; do
        offset=$((at % segment_size))
        size=$((segment_size - offset < $2 - at ? segment_size - offset : $2 - at))
        dd if="$PGDATA/pg_wal/$(segment_name "$at")" bs=262144 iflag=skip_bytes,count_bytes \
            skip=$offset count=$size status=none
        at=$((at + size))
    done
}

# Arguments: those of open_chain, the snapshot of the previous call, the largest size to write, and
# limit.disk. Prints a line "CHAIN FROM TO MARKER TIME SNAPSHOT", and then the log from FROM to TO.
# That is empty if nothing was committed since the previous call. MARKER is 0 unless the log is
# written to its end. Fails without a message on a standby.
read_log() {
    state=$(open_chain "$1" "$2" "$3")
    [ -n "$state" ] || exit 1
    [ "${state% *}" != "$state" ] || state=$(begin_chain "$1" "$state")
    read -r chain from to time segment_size timeline snapshot <<END
$state
END
    limit_kept_log $((to - from)) "$6"
    if [ "$chain $snapshot" = "$2 $4" ] && [ $((to - from)) -lt $((2 * segment_size)) ]; then
        echo "$chain $from $from 0 $time $snapshot"
        return
    fi
    state=$(commit_marker)
    read -r time marker to snapshot <<END
$state
END
    [ $((to - from)) -le "$5" ] || to=$((from + $5)) marker=0 snapshot=-
    echo "$chain $from $to $marker $time $snapshot"
    write_log "$from" "$to"
    [ "$(sql -c "SELECT restart_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = '$chain'")" = "$from" ] ||
        fail "The server has dropped the log while it was being read."
}

# A member accepts replication only over TCP.
base_backup() {
    [ -z "${GROUP:-}" ] || export PGHOST=127.0.0.1 PGPASSWORD="$SUPERUSER_PASSWORD"
    exec pg_basebackup --format tar --pgdata - --wal-method none --checkpoint fast --no-manifest
}

# Prints the end of the log and the time, if the chain $1 still exists.
log_position() {
    sql -c "SELECT $FLUSHED, $NOW + 1 FROM pg_replication_slots WHERE slot_name = '$1'"
}

# The remaining operations run in a container without a server, unless this one precedes them.
beside_server() {
    PGDATA=$PGDATA.replay
    "$@"
}

unpack_base() {
    mkdir "$PGDATA"
    tar -xf - -C "$PGDATA"
}

unpack_log() {
    control=$(LC_ALL=C pg_controldata)
    segment_size=$(echo "$control" | sed -n 's/^Bytes per WAL segment: *//p')
    timeline=$(printf %08X "$(sed -n 's/^START TIMELINE: //p' "$PGDATA/backup_label")")
    at=$1
    { head -c $((at % segment_size)) /dev/zero; cat; } | while :; do
        file=$PGDATA/pg_wal/$(segment_name "$at")
        dd of="$file" bs=1048576 count=$((segment_size / 1048576)) iflag=fullblock status=none
        size=$(stat -c %s "$file")
        head -c $((segment_size - size)) /dev/zero >>"$file"
        # pg_waldump reads the header of any file. A base backup begins in a new segment, so it does
        # not need the first one.
        if [ "$size" -le 0 ] || [ $((at % segment_size)) -ne 0 ]; then rm "$file"; fi
        [ "$size" -eq "$segment_size" ] || break
        at=$((at - at % segment_size + segment_size))
    done
}

# Prints a position just after the last commit until the time $1. PostgreSQL's own target of a time
# would replay everything before the next commit, and DROP DATABASE deletes the files before that.
find_last_commit() {
    found=$(TZ=UTC pg_waldump --rmgr Transaction --path "$PGDATA/pg_wal" --timeline $((0x$timeline)) \
        --start "$(sed -n 's/^START WAL LOCATION: \([^ ]*\).*/\1/p' "$PGDATA/backup_label")" 2>/dev/shm/waldump.log |
        awk -v target="$1" 'BEGIN { last = "0 0" }
            match($0, /desc: COMMIT(_PREPARED [0-9]+:)? [-0-9]+ [0-9:.]+/) {
                time = substr($0, RSTART + RLENGTH - 26, 26); sub(/ /, "T", time)
                if (time > target "000") { print last; exit }
                match($0, /lsn: [0-9A-F\/]+/); last = substr($0, RSTART + 5, RLENGTH - 5); sub(/\//, " ", last)
            }')
    [ -n "$found" ] || fail "The archived log is corrupt, or ends before that time. $(cat /dev/shm/waldump.log)"
    echo $(((0x${found% *} << 32) + 0x${found#* } + 1))
}

# Starts a server on the unpacked data, whose settings may be those of Patroni or of another image.
start_server() {
    export PGHOST=/dev/shm PGPORT=5433
    echo 'local all all trust' >/dev/shm/replay.hba
    postgres -h '' -k $PGHOST -p $PGPORT -c hba_file=/dev/shm/replay.hba -c ident_file=/dev/null -c ssl=off \
        -c synchronous_standby_names= -c archive_mode=off -c logging_collector=off -c shared_buffers=128MB \
        -c max_prepared_transactions=1024 "$@" >/dev/shm/replay.log 2>&1 &
    server=$!
    until pg_isready --quiet; do
        kill -0 $server 2>/dev/null || fail "$(grep -v 'is starting up\|not accepting\|Hot standby' /dev/shm/replay.log | tail -n 20)"
        sleep 0.2
    done
}

# Replays the log, which begins at the position $1, up to the position $2, and then up to the time $3
# if there is one. The server fails unless it reaches its target, so a corrupt log never passes for a
# short one.
replay() {
    [ "$(cat "$PGDATA/PG_VERSION")" = "$(postgres --version | sed 's/^[^0-9]*\([0-9]*\).*/\1/')" ] ||
        fail "At that time, the data was of PostgreSQL $(cat "$PGDATA/PG_VERSION"). Restore it to a service of that version."
    unpack_log "$1"
    end=0
    [ $# -lt 3 ] || end=$(find_last_commit "$3")
    end=$((end > $2 ? end : $2))
    touch "$PGDATA/recovery.signal"
    # With hot_standby, the server would require the original's limits, which its arguments may set.
    start_server -c hot_standby=off -c restore_command=false -c recovery_target_timeline=current \
        -c recovery_target= -c recovery_target_name= -c recovery_target_time= -c recovery_target_xid= \
        -c "recovery_target_lsn=$(printf %X/%X $((end >> 32)) $((end % 4294967296)))" \
        -c recovery_target_inclusive=off -c recovery_target_action=promote
    dropped=$(sql -c "SELECT count(*) FROM pg_database WHERE datname = 'app' AND datconnlimit = -2")
    sql -c "SELECT 'warning: the prepared transaction ' || gid || ' is still open' FROM pg_prepared_xacts" >&2
    kill -INT $server
    wait $server
    [ "$dropped" = 0 ] || fail "At that time, the database was being dropped. Choose an earlier time."
}

# Writes the replayed data as the operation "dump" of postgres-1 would, and deletes it. A prepared
# transaction never releases its locks.
dump_replayed() {
    start_server -c autovacuum=off -c max_logical_replication_workers=0 -c max_locks_per_transaction=1024
    sed -n '/^[a-zA-Z]/s/^/-- Server setting: /p' "$PGDATA/postgresql.auto.conf"
    pg_dumpall --clean --if-exists --lock-wait-timeout 60s
    kill -QUIT $server
    wait $server || true
    rm -rf "$PGDATA"
}

case $1 in
read_log | release_log | base_backup | log_position | beside_server | unpack_base | replay) "$@" ;;
*) fail "This version of Flotilla does not have the operation $1." ;;
esac
