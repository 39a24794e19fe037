serve_sources += files('consul.c', 'consul_acl.c', 'consul_acl_change.c', 'consul_mesh.c', 'consul_read.c', 'consul_render.c', 'consul_restore.c', 'consul_snapshot.c', 'consul_decode.c',
  'consul_kv.c', 'consul_agent.c', 'consul_register.c', 'consul_catalog.c', 'consul_catalog_write.c', 'consul_health.c', 'consul_whose.c')
serve_sources += files('consul_rows.c', 'consul_selectors.c')
serve_sources += files('consul_session.c', 'consul_ops.c', 'consul_txn.c', 'consul_txn_decode.c')
serve_sources += files('consul_judge.c')
serve_sources += files('consul_estate.c', 'consul_estate_bring.c', 'consul_estate_state.c')
serve_deps += dependency('msgpack')
serve_sources += files('consul_event.c', 'consul_observe.c', 'consul_operator.c', 'consul_summary.c')
serve_sources += files('consul_coordinate.c', 'consul_query.c', 'consul_query_change.c')
