app_sources += files('doctor_judge.c', 'doctor_machine.c', 'doctor_measure.c')
