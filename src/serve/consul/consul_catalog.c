/* The Consul door: reads of /v1/catalog. */
#include "consul/consul_rows.h"

enum {
    SERVICE_TAGS_MAX = 4096 /* different tags of one service in /catalog/services */
};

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
    enum err err = outside_any_each(view->txn, write_node_row, &list);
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

/* The tags of one service, each once. */
struct service_tags {
    struct consul_read *read;
    struct consul_view *view;
    struct bytes *tags; /* SERVICE_TAGS_MAX */
    size_t count;
    bool is_there; /* an instance fits */
};

static enum err collect_tags(void *context, const struct registry_instance *instance,
                             enum registry_status status)
{
    (void)status;
    struct service_tags *all = context;
    struct registry_list tags = instance->tags;
    struct bytes tag;
    bool fits = false;
    enum err err = consul_instance_fits(all->read, all->view, instance, &fits);
    all->is_there = all->is_there || fits;
    while (fits && registry_tag_next(&tags, &tag)) {
        size_t n = 0;
        while (n < all->count && !bytes_eq(all->tags[n], tag)) {
            n++;
        }
        if (n == all->count && all->count < SERVICE_TAGS_MAX) {
            all->tags[all->count++] = tag;
        }
    }
    return err;
}

static void write_tags_of(const struct service_tags *all, struct bytes name)
{
    if (all->is_there) {
        json_out_key_bytes(all->view->out, name);
        json_out_array(all->view->out);
        for (size_t i = 0; i < all->count; i++) {
            json_out_bytes(all->view->out, all->tags[i]);
        }
        json_out_array_end(all->view->out);
    }
}

static enum err collect_server(void *context, const struct member *member)
{
    const struct registry_instance instance = catalog_member_as_instance(member);
    return collect_tags(context, &instance, REGISTRY_PASSING);
}

static enum err write_service_tags(void *context, const struct registry_service *service)
{
    struct service_tags *all = context;
    const struct catalog_ask ask = {
        .service = service->key,
        .visit = collect_tags,
        .context = all,
    };
    if (!consul_shows_service(all->read, service->name)) {
        return ERR_OK;
    }
    all->count = 0;
    all->is_there = false;
    enum err err = catalog_instances(all->view->txn, &ask);
    if (err == ERR_OK && !bytes_eq_str(service->key, "consul")) {
        write_tags_of(all, service->name);
    }
    return err;
}

static enum err render_services(struct consul_read *read, struct consul_view *view)
{
    if (read->scratch == NULL) {
        read->scratch = arena_alloc(view->arena, SERVICE_TAGS_MAX * sizeof(*read->scratch));
    }
    struct service_tags all = {.read = read, .view = view, .tags = read->scratch};
    enum err err = read->scratch == NULL ? ERR_FULL : ERR_OK;
    if (err == ERR_OK && consul_begins(read)) {
        json_out_object(view->out);
        if (consul_shows_service(read, BYTES_LITERAL("consul"))) {
            all.is_there = !consul_is_choosy(read);
            err = member_each(view->txn, collect_server, &all);
            write_tags_of(&all, BYTES_LITERAL("consul"));
        }
    }
    err = err == ERR_OK ? registry_services(view->txn, write_service_tags, &all) : err;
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
        consul_read_scans(read, TABLE_SERVICES);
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
    enum err err = outside_any_find(view->txn, read->ask.rest, &member);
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
