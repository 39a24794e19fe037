/* The Consul door: /v1/health. */
#include "check/check.h"
#include "consul/consul_priv.h"

/* ---- what the catalog shares ----------------------------------------------------------------- */

struct newest {
    struct table_txn *txn;
    uint64_t index;
};

static void raise_to(struct newest *newest, uint64_t index)
{
    newest->index = index > newest->index ? index : newest->index;
}

static enum err visit_newest(void *context, const struct registry_instance *instance,
                             enum registry_status status)
{
    (void)status;
    struct newest *newest = context;
    struct member member;
    uint64_t index = 0;
    enum err err = catalog_member(newest->txn, instance->node, &member);
    if (err == ERR_OK) {
        index = member.modify_index;
    } else if (err == ERR_NOT_FOUND) {
        /* Of a node that has gone: not older than any row it may have had. */
        err = member_index(newest->txn, &index);
    }
    raise_to(newest, index);
    return err;
}

/* The answer's mark serves here first. */
static enum err visit_in_parts(struct consul_read *read, struct table_txn *txn,
                               const struct catalog_ask *ask)
{
    struct table_mark *mark = read->stream.mark;
    if (mark != NULL && read->newest == 0) {
        table_mark_begin(mark, TABLE_INSTANCES);
    }
    txn->mark = mark;
    enum err err = catalog_instances(txn, ask);
    txn->mark = NULL;
    if (mark != NULL && err == ERR_OK) {
        table_mark_begin(mark, read->scans);
    }
    return err;
}

/* The service's own index and its nodes' rows, which the answer shows, too. Any of them may grow,
 * none goes back: what disappears from the set has bumped the service. */
enum err consul_index_of_service(struct web_read *web_read, struct table_txn *txn,
                                 uint64_t *ret_index)
{
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    struct newest newest = {.txn = txn, .index = read->newest};
    const struct catalog_ask ask = {
        .service = read->ask.rest,
        .visit = visit_newest,
        .context = &newest,
    };
    uint64_t index = 0;
    enum err err = registry_index_of_service(txn, read->ask.rest, &index);
    raise_to(&newest, index);
    if (err == ERR_OK && bytes_eq_nocase(read->ask.rest, BYTES_LITERAL("consul"))) {
        err = member_index(txn, &index);
        raise_to(&newest, index);
    }
    if (err == ERR_OK) {
        err = visit_in_parts(read, txn, &ask);
    }
    read->newest = newest.index;
    if (err == ERR_OK) {
        *ret_index = newest.index;
        read->newest = 0; /* it may be asked again */
    }
    return err;
}

bool consul_tags_fit(const struct consul_read *read, const struct registry_instance *instance)
{
    if (read->no_match) {
        return false;
    }
    for (size_t i = 0; i < read->tag_count; i++) {
        bool found = false;
        struct registry_list tags = instance->tags;
        struct bytes tag;
        while (!found && registry_tag_next(&tags, &tag)) {
            found = bytes_eq_nocase(tag, read->tags[i]);
        }
        if (!found) {
            return false;
        }
    }
    return true;
}

struct nodes_as_service {
    registry_instance_fn *visit;
    void *context;
};

static enum err visit_member_as_instance(void *context, const struct member *member)
{
    const struct nodes_as_service *nodes = context;
    struct registry_instance instance = {
        .service = BYTES_LITERAL("consul"),
        .id = BYTES_LITERAL("consul"),
        .node = member->node,
        .port = consul_port_of(member->peer_address),
        .weight_passing = 1,
        .weight_warning = 1,
        .origin = REGISTRY_ORIGIN_CONSUL,
        .said = REGISTRY_UP,
        .create_index = member->create_index,
        .modify_index = member->modify_index,
    };
    return nodes->visit(nodes->context, &instance, REGISTRY_PASSING);
}

enum err consul_each_instance(struct consul_read *read, struct consul_view *view,
                              registry_instance_fn *visit, void *context)
{
    const struct catalog_ask ask = {
        .service = read->ask.rest,
        .visit = visit,
        .context = context,
    };
    struct registry_service service;
    enum err err = ERR_OK;
    if (!consul_shows_service(read, read->ask.rest)) {
        return ERR_OK;
    }
    if (bytes_eq_nocase(read->ask.rest, BYTES_LITERAL("consul"))) {
        err = registry_service_get(view->txn, read->ask.rest, &service);
        if (err == ERR_NOT_FOUND) {
            struct nodes_as_service nodes = {.visit = visit, .context = context};
            return member_each(view->txn, visit_member_as_instance, &nodes);
        }
    }
    return err == ERR_OK ? catalog_instances(view->txn, &ask) : err;
}

/* A key of the registry's tables: ASCII letters in lower case. */
static struct bytes lower(const struct web_ask *ask)
{
    uint8_t *copy = arena_dup(ask->http->arena, ask->rest);
    if (copy == NULL) {
        return ask->rest;
    }
    for (size_t i = 0; i < ask->rest.len; i++) {
        copy[i] = copy[i] >= 'A' && copy[i] <= 'Z' ? (uint8_t)(copy[i] | 0x20) : copy[i];
    }
    return bytes_of(copy, ask->rest.len);
}

void consul_watch_service(struct consul_read *read)
{
    read->service = read->ask.rest;
    consul_read_watch(read, TABLE_SERVICES, lower(&read->ask), false);
    consul_read_watch(read, TABLE_MEMBERS, bytes_of(NULL, 0), true);
}

/* ---- /v1/health/service ---------------------------------------------------------------------- */

struct health_row {
    struct consul_read *read;
    struct consul_view *view;
    const struct registry_instance *instance;
};

/* Whether others look after the instance while its node is away. */
struct care {
    bool watched; /* a check of its own is run by another node */
    bool waits;   /* one is not */
};

static enum err look_after(void *context, const struct registry_check *check)
{
    struct care *care = context;
    bool runs = check->instance_id.len > 0 && check->type != REGISTRY_CHECK_NONE;
    care->watched = care->watched || (runs && check->owner != 0);
    care->waits = care->waits || (runs && check->owner == 0);
    return ERR_OK;
}

static enum err write_row_check(void *context, const struct registry_check *check)
{
    const struct health_row *row = context;
    return consul_write_check(row->view, check, row->instance);
}

/* An instance with checks of its own is judged by them, wherever they run: when its node is unseen
 * another one has taken them over. Without any, or with one that only its node can run, that node
 * alone vouches for it. */
static enum err write_health_row(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    struct health_row *row = context;
    struct consul_view *view = row->view;
    struct member member;
    struct care care = {.watched = false};
    if (!consul_tags_fit(row->read, instance)) {
        return ERR_OK;
    }
    enum err err = consul_member(view, instance->node, &member);
    if (err == ERR_OK && !consul_shows_node(row->read, &member)) {
        return ERR_OK;
    }
    if (err == ERR_OK) {
        err = registry_instance_checks(view->txn, instance, look_after, &care);
    }
    if (err != ERR_OK) {
        return err;
    }
    bool watched = care.watched && !care.waits;
    bool passing =
        status == REGISTRY_PASSING && consul_serf_status(&member, watched) == REGISTRY_PASSING;
    if (row->read->passing && !passing) {
        return ERR_OK;
    }
    row->instance = instance;
    json_out_object(view->out);
    json_out_key(view->out, "Node");
    consul_write_node(view, &member);
    json_out_key(view->out, "Service");
    consul_write_service(view, instance);
    json_out_key(view->out, "Checks");
    json_out_array(view->out);
    consul_write_serf(view, &member, watched);
    err = registry_instance_checks(view->txn, instance, write_row_check, row);
    json_out_array_end(view->out);
    json_out_object_end(view->out);
    return err;
}

static enum err render_service(struct consul_read *read, struct consul_view *view)
{
    struct health_row row = {.read = read, .view = view};
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    enum err err = consul_each_instance(read, view, write_health_row, &row);
    if (err == ERR_OK) {
        json_out_array_end(view->out);
    }
    return err;
}

void consul_health_service(const struct web_ask *ask)
{
    if (consul_refuse_name(ask, "service name")) {
        return;
    }
    struct consul_read *read = consul_services_read_new(ask);
    if (read != NULL) {
        read->render = render_service;
        read->read.index = consul_index_of_service;
        consul_read_scans(read, TABLE_INSTANCES);
        consul_watch_service(read);
        consul_read_start(read);
    }
}

/* ---- lists of checks ------------------------------------------------------------------------- */

struct check_list {
    struct consul_read *read;
    struct consul_view *view;
};

static enum err write_listed_check(void *context, const struct registry_check *check)
{
    const struct check_list *list = context;
    if (list->read->no_match || (!list->read->any_state && check->status != list->read->state) ||
        !consul_shows_check(list->read, list->view->txn, check)) {
        return ERR_OK;
    }
    return consul_write_check(list->view, check, NULL);
}

static enum err render_checks(struct consul_read *read, struct consul_view *view)
{
    struct check_list list = {.read = read, .view = view};
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    enum err err = registry_service_checks(view->txn, read->ask.rest, write_listed_check, &list);
    if (err == ERR_OK) {
        json_out_array_end(view->out);
    }
    return err;
}

void consul_health_checks(const struct web_ask *ask)
{
    if (consul_refuse_name(ask, "service name")) {
        return;
    }
    struct consul_read *read = consul_services_read_new(ask);
    if (read != NULL) {
        read->any_state = true;
        read->render = render_checks;
        read->read.index = consul_index_of_service;
        consul_read_scans(read, TABLE_INDEXES);
        consul_watch_service(read);
        consul_read_start(read);
    }
}

/* The last change to any instance, check or node. */
static enum err index_of_all(struct web_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    (void)read;
    struct newest newest = {.txn = txn};
    uint64_t index = 0;
    enum err err = registry_index_of_all_services(txn, &index);
    raise_to(&newest, index);
    if (err == ERR_OK) {
        err = registry_index_of_checks(txn, &index);
        raise_to(&newest, index);
    }
    if (err == ERR_OK) {
        err = member_index(txn, &index);
        raise_to(&newest, index);
    }
    if (err == ERR_OK) {
        *ret_index = newest.index;
    }
    return err;
}

void consul_start_on_all(struct consul_read *read)
{
    read->read.index = index_of_all;
    consul_read_watch(read, TABLE_INSTANCES, bytes_of(NULL, 0), true);
    consul_read_watch(read, TABLE_CHECKS, bytes_of(NULL, 0), true);
    consul_read_watch(read, TABLE_MEMBERS, bytes_of(NULL, 0), true);
    consul_read_start(read);
}

static enum err render_node(struct consul_read *read, struct consul_view *view)
{
    struct check_list list = {.read = read, .view = view};
    struct member member;
    bool begins = consul_begins(read);
    if (begins) {
        json_out_array(view->out);
    }
    enum err err = member_find(view->txn, read->ask.rest, &member);
    if (err == ERR_OK && begins && consul_shows_node(read, &member)) {
        consul_write_serf(view, &member, false);
    }
    if (err == ERR_OK) {
        err = registry_node_checks(view->txn, member.node, write_listed_check, &list);
    }
    err = err == ERR_NOT_FOUND ? ERR_OK : err;
    if (err == ERR_OK) {
        json_out_array_end(view->out);
    }
    return err;
}

void consul_health_node(const struct web_ask *ask)
{
    if (consul_refuse_name(ask, "node name")) {
        return;
    }
    struct consul_read *read = consul_services_read_new(ask);
    if (read != NULL) {
        read->any_state = true;
        read->render = render_node;
        consul_read_scans(read, TABLE_CHECKS);
        consul_start_on_all(read);
    }
}

static enum err write_listed_serf(void *context, const struct member *member)
{
    const struct check_list *list = context;
    bool wanted = list->read->any_state || consul_serf_status(member, false) == list->read->state;
    if (wanted && !list->read->no_match && consul_shows_node(list->read, member)) {
        consul_write_serf(list->view, member, false);
    }
    return ERR_OK;
}

static enum err render_state(struct consul_read *read, struct consul_view *view)
{
    struct check_list list = {.read = read, .view = view};
    enum err err = ERR_OK;
    if (consul_begins(read)) {
        json_out_array(view->out);
        err = member_each(view->txn, write_listed_serf, &list);
    }
    if (err == ERR_OK) {
        err = registry_checks(view->txn, write_listed_check, &list);
    }
    if (err == ERR_OK) {
        json_out_array_end(view->out);
    }
    return err;
}

void consul_health_state(const struct web_ask *ask)
{
    struct consul_read *read = consul_services_read_new(ask);
    if (read == NULL) {
        return;
    }
    read->any_state = bytes_eq_str(ask->rest, "any");
    if (!read->any_state && !registry_status_parse(ask->rest, &read->state)) {
        web_refuse(ask->door, ask->http, ERR_BAD_INPUT,
                   "the state must be any, passing, warning or critical");
        return;
    }
    read->render = render_state;
    consul_read_scans(read, TABLE_CHECKS);
    consul_start_on_all(read);
}
