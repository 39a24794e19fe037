# The modules of logs: Loki's API, syslog and live tailing.
modules = [
  'proto/lokimsg',
  'proto/syslogmsg',
  'control/journal',
  'control/tails',
  'serve/loki',
  'serve/syslog',
  'cli/logs_cli',
  'cli/traces_cli',
  'server/logs_server',
]
