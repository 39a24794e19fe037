#!/usr/bin/env python3
"""Creating and checking service files, without a cluster. service_file_test.py PROGRAM [CASE...]."""

import http.server
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
SERVICE = "name: a\nrun: b\n"
JAVA = "java -Dserver.address=$HOST -Dserver.port=$PORT -jar "
START = '{"scripts": {"start": "node x.js"}}'


class Node(http.server.BaseHTTPRequestHandler):
    """Accepts every service file, and records the bytes that it was sent."""

    received: list[bytes] = []

    def do_POST(self) -> None:
        self.received.append(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *args: object) -> None:
        pass


def run(directory: pathlib.Path, *args: str, code: int = 0) -> subprocess.CompletedProcess[str]:
    done = subprocess.run([PROGRAM, *args], cwd=directory, capture_output=True, text=True, timeout=60,
                          env={**os.environ, "FLOTILLA_ADDR": f"127.0.0.1:{SERVER.server_port}"})
    check(done.returncode == code, f"{args} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done


def project(files: dict[str, str | bytes], name: str = "shop") -> pathlib.Path:
    directory = pathlib.Path(tempfile.mkdtemp(dir=HOME)) / name
    directory.mkdir()
    for file, content in files.items():
        (directory / file).write_bytes(content.encode() if isinstance(content, str) else content)
    return directory


def effective(directory: pathlib.Path) -> dict:
    return json.loads(run(directory, "deploy", "--check", "--json").stdout)


def check_commands(rows: list[tuple[dict[str, str | bytes], str, str]]) -> None:
    """Each row has a project's files, the command that init must choose, and a text that init must print."""
    for files, command, message in rows:
        directory = project(files)
        done = run(directory, "init")
        output = done.stdout + done.stderr
        check(message in output and "flotilla deploy" in output, f"{list(files)}: {output}")
        check(effective(directory)["run"] == command, (directory / "flotilla.yaml").read_text())


def init_detects_each_kind_of_project() -> None:
    check_commands([
        ({"package.json": START}, "npm start", "npm install"),
        ({"package.json": '{"main": "web.js"}', "web.js": ""}, "node web.js", "Node.js"),
        ({"requirements.txt": "", "app.py": "app = Flask(__name__)"}, "python3 -m flask --app app.py run --host $HOST --port $PORT", "Python"),
        ({"main.py": "app = FastAPI()"}, "python3 -m uvicorn main:app --host $HOST --port $PORT", "Python"),
        ({"manage.py": ""}, "python3 manage.py runserver --noreload $HOST:$PORT", "Python"),
        ({"server.py": ""}, "python3 server.py", "Python"),
        ({"pom.xml": "", "mvnw": ""}, JAVA + "target/*.jar", "./mvnw package"),
        ({"build.gradle.kts": ""}, JAVA + "build/libs/*.jar", "gradle build"),
        ({"go.mod": "module x", "package.json": START}, "bin/shop", "go build -o bin/shop"),
        ({"Cargo.toml": '[package]\nname = "till" # x\n[lib]\nname = "other"'}, "target/release/till", "cargo build"),
        ({"Cargo.toml": "[package]\nname='till'\n[[bin]]\nname='tilld'"}, "target/release/tilld", "Rust"),
        ({"Procfile": "# web: no\nworker: w\nweb: say 'a: b' #c", "package.json": START}, "say 'a: b' #c", "Procfile"),
        ({}, "./start.sh", "template")])
    site = project({"index.html": ""})
    check("static site" in run(site, "init").stdout and effective(site)["static"]["spa"] is False, effective(site))
    worker = project({"Procfile": "release: migrate\nworker: work"})
    run(worker, "init")
    check((effective(worker)["run"], effective(worker)["listen"]) == ("work", "none"), effective(worker))


def init_suggests_build_beside_a_dockerfile() -> None:
    alone, beside = project({"Dockerfile": "FROM scratch"}), project({"Dockerfile": "FROM scratch", "package.json": START})
    check("Dockerfile" in run(alone, "init").stdout and effective(alone)["build"]["context"] == ".", effective(alone))
    check('"build: ."' in run(beside, "init").stdout and effective(beside)["run"] == "npm start", effective(beside))


def init_reads_files_as_editors_save_them() -> None:
    check_commands([
        ({"package.json": "\ufeff" + START + "\r\n"}, "npm start", "Node.js"),
        ({"package.json": START.encode("utf-16")}, "npm start", "Node.js"),
        ({"Procfile": "\ufeffweb:\tserve é \r\nworker: w\r\n"}, "serve é", "Procfile"),
        ({"Procfile": "worker: w\rweb: serve\r"}, "serve", "Procfile"),
        ({"Cargo.toml": '\ufeff[package]\r\nname = "till"\r\n'}, "target/release/till", "Rust"),
        ({"Procfile": "", "Cargo.toml": ""}, "target/release/shop", "Rust"),
        ({"package.json": "", "index.js": ""}, "node index.js", "Node.js"),
        ({"package.json": "{", "index.js": ""}, "node index.js", "cannot use package.json"),
        ({"package.json": " " * (5 << 20) + START}, "./start.sh", "cannot use package.json"),
        ({"Procfile": "web: " + "x" * 5000}, "./start.sh", "the command is too long")])


def init_derives_a_valid_name() -> None:
    for folder, name in [("My_Shop v2!", "my-shop-v2"), ("商店", "app"), ("null", "null"), ("a" * 62 + "-bc", "a" * 62)]:
        directory = project({}, folder)
        run(directory.parent, "init", folder)
        check(effective(directory)["name"] == name, effective(directory))


def init_never_overwrites() -> None:
    directory = project({"flotilla.yaml": "mine"})
    check("already exists" in run(directory, "init", code=1).stderr, "the error does not name the cause")
    check((directory / "flotilla.yaml").read_text() == "mine", "the file was changed")
    linked = project({})
    (linked / "flotilla.yaml").symlink_to("elsewhere")
    run(linked, "init", code=1)
    check(not (linked / "elsewhere").exists(), "the link was followed")
    check("cannot create" in run(linked, "init", "missing", code=1).stderr, "a missing directory is not reported")


def keys_of_other_tools_get_a_hint() -> None:
    for line, hint in [("replicas: 3", '"scale"'), ("command: [a]", '"run"'), ("resources: {}", '"limit"'), ("containers: []", '"image"'),
                       ("environment: {}", '"env"'), ("ports: ['80:80']", '"route"'), ("healthcheck: {}", '"health"'),
                       ("depends_on: [db]", '"needs"'), ("scale: {maxReplicas: 2}", '"scale.max"'),
                       ("scale: {stabilisation_window: 1s}", '"stabilization_window"')]:
        error = run(project({"flotilla.yaml": SERVICE + line}), "deploy", "--check", code=1).stderr
        check("line 3" in error and hint in error, error)
    check(effective(project({"flotilla.yaml": SERVICE + "env: {image: x}"}))["env"] == {"image": "x"}, "a variable is taken for a key")


def the_stabilization_window_is_sent_under_its_released_name() -> None:
    text = SERVICE + "# stabilization_window\r\nenv: {stabilization_window: é}\r\nscale: {%s: 20s}\r\n"
    for key, encoding in [("stabilization_window", "utf-8"), ("Stabilization-Window", "utf-16"), ("patience", "utf-8")]:
        directory = project({"flotilla.yaml": (text % key).encode(encoding)})
        check(effective(directory)["scale"]["patience"] == "20s", effective(directory))
        check(Node.received[-1].decode() == text % "patience", Node.received[-1])
        check("  stabilization_window: 20s\n" in run(directory, "deploy", "--check").stdout, "--check does not print the standard name")


CASES = [init_suggests_build_beside_a_dockerfile,
         init_detects_each_kind_of_project, init_reads_files_as_editors_save_them, init_derives_a_valid_name, init_never_overwrites,
         keys_of_other_tools_get_a_hint, the_stabilization_window_is_sent_under_its_released_name]

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as HOME, http.server.HTTPServer(("127.0.0.1", 0), Node) as SERVER:
        threading.Thread(target=SERVER.serve_forever, daemon=True).start()
        status = run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
        SERVER.shutdown()
    sys.exit(status)
