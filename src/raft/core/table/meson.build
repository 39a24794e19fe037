core_sources += files('table.c', 'table_side.c', 'table_keep.c', 'table_each.c', 'table_undo.c', 'table_mem.c')
