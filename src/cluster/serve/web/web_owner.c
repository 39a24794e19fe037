/* Checks whether a caller is the cluster's owner, and enforces the rules that reserve the first
 * deployment and ACL bootstrap for the owner. */
#include "web/web_owner.h"

#include "token_cache/token_cache.h"
#include "web/web_access.h"

struct fleet_use {
    struct node_reading reading;
    const struct machine_table *machine;
    enum err err; /* ERR_EXISTS if a service was ever deployed; ERR_OK if not */
};

static void on_fleet_use(struct node_reading *reading, enum err err,
                         const struct node_snapshot *snapshot)
{
    struct fleet_use *use = CONTAINER_OF(reading, struct fleet_use, reading);
    bool has_fleet = false;
    if (err == ERR_OK) {
        err = admit_has_fleet(use->machine, snapshot->txn, &has_fleet);
    }
    use->err = has_fleet ? ERR_EXISTS : err;
}

/* Returns ERR_EXISTS if a service was ever deployed, ERR_OK if not, or another error if the state
 * cannot be read. */
static enum err read_fleet_use(const struct web_ask *ask)
{
    const struct node_call call = web_call(ask->http);
    struct fleet_use use = {.reading.done = on_fleet_use,
                            .machine = node_config(ask->frontend->web->node)->machine,
                            .err = ERR_UNKNOWN};
    TRY(node_read(ask->frontend->web->edge, &call, NODE_STALE, &use.reading));
    return use.err;
}

bool web_has_cluster_secret(const struct web_ask *ask)
{
    const struct web *web = ask->frontend->web;
    struct bytes proof = http_request_header(ask->http, BYTES_LITERAL(TOKEN_CACHE_PROOF));
    return token_cache_verify_proof(web->node, proof, loop_wall_ms(web->loop)) > 0;
}

static bool has_node_key(const struct web_ask *ask)
{
    struct bytes key = http_request_header(ask->http, BYTES_LITERAL(TOKEN_CACHE_KEY));
    return token_cache_key_matches(ask->frontend->web->node, key);
}

bool web_is_owner(const struct web_ask *ask)
{
    return has_node_key(ask) || web_has_cluster_secret(ask);
}

bool web_is_own_backup(const struct web_ask *ask)
{
    const char *route = ask->route != NULL ? ask->route->path : "";
    struct bytes behind_id = bytes_from(ask->rest, bytes_find(ask->rest, '/'));
    return ask->http->method == HTTP1_METHOD_GET &&
           (strcmp(route, "/v1/snapshot") == 0 || strcmp(route, "/v1/flotilla/groups") == 0 ||
            (strcmp(route, "/v1/flotilla/groups/*") == 0 &&
             bytes_eq_str(behind_id, "/snapshot"))) &&
           has_node_key(ask);
}

enum admit_who web_admitted_as(const struct web_ask *ask)
{
    return web_asks(ask) ? ADMIT_TOKEN : web_is_owner(ask) ? ADMIT_OWNER : ADMIT_STRANGER;
}

bool web_may_bring_services(const struct web_ask *ask)
{
    return web_is_owner(ask) || (web_asks(ask) && read_fleet_use(ask) == ERR_EXISTS);
}

bool web_refuse_takeover(const struct web_ask *ask)
{
    const enum err err = web_admitted_as(ask) == ADMIT_STRANGER ? read_fleet_use(ask) : ERR_OK;
    if (err == ERR_EXISTS) {
        web_refuse_status(ask->frontend, ask->http, 403, "may_not_deploy",
                          "this operation controls which code runs on the nodes: " WEB_AS_OWNER);
    } else if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, NULL);
    }
    return err != ERR_OK;
}
