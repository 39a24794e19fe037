"""A small Nacos client for tests, over gRPC (grpcio) and HTTP, and a cluster whose nodes have Nacos listeners."""

import json
import queue
import threading
import urllib.parse
from typing import Any, Iterator

import grpc  # type: ignore[import-untyped]

import rig
from nacos_ports import GRPC_OFFSET, free_port

Json = dict[str, Any]
UNARY, STREAM = "/Request/request", "/BiRequestStream/requestBiStream"


def field(number: int, value: bytes) -> bytes:
    """Encodes a length-delimited protobuf field."""
    head, size = bytearray([number * 8 + 2]), len(value)
    while size > 127:
        head.append(size & 127 | 128)
        size >>= 7
    return bytes(head) + bytes([size]) + value


def fields_of(message: bytes) -> dict[int, bytes]:
    """Decodes a protobuf message whose fields are all length-delimited."""
    found, at = {}, 0
    while at < len(message):
        number, size, shift = message[at] >> 3, 0, 0
        while True:
            at += 1
            size |= (message[at] & 127) << shift
            shift += 7
            if message[at] < 128:
                break
        found[number] = message[at + 1:at + 1 + size]
        at += 1 + size
    return found


def wrap(kind: str, body: Json | bytes, headers: dict[str, str] | None = None) -> bytes:
    """Encodes a Payload."""
    metadata = field(3, kind.encode()) + b"".join(field(7, field(1, name.encode()) + field(2, value.encode()))
                                                  for name, value in (headers or {}).items())
    return field(2, metadata) + field(3, field(2, body if isinstance(body, bytes) else json.dumps(body).encode()))


def unwrap(message: bytes) -> Json:
    """Decodes a Payload. The result has the message's type in the added field "@type"."""
    payload = fields_of(message)
    return {**json.loads(fields_of(payload[3])[2]), "@type": fields_of(payload[2])[3].decode()}


class Client:
    """One gRPC connection to the listener with this HTTP port. It acknowledges pushes while `acknowledges` is true."""

    def __init__(self, port: int, token: str = "", set_up: bool = True, ca: bytes | None = None, host: str = "127.0.0.1",
                 agent: str = "test") -> None:
        self.token, self.acknowledges = token, True
        self.pushes: queue.Queue[Json] = queue.Queue()
        self.outgoing: queue.Queue[bytes | None] = queue.Queue()
        self.ended = threading.Event()
        target = f"{host}:{port + GRPC_OFFSET}"
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1),
                   ("grpc.primary_user_agent", agent)]
        self.channel = (grpc.insecure_channel(target, options) if ca is None else
                        grpc.secure_channel(target, grpc.ssl_channel_credentials(ca), options))
        self.unary = self.channel.unary_unary(UNARY)
        if set_up:
            self.call("ServerCheckRequest")
            self.open_stream()
            self.send("ConnectionSetupRequest", {"clientVersion": "test", "labels": {}, "abilityTable": {}})
            self.abilities = self.next_push("SetupAckRequest")["abilityTable"]

    def open_stream(self) -> None:
        responses = self.channel.stream_stream(STREAM)(iter(self.outgoing.get, None))
        threading.Thread(target=self.receive, args=(responses,), daemon=True).start()

    def receive(self, responses: Iterator[bytes]) -> None:
        try:
            for push in map(unwrap, responses):
                if self.acknowledges:
                    self.acknowledge(push)
                self.pushes.put(push)
        except grpc.RpcError:  # the connection was closed, which `ended` reports
            pass
        self.ended.set()

    def send(self, kind: str, body: Json) -> None:
        """Sends a message on the stream."""
        self.outgoing.put(wrap(kind, body))

    def acknowledge(self, push: Json) -> None:
        self.send(push["@type"].replace("Request", "Response"), {"resultCode": 200, "requestId": push["requestId"]})

    def request(self, kind: str, body: Json | bytes | None = None, headers: dict[str, str] | None = None) -> Json:
        """Returns the response, which may be an error."""
        headers = {**({"accessToken": self.token} if self.token else {}), **(headers or {})}
        return unwrap(self.unary(wrap(kind, {} if body is None else body, headers), timeout=rig.ANSWER_S * rig.SLOWDOWN))

    def call(self, kind: str, body: Json | None = None, headers: dict[str, str] | None = None) -> Json:
        """Like request, but the response must be a success."""
        response = self.request(kind, body, headers)
        rig.check(response["resultCode"] == 200, f"{kind}: {response}")
        return response

    def next_push(self, kind: str, limit_s: float = 15.0) -> Json:
        """Returns the next push of this type, and drops the others before it."""
        try:
            while (push := self.pushes.get(timeout=limit_s * rig.SLOWDOWN))["@type"] != kind:
                pass
        except queue.Empty:
            raise rig.Failure(f"no {kind} within {limit_s:.0f} s") from None
        return push

    def wait_ended(self, limit_s: float = 15.0) -> None:
        rig.check(self.ended.wait(limit_s * rig.SLOWDOWN), "the server has not ended the stream")

    def close(self) -> None:
        self.outgoing.put(None)
        self.channel.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *rest: object) -> None:
        self.close()


def http(port: int, method: str, path: str, params: dict[str, Any] | None = None, headers: dict[str, str] | None = None,
         timeout_s: float = rig.ANSWER_S) -> rig.Answer:
    """Sends `params` as a form with POST and PUT, and otherwise in the URL. `path` follows /nacos."""
    text = urllib.parse.urlencode(params or {})
    if method in ("POST", "PUT"):
        return rig.ask(port, method, f"/nacos{path}", text, {"Content-Type": "application/x-www-form-urlencoded", **(headers or {})}, timeout_s)
    return rig.ask(port, method, f"/nacos{path}?{text}", None, headers, timeout_s)


class Node(rig.Node):
    """A node whose Nacos listener has the HTTP port `nacos`. `flags` are further flags of every start."""

    nacos = 0
    flags: dict[str, str] = {}

    def arguments(self, **changes: object) -> list[str]:
        settings: dict[str, object] = {"nacos": f"{self.host}:{self.nacos}"}
        settings.update(self.flags)
        return super().arguments(**(settings | changes))


class Cluster(rig.Cluster):
    """A rig.Cluster of such nodes. `flags` gives further flags by node number."""

    nodes: list[Node]

    def __init__(self, program: str, size: int = 3, start: bool = True, flags: dict[int, dict[str, str]] | None = None) -> None:
        super().__init__(program, size, start)
        self.flags = flags or {}

    def lay_out(self) -> None:
        super().lay_out()
        self.nodes = [Node(self.program, old.number, (old.http, old.gateway, old.peer), old.directory, old.peers) for old in self.nodes]
        for node in self.nodes:
            node.nacos, node.flags = free_port(), self.flags.get(node.number, {})

    def __enter__(self) -> "Cluster":
        super().__enter__()
        return self

    def enable_acls(self) -> str:
        """Returns the secret of the first token."""
        self.root_token = str(rig.ask(self.nodes[0].http, "PUT", "/v1/acl/bootstrap").json()["SecretID"])
        return self.root_token

    def acl(self, method: str, path: str, body: Json | None = None) -> Any:
        """Calls /v1/acl/PATH with the first token."""
        answer = rig.ask(self.nodes[0].http, method, f"/v1/acl/{path}", body and json.dumps(body), {"X-Consul-Token": self.root_token})
        rig.check(answer.status == 200, f"{path}: {answer.text()}")
        return answer.json()

    def token(self, name: str, rules: str) -> Json:
        """Creates a token with a policy of this name. The result has AccessorID and SecretID."""
        self.acl("PUT", "policy", {"Name": name, "Rules": rules})
        return dict(self.acl("PUT", "token", {"Policies": [{"Name": name}]}))
