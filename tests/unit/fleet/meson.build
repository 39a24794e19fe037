# Unit tests of fleet. tests/unit/meson.build describes the table.

# The test runs without a node: it replaces the clock, the load reports and the searches.
analysis_link_args = []
foreach name : ['node_edge_loop', 'loop_now', 'loop_wall_ms', 'load_report_set_listener', 'load_report_is_recent_for_node', 'search_start',
  'search_cancel', 'backlog_send_request']
  analysis_link_args += '-Wl,--wrap=' + name
endforeach

rows = [
  {'layer': 'core', 'names': ['fleet', 'lifecycle', 'rollout', 'rollout_order', 'rollout_sidecar', 'rollout_anonymous',
    'rollout_adaptive', 'rollout_password', 'rollout_rivals', 'scale', 'secret_store'], 'with': core_rigs,
    'timeout': 180},
  {'layer': 'core', 'names': ['eviction', 'manifest_env', 'manifest_password', 'manifest_project', 'rollout_mass_failure',
    'lifecycle_hang', 'stack_trace']},
  {'layer': 'lib', 'names': ['image_config', 'page_check', 'shell_command', 'stop_order']},
  {'layer': 'io', 'names': ['volume'], 'timeout': 180},
  {'layer': 'io', 'names': ['artifact'], 'timeout': 180,
    'link_args': '-Wl,--wrap=ZSTD_compressStream2,--wrap=EVP_DigestUpdate,--wrap=file_write_fd'},
  {'layer': 'io', 'names': ['container'],
    'link_args': '-Wl,--wrap=container_bundle_make,--wrap=cgroup_lift_memory_and_pid_limits,--wrap=cgroup_join'},
  {'layer': 'io', 'names': ['shim'], 'backends': loop_backends, 'timeout': 120},
  {'layer': 'control', 'names': ['load_report'], 'with': node_rigs, 'backend': 'epoll', 'timeout': 600},
  {'layer': 'control', 'names': ['artifact_sync'],
    'with': [logs_node_rig, core_rigs], 'backend': 'epoll', 'timeout': 600, 'link_args': '-Wl,--wrap=statvfs64'},
  {'layer': 'control', 'names': ['release_analysis'], 'link_args': analysis_link_args},
]
