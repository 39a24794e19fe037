#!/usr/bin/env python3
"""New projects of each framework work after `flotilla init` and `flotilla deploy`. frameworks_witness.py PROGRAM [CASE...].

The projects come from their generators or tutorials, with one more view, /client, that prints the URL and the address that the
framework sees. The node isolates services, requires tokens, and has only the system's own runtimes in its PATH. Needs root, and
access to PyPI, npm, Maven Central and a Go proxy. NEWER_PYTHON (3.12 or later) and NEWER_JAVA_HOME (21 or later) enable the cases in
which a release brings its own runtime.
"""

import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import certificates  # noqa: E402
import machines  # noqa: E402
import presets  # noqa: E402
import rig  # noqa: E402
from fleet_rig import Fleet, can_isolate  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = str(pathlib.Path(sys.argv[1]).resolve())
HOST, CLIENT, OWNER = "shop.example.com", "127.0.0.9", 1
SECRET = "a-secret-that-stays-here"
BOOT = "4.2.0"
FORGED = {"X-Forwarded-For": "192.0.2.1", "X-Real-IP": "192.0.2.1", "X-Forwarded-Host": "evil.example", "X-Forwarded-Proto": "http",
          "Forwarded": "for=192.0.2.1;host=evil.example"}


class Project:
    """A project's directory, and a node to deploy it to."""

    def __init__(self, fleet: Fleet, tls_port: int) -> None:
        self.fleet, self.origin = fleet, f"https://{HOST}:{tls_port}"
        self.directory = fleet.root / "home/shop"
        self.directory.mkdir(parents=True)
        self.directory.parent.chmod(0o700)
        self.env = {**os.environ, "FLOTILLA_ADDR": f"127.0.0.1:{fleet.nodes[0].http}", "XDG_CONFIG_HOME": str(fleet.root / "config"),
                    "NEXT_TELEMETRY_DISABLED": "1"}

    def run(self, *command: object) -> str:
        done = subprocess.run([str(part) for part in command], cwd=self.directory, env=self.env, text=True, timeout=1800, check=False,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        check(done.returncode == 0, f"{command}: {done.stdout}")
        return done.stdout

    def write(self, files: dict[str, str], mode: str = "w") -> None:
        for name, text in files.items():
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            with (self.directory / name).open(mode) as file:
                file.write(text)

    def deploy(self) -> str:
        output = self.run(PROGRAM, "deploy", "--no-watch")
        print("".join(f"# {line}\n" for line in output.splitlines()), end="", flush=True)
        check("not isolated" not in output, output)
        wait_until("the route exists", lambda: self.request("/client")[0] == 200)
        return output

    def init_and_deploy(self) -> str:
        """Also checks what all frameworks have in common."""
        self.write({".gitignore": "\n.env\nsecrets.txt\n", ".env": f"KEY={SECRET}\n", "secrets.txt": SECRET}, "a")
        self.run(PROGRAM, "init", "--host", HOST)
        output = self.deploy()
        found = self.run(PROGRAM, "exec", "shop", "sh", "-c", f"grep -rls {SECRET} . || true")
        check(not found, f"a secret was uploaded: {found}")
        seen = self.request("/client", *(f"--header={name}: {value}" for name, value in FORGED.items()))[1]
        check(seen.strip('"') == f"{self.origin}/client {CLIENT}", seen)
        return output

    def request(self, path: str, *flags: str) -> tuple[int, str]:
        cookies = self.fleet.root / "cookies"
        text = self.run("curl", "--silent", "--show-error", "--path-as-is", "--noproxy", "*", "--cacert", self.fleet.root / "shop.pem",
                        "--interface", CLIENT, "--connect-to", f"{HOST}::127.0.0.1:", "--cookie", cookies, "--cookie-jar", cookies,
                        "--write-out", "%{http_code}", *(part for flag in flags for part in flag.split("=", 1)), self.origin + path)
        return int(text[-3:]), text[:-3]

    def expect(self, path: str, status: int, part: str = "", *flags: str) -> str:
        found, body = self.request(path, *flags)
        check(found == status and part in body, f"{path}: {found} {body[:2000]}")
        return body


@contextlib.contextmanager
def new_project() -> Iterator[Project]:
    port = rig.free_ports(1)[0]
    fleet = Fleet(PROGRAM, 1, lambda number: {"secret_file": fleet.root / "secret", "gateway_tls": f"127.0.0.1:{port}"})
    fleet.start_at_once = False
    with fleet:
        node, project = fleet.nodes[0], Project(fleet, port)
        fleet.root.chmod(0o755)
        node.directory.mkdir(0o700)
        project.run(PROGRAM, "secret", "new", fleet.root / "secret")
        for path in (node.directory, fleet.root / "secret"):
            os.chown(path, OWNER, OWNER)
        node.start(prefix=["env", "PATH=/usr/sbin:/usr/bin"])
        fleet.wait_leader()
        project.run(PROGRAM, "access", "init", "--save", fleet.root / "token")
        project.env["FLOTILLA_TOKEN"] = (fleet.root / "token").read_text().strip()
        files = certificates.certificate(fleet.root, "shop", others=f"DNS:{HOST}")
        project.run(PROGRAM, "certificate", "set", "--cert", files["pem"], "--key", files["key"])
        try:
            yield project
        finally:
            subprocess.run([PROGRAM, "remove", "shop", "--yes"], env=project.env, capture_output=True, check=False)
            subprocess.run([PROGRAM, "volume", "rm", "shop-data", "--yes"], env=project.env, capture_output=True, check=False)


def check_django(project: Project, python: str) -> str:
    project.run(python, "-m", "venv", ".venv")
    project.run(".venv/bin/pip", "install", "django")
    project.run(".venv/bin/django-admin", "startproject", "mysite", ".")
    project.write({"mysite/urls.py": """from django.http import HttpResponse
urlpatterns += [path("client", lambda r: HttpResponse(f"{r.build_absolute_uri()} {r.META['REMOTE_ADDR']}")), path("fail", lambda r: 1 / 0)]
"""}, "a")
    output = project.init_and_deploy()
    project.expect("/", 200, "It works")
    project.expect("/static/admin/css/base.css", 200, "body")
    check("DEBUG" not in project.expect("/missing", 404) + project.expect("/fail", 500), "a debug page is served")
    wait_until("the error is logged", lambda: "ZeroDivisionError" in project.run(PROGRAM, "logs", "shop"))
    project.run(PROGRAM, "exec", "shop", "env", "DJANGO_SUPERUSER_PASSWORD=horse", "python3", "manage.py", "createsuperuser", "--no-input",
                "--username", "ann", "--email", "ann@example.com")
    token = re.search(r'csrfmiddlewaretoken" value="(\w+)', project.expect("/admin/login/", 200))[1]
    project.expect("/admin/login/", 302, "", f"--header=Origin: {project.origin}", f"--data=username=ann&password=horse&csrfmiddlewaretoken={token}")
    again = project.deploy()
    check("no changes" in again and "migrations" not in again, "the build is not reproducible, or old output is printed")
    project.write({"mysite/urls.py": "# changed\n"}, "a")
    project.deploy()
    project.expect("/admin/", 200, "ann")  # the session needs the same database and the same key
    return output


def django() -> None:
    with new_project() as project:
        check_django(project, sys.executable)


def django_with_a_newer_python() -> str | None:
    if "NEWER_PYTHON" not in os.environ:
        return "NEWER_PYTHON is not set"
    with new_project() as project:
        check("the release includes Python" in check_django(project, os.environ["NEWER_PYTHON"]), "Django supports Python 3.11")
    return None


def django_with_uv_and_uploads() -> None:
    with new_project() as project:
        project.run(sys.executable, "-m", "venv", "../tools")
        project.run("../tools/bin/pip", "install", "uv")
        project.run("../tools/bin/uv", "init", "--bare", "--python", sys.executable)
        project.run("../tools/bin/uv", "add", "--python", sys.executable, "django")
        project.run("sh", "-c", "mkdir src && .venv/bin/django-admin startproject mysite src")
        project.write({"src/mysite/settings.py": "MEDIA_ROOT = BASE_DIR / 'media'\n", "src/mysite/urls.py": """import io
from django.core.files.storage import default_storage as files
from django.http import HttpResponse
urlpatterns += [path("client", lambda r: HttpResponse(f"{r.build_absolute_uri()} {r.META['REMOTE_ADDR']}")),
                path("save", lambda r: HttpResponse(files.save("a", io.StringIO("uploaded")))), path("load", lambda r: HttpResponse(files.open("a")))]
"""}, "a")
        project.init_and_deploy()
        project.expect("/save", 200)
        project.write({"src/mysite/urls.py": "# changed\n"}, "a")
        project.deploy()
        project.expect("/load", 200, "uploaded")


def fastapi() -> None:
    with new_project() as project:
        project.write({"requirements.txt": "fastapi[standard]\n", "main.py": """from fastapi import FastAPI, Request

app = FastAPI()

@app.get("/client")
def client(request: Request):
    return f"{request.url} {request.client.host}"
"""})
        project.init_and_deploy()
        project.expect("/openapi.json", 200, "/client")
        presets.write_helpers(project.directory)
        project.run("env", "FLOTILLA_ARCHITECTURES=aarch64", "python3", ".flotilla/prepare.py", "3.13")
        check(any(project.directory.glob(".flotilla/build/vendor/3.13-aarch64/pydantic_core/*313-aarch64*.so")), "no package for aarch64")


EXPRESS_VIEW = "app.get('/client', (req, res) => res.send(`${req.protocol}://${req.get('host')}${req.url} ${req.ip}`));\n"


def express() -> None:
    with new_project() as project:
        project.run("npx", "--yes", "express-generator", "--view=pug", "--git")
        source = (project.directory / "app.js").read_text()
        project.write({"app.js": source.replace("app.use('/users'", EXPRESS_VIEW + "app.use('/users'")})
        project.init_and_deploy()
        project.expect("/", 200, "Welcome to Express")
        project.expect("/stylesheets/style.css", 200)
        check("node_modules" not in project.expect("/missing", 404), "a stack trace is served")


def express_with_a_fixed_port() -> None:
    with new_project() as project:
        project.run("npm", "init", "--yes")
        project.run("npm", "install", "express")
        project.write({"app.js": f"const app = require('express')();\n{EXPRESS_VIEW}app.listen(3000, () => console.log('listening'));\n"})
        project.init_and_deploy()


def nextjs() -> None:
    with new_project() as project:
        project.run("npx", "--yes", "create-next-app@latest", ".", "--yes", "--empty")  # the other template needs Google Fonts
        project.write({"public/robots.txt": "robots", "app/client/route.ts": """export function GET(request: Request) {
  return new Response(`${request.url} ${request.headers.get("x-forwarded-for")}`);
}
"""})
        project.init_and_deploy()
        project.expect(re.search(r'src="(/_next/static/[^"]+)', project.expect("/", 200, "Hello"))[1], 200)
        project.expect("/robots.txt", 200, "robots")


SPRING_SOURCES = {
    "src/main/resources/application.properties": "spring.application.name=shop\nmanagement.endpoints.web.exposure.include=*\n",
    "src/main/java/shop/ShopApplication.java": """package shop;

import jakarta.servlet.http.HttpServletRequest;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.*;

@SpringBootApplication
@RestController
public class ShopApplication {
    public static void main(String[] args) { SpringApplication.run(ShopApplication.class, args); }

    @GetMapping("/client")
    String client(HttpServletRequest request) { return request.getRequestURL() + " " + request.getRemoteAddr(); }
}
"""}
SPRING_STARTERS = ("spring-boot-starter-web", "spring-boot-starter-actuator")


def pom(java: int) -> str:
    group = "<groupId>org.springframework.boot</groupId>"
    return f"""<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<parent>{group}<artifactId>spring-boot-starter-parent</artifactId><version>{BOOT}</version><relativePath/></parent>
<groupId>com.example</groupId><artifactId>shop</artifactId><version>0.0.1-SNAPSHOT</version>
<properties><java.version>{java}</java.version></properties>
<dependencies>{"".join(f"<dependency>{group}<artifactId>{name}</artifactId></dependency>" for name in SPRING_STARTERS)}</dependencies>
<build><plugins><plugin>{group}<artifactId>spring-boot-maven-plugin</artifactId></plugin></plugins></build></project>
"""


def check_spring(project: Project, files: dict[str, str], actuator: str = "/actuator") -> str:
    project.write(SPRING_SOURCES)
    project.write(files, "a")
    output = project.init_and_deploy()
    for path in (actuator, f"{actuator}/env", f"{actuator};a/env", f"/a/..;{actuator}/env"):
        check(project.request(path)[0] in (400, 404), f"{path} is public")
    project.run(PROGRAM, "exec", "shop", "sh", "-c", f"curl --fail --silent $HOST:${{PORT_MANAGEMENT:-$PORT}}{actuator}/env")
    return output


def spring_maven() -> None:
    with new_project() as project:
        check_spring(project, {"pom.xml": pom(17)})


def spring_with_a_newer_java() -> str | None:
    if "NEWER_JAVA_HOME" not in os.environ:
        return "NEWER_JAVA_HOME is not set"
    with new_project() as project:
        project.env["JAVA_HOME"] = os.environ["NEWER_JAVA_HOME"]
        files = {"pom.xml": pom(21), "src/main/resources/application.properties": "management.endpoints.web.base-path=/manage\n"}
        check("includes a Java runtime" in check_spring(project, files, "/manage"), "no runtime was bundled")
    return None


def spring_gradle() -> None:
    with new_project() as project:
        project.env["GRADLE_OPTS"] = "-Dorg.gradle.daemon=false"
        check_spring(project, {
            "settings.gradle": "pluginManagement { repositories { mavenCentral() } }\nrootProject.name = 'shop'\n",
            "build.gradle": f"plugins {{\n id 'java'\n id 'org.springframework.boot' version '{BOOT}'\n}}\nrepositories {{ mavenCentral() }}\n"
                            "dependencies {\n" + "".join(f" implementation 'org.springframework.boot:{name}:{BOOT}'\n" for name in SPRING_STARTERS) + "}\n"})


def go() -> None:
    with new_project() as project:
        project.run("go", "mod", "init", "example.com/shop")
        project.write({"page.html": "a page", "main.go": """package main

import ("fmt"; "log"; "net"; "net/http"; _ "net/http/pprof")

func main() {
	http.HandleFunc("/client", func(w http.ResponseWriter, r *http.Request) {
		address, _, _ := net.SplitHostPort(r.RemoteAddr)
		fmt.Fprintf(w, "%s://%s%s %s", map[bool]string{true: "https"}[r.TLS != nil], r.Host, r.URL, address)
	})
	http.HandleFunc("/{$}", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, "page.html") })
	log.Fatal(http.ListenAndServe(":8080", nil))
}
"""})
        project.init_and_deploy()
        project.expect("/", 200, "a page")
        project.expect("/debug/pprof/", 404)


def go_with_an_inner_server() -> None:
    """The fixed port is in another package, beside a server that must stay private."""
    with new_project() as project:
        project.run("go", "mod", "init", "example.com/shop")
        project.write({"cmd/api/main.go": 'package main\nimport "example.com/shop/internal/web"\nfunc main() { web.Start() }\n',
                       "internal/web/web.go": """package web

import ("fmt"; "log"; "net"; "net/http")

type server struct{ http.Server }

func serveMetrics() { log.Fatal(http.ListenAndServe("127.0.0.1:0", http.NotFoundHandler())) }

func Start() {
	go serveMetrics()
	var s server
	s.Addr = fmt.Sprintf("localhost:%d", 4000)
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		address, _, _ := net.SplitHostPort(r.RemoteAddr)
		fmt.Fprintf(w, "%s://%s%s %s", map[bool]string{true: "https"}[r.TLS != nil], r.Host, r.URL, address)
	})
	go func() { log.Fatal(s.ListenAndServe()) }()
	select {}
}
"""})
        project.init_and_deploy()


def dockerfile() -> None:
    """Containers change the firewall, so this case has a network of its own."""
    if machines.INSIDE not in os.environ:
        done = subprocess.run(["unshare", "--net", sys.executable, __file__, PROGRAM, "dockerfile"], env={**os.environ, machines.INSIDE: "1"},
                              capture_output=True, text=True, check=False)
        check(done.returncode == 0, done.stdout + done.stderr)
        return
    machines.run("ip", "link", "set", "lo", "up")
    with new_project() as project:
        storage = project.fleet.root / "storage.conf"
        storage.write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{storage}.graph"\nrunroot = "{storage}.run"\n')
        project.env.update(CONTAINERS_STORAGE_CONF=str(storage), BUILDAH_ISOLATION="chroot")
        shutil.copy(shutil.which("busybox"), project.directory)
        project.write({"client": f"{project.origin}/client {CLIENT}", "Dockerfile": """FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
WORKDIR /app
COPY . .
CMD ["httpd", "-f", "-p", "0.0.0.0:81"]
"""})
        project.init_and_deploy()


CASES = [django, django_with_a_newer_python, django_with_uv_and_uploads,
         fastapi, express, express_with_a_fixed_port, nextjs, spring_maven, spring_with_a_newer_java, spring_gradle, go,
         go_with_an_inner_server, dockerfile]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]) if can_isolate()
             else rig.skip_all("needs root"))
