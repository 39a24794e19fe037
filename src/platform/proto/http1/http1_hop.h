/* Finds the hop-by-hop fields of a received message, which a proxy must not forward.
 *
 * These are the connection-specific fields (flag H in http1_tables.h: Connection, Keep-Alive, TE,
 * Trailer, Transfer-Encoding, Upgrade, Expect, Proxy-*, ...) and every field that the Connection
 * header lists. Protected fields (Authorization, Cookie, X-Forwarded-*, traceparent, ...) are
 * forwarded even if Connection lists them. The parser rejects a message whose Connection header
 * lists Host, Content-Length or Transfer-Encoding. The proxy adds its own fields after this
 * removal, so a client cannot use Connection to remove them.
 *
 * Source: RFC 9110 section 7.6.1. The set of protected fields is the gateway's own rule. */
#ifndef HTTP1_HTTP1_HOP_H
#define HTTP1_HTTP1_HOP_H

#include "http1/http1_head.h"

/* A set of indices into http1_head.fields. */
struct http1_field_set {
    uint64_t bits[4];
};

_Static_assert(HTTP1_OWN_COUNT_MAX <= 256, "a field set has 256 bits");

static inline void http1_field_set_add(struct http1_field_set *set, size_t index)
{
    set->bits[index >> 6] |= UINT64_C(1) << (index & 63);
}

static inline bool http1_field_set_has(const struct http1_field_set *set, size_t index)
{
    return (set->bits[index >> 6] >> (index & 63)) & 1;
}

/* Adds every field with the well-known name `id` to the set. */
static inline void http1_field_set_add_name(struct http1_field_set *set,
                                            const struct http1_head *head, enum http1_header id)
{
    for (uint8_t i = head->first[id]; i != HTTP1_NO_FIELD; i = head->fields[i].next)
        http1_field_set_add(set, i);
}

/* Adds every field called `name` (any token, ignoring case) to the set. */
void http1_field_set_add_token(struct http1_field_set *set, const struct http1_head *head,
                               const uint8_t *data, struct bytes name);

/* Computes the set of fields that a proxy removes before forwarding. `head` must have been parsed
 * successfully from `data`. One Content-Length field stays in the message, since its value is
 * exact, unless the status is 204. A proxy that changes the body's framing must add that field to
 * the set. Never fails. */
void http1_hop_fields(const struct http1_head *head, const uint8_t *data,
                      struct http1_field_set *ret_set);

#endif
