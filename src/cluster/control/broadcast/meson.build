control_sources += files('news.c', 'news_frame.c', 'news_hub.c')
