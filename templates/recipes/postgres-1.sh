#!/bin/sh
# The operations on a PostgreSQL database. The first argument names the operation. Flotilla passes
# its current copy of this file to the running container, so a change needs no restart.
set -eu
umask 077

# A member of a replica group has GROUP, and its superuser is "app".
if [ -n "${GROUP:-}" ]; then export PGUSER=app; else export PGUSER=postgres; fi
export PGDATABASE=postgres
export PGOPTIONS='-c default_transaction_read_only=off -c statement_timeout=0'
SETTING='-- Server setting: '

fail() { echo "$*" >&2; exit 1; }
sql() { psql -XAtq -F ' ' -v ON_ERROR_STOP=1 "$@"; }
await_server() {
    for _ in $(seq 300); do
        pg_isready --quiet && return
        sleep 1
    done
}

# ---- dumps ---------------------------------------------------------------------------------------

# Writes the settings of ALTER SYSTEM, and all databases and roles.
dump() {
    [ -z "${GROUP:-}" ] || export PGHOST="$GROUP" PGPASSWORD="$POSTGRES_PASSWORD" # the primary
    [ -n "${GROUP:-}" ] || sed -n "/^[a-zA-Z]/s/^/$SETTING/p" "$PGDATA/postgresql.auto.conf"
    exec pg_dumpall --clean --if-exists
}

# Leaves out what would keep the server from starting: a setting that this version lacks, a library
# that this image lacks, and the files of TLS. A copy must not use the original's archive or standbys.
restore_settings() {
    [ -s /dev/shm/settings ] || return 0
    cat /dev/shm/settings >"$PGDATA/postgresql.auto.conf"
    invalid=$(sql -c "SELECT sourceline FROM pg_file_settings f WHERE sourcefile LIKE '%.auto.conf' AND (
        name NOT LIKE '%.%' AND lower(name) NOT IN (SELECT lower(name) FROM pg_settings) OR
        name ~ '^(ssl\$|ssl_.*_file|archive_(mode|command|library)|synchronous_standby_names)' OR
        name LIKE '%preload_libraries' AND EXISTS (
            SELECT FROM pg_config c, regexp_split_to_table(f.setting, '[\", ]+') library
            WHERE c.name = 'PKGLIBDIR' AND library ~ '^[[:alnum:]_-]+\$' AND
                pg_stat_file(c.setting || '/' || library || '.so', true) IS NULL)
        ) ORDER BY 1 DESC")
    for line in $invalid; do
        echo "warning: this setting is not restored: $(sed -n "${line}p" /dev/shm/settings)" >&2
        sed -i "${line}d" "$PGDATA/postgresql.auto.conf"
    done
}

# A role that this server already has keeps its password, and its superuser stays one. Since version
# 16, only the server's first superuser can be a grantor. The rows are counted for "verify".
restore() {
    await_server
    rm -f /dev/shm/restored /dev/shm/settings
    PGOPTIONS="$PGOPTIONS -c timescaledb.restoring=on"
    awk -v setting="$SETTING" -v own="ALTER ROLE $PGUSER WITH " -v version="$(sql -c 'SHOW server_version_num')" '
        BEGIN { print "CREATE TEMP TABLE kept AS SELECT oid, rolpassword FROM pg_authid;" }
        copying { copying = $0 != "\\."; rows += copying; print; next }
        /^COPY .* FROM stdin;$/ { copying = 1 }
        # pg_dump writes this line since version 17, and older servers reject it.
        /^SET transaction_timeout = 0;$/ && previous ~ /^SET idle_in_transaction/ { next }
        { previous = $0 }
        /^REFRESH MATERIALIZED VIEW / { print "RESET search_path;" }
        !connected && index($0, setting) == 1 {
            print substr($0, length(setting) + 1) >"/dev/shm/settings"
        }
        !connected && (/^DROP ROLE / || index($0, own) == 1) { next }
        !connected && /^GRANT / { sub(/ GRANTED BY [^;]*;$/, ";") }
        !connected && /^GRANT / && version < 160000 { sub(/( WITH|,) INHERIT TRUE;$/, ";") }
        !connected && /^CREATE ROLE / {
            $0 = "DO $do$BEGIN " $0 " EXCEPTION WHEN duplicate_object THEN END$do$;"
        }
        /^\\connect / && !connected++ {
            print "UPDATE pg_authid a SET rolpassword = k.rolpassword FROM kept k WHERE a.oid = k.oid;"
        }
        /^-- PostgreSQL database cluster dump complete/ { printf "%.0f\n", rows >"/dev/shm/restored" }
        { print }' | sql -o /dev/null
    [ -s /dev/shm/restored ] || fail "The dump is incomplete."
    restore_settings
}

verify() {
    dumped=$(cat /dev/shm/restored) rows=0
    databases=$(sql -c 'SELECT oid FROM pg_database WHERE datallowconn')
    for oid in $databases; do
        PGDATABASE=$(sql -d postgres -c "SELECT datname FROM pg_database WHERE oid = $oid")
        counts=$(printf '%s\n' "SELECT 'SELECT count(*) FROM ONLY ' || oid::regclass FROM pg_class
            WHERE relkind = 'r' AND oid >= 16384 \\gexec" | sql)
        for count in $counts; do rows=$((rows + count)); done
    done
    echo "The server has $rows rows, and the dump has $dumped."
    [ "$rows" -ge "$dumped" ]
}

# ---- a user's own dump ---------------------------------------------------------------------------

# Prints the roles that the SQL file names as owners, as grantees or in policies. Fails for a file
# that would not end up whole in the database "app". The file's statements are never rewritten,
# because a line that looks like one may be part of a string.
roles_of_script() {
    awk -v role='("[^"]+"|[a-z_][a-z_0-9$]*)' '
        function add_list(text) {
            while (match(text, "^" role)) {
                roles[substr(text, 1, RLENGTH)] = 1
                if (substr(text, RLENGTH + 1, 2) != ", ") break
                text = substr(text, RLENGTH + 3)
            }
        }
        { sub(/\r$/, "") }
        copying { copying = $0 != "\\."; next }
        /^COPY .* FROM stdin;$/ { copying = 1 }
        /^-- PostgreSQL database dump/ { unfinished = !/complete/ }
        /^\\c(onnect)? / { problem = "switches databases: create it with pg_dump, without --create" }
        /^CREATE POLICY / && match($0, / TO /) { add_list(substr($0, RSTART + 4)) }
        /^ALTER .*;$/ && match($0, / (OWNER TO|FOR ROLE) /) { add_list(substr($0, RSTART + 10)) }
        /^(ALTER DEFAULT PRIVILEGES|GRANT|REVOKE) .*;$/ {
            sub(/( WITH GRANT OPTION)?;$/, "")
            if (match($0, " " role "$")) add_list(substr($0, RSTART + 1))
        }
        END {
            if (unfinished || copying) problem = "is incomplete"
            if (problem != "") { print "The dump " problem "." >"/dev/stderr"; exit 1 }
            for (name in roles) if (name != "app" && name !~ /^pg_/) print name
        }' "$1"
}

# Gives "app" the objects of the roles, and drops them. Dropping a role would also drop its policies.
take_over_roles() {
    {
        cat <<'SQL'
CREATE FUNCTION pg_temp.take_over(old regrole) RETURNS void LANGUAGE plpgsql AS $$
DECLARE owns bool := EXISTS (SELECT FROM pg_class WHERE relowner = old);
BEGIN
    EXECUTE format('REASSIGN OWNED BY %s TO app', old);
    IF NOT EXISTS (SELECT FROM pg_policy WHERE old::oid = ANY (polroles)) THEN
        EXECUTE format('DROP OWNED BY %1$s; DROP ROLE %1$s', old);
        RETURN;
    END IF;
    IF old::text = 'postgres' THEN ALTER ROLE postgres RENAME TO postgres_of_dump; END IF;
    IF owns THEN EXECUTE format('GRANT %s TO app', old); END IF;
    RAISE WARNING 'The role % stays, without a login, because policies name it.', old;
END$$;
SQL
        printf '%s\n' "$1" | sed -n "s/'/''/g; s/..*/SELECT pg_temp.take_over('&');/p"
    } | sql -o /dev/null
}

# Loads the output of pg_dump, as SQL or in the custom format, into a new server without clients.
# The dump's roles exist meanwhile. The objects of the server's first superuser cannot be reassigned,
# so that role has another name meanwhile.
load() {
    await_server
    file=$PGDATA.load script=$PGDATA.load
    cat >"$file"
    if [ "$(head -c 5 "$file")" = PGDMP ]; then
        script=$PGDATA.schema
        pg_restore --schema-only --file "$script" "$file"
    fi
    roles=$(roles_of_script "$script")
    sql -c 'ALTER ROLE app SUPERUSER' # for the dump's extensions
    export PGUSER=app PGDATABASE=app
    sql -c 'SET client_min_messages = warning; DROP EXTENSION IF EXISTS postgis, vector' # the dump chooses their schemas
    [ -n "${GROUP:-}" ] || sql -c 'ALTER ROLE postgres RENAME TO flotilla_superuser'
    printf '%s\n' "$roles" | sed -n 's/..*/CREATE ROLE &;/p' | sql
    if [ "$script" = "$file" ]; then
        # Since version 17, pg_dump writes this line even for an older server.
        ! head -n 30 "$file" | grep -q '^SET transaction_timeout = 0;' || sed -i '1,30{/^SET transaction_timeout = 0;/d}' "$file"
        sql -o /dev/null -f "$file"
    else
        pg_restore --exit-on-error --dbname app "$file"
    fi
    rm -f "$file" "$script"
    take_over_roles "$roles"
    sql -c ANALYZE
    [ -n "${GROUP:-}" ] || sql -c 'ALTER ROLE flotilla_superuser RENAME TO postgres'
    [ -n "${GROUP:-}" ] || sql -U postgres -c 'ALTER ROLE app NOSUPERUSER'
}

# ---- another major version -----------------------------------------------------------------------
# The running server writes a dump, and the start script of the next release loads it. The dump exists
# only while no client can connect. Base backups leave out a directory with this prefix.

UPGRADE=${PGDATA:-}/pgsql_tmp.upgrade

own_rules() { grep -v '# upgrade$' "$PGDATA/pg_hba.conf"; }

# Replaces pg_hba.conf with the output of the command, and waits until new connections follow it.
set_rules() {
    "$@" >"$PGDATA/pg_hba.new"
    sync -f "$PGDATA"
    mv "$PGDATA/pg_hba.new" "$PGDATA/pg_hba.conf"
    sync -f "$PGDATA"
    before=$(sql -c 'SELECT now() FROM pg_reload_conf()')
    until [ "$(sql -c "SELECT pg_conf_load_time() >= '$before'")" = t ]; do sleep 0.1; done
}

rejecting_rules() {
    printf '%s # upgrade\n' 'local all postgres trust' 'local all all reject' 'host all all all reject'
    own_rules
}

# Fails if the server has something that its dump would lack.
check_dumpable() {
    problems=$(sql <<'SQL'
SELECT format('The database %s allows no connections. Allow them, or drop it.', datname)
    FROM pg_database WHERE NOT datallowconn AND datname <> 'template0';
SELECT format('The subscription %s is enabled. Disable it.', subname) FROM pg_subscription WHERE subenabled;
SELECT format('The replication slot %s would be lost. Drop it.', slot_name)
    FROM pg_replication_slots WHERE NOT temporary AND slot_name !~ '^flotilla_[0-9a-f]{8}_';
SELECT format('The transaction %s is prepared. Commit it or roll it back.', gid) FROM pg_prepared_xacts;
SELECT format('The tablespace %s is outside the data directory. Move its tables, and drop it.', spcname)
    FROM pg_tablespace WHERE oid >= 16384;
SELECT 'TLS would be turned off. Move its settings to container.args, and its files out of the data directory.'
    FROM pg_settings WHERE name = 'ssl' AND setting = 'on' AND source <> 'command line';
SQL
    )
    [ -z "$problems" ] || fail "$problems"
}

# Prints the settings of postgresql.conf and of the files that it includes, as "dump" prints those of
# ALTER SYSTEM.
dump_configuration() {
    sql -v prefix="$SETTING" <<'SQL'
SELECT format('%s%s = ''%s''', :'prefix', name, regexp_replace(setting, '([''\\])', '\1\1', 'g'))
    FROM pg_file_settings WHERE sourcefile !~ '/(postgresql.auto|flotilla).conf$' AND name IS NOT NULL ORDER BY seqno;
SQL
}

# The first pause is for clients that were logging in under the earlier rules.
shut_out_clients() {
    set_rules rejecting_rules
    until sleep 1 && [ "$(sql -c "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
        WHERE client_addr IS NOT NULL OR backend_type = 'client backend' AND usename <> 'postgres'")" = 0 ]; do :; done
}

# The server runs this when prepare_upgrade has ended. If the server is shutting down, its successor
# decides instead.
cancel_upgrade() {
    until pg_isready --quiet; do sleep 0.2; done
    rm -rf "$UPGRADE"
    set_rules own_rules
}

# Arguments: the major version of the next release, and the text of this script. Writes a line when
# the dump is complete, and then waits to be killed. All its children are killed with it, so the
# process that waits for its lock is a child of the server.
prepare_upgrade() {
    [ "$1" != "${PG_MAJOR:-unknown}" ] || return 0
    [ -e /dev/shm/has-login ] || fail 'First deploy the key "database" with the running version.'
    [ "$(sql -c 'SHOW hba_file')" = "$PGDATA/pg_hba.conf" ] ||
        fail "The setting hba_file prevents the upgrade from shutting out clients. Remove it first."
    check_dumpable
    exec 9>/dev/shm/upgrade.lock
    flock -n 9 || fail "Another upgrade of this database is in progress."
    printf '%s\n' "$2" >/dev/shm/upgrade.sh
    sql -c "COPY (SELECT WHERE false) TO PROGRAM
        'flock /dev/shm/upgrade.lock sh /dev/shm/upgrade.sh cancel_upgrade </dev/null >/dev/null &'"
    echo "The database accepts no clients until its new version has loaded this dump." >&2
    rm -rf "$UPGRADE"
    shut_out_clients
    check_dumpable # a client may have changed something meanwhile
    mkdir "$UPGRADE"
    cp /dev/shm/upgrade.sh "$UPGRADE/recipe"
    echo "${PG_MAJOR:-$(postgres --version)}" >"$UPGRADE/from"
    (dump_configuration; dump) >"$UPGRADE/dump.new"
    sync -f "$UPGRADE"
    mv "$UPGRADE/dump.new" "$UPGRADE/dump"
    echo
    while sleep 3600; do :; done
}

# Runs the operation $1 on a temporary server with the remaining arguments. Its port keeps probes and
# backups away.
with_temporary_server() {
    operation=$1
    shift
    export PGPORT=5433
    postgres "$@" -h '' -p $PGPORT -c fsync=off -c archive_mode=off -c logging_collector=off \
        -c synchronous_standby_names= </dev/null &
    server=$!
    trap 'kill -INT $server; wait $server' EXIT
    until pg_isready --quiet; do
        kill -0 $server
        sleep 0.2
    done
    "$operation"
}

analyze_and_verify() {
    for oid in $(sql -c 'SELECT oid FROM pg_database WHERE datallowconn'); do
        PGDATABASE=$(sql -c "SELECT datname FROM pg_database WHERE oid = $oid") sql -c ANALYZE ||
            echo "warning: ANALYZE has failed in the database with the OID $oid" >&2
    done
    PGOPTIONS="$PGOPTIONS -c search_path=pg_catalog"
    verify
}

# Loads the dump into the empty $PGDATA.new, and swaps the directories. The second server shows that
# the restored settings work. After a failure, further starts of the release fail at once.
finish_upgrade() {
    echo "Loading the dump of PostgreSQL $(cat "$UPGRADE/from")"
    own_rules >"$PGDATA.new/pg_hba.conf"
    cp "$PGDATA/pg_ident.conf" "$PGDATA.new"
    for step in restore analyze_and_verify; do
        PGDATA=$PGDATA.new sh "$0" with_temporary_server $step "$@" <"$UPGRADE/dump" >>"$UPGRADE/log" 2>&1 && continue
        rm -rf "$UPGRADE/dump" "$PGDATA.new"
        { grep -v ' LOG: ' "$UPGRADE/log" | tail -n 8; echo "The dump does not load, so the data is unchanged."; } |
            tee "$UPGRADE/failure" >&2
        exit 1
    done
    grep '^warning: ' "$UPGRADE/log" >&2 || true
    rm -rf "$PGDATA.replaced"
    touch "$PGDATA"
    sync -f "$PGDATA.new"
    mv -T "$PGDATA" "$PGDATA.replaced"
    mv -T "$PGDATA.new" "$PGDATA"
    sync -f "$PGDATA"
    rm -rf "$PGDATA.replaced/${UPGRADE##*/}"
}

# The files of the previous version stay for a week, and until a backup has the new ones.
dump_and_expire() {
    (dump)
    [ -z "$(find "${PGDATA:-}.replaced" -maxdepth 0 -mtime +7 2>/dev/null)" ] || rm -rf "$PGDATA.replaced"
}

# ---- the archive of the write-ahead log ------------------------------------------------------------
# A replication slot keeps the log that the archive lacks. Its name identifies the chain (see
# wal_chain.h). Positions are numbers of bytes, and times are in milliseconds since 1970.

NOW='floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint'
FLUSHED="pg_current_wal_flush_lsn() - '0/0'"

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
    line="max_slot_wal_keep_size = ${limit_mb}MB"
    [ "$(cat "$PGDATA/flotilla.conf" 2>/dev/null)" != "$line" ] || return 0
    grep -q '^include_if_exists.*flotilla.conf' "$PGDATA/postgresql.conf" ||
        printf '\n%s\n' "include_if_exists = 'flotilla.conf'" >>"$PGDATA/postgresql.conf"
    echo "$line" >"$PGDATA/flotilla.conf.new"
    mv "$PGDATA/flotilla.conf.new" "$PGDATA/flotilla.conf"
    sql -o /dev/null -c 'SELECT pg_reload_conf()'
}

# Prints the chain, the slot's position, the end of the log, the time, the segment size, the
# timeline and the snapshot of transactions. Begins a new chain unless the expected one is intact,
# and belongs to this copy of the data. Moves the slot to the position $3.
open_chain() {
    sql -v directory="$1" -v expected="$2" -v archived="$3" <<END
SELECT left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) AS timeline \gset
SELECT 'flotilla_' || :'directory' || '_' || lower(:'timeline') || '_' AS prefix \gset
SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots
    WHERE slot_name ~ '^flotilla_[0-9a-f]{8}_' AND NOT (slot_name = :'expected' AND
        starts_with(slot_name, :'prefix') AND coalesce(wal_status, 'lost') <> 'lost') \gset
SELECT count(*) = 0 AS is_new FROM pg_replication_slots WHERE slot_name = :'expected' \gset
\if :is_new
    SELECT slot_name AS expected FROM pg_create_physical_replication_slot(:'prefix' || $NOW, true) \gset
    SELECT $FLUSHED AS archived \gset
\endif
SELECT count(pg_replication_slot_advance(slot_name, restart_lsn + (:archived - (restart_lsn - '0/0'))))
    FROM pg_replication_slots WHERE slot_name = :'expected' AND restart_lsn - '0/0' < :archived \gset
SELECT slot_name, restart_lsn - '0/0', $FLUSHED, $NOW,
    (SELECT setting FROM pg_settings WHERE name = 'wal_segment_size'), :'timeline', pg_current_snapshot()
    FROM pg_replication_slots WHERE slot_name = :'expected';
END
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
# written to its end.
read_log() {
    state=$(open_chain "$1" "$2" "$3")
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

base_backup() {
    exec pg_basebackup --format tar --pgdata - --wal-method none --checkpoint fast --no-manifest
}

# Prints the end of the log and the time, if the chain $1 still exists.
log_position() {
    sql -c "SELECT $FLUSHED, $NOW + 1 FROM pg_replication_slots WHERE slot_name = '$1'"
}

# The next two operations run in a container without a server.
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
        size=$(wc -c <"$file")
        head -c $((segment_size - size)) /dev/zero >>"$file"
        # pg_waldump reads the header of any file. A base backup begins in a new segment, so it does
        # not need the first one.
        [ "$size" -gt 0 ] && [ $((at % segment_size)) -eq 0 ] || rm "$file"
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
    postgres -h '' -c hot_standby=off -c archive_mode=off -c logging_collector=off -c shared_buffers=128MB \
        -c max_prepared_transactions=1024 -c restore_command=false -c recovery_target_timeline=current \
        -c recovery_target= -c recovery_target_name= -c recovery_target_time= -c recovery_target_xid= \
        -c "recovery_target_lsn=$(printf %X/%X $((end >> 32)) $((end % 4294967296)))" \
        -c recovery_target_inclusive=off -c recovery_target_action=promote >/dev/shm/replay.log 2>&1 &
    server=$!
    until pg_isready --quiet; do
        kill -0 $server 2>/dev/null || fail "$(grep -v 'is starting up\|not accepting\|Hot standby' /dev/shm/replay.log | tail -n 20)"
        sleep 0.2
    done
    dropped=$(sql -c "SELECT count(*) FROM pg_database WHERE datname = 'app' AND datconnlimit = -2")
    sql -c "SELECT 'warning: the prepared transaction ' || gid || ' is still open' FROM pg_prepared_xacts" >&2
    kill -INT $server
    wait $server
    [ "$dropped" = 0 ] || fail "At that time, the database was being dropped. Choose an earlier time."
}

case $1 in
dump) dump_and_expire ;;
restore | load | prepare_upgrade | cancel_upgrade | finish_upgrade | with_temporary_server) "$@" ;;
verify | read_log | base_backup | log_position | unpack_base | replay)
    PGOPTIONS="$PGOPTIONS -c search_path=pg_catalog" # the application may have functions in "public"
    "$@"
    ;;
*) fail "This version of Flotilla does not have the operation $1." ;;
esac
