#!/usr/bin/env python3
"""A node's files record how its cluster began, and whether users have written to it. origin_test.py PROGRAM."""

import json
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
from rig import Cluster, Node, check, free_ports, run_cases, wait_until  # noqa: E402


def flotilla(*args: object) -> str:
    done = subprocess.run([sys.argv[1], *map(str, args)], capture_output=True, text=True, timeout=120, check=False)
    check(done.returncode == 0, f"{args}: {done.stderr}")
    return done.stdout


def has_logged(node: Node, text: bytes) -> bool:
    return any(text in path.read_bytes() for path in node.directory.glob("wal-0*"))


def wait_newest_level(node: Node) -> None:
    wait_until("the feature level rises", lambda: node.wait_status()["level"]["level"] == released.NEWEST)


def a_new_cluster_records_its_origin() -> None:
    with Cluster(sys.argv[1], 1) as cluster:
        wait_newest_level(cluster.nodes[0])
        check(has_logged(cluster.nodes[0], b"origin.level"), "no origin is recorded")


def a_cluster_from_an_older_backup_is_not_new() -> None:
    with Cluster(sys.argv[1], 1, start=False) as cluster:
        node = cluster.nodes[0]
        _, backup, _ = released.unpack(cluster.root)
        flotilla("snapshot", "restore", backup, "--data", node.directory, "--id", 1)
        node.start()
        wait_newest_level(node)
        check(not has_logged(node, b"origin.level"), "the restored data counts as new")


def restore_error(cluster: Cluster) -> str:
    """Why an off-site restore rejects the running node. The check for user data comes first."""
    settings, key = cluster.root / "node.yaml", cluster.root / "key"
    settings.write_text(f"data: {cluster.nodes[0].directory}\n")
    key.write_text(json.dumps({"repository": str(cluster.root / "none"), "password": "unused"}))
    return subprocess.run([sys.argv[1], "offsite", "restore", key, "--config", settings, "--yes"], capture_output=True,
                          text=True, timeout=120, check=False).stderr


def what_a_node_writes_on_its_own_is_not_user_data() -> None:
    with Cluster(sys.argv[1], 1, start=False) as cluster:
        node = cluster.nodes[0]
        zookeeper = f"{node.host}:{free_ports(1)[0]}"
        node.start(zookeeper=zookeeper, zookeeper_advertise=zookeeper)
        wait_until("the node writes a znode", lambda: has_logged(node, b"/zookeeper/config"))
        check("is not managed by systemd" in restore_error(cluster), restore_error(cluster))
        node.put("key", "value")
        check("has keys, but a restore needs an empty one" in restore_error(cluster), restore_error(cluster))


if __name__ == "__main__":
    sys.exit(run_cases([a_new_cluster_records_its_origin, a_cluster_from_an_older_backup_is_not_new,
                        what_a_node_writes_on_its_own_is_not_user_data]))
