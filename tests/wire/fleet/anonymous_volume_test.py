#!/usr/bin/env python3
"""Containers keep the data in their image's VOLUME, and their host names, on three machines.

Usage: anonymous_volume_test.py PROGRAM [CASE...]
"""

import json
import os
import pathlib
import shutil
import signal
import sys
import tarfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
import machines  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, Fleet, signal_shims  # noqa: E402
from rig import check, wait_until  # noqa: E402

QUICK = {"stop": {"grace": "1s", "delay": "0s"}, "rollout": AT_ONCE}
cluster = image = home = None


def flotilla(*args, code=0):
    return cluster.all[0].on(machines.PROGRAM, *args, "--timeout", "50", expected=code)


def get(path):
    answer = cluster.all[0].request("GET", f"/v1/fleet/{path}")
    return answer.json() if answer.status == 200 else {}


def volumes(service, path="/data"):
    return [one for one in get("volumes").get("anonymous_volumes", []) if (one["service"], one["path"]) == (service, path)]


def directory_of(volume):
    return next(pathlib.Path("/var/lib/flotilla-services/volumes").glob(f"*/{volume['directory']}"), None)


def write_file(name, **keys):
    file = home / f"{name}.yaml"
    file.write_text(json.dumps({"name": name, "image": image.reference, "port": 80, **QUICK, **keys}))
    return file


def deploy(name, **keys):
    return flotilla("deploy", write_file(name, **keys))


def inside(name, script):
    return cluster.all[0].on(machines.PROGRAM, "exec", name, "--", "sh", "-c", script, expected=None).strip()


def expect(name, script, output):
    wait_until(f"{script} prints {output} in {name}", lambda: inside(name, script) == output, 60, 0.1)


def an_imported_database_keeps_its_data_and_its_host_name():
    def import_and_deploy(version):
        service = {"image": image.reference, "expose": ["80"], "environment": {"VERSION": version}, "x-flotilla": {"stop": QUICK["stop"]},
                   "volumes": [{"type": "volume", "target": "/extra"}]}
        (home / "project.json").write_text(json.dumps({"name": "shop", "services": {"store": service}}))
        cluster.all[0].on("env", "-C", home, machines.PROGRAM, "import", "compose", "project.json", "--force")
        return flotilla("deploy", home / "flotilla.yaml")

    output = import_and_deploy("1")
    check("/data is kept in an anonymous volume" in output and "warning" not in output and "/tmp is" not in output, output)
    expect("store", 'echo row > "/data/$(hostname)" && echo more > /extra/file && cat /data/seed', "from the image")
    kept = 'echo $(cat "/data/$(hostname)" /extra/file; grep -c "$HOSTNAME" /etc/hosts) $VERSION $(ls /root)'
    inside("store", "touch /root/old && kill -9 $(pidof httpd)")
    expect("store", kept, "row more 1 1")
    import_and_deploy("2")
    expect("store", f"{kept}; touch /root/old", "row more 1 2")
    check("warning" not in flotilla("restart", "store"), "a restart that keeps the data warns")
    flotilla("stop", "store")
    flotilla("start", "store")
    expect("store", f"{kept}; touch /root/old", "row more 1 2")
    volume, = volumes("store")
    machine = cluster.all[volume["node_id"] - 1]
    output = flotilla("drain", volume["node"], code=1)
    check(f"store stays on {volume['node']} with the data in /data" in output, output)
    check("is in use" in flotilla("volume", "rm", volume["name"], code=1), "a volume in use is deleted")
    machine.stop(signal.SIGKILL)
    signal_shims(machine.home, signal.SIGKILL)
    machine.start("--id", machine.number, "--peers", cluster.peers)
    expect("store", kept, "row more 1 2")
    output = flotilla("remove", "store")
    check(f"as the volume {volume['name']}" in output, output)
    output = import_and_deploy("2")
    check("starts without the data that it had in /data before its removal" in output, output)
    flotilla("remove", "store")


def an_overlapping_release_gets_new_volumes_and_the_old_data_can_be_saved():
    output = deploy("web", route="/*")
    check("warning: each instance has its own data in /data" in output, output)
    expect("web", "echo upload | tee /data/file", "upload")
    (old,), (scratch,) = volumes("web"), volumes("web", "/tmp")
    output = flotilla("restart", "web")
    check("starts without the data in /data of web-1" in output, output)
    expect("web", "echo $(hostname; ls /data)", "web-2 seed")
    wait_until("the old volume is detached", lambda: any(one["detached"] for one in volumes("web")), 60, 0.1)
    check("detached" in flotilla("volume", "ls"), "the old volume is not listed")
    flotilla("volume", "backup", old["name"], home / "old.tar")
    with tarfile.open(home / "old.tar") as archive:
        check(archive.extractfile("./file").read() == b"upload\n", archive.getnames())
    flotilla("volume", "rm", old["name"])
    wait_until("the directories are deleted", lambda: not directory_of(old) and not directory_of(scratch), 60, 0.1)
    # The data of the running instance passes to the first release that stops first.
    expect("web", "echo upload | tee /data/file", "upload")
    deploy("web", route="/*", rollout={**AT_ONCE, "order": "stop-first"}, env={"VERSION": "2"})
    expect("web", "echo $VERSION $(hostname; cat /data/file)", "2 web-2 upload")
    output = deploy("web", route="/*", volumes=["uploads:/data"], container={"hostname": "Web.example"})
    check("does not mount the anonymous volume" in output, output)
    expect("web", "echo $(hostname) $(hostname -i | wc -w) $(grep -c '\tweb$' /etc/hosts)", "Web.example 1 2")
    flotilla("remove", "web")


def a_project_keeps_the_named_volume_that_an_earlier_import_made():
    deploy("wiki", volumes=["docs-wiki-extra:/extra"])
    expect("wiki", "echo page | tee /extra/file", "page")
    output = flotilla("deploy", write_file("wiki", project="docs", container={"volumes": ["/extra"]}), "--adopt", "wiki")
    check("/extra stays in the volume docs-wiki-extra" in output, output)
    expect("wiki", "echo $INSTANCE $(hostname; cat /extra/file)", "wiki-2 wiki-1 page")


def an_evicted_instance_leaves_its_data_but_not_its_temporary_files():
    deploy("full", limit={"disk": "8M"})
    expect("full", "echo row | tee /data/file", "row")
    inside("full", "head -c 9000000 /dev/urandom > /tmp/junk")
    wait_until("the instance is evicted", lambda: "evicted" in json.dumps(get("services/full")), 60, 0.1)
    flotilla("restart", "full")
    expect("full", "echo $(cat /data/file; ls /tmp)", "row")
    flotilla("remove", "full")


def an_upgrade_restarts_nothing_and_keeps_the_host_name():
    old = released.program(released.THIRD)
    if old is None:
        return released.why_missing()
    with Fleet(old, size=1) as fleet:
        node, = fleet.nodes

        def command(*args, code=0):
            return machines.run(machines.PROGRAM, *args[:2], "--addr", f"127.0.0.1:{node.http}", *args[2:], expected=code)

        keys = {**images.upload(node, image), "port": 80, "run": "exec httpd -f -h /data", "volumes": ["queues:/queues"]}
        fleet.deploy("mq", **keys)
        fleet.wait_ready("mq", 1)
        fleet.order("POST", "services/mq/restart")
        before, = fleet.wait_ready("mq", 1, lambda instance: instance["id"] == "mq-2")
        node.kill()
        node.program = machines.PROGRAM
        node.start()
        wait_until("the node has reported its version", lambda: node.status() and node.status()["level"]["known"] >= 4, 60)
        command("members", "level", "--raise")
        wait_until("the feature version is 4", lambda: node.status()["level"]["level"] >= 4, 60)
        check(fleet.wait_ready("mq", 1)[0]["pid"] == before["pid"], "the upgrade has restarted the instance")
        fleet.order("POST", "services/mq/restart")
        fleet.wait_ready("mq", 1, lambda instance: instance["id"] == "mq-3")
        check(command("exec", "mq", "--", "hostname") == "mq-2\n", "the host name has changed")
        output = command("deploy", write_file("mq", volumes=keys["volumes"], container={"hostname": "rabbit"}))
        check("this release changes the host name of mq" in output and "container.hostname: mq-2" in output, output)
        check("container.hostname: rabbit" in command("deploy", write_file("mq", volumes=keys["volumes"])), "a removed host name is not reported")
        check("a later deployment changes the host name of mq" in command("remove", "mq"), "the removal does not warn")
    return None


CASES = [an_imported_database_keeps_its_data_and_its_host_name, an_overlapping_release_gets_new_volumes_and_the_old_data_can_be_saved,
         a_project_keeps_the_named_volume_that_an_earlier_import_made, an_evicted_instance_leaves_its_data_but_not_its_temporary_files,
         an_upgrade_restarts_nothing_and_keeps_the_host_name]


def main():
    global cluster, image, home
    if os.geteuid() != 0 or not all(map(shutil.which, ["runc", "catatonit", "bsdtar", "nft", "busybox", "skopeo"])):
        return rig.skip_all("containers need root, runc, catatonit, bsdtar, nft, busybox and skopeo")
    if machines.INSIDE not in os.environ:
        return machines.run_cases(CASES)
    with machines.Machines(3) as cluster:
        home = pathlib.Path(cluster.root)
        layer = images.Layer().directory("/data").file("/data/seed", b"from the image\n")
        image = images.write(home / "images", [images.busybox(), layer], Cmd=["httpd", "-f", "-h", "/data"], Volumes={"/data/": {}, "/tmp": {}})
        cluster.found()
        try:
            return machines.run_cases(CASES)
        finally:
            known = get("volumes")
            for machine in cluster.all:
                machine.stop()
            while signal_shims(home, signal.SIGTERM):
                pass
            for volume in known.get("volumes", []) + known.get("anonymous_volumes", []):
                shutil.rmtree(directory_of(volume) or home / "none", ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
