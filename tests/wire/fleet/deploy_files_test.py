#!/usr/bin/env python3
"""Files with several services, env_file, and what deploy uploads. deploy_files_test.py PROGRAM [CASE...]."""

import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
from fleet_rig import AT_ONCE, RUN, Fleet  # noqa: E402
from rig import Ports, ask, check, run_cases, until_accepted, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
WORKER = {"run": "exec sleep 600", "listen": "none", "rollout": AT_ONCE}
ONE = "name: a\nrun: b\nenv_file: vars\n"
fleet = None


def project(files: dict) -> pathlib.Path:
    directory = pathlib.Path(tempfile.mkdtemp(dir=fleet.root))
    write(directory, files)
    return directory


def write(directory: pathlib.Path, files: dict) -> None:
    for name, content in files.items():
        content = json.dumps(content) if isinstance(content, dict) else content
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content.encode() if isinstance(content, str) else content)


def command(directory: pathlib.Path, *args: str) -> list:
    return [PROGRAM, "deploy", directory, *args, "--addr", f"127.0.0.1:{fleet.any().http}", "--timeout", "60"]


def deploy(directory: pathlib.Path, *args: str, code: int = 0) -> subprocess.CompletedProcess:
    done = until_accepted("deploy", lambda: subprocess.run(command(directory, *args), capture_output=True, text=True, timeout=180),
                          lambda done: done.stderr if "responded with 50" in done.stderr else "", 120)
    check(done.returncode == code, f"deploy {args} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done


def deployed() -> set:
    return {service["name"] for service in fleet.order("GET", "services")["services"]}


def services_start_in_order_and_a_failure_stops_only_those_after_it() -> None:
    directory = project({"flotilla.yaml": {"services": {
        "web": {**WORKER, "after": ["migrate"]},
        "migrate": {"run": "echo migrated", "job": {}, "after": "db"},
        "db": {"run": RUN, "rollout": AT_ONCE},
        "seed": {"run": "exit 3", "job": {"retries": 0}},
        "report": {**WORKER, "after": "db, seed"},
        "mail": {**WORKER, "after": "report"},
        "backup": {"run": "true", "job": {}}}}})
    out = deploy(directory, code=1).stdout
    steps = [out.index(text) for text in ("db: release 1 is stable", "migrate: release 1\n", "migrate: run 1 succeeded", "web: release 1\n")]
    check(steps == sorted(steps), out)
    check("report: not deployed, because seed failed" in out and "4 of 7 services deployed; FAILED: seed" in out, out)
    check("backup: run" not in out and not deployed() & {"report", "mail"}, out)

    results = json.loads(deploy(directory, "--only", "migrate,web,mail", "--json").stdout)["services"]
    check({name: (one["result"], one["new"]) for name, one in results.items()} ==
          {"web": ("succeeded", False), "migrate": ("succeeded", False), "mail": ("succeeded", True)}, results)
    check(results["migrate"]["run"]["number"] == 2 and results["web"]["rollout"]["phase"] == "stable", results)


def nothing_waits_for_a_monitoring_period_or_an_unrelated_canary() -> None:
    def file(version: str) -> dict:
        usual = {"run": RUN, "env": {"VERSION": version}}
        return {"flotilla.yaml": {"services": {"canary": {**usual, "rollout": {**AT_ONCE, "steps": ["10% for 1h"]}},
                                               "watched": {**usual, "rollout": {**AT_ONCE, "watch": "1h"}},
                                               "last": {**WORKER, "env": usual["env"], "after": "watched"}}}}

    directory = project(file("1"))
    deploy(directory)
    write(directory, file("2"))
    with subprocess.Popen(command(directory), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as running:
        try:
            fleet.wait("last", "release 2 is stable", lambda service: service["stable"] == 2)
            for name, phase in [("canary", "canary"), ("watched", "watching")]:
                fleet.wait(name, phase, lambda service, phase=phase: service["release"]["phase"] == phase)
                check(running.poll() is None, "deploy did not wait for the rollouts")
                fleet.order("POST", f"services/{name}/promote")
            out = running.communicate(timeout=120)[0]
        finally:
            running.kill()
    check(running.returncode == 0 and "3 of 3 services deployed" in out, out)


def an_unchanged_service_is_awaited_until_it_is_ready() -> None:
    directory = project({"up": ""})
    directory.chmod(0o755)
    services = {"store": {"run": f"while [ ! -e {directory}/up ]; do sleep 0.1; done; {RUN}", "rollout": AT_ONCE},
                "shop": {**WORKER, "after": "store"}}
    write(directory, {"flotilla.yaml": {"services": services}})
    deploy(directory, "--only", "store")
    fleet.order("POST", "services/store/stop")
    fleet.wait("store", "it has stopped", lambda service: service["alive"] == 0)
    (directory / "up").unlink()
    for is_interrupted in (True, False):
        with subprocess.Popen(command(directory), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as running:
            try:
                check(any("store: waiting for a ready instance" in line for line in running.stdout), "deploy did not wait")
                check("shop" not in deployed(), "shop was deployed too early")
                running.send_signal(signal.SIGTERM) if is_interrupted else write(directory, {"up": ""})
                error = running.communicate(timeout=120)[1]
            finally:
                running.kill()
        check("not deployed: shop;" in error if is_interrupted else running.returncode == 0, error)
    fleet.order("POST", "services/store/scale", {"count": 0})
    done = subprocess.run([*command(directory)[:-1], "2"], capture_output=True, text=True, timeout=120)
    check(done.returncode == 1 and "shop: not deployed, because store failed" in done.stdout, done)
    fleet.remove("store", "shop")


def a_mistake_in_any_service_deploys_none() -> None:
    start = "services:\n  first:\n    run: sleep 600\n  second:\n    run: x\n"
    for rest, message in [("    scale: many", "service second: line 6, column 12"), ("    after: frist", 'did you mean "first"'),
                          ("    after: third\n  third: {run: x, after: [first, second]}", "cycle"), ("    after: second", "second -> second"),
                          ("    name: other", "line 6"), ("  first: {run: y}", "line 6, column 3"), ("  Third: {run: y}", "a name must"),
                          ("  third:", "line 6"), ("version: '3'", "import compose"), ("  third: {dir: .}", "service third: line 6"),
                          ("    after: {first: 1}", "list of strings"), ("    env_file: missing", "line 6 of"), ("    dir: missing", "cannot pack"),
                          ("    env: {A: 'secret:not/set'}", "not/set")]:
        error = deploy(project({"flotilla.yaml": start + rest}), code=1).stderr
        check(message in error and "second --help" not in error, f"{rest}: {error}")
    check('no service "third"' in deploy(project({"flotilla.yaml": start}), "--only", "third", code=2).stderr, "--only takes any name")
    check("name of the built image" in deploy(project({"flotilla.yaml": "name: first\nbuild: .\nimage: oci:out:1"}), code=1).stderr, "it builds")
    check('"services"' in deploy(project({"flotilla.yaml": "name: first\nrun: x\nafter: db"}), code=1).stderr, "after is ignored")
    check("first" not in deployed(), "a service was deployed")


def check_needs_no_node_and_prints_a_file_that_means_the_same() -> None:
    def checked(directory: pathlib.Path, *args: str) -> str:
        done = subprocess.run([PROGRAM, "deploy", "--check", *args, "--addr", f"127.0.0.1:{unused.first}"], cwd=directory, capture_output=True,
                              text=True, timeout=60, env={**os.environ, "PATH": "/nonexistent"})
        check(done.returncode == 0 and done.stderr.count("only checked locally") == 1, done.stderr)
        return done.stdout

    unused = Ports()
    directory = project({"vars": "A='x: #y'", "flotilla.yaml": "services:\n  db: {image: 'postgres:16'}\n  web: {run: x, after: db, env_file: vars}"})
    first = json.loads(checked(directory, "--json"))
    check(first["services"]["web"]["after"] == ["db"] and first["services"]["web"]["env"] == {"A": "x: #y"}, first)
    check(json.loads(checked(project({"flotilla.yaml": checked(directory)}), "--json")) == first, checked(directory))


def a_service_is_the_same_release_alone_and_among_several() -> None:
    keys = {**WORKER, "ignore": ["a,b"], "tags": [], "limit": {"cpu": "1m", "memory": "65.5MiB"}, "stop": {"grace": "1.25s"},
            "scale": {"stabilization_window": "7s"}, "env": {"A": "\x7f\x85\u2028\ufeff é\t\"\\", "B": None, "C": ""}}
    deploy(project({"flotilla.yaml": {"name": "same", **keys}}))
    check("no changes" in deploy(project({"flotilla.yaml": {"services": {"same": keys}}})).stdout, "a new release was made")


def env_files_are_read_as_people_write_them() -> None:
    text = ("# comment\n\nPLAIN=a b  # comment\n  export SPACED = x\nEMPTY=\nNOTE= # none\nCOLOR=#fff\nURL=http://h/?a=b#c\nCOLON: v\n"
            "SINGLE='$PLAIN \\n # é😀'\nDOUBLE=\"a\\n\\\"b\\\" \\$PLAIN C:\\x\" # comment\nLINES=\"one\ntwo\"\n"
            "BUILT=${SPACED}/$SPACED/${UNSET:-d}/pa$$word\nWINS=file\nLATER=first\nPORT=3000")
    expected = {"PLAIN": "a b", "SPACED": "x", "EMPTY": "", "NOTE": "", "COLOR": "#fff", "URL": "http://h/?a=b#c", "COLON": "v",
                "SINGLE": "$PLAIN \\n # é😀", "DOUBLE": 'a\n"b" $PLAIN C:\\x', "LINES": "one\ntwo", "BUILT": "x/x/d/pa$$word", "WINS": "env",
                "LATER": "first second"}
    for content in [text, "\ufeff" + text.replace("\n", "\r\n") + "\r\n", text.replace("\n", "\r"), text.encode("utf-16")]:
        done = deploy(project({"flotilla.yaml": "name: a\nrun: b\nenv: {WINS: env}\nenv_file: [vars, more]", "vars": content,
                               "more": "LATER=${LATER} second"}), "--check", "--json")
        check(json.loads(done.stdout)["env"] == expected and "PORT in env_file is ignored" in done.stderr, done.stdout[:900] + done.stderr)
    for line, message in [("hush", "NAME=VALUE"), ("1A=hush", "NAME=VALUE"), ('A="hush\nB=1', "closing quote"), ("A='hush'x", "after the closing"),
                          ("A=hush${UNSET}", "${UNSET} is not set"), ("A=hush${A:?x}", "${NAME:-default}"), ("A=" + "hush" * 33000, "130048 bytes"),
                          (b"A=hush\xe9", "UTF-8")]:
        error = deploy(project({"flotilla.yaml": ONE, "vars": b"FINE=1\n" + (line if isinstance(line, bytes) else line.encode())}), code=1).stderr
        check("vars: line 2" in error and message in error and "hush" not in error, error)
    check("the limit is 8192" in deploy(project({"flotilla.yaml": ONE, "vars": "".join(f"A{n}=\n" for n in range(8193))}), code=1).stderr, "no limit")


def only_a_container_takes_dotted_names_from_an_env_file() -> None:
    files = {"vars": "discovery.type=single-node\nx-1.y=2"}
    done = deploy(project({**files, "flotilla.yaml": ONE + "image: search:1"}), "--check", "--json")
    check(json.loads(done.stdout)["env"] == {"discovery.type": "single-node", "x-1.y": "2"}, done)
    check("env_file sets discovery.type" in deploy(project({**files, "flotilla.yaml": ONE}), code=1).stderr, "a process takes the name")


def references_in_env_and_unknown_needs_get_a_warning() -> None:
    error = deploy(project({"flotilla.yaml": {"services": {"users": {"run": "x"}, "shop": {
        "run": "x", "needs": ["users", "usres", "queue:ORDERS"], "env": {"SERVER_PORT": "${PORT}", "PASSWORD": "pa$word"}}}}}), "--check").stderr
    check("env.SERVER_PORT contains $PORT" in error and "PASSWORD contains" not in error, error)
    check(error.count('"needs"') == 1 and '"usres"' in error and 'did you mean "users"' in error, error)


def plain_passwords_get_a_warning() -> None:
    env = {"DB_PASSWORD": "hunter2", "DB_URL": "postgres://shop:hunter2@db/shop", "USE_TOKEN": "false", "JWT_SECRET": "/run/jwt",
           "REPOSITORY": "https://${secret:git-token}@git.example/shop"}
    service = {"name": "shop", "build": {"context": ".", "args": {"NPM_TOKEN": "hunter2"}}, "env": env, "env_file": ".env",
               "generate_secrets": ["git-token"]}
    error = deploy(project({"flotilla.yaml": service, "Dockerfile": "FROM scratch", ".env": "SMTP_PASS=hunter2"}), "--check").stderr
    check("env of shop may have a password in SMTP_PASS, DB_PASSWORD, DB_URL, which" in error, error)
    check("build.args of shop may have a password in NPM_TOKEN, which" in error and "hunter2" not in error, error)


def a_release_shows_its_image_and_hides_its_build_arguments() -> None:
    fleet.deploy("boxed", image="registry.example/shop:7", image_blobs=["ab" * 32, "cd" * 32], place={"require": "disk=none"},
                 build={"args": {"TOKEN": "hush"}})
    fleet.wait("boxed", "has an image", lambda service: service["release"]["image_id"] == "ab" * 32)
    out = subprocess.run([PROGRAM, "why", "boxed", "--addr", f"127.0.0.1:{fleet.any().http}"], capture_output=True, text=True, timeout=60).stdout
    check("image: registry.example/shop:7 (ID abababababab)" in out, out)
    shown = ask(fleet.any().http, "GET", "/v1/fleet/services/boxed/releases/1").json()["file"]
    check(shown["build"]["args"] == {"TOKEN": "***"}, shown)
    fleet.remove("boxed")


def secret_and_git_ignored_files_are_named_and_still_packed() -> None:
    key = "-----BEGIN PRIVATE KEY-----\nmade up\n"
    service = {"name": "leaky", "dir": ".", "run": "true", "job": {}}
    directory = project({"flotilla.yaml": service, ".gitignore": ".env\n*.db\nnode_modules\ndumps/\n", ".env": "A=1", ".env.example": "A=",
                         "tls/server.pem": key, "dev.db": "x", "dumps/a": "x", "dumps/b": "x", "node_modules/p/key.pem": key})
    has_git = shutil.which("git") and subprocess.run(["git", "init", "-q", directory], check=True)
    done = deploy(directory)
    check(": .env, tls/server.pem; " in done.stderr and 'ignore: [".env"]' in done.stderr and "packed 9 files" in done.stdout, done)
    check(not has_git or "git ignores: dev.db, dumps/; " in done.stderr, done.stderr)
    write(directory, {"flotilla.yaml": {**service, "ignore": [".env", "tls/server.pem", "dev.db", "dumps/"]}})
    check("the release includes" not in deploy(directory).stderr, "files that are left out are named")


def gitignore_keeps_secrets_out_and_include_brings_build_output_in() -> None:
    service = {"name": "built", "dir": ".", "run": "find . -type f | sort | xargs echo files", "job": {}, "gitignore": True,
               "include": ["dist/", "target/*.jar", "absent"], "prepare": ["mkdir -p dist", "cp .env dist && echo $FLOTILLA_ARCH | tee dist/a.log"]}
    directory = project({".git/HEAD": "", ".gitignore": "\ufeff.env\r\n/app/dumps/ \r\n", "app/flotilla.yaml": service,
                         "app/.gitignore": "# main.py\ndist\ntarget/\n*.log\n!kept.log\na/**/z\n***/w\n", "app/sub/.gitignore": "/main.py\n!b.log",
                         **{f"app/{name}": "x" for name in (".env", "main.py", "dumps/a", "b.log", "kept.log", "a/z", "a/b/c/z", "a/y", "w",
                                                            "sub/main.py", "sub/b.log", "target/a.jar", "target/classes/a.jar")}}) / "app"
    checked = deploy(directory, "--check")
    check('did not run "prepare": mkdir -p dist' in checked.stderr and not (directory / "dist").exists(), checked)
    done = deploy(directory, "--json")
    check(json.loads(done.stdout) and re.search(r"^(amd|arm)64$", done.stderr, re.M), done)
    check("because of .gitignore: .env, " in done.stderr and '"absent" in "include"' in done.stderr, done.stderr)
    out = subprocess.run([PROGRAM, "job", "run", "built", "--addr", f"127.0.0.1:{fleet.any().http}"], capture_output=True, text=True, timeout=60).stdout
    check("files ./.gitignore ./a/y ./dist/a.log ./flotilla.yaml ./kept.log ./main.py ./sub/.gitignore ./sub/b.log ./target/a.jar\n" in out, out)
    check("mkdir" not in json.dumps(fleet.order("GET", "services/built/releases/1")), "prepare has reached the server")
    write(directory, {"flotilla.yaml": {**service, "name": "broken", "prepare": ["exit 3", "touch later"]}})
    check("exited with code 3; nothing was deployed" in deploy(directory, code=1).stderr, "the failure is not explained")
    check("broken" not in deployed() and not (directory / "later").exists(), "the deployment went on")
    write(directory, {"flotilla.yaml": service, "sub/.gitignore": "main.py".encode("utf-16")})
    check("sub/.gitignore is not UTF-8" in deploy(directory, code=1).stderr, "a file that excludes nothing is accepted")


def a_secret_is_generated_once() -> None:
    file = 'name: keyed\njob: {}\nrun: echo ${#KEY}\nenv: {KEY: "secret:keyed/key"}\ngenerate_secrets: keyed/key\n'
    directory = project({"flotilla.yaml": file})
    deploy(directory, "--check")
    check("generated the secret keyed/key" in deploy(directory).stdout, "--check generated the secret, or deploy did not")
    check("no changes" in deploy(directory).stdout, "the secret has changed")
    check("line 5" in deploy(project({"flotilla.yaml": file.replace("s: keyed/", "s: a b?")}), code=1).stderr, "an invalid path is accepted")


def services_with_the_same_prepare_get_the_same_output() -> None:
    job = {"dir": ".", "run": "test -e dist/a -a ! -e dump", "job": {}, "prepare": "mkdir -p dist && touch dist/a"}
    services = {"lister": {**job, "include": "dist"}, "sharer": job, "loner": {**job, "prepare": "true", "after": "sharer"}}
    done = deploy(project({".gitignore": "dist\ndump", "dump": "x", "flotilla.yaml": {"edition": 2, "project": "builds", "services": services}}))
    check(["loner" in line for line in done.stderr.splitlines() if 'output of "prepare"' in line] == [True], done.stderr)


def two_deployments_from_one_directory_build_one_after_the_other() -> None:
    build = "rm -rf dist && mkdir dist && touch dist/started && until test -e ../finish; do sleep 0.1; done"
    directory = project({"app/flotilla.yaml": {"name": "twice", "dir": ".", "run": "true", "job": {}, "prepare": build}})
    log = directory / "second.log"
    with log.open("w") as errors, subprocess.Popen(command(directory / "app"), stdout=subprocess.DEVNULL) as first:
        try:
            wait_until("the first build runs", (directory / "app/dist/started").exists)
            second = subprocess.Popen(command(directory / "app"), stdout=subprocess.DEVNULL, stderr=errors)
            wait_until("the second deployment waits", lambda: "waiting for another deployment's build" in log.read_text())
        finally:
            (directory / "finish").touch()
    check((first.wait(), second.wait()) == (0, 0), log.read_text())


def gitignore_follows_git_but_not_a_repository_that_ignores_the_project() -> str | None:
    if shutil.which("git") is None:
        return "git is not installed"
    service = {"name": "nested", "dir": ".", "run": "true", "job": {}, "gitignore": True}
    home = project({".gitignore": "*", **{f"code/app/{name}": "x" for name in (".env", "main.py", "mine.py", ".idea/a")},
                    "code/app/flotilla.yaml": service})
    subprocess.run(["git", "init", "-q", home], check=True)
    check("because of .gitignore: .env\n" in deploy(home / "code/app").stderr, "the outer repository excludes too much")
    subprocess.run(["git", "init", "-q", home / "code/app"], check=True)
    write(home, {"code/app/.git/info/exclude": "mine.py\n.idea/"})
    check("because of .gitignore: .idea, mine.py\n" in deploy(home / "code/app").stderr, "git's exclude file has no effect")
    return None


def private_paths_get_404_from_the_first_canary_on() -> None:
    def statuses() -> list:
        return [ask(fleet.any().gateway, "GET", path, headers={"Host": "private.example"}).status for path in ("/", "/Actuator;x/env", "/old")]

    service = {"name": "private", "run": RUN, "route": "private.example", "rollout": AT_ONCE, "private_paths": "/old"}
    deploy(project({"flotilla.yaml": service}))
    wait_until("the route exists", lambda: statuses() == [200, 200, 404])
    paths = [f"/{i}" for i in range(limits.value("ROUTE_PRIVATE_PATHS_MAX") - 1)] + ["/actuator"]
    deploy(project({"flotilla.yaml": {**service, "private_paths": [*paths, "/more"]}}), code=1)
    deploy(project({"flotilla.yaml": {**service, "private_paths": paths, "rollout": {"steps": "5% for 1h"}}}), "--detach")
    wait_until("the paths of both releases are private", lambda: statuses() == [200, 404, 404])
    fleet.remove("private")


def a_change_uploads_little_and_gives_one_newer_time_on_all_nodes() -> None:
    def release(text: str) -> tuple[str, int]:
        write(directory, {"page": text})
        out = deploy(directory).stdout
        fleet.wait_ready("site", 3)
        artifact = fleet.order("GET", "services/site")["release"]["artifact"]
        pages = [page for node in fleet.nodes for page in node.directory.glob(f"releases/{artifact}/page") if page.read_text() == text]
        times = {page.stat().st_mtime_ns for page in pages}
        check(len(pages) == 3 and len(times) == 1, (pages, times))
        return out, times.pop()

    noise = random.Random(1)
    directory = project({"flotilla.yaml": {"name": "site", "dir": ".", "scale": 3, **WORKER},
                         **{f"lib/{n}": noise.randbytes(60000) for n in range(60)}, "model": noise.randbytes(2 << 20)})
    _, first = release("one")
    out, second = release("two")
    sent = re.search(r"uploaded only the changes, (\d+) KiB", out)
    check(sent and int(sent[1]) < 20 and second > first, (out, first, second))
    for node in fleet.nodes:
        wait_until("the archives are split", lambda: all(path.stat().st_size < 1 << 20 for path in node.directory.glob("artifacts/" + "?" * 64)), 120)
        for packed in node.directory.glob("artifacts/frames/" + "?" * 40):
            if packed.stat().st_size > 1 << 20:
                with packed.open("r+b") as file:
                    file.seek(1 << 20)
                    file.write(b"corrupt")
    out, _ = release("six")
    check("only the changes" not in out, out)


CASES = [a_secret_is_generated_once, services_start_in_order_and_a_failure_stops_only_those_after_it, nothing_waits_for_a_monitoring_period_or_an_unrelated_canary,
         a_mistake_in_any_service_deploys_none, check_needs_no_node_and_prints_a_file_that_means_the_same,
         a_service_is_the_same_release_alone_and_among_several, env_files_are_read_as_people_write_them,
         references_in_env_and_unknown_needs_get_a_warning, plain_passwords_get_a_warning, secret_and_git_ignored_files_are_named_and_still_packed,
         an_unchanged_service_is_awaited_until_it_is_ready, only_a_container_takes_dotted_names_from_an_env_file,
         a_release_shows_its_image_and_hides_its_build_arguments, a_change_uploads_little_and_gives_one_newer_time_on_all_nodes,
         gitignore_keeps_secrets_out_and_include_brings_build_output_in, private_paths_get_404_from_the_first_canary_on,
         gitignore_follows_git_but_not_a_repository_that_ignores_the_project, services_with_the_same_prepare_get_the_same_output,
         two_deployments_from_one_directory_build_one_after_the_other]

if __name__ == "__main__":
    fleet = Fleet(sys.argv[1], 3, lambda number: {"secret_file": fleet.root / "secret"})
    subprocess.run([sys.argv[1], "secret", "new", fleet.root / "secret"], check=True, capture_output=True)
    with fleet:
        sys.exit(run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
