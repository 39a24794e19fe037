lib_sources += files('recipe.c')
lib_sources += custom_target('recipe_files', output: 'recipe_files.c', depfile: 'recipe_files.d',
  command: [find_program('python3'), meson.project_source_root() / 'tools/embed.py', 'recipes', meson.project_source_root(), '@OUTPUT@', '@DEPFILE@'])
