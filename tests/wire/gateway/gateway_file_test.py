#!/usr/bin/env python3
"""The gateway's file: applied, compared, explained and taken back, by the command line, before real instances.

gateway_file_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import collections
import json
import pathlib
import re
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402
from upstream import Instance  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
MANY = 10000 // rig.SLOWDOWN


def run(*words, file=None, node=0, expected=0, limit_s=60):
    """Output of a command, with what it says on standard error."""
    done = subprocess.run([PROGRAM, *words, "--addr", f"127.0.0.1:{CLUSTER.nodes[node].http}"], input=file, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=limit_s)
    check(done.returncode == expected, f"{words}: {done.returncode}\n{done.stdout}")
    return done.stdout


def apply(text, **more):
    return run("apply", "-f", "-", "--note", "a test", file=text, **more)


def ask(path, host="h", node=0, **headers):
    return rig.ask(CLUSTER.nodes[node].gateway, "GET", path, headers={"Host": host, **headers}, timeout_s=10)


def who(path, host="h", node=0, **headers):
    answer = ask(path, host, node, **headers)
    return answer.json()["instance"] if answer.status == 200 else answer.headers["X-Flotilla-Reason"]


def one_file_is_for_all_nodes():
    text = """
routes:
  - match: /*
    to: blue
  - match: shop.example/api/*
    to: green
"""
    out = apply(text)
    check("+ route shop.example-api" in out and "match: shop.example/api/*\n    to: green\n" in out, out)
    for node in range(3):
        wait_until("the gateway follows", lambda n=node: who("/api/x", "shop.example", n) == "green-1")
        check(who("/", node=node) == "blue-1", "the other route")
    check("No changes" in run("diff", "-f", "-", file=text, node=1), "it is so already")
    check("No changes" in run("diff", "-f", "-", file=run("gateway", node=2)), "what is printed is read back")
    out = run("diff", "-f", "-", file=text.replace("to: green", "to: {green: 9, blue: 1}"))
    check("~ route shop.example-api\n    to: green -> {green: 9, blue: 1}" in out, out)
    check(who("/api/x", "shop.example") == "green-1", "a diff changes nothing")


def a_canary_gets_its_share():
    apply("routes: [{match: /*, to: {blue: 80, green: 20}}]")
    wait_until("it begins", lambda: who("/") == "green-1")
    seen = collections.Counter(who("/") for _ in range(500))
    check(set(seen) == {"blue-1", "green-1"} and 50 < seen["green-1"] < 150, f"{seen}")


def a_wrong_file_changes_nothing_and_says_where():
    apply("routes: [{match: /*, to: blue}]")
    before = run("gateway")
    out = apply("routes:\n  - match: /*\n    to: green\n  - match: /x\n    to: green\n    timeuot: 5s\n", expected=1)
    check('line 6, column 5: unknown name "timeuot": did you mean "timeout"?' in out, out)
    check(run("gateway") == before, "not even the half of it")


def a_rollback_is_for_all_nodes_too():
    apply("routes: [{match: /*, to: blue}]")
    apply("routes: [{match: /*, to: green}]")
    wait_until("it is green", lambda: who("/", node=1) == "green-1")
    check("Rolled back the gateway configuration to version" in run("rollback", node=2), "it says so")
    wait_until("it is blue again", lambda: who("/", node=1) == "blue-1")
    run("rollback", node=1)
    wait_until("and taken back", lambda: who("/", node=0) == "green-1")
    history = run("history").splitlines()
    check("back to version" in history[1] and "a test" in history[3], "\n".join(history[:5]))


def fixed_addresses_take_the_place_of_the_registry():
    lone = Instance("none", "lone")
    apply(f"services: {{fixed: {{upstreams: '127.0.0.1:{lone.port}'}}}}\nroutes: [{{match: /*, to: fixed}}]")
    wait_until("it answers", lambda: who("/") == "lone")
    out = run("route", "explain", "GET", "/")
    check(f"127.0.0.1:{lone.port}: no health checks, breaker closed" in out, out)
    apply("routes: [{match: /*, to: fixed}]")
    wait_until("it is gone", lambda: who("/") == "no_endpoint")
    lone.stop()


def what_is_explained_is_what_happens():
    apply("""
routes:
  - {id: all, match: /*, to: blue}
  - {id: canary, match: /*, headers: {X-Canary: "yes"}, to: green}
  - {id: post, match: /a/*, methods: POST, to: green, rate: {limit: 60, per: 1m, by: header, header: X-Key}, body_max: 1KiB}
  - {id: lost, match: lost.example/*, to: nobody}
  - {id: split, match: split.example/*, to: {blue: 3, green: 1}, mirror: {green: 12.5%}}
""")
    wait_until("it is there", lambda: who("/", **{"X-Canary": "yes"}) == "green-1")
    out = run("route", "explain", "GET", "http://h.example/a/b?c", "-H", "X-Canary: no")
    for line in ("route all matches: /*", "route canary does not match: different header, X-Canary", "route post does not match: different method",
                 "Route all handles the request", "service blue: breaker closed", "blue-1 at 127.0.0.1:"):
        check(line in out, f"{line}\n{out}")
    out = run("route", "explain", "POST", "http://h.example/a/")
    check("Rate limit: 60 requests per 60 s for each value of x-key; excess requests are rejected with rate_limited.\n" in out, out)
    check("Body size limit: 1024 bytes; larger requests are rejected with body_too_large.\n" in out, out)
    out = run("route", "explain", "GET", "http://split.example/")
    for line in ("service blue gets 75%: breaker closed", "service green gets 25%: breaker closed", "service green gets a mirrored copy of 12.5% of the requests\n"):
        check(line in out, f"{line}\n{out}")
    out = run("route", "explain", "GET", "/", "-H", "Host: h", "-H", "X-Canary: yes")
    check("Route canary handles the request" in out, out)
    out = run("route", "explain", "GET", "http://lost.example/", expected=1)
    check("service nobody: not registered" in out and "503 no_endpoint" in out, out)
    check(who("/", "lost.example") == "no_endpoint", "so it is")
    out = run("route", "explain", "GET", "http://green/")
    check("the host name selects the service" in out and who("/", "green") == "green-1", out)
    out = run("route", "explain", "GET", "/", "-H", "X-Service: greem", expected=1)
    check("404 no_service" in out and who("/", **{"X-Service": "greem"}) == "no_service", out)
    check("path_traversal" in run("route", "explain", "GET", "/..", expected=1), "as strict as for requests")


def routes_and_requests_meet_in_normal_form():
    apply("routes: [{match: /endel%c3%b8st/*, to: blue}, {match: /%7Eanna/*, to: green, rewrite: {strip: /%7Eanna}}]")
    wait_until("it is there", lambda: who("/~anna/x") == "green-1")
    for path in ("/endel%c3%b8st/x", "/endel%C3%B8st"):
        check(who(path) == "blue-1", path)
    for path in ("/%7Eanna/x", "/~anna/x", "/%7eanna/%78"):
        check(who(path) == "green-1", path)
        check(ask(path).json()["path"] == "/x", f"{ask(path).json()}")


def an_older_file_says_what_it_takes_back():
    apply("routes: [{match: /*, to: blue}, {match: /a/*, to: blue}]")
    old = run("gateway")
    run("route", "add", "--path", "/a", "--service", "green")
    run("route", "add", "--path", "/b", "--service", "green")
    version = int(run("gateway").split()[2])
    for words in (("diff",), ("apply",)):
        out = run(*words, "-f", "-", file=old)
        check(f"reverts changes made in version {version} (route b, by anonymous): route b\n" in out, out)
        check(f"reverts changes made in version {version - 1} (route a, by anonymous): route a\n" in out, out)
        check("): route all" not in out, out)
    out = run("apply", "-f", "-", "--if-version", str(version), file="routes: []", expected=1)
    check(f"409: the gateway configuration was not changed: the current version is {version + 1}, not {version}" in out, out)
    check("- route a" in run("apply", "-f", "-", "--if-version", str(version + 1), file="routes: [{match: /*, to: blue}]"), "the newest one may")


def who_gets_no_requests_is_told():
    out = apply("services: {old: {at: '127.0.0.1:1'}}\nroutes: [{match: /a, to: {blue: 1, bleu: 1}}, {match: /b, to: [old, bleu]}]")
    check(out.count("not registered") == 1 and "route a points to service bleu, which is not registered" in out, out)
    out = apply("routes: [{id: a, match: /a, to: blue}, {id: b, match: [/b, /a], to: blue}, {id: c, match: /a, methods: GET, to: blue}]")
    check(out.count("both match") == 1 and "routes a and b both match /a; only the older route gets the requests" in out, out)


def a_route_takes_the_place_of_who_had_these_requests():
    apply("routes: [{id: cart, match: Shop.example/cart/*, to: blue}, {id: post, match: shop.example/cart/*, methods: POST, to: blue}]")
    out = run("route", "add", "--host", "shop.example", "--path", "/cart", "--service", "green=3,blue=1")
    check("route cart: shop.example/cart -> green 3, blue 1 (replaces blue)\n" in out, out)
    check(len(run("route", "ls").splitlines()) == 3, "it is the same route")
    for service in ("green=3,blue=x", "=1", "a,,b"):
        check("--service: expected a name, or weighted names" in run("route", "add", "--service", service, expected=2), service)


def an_instance_that_nothing_can_be_sent_to_is_no_riddle():
    for lack, text, told in (({"Address": "web-1.invalid", "Port": 80}, "none of the host names of the service's instances resolves", "whose host name does not resolve"),
                             ({"Address": "127.0.0.1"}, "has a port and an address", "without a port or an address")):
        register = json.dumps({"Name": "riddle", **lack})
        check(rig.ask(CLUSTER.nodes[0].http, "PUT", "/v1/agent/service/register", register).status == 200, "registered")
        wait_until("the gateway knows it", lambda: who("/", "riddle") == "no_endpoint")
        check(text in ask("/", "riddle").text(), ask("/", "riddle").text())
        out = run("route", "explain", "GET", "http://riddle/", expected=1)
        check(f"    1 {told}: cannot receive requests\n" in out, out)
        check(rig.ask(CLUSTER.nodes[0].http, "PUT", "/v1/agent/service/deregister/riddle").status == 200, "gone")
        wait_until("the gateway knows that, too", lambda: who("/", "riddle") != "no_endpoint")


def a_node_that_does_not_know_yet_says_so():
    """Without a majority it cannot learn what it has missed."""
    apply("routes: [{match: /*, to: blue}, {match: lost.example/*, to: nobody}]")
    wait_until("it is there", lambda: who("/", "lost.example") == "no_endpoint" and who("/") == "blue-1")
    node, *others = CLUSTER.nodes
    node.wait_commit_recorded()
    for each in CLUSTER.nodes:
        each.kill()
    node.start()
    try:
        wait_until("it listens", lambda: node.status() is not None)
        for path, headers in (("http://lost.example/", ()), ("http://h/", ("-H", "X-Service: greem"))):
            out = run("route", "explain", "GET", path, *headers, expected=1)
            check("Rejected: 503 starting" in out, out)
        check(who("/", "lost.example") == who("/", **{"X-Service": "greem"}) == "starting", "so it is")
    finally:
        for each in others:
            each.start()
    wait_until("it knows", lambda: who("/", "lost.example") == "no_endpoint")
    check("503 no_endpoint" in run("route", "explain", "GET", "http://lost.example/", expected=1), "and explains it")


def the_files_of_the_guide_are_right():
    guide = (pathlib.Path(__file__).resolve().parents[3] / "docs/guides/gateway.md").read_text()
    files = [text for text in re.findall(r"```yaml[^\n]*\n(.*?)```", guide, re.DOTALL) if "routes:" in text]
    check(len(files) >= 6, "there are some")
    for file in files:
        if "secret:" not in file:  # this cluster stores none; hidden_secrets_test.py has that file
            run("diff", "-f", "-", file=file)


def ten_thousand_routes_change_under_load():
    """No request fails or waits while the whole table is replaced again and again."""
    apply("routes: [{id: load, match: load.example/*, to: blue}]")
    for node in range(3):
        wait_until("it is there", lambda n=node: who("/", "load.example", n) == "blue-1")
    stop, slowest, failed = threading.Event(), [], []

    def load(node):
        while not stop.wait(0.005):  # clients that never rest would starve the thread that reads the file
            began = time.monotonic()
            answer = ask("/", "load.example", node)
            slowest.append(time.monotonic() - began)
            if answer.status != 200:
                failed.append(answer.status)

    clients = [threading.Thread(target=load, args=(node,)) for node in range(3)]
    for client in clients:
        client.start()
    for turn in ("blue", "green"):
        text = "routes:\n- {id: load, match: load.example/*, to: blue}\n" + "".join(
            f"- {{match: shop{i // 10}.example/v{i % 10}/*, to: {turn}, timeout: 7s, request: {{set: {{X-Shop: shop{i // 10}}}}}}}\n"
            for i in range(MANY))
        # The file is read by a thread that makes way for the edges, and so for whatever else keeps the machine busy.
        run("apply", "-f", "-", "--json", "--timeout", "140", file=text, limit_s=150)
        wait_until("it is there", lambda t=turn: who("/v7/x", f"shop{MANY // 10 - 1}.example") == t + "-1")
    stop.set()
    for client in clients:
        client.join()
    history = run("history").splitlines()
    check(history[1].endswith(f"and {MANY - 3} more"), history[1])
    slowest.sort()
    check(not failed and len(slowest) > 100, f"{len(slowest)} requests, failed: {failed}")
    print(f"# {len(slowest)} requests meanwhile, half in {1000 * slowest[len(slowest) // 2]:.1f} ms, "
          f"all in {1000 * slowest[-1]:.1f} ms", flush=True)


CASES = [
    one_file_is_for_all_nodes,
    a_canary_gets_its_share,
    a_wrong_file_changes_nothing_and_says_where,
    a_rollback_is_for_all_nodes_too,
    fixed_addresses_take_the_place_of_the_registry,
    what_is_explained_is_what_happens,
    routes_and_requests_meet_in_normal_form,
    an_older_file_says_what_it_takes_back,
    who_gets_no_requests_is_told,
    a_route_takes_the_place_of_who_had_these_requests,
    an_instance_that_nothing_can_be_sent_to_is_no_riddle,
    a_node_that_does_not_know_yet_says_so,
    the_files_of_the_guide_are_right,
    ten_thousand_routes_change_under_load,
]

if __name__ == "__main__":
    chosen = [case for case in CASES if case.__name__ in sys.argv[2:]] or CASES
    with rig.Cluster(PROGRAM) as CLUSTER:
        for name in ("blue", "green"):
            Instance(name, f"{name}-1").register(CLUSTER.nodes[0])
        status = rig.run_cases(chosen)
    sys.exit(status)
