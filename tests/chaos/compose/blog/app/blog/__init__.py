"""A blog whose Celery worker writes each post to a file."""

from .celery import app

__all__ = ["app"]
