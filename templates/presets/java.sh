#!/bin/sh
# Runs the node's Java if it is new enough, or else the runtime in the release. With the file prefer-vendor, that is tried first.
here=$(dirname "$0")
needed=$(cat "$here/java-version")
first=java
[ ! -e "$here/prefer-vendor" ] || first=$here/vendor/bin/java
for java in "$first" java "$here/vendor/bin/java"; do
    version=$("$java" -fullversion 2>&1 | sed -n 's/.* full version "\(1\.\)\{0,1\}\([0-9]*\).*/\2/p')
    if [ "${version:-0}" -ge "$needed" ]; then
        # Java ignores $HOME, and takes the directory of the user's account.
        exec "$java" ${HOME:+"-Duser.home=$HOME"} "$@"
    fi
done
echo "This service needs Java $needed or later, which this node does not have. Install it, for example as openjdk-$needed-jre-headless." >&2
exit 1
