#!/usr/bin/env python3
"""Routing, pacing and repetition of notifications, with an SMTP server and mocks of the services. delivery_test.py PROGRAM."""

import email
import email.policy
import http.server
import json
import logging
import os
import pathlib
import re
import socket
import ssl
import subprocess
import sys
import threading
import time
from typing import Any

try:
    from aiosmtpd.controller import Controller
    from aiosmtpd.smtp import AuthResult
except ImportError:  # Debian's packages are installed for Debian's interpreter
    if sys.executable == "/usr/bin/python3":
        raise
    os.execv("/usr/bin/python3", ["/usr/bin/python3", "-B", *sys.argv])

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
from rig import Cluster, ask, check, free_ports, run_cases, wait_until  # noqa: E402

LIMIT_S = 90
PASSWORD, ROUTING_KEY = "pw7Zk2VxW9pLm4", "R0UT1NGKEY3Jd8NcY5uGf1"
LARGE_GROUP = 1200
shared: dict[str, Any] = {}
metrics: dict[str, int] = {}
attempts: list[tuple[str, float]] = []
accepted: list[tuple[str, Any]] = []
rejections: dict[str, list[tuple[int, dict[str, str]]]] = {}  # the next responses of a path
unavailable: set[str] = set()  # paths that reject PagerDuty's trigger events


class Mock(http.server.BaseHTTPRequestHandler):
    """An instance that exposes `metrics`, and the receivers. The path /small accepts at most 300 alerts in a request."""

    def respond(self, status: int, text: str, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(text)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self) -> None:
        self.respond(200, "".join(f"{series} {value}\n" for series, value in list(metrics.items())), {})

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        attempts.append((self.path, time.monotonic()))
        status, headers = rejections[self.path].pop(0) if rejections.get(self.path) else (200, {})
        status = 503 if self.path in unavailable and body["event_action"] == "trigger" else status
        status = 413 if self.path == "/small" and len(body["alerts"]) > 300 else status
        if status == 200:
            accepted.append((self.path, body))
        self.respond(status, "x" * 100_000 if self.path == "/large" else '{"errcode": 0}', headers)

    def log_message(self, *_: Any) -> None:
        pass


class MockServer(http.server.ThreadingHTTPServer):
    request_queue_size = 64

    def handle_error(self, *_: Any) -> None:
        """The node closes connections to servers that it does not trust."""


class Mailbox:
    """An SMTP server that rejects the recipient gone@shop.test."""

    def __init__(self, **options: Any) -> None:
        self.mails: list[Any] = []
        self.logins: list[str] = []
        (self.port,) = free_ports(1)
        Controller(self, hostname="127.0.0.1", port=self.port, server_hostname="mail.test", ready_timeout=LIMIT_S, authenticator=self.authenticate,
                   **options).start()

    def authenticate(self, _server: Any, _session: Any, _envelope: Any, mechanism: str, login: Any) -> Any:
        self.logins.append(mechanism)
        return AuthResult(success=(login.login, login.password) == (b"alerts", PASSWORD.encode()), handled=False)

    async def handle_RCPT(self, _server: Any, _session: Any, envelope: Any, address: str, _options: Any) -> str:
        if address == "gone@shop.test":
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:
        self.mails.append((envelope.rcpt_tos, email.message_from_bytes(envelope.content, policy=email.policy.default)))
        return "250 OK"


def server_context(issuer: str, names: str = "IP:127.0.0.1") -> ssl.SSLContext:
    files = certificates.certificate(shared["node"].directory.parent, "server", shared.get(issuer), names)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files["pem"], files["key"])
    return context


def start_mock(context: ssl.SSLContext | None = None) -> int:
    mock = MockServer(("127.0.0.1", 0), Mock)
    if context is not None:
        mock.socket = context.wrap_socket(mock.socket, server_side=True)
    threading.Thread(target=mock.serve_forever, daemon=True).start()
    return mock.server_address[1]


def url(path: str) -> str:
    return f"http://127.0.0.1:{shared['port']}{path}"


def command(*args: str, status: int = 0) -> str:
    done = subprocess.run([sys.argv[1], *args, f"--addr=127.0.0.1:{shared['node'].http}"], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    check(done.returncode == status, f"{args}: {done.returncode} {done.stdout} {done.stderr}")
    return done.stdout + done.stderr


def put(path: str, body: Any) -> None:
    response = ask(shared["node"].http, "PUT", path, json.dumps(body))
    check(response.status == 200, response.text())


def set_rule(name: str, query: str = "vector(1)", every: str = "200ms", **fields: Any) -> None:
    put(f"/v1/flotilla/rules/{name}", {"query": query, "every": every, **fields})


def rule(name: str) -> dict[str, Any]:
    return next(one for one in ask(shared["node"].http, "GET", "/v1/flotilla/rules").json()["rules"] if one["name"] == name)


def bodies(path: str) -> list[Any]:
    return [body for target, body in list(accepted) if target == path]


def alerts(path: str, name: str, status: str = "firing") -> list[Any]:
    return [alert for body in bodies(path) for alert in body["alerts"] if (alert["labels"]["alertname"], alert["status"]) == (name, status)]


def until(what: str, condition: Any) -> Any:
    return wait_until(what, condition, LIMIT_S, 0.05)


def webhooks_trust_the_private_ca_and_the_system_cas_and_no_other() -> None:
    for issuer in ("private", "system"):
        command("receivers", "set", "secure", f"https://127.0.0.1:{start_mock(server_context(issuer))}/{issuer}")
        command("receivers", "test", "secure")
        set_rule("secure", receiver="secure")
        until("the alert arrives", lambda path=f"/{issuer}": alerts(path, "secure"))
    command("receivers", "set", "unknown", f"https://127.0.0.1:{start_mock(server_context('self'))}/unknown")
    check("certificate" in command("receivers", "test", "unknown", status=1), "the reason is not shown")


def email_is_sent_with_starttls_and_with_implicit_tls() -> None:
    context = server_context("private")
    starttls = Mailbox(tls_context=context, require_starttls=True, auth_required=True)
    implicit = Mailbox(ssl_context=context, auth_require_tls=False, auth_exclude_mechanism=["PLAIN"])
    options = ["--from", "flotilla@shop.test", "--to", "a@shop.test", "--to", "b@shop.test", "--username", "alerts", "--password", PASSWORD]
    command("receivers", "set", "mail", f"smtps://127.0.0.1:{implicit.port}", *options)
    command("receivers", "test", "mail")
    command("receivers", "set", "mail", f"smtp://127.0.0.1:{starttls.port}", *options)
    summary = "磁盘已满" * 8 + "\r\nBcc: c@shop.test\n.\n" + "long " * 300
    set_rule("mailed", receiver="mail", annotations={"summary": summary})
    recipients, message = until("the email arrives", lambda: starttls.mails)[0]
    check((starttls.logins, implicit.logins) == (["PLAIN"], ["LOGIN"]), f"{starttls.logins} {implicit.logins}")
    check(recipients == ["a@shop.test", "b@shop.test"] and "Bcc" not in message and not message.defects, f"{recipients} {message}")
    check(message["Subject"].startswith("[FIRING:1] mailed: " + "磁盘已满" * 8), message["Subject"])
    check(summary.replace("\r", "") in message.get_content().replace("\r", ""), message.get_content())
    command("receivers", "set", "mail", "--to", "gone@shop.test,a@shop.test")
    until("the rejected recipient is reported", lambda: "recipient number 1 with code 550" in rule("mailed")["problem"])
    check(starttls.mails[1][0] == ["a@shop.test"], f"{starttls.mails}")


def email_errors_are_reported() -> None:
    def error_of(server: Mailbox, scheme: str) -> str:
        command("receivers", "set", "wrong", f"{scheme}://127.0.0.1:{server.port}", "--from", "a@shop.test", "--to", "b@shop.test", "--username", "alerts",
                "--password", "wrong")
        return command("receivers", "test", "wrong", status=1)

    check("password with code 535" in error_of(Mailbox(auth_require_tls=False), "smtp"), "a wrong password")
    for server, scheme in ((Mailbox(tls_context=server_context("self")), "smtp"), (Mailbox(ssl_context=server_context("private", "DNS:other.test")), "smtps")):
        check(re.search("certificate|mismatch", error := error_of(server, scheme)) and not server.logins, error)
    check("must be an address" in command("receivers", "set", "wrong", "--to", "a@shop.test\r\nBcc: b@shop.test", status=1), "an invalid address")


def a_chat_gets_merged_messages_and_a_hanging_receiver_delays_nobody() -> None:
    hanging = shared["hanging"] = socket.create_server(("127.0.0.1", 0), backlog=128)
    for number in range(70):
        set_rule(f"hanging-{number}", every="1h", webhook=f"http://127.0.0.1:{hanging.getsockname()[1]}/")
    names = [f"outage-{number:02}" for number in range(30)]
    for name in names:
        set_rule(name, every="1h", webhook=url("/robot/send"))
    until("every rule is named", lambda: all(name in str(bodies("/robot/send")) for name in names))
    check(len(bodies("/robot/send")) < 20 and not rule(names[-1])["delivery"]["failures"], f"{bodies('/robot/send')}")


def retry_after_delays_all_rules_of_the_destination() -> None:
    rejections["/busy"] = [(429, {"Retry-After": "2"})]
    set_rule("busy", webhook=url("/busy"))
    until("the rejection is processed", lambda: rule("busy")["delivery"]["failures"] or bodies("/busy"))
    set_rule("also-busy", webhook=url("/busy"))
    until("both alerts arrive", lambda: alerts("/busy", "busy") and alerts("/busy", "also-busy"))
    first, second, *_ = (at for path, at in attempts if path == "/busy")
    check(second - first > 1.9, f"the second request came after {second - first} s")


def a_long_pause_is_a_problem_of_every_waiting_rule() -> None:
    rejections["/paused"] = [(429, {"Retry-After": "3600"})]
    set_rule("paused", webhook=url("/paused"))
    until("the rejection is processed", lambda: rule("paused")["delivery"]["failures"])
    set_rule("also-paused", webhook=url("/paused"))
    until("the delay is reported", lambda: "requested a pause" in rule("also-paused")["problem"])


def an_alert_that_resolves_during_an_outage_opens_an_incident() -> None:
    def actions(name: str) -> list[str]:
        return [event["event_action"] for event in bodies("/outage") if f"/{name}/" in event["dedup_key"]]

    unavailable.add("/outage")
    command("receivers", "set", "outage", url("/outage"), "--routing-key", ROUTING_KEY)
    metrics["spike"] = 1
    set_rule("brief", "spike > 0", receiver="outage")
    set_rule("mistaken", receiver="outage")
    until("both alerts fire", lambda: rule("brief")["state"] == rule("mistaken")["state"] == "firing")
    metrics["spike"] = 0
    set_rule("mistaken", "vector(1) > 1", receiver="outage")
    until("both alerts resolve", lambda: rule("brief")["state"] == "ok" and actions("mistaken") == ["resolve"])
    unavailable.clear()
    until("the resolution arrives", lambda: "resolve" in actions("brief"))
    check(actions("brief")[0] == "trigger", f"{bodies('/outage')}")


def a_machine_gets_every_alert_of_a_large_group_and_people_get_a_summary() -> None:
    metrics.update({f'down{{host="h{number}"}}': 1 for number in range(LARGE_GROUP)})
    set_rule("stored", f"count(down) == {LARGE_GROUP}", **{"for": "1h"})
    until("the series are stored", lambda: rule("stored")["alerts"])
    for path in ("/small", "/large", "/cgi-bin/webhook/send"):
        set_rule("many" + path.replace("/", "-"), "down", "1h", webhook=url(path), alertname="Many")
    for path in ("/small", "/large"):
        until(f"{path} has every alert", lambda path=path: len({alert["labels"]["host"] for alert in alerts(path, "Many")}) == LARGE_GROUP)
        check(len(alerts(path, "Many")) == LARGE_GROUP, f"{path} got alerts twice")
    (message,) = until("the chat is notified", lambda: bodies("/cgi-bin/webhook/send"))
    check(f"{LARGE_GROUP} firing" in message["text"]["content"] and "/ui/alerts" in message["text"]["content"], f"{message}")


def alerts_are_routed_by_label_and_fall_back_to_the_default_receiver() -> None:
    def events(action: str) -> list[Any]:
        return [event for event in bodies("/v2/enqueue") if event["event_action"] == action]

    command("receivers", "set", "pager", url("/v2/enqueue"), "--routing-key", ROUTING_KEY, "--match", "severity=critical", "--match", "team=shop")
    command("receivers", "set", "shop", url("/shop"), "--match", "team=shop")
    metrics.update({'load{severity="critical",team="shop"}': 1, 'load{severity="warning",team="shop"}': 1, 'load{severity="critical",team="other"}': 1})
    set_rule("routed", "load > 0")
    until("the alert without a receiver is reported", lambda: "match no receiver" in rule("routed")["problem"])
    command("receivers", "set", "default", url("/default"))
    check({alert["labels"]["team"] for alert in until("the fallback arrives", lambda: alerts("/default", "routed"))} == {"other"}, "the fallback")
    until("the team has both alerts", lambda: {alert["labels"]["severity"] for alert in alerts("/shop", "routed")} == {"critical", "warning"})
    (trigger,) = until("the incident is triggered", lambda: events("trigger"))
    check(trigger["routing_key"] == ROUTING_KEY and trigger["payload"]["severity"] == "critical" and trigger["payload"]["source"], f"{trigger}")
    until("the rule lists its receivers", lambda: sorted(rule("routed")["delivery"]["receivers"]) == ["default", "pager", "shop"])
    command("receivers", "set", "pager", "--match", "team=nobody")
    metrics['load{severity="critical",team="shop"}'] = 0
    (resolve,) = until("the former receiver gets the resolution", lambda: events("resolve"))
    check(resolve == {"routing_key": ROUTING_KEY, "event_action": "resolve", "dedup_key": trigger["dedup_key"]}, f"{resolve}")
    check("matchers" in command("receivers", "set", "pager", "--match", "team=~(", status=1), "an invalid matcher is accepted")


def an_alert_is_repeated_and_follows_a_silence_without_an_evaluation() -> None:
    command("receivers", "set", "again", url("/again"), "--repeat", "1s")
    command("silences", "add", "repeated", "--for", "1s")
    set_rule("repeated", every="1h", receiver="again")
    until("the alert is sent and repeated", lambda: len(alerts("/again", "repeated")) >= 2)
    check(len(alerts("/shop", "routed")) < 10, "another receiver gets repetitions")


def no_credential_is_shown_or_stored() -> None:
    node = shared["node"]
    shown = command("receivers", "ls") + command("receivers", "ls", "--json") + command("alerts", "history") + node.log()
    check('{team="shop"}' in shown and PASSWORD not in shown and ROUTING_KEY not in shown, shown)
    check(node.stop() == 0, node.log()[-2000:])
    for file in node.directory.rglob("*"):
        check(not file.is_file() or not any(secret.encode() in file.read_bytes() for secret in (PASSWORD, ROUTING_KEY)), f"{file}")


def main() -> int:
    logging.disable(logging.CRITICAL)
    with Cluster(sys.argv[1], size=1, start=False) as cluster:
        (node,) = cluster.nodes
        shared.update(node=node, port=start_mock(), **{name: certificates.certificate(cluster.root, name) for name in ("private", "system")})
        subprocess.run([sys.argv[1], "secret", "new", cluster.root / "secret"], check=True, capture_output=True)
        os.environ["SSL_CERT_FILE"] = str(shared["system"]["pem"])
        node.start(scrape_every="300ms", tls_servers=shared["private"]["pem"], secret_file=cluster.root / "secret")
        cluster.wait_settled()
        put("/v1/agent/service/register", {"Name": "shop", "Address": "127.0.0.1", "Port": shared["port"], "Tags": ["metrics"]})
        return run_cases([email_errors_are_reported, webhooks_trust_the_private_ca_and_the_system_cas_and_no_other,
                          email_is_sent_with_starttls_and_with_implicit_tls, a_chat_gets_merged_messages_and_a_hanging_receiver_delays_nobody,
                          retry_after_delays_all_rules_of_the_destination, a_machine_gets_every_alert_of_a_large_group_and_people_get_a_summary,
                          a_long_pause_is_a_problem_of_every_waiting_rule,
                          an_alert_that_resolves_during_an_outage_opens_an_incident,
                          alerts_are_routed_by_label_and_fall_back_to_the_default_receiver, an_alert_is_repeated_and_follows_a_silence_without_an_evaluation,
                          no_credential_is_shown_or_stored])


if __name__ == "__main__":
    sys.exit(main())
