/* Implements the syslog frontend's lifecycle, access control and metrics, and receives UDP
 * datagrams (RFC 5426). */
#include "syslog/syslog.h"

#include "clk/clk_now.h"
#include "local_time/local_time.h"
#include "log/log.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "syslog/syslog_priv.h"
#include "token_cache/token_cache_certificate.h"
#include "token_cache/token_cache_denials.h"
#include "token_use/token_use.h"

#include <stdio.h>

#define SYSLOG_DROP_LOG_INTERVAL CLK_S(60)
#define SYSLOG_STOP_TIME         CLK_S(2)

/* clang-format off */
static const struct {
    enum metric_id metric;
    const char *labels;
    const char *reason; /* name of the reason in the event log */
} SYSLOG_METRICS[SYSLOG_COUNTS] = {
    [SYSLOG_BY_UDP]     = {METRIC_SYSLOG_MESSAGES, "by=\"udp\"", NULL},
    [SYSLOG_BY_TCP]     = {METRIC_SYSLOG_MESSAGES, "by=\"tcp\"", NULL},
    [SYSLOG_BY_TLS]     = {METRIC_SYSLOG_MESSAGES, "by=\"tls\"", NULL},
    [SYSLOG_TRUNCATED]        = {METRIC_SYSLOG_CUT, "", NULL},
#define WITH_REASON(metric, reason) {metric, "reason=\"" reason "\"", reason}
    [SYSLOG_BUSY]       = WITH_REASON(METRIC_SYSLOG_DROPPED, "busy"),
    [SYSLOG_DENIED]     = WITH_REASON(METRIC_SYSLOG_DROPPED, "denied"),
    [SYSLOG_REFUSED]    = WITH_REASON(METRIC_SYSLOG_DROPPED, "refused"),
    [SYSLOG_NOT_STORED] = WITH_REASON(METRIC_SYSLOG_DROPPED, "not_stored"),
    [SYSLOG_TOO_MANY]   = WITH_REASON(METRIC_SYSLOG_TURNED_AWAY, "too_many"),
    [SYSLOG_TLS_FAILED] = WITH_REASON(METRIC_SYSLOG_TURNED_AWAY, "tls_failed"),
};

/* clang-format on */

void syslog_count_and_log_dropped(struct syslog *frontend, enum syslog_counter reason,
                                  uint64_t count, const char *host, const char *detail)
{
    const clk_ns now = loop_now(frontend->loop);
    clk_ns *logged_at = &frontend->logged_at[reason];
    metric_add(&frontend->counts[reason], count);
    const bool is_connection = reason == SYSLOG_TOO_MANY || reason == SYSLOG_TLS_FAILED;
    ingest_report_dropped(frontend->cfg.ingest,
                          &(struct dropped_data_report){
                              .signal = DROPPED_LOGS,
                              .service = BYTES_LITERAL("syslog"),
                              .sender = bytes_of_str(host != NULL ? host : "syslog clients"),
                              .entries = is_connection ? 0 : count,
                              .batches = is_connection ? count : 0,
                              .reason = detail});
    if (count > 0 && (*logged_at == 0 || now >= *logged_at + SYSLOG_DROP_LOG_INTERVAL)) {
        *logged_at = now;
        log_event(LOG_SYSLOG_DROPPED, "reason=%s detail=%s", SYSLOG_METRICS[reason].reason, detail);
    }
}

/* ---- access control -------------------------------------------------------------------------- */

enum err syslog_authorize(struct syslog *frontend, const struct conn *conn)
{
    const struct access_table *table = token_cache_table_nowait(frontend->edge);
    if (table == NULL) {
        return ERR_NO_LEADER;
    }
    if (!access_is_on(table)) {
        return ERR_OK;
    }
    const struct access_holder *who =
        token_cache_by_certificate(table, conn != NULL ? conn_tls(conn) : NULL, clk_cluster_ms());
    token_use_note(who, conn);
    who = who != NULL ? who : access_anonymous_token(table);
    return access_may(who, ACCESS_LOGS_INTAKE, ACCESS_WRITE, BYTES_LITERAL("")) ? ERR_OK
                                                                                : ERR_DENIED;
}

void syslog_predict_denial(struct syslog *frontend, const struct tls *tls,
                           const struct net_addr *peer)
{
    if (!token_cache_predicts_denials(frontend->edge)) {
        return;
    }
    const struct access_table *table = token_cache_table_unconfirmed(frontend->edge);
    const struct access_holder *who = token_cache_by_certificate(table, tls, clk_cluster_ms());
    struct denial_probe probe = {
        .edge = frontend->edge,
        .caller = who != NULL ? who : access_anonymous_token(table),
        .request = {.wanted = {.resource = ACCESS_LOGS_INTAKE, .level = ACCESS_WRITE},
                    .protocol = "syslog",
                    .peer = *peer,
                    .verb = BYTES_LITERAL("a message")}};
    if (denial_probe_begin(&probe) && !denial_is_granted(&probe.strict, &probe.request.wanted)) {
        denial_probe_record(&probe);
    }
}

void syslog_count_denied(struct syslog *frontend, const char *host)
{
    struct err_note note;
    (void)err_note_set(&note, ERR_DENIED,
                       "%s is not allowed to send logs: grant logs_intake = \"write\" to the "
                       "anonymous token, or to the token of the sender's certificate",
                       host);
    syslog_count_and_log_dropped(frontend, SYSLOG_DENIED, 1, host, note.text);
}

/* ---- datagrams ------------------------------------------------------------------------------- */

static void on_syslog_datagrams(struct udp_socket *socket, enum err err,
                                const struct udp_datagram *datagrams, size_t count)
{
    struct syslog *frontend = CONTAINER_OF(socket, struct syslog, udp);
    const uint32_t kernel_drops = udp_dropped_count(socket);
    uint64_t dropped = kernel_drops - frontend->kernel_drops;
    frontend->kernel_drops = kernel_drops;
    /* The socket's `err` can be overwritten, because an error arrives without datagrams. */
    err = syslog_authorize(frontend, NULL);
    for (size_t i = 0; i < count; i++) {
        struct bytes message = datagrams[i].data;
        struct net_addr peer = datagrams[i].path.peer;
        char host[NET_IP_TEXT_MAX];
        net_addr_unmap(&peer);
        (void)net_ip_format(&peer, host);
        if (err == ERR_DENIED) {
            syslog_count_denied(frontend, host);
        } else if (err != ERR_OK || frontend->queue.len >= SYSLOG_UDP_QUEUE_LIMIT) {
            dropped++;
        } else if (message.len > 0) {
            metric_add(&frontend->counts[SYSLOG_BY_UDP], 1);
            syslog_predict_denial(frontend, NULL, &peer);
            const bool is_truncated = message.len > SYSLOGMSG_MAX;
            message.len = is_truncated ? SYSLOGMSG_MAX : message.len;
            syslog_queue_add(frontend, BYTES_LITERAL(""), bytes_of_str(host), message,
                             is_truncated);
        }
    }
    syslog_count_and_log_dropped(
        frontend, SYSLOG_BUSY, dropped, NULL,
        "UDP datagrams arrive faster than they can be stored: use TCP, which makes senders wait");
}

/* ---- stopping -------------------------------------------------------------------------------- */

static void on_syslog_udp_closed(struct udp_socket *udp)
{
    struct syslog *frontend = CONTAINER_OF(udp, struct syslog, udp);
    frontend->sockets--;
    syslog_schedule_processing(frontend);
}

static void on_syslog_listener_closed(struct tcp_listener *listener)
{
    struct syslog *frontend = CONTAINER_OF(listener, struct syslog_listener, tcp)->frontend;
    frontend->sockets--;
    syslog_schedule_processing(frontend);
}

static void stop_syslog_frontend(void *self)
{
    struct syslog *frontend = self;
    frontend->stop_by = loop_now(frontend->loop) + SYSLOG_STOP_TIME;
    token_cache_cancel_wait(&frontend->tokens);
    if (frontend->has_udp) {
        udp_close(&frontend->udp, on_syslog_udp_closed);
    }
    for (size_t i = 0; i < 2; i++) {
        if (frontend->listeners[i].is_open) {
            tcp_listener_yield(&frontend->listeners[i].tcp, on_syslog_listener_closed);
        }
    }
    syslog_conns_half_close(frontend);
    syslog_schedule_processing(frontend);
}

void syslog_stop(struct syslog *syslog, void (*on_stopped)(void *self), void *self)
{
    CHECK(on_stopped != NULL && syslog->on_stopped == NULL);
    syslog->on_stopped = on_stopped;
    syslog->on_stopped_self = self;
    NODE_EDGE_MUST_POST(syslog->edge, stop_syslog_frontend, syslog);
}

void syslog_free(struct syslog *syslog)
{
    if (syslog != NULL) {
        (void)sem_destroy(&syslog->done);
        mem_free(syslog);
    }
}

/* ---- starting -------------------------------------------------------------------------------- */

static void signal_waiting_thread(void *self)
{
    (void)sem_post(&((struct syslog *)self)->done);
}

/* Starts receiving datagrams once the ACL tokens are loaded. Until then, datagrams wait in the
 * kernel's socket buffer. */
static void on_acl_tokens_loaded(struct token_cache_catch_up_wait *wait, enum err err)
{
    struct syslog *frontend = CONTAINER_OF(wait, struct syslog, tokens);
    (void)err; /* After an error, syslog_authorize reports that the node is not ready. */
    if (frontend->has_udp) {
        udp_recv_start(&frontend->udp, on_syslog_datagrams);
    }
}

static enum err open_tcp_listener(struct syslog *frontend, const struct net_addr *addr,
                                  struct tls_context *tls)
{
    struct syslog_listener *listener = &frontend->listeners[tls != NULL];
    listener->frontend = frontend;
    listener->tls = tls;
    enum err err =
        tcp_listen(&listener->tcp, frontend->loop, addr, false, syslog_on_accept, &frontend->note);
    listener->is_open = err == ERR_OK;
    frontend->sockets += listener->is_open;
    return err;
}

static void start_syslog_frontend(void *self)
{
    struct syslog *frontend = self;
    const struct syslog_cfg *cfg = &frontend->cfg;
    frontend->loop = node_edge_loop(frontend->edge);
    frontend->tokens.done = on_acl_tokens_loaded;
    list_init(&frontend->tokens.link);
    list_init(&frontend->reading);
    list_init(&frontend->waiting);
    syslog_queue_init(frontend);
    if (cfg->addr.len > 0) {
        frontend->err = udp_listen(&frontend->udp, frontend->loop, &cfg->addr, &frontend->note);
        frontend->has_udp = frontend->err == ERR_OK;
    }
    if (frontend->has_udp) {
        frontend->sockets++;
        udp_set_recv_sizes(&frontend->udp, SYSLOGMSG_MAX + 1, SYSLOG_UDP_QUEUE_LIMIT);
        frontend->kernel_drops = udp_dropped_count(&frontend->udp);
        frontend->err = open_tcp_listener(frontend, &cfg->addr, NULL);
    }
    if (frontend->err == ERR_OK && cfg->secure.len > 0) {
        frontend->err =
            open_tcp_listener(frontend, &cfg->secure, cfg->tls[node_edge_number(frontend->edge)]);
    }
    if (token_cache_acl_table(frontend->edge) != NULL) {
        on_acl_tokens_loaded(&frontend->tokens, ERR_OK);
    } else {
        token_cache_catch_up_with_leader(frontend->edge, &frontend->tokens);
    }
    signal_waiting_thread(frontend);
}

static void add_syslog_metrics(struct syslog *frontend, struct metrics_set *set)
{
    for (size_t i = 0; i < SYSLOG_COUNTS; i++) {
        frontend->entries[i] = metric_of(SYSLOG_METRICS[i].metric);
        frontend->entries[i].metric = &frontend->counts[i];
        frontend->entries[i].labels = SYSLOG_METRICS[i].labels;
        metrics_add(set, &frontend->entries[i]);
    }
    frontend->entries[SYSLOG_COUNTS] = metric_of(METRIC_SYSLOG_CONNECTIONS);
    frontend->entries[SYSLOG_COUNTS].metric = &frontend->connections;
    frontend->entries[SYSLOG_COUNTS].labels = "";
    metrics_add(set, &frontend->entries[SYSLOG_COUNTS]);
}

static enum err load_syslog_timezone(struct syslog *frontend, const char *name,
                                     struct err_note *note)
{
    struct buf rules = {frontend->zone, 0, sizeof(frontend->zone), sizeof(frontend->zone)};
    enum err err = local_time_load_zone(bytes_of_str(name), &rules);
    frontend->zone_len = rules.len;
    return err == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "--syslog-timezone: unknown time zone \"%s\": use an IANA name such "
                              "as Europe/Berlin or UTC, and install the tzdata package",
                              name);
}

enum err syslog_start(struct node *node, const struct syslog_cfg *cfg, struct syslog **ret_syslog,
                      struct err_note *note)
{
    struct syslog *frontend = mem_alloc(sizeof(*frontend));
    if (cfg->timezone[0] != '\0' && load_syslog_timezone(frontend, cfg->timezone, note) != ERR_OK) {
        mem_free(frontend);
        return ERR_BAD_INPUT;
    }
    CHECK(sem_init(&frontend->done, 0, 0) == 0);
    frontend->cfg = *cfg;
    frontend->edge = node_edge_at(node, 0);
    NODE_EDGE_MUST_POST(frontend->edge, start_syslog_frontend, frontend);
    semaphore_wait(&frontend->done);
    enum err err = frontend->err;
    if (err != ERR_OK) {
        *note = frontend->note;
        syslog_stop(frontend, signal_waiting_thread, frontend);
        semaphore_wait(&frontend->done);
        syslog_free(frontend);
        return err_note_wrap(note, err, "syslog");
    }
    add_syslog_metrics(frontend, node_metrics(node));
    *ret_syslog = frontend;
    return ERR_OK;
}
