serve_sources += files('consul_agents.c', 'consul_check_def.c', 'consul_decode.c', 'consul_fields.c',
  'consul_former_ids.c', 'consul_mesh.c', 'consul_names.c', 'consul_ops.c',
  'consul_read.c', 'consul_render.c', 'consul_resolve_node.c', 'consul_rows.c', 'consul_selectors.c')
