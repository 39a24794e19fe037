/* Starts and stops the DNS frontend on all edge threads, and registers its metrics. */
#include "dns/dns.h"

#include "dns/dns_priv.h"
#include "file/file.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "text/text.h"

#include <semaphore.h>
#include <stdio.h>

enum {
    CHOSEN_BYTES = 64 * 1024 * 1024,
    NETWORK_BUCKETS = 1024,
    LABELS_MAX = 64
};

static const struct {
    enum metric_id id;
    size_t offset;
} DNS_METRICS[] = {
    {METRIC_DNS_TRUNCATED, offsetof(struct dns_stats, truncated)},
    {METRIC_DNS_RENDERED, offsetof(struct dns_stats, rendered)},
    {METRIC_DNS_CACHED, offsetof(struct dns_stats, cached)},
    {METRIC_DNS_FORWARDED, offsetof(struct dns_stats, forwarded)},
    {METRIC_DNS_CONNECTIONS, offsetof(struct dns_stats, connections)},
};

enum {
    METRICS_EACH = DNS_OUTCOMES + COUNT_OF(DNS_METRICS)
};

struct dns_metric {
    struct metric_entry entry;
    char labels[LABELS_MAX];
};

struct dns_server {
    struct dns_cfg cfg;
    struct ip_set clients;
    uint8_t token[ACCESS_HASH_BYTES];
    uint32_t count;
    struct dns_thread_state *edges;
    struct dns_metric *metrics;
    _Atomic uint32_t running; /* number of edge threads that have not stopped yet */
    void (*on_stopped)(void *self);
    void *on_stopped_self;

    /* Completion signal and result of starting one edge thread. */
    sem_t done;
    enum err err;
    struct err_note note;
};

/* ---- stopping -------------------------------------------------------------------------------- */

void dns_thread_state_unref(struct dns_thread_state *edge)
{
    struct dns_server *dns = edge->dns;
    if (--edge->open > 0) {
        return;
    }
    dns_zone_close(&edge->zone);
    dns_lru_clear(&edge->cache);
    buf_done(&edge->chosen);
    mem_free(edge->picked);
    mem_free(edge->message);
    mem_free(edge->networks.buckets);
    mem_free(edge->totals.buckets);
    if (atomic_fetch_sub(&dns->running, 1) == 1) {
        dns->on_stopped(dns->on_stopped_self);
    }
}

static void on_dns_udp_closed(struct udp_socket *udp)
{
    dns_thread_state_unref(CONTAINER_OF(udp, struct dns_thread_state, udp));
}

static void on_dns_listener_closed(struct tcp_listener *listener)
{
    dns_thread_state_unref(CONTAINER_OF(listener, struct dns_thread_state, listener));
}

static void stop_dns_on_thread(void *self)
{
    struct dns_thread_state *edge = self;
    token_cache_cancel_wait(&edge->tokens);
    dns_unknown_callers_abort(edge);
    dns_lookups_abort(edge);
    dns_conns_close(edge);
    if (edge->has_udp) {
        udp_close(&edge->udp, on_dns_udp_closed);
    }
    if (edge->has_tcp) {
        tcp_listener_close(&edge->listener, on_dns_listener_closed);
    }
    dns_thread_state_unref(edge);
}

void dns_stop(struct dns_server *dns, void (*on_stopped)(void *self), void *self)
{
    CHECK(on_stopped != NULL && dns->on_stopped == NULL);
    dns->on_stopped = on_stopped;
    dns->on_stopped_self = self;
    for (uint32_t i = 0; i < dns->count; i++) {
        NODE_EDGE_MUST_POST(dns->edges[i].node, stop_dns_on_thread, &dns->edges[i]);
    }
}

void dns_free(struct dns_server *dns)
{
    if (dns != NULL) {
        (void)sem_destroy(&dns->done);
        net_set_done(&dns->clients);
        mem_free(dns->metrics);
        mem_free(dns->edges);
        mem_free(dns);
    }
}

/* ---- starting -------------------------------------------------------------------------------- */

static void post_done_semaphore(void *self)
{
    (void)sem_post(&((struct dns_server *)self)->done);
}

/* Starts receiving queries once the ACL tokens are loaded. Until then queries stay queued in the
 * kernel, including queries that arrive during an upgrade. */
static void start_serving_after_tokens_load(struct token_cache_catch_up_wait *wait, enum err err)
{
    struct dns_thread_state *edge = CONTAINER_OF(wait, struct dns_thread_state, tokens);
    (void)err; /* after an error, responses report "not ready" */
    udp_recv_start(&edge->udp, dns_on_datagrams);
    if (edge->has_tcp) {
        tcp_listener_resume(&edge->listener);
    }
}

static enum err open_thread_dns_sockets(struct dns_thread_state *edge, struct err_note *note)
{
    enum err err = udp_listen(&edge->udp, edge->loop, &edge->cfg->addr, note);
    edge->has_udp = err == ERR_OK;
    if (err == ERR_OK && node_edge_number(edge->node) == 0) {
        err = tcp_listen(&edge->listener, edge->loop, &edge->cfg->addr, false, dns_on_accept, note);
        edge->has_tcp = err == ERR_OK;
    }
    edge->open += (uint32_t)edge->has_udp + (uint32_t)edge->has_tcp;
    if (edge->has_tcp) {
        edge->message = mem_resize(NULL, DNSMSG_MESSAGE_MAX);
        tcp_listener_pause(&edge->listener);
    }
    if (err == ERR_OK && token_cache_acl_table(edge->node) != NULL) {
        start_serving_after_tokens_load(&edge->tokens, ERR_OK);
    } else if (err == ERR_OK) {
        token_cache_catch_up_with_leader(edge->node, &edge->tokens);
    }
    return err;
}

static struct limit_table rate_limit_table_new(size_t count)
{
    return (struct limit_table){.buckets = mem_alloc_array(count, sizeof(struct limit_bucket)),
                                .count = count};
}

static void start_dns_on_thread(void *self)
{
    struct dns_thread_state *edge = self;
    struct dns_server *dns = edge->dns;
    edge->loop = node_edge_loop(edge->node);
    edge->open = 1; /* this reference is released on stop */
    edge->tokens.done = start_serving_after_tokens_load;
    edge->networks =
        rate_limit_table_new(net_addr_is_loopback(&dns->cfg.addr) ? LIMIT_WAYS : NETWORK_BUCKETS);
    edge->totals = rate_limit_table_new(LIMIT_WAYS);
    edge->picked = mem_resize(NULL, DNS_PICKED_MAX * sizeof(*edge->picked));
    list_init(&edge->tokens.link);
    list_init(&edge->directory.link);
    list_init(&edge->unknown_callers);
    list_init(&edge->conns);
    list_init(&edge->lookups);
    buf_init(&edge->chosen, CHOSEN_BYTES);
    dns_lru_init(&edge->cache, DNS_CACHE_BYTES);
    enum err err = dns_zone_open(&edge->zone, edge->node, edge->cfg);
    if (dns->err == ERR_OK) {
        dns->err = err;
    }
    if (dns->err == ERR_OK) {
        dns->err = open_thread_dns_sockets(edge, &dns->note);
    }
    post_done_semaphore(dns);
}

static void add_dns_metrics(struct dns_server *dns, struct metrics_set *set)
{
    dns->metrics = mem_alloc_array((size_t)dns->count * METRICS_EACH, sizeof(*dns->metrics));
    for (uint32_t i = 0; i < dns->count * METRICS_EACH; i++) {
        struct dns_metric *metric = &dns->metrics[i];
        uint32_t edge = i / METRICS_EACH;
        uint32_t row = i % METRICS_EACH;
        struct dns_stats *stats = &dns->edges[edge].stats;
        if (row < DNS_OUTCOMES) {
            metric->entry = metric_of(METRIC_DNS_QUESTIONS);
            metric->entry.metric = &stats->outcomes[row];
            (void)snprintf(metric->labels, LABELS_MAX, "edge=\"%u\",outcome=\"%s\"", edge,
                           dns_outcome_name((enum dns_outcome)row));
        } else {
            metric->entry = metric_of(DNS_METRICS[row - DNS_OUTCOMES].id);
            metric->entry.metric = (char *)stats + DNS_METRICS[row - DNS_OUTCOMES].offset;
            (void)snprintf(metric->labels, LABELS_MAX, "edge=\"%u\"", edge);
        }
        metric->entry.labels = metric->labels;
        metrics_add(set, &metric->entry);
    }
}

static enum err read_dns_token(const char *path, uint8_t ret_hash[ACCESS_HASH_BYTES],
                               struct err_note *note)
{
    struct buf text;
    buf_init(&text, TOKEN_FILE_MAX);
    enum err err = file_read_text(path, &text, note);
    struct bytes secret = text_trim(buf_bytes(&text));
    if (err == ERR_OK && (secret.len == 0 || bytes_find(secret, '\n') < secret.len)) {
        err = err_note_set(note, ERR_BAD_INPUT, "expected one line that contains a token secret");
    }
    if (err == ERR_OK) {
        token_cache_hash_secret(secret, ret_hash);
    }
    buf_done(&text);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "--dns-token-file %s", path);
    }
    return ERR_OK;
}

enum err dns_start(struct node *node, const struct dns_cfg *cfg, struct dns_server **ret_dns,
                   struct err_note *note)
{
    CHECK(cfg->addr.len > 0 && cfg->domain_count > 0 && cfg->udp_answers > 0);
    struct dns_server *dns = mem_alloc(sizeof(*dns));
    CHECK(sem_init(&dns->done, 0, 0) == 0);
    enum err err =
        cfg->token_file == NULL ? ERR_OK : read_dns_token(cfg->token_file, dns->token, note);
    if (err == ERR_OK) {
        err = net_set_parse(cfg->clients, &dns->clients, note);
    }
    if (err != ERR_OK) {
        dns_free(dns);
        return err;
    }
    dns->cfg = *cfg;
    dns->count = node_edge_count(node);
    dns->edges = mem_alloc_aligned(64, dns->count * sizeof(*dns->edges));
    atomic_store(&dns->running, dns->count);
    for (uint32_t i = 0; i < dns->count; i++) {
        struct dns_thread_state *edge = &dns->edges[i];
        edge->dns = dns;
        edge->cfg = &dns->cfg;
        edge->clients = &dns->clients;
        edge->token = cfg->token_file == NULL ? NULL : dns->token;
        edge->node = node_edge_at(node, i);
        err = node_edge_post(edge->node, start_dns_on_thread, edge);
        CHECK(err == ERR_OK);
        semaphore_wait(&dns->done);
    }
    err = dns->err;
    if (err != ERR_OK) {
        *note = dns->note;
        dns_stop(dns, post_done_semaphore, dns);
        semaphore_wait(&dns->done);
        dns_free(dns);
        return err_note_wrap(note, err, "dns");
    }
    add_dns_metrics(dns, node_metrics(node));
    *ret_dns = dns;
    return ERR_OK;
}
