lib_sources += files('histogram_arithmetic.c', 'histogram_estimate.c')
