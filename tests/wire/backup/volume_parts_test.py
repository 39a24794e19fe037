#!/usr/bin/env python3
"""How a backup stores volumes: dumps with other files, SQLite under writes, failing dumps, and the retention.

The cases that only need to see what is stored and deleted use a stand-in for restic, which starts much faster.
Usage: volume_parts_test.py PROGRAM. Needs root.
"""

import contextlib
import datetime
import json
import os
import pathlib
import shutil
import sys
from collections.abc import Iterator, Mapping
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from machines import Machines, run_cases  # noqa: E402
from offsite_rig import KEY, Site, deploy, expect, missing_requirement  # noqa: E402
from rig import check, skip_all, wait_until  # noqa: E402

TODAY = datetime.date.today()
# Every transaction keeps the sum of the accounts at 0.
BANK = """import os, random, sqlite3
os.chdir(os.environ["VOLUME_BANK"])
databases = [sqlite3.connect(mode, timeout=60) for mode in ("wal", "delete")]
for db, mode in zip(databases, ("wal", "delete")):
    db.executescript(f"pragma journal_mode = {mode}; pragma synchronous = off; create table if not exists accounts(id integer primary key, balance, notes)")
    with db:
        db.executemany("insert or ignore into accounts values (?, 0, randomblob(1000))", [(i,) for i in range(5000)])
open("filled", "w").close()
while not os.path.exists("/var/lib/calm"):
    for db in databases:
        with db:
            db.executemany("update accounts set balance = balance + ? where id = ?", [(n, random.randrange(5000)) for n in (7, -7)])
open("calm", "w").close()
os.execlp("sleep", "sleep", "9999")
"""
RESTIC = """#!/usr/bin/python3 -S
import json, os, pathlib, sys
home, args = pathlib.Path("/var/lib/home/fake"), sys.argv[1:]
snapshots = json.loads((home / "snapshots").read_text())
tags = args[args.index("--tag") + 1].split(",") if "--tag" in args else []
(home / "priority").write_text(f"{os.nice(0)} {open('/proc/self/oom_score_adj').read()}")
if args[0] == "backup":
    name = os.urandom(4).hex()
    (home / name).write_bytes(sys.stdin.buffer.read() if "--stdin" in args else pathlib.Path("index.json" if args[-1] == "." else args[-1]).read_bytes())
    snapshots.append({"id": name, "short_id": name, "tags": tags, "time": (home / "time").read_text()})
    print(json.dumps({"snapshot_id": name}))
elif args[0] == "snapshots":
    print(json.dumps([one for one in snapshots if set(args) & set(one["tags"])]))
elif args[0] == "dump":
    sys.stdout.buffer.write((home / args[-2]).read_bytes())
elif args[0] == "forget":
    snapshots = [one for one in snapshots if one["id"] not in args]
(home / "snapshots").write_text(json.dumps(snapshots))
"""


@contextlib.contextmanager
def machine() -> Iterator[Site]:
    with Machines(1, kind=Site) as machines:
        site: Site = machines.all[0]
        wait_until("the node leads", lambda: site.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
        yield site


def serve(site: Site, name: str, backup: Mapping[str, object], run: str = "exec sleep 9999", **keys: object) -> None:
    deploy(site, name=name, listen="none", volumes=[name], run=run, **keys, **({"backup": backup} if backup else {}))


def in_volume(site: Site, name: str, command: str) -> str:
    """Runs the command as root in the volume's directory."""
    directory, = (one["directory"] for one in site.api("/v1/fleet/volumes")["volumes"] if one["name"] == name)
    return str(site.sh(f"set -e; cd /var/lib/flotilla-services/volumes/*/{directory}/data; {command}"))


def fill(site: Site, name: str, command: str) -> None:
    in_volume(site, name, f"{command}; chown -hR --reference=. .")


def query(site: Site, name: str, database: str, statement: str) -> str:
    return in_volume(site, name, f"sqlite3 -cmd '.timeout 60000' {database} '{statement}'").strip()


class FakeRepository:
    def __init__(self, site: Site) -> None:
        self.site, self.home = site, site.lib / "home/fake"
        self.home.mkdir()
        (self.home / "snapshots").write_text("[]")
        (self.home / "restic").write_text(RESTIC)
        (self.home / "restic").chmod(0o755)
        (site.lib / "home/backup.key").write_text(json.dumps({"repository": "/unused", "password": "x", "schedule": "0 3 * * *", "keep": 2}))

    def back_up(self, day: int = 1, flags: str = "", expected: int = 0) -> str:
        (self.home / "time").write_text(f"{TODAY + datetime.timedelta(day)}T12:00:00Z")
        return str(self.site.sh(f'PATH="$PWD/fake:$PATH" flotilla offsite backup {KEY} {flags}', expected))

    def snapshots(self) -> list[dict[str, Any]]:
        return list(json.loads((self.home / "snapshots").read_text()))

    def backups(self) -> list[str]:
        return [one["id"] for one in self.snapshots() if "flotilla" in one["tags"]]

    def newest_part(self, volume: str) -> dict[str, Any]:
        return dict(json.loads((self.home / self.backups()[-1]).read_text())["volumes"][volume])


def a_restore_brings_back_dumps_files_and_busy_sqlite_databases() -> None:
    listing = "find media -printf '%p %y %m %n %l %Ts\\n' | sort"
    with machine() as site:
        serve(site, "shop", {"dump": 'sqlite3 "$VOLUME_SHOP/db" .dump | gzip', "restore": 'gunzip | sqlite3 -bail "$VOLUME_SHOP/db"'},
              'test -e "$VOLUME_SHOP/key" || echo generated >"$VOLUME_SHOP/key"; exec sleep 9999')
        wait_until("the service has started", lambda: "key" in in_volume(site, "shop", "ls"))
        fill(site, "shop", "sqlite3 db 'create table orders(n); insert into orders values (42)'; echo original >key; mkdir -p media/empty; "
                           f"head -c 5000000 /dev/urandom >media/large; echo a >media/{'n' * 150}; ln media/n* media/hard; ln -s large media/soft; "
                           "chmod 640 media/large; touch -d 2020-01-01 media/large media")
        serve(site, "odd", {"dump": 'echo loaded', "restore": 'cd "$VOLUME_ODD" && test -z "$(ls)" && cat >rows && '
                                                              'echo new | tee secret.key >same && yes | head -1'})
        fill(site, "odd", "echo torn >rows; echo kept >upload; echo saved >secret.key; echo new >same")
        serve(site, "vault", {"dump": "echo loaded", "restore": 'cd "$VOLUME_VAULT" && cat keys/master.key - >sealed'},
              'cd "$VOLUME_VAULT"; mkdir -p keys; test -e keys/master.key || echo generated >keys/master.key; exec sleep 9999',
              health={"ready": {"run": 'test -s "$VOLUME_VAULT/keys/master.key"'}})
        fill(site, "vault", "echo saved >keys/master.key")
        serve(site, "bank", {}, f"exec /usr/bin/python3 -c '{BANK}'")
        wait_until("the accounts exist", lambda: "filled" in in_volume(site, "bank", "ls"), 60, 0.1)
        before = in_volume(site, "shop", f"{listing}; md5sum media/large key")

        output = site.flotilla(f"offsite init {KEY} /var/lib/repository && flotilla offsite backup {KEY}")
        expect(output, "the dump replaces the SQLite database at db")
        check("not safe" not in output, output)
        site.sh("touch /var/lib/calm")
        wait_until("the writes have ended", lambda: "calm" in in_volume(site, "bank", "ls"), 60, 0.1)
        check(in_volume(site, "bank", "find . -printf '%U\\n' | sort -u | wc -l") == "1\n", "a journal has another owner")
        fill(site, "shop", "rm -r media db key")
        expect(site.flotilla(f"offsite restore-volume {KEY} shop odd vault bank 2>&1"), "saved versions were not restored: rows. ",
               "volume odd: the saved secret.key has replaced")

        check(query(site, "shop", "db", "select n from orders") == "42", "the dump was not loaded")
        after = in_volume(site, "shop", f"{listing}; md5sum media/large key")
        check(after == before, f"{before}\nbecame\n{after}")
        check(in_volume(site, "odd", "cat rows upload") == "loaded\nkept\n", "a file has replaced the loaded data, or is missing")
        check(in_volume(site, "odd", "cat secret.key") == "saved\n", "a generated key has replaced the saved key")
        check(in_volume(site, "vault", "cat keys/master.key sealed") == "saved\nsaved\nloaded\n", "the dump was loaded with another key")
        for database in "wal", "delete":
            found = query(site, "bank", database, "pragma integrity_check; select count(*), sum(balance), max(balance) > 0 from accounts")
            check(found == "ok\n5000|0|1", f"{database}: {found}")


def only_what_a_dump_evidently_replaces_is_left_out() -> None:
    dump = {"dump": "echo rows", "restore": "cat"}
    postgres = "mkdir -p global base/1 uploads; touch PG_VERSION base/1/PG_VERSION; echo LIVE >base/1/table; echo UPLOAD >uploads/a"
    with machine() as site:
        repository = FakeRepository(site)
        services: dict[str, tuple[Mapping[str, object], str]] = {
            "dumped": (dump, postgres), "bare": ({}, postgres), "skipped": ({"skip": True}, postgres), "plain": ({}, "echo UPLOAD >a"),
            "covered": ({**dump, "covers": "data"}, "mkdir data; echo LIVE >data/table; echo UPLOAD >data2"),
            "corrupt": ({}, "echo UPLOAD >a; echo x >db-wal; printf 'SQLite format 3\\0%4080s' LIVE >db"),
            "two": ({**dump, "dump": "echo sqlite3"}, "sqlite3 a 'create table LIVE(n)'; sqlite3 b 'create table UPLOAD(n)'")}
        for name, (backup, files) in services.items():
            serve(site, name, backup)
            fill(site, name, files)
        deploy(site, name="writer", listen="none", volumes=["chat:rooms"], run="exec sleep 9999", dir="fake", shareable_volumes=["chat"])
        deploy(site, name="reader", listen="none", volumes=["chat"], run="exec sleep 9999", backup={"skip": True}, shareable_volumes=["chat"])
        expect(repository.back_up(), "volume chat: stored", "volume skipped: left out", "volume bare: the PostgreSQL database at . was copied as it is")
        for name, has_live_files in ("dumped", False), ("covered", False), ("bare", True), ("two", True), ("corrupt", True), ("plain", False):
            part = repository.newest_part(name)
            archive = (repository.home / part.get("files", part)["snapshot"]).read_bytes()
            check(b"UPLOAD" in archive and (b"LIVE" in archive) == has_live_files, f"{name}: {part}")
            check(part["consistent"] == (name not in ("bare", "corrupt")), f"{name}: {part}")
        niceness, oom_score = map(int, (repository.home / "priority").read_text().split())
        check(niceness > os.nice(0) and oom_score == 1000, f"restic ran with the niceness {niceness} and the OOM score {oom_score}")


def the_files_of_a_crashed_database_are_not_called_consistent() -> None:
    def are_all_idle() -> bool:
        return not any(user["running"] for volume in site.api("/v1/fleet/volumes")["volumes"] for user in volume["services"])

    postgres = "mkdir global; touch PG_VERSION"
    with machine() as site:
        repository = FakeRepository(site)
        for name, files in ("clean", postgres), ("killed", f"{postgres}; echo 7 >postmaster.pid"), ("stopped", "touch dump.rdb"):
            serve(site, name, {})
            fill(site, name, files)
            site.flotilla(f"stop {name}")
        deploy(site, name="down", listen="none", volumes=["down"], run='until [ -e "$VOLUME_DOWN/dump.rdb" ]; do sleep 0.1; done; exit 1',
               restart={"when": "never"})
        fill(site, "down", "touch dump.rdb")
        wait_until("no service runs", are_all_idle, 60, 0.1)
        expect(repository.back_up(), "copied after a crash")
        consistent = [name for name in ("clean", "killed", "stopped", "down") if repository.newest_part(name)["consistent"]]
        check(consistent == ["clean", "stopped"], consistent)


def a_dump_fails_if_any_stage_fails_or_it_has_no_data() -> None:
    commands = {"piped": "(echo half; false) | gzip", "simple": "cd / && cat /etc/passwd 'no|file' 2>&1 |\n grep -v x | gzip || exit 1",
                "commented": "# nightly\nsh -c 'echo half; exit 3' | grep -v OWNER | gzip\necho done >&2",
                **{name: f"true | {name}" for name in ("gzip", "zstd", "xz", "bzip2", "lz4") if shutil.which(name)}}
    harmless = "yes | head -1 && yes OK | grep -q OK && echo x | grep -v x | cat"
    good = {"good": f"ls /none | cat; {harmless} && echo 'a|b' | gzip", "script": "if seq 999999 | grep -q 1; then echo row; fi"}
    with machine() as site:
        repository = FakeRepository(site)
        for name, command in {**commands, **good}.items():
            deploy(site, name=name, listen="none", volumes=[name], run="exec /bin/sleep 9999", env={"PATH": "/var/lib/tools"} if name == "simple" else {},
                   backup={"dump": command, "restore": "cat", **({"prepare": f"{harmless} && false | cat"} if name == "good" else {})})
        site.sh("mkdir -m 755 /var/lib/tools && ln -s /bin/cat /bin/grep /bin/gzip /var/lib/tools")
        output = repository.back_up(expected=1)
        expect(output, *(f"volume {name}: stored" for name in good), *(f"backup.dump of {name} has failed" for name in commands))


def the_retention_counts_days_and_keeps_the_backups_that_matter() -> None:
    with machine() as site:
        repository = FakeRepository(site)
        serve(site, "db", {"dump": 'cat "$VOLUME_DB/rows"', "restore": "cat", "covers": "."})

        def take(day: int, flags: str = "", expected: int = 0) -> str:
            repository.back_up(day, flags, expected)
            return repository.backups()[-1]

        fill(site, "db", "seq 1000 >rows")
        verified = take(1)
        mark = {"id": "mark", "tags": ["flotilla-verified", "volume:db", f"backup:{verified}"]}
        (repository.home / "snapshots").write_text(json.dumps([*repository.snapshots(), mark]))
        taken = [take(day) for day in (2, 3, 4, 4, 4)]
        complete = [verified, taken[1], *taken[-2:]]
        check(repository.backups() == complete, f"of {taken}, these stay: {repository.backups()}")

        fill(site, "db", "rm rows")
        failed = [take(day, expected=1) for day in (5, 6, 6, 7, 7)]
        check(repository.backups() == [*complete, failed[2], failed[4]], f"of {failed}, these stay: {repository.backups()}")

        fill(site, "db", "echo 1 >rows")
        expect(repository.back_up(8, "--keep 1"), "the dump has shrunk")
        newest = take(8, "--keep 1")
        check(repository.backups() == [verified, failed[4], newest], f"these stay: {repository.backups()}")
        check(sum("flotilla-part" in one["tags"] for one in repository.snapshots()) == 3, repository.snapshots())

        site.flotilla("stop db")
        wait_until("the service has stopped", lambda: not site.api("/v1/fleet/volumes")["volumes"][0]["services"][0]["running"], 60, 0.1)
        take(9, "--keep 1")
        check(failed[4] in repository.backups(), "a backup of the stopped service has ended the hold of the larger dump")

        site.flotilla("start db")
        fill(site, "db", "seq 1000 >rows")
        wait_until("the service is ready", lambda: site.api("/v1/fleet/services/db")["ready"], 60, 0.1)
        take(10, "--keep 1")
        check(failed[4] in repository.backups(), "the growth of the dump has ended the hold of the larger dump")


def a_restore_avoids_data_that_has_failed_verification() -> None:
    with machine() as site:
        repository = FakeRepository(site)
        serve(site, "db", {"dump": 'cat "$VOLUME_DB/rows"', "restore": 'gunzip | cat >"$VOLUME_DB/rows"', "covers": ".",
                           "verify": 'test "$(cat "$VOLUME_DB/rows")" = order | cat'})
        serve(site, "other", {})

        def backups(line: str, expected: int = 0) -> str:
            return str(site.sh(f'PATH="$PWD/fake:$PATH" flotilla backups {line} --key {KEY} 2>&1', expected))

        def take(day: int, command: str, expected: int = 0) -> str:
            fill(site, "db", command)
            fill(site, "other", f"echo {day} >day")
            repository.back_up(day, "--keep 9", expected)
            return repository.backups()[-1]

        unloadable = take(1, "echo plain >rows")
        expect(backups("verify db", 1), "backup.restore of db has failed")
        expect(backups("get db --dump", 1), "no other backup of volume db is usable")
        good = take(2, "echo order | gzip >rows")
        take(3, "echo wrecked | gzip >rows")
        expect(backups("verify db", 1), "backup.verify of db has failed")
        take(4, "rm rows", 1)  # takes over the data that has failed
        check(backups("list").count("db (failed verification)") == 3, backups("list"))
        expect(backups("restore db other --yes"), f"Using backup {good}")
        check(in_volume(site, "db", "cat rows") + in_volume(site, "other", "cat day") == "order\n4\n", "other data was restored")
        expect(backups(f"restore db --yes --backup {unloadable}", 1), "has failed verification", "backup.restore of db has failed")


if __name__ == "__main__":
    missing = missing_requirement() or (None if shutil.which("sqlite3") else "needs sqlite3")
    sys.exit(skip_all(missing) if missing else run_cases([
        a_restore_brings_back_dumps_files_and_busy_sqlite_databases, only_what_a_dump_evidently_replaces_is_left_out,
        the_files_of_a_crashed_database_are_not_called_consistent, a_dump_fails_if_any_stage_fails_or_it_has_no_data,
        the_retention_counts_days_and_keeps_the_backups_that_matter, a_restore_avoids_data_that_has_failed_verification]))
