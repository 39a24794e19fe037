"""The books: what customers were promised, against the bills in the queue, against the till's lines in the logs. The shop stays open meanwhile."""

import base64
import collections
import datetime
import json
import re
import time
import urllib.parse

from keeper.cluster import wait_until

PAID = '{service_name="till"} |= "order paid" | logfmt'
REVENUE = f"sum(sum_over_time({PAID} | unwrap euros [1m]))"
ORDERS_MAX = 2000  # the newest are looked at


def stream(cluster, name):
    return cluster.read("queue", "info", name)


def orders_in(messages):
    """What somebody has published by hand may be none."""
    for message in messages:
        try:
            order = json.loads(base64.b64decode(message["data"]))
            yield {"order": order["order"], "number": order.get("number", 0), "cents": order["cents"]}
        except (ValueError, KeyError, TypeError):
            continue


def bills(cluster, count):
    """The newest."""
    last = stream(cluster, "BILLS")["state"]["last_seq"]
    return list(orders_in(cluster.read("queue", "peek", "BILLS", max(last - count, 0) + 1, "--limit", count))) if last else []


def dead_letters(cluster):
    return list(orders_in(cluster.read("queue", "dead", "ORDERS", "--limit", ORDERS_MAX)))


def query_logs(cluster, path, **wanted):
    answer = cluster.get(f"/loki/api/v1/{path}?{urllib.parse.urlencode(wanted)}")
    if answer.get("warnings"):
        raise OSError(answer["warnings"][0])
    return answer["data"]["result"]


def compare(cluster):
    """A sentence, when all agree; else an OSError that says how they differ."""
    orders = stream(cluster, "ORDERS")
    last = orders["state"]["last_seq"]
    first = max(last - ORDERS_MAX, 0) + 1
    wait_until("billing to catch up", lambda: (state := stream(cluster, "ORDERS")["state"])["messages"] == 0 or state["first_seq"] > last)
    dead, written = {letter["order"] for letter in dead_letters(cluster)}, bills(cluster, 2 * ORDERS_MAX)
    opened_ms = round(datetime.datetime.fromisoformat(orders["created"]).timestamp() * 1000)  # the logs may have an earlier shop's lines
    now_ms, these = time.time_ns() // 10**6, f"number >= {first} and number <= {last}"
    lines = query_logs(cluster, "query_range", query=f'{{service_name="customers"}} |= "order acknowledged" | logfmt | {these}',
                       start=opened_ms * 10**6, limit=2 * ORDERS_MAX)
    acknowledged = {re.search(r'order="(\w+)"', value[1])[1] for found in lines for value in found["values"]}
    times = collections.Counter(bill["order"] for bill in written)
    if wrong := [name for name in acknowledged | times.keys() if times[name] + (name in dead) != 1]:
        raise OSError(f"order {wrong[0]} has {times[wrong[0]]} bills")
    till = query_logs(cluster, "query", query=f"sum(sum_over_time({PAID} | {these} | unwrap euros [{now_ms - opened_ms}ms]))", time=now_ms * 10**6)
    counted = [bill["cents"] for bill in written if first <= bill["number"] <= last]
    by_bills, by_logs = f"{sum(counted) / 100:.2f}", f"{float(till[0]['value'][1]) if till else 0:.2f}"
    if by_bills != by_logs:
        raise OSError(f"the bills total {by_bills} euros, but the logs total {by_logs}")
    return (f"The books agree{f' on the last {ORDERS_MAX} orders' if first > 1 else ''}: {len(acknowledged)} acknowledged orders, each billed once"
            f"{f'; dead letters: {len(dead)}' if dead else ''}. {len(counted)} bills total {by_bills} euros; the logs total {by_logs}.")


def check(cluster):
    """A node that has just come back may not answer for its lines yet."""
    print(wait_until("orders, bills and logs to agree", lambda: compare(cluster)))


def show(cluster):
    print("Revenue per minute, computed from the till logs:\n")
    cluster.show("logs", "query", REVENUE, "--since", "10m")
    print()
    check(cluster)
