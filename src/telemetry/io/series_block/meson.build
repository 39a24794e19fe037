io_sources += files(
  'series_block.c',
  'series_block_cursor.c',
  'series_block_write.c',
  'series_chunk.c',
  'series_index.c',
  'series_page.c',
  'series_reader.c',
  'series_segment.c',
  'series_segment_cache.c',
  'series_selector.c',
  'series_table.c',
)
