"""The page of keys: folders, editing by check-and-set, odd keys, and the history of what is shared."""

import base64
from urllib.parse import quote

from console_rig import MARKUP, Tab, World
from rig import check

VIEWS = {"/ui/keys?prefix=depot/": "limits", "/ui/keys?key=depot/limits": "Modify index", "/ui/keys?prefix=tariffs/": "rate changed"}


def put(world, key, value, query=""):
    world.must("PUT", f"/v1/kv/{quote(key, safe='')}{query}", value)


def held(world, key):
    """Its value and flags; None: there is no such key."""
    row = world.request("GET", f"/v1/flotilla/keys/{quote(key, safe='')}").json()
    return (base64.b64decode(row["value"]), int(row["flags"])) if "value" in row else None


def seed(world):
    put(world, "depot/limits", '{\n  "parcels": 500\n}')
    put(world, f"depot/{MARKUP}", MARKUP)
    for begin in (0, 60):
        world.must("PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": f"depot/shelves/{n:03}", "Value": "eA=="}} for n in range(begin, begin + 60)])
    world.shell("flotilla config share tariffs/")
    for rate in ("4.90", "5.20"):
        put(world, "tariffs/rate", rate)


def folders_are_walked_by_keyboard_a_page_at_a_time(world, tab):
    tab.open("/ui/keys?prefix=depot/")
    tab.see_row("keys", MARKUP)
    tab.tab_to("shelves/")
    tab.press("Enter")
    tab.until("a hundred", lambda: len(tab.rows("keys")) == 100)
    tab.click("Next")
    tab.until("the rest", lambda: [row[0] for row in tab.rows("keys")] == [str(n) for n in range(100, 120)])
    tab.press("/")
    tab.type("05")
    tab.until("those that begin so", lambda: len(tab.rows("keys")) == 10)
    session = world.must("PUT", "/v1/session/create", {"Name": "forklift", "NodeChecks": []}).json()["ID"]
    put(world, "depot/shelves/055", "mine", f"?acquire={session}")
    tab.see_row("keys", "055", "locked")
    tab.click("055")
    tab.see("mine", session, "forklift")


def an_edit_keeps_what_is_typed_and_overwrites_nothing(world, tab):
    flags = 2**64 - 1
    put(world, "edited", "first", f"?flags={flags}")
    tab.open("/ui/keys?key=edited")
    tab.click("Edit")
    tab.fill("Value", "mine")
    put(world, "edited", "theirs", f"?flags={flags}")
    tab.see("changed while you were editing", "theirs", within="dialog")
    tab.type(", still")
    tab.click("Save")
    tab.see("Nothing was written", "conflict", within="dialog")
    check(held(world, "edited") == (b"theirs", flags), "it was overwritten")
    tab.click("Overwrite this value")
    tab.confirm()
    tab.see("mine, still")
    check(held(world, "edited") == (b"mine, still", flags), held(world, "edited"))
    tab.click("Delete")
    put(world, "edited", b"line\r\n")
    tab.click("", within="dialog [type=submit]")
    tab.see("Nothing was deleted", within="dialog")
    tab.click("Cancel")
    tab.see("line")
    tab.click("Edit")
    tab.confirm()
    check(held(world, "edited") == (b"line\r\n", 0), "saving what was not touched has changed it")


def the_editor_checks_the_syntax_and_shows_the_changes(world, tab):
    put(world, "checked/limits", '[\n  "same",\n  500\n]')
    tab.open("/ui/keys?key=checked/limits")
    tab.click("Edit")
    tab.fill("Value", '[\n  "same",\n  900,\n]')
    tab.see("The value is not valid JSON", within="dialog")
    tab.fill("Value", '[\n  "same",\n  900\n]')
    tab.see("valid JSON", within="dialog .badge")
    check([tab.text(f".diff {tag}").split() for tag in ("del", "ins")] == [["-", "500"], ["+", "900"]], tab.text(".diff"))
    tab.open("/ui/keys?prefix=checked/")
    tab.click("New key")
    tab.fill("Name", "app.yaml")
    tab.fill("Value", "a:\n\tb: 1")
    tab.see("Line 2 is indented with a tab", within="dialog")
    tab.confirm()
    check(held(world, "checked/app.yaml") == (b"a:\n\tb: 1", 0), "a warning has prevented saving")


def odd_keys_are_each_their_own(world, tab):
    odd = {b"a b": "a b", b"a%20b": "a%20b", b"a?b#c+": "a?b#c+", b"..": "..", b"\xff": "\\xff", b"\\xff": "\\\\xff"}
    for name in odd:
        put(world, b"odd//../" + name, quote(name))
    tab.open("/ui/keys?prefix=odd/")
    tab.click("/", within="table")
    tab.click("../", within="table")
    for number, (name, shown) in enumerate(odd.items()):
        tab.click(shown, within="table")
        tab.see(quote(name), within="pre")
        tab.click("Delete")
        if number % 2 == 0:
            world.shell(tab.command())
            check(held(world, b"odd//../" + name) is None, tab.command())
        tab.confirm()
        tab.until(f"{shown} alone is gone", lambda: "key=" not in tab.url() and len(tab.rows("keys")) == len(odd) - number - 1)
    tab.open("/ui/keys?key=..")
    tab.see("cannot request an item named", "bad_input")


def keys_are_created_and_a_folder_is_deleted_after_confirmation(world, tab):
    put(world, "made/there", "old")
    put(world, "made-other", "stays")
    tab.open("/ui/keys?prefix=made/")
    tab.click("New key")
    tab.fill("Name", "there")
    tab.fill("Value", "-it's new")
    tab.click("Create")
    tab.see("the key already exists", within="dialog")
    tab.fill("Name", "by hand")
    world.shell(tab.command())
    tab.fill("Name", "é/100%")
    tab.confirm()
    tab.see("made/é/100%", "-it's new")
    check(held(world, "made/by hand") == held(world, "made/é/100%") == (b"-it's new", 0), "the command and the page differ")
    tab.click("made", within=".crumbs")
    tab.click("Delete folder")
    tab.see("deleted recursively", within="dialog")
    check(tab.focused() == "Cancel", tab.focused())
    tab.confirm()
    check((held(world, "made/there"), held(world, "made-other")) == (None, (b"stays", 0)), "not the folder alone")


def shared_keys_have_a_history_and_go_back(world, tab):
    for value in ("good", "bad"):
        put(world, "tariffs/night/rate", value)
    tab.open("/ui/keys?prefix=tariffs/night/")
    version = tab.see_row("versions", "rate changed")[0]
    tab.click(f"Version {version}")
    tab.see_row("differences", "rate", "good\tbad")
    tab.click(f"Roll back to before version {version}")
    tab.see("1 key will change", "good", within="dialog")
    tab.confirm()
    tab.see_row("versions", "via rollback")
    check(held(world, "tariffs/night/rate") == (b"good", 0), held(world, "tariffs/night/rate"))


def a_nacos_document_is_edited_with_its_line_endings_and_rolled_back_alone(world: World, tab: Tab) -> None:
    key = "nacos/public/DEFAULT_GROUP/orders"
    put(world, key, b"pool: 1\r\nname: a\r\n", "?flags=3")
    tab.open(f"/ui/keys?key={key}")
    tab.see("Nacos group", "DEFAULT_GROUP")
    tab.click("Edit")
    tab.fill("Value", "pool: 2\nname: a\n")
    tab.confirm()
    version = tab.see_row("versions", "orders changed")[0]
    check(held(world, key) == (b"pool: 2\r\nname: a\r\n", 3), held(world, key))
    put(world, f"{key}-dev.yml", "stays")
    tab.click(f"Roll back to before version {version}")
    tab.see("1 key will change", within="dialog")
    tab.confirm()
    tab.see_row("versions", "via rollback")
    check([held(world, name) for name in (key, f"{key}-dev.yml")] == [(b"pool: 1\r\nname: a\r\n", 3), (b"stays", 0)], held(world, key))


def a_reader_of_keys_sees_why_it_cannot_write(world, tab):
    tab.use_token(world.token('key_prefix "depot/" { policy = "read" }'))
    tab.open("/ui/keys")
    tab.until("its folder alone", lambda: [row[0] for row in tab.rows("keys")] == ["depot/"])
    tab.open("/ui/keys?key=depot/limits")
    tab.click("Edit")
    tab.see("Permission denied", "key:write", within="dialog")


CASES = [folders_are_walked_by_keyboard_a_page_at_a_time, an_edit_keeps_what_is_typed_and_overwrites_nothing, odd_keys_are_each_their_own,
         the_editor_checks_the_syntax_and_shows_the_changes, keys_are_created_and_a_folder_is_deleted_after_confirmation, shared_keys_have_a_history_and_go_back,
         a_nacos_document_is_edited_with_its_line_endings_and_rolled_back_alone]
WITH_TOKENS = [a_reader_of_keys_sees_why_it_cannot_write]
