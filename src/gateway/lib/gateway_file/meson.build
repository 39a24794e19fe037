lib_sources += files('doc_ports.c', 'doc_traffic.c', 'doc_written.c')
