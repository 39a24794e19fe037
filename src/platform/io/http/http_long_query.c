/* Receives query strings that exceed the limit of a request line (see http_server_long_queries).
 *
 * The parser addresses a head with 16-bit offsets. A long query string is therefore moved out of
 * the head, which is then parsed as if its target ended with the question mark. */
#include "http/http_priv.h"

/* Returns how many bytes at the start of `data` can be part of a request target. */
static size_t target_len(struct bytes data)
{
    size_t len = 0;
    while (len < data.len && data.data[len] > ' ' && data.data[len] != 0x7f &&
           data.data[len] != '#') {
        len++;
    }
    return len;
}

/* Moves the query string out of `head_bytes`, which holds a request line that is too long. Returns
 * false if the request may not have a long query string. */
static bool begin_long_query(struct http_exchange *exchange)
{
    const struct http_server *server = exchange->request.server;
    const struct bytes line = buf_bytes(&exchange->head_bytes);
    const size_t start = bytes_find(line, ' ') + 1;
    const size_t mark = bytes_find(line, '?');
    if (start > mark || mark >= server->limits.http1.start_line_max / 2 ||
        !server->allows_long_query(server, bytes_of(line.data + start, mark - start))) {
        return false;
    }
    const struct bytes query = bytes_from(line, mark + 1);
    const struct bytes rest = bytes_from(query, target_len(query));
    if (query.len == rest.len ||
        buf_append(&exchange->long_query, bytes_of(query.data, query.len - rest.len)) != ERR_OK) {
        return false;
    }
    exchange->is_in_long_query = rest.len == 0;
    if (rest.len > 0) {
        memmove(exchange->head_bytes.data + mark + 1, rest.data, rest.len);
    }
    exchange->head_bytes.len = mark + 1 + rest.len;
    http1_head_init_request(exchange->head, &server->unlimited);
    return true;
}

enum err http_exchange_feed_head(struct http_exchange *exchange, struct bytes data,
                                 size_t *ret_used)
{
    struct http1_head *head = exchange->head;
    struct buf *held = &exchange->head_bytes;
    if (exchange->is_in_long_query) {
        *ret_used = target_len(data);
        exchange->is_in_long_query = *ret_used == data.len;
        if (buf_append(&exchange->long_query, bytes_of(data.data, *ret_used)) == ERR_OK) {
            return ERR_INCOMPLETE;
        }
        head->reason = HTTP1_REASON_START_LINE_TOO_LONG;
        return ERR_BAD_INPUT;
    }
    const size_t before = held->len;
    const enum err err = http_head_feed(head, held, data, ret_used);
    if (err != ERR_BAD_INPUT || head->reason != HTTP1_REASON_START_LINE_TOO_LONG ||
        exchange->request.server->allows_long_query == NULL || exchange->long_query.len > 0) {
        return err;
    }
    /* Keep only what the parser has scanned, so that no byte after the request line is consumed. */
    const size_t scanned = head->scanned - before;
    held->len = before;
    CHECK_OK(buf_append(held, bytes_of(data.data, scanned)));
    if (!begin_long_query(exchange)) {
        return err;
    }
    *ret_used = scanned;
    return ERR_INCOMPLETE;
}
