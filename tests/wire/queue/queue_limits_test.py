#!/usr/bin/env python3
"""The limits of streams, consumers, `flotilla queue` and configuration files, at their values and just past them.

usage: queue_limits_test.py FLOTILLA [CASE...]     Output is TAP.
"""

import itertools
import json
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))

import limits
import nats_rig
import released
import rig

PROGRAM = sys.argv[1]
NAMES = (f"S{number}" for number in itertools.count())
MONITOR = rig.free_ports(1)[0]
CLUSTER = nats_rig.Cluster(PROGRAM, 1, **{"nats-max-payload": "8MiB", "nats-max-line": "16KiB", "nats-monitor": f"127.0.0.1:{MONITOR}"})

# A limit, what its error must contain ({} is the limit), and an attempt with a given size that returns the error or "".
Row = tuple[str, str, Callable[[int], str]]


def check_rows(rows: list[Row]) -> None:
    for name, text, attempt in rows:
        most = limits.value(name)
        rig.check(not (error := attempt(most)), f"{name} at {most}: {error[:300]}")
        rig.check(text.format(most) in (error := attempt(most + 1)), f"{name} past {most}: {error[:300]!r}")


def connect(**options: object) -> nats_rig.Link:
    return nats_rig.Link(CLUSTER.nodes[0].nats, **options)


def error_of(answer: dict) -> str:
    rig.check(answer, "no responders")
    return answer.get("error", {}).get("description", "")


def add_stream(link: nats_rig.Link, name: str = "", **config: object) -> str:
    name = name or next(NAMES)
    return error_of(link.api(f"STREAM.CREATE.{name}", {"name": name, **config}))


def add_consumer(link: nats_rig.Link, stream: str, name: str = "", **config: object) -> str:
    name = name or next(NAMES)
    return error_of(link.api(f"CONSUMER.CREATE.{stream}.{name}",
                             {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit", **config}}))


def subjects(count: int) -> list[str]:
    prefix = next(NAMES)
    return [f"{prefix}.{number}" for number in range(count)]


def subjects_of_size(size: int) -> list[str]:
    """Subjects that have `size` bytes when they are joined by spaces."""
    first, *others = (subject.ljust(999, "x") for subject in subjects(size // 1000))
    return [first.ljust(size - 1000 * len(others), "x"), *others]


def metadata(size: int) -> dict[str, str]:
    return {"k": "v" * (size - len('{"k":""}'))}


def stream_configurations() -> None:
    def chain(length: int) -> str:
        names = [next(NAMES) for _ in range(length + 1)]
        return add_stream(link, names[0]) + "".join(add_stream(link, name, sources=[{"name": origin}]) for origin, name in itertools.pairwise(names))

    def stars(count: int) -> str:
        name = next(NAMES)
        return add_stream(link, name, subjects=[f"{name}.>"], subject_transform={
            "src": name + ".*" * count, "dest": ".".join(f"${number + 1}" for number in range(count))})

    with connect() as link:
        check_rows([
            ("STREAM_NAME_MAX", "name is too long, maximum allowed is {}", lambda n: add_stream(link, "n" * n)),
            ("STREAM_SUBJECT_MAX", "{} bytes each", lambda n: add_stream(link, subjects=["s" * n])),
            ("STREAM_SUBJECTS_MAX", "at most {} subjects", lambda n: add_stream(link, subjects=subjects(n))),
            ("STREAM_SUBJECTS_BYTES", "64 KiB in total", lambda n: add_stream(link, subjects=subjects_of_size(n))),
            ("STREAM_DESCRIPTION_MAX", "maximum allowed is {}", lambda n: add_stream(link, description="d" * n)),
            ("JS_METADATA_MAX", "maximum size of 128KB", lambda n: add_stream(link, metadata=metadata(n))),
            ("STREAM_ORIGINS_MAX", "at most {} sources", lambda n: add_stream(link, sources=[{"name": f"origin{i}"} for i in range(n)])),
            ("STREAM_ORIGIN_FILTER_MAX", "filter of {} bytes", lambda n: add_stream(link, mirror={"name": "origin", "filter_subject": "f" * n})),
            ("ORIGIN_TRANSFORMS_MAX", "at most {} subject_transforms", lambda n: add_stream(link, mirror={
                "name": "origin", "subject_transforms": [{"src": subject, "dest": subject} for subject in subjects(n)]})),
            ("STREAM_CHAIN_MAX", "the limit is {} origins", chain),
            ("MAPPING_STARS_MAX", "at most {} wildcards", stars),
            ("JS_MAPPING_MAX", "at most {} bytes", lambda n: add_stream(link, republish={"src": "from", "dest": "t" * n})),
        ])


def messages() -> None:
    def publish(subject: str, data: bytes = b"", headers: dict[str, str] | None = None) -> str:
        return error_of(json.loads(link.request(subject, data, headers).data))

    def pull(body: str = '{"no_wait": true}', reply: str = "in.1") -> str:
        link.publish("$JS.API.CONSUMER.MSG.NEXT.M.c", body, reply)
        return "" if "404" in (status := link.hear().headers) else status

    with connect() as link:
        rig.check(not add_stream(link, "M") + add_consumer(link, "M", "c", filter_subject="none")
                  + add_stream(link, subjects=["t.*"], subject_transform={"src": "t.*", "dest": "mapped.$1"})
                  + add_stream(link, subjects=["r.*"], republish={"src": "r.*", "dest": "mapped.$1"}), "no streams")
        link.send("SUB in.> in\r\n")
        check_rows([
            ("STREAM_MESSAGE_MAX", "a stored message can have at most {} bytes", lambda n: publish("M", bytes(n))),
            ("STREAM_HEADERS_MAX", "maximum allowed of 64k", lambda n: publish("M", headers={"A": "a" * (n - len("NATS/1.0\r\nA: \r\n\r\n"))})),
            ("STREAM_MSG_ID_MAX", "Nats-Msg-Id can have at most {} bytes", lambda n: publish("M", headers={"Nats-Msg-Id": "i" * n})),
            ("JS_MAPPING_MAX", "a transformed subject can have at most {}", lambda n: publish("t." + "x" * (n - len("mapped.")))),
            ("JS_MAPPING_MAX", "a republished subject can have at most {}", lambda n: publish("r." + "x" * (n - len("mapped.")))),
            ("PULL_BODY_MAX", "the limit is {} bytes", lambda n: pull('{"no_wait": true'.ljust(n - 1) + "}")),
            ("PULL_REPLY_MAX", "the limit is {} bytes", lambda n: pull(reply="in.".ljust(n, "x"))),
            ("PULL_REPLY_TOKENS", "{} tokens", lambda n: pull(reply="in" + ".x" * (n - 1))),
        ])


def consumer_configurations() -> None:
    with connect() as link:
        rig.check(not add_stream(link, "C", subjects=["C.*"]), "no stream")
        check_rows([
            ("CONSUMER_NAME_MAX", "maximum allowed is {}", lambda n: add_consumer(link, "C", "n" * n)),
            ("CONSUMER_DESCRIPTION_MAX", "maximum allowed is {}", lambda n: add_consumer(link, "C", description="d" * n)),
            ("CONSUMER_FILTERS_MAX", "more than {} filter", lambda n: add_consumer(link, "C", "wide", filter_subjects=[f"C.{i}" for i in range(n)])),
            ("CONSUMER_FILTERS_BYTES_MAX", "exceed 64 KiB", lambda n: add_consumer(link, "C", filter_subjects=subjects_of_size(n))),
            ("CONSUMER_BACKOFF_MAX", "more than {} values", lambda n: add_consumer(link, "C", backoff=[10 ** 9] * n)),
            ("JS_METADATA_MAX", "maximum size of 128KB", lambda n: add_consumer(link, "C", metadata=metadata(n))),
        ])
        last = f"C.{limits.value('CONSUMER_FILTERS_MAX') - 1}"
        for subject in ("C.other", last):
            link.request(subject)
        rig.check((msg := link.request("$JS.API.CONSUMER.MSG.NEXT.C.wide")).subject == last, msg)
        for verb in ("save", "restore"):
            rig.check(not (error := run("snapshot", verb, str(CLUSTER.root / "backup"), f"--addr=127.0.0.1:{CLUSTER.nodes[0].http}")), error)
    with connect() as link:
        rig.wait_until("the consumer is restored", lambda: last in link.api("CONSUMER.INFO.C.wide").get("config", {}).get("filter_subjects", ()))


def a_consumer_that_a_fixed_limit_holds_up_is_logged() -> None:
    most = limits.value("CONSUMER_HELD_MAX")
    with connect() as link:
        rig.check(not add_stream(link, "K", subjects=["K.*"]) + add_consumer(link, "K", "c", metadata={"key_shared": "subject"}), "no consumer")
        link.send("SUB keys keys\r\n" + "PUB K.a 0\r\n\r\n" * most)
        link.request("K.b")
        link.publish("$JS.API.CONSUMER.MSG.NEXT.K.c", "9", "keys")
        rig.check([link.hear().subject for _ in range(2)] == ["K.a", "K.b"], "another key is held up below the limit")
        link.request("K.a")
        rig.wait_until("the limit is logged", lambda: f"stream=K consumer=c limit={most}" in CLUSTER.nodes[0].log())


def a_consumer_learns_of_the_pending_limit_when_it_is_created() -> None:
    most = limits.value("CONSUMER_PENDING_MAX")
    with connect() as link:
        rig.check(not add_stream(link, "P"), "no stream")
        for name, requested in (("at", most), ("past", most + 1), ("unlimited", -1)):
            config = {"durable_name": name, "ack_policy": "explicit", "max_ack_pending": requested}
            made = link.api(f"CONSUMER.CREATE.P.{name}", {"stream_name": "P", "config": config})
            rig.check((f"limit of {most}" in made.get("warning", "")) == (requested != most), made)
        config |= {"durable_name": "keyed", "metadata": {"key_shared": "subject"}}
        made = link.api("CONSUMER.CREATE.P.keyed", {"stream_name": "P", "config": config})
        rig.check("limit of 65536" in made["warning"], made)
    rig.wait_until("the limit is logged", lambda: f"stream=P consumer=past limit={most}" in CLUSTER.nodes[0].log())
    shown = run("queue", "info", "P", "--addr", f"127.0.0.1:{CLUSTER.nodes[0].http}")
    rig.check("warning: past: max_ack_pending" in shown and "warning: at:" not in shown, shown)


def priority_groups_are_limited() -> None:
    longest, most = limits.value("PRIORITY_GROUP_MAX"), limits.value("CONSUMER_GROUPS_BYTES_MAX")
    many = ["g"] * (most // 2 - 1)
    with connect() as link:
        rig.check(not add_stream(link, "groups"), "no stream")
        for fitting, text in ((["g" * longest], f"exceed {longest} characters"), ([*many, "gg"], "exceed 4 KiB")):
            rig.check(not (error := add_consumer(link, "groups", priority_policy="overflow", priority_groups=fitting)), error)
            longer = [*fitting[:-1], fitting[-1] + "g"]
            rig.check(text in (error := add_consumer(link, "groups", priority_policy="overflow", priority_groups=longer)), error)


def a_stream_reports_more_ids_than_it_can_remember() -> None:
    most = limits.value("STREAM_MSG_IDS")
    with connect(timeout_s=300) as link:
        rig.check(not add_stream(link, "D", duplicate_window=3600 * 10 ** 9, max_msgs=10), "no stream")
        for first in range(0, most, 10000):
            link.send("".join(f"HPUB D 34 34\r\nNATS/1.0\r\nNats-Msg-Id: {number:07}\r\n\r\n\r\n" for number in range(first, first + 10000)))
        rig.check(b'"duplicate":true' in link.request("D", b"", {"Nats-Msg-Id": "0000000"}).data, "the first ID is forgotten")
        rig.check((info := link.api("STREAM.INFO.D"))["state"]["last_seq"] == most and "warning" not in info, info)
        link.request("D", b"", {"Nats-Msg-Id": "one more"})
        rig.check(f"more than {most} message IDs" in (info := link.api("STREAM.INFO.D")).get("warning", ""), info)
        rig.wait_until("the limit is logged", lambda: f"stream=D limit={most}" in CLUSTER.nodes[0].log())


def a_copy_that_a_limit_changes_or_skips_is_logged() -> None:
    most = limits.value("JS_MAPPING_MAX")
    fitting, long = ("o.".ljust(most + extra - len("copy."), "x") for extra in (0, 1))
    with connect() as link:
        mirror = {"name": "O", "subject_transforms": [{"src": "o.>", "dest": "copy.o.>"}]}
        rig.check(not add_stream(link, "O", subjects=["o.>"]) + add_stream(link, "copy", mirror=mirror, max_msg_size=10), "no streams")
        for subject, size in ((fitting, 10), ("o.large", 11), (long, 0)):
            link.request(subject, bytes(size))
        rig.wait_until("the copies are stored", lambda: link.api("STREAM.INFO.copy")["state"]["last_seq"] == 3)
        stored = [link.api("STREAM.MSG.GET.copy", {"seq": seq})["message"]["subject"] for seq in (1, 3)]
    rig.check(stored == ["copy." + fitting, long], [subject[:10] for subject in stored])
    for text in (f"stream=copy limit={most} origin_sequence=3", "stream=copy limit=10 skipped=1"):
        rig.wait_until(f"{text} is logged", lambda text=text: text in CLUSTER.nodes[0].log())


def alternates_and_client_names_are_complete() -> None:
    name = "n" * 3000
    with nats_rig.Cluster(PROGRAM, 3) as nodes:
        nodes.wait_ready()
        with nats_rig.Link(nodes.nodes[0].nats) as link:
            rig.check(not add_stream(link, "A") + "".join(add_stream(link, mirror={"name": "A"}) for _ in range(260)), "no streams")
            rig.wait_until("all mirrors are listed", lambda: len(link.api("STREAM.INFO.A").get("alternates", ())) == 261)
    with connect(name=name) as link:
        link.flush()
        rig.check(name in [row.get("name") for row in rig.ask(MONITOR, "GET", "/connz").json()["connections"]], "the name is cut off")


def lists_say_what_they_omit() -> None:
    most = limits.value("JS_LISTED_CONSUMERS_MAX")

    def listed() -> tuple[int, int]:
        stream = rig.ask(CLUSTER.nodes[0].http, "GET", "/v1/flotilla/queues/L").json()
        return len(stream.get("consumer_detail", ())), stream.get("consumers_omitted", 0)

    with connect() as link:
        rig.check(not add_stream(link, "L", subjects=subjects(200)), "no stream")
        for name in range(most):
            link.send_request(f"$JS.API.CONSUMER.CREATE.L.c{name}", {"stream_name": "L", "config": {"durable_name": f"c{name}"}})
        rig.check(not any(error_of(json.loads(link.next_answer().data)) for _ in range(most)), "a consumer is missing")
        rig.wait_until("all consumers are listed", lambda: listed() == (most, 0))
        add_consumer(link, "L")
        rig.wait_until("one consumer is omitted", lambda: listed() == (most, 1))
    shown = subprocess.run([PROGRAM, "queue", "info", "L", "--addr", f"127.0.0.1:{CLUSTER.nodes[0].http}"], capture_output=True, text=True).stdout
    rig.check("more (--json lists all)" in shown, shown[:1000])


def run(*args: str, **environment: str) -> str:
    """Returns the output of a command that fails, and otherwise an empty string."""
    done = subprocess.run([PROGRAM, *args], capture_output=True, text=True, timeout=120, env=environment, check=False)
    return done.stdout + done.stderr if done.returncode != 0 or "warning" in done.stderr else ""


def commands_and_files() -> None:
    def nats_file(text: str) -> str:
        path.write_text(text)
        return run("nats-server", "-t", "-c", str(path), WORD="word")

    def server_file(size: int) -> str:
        """The server reports the unknown key only if it has read the file."""
        path.write_text("unknown: 1\n#".ljust(size, "x"))
        return "" if '"unknown"' in (error := run("server", "--config", str(path))) else error

    def variable(value: str) -> str:
        return f"V: {value}\nserver_tags: $V\n"

    url = f"nats://127.0.0.1:{CLUSTER.nodes[0].nats}"
    with tempfile.TemporaryDirectory(prefix="flotilla-test-") as folder:
        path = pathlib.Path(folder) / "settings"
        check_rows([
            ("NATS_CLIENT_SERVERS_MAX", "{}", lambda n: run("queue", "ls", "--nats", ",".join([url] * n))),
            ("CONFIG_FILE_BYTES_MAX", "longer than {} bytes", server_file),
            ("NATS_CONF_FILE_MAX", "longer than {} bytes", lambda n: nats_file("#".ljust(n, "x"))),
            ("NATS_CONF_DEPTH_MAX", "the limit is {} levels", lambda n: nats_file(variable("[" * (n - 1) + "]" * (n - 1)))),
            ("NATS_CONF_INCLUDES_MAX", "the limit is {} files and", lambda n: nats_file(variable("[" + "$WORD\n" * n + "]"))),
            ("NATS_CONF_ENTRIES_MAX", "the limit is {} settings", lambda n: nats_file(variable("{" + "".join(f"k{i}: 1\n" for i in range(n)) + "}"))),
            ("NATS_CONF_USERS_MAX", "the limit is {}", lambda n: nats_file(
                "authorization { users: [" + "".join(f"{{user: u{i}, password: p}}\n" for i in range(n)) + "] }")),
            ("NATS_CONF_NAME_MAX", "using {} bytes", lambda n: nats_file("server_name: " + "n" * n)),
        ])


def newer_settings_wait_for_feature_version_4() -> str | None:
    program = released.program(released.THIRD)
    if program is None:
        return released.why_missing()
    with nats_rig.Cluster(program, 1) as old:
        old.wait_ready()
        node = old.nodes[0]
        node.stop()
        node.program = PROGRAM
        node.start()
        old.wait_ready()
        with nats_rig.Link(node.nats) as link:
            rig.check(not add_stream(link, "C") + add_consumer(link, "C", filter_subjects=subjects(256), backoff=[10 ** 9] * 64), "no consumer")
            for error in (add_consumer(link, "C", filter_subjects=subjects(257)), add_consumer(link, "C", backoff=[10 ** 9] * 65)):
                rig.check("requires feature version 4" in error, error)
            error = add_consumer(link, "C", priority_policy="overflow", priority_groups=["g"])
            rig.check("priority_policy requires feature version 4" in error, error)
            rig.check("requires feature version 4" in str(backup := link.api("STREAM.SNAPSHOT.C", {"deliver_subject": "d"})), backup)
            rig.check(not add_stream(link, "T", allow_msg_ttl=True, subject_delete_marker_ttl=10 ** 9, retention="workqueue"), "no stream")
            rig.check(b"10166" in (response := link.request("T", b"", {"Nats-TTL": "5"}).data), response)
            rig.check("limits retention" in (error := add_stream(link, "M", mirror={"name": "T"})), error)
    return None


CASES = (consumer_configurations, stream_configurations, messages, a_consumer_that_a_fixed_limit_holds_up_is_logged,
         a_consumer_learns_of_the_pending_limit_when_it_is_created, a_copy_that_a_limit_changes_or_skips_is_logged,
         alternates_and_client_names_are_complete, lists_say_what_they_omit, commands_and_files, a_stream_reports_more_ids_than_it_can_remember,
         priority_groups_are_limited, newer_settings_wait_for_feature_version_4)

if __name__ == "__main__":
    with CLUSTER:
        CLUSTER.wait_ready()
        sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
