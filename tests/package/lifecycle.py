#!/usr/bin/env python3
"""The life of the package on a clean machine with systemd, from its installation to its purge. Each case goes on where the last ended.

lifecycle.py BEFORE.deb PACKAGE.deb [RELEASED PROGRAM]: prints TAP. It changes the machine: tests/package/check runs it in one of its own.
"""

import hashlib
import http.client
import itertools
import os
import pathlib
import pwd
import re
import shlex
import shutil
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import images  # noqa: E402
import manual  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

BEFORE, PACKAGE, *RELEASED = sys.argv[1:]
KERNEL_ONLY = bool(os.environ.get("KERNEL_ONLY"))
API, GATEWAY = 8500, 8080
CONFIG, BACKUPS = pathlib.Path("/etc/flotilla/flotilla.yaml"), pathlib.Path("/var/backups/flotilla")
CGROUP = pathlib.Path("/sys/fs/cgroup/system.slice/flotilla.service")
WORK = pathlib.Path("/run/life")
# What the machine itself writes about any package, user or unit.
BOOKKEEPING = ("/proc", "/sys", "/run", "/dev/pts", "/packages", "/source", "/var/log", "/var/cache", "/var/lib/dpkg", "/var/lib/apt",
               "/etc/passwd-", "/etc/group-", "/etc/shadow-", "/etc/gshadow-", "/etc/subuid-", "/etc/subgid-", "/etc/.pwd.lock",
               "/var/lib/systemd/timers", "/tmp/systemd-private", "/var/tmp/systemd-private")
known = {}


def sh(command, code=0):
    done = subprocess.run(command, shell=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600, cwd=WORK,
                          stdin=subprocess.DEVNULL, env={**os.environ, "DEBIAN_FRONTEND": "noninteractive"})
    check(code is None or done.returncode == code, f"{command}: exit status {done.returncode}, not {code}: {done.stdout[-3000:]}")
    return done.stdout


def says(text, *args):
    for word in args:
        check(word in text, f"\"{word}\" is not in: {text[-3000:]}")


def wait(what, condition):
    def holds():
        try:
            return condition()
        except (OSError, http.client.HTTPException):
            return False
    return rig.wait_until(what, holds, limit_s=120, pause_s=0.2)


def tree():
    """Every path, and of those in /etc what they hold."""
    found = {}
    for directory, directories, files in os.walk("/"):
        directories[:] = [name for name in directories if not os.path.join(directory, name).startswith(BOOKKEEPING)]
        for path in (pathlib.Path(directory, name) for name in directories + files):
            if not str(path).startswith(BOOKKEEPING):
                found[str(path)] = str(path).startswith("/etc/") and path.is_file() and hashlib.sha256(path.read_bytes()).digest()
    return found


def server():
    return int(sh("systemctl show --property=MainPID --value flotilla"))


def instances():
    return sorted(sh("pgrep -f '^python3 -u hello.py'", code=None).split())


def wait_served():
    wait("the service answers", lambda: rig.ask(GATEWAY, "GET", "/hello").status == 200)


def deploy(name, text, verb="deploy"):
    (WORK / f"{name}.yaml").write_text(f"name: {name}\n{text}")
    return sh(f"flotilla {verb} {name}.yaml --timeout 120")


def the_installation_starts_a_node_and_says_what_comes_next():
    sh(f"apt-get satisfy -y \"$(dpkg-deb --field {PACKAGE} Depends)\" && useradd --system guest")
    known["tree"] = tree()
    says(sh(f"apt-get install -y {PACKAGE if KERNEL_ONLY else BEFORE}"), "http://127.0.0.1:8500/ui", "sudo flotilla deploy")
    says(sh("sudo -u ann flotilla status"), "1 of 1 nodes reachable")
    check(os.stat(f"/proc/{server()}").st_uid == pwd.getpwnam("flotilla").pw_uid, "the server has given root away")
    listening = sh("ss -Hlntup").splitlines()
    check(all("127.0.0.1:" in line for line in listening if "flotilla" in line), listening)


def secrets_work_at_once() -> None:
    says(sh("echo first | flotilla secret set early"), "version 1")
    sh("flotilla secret remove early --yes")


def a_node_without_a_secret_gets_one_by_its_advice_or_by_an_upgrade() -> None:
    for command in ("flotilla secret init", f"apt-get install -y --reinstall {PACKAGE}"):
        sh(f"sed -i /^secret-file/d {CONFIG} && rm /etc/flotilla/secret && systemctl reload flotilla")
        says(sh("echo first | flotilla secret set early", code=1), "flotilla cluster secret init")
        sh(command)
        secrets_work_at_once()
    before = server(), sh("cat /etc/flotilla/secret")
    sh("flotilla secret init")
    check((server(), sh("cat /etc/flotilla/secret")) == before, "a second call changes the node")


def an_admins_first_deploy_says_how_it_works():
    command = "flotilla deploy /usr/share/flotilla/examples/fleet/hello"
    says(sh(f"sudo -u ann {command}", code=1), "as root")
    says(sh(f"sudo -u ann sudo {command} --timeout 120"), "is stable")
    wait_served()


def an_upgrade_under_load_fails_no_request_and_loses_no_write():
    done, failures, written, served = threading.Event(), [], [], []

    def request(keeps):
        connection = http.client.HTTPConnection("127.0.0.1", GATEWAY, timeout=60)
        while not done.is_set():
            try:
                connection.request("GET", "/hello")
                answer = connection.getresponse()
                (served if answer.status == 200 else failures).append(answer.read())
            except (OSError, http.client.HTTPException) as error:
                failures.append(f"gateway: {error!r}")
                connection.close()
            if not keeps:
                connection.close()

    def write(name):
        for key in (f"load/{name}/{number}" for number in itertools.takewhile(lambda _: not done.is_set(), itertools.count())):
            try:
                answer = rig.ask(API, "PUT", f"/v1/kv/{key}", "1", timeout_s=60)
                written.append(key) if answer.status == 200 else failures.append(f"{key}: {answer.text()}")
            except (OSError, http.client.HTTPException) as error:
                failures.append(f"{key}: {error!r}")

    def some_more():
        counts = len(served) + 200, len(written) + 50
        wait("load", lambda: len(served) > counts[0] and len(written) > counts[1])

    threads = [threading.Thread(target=target, args=[word]) for target, word in ((request, True), (request, False), (write, "a"), (write, "b"))]
    before = server(), instances()
    try:
        for thread in threads:
            thread.start()
        some_more()
        output = sh(f"apt-get install -y {PACKAGE}")
        some_more()
    finally:
        done.set()
        for thread in threads:
            thread.join()
    print(f"# {len(served)} requests and {len(written)} writes; {len(failures)} failed")
    check(not failures, failures[:10])
    check("FAILED" not in output and server() != before[0] and os.path.samefile(f"/proc/{server()}/exe", "/usr/bin/flotilla"), output)
    check(instances() == before[1], "the instances have run on")
    check(set(written) <= set(rig.ask(API, "GET", "/v1/kv/load/?keys&consistent").json()), "a write is lost")
    known["key"] = written[-1]


def the_console_the_pages_and_the_demo_are_there():
    says(rig.ask(API, "GET", "/ui/").text(), "<html")
    says(sh("man -w flotilla flotilla-backups flotilla.yaml"), "flotilla-backups.1")
    says(sh("bash -c '. /usr/share/bash-completion/bash_completion; _completion_loader flotilla; complete -p flotilla'"), "flotilla")
    sh("ls /usr/share/zsh/vendor-completions/_flotilla /usr/share/fish/vendor_completions.d/flotilla.fish /usr/share/flotilla/demo/hello.yaml")
    complaints = sh("systemd-analyze verify flotilla.service flotilla-backup.timer")
    check(not complaints, complaints)
    for unit, tenths in (("flotilla", 59), ("flotilla-backup", 15)):
        print("#", sh(f"LANG=C systemd-analyze security --threshold={tenths} {unit}.service").splitlines()[-1])


def the_example_of_the_readme_works_with_the_package():
    # The README has a cluster and a checkout; this machine has one node and the package's examples.
    commands = [re.sub("^flotilla deploy", "sudo flotilla deploy", step.command).replace(":8080/", f":{GATEWAY}/")
                for step in manual.steps("README.md", "Trying it on one machine")]
    script = "\n".join(["cd /usr/share/flotilla || exit", *commands])
    says(sh(f"sudo -u ann bash -c {shlex.quote(script)}"), "release 1 is stable", "has stored note 1")
    sh("flotilla remove notes")


def services_outlive_a_restart_and_a_crash_of_the_server():
    with CONFIG.open("a") as config:
        config.write("run-as: guest\n")
    before = instances()
    for command in ("systemctl restart flotilla", "kill -KILL $(cat /var/lib/flotilla/flotilla.pid)"):
        last = server()
        sh(command)
        wait("another server", lambda: server() not in (0, last))
        wait_served()
    check(instances() == before, "the instances have run on")
    sh("for step in add drop; do flotilla secret rotate /etc/flotilla/secret $step; done")


def a_reload_opens_and_closes_the_public_ports():
    private = CONFIG.read_text()
    CONFIG.write_text(private + "public: true\n")
    for command in ("systemctl reload flotilla", "systemctl restart flotilla"):
        sh(command)
        wait("the service is public", lambda: rig.ask(80, "GET", "/hello").status == 200)
        says(sh("ss -Hltn"), ":443 ")
    CONFIG.write_text(private)
    sh("systemctl reload flotilla")
    wait("the ports are closed", lambda: not sh("ss -Hltn 'sport = 80 or sport = 443'"))
    wait_served()


def the_sandbox_holds_services_and_lets_them_work():
    sh("echo opensesame | flotilla secret set word")
    probe = ("id -un; touch $STATE_DIRECTORY/a /tmp/a && rm /tmp/a && echo writes; wc -c <$WORD; "
             "touch /etc/flotilla/a /var/backups/flotilla/a; ls /home/ann; true")
    job = f"run: '{probe}'\ndir: empty\nfiles: {{WORD: 'secret:word'}}\njob: {{count: 1}}\n"
    (WORK / "empty").mkdir()
    says(deploy("own", job, "job run"), "| flotilla-own", "| writes", "/etc/flotilla/a': Read-only", "ann': Permission")
    says(deploy("trusted", job + "user: flotilla\n", "job run"), "| flotilla\n", "| writes", "backups/flotilla/a': Read-only")
    says(deploy("guest", job + "user: guest\n", "job run"), "| guest", "| writes")
    deploy("alone", "run: touch $STATE_DIRECTORY/a; setsid sleep 7777 & sleep 7778\nlisten: none\nuser: guest\nexclusive: true\n"
           "files: {WORD: 'secret:word'}\nlimit: {memory: 32MiB, pids: 20, cpu_max: 0.5}\nrollout: {healthy: 0s, watch: off}\n")
    pid = wait("its process", lambda: sh("pgrep -u guest -f '^sleep 7777'", code=None).strip())
    check(os.readlink(f"/proc/{pid}/ns/pid") != os.readlink("/proc/1/ns/pid"), "an exclusive one has its own process numbers")


def a_default_service_reads_no_secret_of_the_node_or_of_another_service() -> None:
    output = deploy("billing", "run: exec sleep 7779\nlisten: none\nenv: {A: 'secret:word'}\nfiles: {B: 'secret:word'}\n"
                    "rollout: {healthy: 0s, watch: off}\n")
    pid = wait("its process", lambda: sh("pgrep -f '^sleep 7779'", code=None).strip())
    theirs = dict(item.split("=", 1) for item in pathlib.Path(f"/proc/{pid}/environ").read_text().split("\0") if item)
    check(theirs["STATE_DIRECTORY"].startswith("/var/lib/flotilla-services/"), output)
    private = ["/etc/flotilla/secret", "/var/lib/flotilla/fleet.key", theirs["B"], f"/proc/{pid}/environ"]
    check(all(pathlib.Path(path).read_bytes() for path in private), "root reads them")
    probe = f"for path in {' '.join(private)}; do cat $path >/dev/null 2>&1 && echo reads $path || echo denied $path; done"
    says(deploy("reader", f"run: '{probe}'\ndir: empty\njob: {{count: 1}}\n", "job run"), *(f"| denied {path}" for path in private))


def services_may_make_the_calls_that_containers_may() -> None:
    (WORK / "calls").mkdir()
    (WORK / "calls/calls.py").write_text("""import ctypes, errno
libc = ctypes.CDLL(None, use_errno=True)
for name, call in (("mincore", lambda: libc.mincore(None, 0, None)), ("ptrace", lambda: libc.ptrace(2, 4194304, None, None)),
                   ("landlock", lambda: libc.syscall(444, None, 0, 1)), ("adjtimex", lambda: libc.adjtimex(ctypes.create_string_buffer(512))),
                   ("personality", lambda: libc.personality(0xffffffff))):
    print(name, "denied" if call() < 0 and ctypes.get_errno() == errno.EPERM else "allowed")
""")
    output = deploy("calls", "run: python3 calls.py\ndir: calls\njob: {}\n", "job run")
    # A machine that is a container denies some calls by itself.
    says(output, "mincore allowed", *sh(f"systemd-run --quiet --pipe --uid=ann python3 {WORK}/calls/calls.py").splitlines())


def ps_shows_the_memory_after_a_restart_of_the_server() -> None:
    def memory() -> int:
        return rig.ask(API, "GET", "/v1/fleet/services/large").json()["instances"][0].get("usage", {}).get("memory", 0)

    deploy("large", "run: exec python3 -c 'import time; held = b\"x\" * 50_000_000; time.sleep(7782)'\nlisten: none\nrollout: {healthy: 0s, watch: off}\n")
    wait("its memory", lambda: memory() > 50_000_000)
    sh("systemctl restart flotilla")
    wait("its memory after the restart", lambda: memory() > 50_000_000)
    sh("flotilla remove large")


def a_shutdown_stops_services_in_order_before_the_network_and_the_volumes() -> None:
    log = pathlib.Path("/var/tmp/stopped")
    log.touch()
    log.chmod(0o666)
    for name, more in (("store", "volumes: data"), ("back", "needs: store"), ("front", "needs: back")):
        deploy(name, f"run: trap 'echo {name} stops >>{log}; sleep 1; echo {name} stopped >>{log}; exit' TERM; touch $STATE_DIRECTORY/up; sleep 7783 & wait\n"
                     f"user: guest\nlisten: none\n{more}\nhealth: {{ready: {{run: test -e $STATE_DIRECTORY/up}}}}\nrollout: {{healthy: 0s, watch: off}}\n")
    says(sh("systemctl show --property=After,Before,Conflicts,RequiresMountsFor flotilla-services"), "shutdown.target", "network.target",
         "/var/lib/flotilla-services/volumes")
    sh("systemctl stop flotilla")
    check(not log.read_text(), "a stop of the server stops services")
    sh("systemctl start flotilla && systemctl stop flotilla-services")
    check(log.read_text() == "".join(f"{name} stops\n{name} stopped\n" for name in ("front", "back", "store")), log.read_text())
    check(not instances(), "an instance still runs")
    wait("the server stops", lambda: server() == 0)  # systemctl has waited only for the unit that it was given
    check(not instances(), "the server has started an instance again")
    sh("systemctl start flotilla")
    wait_served()
    sh("for name in front back store; do flotilla remove $name; done && flotilla volume rm data --yes")
    log.unlink()


def limits_are_those_of_cgroups():
    if "memory" not in pathlib.Path("/sys/fs/cgroup/cgroup.controllers").read_text():
        return "this machine's cgroups have no controllers: tests/package/check --vm"
    sh("systemctl reload flotilla")
    alone, = CGROUP.glob("flotilla.services.*/flotilla-*alone*")
    limits = [(alone / name).read_text().strip() for name in ("memory.max", "pids.max", "cpu.max")]
    check(limits == [str(32 << 20), "20", "50000 100000"], limits)
    (WORK / "greedy.yaml").write_text("name: greedy\nrun: python3 -c 'b\"x\" * 200_000_000'\nlimit: {memory: 32MiB}\njob: {count: 1}\n")
    says(sh("flotilla job run greedy.yaml --timeout 120", code=1), "memory")
    return None


def a_service_without_a_limit_is_killed_before_the_others_and_the_server() -> None:
    parent, = CGROUP.glob("flotilla.services.*")
    machine = int(pathlib.Path("/proc/meminfo").read_text().split()[1]) << 10
    check(int((parent / "memory.max").read_text()) == (machine - machine // 4) // 4096 * 4096, "the services have no common limit")
    check((parent / "cpu.weight").read_text() == (CGROUP / "flotilla.main/cpu.weight").read_text(), "the server's share of the CPU")
    check(pathlib.Path(f"/proc/{server()}/oom_score_adj").read_text() == "-900\n", "the server's OOM score")
    deploy("modest", "run: exec python3 -c 'import time; held = b\"x\" * 150_000_000; time.sleep(7780)'\nlisten: none\n"
                     "rollout: {healthy: 0s, watch: off}\n")
    before = server(), instances(), sh("pgrep -f '^python3 -c import time'")
    image = f"image: {images.write(WORK / 'hog', [images.busybox()], compress=True).reference}\n"
    for text in ("run: for i in $(seq 30); do dd if=/dev/zero bs=60M count=1 | sleep 7781 & done; wait\n", image + "run: tail /dev/zero\n"):
        (WORK / "hog.yaml").write_text(f"name: hog\n{text}job: {{}}\n")
        says(sh("flotilla job run hog.yaml --timeout 300", code=1), "memory")
        check((server(), instances(), sh("pgrep -f '^python3 -c import time'")) == before, "another process was killed")
        wait_served()
    sh("flotilla remove modest")


def containers_run_under_the_unit_with_limits_a_volume_and_a_network() -> None:
    def fetch() -> str:
        return sh("flotilla job run caller.yaml --timeout 300")

    layer = images.Layer().directory("/www", uid=1000, gid=1000).file("/www/index.html", "seeded\n", uid=1000).file("/usr/bin/marked", mode=0o4755)
    image = f"image: {images.write(WORK / 'image', [images.busybox(), layer], compress=True).reference}\n"
    says(deploy("web", image + "run: echo started >>/www/index.html; httpd -f -p 80 -h /www\nport: 80\nvolumes: [www:/www]\n"
                "container: {user: app}\nlimit: {memory: 64MiB}\nrollout: {healthy: 0s, watch: off}\n"), "is stable")
    (WORK / "caller.yaml").write_text(f"name: caller\n{image}run: wget -qO- http://web/; grep Seccomp /proc/self/status; ls -l /usr/bin/marked\njob: {{}}\n")
    says(fetch(), "| seeded", "| started", "-rwsr-xr-x")
    pid = sh("pgrep -f '^httpd -f'").split()[0]
    check(os.stat(f"/proc/{pid}").st_uid > 65535, "the container has a user namespace")
    says(sh(f"grep NoNewPrivs /proc/{server()}/status"), "1")
    (WORK / "sudo.yaml").write_text(f"name: sudo\n{image}run: grep NoNewPrivs /proc/self/status\ncontainer: {{no_new_privileges: false}}\njob: {{}}\n")
    check("NoNewPrivs: 0" in " ".join(sh("flotilla job run sudo.yaml --timeout 300").split()), "the unit keeps containers from gaining privileges")
    for command in ("systemctl restart flotilla", "kill -KILL $(cat /var/lib/flotilla/flotilla.pid)", "systemctl reload flotilla"):
        last = server()
        sh(command)
        wait("another server", lambda: server() not in (0, last))
        wait_served()
    check(sh("pgrep -f '^httpd -f'").split() == [pid], "the container has kept running")
    group, = CGROUP.glob("flotilla.services.*/flotilla-*web*")
    wait("its limit", lambda: (group / "memory.max").read_text().strip() == str(64 << 20))
    says(pathlib.Path(f"/proc/{pid}/cgroup").read_text(), group.name)
    says(sh("flotilla exec web -- id -un"), "app")
    sh("flotilla restart web --timeout 300")
    check(fetch().count("| started") == 2, "the volume has kept its file")
    says(sh("flotilla volume backup www www.tar --force && tar tf www.tar"), "index.html")
    (WORK / "hungry.yaml").write_text(f"name: hungry\n{image}run: tail /dev/zero\nlimit: {{memory: 32MiB}}\njob: {{}}\n")
    says(sh("flotilla job run hungry.yaml --timeout 300", code=1), "memory")


def the_timer_makes_a_backup_that_restores_also_with_tokens():
    sh("flotilla access init --save token")
    token = {"X-Consul-Token": (WORK / "token").read_text().strip()}
    says(sh("systemctl list-timers"), "flotilla-backup.timer")
    soon = pathlib.Path("/run/systemd/system/flotilla-backup.timer.d/soon.conf")
    soon.parent.mkdir()
    soon.write_text("[Timer]\nOnActiveSec=0\nRandomizedDelaySec=0\nAccuracySec=1ms\n")
    before = set(BACKUPS.glob("*.snap"))
    sh("systemctl daemon-reload && systemctl restart flotilla-backup.timer")
    backup = max(wait("a backup", lambda: set(BACKUPS.glob("*.snap")) - before))
    wait("its success is recorded", pathlib.Path("/var/lib/flotilla-backup/succeeded").exists)
    shutil.rmtree(soon.parent)
    check(rig.ask(API, "DELETE", "/v1/kv/load/?recurse", headers=token).status == 200, "a mistake")
    sh(f"FLOTILLA_TOKEN=$(cat token) flotilla snapshot restore {backup} --addr 127.0.0.1:{API}")
    check(rig.ask(API, "GET", f"/v1/kv/{known['key']}", headers=token).status == 200, "it is back")
    wait_served()


def a_build_has_limits_and_production_keeps_serving() -> None:
    """The Dockerfile has no base image, so no registry is needed."""
    def start_push(script: str) -> "subprocess.Popen[str]":
        (WORK / "hog-app/Dockerfile").write_text(f'FROM scratch\nCOPY busybox /\nRUN ["/busybox", "sh", "-c", "{script}"]\n')
        sh("cd hog-app && git add --all && git -c user.name=ann -c user.email=ann@example.com commit --message Change")
        return subprocess.Popen(["git", "push", f"http://git:{token}@127.0.0.1:{API}/git/hog.git", "main"], cwd=WORK / "hog-app", text=True,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def has_limits() -> bool:
        return [(group / name).read_text().strip() for name in ("memory.max", "cpu.max")] == [str(200 << 20), "30000 100000"]

    def count_throttled() -> int:
        return int(re.findall(r"nr_throttled (\d+)", (group / "cpu.stat").read_text())[0])

    sh("flotilla access init --save token && git init --initial-branch=main hog-app && cp /usr/bin/busybox hog-app")
    token = (WORK / "token").read_text().strip()
    (WORK / "hog-app/flotilla.yaml").write_text("edition: 2\nproject: hog\nname: hog\nbuild: .\njob: {}\n")
    sh("""flotilla git create hog --token-file token && flotilla git settings '{"memory": "200MiB"}' --token-file token""")
    before = server(), instances()
    says(start_push("/busybox dd if=/dev/zero of=/dev/null bs=400M count=1").communicate(timeout=900)[0], "limit of 200 MiB of memory")
    check((server(), instances()) == before, "another process was killed")

    sh("""flotilla git settings '{"memory": "200MiB", "cpu": "0.3"}' --token-file token""")
    push = start_push("echo spinning-$((1 + 1)); while :; do :; done")
    check(push.stdout is not None and any("spinning-2" in line for line in push.stdout), "the build did not begin")
    group, = CGROUP.glob("flotilla.build.*")
    check(has_limits(), "the build has other limits")
    target, statuses = count_throttled() + 50, []
    wait("the build is throttled", lambda: statuses.append(rig.ask(GATEWAY, "GET", "/hello").status) or count_throttled() > target)
    print(f"# {len(statuses)} requests beside the build")
    check(set(statuses) == {200}, statuses)
    sh("systemctl restart flotilla")
    wait("the build has its limits after a restart of the server", has_limits)
    wait("the build is canceled", lambda: sh("flotilla git cancel hog 2 --token-file token", code=None) and not group.exists())
    push.communicate(timeout=120)


def check_all_has_ended():
    left = sh("ps -e -o user:20,args | grep -E '^(flotilla|guest|[0-9]{10}) |^root +[^ ]*flotilla'; "
              "ls -d /var/tmp/flotilla* /var/lib/flotilla-services/flotilla* /dev/shm/flotilla* 2>/dev/null; "
              "nft list tables 2>/dev/null | grep -v flotilla-forwarding; ip -br link | grep ^flv",
              code=None)
    check(not left, left)


def a_removal_stops_all():
    says(sh("apt-get remove -y flotilla"), "Purge the package to delete them")
    check_all_has_ended()


def after_a_removal_all_comes_back():
    check(list(BACKUPS.iterdir()) and "run-as" in CONFIG.read_text(), "backups and settings stay")
    sh(f"apt-get install -y {PACKAGE}")
    wait_served()
    says(sh(f"flotilla kv get {known['key']} --token-file token"), "1")


def a_purge_leaves_only_the_volumes() -> None:
    says(sh("apt-get purge -y flotilla"), "The volumes of deployed services are kept")
    check_all_has_ended()
    sh("ls -d /var/lib/flotilla-services/volumes/*/data-* && rm -r /var/lib/flotilla-services/volumes && rmdir /var/lib/flotilla-services")
    differs = sorted({path for path, _ in set(tree().items()) ^ set(known["tree"].items())})
    check(not differs, differs[:30])
    says(sh("systemctl list-units --all 'flotilla*'"), "0 loaded units")
    check(not list(pathlib.Path("/var/lib/systemd/timers").glob("*flotilla*")), "the timer is remembered")


def a_node_that_cannot_start_says_so_and_the_package_is_installed():
    with subprocess.Popen([sys.executable, "-m", "http.server", "--bind", "127.0.0.1", str(API)], stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL, cwd=WORK / "empty") as other:
        try:
            wait("another program has the port", lambda: rig.ask(API, "GET", "/").status == 200)
            says(sh(f"apt-get install -y {PACKAGE}"), "is not running", "journalctl")
        finally:
            other.kill()
    wait("it starts when the port is free", lambda: "1 of 1" in sh("flotilla status", code=None))
    sh("apt-get purge -y flotilla")


def the_static_binary_installs_itself_and_the_package_replaces_it() -> None:
    static = PACKAGE.replace("/flotilla_", "/flotilla-static_").removesuffix(".deb")
    says(sh(f"sudo -u ann {static} install", code=1), "sudo")
    says(sh(f"{static} install"), "is installed and running")
    sh("echo opensesame | flotilla secret set word && flotilla deploy /source/examples/fleet/hello --timeout 120")
    sh("systemctl start flotilla-backup && systemctl disable --now flotilla-backup.timer")
    before = server(), instances()
    sh(f"{static} install")
    check(server() != before[0] and instances() == before[1], "the server is replaced, and the instances keep running")
    says(sh("systemctl is-enabled flotilla-backup.timer", code=1), "disabled")
    check("FAILED" not in sh(f"apt-get install -y {PACKAGE}") and os.path.samefile(f"/proc/{server()}/exe", "/usr/bin/flotilla"), "the package")
    wait_served()
    says(sh(f"{static} install", code=1), "apt install")
    sh("apt-get purge -y flotilla")


def a_released_node_that_was_set_up_by_hand_goes_over():
    if not RELEASED:
        return "the released program is not at hand"
    unit = pathlib.Path("/etc/systemd/system/flotilla.service")
    sh(f"install {RELEASED[0]} /usr/local/bin/flotilla && useradd --system flotilla && install -d -m 700 -o flotilla /var/lib/flotilla && "
       "flotilla secret new /etc/flotilla/secret && chown -R flotilla /etc/flotilla")
    pathlib.Path("/etc/flotilla.yaml").write_text("id: 7\npeers: [7=127.0.0.1:8300]\ndata: /var/lib/flotilla\nsecret-file: /etc/flotilla/secret\n")
    unit.write_text("[Service]\nExecStart=/usr/local/bin/flotilla server --config /etc/flotilla.yaml\n"
                    "ExecReload=/usr/local/bin/flotilla upgrade --data /var/lib/flotilla\nPIDFile=/var/lib/flotilla/flotilla.pid\n"
                    "Restart=always\n\n[Install]\nWantedBy=multi-user.target\n")
    sh("systemctl enable --now flotilla")
    wait("a write", lambda: rig.ask(API, "PUT", "/v1/kv/old", "kept").status == 200)
    before = server()
    output = sh(f"apt-get install -y {PACKAGE}")
    check(server() == before, "the node is left alone")
    for line in output.split("switch to the package:")[1].splitlines()[1:]:
        if line.startswith("  "):
            sh(line)
    wait("its data", lambda: rig.ask(API, "GET", "/v1/kv/old?raw").text() == "kept")
    check(os.path.samefile(f"/proc/{server()}/exe", "/usr/bin/flotilla") and "n7" in sh("flotilla status"), "the same node, by the package")
    sh("systemctl start flotilla-backup")
    wait("the level rises", lambda: re.match(r"feature version (\d+) of \1\b", sh("flotilla members level --raise", code=None)))
    sh("flotilla deploy /usr/share/flotilla/examples/fleet/hello --timeout 120")
    return None


CASES = [
    the_installation_starts_a_node_and_says_what_comes_next,
    secrets_work_at_once,
    an_admins_first_deploy_says_how_it_works,
    an_upgrade_under_load_fails_no_request_and_loses_no_write,
    a_node_without_a_secret_gets_one_by_its_advice_or_by_an_upgrade,
    the_console_the_pages_and_the_demo_are_there,
    the_example_of_the_readme_works_with_the_package,
    services_outlive_a_restart_and_a_crash_of_the_server,
    a_reload_opens_and_closes_the_public_ports,
    the_sandbox_holds_services_and_lets_them_work,
    a_default_service_reads_no_secret_of_the_node_or_of_another_service,
    limits_are_those_of_cgroups,
    services_may_make_the_calls_that_containers_may,
    ps_shows_the_memory_after_a_restart_of_the_server,
    a_shutdown_stops_services_in_order_before_the_network_and_the_volumes,
    the_timer_makes_a_backup_that_restores_also_with_tokens,
    a_removal_stops_all,
    after_a_removal_all_comes_back,
    a_purge_leaves_only_the_volumes,
    a_node_that_cannot_start_says_so_and_the_package_is_installed,
    the_static_binary_installs_itself_and_the_package_replaces_it,
    a_released_node_that_was_set_up_by_hand_goes_over,
]
# What depends on the kernel, and leads there: an emulated machine has no time for more.
KERNEL_CASES = [
    the_installation_starts_a_node_and_says_what_comes_next,
    an_admins_first_deploy_says_how_it_works,
    a_service_without_a_limit_is_killed_before_the_others_and_the_server,
    services_outlive_a_restart_and_a_crash_of_the_server,
    the_sandbox_holds_services_and_lets_them_work,
    a_default_service_reads_no_secret_of_the_node_or_of_another_service,
    limits_are_those_of_cgroups,
    services_may_make_the_calls_that_containers_may,
    ps_shows_the_memory_after_a_restart_of_the_server,
    containers_run_under_the_unit_with_limits_a_volume_and_a_network,
    a_build_has_limits_and_production_keeps_serving,
    a_removal_stops_all,
]

if __name__ == "__main__":
    check(__file__.startswith("/source/"), "this is no machine of tests/package/check")
    WORK.mkdir(mode=0o755)
    sys.exit(rig.run_cases(KERNEL_CASES if KERNEL_ONLY else CASES))
