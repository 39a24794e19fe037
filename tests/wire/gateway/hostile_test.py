#!/usr/bin/env python3
"""The gateway between hostile clients and an instance that keeps every byte it gets, and the other way round. Output is TAP.

usage: hostile_test.py FLOTILLA

Each message of hostile_requests.py and hostile_answers.py is sent whole, and byte by byte. After each refused request an ordinary
one, on another connection, must reach the instance as its only one.
"""

import pathlib
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import hostile_answers
import hostile_requests as corpus
import rig
from gateway_rig import OK, Gateway, Origin, chunks, message_length, send
from rig import Failure, check

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"


def talk(port, data, whole=True):
    """Returns all that comes back. The end of sending is not told: an unfinished request stays one."""
    got = b""
    with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            send(connection, data, whole)
        except OSError:
            pass  # it was refused before its end
        try:
            while chunk := connection.recv(65536):
                got += chunk
        except ConnectionResetError:
            pass  # how an answer is broken off
    return got


def is_answered(gateway, origin):
    answer = gateway.talk(b"GET /alive HTTP/1.1\r\nHost: web\r\nX-Service: web\r\nConnection: close\r\n\r\n")
    check(answer.startswith(b"HTTP/1.1 200 ") and answer.endswith(b"ok"), f"the next request is answered with {answer}")
    requests, _ = origin.take()
    check(len(requests) == 1 and requests[0].startswith(b"GET /alive HTTP/1.1\r\n"), f"the instance got {requests}")


def refused(gateway, origin, case, whole, cut=False):
    request, status, reason = case
    answer = talk(gateway.port, request + corpus.SMUGGLED, whole)
    head = f"HTTP/1.1 {status} ".encode()
    check(answer.startswith(head) and f"\r\nX-Flotilla-Reason: {reason}\r\n".encode() in answer,
          f"not {status} {reason}, but {answer}")
    check(answer.count(b"\r\nX-Flotilla-Reason: ") == 1 and b"HTTP/1.1 2" not in answer, f"more than one answer: {answer}")
    requests, count = origin.take()
    check(not requests and (cut or count == 0), f"{count} bytes reached the instance: {requests}")
    is_answered(gateway, origin)


def cut_off(gateway, origin, case, whole):
    refused(gateway, origin, case, whole, cut=True)


def in_one_chunk(request):
    """The same request with its body in one chunk. How many the gateway makes depends on how the bytes came in."""
    head = request[:request.find(b"\r\n\r\n") + 4]
    if b"\r\nTransfer-Encoding: chunked\r\n" not in head:
        return request
    *parts, (last, _, _) = chunks(request, len(head))
    body = b"".join(request[begin:begin + size] for _, begin, size in parts)
    return head + (b"%x\r\n%s\r\n" % (len(body), body) if body else b"") + request[last:]


def tamed(gateway, origin, case, whole):
    request, present, absent = case
    last = b"GET /last HTTP/1.1\r\nHost: web\r\nX-Service: web\r\nConnection: close\r\n\r\n"
    answer = talk(gateway.port, request + last, whole)
    check(answer.startswith(b"HTTP/1.1 200 "), f"answered with {answer}")
    requests, _ = origin.take()
    expected = 1 if b" HTTP/1.0\r\n" in request else 2
    check(len(requests) == expected, f"the instance got {requests}")
    check(all(part in in_one_chunk(requests[0]) for part in present), f"{present} are not all in {requests[0]}")
    check(not any(part in requests[0] for part in absent), f"one of {absent} is in {requests[0]}")


def run_corpus(check_one, classes):
    """All cases of all classes; a Failure that names those that failed."""
    failures = []
    with Gateway(PROGRAM) as gateway:
        origin = Origin()
        gateway.serve("web", origin.port)
        # A breaker would soon leave such a service alone.
        gateway.configure("{services: {web: {breaker: {off: true}, buffer: never}}, routes: [{match: /known, redirect: {host: here}}]}")
        rig.wait_until("the file holds", lambda: rig.ask(gateway.port, "GET", "/known").status == 302)
        origin.take()
        count = 0
        for name, cases in classes.items():
            for case in cases:
                for whole in (True, False):
                    count += 1
                    try:
                        check_one(gateway, origin, case, whole)
                    except (Failure, OSError) as failure:
                        failures.append(f"{name}, {'whole' if whole else 'byte by byte'}: {str(case)[:300]}\n  {failure}"[:1500])
                        origin.take()
    print(f"# {count} messages", flush=True)
    check(not failures, f"{len(failures)} of {count}:\n" + "\n".join(failures[:40]))


def hostile_requests_are_refused_and_nobody_sees_them():
    run_corpus(refused, corpus.REFUSED)


def hostile_bodies_never_become_whole_requests():
    run_corpus(cut_off, corpus.CUT)


def what_passes_has_lost_its_sting():
    run_corpus(tamed, corpus.TAMED)


def ask_for(gateway, origin, answer, method, whole):
    """What the client gets when the instance answers so, but for interim answers."""
    origin.whole, origin.answer = whole, lambda request: answer
    try:
        got = talk(gateway.port, f"{method} /x HTTP/1.1\r\nHost: web\r\nX-Service: web\r\nConnection: close\r\n\r\n".encode())
        while got.startswith(b"HTTP/1.1 1"):
            got = got.partition(b"\r\n\r\n")[2]
        return got
    finally:
        origin.whole, origin.answer = True, lambda request: OK
        origin.take()


def answer_refused(gateway, origin, answer, whole):
    got = ask_for(gateway, origin, answer, "GET", whole)
    if got.startswith(b"HTTP/1.1 502 "):
        check(got.count(b"\r\nX-Flotilla-Reason: upstream_bad_response\r\n") == 1, f"the client gets {got}")
    else:
        check(not whole and message_length(got) == 0, f"the client gets {got}")
    is_answered(gateway, origin)


def answer_tamed(gateway, origin, case, whole):
    method, answer, content = case
    # Byte by byte the rest may come when another request has the connection: nobody can tell whose answer it is.
    got = ask_for(gateway, origin, answer, method, whole or hostile_answers.SECOND in answer)
    head, _, body = got.partition(b"\r\n\r\n")
    check(head.startswith(b"HTTP/1.1 ") and b" 502 " not in head and body == content, f"the client gets {got}")
    is_answered(gateway, origin)


def hostile_answers_are_refused_or_visibly_cut():
    run_corpus(answer_refused, hostile_answers.REFUSED)


def what_is_too_much_in_an_answer_reaches_nobody():
    run_corpus(answer_tamed, hostile_answers.TAMED)


def bytes_on_an_idle_connection_are_nobodys_answer():
    with Gateway(PROGRAM) as gateway:
        origin = Origin()
        gateway.serve("web", origin.port)
        origin.take()
        is_answered(gateway, origin)
        (idle,) = origin.connections
        idle.sendall(hostile_answers.SECOND)
        rig.wait_until("the gateway closes the connection", lambda: not origin.connections)
        is_answered(gateway, origin)


if __name__ == "__main__":
    sys.exit(rig.run_cases((hostile_requests_are_refused_and_nobody_sees_them, hostile_bodies_never_become_whole_requests,
                            what_passes_has_lost_its_sting, hostile_answers_are_refused_or_visibly_cut,
                            what_is_too_much_in_an_answer_reaches_nobody, bytes_on_an_idle_connection_are_nobodys_answer)))
