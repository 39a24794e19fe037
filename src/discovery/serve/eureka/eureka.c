/* Starts and stops the Eureka frontend on its edge thread, and registers its metrics. */
#include "eureka/eureka.h"

#include "eureka/eureka_priv.h"
#include "mutex/mutex.h"

#include <semaphore.h>
#include <stdio.h>

static const struct {
    enum metric_id id;
    size_t offset;
} COUNTED[] = {
    {METRIC_EUREKA_HEARTBEATS, offsetof(struct eureka_stats, heartbeats)},
    {METRIC_EUREKA_UNKNOWN, offsetof(struct eureka_stats, unknown)},
    {METRIC_EUREKA_REGISTRATIONS, offsetof(struct eureka_stats, registrations)},
    {METRIC_EUREKA_LEFT_OUT, offsetof(struct eureka_stats, left_out)},
    {METRIC_EUREKA_LISTS, offsetof(struct eureka_stats, lists)},
    {METRIC_EUREKA_DELTAS, offsetof(struct eureka_stats, deltas)},
    {METRIC_EUREKA_RENDERED, offsetof(struct eureka_stats, rendered)},
    {METRIC_EUREKA_CUT_OFF, offsetof(struct eureka_stats, cut_off)},
    {METRIC_EUREKA_TAKEN, offsetof(struct eureka_stats, taken)},
    {METRIC_EUREKA_SENT, offsetof(struct eureka_stats, sent)},
    {METRIC_EUREKA_DROPPED, offsetof(struct eureka_stats, dropped)},
    {METRIC_EUREKA_WAITING, offsetof(struct eureka_stats, waiting)},
};

enum {
    COUNTED_COUNT = COUNT_OF(COUNTED)
};

struct eureka_server {
    struct eureka_cfg cfg;
    struct node_edge *edge; /* NULL if no Eureka port is configured */
    struct web web;
    struct eureka_frontend frontend;
    struct eureka_frontend imports[NODE_EDGES_MAX];
    struct metric_entry entries[COUNTED_COUNT];
    char peer_names[EUREKA_PEERS_MAX * (EUREKA_URL_MAX + 16)];

    sem_t answered;
    enum err err; /* result of the startup */
    struct err_note note;
    void (*on_stopped)(void *self);
    void *stopped_self;
};

static enum err open_peers(struct eureka_server *eureka)
{
    struct eureka_server_url *servers = NULL;
    size_t count = 0;
    enum err err =
        eureka_servers_parse(bytes_of_str(eureka->cfg.peers), &servers, &count, &eureka->note);
    for (size_t i = 0; err == ERR_OK && i < count; i++) {
        size_t used = strlen(eureka->peer_names);
        (void)snprintf(eureka->peer_names + used, sizeof(eureka->peer_names) - used, "%s%s",
                       i > 0 ? ", " : "", servers[i].shown);
    }
    if (err == ERR_OK) {
        eureka->frontend.peers = eureka_peers_new(
            &eureka->frontend, servers, count, eureka->cfg.trust[node_edge_number(eureka->edge)]);
    }
    mem_free(servers);
    return err;
}

static void open_listeners(void *self)
{
    struct eureka_server *eureka = self;
    const struct eureka_cfg *cfg = &eureka->cfg;
    struct http_server *server = &eureka->web.server;
    struct web_config config = WEB_CONFIG_DEFAULT;
    config.passwords = true;
    /* each registered instance keeps one or two connections open */
    config.http.connections_max = 65536;
    web_open(&eureka->web, eureka->edge, &config);
    eureka_frontend_mount(&eureka->frontend, &eureka->web);
    eureka->frontend.peer_names = eureka->peer_names;
    eureka->frontend.lists = eureka_fetch_server_new(&eureka->frontend);
    enum err err = cfg->peers != NULL ? open_peers(eureka) : ERR_OK;
    if (err == ERR_OK && cfg->addr.len > 0) {
        err = http_server_listen(server, &cfg->addr, NULL, false, &eureka->note);
    }
    if (err == ERR_OK && cfg->secure.len > 0) {
        err = http_server_listen(server, &cfg->secure, cfg->tls[node_edge_number(eureka->edge)],
                                 false, &eureka->note);
    }
    eureka->err = err;
    (void)sem_post(&eureka->answered);
}

static void post_done_semaphore(void *self)
{
    (void)sem_post(&((struct eureka_server *)self)->answered);
}

enum err eureka_start(struct node *node, const struct eureka_cfg *cfg,
                      struct eureka_server **ret_eureka, struct err_note *note)
{
    struct eureka_server *eureka = mem_alloc_aligned(64, sizeof(*eureka));
    CHECK(sem_init(&eureka->answered, 0, 0) == 0);
    eureka->cfg = *cfg;
    if (cfg->addr.len > 0 || cfg->secure.len > 0) {
        eureka->edge = node_edge_at(node, node_edge_count(node) - 1);
        NODE_EDGE_MUST_POST(eureka->edge, open_listeners, eureka);
        semaphore_wait(&eureka->answered);
    }
    enum err err = eureka->err;
    if (err != ERR_OK) {
        *note = eureka->note;
        eureka_stop(eureka, post_done_semaphore, eureka);
        semaphore_wait(&eureka->answered);
        eureka_free(eureka);
        return err_note_wrap(note, err, "eureka");
    }
    for (size_t i = 0; i < COUNTED_COUNT; i++) {
        eureka->entries[i] = metric_of(COUNTED[i].id);
        eureka->entries[i].labels = "";
        eureka->entries[i].metric = (char *)&eureka->frontend.stats + COUNTED[i].offset;
        metrics_add(node_metrics(node), &eureka->entries[i]);
    }
    *ret_eureka = eureka;
    return ERR_OK;
}

void eureka_mount_import_route(struct eureka_server *eureka, struct web *web)
{
    static const struct web_route routes[] = {
        {EUREKA_IMPORT_PATH, WEB_POST, ACCESS_SERVICE, WEB_WRITES, eureka_handle_batch},
    };
    struct web_frontend *frontend = &eureka->imports[node_edge_number(web->edge)].frontend;
    *frontend =
        (struct web_frontend){.errors = WEB_ERRORS_JSON, .routes = routes, .route_count = 1};
    web_mount(web, BYTES_LITERAL(EUREKA_IMPORT_PATH), frontend);
}

static void on_listeners_closed(struct web *web)
{
    struct eureka_server *eureka = CONTAINER_OF(web, struct eureka_server, web);
    eureka_fetch_server_free(eureka->frontend.lists);
    if (eureka->frontend.peers != NULL) {
        eureka_peers_close(eureka->frontend.peers, eureka->on_stopped, eureka->stopped_self);
    } else {
        eureka->on_stopped(eureka->stopped_self);
    }
}

static void close_listeners(void *self)
{
    web_drain(&((struct eureka_server *)self)->web, on_listeners_closed);
}

void eureka_stop(struct eureka_server *eureka, void (*on_stopped)(void *self), void *self)
{
    if (eureka->edge == NULL) {
        on_stopped(self);
        return;
    }
    eureka->on_stopped = on_stopped;
    eureka->stopped_self = self;
    NODE_EDGE_MUST_POST(eureka->edge, close_listeners, eureka);
}

void eureka_free(struct eureka_server *eureka)
{
    if (eureka != NULL) {
        (void)sem_destroy(&eureka->answered);
        mem_free(eureka);
    }
}
