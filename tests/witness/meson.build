# For make witness-logql and make witness-promql.
executable('logql_engine', 'logql_engine.c', dependencies: [io_dep, logql_rig_dep, promql_rig_dep], include_directories: test_lib_inc,
  build_by_default: false)
