#!/usr/bin/env python3
"""A crash, a sanitizer report or an unexpected exit of any Flotilla process fails the test that caused it (tests/lib/crashes.py).

crashes_test.py PROGRAM PLANTED_BUGS: prints TAP. Each check runs a careless case that asserts nothing, and expects the rig to fail it.
"""

import os
import pathlib
import signal
import subprocess
import sys
from collections.abc import Callable

LIBRARY = pathlib.Path(__file__).resolve().parents[2] / "lib"
sys.path.insert(0, str(LIBRARY))
import rig  # noqa: E402
from fleet_rig import Fleet, has_ended  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM, PLANTED_BUGS = sys.argv[1], pathlib.Path(sys.argv[2]).resolve()


def failure_of(careless_case: Callable[[], object]) -> str:
    try:
        rig.attempt(careless_case, "careless")
    except rig.Failure as failure:
        return str(failure)
    return ""


def expect_failure(careless_case: Callable[[], object], *texts: str) -> None:
    failure = failure_of(careless_case)
    check(any(text in failure for text in texts), f"expected a failure with one of {texts}, but got: {failure or 'a pass'}")


def plant(bug: str) -> Callable[[], object]:
    return lambda: subprocess.run([PLANTED_BUGS, bug], timeout=60)


def parent_of(pid: int) -> int:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("\nPPid:")[1].split()[0])


def crash(pid: int, how: signal.Signals, is_over: Callable[[int], bool] = has_ended) -> Callable[[], object]:
    def send() -> None:
        os.kill(pid, how)
        wait_until("the process ends", lambda: is_over(pid))
    return send


def planted_bugs_fail_a_case() -> None:
    check(failure_of(plant("none")) == "", "a correct program failed")
    expect_failure(plant("check"), 'check failed: strcmp(bug, "check") != 0')
    expect_failure(plant("wild-pointer"), "crashed with SIGSEGV", "Sanitizer: SEGV")
    expect_failure(plant("stack-overflow"), "crashed with SIGSEGV", "Sanitizer: stack-overflow", "Sanitizer:DEADLYSIGNAL")
    program = PLANTED_BUGS.read_bytes()
    if b"__asan_init" in program:
        expect_failure(plant("heap-overflow"), "AddressSanitizer: heap-buffer-overflow")
        expect_failure(plant("signed-overflow"), "runtime error: signed integer overflow")
        expect_failure(plant("leak"), "LeakSanitizer: detected memory leaks")
    if b"__tsan_init" in program:
        expect_failure(plant("race"), "ThreadSanitizer: data race")


def a_crash_of_a_shim_the_spawner_or_the_server_fails_a_case() -> None:
    with Fleet(PROGRAM, 1) as fleet:
        for name in ("first", "second"):
            fleet.deploy(name, run="sleep 999", listen="none")
        shim, other_shim = (parent_of(fleet.wait_ready(name, 1)[0]["pid"]) for name in ("first", "second"))
        expect_failure(crash(shim, signal.SIGSEGV), "SIGSEGV in flotilla-shim", "Sanitizer: SEGV")
        expect_failure(crash(parent_of(other_shim), signal.SIGABRT), "crashed with SIGABRT")
        # The exit status is available only after the last thread has ended.
        node = fleet.nodes[0]
        expect_failure(crash(node.process.pid, signal.SIGABRT, lambda _: not node.runs()), "ended unexpectedly with status -6")


def a_cluster_fails_if_a_server_was_killed_by_someone_else() -> None:
    def careless_case() -> None:
        with rig.Cluster(PROGRAM, 1) as cluster:
            node = cluster.nodes[0]
            subprocess.run(["kill", "-KILL", str(node.process.pid)], check=True)
            wait_until("the server ends", lambda: not node.runs())

    try:
        careless_case()
    except rig.Failure as failure:
        check("n1.log ended unexpectedly with status -9" in str(failure), str(failure))
    else:
        raise rig.Failure("the cluster ended without a failure")


def a_crash_outside_of_any_case_fails_the_program() -> None:
    script = "import rig, subprocess, sys; subprocess.run(sys.argv[1:])"
    done = subprocess.run([sys.executable, "-B", "-c", script, PLANTED_BUGS, "check"], cwd=LIBRARY, capture_output=True, text=True, timeout=60)
    check(done.returncode == 1 and "check failed" in done.stderr, f"status {done.returncode}: {done.stderr}")


if __name__ == "__main__":
    sys.exit(rig.run_cases([planted_bugs_fail_a_case, a_crash_of_a_shim_the_spawner_or_the_server_fails_a_case,
                            a_cluster_fails_if_a_server_was_killed_by_someone_else, a_crash_outside_of_any_case_fails_the_program]))
