#!/usr/bin/env python3
"""The restore of a stream outlasts an upload that stores nothing for over 30 s. Usage: slow_restore_drill.py PROGRAM."""

import json
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

# The stream REAL of nats-server 2.15.0, with one consumer and three messages.
ARCHIVE = (pathlib.Path(__file__).resolve().parents[2] / "fuzz/corpus/nats_archive/nats-server-2.15").read_bytes()
SLOW_BYTES = 40


def a_restore_may_begin_slowly() -> None:
    with nats_rig.Cluster(str(pathlib.Path(sys.argv[1]).resolve())) as cluster:
        cluster.wait_ready()
        cluster.wait_balanced()
        with nats_rig.Link(cluster.nodes[0].nats) as link:
            subject = nats_rig.api(link, "STREAM.RESTORE.REAL", {"config": {"name": "REAL"}})["deliver_subject"]
            for at in range(SLOW_BYTES):
                response = link.request(subject, ARCHIVE[at:at + 1]).data
                check(not response, response)
                time.sleep(1)
            link.request(subject, ARCHIVE[SLOW_BYTES:])
            check(json.loads(link.request(subject).data)["state"]["messages"] == 3, "the stream lacks messages")


if __name__ == "__main__":
    sys.exit(rig.run_cases([a_restore_may_begin_slowly]))
