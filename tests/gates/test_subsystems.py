#!/usr/bin/env python3
"""Negative tests of tools/check_subsystems.py. Each case changes one thing in a small tree that the gate accepts. Output is TAP."""

import pathlib
import subprocess
import sys
import tempfile

GATE = pathlib.Path(__file__).resolve().parents[2] / "tools/check_subsystems.py"
TABLE = "base:\nraft: base\nkv: base raft\nlogs: base kv\napp: base raft kv\n"
GOOD = {
    "tools/subsystems.txt": TABLE,
    "src/base/mem/mem.h": "",
    "src/raft/core/raft/raft.h": '#include "mem/mem.h"\n',
    "src/raft/core/table/table.h": '#include "raft/raft.h"\n',
    "src/kv/core/kv/kv.h": '#include "table/table.h"\n',
}
UPWARD = {"src/raft/io/wal/wal.c": '#include "kv/kv.h"\n'}
DROP_IN = {"src/app/server/config/config.h": "", "src/kv/drop_in/agent/agent.h": '#include "config/config.h"\n'}
PLURALS = {"src/kv/core/session/a.c": "", "src/kv/control/sessions/b.c": ""}

# The claim, the changed files, and what the gate must print (None if it must accept the tree).
CASES: list[tuple[str, dict[str, str], str | None]] = [
    ("good_tree_is_accepted", {}, None),
    ("upward_include_is_rejected", UPWARD, 'subsystem raft may not include "kv/kv.h" of subsystem kv'),
    ("dependencies_are_not_transitive", {"src/logs/io/part/part.c": '#include "raft/raft.h"\n'}, "subsystem logs may not include"),
    ("drop_in_and_app_may_include_each_other", {**DROP_IN, "src/app/tools/cli/cli.c": '#include "agent/agent.h"\n'}, None),
    ("other_folders_may_not_include_app", {**DROP_IN, "src/kv/server/kv_server/a.c": '#include "config/config.h"\n'}, 'include "config/'),
    ("other_folders_may_not_include_drop_in", {**DROP_IN, "src/kv/server/kv_server/a.c": '#include "agent/agent.h"\n'}, 'include "agent/'),
    ("listed_violation_is_tolerated", {**UPWARD, "tools/subsystem_allow.txt": "include wal/wal.c kv/kv.h\n"}, None),
    ("unused_entry_is_rejected", {"tools/subsystem_allow.txt": "include wal/wal.c kv/kv.h\n"}, "is no longer needed"),
    ("table_with_a_cycle_is_rejected", {"tools/subsystems.txt": TABLE.replace("raft: base", "raft: base kv")}, "not listed above it"),
    ("unknown_subsystem_is_rejected", {"src/mail/core/smtp/smtp.h": ""}, "is not in a subsystem"),
    ("module_without_a_layer_is_rejected", {"src/kv/tree/tree.h": ""}, "is not at src/SUBSYSTEM/LAYER/MODULE"),
    ("module_cycle_is_rejected", {"src/raft/core/raft/raft.c": '#include "table/table.h"\n'}, "[cycle raft table]"),
    ("repeated_module_name_is_rejected", {"src/logs/io/table/rows.h": ""}, "has the same name as logs/io/table"),
    ("plural_module_name_is_rejected", PLURALS, "only the plural of module session"),
    ("plural_in_ies_is_rejected", {"src/kv/core/query/a.c": "", "src/kv/io/queries/b.c": ""}, "only the plural of module query"),
    ("plural_of_two_exempt_modules_is_tolerated",
     {**PLURALS, "tools/lint_exempt.txt": "src/kv/core/session a.c\nsrc/kv/control/sessions b.c\n"}, None),
    ("plural_of_one_exempt_module_is_rejected", {**PLURALS, "tools/lint_exempt.txt": "src/kv/core/session a.c\n"}, "only the plural"),
    ("module_missing_from_the_readme_is_rejected", {"src/kv/README.md": ""}, "does not list module core/kv"),
    ("removed_module_in_the_readme_is_rejected", {"src/kv/README.md": "| `core/kv` | a |\n| `core/old` | b |\n"}, "lists core/old"),
    ("thirteen_modules_in_a_folder_are_rejected", {f"src/kv/io/m{n}/a.h": "" for n in range(13)}, "has 13 modules (limit 12)"),
    ("module_of_31_files_is_rejected", {f"src/kv/core/kv/f{n}.c": "" for n in range(30)}, "has 31 files (limit 30)"),
]


def with_readmes(files: dict[str, str]) -> dict[str, str]:
    """Adds a README that lists its modules to each subsystem that has none."""
    readmes: dict[str, str] = {}
    for name in files:
        if name.endswith((".c", ".h")):
            _, subsystem, *module, _ = name.split("/")
            readme = f"src/{subsystem}/README.md"
            readmes[readme] = readmes.get(readme, "") + f"| `{'/'.join(module)}` | a module |\n"
    return {**readmes, **files}


def run_gate(changes: dict[str, str]) -> subprocess.CompletedProcess[str]:
    with tempfile.TemporaryDirectory() as folder:
        for name, text in with_readmes({**GOOD, **changes}).items():
            path = pathlib.Path(folder, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        return subprocess.run([sys.executable, "-B", GATE, "--root", folder], capture_output=True, text=True)


def main() -> int:
    print(f"1..{len(CASES)}")
    failed = 0
    for number, (claim, changes, message) in enumerate(CASES, 1):
        done = run_gate(changes)
        passed = done.returncode == 0 if message is None else done.returncode == 1 and message in done.stdout
        print(f"{'ok' if passed else 'not ok'} {number} - {claim}")
        if not passed:
            failed += 1
            print("\n".join(f"#   {line}" for line in (done.stdout + done.stderr).splitlines()))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
