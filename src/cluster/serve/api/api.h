/* The API frontend serves Flotilla's own HTTP API on the node's HTTP port.
 *
 * This module has no routes of its own. A subsystem keeps a constant route table in its module
 * SUBSYSTEM_api, and passes it to api_add. The paths of different subsystems must not overlap. Some
 * paths, such as /v1/flotilla/queues, belong to separate frontends that call web_mount themselves.
 *
 * Responses are JSON. Errors have the form {"error", "reason"}, and the reason is repeated in
 * X-Flotilla-Reason. docs/reference/http-api.md lists all paths and fields. */
#ifndef API_API_H
#define API_API_H

#include "web/web_route.h"

struct service_summary_table;

enum {
    API_ROUTES_MAX = 96
};

/* State of the API frontend. There is one for each struct web. */
struct api {
    struct web_frontend frontend;
    uint32_t files; /* number of uploads that are being buffered in memory */

    /* A higher subsystem sets each of these hooks for a route of a lower subsystem. */
    /* Set by kv: handles a key-value request for a data group. `ask->rest` is the key. */
    void (*group_kv)(const struct web_ask *request, raft_group_id group);
    /* Set by app: responds with the changes of `service`, or with all changes if it is empty. */
    void (*answer_changes)(const struct web_ask *request, struct bytes service, uint64_t since_ms);
    /* Set by app: returns the summary of all services, which the change history maintains. */
    struct service_summary_table *(*summary)(struct node *node);

    /* The remaining fields are private. */
    struct web_route routes[API_ROUTES_MAX];
    void *contexts[API_ROUTES_MAX];
    uint32_t looks; /* number of running worker-thread requests (api_look.h) */
    struct list looks_waiting;
};

/* Mounts the API on `web`. It handles /v1/flotilla/, /v1/fleet/ and every path that no other
 * frontend handles. The caller provides the storage for `api` and keeps it until `web` is
 * closed. */
void api_mount(struct api *api, struct web *web);
/* Adds a subsystem's routes. Call after api_mount and before `web` listens. `context` is borrowed
 * until `web` is closed, and may be NULL. */
void api_add(struct web *web, const struct web_route *routes, size_t count, void *context);
/* Returns the context with which the request's route was added. */
void *api_context(const struct web_ask *ask);

#endif
