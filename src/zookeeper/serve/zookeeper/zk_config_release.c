/* Serves configuration releases to ZooKeeper clients. A release gives selected clients different
 * values for shared keys, which affects their reads and watch events. */
#include "config_release/config_release.h"
#include "zookeeper/zk_priv.h"

struct client_address_lookup_context {
    const struct zk_conn *conn;
    char scratch[CONFIG_RELEASE_NODE_MAX];
};

static struct bytes address_of_client(void *context)
{
    struct client_address_lookup_context *who = context;
    return config_release_reader(node_edge_node(who->conn->edge->node), who->conn->ip,
                                 who->scratch);
}

enum err zk_node_get(const struct zk_read *read, struct bytes path, struct tree_node *ret_node)
{
    struct client_address_lookup_context who = {.conn = read->conn};
    const struct shared_config_ask query = {
        .name = path, .address = address_of_client, .context = &who};
    TRY(tree_get(read->txn, path, ret_node));
    return tree_kind_lasts(ret_node->kind)
               ? shared_config_overlay_znode(read->txn, &query, ret_node)
               : ERR_OK;
}

static bool is_affected_watcher(void *context, const struct watcher *watcher)
{
    const struct shared_config_canary_change *notification = context;
    struct client_address_lookup_context who = {
        .conn = CONTAINER_OF_CONST(watcher, struct zk_conn, watcher)};
    return shared_config_list_has(notification->addresses, address_of_client(&who));
}

/* Sends a watch event without checking the znode's ACL, because all clients may read shared
 * znodes. */
static void send_config_release_watch_event(void *context, struct watcher *watcher,
                                            const struct watch_news *notification)
{
    (void)context;
    zk_watch_event(CONTAINER_OF(watcher, struct zk_conn, watcher), notification->event,
                   notification->path);
}

void zk_release_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct zk_edge *edge = CONTAINER_OF(watch, struct zk_edge, releases_feed);
    struct shared_config_canary_change notification = shared_config_news(change->more);
    struct watch_some some = {.is_meant = is_affected_watcher,
                              .tell = send_config_release_watch_event,
                              .context = &notification};
    uint8_t path[1 + KV_KEY_MAX] = {'/'};
    struct reader keys = reader_of(notification.keys);
    struct bytes key;
    while (notification.addresses.len > 0 && shared_config_next_name(&keys, &key)) {
        /* the keys were verified to exist when the command was applied */
        CHECK(key.len > 0 && key.len <= KV_KEY_MAX);
        memcpy(path + 1, key.data, key.len);
        some.path = bytes_of(path, 1 + key.len);
        watches_tell_some(&edge->watches, &some);
    }
    metric_gauge_set(&edge->metrics.watches, (int64_t)edge->watches.counted);
}
