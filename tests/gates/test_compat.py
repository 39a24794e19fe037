#!/usr/bin/env python3
"""Negative tests of the compatibility gate: for each kind, an item that works is accepted and one that does not is named.

The gate runs once, on a list of all cases and a small source tree. Output is TAP.

usage: test_compat.py FLOTILLA
"""

import pathlib
import re
import subprocess
import sys
import tempfile

TOOLS = pathlib.Path(__file__).resolve().parents[2] / "tools"
sys.path.insert(0, str(TOOLS))
import check_compat  # noqa: E402

# Neither the file's place nor the symbols are those of the real tree.
SOURCE = r"""
/* A comment is not enough for "commented". */
#define TABLE(X) X(ANY_USED, "used", INFO, "text") X(ANY_IDLE, "idle", INFO, "text")
static const char *const names[] = {"kept", "no_leader", "{\"inline\":1}", "short|long", "not_a_reason"};
static int row = ANY_USED;
"""
ROUTE = '{"routes":[{"match":"/*","to":"a","%s":"1s"}]}'
SERVICE = '{"name":"a","run":"true","stop":{"%s":"%s"}}'
LEVEL = "request http GET /v1/flotilla/level -> 200\n  field "
# The claim, an item that works, and one that does not.
CASES = [
    ("unknown_command", "command kv get", "command kv fetch"),
    ("subcommand_taken_for_an_argument", "command service mode", "command service gone"),
    ("flag_of_another_command", "flag kv put --flags 1", "flag kv ls --flags 1"),
    ("flag_that_rejects_its_value", "flag server --drain 30s", "flag server --edges 30s"),
    ("switch_that_now_takes_a_value", "flag server --worker", "flag server --name"),
    ("flag_of_consul_agent", "flag consul agent -node=a", "flag consul agent -gone=a"),
    ("flag_of_nats_server", "flag nats-server -p=1", "flag nats-server -gone=1"),
    ("key_of_the_server_file", "server-key edges: 1", "server-key gone: 1"),
    ("key_of_the_gateway_file", "gateway-key routes.timeout " + ROUTE % "timeout", "gateway-key routes.timeot " + ROUTE % "timeot"),
    ("key_of_the_service_file", "service-key stop.grace " + SERVICE % ("grace", "1s"), "service-key stop.gone " + SERVICE % ("gone", "1s")),
    ("choice_of_the_service_file", "service-key stop.signal " + SERVICE % ("signal", "SIGINT"),
     "service-key stop.signal " + SERVICE % ("signal", "SIGGONE")),
    ("unknown_route", "route http GET /v1/kv/*", "route http GET /v1/gone"),
    ("method_of_a_route", "route http PUT /v1/txn", "route http DELETE /v1/txn"),
    ("route_of_another_listener", "route nats_monitor GET /varz", "route loki GET /varz"),
    ("reason_in_a_response", "request http PUT /v1/gone -> 404 no_such_path", "request http PUT /v1/gone -> 404 not_found"),
    ("exit_code_of_a_command", "request cli kv get large -> exit 0", "request cli kv get gone -> exit 0"),
    ("field_of_a_response", LEVEL + ".level number", LEVEL + ".gone any"),
    ("type_of_a_field", LEVEL + ".wait any", LEVEL + ".wait number"),
    ("field_of_jetstream", "request nats $JS.API.INFO -> reply\n  field .streams number", "request nats $JS.API.INFO -> reply\n  field .gone any"),
    ("setting", 'setting tombstones.max {"value": 5000}', 'setting gone {"value": 5000}'),
    ("metric_that_is_not_exported", "metric flotilla_raft_term gauge", "metric flotilla_gone gauge"),
    ("label_of_a_metric", "metric flotilla_node_info gauge name", "metric flotilla_node_info gauge gone"),
    ("type_of_a_metric", "metric flotilla_raft_term gauge", "metric flotilla_raft_term counter"),
    ("event_that_is_not_logged", "event node_started", "event gone"),
    ("key_of_an_event", "event node_started id", "event node_started gone"),
    ("reason_without_help", "reason no_leader", "reason not_a_reason"),
    ("reason_that_left_the_source", "reason no_leader", "reason no_route"),
    ("name_in_a_comment_only", "field-name inline", "field-name commented"),
    ("name_among_alternatives", "nats-key-name long", "nats-key-name lon"),
    ("event_that_nothing_logs", "event-name used", "event-name idle"),
    ("metric_that_nothing_counts", "metric-name idle unused", "metric-name idle"),
    ("unknown_kind", "field-name kept", "filed-name kept"),
    *((f"lost_{kind.replace('-', '_')}", f"{kind} kept", f"{kind} gone") for kind in check_compat.CHECKS if kind.endswith("-name")),
]


def run_gate(program: str, lines: list[str]) -> subprocess.CompletedProcess:
    with tempfile.TemporaryDirectory() as home:
        root = pathlib.Path(home)
        (root / "src" / "any").mkdir(parents=True)
        (root / "src" / "any" / "where.c").write_text(SOURCE)
        (root / "list.txt").write_text("".join(f"{line}\n" for line in lines))
        return subprocess.run([sys.executable, TOOLS / "check_compat.py", program, "--root", root, "--list", root / "list.txt"],
                              capture_output=True, text=True)


def main() -> int:
    lines: list[str] = []
    places = []  # of each case: the lines of its good item, and the last line of its bad one
    for _, good, bad in CASES:
        first = len(lines) + 1
        lines += good.splitlines()
        good_lines = set(range(first, len(lines) + 1))
        lines += bad.splitlines()
        places.append((good_lines, len(lines)))
    done = run_gate(sys.argv[1], lines)
    named = {int(number) for number in re.findall(r"^list\.txt:(\d+): ", done.stdout, re.M)}
    verdicts = [(f"{claim}_is_rejected", bad in named and not good & named) for (claim, _, _), (good, bad) in zip(CASES, places)]
    verdicts += [("the_gate_fails", done.returncode == 1 and not done.stderr),
                 ("an_empty_list_is_rejected", "nothing to check" in run_gate(sys.argv[1], []).stdout),
                 ("every_kind_has_a_case", set(check_compat.CHECKS) <= {bad.split()[0] for _, _, bad in CASES})]
    print(f"1..{len(verdicts)}")
    for number, (claim, holds) in enumerate(verdicts, 1):
        print(f"{'ok' if holds else 'not ok'} {number} - {claim}")
    if all(holds for _, holds in verdicts):
        return 0
    print("".join(f"# {line}\n" for line in (done.stdout + done.stderr).splitlines()), end="")
    return 1


if __name__ == "__main__":
    sys.exit(main())
