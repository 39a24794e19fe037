/* Serves /connz and /subsz. A request visits each edge thread in turn (a "thread scan"), and each
 * adds rows for its own connections. The first edge thread then sorts the rows and writes the
 * requested page.
 *
 * If /connz includes subscriptions, it makes a second scan to collect those of the connections
 * on the page. */
#include "nats/nats_priv.h"
#include "text/text.h"
#include "web/web_route.h"
#include "json/json_out.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    TOURS_MAX = 4,
    ROWS_BYTES_MAX = 64 * 1024 * 1024,
    PAGE_DEFAULT = 1024
};

enum listed {
    LISTS_NONE,
    LISTS_SUBJECTS,
    LISTS_DETAILS
};

/* One connection in a /connz response. Its strings are stored in scan.texts. */
struct row {
    uint64_t key; /* sort key, in ascending order */
    struct nats_facts facts;
    bool is_secure;
    size_t texts_at; /* offset in scan.texts of four blobs: name, language, version, user */
    size_t subs_at;  /* offset of its subscriptions in scan.subs */
    size_t subs_len;
};

/* The rows collected for one request. Only the thread being visited adds to them. */
struct tour {
    struct nats *nats;
    struct asking *asking; /* the waiting HTTP request; NULL if it was cancelled */
    uint32_t next;         /* index of the next edge thread to visit */
    void (*visit)(struct tour *tour, struct nats_edge *edge);
    void (*arrive)(struct tour *tour);
    enum err err;
    /* The request's parameters. */
    uint64_t offset;
    uint64_t limit;
    uint64_t cid; /* report only this connection ID; 0 for all */
    size_t sort;
    bool open;
    bool closed;
    bool with_user;
    enum listed listed;
    char *match; /* filter: a user for /connz, a subject for /subsz; NULL for all */
    /* The data collected for the response. */
    struct buf rows;
    struct buf texts;
    struct buf subs;
    struct row *page;
    size_t page_len;
    uint64_t total;
    uint64_t all_subs;
};

struct asking {
    struct web_op op; /* must be the first field */
    struct web_ask ask;
    struct tour *tour;
};

/* The sort orders of /connz. Descending order applies to the counters and to most
 * timestamps. */
static const struct {
    const char *name;
    size_t offset;
    bool falls;
} SORTS[] = {
    {"cid", offsetof(struct nats_facts, cid), false},
    {"start", offsetof(struct nats_facts, start_ms), false},
    {"uptime", offsetof(struct nats_facts, start_ms), true},
    {"subs", offsetof(struct nats_facts, subs), true},
    {"pending", offsetof(struct nats_facts, pending), true},
    {"msgs_to", offsetof(struct nats_facts, out_msgs), true},
    {"msgs_from", offsetof(struct nats_facts, in_msgs), true},
    {"bytes_to", offsetof(struct nats_facts, out_bytes), true},
    {"bytes_from", offsetof(struct nats_facts, in_bytes), true},
    {"last", offsetof(struct nats_facts, active_ms), true},
    {"idle", offsetof(struct nats_facts, active_ms), false},
    {"stop", offsetof(struct nats_facts, stop_ms), true},
    {"rtt", offsetof(struct nats_facts, rtt), true},
    {"reason", 0, false},
};

enum {
    SORT_COUNT = COUNT_OF(SORTS),
    SORT_REASON = SORT_COUNT - 1
};

/* ---- visiting the edge threads --------------------------------------------------------------- */

static void tour_on(struct tour *tour);

static void visit_edge(void *self)
{
    struct tour *tour = self;
    tour->visit(tour, &tour->nats->edges[tour->next++]);
    tour_on(tour);
}

static void end_tour(struct tour *tour)
{
    struct nats *nats = tour->nats;
    buf_done(&tour->rows);
    buf_done(&tour->texts);
    buf_done(&tour->subs);
    mem_free(tour->match);
    mem_free(tour);
    nats->monitor.tours--;
    nats_edge_check_end(&nats->edges[0]);
}

static void arrive_home(void *self)
{
    struct tour *tour = self;
    struct asking *asking = tour->asking;
    if (asking != NULL && tour->err == ERR_OK) {
        tour->arrive(tour);
        return;
    }
    if (asking != NULL) {
        web_op_end(&asking->op);
        web_refuse(asking->ask.frontend, asking->ask.http, ERR_TOO_LARGE,
                   "the response is too large: paginate with limit and offset");
    }
    end_tour(tour);
}

static void tour_on(struct tour *tour)
{
    struct nats *nats = tour->nats;
    /* Cannot fail: an edge thread's call queue is unbounded. TOURS_MAX limits the calls that
     * monitoring requests add. */
    CHECK_OK(tour->next < nats->count
                 ? node_edge_post(nats->edges[tour->next].node, visit_edge, tour)
                 : node_edge_post(nats->edges[0].node, arrive_home, tour));
}

static void finish_answer(struct tour *tour, struct json_out *out)
{
    struct web_ask ask = tour->asking->ask;
    json_out_object_end(out);
    web_op_end(&tour->asking->op);
    web_answer_json(&ask, out, NULL, 0);
    end_tour(tour);
}

static void abandon_tour(struct web_op *op)
{
    CONTAINER_OF(op, struct asking, op)->tour->asking = NULL;
}

/* Parses an optional numeric query parameter. Returns false after sending an error response. */
static bool read_number_param(const struct web_ask *ask, const char *name, uint64_t *value)
{
    struct bytes text;
    if (web_param(ask, name, &text) && text.len > 0 && text_parse_u64(text, value) != ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Error decoding int for '%s'", name);
        return false;
    }
    return true;
}

/* Starts collecting rows from all edge threads. `options` is copied. `match` names the query
 * parameter that filters the rows. */
static void start_tour(const struct web_ask *ask, struct tour *question, const char *match)
{
    struct nats *nats = CONTAINER_OF(ask->frontend, struct nats, monitor.frontend);
    struct bytes text;
    if (!read_number_param(ask, "offset", &question->offset) ||
        !read_number_param(ask, "limit", &question->limit) ||
        !read_number_param(ask, "cid", &question->cid)) {
        return;
    }
    if (nats->monitor.tours >= TOURS_MAX) {
        web_refuse(ask->frontend, ask->http, ERR_FULL, NULL);
        return;
    }
    struct asking *asking = web_op_new(ask->frontend, ask->http, sizeof(*asking));
    if (asking == NULL) {
        return;
    }
    struct tour *tour = asking->tour = mem_alloc(sizeof(*tour));
    *tour = *question;
    tour->nats = nats;
    tour->asking = asking;
    tour->limit = tour->limit == 0 ? PAGE_DEFAULT : tour->limit;
    if (web_param(ask, "subs", &text) && web_flag(ask, "subs")) {
        tour->listed = bytes_eq_str(text, "detail") ? LISTS_DETAILS : LISTS_SUBJECTS;
    }
    tour->match = web_param(ask, match, &text) && text.len > 0 ? mem_dup_bytes(text) : NULL;
    buf_init(&tour->rows, ROWS_BYTES_MAX);
    buf_init(&tour->texts, ROWS_BYTES_MAX);
    buf_init(&tour->subs, ROWS_BYTES_MAX);
    asking->ask = *ask;
    asking->op.cancel = abandon_tour;
    asking->op.for_client_only = true;
    web_op_begin(&asking->op);
    nats->monitor.tours++;
    tour_on(tour);
}

/* ---- subscriptions --------------------------------------------------------------------------- */

static void add_sub_row(struct tour *tour, const struct nats_conn *conn, const struct nats_sub *sub)
{
    struct writer w = {&tour->subs, tour->err};
    write_blob(&w, broker_sub_filter(&sub->sub));
    write_blob(&w, broker_sub_queue(&sub->sub));
    write_blob(&w, bytes_of(sub->sid, sub->sid_len));
    write_varint(&w, sub->delivered);
    write_varint(&w, sub->max);
    write_varint(&w, conn->facts.cid);
    tour->err = w.err;
}

static void write_sub_rows(struct json_out *out, struct bytes rows, enum listed listed)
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

static void collect_subs(struct tour *tour, struct nats_edge *edge)
{
    tour->all_subs += edge->sub_count;
    for (struct list *link = edge->conns.next; tour->listed != LISTS_NONE && link != &edge->conns;
         link = link->next) {
        const struct nats_conn *conn = CONTAINER_OF(link, struct nats_conn, link);
        LIST_FOREACH_ENTRY (const struct nats_sub, sub, &conn->subs, link) {
            bool fits = tour->match == NULL ||
                        subject_matches(broker_sub_filter(&sub->sub), bytes_of_str(tour->match));
            if (fits && tour->total++ >= tour->offset &&
                tour->total - tour->offset <= tour->limit) {
                add_sub_row(tour, conn, sub);
            }
        }
    }
}

static void write_subsz(struct tour *tour)
{
    struct json_out out;
    nats_answer_begin(&tour->asking->ask, &out);
    json_out_field_u64(&out, "num_subscriptions", tour->all_subs);
    json_out_field_u64(&out, "total", tour->total);
    json_out_field_u64(&out, "offset", tour->offset);
    json_out_field_u64(&out, "limit", tour->limit);
    if (tour->subs.len > 0) {
        json_out_key(&out, "subscriptions_list");
        write_sub_rows(&out, buf_bytes(&tour->subs), LISTS_DETAILS);
    }
    finish_answer(tour, &out);
}

void nats_answer_subsz(const struct web_ask *ask)
{
    struct tour question = {.visit = collect_subs, .arrive = write_subsz};
    struct bytes subject;
    if (web_param(ask, "test", &subject) && subject.len > 0 && !subject_is_literal(subject)) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "invalid test subject, must be valid publish subject");
        return;
    }
    start_tour(ask, &question, "test");
}

/* ---- connections ----------------------------------------------------------------------------- */

static void add_conn_row(struct tour *tour, struct row *row, struct bytes user)
{
    if ((tour->cid != 0 && row->facts.cid != tour->cid) ||
        (tour->match != NULL && !bytes_eq_str(user, tour->match))) {
        return;
    }
    struct writer w = {&tour->texts, tour->err};
    uint64_t key = tour->sort == SORT_REASON
                       ? (uint64_t)row->facts.end
                       : get_u64((const uint8_t *)&row->facts + SORTS[tour->sort].offset);
    row->key = SORTS[tour->sort].falls ? ~key : key;
    row->texts_at = tour->texts.len;
    write_raw(&w, row->facts.texts.len > 0 ? buf_bytes(&row->facts.texts) : bytes_of("\0\0", 3));
    write_blob(&w, user);
    tour->err = w.err;
    if (tour->err == ERR_OK) {
        tour->err = buf_append(&tour->rows, bytes_of(row, sizeof(*row)));
    }
}

static void collect_conns(struct tour *tour, struct nats_edge *edge)
{
    LIST_FOREACH_ENTRY (const struct nats_conn, conn, &edge->conns, link) {
        struct row row = {.facts = conn->facts, .is_secure = conn_tls(&conn->net) != NULL};
        if (conn->state < NATS_LEAVING) {
            row.facts.pending = nats_out_pending(conn);
            row.facts.subs = conn->subs_by_sid.count;
        }
        if (conn->state < NATS_LEAVING ? tour->open : tour->closed) {
            add_conn_row(tour, &row, nats_principal(conn));
        }
    }
    for (size_t i = 0; tour->closed && i < edge->ended_count && i < NATS_ENDED_KEPT; i++) {
        add_conn_row(tour, &(struct row){.facts = edge->ended[i]}, bytes_of(NULL, 0));
    }
}

static int by_key_and_cid(const void *left, const void *right)
{
    const struct row *a = left;
    const struct row *b = right;
    if (a->key != b->key) {
        return a->key < b->key ? -1 : 1;
    }
    return a->facts.cid < b->facts.cid ? -1 : a->facts.cid > b->facts.cid ? 1 : 0;
}

static int by_cid_of_row(const void *left, const void *right)
{
    uint64_t a = (*(struct row *const *)left)->facts.cid;
    uint64_t b = (*(struct row *const *)right)->facts.cid;
    return a < b ? -1 : a > b ? 1 : 0;
}

static void collect_page_subs(struct tour *tour, struct nats_edge *edge)
{
    struct row **by_cid = mem_alloc_array(tour->page_len, sizeof(struct row *));
    for (size_t i = 0; i < tour->page_len; i++) {
        by_cid[i] = &tour->page[i];
    }
    qsort(by_cid, tour->page_len, sizeof(struct row *), by_cid_of_row);
    LIST_FOREACH (link, &edge->conns) {
        const struct nats_conn *conn = CONTAINER_OF(link, struct nats_conn, link);
        const struct row *wanted = &(struct row){.facts = {.cid = conn->facts.cid}};
        struct row **found =
            bsearch(&wanted, by_cid, tour->page_len, sizeof(struct row *), by_cid_of_row);
        if (found == NULL) {
            continue;
        }
        (*found)->subs_at = tour->subs.len;
        LIST_FOREACH (each, &conn->subs) {
            add_sub_row(tour, conn, CONTAINER_OF(each, struct nats_sub, link));
        }
        (*found)->subs_len = tour->subs.len - (*found)->subs_at;
    }
    mem_free(by_cid);
}

static void write_conn_times(struct json_out *out, const struct nats_facts *facts, clk_ms now_ms)
{
    clk_ms until = facts->end != NATS_END_NONE ? facts->stop_ms : now_ms;
    char rtt[32];
    nats_field_time(out, "start", facts->start_ms);
    nats_field_time(out, "last_activity", facts->active_ms);
    if (facts->end != NATS_END_NONE) {
        nats_field_time(out, "stop", facts->stop_ms);
        json_out_field_str(out, "reason", nats_end_text(facts->end));
    }
    if (facts->rtt > 0) {
        (void)snprintf(rtt, sizeof(rtt), "%lluµs", (unsigned long long)(facts->rtt / 1000));
        json_out_field_str(out, "rtt", rtt);
    }
    nats_field_age(out, "uptime", facts->start_ms, until);
    nats_field_age(out, "idle", facts->active_ms, until);
}

static void write_conn_row(const struct tour *tour, const struct row *row, struct json_out *out)
{
    static const char *const TEXTS[] = {"name", "lang", "version", "authorized_user"};
    const struct nats_facts *facts = &row->facts;
    struct reader texts = reader_of(bytes_from(buf_bytes(&tour->texts), row->texts_at));
    char ip[NET_IP_TEXT_MAX];
    json_out_object(out);
    json_out_field_u64(out, "cid", facts->cid);
    json_out_field_str(out, "kind", "Client");
    json_out_field_str(out, "type", facts->is_websocket ? "websocket" : "nats");
    json_out_field_str(out, "ip", facts->peer.len > 0 ? net_ip_format(&facts->peer, ip) : "");
    json_out_field_u64(out, "port", facts->peer.len > 0 ? net_addr_port(&facts->peer) : 0);
    write_conn_times(out, facts, loop_wall_ms(tour->nats->edges[0].loop));
    json_out_field_u64(out, "pending_bytes", facts->pending);
    json_out_field_u64(out, "in_msgs", facts->in_msgs);
    json_out_field_u64(out, "out_msgs", facts->out_msgs);
    json_out_field_u64(out, "in_bytes", facts->in_bytes);
    json_out_field_u64(out, "out_bytes", facts->out_bytes);
    json_out_field_u64(out, "subscriptions", facts->subs);
    for (size_t i = 0; i < (tour->with_user ? 4U : 3U); i++) {
        struct bytes text = read_blob(&texts, tour->texts.len);
        if (text.len > 0) {
            json_out_field_bytes(out, TEXTS[i], text);
        }
    }
    if (row->subs_len > 0) {
        json_out_key(out, tour->listed == LISTS_DETAILS ? "subscriptions_list_detail"
                                                        : "subscriptions_list");
        write_sub_rows(out, bytes_of(tour->subs.data + row->subs_at, row->subs_len), tour->listed);
    }
    json_out_object_end(out);
}

static void write_connz(struct tour *tour)
{
    struct json_out out;
    nats_answer_begin(&tour->asking->ask, &out);
    json_out_field_u64(&out, "num_connections", tour->page_len);
    json_out_field_u64(&out, "total", tour->total);
    json_out_field_u64(&out, "offset", tour->offset);
    json_out_field_u64(&out, "limit", tour->limit);
    json_out_field_array(&out, "connections");
    for (size_t i = 0; i < tour->page_len; i++) {
        write_conn_row(tour, &tour->page[i], &out);
    }
    json_out_array_end(&out);
    finish_answer(tour, &out);
}

static void choose_page(struct tour *tour)
{
    struct row *rows = (void *)tour->rows.data;
    tour->total = tour->rows.len / sizeof(*rows);
    if (tour->total > tour->offset) {
        uint64_t left = tour->total - tour->offset;
        qsort(rows, tour->total, sizeof(*rows), by_key_and_cid);
        tour->page = rows + tour->offset;
        tour->page_len = left < tour->limit ? left : tour->limit;
    }
    if (tour->listed == LISTS_NONE || tour->page_len == 0) {
        write_connz(tour);
        return;
    }
    tour->next = 0;
    tour->visit = collect_page_subs;
    tour->arrive = write_connz;
    tour_on(tour);
}

void nats_answer_connz(const struct web_ask *ask)
{
    struct tour question = {.visit = collect_conns, .arrive = choose_page};
    struct bytes sort = BYTES_LITERAL("");
    struct bytes state = BYTES_LITERAL("");
    (void)web_param(ask, "sort", &sort);
    (void)web_param(ask, "state", &state);
    while (sort.len > 0 && question.sort < SORT_COUNT &&
           !bytes_eq_str(sort, SORTS[question.sort].name)) {
        question.sort++;
    }
    bool both = bytes_eq_str(state, "any") || bytes_eq_str(state, "all");
    question.open = both || state.len == 0 || bytes_eq_str(state, "open");
    question.closed = both || bytes_eq_str(state, "closed");
    question.with_user = web_flag(ask, "auth");
    if (question.sort == SORT_COUNT) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "invalid sorting option: %.*s",
                   BYTES_PRINT(sort));
    } else if (!question.open && !question.closed) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Error decoding state for %.*s",
                   BYTES_PRINT(state));
    } else {
        start_tour(ask, &question, "user");
    }
}
