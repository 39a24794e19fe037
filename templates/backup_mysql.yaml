backup:
  covers: [.]
  # The dump has all databases, users and roles. A user that the new server already has keeps its password.
  dump: |
    set -ef
    {{>login_mysql.in}}
    names=$(sql -e "SELECT schema_name FROM information_schema.schemata WHERE schema_name
      NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') AND schema_name NOT LIKE '#%'")
    users=$([ "$user" != root ] || sql -e "SELECT CONCAT(QUOTE(user), IF(host = '', '', CONCAT('@', QUOTE(host))))
      FROM mysql.user WHERE user NOT RLIKE '^(root|healthcheck|PUBLIC|(mysql|mariadb)[.].*)\$'
      ORDER BY authentication_string")
    IFS='
    '
    for one in $users; do
      case $one in
        *@*) text=$(sql -e "/*!80017 SET print_identified_with_as_hex = 1 */; SHOW CREATE USER $one")
          printf '%s;\n' "CREATE USER IF NOT EXISTS ${text#CREATE USER }" ;;
        *) printf '%s;\n' "CREATE ROLE IF NOT EXISTS $one" ;;
      esac
    done
    # A view whose table or column is gone would fail the whole dump.
    broken=$(sql -e "SELECT CONCAT('--ignore-table=', table_schema, '.', table_name) FROM information_schema.views v
      WHERE table_schema NOT IN ('mysql', 'sys') AND NOT EXISTS (SELECT 1 FROM information_schema.columns c
      WHERE BINARY c.table_schema = v.table_schema AND BINARY c.table_name = v.table_name)")
    for one in $broken; do echo "warning: the view ${one#*=} is invalid, and is left out" >&2; done
    [ -z "$names" ] || $(command -v mariadb-dump || printf 'mysqldump\n--loose-set-gtid-purged=OFF') -u "$user" \
      --single-transaction --routines --events --hex-blob --no-tablespaces --max-allowed-packet=1G \
      --default-character-set=utf8mb4 --add-drop-database $broken --databases $names
    for one in $users; do
      text=$(sql -e "SHOW GRANTS FOR $one")
      printf '%s\n' "$text" | sed -E "s/ IDENTIFIED (BY PASSWORD '[^']*'|VIA .*'|VIA [a-z_]+)//; s/\$/;/"
    done
    echo '-- The dump is complete.'
  # The tables are counted for "verify".
  restore: |
    set -e
    {{>login_mysql.in}}
    for second in $(seq 300); do
      case $(sql -h 127.0.0.1 -e 'SELECT 1' 2>&1) in *'ERROR 200'[23]* | *'ERROR 2013'*) sleep 1 ;; *) break ;; esac
    done
    rm -f /dev/shm/restored
    [ "$user" != root ] || sql -e 'SET GLOBAL max_allowed_packet = 1073741824'
    awk '/^CREATE TABLE `/ { tables++ } /^-- The dump is complete/ { print tables + 0 >"/dev/shm/restored" } { print }' |
      sql --max-allowed-packet=1G
    [ -s /dev/shm/restored ] || { echo "The dump is incomplete." >&2; exit 1; }
  verify: |
    set -ef
    {{>login_mysql.in}}
    dumped=$(cat /dev/shm/restored) tables=0 rows=0
    counts=$(sql -e "SELECT CONCAT('SELECT COUNT(*) FROM \`', REPLACE(table_schema, '\`', '\`\`'), '\`.\`',
      REPLACE(table_name, '\`', '\`\`'), '\`;') FROM information_schema.tables WHERE table_type NOT LIKE '%VIEW'
      AND table_schema NOT IN ('mysql', 'sys', 'performance_schema')")
    counts=$(printf '%s\n' "$counts" | sql)
    for count in $counts; do tables=$((tables + 1)) rows=$((rows + count)); done
    echo "The server has $rows rows in $tables tables, and the dump has $dumped tables."
    [ "$tables" -ge "$dumped" ]
