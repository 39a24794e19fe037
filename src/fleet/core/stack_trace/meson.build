core_sources += files('stack_trace_join.c', 'stack_trace_line.c')
