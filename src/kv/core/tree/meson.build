core_sources += files('tree_acl.c', 'tree_apply.c', 'tree_command.c', 'tree_quota_count.c', 'tree_session_end.c', 'tree_op.c', 'tree_path.c', 'tree_quota.c',
  'tree_read.c', 'tree_row.c', 'tree_work.c')
