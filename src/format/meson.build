# The modules of format: parsers of data formats.
modules = [
  'proto/protobuf',
  'proto/request_pack',
  'core/cron',
  'core/hcl',
  'core/secret_text',
  'core/shape',
  'core/timezone',
  'lib/archive',
  'lib/decompress',
  'lib/doc',
  'lib/idna',
  'lib/json_in',
  'lib/jwt',
  'lib/regex',
  'lib/xml',
]
