"""The overview."""

import json
import re
import time

import nats_rig
import wall_clock
from console_rig import MARKUP
from rig import check, free_ports, wait_until

VIEWS = {"/ui/": "Requests per second"}
FAILING = f"overview {MARKUP}\u202e"
SHOWN = f"overview {MARKUP}\\u202e"


def register(world, status):
    world.must("PUT", "/v1/agent/service/register", {"ID": "overview-1", "Name": FAILING, "Port": 1, "Check": {"TTL": "1h", "Status": status}})


def trouble(tab, *texts):
    """Its row, on whichever page of the list it is."""
    def poll():
        found = next((row for row in tab.rows("problems") if all(text in "\t".join(row) for text in texts)), None)
        if not found and tab.text(".card:first-child .pager"):
            is_last = tab.js("document.querySelector('.card:first-child .pager button:last-child').ariaDisabled") == "true"
            tab.open("/ui/") if is_last else tab.click("Next", within=".card:first-child")
        return found

    return tab.until(f"the trouble {texts}", poll)


def has_age(row):
    check(re.fullmatch(r"[\d.]+ (s|min)", row[-1]), f"since when is not said: {row}")


def a_failing_service_is_reported_live_with_what_changed(world, tab):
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


def breakers_releases_dead_letters_and_rules_are_reported(world, tab):
    order = {"service": "overview-shut", "order": "open"}
    world.must("PUT", "/v1/flotilla/breakers", order)
    world.must("PUT", "/v1/flotilla/rules/overview-rule", {"query": "vector(1)", "every": "1s", "annotations": {"summary": "the depth is {{ $value }}"}})
    world.deploy("overview-broken", test={"gate": "false"})
    nats_rig.wait_serving([world.node.nats])
    with nats_rig.Link(world.node.nats) as link:
        wait_until("a stream", lambda: "error" not in link.api("STREAM.CREATE.OVERVIEW", json.dumps({"name": "OVERVIEW"}).encode()))
        dead = {"name": "OVERVIEW-dead", "subjects": ["overview.dead"]}
        wait_until("one for its dead", lambda: "error" not in link.api("STREAM.CREATE.OVERVIEW-dead", json.dumps(dead).encode()))
    world.shell("flotilla queue publish overview.dead letter")
    tab.open("/ui/")
    trouble(tab, "The circuit breaker for overview-shut is open", "An operator forced the breaker open")
    for text in ("overview-rule is firing", "Release 1 of overview-broken failed", "OVERVIEW has 1 dead letter"):
        has_age(trouble(tab, text))
    trouble(tab, "overview-rule is firing", "the depth is 1")
    tab.fill("Filter changes", "overview-broken")
    tab.see("release 1 was deployed", "release 1 failed", within="[aria-label=changes]")
    tab.click("overview-rule is firing")
    tab.until("the Alerts page", lambda: tab.url() == "/ui/alerts?tab=rules&q=overview-rule")
    world.must("PUT", "/v1/flotilla/breakers", {**order, "order": "auto"})
    world.must("DELETE", "/v1/flotilla/rules/overview-rule")
    world.remove("overview-broken")


def a_problem_is_as_old_as_its_start_in_the_timeline_and_lists_the_changes_before(world, tab):
    """The responses are made up, because the problems must be half an hour old."""
    def at(minutes_ago):
        return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 60 * minutes_ago))

    changes = [{"n": n, "time": at(minutes), **fields} for n, (minutes, fields) in enumerate([
        (50, {"event": "key_written", "key": "too/early"}), (49, {"event": "breaker", "service": "ill", "state": "open"}),
        (48, {"event": "breaker", "service": "ill", "state": "closed"}), (40, {"event": "deployed", "service": "ill", "release": "7"}),
        *((minutes, {"event": "deployed", "service": "other", "release": str(minutes)}) for minutes in (35, 34, 33)), (32, {"event": "key_written", "key": "the/cause", "who": "ann"}),
        (30, {"event": "breaker", "service": "ill", "state": "open"}), (30, {"event": "errors_high", "service": "ill", "since": at(31)}),
        (20, {"event": "key_written", "key": "too/late"}), (0, {"event": "key_written", "key": "heart/beat", "first": at(90), "count": "99"})])]
    breakers = [{"service": "ill", "instance": "", "state": "open", "node": 1, "since_ms": 4000}]
    anomalies = [{"service": "ill", "kind": kind, "since": at(minutes), "requests": 10, "affected": affected, "threshold_ms": 262}
                 for kind, minutes, affected in (("errors", 1, 10), ("errors", 2, 5), ("latency", 3, 4))]
    tab.open("/ui/nothing")
    rows = tab.js(f"""Promise.all(['lib/dom', 'pages/overview_changes', 'pages/overview_troubles', 'pages/overview_problems'].map(name => import(`/ui/${{name}}.js`)))
      .then(([{{ render }}, {{ rowsOf }}, {{ ofAnomalies, ofBreakers }}, {{ problemTable }}]) => {{
        const [box, changes] = [document.createElement('div'), rowsOf({json.dumps(changes)})];
        const troubles = [...ofAnomalies({{ anomalies: {json.dumps(anomalies)} }}, changes), ...ofBreakers({{ breakers: {json.dumps(breakers)} }}, Date.now(), changes)];
        render(box, problemTable({{ query: () => '' }}, troubles, changes));
        return [...box.querySelectorAll('tbody tr')].map(row => [row.cells[1].textContent, row.cells[3].textContent]);
      }})""")
    check([age for _, age in rows] == ["30 min", "31 min", "3 min"], rows)
    for (text, _), title in zip(rows, ("breaker for ill is open", "ill is failing 75% of its requests")):
        check(title in text and re.findall(r"Key (\S+)", text) == ["the/cause"] and "by ann" in text, text)
        check(re.findall(r"(ill|other) release (\d+)", text) == [("other", "33"), ("other", "34"), ("ill", "7")], text)
    check("ill is much slower than usual" in rows[2][0] and "Key" not in rows[2][0], rows[2])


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


def without_a_quorum_the_missing_nodes_are_reported(world, tab):
    def is_dated():
        """A node that has just started dates nothing."""
        rows = world.request("GET", "/v1/flotilla/summary?search=overview+%3C").json().get("services", [])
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
        if world.request("GET", "/v1/flotilla/queues").json()["total"] > 0:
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
    tab.see("Error rates and latency, Circuit breakers, Certificates, Deployments, Queues, Alerting rules: your token does not have read permission")
    tab.see_row("changes")
    check("Checked: nodes" not in tab.text(), tab.text())


CASES = [a_failing_service_is_reported_live_with_what_changed, breakers_releases_dead_letters_and_rules_are_reported,
         a_problem_is_as_old_as_its_start_in_the_timeline_and_lists_the_changes_before, failing_and_expiring_certificates_are_reported]
HARMFUL = [a_wrong_clock_is_named, without_a_quorum_the_missing_nodes_are_reported]
WITH_TOKENS = [what_a_token_may_not_read_is_not_called_well]
