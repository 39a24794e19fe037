proto_sources += files('grpc_call.c', 'grpc_health.c')
