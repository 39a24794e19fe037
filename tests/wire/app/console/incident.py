"""From the overview to the cause of an incident. shop_test.py has the cases of the example shop."""

import os
import pathlib
import sys

from console_rig import Tab, World
from fleet_rig import SERVICE
from rig import wait_until


def picture(tab: Tab, name: str) -> None:
    if "PICTURES" in os.environ:
        tab.see_no("Loading")
        tab.picture(pathlib.Path(os.environ["PICTURES"], f"wrong-key-{name}.png"))


def a_wrong_key_is_found_from_the_overview(world: World, tab: Tab) -> None:
    def see_under_traffic(*texts: str, within: str) -> None:
        def is_shown() -> bool:
            world.node.through("pay")
            shown = tab.text(within)
            return all(text in shown for text in texts)

        tab.until(f"{texts} in {within}", is_shown)

    world.must("PUT", "/v1/kv/config/pay/db", "orders")
    world.deploy("pay", run=f"exec {sys.executable} -ES {SERVICE.with_name('pay_service.py')}", needs=["registry:consul"])
    try:
        wait_until("pay responds", lambda: world.node.through("pay").status == 200, 60, 0.2)
        tab.screen(1280, 1300)
        tab.open("/ui/")
        world.shell("flotilla kv put config/pay/db typo")
        see_under_traffic("pay is failing", "of its requests", "Key config/pay/db was written", within="[aria-label=problems]")
        tab.see_row("problems", "pay is failing", "Key config/pay/db was written")
        picture(tab, "overview")
        tab.click("pay is failing")
        see_under_traffic("pay is failing", "Key config/pay/db was written", "unknown database typo", within="main")
        see_under_traffic("pay: GET /", "HTTP 500", within="[aria-label=traces]")
        picture(tab, "service")
        tab.click("pay: GET /", within="[aria-label=traces]")
        see_under_traffic("unknown database typo", within=".waterfall .log")
        picture(tab, "trace")
        tab.js("history.back()")
        see_under_traffic("config/pay/db", within=".causes")
        tab.click("config/pay/db", within=".causes")
        tab.see("config/pay/db", "typo", "Last recorded write", within="main")
        picture(tab, "change")
    finally:
        world.remove("pay")
        world.must("DELETE", "/v1/kv/config/pay/db")


CASES = [a_wrong_key_is_found_from_the_overview]
