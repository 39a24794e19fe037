"""Encodes fields in the wire format of Protocol Buffers."""


def varint(number: int) -> bytes:
    """A negative number is encoded in two's complement, as an int64 is."""
    number %= 1 << 64
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: bytes | str | int) -> bytes:
    """An integer becomes a varint field, and any other value a length-delimited field."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    data = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(data)) + data
