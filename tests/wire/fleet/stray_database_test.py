#!/usr/bin/env python3
"""Databases and files outside volumes, and databases that nobody uses. stray_database_test.py PROGRAM [CASE...]."""

import concurrent.futures
import json
import os
import pathlib
import pty
import re
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Mapping
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import database_images  # noqa: E402
import database_site  # noqa: E402
import images  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402
from secured_node import SecuredNode  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
QUICK: dict[str, Any] = {"edition": 2, "rollout": AT_ONCE, "stop": {"grace": "1s", "delay": "0s"}}
WORKER: dict[str, Any] = {**QUICK, "listen": "none", "health": {"ready": {"run": "true"}}}
# Like Django, the server opens the database for each request. It responds with the number of rows.
SERVER = """exec /usr/bin/python3 -c '
import contextlib, http.server, os, sqlite3
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with contextlib.closing(sqlite3.connect("/tmp/bills.db")) as db, db:
            db.execute("CREATE TABLE IF NOT EXISTS bills (x)")
            db.executemany("INSERT INTO bills VALUES (?)", [(1,)] * (self.path == "/add"))
            count, = db.execute("SELECT count(*) FROM bills").fetchone()
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n%d" % count)
http.server.HTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()'"""
ADD_ROW = "'CREATE TABLE IF NOT EXISTS t (x); INSERT INTO t VALUES (1)'"
site: SecuredNode


def problems(code: str, service: str) -> list[Any]:
    listed = rig.ask(site.fleet.any().http, "GET", "/v1/flotilla/problems").json()["problems"]
    return [one for problem in listed for one in (problem, *problem["consequences"]) if (one["code"], one["subject"]) == (code, service)]


def serving(name: str) -> Any:
    return site.fleet.wait_instance(name, "an instance is ready", lambda one: one["state"] == "ready" and one["wish"] == "serving")


def wait_for_databases(name: str, *paths: str) -> None:
    site.fleet.wait_instance(name, f"it has {paths}", lambda one: sorted(one.get("databases_outside_volumes", [])) == sorted(paths) and one["state"] == "ready")


def inside(name: str, script: str) -> str:
    return site.run("exec", name, "--", "sh", "-c", script).strip()


def wait_for_files(name: str, *paths: str) -> None:
    site.fleet.wait_instance(name, f"it has {paths}", lambda one: sorted(one.get("files_outside_volumes", [])) == sorted(paths) and one["state"] == "ready")


def deploy(name: str, keys: Mapping[str, object], *flags: str, code: int = 0) -> str:
    (site.fleet.root / f"{name}.yaml").write_text(json.dumps({"name": name, **keys}))
    return site.run("deploy", f"{name}.yaml", *flags, code=code)


def warnings_of(method: str, path: str, body: object = None) -> str:
    return " ".join(site.fleet.order(method, path, body).get("warnings", []))


def decline_on_terminal(*args: str) -> str:
    ours, theirs = pty.openpty()
    os.write(ours, b"n\n")
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{site.fleet.any().http}"], stdin=theirs, stderr=theirs, stdout=subprocess.DEVNULL,
                          cwd=site.fleet.root, timeout=120, check=False)
    shown = os.read(ours, 65536).decode()
    os.close(theirs)
    os.close(ours)
    check(done.returncode == 1, shown)
    return shown


def follow_advice(output: str, command: str) -> dict[str, object]:
    volumes, = re.findall(r"volumes: (.*)", output)
    return {"volumes": json.loads(volumes), "run": " ".join([*re.findall(r"^  (mkdir .*)", output, re.MULTILINE), command])}


def shipped_database() -> bytes:
    path = site.fleet.root / "shipped.db"
    with sqlite3.connect(path) as db:
        db.execute("CREATE TABLE IF NOT EXISTS t (x)")
    return path.read_bytes()


def start_isolating_node() -> None:
    node, = site.fleet.nodes
    site.fleet.root.chmod(0o755)
    node.directory.mkdir()
    for path in node.directory, site.fleet.root / "secret":
        shutil.chown(path, "daemon", "daemon")
    site.fleet.start()
    check(not node.wait_status()["not_isolated"], "the services would write to this machine's /tmp")
    site.run("context", "add", "site", "--addr", f"http://127.0.0.1:{node.http}")


def deploy_databases() -> None:
    """The problem of an unused database takes a minute, in which the other cases run."""
    text = "edition: 2\nproject: shop\nservices:\n  web: {run: exec sleep 999, listen: none, needs: [idle, busy], health: {ready: {run: 'true'}}, rollout: {healthy: 0s}}\n"
    for name in "idle", "busy", "spare":
        text += f"  {name}:\n    database: redis:7.0\n    rollout: {{healthy: 0s}}\n"
    (site.fleet.root / "shop.yaml").write_text(database_images.replace_images(text, site.fleet.root / "images"))
    site.run("deploy", "shop.yaml")
    check("PONG" in inside("web", 'redis-cli -u "$BUSY_URL" ping'), "the database does not respond")
    wait_until("the client is noted", lambda: not any("busy" in path.name and (path / "unused").exists() for path in site.fleet.volume_directories()))
    site.run("restart", "busy")


def a_release_stops_until_the_database_is_captured_with_every_acknowledged_write() -> None:
    keys = {**QUICK, "run": SERVER, "env": {"KEY": "secret:key"}}
    site.run("secret", "set", "bills/key", given="1")
    deploy("bills", keys)
    port = serving("bills")["address"].split(":")[1]
    rig.ask(int(port), "GET", "/add")
    problem, = wait_until("the problem is listed", lambda: problems("database_outside_volume", "bills"))
    check("/tmp/bills.db" in problem["cause"], problem)
    wait_for_databases("bills", "/tmp/bills.db")
    first = serving("bills")
    refusal = "/tmp/bills.db is outside every volume"
    check(refusal in deploy("bills", {**keys, "tags": ["new"]}, code=1), "a release discards the database")
    check(refusal in deploy("bills", {**keys, "tags": ["new"]}, "--dry-run", code=1), "a dry run does not predict that")
    check(refusal in deploy("bills", {**keys, "tags": ["new"]}, "--check"), "a check does not predict that")
    check(refusal not in deploy("bills", keys, "--dry-run"), "an unchanged service is rejected")
    output = site.run("restart", "bills", code=1)
    check(refusal in output and "warning" not in output, output)
    check(refusal in site.run("secret", "set", "bills/key", given="2", code=1), "a new secret discards the database")
    check("is not in /var" in site.run("volume", "capture", "bills", "data", "/var", code=1), "the wrong directory is copied")
    check("bills-data" not in site.run("volume", "ls") and serving("bills")["pid"] == first["pid"], "a failure has left traces")

    def write_until_down() -> int:
        rows = 0
        try:
            while True:
                rows = int(rig.ask(int(port), "GET", "/add").text())
        except (OSError, ValueError):
            return rows

    with concurrent.futures.ThreadPoolExecutor() as pool:
        acknowledged = pool.submit(write_until_down)
        output = site.run("volume", "capture", first["id"], "data")
    check("was copied into the volume data" in deploy("bills", keys, code=1), "a release without the volume is accepted")
    deploy("bills", {**keys, **follow_advice(output, SERVER)})
    rows = int(rig.ask(int(serving("bills")["address"].split(":")[1]), "GET", "/").text())
    check(1 < acknowledged.result() <= rows, f"{acknowledged.result()} rows were acknowledged, and {rows} exist")
    wait_until("the problem ends", lambda: not problems("database_outside_volume", "bills"))
    check("has no data outside" in site.run("volume", "capture", "bills", "data", code=1), "a second capture starts")


def an_abandoned_capture_resumes_the_instance_and_no_probe_restarts_it() -> None:
    node = site.fleet.any()
    health = {"ready": {"get": "/", "every": "200ms", "timeout": "1s", "fails": 4}, "live": {"get": "/", "every": "200ms", "timeout": "1s", "fails": 3}}
    deploy("held", {**QUICK, "run": SERVER, "exclusive": True, "health": health})
    wait_for_databases("held", "/tmp/bills.db")
    first = serving("held")
    key = {"X-Flotilla-Key": (node.directory / "fleet.key").read_text().split()[0]}
    tunnel = rig.ask(node.http, "POST", "/v1/fleet/tunnels/1/capture", "\x06held-1\x04data\x00", key).json()["tunnel"]
    wait_until("the program is stopped", lambda: ") T " in pathlib.Path(f"/proc/{first['pid']}/stat").read_text())
    warden = pathlib.Path(f"/proc/{os.getpgid(first['pid'])}/stat").read_text()
    check("(flotilla-warden) S" in warden, f"the lease is not enforced: {warden}")
    site.fleet.wait_instance("held", "the probes fail", lambda one: one["state"] != "ready")
    rig.ask(node.http, "DELETE", f"/v1/fleet/tunnels/1/{tunnel}", None, key)
    check(serving("held")["pid"] == first["pid"], "the instance was restarted")


def only_written_databases_count_and_neither_a_rollback_nor_an_older_file_is_blocked() -> None:
    (site.fleet.root / "notes/var").mkdir(parents=True)
    for name in "read.db", "written.db":
        (site.fleet.root / "notes/var" / name).write_bytes(shipped_database())
    keys = {**WORKER, "run": "exec sleep 999", "dir": "notes", "writable": ["var"]}
    deploy("notes", keys)
    deploy("notes", {**keys, "tags": ["second"], "disposable": ["/tmp/cache"]})
    write = f"sqlite3 var/read.db 'SELECT * FROM t'; mkdir -p /tmp/cache ~/.cache; for f in /tmp/cache/a ~/.cache/a ~/a var/written.db; do sqlite3 $f {ADD_ROW}; done"
    write += "; echo 1 | tee var/upload /tmp/upload"
    inside(serving("notes")["id"], write)
    wait_for_databases("notes", "$STATE_DIRECTORY/a", "var/written.db")
    wait_for_files("notes", "var/upload")
    deploy("notes", {**keys, "tags": ["second"], "disposable": ["/tmp/cache"], "scale": {"min": 1, "max": 2}})
    check("var/written.db is outside" in deploy("notes", {**keys, "disposable": ["$STATE_DIRECTORY", "var/written"]}, code=1), "a prefix is enough")
    check("this discards the database" in site.run("rollback", "notes", "1"), "a rollback is silent")
    inside(serving("notes")["id"], f"sqlite3 var/written.db {ADD_ROW}")
    wait_for_databases("notes", "var/written.db")
    deploy("notes", {**keys, "disposable": ["var/wri*"]})

    old = {**WORKER, "edition": 1, "run": f"sqlite3 a.db {ADD_ROW}; exec sleep 999"}
    deploy("old", old)
    wait_until("an older file gets the problem", lambda: problems("database_outside_volume", "old"))
    wait_for_databases("old", "$STATE_DIRECTORY/a.db")
    check("such as $STATE_DIRECTORY/a.db" in deploy("old", {**old, "tags": ["second"]}), "an older file gets no warning")
    plain: dict[str, object] = {**old, "run": "exec sleep 999"}
    deploy("old", plain)
    inside(serving("old")["id"], "mkdir ~/uploads; echo 1 > ~/uploads/a")
    wait_for_files("old", "$STATE_DIRECTORY/uploads/a")
    check("such as $STATE_DIRECTORY/uploads/a" in deploy("old", {**plain, "tags": ["third"]}), "an older file gets no warning for an upload")


def each_command_that_discards_a_database_warns() -> None:
    keys = {**WORKER, "run": f"sqlite3 /tmp/a.db {ADD_ROW}; exec sleep 999", "scale": 2}

    def wait_for_both() -> None:
        wait_until("both have a database", lambda: site.run("ps", "pair", "--json").count("/tmp/a.db") == 2)

    deploy("pair", keys)
    wait_for_both()
    check("warning" not in site.run("scale", "pair", "2"), "nothing is discarded")
    check("discards data that pair-" in deploy("pair", {**keys, "scale": 1}, "--dry-run"), "a smaller scale is silent")
    check("the drain discards the database /tmp/a.db" in site.run("drain", "1", "--force", "--detach"), "a drain is silent")
    check("leaves the node discards the database" in warnings_of("PUT", "nodes/1/drain"), "the API's drain is silent")
    check(not warnings_of("POST", "services/pair/scale", {"count": 2}), "the API warns although nothing is discarded")
    site.run("drain", "1", "--undo")
    check("scaling down can discard the database /tmp/a.db" in site.run("scale", "pair", "1"), "scaling is silent")
    check("this discards the database /tmp/a.db" in site.run("stop", "pair"), "a stop is silent")
    for method, action, body in ("POST", "/scale", {"count": 0}), ("POST", "/stop", None), ("DELETE", "", None):
        site.run("scale", "pair", "2", "--detach")
        site.run("start", "pair")
        wait_for_both()
        check("the database /tmp/a.db, which pair-" in warnings_of(method, f"services/pair{action}", body), f"{method} {action} is silent")
        wait_until("the instances end", lambda: "/tmp/a.db" not in site.run("ps", "pair", "--json", code=None))


def a_new_first_volume_is_named_as_the_cause_of_another_user() -> None:
    keys = {**WORKER, "run": "exec sleep 999", "volumes": ["old"]}
    deploy("order", keys)
    deploy("order", {**keys, "volumes": ["new", "old"], "release": "true"}, "--detach")
    wait_until("the advice is shown", lambda: "add new volumes last" in site.run("ps", "order", "--json", code=None), 30)
    site.run("remove", "order", "--yes")


def files_of_users_are_reported_and_survive_a_crash_and_a_capture() -> None:
    """After coolify#1507 (uploads), lowdb#88 (a shipped JSON file), caprover#2203 (saving them) and coollabsio/pocketbase#19 (a crash)."""
    files = images.Layer().file("/app/data/db.json", "{}").file("/app/data/read.json", "{}")
    image = images.write(site.fleet.root / "cms", [images.busybox(), files])
    run = "echo 1 > /app/generated.conf; touch /tmp/up; until [ -e /tmp/crash ]; do sleep 0.1; done; rm /tmp/crash /tmp/up; exit 1"
    keys = {**WORKER, "image": image.reference, "run": run, "health": {"ready": {"run": "test -e /tmp/up", "every": "200ms"}}}
    deploy("cms", keys)
    noise = ("tmp/phpA1 run/a var/log/a var/lib/php/sessions/a app/__pycache__/a app/storage/framework/views/a.php app/var/cache/a "
             "app/app.log app/app.pid app/data/a.part root/.ash_history app/celerybeat-schedule.db")
    inside("cms", f"cd /; for f in {noise} app/data/db.json app/data/uploads/a.png; do mkdir -p $(dirname $f); echo 1 > $f; done; chmod 600 app/data/read.json")
    wait_for_files("cms", "/app/data/db.json", "/app/data/uploads/a.png")
    wait_until("the problem is listed", lambda: problems("files_outside_volume", "cms"))
    inside("cms", "echo 2 > /app/data/uploads/b.png; touch /tmp/crash")
    site.fleet.wait_instance("cms", "it has restarted", lambda one: one["restarts"] == 1 and one["state"] == "ready")
    wait_for_files("cms", "/app/data/db.json", "/app/data/uploads/a.png", "/app/data/uploads/b.png")
    check("or list that directory" in deploy("cms", {**keys, "tags": ["new"]}, code=1), "a release discards the uploads")
    output = site.run("restart", "cms", code=1)
    check("is outside every volume" in output and "warning" not in output, output)
    check("db.json would not be copied" in site.run("volume", "capture", "cms", "data", "/app/data/uploads", code=1), "a capture leaves data behind")
    check("Continue?" in decline_on_terminal("stop", "cms"), "a stop does not ask")
    check("discards" not in deploy("cms", {**keys, "disposable": ["/app/data"]}, "--dry-run"), "disposable files cause a warning")
    check("name their directory" in site.run("volume", "capture", "cms", "data", code=1), "nothing is copied")
    output = site.run("volume", "capture", "cms", "data", "/app/data")
    keys["env"] = {"KEY": "secret:key"}
    site.run("secret", "set", "cms/key", given="1")
    check("discards" not in deploy("cms", {**keys, **follow_advice(output, run)}), "captured files cause a warning")
    check(inside("cms", "cd /app/data; cat db.json uploads/*").split() == ["1", "1", "2"], "files are lost")
    inside("cms", "echo 1 > /app/upload")
    wait_for_files("cms", "/app/upload")
    check("such as /app/upload" in deploy("cms", {**keys, **follow_advice(output, run), "tags": ["new"]}, "--dry-run"), "a release is silent")
    check("Deploy, and discard that data?" in decline_on_terminal("deploy", "cms.yaml"), "a deployment does not ask")
    check("a restart discards files such as /app/upload" in site.run("secret", "set", "cms/key", given="2"), "a new secret is silent")


def uploads_beyond_the_list_stay_protected_after_a_crash() -> None:
    image = images.write(site.fleet.root / "album", [images.busybox()])
    run = "touch /tmp/up; until [ -e /tmp/crash ]; do sleep 0.1; done; rm /tmp/crash /tmp/up; exit 1"
    deploy("album", {**WORKER, "image": image.reference, "run": run, "health": {"ready": {"run": "test -e /tmp/up", "every": "200ms"}}})

    def wait_for_summary(*entries: str) -> None:
        site.fleet.wait_instance("album", f"{entries} are listed", lambda one: set(entries) <= set(one.get("files_outside_volumes", [])))

    inside("album", "for i in $(seq 40); do for d in a b; do d=/app/$d/$(printf %060d $i); mkdir -p $d; echo 1 > $d/a.png; done; done")
    wait_for_summary("/app/*/")
    inside("album", "touch /tmp/crash")
    site.fleet.wait_instance("album", "it has restarted", lambda one: one["restarts"] == 1 and one["state"] == "ready")
    inside("album", "mkdir /uploads; echo 1 > /uploads/a")  # shows that the node has looked again
    site.fleet.wait_instance("album", "the upload is listed", lambda one: one["files_outside_volumes"][-1] == "/*/"
                             or any(path.startswith("/uploads/") for path in one["files_outside_volumes"]))
    check(serving("album")["files_outside_volumes"][-1] in ("/app/*/", "/*/"), serving("album"))


def a_long_list_hides_no_upload() -> None:
    keys: dict[str, Any] = {**WORKER, "run": "exec sleep 999"}
    home = "$STATE_DIRECTORY"

    def write_files(*patterns: str) -> None:
        paths = " ".join(pattern.format("$(printf %060d $i)") for pattern in patterns)
        inside(serving("crowd")["id"], f"cd; for i in $(seq 40); do for f in {paths}; do mkdir -p $(dirname $f); echo 1 > $f; done; done")

    def wait_for_entries(*entries: str) -> None:
        site.fleet.wait_instance("crowd", f"{entries} are listed", lambda one: set(entries) <= set(one.get("files_outside_volumes", [])))

    deploy("crowd", keys)
    write_files("notes/{}", "uploads/{}/a", "pictures/{}.png")
    wait_for_entries(f"{home}/uploads/", f"{home}/pictures/")
    check(f"{home}/pictures" in deploy("crowd", {**keys, "disposable": [f"{home}/uploads"]}, code=1), "a release discards the pictures")
    keys["disposable"] = [f"{home}/uploads", f"{home}/pictures"]
    deploy("crowd", keys)
    write_files("albums/{}/a.png", "scans/{}/a.pdf")
    wait_for_entries(f"{home}/*/")
    check("or pass --force" in site.run("volume", "capture", "crowd", "data", f"{home}/albums", code=1), "a capture leaves the scans behind")
    check("will be lost" in site.run("volume", "capture", "crowd", "data", f"{home}/albums", "--force"), "a forced capture is silent")


def other_systems_are_recognized_and_a_long_list_is_summed_up() -> None:
    headers = {"h2": "H:2,block:2", "duck": "12345678DUCK", "bolt": "1234567812345678\\355\\332\\014\\355", "lmdb": "1234567812345678\\336\\300\\357\\276", "plain": "text"}
    script = "".join(f"printf '{header}' > {name}; truncate -s 8192 {name}; " for name, header in headers.items())
    script += "mkdir level pg cub docs; echo 1 > cub/1A.cub; echo MANIFEST-01 > level/CURRENT; echo 1 > pg/postmaster.opts; echo 1.0 > docs/CURRENT; "
    script += "mkdir -p derby/seg0 hsql; echo 1 | tee derby/service.properties > docs/service.properties; echo '#HSQL Database Engine 2' > hsql/a.properties; "
    deploy("kinds", {**WORKER, "run": f"cd /tmp; {script} exec sleep 999"})
    wait_for_databases("kinds", *(f"/tmp/{name}" for name in ("h2", "duck", "bolt", "lmdb", "level", "pg", "cub", "derby", "hsql")))
    count = limits.value("VOLUME_STRAY_PATHS_MAX") // 100 + 3
    inside("kinds", f"cd /tmp; mkdir many; for i in $(seq {count}); do cp h2 many/$(printf %090d $i); done; rm -r h2 duck bolt lmdb level pg cub derby hsql")
    site.fleet.wait_instance("kinds", "the list is full", lambda one: re.fullmatch(r"/tmp/many/0+\d?\*", one["databases_outside_volumes"][-1]))
    deploy("kinds", {**WORKER, "run": "exec sleep 999", "disposable": ["/tmp/many"]})


def a_container_is_captured_with_its_write_ahead_log_and_its_uploads() -> None:
    files = images.Layer().directory("/app/storage", uid=1000, gid=1000).file("/app/storage/seed", "seed").file("/app/geo.db", shipped_database(), 0o666)
    image = images.write(site.fleet.root / "wiki", [images.busybox(), images.program("sqlite3"), files], User="app")
    # The second connection stays open, so the row is only in the write-ahead log.
    run = ("sqlite3 /app/geo.db 'SELECT * FROM t'; cd /app/storage; echo upload >> upload; "
           f"(echo 'PRAGMA journal_mode = WAL;' {ADD_ROW} ';'; sleep 999) | sqlite3 wiki.db")
    keys = {**WORKER, "image": image.reference, "run": run, "volumes": ["other:/storage"], "container": {"tmpfs": ["/scratch"]}}
    deploy("wiki", keys)
    inside("wiki", f"sqlite3 /scratch/a.db {ADD_ROW}")
    wait_for_databases("wiki", "/app/storage/wiki.db", "/scratch/a.db")
    inside("wiki", "rm /scratch/a.db")
    check("is never overwritten" in site.run("volume", "capture", "wiki", "other", code=1), "a volume is overwritten")
    output = site.run("volume", "capture", "wiki", "data", "/app/storage")
    advised = {**keys, **follow_advice(output, run)}
    check(advised["volumes"] == ["data:/app/storage"], advised)
    check("no longer has the volume wiki-other" in deploy("wiki", advised, code=1), "the first volume was dropped")
    deploy("wiki", {**advised, "volumes": ["other:/storage", "data:/app/storage"]})
    found = "cd /app/storage; echo $(sqlite3 wiki.db 'SELECT count(*) FROM t' 2>&1; cat seed upload)"
    wait_until("the data is there", lambda: inside("wiki", found) == "2 seedupload upload")


def without_isolation_an_open_file_is_found_anywhere() -> None:
    with Fleet(str(PROGRAM), 1) as fleet:
        path = fleet.root / "home.db"
        fleet.deploy("home", **WORKER, volumes=["data"],
                     run=f'sqlite3 "$VOLUME_DATA/kept.db" {ADD_ROW}; (echo {ADD_ROW} ";" "ATTACH \\"$VOLUME_DATA/kept.db\\" AS kept;"; sleep 999) | sqlite3 {path}')
        fleet.wait_instance("home", "the file is found", lambda one: one.get("databases_outside_volumes") == [str(path)])
        node = fleet.any()
        node.kill()
        node.start()
        fleet.wait_settled()
        wait_until("the problem outlasts the server", lambda: "database_outside_volume" in rig.ask(node.http, "GET", "/v1/flotilla/problems").text())


def a_database_that_its_user_never_calls_is_listed() -> None:
    problem, = wait_until("the database is listed", lambda: problems("database_unused", "idle"), 120, 0.2)
    check("web" in problem["cause"] and not problems("database_unused", "busy") + problems("database_unused", "spare"), site.run("status", code=None))
    inside("web", 'redis-cli -u "$IDLE_URL" ping')
    wait_until("the problem ends", lambda: not problems("database_unused", "idle"))


CASES = [deploy_databases, a_container_is_captured_with_its_write_ahead_log_and_its_uploads,
         a_release_stops_until_the_database_is_captured_with_every_acknowledged_write,
         an_abandoned_capture_resumes_the_instance_and_no_probe_restarts_it,
         only_written_databases_count_and_neither_a_rollback_nor_an_older_file_is_blocked,
         each_command_that_discards_a_database_warns, files_of_users_are_reported_and_survive_a_crash_and_a_capture,
         a_long_list_hides_no_upload, uploads_beyond_the_list_stay_protected_after_a_crash,
         a_new_first_volume_is_named_as_the_cause_of_another_user,
         other_systems_are_recognized_and_a_long_list_is_summed_up, without_isolation_an_open_file_is_found_anywhere,
         a_database_that_its_user_never_calls_is_listed]

if __name__ == "__main__":
    if not database_site.has_requirements() or not shutil.which("sqlite3"):
        sys.exit(rig.skip_all(f"{database_site.REQUIREMENTS}, and sqlite3"))
    site = SecuredNode(PROGRAM)
    site.fleet.start_at_once = False
    with site.fleet:
        start_isolating_node()
        sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
