#!/usr/bin/env python3
"""The test runner must not take a failure for a success: how rows of meson's log become counted cases, and what
happens when tests are skipped that nobody allowed to be. Output is TAP."""

import contextlib
import io
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest.mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tools"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import background  # noqa: E402
import check_lint  # noqa: E402
import plans  # noqa: E402
import released  # noqa: E402
import run_part  # noqa: E402
import run_tests  # noqa: E402  (the path comes first)
import touched  # noqa: E402


def count(result, stdout="", stderr="", status=0):
    row = {"name": "flotilla:unit / t", "result": result, "stdout": stdout, "stderr": stderr, "duration": 1.0,
           "returncode": status}
    cases = run_tests.cases_of("unit", row, "")
    return {kind: sorted(c.name for c in cases if c.outcome == kind) for kind in ("passed", "failed", "skipped")}


def skips(listed, names, suites=("unit",), some=None):
    """The complaints about these skipped cases under this list."""
    with tempfile.TemporaryDirectory() as folder:
        root = pathlib.Path(folder)
        (root / "tests").mkdir()
        (root / "tests/skipped.txt").write_text(listed)
        run_tests.ROOT, kept = root, run_tests.ROOT
        try:
            return [c.detail for c in run_tests.check_skips([run_tests.Case(n, "skipped") for n in names], set(suites), some)]
        finally:
            run_tests.ROOT = kept


def cases_are_counted_one_by_one():
    both = count("OK", "[       OK ] a\n[       OK ] b\n[  PASSED  ] 2 test(s).\n")
    assert both["passed"] == ["unit/t/a", "unit/t/b"], both


def program_without_cases_is_one():
    assert count("OK", "hello\n")["passed"] == ["unit/t"]


def failed_case_is_counted_once():
    got = count("FAIL", "[       OK ] a\n[  FAILED  ] b\n", "[  FAILED  ] 1 test(s), listed below:\n[  FAILED  ] b\n", 1)
    assert got == {"passed": ["unit/t/a"], "failed": ["unit/t/b"], "skipped": []}, got


def crash_after_good_cases_is_a_failure():
    got = count("FAIL", "[       OK ] a\n", "Sanitizer: heap-use-after-free", -6)
    assert got["failed"] == ["unit/t"] and got["passed"] == ["unit/t/a"], got


def timeout_is_a_failure():
    assert count("TIMEOUT")["failed"] == ["unit/t"]


def interrupted_program_is_a_failure():
    assert count("INTERRUPT")["failed"] == ["unit/t"]


def interrupted_program_of_a_change_is_cut():
    row = {"name": "t", "result": "INTERRUPT", "stdout": "1..2\nok 1 - a\n", "duration": 1.0}
    assert [(c.name, c.outcome) for c in run_tests.cases_of("wire", row, "", True)] == [("wire/t/a", "passed"), ("wire/t", "cut")]
    row["stdout"] += "not ok 2 - b\n"
    assert [c.outcome for c in run_tests.cases_of("wire", row, "", True)] == ["passed", "failed"]


def tap_failure_is_a_failure():
    got = count("FAIL", "1..2\nok 1 - a\nnot ok 2 - b\n", "", 1)
    assert got["failed"] == ["unit/t/b"] and got["passed"] == ["unit/t/a"], got


def a_failure_has_its_reason_however_much_is_printed_after_it():
    row = {"name": "t", "result": "FAIL", "stdout": "not ok 1 - a\n# Failure: one\n# two\nnot ok 2 - b\n", "stderr": "log\n" * 100, "duration": 1.0}
    assert [case.reason for case in run_tests.cases_of("wire", row, "")] == ["Failure: one two", "FAIL"]


def retries_are_named_and_counted_before_the_last_line():
    row = {"name": "t", "result": "OK", "stdout": "# RETRY a: a stall\n# RETRY a: an election\nok 1 - a\nok 2 - b\n", "duration": 1.0}
    assert run_tests.summary(run_tests.cases_of("wire", row, "")) == [
        "RETRIED wire/t/a: a stall", "RETRIED wire/t/a: an election", "2 retries", "2 passed, 0 failed, 0 skipped"]
    assert run_tests.summary([run_tests.Case("a", "passed")]) == ["0 retries", "1 passed, 0 failed, 0 skipped"]


def exit_77_is_a_skip():
    assert count("SKIP")["skipped"] == ["unit/t"]


def single_skipped_case_is_a_skip():
    got = count("OK", "[  SKIPPED ] a\n[       OK ] b\n[  SKIPPED ] 1 test(s), listed below:\n")
    assert got["skipped"] == ["unit/t/a"] and got["passed"] == ["unit/t/b"], got


def skip_for_a_release_that_is_not_chosen_needs_no_line():
    def complaints(result, stdout):
        row = {"name": "t", "result": result, "stdout": stdout, "duration": 1.0}
        return [case.name for case in run_tests.check_skips(run_tests.cases_of("wire", row, ""), {"wire"}, {"wire/t"})]

    assert complaints("SKIP", f"1..0 # SKIP {released.NOT_CHOSEN}\n") == []
    assert complaints("OK", f"ok 1 - a # SKIP {released.NOT_CHOSEN}\nok 2 - b # SKIP no time\n") == ["wire/t/b (skip)"]


def seeds_choose_the_latest_release_and_each_older_one_in_turn():
    assert [released.chosen(seed) for seed in range(len(released.OLDER))] == [[older, released.LATEST] for older in released.OLDER]
    with tempfile.TemporaryDirectory() as folder, unittest.mock.patch.dict(os.environ, FLOTILLA_TEST_SEED="0"), \
            unittest.mock.patch.multiple(released, BUILDS=pathlib.Path(folder), build_once=lambda version: version):
        assert [version for version in released.COMMITS if released.program(version)] == released.chosen(0)


def test_that_passes_in_another_build_may_skip_all_its_cases() -> None:
    cases = [run_tests.Case("wire/t/a", "passed"), run_tests.Case("wire/t@tsan", "skipped"), run_tests.Case("wire/t/b", "skipped")]
    assert [case.name for case in run_tests.check_skips(cases, {"wire"}, {"wire/t"})] == ["wire/t/b (skip)"]


def listed_skip_is_fine():
    assert skips("unit/t always no such hardware\n", ["unit/t"]) == []


def unlisted_skip_is_refused():
    assert "does not say so" in skips("", ["unit/t"])[0]


def skip_whose_condition_does_not_hold_is_refused():
    assert "does not say so" in skips("unit/t no:sh no shell\n", ["unit/t"])[0]


def listed_test_that_ran_is_refused():
    assert "but it is not" in skips("unit/t always no such hardware\n", [])[0]


def suite_that_did_not_run_is_not_asked():
    assert skips("wire/t always no such hardware\n", []) == []


def skip_without_a_reason_is_refused():
    assert "test, condition, reason" in skips("unit/t always\n", [])[0]


def unknown_condition_is_refused():
    assert "test, condition, reason" in skips("unit/t sometimes no luck\n", [])[0]


def skip_of_a_test_that_was_not_chosen_is_not_asked():
    assert len(skips("unit/t always no such hardware\nunit/u/* always no such hardware\n", [], some={"unit/u"})) == 1


class Linked(touched.Programs):
    """Two tests of an archive: one needs a member that needs another, one needs neither."""

    def __init__(self):
        self.paths = ["near", "far"]
        self.parts = {"near": ["near.o", "lib.a"], "far": ["far.o", "lib.a"], "lib.a": ["deep.o", "low.o", "other.o"]}

    def ask(self, *command):
        if command[0] == "nm":
            return ("near.o: main T 0 0\nnear.o: deep U\ndeep.o: deep T 0 0\ndeep.o: low U\nlow.o: low T 0 0\nlow.o: pthread_create U\n"
                    "far.o: main T 0 0\nfar.o: other U\nother.o: other T 0 0\n")
        return "low.o: #deps 2, deps mtime 1 (VALID)\n    ../src/low.c\n    ../src/low.h\n\nother.o: #deps 1\n    ../src/other.c\n"

    objects = ()


def program_is_touched_by_what_it_links_or_includes():
    assert Linked().touched({"src/low.h"}) == ["near"] and Linked().touched({"src/other.c"}) == ["far"]
    assert Linked().touched({"src/other.c", "src/low.c"}) == ["far", "near"]  # the smaller one is nearer
    assert Linked().touched({"docs/low.md"}) == []


def program_can_create_threads_if_one_of_its_objects_does() -> None:
    def threaded(programs: object) -> set[str]:
        with (unittest.mock.patch.object(run_tests, "paths_of", return_value={"a": "near", "b": "far"}),
              unittest.mock.patch.object(touched, "Programs", side_effect=[programs])):
            return run_tests.with_threads.__wrapped__(plans.DEV, ("a", "b", "unknown"))

    assert threaded(Linked()) == {"a", "unknown"}
    assert threaded(subprocess.CalledProcessError(1, "nm")) == {"a", "b", "unknown"}


def wire_test_is_touched_by_its_subsystem_and_what_it_imports() -> None:
    scripts = {f"wire_{name}": touched.ROOT / f"tests/wire/{subsystem}/{name}_test.py"
               for subsystem, name in (("gateway", "breaker"), ("consul", "locks"), ("kv", "kv"), ("app", "console"))}
    assert touched.wire_touched(scripts, {"src/kv/core/kv/kv_read.c"}) == ["wire_kv", "wire_locks", "wire_console"]
    assert touched.wire_touched(scripts, {"console/app.js"}) == ["wire_console"]
    assert touched.wire_touched(scripts, {"tests/wire/kv/kv_test.py"}) == ["wire_kv"]
    assert touched.wire_touched(scripts, {"tests/lib/upstream.py"}) == ["wire_breaker"]
    assert touched.wire_touched(scripts, {"README.md"}) == []


TESTS = {"gate_style": ["gate"], "core_kv": ["unit", "kv"], "core_stream": ["unit", "queue"], "sim_fixed": ["sim", "raft"],
         "sim_random": ["sim", "raft"], "golden": ["explore", "raft"], "wire_kv": ["wire", "kv", "smoke", "share0", "thread_share0"],
         "wire_queue": ["wire", "queue", "unsanitized"], "wire_clocks": ["wire", "cluster", "released", "share1"], "gate_lint": ["gate"],
         "failover": ["chaos"], "instruction_counts": ["instructions"], "fuzz_jute": ["fuzz-smoke", "zookeeper"]}


def _introspected(folder: str, what: str) -> list[dict]:
    return [{"name": name, "suite": [f"flotilla:{suite}" for suite in suites], "cmd": [name], "depends": []}
            for name, suites in TESTS.items() if what == "tests"]


def _events(*words: str, background_ends: bool = False) -> list[str]:
    """Runs a command line on TESTS without starting a process. Returns what was built and run, in order."""
    events = []
    job = unittest.mock.Mock(has_ended=lambda: background_ends)

    def compile_all(build: plans.Build, targets_for: object, ahead: object) -> run_tests.Case:
        events.append(f"{'finish' if ahead else 'compile'} {build.profile}")
        return run_tests.Case("build", "passed")

    with unittest.mock.patch.multiple(
            run_tests, introspected=_introspected, compile_all=compile_all, with_threads=lambda build, names: set(names),
            build_released=lambda seed: events.append("compile released") or run_tests.Case("build/released", "passed"),
            check_skips=lambda *_: [],
            build_ahead=lambda plan, build: events.append(f"begin {build.profile}") or job,
            run_suite=lambda step, tests, seed: events.extend(f"{name}@{step.build.profile}" for name in tests) or []):
        cases = run_tests.run_planned(plans.choose(plans.parse_arguments(words)), 1)
    return events + [case.detail for case in cases if case.outcome == "failed"]


def _tests_run(*words: str) -> list[str]:
    return [event for event in _events(*words) if "@" in event]


def default_tier_compiles_only_the_release_build() -> None:
    assert _events() == ["compile release", "gate_style@release", "wire_kv@release", "golden@release",
                         "core_kv@release", "core_stream@release", "sim_fixed@release"], _events()


def all_runs_every_test_and_the_wire_tests_with_sanitizers() -> None:
    ran = _tests_run("--all")
    assert {event.split("@")[0] for event in ran} == set(TESTS), ran
    assert {"wire_kv@dev", "wire_kv@tsan", "wire_queue@release", "core_kv@tsan"} <= set(ran) and "wire_kv@release" not in ran, ran


def ci_runs_every_test_once_with_every_seed() -> None:
    for seed in range(plans.WIRE_SHARES):
        ran = _tests_run("--ci", "--seed", str(seed))
        assert sorted(event.split("@")[0] for event in ran) == sorted(TESTS), ran


def ci_sanitizes_the_share_of_the_wire_tests_that_the_seed_chooses() -> None:
    assert _tests_run("--ci", "--seed", "8", "wire") == ["wire_queue@release", "wire_clocks@release", "wire_kv@dev"]
    assert _tests_run("--ci", "--seed", "9", "wire") == ["wire_kv@release", "wire_queue@release", "wire_clocks@dev"]
    assert _tests_run("--ci", "--seed", "12", "wire") == ["wire_queue@release", "wire_clocks@release", "wire_kv@tsan"]
    assert _tests_run("--ci", "--seed", "13", "wire") == ["wire_kv@release", "wire_queue@release", "wire_clocks@release"]
    assert f"wire_shares = {plans.WIRE_SHARES}\n" in (plans.ROOT / "tests/wire/meson.build").read_text()


def ci_compiles_in_the_background() -> None:
    builds = [event for event in _events("--ci", "--seed", "4") if "@" not in event]
    assert builds == ["compile release", "begin dev", "finish dev", "begin tsan", "compile released", "finish tsan", "begin fuzz",
                      "finish fuzz"], builds
    builds = [event for event in _events("--ci", "--seed", "4", background_ends=True) if "@" not in event]
    assert builds.index("begin fuzz") < builds.index("finish tsan"), builds


def ci_runs_the_tier_that_the_readme_names() -> None:
    assert "exec ./test --ci " in (plans.ROOT / ".ci/run").read_text()
    assert "CI runs ./test --ci" in (plans.ROOT / "README.md").read_text()


def whole_shares_are_selected_by_suite_so_that_they_start_by_priority() -> None:
    plain, sanitized, _ = (step for step in plans.ci_plan(0).steps if step.suite == "wire")
    rest = ["--suite", "wire", "--no-suite", "share0", "--no-suite", "thread_share4"]
    with unittest.mock.patch.object(run_tests, "introspected", _introspected):
        assert run_tests.selection(plain, ["wire_queue", "wire_clocks"], False) == rest
        assert run_tests.selection(plain, ["wire_queue"], False) == [*rest, "wire_queue"]
        assert run_tests.selection(sanitized, ["wire_kv"], False) == ["--suite", "share0"]


def lint_since_a_commit_checks_changed_files_and_their_modules() -> None:
    def git(*words: str) -> None:
        subprocess.run(["git", "-c", "user.name=a", "-c", "user.email=a@example.com", *words], cwd=root, check=True, capture_output=True)

    def checked(commit: str) -> list[str]:
        return [path.name for path in check_lint.changed_since(root, commit, sorted(root.rglob("*.c")))]

    with tempfile.TemporaryDirectory() as folder:
        root = pathlib.Path(folder).resolve()
        module = root / "src/a/core/one"
        module.mkdir(parents=True)
        for name, text in (("one.h", ""), ("one.c", '#include "one/one.h"\n'), ("edited.c", ""), ("same.c", "")):
            (module / name).write_text(text)
        for words in (["init"], ["add", "."], ["commit", "-m", "release"]):
            git(*words)
        for name in ("one.h", "edited.c", "new.c"):
            (module / name).write_text("int a;\n")
        assert checked("HEAD") == ["edited.c", "new.c", "one.c"]
        assert "same.c" in checked("0123abcd")
        (root / ".clang-tidy").touch()
        assert "same.c" in checked("HEAD")


def subsystem_runs_only_its_tests() -> None:
    assert _tests_run("kv") == ["wire_kv@release", "core_kv@dev"]
    assert _tests_run("queue") == ["wire_queue@release", "core_stream@dev"]
    assert _events("cluster")[:3] == ["compile release", "compile released", "wire_clocks@release"]
    assert _tests_run("raft") == ["golden@release", "sim_fixed@dev"]
    assert _tests_run("raft", "--all") == ["sim_fixed@dev", "sim_random@dev", "golden@release"]


def named_suite_runs_as_in_all() -> None:
    assert _tests_run("sim", "chaos") == ["sim_fixed@dev", "sim_random@dev", "failover@release"]
    assert _tests_run("--quick") == ["gate_style@release", "gate_lint@release", "core_kv@dev", "core_stream@dev"]


def selection_without_tests_is_a_failure() -> None:
    assert _events("chaos", "kv")[-1] == "no test ran"


def unknown_name_is_rejected() -> None:
    with contextlib.redirect_stderr(io.StringIO()) as said, contextlib.suppress(SystemExit):
        plans.parse_arguments(["kw"])
    assert '"kw" is neither a suite nor a subsystem' in said.getvalue()


def exceeded_budget_is_a_warning() -> None:
    assert plans.over_budget("wire", 61, 60) == ["WARNING: wire took 61 s; its budget is 60 s"]
    assert plans.over_budget("wire", 60, 60) == []


def missing_part_of_a_test_is_noticed() -> None:
    rows = [{"name": "flotilla:wire+kv / a"}, {"name": "flotilla:wire+kv / b"}]
    assert run_tests.lost_tests(["a", "b"], rows) == [] and run_tests.lost_tests(["a", "b", "b", "c"], rows) == ["b", "c"]


def parts_have_each_case_once_and_keep_modules_together() -> None:
    cases = [lambda: None for _ in range(5)]
    assert [run_part.part_of(cases, number, 2) for number in (1, 2)] == [cases[0::2], cases[1::2]]
    for case, module in zip(cases, "aabca"):
        case.__module__ = module
    assert [run_part.part_of(cases, number, 2) for number in (1, 2)] == [[*cases[:2], *cases[3:]], [cases[2]]]


def background_job_has_the_lowest_priority_and_can_be_stopped() -> None:
    with tempfile.TemporaryDirectory() as folder:
        job = background.Job(["sleep", "600"], pathlib.Path(folder, "log"))
        priority = os.getpriority(os.PRIO_PROCESS, job.process.pid)
        assert job.stop() == "" and priority == 19


def main():
    claims = [value for value in list(globals().values()) if callable(value) and value.__module__ == __name__
              and not value.__name__.startswith("_") and value.__name__ not in ("count", "skips", "Linked", "main")]
    print(f"1..{len(claims)}")
    failed = 0
    for number, claim in enumerate(claims, 1):
        try:
            with contextlib.redirect_stdout(io.StringIO()):  # what the runner says is not TAP
                claim()
            print(f"ok {number} - {claim.__name__}")
        except (AssertionError, IndexError) as error:
            failed += 1
            print(f"not ok {number} - {claim.__name__}\n#   {error!r}")
    return 1 if failed else 0


sys.exit(main())
