#!/usr/bin/env python3
"""The console in a real Chromium, at a cluster of three.

usage: console_test.py PROGRAM [PAGE or CASE ...]

Each file of tests/wire/app/console has the cases of one page, and may have:
  seed(world)   puts there what they look at; once
  VIEWS         {path: a text that it shows when it is complete}, all through the run: for the cases of frame.py, which try the pages that are named, or all
  CASES         functions of (world, tab); see tests/lib/console_rig.py and browser.py
  WITH_TOKENS   the same, run when the cluster asks for tokens; the tab has the first one
  HARMFUL       the same, but they kill nodes and start them again: run after all CASES
A case fails on any error of the page, a violation of its policy too. After another failure it is retried at a new cluster if a Raft term
changed meanwhile; a HARMFUL one only if a stall was measured as well. With PICTURES=FOLDER each leaves its last screen there.
"""

import contextlib
import functools
import importlib
import os
import pathlib
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "lib"))
import browser  # noqa: E402
import rig  # noqa: E402
from console_rig import Tab, World  # noqa: E402

KINDS = ("CASES", "HARMFUL", "WITH_TOKENS")


class Stage(contextlib.ExitStack):
    """Has the world of all cases, from when one needs it until it is closed."""

    def __init__(self, program, pages):
        super().__init__()
        self.program, self.pages, self.world = program, pages, None

    @contextlib.contextmanager
    def act(self, kind):
        """An action that meets an election may be refused, or done without an answer, and no case is written to go on from there."""
        is_new = self.world is None
        if is_new:
            self.world = self.enter_context(World(self.program))
            self.world.views = {path: text for page in self.pages for path, text in getattr(page, "VIEWS", {}).items()}
        terms = self.world.terms()
        try:
            for page in self.pages if is_new else ():
                getattr(page, "seed", lambda world: None)(self.world)
            yield self.world
        except browser.Fault:
            raise
        except Exception as failure:
            self.world.none_has_ended()
            if not (election := rig.election_since(terms, self.world.terms)):
                raise
            if kind == "HARMFUL":  # it causes elections itself, so they excuse nothing on a calm machine
                if not (stall := rig.DISTURBANCES.stalled()):
                    raise
                election = f"{stall}, and {election}"
            self.close()
            self.world = None
            raise rig.Disturbed(f"{type(failure).__name__}: {failure}", election) from None


def prepared(case, kind, stage, tab):
    @functools.wraps(case)
    def run():
        with stage.act(kind) as world:
            if kind == "WITH_TOKENS":
                world.enable_acls()
            tab.origin = f"http://{world.node.host}:{world.node.http}"
            tab.screen()
            tab.use_token(world.root_token)
            try:
                skipped = case(world, tab)
                tab.probe("drawn")
                tab.check_no_errors()
                return skipped
            finally:
                if "PICTURES" in os.environ:
                    tab.picture(pathlib.Path(os.environ["PICTURES"], f"{case.__name__}.png"))
    return run


def main():
    program, *names = sys.argv[1:]
    rig.check(browser.PROGRAM, "chromium is not installed: run tools/bootstrap --test")
    pages = {path.stem: importlib.import_module(f"console.{path.stem}") for path in sorted((HERE / "console").glob("*.py"))}
    chosen = [(page, kind, case) for kind in KINDS for name, page in pages.items() for case in getattr(page, kind, ())
              if not names or name in names or case.__name__ in names]
    rig.check(chosen, f"no page or case is called {names}")
    seeded = [page for page in pages.values() if any(page is one for one, _, _ in chosen)]
    seeded = pages.values() if seeded == [pages["frame"]] else seeded
    with Stage(program, seeded) as stage, Tab() as tab:
        return rig.run_cases([prepared(case, kind, stage, tab) for _, kind, case in chosen])


if __name__ == "__main__":
    sys.exit(main())
