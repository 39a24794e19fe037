"""The ways to break the shop. Each says where to watch, does harm by commands that anybody may type, waits for what follows, and undoes it."""

import json
import os
import signal
import time
import urllib.parse
import uuid

from backend.service import ask
from keeper import books
from keeper.cluster import Cluster, Refusal, wait_until
from keeper.opening import RULE, SERVICES, service_file, undone_by

WAYS = {}


def way(function):
    WAYS[function.__name__.replace("_", "-")] = function
    return function


def watch(cluster, page, command):
    print(f"  watch  http://{cluster.addr}/ui/{page}\n  or     flotilla {command}\n")


def bills_go_on(cluster):
    def count():
        return books.stream(cluster, "BILLS")["state"]["last_seq"]

    before = count()
    wait_until("orders are billed", lambda: count() >= before + 3)


def checkout_at_rest(cluster):
    def at_rest():
        checkout = cluster.service("checkout")
        return checkout["state"] == "running" and not checkout["candidate"] and checkout["ready"] == checkout["alive"] == checkout["min"] and checkout

    return wait_until("checkout is at rest", at_rest)


def release(cluster, changes):
    """checkout.yaml with some texts replaced. Returns what has become of it."""
    cluster.check_may_deploy()
    watch(cluster, "releases/checkout", "ps checkout")
    file = service_file(cluster, "checkout")
    for old, new in changes.items():
        file = file.replace(old, new)
        print(f"  In checkout.yaml `{old}` becomes `{new}`.")
    before = checkout_at_rest(cluster)["release"]["number"]
    cluster.show("deploy", "-", "--force", file=file)
    newest = cluster.service("checkout")["release"]
    if newest["number"] == before:
        raise Refusal("nothing was deployed: flotilla status")
    return newest


@way
def bad_release(cluster, _):
    """A release of checkout passes its tests, and fails on real orders: its canary has it rolled back."""
    ended = release(cluster, {'DISCOUNT: "0"': 'DISCOUNT: "10%"', "hold_max: 8s": "low_traffic: wait"})
    if ended["phase"] != "rolled_back":
        raise Refusal(f"the release is {ended['phase']}, and not rolled back: flotilla why checkout")
    return f"Release {ended['number']} was rolled back by itself. Who met its canary has sent the order again."


@way
def good_release(cluster, _):
    """A release of checkout gives a discount: it gets a quarter of the orders, then half, then all."""
    percent = 10 + cluster.service("checkout")["release"]["number"] % 40  # another than the last
    ended = release(cluster, {'DISCOUNT: "0"': f'DISCOUNT: "{percent}"'})
    if ended["phase"] != "stable":
        raise Refusal(f"the release is {ended['phase']}, and not stable: flotilla why checkout")
    return f"Release {ended['number']} is stable, and all bills are {percent} % lower."


def spoil_instance(cluster, hold, mood):
    watch(cluster, "gateway?q=checkout", "top")
    instance, address = next((one["id"], one["address"]) for one in checkout_at_rest(cluster)["instances"] if one["routed"])

    def breakers():
        rows = cluster.get("/v1/flotilla/breakers")["breakers"]
        return [row["state"] for row in rows if row["service"] == "checkout" and row.get("instance") == address and row["state"] != "closed"]

    began = time.monotonic()
    with undone_by(lambda: cluster.do("kv", "delete", f"shop/mood/{instance}")):
        cluster.do("kv", "put", f"shop/mood/{instance}", mood)
        wait_until(f"the breaker of {instance} opens", breakers)
        opened_s = time.monotonic() - began
        cluster.do("breakers")
        bills_go_on(cluster)
        hold()
        tripped = len(wait_until(f"the breaker of {instance} is open", breakers))  # each gateway has its own
    wait_until(f"the breaker of {instance} closes", lambda: "open" not in (now := breakers()) and len(now) < tripped)
    return f"The breaker of {instance} ({address}) opened after {opened_s:.0f} s, and the other instance took its orders. Well again, it was probed back in."


@way
def failing(cluster, hold):
    """An instance of checkout answers orders with 503, while its health check passes: its breaker opens."""
    return spoil_instance(cluster, hold, "failing")


@way
def slow(cluster, hold):
    """An instance of checkout takes longer than the gateway waits: its breaker opens."""
    return spoil_instance(cluster, hold, "slow")


@way
def poison(cluster, hold):
    """An order that billing cannot bill becomes a dead letter, and a rule fires; when the cause is mended it is replayed."""
    watch(cluster, "queues/ORDERS?show=dead", "queue dead ORDERS")
    name, gateway, basket = f"poison-{uuid.uuid4().hex[:8]}", cluster.gateway(), {"item": "pot", "pay": "shells"}
    print(f"  $ curl -X PUT http://{gateway}/shop/orders/{name} -d '{json.dumps(basket)}'")
    wait_until("the order is taken", lambda: ask(gateway, "PUT", f"/shop/orders/{name}", basket, timeout_s=10)[0] == 200)
    wait_until("it is a dead letter", lambda: any(letter["order"] == name for letter in books.dead_letters(cluster)))
    cluster.do("queue", "dead", "ORDERS")
    wait_until("the rule fires", lambda: any(rule["name"] == RULE and rule["state"] == "firing" for rule in cluster.get("/v1/flotilla/rules")["rules"]))
    cluster.do("rules", "ls")
    bills_go_on(cluster)
    hold()
    with undone_by(lambda: cluster.do("kv", "delete", "shop/payments/shells")):
        cluster.do("kv", "put", "shop/payments/shells", "yes")
        cluster.do("queue", "replay", "ORDERS")
        wait_until("it is billed", lambda: any(bill["order"] == name for bill in books.bills(cluster, books.ORDERS_MAX)))
    return f"Order {name} held nobody up. It waited as a dead letter until the shop took shells, and is billed now."


@way
def rush(cluster, hold):
    """Five times as many customers come: checkout is scaled up, and down again when they have gone."""
    cluster.check_may_deploy()
    watch(cluster, "releases/checkout", "why checkout")
    least = checkout_at_rest(cluster)["min"]

    def decided(is_so):
        checkout = wait_until("checkout is scaled", lambda: (now := cluster.service("checkout"))["ready"] == now["count"] and is_so(now["count"]) and now)
        print(f"  checkout has {checkout['count']} instances: {checkout['count_reason']}")
        return checkout["count"]

    with undone_by(lambda: cluster.do("scale", "customers", "auto", "--detach")):
        cluster.do("scale", "customers", 5, "--detach")
        most = decided(lambda count: count > least)
        hold()
    decided(lambda count: count == least)
    return f"By its load alone checkout went from {least} instances to {most}, and back."


def dev_nodes(cluster):
    """The members, each with its `directory`, if they are this user's `flotilla dev`."""
    members = cluster.status()["members"]
    home = cluster.directory().parent
    if len(members) < 3 or not os.access(home / "cuts", os.W_OK):
        raise Refusal("this takes the three nodes that `shop start` starts without --addr, and the user who has started them")
    return [{**member, "directory": home / member["name"]} for member in members]


@way
def leader(cluster, _):
    """The node that leads is killed with SIGKILL: another one leads, and the shop's processes run on."""
    nodes = dev_nodes(cluster)
    status = wait_until("a leader", lambda: (now := cluster.status())["leader"] and now)
    victim = next(node for node in nodes if node["id"] == status["leader"]["id"])
    other = Cluster(next(node["http_address"] for node in nodes if node is not victim))
    watch(other, "cluster", f"status --addr {other.addr}")
    pid = int((victim["directory"] / "flotilla.pid").read_text())
    print(f"  $ kill -9 {pid}   # {victim['name']}")
    began = time.monotonic()
    os.kill(pid, signal.SIGKILL)
    after = wait_until("a new leader", lambda: (now := other.status())["term"] > status["term"] and now["leader"] and now)
    elected_s = time.monotonic() - began
    bills_go_on(other)
    wait_until(f"{victim['name']} is back", lambda: Cluster(victim["http_address"]).status()["leader"])
    cluster.do("members", "ls")
    return f"{after['leader']['name']} led within {elected_s:.1f} s, and orders went on. {victim['name']} was started again by `flotilla dev`."


@way
def partition(cluster, hold):
    """A node is cut off from the others: the majority starts anew what ran there, and sells on. Then the cut heals."""
    nodes = dev_nodes(cluster)
    base = ("--port-base", urllib.parse.urlsplit(f"//{nodes[0]['http_address']}").port - 500)
    victim = [node for node in nodes if node["id"] != cluster.status()["node"]["id"]][-1]
    watch(cluster, "cluster", "ps")

    def side(node):
        return Cluster(node["http_address"]).get("/v1/flotilla/services?stale")["consistency"]

    def serving():
        """Of each service, how many instances it wants, and the nodes of those that are ready."""
        return [(service["count"], [one["node"] for one in service["instances"] if one["state"] == "ready" and one["wish"] == "serving"])
                for service in cluster.get("/v1/fleet/services?instances")["services"] if service["name"] in SERVICES]

    there, began = sum(places.count(victim["name"]) for _, places in serving()), time.monotonic()
    with undone_by(lambda: cluster.do("dev", "heal", *base)):
        cluster.do("dev", "cut", victim["name"], *base)
        wait_until("it knows that it is cut off", lambda: "side=minority" in side(victim))
        print(f"  {victim['name']} says of its answers: {side(victim)}")
        wait_until("the majority runs all of the shop", lambda: all(len(places) >= count and victim["name"] not in places for count, places in serving()))
        moved_s = time.monotonic() - began
        bills_go_on(cluster)
        cluster.do("ps")
        hold()
    wait_until("all hear each other", lambda: all("side=whole" in side(node) for node in nodes))
    return f"After {moved_s:.0f} s the {there} instances of {victim['name']} had successors on the other nodes, which sold on. {victim['name']} is back."


def cause(cluster, names, hold_s):
    def hold():
        if hold_s > 0:
            print(f"  It stays so for {hold_s} s: have a look.")
            time.sleep(hold_s)

    for name in names:
        print(f"{WAYS[name].__doc__}\n")
        print(f"\n{WAYS[name](cluster, hold)}")
        books.check(cluster)
        print()
