"""Assertions that tests share. Each raises rig.Failure with the values that it compared."""

from rig import Failure

SHOWN_MAX = 2500  # characters of each value in a failure message


def equal(got: object, wanted: object, context: object = "") -> None:
    if got != wanted:
        prefix = f"{context}: " if context else ""
        raise Failure(f"{prefix}got {repr(got)[:SHOWN_MAX]}, wanted {repr(wanted)[:SHOWN_MAX]}")


def has(text: str, *parts: str) -> None:
    """Asserts that the text contains every part."""
    if missing := [part for part in parts if part not in text]:
        raise Failure(f"expected {missing} in: {text}")
