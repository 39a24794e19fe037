"""Production settings for Django. They extend the project's own settings, and apply only to deployed instances."""

import importlib
import os
import pathlib

project = importlib.import_module(os.environ["PROJECT_SETTINGS_MODULE"])
globals().update({name: value for name, value in vars(project).items() if name.isupper()})

DEBUG = False
SECRET_KEY = os.environ["SECRET_KEY"]

hosts = [host.strip().encode("idna").decode() for host in os.environ["ALLOWED_HOSTS"].split(",")]
ALLOWED_HOSTS = [host[1:] if host.startswith("*.") else host for host in hosts]
CSRF_TRUSTED_ORIGINS = [*getattr(project, "CSRF_TRUSTED_ORIGINS", []), *(f"https://{host}" for host in hosts if host != "*")]
if "*" not in hosts:
    SESSION_COOKIE_SECURE = CSRF_COOKIE_SECURE = True

# The gateway sets these headers, and removes those that a client sends.
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
USE_X_FORWARDED_HOST = True

# Each instance collects the static files when it starts, and WhiteNoise serves them.
STATIC_URL = getattr(project, "STATIC_URL", None) or "static/"
STATIC_ROOT = pathlib.Path(os.environ["STATE_DIRECTORY"], "static")
STATIC_ROOT.mkdir(exist_ok=True)
INSTALLED_APPS = list(getattr(project, "INSTALLED_APPS", []))
if not any(app.startswith("django.contrib.staticfiles") for app in INSTALLED_APPS):
    INSTALLED_APPS.append("django.contrib.staticfiles")
MIDDLEWARE = [f"{__name__}.gateway_middleware", *getattr(project, "MIDDLEWARE", [])]
if not any(name.startswith("whitenoise.") for name in MIDDLEWARE):
    MIDDLEWARE.insert(2 if "SecurityMiddleware" in "".join(MIDDLEWARE[1:2]) else 1, "whitenoise.middleware.WhiteNoiseMiddleware")

# The project's directory is read-only, so SQLite files and uploads are on the volume.
root = pathlib.Path(__file__).resolve().parents[1]
volume = root / ".flotilla/data"
if volume.exists():
    for database in getattr(project, "DATABASES", {}).values():
        if "sqlite3" in database.get("ENGINE", "") and root in pathlib.Path(database["NAME"]).resolve().parents:
            database["NAME"] = volume / pathlib.Path(database["NAME"]).name
    if root in pathlib.Path(getattr(project, "MEDIA_ROOT", ""), "file").resolve().parents:
        MEDIA_ROOT = volume / "media"

# Without DEBUG, Django does not serve uploads. Those that are part of the project stay in its own MEDIA_ROOT.
if os.environ.get("SERVE_MEDIA") == "1" and getattr(project, "MEDIA_ROOT", ""):
    media_roots = [pathlib.Path(globals()["MEDIA_ROOT"]).resolve(), pathlib.Path(project.MEDIA_ROOT).resolve()]
    MIDDLEWARE.append(f"{__name__}.media_middleware")

# Without DEBUG, Django would report errors only by email.
if not getattr(project, "LOGGING", None):
    LOGGING = {"version": 1, "disable_existing_loggers": False,
               "formatters": {"plain": {"format": "%(levelname)s %(name)s %(message)s"}},
               "handlers": {"console": {"class": "logging.StreamHandler", "formatter": "plain"}},
               "root": {"handlers": ["console"], "level": "WARNING"}}


def gateway_middleware(get_response):
    """Sets the client's address, and responds at / until the project has a view there."""
    from django.http import HttpResponse

    def middleware(request):
        request.META["REMOTE_ADDR"] = request.headers.get("X-Real-IP") or request.META.get("REMOTE_ADDR")
        response = get_response(request)
        if request.path_info == "/" and response.status_code == 404 and request.resolver_match is None:
            return HttpResponse("<!doctype html><title>It works</title><h1>It works</h1>"
                                "<p>This Django project is running. To replace this page, add a view for / to urls.py.")
        return response

    return middleware


def media_middleware(get_response):
    """Serves the files at MEDIA_URL, unless the project has a view for them, which may check permissions."""
    from django.conf import settings
    from django.urls import is_valid_path
    from django.views.static import serve

    def has_own_view(path, name):
        own, catch_all = is_valid_path(path), is_valid_path(f"/flotilla-unknown/{name}")
        return own and not (catch_all and catch_all.route == own.route)

    def middleware(request):
        name = request.path.removeprefix(settings.MEDIA_URL)
        is_media = settings.MEDIA_URL != "/" and name != request.path and request.method in ("GET", "HEAD")
        is_private = any(part[:1] in ("", ".") for part in name.split("/")) or (
            name.startswith("documents/") and "wagtail.documents" in INSTALLED_APPS)
        if is_media and not is_private and not has_own_view(request.path_info, name):
            for directory in media_roots:
                if not root.is_relative_to(directory) and os.path.isfile(directory / name):
                    response = serve(request, name, directory)
                    if response.get("Content-Type") != "application/pdf":
                        response["Content-Security-Policy"] = "sandbox"  # An uploaded page must not run scripts.
                    return response
        return get_response(request)

    return middleware
