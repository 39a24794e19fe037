#!/usr/bin/env python3
"""Imported Compose projects whose services share volumes, on three machines. shared_volumes_test.py PROGRAM [CASE...]."""

import concurrent.futures
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from fleet_rig import VOLUMES, signal_shims  # noqa: E402
from machines import PROGRAM, Machines  # noqa: E402
from rig import check, wait_until  # noqa: E402

QUICK = {"rollout": {"healthy": "100ms", "steps": "none", "watch": "off"}}
IDLE = ["sleep", "999"]
cluster = image = None


def flotilla(*args, code=0):
    done = subprocess.run(["nsenter", "-t", str(cluster.all[0].holder.pid), "-n", PROGRAM, *args], cwd=cluster.root, text=True, timeout=240,
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    check(done.returncode == code, f"{args}: {done.returncode} {done.stdout}")
    return done.stdout


def mount(source, target, read_only=False, **options):
    return {"type": "volume", "source": source, "target": target, "read_only": read_only, "volume": options}


def deploy(project, code=0, **services):
    for service in services.values():
        service.update({"image": image.reference, "x-flotilla": {**QUICK, **service.get("x-flotilla", {})}})
    names = {entry["source"] for service in services.values() for entry in service.get("volumes", [])}
    config = {"name": project, "services": services, "volumes": {name: {"name": f"{project}_{name}"} for name in names}}
    pathlib.Path(cluster.root, "project.json").write_text(json.dumps(config))
    flotilla("import", "compose", "--force", "project.json")
    return flotilla("deploy", code=code)


def worker(*volumes, **keys):
    return {"command": IDLE, "volumes": list(volumes), "x-flotilla": {"listen": "none", **keys}}


def shell(service, script):
    return flotilla("exec", service, "--", "sh", "-c", script).split()


def nodes_of_volumes(project):
    return {volume["node"] for volume in cluster.all[0].request("GET", "/v1/fleet/volumes").json()["volumes"] if volume["name"].startswith(project)}


def connected_services_and_jobs_share_the_node_that_the_last_one_needs():
    started = {"condition": "service_started"}
    services = {
        "one": worker(mount("a", "/a")),
        "two": worker(mount("c", "/c")),
        "fill": {"command": ["touch", "/a/done"], "volumes": [mount("a", "/a"), mount("b", "/b")], "depends_on": {"one": started, "two": started}},
        "last": {**worker(mount("b", "/b"), mount("c", "/c"), place={"require": ["node=n3"]}),
                 "depends_on": {"fill": {"condition": "service_completed_successfully"}}}}
    deploy("chain", **services)
    check(nodes_of_volumes("chain") == {"n3"}, nodes_of_volumes("chain"))

    apart = worker(mount("d", "/d"), place={"require": ["node=n1"]})
    check("one: no changes" in deploy("chain", one=services["one"], apart=apart), "a change of the group made a release")
    text = deploy("chain", code=1, one=services["one"], both=worker(mount("a", "/a"), mount("d", "/d")))
    check("flotilla volume move chain-d n3" in text, text)


def a_sidecar_connects_its_volumes_to_those_of_its_service():
    deploy("side", main={"command": ["httpd", "-f"], "expose": ["80"], "volumes": [mount("a", "/a")], "x-flotilla": {"place": {"require": ["node=n2"]}}},
           beside={**worker(mount("b", "/b")), "network_mode": "service:main", "depends_on": {"third": {"condition": "service_started"}}},
           third=worker(mount("b", "/b")))
    check(nodes_of_volumes("side") == {"n2"}, nodes_of_volumes("side"))


def the_order_auto_stops_first_on_a_volume_that_may_hold_a_database():
    deploy("auto", store={"command": ["httpd", "-f"], "expose": ["80"], "volumes": [mount("state", "/state")],
                          "x-flotilla": {"rollout": {**QUICK["rollout"], "order": "auto"}}})
    check("one instance at most" in flotilla("scale", "store", "2", code=1), "two instances can share the volume")


def mounts_are_read_only_partial_repeated_or_empty():
    deploy("parts", writer=worker(mount("v", "/part", subpath="inner"), mount("v", "/seed"), mount("v", "/view", True),
                                  mount("v", "/other", subpath="new/dir"), mount("v", "/file", subpath="inner/first"),
                                  mount("empty", "/skipped", nocopy=True)))
    found = shell("writer", "echo second >/part/second; cat /file /view/inner/second /seed/new/dir/own; ls /skipped; touch /skipped/a;"
                            "touch /view/a 2>/dev/null || echo refused; ln -s ../../../.. /seed/up; ln -s inner /seed/within")
    check(found == ["first", "second", "own", "refused"], found)
    deploy("parts", linked=worker(mount("v", "/a", True, subpath="within")))
    check(shell("linked", "cat /a/first; touch /a/b 2>/dev/null || echo refused") == ["first", "refused"], "a link within the volume")
    text = deploy("parts", code=1, outside=worker(mount("v", "/a", subpath="up")))
    check("the subpath up leads out of its volume" in text, text)


def a_server_with_uploads_overlaps_and_its_scheduler_does_not():
    def release(version, **more):
        # The scheduler takes its time to stop, and notes if its predecessor has not finished.
        tick = ("mkdir /media/running || touch /media/twice; trap 'sleep 0.5; rmdir /media/running; exit' TERM;"
                f"touch /media/started-{version}; sleep 999 & wait")
        deploy("shop", beat={"command": ["sh", "-c", tick], "volumes": [mount("media", "/media")], "x-flotilla": {"listen": "none"}},
               web={"command": ["httpd", "-f", "-h", "/seed"], "expose": ["80"], "environment": {"VERSION": version},
                    "volumes": [mount("media", "/media"), mount("static", "/seed")], **more})
        wait_until("the scheduler has started", lambda: f"started-{version}" in shell("web", "ls /media"))

    def request():
        return cluster.all[0].request("GET", "/inner/first", port=8080, headers=["X-Service: web"]).status

    def send_requests(stop):
        statuses = {request()}
        while not stop.wait(0.01):
            statuses.add(request())
        return statuses

    release("1")
    wait_until("the gateway knows the server", lambda: request() == 200)
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        statuses = pool.submit(send_requests, stop)
        try:
            release("2", scale=2)
        finally:
            stop.set()
    check(statuses.result() == {200}, statuses.result())
    instances = cluster.all[0].request("GET", "/v1/fleet/services/web").json()["instances"]
    check([one["node"] for one in instances if one["release"] == 2] == [*nodes_of_volumes("shop")] * 2, instances)
    check("twice" not in shell("web", "ls /media"), "two schedulers ran")


CASES = [connected_services_and_jobs_share_the_node_that_the_last_one_needs, mounts_are_read_only_partial_repeated_or_empty,
         a_server_with_uploads_overlaps_and_its_scheduler_does_not, a_sidecar_connects_its_volumes_to_those_of_its_service,
         the_order_auto_stops_first_on_a_volume_that_may_hold_a_database]


def end_services():
    """Instances outlive their servers, and volumes are outside the test's directory."""
    answer = cluster.all[0].request("GET", "/v1/fleet/volumes?stale")
    for machine in cluster.all:
        machine.stop(signal.SIGKILL)
    while signal_shims(cluster.root, signal.SIGTERM):
        pass
    for volume in answer.json()["volumes"] if answer.status == 200 else []:
        for path in VOLUMES.glob(f"*/{volume['directory']}") if volume["directory"] else []:
            shutil.rmtree(path)


def main():
    global cluster, image
    if os.geteuid() != 0 or not all(map(shutil.which, ["runc", "catatonit", "bsdtar", "nft", "busybox", "skopeo"])):
        return rig.skip_all("containers need root, runc, catatonit, bsdtar, nft, busybox and skopeo")
    if machines.INSIDE not in os.environ:
        return machines.run_cases(CASES)
    with Machines(3) as cluster:
        pathlib.Path(cluster.root).chmod(0o755)
        files = images.Layer().file("/seed/inner/first", "first\n").file("/other/own", "own\n").file("/skipped/file")
        image = images.write(pathlib.Path(cluster.root, "images"), [images.busybox(), files])
        cluster.found()
        try:
            return machines.run_cases(CASES)
        finally:
            end_services()


if __name__ == "__main__":
    sys.exit(main())
