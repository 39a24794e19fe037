core_sources += files(
  'rollout.c',
  'rollout_release_command.c',
  'rollout_failure.c',
  'rollout_instance.c',
  'rollout_job.c',
  'rollout_mass_failure.c',
  'rollout_rebalance.c',
  'rollout_release.c',
  'rollout_capacity.c',
  'rollout_reconcile.c',
  'rollout_volume.c',
  'rollout_evaluation.c',
)
