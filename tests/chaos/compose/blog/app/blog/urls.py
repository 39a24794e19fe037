"""The blog's views. Each post is stored in PostgreSQL, in Redis, and by the worker in a file."""

import time

from django.contrib.postgres.search import TrigramSimilarity
from django.core.cache import cache
from django.http import JsonResponse
from django.urls import path

from .celery import render
from .models import Post


def post(request, title):
    if request.method == "POST":
        Post.objects.get_or_create(title=title)
        cache.set(title, True)
        render.delay(title)
    return JsonResponse({"stored": Post.objects.filter(title=title).exists(), "cached": cache.get(title, False)})


def search(request):
    """Uses the extension that the init script creates, and is slow so that a release meets requests in flight."""
    time.sleep(0.5)
    return JsonResponse({"found": Post.objects.annotate(rank=TrigramSimilarity("title", "tea")).filter(rank__gt=0.3).count()})


def status(request):
    return JsonResponse({"ticks": cache.get("ticks", 0), "client": request.headers["X-Forwarded-For"]})


urlpatterns = [path("posts/<title>", post), path("search", search), path("status", status)]
