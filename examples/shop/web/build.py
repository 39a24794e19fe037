#!/usr/bin/env python3
"""Builds the shop's page as a bundler would: with hashes in the file names, and with compressed copies.

build.py DIRECTORY [EDITION]
"""

import gzip
import hashlib
import pathlib
import sys

SOURCE = pathlib.Path(__file__).parent


def build(directory, edition=1):
    directory.mkdir(parents=True, exist_ok=True)
    page = (SOURCE / "index.html").read_text()
    for name in ("shop.js", "shop.css"):
        content = (SOURCE / name).read_text().replace("EDITION = 1", f"EDITION = {edition}").encode()
        hashed = f"assets/{name}".replace(".", f".{hashlib.sha256(content).hexdigest()[:12]}.")
        (directory / "assets").mkdir(exist_ok=True)
        (directory / hashed).write_bytes(content)
        (directory / f"{hashed}.gz").write_bytes(gzip.compress(content, mtime=0))
        page = page.replace(f"/shop/{name}", f"/shop/{hashed}")
    (directory / "index.html").write_text(page)


if __name__ == "__main__":
    build(pathlib.Path(sys.argv[1]), *sys.argv[2:3])
