io_sources += files('file_tree.c', 'file_tree_checksums.c', 'file_tree_remove.c')
