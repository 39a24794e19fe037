#!/usr/bin/env python3
"""Runs the test scripts of Prometheus' query engine against Flotilla's engine (docs/reference/logql.md).

usage: promql_witness.py [--server] [-v] PROGRAM VERSION...

A VERSION such as 3.16.0 is fetched through the Go module proxy. PROGRAM is logql_engine, or flotilla with --server.
A server does not accept samples from 1970, so --server moves them and skips the queries that depend on the date.
The text of errors and annotations is not compared. The witness fails if an evaluation without native histograms
and feature flags differs; -v also shows the differences with native histograms.
"""

import argparse
import collections
import json
import math
import pathlib
import re
import struct
import subprocess
import sys
import time
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import promql_script as script  # noqa: E402
import rig  # noqa: E402
from logql_witness import PROMQL, Engine, blob, encoded  # noqa: E402
from promql_script import Histogram, Labels, Samples, Value  # noqa: E402
from protobuf_fields import field, varint  # noqa: E402

Grid = tuple[int, int, int]  # start, end and step in ms
Response = dict[str, Any]  # as in the HTTP API
Rows = list[tuple[Labels, dict[int, list[float]]]]

FLOATS, HISTOGRAMS = "floats", "native histograms"
FLAGGED_SCRIPTS = {"start_timestamps": "use-start-timestamps", "unquoted_utf8_names": "unquoted UTF-8 names"}
# Prometheus runs its scripts with delayed name removal. These queries use a name that a function has removed.
USES_REMOVED_NAME = re.compile(r'rate\(\{env=|label_replace\(sum by \(__name__\) \(rate|__name__\) \(.* or ')
# The script type_and_unit changed its expectation for this query in version 3.16.
CHANGED_QUERY = 'http_requests_total{group="canary"} / ignoring(group) http_requests_total{group="production"}'
USES_DATE = re.compile(r"@|\b(time|timestamp)\(|\b(year|month|hour|minute|days?_\w+)\(\)")
DAY_MS = 86_400_000


def double(value: float) -> bytes:
    return struct.pack("<d", value)


def zigzag(number: int) -> bytes:
    return varint(2 * number if number >= 0 else -2 * number - 1)


class InProcess:
    """The query engine without a node."""

    def __init__(self, program: str) -> None:
        self.engine = Engine(program)
        self.shift_ms = 0

    def clear(self) -> None:
        self.engine.clear()

    def add(self, labels: Labels, samples: Samples) -> None:
        for time_ms, value in samples.items():
            self.engine.send(b"l" + struct.pack("<q", time_ms * 10**6) + encoded(labels) + blob(b"") + blob(self.text_of(value)))

    @staticmethod
    def text_of(value: Value) -> bytes:
        """Encodes a value as in sample.h and native_histogram.h."""
        def buckets(counts: dict[int, float]) -> bytes:
            indexes = sorted(index for index, count in counts.items() if count)
            gaps = [zigzag(index) if i == 0 else varint(index - indexes[i - 1] - 1) for i, index in enumerate(indexes)]
            return varint(len(indexes)) + b"".join(gap + b"\1" + double(counts[index]) for gap, index in zip(gaps, indexes))

        if not isinstance(value, Histogram):
            return b"\0" + (value if isinstance(value, bytes) else double(value))
        head = struct.pack("<BbBdBd", 1, value.schema, value.hint, value.sum, 1, value.count)
        if value.schema == script.CUSTOM_SCHEMA:
            return head + varint(len(value.bounds)) + b"".join(map(double, value.bounds)) + buckets(value.positive)
        return head + struct.pack("<dBd", value.zero_threshold, 1, value.zero_count) + buckets(value.positive) + buckets(value.negative)

    def query(self, text: str, grid: Grid, is_instant: bool) -> Response:
        failed, body = self.engine.query(PROMQL, False, [ms * 10**6 for ms in grid], text)
        return {"error": body} if failed else json.loads(body)


class Server:
    """A node that gets samples by remote write. `clear` moves on to a later stretch of time."""

    STRETCH_MS = 7 * DAY_MS  # a multiple of the steps of the scripts' subqueries

    def __init__(self, port: int) -> None:
        self.port = port
        self.shift_ms = (int(time.time() * 1000) - 3600 * DAY_MS) // self.STRETCH_MS * self.STRETCH_MS

    def clear(self) -> None:
        self.shift_ms += self.STRETCH_MS

    def add(self, labels: Labels, samples: Samples) -> None:
        series = b"".join(field(1, field(1, name.encode()) + field(2, value.encode())) for name, value in labels.items())
        series += b"".join(self.field_of(value, time_ms + self.shift_ms) for time_ms, value in samples.items())
        request = field(1, series)
        body = varint(len(request)) + b"\xfc" + struct.pack("<I", len(request) - 1) + request  # one snappy literal
        headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
        response = rig.until_accepted("the write", lambda: rig.ask(self.port, "POST", "/prometheus/api/v1/write", body, headers),
                                      rig.server_error)
        if response.status != 204:
            print(f"{labels}: {response.text().strip()}")

    @staticmethod
    def field_of(value: Value, time_ms: int) -> bytes:
        """Encodes a value as a field of remote write's TimeSeries."""
        def buckets(number: int, counts: dict[int, float]) -> bytes:
            indexes = sorted(counts)
            spans = (b"\x08" + zigzag(index - indexes[i - 1] - 1 if i else index) + b"\x10\1" for i, index in enumerate(indexes))
            return b"".join(field(number, span) for span in spans) + field(number + 2, b"".join(double(counts[i]) for i in indexes))

        if not isinstance(value, Histogram):
            return field(2, b"\x09" + (value if isinstance(value, bytes) else double(value)) + b"\x10" + varint(time_ms))
        return field(4, b"\x11" + double(value.count) + b"\x19" + double(value.sum) + b"\x20" + zigzag(value.schema) +
                     b"\x29" + double(value.zero_threshold) + b"\x39" + double(value.zero_count) +
                     buckets(8, value.negative) + buckets(11, value.positive) + b"\x70" + varint(value.hint) +
                     b"\x78" + varint(time_ms) + field(16, b"".join(map(double, value.bounds))))

    def query(self, text: str, grid: Grid, is_instant: bool) -> Response:
        start, end = (f"{(ms + self.shift_ms) / 1000:.3f}" for ms in grid[:2])
        times = {"time": start} if is_instant else {"start": start, "end": end, "step": f"{grid[2]}ms"}
        path = f"/prometheus/api/v1/{'query' if is_instant else 'query_range'}?"
        response: Response = rig.ask(self.port, "GET", path + urllib.parse.urlencode({"query": text, **times})).json()
        return response


def numbers_of(value: Any) -> list[float]:
    """Flattens an expected value, or a value of the HTTP API."""
    if isinstance(value, dict):
        return [float(number) for part in ([value["count"], value["sum"]], *value.get("buckets", [])) for number in part]
    return value.numbers() if isinstance(value, Histogram) else [float(value)]


def are_close(ours: list[float], theirs: list[float]) -> bool:
    return len(ours) == len(theirs) and all(
        math.isclose(a, b, rel_tol=1e-6, abs_tol=1e-300) or (math.isnan(a) and math.isnan(b)) for a, b in zip(ours, theirs))


class Evaluation:
    def __init__(self, command: str, lines: list[str]) -> None:
        found = re.fullmatch(r"eval_?(\w*) (?:instant(?: at (\S+))?|range from (\S+) to (\S+) step (\S+))\s+(.*)", command)
        assert found is not None, command
        self.is_instant, self.query, self.lines = not found[3], found[6], lines
        start, end, step = map(script.milliseconds, (found[2] or "0",) * 2 + ("1s",) if self.is_instant else found.group(3, 4, 5))
        self.grid = (start, end, step)
        self.expects = {found[1], *(line.split()[1] for line in lines if line.startswith("expect "))}

    def expected_rows(self) -> Rows:
        start, _, step = self.grid
        rows = []
        for line in self.lines:
            if found := re.match(r"expect range vector from (\S+) to \S+ step (\S+)", line):
                start, step = map(script.milliseconds, found.groups())
            elif not line.startswith("expect"):
                is_scalar = re.match(rf"{script.NUMBER}(\b|x)", line, re.IGNORECASE)
                labels, values = ({}, line) if is_scalar else script.split_series(line)
                rows.append((labels, {ms: numbers_of(value) for ms, value in script.parse_samples(values, start, step).items()}))
        return [row for row in rows if row[1]]

    def agrees(self, response: Response, shift_ms: int) -> bool:
        if "error" in response or "fail" in self.expects:
            return "error" in response and "fail" in self.expects and "not supported" not in response["error"]
        for kind, key in (("warn", "warnings"), ("info", "infos")):
            if (f"no_{kind}" if key in response else kind) in self.expects:
                return False
        kind, result = response["data"]["resultType"], response["data"]["result"]
        if kind == "string" or "string" in self.expects:
            return kind == "string" and result[1] == self.lines[0].split(maxsplit=2)[2][1:-1]
        ours: Rows = []
        for row in [{"metric": {}, "value": result}] if kind == "scalar" else result:
            points = [row[key] for key in ("value", "histogram") if key in row] + row.get("values", []) + row.get("histograms", [])
            ours.append((row["metric"], {round(seconds * 1000) - shift_ms: numbers_of(value) for seconds, value in points}))
        theirs = self.expected_rows()
        if "ordered" not in self.expects:
            ours, theirs = (sorted(rows, key=lambda row: sorted(row[0].items())) for rows in (ours, theirs))
        return len(ours) == len(theirs) and all(
            a[0] == b[0] and a[1].keys() == b[1].keys() and all(are_close(a[1][ms], b[1][ms]) for ms in a[1])
            for a, b in zip(ours, theirs))


class Suite:
    """The scripts of one version of Prometheus."""

    def __init__(self, version: str, engine: InProcess | Server, is_verbose: bool) -> None:
        major, minor, patch = map(int, version.split("."))
        self.version = (major, minor)
        module = f"github.com/prometheus/prometheus@v0.{major}{minor:02}.{patch}"
        download = subprocess.run(["go", "mod", "download", "-json", module], cwd="/", capture_output=True, text=True, check=True)
        self.root = pathlib.Path(json.loads(download.stdout)["Dir"]) / "promql"
        functions = re.findall(r'\t"(\w+)": \{(.*?)\n\t\},', (self.root / "parser/functions.go").read_text(), re.DOTALL)
        self.experimental = "|".join(["limitk", "limit_ratio", *(name for name, body in functions if "Experimental" in body)])
        self.engine, self.is_verbose = engine, is_verbose
        self.histogram_names: set[str] = set()
        self.counts: collections.Counter[tuple[str, str]] = collections.Counter()

    def load(self, command: str, lines: list[str]) -> None:
        step = script.milliseconds(command.split()[1])
        # Of a series that occurs twice, the later line counts.
        by_labels = {encoded(labels): (labels, script.parse_samples(values, 0, step))
                     for labels, values in map(script.split_series, lines) if "@st" not in values + labels.get("__name__", "")}
        series = list(by_labels.values())
        for labels, samples in series + (script.convert_classic_histograms(series) if "nhcb" in command else []):
            self.engine.add(labels, samples)
            if any(isinstance(value, Histogram) for value in samples.values()):
                self.histogram_names.add(labels.get("__name__", ""))

    def skip_reason(self, name: str, query: str) -> str | None:
        outside_durations = re.sub(r"\[.*?\]|offset .*|@ *\w+", "", query)
        if name in FLAGGED_SCRIPTS:
            return f"feature flag: {FLAGGED_SCRIPTS[name]}"
        if re.search(rf"\b({self.experimental})\s*(\(|by\b|without\b)", outside_durations):
            return "feature flag: experimental functions"
        if re.search(r"\bfill(_left|_right)?\s*\(", query):
            return "feature flag: fill modifiers"
        if name == "name_label_dropping" and USES_REMOVED_NAME.search(query):
            return "feature flag: delayed name removal"
        if name == "type_and_unit" and query == CHANGED_QUERY and self.version < (3, 16):
            return "feature flag: type-and-unit-labels"
        return "depends on the date" if self.engine.shift_ms and USES_DATE.search(query) else None

    def uses_histograms(self, evaluation: Evaluation) -> bool:
        has_no_name = re.search(r"(^|[(, ])\{", evaluation.query)
        return any("{{" in line for line in evaluation.lines) or bool(
            self.histogram_names if has_no_name else self.histogram_names & set(re.findall(r"[\w:]+", evaluation.query)))

    def evaluate(self, path: pathlib.Path, number: int, evaluation: Evaluation) -> None:
        if reason := self.skip_reason(path.stem, evaluation.query):
            self.counts[reason, "skipped"] += 1
            return
        kind = HISTOGRAMS if self.uses_histograms(evaluation) else FLOATS
        response = self.engine.query(evaluation.query, evaluation.grid, evaluation.is_instant)
        verdict = "passed" if evaluation.agrees(response, self.engine.shift_ms) else "failed"
        self.counts[kind, verdict] += 1
        if path.stem == "native_histograms":
            self.counts[f"(of these, in {path.name})", verdict] += 1
        if verdict == "failed" and (kind == FLOATS or self.is_verbose):
            print(f"{path.name}:{number}: {kind}: {evaluation.query}\n  expected: {evaluation.lines}\n  actual: {response}")

    def run(self) -> None:
        for path in sorted(self.root.glob("promqltest/testdata/*.test")):
            for number, command, lines in [(0, "clear", []), *script.parse_commands(path.read_text())]:
                if command == "clear":
                    self.engine.clear()
                    self.histogram_names.clear()
                elif command.startswith("load"):
                    self.load(command, lines)
                else:
                    self.evaluate(path, number, Evaluation(command, lines))


def run_version(version: str, engine: InProcess | Server, is_verbose: bool) -> bool:
    suite = Suite(version, engine, is_verbose)
    suite.run()
    print(f"Prometheus {version}")
    for (kind, verdict), count in sorted(suite.counts.items(), key=lambda item: (item[0][0][0] == "(", item[0][1], item[0][0])):
        print(f"{count:6} {verdict:8} {kind}")
    return suite.counts[FLOATS, "passed"] > 0 and suite.counts[FLOATS, "failed"] == 0


def run_on_server(program: str, version: str, is_verbose: bool) -> bool:
    with rig.Cluster(program, size=1, start=False) as cluster:
        cluster.nodes[0].start(logs_retention="3650d")
        cluster.wait_settled()
        return run_version(version, Server(cluster.nodes[0].http), is_verbose)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", action="store_true")
    parser.add_argument("-v", "--verbose", action="store_true")
    parser.add_argument("program")
    parser.add_argument("versions", nargs="+")
    options = parser.parse_args()
    results = [run_on_server(options.program, version, options.verbose) if options.server else
               run_version(version, InProcess(options.program), options.verbose) for version in options.versions]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
