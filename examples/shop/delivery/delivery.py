"""The gRPC service shop.Delivery, which quotes the cost of a parcel. Its messages are JSON, so that it needs no code generator."""

import concurrent.futures
import json
import os
import signal

import grpc

GRAMS_MAX = 30000


def cents_for(grams):
    return 490 + 200 * ((grams - 1) // 1000)


def quote(request, context):
    grams = request.get("grams")
    if not isinstance(grams, int) or not 0 < grams <= GRAMS_MAX:
        context.abort(grpc.StatusCode.INVALID_ARGUMENT, f"grams must be a whole number from 1 to {GRAMS_MAX}")
    return {"cents": cents_for(grams), "edition": int(os.environ["EDITION"]), "by": os.environ["INSTANCE"]}


if __name__ == "__main__":
    methods = {"Quote": grpc.unary_unary_rpc_method_handler(quote, json.loads, lambda response: json.dumps(response).encode())}
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("shop.Delivery", methods)])
    host = os.environ["HOST"]
    server.add_insecure_port(f"{f'[{host}]' if ':' in host else host}:{os.environ['PORT']}")
    signal.signal(signal.SIGTERM, lambda *_: server.stop(grace=5))
    server.start()
    server.wait_for_termination()
