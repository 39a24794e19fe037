"""Which tests a change can touch, nearest first: for ./test --changed.

A C program is touched when a file that it links or includes has changed. That is asked of ninja: its commands, and the headers that it
saw when it last compiled. Of an archive a program links only the members whose symbols it needs. Wire tests all start the whole program:
their names and tests/wire/covers.txt say, in words of the sources' paths, what each is about.
"""

import collections
import json
import pathlib
import re
import subprocess

ROOT = pathlib.Path(__file__).resolve().parent.parent


def git(*words):
    return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True, check=True).stdout.split("\n")[:-1]


def changed_files(since):
    """What is not as it was where this tree's history left that of `since`, committed or not."""
    [base] = git("merge-base", since, "HEAD")
    return set(git("diff", "--name-only", base) + git("ls-files", "--others", "--exclude-standard"))


class Programs:
    """What some of a build directory's programs are made of."""

    def __init__(self, folder, paths):
        self.folder, self.paths = ROOT / folder, sorted(set(paths))
        links = json.loads(self.ask("ninja", "-t", "compdb", "c_LINKER", "STATIC_LINKER"))
        self.parts = {row["output"]: [word for word in row["command"].split() if word.endswith((".o", ".a"))] for row in links}
        self.objects = sorted({name for path in self.paths for name in self.own(path) + self.members(path)})

    def own(self, path):
        return [part for part in self.parts[path] if part.endswith(".o")]

    def members(self, path):
        """The objects in its archives."""
        return [name for part in self.parts[path] if part in self.parts for name in self.own(part)]

    def ask(self, *command):
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=True).stdout

    def read_symbols(self):
        self.makes, self.needs = collections.defaultdict(set), collections.defaultdict(set)
        for line in self.ask("nm", "-A", "-g", "-P", *self.objects).splitlines():
            name, symbol, kind = line.split()[:3]
            (self.needs if kind in "Uw" else self.makes)[name.rstrip(":")].add(symbol)

    def linked(self, path):
        """The objects in a program."""
        home = {symbol: name for name in self.members(path) for symbol in self.makes[name]}
        waiting = self.own(path)
        found = set(waiting)
        while waiting:
            new = {home[symbol] for symbol in self.needs[waiting.pop()] if symbol in home} - found
            found |= new
            waiting += new
        return found

    def compiled_of(self, files):
        """The objects for which one of these files was read."""
        found, name = set(), None
        for line in self.ask("ninja", "-t", "deps").splitlines():
            if line.startswith("    "):
                path = line.strip()
                if path.startswith("../") and path[3:] in files:
                    found.add(name)
            else:
                name = line.partition(":")[0]
        return found

    def touched(self, files):
        """The programs, when all objects are built, the smallest first: the more one has besides, the less it is about the change."""
        self.read_symbols()
        changed = self.compiled_of(files)
        sizes = {path: len(linked) for path in self.paths if (linked := self.linked(path)) & changed}
        return sorted(sizes, key=sizes.get)


def imported(script, folders):
    """The files of ours that a Python script reads, itself included."""
    found, waiting = set(), [script]
    while waiting:
        path = waiting.pop()
        if path in found or not path.exists():
            continue
        found.add(path)
        for name in re.findall(r"^\s*(?:import|from) (\w+)", path.read_text(), re.M):
            waiting += [folder / f"{name}.py" for folder in folders]
    return found


def wire_touched(scripts, files):
    """scripts: name -> path of the wire tests. Names, those with most to say first."""
    folders = [ROOT / "tests/lib", ROOT / "tests/wire"]
    changed = collections.Counter(word for name in files if name.startswith(("src/", "console/"))
                                  for word in set(re.split(r"[/_.]", name)))
    rows = [line.split("#")[0].split() for line in (folders[1] / "covers.txt").read_text().splitlines()]
    more = {row[0]: row[1:] for row in rows if row}
    marks = {name: sum(changed[word] for word in {*name.split("_"), *more.get(name, ())}) for name in scripts}
    for name, script in scripts.items():
        cases = script.with_name(script.stem.removesuffix("_test")).glob("*.py")  # in a folder of its name
        if any(str(path.relative_to(ROOT)) in files for one in (script, *cases) for path in imported(one, folders)):
            marks[name] += len(files)
    return sorted((name for name in scripts if marks[name]), key=lambda name: -marks[name])
