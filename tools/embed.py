#!/usr/bin/env python3
"""Writes the console's files as one C file, for the build: each as it is and compressed, with a tag of its content.

usage: embed.py FOLDER OUTPUT DEPFILE

The depfile names the folders, too: so a file that is added is found without a line anywhere. The same files give the same bytes.
"""

import gzip
import hashlib
import pathlib
import sys

TYPES = {".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8",
         ".svg": "image/svg+xml"}


def array(name, data):
    rows = (",".join(map(str, data[at:at + 32])) for at in range(0, len(data), 32))
    return f"static const uint8_t {name}[] = {{\n" + "".join(f"{row},\n" for row in rows) + "0};\n"


def main():
    folder, output, depfile = map(pathlib.Path, sys.argv[1:])
    found = sorted(path for path in folder.rglob("*") if not path.name.startswith("."))
    files = [path for path in found if path.suffix in TYPES]
    arrays, rows = [], []
    for number, path in enumerate(files):
        plain = path.read_bytes()
        packed = gzip.compress(plain, 9, mtime=0)
        arrays += [array(f"plain_{number}", plain), array(f"gzip_{number}", packed)]
        rows.append(f'{{"{path.relative_to(folder)}", "{TYPES[path.suffix]}", "W/\\"{hashlib.sha256(plain).hexdigest()[:20]}\\"", '
                    f"{{plain_{number}, {len(plain)}}}, {{gzip_{number}, {len(packed)}}}}},\n")
    output.write_text('/* Made of console/ by tools/embed.py. */\n#include "console/console_files.h"\n' + "".join(arrays)
                      + f"const struct console_file CONSOLE_FILES[] = {{\n{''.join(rows)}}};\nconst size_t CONSOLE_FILE_COUNT = {len(rows)};\n")
    sources = [folder, *filter(pathlib.Path.is_dir, found), *files]
    depfile.write_text(f"{output}: " + " ".join(str(path).replace(" ", "\\ ") for path in sources) + "\n")


if __name__ == "__main__":
    main()
