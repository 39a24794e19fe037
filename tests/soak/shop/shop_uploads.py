"""Keeps the shop's uploads in a volume. Each file repeats its own name, so a damaged file is recognized and not listed."""

import os
import pathlib

from shop_http import serve

DIRECTORY = pathlib.Path(os.environ["VOLUME_UPLOADS"])
REPETITIONS = 50


def respond(path: str, body: str) -> str:
    if path == "/list/upload":
        return "\n".join(file.name for file in DIRECTORY.iterdir() if file.read_text() == file.name * REPETITIONS)
    if body:
        with open(DIRECTORY / body, "w") as file:
            file.write(body * REPETITIONS)
            file.flush()
            os.fsync(file.fileno())
    return body


serve(respond)
