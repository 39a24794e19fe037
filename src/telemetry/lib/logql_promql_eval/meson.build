lib_sources += files('logql_eval.c', 'logql_eval_binary.c', 'logql_eval_call.c', 'logql_eval_cell.c', 'logql_eval_fold.c',
  'logql_eval_labels.c', 'logql_eval_pieces.c', 'logql_eval_points.c', 'logql_eval_relabel.c', 'logql_eval_subquery.c',
  'logql_eval_window.c')
