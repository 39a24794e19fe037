"""A tiny service to deploy in tests. It says its id, or does what the path asks for."""

import _thread
import os
import socket
import sys
import time

sick = set(os.environ.get("SICK", "").split())


def answer(path):
    word, _, rest = path[1:].partition("/")
    time.sleep(float(os.environ.get("SLOW", 0)))
    if word == "env":
        return "".join(f"{name}={value}\n" for name, value in os.environ.items())
    if word in ("sick", "well"):  # that path fails from now on, or no more
        (sick.add if word == "sick" else sick.discard)(f"/{rest}")
    if word == "until":  # this file is there
        open(f"/{rest}.asked", "w").close()
        while not os.path.exists(f"/{rest}"):
            time.sleep(0.01)
    if word == "say":
        print(rest, file=sys.stderr, flush=True)
    return os.environ["INSTANCE"]


def serve(conn):
    with conn, conn.makefile("rb") as lines:
        try:
            while first := lines.readline():
                while lines.readline().strip():
                    pass
                path = first.split()[1].decode()
                body = answer(path).encode()
                conn.sendall(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%s" % (500 if path in sick else 200, len(body), body))
        except OSError:
            pass


while "AFTER" in os.environ and not os.path.exists(os.environ["AFTER"]):
    time.sleep(0.01)
if os.environ.get("LISTEN_PID") == str(os.getpid()):
    listener = socket.socket(fileno=3)
else:
    listener = socket.create_server((os.environ["HOST"], int(os.environ["PORT"])))
if "NOTIFY_SOCKET" in os.environ:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices:
        notices.sendto(b"READY=1", os.environ["NOTIFY_SOCKET"].replace("@", "\0", 1))
print("level=info msg=listening", flush=True)
while True:
    _thread.start_new_thread(serve, (listener.accept()[0],))
