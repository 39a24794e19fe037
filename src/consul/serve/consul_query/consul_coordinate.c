/* Handles Consul's /v1/coordinate. Source: Consul's HTTP API, "Coordinates". */
#include "consul_query/consul_query.h"
#include "coordinate_controller/coordinate_controller.h"
#include "text/real.h"

enum {
    /* Measured coordinates change constantly. As in Consul, blocking queries are notified at this
     * interval. */
    NOTIFY_INTERVAL_MS = 15000
};

/* Writes a number of seconds at full precision, because microseconds are significant. */
static void write_seconds(struct json_out *out, double value)
{
    char text[REAL_TEXT_MAX];
    json_out_raw(out, real_format(value, text));
}

static void write_coordinate(struct json_out *out, const struct coordinate *c)
{
    json_out_field_object(out, "Coord");
    json_out_field_array(out, "Vec");
    for (size_t i = 0; i < COORDINATE_DIMENSIONS; i++) {
        write_seconds(out, c->at[i]);
    }
    json_out_array_end(out);
    json_out_key(out, "Error");
    write_seconds(out, c->error);
    json_out_key(out, "Adjustment");
    write_seconds(out, c->adjustment);
    json_out_key(out, "Height");
    write_seconds(out, c->height);
    json_out_object_end(out);
}

void consul_write_own_coordinate(const struct web_ask *request, struct json_out *out)
{
    struct coordinate own = COORDINATE_ORIGIN;
    (void)coordinate_controller_get(request->frontend->web->edge, consul_self(request), &own);
    write_coordinate(out, &own);
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct coordinate_list_writer {
    struct consul_read *read;
    struct json_out *out;
};

/* Writes a node's coordinate. Returns ERR_NOT_FOUND if the node has no coordinate that the caller
 * may see. */
static enum err write_node_coordinate(const struct coordinate_list_writer *listing,
                                      const struct member *member)
{
    const struct web_ask *request = &listing->read->ask;
    struct bytes segment = {NULL, 0};
    struct coordinate c;
    if ((web_param(request, "segment", &segment) && segment.len > 0) ||
        !consul_shows_node(listing->read, member) ||
        !coordinate_controller_get(request->frontend->web->edge, member->node, &c)) {
        return ERR_NOT_FOUND;
    }
    json_out_object(listing->out);
    json_out_field_bytes(listing->out, "Node", member->name);
    json_out_field_str(listing->out, "Segment", "");
    write_coordinate(listing->out, &c);
    json_out_object_end(listing->out);
    return ERR_OK;
}

static enum err write_listed_coordinate(void *context, const struct member *member)
{
    (void)write_node_coordinate(context, member);
    return ERR_OK;
}

static enum err render_coordinates(struct consul_read *read, struct consul_view *view)
{
    struct coordinate_list_writer listing = {read, view->out};
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    TRY(external_node_any_each(view->txn, write_listed_coordinate, &listing));
    json_out_array_end(view->out);
    return ERR_OK;
}

static enum err render_one_coordinate(struct consul_read *read, struct consul_view *view)
{
    const struct coordinate_list_writer listing = {read, view->out};
    struct member member;
    enum err err = external_node_any_find(view->txn, read->ask.rest, &member);
    json_out_array(view->out);
    if (err == ERR_OK) {
        err = write_node_coordinate(&listing, &member);
    }
    json_out_array_end(view->out);
    return err;
}

/* Computes the blocking-query index from Raft log positions, so that it never decreases because of
 * a clock or a different node. Coordinates that members measure are not in the log and do not raise
 * the index. */
static enum err coordinates_blocking_index(struct web_read *read, struct table_txn *txn,
                                           uint64_t *ret_index)
{
    (void)read;
    uint64_t of_members = 0;
    enum err err = apply_area_index(txn, APPLY_AREA_COORDINATES, ret_index);
    if (err == ERR_OK) {
        err = member_index(txn, &of_members);
    }
    *ret_index = of_members > *ret_index ? of_members : *ret_index;
    return err;
}

static enum err node_coordinate_blocking_index(struct web_read *web_read, struct table_txn *txn,
                                               uint64_t *ret_index)
{
    bool stays = false;
    TRY(consul_read_find_node(CONTAINER_OF(web_read, struct consul_read, read), txn, &stays));
    return !stays ? coordinates_blocking_index(web_read, txn, ret_index) : ERR_OK;
}

static void start_coordinate_read(struct consul_read *read)
{
    read->read.falls_back = !http_query_has(read->ask.http->query, "consistent");
    read->read.wait_ms =
        read->read.wait_ms < NOTIFY_INTERVAL_MS ? read->read.wait_ms : NOTIFY_INTERVAL_MS;
    consul_read_watch(read, TABLE_COORDINATES, bytes_of(NULL, 0), true);
    read->read.topics[0].concerns = consul_is_of_found_node;
    consul_read_watch_node(read);
    consul_read_start(read);
}

void consul_coordinate_nodes(const struct web_ask *request)
{
    struct consul_read *read = consul_read_new(request);
    if (read != NULL) {
        read->render = render_coordinates;
        read->read.index = coordinates_blocking_index;
        consul_read_scans(read, TABLE_NODES);
        start_coordinate_read(read);
    }
}

void consul_coordinate_node(const struct web_ask *request)
{
    if (consul_refuse_name(request, "node name") ||
        web_refuse_access(request, ACCESS_NODE, ACCESS_READ, request->rest)) {
        return;
    }
    struct consul_read *read = consul_read_new(request);
    if (read != NULL) {
        read->render = render_one_coordinate;
        read->read.index = node_coordinate_blocking_index;
        read->missing = "no coordinate for node ";
        start_coordinate_read(read);
    }
}

static enum err render_datacenter_coordinates(struct consul_read *read, struct consul_view *view)
{
    struct coordinate_list_writer listing = {read, view->out};
    json_out_array(view->out);
    json_out_object(view->out);
    json_out_field_str(view->out, "Datacenter", view->cfg->datacenter);
    json_out_field_str(view->out, "AreaID", "wan");
    json_out_field_array(view->out, "Coordinates");
    enum err err = member_each(view->txn, write_listed_coordinate, &listing);
    json_out_array_end(view->out);
    json_out_object_end(view->out);
    json_out_array_end(view->out);
    return err;
}

void consul_coordinate_datacenters(const struct web_ask *request)
{
    struct consul_read *read = consul_agent_read_new(request);
    if (read != NULL) {
        read->render = render_datacenter_coordinates;
        consul_read_start(read);
    }
}

/* ---- update ---------------------------------------------------------------------------------- */

/* A coordinate update in progress. Allocated by web_op_new. */
struct coordinate_update {
    struct web_read read; /* must be first: it starts with the web_op */
    struct web_write write;
    struct web_ask request;
    struct bytes node; /* the node's name, in the request's arena */
    struct coordinate at;
};

static enum err decode_coordinate(const json_t *object, struct coordinate *c, struct err_note *note)
{
    const json_t *vector = NULL;
    const json_t *given[3] = {NULL};
    const struct web_field fields[] = {{"vec", WEB_ARRAY, &vector},
                                       {"error", WEB_ANY, &given[0]},
                                       {"adjustment", WEB_ANY, &given[1]},
                                       {"height", WEB_ANY, &given[2]}};
    double *const numbers[3] = {&c->error, &c->adjustment, &c->height};
    enum err err = object == NULL ? ERR_OK : web_json_fields(object, fields, 4, note);
    TRY(err);
    if (json_array_size(vector) != COORDINATE_DIMENSIONS) {
        return err_note_set(note, ERR_REFUSED, "incompatible coordinate");
    }
    bool are_numbers = true;
    for (size_t i = 0; i < COORDINATE_DIMENSIONS; i++) {
        are_numbers = are_numbers && json_is_number(json_array_get(vector, i));
        c->at[i] = json_number_value(json_array_get(vector, i));
    }
    for (size_t i = 0; i < 3; i++) {
        are_numbers = are_numbers && (given[i] == NULL || json_is_number(given[i]));
        *numbers[i] = json_number_value(given[i]);
    }
    return are_numbers && coordinate_is_valid(c)
               ? ERR_OK
               : err_note_set(
                     note, ERR_BAD_INPUT,
                     "invalid coordinate: values must be in seconds and less than one day");
}

static enum err decode_coordinate_update(struct coordinate_update *update, struct err_note *note)
{
    json_t *root = NULL;
    const json_t *coord = NULL;
    struct bytes segment = {NULL, 0};
    const struct web_field fields[] = {{"node", WEB_STRING, &update->node},
                                       {"segment", WEB_STRING, &segment},
                                       {"coord", WEB_OBJECT, &coord}};
    enum err err = web_json_parse(update->request.http->body, &root, note);
    if (err == ERR_OK) {
        err = web_json_fields(root, fields, 3, note);
    }
    if (err == ERR_OK) {
        err = consul_check_body_scope(root, note);
    }
    if (err == ERR_OK) {
        err = decode_coordinate(coord, &update->at, note);
    }
    if (err == ERR_OK && (segment.len > 0 || update->node.len > EXTERNAL_NODE_NAME_MAX)) {
        err = err_note_set(note, ERR_BAD_INPUT,
                           "Node must be a node name, and segments are not supported");
    }
    update->node.data = err == ERR_OK ? arena_dup(update->request.http->arena, update->node) : NULL;
    json_decref(root);
    if (err == ERR_OK && update->node.data == NULL) {
        return err_note_set(note, ERR_FULL, "the request needs too much memory");
    }
    return err;
}

static void on_coordinate_put(struct web_write *write, const struct node_result *result)
{
    (void)result;
    web_answer_text(&CONTAINER_OF(write, struct coordinate_update, write)->request, 200, NULL, "");
}

/* Proposes the coordinate update. As in Consul, an update for a node that no longer exists succeeds
 * without effect. */
static void propose_coordinate(struct web_read *read, const struct node_snapshot *snapshot,
                               uint64_t index)
{
    (void)index;
    struct coordinate_update *update = CONTAINER_OF(read, struct coordinate_update, read);
    struct member member;
    struct buf body;
    enum err err = external_node_any_find(snapshot->txn, update->node, &member);
    if (err == ERR_NOT_FOUND) {
        on_coordinate_put(&update->write, NULL);
        return;
    }
    buf_init(&body, 2 * COORDINATE_BYTES);
    if (err == ERR_OK) {
        err = coordinate_put_encode(member.node, &update->at, &body);
    }
    web_write_start(&update->write, err, COORDINATE_CMD_PUT, buf_bytes(&body));
    buf_done(&body);
}

void consul_coordinate_update(const struct web_ask *request)
{
    struct err_note note = {{0}};
    struct coordinate_update *update =
        consul_refuse_scope(request) || web_refuse_data(request)
            ? NULL
            : web_op_new(request->frontend, request->http, sizeof(*update));
    if (update == NULL) {
        return;
    }
    update->request = *request;
    enum err err = decode_coordinate_update(update, &note);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s", note.text);
    } else if (!web_refuse_access(request, ACCESS_NODE, ACCESS_WRITE, update->node)) {
        update->write.op = update->read.op;
        update->write.done = on_coordinate_put;
        update->read.consistency = NODE_CONSISTENT;
        update->read.answer = propose_coordinate;
        web_read_start(&update->read);
    }
}
