core_sources += files(
  'shared_config.c',
  'shared_config_codec.c',
  'shared_config_sync.c',
  'shared_config_document.c',
  'shared_config_history.c',
  'shared_config_initial_merge.c',
  'shared_config_release.c',
  'shared_config_view.c',
)
