/* The Consul door: reads of /v1/catalog. */
#include "consul_catalog/consul_catalog.h"
#include "consul_catalog/consul_aggregate.h"
#include "consul_common/consul_names.h"
#include "consul_common/consul_rows.h"

void consul_catalog_datacenters(const struct web_ask *ask)
{
    struct json_out out;
    web_json_begin(ask, &out);
    json_out_array(&out);
    json_out_str(&out, consul_cfg(ask)->datacenter);
    json_out_array_end(&out);
    web_answer_json(ask, &out, NULL, 0);
}

/* ---- nodes ----------------------------------------------------------------------------------- */

struct node_list {
    struct consul_read *read;
    struct consul_view *view;
};

static enum err write_node_row(void *context, const struct member *member)
{
    const struct node_list *list = context;
    if (!consul_node_fits(list->read, member) || !consul_shows_node(list->read, member)) {
        return ERR_OK;
    }
    const struct consul_row row = consul_row_begin(list->view, NULL);
    consul_write_node(list->view, member);
    return consul_row_end(list->read, list->view, &row, member);
}

static enum err render_nodes(struct consul_read *read, struct consul_view *view)
{
    struct node_list list = {.read = read, .view = view};
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    enum err err = external_node_any_each(view->txn, write_node_row, &list);
    if (err == ERR_OK) {
        json_out_array_end(view->out);
    }
    return err;
}

static enum err index_of_members(struct web_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    (void)read;
    return member_index(txn, ret_index);
}

void consul_catalog_nodes(const struct web_ask *ask)
{
    struct consul_read *read = consul_services_read_new(ask);
    if (consul_choose(read, &CONSUL_ROW_NODE, CONSUL_BY_NODES)) {
        read->render = render_nodes;
        consul_read_scans(read, TABLE_NODES);
        read->read.index = index_of_members;
        consul_read_watch(read, TABLE_MEMBERS, bytes_of(NULL, 0), true);
        consul_read_start(read);
    }
}

/* ---- services -------------------------------------------------------------------------------- */

struct service_tags {
    struct consul_sums sums;
    bool is_there; /* an instance fits: the list of its tags has begun */
};

static void begin_tags_of(struct consul_sums *sums)
{
    struct service_tags *all = CONTAINER_OF(sums, struct service_tags, sums);
    if (!all->is_there) {
        all->is_there = true;
        json_out_key_bytes(sums->view->out, access_name_in_project(sums->view->caller, sums->name));
        json_out_array(sums->view->out);
    }
}

/* Of more than can be remembered some are told twice: one service shall not cost all the list. */
static enum err write_if_new(struct consul_sums *sums, struct bytes tag)
{
    uint32_t before = sums->count;
    enum err err = consul_sums_keep(sums, 0, tag);
    if (err == ERR_TOO_LARGE) {
        consul_sums_forget(sums);
        err = consul_sums_keep(sums, 0, tag);
    }
    if (sums->count != before) {
        json_out_bytes(sums->view->out, tag);
    }
    return err;
}

static enum err write_tags_of(struct consul_sums *sums, const struct registry_instance *instance)
{
    struct registry_list tags = instance->tags;
    struct bytes tag;
    bool fits = false;
    enum err err = consul_instance_fits(sums->read, sums->view, instance, &fits);
    if (fits) {
        begin_tags_of(sums);
    }
    while (err == ERR_OK && fits && registry_tag_next(&tags, &tag)) {
        err = write_if_new(sums, tag);
    }
    return err;
}

static void end_tags_of(struct consul_sums *sums)
{
    struct service_tags *all = CONTAINER_OF(sums, struct service_tags, sums);
    if (all->is_there || !consul_is_choosy(sums->read)) {
        begin_tags_of(sums);
        json_out_array_end(sums->view->out);
    }
    all->is_there = false;
}

static enum err render_services(struct consul_read *read, struct consul_view *view)
{
    struct consul_sums *sums = consul_sums_of(read, view, sizeof(struct service_tags));
    enum err err = sums == NULL ? ERR_FULL : ERR_OK;
    if (err == ERR_OK && consul_begins(read)) {
        sums->add = write_tags_of;
        sums->write = end_tags_of;
        json_out_object(view->out);
        err = consul_sum_members(sums);
    }
    err = err == ERR_OK ? consul_sum_services(sums) : err;
    if (err == ERR_OK) {
        json_out_object_end(view->out);
    }
    return err;
}

/* Who chooses may do so by the nodes. */
static enum err index_of_services(struct web_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    uint64_t of_members = 0;
    enum err err = registry_index_of_all_services(txn, ret_index);
    if (err == ERR_OK && consul_is_choosy(CONTAINER_OF(read, struct consul_read, read))) {
        err = member_index(txn, &of_members);
        *ret_index = of_members > *ret_index ? of_members : *ret_index;
    }
    return err;
}

void consul_catalog_services(const struct web_ask *ask)
{
    struct consul_read *read = consul_services_read_new(ask);
    if (consul_choose(read, &CONSUL_ROW_CATALOG, CONSUL_BY_NODE_META | CONSUL_BY_CACHE)) {
        read->render = render_services;
        consul_read_scans(read, TABLE_INSTANCES);
        read->read.index = index_of_services;
        consul_read_watch(read, TABLE_INSTANCES, bytes_of(NULL, 0), true);
        consul_read_watch(read, TABLE_MEMBERS, bytes_of(NULL, 0), true);
        consul_read_start(read);
    }
}

static enum err render_nothing(struct consul_read *read, struct consul_view *view)
{
    (void)read;
    json_out_array(view->out);
    json_out_array_end(view->out);
    return ERR_OK;
}

/* What Consul has for its mesh: nobody can have registered any. */
void consul_empty_list(const struct web_ask *ask)
{
    if (consul_refuse_name(ask, "service name")) {
        return;
    }
    struct consul_read *read = consul_services_read_new(ask);
    if (read != NULL) {
        read->render = render_nothing;
        read->read.index = consul_index_of_service;
        consul_read_start(read);
    }
}

/* ---- one service ----------------------------------------------------------------------------- */

static enum err write_row(void *context, const struct registry_instance *instance,
                          enum registry_status status)
{
    (void)status;
    const struct node_list *list = context;
    struct member member;
    if (!consul_tags_fit(list->read, instance)) {
        return ERR_OK;
    }
    enum err err = consul_member(list->view, instance->node, &member);
    if (err != ERR_OK || !consul_node_fits(list->read, &member) ||
        !consul_shows_node(list->read, &member)) {
        return err;
    }
    const struct consul_row row = consul_row_begin(list->view, NULL);
    consul_write_catalog_row(list->view, &member, instance);
    return consul_row_end(list->read, list->view, &row, &member);
}

static enum err render_service(struct consul_read *read, struct consul_view *view)
{
    struct node_list list = {.read = read, .view = view};
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    enum err err = consul_each_instance(read, view, write_row, &list);
    if (err == ERR_OK) {
        json_out_array_end(view->out);
    }
    return err;
}

void consul_catalog_service(const struct web_ask *ask)
{
    if (consul_refuse_name(ask, "service name")) {
        return;
    }
    struct consul_read *read = consul_services_read_new(ask);
    if (consul_choose(read, &CONSUL_ROW_CATALOG, CONSUL_BY_NODES | CONSUL_BY_CACHE)) {
        consul_record_list_read(ask, ask->rest);
        read->render = render_service;
        read->read.index = consul_index_of_service;
        consul_read_scans(read, TABLE_INSTANCES);
        consul_watch_service(read);
        consul_read_start(read);
    }
}

/* ---- one node -------------------------------------------------------------------------------- */

static enum err write_node_service(void *context, const struct registry_instance *instance,
                                   enum registry_status status)
{
    (void)status;
    const struct node_list *list = context;
    if (!consul_shows_service(list->read, instance->service)) {
        return ERR_OK;
    }
    const struct consul_row row =
        consul_row_begin(list->view, list->read->keys ? &instance->id : NULL);
    consul_write_service(list->view, instance);
    return consul_row_end(list->read, list->view, &row, NULL);
}

/* Unless a client has registered something under its ID. */
static enum err write_server(struct node_list *list, const struct member *member)
{
    const struct registry_instance server = catalog_member_as_instance(member);
    struct registry_instance other;
    enum err err = registry_instance_on(list->view->txn, member->node, server.id, &other);
    return err == ERR_NOT_FOUND ? write_node_service(list, &server, REGISTRY_PASSING) : err;
}

static void write_no_node(const struct consul_read *read, struct json_out *out)
{
    if (read->keys) {
        json_out_null(out);
        return;
    }
    json_out_object(out);
    json_out_key(out, "Node");
    json_out_null(out);
    json_out_key(out, "Services");
    json_out_null(out);
    json_out_object_end(out);
}

static void write_node_begin(const struct consul_read *read, struct consul_view *view,
                             const struct member *member)
{
    json_out_object(view->out);
    json_out_key(view->out, "Node");
    consul_write_node(view, member);
    json_out_key(view->out, "Services");
    if (read->keys) {
        json_out_object(view->out);
    } else {
        json_out_array(view->out);
    }
}

static enum err render_node(struct consul_read *read, struct consul_view *view)
{
    struct node_list list = {.read = read, .view = view};
    struct member member;
    enum err err = external_node_any_find(view->txn, read->ask.rest, &member);
    if (err == ERR_NOT_FOUND || (err == ERR_OK && !consul_shows_node(read, &member))) {
        write_no_node(read, view->out);
        return ERR_OK;
    }
    if (err != ERR_OK) {
        return err;
    }
    if (consul_begins(read)) {
        write_node_begin(read, view, &member);
        err = registry_is_outside(member.node) ? ERR_OK : write_server(&list, &member);
    }
    if (err == ERR_OK) {
        err = registry_node_instances(view->txn, member.node, write_node_service, &list);
    }
    if (err != ERR_OK) {
        return err;
    }
    if (read->keys) {
        json_out_object_end(view->out);
    } else {
        json_out_array_end(view->out);
    }
    json_out_object_end(view->out);
    return ERR_OK;
}

/* keyed: services as a map by id, else as a list. */
static void ask_node(const struct web_ask *ask, bool keyed)
{
    if (consul_refuse_name(ask, "node name")) {
        return;
    }
    struct consul_read *read = consul_services_read_new(ask);
    if (consul_choose(read, &CONSUL_ROW_SERVICE, 0)) {
        read->keys = keyed;
        read->render = render_node;
        consul_read_scans(read, TABLE_INDEXES);
        consul_start_on_all(read, true);
    }
}

void consul_catalog_node(const struct web_ask *ask)
{
    ask_node(ask, true);
}

void consul_catalog_node_services(const struct web_ask *ask)
{
    ask_node(ask, false);
}
