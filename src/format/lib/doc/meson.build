lib_sources += files('doc.c', 'doc_hcl.c', 'doc_row.c', 'doc_yaml.c')
lib_deps += dependency('yaml-0.1')
