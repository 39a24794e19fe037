base_sources += files('clk_now.c')
