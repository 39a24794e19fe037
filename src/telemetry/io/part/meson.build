io_sources += files(
  'part_block.c',
  'part_chunks.c',
  'part_bloom_filter.c',
  'part_access_log_packs.c',
  'part_purge.c',
  'part_read.c',
  'part_samples_read.c',
  'part_samples_write.c',
  'part_scan.c',
  'part_seal.c',
  'part_set.c',
  'part_template.c',
  'part_walk.c',
)
io_deps += dependency('libzstd')
