#!/usr/bin/env python3
"""The shop's orders: a client of Consul. It registers with an HTTP check, and follows the others by blocking queries.

    flotilla deploy demo/orders.yaml
"""

from shop import HOST, Shop, done

WAIT_S = 30

shop = Shop("orders", "Consul")
indices = dict.fromkeys(shop.known, "0")


def register():
    check = {"HTTP": f"http://{HOST}:{shop.port}/name", "Interval": "1s", "Timeout": "1s", "Status": "passing",
             "DeregisterCriticalServiceAfter": "1m"}
    done(shop.registry, "PUT", "/v1/agent/service/register", {"ID": shop.id, "Name": shop.service, "Address": HOST, "Port": shop.port, "Check": check})
    shop.leaving.wait()


def follow(service):
    index, indices[service] = indices[service], "0"  # after trouble it does not wait
    headers, rows = done(shop.registry, "GET", f"/v1/health/service/{service}?passing&index={index}&wait={WAIT_S}s", timeout_s=2 * WAIT_S)
    shop.known[service] = [f"{row['Service']['Address']}:{row['Service']['Port']}" for row in rows]
    indices[service] = headers["X-Consul-Index"]


shop.keep_doing(register)
for other in shop.known:
    shop.keep_doing(follow, other)
shop.run_until_stopped(lambda: done(shop.registry, "PUT", f"/v1/agent/service/deregister/{shop.id}"))
