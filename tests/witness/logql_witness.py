#!/usr/bin/env python3
"""The scripts with which Loki tests its engine, run against ours (docs/reference/logql.md).

usage: logql_witness.py ENGINE CHECKOUT... [-v]

ENGINE is logql_engine.c; a CHECKOUT is Loki's repository. The scripts are theirs and stay there. Each
evaluation is asked twice, with the lines in both orders. Where one must fail, any refusal will do that is not
of something left out. An answer that differs must have one of the reasons below, or the witness fails; -v shows those too.
"""

import collections
import json
import math
import pathlib
import re
import struct
import subprocess
import sys
from typing import NamedTuple

LOGQL, PROMQL = 0, 1
SCRIPTS = "pkg/logql/internal/logqltest/testdata/*.logqltest"
UNITS = {"ns": 1, "us": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9, "d": 86400 * 10**9,
         "w": 7 * 86400 * 10**9, "y": 365 * 86400 * 10**9}
STRING = r'"(?:[^"\\]|\\.)*"'
SERIES = re.compile(rf'([A-Za-z_:][\w:]*)?(?:\{{((?:{STRING}|[^}}"])*)\}})?')
NUMBER = r"[-+]?(?:[\d.]+(?:e[-+]?\d+)?|inf|nan)"
# Loki's scripts pass by its distributor, which would detect levels. Metadata comes before detection here.
LEVEL = ("detected_level", "of the witness")

# Parts of the queries in which Loki drops a line that has an error, or does not run the stage that fails.
HIDDEN_ERRORS = ("| json | addr = ip(", "| json | addr != ip(", "| logfmt | unpack", '| app="a" | json')
# Parts of the queries, or of the lines, in which a name that is taken gets another suffix or value in Loki.
COLLISIONS = ('| json foo="a" | json foo="b"', "| drop foo_extracted | json foo", "| logfmt foo, foo_extracted, bar", "| drop name |",
              'k="s", k_extracted="sext"', '{"a":{"":1}')

# Why an answer may differ: the reason, and whether it applies to an evaluation.
REASONS = [
    ("approximate functions are left out", lambda e: re.search(r"approx_\w+ is not", e.refusal)),
    ("a label without a value is no label", lambda e: not e.refusal and e.expects('=""')),
    ("numbers are decimal", lambda e: "decimal number, found 0x" in e.refusal.lower()),
    ("Loki's limits for a tenant do not exist", lambda e: e.must_fail and e.expects("limits max_query_")),
    ("a call with the wrong number of arguments is rejected", lambda e: "wrong number of arguments" in e.refusal and "| now}}" in e.query),
    ("a line with an error fails a metric query", lambda e: e.refusal.startswith("pipeline error") and (
        re.search(r'__error__(!=|=~|!~|="\w)', e.query) or any(part in e.query for part in HIDDEN_ERRORS))),
    ("__error__ is a label like any other", lambda e: any(
        part in e.query for part in ("| __error__ > 0", "e=__error__", "sum by (__error__)", '| __error_details__="" [1m]) by'))),
    ("metadata cannot set __error__", lambda e: e.has_loaded("[metadata __error__=") and '{app="a"}' in e.query),
    ("a pattern's first text may be anywhere", lambda e: re.search(r'[|!]> "\w', e.query)),
    ("parsers keep U+FFFD", lambda e: e.has_loaded("\ufffd") or e.has_loaded("\\ufffd")),
    ("names collide in another way", lambda e: any(part in e.query or e.has_loaded(part) for part in COLLISIONS)),
    ("a variance is rounded at the 16th digit of its values", lambda e: e.query.startswith("std") and e.has_loaded("v=10000000000000002")),
]


def nanoseconds(text):
    if re.fullmatch(r"-?[\d.]+", text):
        return round(float(text) * 1e9)
    total = sum(round(float(count) * UNITS[unit]) for count, unit in re.findall(r"([\d.]+)([a-z]+)", text))
    return -total if text.startswith("-") else total


def series_of(text):
    """The labels that a text begins with, and the rest of it."""
    found = SERIES.match(text)
    labels = {"__name__": found[1]} if found[1] else {}
    for name, value in re.findall(rf"({STRING}|[\w.]+)\s*(?:=\s*({STRING}))?", found[2] or ""):
        name = json.loads(name) if name.startswith('"') else name
        labels.update({name: json.loads(value, strict=False)} if value else {"__name__": name})
    return labels, text[found.end():].strip()


class Entry(NamedTuple):
    time: int
    text: str
    stream: dict[str, str]
    metadata: dict[str, str]
    parsed: dict[str, str]


def entry_of(row: str) -> Entry:
    """Reads a line that a script loads or expects."""
    stream, rest = series_of(row)
    found = re.fullmatch(r'(["`])(.*?)\1\s*@\s*(\S+)(.*)', rest)
    assert found, row
    clauses = dict(re.findall(rf'\[(metadata|parsed)((?:{STRING}|[^]"])*)\]', found[4]))
    metadata, parsed = (series_of("{" + clauses.get(kind, "") + "}")[0] for kind in ("metadata", "parsed"))
    return Entry(nanoseconds(found[3]), found[2], stream, metadata, parsed)


def values_of(text):
    """None stands for a gap, and for what is no plain number."""
    values = []
    for word in text.split():
        found = re.fullmatch(rf"({NUMBER})(?:({NUMBER})?x(\d+))?", word, re.IGNORECASE)
        if found:
            values.append(float(found[1]))
            for _ in range(int(found[3] or 0)):
                values.append(values[-1] + float(found[2]) if found[2] else values[-1])
        else:
            times = re.search(r"x(\d+)$", word)
            values += [None] * (int(times[1]) + (word[0] != "_") if times else 1)
    return values


def blob(data):
    size, head = len(data), b""
    while size >= 128:
        size, head = size >> 7, head + bytes([size & 127 | 128])
    return head + bytes([size]) + data


def encoded(labels):
    return blob(b"".join(blob(name.encode()) + blob(value.encode()) for name, value in sorted(labels.items()) if value))


class Engine:
    def __init__(self, path):
        self.process = subprocess.Popen([path], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.loaded: list[str] = []

    def send(self, request):
        self.process.stdin.write(struct.pack("<I", len(request)) + request)

    def clear(self):
        self.send(b"c")
        self.loaded.clear()

    def add(self, time, labels, metadata, text):
        self.send(b"l" + struct.pack("<q", time) + encoded(labels) + encoded(metadata) + blob(text.encode()))

    def query(self, dialect, is_backward, grid, query):
        """Whether the query failed, and the engine's text."""
        return self.ask(b"q" + struct.pack("<BBqqq", dialect, is_backward, *grid) + blob(query.encode()))

    def ask(self, request: bytes) -> tuple[int, str]:
        self.send(request)
        self.process.stdin.flush()
        failed, size = map(int, self.process.stdout.readline().split())
        return failed, self.process.stdout.read(size).decode(errors="replace")

    def evaluate(self, is_backward, grid, query):
        """A refusal or "", and [(labels or None for a scalar, {ms: value})]."""
        failed, text = self.query(LOGQL, is_backward, grid, query)
        if failed:
            return text, []
        result = []
        for row in text.splitlines():
            labels, rest = series_of(row)
            points = {round(float(point.split(":")[0]) * 1e3): float(point.split(":")[1]) for point in rest.split()}
            result.append((None if row.startswith("scalar") else dict(labels.items() - {LEVEL}), points))
        return "", result

    def select(self, query: str) -> tuple[str, list[Entry]]:
        """Returns the error of a log query or "", and its entries at all times."""
        failed, text = self.ask(b"s" + blob(query.encode()))
        entries = []
        for row in [] if failed else text.splitlines():
            time, line, rest = row.split(" ", 2)
            stream, rest = series_of(rest)
            metadata, rest = series_of(rest)
            entries.append(Entry(int(time), bytes.fromhex(line).decode(errors="replace"), stream,
                                 dict(metadata.items() - {LEVEL}), series_of(rest)[0]))
        return text if failed else "", entries

    def load_lines(self, row):
        self.loaded.append(row)
        entry = entry_of(row)
        repeat = re.search(r"\[repeat every\s+(\S+)\s+for\s+(\d+)\s*\]", row)
        for i in range(int(repeat[2]) if repeat else 1):
            time = entry.time + (i * nanoseconds(repeat[1]) if repeat else 0)
            self.add(time, entry.stream, dict([LEVEL]) | entry.metadata, entry.text.replace("{{.i}}", str(i)))


class Evaluation:
    def __init__(self, engine, head, rows):
        found = re.fullmatch(r"eval(\w*) (?:instant(?: at (\S+))?|range from (\S+) to (\S+) step (\S+))\s+(.*)", head)
        at = found[2] or "0"
        self.grid = [nanoseconds(text) for text in (found.group(3, 4, 5) if found[3] else (at, at, "1s"))]
        self.engine, self.query, self.rows = engine, found[6], rows
        self.must_fail = found[1] == "_fail" or any(row.startswith("expect fail") for row in rows)
        self.is_ordered = found[1] == "_ordered" or "expect ordered" in rows
        self.refusal, self.result = "", []

    def expects(self, text):
        return any(text in row for row in self.rows)

    def has_loaded(self, text: str) -> bool:
        return any(text in row for row in self.engine.loaded)

    def expected(self):
        start, _, step = self.grid
        result = []
        for row in self.rows:
            raw = re.match(r"expect range vector from (\S+) to \S+ step (\S+)", row)
            if raw:
                start, step = nanoseconds(raw[1]), nanoseconds(raw[2])
            elif not re.match(r"expect\w* |skip |limits ", row):
                labels, rest = (None, row) if re.match(rf"{NUMBER}(\b|x)", row, re.IGNORECASE) else series_of(row)
                points = {(start + i * step) // 10**6: value for i, value in enumerate(values_of(rest))}
                result.append((labels, {time: value for time, value in points.items() if value is not None}))
        return [series for series in result if series[1]]

    def agrees(self, is_backward):
        self.refusal, self.result = self.engine.evaluate(is_backward, self.grid, self.query)
        if self.must_fail or self.refusal:
            return self.must_fail == bool(self.refusal) and "not supported" not in self.refusal
        sides = [self.result, self.expected()]
        if self.grid[0] != self.grid[1]:
            sides = [[(labels or {}, points) for labels, points in side] for side in sides]
        if not self.is_ordered:
            sides = [sorted(side, key=lambda series: sorted((series[0] or {}).items())) for side in sides]
        return len(sides[0]) == len(sides[1]) and all(map(same_series, *sides))


class Selection(Evaluation):
    """A log query. The order of entries is not compared, because the search sorts them, not the pipeline."""

    def __init__(self, engine: Engine, head: str, rows: list[str]) -> None:
        found = re.fullmatch(r"eval select from (\S+) to (\S+) \w+\s+(.*)", head)
        assert found, head
        super().__init__(engine, f"eval range from {found[1]} to {found[2]} step 1s {found[3]}", rows)

    def agrees(self, is_backward: bool) -> bool:
        self.refusal, entries = self.engine.select(self.query)
        if self.must_fail or self.refusal:
            return self.must_fail == bool(self.refusal)
        self.result = [entry for entry in entries if self.grid[0] <= entry.time < self.grid[1]]
        expected = [entry_of(row) for row in self.rows if row.startswith("{")]
        return sorted(map(comparable, self.result)) == sorted(map(comparable, expected))


def comparable(entry: Entry) -> str:
    """Leaves out the wording of errors, which is each program's own."""
    parsed = {name: value for name, value in entry.parsed.items() if name != "__error_details__"}
    return json.dumps(entry._replace(parsed=parsed), sort_keys=True)


def same_series(ours, theirs):
    return ours[0] == theirs[0] and ours[1].keys() == theirs[1].keys() and all(
        math.isclose(value, theirs[1][time], rel_tol=1e-6, abs_tol=1e-12) or (math.isnan(value) and math.isnan(theirs[1][time]))
        for time, value in ours[1].items())


def commands_of(path):
    """[(number of the row, command, the rows below it)]"""
    commands = []
    for number, row in enumerate(path.read_text().splitlines(), 1):
        row = re.match(rf"(?:{STRING}|`[^`]*`|[^#])*", row)[0].strip()
        if re.match(r"(clear$|load\w*( |$)|eval\w* )", row):
            commands.append((number, row, []))
        elif row:
            commands[-1][2].append(row)
    return commands


def run_script(engine, path, counts):
    engine.clear()
    for number, head, rows in commands_of(path):
        if head == "clear":
            engine.clear()
        elif head.startswith("load"):
            for row in rows:
                engine.load_lines(row)
        else:
            one = (Selection if head.startswith("eval select") else Evaluation)(engine, head, rows)
            verdict = "agree" if one.agrees(False) and one.agrees(True) else next(
                (reason for reason, applies in REASONS if applies(one)), "DIFFER")
            counts[verdict] += 1
            if verdict == "DIFFER" or (verdict != "agree" and "-v" in sys.argv):
                print(f"{path.name}:{number}: {verdict}: {head}\n  theirs: {rows}\n  ours: {one.refusal or one.result}")


def main():
    engine = Engine(sys.argv[1])
    totals = collections.Counter()
    for checkout in (pathlib.Path(word) for word in sys.argv[2:] if word != "-v"):
        counts = collections.Counter()
        for path in sorted(checkout.glob(SCRIPTS)):
            run_script(engine, path, counts)
        if not counts:
            sys.exit(f"{checkout} has no scripts: name a checkout of Loki")
        print(f"{checkout}: {sum(counts.values())} evaluations")
        for verdict, count in counts.most_common():
            print(f"{count:6} {verdict}")
        totals += counts
    engine.process.stdin.close()
    if not totals:
        sys.exit(__doc__)
    return engine.process.wait() != 0 or totals["DIFFER"] > 0


if __name__ == "__main__":
    sys.exit(main())
