"""Which tests a change can touch, nearest first: for ./test --changed.

A C program is touched when a file that it links or includes has changed. That is asked of ninja: its commands, and the headers that it
saw when it last compiled. Of an archive a program links only the members whose symbols it needs. Wire tests all start the whole program,
so they are selected by their subsystem.
"""

import collections
import json
import pathlib
import re
import subprocess

import plans

ROOT = pathlib.Path(__file__).resolve().parent.parent


def git(*args):
    return subprocess.run(["git", *args], cwd=ROOT, capture_output=True, text=True, check=True).stdout.split("\n")[:-1]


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

    def calling(self, function: str) -> list[str]:
        """The programs in which one of the project's objects calls a function. The binaries do not tell, because they contain the sanitizers."""
        self.read_symbols()
        return [path for path in self.paths if any(function in self.needs[name] for name in self.linked(path))]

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


def subsystem_of(file: str) -> str | None:
    """Returns the subsystem of a source file or of a wire test's file."""
    found = re.match(r"(?:src|tests/wire)/(\w+)/", file)
    embedded = {"console/": "app", "templates/rules/": "importer", "templates/presets/": "fleet"}
    return found.group(1) if found else next((name for folder, name in embedded.items() if file.startswith(folder)), None)


def wire_touched(scripts: dict[str, pathlib.Path], files: set[str]) -> list[str]:
    """Returns the names of the wire tests to run; `scripts` maps each name to its file.

    Tests whose own code has changed come first, then those of the subsystems with the most changed files, then those of the subsystems
    that use changed sources."""
    uses = plans.subsystem_table()
    changed = collections.Counter(map(subsystem_of, files))
    changed_sources = {subsystem_of(file) for file in files if file.startswith("src/")}

    def nearness(name: str) -> tuple[bool, int, bool]:
        script = scripts[name]
        cases = script.with_name(script.stem.removesuffix("_test")).glob("*.py")  # in a folder of its name
        code = {path for one in (script, *cases) for path in imported(one, [ROOT / "tests/lib", script.parent])}
        subsystem = script.parent.name
        return (any(str(path.relative_to(ROOT)) in files for path in code), changed[subsystem],
                not changed_sources.isdisjoint(uses[subsystem]))

    ranks = {name: nearness(name) for name in scripts}
    return sorted((name for name in scripts if any(ranks[name])), key=ranks.get, reverse=True)
