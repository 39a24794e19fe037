io_sources += files('volume.c', 'volume_attach.c', 'volume_pack.c', 'volume_subpath.c', 'volume_tree.c', 'volume_unpack.c')
