#!/usr/bin/env python3
"""The HTTP API of projects and their deployments. projects_api_test.py PROGRAM [CASE...]."""

import json
import pathlib
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
from assertions import equal, has  # noqa: E402
from fleet_rig import AT_ONCE, RUN  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402
from secured_node import SecuredNode  # noqa: E402

Json = dict[str, Any]
WORKER: Json = {"run": "exec sleep 600", "listen": "none", "rollout": AT_ONCE, "stop": {"delay": "0s"}}
WEB: Json = {"run": RUN, "rollout": AT_ONCE, "stop": {"delay": "0s"}}
JOB: Json = {"run": "true", "job": {}}
ENDLESS: Json = {"run": "exec sleep 600", "job": {}}
SUBMISSION_KEYS = ("after", "database", "predecessors", "renamed")


def call(method: str, path: str, body: object = None, status: int = 200, token: str = "") -> Json:
    response = site.ask(token or site.admin_token, method, f"/v1/fleet/{path}", body)
    equal(response.status, status, response.text())
    return dict(response.json())


def submit(project: str, files: Json, query: str = "", status: int = 200, token: str = "", **fields: Any) -> Json:
    services = []
    for name, keys in files.items():
        file = {"edition": 2, "project": project, "name": name, **keys}
        entry: Json = {key: file.pop(key) for key in SUBMISSION_KEYS if key in file}
        services.append({"file": json.dumps({key: value for key, value in file.items() if value is not None}), **entry})
    return call("POST", f"projects/{project}/deployments{query}", {"services": services, **fields}, status, token)


def follow(result: Json, state: str = "succeeded") -> Json:
    path = f"projects/{result['project']}/deployments/{result['deployment']}"
    seen = call("GET", path)

    def has_ended() -> bool:
        if not seen["ended"]:
            seen.update(call("GET", f"{path}?index={seen['index']}&wait=5s"))
        return bool(seen["ended"])

    wait_until("the deployment ends", has_ended, 180)
    equal(seen["state"], state, seen)
    return seen


def column(result: Json, field: str) -> Json:
    return {service["short_name"]: service.get(field) for service in result["services"]}


def new_token(name: str, rules: str) -> str:
    site.run("access", "policy", "put", name, rules)
    body = {"Description": name, "Policies": [{"Name": name}]}
    return str(site.ask(site.admin_token, "PUT", "/v1/acl/token", body).json()["SecretID"])


def a_submission_is_stored_whole_or_not_at_all() -> None:
    database = {**WORKER, "run": "postgres", "volumes": "data"}
    rejected: list[tuple[Json, int, str]] = [
        ({"b": {**JOB, "env": {"A": "secret:unset"}}}, 404, "b: "),
        ({"b": {**JOB, "project": "other"}}, 400, "project: whole"),
        ({"b": {**JOB, "name": "a"}}, 400, "twice"),
        ({"b": {**JOB, "dir": "."}}, 400, "upload"),
        ({"b": {**JOB, "after": ["c"]}, "c": {**JOB, "after": ["b"]}}, 400, "cycle"),
        ({"b": {**JOB, "predecessors": {"taken": True}}}, 400, "not in this project"),
        ({"b": database, "c": database}, 409, "second server")]
    for files, status, text in rejected:
        has(submit("whole", {"a": JOB, **files}, status=status)["error"], text)
    for body in [], {}, {"services": [1]}, {"services": [{}]}, {"service": []}:
        call("POST", "projects/whole/deployments", body, 400)
    for name in "taken", "a", 1:
        submit("whole", {"a": JOB}, status=400, remove=[name])
    call("GET", "projects/whole", status=404)


def new_services_refer_to_each_other_and_reserve_their_names_and_hosts() -> None:
    files = {"caller": {**JOB, "needs": ["taken"], "after": ["taken"]}, "taken": WEB}
    result = submit("names", files, "?dry-run")
    equal(column(result, "file")["caller"]["needs"], ["names-taken"])
    equal(column(result, "after")["caller"], ["names-taken"])
    late = {**WEB, "route": "late.test"}
    submit("names", {"gate": ENDLESS, "late": {**late, "after": ["gate"]}}, source={"commit": "bb", "time": 20})
    equal(column(submit("rival", {"late": JOB}, "?dry-run"), "name"), {"late": "rival-late"})
    has(submit("rival", {"other": late}, status=409)["error"], "late.test")
    equal(submit("names", {"x": JOB}, status=409, source={"commit": "aa", "time": 10})["reason"], "older_commit")


def a_dry_run_and_the_history_show_the_changes() -> None:
    old = {**JOB, "run": "echo renamed"}
    follow(submit("plan", {"same": JOB, "edit": {**JOB, "env": {"A": "first"}}, "grow": WORKER, "old": old, "gone": JOB, "rest": JOB}))
    files = {"same": JOB, "edit": {**JOB, "env": {"A": "second"}}, "grow": {**WORKER, "scale": 2}, "new": old, "more": ENDLESS}
    result = submit("plan", files, "?dry-run", remove=["old", "gone"])
    changes = {"same": "unchanged", "edit": "changed", "grow": "scaled", "new": "renamed", "more": "added", "old": "removed",
               "gone": "removed", "rest": "left_running"}
    equal(column(result, "change"), changes)
    equal([name for name, restarts in column(result, "restarts").items() if restarts], ["edit"])
    equal(column(result, "differences")["edit"], [{"key": "env.A", "from": "first", "to": "second"}])
    has(submit("plan", {"same": WORKER}, status=409)["error"], "a job into a service")
    equal(column(follow(submit("plan", files, remove=["old", "gone"])), "change"), changes)
    history = call("GET", "projects/plan/deployments")["deployments"]
    equal([(entry["number"], len(entry["changes"])) for entry in history], [(2, 6), (1, 6)])
    hidden = call("GET", "projects/plan/deployments/2?files", token=new_token("viewer", 'fleet = "read"'))
    equal(column(hidden, "keys")["edit"], ["env.A"])
    check(not any(value in json.dumps(hidden) for value in ('"first"', '"second"', "echo renamed")), hidden)


def a_lock_and_a_newer_commit_stop_a_deployment() -> None:
    files = {"task": JOB}
    older: Json = {"commit": "aa", "time": 10}
    follow(submit("my_app", files, source={"commit": "bb", "time": 20}))
    equal(submit("my_app", files, status=409, source=older)["reason"], "older_commit")
    equal(submit("my_app", files, "?dry-run", source={**older, "ancestors": ["bb"]})["warnings"], [])
    first_edition = submit("my_app", {"task": {**JOB, "edition": None}}, "?dry-run", source=older)
    equal((first_edition["blocked"], len(first_edition["warnings"])), ("", 1))
    call("PUT", "projects/my_app/lock", {"user": "Ann", "reason": "the sale"})
    equal(call("GET", "projects/my_app")["lock"]["reason"], "the sale")
    has(submit("my_app", files, status=409)["error"], "Ann", "the sale")
    equal(submit("my_app", files, "?dry-run")["blocked"], "locked")
    equal(call("POST", "deploy", {"project": "my_app", "name": "task", **JOB}, 409)["reason"], "locked")
    wait_until("the history has the lock", lambda: recorded_actions("my_app") == {"submitted", "succeeded", "locked"})
    with ThreadPoolExecutor() as pool:
        unlocked = pool.submit(wait_for_unlock, call("GET", "projects/my_app"))
        call("DELETE", "projects/my_app/lock")
        unlocked.result()
    follow(submit("my_app", files, source=older, allow_older=True))
    equal(call("GET", "projects/my_app")["running"]["source"]["commit"], "aa")


def wait_for_unlock(project: Json) -> None:
    """The request times out unless the change ends the blocking read."""
    while project["lock"] is not None:
        project = call("GET", f"projects/{project['name']}?index={project['index']}&wait=5m")


def recorded_actions(project: str) -> set[str]:
    changes = site.ask(site.admin_token, "GET", "/v1/flotilla/changes").json()["changes"]
    return {change["action"] for change in changes if change.get("project") == project}


def a_rollback_keeps_databases_and_removes_auth_only_on_request() -> None:
    web, store = {**WEB, "route": "back.test"}, {**JOB, "database": True}
    follow(submit("back", {"site": web, "store": store}))
    call("POST", "projects/back/rollback", status=404)
    follow(submit("back", {"site": {**web, "auth": "staff"}, "store": {**store, "run": "echo"}, "extra": JOB}))
    for path in "projects/back/rollback", "services/site/rollback":
        equal(call("POST", path, status=409)["reason"], "removes_auth")
    result = call("POST", "projects/back/rollback", {"allow_unprotected": True})
    has(result["warnings"][0], "auth: staff")
    for view in result, follow(result):
        equal((view["restores"], column(view, "change")), (1, {"site": "changed", "store": "left_running", "extra": "removed"}))
    follow(call("POST", "projects/back/rollback", {"deployment": 2}))
    has(call("POST", "services/site/rollback?allow-unprotected", {"release": 1})["warnings"][0], "open to everyone")


def a_rollback_keeps_the_auth_of_a_failed_release_and_of_a_moved_route() -> None:
    web = {**WEB, "route": "moved.test"}
    for version in "12":
        follow(submit("moved", {"portal": {**web, "env": {"VERSION": version}}}))
    call("POST", "deploy", {**web, "edition": 2, "project": "moved", "name": "portal", "auth": "staff", "test": "false"})
    wait_until("the release fails", lambda: call("GET", "services/portal")["release"]["phase"] == "failed", 180)
    equal(call("POST", "services/portal/rollback", status=409)["reason"], "removes_auth")
    follow(submit("moved", {"portal": WEB, "office": {**web, "auth": "staff", "after": ["portal"]}}))
    equal(call("POST", "projects/moved/rollback", status=409)["reason"], "removes_auth")


def a_rollback_removes_private_paths_only_on_request() -> None:
    for paths in ["/a"], ["/a", "/b"]:
        follow(submit("paths", {"pages": {**WEB, "route": "paths.test", "private_paths": paths}}))
    for path in "services/pages/rollback", "projects/paths/rollback":
        has(str(call("POST", path, status=409)), "removes_auth", "removes /b from")
    follow(call("POST", "projects/paths/rollback", {"allow_unprotected": True}))
    many = [f"/{number}" for number in range(limits.value("ROUTE_PRIVATE_PATHS_MAX"))]
    for name, removed in ("pages", []), ("sheets", ["pages"]):
        submit("paths", {name: {**WEB, "route": "paths.test", "private_paths": ["/a", *many[1:]]}}, "?dry-run", remove=removed)
        has(submit("paths", {name: {**WEB, "route": "paths.test", "private_paths": many}}, status=400, remove=removed)["error"], "257 old and new")


def a_gateway_rollback_neither_opens_nor_breaks_a_route_unasked() -> None:
    def put(path: str, body: Json, status: int = 200) -> Json:
        response = site.ask(site.admin_token, "PUT", f"/v1/flotilla/gateway{path}", body)
        equal(response.status, status, response.text())
        return dict(response.json())

    follow(submit("guarded", {"desk": {**WEB, "route": "desk.test", "auth": "clerks"}}))
    route = {"id": "desk", "match": "desk.test/admin", "to": "desk"}
    first = put("", {"routes": [route]})["version"]
    files: list[Json] = [{"routes": [{**route, "allow": "10.0.0.0/8"}]}, {"routes": [route], "auth": {"clerks": {"key": {"keys": {"ann": "sha256:" + "a" * 64}}}}}]
    for file in files:
        protected = put("", file)["version"]
        equal(put("/version", {"to": first}, 409)["reason"], "removes_auth")
        put("/version?allow-unprotected", {"to": first})
        put("/version", {"to": protected})


def after_warns_of_a_name_that_no_file_has_deployed() -> None:
    warnings = submit("legacy", {"next": {**JOB, "after": ["taken", "tkaen"]}}, "?dry-run")["warnings"]
    equal([text.split(":")[0] for text in warnings if "after" in text], ['next does not wait for "tkaen" in "after"'])


def a_project_token_reaches_only_its_project() -> None:
    token = new_token("ci", 'project "shop-staging" { policy = "write" }')
    task = {**JOB, "environment": "staging", "isolated": True}
    follow(submit("shop-staging", {"task": {**task, "user": "nobody"}}))
    equal(follow(submit("shop-staging", {"task": task}, token=token, user="Ann"))["who"], "Ann (ci)")
    wait_until("the audit log has it", lambda: 'shop-staging/deployments detail="deployment 2"' in site.fleet.any().log())
    has(submit("shop-staging", {"task": {**task, "user": "nobody"}}, status=403, token=token)["error"], "host_user")
    has(call("POST", "projects/shop-staging/rollback", None, 403, token)["error"], "host_user")
    listed = call("GET", "projects", token=token)["projects"]
    equal([(project["base"], project["environment"]) for project in listed], [("shop", "staging")])
    for path in "", "/deployments", "/deployments/1":
        call("GET", f"projects/legacy{path}?project=shop-staging", None, 404, token)
    for method, path in ("POST", "deployments"), ("POST", "rollback"), ("POST", "accept"), ("POST", "cancel"), ("PUT", "lock"), ("DELETE", "lock"):
        call(method, f"projects/legacy/{path}", None, 403, token)
    legacy = next(project for project in call("GET", "projects")["projects"] if project["name"] == "legacy")
    equal((legacy["services"], legacy["running"]), (["taken"], None))
    narrow = new_token("narrow", 'fleet = "write"  service "taken" { policy = "deny" }')
    submit("legacy", {"next": JOB}, status=403, token=narrow, remove=["taken"])


def root_manages_pushes_without_acls() -> None:
    with SecuredNode(pathlib.Path(sys.argv[1]).resolve()) as plain:
        has(plain.run("git", "init", "notes"), "/git/notes.git")
        plain.run("git", "rm", "notes")


CASES = [a_submission_is_stored_whole_or_not_at_all, new_services_refer_to_each_other_and_reserve_their_names_and_hosts,
         a_dry_run_and_the_history_show_the_changes, a_lock_and_a_newer_commit_stop_a_deployment,
         a_rollback_keeps_databases_and_removes_auth_only_on_request, a_rollback_keeps_the_auth_of_a_failed_release_and_of_a_moved_route,
         a_rollback_removes_private_paths_only_on_request, after_warns_of_a_name_that_no_file_has_deployed, a_project_token_reaches_only_its_project,
         a_gateway_rollback_neither_opens_nor_breaks_a_route_unasked, root_manages_pushes_without_acls]

if __name__ == "__main__":
    site = SecuredNode(pathlib.Path(sys.argv[1]).resolve())
    with site:
        site.fleet.deploy("taken", project="legacy", **JOB)
        site.enable_acls()
        sys.exit(run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
