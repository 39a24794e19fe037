# Unit tests of layer app; they link everything but the file with main().
app_tests = ['flags', 'config', 'grid', 'ports', 'cli', 'cli_dump', 'zoo', 'agent_conf', 'roster', 'join']
foreach t : app_tests
  exe = executable('test_app_' + t, 'test_' + t + '.c', dependencies: [app_dep, cmocka_dep],
    include_directories: test_lib_inc)
  test('app_' + t, exe, suite: 'unit', protocol: 'exitcode', timeout: 60,
    env: {'FLOTILLA_SOURCE': meson.project_source_root()})
endforeach
