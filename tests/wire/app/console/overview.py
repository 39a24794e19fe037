"""The overview."""

import json
import re
import time

import nats_rig
import wall_clock
from console_rig import MARKUP
from rig import ask, check, free_ports, wait_until

VIEWS = {"/ui/": "Requests per second"}
FAILING = f"overview {MARKUP}\u202e"
SHOWN = f"overview {MARKUP}\\u202e"


def register(world, status):
    world.must("PUT", "/v1/agent/service/register", {"ID": "overview-1", "Name": FAILING, "Port": 1, "Check": {"TTL": "1h", "Status": status}})


def trouble(tab, *texts):
    """Its row, on whichever page of the list it is."""
    def look():
        found = next((row for row in tab.rows("problems") if all(text in "\t".join(row) for text in texts)), None)
        if not found and tab.text(".card:first-child .pager"):
            is_last = tab.js("document.querySelector('.card:first-child .pager button:last-child').ariaDisabled") == "true"
            tab.open("/ui/") if is_last else tab.click("Next", within=".card:first-child")
        return found

    return tab.until(f"the trouble {texts}", look)


def has_age(row):
    check(re.fullmatch(r"[\d.]+ (s|min)", row[-1]), f"since when is not said: {row}")


def a_service_that_fails_is_told_live_with_what_changed(world, tab):
    register(world, "passing")
    tab.open("/ui")
    tab.see("3 of 3", "leader: n")
    tab.fill("Filter changes", "overview")
    tab.see_row("changes", SHOWN, "registered an instance")
    world.must("PUT", "/v1/agent/check/fail/service:overview-1?note=no+database")
    tab.see_row("changes", SHOWN, "has a failing instance", "no database")
    check(tab.focused() == "Filter changes" and tab.js("document.activeElement.value") == "overview", "what was typed is gone")
    has_age(trouble(tab, f"{SHOWN} is failing"))
    tab.tab_to(f"{SHOWN} is failing")
    tab.press("Enter")
    tab.see(SHOWN, within="h1")
    world.must("PUT", "/v1/agent/service/deregister/overview-1")
    tab.js("history.back()")
    tab.see("Needs attention")
    tab.see_no("overview <", within="[aria-label=problems]")


def breakers_releases_dead_letters_and_rules_are_told(world, tab):
    order = {"service": "overview-shut", "order": "open"}
    world.must("PUT", "/v1/flotilla/breakers", order)
    world.must("PUT", "/v1/flotilla/rules/overview-rule", {"query": "vector(1)", "every": "1s"})
    world.deploy("overview-broken", test={"gate": "false"})
    nats_rig.wait_serving([world.node.nats])
    with nats_rig.Link(world.node.nats) as link:
        wait_until("a stream", lambda: "error" not in link.api("STREAM.CREATE.OVERVIEW", json.dumps({"name": "OVERVIEW"}).encode()))
        dead = {"name": "OVERVIEW-dead", "subjects": ["overview.dead"]}
        wait_until("one for its dead", lambda: "error" not in link.api("STREAM.CREATE.OVERVIEW-dead", json.dumps(dead).encode()))
    world.shell("flotilla queue publish overview.dead letter")
    earlier = ['release service=overview-broken release=7 phase=stable who=ann reason=""', 'scaled service=overview-broken count=5 reason="a rush"']
    world.push({"service_name": "flotilla"}, [[str(time.time_ns()), f"INFO {line}"] for line in earlier])
    tab.open("/ui/")
    trouble(tab, "The circuit breaker for overview-shut is open", "An operator forced the breaker open")
    for text in ("overview-rule is firing", "Release 1 of overview-broken failed", "OVERVIEW has 1 dead letter"):
        has_age(trouble(tab, text))
    tab.fill("Filter changes", "overview-broken")
    tab.see("release 1: failed", "release 7: stable", "was scaled to 5", within="[aria-label=changes]")
    world.must("PUT", "/v1/flotilla/breakers", {**order, "order": "auto"})
    world.must("DELETE", "/v1/flotilla/rules/overview-rule")
    world.remove("overview-broken")


def a_breaker_is_as_old_as_its_first_opening(world, tab):
    """Its events are made up, and minutes old; the breaker is real."""
    def is_open():
        return ask(world.node.gateway, "GET", "/", headers={"X-Service": "overview-ill"}).headers.get("X-Breaker") == "open"

    events = [(50, "open"), (49, "closed"), *((minutes, "open") for minutes in (30, 21, 12, 3))]
    lines = [[str(time.time_ns() - minutes * 60 * 10**9), f"WARN breaker service=overview-ill instance= state={state}"] for minutes, state in events]
    world.push({"service_name": "flotilla"}, lines)
    world.must("PUT", "/v1/agent/service/register", {"Name": "overview-ill", "Address": "127.0.0.1", "Port": free_ports(1)[0]})
    wait_until("its breaker opens", is_open)
    tab.open("/ui/?q=overview-ill")
    tab.until("half an hour", lambda: re.fullmatch(r"3\d min", trouble(tab, "breaker for overview-ill is open")[-1]))
    tab.see_row("changes", "had a circuit breaker close")
    world.must("PUT", "/v1/agent/service/deregister/overview-ill")


def failing_and_expiring_certificates_are_reported(world, tab):
    """No CA listens at the directory's address, so an order fails, and stored certificates must be made up."""
    before = world.must("GET", "/v1/flotilla/gateway?yaml").text()
    world.must("PUT", "/v1/flotilla/gateway", {"certificates": {"directory": f"https://127.0.0.1:{free_ports(1)[0]}/dir"},
                                               "routes": [{"match": "new.example", "redirect": "https://old.example"}]})
    try:
        tab.open("/ui/")
        trouble(tab, "new.example has no certificate", "the directory request to the CA failed")
        tab.click("new.example has no certificate")
        tab.see_row("certificates", "new.example", "pending", "the directory request to the CA failed")
    finally:
        world.must("PUT", "/v1/flotilla/gateway", before)
    end = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 5.5 * 86400))
    rows = [{"name": "a", "not_after": end, **row} for row in (
        {"state": "valid"}, {"state": "pending"}, {"state": "valid", "failures": 2, "error": "503"}, {"state": "expiring"}, {"state": "expired"})]
    got = tab.js(f"import('/ui/pages/overview_troubles.js').then(all => all.ofCertificates({json.dumps({'certificates': rows})}).filter(Boolean))")
    check([(one["tone"], one["what"].removeprefix("The certificate for a ")[:12]) for one in got]
          == [("warn", "could not be"), ("warn", "expires in 5"), ("bad", "has expired")], got)


def without_a_majority_it_tells_who_is_missing(world, tab):
    def is_dated():
        """A node that has just started dates nothing."""
        rows = world.ask("GET", "/v1/flotilla/summary?search=overview+%3C").json().get("services", [])
        if rows and rows[0]["state"] == "failing" and rows[0]["since"]:
            return True
        return register(world, "passing" if rows and rows[0]["state"] == "failing" else "critical")

    wait_until("its node knows since when it fails", is_dated, 60, 0.3)
    others = [node for node in world.nodes if node is not world.node]
    try:
        for node in others:
            node.kill()
        tab.open("/ui/")
        tab.see("no leader", "1 of 3")
        for text in ("The cluster has no leader", *(f"n{node.number} is unreachable" for node in others), f"{SHOWN} is failing"):
            has_age(trouble(tab, text))
        tab.see_row("changes")
        if world.ask("GET", "/v1/flotilla/queues").json()["total"] > 0:
            trouble(tab, "unavailable", "No leader is reachable")
            tab.see("Pending messages\n–")
    finally:
        world.heal()
    tab.see("3 of 3", "leader: n")
    world.must("PUT", "/v1/agent/service/deregister/overview-1")


def a_wrong_clock_is_named(world, tab):
    node = world.nodes[-1]
    clock = wall_clock.WallClock(node.program.parent / "tests" / "lib" / "wall_clock.so", world.root / "clock")
    clock.set(-2 * wall_clock.HOUR)
    node.stop()
    node.start(clock.prefix())
    world.heal()
    try:
        tab.open("/ui/")
        has_age(trouble(tab, f"The clock of n{node.number} is 2 h behind"))
    finally:
        clock.set(0)
    tab.see_no("The clock of", within="main")


def what_a_token_may_not_read_is_not_called_well(world, tab):
    tab.use_token(world.token('operator = "read"'))
    tab.open("/ui/")
    tab.see("Circuit breakers, Certificates, Deployments, Queues, Alerting rules: your token does not have read permission")
    tab.see_row("changes")
    check("Checked: nodes" not in tab.text(), tab.text())


CASES = [a_service_that_fails_is_told_live_with_what_changed, breakers_releases_dead_letters_and_rules_are_told,
         a_breaker_is_as_old_as_its_first_opening, failing_and_expiring_certificates_are_reported]
HARMFUL = [a_wrong_clock_is_named, without_a_majority_it_tells_who_is_missing]
WITH_TOKENS = [what_a_token_may_not_read_is_not_called_well]
