#!/usr/bin/env python3
"""A service with backup.scratch reaches neither the network nor the real service, and leaves no data behind.

Usage: scratch_test.py PROGRAM. Needs root.
"""

import json
import os
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
from machines import Machines, run_cases  # noqa: E402
from offsite_rig import Site, deploy, expect  # noqa: E402
from rig import check, skip_all, wait_until  # noqa: E402

SCRATCH = {"name": "copy", "listen": "none", "backup": {"scratch": True}, "restart": {"when": "never"}, "stop": {"grace": "1s"}}
LISTENER = """import socket, time
server = socket.socket(socket.AF_UNIX)
server.bind("/var/lib/shared/socket")
server.listen()
time.sleep(9999)
"""
CALLER = """import socket
for family, address in (socket.AF_INET, ("127.0.0.1", 8500)), (socket.AF_UNIX, "/var/lib/shared/socket"):
    print("blocked" if socket.socket(family).connect_ex(address) else "connected")
with socket.create_server(("127.0.0.1", 8500)) as own:
    print("loopback", socket.socket().connect_ex(own.getsockname()))
"""


def await_leader(site: Site) -> None:
    wait_until("the node leads", lambda: site.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)


def remove_copy(site: Site) -> None:
    check(list(site.lib.glob("flotilla-services/*/volume-0")), "the copy has no temporary volume")
    site.flotilla("remove copy")
    wait_until("the copy's data is gone", lambda: not list(site.lib.glob("flotilla-services/*/volume-0")), 60, 0.1)


def a_scratch_process_reaches_only_itself() -> None:
    with Machines(1, kind=Site) as machines:
        site = machines.all[0]
        await_leader(site)
        site.sh("mkdir -m 777 ../shared")
        deploy(site, name="db", listen="none", volumes=["rows"], env={"CODE": LISTENER}, health={"ready": {"run": "test -S /var/lib/shared/socket"}},
               run='umask 0; echo real >"$VOLUME_ROWS/file"; exec /usr/bin/python3 -c "$CODE"')
        deploy(site, **SCRATCH, volumes=["rows"], run="exec sleep 9999")
        check(site.flotilla("exec db -- /usr/bin/python3 -", None, CALLER).startswith("connected\nconnected\n"), "the real service is cut off")
        found = site.flotilla("exec copy -- /usr/bin/python3 -", given=CALLER)
        check(found == "blocked\nblocked\nloopback 0\n", found)
        expect(site.flotilla("exec copy -- touch /var/lib/shared/file", 1), "Read-only file system")
        found = site.flotilla("""exec copy -- sh -c 'touch $VOLUME_ROWS/own /tmp/own && ls $VOLUME_ROWS && echo $HOST'""")
        check(found == "own\n127.0.0.1\n", found)
        volume, = site.api("/v1/fleet/volumes")["volumes"]
        check([user["name"] for user in volume["services"]] == ["db"], volume)
        remove_copy(site)

        (site.lib / "home/large.json").write_text(json.dumps({**SCRATCH, "name": "large", "volumes": ["rows"], "run": "sleep 9999",
                                                              "limit": {"disk": "900000GiB"}}))
        expect(site.flotilla("deploy large.json", 1), "not enough disk space")


def a_scratch_container_has_only_a_loopback_interface() -> str | None:
    if not all(map(shutil.which, ["runc", "catatonit", "bsdtar", "nft", "busybox", "skopeo"])):
        return "containers need runc, catatonit, bsdtar, nft, busybox and skopeo"
    with Machines(1, kind=Site) as machines:
        site = machines.all[0]
        shutil.copytree("/etc/containers", site.etc / "containers")
        images.write(site.lib / "home/image", [images.busybox()], Cmd=["sleep", "9999"], Volumes={"/other": {}}, ExposedPorts={"5432/tcp": {}})
        await_leader(site)
        deploy(site, **SCRATCH, image="oci:image:latest", volumes=["rows:/data"])
        found = site.flotilla("""exec copy -- sh -c 'touch /data/own $STATE_DIRECTORY/own && echo $PORT && grep -o "[a-z0-9]*:" /proc/net/dev'""")
        check(found.startswith("5432\nlo:\n") and "eth" not in found, found)
        listing = site.api("/v1/fleet/volumes")
        check(not listing["volumes"] and not listing.get("anonymous_volumes"), listing)
        remove_copy(site)
    return None


if __name__ == "__main__":
    sys.exit(skip_all("needs root") if os.geteuid() != 0 else
             run_cases([a_scratch_process_reaches_only_itself, a_scratch_container_has_only_a_loopback_interface]))
