/* Logs the limits that ZooKeeper clients exceed. The protocol's errors are only numbers, so the log
 * is the only place that can name a limit and its value. */
#include "kv/kv.h"
#include "log/log.h"
#include "zookeeper/zk_priv.h"

#define LOG_PAUSE CLK_S(10)

void zk_log_limit(struct zk_conn *conn, enum zk_limit_kind limit)
{
    static const struct {
        const char *unit;
        int value;
    } LIMITS[ZK_LIMITS] = {
        [ZK_LIMIT_REQUEST] = {"bytes per request", JUTE_FRAME_MAX},
        [ZK_LIMIT_PATH] = {"bytes per path", TREE_PATH_MAX},
        [ZK_LIMIT_ACL] = {"entries per ACL", TREE_ACLS_MAX},
        [ZK_LIMIT_ACL_BYTES] = {"bytes per ACL", TREE_ACL_BYTES_MAX},
        [ZK_LIMIT_ACL_IDENTITY] = {"bytes per identity in an ACL, and 32 per scheme", TREE_ID_MAX},
        [ZK_LIMIT_CHANGE] =
            {"bytes per znode under a shared prefix, with a key of 1024 bytes; a multi "
             "replaces at most 256 MiB",
             KV_VALUE_MAX},
        [ZK_LIMIT_QUOTA_DEPTH] = {"components in a path with a quota; the quota is not enforced",
                                  TREE_QUOTA_DEPTH_MAX},
        [ZK_LIMIT_IDENTITIES] = {"identities per connection, of 1024 bytes each", ZK_IDS_MAX},
        [ZK_LIMIT_WATCHES] =
            {"watches per connection, with 16 MiB of paths; 8 million watches per I/O thread",
             ZK_CONN_WATCHES_MAX},
        [ZK_LIMIT_MULTI_READ] = {"bytes per multiRead response", ZK_MULTI_READ_MAX},
    };

    const clk_ns now = loop_now(conn->edge->loop);
    struct net_addr peer;
    char text[NET_ADDR_TEXT_MAX];
    if (now < conn->edge->limit_quiet_until[limit]) {
        return;
    }
    conn->edge->limit_quiet_until[limit] = now + LOG_PAUSE;
    const bool has_peer = conn_peer_addr(&conn->net, &peer) == ERR_OK;
    log_event(LOG_ZOOKEEPER_LIMIT_EXCEEDED, "client=%s limit=%d of=%s",
              has_peer ? net_addr_format(&peer, text) : "unknown", LIMITS[limit].value,
              LIMITS[limit].unit);
}

/* True for /zookeeper/quota/PATH/zookeeper_limits if PATH is too deep to have a quota. */
static bool is_quota_path_too_deep(struct bytes path)
{
    const size_t own_components = 3;
    size_t components = 0;
    if (!bytes_has_prefix(path, BYTES_LITERAL("/zookeeper/quota/"))) {
        return false;
    }
    for (size_t i = 0; i < path.len; i++) {
        components += path.data[i] == '/' ? 1 : 0;
    }
    return components > own_components + TREE_QUOTA_DEPTH_MAX;
}

void zk_log_write_limits(struct zk_conn *conn, const struct jute_request *request, struct bytes acl)
{
    struct tree_id ids[ZK_IDS_MAX];
    const struct tree_client client = zk_client(conn, ids);
    if (request->path.len > TREE_PATH_MAX) {
        zk_log_limit(conn, ZK_LIMIT_PATH);
    } else if (request->acl.count > TREE_ACLS_MAX) {
        zk_log_limit(conn, ZK_LIMIT_ACL);
    } else if (request->acl.count > 0 && acl.len == 0) {
        zk_log_limit(conn, ZK_LIMIT_ACL_IDENTITY);
    } else if (tree_acl_is_too_large(acl, &client)) {
        zk_log_limit(conn, ZK_LIMIT_ACL_BYTES);
    } else if (is_quota_path_too_deep(request->path)) {
        zk_log_limit(conn, ZK_LIMIT_QUOTA_DEPTH);
    }
}
