"""Hostile answers of instances, and what the client may see of them. Written from RFC 9110 and RFC 9112.

REFUSED: class -> [answer]: the client gets 502 with the reason upstream_bad_response, or, when a part was passed on before the
fault came, a message that is visibly not whole. TAMED: class -> [(method, answer, what the client gets as content)].
"""

OK_LINE = "HTTP/1.1 200 OK"
LENGTH, CHUNKED = "Content-Length: 5", "Transfer-Encoding: chunked"
SECOND = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil"


def reply(*fields, line=OK_LINE, body=b""):
    return "\r\n".join((line, *fields, "", "")).encode("latin-1") + body


REFUSED = {
    "how long is it": [
        reply(LENGTH, CHUNKED, body=b"0\r\n\r\n"),
        reply(CHUNKED, "Content-Length: 0", body=b"5\r\nabcde\r\n0\r\n\r\n"),
        reply(LENGTH, "Content-Length: 6", body=b"abcde"),
        *(reply(f"Content-Length: {text}", body=b"abcde") for text in ("5, 5", "+5", "-1", "0x5", "", "five",
          "99999999999999999999")),
        reply(CHUNKED, CHUNKED, body=b"0\r\n\r\n"),
        *(reply(f"Transfer-Encoding: {text}", body=b"0\r\n\r\n") for text in ("gzip", "gzip, chunked", "chunked, identity",
          "xchunked", "")),
        reply("Connection: content-length", LENGTH, body=b"abcde"),
    ],
    "bodies where none may be": [
        reply(LENGTH, line="HTTP/1.1 100 Continue", body=b"abcde") + reply("Content-Length: 0"),
    ],
    "response splitting": [
        reply("Location: /x\nSet-Cookie: evil=1", LENGTH, body=b"abcde"),
        reply("Location: /x\rSet-Cookie: evil=1", LENGTH, body=b"abcde"),
        reply("Location: /x\r\r\nSet-Cookie: evil=1", LENGTH, body=b"abcde"),
        reply("X: a\x00b", LENGTH, body=b"abcde"),
        reply("X: a", " b", LENGTH, body=b"abcde"),
        reply(" X: a", LENGTH, body=b"abcde"),
        reply("X a: b", LENGTH, body=b"abcde"),
        reply("X\v: a", LENGTH, body=b"abcde"),
        reply("X", LENGTH, body=b"abcde"),
        reply("<script>: a", LENGTH, body=b"abcde"),
        reply(LENGTH, line="HTTP/1.1 200 OK\nX: y", body=b"abcde"),
        b"HTTP/1.1 200 OK\nContent-Length: 5\n\nabcde",
    ],
    "status lines": [
        *(reply(LENGTH, line=line, body=b"abcde") for line in
          ("HTTP/1.1 99 Low", "HTTP/1.1 099 Low", "HTTP/1.1 1000 High", "HTTP/1.1 abc", "HTTP/1.1  200 OK", "HTTP/1.1200 OK",
          "HTTP/2.0 200 OK",
           "HTTP/0.9 200 OK", "http/1.1 200 OK", "ICY 200 OK", "HTTP/1.1", "", "GET / HTTP/1.1")),
        b"<html>an answer of HTTP/0.9</html>\r\n\r\n",
        b"\x16\x03\x03\x00\x31\x02\x00\x00\x2d\r\n\r\n",
    ],
    "protocols that nobody asked for": [
        reply("Connection: Upgrade", "Upgrade: websocket", line="HTTP/1.1 101 Switching Protocols"),
        reply("Connection: Upgrade", "Upgrade: h2c", line="HTTP/1.1 101 Switching Protocols", body=b"\x00\x00\x00\x04"),
        reply(line="HTTP/1.1 101 Switching Protocols"),
    ],
    "floods": [
        reply(line="HTTP/1.1 103 Early Hints") * 9 + reply(LENGTH, body=b"abcde"),
        reply(line="HTTP/1.1 100 Continue") * 1000,
        reply("X: " + "a" * 40000, LENGTH, body=b"abcde"),
        reply(*["X: y"] * 201, LENGTH, body=b"abcde"),
        reply(LENGTH, line="HTTP/1.1 200 " + "a" * 9000, body=b"abcde"),
    ],
    "chunks": [
        *(reply(CHUNKED, body=body) for body in
          (b"zz\r\n", b"5 \r\nabcde\r\n0\r\n\r\n", b"5\nabcde\r\n0\r\n\r\n", b"5\r\nabcdeX\r\n0\r\n\r\n",
          b"fffffffffffffffff\r\n", b"-1\r\n",
           b"5;\r\nabcde\r\n0\r\n\r\n", b"5\r\nabcde\r\n0\r\n X: y\r\n\r\n", b"5\r\nabcde\r\n0\r\nX\n\r\n")),
    ],
}

TAMED = {
    "more than was announced": [
        ("GET", reply("Content-Length: 2", body=b"ok") + SECOND, b"ok"),
        ("GET", reply("Content-Length: 0") + SECOND, b""),
        ("GET", reply(CHUNKED, body=b"2\r\nok\r\n0\r\n\r\n") + SECOND, b"2\r\nok\r\n0\r\n\r\n"),
        ("GET", reply(line="HTTP/1.1 204 No Content") + SECOND, b""),
        ("GET", reply("ETag: x", line="HTTP/1.1 304 Not Modified") + SECOND, b""),
        ("HEAD", reply("Content-Length: 44") + SECOND, b""),
        ("HEAD", reply(CHUNKED) + b"2c\r\n" + SECOND + b"\r\n0\r\n\r\n", b""),
    ],
    "what programs write without need": [
        ("GET", reply(CHUNKED, line="HTTP/1.1 204 No Content"), b""),
        ("GET", reply(CHUNKED, line="HTTP/1.1 204 No Content", body=b"0\r\n\r\n"), b""),
        ("GET", reply(LENGTH, line="HTTP/1.1 204 No Content", body=b"abcde"), b""),
        ("GET", reply(CHUNKED, line="HTTP/1.1 304 Not Modified", body=b"0\r\n\r\n"), b""),
        ("GET", reply(LENGTH, LENGTH, body=b"abcde"), b"abcde"),
        ("GET", reply("Content-Length : 5", "X : a", body=b"abcde"), b"abcde"),
    ],
    "interim answers": [
        ("GET", reply("Link: x", line="HTTP/1.1 103 Early Hints") * 8 + reply("Content-Length: 2", body=b"ok"), b"ok"),
    ],
}
