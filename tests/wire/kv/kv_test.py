#!/usr/bin/env python3
"""Key-values as programs and people use them: large lists, odd keys, files, watching, browsers. Output is TAP.

The program is build/flotilla, or what the environment variable FLOTILLA names.
"""

import base64
import http.client
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import child
import cluster
from assertions import equal
from cluster import Cluster, run_cases, until

MANY = 30000
LARGEST = 2**64 - 1
shared = {}


def command(*args, code=0, stdin=None):
    """One command of the command line, with bytes in and out."""
    done = subprocess.run([cluster.PROGRAM, "kv", *args, "--addr", f"127.0.0.1:{shared['node'].http_port}"],
                          input=stdin, capture_output=True, timeout=120)
    equal((done.returncode, done.stderr.decode() if done.returncode != code else ""), (code, ""))
    return done


def entry(key, value=b"", flags=0):
    return {"key": key, "flags": flags, "value": base64.b64encode(value).decode()}


def keys_under(prefix):
    return shared["node"].get("/v1/kv/" + prefix, keys="").json()


# ---- lists -----------------------------------------------------------------------------------------------------------

def an_empty_store_has_a_list_of_no_keys():
    node = shared["node"]
    equal([node.get("/v1/kv/", keys="").status, node.get("/v1/kv/", keys="").json()], [200, []])
    equal(node.get("/v1/kv/none/", keys="").status, 404)
    equal(node.get("/v1/kv/", recurse="").status, 404)


def a_large_list_is_of_one_state_while_others_are_served():
    node = shared["node"]
    entries = [entry(f"many/{number:06}", b"x" * 100) for number in range(MANY)]
    done = command("import", "-", stdin=json.dumps(entries).encode())
    equal(done.stdout, f"{MANY} keys imported\n".encode())
    answers, stop = [], threading.Event()

    def write():
        number = 0
        while not stop.is_set():
            number += 1
            for key in ("many/000000", f"many/{MANY - 1:06}"):  # first one end of the list, then the other
                node.put("/v1/kv/" + key, str(number))
            answers.append(number)

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    for _ in range(5):
        until(lambda: answers, "somebody writes")
        answer = node.get("/v1/kv/many/", recurse="")
        rows = answer.json()
        equal((len(rows), answer.headers["Transfer-Encoding"]), (MANY, "chunked"))
        ends = [base64.b64decode(rows[at]["Value"]) for at in (0, -1)]
        assert int(ends[0]) - int(ends[1]) in (0, 1), ends
        equal(answer.index, max(row["ModifyIndex"] for row in rows))
    stop.set()
    writer.join(60)
    equal(len(keys_under("many/")), MANY)
    equal(node.get("/v1/kv/many/", keys="", separator="/").status, 200)
    equal(node.ask("HEAD", "/v1/kv/many/?recurse").body, b"")


def a_list_waits_for_its_reader_outside_of_memory():
    node = shared["node"]

    def private_mb():
        lines = pathlib.Path(f"/proc/{node.process.pid}/status").read_text().splitlines()
        return int(next(line for line in lines if line.startswith("RssAnon")).split()[1]) / 1024

    length, before, links = len(node.get("/v1/kv/many/", recurse="").body), private_mb(), []
    for _ in range(40):
        link = socket.create_connection(("127.0.0.1", node.http_port), timeout=60)
        link.sendall(b"GET /v1/kv/many/?recurse HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        links.append(link)
    for link in links:
        link.recv(1, socket.MSG_PEEK)  # it has begun
    for _ in range(100):  # there are turns in which they could be made further
        equal(node.get("/v1/kv/many/000000").status, 200)
    grown = private_mb() - before
    assert length > 5e6 and (grown < 60 or child.IS_THREAD_CHECKED), f"{grown} MB more for 40 answers of {length / 1e6} MB"
    for link in links:
        answer = http.client.HTTPResponse(link)
        answer.begin()
        equal(len(answer.read()), length)
        link.close()


def who_waits_for_a_prefix_is_woken_by_its_keys_alone():
    node = shared["node"]
    node.put("/v1/kv/mine/a", "1")
    index = node.get("/v1/kv/mine/", recurse="").index
    answer = []
    waits = threading.Thread(
        target=lambda: answer.append(node.get("/v1/kv/mine/", recurse="", index=index, wait="60s")), daemon=True)
    waits.start()
    metric = 'flotilla_http_woken_total{edge="'

    def woken():
        return sum(float(line.split()[1]) for line in node.get("/metrics").text.splitlines() if line.startswith(metric))

    before = woken()
    for number in range(50):
        node.put(f"/v1/kv/min/{number}", "x")
        node.put(f"/v1/kv/mine2/{number}", "x")
    equal((woken(), answer), (before, []))
    node.ask("DELETE", "/v1/kv/mine/a")
    waits.join(60)
    equal(answer[0].status, 404)
    assert answer[0].index > index


# ---- keys and values -------------------------------------------------------------------------------------------------

def slashes_in_keys_lose_nothing():
    node = shared["node"]
    equal(node.put("/v1/kv/a//b", "1").text, "true")
    equal(node.get("/v1/kv/a//b", raw="").text, "1")
    node.put("/v1/kv/app/config/name", "spring")
    equal(node.get("/v1/kv//app/config/name", raw="").text, "spring")
    equal([row["Key"] for row in node.get("/v1/kv//app/config/", recurse="").json()], ["app/config/name"])
    equal(node.get("//v1/kv/app/config/name", raw="").text, "spring")
    node.put("/v1/kv//app/config/name", "its own")
    equal(node.get("/v1/kv//app/config/name", raw="").text, "its own")
    equal(node.get("/v1/kv/app/config/name", raw="").text, "spring")


def keys_may_have_any_letters():
    node = shared["node"]
    for key in ("a b", "a+b", "100%", "ü/ö", "a?b#c", "a:b@c;d=e&f", "\"'<>\\", "tail/", "日本", "a\nb"):
        path = "/v1/kv/odd/" + urllib.parse.quote(key)
        equal(node.put(path, key.encode()).text, "true")
        equal(node.get(path, raw="").text, key)
        equal(node.get(path).json()[0]["Key"], "odd/" + key)
    equal(len(keys_under("odd/")), 10)


def limits_are_those_of_the_original():
    node = shared["node"]
    equal(node.put("/v1/kv/large", b"x" * 512 * 1024).text, "true")
    equal(node.put("/v1/kv/large", b"x" * (512 * 1024 + 1)).status, 413)
    equal(len(node.get("/v1/kv/large", raw="").body), 512 * 1024)
    equal(node.put("/v1/kv/flags", "x", flags=LARGEST).text, "true")
    equal(node.get("/v1/kv/flags").json()[0]["Flags"], LARGEST)
    equal(node.put("/v1/kv/flags", "x", flags=LARGEST + 1).status, 400)
    equal(json.loads(command("get", "flags", "--json").stdout)["Flags"], LARGEST)
    equal([row["Flags"] for row in json.loads(command("ls", "flags", "--json").stdout)], [LARGEST])
    assert str(LARGEST) in command("ls", "flags").stdout.decode()
    equal(node.put("/v1/kv/" + "k" * 1024, "x").text, "true")
    equal(node.put("/v1/kv/" + "k" * 1025, "x").status, 413)
    equal(node.put("/v1/kv/", "x").status, 400)
    equal(node.put("/v1/kv/once", "x", cas=0).text, "true")
    equal(node.put("/v1/kv/once", "x", cas=0).text, "false")


# ---- files -----------------------------------------------------------------------------------------------------------

def an_export_is_what_an_import_takes():
    rows = [entry("file/a", b"\0\xff binary", LARGEST), entry("file/b/"), entry("file/c \"d\"", "ü".encode(), 7)]
    text = json.dumps(rows).encode()
    command("import", "-", stdin=text)
    exported = command("export", "file/").stdout
    equal(json.loads(exported), rows)
    assert exported.startswith(b'[\n\t{\n\t\t"key": "file/a",\n\t\t"flags": 18446744073709551615,\n\t\t"value": "AP'), exported
    command("delete", "file/", "--recurse")
    command("import", "-", stdin=exported)
    equal(command("export", "file/").stdout, exported)
    equal(command("export", "no/such/prefix").stdout, b"[]\n")
    shared["node"].put("/v1/kv/binary/%ff", "x")
    assert b"not valid UTF-8 were exported with replacement characters (1)" in command("export", "binary/", code=1).stderr


def a_file_is_read_as_people_save_it():
    rows = [entry("saved/a", b"1", 3), entry("saved/b", b"2")]
    text = json.dumps(rows, indent=2)
    forms = {
        "mark": b"\xef\xbb\xbf" + text.encode(),
        "windows": text.replace("\n", "\r\n").encode(),
        "powershell": text.replace("\n", "\r\n").encode("utf-16"),
        "answer": shared["node"].get("/v1/kv/many/000001").body,
        "lines": "\n".join(json.dumps(row) for row in rows).encode(),
        "last entry wins": json.dumps([entry("saved/a", b"0"), *rows]).encode(),
    }
    path = shared["node"].cluster.dir / "values.json"
    for name, form in forms.items():
        command("delete", "saved/", "--recurse")
        path.write_bytes(form)
        command("import", str(path) if name != "mark" else f"@{path}")
        if name != "answer":
            equal((name, json.loads(command("export", "saved/").stdout)), (name, rows))


def an_invalid_file_changes_nothing_and_the_error_gives_the_position():
    good = entry("wrong/a", b"1")
    cases = {
        json.dumps([good])[:-1]: "line 1: unterminated list; the file may be truncated",
        json.dumps([good], indent=1)[:-10]: "line 2: unterminated entry; the file may be truncated",
        json.dumps([good, {**good, "value": "no base64!"}], indent=1): 'line 7: "wrong/a": the value is not valid base64',
        json.dumps([good, {"flags": 1}]): 'an entry needs a "key"',
        json.dumps([good, {**good, "flags": -1}]): "flags must be a number",
        json.dumps([good, entry("k" * 1025)]): "keys are limited to 1024 bytes",
        json.dumps([good, entry("wrong/b", b"x" * (512 * 1024 + 1))]): "values to 524288",
        json.dumps([good, entry("wrong/\ufffd", b"1"), entry("wrong/\ufffd", b"2")]): "represents several keys that are not valid UTF-8",
        "key: value\n": "line 1: expected a list of",
        "": "the input is empty",
    }
    for text, reason in cases.items():
        done = command("import", "-", stdin=text.encode(), code=1)
        assert reason in done.stderr.decode(), (reason, done.stderr)
        equal(shared["node"].get("/v1/kv/wrong/", keys="").status, 404)


# ---- watching --------------------------------------------------------------------------------------------------------

class Watch:
    """flotilla kv watch in the background."""

    def __init__(self, *args):
        self.process = subprocess.Popen(
            [cluster.PROGRAM, "kv", "watch", *args, "--addr", f"127.0.0.1:{shared['node'].http_port}"],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, preexec_fn=cluster.rig.die_with_parent)
        self.lines = []
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self):
        for line in self.process.stdout:
            self.lines.append(line.decode().rstrip("\n"))

    def expect(self, lines):
        until(lambda: len(self.lines) >= len(lines), f"{lines} are told, not {self.lines}")
        equal(self.lines, lines)

    def end(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(60)
        self.thread.join(60)


def a_watch_reports_each_change_also_after_a_restart():
    node = shared["node"]
    node.put("/v1/kv/seen/a", "1")
    tree, one = Watch("seen/", "--json"), Watch("seen/a")
    until(lambda: tree.lines and one.lines, "what is there is told")
    node.put("/v1/kv/seen/b", "two\nlines")
    until(lambda: len(tree.lines) == 2, "the first change is told")
    node.put("/v1/kv/seen/a", b"\xff")
    one.expect(['put "seen/a" "1"', 'put "seen/a" base64 "/w=="'])
    until(lambda: len(tree.lines) == 3, "the second change is told")
    node.kill()
    node.start()
    until(lambda: node.ask("DELETE", "/v1/kv/seen/a").text == "true", "the node is back", ignore=(OSError,))
    one.expect(['put "seen/a" "1"', 'put "seen/a" base64 "/w=="', 'deleted "seen/a"'])
    until(lambda: len(tree.lines) == 4, "the deletion is told")
    rows = [json.loads(line) for line in tree.lines]
    equal([(row["key"], row.get("value"), row.get("deleted")) for row in rows],
          [("seen/a", "MQ==", None), ("seen/b", base64.b64encode(b"two\nlines").decode(), None),
           ("seen/a", "/w==", None), ("seen/a", None, True)])
    for watch in (tree, one):
        watch.end()


# ---- browsers --------------------------------------------------------------------------------------------------------

def a_page_from_elsewhere_cannot_write():
    node = shared["node"]
    own = f"127.0.0.1:{node.http_port}"
    for headers, reason in (({"Origin": "http://evil.example"}, "foreign_origin"),
                            ({"Origin": "http://evil.example", "Host": "evil.example"}, "foreign_host"),
                            ({"Sec-Fetch-Site": "cross-site"}, "foreign_origin")):
        answer = node.ask("PUT", "/v1/kv/browser", "x", headers)
        equal((answer.status, answer.headers["X-Flotilla-Reason"]), (403, reason))
    equal(node.get("/v1/kv/browser").status, 404)
    equal(node.ask("PUT", "/v1/kv/browser", "x", {"Origin": f"http://{own}"}).text, "true")
    equal(node.ask("PUT", "/v1/kv/browser", "y", {"Host": "a.program.asks.example"}).text, "true")


def main():
    one, status = Cluster(1), 1
    one.__enter__()
    shared["node"] = one.nodes[0]
    try:
        status = run_cases([
            an_empty_store_has_a_list_of_no_keys, a_large_list_is_of_one_state_while_others_are_served,
            a_list_waits_for_its_reader_outside_of_memory, who_waits_for_a_prefix_is_woken_by_its_keys_alone,
            slashes_in_keys_lose_nothing, keys_may_have_any_letters, limits_are_those_of_the_original, an_export_is_what_an_import_takes, a_file_is_read_as_people_save_it,
            an_invalid_file_changes_nothing_and_the_error_gives_the_position, a_watch_reports_each_change_also_after_a_restart,
            a_page_from_elsewhere_cannot_write])
    finally:
        one.__exit__(Exception if status else None, None, None)
    return status


if __name__ == "__main__":
    os.environ.pop("FLOTILLA_ADDR", None)
    sys.exit(main())
