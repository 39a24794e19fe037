/* Internal declarations of the prober, shared only by the files in this directory.
 *
 *   prober.c         schedules attempts, chooses the address, and evaluates the result
 *   prober_http.c    HTTP, with prober_exchange.c and prober_response.c
 *   prober_socket.c  TCP and UDP
 *   prober_h2.c      gRPC and H2PING, also with prober_exchange.c
 *   prober_script.c  scripts */
#ifndef PROBER_PROBER_PRIV_H
#define PROBER_PROBER_PRIV_H

#include "http/http_client.h"
#include "loop/loop_delay.h"
#include "prober/prober.h"
#include "resolver/resolver.h"
#include "text/url.h"

enum {
    PROBE_HOST_MAX = 256,
    /* a check's output: the response plus the text before it */
    PROBE_TEXT_MAX = PROBER_OUTPUT_KEPT + REGISTRY_URL_MAX * 2
};

#define PROBE_USER_AGENT "Consul Health Check"

/* Limits concurrent attempts: the probes that wait for a slot, and the number of free slots. */
struct probe_concurrency_limit {
    struct list waiting;
    uint32_t free;
};

/* The state that all probes of one event loop share. Only the thread of that loop uses it. */
struct prober {
    struct loop *loop;
    struct tls_context *trust;
    struct resolver *resolver; /* the resolver; created when the first host name must be resolved */
    struct probe_concurrency_limit network_slots;
    struct probe_concurrency_limit script_slots;
    struct loop_call assign_slots;
    struct loop_call close;
    struct loop_timer tick; /* lets the loop notice its delays while any attempt is in progress */
    uint32_t probes;        /* number of probes not yet freed */
    uint32_t never_run;     /* number of probes that have not made their first attempt */
    void (*on_closed)(void *self);
    void *on_closed_self;
};

/* The implementation of one type of check. */
struct probe_type_ops {
    const char *verb; /* text that precedes the address in the check's output */
    /* Starts one attempt against probe->addr. The attempt ends with probe_finish_attempt or
     * probe_fail, possibly before this function returns. */
    void (*start)(struct probe *probe);
    /* Aborts the current attempt, which then ends soon, from the loop. May be called more than
     * once. */
    void (*cancel)(struct probe *probe);
};

extern const struct probe_type_ops PROBE_HTTP;
extern const struct probe_type_ops PROBE_TCP;
extern const struct probe_type_ops PROBE_UDP;
extern const struct probe_type_ops PROBE_GRPC;
extern const struct probe_type_ops PROBE_H2PING;
extern const struct probe_type_ops PROBE_SCRIPT;

enum probe_state {
    PROBE_PAUSING,
    PROBE_WAITING, /* waiting for a free slot */
    PROBE_RESOLVING,
    PROBE_RUNNING
};

/* One periodic check. It cycles through the values of enum probe_state in order, and skips
 * PROBE_RESOLVING unless a host name needs a lookup. */
struct probe {
    struct prober *prober;
    const struct probe_type_ops *kind;
    struct probe_cfg cfg;          /* copy of the configuration; its `check` field is not kept */
    struct registry_check_def def; /* slices point into `kept` */
    uint64_t digest;
    enum registry_status status; /* the last reported status */
    enum probe_state state;
    struct loop_timer timer;
    struct list wait_link;
    struct resolver_lookup lookup;
    void *attempt; /* type-specific state of the current attempt; freed when the attempt ends */
    char *host;    /* owned; "" if the definition has no host */
    struct net_addr addr;    /* the address to probe, with the port from the definition */
    struct net_addr *others; /* owned: the host's other addresses, in the order to try them */
    uint8_t other_count;
    uint8_t untried;    /* number of `others` not yet tried in this attempt */
    clk_ns known_until; /* when the addresses resolved from the host name expire */
    struct suspicion_probe_attempts attempts;
    uint16_t port;
    uint32_t successes;
    uint32_t failures;
    bool has_run;
    bool was_refused; /* the last attempt's connection */
    /* The check has been passing or warning since it started here or was last registered. */
    bool has_passed;
    bool is_spread;  /* the probe has been given its random offset within the interval */
    bool is_stopped; /* the probe is freed when its current attempt ends */
    uint8_t kept[];
};

/* Returns the resolver, and creates it on first use. */
struct resolver *prober_resolver(struct prober *prober);
/* Returns how long to wait for a connection. This is less than the check's timeout while other
 * addresses remain to be tried. */
clk_ns probe_connect_timeout(const struct probe *probe);
/* Ends the current attempt with this result. `output` may point into probe->attempt. */
void probe_finish_attempt(struct probe *probe, enum registry_status status, struct bytes output);
/* Ends the current attempt as critical. The output is the check type's verb, the address, and
 * `why`. */
void probe_fail(struct probe *probe, const char *why);
/* Ends the current attempt as critical because no connection was made, unless another address of
 * the host can be tried first. `refusal` is the reason if the server was reached but the TLS
 * handshake failed, and "" otherwise. */
void probe_try_next_address_or_fail(struct probe *probe, enum err err, const char *refusal);
/* Returns a static string that describes a network error. */
const char *probe_error_text(enum err err);
/* Returns the probe's target for display, without secrets. The result points into the definition or
 * into `to`. This function initializes `to`, and the caller must release it with buf_done. */
struct bytes probe_redacted_target(const struct probe *probe, struct buf *to);
/* Splits the "host[:port]" of a URL. Returns false if it has no host that can be resolved. */
bool probe_split_authority(const struct text_url *url, char host[PROBE_HOST_MAX],
                           uint16_t *ret_port);

static inline struct bytes probe_tls_name(const struct probe *probe)
{
    return probe->def.tls_name.len > 0 ? probe->def.tls_name : bytes_of_str(probe->host);
}

static inline size_t probe_output_max(const struct probe *probe)
{
    size_t max = probe->def.output_max;
    return max > 0 && max < PROBER_OUTPUT_KEPT ? max : PROBER_OUTPUT_KEPT;
}

#endif
