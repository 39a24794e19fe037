"""WebSocket's frames as a client writes and reads them (RFC 6455). Standard library only."""

import os

KEY, ACCEPT = "dGhlIHNhbXBsZSBub25jZQ==", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="  # section 1.3
TEXT, BINARY, CLOSE, PING, PONG = 0x81, 0x82, 0x88, 0x89, 0x8a


def frame(data, first=BINARY):
    mask = os.urandom(4)
    length = bytes([0x80 | len(data)]) if len(data) < 126 else b"\xff" + len(data).to_bytes(8, "big")
    return bytes([first]) + length + mask + bytes(byte ^ mask[at % 4] for at, byte in enumerate(data))


def read_frame(file):
    """Its first byte and its payload; None at the end."""
    head = file.read(2)
    return (head[0], file.read(head[1] if head[1] < 126 else int.from_bytes(file.read(2 if head[1] == 126 else 8), "big"))) if head else None
