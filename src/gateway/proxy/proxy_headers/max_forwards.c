/* Implements Max-Forwards for TRACE and OPTIONS, which users send to examine each gateway in a
 * chain.
 *
 * Max-Forwards is not defined for other methods, so for them the header is forwarded unchanged.
 *
 * Source: RFC 9110 sections 7.6.2, 9.3.7 (OPTIONS) and 9.3.8 (TRACE). */
#include "proxy_headers/max_forwards.h"

#include "check/check.h"
#include "http1/http1_write.h"
#include "proxy_headers/reply.h"
#include "proxy_io/pen.h"
#include "text/text.h"

/* Reads Max-Forwards of a TRACE or OPTIONS request. Returns false for other methods, or if the
 * header is missing or invalid. */
static bool read_max_forwards(const struct http1_head *head, const uint8_t *data,
                              uint64_t *ret_left)
{
    return (head->method == HTTP1_METHOD_TRACE || head->method == HTTP1_METHOD_OPTIONS) &&
           text_parse_u64(http1_head_value(head, data, HTTP1_HEADER_MAX_FORWARDS), ret_left) ==
               ERR_OK;
}

/* Writes the request head as it was received, but without the headers that carry credentials. */
static void write_trace_echo(struct writer *w, const struct http1_head *head, const uint8_t *data)
{
    static const enum http1_header secrets[] = {
        HTTP1_HEADER_AUTHORIZATION,
        HTTP1_HEADER_PROXY_AUTHORIZATION,
        HTTP1_HEADER_COOKIE,
        HTTP1_HEADER_X_CONSUL_TOKEN,
    };

    struct http1_field_set drop = {{0, 0}};
    for (size_t i = 0; i < COUNT_OF(secrets); i++) {
        http1_field_set_add_name(&drop, head, secrets[i]);
    }
    http1_write_request_line(w, http1_span_bytes(head->method_name, data),
                             http1_span_bytes(head->target, data));
    http1_write_fields(w, head, data, &drop);
    http1_write_end(w);
}

bool gw_hops_end(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    uint64_t left = 0;
    if (!read_max_forwards(head, data, &left) || left > 0) {
        return false;
    }
    struct gw_reply reply = {.status = 200};
    struct buf body;
    buf_init(&body, HTTP1_HEAD_MAX);
    if (head->method == HTTP1_METHOD_TRACE) {
        struct writer w = writer_of(&body);
        write_trace_echo(&w, head, data);
        CHECK(w.err == ERR_OK); /* the output is no longer than the received head */
        reply.type = BYTES_LITERAL("message/http");
        reply.body = buf_bytes(&body);
    } else {
        reply.fields =
            BYTES_LITERAL("Allow: GET, HEAD, POST, PUT, DELETE, OPTIONS, PATCH, TRACE\r\n");
    }
    gw_reply(ex, &reply);
    buf_done(&body);
    return true;
}

bool gw_hops_put(struct pen *pen, const struct http1_head *head, const uint8_t *data)
{
    uint64_t left = 0;
    if (!read_max_forwards(head, data, &left)) {
        return false;
    }
    char digits[TEXT_U64_MAX];
    pen_line(pen, BYTES_LITERAL("Max-Forwards: "), text_u64(left - 1, digits));
    return true;
}
