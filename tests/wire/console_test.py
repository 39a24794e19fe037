#!/usr/bin/env python3
"""The console in a real Chromium, at a cluster of three.

usage: console_test.py PROGRAM [PAGE or CASE ...]

Each file of tests/wire/console has the cases of one page, and may have:
  seed(world)   puts there what they look at; once
  VIEWS         {path: a text that it shows when it is complete}, all through the run: for the cases of frame.py, which try the pages that are named, or all
  CASES         functions of (world, tab); see tests/lib/console_rig.py and browser.py
  WITH_TOKENS   the same, run when the cluster asks for tokens; the tab has the first one
  HARMFUL       the same, but they kill nodes and start them again: run after all CASES
A case fails on any error of the page, a violation of its policy too. With PICTURES=FOLDER each leaves its last screen there.
"""

import functools
import importlib
import os
import pathlib
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
import browser  # noqa: E402
import rig  # noqa: E402
from console_rig import Tab, World  # noqa: E402

KINDS = ("CASES", "HARMFUL", "WITH_TOKENS")


def prepared(case, kind, world, tab):
    @functools.wraps(case)
    def run():
        if kind == "WITH_TOKENS":
            world.ask_for_tokens()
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
    with World(program) as world, Tab() as tab:
        world.views = {path: text for page in seeded for path, text in getattr(page, "VIEWS", {}).items()}
        for page in seeded:
            getattr(page, "seed", lambda world: None)(world)
        return rig.run_cases([prepared(case, kind, world, tab) for _, kind, case in chosen])


if __name__ == "__main__":
    sys.exit(main())
