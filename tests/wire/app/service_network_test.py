#!/usr/bin/env python3
"""Calls between services on three machines with only public addresses, as `flotilla cluster up` leaves them (ADR 0175).

The cases are one story, in this order. The first one deploys the services that the others use.

service_network_test.py FLOTILLA [CASE...]: prints TAP. Needs root, tcpdump, Redis and grpcio.
"""

import concurrent.futures
import contextlib
import functools
import itertools
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
import limits  # noqa: E402
from assertions import equal, has  # noqa: E402
from fleet_rig import AT_ONCE  # noqa: E402
from production import DOMAIN, VISITOR, Machine, Production, run_cases  # noqa: E402
from rig import check, wait_until  # noqa: E402

SERVICE = pathlib.Path(__file__).resolve().parents[2] / "lib/calling_service.py"
COOKIE = "session=kept-from-eavesdroppers"
WITHOUT_BPF = "/run/systemd/system/flotilla.service.d/without-bpf.conf"
QUICK_STOP = {"delay": "0s", "drain": "1s", "grace": "1s"}
# Calls api until its input ends, over one lasting connection and over new ones. Prints the failures and the number of calls.
LOAD = """
import http.client, select, sys
lasting, calls = http.client.HTTPConnection("api", 80, timeout=30), 0
print("started", flush=True)
while not select.select([0], [], [], 0.01)[0]:
    for connection in lasting, http.client.HTTPConnection("api", 80, timeout=30):
        calls += 1
        try:
            connection.request("POST", "/count", b"abc")
            assert connection.getresponse().read() == b"3\\n"
        except Exception as failure:
            print(repr(failure))
            connection.close()
print(calls > 2)
"""
# Prints the instance at the other end of one connection to lines, and then whether it is closed within some seconds.
HOLD = """
import socket, sys
connection = socket.create_connection(("lines", 7000), 60)
print(connection.recv(99).decode(), end="", flush=True)
connection.settimeout(int(sys.argv[1]))
try:
    print("closed" if not connection.recv(1) else "data")
except OSError as failure:
    print("open" if isinstance(failure, TimeoutError) else "closed")
"""
# Sends a request in two pieces that switches to the protocol in the argument, and prints what the service then echoes.
UPGRADE = """
import socket, sys, time
connection = socket.create_connection(("api", 80), 30)
lines = connection.makefile()
for piece in "GET /upgrade HTTP/1.1\\r\\nHost: api\\r\\n", f"Connection: upgrade\\r\\nUpgrade: {sys.argv[1]}\\r\\n\\r\\n":
    connection.sendall(piece.encode())
    time.sleep(0.1)
while lines.readline().strip():
    pass
connection.sendall(b"echoed\\n")
print(lines.readline())
"""
GRPC_LOAD = """
import contextlib, grpc, select
call = grpc.insecure_channel("echo:50051").unary_unary("/test.Echo/Who")
while not select.select([0], [], [], 0.01)[0]:
    with contextlib.suppress(grpc.RpcError):
        call(b"", timeout=30)
"""
# Connects to Redis at the address in the arguments. When its input ends, it writes again, and prints whether the connection is reset.
WRITE_LATER = """
import select, socket, sys
connection = socket.create_connection((sys.argv[1], int(sys.argv[2])), 60)
connection.sendall(b"PING\\r\\n")
print(connection.recv(99).decode(), end="", flush=True)
sys.stdin.read()
waiting = select.poll()
waiting.register(connection, 0)
try:
    connection.sendall(b"SET key private\\r\\n")
finally:
    print("reset" if waiting.poll(20000) else "open")
"""
# Sends a datagram to the address in the arguments, and prints whether an ICMP error has responded.
SEND_DATAGRAM = """
import socket, sys
sender = socket.socket(type=socket.SOCK_DGRAM)
sender.settimeout(1)
sender.connect((sys.argv[1], int(sys.argv[2])))
sender.send(b"private")
try:
    sender.recv(1)
except OSError as failure:
    print(type(failure).__name__)
"""
# Takes a user ID from the range of isolated services, and prints the fate of its responses to two datagrams.
RESPOND_TO_DATAGRAMS = """
import os, socket
os.setuid(0x70000001)
listener = socket.socket(type=socket.SOCK_DGRAM)
listener.settimeout(60)
listener.bind(("", 9098))
print("listening", flush=True)
for _ in range(2):
    try:
        listener.sendto(b"private", listener.recvfrom(9)[1])
        print("sent", flush=True)
    except PermissionError:
        print("dropped", flush=True)
"""
# Listens at the port in the argument. After a line of input, it writes to its first client.
RESPOND_LATER = """
import socket, sys
listener = socket.create_server(("", int(sys.argv[1])))
print(listener.getsockname()[1], flush=True)
if sys.stdin.readline():
    listener.accept()[0].sendall(b"private\\n")
"""
READ_LINE = """
import socket, sys
connection = socket.create_connection((sys.argv[1], int(sys.argv[2])), 300)
print("connected", flush=True)
print(connection.makefile().readline(), end="")
"""
site = Production(3, private_network=False)


def deploy(name: str, *flags: str, expected: int = 0, **keys: Any) -> str:
    keys = {"run": f"exec python3 -ES {SERVICE.name}", "stop": QUICK_STOP, **keys}
    return site.deploy(name, *flags, files={SERVICE.name: SERVICE.read_text()}, expected=expected, **keys)


def on(number: int) -> dict[str, list[str]]:
    return {"require": [f"node=n{number}"]}


def in_web(script: str, expected: int | None = 0) -> str:
    return site.flotilla("exec", "web", "--", "sh", "-c", script, expected=expected).strip()


def one_connection_reaches_every_instance(address: str, expected: int | None = 0) -> bool:
    """The balancer avoids an instance for some seconds after one slow response, so a single round can miss one."""
    return len(set(in_web(f'curl -sS "{address}/who?[1-30]"', expected).split())) == 3


def instances(name: str) -> list[Any]:
    return [one for one in site.machines[0].api(f"/v1/fleet/services/{name}")["instances"] if one["alive"]]


@contextlib.contextmanager
def python_in_web(script: str, *args: object) -> Iterator[subprocess.Popen[str]]:
    """The script joins the instance without the server, which the test may stop. It has the instance's user and view of names."""
    pid = instances("web")[0]["pid"]
    user = site.machines[0].run("stat", "--format=%u", f"/proc/{pid}").strip()
    command = site.machines[0].command("nsenter", "--mount", "--target", pid, "--setuid", user, "python3", "-c", script, *args)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield process


def first_line(process: subprocess.Popen[str]) -> str:
    assert process.stdout
    return process.stdout.readline().strip()


@contextlib.contextmanager
def no_call_fails() -> Iterator[None]:
    with python_in_web(LOAD) as load:
        equal(first_line(load), "started")
        yield
        equal(load.communicate(timeout=60)[0], "True\n")


@contextlib.contextmanager
def server_stays_dead(machine: Machine) -> Iterator[None]:
    machine.write("/run/systemd/system/flotilla.service.d/stay-down.conf", "[Service]\nRestart=no\n")
    machine.sh("systemctl daemon-reload; kill -KILL $(cat /var/lib/flotilla/flotilla.pid)")
    try:
        yield
    finally:
        machine.sh("rm /run/systemd/system/flotilla.service.d/stay-down.conf; systemctl daemon-reload; systemctl start flotilla")


def restart(machine: Machine) -> None:
    machine.sh("systemctl daemon-reload; systemctl restart flotilla")
    site.wait_healthy()
    wait_until("the tunnel is back", lambda: machine.run("wg", "show", "flotilla-wg", expected=None).count("latest handshake") == 2, 120, 0.2)


def kill_router_and_flush(machine: Machine) -> None:
    machine.sh("kill -KILL $(cut -d ' ' -f 1 $(find /var/lib/flotilla -name router.lock) | head -n 1); nft flush ruleset")


@contextlib.contextmanager
def table_stays_missing(machine: Machine) -> Iterator[None]:
    with server_stays_dead(machine):
        kill_router_and_flush(machine)
        yield


def problems() -> set[str]:
    return {problem["code"] for problem in site.machines[0].api("/v1/flotilla/problems")["problems"]}


def capture_visits() -> bytes:
    """Returns what the machines send to each other while a visitor's requests pass from each gateway through web to api."""
    with tempfile.NamedTemporaryFile() as file:
        with subprocess.Popen(["tcpdump", "--immediate-mode", "-U", "-i", "public", "-w", "-", f"not host {VISITOR}"], stdout=file,
                              stderr=subprocess.PIPE, text=True) as tcpdump:
            assert tcpdump.stderr
            has(tcpdump.stderr.readline(), "listening on")
            for machine in site.machines * 3:
                answer = site.visit(f"https://{DOMAIN}/call/api/who", machine, headers={"Cookie": COOKIE})
                has(answer.text(), "api-")
            wait_until("the capture has packets", lambda: pathlib.Path(file.name).stat().st_size > 5000, 30)
            tcpdump.send_signal(signal.SIGINT)
        return pathlib.Path(file.name).read_bytes()


@contextlib.contextmanager
def nothing_leaves_in_clear_text() -> Iterator[None]:
    """Allows only the visitor's packets, ssh, HTTPS, the API, Raft, and WireGuard's datagrams with the errors that quote them."""
    first, second, _ = site.machines
    # Linux sends a host one error per second. The errors about a stopped node's WireGuard port would use up that allowance.
    for machine in site.machines:
        machine.sh("echo 0 >/proc/sys/net/ipv4/icmp_ratelimit")
    ports = [machine.run("wg", "show", "flotilla-wg", "listen-port").strip() for machine in site.machines]
    allowed = [f"host {VISITOR}", f"host {site.operator.public}", "tcp port 22", "tcp port 443", "tcp port 8300", "igmp",
               *(f"udp src port {port} or (icmp and icmp[17] = 17 and icmp[28:2] = {port})" for port in ports)]
    with subprocess.Popen(["tcpdump", "--immediate-mode", "-lnt", "-i", "public", f"ip and not ({' or '.join(allowed)})"],
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as tcpdump:
        assert tcpdump.stdout and tcpdump.stderr
        try:
            check(any("listening on" in line for line in tcpdump.stderr), "tcpdump has not started")
            yield
            # This datagram of another program, and its error, stay outside the tunnel. The next datagram ends the capture.
            wait_until("an error responds", lambda: "Refused" in first.run("python3", "-c", SEND_DATAGRAM, second.public, 9), 60)
            first.sh(f"echo >/dev/udp/{second.public}/10")
            lines = list(itertools.takewhile(lambda line: f"{second.public}.10:" not in line, tcpdump.stdout))
        finally:
            tcpdump.kill()
    equal({line.strip() for line in lines if f"{second.public}.9:" not in line},
          {f"IP {second.public} > {first.public}: ICMP {second.public} udp port 9 unreachable, length 43"})


def names_work_in_processes_jobs_release_commands_and_exec() -> None:
    deploy("api", protocol="http", port=80, scale=3)
    deploy("web", protocol="http", needs=["api"], route=f"{DOMAIN}/*", place=on(1), env={"ALSO": "9099"}, release="curl --fail --max-time 20 http://api/who")
    for machine in site.machines:
        wait_until(f"{machine} has a certificate", lambda: site.certificate_serial(DOMAIN, machine), 120, 0.2)
    has(site.visit(f"https://{DOMAIN}/call/api/who").text(), "api-")
    has(in_web("curl -sS http://api/who"), "api-")
    has(in_web("curl -sS --max-time 20 http://api:81/who", 7), "Couldn't connect")
    site.deploy("report", job={}, place=on(3), run="curl -sS http://api/who")
    has(site.flotilla("job", "run", "report"), "api-")


def each_request_to_an_http_service_passes_the_proxy() -> None:
    for address in "http://api", "http://$API_HOST:$API_PORT", "$API_URL":
        wait_until(f"one connection to {address} reaches every instance", functools.partial(one_connection_reaches_every_instance, address), 60, 0.2)
    equal(in_web("curl -sS -H 'Host: tenant.example' http://api/host"), "tenant.example")
    equal(in_web("head -c 120000000 /dev/zero | curl -sS --data-binary @- http://api/count"), "120000000")
    has(in_web('curl -sS --path-as-is "$API_URL/../web/who"'), "path_traversal")
    equal(in_web("curl -sS http://api/host --next -H \"X-Large: $(head -c 60000 /dev/zero | tr '\\0' x)\" http://api/host"), "api\napi")
    equal(in_web("curl -sS --no-progress-meter --parallel --parallel-immediate --parallel-max 300 $(yes http://web:8080/together | head -n 300) | grep -c web-"), "300")
    for protocol in "websocket", "tcp":
        with python_in_web(UPGRADE, protocol) as client:
            equal(first_line(client), "echoed")
    wait_until("the map has the edge", lambda: any(line.split()[:2] == ["web", "api"] for line in site.flotilla("map").splitlines()), 90, 1)


def a_method_that_an_internal_grpc_release_lacks_rolls_it_back() -> None:
    def release(rename: str, expected: int, **rollout: Any) -> str:
        return site.deploy("echo", protocol="h2", port=50051, run="exec python3 server.py", stop=QUICK_STOP, expected=expected,
                           files={"server.py": SERVICE.with_name("grpc_service.py").read_text().replace('"Who"', rename)},
                           rollout={**AT_ONCE, **rollout})

    release('"Who"', 0)
    with python_in_web(GRPC_LOAD) as load:
        has(release('"Renamed"', 1, steps=["50% for 60s"]), "responses were errors")
        load.communicate(timeout=60)
    site.flotilla("remove", "echo", "--yes")


def a_registration_is_listed_at_the_address_where_its_process_listens() -> None:
    body = '{"Name": "storefront", "Address": "127.0.0.1", "Port": %s}' % instances("web")[0]["address"].rpartition(":")[2]
    first = site.machines[0]
    first.run("curl", "--fail", "-X", "PUT", "-H", f"X-Consul-Token: {site.context()['token']}", "-d", body, "127.0.0.1:8500/v1/agent/service/register")
    wait_until("the address is corrected", lambda: [one["Service"]["Address"] for one in first.api("/v1/health/service/storefront")] == [first.public])


def a_reload_loses_no_request_and_a_crash_leaves_tcp() -> None:
    def count_tunnel_bytes() -> list[int]:
        return [int(line.split()[1]) for machine in site.machines for line in sorted(machine.run("wg", "show", "flotilla-wg", "transfer").splitlines())]
    before = count_tunnel_bytes()
    with no_call_fails():
        for machine in site.machines:
            machine.run("systemctl", "reload", "flotilla")
    site.wait_healthy()
    after = count_tunnel_bytes()
    check(all(old <= new for old, new in zip(before, after, strict=True)), f"a node has removed a peer from its tunnel: {before}, {after}")
    first = site.machines[0]
    with python_in_web('import sys, urllib.request; sys.stdin.read(); print(urllib.request.urlopen("http://api/who", timeout=30).read())') as client:
        with server_stays_dead(first):
            has(client.communicate(timeout=60)[0], "api-")
    site.wait_healthy()
    wait_until("the proxy is back", lambda: one_connection_reaches_every_instance("http://api", None), 60, 0.2)


def env_refers_to_needs_and_secrets() -> None:
    site.flotilla("secret", "set", "db/password", given="correct-horse")
    deploy("lines", protocol="tcp", port=7000, env={"LINES": "1"}, place=on(2), scale={"min": 0, "max": 1, "idle": "3s", "window": "3s"})
    env = {"DSN": "db://app:${secret:db/password}@${LINES_HOST}:${LINES_PORT}/x", "ESCAPED": "$${LINES_HOST}", "SPRING": "${server.port:80} $$ ${HOME}"}
    site.deploy("report", job={}, needs=["lines"], env=env, run='echo "$DSN" | tr o 0; echo "$DSN"; echo "$DSN" | cut -d @ -f 1; '
                'echo "$ESCAPED $SPRING $LINES_URL"; env | grep -c MASK || true')
    output = site.flotilla("job", "run", "report")
    has(output, "db://app:c0rrect-h0rse@127.0.0.1:2", "${LINES_HOST} ${server.port:80} $$ ${HOME} tcp://127.0.0.1:2")
    shown = output + site.flotilla("releases", "report", "--json") + site.machines[0].request("GET", "/v1/fleet/services/report").text()
    check("correct-horse" not in shown, shown)
    for machine in site.machines:
        machine.run("grep", "-rqF", "correct-horse", "--devices=skip", "/var/lib/flotilla", expected=1)


def a_tcp_connection_wakes_a_service_and_keeps_it_running() -> None:
    wait_until("lines has scaled to zero", lambda: not instances("lines"), 90, 0.3)
    with python_in_web(HOLD, 10) as client:
        has(first_line(client), "lines-")
        equal(first_line(client), "open")


def connections_to_a_replaced_instance_are_closed() -> None:
    keys: dict[str, Any] = {"protocol": "tcp", "port": 7000, "place": on(2)}
    deploy("lines", env={"LINES": "1"}, **keys)
    with python_in_web(HOLD, 60) as client:
        old = first_line(client)
        deploy("lines", "--no-watch", env={"LINES": "2"}, rollout={**AT_ONCE, "watch": "10m"}, publish=["17000:7000"], **keys)
        equal(first_line(client), "closed")
    check(old in [one["id"] for one in instances("lines")], "the old instance is no standby, so its own end has closed the connection")
    has(site.machines[2].sh("timeout 20 head -n 1 </dev/tcp/127.0.0.1/17000"), "lines-")
    site.flotilla("remove", "lines", "--yes")


def containers_form_a_redis_cluster_under_their_own_host_names() -> None:
    with tempfile.TemporaryDirectory() as directory:
        image = images.write(pathlib.Path(directory) / "image", [images.busybox(), images.program("redis-server", "redis-cli")])
        site.deploy("redis", image=f"oci:{image.directory}:latest", project="shop", port=6379, scale=3, stop=QUICK_STOP,
                    run="exec redis-server --cluster-enabled yes --protected-mode no --dir /tmp")
    members = instances("redis")
    equal(len({one["node"] for one in members}), 3)
    names = " ".join(f"{one['id']}:6379" for one in members)

    def in_redis(script: str) -> str:
        return site.flotilla("exec", members[0]["id"], "--", "sh", "-c", script, expected=None)

    wait_until("all members respond", lambda: in_redis(f"for n in {names}; do redis-cli -h ${{n%:*}} ping; done").count("PONG") == 3, 60, 0.3)
    has(in_redis(f"redis-cli --cluster create {names} --cluster-yes"), "All 16384 slots covered")
    wait_until("every key can be written", lambda: in_redis("for k in a b c d; do redis-cli -c set $k 1; done").count("OK") == 4, 60, 0.3)
    equal(in_redis("grep $(hostname -i) /etc/hosts").split()[1], members[0]["id"])
    has(in_web(f"redis-cli -h {members[1]['id']} ping; redis-cli -h redis ping"), "PONG\nPONG")
    has(in_redis("wget -qO- http://api/who"), "api-")


def errors_about_the_packets_of_services_stay_in_the_tunnel() -> None:
    second = site.machines[1]
    old = next(one for one in instances("redis") if one["address"].startswith(second.public))

    def is_refused(port: int) -> bool:
        with python_in_web(SEND_DATAGRAM, second.public, port) as sender:
            return first_line(sender) == "ConnectionRefusedError"

    with nothing_leaves_in_clear_text(), python_in_web(WRITE_LATER, *old["address"].split(":")) as client:
        equal(first_line(client), "+PONG")
        link = second.sh(f"ls -d /sys/class/net/flv*{int(old['address'].split(':')[1]):04x}").strip()
        site.flotilla("restart", "redis")
        wait_until("the old container's link is gone", lambda: "No such" in second.run("ls", link, expected=None), 60, 0.2)
        ending = client.communicate(timeout=60)[0]
        for port in 29999, 7:
            wait_until(f"the caller learns that port {port} is closed", functools.partial(is_refused, port), 60)
    equal(ending, "reset\n")


def visitor_connects(machine: Machine, port: int) -> bool:
    with contextlib.suppress(TimeoutError), socket.create_connection((machine.public, port), 0.5):
        return True
    return False


def private_ports_stay_closed_while_the_firewall_is_flushed_and_nothing_can_restore_it() -> None:
    first = site.machines[0]
    ports = int(instances("web")[0]["address"].split(":")[1]), 9099
    container = first.run("pidof", "-s", "redis-server").strip()
    with nothing_leaves_in_clear_text():
        with python_in_web(f"input()\n{RESPOND_LATER}", 0) as late, table_stays_missing(first):
            print(file=late.stdin, flush=True)
            late_port = int(first_line(late))
            equal([port for port in (*ports, late_port) if visitor_connects(first, port)], [])
            first.run("nft", "add table ip other; add chain ip other in { type filter hook input priority 0; }; add rule ip other in "
                             f"ip saddr {VISITOR} ct mark set 0xff")
            socket.create_connection((first.public, 22), 30).close()
            first.run("nft", "delete table ip other")
            first.run("nsenter", "--net", "--target", container, "bash", "-c", "echo private >/dev/udp/248.99.0.1/7")
        site.wait_healthy()
        wait_until("calls work again", lambda: one_connection_reaches_every_instance("http://api", None), 60, 0.2)


def a_program_that_is_not_deployed_responds_in_the_tunnel_after_a_flush() -> None:
    first, second, _ = site.machines
    command = second.command("python3", "-c", RESPOND_LATER, 5432)
    with nothing_leaves_in_clear_text(), subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        equal(first_line(program), "5432")
        with python_in_web(READ_LINE, second.public, 5432) as client:
            equal(first_line(client), "connected")
            with table_stays_missing(second):
                program.communicate("\n", timeout=60)
                has(first.run("python3", "-c", READ_LINE, second.public, 22), "SSH")
            equal(first_line(client), "private")
        site.wait_healthy()


def without_bpf_a_named_user_calls_through_the_tunnel_and_the_node_warns() -> None:
    first, second, _ = site.machines
    first.write(WITHOUT_BPF, "[Service]\nSystemCallFilter=~bpf\n")
    first.sh("echo 'run-as: daemon,root' >>/etc/flotilla/flotilla.yaml")
    restart(first)
    send = f"bash -c 'echo private >/dev/udp/{second.public}/8125; echo private >/dev/tcp/{second.public}/8125; true'"
    for user, warning in ("daemon", "undeclared port of named"), ("flotilla", "named runs as the node's user"), ("root", "named runs as root"):
        site.deploy("named", user=user, listen="none", run="exec sleep 999", place=on(1), stop=QUICK_STOP)
        if user == "daemon":
            with nothing_leaves_in_clear_text():
                site.flotilla("exec", "named", "--", "sh", "-c", send)
                first.sh(f"setpriv --reuid=flotilla {send}")
        wait_until("the node warns", lambda: warning in site.flotilla("ps", expected=None), 120, 0.5)
    site.flotilla("remove", "named", "--yes")
    wait_until("the warning ends", lambda: "named" not in site.flotilla("ps", expected=None), 120, 0.5)


def services_of_root_and_of_the_nodes_user_call_through_the_tunnel() -> None:
    first, second, _ = site.machines
    first.run("rm", WITHOUT_BPF)
    restart(first)
    send = f"echo private >/dev/udp/{second.public}/53; echo private >/dev/udp/{second.public}/65535; head -n 1 </dev/tcp/{second.public}/22"
    with nothing_leaves_in_clear_text():
        for user in "flotilla", "root":
            site.deploy(f"as-{user}", user=user, listen="none", run="exec sleep 999", place=on(1), stop=QUICK_STOP)
            has(site.flotilla("exec", f"as-{user}", "--", "bash", "-c", f"echo >/dev/tcp/{second.public}/8125; {send}"), "SSH")
        first.run("nft", "add table ip other; add chain ip other out { type route hook output priority -151; }; add rule ip other out meta mark set ct mark")
        has(site.flotilla("exec", "as-root", "--", "setpriv", "--reuid=nobody", "--clear-groups", "bash", "-c", send), "SSH")
        first.run("nft", "delete table ip other")
    check('remove "user"' not in site.flotilla("ps", expected=None), "the node warns")


def a_new_port_of_a_service_of_root_is_closed_without_the_server_and_the_table() -> None:
    first, second, _ = site.machines
    join = f"echo 0 >/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/{instances('as-root')[0]['pid']}/cgroup)/cgroup.procs"
    command = first.command("sh", "-ec", f'{join}; exec python3 -c "$0" 0', RESPOND_LATER)
    with server_stays_dead(first), subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        port = int(first_line(program))
        check(not visitor_connects(first, port), "the visitor has connected")
        second.sh(f"timeout 60 bash -c ': </dev/tcp/{first.public}/{port}'")
        kill_router_and_flush(first)
        check(not visitor_connects(first, port), "the visitor has connected without the table")
        with nothing_leaves_in_clear_text():
            first.sh(f"{join}; echo private >/dev/udp/{second.public}/53")
    site.wait_healthy()
    for name in "as-flotilla", "as-root":
        site.flotilla("remove", name, "--yes")


def a_node_warns_while_it_cannot_guard_a_reload() -> None:
    second = site.machines[1]

    def has_warning() -> bool:
        return "a reload of the firewall can expose" in site.flotilla("ps", expected=None)

    with table_stays_missing(second):
        second.sh("tool=$(realpath /usr/sbin/iptables-legacy); install -m 644 $tool /var/lib/iptables-copy; mount --bind /var/lib/iptables-copy $tool")
    wait_until("the node warns", has_warning, 120, 0.5)
    second.run("chmod", "+x", "/var/lib/iptables-copy")
    wait_until("the warning ends", lambda: not has_warning(), 120, 0.5)
    site.wait_healthy()


def a_saved_ruleset_loads_and_its_outdated_rules_are_replaced() -> None:
    first = site.machines[0]

    def has_client() -> bool:
        return "192.0.2.77" in first.run("nft", "list", "ruleset")

    first.write("/etc/flotilla/service-clients", "192.0.2.77")
    wait_until("the client is allowed", has_client, 60, 0.2)
    saved = first.sh("nft list ruleset 2>/dev/null; rm /etc/flotilla/service-clients")
    for script in "", f"flush ruleset\n{saved}", saved:
        first.run("nft", "-f", "-", given=script)
        wait_until("the client is no longer allowed", lambda: not has_client(), 30, 0.2)


def rotating_the_cluster_secret_replaces_the_keys_of_the_tunnel() -> None:
    def keys() -> set[str]:
        return {key for machine in site.machines for key in machine.sh("wg show flotilla-wg public-key; wg show flotilla-wg peers").split()}

    first, old = site.machines[0], keys()
    with nothing_leaves_in_clear_text(), no_call_fails():
        for step in "add", "switch":
            first.run("flotilla", "secret", "rotate", "/etc/flotilla/secret", step)
            secret = first.run("cat", "/etc/flotilla/secret")
            for machine in site.machines:
                reloads = machine.log().count("secret_reloaded")
                machine.sh("cat >/etc/flotilla/secret; kill -HUP $(cat /var/lib/flotilla/flotilla.pid)", given=secret)
                wait_until("the secret is reloaded", lambda: machine.log().count("secret_reloaded") > reloads, 60, 0.2)
        wait_until("no node uses or accepts an old key", lambda: not keys() & old, 30, 0.2)
        wait_until("the new keys work", lambda: one_connection_reaches_every_instance("http://api", None), 60, 0.2)


def a_udp_port_that_the_server_has_not_found_responds_only_to_members() -> None:
    first, second, _ = site.machines
    command = first.command("python3", "-c", RESPOND_TO_DATAGRAMS)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as program, socket.socket(type=socket.SOCK_DGRAM) as visitor:
        equal(first_line(program), "listening")
        visitor.sendto(b"?", (first.public, 9098))
        to_visitor = first_line(program)
        second.sh(f"bash -c 'echo >/dev/udp/{first.public}/9098'")
        equal((to_visitor, first_line(program)), ("dropped", "sent"))


def a_service_sends_through_a_vpn_that_the_other_side_has_opened() -> None:
    """VXLAN with a fixed source port stands in for WireGuard and IPsec, which the kernel may lack."""
    first = site.machines[0]
    with socket.socket(type=socket.SOCK_DGRAM) as other_side:
        def datagram_arrives() -> bool:
            other_side.sendto(b"?", (first.public, 4500))
            first.sh(f"setpriv --reuid {0x70000001} bash -c 'echo wrapped >/dev/udp/192.0.2.2/9'")
            data, (_, port) = other_side.recvfrom(2000)
            return b"wrapped" in data and port == 4500  # Some kernels also use the end of the range.

        other_side.bind((VISITOR, 4500))
        other_side.settimeout(1)
        other_side.sendto(b"?", (first.public, 4500))
        first.sh("setpriv --reuid 1 --inh-caps +net_admin --ambient-caps +net_admin "  # systemd-networkd is not root either
                 f"ip link add vpn up arp off type vxlan id 7 remote {VISITOR} dstport 4500 srcport 4500 4501; ip address add 192.0.2.1/24 dev vpn")
        try:
            wait_until("the datagram arrives", datagram_arrives, 60)
        finally:
            first.run("ip", "link", "delete", "vpn")


def an_undeclared_port_is_closed() -> None:
    first = site.machines[0]
    site.machines[1].sh(f"timeout 20 bash -c ': </dev/tcp/{first.public}/9099'")
    check(not visitor_connects(first, 9099), "the visitor has connected")
    first.run("flotilla", "cluster", "configure", "firewall", "service-ports")
    wait_until("the port is reported", lambda: "port_exposed" in problems(), 60, 0.5)
    socket.create_connection((first.public, 9099), 30).close()
    first.run("flotilla", "cluster", "configure", "firewall", "all-ports")


def a_long_list_of_clients_passes_the_firewall() -> None:
    first, most = site.machines[0], limits.value("FIREWALL_CLIENTS_MAX")
    first.write("/etc/flotilla/service-clients", f"{VISITOR} # ".ljust(most, "x"))
    socket.create_connection((first.public, 9099), 30).close()
    first.write("/etc/flotilla/service-clients", f"{VISITOR} # ".ljust(most + 1, "x"))
    wait_until("the file is reported", lambda: "firewall_failed" in problems(), 60, 0.5)
    first.run("rm", "/etc/flotilla/service-clients")


def a_capture_between_the_machines_has_no_clear_text() -> None:
    captured = capture_visits()
    check(COOKIE.encode() not in captured and b"HTTP/1.1" not in captured, "the capture has clear text")


def drop(machine: Machine, source: Machine, match: str) -> None:
    machine.run("nft", "-f", "-", given=f"table inet fault {{ chain in {{ type filter hook prerouting priority -400; "
                                        f"ip saddr {source.public} meta l4proto udp {match} drop; }}; }}")


def a_broken_tunnel_is_a_problem_and_nothing_falls_back_to_clear_text() -> None:
    first, second, third = site.machines
    drop(second, first, "")
    drop(third, first, "meta length > 1400")
    wait_until("both problems are listed", lambda: {"tunnel_blocked", "tunnel_mtu"} <= problems(), 90, 0.5)
    target = next(one["address"] for one in instances("api") if one["address"].startswith(second.public))
    first.run("curl", "--max-time", 1, f"http://{target}/who", expected=28)
    for machine in second, third:
        machine.run("nft", "delete table inet fault")
    first.run("systemctl", "stop", "flotilla-wireguard")
    first.run("curl", "--max-time", 1, f"http://{target}/who", expected=7)
    first.run("systemctl", "start", "flotilla-wireguard")
    wait_until("the tunnel works again", lambda: "api-" in first.run("curl", "--max-time", 1, f"http://{target}/who", expected=None), 60, 0.2)


def the_problem_of_a_tunnel_quotes_the_error_of_wg() -> None:
    first = site.machines[0]
    first.run("mv", "/usr/bin/wg", "/usr/bin/wg-real")
    try:
        first.write("/usr/bin/wg", "#!/bin/sh\necho 'fopen: Permission denied' >&2; exit 1\n", 0o755)
        first.run("systemctl", "restart", "flotilla-wireguard")
        wait_until("the problem has the error", lambda: "fopen: Permission denied" in first.request("GET", "/v1/flotilla/problems").text(), 120, 0.5)
    finally:
        first.run("mv", "/usr/bin/wg-real", "/usr/bin/wg")
    wait_until("the tunnel works again", lambda: not {"tunnel_failed", "tunnel_blocked"} & problems(), 120, 0.5)


def an_unencrypted_cluster_switches_without_an_outage() -> None:
    site.flotilla("settings", "set", "network.encryption", 0)
    wait_until("clear text is a problem", lambda: "clear_text" in problems(), 90, 0.5)
    check(COOKIE.encode() in capture_visits(), "the capture cannot see clear text")
    drop(site.machines[1], site.machines[0], "")
    site.machines[2].run("nft", "-f", "-", given='table inet wall { chain in { type filter hook input priority 0; policy drop; iifname { "lo", "eth0" } accept; }; }')
    with no_call_fails():
        has(site.cluster_up("--encrypt", "--no-firewall-check", "--timeout", "3s", expected=1), "from root@m1 to root@m2 does not work")
        site.machines[1].run("nft", "delete table inet fault")
        site.cluster_up("--encrypt", "--no-firewall-check")
        time.sleep(1)  # calls after the switch count too
    a_capture_between_the_machines_has_no_clear_text()
    for one in instances("api"):
        has(site.machines[0].run("curl", "--max-time", 30, f"http://{one['address']}/who"), one["id"])


def the_tunnel_outlasts_a_reload_while_a_members_name_does_not_resolve() -> None:
    first = site.machines[0]
    site.dns.names["one.example"] = [first.public]
    first.run("flotilla", "cluster", "configure", "advertise", "one.example")
    wait_until("the address is saved", lambda: "one.example" in first.run("cat", "/var/lib/flotilla/member-addresses", expected=None), 60, 0.2)
    link = first.run("cat", "/sys/class/net/flotilla-wg/ifindex")
    del site.dns.names["one.example"]
    first.run("systemctl", "reload", "flotilla")
    site.wait_healthy()
    site.dns.names["one.example"] = [first.public]
    site.deploy("report", job={}, place=on(1), run="true")
    site.flotilla("job", "run", "report")  # waits for the new server's plan
    equal(first.run("cat", "/sys/class/net/flotilla-wg/ifindex"), link)


def an_outdated_router_stays_until_the_new_server_has_a_plan() -> None:
    """The server cannot plan while its own name, which the previous case has set, does not resolve."""
    first = site.machines[0]
    del site.dns.names["one.example"]
    first.sh("cd /var/lib/flotilla; rm member-addresses; : >shims/router.lock; systemctl reload flotilla")
    site.wait_healthy()
    wait_until("the server reports that it cannot plan", lambda: "tunnel_failed" in problems(), 90, 0.5)
    is_replaced = "router_replaced" in first.log()
    site.dns.names["one.example"] = [first.public]
    check(not is_replaced, "the router was replaced without a plan")
    site.flotilla("job", "run", "report")


def calls_continue_with_a_machine_down_and_after_its_return() -> None:
    third = site.machines[2]

    def reaches_web() -> bool:
        with contextlib.suppress(OSError):
            return bool(site.visit(f"https://{DOMAIN}/call/api/who", third).status == 200)
        return False

    with nothing_leaves_in_clear_text(), concurrent.futures.ThreadPoolExecutor() as pool:
        third.power_off()
        has(in_web('curl -sS --fail --max-time 60 "http://api/who?[1-9]"'), "api-")
        visits = pool.submit(wait_until, "its gateway reaches web", reaches_web, 150, 0.02)
        third.boot()
        site.wait_healthy()
        visits.result()


def a_removed_node_and_a_stopped_node_send_nothing_in_clear_text() -> None:
    first, second, third = site.machines
    web = instances("web")[0]["address"]
    connect = f"exec 3<>/dev/tcp/{web.replace(':', '/')}; echo connected; read -r _ || echo private >&3"

    def has_no_tunnel(machine: Machine) -> bool:
        return "2131:" not in machine.run("ip", "rule")

    with nothing_leaves_in_clear_text():
        with subprocess.Popen(third.command("bash", "-ec", connect), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            equal(first_line(client), "connected")
            site.flotilla("members", "remove", 3, "--yes")
            wait_until("the removed node has no tunnel", lambda: has_no_tunnel(third), 90, 0.3)
        wait_until("the removal is in effect", lambda: "to_former_peer" in first.run("nft", "list", "ruleset"), 90, 0.3)
        for source, target in (third, web), (first, f"{third.public}:29999"):
            source.run("setpriv", "--reuid=flotilla", "curl", "--max-time", 30, f"http://{target}", expected=7)
        with table_stays_missing(first):
            first.run("setpriv", "--reuid=flotilla", "curl", "--max-time", 1, f"http://{third.public}:29999", expected=None)
        wait_until("the next server knows the removed node", lambda: "to_former_peer" in first.run("nft", "list", "ruleset"), 90, 0.3)
        with subprocess.Popen(second.command("bash", "-ec", connect), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            equal(first_line(client), "connected")
            drop(first, second, "")
        second.run("systemctl", "stop", "flotilla-services", "flotilla")
        wait_until("the stopped node has cleaned up", lambda: has_no_tunnel(second) and not second.run("ip", "xfrm", "policy"), 90, 0.3)
        wait_until("its reload guard is gone", lambda: "flotilla" not in second.sh("iptables-legacy-save; ip6tables-legacy-save"), 90, 0.3)
        equal(second.run("ss", "-Htn", "state", "fin-wait-1", "dst", web), "")


if __name__ == "__main__":
    sys.exit(run_cases(site, [
        names_work_in_processes_jobs_release_commands_and_exec, each_request_to_an_http_service_passes_the_proxy,
        a_method_that_an_internal_grpc_release_lacks_rolls_it_back, a_registration_is_listed_at_the_address_where_its_process_listens,
        a_reload_loses_no_request_and_a_crash_leaves_tcp, env_refers_to_needs_and_secrets,
        a_tcp_connection_wakes_a_service_and_keeps_it_running, connections_to_a_replaced_instance_are_closed,
        containers_form_a_redis_cluster_under_their_own_host_names, errors_about_the_packets_of_services_stay_in_the_tunnel,
        private_ports_stay_closed_while_the_firewall_is_flushed_and_nothing_can_restore_it, a_saved_ruleset_loads_and_its_outdated_rules_are_replaced,
        a_program_that_is_not_deployed_responds_in_the_tunnel_after_a_flush, a_node_warns_while_it_cannot_guard_a_reload,
        without_bpf_a_named_user_calls_through_the_tunnel_and_the_node_warns, services_of_root_and_of_the_nodes_user_call_through_the_tunnel,
        a_new_port_of_a_service_of_root_is_closed_without_the_server_and_the_table,
        rotating_the_cluster_secret_replaces_the_keys_of_the_tunnel, a_udp_port_that_the_server_has_not_found_responds_only_to_members,
        a_service_sends_through_a_vpn_that_the_other_side_has_opened, an_undeclared_port_is_closed, a_long_list_of_clients_passes_the_firewall,
        a_capture_between_the_machines_has_no_clear_text, a_broken_tunnel_is_a_problem_and_nothing_falls_back_to_clear_text,
        the_problem_of_a_tunnel_quotes_the_error_of_wg,
        an_unencrypted_cluster_switches_without_an_outage, calls_continue_with_a_machine_down_and_after_its_return,
        the_tunnel_outlasts_a_reload_while_a_members_name_does_not_resolve, an_outdated_router_stays_until_the_new_server_has_a_plan,
        a_removed_node_and_a_stopped_node_send_nothing_in_clear_text]))
