"""What fleet_chaos.py deploys: it answers with its release's word, prints numbered lines, and keeps a file in $LEDGER about itself.

The file `version` has that word: a number, and how it is broken if it is."""

import _thread
import fcntl
import os
import socket
import time

LINE_EVERY_S = 0.1
LAST_REQUEST = 10  # of one that crashes

with open("version") as file:
    version = file.read()
ledger, run_id = os.environ["LEDGER"], "{NODE}.{INSTANCE}.".format(**os.environ) + os.urandom(4).hex()
requests = 0


def serve(conn):
    global requests
    with conn, conn.makefile("rb") as lines:
        try:
            while lines.readline():
                while lines.readline().strip():
                    pass
                requests += 1
                if "crashes" in version and requests >= LAST_REQUEST:
                    os._exit(1)
                if "complains" in version:
                    os.write(2, b'level=error msg="no such column"\n')
                conn.sendall(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%s" % (500 if "fails" in version else 200, len(version), version.encode()))
        except OSError:
            pass


def listen():
    listener = socket.create_server((os.environ["HOST"], int(os.environ["PORT"])))
    while True:
        _thread.start_new_thread(serve, (listener.accept()[0],))


if os.environ["SERVICE"] == "single":
    try:
        fcntl.flock(os.open(f"{ledger}/lock", os.O_CREAT | os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        open(f"{ledger}/{run_id}.clash", "w").close()
with open("/proc/self/cgroup") as own, open(f"{ledger}/{run_id}.cgroup", "w") as file:
    file.write(own.read())
if "deaf" not in version:
    _thread.start_new_thread(listen, ())
printed = os.open(f"{ledger}/{run_id}.lines", os.O_CREAT | os.O_WRONLY | os.O_APPEND)  # a byte for each
for number in range(1, 10**9):
    os.write(1, f"{run_id} {number}\n".encode())
    os.write(printed, b".")
    time.sleep(LINE_EVERY_S)
