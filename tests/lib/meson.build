# The bad disk, preloaded into nodes of every profile; itself without sanitizers, because it comes before their library.
# -shared once more: the -no-pie of profile dev takes back the first.
faultfs_lib = shared_module('faultfs', 'faultfs.c', name_prefix: '', override_options: ['b_sanitize=none'],
  c_args: ['-fno-sanitize=all'], link_args: ['-fno-sanitize=all', '-shared'], implicit_include_directories: false)
# A wall clock that tests step, preloaded likewise.
wall_clock_lib = shared_module('wall_clock', 'wall_clock.c', name_prefix: '', override_options: ['b_sanitize=none'],
  c_args: ['-fno-sanitize=all'], link_args: ['-fno-sanitize=all', '-shared'], implicit_include_directories: false)
# Compiled once for all who use it.
mem_disk_dep = declare_dependency(link_with: static_library('mem_disk', 'mem_disk.c', dependencies: io_dep))
logql_rig_dep = declare_dependency(link_with: static_library('logql_rig', 'logql_rig.c', dependencies: io_dep))
promql_rig_dep = declare_dependency(link_with: static_library('promql_rig', 'promql_rig.c', dependencies: serve_dep),
  dependencies: serve_dep)
