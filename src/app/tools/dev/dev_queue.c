/* Runs the queue steps of the demo tour. The service checkout publishes orders and the service
 * billing consumes them. One step kills the consumer, and another kills the node that leads the
 * stream. Each step polls the streams' state, and no individual order has a deadline. */
#include "dev/dev_priv.h"
#include "nats_client/nats_client.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>

enum {
    ORDERS_WAIT_S = 30,
    ORDERS_POLL_MS = 20,
    ORDERS_OF_A_STEP = 20,
    ORDERS_LINE_MAX = 256
};

struct order_queue_demo_state {
    struct dev *dev;
    const char *gateway;
    /* makes order names unique, since the data may be from an earlier tour */
    unsigned long long run;
    unsigned placed;
    uint64_t bills_before;
    uint32_t leader; /* index of the node that leads the stream */
};

/* Writes the nodes' NATS addresses to `dest` as a comma-separated list. */
static void list_nats_servers(const struct dev *dev, char dest[DEV_SERVERS_MAX])
{
    size_t len = 0;
    dest[0] = '\0';
    for (uint32_t i = 0; i < dev->node_count; i++) {
        if (strcmp(dev->places[i].nats, "off") != 0) {
            len += (size_t)snprintf(dest + len, DEV_SERVERS_MAX - len, "%s%s", len == 0 ? "" : ",",
                                    dev->places[i].nats);
        }
    }
}

/* Sends a JetStream API request to any node and returns the response, which the caller owns.
 * Returns NULL if the request fails. */
static json_t *call_jetstream_api(const struct dev *dev, const char *verb, const char *stream,
                                  const char *consumer)
{
    struct nats_client_cfg cfg = {.timeout = CLK_S(2)};
    char servers[DEV_SERVERS_MAX];
    struct err_note note;
    json_t *answer = NULL;
    list_nats_servers(dev, servers);
    bool has = nats_client_parse_server_urls(servers, &cfg, &note) == ERR_OK;
    CHECK(has);
    struct nats_client *nats_client = nats_client_new(&cfg);
    enum err err =
        nats_client_call_api(nats_client, (struct nats_client_api_subject){verb, stream, consumer},
                             NULL, &answer, &note);
    nats_client_free(nats_client);
    return err == ERR_OK ? answer : NULL;
}

/* Returns the numeric field `key` of the stream's state, or UINT64_MAX if no node responds. */
static uint64_t get_stream_state_field(const struct order_queue_demo_state *orders,
                                       const char *stream, const char *key)
{
    json_t *info = call_jetstream_api(orders->dev, "STREAM.INFO", stream, NULL);
    uint64_t number =
        info == NULL ? UINT64_MAX : client_number(json_object_get(info, "state"), key);
    json_decref(info);
    return number;
}

static uint64_t count_unacked_orders(const struct order_queue_demo_state *orders)
{
    json_t *info = call_jetstream_api(orders->dev, "CONSUMER.INFO", "ORDERS", "billing");
    uint64_t out = info == NULL ? UINT64_MAX : client_number(info, "num_ack_pending");
    json_decref(info);
    return out;
}

static bool wait_for_condition(struct order_queue_demo_state *orders,
                               bool (*condition)(struct order_queue_demo_state *orders))
{
    clk_ns until = dev_now() + CLK_S(ORDERS_WAIT_S);
    while (!condition(orders)) {
        if (dev_now() > until || !dev_sleep(orders->dev, ORDERS_POLL_MS)) {
            return false;
        }
    }
    return true;
}

static bool gateways_accept_orders(struct order_queue_demo_state *orders)
{
    char answer[ORDERS_LINE_MAX];
    for (uint32_t i = 0; i < orders->dev->node_count; i++) {
        const char *gateway = orders->dev->places[i].gateway;
        if (dev_ask(gateway, false, "/checkout", NULL, answer, sizeof(answer)) != 200 ||
            strstr(answer, "takes orders") == NULL) {
            return false;
        }
    }
    return count_unacked_orders(orders) != UINT64_MAX;
}

bool dev_queue_wait_ready(struct dev *dev)
{
    struct order_queue_demo_state orders = {.dev = dev};
    return wait_for_condition(&orders, gateways_accept_orders);
}

/* ---- the tour -------------------------------------------------------------------------------- */

/* Places `count` orders through the gateway, retrying each failed order as a customer would.
 * Returns false on timeout. */
static bool place_orders(struct order_queue_demo_state *orders, const char *kind, unsigned count)
{
    clk_ns until = dev_now() + CLK_S(ORDERS_WAIT_S);
    for (unsigned end = orders->placed + count; orders->placed < end;) {
        char target[ORDERS_LINE_MAX];
        char answer[ORDERS_LINE_MAX];
        (void)snprintf(target, sizeof(target), "/checkout/%s-%llx-%u", kind, orders->run,
                       orders->placed);
        if (dev_ask(orders->gateway, true, target, NULL, answer, sizeof(answer)) == 200) {
            orders->placed++;
        } else if (dev_now() > until || !dev_sleep(orders->dev, ORDERS_POLL_MS)) {
            return false;
        }
    }
    return true;
}

static bool orders_are_billed(struct order_queue_demo_state *orders)
{
    return get_stream_state_field(orders, "ORDERS", "messages") == 0;
}

static bool reset_counts_if_billed(struct order_queue_demo_state *orders)
{
    orders->placed = 0;
    orders->bills_before = orders_are_billed(orders)
                               ? get_stream_state_field(orders, "BILLS", "last_seq")
                               : UINT64_MAX;
    return orders->bills_before != UINT64_MAX;
}

/* Waits until all orders are processed, and returns the number of bills written since
 * reset_counts_if_billed. Returns 0 on timeout. */
static unsigned long long wait_and_count_bills(const struct order_queue_demo_state *orders)
{
    struct order_queue_demo_state after = *orders;
    return wait_for_condition(&after, reset_counts_if_billed)
               ? after.bills_before - orders->bills_before
               : 0;
}

static bool is_order_in_progress(struct order_queue_demo_state *orders)
{
    return count_unacked_orders(orders) == 1;
}

static bool all_orders_are_pending(struct order_queue_demo_state *orders)
{
    return get_stream_state_field(orders, "ORDERS", "messages") == orders->placed;
}

static struct order_queue_demo_state new_order_demo_state(struct dev *dev, uint32_t node)
{
    return (struct order_queue_demo_state){
        .dev = dev, .gateway = dev->places[node].gateway, .run = dev_now()};
}

bool dev_queue_kill_worker(struct dev *dev)
{
    char text[ORDERS_LINE_MAX];
    struct order_queue_demo_state orders = new_order_demo_state(dev, 0);
    bool ok = wait_for_condition(&orders, reset_counts_if_billed) &&
              place_orders(&orders, "slow", 1) && wait_for_condition(&orders, is_order_in_progress);
    ok = ok && place_orders(&orders, "tour", ORDERS_OF_A_STEP) &&
         wait_for_condition(&orders, all_orders_are_pending);
    const struct dev_instances workers = dev_fleet_instances(dev, "billing");
    clk_ns began = dev_now();
    ok = dev_fleet_kill(&workers.at[0]) && ok;
    (void)snprintf(
        text, sizeof(text),
        "queue: worker %s killed with SIGKILL while processing an order; %u orders are pending",
        workers.at[0].id, orders.placed);
    ok = dev_say(ok, text);
    unsigned long long bills = ok ? wait_and_count_bills(&orders) : 0;
    (void)snprintf(text, sizeof(text), "%s restarted: %llu bills for %u orders after %.0f ms",
                   workers.at[0].id, bills, orders.placed, dev_ms_since(began));
    return dev_say(ok && bills == orders.placed, text);
}

/* Returns the index (from 0) of the node that leads the ORDERS stream, or node_count if there is no
 * leader. */
static uint32_t find_stream_leader(const struct dev *dev)
{
    json_t *info = call_jetstream_api(dev, "STREAM.INFO", "ORDERS", NULL);
    const char *name = client_text(json_object_get(info, "cluster"), "leader");
    uint32_t node = 0;
    while (node < dev->node_count && strcmp(name, dev->children[node].name) != 0) {
        node++;
    }
    json_decref(info);
    return node;
}

static bool stream_has_leader(struct order_queue_demo_state *orders)
{
    orders->leader = find_stream_leader(orders->dev);
    return orders->leader < orders->dev->node_count;
}

static bool killed_node_is_back(struct order_queue_demo_state *orders)
{
    char answer[ORDERS_LINE_MAX];
    return dev_ask(orders->dev->places[orders->leader].http, false, "/v1/kv/tour?raw&consistent",
                   NULL, answer, sizeof(answer)) == 200;
}

bool dev_queue_kill_node(struct dev *dev)
{
    char text[ORDERS_LINE_MAX];
    struct order_queue_demo_state orders = new_order_demo_state(dev, 0);
    if (!wait_for_condition(&orders, reset_counts_if_billed) ||
        !place_orders(&orders, "tour", ORDERS_OF_A_STEP) ||
        !wait_for_condition(&orders, stream_has_leader)) {
        return dev_say(false, "the queue does not accept orders");
    }
    orders.gateway = dev->places[(orders.leader + 1) % dev->node_count].gateway;
    clk_ns began = dev_now();
    dev_signal(dev, orders.leader, SIGKILL);
    bool ok = place_orders(&orders, "tour", 1);
    double taken_ms = dev_ms_since(began);
    ok = ok && place_orders(&orders, "tour", ORDERS_OF_A_STEP - 1);
    unsigned long long bills = ok ? wait_and_count_bills(&orders) : 0;
    dev_start_again(dev, orders.leader);
    ok = wait_for_condition(&orders, killed_node_is_back) && ok;
    (void)snprintf(text, sizeof(text),
                   "n%u, the leader of ORDERS, killed with SIGKILL: next order stored after %.0f "
                   "ms; %llu bills for %u orders",
                   orders.leader + 1, taken_ms, bills, orders.placed);
    return dev_say(ok && bills == orders.placed, text);
}
