#!/usr/bin/python3
"""gRPC clients in Go (grpcurl) and Node.js (@grpc/grpc-js) call a grpcio server through the gateway. Output is TAP.

usage: grpc_witness.py FLOTILLA GRPCURL NODE_MODULES
"""

import json
import os
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from gateway_rig import Gateway
from grpc_service import Service
import rig
from rig import check

PROTO = """
syntax = "proto3";
package test;
message Text { string text = 1; }
service Echo {
  rpc One(Text) returns (Text);
  rpc Missing(Text) returns (Text);
  rpc Hang(Text) returns (Text);
  rpc Many(Text) returns (stream Text);
  rpc Join(stream Text) returns (Text);
  rpc Chat(stream Text) returns (stream Text);
}
service Other { rpc Call(Text) returns (Text); }
"""
SCRIPT = """
const grpc = require("@grpc/grpc-js");
const client = new grpc.Client(process.argv[1], grpc.credentials.createInsecure(), {"grpc.enable_http_proxy": 0});
const codec = [Buffer.from, String];
const one = (path, options = {}) => new Promise(done =>
  client.makeUnaryRequest(path, ...codec, "a", options, (error, text) => done(error ? error.code : text)));
(async () => {
  const seen = [await one("/test.Echo/One"), await one("/test.Echo/Missing"), await one("/test.Other/Call"),
                await one("/test.Echo/Hang", {deadline: Date.now() + 300})];
  seen.push(await client.makeServerStreamRequest("/test.Echo/Many", ...codec, "b").toArray());
  seen.push(await new Promise(done => {
    const call = client.makeClientStreamRequest("/test.Echo/Join", ...codec, (error, text) => done(error ?? text));
    call.write("c");
    call.end("d");
  }));
  const chat = client.makeBidiStreamRequest("/test.Echo/Chat", ...codec);
  chat.write("e");
  for await (const text of chat) {
    seen.push(text);
    text === "e" ? chat.write("f") : chat.end();
  }
  console.log(JSON.stringify(seen));
  client.close();
})();
"""


def grpcurl_makes_every_kind_of_call():
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "echo.proto").write_text(PROTO)
        for method, texts, wanted, count in (("Echo/One", "a", '"a"', 1), ("Echo/Many", "a", '"a"', 3), ("Echo/Join", "ab", '"b"', 1),
                                             ("Echo/Chat", "abc", '"text"', 3), ("Echo/Missing", "a", "100% gone", 1),
                                             ("Other/Call", "a", "Message: no_route: no route matches", 1)):
            data = "".join(json.dumps({"text": text}) for text in texts)
            done = subprocess.run([sys.argv[2], "-plaintext", "-import-path", folder, "-proto", "echo.proto", "-d", data, address, f"test.{method}"],
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)
            check(done.stdout.count(wanted) == count, f"{method}: {done.stdout}")


def grpc_js_makes_every_kind_of_call():
    done = subprocess.run(["node", "-e", SCRIPT, address], env={**os.environ, "NODE_PATH": os.path.abspath(sys.argv[3])},
                          capture_output=True, text=True, timeout=60)
    check(done.returncode == 0 and json.loads(done.stdout) == ["a", 5, 12, 4, ["b"] * 3, "cd", "e", "f"], done.stdout + done.stderr)


if __name__ == "__main__":
    with Service() as service, Gateway(sys.argv[1]) as gateway:
        address = f"127.0.0.1:{gateway.port}"
        rig.wait_until("feature version 3", lambda: gateway.node.wait_status()["level"]["level"] >= 3)
        gateway.configure(f"services: {{echo: {{upstreams: '127.0.0.1:{service.port}', protocol: h2}}}}\nroutes: [{{match: /test.Echo/*, to: echo}}]")
        rig.wait_until("the route is served", lambda: b"no_route" not in rig.ask(gateway.port, "GET", "/test.Echo/One").body)
        sys.exit(rig.run_cases([grpcurl_makes_every_kind_of_call, grpc_js_makes_every_kind_of_call]))
