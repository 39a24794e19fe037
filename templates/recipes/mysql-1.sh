#!/bin/sh
# The operations on a MySQL or MariaDB database. The first argument names the operation. Flotilla
# passes its current copy of this file to the running container, so a change needs no restart.
set -euf
export MYSQL_PWD="$MYSQL_ROOT_PASSWORD"
IFS='
'
USERS_DATABASES="SELECT schema_name FROM information_schema.schemata WHERE schema_name
    NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') AND schema_name NOT LIKE '#%'"

fail() { echo "$*" >&2; exit 1; }
sql() { $(command -v mariadb || echo mysql) -u root --default-character-set=utf8mb4 -Nr "$@"; }

dump_databases() {
    names=$(sql -e "$USERS_DATABASES")
    # A view whose table or column is gone would fail the whole dump.
    broken=$(sql -e "SELECT CONCAT('--ignore-table=', table_schema, '.', table_name) FROM information_schema.views v
        WHERE table_schema NOT IN ('mysql', 'sys') AND NOT EXISTS (SELECT 1 FROM information_schema.columns c
        WHERE BINARY c.table_schema = v.table_schema AND BINARY c.table_name = v.table_name)")
    for one in $broken; do echo "warning: the view ${one#*=} is invalid, and is left out" >&2; done
    # shellcheck disable=SC2086 # each line is an argument
    [ -z "$names" ] || $(command -v mariadb-dump || printf 'mysqldump\n--loose-set-gtid-purged=OFF') -u root \
        --single-transaction --routines --events --hex-blob --no-tablespaces --max-allowed-packet=1G \
        --default-character-set=utf8mb4 --add-drop-database $broken --databases $names
}

# Writes all databases, users and roles. A user that the new server already has keeps its password.
dump() {
    users=$(sql -e "SELECT CONCAT(QUOTE(user), IF(host = '', '', CONCAT('@', QUOTE(host))))
        FROM mysql.user WHERE user NOT RLIKE '^(root|healthcheck|PUBLIC|(mysql|mariadb)[.].*)\$'
        ORDER BY authentication_string")
    for one in $users; do
        case $one in
        *@*)
            text=$(sql -e "/*!80017 SET print_identified_with_as_hex = 1 */; SHOW CREATE USER $one")
            printf '%s;\n' "CREATE USER IF NOT EXISTS ${text#CREATE USER }"
            ;;
        *) printf '%s;\n' "CREATE ROLE IF NOT EXISTS $one" ;;
        esac
    done
    dump_databases
    for one in $users; do
        text=$(sql -e "SHOW GRANTS FOR $one")
        printf '%s\n' "$text" | sed -E "s/ IDENTIFIED (BY PASSWORD '[^']*'|VIA .*'|VIA [a-z_]+)//; s/\$/;/"
    done
    echo '-- The dump is complete.'
}

# The tables are counted for "verify".
restore() {
    rm -f /dev/shm/restored
    sql -e 'SET GLOBAL max_allowed_packet = 1073741824'
    awk '/^CREATE TABLE `/ { tables++ }
        /^-- The dump is complete/ { print tables + 0 >"/dev/shm/restored" }
        { print }' | sql --max-allowed-packet=1G
    [ -s /dev/shm/restored ] || fail "The dump is incomplete."
}

verify() {
    dumped=$(cat /dev/shm/restored) tables=0 rows=0
    counts=$(sql -e "SELECT CONCAT('SELECT COUNT(*) FROM \`', REPLACE(table_schema, '\`', '\`\`'), '\`.\`',
        REPLACE(table_name, '\`', '\`\`'), '\`;') FROM information_schema.tables WHERE table_type NOT LIKE '%VIEW'
        AND table_schema NOT IN ('mysql', 'sys', 'performance_schema')")
    counts=$(printf '%s\n' "$counts" | sql)
    for count in $counts; do tables=$((tables + 1)) rows=$((rows + count)); done
    echo "The server has $rows rows in $tables tables, and the dump has $dumped tables."
    [ "$tables" -ge "$dumped" ]
}

# Loads the output of mysqldump for one database into the database "app" of a new server. Its
# views, triggers and routines would fail without their definers, so those become "app".
load() {
    echo 'could not be read' >/dev/shm/problem
    sql -e 'SET GLOBAL max_allowed_packet = 1073741824'
    # shellcheck disable=SC2016 # the backticks are SQL's
    awk '/^-- (MySQL|MariaDB) dump / { problem = "is incomplete" }
        /^-- Dump completed/ { problem = "" }
        /^(\/\*!|CREATE DEFINER=)/ { sub(/DEFINER=`[^`]*`@`[^`]*`/, "DEFINER=`app`@`%`") }
        { print }
        END { printf "%s", problem >"/dev/shm/problem" }' | sql --max-allowed-packet=1G app
    [ ! -s /dev/shm/problem ] || fail "The dump $(cat /dev/shm/problem)."
    others=$(sql -e "$USERS_DATABASES AND schema_name <> 'app'")
    [ -z "$others" ] || fail "The dump has the database $others: create it without --databases."
}

case $1 in
dump | restore | verify | load) "$@" ;;
*) fail "This version of Flotilla does not have the operation $1." ;;
esac
