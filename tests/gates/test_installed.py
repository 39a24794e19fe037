#!/usr/bin/env python3
"""A build directory finds the packages that are installed after its first configuration. Prints TAP."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests" / "lib"))
from rig import check, run_cases  # noqa: E402

PROJECT = """project('late', 'c')
subdir('installed')
message('found:', meson.get_compiler('c').has_header('late.h', args: uncached), dependency('late', required: false, method: 'pkg-config').found(),
  find_program('late-tool', required: false).found())
"""
PACKAGE = {"late.h": "", "late.pc": "Name: late\nDescription: late\nVersion: 1\n", "late-tool": "#!/bin/sh\n", "status": "Package: late\n"}
CACHED_CHECK = re.compile(r"\.(has_header\w*|check_header|has_function|has_type|compiles|links|\w+_link_arguments?)\(|has_headers:")


def ninja_finds_a_header_a_library_and_a_program_that_appear_later() -> None:
    def run(*command: str) -> str:
        return subprocess.run(command, cwd=source, env=env, stdout=subprocess.PIPE, text=True, check=True).stdout

    with tempfile.TemporaryDirectory() as source, tempfile.TemporaryDirectory() as system:
        env = {**os.environ, "DPKG_ADMINDIR": system, "CPATH": system, "PKG_CONFIG_PATH": system, "PATH": f"{system}:{os.environ['PATH']}"}
        shutil.copytree(ROOT / "tools/installed", f"{source}/installed")
        pathlib.Path(source, "meson.build").write_text(PROJECT)
        pathlib.Path(system, "status").touch()
        output = run("meson", "setup", "build")
        check("found: false false false" in output.lower(), output)
        for name, text in PACKAGE.items():
            pathlib.Path(system, name).write_text(text)
        pathlib.Path(system, "late-tool").chmod(0o755)
        output = run("ninja", "-C", "build")
        check("found: true true true" in output.lower(), output)


def no_check_for_a_package_is_cached() -> None:
    files = [ROOT / "meson.build", *(path for top in ("src", "tests", "bench", "system") for path in (ROOT / top).rglob("meson.build"))]
    cached = [f"{path}: {line}" for path in files for line in path.read_text().splitlines()
              if len(CACHED_CHECK.findall(line)) > line.count("uncached")]
    check(not cached, f"these checks need the argument `uncached` of tools/installed/meson.build: {cached}")


if __name__ == "__main__":
    sys.exit(run_cases([ninja_finds_a_header_a_library_and_a_program_that_appear_later, no_check_for_a_package_is_cached]))
