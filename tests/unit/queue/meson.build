# Unit tests of queue. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'proto', 'names': ['natsmsg']},
  {'layer': 'core', 'names': ['consumer', 'consumer_model', 'offload', 'stream', 'stream_bounds', 'stream_model',
    'subject'], 'with': core_rigs, 'timeout': 180},
  {'layer': 'io', 'names': ['blocks'], 'with': wal_rig, 'timeout': 120},
  {'layer': 'control', 'names': ['broker'], 'with': node_rigs, 'backends': node_backends, 'timeout': 600},
  # The longest unit test starts first, in two halves: the cases with a word in their names, and the others.
  {'layer': 'control', 'names': ['payloads'],
    'link_args': '-Wl,--wrap=payloads_set_disk_low,--wrap=payloads_retain_for_backups'
      + ',--wrap=blocks_discard_group,--wrap=blocks_delete_discarded,--wrap=payloads_sync,--wrap=snapshot_prune',
    'with': node_rigs, 'backend': 'epoll', 'timeout': 600, 'priority': 2, 'runs': {'_1': ['*messages*'], '_2': ['*',
    '*messages*']}},
  {'layer': 'serve', 'names': ['js_batch']},
  {'layer': 'serve', 'names': ['js_directory'], 'link_args': '-Wl,--wrap=broker_set_stream_lookup,--wrap=stream_directory_get',
    'with': node_rigs, 'backend': 'epoll'},
]
