backup:
{{?keys}}  &{{name}}-backup
  covers: [.]
  # The dump has all databases and roles.
  dump: |
{{?imported}}    {{>login_postgres.in}}
{{?keys}}    export PGHOST={{name}} PGPASSWORD="$POSTGRES_PASSWORD" # the primary
    exec pg_dumpall --clean --if-exists
  # A role that the new server already has keeps its password. The rows are counted for "verify".
  restore: |
    set -e
{{?imported}}    {{>login_postgres.in}}
    for second in $(seq 300); do pg_isready --quiet --host 127.0.0.1 && break; sleep 1; done
    rm -f /dev/shm/restored
    awk 'BEGIN { print "CREATE TEMP TABLE kept AS SELECT oid, rolpassword FROM pg_authid;" }
      copying { copying = $0 != "\\."; rows += copying; print; next }
      /^COPY .* FROM stdin;$/ { copying = 1 }
      /^REFRESH MATERIALIZED VIEW / { print "RESET search_path;" }
      !connected && /^DROP ROLE / { next }
      !connected && /^CREATE ROLE / { $0 = "DO $do$BEGIN " $0 " EXCEPTION WHEN duplicate_object THEN END$do$;" }
      /^\\connect / && !connected++ {
        print "UPDATE pg_authid a SET rolpassword = k.rolpassword FROM kept k WHERE a.oid = k.oid;" }
      /^-- PostgreSQL database cluster dump complete/ { printf "%.0f\n", rows >"/dev/shm/restored" }
      { print }' |
      PGOPTIONS='-c timescaledb.restoring=on -c default_transaction_read_only=off' \
        psql -Xq -v ON_ERROR_STOP=1 -o /dev/null postgres
    [ -s /dev/shm/restored ] || { echo "The dump is incomplete." >&2; exit 1; }
  verify: |
    set -ef
{{?imported}}    {{>login_postgres.in}}
    export PGOPTIONS='-c statement_timeout=0'
    dumped=$(cat /dev/shm/restored) rows=0
    for oid in $(psql -XAtc 'SELECT oid FROM pg_database WHERE datallowconn' postgres); do
      name=$(psql -XAtc "SELECT datname FROM pg_database WHERE oid = $oid" postgres)
      counts=$(PGDATABASE=$name psql -XAt -v ON_ERROR_STOP=1 <<'END'
    SELECT 'SELECT count(*) FROM ONLY ' || oid::regclass FROM pg_class WHERE relkind = 'r' AND oid >= 16384 \gexec
    END
      )
      for count in $counts; do rows=$((rows + count)); done
    done
    echo "The server has $rows rows, and the dump has $dumped."
    [ "$rows" -ge "$dumped" ]
