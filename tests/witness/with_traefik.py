"""Traefik finds services through Consul's catalog and sends requests to them."""

import http.server
import json
import subprocess
import threading

import bed
import rig


class Instance(http.server.ThreadingHTTPServer):
    """Says its name, or a text."""

    daemon_threads = True

    def __init__(self, name, text=None):
        body = (text or name).encode()

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                self.send_response(200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.name = name
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def register(self, node):
        definition = {"Name": "shop", "ID": self.name, "Address": "127.0.0.1", "Port": self.server_port,
                      "Tags": ["traefik.enable=true", "traefik.http.routers.shop.rule=PathPrefix(`/`)"],
                      "Check": {"HTTP": f"http://127.0.0.1:{self.server_port}/", "Interval": "1s"}}
        answer = rig.ask(node.http, "PUT", "/v1/agent/service/register", json.dumps(definition))
        rig.check(answer.status == 200, answer.text())


class Visitors:
    """Ask without a pause, and count."""

    def __init__(self, port):
        self.port, self.right, self.wrong, self.names, self.ends = port, 0, [], set(), False
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.ends:
            try:
                answer = rig.ask(self.port, "GET", "/", timeout_s=5)
                text = answer.text() if answer.status == 200 else f"{answer.status} {answer.text()}"
            except OSError as error:
                text = str(error)
            if text in ("first", "second"):
                self.right += 1
                self.names.add(text)
            else:
                self.wrong.append(text)


def witness(ground):
    traefik = ground.tool("traefik", "Traefik")
    version = subprocess.run([traefik, "version"], capture_output=True, text=True, check=True).stdout.split("Version:")[1].split()[0]
    port, first_node = rig.free_ports(1)[0], ground.nodes.nodes[0]
    first, second = Instance("first"), Instance("second")
    first.register(first_node)
    ground.start("traefik", [traefik, f"--entryPoints.web.address=127.0.0.1:{port}", "--providers.consulCatalog=true",
                             f"--providers.consulCatalog.endpoint.address=127.0.0.1:{first_node.http}",
                             "--providers.consulCatalog.exposedByDefault=false", "--providers.consulCatalog.watch=true"])

    def answers():
        answer = rig.ask(port, "GET", "/")
        return answer.status == 200 and answer.text() == "first"

    rig.wait_until("Traefik has found the service", answers, bed.PROGRESS_S)
    visitors = Visitors(port)
    ground.kill_leaders(lambda: visitors.right)
    second.register(ground.nodes.nodes[1])
    rig.wait_until("Traefik sends requests to the new instance, too", lambda: "second" in visitors.names, bed.PROGRESS_S)
    visitors.ends = True
    visitors.thread.join()
    rig.check(not visitors.wrong, f"{len(visitors.wrong)} of {visitors.right} requests failed: {visitors.wrong[:3]}")
    return f"Traefik {version}", "Consul's catalog", f"{visitors.right} requests, none failed; a new instance is found afterwards"
