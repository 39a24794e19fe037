#!/usr/bin/env python3
"""`flotilla import nacos`, with archives as Nacos writes them and as people zip them again, SQL dumps and folders.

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
    return import_path(path, "--namespace", namespace, *flags, code=code)


def import_dump(text: str | bytes, project: str, *flags: str, code: int = 0) -> str:
    path = NODE.directory.parent / "config.sql"
    path.write_bytes(text.encode() if isinstance(text, str) else text)
    return import_path(path, "--project", project, *flags, code=code)


def import_path(path: pathlib.Path, *flags: str, code: int = 0) -> str:
    done = subprocess.run([PROGRAM, "import", "nacos", path, *flags, "--addr", f"127.0.0.1:{NODE.http}"],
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


CREATE = """CREATE TABLE `config_info` (
  `id` bigint(20) NOT NULL COMMENT 'it''s; an (id',
  `data_id` varchar(255), `group_id` varchar(128), `content` longtext, `gmt_create` datetime(3), `tenant_id` varchar(128) DEFAULT '', `type` text,
  PRIMARY KEY (`id`), UNIQUE KEY `uk` (`data_id`,`group_id`,`tenant_id`)
) ENGINE=InnoDB;
"""
INSERT = "INSERT INTO config_info (data_id, group_id, content, tenant_id) VALUES "
CONTENT = "# 订单; -- /*\ntitle: 'tea' \"\\\" \\%\r\n"
ESCAPED = r"""'# 订单; -- /*\ntitle: \'tea\' \"\\\" \%\r\n'"""
MYSQLDUMP = f"""-- MySQL dump; it's a comment
/*!40101 SET NAMES utf8mb4 */;
DROP TABLE IF EXISTS `config_info`;
{CREATE}LOCK TABLES `config_info` WRITE;
INSERT INTO `config_info` VALUES (1,'a.yml','G',{ESCAPED},'2020-01-01','','yaml'),(2,'rules','G','[]',NULL,'dev','json');
UNLOCK TABLES;
INSERT INTO `his_config_info` VALUES (1,'old.yml','G','x',NULL,'','yaml');
"""


def dumps_of_different_tools_give_the_same_documents() -> None:
    multiline = ESCAPED.replace(r"\ntitle", "\ntitle").replace(r"\'", "''")
    navicat = f"""/* Navicat */ {CREATE}BEGIN;
INSERT INTO `db`.`config_info` VALUES (1, 'a.yml', 'G', {multiline}, now(), 'public', 'yaml');
INSERT INTO `db`.`config_info` VALUES (3, 'a.yml', 'G', 0x{CONTENT.encode().hex()}, now(), '', 'yaml');
# the last statement has no semicolon
replace into config_info (`type`, tenant_id, data_id, group_id, content) value (_utf8mb4'json', "dev", 'rules', 'G', '[]')"""
    dumps: list[str | bytes] = [MYSQLDUMP, navicat, "\ufeff" + navicat.replace("\n", "\r\n"), MYSQLDUMP.encode("utf-16"),
                                MYSQLDUMP.replace("INSERT INTO ", "\ufeffINSERT\xa0INTO ")]
    for number, dump in enumerate(dumps):
        report = json.loads(import_dump(dump, f"d{number}", "--json"))
        check([(row["namespace"], row["type"]) for row in report["documents"]] == [("dev", "json"), ("public", "yaml")], report)
        check(stored("public", f"d{number}/nacos") == {"G/a.yml": CONTENT.encode()}, stored("public", f"d{number}/nacos"))
    says(import_dump(MYSQLDUMP, "one", "--namespace", "dev"), "other namespaces were left out: 1", "copied: 1")
    says(import_dump(MYSQLDUMP, "one", "--namespace", "test", code=1), "no documents in that namespace")


def a_dump_is_patched_by_its_updates_or_they_are_named() -> None:
    import_dump(f"DELETE FROM config_info;{MYSQLDUMP}UPDATE `config_info` SET `content` = REPLACE(`content`, 'tea', 'milk'), md5 = md5(content)\n"
                "WHERE `id` = 1 AND data_id = 'a.yml'; UPDATE config_info SET content = '{}' WHERE tenant_id = 'dev' AND content LIKE '%[%';", "patched")
    says(import_dump(f"{MYSQLDUMP}UPDATE config_info SET content = 'x' WHERE id = 9;", "unpatched"), "line 13 matches no row")
    check(stored("public", "patched/nacos") == {"G/a.yml": CONTENT.replace("tea", "milk").encode()}, "REPLACE")
    check(stored("dev", "patched/nacos") == {"G/rules": b"{}"}, "a literal")
    most = limits.value("KV_VALUE_MAX")
    output = import_dump(f"""{INSERT}('good', 'G', '{"x" * most}', ''), ('large', 'G', '{"x" * (most + 1)}', ''), ('two', 'G', '1', ''), ('two', 'G', '2', 'public');
UPDATE config_info SET content = 'y' WHERE content LIKE 'x%';
DELETE FROM config_info WHERE id = 7;
INSERT INTO config_info_beta VALUES (1);
INSERT INTO config_info (data_id, group_id, content, encrypted_data_key) VALUES ('cipher-a', 'G', 'x', 'key');""", "partial", code=1)
    says(output, "line 2 was skipped", "line 3 was skipped", "line 4 was skipped: beta", "large was skipped", "two was skipped", "cipher-a was skipped")
    check(stored("public", "partial/nacos").keys() == {"G/good"}, output)


def an_unusable_dump_changes_nothing() -> None:
    row, most = "('a', 'G', 'x', '')", limits.value("NACOS_EXPORT_ENTRIES_MAX")
    for dump, cause in ((MYSQLDUMP[:MYSQLDUMP.index("title")], "truncated"), (f"{INSERT}{row},", "truncated"), (CREATE, "no documents"),
                        (f"\nINSERT INTO config_info VALUES {row};", "line 2: neither"),
                        (f"{INSERT}('a', 'G', 'x');", "fewer values"), (f"{INSERT}('a', 'G', concat('x', 'y'), '');", "not a literal"),
                        (f"{INSERT}{row}\n{INSERT}{row};", "line 2: expected a comma"), (f'INSERT INTO "public"."config_info" VALUES {row};', "not a dump of MySQL"),
                        (f"BEGIN\n{INSERT}{row};", "line 2: expected a semicolon"), (INSERT + ",".join([row] * (most + 1)), f"more than {most} rows")):
        says(import_dump(dump, "bad", code=1), cause, "nothing was imported")
    says(import_dump(MYSQLDUMP.encode("gbk"), "bad", code=1), "line 10 is not UTF-8")
    check(stored("public", "bad/nacos") == {}, "a document was stored")


def a_folder_has_groups_or_only_documents() -> None:
    folder = NODE.directory.parent / "documents"
    for path, content in {**EXPORT, ".git/HEAD": b"x", "top.yml": b"\xef\xbb\xbfa: 1"}.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(content)
    says(import_path(folder, "--namespace", "folder", "--group", "TOP"), "copied: 4", "were ignored: 1", "json")
    check(stored("folder") == {**DOCUMENTS, "TOP/top.yml": b"a: 1"}, stored("folder"))
    import_path(folder / "DEFAULT_GROUP", "--namespace", "flat")
    check(stored("flat").keys() == {"DEFAULT_GROUP/orders.yml", "DEFAULT_GROUP/empty"}, stored("flat"))
    (folder / "a.b/deep").mkdir()
    (folder / "a.b/deep/file").write_text("x")
    (folder / "a.b/link").symlink_to("nowhere")
    (folder.parent / "documents-private").write_text("x")
    (folder / "a.b/private").symlink_to("../../documents-private")
    (folder / "a.b/own").symlink_to("../top.yml")
    (folder / "config.sql").write_text(MYSQLDUMP)
    says(import_path(folder, "--namespace", "faults", code=1), "a.b/deep/file was skipped", "a.b/link was skipped",
         "a.b/private was skipped: it is a link", "config.sql was skipped: it is an SQL dump", "copied: 5")


CASES = [dumps_of_different_tools_give_the_same_documents, a_dump_is_patched_by_its_updates_or_they_are_named, an_unusable_dump_changes_nothing,
         a_folder_has_groups_or_only_documents,
         an_export_is_copied_with_its_types_and_counted, old_exports_and_archives_that_were_zipped_again_give_the_same_keys,
         conflicts_follow_the_policy, each_unusable_file_is_named_and_the_others_are_copied, an_unusable_archive_changes_nothing]
with rig.Cluster(PROGRAM, 1) as CLUSTER:
    NODE = CLUSTER.nodes[0]
    STATUS = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
sys.exit(STATUS)
