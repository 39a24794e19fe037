#!/bin/sh
# Starts PostgreSQL with the given arguments. postgres-password-1.sh then sets the passwords.
set -eu
umask 077
[ "${1:-}" != postgres ] || shift

fail() { echo "$*" >&2; exit 1; }

# Creates an empty database in $PGDATA.new. The superuser has no password, so it can log in only
# within the container.
create_new() {
    rm -rf "$PGDATA.new"
    eval "initdb --username postgres --encoding UTF8 --data-checksums --auth-local trust \
        --auth-host scram-sha-256 ${POSTGRES_INITDB_ARGS:-} \"\$PGDATA.new\""
    echo 'host all all all scram-sha-256' >>"$PGDATA.new/pg_hba.conf"
    postgres --single -c exit_on_error=on -D "$PGDATA.new" postgres >/dev/null <<'SQL'
CREATE ROLE app LOGIN CREATEDB
CREATE DATABASE app OWNER app
SQL
    # Only a superuser can create these extensions, and an image has them only on purpose.
    postgres --single -c exit_on_error=on -D "$PGDATA.new" app >/dev/null <<'SQL'
DO $$DECLARE wanted name; BEGIN \
    FOR wanted IN SELECT name FROM pg_available_extensions WHERE name IN ('postgis', 'vector') LOOP \
        EXECUTE format('CREATE EXTENSION %I', wanted); \
    END LOOP; \
END$$
SQL
}

# The rename makes the initialization atomic.
initialize() {
    other=$(find "${PGDATA%/*}" -maxdepth 3 -name PG_VERSION 2>/dev/null | head -n 1)
    [ -z "$other" ] ||
        fail "The volume has a database that this recipe has not created. Add a new database, and load a dump into it."
    create_new
    sync -f "$PGDATA.new"
    mv -T "$PGDATA.new" "$PGDATA"
}

# The operation prepare_upgrade has left a dump and the script that loads it. A server of the same
# version drops both before it admits clients, whose writes the dump would lack.
continue_upgrade() {
    upgrade=$PGDATA/pgsql_tmp.upgrade
    if [ -e "$upgrade/from" ] && [ "$(cat "$upgrade/from")" != "${PG_MAJOR:-$(postgres --version)}" ]; then
        [ -e "$upgrade/dump" ] ||
            fail "$(cat "$upgrade/failure" 2>/dev/null || echo "The previous version has left no dump.")"
        create_new
        sh "$upgrade/recipe" finish_upgrade "$@"
    fi
    rm -rf "$upgrade" "$PGDATA.new"
    [ -e "$PGDATA.unused" ] || drop_upgrade_rules
}

drop_upgrade_rules() {
    if grep -qs '# upgrade$' "$PGDATA/pg_hba.conf"; then
        grep -v '# upgrade$' "$PGDATA/pg_hba.conf" >"$PGDATA/pg_hba.new"
        sync -f "$PGDATA"
        mv "$PGDATA/pg_hba.new" "$PGDATA/pg_hba.conf"
    fi
}

# While the file $PGDATA.unused exists, the converted data has had no client, and the version that
# the file names can return to its own files.
undo_unused_upgrade() {
    [ -e "$PGDATA.unused" ] || return 0
    [ ! -e "$PGDATA" ] || [ "$(cat "$PGDATA.unused")" = "${PG_MAJOR:-$(postgres --version)}" ] || return 0
    if [ -e "$PGDATA.replaced" ]; then
        echo "The upgrade has ended before it admitted clients, so the previous data returns."
        rm -rf "$PGDATA.new"
        [ ! -e "$PGDATA" ] || mv -T "$PGDATA" "$PGDATA.new"
        mv -T "$PGDATA.replaced" "$PGDATA"
    fi
    rm "$PGDATA.unused"
    sync -f "$PGDATA"
}

admit_clients() {
    [ -e "$PGDATA.unused" ] || return 0
    until pg_isready --quiet --username postgres --dbname postgres; do sleep 0.2; done
    rm "$PGDATA.unused" && sync -f "$PGDATA" && drop_upgrade_rules && kill -HUP $$
}

rm -f /dev/shm/has-login
undo_unused_upgrade
continue_upgrade "$@"
[ -e "$PGDATA/PG_VERSION" ] || initialize
if [ -e "$PGDATA/has_superuser" ] || [ -e "$PGDATA/patroni.dynamic.json" ]; then
    fail 'The data is of a database with "ha". Add that key, and run flotilla deploy --upgrade-database.'
fi
[ "$(cat "$PGDATA/PG_VERSION")" = "$(postgres --version | sed 's/^[^0-9]*\([0-9]*\).*/\1/')" ] ||
    fail "The data is of PostgreSQL $(cat "$PGDATA/PG_VERSION"). Put that version into the service file, and run flotilla deploy --upgrade-database."
admit_clients || kill -INT $$ &
exec postgres -h '*' "$@"
