control_sources += files('series_query.c', 'series_query_member.c', 'series_query_plan.c', 'series_query_request.c',
  'series_query_source.c', 'series_query_stream.c', 'series_query_texts.c')
