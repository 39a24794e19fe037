#!/usr/bin/env python3
"""What flotilla init writes for Java projects, and its support files. init_java_test.py PROGRAM [CASE...]."""

import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import zipfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from presets import write_helpers  # noqa: E402
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
MAIN = {"src/main/java/shop/Main.java": "public static void main(String[] arguments) {}"}
APPLICATION = "src/main/java/App.java"
SETTINGS = "src/main/resources/application.properties"


def pom(*dependencies: str, name: str = "shop", more: str = "") -> str:
    listed = "".join(f"<dependency><artifactId>{each}</artifactId></dependency>" for each in dependencies)
    return f"<project><artifactId>{name}</artifactId><dependencies>{listed}</dependencies>{more}</project>"


SPRING = {"pom.xml": pom("spring-boot-starter-web"), APPLICATION: "@SpringBootApplication"}


def maven_build(services: dict[str, list[str]], libraries: dict[str, list[str]]) -> dict[str, str]:
    modules = services | libraries
    return {"pom.xml": pom(more=f"<modules>{''.join(f'<module>{name}</module>' for name in modules)}</modules>"),
            **{f"{name}/pom.xml": pom(*dependencies, name=name) for name, dependencies in modules.items()},
            **{f"{name}/{APPLICATION}": "@SpringBootApplication" for name in services}}


def write(directory: pathlib.Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def init(files: dict[str, str], code: int = 0) -> tuple[pathlib.Path, str]:
    """Returns the project's directory, and the output of flotilla init."""
    directory = pathlib.Path(tempfile.mkdtemp(dir=HOME)) / "shop"
    write(directory, files)
    done = subprocess.run([PROGRAM, "init"], cwd=directory, capture_output=True, text=True, timeout=60)
    check(done.returncode == code, f"{list(files)}: {done.stdout}{done.stderr}")
    write_helpers(directory)
    return directory, done.stdout + done.stderr


def effective(directory: pathlib.Path) -> Any:
    """Returns the service file with its defaults. The port refuses connections, so the check is local."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        done = shell(directory, f"'{PROGRAM}' deploy --check --json", FLOTILLA_ADDR=f"127.0.0.1:{unused.getsockname()[1]}")
    check(done.returncode == 0, done)
    return json.loads(done.stdout)


def service_file(files: dict[str, str]) -> Any:
    return effective(init(files)[0])


def shell(directory: pathlib.Path, command: str, **env: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["/bin/sh", "-c", command], cwd=directory, capture_output=True, text=True, timeout=60, env={**os.environ, **env})


def fake_jdk(version: int) -> pathlib.Path:
    """Its java prints its version and its arguments, and its jlink copies that program."""
    jdk = pathlib.Path(tempfile.mkdtemp(dir=HOME))
    write(jdk, {"bin/java": f'#!/bin/sh\necho "openjdk full version \\"{version}.0.1\\" $*"\n',
                "bin/jlink": f'#!/bin/sh\nfor output; do :; done\nmkdir -p "$output/bin" && cp {jdk}/bin/java "$output/bin"\n',
                "bin/jar": f'#!/bin/sh\nexec {sys.executable} -m zipfile -e "$2" .\n'})
    for program in (jdk / "bin").iterdir():
        program.chmod(0o755)
    return jdk


def a_service_has_the_dependencies_of_its_shared_modules() -> None:
    service = service_file(maven_build({"orders": ["common"]}, {"common": ["base"], "base": ["spring-cloud-starter-netflix-eureka-client"]}))
    check(service.get("needs") == ["registry:eureka"], service)
    service = service_file({"settings.gradle": "include 'orders', 'libs:common'", f"orders/{APPLICATION}": "@SpringBootApplication",
                            "orders/build.gradle": "implementation project(':libs:common')",
                            "libs/common/build.gradle": "api 'org.springframework.boot:spring-boot-starter-actuator'"})
    check(service["health"]["ready"].get("get") == "/actuator/health/readiness", service)


def a_nacos_client_needs_the_registry() -> None:
    sentinel = "spring.cloud.sentinel.datasource.rules.nacos.server-addr="
    service = service_file({**SPRING, "pom.xml": pom("spring-boot-starter-web", "spring-cloud-starter-alibaba-nacos-config"), SETTINGS: f"{sentinel}old:8848"})
    check(service["needs"] == ["registry:nacos"] and f"-D{sentinel}$NACOS_ADDR" in service["run"], service)
    dubbo = {**SPRING, "pom.xml": pom("spring-boot-starter-web", "dubbo-nacos-spring-boot-starter"), "src/main/java/Tax.java": "@DubboService"}
    service = service_file({**dubbo, SETTINGS: "dubbo.registry.address=nacos://old:8848?password=nacos&namespace=dev"})
    check(service["env"]["DUBBO_REGISTRY_ADDRESS"] == "nacos://${NACOS_ADDR}?namespace=dev", service)
    check(service["ports"] == ["dubbo"] and "-Ddubbo.protocol.port=$PORT_DUBBO" in service["run"], service)
    service = service_file({**dubbo, SETTINGS: "dubbo.registry.address=zookeeper://old:2181"})
    check(service["env"]["DUBBO_REGISTRY_ADDRESS"] == "zookeeper://old:2181", service)
    for files in ({"build.gradle": "implementation 'com.alibaba.nacos:nacos-client:2.5.2'", APPLICATION: "@SpringBootApplication"},
                  {"package.json": '{"scripts": {"start": "node a.js"}, "dependencies": {"nacos": "2"}}', "a.js": ""},
                  {"requirements.txt": "flask\nnacos-sdk-python", "app.py": "app = Flask(__name__)"},
                  {"go.mod": "module shop\nrequire github.com/nacos-group/nacos-sdk-go/v2 v2.3.5", "main.go": "package main\nfunc main() {}"}):
        check(service_file(files).get("needs") == ["registry:nacos"], files)
    check(not service_file({**SPRING, "pom.xml": pom("spring-boot-starter-web", name="nacos-demo")}).get("needs"), "a name is not a dependency")


def a_configuration_server_is_private_and_required() -> None:
    files = maven_build({"settings": ["spring-cloud-config-server"], "edge": ["spring-cloud-starter-gateway", "spring-cloud-starter-config"]}, {})
    files[f"settings/{SETTINGS}"] = "spring.cloud.config.server.git.uri=https://git.example/settings"
    files["settings/src/main/resources/config/edge.yml"] = "routes:\n- predicates:\n  - Path=/api/orders/**\n"
    server, edge = service_file({**files, f"edge/{SETTINGS}": "spring.config.import=optional:configserver:"})["services"].values()
    check(not server.get("route") and edge["private_paths"] == ["/actuator", "/settings", "/api/orders/actuator"], edge)
    check(server["env"].get("SPRING_CLOUD_CONFIG_SERVER_GIT_CLONEONSTART") == edge["env"].get("SPRING_CLOUD_CONFIG_FAILFAST") == "true", edge)
    output = init({**files, f"edge/{SETTINGS}": "spring.config.import=configserver:http://localhost:8888"}, code=1)[1]
    check("configserver:${SETTINGS_URL:" in output, output)


def the_commands_of_a_procfile_find_their_files() -> None:
    procfile = "web: ./mvnw spring-boot:run\nrelease: java -jar target/a.jar migrate\nmail: java -jar target/a.jar mail"
    web, mail = service_file({**SPRING, "Procfile": procfile, SETTINGS: "management.server.port=9000"})["services"].values()
    check(web["run"].endswith("-jar app.jar") and web["release"] == "sh java.sh -jar app.jar migrate", web)
    check(mail["run"].endswith("-jar app.jar mail") and "$PORT" not in mail["run"], mail)
    service = service_file({**SPRING, "Procfile": "web: java -jar target/a.jar\nrelease: java -cp target/classes Migrate"})
    check(service["dir"] == "." and "target" in service["include"] and service["release"].endswith("java.sh -cp target/classes Migrate"), service)
    output = init({**SPRING, "Procfile": "release: ./mvnw flyway:migrate"}, code=1)[1]
    check("runs Maven" in output, output)


def a_project_without_spring_boot_gets_a_command_that_can_work() -> None:
    service = service_file({"pom.xml": pom(), **MAIN})
    check(service["run"].endswith("-cp 'target/classes:target/dependency/*' shop.Main") and " package dependency:copy-dependencies " in service["prepare"][0], service)
    service = service_file({"pom.xml": pom(more="<build>maven-shade-plugin</build>"), **MAIN})
    check(service["run"].endswith("target/*.jar") and "original-*.jar" in service["ignore"], service)
    service = service_file({"build.gradle": "id 'com.gradleup.shadow'", **MAIN})
    check(service["run"].endswith("build/libs/*-all.jar") and service["prepare"][0].endswith(" assemble shadowJar"), service)
    output = init({"build.gradle": "id 'java'", **MAIN}, code=1)[1]
    check("no executable JAR" in output, output)


def a_newer_java_is_supplied_or_reported() -> None:
    directory, output = init({"pom.xml": pom(more="<properties><java.version>77</java.version></properties>"), **MAIN,
                              "target/classes/Main.class": "0123456" + chr(77 + 44)})
    check("JDK 77" in output, output)
    service = effective(directory)
    old = {"PATH": f"{fake_jdk(17)}/bin:{os.environ['PATH']}", "JAVA_HOME": "", "FLOTILLA_RUNTIMES": "java=17", "GRADLE_USER_HOME": str(directory / "gradle")}
    done = shell(directory, service["prepare"][-1], **old)
    check(done.returncode == 1 and "needs Java 77, which a node lacks" in done.stderr, done)
    (directory / "gradle/jdks").mkdir(parents=True)
    (directory / "gradle/jdks/77").symlink_to(fake_jdk(77))
    done = shell(directory, f"{service['prepare'][-1]} && {service['run']}", **old)
    check('"77.0.1"' in done.stdout and "shop.Main" in done.stdout and "target/flotilla" in service["include"], done)


def a_resource_that_is_opened_as_a_file_is_unpacked() -> None:
    directory = init({**SPRING, "src/main/java/Prices.java": 'new ClassPathResource("prices.json").getFile();'})[0]
    service = effective(directory)
    (directory / "target").mkdir()
    with zipfile.ZipFile(directory / "target/shop.jar", "w") as jar:
        jar.writestr("META-INF/MANIFEST.MF", "Main-Class: a.Launcher\r\nStart-Class: App\r\n")
        jar.writestr("org/springframework/boot/loader/prices.json", "")
    jdk = fake_jdk(17)
    done = shell(directory, f"{service['prepare'][-1]} && cd {service['dir']} && ls app && {service['run']}",
                 JAVA_HOME=str(jdk), PATH=f"{jdk}/bin:{os.environ['PATH']}")
    check("META-INF" in done.stdout and done.stdout.endswith("-cp app a.Launcher\n"), done)


def the_production_profile_is_activated() -> None:
    files = {**SPRING, "src/main/resources/application-prod.yml": "shop.key: ${SHOP_KEY}"}
    env = service_file({**files, SETTINGS: "spring.profiles.active=dev"})["env"]
    check(env.get("SPRING_PROFILES_ACTIVE") == "prod" and env.get("SHOP_KEY") == "secret:shop/shop-key", env)
    env = service_file({**files, SETTINGS: "spring.profiles.active=postgres,jpa"})["env"]
    check("SPRING_PROFILES_ACTIVE" not in env, env)


def dependencies_decide_the_port_and_the_probe() -> None:
    service = service_file({**SPRING, "pom.xml": pom("spring-grpc-spring-boot-starter", "spring-boot-starter-actuator")})
    check(service["protocol"] == "h2" and "grpc.server.port=$PORT " in service["run"] and "actuator" not in str(service["health"]), service)
    service = service_file({**SPRING, "pom.xml": pom("grpc-server-spring-boot-starter", "spring-boot-starter-web")})
    check(service["ports"] == ["grpc"] and "grpc.server.port=$PORT_GRPC " in service["run"], service)
    service = service_file({**SPRING, SETTINGS: "server.servlet.context-path=/shop/"})
    check(service["route"] == ["/shop/*"], service)
    service = service_file({"pom.xml": pom("quarkus-smallrye-health")})
    check(service["health"]["ready"].get("get") == "/q/health/ready", service)
    service = service_file({"pom.xml": pom("micronaut-http-server-netty"), **MAIN})
    check("-Dmicronaut.server.host=$HOST -Dmicronaut.server.port=$PORT " in service["run"], service)


def log_files_can_be_written() -> None:
    service = service_file({**SPRING, SETTINGS: "logging.file.name=shop.log",
                            "src/main/resources/logback.xml": "<configuration><file>logs/a.log</file></configuration>"})
    check("-Dlogging.file.name=$STATE_DIRECTORY/" in service["run"] and service.get("writable") == ["logs"], service)
    service = service_file({**SPRING, "src/main/resources/logback.xml": '<configuration><property name="path" value="logs/a" /></configuration>'})
    check(service.get("writable") == ["logs"], service)


def a_wrapper_that_cannot_run_is_not_used() -> None:
    settings = {".mvn/wrapper/maven-wrapper.properties": ""}
    for files, tool in (({"mvnw": "#!/bin/sh\n", **settings}, "sh mvnw "), ({"mvnw": "#!/bin/sh\n"}, "mvn "), ({"mvnw": "#!/bin/sh\r\n", **settings}, "mvn ")):
        check(service_file({**SPRING, **files})["prepare"][0].startswith(tool), files)
    gradle = {"build.gradle": "id 'org.springframework.boot'", APPLICATION: "@SpringBootApplication", "gradlew": ""}
    check(service_file(gradle)["prepare"][0].startswith("gradle "), "gradlew has no JAR")


def a_build_that_init_cannot_start_is_named() -> None:
    for files in ({"build.gradle": "plugins { id 'war' }"}, {"blog/pom.xml": pom(more="<packaging>war</packaging>")}):
        check("a WAR file" in init(files, code=1)[1], files)


def spring_runs_without_its_plugin() -> None:
    manifest = "<build><plugins><plugin><configuration><archive><manifest><mainClass>a.App</mainClass></manifest></archive></configuration></plugin></plugins></build>"
    files = {**SPRING, "pom.xml": pom("spring-boot-starter-web", "mysql-connector-j", more=manifest), "target/classes/a/page.html": "",
             "target/dependency/library.jar": "", SETTINGS: "spring.datasource.url=jdbc:mysql://localhost/a?allowMultiQueries=true"}
    directory, report = init(files)
    service = effective(directory)
    check(service["run"].endswith("-Dserver.port=$PORT -cp 'app:lib/*' a.App") and "copy-dependencies" in service["prepare"][0], service)
    check("allowMultiQueries" in service["env"]["SPRING_DATASOURCE_URL"] and "replace" not in report, report)
    done = shell(directory, service["prepare"][1])
    check(all((directory / service["dir"] / path).exists() for path in ("app/a/page.html", "lib/library.jar")), done)
    service = service_file({**files, "Procfile": 'web: java -cp "release/conf:release/lib/*" a.App'})
    check("-Dserver.port=$PORT -cp" in service["run"] and "release" in service["include"], service)
    check(service_file({**files, "Procfile": "web: java -jar target/shop.jar -start"})["run"].endswith("-jar target/shop.jar -start"), "the Procfile")


def a_shaded_jar_with_a_main_class_needs_no_check() -> None:
    plugin = "<artifactId>maven-shade-plugin</artifactId><transformers><transformer><mainClass>shop.Main</mainClass></transformer></transformers>"
    report = init({**MAIN, "pom.xml": pom(more=f"<build><plugins><plugin>{plugin}</plugin></plugins></build>")})[1]
    check("executable JAR" not in report, report)


def boot(version: str) -> str:
    return f"<parent><artifactId>spring-boot-starter-parent</artifactId><version>{version}</version></parent>"


def what_the_build_requires_is_named() -> None:
    properties = "<properties><java.version>{}</java.version></properties>"
    for version, library, step in (("1.8", "guava", "Install JDK 8 "), ("17", "lombok", "Install JDK 17 "), ("21", "guava", "JDK 21 or later")):
        check(step in init({**SPRING, "pom.xml": pom("spring-boot-starter-web", library, more=properties.format(version))})[1], step)
    check("keep only the last <dependency> for guava" in init({**SPRING, "pom.xml": pom("guava", "spring-boot-starter-web", "guava")})[1], "a duplicate")
    more = boot("3.5.0") + "<profiles><profile><id>production</id></profile></profiles>"
    build = service_file({**SPRING, "pom.xml": pom("spring-boot-starter-web", more=more)})["prepare"][0]
    check(build.endswith(" -Pproduction package spring-boot:repackage"), build)


def an_old_jdk_runs_what_it_has_built() -> None:
    directory, _ = init(SPRING)
    old, new = fake_jdk(8), fake_jdk(25)
    (old / "bin/jlink").unlink()
    write(old, {"bin/java": '#!/bin/sh\necho "openjdk full version \\"1.8.0\\" $*"\n', "jre/bin/java": ""})
    (old / "jre/bin/java").unlink()
    (old / "jre/bin/java").hardlink_to(old / "bin/java")
    write(directory, {"target/shop.jar": "org/springframework/boot/loader", "target/classes/App.class": "00000004", "src/main/webapp/a.jsp": "a"})
    done = shell(directory, "sh .flotilla/prepare.sh target target/classes", JAVA_HOME=str(old))
    check(done.returncode == 0 and (directory / ".flotilla/build/src/main/webapp/a.jsp").exists(), done)
    done = shell(directory / ".flotilla/build", "sh java.sh", PATH=f"{new}/bin:{os.environ['PATH']}", HOME="/volume")
    check(done.stdout == 'openjdk full version "1.8.0" -Duser.home=/volume\n', done)


def own_properties_lead_to_the_servers() -> None:
    settings = "spring.datasource.druid.url=jdbc:mysql://localhost/shop?allowMultiQueries=true&password=x\nserver.ssl.key-store=a.p12\n"
    files = {**SPRING, SETTINGS: settings, "pom.xml": pom("spring-boot-starter-data-redis", "mysql-connector-java", more=boot("2.0.1.RELEASE"))}
    directory, output = init(files)
    written = (directory / "flotilla.yaml").read_text()
    for line in ("SPRING_DATASOURCE_DRUID_URL: 'jdbc:mysql://db:3306/app?allowMultiQueries=true&useSSL=false'", "SERVER_SSL_ENABLED: false",
                 "SPRING_DATASOURCE_DRUID_PASSWORD: secret:db-password", "SPRING_REDIS_PASSWORD: secret:redis-password"):
        check(line in written, written)
    check("flotilla add mariadb" in output, output)


def links_and_cookies_suit_the_public_site() -> None:
    settings = "server.port=9000\nshop.site-url=http://localhost:9000/\nshop.search=http://localhost:9200\nspring.datasource.url=jdbc:p6spy:mysql://a/b"
    files = {**SPRING, SETTINGS: settings, "pom.xml": pom("shiro-spring", "mysql-connector-j", more=boot("2.1.0")),
             "src/main/java/Login.java": f'manager.setCipherKey(Base64.decode("{"a" * 22}=="));'}
    directory = pathlib.Path(tempfile.mkdtemp(dir=HOME))
    write(directory, files)
    output = shell(directory, f"'{PROGRAM}' init --host shop.example.com && cat flotilla.yaml").stdout
    for part in ("SHOP_SITEURL: https://shop.example.com/", "SERVER_USE_FORWARD_HEADERS: true", "jdbc:p6spy:mysql://db:", "Login.java:1, replace"):
        check(part in output and "SHOP_SEARCH" not in output, output)


def directories_of_the_author_are_replaced() -> None:
    logback = '<configuration><appender class="ch.qos.logback.core.FileAppender"><file>/opt/shop.log</file></appender></configuration>'
    service = service_file({**SPRING, SETTINGS: "shop.upload-dir=D:/pictures/\nshop.prefix=/data/\n", "src/main/resources/logback.xml": logback})
    for part in ("mkdir -p data/pictures/ &&", "-Dshop.upload-dir=$PWD/data/pictures/", "-Dlogging.config=logback-console.xml"):
        check(part in service["run"], service)
    check("shop.prefix" not in service["run"] and "shop-data" in str(service["volumes"]), service)
    run = service_file({**SPRING, SETTINGS: "shop.logo-dir=/var/logos\nshop.success-path=/home/index\n"})["run"]
    check("-Dshop.logo-dir=$PWD/data/" in run and "success-path" not in run, run)
    run = service_file({**SPRING, SETTINGS: "shop.dir=${user.home}/a", "src/main/java/Upload.java": "file.transferTo(path);"})["run"]
    check("HOME=$PWD" in run, run)
    service = service_file({**SPRING, "src/main/java/Upload.java": 'file.transferTo(new File(context.getRealPath("/")));'})
    check("mkdir -p public &&" in service["run"], service)


def shared_modules_have_keys_settings_and_tables() -> None:
    files = maven_build({"web": ["spring-boot-starter-web", "core"]}, {"core": ["mysql-connector-j"]})
    files |= {"core/src/main/java/Tokens.java": 'String JWT_SECRET = "published";', f"web/{SETTINGS}": "spring.profiles.active=@profile@",
              "core/src/main/resources/application-prd.properties": "spring.datasource.url=jdbc:mysql://localhost/shop",
              "doc/patch-2024.sql": "CREATE TABLE c (d int);", "doc/shop-v1.sql": "CREATE TABLE a (b int);",
              "doc/shop-v2.sql": "CREATE TABLE shop.a (b int);"}
    directory, output = init(files)
    check("In core/src/main/java/Tokens.java:1, replace" in output and "backups load db doc/shop-v2.sql" in output, output)
    check('remove "shop." before the names of tables' in output, output)
    check("SPRING_PROFILES_ACTIVE: prd" in (directory / "flotilla.yaml").read_text(), output)


def a_word_within_the_name_of_a_directory_does_not_count() -> None:
    directory, output = init({**SPRING, SETTINGS: "shop.security.dir=/var/keys\nshop.log-dir=/var/logs\n"})
    check("-Dshop.security.dir=$PWD/data/" in (directory / "flotilla.yaml").read_text(), output)
    check("shop.log-dir names a directory for logs" in output, output)


def a_second_data_source_is_left_alone() -> None:
    _, output = init({**SPRING, "pom.xml": pom("spring-boot-starter-web", "postgresql", "mysql-connector-j"), SETTINGS:
                      "erp.datasource.url=jdbc:mysql://erp.corp.test/erp\nspring.datasource.url=jdbc:postgresql://localhost/shop\n"})
    check("add postgres" in output and "mysql" not in output, output)


def only_whole_names_of_profiles_are_replaced() -> None:
    for active, expected in ("local,dev", "prod"), ("dev-mysql", None):
        service = service_file({**SPRING, SETTINGS: f"spring.profiles.active={active}", "src/main/resources/application-prod.properties": "a=b"})
        check(service.get("env", {}).get("SPRING_PROFILES_ACTIVE") == expected, service)


def uploads_among_the_pages_of_a_war_file_are_named() -> None:
    _, output = init({"pom.xml": pom(more="<packaging>war</packaging>"), "src/main/webapp/index.jsp": "a",
                      "src/main/java/Upload.java": 'part.write(context.getRealPath("/upload"));'})
    check("stores uploads among its pages" in output, output)


def a_war_file_gets_tomcat() -> None:
    files = {"blog/pom.xml": pom(more="<packaging>war</packaging>"), "blog/src/main/webapp/index.jsp": "a",
             "blog/src/main/java/Upload.java": "new FileOutputStream(path);"}
    service = service_file(files)
    check("webapp-runner:9." in service["prepare"][1] and "keep.sh" in service["run"] and "cd blog && " in service["run"], service)


def quarkus_keeps_its_embedded_database() -> None:
    settings = "%prod.quarkus.datasource.jdbc.url=jdbc:h2:./data/db\n%prod.quarkus.datasource.password=sa"
    service = service_file({"pom.xml": pom("quarkus-jdbc-h2"), SETTINGS: settings})
    check("shop-data" in str(service.get("volumes")) and "QUARKUS_DATASOURCE_PASSWORD" in service["env"], service)


def the_manual_of_a_server_is_not_deployed() -> None:
    manual = json.dumps({"scripts": {"build": "docusaurus build"}, "dependencies": {"@docusaurus/core": "3"}})
    service = service_file({**{f"backend/{name}": text for name, text in SPRING.items()}, "website/package.json": manual})
    check("app.jar" in service.get("run", ""), service)


CASES = [a_service_has_the_dependencies_of_its_shared_modules, a_nacos_client_needs_the_registry, a_configuration_server_is_private_and_required,
         the_commands_of_a_procfile_find_their_files, a_project_without_spring_boot_gets_a_command_that_can_work,
         a_newer_java_is_supplied_or_reported, a_resource_that_is_opened_as_a_file_is_unpacked, the_production_profile_is_activated,
         dependencies_decide_the_port_and_the_probe, log_files_can_be_written, a_wrapper_that_cannot_run_is_not_used,
         a_build_that_init_cannot_start_is_named, what_the_build_requires_is_named, an_old_jdk_runs_what_it_has_built,
         own_properties_lead_to_the_servers, directories_of_the_author_are_replaced, shared_modules_have_keys_settings_and_tables,
         a_war_file_gets_tomcat, quarkus_keeps_its_embedded_database, the_manual_of_a_server_is_not_deployed,
         links_and_cookies_suit_the_public_site, a_word_within_the_name_of_a_directory_does_not_count, a_second_data_source_is_left_alone,
         only_whole_names_of_profiles_are_replaced, uploads_among_the_pages_of_a_war_file_are_named, spring_runs_without_its_plugin,
         a_shaded_jar_with_a_main_class_needs_no_check]

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as HOME:
        status = run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
    sys.exit(status)
