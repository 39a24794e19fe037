"""Wraps the application in $ASGI_APPLICATION, so that it sees the client's scheme, host and address.

The gateway sets the forwarding headers, and removes those that a client sends. Uvicorn's own option reads the first
entry of X-Forwarded-For, which a client can choose if another proxy is in front of the gateway.
"""

import os

from uvicorn.importer import import_from_string

if "DJANGO_SETTINGS_MODULE" in os.environ:
    import_from_string("django:setup")()  # The routing of Channels imports models.
project = import_from_string(os.environ["ASGI_APPLICATION"].removesuffix("()"))
if os.environ["ASGI_APPLICATION"].endswith("()"):
    project = project()


async def app(scope, receive, send):
    headers = dict(scope.get("headers", ()))
    if b"x-real-ip" in headers:
        scope["client"] = (headers[b"x-real-ip"].decode("latin-1"), 0)
    if headers.get(b"x-forwarded-proto") == b"https":
        scope["scheme"] = "wss" if scope["type"] == "websocket" else "https"
    if b"x-forwarded-host" in headers:
        scope["headers"] = [(name, headers[b"x-forwarded-host"] if name == b"host" else value) for name, value in scope["headers"]]
    await project(scope, receive, send)
