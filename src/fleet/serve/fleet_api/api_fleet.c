/* Implements the API endpoints that read the fleet's state. Each read can block with `?index` and
 * `?wait`.
 *
 *   GET services                   the state of each service; `?instances` adds its instances
 *   GET services/NAME              one service with its releases, instances and job runs
 *   GET services/NAME/releases/N   one release with its service file
 *   GET services/NAME/runs/N       one job run with its tasks
 *   GET nodes                      each node's capacity, and how much of it is allocated
 *   GET volumes                    each volume with its node and services
 *
 * The waiting happens on the edge thread. The response, which may have thousands of rows, is
 * written on a worker thread. */
#include "fleet_api/api_fleet.h"

#include "api/api_look.h"
#include "text/text.h"
#include "token_cache/token_cache.h"

#include <limits.h>
#include <stdlib.h>

/* State of one fleet read that is rendered on a worker thread. Allocated by web_op_new. */
struct fleet_look {
    struct api_look look; /* must be the first member, because it begins with struct web_op */
    api_fleet_show_fn *show;
    struct api_fleet_page page;
    struct json_out out;
    uint64_t index;
};

static enum err write_fleet_page(struct api_look *look, struct table_txn *txn)
{
    struct fleet_look *self = CONTAINER_OF(look, struct fleet_look, look);
    self->page.txn = txn;
    self->page.out = &self->out;
    enum err err = fleet_last_change_index(txn, &self->index);
    json_out_object(&self->out);
    json_out_field_u64(&self->out, "index", self->index);
    TRY(err);
    TRY(self->show(&self->page));
    json_out_object_end(&self->out);
    return ERR_OK;
}

static void answer_fleet_page(struct api_look *look)
{
    const struct fleet_look *self = CONTAINER_OF(look, struct fleet_look, look);
    const struct web_ask *ask = &look->ask;
    if (look->err == ERR_OK) {
        api_answer_at(ask, &self->out, self->index);
    } else if (look->err != ERR_NOT_FOUND) {
        web_refuse(ask->frontend, ask->http, look->err, NULL);
    } else {
        web_refuse(ask->frontend, ask->http, look->err, "%s: \"%.*s\"",
                   self->page.number > 0 ? "no such release or run" : API_FLEET_NO_SUCH_SERVICE,
                   BYTES_PRINT(ask->rest));
    }
}

struct bytes api_fleet_element(struct bytes *path)
{
    const struct bytes first = bytes_of(path->data, bytes_find(*path, '/'));
    *path = bytes_from(*path, first.len + (first.len < path->len ? 1 : 0));
    return first;
}

/* Parses the request path into `page` and returns the function that renders that page. Returns NULL
 * for an unknown path. */
static api_fleet_show_fn *find_fleet_page(const struct web_ask *ask, struct api_fleet_page *page)
{
    struct bytes rest = ask->rest;
    uint64_t number = 0;
    if (ask->route->handle == api_volumes) {
        return api_fleet_show_volumes;
    }
    if (ask->route->handle != api_fleet_service) {
        return ask->route->handle == api_fleet_nodes ? api_fleet_show_nodes
                                                     : api_fleet_show_services;
    }
    page->name = api_fleet_element(&rest);
    const struct bytes kind = api_fleet_element(&rest);
    if (page->name.len == ask->rest.len) {
        return api_fleet_show_service;
    }
    if (text_parse_u64(rest, &number) != ERR_OK || number == 0 || number > UINT32_MAX) {
        return NULL;
    }
    page->number = (uint32_t)number;
    if (web_param(ask, "against", &rest)) {
        if (text_parse_u64(rest, &number) != ERR_OK || number > UINT32_MAX) {
            return NULL;
        }
        page->against = (uint32_t)number;
    }
    return bytes_eq_str(kind, "releases") ? api_fleet_show_release
           : bytes_eq_str(kind, "runs")   ? api_fleet_show_run
                                          : NULL;
}

static void look_at_fleet(struct web_read *read, const struct node_snapshot *snapshot,
                          uint64_t index)
{
    const struct web_ask *ask = read->ask;
    struct fleet_look *self = web_op_new(ask->frontend, ask->http, sizeof(*self));
    (void)snapshot;
    (void)index;
    if (self != NULL) {
        self->show = find_fleet_page(ask, &self->page);
        self->page.usage = ((const struct fleet_api *)api_context(ask))->usage;
        self->page.instances = web_flag(ask, "instances");
        self->page.may_deploy = web_may_deploy(ask);
        web_json_begin(ask, &self->out);
        self->look.ask = *ask;
        /* the edge thread has already waited for the requested consistency */
        self->look.consistency = NODE_STALE;
        self->look.work = write_fleet_page;
        self->look.answer = answer_fleet_page;
        api_look_start(&self->look);
    }
}

static enum err index_of_fleet(struct web_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    (void)read;
    return fleet_last_change_index(txn, ret_index);
}

static bool concerns_fleet_page(struct web_read *read, const struct apply_change *change)
{
    struct bytes rest = read->ask->rest;
    struct fleet_row row;
    return rest.len == 0 || !fleet_key_decode(change->key, &row) ||
           bytes_eq(row.name, api_fleet_element(&rest));
}

static void read_fleet(const struct web_ask *ask)
{
    struct api_read *read = api_read_new(ask);
    if (read != NULL) {
        read->read.answer = look_at_fleet;
        read->read.index = index_of_fleet;
        read->read.topics[0] = (struct web_topic){
            .table = TABLE_FLEET, .prefix = true, .concerns = concerns_fleet_page};
        read->read.topic_count = 1;
        web_read_start(&read->read);
    }
}

void api_fleet_services(const struct web_ask *ask)
{
    read_fleet(ask);
}

void api_fleet_nodes(const struct web_ask *ask)
{
    read_fleet(ask);
}

void api_volumes(const struct web_ask *ask)
{
    read_fleet(ask);
}

void api_fleet_service(const struct web_ask *ask)
{
    struct api_fleet_page page = {.number = 0};
    struct bytes rest = ask->rest;
    const struct bytes name = api_fleet_element(&rest);
    const bool reads =
        ask->http->method == HTTP1_METHOD_GET || ask->http->method == HTTP1_METHOD_HEAD;
    if (name.len == 0 || (reads && find_fleet_page(ask, &page) == NULL)) {
        web_refuse_path(ask->frontend, ask->http);
    } else if (reads) {
        read_fleet(ask);
    } else {
        api_fleet_order(ask, name, rest);
    }
}

void api_fleet_key(const struct web_ask *ask)
{
    const struct node *node = ask->frontend->web->node;
    char directory[PATH_MAX] = "";
    struct err_note note = {"the data directory cannot be found"};
    enum err err = ERR_OK;
    if (!http_request_is_from_afar(ask->http)) {
        err = realpath(node_config(node)->data_dir, directory) == NULL
                  ? ERR_IO
                  : token_cache_key_make(node, &note);
    }
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, "%s", note.text);
        return;
    }
    struct json_out out;
    web_object_begin(ask, &out);
    json_out_field_str(&out, "directory", directory);
    web_answer_object(ask, &out);
}
