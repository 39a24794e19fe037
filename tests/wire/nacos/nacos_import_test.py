#!/usr/bin/env python3
"""`flotilla import nacos`, with archives as Nacos writes them and as people zip them again.

nacos_import_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import base64
import io
import json
import pathlib
import struct
import subprocess
import sys
import zipfile
from collections.abc import Mapping

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = str(pathlib.Path(sys.argv[1]).resolve())
DOCUMENTS = {"DEFAULT_GROUP/orders.yml": "名称: 订单\r\n".encode(), "a.b/规则": b"[]", "DEFAULT_GROUP/empty": b""}
METADATA = """metadata:
- appName: ''
  dataId: orders.yml
  desc: 订单服务
  group: DEFAULT_GROUP
  type: yaml
- {dataId: 规则, group: a.b, type: json}
- {dataId: empty, group: DEFAULT_GROUP, type: text}
"""
EXPORT = {**DOCUMENTS, ".metadata.yml": METADATA.encode()}


class Stream(io.BytesIO):
    """Makes zipfile write data descriptors, as Java does."""

    def seek(self, *where: int) -> int:  # type: ignore[override]
        raise OSError("not seekable")


def zipped(files: Mapping[str, bytes], streams: bool = True, method: int = zipfile.ZIP_DEFLATED) -> bytes:
    out = Stream() if streams else io.BytesIO()
    with zipfile.ZipFile(out, "w", method) as archive:
        for path, content in files.items():
            archive.writestr(path, content)
    return out.getvalue()


def run_import(archive: bytes, namespace: str, *flags: str, code: int = 0) -> str:
    path = NODE.directory.parent / "export.zip"
    path.write_bytes(archive)
    done = subprocess.run([PROGRAM, "import", "nacos", path, "--namespace", namespace, *flags, "--addr", f"127.0.0.1:{NODE.http}"],
                          capture_output=True, text=True, timeout=60, cwd=path.parent)
    check(done.returncode == code, f"{done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout if "--json" in flags else done.stdout + done.stderr


def stored(namespace: str, root: str = "nacos") -> dict[str, bytes]:
    prefix = f"{root}/{namespace}/"
    found = rig.ask(NODE.http, "GET", f"/v1/kv/{prefix}?recurse")
    return {row["Key"].removeprefix(prefix): base64.b64decode(row["Value"] or "") for row in (found.json() if found.status == 200 else [])}


def says(output: str, *texts: str) -> None:
    check(all(text in output for text in texts), output)


def an_export_is_copied_with_its_types_and_counted() -> None:
    says(run_import(zipped(EXPORT), "new", "--dry-run"), "to copy: 3", "nothing was written to nacos/new/")
    check(stored("new") == {}, "a dry run has written")
    says(run_import(zipped(EXPORT), "new"), "found: 3 (.metadata.yml lists 3), copied: 3", "does not store descriptions")
    check(stored("new") == DOCUMENTS, stored("new"))
    report = json.loads(run_import(zipped(DOCUMENTS), "new", "--json"))
    check((report["unchanged"], [row["type"] for row in report["documents"]]) == (3, ["text", "yaml", "json"]), report)
    run_import(zipped(EXPORT), "", "--project", "shop", "--env", "staging")
    check(stored("public", "shop-staging/nacos") == DOCUMENTS, "the environment's keys")
    service_file = NODE.directory.parent / "flotilla.yaml"
    for isolated, prefix in (("true", " my-shop/nacos/file/"), ("false", " nacos/file/")):
        service_file.write_text(f"project: my_shop\nisolated: {isolated}\n")
        says(run_import(zipped(EXPORT), "file"), prefix)
    service_file.unlink()


def old_exports_and_archives_that_were_zipped_again_give_the_same_keys() -> None:
    litter = {"export/": b"", "export/.DS_Store": b"\0", "__MACOSX/export/a.b/._规则": b"\0"}
    in_utf16 = {**EXPORT, "a.b/规则": "[]".encode("utf-16"), ".metadata.yml": METADATA.replace("\n", "\r\n").encode("utf-8-sig")}
    forms = {"old": zipped({**DOCUMENTS, ".meta.yml": "DEFAULT_GROUP.orders~yml.app=shop\r\na.b.规则.app=shop\r\n".encode()}),
             "macos": zipped({**litter, **{f"export/{path}": content for path, content in EXPORT.items()}}),
             "windows": zipped({f"x/x/{path}".replace("/", "\\"): content for path, content in in_utf16.items()}, False),
             "stored": zipped(EXPORT, False, zipfile.ZIP_STORED)}
    for namespace, archive in forms.items():
        says(run_import(archive, namespace), "copied: 3")
        check(stored(namespace) == DOCUMENTS, (namespace, stored(namespace)))


def conflicts_follow_the_policy() -> None:
    NODE.put("nacos/both/DEFAULT_GROUP/orders.yml", "mine")
    says(run_import(zipped(EXPORT), "both", code=1), "DEFAULT_GROUP/orders.yml exists", "--on-conflict")
    check(len(stored("both")) == 1, "an aborted import has written")
    says(run_import(zipped(EXPORT), "both", "--on-conflict", "skip"), "copied: 2, unchanged: 0, kept: 1")
    check(stored("both") == {**DOCUMENTS, "DEFAULT_GROUP/orders.yml": b"mine"}, stored("both"))
    says(run_import(zipped(EXPORT), "both", "--on-conflict", "overwrite"), "copied: 1, unchanged: 2, kept: 0")
    check(stored("both") == DOCUMENTS, stored("both"))


def each_unusable_file_is_named_and_the_others_are_copied() -> None:
    most = limits.value("KV_VALUE_MAX")
    files = {**EXPORT, "G/gbk": "a\n订单".encode("gbk"), "G/large": b"x" * (most + 1), "G/largest": b"x" * most, "README": b"x", "G/flipped": b"intact"}
    del files["a.b/规则"]
    output = run_import(zipped(files, method=zipfile.ZIP_STORED).replace(b"intact", b"broken"), "some", code=1)
    says(output, "G/gbk was skipped: line 2", f"the limit is {most}", "README was skipped", "G/flipped was skipped: it is corrupt",
         "a.b/规则 was skipped: .metadata.yml lists it", "G/largest is not listed", "copied: 3", "skipped: 5")
    check(stored("some").keys() == {"DEFAULT_GROUP/orders.yml", "DEFAULT_GROUP/empty", "G/largest"}, stored("some").keys())


def an_unusable_archive_changes_nothing() -> None:
    whole = zipped(EXPORT)
    entries, unpacked, value = (limits.value(name) for name in ("NACOS_EXPORT_ENTRIES_MAX", "NACOS_EXPORT_MAX", "KV_VALUE_MAX"))
    end64 = struct.pack("<I28xQQQ", 0x06064b50, entries + 1, 0, 0) + struct.pack("<I16x", 0x07064b50) + struct.pack("<I18x", 0x06054b50)
    declared = zipped({f"G/{number}": b"1234567" for number in range(unpacked // value + 1)}, False, zipfile.ZIP_STORED)
    for archive, cause in ((whole[:-30], "truncated"), (b'{"code": 403}', "not a zip archive"), (zipped({}), "no documents"),
                           (whole[:-12] + b"\x03" + whole[-11:], "another number of entries"), (end64, f"more than {entries}"),
                           (declared.replace(struct.pack("<II", 7, 7), struct.pack("<II", 7, value)), str(unpacked)),
                           (zipped({**EXPORT, "a.b\\规则": b"x"}), "two files named a.b/规则"),
                           (zipped({**EXPORT, ".metadata.yml": b"metadata:\n- group: G\n"}), ".metadata.yml: line 2")):
        says(run_import(archive, "none", code=1), cause, "nothing was imported")
    check(stored("none") == {}, stored("none"))


CASES = [an_export_is_copied_with_its_types_and_counted, old_exports_and_archives_that_were_zipped_again_give_the_same_keys,
         conflicts_follow_the_policy, each_unusable_file_is_named_and_the_others_are_copied, an_unusable_archive_changes_nothing]
with rig.Cluster(PROGRAM, 1) as CLUSTER:
    NODE = CLUSTER.nodes[0]
    STATUS = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
sys.exit(STATUS)
