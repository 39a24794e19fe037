/* Applies the cluster's certificates to clients: chooses the certificate of a handshake, responds
 * to ACME challenges, and redirects HTTP to HTTPS.
 *
 * A struct gateway_tls_hosts is built with each routing table and shared like it. It is immutable
 * once an edge thread has it, so nothing here takes a lock or needs a quorum. */
#ifndef ROUTING_HTTPS_H
#define ROUTING_HTTPS_H

#include "certificate/certificate.h"
#include "http1/http1_head.h"
#include "map/map.h"
#include "tls/tls_identity.h"

struct gw_asked;
struct gw_exchange;
struct traffic_guards;
struct traffic_rule;

/* A name that has a stored certificate, or a routed host for which the cluster orders one. */
struct gateway_tls_host {
    struct map_node by_name;
    struct tls_identity *identity; /* owned; NULL if this node has no certificate for the name */
    uint64_t chain_hash;
    clk_ms not_after_ms; /* 0 if no certificate is stored */
    uint32_t failures;
    uint8_t state; /* enum certificate_state */
    bool is_manual;
    bool is_ordered; /* the gateway responds to the host's ACME challenges */
    char name[];
};

struct gateway_tls_hosts {
    struct map map;
    char thumbprint[CERTIFICATE_THUMBPRINT_BYTES]; /* of the ACME account, if a host is ordered */
    /* The certificate that `certificates.default` selects, or NULL. Borrowed from `map`. */
    const struct tls_identity *configured_default;
    /* The first certificate by name that has not expired, or else the first; NULL if none loads. */
    const struct gateway_tls_host *first;
    uint16_t https_port; /* port of this node's TLS listener; 0 to send no redirects */
};

/* Returns the entry with exactly this name, or NULL. `hosts` may be NULL. */
struct gateway_tls_host *gateway_hosts_find(const struct gateway_tls_hosts *hosts,
                                            struct bytes name);
/* Returns the entry with this name, which is created if necessary. */
struct gateway_tls_host *gateway_hosts_find_or_add(struct gateway_tls_hosts *hosts,
                                                   struct bytes name);
/* Accepts NULL. */
void gateway_hosts_free(struct gateway_tls_hosts *hosts);

/* Returns the best certificate for a name in lower case, or NULL. `hosts` may be NULL. */
const struct tls_identity *gateway_hosts_select_certificate(const struct gateway_tls_hosts *hosts,
                                                            struct bytes name);

/* Chooses the certificate for a handshake. `edge` is the struct gateway_edge. */
tls_identity_find_fn gateway_edge_identity;

/* True if the request would be redirected to HTTPS when it comes directly from a remote client.
 * `hosts`, the request's route `rule` and its `guards` may be NULL. */
bool gw_https_would_redirect(const struct gateway_tls_hosts *hosts, const struct traffic_rule *rule,
                             const struct traffic_guards *guards, const struct gw_asked *request);
/* Responds to an ACME challenge or redirects to HTTPS, and returns true if it did either. `rule`
 * and `guards` are as above. Call it only if the request's table has hosts. */
bool gw_https_answers(struct gw_exchange *ex, const struct traffic_rule *rule,
                      const struct traffic_guards *guards, const struct gw_asked *request);

#endif
