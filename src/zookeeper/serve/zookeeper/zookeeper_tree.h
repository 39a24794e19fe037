/* Serves the znode tree over HTTP at /v1/flotilla/tree.
 *
 * This needs no ZooKeeper listener, so it is available on every node. */
#ifndef ZOOKEEPER_ZOOKEEPER_TREE_H
#define ZOOKEEPER_ZOOKEEPER_TREE_H

#include "web/web.h"

/* State of the HTTP handler for the znode tree. The caller provides the storage and keeps it until
 * the web server has closed. */
struct zookeeper_tree_http_handler {
    struct web_frontend frontend;
    const char *super_digest;
};

/* Mounts /v1/flotilla/tree on `web`; call on the edge thread of `web`. `super_digest` is borrowed
 * and has the same meaning as in struct zookeeper_cfg. */
void zookeeper_mount_tree_http_api(struct zookeeper_tree_http_handler *tree, struct web *web,
                                   const char *super_digest);

#endif
