#!/usr/bin/env python3
"""Exemption gate: the lists of files that are older than a check never grow.

Each list has exactly the length that LENGTHS gives, and names only files that exist. Where the history is available, a list also has no
file name that its first version lacked, so that a new file cannot take the place of a deleted one. A file may move to another folder.
"""

import collections
import pathlib
import sys

from gatelib import Gate
from source_files import git

OLDEST_LIST = "tools/lint_exempt.txt"
# The numbers only go down.
LENGTHS = {
    OLDEST_LIST: 650,
    ".clang-format-ignore": 17,
    "tools/exempt/clang-tidy.txt": 9,
    "tools/exempt/mypy.txt": 395,
    "tools/exempt/shellcheck.txt": 5,
    "tools/exempt/tsc.txt": 131,
}
# A list that this commit has is compared with its version there, and a later list with the commit that added it.
FIRST_COMMIT = "0ae66464"


def entries(text: str) -> list[pathlib.Path]:
    """Parses a list. A line is a path, or a folder followed by names in it."""
    rows = [line.split() for line in text.splitlines() if line.strip() and not line.startswith("#")]
    return [pathlib.Path(row[0], name) for row in rows for name in row[1:] or [""]]


def exempt_files(root: pathlib.Path, name: str = OLDEST_LIST) -> set[pathlib.Path]:
    return {root / path for path in entries((root / name).read_text())} if (root / name).exists() else set()


def first_version(root: pathlib.Path, name: str) -> str | None:
    if (text := git(root, "show", f"{FIRST_COMMIT}:{name}")) is not None:
        return text
    commits = (git(root, "log", "--no-renames", "--diff-filter=A", "--format=%H", "--", name) or "").split()
    return git(root, "show", f"{commits[-1]}:{name}") if commits else None


def check_list(gate: Gate, name: str) -> None:
    listed = entries((gate.root / name).read_text()) if (gate.root / name).exists() else []
    gate.checked += len(listed)
    length = LENGTHS.get(name, 0)
    if len(listed) > length:
        gate.refuse(name, 0, f"has grown from {length} to {len(listed)} files: make the new file pass the check instead")
    elif len(listed) < length:
        gate.refuse(name, 0, f"has shrunk: lower its number in tools/check_exempt.py to {len(listed)}")
    for path in listed:
        if not (gate.root / path).is_file():
            gate.refuse(name, 0, f"{path} does not exist: remove it from the list")
    if (first := first_version(gate.root, name)) is not None:
        added = collections.Counter(path.name for path in listed) - collections.Counter(path.name for path in entries(first))
        for file_name in added:
            gate.refuse(name, 0, f"{file_name} was added to the list: make the file pass the check instead")


def main() -> int:
    gate = Gate("exempt", __doc__)
    gate.arguments()
    for name in sorted({*LENGTHS, *(f"tools/exempt/{path.name}" for path in gate.root.glob("tools/exempt/*"))}):
        check_list(gate, name)
    return int(gate.verdict("entries"))


if __name__ == "__main__":
    sys.exit(main())
