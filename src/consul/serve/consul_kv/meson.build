serve_sources += files('consul_kv.c', 'consul_kv_missing.c', 'consul_session.c', 'consul_session_access.c', 'consul_txn.c', 'consul_txn_decode.c')
