lib_sources += files('ip_filter.c', 'pattern_regexp_parsers.c', 'fields.c', 'filters.c', 'formats.c', 'json_fields.c', 'level.c',
  'logfmt.c', 'logql_pipeline.c', 'plan.c', 'template.c', 'template_data.c', 'template_functions.c',
  'template_humanize.c', 'template_json.c', 'template_time.c')
lib_deps += meson.get_compiler('c').find_library('m')
