control_sources += files('service_identity.c', 'service_identity_members.c')
