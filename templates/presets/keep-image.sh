#!/bin/sh
# Usage: keep-image.sh DOCKERFILE DIRECTORY [MIGRATION]
#
# Writes .flotilla/Dockerfile, whose image can have a volume at DIRECTORY although its code is there. The image gets a
# second copy of that directory, from which its entry point updates the volume with keep.sh. That script is passed as
# text, because .dockerignore may exclude it. The command MIGRATION runs after the update, at each start.
set -e
home=/var/tmp/flotilla

# Prints the last instruction of that name in the last stage, without the name.
find_instruction() {
    tr -d '\r' <"$1" | awk -v name="$2" '
        /^[ \t]*#/ { next }
        sub(/\\[ \t]*$/, "") { start = start $0; next }
        { $0 = start $0; start = "" }
        toupper($1) == "FROM" { stage = tolower($NF); found[stage] = found[tolower($2 ~ /^--/ ? $3 : $2)] }
        toupper($1) == name { sub(/^[ \t]*[A-Za-z]+[ \t]+/, ""); found[stage] = $0 }
        END { print found[stage] }'
}

# Prints a command that writes the input to a file of the image.
write_file() {
    printf 'echo %s | base64 -d >%s' "$(base64 | tr -d '\n')" "$1"
}

# The directory is often Apache's document root, and then has the program's databases and the records of keep.sh. A file
# of data that differs from the release's is one that the program has written, and is private unless its path shows that
# it is for visitors.
print_apache_rules() {
    data='\.(json|xml|txt|csv|dat|ser|md|ya?ml|ini|log|bak)$|/[^./]+$'
    public='/(uploads?|medias?|images?|assets|attachments|\.well-known)/'
    public="$public"'|/(sitemap[^/]*|robots|ads|humans|feed|rss|atom|manifest)\.(xml|txt|json)$'
    file='%{REQUEST_FILENAME}' released="'$home/release\$1'"
    cat <<END
<LocationMatch "/\.(?!well-known/)|\.(s3db|db3?|sqlite3?)(-wal|-shm|-journal)?$|/flotilla\.yaml$">
Require all denied
</LocationMatch>
<If "$file =~ m#$data#i && -f $file && $file !~ m#$public#i && !(%{REQUEST_URI} -strmatch osenv('KEEP_PUBLIC')) \\
    && $file =~ m#^$1(/.*)# && !(-f $released && filesize($released) -eq filesize($file) && file($released) == file($file))">
Require all denied
</If>
END
}

# The gateway does TLS, so an application would otherwise build links with "http" or with the port 80.
print_php_prelude() {
    cat <<'END'
<?php
if (isset($_SERVER['HTTP_X_FORWARDED_PROTO']) && $_SERVER['HTTP_X_FORWARDED_PROTO'] === 'https') {
    $_SERVER['HTTPS'] = 'on';
    $_SERVER['REQUEST_SCHEME'] = 'https';
    $_SERVER['SERVER_PORT'] = preg_match('/:\d+$/', $_SERVER['HTTP_HOST']) ? substr(strrchr($_SERVER['HTTP_HOST'], ':'), 1) : '443';
}
END
}

entrypoint=$(find_instruction "$1" ENTRYPOINT)
command=$(find_instruction "$1" CMD)
user=$(find_instruction "$1" USER)
apache=/etc/apache2/conf-enabled php=/usr/local/etc/php
start="sh $home/keep.sh $home/release $2${3:+ sh $home/migrate.sh}"
keep=\"$(echo "$start" | sed 's/ /", "/g')\"
{
    cat "$1"
    echo
    # The image's user must be able to replace all files in the volume, which starts with the owners of the image.
    [ -z "$user" ] || printf 'USER 0\nRUN chown -R %s %s\n' "$user" "$2"
    # The image's own settings of PHP come later, and override this one. With open_basedir, PHP could not read the prelude.
    printf 'RUN set -e; [ ! -w %s/conf.d ] || grep -rqs ^open_basedir %s || { %s; echo auto_prepend_file=%s >%s; }; ' "$php" "$php" \
        "$(print_php_prelude | write_file "$php/flotilla.php")" "$php/flotilla.php" "$php/conf.d/00-flotilla.ini"
    printf '[ ! -w %s ] || %s\n' "$apache" "$(print_apache_rules "$2" | write_file "$apache/flotilla-keep.conf")"
    [ -z "$user" ] || printf 'USER %s\n' "$user"
    printf 'RUN mkdir -p %s && cp -a %s/. %s/release && %s\n' "$home" "$2" "$home" "$(write_file "$home/keep.sh" <.flotilla/keep.sh)"
    [ -z "$3" ] || printf 'RUN %s\n' "$(printf '(%s\n) && exec "$@"\n' "$3" | write_file "$home/migrate.sh")"
    case $entrypoint in
    '' | '[]') printf 'ENTRYPOINT [%s]\n' "$keep" ;;
    '['*) printf 'ENTRYPOINT [%s, %s\n' "$keep" "${entrypoint#?}" ;;
    *) printf 'ENTRYPOINT %s && %s\n' "$start" "$entrypoint" ;;
    esac
    # A new entry point discards an inherited command. Of those, only that of PHP with Apache is known.
    [ -n "$entrypoint$command" ] || command='["apache2-foreground"]'
    [ -z "$command" ] || printf 'CMD %s\n' "$command"
} >.flotilla/Dockerfile

# A builder finds a Dockerfile's own ignore file by the Dockerfile's path.
for suffix in dockerignore containerignore; do
    rm -f ".flotilla/Dockerfile.$suffix"
    [ ! -f "$1.$suffix" ] || cp "$1.$suffix" ".flotilla/Dockerfile.$suffix"
done
