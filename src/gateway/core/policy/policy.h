/* Gateway policies: per-service settings for load balancing, circuit breaking, limits, retries and
 * timeouts.
 *
 * This module builds on the shape module and on the modules whose settings it stores: balance,
 * breaker and limit. Each of these defines its own settings struct; this module gives the settings
 * their names in files and their field numbers in rows. Adding a setting takes one line in
 * policy.c.
 *
 * A setting that a service omits comes from the policy for "*", or else from the defaults, because
 * the rows are loaded on top of each other. */
#ifndef POLICY_POLICY_H
#define POLICY_POLICY_H

#include "balance/balance.h"
#include "breaker/breaker.h"
#include "breaker/retry.h"
#include "limit/limit.h"
#include "map/ip_set.h"
#include "shape/shape.h"

enum {
    /* Limit (count): Services with a TCP port in the gateway file. */
    POLICY_TCP_PORTS_MAX = 256,
    /* Limit (bytes): The CA certificates in `tls.ca_pem` or `certificates.ca_pem`. */
    POLICY_AUTHORITIES_MAX = 512 * 1024,
    /* Limit (count): Addresses in the `upstreams` of a service. */
    POLICY_AT_MAX = 4096
};

/* The key of the policy that applies to all services. */
#define POLICY_OF_ALL BYTES_LITERAL("*")

/* TLS settings for connections to a service's instances. */
struct tls_cfg {
    bool given; /* true if TLS is configured; it is then used unless `off` is set */
    bool off;
    bool any; /* if true, any certificate is accepted */
    /* Name that the certificate must match; empty for the instance's host name or address. */
    struct bytes name;
    /* CA certificates in PEM format; empty to use the CAs that the node trusts. */
    struct bytes authorities;
    uint64_t authorities_digest;
    uint64_t digest; /* hash of the settings used to verify an instance's certificate */
};

/* The HTTP version in which the gateway sends requests to a service's instances. */
enum policy_protocol {
    POLICY_HTTP1,
    POLICY_H2
};

/* Whether the gateway buffers a request body of unknown length to send a Content-Length. */
enum policy_body_buffering {
    POLICY_BUFFER_AUTO, /* if the body is small and arrives quickly */
    POLICY_BUFFER_ALWAYS,
    POLICY_BUFFER_NEVER
};

/* The ACME challenge for hosts that are not wildcards. */
enum policy_acme_challenge {
    POLICY_CHALLENGE_HTTP,
    POLICY_CHALLENGE_DNS
};

/* How the gateway obtains certificates and uses HTTPS. Set only in the policy for all services. */
struct certificates_cfg {
    struct bytes email;     /* contact address of the ACME account */
    struct bytes directory; /* URL of the ACME directory; see policy_acme_directory */
    struct bytes ca_pem;    /* CA certificates of the ACME server; empty for the node's CAs */
    clk_ns hsts;            /* max-age of Strict-Transport-Security; 0 for no such header */
    bool redirect;          /* redirect HTTP to HTTPS for hosts that have a certificate */
    uint8_t challenge;      /* enum policy_acme_challenge */
    /* The host whose certificate a client gets if nothing covers the name that it requests. */
    struct bytes default_name;
    /* External account binding: the CA's key ID, and a reference to the secret with the MAC key. */
    struct bytes eab_key_id;
    struct bytes eab_hmac_key;
};

/* The TCP port that the gateway routes to a service. */
struct tcp_cfg {
    bool given;
    uint32_t port;            /* 0 if the service has no port */
    uint32_t max_connections; /* per node */
    clk_ns idle_timeout;      /* 0 to use the service's `tunnel_timeout` */
    struct shape_list allow;  /* networks of the allowed clients; empty allows all */
    struct ip_set allowed;    /* `allow`, compiled */
};

/* The default of `policy.traced`: new traces are sampled up to a rate instead of by a share. */
#define POLICY_TRACED_BY_RATE UINT32_MAX

/* How a guard treats the guards of broader routes (traffic_guard.h). */
enum policy_guards {
    POLICY_GUARDS_AUTO, /* combine if the cluster was created at feature level 5 or later */
    POLICY_GUARDS_COMBINE,
    POLICY_GUARDS_REPLACE
};

struct policy {
    struct balance_cfg balance;
    struct breaker_cfg breaker;
    struct retry_cfg retry;
    struct limit_cfg limit;
    clk_ns timeout;         /* timeout of a whole request; CLK_NEVER for none */
    clk_ns try_timeout;     /* timeout of one attempt, until the response headers arrive */
    clk_ns connect_timeout; /* timeout for connecting, per attempt */
    /* Idle timeout of a response that has begun; if 0, it depends on the content type. */
    clk_ns idle_timeout;
    /* Connection timeouts; 0 selects the gateway's default. */
    clk_ns tunnel_timeout;             /* for a WebSocket without traffic */
    clk_ns keepalive_timeout;          /* for an idle client connection after a response */
    clk_ns upstream_keepalive_timeout; /* for an idle pooled connection to an instance */
    clk_ns header_timeout; /* for reading request headers; can be set only under `defaults` */
    clk_ns body_timeout;   /* for a body transfer that makes no progress */
    uint32_t body_rate; /* minimum rate of a request body in bytes per second; 0 for no minimum */
    /* Share of requests written to the access log, in thousandths. Failures are always logged. */
    uint32_t logged;
    /* Share of the traces started by the gateway that are sampled, in thousandths, or
     * POLICY_TRACED_BY_RATE. */
    uint32_t traced;
    /* Fixed addresses such as "10.0.0.7:8080", used instead of the registry's instances. */
    struct shape_list at;
    struct tls_cfg tls;
    struct shape_list error_pages; /* see route_error_page.h */
    struct tcp_cfg tcp;
    struct certificates_cfg certificates;
    /* Authentication policies (auth_policy.h) by name; used only in the policy for all services. */
    struct shape_list auth;
    uint8_t guards; /* enum policy_guards; used only in the policy for all services */
    uint8_t buffer; /* enum policy_body_buffering */
    /* An attempt that times out may be retried. The instance may still be working on the request,
     * so this is true only if `try_timeout` or `retries.max` is set explicitly. */
    bool retries_timeouts;
    bool has_try_timeout; /* `try_timeout` is set explicitly */
    uint8_t protocol;     /* enum policy_protocol */
};

extern const struct shape POLICY_SHAPE;

static inline bool policy_speaks_tls(const struct policy *policy)
{
    return policy->tls.given && !policy->tls.off;
}

/* Returns the URL of the ACME directory, which is Let's Encrypt if only `email` is set. Returns an
 * empty slice if the gateway does not order certificates. */
struct bytes policy_acme_directory(const struct policy *policy);

enum {
    POLICY_GATEWAY_WIDE_MAX = 4
};

/* The names of the settings of the whole gateway; NULL-terminated. Files have these settings at the
 * top level, and the policy for all services stores them. */
extern const char *const POLICY_GATEWAY_WIDE[POLICY_GATEWAY_WIDE_MAX + 1];
bool policy_is_gateway_wide(struct bytes name);

/* Returns a policy with the default settings. */
struct policy policy_default(void);

/* Decodes `fields`, a row in the POLICY_SHAPE format, on top of `*policy` and fully validates the
 * result. Slices are borrowed from the row, and lists from the arena. Returns ERR_BAD_INPUT with a
 * static message in `*ret_reason`, or ERR_FULL if the arena is full. */
ERR_CHECKED enum err policy_load(struct bytes fields, struct arena *arena, struct policy *policy,
                                 const char **ret_reason);

#endif
