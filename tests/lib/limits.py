"""Gives tests the values of the limits that docs/reference/limits.md lists. The values are read from the source."""

import functools
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tools"))
import check_limits  # noqa: E402


@functools.cache
def _marked() -> dict[str, check_limits.Limit]:
    return {limit.name: limit for limit in check_limits.marked(ROOT)}


@functools.cache
def value(name: str) -> int:
    """Returns a limit in the unit of its comment. Raises KeyError if the constant is not marked as a limit."""
    return check_limits.value(ROOT, _marked()[name])
