"""Finds the source files of a tree, and tells their language by the extension or else by the shebang line."""

import fnmatch
import os
import pathlib
import re
import subprocess

EXTENSIONS = {".c": "c", ".h": "c", ".py": "python", ".js": "javascript", ".mjs": "javascript", ".cjs": "javascript",
              ".sh": "shell", ".bash": "shell", ".lua": "lua"}
INTERPRETERS = {"python": "python", "node": "javascript", "nodejs": "javascript", "sh": "shell", "bash": "shell", "dash": "shell"}
SHEBANG = re.compile(rb"#! *\S*/(?:env +(?:-\S+ +)*)?([a-z]+)[\d.]*(?:\s|$)")


def git(root: pathlib.Path, *args: str) -> str | None:
    """Returns the output, or None if the command fails or the tree is not a repository of its own."""
    if not (root / ".git").exists():
        return None
    done = subprocess.run(["git", *args], cwd=root, capture_output=True, text=True)
    return None if done.returncode else done.stdout


def language_of(path: pathlib.Path) -> str | None:
    if path.suffix in EXTENSIONS:
        return EXTENSIONS[path.suffix]
    with path.open("rb") as file:
        shebang = SHEBANG.match(file.readline(200))
    return INTERPRETERS.get(shebang[1].decode()) if shebang else None


def walk(root: pathlib.Path) -> list[pathlib.Path]:
    """Lists a source archive, without what its top-level .gitignore names."""
    ignore = root / ".gitignore"
    patterns = [".git", *(line.rstrip("/") for line in (ignore.read_text().splitlines() if ignore.exists() else []))]
    found: list[pathlib.Path] = []
    for folder, folders, names in os.walk(root):
        prefix = folder[len(str(root)):]
        for entries in (folders, names):
            entries[:] = [name for name in entries
                          if not any(fnmatch.fnmatch(f"{prefix}/{name}" if "/" in pattern else name, pattern) for pattern in patterns)]
        found += [pathlib.Path(folder, name) for name in names]
    return found


def all_files(root: pathlib.Path) -> list[pathlib.Path]:
    """Returns the tracked and the new regular files, sorted."""
    listing = git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    paths = walk(root) if listing is None else [root / name for name in listing.split("\0")]
    return sorted({path for path in paths if path.is_file() and not path.is_symlink()})


def changed_files(root: pathlib.Path, commit: str) -> set[pathlib.Path] | None:
    """Returns the files that are new or differ from the commit, or None if Git does not know the commit."""
    changed = git(root, "diff", "-z", "--name-only", commit, "--")
    new = git(root, "ls-files", "-z", "--others", "--exclude-standard")
    return None if changed is None or new is None else {root / name for name in (changed + new).split("\0") if name}
