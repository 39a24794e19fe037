# Unit tests of layer proto; they link proto and base only. Name of the test: its sources besides test_NAME.c.
proto_tests = {
  'http1_head': ['http1_feed.c'],
  'http1_response': ['http1_feed.c'],
  'http1_body': ['http1_feed.c'],
  'http1_path': [],
  'http1_trace': [],
  'http1_write': ['http1_feed.c'],
  'dnsmsg': [],
  'jute': [],
  'logql': [],
  'lines': [],
  'natsmsg': [],
  'pushes': [],
  'syslogmsg': [],
  'websocket': [],
}
foreach t, sources : proto_tests
  test('proto_' + t, executable('test_proto_' + t, ['test_' + t + '.c'] + sources,
    dependencies: [proto_dep, cmocka_dep], include_directories: test_lib_inc),
    suite: 'unit', protocol: 'exitcode', timeout: 60)
endforeach
