/* Finds the stored routes that refer to secrets. See traffic_secret.h. */
#include "traffic/traffic_secret.h"

#include "route/route_secret.h"
#include "secret_text/secret_text.h"

enum {
    SCRATCH_CHUNK = 16 * 1024,
    SCRATCH_MAX = 64 * SHAPE_BYTES_MAX
};

struct route_search {
    /* Returns ERR_EXISTS for a route that is wanted. */
    enum err (*test)(struct route_search *search, struct bytes fields);
    struct bytes wanted;
    struct bytes id;
};

static enum err test_route(void *context, const struct traffic_row *row)
{
    struct route_search *search = context;
    search->id = row->key;
    return route_expands_secrets(row->fields) ? search->test(search, row->fields) : ERR_OK;
}

static enum err find_route(struct table_txn *txn, struct route_search search, struct bytes *ret_id)
{
    const enum err err = traffic_each(txn, TABLE_ROUTES, test_route, &search);
    TRY(err_ignore(err, ERR_EXISTS));
    *ret_id = err == ERR_EXISTS ? search.id : BYTES_LITERAL("");
    return ERR_OK;
}

static enum err test_value(void *context, struct bytes value)
{
    const struct route_search *search = context;
    return secret_text_refers_to(value, search->wanted) ? ERR_EXISTS : ERR_OK;
}

static enum err test_values(struct route_search *search, struct bytes fields)
{
    return route_each_secret_value(fields, test_value, search);
}

enum err traffic_find_route_with_secret(struct table_txn *txn, struct bytes path,
                                        struct bytes *ret_id)
{
    return find_route(txn, (struct route_search){.test = test_values, .wanted = path}, ret_id);
}

static bool has_name(const struct shape_list *list, struct bytes name)
{
    for (uint32_t i = 0; i < list->count; i++) {
        if (bytes_eq(list->at[i].name, name)) {
            return true;
        }
    }
    return false;
}

static enum err test_services(struct route_search *search, struct bytes fields)
{
    struct arena scratch;
    struct route route;
    const char *reason = NULL;
    arena_init(&scratch, SCRATCH_CHUNK, SCRATCH_MAX);
    const bool sends =
        route_load(fields, &scratch, &route, &reason) == ERR_OK &&
        (has_name(&route.to, search->wanted) || has_name(&route.mirror, search->wanted) ||
         bytes_eq(route.fallback.service, search->wanted));
    arena_done(&scratch);
    return sends ? ERR_EXISTS : ERR_OK;
}

enum err traffic_find_route_sending_secrets(struct table_txn *txn, struct bytes service,
                                            struct bytes *ret_id)
{
    return find_route(txn, (struct route_search){.test = test_services, .wanted = service}, ret_id);
}
