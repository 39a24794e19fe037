node_sources += files('wanted_documents.c')
