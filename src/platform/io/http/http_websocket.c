/* Recognizes WebSocket upgrade requests and writes the handshake response. */
#include "http/http_websocket.h"

#include "text/text.h"

#include <openssl/evp.h>
#include <openssl/sha.h>

#define KEY_SUFFIX "258EAFA5-E914-47DA-95CA-C5AB0DC85B11" /* RFC 6455 section 1.3 */

enum {
    KEY_LEN = 24 /* length of Sec-WebSocket-Key: 16 bytes in base64 */
};

bool http_websocket_is_upgrade(const struct http1_head *head, const uint8_t *data)
{
    return head->method == HTTP1_METHOD_GET && head->upgrade == HTTP1_UPGRADE_WEBSOCKET &&
           http1_head_value(head, data, HTTP1_HEADER_SEC_WEBSOCKET_KEY).len == KEY_LEN &&
           bytes_eq_str(http1_head_find(head, data, BYTES_LITERAL("Sec-WebSocket-Version")), "13");
}

static struct bytes offered_protocols(const struct http1_head *head, const uint8_t *data)
{
    return http1_head_find(head, data, BYTES_LITERAL("Sec-WebSocket-Protocol"));
}

struct bytes http_websocket_find_protocol(const struct http1_head *head, const uint8_t *data,
                                          struct bytes prefix)
{
    struct bytes rest = offered_protocols(head, data);
    for (struct bytes one; text_next_item(&rest, &one);) {
        if (bytes_has_prefix(one, prefix)) {
            return bytes_from(one, prefix.len);
        }
    }
    return bytes_of(NULL, 0);
}

enum err http_websocket_accept(const struct http1_head *head, const uint8_t *data, struct buf *to)
{
    struct bytes key = http1_head_value(head, data, HTTP1_HEADER_SEC_WEBSOCKET_KEY);
    CHECK(key.len == KEY_LEN);
    uint8_t proof[KEY_LEN + sizeof(KEY_SUFFIX) - 1];
    uint8_t hash[SHA_DIGEST_LENGTH];
    memcpy(proof, key.data, KEY_LEN);
    memcpy(proof + KEY_LEN, KEY_SUFFIX, sizeof(proof) - KEY_LEN);
    int rc = EVP_Digest(proof, sizeof(proof), hash, NULL, EVP_sha1(), NULL);
    CHECK(rc == 1);
    struct writer w = writer_of(to);
    write_raw(&w, BYTES_LITERAL("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n"
                                "Connection: Upgrade\r\nSec-WebSocket-Accept: "));
    if (w.err == ERR_OK) {
        w.err = text_base64_encode(bytes_of(hash, sizeof(hash)), to);
    }
    struct bytes rest = offered_protocols(head, data);
    for (struct bytes one; text_next_item(&rest, &one);) {
        if (bytes_eq_str(one, "flotilla")) {
            write_raw(&w, BYTES_LITERAL("\r\nSec-WebSocket-Protocol: flotilla"));
            break;
        }
    }
    write_raw(&w, BYTES_LITERAL("\r\n\r\n"));
    return w.err;
}
