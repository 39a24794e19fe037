"""The Celery application and its tasks."""

import pathlib

from celery import Celery
from django.conf import settings
from django.core.cache import cache

app = Celery("blog", broker="redis://redis:6379/0")
app.conf.beat_schedule = {"tick": {"task": "blog.celery.tick", "schedule": 2}}


@app.task
def render(title):
    pathlib.Path(settings.MEDIA_ROOT, title).write_text(title)


@app.task
def tick():
    cache.add("ticks", 0)
    cache.incr("ticks")
