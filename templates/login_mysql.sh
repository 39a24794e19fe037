{{?added}}export MYSQL_PWD="$MYSQL_ROOT_PASSWORD"; user=root
{{?imported}}get() { printenv "MARIADB_$1" || printenv "MYSQL_$1" ||
{{?imported}}  cat "$(printenv "MARIADB_$1_FILE" || printenv "MYSQL_$1_FILE" || echo /dev/null)"; }
{{?imported}}export MYSQL_PWD="$(get ROOT_PASSWORD)"; user=root
{{?imported}}[ -z "$(get RANDOM_ROOT_PASSWORD)$(get ROOT_PASSWORD_HASH)" ] || { user=$(get USER); MYSQL_PWD=$(get PASSWORD); }
sql() { $(command -v mariadb || echo mysql) -u "$user" --default-character-set=utf8mb4 -Nr "$@"; }
