#!/usr/bin/env python3
"""What flotilla init writes for Go, and the rules for all languages. init_go_test.py PROGRAM [CASE...]."""

import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from presets import write_helpers  # noqa: E402
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
BINARY = ".flotilla/build/server-$(uname -m)"
PREPARE = "go run .flotilla/prepare.go "
MODULE = {"go.mod": "module example.com/shop\n"}
SPRING_POM = "<project><parent><groupId>org.springframework.boot</groupId></parent></project>"
LISTEN = 'http.ListenAndServe(":8080", nil)'


def program(*lines: str, top: str = "") -> str:
    return f"package main\n{top}\nfunc main() {{\n" + "".join(f"\t{line}\n" for line in lines) + "}\n"


def front_end(folder: str, config: str = "") -> dict[str, str]:
    return {f"{folder}/package.json": '{"scripts": {"build": "vite build"}}', f"{folder}/index.html": "", f"{folder}/vite.config.js": config}


def starts(command: str) -> str:
    return json.dumps({"scripts": {"start": command}})


def commands(*names: str) -> dict[str, str]:
    return {**MODULE, **{f"cmd/{name}/main.go": program(LISTEN) for name in names}}


def write(files: dict[str, str]) -> pathlib.Path:
    directory = pathlib.Path(tempfile.mkdtemp(dir=HOME)) / "shop"
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


def run(directory: pathlib.Path, *command: str, **env: str) -> str:
    done = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.PIPE if "--json" in command else subprocess.STDOUT, text=True,
                          timeout=60, env={**os.environ, **env})
    check(done.returncode == 0, done)
    return done.stdout


def init_in(directory: pathlib.Path, *flags: str) -> tuple[Any, str]:
    """Returns the service file with its defaults, and the report. The port refuses connections, so the check is local."""
    builders = write({"podman": ""})
    (builders / "podman").chmod(0o755)
    report = run(directory, str(PROGRAM), "init", *flags, PATH=str(builders))
    write_helpers(directory)
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        return json.loads(run(directory, str(PROGRAM), "deploy", "--check", "--json", FLOTILLA_ADDR=f"127.0.0.1:{unused.getsockname()[1]}")), report


def init(files: dict[str, str], *flags: str) -> tuple[Any, str]:
    return init_in(write(files), *flags)


def routes(services: Any) -> dict[str, list[str]]:
    return {name: service["route"] for name, service in services.items() if service.get("route")}


def each_command_is_judged_by_the_packages_that_it_imports() -> None:
    file, report = init({**MODULE, "cmd/storefront/main.go": program("web.Start()", top='import "example.com/shop/internal/web"'),
                         "internal/web/web.go": f'func Start() {{\n\tmux := http.NewServeMux()\n\tmux.HandleFunc("GET /healthz", ok)\n\t{LISTEN}\n}}',
                         "services/stock/cmd/main.go": program("grpc.NewServer()", "RegisterHealthServer(s)", 'http.Handle("/metrics", h)', LISTEN),
                         "cmd/mail-worker/main.go": program(), "cmd/export/main.go": program("web.Dump()", top='import "example.com/shop/internal/web"'),
                         "cmd/export/main_test.go": LISTEN})
    services = file["services"]
    check(set(services) == {"storefront", "stock", "mail-worker"} and routes(services) == {"storefront": ["/*"]}, services)
    check(services["storefront"]["health"]["ready"]["get"] == "/healthz" and services["mail-worker"]["listen"] == "none", services)
    check(services["stock"]["protocol"] == "h2" and services["stock"]["prepare"] == [PREPARE + "./services/stock/cmd grpc"], services)
    check("not deployed: cmd/export." in report and "Install Go" in report and "--entry" not in report, report)


def a_route_below_a_prefix_is_no_probe() -> None:
    service = init({**MODULE, "main.go": program("r := gin.Default()", 'add(r.Group("/v1"))', top='func add(r *gin.RouterGroup) {\n\tr.GET("/health", ok)\n}')})[0]
    check("/health" not in json.dumps(service), service)


def the_modules_of_a_go_workspace_are_services() -> None:
    services = init({"go.work": "go 1.22\nuse (\n\t.\n\t./apps/store/api // the entry point\n\t./billing\n\t./shared\n)\n", **MODULE, "doc.go": "package shop",
                     **{f"{name}/go.mod": "" for name in ("apps/store/api", "billing", "shared")}, "shared/a.go": "package shared",
                     "apps/store/api/main.go": program(LISTEN), "billing/main.go": program(LISTEN)})[0]["services"]
    check(set(services) == {"api", "billing"} and routes(services) == {"api": ["/*"]}, services)


def the_subcommand_of_the_server_is_passed() -> None:
    service = init({**MODULE, "main.go": program(top='var rootCmd = &cobra.Command{\n\tUse: "shop",\n}\nvar cmd = &cobra.Command{\n\tUse: "serve",\n}')})[0]
    check(service["run"] == BINARY + " serve", service)


def an_embedded_front_end_is_built_first() -> None:
    served = {**MODULE, "main.go": program('http.Dir("./web/dist")'), **front_end("web")}
    for files, last in [({**MODULE, "main.go": program(), "web/embed.go": "package web\n//go:embed all:dist\n", **front_end("web")}, "cd web && npm run build"),
                        ({**MODULE, "main.go": program(top="//go:embed static/*"), **front_end("ui", "outDir: '../static'")}, "cd ui && npm run build"),
                        ({"api/go.mod": "", "api/main.go": program(top="//go:embed ui/dist"), **front_end("api/ui")}, "cd api/ui && npm run build"),
                        (served, "cd web && npm run build"),
                        ({"backend/go.mod": "", "backend/main.go": program(top="//go:embed dist"), **front_end("frontend")},
                         "mkdir -p backend/dist && cp -R frontend/dist/. backend/dist")]:
        service = init(files)[0]
        check(service["prepare"][-2] == last and PREPARE in service["prepare"][-1], service)
    check("web/dist" in init(served)[0]["include"], "git ignores the output, so it would not be uploaded")


def a_front_end_reaches_its_back_end() -> None:
    site = {**front_end("frontend"), "frontend/src/api.ts": 'const base = import.meta.env.VITE_API_URL || "http://localhost:8080/api"'}
    for folder, name in [("backend/", "backend"), ("", "shop")]:
        services = init({folder + "go.mod": "", folder + "main.go": program('r.Group("/api")'), **site}, "--host", "shop.example")[0]["services"]
        check(routes(services) == {"frontend": ["shop.example/*"], name: ["shop.example/api/*"]}, services)
        check(services["frontend"]["prepare"][-1].startswith("export VITE_API_URL=https://shop.example/api && "), services)
    proxies = "proxy: {\n'/api/v1': {\ntarget: a },\n'/socket.io': 'http://a' }"
    services = init({"server/go.mod": "", "server/main.go": program(), **front_end("client", proxies)})[0]["services"]
    check(services["server"]["route"] == ["/api/*", "/socket.io/*"], services)


def a_connection_string_gets_the_added_database() -> None:
    service, report = init({"go.mod": "require github.com/lib/pq v1.10.9 // indirect", "main.go": program('os.Getenv("DB_DSN")', top='import _ "github.com/lib/pq"')})
    check("flotilla add postgres" in report and service["env"]["DB_DSN"].startswith("postgres://") and service["env"]["PGSSLMODE"] == "disable", service)
    service = init({"go.mod": "require github.com/lib/pq v1.12.3", "main.go": program(top='import _ "github.com/lib/pq"')})[0]
    check(service["env"].get("PGSSLMODE") == "prefer", service)


def the_binary_that_a_dockerfile_copies_is_built_first() -> None:
    files = {**MODULE, "main.go": program(LISTEN), "views/a.html": ""}
    service = init({**files, "Dockerfile": 'FROM scratch\nCOPY views /views\nCOPY bin/shop /app\nENTRYPOINT ["/app"]'})[0]
    check(len(service["prepare"]) == 1 and service["prepare"][0].endswith("go build -o bin/shop .") and service["port"] == 8080, service)
    check(not init({**files, "Dockerfile": 'FROM golang\nCOPY . .\nRUN go build\nCMD ["./shop"]'})[0].get("prepare"), "the image builds the binary itself")


def a_program_that_writes_beside_its_code_runs_in_a_copy() -> None:
    node = {"package.json": '{"main": "src/a.js", "dependencies": {"better-sqlite3": "*"}}'}
    for files in [{**MODULE, "main.go": program('gorm.Open("sqlite3", "gorm.db")')}, {**MODULE, "main.go": program('os.WriteFile(name + ".md")')},
                  {**node, "src/a.js": "open(path.join(options.directory, 'a.db'))"}]:
        service = init(files)[0]
        check("keep.sh . flotilla-data/app && " in service["run"] and service["volumes"] == ["shop-data:flotilla-data"], service)
    service = init({"package.json": '{"main": "a.js"}', "a.js": "", "scripts/icons.js": "writeFileSync(icon)"})[0]
    check(not service.get("volumes"), service)


def a_sqlite_file_outlasts_its_instance() -> None:
    directory = write({"server.py": 'import sqlite3\ndb = sqlite3.connect("data/visits.db", isolation_level=None)\ndb.execute("pragma journal_mode=wal")\n'
                                    'db.execute("create table if not exists t(a)")\ndb.execute("insert into t values(1)")\n'
                                    'print(db.execute("select count(*) from t").fetchone()[0], open("page.html").read())', "page.html": "a page"})
    command = init_in(directory)[0]["run"]
    states = [tempfile.mkdtemp(dir=HOME) for _ in range(2)]
    for count, state in enumerate([*states, states[1]], 1):
        check(run(directory, "sh", "-c", command, STATE_DIRECTORY=state) == f"{count} a page\n", count)
    check((directory / "flotilla-data/app/data/visits.db").exists() and not (directory / "data").exists(), "the database is not on the volume")


def a_mounted_volume_is_not_copied_with_the_release() -> str | None:
    if subprocess.run(["unshare", "-rm", "true"], capture_output=True).returncode != 0:
        return "needs mount namespaces"
    directory = write({"server.py": 'import sqlite3\nsqlite3.connect("visits.db")\nopen("public/uploads/photo", "w")', "public/uploads/.keep": ""})
    command = init_in(directory)[0]["run"]
    volume = pathlib.Path(tempfile.mkdtemp(dir=HOME))
    run(directory, "unshare", "-rm", "sh", "-c", f"mount --bind {volume} public/uploads && {command}", STATE_DIRECTORY=tempfile.mkdtemp(dir=HOME))
    check((volume / "photo").exists(), "the upload is not on its volume")
    return None


def a_fixed_host_gets_its_server_from_the_compose_file() -> None:
    compose = "services:\n  db:\n    image: postgres:15\n    environment:\n      - POSTGRES_PASSWORD=a\n  cache:\n    image: redis\n"
    file, report = init({"go.mod": "require github.com/jackc/pgx v1", "main.go": program('open("postgres://postgres:a@db/postgres")'), "compose.yaml": compose})
    services = file["services"]
    check(set(services) == {"db", "shop"} and services["db"]["env"]["POSTGRES_PASSWORD"] == "a" and services["shop"]["after"] == ["db"], services)
    check("flotilla add" not in report and "replace it with a secret" in report and routes(services) == {"shop": ["/*"]}, report)
    files = {**MODULE, "main.go": program('open("postgres://postgres:a@db/postgres")')}
    aliased = "x-shared: &shared {POSTGRES_PASSWORD: a}\n" + compose.replace("\n      - POSTGRES_PASSWORD=a", " *shared")
    check(init({**files, "compose.yaml": aliased})[0]["services"]["db"]["env"]["POSTGRES_PASSWORD"] == "a", "an alias is lost")
    check("compose.yaml: it is indented with tabs" in init({**files, "compose.yaml": compose.replace("    ", "\t")})[1], "tabs get no warning")


def a_service_in_another_language_is_connected_or_reported() -> None:
    files = {"src/frontend/go.mod": "", "src/frontend/main.go": program('get("CART_ADDR", "DISABLE_PROFILER")'), "src/loadgenerator/Dockerfile": "",
             "src/cart/cart.csproj": "", "src/cart/Dockerfile": "EXPOSE 7070", "src/cart/Startup.cs": "services.AddGrpc();",
             "k8s/frontend.yaml": "spec:\n  containers:\n  - env:\n    - name: DISABLE_PROFILER\n      value: '1'\n"}
    services = init(files)[0]["services"]
    check(set(services) == {"frontend", "cart"} and services["cart"]["protocol"] == "h2" and services["frontend"]["after"] == ["cart"], services)
    check(services["frontend"]["env"]["DISABLE_PROFILER"] == "1", services)
    check("reads CART_ADDR, but cart is not deployed" in init(files, "--no-dockerfile")[1], "the missing service is not reported")


def a_single_application_keeps_its_kind_and_the_name_of_its_directory() -> None:
    site = {"index.html": ""}
    for files, expected in (({"pom.xml": SPRING_POM, "src/main/resources/application.properties": "spring.application.name=demo"}, "app.jar"),
                            ({"backend/requirements.txt": "", "backend/main.py": "def build():\n    return FastAPI()\napp = build()"}, "uvicorn"),
                            ({**commands("a"), "Procfile": "web: sh run.sh", "run.sh": ""}, "sh run.sh"),
                            ({**commands("a", "b"), "Dockerfile": "EXPOSE 81"}, '"port": 81'),
                            ({**site, "Gemfile": ""}, '"static"'),
                            ({**site, "package.json": '{"scripts": {"build": "tailwindcss -o a.css"}}'}, '"static"'),
                            ({"Gemfile": "", "package.json": starts("next start")}, "next start"),
                            ({"package.json": starts("node a.js"), "mock/a.py": "app = Flask(__name__)"}, "node a.js"),
                            ({"package.json": starts("concurrently 'node a.js' 'node b.js'")}, "node b.js"),
                            ({"package.json": "{}", "index.js": "", "requirements.txt": ""}, "node index.js"),
                            ({"package.json": '{"dependencies": {"a": "1"}}', "main.py": ""}, "python3 main.py")):
        file = init(files)[0]
        check(file.get("name") == "shop" and expected in json.dumps(file), (files, file))


def internal_services_and_paths_get_no_route() -> None:
    for names, entry in ((("admin-web", "store"), "store"), (("shop", "stock"), "shop"), (("api", "server"), "server")):
        check(list(routes(init(commands(*names))[0]["services"])) == [entry], names)
    file = init({"package.json": '{"dependencies": {"express-prom-bundle": "1"}}', "index.js": ""})[0]
    check(file["private_paths"] == ["/metrics"], file)
    file = init({"pom.xml": SPRING_POM, "Procfile": "web: sh run.sh",
                 "src/main/resources/application.properties": "server.servlet.context-path=/a\nspring.h2.console.enabled=true"})[0]
    check({"/a/actuator", "/a/h2-console"} <= set(file["private_paths"]), file)


def a_site_does_not_serve_keys_or_programs() -> None:
    services = init({"index.html": "", "a.js": 'fetch("/api/a")', "back/go.mod": "", "back/main.go": program('get("/api/a")', LISTEN)})[0]["services"]
    check(routes(services) == {"shop": ["/*"], "back": ["/api/*"]} and {"/back", "*.pem", "*.php"} <= set(services["shop"]["ignore"]), services)
    check("its sources would be public" in init({**front_end("ui", "outDir: '.'"), "back/go.mod": ""})[1], "the sources are served")


def other_data_files_get_a_volume_or_a_step() -> None:
    file = init({"build.gradle": "org.springframework.boot h2", "src/main/resources/application.properties": "spring.datasource.url=jdbc:h2:file:./data/a"})[0]
    check("shop-data" in json.dumps(file["volumes"]), file)
    uploads = {"package.json": starts("node a.js"), "a.js": "multer({dest: 'uploads/'})"}
    check(init(uploads)[0]["volumes"] == ["shop-data:flotilla-data"], "uploads get no volume")
    check("keep.sh" in init({**uploads, "uploads/logo.png": ""})[0]["run"], "uploads beside the project's files get no volume")
    check("its home directory" in init({**MODULE, "main.go": program("os.UserHomeDir()", LISTEN)})[1], "the home directory is not reported")
    check("directory for uploaded files" in init({"app.py": "app = Flask(__name__)\nUPLOAD_FOLDER = find()"})[1], "a computed directory is not reported")
    file, report = init({"db/Dockerfile": "FROM postgres:16", "notes/Dockerfile": "EXPOSE 80", "notes/go.mod": "", "notes/main.go": program("pocketbase.New()"),
                         "web/Dockerfile": "EXPOSE 80", "web/Pipfile": "", "web/manage.py": "setdefault('DJANGO_SETTINGS_MODULE', 'a')", "web/a.py": "MEDIA_ROOT = 'a'"})
    check(set(file["services"]) == {"notes", "web"} and all(text in report for text in ("is a database", "data in pb_data", "volume for MEDIA_ROOT")), report)


def the_port_is_the_one_that_the_final_image_serves() -> None:
    for text in ("FROM node AS dev\nEXPOSE 5173\nFROM a\nEXPOSE 81", "EXPOSE 53/udp 81/tcp", "EXPOSE 9229 81", "ARG PORT=81\nEXPOSE ${PORT}"):
        check(init({"Dockerfile": text})[0]["port"] == 81, text)


def a_line_separator_in_a_command_adds_no_key() -> None:
    for separator in "\x85\u2028\u2029":
        file = init({"pom.xml": SPRING_POM, "Procfile": f"web: java -jar target/a.jar a{separator}exclusive: true"})[0]
        check(not file["exclusive"] and file["run"].endswith("exclusive: true"), file)


def minified_code_and_braces_in_names_do_not_stall_the_search() -> None:
    init({**commands("a"), "{a,b}" * 40 + ".go": ""})
    init({"package.json": starts("node a.js"), "a.min.js": 'open("sqlite:a.db"),resolve(a),' * 100_000})


def a_procfile_may_name_a_module_with_a_dot() -> None:
    file = init({"go.mod": "module shop.example/v2\n", "main.go": program(LISTEN), "Procfile": "web: shop.example -v"})[0]
    check(file["run"] == f"{BINARY} -v", file)


def variables_get_the_prefix_the_migrations_and_the_public_address() -> None:
    files = {"go.mod": "require github.com/jackc/pgx v1", "main.go": program(
        'viper.SetEnvPrefix("shop")', 'get("DATABASE_URL")', 'get("SITE_URL", "http://localhost:8080/")', 'get("MAIL_URL", "http://localhost:1")')}
    env = init(files, "--host", "shop.example.com")[0]["env"]
    check(env["SHOP_DATABASE_URL"].startswith("postgres://") and env["SITE_URL"] == "https://shop.example.com/" and "MAIL_URL" not in env, env)
    file, report = init({**files, "main.go": program('get("RUN_MIGRATIONS")', 'get("SITE_URL", "http://localhost")')})
    check(file["env"]["RUN_MIGRATIONS"] == "true" and "Set SITE_URL" in report, (file, report))


def missing_graphql_code_is_generated() -> None:
    files = {"go.mod": "module shop\nrequire github.com/99designs/gqlgen v0.17.1\n", "main.go": program(LISTEN), "gqlgen.yml": "exec: {filename: gen/a.go}"}
    check(init(files)[0]["prepare"][0] == "go run github.com/99designs/gqlgen@v0.17.1 generate", files)
    check("gqlgen" not in str(init({**files, "gen/a.go": "package gen"})[0]), files)


CASES = [missing_graphql_code_is_generated,
         a_procfile_may_name_a_module_with_a_dot, variables_get_the_prefix_the_migrations_and_the_public_address,
         a_line_separator_in_a_command_adds_no_key,
         a_single_application_keeps_its_kind_and_the_name_of_its_directory, internal_services_and_paths_get_no_route, a_site_does_not_serve_keys_or_programs,
         other_data_files_get_a_volume_or_a_step, the_port_is_the_one_that_the_final_image_serves, minified_code_and_braces_in_names_do_not_stall_the_search,
         each_command_is_judged_by_the_packages_that_it_imports, a_route_below_a_prefix_is_no_probe, the_modules_of_a_go_workspace_are_services,
         the_subcommand_of_the_server_is_passed, an_embedded_front_end_is_built_first, a_front_end_reaches_its_back_end, a_connection_string_gets_the_added_database,
         the_binary_that_a_dockerfile_copies_is_built_first, a_program_that_writes_beside_its_code_runs_in_a_copy,
         a_sqlite_file_outlasts_its_instance,
         a_mounted_volume_is_not_copied_with_the_release,
         a_fixed_host_gets_its_server_from_the_compose_file, a_service_in_another_language_is_connected_or_reported]

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as HOME:
        status = run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
    sys.exit(status)
