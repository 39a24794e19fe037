#!/usr/bin/env python3
"""The limits of ZooKeeper's protocol, and of the configuration that is shared with Consul KV.

zookeeper_limits_test.py FLOTILLA [CASE...]: prints TAP.
"""

import contextlib
import json
import pathlib
import struct
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import jute  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
import zookeeper_rig  # noqa: E402
from assertions import equal  # noqa: E402
from limit_checks import check_boundaries  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
BAD_ARGUMENTS, NO_NODE, INVALID_ACL, AUTH_FAILED = -8, -101, -114, -115


@contextlib.contextmanager
def session() -> Iterator[jute.Link]:
    with contextlib.closing(jute.Link(NODE.zookeeper, limit_s=60)) as link:
        link.connect()
        yield link


def wait_logged(text: str) -> None:
    wait_until(f"the log has {text}", lambda: text in NODE.log())


def request(method: str, path: str, body: object = None) -> rig.Answer:
    return rig.ask(NODE.http, method, f"/v1/{path}", None if body is None else json.dumps(body))


def release(prefix: str, keys: int = 1) -> rig.Answer:
    names = [f"k{i}" for i in range(keys)]
    equal(request("PUT", f"flotilla/config/values/{prefix}/", {"values": dict.fromkeys(names, "old")}).status, 200)
    return request("PUT", f"flotilla/config/releases/{prefix}/", {"label": "canary", "values": dict.fromkeys(names, "new")})


def releases() -> list[dict[str, Any]]:
    return request("GET", "flotilla/config").json()["releases"]


def an_acl_has_entries_up_to_the_limit() -> None:
    most = limits.value("TREE_ACLS_MAX")
    with session() as link:
        equal([link.call("create", f"/acl{n}", b"", [(31, "digest", f"user{i}:hash") for i in range(n)], 0).error for n in (most, most + 1)],
             [0, INVALID_ACL])
    wait_logged(f'limit={most} of="entries per ACL"')


def acl_of_size(size: int) -> list[tuple[int, str, str]]:
    """An entry with an identity of 128 bytes or more is stored with 10 more bytes."""
    sizes = [1000] * (size // 1000 - 1) + [500, 500 + size % 1000]
    return [(31, "digest", f"user{i}:".ljust(n - 10, "h")) for i, n in enumerate(sizes)]


def the_log_names_the_size_limits_of_an_acl_in_a_multi() -> None:
    for most, acl, unit in ((limits.value("TREE_ACL_BYTES_MAX"), acl_of_size, "bytes per ACL"),
                            (limits.value("TREE_ID_MAX"), lambda n: [(31, "digest", "user:".ljust(n, "h"))], "bytes per identity")):
        with session() as link:
            link.call("multi", [("create", f"/multi{most}", b"", acl(most), 0)])
            equal(link.call("exists", f"/multi{most}", False).error, 0)
            check(unit not in NODE.log(), NODE.log())
            link.call("multi", [("create", "/refused", b"", acl(most + 1), 0)])
            equal(link.call("exists", "/refused", False).error, NO_NODE)
        wait_logged(f'limit={most} of="{unit}')


def a_client_has_identities_up_to_the_limit() -> None:
    most = limits.value("ZK_IDS_MAX")
    with session() as link:
        equal({link.call("auth", 0, "digest", b"user%d:secret" % i).error for i in range(most - 1)}, {0})
        equal(link.call("create", "/owned", b"", [(31, "auth", "")], 0).error, 0)
        equal(len(link.call("get_acl", "/owned").body[0]), most - 1)
        equal(link.call("auth", 0, "digest", b"surplus:secret").error, AUTH_FAILED)
    wait_logged(f'limit={most} of="identities')


def a_connection_has_watches_up_to_the_limit() -> None:
    most = limits.value("ZK_CONN_WATCHES_MAX")
    paths = [f"/w{i}" for i in range(most - 1)]
    with session() as link:
        for at in range(0, len(paths), 50_000):
            equal(link.call("set_watches", 0, [], paths[at:at + 50_000], []).error, 0)
        equal([link.call("exists", path, True).error for path in ("/last", "/surplus")], [NO_NODE, BAD_ARGUMENTS])
    wait_logged(f'limit={most} of="watches')


def the_log_names_other_limits_that_a_client_exceeds() -> None:
    with session() as link:
        path, frame = limits.value("TREE_PATH_MAX"), limits.value("JUTE_FRAME_MAX")
        equal([link.call("create", "/".ljust(n, "p"), b"", jute.OPEN, 0).error for n in (path, path + 1)], [0, BAD_ARGUMENTS])
        wait_logged(f'limit={path} of="bytes per path"')
        check("shared prefix" not in NODE.log(), NODE.log())
        depth = limits.value("TREE_QUOTA_DEPTH_MAX")
        for n in (depth, depth + 1):
            check("with a quota" not in NODE.log(), NODE.log())
            link.call("create", "/zookeeper/quota" + "/d" * n + "/zookeeper_limits", b"count=1,bytes=-1", jute.OPEN, 0)
        wait_logged(f'limit={depth} of="components in a path with a quota')
        overhead = 8 + len(jute.put_body(("create", "/large", b"", jute.OPEN, 0)))
        equal(link.call("create", "/large", bytes(frame - overhead), jute.OPEN, 0).error, 0)
        link.send(struct.pack(">i", frame + 1))
        equal(link.hear(), None)
        wait_logged(f'limit={frame} of="bytes per request"')


def a_multi_read_has_results_up_to_the_limit() -> None:
    most, parts = limits.value("ZK_MULTI_READ_MAX"), 32
    overhead = 9 + 4 + 68  # of one result: its header, the length of the data, and the stat
    size = most // parts - overhead
    with session() as link:
        for path, length in (("/part", size), ("/longer", size + 1)):
            equal(link.call("create", path, bytes(length), jute.OPEN, 0).error, 0)
        reads = [("get", "/part", False)] * parts
        at = link.call("multi_read", [*reads, reads[0]])
        equal((at.error, len(at.body[0])), (0, parts + 1))
        equal(link.call("multi_read", [("get", "/longer", False), *reads]).error, BAD_ARGUMENTS)
    wait_logged(f'limit={most} of="bytes per multiRead response"')


def a_list_of_watches_that_is_too_long_is_an_error() -> None:
    with contextlib.ExitStack() as stack:
        for _ in range(5):
            link = stack.enter_context(session())
            equal({link.call("exists", f"/{i}".ljust(60_000, "p"), True).error for i in range(230)}, {NO_NODE})
        error = rig.ask(NODE.http, "GET", "/commands/watches").json()["error"]
        check("64 MiB" in (error or ""), f"{error}")


def a_command_takes_servers_up_to_the_limit() -> None:
    most = limits.value("KEEPER_SERVERS_MAX")
    at, past = (subprocess.run([PROGRAM, "zk", "ls", "/", "--zookeeper", ",".join([f"127.0.0.1:{NODE.zookeeper}"] * n)],
                               capture_output=True, text=True) for n in (most, most + 1))
    check(at.returncode == 0 and past.returncode != 0 and f"at most {most} servers" in past.stderr, at.stderr + past.stderr)


def shared_configuration_is_accepted_up_to_each_limit() -> None:
    check_boundaries({"SHARED_CONFIG_PREFIX_MAX": lambda n: request("PUT", f"flotilla/config/shares/{'p' * (n - 1)}/")})
    equal(request("DELETE", "flotilla/config/shares/" + request("GET", "flotilla/config").json()["shares"][0]["prefix"]).status, 200)
    for i in range(1, limits.value("SHARED_CONFIG_PREFIXES_MAX")):
        equal(request("PUT", f"flotilla/config/shares/c{i}/").status, 200)
    for i in range(1, limits.value("SHARED_CONFIG_RELEASES_MAX")):
        equal(release(f"c1/r{i}").status, 200)
    check_boundaries({
        "SHARED_CONFIG_PREFIXES_MAX": lambda n: request("PUT", f"flotilla/config/shares/c{n}/"),
        "SHARED_CONFIG_STEP_KEYS": lambda n: request("PUT", "flotilla/config/values/c2/", {"values": {f"k{i}": "v" for i in range(n)}}),
        "SHARED_CONFIG_RELEASES_MAX": lambda n: release(f"c1/r{n}"),
        "SHARED_CONFIG_RELEASE_KEYS": lambda n: release("c1/r1", n),
    })
    for one in releases():
        equal(request("DELETE", f"flotilla/config/releases/{one['prefix']}").status, 200)


def the_log_names_the_limit_of_a_shared_znode() -> None:
    most = limits.value("KV_VALUE_MAX")
    equal(request("PUT", "flotilla/config/shares/c1/").status, 200)
    with session() as link:
        link.call("create", "/c1", b"", jute.OPEN, 0)
        equal([link.call("create", f"/c1/{n}", bytes(n), jute.OPEN, 0).error for n in (most, most + 1)], [0, BAD_ARGUMENTS])
    wait_logged(f'limit={most} of="bytes per znode under a shared prefix')


def the_history_lists_as_many_versions_as_requested() -> None:
    equal(request("PUT", "flotilla/config/shares/c1/").status, 200)
    with session() as link:
        link.call("create", "/c1", b"", jute.OPEN, 0)
        link.ask([("create", f"/c1/h{i}", b"v", jute.OPEN, 0) for i in range(1100)])
        equal({link.hear().error for _ in range(1100)}, {0})
    equal(len(request("GET", "flotilla/config/history/c1/?limit=1100").json()["versions"]), 1100)


def readers_of_a_release_beyond_the_limit_are_logged() -> None:
    def register(numbers: range) -> None:
        operations = [{"Service": {"Verb": "set", "Node": "canaries", "Service": {
            "ID": f"i{i}", "Service": "web", "Address": f"198.18.{i // 250}.{i % 250 + 1}", "Tags": ["canary"]}}} for i in numbers]
        for at in range(0, len(operations), 128):
            equal(request("PUT", "txn", operations[at:at + 128]).status, 200)

    most = limits.value("SHARED_CONFIG_READERS_MAX")
    equal(request("PUT", "catalog/register", {"Node": "canaries", "Address": "127.0.0.1"}).status, 200)
    register(range(most))
    equal((request("PUT", "flotilla/config/shares/c1/").status, release("c1/wide").status), (200, 200))
    wait_until("every address is a reader", lambda: [len(one.get("readers") or []) for one in releases()] == [most])
    check("config_readers_omitted" not in NODE.log(), NODE.log())
    register(range(most, most + 1))
    wait_logged(f"config_readers_omitted prefix=c1/wide/ limit={most}")


CASES = [an_acl_has_entries_up_to_the_limit, the_log_names_the_size_limits_of_an_acl_in_a_multi,
         a_client_has_identities_up_to_the_limit, a_connection_has_watches_up_to_the_limit,
         the_log_names_other_limits_that_a_client_exceeds, a_list_of_watches_that_is_too_long_is_an_error,
         a_multi_read_has_results_up_to_the_limit,
         a_command_takes_servers_up_to_the_limit, shared_configuration_is_accepted_up_to_each_limit,
         the_log_names_the_limit_of_a_shared_znode, the_history_lists_as_many_versions_as_requested,
         readers_of_a_release_beyond_the_limit_are_logged]

if __name__ == "__main__":
    with zookeeper_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        NODE = cluster.nodes[0]
        NODE.more["zookeeper-words"] = "*"
        cluster.start()
        sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
