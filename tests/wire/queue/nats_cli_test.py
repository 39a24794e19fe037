#!/usr/bin/env python3
"""The requests of the `nats` command (natscli 0.5.0): backup and restore, reports, and the system account.

nats_cli_test.py FLOTILLA: prints TAP. tests/witness/natscli_witness.py runs the command itself.
"""

import base64
import contextlib
import datetime
import functools
import json
import pathlib
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from nats_rig import Link, Msg, api  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = str(pathlib.Path(sys.argv[1]).resolve())
CLUSTER = nats_rig.Cluster(PROGRAM, **{"nats-connect-timeout": "1min"})
SYSTEM = {"user": "$SYS", "pass": "any"}
ARCHIVES = pathlib.Path(__file__).resolve().parents[2] / "fuzz" / "corpus" / "nats_archive"
# Written by nats-server 2.15.0: the stream REAL with the messages 1, 3 and 4 of 5. Its consumer has received three, and acknowledged 3.
REAL_ARCHIVE = (ARCHIVES / "nats-server-2.15").read_bytes()
# A backup by an earlier nats-server: an S2 stream of a tar file.
TAR_ARCHIVE = (ARCHIVES / "nats-server-2.9").read_bytes()


def equal(got: Any, wanted: Any) -> None:
    check(got == wanted, f"{str(got)[-2000:]} is not {str(wanted)[-2000:]}")


def connect(index: int = 0, **options: Any) -> Link:
    return Link(CLUSTER.nodes[index].nats, **options)


def error_code(response: dict[str, Any]) -> int | None:
    return response.get("error", {}).get("err_code")


def back_up(link: Link, name: str, meanwhile: Callable[[], Any] = lambda: None, **options: Any) -> tuple[dict[str, Any], bytes]:
    """Returns the metadata and the archive. Calls `meanwhile` before it acknowledges the first chunk."""
    link.send(f"SUB backup.{name} backup\r\n")
    link.flush()
    meta = api(link, f"STREAM.SNAPSHOT.{name}", {"deliver_subject": f"backup.{name}", "chunk_size": 131072, **options})
    meanwhile()
    archive = b""
    while (chunk := link.others.pop(0) if link.others else link.hear()).data:
        archive += chunk.data
        link.publish(chunk.reply)
    link.send("UNSUB backup\r\n")
    check(chunk.headers.startswith("NATS/1.0 204"), chunk)
    return {"config": meta["config"], "state": meta["state"]}, archive


def begin_restore(link: Link, meta: dict[str, Any]) -> str:
    """Returns the subject for the chunks. Repeats the request while an earlier stream of this name is being deleted."""
    def attempt() -> dict[str, Any] | None:
        response = link.api(f"STREAM.RESTORE.{meta['config']['name']}", meta)
        return None if error_code(response) == 10008 else response

    response = wait_until("the restore begins", attempt)
    check("deliver_subject" in response, response)
    return response["deliver_subject"]


def restore(link: Link, meta: dict[str, Any], archive: bytes, chunk_size: int = 65536) -> dict[str, Any]:
    """Returns the first response that is not empty."""
    subject = begin_restore(link, meta)
    for at in range(0, len(archive), chunk_size):
        if response := link.request(subject, archive[at:at + chunk_size]).data:
            return json.loads(response)
    return json.loads(link.request(subject).data)


def add_consumer(link: Link, stream: str, name: str, **config: Any) -> None:
    api(link, f"CONSUMER.CREATE.{stream}.{name}",
        {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit", "ack_wait": 3600 * 10**9, **config}})


def pull(link: Link, stream: str, consumer: str) -> Msg:
    return link.request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", {"batch": 1, "expires": 20 * 10**9})


def describe_consumer(link: Link, stream: str, name: str) -> list[Any]:
    info = api(link, f"CONSUMER.INFO.{stream}.{name}")
    return [info["config"], info["delivered"]["stream_seq"], info["delivered"]["consumer_seq"], info["ack_floor"]["stream_seq"],
            info["num_ack_pending"], info["num_redelivered"], info["num_pending"]]


def describe_messages(link: Link, stream: str, last: int) -> list[Any]:
    messages = [link.api(f"STREAM.MSG.GET.{stream}", {"seq": seq}).get("message") for seq in range(1, last + 1)]
    return [message and {**message, "time": None} for message in messages]


def seconds_of(message: dict[str, Any]) -> float:
    return datetime.datetime.fromisoformat(message["time"][:19]).timestamp()


def receive(link: Link, sid: str, count: int) -> list[Msg]:
    found = [one for one in link.others if isinstance(one, Msg) and one.sid == sid]
    link.others = [one for one in link.others if one not in found]
    while len(found) < count:
        one = link.hear()
        check(one is not None, "the connection was closed")
        (found if isinstance(one, Msg) and one.sid == sid else link.others).append(one)
    return found


def request_from_all(link: Link, subject: str, body: Any = b"", count: int = 3) -> list[dict[str, Any]]:
    link.send_request(subject, body)
    return sorted((json.loads(link.next_answer().data) for _ in range(count)), key=lambda response: response["server"]["name"])


# ---- bench ----

def batches_are_rejected_by_the_stream_of_bench() -> None:
    with connect() as link:
        info = api(link, "STREAM.CREATE.bench", {"name": "bench", "allow_atomic": True, "allow_batched": True, "consumer_limits": {}})
        check("allow_atomic" not in info["config"] and "allow_batched" not in info["config"], info)
        equal(error_code(json.loads(link.request("bench", "x", {"Nats-Batch-Id": "a", "Nats-Batch-Sequence": 1}).data)), 10174)
        link.send("SUB fast.> fast\r\n")
        link.publish("bench", "x", "fast.a.10.fail.1.0.$FI")
        equal(error_code(json.loads(receive(link, "fast", 1)[0].data)), 10205)
        equal(json.loads(link.request("bench", "x").data)["seq"], 1)


def a_direct_get_returns_a_batch() -> None:
    def get(**body: Any) -> list[Any]:
        link.send_request("$JS.API.DIRECT.GET.BATCH", body)
        found = []
        while (message := link.next_answer()).data:
            found.append(int(message.data))
        return [found, *message.headers.split("\r\n")[:-2]]

    with connect() as link:
        api(link, "STREAM.CREATE.BATCH", {"name": "BATCH", "subjects": ["b.*"], "allow_direct": True})
        nats_rig.request_all(link, [(f"b.{number % 2}", b"%d" % number) for number in range(1, 1101)])
        equal(get(seq=2, batch=1090), [list(range(2, 1092)), "NATS/1.0 204 EOB", "Nats-Num-Pending: 9", "Nats-Last-Sequence: 1091"])
        equal(get(seq=1095, batch=9, next_by_subj="b.0")[:3], [[1096, 1098, 1100], "NATS/1.0 204 EOB", "Nats-Num-Pending: 0"])
        equal(get(start_time="2020-01-01T00:00:00Z", batch=9, max_bytes=5)[0], [1, 2])
        equal(get(seq=1101, batch=9), [[], "NATS/1.0 404 Message Not Found"])
        equal(get(multi_last=["b.0", "b.*", "b.none"]),
              [[1099, 1100], "NATS/1.0 204 EOB", "Nats-Num-Pending: 0", "Nats-Last-Sequence: 1100", "Nats-UpTo-Sequence: 1100"])
        equal(get(multi_last=[">"], up_to_seq=300, batch=1)[:3], [[299], "NATS/1.0 204 EOB", "Nats-Num-Pending: 1"])
        equal(get(multi_last=[">"], up_to_seq=300, seq=300)[0], [300])
        equal(get(multi_last=[">"], up_to_time="2020-01-01T00:00:00Z"), [[], "NATS/1.0 404 No Results"])
        equal(get(multi_last=["b b"]), [[], "NATS/1.0 408 Bad Request"])
        nats_rig.request_all(link, [(f"b.k{number}", b"%d" % number + b" " * 2000) for number in range(1022)])
        equal(get(multi_last=["b.*"])[0], [1099, 1100, *range(1022)])
        link.request("b.0", "0")
        equal(get(multi_last=["b.0"], up_to_seq=2000)[0], [1100])
        link.request("b.excess", "0")
        equal(get(multi_last=["b.*"]), [[], "NATS/1.0 413 Too Many Results"])


# ---- edit ----

def an_update_changes_retention_and_max_consumers() -> None:
    def update(**config: Any) -> int:
        return api(link, "STREAM.UPDATE.EDIT", {"name": "EDIT", "subjects": ["edit.*"], **config})["state"]["messages"]

    with connect() as link:
        api(link, "STREAM.CREATE.EDIT", {"name": "EDIT", "subjects": ["edit.*"]})
        add_consumer(link, "EDIT", "worker", filter_subject="edit.a")
        for token in "aaab":
            link.request(f"edit.{token}", token)
        link.request(pull(link, "EDIT", "worker").reply, "+ACK")
        equal(update(retention="interest", max_consumers=1), 2)
        link.request(pull(link, "EDIT", "worker").reply, "+ACK")
        equal(update(retention="limits"), 1)
        api(link, "CONSUMER.DELETE.EDIT.worker")
        equal([update(), update(retention="interest")], [1, 0])
        equal(error_code(link.api("STREAM.UPDATE.EDIT", {"name": "EDIT", "retention": "workqueue"})), 10052)
        update()
        api(link, "STREAM.CREATE.LAGS", {"name": "LAGS", "sources": [{"name": "EDIT"}]})
        equal(error_code(link.api("STREAM.UPDATE.EDIT", {"name": "EDIT", "retention": "interest"})), 10052)


# ---- backup and restore ----

def a_restore_keeps_messages_gaps_and_consumers() -> None:
    with connect(0) as link, connect(1) as other:
        api(link, "STREAM.CREATE.A", {"name": "A", "subjects": ["a.*"], "num_replicas": 3, "max_age": 3600 * 10**9})
        for number in range(1, 9):
            link.request(f"a.{number}", str(number) * (200_000 if number == 6 else 1), {"Nats-Msg-Id": number})
        for seq in (1, 5, 8):
            api(link, "STREAM.MSG.DELETE.A", {"seq": seq})
        add_consumer(link, "A", "idle", deliver_policy="new")
        add_consumer(link, "A", "busy")
        second, third, fourth = (pull(link, "A", "busy") for _ in range(3))
        link.request(third.reply, "+ACK")
        link.request(fourth.reply, "-NAK")
        equal(pull(link, "A", "busy").data, b"4")
        before = [describe_messages(link, "A", 8), describe_consumer(link, "A", "busy"), describe_consumer(link, "A", "idle")]
        stored = seconds_of(api(link, "STREAM.MSG.GET.A", {"seq": 2})["message"])
        meta, archive = back_up(link, "A", chunk_size=4096, window_size=8192)
        equal(error_code(other.api("STREAM.RESTORE.A", meta)), 10130)
        api(link, "STREAM.DELETE.A")
        info = restore(other, meta, archive)
        equal([info["type"], info["config"]], ["io.nats.jetstream.api.v1.stream_create_response", meta["config"]])
        equal([describe_messages(other, "A", 8), describe_consumer(other, "A", "busy"), describe_consumer(other, "A", "idle")], before)
        # Each node converts timestamps with its own clock.
        check(abs(seconds_of(api(other, "STREAM.MSG.GET.A", {"seq": 2})["message"]) - stored) <= 1, "the timestamp has changed")
        other.request(second.reply, "-NAK")
        equal([pull(other, "A", "busy").data[:1] for _ in range(2)], [b"2", b"6"])
        equal(json.loads(other.request("a.9", "9").data)["seq"], 9)
        equal(back_up(other, "A", no_consumers=True)[0]["state"]["consumer_count"], 0)


def the_backup_of_nats_server_is_restored() -> None:
    with connect() as link:
        state = restore(link, {"config": {"name": "REAL", "subjects": ["real.*"]}}, REAL_ARCHIVE)["state"]
        equal([state["messages"], state["first_seq"], state["last_seq"], state["consumer_count"]], [3, 1, 5, 1])
        message = api(link, "STREAM.MSG.GET.REAL", {"seq": 3})["message"]
        equal([message["subject"], base64.b64decode(message["hdrs"]), base64.b64decode(message["data"])],
              ["real.3", b"NATS/1.0\r\nColour: red\r\n\r\n", b"message 3 " * 10000])
        equal(describe_consumer(link, "REAL", "worker")[1:], [4, 3, 0, 2, 0, 0])


def a_failed_restore_leaves_no_stream() -> None:
    meta = {"config": {"name": "BAD"}}
    damaged = REAL_ARCHIVE[:-1] + bytes([REAL_ARCHIVE[-1] ^ 1])
    with connect() as link:
        for archive, reason in ((TAR_ARCHIVE, "flotilla import nats"), (REAL_ARCHIVE[:-1], "truncated"), (damaged, "corrupt"), (b"junk", "corrupt")):
            error = restore(link, meta, archive)["error"]
            check(error["err_code"] == 10062 and reason in error["description"], error)
            equal(error_code(link.api("STREAM.INFO.BAD")), 10059)
        dense, state = b'{"a":[' + b"0," * 81920 + b"0]}", entry(b"state.json", b"{}")
        for entries, reason in (([entry(b"state.json", dense)], "valid state.json"),
                                ([state, entry(b"consumers/c", dense)], "too many JSON values"),
                                ([state, *[entry(b"consumers/c", b"")] * 100_001], "more than 100000 consumers"),
                                ([state, entry(b"a b", b"", 1)], "message 1"), ([state, entry(b"", b"", 1)], "message 1"),
                                ([state, entry(b"a", b"", 2**64 - 1)], "message 1844"), ([state, *[entry(b"a", b"", 1)] * 2], "corrupt")):
            error = restore(link, meta, ARCHIVE_START + b"".join(entries) + entry(b"", b""), 1 << 20)["error"]
            check(reason in error["description"], error)
        wait_until("the name is free", lambda: "config" in link.api("STREAM.CREATE.BAD", {"name": "BAD"}))


def an_unfinished_restore_is_hidden_and_can_be_repeated() -> None:
    meta = {"config": {"name": "HALF"}}
    with connect(0) as link, connect(1) as other:
        subject = begin_restore(link, meta)
        equal(link.request(subject, REAL_ARCHIVE).data, b"")
        equal([error_code(link.api(verb, meta["config"] if "UPDATE" in verb else b"")) for verb in ("STREAM.INFO.HALF", "STREAM.UPDATE.HALF")], [10059] * 2)
        check("HALF" not in (api(link, "STREAM.NAMES")["streams"] or []), "the stream is listed")
        check(link.request("HALF", "x").headers.startswith("NATS/1.0 503"), "the stream takes messages")
        equal(restore(other, meta, REAL_ARCHIVE)["state"]["messages"], 3)
        check("error" in json.loads(link.request(subject).data), "the replaced restore has finished")
        equal(api(other, "STREAM.INFO.HALF")["state"]["messages"], 3)


def a_restored_stream_continues_its_sources() -> None:
    with connect() as link:
        def wait_last(name: str, last: int) -> None:
            wait_until(f"{name} has copied", lambda: api(link, f"STREAM.INFO.{name}")["state"]["last_seq"] >= last)

        api(link, "STREAM.CREATE.ORIGIN", {"name": "ORIGIN"})
        api(link, "STREAM.CREATE.SOURCED", {"name": "SOURCED", "sources": [{"name": "ORIGIN"}]})
        api(link, "STREAM.CREATE.MIRROR", {"name": "MIRROR", "mirror": {"name": "ORIGIN"}})
        link.request("ORIGIN", "old")
        for name in ("SOURCED", "MIRROR"):
            wait_last(name, 1)
        backups = [back_up(link, name) for name in ("SOURCED", "MIRROR", "ORIGIN")]
        for name in ("SOURCED", "MIRROR", "ORIGIN"):
            api(link, f"STREAM.DELETE.{name}")
        for backup in backups:
            equal(restore(link, *backup)["state"]["messages"], 1)
        link.request("ORIGIN", "new")
        for name in ("SOURCED", "MIRROR"):
            wait_last(name, 2)
            equal([base64.b64decode(message["data"]) for message in describe_messages(link, name, 2)], [b"old", b"new"])


def a_restored_message_keeps_its_ttl() -> None:
    with connect() as link:
        api(link, "STREAM.CREATE.TTL", {"name": "TTL", "subject_delete_marker_ttl": 10**9})
        link.request("TTL", "x", {"Nats-TTL": "2s"})
        backup = back_up(link, "TTL")
        api(link, "STREAM.DELETE.TTL")
        check("error" not in (response := restore(link, *backup)), response)
        wait_until("the message has expired", lambda: "error" in link.api("STREAM.MSG.GET.TTL", {"seq": 1}))


def a_key_that_is_written_during_a_backup_is_kept() -> None:
    """The long descriptions of the consumers fill the window, so each backup waits before it reads a message."""
    def write(*pairs: tuple[str, int]) -> None:
        for key, size in pairs:
            check(b"error" not in (ack := writer.request(f"kv.{key}", "x" * size).data), ack)

    config = {"name": "KV", "subjects": ["kv.*"], "max_msgs_per_subject": 1, "max_bytes": 5000, "discard": "new"}
    window = {"chunk_size": 1024, "window_size": 1024}
    with connect(0) as link, connect(1) as writer:
        api(link, "STREAM.CREATE.KV", config)
        for name in ("one", "two"):
            add_consumer(link, "KV", name, description="x" * 2000)
        api(link, "CONSUMER.CREATE.KV.watch", {"stream_name": "KV", "config": {
            "name": "watch", "ack_policy": "none", "deliver_policy": "last_per_subject", "filter_subject": "kv.*", "deliver_subject": "watch",
            "flow_control": True, "idle_heartbeat": 5 * 10**9, "inactive_threshold": 3600 * 10**9, "mem_storage": True, "num_replicas": 1}})
        api(link, "STREAM.UPDATE.KV", {**config, "max_consumers": 1})
        # `nats backup validate` rejects a message after a state with first_seq 0.
        check(b"kv.hot" not in back_up(link, "KV", lambda: write(("hot", 1), ("hot", 1)), **window)[1], "the empty bucket has a key")
        backup = back_up(link, "KV", lambda: write(("hot", 2)), **window)
        api(link, "STREAM.DELETE.KV")
        state = restore(link, *backup)["state"]
        equal([state["messages"], state["consumer_count"]], [1, 3])
        api(link, "STREAM.DELETE.KV")
        # The backup has read the large value of one key before that value made way for another key.
        messages = entry(b"full.a", bytes(4000), 1) + entry(b"full.b", bytes(4000), 3) + entry(b"full.a", b"", 4)
        archive = ARCHIVE_START + entry(b"state.json", b"{}") + messages + entry(b"", b"")
        equal(restore(link, {"config": {**config, "name": "FULL", "subjects": ["full.*"]}}, archive)["state"]["messages"], 2)


@functools.cache
def frame(plain: bytes) -> bytes:
    """Returns an uncompressed frame of the S2 stream format."""
    crc = 0xffffffff
    for byte in plain:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    crc ^= 0xffffffff
    return b"\1" + (len(plain) + 4).to_bytes(3, "little") + (((crc >> 15 | crc << 17) + 0xa282ead8) % 2**32).to_bytes(4, "little") + plain


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def entry(name: bytes, data: bytes, sequence: int = 0) -> bytes:
    head = frame(varint(len(name)) + b"\0" + varint(sequence) + b"\0" + varint(len(data)) + name)
    return head + b"".join(frame(data[at:at + 4096]) for at in range(0, len(data), 4096))


ARCHIVE_START = b"\xff\6\0\0S2sTwO" + frame(b"NATSARC1")


def the_consumers_of_a_restore_are_limited() -> None:
    def consumer(size: int) -> bytes:
        return entry(b"consumers/c", bytes(size))

    start = ARCHIVE_START + entry(b"state.json", b"{}")
    size = limits.value("JS_SNAPSHOT_CONSUMERS_MAX") // 64 - 5  # the name and the two lengths count too
    with server_with("") as port, Link(port) as link:
        wait_until("a stream is created", lambda: "config" in link.api("STREAM.CREATE.FIRST", {"name": "FIRST"}))
        for excess, reason in ((0, "no valid configuration"), (1, "the consumers exceed")):
            archive = start + consumer(size) * 63 + consumer(size + excess) + frame(bytes(5))
            error = restore(link, {"config": {"name": f"LARGE{excess}"}}, archive, 1 << 20)["error"]
            check(reason in error["description"], error)


def concurrent_backups_are_limited() -> None:
    with server_with("") as port, Link(port) as link:
        wait_until("the stream is created", lambda: "config" in link.api("STREAM.CREATE.MANY", {"name": "MANY"}))
        most = limits.value("JS_SNAPSHOTS_MAX")
        for _ in range(most + 1):
            link.send_request("$JS.API.STREAM.SNAPSHOT.MANY", {"deliver_subject": "nobody"})
        equal(sorted(error_code(json.loads(link.next_answer().data)) or 0 for _ in range(most + 1)), [0] * most + [10064])


# ---- reports and the system account ----

def any_user_gets_the_connections_of_the_account() -> None:
    with connect(0, name="operator") as link, connect(2, name="far") as far, connect(2, name="admin", **SYSTEM) as admin:
        far.send("SUB jobs.* 1\r\n")
        far.flush()
        admin.flush()
        reports = request_from_all(link, "$SYS.REQ.SERVER.PING.CONNZ", {"subscriptions": True, "auth": True, "state": 0})
        rows = {row.get("name"): row for report in reports for row in report["data"]["connections"]}
        check("operator" in rows and "admin" not in rows and rows["far"]["subscriptions_list"] == ["jobs.*"], rows)
        hidden = request_from_all(link, "$SYS.REQ.ACCOUNT.PING.CONNZ", {"acc": "$SYS", "state": 2})
        equal([report["data"]["total"] for report in hidden], [0, 0, 0])
        check(request_from_all(link, "$SYS.REQ.ACCOUNT.PING.STATZ")[0]["data"]["account_statz"][0]["conns"] >= 1, "no connection is counted")
        equal(request_from_all(link, "$SYS.REQ.USER.INFO", count=1)[0]["data"]["account"], "$G")
        for subject in ("$SYS.REQ.SERVER.PING", "$SYS.REQ.SERVER.PING.VARZ", "$SYS.REQ.ACCOUNT.$SYS.CONNZ"):
            check(link.request(subject).headers.startswith("NATS/1.0 503"), f"{subject} is served")


def every_node_reports_to_the_system_account() -> None:
    with connect(1, **SYSTEM) as admin:
        pings = request_from_all(admin, "$SYS.REQ.SERVER.PING")
        equal([ping["server"]["name"] for ping in pings], ["n1", "n2", "n3"])
        for name in ("VARZ", "CONNZ", "SUBSZ", "ROUTEZ", "GATEWAYZ", "LEAFZ", "HEALTHZ", "ACCOUNTZ", "JSZ"):
            reports = request_from_all(admin, f"$SYS.REQ.SERVER.PING.{name}", {})
            check(all("data" in report for report in reports), reports)
        varz = request_from_all(admin, "$SYS.REQ.SERVER.PING.VARZ", {"server_name": "n3", "exact_match": True}, 1)[0]["data"]
        check(varz["server_name"] == "n3" and "api" in varz["jetstream"]["stats"], varz)
        equal(request_from_all(admin, f"$SYS.REQ.SERVER.{pings[0]['server']['id']}.VARZ", count=1)[0]["data"]["server_name"], "n1")
        equal([report["error"]["code"] for report in request_from_all(admin, "$SYS.REQ.SERVER.PING.PROFILEZ")], [501] * 3)
        equal([report["error"]["code"] for report in request_from_all(admin, "$SYS.REQ.SERVER.PING.CONNZ", "{")], [400] * 3)


def a_stream_counts_once_for_each_replica() -> None:
    def reported() -> list[str]:
        reports = request_from_all(admin, "$SYS.REQ.SERVER.PING.JSZ", {"streams": True})
        names = [stream["name"] for report in reports for stream in report["data"]["account_details"][0]["stream_detail"]]
        return sorted(name for name in names if name in ("R1", "R3"))

    with connect() as link, connect(**SYSTEM) as admin:
        for replicas in (1, 3):
            api(link, f"STREAM.CREATE.R{replicas}", {"name": f"R{replicas}", "num_replicas": replicas})
        wait_until("each replica is reported once", lambda: reported() == ["R1", "R3", "R3", "R3"])


def only_the_system_account_gets_the_events() -> None:
    with connect(0, **SYSTEM) as admin, connect(0) as application:
        admin.send("SUB > all\r\n")
        application.send("SUB > all\r\nSUB *.> all2\r\nSUB $SYS.ACCOUNT.*.CONNECT events\r\n")
        application.flush()
        admin.flush()
        with connect(2, name="device") as device:
            device.publish("secret", "x")
            device.publish("$SYS.ACCOUNT.$G.CONNECT", "forged")
            device.flush()
        events: list[dict[str, Any]] = []
        while len(events) < 2:
            for message in receive(admin, "all", 1):
                check(message.subject.startswith("$SYS.ACCOUNT.") and message.data != b"forged", message)
                events += [{**event, "on": message.subject} for event in [json.loads(message.data)] if event["client"].get("name") == "device"]
        equal([(event["on"], event["server"]["name"]) for event in events], [("$SYS.ACCOUNT.$G.CONNECT", "n3"), ("$SYS.ACCOUNT.$G.DISCONNECT", "n3")])
        equal(events[1]["sent"], {"msgs": 2, "bytes": 7})
        admin.publish("from.admin", "x")
        admin.flush()
        # The streams of earlier cases may still send advisories and responses.
        equal({(message.subject, message.data) for message in application.flush() if not message.subject.startswith(("$JS.", "_INBOX."))},
              {("secret", b"x"), ("$SYS.ACCOUNT.$G.CONNECT", b"forged")})
    with connect(0, **SYSTEM) as admin:
        check(admin.request("$JS.API.STREAM.NAMES").headers.startswith("NATS/1.0 503"), "the system account reaches JetStream")


class FileServer(rig.Node):
    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__(PROGRAM, 1, rig.free_ports(3), folder / "store", None)
        self.nats, self.file = self.gateway, folder / "nats.conf"

    def arguments(self) -> list[str]:
        return [PROGRAM, "nats-server", "-c", str(self.file), "--flotilla=nats-connect-timeout=1min"]


@contextlib.contextmanager
def server_with(accounts: str) -> Iterator[int]:
    with tempfile.TemporaryDirectory(prefix="flotilla-test-") as folder:
        server = FileServer(pathlib.Path(folder))
        server.file.write_text(f'listen: 127.0.0.1:{server.nats}\njetstream {{ store_dir: "{server.directory}" }}\n{accounts}\n')
        server.start()
        try:
            wait_until("the server is ready", lambda: "Server is ready" in server.log(), rig.START_LIMIT_S)
            yield server.nats
        finally:
            server.kill()


def account_of(port: int, **credentials: str) -> str | None:
    """Returns None if the login is rejected."""
    with Link(port, **credentials) as link:
        if any("Authorization Violation" in str(line) for line in link.flush()):
            return None
        return json.loads(link.request("$SYS.REQ.USER.INFO").data)["data"]["account"]


def the_configuration_file_names_the_system_users() -> None:
    logins = [{}, {"user": "app", "pass": "one"}, {"user": "admin", "pass": "two"}, {"user": "admin", "pass": "wrong"}, SYSTEM]
    admin = "{ users: [{ user: admin, password: two }] }"
    with server_with(f"accounts {{ SYS {admin}, APP {{ users: [{{ user: app, password: one }}] }} }}\nsystem_account: SYS") as port:
        equal([account_of(port, **login) for login in logins], [None, "APP", "SYS", None, None])
    with server_with(f"accounts {{ $SYS {admin} }}") as port:
        equal([account_of(port, **login) for login in logins], ["$G", "$G", "$SYS", None, None])


def tokens_limit_the_system_account_and_restores() -> None:
    node = CLUSTER.nodes[0]
    with connect() as link:
        api(link, "STREAM.CREATE.DEAD", {"name": "DEAD"})
        api(link, "STREAM.CREATE.LETTERS", {"name": "LETTERS", "subjects": ["letters"]})
        add_consumer(link, "DEAD", "worker", metadata={"dead_letter_subject": "letters"})
        backup = back_up(link, "DEAD")
        api(link, "STREAM.DELETE.DEAD")
    root = wait_until("the first token", lambda: rig.ask(node.http, "PUT", "/v1/acl/bootstrap").json())["SecretID"]

    def acl(method: str, path: str, body: Any = None) -> Any:
        return rig.ask(node.http, method, f"/v1/acl/{path}", body and json.dumps(body), {"X-Consul-Token": root}).json()

    def make_token(name: str, rules: str) -> dict[str, Any]:
        return acl("PUT", "token", {"Policies": [{"ID": acl("PUT", "policy", {"Name": name, "Rules": rules})["ID"]}]})

    operator = make_token("operator", 'operator = "read"')
    secret = make_token("api", 'subject_prefix "$JS." { policy = "write" }\nsubject_prefix "_INBOX." { policy = "read" }\n'
                               'subject "$JS.API.STREAM.MSG.GET.LETTERS" { policy = "deny" }')["SecretID"]
    equal([account_of(node.nats, **{"user": "$SYS", "pass": password}) for password in (operator["SecretID"], secret, "")], ["$SYS", None, None])
    with connect(auth_token=secret) as link:
        for response in (restore(link, *backup), link.api("STREAM.RESTORE.COPY", {"config": {"name": "COPY", "mirror": {"name": "LETTERS"}}})):
            check("permissions violation" in response["error"]["description"], response)
    with connect(**{"user": "$SYS", "pass": operator["SecretID"]}) as admin:
        equal(len(request_from_all(admin, "$SYS.REQ.SERVER.PING")), 3)
        admin.publish("$SYS.ACCOUNT.$G.CONNECT", "{}")
        check("Permissions Violation" in str(admin.hear()), "a token that may only read publishes an event")
        acl("DELETE", f"token/{operator['AccessorID']}")
        check("Revoked" in str(admin.hear()), "the connection outlives its token")


def main() -> int:
    with CLUSTER:
        CLUSTER.wait_ready()
        CLUSTER.wait_balanced()
        return rig.run_cases([
            *map(CLUSTER.calm, [
                batches_are_rejected_by_the_stream_of_bench, a_direct_get_returns_a_batch, an_update_changes_retention_and_max_consumers,
                a_restore_keeps_messages_gaps_and_consumers, the_backup_of_nats_server_is_restored,
                a_failed_restore_leaves_no_stream, an_unfinished_restore_is_hidden_and_can_be_repeated, a_restored_stream_continues_its_sources,
                a_restored_message_keeps_its_ttl, a_key_that_is_written_during_a_backup_is_kept, a_stream_counts_once_for_each_replica]),
            any_user_gets_the_connections_of_the_account, every_node_reports_to_the_system_account, only_the_system_account_gets_the_events,
            the_consumers_of_a_restore_are_limited, concurrent_backups_are_limited,
            the_configuration_file_names_the_system_users, tokens_limit_the_system_account_and_restores])


if __name__ == "__main__":
    sys.exit(main())
