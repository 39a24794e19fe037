"""Checks that an HTTP API accepts a size at its limit, and rejects the next size with an error that gives the limit."""

from collections.abc import Callable

import limits
import rig

Request = Callable[[int], rig.Answer]


def check_boundaries(requests: dict[str, Request]) -> None:
    """Each key is the name of a limit. Its function sends a request of the given size."""
    for name, request in requests.items():
        value = limits.value(name)
        at, past = request(value), request(value + 1)
        rig.check(at.status < 300, f"{name} at {value}: {at.status} {at.text()[:300]}")
        rig.check(past.status >= 400 and str(value) in past.text(), f"{name} past {value}: {past.status} {past.text()[:300]}")
