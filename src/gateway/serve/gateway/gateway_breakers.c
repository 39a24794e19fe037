/* The breakers of all gateways, and orders to them.
 *
 *   GET /v1/flotilla/breakers   {"breakers": [..]}: of every edge of every node, those that have
 *                               something to say; all others are closed. Without "node": an order
 *                               that waits for its service or instance. "orders": all, each as
 *                               it was given, which is how it is taken back
 *   PUT /v1/flotilla/breakers   {"service", "instance", "order": "open" | "closed" | "auto"};
 *                               without instance it is for the service's. In the log: it survives.
 *
 * Place: serve/gateway, behind gateway_door.c. */
#include "breaker/breaker_news.h"
#include "gateway/gateway_mount.h"
#include "proxy_state/edge.h"
#include "registry/registry.h"
#include "traffic/traffic.h"
#include "traffic/traffic_table.h"
#include "upstream/endpoint.h"
#include "upstream/service.h"
#include "web/web_json.h"
#include "web/web_route.h"
#include "web/web_write.h"
#include "json/json_out.h"

enum {
    ORDER_BYTES_MAX = 16 + TRAFFIC_KEY_MAX + TRAFFIC_INSTANCE_MAX /* encoded */
};

_Static_assert((int)REGISTRY_NAME_MAX == (int)GW_SERVICE_NAME_MAX &&
                   (int)REGISTRY_NAME_MAX == (int)TRAFFIC_KEY_MAX &&
                   (int)REGISTRY_ID_MAX == (int)TRAFFIC_INSTANCE_MAX,
               "the gateway can name every service and instance of the registry");
_Static_assert(GW_SERVICE_NAME_MAX + 1 + NET_ADDR_TEXT_MAX <= NEWS_KEY_MAX,
               "the state of every circuit breaker can be broadcast");

/* --- GET --- */

static void show_said(struct json_out *out, const struct news_fact *fact,
                      const struct breaker_said *said)
{
    static const char *const results[BREAKER_RESULTS] = {"ok", "slow", "failed", "unreached"};
    size_t end = bytes_find(fact->key, 0); /* as service/breaker.c makes it */
    clk_ns left = said->left > fact->age ? said->left - fact->age : 0;
    json_out_object(out);
    json_out_field_bytes(out, "service", bytes_of(fact->key.data, end));
    json_out_field_bytes(out, "instance",
                         end < fact->key.len ? bytes_from(fact->key, end + 1) : BYTES_LITERAL(""));
    json_out_field_u64(out, "node", fact->node);
    json_out_field_u64(out, "edge", fact->edge);
    json_out_field_str(out, "state", breaker_state_name((enum breaker_state)said->state));
    json_out_field_str(out, "order", BREAKER_ORDER_NAMES[said->order]);
    json_out_field_u64(out, "since_ms", (said->age + fact->age) / CLK_MS(1));
    json_out_field_u64(out, "left_ms", left / CLK_MS(1));
    json_out_field_u64(out, "trips", said->trips);
    for (size_t i = 0; i < BREAKER_RESULTS; i++) {
        json_out_field_u64(out, results[i], said->results[i]);
    }
    json_out_object_end(out);
}

static void show_fact(void *context, const struct news_fact *fact)
{
    struct breaker_said said;
    if (breaker_said_decode(fact->value, &said) == ERR_OK) {
        show_said(context, fact, &said);
    }
}

static void begin_order(struct json_out *out, const struct traffic_order *order)
{
    json_out_object(out);
    json_out_field_bytes(out, "service", order->service);
    json_out_field_bytes(out, "instance", order->instance);
    json_out_field_str(out, "order", BREAKER_ORDER_NAMES[order->order]);
}

/* Nobody else speaks of them, and they would surprise whoever registers later. */
static void show_waiting(struct json_out *out, struct gateway_edge *edge,
                         const struct traffic_order *order)
{
    if (gw_order_waits(edge, order)) {
        begin_order(out, order);
        json_out_field_str(out, "state", BREAKER_ORDER_NAMES[order->order]);
        json_out_object_end(out);
    }
}

static void show_order(struct json_out *out, struct gateway_edge *edge,
                       const struct traffic_order *order)
{
    const struct gw_service *service = gw_service_find(edge, order->service);
    begin_order(out, order);
    json_out_key(out, "instances");
    json_out_array(out);
    for (size_t i = 0; service != NULL && i < service->count; i++) {
        const struct gw_endpoint *one =
            CONTAINER_OF(service->endpoints[i], struct gw_endpoint, load);
        if (gw_order_is_for(order, one)) {
            json_out_object(out);
            json_out_field_bytes(out, "id", one->id);
            json_out_field_str(out, "address", one->addr_text);
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
    json_out_object_end(out);
}

typedef void show_order_fn(struct json_out *out, struct gateway_edge *edge,
                           const struct traffic_order *order);

static void show_each_order(struct json_out *out, struct gateway_edge *edge, show_order_fn *show)
{
    const struct traffic_table *traffic = gateway_edge_traffic(edge);
    for (uint32_t i = 0; i < traffic_table_services(traffic); i++) {
        const struct traffic_ordered *at = traffic_table_service(traffic, i)->orders;
        for (; at != NULL; at = at->next) {
            show(out, edge, &at->order);
        }
    }
}

static void get(const struct web_ask *ask)
{
    struct gateway_mount *mount = CONTAINER_OF(ask->frontend, struct gateway_mount, frontend);
    struct json_out out;
    web_json_begin(ask, &out);
    json_out_object(&out);
    json_out_key(&out, "breakers");
    json_out_array(&out);
    news_each(mount->edge, NEWS_BREAKERS, show_fact, &out);
    show_each_order(&out, mount->proxy, show_waiting);
    json_out_array_end(&out);
    json_out_key(&out, "orders");
    json_out_array(&out);
    show_each_order(&out, mount->proxy, show_order);
    json_out_array_end(&out);
    json_out_object_end(&out);
    web_answer_json(ask, &out, NULL, 0);
}

/* --- PUT --- */

static enum err read_order(struct bytes name, uint8_t *ret_order)
{
    for (uint8_t i = 0; BREAKER_ORDER_NAMES[i] != NULL; i++) {
        if (bytes_eq_str(name, BREAKER_ORDER_NAMES[i])) {
            *ret_order = i;
            return ERR_OK;
        }
    }
    return ERR_BAD_INPUT;
}

static enum err check_lengths(const struct traffic_order *order, uint32_t level,
                              struct err_note *note)
{
    const char *fault = registry_name_length_fault(order->service.len, level);
    fault = fault != NULL ? fault : registry_id_length_fault(order->instance.len, level);
    return fault != NULL ? err_note_set(note, ERR_BAD_INPUT, "%s", fault) : ERR_OK;
}

static void put(const struct web_ask *ask)
{
    struct traffic_order order = {.order = BREAKER_AUTO};
    struct bytes name = {NULL, 0};
    const struct web_field fields[] = {{"service", WEB_STRING, &order.service},
                                       {"instance", WEB_STRING, &order.instance},
                                       {"order", WEB_STRING, &name}};
    struct err_note note = {0};
    json_t *root = NULL;
    enum err err = web_json_parse(ask->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields_only(root, fields, 3, &note);
    }
    if (err == ERR_OK && (order.service.len == 0 || read_order(name, &order.order) != ERR_OK)) {
        err = err_note_set(
            &note, ERR_BAD_INPUT,
            "\"service\" and \"order\" (open, closed or auto) are required: \"service\" is the "
            "service name, and \"order\" is the state to set its circuit breaker to");
    }
    if (err == ERR_OK) {
        err = check_lengths(&order, node_level(ask->frontend->web->node), &note);
    }
    if (err == ERR_OK) {
        struct buf body;
        buf_init(&body, ORDER_BYTES_MAX);
        err = traffic_order_encode(&order, &body);
        struct web_write *write = web_op_new(ask->frontend, ask->http, sizeof(*write));
        if (write != NULL) {
            write->done = web_answer_index;
            write->is_change = true;
            web_write_start(write, err, TRAFFIC_CMD_ORDER, buf_bytes(&body));
        }
        buf_done(&body);
    } else {
        web_refuse(ask->frontend, ask->http, err, "%s", note.text);
    }
    json_decref(root);
}

void gateway_breakers(const struct web_ask *ask)
{
    if (ask->http->method == HTTP1_METHOD_PUT) {
        put(ask);
    } else {
        get(ask);
    }
}
