"""Generates the remote write requests of bench/metrics. The same arguments always give the same samples.

Values come from pools of random numbers and are copied into requests in bulk, so no Python statement runs per sample.
"""

import array
import ctypes
import dataclasses
import itertools
import random
from collections.abc import Callable, Iterator

import clusters  # sets the path to tests/lib
from protobuf_fields import field, varint

SERIES_PER_INSTANCE = 1000
SAMPLES_PER_REQUEST = 2000
SCRAPES_PER_CHUNK = 120
POOL_VALUES = 1 << 16
RESTART_S = 10 * 86400  # the mean time between two restarts of an instance, which reset its counters
BUCKETS = ["0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1", "5", "+Inf"]
SNAPPY = ctypes.CDLL("libsnappy.so.1")

Labels = dict[str, str]


@dataclasses.dataclass
class Kind:
    """How the values of a series change."""
    pool: list[float]  # the increments of a counter, or the values of a gauge
    is_counter: bool = True
    divisor: int = 1


def series_of_an_instance(rng: random.Random) -> list[tuple[Labels, Kind]]:
    """Request counters and histograms, a runtime's gauges, and many values that never change."""
    def pool(draw: Callable[[], float]) -> list[float]:
        return [float(draw()) for _ in range(POOL_VALUES)]

    counters = {most: Kind(pool(lambda: int(rng.random() * most))) for most in (1, 2, 3, 20, 100)}
    seconds = Kind(pool(rng.random))
    series = [({"__name__": "process_cpu_seconds_total"}, Kind(counters[100].pool, divisor=100)),
              ({"__name__": "process_resident_memory_bytes"}, Kind(pool(lambda: 2e8 + 4096 * int(rng.random() * 500)), False))]
    for route in (f"/api/v1/resource{number}" for number in range(20)):
        series += [({"__name__": "http_requests_total", "route": route, "status": status}, counters[most])
                   for status, most in (("200", 100), ("404", 3), ("500", 2))]
        series += [({"__name__": "http_request_seconds_bucket", "route": route, "le": le}, counters[100]) for le in BUCKETS]
        series += [({"__name__": "http_request_seconds_sum", "route": route}, seconds)]
    kinds = [counters[20], Kind(pool(lambda: int(rng.random() * 50)), False), counters[1], counters[1]]
    return series + [({"__name__": f"runtime_metric_{number // 6}", "pool": f"pool-{number % 6}"}, kinds[number // 6 % len(kinds)])
                     for number in range(SERIES_PER_INSTANCE - len(series))]


def snappy(content: bytes) -> bytes:
    packed = ctypes.create_string_buffer(32 + len(content) * 7 // 6)
    size = ctypes.c_size_t(len(packed))
    if SNAPPY.snappy_compress(content, ctypes.c_size_t(len(content)), packed, ctypes.byref(size)) != 0:
        clusters.fail("snappy failed")
    return ctypes.string_at(packed, size.value)


class Instance:
    """The series of one scrape target."""

    def __init__(self, number: int, template: list[tuple[Labels, Kind]], offset_ms: int, rng: random.Random):
        target = {"job": f"service-{number % 10}", "instance": f"10.0.{number // 256}.{number % 256}:8080"}
        self.labels = [b"".join(field(1, field(1, name.encode()) + field(2, value.encode()))
                                for name, value in sorted((labels | target).items())) for labels, _ in template]
        self.kinds = [kind for _, kind in template]
        self.totals = [float(int(10 ** (rng.random() * 5))) for _ in template]
        self.offset_ms = offset_ms
        self.heads: dict[int, list[bytes]] = {}

    def next_values(self, count: int, rng: random.Random) -> array.array:
        """Returns the next `count` values of the first series, then of the second, and so on."""
        values = array.array("d")
        for number, kind in enumerate(self.kinds):
            # With a fixed stride, sequences would repeat, and a general compressor would find them.
            stride = rng.randrange(1, POOL_VALUES // 2 // SCRAPES_PER_CHUNK)
            at = rng.randrange(POOL_VALUES - count * stride)
            drawn = kind.pool[at:at + count * stride:stride]
            if kind.is_counter:
                drawn[0] += self.totals[number]
                drawn = list(itertools.accumulate(drawn))
                self.totals[number] = drawn[-1]
            values.fromlist(drawn if kind.divisor == 1 else [value / kind.divisor for value in drawn])
        return values

    def encode(self, values: array.array, times_ms: range) -> list[bytes]:
        """Returns a TimeSeries message for each series. `values` has one value for each series and time."""
        samples = b"".join(field(2, b"\x09" + bytes(8) + b"\x10" + varint(time + self.offset_ms)) for time in times_ms)
        size, filled, raw = len(samples), bytearray(samples * len(self.labels)), values.tobytes()
        for byte in range(8):
            filled[3 + byte::size // len(times_ms)] = raw[byte::8]
        if size not in self.heads:
            self.heads[size] = [b"\x0a" + varint(len(labels) + size) + labels for labels in self.labels]
        return [head + filled[at:at + size] for head, at in zip(self.heads[size], range(0, len(filled), size))]


def write_requests(instance_count: int, times_ms: range, is_backfill: bool) -> Iterator[bytes]:
    """Yields the request bodies. They have one sample of each series, as from an agent, or many with `is_backfill`.

    Each instance has its own offset within the scrape interval. No sample falls on a whole second, where the windows
    of Prometheus 2 and 3 differ.
    """
    rng = random.Random(1)
    template = series_of_an_instance(rng)
    offsets = sorted(rng.randrange(times_ms.step) | 1 for _ in range(instance_count))
    instances = [Instance(number, template, offset, rng) for number, offset in enumerate(offsets)]
    # Prometheus rejects samples that are an hour older than its newest.
    chunk = min(SCRAPES_PER_CHUNK, 1_800_000 // times_ms.step)
    for times in (times_ms[first:first + chunk] for first in range(0, len(times_ms), chunk)):
        for instance in instances:
            if is_backfill and rng.random() < len(times) * times.step / 1000 / RESTART_S:
                instance.totals = [0.0] * len(template)
        values = [instance.next_values(len(times), rng) for instance in instances]
        if is_backfill:
            groups = (instance.encode(own, times) for instance, own in zip(instances, values))
        else:
            groups = (instance.encode(own[at::len(times)], times[at:at + 1])
                      for at in range(len(times)) for instance, own in zip(instances, values))
        messages = itertools.chain.from_iterable(groups)
        while request := list(itertools.islice(messages, SAMPLES_PER_REQUEST // (len(times) if is_backfill else 1))):
            yield snappy(b"".join(request))
