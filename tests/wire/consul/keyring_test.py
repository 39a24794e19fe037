#!/usr/bin/env python3
"""`consul keyring` replaces the key of the agents' door, at three servers and an agent.

keyring_test.py FLOTILLA: prints TAP. Standard library only.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
OLD, NEW, THIRD = (letter * 43 + "=" for letter in "AEI")
RING = "/v1/operator/keyring"


def change(at, method, key, status=200, text=""):
    answer = at.request(method, RING, {"Key": key}, timeout_s=40)
    check(answer.status == status and text in answer.text(), f"{method} {key}: {answer.status} {answer.text()}")


def shows(at, keys, primary):
    wanted = [[wan, dict.fromkeys(keys, count), {primary: count}, count] for wan, count in ((True, 3), (False, 4))]
    at.wait(f"it shows {wanted}", lambda: [[row[key] for key in ("WAN", "Keys", "PrimaryKeys", "NumNodes")] for row in at.get(RING) or []] == wanted)


def a_key_that_is_removed_opens_nothing():
    with consul_agent.Yard(PROGRAM) as yard:
        first, second, third = yard.servers("-encrypt", OLD)
        agent = yard.add("a", "-encrypt", OLD, "-join", first.serf_address()).start_and_join()
        change(first, "POST", "secret", 500, "consul keygen")
        change(first, "POST", 7, 400)
        change(first, "PUT", NEW, 500, "not in the keyring")
        change(first, "POST", NEW)
        shows(second, [OLD, NEW], OLD)
        change(second, "POST", THIRD, 500, "at most 2")
        change(second, "DELETE", OLD, 500, "primary key")
        change(third, "PUT", NEW)
        change(agent, "DELETE", OLD)
        shows(agent, [NEW], NEW)
        check(len(first.get(RING + "?local-only=true")) == 1, "the servers' list, too")
        stranger = yard.add("stranger", "-encrypt", OLD, "-join", second.serf_address()).start()
        stranger.wait("it is refused", lambda: "uses a different -encrypt key" in stranger.log())
        yard.add("b", "-encrypt", NEW, "-join", second.serf_address()).start_and_join()
        for one in (agent, third):  # their flags still have the old key
            one.kill()
        third.start().wait("it has its ring", lambda: [list(row["Keys"]) for row in third.get(RING) or []] == [[NEW]] * 2)
        check(agent.start_and_join().request("PUT", "/v1/kv/a", b"1").status == 200, "the agent is not served")
        check((agent.data / "keyring").stat().st_mode & 0o077 == 0 and NEW not in agent.log() + first.log(), "the key is shown")
        agent.kill()
        (agent.data / "keyring").write_text("4,half")
        check(agent.start().process.wait(30) == 1 and "is not a valid keyring" in agent.log(), agent.log())


if __name__ == "__main__":
    sys.exit(rig.run_cases([a_key_that_is_removed_opens_nothing]))
