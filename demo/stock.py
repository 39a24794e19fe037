#!/usr/bin/env python3
"""The shop's stock: a client of Eureka. It sends heartbeats, registers when one is answered with 404, and fetches the whole registry.

    flotilla deploy demo/stock.yaml
"""

from shop import HOST, Shop, ask, done

EVERY_S = 1
LEASE_S = 10

shop = Shop("stock", "Eureka")
APP = f"/eureka/apps/{shop.service.upper()}"
INSTANCE = {"instanceId": shop.id, "app": shop.service.upper(), "vipAddress": shop.service, "hostName": HOST, "ipAddr": HOST,
            "port": {"$": shop.port, "@enabled": "true"}, "status": "UP",
            "leaseInfo": {"renewalIntervalInSecs": EVERY_S, "durationInSecs": LEASE_S},
            "dataCenterInfo": {"@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo", "name": "MyOwn"}}


def stay_registered():
    done(shop.registry, "POST", APP, {"instance": INSTANCE})
    while not shop.leaving.wait(EVERY_S) and ask(shop.registry, "PUT", f"{APP}/{shop.id}")[0] != 404:
        pass


def fetch():
    apps = done(shop.registry, "GET", "/eureka/apps")[1]["applications"]["application"]
    up = [instance for app in apps for instance in app["instance"] if instance["status"] == "UP"]
    for service in shop.known:
        shop.known[service] = [f"{instance['ipAddr']}:{instance['port']['$']}" for instance in up if instance["vipAddress"] == service]
    shop.leaving.wait(EVERY_S)


shop.keep_doing(stay_registered)
shop.keep_doing(fetch)
shop.run_until_stopped(lambda: done(shop.registry, "DELETE", f"{APP}/{shop.id}"))
