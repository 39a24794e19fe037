# The baseline holds for the release build. Valgrind is found by pkg-config, because Meson never looks again for a missing header.
if profile == 'release' and dependency('valgrind', required: false).found()
  lockstep_lib = shared_module('lockstep', 'lockstep.c', name_prefix: '', implicit_include_directories: false)
  test('instruction_counts', python, args: [files('instructions_test.py'), flotilla_exe, lockstep_lib], suite: 'instructions',
    env: {'PYTHONDONTWRITEBYTECODE': '1'}, protocol: 'tap', timeout: 900)
endif
