# The modules of nacos: the protocols of Nacos clients.
modules = [
  'core/nacos_instance',
  'proto/nacos_envelope',
  'serve/nacos',
  'server/nacos_server',
]
