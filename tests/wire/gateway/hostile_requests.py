"""Hostile requests, each with the answer that it must get. Written from RFC 9110, RFC 9112 and RFC 3986 and from the classes of
request smuggling that were published; docs/reference/gateway.md names the reasons.

REFUSED: class -> [(request, status, reason)]: nothing of it may reach an instance.
CUT: the same, but what is wrong stands in the body: an instance may see the head and what came before, never a whole request.
TAMED: class -> [(request, parts that the instance sees, parts that it does not see)]: it is passed on, without its sting.
"""

SMUGGLED = b"GET /smuggled HTTP/1.1\r\nHost: web\r\nX-Service: web\r\n\r\n"


def ask(line, *fields, host="Host: web", body=b""):
    """A request to the service web: so that one which is accepted by mistake arrives there."""
    return "\r\n".join((line, *((host,) if host else ()), "X-Service: web", *fields, "", "")).encode("latin-1") + body


def get(*fields, **more):
    return ask("GET / HTTP/1.1", *fields, **more)


def post(*fields, **more):
    return ask("POST / HTTP/1.1", *fields, **more)


def chunked(body):
    return post("Transfer-Encoding: chunked", body=body)


def each(status, reason, *requests):
    return [(request, status, reason) for request in requests]


LENGTH, CHUNKED = "Content-Length: 5", "Transfer-Encoding: chunked"

REFUSED = {
    "CL.TE and TE.CL: both say how long the body is": [
        *each(400, "length_and_encoding",
              post("Content-Length: 6", CHUNKED, body=b"0\r\n\r\nG"),
              post(CHUNKED, "Content-Length: 4", body=b"5c\r\nGPOST / HTTP/1.1\r\n"),
              get("Content-Length: 0", CHUNKED, body=b"0\r\n\r\n"),
              post("content-length: 6", "TRANSFER-ENCODING: chunked", body=b"0\r\n\r\nG"),
              post("Content-Length: 6", "Transfer-Encoding: identity", body=b"abcdef"),
              post("Content-Length: 6", "Transfer-Encoding:", body=b"abcdef"),
              post("Content-Length: x", CHUNKED, body=b"0\r\n\r\n"),
              ask("OPTIONS / HTTP/1.1", "Content-Length: 5", CHUNKED, body=b"0\r\n\r\n")),
    ],
    "TE.TE: an encoding that only one side understands": [
        *each(400, "transfer_encoding_repeated",
              post(CHUNKED, CHUNKED, body=b"0\r\n\r\n"),
              post(CHUNKED, "Transfer-Encoding: cow", body=b"0\r\n\r\n"),
              post(CHUNKED, "transfer-encoding: identity", body=b"0\r\n\r\n"),
              post("Transfer-Encoding:", CHUNKED, body=b"0\r\n\r\n")),
        *each(400, "transfer_encoding_list",
              post("Transfer-Encoding: gzip, chunked", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: chunked, identity", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: chunked, chunked", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: chunked,", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: ,chunked", body=b"0\r\n\r\n")),
        *each(501, "transfer_encoding_unsupported",
              post("Transfer-Encoding: xchunked", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: identity", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: chunke", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: gzip", body=b"0\r\n\r\n")),
        *each(400, "transfer_encoding_invalid",
              post("Transfer-Encoding:", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: 'chunked'x y", body=b"0\r\n\r\n"),
              post('Transfer-Encoding: "chunked"', body=b"0\r\n\r\n"),
              post("Transfer-Encoding: chunked;q=1", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: chunked\xa0", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: \xffchunked", body=b"0\r\n\r\n")),
        *each(400, "control_byte",
              post("Transfer-Encoding: \x0bchunked", body=b"0\r\n\r\n"),
              post("Transfer-Encoding: chunked\x00", body=b"0\r\n\r\n"),
              post("Transfer-Encoding:\x0cchunked", body=b"0\r\n\r\n"),
              post("Transfer-Encoding\x00: chunked", body=b"0\r\n\r\n")),
        *each(400, "field_name_invalid",
              post("Transfer-Encoding : chunked", body=b"0\r\n\r\n"),
              post("Transfer-Encoding\t: chunked", body=b"0\r\n\r\n"),
              post("Transfer\xadEncoding: chunked", body=b"0\r\n\r\n")),
        *each(400, "obs_fold",
              post("Transfer-Encoding:", " chunked", body=b"0\r\n\r\n"),
              post("X: y", " Transfer-Encoding: chunked", body=b"0\r\n\r\n")),
        *each(400, "transfer_encoding_in_http10",
              ask("POST / HTTP/1.0", CHUNKED, body=b"0\r\n\r\n"),
              ask("POST / HTTP/1.0", "Connection: keep-alive", CHUNKED, body=b"0\r\n\r\n")),
    ],
    "CL.CL: lengths that can be read in two ways": [
        *each(400, "content_length_repeated",
              post(LENGTH, LENGTH, body=b"abcde"),
              post("Content-Length: 0", LENGTH, body=b"abcde"),
              post(LENGTH, "content-length: 6", body=b"abcde")),
        *each(400, "content_length_invalid",
              *(post(f"Content-Length: {text}", body=b"abcde") for text in
                ("+5", "-5", "5 ,5", "5, 5", "5,6", "0x5", "5.0", "5e0", "", "5;", "5 5", '"5"', "５".encode().decode("latin-1"),
                 "9223372036854775808", "18446744073709551621", "00000000000000000005"))),
        *each(400, "obs_fold", post("Content-Length:", "\t5", body=b"abcde"),
              get("X: y", " Content-Length: 5", body=b"abcde")),
        *each(400, "field_name_invalid", post("Content-Length : 5", body=b"abcde"), post("Content Length: 5", body=b"abcde"),
              post(": 5", body=b"abcde"), post("Content-Length(x): 5", body=b"abcde")),
    ],
    "line ends that only one side takes for one": [
        *each(400, "bare_lf",
              b"GET / HTTP/1.1\nHost: web\nX-Service: web\n\n",
              b"GET / HTTP/1.1\r\nHost: web\nX-Service: web\r\n\r\n",
              b"POST / HTTP/1.1\r\nHost: web\r\nX-Service: web\r\nX: y\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
              b"GET / HTTP/1.1\r\nHost: web\r\nX-Service: web\r\n\n",
              b"\nGET / HTTP/1.1\r\nHost: web\r\nX-Service: web\r\n\r\n"),
        *each(400, "bare_cr",
              b"GET / HTTP/1.1\rHost: web\rX-Service: web\r\r",
              get("X: y\rTransfer-Encoding: chunked"),
              b"GET / HTTP/1.1\r\nHost: web\r\nX-Service: web\r\n\rX: y\r\n\r\n",
              b"GET / HTTP/1.1\r\nHost: web\r\nX-Service: web\r\r\n\r\n",
              b"\rGET / HTTP/1.1\r\nHost: web\r\nX-Service: web\r\n\r\n"),
        *each(400, "method_invalid", b"\r\n\r\nGET / HTTP/1.1\r\nHost: web\r\nX-Service: web\r\n\r\n"),
        *each(400, "control_byte", get("X: a\x00b"), get("X: a\x07b"), get("X: a\x7fb"), get("X\x01: a"),
              ask("GET /\x00 HTTP/1.1"), ask("GET /\x1b[2J HTTP/1.1")),
    ],
    "header lines": [
        *each(400, "obs_fold", get(" X: y"), get("\tX: y"), get("X: a", " b"), get("X: a", "\tb"), get(" "), get("\t"),
              b"GET / HTTP/1.1\r\n Host: web\r\nX-Service: web\r\n\r\n"),
        *each(400, "field_colon_missing", get("X"), get("GET"), get("Content-Length")),
        *each(400, "field_name_invalid", get("X Y: z"), get("GET /smuggled HTTP/1.1"), get("X\xe9: z"), get('"X": z'),
              get("X@: z"), get("[X]: z"),
              get("Content-Length 5")),
    ],
    "request lines": [
        *each(400, "version_missing", ask("GET /"), ask("GET /smuggled")),
        *each(400, "start_line_malformed", ask("GET  / HTTP/1.1"), ask("GET /  HTTP/1.1"), ask("GET / HTTP/1.1 "), ask("GET"),
              ask("GET "), ask("GET / x HTTP/1.1"), ask("GET / HTTP/1.1 GET / HTTP/1.1")),
        *each(400, "method_invalid", ask(" GET / HTTP/1.1"), ask("\tGET / HTTP/1.1"), ask("G\xc9T / HTTP/1.1"),
              ask("GET\t/\tHTTP/1.1"),
              ask("(GET) / HTTP/1.1"), ask("GET/ HTTP/1.1"), ask(": / HTTP/1.1")),
        *each(501, "method_too_long", ask("G" * 33 + " / HTTP/1.1"), ask("A" * 5000 + " / HTTP/1.1")),
        *each(400, "version_malformed", ask("GET / http/1.1"), ask("GET / HTTP/1"), ask("GET / HTTP/1.10"), ask("GET / HTTP/01.1"),
              ask("GET / HTTP/1,1"), ask("GET / HTTPS/1.1"), ask("GET / HTTP/+1.1"), ask("GET / ICY/1.1")),
        *each(505, "version_unsupported", ask("GET / HTTP/0.9"), ask("GET / HTTP/1.2"), ask("GET / HTTP/2.0"),
              ask("GET / HTTP/9.9")),
        *each(400, "control_byte", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(range(64)),
              b"\x80\x2e\x01\x03\x01\x00\x15\x00\x00"),
        *each(400, "target_invalid", ask("GET web/ HTTP/1.1"), ask("GET * HTTP/1.1"), ask("GET ftp://web/ HTTP/1.1"),
              ask("GET \\\\web HTTP/1.1"),
              ask("GET /a#b HTTP/1.1"), ask("GET /a\\b HTTP/1.1"),
              ask("GET /?a#b HTTP/1.1"), ask("GET http:/web/ HTTP/1.1"), ask("GET http:web HTTP/1.1")),
    ],
    "hosts": [
        *each(400, "host_missing", get(host=None), ask("GET http://web/ HTTP/1.1", host=None)),
        *each(400, "host_repeated", get("Host: web"), get("Host: evil"), get("host: evil"),
              ask("GET http://web/ HTTP/1.1", "Host: evil")),
        *each(400, "host_userinfo", get(host="Host: a@web"), get(host="Host: a:b@web"), ask("GET http://evil@web/ HTTP/1.1"),
              ask("GET http://web:80@evil/ HTTP/1.1")),
        *each(400, "host_invalid", *(get(host=f"Host: {text}") for text in
                                     ("", "web evil", "web,evil", "web/", "web:x", "web:0", "web:65536", "web:80:80",
                                     "web?", "web#", "%77eb",
                                      "[::1", "[::1]x", "[zz]", "[1:2:3:4:5:6:7:8:9]", "we\xdf", "web\\evil", ":80", "a" * 256,
                                      "web:+80")),
              ask("GET http:/// HTTP/1.1"), ask("GET http://?x HTTP/1.1"), ask("GET http://we%62/ HTTP/1.1")),
        *each(400, "field_name_invalid", get("Host : evil")),
        *each(400, "obs_fold", get(" Host: evil")),
    ],
    "fields that Connection may not nominate": [
        *each(400, "connection_protected",
              get("Connection: host"), get("Connection: close, Host"), post("Connection: content-length", LENGTH, body=b"abcde"),
              post("Connection: Transfer-Encoding", CHUNKED, body=b"0\r\n\r\n"),
              get("Connection: x", "Connection: HOST")),
        *each(400, "connection_invalid", get("Connection: a b"), get("Connection: close;x"), get("Connection: @")),
    ],
    "expectations": [
        *each(417, "expect_unsupported", post("Expect: 200-ok", LENGTH, body=b"abcde"),
              post("Expect: 100-continue, x", LENGTH, body=b"abcde"),
              post("Expect: 100-continue", "Expect: 100-continue", LENGTH, body=b"abcde"), get("Expect:"),
              post("Expect: 100 continue", LENGTH, body=b"abcde"), post('Expect: "100-continue"', LENGTH, body=b"abcde")),
        *each(400, "obs_fold", post("Expect:", " 100-continue", LENGTH, body=b"abcde")),
    ],
    "paths that are another one when decoded again": [
        *each(400, "path_traversal", *(ask(f"GET {path} HTTP/1.1") for path in
                                       ("/..", "/../", "/a/../../b", "/%2e%2e/", "/.%2e/", "/a/%2e%2e/%2E%2E/b", "/a/..%2fb",
                                       "/a/..%5cb", "/..;/admin",
                                        "/a/..;x=y/b", "/%2e%2e%2fetc/passwd", "http://web/../x"))),
        *each(400, "path_nul", ask("GET /a%00 HTTP/1.1"), ask("GET /%00/../a HTTP/1.1"), ask("GET /a%00.png HTTP/1.1")),
        *each(400, "path_escape_invalid", ask("GET /%zz HTTP/1.1"), ask("GET /% HTTP/1.1"), ask("GET /%2 HTTP/1.1"),
              ask("GET /%u002e HTTP/1.1"),
              ask("GET /a%%32e HTTP/1.1")),
        *each(400, "path_overlong", ask("GET /%c0%ae%c0%ae/ HTTP/1.1"), ask("GET /%c0%af HTTP/1.1"), ask("GET /%e0%80%af HTTP/1.1"),
              ask("GET /%c1%9c HTTP/1.1"), ask("GET /%f0%80%80%af HTTP/1.1")),
    ],
    "tunnels": [
        *each(501, "connect_unsupported", ask("CONNECT web:80 HTTP/1.1", host="Host: web:80"),
              ask("CONNECT evil.example:443 HTTP/1.1", host="Host: evil.example:443")),
        *each(400, "target_invalid", ask("CONNECT web HTTP/1.1")),
        *each(400, "host_invalid", ask("CONNECT / HTTP/1.1"), ask("CONNECT http://web/ HTTP/1.1")),
    ],
    "too much": [
        *each(414, "start_line_too_long", ask("GET /" + "a" * 8192 + " HTTP/1.1"), b"GET /" + b"a" * 100000),
        *each(431, "fields_too_large", get("X: " + "a" * 33000), get(*(f"X{n}: {'a' * 1000}" for n in range(40))),
              get("a" * 40000)),
        *each(431, "too_many_fields", get(*["X: y"] * 200)),
    ],
}

CUT = {
    "chunk sizes": [
        *each(400, "chunk_size_invalid", *(chunked(size + b"\r\nabcde\r\n0\r\n\r\n") for size in
                                           (b"0x5", b"+5", b"-5", b"5 ", b" 5", b"5\t", b"5_0", b"g", b"", b"\x005", b"5\x00",
                                           b"5,", b"'5'"))),
        *each(400, "chunk_size_overflow", *(chunked(size + b"\r\nabcde\r\n0\r\n\r\n") for size in
                                            (b"8000000000000000", b"ffffffffffffffff", b"10000000000000005", b"00000000000000005",
                                            b"fffffffffffffffff"))),
    ],
    "chunk lines (TERM.EXT, EXT.TERM)": [
        *each(400, "chunk_line_end", chunked(b"5\nabcde\r\n0\r\n\r\n"), chunked(b"5\r\r\nabcde\r\n0\r\n\r\n"),
              chunked(b"5\rabcde\r\n0\r\n\r\n"),
              chunked(b"5;x\nabcde\r\n0\r\n\r\n"), chunked(b"5;x=y\n\r\nabcde\r\n0\r\n\r\n"), chunked(b"0\n\r\n")),
        *each(400, "chunk_extension_invalid", chunked(b"5;\r\nabcde\r\n0\r\n\r\n"), chunked(b"5;;x\r\nabcde\r\n0\r\n\r\n"),
              chunked(b"5;x=\r\nabcde\r\n0\r\n\r\n"),
              chunked(b'5;x="\r\nabcde\r\n0\r\n\r\n'), chunked(b'5;x="a"b\r\nabcde\r\n0\r\n\r\n'),
              chunked(b"5; x\r\nabcde\r\n0\r\n\r\n"),
              chunked(b'5;x="\n"\r\nabcde\r\n0\r\n\r\n'), chunked(b'5;x="\\\r\nabcde\r\n0\r\n\r\n'),
              chunked(b"5;x y\r\nabcde\r\n0\r\n\r\n"),
              chunked(b"5;\rx\r\nabcde\r\n0\r\n\r\n")),
        *each(400, "chunk_line_too_long", chunked(b"5;" + b"x" * 300 + b"\r\nabcde\r\n0\r\n\r\n")),
        *each(413, "chunk_extensions_too_large", chunked((b"1;" + b"x" * 200 + b"\r\na\r\n") * 30 + b"0\r\n\r\n")),
    ],
    "chunk data (SPILL)": [
        *each(400, "chunk_data_end", chunked(b"5\r\nabcdeXX0\r\n\r\n"), chunked(b"5\r\nabcde\n0\r\n\r\n"),
              chunked(b"5\r\nabcde\r0\r\n\r\n"),
              chunked(b"5\r\nabcdef\r\n0\r\n\r\n"), chunked(b"5\r\nabcde\r\r\n0\r\n\r\n"), chunked(b"5\r\nabcde0\r\n\r\n")),
    ],
    "trailers": [
        *each(400, "obs_fold", chunked(b"0\r\n X: y\r\n\r\n"), chunked(b"0\r\nX: y\r\n z\r\n\r\n")),
        *each(400, "bare_lf", chunked(b"0\r\nX: y\n\r\n"), chunked(b"0\r\n\n")),
        *each(400, "bare_cr", chunked(b"0\r\n\rX"), chunked(b"0\r\nX: y\rZ: a\r\n\r\n")),
        *each(400, "field_name_invalid", chunked(b"0\r\nX : y\r\n\r\n"),
              chunked(b"0\r\nGET /smuggled HTTP/1.1\r\nHost: web\r\n\r\n"), chunked(b"0\r\n: y\r\n\r\n")),
        *each(400, "field_colon_missing", chunked(b"0\r\nX\r\n\r\n")),
        *each(400, "control_byte", chunked(b"0\r\nX: \x00\r\n\r\n")),
        *each(431, "trailers_too_large", chunked(b"0\r\nX: " + b"a" * 9000 + b"\r\n\r\n")),
        *each(431, "too_many_trailers", chunked(b"0\r\n" + b"X: y\r\n" * 201 + b"\r\n")),
    ],
}

TAMED = {
    "fields of one connection, and what it nominates": [
        (get("Connection: X-Secret", "X-Secret: 1"), [], [b"X-Secret"]),
        (get("Connection: authorization, cookie", "Authorization: a", "Cookie: b"), [b"Authorization: a\r\n", b"Cookie: b\r\n"],
         []),
        (get("Connection: x-forwarded-for, X-Request-Id, traceparent", "traceparent: t", "X-Forwarded-For: 10.0.0.1"),
         [b"X-Forwarded-For: 127.0.0.1\r\n", b"X-Request-Id: ", b"traceparent: 00-"], []),
        (get("Keep-Alive: 1", "Proxy-Connection: x", "Proxy-Authorization: y", "TE: gzip"), [], [b"Keep-Alive", b"Proxy-", b"TE:"]),
    ],
    "who the client says that it is": [
        (get("X-Forwarded-Proto: https", "X-Forwarded-Host: evil", "X-Real-IP: 1.1.1.1", "Forwarded: for=1.1.1.1",
         "X-Forwarded-Port: 1",
             "X-Forwarded-Prefix: /x"),
         [b"X-Forwarded-Proto: http\r\n", b"X-Forwarded-Host: web\r\n", b"X-Forwarded-For: 127.0.0.1\r\n"],
         [b"evil", b"1.1.1.1", b"X-Forwarded-Port: 1\r\n", b"X-Forwarded-Prefix", b"\r\nForwarded"]),
        (get("X_Forwarded_For: 10.0.0.1", "Content_Length: 5", "Transfer_Encoding: chunked"), [], [b"_"]),
        (ask("GET http://web/x HTTP/1.1", host="Host: evil"), [b"GET /x HTTP/1.1\r\nHost: web\r\n"], [b"evil"]),
    ],
    "other protocols": [
        (get("Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABkAAQAAP__"), [],
         [b"pgrade", b"HTTP2-Settings", b"h2c"]),
        (get("Upgrade: websocket"), [], [b"pgrade"]),
        (get("Connection: Upgrade", "Upgrade: websocket, h2c"), [], [b"pgrade"]),
        (post("Connection: Upgrade", "Upgrade: websocket", LENGTH, body=b"abcde"), [b"\r\n\r\nabcde"], [b"pgrade"]),
        (ask("GET / HTTP/1.0", "Connection: Upgrade", "Upgrade: websocket"), [], [b"pgrade"]),
    ],
    "framing does not depend on the method": [
        *((ask(f"{method} / HTTP/1.1", "Content-Length: 53", body=SMUGGLED[:53]),
          [b"Content-Length: 53\r\n", b"\r\n\r\n" + SMUGGLED[:53]], [])
          for method in ("GET", "HEAD", "DELETE", "OPTIONS", "TRACE", "BREW")),
        (get(CHUNKED, body=b"5\r\nabcde\r\n0\r\n\r\n"), [b"Transfer-Encoding: chunked\r\n", b"abcde"], []),
    ],
    "chunks are made anew": [
        (chunked(b'005;a="\\"\xff;";b=c\r\nabcde\r\n000\r\n\r\n'), [b"\r\n5\r\nabcde\r\n0\r\n\r\n"], [b";"]),
        (chunked(b"0\r\nContent-Length: 5\r\nHost: evil\r\nAuthorization: x\r\nX-Service: y\r\nX_Y: z\r\nX-Kept: 1\r\n\r\n"),
         [b"\r\n0\r\nX-Kept: 1\r\n\r\n"], [b"evil", b"Authorization", b"Content-Length", b"X-Service", b"X_Y"]),
        (post("Transfer-Encoding: CHUNKED", body=b"1\r\na\r\n0\r\n\r\n"), [b"Transfer-Encoding: chunked\r\n"], [b"CHUNKED"]),
    ],
    "paths in their one form": [
        (ask("GET /a/./b/../%63%2f%7e?x=../%2e HTTP/1.1"), [b"GET /a/c%2F~?x=../%2e HTTP/1.1\r\n"], []),
        (ask("GET /a//b HTTP/1.1"), [b"GET /a//b HTTP/1.1\r\n"], []),
        (ask('GET /"<\xe9>{}?q={"a":"<\xe9>"} HTTP/1.1'), [b'GET /%22%3C%E9%3E%7B%7D?q={"a":"<%E9>"} HTTP/1.1\r\n'], []),
    ],
}
