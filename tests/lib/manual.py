"""Reads the code blocks and shell commands of a Markdown page, so that tests run the manual as it is written."""

import pathlib
import re
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The parts of an output that differ from run to run, and the pattern that each one stands for.
VARYING = re.compile(r"(?P<status>HTTP/1\.1 \d+)|(?P<omitted>\s*\.\.\.\s*)|(?P<id>\b[0-9a-f][0-9a-f-]{11,}\b(?!T))"
                     r"|(?P<number>\d+(?:[.,]\d+)*)|(?P<space>\s+)|(?P<other>.)")
PATTERNS = {"omitted": ".*?", "id": "[0-9a-f-]+", "number": r"\d+(?:[.,]\d+)*", "space": r"\s+"}


class Block(NamedTuple):
    language: str
    file: str  # the word after the language, if the block shows a file; otherwise empty
    text: str


class Step(NamedTuple):
    command: str
    output: str


def blocks(page: str, section: str = "") -> list[Block]:
    """Returns the fenced blocks of a page, or only those of the second-level section whose heading begins with `section`."""
    text = (ROOT / page).read_text()
    if section:
        text = text.split(f"\n## {section}")[1].split("\n## ")[0]
    return [Block(*found) for found in re.findall(r"^```(\w*) ?(\S*)\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)]


def steps_of(block: Block, prompt: str = "$") -> list[Step]:
    """Returns each command that follows a prompt, with the lines that it prints.

    A command continues on lines that begin with "> " or are indented by two spaces.
    """
    start = re.escape(f"{prompt} ")
    step = re.compile(rf"^{start}(.*(?:\n(?:  |> ).*)*)\n((?:(?!{start}).*\n)*)", re.MULTILINE)
    return [Step(command.replace("\n> ", "\n"), output) for command, output in step.findall(block.text)]


def steps(page: str, section: str = "", language: str = "console", prompt: str = "$") -> list[Step]:
    """Returns the steps of all blocks in that language."""
    return [step for block in blocks(page, section) if block.language == language for step in steps_of(block, prompt)]


def matches(shown: str, printed: str) -> bool:
    """Returns whether a command has printed what the page shows."""
    pattern = "".join(PATTERNS.get(part.lastgroup or "") or re.escape(part.group()) for part in VARYING.finditer(shown.strip()))
    return re.fullmatch(pattern, printed.strip(), re.DOTALL) is not None
