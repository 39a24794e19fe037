#!/usr/bin/env python3
"""What flotilla init writes for Go, for data files and for several services. init_go_test.py PROGRAM [CASE...]."""

import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
BINARY = ".flotilla/build/server-$(uname -m)"
PREPARE = "go run .flotilla/prepare.go "
MODULE = {"go.mod": "module example.com/shop\n"}
LISTEN = 'http.ListenAndServe(":8080", nil)'


def program(*lines: str, top: str = "") -> str:
    return f"package main\n{top}\nfunc main() {{\n" + "".join(f"\t{line}\n" for line in lines) + "}\n"


def front_end(folder: str, config: str = "") -> dict[str, str]:
    return {f"{folder}/package.json": '{"scripts": {"build": "vite build"}}', f"{folder}/index.html": "", f"{folder}/vite.config.js": config}


def write(files: dict[str, str]) -> pathlib.Path:
    directory = pathlib.Path(tempfile.mkdtemp(dir=HOME)) / "shop"
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


def run(directory: pathlib.Path, *command: str, **env: str) -> str:
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=60, env={**os.environ, **env})
    check(done.returncode == 0, done)
    return done.stdout


def init_in(directory: pathlib.Path, *flags: str) -> tuple[Any, str]:
    """Returns the service file with its defaults, and the report. The port refuses connections, so the check is local."""
    builders = write({"podman": ""})
    (builders / "podman").chmod(0o755)
    report = run(directory, str(PROGRAM), "init", *flags, PATH=str(builders))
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


def the_binary_that_a_dockerfile_copies_is_built_first() -> None:
    files = {**MODULE, "main.go": program(LISTEN), "views/a.html": ""}
    service = init({**files, "Dockerfile": 'FROM scratch\nCOPY views /views\nCOPY bin/shop /app\nENTRYPOINT ["/app"]'})[0]
    check(len(service["prepare"]) == 1 and service["prepare"][0].endswith("go build -o bin/shop .") and service["port"] == 8080, service)
    check(not init({**files, "Dockerfile": 'FROM golang\nCOPY . .\nRUN go build\nCMD ["./shop"]'})[0].get("prepare"), "the image builds the binary itself")


def a_sqlite_file_gets_a_volume_or_a_step() -> None:
    node = {"package.json": '{"main": "src/a.js", "dependencies": {"better-sqlite3": "*"}}'}
    for files, path in [({**MODULE, "main.go": program('gorm.Open("sqlite3", "./../gorm.db")')}, "./../gorm.db"),
                        ({**node, "src/a.js": "open(path.join(__dirname, '..', 'data', 'shop.sqlite'))"}, "src/./../data/shop.sqlite")]:
        service = init(files)[0]
        check(f"sqlite.sh {path} && " in service["run"] and service["volumes"] == ["shop-data:.flotilla/data"], service)
    service, report = init({**node, "src/a.js": "open(path.join(options.directory, 'a.db'))"})
    check(not service.get("volumes") and "its file has no volume yet" in report, report)


def a_sqlite_file_outlasts_its_instance() -> None:
    directory = write({"server.py": 'import sqlite3\ndb = sqlite3.connect("data/visits.db", isolation_level=None)\ndb.execute("pragma journal_mode=wal")\n'
                                    'db.execute("create table if not exists t(a)")\ndb.execute("insert into t values(1)")\n'
                                    'print(db.execute("select count(*) from t").fetchone()[0], open("page.html").read())', "page.html": "a page"})
    command = init_in(directory)[0]["run"]
    states = [tempfile.mkdtemp(dir=HOME) for _ in range(2)]
    for count, state in enumerate([*states, states[1]], 1):
        check(run(directory, "sh", "-c", command, STATE_DIRECTORY=state) == f"{count} a page\n", count)
    check((directory / ".flotilla/data/data/visits.db").exists() and not (directory / "data").exists(), "the database is not on the volume")


def a_fixed_host_gets_its_server_from_the_compose_file() -> None:
    compose = "services:\n  db:\n    image: postgres:15\n    environment:\n      - POSTGRES_PASSWORD=a\n  cache:\n    image: redis\n"
    file, report = init({"go.mod": "require github.com/jackc/pgx v1", "main.go": program('open("postgres://postgres:a@db/postgres")'), "compose.yaml": compose})
    services = file["services"]
    check(set(services) == {"db", "shop"} and services["db"]["env"]["POSTGRES_PASSWORD"] == "a" and services["shop"]["after"] == ["db"], services)
    check("flotilla add" not in report and routes(services) == {"shop": ["/*"]}, report)


def a_service_in_another_language_is_connected_or_reported() -> None:
    files = {"src/frontend/go.mod": "", "src/frontend/main.go": program('get("CART_ADDR", "DISABLE_PROFILER")'), "src/loadgenerator/Dockerfile": "",
             "src/cart/cart.csproj": "", "src/cart/Dockerfile": "EXPOSE 7070", "src/cart/Startup.cs": "services.AddGrpc();",
             "k8s/frontend.yaml": "spec:\n  containers:\n  - env:\n    - name: DISABLE_PROFILER\n      value: '1'\n"}
    services = init(files)[0]["services"]
    check(set(services) == {"frontend", "cart"} and services["cart"]["protocol"] == "h2" and services["frontend"]["after"] == ["cart"], services)
    check(services["frontend"]["env"]["DISABLE_PROFILER"] == "1", services)
    check("reads CART_ADDR, but cart is not deployed" in init(files, "--no-dockerfile")[1], "the missing service is not reported")


CASES = [each_command_is_judged_by_the_packages_that_it_imports, a_route_below_a_prefix_is_no_probe, the_modules_of_a_go_workspace_are_services,
         the_subcommand_of_the_server_is_passed, an_embedded_front_end_is_built_first, a_front_end_reaches_its_back_end, a_connection_string_gets_the_added_database,
         the_binary_that_a_dockerfile_copies_is_built_first, a_sqlite_file_gets_a_volume_or_a_step, a_sqlite_file_outlasts_its_instance,
         a_fixed_host_gets_its_server_from_the_compose_file, a_service_in_another_language_is_connected_or_reported]

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as HOME:
        status = run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
    sys.exit(status)
