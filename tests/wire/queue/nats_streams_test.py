#!/usr/bin/env python3
"""Streams on three nodes: where they are kept, and what publishers are told when nodes and disks fail.

nats_streams_test.py FLOTILLA FAULTFS_LIBRARY [CASE...]: prints TAP. Standard library only. The cases share one cluster, and leave it whole.
"""

import base64
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import faultfs  # noqa: E402
import nats_rig  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from nats_rig import Link  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM, LIBRARY = (pathlib.Path(argument).resolve() for argument in sys.argv[1:3])
UNAVAILABLE, NO_STORAGE = 10008, 10047


class Disks(nats_rig.Cluster):
    def lay_out(self):
        super().lay_out()
        for node, port in zip(self.nodes, rig.free_ports(self.size)):
            node.disk, node.monitor = faultfs.Disk(LIBRARY, node.directory), port
            node.more.update(loop="epoll", nats_monitor=f"127.0.0.1:{port}")
            node.start = lambda start=node.start, node=node: start(node.disk.prefix())


CLUSTER = Disks(PROGRAM, 3)


def error_of(answer):
    return answer.get("error", {}).get("err_code")


def api(node, suffix, body=b""):
    """Asks again while the answer is "later", or none comes."""
    def answered():
        with Link(node.nats, timeout_s=10) as link:
            answer = link.api(suffix, body)
        return answer if error_of(answer) != UNAVAILABLE else None
    return wait_until(f"{suffix} is answered", answered, rig.START_LIMIT_S)


def create(name, **config):
    """Returns the node that leads it, and the others; all of them know it."""
    made = api(CLUSTER.nodes[0], f"STREAM.CREATE.{name}", {"name": name, **config})
    check("config" in made, f"{name} is not made: {made}")
    for node in CLUSTER.nodes:
        check(name in api(node, "STREAM.NAMES")["streams"], f"node {node.number} does not know {name}")
    home = CLUSTER.nodes[int(made["cluster"]["leader"][1:]) - 1]
    return home, [node for node in CLUSTER.nodes if node is not home]


def publish(link, subject, data=b"", headers=None):
    """The PubAck; {}: no responders."""
    return json.loads(link.request(subject, data, headers).data or "{}")


def stored(link, subject, data=b""):
    return wait_until("a message is stored", lambda: publish(link, subject, data).get("seq"))


def message(link, name, seq):
    return base64.b64decode(link.api(f"STREAM.MSG.GET.{name}", {"seq": seq})["message"]["data"])


def setting(name, value):
    answer = rig.ask(CLUSTER.nodes[0].http, "PUT", f"/v1/flotilla/settings/{name}", json.dumps({"value": value}))
    check(answer.status == 200, answer.text())


def metric(node, name):
    lines = rig.ask(node.http, "GET", "/metrics").text().splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith(f"flotilla_queue_{name}"))


def heal():
    for node in CLUSTER.nodes:
        node.disk.heal()
        if not node.runs():
            node.start()
    CLUSTER.wait_ready()


def three_are_kept_unless_the_operator_allows_fewer():
    create("few", num_replicas=1)
    info = api(CLUSTER.nodes[1], "STREAM.INFO.few")
    check(info["config"]["num_replicas"] == 1 and len(info["cluster"]["replicas"]) == 2, info)
    check(error_of(api(CLUSTER.nodes[1], "STREAM.CREATE.many", {"name": "many", "num_replicas": 5})) == 10023, "five replicas on three nodes")
    setting("queue.min_replicas", 1)
    try:
        _, others = create("one", subjects=["one.*"], allow_direct=True)
        wait_until("one has one replica", lambda: api(others[0], "STREAM.INFO.one")["cluster"]["replicas"] == [])
        with Link(others[0].nats) as writer, Link(others[1].nats) as reader:
            for number in range(5):
                stored(writer, "one.key", str(number))
                got = reader.request("$JS.API.DIRECT.GET.one.one.key")
                check(got.data == str(number).encode(), f"an acknowledged write is not seen: {got}")
        api(others[0], "STREAM.UPDATE.one", {"name": "one", "subjects": ["one.*"], "num_replicas": 3})
        wait_until("it has three", lambda: [row["current"] for row in api(others[0], "STREAM.INFO.one")["cluster"]["replicas"]] == [True] * 2)
    finally:
        setting("queue.min_replicas", 3)


def what_is_acknowledged_outlives_the_leader_in_its_order():
    home, others = create("life", num_replicas=3)
    count, acknowledged = 600, {}
    with Link(others[0].nats) as link:
        stored(link, "life", "first")
        before = link.request_count
        for number in range(count):
            link.send_request("life", str(number))
            if number == count // 2:
                early = [link.next_answer()]
                home.kill()
        nats_rig.wait_successor(others[0], "life", home)
        link.send_request("life", "last")
        while not (answer := early.pop() if early else link.next_answer()).subject.endswith(f".{link.request_count}"):
            if seq := json.loads(answer.data)["seq"]:
                acknowledged[int(answer.subject.rsplit(".", 1)[1]) - before - 1] = seq
    check(acknowledged and list(acknowledged) == sorted(acknowledged) and list(acknowledged.values()) == sorted(set(acknowledged.values())),
          "the order is another one")
    api(others[1], "STREAM.INFO.life")
    with Link(others[1].nats) as link:
        for number in list(acknowledged)[::20]:
            check(message(link, "life", acknowledged[number]) == str(number).encode(), f"message {number} is another one")
    others[1].kill()
    wait_until("the last node knows that it is alone", lambda: not others[0].wait_status()["known_leader"])
    with Link(others[0].nats) as link:
        check(error_of(link.api("STREAM.INFO.life")) == UNAVAILABLE, "a minority tells of a stream")
        check(error_of(publish(link, "life", "alone")) == UNAVAILABLE, "a minority does not refuse")
    heal()
    with Link(home.nats) as link:
        seq = stored(link, "life", "after")
        check(message(link, "life", seq - 1) != b"alone", "what was refused is stored")


def a_new_server_with_a_slow_disk_soon_serves_streams() -> None:
    """A group's first commit raises no event, so the controller must not wait for its idle pass after ten seconds."""
    with Disks(PROGRAM, 1, start=False) as single:
        node = single.nodes[0]
        node.disk.stall(150)
        node.start()
        wait_until("the groups are founded", lambda: "order=found" in node.log(), rig.START_LIMIT_S)
        wait_until("a group serves", lambda: any(
            row["state"] == "serving" for row in rig.ask(node.http, "GET", "/v1/flotilla/groups").json()["groups"]), 7)


def publishers_wait_for_slow_disks_and_full_ones_refuse():
    home, _ = create("flood", num_replicas=3, max_msgs=10)
    count, body = 100, bytes(100 * 1024)
    with Link(home.nats) as link:
        first = stored(link, "flood")
        sender = threading.Thread(target=lambda: [link.send_request("flood", body) for _ in range(count)])
        try:
            for node in CLUSTER.nodes:
                node.disk.stall()
            sender.start()
            wait_until("the publisher is held", lambda: metric(home, "held_total") > 0)
        finally:
            for node in CLUSTER.nodes:
                node.disk.heal()
        seqs = [json.loads(link.next_answer().data)["seq"] for _ in range(count)]
        sender.join()
        check(seqs == list(range(first + 1, first + count + 1)), f"not all are stored: {seqs}")
        try:
            for node in CLUSTER.nodes:
                node.disk.leave(1)
            wait_until("full disks refuse", lambda: error_of(publish(link, "flood")) == NO_STORAGE)
            check(api(home, "STREAM.PURGE.flood").get("success"), "room cannot be made")
        finally:
            for node in CLUSTER.nodes:
                node.disk.heal()
        stored(link, "flood")
    heal()


def requests_that_wait_for_slow_disks_count_whole():
    home, _ = create("heavy", num_replicas=3)
    with Link(home.nats) as link:
        stored(link, "heavy")
        try:
            for node in CLUSTER.nodes:
                node.disk.stall()
            for _ in range(52):
                link.send_request("$JS.API.STREAM.SKIP.heavy.1", headers={"K": "v" * 1000000})
            answers = link.flush()
        finally:
            for node in CLUSTER.nodes:
                node.disk.heal()
        rig.check_calm(UNAVAILABLE in [error_of(json.loads(one.data)) for one in answers], "more than 48 MiB wait")
    heal()


def new_subjects_are_taken_at_every_node():
    """A node that is behind holds the answer up, for a second at most."""
    home, others = create("grown")
    late = next((node for node in others if not node.leads()), others[0])
    with Link(home.nats) as maker, Link(late.nats) as link:
        maker.api("STREAM.NAMES")  # its subscription, too, would wait for that node
        late.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, late.process.pid, os.WSTOPPED)
        begun = time.monotonic()
        threading.Timer(0.2, late.process.send_signal, [signal.SIGCONT]).start()
        made = maker.api("STREAM.UPDATE.grown", {"name": "grown", "subjects": ["new"]})
        took_s = time.monotonic() - begun
        check(took_s >= 0.2, "it is answered before all nodes know it")
        check("config" not in made or took_s >= 1 or publish(link, "new") != {}, "no responders")


def old_messages_go_by_themselves():
    _, others = create("brief", max_age=200_000_000)
    with Link(others[0].nats) as link:
        seq = stored(link, "brief")
    wait_until("it is gone", lambda: api(others[1], "STREAM.INFO.brief")["state"]["first_seq"] == seq + 1)


def stored_messages_are_republished_and_mapped():
    create("copies", subjects=["out.>"])
    home, others = create("mapped", subjects=["in.*"], subject_transform={"src": "in.*", "dest": "kept.$1"},
                          republish={"src": "kept.*", "dest": "out.{{wildcard(1)}}"})
    with Link(home.nats) as listener, Link(others[0].nats) as link:
        listener.send("SUB out.* out\r\n")
        listener.flush()
        first = stored(link, "in.a", "one")
        stored(link, "in.a", "two")
        received = [listener.hear() for _ in range(2)][1]
        check(received.subject == "out.a" and received.data == b"two" and "Nats-Subject: kept.a" in received.headers and
              f"Nats-Last-Sequence: {first}\r" in received.headers, received)
    wait_until("another stream has them", lambda: api(home, "STREAM.INFO.copies")["state"]["messages"] == 2)


def a_circle_of_streams_republishes_a_message_once_each():
    home, _ = create("ping", subjects=["ping.*"], republish={"src": "ping.*", "dest": "pong.$1"})
    create("pong", subjects=["pong.*"], republish={"src": "pong.*", "dest": "ping.$1"})
    with Link(home.nats, timeout_s=10) as link:
        link.send("SUB *.ball ball\r\n")
        for _ in range(2):  # the second is not taken for the first, and comes behind whatever that has set off
            link.publish("ping.ball")
            received = [link.hear().subject for _ in range(3)]
            check(received == ["ping.ball", "pong.ball", "ping.ball"], received)
            link.api("STREAM.INFO.ping")
            check(link.flush() == [], "it goes round again")


def a_recreated_stream_joins_its_dead_letters():
    """Their group has one replica, and grows before the stream is made."""
    setting("queue.min_replicas", 1)
    try:
        create("again-dead")
    finally:
        setting("queue.min_replicas", 3)
    create("again", num_replicas=3)
    stream, dead = (api(CLUSTER.nodes[0], f"STREAM.INFO.{name}")["cluster"] for name in ("again", "again-dead"))
    check(stream["raft_group"] == dead["raft_group"] and len(stream["replicas"]) >= 2, (stream, dead))


def a_new_stream_is_known_at_all_edges_of_a_node_that_has_more():
    with nats_rig.Cluster(PROGRAM, 3, start=False, edges=1) as cluster, contextlib.ExitStack() as stack:
        cluster.nodes[2].more["edges"] = 3
        cluster.start()
        cluster.wait_ready()
        narrow, _, wide = cluster.nodes
        maker, *links = (stack.enter_context(Link(node.nats)) for node in [narrow] + [wide] * 12)
        for link in links:
            publish(link, "wide")  # its inbox is known before the stream is
        begun = time.monotonic()
        made = maker.api("STREAM.CREATE.wide", {"name": "wide"})
        rig.check_calm("config" in made and time.monotonic() - begun < 1, f"a node was not waited for: {made}")
        for link in links:
            link.send_request("wide")
        check(all(link.next_answer().data for link in links), "no responders")


def consumer_metrics(stream: str) -> list[tuple[int, str, str, int]]:
    """(node, metric, consumer label, value) of the stream's consumers on all nodes."""
    sample = re.compile(rf'^flotilla_queue_consumer_(\w+){{stream="{stream}",consumer="(.*)"}} (\d+)$', re.MULTILINE)
    return [(node.number, name, consumer, int(value)) for node in CLUSTER.nodes
            for name, consumer, value in sample.findall(rig.ask(node.http, "GET", "/metrics").text())]


def many_consumers_do_not_make_the_metrics_too_large_to_scrape() -> None:
    """Quotes are escaped in labels, so these consumers take as much space as 7,000 with ordinary names."""
    stream, scrape_bytes_max = '"' * 250, 4 << 20
    home, _ = create(stream, subjects=["crowd"], num_replicas=3)
    with Link(home.nats) as link:
        names = [f"{number:03}{stream}" for number in range(800)]
        for name in names:
            config = {"durable_name": name, "ack_policy": "explicit"}
            link.send_request(f"$JS.API.CONSUMER.DURABLE.CREATE.{stream}.{name}", json.dumps({"stream_name": stream, "config": config}).encode())
        check(all("config" in json.loads(link.next_answer().data) for _ in names), "a consumer was not created")
        stored(link, "crowd")
    label = re.escape(stream.replace('"', r'\"'))

    def pending() -> set[int]:
        return {value for _, name, _, value in consumer_metrics(label) if name == "pending"}

    wait_until("the message is counted", lambda: pending() == {1}, pause_s=0.2)
    sizes = [len(rig.ask(node.http, "GET", "/metrics").body) for node in CLUSTER.nodes]
    api(home, f"STREAM.DELETE.{stream}")
    check(max(sizes) < scrape_bytes_max, sizes)
    wait_until("their metrics end", lambda: not pending(), pause_s=0.2)


def only_the_leader_reports_the_metrics_of_a_durable_consumer() -> None:
    def shows(lags: bool, **wanted: int) -> set[int] | None:
        found = consumer_metrics("lag")
        values = {name: value for _, name, consumer, value in found if consumer == r'a\"b'}
        matches = len(found) == len(values) == 5 and (values.pop("lag_seconds") > 0) == lags and values == wanted
        return {row[0] for row in found} if matches else None

    home, others = create("lag", subjects=["lag.*"], num_replicas=3)
    config = {"ack_policy": "explicit", "filter_subject": "lag.x", "ack_wait": 3600 * 10**9}
    api(home, 'CONSUMER.DURABLE.CREATE.lag.a"b', {"stream_name": "lag", "config": {"durable_name": 'a"b', **config}})
    api(home, "CONSUMER.CREATE.lag", {"stream_name": "lag", "config": {"inactive_threshold": 3600 * 10**9, **config}})
    wait_until("an idle consumer is reported", lambda: shows(False, pending=0, ack_pending=0, redelivered=0, deliveries_total=0))
    with Link(home.nats) as link:
        for subject in ("lag.x", "lag.y", "lag.x", "lag.x"):
            stored(link, subject)
        wait_until("it lags", lambda: shows(True, pending=3, ack_pending=0, redelivered=0, deliveries_total=0))
        link.request(link.request('$JS.API.CONSUMER.MSG.NEXT.lag.a"b', b"1").reply, b"-NAK")
        link.request('$JS.API.CONSUMER.MSG.NEXT.lag.a"b', b"1")
    busy = {"pending": 2, "ack_pending": 1, "redelivered": 1, "deliveries_total": 2}
    leader = wait_until("the redelivery is counted", lambda: shows(True, **busy))
    check(api(others[0], "STREAM.LEADER.STEPDOWN.lag").get("success"), "it does not step down")
    wait_until("the new leader reports it", lambda: shows(True, **busy) not in (None, leader))
    api(home, 'CONSUMER.DELETE.lag.a"b')
    wait_until("its metrics end", lambda: not consumer_metrics("lag"))
    api(home, "STREAM.DELETE.lag")


def any_node_reports_all_streams():
    home, others = create("told", num_replicas=3)
    with Link(others[0].nats) as link:
        stored(link, "told", "x")
        link.publish("told", "nobody waits for this one")
        check(link.api("STREAM.INFO.told")["state"]["messages"] == 2, "a request has overtaken a message")
    listed = wait_until("it is listed", lambda: api(others[1], "STREAM.LIST", {"subject": "told"})["streams"])
    check([row["state"]["messages"] for row in listed] == [2], listed)
    api(home, "CONSUMER.DURABLE.CREATE.told.w", {"stream_name": "told", "config": {"durable_name": "w", "ack_policy": "explicit"}})
    for node in (home, others[1]):
        def pending(node=node):
            details = rig.ask(node.monitor, "GET", "/jsz?consumers=true").json()["account_details"][0].get("stream_detail") or []
            return [(row["name"], one["name"], one["num_pending"]) for row in details for one in row.get("consumer_detail", [])]
        wait_until("/jsz has the consumer", lambda: pending() == [("told", "w", 2)])
    wait_until("its depth is a metric", lambda: [metric(node, 'stream_messages{stream="told"}') for node in CLUSTER.nodes].count(2) == 1)
    old = api(home, "STREAM.INFO.told")["cluster"]["leader"]
    check(api(others[0], "STREAM.LEADER.STEPDOWN.told").get("success"), "it does not step down")
    wait_until("another node leads", lambda: api(others[0], "STREAM.INFO.told")["cluster"]["leader"] != old)
    check(api(others[1], "STREAM.DELETE.told").get("success"), "it is not deleted")
    create("told")
    check(api(home, "STREAM.INFO.told")["state"]["last_seq"] == 0, "the old messages are back")


def streams_wait_for_the_level():
    with nats_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.directory = released.unpack(cluster.root)[0]
        node.start()
        cluster.wait_leader()
        for suffix, body in (("INFO", b""), ("STREAM.CREATE.s", {"name": "s"})):
            refusal = api(node, suffix, body).get("error", {})
            check(refusal.get("err_code") == 10076 and "feature version 1" in refusal["description"], refusal)
        args = [PROGRAM, "members", "level", "--raise", f"--addr=127.0.0.1:{node.http}"]
        wait_until("its version is in the table, and the level raised", lambda: subprocess.run(args, capture_output=True).returncode == 0)
        check("config" in api(node, "STREAM.CREATE.s", {"name": "s"}), "no stream at level 2")


def markers_and_pauses_wait_for_level_3() -> None:
    with nats_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.directory = released.unpack(cluster.root, released.SECOND)[0]
        node.start()
        cluster.wait_leader()
        wait_until("a stream is created", lambda: "config" in api(node, "STREAM.CREATE.newer", {"name": "newer"}))
        later = {"pause_until": "2100-01-01T00:00:00Z"}
        requests = [("STREAM.CREATE.marked", {"name": "marked", "subject_delete_marker_ttl": 10**9}),
                    ("STREAM.UPDATE.newer", {"name": "newer", "subject_delete_marker_ttl": 10**9}),
                    ("CONSUMER.CREATE.newer.c", {"stream_name": "newer", "config": {"durable_name": "c", **later}}),
                    ("CONSUMER.PAUSE.newer.c", later)]
        for request in requests:
            refusal = api(node, *request)
            check("requires feature version 3" in refusal.get("error", {}).get("description", ""), refusal)
        args = [PROGRAM, "members", "level", "--raise", f"--addr=127.0.0.1:{node.http}"]
        wait_until("the level is raised", lambda: subprocess.run(args, capture_output=True).returncode == 0 and "level" in api(node, "INFO")["api"])
        for request in requests:
            check("error" not in (response := api(node, *request)), response)


def searches_over_many_subjects_go_on_to_their_end():
    home, _ = create("wide", subjects=["wide.>"])

    def store_all():
        with Link(home.nats) as link:
            for i in range(9000):
                link.send_request(f"wide.{i:04}.{'y' if i in (0, 8999) else 'x'}")
            return all("seq" in json.loads(link.next_answer().data or "{}") for _ in range(9000))

    def got(**pull_request):
        return api(home, "STREAM.MSG.GET.wide", pull_request)["message"]

    wait_until("all are stored", store_all)
    last = got(last_by_subj="wide.*.y")
    check(last["subject"] == "wide.8999.y", last)
    check(got(next_by_subj="wide.*.y", seq=last["seq"] - 8998) == last, "the next is another one")
    config = {"durable_name": "c", "deliver_policy": "last", "filter_subject": "wide.*.y"}
    made = api(home, "CONSUMER.DURABLE.CREATE.wide.c", {"stream_name": "wide", "config": config})
    check(made["delivered"]["stream_seq"] == last["seq"] - 1, made)
    api(home, "STREAM.PURGE.wide", {"filter": "wide.*.x"})
    check(api(home, "STREAM.INFO.wide")["state"]["num_subjects"] == 2, "the purge has stopped")
    api(home, "STREAM.DELETE.wide")


def all_nodes_stop_cleanly():
    check([node.stop() for node in CLUSTER.nodes] == [0] * 3, "a node has failed")


CASES = [three_are_kept_unless_the_operator_allows_fewer, old_messages_go_by_themselves, stored_messages_are_republished_and_mapped,
         a_circle_of_streams_republishes_a_message_once_each, a_recreated_stream_joins_its_dead_letters,
         many_consumers_do_not_make_the_metrics_too_large_to_scrape, only_the_leader_reports_the_metrics_of_a_durable_consumer,
         any_node_reports_all_streams, new_subjects_are_taken_at_every_node, searches_over_many_subjects_go_on_to_their_end,
         what_is_acknowledged_outlives_the_leader_in_its_order,
         publishers_wait_for_slow_disks_and_full_ones_refuse, requests_that_wait_for_slow_disks_count_whole,
         all_nodes_stop_cleanly, a_new_stream_is_known_at_all_edges_of_a_node_that_has_more, streams_wait_for_the_level,
         markers_and_pauses_wait_for_level_3, a_new_server_with_a_slow_disk_soon_serves_streams]
WITH_STOPS = [what_is_acknowledged_outlives_the_leader_in_its_order, *CASES[CASES.index(all_nodes_stop_cleanly):]]

if __name__ == "__main__":
    with CLUSTER:
        CLUSTER.wait_ready()
        sys.exit(rig.run_cases([case if case in WITH_STOPS else CLUSTER.calm(case) for case in CASES if case.__name__ in sys.argv[3:] or not sys.argv[3:]]))
