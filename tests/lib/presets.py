"""Gives a test project the helper programs that `flotilla deploy` writes for the time of a build."""

import pathlib
import re
import shutil

PRESETS = pathlib.Path(__file__).resolve().parents[2] / "templates/presets"


def items_of(key: str, text: str) -> list[str]:
    return [item for value in re.findall(rf"^ *{key}: \[?([^]\n]*)", text, re.M) for item in value.split(", ")]


def write_helpers(directory: pathlib.Path) -> None:
    """Copies the helpers of the presets that the directory's service file names, if it has that file."""
    file = directory / "flotilla.yaml"
    for preset in items_of("preset", file.read_text() if file.exists() else ""):
        name, _, below = preset.partition(":")
        (directory / below / ".flotilla").mkdir(exist_ok=True)
        for helper in items_of("helpers", (PRESETS / f"{name}.yaml").read_text()):
            shutil.copy(PRESETS / helper, directory / below / ".flotilla")
