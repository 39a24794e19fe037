#!/usr/bin/env python3
"""examples/shop, by its own commands: on three nodes of its own, broken in every way; and installed, onto a node with tokens.

shop_test.py FLOTILLA [--all]: prints TAP. The ways that wait for the fleet's clocks are taken with --all: make check NAME=shop.
"""

import base64
import contextlib
import json
import os
import pathlib
import re
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import browser  # noqa: E402
import pidfds  # noqa: E402
import rig  # noqa: E402
from console_visitor import Content, Visitor  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
SOURCE = pathlib.Path(__file__).resolve().parents[3] / "examples" / "shop"
BASE = rig.own_ports().first
HTTP, GATEWAY = BASE + 500, BASE + 80
ADDR = ("--addr", f"127.0.0.1:{HTTP}")
LIMIT_S = 240
STARTED = []
TOKEN = {}  # variables, once the cluster asks for one
SERVICES = ("web", "account", "delivery", "storefront", "stock", "prices", "checkout", "billing", "customers")
# What the console shows of the shop. The pages of its navigation are visited even if they are not listed.
PAGES = {
    "/ui/overview": Content(("n1", "n2", "n3"), charts=3),
    "/ui/services": Content((*SERVICES, "billing\nWorker", "stock\nDeployed service")),
    "/ui/services/checkout": Content(("checkout-", "storefront"), charts=4),
    "/ui/services/billing": Content(("billing-",), charts=2),
    "/ui/gateway": Content(("storefront", "checkout"), charts=3),
    "/ui/queues": Content(("ORDERS", "BILLS"), charts=1),
    "/ui/queues/ORDERS": Content(("billing",), charts=1),
    "/ui/metrics?query=flotilla_node_memory_used_bytes": Content(("n1", "n2", "n3"), charts=1),
    "/ui/logs?service=till": Content(("order paid",), charts=1),
    "/ui/traces": Content(("storefront: PUT",)),
    "/ui/map": Content((*SERVICES, "ORDERS", "BILLS", "Gateway")),
    "/ui/dashboards": Content(("Nodes",)),
    "/ui/dashboards/built-in%2Fnodes": Content(("CPU usage",), charts=4),
    "/ui/keys?key=shop/open": Content(("Modify index",)),
    "/ui/tree?path=/services/prices": Content(("ephemeral",)),
    "/ui/cluster": Content(("n1", "n2", "n3")),
    "/ui/cluster/1": Content(("Write-ahead log",)),
}
# The pages that show the health of checkout, and where.
BADGES = {"/ui/services": '[aria-label=services] tr:has(a[href^="/ui/services/checkout"]) .badge', "/ui/services/checkout": ".heading .badge",
          "/ui/map": '.box[href*="service=checkout"] .note'}


def environment(**more):
    return {**os.environ, "FLOTILLA": str(PROGRAM), "TMPDIR": str(DIR), "PATH": f"/usr/bin:{os.environ['PATH']}", **TOKEN, **more}


def run(*args, code=0, **more):
    done = subprocess.run(args, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_S, env=environment(**more))
    check(done.returncode == code and "Traceback" not in done.stdout, f"{args}: exit code {done.returncode}\n{done.stdout}")
    return done.stdout


def shop(*args, **more):
    return run(sys.executable, SOURCE / "shop", *args, **more)


def begin(*args, **more):
    """It runs until it is stopped."""
    out = DIR / f"{len(STARTED)}.out"
    with open(out, "w") as file:
        process = subprocess.Popen(args, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=environment(**more),
                                   preexec_fn=lambda: rig.LIBC.prctl(1, signal.SIGTERM, 0, 0, 0))  # PR_SET_PDEATHSIG
    STARTED.append(process)
    wait_until("it is up", lambda: process.poll() is not None or "Ctrl-C" in out.read_text(), LIMIT_S, 0.2)
    check(process.poll() is None, out.read_text())
    return process, out


def end_all():
    for process in reversed(STARTED):
        process.terminate()
        process.wait()


def get(path, port=HTTP):
    headers = {"X-Consul-Token": TOKEN["FLOTILLA_TOKEN"]} if TOKEN else {}
    answer = rig.until_accepted(path, lambda: rig.ask(port, "GET", path, headers=headers), rig.server_error)
    check(answer.status == 200, f"{path}: {answer.status} {answer.text()}")
    return answer


def processes():
    """A descriptor for each instance's process, by the instance's name. Another process can get the number of one that has ended."""
    handles = {}
    for service in get("/v1/fleet/services?instances").json()["services"]:
        for one in service["instances"]:
            with contextlib.suppress(ProcessLookupError):
                if one["alive"] and one["pid"]:
                    handles[f"{one['pid']} of {service['name']}"] = pidfds.open_process(one["pid"])
    return handles


def check_gone(handles):
    for name, handle in handles.items():
        ended = select.poll()
        ended.register(handle)
        check(ended.poll(1000 * rig.SLOWDOWN), f"process {name} is left")  # a process leaves its cgroup shortly before it ends
        os.close(handle)


def broken_by(way, *texts):
    output = shop("break", way, *ADDR)
    check(all(re.search(text, output) for text in (*texts, "/ui/", "The books agree")), output)


def problems_are_reported_with_what_to_do():
    check("sudo apt install nodejs" in shop("start", code=1, PATH=str(DIR)), "a missing package")
    check("bad-release" in shop("break", "window", code=2), "the ways")
    check("the shop is not running" in shop("books", *ADDR, code=1), "no shop")
    check("no node is responding" in shop("start", *ADDR, code=1), "no node")


def it_starts_and_its_services_find_each_other_across_the_protocols():
    output = begin(sys.executable, SOURCE / "shop", "start", "--port-base", str(BASE))[1].read_text()
    check(f"http://127.0.0.1:{HTTP}/ui" in output and f"http://127.0.0.1:{GATEWAY}/shop" in output and output.count("tested") == 9, output)
    check("<title>The tea shop" in get("/shop/", GATEWAY).text() and rig.ask(GATEWAY, "GET", "/shop").status == 301, "the page")
    calls = [re.sub(r"-\d+", "", line) for line in get("/shop/calls", GATEWAY).json()]
    check(calls == ["storefront asked Consul and called stock and prices", "stock asked Eureka and called storefront and prices",
                    "prices asked ZooKeeper and called storefront and stock"], calls)
    for name, protocol in (("storefront", "consul"), ("stock", "eureka"), ("prices", "zookeeper")):
        check({one["protocol"] for one in get(f"/v1/flotilla/services/{name}").json()["instances"]} == {protocol}, name)


def an_order_that_is_sent_again_is_the_same_and_a_wrong_one_is_refused():
    def order(body):
        return rig.until_accepted("an order", lambda: rig.ask(GATEWAY, "PUT", "/shop/orders/mine", body), rig.server_error)

    check([order(body).status for body in ("{", "null", '{"item": "kettle"}')] == [400, 400, 409], "refusals")
    check(order('{"item": "cup"}').json()["number"] == order('{"item": "cup"}').json()["number"], "it is stored twice")


def a_browser_logs_in_and_buys_on_the_static_page():
    if browser.PROGRAM is None:
        return "Chromium is not installed"
    with browser.Browser(f"http://127.0.0.1:{GATEWAY}") as page:
        page.open("/shop")
        page.click("Log in as a guest")
        page.see("Logged in as guest", "Edition 1", "asked Consul")
        page.click("Buy tea")
        page.see("accepted by checkout")
    return None


def the_page_the_jwt_api_and_the_grpc_service_are_released_by_canary_over_https_with_no_failed_request():
    broken_by("canaries", f"HTTPS at 127.0.0.1:{BASE + 443}", "no request failed",
              *(rf"{name} +[1-9]\d* visits to the old edition, [1-9]\d* to the new edition, 0 failed" for name in ("web", "account", "delivery")))


def console() -> Visitor:
    """The shop is new, so its charts have few points."""
    return Visitor(f"http://127.0.0.1:{HTTP}", points=2)


def visit_every_page(tab: Visitor, pages: dict[str, Content], with_tabs: bool) -> str:
    """Returns "", or the reason why axe-core could not examine the pages."""
    trouble, found = tab.load_axe(PROGRAM.parent / "shop_npm"), []
    for path in tab.paths(list(pages), with_tabs):
        tab.visit(path, pages.get(path, Content()))
        found += [] if trouble else tab.violations()
    check(not found, "\n".join(found))
    return trouble


def see_health_of_checkout(tab: Visitor, is_green: bool) -> None:
    for path, badge in BADGES.items():
        tab.visit(path, PAGES[path])
        green, warning = f"{badge}.ok", f"{badge}:is(.warn, .bad)"
        tab.until(f"checkout is {'' if is_green else 'not '}green", lambda: (bool(tab.text(green)), bool(tab.text(warning))) == (is_green, not is_green))


def every_page_of_the_console_shows_the_healthy_shop() -> str:
    with console() as tab:
        tab.visit("/ui/traces?service=checkout", PAGES["/ui/traces"])
        trace = tab.js("visit.links('[aria-label=traces] tbody a')")[-1]
        trouble = visit_every_page(tab, {**PAGES, trace: Content(("storefront", "checkout"))}, with_tabs=True)
        see_health_of_checkout(tab, is_green=True)
    return trouble


def wait_until_breakers_are_closed() -> None:
    wait_until("the breaker is closed", lambda: all(one["state"] == "closed" for one in get("/v1/flotilla/breakers").json()["breakers"]), LIMIT_S)


def the_console_shows_no_green_badge_for_a_failing_service() -> str:
    """One instance of checkout fails its requests, and passes its health check."""
    instance = wait_until("an instance", lambda: next((one["id"] for one in get("/v1/fleet/services/checkout").json()["instances"] if one["routed"]), None))
    key = f"/v1/kv/shop/mood/{instance}"
    rig.until_accepted("the fault", lambda: rig.ask(HTTP, "PUT", key, "failing"), rig.server_error)
    try:
        with console() as tab:
            see_health_of_checkout(tab, is_green=False)
            return visit_every_page(tab, {**PAGES, "/ui/overview": Content(("checkout", f"shop/mood/{instance}"), charts=3)}, with_tabs=False)
    finally:
        rig.until_accepted("the repair", lambda: rig.ask(HTTP, "DELETE", key), rig.server_error)
        wait_until_breakers_are_closed()


def a_bad_release_is_rolled_back():
    broken_by("bad-release", "ROLLED BACK.*(never logged|were errors|did not recover)")


def a_good_release_goes_through():
    broken_by("good-release", "canary, step", "is stable")


def a_failing_instance_is_left_alone_and_comes_back():
    broken_by("failing", "BREAKER", "put it back in rotation")


def a_slow_instance_is_left_alone_and_comes_back():
    broken_by("slow", "BREAKER", "put it back in rotation")


def a_poison_order_is_a_dead_letter_until_it_is_replayed():
    broken_by("poison", "terminated", "shop-unbilled  firing", r"with the value \d+\n", "is billed now")


@contextlib.contextmanager
def investigating(way: str, problem: str, beside: str, *logged: str) -> Iterator[browser.Browser]:
    """Breaks the shop, and clicks the problem on the overview. The caller checks the page and clicks a trace, which must have a log line
    with the texts `logged`. With PICTURES=FOLDER, the pages are saved there."""
    with browser.Browser(f"http://127.0.0.1:{HTTP}") as tab, open(DIR / f"{way}.out", "w") as out:
        tab.screen(1280, 1000)
        tab.open("/ui/")
        breaking = subprocess.Popen([sys.executable, SOURCE / "shop", "break", way, "--hold", "30", *ADDR], stdout=out, stderr=out, env=environment())
        try:
            tab.see_row("problems", problem, beside)
            picture(tab, f"{way}-overview")
            tab.screen(1280, 1900)
            tab.click(problem, within="[aria-label=problems]")
            yield tab
            tab.screen()
            tab.see(*logged, within=".waterfall .log")
            tab.see("storefront", "checkout", within=".waterfall .span")
            picture(tab, f"{way}-trace")
        finally:
            status = breaking.wait(LIMIT_S)
        check(status == 0, (DIR / f"{way}.out").read_text())


def picture(tab: browser.Browser, name: str) -> None:
    if "PICTURES" in os.environ:
        tab.see_no("Loading")
        tab.picture(pathlib.Path(os.environ["PICTURES"], f"shop-{name}.png"))


def investigate_instance(way: str) -> None:
    def newest_trace_is_of_this_incident() -> bool:
        url = tab.js("document.querySelector('[aria-label=traces] tbody a')?.pathname")
        return bool(url) and f' is {way}" trace_id="{url.rpartition("/")[2]}"' in tab.text("pre.output")

    with investigating(way, "The circuit breaker is open for an instance of checkout", "Key shop/mood/checkout-", f' is {way}"') as tab:
        tab.see_row("problems", "timed out at checkout-", "Key shop/mood/checkout-", "was written")
        tab.see_row("instances", "checkout-", "breaker open")
        tab.until("a trace and its log line", newest_trace_is_of_this_incident)
        picture(tab, f"{way}-service")
        tab.click("storefront: PUT", within="[aria-label=traces]")
    wait_until_breakers_are_closed()


def the_console_leads_to_the_key_the_log_line_and_the_trace_of_a_failing_instance() -> None:
    investigate_instance("failing")


def the_console_leads_to_the_key_the_log_line_and_the_trace_of_a_slow_instance() -> None:
    investigate_instance("slow")


def the_console_leads_to_the_variable_the_log_line_and_the_trace_of_a_bad_release() -> None:
    number = get("/v1/fleet/services/checkout").json()["release"]["number"] + 1
    with investigating("bad-release", f"Release {number} of checkout was rolled back", f"checkout release {number} was deployed",
                       "order rejected", "10%") as tab:
        tab.see("env.DISCOUNT", within=".diff ins")
        tab.see("order rejected", "10%", within="pre.output")
        tab.see_row("traces", "storefront: PUT /shop/orders/", "error")
        tab.see("Requests per second", "Latency", "CPU cores", "Memory", within=".columns")
        tab.see(f"#{number}", within=".plot .marker span")
        tab.see_row("calls", "storefront", "checkout")
        picture(tab, "bad-release-service")
        tab.click("storefront: PUT", within="[aria-label=traces]")


def the_console_leads_to_the_message_the_log_line_and_the_trace_of_a_dead_letter() -> None:
    reason = "unsupported payment method: shells"
    with investigating("poison", "Stream ORDERS has dead letters", "consumers failed to process", "order not billed", reason) as tab:
        tab.see_row("dead letters", "consumer: billing", reason, "poison-")
        tab.screen()
        picture(tab, "poison-letter")
        tab.click("Show trace")


def a_rush_scales_up_and_down():
    broken_by("rush", "checkout has 2 instances", "and back")


def orders_go_on_when_the_leader_is_killed():
    broken_by("leader", "kill -9", "orders continued")


def orders_go_on_in_a_partition():
    broken_by("partition", "side=minority", "is reachable again")


def every_acknowledged_order_is_billed_once_and_the_logs_have_the_same_revenue():
    """Counted here once more, with the customers gone."""
    def read(*args):
        """A node that is late with its lines, or an election, makes a command fail."""
        def once():
            return subprocess.run([PROGRAM, *args, "--limit", "5000", *ADDR], capture_output=True, text=True, timeout=LIMIT_S, env=environment())

        return rig.until_accepted(f"flotilla {args}", once, lambda done: f"exit code {done.returncode}: {done.stderr}" if done.returncode else "",
                                  LIMIT_S).stdout.splitlines()

    def lines(service, text):
        return [line for line in read("logs", service, "--grep", text) if text in line]

    run(PROGRAM, "stop", "customers", "--timeout", "120", *ADDR)
    output = shop("books", *ADDR)
    bills = [json.loads(base64.b64decode(json.loads(line)["data"])) for line in read("queue", "peek", "BILLS", "--json")]
    names = [bill["order"] for bill in bills]
    acknowledged = {re.search(r'order="(\w+)"', line)[1] for line in lines("customers", "order acknowledged")}
    check(acknowledged and acknowledged | {"mine"} <= set(names) and len(names) == len(set(names)), f"{acknowledged} and {names}")
    check("Revenue per minute" in output and "The books agree" in output, output)
    paid = dict(re.search(r"order=(\S+) .* euros=(\S+)", line).groups() for line in lines("till", "order paid"))
    check(all(round(float(paid[bill["order"]]) * 100) == bill["cents"] for bill in bills if bill["order"] in acknowledged), f"{paid} and {bills}")


def the_books_find_a_line_and_a_bill_too_many():
    def complaint():
        code = f"from keeper import books, cluster\ntry: print(books.compare(cluster.Cluster('{ADDR[1]}')))\nexcept OSError as error: print(error)"
        return run(sys.executable, "-B", "-c", code, PYTHONPATH=str(SOURCE))

    line = [str(time.time_ns()), 'msg="order paid" number=1 euros=1']
    push = json.dumps({"streams": [{"stream": {"service_name": "till"}, "values": [line]}]})
    answer = rig.until_accepted("a push", lambda: rig.ask(HTTP, "POST", "/loki/api/v1/push", push, {"Content-Type": "application/json"}), rig.server_error)
    check(answer.status == 204, f"the push: {answer.status} {answer.text()}")
    wait_until("the line is found", lambda: "euros, but the logs" in complaint(), LIMIT_S)
    run(PROGRAM, "queue", "publish", "bills.new", '{"order": "mine", "cents": 1}', "--id", "again", *ADDR)
    wait_until("the bill is found", lambda: "order mine has 2 bills" in complaint(), LIMIT_S)


def stop_leaves_nothing_of_its_own_nodes():
    pids = processes()
    shop("stop", *ADDR)
    check(STARTED[0].wait(LIMIT_S) == 0 and not list(DIR.glob("flotilla-dev-*")), "its nodes' data")
    check_gone(pids)


def installed_it_visits_a_node_with_tokens_and_leaves_it_as_it_was():
    def state():
        paths = ("/v1/flotilla/gateway", "/v1/flotilla/settings", "/v1/flotilla/rules", "/v1/kv/?keys", "/v1/flotilla/access", "/v1/fleet/secrets")
        return [*(get(path).json() for path in paths), get("/v1/fleet/services").json()["services"], get("/v1/flotilla/services").json()["services"],
                run(PROGRAM, "queue", "ls", "--json", *ADDR), run(PROGRAM, "zk", "ls", "/", "--zookeeper", f"127.0.0.1:{BASE + 181}",
                                                                    FLOTILLA_ZOOKEEPER_AUTH=f"any:{secret}")]

    end_all()
    installed = shutil.copytree(SOURCE, DIR / "share/flotilla/examples/shop", ignore=shutil.ignore_patterns("__pycache__"))
    (DIR / "bin").mkdir()
    (DIR / "bin/flotilla").symlink_to(PROGRAM)
    files = sorted(installed.rglob("*"))
    begin(PROGRAM, "dev", "--nodes", "1", "--port-base", str(BASE))
    run(PROGRAM, "route", "add", "--host", "mine.example", "--service", "mine", *ADDR)
    run(PROGRAM, "kv", "put", "shop/greeting", "as in docs/guides/cluster.md", *ADDR)
    run(PROGRAM, "kv", "put", "shop/mood/mine", "x", *ADDR)
    check("already has keys under shop/mood/" in shop("start", *ADDR, code=1), "what is somebody else's")
    run(PROGRAM, "kv", "delete", "shop/mood/mine", *ADDR)
    run(PROGRAM, "access", "init", "--save", DIR / "root.token", *ADDR)
    check("export FLOTILLA_TOKEN" in shop("start", *ADDR, code=1), "no token")
    secret = (DIR / "root.token").read_text().strip()
    TOKEN.update(FLOTILLA_TOKEN=secret)
    before = state()
    visit, out = begin(installed / "shop", "start", *ADDR, FLOTILLA="")
    check("already running on that cluster" in shop("start", *ADDR, code=1), "a second one")
    check("requires the shop's own cluster" in shop("break", "leader", *ADDR, code=1), "a node that is not its own")
    for way in ["poison", "failing", "bad-release", "canaries"] if "--all" in sys.argv else ["poison"]:
        broken_by(way)
    pids = processes()
    visit.send_signal(signal.SIGINT)
    check(visit.wait(LIMIT_S) == 0, out.read_text())
    check_gone(pids)
    wait_until(f"all is as it was: {before}", lambda: state() == before, LIMIT_S, 0.5)
    check(sorted(installed.rglob("*")) == files, "it has written beside its files")


SLOW = [a_good_release_goes_through, a_slow_instance_is_left_alone_and_comes_back, a_rush_scales_up_and_down, orders_go_on_in_a_partition,
        the_console_leads_to_the_key_the_log_line_and_the_trace_of_a_failing_instance,
        the_console_leads_to_the_key_the_log_line_and_the_trace_of_a_slow_instance,
        the_console_leads_to_the_variable_the_log_line_and_the_trace_of_a_bad_release,
        the_console_leads_to_the_message_the_log_line_and_the_trace_of_a_dead_letter]
with tempfile.TemporaryDirectory(prefix="flotilla-shop-") as TEMPORARY:
    DIR = pathlib.Path(TEMPORARY)
    try:
        STATUS = rig.run_cases([
            problems_are_reported_with_what_to_do, it_starts_and_its_services_find_each_other_across_the_protocols,
            an_order_that_is_sent_again_is_the_same_and_a_wrong_one_is_refused, a_browser_logs_in_and_buys_on_the_static_page,
            the_page_the_jwt_api_and_the_grpc_service_are_released_by_canary_over_https_with_no_failed_request,
            every_page_of_the_console_shows_the_healthy_shop, the_console_shows_no_green_badge_for_a_failing_service, a_bad_release_is_rolled_back,
            a_failing_instance_is_left_alone_and_comes_back, a_poison_order_is_a_dead_letter_until_it_is_replayed,
            orders_go_on_when_the_leader_is_killed, *(SLOW if "--all" in sys.argv else []),
            every_acknowledged_order_is_billed_once_and_the_logs_have_the_same_revenue, the_books_find_a_line_and_a_bill_too_many,
            stop_leaves_nothing_of_its_own_nodes, installed_it_visits_a_node_with_tokens_and_leaves_it_as_it_was])
    finally:
        end_all()
sys.exit(STATUS)
