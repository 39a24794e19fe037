#!/bin/sh
# Makes MySQL or MariaDB accept the passwords in $FLOTILLA_PASSWORDS for the user "app" (ADR 0213).
set -eu
client=mysql
! command -v mariadbd >/dev/null || client=mariadb

fail() { echo "$*" >&2; exit 1; }

# The temporary server that initializes a new database does not listen on TCP.
sql() { MYSQL_PWD=$MYSQL_ROOT_PASSWORD $client -h 127.0.0.1 -u root --default-character-set=utf8mb4 "$@"; }

# Prints an expression whose value is the item's password as a literal.
literal() { echo "QUOTE(CONVERT(x'$(echo "$1" | cut -d : -f 2)' USING utf8mb4))"; }
# The argument has the parts of the statement's end.
alter_user() { echo "SET sql_mode = ''; SET @text = CONCAT('ALTER USER app ', $1); PREPARE s FROM @text; EXECUTE s;"; }

for_mariadb() {
    parts="'IDENTIFIED'" word=VIA
    for item in $FLOTILLA_PASSWORDS; do
        parts="$parts, ' $word mysql_native_password USING PASSWORD(', $(literal "$item"), ')'" word=OR
    done
    alter_user "$parts" | sql
}

# MySQL keeps two passwords, and one before version 8.0.14. A server that is starting takes the oldest
# and the newest.
for_mysql() {
    [ "$(echo "$FLOTILLA_PASSWORDS" | wc -w)" -le 2 ] || [ ! -e /dev/shm/has-login ] ||
        fail "MySQL keeps only two passwords. First deploy the services that still use the oldest."
    oldest=${FLOTILLA_PASSWORDS%% *} newest=${FLOTILLA_PASSWORDS##* }
    {
        alter_user "'IDENTIFIED BY ', $(literal "$oldest")"
        if [ "$oldest" = "$newest" ]; then
            echo '/*!80014 ALTER USER app DISCARD OLD PASSWORD */;'
        else
            alter_user "'IDENTIFIED BY ', $(literal "$newest"), ' /*!80014 RETAIN CURRENT PASSWORD */'"
        fi
    } | sql
}

while :; do
    case $(sql -e 'SELECT 1' 2>&1) in *'ERROR 200'[23]* | *'ERROR 2013'*) sleep 0.5 ;; *) break ;; esac
done
# A server whose root has another password than the secret must still serve the application.
if ! sql -e 'SELECT 1' >/dev/null 2>&1 && MYSQL_PWD=$MYSQL_PASSWORD $client -h 127.0.0.1 -u app -e 'SELECT 1' >/dev/null; then
    touch /dev/shm/has-login
    exit
fi
# Between its two statements, MySQL would reject the newest password.
versions=$(echo "$FLOTILLA_PASSWORDS" | sed 's/:[^ ]*//g')
[ "$(cat /dev/shm/has-login 2>/dev/null)" = "$versions" ] || for_$client
echo "$versions" >/dev/shm/has-login
