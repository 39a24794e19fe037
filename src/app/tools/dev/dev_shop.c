/* Runs the shop steps of the demo tour, which partition the last node from the others. The services
 * orders (Consul), stock (Eureka) and prices (ZooKeeper) call each other. Each service has one
 * instance on the last node and one on another node. */
#include "dev/dev_priv.h"
#include "json_in/json_in.h"

#include <stdio.h>
#include <string.h>

enum {
    SHOP_SIDES = 2, /* sides of the partition: 0 is the other nodes, 1 is the last node */
    SHOP_WAIT_S = 30,
    SHOP_POLL_MS = 20,
    /* How long to keep calling after both sides have detected the partition. The clients' instance
     * lists are updated by then. */
    SHOP_CALLS_MS = 2000,
    SHOP_ANSWER_MAX = 15360,
    SHOP_LINE_MAX = 512
};

const char *const DEV_SHOP[DEV_SHOP_SERVICES] = {"orders", "stock", "prices"};

struct shop_partition_demo_state {
    struct dev *dev;
    uint32_t last; /* index of the last node, from 0 */
    /* instance IDs; "" if the service has no instance on that side */
    char id[SHOP_SIDES][DEV_SHOP_SERVICES][DEV_ID_MAX];
    char at[SHOP_SIDES][DEV_SHOP_SERVICES][DEV_ADDR_MAX];
    unsigned calls[SHOP_SIDES];
    unsigned failed[SHOP_SIDES];
    bool keeps_calling; /* true if wait_for_condition keeps sending calls while it waits */
};

/* ---- inspecting the shop --------------------------------------------------------------------- */

/* Records in shop->id an instance of each service on each side of the partition. Returns false if a
 * service has no instance at all. */
static bool locate_shop_instances(struct shop_partition_demo_state *shop)
{
    bool is_placed = true;
    memset(shop->id, 0, sizeof(shop->id));
    for (size_t i = 0; i < DEV_SHOP_SERVICES && is_placed; i++) {
        const struct dev_instances instances = dev_fleet_instances(shop->dev, DEV_SHOP[i]);
        for (uint32_t k = 0; k < instances.count; k++) {
            memcpy(shop->id[instances.at[k].node == shop->last][i], instances.at[k].id, DEV_ID_MAX);
        }
        is_placed = instances.count > 0;
    }
    return is_placed;
}

/* Returns the registered port of the instance `id` if its health status is passing, and otherwise
 * 0. */
static unsigned passing_instance_port(const json_t *all, const char *id)
{
    const json_t *services = json_object_get(all, "services");
    size_t len = strlen(id);
    for (size_t i = 0; i < json_array_size(services); i++) {
        const json_t *instances = json_object_get(json_array_get(services, i), "instances");
        JSON_IN_FOREACH (instance, instances) {
            /* a ZooKeeper instance's ID is its znode path, so compare the suffix */
            const char *name = client_text(instance, "id");
            if (strlen(name) >= len && strcmp(name + strlen(name) - len, id) == 0 &&
                strcmp(client_text(instance, "status"), "passing") == 0) {
                return (unsigned)client_number(instance, "port");
            }
        }
    }
    return 0;
}

/* Returns whether every node lists all shop instances as passing. Also records their addresses in
 * shop->at. */
static bool all_instances_are_passing(struct shop_partition_demo_state *shop)
{
    bool served = true;
    for (uint32_t node = 0; node <= shop->last && served; node++) {
        json_t *all = dev_ask_json(shop->dev->places[node].http, "/v1/flotilla/services?stale");
        for (uint32_t i = 0; i < SHOP_SIDES * DEV_SHOP_SERVICES && served; i++) {
            uint32_t side = i / DEV_SHOP_SERVICES;
            const char *id = shop->id[side][i % DEV_SHOP_SERVICES];
            unsigned port = passing_instance_port(all, id);
            (void)snprintf(shop->at[side][i % DEV_SHOP_SERVICES], DEV_ADDR_MAX, "127.0.0.1:%u",
                           port);
            served = port != 0 || id[0] == '\0';
        }
        json_decref(all);
    }
    return served;
}

/* Makes each instance call the other two services. Returns false if any instance failed. */
static bool make_instances_call_each_other(struct shop_partition_demo_state *shop)
{
    char answer[256];
    bool all = true;
    for (uint32_t side = 0; side < SHOP_SIDES; side++) {
        for (size_t i = 0; i < DEV_SHOP_SERVICES; i++) {
            if (shop->id[side][i][0] == '\0') {
                continue;
            }
            bool ok = dev_ask(shop->at[side][i], false, "/", NULL, answer, sizeof(answer)) == 200;
            shop->calls[side] += DEV_SHOP_SERVICES - 1;
            shop->failed[side] += ok ? 0 : 1;
            all = all && ok;
        }
    }
    return all;
}

/* Polls until `condition` returns true. Returns false on timeout or shutdown. */
static bool wait_for_condition(struct shop_partition_demo_state *shop,
                               bool (*condition)(struct shop_partition_demo_state *shop))
{
    clk_ns until = dev_now() + CLK_S(SHOP_WAIT_S);
    while (!condition(shop)) {
        if (dev_now() > until || !dev_sleep(shop->dev, SHOP_POLL_MS)) {
            return false;
        }
        if (shop->keeps_calling) {
            (void)make_instances_call_each_other(shop);
        }
    }
    return true;
}

static bool shop_is_ready(struct shop_partition_demo_state *shop)
{
    return locate_shop_instances(shop) && all_instances_are_passing(shop) &&
           make_instances_call_each_other(shop);
}

bool dev_shop_wait_ready(struct dev *dev)
{
    char answer[256];
    struct shop_partition_demo_state shop = {.dev = dev, .last = dev->node_count - 1};
    /* Enable mirroring, so that ZooKeeper clients see the instances registered through the other
     * protocols. */
    return dev_ask(dev->places[0].http, true, "/v1/flotilla/settings/zookeeper.mirror.plain",
                   "{\"value\": \"/services\"}", answer, sizeof(answer)) == 200 &&
           wait_for_condition(&shop, shop_is_ready);
}

/* ---- the partition --------------------------------------------------------------------------- */

static bool response_contains(const char *addr, const char *target, const char *text)
{
    char answer[SHOP_ANSWER_MAX];
    return dev_ask(addr, false, target, NULL, answer, sizeof(answer)) == 200 &&
           strstr(answer, text) != NULL;
}

static bool both_sides_see_partition(struct shop_partition_demo_state *shop)
{
    const struct dev_place *places = shop->dev->places;
    return response_contains(places[0].http, "/v1/flotilla/services?stale", "side=majority") &&
           response_contains(places[shop->last].http, "/v1/flotilla/services?stale",
                             "side=minority");
}

static bool set_partition(const struct shop_partition_demo_state *shop, uint32_t nodes)
{
    uint8_t sides[PEERS_SIDES];
    struct err_note note = {{0}};
    enum err err = dev_write_network_partition(shop->dev->dir, nodes, sides, &note);
    if (err != ERR_OK) {
        (void)fprintf(stderr, "flotilla dev: %s\n", note.text);
    }
    return err == ERR_OK;
}

static bool demo_partition(struct shop_partition_demo_state *shop)
{
    char text[SHOP_LINE_MAX];
    clk_ns began = dev_now();
    bool known = set_partition(shop, 1u << (shop->last + 1)) &&
                 wait_for_condition(shop, both_sides_see_partition);
    (void)snprintf(text, sizeof(text),
                   "n%u partitioned: after %.0f ms, responses show which side they come from",
                   shop->last + 1, dev_ms_since(began));
    return dev_say(known, text);
}

/* Registers two services on the isolated node. Checks that the service that was set to AP mode
 * before the partition is accepted, and that the CP service is rejected. */
static bool demo_minority_registration(const struct shop_partition_demo_state *shop)
{
    const char *small = shop->dev->places[shop->last].http;
    char answer[256];
    char text[SHOP_LINE_MAX];
    unsigned taken = dev_ask(small, true, "/v1/agent/service/register",
                             "{\"Name\": \"cart\", \"Port\": 9001}", answer, sizeof(answer));
    bool served = response_contains(small, "/v1/health/service/cart?passing", "9001");
    (void)snprintf(text, sizeof(text), "cart (AP) registers at n%u: status %u, and is %s there",
                   shop->last + 1, taken, served ? "in rotation" : "not in rotation");
    bool ok = dev_say(taken == 200 && served, text);
    unsigned refused = dev_ask(small, true, "/v1/agent/service/register",
                               "{\"Name\": \"ledger\", \"Port\": 9002}", answer, sizeof(answer));
    (void)snprintf(text, sizeof(text), "ledger (CP) registers at n%u: status %u \"%.*s\"",
                   shop->last + 1, refused, (int)strcspn(answer, "\n"), answer);
    return dev_say(refused >= 500 && answer[0] != '\0', text) && ok;
}

static bool demo_calls_during_partition(struct shop_partition_demo_state *shop)
{
    char text[SHOP_LINE_MAX];
    clk_ns until = dev_now() + CLK_MS(SHOP_CALLS_MS);
    while (dev_now() < until && dev_sleep(shop->dev, SHOP_POLL_MS)) {
        (void)make_instances_call_each_other(shop);
    }
    (void)snprintf(text, sizeof(text),
                   "the shop stays available: %u calls on the quorum side, %u failed; %u at n%u, "
                   "%u failed (prices uses its cached instance list there)",
                   shop->calls[0], shop->failed[0], shop->calls[1], shop->last + 1,
                   shop->failed[1]);
    return dev_say(shop->failed[0] + shop->failed[1] == 0, text);
}

static bool all_nodes_agree(struct shop_partition_demo_state *shop)
{
    bool agree = true;
    for (uint32_t node = 0; node <= shop->last && agree; node++) {
        const char *http = shop->dev->places[node].http;
        agree = response_contains(http, "/v1/flotilla/services/cart?stale", "side=whole") &&
                response_contains(http, "/v1/catalog/service/ledger", "[]");
    }
    /* Check a copy, so that the calls keep using the same addresses. */
    struct shop_partition_demo_state copy = *shop;
    return agree && all_instances_are_passing(&copy);
}

static bool demo_partition_healing(struct shop_partition_demo_state *shop)
{
    char text[SHOP_LINE_MAX];
    unsigned before = shop->failed[0] + shop->failed[1];
    clk_ns began = dev_now();
    bool agree = set_partition(shop, 0) && wait_for_condition(shop, all_nodes_agree);
    unsigned failed = shop->failed[0] + shop->failed[1] - before;
    (void)snprintf(text, sizeof(text),
                   "partition healed: after %.0f ms all nodes list the shop and cart, and none "
                   "lists ledger; %u calls failed",
                   dev_ms_since(began), failed);
    return dev_say(agree && failed == 0, text);
}

static bool last_node_sees_ap_mode(struct shop_partition_demo_state *shop)
{
    return response_contains(shop->dev->places[shop->last].http, "/v1/flotilla/services/cart",
                             "\"AP\"");
}

bool dev_shop_tour(struct dev *dev)
{
    char answer[256];
    struct shop_partition_demo_state shop = {.dev = dev, .last = dev->node_count - 1};
    bool open = dev_ask(dev->places[0].http, true, "/v1/flotilla/services/cart/mode",
                        "{\"mode\": \"AP\"}", answer, sizeof(answer)) == 200 &&
                wait_for_condition(&shop, last_node_sees_ap_mode) &&
                wait_for_condition(&shop, shop_is_ready);
    if (!dev_say(open, "the shop: orders (Consul), stock (Eureka) and prices (ZooKeeper) each "
                       "discover and call the other two") ||
        dev->node_count == 1) {
        return open;
    }
    memset(shop.calls, 0, sizeof(shop.calls));
    memset(shop.failed, 0, sizeof(shop.failed));
    shop.keeps_calling = true;
    bool ok = demo_partition(&shop);
    ok = demo_calls_during_partition(&shop) && ok;
    ok = demo_minority_registration(&shop) && ok;
    return demo_partition_healing(&shop) && ok;
}
