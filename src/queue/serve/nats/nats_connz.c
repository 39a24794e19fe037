/* Serves /connz and /subsz. A request visits each edge thread in turn (a "thread scan"), and each
 * adds rows for its own connections. The first edge thread then sorts the rows and writes the
 * requested page.
 *
 * If /connz includes subscriptions, it makes a second scan to collect those of the connections
 * on the page. A NATS client can request both reports too (nats_system.c). */
#include "json_in/json_member.h"
#include "nats/nats_priv.h"
#include "text/text.h"
#include "web/web_route.h"
#include "json/json_out.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    THREAD_SCANS_MAX = 4,
    ROWS_BYTES_MAX = 64 * 1024 * 1024,
    PAGE_DEFAULT = 1024
};

enum subscription_listing_level {
    LISTS_NONE,
    LISTS_SUBJECTS,
    LISTS_DETAILS
};

/* One connection in a /connz response. Its strings are stored in scan.texts. */
struct connz_row {
    uint64_t key; /* sort key, in ascending order */
    struct nats_conn_stats stats;
    bool is_secure;
    size_t texts_at; /* offset in scan.texts of four blobs: name, language, version, user */
    size_t subs_at;  /* offset of its subscriptions in scan.subs */
    size_t subs_len;
};

/* The rows collected for one request. Only the thread being visited adds to them. */
struct connz_subsz_collector {
    struct nats_frontend *nats;
    struct connz_subsz_request *pending; /* the waiting HTTP request; NULL if it was cancelled */
    char *reply;   /* instead of `pending`: the reply subject of a NATS client's request */
    uint32_t next; /* index of the next edge thread to visit */
    void (*visit)(struct connz_subsz_collector *scan, struct nats_thread_state *edge);
    void (*on_complete)(struct connz_subsz_collector *scan);
    enum err err;
    /* The request's parameters. */
    uint64_t offset;
    uint64_t limit;
    uint64_t cid; /* report only this connection ID; 0 for all */
    size_t sort;
    bool open;
    bool closed;
    bool with_user;
    enum subscription_listing_level listed;
    char *match;   /* filter: a user for /connz, a subject for /subsz; NULL for all */
    char *subject; /* report only connections that subscribe to it; NULL for all */
    bool hides_application;
    bool hides_system;
    /* The data collected for the response. */
    struct buf rows;
    struct buf texts;
    struct buf subs;
    struct connz_row *page;
    size_t page_len;
    uint64_t total;
    uint64_t all_subs;
};

struct connz_subsz_request {
    struct web_op op; /* must be the first field */
    struct web_ask request;
    struct connz_subsz_collector *scan;
};

/* The sort orders of /connz. Descending order applies to the counters and to most
 * timestamps. */
static const struct {
    const char *name;
    size_t offset;
    bool descending;
} SORTS[] = {
    {"cid", offsetof(struct nats_conn_stats, cid), false},
    {"start", offsetof(struct nats_conn_stats, start_ms), false},
    {"uptime", offsetof(struct nats_conn_stats, start_ms), true},
    {"subs", offsetof(struct nats_conn_stats, subs), true},
    {"pending", offsetof(struct nats_conn_stats, pending), true},
    {"msgs_to", offsetof(struct nats_conn_stats, out_msgs), true},
    {"msgs_from", offsetof(struct nats_conn_stats, in_msgs), true},
    {"bytes_to", offsetof(struct nats_conn_stats, out_bytes), true},
    {"bytes_from", offsetof(struct nats_conn_stats, in_bytes), true},
    {"last", offsetof(struct nats_conn_stats, active_ms), true},
    {"idle", offsetof(struct nats_conn_stats, active_ms), false},
    {"stop", offsetof(struct nats_conn_stats, stop_ms), true},
    {"rtt", offsetof(struct nats_conn_stats, rtt), true},
    {"reason", 0, false},
};

enum {
    SORT_COUNT = COUNT_OF(SORTS),
    SORT_REASON = SORT_COUNT - 1
};

/* ---- visiting the edge threads --------------------------------------------------------------- */

static void scan_next_thread(struct connz_subsz_collector *scan);

static void scan_current_thread(void *self)
{
    struct connz_subsz_collector *scan = self;
    scan->visit(scan, &scan->nats->edges[scan->next++]);
    scan_next_thread(scan);
}

static void free_thread_scan(struct connz_subsz_collector *scan)
{
    struct nats_frontend *nats = scan->nats;
    buf_done(&scan->rows);
    buf_done(&scan->texts);
    buf_done(&scan->subs);
    mem_free(scan->match);
    mem_free(scan->subject);
    mem_free(scan->reply);
    mem_free(scan);
    nats->monitor.scans--;
    nats_edge_finish_drain_if_empty(&nats->edges[0]);
}

static void on_thread_scan_complete(void *self)
{
    struct connz_subsz_collector *scan = self;
    struct connz_subsz_request *pending = scan->pending;
    const char *too_large = "the response is too large: paginate with limit and offset";
    if ((pending != NULL || scan->reply != NULL) && scan->err == ERR_OK) {
        scan->on_complete(scan);
        return;
    }
    if (scan->reply != NULL) {
        nats_report_error(scan->nats, bytes_of_str(scan->reply), 500, too_large);
    }
    if (pending != NULL) {
        web_op_end(&pending->op);
        web_refuse(pending->request.frontend, pending->request.http, ERR_TOO_LARGE, "%s",
                   too_large);
    }
    free_thread_scan(scan);
}

static void scan_next_thread(struct connz_subsz_collector *scan)
{
    struct nats_frontend *nats = scan->nats;
    /* Cannot fail: an edge thread's call queue is unbounded. THREAD_SCANS_MAX limits the calls that
     * monitoring requests add. */
    CHECK_OK(scan->next < nats->count
                 ? node_edge_post(nats->edges[scan->next].node, scan_current_thread, scan)
                 : node_edge_post(nats->edges[0].node, on_thread_scan_complete, scan));
}

static void begin_scan_response(struct connz_subsz_collector *scan, struct json_out *ret_out)
{
    if (scan->reply != NULL) {
        nats_report_begin(scan->nats, ret_out);
    } else {
        nats_monitor_response_begin(&scan->pending->request, ret_out);
    }
}

static void finish_scan_response(struct connz_subsz_collector *scan, struct json_out *out)
{
    if (scan->reply != NULL) {
        nats_report_end(scan->nats, out, bytes_of_str(scan->reply));
    } else {
        struct web_ask request = scan->pending->request;
        json_out_object_end(out);
        web_op_end(&scan->pending->op);
        web_answer_json(&request, out, NULL, 0);
    }
    free_thread_scan(scan);
}

/* Allocates a scan with a copy of `options`. The caller starts it with scan_next_thread. */
static struct connz_subsz_collector *new_thread_scan(struct nats_frontend *nats,
                                                     const struct connz_subsz_collector *options)
{
    struct connz_subsz_collector *scan = mem_alloc(sizeof(*scan));
    *scan = *options;
    scan->nats = nats;
    scan->limit = scan->limit == 0 ? PAGE_DEFAULT : scan->limit;
    buf_init(&scan->rows, ROWS_BYTES_MAX);
    buf_init(&scan->texts, ROWS_BYTES_MAX);
    buf_init(&scan->subs, ROWS_BYTES_MAX);
    nats->monitor.scans++;
    return scan;
}

static void cancel_thread_scan(struct web_op *op)
{
    CONTAINER_OF(op, struct connz_subsz_request, op)->scan->pending = NULL;
}

/* Parses an optional numeric query parameter. Returns false after sending an error response. */
static bool read_number_param(const struct web_ask *request, const char *name, uint64_t *value)
{
    struct bytes text;
    if (web_param(request, name, &text) && text.len > 0 && text_parse_u64(text, value) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "Error decoding int for '%s'",
                   name);
        return false;
    }
    return true;
}

/* Starts collecting rows from all edge threads. `options` is copied. `match` names the query
 * parameter that filters the rows. */
static void start_thread_scan(const struct web_ask *request, struct connz_subsz_collector *options,
                              const char *match)
{
    struct nats_frontend *nats =
        CONTAINER_OF(request->frontend, struct nats_frontend, monitor.frontend);
    struct bytes text;
    if (!read_number_param(request, "offset", &options->offset) ||
        !read_number_param(request, "limit", &options->limit) ||
        !read_number_param(request, "cid", &options->cid)) {
        return;
    }
    if (nats->monitor.scans >= THREAD_SCANS_MAX) {
        web_refuse(request->frontend, request->http, ERR_FULL, NULL);
        return;
    }
    struct connz_subsz_request *pending =
        web_op_new(request->frontend, request->http, sizeof(*pending));
    if (pending == NULL) {
        return;
    }
    struct connz_subsz_collector *scan = pending->scan = new_thread_scan(nats, options);
    scan->pending = pending;
    if (web_param(request, "subs", &text) && web_flag(request, "subs")) {
        scan->listed = bytes_eq_str(text, "detail") ? LISTS_DETAILS : LISTS_SUBJECTS;
    }
    scan->match = web_param(request, match, &text) && text.len > 0 ? mem_dup_bytes(text) : NULL;
    pending->request = *request;
    pending->op.cancel = cancel_thread_scan;
    pending->op.for_client_only = true;
    web_op_begin(&pending->op);
    scan_next_thread(scan);
}

/* Returns a copy of a text option, or NULL if the option is missing or empty. */
static char *copy_text_option(const json_t *body, const char *name)
{
    const struct bytes text = json_member_text(body, name);
    return text.len > 0 ? mem_dup_bytes(text) : NULL;
}

/* Like start_thread_scan, for the request of a NATS client. */
static void start_report_scan(struct nats_frontend *nats, const json_t *body,
                              struct connz_subsz_collector *options, const char *match,
                              struct bytes reply)
{
    if (nats->monitor.scans >= THREAD_SCANS_MAX) {
        nats_report_error(nats, reply, 503, "too many reports are in progress: try again");
        return;
    }
    options->offset = json_member_u64(body, "offset");
    options->limit = json_member_u64(body, "limit");
    options->cid = json_member_u64(body, "cid");
    struct connz_subsz_collector *scan = new_thread_scan(nats, options);
    if (json_member_is_true(body, "subscriptions_detail")) {
        scan->listed = LISTS_DETAILS;
    } else if (json_member_is_true(body, "subscriptions")) {
        scan->listed = LISTS_SUBJECTS;
    }
    scan->match = copy_text_option(body, match);
    scan->subject = copy_text_option(body, "filter_subject");
    scan->reply = mem_dup_bytes(reply);
    scan_next_thread(scan);
}

/* Restricts the scan to the account with this name, unless the name is empty. */
static void restrict_to_account(struct connz_subsz_collector *scan,
                                const struct nats_frontend *nats, struct bytes account)
{
    scan->hides_application |=
        account.len > 0 && !bytes_eq_str(account, nats_account_name(nats, false));
    scan->hides_system |= account.len > 0 && !bytes_eq_str(account, nats_account_name(nats, true));
}

static bool is_account_hidden(const struct connz_subsz_collector *scan,
                              const struct nats_conn_stats *stats)
{
    return stats->is_system ? scan->hides_system : scan->hides_application;
}

static struct bytes client_filter(const struct nats_sub *sub)
{
    return subject_strip_system_prefix(broker_sub_filter(&sub->sub));
}

/* ---- subscriptions --------------------------------------------------------------------------- */

static void add_sub_row(struct connz_subsz_collector *scan, const struct nats_conn *conn,
                        const struct nats_sub *sub)
{
    struct writer w = {&scan->subs, scan->err};
    write_blob(&w, client_filter(sub));
    write_blob(&w, broker_sub_queue_group(&sub->sub));
    write_blob(&w, bytes_of(sub->sid, sub->sid_len));
    write_varint(&w, sub->delivered);
    write_varint(&w, sub->max);
    write_varint(&w, conn->stats.cid);
    scan->err = w.err;
}

static void write_sub_rows(struct json_out *out, struct bytes rows,
                           enum subscription_listing_level listed)
{
    json_out_array(out);
    for (struct reader r = reader_of(rows); reader_left(&r) > 0;) {
        struct bytes filter = read_blob(&r, rows.len);
        struct bytes queue = read_blob(&r, rows.len);
        struct bytes sid = read_blob(&r, rows.len);
        uint64_t delivered = read_varint(&r);
        uint64_t max = read_varint(&r);
        uint64_t cid = read_varint(&r);
        if (listed == LISTS_SUBJECTS) {
            json_out_bytes(out, filter);
            continue;
        }
        json_out_object(out);
        json_out_field_bytes(out, "subject", filter);
        if (queue.len > 0) {
            json_out_field_bytes(out, "qgroup", queue);
        }
        json_out_field_bytes(out, "sid", sid);
        json_out_field_u64(out, "msgs", delivered);
        if (max > 0) {
            json_out_field_u64(out, "max", max);
        }
        json_out_field_u64(out, "cid", cid);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

static void collect_subs(struct connz_subsz_collector *scan, struct nats_thread_state *edge)
{
    scan->all_subs += edge->sub_count;
    for (struct list *link = edge->conns.next; scan->listed != LISTS_NONE && link != &edge->conns;
         link = link->next) {
        const struct nats_conn *conn = CONTAINER_OF(link, struct nats_conn, link);
        LIST_FOREACH_ENTRY (const struct nats_sub, sub, &conn->subs, link) {
            bool fits = !is_account_hidden(scan, &conn->stats) &&
                        (scan->match == NULL ||
                         subject_matches(client_filter(sub), bytes_of_str(scan->match)));
            if (fits && scan->total++ >= scan->offset &&
                scan->total - scan->offset <= scan->limit) {
                add_sub_row(scan, conn, sub);
            }
        }
    }
}

static void write_subsz(struct connz_subsz_collector *scan)
{
    struct json_out out;
    begin_scan_response(scan, &out);
    json_out_field_u64(&out, "num_subscriptions", scan->all_subs);
    json_out_field_u64(&out, "total", scan->total);
    json_out_field_u64(&out, "offset", scan->offset);
    json_out_field_u64(&out, "limit", scan->limit);
    if (scan->subs.len > 0) {
        json_out_key(&out, "subscriptions_list");
        write_sub_rows(&out, buf_bytes(&scan->subs), LISTS_DETAILS);
    }
    finish_scan_response(scan, &out);
}

void nats_handle_subsz(const struct web_ask *request)
{
    struct connz_subsz_collector options = {.visit = collect_subs, .on_complete = write_subsz};
    struct bytes subject;
    if (web_param(request, "test", &subject) && subject.len > 0 && !subject_is_literal(subject)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "invalid test subject, must be valid publish subject");
        return;
    }
    start_thread_scan(request, &options, "test");
}

void nats_report_subsz(struct nats_frontend *nats, const json_t *options, struct bytes reply)
{
    struct connz_subsz_collector scan = {.visit = collect_subs, .on_complete = write_subsz};
    restrict_to_account(&scan, nats, json_member_text(options, "account"));
    start_report_scan(nats, options, &scan, "test", reply);
}

/* ---- connections ----------------------------------------------------------------------------- */

static void add_conn_row(struct connz_subsz_collector *scan, struct connz_row *row,
                         struct bytes user)
{
    if ((scan->cid != 0 && row->stats.cid != scan->cid) || is_account_hidden(scan, &row->stats) ||
        (scan->match != NULL && !bytes_eq_str(user, scan->match))) {
        return;
    }
    struct writer w = {&scan->texts, scan->err};
    uint64_t key = scan->sort == SORT_REASON
                       ? (uint64_t)row->stats.end
                       : get_u64((const uint8_t *)&row->stats + SORTS[scan->sort].offset);
    row->key = SORTS[scan->sort].descending ? ~key : key;
    row->texts_at = scan->texts.len;
    write_raw(&w, row->stats.texts.len > 0 ? buf_bytes(&row->stats.texts) : bytes_of("\0\0", 3));
    write_blob(&w, user);
    scan->err = w.err;
    if (scan->err == ERR_OK) {
        scan->err = buf_append(&scan->rows, bytes_of(row, sizeof(*row)));
    }
}

static bool subscribes_to(const struct nats_conn *conn, const char *subject)
{
    LIST_FOREACH_ENTRY (const struct nats_sub, sub, &conn->subs, link) {
        if (subject_overlaps(client_filter(sub), bytes_of_str(subject))) {
            return true;
        }
    }
    return false;
}

static void collect_conns(struct connz_subsz_collector *scan, struct nats_thread_state *edge)
{
    LIST_FOREACH_ENTRY (const struct nats_conn, conn, &edge->conns, link) {
        struct connz_row row = {.stats = conn->stats, .is_secure = conn_tls(&conn->net) != NULL};
        if (conn->state < NATS_LEAVING) {
            row.stats.pending = nats_output_pending_bytes(conn);
            row.stats.subs = conn->subs_by_sid.count;
        }
        if ((conn->state < NATS_LEAVING ? scan->open : scan->closed) &&
            (scan->subject == NULL || subscribes_to(conn, scan->subject))) {
            add_conn_row(scan, &row, nats_user_or_token_name(conn));
        }
    }
    const bool lists_closed = scan->closed && scan->subject == NULL;
    for (size_t i = 0; lists_closed && i < edge->ended_count && i < NATS_ENDED_KEPT; i++) {
        add_conn_row(scan, &(struct connz_row){.stats = edge->ended[i]}, bytes_of(NULL, 0));
    }
}

static int compare_rows_by_sort_key(const void *left, const void *right)
{
    const struct connz_row *a = left;
    const struct connz_row *b = right;
    if (a->key != b->key) {
        return a->key < b->key ? -1 : 1;
    }
    return a->stats.cid < b->stats.cid ? -1 : a->stats.cid > b->stats.cid ? 1 : 0;
}

static int compare_rows_by_cid(const void *left, const void *right)
{
    uint64_t a = (*(struct connz_row *const *)left)->stats.cid;
    uint64_t b = (*(struct connz_row *const *)right)->stats.cid;
    return a < b ? -1 : a > b ? 1 : 0;
}

static void collect_page_subs(struct connz_subsz_collector *scan, struct nats_thread_state *edge)
{
    struct connz_row **by_cid = mem_alloc_array(scan->page_len, sizeof(struct connz_row *));
    for (size_t i = 0; i < scan->page_len; i++) {
        by_cid[i] = &scan->page[i];
    }
    qsort(by_cid, scan->page_len, sizeof(struct connz_row *), compare_rows_by_cid);
    LIST_FOREACH (link, &edge->conns) {
        const struct nats_conn *conn = CONTAINER_OF(link, struct nats_conn, link);
        const struct connz_row *wanted = &(struct connz_row){.stats = {.cid = conn->stats.cid}};
        struct connz_row **found = bsearch(&wanted, by_cid, scan->page_len,
                                           sizeof(struct connz_row *), compare_rows_by_cid);
        if (found == NULL) {
            continue;
        }
        (*found)->subs_at = scan->subs.len;
        LIST_FOREACH (each, &conn->subs) {
            add_sub_row(scan, conn, CONTAINER_OF(each, struct nats_sub, link));
        }
        (*found)->subs_len = scan->subs.len - (*found)->subs_at;
    }
    mem_free(by_cid);
}

static void write_conn_times(struct json_out *out, const struct nats_conn_stats *stats,
                             clk_ms now_ms)
{
    clk_ms until = stats->end != NATS_END_NONE ? stats->stop_ms : now_ms;
    char rtt[32];
    nats_write_time_field(out, "start", stats->start_ms);
    nats_write_time_field(out, "last_activity", stats->active_ms);
    if (stats->end != NATS_END_NONE) {
        nats_write_time_field(out, "stop", stats->stop_ms);
        json_out_field_str(out, "reason", nats_close_reason_text(stats->end));
    }
    if (stats->rtt > 0) {
        (void)snprintf(rtt, sizeof(rtt), "%lluµs", (unsigned long long)(stats->rtt / 1000));
        json_out_field_str(out, "rtt", rtt);
    }
    nats_write_duration_field(out, "uptime", stats->start_ms, until);
    nats_write_duration_field(out, "idle", stats->active_ms, until);
}

static void write_conn_row(const struct connz_subsz_collector *scan, const struct connz_row *row,
                           struct json_out *out)
{
    static const char *const TEXTS[] = {"name", "lang", "version", "authorized_user"};
    const struct nats_conn_stats *stats = &row->stats;
    struct reader texts = reader_of(bytes_from(buf_bytes(&scan->texts), row->texts_at));
    char ip[NET_IP_TEXT_MAX];
    json_out_object(out);
    json_out_field_u64(out, "cid", stats->cid);
    json_out_field_str(out, "kind", "Client");
    json_out_field_str(out, "type", stats->is_websocket ? "websocket" : "nats");
    json_out_field_str(out, "ip", stats->peer.len > 0 ? net_ip_format(&stats->peer, ip) : "");
    json_out_field_u64(out, "port", stats->peer.len > 0 ? net_addr_port(&stats->peer) : 0);
    write_conn_times(out, stats, loop_wall_ms(scan->nats->edges[0].loop));
    json_out_field_u64(out, "pending_bytes", stats->pending);
    json_out_field_u64(out, "in_msgs", stats->in_msgs);
    json_out_field_u64(out, "out_msgs", stats->out_msgs);
    json_out_field_u64(out, "in_bytes", stats->in_bytes);
    json_out_field_u64(out, "out_bytes", stats->out_bytes);
    json_out_field_u64(out, "subscriptions", stats->subs);
    for (size_t i = 0; i < (scan->with_user ? 4U : 3U); i++) {
        struct bytes text = read_blob(&texts, scan->texts.len);
        if (text.len > 0) {
            json_out_field_bytes(out, TEXTS[i], text);
        }
    }
    if (scan->with_user) {
        json_out_field_str(out, "account", nats_account_name(scan->nats, stats->is_system));
    }
    if (row->subs_len > 0) {
        json_out_key(out, scan->listed == LISTS_DETAILS ? "subscriptions_list_detail"
                                                        : "subscriptions_list");
        write_sub_rows(out, bytes_of(scan->subs.data + row->subs_at, row->subs_len), scan->listed);
    }
    json_out_object_end(out);
}

static void write_connz(struct connz_subsz_collector *scan)
{
    struct json_out out;
    begin_scan_response(scan, &out);
    json_out_field_u64(&out, "num_connections", scan->page_len);
    json_out_field_u64(&out, "total", scan->total);
    json_out_field_u64(&out, "offset", scan->offset);
    json_out_field_u64(&out, "limit", scan->limit);
    json_out_field_array(&out, "connections");
    for (size_t i = 0; i < scan->page_len; i++) {
        write_conn_row(scan, &scan->page[i], &out);
    }
    json_out_array_end(&out);
    finish_scan_response(scan, &out);
}

static void sort_and_select_page(struct connz_subsz_collector *scan)
{
    struct connz_row *rows = (void *)scan->rows.data;
    scan->total = scan->rows.len / sizeof(*rows);
    if (scan->total > scan->offset) {
        uint64_t left = scan->total - scan->offset;
        qsort(rows, scan->total, sizeof(*rows), compare_rows_by_sort_key);
        scan->page = rows + scan->offset;
        scan->page_len = left < scan->limit ? left : scan->limit;
    }
    if (scan->listed == LISTS_NONE || scan->page_len == 0) {
        write_connz(scan);
        return;
    }
    scan->next = 0;
    scan->visit = collect_page_subs;
    scan->on_complete = write_connz;
    scan_next_thread(scan);
}

/* Returns the index in SORTS, or SORT_COUNT if there is no such order. */
static size_t find_sort_order(struct bytes name)
{
    size_t index = 0;
    while (name.len > 0 && index < SORT_COUNT && !bytes_eq_str(name, SORTS[index].name)) {
        index++;
    }
    return index;
}

void nats_report_connz(struct nats_frontend *nats, const json_t *options, struct bytes account,
                       struct bytes reply)
{
    const uint64_t state = json_member_u64(options, "state"); /* 0 open, 1 closed, 2 all */
    struct connz_subsz_collector scan = {.visit = collect_conns,
                                         .on_complete = sort_and_select_page,
                                         .sort = find_sort_order(json_member_text(options, "sort")),
                                         .open = state != 1,
                                         .closed = state != 0,
                                         .with_user = json_member_is_true(options, "auth")};
    restrict_to_account(&scan, nats, account);
    restrict_to_account(&scan, nats, json_member_text(options, "acc"));
    if (scan.sort == SORT_COUNT) {
        nats_report_error(nats, reply, 400, "invalid sorting option");
    } else {
        start_report_scan(nats, options, &scan, "user", reply);
    }
}

void nats_handle_connz(const struct web_ask *request)
{
    struct connz_subsz_collector options = {.visit = collect_conns,
                                            .on_complete = sort_and_select_page};
    struct bytes sort = BYTES_LITERAL("");
    struct bytes state = BYTES_LITERAL("");
    (void)web_param(request, "sort", &sort);
    (void)web_param(request, "state", &state);
    options.sort = find_sort_order(sort);
    bool both = bytes_eq_str(state, "any") || bytes_eq_str(state, "all");
    options.open = both || state.len == 0 || bytes_eq_str(state, "open");
    options.closed = both || bytes_eq_str(state, "closed");
    options.with_user = web_flag(request, "auth");
    if (options.sort == SORT_COUNT) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "invalid sorting option: %.*s",
                   BYTES_PRINT(sort));
    } else if (!options.open && !options.closed) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "Error decoding state for %.*s",
                   BYTES_PRINT(state));
    } else {
        start_thread_scan(request, &options, "user");
    }
}
