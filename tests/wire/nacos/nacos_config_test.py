#!/usr/bin/env python3
"""Nacos's configuration service on three nodes, over gRPC and HTTP.

nacos_config_test.py FLOTILLA [CASE...]: prints TAP. Needs grpcio.
"""

import concurrent.futures
import hashlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import nacos_rig  # noqa: E402
import rig  # noqa: E402
from nacos_rig import Client, Json, Node  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = str(pathlib.Path(sys.argv[1]).resolve())
FOLDER, CONFIGS, NOTIFY = "nacos/public/G/", "/v1/cs/configs", "ConfigChangeNotifyRequest"
POOL = concurrent.futures.ThreadPoolExecutor(8)


def flotilla(*args: object, token: str = "") -> str:
    done = subprocess.run([PROGRAM, *map(str, args), "--addr", f"127.0.0.1:{A.http}"], capture_output=True, text=True, timeout=60,
                          env={**os.environ, "FLOTILLA_TOKEN": token})
    check(done.returncode == 0, f"{args}: {done.stdout}{done.stderr}")
    return done.stdout


def md5(content: str) -> str:
    return hashlib.md5(content.encode()).hexdigest()


def name(data_id: str, tenant: str = "") -> Json:
    return {"dataId": data_id, "group": "G", "tenant": tenant}


def publish(client: Client, data_id: str, content: str, **more: object) -> Json:
    return client.request("ConfigPublishRequest", {**name(data_id), "content": content, "casMd5": None, **more})


def query(client: Client, data_id: str, tenant: str = "") -> Json:
    return client.request("ConfigQueryRequest", {**name(data_id, tenant), "tag": None})


def listen(client: Client, copies: dict[str, str], tenant: str = "", listens: bool = True) -> list[str]:
    """`copies` has the MD5 of each data ID. Returns the data IDs that have changed."""
    contexts = [{**name(data_id, tenant), "md5": digest} for data_id, digest in copies.items()]
    changed = client.call("ConfigBatchListenRequest", {"listen": listens, "configListenContexts": contexts}).get("changedConfigs", [])
    check(all(row["tenant"] == tenant for row in changed), changed)
    return [row["dataId"] for row in changed]


def next_change(client: Client, data_id: str) -> Json:
    """Waits for a notification about the document, and reads it as a client would."""
    while (push := client.next_push(NOTIFY))["dataId"] != data_id:
        pass
    return query(client, data_id, push["tenant"])


def poll(node: Node, entries: str, timeout_ms: int = 30000, token: str = "") -> rig.Answer:
    return nacos_rig.http(node.nacos, "POST", f"{CONFIGS}/listener", {"Listening-Configs": entries, "accessToken": token},
                          {"Long-Pulling-Timeout": str(timeout_ms)}, 60)


def is_error(response: Json, code: int, text: str) -> None:
    check(response["errorCode"] == code and text in response["message"], response)


def a_document_is_read_through_every_node_as_soon_as_it_is_published() -> None:
    data_id = "providers:a.b.订单:1.0:g/h@@x"
    with Client(A.nacos) as writer, Client(B.nacos) as second, Client(C.nacos) as third:
        is_error(query(second, data_id), 300, "not exist")
        for number in range(30):
            content = f"名称: 订单 😀\r\n\t\"{number}\"\\"
            check(publish(writer, data_id, content)["resultCode"] == 200, "not published")
            found = [query(second, data_id), query(third, data_id, "public")]
            check(all((row["content"], row["md5"]) == (content, md5(content)) for row in found), found)
        check(B.get(urllib.parse.quote(FOLDER + data_id)) == content.encode(), "the key has another value")
        is_error(query(second, data_id.upper()), 300, "not exist")
        is_error(query(second, data_id, "dev"), 300, "not exist")
        writer.call("ConfigRemoveRequest", name(data_id))
        is_error(query(third, data_id), 300, "not exist")


def the_type_is_kept_or_follows_the_extension() -> None:
    with Client(A.nacos) as client:
        for data_id, given, expected in (("t.yml", None, "yaml"), ("t", None, "text"), ("t", "json", "json"), ("t", "", "json"), ("t.xml", "text", "text")):
            publish(client, data_id, f"{given}!", additionMap={"type": given})
            check(query(client, data_id)["contentType"] == expected, (data_id, given))


def of_concurrent_conditional_publishes_only_one_succeeds() -> None:
    with Client(A.nacos) as first, Client(B.nacos) as second, Client(C.nacos) as third:
        clients, expected = [first, second, third] * 2, "0"
        for turn in range(10):
            results = list(POOL.map(lambda at: publish(clients[at], "cas", f"{turn}.{at}", casMd5=expected), range(len(clients))))
            winners = [at for at, result in enumerate(results) if result["resultCode"] == 200]
            check(len(winners) == 1 and {result["errorCode"] for result in results} == {0, 409}, results)
            expected = md5(f"{turn}.{winners[0]}")
            check(query(first, "cas")["md5"] == expected, "the winner's content is not stored")


def unsupported_and_bad_requests_change_nothing() -> None:
    most = limits.value("KV_VALUE_MAX")
    with Client(A.nacos) as client:
        check(publish(client, "kept", "\x01" * most)["resultCode"] == 200 and len(query(client, "kept")["content"]) == most, "the largest")
        publish(client, "kept", "kept")
        is_error(publish(client, "kept", "x" * (most + 1)), 400, str(most))
        is_error(publish(client, "kept", ""), 400, "empty")
        is_error(publish(client, "kept", "x", additionMap={"betaIps": "10.0.0.1"}), 501, "config release")
        is_error(publish(client, "kept", "x", additionMap={"tag": "gray"}), 501, "config release")
        is_error(publish(client, "kept", "x", additionMap={"encryptedDataKey": "k"}), 501, "encryptedDataKey")
        is_error(publish(client, "kept", "x", group="a/b"), 400, "slash")
        is_error(publish(client, "k" * 1024, "x"), 400, "1024")
        is_error(client.request("ConfigRemoveRequest", {**name("kept"), "tag": "gray"}), 501, "tag")
        form = {**name("kept"), "content": "x"}
        statuses = [nacos_rig.http(A.nacos, "DELETE", CONFIGS, {**name("kept"), "beta": "true"}).status,
                    nacos_rig.http(A.nacos, "POST", CONFIGS, form, {"betaIps": "10.0.0.1"}).status,
                    nacos_rig.http(A.nacos, "POST", CONFIGS, form, {"casMd5": md5("other")}).status,
                    nacos_rig.http(A.nacos, "POST", CONFIGS, {**form, "content": "订单".encode("gbk")}).status,
                    poll(A, "kept\x02G").status]
        check(statuses == [501, 501, 409, 400, 400] and query(client, "kept")["content"] == "kept", statuses)


def each_listener_is_notified_in_its_own_spelling() -> None:
    with Client(A.nacos) as writer, Client(B.nacos) as old, Client(C.nacos) as new:
        check(listen(old, {"spelled": "", "gone": md5("x")}) == ["gone"] and listen(new, {"spelled": ""}, "public") == [], "the first comparison")
        publish(writer, "spelled", "1")
        pushes = [{key: push[key] for key in name("")} for push in (old.next_push(NOTIFY), new.next_push(NOTIFY))]
        check(pushes == [name("spelled"), name("spelled", "public")], pushes)
        check(listen(new, {"spelled": ""}, "public") == ["spelled"] and listen(new, {"spelled": md5("1")}, "public") == [], "the second comparison")
        listen(new, {"spelled": md5("1")}, "public", listens=False)
        listen(new, {"marker": ""})
        for data_id in ("spelled", "marker"):
            publish(writer, data_id, "2")
        check(new.next_push(NOTIFY)["dataId"] == "marker", "a removed listener was notified")


def a_client_that_has_acknowledged_but_not_read_is_reminded() -> None:
    with Client(B.nacos) as client:
        listen(client, {"read": "", "unread": ""})
        A.put(FOLDER + "read", "1")
        next_change(client, "read")
        A.put(FOLDER + "unread", "1")
        check([client.next_push(NOTIFY)["dataId"] for _ in range(2)] == ["unread"] * 2, "another reminder")


def changes_by_the_cli_are_pushed_and_recorded() -> None:
    key = "nacos/public/G/app"
    with Client(B.nacos) as client:
        publish(client, "app", "good", additionMap={"type": "yaml"})
        listen(client, {"app": md5("good")})
        flotilla("kv", "put", key, "bad")
        check(next_change(client, "app")["content"] == "bad", "kv put")
        publish(client, "app-dev.yml", "stays")
        flotilla("config", "rollback", key)
        found = next_change(client, "app")
        check((found["content"], found["contentType"], query(client, "app-dev.yml")["content"]) == ("good", "yaml", "stays"), found)
        flotilla("kv", "delete", "--recurse", "nacos/public/G/ap")
        is_error(next_change(client, "app"), 300, "not exist")
        flotilla("config", "rollback", key)
        check(next_change(client, "app")["content"] == "good", "the deletion was not rolled back")
    ways = [row["by"] for row in json.loads(flotilla("config", "history", key, "--json"))]
    check(ways == ["rollback", "kv", "rollback", "kv", "nacos"], ways)
    wait_until("the change is listed", lambda: "app-dev.yml" in flotilla("changes"), pause_s=0.2)


def a_release_reaches_only_the_labelled_instances() -> None:
    instance = {"Name": "canary", "Address": "127.0.0.1", "Port": 1, "Tags": ["first"]}
    check(rig.ask(B.http, "PUT", "/v1/agent/service/register", json.dumps(instance)).status == 200, "not registered")
    with Client(B.nacos) as chosen:
        publish(chosen, "released", "old")
        listen(chosen, {"released": md5("old")})
        flotilla("config", "release", FOLDER, "released=new", "--label", "first")
        released = next_change(chosen, "released")
        check((released["md5"], released["beta"]) == (md5("new"), True), released)
        check(rig.ask(B.nacos, "GET", f"/nacos{CONFIGS}?group=G&dataId=released").headers["isBeta"] == "true", "HTTP's header")
        other = rig.ask(B.nacos, "GET", f"/nacos{CONFIGS}?group=G&dataId=released", source="127.0.0.8")
        check((other.text(), other.headers["Content-MD5"], other.headers.get("isBeta")) == ("old", md5("old"), None), other.text())
        flotilla("config", "withdraw", FOLDER)
        check(next_change(chosen, "released")["content"] == "old", "the withdrawal")


def a_bad_item_is_reported_once_and_costs_only_itself() -> None:
    A.put(FOLDER + "binary", b"\xff")
    A.put(FOLDER + "empty", b"")
    copies = {"binary": "", "bad\nname": "", "empty": "", "good": ""}
    with Client(B.nacos) as client:
        check(listen(client, copies) == ["binary", "bad\nname"], "the bad items are not reported")
        wait_until("the client may rest", lambda: listen(client, {**copies, "empty": md5("")}) == [])
        is_error(query(client, "binary"), 500, "not UTF-8")
        check(query(client, "empty")["content"] == "", "an empty value")
        A.put(FOLDER + "good", "1")
        check(next_change(client, "good")["content"] == "1", "the good item")


def labels_and_a_malformed_batch_are_not_ignored_silently() -> None:
    with Client(A.nacos) as client:
        labels = {"appName": None, "desc": "Pools", "config_tags": "db"}
        wait_until("the warning", lambda: publish(client, "labelled", "x", additionMap=labels)["success"] and
                   f"not stored: desc, config_tags of {FOLDER}labelled" in A.log())
        is_error(client.request("ConfigBatchListenRequest", {"configListenContexts": name("labelled")}), 400, "array")
        client.call("ConfigRemoveRequest", name("labelled"))


def a_connection_has_a_limit_of_listeners() -> None:
    most = limits.value("NACOS_CLIENT_LISTENERS_MAX")
    with Client(A.nacos) as client:
        listen(client, {f"many{number}": "" for number in range(most)})
        is_error(client.request("ConfigBatchListenRequest", {"configListenContexts": [name("more")]}), 503, str(most))


def http_clients_publish_poll_and_search() -> None:
    content = "a=b&c +名称\n"
    waiting = POOL.submit(poll, B, "other\x02G\x02\x01h:1\x02G\x02\x02dev\x01")
    wait_until("the poll waits", lambda: waiting.running() and poll(B, "h:1\x02G\x02\x02dev\x01", 600).body == b"")
    check(nacos_rig.http(A.nacos, "POST", CONFIGS, {**name("h:1", "dev"), "content": content, "type": "properties"}).text() == "true", "POST")
    check(waiting.result(10).text() == "h%3A1%02G%02dev%01", waiting.result().text())
    found = nacos_rig.http(C.nacos, "GET", CONFIGS, name("h:1", "dev"))
    check((found.text(), found.headers["Content-MD5"], found.headers["Config-Type"]) == (content, md5(content), "properties"), found.headers)
    for data_id in ("h:2", "h:3", "g:h"):
        A.put(f"nacos/dev/G/{data_id}", "x")
    page = nacos_rig.http(C.nacos, "GET", CONFIGS, {"search": "blur", "tenant": "dev", "dataId": "h*", "pageNo": 2, "pageSize": 2}).json()
    check((page["totalCount"], page["pagesAvailable"], [row["dataId"] for row in page["pageItems"]]) == (3, 2, ["h:3"]), page)
    check(nacos_rig.http(A.nacos, "DELETE", CONFIGS, name("h:1", "dev")).text() == "true", "DELETE")
    check(poll(C, f"h:1\x02G\x02{md5(content)}\x02dev\x01").text() == "h%3A1%02G%02dev%01", "the removal")
    check(nacos_rig.http(C.nacos, "GET", CONFIGS, name("h:1", "dev")).status == 404, "GET")


def a_backup_has_the_documents_and_their_history() -> None:
    backup = A.directory.parent / "backup"
    with Client(B.nacos) as client:
        for content in ("1", "2"):
            publish(client, "saved", content, tenant="shop/public")
        flotilla("snapshot", "save", backup)
        publish(client, "saved", "3", tenant="shop/public")
        listen(client, {"saved": md5("3")}, "shop/public")
        flotilla("snapshot", "restore", backup, "--yes")
        check(next_change(client, "saved")["content"] == "2", "the restore")
    flotilla("kv", "delete", "--recurse", "shop/")
    ways = [row["by"] for row in json.loads(flotilla("config", "history", "shop/", "--json"))]
    check(ways == ["kv", "nacos", "nacos"], ways)


def a_node_that_lags_misses_no_change_and_serves_no_old_one() -> None:
    leader = CLUSTER.wait_leader()
    slow = next(node for node in CLUSTER.nodes if node is not leader)
    with Client(slow.nacos) as client:
        listen(client, {"lagging": ""})
        slow.process.send_signal(signal.SIGSTOP)
        check(all(leader.put(FOLDER + "lagging", str(number)) for number in range(200)), "not written")
        pending = POOL.submit(query, client, "lagging")
        slow.process.send_signal(signal.SIGCONT)
        check(pending.result()["content"] == "199" and next_change(client, "lagging")["content"] == "199", pending.result())


def without_a_quorum_nothing_is_reported_missing_or_outdated() -> None:
    with Client(A.nacos) as client:
        publish(client, "local", "1")
        B.kill()
        C.kill()
        wait_until("the node serves its own copy", lambda: query(client, "local").get("content") == "1" and not A.leads())
        is_error(query(client, "absent"), 500, "leader")
        check(nacos_rig.http(A.nacos, "GET", CONFIGS, name("absent")).status >= 500, "a document is reported missing over HTTP")
        check(listen(client, {"local": md5("newer")}) == [], "the client's copy is reported outdated")
        check(poll(A, f"local\x02G\x02{md5('newer')}\x01", 600).status == 500, "a poll does not send its client elsewhere")
        client.next_push("ConnectResetRequest", 30)
        B.start()
        C.start()
        client.next_push(NOTIFY, 30)
        wait_until("the client compares again", lambda: listen(client, {"local": md5("newer")}) == ["local"])
    CLUSTER.wait_settled()


def acls_apply_to_each_document() -> None:
    root = CLUSTER.enable_acls()
    token = CLUSTER.token("reader", f'key_prefix "{FOLDER}open" {{ policy = "read" }}')["SecretID"]
    with Client(A.nacos, root) as owner, Client(B.nacos, token) as reader:
        listen(reader, {"closed": "", "open": ""})
        for data_id in ("closed", "open"):
            check(publish(owner, data_id, "1")["resultCode"] == 200, "not published")
        check(reader.next_push(NOTIFY)["dataId"] == "open" and query(reader, "open")["content"] == "1", "the permitted document")
        is_error(query(reader, "closed"), 403, "key:read")
        is_error(publish(reader, "open", "2"), 403, "key:write")
        is_error(reader.request("ConfigRemoveRequest", name("open")), 403, "key:write")
    statuses = [poll(B, "open\x02G\x02\x01", token=token).status, poll(B, "closed\x02G\x02\x01", token=token).status,
                nacos_rig.http(B.nacos, "GET", CONFIGS, {"search": "blur", "accessToken": token}).status]
    check(statuses == [200, 403, 403], statuses)


CASES = [
    a_document_is_read_through_every_node_as_soon_as_it_is_published,
    the_type_is_kept_or_follows_the_extension,
    of_concurrent_conditional_publishes_only_one_succeeds,
    unsupported_and_bad_requests_change_nothing,
    each_listener_is_notified_in_its_own_spelling,
    a_client_that_has_acknowledged_but_not_read_is_reminded,
    changes_by_the_cli_are_pushed_and_recorded,
    a_release_reaches_only_the_labelled_instances,
    a_bad_item_is_reported_once_and_costs_only_itself,
    labels_and_a_malformed_batch_are_not_ignored_silently,
    a_connection_has_a_limit_of_listeners,
    http_clients_publish_poll_and_search,
    a_backup_has_the_documents_and_their_history,
    a_node_that_lags_misses_no_change_and_serves_no_old_one,
    without_a_quorum_nothing_is_reported_missing_or_outdated,
    acls_apply_to_each_document,
]
with nacos_rig.Cluster(PROGRAM) as CLUSTER:
    A, B, C = CLUSTER.nodes
    STATUS = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
POOL.shutdown(cancel_futures=True)
sys.exit(STATUS)
