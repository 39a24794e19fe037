"""The steady traffic of a soak run. Each gateway has a visitor for each environment, who records what the shop acknowledges."""

import contextlib
import http.client
import itertools
import socket
import time
import uuid

from production import Machine
from soak_world import MARKER, NETWORK_ERRORS, Environment, FailedRequest, World, require

PAGES = ("row", "message", "upload", "price")
TIMEOUT_S = 8
PAUSE_S = 0.6


def connect(world: World, environment: Environment, machine: Machine) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection(environment.host)
    connection.auto_open = False
    with socket.create_connection((machine.public, 443), TIMEOUT_S) as plain:
        connection.sock = world.site.pebble.clients.wrap_socket(plain, server_hostname=environment.host)
    return connection


def request(connection: http.client.HTTPConnection, path: str, body: str | None = None) -> str:
    connection.request("GET" if body is None else "POST", path, body)
    response = connection.getresponse()
    text = response.read().decode()
    if response.status != 200:
        raise http.client.HTTPException(f"{connection.host}{path}: {response.status} {text[:200]}")
    return text


def read(world: World, environment: Environment, path: str) -> str:
    with contextlib.closing(connect(world, environment, world.members[0])) as connection:
        return request(connection, path)


def post(world: World, environment: Environment, connection: http.client.HTTPConnection, page: str) -> None:
    item, sent = f"{MARKER}.{environment.name}.{uuid.uuid4().hex[:12]}", world.now()
    response = request(connection, f"/{page}", item)
    require(1, response == item, f"the response to {item} at /{page} is {response}")
    environment.ledgers[page].acknowledge(item, sent, world.now())
    if page == "message":
        environment.ledgers["delivery"].acknowledge(item, sent, world.now())


def visit_all_pages(world: World, environment: Environment) -> None:
    """Fails unless every page works twice at every gateway."""
    for machine in world.members:
        with contextlib.closing(connect(world, environment, machine)) as connection:
            for page in PAGES * 2:
                post(world, environment, connection, page)


def keep_visiting(world: World, environment: Environment, slot: int) -> None:
    pages = itertools.cycle(PAGES)
    while world.is_open:
        machine = world.members[slot]
        try:
            with contextlib.closing(connect(world, environment, machine)) as connection:
                while world.is_open and machine is world.members[slot]:
                    post(world, environment, connection, next(pages))
                    world.counts["requests served"] += 1
                    world.sleep(PAUSE_S)
        except NETWORK_ERRORS as error:
            world.counts["requests failed"] += 1
            world.log(f"at {machine}: {error!r}", "")
            environment.failed_requests.append(FailedRequest(time.monotonic(), f"at {machine}: {error!r}"))
            if not environment.has_outage:
                world.last_visitor_failure = time.monotonic()
            world.sleep(PAUSE_S)
