/* Expands prepared query templates, and filters a service's instances by a query's criteria. */
#include "query_controller/query_controller.h"

#include "regex/regex.h"

enum {
    /* Limits regex matching to about 0.2 ms, since any client can choose the name. */
    EXPRESSION_STEPS = 200000
};

_Static_assert((int)PREPARED_QUERY_GROUPS_MAX <= (int)REGEX_GROUPS_MAX, "all can be had");

enum err query_controller_expand_template(struct prepared_query *query, struct bytes requested_name,
                                          struct arena *arena, struct err_note *note)
{
    struct prepared_query_template_values variables = {.requested_name = requested_name};
    struct regex *regex = NULL;
    uint64_t steps = EXPRESSION_STEPS;
    bool found = false;
    enum err err = ERR_OK;
    if (query->expression.len > 0) {
        err = regex_compile(query->expression, arena, &regex, note);
        if (err == ERR_OK) {
            err = regex_search(regex, requested_name, &steps, &found);
        }
    }
    if (err == ERR_BAD_INPUT) {
        return err_note_wrap(note, err, "Bad Regexp");
    }
    if (err == ERR_TOO_LARGE) {
        return err_note_set(note, err, "the template's Regexp takes too long to match this name");
    }
    for (size_t i = 0; found && i < PREPARED_QUERY_GROUPS_MAX; i++) {
        variables.groups[i] = regex_group(regex, requested_name, i);
    }
    TRY(err);
    return prepared_query_expand_template(query, &variables, arena, note);
}

struct prepared_query_lookup {
    struct bytes requested_name;
    struct arena *arena;
    struct prepared_query *query;
};

static enum err find_and_copy_query(void *context, struct table_txn *txn)
{
    const struct prepared_query_lookup *finding = context;
    struct prepared_query *query = finding->query;
    struct bytes *texts[5 + PREPARED_QUERY_LISTS] = {&query->name, &query->expression,
                                                     &query->service, &query->near, &query->ttl};
    enum err err = prepared_query_find(txn, finding->requested_name, query);
    for (size_t i = 0; i < PREPARED_QUERY_LISTS; i++) {
        texts[5 + i] = &query->lists[i].items;
    }
    for (size_t i = 0; i < COUNT_OF(texts) && err == ERR_OK; i++) {
        texts[i]->data = arena_dup(finding->arena, *texts[i]);
        err = texts[i]->data == NULL ? ERR_FULL : ERR_OK;
    }
    return err;
}

enum err query_controller_resolve(struct node_edge *edge, struct bytes requested_name,
                                  struct arena *arena, struct prepared_query *ret_query,
                                  struct err_note *note)
{
    struct prepared_query_lookup finding = {requested_name, arena, ret_query};
    enum err err = node_peek(edge, 0, find_and_copy_query, &finding);
    if (err == ERR_BAD_INPUT) {
        return err_note_set(note, err,
                            "prepared query templates can only be resolved up by name, not by ID");
    }
    TRY(err);
    if (ret_query->is_template) {
        return query_controller_expand_template(ret_query, requested_name, arena, note);
    }
    return ERR_OK;
}

/* ---- selecting instances --------------------------------------------------------------------- */

struct query_instance_filter {
    const struct prepared_query *query;
    catalog_healthy_fn *visit;
    void *context;
};

static bool matches_tag_filter(struct registry_list wanted, struct registry_list all)
{
    for (struct bytes one; registry_tag_next(&wanted, &one);) {
        bool is_unwanted = bytes_has_prefix(one, BYTES_LITERAL("!"));
        bool found = false;
        struct registry_list tags = all;
        for (struct bytes tag; !found && registry_tag_next(&tags, &tag);) {
            found = bytes_eq_nocase(tag, bytes_from(one, is_unwanted ? 1 : 0));
        }
        if (found == is_unwanted) {
            return false;
        }
    }
    return true;
}

static bool matches_metadata_filter(struct registry_list wanted, struct registry_list all)
{
    for (struct registry_pair one; registry_pair_next(&wanted, &one);) {
        bool found = false;
        struct registry_list pairs = all;
        for (struct registry_pair pair; !found && registry_pair_next(&pairs, &pair);) {
            found = bytes_eq(pair.key, one.key) && bytes_eq(pair.value, one.value);
        }
        if (!found) {
            return false;
        }
    }
    return true;
}

static enum err visit_if_matching_query(void *context,
                                        const struct catalog_healthy_instance *healthy)
{
    const struct query_instance_filter *run = context;
    const struct registry_list *lists = run->query->lists;
    struct external_node_node node;
    (void)external_node_of_member(healthy->member, &node);
    bool is_wanted =
        matches_tag_filter(lists[PREPARED_QUERY_TAGS], healthy->instance->tags) &&
        matches_metadata_filter(lists[PREPARED_QUERY_SERVICE_META], healthy->instance->meta) &&
        matches_metadata_filter(lists[PREPARED_QUERY_NODE_META], node.meta);
    return is_wanted ? run->visit(run->context, healthy) : ERR_OK;
}

enum err query_controller_run(struct table_txn *catalog, const struct prepared_query *query,
                              catalog_healthy_fn *visit, void *context)
{
    struct query_instance_filter run = {query, visit, context};
    const struct catalog_healthy_query choice = {.service = query->service,
                                                 .only_passing = query->only_passing,
                                                 .ignored = query->lists[PREPARED_QUERY_IGNORED],
                                                 .visit = visit_if_matching_query,
                                                 .context = &run};
    /* Two cases have no results: a mesh query (there is no mesh, as with /health/connect), and a
     * template that expanded to an invalid service name. */
    bool has_any = !query->connect && registry_id_ok(query->service, REGISTRY_NAME_MAX);
    return has_any ? catalog_each_healthy(catalog, &choice) : ERR_OK;
}
