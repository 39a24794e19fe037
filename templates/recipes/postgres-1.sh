#!/bin/sh
# The operations on a PostgreSQL database. The first argument names the operation. Flotilla passes
# its current copy of this file to the running container, so a change needs no restart.
set -eu
umask 077

export PGUSER=postgres PGDATABASE=postgres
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

# A member of a replica group has GROUP, which is also the address of its primary. For has_superuser,
# see postgres-ha-1.start.sh.
use_primary() {
    export PGHOST="$GROUP" PGPASSWORD="$SUPERUSER_PASSWORD"
    [ -e "$PGDATA/has_superuser" ] || export PGUSER=app PGPASSWORD="$POSTGRES_PASSWORD"
}

# Prints the settings of the configuration files that meet the condition.
dump_settings() {
    sql -v prefix="$SETTING" -v condition="$1" <<'SQL'
SELECT format('%s%s = ''%s''', :'prefix', name, regexp_replace(setting, '([''\\])', '\1\1', 'g'))
    FROM pg_file_settings WHERE name IS NOT NULL AND :condition ORDER BY seqno;
SQL
}

# Writes the settings of ALTER SYSTEM, and all databases and roles.
dump() {
    dump_settings "sourcefile LIKE '%/postgresql.auto.conf'"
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

# Copies the lines before the first database, and leaves the rest of the input unread. A role that
# this server already has keeps its password, and its superuser stays one. Since version 16, only the
# server's first superuser can be a grantor.
adapt_roles() {
    while IFS= read -r line; do
        printf '%s\n' "$line"
        case $line in '\connect '*) break ;; esac
    done | awk -v setting="$SETTING" -v own="ALTER ROLE $PGUSER WITH " -v version="$1" '
        BEGIN { print "CREATE TEMP TABLE kept AS SELECT oid, rolpassword FROM pg_authid;" }
        index($0, setting) == 1 { print substr($0, length(setting) + 1) >"/dev/shm/settings" }
        /^DROP ROLE / || index($0, own) == 1 { next }
        /^GRANT / { sub(/ GRANTED BY [^;]*;$/, ";") }
        /^GRANT / && version < 160000 { sub(/( WITH|,) INHERIT TRUE;$/, ";") }
        /^CREATE ROLE / { $0 = "DO $do$BEGIN " $0 " EXCEPTION WHEN duplicate_object THEN END$do$;" }
        /^\\connect / { print "UPDATE pg_authid a SET rolpassword = k.rolpassword FROM kept k WHERE a.oid = k.oid;" }
        { print }'
}

# Older servers reject transaction_timeout, which pg_dump sets since version 17, and an older psql
# rejects \restrict. This is no job for awk, whose time grows with the square of a row's size.
adapt_statements() {
    restrict=
    psql --help=commands | grep -q '\\restrict' || restrict='/^\\\(un\)\{0,1\}restrict [a-zA-Z0-9]*$/d'
    LC_ALL=C sed -e '/^COPY .* FROM stdin;$/,/^\\\.$/b' -e "$restrict" \
        -e '/^SET idle_in_transaction/{n;/^SET transaction_timeout = 0;$/d;}' \
        -e 's/^REFRESH MATERIALIZED VIEW /RESET search_path; &/' \
        -e "s/^-- PostgreSQL database cluster dump complete.*/SELECT 'dump complete';/"
}

# The rows are counted for "verify".
restore() {
    await_server
    rm -f /dev/shm/restored /dev/shm/settings
    PGOPTIONS="$PGOPTIONS -c timescaledb.restoring=on"
    version=$(sql -c 'SHOW server_version_num')
    { adapt_roles "$version" | adapt_statements; adapt_statements; } | sql -v QUIET=off -o /dev/shm/results >/dev/null
    [ "$(tail -n 1 /dev/shm/results)" = 'dump complete' ] || fail "The dump is incomplete."
    awk '/^COPY [0-9]+$/ { rows += $2 } END { printf "%.0f\n", rows }' /dev/shm/results >/dev/shm/restored
    rm /dev/shm/results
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
# because a line that looks like one may be part of a string. Long rows are cut, because they slow awk down.
roles_of_script() {
    cut -b -1000000 "$1" | awk -v role='("[^"]+"|[a-z_][a-z_0-9$]*)' '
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
        }'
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
    sql -c 'ALTER ROLE postgres RENAME TO flotilla_superuser'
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
    sql -c 'ALTER ROLE flotilla_superuser RENAME TO postgres'
    sql -U postgres -c 'ALTER ROLE app NOSUPERUSER'
}

# ---- another major version -----------------------------------------------------------------------
# The running server writes a dump, and the start script of the next release loads it. The dump exists
# only while no client can connect. Base backups leave out a directory with this prefix.
#
# The same steps add or remove "ha". The version of a replica group is "ha-MAJOR". Its first member
# writes the dump as the primary, and then pauses Patroni, so that no other member takes over. The
# start script resumes the group when the dump is gone.

UPGRADE=${PGDATA:-}/pgsql_tmp.upgrade

own_version() { echo "${GROUP:+ha-}${PG_MAJOR:-$(postgres --version)}"; }
own_rules() { grep -v '# upgrade$' "$PGDATA/pg_hba.conf"; }

# Replaces pg_hba.conf with the output of the command, and waits until new connections follow it.
set_rules() {
    "$@" >"$PGDATA/pg_hba.new"
    sync -f "$PGDATA"
    mv "$PGDATA/pg_hba.new" "$PGDATA/pg_hba.conf"
    sync -f "$PGDATA"
    reload
}

reload() {
    before=$(sql -c 'SELECT now() FROM pg_reload_conf()')
    until [ "$(sql -c "SELECT pg_conf_load_time() >= '$before'")" = t ]; do sleep 0.1; done
}

# The argument is a data directory.
rejecting_rules() {
    printf '%s # upgrade\n' 'local all postgres trust' 'local all all reject' 'host all all all reject'
    grep -v '# upgrade$' "$1/pg_hba.conf"
}

# Fails if the server has something that its dump would lack.
check_dumpable() {
    problems=$(sql -v group="${GROUP:-}" <<'SQL'
SELECT format('The database %s allows no connections. Allow them, or drop it.', datname)
    FROM pg_database WHERE NOT datallowconn AND datname <> 'template0';
SELECT format('The subscription %s is enabled. Disable it.', subname) FROM pg_subscription WHERE subenabled;
SELECT format('The replication slot %s would be lost. Drop it.', slot_name)
    FROM pg_replication_slots WHERE NOT temporary AND slot_name !~ '^flotilla_[0-9a-f]{8}_'
        AND slot_name !~ ('^' || replace(:'group', '-', '_') || '_[abc]$');
SELECT format('The transaction %s is prepared. Commit it or roll it back.', gid) FROM pg_prepared_xacts;
SELECT format('The tablespace %s is outside the data directory. Move its tables, and drop it.', spcname)
    FROM pg_tablespace WHERE oid >= 16384;
SELECT 'TLS would be turned off. Move its settings to container.args, and its files out of the data directory.'
    FROM pg_settings WHERE name = 'ssl' AND setting = 'on' AND source <> 'command line';
SQL
    )
    [ -z "$problems" ] || fail "$problems"
}

# Prints the settings of postgresql.conf and of the files that it includes, except Patroni's own.
dump_configuration() {
    dump_settings "sourcefile !~ '/(postgresql.auto|flotilla).conf\$' ${GROUP:+AND name NOT IN ('cluster_name',
        'hba_file', 'ident_file', 'listen_addresses', 'port', 'unix_socket_directories', 'max_slot_wal_keep_size',
        'synchronous_standby_names', 'primary_conninfo', 'primary_slot_name') AND name !~ '^recovery_target'}"
}

# The first pause is for clients that were logging in under the earlier rules. Standbys stay.
shut_out_clients() {
    set_rules rejecting_rules "$PGDATA"
    until sleep 1 && [ "$(sql -c "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE
        client_addr IS NOT NULL AND datid IS NOT NULL OR backend_type = 'client backend' AND usename <> 'postgres'")" = 0 ]; do :; done
}

# Schedulers such as pg_cron, and the superuser within the container, do not pass through those rules.
# The setting ends with the directory that has its file.
stop_writes() {
    include="include_if_exists '${UPGRADE##*/}/flotilla.conf'" file=$PGDATA/postgresql${GROUP:+.base}.conf
    grep -qxF "$include" "$file" || printf '\n%s\n' "$include" >>"$file"
    echo 'default_transaction_read_only = on' >"$UPGRADE/flotilla.conf"
    reload
    [ "$(PGOPTIONS='' sql -c "SELECT current_setting('default_transaction_read_only')::bool AND NOT EXISTS (
        SELECT FROM pg_db_role_setting, unnest(setconfig) s WHERE s ~* '^default_transaction_read_only=(of|f|n|0)')")" = t ] ||
        fail "A setting turns default_transaction_read_only off, so the upgrade cannot stop all writes. Reset it first."
    sleep 1
    since=$(sql -c 'SELECT now()') said=
    until [ "$(sql -c "SELECT count(*) FROM pg_stat_activity WHERE xact_start < '$since'
        AND backend_type NOT IN ('autovacuum worker', 'walsender')")" = 0 ]; do
        [ -n "$said" ] || echo "Waiting for transactions of the superuser or of background workers to end." >&2
        said=yes
        sleep 1
    done
}

become_primary() {
    [ "$(sql -c 'SELECT pg_is_in_recovery()')" = f ] || patronictl switchover --force --candidate "$MEMBER" >/dev/null
    for _ in $(seq 30); do
        [ "$(sql -c 'SELECT pg_is_in_recovery()')" = t ] || return 0
        sleep 1
    done
    fail "$MEMBER has not become the primary. See flotilla exec $MEMBER -- patronictl list."
}

# Prints what changes if the server restarts, or loses its role.
server_life() { sql -c 'SELECT pg_postmaster_start_time(), pg_is_in_recovery()'; }

pause_group() {
    touch "${PGDATA%/*}/paused"
    sync -f "$PGDATA"
    patronictl pause --wait >/dev/null
    curl -fs -m 10 -o /dev/null http://127.0.0.1:8008/primary || fail "Another member has become the primary."
}

# The server runs this when prepare_upgrade has ended. If the server is shutting down, its successor
# decides instead. A paused Patroni takes a moment to shut down, and leaves the server running.
cancel_upgrade() {
    [ -z "${GROUP:-}" ] || until sleep 8 && curl -s -m 5 -o /dev/null http://127.0.0.1:8008/liveness; do :; done
    until pg_isready --quiet; do sleep 0.2; done
    rm -rf "$UPGRADE"
    set_rules own_rules
}

# Arguments: the major version of the next release, and the text of this script. Writes a line when
# the dump is complete, and then waits to be killed. All its children are killed with it, so the
# process that waits for its lock is a child of the server.
prepare_upgrade() {
    [ "$1" != "$(own_version)" ] || return 0
    { [ -z "${GROUP:-}" ] && [ -e /dev/shm/has-login ]; } || [ -e "$PGDATA/has_superuser" ] ||
        fail 'First deploy the key "database" with the running version. With "ha", also rename a role "postgres" of your own.'
    [ "$(sql -c 'SHOW hba_file')" = "$PGDATA/pg_hba.conf" ] ||
        fail "The setting hba_file prevents the upgrade from shutting out clients. Remove it first."
    check_dumpable
    exec 9>/dev/shm/upgrade.lock
    flock -n 9 || fail "Another upgrade of this database is in progress."
    [ -z "${GROUP:-}" ] || become_primary
    life=$(server_life)
    [ -n "${GROUP:-}" ] || [ "${1#ha-}" = "$1" ] || [ "$(sql -c "SELECT count(*) FROM pg_hba_file_rules WHERE
        user_name <> '{all}' OR database NOT IN ('{all}', '{replication}') OR auth_method = 'reject' OR
        type NOT IN ('local', 'host') OR address NOT IN ('all', '127.0.0.1', '::1')")" = 0 ] ||
        fail 'A database with "ha" cannot keep your own rules in pg_hba.conf. Remove them first.'
    printf '%s\n' "$2" >/dev/shm/upgrade.sh
    sql -c "COPY (SELECT WHERE false) TO PROGRAM
        'flock /dev/shm/upgrade.lock sh /dev/shm/upgrade.sh cancel_upgrade </dev/null >/dev/null &'"
    echo "The database accepts no clients until its new version has loaded this dump." >&2
    rm -rf "$UPGRADE"
    shut_out_clients
    mkdir "$UPGRADE"
    stop_writes
    check_dumpable # a client may have changed something meanwhile
    cp /dev/shm/upgrade.sh "$UPGRADE/recipe"
    own_version >"$UPGRADE/from"
    (dump_configuration; dump) >"$UPGRADE/dump.new"
    [ -z "${GROUP:-}" ] || pause_group
    [ "$(server_life)" = "$life" ] || fail "The server has restarted during the dump."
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
# the restored settings work. The start script admits clients, and removes $PGDATA.unused before
# that. After a failure, further starts of the release fail at once.
finish_upgrade() {
    echo "Loading the dump of PostgreSQL $(cat "$UPGRADE/from")"
    if [ -z "${GROUP:-}" ] && [ ! -e "$PGDATA/has_superuser" ]; then
        own_rules >"$PGDATA.new/pg_hba.conf"
        cp "$PGDATA/pg_ident.conf" "$PGDATA.new"
    fi
    for step in restore analyze_and_verify; do
        PGDATA=$PGDATA.new sh "$0" with_temporary_server $step "$@" <"$UPGRADE/dump" >>"$UPGRADE/log" 2>&1 && continue
        rm -rf "$UPGRADE/dump" "$PGDATA.new"
        {
            grep -v ' LOG: ' "$UPGRADE/log" | tail -n 8
            echo "The dump does not load, so the data is unchanged. $(grep -o 'ERROR: .*' "$UPGRADE/log" | tail -n 1)"
        } | tee "$UPGRADE/failure" >&2
        exit 1
    done
    grep '^warning: ' "$UPGRADE/log" >&2 || true
    rejecting_rules "$PGDATA.new" >"$UPGRADE/rules"
    mv "$UPGRADE/rules" "$PGDATA.new/pg_hba.conf"
    rm -rf "$PGDATA.replaced"
    touch "$PGDATA"
    cp "$UPGRADE/from" "$PGDATA.unused"
    sync -f "$PGDATA.new"
    mv -T "$PGDATA" "$PGDATA.replaced"
    mv -T "$PGDATA.new" "$PGDATA"
    sync -f "$PGDATA"
    rm -rf "$PGDATA.replaced/${UPGRADE##*/}"
}

# The files of the previous version stay for a week, and until a backup has the new ones.
dump_and_expire() {
    [ -z "${GROUP:-}" ] || use_primary
    (dump)
    [ -z "$(find "${PGDATA:-}.replaced" -maxdepth 0 -mtime +7 2>/dev/null)" ] || rm -rf "$PGDATA.replaced"
}

case $1 in
dump) dump_and_expire ;;
restore | load | prepare_upgrade | cancel_upgrade | finish_upgrade | with_temporary_server) "$@" ;;
verify)
    PGOPTIONS="$PGOPTIONS -c search_path=pg_catalog" # the application may have functions in "public"
    "$@"
    ;;
*) fail "This version of Flotilla does not have the operation $1." ;;
esac
