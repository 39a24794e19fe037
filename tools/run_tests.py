#!/usr/bin/env python3
"""Builds and runs the steps of a plan (plans.py), and counts what they did. The work of ./test.

Cases are counted, not programs: cmocka and TAP output is read case by case, any other program
is one case. A build, too, is a case: it passes when it ends without errors and warnings.

Skipped (exit status 77, or a skip line) are only tests that tests/skipped.txt names for a condition that holds
here. A test that retries a case prints "# RETRY CASE: why"; the summary names and counts those.
The last line printed is "N passed, N failed, N skipped"; the exit status is 1 when something failed.
"""

import collections
import ctypes
import fnmatch
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time

import background
import plans
import touched

ROOT = pathlib.Path(__file__).resolve().parent.parent
CORES = len(os.sched_getaffinity(0))
STEP_LIMIT_S = 2700
REASON_MAX = 300
# ./test --changed ends what still runs after this time, but gives its tests at least TESTING_S: a build may take longer.
CHANGED_S, TESTING_S = 110, 60
# Its steps: how many tests are given out together for each core, and which part of the time is over when the next one begins.
CHANGED_STEPS = {plans.UNIT: (8, 0.5), plans.SIM: (1, 0.6), plans.SANITIZED_WIRE: (3, 1.0)}
# They link what can make threads, make none, and would take ThreadSanitizer seconds each.
ONE_THREAD = ("replay_*", "io_http_life_*", "io_http_pieces_*", "io_http_pipeline_*", "io_http_server_*", "io_tcp_epoll", "io_tcp_uring",
              "io_tcp_slow_uring", "io_tls", "node_catalog_builder", "node_lanes_far_epoll", "node_peers_epoll")
NEVER_EMPTY = {"gate", "unit", "instructions"}
# Suites whose nodes keep their files in memory, where there is room: on one disk a test that writes much holds up the syncs of all others, and
# their leaders step down. What a disk does to a node is for faultfs and for chaos.
IN_MEMORY, MEMORY, MEMORY_FREE = {"unit", "wire"}, "/dev/shm", 8 << 30

SANITIZER_ENV = {
    # detect_stack_use_after_return keeps its default: on in GCC 16, and off in GCC 12, whose fake frames break the alignment of cache-line members.
    "ASAN_OPTIONS": "strict_string_checks=1:check_initialization_order=1",
    "UBSAN_OPTIONS": "print_stacktrace=1:halt_on_error=1",
    "TSAN_OPTIONS": "halt_on_error=1:second_deadlock_stack=1",
}


class Case:
    """outcome: passed, failed, skipped, or cut: its time was up. name: suite/test or suite/test/case, with @tsan for a second run."""

    def __init__(self, name, outcome, seconds=0.0, detail=""):
        self.name, self.outcome, self.seconds, self.detail = name, outcome, seconds, detail
        self.reason = detail.strip().partition("\n")[0][:REASON_MAX]
        self.retries = []  # "suite/test/case: why", of its whole program


def say(text=""):
    print(text, flush=True)


def run_logged(command, log, env=None, limit_s=STEP_LIMIT_S):
    """Runs a command with its output in a file; returns (exit status, output). 124: it was ended, and has ended what it ran."""
    log.parent.mkdir(parents=True, exist_ok=True)
    with open(log, "w") as out:
        process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT, env=env)
        try:
            status = process.wait(limit_s)
        except subprocess.TimeoutExpired:
            process.terminate()  # meson then ends its tests
            process.wait()
            out.write(f"\nstopped after {limit_s:.0f} s\n")
            status = 124
    return status, log.read_text(errors="replace")


def build_options(folder):
    done = subprocess.run(["meson", "introspect", "--buildoptions", folder], cwd=ROOT, capture_output=True, text=True)
    return {row["name"]: row["value"] for row in json.loads(done.stdout)} if done.returncode == 0 else {}


def configure(build):
    """Returns "" or what went wrong."""
    log = ROOT / build.folder / "setup.log"
    if not (ROOT / build.folder / "build.ninja").exists():
        env = dict(os.environ)
        if build.compiler != "gcc":
            # Meson puts ccache in front of a compiler that it finds itself, not of one that is named.
            env["CC"] = f"ccache {build.compiler}" if shutil.which("ccache") else build.compiler
        status, output = run_logged(["meson", "setup", build.folder, f"-Dprofile={build.profile}", "-Dtests=enabled", *build.options],
                                    log, env)
        return output if status else ""
    options = build_options(build.folder)
    if options.get("profile") != build.profile:
        return f"{build.folder} is configured for profile {options.get('profile')}, not {build.profile}: remove it"
    if options.get("tests") != "enabled":
        status, output = run_logged(["meson", "configure", build.folder, "-Dtests=enabled"], log)
        if status:
            return output
    # What there is to build and to run is asked before anything is built: after a change of a meson.build it must be known.
    status, output = run_logged(["ninja", "-C", build.folder, "build.ninja"], log)
    return output if status else ""


def program_of(folder, command):
    """The program of ours that a test is about: itself, or what a script is given (as ./NAME)."""
    home = str(ROOT / folder)
    paths = [os.path.normpath(os.path.join(home, word)) for word in command if word.startswith((home + "/", "./"))]
    return next((path for path in paths if path.startswith(home + "/")), command[0])


@functools.cache
def introspected(folder, what):
    done = subprocess.run(["meson", "introspect", f"--{what}", folder], cwd=ROOT, capture_output=True, text=True)
    return json.loads(done.stdout or "[]")


def suites_of(test):
    return [name.split(":")[-1] for name in test["suite"]]


def rows_of(folder, suite):
    """What meson knows of the suite's tests. The parts of a long test have the same name."""
    return [test for test in introspected(folder, "tests") if suite in suites_of(test)]


def commands_of(folder, suite):
    """name -> command of the suite's tests."""
    return {test["name"]: test["cmd"] for test in rows_of(folder, suite)}


def configured_tests(folder, suite):
    """name -> program (or interpreter) of the suite's tests."""
    return {name: program_of(folder, command) for name, command in commands_of(folder, suite).items()}


def paths_of(build, suite):
    """name -> program of the suite's tests, as ninja names it."""
    return {name: os.path.relpath(program, ROOT / build.folder) for name, program in configured_tests(build.folder, suite).items()}


@functools.cache
def with_threads(build: plans.Build, names: tuple[str, ...]) -> set[str]:
    """Returns those of these unit tests whose programs can create a thread. If the build has failed, all of them can."""
    paths = {name: path for name, path in paths_of(build, "unit").items() if name in names}
    try:
        single = set(paths.values()).difference(touched.Programs(build.folder, paths.values()).calling("pthread_create"))
    except subprocess.CalledProcessError:
        return set(names)
    return {name for name in names if paths.get(name) not in single}


def tests_of(plan, step):
    """The tests that this step runs, as rows_of()."""
    tests = [test for test in rows_of(step.build.folder, step.suite) if plan.includes(step, test["name"], suites_of(test))]
    if step.build.threads_in is None or step.suite != "unit":
        return tests
    threaded = with_threads(step.build.threads_in, tuple(test["name"] for test in tests))
    return [test for test in tests if test["name"] in threaded
            and not any(fnmatch.fnmatchcase(test["name"], pattern) for pattern in ONE_THREAD)]


def targets_of(plan, build):
    """What ninja is to build for the plan's steps in this directory."""
    if plan.builds_everything and build == plans.DEV:
        return ["all"]
    needed = {one for step in plan.steps if step.build == build for test in tests_of(plan, step) for one in test["depends"]}
    programs = {path for target in introspected(build.folder, "targets") if target["id"] in needed for path in target["filename"]}
    if not plan.subsystems:
        programs.add(str(ROOT / build.folder / "flotilla"))
    return sorted(os.path.relpath(program, ROOT / build.folder) for program in programs)


def ninja(build, targets):
    return ["ninja", "-C", str(ROOT / build.folder), "-k", "0", f"-j{CORES}", *targets]


def build_ahead(plan, build):
    """Begins a build that comes later, with the time that tests leave while they wait. What goes wrong, compile_all will say."""
    if configure(build) or not (targets := targets_of(plan, build)):
        return None
    return background.Job(ninja(build, targets), ROOT / build.folder / "ahead.log")


def compile_all(build, targets_for, ahead=None):
    """Configures, and builds what targets_for(build) names; a warning is a failure, in every profile and with both compilers.
    ahead: the job of build_ahead, whose warnings count."""
    name, started = f"build/{build.folder}", time.monotonic()
    before = ahead.stop() if ahead else ""
    trouble = configure(build)
    if not trouble and (targets := targets_for(build)):
        status, output = run_logged(ninja(build, targets), ROOT / build.folder / "compile.log")
        output = before + output
        if status or re.search(r"\bwarning: ", output):
            # Not the compiler's command lines: they name every warning.
            wanted = [line for line in output.splitlines()
                      if re.search(r": (error|warning): |undefined reference|ninja: error", line)]
            trouble = "\n".join(list(dict.fromkeys(wanted))[:40] or output.splitlines()[-20:])
    seconds = time.monotonic() - started
    say(f"== build  {build.folder:<12} {build.label:<14} {'FAILED' if trouble else 'ok':<6} {seconds:6.1f} s")
    return Case(name, "failed" if trouble else "passed", seconds, trouble)


CASE_PATTERNS = (
    ("passed", re.compile(r"^ok \d+(?: -)? (?!.*# SKIP)(.*)$", re.M)),
    ("failed", re.compile(r"^not ok \d+(?: -)? (.*)$", re.M)),
    ("skipped", re.compile(r"^ok \d+(?: -)? (.*?) *# SKIP", re.M)),
    ("passed", re.compile(r"^\[       OK \] (.*)$", re.M)),
    ("failed", re.compile(r"^\[  FAILED  \] (?!\d+ test)(.*)$", re.M)),
    ("failed", re.compile(r"^\[  ERROR   \] (?!---)(.*)$", re.M)),
    ("skipped", re.compile(r"^\[  SKIPPED \] (?!\d+ test)(.*)$", re.M)),
)


def reason_of(case, output):
    """The beginning of what was said of a failed case: behind TAP's line, before cmocka's, or else by a sanitizer, a CHECK or the soak test."""
    for pattern in (rf"^not ok \d+(?: -)? {re.escape(case)}\n((?:#.*\n)+)", r"^\[  ERROR   \] --- (.*\n.*)", r"^(SUMMARY: .*|.*CHECK.*)",
                    r"^The cause: (.*)"):
        if found := re.search(pattern, output, re.M):
            return " ".join(found.group(1).replace("# ", "").split())[:REASON_MAX]
    return ""


def cases_of(suite, row, mark, may_be_cut=False):
    """The cases of one program's row in meson's log. The first one has the program's retries."""
    name = f"{suite}/{row['name'].split(' / ')[-1]}{mark}"
    output = (row.get("stdout") or "") + "\n" + (row.get("stderr") or "")
    cases = judge_program(name, row, output, may_be_cut)
    cases[0].retries = [f"{name}/{text[:REASON_MAX]}" for text in re.findall(r"^# RETRY (.*)$", output, re.M)]
    return cases


def judge_program(name, row, output, may_be_cut):
    result = row["result"]
    if result == "SKIP":
        reasons = re.findall(r"# SKIP (.*)$", output, re.M)
        return [Case(name, "skipped", row["duration"], reasons[0] if len(set(reasons)) == 1 else "")]
    outcomes = {}
    for outcome, pattern in CASE_PATTERNS:
        for found in pattern.findall(output):
            outcomes[f"{name}/{found.strip()}"] = outcome
    reasons = {f"{name}/{case}": reason for case, reason in re.findall(r"^ok \d+(?: -)? (.*?) *# SKIP (.*)$", output, re.M)}
    cases = [Case(case, outcome, detail=reasons.get(case, "")) for case, outcome in outcomes.items()]
    if cases:
        cases[0].seconds = row["duration"]
    if result in ("OK", "EXPECTEDFAIL"):
        return cases or [Case(name, "passed", row["duration"])]
    failed = [case for case in cases if case.outcome == "failed"]
    if result == "INTERRUPT" and may_be_cut and not failed:
        return cases + [Case(name, "cut")]
    if not failed:
        failed = [Case(name, "failed", row["duration"])]
        cases += failed
    for case in failed:
        case.reason = reason_of(case.name.removeprefix(f"{name}/"), output) or result
    tail = "\n".join(output.strip().splitlines()[-60:])
    failed[0].detail = f"{result}, exit status {row.get('returncode')}\n{tail}"
    return cases


def scratch_for(suite):
    """The folder that is TMPDIR for the suite's tests, and goes with all that they leave there. Who has set TMPDIR has chosen its place."""
    in_memory = suite in IN_MEMORY and "TMPDIR" not in os.environ and os.access(MEMORY, os.W_OK)
    if in_memory:
        room = os.statvfs(MEMORY)
        in_memory = room.f_bavail * room.f_frsize >= MEMORY_FREE and not room.f_flag & os.ST_NOEXEC
    return tempfile.TemporaryDirectory(prefix="flotilla-", dir=MEMORY if in_memory else None, ignore_cleanup_errors=True)


def lost_tests(tests, rows):
    """The names of the tests that are missing from meson's log, or of which a part is."""
    return list(collections.Counter(tests) - collections.Counter(row["name"].split(" / ")[-1] for row in rows))


def selection(step: plans.Step, tests: list[str], by_name: bool) -> list[str]:
    """Returns the arguments of `meson test` that select these tests.

    Tests that are named start in that order, with all their parts at once. Tests that are selected by suite start by priority.
    """
    suite = step.tag or step.suite
    selected = [test for test in rows_of(step.build.folder, suite) if set(step.without_tags).isdisjoint(suites_of(test))]
    return ["--suite", suite, *(word for tag in step.without_tags for word in ("--no-suite", tag)),
            *(dict.fromkeys(tests) if by_name or len(tests) < len(selected) else [])]


def run_suite(step, tests, seed, limit_s=None):
    """Runs tests of one step, named once for each of their parts; returns their cases. With limit_s they are built first, and cut when
    the time is up."""
    build, suite, may_be_cut = step.build, step.suite, limit_s is not None
    mark = "@tsan" if build.profile == "tsan" else ""
    if not tests:
        say(f"== {suite:<10} {build.folder:<12} has no tests")
        return [Case(f"{suite}{mark}", "failed", 0, "the suite is empty")] if suite in NEVER_EMPTY else []
    logbase = f"log-{suite}"
    log = ROOT / build.folder / "meson-logs" / f"{logbase}.json"
    log.unlink(missing_ok=True)
    command = ["meson", "test", "-C", build.folder, "--logbase", logbase, "--quiet", "--num-processes", str(CORES * step.per_core),
               *selection(step, tests, may_be_cut)]
    if not may_be_cut:
        command.append("--no-rebuild")
    if suite == "unit" or build.profile == "tsan" or (suite, build.profile) == ("wire", "dev"):
        command += ["--timeout-multiplier", "3"]  # their limits are those of a program that runs alone, without sanitizers
    if build.profile == "tsan":
        # gcc 12's TSan does not know the address layout of kernels with more random bits.
        if subprocess.run(["setarch", "-R", "true"], capture_output=True).returncode == 0:
            command = ["setarch", "-R", *command]
    started = time.monotonic()
    with scratch_for(suite) as scratch:
        os.chmod(scratch, 0o1777)  # as /tmp: some tests start programs as another user
        env = {**os.environ, **SANITIZER_ENV, **dict(step.env), "FLOTILLA_TEST_SEED": str(seed), "TMPDIR": scratch}
        status, output = run_logged(command, ROOT / build.folder / f"test-{suite}.log", env,
                                    limit_s or max(STEP_LIMIT_S, 2 * step.budget_s))
    rows = [json.loads(line) for line in log.read_text().splitlines()] if log.exists() else []
    cases = [case for row in rows for case in cases_of(suite, row, mark, may_be_cut)]
    outcome = "cut" if may_be_cut and status == 124 else "failed"
    cases += [Case(f"{suite}/{name}{mark}", outcome, 0, f"did not run\n{output[-2000:]}") for name in lost_tests(tests, rows)]
    if status and not any(case.outcome in ("failed", "cut") for case in cases):
        cases.append(Case(f"{suite}{mark}", "failed", 0, output[-2000:]))
    counts = {kind: sum(case.outcome == kind for case in cases) for kind in ("passed", "failed", "skipped")}
    seconds = time.monotonic() - started
    say(f"== {suite:<10} {build.folder:<12} {build.label:<14} {counts['passed']} passed, {counts['failed']} failed, "
        f"{counts['skipped']} skipped  {seconds:6.1f} s")
    for warning in plans.over_budget(f"{suite}{mark}", seconds, step.budget_s):
        say(warning)
    return cases


def has_io_uring():
    """Whether the kernel lets this process set a ring up (io_uring_setup with bad arguments says EFAULT or EINVAL)."""
    libc = ctypes.CDLL(None, use_errno=True)
    libc.syscall(ctypes.c_long(425), ctypes.c_long(1), None)
    return ctypes.get_errno() in (14, 22)


@functools.cache
def condition_holds(condition):
    if condition == "always":
        return True
    if condition == "no-root":
        return os.geteuid() != 0
    if condition == "no-io_uring":
        return not has_io_uring()
    if condition == "no-avx2":
        return "avx2" not in pathlib.Path("/proc/cpuinfo").read_text().split()
    if condition == "no-netns":
        return subprocess.run(["unshare", "-n", "true"], capture_output=True).returncode != 0
    if condition == "no-tun":
        probe = "ip tuntap add dev probe mode tun && echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet"
        return subprocess.run(["unshare", "-n", "sh", "-c", probe], capture_output=True).returncode != 0
    if condition == "no-history":
        sys.path.insert(0, str(ROOT / "tests" / "lib"))
        import released
        return not released.is_in_history()
    if condition == "no-nats-2.9":
        sys.path.insert(0, str(ROOT / "tests" / "lib"))
        import nats_rig
        return not nats_rig.has_reference_server()
    if condition == "no-npm":
        sys.path.insert(0, str(ROOT / "tests" / "lib"))
        import npm_clients
        if trouble := npm_clients.npm_trouble():
            say(f"   The tests that need packages from npm are skipped, because {trouble}.")
        return bool(trouble)
    if condition.startswith("no:"):
        return shutil.which(condition[3:]) is None
    raise ValueError(condition)


def skipped_by_rotation(cases: list[Case]) -> set[str]:
    sys.path.insert(0, str(ROOT / "tests" / "lib"))
    import released
    return {case.name.replace("@tsan", "") for case in cases if case.outcome == "skipped" and case.reason == released.NOT_CHOSEN}


def check_skips(cases, suites, some=None):
    """Compares the skipped cases with tests/skipped.txt; returns the differences as failed cases. some: only these tests ran, as
    SUITE/TEST."""
    listed, wrong = {}, []
    for number, line in enumerate((ROOT / "tests/skipped.txt").read_text().splitlines(), 1):
        fields = line.split("#")[0].split(None, 2)
        if not fields or (some is not None and not fnmatch.filter(some, "/".join(fields[0].split("/")[:2]))):
            continue
        try:
            holds = len(fields) == 3 and condition_holds(fields[1])
        except ValueError:
            fields = []
        if len(fields) < 3:
            wrong.append(Case(f"skipped.txt:{number}", "failed", 0, "a line is: test, condition, reason"))
        elif holds and fields[0].split("/")[0] in suites:
            listed[fields[0]] = fields[2]
    skipped = {case.name.replace("@tsan", "") for case in cases if case.outcome == "skipped"}
    for name in skipped_by_rotation(cases):  # what is listed for the cases of such a test says nothing about this run
        listed = {pattern: reason for pattern, reason in listed.items() if not pattern.startswith(f"{name}/")}
        listed[name] = "it needs an older release that this seed does not build"
    passed = {case.name for case in cases if case.outcome == "passed"}  # in another build, such as one without sanitizers
    passed |= {"/".join(name.split("/")[:2]) for name in passed}  # a test that skips all its cases is reported without them
    reasons = {name: next((reason for pattern, reason in listed.items() if fnmatch.fnmatchcase(name, pattern)), None)
               for name in sorted(skipped - passed)}
    wrong += [Case(f"{name} (skip)", "failed", 0, "was skipped, but tests/skipped.txt does not say so")
              for name, reason in reasons.items() if reason is None]
    wrong += [Case(f"{pattern} (skip)", "failed", 0, "tests/skipped.txt says that it is skipped here, but it is not")
              for pattern in sorted(listed) if not fnmatch.filter(skipped, pattern)]
    for name, reason in reasons.items():
        if reason is not None:
            say(f"   skipped: {name}: {reason}")
    return wrong


def write_report(cases):
    (ROOT / "build").mkdir(exist_ok=True)
    with open(ROOT / "build" / "test-report.txt", "w") as out:
        for case in cases:
            out.write(f"{case.outcome:<8} {case.seconds:8.2f} s  {case.name}\n")
        out.writelines(f"retried  {retry}\n" for case in cases for retry in case.retries)


def summary(cases):
    """The last lines of the output: each retry, their number, and the counts of cases."""
    retries = [retry for case in cases for retry in case.retries]
    counts = [sum(case.outcome == kind for case in cases) for kind in ("passed", "failed", "skipped")]
    return [*(f"RETRIED {retry}" for retry in retries), f"{len(retries)} {'retry' if len(retries) == 1 else 'retries'}",
            f"{counts[0]} passed, {counts[1]} failed, {counts[2]} skipped"]


def build_released(seed: int | None) -> Case:
    """Builds the released versions that the seed chooses, or all. Beside the wire tests, a build would use up their time limits."""
    sys.path.insert(0, str(ROOT / "tests" / "lib"))
    import released
    import rig
    started, trouble = time.monotonic(), ""
    try:
        for version in released.chosen(seed):
            released.build_once(version)
    except (rig.Failure, subprocess.SubprocessError) as failure:
        trouble = str(failure)
    seconds = time.monotonic() - started
    say(f"== build  {'released versions':<27} {'FAILED' if trouble else 'ok':<6} {seconds:6.1f} s")
    return Case("build/released", "failed" if trouble else "passed", seconds, trouble)


def run_planned(plan, seed):
    """Every step of the plan; returns their cases."""
    cases, built, ahead, ran = [], {}, {}, set()
    for step in plan.steps:
        build = step.build
        if build not in built:
            built[build] = compile_all(build, functools.partial(targets_of, plan), ahead.get(build))
            cases.append(built[build])
        rows = tests_of(plan, step)
        tests = [test["name"] for test in rows]
        # Gates read the sources: they have something to say even when these do not compile.
        if (plan.subsystems and not tests) or (built[build].outcome != "passed" and step.suite != "gate"):
            continue
        if any("released" in suites_of(test) for test in rows):
            cases.append(build_released(None if plan is plans.ALL else seed))
        finished = {later for later, job in ahead.items() if job and job.has_ended()}
        following = next((later.build for later in plan.steps if later.build not in built and later.build not in finished), None)
        if step.leaves_idle_time and following and following not in ahead:
            ahead[following] = build_ahead(plan, following)
        cases += run_suite(step, tests, seed)
        ran |= {f"{step.suite}/{name}" for name in tests}
    if not ran:
        cases.append(Case("plan", "failed", 0, "no test ran"))
    return cases + check_skips(cases, {step.suite for step in plan.steps}, None if plan.runs_every_test else ran)


def tests_touched(build, programs, files):
    """suite -> names of its tests that these files can touch, nearest first."""
    near, found = programs.touched(files), {}
    for suite in ("unit", "sim"):
        place = {name: near.index(path) for name, path in paths_of(build, suite).items() if path in near}
        found[suite] = sorted(place, key=place.get)
    # The last script of a command is the test: run_part.py may come before it.
    scripts = {name: [pathlib.Path(os.path.normpath(word)) for word in command if word.endswith(".py")][-1]
               for name, command in commands_of(build.folder, "wire").items()}
    found["wire"] = touched.wire_touched(scripts, files)
    return found


def run_changed(args, started):
    """The gates, then of each suite in turns those tests that are nearest to the change, until the time is over."""
    gates, build = plans.RELEASE, plans.DEV
    files = touched.changed_files(args.changed)
    say(f"{len(files)} files have changed since {args.changed}")
    trouble = configure(build) or configure(gates)
    if trouble:
        return [Case("build", "failed", 0, trouble)]
    programs = touched.Programs(build.folder, [path for suite in ("unit", "sim") for path in paths_of(build, suite).values()])
    cases = [compile_all(build, lambda _: [*programs.objects, "flotilla"]), compile_all(gates, functools.partial(targets_of, plans.QUICK))]
    cases += run_suite(plans.GATE, list(commands_of(gates.folder, "gate")), args.seed)
    began = time.monotonic()
    time_s = max(TESTING_S, started + CHANGED_S - began)
    waiting, ran = tests_touched(build, programs, files) if cases[0].outcome == "passed" else {}, set()
    for step, (size, part) in CHANGED_STEPS.items():
        suite, names = step.suite, waiting.get(step.suite, [])
        while names and (left_s := began + part * time_s - time.monotonic()) > 0:
            portion, names = names[:size * CORES], names[size * CORES:]
            cases += run_suite(step, [test["name"] for test in rows_of(build.folder, suite) if test["name"] in portion], args.seed, left_s)
            ran |= {f"{suite}/{name}" for name in portion}
        left = len(names) + len({case.name for case in cases if case.outcome == "cut" and case.name.startswith(f"{suite}/")})
        if left:
            say(f"   {left} more of {suite} can be touched, and there was no time for them: ./test {suite}")
    return cases + check_skips(cases, {"gate", *waiting}, ran - {case.name for case in cases if case.outcome == "cut"})


def main():
    args = plans.parse_arguments()
    plan = plans.choose(args)
    # Without this, ccache runs the preprocessor once more for each file that it does not have.
    os.environ.setdefault("CCACHE_DEPEND", "1")
    # Debug information names the build directory, so a fresh clone in another place would otherwise find nothing in the cache.
    os.environ.setdefault("CCACHE_NOHASHDIR", "1")
    started = time.monotonic()
    say(f"seed of the random runs: {args.seed} (repeat with ./test --seed {args.seed})")
    cases = run_changed(args, started) if args.changed else run_planned(plan, args.seed)
    write_report(cases)

    failed = [case for case in cases if case.outcome == "failed"]
    for case in failed:
        say(f"\n-- FAILED {case.name}")
        say("\n".join(f"   {line}" for line in case.detail.splitlines()))
    say("\nslowest:")
    for case in sorted(cases, key=lambda case: -case.seconds)[:5]:
        say(f"   {case.seconds:7.1f} s  {'/'.join(case.name.split('/')[:2])}")
    # Once more, in short: a build server may keep only the end.
    for case in failed[:20]:
        say(f"FAILED {case.name}: {case.reason}")
    seconds = time.monotonic() - started
    say("\n".join([*plans.over_budget("the run", seconds, plan.budget_s), f"total {seconds:.0f} s; all cases: build/test-report.txt"]))
    say("\n".join(summary(cases)))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
