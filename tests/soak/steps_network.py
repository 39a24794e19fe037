"""Steps that restrict the network of a service."""

import json
import select
import socket

import images
from production import VISITOR
from soak_turn import Turn, succeeded_or_says
from soak_world import require


def internal_container(turn: Turn) -> None:
    """Two containers keep sending datagrams to a host outside the cluster. Only those of the ordinary container may arrive."""
    world, name = turn.world, f"vault-{turn.step.number}"
    image = images.write(world.logs / "images", [images.busybox()]).reference

    def sender(receiver: socket.socket, is_internal: bool) -> dict[str, object]:
        send = f"while :; do timeout 1 nslookup soak.example {VISITOR}:{receiver.getsockname()[1]} >/dev/null 2>&1; sleep 0.2; done"
        return {"image": image, "run": f'({send}) & echo {name} >/tmp/index.html; exec httpd -f -p 80 -h /tmp', "port": 80,
                "container": {"internal": is_internal}, "stop": {"grace": "0s"}, "rollout": {"healthy": "0s", "watch": "off"}}

    with socket.socket(type=socket.SOCK_DGRAM) as forbidden, socket.socket(type=socket.SOCK_DGRAM) as allowed:
        for receiver in forbidden, allowed:
            receiver.bind((VISITOR, 0))
        file = {"edition": 2, "project": name, "services": {"inner": sender(forbidden, True), "outer": sender(allowed, False)}}
        turn.repeat("deploy", "-", "--force", given=json.dumps(file))
        for caller, callee in ("inner", "outer"), ("outer", "inner"):
            turn.repeat("exec", "--project", name, caller, "--", "timeout", "10", "wget", "-qO-", f"http://{callee}/")
        world.eventually(5, lambda: not select.select([allowed], [], [], 0)[0] and "the ordinary container does not reach the outside")
        turn.repeat("remove", "--project", name, accept=succeeded_or_says("no such"))
        require(4, not select.select([forbidden], [], [], 0)[0], f"the internal container of {name} has reached the outside")
