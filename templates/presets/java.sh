#!/bin/sh
# Runs the node's Java if it is new enough, or else the runtime in the release.
here=$(dirname "$0")
needed=$(cat "$here/java-version")
for java in java "$here/vendor/bin/java"; do
    version=$("$java" -fullversion 2>&1 | sed -n 's/.* full version "\([0-9]*\).*/\1/p')
    if [ "${version:-0}" -ge "$needed" ]; then
        exec "$java" "$@"
    fi
done
echo "This service needs Java $needed or later, which this node does not have. Install it, for example as openjdk-$needed-jre-headless." >&2
exit 1
