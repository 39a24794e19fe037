serve_sources += files('params.c', 'push.c', 'query.c', 'result_json.c', 'scope.c',
                       'telemetry_http.c')
