io_sources += files(
  'volume.c',
  'volume_attach.c',
  'volume_database.c',
  'volume_live.c',
  'volume_pack.c',
  'volume_sqlite.c',
  'volume_stray.c',
  'volume_subpath.c',
  'volume_tree.c',
  'volume_unpack.c',
)
io_deps += dependency('sqlite3')
