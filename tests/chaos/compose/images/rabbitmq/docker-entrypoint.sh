#!/bin/bash -e
# Takes ownership of the data as root, and continues as rabbitmq. The server keeps its data in mnesia/rabbit@HOSTNAME.
if [[ $1 == rabbitmq* && $(id -u) == 0 ]]; then
    find /var/lib/rabbitmq ! -user rabbitmq -exec chown rabbitmq {} +
    exec gosu rabbitmq "$0" "$@"
fi
exec "$@"
