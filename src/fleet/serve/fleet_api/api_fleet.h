/* Declares the API handlers for the fleet (deployed services).
 * docs/reference/deployments-api.md lists the paths and fields. */
#ifndef FLEET_API_API_FLEET_H
#define FLEET_API_API_FLEET_H

#include "fleet/fleet.h"
#include "fleet_api/fleet_api.h"

/* ---- api_fleet_render.c (any thread; errors ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO) -------------- */

struct api_fleet_page {
    struct table_txn *txn;
    struct json_out *out;
    struct load_report *usage;
    struct bytes name; /* the service's name */
    uint32_t number;   /* the number of the release or job run */
    uint32_t against;  /* a release with which hidden values are compared; 0 for none */
    bool instances;    /* include the instances when listing services */
    bool may_deploy;   /* the caller may deploy, so environment values are shown */
};

/* A function that writes its fields into the JSON object that is open in `page->out`. */
typedef enum err api_fleet_show_fn(const struct api_fleet_page *page);
api_fleet_show_fn api_fleet_show_services;
api_fleet_show_fn api_fleet_show_service;
api_fleet_show_fn api_fleet_show_release;
api_fleet_show_fn api_fleet_show_run;
api_fleet_show_fn api_fleet_show_nodes;
api_fleet_show_fn api_fleet_show_volumes; /* in api_volumes.c */

/* ---- routes ---------------------------------------------------------------------------------- */

void api_fleet_deploy(const struct web_ask *ask);
void api_fleet_services(const struct web_ask *ask);
void api_fleet_service(const struct web_ask *ask);
void api_fleet_nodes(const struct web_ask *ask);
void api_fleet_node(const struct web_ask *ask);
void api_fleet_key(const struct web_ask *ask);
void api_artifact(const struct web_ask *ask);
void api_artifact_frames(const struct web_ask *ask);
void api_tunnel(const struct web_ask *ask);
void api_volumes(const struct web_ask *ask);
void api_volume(const struct web_ask *ask);
void api_secrets(const struct web_ask *ask);
void api_secret(const struct web_ask *ask);
/* Handles POST and DELETE for the service `name`. `action` is the action that follows the name in
 * the path, such as "scale". */
void api_fleet_order(const struct web_ask *ask, struct bytes name, struct bytes word);
/* Removes the first segment from `*path` and returns it. */
struct bytes api_fleet_element(struct bytes *path);

/* ---- api_fleet_rejection.c ------------------------------------------------------------------- */

#define API_FLEET_NO_SUCH_SERVICE "no such service or job"

enum {
    /* a DEPLOY command: the manifest and its pins */
    API_FLEET_DEPLOY_BYTES_MAX = 3 * SHAPE_BYTES_MAX,
    API_FLEET_REJECTION_MAX = 2 * APPLY_REASON_MAX
};

/* Returns the message for users that corresponds to `reason`, the reason of a rejected command. The
 * result is `dest`, or `reason` itself if it needs no rewording. */
const char *api_fleet_rejection(const char *reason, char dest[API_FLEET_REJECTION_MAX]);
/* The `refused` callback of the API's writes: responds with that message. */
void api_fleet_reject(struct web_write *write, const struct node_result *result);

#endif
