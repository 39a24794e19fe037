"""The list of services, and the page of one."""

import json
import os
import signal
import time
import urllib.parse
import uuid

import zipkin_sample
from console_rig import MARKUP, Tab, World
from fleet_rig import AT_ONCE, RUN
from rig import check, wait_until

VIEWS = {"/ui/services?q=svc-": "svc-down", "/ui/services/svc-cart": "database gone", "/ui/services/svc-cart?tab=history": "registered"}


def register(world, name, id, status="passing", node=None, **more):
    world.must("PUT", "/v1/agent/service/register", {"Name": name, "ID": id, "Address": "10.0.0.7", "Port": 80,
                                                     "Check": {"CheckID": f"beat-{id}", "TTL": "1h", "Status": status}, **more}, node)


def by_eureka(world, name, id, port):
    """As an import does it: the cluster has no port for Eureka's clients."""
    instance = {"instanceId": id, "app": name, "hostName": "10.0.0.8", "ipAddr": "10.0.0.8", "status": "UP", "port": {"$": port, "@enabled": "true"},
                "dataCenterInfo": {"name": "MyOwn"}, "leaseInfo": {"durationInSecs": 3600}}
    world.must("POST", "/v1/flotilla/eureka/batch", {"replicationList": [{"appName": name, "id": id, "action": "Register", "instanceInfo": instance}]})


def on_machine(world, machine, names):
    for start in range(0, len(names), 64):
        world.must("PUT", "/v1/txn", [{"Service": {"Verb": "set", "Node": machine, "Service": {"Service": name, "ID": name, "Port": 80}}}
                                      for name in names[start:start + 64]])


def instances(world, name):
    answer = world.request("GET", f"/v1/flotilla/services/{urllib.parse.quote(name, safe='')}?stale")
    return {row["node"]: row["served"] for row in answer.json().get("instances", [])}


def seed(world):
    wait_until("the node knows since when things are so", lambda: "node_started" in world.request("GET", "/v1/flotilla/changes").text())
    register(world, "svc-cart", "cart-1", Tags=["v2", "blue"], Meta={"zone": "a"})
    register(world, "svc-cart", "cart-2", Port=81)
    world.must("PUT", "/v1/agent/check/fail/beat-cart-2?note=database%20gone%0Asecond%20line")
    by_eureka(world, "svc-cart", "host7:cart", 82)
    document = json.dumps({"name": "svc-cart", "id": "z", "address": "10.0.0.9", "port": 83})
    world.shell(f"flotilla zk create /services/svc-cart/z '{document}' --parents --zookeeper {world.node.host}:{world.node.zookeeper}")
    register(world, "svc-down", "down-1", "critical")
    register(world, "svc-auth", "auth-1")
    world.must("PUT", "/v1/catalog/register", {"Node": "svc-machine", "Address": "10.0.0.10"})


def names(tab):
    return [row[0].split("\n")[0] for row in tab.rows("services")]


def services_are_listed_failing_first_and_live(world, tab):
    tab.open("/ui/services?q=svc-")
    tab.see_row("services", "svc-cart", "degraded", "3 of 4", "1 critical")
    tab.until("their order", lambda: names(tab) == ["svc-down", "svc-cart", "svc-auth"])
    tab.click("failing")
    tab.until("the failing ones", lambda: names(tab) == ["svc-down"])
    world.must("PUT", "/v1/agent/check/fail/beat-auth-1")
    tab.see_row("services", "svc-auth", "failing", "0 of 1", "for ")
    world.must("PUT", "/v1/agent/check/pass/beat-auth-1")
    tab.fill("Filter services", "SVC-A")
    tab.see("No service is failing.")
    check(tab.url() == "/ui/services?q=SVC-A&state=failing" and tab.focused() == "Filter services", tab.url())


def services_are_paged(world, tab):
    on_machine(world, "svc-machine", [f"paged-{number:02}" for number in range(60)])
    tab.open("/ui/services?q=paged-")
    tab.see("1–50 of 60")
    tab.click("Next")
    tab.until("the second page", lambda: names(tab) == [f"paged-{number}" for number in range(50, 60)])
    for number in range(49, 60):
        world.must("PUT", "/v1/catalog/deregister", {"Node": "svc-machine", "ServiceID": f"paged-{number}"})
    tab.until("it turns back when its page is gone", lambda: len(names(tab)) == 49)


def store_requests(world, service, interval_s, failed):
    """Stores two hours of one request per interval; failed(n) is the number of errors among the first n requests."""
    now = int(time.time())
    counts = [(at, (at - now + 7200) // interval_s) for at in range(now - 7200, now + 1, 20)]
    labels = {"job": "flotilla", "instance": "n1", "service": service}
    requests = {"__name__": "flotilla_gateway_service_requests_total", **labels}
    world.write_metrics([({**requests, "class": "2xx"}, [(at, n - failed(n)) for at, n in counts]),
                         ({**requests, "class": "5xx"}, [(at, failed(n)) for at, n in counts]),
                         *(({"__name__": "flotilla_gateway_service_duration_us_bucket", **labels, "le": bound}, counts) for bound in ("4000", "+Inf"))])


def send_calls(world, service, count, failures):
    def call(number):
        span = {"traceId": uuid.uuid4().hex, "name": "get", "timestamp": time.time_ns() // 1000 - 5_000_000, "duration": 20_000}
        return [{**span, "id": "1".zfill(16), "kind": "CLIENT", "localEndpoint": {"serviceName": "red-caller"}},
                {**span, "id": "2".zfill(16), "parentId": "1".zfill(16), "kind": "SERVER", "localEndpoint": {"serviceName": service},
                 "tags": {"error": "failed"} if number < failures else {}}]

    zipkin_sample.send(world.node.http, [span for number in range(count) for span in call(number)])


def a_service_that_fails_requests_is_never_green(world, tab):
    """No gateway has seen these requests since it started, so only the stored data shows the errors."""
    for number, name in enumerate(("red-busy", "red-fine", "red-Quiet", "red-traced", "red-unmeasured")):
        register(world, name, name, Port=90 + number)
    store_requests(world, "red-busy", 1, lambda n: n // 5)
    store_requests(world, "red-fine", 2, lambda n: 0)
    store_requests(world, "red-Quiet", 60, lambda n: min(n, 110) * 15 // 100)
    send_calls(world, "red-traced", 20, 3)
    tab.open("/ui/services?q=red-&kind=registered")
    tab.see_row("services", "red-busy", "recent errors", "20%", "3.8 ms")
    tab.see_row("services", "red-Quiet", "recent errors", "In the last hour")
    tab.see_row("services", "red-traced", "recent errors", "~15%", "From sampled traces")
    tab.see_row("services", "red-fine", "healthy", "0%")
    check(all("unknown" in cell for cell in tab.see_row("services", "red-unmeasured", "healthy")[2:5]), "no data is not zero")
    tab.until("two sparklines for each counted service", lambda: tab.js("document.querySelectorAll('.service-list .spark').length") == 6)
    tab.click("Req/s")
    tab.until("the busiest first", lambda: names(tab)[:2] == ["red-busy", "red-fine"] and names(tab)[-1] == "red-unmeasured")
    tab.open("/ui/services/RED-BUSY")
    tab.see("recent errors", within=".heading")


def the_most_urgent_finding_is_the_health(world, tab):
    def health(**facts):
        found = tab.js(f"import('/ui/lib/health.js').then(module => module.serviceHealth({json.dumps(facts)}))")
        return [found["tone"], found["label"], *found["others"]]

    tab.open("/ui/services?q=svc-")
    passing, errors = {"state": "passing"}, [{"code": "error_rate", "severity": "critical"}]
    for facts, expected in (({"registered": passing, "problems": errors, "errors": 0.15}, ["bad", "high error rate"]),
                            ({"deployed": {"state": "running", "problem": "release_failed"}, "problems": errors}, ["bad", "high error rate", "release failed"]),
                            ({"deployed": {"state": "deploying"}, "errors": 0.15}, ["warn", "recent errors"]),
                            ({"deployed": {"state": "stopped"}, "errors": 0.15}, ["idle", "stopped"]),
                            ({"deployed": {"state": "stopped"}, "problems": errors}, ["bad", "high error rate", "stopped"]),
                            ({"registered": passing, "errors": 0.01}, ["ok", "healthy"]),
                            ({"registered": passing, "isUnsure": True}, ["idle", "unknown"]),
                            ({"registered": {"state": "failing"}, "isUnsure": True}, ["bad", "failing"]),
                            ({}, ["idle", "unknown"])):
        check(health(**facts) == expected, f"{facts}: {health(**facts)}")


def a_project_is_listed_together_and_its_limits_are_drawn(world, tab):
    services = {"api": {"run": RUN, "rollout": AT_ONCE, "limit": {"memory": "64MiB", "cpu": 0.1}},
                "mail": {"run": "exec sleep 600", "listen": "none", "rollout": AT_ONCE}, "report": {"run": "true", "job": {"count": 1}}}
    for short_name, file in services.items():
        world.deploy(f"grp-{short_name}", project="grp", short_name=short_name, **file)
    register(world, "grp-external", "grp-external", Port=99)
    tab.open("/ui/services?q=grp-")
    tab.see_row("services", "grp-mail", "Worker", "healthy", "1 of 1", "#1 stable")
    tab.see_row("services", "grp-report", "Job", "idle")
    world.wait_ready("grp-api", 1)
    tab.until("the groups", lambda: names(tab) == ["grp · 3 in total", "grp-api", "grp-mail", "grp-report", "No project", "grp-external"])
    os.kill(world.wait("grp-mail", "its process", lambda service: service["instances"][0]["pid"]), signal.SIGKILL)
    tab.until("a restart", lambda: tab.see_row("services", "grp-mail")[-1] == "1")
    tab.open("/ui/releases?q=grp%2F&sort=-name")
    tab.until("an old link", lambda: names(tab) == ["grp-report", "grp-mail", "grp-api"] and tab.url().startswith("/ui/services?"))
    tab.see("Node capacity")
    labels = {"job": "flotilla", "instance": "n1", "service": "grp-api", "id": "grp-api-0", "release": "1"}
    world.write_metrics([({"__name__": name, **labels}, [(int(time.time()) - age, value) for age in (45, 30, 15)])
                         for name, value in (("flotilla_instance_memory_bytes", 2**25), ("flotilla_instance_cpu_seconds_total", 1))])
    tab.click("grp-api")
    tab.see("limit of release 1", "64 MiB", "reserved by release 1", within=".charts")
    for short_name in services:
        world.remove(f"grp-{short_name}")


def an_environment_is_selected_on_the_service_and_log_pages(world: World, tab: Tab) -> None:
    job = {"run": "true", "job": {}, "short_name": "task", "isolated": True}
    world.deploy("envs-task", project="envs", **job)
    world.deploy("envs-qa-task", project="envs-qa", environment="qa", **job)
    for name in ("envs-task", "envs-qa-task"):
        world.push({"service_name": name}, [[str(time.time_ns()), f"written by {name}"]])
    tab.open("/ui/releases/envs-task")
    tab.fill("Environment", "qa")
    tab.until("the other environment", lambda: tab.url() == "/ui/releases/envs-qa-task")
    tab.open("/ui/logs?service=envs-task")
    tab.see("written by envs-task")
    tab.fill("Project", "envs-qa")
    tab.see("written by envs-qa-task", "--project envs-qa")
    tab.see_no("written by envs-task")
    check("project=envs-qa" in tab.url(), tab.url())
    for name in ("envs-task", "envs-qa-task"):
        world.remove(name)


def a_service_says_why_and_who_by_keyboard(world, tab):
    tab.open("/ui/services?q=svc-cart")
    tab.tab_to("svc-cart")
    tab.press("Enter")
    tab.see("3 of 4 instances in rotation", "degraded for", "Consul, Eureka, ZooKeeper", "mode AP and CP")
    check("cart-2" in tab.see_row("instances", "out of rotation", "is failing: database gone", "Consul on n1, CP", "anonymous@127.0.0.1")[0], "it comes first")
    tab.see_row("instances", "host7:cart", "Eureka, AP")
    check(tab.see_row("instances", "10.0.0.9:83", "ZooKeeper, CP")[-1] == "", "a znode is its program's")
    tab.tab_to("1 check and details of cart-2")
    tab.press("Enter")
    tab.see("second line")
    world.must("PUT", "/v1/agent/check/fail/beat-cart-2?note=database%20gone%0Athird%20line")
    tab.see("third line")
    check(tab.focused() == "1 check and details of cart-2", "it stays open, and keeps the focus")
    tab.tab_to("Start maintenance for cart-1")
    tab.press("Enter")
    tab.command()
    tab.type("new kernel")
    tab.press("Enter")
    tab.see_row("instances", "cart-1", "in maintenance mode: new kernel")
    tab.tab_to("End maintenance")
    tab.press("Enter")
    tab.command()
    tab.press("Enter")
    tab.see("3 of 4 instances in rotation")
    tab.click("History")
    tab.see_row("changes", "taken out of service", "cart-1", "new kernel", "anonymous@127.0.0.1")


def an_action_means_the_very_instance(world, tab):
    """All have one id, and the one that it means by itself is another service's."""
    name = f"same {MARKUP}"
    register(world, "same-other", "same/id")
    register(world, name, "same/id", node=world.nodes[1], Port=81)
    by_eureka(world, "same-eureka", "same/id", 82)
    world.must("PUT", "/v1/catalog/register", {"Node": "svc-machine", "SkipNodeUpdate": True, "Service": {"Service": "same-outside", "ID": "same/id"}})
    for service, node in ((name, "n2"), ("same-eureka", "eureka"), ("same-outside", "svc-machine")):
        tab.open("/ui/services?q=same")
        tab.click(service, within="table")
        tab.click("Start maintenance")
        tab.fill("Reason", "it's $HOME & more")
        world.shell(tab.command() + " --fail")
        tab.press("Escape")
        tab.see("in maintenance mode: it's $HOME & more")
        check(instances(world, service) == {node: False}, service)
        tab.click("Deregister")
        line = tab.command()
        tab.confirm()
        tab.see(f"No instance of {service} is registered.")
        check("has no ID" in world.shell(line), "what is gone is not looked for elsewhere")
    check(instances(world, "same-other") == {"n1": True}, "the namesake is as it was")


def a_services_mode_is_set(world, tab):
    register(world, "moded", "moded-1")
    tab.open("/ui/services/moded")
    tab.click("Set mode")
    tab.fill("Mode", "AP: any node accepts registrations, even without quorum")
    tab.confirm()
    tab.see("mode AP", "Consul on n1, AP")
    tab.click("Set mode")
    tab.fill("Mode", "Protocol default: AP for Eureka, CP for Consul")
    world.shell(tab.command())
    tab.press("Escape")
    tab.see("Consul on n1, CP")


def what_is_deployed_leads_to_its_release(world, tab):
    tab.open("/ui/services/deployed-one")
    tab.see("No instance of deployed-one is registered.")
    world.deploy("deployed-one")
    tab.until("its memory use", lambda: any("ready" in row[1] and "MiB" in row[7] for row in tab.rows("instances") if len(row) > 7))
    tab.click("Registry")
    check(tab.see_row("instances", "deploy on n")[-1] == "", "its instances are the release's to stop")
    tab.click("Deployment", within=".tabs")
    tab.see_row("releases", "1", "stable")
    check(tab.url() == "/ui/releases/deployed-one", tab.url())
    world.remove("deployed-one")


def ten_thousand_services_are_live(world, tab):
    """On a node of their own."""
    with World(world.program, 1) as large:
        large.must("PUT", "/v1/catalog/register", {"Node": "machine", "Address": "10.0.0.10"})
        on_machine(large, "machine", [f"service-{number:04}" for number in range(9999)])
        register(large, "zz-last", "last")
        tab.origin = f"http://{large.node.host}:{large.node.http}"
        tab.open("/ui/services?page=200")
        tab.see("9,951–10,000 of 10,000", "zz-last")
        tab.fill("Filter services", "-777")
        tab.until("ten fit", lambda: names(tab) == [f"service-777{digit}" for digit in range(10)])
        tab.fill("Filter services", "")
        for verb, first in (("fail", "zz-last"), ("pass", "service-0000")):
            large.must("PUT", f"/v1/agent/check/{verb}/beat-last")
            tab.until(f"{first} comes first", lambda first=first: (shown := names(tab))[:1] == [first] and len(shown) == 50)
        tab.open("about:blank")


def a_token_sees_its_own_services(world, tab):
    secret = world.token('service "svc-auth" { policy = "read" }')
    tab.use_token(secret)
    tab.open("/ui/services")
    tab.until("its own alone", lambda: names(tab) == ["svc-auth"])
    tab.see('fleet = "read"', 'logs = "read"')
    tab.see_row("services", "svc-auth", "healthy", "unknown")
    tab.click("svc-auth")
    tab.click("Deregister")
    check('Bearer $FLOTILLA_TOKEN"' in tab.command(), tab.command())
    tab.see("Permission denied", "service:write", within="dialog")
    tab.open("/ui/services/svc-cart")
    tab.see("Permission denied")


CASES = [services_are_listed_failing_first_and_live, services_are_paged, a_service_that_fails_requests_is_never_green, the_most_urgent_finding_is_the_health,
         a_project_is_listed_together_and_its_limits_are_drawn, an_environment_is_selected_on_the_service_and_log_pages,
         a_service_says_why_and_who_by_keyboard,
         an_action_means_the_very_instance, a_services_mode_is_set, what_is_deployed_leads_to_its_release, ten_thousand_services_are_live]
WITH_TOKENS = [a_token_sees_its_own_services]
