/* Responds to queries and subscriptions, and pushes the changed lists to gRPC clients.
 *
 * Two kinds of pushes are followed by another one after REPEAT_AFTER:
 *   1. The response to a subscription. A client that has come from a node with a faster clock
 *      ignores that list as outdated.
 *   2. The Go and Python clients ignore an empty list by default, and would keep calling the last
 *      instance. They first get that instance as disabled. */
#include "bytes/buf_local.h"
#include "mem/mem.h"
#include "nacos/nacos_naming_priv.h"

#define REPEAT_AFTER CLK_S(3)

struct subscription {
    struct nacos_push push;
    struct nacos_list *list;
    struct list list_link;
    struct map_node by_list; /* in the client's map */
    struct list repeat_link;
    clk_ns repeat_at;
    bool ignores_empty_list;
    bool has_hosts; /* the client has got a list with instances that it may call */
    size_t acl_name_len;
    uint8_t acl_name[];
};

static struct bytes hosts_of(const struct nacos_list *list)
{
    return bytes_of(list->hosts, list->hosts_len);
}

static void send_list(struct nacos_call *call, struct nacos_list *list, struct bytes hosts)
{
    struct json_out out;
    if (call->open_api == 3) {
        nacos_result_begin(call, NACOS_RESULT_OK, &out);
        json_out_raw(&out, hosts);
        nacos_result_send(call, &out);
        return;
    }
    nacos_response_begin(call, &out);
    if (call->is_grpc) {
        json_out_field_object(&out, "serviceInfo");
    }
    nacos_render_service_fields(&out, list, call->is_grpc);
    json_out_field_raw(&out, "hosts", hosts);
    if (call->is_grpc) {
        json_out_object_end(&out);
    }
    nacos_response_send(call, &out);
}

/* ---- queries --------------------------------------------------------------------------------- */

struct healthy_query {
    struct nacos_hosts hosts;
    struct buf *text;
};

static enum err render_healthy(void *context, struct table_txn *txn)
{
    struct healthy_query *query = context;
    return nacos_render_hosts(txn, &query->hosts, query->text);
}

void nacos_handle_query(struct nacos_call *call)
{
    BUF_LOCAL(text, NACOS_LIST_MAX);
    struct healthy_query query = {.text = &text};
    struct nacos_target target;
    struct err_note note;
    if (!nacos_target_read(call, ACCESS_READ, BYTES_LITERAL(""), &target)) {
        return;
    }
    /* The second spelling is the Python client's. */
    if (nacos_input_bool(&call->params, "healthyOnly", &query.hosts.healthy_only, &note) !=
            ERR_OK ||
        nacos_input_bool(&call->params, "healthOnly", &query.hosts.healthy_only, &note) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "%s", note.text);
        return;
    }
    const char *clusters = call->is_grpc         ? "cluster"
                           : call->open_api != 0 ? "clusterName"
                                                 : "clusters";
    struct nacos_list *list = nacos_list_read(call, &target, nacos_param(call, clusters));
    if (list == NULL) {
        return;
    }
    if (!query.hosts.healthy_only) {
        if (!call->is_grpc && list->host_count == 0) {
            nacos_udp_add_client(call, list, target.acl_name);
        }
        send_list(call, list, hosts_of(list));
        return;
    }
    query.hosts.list = list;
    const enum err err = node_peek(call->nacos->web.edge, CATALOG_GROUP, render_healthy, &query);
    if (err == ERR_OK) {
        send_list(call, list, buf_bytes(&text));
    } else {
        web_refuse(call->ask.frontend, call->ask.http, err, NULL);
    }
}

/* ---- pushes ---------------------------------------------------------------------------------- */

static void on_repeat_timer(struct loop_timer *timer)
{
    struct nacos_naming *naming = CONTAINER_OF(timer, struct nacos_naming, repeat_timer);
    struct loop *loop = naming->nacos->web.loop;
    LIST_FOREACH_ENTRY_SAFE (struct subscription, subscription, &naming->repeats, repeat_link) {
        if (subscription->repeat_at > loop_now(loop)) {
            loop_timer_set(loop, timer, subscription->repeat_at, on_repeat_timer);
            return;
        }
        list_remove(&subscription->repeat_link);
        subscription->has_hosts = subscription->has_hosts && subscription->list->host_count > 0;
        nacos_push_send(&subscription->push);
    }
}

static void repeat_later(struct subscription *subscription)
{
    struct nacos_naming *naming = subscription->list->naming;
    struct loop *loop = naming->nacos->web.loop;
    subscription->repeat_at = loop_now(loop) + REPEAT_AFTER;
    list_move_to_tail(&naming->repeats, &subscription->repeat_link);
    loop_timer_after_if_unset(loop, &naming->repeat_timer, REPEAT_AFTER, on_repeat_timer);
}

static bool write_push(struct nacos_push *push, struct json_out *out)
{
    struct subscription *subscription = CONTAINER_OF(push, struct subscription, push);
    struct nacos_list *list = subscription->list;
    json_out_field_object(out, "serviceInfo");
    nacos_render_service_fields(out, list, true);
    json_out_key(out, "hosts");
    if (list->host_count == 0 && subscription->has_hosts && subscription->ignores_empty_list) {
        nacos_render_departed_host(out, list);
        repeat_later(subscription);
    } else {
        json_out_raw(out, hosts_of(list));
        subscription->has_hosts = list->host_count > 0;
    }
    json_out_object_end(out);
    return true;
}

static const struct nacos_push_kind NOTIFY_SUBSCRIBER = {"NotifySubscriberRequest", "naming",
                                                         ACCESS_SERVICE, write_push};

void nacos_subscriptions_notify(struct nacos_list *list)
{
    LIST_FOREACH_ENTRY (struct subscription, subscription, &list->subscriptions, list_link) {
        nacos_push_send(&subscription->push);
    }
}

/* ---- subscriptions --------------------------------------------------------------------------- */

static bool subscription_has_list(const struct map_node *node, const void *list)
{
    return CONTAINER_OF_CONST(node, struct subscription, by_list)->list == list;
}

static void free_subscription(struct nacos_naming_client *client, struct subscription *subscription)
{
    struct nacos_naming *naming = subscription->list->naming;
    nacos_push_cancel(&subscription->push);
    list_remove(&subscription->list_link);
    list_remove(&subscription->repeat_link);
    map_remove(&client->subscriptions, &subscription->by_list);
    naming->list_bytes -= sizeof(*subscription) + subscription->acl_name_len;
    metric_gauge_set(&naming->nacos->stats.subscriptions, (int64_t)--naming->subscription_count);
    mem_free(subscription);
}

static void unsubscribe(struct nacos_naming_client *client, const struct nacos_list *list)
{
    struct map_node *node =
        map_find(&client->subscriptions, list->by_key.hash, subscription_has_list, list);
    if (node != NULL) {
        free_subscription(client, CONTAINER_OF(node, struct subscription, by_list));
    }
}

static bool ignores_empty_lists(const struct nacos_call *call)
{
    const struct bytes agent = http_request_header(call->ask.http, BYTES_LITERAL("User-Agent"));
    return bytes_has_prefix(agent, BYTES_LITERAL("grpc-go")) ||
           bytes_has_prefix(agent, BYTES_LITERAL("grpc-python-asyncio"));
}

static void subscribe(struct nacos_call *call, struct nacos_list *list, struct bytes acl_name)
{
    struct nacos_naming *naming = list->naming;
    struct subscription *subscription = mem_alloc(sizeof(*subscription) + acl_name.len);
    subscription->list = list;
    subscription->ignores_empty_list = ignores_empty_lists(call);
    subscription->has_hosts = list->host_count > 0;
    subscription->acl_name_len = acl_name.len;
    bytes_copy(subscription->acl_name, acl_name);
    nacos_push_init(&subscription->push, call, &NOTIFY_SUBSCRIBER,
                    bytes_of(subscription->acl_name, acl_name.len));
    list_init(&subscription->repeat_link);
    list_push_back(&list->subscriptions, &subscription->list_link);
    map_insert(&nacos_naming_client_of(call)->subscriptions, &subscription->by_list,
               list->by_key.hash);
    naming->list_bytes += sizeof(*subscription) + acl_name.len;
    metric_gauge_set(&naming->nacos->stats.subscriptions, (int64_t)++naming->subscription_count);
    repeat_later(subscription);
}

void nacos_handle_subscribe(struct nacos_call *call)
{
    struct nacos_target target;
    struct err_note note;
    bool subscribes = false;
    if (!nacos_target_read(call, ACCESS_READ, BYTES_LITERAL(""), &target)) {
        return;
    }
    if (nacos_input_bool(&call->params, "subscribe", &subscribes, &note) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "%s", note.text);
        return;
    }
    struct nacos_list *list = nacos_list_read(call, &target, nacos_param(call, "clusters"));
    if (list == NULL) {
        return;
    }
    if (subscribes && list->naming->list_bytes > NACOS_NAMING_BYTES_MAX) {
        nacos_fail(call, NACOS_OVER_THRESHOLD, "this node has too many subscriptions");
        return;
    }
    unsubscribe(nacos_naming_client_of(call), list);
    if (subscribes) {
        subscribe(call, list, target.acl_name);
    }
    send_list(call, list, hosts_of(list));
}

void nacos_subscriptions_drop_client(struct nacos_naming_client *client)
{
    for (struct map_node *next = map_next(&client->subscriptions, NULL); next != NULL;) {
        struct subscription *subscription = CONTAINER_OF(next, struct subscription, by_list);
        next = map_next(&client->subscriptions, next);
        free_subscription(client, subscription);
    }
    map_done(&client->subscriptions);
}
