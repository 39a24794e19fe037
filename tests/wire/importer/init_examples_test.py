#!/usr/bin/env python3
"""What flotilla init takes from a project's documentation and samples. init_examples_test.py PROGRAM [CASE...]."""

import sys
from typing import Any

from init_declarations_test import DOCKERFILE, HOME, POSTGRES_LOGIN, Project, check, equal, run_cases, spring

ADDRESS = "https://shop.example.com"
GO = {"go.mod": "module shop\n", "main.go": 'package main\nfunc main() { http.ListenAndServe(":8000", nil) }\n'}


def documented(readme: str, **files: str) -> Project:
    return Project({"Dockerfile": DOCKERFILE, "README.md": readme, **files})


def composed(services: str, **files: str) -> Project:
    return documented("", **{"compose.yaml": "services:\n" + services, **files})


def env(project: Project) -> Any:
    return project.services["shop"].get("env", {})


def the_database_of_every_example_is_added() -> None:
    block = """```yaml
  services:
    shop: {image: o/shop, volumes: ["./f:/files"], environment: [STORE=pg, FILES=/files, "LINK=postgres://a:b@sql/c"]}
    sql: {image: "postgres:16"}
```
"""
    project = documented(block)
    equal([env(project)[name] for name in ("LINK", "STORE", "FILES")], [f"postgres://{POSTGRES_LOGIN}", "pg", "/files"])
    check("database: postgres:16" in project.text, project.text)
    equal(env(documented("docker run -e LINK=postgres://a:b@localhost/c o/shop\n"))["LINK"], f"postgres://{POSTGRES_LOGIN}")
    project.reports("because the documentation runs the image with that database")
    equal(set(documented("docker run -v data:/data o/shop\n" + block).services), {"shop"})


def the_first_complete_example_counts() -> None:
    project = documented("docker build -t mine .\ndocker run -p80:8000 mine\n"
                         "docker run -v d:/store -e JWT_SECRET=x -e BIND=0.0.0.0:8000 -e WEB_PASSWORD=x mine\n")
    equal(env(project), {"BIND": "0.0.0.0:8000", "JWT_SECRET": "secret:shop/jwt-secret", "WEB_PASSWORD": "secret:shop/web-password"})


def plain_arguments_are_copied() -> None:
    project = documented("docker run -p 80:8000 o/shop serve --port 8000\n", Dockerfile='FROM debian\nENTRYPOINT ["/shop"]\n')
    equal(project.services["shop"]["container"]["args"], ["serve", "--port", "8000"])
    documented("docker run -p 80:8000 o/shop --store /data\n", Dockerfile='FROM debian\nENTRYPOINT ["/shop"]\n').reports("a volume")


def a_process_gets_the_keys_of_the_documented_image() -> None:
    equal(env(Project({**GO, "README.md": "docker run -e JWT_SECRET=x o/shop\n"}))["JWT_SECRET"], "secret:shop/jwt-secret")


def a_key_has_the_documented_form() -> None:
    project = documented("", **{".env.example": "# Run: openssl rand -base64 24\nVAULT_KEY=\nMAPS_KEY=\n"
                                "# exactly 32 characters\nENCRYPTION_KEY=\nDATA_ENCRYPTION_SECRET=\n"})
    project.reports("VAULT_KEY: openssl rand -base64 24 |", "ENCRYPTION_KEY: openssl rand -hex 16 |", '"env": MAPS_KEY\n')
    check("generate_secrets: [shop/data-encryption-secret]" in project.text, project.text)


def a_table_and_compose_say_what_is_required() -> None:
    project = documented("| Name | Required | Use |\n|---|---|---|\n| `SHOP_OWNER` | Yes | Owner |\n| `SHOP_COLOR` | No | Color |\n"
                         "| `SHOP_RELAY` | Yes | Only if mail is on |\n")
    equal(env(project), {"SHOP_OWNER": "secret:shop/shop-owner"})
    project = documented("", **{"compose.yaml": "services: {shop: {build: ., environment: ['OWNER=${OWNER:?}', 'COLOR=${COLOR}']}}"})
    equal(env(project), {"OWNER": "secret:shop/owner"})


def the_first_login_is_required_even_in_a_comment() -> None:
    project = documented("", **{".env.example": "# SHOP_INITIAL_ADMIN_EMAIL=a@b.c\n# SHOP_INITIAL_ADMIN_PASSWORD=x\n"})
    equal(set(env(project)), {"SHOP_INITIAL_ADMIN_EMAIL", "SHOP_INITIAL_ADMIN_PASSWORD"})
    equal(env(documented("OTHER_INITIAL_ADMIN_PASSWORD=x\n")), {})


def any_document_may_name_the_address() -> None:
    equal(env(documented("| `SHOP_BASE_URL` | The address | `http://localhost:8000` |\n")), {"SHOP_BASE_URL": ADDRESS})
    equal(env(documented("", **{".github/workflows/test.yml": "env:\n  SHOP_PUBLICURL: http://127.0.0.1:1\n"})), {"SHOP_PUBLICURL": ADDRESS})
    equal(env(documented("", **{".env.example": "APP_URL=https://your-own-shop.net\n"})), {"APP_URL": ADDRESS})


def a_commented_path_into_a_volume_is_set() -> None:
    project = documented("", **{"Dockerfile": DOCKERFILE + "VOLUME /store\n", ".env.example": "# DB_FILE=/store/a.db\n# DATA_LOG=/other\n"})
    equal(env(project), {"DB_FILE": "/store/a.db"})


def a_health_check_that_cannot_pass_is_replaced() -> None:
    probe = "HEALTHCHECK CMD curl -f http://localhost:8000/up\n"
    service = Project({"Dockerfile": DOCKERFILE + probe}).services["shop"]
    equal((service["container"]["healthcheck"], service["health"]["ready"]["get"]), (False, "/up"))
    check("healthcheck" not in Project({"Dockerfile": DOCKERFILE + "RUN apt-get install curl\n" + probe}).text, "curl is installed")
    project = Project({**GO, "health.go": "package main\nvar target = cfg.PublicURL\n", "Dockerfile": DOCKERFILE + "HEALTHCHECK CMD shop check\n"})
    project.reports("it may request the public address")


def the_copy_of_a_sample_gets_its_values() -> None:
    project = Project({"package.json": '{"scripts": {"start": "node a.js"}, "dependencies": {"express": "5", "mongoose": "8"}}',
                       "a.js": 'read("config.toml")\n', ".gitignore": "config.toml\n",
                       "config.example.toml": 'domain = "localhost:3000"\nstore = "mongodb://localhost/a"\n'})
    project.reports("In config.toml, set domain to shop.example.com; store to mongodb://app:PASSWORD@mongo:27017/app")
    project = Project({"Dockerfile": DOCKERFILE + "ENV SETUP=/config/shop.cfg\nVOLUME /config\n", "contrib/shop.sample.cfg": "a = b\n"})
    project.reports("Copy contrib/shop.sample.cfg to volume-settings/shop.cfg")


def a_client_without_a_host_variable_gets_the_new_login() -> None:
    login = "{POSTGRES_USER: old, POSTGRES_PASSWORD: old}"
    project = Project({"Dockerfile": DOCKERFILE, **GO, "db.go": 'package main\nvar url = os.Getenv("DATABASE_URL")\n', "compose.yaml":
                       f"services:\n  shop: {{build: ., environment: {login}, depends_on: [db]}}\n  db: {{image: postgres, environment: {login}}}\n"})
    equal(env(project)["POSTGRES_PASSWORD"], "secret:db-password")


def the_usable_dockerfile_is_chosen() -> None:
    project = Project({**GO, "Dockerfile": "FROM golang\nRUN true\n", "deploy/source.Dockerfile": DOCKERFILE})
    equal(project.services["shop"]["build"]["file"], "deploy/source.Dockerfile")
    Project({**spring("", "<artifactId>spring-boot-starter-web</artifactId>"),
             "Dockerfile": 'FROM java:8\nCOPY target/a.jar /\nCMD ["java", "-jar", "/a.jar"]\n'}).reports("no longer maintained")
    Project({**{f"server/{name}": text for name, text in GO.items()},
             "Dockerfile": 'FROM alpine\nCOPY out/shop-${TARGETARCH} /shop\nCMD ["/shop"]\n'}).reports("a release tool builds")


def a_copied_binary_with_cgo_is_static() -> None:
    project = Project({**GO, "go.mod": "module shop\nrequire github.com/mattn/go-sqlite3 v1.14.0\n",
                       "Dockerfile": 'FROM scratch\nCOPY shop /shop\nCMD ["/shop"]\n'})
    check("-extldflags=-static" in project.text, project.text)


def the_make_targets_of_a_release_tool_are_run() -> None:
    project = Project({**GO, "Dockerfile": 'FROM scratch\nCOPY shop /shop\nCMD ["/shop"]\n', ".goreleaser.yml":
                       "before:\n  hooks:\n    - make pages\nbuilds:\n  - hooks:\n      post: make pack OUT={{ .Path }}\n"})
    check(-1 < project.text.find("make pages") < project.text.find("go build") < project.text.find("make pack OUT=shop"), project.text)
    project.reports("make pages; make pack OUT=shop")


def the_only_dockerfile_of_a_workspace_is_used() -> None:
    project = Project({"package.json": '{"workspaces": ["api", "web"]}', "Dockerfile": DOCKERFILE, "web/index.html": "",
                       "api/package.json": '{"scripts": {"start": "node a.js"}, "dependencies": {"express": "5"}}', "api/a.js": "app.listen(1)",
                       "web/package.json": '{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "7"}}'})
    equal([service["build"]["context"] for service in project.services.values()], ["."])


def a_directory_that_the_local_env_file_mounts_is_named() -> None:
    project = documented("", **{".env": "STORE=./kept\n", "compose.yaml": "services: {shop: {build: ., volumes: ['${STORE:-./data}:/data']}}"})
    project.reports("STORE in .env mounts ./kept at /data, but shop ", "seed: {shop-data: ./kept}")
    check("may need" not in project.report, project.report)


def the_published_images_of_folders_are_built() -> None:
    project = Project({"api/Dockerfile": DOCKERFILE, **{f"api/{name}": text for name, text in GO.items()},
                       "web/Dockerfile": "FROM nginx\nCOPY web/ /site\n", "compose.yaml": """services:
  api: {image: "o/shop-api:1", ports: ["8000:8000"]}
  web: {image: o/shop/web, ports: ["80:80"], environment: [API_URL=http://localhost:8000]}
"""})
    equal((project.services["api"]["build"]["context"], project.services["web"]["build"]["file"]), ("api", "web/Dockerfile"))
    project.reports("API_URL of web is http://localhost:8000, which a browser cannot reach")


def a_database_outside_of_the_compose_file_is_added() -> None:
    project = documented("", **{"compose.yaml": "services: {shop: {build: ., environment: ['LINK=postgres://a:b@your-server/c']}}"})
    check(f"postgres://{POSTGRES_LOGIN}" in project.text, project.text)
    project.reports("flotilla add postgres")


def a_password_that_must_be_a_hash_is_named() -> None:
    documented("docker run -e ADMIN_PASSWORD='$2b$10$abc' o/shop\n").reports("ADMIN_PASSWORD requires a bcrypt hash")


def an_image_may_have_the_project_as_its_owner() -> None:
    documented(f"docker run -e CRYPT_KEY={'k' * 32} shop/backend\n").reports("CRYPT_KEY: openssl rand -hex 16 |")


def a_default_that_listens_on_loopback_is_named() -> None:
    documented("", **GO, **{"a.go": 'package main\nvar listenOn = "127.0.0.1:8000"\n'}).reports('with ":8000"')


def a_published_image_gets_the_key_that_it_shares() -> None:
    for value in "published", "'${KEY}'":
        project = composed(f"  shop: {{build: ., ports: [8000], environment: {{JWT_SECRET: {value}}}}}\n"
                           f"  rest: {{image: o/rest, environment: {{REST_KEY: {value}, OTHER_KEY: '${{OTHER}}'}}}}\n")
        equal(project.services["rest"]["env"], {"REST_KEY": env(project)["JWT_SECRET"], "OTHER_KEY": "secret:shop/other-key"})
    project = composed("  shop: {build: ., ports: [8000], environment: {JWT_SECRET: changeme, STORE_KEY: changeme}}\n"
                       "  rest: {image: o/rest, environment: {REST_KEY: changeme}}\n")
    equal(project.services["rest"]["env"], {"REST_KEY": "changeme"})
    project.reports("has REST_KEY of rest")


def only_the_unknown_parts_of_options_are_secrets() -> None:
    project = composed("  shop: {build: ., environment: {OPTIONS: '--url=http://a --password=${PW}', MORE: '--password=published --a=${A}'}}")
    equal(env(project)["OPTIONS"], "--url=http://a --password=${secret:shop/pw}")
    project.reports("flotilla secret set shop/pw")
    check("published" not in project.text, project.text)


def the_env_file_beside_a_compose_file_gives_a_port() -> None:
    project = documented("", **{"docker/.env": "WEB=8123\n", "docker/compose.yaml":
                                "services: {shop: {build: .., ports: ['80:${WEB}']}, rest: {image: o/rest}}"})
    check("port: 8123" in project.text, project.text)


def a_variable_that_compose_may_leave_empty_is_not_required() -> None:
    project = composed("  shop: {build: ., environment: [REDIS_URL, 'BOTH=${A}${B}']}")
    equal(env(project), {})
    project.reports("if the service needs Redis")


def a_remote_database_is_not_replaced() -> None:
    project = composed("  shop: {build: ., environment: ['LINK=postgres://a:b@sql.corp.test/c']}")
    equal(env(project), {"LINK": "secret:shop/link"})


def the_report_has_no_needless_lines() -> None:
    project = composed("  shop: {build: ., env_file: .env, volumes: ['a:/a']}\nvolumes: {a: {driver: local}}", **{".env": "A=b\n"})
    check("driver" not in project.report and project.report.count(".env") == 1, project.report)


def an_argument_that_may_turn_off_a_login_is_not_copied() -> None:
    project = documented("docker run -p 80:8000 o/shop --no-login\n", Dockerfile='FROM debian\nENTRYPOINT ["/shop"]\n')
    check("--no-login" not in project.text and "--no-login" in project.report, project.text)


def an_old_java_image_with_more_than_the_jar_is_used() -> None:
    for line in "VOLUME /data", "RUN apt-get install ffmpeg", "ENV STORE=/data":
        project = Project({**spring("", "<artifactId>spring-boot-starter-web</artifactId>"),
                           "Dockerfile": f'FROM openjdk:17\n{line}\nCOPY target/a.jar /\nCMD ["java", "-jar", "/a.jar"]\n'})
        check("build" in project.services["shop"], line)


def an_image_keeps_a_directory_whose_name_begins_with_log() -> None:
    project = Project({**spring("shop.logo-dir=/var/logos", "<artifactId>spring-boot-starter-web</artifactId>"), "Dockerfile": DOCKERFILE})
    equal(project.services["shop"].get("volumes"), ["shop-data:/var/logos"])


def the_dockerfile_of_a_task_is_not_used() -> None:
    for name, command in ("Dockerfile.celery", "run"), ("Dockerfile.queue", "celery worker"):
        project = Project({**GO, "Dockerfile": "FROM golang\nRUN true\n", name: f"FROM debian\nCOPY . .\nCMD {command}\n"})
        check(name not in project.text, project.text)


def a_hook_that_publishes_is_not_run() -> None:
    project = Project({**GO, "Dockerfile": 'FROM scratch\nCOPY shop /shop\nCMD ["/shop"]\n',
                       ".goreleaser.yml": "builds:\n  - hooks:\n      post: make publish\n"})
    check("make publish" not in project.text and '"hooks"' in project.report, project.text)


def a_command_creates_only_the_key_beside_it() -> None:
    project = documented("Get MAPS_KEY from the provider. Create VAULT_KEY with `openssl rand -hex 32`.\n",
                         **{".env.example": "MAPS_KEY=\nVAULT_KEY=\n"})
    equal(set(env(project)), {"VAULT_KEY"})


def a_key_that_is_used_as_bytes_has_32_characters() -> None:
    Project({"package.json": '{"scripts": {"start": "node a.js"}, "dependencies": {"express": "5"}}', ".env.example": "ENCRYPTION_KEY=\n",
             "a.js": "cipher(Buffer.from(process.env.ENCRYPTION_KEY))\n"}).reports("ENCRYPTION_KEY: openssl rand -hex 16 |")


def a_required_address_may_be_that_of_another_server() -> None:
    for space in " ", "\u00a0":
        table = "| Name | Required |\n|---|---|\n| BASE_URL | yes |\n".replace(" ", space)
        project = documented(table, **GO, **{"a.go": 'package main\nvar rates = os.Getenv("BASE_URL")\n'})
        equal(env(project).get("BASE_URL"), "secret:shop/base-url")


def an_internal_server_is_the_last_to_get_the_route() -> None:
    for public, private in ("demo", "admin"), ("dev", "admin"), ("dev-gateway", "dev-admin"), ("sample-web", "sample-admin"):
        services = Project({f"{folder}/{name}": text for folder in (public, private) for name, text in GO.items()}).services
        equal([name for name, service in services.items() if service.get("route")], [public])


def a_service_that_downloads_a_release_is_an_example() -> None:
    project = composed("""  sql: {image: "postgres:16"}
  web:
    image: debian
    command: sh -c "wget https://example.com/shop-amd64 && ./shop-amd64"
    ports: ["80:8000"]
    environment: {SHOPDB: host=sql user=a password=b dbname=c sslmode=require, SHOPDBTYPE: postgresql, SHOPSALT: abc}
""", **{"package.json": '{"dependencies": {"pg": "8"}}', "help.js": 'const sample = "postgres://a:b@localhost/c";\n'})
    check(env(project)["SHOPDB"].endswith("password=${secret:db-password} dbname=app sslmode=disable"), project.text)
    equal([env(project).get(name) for name in ("SHOPDBTYPE", "SHOPSALT")], ["postgresql", "secret:shop/shopsalt"])
    check("DATABASE_URL" not in project.text, project.text)


def an_address_that_is_no_url_gets_a_database() -> None:
    project = documented("docker run -e 'LINK=a:b@tcp(sql:3306)/c' o/shop\n")
    equal(env(project)["LINK"], "app:${secret:db-password}@tcp(db:3306)/app")


def only_the_settings_for_the_first_start_are_copied() -> None:
    sample = "services: {a: {image: o/shop, environment: [AUTO_MIGRATE=1, DEBUG=1, USER_AUTO_CREATE=1, AUTH=none]}}"
    project = documented("docker run -v d:/data -e STORAGE_DRIVER=fs o/shop\n", **{"examples/compose.yaml": sample})
    equal({name: str(value) for name, value in env(project).items()}, {"STORAGE_DRIVER": "fs", "AUTO_MIGRATE": "1"})


def a_local_store_needs_a_volume_and_replaces_no_server() -> None:
    command, driver = "docker run %s -e DB_TYPE=sqlite -e STORAGE_TYPE=local o/shop\n", {"package.json": '{"dependencies": {"pg": "8"}}'}
    equal(set(env(documented(command % "--rm"))), set())
    equal(set(env(documented(command % "-v d:/data"))), {"DB_TYPE", "STORAGE_TYPE"})
    equal(set(env(documented(command % "-v d:/data", **driver))), {"DATABASE_URL", "STORAGE_TYPE"})


def a_switch_with_another_word_is_not_copied() -> None:
    names = ["SHOP_DB_AUTO_MIGRATE", "SHOP_DROP_AND_CREATE_DB", "WIPE_AND_INIT_DB", "ROLLBACK_MIGRATIONS", "ALLOW_INSECURE_DEFAULTS", "SAML_AUTO_CREATE",
             "PROXY_HEADER_AUTO_CREATE"]
    equal(list(env(documented(f"docker run {' '.join(f'-e {name}=1' for name in names)} o/shop\n"))), names[:1])


def the_new_mysql_server_needs_no_tls() -> None:
    equal(env(documented("docker run -e 'LINK=a:b@tcp(sql:3306)/c?tls=true' o/shop\n"))["LINK"], "app:${secret:db-password}@tcp(db:3306)/app?tls=false")


def a_key_that_the_main_function_checks_is_required() -> None:
    code = "function main() {\n  if (!process.env.OPENAI_API_KEY) throw 1;\n}\n"
    files = {"package.json": '{"scripts": {"start": "node a.js"}}', "a.js": code}
    documented("You must set OPENAI_API_KEY.\n", **files).reports("required variable OPENAI_API_KEY")


def the_first_account_of_an_example_is_required() -> None:
    documented("docker run -e CREATE_ADMIN=a@b.org:c o/shop\n").reports("required variable CREATE_ADMIN", "EMAIL:PASSWORD")
    composed("  shop: {build: ., environment: [SHOP_SUPERUSER_PASSWORD=]}\n").reports("required variable SHOP_SUPERUSER_PASSWORD")


def a_local_domain_becomes_the_public_one() -> None:
    equal(env(composed("  shop: {build: ., environment: [APP_DOMAIN=.localhost]}\n")), {"APP_DOMAIN": "shop.example.com"})


def comments_say_what_is_required() -> None:
    project = documented("| Name | Use |\n|---|---|\n| `SHOP_A`, `SHOP_B` | Required. Two names |\n", **{
        "package.json": '{"scripts": {"start": "node a.js"}}',
        "a.js": "f(process.env.OWNER, process.env.RELAY);\nfunction g() {\n  if (!process.env.MAP_ID) throw 1;\n}\n",
        ".env.example": "# The owner (required)\nOWNER=\n# Required for mail\nRELAY=\n# Optional\nMAP_ID=\n"
                        "PASSJWT= # secrets.token_hex(32)\n"})
    equal(set(env(project)), {"SHOP_A", "SHOP_B", "OWNER", "PASSJWT"})


def a_switch_for_https_is_turned_on() -> None:
    project = composed("  shop: {build: ., environment: [PROD=false, COOKIE_SECURE=false, TLS=false]}\n",
                       **{"README.md": "PROD is true behind HTTPS.\nTLS is true for HTTPS.\n"})
    equal([str(env(project)[name]).lower() for name in ("PROD", "COOKIE_SECURE", "TLS")], ["true", "false", "false"])
    project.reports("COOKIE_SECURE of shop is false")


if __name__ == "__main__":
    with HOME:
        sys.exit(run_cases([
            the_database_of_every_example_is_added,
            the_first_complete_example_counts,
            plain_arguments_are_copied,
            a_process_gets_the_keys_of_the_documented_image,
            a_key_has_the_documented_form,
            a_table_and_compose_say_what_is_required,
            the_first_login_is_required_even_in_a_comment,
            any_document_may_name_the_address,
            a_commented_path_into_a_volume_is_set,
            a_health_check_that_cannot_pass_is_replaced,
            the_copy_of_a_sample_gets_its_values,
            a_client_without_a_host_variable_gets_the_new_login,
            the_usable_dockerfile_is_chosen,
            the_make_targets_of_a_release_tool_are_run,
            the_only_dockerfile_of_a_workspace_is_used,
            a_directory_that_the_local_env_file_mounts_is_named,
            the_published_images_of_folders_are_built,
            a_database_outside_of_the_compose_file_is_added,
            a_password_that_must_be_a_hash_is_named,
            an_image_may_have_the_project_as_its_owner,
            a_default_that_listens_on_loopback_is_named,
            a_published_image_gets_the_key_that_it_shares,
            only_the_unknown_parts_of_options_are_secrets,
            the_env_file_beside_a_compose_file_gives_a_port,
            a_variable_that_compose_may_leave_empty_is_not_required,
            a_remote_database_is_not_replaced,
            the_report_has_no_needless_lines,
            an_argument_that_may_turn_off_a_login_is_not_copied,
            an_old_java_image_with_more_than_the_jar_is_used,
            the_dockerfile_of_a_task_is_not_used,
            a_hook_that_publishes_is_not_run,
            an_image_keeps_a_directory_whose_name_begins_with_log,
            a_command_creates_only_the_key_beside_it,
            a_key_that_is_used_as_bytes_has_32_characters,
            a_required_address_may_be_that_of_another_server,
            an_internal_server_is_the_last_to_get_the_route,
            a_copied_binary_with_cgo_is_static,
            a_service_that_downloads_a_release_is_an_example,
            an_address_that_is_no_url_gets_a_database,
            only_the_settings_for_the_first_start_are_copied,
            a_local_store_needs_a_volume_and_replaces_no_server,
            a_switch_with_another_word_is_not_copied,
            the_new_mysql_server_needs_no_tls,
            a_key_that_the_main_function_checks_is_required,
            the_first_account_of_an_example_is_required,
            a_local_domain_becomes_the_public_one,
            comments_say_what_is_required,
            a_switch_for_https_is_turned_on]))
