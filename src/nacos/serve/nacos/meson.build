serve_sources += files(
  'nacos.c',
  'nacos_call.c',
  'nacos_config.c',
  'nacos_connection.c',
  'nacos_login.c',
  'nacos_naming.c',
  'nacos_params.c',
)
