"""Reads the test scripts of Prometheus' promqltest package: series, values and native histograms."""

import collections
import dataclasses
import json
import math
import re
import struct

STRING = r'"(?:[^"\\]|\\.)*"'
SERIES = re.compile(rf'([^\s{{]+)?(?:\{{(?!\{{)((?:{STRING}|[^}}"])*)\}})?')
NUMBER = r"[-+]?(?:[\d.]+(?:e[-+]?\d+)?|inf|nan)"
HISTOGRAM = r"\{\{.*?\}\}"
UNITS_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 7 * 86_400_000, "y": 365 * 86_400_000}
HINTS = ["unknown", "reset", "not_reset", "gauge"]
CUSTOM_SCHEMA = -53
STALE = struct.pack("<Q", 0x7ff0000000000002)

Labels = dict[str, str]


@dataclasses.dataclass
class Histogram:
    schema: int = 0
    hint: int = 0
    count: float = 0
    sum: float = 0
    zero_threshold: float = 0
    zero_count: float = 0
    positive: dict[int, float] = dataclasses.field(default_factory=dict)
    negative: dict[int, float] = dataclasses.field(default_factory=dict)
    bounds: list[float] = dataclasses.field(default_factory=list)

    @classmethod
    def parse(cls, text: str) -> "Histogram":
        fields = dict(re.findall(r"(\w+):\s*(\[.*?\]|[^\s}]+)", text))

        def numbers(name: str) -> list[float]:
            return [float(word) for word in fields.get(name, "").strip("[]").split()]

        return cls(int(fields.get("schema", 0)), HINTS.index(fields.get("counter_reset_hint", "unknown")),
                   *(float(fields.get(name, 0)) for name in ("count", "sum", "z_bucket_w", "z_bucket")),
                   dict(enumerate(numbers("buckets"), int(fields.get("offset", 0)))),
                   dict(enumerate(numbers("n_buckets"), int(fields.get("n_offset", 0)))),
                   [bound for bound in numbers("custom_values") if bound < math.inf])

    def plus(self, other: "Histogram", sign: int) -> "Histogram":
        schema = min(self.schema, other.schema)
        sides: list[dict[int, float]] = [collections.defaultdict(float), collections.defaultdict(float)]
        for histogram, factor in ((self, 1), (other, sign)):
            for side, buckets in zip(sides, (histogram.positive, histogram.negative)):
                for index, count in buckets.items():
                    side[((index - 1) >> (histogram.schema - schema)) + 1] += count * factor
        hint = self.hint if self.hint == other.hint else 3 if 3 in (self.hint, other.hint) else 0
        return Histogram(schema, hint, self.count + sign * other.count, self.sum + sign * other.sum,
                         max(self.zero_threshold, other.zero_threshold), self.zero_count + sign * other.zero_count,
                         sides[0], sides[1], self.bounds)

    def numbers(self) -> list[float]:
        """The count, the sum, and the boundary rule, bounds and count of each bucket, as in the HTTP API."""
        def bound(index: int) -> float:
            return max(self.zero_threshold, 2 ** (index * 2.0 ** -self.schema))

        if self.schema == CUSTOM_SCHEMA:
            edges = [-math.inf, *self.bounds, math.inf]
            buckets = [(0 if i else 3, edges[i], edges[i + 1], count) for i, count in sorted(self.positive.items()) if count]
        else:
            buckets = [(1, -bound(i), -bound(i - 1), count) for i, count in sorted(self.negative.items(), reverse=True)]
            buckets += [(3, -self.zero_threshold, self.zero_threshold, self.zero_count)]
            buckets += [(0, bound(i - 1), bound(i), count) for i, count in sorted(self.positive.items())]
        return [self.count, self.sum, *(number for bucket in buckets if bucket[3] for number in bucket)]


Value = float | bytes | Histogram  # the only bytes are STALE
Samples = dict[int, Value]  # by time in ms


def milliseconds(text: str) -> int:
    if re.fullmatch(r"-?[\d.]+", text):
        return round(float(text) * 1000)
    total = sum(round(float(count) * UNITS_MS[unit]) for count, unit in re.findall(r"([\d.]+)([a-z]+)", text))
    return -total if text.startswith("-") else total


def split_series(text: str) -> tuple[Labels, str]:
    """Returns the labels at the start of `text`, and the rest."""
    found = SERIES.match(text)
    assert found is not None
    labels = {"__name__": found[1]} if found[1] else {}
    for name, value in re.findall(rf"({STRING}|[\w.]+)\s*(?:=\s*({STRING}))?", found[2] or ""):
        name = json.loads(name) if name.startswith('"') else name
        labels.update({name: json.loads(value, strict=False)} if value else {"__name__": name})
    return {name: value for name, value in labels.items() if value}, text[found.end():].strip()


def parse_samples(text: str, start_ms: int, step_ms: int) -> Samples:
    """Expands a list of values such as `1+2x3 _ stale {{count:1}}x2`."""
    values: list[Value | None] = []
    for word in re.findall(rf"(?:{HISTOGRAM}|\S)+", text):
        if found := re.fullmatch(rf"({NUMBER})(?:({NUMBER})?x(\d+))?", word, re.IGNORECASE):
            number = float(found[1])
            for _ in range(int(found[3] or 0) + 1):
                values.append(number)
                number += float(found[2] or 0)
        elif found := re.fullmatch(rf"(\{{\{{[^}}]*\}}\}})(?:(?:([-+])({HISTOGRAM}))?x(\d+))?", word):
            histogram = Histogram.parse(found[1])
            for _ in range(int(found[4] or 0) + 1):
                values.append(histogram)
                histogram = histogram.plus(Histogram.parse(found[3]), int(found[2] + "1")) if found[2] else histogram
        else:
            values += [STALE] if word == "stale" else [None] * int(word[2:] or 1)
    return {start_ms + i * step_ms: value for i, value in enumerate(values) if value is not None}


def convert_classic_histograms(series: list[tuple[Labels, Samples]]) -> list[tuple[Labels, Samples]]:
    """Returns the native histograms that load_with_nhcb makes of NAME_bucket, NAME_count and NAME_sum."""
    parts: dict[tuple[tuple[str, str], ...], dict[int, dict[str | float, float]]] = {}
    for labels, samples in series:
        name, _, suffix = labels.get("__name__", "").rpartition("_")
        if suffix in ("count", "sum") or (suffix == "bucket" and re.fullmatch(NUMBER, labels.get("le", ""), re.IGNORECASE)):
            key = tuple(sorted({**labels, "__name__": name, "le": ""}.items()))
            for time, value in samples.items():
                if isinstance(value, float):
                    part = float(labels["le"]) if suffix == "bucket" else suffix
                    parts.setdefault(key, {}).setdefault(time, {}).setdefault(part, value)
    converted = []
    for key, by_time in parts.items():
        histograms: Samples = {}
        for time, known in by_time.items():
            bounds = sorted(part for part in known if isinstance(part, float) and part < math.inf)
            totals = [0.0, *(known[bound] for bound in bounds)]
            totals.append(known.get(math.inf, known.get("count", totals[-1])))
            histograms[time] = Histogram(CUSTOM_SCHEMA, count=known.get("count", totals[-1]), sum=known.get("sum", 0), bounds=bounds,
                                         positive={i: totals[i + 1] - totals[i] for i in range(len(totals) - 1)})
        converted.append(({name: value for name, value in key if value}, histograms))
    return converted


def parse_commands(script: str) -> list[tuple[int, str, list[str]]]:
    """Returns the line number, the text and the indented lines of each command."""
    commands: list[tuple[int, str, list[str]]] = []
    for number, line in enumerate(map(str.strip, script.splitlines()), 1):
        if re.match(r"(clear$|load\w* |eval\w* )", line):
            commands.append((number, line, []))
        elif line and not line.startswith("#"):
            commands[-1][2].append(line)
    return commands
