cli_sources += files('client.c', 'client_context.c', 'client_json_errors.c', 'client_origin.c', 'client_stream.c')
cli_deps += dependency('jansson')
