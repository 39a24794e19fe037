#!/usr/bin/env python3
"""Runs README.md's five commands for a new Django project, and for a new Spring Boot project.

A redirect, a replaced machine and an upgrade follow the five commands.

tutorial.py PREFIX RELEASED.deb [STORY...]: prints TAP, with every command, its output and its duration. PREFIX is where ./install has
put its files. The story "upgrade" begins with the package of the last release instead.
The stories are the keys of STORIES. Each has fresh machines, and its cases continue where the last ended. Needs root, and access to
PyPI and Maven Central to fill the laptop's caches.

The commands run as the pages have them. The laptop also plays the internet: /etc/hosts points Let's Encrypt's name and the webhook's
name at it, and the machines trust its certificate. The machines can reach nothing else.
"""

import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile
import time

from ssh_machines import LAPTOP, RUNTIMES, TUNNEL, Machine, Site  # puts tests/lib on the path

import certificates
import manual
import rig
from rig import check, wait_until

PREFIX = pathlib.Path(sys.argv[1]).resolve()
RELEASED = pathlib.Path(sys.argv[2]).resolve()
HOST, ACME_HOST, WEBHOOK_HOST = "shop.example.com", "acme-v02.api.letsencrypt.org", "hooks.example.com"
DEBIAN = {"a": "12", "b": "13", "c": "12"}
NUMBERS = {"a": 1, "b": 2, "c": 3, "d": 4}  # d replaces one of the others
PUBLISHED = """name: published
run: python3 -m http.server --bind $HOST --directory /usr/share/doc $PORT
publish: ["15432:8080"]
scale: 3
rollout: {healthy: 0s}
"""
# Prints a line for each process of the service above: whether it has the node's user, and whether it can read the cluster secret.
ISOLATION = """for pid in $(pgrep -f '^[^ ]*python3 -m http.server'); do
    uid=$(stat -c %u /proc/$pid)
    [ $uid != $(id -u flotilla) ] && ! nsenter -t $pid -m -S $uid -G $(stat -c %g /proc/$pid) test -r /etc/flotilla/secret &&
        echo isolated || echo exposed
done
"""
CACHE = pathlib.Path(os.environ.get("DEB_DIR", manual.ROOT / "build/deb")) / "tutorial"  # /packages/tutorial on the machines
INTERNET = f"""import http.server, ssl, urllib.request
class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self, body):
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
    def do_GET(self):
        self.respond(urllib.request.urlopen("https://{ACME_HOST}:14000/dir").read())
    def do_POST(self):
        with open("/root/alerts", "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])) + b"\\n")
        self.respond(b"")
server, tls = http.server.ThreadingHTTPServer(("", 443), Handler), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("/root/internet.pem", "/root/internet.key")
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""
PEBBLE = {"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80, "tlsPort": 443,
          "certificate": "/root/internet.pem", "privateKey": "/root/internet.key"}
SPRING_GROUP = "<groupId>org.springframework.boot</groupId>"
SPRING = {"pom.xml": f"""<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<parent>{SPRING_GROUP}<artifactId>spring-boot-starter-parent</artifactId><version>4.2.0</version><relativePath/></parent>
<groupId>com.example</groupId><artifactId>shop</artifactId><version>0.0.1-SNAPSHOT</version>
<properties><java.version>17</java.version></properties>
<dependencies><dependency>{SPRING_GROUP}<artifactId>spring-boot-starter-web</artifactId></dependency>
<dependency>{SPRING_GROUP}<artifactId>spring-boot-starter-actuator</artifactId></dependency></dependencies>
<build><plugins><plugin>{SPRING_GROUP}<artifactId>spring-boot-maven-plugin</artifactId></plugin></plugins></build></project>
""", "src/main/resources/static/index.html": "It works\n", "src/main/java/shop/ShopApplication.java": """package shop;

@org.springframework.boot.autoconfigure.SpringBootApplication
public class ShopApplication {
    public static void main(String[] args) { org.springframework.boot.SpringApplication.run(ShopApplication.class, args); }
}
"""}


def fill_caches(with_spring: bool) -> None:
    if not (CACHE / "wheels").exists():
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run([sys.executable, "-m", "pip", "download", "--quiet", "--dest", f"{directory}/wheels", "--only-binary=:all:",
                            "--python-version=3.11", "django", "gunicorn", "whitenoise", "uv"], check=True)
            CACHE.mkdir(exist_ok=True)
            subprocess.run(["mv", f"{directory}/wheels", CACHE], check=True)
    (CACHE / "maven").mkdir(exist_ok=True)
    if with_spring and not (CACHE / "spring/target/shop-0.0.1-SNAPSHOT.jar.original").exists():
        for name, text in SPRING.items():
            (CACHE / "spring" / name).parent.mkdir(parents=True, exist_ok=True)
            (CACHE / "spring" / name).write_text(text)
        # The laptop has Debian's Maven, which needs other artifacts than a newer one on the path.
        subprocess.run(["/usr/bin/mvn", "--quiet", f"-Dmaven.repo.local={CACHE.resolve()}/maven", "package", "-DskipTests"], cwd=CACHE / "spring", check=True)


class Newcomer(Site):
    """The machines a, b and c, and a laptop on which ann has run ./install. Her terminal starts in the checkout."""

    def __init__(self) -> None:
        super().__init__(next(PREFIX.glob("lib/flotilla/dist/*.deb")))
        self.members = list(DEBIAN)

    def __enter__(self) -> "Newcomer":
        try:
            self.tool("fetch", self.field("Depends"), "python3-venv", "maven", "default-jdk-headless")
            self.laptop = self.machines[LAPTOP] = Machine(self, LAPTOP)
            self.set_up_laptop()
            for number, release in enumerate(DEBIAN.values(), 1):
                self.env["DEBIAN"] = release
                self.tool("fetch", self.field("Depends"), self.field("Recommends"), *RUNTIMES, *TUNNEL)
                self.boot(number)
            self.set_up_internet()
        except BaseException:
            self.__exit__()
            raise
        return self

    def field(self, name: str) -> str:
        return subprocess.check_output(["dpkg-deb", "--field", self.package, name], text=True).strip()

    def install_command(self) -> None:
        self.laptop.sh(f"rm -rf /usr/local/lib/flotilla; tar -xC /usr/local; sed -i {shlex.quote(f's|{PREFIX}|/usr/local|g')} /usr/local/bin/flotilla",
                       given=subprocess.check_output(["tar", "-cC", PREFIX, "bin", "lib", "libexec"]))

    def install_released_command(self) -> None:
        self.laptop.sh("rm /usr/local/lib/flotilla/dist/*")
        self.laptop.write(f"/usr/local/lib/flotilla/dist/{RELEASED.name}", RELEASED.read_bytes())
        self.laptop.sh("dpkg-deb --fsys-tarfile /usr/local/lib/flotilla/dist/*.deb | tar -xO ./usr/bin/flotilla >/usr/local/libexec/flotilla")

    def set_up_laptop(self) -> None:
        self.laptop.sh(f"apt-get satisfy -qy {shlex.quote(self.field('Depends'))}; ip address del {self.laptop.private}/24 dev eth0")
        self.install_command()
        self.laptop.sh("""ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; echo 'StrictHostKeyChecking accept-new' >.ssh/config
            cp -r .ssh ~ann; cd ~ann; echo /source >.directory; mkdir -p .config/pip .config/uv .m2
            printf '[global]\\nno-index = true\\nfind-links = /packages/tutorial/wheels\\n' >.config/pip/pip.conf
            printf 'no-index = true\\nfind-links = ["/packages/tutorial/wheels"]\\n' >.config/uv/uv.toml
            echo '<settings><offline>true</offline></settings>' >.m2/settings.xml
            cp -r /packages/tutorial/maven .m2/repository; find .m2 -name _remote.repositories -delete; chown -R ann: .""")

    def connect_to_internet(self, machine: Machine) -> None:
        machine.sh("cat >>/etc/hosts", given=f"{self.laptop.public} {ACME_HOST} {WEBHOOK_HOST}\n")
        machine.sh("cat >/usr/local/share/ca-certificates/internet.crt; update-ca-certificates", given=self.internet_pem)

    def set_up_internet(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            files = certificates.certificate(pathlib.Path(directory), "internet", others=f"DNS:{ACME_HOST},DNS:{WEBHOOK_HOST}")
            pem, key = files["pem"].read_text(), files["key"].read_text()
        self.internet_pem = pem
        for machine in self.machines.values():
            self.connect_to_internet(machine)
        self.laptop.sh("cat >>/etc/hosts", given="".join(f"203.0.113.{number} {name}\n" for name, number in NUMBERS.items()))
        for name, content in {"internet.pem": pem, "internet.key": key, "internet.py": INTERNET, "pebble.json": json.dumps({"pebble": PEBBLE}),
                              "pebble": pathlib.Path("/usr/bin/pebble").read_bytes(), "alerts": ""}.items():
            self.laptop.write(name, content)
        self.laptop.sh("systemd-run -u pebble -E PEBBLE_VA_NOSLEEP=1 /root/pebble -config /root/pebble.json; systemd-run python3 /root/internet.py")
        wait_until("the CA listens", lambda: "newOrder" in self.laptop.sh(f"curl -s https://{ACME_HOST}/directory", None), 60, 0.2)
        self.laptop.sh(f"curl -fsS https://{ACME_HOST}:15000/roots/0 -o /usr/local/share/ca-certificates/pebble.crt; update-ca-certificates")

    def set_dns(self) -> None:
        """Points the shop's names at the members, in place of their earlier addresses."""
        lines = "".join(f"{self.machines[NUMBERS[name]].public} {HOST} www.{HOST} new.{HOST}\n" for name in self.members)
        for machine in self.machines.values():
            machine.sh(f"others=$(grep -vF {HOST} /etc/hosts); {{ echo \"$others\"; cat; }} >/etc/hosts", given=lines)

    def install(self, *packages: str) -> None:
        self.laptop.sh(f"apt-get install -qy --no-install-recommends {' '.join(packages)}")

    def quietly(self, command: str, expected: int | None = 0) -> str:
        """Runs a command in ann's terminal. A background job keeps writing to the old file."""
        script = (f'cd "$(cat ~/.directory)"; out=$(mktemp); (exec >$out 2>&1 </dev/null; trap "pwd >~/.directory" EXIT; {command}\n)\n'
                  'code=$?; cat $out; rm $out; exit $code')
        return self.laptop.sh(f"runuser -u ann -- bash -c {shlex.quote(script)}", expected)

    def run(self, command: str, expected: int | None = 0) -> str:
        print(f"# $ {command}", flush=True)
        start = time.monotonic()
        output = self.quietly(command, expected)
        print("".join(f"#   {line}\n" for line in [*output.splitlines(), f"({time.monotonic() - start:.1f} s)"]), end="", flush=True)
        return output

    def start(self, command: str) -> str:
        """Runs a command in another terminal, and returns the name of the file with its output. NAME.pid has its process ID."""
        log = self.quietly("mktemp").strip()
        print(f"# $ {command}", flush=True)
        self.quietly(f"{{ {command}\n}} >{log} 2>&1 & echo $! >{log}.pid")
        return log

    def wait_for(self, command: str, pattern: str, limit_s: float = 180) -> re.Match[str]:
        start = time.monotonic()
        found = wait_until(f"{command} prints {pattern}", lambda: re.search(pattern, self.quietly(command, None)), limit_s, 0.5)
        print(f"# after {time.monotonic() - start:.1f} s: {found[0]}", flush=True)
        return found


site: Newcomer


def commands(page: str) -> list[list[str]]:
    """Returns the lines of each sh block."""
    return [block.text.splitlines() for block in manual.blocks(page) if block.language == "sh"]


def has(output: str, *texts: str) -> None:
    check(all(text in output for text in texts), f"one of {texts} is not in: {output[-4000:]}")


def set_up_cluster(install: str, up: str) -> None:
    check(shlex.split(install, comments=True) == ["./install"], f"PREFIX does not stand for {install}")
    has(site.run(up), "The cluster is ready")


def check_https() -> None:
    for name in site.members:
        has(site.run(f"curl -sS --connect-to ::{name}: https://{HOST}/"), "It works")


def check_console(command: str) -> None:
    origin, code = site.wait_for(f"cat {site.start(command)}", r"(http://\S+)/flotilla-ui#(\S+)").groups()
    key = json.loads(site.quietly(f"curl -fsS -X POST -H 'Authorization: Bearer {code}' {origin}/flotilla-ui"))["key"]
    has(site.quietly(f"curl -fsS -H 'Authorization: Bearer {key}' {origin}/v1/fleet/services"), "shop")


def five_commands_serve_a_django_project() -> None:
    install, up, init, deploy, ui = commands("README.md")[0]
    site.install("python3-venv")
    site.set_dns()
    set_up_cluster(install, up)
    site.run("mkdir ~/shop && cd ~/shop && python3 -m venv .venv && .venv/bin/pip install -q django && .venv/bin/django-admin startproject mysite .")
    site.run(init)
    has(site.run(deploy), f"https://{HOST}", "certificate: valid")
    check_https()
    check_console(ui)


def tokens_backups_and_alerts_are_on() -> None:
    for number, name in enumerate(DEBIAN, 1):
        has(site.quietly(f"curl -sk -o /dev/null -w '%{{http_code}}' https://{name}:8501/v1/kv/key"), "403")
        has(site.machines[number].sh("systemctl list-timers; ls /var/backups/flotilla; cat /etc/debian_version"),
            "flotilla-backup.timer", ".snap", f"\n{DEBIAN[name]}.")
    has(site.laptop.sh("cat alerts"), "flotilla-test")


def everyday_commands_need_no_flag() -> None:
    has(site.run("flotilla status"), "shop", "3 of 3 nodes reachable")
    has(site.run("flotilla logs shop"), "gunicorn")
    has(site.run("flotilla exec shop python3 manage.py check"), "no issues")


def check_redirect(host: str) -> None:
    """Applies a gateway file with one redirect. The gateway must get a certificate for its host."""
    site.laptop.write("/tmp/redirect.yaml", f'routes: [{{match: {host}, redirect: "https://{HOST}"}}]\n')
    site.run("flotilla gateway apply -f /tmp/redirect.yaml")
    for name in site.members:
        site.wait_for(f"curl -sS -o /dev/null -w '%{{redirect_url}}' --connect-to ::{name}: https://{host}/", f"^https://{HOST}")
    check_https()


def check_isolation() -> None:
    for name in site.members:
        machine = site.machines[NUMBERS[name]]
        wait_until(f"{name} runs only isolated instances", lambda machine=machine: set(machine.sh(ISOLATION).split()) == {"isolated"}, 180, 1)
        has(machine.sh("curl -sS --retry 30 --retry-all-errors --retry-delay 1 http://127.0.0.1:15432/"), "Directory listing")


def destroy_a_machine() -> str:
    """Destroys the oldest member that does not have the shop's database, and returns its name."""
    holders = [volume["node_id"] for volume in json.loads(site.quietly("flotilla volume ls --json"))]
    name = next(name for name in site.members if NUMBERS[name] not in holders)
    site.members.remove(name)
    site.tool("down", site.machines.pop(NUMBERS[name]).number)
    return name


def the_released_command_is_installed() -> None:
    site.install_released_command()


def a_service_publishes_a_port() -> None:
    site.laptop.write("/tmp/published.yaml", PUBLISHED)
    site.run("flotilla deploy - </tmp/published.yaml")


def the_new_command_is_installed() -> None:
    site.install_command()


def a_redirect_keeps_the_certificates() -> None:
    check_redirect(f"www.{HOST}")


def a_dead_machine_is_replaced() -> None:
    dead = destroy_a_machine()
    site.connect_to_internet(site.boot(NUMBERS["d"]))
    site.members.append("d")
    site.set_dns()
    site.wait_for("flotilla status", "2 of 3 nodes reachable")
    command = f"flotilla cluster replace root@{dead} root@d"
    log = site.start(f"exec {command}")
    site.wait_for(f"cat {log}", "Joining root@d", 900)
    site.run(f"kill -KILL $(cat {log}.pid); cat {log}")
    has(site.run(command), "3 nodes, 3 voters: the cluster tolerates one node failure")
    site.run("flotilla restart /published")
    check_https()


def the_cluster_is_upgraded() -> None:
    has(site.run("flotilla cluster upgrade"), "The cluster is healthy")
    site.run("flotilla members level --raise")


def isolation_and_certificates_are_intact() -> None:
    check_isolation()
    check_redirect(f"new.{HOST}")
    has(site.run("flotilla status"), "3 of 3 nodes reachable")


def the_cluster_tolerates_another_failure() -> None:
    destroy_a_machine()
    site.wait_for("flotilla kv put key 1 && echo written", "written")
    for name in site.members:
        site.wait_for(f"curl -sS --connect-to ::{name}: https://{HOST}/", "It works")


def five_commands_serve_a_spring_project() -> None:
    install, up, init, deploy, _ = commands("README.md")[0]
    site.install("maven", "default-jdk-headless")
    site.set_dns()
    set_up_cluster(install, up)
    site.run("mkdir ~/shop && cd ~/shop && cp -r /packages/tutorial/spring/{pom.xml,src} .")
    site.run(init)
    site.run(deploy)
    check_https()
    has(site.quietly(f"curl -s -o /dev/null -w '%{{http_code}}' https://{HOST}/actuator/health"), "404")


STORIES = {
    "readme": [five_commands_serve_a_django_project, tokens_backups_and_alerts_are_on, everyday_commands_need_no_flag,
               a_service_publishes_a_port, a_redirect_keeps_the_certificates, a_dead_machine_is_replaced,
               isolation_and_certificates_are_intact, the_cluster_tolerates_another_failure],
    "upgrade": [the_released_command_is_installed, five_commands_serve_a_django_project, a_service_publishes_a_port,
                the_new_command_is_installed, a_redirect_keeps_the_certificates, a_dead_machine_is_replaced,
                the_cluster_is_upgraded, isolation_and_certificates_are_intact, the_cluster_tolerates_another_failure],
    "spring": [five_commands_serve_a_spring_project, tokens_backups_and_alerts_are_on],
}

if __name__ == "__main__":
    chosen = sys.argv[3:] or list(STORIES)
    fill_caches("spring" in chosen)
    failed = 0
    for story in chosen:
        with Newcomer() as site:
            failed |= rig.run_cases(STORIES[story])
    sys.exit(failed)
