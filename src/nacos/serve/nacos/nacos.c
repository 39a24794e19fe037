/* Starts and stops the Nacos frontend on its edge thread, and registers its metrics. */
#include "nacos/nacos.h"

#include "mutex/mutex.h"
#include "nacos/nacos_transport_priv.h"

#include <semaphore.h>

static const struct {
    enum metric_id id;
    size_t offset;
} COUNTED[] = {
    {METRIC_NACOS_REQUESTS, offsetof(struct nacos_stats, requests)},
    {METRIC_NACOS_ERRORS, offsetof(struct nacos_stats, errors)},
    {METRIC_NACOS_PUSHES, offsetof(struct nacos_stats, pushes)},
    {METRIC_NACOS_PUSH_RETRIES, offsetof(struct nacos_stats, push_retries)},
    {METRIC_NACOS_CONNECTIONS, offsetof(struct nacos_stats, connections)},
    {METRIC_NACOS_INSTANCES, offsetof(struct nacos_stats, instances)},
    {METRIC_NACOS_SUBSCRIPTIONS, offsetof(struct nacos_stats, subscriptions)},
    {METRIC_NACOS_LISTENERS, offsetof(struct nacos_stats, listeners)},
};

struct nacos_server {
    struct nacos nacos;
    const struct nacos_cfg *cfg;
    struct tls_context *const *tls;
    struct node_edge *edge; /* NULL if no Nacos port is configured */
    struct metric_entry entries[COUNT_OF(COUNTED)];

    sem_t done;
    enum err err; /* result of the startup */
    struct err_note note;
    void (*on_stopped)(void *self);
    void *stopped_self;
};

static enum err listen_on_all_ports(struct nacos_server *server)
{
    const struct nacos_cfg *cfg = server->cfg;
    const struct net_addr *addrs[] = {&cfg->addr, &cfg->grpc, &cfg->secure, &cfg->secure_grpc};
    for (size_t i = 0; i < COUNT_OF(addrs); i++) {
        if (addrs[i]->len > 0) {
            const bool is_secure = addrs[i] == &cfg->secure || addrs[i] == &cfg->secure_grpc;
            TRY(http_server_listen(&server->nacos.web.server, addrs[i],
                                   is_secure ? server->tls[node_edge_number(server->edge)] : NULL,
                                   false, &server->note));
        }
    }
    return ERR_OK;
}

static void open_frontend(void *self)
{
    struct nacos_server *server = self;
    struct nacos *nacos = &server->nacos;
    struct web_config config = WEB_CONFIG_DEFAULT;
    config.http.connections_max = 65536; /* each client process keeps two or more open */
    config.http.http1.body_max_bytes = NACOS_REQUEST_MAX;
    config.http.arena_max_bytes = 4 * NACOS_REQUEST_MAX; /* for decoded copies of parameters */
    web_open(&nacos->web, server->edge, &config);
    buf_init(&nacos->json, config.http.answer_max_bytes);
    buf_init(&nacos->message, 2 * config.http.answer_max_bytes);
    nacos_calls_open(nacos);
    nacos_connections_open(nacos);
    nacos->naming = nacos_naming_open(nacos);
    nacos->config = nacos_config_open(nacos);
    server->err = listen_on_all_ports(server);
    (void)sem_post(&server->done);
}

static void post_done(void *self)
{
    (void)sem_post(&((struct nacos_server *)self)->done);
}

enum err nacos_start(struct node *node, const struct nacos_cfg *cfg, struct tls_context *const *tls,
                     struct nacos_server **ret_server, struct err_note *note)
{
    struct nacos_server *server = mem_alloc_aligned(64, sizeof(*server));
    CHECK(sem_init(&server->done, 0, 0) == 0);
    server->cfg = cfg;
    server->tls = tls;
    if (cfg->addr.len > 0 || cfg->secure.len > 0) {
        server->edge = node_edge_at(node, node_edge_count(node) - 1);
        NODE_EDGE_MUST_POST(server->edge, open_frontend, server);
        semaphore_wait(&server->done);
    }
    const enum err err = server->err;
    if (err != ERR_OK) {
        *note = server->note;
        nacos_stop(server, post_done, server);
        semaphore_wait(&server->done);
        nacos_free(server);
        return err_note_wrap(note, err, "nacos");
    }
    for (size_t i = 0; i < COUNT_OF(COUNTED); i++) {
        server->entries[i] = metric_of(COUNTED[i].id);
        server->entries[i].labels = "";
        server->entries[i].metric = (char *)&server->nacos.stats + COUNTED[i].offset;
        metrics_add(node_metrics(node), &server->entries[i]);
    }
    *ret_server = server;
    return ERR_OK;
}

static void on_web_closed(struct web *web)
{
    struct nacos *nacos = CONTAINER_OF(web, struct nacos, web);
    struct nacos_server *server = CONTAINER_OF(nacos, struct nacos_server, nacos);
    nacos_config_close(nacos->config);
    nacos_naming_close(nacos->naming);
    buf_done(&nacos->json);
    buf_done(&nacos->message);
    server->on_stopped(server->stopped_self);
}

static void close_frontend(void *self)
{
    struct nacos *nacos = &((struct nacos_server *)self)->nacos;
    nacos->is_stopping = true;
    nacos_connections_reset(nacos);
    web_drain(&nacos->web, on_web_closed);
}

void nacos_stop(struct nacos_server *server, void (*on_stopped)(void *self), void *self)
{
    if (server->edge == NULL) {
        on_stopped(self);
        return;
    }
    server->on_stopped = on_stopped;
    server->stopped_self = self;
    NODE_EDGE_MUST_POST(server->edge, close_frontend, server);
}

void nacos_free(struct nacos_server *server)
{
    if (server != NULL) {
        (void)sem_destroy(&server->done);
        mem_free(server);
    }
}
