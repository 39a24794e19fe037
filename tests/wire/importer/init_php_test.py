#!/usr/bin/env python3
"""What flotilla init writes for PHP applications. init_php_test.py PROGRAM [CASE...]."""

import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from assertions import equal  # noqa: E402
from init_declarations_test import HOME, Project  # noqa: E402
from presets import write_helpers  # noqa: E402
from rig import check, run_cases  # noqa: E402

WRITES = "<?php file_put_contents($path, $text);\n"
MYSQL = WRITES + "new mysqli($host);\n"
FORM = '<input type="password" name="db_password">'


def the_only_folder_with_an_index_is_served() -> None:
    build = Project({"board/index.php": WRITES, "board/composer.json": '{"require": {"a/b": "1"}}', "tests/index.php": ""}).services["shop"]["build"]
    equal(build["args"], {"DOCUMENT_ROOT": "board", "COMPOSER_INSTALL": "true"})
    check("php.dockerfile" not in Project({"index.html": "", "board/index.php": WRITES}).text, "a static site became a PHP project")


def composer_may_require_a_newer_version() -> None:
    for required, version in (">=8.4.1", "8.4"), ("^7.4 || ^8.4", None):
        build = Project({"index.php": "<?php", "composer.json": f'{{"require": {{"php": "{required}"}}}}'}).services["shop"]["build"]
        equal(build.get("args", {}).get("PHP_VERSION"), version)


def syntax_of_php_7_is_reported() -> None:
    files = {"index.php": "<?php\n$first = $name{0};"}
    Project(files).reports("index.php has syntax that PHP 8 rejects")
    check("rejects" not in Project({**files, "README.md": "It runs on PHP >= 8.1."}).report, "the README is not trusted")


def a_lone_index_gets_all_paths() -> None:
    for other in "style.css", "login.php", ".htaccess":
        project = Project({"public/index.php": "<?php", f"public/{other}": ""})
        write_helpers(project.root)
        lines = (project.root / ".flotilla/php.dockerfile").read_text().replace("\\\n", "").splitlines()
        command, = [line.removeprefix("RUN ").replace("/etc/apache2/conf-enabled/", "") for line in lines if "FallbackResource" in line]
        subprocess.run(["sh", "-c", command], cwd=project.root, env={"DOCUMENT_ROOT": "public"}, check=True)
        equal((project.root / "flotilla.conf").exists(), other == "style.css")


def the_code_and_the_readme_choose_the_database() -> None:
    both = MYSQL + "new SQLite3($file);"
    for files, program in [({"lib/db.inc": MYSQL}, "mariadb"), ({"db.php": both, "README.md": "It needs MariaDB."}, "mariadb"),
                           ({"db.php": both, "README.md": "It needs MariaDB or SQLite."}, None), ({"db.php": "<?php pg_connect($a);"}, "postgres")]:
        report = Project({"index.php": WRITES, "install.php": FORM, **files}).report
        equal(re.findall(r"flotilla add (\w+)", report), [program] if program else [])
        equal("printenv DB_USER DB_PASSWORD" in report, program == "postgres")


def an_installer_that_needs_the_database_comes_before_a_sample() -> None:
    files = {"index.php": MYSQL, "config.sample.php": "<?php $db_pass = '';", "install.php": "<?php"}
    report = Project({**files, "lib/wizard/database.tpl": FORM}).report
    check("In the installer" in report and "Copy" not in report, report)
    Project(files).reports("Copy config.sample.php", "getenv('DB_PASSWORD')")


def a_constant_of_a_class_cannot_read_a_variable() -> None:
    report = Project({"index.php": MYSQL, "config.sample.php": "<?php class Settings {\n  const DB_PASSWORD = '';\n}"}).report
    check("flotilla secret set db-password" in report and "getenv" not in report, report)


def a_sample_without_a_database_is_named_if_the_readme_does() -> None:
    files = {"index.php": "<?php require 'settings.php';", "settings.dist.php": "<?php $title = '';"}
    Project({**files, "README.md": "Begin with settings.dist.php."}).reports("Copy settings.dist.php to settings.php")
    check("Copy" not in Project(files).report, "an optional file is demanded")
    project = Project({"web/index.php": "<?php read('config.json');", "web/config.example.json": "{}", "README.md": "See config.example.json."})
    equal(project.services["shop"]["private_paths"], ["/config.json"])


def an_image_in_a_copy_knows_that_the_gateway_does_tls() -> None:
    project = Project({"Dockerfile": "FROM php:8-apache\nCOPY . .\n", "index.php": WRITES})
    write_helpers(project.root)
    subprocess.run(["sh", "-c", project.services["shop"]["prepare"][0]], cwd=project.root, check=True)
    line, = [line for line in (project.root / ".flotilla/Dockerfile").read_text().splitlines() if "auto_prepend_file" in line]
    settings = project.root / "php"
    (settings / "conf.d").mkdir(parents=True)
    command = ["sh", "-c", line.removeprefix("RUN ").replace("/usr/local/etc/php", str(settings)).replace("/etc/apache2", str(project.root))]
    (settings / "php.ini").write_text("open_basedir=/var/www\n")
    subprocess.run(command, check=True)
    check(not any((settings / "conf.d").iterdir()), "PHP could not read the prelude")
    (settings / "php.ini").unlink()
    subprocess.run(command, check=True)
    prelude = pathlib.Path((settings / "conf.d/00-flotilla.ini").read_text().strip().removeprefix("auto_prepend_file="))
    check("$_SERVER['HTTPS'] = 'on'" in prelude.read_text(), line)


if __name__ == "__main__":
    with HOME:
        sys.exit(run_cases([the_only_folder_with_an_index_is_served, composer_may_require_a_newer_version, the_code_and_the_readme_choose_the_database,
                            an_installer_that_needs_the_database_comes_before_a_sample, a_constant_of_a_class_cannot_read_a_variable,
                            a_sample_without_a_database_is_named_if_the_readme_does, an_image_in_a_copy_knows_that_the_gateway_does_tls,
                            syntax_of_php_7_is_reported, a_lone_index_gets_all_paths]))
