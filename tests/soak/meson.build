# The soak test mostly waits, so it starts first, and the other tests of its suite run beside it.
test('soak_model', python, suite: 'chaos', protocol: 'tap', env: {'PYTHONDONTWRITEBYTECODE': '1'},
  args: [files('model_test.py'), flotilla_exe])
if profile == 'release'
  test('soak', python, suite: 'chaos', timeout: 1500, priority: 1, env: {'PYTHONDONTWRITEBYTECODE': '1'},
    args: [files('soak.py'), flotilla_exe, wall_clock_lib, '--seed', '1', '--minutes', '5'])
endif
