#!/usr/bin/env python3
"""flotilla import nats checks its copy against the source's counts, and deletes nothing because of a partial view.

import_nats_test.py FLOTILLA [CASE...]: prints TAP. Standard library and Debian's nats-server.
"""

import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import rig  # noqa: E402
from nats_rig import api  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
CLEAN = {name: value for name, value in os.environ.items() if not name.startswith("FLOTILLA_")}
PAGE = 256  # entries in one response to STREAM.LIST or CONSUMER.LIST


def create(link: nats_rig.Link, stream: str, *messages: str, consumers: tuple[str, ...] = (), **config: object) -> None:
    api(link, f"STREAM.CREATE.{stream}", {"name": stream, "subjects": [f"{stream}.>"], "storage": "memory", **config})
    for name in consumers:
        api(link, f"CONSUMER.DURABLE.CREATE.{stream}.{name}",
            {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit"}})
    for message in messages:
        check(b'"seq"' in link.request(f"{stream}.a", message).data, f"{stream} stores the message")


def copy_of(stream: str, field: str) -> int | None:
    return OURS.api(f"STREAM.INFO.{stream}").get("state", {}).get(field)


def command(port: int, *streams: str) -> list:
    return [PROGRAM, "import", "nats", f"nats://127.0.0.1:{port}", "--addr", f"127.0.0.1:{CLUSTER.nodes[0].http}",
            *(f"--stream={name}" for name in streams)]


def run_import(port: int, *streams: str, code: int = 0) -> str:
    done = subprocess.run(command(port, *streams), capture_output=True, text=True, env=CLEAN, timeout=120,
                          preexec_fn=rig.die_with_parent)
    check(done.returncode == code, f"exit code {done.returncode}: {done.stdout}{done.stderr}")
    return done.stderr


@contextlib.contextmanager
def following(port: int, stream: str) -> Iterator[tuple[subprocess.Popen, Callable[[], str]]]:
    """Yields after the first round: the process, and a function that reads its standard error."""
    log = CLUSTER.root / f"{stream}.log"
    with open(log, "wb") as errors, subprocess.Popen([*command(port, stream), "--follow", "--json"], env=CLEAN, stderr=errors,
                                                     stdout=subprocess.PIPE, preexec_fn=rig.die_with_parent) as follower:
        try:
            check(follower.stdout.readline(), f"the first round ends: {log.read_text()}")
            yield follower, log.read_text
        finally:
            follower.kill()


@contextlib.contextmanager
def relay(edit: Callable[[str, dict], None], denied: tuple[str, ...] = ()) -> Iterator[int]:
    """A port in front of nats-server. edit(subject, response) may change each response.

    A request whose subject starts with one of `denied` gets nats-server's error for a missing permission.
    """
    listener = socket.create_server(("127.0.0.1", rig.free_ports(1)[0]))

    def serve() -> None:
        with contextlib.suppress(OSError):
            while client := listener.accept()[0]:
                with client, client.makefile("rb") as lines, nats_rig.Link(PORT) as link, contextlib.suppress(ConnectionError):
                    client.sendall(f"INFO {json.dumps(link.info)}\r\n".encode())
                    for verb, *fields in (line.decode().split() for line in lines):
                        if verb == "PING":
                            client.sendall(b"PONG\r\n")
                        elif verb == "PUB" and fields[0].startswith(denied):
                            lines.read(int(fields[2]) + 2)
                            client.sendall(f"-ERR 'Permissions Violation for Publish to \"{fields[0]}\"'\r\n".encode())
                        elif verb == "PUB":
                            response = json.loads(link.request(fields[0], lines.read(int(fields[2]) + 2)[:-2]).data)
                            edit(fields[0], response)
                            text = json.dumps(response, separators=(",", ":"))
                            client.sendall(f"MSG {fields[1]} 1 {len(text)}\r\n{text}\r\n".encode())

    threading.Thread(target=serve, daemon=True).start()
    with listener:
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)


def hide(response: dict, key: str, name: str) -> None:
    """Adds a null too, which is how nats-server lists a consumer that is being deleted."""
    if "total" in response and any(isinstance(one, dict) for one in response.get(key) or ()):
        response[key] = [*(one for one in response[key] if one and one.get("name", one["config"].get("name")) != name), None]
        response["total"] = len(response[key])


def all_pages_of_a_clusters_consumers_are_copied() -> None:
    """In a cluster, nats-server 2.9.10 reports the length of the page as the total."""
    with nats_rig.Real(size=2) as real:
        real.wait_ready()
        with nats_rig.Link(real.nodes[0].nats) as link:
            create(link, "paged", consumers=tuple(f"c{number}" for number in range(PAGE + 1)))
        run_import(real.nodes[0].nats)
    check(copy_of("paged", "consumer_count") == PAGE + 1, copy_of("paged", "consumer_count"))


def a_copy_on_a_single_server_keeps_one_replica() -> None:
    create(THEIRS, "triple", "one")
    api(THEIRS, "STREAM.UPDATE.triple", {"name": "triple", "subjects": ["triple.>"], "storage": "memory", "num_replicas": 3})
    for run in ("creates", "updates"):
        check("num_replicas was set to 1" in run_import(PORT, "triple"), f"the run that {run} the copy warns")
        check(api(OURS, "STREAM.INFO.triple")["config"]["num_replicas"] == 1, run)
    api(THEIRS, "STREAM.DELETE.triple")
    api(OURS, "STREAM.DELETE.triple")


def a_message_expires_by_its_ttl_only_if_the_stream_allows_ttls() -> None:
    def allow_ttls(_: str, response: dict) -> None:
        """nats-server 2.9.10 stores the header, but does not know the setting."""
        for info in (response, *(response.get("streams") or () if "total" in response else ())):
            if isinstance(info, dict) and info.get("config", {}).get("name") == "timed":
                info["config"]["allow_msg_ttl"] = True

    for stream in ("plain", "timed"):
        create(THEIRS, stream)
        for ttl in ("never", "1", "invalid", "1h"):
            THEIRS.request(f"{stream}.a", "data", headers={"Nats-TTL": ttl})
    with relay(allow_ttls) as port:
        run_import(port, "plain")
        # This source expires nothing, so the final count fails if the copy's message has already expired.
        subprocess.run(command(port, "timed"), capture_output=True, env=CLEAN, timeout=120, preexec_fn=rig.die_with_parent)
    check(copy_of("timed", "last_seq") == 4, "not all messages were copied")
    rig.wait_until("the message expires", lambda: copy_of("timed", "messages") == 3)
    check(copy_of("plain", "messages") == 4, "a message expired in a stream without TTLs")
    for stream in ("plain", "timed"):
        api(THEIRS, f"STREAM.DELETE.{stream}")
        api(OURS, f"STREAM.DELETE.{stream}")


def messages_above_a_lowered_max_msg_size_are_copied() -> None:
    for stream, sealed in (("lowered", False), ("sealed", True)):
        create(THEIRS, stream, "small", "x" * 1000, "small")
        api(THEIRS, f"STREAM.UPDATE.{stream}",
            {"name": stream, "subjects": [f"{stream}.>"], "storage": "memory", "max_msg_size": 100, "sealed": sealed})
        run_import(PORT, stream)
        info = api(OURS, f"STREAM.INFO.{stream}")
        check((info["state"]["messages"], info["config"]["max_msg_size"], info["config"]["sealed"]) == (3, 100, sealed), info)


def messages_beyond_a_later_max_msgs_per_subject_fail_every_run() -> None:
    """nats-server 2.9 keeps the stored messages when the limit is added."""
    create(THEIRS, "capped", "1", "2", "3")
    api(THEIRS, "STREAM.UPDATE.capped", {"name": "capped", "subjects": ["capped.>"], "storage": "memory", "max_msgs_per_subject": 1})
    for _ in range(2):
        errors = run_import(PORT, "capped", code=1)
        check("2 of its messages" in errors and "raise max_msgs_per_subject" in errors, errors)
    api(THEIRS, "STREAM.DELETE.capped")


def a_list_of_streams_that_is_shorter_than_the_count_fails() -> None:
    create(THEIRS, "unlisted")
    count = api(THEIRS, "INFO")["streams"]
    for denied in ((), ("$JS.API.INFO",)):
        with relay(lambda _, response: hide(response, "streams", "unlisted"), denied) as port:
            errors = run_import(port, code=1)
        check(f"counts {count} streams but lists only {count - 1}" in errors, errors)


def an_account_with_reserved_storage_above_63_bits_is_read() -> None:
    def as_in_2_10(subject: str, response: dict) -> None:
        if subject == "$JS.API.INFO":
            response["reserved_storage"] = 2**64 - 1

    create(THEIRS, "reserved", "1")
    with relay(as_in_2_10) as port:
        run_import(port)
    check(copy_of("reserved", "messages") == 1, "the stream is copied")


def a_login_that_may_only_copy_gets_warnings() -> None:
    create(THEIRS, "limited", "1", consumers=("worker",))
    with relay(lambda *_: None, ("$JS.API.INFO", "$JS.API.STREAM.NAMES", "$JS.API.CONSUMER.INFO")) as port:
        errors = run_import(port)
        check("the count check of streams was skipped" in errors and copy_of("limited", "messages") == 1, errors)
        with following(port, "limited") as (_, log):
            api(THEIRS, "CONSUMER.DELETE.limited.worker")
            rig.wait_until("the deletion is reported", lambda: "the deletion of consumer limited.worker was skipped" in log())
    check(copy_of("limited", "consumer_count") == 1, "the copy of the consumer stays")


def a_consumer_that_is_missing_from_a_list_is_reported_and_kept() -> None:
    hidden = []
    create(THEIRS, "short", consumers=("kept", "deleted"))
    with relay(lambda _, response: hidden and hide(response, "consumers", "kept")) as port:
        with following(port, "short") as (_, errors):
            hidden.append(True)
            rig.wait_until("the difference is reported", lambda: "counts 2 consumers but lists only 1" in errors())
            api(THEIRS, "CONSUMER.DELETE.short.deleted")
            rig.wait_until("only the deleted consumer is removed", lambda: api(OURS, "CONSUMER.NAMES.short")["consumers"] == ["kept"])
        check("counts 1 consumers but lists only 0" in run_import(port, "short", code=1), "a single run fails")


def a_source_that_lost_its_data_deletes_nothing() -> None:
    """The new stream has passed the sequences of the copy, as if its messages had been consumed."""
    create(THEIRS, "lost", "1", "2", consumers=("worker",))
    with following(PORT, "lost") as (follower, errors):
        follower.send_signal(signal.SIGSTOP)
        api(THEIRS, "STREAM.DELETE.lost")
        create(THEIRS, "lost", *"abcd", max_msgs=1)
        follower.send_signal(signal.SIGCONT)
        rig.wait_until("it is reported", lambda: "stream lost was skipped" in errors() or copy_of("lost", "first_seq") != 1)
    check("stream lost was skipped" in run_import(PORT, "lost", code=1), "a new run notices it, too")
    check([copy_of("lost", field) for field in ("first_seq", "messages", "consumer_count")] == [1, 2, 1], "the copy is unchanged")


CASES = [all_pages_of_a_clusters_consumers_are_copied, an_account_with_reserved_storage_above_63_bits_is_read,
         messages_above_a_lowered_max_msg_size_are_copied,
         messages_beyond_a_later_max_msgs_per_subject_fail_every_run,
         a_list_of_streams_that_is_shorter_than_the_count_fails, a_login_that_may_only_copy_gets_warnings,
         a_copy_on_a_single_server_keeps_one_replica, a_message_expires_by_its_ttl_only_if_the_stream_allows_ttls,
         a_consumer_that_is_missing_from_a_list_is_reported_and_kept, a_source_that_lost_its_data_deletes_nothing]

with nats_rig.Real() as REAL, nats_rig.Cluster(PROGRAM, size=1) as CLUSTER:
    REAL.wait_ready()
    CLUSTER.wait_ready()
    PORT = REAL.nodes[0].nats
    with nats_rig.Link(PORT) as THEIRS, nats_rig.Link(CLUSTER.nodes[0].nats) as OURS:
        STATUS = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]])
sys.exit(STATUS)
