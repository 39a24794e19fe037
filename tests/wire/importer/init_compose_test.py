#!/usr/bin/env python3
"""How flotilla init finds and adapts Compose files and Dockerfiles as projects publish them. init_compose_test.py PROGRAM."""

import sys

from init_declarations_test import DOCKERFILE, FLASK, HOME, POSTGRES_LOGIN, Project, check, equal, run_cases, spring

ADDRESS = "https://shop.example.com"
POSTGRES = "  postgres: {image: 'postgres:16', environment: [POSTGRES_PASSWORD=published]}\n"


def with_compose(web: str, others: str = "", **files: str) -> Project:
    return Project({"Dockerfile": DOCKERFILE, "compose.yaml": f"services:\n  web: {{build: ., ports: ['80:8000'], {web}}}\n{others}", **files})


def a_context_may_end_with_a_slash() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": "services: {web: {build: {context: ./}, environment: [COLOR=red]}}"})
    equal(project.services["shop"]["env"], {"COLOR": "red"})


def a_sample_or_a_file_in_a_folder_is_followed() -> None:
    for path, context in ("docker-compose.yml.example", "."), ("compose.example.yaml", "."), ("docker/production/compose.yml", "../.."):
        project = Project({"Dockerfile": DOCKERFILE, path: f"""services:
  web: {{build: {context}, ports: ['80:8000'], volumes: ['<your folder>/data:/data'], environment: ['DSN=postgres://a:b@postgres/c']}}
{POSTGRES}"""})
        equal(project.services["shop"]["env"]["DSN"], f"postgres://{POSTGRES_LOGIN}")
        check(":/data" in project.text and "<" not in project.text, project.text)


def a_file_in_a_folder_that_cannot_be_followed_changes_nothing() -> None:
    for keys in "ports: ['80:80'], privileged: true", "ports: ['80:80'], volumes: ['..:/app']", "ports: ['127.0.0.1:80:80']":
        project = Project({"Dockerfile": DOCKERFILE, "docker/compose.yaml": f"services:\n  web: {{build: .., {keys}}}\n{POSTGRES}"})
        equal(list(project.services), ["shop"])
        project.reports("docker/compose.yaml is not used")


def keys_for_the_host_do_not_reject_the_application() -> None:
    project = with_compose("network_mode: host, post_start: [{command: 'true'}], volumes: ['data:/data', '/opt/shop/key.p12:/key.p12:ro']",
                           "volumes: {data: {driver: local, driver_opts: {type: none, o: bind, device: ./data}}}")
    project.reports("in the host's network", '"post_start" of', "mounts the file /opt/shop/key.p12")
    check("shop-data:/data" in project.text, project.text)


def an_unconfined_profile_is_left_out() -> None:
    project = with_compose("security_opt: ['seccomp:unconfined', 'no-new-privileges:true']")
    project.reports('"seccomp:unconfined" of')
    check("no_new_privileges: false" not in project.text, project.text)


def a_volume_for_static_files_is_not_offered_for_data() -> None:
    project = Project({"Dockerfile": DOCKERFILE + "VOLUME /opt/static /opt/config\nCMD serve /opt/config/shop.ini\n", "shop.sample.ini": "port = 80\n"})
    project.reports("keep its data in /opt/config\n")


def a_health_check_does_not_call_the_service_by_its_name() -> None:
    project = with_compose("container_name: site, healthcheck: {test: [CMD, curl, 'http://site:8000/', 'http://web:8000', 'http://website/', 'a://web:pw@b']}")
    check("curl, http://localhost:8000/, http://localhost:8000, http://website/" in project.text and "web:pw@b" in project.text, project.text)


def only_the_own_address_becomes_the_public_one() -> None:
    others = {"OLLAMA_BASE_URL": "http://localhost:11434", "MAPS_URL": "https://maps.example.com", "URL": "https://domaintools.com"}
    variables = {"SHOP_BASE_URL": "https://docs.example.com", "ORIGIN": "", "BASE_URL": "", "OPENAI_BASE_URL": "", **others}
    equal(with_compose(f"environment: {variables}").services["shop"]["env"], {"SHOP_BASE_URL": ADDRESS, "ORIGIN": ADDRESS, **others})


def a_service_behind_a_proxy_gets_the_public_address() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "compose.yaml": """services:
  app: {build: ., environment: ['APP_URL=http://localhost/app']}
  search: {image: acme/search, environment: ['BASE_URL=http://localhost:7700']}
  nginx: {image: nginx, ports: ['80:80']}"""})
    equal(project.services["app"]["env"], {"APP_URL": f"{ADDRESS}/app"})
    equal(project.services["search"]["env"], {"BASE_URL": "http://localhost:7700"})


def every_login_in_a_shared_env_file_is_that_of_the_database() -> None:
    example = "POSTGRES_PASSWORD=published\nDB_PASSWORD=published\nPOSTGRES_PRISMA_URL=postgresql://a:published@localhost\n"
    project = with_compose("env_file: [.env], depends_on: [postgres]", POSTGRES, **{".env.docker.example": example})
    env = project.services["shop"]["env"]
    equal([env["POSTGRES_PASSWORD"], env["DB_PASSWORD"]], ["secret:db-password"] * 2)
    equal(env["POSTGRES_PRISMA_URL"], f"postgresql://{POSTGRES_LOGIN}")


def the_login_of_another_server_is_not_that_of_the_database() -> None:
    example = "DATABASE_URL=postgres://a:published@postgres/c\nDATABASE_URL_TEST=postgres://a:b@localhost/d\nDB_SERVER=erp.test\nDB_PASSWORD=x\n"
    project = with_compose("env_file: [.env], environment: [MYSQL_PASSWORD=x]", POSTGRES, **{".env.example": example})
    env = project.services["shop"]["env"]
    check("database: postgres:16" in project.text and "secret:db-password" not in (env["DB_PASSWORD"], env["MYSQL_PASSWORD"]), project.text)
    with_compose("env_file: [.env], depends_on: [postgres]", POSTGRES, **{".env.example": "POSTGRES_PASSWORD=x"}).reports("DATABASE_URL")


def a_server_variable_gets_a_url_if_the_repository_gives_it_one() -> None:
    files = {"Dockerfile": DOCKERFILE, "requirements.txt": "flask\npsycopg2\n", "test.env": "SHOP_DB_SERVER=postgres://a@localhost/b\n",
             "app.py": FLASK + "os.getenv('SHOP_DB_SERVER')\nos.getenv('SHOP_DB_PASSWORD')\n"}
    check("SHOP_DB_SERVER: 'postgresql://app" in Project(files).text, "it is a URL")
    check("SHOP_DB_SERVER: db" in Project({**files, "test.env": ""}).text, "it is a host")


def every_ignore_file_keeps_the_service_file_out() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "Dockerfile.dockerignore": "node_modules\n"})
    check("flotilla.yaml" in (project.root / "Dockerfile.dockerignore").read_text().splitlines(), "the builder reads only this file")


def the_settings_beside_a_whole_address_are_the_applications_own() -> None:
    own = {"SHOP_PORT": "7070", "SHOP_NAME": "Corner shop", "SHOP_USER": "owner"}
    env = with_compose(f"environment: { {'SHOP_POSTGRES': 'postgres://a:published@postgres/c', **own} }", POSTGRES).services["shop"]["env"]
    equal({name: env[name] for name in own}, own)
    env = with_compose("environment: {SHOP_DBHOST: postgres, SHOP_DBPASS: published, SHOP_PORT: 8000}", POSTGRES).services["shop"]["env"]
    equal([env["SHOP_DBPASS"], env["SHOP_PORT"]], ["secret:db-password", "8000"])


def only_the_front_end_that_writes_an_embedded_directory_is_embedded() -> None:
    site = '{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "5"}}'
    project = Project({"go.mod": "module shop\n", "main.go": "package main\n//go:embed pages/dist\nfunc main() {}\n", "web/package.json": site,
                       "web/index.html": "", "web/vite.config.js": "export default {build: {outDir: '../pages/dist'}}",
                       "hub/package.json": site, "hub/index.html": ""})
    check("cd web &&" in project.text and "cp -R" not in project.text, project.text)


def the_keys_of_a_server_in_a_folder_are_replaced() -> None:
    code = FLASK + "import os\na = os.getenv('SECRET_KEY')\nb = os.getenv('FERNET_KEY')\nc = os.getenv('DJANGO_ADMIN_PASSWORD', 'admin')\n"
    project = with_compose("restart: always", **{"backend/app.py": code, "backend/requirements.txt": "flask"})
    equal(sorted(project.services["shop"]["env"]), ["DJANGO_ADMIN_PASSWORD", "FERNET_KEY", "SECRET_KEY"])
    project.reports("openssl rand -base64 32 | tr +/ -_", "Set the required variable DJANGO_ADMIN_PASSWORD")


def the_guide_for_hosting_gives_the_port_and_the_volume() -> None:
    project = Project({"Dockerfile": DOCKERFILE.replace("8000", "2222 8000"),
                       "docs/self-hosting.md": "docker run -p 2222:2222 -p 80:8000 -e SHOP_PORT=8000 -v data:/store owner/shop"})
    check("port: 8000" in project.text and "SHOP_PORT: 8000" in project.text and ":/store" in project.text, project.text)


def the_code_suggests_variables_only_if_nothing_declares_them() -> None:
    files = {"package.json": '{"scripts": {"start": "node a.js"}}', "a.js": "f(process.env.BENCHMARK_FILE, process.env.API_TOKEN)"}
    Project(files).reports("BENCHMARK_FILE")
    with_compose("restart: always", **files).reports('under "env": API_TOKEN\n')


def what_a_build_lacks_is_built_or_named() -> None:
    project = Project({"Dockerfile": "FROM jetty\nADD web/target/web-*.war /app.war\nEXPOSE 8080\n", "web/pom.xml": "<project/>",
                       "pom.xml": "<project><modules><module>web</module></modules></project>"})
    check("-DskipTests package" in project.text, project.text)
    Project({"Dockerfile": DOCKERFILE + "COPY ./.git ./.git\n"}).reports('remove the line ".git"')
    Project({"Dockerfile": "FROM debian\nRUN wget https://github.com/a/shop/releases/download/v1/shop\nEXPOSE 80\n"}).reports("downloads the program")
    check("Git" not in Project({"Dockerfile": DOCKERFILE + "COPY .gitignore .\n"}).report, "that file is no history")


def an_image_of_php_without_the_code_is_not_used() -> None:
    check("php.dockerfile" in Project({"Dockerfile": "FROM php:8-apache\nWORKDIR /var/www/html\n", "index.php": ""}).text, "the preset")


def a_dockerfile_in_a_folder_decides_among_the_members_of_a_workspace() -> None:
    member = '{"scripts": {"start": "node a.js"}}'
    project = Project({"package.json": '{"workspaces": ["apps/*"]}', "apps/one/package.json": member, "apps/two/package.json": member,
                       "docker/Dockerfile": DOCKERFILE})
    check(list(project.services) == ["shop"] and "docker/Dockerfile" in project.text, project.text)


def the_replacement_of_a_key_in_an_image_needs_no_variable_during_the_build() -> None:
    project = Project({"Dockerfile": DOCKERFILE, "requirements.txt": "flask", "app.py": FLASK + "app.config['SECRET_KEY'] = 'published'\n"})
    project.reports('(os.getenv("SECRET_KEY") or os.urandom(32).hex())')


def servers_that_production_does_not_use_are_left_out() -> None:
    project = with_compose("restart: always", "  proxy: {image: nginx, ports: ['443:443'], volumes: ['./tests/a.key:/a.key']}", **{"tests/a.key": ""})
    equal(list(project.services), ["shop"])
    check("RabbitMQ" not in Project({"requirements.txt": "flask\namqp\ncelery\nredis\n", "app.py": FLASK}).report, "Celery uses Redis")


def the_key_of_a_lambda_for_spring_security_is_named() -> None:
    Project({**spring(""), "src/main/java/Login.java": 'http.rememberMe(it -> it\n.key("published"));'}).reports("Login.java:2", "forge")


def the_settings_of_gunicorn_give_the_port() -> None:
    project = Project({"Dockerfile": 'FROM python\nCOPY . .\nCMD ["gunicorn", "app:app"]\n', "app.py": FLASK, "requirements.txt": "flask",
                       "gunicorn.conf.py": 'bind = "[::]:8001"\n', "pytest.ini": "env =\n  PORT = 4242\n  SECRET_KEY = abcdef\n"})
    check("port: 8001" in project.text and "pytest.ini" not in project.report, project.text + project.report)


def text_around_a_key_is_no_key() -> None:
    project = Project({"index.php": '<?php print "?secret=".$secret."&a=b";', "log.php": '<?php f(["secret" => "[REDACTED]"]);',
                       "texts.php": '<?php f(["secret" => "Given to you by $name"]);\nf(["header_secret" => "Content-Secret"]);',
                       "made.go": '// Code generated by a tool. DO NOT EDIT.\nvar names = map[string]string{"APP_JWT_KEY": "jwt_key"}',
                       "terms.php": '<?php f(["cipherKey" => "sec:cipherKey"]);',
                       "names.php": '<?php f([\n"bank_secretId" => "bank_secretId",\n"bank_secretKey" => "bank_secretKey"]);'})
    check("forge" not in project.report, project.report)


if __name__ == "__main__":
    with HOME:
        sys.exit(run_cases([
            a_context_may_end_with_a_slash, a_sample_or_a_file_in_a_folder_is_followed, a_file_in_a_folder_that_cannot_be_followed_changes_nothing,
            keys_for_the_host_do_not_reject_the_application,
                            an_unconfined_profile_is_left_out, a_volume_for_static_files_is_not_offered_for_data, a_health_check_does_not_call_the_service_by_its_name,
            only_the_own_address_becomes_the_public_one, a_service_behind_a_proxy_gets_the_public_address,
            every_login_in_a_shared_env_file_is_that_of_the_database, the_keys_of_a_server_in_a_folder_are_replaced,
            the_settings_beside_a_whole_address_are_the_applications_own, only_the_front_end_that_writes_an_embedded_directory_is_embedded,
            the_login_of_another_server_is_not_that_of_the_database, every_ignore_file_keeps_the_service_file_out,
            a_server_variable_gets_a_url_if_the_repository_gives_it_one,
            the_replacement_of_a_key_in_an_image_needs_no_variable_during_the_build,
            servers_that_production_does_not_use_are_left_out,
            the_key_of_a_lambda_for_spring_security_is_named, the_settings_of_gunicorn_give_the_port,
            the_guide_for_hosting_gives_the_port_and_the_volume, the_code_suggests_variables_only_if_nothing_declares_them,
            what_a_build_lacks_is_built_or_named, an_image_of_php_without_the_code_is_not_used,
            a_dockerfile_in_a_folder_decides_among_the_members_of_a_workspace, text_around_a_key_is_no_key]))
