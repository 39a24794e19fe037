#!/usr/bin/env python3
"""Alerting on three nodes, with Alertmanager and with mocks of the chat services. alerts_test.py PROGRAM.

The cases build on each other."""

import base64
import hashlib
import hmac
import http.server
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import threading
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from rig import Cluster, ask, check, free_ports, run_cases, server_error, until_accepted, wait_until  # noqa: E402

RULE_FILE = pathlib.Path(__file__).resolve().parents[2] / "fuzz/corpus/rule_file/prometheus"
SECRET = "SECsigning"
LIMIT_S = 90
# The path of each mock, and the responses with which the service accepts and rejects a message.
CHATS = {
    "slack": ("/slack/hidden", (200, "ok"), (200, '{"ok": false, "error": "no_text"}')),
    "discord": ("/api/webhooks/1/hidden", (204, ""), (429, "{}")),
    "dingtalk": ("/robot/send?access_token=hidden", (200, '{"errcode": 0}'), (200, '{"errcode": 310000, "errmsg": "hidden"}')),
    "feishu": ("/open-apis/bot/v2/hook/hidden", (200, '{"code": 0}'), (200, '{"code": 19021}')),
    "wecom": ("/cgi-bin/webhook/send?key=hidden", (200, '{"errcode": 0}'), (200, '{"errcode": 93000}')),
}
shared: dict[str, Any] = {"token": ""}
metrics: dict[str, float] = {}
accepted: list[tuple[str, Any]] = []
rejecting: set[str] = set()


class Mock(http.server.BaseHTTPRequestHandler):
    """An instance that exposes `metrics`, and a receiver that rejects the paths in `rejecting`."""

    def respond(self, status: int, text: str) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self) -> None:
        self.respond(200, "".join(f"{series} {value}\n" for series, value in list(metrics.items())))

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        path, good, bad = next((chat for chat in CHATS.values() if self.path.startswith(chat[0])), (self.path, (200, ""), (503, "")))
        is_rejected = path in rejecting
        if not is_rejected:
            accepted.append((self.path, body))
        self.respond(*(bad if is_rejected else good))

    def log_message(self, *_: Any) -> None:
        pass


class MockServer(http.server.ThreadingHTTPServer):
    def handle_error(self, *_: Any) -> None:
        """A node that is killed resets its connections."""


def url(path: str) -> str:
    return f"http://127.0.0.1:{shared['port']}{path}"


def api(method: str, path: str, body: Any = None, token: str | None = None, at: int = 2) -> Any:
    token = shared["token"] if token is None else token
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    return ask(shared["nodes"][at].http, method, path, None if body is None else json.dumps(body), headers)


def put(path: str, body: Any) -> Any:
    response = until_accepted(f"PUT {path}", lambda: api("PUT", path, body), server_error)
    check(response.status == 200, f"{path}: {response.status} {response.text()}")
    return response


def command(*args: str, status: int = 0) -> str:
    def run() -> subprocess.CompletedProcess[str]:
        return subprocess.run([sys.argv[1], *args, f"--addr=127.0.0.1:{shared['nodes'][2].http}"], capture_output=True, text=True,
                              stdin=subprocess.DEVNULL, env={**os.environ, "FLOTILLA_TOKEN": shared["token"]})

    done = until_accepted(" ".join(args), run, lambda done: done.stderr if done.returncode != status and "leader" in done.stderr else "")
    check(done.returncode == status, f"{args}: {done.returncode} {done.stdout} {done.stderr}")
    return done.stdout + done.stderr


def set_rule(name: str, query: str, *flags: str) -> None:
    command("rules", "set", name, query, "--every", "300ms", *flags)


def rule(name: str, at: int = 0) -> dict[str, Any]:
    return next((one for one in api("GET", "/v1/flotilla/alerts?stale", at=at).json()["rules"] if one["name"] == name), {})


def bodies(path: str) -> list[Any]:
    return [body for target, body in accepted if target.startswith(path)]


def notified(path: str, status: str, **labels: str) -> list[dict[str, Any]]:
    return [alert for body in bodies(path) for alert in body["alerts"] if alert["status"] == status and labels.items() <= alert["labels"].items()]


def history(name: str) -> list[str]:
    return [entry["event"] for entry in json.JSONDecoder().raw_decode(command("alerts", "history", name, "--json"))[0]]


def until(what: str, condition: Any) -> Any:
    return wait_until(what, condition, LIMIT_S, 0.1)


def a_cluster_without_receivers_evaluates_no_builtin_rule() -> None:
    check(api("GET", "/v1/flotilla/rules").json() == {"rules": []}, "the stored rules are not empty")
    builtin = api("GET", "/v1/flotilla/alerts").json()["rules"]
    check({one["state"] for one in builtin} == {"inactive"}, f"{builtin}")


def a_webhook_gets_alertmanagers_payload_after_visible_retries() -> None:
    rejecting.add("/hidden")
    metrics.update({'depth{queue="a"}': 1500, 'depth{queue="b"}': 7})
    set_rule("deep", "depth > 5", "--webhook", url("/hidden"), "--label", "severity=page", "--alertname", "QueueDeep",
             "--annotation", "summary={{ $labels.queue }} has {{ $value | humanize }}", "--annotation", "runbook=wiki")
    failing = until("two attempts fail", lambda: (found := rule("deep")).get("delivery", {}).get("failures", 0) >= 2 and found)
    check("status 503" in failing["problem"] and "next_attempt" in failing["delivery"], f"{failing}")
    for number in range(8):
        put("/v1/flotilla/rules/other", {"query": f"vector({number})", "for": "1h"})
        until("the sender has the change", lambda: [alert["value"] for alert in rule("other").get("alerts", [])] == [str(number)])
    command("rules", "rm", "other")
    # The ninth attempt is due only after three minutes.
    check(rule("deep")["delivery"]["failures"] < 9, "changes of another rule caused attempts")
    rejecting.clear()
    body = until("both alerts arrive", lambda: [body for body in bodies("/hidden") if len(body["alerts"]) == 2])[0]
    check(set(body) == {"version", "groupKey", "truncatedAlerts", "status", "receiver", "groupLabels", "commonLabels", "commonAnnotations",
                        "externalURL", "alerts", "text"}, f"{body}")
    check(body["groupLabels"] == {"alertname": "QueueDeep"} and body["commonAnnotations"] == {"runbook": "wiki"}, f"{body}")
    check(body["commonLabels"]["severity"] == "page" and "queue" not in body["commonLabels"], f"{body}")
    (alert,) = (alert for alert in body["alerts"] if alert["labels"]["queue"] == "a")
    check(set(alert) == {"status", "labels", "annotations", "startsAt", "endsAt", "generatorURL", "fingerprint"}, f"{alert}")
    check(alert["annotations"] == {"summary": "a has 1.5k", "runbook": "wiki", "query": "depth > 5", "value": "1500"}, f"{alert}")
    check("a has 1.5k" in command("alerts", "ls"), "the alert is not listed")
    shared["alert"] = alert
    until("the history has each step", lambda: {"firing", "undelivered", "delivered"} <= set(history("deep")))


def alertmanager_lists_an_alert_until_it_resolves() -> str | None:
    program = shutil.which("prometheus-alertmanager")
    if program is None:
        return "prometheus-alertmanager is not installed"
    (port,) = free_ports(1)
    with tempfile.TemporaryDirectory() as directory:
        pathlib.Path(directory, "config.yml").write_text("route: {receiver: nobody}\nreceivers: [{name: nobody}]\n")
        manager = subprocess.Popen([program, f"--config.file={directory}/config.yml", f"--storage.path={directory}",
                                    f"--web.listen-address=127.0.0.1:{port}", "--cluster.listen-address="], stderr=subprocess.DEVNULL)
        try:
            def listed(name: str) -> dict[str, Any]:
                return {one["labels"].get("queue"): one for one in ask(port, "GET", "/api/v2/alerts").json() if one["labels"]["alertname"] == name}

            until("Alertmanager is ready", lambda: ask(port, "GET", "/-/ready").status == 200)
            command("receivers", "set", "manager", f"http://127.0.0.1:{port}/api/v2/alerts")
            command("receivers", "test", "manager")
            check(listed("flotilla-test"), "the test notification is not listed")
            set_rule("managed", "depth > 5", "--receiver", "manager", "--label", "severity=page", "--alertname", "QueueDeep")
            found = until("both alerts are listed", lambda: len(found := listed("QueueDeep")) == 2 and found)
            check(found["a"]["fingerprint"] == shared["alert"]["fingerprint"], f"{found['a']} {shared['alert']}")
            metrics['depth{queue="b"}'] = 0
            until("one alert resolves", lambda: set(listed("QueueDeep")) == {"a"})
            command("rules", "rm", "managed")
            until("removing the rule resolves the other", lambda: not listed("QueueDeep"))
        finally:
            manager.kill()
            manager.wait()
    return None


def every_node_lists_the_start_and_the_end_of_an_alert_as_changes() -> None:
    def events(at: int) -> list[str]:
        return [one["event"] for one in api("GET", "/v1/flotilla/changes", at=at).json()["changes"] if one.get("rule") == "brief"]

    set_rule("brief", "vector(1)")
    until("the start is listed", lambda: all(events(at) == ["rule_firing"] for at in range(3)))
    set_rule("brief", "vector(1) > 2")
    until("the end is listed", lambda: all(events(at) == ["rule_firing", "rule_resolved"] for at in range(3)))
    check("brief" in command("changes"), "the command does not show the rule")
    command("rules", "rm", "brief")


def signature(key: str, message: str) -> str:
    return base64.b64encode(hmac.new(key.encode(), message.encode(), hashlib.sha256).digest()).decode()


def each_chat_service_gets_its_format_and_its_rejections_are_noticed() -> None:
    flags = {"slack": ["--format", "slack"], "dingtalk": ["--signing-secret", SECRET], "feishu": ["--signing-secret", SECRET]}
    for name, (path, _, _) in CHATS.items():
        command("receivers", "set", name, url(path), *flags.get(name, []))
        rejecting.add(path)
        failure = command("receivers", "test", name, status=1)
        check("was not delivered" in failure and "hidden" not in failure, failure)
        set_rule(name, "vector(1)", "--receiver", name, "--annotation", "summary=<!channel> 1 < 2")
    until("the error code is shown", lambda: "code 310000" in rule("dingtalk").get("problem", ""))
    rejecting.clear()
    got = {name: until(f"{name} is notified", lambda: bodies(path))[0] for name, (path, _, _) in CHATS.items()}
    text = {name: f"firing: {name} is 1 `?!channel> 1 < 2`" for name in CHATS}
    check(got["slack"] == {"text": text["slack"]}, f"{got}")
    check(got["discord"] == {"content": text["discord"], "allowed_mentions": {"parse": []}}, f"{got}")
    for name in ("dingtalk", "wecom"):
        check(got[name] == {"msgtype": "text", "text": {"content": text[name]}}, f"{got}")
    stamp = got["feishu"]["timestamp"]
    check(len(stamp) == 10 and got["feishu"] == {"msg_type": "text", "content": {"text": text["feishu"]}, "timestamp": stamp,
                                                 "sign": signature(f"{stamp}\n{SECRET}", "")}, f"{got}")
    query = dict(urllib.parse.parse_qsl(next(target for target, _ in accepted if target.startswith("/robot/")).split("?")[1]))
    check(len(query["timestamp"]) == 13 and query["sign"] == signature(SECRET, f"{query['timestamp']}\n{SECRET}"), f"{query}")
    command("rules", "test", "wecom")
    for name in CHATS:
        command("rules", "rm", name)
    shown = "".join([api("GET", "/v1/flotilla/alerts").text(), command("receivers", "ls"), command("alerts", "history"), command("changes"),
                     api("GET", "/v1/flotilla/settings").text(),
                     *(node.log() for node in shared["nodes"])])
    check("/hidden" not in shown and "=hidden" not in shown and SECRET not in shown, "a credential is shown")


def a_silence_suppresses_matching_alerts_until_it_ends() -> None:
    silence = command("silences", "add", "QueueDeep", "queue=~c.*", "--comment", "planned").strip()
    check("planned" in command("silences", "ls"), "the silence is not listed")
    until("the sender has the silence", lambda: api("GET", "/v1/flotilla/alerts?stale", at=0).json()["silences"])
    metrics.update({'depth{queue="c"}': 9, 'depth{queue="d"}': 9})
    until("the other alert arrives", lambda: notified("/hidden", "firing", queue="d"))
    until("the alert is marked", lambda: [alert["labels"]["queue"] for alert in rule("deep")["alerts"] if alert["silenced"]] == ["c"])
    check(not notified("/hidden", "firing", queue="c"), "the silenced alert was sent")
    command("silences", "rm", silence)
    until("the alert arrives after the silence", lambda: notified("/hidden", "firing", queue="c"))
    for noun in ("silence", "receiver", "rule"):
        output = command(f"{noun}s", "rm", "no-such", status=1)
        check(f'404: {noun} "no-such" does not exist' in output, output)
    command("silences", "add", "queue=e", "--for", "1s")
    metrics['depth{queue="e"}'] = 9
    until("a silence ends on time", lambda: notified("/hidden", "firing", queue="e") and "queue" not in command("silences", "ls"))
    check("matchers" in command("silences", "add", "queue=~(", status=1), "an invalid matcher is accepted")


def a_silence_matches_an_alert_about_spans() -> None:
    set_rule("spans", "vector(1)", "--label", "__span__=1")
    for matchers in (["spans"], ["spans", "__span__=1"]):
        silence = command("silences", "add", *matchers).strip()
        until(f"{matchers} applies", lambda: [alert["silenced"] for alert in rule("spans").get("alerts", [])] == [True])
        command("silences", "rm", silence)
        until("the silence has ended", lambda: not rule("spans")["alerts"][0]["silenced"])
    command("rules", "rm", "spans")


def templates_that_cannot_be_expanded_are_rejected() -> None:
    for word, template in (("range", "{{ range $name, $_ := $labels }}{{ $name }}{{ end }}"), ("now", "{{ now }}")):
        check(word in command("rules", "set", "wrong", "vector(1)", "--annotation", f"summary={template}", status=1), template)


def an_import_skips_only_the_bad_rules_and_names_them() -> None:
    command("receivers", "set", "team", url("/team"))
    metrics['imported_depth{queue="orders"}'] = 2048
    report, _ = json.JSONDecoder().raw_decode(command("rules", "import", str(RULE_FILE), "--receiver", "team", "--json", status=1))
    expected = [(15, "ignored", "annotation peers"), (7, "imported", "shop-queue-too-deep"), (16, "imported", "shop-job-up-sum"),
                (18, "skipped", "query"), (20, "skipped", '"for"'), (23, "imported", "shop-queue-too-deep-2")]
    check(len(report) == len(expected) and all((row["line"], row["result"]) == one[:2] and one[2] in row["detail"] for row, one in zip(report, expected)),
          f"{report}")
    alert = until("the imported rule fires", lambda: notified("/team", "firing", alertname="QueueTooDeep", severity="critical", team="sales"))[0]
    check(alert["annotations"]["summary"] == "orders has 2.048k messages", f"{alert}")
    check(until("the LogQL rule is stored", lambda: rule("shop-queue-too-deep-2"))["for"] == "24h0m0s", "its pending period")
    for name in ("shop-queue-too-deep", "shop-queue-too-deep-2", "shop-job-up-sum"):
        command("rules", "rm", name)


def imports_of_long_or_chinese_names_do_not_replace_each_other() -> None:
    def imported(alert: str) -> str:
        with tempfile.NamedTemporaryFile("w", encoding="utf-8") as file:
            print(f"groups: [{{name: shop, rules: [{{alert: {alert}, expr: up == 7}}]}}]", file=file, flush=True)
            return json.loads(command("rules", "import", file.name, "--json"))[0]["detail"]

    names = [imported(alert) for alert in ("错误率高", "延迟高", "Long" * 20 + "A", "Long" * 20 + "B", "错误率高")]
    check(len(set(names)) == 4 and names[0] == names[-1], f"{names}")
    for name in set(names):
        command("rules", "rm", name)


def a_failing_rule_notifies_its_receiver_and_keeps_its_alerts() -> None:
    metrics['joined{queue="a"}'] = 1
    set_rule("ambiguous", "joined * on (job) joined", "--receiver", "team", "--label", "team=shop")
    until("the rule fires", lambda: notified("/team", "firing", alertname="ambiguous"))
    metrics['joined{queue="b"}'] = 1
    alert = until("the failure is sent", lambda: notified("/team", "firing", alertname="flotilla-rule-failing", name="ambiguous", team="shop"))[0]
    failing = rule("ambiguous")
    check(alert["annotations"]["description"] == failing["problem"] and (failing["health"], failing["state"]) == ("failing", "firing"), f"{alert} {failing}")
    command("rules", "rm", "ambiguous")
    until("the failure is resolved", lambda: notified("/team", "resolved", alertname="flotilla-rule-failing"))


def a_builtin_rule_can_be_disabled_or_replaced() -> None:
    name = "flotilla-breaker-forced"
    command("receivers", "set", "default", url("/default"))
    command("rules", "test", "flotilla-disk-space")
    check(notified("/default", "firing", alertname="flotilla-test"), "a built-in rule cannot be tested")
    until("the receiver activates the rule", lambda: rule(name)["state"] not in ("inactive", "unknown"))
    command("rules", "enable", name, "--every", "300ms")
    put("/v1/flotilla/breakers", {"service": "pay", "order": "open"})
    alert = until("the rule fires", lambda: notified("/default", "firing", alertname=name, service="pay"))[0]
    check(alert["annotations"]["description"] and alert["annotations"]["next_step"], f"{alert}")
    check("flotilla-" not in command("rules", "ls") and "flotilla-crash-loop" in command("rules", "ls", "--all"), "the lists of rules")
    command("rules", "disable", name)
    until("disabling resolves the alert", lambda: notified("/default", "resolved", alertname=name))
    check(rule(name)["state"] == "disabled", "the state")
    check("no built-in rule" in command("rules", "disable", "deep", status=1), "a stored rule was disabled")
    set_rule(name, "vector(7)")
    until("a stored rule replaces it", lambda: any(one["annotations"]["value"] == "7" for one in notified("/default", "firing", alertname=name)))
    command("rules", "rm", name)
    put("/v1/flotilla/breakers", {"service": "pay", "order": "auto"})


def is_recorded(queue: str) -> bool:
    """True if the replicated state has an alert with this label value."""
    return f"\x05queue\x01{queue}".encode() in snapshot()


def snapshot() -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        command("snapshot", "save", f"{directory}/state")
        return pathlib.Path(directory, "state").read_bytes()


def another_node_delivers_what_the_sender_could_not() -> None:
    rejecting.add("/hidden")
    metrics.update({'depth{queue="a"}': 0, 'depth{queue="f"}': 9})
    until("all nodes have seen the changes",
          lambda: all({"a", "f"} & {alert["labels"]["queue"] for alert in rule("deep", at)["alerts"]} == {"f"} for at in range(3)))
    shared["nodes"][0].kill()
    rejecting.clear()
    until("the new alert arrives", lambda: notified("/hidden", "firing", queue="f"))
    resolved = until("the resolution arrives", lambda: notified("/hidden", "resolved", queue="a"))[0]
    check(resolved["startsAt"] == shared["alert"]["startsAt"], f"{resolved} {shared['alert']}")


def a_resolution_is_delivered_after_all_nodes_were_killed() -> None:
    metrics['depth{queue="g"}'] = 9
    until("the alert is recorded", lambda: notified("/hidden", "firing", queue="g") and is_recorded("g"))
    shared["cluster"].kill_all()
    metrics['depth{queue="g"}'] = 0
    for node in shared["nodes"]:
        node.start(scrape_every="300ms")
    until("the resolution arrives", lambda: notified("/hidden", "resolved", queue="g"))
    shared["cluster"].wait_settled()


def changes_need_operator_write_and_logs_read() -> None:
    with tempfile.TemporaryDirectory() as directory:
        command("access", "init", "--save", f"{directory}/token")
        shared["token"] = pathlib.Path(directory, "token").read_text().strip()

    def token(name: str, rules: str) -> str:
        put("/v1/acl/policy", {"Name": name, "Rules": rules})
        return put("/v1/acl/token", {"Policies": [{"Name": name}]}).json()["SecretID"]

    reader, operator, both = token("reader", 'logs = "read"'), token("operator", 'operator = "write"'), token("both", 'logs = "read"\noperator = "write"')
    check([api("GET", "/v1/flotilla/alerts", token=one).status for one in (reader, operator, "")] == [200, 403, 403], "reading")
    viewer = token("viewer", 'logs = "read"\noperator = "read"')
    shown = "".join(api("GET", f"/v1/flotilla/{path}", token=viewer).text() for path in ("alerts", "rules", "settings", "changes", "status"))
    check("dingtalk" in shown and "/hidden" not in shown and "=hidden" not in shown and SECRET not in shown, "a reader sees a credential")
    check(api("GET", "/v1/snapshot", token=viewer).status == 403, "a reader gets the replicated state")
    for method, path, body in [("PUT", "receivers/x", {"url": url("/x")}), ("POST", "test", {"receiver": "x"}), ("DELETE", "receivers/x", None),
                               ("PUT", "silences/x", {"matchers": '{a="b"}', "duration": "1h"}), ("DELETE", "silences/x", None),
                               ("PUT", "builtin/flotilla-disk-space", {"enabled": False})]:
        for narrow in [reader] + ([] if path == "test" else [operator]):
            check(api(method, f"/v1/flotilla/alerts/{path}", body, narrow).status == 403, f"{method} {path} is allowed")
        response = until_accepted(path, lambda: api(method, f"/v1/flotilla/alerts/{path}", body, both), server_error)
        check(response.status == 200, f"{method} {path}: {response.text()}")
    for node in shared["nodes"]:
        check(node.stop() == 0, node.log()[-2000:])


CASES = [a_cluster_without_receivers_evaluates_no_builtin_rule, a_webhook_gets_alertmanagers_payload_after_visible_retries,
         alertmanager_lists_an_alert_until_it_resolves, every_node_lists_the_start_and_the_end_of_an_alert_as_changes,
         each_chat_service_gets_its_format_and_its_rejections_are_noticed,
         a_silence_suppresses_matching_alerts_until_it_ends, a_silence_matches_an_alert_about_spans,
         templates_that_cannot_be_expanded_are_rejected, an_import_skips_only_the_bad_rules_and_names_them,
         imports_of_long_or_chinese_names_do_not_replace_each_other, a_failing_rule_notifies_its_receiver_and_keeps_its_alerts,
         a_builtin_rule_can_be_disabled_or_replaced,
         another_node_delivers_what_the_sender_could_not,
         a_resolution_is_delivered_after_all_nodes_were_killed, changes_need_operator_write_and_logs_read]


def main() -> int:
    mock = MockServer(("127.0.0.1", 0), Mock)
    threading.Thread(target=mock.serve_forever, daemon=True).start()
    with Cluster(sys.argv[1], start=False) as cluster:
        for node in cluster.nodes:
            node.start(scrape_every="300ms")
        cluster.wait_settled()
        shared.update(cluster=cluster, nodes=cluster.nodes, port=mock.server_address[1])
        put("/v1/agent/service/register", {"Name": "shop", "Address": "127.0.0.1", "Port": shared["port"], "Tags": ["metrics"]})
        return run_cases(CASES)


if __name__ == "__main__":
    sys.exit(main())
