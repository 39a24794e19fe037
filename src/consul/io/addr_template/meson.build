io_sources += files(
  'addr_template.c',
  'addr_template_call.c',
  'addr_template_interfaces.c',
  'addr_template_select.c',
)
