/* Tells an instance who the client is, in headers that the client cannot forge. */
#ifndef PROXY_HEADERS_IDENTITY_H
#define PROXY_HEADERS_IDENTITY_H

#include "http1/http1_hop.h"

struct gw_exchange;
struct pen;
struct route_fields;
struct tls;

enum {
    /* Limit (bytes): All identity headers that an authentication policy adds to one request. */
    GW_IDENTITY_MAX = 64 * 1024
};

/* A verified client. It is immutable and reference-counted, and belongs to one edge thread. */
struct gw_identity {
    uint32_t refs;
    uint64_t policy; /* digest of the policy that verified the client; 0 for a certificate */
    struct bytes subject;
    struct bytes lines;       /* header lines, each ending in CRLF */
    struct bytes cookies;     /* Set-Cookie lines of a forward auth service, for the response */
    bool is_anonymous;        /* only the address was checked, so no credential may be forwarded */
    bool drops_authorization; /* the client's Authorization header is not the verified credential */
    bool replaces_cookies;    /* `lines` has all cookies that may be forwarded */
    uint8_t text[];
};

/* Copies the texts into a new identity with one reference. */
struct gw_identity *gw_identity_new(uint64_t policy, struct bytes subject, struct bytes lines);
/* Accepts NULL. */
void gw_identity_unref(struct gw_identity *identity);
/* Returns the identity in the client certificate of a session, or NULL if there is none. */
struct gw_identity *gw_identity_from_client_cert(const struct tls *tls);

/* Returns the subject that the route's policy verified, or else that of the client certificate. It
 * is empty if there is neither. */
struct bytes gw_identity_subject(const struct gw_exchange *ex);
/* If clients cannot send the identity header `name`, returns true and its verified value, or else
 * the client's address. Limits and load balancing use this value instead of the client's claim. */
bool gw_identity_header(const struct gw_exchange *ex, struct bytes name, struct bytes *ret_value);
/* Adds to `drop` every header of the client that could pass for a verified identity, whether or not
 * the gateway has a value for it. */
void gw_identity_drop(const struct gw_exchange *ex, const struct http1_head *head,
                      const uint8_t *data, struct http1_field_set *drop);
/* Returns the most bytes that gw_identity_put writes. */
size_t gw_identity_max(const struct gw_exchange *ex);
/* Writes the identity headers, except those that the route's `changes` remove or replace. */
void gw_identity_put(const struct gw_exchange *ex, struct pen *pen,
                     const struct route_fields *changes);

#endif
