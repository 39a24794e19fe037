/* Finds the routes that a gateway file would leave open beside guarded ones, and the deployed
 * services whose authentication policy it does not define.
 *
 * An open route bypasses a guarded route to the same service if the service reads a path such as
 * /Admin or /admin;x differently from the gateway. */
#include "auth_policy/auth_set.h"
#include "gateway_api/gateway_api.h"
#include "policy/policy.h"
#include "route/route.h"
#include "traffic/traffic_plan.h"
#include "json/json_out.h"

enum {
    CHUNK_BYTES = 64 * 1024,
    ARENA_MAX = 256 * 1024 * 1024,
    WARNINGS_MAX = 20
};

/* That a route sends requests to a service. */
struct path {
    struct map_node by_service; /* only for the first guarded route to each service */
    struct path *next;          /* only for open routes */
    struct bytes route;
    struct bytes service;
};

struct survey {
    struct arena arena;
    struct auth_set policies;
    struct map guarded;
    struct path *open;
    struct path **open_end;
    struct json_out *out;
    size_t warnings;
};

static bool path_eq(const struct map_node *node, const void *key)
{
    const struct bytes *service = key;
    return bytes_eq(CONTAINER_OF_CONST(node, struct path, by_service)->service, *service);
}

static uint64_t hash_of(struct bytes service)
{
    return hash_bytes((struct hash_seed){0, 0}, service);
}

static const struct path *guard_of(const struct survey *survey, struct bytes service)
{
    struct map_node *node = map_find(&survey->guarded, hash_of(service), path_eq, &service);
    return node != NULL ? CONTAINER_OF(node, struct path, by_service) : NULL;
}

/* Begins the JSON object of a warning. Returns false if there are enough warnings. */
static bool begin_warning(struct survey *survey, struct bytes route)
{
    if (survey->warnings++ >= WARNINGS_MAX) {
        return false;
    }
    json_out_object(survey->out);
    json_out_field_bytes(survey->out, "route", route);
    return true;
}

static enum err note_path(struct survey *survey, const struct route *route, struct bytes service)
{
    struct path *path = arena_alloc(&survey->arena, sizeof(*path));
    if (path == NULL) {
        return ERR_FULL;
    }
    *path = (struct path){.route = route->id, .service = service};
    if (!route_is_guarded(route)) {
        *survey->open_end = path;
        survey->open_end = &path->next;
    } else if (guard_of(survey, service) == NULL) {
        map_insert(&survey->guarded, &path->by_service, hash_of(service));
    }
    return ERR_OK;
}

static enum err note_route(struct survey *survey, struct bytes id, struct bytes fields)
{
    struct route route;
    const char *fault = NULL;
    if (route_load(fields, &survey->arena, &route, &fault) != ERR_OK) {
        return ERR_OK; /* the gateway rejects all requests of such a route */
    }
    route.id = id;
    if (route.auth.len > 0 && auth_set_find(&survey->policies, route.auth) == NULL &&
        begin_warning(survey, id)) {
        json_out_field_bytes(survey->out, "undefined_policy", route.auth);
        json_out_object_end(survey->out);
    }
    for (uint32_t i = 0; i < route.to.count; i++) {
        TRY(note_path(survey, &route, route.to.at[i].name));
    }
    return route.fallback.service.len > 0 && !route_is_guarded(&route)
               ? note_path(survey, &route, route.fallback.service)
               : ERR_OK;
}

static enum err note_deployed(void *context, const struct traffic_row *row)
{
    struct survey *survey = context;
    if (!traffic_is_fleets(TABLE_ROUTES, row->key)) {
        return ERR_OK;
    }
    const uint8_t *key = arena_dup(&survey->arena, row->key);
    const uint8_t *fields = arena_dup(&survey->arena, row->fields);
    return key != NULL && fields != NULL
               ? note_route(survey, bytes_of(key, row->key.len), bytes_of(fields, row->fields.len))
               : ERR_FULL;
}

static enum err note_plan(struct survey *survey, const struct traffic_plan *plan)
{
    struct policy all = policy_default();
    const char *fault = NULL;
    for (const struct traffic_planned *row = plan->first; row != NULL; row = row->next) {
        if (row->table == TABLE_POLICIES && bytes_eq(row->key, POLICY_OF_ALL)) {
            TRY(policy_load(row->fields, &survey->arena, &all, &fault));
        }
    }
    TRY(auth_set_build(&all.auth, &survey->arena, &survey->policies, &fault));
    for (const struct traffic_planned *row = plan->first; row != NULL; row = row->next) {
        TRY(row->table == TABLE_ROUTES ? note_route(survey, row->key, row->fields) : ERR_OK);
    }
    return ERR_OK;
}

enum err api_gateway_guards(const struct traffic_plan *plan, struct table_txn *txn,
                            struct json_out *out)
{
    struct survey survey = {.open_end = &survey.open, .out = out};
    arena_init(&survey.arena, CHUNK_BYTES, ARENA_MAX);
    json_out_key(out, "auth_warnings");
    json_out_array(out);
    enum err err = note_plan(&survey, plan);
    err = err == ERR_OK ? traffic_each(txn, TABLE_ROUTES, note_deployed, &survey) : err;
    for (const struct path *open = survey.open; open != NULL; open = open->next) {
        const struct path *guard = guard_of(&survey, open->service);
        if (guard != NULL && begin_warning(&survey, open->route)) {
            json_out_field_bytes(out, "service", open->service);
            json_out_field_bytes(out, "guarded_by", guard->route);
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
    map_done(&survey.guarded);
    arena_done(&survey.arena);
    return err;
}
