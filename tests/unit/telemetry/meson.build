# Unit tests of telemetry. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'proto', 'names': ['lines', 'logql', 'native_histogram']},
  {'layer': 'core', 'names': ['block_merge']},
  {'layer': 'lib', 'names': ['logql_pipeline'], 'timeout': 180},
  {'layer': 'lib', 'names': ['logql_eval', 'promql_stream'], 'with': logql_rig_dep, 'timeout': 180},
  {'layer': 'lib', 'names': ['promql_language'], 'with': promql_rig_dep},
  {'layer': 'lib', 'names': ['source_merge'], 'timeout': 120},
  {'layer': 'io', 'names': ['part', 'part_packs', 'series_block'], 'with': wal_rig, 'timeout': 120},
  {'layer': 'node', 'names': ['logstore', 'metric_store'], 'with': [node_rigs, mem_disk_dep], 'timeout': 30},
  {'layer': 'control', 'names': ['ingest'], 'with': logs_node_rig, 'backend': 'epoll', 'timeout': 600},
  {'layer': 'control', 'names': ['search'],
    'with': [logs_node_rig, mem_disk_dep], 'backend': 'epoll', 'timeout': 600,
    'sources': files('control/search_model.c', 'control/search_nodes.c')},
  {'layer': 'control', 'names': ['series_query'], 'with': mem_disk_dep, 'timeout': 120},
  {'layer': 'control', 'names': ['ingest_series'], 'timeout': 120},
]
