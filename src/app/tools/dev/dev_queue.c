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

struct orders {
    struct dev *dev;
    const char *gateway;
    /* makes order names unique, since the data may be from an earlier tour */
    unsigned long long run;
    unsigned placed;
    uint64_t bills_before;
    uint32_t leader; /* index of the node that leads the stream */
};

/* Writes the nodes' NATS addresses to `dest` as a comma-separated list. */
static void queue_servers(const struct dev *dev, char dest[DEV_SERVERS_MAX])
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
static json_t *orders_ask(const struct dev *dev, const char *verb, const char *stream,
                          const char *consumer)
{
    struct nats_client_cfg cfg = {.timeout = CLK_S(2)};
    char servers[DEV_SERVERS_MAX];
    struct err_note note;
    json_t *answer = NULL;
    queue_servers(dev, servers);
    bool has = nats_client_read_url(servers, &cfg, &note) == ERR_OK;
    CHECK(has);
    struct nats_client *nats_client = nats_client_new(&cfg);
    enum err err =
        nats_client_call_api(nats_client, (struct nats_client_api_subject){verb, stream, consumer},
                             NULL, &answer, &note);
    nats_client_free(nats_client);
    return err == ERR_OK ? answer : NULL;
}

/* Returns the numeric field `key` of the stream's state, or UINT64_MAX if no node responds. */
static uint64_t orders_state(const struct orders *orders, const char *stream, const char *key)
{
    json_t *info = orders_ask(orders->dev, "STREAM.INFO", stream, NULL);
    uint64_t number =
        info == NULL ? UINT64_MAX : client_number(json_object_get(info, "state"), key);
    json_decref(info);
    return number;
}

static uint64_t orders_out(const struct orders *orders)
{
    json_t *info = orders_ask(orders->dev, "CONSUMER.INFO", "ORDERS", "billing");
    uint64_t out = info == NULL ? UINT64_MAX : client_number(info, "num_ack_pending");
    json_decref(info);
    return out;
}

static bool orders_wait(struct orders *orders, bool (*is_so)(struct orders *orders))
{
    clk_ns until = dev_now() + CLK_S(ORDERS_WAIT_S);
    while (!is_so(orders)) {
        if (dev_now() > until || !dev_sleep(orders->dev, ORDERS_POLL_MS)) {
            return false;
        }
    }
    return true;
}

static bool orders_are_taken(struct orders *orders)
{
    char answer[ORDERS_LINE_MAX];
    for (uint32_t i = 0; i < orders->dev->node_count; i++) {
        const char *gateway = orders->dev->places[i].gateway;
        if (dev_ask(gateway, false, "/checkout", NULL, answer, sizeof(answer)) != 200 ||
            strstr(answer, "takes orders") == NULL) {
            return false;
        }
    }
    return orders_out(orders) != UINT64_MAX;
}

bool dev_queue_opens(struct dev *dev)
{
    struct orders orders = {.dev = dev};
    return orders_wait(&orders, orders_are_taken);
}

/* ---- the tour -------------------------------------------------------------------------------- */

/* Places `count` orders through the gateway, retrying each failed order as a customer would.
 * Returns false on timeout. */
static bool orders_place(struct orders *orders, const char *kind, unsigned count)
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

static bool orders_are_billed(struct orders *orders)
{
    return orders_state(orders, "ORDERS", "messages") == 0;
}

static bool orders_are_counted(struct orders *orders)
{
    orders->placed = 0;
    orders->bills_before =
        orders_are_billed(orders) ? orders_state(orders, "BILLS", "last_seq") : UINT64_MAX;
    return orders->bills_before != UINT64_MAX;
}

/* Waits until all orders are processed, and returns the number of bills written since
 * orders_are_counted. Returns 0 on timeout. */
static unsigned long long orders_finish(const struct orders *orders)
{
    struct orders after = *orders;
    return orders_wait(&after, orders_are_counted) ? after.bills_before - orders->bills_before : 0;
}

static bool order_is_in_hand(struct orders *orders)
{
    return orders_out(orders) == 1;
}

static bool orders_all_wait(struct orders *orders)
{
    return orders_state(orders, "ORDERS", "messages") == orders->placed;
}

static struct orders orders_of(struct dev *dev, uint32_t node)
{
    return (struct orders){.dev = dev, .gateway = dev->places[node].gateway, .run = dev_now()};
}

bool dev_queue_kill_worker(struct dev *dev)
{
    char text[ORDERS_LINE_MAX];
    struct orders orders = orders_of(dev, 0);
    bool held = orders_wait(&orders, orders_are_counted) && orders_place(&orders, "slow", 1) &&
                orders_wait(&orders, order_is_in_hand);
    held = held && orders_place(&orders, "tour", ORDERS_OF_A_STEP) &&
           orders_wait(&orders, orders_all_wait);
    const struct dev_instances workers = dev_fleet_instances(dev, "billing");
    clk_ns began = dev_now();
    held = dev_fleet_kill(&workers.at[0]) && held;
    (void)snprintf(
        text, sizeof(text),
        "queue: worker %s killed with SIGKILL while processing an order; %u orders are pending",
        workers.at[0].id, orders.placed);
    held = dev_say(held, text);
    unsigned long long bills = held ? orders_finish(&orders) : 0;
    (void)snprintf(text, sizeof(text), "%s restarted: %llu bills for %u orders after %.0f ms",
                   workers.at[0].id, bills, orders.placed, dev_ms_since(began));
    return dev_say(held && bills == orders.placed, text);
}

/* Returns the index (from 0) of the node that leads the ORDERS stream, or node_count if there is no
 * leader. */
static uint32_t orders_leader(const struct dev *dev)
{
    json_t *info = orders_ask(dev, "STREAM.INFO", "ORDERS", NULL);
    const char *name = client_text(json_object_get(info, "cluster"), "leader");
    uint32_t node = 0;
    while (node < dev->node_count && strcmp(name, dev->children[node].name) != 0) {
        node++;
    }
    json_decref(info);
    return node;
}

static bool orders_are_led(struct orders *orders)
{
    orders->leader = orders_leader(orders->dev);
    return orders->leader < orders->dev->node_count;
}

static bool orders_node_is_back(struct orders *orders)
{
    char answer[ORDERS_LINE_MAX];
    return dev_ask(orders->dev->places[orders->leader].http, false, "/v1/kv/tour?raw&consistent",
                   NULL, answer, sizeof(answer)) == 200;
}

bool dev_queue_kill_node(struct dev *dev)
{
    char text[ORDERS_LINE_MAX];
    struct orders orders = orders_of(dev, 0);
    if (!orders_wait(&orders, orders_are_counted) ||
        !orders_place(&orders, "tour", ORDERS_OF_A_STEP) || !orders_wait(&orders, orders_are_led)) {
        return dev_say(false, "the queue does not accept orders");
    }
    orders.gateway = dev->places[(orders.leader + 1) % dev->node_count].gateway;
    clk_ns began = dev_now();
    dev_signal(dev, orders.leader, SIGKILL);
    bool held = orders_place(&orders, "tour", 1);
    double taken_ms = dev_ms_since(began);
    held = held && orders_place(&orders, "tour", ORDERS_OF_A_STEP - 1);
    unsigned long long bills = held ? orders_finish(&orders) : 0;
    dev_start_again(dev, orders.leader);
    held = orders_wait(&orders, orders_node_is_back) && held;
    (void)snprintf(text, sizeof(text),
                   "n%u, the leader of ORDERS, killed with SIGKILL: next order stored after %.0f "
                   "ms; %llu bills for %u orders",
                   orders.leader + 1, taken_ms, bills, orders.placed);
    return dev_say(held && bills == orders.placed, text);
}
