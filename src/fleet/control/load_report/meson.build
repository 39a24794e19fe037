control_sources += files('load_report.c', 'load_report_drain.c',
  'load_report_list_reads.c', 'load_report_collect.c',
  'load_report_usage.c')
