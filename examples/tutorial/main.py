"""The shop of docs/tutorial. It keeps orders in PostgreSQL, and gets prices from another service."""

import contextlib
import http.server
import os
import traceback
import urllib.request

import psycopg2


def list_orders(new_item: str) -> str:
    with contextlib.closing(psycopg2.connect(os.environ["DATABASE_URL"])) as database, database, database.cursor() as cursor:
        cursor.execute("CREATE TABLE IF NOT EXISTS orders (id serial, item text)")
        if new_item:
            cursor.execute("INSERT INTO orders (item) VALUES (%s)", [new_item])
        cursor.execute("SELECT id, item FROM orders ORDER BY id")
        return "".join(f"order {number}: {item}\n" for number, item in cursor)


def page(path: str, body: str) -> str:
    if path == "/orders":
        return list_orders(body)
    if path == "/price":
        with urllib.request.urlopen("http://prices/", timeout=10) as response:
            return f"Tea costs {response.read().decode()}\n"
    return "Welcome to the shop\n"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            status, text = 200, page(self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
        except Exception:
            traceback.print_exc()
            status, text = 500, "Internal error\n"
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    do_POST = do_GET


http.server.ThreadingHTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()
