lib_sources += files('doc_services.c', 'dotenv.c', 'doc_database.c', 'doc_edition.c', 'doc_environment.c', 'doc_manifest.c', 'doc_manifest_keys.c', 'preset.c', 'span_destination.c')
lib_sources += custom_target('preset_files', output: 'preset_files.c', depfile: 'preset_files.d',
  command: [find_program('python3'), meson.project_source_root() / 'tools/embed.py', 'presets', meson.project_source_root(), '@OUTPUT@', '@DEPFILE@'])
