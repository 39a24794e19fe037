# The modules of nacos: the protocols of Nacos clients.
modules = [
  'proto/nacos_envelope',
  'serve/nacos',
  'server/nacos_server',
]
