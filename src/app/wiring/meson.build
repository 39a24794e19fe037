app_sources += files('certificates.c', 'server.c', 'doors.c', 'parts.c', 'parts_doors.c', 'probe.c', 'quiet.c', 'upgrade.c')
