/* Internals of the DNS frontend: the state of each edge thread, and the state of a query in
 * progress.
 *
 * Except for the metrics, every object here belongs to a single edge thread. */
#ifndef DNS_DNS_PRIV_H
#define DNS_DNS_PRIV_H

#include "dns/dns.h"
#include "dns/dns_forwarder.h"
#include "dns/dns_zone.h"
#include "limit/limit.h"
#include "loop/tcp.h"
#include "loop/udp.h"
#include "metrics/metrics.h"
#include "net/net_set.h"
#include "token_cache/token_cache.h"

enum {
    DNS_ALIASES_MAX = 3, /* maximum CNAME records in one response */
    /* Maximum SRV records in one response; more than fit in any DNS message. */
    DNS_PICKED_MAX = 4096,
    DNS_CACHE_BYTES = 4 * 1024 * 1024,
    DNS_LOOKUPS_MAX = 256, /* maximum concurrent recursor lookups per edge thread */
    /* Maximum queries per edge thread that wait for recursor lookups, and as many again that wait
     * for the directory of instances. */
    DNS_WAITERS_MAX = 1024,
    DNS_TRUNCATION_SLOTS = 16
};

/* The outcome of a DNS query. A table in dns_response.c maps each outcome to a response code and an
 * extended error reason. */
enum dns_outcome {
    DNS_ANSWERED,
    DNS_NO_NAME,
    DNS_MALFORMED,
    DNS_OTHER_EDNS,
    DNS_NOT_IMPLEMENTED,
    DNS_NO_RECURSORS,
    DNS_NO_RECURSION,
    DNS_NO_TOKENS_YET,
    DNS_UNKNOWN_TOKEN,
    DNS_NOT_READY,
    DNS_OTHER_DATACENTER,
    DNS_RECURSORS_FAILED,
    DNS_BUSY,
    DNS_SENT_TO_TCP,
    DNS_DROPPED,
    DNS_OUTCOMES
};

/* Returns the outcome's name, such as "no_name", as a static string. */
const char *dns_outcome_name(enum dns_outcome outcome);

struct dns_stats {
    struct metric_counter outcomes[DNS_OUTCOMES];
    struct metric_counter truncated;
    struct metric_counter rendered;
    struct metric_counter cached;
    struct metric_counter forwarded;
    struct metric_gauge connections;
};

/* The sockets, zone, cache and recursor lookups of one edge thread. */
struct dns_thread_state {
    _Alignas(64) struct dns_server *dns;
    const struct dns_cfg *cfg;
    const struct ip_set *clients; /* `cfg->clients`, parsed */
    const uint8_t *token; /* hash of the DNS ACL token's secret; NULL if no token is configured */
    struct node_edge *node;
    struct loop *loop;
    struct dns_zone_cache zone;
    struct token_cache_catch_up_wait tokens;
    struct udp_socket udp;
    struct tcp_listener listener;
    bool has_udp;
    bool has_tcp;
    /* Number of open sockets, connections and lookups. This thread's DNS service has stopped when
     * the count reaches 0. */
    uint32_t open;

    struct limit_table networks; /* per-network rate limits for untrusted sources */
    struct limit_table totals;
    struct buf chosen; /* scratch memory for a dns_target_index_list */

    struct dns_srv_target {
        uint32_t target;
        uint32_t name_at; /* offset of the target's name in the message */
    } *picked;

    struct list conns; /* TCP connections, longest idle first */
    uint32_t conn_count;
    size_t conn_bytes; /* total size of the connections' buffers */
    uint8_t *message;  /* scratch buffer for building a TCP response */

    struct token_cache_catch_up_wait directory;
    struct list unknown_callers; /* the queries that wait for `directory` */
    uint32_t unknown_caller_count;

    struct dns_lru cache;
    struct list lookups;
    uint32_t lookup_count;
    uint32_t waiter_count;
    uint32_t recursor; /* index of the recursor that responded most recently */
    /* when each recursor's failure was last logged; 0 if never */
    clk_ns failure_logged_at[DNS_RECURSORS_MAX];
    /* when a truncated response was last logged, by the hash of its name; 0 if never */
    clk_ns truncation_logged_at[DNS_TRUNCATION_SLOTS];

    struct dns_stats stats;
};

/* Decrements `edge->open` when a socket, connection or lookup ends. The last call frees the
 * thread's DNS state. */
void dns_thread_state_unref(struct dns_thread_state *edge);

struct dns_conn;

/* A query in progress, and the destination of its response. */
struct dns_request {
    struct dns_thread_state *edge;
    struct dns_conn *conn; /* NULL if the query arrived by UDP; the response then goes to `path` */
    /* if not NULL, gets the response instead of `conn` or `path` */
    struct dns_forward_request *forward;
    struct udp_peer_and_local_address path;
    size_t max;     /* maximum response size in bytes */
    bool is_remote; /* true if the query came from another machine */
    bool may_recurse;
    bool agent_recurses; /* true if the query came from a client agent that has its own recursors */
    bool has_awaited_directory;
    uint32_t alias_count;
    struct dnsmsg_query query;

    /* The CNAME chain followed so far: the target of the queried name, then the target of that
     * target, and so on. */
    struct dns_cname {
        uint32_t ttl_s;
        struct dnsmsg_name name;
    } aliases[DNS_ALIASES_MAX];
};

/* Returns the name that still has to be resolved: the last CNAME target, or the queried name if
 * there is no CNAME. */
static inline const struct dnsmsg_name *dns_request_current_name(const struct dns_request *request)
{
    return request->alias_count == 0 ? &request->query.question.name
                                     : &request->aliases[request->alias_count - 1].name;
}

/* ---- clients and transports: dns_frontend.c, dns_tcp.c --------------------------------------- */

/* Sets `is_remote` and `may_recurse` from the source address in `request->path`. Returns true if
 * the source is trusted (this machine, or listed in --dns-clients). */
bool dns_request_classify_source(struct dns_request *request);
/* Returns a buffer of `request->max` bytes for the response. Write the response there, then pass
 * its length to dns_send_response. */
uint8_t *dns_response_buffer(struct dns_request *request);
void dns_send_response(struct dns_request *request, size_t len);

void dns_on_datagrams(struct udp_socket *socket, enum err err, const struct udp_datagram *datagrams,
                      size_t count);
void dns_on_accept(struct tcp_listener *listener, int fd);
uint8_t *dns_conn_response_buffer(struct dns_conn *conn);
void dns_conn_send(struct dns_conn *conn, size_t len);
/* dns_conn_add_pending_query and dns_conn_end_pending_query count the connection's queries that are
 * waiting for a recursor or the directory. The connection is not freed while any is waiting. */
void dns_conn_add_pending_query(struct dns_conn *conn);
void dns_conn_end_pending_query(struct dns_conn *conn);
void dns_conns_close(struct dns_thread_state *edge);

/* ---- senders: dns_caller.c ------------------------------------------------------------------- */

/* Returns true if the query now waits for the directory of instances, or was rejected because too
 * many do. The query then passes dns_respond again. `cfg` has the domains that apply to it. */
bool dns_awaits_directory(struct dns_request *request, struct bytes message,
                          const struct dns_cfg *cfg);
/* Returns the deployed service on this node that has sent the query, or NULL. The result is always
 * NULL in a cluster without isolated services. */
const struct access_holder *dns_find_calling_service(const struct dns_request *request);
/* Responds with SERVFAIL to the queries that are waiting for the directory of instances. */
void dns_unknown_callers_abort(struct dns_thread_state *edge);

/* ---- responses: dns_response.c, dns_records.c ------------------------------------------------ */

/* Responds to a query, now or later. `code` is the result of parsing `message`. Must be called from
 * the callback of dns_zone_with_snapshot. */
void dns_respond(struct dns_request *request, struct bytes message, enum dnsmsg_rcode code);
/* Returns why a query is malformed or unsupported, or DNS_ANSWERED if it is neither. */
enum dns_outcome dns_validate_query(const struct dnsmsg_query *query, enum dnsmsg_rcode code);
/* Sends a response that reports `outcome` and contains no records. */
void dns_respond_with_status_only(struct dns_request *request, enum dns_outcome outcome);
/* Responds with the query's CNAME chain followed by the records of `message`, an already validated
 * recursor response that is `age_s` seconds old. `message` is empty if no recursor responded. */
void dns_respond_from_recursor(struct dns_request *request, struct bytes message, uint32_t age_s);

struct dns_response_builder {
    struct dns_request *request;
    const struct dns_cfg *cfg; /* the node's settings, or those of the agent that sent the query */
    struct dnsmsg_writer w;
    const struct access_holder *who;     /* token for ACL checks; NULL if no checks are made */
    const struct access_holder *service; /* the deployed service that has sent the query, or NULL */
    uint16_t flags;
    /* true if the response depends on the client's subnet; see dnsmsg_response_rcode_and_flags */
    bool is_for_subnet;
    bool omits_answers; /* some answer records did not fit, even if the TC flag is not set */
};

/* The owner name of the records being written, and the message section they go in. */
struct dns_record_name_and_section {
    enum dnsmsg_section section;
    struct bytes name;
    size_t at; /* offset of the name in the message; 0 if not known */
};

/* Writes the subject's records of the given type. Returns ERR_NOT_FOUND if the name does not exist;
 * ERR_INCOMPLETE, with nothing written, if the name is an alias of `*ret_alias`; ERR_DENIED if a
 * prepared query's token no longer exists; otherwise the errors of dns_zone_get_target_set. */
ERR_CHECKED enum err dns_records_write(struct dns_response_builder *reply,
                                       const struct dns_parsed_name *subject, uint16_t type,
                                       const struct dns_record_name_and_section *owner,
                                       struct dns_cname *ret_alias);
void dns_records_write_soa(struct dns_response_builder *reply, enum dnsmsg_section section,
                           struct bytes domain);
/* Writes NS records that name some of the cluster's nodes as the domain's servers, and the address
 * records of these nodes. */
void dns_records_write_ns(struct dns_response_builder *reply, enum dnsmsg_section section,
                          struct bytes domain);

/* ---- names outside our domains: dns_cache.c, dns_recursor_lookup.c --------------------------- */

enum {
    DNS_KEY_MAX = DNSMSG_NAME_MAX + 5
};

/* Builds the query's cache key in `dest`. Queries with equal keys can share one recursor
 * response. */
struct bytes dns_cache_key(const struct dns_request *request, uint8_t dest[DNS_KEY_MAX]);
/* Responds to the query from the cache. Returns false if the cache has no valid entry. */
bool dns_respond_from_cache(struct dns_request *request, struct bytes key);
/* Caches a recursor's response until its TTL expires. Returns false if the response's records
 * cannot be parsed. */
bool dns_cache_put(struct dns_thread_state *edge, struct bytes key, struct bytes message);
/* Returns how many seconds a record from a recursor may be cached, here or by clients. */
uint32_t dns_cache_capped_record_ttl_s(const struct dnsmsg_record *record);

/* Resolves a query from the cache or through a recursor, and responds now or later. `request` is
 * copied. */
void dns_lookup_start(struct dns_request *request);
/* Aborts all recursor lookups of this edge thread, and responds to every query that is waiting for
 * them. */
void dns_lookups_abort(struct dns_thread_state *edge);

#endif
