#!/bin/sh
# Makes Redis accept exactly the passwords in $FLOTILLA_PASSWORDS (ADR 0213).
set -eu
unset REDISCLI_AUTH
passwords=$(echo "$FLOTILLA_PASSWORDS" | tr ' ' '\n' | cut -d : -f 2 | sed 's/../\\x&/g')

while redis-cli ping 2>&1 | grep -q 'Could not connect'; do sleep 0.2; done
# The server has the password with which it was started, or one that this script has set. A wrong
# password does not end a login.
printf '%s\n' "$passwords" | sed 's/.*/AUTH "&"/' >>/dev/shm/logins
reply=$({
    sort -u /dev/shm/logins
    printf 'ACL SETUSER default resetpass %s\n' "$(printf '%s\n' "$passwords" | sed 's/.*/">&"/' | tr '\n' ' ')"
} | redis-cli 2>&1 | grep . | tail -n 1)
[ "$reply" = OK ] || { echo "$reply" >&2; exit 1; }
