/* Opens and closes the frontends of all subsystems on every edge thread, and runs the HTTP port.
 *
 * All edge threads listen on the same address, and the kernel distributes connections among them.
 * The main thread posts each step to one edge thread after the other and waits for it, so the
 * threads never use the shared state at the same time. */
#include "cluster_server/cluster_server_priv.h"

#include "mem/mem.h"

enum {
    CACHE_LINE = 64
};

struct io_thread_frontends {
    struct web web;
    struct cluster_server *server;
    struct node_edge *edge;
    size_t opened; /* number of open frontends, in rank order */
    struct frontend_instance at[SUBSYSTEM_ROWS_MAX];
};

struct frontends {
    struct subsystem_merge rows;
    struct io_thread_frontends *edges[NODE_EDGES_MAX];
    enum err err; /* the result of listening, explained in `note` */
    struct err_note note;
};

static void open_frontends_below_rank(struct io_thread_frontends *edge, uint32_t rank)
{
    const struct subsystem_merge *rows = &edge->server->frontends->rows;
    for (; edge->opened < rows->count; edge->opened++) {
        const struct frontend_spec *frontend = rows->at[edge->opened].row;
        if (frontend->rank >= rank) {
            return;
        }
        edge->at[edge->opened] = (struct frontend_instance){
            subsystem_member(edge->server->servers, rows->at[edge->opened].of->self),
            frontend->state_size > 0 ? mem_alloc_aligned(CACHE_LINE, frontend->state_size) : NULL,
            edge->edge, &edge->web};
        frontend->open(&edge->at[edge->opened]);
    }
}

static void open_early_frontends_on_thread(void *self)
{
    struct io_thread_frontends *edge = self;
    open_frontends_below_rank(edge, FRONTEND_RANK_LATE);
    cluster_server_wake_main_thread(edge->server);
}

enum err frontends_open(void *state, struct err_note *note)
{
    struct cluster_server *server = state;
    (void)note;
    server->frontends = mem_alloc(sizeof(*server->frontends));
    subsystem_rank(server->subsystems, SUBSYSTEM_FRONTENDS, &server->frontends->rows);
    for (uint32_t i = 0; i < node_edge_count(server->node); i++) {
        struct io_thread_frontends *edge = mem_alloc_aligned(CACHE_LINE, sizeof(*edge));
        edge->server = server;
        edge->edge = node_edge_at(server->node, i);
        server->frontends->edges[i] = edge;
        cluster_server_run_on_io_thread(server, edge->edge, open_early_frontends_on_thread, edge);
    }
    return ERR_OK;
}

static enum err open_http_listeners(struct io_thread_frontends *edge, struct err_note *note)
{
    const struct validated_cluster_settings *plan = edge->server->plan;
    struct tls_context *tls = edge->server->certificates.serving[node_edge_number(edge->edge)];
    if (plan->http.len > 0) {
        TRY(http_server_listen(&edge->web.server, &plan->http, NULL, true, note));
    }
    if (plan->http_tls.len > 0) {
        TRY(http_server_listen(&edge->web.server, &plan->http_tls, tls, true, note));
    }
    return plan->guest != NULL ? plan->guest->open(plan->guest, &edge->web, note) : ERR_OK;
}

static void start_listening_on_thread(void *self)
{
    struct io_thread_frontends *edge = self;
    open_frontends_below_rank(edge, UINT32_MAX);
    edge->server->frontends->err = open_http_listeners(edge, &edge->server->frontends->note);
    cluster_server_wake_main_thread(edge->server);
}

enum err frontends_listen(void *state, struct err_note *note)
{
    struct cluster_server *server = state;
    struct frontends *all = server->frontends;
    for (uint32_t i = 0; i < node_edge_count(server->node); i++) {
        cluster_server_run_on_io_thread(server, all->edges[i]->edge, start_listening_on_thread,
                                        all->edges[i]);
        if (all->err != ERR_OK) {
            *note = all->note;
            return all->err;
        }
    }
    listeners_log("http", &server->plan->http);
    listeners_log("http-tls", &server->plan->http_tls);
    return ERR_OK;
}

static void on_drained(struct web *web)
{
    cluster_server_wake_main_thread(CONTAINER_OF(web, struct io_thread_frontends, web)->server);
}

static void drain_http_server_on_thread(void *self)
{
    web_drain(&((struct io_thread_frontends *)self)->web, on_drained);
}

static void close_frontends_on_thread(void *self)
{
    struct io_thread_frontends *edge = self;
    for (size_t i = edge->opened; i-- > 0;) {
        const struct frontend_spec *frontend = edge->server->frontends->rows.at[i].row;
        if (frontend->close != NULL) {
            frontend->close(&edge->at[i]);
        }
    }
    cluster_server_wake_main_thread(edge->server);
}

void frontends_close(void *state)
{
    struct cluster_server *server = state;
    struct io_thread_frontends **edges = server->frontends->edges;
    const uint32_t count = node_edge_count(server->node);
    for (uint32_t i = 0; i < count; i++) { /* in parallel, because draining takes time */
        NODE_EDGE_MUST_POST(edges[i]->edge, drain_http_server_on_thread, edges[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        cluster_server_await_async_step(server);
    }
    /* Until now, a request on any edge thread could read the metrics of all edge threads. */
    for (uint32_t i = 0; i < count; i++) {
        cluster_server_run_on_io_thread(server, edges[i]->edge, close_frontends_on_thread,
                                        edges[i]);
    }
}

void frontends_release(void *state)
{
    struct frontends *all = ((struct cluster_server *)state)->frontends;
    for (size_t i = 0; i < NODE_EDGES_MAX && all->edges[i] != NULL; i++) {
        for (size_t k = 0; k < all->edges[i]->opened; k++) {
            mem_free(all->edges[i]->at[k].state);
        }
        mem_free(all->edges[i]);
    }
    mem_free(all);
}
