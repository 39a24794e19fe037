#!/usr/bin/env python3
"""Deploys with the real git, and checks the sandbox of builds against servers in the test's own namespaces. push_test.py PROGRAM [CASE...]."""

import fcntl
import http.server
import json
import os
import pathlib
import platform
import re
import signal
import subprocess
import sys
import threading
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
import limits  # noqa: E402
import push_rig  # noqa: E402
import rig  # noqa: E402
from certificates import certificate  # noqa: E402
from push_rig import QUICK, PushSite, Repository  # noqa: E402
from rig import check, wait_until  # noqa: E402

REGISTRY = "10.9.0.1:5000"
MIRROR = "http://mirror.example:5000"  # the registry by name, because the resolver of buildah is stricter than that of wget
# Each of these addresses has a server of this test on port 80.
PUBLIC, PRIVATE, LINK_LOCAL, OWN = "203.0.113.7", "10.9.0.2", "169.254.9.9", "203.0.113.200"
INTRANET = "10.9.0.77"
CONSOLE = "ops.example.com"
SETTINGS: dict[str, Any] = {
    "registries": {"docker.io": MIRROR}, "images": dict.fromkeys(("other", "node"), "busybox:1"),
    "variables": {"MIRROR": "value-of-the-cluster"}, "files": {".tool/config": "file-of-the-cluster"}}
PREVIEWS = {"pr-*": {"preview": True, "route": "${project}.example/*"}}


class Mock(http.server.BaseHTTPRequestHandler):
    reached: list[str] = []

    def do_GET(self) -> None:
        self.reached.append(self.connection.getsockname()[0])
        if self.path == "/cancel-late":  # right after an update, so that the session's next one is far away
            wait_until("the output is stored", lambda: "ending-2" in site.last_build("late")["output"])
            site.api("POST", "git/late/builds/1?state=canceled")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"mock\n")

    def log_message(self, *_: object) -> None:
        pass


def has(output: str, *texts: str) -> None:
    check(all(text in output for text in texts), f"expected {texts} in:\n{output}")


def site_file(project: str, *prepare: str, **keys: object) -> dict[str, object]:
    """The files of a static site, whose build ends by copying page.txt to its home page."""
    return {"flotilla.yaml": {"edition": 2, "project": project, "name": "web", "dir": "public", "static": {}, "route": f"{project}.example/*",
                              "prepare": [*prepare, "mkdir public && cp page.txt public/index.html"], "environments": PREVIEWS, **QUICK, **keys},
            "page.txt": "first", ".gitignore": "public\n"}


def run_in_build(repository: Repository, script: str, *args: str, token: str = "") -> str:
    """Returns the output of a build that runs the script and then fails, which saves the rollout."""
    repository.commit({**site_file(repository.directory.name, "sh probe.sh; exit 9"), "probe.sh": script})
    output = site.push(repository, *args, token=token, succeeds=False)
    has(output, "exited with code 9")
    return output


def start_endless_build(repository: Repository) -> "subprocess.Popen[str]":
    repository.commit(site_file(repository.directory.name, "echo begun-$((1 + 1)); exec sleep 7654"))
    push = repository.start("push", site.address(repository.directory.name), "main")
    check(push.stdout is not None and any("begun-2" in line for line in push.stdout), "the build did not begin")
    return push


def is_endless_build_running() -> bool:
    return subprocess.run(["pgrep", "--full", "^sleep 7654"], capture_output=True, check=False).returncode == 0


def a_push_builds_and_deploys_and_fails_with_its_deployment() -> None:
    shop = site.create("shop")
    commit = shop.commit(site_file("shop", "echo $MIRROR $(cat ~/.tool/config) $FLOTILLA_RUNTIMES"))
    has(site.push(shop), f"glibc={platform.libc_ver()[1]}", "Build 1 of shop", "Downloading the toolchain busybox:1", "value-of-the-cluster file-of-the-cluster", f"from commit {commit[:8]}")
    check(site.visit("shop.example").text() == "first", "the page is not deployed")
    build = site.last_build("shop")
    check((build["state"], build["commit"], build["environment"]) == ("succeeded", commit, "production"), build)
    has(build["output"], "Submitted deployment 1")
    wait_until("the push is in the audit log", lambda: re.search(r"audit.*/git/shop.git/git-receive-pack", site.fleet.any().log()))
    shop.commit({"page.txt": "second"})
    check("Downloading" not in site.push(shop) and site.visit("shop.example").text() == "second", "the second push is not deployed from the cache")
    shop.commit({**site_file("shop", test={"gate": "false"}), "page.txt": "broken"})
    has(site.push(shop, succeeds=False), "the deployment failed")
    check(site.visit("shop.example").text() == "second" and site.last_build("shop")["state"] == "failed", "the broken release is deployed")


def an_older_commit_needs_an_option_and_a_shallow_clone_can_push() -> None:
    blog = site.create("blog")
    old = blog.commit(site_file("blog"), {"GIT_COMMITTER_DATE": "2020-01-01T00:00:00Z"})
    blog.commit({"page.txt": "second"})
    blog.git("clone", "--quiet", "--depth=1", f"file://{blog.directory}", str(site.root / "ci/blog"))
    site.push(Repository(site.root / "ci/blog"), "HEAD:refs/heads/main")
    check(site.visit("blog.example").text() == "second", "the shallow clone is not deployed")
    has(site.push(blog, f"{old}:refs/heads/main", succeeds=False), "is older than", "git push -o allow-older")
    site.push(blog, "-o", "allow-older", f"{old}:refs/heads/main")
    check(site.visit("blog.example").text() == "first", "the older commit is not deployed")


def a_branch_gets_a_preview_and_its_deletion_removes_that() -> None:
    wiki = site.create("wiki")
    token = site.token('project_prefix "wiki-pr-" { policy = "write" }')
    wiki.commit(site_file("wiki"))
    site.push(wiki, "main:refs/heads/Feature/Search", token=token)
    environment = site.last_build("wiki")["environment"]
    check(re.fullmatch("pr-feature-search-[0-9a-f]{6}", environment) and site.visit(f"wiki-{environment}.example").text() == "first", environment)
    has(site.push(wiki, token=token, succeeds=False), "may not deploy the environment production")
    site.push(wiki, "--delete", "Feature/Search", token=token)
    check(site.visit(f"wiki-{environment}.example").status == 404, "the preview is still there")
    has(site.push(wiki, ":refs/heads/main", succeeds=False), "removes only a preview")


def a_dockerfile_without_a_service_file_is_deployed() -> None:
    box = site.create("box", host="box.example")
    box.commit({"Dockerfile": 'FROM busybox:1\nRUN mkdir /www && echo $MIRROR $VITE_NAME >/www/index.html && chown app /www\nUSER app\nEXPOSE 8000\n'
                              'CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]\n'})
    site.api("POST", "projects/box-pr-try/variables", {"service": "box", "values": {"VITE_NAME": "try"}})
    has(site.push(box, "main:refs/heads/try"), "flotilla init writes one", "project: box", "preview: true")
    check(site.visit("pr-try.box.example").text() == "value-of-the-cluster try\n", "the image is not deployed, or was built without variables")


def a_generated_file_cannot_move_or_drop_a_volume() -> None:
    store = site.create("store", host="store.example")
    dockerfile = 'FROM busybox:1\nEXPOSE 8000\n{}CMD ["httpd", "-f", "-p", "8000"]\n'
    for volumes in "VOLUME /app/data\n", "VOLUME /app/data\nVOLUME /app/uploads\n":
        store.commit({"Dockerfile": dockerfile.format(volumes)})
        site.push(store)
    store.commit({"Dockerfile": dockerfile.format("VOLUME /app/uploads\nVOLUME /app/data\n")})
    has(site.push(store, succeeds=False), 'has the volume "data:/app/data"', "git push -o force", "nothing was deployed")
    store.commit({"Dockerfile": dockerfile.format("")})
    site.push(store, succeeds=False)
    site.push(store, "-o", "force", "main")
    site.push(store)
    site.run("rollback", "--project", "store", "2", "--yes")
    site.push(store, succeeds=False)


def only_a_token_for_the_project_can_push() -> None:
    notes = site.create("notes", branches={"main": "production"})
    notes.commit(site_file("notes"))
    has(notes.git("push", re.sub("//.*@", "//", site.address("notes")), "main", succeeds=False), "could not read Username")
    has(site.push(notes, token="wrong", succeeds=False), "Authentication failed")
    has(site.push(notes, token="anonymous", succeeds=False), "Authentication failed")
    has(site.push(notes, token=site.token('project "notes" { policy = "read" }'), succeeds=False), "403")
    has(site.push(notes, token=site.token('project "other" { policy = "write" }'), succeeds=False), "no such project")
    has(notes.git("fetch", site.address("notes"), succeeds=False), "only accepts git push")
    has(site.push(notes, "main:refs/heads/other", succeeds=False), "give this branch no environment")
    has(site.push(notes, "main:refs/heads/a", "main:refs/heads/b", succeeds=False), "one branch at a time")
    has(site.push(notes, "-o", "addr=elsewhere", "main", succeeds=False), "unknown push option")
    check(site.api("GET", "git/notes/builds")["builds"] == [], "a refused push has a build")


def a_developer_pushes_through_the_consoles_host() -> None:
    files = certificate(site.root, "console", others=f"DNS:{CONSOLE}")
    site.run("certificate", "set", CONSOLE, "--cert", files["pem"], "--key", files["key"])
    site.run("people", "host", CONSOLE)
    link = json.loads(site.run("people", "invite", "ada", "--role", "developer", "--project=diary", "--json"))["link"]
    session = site.ask("", "POST", "/v1/flotilla/sign-in", dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(link).fragment))).json()["token"]
    token = site.ask(session, "POST", "/v1/flotilla/account/tokens", {"description": "laptop"}).json()["token"]
    has(site.run("git", "create", "diary"), f"git remote add flotilla https://{CONSOLE}/git/diary.git")
    diary = site.create("diary")
    diary.commit({**site_file("diary"), "large": os.urandom(3 * 1024 * 1024)})  # git sends this much in chunks
    trace = diary.git("push", f"https://ada:{token}@{CONSOLE}:{site.ports['gateway_tls']}/git/diary.git", "main",
                      variables={"GIT_SSL_CAINFO": str(files["pem"]), "GIT_TRACE_CURL": "1", "GIT_TRACE_CURL_NO_DATA": "1"})
    check("HTTP/1.1 200" in trace and "HTTP/2 200" not in trace, "git has used HTTP/2, over which it can hang at the end of a large push")
    check(site.visit("diary.example").text() == "first" and "ada" in site.last_build("diary")["who"], site.last_build("diary"))


def a_file_cannot_leave_the_environment_of_its_branch() -> None:
    guest = site.create("guest")
    site.run("secret", "set", "guest/key", given="production-only")
    cases: list[tuple[dict[str, object], str]] = [
        ({"project": "shop"}, 'must have "project: guest"'), ({"user": "root"}, 'the key "user" only to production'),
        ({"env": {"KEY": "secret:guest/key"}}, "guest-pr-a/key"), ({"env_file": str(site.root / "root.token")}, "root.token")]
    for keys, refusal in cases:
        guest.commit({"flotilla.yaml": {"edition": 2, "project": "guest", "name": "web", "run": "true", **keys}})
        output = site.push(guest, "main:refs/heads/a", succeeds=False)
        has(output, refusal, "nothing was deployed")
        check(site.admin_token not in output, "the build has read the node's files")


def a_build_reaches_only_public_addresses_and_mirrors() -> None:
    node = site.fleet.any()
    targets = [PUBLIC, "packages.example", "intranet.example", PRIVATE, LINK_LOCAL, OWN, "127.0.0.1", f"{REGISTRY}/v2/", "127.0.0.1:8500/v1/flotilla/status",
               f"127.0.0.1:{node.http}/v1/flotilla/status", f"127.0.0.1:{node.gateway}", f"{PUBLIC}:{node.http}"]
    script = "".join(f"wget -O- http://{target} 2>&1 | grep -q 'mock\\|{{\\|HTTP/' && echo reached={target}\n" for target in targets)
    output = run_in_build(site.create("net"), f"nslookup -type=a intranet.example; {script}")
    check(re.findall(r"reached=(\S+)", output) == [PUBLIC, "packages.example", f"{REGISTRY}/v2/"], output)
    check(set(Mock.reached) == {PUBLIC}, Mock.reached)
    has(output, f"may not connect to {PRIVATE}:80", "intranet.example has no address that the build may connect to")
    check(INTRANET not in output, "the build has learned a private address")


def buildah_itself_has_a_filter_of_system_calls() -> None:
    """The project's commands can change buildah's configuration, so the filter that buildah gives to RUN is not enough."""
    inherited = int(re.findall(r"Seccomp_filters:\s+(\d+)", pathlib.Path("/proc/self/status").read_text())[0])
    filtered = site.create("filtered")
    filtered.commit({"flotilla.yaml": {"edition": 2, "project": "filtered", "name": "web", "build": {"context": "."}},
                     "Dockerfile": "FROM busybox:1\nRUN echo filters=$(grep Seccomp_filters: /proc/self/status | cut -f2); exit 9\n"})
    has(site.push(filtered, succeeds=False), f"filters={inherited + 2}")


def installed_packages_stay_until_their_list_changes() -> None:
    deps = site.create("deps")
    script = "mkdir -p node_modules; echo installed=$(ls node_modules); touch node_modules/left-pad"
    deps.commit({"package.json": {"dependencies": {"left-pad": "1"}}})
    run_in_build(deps, script)
    has(run_in_build(deps, script), "installed=left-pad")
    deps.commit({"package.json": {}})
    check("installed=left-pad" not in run_in_build(deps, script), "a removed package is still installed")


def a_deletion_waits_for_an_earlier_build_on_another_node() -> None:
    queue = site.create("queue")
    queue.commit(site_file("queue"))
    site.push(queue, "main:refs/heads/a")
    other = site.api("POST", f"git/queue/builds?environment=pr-a&branch=a&commit={'0' * 39}1")["number"]  # as the session of that node does
    deletion = queue.start("push", site.address("queue"), "--delete", "a")
    check(deletion.stdout is not None and any(f"this environment, build {other}" in line for line in deletion.stdout), "the deletion did not wait")
    check(site.visit("queue-pr-a.example").text() == "first", "the preview is gone")
    site.api("POST", f"git/queue/builds/{other}?state=failed")
    deletion.communicate(timeout=120)
    check(deletion.returncode == 0 and site.visit("queue-pr-a.example").status == 404, "the preview is still there")
    lost, later = (site.api("POST", "git/queue/builds?environment=pr-a&branch=a")["number"] for _ in range(2))
    site.api("POST", f"git/queue/builds/{later}?state=building")
    has(site.ask(site.admin_token, "POST", f"/v1/fleet/git/queue/builds/{lost}?state=deploying").text(), "a later push to this environment has begun")


def a_build_sees_no_token_no_node_and_no_other_environment() -> None:
    vault = site.create("vault")
    site.api("POST", "projects/vault/variables", {"service": "web", "values": {"VITE_NAME": "production-only"}})
    has(run_in_build(vault, "echo $VITE_NAME >~/cached; echo got-$VITE_NAME; touch /usr/bin/planted /tmp/planted"), "got-production-only")
    # A Dockerfile's paths are resolved outside of any image, so its context shows what the sandbox itself has.
    vault.git("switch", "--quiet", "--orphan", "other")
    output = run_in_build(vault, "id; cat /proc/self/uid_map ~/cached; env; ls /usr/bin/planted /tmp/planted /proc/[0-9]*/exe; cat /proc/*/environ /proc/*/cmdline\n"
                                 "printf 'a\\033[31mred\\033]0;title\\007\\n'; unshare --net true || echo no-namespaces", "other")
    check("production-only" not in output and site.admin_token not in output and "/proc/9/exe" not in output, output)
    has(output, "uid=0", "FLOTILLA_CONTEXT=local", "/usr/bin/planted: No such", "/tmp/planted: No such", "ared?]0;title?", "no-namespaces")
    for context in "/repository", str(site.root), "/etc/flotilla":
        vault.commit({"flotilla.yaml": {"edition": 2, "project": "vault", "name": "web", "build": {"context": context, "file": "/src/vault/Dockerfile"}},
                      "Dockerfile": "FROM busybox:1\nCOPY . /seen\nRUN echo files=$(ls /seen); exit 9\n"})
        check(not re.search(r"remote: files=\w", site.push(vault, "other", succeeds=False)), f"a build has read {context}")
    has(run_in_build(vault, "echo cache=$(cat ~/cached)", "other:main"), "cache=production-only")
    check("cache=production-only" not in run_in_build(vault, "echo cache=$(cat ~/cached)", "-o", "clear-cache", "other:main"), "the cache is still there")


def a_build_is_stopped_at_its_limits() -> None:
    hog = site.create("hog")
    try:
        for limit, command, text in (({"memory": "100MiB"}, "dd if=/dev/zero of=/dev/null bs=300M count=1", "100 MiB of memory"),
                                     ({"disk": "40MiB"}, "dd if=/dev/zero of=$HOME/large bs=1M count=60; sleep 7654", "40 MiB on disk"),
                                     ({"time": "2s"}, "sleep 7654", "limit of 2s")):
            site.api("PUT", "build-settings", {**SETTINGS, **limit})
            hog.commit(site_file("hog", command))
            has(site.push(hog, succeeds=False), text, "nothing was deployed")
            wait_until("the build's processes have ended", lambda: not is_endless_build_running())
        site.api("PUT", "build-settings", {**SETTINGS, "push_size": "1MiB"})
        hog.commit({"large": os.urandom(1200 * 1024)})
        has(site.push(hog, succeeds=False), "413")
        check(site.last_build("hog")["number"] == 3, "the large push has a build")
    finally:
        site.api("PUT", "build-settings", SETTINGS)


def a_build_outlives_its_client_and_can_be_canceled() -> None:
    slow = site.create("slow")
    push = start_endless_build(slow)
    os.killpg(push.pid, signal.SIGKILL)
    push.communicate()
    slow.commit(site_file("slow"))
    second = slow.start("push", site.address("slow"), "main")
    check(second.stdout is not None and any("Waiting for an earlier push" in line for line in second.stdout), "the second push did not wait")
    os.killpg(second.pid, signal.SIGKILL)
    second.communicate()
    check(is_endless_build_running(), "the build has ended with its client")
    site.api("POST", "git/slow/builds/1?state=canceled")
    wait_until("the second build is deployed", lambda: site.last_build("slow")["state"] == "succeeded", 120, 0.1)
    check(not is_endless_build_running() and site.visit("slow.example").text() == "first", "the first build still runs")


def a_build_that_is_canceled_at_its_end_is_not_deployed() -> None:
    late = site.create("late")
    late.commit(site_file("late") | {"flotilla.yaml": {
        "edition": 2, "project": "late", "name": "web", "run": "true", "job": {},
        "prepare": f"echo ending-$((1 + 1)); wget -qO /dev/null http://{PUBLIC}/cancel-late"}})
    site.push(late, succeeds=False)
    check(site.last_build("late")["state"] == "canceled", site.last_build("late"))
    check(site.ask(site.admin_token, "GET", "/v1/fleet/projects/late/deployments/1").status == 404, "the canceled build is deployed")


def git_fails_if_its_response_is_cut_short() -> None:
    cut = site.create("cut")
    push = start_endless_build(cut)
    inode = (site.fleet.any().directory / "push.lock").stat().st_ino
    # A read of this list can skip a line while other processes release locks.
    holders = wait_until("the lock is listed", lambda: re.findall(rf" (\d+) \w+:\w+:{inode} ", pathlib.Path("/proc/locks").read_text()))
    os.kill(int(holders[0]), signal.SIGKILL)  # the session of this push
    push.communicate(timeout=60)
    check(push.returncode != 0, "git has succeeded")
    wait_until("the build's processes have ended", lambda: not is_endless_build_running())


def an_annotated_tag_and_an_unusual_branch_are_deployed() -> None:
    tagged = site.create("tagged", branches={"main": "production", "release": "pr-live", "*": "pr-*"})
    commit = tagged.commit(site_file("tagged"))
    tagged.git("tag", "--annotate", "--message=Release", "v1")
    has(site.push(tagged, "v1:refs/heads/#38-$(id);'x'"), f"is a tag of the commit {commit[:8]}", f"from commit {commit[:8]}")
    has(site.push(tagged, ":refs/heads/live", succeeds=False), "would replace the environment pr-live")


def short_builds_cannot_grow_a_cache_beyond_its_limit() -> None:
    creep = site.create("creep")
    site.api("PUT", "build-settings", {**SETTINGS, "disk": "40MiB"})
    try:
        for name in "a", "b":
            creep.commit(site_file("creep", f"dd if=/dev/zero of=$HOME/{name} bs=1M count=25; exit 9"))
            site.push(creep, succeeds=False)
        wait_until("the cache is deleted", lambda: not (site.fleet.any().directory / "shims/builds/work.creep").exists())
    finally:
        site.api("PUT", "build-settings", SETTINGS)


def the_url_of_a_route_without_a_host_has_the_pushed_address() -> None:
    with PushSite(site.program) as public:
        node = public.fleet.any()
        node.kill()
        node.flags |= {"gateway": f"0.0.0.0:{node.gateway}", "insecure_clients": "true"}
        node.start()
        wait_until("the node has restarted", lambda: public.ask(public.admin_token, "PUT", "/v1/fleet/git/bare", {}).status == 200)
        bare = public.create("bare")
        bare.commit({"flotilla.yaml": {"edition": 2, "project": "bare", "name": "web", "static": {}, "dir": "public", "route": "/*", **QUICK},
                     "public/index.html": "page"})
        output = bare.git("-c", f"http.extraHeader=Host: {OWN}", "push", public.address("bare"), "main")
        has(output, f"web: http://{OWN}:{node.gateway}/", f"GET http://{OWN}:{node.gateway}/ returned status 200")


def long_output_keeps_its_end() -> None:
    run_in_build(site.create("loud"), "seq 150000")
    build = site.last_build("loud")
    check(len(build["output"]) <= limits.value("PUSH_OUTPUT_MAX") and "\n150000\n" in build["output"], len(build["output"]))
    check(build["omitted"] > 0 or "came too fast" in build["output"], "the gap is not named")


def names_settings_builds_and_sessions_have_limits() -> None:
    many = site.create("many")

    def begin(branch: str) -> int:
        return int(site.ask(site.admin_token, "POST", f"/v1/fleet/git/many/builds?environment=qa&branch={branch}").status)

    longest = "a" * limits.value("PUSH_BRANCH_MAX")
    check(begin(longest + "a") == 400, "a long branch is accepted")
    check({begin(longest) for _ in range(limits.value("PUSH_BUILDS_MAX"))} == {200} and begin("a") != 200, "the unfinished builds have no limit")
    site.api("POST", "git/many/builds/2?state=canceled")
    check(begin("a") == 200 and [build["number"] for build in site.api("GET", "git/many/builds")["builds"][:2]] == [1, 3], "the wrong build is gone")
    for excess in 0, 1:
        branch = "b" * (limits.value("PUSH_SETTINGS_MAX") - len('{"branches":{"":"qa"}}') + excess)
        check(site.ask(site.admin_token, "PUT", "/v1/fleet/git/many", {"branches": {branch: "qa"}}).status == (200, 413)[excess], "the settings' limit differs")
    many.commit({})
    with open(site.fleet.any().directory / "push.lock", "r+") as locks:
        fcntl.lockf(locks, fcntl.LOCK_EX, limits.value("PUSH_SESSIONS_MAX") - 1)
        site.push(many, "--dry-run", "main")
        fcntl.lockf(locks, fcntl.LOCK_EX, limits.value("PUSH_SESSIONS_MAX"))
        has(site.push(many, succeeds=False), "too many pushes")


def the_commands_set_up_pushes_and_show_builds() -> None:
    site.ask(site.admin_token, "PUT", "/v1/flotilla/console/host", {"host": ""})
    has(site.run("git", "create", "tool", "--host", "tool.example"), f"git remote add flotilla http://127.0.0.1:{site.fleet.any().http}/git/tool.git")
    site.run("git", "create", "tool", "--branches", "main=staging")
    check(site.api("GET", "git/tool")["settings"] == {"host": "tool.example", "branches": {"main": "staging"}}, "a flag has changed another setting")
    has(site.run("git", "ls") + site.run("git", "settings"), "/git/tool.git", MIRROR)
    site.api("POST", "git/tool/builds?environment=staging&branch=main")
    site.api("POST", "git/tool/builds/1?state=building", "some output")
    site.run("git", "cancel", "tool", "1")
    has(site.run("git", "builds", "tool") + site.run("git", "builds", "tool", "1", code=1), "canceled", "some output")
    site.run("git", "rm", "tool")
    check("tool" not in site.run("git", "ls"), "the project is still listed")


CASES = [
    a_push_builds_and_deploys_and_fails_with_its_deployment,
    an_older_commit_needs_an_option_and_a_shallow_clone_can_push,
    a_branch_gets_a_preview_and_its_deletion_removes_that,
    a_dockerfile_without_a_service_file_is_deployed,
    a_generated_file_cannot_move_or_drop_a_volume,
    only_a_token_for_the_project_can_push,
    a_developer_pushes_through_the_consoles_host,
    a_file_cannot_leave_the_environment_of_its_branch,
    a_build_reaches_only_public_addresses_and_mirrors,
    buildah_itself_has_a_filter_of_system_calls,
    installed_packages_stay_until_their_list_changes,
    a_deletion_waits_for_an_earlier_build_on_another_node,
    a_build_sees_no_token_no_node_and_no_other_environment,
    a_build_is_stopped_at_its_limits,
    a_build_outlives_its_client_and_can_be_canceled,
    a_build_that_is_canceled_at_its_end_is_not_deployed,
    git_fails_if_its_response_is_cut_short,
    an_annotated_tag_and_an_unusual_branch_are_deployed,
    short_builds_cannot_grow_a_cache_beyond_its_limit,
    the_url_of_a_route_without_a_host_has_the_pushed_address,
    long_output_keeps_its_end,
    names_settings_builds_and_sessions_have_limits,
    the_commands_set_up_pushes_and_show_builds,
]

if __name__ == "__main__":
    if reason := push_rig.missing_requirement():
        sys.exit(rig.skip_all(reason))
    push_rig.enter_private_network("10.9.0.0/24", f"{PUBLIC}/32", f"{LINK_LOCAL}/32")
    subprocess.run(["ip", "address", "add", f"{OWN}/32", "dev", "lo"], check=True)
    threading.Thread(target=http.server.ThreadingHTTPServer(("0.0.0.0", 80), Mock).serve_forever, daemon=True).start()
    with PushSite(pathlib.Path(sys.argv[1]).resolve(), "gateway_tls") as site, push_rig.registry(site.root / "registry", REGISTRY):
        (site.root / "hosts").write_text(f"127.0.0.1 localhost {CONSOLE}\n{PUBLIC} packages.example\n10.9.0.1 mirror.example\n{INTRANET} intranet.example\n")
        subprocess.run(["mount", "--bind", site.root / "hosts", "/etc/hosts"], check=True)
        push_rig.publish(site.root, REGISTRY, "busybox:1", [images.busybox()])
        site.api("PUT", "build-settings", SETTINGS)
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or len(sys.argv) == 2]))
