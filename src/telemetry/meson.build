# The modules of telemetry: the store and the query engine of logs, metrics and traces.
modules = [
  'proto/lines',
  'proto/logql_promql_parser',
  'proto/otlp',
  'proto/span',
  'core/segment_placement',
  'lib/deletion',
  'lib/logql_pipeline',
  'lib/logql_promql_eval',
  'io/local_time',
  'io/part',
  'io/segment',
  'node/logstore',
  'control/ingest',
  'control/logstore_controller',
  'control/search',
]
