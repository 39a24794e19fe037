io_sources += files('mail_client.c', 'url_fetch.c')
