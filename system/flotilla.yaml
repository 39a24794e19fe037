# Configuration of this Flotilla node. The keys are the flag names that `flotilla server --help` lists.
# Run `systemctl reload flotilla` to apply changes. By default, all listeners bind to loopback only.
data: /var/lib/flotilla
# Serve Nacos clients on ports 8848 and 9848 if both are free. Remove this key before going back to a version before 0.5.0.
nacos: auto
