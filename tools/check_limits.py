#!/usr/bin/env python3
"""Limits gate: docs/reference/limits.md matches the limits that are marked in src/, and each limit has a test.

A limit is marked by a comment directly above its enum constant or #define:

    /* Limit (bytes): The value of a header that a route sets. */
    ROUTE_VALUE_MAX = 32 * 1024,

A C test claims it with the comment "Tests the limit ROUTE_VALUE_MAX.". A Python test imports tests/lib/limits.py and
has the name in quotes. --write regenerates the page.
"""

import ast
import functools
import operator
import pathlib
import re
import sys
from fractions import Fraction
from typing import NamedTuple

from gatelib import Gate, c_files

PAGE = "docs/reference/limits.md"
INTRODUCTION = """# Limits

This page lists the fixed limits of files, requests and commands. Past a limit, Flotilla refuses the input with an error
that names the limit and its value. [Resource limits](resource-limits.md) describes the limits that depend on the
machine, such as memory and file descriptors.

Many limits are lower until the cluster is at [feature version 4](../guides/upgrades.md). The error says when a higher
feature version would accept the input. The last column is the name of the constant in the source.

<!-- generated from the "Limit" comments in src by tools/check_limits.py --write -->
"""
HEADINGS = {
    "fleet": "Deployments", "gateway": "Gateway", "discovery": "Service discovery", "kv": "Key-value store",
    "queue": "Message queue", "logs": "Logs, metrics and traces", "consul": "Consul API", "zookeeper": "ZooKeeper",
    "nacos": "Nacos", "cluster": "Cluster", "raft": "Replication", "app": "Command line and server", "format": "File formats",
    "platform": "HTTP, TLS and flags", "base": "General",
}
SHARED_HEADINGS = {**dict.fromkeys(("telemetry", "metrics", "traces", "alerts"), "logs"),
                   **dict.fromkeys(("network", "backup", "importer", "project"), "fleet")}
UNITS = {  # each with the larger units in which a value is shown if they divide it
    "count": ((1, ""),),
    "bytes": ((1 << 30, " GiB"), (1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")),
    "seconds": ((3600, " h"), (60, " min"), (1, " s")),
    "ms": ((3600000, " h"), (60000, " min"), (1000, " s"), (1, " ms")),
}
STANDARD = {f"{sign}INT{bits}_MAX": (1 << bits - (not sign)) - 1 for sign in ("", "U") for bits in (8, 16, 32, 64)}
STANDARD |= {"PATH_MAX": 4096, "NAME_MAX": 255}
OPERATORS = {ast.Add: operator.add, ast.Sub: operator.sub, ast.Mult: operator.mul, ast.Div: operator.floordiv,
             ast.LShift: operator.lshift, ast.RShift: operator.rshift}
COMMENT = re.compile(r"/\*.*?\*/", re.S)
MARK = re.compile(r"/\* Limit \((?P<unit>\w*)\):(?P<text>.*?)\*/\s*(?:enum\s*\{\s*|#define\s+)?(?P<name>[A-Z]\w*)?", re.S)


class Limit(NamedTuple):
    name: str
    unit: str
    text: str
    path: pathlib.Path
    line: int


@functools.cache
def sources(root: pathlib.Path) -> dict[pathlib.Path, str]:
    return {path: path.read_text() for path in c_files(root, ("src",))}


def marked(root: pathlib.Path) -> list[Limit]:
    """Returns the marked limits, sorted by name. The name is empty if no constant follows the comment."""
    return sorted(Limit(match["name"] or "", match["unit"], " ".join(re.sub(r"\n\s*\*", " ", match["text"]).split()), path,
                        text.count("\n", 0, match.start()) + 1)
                  for path, text in sources(root).items() for match in MARK.finditer(text))


def definition(root: pathlib.Path, name: str, home: pathlib.Path) -> tuple[str, pathlib.Path] | None:
    """Returns a constant's expression and file. The search order is `home`, the headers beside it, then all headers."""
    pattern = re.compile(rf"^#define\s+{name}[ \t]+(.+)|(?:^|[{{,])\s*{name}\s*=(?!=)([^,}};]+)", re.M)
    headers = sorted((path for path in sources(root) if path.suffix == ".h"), key=lambda path: path.parent != home.parent)
    for path in (home, *headers):
        text = sources(root)[path]
        match = pattern.search(COMMENT.sub("", text).replace("\\\n", " ")) if name in text else None
        if match:
            return match[1] or match[2], path
    return None


def value(root: pathlib.Path, limit: Limit) -> int:
    """Returns the value in the limit's unit; CLK_S and CLK_MS are converted. Raises ValueError if it cannot be computed."""
    per_ms = Fraction(1, 1000 if limit.unit == "seconds" else 1)
    macros = {"CLK_S": 1000 * per_ms, "CLK_MS": per_ms, "UINT64_C": 1, "INT64_C": 1, "UINT32_C": 1}

    def constant(name: str, home: pathlib.Path) -> int:
        found = definition(root, name, home)
        if found is None and name in STANDARD:
            return STANDARD[name]
        if found is None:
            raise ValueError(f"{name} is not defined by an expression")
        plain = re.sub(r"\((?:u?int\d+_t|size_t|unsigned|int)\)|(?<=\d)[uUlL]+\b", "", " ".join(found[0].split()))
        try:
            return compute(ast.parse(plain, mode="eval").body, found[1])
        except SyntaxError:
            raise ValueError(f"{plain} is not an integer expression") from None

    def compute(node: ast.expr, home: pathlib.Path) -> int:
        match node:
            case ast.Constant(value=int(number)):
                return number
            case ast.Name(id=name):
                return constant(name, home)
            case ast.BinOp(left=left, op=op, right=right) if type(op) in OPERATORS:
                return OPERATORS[type(op)](compute(left, home), compute(right, home))
            case ast.Call(func=ast.Name(id=name), args=[argument]) if name in macros:
                return int(compute(argument, home) * macros[name])
        raise ValueError(f"{ast.unparse(node)} is not an integer expression")

    return constant(limit.name, limit.path)


def shown(number: int, unit: str) -> str:
    factor, suffix = next(step for step in UNITS[unit] if number % step[0] == 0)
    return f"{number // factor:,}{suffix}"


def tested_names(root: pathlib.Path) -> set[str]:
    names: set[str] = set()
    for path in c_files(root, ("tests",)):
        for claim in re.findall(r"Tests the limits?\b([^.]*)", path.read_text()):
            names.update(re.findall(r"\w+", claim))
    for path in (root / "tests").rglob("*.py"):
        text = path.read_text()
        if re.search(r"^\s*import limits\b", text, re.M):
            names.update(re.findall(r"""["']([A-Z]\w+)["']""", text))
    return names


def page_of(gate: Gate, limits: list[Limit]) -> str:
    """Returns the page, and reports each mark that cannot be listed."""
    rows: dict[str, str] = dict.fromkeys(HEADINGS, "")
    for before, limit in zip([None, *limits], limits):
        try:
            if not limit.name or not limit.text or limit.unit not in UNITS:
                raise ValueError(f"write /* Limit ({'|'.join(UNITS)}): Text. */ directly above a constant")
            if before is not None and before.name == limit.name:
                raise ValueError(f"{limit.name} is also a limit in {before.path.name}: rename one of them")
            subsystem = limit.path.relative_to(gate.root).parts[1]
            subsystem = SHARED_HEADINGS.get(subsystem, subsystem)
            text = limit.text.replace("|", "\\|")
            text = text if ". " in text else text.removesuffix(".")
            row = f"| {text} | {shown(value(gate.root, limit), limit.unit)} | `{limit.name}` |\n"
            rows[subsystem] = rows.get(subsystem, "") + row
        except ValueError as error:
            gate.refuse(limit.path, limit.line, str(error))
    return INTRODUCTION + "".join(f"\n## {HEADINGS.get(name, name)}\n\n| Limit | Value | Constant |\n|---|---|---|\n{table}"
                                  for name, table in rows.items() if table)


def main() -> int:
    gate = Gate("limits", __doc__)
    gate.parser.add_argument("--write", action="store_true")
    write = gate.arguments().write
    limits = marked(gate.root)
    gate.checked = len(limits)
    made, page = page_of(gate, limits), gate.root / PAGE
    if write:
        page.write_text(made)
        return gate.verdict("limits")
    if not page.exists() or page.read_text() != made:
        gate.refuse(page, 0, "does not match the limits in src: run make pages")
    tested = tested_names(gate.root)
    for limit in limits:
        if limit.name and limit.name not in tested:
            gate.refuse(limit.path, limit.line, f"{limit.name} has no test at its value and just past it")
    return gate.verdict("limits")


if __name__ == "__main__":
    sys.exit(main())
