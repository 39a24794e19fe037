#!/bin/sh -e
# Renders /etc/nginx/templates into /etc/nginx/conf.d, with the variables that are set.
for template in /etc/nginx/templates/*.template; do
    [ "$1" = nginx ] && [ -f "$template" ] || continue
    envsubst "$(env | sed 's/^\([^=]*\)=.*/${\1}/')" <"$template" >"/etc/nginx/conf.d/$(basename "$template" .template)"
done
exec "$@"
