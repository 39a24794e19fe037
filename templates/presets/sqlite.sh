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
# Other volumes and the directories of "writable" may be mount points. A copy of those would not keep what is written.
linked=$(printf '%s\n' ./.flotilla ./node_modules
    awk -v top="$(cd "$release" && pwd -P)/" 'index($5, top) == 1 { print "./" substr($5, length(top) + 1) }' /proc/self/mountinfo)
echo "$linked" | tar -C "$release" --anchored --no-wildcards --exclude-from=- -cf - . | tar --no-same-owner -xf -
find . -type d -exec chmod u+w {} +
echo "$linked" | while read -r path; do
    [ ! -e "$release/$path" ] || [ -e "$path" ] || ln -s "$release/$path" "$path"
done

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
