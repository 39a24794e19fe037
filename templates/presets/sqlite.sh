#!/bin/sh
# Keeps SQLite databases on the volume .flotilla/data. The release is read-only, so this script copies it to
# $STATE_DIRECTORY/release/app, where the service then runs, and puts a link to the volume at each of the given paths.
# SQLite follows the link, and writes its journal beside the real file. The part of a path after its last "./" is the
# file's name on the volume.
set -e
release=$PWD
copy=$STATE_DIRECTORY/release/app
if [ -d "$copy" ]; then
    find "$copy" -type d -exec chmod u+w {} +
    rm -r "$copy"
fi
mkdir -p "$copy"
cd "$copy"
for entry in "$release"/* "$release"/.[!.]*; do
    case ${entry##*/} in
    .flotilla | node_modules) ln -s "$entry" . ;;
    *) [ ! -e "$entry" ] || cp -RP "$entry" . ;;
    esac
done
find . -type d -exec chmod u+w {} +

for path; do
    file=$release/.flotilla/data/${path##*./}
    mkdir -p "$(dirname "$path")" "$(dirname "$file")"
    # A database in the release provides the first contents.
    if [ -f "$path" ] && [ ! -e "$file" ]; then
        cat "$path" >"$file.new"
        mv "$file.new" "$file"
    fi
    ln -sf "$file" "$path"
done

# Other files would be lost with the instance, so only the directories in "writable" accept them.
find . -type d | while read -r directory; do
    [ -w "$release/$directory" ] || chmod a-w "$directory"
done
