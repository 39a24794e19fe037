# Lets an existing build directory find the packages that are installed later.

# Ninja configures the directory again when a file that a command was given changes. Outside Debian, and for a library
# that was built from source, the sign of an installation is that ldconfig has rewritten its cache.
dpkg_status = run_command('sh', '-c', 'echo "${DPKG_ADMINDIR:-/var/lib/dpkg}/status"', check: true).stdout().strip()
run_command('true', dpkg_status, '/etc/ld.so.cache', check: true)

# Meson searches again for a missing dependency or program. But it keeps the result of a compiler check for as long as
# the arguments stay the same, even with --clearcache. So every check for something optional takes this argument.
uncached = '-DCONFIGURED_AT=' + run_command('date', '+%s%N', check: true).stdout().strip()
empty_program = 'int main(void) { return 0; }'
