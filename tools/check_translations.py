#!/usr/bin/env python3
"""Translations gate: the Chinese pages and the console's dictionaries are complete and consistent.

The pages in ORIGINALS exist in Chinese, with the same code blocks, because tests run only
the English pages. Comments and diagrams may be translated. The console has a pattern for each sentence of the server's
problems and reasons.
"""

import itertools
import pathlib
import re
import sys
from collections.abc import Iterator
from typing import NamedTuple

from gatelib import Gate

ORIGINALS = ("README.md", "docs/tutorial/*.md", "docs/concepts/*.md", "docs/migration/nacos.md")
BLOCK = re.compile(r"^```(\w*)[^\n]*\n(.*?)^```$", re.DOTALL | re.MULTILINE)
COMMENT = re.compile(r"(^|\s+)# .*")

# The files below src whose sentences the console translates, in addition to each file that passes a text to a problem.
REASON_SOURCES = (
    "alerts/control/alert_rules/alert_send.c", "alerts/control/alert_rules/rule_evaluation.c", "app/control/problem_sources/*.c",
    "app/serve/app_api/api_problems.c", "cluster/control/members/members_plan.c", "cluster/core/problem/codes.h",
    "discovery/serve/discovery_api/api_services.c", "fleet/control/release_analysis/*.c", "fleet/control/supervisor/*.c",
    "fleet/core/canary/*.c", "fleet/core/place/*.c", "fleet/core/rollout/*.[ch]", "fleet/core/scale/*.c",
    "fleet/io/shim/instance_context.c", "fleet/io/shim/resource_guard.c", "gateway/control/certificate_keys/*.c",
    "platform/io/url_fetch/url_fetch.c",
)
# The files among these that report only to the command line or to the log, or that write names and configuration.
NO_REASONS = {f"supervisor_{name}.c" for name in ("exec", "isolation", "output", "registration", "telemetry", "volume")}
# Literals that are queries or names.
NO_SENTENCE = re.compile(r"^ \| |=~|^ \(deleted\)$|^Bearer $|^other services$|^the node's certificate$")

JS_STRING = r"""'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*\""""
ENTRY = re.compile(rf"^export const (?P<group>\w+)|^ +(?P<english>{JS_STRING}|\w+):\s+(?P<chinese>{JS_STRING})", re.MULTILINE)
C_STRING = r'"((?:\\.|[^"\\\n])*)"'
C_TOKEN = re.compile(rf"""/\*.*?\*/|'(?:\\.|[^'\\])'|\b(?:log_\w+|_Static_assert|static_assert)\((?:{C_STRING}|[^;"])*;
                        |(?P<literal>{C_STRING}(?:[\s\\]*(?:{C_STRING}|PRI\w+))*)""", re.DOTALL | re.VERBOSE)
CONVERSION = re.compile(r"%[\d.*]*[lzj]*[a-z]|\{\w+\}")
PLACEHOLDER = re.compile(r"\{(\d)(?::(\w+))?\}")


class Entry(NamedTuple):
    path: pathlib.Path
    line: int
    group: str  # empty for the console's own texts
    english: str
    chinese: str


def code_lines(path: pathlib.Path) -> list[str]:
    lines = [COMMENT.sub("", line) for language, text in BLOCK.findall(path.read_text()) if language != "mermaid"
             for line in text.splitlines()]
    return [f'"{line}"' for line in lines if line]


def check_pages(gate: Gate) -> None:
    for original in sorted(path for pattern in ORIGINALS for path in gate.root.glob(pattern)):
        gate.checked += 1
        name = original.relative_to(gate.root)
        translation = gate.root / ("README.zh-CN.md" if original.name == "README.md" else f"docs/zh-CN/{original.name}")
        if not translation.exists():
            gate.refuse(translation, 0, f"is missing: translate {name}")
            continue
        for english, chinese in itertools.zip_longest(code_lines(original), code_lines(translation), fillvalue="nothing"):
            if english != chinese:
                gate.refuse(translation, 0, f"has {chinese} where {name} has {english}")
                break
        if translation.read_text().count("发布") > original.read_text().lower().count("publish"):
            gate.refuse(translation, 0, f'has 发布 more often than {name} has "publish": use 部署 for "deploy" and 版本 for a release')


def unescaped(text: str) -> str:
    return re.sub(r"""\\(['"\\])""", r"\1", text)


def entries_of(path: pathlib.Path) -> Iterator[Entry]:
    text, group = path.read_text(), ""
    for found in ENTRY.finditer(text):
        group = found["group"] or group
        if not found["group"]:
            english, chinese = (unescaped(part[1:-1]) if part[0] in "'\"" else part for part in found.group("english", "chinese"))
            yield Entry(path, text.count("\n", 0, found.start()) + 1, group, english, chinese)


def is_used(english: str, scripts: str) -> bool:
    """A key is used as a tagged template, as a plain string such as a column's name, or as the noun of `plural`."""
    text = english.replace("\\", "\\\\")
    noun = english.removeprefix("{0} ")
    if any(f"'{word}'" in scripts for word in (text, noun, noun.removesuffix("s") if noun != english else text)):
        return True
    return re.search("t`" + r"\$\{(?s:.{1,400}?)\}".join(map(re.escape, re.split(r"\{\d\}", text))) + "`", scripts) is not None


def check_entries(gate: Gate, entries: list[Entry]) -> None:
    first: dict[tuple[str, str], Entry] = {}
    kinds = {"", "text"} | {entry.group for entry in entries}
    scripts = "\n".join(path.read_text() for path in gate.root.glob("console/**/*.js") if path.parent.name != "zh")
    for entry in entries:
        earlier = first.setdefault((entry.group, entry.english), entry)
        placeholders = PLACEHOLDER.findall(entry.english)
        offences = {
            f"repeats the key of {earlier.path.name}:{earlier.line}": earlier is not entry,
            "is not used: delete it": not entry.group and not is_used(entry.english, scripts),
            "has other placeholders than its translation": dict(placeholders).keys() != dict(PLACEHOLDER.findall(entry.chinese)).keys(),
            "names an unknown group of patterns": any(kind not in kinds for _, kind in placeholders),
            'needs 部署 for "deploy"': "deploy" in entry.english.lower() and "部署" not in entry.chinese,
            'has 发布, which is only for "publish"': "发布" in entry.chinese and "publish" not in entry.english.lower(),
        }
        for message in itertools.compress(offences, offences.values()):
            gate.refuse(entry.path, entry.line, f'"{entry.english}" {message}')


def sentences_of(path: pathlib.Path) -> Iterator[tuple[int, str]]:
    """Yields the line and the text of each string literal with a word and a space, except those for the log."""
    text = path.read_text()
    for token in C_TOKEN.finditer(text):
        sentence = unescaped("".join(re.findall(C_STRING, re.sub(r"PRI\w+", '"u"', token["literal"] or ""))))
        if " " in sentence and re.search("[a-z]{2}", CONVERSION.sub("", sentence)) and not NO_SENTENCE.search(sentence):
            yield text.count("\n", 0, token.start()) + 1, sentence


def check_reasons(gate: Gate, entries: list[Entry]) -> None:
    """The server joins literals to sentences, so a literal may be a part of a pattern, and a pattern may spell out its arguments."""
    patterns = "\n".join(entry.english for entry in entries if entry.group)
    source = gate.root / "src"
    paths = {path for pattern in REASON_SOURCES for path in source.glob(pattern)}
    paths |= {path for path in source.rglob("*.c") if re.search(rb"PROBLEM_(STRING|BYTES)\(", path.read_bytes())}
    for path in sorted(path for path in paths if path.name not in NO_REASONS):
        for line, sentence in sentences_of(path):
            pieces = [piece.replace("\0", "%") for piece in CONVERSION.split(sentence.replace("%%", "\0").removeprefix("; ")) if piece]
            template = r"\S+".join(map(re.escape, CONVERSION.split(sentence)))  # a problem's text is a whole pattern
            if not re.search(f"(?m)^{template}$" if path.name == "codes.h" else ".*".join(map(re.escape, pieces)), patterns):
                gate.refuse(path, line, f'"{sentence}" has no translation: add a pattern to console/zh/server_*.js')


def main() -> int:
    gate = Gate("translations", __doc__)
    gate.arguments()
    check_pages(gate)
    entries = [entry for path in sorted(gate.root.glob("console/zh/*.js")) for entry in entries_of(path)]
    check_entries(gate, entries)
    check_reasons(gate, entries)
    return gate.verdict()


if __name__ == "__main__":
    sys.exit(main())
