"""Production settings for Django. They extend the project's own settings, and apply only to deployed instances."""

import importlib
import logging
import os
import pathlib
import re
import types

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

# Each instance collects the static files when it starts, unless the repository has them, and WhiteNoise serves them.
STATIC_URL = getattr(project, "STATIC_URL", None) or "static/"
STATIC_ROOT = pathlib.Path(project.STATIC_ROOT if os.environ.get("STATIC_FILES_COLLECTED") else f"{os.environ['STATE_DIRECTORY']}/static")
STATIC_ROOT.mkdir(exist_ok=True)
COMPRESS_ROOT = STATIC_ROOT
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
        if os.access(volume, os.W_OK):
            MEDIA_ROOT.mkdir(exist_ok=True)

# Without DEBUG, Django does not serve uploads. A project without a MEDIA_URL of its own does not publish them.
if os.environ.get("SERVE_MEDIA") == "1" and getattr(project, "MEDIA_ROOT", "") and (getattr(project, "MEDIA_URL", "") or "").strip("/"):
    MIDDLEWARE.append(f"{__name__}.media_middleware")

# Without DEBUG, Django would report errors only by email.
if not getattr(project, "LOGGING", None):
    LOGGING = {"version": 1, "disable_existing_loggers": False,
               "formatters": {"plain": {"format": "%(levelname)s %(name)s %(message)s"}},
               "handlers": {"console": {"class": "logging.StreamHandler", "formatter": "plain"}},
               "root": {"handlers": ["console"], "level": "WARNING"}}

# Log files cannot be written in the project's directory. The cluster collects the output instead.
for handler in globals()["LOGGING"].get("handlers", {}).values():
    if "filename" in handler and not os.access(os.path.dirname(os.path.abspath(handler["filename"])), os.W_OK):
        kept = {key: handler[key] for key in ("level", "formatter", "filters") if key in handler}
        handler.clear()
        handler.update({"class": "logging.StreamHandler", **kept})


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


def list_routes(patterns, start=""):
    """Yields the whole route of each view, without the syntax of regular expressions at its start and without a language."""
    for entry in patterns:
        route = start + ("" if hasattr(entry.pattern, "language_prefix") else re.sub(r"\\A|[\\^()]|\?P<\w+>|\?:", "", str(entry.pattern)))
        yield from list_routes(entry.url_patterns, route) if hasattr(entry, "url_patterns") else [route.lstrip("/")]


def find_upload(name):
    """Returns the directory that has this public file. Files that are part of the project stay in its own MEDIA_ROOT."""
    own_root = pathlib.Path(project.MEDIA_ROOT).resolve()
    private = [pathlib.Path(value).resolve() for key, value in vars(project).items()
               if re.fullmatch(r".*(PRIVATE|PROTECTED|SENDFILE).*_(ROOT|DIR)", key) and value and isinstance(value, (str, pathlib.Path))]
    private += [own_root / "documents"] if "wagtail.documents" in INSTALLED_APPS else []
    if any(part[:1] in ("", ".") for part in name.split("/")) or any(path in (own_root / name).parents for path in private):
        return None
    directories = [pathlib.Path(globals()["MEDIA_ROOT"]).resolve(), own_root]
    return next((path for path in directories if not root.is_relative_to(path) and os.path.isfile(path / name)), None)


def media_middleware(get_response):
    """Serves the files at MEDIA_URL. A project with any view below MEDIA_URL may check permissions there, so it gets no files served."""
    from django.conf import settings
    from django.urls import Resolver404, re_path, resolve
    from django.views.static import serve

    prefix = project.MEDIA_URL.strip("/")
    # The files are served by a view, so that middleware such as LoginRequiredMiddleware applies to them.
    urls = types.ModuleType("media_urls")
    vars(urls).update(vars(importlib.import_module(settings.ROOT_URLCONF)))
    own_routes = [route for route in list_routes(urls.urlpatterns) if re.match(rf"(.*\|)?{re.escape(prefix)}(?![\w-])", route)]
    if own_routes:
        logging.getLogger(__name__).warning("The project has the route %s below MEDIA_URL, so only its views serve uploads.", own_routes[0])
    urls.urlpatterns = [re_path(rf"^{re.escape(prefix)}/([\s\S]+)", lambda request, name: serve(request, name, find_upload(name))), *urls.urlpatterns]

    def route_of(path):
        try:
            return resolve(path).route
        except Resolver404:
            return None

    def has_own_view(name):
        return own_routes or route_of(f"/{prefix}/{name}") not in (None, route_of(f"/flotilla-unknown/{name}"))

    def middleware(request):
        name = request.path_info.removeprefix(f"/{prefix}/")
        if name == request.path_info:
            return get_response(request)
        if request.method in ("GET", "HEAD") and not hasattr(request, "urlconf") and not has_own_view(name) and find_upload(name):
            request.urlconf = urls
        response = get_response(request)
        # An uploaded page or image must not run scripts as this site. Browsers show no PDF in a sandbox.
        if response.streaming:
            response["X-Content-Type-Options"] = "nosniff"
            if response.get("Content-Type") != "application/pdf":
                response["Content-Security-Policy"] = "sandbox"
        return response

    return middleware


# "flotilla add" provides DATABASE_URL, which replaces the project's default database.
if os.environ.get("DATABASE_URL", "").startswith(("postgres", "mysql")):
    import importlib.util
    import urllib.parse

    url = urllib.parse.urlsplit(os.environ["DATABASE_URL"])
    engine = "mysql" if url.scheme == "mysql" else "postgresql"
    DATABASES = dict(globals().get("DATABASES", {}))
    own = DATABASES.get("default", {})
    if engine[:5] not in own.get("ENGINE", ""):
        own = {"ENGINE": f"django.db.backends.{engine}", "ATOMIC_REQUESTS": own.get("ATOMIC_REQUESTS", False)}
    DATABASES["default"] = {**own, "HOST": url.hostname, "PORT": url.port or "", "NAME": url.path[1:],
                            "USER": urllib.parse.unquote(url.username or ""), "PASSWORD": urllib.parse.unquote(url.password or "")}
    # The address of a service in "needs" is local, and has no TLS. Settings for Heroku require it.
    if (url.hostname or "").startswith("127."):
        DATABASES["default"]["OPTIONS"] = {key: value for key, value in own.get("OPTIONS", {}).items() if key != "sslmode"}
    if engine == "mysql" and not importlib.util.find_spec("MySQLdb"):
        pymysql = importlib.import_module("pymysql")
        vars(pymysql)["version_info"] = (2, 2, 7, "final", 0)  # Django checks for a version of mysqlclient.
        pymysql.install_as_MySQLdb()
