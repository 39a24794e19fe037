"""What ./test runs: the build directories, the tiers, and the selection by suite and subsystem."""

import argparse
import dataclasses
import fnmatch
import pathlib
import random
from collections.abc import Sequence

ROOT = pathlib.Path(__file__).resolve().parent.parent
SUITES = ("gate", "unit", "sim", "wire", "explore", "instructions", "chaos", "fuzz-smoke")


@dataclasses.dataclass(frozen=True)
class Build:
    folder: str
    profile: str
    compiler: str = "gcc"
    options: tuple[str, ...] = ()  # for Meson, when the directory is new
    threads_in: "Build | None" = None  # if set, only the unit tests whose programs in that build can create a thread run here

    @property
    def label(self) -> str:
        return f"{self.compiler} {self.profile}"


@dataclasses.dataclass(frozen=True)
class Step:
    """One suite in one build directory."""

    build: Build
    suite: str
    budget_s: int  # on two cores; a step that takes longer causes a warning
    per_core: int = 1  # programs that run at the same time; more than one for suites that wait more than they compute
    leaves_idle_time: bool = False  # the next build starts in the background
    without: str = ""  # pattern of the tests to leave out
    tag: str = ""  # if set, only the tests that are in this Meson suite too
    without_tags: tuple[str, ...] = ()  # not the tests that are in one of these Meson suites
    env: tuple[tuple[str, str], ...] = ()  # further environment variables of the tests


@dataclasses.dataclass(frozen=True)
class Plan:
    steps: Sequence[Step]
    budget_s: int  # of the whole run, compilation included
    subsystems: Sequence[str] = ()  # if any, only their tests run
    builds_everything: bool = False  # DEV also compiles the programs that no test runs, such as the benchmarks
    runs_every_test: bool = False  # a line of tests/skipped.txt that matches no test is then an error

    def includes(self, step: Step, name: str, suites: Sequence[str]) -> bool:
        """Returns whether the step runs the test that has this name and these Meson suites."""
        return (step.suite in suites and (not step.tag or step.tag in suites) and set(step.without_tags).isdisjoint(suites)
                and not fnmatch.fnmatchcase(name, step.without)
                and (not self.subsystems or any(subsystem in suites for subsystem in self.subsystems)))


# Stack traces need only line numbers. Debug information about variables takes a fifth of gcc's time.
LINES_ONLY = "-Dc_args=-g1"
RELEASE = Build("build", "release", options=(LINES_ONLY,))
DEV = Build("build-dev", "dev", options=(LINES_ONLY,))
TSAN = Build("build-tsan", "tsan", options=(LINES_ONLY,), threads_in=DEV)
PACKAGE = Build("build-package", "release")  # configured by `make check NAME=package-wire`; its flotilla is the package's binary
# Optimising would take longer than everything that runs there.
FUZZ = Build("build-clang", "fuzz", "clang", (LINES_ONLY, "-Doptimization=0"))

GATE = Step(RELEASE, "gate", 240)
UNIT = Step(DEV, "unit", 240, per_core=3)
SIM = Step(DEV, "sim", 90)
EXPLORE = Step(RELEASE, "explore", 40)
FIXED_SEEDS = dataclasses.replace(SIM, budget_s=45, without="*_random")
SANITIZED_WIRE = Step(DEV, "wire", 800, per_core=4, leaves_idle_time=True)
THREAD_CHECKED_WIRE = Step(TSAN, "wire", 3600, per_core=2, leaves_idle_time=True)
INSTRUCTIONS = Step(RELEASE, "instructions", 60, leaves_idle_time=True)
CHAOS = Step(RELEASE, "chaos", 660, leaves_idle_time=True)
FUZZ_SMOKE = Step(FUZZ, "fuzz-smoke", 110)

# Compiling takes most of the time, so this tier fits its budget only with one build, without clang-tidy, and with a selection of
# wire tests.
DEFAULT = Plan(budget_s=15 * 60, steps=[
    dataclasses.replace(GATE, budget_s=90, without="gate_lint"),
    Step(RELEASE, "wire", 180, per_core=4, tag="smoke"),
    EXPLORE,
    dataclasses.replace(UNIT, build=RELEASE),
    dataclasses.replace(FIXED_SEEDS, build=RELEASE),
])
# The budget is for one subsystem. The console's browser tests alone would exceed it.
SUBSYSTEM = Plan(budget_s=3 * 60, steps=[
    Step(RELEASE, "wire", 180, per_core=5, without="wire_console"),
    EXPLORE,
    UNIT,
    FIXED_SEEDS,
])
ALL = Plan(budget_s=180 * 60, builds_everything=True, runs_every_test=True, steps=[
    GATE,
    UNIT,
    SIM,
    dataclasses.replace(SANITIZED_WIRE, budget_s=4800, per_core=3),  # the heaviest programs start together, and would starve each other
    Step(RELEASE, "wire", 30, leaves_idle_time=True, tag="unsanitized"),
    EXPLORE,
    INSTRUCTIONS,
    CHAOS,
    Step(TSAN, "unit", 240, per_core=3, leaves_idle_time=True),
    THREAD_CHECKED_WIRE,
    FUZZ_SMOKE,
])
QUICK = Plan(budget_s=DEFAULT.budget_s, steps=[GATE, UNIT])
PACKAGED_WIRE = Plan(budget_s=25 * 60, steps=[Step(PACKAGE, "wire", 1300, per_core=4)])
WIRE_SHARES = 8  # as in tests/wire/meson.build
LINTED_COMMIT = "92ee69c0b492797b1947b004121c980f16b8c985"  # CI's clang-tidy has accepted its files; move it forward when the lint gate becomes slow


def ci_plan(seed: int) -> Plan:
    """Runs every test once. The seed chooses a share of the wire tests for each sanitizer.

    The suites that wait most come first, so that the sanitized build uses the time that they leave idle.
    """
    share, thread_share = f"share{seed % WIRE_SHARES}", f"thread_share{(seed + WIRE_SHARES // 2) % WIRE_SHARES}"
    return Plan(budget_s=55 * 60, builds_everything=True, runs_every_test=True, steps=[
        dataclasses.replace(GATE, leaves_idle_time=True, env=(("FLOTILLA_LINT_SINCE", LINTED_COMMIT),)),
        EXPLORE,
        INSTRUCTIONS,
        CHAOS,
        dataclasses.replace(UNIT, leaves_idle_time=True),
        SIM,
        Step(RELEASE, "wire", 1100, per_core=4, leaves_idle_time=True, without_tags=(share, thread_share)),
        dataclasses.replace(SANITIZED_WIRE, budget_s=300, tag=share),
        dataclasses.replace(THREAD_CHECKED_WIRE, budget_s=500, tag=thread_share),
        FUZZ_SMOKE,
    ])


def subsystem_table() -> dict[str, list[str]]:
    """Returns each subsystem with the subsystems that it may use."""
    rows = [line.split("#")[0].split() for line in (ROOT / "tools/subsystems.txt").read_text().splitlines()]
    return {row[0].rstrip(":"): row[1:] for row in rows if row}


def parse_arguments(arguments: Sequence[str] | None = None) -> argparse.Namespace:
    names = f"suites: {', '.join(SUITES)}; subsystems: {', '.join(subsystem_table())}"
    parser = argparse.ArgumentParser(prog="./test", description="Build and run the tests; see docs/internals/testing.md.")
    tier = parser.add_mutually_exclusive_group()
    tier.add_argument("--all", action="store_true",
                      help="add clang-tidy, all wire tests with sanitizers, ThreadSanitizer, random seeds, instruction counts, chaos, some long checks and fuzzing")
    tier.add_argument("--ci", action="store_true",
                      help="run every test once, as CI does; the seed chooses the wire tests that run with sanitizers, and some long checks")
    tier.add_argument("--quick", action="store_true", help="run only the gates and unit tests")
    tier.add_argument("--package", action="store_true",
                      help="run the wire tests against the package's binary; make check NAME=package-wire builds it first")
    tier.add_argument("--changed", nargs="?", const="origin/main", metavar="COMMIT",
                      help="run at most two minutes of the tests nearest to the changes since COMMIT (default: origin/main)")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1, 2**31),
                        help="set the seed of the random runs (default: a new one, which is printed)")
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"run only these {names}")
    args = parser.parse_intermixed_args(arguments)
    for name in args.names:
        if name not in SUITES and name not in subsystem_table():
            parser.error(f'"{name}" is neither a suite nor a subsystem ({names})')
    if args.package and not (ROOT / PACKAGE.folder / "build.ninja").exists():
        parser.error("--package needs the package's binary: run make check NAME=package-wire")
    if args.changed and args.names:
        parser.error("--changed selects the tests itself: remove the names")
    return args


def choose(args: argparse.Namespace) -> Plan:
    """Returns the plan for a command line. A suite that is named runs whole, as it does in --all unless --ci is given."""
    suites = [name for name in args.names if name in SUITES]
    subsystems = [name for name in args.names if name not in SUITES]
    plan = (ci_plan(args.seed) if args.ci else QUICK if args.quick else PACKAGED_WIRE if args.package
            else ALL if args.all or suites else SUBSYSTEM if subsystems else DEFAULT)
    if not args.names:
        return plan
    budget_s = plan.budget_s * len(subsystems) if plan is SUBSYSTEM else plan.budget_s
    return Plan([step for step in plan.steps if not suites or step.suite in suites], budget_s, subsystems)


def over_budget(what: str, seconds: float, budget_s: int) -> list[str]:
    """Returns the warning for a time that exceeds its budget, or no line."""
    return [f"WARNING: {what} took {seconds:.0f} s; its budget is {budget_s} s"] if seconds > budget_s else []
