#!/usr/bin/env python3
"""The limits of deployments, at their values and just past them. fleet_limits_test.py PROGRAM [CASE...]."""

import contextlib
import hashlib
import itertools
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
import limits  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402

OWNER = 1  # the server's user
PROGRAM = pathlib.Path(sys.argv[1]).resolve()
IMAGE = {"image": "registry.example/shop:1"}
VARIABLES, VALUE, ITEMS = map(limits.value, ("MANIFEST_ENV_MAX", "MANIFEST_VALUE_MAX", "MANIFEST_ITEMS_MAX"))
SECRET, VOLUMES = map(limits.value, ("SECRET_STORE_VALUE_MAX", "MANIFEST_VOLUMES_MAX"))
BUNDLE = "".join(hashlib.sha256(b"%d" % n).hexdigest()[:63] + "\n" for n in range(SECRET // 64))  # like a PEM file
ECHO_PORT = 7001
ECHO = """
import asyncio, os
class Echo(asyncio.Protocol):
    def connection_made(self, transport): self.data_received = transport.write
loop = asyncio.new_event_loop()
loop.run_until_complete(loop.create_server(Echo, os.environ["HOST"], int(os.environ["PORT"])))
loop.run_forever()
"""
Keys = dict[str, Any]


def each(pattern: str, count: int) -> list[str]:
    return [pattern.format(n) for n in range(1, count + 1)]


def padded(text: str, size: int) -> str:
    return text + " " * (size - len(text))


def flotilla(*args: object, code: int = 0, stdin: str = "") -> str:
    done = subprocess.run([PROGRAM, *map(str, args)], input=stdin, text=True, timeout=300, capture_output=True, cwd=fleet.root,
                          env={**os.environ, "FLOTILLA_ADDR": f"{node.host}:{node.http}"})
    check(done.returncode == code, f"{str(args)[:200]}: {done.returncode} {done.stdout[-900:]} {done.stderr[-900:]}")
    return done.stdout if code == 0 else done.stdout + done.stderr


def key() -> dict[str, str]:
    rig.ask(node.http, "GET", "/v1/fleet/key")
    return {"X-Flotilla-Key": (node.directory / "fleet.key").read_text().split()[0]}


def send(method: str, path: str, body: str) -> rig.Answer:
    return rig.ask(node.http, method, f"/v1/fleet/{path}", body, key(), timeout_s=60)


def project(name: str, contents: dict[str, str] | None = None, **keys: object) -> pathlib.Path:
    directory = fleet.root / name
    directory.mkdir(exist_ok=True)
    service = {"name": name, **({} if "job" in keys else {"rollout": AT_ONCE}), **keys}
    for path, text in {"flotilla.yaml": json.dumps(service), **(contents or {})}.items():
        (directory / path).write_text(text)
    return directory


def image(*layers: images.Layer, **config: object) -> str:
    return images.write(fleet.root / "images", [images.busybox(), *layers], **config).reference


def logged(name: str, last: str) -> list[str]:
    def lines() -> list[str] | None:
        found = [text for _, text in node.lines(f'{{service_name="{name}"}}')]
        return found if last in found else None

    return wait_until(f"{name} logs {last}", lines, 120, 0.1)


def digest(text: str) -> str:
    return hashlib.md5(text.encode()).hexdigest()


def each_key_is_accepted_at_its_limit_and_refused_past_it() -> None:
    def query(size: int) -> str:
        return padded('sum(count_over_time({service_name="a"}[1m]))', size)

    table: list[tuple[str, Callable[[int], Keys]]] = [
        ("MANIFEST_NAME_MAX", lambda n: {"name": "a" * n}),
        ("MANIFEST_COMMAND_MAX", lambda n: {"run": "x" * n}),
        ("MANIFEST_COMMAND_MAX", lambda n: {"release": "x" * n, "test": {"gate": "x" * n, "smoke": "x" * n}}),
        ("MANIFEST_PROBE_MAX", lambda n: {"health": {"ready": {"run": "x" * n}}}),
        ("MANIFEST_PROBE_MAX", lambda n: {**IMAGE, "health": {"ready": {"exec": ["x" * (n - 1)]}}}),
        ("MANIFEST_QUERY_MAX", lambda n: {"scale": {"max": 2, "on": {"query": query(n), "each": 1}}}),
        ("MANIFEST_ENV_MAX", lambda n: {"env": dict.fromkeys(each("V{}", n), "x" * 100)}),
        ("MANIFEST_ENV_MAX", lambda n: {"build": {"args": dict.fromkeys(each("V{}", n), "x")}}),
        ("MANIFEST_VALUE_MAX", lambda n: {"env": {"V": "x" * n}}),
        ("MANIFEST_VALUE_MAX", lambda n: {**IMAGE, "container": {"entrypoint": ["x" * n]}}),
        ("MANIFEST_ARGS_MAX", lambda n: {**IMAGE, "container": {"entrypoint": ["x"] * n}}),
        ("MANIFEST_ITEMS_MAX", lambda n: {"files": dict.fromkeys(each("F{}", n), "secret:small")}),
        *[("MANIFEST_ITEMS_MAX", lambda n, name=name: {name: each("a{}", n)}) for name in ("needs", "tags", "ignore", "aliases")],
        ("MANIFEST_ITEMS_MAX", lambda n: {"place": {"require": each("a{}=b", n)}}),
        *[("MANIFEST_ITEMS_MAX", lambda n, name=name, item=item: {**IMAGE, "dir": ".", "container": {name: each(item, n)}})
          for name, item in (("mounts", "a:/m{}"), ("tmpfs", "/t{}"), ("hosts", "h{}:192.0.2.1"))],
        ("MANIFEST_CONTAINER_PORTS_MAX", lambda n: {**IMAGE, "expose": each("{}", n)}),
        ("MANIFEST_CONTAINER_PORTS_MAX", lambda n: {**IMAGE, "port": 1, "expose": each("{}/udp", 9), "publish": each("{}", n - 9)}),
        ("MANIFEST_VOLUMES_MAX", lambda n: {"volumes": each("v{}", n)}),
        ("MANIFEST_WRITABLE_MAX", lambda n: {"dir": ".", "writable": each("w{}", n)}),
        ("MANIFEST_STEPS_MAX", lambda n: {"rollout": {"steps": [f"{step / 2}% for 1s" for step in range(1, n + 1)]}}),
        ("MANIFEST_RETRIES_MAX", lambda n: {"job": {"retries": n}}),
        ("MANIFEST_COUNT_MAX", lambda n: {"scale": {"max": n}}),
        ("MANIFEST_COUNT_MAX", lambda n: {"job": {"count": n}}),
        ("MANIFEST_IMMUTABLE_MAX", lambda n: {"run": "", "dir": ".", "static": {"immutable": each("/d{}", n)}}),
    ]
    cases = [(name, limits.value(name), keys) for name, keys in table]
    cases.append(("ports", limits.value("MANIFEST_PORTS_MAX") - 1, lambda n: {"ports": each("p{}", n)}))
    for name, most, keys in cases:
        at, past = (send("POST", "deploy?dry-run", json.dumps({"name": "a", "run": "x", **keys(n)})) for n in (most, most + 1))
        check(at.status == 200, f"{name} {list(keys(1))}: {at.text()}")
        check(past.status == 400 and str(most) in past.text(), f"{name} {list(keys(1))}: {past.text()[:300]}")


def a_secret_is_stored_up_to_its_limits() -> None:
    path = "p" * limits.value("SECRET_STORE_PATH_MAX")
    check(send("PUT", f"secrets/{path}", "x" * (VALUE + 1)).status == 200, "the longest path is refused")
    check(str(len(path)) in send("PUT", f"secrets/{path}p", "x").text(), "a longer path is accepted")
    check(str(SECRET) in send("PUT", "secrets/larger", BUNDLE + "x").text(), "the API does not name the limit")
    check(str(SECRET) in flotilla("secret", "set", "larger", stdin=BUNDLE + "x", code=1), "the CLI does not name the limit")
    error = flotilla("deploy", project("variable", run="x", env={"V": f"secret:{path}"}), code=1)
    check(str(VALUE) in error and '"files"' in error, error)


def a_process_gets_everything_at_the_limits() -> None:
    writable, ports = limits.value("MANIFEST_WRITABLE_MAX"), each("p{}", limits.value("MANIFEST_PORTS_MAX") - 1)
    env = {name: name if n % 2 else "secret:small" for n, name in enumerate(each("V{}", VARIABLES - 2))}
    script = ('env | grep -c "^V[0-9]"; echo "$V1 $V2"; printf %s "$LONG" | md5sum; printf %s "$HIDDEN" | md5sum; md5sum <"$BUNDLE"\n'
              f'echo "a $(tail -n 1 "$BUNDLE") z"; cat "$F{ITEMS - 1}" | wc -c; env | grep -c "^N[0-9]*_PORT="; echo "$LISTEN_FDS"\n'
              f'touch w{writable}/file v{VOLUMES}/file && ls "$VOLUME_P{VOLUMES}"; echo end; exec sleep 999 #')
    directory = project(
        "process", {"vars": "".join(f"{name}={value}\n" for name, value in env.items()) + "LONG=" + "x" * VALUE, "kept": "", "skipped": ""},
        run=script.ljust(limits.value("MANIFEST_COMMAND_MAX"), "x"), dir=".", env_file="vars", env={"HIDDEN": "secret:long"},
        files={"BUNDLE": "secret:bundle", **dict.fromkeys(each("F{}", ITEMS - 1), "secret:small")}, listen="inherit", ports=ports,
        health={"ready": {"run": "true"}}, stop={"delay": "0s"},
        needs=each("n{}", ITEMS), tags=each("t" * 200 + "{}", ITEMS), ignore=[*each("i{}", ITEMS - 1), "skipped"],
        writable=each("w{}", writable), volumes=each("p{0}:v{0}", VOLUMES), route=each("h{}.example", limits.value("ROUTE_MATCH_MAX")))
    flotilla("deploy", directory, "--timeout", 120)
    expected = [str(VARIABLES - 2), "*** V2", digest("x" * VALUE) + "  -", digest("y" * VALUE) + "  -", digest(BUNDLE) + "  -", "a *** z", "6",
                str(ITEMS), str(len(ports) + 1), "file", "end"]
    check(logged("process", "end") == expected, logged("process", "end"))
    check([path.name for path in node.directory.glob("releases/*/[ks]*")] == ["kept"], "the last pattern is not applied")
    check(json.loads(flotilla("releases", "process", 1, "--json"))["file"]["env"]["LONG"] == "x" * VALUE, "the release is not shown in full")
    (before,) = node.registered("process").values()
    check(len(before["Tags"]) == ITEMS and f"{ports[-1]}_port" in before["Meta"], "the registration is incomplete")
    check(f"h{limits.value('ROUTE_MATCH_MAX')}.example" in flotilla("route", "list", "--json"), "the route lacks its last host")

    # The next server registers the instance from what it has saved with the shim.
    pid = fleet.wait_ready("process", 1)[0]["pid"]
    node.kill()
    node.start()
    fleet.wait_leader()
    rig.ask(node.http, "PUT", f"/v1/agent/service/deregister/{before['ID']}")
    (after,) = wait_until("it is registered again", lambda: node.registered("process")).values()
    check(after["Meta"] == before["Meta"] and fleet.wait_ready("process", 1)[0]["pid"] == pid, after["Meta"])
    shims = list(node.directory.glob("shims/process-*.spool"))
    fleet.remove("process")
    check(shims and not list(pathlib.Path("/dev/shm").glob(f"flotilla-{shims[0].stem}-*")), "secret files remain")


def a_container_gets_everything_at_the_limits() -> None:
    groups, ports, arguments = map(limits.value, ("CONTAINER_GROUPS_MAX", "MANIFEST_CONTAINER_PORTS_MAX", "MANIFEST_ARGS_MAX"))
    script = ('env | grep -c "^[VI][0-9]"; echo $#; printf %s "$1" | md5sum; printf %s "$LONG" | md5sum; md5sum <"$BUNDLE"; tail -n 1 "$BUNDLE"\n'
              f'ls /run/secrets | wc -l; grep -c " /[mtv][0-9]* " /proc/mounts; grep -c 192.0.2.1 /etc/hosts; id -G | wc -w\n'
              f'httpd -p {ports} -h /; echo end; exec httpd -f -p 1 -h /')
    accounts = images.Layer().file("/etc/passwd", "root:x:0:0::/:/bin/sh\n").file("/etc/group", "".join(each("g{0}:x:{0}:root\n", groups - 1)))
    directory = project(
        "container", {"conf": "text"}, image=image(accounts, Env=[images.PATH, *each("I{}=x", 2000)], ExposedPorts={str(ports): {}}),
        dir=".", env={**dict.fromkeys(each("V{}", VARIABLES - 1), "x"), "LONG": "x" * VALUE}, port=1, expose=each("{}", ports - 1),
        files={"BUNDLE": "secret:bundle", **dict.fromkeys(each("F{}", ITEMS - 1), "secret:small")}, volumes=each("c{0}:/v{0}", VOLUMES),
        aliases=each("alias{}", ITEMS),
        container={"entrypoint": ["sh", "-c", script, "sh"], "args": ["z" * VALUE, *each("{}", arguments - 1)],
                   "mounts": each("conf:/m{}", ITEMS), "tmpfs": each("/t{}", ITEMS), "hosts": each("h{}:192.0.2.1", ITEMS)})
    flotilla("deploy", directory, "--timeout", 120)
    expected = [str(VARIABLES - 1 + 2000), str(arguments), digest("z" * VALUE) + "  -", digest("x" * VALUE) + "  -", digest(BUNDLE) + "  -",
                "***", str(ITEMS), str(2 * ITEMS + VOLUMES), str(ITEMS), str(groups), "end"]
    check(logged("container", "end") == expected, logged("container", "end"))
    check(flotilla("exec", "container", "sh", "-c", 'env | grep -c "^[VI][0-9]"') == expected[0] + "\n", "exec lacks variables")
    caller = f"until timeout 5 wget -qO- http://alias{ITEMS}:{ports}/m1 2>/dev/null; do sleep 0.1; done"
    check("| text" in flotilla("job", "run", project("caller", image=image(), run=caller, job={"timeout": "60s"})), "the last port is closed")
    fleet.remove("container", "caller")


def an_image_past_a_limit_is_refused_with_its_value() -> None:
    groups, ports, size = map(limits.value, ("CONTAINER_GROUPS_MAX", "MANIFEST_CONTAINER_PORTS_MAX", "IMAGE_CONFIG_BYTES_MAX"))
    accounts = images.Layer().file("/etc/passwd", "root:x:0:0::/:/bin/sh\n").file("/etc/group", "".join(each("g{0}:x:{0}:root\n", groups)))
    for limit, layers, config in [(groups, [accounts], {}), (ports, [], {"ExposedPorts": dict.fromkeys(each("{}", ports + 1), {})}),
                                  (255, [], {"Env": ["N" * 256 + "=x"]}), (128 * 1024, [], {"Env": ["V=" + "x" * 128 * 1024]}),
                                  (4095, [], {"WorkingDir": "/a" * 2048})]:
        keys = images.upload(node, images.write(fleet.root / "images", [images.busybox(), *layers], **config))
        fleet.deploy("refused", run="sleep 999", **keys)
        fleet.wait_instance("refused", f"names the limit {limit}", lambda instance: "limit of" in instance["text"] and f" {limit}" in instance["text"])
        fleet.remove("refused")
    empty = images.write(fleet.root / "images", [images.busybox()], Labels={"a": ""})
    spare = size - (empty.directory / "blobs/sha256" / empty.blobs[0]).stat().st_size
    flotilla("job", "run", project("labeled", image=image(Labels={"a": "x" * spare}), run="true", job={}))
    error = flotilla("job", "run", project("labeled", image=image(Labels={"a": "x" * (spare + 1)}), run="true", job={}), code=1)
    check(str(size) in error, error)
    fleet.remove("labeled")


def the_environment_of_an_instance_is_limited() -> None:
    most = limits.value("INSTANCE_ENVIRONMENT_MAX")
    files = dict.fromkeys(each("F{}", most // SECRET - 1), "secret:bundle")
    spare = 1024  # for the variables that the node sets
    flotilla("secret", "set", "rest", stdin="r" * (SECRET - spare))
    flotilla("job", "run", project("full", run="true", job={}, files={**files, "REST": "secret:rest"}))
    check(str(most) in flotilla("job", "run", project("full", run="true", job={}, files={**files, "REST": "secret:bundle"}), code=1), "no limit")
    # The variables fit, but not together with the arguments.
    count = os.sysconf("SC_ARG_MAX") // (VALUE + 16)
    flotilla("deploy", project("full", run='true "$@"', job={}, env=dict.fromkeys(each("V{}", count), "secret:long")))
    error = flotilla("job", "run", "full", "--", "x" * (VALUE - 1), code=1)
    check("ARG_MAX" in error, error)
    fleet.remove("full")
    for limit, keys in (("ARG_MAX", {"env": dict.fromkeys(each("V{}", count + 1), "secret:long")}),
                        (str(most), {"env": {"V": "x"}, "files": {**files, "REST": "secret:bundle"}})):
        answer = send("POST", "deploy?dry-run", json.dumps({"name": "a", "run": "x", **keys}))
        check(answer.status == 413 and limit in answer.text(), f"{limit}: {answer.status} {answer.text()[:300]}")


def the_longest_name_gives_a_valid_host_name() -> None:
    name = "my-".ljust(limits.value("MANIFEST_NAME_MAX"), "x")
    out = flotilla("job", "run", project(name, image=image(), run="hostname", job={}))
    check(f"| {name[3:]}-1\n" in out, out)
    fleet.remove(name)


def commands_take_long_arguments() -> None:
    most = limits.value("FLEET_ARGUMENTS_MAX")
    flotilla("deploy", project("counter", run='echo "$# ${#1}"', job={}))
    check(f"| 1001 {most - 2001}\n" in flotilla("job", "run", "counter", "--", "x" * (most - 2001), *["y"] * 1000), "arguments are lost")
    check(str(most) in flotilla("job", "run", "counter", "--", "x" * most, code=1), "the limit is not named")
    flotilla("deploy", project("idle", run="sleep 999", listen="none"))
    args = ["sh", "-c", 'echo "${#0}"']
    size = limits.value("EXEC_BODY_MAX") - 6 - len("idle-1") - sum(len(word) + 1 for word in args) - 1
    check(flotilla("exec", "idle", *args, "x" * size) == f"{size}\n", "the argument is cut off")
    check("limit of 64 KiB" in flotilla("exec", "idle", *args, "x" * (size + 1), code=2), "the limit is not named")

    command = b"\x06idle-1\0\0\0\0\0sleep\0" + b"999\0"
    *opened, refused = [rig.ask(node.http, "POST", "/v1/fleet/tunnels/1/exec", command, key()) for _ in range(limits.value("TUNNELS_MAX") + 1)]
    check(all(answer.status == 200 for answer in opened) and f"limit of {len(opened)}" in refused.text(), refused.text())
    fleet.remove("counter", "idle")


def a_file_has_many_services() -> None:
    most, size = limits.value("DOC_SERVICES_MAX"), limits.value("DEPLOY_FILE_MAX")
    file = fleet.root / "several.yaml"
    for count, code in ((most, 0), (most + 1, 1)):
        services = {f"s{n}": {"run": "x", **({"after": f"s{n + 1}"} if n < count else {})} for n in range(1, count + 1)}
        file.write_text(json.dumps({"services": services}))
        out = flotilla("deploy", file, "--check", "--only", f"s{most}", code=code)
        check(f"s{most}:" in out if code == 0 else str(most) in out, out[:300])
        config = {"name": "shop", "services": {name: {"image": "a", "expose": ["80"]} for name in services}}
        config["services"]["s1"] |= {"environment": dict.fromkeys(each("V{}", VARIABLES), "x"), "expose": ["1000-1400"]}
        out = flotilla("import", "compose", "-", "--dry-run", stdin=json.dumps(config), code=code)
        check(all(text in out for text in (f"s{most}:", f"V{VARIABLES}:", "1400")) if code == 0 else str(most) in out, out[-300:])
    file.write_text("name: commented\nrun: x\n#".ljust(size, "x"))
    check("commented" in flotilla("deploy", file, "--check"), "the largest file is refused")
    file.write_text("name: commented\nrun: x\n#".ljust(size + 1, "x"))
    check(str(size) in flotilla("deploy", file, "--check", code=1), "the limit is not named")


def a_compose_service_is_imported_with_all_its_ports_or_rejected() -> None:
    most = limits.value("MANIFEST_CONTAINER_PORTS_MAX")
    for count, code, expected in ((most, 0, f"{most}:{most}/udp"), (most + 1, 1, f"limit of {most} ports"), (1501, 1, f"limit of {most} ports")):
        ports = [{"target": port, "published": str(port), "protocol": "udp"} for port in range(1, count + 1)]
        config = {"name": "pbx", "services": {"pbx": {"image": "a", "ports": ports}}}
        out = flotilla("import", "compose", "-", "--dry-run", stdin=json.dumps(config), code=code)
        check(expected in out, out[-500:])


def deploy_warns_of_ports_of_an_image_that_are_not_forwarded() -> None:
    directory = project("ranged", image=image(ExposedPorts={"80/tcp": {}, "7000-7010/udp": {}, "9/sctp": {}}), run="exec httpd -f -p 80 -h /")
    done = subprocess.run([PROGRAM, "deploy", directory, "--addr", f"{node.host}:{node.http}"], text=True, timeout=300, capture_output=True)
    check(done.returncode == 0 and done.stderr.count("EXPOSE") == 2 and "EXPOSE 7000-7010/udp is ignored" in done.stderr, done.stderr)
    fleet.remove("ranged")


@contextlib.contextmanager
def published_echo(files: int) -> Iterator[tuple[rig.Node, Callable[[], bool]]]:
    """Yields a node with this limit of open files, and a function that opens one more connection through its relay."""
    sources = itertools.count(ECHO_PORT + 1)  # no local ports, and none of the rig's
    with Fleet(PROGRAM, 1) as small, contextlib.ExitStack() as connections:
        def connect() -> bool:
            try:
                connection = connections.enter_context(socket.create_connection(("127.0.0.1", ECHO_PORT), 60, (f"127.1.0.{files // 1024}", next(sources))))
                connection.sendall(b"x")
                return connection.recv(1) == b"x"
            except ConnectionError:
                return False

        (relay,) = small.nodes
        relay.kill()
        relay.start(["prlimit", f"--nofile={files}"])
        small.wait_leader()
        (small.root / "echo.py").write_text(ECHO)
        small.deploy("echo", run=f"exec {sys.executable} {small.root}/echo.py", publish=[f"{ECHO_PORT}:8080"], health={"ready": {"run": "true"}})
        wait_until("the port is published", connect, 60, 0.1)
        yield relay, connect
        connections.close()
        wait_until("connections are relayed again", connect, 60, 0.1)
        connections.close()
        small.remove("echo")
        wait_until("the port is closed", lambda: not connect(), 60, 0.1)


def wait_refusal(relay: rig.Node, cause: str) -> None:
    warning = f"connections to port {ECHO_PORT} of echo are refused: {cause}"
    command = [str(PROGRAM), "ps", "--addr", f"{relay.host}:{relay.http}"]
    wait_until("ps shows the warning", lambda: warning in subprocess.run(
        command, text=True, timeout=60, stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout, 60, 0.1)
    wait_until("the warning is logged once", lambda: relay.log().count(warning) == 1)


def a_relay_that_runs_out_of_files_names_the_limit() -> None:
    files = 1024
    with published_echo(files) as (relay, connect):
        count = 1
        while count < files and connect():
            count += 1
        check(files // 4 < count <= files // 3 and not connect(), f"{count} connections are relayed")
        wait_refusal(relay, f"the node's limit is {count} relayed connections")


def a_relay_that_runs_out_of_local_ports_names_the_setting() -> None:
    setting = pathlib.Path("/proc/sys/net/ipv4/ip_local_port_range")  # of the test's own network namespace
    before = setting.read_text()
    with published_echo(2048) as (relay, connect):
        setting.write_text("40000 40015")
        try:
            check(not all(connect() for _ in range(17)), "17 connections share 16 ports")
        finally:
            setting.write_text(before)
        wait_refusal(relay, "the node has no free local port")


def the_output_of_compose_is_limited() -> None:
    most = limits.value("COMPOSE_BYTES_MAX")
    directory = fleet.root / "compose"
    directory.mkdir()
    (directory / "docker").write_text('#!/bin/sh\ncase "$*" in *json) exec cat project;; esac\n')
    (directory / "docker").chmod(0o755)
    for size, expected in ((most, "web:"), (most + 1, str(most))):
        (directory / "project").write_text(padded(json.dumps({"name": "shop", "services": {"web": {"image": "a"}}}), size))
        done = subprocess.run([PROGRAM, "import", "compose", "--dry-run"], text=True, timeout=60, capture_output=True, cwd=directory,
                              env={**os.environ, "PATH": f"{directory}:{os.environ['PATH']}"})
        check(done.returncode == size - most and expected in done.stdout + done.stderr, done.stdout + done.stderr)


def the_size_of_a_layer_is_checked_before_its_upload() -> None:
    most = limits.value("ARTIFACT_BYTES_MAX")
    for size in (most, most + 1):
        with socket.create_connection((node.host, node.http), 60) as connection:
            connection.sendall(f"PUT /v1/fleet/artifacts/{'0' * 64} HTTP/1.1\r\nHost: localhost\r\nX-Flotilla-Key: {key()['X-Flotilla-Key']}\r\n"
                               f"Expect: 100-continue\r\nContent-Length: {size}\r\n\r\n".encode())
            status = connection.recv(4096).split()[1]
        check(status == b"413" if size > most else status in (b"100", b"507"), f"{size}: {status!r}")  # 507 on a smaller disk


def a_node_has_many_labels() -> None:
    most = limits.value("SUPERVISOR_LABELS_TEXT_MAX")
    labels = ",".join(each("l{:04}=v", most // 8)).ljust(most, "v")
    done = subprocess.run(node.arguments(labels=labels + "v"), capture_output=True, text=True, timeout=60)
    check(f"limit of {most} bytes" in done.stderr, done.stderr)
    node.kill()
    node.start(labels=labels)
    fleet.wait_leader()
    flotilla("job", "run", project("placed", run="true", job={}, place={"require": labels.split(",")}))


CASES = [each_key_is_accepted_at_its_limit_and_refused_past_it, a_secret_is_stored_up_to_its_limits, a_process_gets_everything_at_the_limits,
         a_container_gets_everything_at_the_limits, an_image_past_a_limit_is_refused_with_its_value, the_environment_of_an_instance_is_limited,
         the_longest_name_gives_a_valid_host_name, the_output_of_compose_is_limited, a_compose_service_is_imported_with_all_its_ports_or_rejected,
         deploy_warns_of_ports_of_an_image_that_are_not_forwarded, a_relay_that_runs_out_of_files_names_the_limit,
         a_relay_that_runs_out_of_local_ports_names_the_setting,
         commands_take_long_arguments, a_file_has_many_services, the_size_of_a_layer_is_checked_before_its_upload, a_node_has_many_labels]


if __name__ == "__main__":
    if os.geteuid() != 0 or not all(map(shutil.which, ["runc", "catatonit", "bsdtar", "nft", "busybox", "skopeo"])):
        sys.exit(rig.skip_all("containers need root, runc, catatonit, bsdtar, nft, busybox and skopeo"))
    if machines.INSIDE not in os.environ:
        sys.exit(machines.run_cases(CASES))
    machines.run("ip", "link", "set", "lo", "up")
    # The network namespace has all ports to itself.
    fleet = Fleet(PROGRAM, 1, lambda number: {"secret_file": fleet.root / "secret", "fleet_ports": "2000-6999"})
    fleet.start_at_once = False
    with fleet:
        node = fleet.nodes[0]
        fleet.root.chmod(0o755)
        node.directory.mkdir(0o700)
        machines.run(PROGRAM, "secret", "new", fleet.root / "secret")
        for path in (node.directory, fleet.root / "secret"):
            os.chown(path, OWNER, OWNER)
        fleet.start()
        for path, value in (("small", "hushed"), ("long", "y" * VALUE), ("bundle", BUNDLE)):
            flotilla("secret", "set", path, stdin=value)
        sys.exit(machines.run_cases(CASES))
