#!/usr/bin/env python3
"""The rig retries a case only after an election or a stall that it observed, and reports each retry. Output is TAP."""

import contextlib
import io
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402
import stalls  # noqa: E402
from child import die_with_parent  # noqa: E402


def outcome(case: Callable[[], None], stall: str = "") -> tuple[str, list[str]]:
    """The final failure of a case, if any, and the lines that were printed, when the watcher reports this stall."""
    printed, failure = io.StringIO(), ""
    watcher = mock.Mock(take=lambda: stall)
    with mock.patch.object(rig.DISTURBANCES, "watcher", watcher), contextlib.redirect_stdout(printed):
        try:
            rig.attempt(case, "case")
        except rig.Failure as error:
            failure = str(error)
    return failure, printed.getvalue().splitlines()


def failing_once(check: Callable[[bool, str], None]) -> Callable[[], None]:
    results = iter((False, True))
    return lambda: check(next(results), "too slow")


@contextlib.contextmanager
def spinners(count: int) -> Iterator[list[subprocess.Popen]]:
    """Processes that compete for one CPU."""
    processes = [subprocess.Popen(["sh", "-c", "while :; do :; done"], preexec_fn=die_with_parent) for _ in range(count)]
    try:
        for process in processes:
            os.sched_setaffinity(process.pid, {min(os.sched_getaffinity(0))})
        yield processes
    finally:
        for process in processes:
            process.kill()
            process.wait()


def a_failure_on_a_calm_machine_is_final() -> None:
    seen = outcome(failing_once(rig.check_calm))
    rig.check(seen == ("too slow (no election or stall was observed)", []), seen)


def a_failure_during_a_stall_is_retried_and_reported() -> None:
    seen = outcome(failing_once(rig.check_calm), "a stall")
    rig.check(seen == ("", ["# RETRY case: a stall: too slow"]), seen)


def a_plain_check_is_never_retried() -> None:
    seen = outcome(failing_once(rig.check), "a stall")
    rig.check(seen == ("too slow", []), seen)


def a_failure_that_recurs_is_final() -> None:
    failure, printed = outcome(lambda: rig.check_calm(False, "too slow"), "a stall")
    rig.check(failure == "a stall: too slow" and len(printed) == rig.ATTEMPTS - 1, (failure, printed))


def only_an_election_during_the_attempt_counts() -> None:
    with tempfile.TemporaryDirectory() as folder:
        node = rig.Node("flotilla", 1, (1, 2, 3), pathlib.Path(folder, "n1"), "")

        def elect() -> None:
            with open(node.log_path, "a") as log:
                log.write("WARN leadership_lost group=1 term=2\n")
            rig.check_calm(False, "moved")

        seen = outcome(elect)[1]
        rig.check(seen[0] == "# RETRY case: node 1 logged leadership_lost: moved", seen)
        seen = outcome(failing_once(rig.check_calm))
        rig.check(seen[0] and not seen[1], seen)


def a_rejected_request_is_repeated_only_for_an_observed_cause() -> None:
    def rejected_once(text: str) -> Callable[[], None]:
        responses = iter((text, ""))
        return lambda: rig.until_accepted("a write", lambda: next(responses), str)

    seen = outcome(rejected_once("503 no_leader"))
    rig.check(seen == ("", ["# RETRY case: the node had no leader: a write: 503 no_leader"]), seen)
    seen = outcome(rejected_once("500 io"))
    rig.check(seen == ("a write: 500 io (no election or stall was observed)", []), seen)
    seen = outcome(lambda: rig.until_accepted("a write", mock.Mock(side_effect=(TimeoutError, "")), str))
    rig.check(seen == ("a write: no response in time (no election or stall was observed)", []), seen)


def a_process_that_waits_for_a_cpu_is_a_stall() -> None:
    watcher = stalls.Watcher()
    with spinners(4):
        rig.wait_until("a stall is measured", lambda: "thread sh of process" in watcher.take(), pause_s=stalls.SAMPLE_S)


def a_process_that_hangs_is_no_stall() -> None:
    with spinners(1) as (process,):
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)
        sampler = stalls.Sampler(process.pid)
        sampler.longest_wait()
        rig.check(sampler.waited_ns and sampler.longest_wait() == (0.0, ""), sampler.waited_ns)


if __name__ == "__main__":
    sys.exit(rig.run_cases([
        a_failure_on_a_calm_machine_is_final, a_failure_during_a_stall_is_retried_and_reported,
        a_plain_check_is_never_retried, a_failure_that_recurs_is_final, only_an_election_during_the_attempt_counts,
        a_rejected_request_is_repeated_only_for_an_observed_cause, a_process_that_waits_for_a_cpu_is_a_stall,
        a_process_that_hangs_is_no_stall]))
