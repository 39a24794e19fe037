#!/usr/bin/env python3
"""Numbers for the business from log lines: sends the orders of a shop's last five minutes, and asks for orders and revenue per minute.

    python3 demo/revenue.py [--loki 127.0.0.1:3100]
"""

import argparse
import json
import time
import urllib.parse
import urllib.request

MINUTE = 60 * 10**9
PRICES = {"tea": 4.5, "cup": 12, "pot": 30}
ORDERS = 'sum(count_over_time({service_name="till"} |= "order paid" [1m]))'
REVENUE = 'sum(sum_over_time({service_name="till"} |= "order paid" | logfmt | unwrap euros [1m]))'

parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
parser.add_argument("--loki", default="127.0.0.1:3100", help="where Loki is, HOST:PORT")
api = f"http://{parser.parse_args().loki}/loki/api/v1"
end = time.time_ns() // MINUTE * MINUTE


def sell(minute):
    """One push, which is the same whenever it is made: it counts once, however often this program runs."""
    items = [list(PRICES)[(minute + order) % 3] for order in range(3 + minute % 7)]
    lines = [[str(minute * MINUTE + (order + 1) * 10**9), f'level=info msg="order paid" item={item} euros={PRICES[item]}']
             for order, item in enumerate(items)]
    push = {"streams": [{"stream": {"service_name": "till"}, "values": lines}]}
    urllib.request.urlopen(urllib.request.Request(f"{api}/push", json.dumps(push).encode(), {"Content-Type": "application/json"})).close()


def per_minute(query):
    wanted = urllib.parse.urlencode({"query": query, "start": end - 4 * MINUTE, "end": end, "step": "1m"})
    with urllib.request.urlopen(f"{api}/query_range?{wanted}") as answer:
        return dict(json.load(answer)["data"]["result"][0]["values"])


for ago in range(5, 0, -1):
    sell(end // MINUTE - ago)
orders, revenue = per_minute(ORDERS), per_minute(REVENUE)
print("UNTIL  ORDERS  EUROS")
for until, count in orders.items():
    print(f"{time.strftime('%H:%M', time.localtime(until))}  {count:>6}  {float(revenue[until]):6.2f}")
