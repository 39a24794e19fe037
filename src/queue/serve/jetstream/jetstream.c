/* Starts and stops the JetStream frontend on all edge threads. */
#include "jetstream/jetstream.h"

#include "jetstream_api/js_api.h"
#include "jetstream_api/js_snapshot.h"
#include "jetstream_api/js_streams.h"
#include "jetstream_delivery/deliver.h"
#include "jetstream_http/js_web.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_metrics.h"
#include "jetstream_runtime/js_publish.h"
#include "jetstream_runtime/js_state_query.h"
#include "jetstream_runtime/js_suspend.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "problem_monitor/problem_monitor.h"
#include "process/process.h"

#include <semaphore.h>

enum {
    JS_SCRATCH_MAX = 1024 * 1024,
    JS_LANE_FRAME_MAX = JS_RESPONSE_MAX + 256 * 1024
};

struct jetstream {
    uint32_t count;
    struct js_thread_state *edges;
    struct js_metrics *metrics;
    struct node *node;
    struct problem_source problems;
    sem_t done; /* posted when an edge thread has finished opening or closing */
};

static const struct js_api_and_delivery_hooks JS_HOOKS = {
    .read_request = js_request_from_msg,
    .home_open = deliver_group_state_open,
    .home_close = deliver_group_state_close,
    .homes_changed = deliver_on_group_owners_changed,
    .on_response = deliver_on_ack_response,
};

static void open_js_edge(void *self)
{
    struct js_thread_state *edge = self;
    edge->loop = node_edge_loop(edge->node_edge);
    edge->broker = broker_of_edge(edge->node_edge);
    process_random(&edge->seed, sizeof(edge->seed));
    buf_init(&edge->response, JS_RESPONSE_MAX);
    buf_init(&edge->scratch, JS_SCRATCH_MAX);
    buf_init(&edge->lane_frame, JS_LANE_FRAME_MAX);
    list_init(&edge->suspended);
    list_init(&edge->gets);
    list_init(&edge->backups);
    list_init(&edge->restores);
    request_table_init(&edge->state_queries, loop_rnd(edge->loop));
    js_usage_open(edge);
    deliver_open(edge);
    js_api_open(edge);
    js_forward_open(edge);
    js_directory_open(edge);
    (void)sem_post(&edge->frontend->done);
}

static void close_js_edge(void *self)
{
    struct js_thread_state *edge = self;
    edge->closing = true;
    js_forward_close(edge);
    js_state_queries_close(edge);
    js_message_gets_close(edge);
    js_backups_close(edge);
    js_restores_close(edge);
    js_suspend_close(edge);
    js_directory_close(edge);
    js_api_close(edge);
    deliver_close(edge);
    js_withdraw_full_stream_report(edge);
    js_usage_close(edge);
    broker_remove_from_wait_list(&edge->client);
    buf_done(&edge->response);
    buf_done(&edge->scratch);
    buf_done(&edge->lane_frame);
    (void)sem_post(&edge->frontend->done);
}

static void run_on_each_js_edge(struct jetstream *jetstream, void (*step)(void *self))
{
    for (uint32_t i = 0; i < jetstream->count; i++) {
        NODE_EDGE_MUST_POST(jetstream->edges[i].node_edge, step, &jetstream->edges[i]);
        semaphore_wait(&jetstream->done);
    }
}

static enum err collect_queue_problems(struct problem_source *source, struct problem_list *found)
{
    js_metrics_find_problems(CONTAINER_OF(source, struct jetstream, problems)->metrics, found);
    return ERR_OK;
}

static void add_problem_source(void *self)
{
    struct jetstream *jetstream = self;
    jetstream->problems =
        (struct problem_source){.name = "queues", .collect = collect_queue_problems};
    problem_source_register(jetstream->node, &jetstream->problems);
}

static void remove_problem_source(void *self)
{
    struct jetstream *jetstream = self;
    problem_source_remove(jetstream->node, &jetstream->problems);
    (void)sem_post(&jetstream->done);
}

struct jetstream *jetstream_start(struct node *node, const struct jetstream_cfg *cfg)
{
    struct jetstream *jetstream = mem_alloc(sizeof(*jetstream));
    CHECK(sem_init(&jetstream->done, 0, 0) == 0);
    jetstream->node = node;
    jetstream->count = node_edge_count(node);
    jetstream->edges = mem_alloc_aligned(64, jetstream->count * sizeof(*jetstream->edges));
    for (uint32_t i = 0; i < jetstream->count; i++) {
        struct js_thread_state *edge = &jetstream->edges[i];
        edge->frontend = jetstream;
        edge->hooks = &JS_HOOKS;
        edge->node = node;
        edge->domain = cfg->domain;
        edge->account = cfg->account;
        edge->store_max = cfg->store_max;
        edge->is_disabled = cfg->is_disabled;
        edge->node_edge = node_edge_at(node, i);
        edge->self = (struct lanes_node_thread_address){node_config(node)->id, i};
    }
    jetstream->metrics = js_metrics_new(jetstream->edges, jetstream->count, node_metrics(node));
    run_on_each_js_edge(jetstream, open_js_edge);
    NODE_EDGE_MUST_POST(node_duties(node), add_problem_source, jetstream);
    return jetstream;
}

void jetstream_mount_monitoring(struct jetstream *jetstream, struct web *web, const char *server_id)
{
    CHECK(node_edge_number(web->edge) < jetstream->count);
    js_monitor_mount(&jetstream->edges[node_edge_number(web->edge)], web, server_id);
}

void jetstream_report(struct jetstream *jetstream, const struct json_out *begun, bool is_varz,
                      struct bytes options, struct bytes reply)
{
    js_monitor_report(&jetstream->edges[0], begun, is_varz, options, reply);
}

void jetstream_mount_queues_http_api(struct jetstream *jetstream, struct web *web,
                                     const struct jetstream_http_nats_settings *port)
{
    CHECK(node_edge_number(web->edge) < jetstream->count);
    struct js_thread_state *edge = &jetstream->edges[node_edge_number(web->edge)];
    edge->port = *port;
    js_web_mount(edge, web);
}

void jetstream_stop(struct jetstream *jetstream)
{
    NODE_EDGE_MUST_POST(node_duties(jetstream->node), remove_problem_source, jetstream);
    semaphore_wait(&jetstream->done);
    run_on_each_js_edge(jetstream, close_js_edge);
}

void jetstream_free(struct jetstream *jetstream)
{
    if (jetstream != NULL) {
        js_metrics_free(jetstream->metrics);
        (void)sem_destroy(&jetstream->done);
        mem_free(jetstream->edges);
        mem_free(jetstream);
    }
}
