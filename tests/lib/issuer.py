"""Who vouches at a login, for tests: keys that sign JWTs by the openssl command, and a server on loopback that is Kubernetes' API and an issuer of keys."""

import base64
import http.server
import json
import ssl
import subprocess
import threading

from certificates import certificate

KINDS = {"RSA": ["RSA"], "weak": ["RSA", "-pkeyopt", "rsa_keygen_bits:1024"], "Ed25519": ["ED25519"],
         **{curve: ["EC", "-pkeyopt", "ec_paramgen_curve:" + curve] for curve in ("P-256", "P-384", "P-521")}}
HALF = {"P-256": 32, "P-384": 48, "P-521": 66}


def coded(raw):
    return base64.urlsafe_b64encode(raw if isinstance(raw, bytes) else json.dumps(raw).encode()).decode().rstrip("=")


def openssl(*args):
    return subprocess.run(["openssl", *args], check=True, capture_output=True).stdout


def unsigned(claims, signature=b"x", **header):
    return f"{coded({'alg': 'RS256', **header})}.{coded(claims)}.{coded(signature)}"


class Key:
    def __init__(self, folder, kind, name=None):
        self.kind, self.name = kind, name or kind
        self.file = folder / f"{self.name}.signer"
        openssl("genpkey", "-out", self.file, "-algorithm", *KINDS[kind])
        self.pem = openssl("pkey", "-in", self.file, "-pubout").decode()

    def jwk(self):
        der = base64.b64decode("".join(self.pem.splitlines()[1:-1]))
        if self.kind == "RSA":
            return {"kid": self.name, "kty": "RSA", "n": coded(der[-261:-5]), "e": coded(der[-3:])}
        if self.kind == "Ed25519":
            return {"kid": self.name, "kty": "OKP", "crv": self.kind, "x": coded(der[-32:])}
        half = HALF[self.kind]
        return {"kid": self.name, "kty": "EC", "crv": self.kind, "x": coded(der[-2 * half:-half]), "y": coded(der[-half:])}

    def sign(self, algorithm, claims, **header):
        text = f"{coded({'alg': algorithm, 'kid': self.name, **header})}.{coded(claims)}"
        file = self.file.with_suffix(".text")
        file.write_text(text)
        options = [] if self.kind == "Ed25519" else ["-digest", "sha" + algorithm[2:]]
        options += ["-pkeyopt", "rsa_padding_mode:pss", "-pkeyopt", "rsa_pss_saltlen:digest"] if algorithm.startswith("PS") else []
        signature = openssl("pkeyutl", "-sign", "-rawin", "-inkey", self.file, "-in", file, *options)
        if self.kind in HALF:  # two numbers in DER
            rest, signature = signature[3 if signature[1] > 127 else 2:], b""
            while rest:
                signature += int.from_bytes(rest[2:2 + rest[1]], "big").to_bytes(HALF[self.kind], "big")
                rest = rest[2 + rest[1]:]
        return f"{text}.{coded(signature)}"


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def answer(self, status, value):
        body = self.server.issuer.instead.get(self.path) or json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        issuer = self.server.issuer
        user = issuer.users.get(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["spec"]["token"])
        issuer.requested_paths.append(self.path)
        issuer.goes_on.wait()
        if self.headers["Authorization"] != "Bearer " + issuer.account or self.path != "/apis/authentication.k8s.io/v1/tokenreviews":
            return self.answer(401, {})
        status = {"authenticated": user is not None, "user": {"username": user, "uid": "uid-" + user.split(":")[-1]} if user else {}}
        return self.answer(201, {"kind": "TokenReview", "apiVersion": "authentication.k8s.io/v1", "status": status})

    def do_GET(self):
        issuer = self.server.issuer
        issuer.requested_paths.append(self.path)
        parts = self.path.split("/")
        if self.path == "/.well-known/openid-configuration":
            return self.answer(200, {"issuer": issuer.url, "jwks_uri": issuer.url + "/keys"})
        if self.path == "/keys":
            return self.answer(200, {"keys": issuer.keys})
        if self.headers["Authorization"] != "Bearer " + issuer.account or len(parts) != 7:
            return self.answer(404, {})
        about = {"namespace": parts[4], "name": parts[6], "uid": "uid-" + parts[6]}
        about["annotations"] = {"consul.hashicorp.com/service-name": "alias"} if parts[6] == "renamed" else {}
        return self.answer(200, {"kind": "ServiceAccount", "apiVersion": "v1", "metadata": about})


class Issuer:
    """Its thread ends with the test."""

    def __init__(self, folder):
        files = certificate(folder, "issuer", others="IP:127.0.0.1,DNS:localhost")
        self.authority, self.authority_file = files["pem"].read_text(), files["pem"]
        self.account, self.users, self.keys, self.requested_paths = unsigned({"sub": "reviewer"}), {}, [], []
        self.instead = {}  # bodies by path
        self.goes_on = threading.Event()  # cleared: reviews hang
        self.goes_on.set()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(files["pem"], files["key"])
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        server.issuer, server.handle_error = self, lambda *_: None
        self.port = server.server_port
        self.url = f"https://127.0.0.1:{self.port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def config(self):
        return {"Host": self.url, "CACert": self.authority, "ServiceAccountJWT": self.account}

    def pod(self, user):
        """The token of a service account "NAMESPACE:NAME"."""
        token = unsigned({"sub": user})
        self.users[token] = "system:serviceaccount:" + user
        return token
