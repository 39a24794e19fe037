# The settings of this node. The names are those of `flotilla server --help`; `systemctl reload flotilla` applies them.
# By default everything listens on loopback only.
data: /var/lib/flotilla
