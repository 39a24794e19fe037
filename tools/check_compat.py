#!/usr/bin/env python3
"""Compatibility gate: everything in the lists tests/released/VERSION.txt still works.

The gate runs the program for all that can be provoked, and searches the string literals below src/ for the rest. It depends on no
file name, symbol or text for people, so hidden aliases pass. tools/extract_compat.py made the lists; docs/internals/testing.md explains their kinds.
"""

import collections
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

from gatelib import TOKEN, Gate, c_files

REPOSITORY = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(REPOSITORY / "tests" / "lib"))
import nats_rig  # noqa: E402
import released  # noqa: E402
import released_records  # noqa: E402
import rig  # noqa: E402

LISTS = {version: REPOSITORY / "tests" / "released" / f"{version}.txt" for version in released.COMMITS if version != released.FIRST}
UNKNOWN = "zzunknownzz"  # no command, flag or key has this name
SETTLE_S = 10  # for a read to show what the requests before it caused
JSON_TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "number", float: "number", type(None): "null"}
DRY_RUNS = {"gateway-key": ("PUT", "/v1/flotilla/gateway?dry-run"), "service-key": ("POST", "/v1/fleet/deploy?dry-run")}
# Requests whose released result was wrong, each with the request that now gives that result. All listed fields are still checked.
CORRECTED = {
    # A gateway file without `certificates` turned them off (ADR 0166).
    "http PUT /v1/flotilla/gateway?dry-run {}": 'http PUT /v1/flotilla/gateway?dry-run {"certificates":"off"}',
}


@dataclasses.dataclass
class Item:
    """One line of the list. fields: the indented lines below a request."""

    kind: str
    text: str
    line: int = 0
    fields: list["Item"] = dataclasses.field(default_factory=list)


Broken = Iterator[tuple[Item, str]]


def read_list(path: pathlib.Path) -> list[Item]:
    items: list[Item] = []
    for number, line in enumerate(path.read_text().splitlines(), 1):
        if line and not line.startswith("#"):
            (items[-1].fields if line.startswith(" ") else items).append(Item(*line.strip().split(" ", 1), number))
    return items


class Source:
    """The string literals and identifiers of all C files below src/, without comments."""

    def __init__(self, root: pathlib.Path):
        text = "\n".join(path.read_text() for path in c_files(root, ("src",)))
        self.code = TOKEN.sub(lambda match: " " if match.lastgroup in ("block", "line") else match.group(), text)
        literals = {match.group()[1:-1] for match in TOKEN.finditer(self.code) if match.lastgroup == "text"}
        self.names = literals | {name for literal in literals for name in re.findall(r'\\"([^"\\]+)(?=\\")', literal)}
        self.names |= {name for literal in literals if " " not in literal for name in literal.split("|")}
        self.names |= {name for literal in literals for name in re.findall(r"^([A-Z_]+)=%", literal)}  # entries of an environment
        self.uses = collections.Counter(re.findall(r"\b[A-Z][A-Z0-9_]+\b", self.code))
        self.rows = {name: symbol for symbol, name in re.findall(r'\bX\((\w+),(?:\s*\w+,)?\s*"(\w+)"', self.code)}

    def lacks(self, name: str) -> str | None:
        return None if name in self.names else "no string literal below src/ has this name"

    def lacks_use(self, name: str) -> str | None:
        """Of an event or metric: a row in the table is not enough."""
        is_unused = name in self.rows and self.uses[self.rows[name]] < 2
        return self.lacks(name) or (f"nothing uses {self.rows[name]}" if is_unused else None)


source_of = functools.cache(Source)


class Subject:
    """The program under test. Its node runs on the stored directory of a released version, raised to the newest level."""

    def __init__(self, program: pathlib.Path, root: pathlib.Path, version: str, stack: contextlib.ExitStack):
        self.program, self.root, self.version, self.stack = program.resolve(), root, version, stack
        self.home = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.exported: dict[str, tuple[str, set[str]]] = {}

    @property
    def source(self) -> Source:
        return source_of(self.root)

    @functools.cached_property
    def node(self) -> released_records.Node:
        cluster, _, _ = self.stack.enter_context(released_records.stored(self.program, self.version))
        node = cluster.nodes[0]
        node.start()
        cluster.wait_caught_up(node)
        rig.wait_until("all groups serve", lambda: released.serving_groups(node))
        level = rig.wait_until("it knows its level", lambda: (seen := node.wait_status()["level"])["known"] == seen["newest"] and seen)
        if level["level"] < level["newest"]:
            released.ask(node, "PUT", "/v1/flotilla/level", {"raise": True})
        return node

    def run(self, *tokens: str) -> tuple[int, str]:
        """The exit code and all output of a command, whose default address is the gate's own node."""
        env = {name: value for name, value in os.environ.items() if not name.startswith("FLOTILLA_")}
        env.update(FLOTILLA_ADDR=f"127.0.0.1:{self.node.http}", FLOTILLA_ZOOKEEPER=f"127.0.0.1:{self.node.zookeeper}",
                   FLOTILLA_TOKEN=self.node.token)
        done = subprocess.run([self.program, *tokens], cwd=self.home, env=env, stdin=subprocess.DEVNULL, capture_output=True, timeout=120)
        return done.returncode, (done.stdout + done.stderr).decode(errors="replace")

    def request(self, listener: str, method: str, target: str, body: str | None = None) -> rig.Answer:
        headers = {"Accept": "application/json", "Content-Type": "application/json"}
        if listener.startswith("gateway:"):
            listener, headers["X-Service"] = listener.split(":")
        else:
            headers["Authorization"] = f"Bearer {self.node.token}"
        return rig.ask(getattr(self.node, listener), method, target, body, headers)

    def perform(self, request: str) -> tuple[str, list]:
        """Returns the outcome (status and reason code, or exit code) and the JSON documents of the response."""
        request = request.replace("$PORT", str(self.node.http))
        listener, rest = request.split(" ", 1)
        if listener == "cli":
            code, text = self.run(*shlex.split(rest))
            return f"exit {code}", documents(text)
        if listener == "nats":
            with nats_rig.Link(self.node.nats) as link:
                message = link.request(*rest.split(" ", 1))
            return "reply", documents(message.data.decode())
        answer = self.request(listener, *rest.split(" ", 2))
        if listener.startswith("gateway:"):
            self.metrics()  # A later request deregisters the instance, which ends its series.
        return f"{answer.status} {answer.headers.get('X-Flotilla-Reason', '')}".strip(), documents(answer.text())

    def metrics(self) -> dict[str, tuple[str, set[str]]]:
        """The type and the label names of each metric that has had a series, now or at an earlier call."""
        text = self.request("http", "GET", "/metrics").text()
        types = dict(re.findall(r"^# TYPE (\w+) (\w+)", text, re.M))
        for name, labels in re.findall(r"^(\w+)(\{.*\})? \S+$", text, re.M):
            name = name if name in types else name.rpartition("_")[0]
            self.exported.setdefault(name, (types.get(name, "untyped"), set()))[1].update(re.findall(r'[{,](\w+)="', labels))
        return self.exported

    def events(self) -> dict[str, set[str]]:
        """The keys of each event in the node's log."""
        found = collections.defaultdict(set)
        for name, rest in re.findall(r"^\S+ [A-Z]+ (\w+)(.*)", self.node.log(), re.M):
            found[name].update(re.findall(r" (\w+)=", rest))
        return dict(found)


def documents(text: str) -> list:
    """One JSON document, or one on each line."""
    for parts in ([text], text.splitlines()):
        with contextlib.suppress(ValueError):
            return [json.loads(part) for part in parts]
    return []


def fields_of(value: Any, path: str = "") -> set[str]:
    """'PATH TYPE' of all that is in a JSON value, and 'PATH any' for each field."""
    found = {f"{path} {JSON_TYPES[type(value)]}", f"{path} any"} if path else set()
    if isinstance(value, dict):
        found.update(*(fields_of(inner, f"{path}.{name}") for name, inner in value.items()))
    elif isinstance(value, list):
        found.update(*(fields_of(inner, f"{path}[]") for inner in value))
    return found


# ---- one check for each kind -----------------------------------------------------------------------------------------

def check_commands(subject: Subject, items: list[Item]) -> Broken:
    """A shorter command may take the last word for an argument. Then an unknown word gives the same help."""
    for item in items:
        tokens = item.text.split()
        code, text = subject.run(*tokens, "--help")
        if code != 0 or text == subject.run(*tokens[:-1], UNKNOWN, "--help")[1]:
            yield item, "the command is unknown"


def rejected(items: list[Item], parse: Callable[[list[Item]], str]) -> Broken:
    """parse() puts an unknown name behind the items, so nothing is executed. The error names it only if all before it was accepted."""
    if UNKNOWN not in parse(items):
        for item in items:
            if UNKNOWN not in (error := parse([item])):
                yield item, error.partition("\n")[0]


def check_flags(subject: Subject, items: list[Item]) -> Broken:
    by_command = collections.defaultdict(list)
    for item in items:
        by_command[item.text.partition(" -")[0]].append(item)
    for command, flags in by_command.items():
        def parse(some: list[Item], command: str = command) -> str:
            tokens = [word for item in some for word in item.text.removeprefix(command).split()]
            # The last one keeps the command from running even if a flag takes the unknown one for its value.
            return subject.run(*command.split(), *tokens, f"--{UNKNOWN}", "--zzlastzz")[1]
        yield from rejected(flags, parse)


def check_server_keys(subject: Subject, items: list[Item]) -> Broken:
    def parse(some: list[Item]) -> str:
        (subject.home / "server.yaml").write_text("".join(f"{item.text}\n" for item in some) + f"{UNKNOWN}: 1\n")
        return subject.run("server", "--config", "server.yaml")[1]

    return rejected(items, parse)


def check_file_keys(subject: Subject, items: list[Item]) -> Broken:
    """Each key has a small valid file. Both parsers reject unknown keys."""
    for item in items:
        answer = subject.request("http", *DRY_RUNS[item.kind], item.text.split(" ", 1)[1])
        if answer.status != 200:
            yield item, f"{answer.status} {answer.text().strip()}"


def check_settings(subject: Subject, items: list[Item]) -> Broken:
    for item in items:
        answer = subject.request("http", "PUT", *f"/v1/flotilla/settings/{item.text}".split(" ", 1))
        if answer.status != 200:
            yield item, f"{answer.status} {answer.text().strip()}"


def check_routes(subject: Subject, items: list[Item]) -> Broken:
    """No route takes PATCH, so nothing is executed and the response lists the route's methods."""
    for item in items:
        listener, method, path = item.text.split()
        answer = subject.request(listener, "PATCH", path.replace("*", "x"))
        if method not in re.findall(r"\w+", answer.headers.get("Allow", "")):
            yield item, f"{answer.status}, allowed methods: {answer.headers.get('Allow', 'none')}"


def check_requests(subject: Subject, items: list[Item]) -> Broken:
    """Performs them in order. Only an HTTP GET is repeated, while the node may be catching up; one deadline holds for all."""
    def poll() -> bool:
        nonlocal broken
        outcome, found = subject.perform(CORRECTED.get(request, request))
        fields = set().union(*map(fields_of, found))
        broken = [(field, f"missing in the response to {request}") for field in item.fields if field.text not in fields]
        broken = broken if outcome == expected else [(item, f"the outcome is {outcome}")]
        return not broken

    limit_s = SETTLE_S
    for item in items:
        broken: list[tuple[Item, str]] = []
        request, _, expected = item.text.rpartition(" -> ")
        try:
            rig.wait_until(request, poll, limit_s if request.split()[1] == "GET" else 0, 0.1)
        except rig.Failure:
            limit_s = 0 if request.split()[1] == "GET" else limit_s
            yield from broken or [(item, "there is no response")]


def check_metrics(subject: Subject, items: list[Item]) -> Broken:
    exported = subject.metrics()
    for item in items:
        name, kind, *labels = item.text.split()
        if name not in exported:
            yield item, "/metrics does not export it"
        elif exported[name][0] != kind or not exported[name][1].issuperset(labels):
            yield item, f"/metrics exports a {exported[name][0]} with the labels {sorted(exported[name][1])}"


def check_events(subject: Subject, items: list[Item]) -> Broken:
    logged = subject.events()
    for item in items:
        name, *keys = item.text.split()
        if name not in logged or not logged[name].issuperset(keys):
            yield item, "the node has not logged it with these keys"


def check_reasons(subject: Subject, items: list[Item]) -> Broken:
    for item in items:
        why = "flotilla help does not know it" if subject.run("help", item.text)[0] != 0 else subject.source.lacks(item.text)
        if why:
            yield item, why


def check_names(subject: Subject, items: list[Item]) -> Broken:
    for item in items:
        name, _, remark = item.text.partition(" ")
        must_be_used = item.kind in ("metric-name", "event-name") and remark != "unused"
        if why := subject.source.lacks_use(name) if must_be_used else subject.source.lacks(name):
            yield item, why


CHECKS: dict[str, Callable[[Subject, list[Item]], Broken]] = {
    "command": check_commands, "flag": check_flags, "server-key": check_server_keys, "gateway-key": check_file_keys,
    "service-key": check_file_keys, "route": check_routes, "request": check_requests, "setting": check_settings,
    "metric": check_metrics, "event": check_events, "reason": check_reasons,
    **dict.fromkeys(("field-name", "parameter-name", "header-name", "path-name", "variable-name", "finding-name", "consul-key-name",
                     "nats-key-name", "zookeeper-key-name", "metric-name", "event-name"), check_names)}


def find_broken(subject: Subject, items: list[Item]) -> Broken:
    yield from ((item, "the gate does not know this kind") for item in items if item.kind not in CHECKS)
    for kind, check in CHECKS.items():
        if of_kind := [item for item in items if item.kind == kind]:
            yield from check(subject, of_kind)


def main() -> int:
    gate = Gate("compat", __doc__)
    gate.parser.add_argument("program", type=pathlib.Path, help="the flotilla binary")
    gate.parser.add_argument("--list", type=pathlib.Path, help="check this list instead, on the directory of the newest released version")
    args = gate.arguments()
    for version, path in ({released.LATEST: args.list} if args.list else LISTS).items():
        items = read_list(path)
        gate.checked += sum(1 + len(item.fields) for item in items)
        with contextlib.ExitStack() as stack:
            for item, why in find_broken(Subject(args.program, gate.root, version, stack), items):
                gate.refuse(path.name, item.line, f"{item.kind} {item.text} no longer works: {why}")
    return gate.verdict("items")


if __name__ == "__main__":
    sys.exit(main())
