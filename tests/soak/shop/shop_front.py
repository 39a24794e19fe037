"""The shop's front end. The file `version` tells releases apart, and makes a release fail in the way that it names."""

import contextlib
import json
import os
import pathlib
import sys
import urllib.request

from shop_http import serve
from shop_stores import TIMEOUT_S, Queue, insert, query

VERSION = pathlib.Path("version").read_text()


def respond(path: str, body: str) -> str:
    if "fails-every-page" in VERSION or ("fails-inner-pages" in VERSION and path != "/"):
        raise RuntimeError(f"version {VERSION} is broken")
    if path == "/row":
        insert("row", body)
        return body
    if path == "/message":
        with contextlib.closing(Queue()) as queue:
            response = queue.request(os.environ["MAIL_SUBJECT"], body)[0]
        if not json.loads(response).get("seq"):
            raise RuntimeError(response)
        return body
    if path == "/price":
        with urllib.request.urlopen("http://prices/", body.encode(), TIMEOUT_S) as price:
            return str(price.read().decode())
    if path.endswith("/upload"):
        raise LookupError("the service for uploads has no route")
    if path.startswith("/list/"):
        return "\n".join(query("SELECT item FROM items WHERE kind = %s", path.removeprefix("/list/")))
    # This page must not show the key's marker, because `deploy` requests it over HTTP while the host has no certificate.
    return json.dumps({"version": VERSION, "key": os.environ["PAYMENT_KEY"].partition(".")[2]})


if "exits-at-start" in VERSION:
    sys.exit(f"version {VERSION} is broken")
serve(respond)
