"""A gRPC server for tests, made with grpcio. Messages are plain bytes.

As a program it listens on $HOST:$PORT. $NAME is its name, $FAIL the status with which Who fails, and it reports
NOT_SERVING until the file $READY exists.
"""

import concurrent.futures
import os
import queue
import signal
import threading

import grpc

SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"
FLOOD_MESSAGE = b"x" * 1000


class Service:
    """The service test.Echo. Use it in a `with` statement."""

    def __init__(self, name="a", address="127.0.0.1:0", tls=None, options=()):
        self.name, self.fail, self.is_ready = name, None, lambda: True
        self.calls, self.flooded, self.peers, self.events = 0, 0, set(), queue.Queue()
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(160), options=options)
        unary, streaming = grpc.unary_unary_rpc_method_handler, grpc.unary_stream_rpc_method_handler
        self.server.add_generic_rpc_handlers([
            grpc.method_handlers_generic_handler("test.Echo", {
                "One": unary(self.one), "Who": unary(self.who), "Missing": unary(self.missing), "Hang": unary(self.hang),
                "Many": streaming(self.many), "Flood": streaming(self.flood),
                "Join": grpc.stream_unary_rpc_method_handler(lambda requests, context: b"".join(requests)),
                "Chat": grpc.stream_stream_rpc_method_handler(lambda requests, context: requests)}),
            grpc.method_handlers_generic_handler("grpc.health.v1.Health", {
                "Check": unary(lambda request, context: SERVING if self.is_ready() else NOT_SERVING)})])
        if tls is None:
            self.port = self.server.add_insecure_port(address)
        else:
            pair = tls["key"].read_bytes(), tls["pem"].read_bytes()
            self.port = self.server.add_secure_port(address, grpc.ssl_server_credentials([pair]))

    def __enter__(self):
        self.server.start()
        return self

    def __exit__(self, *what):
        self.server.stop(0).wait()

    def one(self, request, context):
        """Returns the request, and its metadata whose keys begin with "echo" as headers and as trailers."""
        echoed = [pair for pair in context.invocation_metadata() if pair[0].startswith("echo")]
        context.send_initial_metadata(echoed)
        context.set_trailing_metadata(echoed)
        return request

    def who(self, request, context):
        self.calls += 1
        self.peers.add(context.peer())
        if self.fail is not None:
            context.abort(self.fail, "out of order")
        return self.name.encode()

    def missing(self, request, context):
        context.set_trailing_metadata([("order", "17")])
        context.abort(grpc.StatusCode.NOT_FOUND, "no such order: 100% gone")

    def hang(self, request, context):
        ended = threading.Event()
        if not context.add_callback(ended.set):
            ended.set()
        self.events.put(context.time_remaining())
        ended.wait()
        self.events.put("ended")
        return b""

    def many(self, request, context):
        yield from [request] * 3
        if request == b"hang":
            self.hang(request, context)
        elif self.fail is not None:
            context.abort(self.fail, "out of order")

    def flood(self, request, context):
        for self.flooded in range(int(request)):
            yield FLOOD_MESSAGE


def main():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    with Service(os.environ.get("NAME", "a"), f"{os.environ['HOST']}:{os.environ['PORT']}") as service:
        service.fail = grpc.StatusCode[os.environ["FAIL"]] if "FAIL" in os.environ else None
        service.is_ready = lambda: os.path.exists(os.environ.get("READY", "/"))
        signal.sigwait([signal.SIGTERM])


if __name__ == "__main__":
    main()
