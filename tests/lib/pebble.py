"""Runs pebble, Let's Encrypt's test CA, on loopback, or on the bridge of a machines.Machines network, which has no route to the internet."""

import http.client
import json
import os
import pathlib
import socket
import ssl
import subprocess

import machines
import rig

ADDRESS = "10.0.0.254"
PORT, MANAGEMENT_PORT = 14000, 15000


class Pebble:
    """Use it in a `with` statement. `hosts` maps each name that the CA can resolve to an address."""

    address, port, management_port = ADDRESS, PORT, MANAGEMENT_PORT

    def __init__(self, root: str, hosts: dict[str, str], lifetime_s: int = 86400):
        machines.run("ip", "addr", "add", f"{ADDRESS}/24", "dev", "br0")
        self.prepare(root, {"httpPort": 80, "certificateValidityPeriod": lifetime_s})
        (self.home / "hosts").write_text("".join(f"{address} {name}\n" for name, address in hosts.items()))
        (self.home / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        script = "mount --bind hosts /etc/hosts && mount --bind resolv.conf /etc/resolv.conf && exec pebble -config config.json"
        self.command = ["unshare", "-m", "sh", "-c", script]

    def prepare(self, root: str | pathlib.Path, settings: dict) -> None:
        self.home = pathlib.Path(root) / "pebble"
        self.home.mkdir()
        self.certificate, self.key, self.log = self.home / "cert.pem", self.home / "key.pem", self.home / "log"
        self.directory = f"https://{self.address}:{self.port}/dir"
        machines.run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "3650", "-subj", "/CN=pebble",
                     "-addext", f"subjectAltName=IP:{self.address}", "-keyout", self.key, "-out", self.certificate)
        self.trust = ssl.create_default_context(cafile=self.certificate)
        (self.home / "config.json").write_text(json.dumps({"pebble": {
            "listenAddress": f"{self.address}:{self.port}", "managementListenAddress": f"{self.address}:{self.management_port}", "tlsPort": 443,
            "certificate": str(self.certificate), "privateKey": str(self.key), **settings}}))

    def __enter__(self):
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(self.command, cwd=self.home, stdout=log, stderr=log, preexec_fn=rig.die_with_parent,
                                            env={**os.environ, "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "0"})
        self.clients = ssl.create_default_context(cadata=rig.wait_until("pebble listens", self.root_pem, 120))
        return self

    def __exit__(self, *exception):
        self.process.kill()
        self.process.wait()

    def request(self, method: str, path: str, body: bytes | None = None, headers=(), port: int | None = None) -> rig.Answer:
        connection = http.client.HTTPSConnection(self.address, port or self.port, context=self.trust, timeout=60)
        try:
            connection.request(method, path, body, dict(headers))
            response = connection.getresponse()
            return rig.Answer(response.status, dict(response.getheaders()), response.read())
        finally:
            connection.close()

    def root_pem(self) -> str | None:
        try:
            self.request("GET", "/dir")
            return self.request("GET", "/roots/0", port=self.management_port).body.decode()
        except OSError:
            return None

    def issued(self) -> int:
        return self.log.read_text().count("Issued certificate serial")

    def write_gateway_file(self, machine: machines.Machine, hosts: list[str], directory: str | None = None) -> pathlib.Path:
        """Writes a gateway file with this CA and a route for each host."""
        file = machine.home / "gateway.json"
        section = {"email": "ops@shop.example", "directory": directory or self.directory, "ca_pem": self.certificate.read_text()}
        routes = [{"match": f"{host}/*", "redirect": "https://www.shop.example"} for host in hosts]
        file.write_text(json.dumps({"certificates": section, "routes": routes}))
        return file

    def configure(self, machine: machines.Machine, hosts: list[str], directory: str | None = None) -> str:
        """Applies such a file, and returns the command's output. Retries until the cluster accepts the file."""
        file = self.write_gateway_file(machine, hosts, directory)

        def applied() -> str | bool:
            output = machine.on(machines.PROGRAM, "gateway", "apply", "-f", file, expected=None)
            return "The gateway configuration is" in output and output

        return rig.wait_until("the gateway file is applied", applied, 120, 0.05)

    def visit(self, address: str, host: str, port: int = 443) -> str | None:
        """Requests https://HOST/ at `address`, trusting only this CA. Returns the certificate's serial, or None without a response."""
        try:
            with socket.create_connection((address, port), 60) as plain, self.clients.wrap_socket(plain, server_hostname=host) as secure:
                secure.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
                return secure.getpeercert()["serialNumber"] if secure.recv(9) == b"HTTP/1.1 " else None
        except OSError:
            return None


class LoopbackPebble(Pebble):
    """Pebble on loopback, with a DNS server that resolves every name to 127.0.0.1. `settings` are keys of pebble's configuration."""

    address = "127.0.0.1"

    def __init__(self, root: pathlib.Path, **settings):
        self.port, self.management_port, self.dns_port, self.dns_management_port = rig.free_ports(4)
        self.prepare(root, settings)
        self.command = ["pebble", "-config", "config.json", "-dnsserver", f"127.0.0.1:{self.dns_port}"]

    def __enter__(self):
        self.dns = subprocess.Popen(["pebble-challtestsrv", "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01=", f"-dns01=127.0.0.1:{self.dns_port}",
                                     f"-management=127.0.0.1:{self.dns_management_port}"],
                                    stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
        rig.wait_until("the DNS server listens", lambda: rig.ask(self.dns_management_port, "GET", "/"), 120)
        return super().__enter__()

    def __exit__(self, *exception):
        super().__exit__(*exception)
        self.dns.kill()
        self.dns.wait()
