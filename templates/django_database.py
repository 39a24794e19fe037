

# "flotilla add" provides DATABASE_URL, which replaces the project's default database.
import os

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
