lib_sources += files('metric_eval.c', 'metric_eval_binary.c', 'metric_eval_functions.c', 'metric_eval_cell.c', 'metric_eval_aggregate.c',
  'metric_eval_labels.c', 'metric_eval_series.c', 'metric_eval_points.c', 'metric_eval_relabel.c', 'metric_eval_subquery.c',
  'metric_eval_range.c', 'metric_eval_range_points.c', 'metric_eval_plan.c', 'metric_eval_stream.c', 'metric_eval_rows.c',
  'metric_eval_accumulator.c', 'metric_eval_sort.c', 'metric_eval_partial.c', 'metric_eval_duration.c', 'metric_eval_buckets.c',
  'metric_eval_histogram.c', 'metric_eval_histogram_ops.c', 'metric_eval_histogram_rows.c', 'metric_eval_sample_log.c')
