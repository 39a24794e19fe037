# Unit tests of logs. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'proto', 'names': ['pushes', 'syslogmsg']},
  {'layer': 'control', 'names': ['tails'], 'with': logs_node_rig, 'backend': 'epoll', 'timeout': 600},
]
