# The modules of logs: Loki's API, syslog and live tailing.
modules = [
  'proto/lokimsg',
  'proto/syslogmsg',
  'control/journal',
  'control/tails',
  'serve/loki_api',
  'serve/syslog',
  'cli/logs_cli',
  'server/logs_server',
  'server/loki_listener',
]
