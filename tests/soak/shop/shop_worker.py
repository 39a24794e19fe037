"""The shop's queue worker. It acknowledges a message after it has stored the message in the database."""

import contextlib
import json
import os
import time

import psycopg2
from shop_stores import Queue, insert

STREAM = os.environ.get("MAIL_STREAM", "shop_MAIL")
SECOND_NS = 10**9


def consume(queue: Queue) -> None:
    consumer = {"durable_name": "worker", "ack_policy": "explicit", "ack_wait": 5 * SECOND_NS}
    response = queue.request(f"$JS.API.CONSUMER.DURABLE.CREATE.{STREAM}.worker", json.dumps({"stream_name": STREAM, "config": consumer}))[0]
    if '"created"' not in response:
        raise ConnectionError(response)
    while True:
        body, reply = queue.request(f"$JS.API.CONSUMER.MSG.NEXT.{STREAM}.worker", json.dumps({"batch": 1, "expires": 2 * SECOND_NS}))
        if reply:
            insert("delivery", body)
            queue.request(reply, "+ACK")
        else:
            time.sleep(0.2)


while True:
    try:
        with contextlib.closing(Queue()) as connection:
            consume(connection)
    except (OSError, psycopg2.Error) as error:
        print(f"reconnecting after {error!r}", flush=True)
        time.sleep(1)
