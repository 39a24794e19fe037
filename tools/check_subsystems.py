#!/usr/bin/env python3
"""Subsystem gate: the source is laid out as src/SUBSYSTEM/LAYER/MODULE, and its includes follow tools/subsystems.txt.

Rejects an include of a subsystem that the table does not allow, a cycle between modules, two modules with the same name or with
names that differ only by a plural ending, a layer folder with too many modules, a module with too many files,
and a subsystem whose README does not list exactly its modules.

A subsystem's drop_in folder replaces another program's command, and therefore configures the whole server. Its modules may also
include app's server and tools. Only app and the same drop_in folder may include them.

tools/subsystem_allow.txt lists the violations that are tolerated, one per line, in the form that this gate prints in brackets.
An entry that is no longer needed is rejected, so the list only shrinks.
"""

import collections
import pathlib
import re
import sys
from collections.abc import Iterator

from check_exempt import exempt_files
from gatelib import Gate, c_files, includes

MODULES_PER_FOLDER, FILES_PER_MODULE = 12, 30
FLAT_SUBSYSTEM = "base"  # It is a single layer, so its modules are directly below it.
TOP_SUBSYSTEM, DROP_IN = "app", "drop_in"

Module = pathlib.Path
Violation = tuple[pathlib.Path, int, str, str]  # path, line, message, entry of the allow list


def rows_of(path: pathlib.Path) -> list[tuple[int, str]]:
    lines = path.read_text().splitlines() if path.exists() else []
    return [(number, row) for number, line in enumerate(lines, 1) if (row := " ".join(line.split("#")[0].split()))]


def read_table(gate: Gate) -> dict[str, set[str]]:
    """Maps each subsystem to those that it may include. It can name only earlier ones, which rules out a cycle."""
    table: dict[str, set[str]] = {}
    for number, row in rows_of(gate.root / "tools/subsystems.txt"):
        name, _, lower = row.partition(":")
        for other in sorted(set(lower.split()) - table.keys()):
            gate.refuse("tools/subsystems.txt", number, f"{name} uses {other}, which is not listed above it")
        table[name] = {name, *lower.split()}
    return table


class Source:
    """The modules below src/ and the includes between them."""

    def __init__(self, root: pathlib.Path) -> None:
        self.src = root / "src"
        self.files: dict[Module, list[pathlib.Path]] = collections.defaultdict(list)
        for path in c_files(root, ("src",)):
            self.files[path.parent].append(path)
        headers = {f"{module.name}/{path.name}": module for module, paths in self.files.items() for path in paths}
        self.includes = [(path, line, name, headers[name]) for paths in self.files.values() for path in paths
                         for line, quote, name in includes(path.read_text()) if quote == '"' and name in headers]

    def subsystem(self, path: pathlib.Path) -> str:
        return path.relative_to(self.src).parts[0]


def check_places(gate: Gate, source: Source, table: dict[str, set[str]]) -> None:
    for module in source.files:
        parts = module.relative_to(source.src).parts
        if not parts or parts[0] not in table:
            gate.refuse(module, 0, "is not in a subsystem of tools/subsystems.txt")
        elif len(parts) != (2 if parts[0] == FLAT_SUBSYSTEM else 3):
            gate.refuse(module, 0, "is not at src/SUBSYSTEM/LAYER/MODULE")


def check_readmes(gate: Gate, source: Source) -> None:
    for subsystem in sorted({source.subsystem(module) for module in source.files if module != source.src}):
        folder = source.src / subsystem
        readme = folder / "README.md"
        listed = set(re.findall(r"^\| `([\w/]+)` \|", readme.read_text(), re.M)) if readme.exists() else set()
        modules = {str(module.relative_to(folder)) for module in source.files if module.is_relative_to(folder)}
        for name in sorted(modules ^ listed):
            gate.refuse(readme, 0, f"does not list module {name}" if name in modules else f"lists {name}, which is not a module")


def forbidden_includes(source: Source, table: dict[str, set[str]]) -> Iterator[Violation]:
    for path, line, name, module in source.includes:
        user, used = source.subsystem(path), source.subsystem(module)
        own_folder = path.parent.parent
        if module.parent.name == DROP_IN:
            is_allowed = user == TOP_SUBSYSTEM or own_folder == module.parent
        elif own_folder.name == DROP_IN and used == TOP_SUBSYSTEM:
            is_allowed = module.parent.name in ("server", "tools")
        else:
            is_allowed = user not in table or used in table[user]
        if not is_allowed:
            yield (path, line, f'subsystem {user} may not include "{name}" of subsystem {used}',
                   f"include {path.parent.name}/{path.name} {name}")


def cycles(source: Source) -> Iterator[Violation]:
    """Reports each set of modules that all reach one another."""
    graph: dict[Module, set[Module]] = collections.defaultdict(set)
    for path, _, _, module in source.includes:
        graph[path.parent].add(module)
    reach: dict[Module, set[Module]] = {}
    for start in source.files:
        reach[start], waiting = {start}, [start]
        while waiting:
            new = graph[waiting.pop()] - reach[start]
            reach[start] |= new
            waiting += new
    for group in sorted({tuple(sorted(other for other in reach[one] if one in reach[other])) for one in reach}):
        if len(group) > 1:
            names = " ".join(sorted(module.name for module in group))
            yield group[0], 0, "these modules include each other in a cycle", f"cycle {names}"


def confusable_names(source: Source, exempt: set[pathlib.Path]) -> Iterator[Violation]:
    """Files that predate the lint gate are never renamed, so two modules that both have such files may differ by a plural."""
    by_name: dict[str, Module] = {}
    for module in source.files:
        if by_name.setdefault(module.name, module) != module:
            yield module, 0, f"has the same name as {by_name[module.name].relative_to(source.src)}", f"name {module.name}"
    for name, module in by_name.items():
        for plural in {name + "s", name.removesuffix("y") + "ies"} & by_name.keys():
            if not all(exempt.intersection(source.files[one]) for one in (module, by_name[plural])):
                yield by_name[plural], 0, f"its name is only the plural of module {name}", f"name {plural}"


def crowded_folders(source: Source) -> Iterator[Violation]:
    for folder, count in collections.Counter(module.parent for module in source.files).items():
        if count > MODULES_PER_FOLDER and folder.name != FLAT_SUBSYSTEM:
            yield folder, 0, f"has {count} modules (limit {MODULES_PER_FOLDER})", f"modules {folder.relative_to(source.src)}"
    for module, paths in source.files.items():
        if len(paths) > FILES_PER_MODULE:
            yield module, 0, f"has {len(paths)} files (limit {FILES_PER_MODULE})", f"files {module.name}"


def main() -> int:
    gate = Gate("subsystems", __doc__)
    gate.arguments()
    table, source = read_table(gate), Source(gate.root)
    gate.checked = len(source.files)
    check_places(gate, source, table)
    check_readmes(gate, source)
    violations = [*forbidden_includes(source, table), *cycles(source), *confusable_names(source, exempt_files(gate.root)),
                  *crowded_folders(source)]
    allowed = {row: number for number, row in rows_of(gate.root / "tools/subsystem_allow.txt")}
    for path, line, message, entry in violations:
        if entry not in allowed:
            gate.refuse(path, line, f"{message} [{entry}]")
    for entry in allowed.keys() - {entry for *_, entry in violations}:
        gate.refuse("tools/subsystem_allow.txt", allowed[entry], f"{entry} is no longer needed: remove it")
    return gate.verdict("modules")


if __name__ == "__main__":
    sys.exit(main())
