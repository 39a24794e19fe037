"""A Django application, for spellings_witness.py."""

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import path, re_path


def private(_: HttpRequest, **__: str) -> HttpResponse:
    return HttpResponse(headers={"X-Private": "1"})


settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
urlpatterns = [path("admin", private), path("admin/users", private), re_path("^metrics/?$", private),
               path("teams/<team>/keys", private), path("users:delete", private), re_path("", lambda _: HttpResponse())]
application = get_wsgi_application()
