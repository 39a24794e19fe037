"""Sets up every python3 command of an instance: its packages, variables, SQLite files and proxy headers. Python imports this file at startup."""

import importlib.machinery
import importlib.util
import os
import re
import shutil
import site
import sys
import urllib.parse

HERE = os.path.dirname(os.path.abspath(__file__))
VENDOR = os.path.join(HERE, "build", "vendor")


def use_packages() -> None:
    version, machine = "%d.%d" % sys.version_info[:2], os.uname().machine
    packages, bundled = f"{VENDOR}/{version}-{machine}", f"{VENDOR}/python-{machine}"
    if os.path.isdir(packages):
        os.environ["PYTHONPATH"] = ":".join(os.path.abspath(path) for path in os.environ["PYTHONPATH"].split(":"))
        # As in a virtual environment, the node's own packages are hidden, because their versions may conflict with these.
        sys.path[:] = [path for path in sys.path if path not in site.getsitepackages()]
        sys.path.insert(sys.path.index(HERE) + 1, packages)
        site.addsitedir(packages)
        if "STATE_DIRECTORY" in os.environ:
            sys.pycache_prefix = os.path.join(os.environ["STATE_DIRECTORY"], "pycache")
    elif os.path.isdir(bundled) and hasattr(sys, "orig_argv") and not sys.executable.startswith(bundled):
        python = f"{bundled}/bin/python3"
        system_files = {"SSL_CERT_DIR": "/etc/ssl/certs", "PYTHONTZPATH": "/usr/share/zoneinfo"}
        os.execve(python, [python, *sys.orig_argv[1:]], {**system_files, **os.environ, "LD_LIBRARY_PATH": f"{bundled}/lib"})
    else:
        print(f"This node has Python {version} on {machine}, but the release has packages only for: {', '.join(sorted(os.listdir(VENDOR)))}.\n"
              f'Add {version} to "prepare" in flotilla.yaml and deploy again, or install a newer Python on the nodes.', file=sys.stderr, flush=True)
        os._exit(1)


def derive_variables() -> None:
    """Replaces a value such as "from:DATABASE_URL" or "from:DATABASE_URL.host". Without that source, the variable is not set."""
    if driver := os.environ.get("DATABASE_DRIVER"):
        scheme, _, rest = os.environ.get("DATABASE_URL", "").partition("://")
        if driver.startswith(f"{scheme}+"):
            os.environ["DATABASE_URL"] = f"{driver}://{rest}"
    for name, value in list(os.environ.items()):
        if reference := re.fullmatch(r"from:([A-Z_]+)(?:\.(host|port|user|password|name))?", value):
            source = os.environ.get(reference[1])
            if source is None:
                del os.environ[name]
            elif reference[2]:
                url = urllib.parse.urlsplit(source)
                parts = {"host": url.hostname, "port": url.port, "user": url.username, "password": url.password, "name": url.path[1:]}
                os.environ[name] = urllib.parse.unquote(str(parts[reference[2]] or ""))
            else:
                os.environ[name] = source


def move_sqlite_files(volume: str) -> None:
    """Opens the project's SQLite files in the volume, because the release is read-only. An uploaded file is the initial content.

    $SQLITE_FILE names another such file, in a temporary directory.
    """
    import sqlite3

    root, connect = os.path.dirname(os.path.realpath(HERE)), sqlite3.connect

    if os.path.isdir(os.path.join(root, volume, "app/.flotilla-release")):
        print(f"The volume at {volume} has the working copy of the preset keep, whose databases the program would not find. "
              'Restore the earlier "run" and "volumes".', file=sys.stderr, flush=True)
        os._exit(1)

    def connect_in_volume(database, *args, **options):
        path = os.fsdecode(database)
        name = path.lstrip("/") if path == os.environ.get("SQLITE_FILE") else os.path.relpath(path or ".", root)
        if path not in ("", ":memory:") and not path.startswith("file:") and not name.startswith(("..", ".flotilla")):
            database = os.path.join(root, volume, name)
            os.makedirs(os.path.dirname(database), exist_ok=True)
            if os.path.isfile(path) and not os.path.exists(database):
                os.replace(shutil.copyfile(path, f"{database}.{os.getpid()}"), database)
        return connect(database, *args, **options)

    sqlite3.connect = sqlite3.dbapi2.connect = connect_in_volume


def listen_on_port(host: str, port: int) -> None:
    """Moves the first TCP port that the program binds to the address of the instance."""
    import socket

    bind = socket.socket.bind
    named_ports = []

    def bind_for_instance(self, address):
        if self.type == socket.SOCK_STREAM and self.family in (socket.AF_INET, socket.AF_INET6) and address[1]:
            named_ports.append(address[1])
            if address[1] == named_ports[0]:
                is_same_family = (self.family == socket.AF_INET6) == (":" in host)
                address = (host if is_same_family else "::1" if self.family == socket.AF_INET6 else "127.0.0.1", port)
        return bind(self, address)

    setattr(socket.socket, "bind", bind_for_instance)  # noqa: B010


def force_debug_off() -> None:
    """Keeps Flask and Werkzeug from serving their debugger, which shows the code and can run commands.

    Each module is changed when the program imports it, because gevent and eventlet must be imported first.
    """
    def change_flask(module):
        module.Flask.debug = property(lambda _self: False, lambda _self, _value: None)

    def change_werkzeug(module):
        run = module.run_simple

        def run_simple(hostname, port, application, use_reloader=False, use_debugger=False, *args, **options):
            return run(hostname, port, application, False, False, *args, **options)

        module.run_simple = run_simple

    changes = {"flask.app": change_flask, "werkzeug.serving": change_werkzeug}

    class Finder:
        def find_spec(self, name, path, target=None):
            spec = importlib.machinery.PathFinder.find_spec(name, path, target) if name in changes else None
            if spec and spec.loader:
                execute = spec.loader.exec_module

                def execute_and_change(module):
                    execute(module)
                    changes[name](module)

                vars(spec.loader)["exec_module"] = execute_and_change
            return spec

    sys.meta_path.insert(0, Finder())


def trust_gateway() -> None:
    """Gives Gunicorn's application the visitor's address. The gateway sets X-Real-IP, and removes the one that a client sends."""
    wsgi = importlib.import_module("gunicorn.http.wsgi")
    create = wsgi.create

    def create_for_visitor(*args, **options):
        response, environ = create(*args, **options)
        environ["REMOTE_ADDR"] = environ.get("HTTP_X_REAL_IP") or environ.get("REMOTE_ADDR", "")
        return response, environ

    vars(wsgi)["create"] = create_for_visitor


use_packages()
derive_variables()
if os.environ.get("SQLITE_DIRECTORY"):
    move_sqlite_files(os.environ["SQLITE_DIRECTORY"])
if os.environ.pop("LISTEN_ON_PORT", "") and "PORT" in os.environ:
    listen_on_port(os.environ.get("HOST", "127.0.0.1"), int(os.environ["PORT"]))
if os.environ.get("FORCE_DEBUG_OFF"):
    force_debug_off()
if any(os.path.basename(word) == "gunicorn" for word in getattr(sys, "orig_argv", [])[:3]) and importlib.util.find_spec("gunicorn"):
    trust_gateway()
