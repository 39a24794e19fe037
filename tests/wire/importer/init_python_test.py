#!/usr/bin/env python3
"""init writes working services for the usual shapes of Python projects. init_python_test.py PROGRAM."""

import json
import os
import pathlib
import socket
import sqlite3
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from presets import write_helpers  # noqa: E402
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
HOME = tempfile.TemporaryDirectory()
VERSION = "%d.%d" % sys.version_info[:2]
FLASK = "app = Flask(__name__)\n"
MANAGE = "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'config.settings.local')\n"
# Stands in for uv: it has no Python to offer, and each exporter prints its own name.
UV = """#!/bin/sh
case "$*" in
python*) exit 1 ;;
*--output*) for last; do :; done; echo by-poetry >"$last" ;;
*pipenv*) echo by-pipenv ;;
export*) echo by-uv ;;
*--overrides*) ;;
*setuptools*) touch added-setuptools ;;
*) if grep -q conflict .flotilla/build/requirements.txt; then echo No solution found >&2; exit 1; fi
   if grep -q '"' .flotilla/build/requirements.txt; then echo "Unexpected quote, expected the start of a requirement" >&2; exit 1; fi
   [ ! -d old ] || cp -R old/. .flotilla/build/vendor/3.*/ ;;
esac
"""


class Project:
    def __init__(self, files: dict[str, str | bytes]) -> None:
        self.root = pathlib.Path(tempfile.mkdtemp(dir=HOME.name), "shop")
        for name, content in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_bytes(content.encode() if isinstance(content, str) else content)
        self.report = self.run(PROGRAM, "init", "--no-dockerfile")
        write_helpers(self.root)
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            file = json.loads(self.run(PROGRAM, "deploy", "--check", "--json", "--addr", f"127.0.0.1:{closed.getsockname()[1]}"))
        self.services = file.get("services", {"shop": file})
        self.web = self.services["shop"]

    def run(self, *command: str | pathlib.Path, code: int = 0, **env: str) -> str:
        done = subprocess.run(command, cwd=self.root, capture_output=True, text=True, timeout=60, env={**os.environ, **env})
        check(done.returncode == code, done)
        return done.stderr if code else done.stdout

    def prepare(self, code: int = 0, version: str = VERSION) -> str:
        uv = self.root.parent / "uv"
        uv.write_text(UV)
        uv.chmod(0o755)
        return self.run(sys.executable, ".flotilla/prepare.py", version, code=code, PATH=f"{uv.parent}:/usr/bin:/bin",
                        PIP_INDEX_URL="unused", XDG_CACHE_HOME=str(uv.parent), FLOTILLA_RUNTIMES=f"python={version}")

    def requirements(self) -> list[str]:
        self.prepare()
        return (self.root / ".flotilla/build/requirements.txt").read_text().split()

    def evaluate(self, script: str, **env: str) -> str:
        """Runs Python as an instance does."""
        (self.root / f".flotilla/build/vendor/{VERSION}-{os.uname().machine}").mkdir(parents=True, exist_ok=True)
        return self.run(sys.executable, "-B", "-c", script, code=0, **self.web["env"], **env).strip()


def each_framework_gets_a_production_server() -> None:
    rows: list[tuple[dict[str, str | bytes], str]] = [
        ({"app.py": FLASK, "main.py": "from app import app\nimport routes"}, "gunicorn main:app "),
        ({"app.py": FLASK + "app.run(debug=True)", "Procfile": "web: python app.py"}, "gunicorn app:app "),
        ({"app.py": FLASK, "Procfile": "web: flask run"}, "gunicorn app:app "),
        ({"app.py": FLASK, "Procfile": "web: gunicorn -b 0.0.0.0:8000 --reload app:app"}, "gunicorn -b 0.0.0.0:$PORT app:app"),
        ({"app.py": FLASK + "io = SocketIO(app)", "requirements.txt": "gevent"}, "--worker-class gevent"),
        ({"shop/__init__.py": "class Shop(Flask):\n    pass", "wsgi.py": "monkey.patch_all()\napp = create_app()", "requirements.txt": ""},
         "gunicorn wsgi:app --bind $HOST:$PORT --worker-class gevent"),
        ({"app.py": "app = dash.Dash(__name__)"}, """gunicorn 'pkgutil:resolve_name("app:app.server")' """),
        ({"app.py": "import gradio as gr\ndemo.launch()"}, "GRADIO_SERVER_PORT=$PORT python3 app.py"),
        ({"manage.py": MANAGE, "Procfile": "web: python manage.py runserver"}, "-m gunicorn "),
        ({"manage.py": MANAGE, "requirements.txt": "channels", "config/settings/base.py": "ASGI_APPLICATION = 'config.asgi.app'"}, "-m uvicorn "),
        ({"manage.py": MANAGE, "requirements.txt": "uvicorn", "config/wsgi.py": "", "config/asgi.py": MANAGE}, "-m uvicorn ")]
    for files, command in rows:
        check(command in (actual := Project(files).web["run"]), (files, actual))


def the_asgi_application_is_found() -> None:
    rows: list[tuple[dict[str, str | bytes], str, str]] = [
        ({"app.py": "app = Litestar([index])"}, "app:app", ".flotilla"),
        ({"src/shop/app.py": "def create_app() -> FastAPI:\n    return FastAPI()"}, "shop.app:create_app()", ".flotilla:src"),
        ({"shop/web/main.py": "api = FastAPI()", "requirements.txt": ""}, "shop.web.main:api", ".flotilla"),
        ({"src/main.py": "from src.db import x\napp = FastAPI()"}, "src.main:app", ".flotilla:src"),
        ({"app/main.py": "from routers import users\napp = FastAPI()", "app/routers/users.py": ""}, "main:app", ".flotilla:app")]
    for files, application, path in rows:
        env = Project(files).web["env"]
        check((env["ASGI_APPLICATION"], env["PYTHONPATH"]) == (application, path), (files, env))


def split_settings_name_their_variables_and_celery_gets_services() -> None:
    project = Project({
        "manage.py": MANAGE, "requirements/production.txt": "psycopg[c]\ncelery\nredis\nuwsgi",
        "config/celery_app.py": "app = Celery('shop')",
        "config/settings/base.py": "DATABASES = {'default': env.db('DATABASE_URL')}\nCELERY_BEAT_SCHEDULE = {}",
        "config/settings/local.py": "A = env('ONLY_LOCAL')\nB = 'sqlite'",
        "config/settings/production.py": "SECRET_KEY = env('DJANGO_SECRET_KEY')\nMAIL = {\n    'KEY': env('MAIL_KEY'),\n}\n"
                                         "PORT_A = int(os.getenv('MAIL_PORT'))\nA = env('HAS_DEFAULT', default=1)\nif A:\n    B = os.environ['CONDITIONAL']"})
    required = [line.split()[-5] for line in project.report.splitlines() if "required variable" in line]
    check(set(required) == {"MAIL_KEY:", "MAIL_PORT:"} and "add postgres" in project.report and "add redis" in project.report, project.report)
    check(project.web["env"]["DJANGO_SECRET_KEY"] == "from:SECRET_KEY" and "--without uwsgi" in project.web["prepare"][0], project.web)
    worker, beat = project.services["shop-worker"], project.services["shop-beat"]
    check("--app config.celery_app:app worker" in worker["run"] and not worker.get("release") and project.web["release"], worker)
    check(" beat " in beat["run"] and beat["listen"] == "none" and beat["env"]["CELERY_BROKER_URL"] == "from:REDIS_URL", beat)


def variables_get_the_parts_of_the_added_database() -> None:
    project = Project({"main.py": "app = FastAPI()\ncreate_async_engine(url)", "requirements.txt": "sqlalchemy\nasyncpg",
                       "config.py": "class Settings(BaseSettings):\n    postgres_password: str\n    db_host: str\n    api_key: str\n    secret_key: str"})
    check(project.report.count("required variable") == 1 and "API_KEY" in project.report, project.report)
    check("DB_HOST" not in project.web["env"] and project.web["env"]["SECRET_KEY"] == "secret:shop/secret-key", project.web)
    code = "import os; print(os.getenv('POSTGRES_PASSWORD'), os.getenv('DATABASE_URL'))"
    check(project.evaluate(code, DATABASE_URL="postgresql://a:b%40@c/d") == "b@ postgresql+asyncpg://a:b%40@c/d", project.web)
    check(project.evaluate(code) == "None None", "a reference was left as a value")


def a_driver_for_development_selects_no_database() -> None:
    pyproject = '[project]\ndependencies = ["pymysql"]\n[dependency-groups]\ndev = [\n    "psycopg2",\n]\n'
    check("add mysql" in (report := Project({"app.py": FLASK, "pyproject.toml": pyproject}).report), report)


def django_gets_a_driver_that_its_mysql_backend_can_use() -> None:
    for driver, is_added in ("mysql-connector-python", True), ("mysqlclient", False):
        web = Project({"manage.py": MANAGE, "requirements.txt": f"django\n{driver}"}).web
        check(("pymysql" in web["prepare"][-1]) == is_added, web)


def old_versions_of_flask_can_migrate() -> None:
    web = Project({"app.py": FLASK, "requirements.txt": "flask==2.1\nflask-migrate", "migrations/env.py": ""}).web
    check("FLASK_APP=app python3 -m flask db upgrade" in str(web["release"]), web)


def the_packages_of_the_node_are_hidden() -> None:
    visible = Project({"app.py": FLASK}).evaluate("import site, sys; print(*set(sys.path) & set(site.getsitepackages()))")
    check(not visible, visible)


def sqlite_files_are_kept_in_a_volume() -> None:
    project = Project({"app.py": FLASK + "import sqlite3\nsqlite3.connect('data/shop.db')", "data/shop.db": ""})
    check(project.web["volumes"] == ["shop-data:.flotilla/data"], project.web)
    with sqlite3.connect(project.root / "data/shop.db") as uploaded:
        uploaded.execute("create table t (a)")
    code = "import sqlite3; c = sqlite3.connect('data/shop.db'); c.execute('insert into t values (1)'); c.commit(); print(*c.execute('select count(*) from t'))"
    check([project.evaluate(code), project.evaluate(code)] == ["(1,)", "(2,)"], "the data was not kept")
    check(not uploaded.execute("select * from t").fetchall(), "the release was written to")


def a_lock_file_comes_before_requirements() -> None:
    for lock, tool in [("uv.lock", "uv"), ("poetry.lock", "poetry"), ("Pipfile.lock", "pipenv")]:
        check(Project({"app.py": FLASK, "requirements.txt": "flask", lock: ""}).requirements() == [f"by-{tool}"], lock)
    pdm = "".join(f'[[package]]\nname = "{name}"\nversion = "1"\ngroups = ["{name}"]\n' for name in ("default", "dev"))
    check(Project({"app.py": FLASK, "requirements.txt": "flask", "pdm.lock": pdm}).requirements() == ["default==1"], "pdm.lock")


def requirements_are_read_as_tools_save_them() -> None:
    frozen = Project({"app.py": FLASK, "requirements.txt": "Flask==3.0\r\npywin32==1\r\npsycopg2==2.9\r\nsix @ file:///absent\r\n".encode("utf-16")})
    check(frozen.requirements() == ["Flask==3.0", "psycopg2-binary==2.9", "six"], frozen.requirements())
    split = Project({"app.py": FLASK, "requirements/base.txt": "flask", "requirements/production.txt": "-r base.txt\npsycopg[c]==3.2"})
    check(split.requirements() == ["flask", "psycopg[binary]==3.2"], split.requirements())
    pipfile = Project({"app.py": FLASK, "Pipfile": '[packages]\nflask = "*"\na = {extras = ["b"], version = ">=1"}\n[dev-packages]\nc = "*"'})
    check(pipfile.requirements() == ["flask", "a[b]>=1"], pipfile.requirements())
    check("contradict" in Project({"app.py": FLASK, "requirements.txt": "conflict==1"}).prepare(), "the pins were not obeyed")
    check("Correct the requirements" in Project({"app.py": FLASK, "requirements.txt": '"flask"'}).prepare(code=1), "Python is blamed")


def old_packages_get_what_they_expect() -> None:
    project = Project({"app.py": FLASK, "requirements.txt": "gunicorn==20.0.4", "old/gunicorn/util.py": "import pkg_resources"})
    project.prepare()
    check((project.root / "added-setuptools").exists() and any(project.root.glob(".flotilla/build/vendor/*/gunicorn/__main__.py")), "not repaired")


def a_project_of_setuptools_finds_its_own_version() -> None:
    for name, text in ("setup.py", 'setup(\n    name="shop", version="1.2",\n)'), ("setup.cfg", "[metadata]\nname = shop\nversion = 1.2"):
        project = Project({"app.py": FLASK, "requirements.txt": "flask", name: text})
        project.prepare()
        check(project.evaluate("import importlib.metadata as m; print(m.version('shop'))") == "1.2", name)


def old_code_gets_an_older_python() -> None:
    def prepare(code: str, flask: str) -> str:
        project = Project({"app.py": FLASK + code, "requirements.txt": "flask", "setup.py": "import distutils", "pipes.py": "",
                           f"old/flask-{flask}.dist-info/METADATA": f"Name: flask\nVersion: {flask}\n"})
        return project.prepare(version="3.99")

    check("too new for flask 2.1.0" in (log := prepare("", "2.1.0")) and "Python 3.11" in log, log)
    check("too new for the import of cgi in app.py" in (log := prepare("import os, cgi", "3.1.0")), log)
    check("too new" not in (log := prepare("import cgitools\nimport pipes", "3.1.0")), log)


def a_python_that_cannot_be_supplied_is_reported() -> None:
    required = Project({"app.py": FLASK, "uv.lock": "", "pyproject.toml": '[project]\nrequires-python = ">=3.99"'})
    check("requires Python 3.99" in required.prepare(code=1), "the release would not start")
    check("Warning: the project names Python 3.99" in Project({"app.py": FLASK, "uv.lock": "", ".python-version": "3.99"}).prepare(), "no warning")


def an_embedded_front_end_calls_its_own_origin() -> None:
    project = Project({"shop/main.py": "app = FastAPI()", "shop/requirements.txt": "fastapi", "ui/.env": "VITE_API_URL=http://localhost:8000/v1",
                       "ui/index.html": "", "ui/package.json": '{"scripts": {"build": "vite build"}}', "ui/vite.config.ts": 'build: { outDir: "../shop/site" }'})
    check(any("VITE_API_URL=/v1 " in command for command in project.web["prepare"]), project.web)


def a_server_gets_the_site_that_it_serves_from_outside_its_directory() -> None:
    project = Project({"shop/app.py": "app = Flask(__name__, static_folder='../build')\nsqlite3.connect('a.db')", "shop/requirements.txt": "flask",
                       "package.json": '{"scripts": {"build": "react-scripts build"}}', "public/index.html": ""})
    web = project.web
    check(list(project.services) == ["shop"] and web["dir"] == "." and web["run"].startswith("cd shop && "), project.services)
    check(set(web["include"]) >= {"shop/.flotilla", "build"} and web["volumes"] == ["shop-data:shop/.flotilla/data"], web)


def the_file_that_completes_the_application_is_served() -> None:
    rows: list[tuple[dict[str, str | bytes], str]] = [
        ({"shop/core.py": FLASK, "app.py": "from shop.core import app\nimport shop.views"}, "gunicorn app:app "),
        ({"shop/core.py": FLASK, "shop/wsgi.py": "settings, app = configure()"}, "gunicorn shop.wsgi:app "),
        ({"src/shop/app.py": "def create_app():\n    return Flask(__name__)", "checks/requirements.txt": ""}, "shop.app:create_app()"),
        ({"shop/__main__.py": "import aiohttp"}, "python3 -m shop"),
        ({"manage.py": MANAGE, "requirements.txt": "uvicorn", "config/asgi.py": MANAGE}, "-m uvicorn ")]
    for files, command in rows:
        check(command in (actual := Project({"requirements.txt": "", **files}).web["run"]), (files, actual))


def the_command_for_the_first_account_is_named() -> None:
    command = "@app.cli.command()\n@click.password_option()\ndef %s(password):\n    pass\n"
    script = '[project.scripts]\nshopctl = "app:main"\n'
    rows: list[tuple[dict[str, str | bytes], str]] = [
        ({"manage.py": MANAGE, "README.md": "$ uv run python ./manage.py createsuperuser"}, "-- python3 manage.py createsuperuser\n"),
        ({"app.py": FLASK + command % "reset_user" + command % "add_user"}, "-- sh -c 'FLASK_APP=app python3 -m flask add-user'\n"),
        ({"app.py": FLASK + "open(os.path.expanduser(path), 'w')", "pyproject.toml": script, "README.md": "Run `shopctl user add <name>` once."},
         """-- sh -c 'cd flotilla-data/app && export HOME=$PWD && python3 -c "import sys, app as m; sys.exit(m.main())" user add NAME'\n""")]
    for files, step in rows:
        check(step in (report := Project(files).report), report)
    check("use another terminal" in (report := Project({"app.py": FLASK + command % "setup"}).report), report)
    check("first account" not in Project({"app.py": FLASK, "README.md": "sudo adduser shop\nflask init"}).report, "the command of another program")


def migrations_that_expect_tables_do_not_run() -> None:
    for upgrade, runs in ("op.add_column('a')", False), ("op.create_table('a')\nop.add_column('a')", True):
        web = Project({"app.py": "from flask_sqlalchemy import SQLAlchemy\n" + FLASK, "requirements.txt": "flask-migrate", "migrations/env.py": "",
                       "migrations/versions/1.py": f"down_revision = None\n{upgrade}"}).web
        check(bool(web.get("release")) == runs and ("tables=True" in web["run"]) != runs, web)


def files_in_the_instance_directory_are_kept() -> None:
    for code, is_kept in ("open(os.path.join(app.instance_path, name), 'w')", True), ("os.makedirs(app.instance_path, exist_ok=True)", False):
        check(bool((web := Project({"app.py": FLASK + code}).web).get("volumes")) == is_kept, web)


def an_application_without_routes_is_started_by_its_own_program() -> None:
    files: dict[str, str | bytes] = {"requirements.txt": "flask", "shop/__init__.py": FLASK,
                                     "shop/boot.py": "def main():\n    app.register_blueprint(pages)\n    serve(app)\n"}
    script = "from shop.boot import main\nif __name__ == '__main__':\n    main()\n"
    scripts = '[project.scripts]\nshop = "%s:main"\n'
    for more, command in (({"launch.py": script, "pyproject.toml": scripts % "renamed.boot"}, "python3 launch.py"),
                          ({"shop/__main__.py": script}, "python3 -m shop"), ({"pyproject.toml": scripts % "shop.boot"}, "shop.boot as m")):
        web = Project({**files, **more}).web
        check(command in web["run"] and web["env"]["LISTEN_ON_PORT"], web)
    project = Project({**files, "shop/__init__.py": FLASK + "from .boot import add_pages\nadd_pages()\n", "shop/boot.py": "def add_pages():\n    app.register_blueprint(pages)\n"})
    check("gunicorn shop:app" in project.web["run"], project.web)
    (project.root / "flotilla.yaml").unlink()
    (project.root / "shop/__init__.py").write_text(FLASK)
    check("does not know which program" in (report := project.run(PROGRAM, "init", code=1)), report)


def the_debugger_of_flask_stays_off() -> None:
    files: dict[str, str | bytes] = {
        "requirements.txt": "flask",
        "app.py": FLASK + "def main():\n    app.register_blueprint(pages)\n    app.run(debug=True)\nif __name__ == '__main__':\n    main()\n"}
    script = ("import flask.app, werkzeug.serving\napp = flask.app.Flask()\napp.debug = True\n"
              "print(app.debug, werkzeug.serving.run_simple('', 0, app, use_debugger=True))")
    for project in (Project(files), Project({**files, "Procfile": "web: python app.py"})):
        for name, code in (("flask/app.py", "class Flask: pass"), ("werkzeug/serving.py", "def run_simple(h, p, a, r=False, use_debugger=False): return use_debugger")):
            (project.root / name).parent.mkdir()
            (project.root / name).write_text(code)
            (project.root / name).with_name("__init__.py").touch()
        check(project.evaluate(script) == "False False", project.web)
    eve: dict[str, str | bytes] = {"requirements.txt": "eve", "app.py": "from eve import Eve\napp = Eve()\napp.run(debug=True)\n"}
    for project in (Project(eve), Project({**files, "Procfile": "web: celery -A tasks worker & python app.py"})):
        check("FORCE_DEBUG_OFF" in project.web.get("env", {}), project.web)


def a_hook_of_the_server_may_add_the_routes() -> None:
    adds = "def start(app):\n    app.include_router(pages)\n"
    for code in (adds + "app = FastAPI(lifespan=start)\n", "app = FastAPI()\n@app.on_event('startup')\n" + adds,
                 "app = FastAPI()\n@app.post('/')\ndef order(): pass\n" + adds):
        check("uvicorn" in (web := Project({"requirements.txt": "fastapi", "main.py": code}).web)["run"], web)


def a_tool_in_the_readme_is_not_the_server() -> None:
    server = "import tornado\nsite.listen(80)"
    for other in ("tools/mock_api.py", "relay.py"):
        web = Project({"requirements.txt": "tornado", "server.py": server, other: server, "README.md": f"Run `python {other}`."}).web
        check(web["run"] == "python3 server.py", web)


def a_server_without_a_framework_starts_as_its_readme_says() -> None:
    web = Project({"requirements.txt": "tornado", "main.py": "", "wiki.py": "import tornado\nsite.listen(80)", "README.md": "Run `python wiki.py`."}).web
    check(web["run"] == "python3 wiki.py", web)


if __name__ == "__main__":
    with HOME:
        sys.exit(run_cases([a_driver_for_development_selects_no_database, old_versions_of_flask_can_migrate,
                            django_gets_a_driver_that_its_mysql_backend_can_use, the_packages_of_the_node_are_hidden,
                            each_framework_gets_a_production_server, the_asgi_application_is_found,
                            split_settings_name_their_variables_and_celery_gets_services, variables_get_the_parts_of_the_added_database,
                            sqlite_files_are_kept_in_a_volume, a_lock_file_comes_before_requirements, requirements_are_read_as_tools_save_them,
                            a_python_that_cannot_be_supplied_is_reported, an_embedded_front_end_calls_its_own_origin,
                            a_server_gets_the_site_that_it_serves_from_outside_its_directory, old_packages_get_what_they_expect,
                            the_file_that_completes_the_application_is_served, the_command_for_the_first_account_is_named,
                            migrations_that_expect_tables_do_not_run, files_in_the_instance_directory_are_kept,
                            old_code_gets_an_older_python, a_project_of_setuptools_finds_its_own_version,
                            an_application_without_routes_is_started_by_its_own_program, a_server_without_a_framework_starts_as_its_readme_says,
                            the_debugger_of_flask_stays_off, a_hook_of_the_server_may_add_the_routes, a_tool_in_the_readme_is_not_the_server]))
