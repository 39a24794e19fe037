"""For the tour of `flotilla dev --demo`, which needs no Node.js: a client of Consul in the storefront's place."""

from service import HOST, Member, done

WAIT_S = 30

orders = Member("Consul")
indices = dict.fromkeys(orders.known, "0")


def register():
    check = {"HTTP": f"http://{HOST}:{orders.port}/name", "Interval": "1s", "Timeout": "1s", "Status": "passing",
             "DeregisterCriticalServiceAfter": "1m"}
    done(orders.registry, "PUT", "/v1/agent/service/register", {"ID": orders.id, "Name": orders.service, "Address": HOST, "Port": orders.port, "Check": check})
    orders.leaving.wait()


def follow(service):
    index, indices[service] = indices[service], "0"  # after trouble it does not wait
    headers, rows = done(orders.registry, "GET", f"/v1/health/service/{service}?passing&index={index}&wait={WAIT_S}s", timeout_s=2 * WAIT_S)
    orders.known[service] = [f"{row['Service']['Address']}:{row['Service']['Port']}" for row in rows]
    indices[service] = headers["X-Consul-Index"]


orders.keep_doing(register)
for other in orders.known:
    orders.keep_doing(follow, other)
orders.run_until_stopped(lambda: done(orders.registry, "PUT", f"/v1/agent/service/deregister/{orders.id}"))
