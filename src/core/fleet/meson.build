core_sources += files('fleet_plan.c', 'fleet_row.c', 'fleet_wish.c', 'fleet.c')
