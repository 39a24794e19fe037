io_sources += files(
  'addr_template.c',
  'addr_template_call.c',
  'addr_template_machine.c',
  'addr_template_select.c',
)
