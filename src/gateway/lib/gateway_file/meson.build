lib_sources += files('doc_auth.c', 'doc_edit.c', 'doc_ports.c', 'doc_shorthand.c', 'doc_traffic.c')
