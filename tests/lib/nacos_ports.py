"""Finds a pair of ports for a Nacos listener. Python's standard library only."""

import random
import socket

import rig

GRPC_OFFSET = 1000
FIRST_PORT, LAST_PORT = 2200, 2999  # with their gRPC ports, outside the range of rig.free_ports
CLAIMS: list[socket.socket] = []


def free_port() -> int:
    """Returns a port that is free together with its gRPC port. A UDP socket keeps other tests from taking it."""
    for port in random.SystemRandom().sample(range(FIRST_PORT, LAST_PORT), LAST_PORT - FIRST_PORT):
        claim = socket.socket(type=socket.SOCK_DGRAM)
        try:
            claim.bind(("127.0.0.1", port))
        except OSError:
            claim.close()
            continue
        CLAIMS.append(claim)
        if rig.is_free(port) and rig.is_free(port + GRPC_OFFSET):
            return port
    raise rig.Failure("no free pair of Nacos ports")
