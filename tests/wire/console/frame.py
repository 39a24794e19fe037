"""What all pages share: the files, the frame, signing in; and what must hold of every page."""

import gzip
import pathlib

import rig
from rig import check

SOURCES = pathlib.Path(__file__).resolve().parents[3] / "console"
BUDGET_BYTES = 300_000


def files_are_served_as_written_and_within_the_budget(world, tab):
    sent = 0
    for path in (path for path in SOURCES.rglob("*.*") if path.suffix != ".md"):
        target = f"/ui/{path.relative_to(SOURCES)}"
        plain, packed = (rig.ask(world.node.http, "GET", target, headers=asked) for asked in ({}, {"Accept-Encoding": "gzip"}))
        check(plain.body == gzip.decompress(packed.body) == path.read_bytes(), f"{target} is not what is in console/")
        policy = packed.headers["Content-Security-Policy"]
        check("frame-ancestors 'none'" in policy and "unsafe" not in policy and packed.headers["X-Content-Type-Options"] == "nosniff", policy)
        again = rig.ask(world.node.http, "GET", target, headers={"If-None-Match": f'"other", {plain.headers["ETag"]}'})
        check((again.status, again.body) == (304, b""), f"{target} again: {again.status}")
        sent += len(packed.body) + len(str(packed.headers))
    print(f"# all files together: {sent} bytes")
    check(0 < sent <= BUDGET_BYTES, f"{sent} bytes")


def paths_that_are_no_page_are_refused(world, tab):
    for method, target, status in (("GET", "/ui", 200), ("HEAD", "/ui/", 200), ("GET", "/uix", 404), ("GET", "/ui/lib/none.js", 404),
                                   ("GET", "/ui/README.md", 404), ("GET", "/ui/../meson.build", 404), ("GET", "/ui/" + "x" * 500, 404),
                                   ("GET", "/ui//", 404), ("PUT", "/ui/app.js", 405)):
        check((got := world.ask(method, target).status) == status, f"{method} {target}: {got}")
    check("/ui" in world.ask("GET", "/").text(), "/ does not point to the console")
    tab.open("/ui/nothing")
    tab.see("No such page", "live")


def a_link_from_another_site_opens_it(world, tab):
    tab.open(f"http://localhost:{world.node.http}/")
    tab.js(f"document.body.append(Object.assign(document.createElement('a'), {{href: '{tab.origin}/ui/nothing', text: 'There'}}))")
    tab.click("There")
    tab.see("No such page", "live")


def the_browser_refuses_to_make_markup_of_text(world, tab):
    tab.open("/ui/nothing")
    check(tab.js("try { document.body.innerHTML = '<b>'; } catch (error) { error.name }") == "TypeError", "innerHTML is allowed")
    rig.wait_until("the violation is noticed", lambda: tab.js("true") and tab.errors)
    tab.errors.clear()


CASES = [files_are_served_as_written_and_within_the_budget, paths_that_are_no_page_are_refused, a_link_from_another_site_opens_it,
         the_browser_refuses_to_make_markup_of_text]
