/* Filters and orders the rows of Consul list responses.
 *
 * Source: Consul's HTTP API, "Filtering" and "Agent Caching". */
#include "consul_common/consul_rows.h"

#include "consul_common/consul_names.h"
#include "coordinate_controller/coordinate_controller.h"
#include "regex/regex.h"

enum {
    /* Budgets for evaluating a filter, in steps of about a nanosecond each. */
    ROW_STEPS_MAX = 8 * 1000 * 1000,
    ANSWER_STEPS_MAX = 2 * 1000 * 1000 * 1000,
    ROW_STEPS = 10 * 1000 /* the cost of writing one row */
};

struct consul_row_filter_and_sort {
    struct filter *filter; /* NULL if the request has no filter */
    uint64_t steps;        /* remaining evaluation budget of the filter */
    struct bytes near;     /* name of the node to sort by distance from; empty for any order */
    /* position of the `near` node; its `edge` is NULL until the first row */
    struct rtt_sort_reference_node origin;
    size_t meta_count;
    struct registry_pair metas[];
};

/* ---- parameters ------------------------------------------------------------------------------ */

static bool compile_request_filter(const struct web_ask *request, const struct filter_type *row,
                                   struct bytes text, struct consul_row_filter_and_sort *choice)
{
    static const struct filter_regex_ops patterns = {regex_compile, regex_search};
    const struct filter_cfg cfg = {
        .row = row, .patterns = &patterns, .arena = request->http->arena};
    struct err_note note = {{0}};
    enum err err = filter_compile(text, &cfg, &choice->filter, &note);
    if (err != ERR_OK) {
        web_refuse_status(request->frontend, request->http, 500, "bad_filter",
                          "Failed to create boolean expression evaluator: %s",
                          err == ERR_BAD_INPUT ? note.text : "it needs too much memory");
    }
    return err == ERR_OK;
}

/* Parses the node-meta parameters, each "KEY:VALUE". Without a colon the value is empty. */
static bool parse_node_meta_params(const struct web_ask *request,
                                   struct consul_row_filter_and_sort *choice)
{
    struct bytes query = request->http->query.text;
    struct http_param param;
    struct bytes pair;
    while (http_query_next(&query, &param)) {
        if (!bytes_eq_str(param.name, "node-meta") || param.value.len == 0) {
            continue;
        }
        if (http_percent_decode(param.value, HTTP_PLUS_IS_SPACE, request->http->arena, &pair) !=
            ERR_OK) {
            web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                       "a node-meta parameter has a malformed escape");
            return false;
        }
        size_t colon = bytes_find(pair, ':');
        choice->metas[choice->meta_count++] = (struct registry_pair){
            bytes_of(pair.data, colon), bytes_from(pair, colon < pair.len ? colon + 1 : colon)};
    }
    return true;
}

bool consul_choose(struct consul_read *read, const struct filter_type *row, unsigned by)
{
    if (read == NULL || ((by & CONSUL_BY_CACHE) != 0 && !consul_read_cached(read))) {
        return false;
    }
    const struct web_ask *request = &read->ask;
    struct bytes filter = {NULL, 0};
    struct bytes near = {NULL, 0};
    bool has_metas =
        (by & CONSUL_BY_NODE_META) != 0 && http_query_has(request->http->query, "node-meta");
    read->is_shared = read->label != NULL;
    if (http_query_has(request->http->query, "filter") && !web_param(request, "filter", &filter)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "the filter has a malformed escape");
        return false;
    }
    if ((by & CONSUL_BY_NEAR) != 0 && web_param(request, "near", &near) &&
        bytes_eq_str(near, "_agent")) {
        near = consul_self_name(request);
    }
    if (filter.len == 0 && near.len == 0 && !has_metas) {
        return true;
    }
    size_t size =
        sizeof(*read->choice) +
        (has_metas ? consul_param_count(request, "node-meta") : 0) * sizeof(struct registry_pair);
    read->choice = arena_alloc(request->http->arena, size);
    if (read->choice == NULL) {
        web_refuse(request->frontend, request->http, ERR_FULL, "the request needs too much memory");
        return false;
    }
    *read->choice = (struct consul_row_filter_and_sort){.steps = ANSWER_STEPS_MAX, .near = near};
    read->is_ordered = near.len > 0;
    return (!has_metas || parse_node_meta_params(request, read->choice)) &&
           (filter.len == 0 || compile_request_filter(request, row, filter, read->choice));
}

/* ---- nodes ----------------------------------------------------------------------------------- */

bool consul_is_choosy(const struct consul_read *read)
{
    return read->choice != NULL && (read->choice->filter != NULL || read->choice->meta_count > 0);
}

bool consul_node_fits(const struct consul_read *read, const struct member *member)
{
    struct external_node_node node;
    size_t count = read->choice != NULL ? read->choice->meta_count : 0;
    bool fits = true;
    if (count > 0) {
        (void)external_node_of_member(member, &node);
    }
    for (size_t i = 0; fits && i < count; i++) {
        const struct registry_pair *wanted = &read->choice->metas[i];
        struct registry_list meta = node.meta;
        struct registry_pair pair;
        fits = false;
        while (!fits && registry_pair_next(&meta, &pair)) {
            fits = bytes_eq(pair.key, wanted->key) && bytes_eq(pair.value, wanted->value);
        }
    }
    return fits;
}

static double distance_to_near_node(const struct consul_read *read, struct table_txn *catalog,
                                    const struct member *member)
{
    struct consul_row_filter_and_sort *choice = read->choice;
    if (choice->origin.edge == NULL) {
        choice->origin = coordinate_controller_find_origin(read->ask.frontend->web->edge, catalog,
                                                           choice->near, bytes_of(NULL, 0));
    }
    return coordinate_controller_rtt_rank(&choice->origin, member->node);
}

/* ---- rows ------------------------------------------------------------------------------------ */

struct consul_row consul_row_begin(struct consul_view *view, const struct bytes *key)
{
    struct consul_row row = {.before = *view->out, .from = view->out->to->len};
    if (key != NULL) {
        uint8_t text[REGISTRY_CHECK_ID_MAX];
        json_out_key_bytes(view->out, consul_id_in_project(view->caller, *key, text));
    }
    row.value_from = view->out->to->len;
    return row;
}

static enum err evaluate_row_filter(struct consul_row_filter_and_sort *choice,
                                    struct consul_view *view, size_t from, bool *ret_fits)
{
    if (choice->filter == NULL) {
        *ret_fits = true;
        return ERR_OK;
    }
    uint64_t given = choice->steps < ROW_STEPS_MAX ? choice->steps : ROW_STEPS_MAX;
    uint64_t left = given;
    enum err err = filter_evaluate(choice->filter, bytes_from(buf_bytes(view->out->to), from),
                                   &left, ret_fits);
    choice->steps -= given - left;
    if (view->txn->mark != NULL) {
        /* Count an expensive row as several rows, so that this step of the scan ends in time. */
        view->txn->mark->rows += (uint32_t)((given - left) / ROW_STEPS);
    }
    return err == ERR_OK ? ERR_OK : ERR_BAD_INPUT;
}

enum err consul_row_end(struct consul_read *read, struct consul_view *view,
                        const struct consul_row *row, const struct member *member)
{
    bool fits = false;
    if (read->choice == NULL || view->out->err != ERR_OK) {
        return ERR_OK;
    }
    enum err err = evaluate_row_filter(read->choice, view, row->value_from, &fits);
    if (err == ERR_OK && !fits) {
        *view->out = row->before;
        view->out->to->len = row->from;
    } else if (err == ERR_OK && read->is_ordered) {
        err = web_shared_add_sortable_item(read->shared, row->from,
                                           distance_to_near_node(read, view->txn, member));
    }
    return err;
}

enum err consul_instance_fits(struct consul_read *read, struct consul_view *view,
                              const struct registry_instance *instance, bool *ret_fits)
{
    struct member member;
    *ret_fits = !consul_is_choosy(read);
    enum err err = *ret_fits ? ERR_OK : consul_member(view, instance->node, &member);
    /* Never match an instance on a node that the token cannot read, because a match would leak
     * information about that node. */
    if (*ret_fits || err != ERR_OK || !consul_shows_node(read, &member) ||
        !consul_node_fits(read, &member)) {
        return err;
    }
    struct json_out out;
    struct consul_view aside = *view;
    size_t from = view->out->to->len;
    json_out_init(&out, view->out->to, false);
    aside.out = &out;
    consul_write_catalog_row(&aside, &member, instance);
    err = out.err == ERR_OK ? evaluate_row_filter(read->choice, &aside, from, ret_fits)
                            : ERR_TOO_LARGE;
    view->out->to->len = from;
    return err;
}
