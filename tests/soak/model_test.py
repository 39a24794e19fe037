#!/usr/bin/env python3
"""The soak test's model, schedule and capture recognize what they are there to find. model_test.py PROGRAM."""

import itertools
import pathlib
import socket
import struct
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import rig  # noqa: E402
import soak_schedule  # noqa: E402
from assertions import equal  # noqa: E402
from soak_link import ICMP, IPV4, TCP, leak_in  # noqa: E402
from soak_model import DAY_S, OFFSITE, Backup, Ledger, promised_backups  # noqa: E402
from soak_world import MARKER  # noqa: E402

UDP = 17
NAMES = (["release", "scale", "restore"], ["drain", "upgrade"], ["reboot", "kill"])


def a_named_loss_excuses_only_the_writes_of_its_period() -> None:
    ledger = Ledger()
    for item, sent in (("before", 1), ("at the start", 9.5), ("at the end", 19.5), ("after", 21), ("during the copy", 29.5)):
        ledger.acknowledge(item, sent, sent + 1)
    equal(ledger.missing(["before"], 30), ["at the start", "at the end", "after"])
    ledger.allow_loss(10, 20)
    equal(ledger.missing([], 30), ["before", "after"])


def extra_backups_and_a_new_location_do_not_shorten_the_history() -> None:
    nightly = [Backup(f"day {day}", "n1", day * DAY_S) for day in range(1, 5)]
    extra = [Backup(f"extra {number}", OFFSITE, 5 * DAY_S + number) for number in range(1, 5)]
    equal(sorted(backup.id for backup in promised_backups(nightly + extra)), ["day 3", "day 4", "extra 2", "extra 3", "extra 4"])


def a_replay_keeps_the_rounds_and_the_choices_of_its_steps() -> None:
    first, _, third = itertools.islice(soak_schedule.rounds(7, *NAMES), 3)
    chosen = [[first[1]], [third[0], third[3]]]
    equal(list(soak_schedule.only_numbers(soak_schedule.rounds(7, *NAMES), {step.number for steps in chosen for step in steps})), chosen)
    rig.check(next(soak_schedule.rounds(8, *NAMES)) != first, "two seeds give the same steps")


def packet(protocol: int, payload: bytes, source: str = "203.0.113.1") -> bytes:
    return b"\x45" + bytes(8) + bytes([protocol, 0, 0]) + socket.inet_aton(source) + socket.inet_aton("203.0.113.2") + payload


def the_capture_distinguishes_leaks_from_encrypted_traffic() -> None:
    def leak(content: bytes) -> str:
        return leak_in(bytes(12) + IPV4 + content)

    ports, unreachable = struct.pack("!HH", 40000, 25000), b"\x03" + bytes(7)
    equal(leak(packet(UDP, ports + MARKER.encode())), "the marker")
    equal(leak(packet(TCP, ports, "10.213.1.2")), "the service address 10.213.1.2")
    equal(leak(packet(ICMP, unreachable + packet(TCP, ports))), "an ICMP error that quotes a service's packet")
    equal(leak(packet(ICMP, unreachable + packet(UDP, ports))), "")


if __name__ == "__main__":
    sys.exit(rig.run_cases([a_named_loss_excuses_only_the_writes_of_its_period, extra_backups_and_a_new_location_do_not_shorten_the_history,
                            a_replay_keeps_the_rounds_and_the_choices_of_its_steps, the_capture_distinguishes_leaks_from_encrypted_traffic]))
