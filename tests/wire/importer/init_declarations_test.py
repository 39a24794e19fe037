#!/usr/bin/env python3
"""What flotilla init takes from Compose files, Dockerfiles and .env.example. init_declarations_test.py PROGRAM [CASE...]."""

import base64
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from assertions import equal  # noqa: E402
from presets import write_helpers  # noqa: E402
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
HOME = tempfile.TemporaryDirectory()
DOCKERFILE = 'FROM debian\nWORKDIR /app\nCOPY . .\nEXPOSE 8000\nCMD ["./server"]\n'
POSTGRES_LOGIN = "app${secret:db-password|login_suffix}:${secret:db-password|url}@db:5432/app"
FLASK = "from flask import Flask\napp = Flask(__name__)\n"


class Project:
    """A repository after flotilla init, on a machine with an image builder."""

    def __init__(self, files: dict[str, str], *flags: str) -> None:
        self.root = pathlib.Path(tempfile.mkdtemp(dir=HOME.name), "shop")
        for name, text in {**files, "../podman": ""}.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        (self.root.parent / "podman").chmod(0o755)
        self.report = self.run("init", "--host", "shop.example.com", *flags)
        self.text = (self.root / "flotilla.yaml").read_text()
        file = self.resolve()
        self.services: dict[str, Any] = file.get("services", {"shop": file})

    def check_file(self, *flags: str, code: int = 0) -> str:
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            return self.run("deploy", "--check", *flags, "--addr", f"127.0.0.1:{closed.getsockname()[1]}", code=code)

    def resolve(self) -> Any:
        return json.loads(self.check_file("--json"))

    def run(self, *arguments: str, code: int = 0) -> str:
        done = subprocess.run([PROGRAM, *arguments], cwd=self.root, capture_output=True, text=True, timeout=60,
                              env={**os.environ, "PATH": str(self.root.parent), "HOME": HOME.name})
        check(done.returncode == code, done)
        return done.stdout + ("" if "--json" in arguments else done.stderr)

    def reports(self, *parts: str) -> None:
        check(all(part in self.report for part in parts), self.report)


def spring(properties: str, *dependencies: str) -> dict[str, str]:
    listed = "".join(f"<dependency>{dependency}</dependency>" for dependency in dependencies)
    return {"pom.xml": f"<project><dependencies>{listed}</dependencies></project>", "src/main/java/Shop.java": "@SpringBootApplication",
            "src/main/resources/application.properties": properties}


def a_production_file_gives_the_workers_the_volumes_and_the_database() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": """
x-env: &env {SHOP_DSN: "postgres://postgres:published@postgres/shop?sslmode=disable", JWT_SECRET: published}
services:
  worker: {build: ., command: ./server work "all queues", environment: *env}
  web: {build: ., ports: ["80:8000"], volumes: ["uploads:/app/uploads"], environment: *env, depends_on: [postgres]}
  postgres: {image: "postgres:16-alpine", ports: ["5432:5432"], environment: [POSTGRES_PASSWORD=published]}
  tests: {build: ., command: ./run-tests, environment: *env}
  adminer: {image: adminer, ports: ["8080:8080"]}
volumes: {uploads: }
"""})
    equal(set(project.services), {"shop", "worker", "db"})
    web, worker = project.services["shop"], project.services["worker"]
    equal((web["route"], web["volumes"], worker.get("route", [])), (["shop.example.com/*"], ["shop-uploads:/app/uploads"], []))
    equal(worker["container"]["args"], ["./server", "work", "all queues"])
    for service in web, worker:
        equal((service["env"]["SHOP_DSN"], service["env"]["JWT_SECRET"]), (f"postgres://{POSTGRES_LOGIN}?sslmode=disable", "secret:shop/jwt-secret"))
    check("database: postgres:16\n" in project.text and "publish" not in project.text, project.text)
    project.reports("adminer of compose.yaml is left out")
    check("already has" in project.run("add", "postgres") and (project.root / "flotilla.yaml").read_text() == project.text, "add has changed the file")


def separate_settings_lead_to_the_database() -> None:
    env = Project({"Dockerfile": DOCKERFILE, "docker-compose.yml": """
services:
  web: {build: ., ports: [8000], environment: {DB_HOST: sql, DB_USER: root, DB_PASSWORD: pw, DB_NAME: shop, SMTP_USER: mail}}
  sql: {image: mariadb}
"""}).services["shop"]["env"]
    equal([env[name] for name in ("DB_HOST", "DB_PORT", "DB_USER", "DB_PASSWORD", "DB_NAME", "SMTP_USER")],
          ["db", "3306", "app", "secret:db-password", "app", "mail"])


def a_server_keeps_its_image_if_a_client_cannot_get_the_password() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": """
services:
  web: {build: ., ports: [8000], environment: {CACHE_HOST: cache}}
  cache: {image: "redis:7", volumes: ["cache:/data"]}
volumes: {cache: }
"""})
    equal((set(project.services), project.services["shop"]["env"]["CACHE_HOST"]), ({"shop", "cache"}, "cache"))
    check("\n" in project.services["cache"]["backup"]["dump"], project.services["cache"])


def an_internal_network_stays_internal() -> None:
    services = Project({"Dockerfile": DOCKERFILE, "compose.yaml": """
services:
  web: {build: ., ports: [8000], networks: [default, back]}
  search: {image: "example/search:1", networks: [back]}
networks: {back: {internal: true}}
"""}).services
    equal([services[name]["container"].get("internal", False) for name in ("shop", "search")], [False, True])


def a_development_file_gives_only_its_database() -> None:
    for sign in 'volumes: [".:/app"]', "command: npm run dev", "environment: [NODE_ENV=development]":
        project = Project({"package.json": '{"scripts": {"start": "node a.js"}, "dependencies": {"pg": "8"}}', "Dockerfile": DOCKERFILE,
                           "compose.yaml": f"services:\n  web:\n    build: .\n    {sign}\n  db:\n    image: postgres:15\n"})
        equal((set(project.services), project.services["shop"]["needs"]), ({"shop", "db"}, ["db"]))
        check("dev" not in project.text and "database: postgres:15" in project.text, project.text)
        project.reports("it is for development")


def a_file_for_production_overrides_the_base_file() -> None:
    env = Project({"Dockerfile": DOCKERFILE, "compose.yaml": "services: {web: {build: ., ports: [8000], environment: [MODE=a, KEPT=b]}}",
                   "compose.prod.yaml": "services: {web: {environment: {MODE: c}}}"}).services["shop"]["env"]
    equal(env, {"MODE": "c", "KEPT": "b"})


def an_override_keeps_the_volumes_and_the_faults_of_the_base_file() -> None:
    files = {"Dockerfile": DOCKERFILE, "compose.yaml": "services:\n  web:\n    build: .\n    volumes: ['up:/app/up', '${BACKUPS}:/backup']\nvolumes: {up: }\n"}
    service = Project({**files, "compose.prod.yaml": "services: {web: {build: {context: ., target: production}}}"}).services["shop"]
    equal(service["volumes"], ["shop-up:/app/up", "shop-backup:/backup"])
    files["compose.yaml"] = files["compose.yaml"].replace("${BACKUPS}:/backup", ".:/app")
    Project({**files, "compose.prod.yaml": "services: {web: {restart: always}}"}).reports("it is for development")
    service = Project({**files, "compose.prod.yaml": "services:\n  web:\n    volumes: !override ['up:/app/up']\n"}).services["shop"]
    equal(service["volumes"], ["shop-up:/app/up"])


def a_port_on_loopback_does_not_make_the_entry_point() -> None:
    services = Project({"Dockerfile": DOCKERFILE, "compose.yaml": """
services:
  admin: {build: ., ports: ["127.0.0.1:9000:9000"]}
  pages: {build: ., labels: ["traefik.http.routers.a.rule=Host(`a`)"]}
"""}).services
    equal([name for name, service in services.items() if service.get("route")], ["shop"])
    equal(services["shop"]["aliases"], ["pages"])


def a_proxy_is_not_bypassed() -> None:
    services = Project({"Dockerfile": DOCKERFILE, "compose.yaml": """
services:
  login: {image: example/single-sign-on, ports: ["80:4180"], depends_on: [web]}
  web: {build: ., expose: [8000]}
"""}).services
    equal([name for name, service in services.items() if service.get("route")], ["login"])


def two_databases_of_one_server_are_not_merged() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": """
services:
  web: {build: ., ports: [80], environment: {MAIN: "postgres://a:b@pg/main", EVENTS: "postgres://a:b@pg:5432/events"}}
  pg: {image: "postgres:17"}
"""})
    equal((set(project.services), project.services["shop"]["env"]["EVENTS"]), ({"shop", "pg"}, "postgres://a:b@pg:5432/events"))
    project.reports("flotilla.yaml has EVENTS of shop")


def the_repositorys_published_image_is_built_instead() -> None:
    service = Project({"Dockerfile": DOCKERFILE, "compose.yaml": "services: {app: {image: example/shop, volumes: ['./data:/app/data']}}"}).services["shop"]
    equal((service["build"]["context"], service["volumes"]), (".", ["shop-data:/app/data"]))


def no_local_or_published_secret_is_copied() -> None:
    project = Project({"Dockerfile": DOCKERFILE, ".env": "MAIL_TOKEN=private\nHOOK=https://example.com/private\nSIZE=30\n", ".env.example": "LEVEL=trace\n", "compose.yaml": """
services:
  web:
    build: .
    environment: ["MAIL=${MAIL_TOKEN}", "HOOK=${HOOK}", "SIZE=${SIZE}", "LEVEL=${LEVEL:-info}", ADMIN_PASSWORD=published, "OTHER=secret:db/published"]
"""})
    env = project.services["shop"]["env"]
    check("private" not in project.text and "published" not in project.text, project.text)
    equal((env["SIZE"], env["LEVEL"], env["ADMIN_PASSWORD"]), ("30", "info", "secret:shop/admin-password"))
    project.reports("flotilla secret set shop/admin-password", "MAIL, HOOK")


def an_address_with_an_unknown_part_is_demanded() -> None:
    Project({"Dockerfile": DOCKERFILE, "compose.yaml": "services: {web: {build: ., environment: ['DATABASE_URL=${DATABASE_URL}', 'FEED=amqp://${BROKER}/']}}"}).reports(
        "flotilla secret set shop/database-url", "flotilla secret set shop/feed")


def each_volume_of_the_last_stage_gets_a_name() -> None:
    service = Project({"Dockerfile": "FROM debian AS tools\nVOLUME /unused\nEXPOSE 1\nfrom debian as base\nENV STORE=/srv/store\nvolume [\"/data\", \\\n"
                                     "  # a comment\n  \"$STORE\"]\nRUN <<END\nVOLUME /in-a-script\nEND\nFROM base\nVOLUME /tmp\nEXPOSE 9229 81/tcp\n"}).services["shop"]
    equal((service["volumes"], service["port"]), (["shop-data:/data", "shop-store:/srv/store"], 81))


def a_sqlite_file_that_the_image_names_gets_a_volume() -> None:
    service = Project({"Dockerfile": 'FROM debian\nWORKDIR /app\nCMD ["server", "-db", "/store/shop.db"]\n'}).services["shop"]
    equal(service["volumes"], ["shop-data:/store"])


def rails_gets_its_key_its_migrations_and_its_storage() -> None:
    files = {"Dockerfile": DOCKERFILE, "Gemfile": 'gem "rails"\n', "package.json": '{"dependencies": {"a": "1"}}', "Procfile": "web: bin/rails s",
             "config/database.yml": "default: &default\n  adapter: sqlite3\nproduction:\n  <<: *default\n  database: storage/production.sqlite3\n"}
    service = Project(files).services["shop"]
    equal((service["release"], service["volumes"], service["env"]["SECRET_KEY_BASE"]),
          ("bin/rails db:prepare", ["shop-data:/app/storage"], "secret:shop/secret-key-base"))
    Project({**files, "config/database.yml": "production:\n  adapter: postgresql\n  pool: <%= 5 %>\n"}).reports("flotilla add postgres")
    migrating = {"Dockerfile": DOCKERFILE + 'ENTRYPOINT ["bin/docker-entrypoint"]\n', "bin/docker-entrypoint": "./bin/rails db:prepare"}
    check("release" not in Project({**files, **migrating}).services["shop"], "the database is migrated twice")


def laravel_and_dotnet_are_connected() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "composer.json": '{"require": {"laravel/framework": "^11"}}', ".env.example": "DB_CONNECTION=mysql\nAPP_DEBUG=true\n"})
    env = project.services["shop"]["env"]
    equal((env["DB_HOST"], env["DB_PASSWORD"], env["APP_DEBUG"], env["APP_URL"]), ("db", "secret:db-password", "false", "https://shop.example.com"))
    project.reports("flotilla add mysql", "flotilla secret set shop/app-key", "php artisan migrate --force")
    project = Project({"Dockerfile": DOCKERFILE, "appsettings.json": '{"ConnectionStrings": {"Redis": "a", /* b */ "Main": "Host=a",}}', "Shop.csproj":
                       '<Project Sdk="Microsoft.NET.Sdk.Web"><ItemGroup><PackageReference Include="Npgsql.EntityFrameworkCore.PostgreSQL"/></ItemGroup></Project>'})
    check("Password=${secret:db-password}" in project.services["shop"]["env"]["ConnectionStrings__Main"], project.text)
    project.reports("flotilla add postgres", "does not migrate its database")


def a_dockerfile_keeps_the_migrations_and_the_database_of_python() -> None:
    service = Project({"Dockerfile": DOCKERFILE, "requirements.txt": "flask\nalembic\npsycopg2", "alembic.ini": "",
                       "app.py": FLASK + "os.getenv('POSTGRES_PASSWORD')\n"}).services["shop"]
    equal((service["release"], service["env"]["POSTGRES_PASSWORD"]), ("python3 -m alembic upgrade head", "secret:db-password"))


def an_optional_dependency_is_no_evidence() -> None:
    project = Project({"pyproject.toml": '[project]\ndependencies = ["flask"]\n[project.optional-dependencies]\nserver = ["psycopg2"]\n',
                       "app.py": FLASK + 'URL = "sqlite:////tmp/bills.db"\n'})
    check("flotilla add" not in project.report and project.services["shop"]["env"]["SQLITE_FILE"] == "/tmp/bills.db", project.report + project.text)
    drivers = "<artifactId>postgresql</artifactId>", "<artifactId>mysql-connector-j</artifactId>"
    for files in spring("spring.datasource.url=jdbc:mysql://localhost/shop", *drivers), spring("", drivers[0] + "<optional>true</optional>", drivers[1]):
        check("flotilla add mysql" in (report := Project(files).report) and "add postgres" not in report, report)
    Project(spring("", *drivers)).reports("no setting chooses one")


def published_keys_and_development_profiles_are_replaced_or_named() -> None:
    project = Project(spring("shop.jwt.key=${JWT_SECRET:change-me}\napp.jwt-secret=published\nspring.profiles.active=dev\n"))
    equal([project.services["shop"]["env"][name] for name in ("JWT_SECRET", "APP_JWTSECRET")], ["secret:shop/jwt-secret", "secret:shop/app-jwtsecret"])
    project.reports('development setting "spring.profiles.active=dev"')
    Project({"app.py": FLASK, "defaults.py": 'SECRET_KEY = "change-me"\n'}).reports('In defaults.py:1, replace "change-me" with os.environ["SECRET_KEY"]')


def django_is_found_although_manage_py_names_no_settings() -> None:
    project = Project({"manage.py": "execute_from_command_line(sys.argv)", "requirements.txt": "django\npsycopg2", "web/settings/__init__.py": "",
                       "web/settings/base.py": "DATABASES = {'PASSWORD': os.getenv('DB_PASSWORD')}\nHUEY = 'huey.SqliteHuey', BASE_DIR / 'data'"})
    env = project.services["shop"]["env"]
    equal((env["PROJECT_SETTINGS_MODULE"], env["SQLITE_DIRECTORY"], env["DB_PASSWORD"]), ("web.settings.base", ".flotilla/data", "from:DATABASE_URL.password"))
    equal(project.services["shop"]["volumes"], ["shop-files:data", "shop-data:.flotilla/data"])
    check("unencrypted" not in project.run("deploy", "--check", "--addr", "127.0.0.1:1"), "a reference is taken for a password")


def go_gets_the_tags_of_its_makefile_and_its_address() -> None:
    service = Project({"go.mod": "module shop", "Makefile": "GO_TAGS = sqlite_fts5 netgo\n",
                       "main.go": 'package main\nfunc main() {\n\tflag.StringVar(&addr, "addr", "127.0.0.1:7070", "")\n}\n'}).services["shop"]
    check(service["prepare"][0].startswith("GOFLAGS=-tags=sqlite_fts5,netgo ") and service["run"].endswith(" --addr $HOST:$PORT"), service)


def the_example_and_the_readme_show_the_address_and_a_default_login() -> None:
    project = Project({"app.py": FLASK, ".env.example": "DEFAULT_DOMAIN=localhost:3000\nBASE_URL=http://localhost\n", "README.md": "Sign in as admin/admin."})
    equal([project.services["shop"]["env"][name] for name in ("DEFAULT_DOMAIN", "BASE_URL")], ["shop.example.com", "https://shop.example.com"])
    project.reports("README.md names a default login")


def a_development_file_shows_where_the_sqlite_file_goes() -> None:
    service = Project({"Dockerfile": DOCKERFILE, "compose.yaml": "services: {app: {build: ., volumes: ['.:/app'], environment: [DB=sqlite:////db/a.sqlite]}}"}).services["shop"]
    equal((service["env"]["DB"], service["volumes"]), ("sqlite:////db/a.sqlite", ["shop-data:/db"]))


def the_probe_of_the_dockerfile_comes_first() -> None:
    compose = "services: {app: {build: ., healthcheck: {test: wget outdated}}}"
    check("outdated" in Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose}).text, "the only probe is lost")
    check("outdated" not in Project({"Dockerfile": DOCKERFILE + "HEALTHCHECK CMD true\n", "compose.yaml": compose}).text, "the image's probe is replaced")


def what_cannot_be_read_is_named() -> None:
    Project({"Dockerfile": DOCKERFILE + "VOLUMES /data\n", "Procfile": "worker ./work\n", "compose.yaml": "services: {web: {extends: a}}", "main.zig": ""}).reports(
        '"VOLUMES" is not an instruction', 'the line "worker ./work"', "compose.yaml is not used, because it uses include, extends", "does not know its framework")
    Project({"app.py": FLASK, "pyproject.toml": "[project\n"}).reports("pyproject.toml: it is not valid TOML: line 1")


def the_import_replaces_a_database_only_on_request() -> None:
    project = Project({"app.py": FLASK})
    web: dict[str, Any] = {"image": "web", "environment": {"UNSET": None, "DATABASE_URL": "postgres://shop:hunter22@pg/shop"}}
    server = {"image": "postgres:16-alpine", "environment": {"POSTGRES_PASSWORD": "hunter22"}, "networks": {"back": None}}

    def run_import(*flags: str) -> str:
        config = {"name": "shop", "services": {"web": web, "pg": server}, "networks": {"back": {"internal": True}}}
        (project.root / "config.json").write_text(json.dumps(config))
        return project.run("import", "compose", "config.json", "--dry-run", *flags)

    text = run_import("--replace", "all")
    check("image: postgres:16-alpine" in text and "import with --replace pg" in text, text)
    text = run_import("--replace", "pg")
    check("  db:\n    database: postgres:16\n    aliases: [pg]\n    container: {internal: true}\n" in text, text)
    check(f"postgres://{POSTGRES_LOGIN}" in text and "after: [db]" in text and "hunter22" not in text, text)
    web["command"] = ["serve", "postgres://shop:hunter22@pg/shop"]
    check("--replace pg" not in run_import(), "a command would keep the old password")


def a_link_does_not_bring_private_files_into_the_result() -> None:
    private = "GREETING=hunter22\n"
    compose = "services:\n  web: {build: ., ports: ['80:8000'], environment: {TEXT: '${GREETING}'}}\n"
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose, ".env": private, ".git/config": private, "docs/sample": private,
                       "../shop-private/file": private})
    (project.root / "outside").symlink_to("../shop-private")
    for target in "docs/sample", "../shop-private/file", "outside/file", ".env", ".git/config":
        (project.root / "flotilla.yaml").unlink()
        (project.root / ".env.example").symlink_to(target)
        report = project.run("init")
        is_copied = "hunter22" in report + (project.root / "flotilla.yaml").read_text()
        equal((target, is_copied, "cannot use .env.example: a symbolic link" not in report), (target, *[target == "docs/sample"] * 2))
        (project.root / ".env.example").unlink()
    project = Project({"app.py": FLASK, "../other/hunter22/app.py": FLASK, "../other/hunter22/requirements.txt": "flask\n"})
    (project.root / "flotilla.yaml").unlink()
    (project.root / "services").symlink_to("../other")
    project.run("init")
    check("hunter22" not in (project.root / "flotilla.yaml").read_text(), "a linked directory was searched")


def the_translator_follows_no_link_out_of_the_repository() -> None:
    compose = ("services:\n  web: {build: ., ports: ['80:8000']}\n"
               "  prometheus: {image: prom/prometheus, volumes: ['./conf:/etc/prometheus:ro']}\n")
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose, "conf/rules.yml": "", "../private.yml": "hunter22: x\n"})
    (project.root / "flotilla.yaml").unlink()
    (project.root / "conf/prometheus.yml").symlink_to("../../private.yml")
    report = project.run("init")
    check("hunter22" not in report + (project.root / "flotilla.yaml").read_text() and "cannot use conf/prometheus.yml: a symbolic link" in report, report)


def a_command_that_sets_the_python_path_keeps_the_helpers() -> None:
    project = Project({"app.py": FLASK})
    kept = "MY_PYTHONPATH=a PYTHONPATH=src:$PYTHONPATH x"
    for given, resolved in ("PYTHONPATH=src x", "PYTHONPATH=$PYTHONPATH:src x"), ('export PYTHONPATH="a"; x', 'export PYTHONPATH=$PYTHONPATH:"a"; x'), (kept, kept):
        (project.root / "flotilla.yaml").write_text(json.dumps({"edition": 2, "name": "shop", "preset": "python", "run": given, "release": given}))
        service = project.resolve()
        equal((service["run"], service["release"]), (resolved, resolved))


def the_tutorials_project_is_one_short_file() -> None:
    tutorial = pathlib.Path(__file__).resolve().parents[3] / "examples/tutorial"
    project = Project({name: (tutorial / name).read_text() for name in ("main.py", "requirements.txt")})
    project.run("add", "postgres")
    lines = (project.root / "flotilla.yaml").read_text().splitlines()
    check(len(lines) <= 15, lines)
    equal(sorted(os.listdir(project.root)), ["flotilla.yaml", "main.py", "requirements.txt"])


def the_readme_shows_how_to_run_the_image() -> None:
    readme = """
    docker run -d -v pg:/var/lib/postgresql/data -p 5432:5432 --name shop postgres
    docker run -d -p 80:4001 -e SHOP_DB=/data/shop.db -e SHOP_ADMIN_PASSWORD=published \\
        -v "$(pwd)/data:/data" -v $PWD/web:/app/web -v ./shop.toml:/app/shop.toml -v keys:/keys:ro ghcr.io/team/shop:latest
"""
    service = Project({"Dockerfile": "FROM debian\nWORKDIR /app\n", "web/a.js": "", "README.md": readme}).services["shop"]
    equal((service["port"], service["volumes"]), (4001, ["shop-data:/data"]))
    equal(service["env"], {"SHOP_DB": "/data/shop.db", "SHOP_ADMIN_PASSWORD": "secret:shop/shop-admin-password"})
    readme = "```yaml\nservices:\n  app:\n    image: team/shop\n    volumes: ['./db:/app/db', 'code:/app']\n```\n"
    equal(Project({"Dockerfile": DOCKERFILE, "README.md": readme}).services["shop"]["volumes"], ["shop-data:/app/db"])


def a_dockerfile_in_a_folder_builds_what_no_rule_can() -> None:
    project = Project({"Docker/Dockerfile": DOCKERFILE, "composer.json": "{}", "lib/composer.json": "{}",
                       "Docker/shop/compose.yaml": "services: {shop: {image: team/shop, volumes: ['data:/app/data']}}"})
    service = project.services["shop"]
    equal((service["build"]["context"], service["build"]["file"], service["volumes"]), (".", "Docker/Dockerfile", ["shop-data:/app/data"]))
    check("is not deployed" not in project.report, project.report)


def a_directory_that_git_ignores_and_the_code_names_gets_a_volume() -> None:
    files = {"Dockerfile": "FROM debian\nWORKDIR /var/www/html\nCOPY . .\n", ".gitignore": "/data/*\nstorage/\nuploads\n", "uploads/logo.png": "",
             "index.php": "<?php file_put_contents(__DIR__ . '/data/notes.json', $text); move($file, 'uploads/' . $name);"}
    project = Project(files)
    equal(project.services["shop"]["volumes"], ["shop-data:/var/www/html/data", "shop-uploads:/var/www/html/uploads"])


def node_project(code: str, **files: str) -> dict[str, str]:
    return {"package.json": '{"main": "a.js"}', "a.js": code, "Dockerfile": DOCKERFILE, **files}


def no_volume_covers_code_or_the_output_of_a_build() -> None:
    readme = ("docker run -v ./views:/app/views -v dist:/app/dist -v ./site:/srv/site shop\n"
              "docker run --network shop -v pg:/var/lib/pg postgres\n")
    files = {"README.md": readme, "views/a.ejs": "", ".gitignore": "data/\n", "Dockerfile": DOCKERFILE + "COPY site /srv/site\n",
             "compose.yaml": "services: {web: {build: ., volumes: ['.:/app', 'state:/opt/state']}}"}
    check(not Project(node_project("require('./data/posts.json')", **files)).services["shop"].get("volumes"), "a volume would freeze code")


def a_guessed_volume_is_shared_with_workers_only() -> None:
    code = "multer({dest: 'uploads/'});\nnew sqlite3.Database(name, 'sqlite:')"
    project = Project(node_project(code, **{"compose.yaml": """
services:
  web: {build: ., ports: ["80:8000"]}
  worker: {build: ., command: node worker.js}
  store: {image: minio/minio, volumes: ["data:/data"]}
volumes: {data: }
"""}))
    equal([project.services[name]["volumes"] for name in ("shop", "worker", "store")],
          [["shop-data-2:/app/uploads"], ["shop-data-2:/app/uploads"], ["shop-data:/data"]])
    project.reports("keeps its data in SQLite")
    replicas = "services: {web: {build: ., ports: ['80:8000'], deploy: {replicas: 3}}}"
    Project(node_project(code, **{"compose.yaml": replicas})).reports("has several instances, and keeps data in /app/uploads")


def a_sqlite_file_in_the_home_directory_gets_a_volume() -> None:
    files = {"go.mod": "module shop", "main.go": 'package main\nfunc main() {\n\tsql.Open("sqlite3", os.UserConfigDir())\n}\n'}
    service = Project(files).services["shop"]
    check("cd flotilla-data/app && export HOME=$PWD && " in service["run"] and service["volumes"] == ["shop-data:flotilla-data"], service)
    service = Project({**files, "Dockerfile": "FROM golang\nEXPOSE 80\n"}).services["shop"]
    equal((service["env"]["HOME"], service["volumes"]), ("/data", ["shop-data:/data"]))


def the_example_that_the_dockerfile_copies_is_read() -> None:
    project = Project({"Dockerfile": "FROM node\nRUN cp env-example-sql .env\nCMD ./start.dev.sh\n",
                       "env-example-sql": "NODE_ENV=development\nAPP_PORT=3001\n",
                       "compose.yaml": "services: {api: {build: ., ports: ['${APP_PORT}:${APP_PORT}']}}",
                       "package.json": '{"main": "a.js"}', "a.js": "login(password === process.env.ADMIN_KEY)",
                       "Procfile": "web: node a.js\nrelease: npm run seed\n"})
    equal((project.services["shop"]["port"], project.services["shop"]["run"]), (3001, "node a.js"))
    project.reports("NODE_ENV=development", "seeds its database", "flotilla secret set shop/admin-key")


def passwords_in_a_dockerfile_are_replaced_or_named() -> None:
    project = Project({"Dockerfile": DOCKERFILE + "ARG DB_ROOT_PASS=published\nENV JWT_SECRET=published\n"})
    equal(project.services["shop"]["env"], {"JWT_SECRET": "secret:shop/jwt-secret"})
    project.reports('sets DB_ROOT_PASS to a value that anyone with the repository knows: give it another under "build.args"')
    project = Project({"Dockerfile": DOCKERFILE, "db.Dockerfile": "FROM mysql:8\nCOPY schema.sql /docker-entrypoint-initdb.d\n", "compose.yaml": """
services:
  web: {build: ., ports: ["80:8000"]}
  db: {build: {context: ., dockerfile: db.Dockerfile}, environment: {MYSQL_PASSWORD: also-in-the-code}}
"""})
    equal(project.services["db"]["env"], {"MYSQL_PASSWORD": "also-in-the-code"})
    project.reports("replace it with a secret")


def a_directory_of_the_host_becomes_a_volume_and_an_optional_key_stays_unset() -> None:
    compose = "services: {web: {build: ., ports: ['80:8000'], volumes: ['/opt/shop/boards:/app/boards']}}"
    service = Project(node_project('readEnv("AUTH_SECRET_KEY", ""); process.env.AUTH_SECRET_KEY', **{"compose.yaml": compose})).services["shop"]
    equal((service["volumes"], service.get("env", {})), (["shop-data:/app/boards"], {}))


def a_sample_is_no_entry_point_and_a_password_of_a_kept_server_stays() -> None:
    project = Project({"shop-admin/Dockerfile": DOCKERFILE, "sample-client/Dockerfile": DOCKERFILE, "shop-admin/go.mod": "", "sample-client/go.mod": "",
                       "schema.sql": "", "compose.yaml": """
services:
  admin: {build: shop-admin, ports: ["80:8000"], environment: {PARAMS: "--url=jdbc:mysql://mysql/a --password=root", ADMIN_PASSWORD: ""}}
  sample: {build: sample-client, ports: ["81:8000"]}
  mysql:
    image: mysql:8.4
    environment: {MYSQL_ROOT_PASSWORD: root}
    volumes: ["./schema.sql:/docker-entrypoint-initdb.d/a.sql:ro", "/Users/me/mysql:/var/lib/mysql"]
"""})
    admin = project.services["admin"]
    equal((admin["route"], admin["env"]), (["shop.example.com/*"], {"PARAMS": "--url=jdbc:mysql://mysql/a --password=root"}))
    project.reports("PARAMS of admin", "/Users/me/mysql of the host becomes a volume")
    check("/var/lib/mysql" in str(project.services["mysql"].get("volumes")), project.services["mysql"])


def a_database_in_memory_moves_to_a_volume() -> None:
    source = FLASK + 'database_uri = "sqlite:///:memory:"\n'
    project = Project({"app.py": source})
    project.reports('in app.py, replace ":memory:" with "./data/app.db"')
    equal(project.services["shop"]["volumes"], ["shop-data:data"])
    service = Project({"app.py": source + 'prefix = "SHOP_"\n', "Dockerfile": DOCKERFILE}).services["shop"]
    equal((service["env"]["SHOP_DATABASE_URI"], service["volumes"]), ("sqlite:////data/app.db", ["shop-data:/data"]))
    files = spring("", *(f"<artifactId>{name}</artifactId>" for name in ("spring-boot-starter-web", "spring-boot-starter-data-jpa", "h2")))
    service = Project({**files, "src/main/resources/data.sql": ""}).services["shop"]
    equal((service["env"]["SPRING_DATASOURCE_URL"], service["env"]["SPRING_JPA_HIBERNATE_DDLAUTO"], service["volumes"]),
          ("jdbc:h2:file:./data/app;WRITE_DELAY=0", "update", ["shop-data:data"]))
    check("$(sh first-start.sh)" in service["run"], service)
    files["src/main/resources/import.sql"] = ""
    check("$(sh first-start.sh -Dspring.jpa.hibernate.ddl-auto=create)" in Project(files).services["shop"]["run"], "import.sql is never loaded")
    Project({**files, "Dockerfile": DOCKERFILE}).reports("does not load import.sql")


def records_in_memcached_are_named() -> None:
    compose = "services: {web: {build: ., ports: [8000], environment: [STORAGE_TYPE=memcached]}, memcached: {image: memcached}}"
    Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose}).reports("With STORAGE_TYPE=memcached, shop loses all records")
    project = Project({"Dockerfile": DOCKERFILE + "ENV DB_DRIVER=memory\n"})
    project.reports("With DB_DRIVER=memory")
    check("keeps its records in memory" in project.check_file(), "deploy does not warn")
    check("loses all" not in Project({"Dockerfile": DOCKERFILE + "ENV CACHE_STORE=memcached\n"}).report, "a cache has no records")


def a_compose_file_for_tests_is_not_deployed() -> None:
    compose = "services: {server: {build: ., expose: [8000]%s}, client: {build: {context: ., dockerfile: Dockerfile-testbed}}}"
    files = {"Dockerfile": DOCKERFILE, "Dockerfile-testbed": DOCKERFILE, "shop-dev.cfg": ""}
    Project({**files, "compose.yaml": compose % ""}).reports("client of compose.yaml is left out")
    Project({**files, "compose.yaml": compose % ", volumes: ['./shop-dev.cfg:/shop.cfg']"}).reports("for development: server mounts shop-dev.cfg")


def the_migration_of_an_image_in_a_copy_runs_before_its_server() -> None:
    project = Project({"app.py": FLASK + 'open("notes.json", "w")\n', "Dockerfile": DOCKERFILE, "Procfile": "web: ./server\nrelease: echo 'a  b'\n"})
    service = project.services["shop"]
    check(not service.get("release"), "a release command would update the copy while the old instance runs")
    write_helpers(project.root)
    subprocess.run(["sh", "-c", service["prepare"][0]], cwd=project.root, check=True)
    *_, rules, _, migration, entrypoint, _ = (project.root / ".flotilla/Dockerfile").read_text().splitlines()
    check(entrypoint.endswith('"/app", "sh", "/var/tmp/flotilla/migrate.sh"]'), entrypoint)
    script = base64.b64decode(migration.split()[2]).decode()
    equal(subprocess.check_output(["sh", "-c", script, "sh", "echo", "server"], text=True), "a  b\nserver\n")
    denied = base64.b64decode(rules.split()[-5]).decode().split('"')[1]
    equal([path for path in ("/.flotilla-release/sums", "/.git/config", "/a.sqlite-wal", "/index.php") if not re.search(denied, path)], ["/index.php"])


def hibernate_does_not_drop_its_tables() -> None:
    files = spring("spring.jpa.hibernate.ddl-auto=create-drop", "<artifactId>postgresql</artifactId>")
    equal(Project(files).services["shop"]["env"]["SPRING_JPA_HIBERNATE_DDLAUTO"], "update")


def an_image_that_writes_beside_its_code_runs_in_a_copy() -> None:
    files = {"app.py": FLASK + 'open("notes.json", "w")\n', "Dockerfile": DOCKERFILE + 'USER app\nENTRYPOINT ["tini", \\\n "--"]\n'}
    project = Project({**files, "Dockerfile.dockerignore": "private\n"})
    service = project.services["shop"]
    equal((service["volumes"], service["build"]["file"]), (["shop-files:/app"], ".flotilla/Dockerfile"))
    write_helpers(project.root)
    subprocess.run(["sh", "-c", service["prepare"][0]], cwd=project.root, check=True)
    check((project.root / ".flotilla/Dockerfile.dockerignore").read_text().startswith("private\n"), "the image would get ignored files")
    equal((project.root / ".flotilla/Dockerfile").read_text().splitlines()[-2:],
          ['ENTRYPOINT ["sh", "/var/tmp/flotilla/keep.sh", "/var/tmp/flotilla/release", "/app", "tini",  "--"]', 'CMD ["./server"]'])
    check(re.search("USER 0\nRUN chown -R app /app\n.*\nUSER app\n", (project.root / ".flotilla/Dockerfile").read_text()), "the user cannot update the copy")
    for change in ({"Dockerfile": DOCKERFILE.replace("debian", "scratch")}, {"requirements.txt": "psycopg2"}):
        check(not Project({**files, **change}).services["shop"].get("volumes"), change)


def php_needs_no_dockerfile() -> None:
    project = Project({"htdocs/index.php": "<?php new mysqli($host); move_uploaded_file($a, $b);", "htdocs/config.sample.php": "$db_pass = '';",
                       "compose.yaml": "services: {php: {image: php, volumes: [./htdocs:/htdocs]}, mysql: {image: 'mariadb:11.4'}}"})
    service = project.services["shop"]
    equal((service["build"]["args"], service["volumes"], service["env"]["DB_PASSWORD"]),
          ({"DOCUMENT_ROOT": "htdocs"}, ["shop-files:/var/www/html"], "secret:db-password"))
    project.reports("Copy htdocs/config.sample.php to htdocs/config.php")


def a_dockerfile_that_starts_nothing_is_not_used() -> None:
    project = Project({"app.py": FLASK, "Dockerfile": "FROM python:3.13\nCOPY . .\nRUN pip install flask\n"})
    check("gunicorn" in project.services["shop"]["run"], project.text)


def the_command_and_the_readme_name_the_data_and_the_login() -> None:
    project = Project({"Dockerfile": DOCKERFILE + 'CMD ["./server", "--store=/data"]\n', "README.md": "docker run -e SHOP_PASSWORD=change shop\n"})
    equal((project.services["shop"]["volumes"], project.services["shop"]["env"]), (["shop-data:/data"], {"SHOP_PASSWORD": "secret:shop/shop-password"}))
    compose = "services: {web: {build: ., volumes: ['./db:/db/']}}"
    equal(Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose}).services["shop"]["volumes"], ["shop-db:/db"])


def flask_creates_only_missing_tables() -> None:
    source = FLASK + 'SQL = "CREATE TABLE IF NOT EXISTS notes"\nif __name__ == "__main__":\n    init_db()\n    app.run()\n'
    check("main=True" in Project({"app.py": source}).services["shop"]["run"], "the tables are not created")
    run = Project({"app.py": source + "sqlite3.connect(NAME)\n", "schema.sql": "drop table notes"}).services["shop"]["run"]
    check("main=True" not in run and re.search("once.sh .*init_db", run), "a start drops the tables")
    project = Project({"app.py": FLASK + "from flask_sqlalchemy import SQLAlchemy\ndb = SQLAlchemy(app)\n"})
    check("tables=True" in project.services["shop"]["run"] and "--with flask-sqlalchemy" in project.text, project.text)


def a_mongodb_client_gets_a_server() -> None:
    services = Project({"package.json": '{"dependencies": {"mongoose": "8"}}', "index.js": "connect(process.env.MONGODB_URI)"}).services
    equal(services["shop"]["env"]["MONGODB_URI"], "mongodb://app:${secret:mongo-password|url}@mongo:27017/app?authSource=admin")
    equal((services["mongo"]["volumes"], services["mongo"]["env"]["MONGO_INITDB_ROOT_PASSWORD"]), (["mongo-data:/data/db"], "secret:mongo-password"))


def a_fixed_address_gets_its_line_and_its_replacement() -> None:
    project = Project({"package.json": '{"dependencies": {"mongoose": "8"}}', "index.js": "\n\nconnect('mongodb://localhost/blog', {})"})
    project.reports("In index.js:3, replace 'mongodb://localhost/blog' with process.env.MONGODB_URI")
    check("@mongo:27017" in project.services["shop"]["env"]["MONGODB_URI"] and "mongo" in project.services, project.text)
    project = Project({"requirements.txt": "flask\npymysql\nredis",
                       "app.py": FLASK + "create_engine('mysql+pymysql://root:sesame@localhost/a')\nRedis(host='localhost')"})
    project.reports("""In app.py:3, replace 'mysql+pymysql://root:***@localhost/a' with os.environ["DATABASE_URL"]""",
                    """In app.py:4, set the host of Redis to "redis", any port to 6379, and the password to os.environ["REDIS_PASSWORD"]""")
    project = Project({"go.mod": "module shop\nrequire github.com/go-sql-driver/mysql v1.8.0",
                       "main.go": 'package main\nfunc main() {\n\tsql.Open("mysql", "root@tcp(127.0.0.1:3306)/a?parseTime=true")\n}\n'})
    project.reports("In main.go:3, ", 'with os.Getenv("DATABASE_DSN")')
    equal(project.services["shop"]["env"]["DATABASE_DSN"], "app:${secret:db-password}@tcp(db:3306)/app?parseTime=true")


def the_password_of_h2_and_a_pin_are_not_the_repositorys() -> None:
    settings = "spring.datasource.url=jdbc:h2:file:./data/a\nspring.datasource.password=admin"
    env = Project(spring(settings, "<artifactId>spring-boot-starter-web</artifactId>", "<artifactId>h2</artifactId>")).services["shop"]["env"]
    equal(env["SPRING_DATASOURCE_PASSWORD"], "secret:shop/spring-datasource-password")
    compose = "services: {web: {build: ., ports: [8000], environment: ['SHOP_PIN=${SHOP_PIN:-1234}', LED_PIN=17]}}"
    env = Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose}).services["shop"]["env"]
    equal((env["SHOP_PIN"], env["LED_PIN"]), ("secret:shop/shop-pin", "17"))


def a_release_command_is_rejected_in_a_copy() -> None:
    project = Project({"app.py": FLASK})
    (project.root / "flotilla.yaml").write_text("{edition: 2, name: shop, preset: keep, run: sh .flotilla/keep.sh . copy, release: ./migrate}")
    check("would find the previous code" in project.check_file(code=1), "the command is accepted")


def a_volume_that_apache_serves_is_named() -> None:
    files = {"Dockerfile": "FROM php:8-apache\nCOPY . /var/www/html\nVOLUME /var/www/html/data\n", "index.php": "<?php"}
    Project(files).reports("Apache may serve the files in data")
    check("Apache may serve" not in Project({**files, "data/.htaccess": "Require all denied"}).report, "the directory is protected")


def a_process_with_sqlite_and_other_files_runs_in_a_copy() -> None:
    files = {"requirements.txt": "flask", "app.py": FLASK + "os.mkdir(Settings.LOGS)\n"}
    service = Project({**files, "db.py": "sqlite3.connect(Settings.USERS)"}).services["shop"]
    check("cd flotilla-data/app && " in service["run"], service)


def a_short_key_and_the_mode_of_flask_are_handled() -> None:
    project = Project({"requirements.txt": "flask", "app.py": FLASK + "app.config.update(SECRET_KEY='dev')\nos.environ.get('FLASK_ENV')"})
    project.reports("In app.py:3, replace 'dev' with")
    equal(project.services["shop"]["env"]["FLASK_ENV"], "production")


def the_files_with_a_servers_password_are_named() -> None:
    compose = "services: {web: {build: ., ports: [8000]}, database: {image: mariadb, environment: [MYSQL_PASSWORD=sesame]}}"
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose, "docker/shop.yaml": 'password: "sesame"', "a.yaml": "name: sesame"})
    project.reports("write the same new password into docker/shop.yaml\n")


def a_sample_names_the_settings_and_the_data() -> None:
    files = {"package.json": "{}", "index.js": "require('./config.json')", ".gitignore": "config.json\n",
             "config.example.json": '{\n  "dataDir": "/var/lib/shop",\n}\n'}
    project = Project(files)
    project.reports("Copy config.example.json to config.json", "replace /var/lib/shop with data")
    check("config.json" in project.text and project.services["shop"]["volumes"] == ["shop-data:data"], project.text)
    equal(Project({**files, "Dockerfile": DOCKERFILE}).services["shop"]["volumes"], ["shop-data:/var/lib/shop"])


def steps_name_the_files_with_a_fixed_key_or_server() -> None:
    project = Project({"package.json": '{"dependencies": {"mysql2": "3"}}', "schema.sql": "CREATE TABLE notes (a text);",
                       "index.js": "use(session({\n  resave: false,\n  secret: 'keyboard cat'}))", "db.js": "createPool({host: 'localhost'})"})
    project.reports("In index.js:3, replace 'keyboard cat' with process.env.SESSION_SECRET", "In db.js:1, set the host", "flotilla deploy --only db",
                    "flotilla backups load db schema.sql")
    equal(project.services["shop"]["env"]["SESSION_SECRET"], "secret:shop/session-secret")


def projects_without_the_usual_files_are_recognized() -> None:
    check("go mod init shop" in Project({"main.go": "package main\nfunc main() {\n}\n"}).text, "Go")
    laravel = Project({"composer.json": '{"require": {"laravel/framework": "^11"}}', "public/index.php": "<?php"}).services["shop"]
    equal((laravel["build"]["args"]["DOCUMENT_ROOT"], laravel["release"]), ("public", "php artisan migrate --force"))
    script = Project({"pyproject.toml": '[project.scripts]\nshop = "shop.cli:main"\n', "shop/cli.py": "import tornado\n"})
    check("shop.cli as m" in script.services["shop"]["run"], script.text)


def a_server_that_keeps_its_image_gets_a_generated_password() -> None:
    services = Project({"Dockerfile": DOCKERFILE, "a.sql": "", "compose.yaml": """
services:
  web: {build: ., ports: [80], environment: {DSN: "postgres://shop:sesame@pg/shop"}}
  pg: {image: "postgres:17", environment: {POSTGRES_PASSWORD: sesame}, volumes: ["./a.sql:/docker-entrypoint-initdb.d/a.sql:ro"]}
"""}).services
    equal((services["shop"]["env"]["DSN"], services["pg"]["env"]["POSTGRES_PASSWORD"]), ("postgres://shop:${secret:pg-password}@pg/shop", "secret:pg-password"))


def a_lone_binary_runs_in_a_volume() -> None:
    files = {"go.mod": "module shop", "main.go": 'package main\nfunc main() {\n\tbolt.Open("notes")\n}\n',
             "Dockerfile": 'FROM golang AS build\nFROM scratch\nCOPY --from=build /shop /shop\nEXPOSE 80\nENTRYPOINT ["/shop"]\n'}
    service = Project(files).services["shop"]
    equal((service["container"]["workdir"], service["volumes"]), ("/data", ["shop-data:/data"]))
    service = Project({**files, "Dockerfile": files["Dockerfile"] + "COPY views /views\n"}).services["shop"]
    check(not service.get("volumes"), service)


def the_installer_of_a_php_image_gets_a_database() -> None:
    project = Project({"Dockerfile": "FROM php:8-apache\nCOPY . .\n", "install.php": "<?php new mysqli($host); file_put_contents($a, $b);"})
    project.reports("flotilla add mariadb", "flotilla exec shop -- printenv DB_PASSWORD")


def a_python_program_listens_on_its_port() -> None:
    source = "import socket, settings\nserver = socket.socket()\nserver.bind(('0.0.0.0', 1))\nprint(*server.getsockname())\n"
    project = Project({"server.py": source, "setup.py": "", "settings.py.example": "", ".gitignore": "settings.py\n"})
    project.reports("Copy settings.py.example to settings.py")
    (project.root / "settings.py").touch()
    write_helpers(project.root)
    (project.root / f".flotilla/build/vendor/{sys.version_info[0]}.{sys.version_info[1]}-{os.uname().machine}").mkdir(parents=True)
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port = str(reserved.getsockname()[1])
        env = {**project.services["shop"]["env"], "HOST": "127.0.0.2", "PORT": port}
        equal(subprocess.check_output([sys.executable, "server.py"], cwd=project.root, env=env, text=True).split(), ["127.0.0.2", port])


def an_unloaded_schema_is_named() -> None:
    files = spring("spring.datasource.url=jdbc:mysql://localhost/shop", "<artifactId>spring-boot-starter-web</artifactId>",
                   "<artifactId>mysql-connector-j</artifactId>")
    project = Project({**files, "doc/shop.sql": "CREATE TABLE user (name text);\nINSERT INTO user VALUES ('admin');\n"})
    project.reports("load db doc/shop.sql", "doc/shop.sql names a default login")


def an_image_may_name_its_data_and_its_password_indirectly() -> None:
    project = Project({"Dockerfile": DOCKERFILE + "ENV SECRET_DIRNAME=/data\n", "start.sh": "sed s/PASSWORD/$ADMIN_PASSWORD/ users"})
    equal(project.services["shop"]["volumes"], ["shop-data:/data"])
    check("shop/admin-password" in project.report and "SECRET_DIRNAME" not in project.report, project.report)


def a_go_driver_is_connected_unless_the_readme_runs_without_it() -> None:
    files = {"go.mod": "module shop", "main.go": 'package main\nimport "github.com/lib/pq"\nfunc main() {\n\tflag.Bool("migrate", false, "")\n}\n'}
    project = Project({**files, "dsn.go": 'package main\nvar dsn = os.Getenv("SHOP_DSN")\n'})
    project.reports("It reads SHOP_DSN", "has the flag --migrate")
    Project({**files, "Dockerfile": DOCKERFILE, "README.md": "docker run -v data:/data shop"}).reports("also has a driver for postgres")


def the_settings_of_a_flask_instance_are_uploaded() -> None:
    project = Project({"app.py": "from flask import Flask\napp = Flask(__name__, instance_relative_config=True)\napp.config.from_pyfile('config.py')\n"})
    check("instance/config.py" in project.services["shop"]["include"], project.services)
    project.reports("Create instance/config.py")


def collected_static_files_are_not_collected_again() -> None:
    service = Project({"manage.py": "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'settings')", "settings.py": "STATIC_ROOT = 'static'",
                       "static/staticfiles.json": "{}", ".gitignore": "/*/static\n"}).services["shop"]
    check("collectstatic" not in service["run"] and service["env"]["STATIC_FILES_COLLECTED"] == "1", service)


def a_services_own_lists_extend_those_of_its_preset() -> None:
    project = Project({"app.py": FLASK})
    (project.root / "flotilla.yaml").write_text("edition: 2\nname: shop\npreset: python:api\nrun: x\nignore: logs\ninclude: [dist]\nenv: {PYTHONUNBUFFERED: '0'}\n")
    shutil.copytree(project.root, project.root / "api")
    service = project.resolve()
    equal((service["dir"], service["include"], service["env"]["PYTHONUNBUFFERED"]), ("api", [".flotilla", "dist"], "0"))
    check({".env", "logs"} <= set(service["ignore"]) and service["prepare"][0].startswith("cd api && "), service)


def a_service_keeps_the_helpers_of_its_preset_or_is_rejected() -> None:
    project = Project({"app.py": FLASK, "api/notes.txt": ""})

    def resolve(keys: str) -> tuple[str, list[str], str | None]:
        (project.root / "flotilla.yaml").write_text(f"{{edition: 2, name: shop, {keys}}}")
        service = project.resolve()
        return service["dir"], service["include"], service["env"].get("PYTHONPATH")

    equal(resolve("preset: python, run: x, env: {PYTHONPATH: src}"), (".", [".flotilla"], ".flotilla:src"))
    equal(resolve("preset: 'python:api', run: x, dir: ./"), ("./", [".flotilla", "api/.flotilla"], "api/.flotilla"))
    equal(resolve("preset: keep, run: sh .flotilla/keep.sh . copy, env: {A: b}"), (".", [".flotilla"], None))
    equal(resolve("preset: node, run: node a.js, dir: api"), ("api", [".flotilla"], None))
    for keys in "preset: python, run: x, dir: api", "preset: node, run: . .flotilla/env.sh, dir: api", "preset: go, dir: api":
        (project.root / "flotilla.yaml").write_text(f"{{edition: 2, name: shop, {keys}}}")
        check("does not contain the helpers" in project.check_file(code=1), keys)


def a_key_is_found_by_the_call_that_signs_with_it() -> None:
    Project({"go.mod": "module shop\n", "main.go": 'package main\nimport "shop/auth"\nfunc main() {\n\ttoken.SignedString([]byte(auth.Phrase))\n}\n',
             "auth/auth.go": 'package auth\nconst Greeting = "hello"\nconst Phrase = "published"\n'}).reports('In auth/auth.go:3, replace "published"')


def a_dockerfile_for_a_release_tool_is_not_used() -> None:
    project = Project({"go.mod": "module shop\n", "main.go": "package main\nfunc main() {\n}\n",
                       "Dockerfile": 'FROM scratch\nARG TARGETARCH\nCOPY dist/shop_${TARGETARCH}/shop /shop\nENTRYPOINT ["/shop"]\n'})
    check("preset: go" in project.text, project.text)


def the_step_for_a_missing_mount_gives_a_valid_file() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": "services: {shop: {build: ., ports: ['80:8000'], volumes: ['./shop.toml:/shop.toml']}}"})
    *keys, mounts = re.findall(r'"(\w+: [^"]+)"', project.report.partition("Then add")[2].partition("\n")[0])
    (project.root / "shop.toml").touch()
    (project.root / "flotilla.yaml").write_text(project.text.replace("container:", "\n".join([*keys, f"container:\n  {mounts}"])))
    equal(project.resolve()["container"]["mounts"], ["shop.toml:/shop.toml"])


def an_empty_volume_for_settings_gets_the_sample() -> None:
    files = {"Dockerfile": 'FROM scratch\nCOPY shop /\nVOLUME /app/config\nEXPOSE 8000\nCMD ["/shop"]\n', "example-config.yaml": "password: short\n"}
    Project(files).reports("Copy example-config.yaml to volume-settings/config.yaml", '"seed: {shop-data: ./volume-settings}"')


def names_that_only_resemble_keys_are_left_alone() -> None:
    view = FLASK + 'issue = "digest_order"\ndata = IssueSerializer(issue).data\nFLAGS = ["webhook-url", "client-secret", "redirect-url"]\n'
    names = "const NAMES = {\n  SESSION_SECRET: 'session_secret',\n  BASE_URL: 'base_url',\n  SITE_TITLE: 'site_title',\n};\n"
    node = {"package.json": '{"scripts": {"start": "node server.js"}}', "server.js": names}
    for files in ({"app.py": view}, node, {**node, "emojis.js": 'const EMOJIS = {\n  secret: "\U0001f92b",\n};\n'},
                  {**node, "app/_translations/en.json": '{\n  "encryptionKey": "Encryption key"\n}\n'}):
        check("forge" not in Project(files).report, files)
    Project({"app.py": FLASK + 'word = "opensesame"\nsigner = URLSafeTimedSerializer(word)\n'}).reports('In app.py:3, replace "opensesame"')


def a_documented_image_is_built_from_its_folder() -> None:
    files = {"app.py": FLASK, "requirements.txt": "flask\n", ".docker/Dockerfile": DOCKERFILE}
    check("build" not in Project(files).text, "without an example, the rules for Python build it")
    example = "services: {web: {build: {context: .., dockerfile: .docker/Dockerfile}, volumes: ['records:/records']}}"
    project = Project({**files, ".docker/compose.yml": example})
    equal((project.services["shop"]["build"]["file"], project.services["shop"]["volumes"]), (".docker/Dockerfile", ["shop-data:/records"]))


def the_readme_gives_the_port_the_arguments_and_further_variables() -> None:
    project = Project({"Dockerfile": 'FROM debian\nEXPOSE 80 443 8080\nENTRYPOINT ["/shop"]\n',
                       "README.md": "docker run -p 80:8080 -e TZ=UTC -e FIRST_USER=a:b owner/shop --token=yours\n"})
    equal(project.services["shop"]["port"], 8080)
    project.reports('with the arguments "--token=yours"', 'under "env": FIRST_USER\n')


def the_dockerfile_chooses_among_go_commands() -> None:
    main = 'package main\nfunc main() { http.ListenAndServe(":8000", nil) }\n'
    project = Project({"go.mod": "module shop\n", "cmd/shop/main.go": main, "cmd/shop-server/main.go": main,
                       "Dockerfile": 'FROM golang\nCOPY . .\nRUN go build -o / ./...\nENTRYPOINT ["/shop-server"]\n'})
    equal([service["build"]["context"] for service in project.services.values()], ["."])


def the_database_of_an_inactive_profile_is_left_out() -> None:
    compose = "services: {shop: {build: ., profiles: [pg], depends_on: [postgres]}, postgres: {image: 'postgres:17'}}"
    project = Project({"Dockerfile": DOCKERFILE + "VOLUME /records\n", "compose.yaml": compose, "go.mod": "module shop\n",
                       "main.go": 'package main\nimport _ "github.com/lib/pq"\nimport _ "modernc.org/sqlite"\nfunc main() {}\n'})
    equal(list(project.services), ["shop"])


def data_in_tmp_or_in_a_created_directory_is_kept() -> None:
    files = {"app.py": FLASK + "STORAGE_DIRECTORY = '/tmp/pastes'\nCACHE_DATA_DIR = '/tmp/cache'\n", "requirements.txt": "flask\n"}
    project = Project(files)
    project.reports("In app.py:3, replace /tmp/pastes with ./data/pastes")
    check("mkdir -p data/pastes" in project.text and "/tmp/cache" not in project.report, project.text)
    equal(Project({**files, "Dockerfile": DOCKERFILE}).services["shop"]["volumes"], ["shop-data:/tmp/pastes"])
    equal(Project({"Dockerfile": DOCKERFILE + "RUN mkdir -p /data && chown 1 /data\n"}).services["shop"]["volumes"], ["shop-data:/data"])
    compose = "services:\n  shop:\n    build: .\n    ports: ['80:8000']\n    volumes:\n      - boards:/boards\"\nvolumes: {boards: {}}\n"
    equal(Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose}).services["shop"]["volumes"], ["shop-boards:/boards"])


def the_login_with_the_projects_name_is_demanded() -> None:
    project = Project({"Dockerfile": DOCKERFILE + 'ENV SHOP_USER_PASSWORD=""\n', "package.json": '{"scripts": {"start": "node server.js"}}',
                       "server.js": "addUser(process.env.SHOP_USER_EMAIL, process.env.SHOP_USER_PASSWORD);\n"})
    project.reports("required variable SHOP_USER_EMAIL", "required variable SHOP_USER_PASSWORD")


def django_in_an_image_accepts_forms_and_its_own_probe() -> None:
    settings = "import os\nALLOWED_HOSTS = os.environ.get('ALLOWED_HOSTS').split(',')\nORIGINS = os.environ.get('CSRF_TRUSTED_ORIGINS')\n"
    project = Project({"Dockerfile": DOCKERFILE + "HEALTHCHECK CMD curl localhost:8000\n", "requirements.txt": "django\n", "shop/wsgi.py": "",
                       "manage.py": "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n", "shop/settings.py": settings})
    for line in "FORWARDED_ALLOW_IPS: '*'", "shop.example.com,localhost,127.0.0.1", "CSRF_TRUSTED_ORIGINS: https://shop.example.com":
        check(line in project.text, project.text)
    compose = "services: {web: {build: .}, nginx: {image: nginx, ports: ['80:80'], depends_on: [web]}}"
    files = {name: (project.root / name).read_text() for name in ("Dockerfile", "requirements.txt", "manage.py", "shop/settings.py")}
    behind_proxy = Project({**files, "compose.yaml": compose}).text
    check("ALLOWED_HOSTS: '*'" in behind_proxy and "CSRF_TRUSTED_ORIGINS: https://shop.example.com" in behind_proxy, behind_proxy)


def a_mount_of_the_top_directory_is_for_development() -> None:
    compose = "services: {web: {build: ., ports: ['80:8000'], volumes: ['./:/app']}, db: {image: 'mysql:8'}}"
    Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose}).reports("web mounts the source code")
    Project({**spring(""), "Dockerfile": "FROM maven:3\n"}).reports("starts no server for production")


def a_database_is_not_deployed_without_its_application() -> None:
    project = Project({"Dockerfile": DOCKERFILE})
    (project.root / "flotilla.yaml").unlink()
    (project.root / "compose.yaml").write_text("services: {web: {build: ., volumes: ['~/.m2:/root/.m2']}, store: {image: 'mongo:7'}}")
    check("cannot mount paths of the host" in project.run("init", code=1), "the cause is named")


def django_migrates_where_the_image_has_its_code() -> None:
    files = {"Dockerfile": 'FROM python\nWORKDIR /app\nCOPY site .\nVOLUME /data\nEXPOSE 8000\nCMD ["./start.sh"]\n', "requirements.txt": "django\n",
             "site/manage.py": "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n", "site/shop/wsgi.py": "",
             "site/shop/settings.py": "LINE = 1\nSIGNING_KEY = 'key-{}'.format(LINE)\n", "site/start.sh": "./checks.sh && exec gunicorn\n",
             "TEMPLATE.env": "TIME_ZONE=UTC\n"}
    project = Project(files)
    check("release: python3 manage.py migrate" in project.text and "forge" not in project.report, project.text + project.report)
    project.reports("TIME_ZONE")
    check("migrate" not in Project({**files, "site/checks.sh": "./manage.py migrate\n"}).text, "the image migrates by a second script")


def the_dockerfile_for_production_is_found_elsewhere() -> None:
    compose = "services:\n  web: {image: example/shop, ports: ['80:8000'], environment: {URL: 'http://localhost:8000/'}}\n"
    files = {"compose.yaml": compose, "docker/dev/web/Dockerfile": DOCKERFILE, "docker/prod/web/Dockerfile": DOCKERFILE}
    service = Project(files).services["shop"]
    equal((service["build"]["file"], service["env"]["URL"]), ("docker/prod/web/Dockerfile", "https://shop.example.com"))
    workflow = "jobs:\n  image:\n    steps:\n      - with:\n          file: ./packaging/Dockerfile.web\n"
    files |= {".github/workflows/release.yml": workflow, "packaging/Dockerfile.web": DOCKERFILE}
    project = Project({**files, ".gitignore": ".env\n", "packaging/Dockerfile.web.dockerignore": "docs\n"})
    equal(project.services["shop"]["build"]["file"], "packaging/Dockerfile.web")
    check(".env" in (project.root / "packaging/Dockerfile.web.dockerignore").read_text(), "the image would get .env")
    for other in workflow + "          context: ./packaging\n", workflow.replace("packaging/Dockerfile.web", ".devcontainer/Dockerfile"):
        project = Project({**files, ".github/workflows/release.yml": other, ".devcontainer/Dockerfile": DOCKERFILE})
        equal(project.services["shop"]["build"]["file"], "docker/prod/web/Dockerfile")


def the_profile_of_an_image_chooses_its_database() -> None:
    drivers = "<artifactId>h2</artifactId>", "<artifactId>mysql-connector-j</artifactId>", "<artifactId>spring-boot-starter-web</artifactId>"
    files = spring("spring.profiles.active=@profile@\n", *drivers)
    files["src/main/resources/application-docker.properties"] = "spring.datasource.url=jdbc:mysql://mysql/shop\n"
    for line in "RUN mvn package -Pdocker", "ENV SPRING_PROFILES_ACTIVE=docker", "ENV JAVA_OPTS=-Dspring.profiles.active=docker":
        project = Project({**files, "Dockerfile": f"{DOCKERFILE}{line}\n"})
        check("h2" not in project.text and "flotilla add mysql" in project.report, (line, project.text, project.report))
    compose = "services:\n  web: {build: ., ports: ['80:8000'], depends_on: [mysql]}\n  mysql: {image: 'mysql/mysql-server:8.0'}\n"
    check("database: mysql:8.0\n" in Project({**files, "Dockerfile": DOCKERFILE, "compose.yaml": compose}).text, "the server keeps its image")


def a_key_in_a_schema_is_generated_but_not_that_of_another_party() -> None:
    code = ("const schema = { jwt: {\n  default: 'change-me',\n  env: 'LOGIN_JWT_SECRET',\n} };\n"
            "const games = [process.env.IGDB_ID || 'public', process.env.IGDB_SECRET || 'issued'];\n"
            "const invitation = [process.env.APP_ID, process.env.INVITE_SALT || 'published'];\n")
    env = Project(node_project(code)).services["shop"]["env"]
    equal((env["LOGIN_JWT_SECRET"], env.get("IGDB_SECRET")), ("secret:shop/login-jwt-secret", None))
    equal(env["INVITE_SALT"], "secret:shop/invite-salt")


def django_gets_the_engine_of_its_example_and_its_whole_login_for_redis() -> None:
    settings = ("ALLOWED_HOSTS = read_list('ALLOWED_HOSTS', '')\nLOGIN = os.getenv('REDIS_USERNAME', None), os.getenv('REDIS_PASSWORD', None)\n"
                "DATABASES = {'default': {'ENGINE': os.getenv('DB_ENGINE', 'django.db.backends.sqlite3')}}\n")
    project = Project({"Dockerfile": DOCKERFILE, "manage.py": "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n",
                       "shop/settings.py": settings, "requirements.txt": "django\npsycopg2\nredis\n",
                       ".env.template": "DB_ENGINE=django.db.backends.postgresql\n"})
    env = project.services["shop"]["env"]
    equal((env["ALLOWED_HOSTS"], env["DB_ENGINE"], env["REDIS_USERNAME"]), ("shop.example.com", "django.db.backends.postgresql", "default"))
    project.reports("flotilla add postgres")


def php_may_have_an_index_only_for_its_administration() -> None:
    project = Project({"loader.php": "<?php\n", "admin/index.php": "<?php\n", "composer.json": "{}"})
    check("preset: " in project.text and "DOCUMENT_ROOT" not in project.text, project.text)


def the_login_in_an_env_file_leads_to_the_database() -> None:
    compose = """services:
  web: {build: ., ports: ['80:8000'], env_file: [.env], environment: [DB_HOST=db]}
  db: {image: 'postgres:17', environment: ['POSTGRES_USER=${DB_USER}', 'POSTGRES_PASSWORD=${DB_PASSWORD}', 'POSTGRES_DB=${DB_NAME}']}
"""
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose, "TEMPLATE.env": "DB_NAME=shop\nDB_USER=shop\nDB_PASSWORD=published\n"})
    check("DB_PASSWORD: secret:db-password" in project.text and "published" not in project.text, project.text)


def the_dockerfile_of_a_member_declares_a_server() -> None:
    project = Project({"package.json": '{"workspaces": ["docs", "packages/*"]}',
                       "docs/package.json": '{"scripts": {"build": "vitepress build"}, "devDependencies": {"vitepress": "1"}}',
                       "packages/cloud/package.json": '{"main": "index.js"}', "packages/cloud/index.js": "module.exports = function () { startServer() }",
                       "packages/server/package.json": '{"name": "@shop/server"}',
                       "packages/server/Dockerfile": 'FROM node\nRUN npm install @shop/server\nEXPOSE 8360\nCMD ["npx", "shop"]\n',
                       "packages/server/compose.yaml": "services: {shop: {image: owner/shop, volumes: ['./data:/records']}}"})
    equal(sorted(project.services), ["docs", "server"])
    equal(project.services["server"]["volumes"], ["packages-server-data:/records"])
    project.reports("gets the route, because its name is that of the main server", "downloads the program instead of copying it")


def a_start_with_many_migrations_gets_more_time() -> None:
    migrations = {f"shop/migrations/{number:04}.py": "" for number in range(100)}
    image = {"Dockerfile": DOCKERFILE + 'ENTRYPOINT ["./start.sh"]\n', "start.sh": "./server migrate"}
    compose = "services: {shop: {build: ., ports: ['80:8000'], healthcheck: {test: 'true'}}}"
    process = {"manage.py": "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'settings')", "shop/views.py": "open(name, 'w')"}
    for files in (image, {**image, "compose.yaml": compose}, process):
        text = Project({**files, **migrations}).text
        check("start: 30m" in text and "deadline: 35m" in text, text)
    check("start: 30m" not in Project(image).text, "it has few migrations")


def what_only_tests_use_gets_no_secret_and_no_step() -> None:
    project = Project({"manage.py": "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'settings')", ".env.example": "SHOP_E2E_TOKEN=\n",
                       "scripts/smoke.py": "key = os.getenv('SHOP_SMOKETEST_SECRET_KEY', 'b')", "db/fixtures/tokens.yml": "token_salt: iC1Qbpf7H1\n"})
    check(not re.search("SMOKETEST|E2E|fixtures", project.report + project.text), project.report)


def a_package_of_models_has_the_migrations_of_its_application() -> None:
    project = Project({"manage.py": "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'settings')",
                       "cart/models/models.py": "class Cart(models.Model):", "cart/migrations/0001_initial.py": ""})
    check("makemigrations" not in project.report, project.report)


def a_proxy_with_its_own_tls_and_placeholder_hosts_are_named() -> None:
    files = {"Dockerfile": DOCKERFILE, ".env.example": "DOMAIN=your.domain.here\n",
             "nginx/https.conf": "listen 443 ssl;\nssl_certificate /ssl/live/fullchain.pem;\n", "compose.yaml": """
services:
  web: {build: ., environment: {MAIL_HOST: smtp.example.com}}
  nginx: {image: nginx, ports: ['80:80'], environment: ['DOMAIN=${DOMAIN}'], volumes: ['./nginx/https.conf:/etc/nginx/conf.d/default.conf']}
"""}
    project = Project(files)
    project.reports("nginx/https.conf loads a certificate: in that file, remove", "MAIL_HOST of web is the placeholder smtp.example.com")
    equal(project.services["nginx"]["env"], {"DOMAIN": "shop.example.com"})
    Project({**files, "nginx/reverse_proxy.conf": "listen 80;\n"}).reports("replace https.conf with reverse_proxy.conf")


def the_command_of_a_compose_service_decides_its_port() -> None:
    project = Project({"Dockerfile": "FROM debian\nCOPY . .\n", "gunicorn.conf.py": 'bind = "[::]:8000"\n', "a.toml": "port = 4242\n",
                       "compose.yaml": """
services:
  web: {build: ., command: gunicorn shop, healthcheck: {test: 'true'}}
  worker: {build: ., command: celery worker, healthcheck: {test: 'true'}}
"""})
    equal(re.findall(r"port: (\d+)", project.text), ["8000"])


def the_defaults_of_an_image_need_no_servers() -> None:
    imports = "".join(f'import _ "github.com/{name}"\n' for name in ("lib/pq", "go-sql-driver/mysql", "redis/go-redis"))
    project = Project({"go.mod": "module shop\n", "Dockerfile": DOCKERFILE + "ENV SHOP_DATABASE_PATH=/db/shop.db\n",
                       "main.go": f'package main\n{imports}func main() {{\n\tviper.SetDefault("redis.enabled", false)\n}}\n'})
    project.reports("also has a driver for postgres", "Redis client, which is turned off by default")
    check("add the database" not in project.report, project.report)
    project = Project({"package.json": '{"main": "a.js", "dependencies": {"mongodb": "6"}}', "Dockerfile": DOCKERFILE,
                       "README.md": "docker run -v data:/records -e SQLITE_PATH=/records owner/shop\n"})
    equal(list(project.services), ["shop"])


def a_binary_that_no_stage_builds_gets_a_step() -> None:
    image = {"Dockerfile": 'FROM alpine\nCOPY shop .\nEXPOSE 9000\nCMD ["./shop"]\n'}
    Project(image).reports("Dockerfile copies shop, which the repository does not have")
    check("does not have" not in Project({**image, "shop": "#!/bin/sh\n"}).report, "the repository has the program")
    Project({**image, "go.mod": "module shop\n", "main.go": "package main\nfunc main() {\n}\n",
             ".goreleaser.yml": "builds:\n  - hooks:\n      post: ./pack.sh\n"}).reports(".goreleaser.yml builds shop with further commands")


def the_packages_of_a_setup_cfg_are_used() -> None:
    project = Project({"setup.cfg": "[options]\ninstall_requires =\n  tornado\n  psycopg2\n[options.entry_points]\nconsole_scripts =\n  shop = shop:main\n",
                       "shop/__init__.py": "import tornado\n"})
    project.reports("Its console script is shop:main", "a setup.py beside it", "flotilla add postgres")


def settings_that_the_dockerfile_replaces_are_named() -> None:
    project = Project({"Dockerfile": DOCKERFILE + "RUN cp conf/docker/* conf/\n", "conf/app.properties": "jwt.secret=published\n",
                       "conf/docker/app.properties": "jwt.secret=${KEY}\n"})
    project.reports("may use conf/docker/app.properties in place of conf/app.properties")


def every_example_of_the_server_may_name_its_address_and_its_volumes() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "compose/sqlite.docker-compose.yaml": """
services:
  shop:
    image: example/shop
    ports: ["80:8000"]
    volumes: ["data:/app/db"]
    environment: ["SHOP_SERVICE_PUBLICURL=${URL:-http://localhost:8000}", HOST_NAME=localhost, BEHIND_HTTPS_PROXY=false]
""", "README.md": "docker run -e DB_HOST=db -v media:/app/media shop\ndocker run -e SHOP_SERVER_URL=http://localhost:8000 shop agent\n"})
    equal(project.services["shop"]["env"], {"SHOP_SERVICE_PUBLICURL": "https://shop.example.com"})
    check(":/app/db" in project.text and ":/app/media" in project.text, project.text)
    project.reports("set BEHIND_HTTPS_PROXY to true")


def the_compose_file_of_another_image_is_no_example() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "contrib/docker-charts/Dockerfile": "FROM debian\n",
                       "contrib/docker-charts/compose.yaml": "services:\n  charts: {build: ., volumes: ['charts:/var/lib/charts']}\n"})
    check("charts" not in project.text, project.text)
    project = Project({"Dockerfile": DOCKERFILE, "contrib/compose.yaml": """
services:
  charts: {build: {context: ., dockerfile: Dockerfile.charts}, volumes: ['charts:/var/lib/charts']}
"""})
    check("charts" not in project.text, project.text)


def a_variant_of_a_compose_file_does_not_displace_its_volume() -> None:
    compose = "services:\n  shop: {{image: example/shop, volumes: ['data:{}']}}\n"
    project = Project({"Dockerfile": DOCKERFILE, "docker/docker-compose.yml": compose.format("/var/lib/shop"),
                       "compose/demo.docker-compose.yml": compose.format("/tmp/demo"), "docker-compose.debug.yml": compose.format("/tmp/debug")})
    check(":/var/lib/shop" in project.text, project.text)


def an_internal_address_does_not_become_the_public_one() -> None:
    internal = {"SHOP_SERVER_HOST": "http://localhost:7000", "SHOP_SERVICE_URL": "http://localhost:7001"}
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": json.dumps({"services": {"shop": {"build": ".", "environment": internal}}})})
    equal(project.services["shop"]["env"], internal)
    project = Project({"Dockerfile": DOCKERFILE, "README.md": """docker run -p 80:8000 shop
```
services:
  agent: {image: shop, command: agent, ports: ["9000:9000"], environment: [SHOP_SERVER_URL=http://localhost:8000]}
```
"""})
    check("SHOP_SERVER_URL" not in project.services["shop"].get("env", {}), project.text)


def the_step_for_a_proxy_switch_follows_the_value_that_takes_effect() -> None:
    compose = "services:\n  shop: {{build: ., environment: [TRUST_PROXY={}]}}\n"
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": compose.format("true"), ".env.example": "TRUST_PROXY=false\n"})
    check("set TRUST_PROXY" not in project.report, project.report)
    Project({"Dockerfile": DOCKERFILE + "ENV TRUST_PROXY=false\n", "compose.yaml": compose.format("false")}).reports("set TRUST_PROXY to true")


def a_compose_file_gets_the_address_in_a_variable_with_the_name_of_the_project() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": "services:\n  shop: {build: ., environment: [SHOP_URL, TRUST_PROXY=false]}\n"})
    equal(project.services["shop"]["env"], {"SHOP_URL": "https://shop.example.com", "TRUST_PROXY": "false"})
    project.reports("set TRUST_PROXY to true")


def a_go_binary_that_only_a_script_of_the_image_starts_is_built() -> None:
    project = Project({"Dockerfile": 'FROM alpine\nCOPY shop /bin/shop\nCOPY migrate /bin/\nCOPY init.sh /\nEXPOSE 9000\nCMD ["/init.sh"]\n',
                       "init.sh": "#!/bin/sh\nshop\n", "go.mod": "module example.com/shop/v2\n", "cmd/server/main.go": "package main\nfunc main() {\n}\n"})
    check("go build -o shop ./cmd/server" in project.text and "-o migrate" not in project.text, project.text)
    project.reports("copies migrate, which the repository does not have")


def the_front_end_of_a_copied_binary_is_built_for_a_compose_service() -> None:
    project = Project({"Dockerfile": 'FROM alpine\nCOPY shop /\nEXPOSE 9000\nCMD ["/shop"]\n', "compose.yaml": "services:\n  shop: {build: .}\n",
                       "go.mod": "module shop\n", "main.go": "package main\n//go:embed ui/dist\nfunc main() {\n}\n", "ui/index.html": "",
                       "ui/package.json": '{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "5"}}'})
    check(re.search("run build.*go build", project.text, re.S), project.text)


def a_workspace_whose_pattern_matches_its_top_gets_no_warning() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "package.json": '{"name": "shop"}', "pnpm-workspace.yaml": "packages: ['**']\n"})
    check("warning" not in project.report, project.report)


def the_variable_for_jdbc_has_the_syntax_of_jdbc() -> None:
    project = Project({"pom.xml": "<project><dependencies><dependency><groupId>mysql</groupId><artifactId>mysql-connector-java</artifactId>"
                                  "</dependency></dependencies></project>",
                       "src/main/java/Shop.java": "class Shop { public static void main(String[] args) {} }"})
    check("JDBC_URL: 'jdbc:mysql://db:3306/app?user=app&password=" in project.text, project.text)


if __name__ == "__main__":
    with HOME:
        sys.exit(run_cases([
            a_production_file_gives_the_workers_the_volumes_and_the_database, separate_settings_lead_to_the_database,
            a_server_keeps_its_image_if_a_client_cannot_get_the_password, an_internal_network_stays_internal, a_development_file_gives_only_its_database,
            a_file_for_production_overrides_the_base_file, the_repositorys_published_image_is_built_instead, no_local_or_published_secret_is_copied,
            an_override_keeps_the_volumes_and_the_faults_of_the_base_file, a_port_on_loopback_does_not_make_the_entry_point,
            a_proxy_is_not_bypassed, two_databases_of_one_server_are_not_merged, an_address_with_an_unknown_part_is_demanded,
            each_volume_of_the_last_stage_gets_a_name, a_sqlite_file_that_the_image_names_gets_a_volume, rails_gets_its_key_its_migrations_and_its_storage,
            laravel_and_dotnet_are_connected, a_dockerfile_keeps_the_migrations_and_the_database_of_python, an_optional_dependency_is_no_evidence,
            published_keys_and_development_profiles_are_replaced_or_named, what_cannot_be_read_is_named, the_tutorials_project_is_one_short_file,
            go_gets_the_tags_of_its_makefile_and_its_address, the_example_and_the_readme_show_the_address_and_a_default_login,
            a_development_file_shows_where_the_sqlite_file_goes, the_probe_of_the_dockerfile_comes_first,
            the_readme_shows_how_to_run_the_image, a_dockerfile_in_a_folder_builds_what_no_rule_can,
            a_directory_that_git_ignores_and_the_code_names_gets_a_volume, a_sqlite_file_in_the_home_directory_gets_a_volume,
            no_volume_covers_code_or_the_output_of_a_build, a_guessed_volume_is_shared_with_workers_only,
            passwords_in_a_dockerfile_are_replaced_or_named, a_go_driver_is_connected_unless_the_readme_runs_without_it,
            a_database_in_memory_moves_to_a_volume, hibernate_does_not_drop_its_tables, an_image_that_writes_beside_its_code_runs_in_a_copy,
            php_needs_no_dockerfile, a_dockerfile_that_starts_nothing_is_not_used, the_command_and_the_readme_name_the_data_and_the_login,
            records_in_memcached_are_named, a_compose_file_for_tests_is_not_deployed, the_migration_of_an_image_in_a_copy_runs_before_its_server,
            flask_creates_only_missing_tables, a_mongodb_client_gets_a_server, a_fixed_address_gets_its_line_and_its_replacement,
            the_password_of_h2_and_a_pin_are_not_the_repositorys, a_release_command_is_rejected_in_a_copy, a_volume_that_apache_serves_is_named,
            a_process_with_sqlite_and_other_files_runs_in_a_copy, a_short_key_and_the_mode_of_flask_are_handled, the_files_with_a_servers_password_are_named,
            a_sample_names_the_settings_and_the_data, steps_name_the_files_with_a_fixed_key_or_server,
            projects_without_the_usual_files_are_recognized, a_server_that_keeps_its_image_gets_a_generated_password,
            a_lone_binary_runs_in_a_volume, the_installer_of_a_php_image_gets_a_database, a_python_program_listens_on_its_port,
            an_unloaded_schema_is_named, an_image_may_name_its_data_and_its_password_indirectly,
            a_sample_is_no_entry_point_and_a_password_of_a_kept_server_stays,
            the_settings_of_a_flask_instance_are_uploaded, a_directory_of_the_host_becomes_a_volume_and_an_optional_key_stays_unset,
            the_example_that_the_dockerfile_copies_is_read, collected_static_files_are_not_collected_again,
            django_is_found_although_manage_py_names_no_settings, a_services_own_lists_extend_those_of_its_preset,
            the_import_replaces_a_database_only_on_request, a_link_does_not_bring_private_files_into_the_result,
            the_translator_follows_no_link_out_of_the_repository, a_command_that_sets_the_python_path_keeps_the_helpers,
            a_service_keeps_the_helpers_of_its_preset_or_is_rejected, a_key_is_found_by_the_call_that_signs_with_it,
            a_dockerfile_for_a_release_tool_is_not_used, the_step_for_a_missing_mount_gives_a_valid_file, an_empty_volume_for_settings_gets_the_sample,
            names_that_only_resemble_keys_are_left_alone, a_documented_image_is_built_from_its_folder,
            the_readme_gives_the_port_the_arguments_and_further_variables, the_dockerfile_chooses_among_go_commands,
            the_database_of_an_inactive_profile_is_left_out, data_in_tmp_or_in_a_created_directory_is_kept,
            the_login_with_the_projects_name_is_demanded, django_in_an_image_accepts_forms_and_its_own_probe,
            a_mount_of_the_top_directory_is_for_development, a_database_is_not_deployed_without_its_application,
            django_migrates_where_the_image_has_its_code, the_login_in_an_env_file_leads_to_the_database,
            the_dockerfile_for_production_is_found_elsewhere, the_profile_of_an_image_chooses_its_database,
            a_key_in_a_schema_is_generated_but_not_that_of_another_party, php_may_have_an_index_only_for_its_administration,
            django_gets_the_engine_of_its_example_and_its_whole_login_for_redis,
            the_dockerfile_of_a_member_declares_a_server,
            a_start_with_many_migrations_gets_more_time,
            what_only_tests_use_gets_no_secret_and_no_step,
            a_package_of_models_has_the_migrations_of_its_application,
            a_proxy_with_its_own_tls_and_placeholder_hosts_are_named,
            the_command_of_a_compose_service_decides_its_port,
            the_defaults_of_an_image_need_no_servers,
            a_binary_that_no_stage_builds_gets_a_step,
            the_packages_of_a_setup_cfg_are_used,
            settings_that_the_dockerfile_replaces_are_named,
            every_example_of_the_server_may_name_its_address_and_its_volumes,
            the_compose_file_of_another_image_is_no_example,
            a_variant_of_a_compose_file_does_not_displace_its_volume,
            an_internal_address_does_not_become_the_public_one,
            the_step_for_a_proxy_switch_follows_the_value_that_takes_effect,
            a_compose_file_gets_the_address_in_a_variable_with_the_name_of_the_project,
            a_go_binary_that_only_a_script_of_the_image_starts_is_built,
            the_front_end_of_a_copied_binary_is_built_for_a_compose_service,
            a_workspace_whose_pattern_matches_its_top_gets_no_warning,
            the_variable_for_jdbc_has_the_syntax_of_jdbc]))
