#!/bin/sh
# Makes PostgreSQL accept exactly the passwords in $FLOTILLA_PASSWORDS (ADR 0213). A role has only one
# password, so version 2 is for the login app_v2, which acts as "app". The role "app" has the newest
# version, unless clients still use version 1 and none of them has a fixed user name.
set -eu
export PGUSER=postgres PGDATABASE=postgres
export PGOPTIONS='-c default_transaction_read_only=off -c search_path=pg_catalog -c statement_timeout=0'
NOTE="Versions of the password: $(echo "$FLOTILLA_PASSWORDS" | sed 's/:[^ ]*//g')${FLOTILLA_HAS_FIXED_USER:+; fixed user}"

sql() { psql -XAtq -v ON_ERROR_STOP=1 -v VERBOSITY=terse "$@"; }

# The settings keep the passwords out of the server's log. A lost standby must not block the change.
set_logins() {
    sql <<SQL
SET log_statement = none; SET log_min_error_statement = panic; SET log_min_duration_statement = -1;
SET log_error_verbosity = terse; SET synchronous_commit = local; SET client_min_messages = error;
DO \$\$DECLARE wanted record; login name; for_app text;
BEGIN
    FOR wanted IN SELECT part[1]::int AS version, convert_from(decode(part[2], 'hex'), 'UTF8') AS password
        FROM regexp_matches('$FLOTILLA_PASSWORDS', '(\d+):(\w*)', 'g') part
    LOOP
        IF for_app IS NULL OR '$FLOTILLA_HAS_FIXED_USER' <> '' OR '$FLOTILLA_PASSWORDS' !~ '^1:' THEN
            for_app := wanted.password;
        END IF;
        CONTINUE WHEN wanted.version = 1;
        login := 'app_v' || wanted.version;
        IF to_regrole(login) IS NULL THEN EXECUTE format('CREATE ROLE %I CREATEDB IN ROLE app', login); END IF;
        EXECUTE format('ALTER ROLE %I LOGIN PASSWORD %L', login, wanted.password);
        DELETE FROM pg_db_role_setting WHERE setrole = to_regrole(login);
        INSERT INTO pg_db_role_setting SELECT setdatabase, to_regrole(login), setconfig
            FROM pg_db_role_setting WHERE setrole = 'app'::regrole;
        EXECUTE format('ALTER ROLE %I SET role = app', login);
    END LOOP;
    EXECUTE format('ALTER ROLE app PASSWORD %L', for_app);
    FOR login IN SELECT rolname FROM pg_roles WHERE rolname ~ '^app_v\\d+\$' AND rolcanlogin AND
        pg_has_role(oid, 'app', 'member') AND ' $FLOTILLA_PASSWORDS' !~ (' ' || substr(rolname, 6) || ':')
    LOOP
        EXECUTE format('ALTER ROLE %I NOLOGIN PASSWORD NULL', login);
    END LOOP;
    COMMENT ON ROLE app IS '$NOTE';
END\$\$;
SQL
}

# A client that resets its role, as with DISCARD ALL, creates objects for its login. Other logins
# need them too. A table that is locked for long must not fail the change, so the next one tries again.
clean_up_logins() {
    logins="FROM pg_roles WHERE rolname ~ '^app_v[0-9]+\$' AND pg_has_role(oid, 'app', 'member')"
    export PGOPTIONS="$PGOPTIONS -c lock_timeout=1s -c synchronous_commit=local"
    sql -o /dev/null -c "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE usesysid IN (SELECT oid $logins AND NOT rolcanlogin)"
    for oid in $(sql -c "SELECT DISTINCT dbid FROM pg_shdepend WHERE refobjid IN (SELECT oid $logins)"); do
        name=$(sql -c "SELECT coalesce((SELECT datname FROM pg_database WHERE oid = $oid), 'postgres')")
        echo "SELECT format('REASSIGN OWNED BY %I TO app', rolname) $logins \\gexec" | PGDATABASE=$name sql || true
    done
    echo "SELECT format('DROP ROLE %I', rolname) $logins AND NOT rolcanlogin \\gexec" | sql || true
}

# The members of a pasted group replicate as "app" until they have a superuser of their own.
if [ -n "${GROUP:-}" ] && [ ! -e "$PGDATA/has_superuser" ] && [ "${FLOTILLA_PASSWORDS#* }" != "$FLOTILLA_PASSWORDS" ]; then
    echo 'The members still replicate as "app". If you have created a role "postgres", rename it.' >&2
    exit 1
fi

# A standby waits until it has replayed the primary's change, or has become the primary. The primary of
# a pasted group does not run this script, so its standbys make the change there.
while :; do
    until pg_isready --quiet; do sleep 0.2; done
    # In a database from before the recipes, "app" is the superuser, and there is no role "postgres".
    PGUSER=postgres
    sql -c '' 2>/dev/null || PGUSER=app
    state=$(sql -c "SELECT CASE WHEN NOT pg_is_in_recovery() THEN 'primary'
        WHEN shobj_description(oid, 'pg_authid') = '$NOTE' THEN 'current'
        WHEN shobj_description(oid, 'pg_authid') IS NULL AND rolsuper THEN 'pasted' END FROM pg_roles WHERE rolname = 'app'")
    case $state in
    primary)
        [ $PGUSER = postgres ] || sql -c 'SET synchronous_commit = local; CREATE ROLE postgres SUPERUSER LOGIN'
        set_logins
        clean_up_logins
        break
        ;;
    current) break ;;
    pasted) (export PGUSER=app PGPASSWORD="$POSTGRES_PASSWORD" PGHOST="$GROUP" && set_logins) || true ;;
    esac
    sleep 0.5
done
touch /dev/shm/has-login
