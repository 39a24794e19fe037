#!/usr/bin/env python3
"""The demo's worker: takes orders from the queue, writes a bill for each, then acknowledges it. It may be killed at any moment.

    flotilla deploy demo/billing.yaml

An order that it had in hand then is delivered again. A bill has the order's sequence as its id, so that none is stored twice.
"""

import json
import os
import time

from jetstream import AGAIN_S, Nats

SECOND = 10**9
PULL_S = 2
HOLD_S = 60
STARTED_NS = time.time_ns()
INSTANCE = os.environ["INSTANCE"]

nats = Nats()


def hold(message):
    """The tour wants to kill it with an order in hand; the next process is quick with that."""
    until = time.monotonic() + HOLD_S
    while time.monotonic() < until:
        try:
            nats.request(message.reply, b"+WPI")  # "I am at it"
        except OSError as trouble:
            print(trouble, flush=True)
        time.sleep(2 * AGAIN_S)


def bill(message):
    deliveries, sequence, _, stored_ns = message.reply.split(".")[4:8]
    try:
        order = json.loads(message.data)["order"]
    except (ValueError, KeyError, TypeError):
        print(f"message {sequence} is no order: it becomes a dead letter", flush=True)
        nats.request(message.reply, b"+TERM")
        return
    if str(order).startswith("slow") and int(stored_ns) > STARTED_NS:
        hold(message)
    nats.insist("bills.new", {"order": order, "by": INSTANCE}, sequence)
    nats.request(message.reply, b"+ACK")
    print(f"{INSTANCE} has billed order {json.dumps(order)}, at its delivery {deliveries}", flush=True)


nats.make_orders()
nats.insist("$JS.API.STREAM.CREATE.BILLS", {"name": "BILLS", "subjects": ["bills.>"], "max_msgs": 100000})
nats.insist("$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.billing", {
    "stream_name": "ORDERS", "config": {"durable_name": "billing", "ack_policy": "explicit", "ack_wait": SECOND, "metadata": {"dead_letter": "true"}}})
while True:
    try:
        got = nats.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing", json.dumps({"batch": 1, "expires": PULL_S * SECOND}).encode(), wait_s=PULL_S)
        if got.reply is not None:
            bill(got)
        else:  # nothing has come, or nobody leads just now
            time.sleep(AGAIN_S)
    except OSError as trouble:
        print(trouble, flush=True)
        time.sleep(AGAIN_S)
