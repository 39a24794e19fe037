#!/usr/bin/env python3
"""Which texts flotilla init and add take for keys, places of data and logins. init_keys_test.py PROGRAM [CASE...]."""

import sys

from init_declarations_test import DOCKERFILE, FLASK, HOME, Project, check, run_cases, spring

EXPRESS = {"package.json": '{"scripts": {"start": "node app.js"}, "dependencies": {"express": "5"}}', "Dockerfile": DOCKERFILE}


def flask(code: str) -> Project:
    return Project({"requirements.txt": "flask", "app.py": FLASK + code})


def a_mask_and_an_operand_are_no_keys() -> None:
    project = flask('secret = "secret" in request.form\nshown.secret_key = "****"\n')
    check("forge" not in project.report, project.report)


def an_encoded_literal_is_a_key_and_an_alternative_is_none() -> None:
    for code in 'Base64.encodeBase64String("published".getBytes())', 'Base64.getEncoder().encodeToString("published".getBytes())':
        Project({**spring(""), "src/main/java/Jwt.java": f"this.encodedSecretKey = {code};\n"}).reports("Jwt.java:1", "forge")
    Project({**EXPRESS, "app.js": "const jwtSecret = new TextEncoder().encode('published');\n"}).reports("app.js:1", "forge")
    project = Project({"index.php": "<?php $column = $secret ? 'secret' : 'serial';"})
    check("forge" not in project.report, project.report)


def the_parts_of_a_concatenation_are_neither_keys_nor_statements() -> None:
    project = Project({"index.php": """<?php $code = '<?php define("SHOP_SALT",'.var_export($salt,true).'); ?>';"""})
    check("forge" not in project.report, project.report)
    project = Project({"requirements.txt": "flask\npymysql", "app.py": FLASK + """import pymysql
run("CREATE DATABASE IF NOT EXISTS `" + name + "`")
run("USE `shop`")"""})
    check("app.py:4" not in project.report and "app.py:5, remove the statement" in project.report, project.report)


def the_name_of_a_session_entry_is_no_key() -> None:
    project = flask('# Read after the sign-up.\ndef sign_up(): pass\nSESSION_KEY = "_pending_user"\n')
    check("forge" not in project.report, project.report)
    flask('def sign_up(): pass\nSESSION_KEY = "change_me"\n').reports("app.py:4", "forge")
    project = Project(spring("login.token.key=login_token\nlogin.session.key=acme-shop\njwt.token.key=shop-token\n"))
    check("LOGIN_TOKEN_KEY" not in project.text and "LOGIN_SESSION_KEY" in project.text and "JWT_TOKEN_KEY" in project.text, project.text)


def a_published_key_of_a_cipher_is_required() -> None:
    project = Project({**EXPRESS, "app.js": "const key = process.env.ENCRYPTION_KEY || 'published';\n"})
    project.reports("flotilla secret set shop/encryption-key")
    project = Project({**EXPRESS, "app.js": "const key = process.env.ENCRYPTION_KEY || '';\n"})
    check("secret:" not in project.text, project.text)


def a_switch_of_an_earlier_stage_is_no_secret() -> None:
    project = Project({"Dockerfile": "FROM node AS assets\nARG LIMIT_TOKEN_RATE=false\nARG SESSION_TOKEN=published\n" + DOCKERFILE})
    check("LIMIT_TOKEN_RATE" not in project.report and "sets SESSION_TOKEN" in project.report, project.report)


def an_imported_module_is_no_data_directory() -> None:
    project = Project({**EXPRESS, "app.js": "const upload = require('./routes/upload');\nfs.mkdirSync('./data');\n"})
    check(":/app/data" in project.text and "routes/upload" not in project.text, project.text)


def a_service_with_its_own_jdbc_url_needs_no_other_driver() -> None:
    check("must include" in Project(spring("")).run("add", "mariadb"), "the driver is not named")
    project = Project(spring(""))
    (project.root / "flotilla.yaml").write_text(project.text + "env:\n  SPRING_DATASOURCE_URL: jdbc:mysql://db/app\n")
    check("must include" not in project.run("add", "mariadb"), project.text)


def a_store_that_is_in_memory_by_default_is_replaced_or_named() -> None:
    table = "| Meaning | Default | Variable |\n|---|---|---|\n| the store (memory/%s) | `memory` | `STORAGE_DRIVER` |\n"
    files = {**EXPRESS, "app.js": "option('STORAGE_DRIVER');\n"}
    service = Project({**files, "README.md": table % "redis/fs"}).services["shop"]
    check(service["env"]["STORAGE_DRIVER"] == "fs" and service["volumes"], service)
    Project({**files, "README.md": table % "redis"}).reports("With STORAGE_DRIVER=memory, shop loses all records")
    Project({**EXPRESS, "app.js": "open(process.env.DB_TYPE || 'memory');\n"}).reports("With DB_TYPE=memory")


def the_files_of_derby_in_the_home_directory_are_on_a_volume() -> None:
    project = Project({**spring("", "<groupId>org.apache.derby</groupId><artifactId>derby</artifactId>"),
                       "src/main/resources/shop/own.properties": "url=jdbc:derby:${user.home}/derby\n",
                       "src/main/java/Files.java": "Files.write(path, bytes);"})
    check("HOME=$PWD" in project.services["shop"]["run"] and "in memory" not in project.report, project.text + project.report)


def messages_and_patterns_are_neither_keys_nor_addresses() -> None:
    project = Project({"index.php": """<?php $rules = ['secret' => '/^[a-z]{8}$/'];
$errors['secret'] = "Enter the {$label}.";
$sql = "UPDATE a SET own_secret = '" . quote($value) . "'";"""})
    check("forge" not in project.report, project.report)
    project = Project({"requirements.txt": "flask\npsycopg2", "app.py": FLASK + """import psycopg2
HELP = "an address looks like 'postgres://a:b@localhost/c'"
"""})
    check("app.py:4" not in project.report, project.report)


def a_directory_that_an_image_creates_for_uploads_gets_a_volume() -> None:
    project = Project({"Dockerfile": "FROM debian\nRUN mkdir /media\n" + DOCKERFILE + "RUN mkdir -p themes media /tmp/uploads && true\n",
                       "compose.yaml": "services: {web: {build: ., ports: ['80:8000']}}"})
    check([volume.split(":")[1] for volume in project.services["shop"]["volumes"]] == ["/app/media"], project.text)


def a_text_that_signs_nothing_is_no_key() -> None:
    image = {"Dockerfile": DOCKERFILE, "requirements.txt": "django", "manage.py": "", "shop/settings/development.py": "SECRET_KEY = 'published'"}
    wsgi = "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings.%s')"
    projects = [Project({"index.php": "<?php\n/*\n| Write define('SECRET_KEY', 'anything');\n*/"}),
                Project({"index.php": """<?php $code = '$site["own_salt"]='.quote($site['salt']);"""}),
                Project({"go.mod": "module shop", "main.go": '// Code generated by a tool.\n// DO NOT EDIT.\npackage main\nfunc main() {}\nvar secretKey = "name"'}),
                flask("resetEnv('SECRET', 'OTHER')\n"),
                Project({"go.mod": "module shop", "main.go": 'package main\nfunc main() {\nsecret := "demo"\nif !site.Demo {\nsecret = site.Key\n}\n}'}),
                flask("def restore(): return session[DRAFT_SESSION_KEY]\nDRAFT_SESSION_KEY = 'restored_draft'\n"),
                Project({**spring(""), "src/main/java/native-agent/site.json": '{"secretKey": "published"}'}),
                Project({**image, "shop/wsgi.py": wsgi % "production"})]
    check(not (wrong := [project.report for project in projects if "forge" in project.report]), wrong)
    Project({"index.php": "<?php\n/*\n*/\ndefine('SECRET_KEY', 'published');"}).reports("index.php:4")
    Project({**image, "shop/wsgi.py": wsgi % "development"}).reports("development.py:1")


def a_key_that_resembles_another_text_is_reported() -> None:
    go = 'package main\nfunc main() {\njwtSecret := "published"\nif os.Getenv("MODE") == "production" {\njwtSecret = site.Key\n}\n}'
    rows = [{"go.mod": "module shop", "main.go": go},
            {"Cargo.toml": '[package]\nname = "shop"', "Dockerfile": DOCKERFILE, "src/main.rs": """let key: &'static Key = from_secret(b"published");"""},
            *({**EXPRESS, "app.js": code} for code in (
                'const ADMIN_ID = 1;\nconst ADMIN_SECRET = "published";', 'const REFRESH_KEY = "rt";\nconst REFRESH_SECRET = "published";',
                'const DEFAULT_ADMIN_SECRET = "published";\nif (headers.authorization === DEFAULT_ADMIN_SECRET) next();',
                'const header = `Bearer ${jwt.sign(user, "published")}`;'))]
    check(not (missed := [files for files in rows if "forge" not in Project(files).report]), missed)
    project = Project({**rows[0], "Dockerfile": DOCKERFILE, "compose.yaml": "services: {shop: {build: ., environment: [MODE=production]}}"})
    check("forge" not in project.report, project.report)


def the_owner_of_a_module_may_be_another_party() -> None:
    project = Project({"go.mod": "module github.com/stripe/shop", "main.go": 'package main\nfunc main() { os.Getenv("STRIPE_SECRET_KEY") }'})
    check("stripe-secret-key" not in project.text, project.text)


def a_template_that_is_filled_in_elsewhere_is_no_address() -> None:
    project = Project({"requirements.txt": "flask\npsycopg2", "app.py": FLASK + 'import psycopg2\nform = "postgresql://{user}@{host}/{name}"\n'})
    check("app.py:4" not in project.report, project.report)


if __name__ == "__main__":
    with HOME:
        sys.exit(run_cases([a_mask_and_an_operand_are_no_keys, the_name_of_a_session_entry_is_no_key, a_published_key_of_a_cipher_is_required,
                            a_switch_of_an_earlier_stage_is_no_secret, an_imported_module_is_no_data_directory,
                            the_parts_of_a_concatenation_are_neither_keys_nor_statements, a_service_with_its_own_jdbc_url_needs_no_other_driver,
                            a_store_that_is_in_memory_by_default_is_replaced_or_named, the_files_of_derby_in_the_home_directory_are_on_a_volume,
                            messages_and_patterns_are_neither_keys_nor_addresses, a_directory_that_an_image_creates_for_uploads_gets_a_volume,
                            a_text_that_signs_nothing_is_no_key, a_template_that_is_filled_in_elsewhere_is_no_address,
                            a_key_that_resembles_another_text_is_reported, the_owner_of_a_module_may_be_another_party,
                            an_encoded_literal_is_a_key_and_an_alternative_is_none]))
