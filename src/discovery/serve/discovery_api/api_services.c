/* The API door: services with their instances, for the CLI and the console. */
#include "catalog/catalog.h"
#include "discovery_api/discovery_api.h"
#include "http/http_query.h"
#include "text/text.h"
#include "web_registry/web_registry.h"

#include <stdio.h>

enum {
    SAYS_MAX = 160, /* bytes of what a check says, in a sentence */
    SENTENCE_MAX = 2 * SAYS_MAX + 160
};

struct service_rows {
    const struct web_ask *ask;
    struct json_out *out;
    struct table_txn *txn;
    bool in_detail;
};

static enum err write_check(void *context, const struct registry_check *check)
{
    const struct service_rows *rows = context;
    struct json_out *out = rows->out;
    json_out_object(out);
    json_out_field_bytes(out, "id", check->id);
    json_out_field_bytes(out, "name", check->name);
    json_out_field_str(out, "type", registry_check_type_name(check->type));
    json_out_field_str(out, "status", registry_status_name(check->status));
    json_out_field_bytes(out, "notes", check->notes);
    json_out_field_bytes(out, "output", check->output);
    json_out_field_u64(out, "owner", check->owner);
    json_out_object_end(out);
    return ERR_OK;
}

static void write_lists(struct json_out *out, const struct registry_instance *instance)
{
    json_out_key(out, "tags");
    json_out_array(out);
    struct registry_list list = instance->tags;
    struct bytes tag;
    while (registry_tag_next(&list, &tag)) {
        json_out_bytes(out, tag);
    }
    json_out_array_end(out);
    json_out_key(out, "meta");
    json_out_object(out);
    struct registry_pair pair;
    list = instance->meta;
    while (registry_pair_next(&list, &pair)) {
        json_out_key_bytes(out, pair.key);
        json_out_bytes(out, pair.value);
    }
    json_out_object_end(out);
}

/* An instance without an address of its own is reached at its node's. */
static enum err write_place(const struct service_rows *rows,
                            const struct registry_instance *instance)
{
    struct json_out *out = rows->out;
    struct member member;
    enum err err = catalog_member(rows->txn, instance->node, &member);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return err;
    }
    json_out_key(out, "node");
    json_out_bytes(out, err == ERR_OK ? member.name : bytes_of(NULL, 0));
    struct bytes address;
    err = catalog_address(rows->txn, instance, &address);
    if (err == ERR_OK) {
        json_out_field_bytes(out, "address", address);
        json_out_field_u64(out, "port", instance->port);
    }
    return err;
}

/* ---- why an instance is not served ----------------------------------------------------------- */

/* The first line, cut between two characters. */
static struct bytes beginning_of(struct bytes text)
{
    text = text_trim(text);
    size_t line = bytes_find(text, '\n');
    size_t len = line < SAYS_MAX ? line : SAYS_MAX;
    while (len > 0 && len < line && (text.data[len] & 0xc0u) == 0x80u) {
        len--;
    }
    return text_trim(bytes_of(text.data, len));
}

static enum err write_objection(void *context, const struct registry_check *check)
{
    const struct service_rows *rows = context;
    const struct bytes says = beginning_of(check->output);
    const struct bytes name = beginning_of(check->name);
    char text[SENTENCE_MAX];
    if (check->status == REGISTRY_PASSING) {
        return ERR_OK;
    }
    if (registry_is_maintenance(check->id) || bytes_eq(check->id, REGISTRY_NODE_MAINTENANCE)) {
        (void)snprintf(text, sizeof(text), "%s is in maintenance mode: %.*s",
                       check->instance_id.len > 0 ? "The instance" : "The node",
                       BYTES_PRINT(beginning_of(check->notes)));
    } else if (catalog_is_remark(check, CATALOG_FLAPPING)) {
        (void)snprintf(text, sizeof(text), "The instance is flapping. %.*s", BYTES_PRINT(says));
    } else if (catalog_is_remark(check, CATALOG_EJECTED) ||
               catalog_is_remark(check, CATALOG_DEPLOYMENT)) {
        (void)snprintf(text, sizeof(text), "%.*s", BYTES_PRINT(says));
    } else if (check->type == REGISTRY_CHECK_NONE && bytes_eq_str(name, "Eureka")) {
        (void)snprintf(text, sizeof(text), "The instance reports status %.*s", BYTES_PRINT(says));
    } else if (check->status == REGISTRY_WARNING) {
        (void)snprintf(
            text, sizeof(text),
            "Check \"%.*s\" is in warning state, which affects only the gateway and ?passing%s%.*s",
            BYTES_PRINT(name), says.len > 0 ? ": " : "", BYTES_PRINT(says));
    } else {
        (void)snprintf(text, sizeof(text), "Check \"%.*s\" %s%.*s", BYTES_PRINT(name),
                       says.len > 0 ? "is failing: " : "is not passing", BYTES_PRINT(says));
    }
    json_out_str(rows->out, text);
    return ERR_OK;
}

static enum err write_verdict(struct service_rows *rows, const struct registry_instance *instance,
                              enum registry_status status)
{
    struct json_out *out = rows->out;
    struct catalog_state state;
    enum err err = catalog_state_of(rows->txn, instance, &state);
    if (err != ERR_OK) {
        return err;
    }
    json_out_field_str(out, "state", registry_state_name(state.state));
    json_out_field_bool(out, "kept", state.kept);
    json_out_field_bool(out, "served", status == REGISTRY_PASSING && state.state == REGISTRY_UP);
    json_out_key(out, "why_not");
    json_out_array(out);
    if (status != REGISTRY_PASSING) {
        err = registry_instance_checks(rows->txn, instance, write_objection, rows);
    } else if (state.state != REGISTRY_UP) {
        json_out_str(out, "The node is unreachable and no check confirms that the instance is "
                          "healthy; the gateway still tries the instance");
    }
    json_out_array_end(out);
    return err;
}

/* ---- instances ------------------------------------------------------------------------------- */

static enum err begin_instance(const struct service_rows *rows,
                               const struct registry_instance *instance,
                               enum registry_status status)
{
    json_out_object(rows->out);
    json_out_field_bytes(rows->out, "id", instance->id);
    json_out_field_str(rows->out, "status", registry_status_name(status));
    return write_place(rows, instance);
}

static enum err write_registration(const struct service_rows *rows,
                                   const struct registry_instance *instance)
{
    struct json_out *out = rows->out;
    struct catalog_where where = {.source = CATALOG_STRONG};
    enum err err = catalog_where_get(rows->txn, instance->node, instance->id, &where);
    json_out_field_str(out, "protocol", registry_origin_name(instance->origin));
    json_out_field_str(
        out, "mode", registry_mode_name(where.source == CATALOG_SOFT ? REGISTRY_AP : REGISTRY_CP));
    if (rows->in_detail) {
        json_out_field_bytes(out, "who", instance->who);
    }
    return err;
}

static enum err write_lists_and_checks(struct service_rows *rows,
                                       const struct registry_instance *instance)
{
    write_lists(rows->out, instance);
    json_out_key(rows->out, "checks");
    json_out_array(rows->out);
    enum err err = registry_instance_checks(rows->txn, instance, write_check, rows);
    json_out_array_end(rows->out);
    return err;
}

struct merging {
    struct service_rows *rows;
    struct registry_instance before; /* the registration that was visited last */
};

/* True if `older` was left by an earlier process at the address of `newer`. One Dubbo process has a
 * znode of each layout, and one session may own several. */
static bool is_left_behind(const struct registry_instance *older,
                           const struct registry_instance *newer)
{
    if (older->origin != newer->origin || older->origin == REGISTRY_ORIGIN_CONSUL) {
        return false;
    }
    return older->origin != REGISTRY_ORIGIN_ZOOKEEPER ||
           (older->id.data[0] == newer->id.data[0] && !bytes_eq(older->who, newer->who));
}

/* The registrations come by protocol, the newest first. Skips those with rows of their own. */
static enum err write_double(void *context, const struct registry_instance *instance,
                             enum registry_status status)
{
    struct merging *m = context;
    const struct catalog_ask query = {.audience = CATALOG_FOR_OPERATORS};
    struct registry_instance merged = *instance;
    struct catalog_where where;
    bool has_own_row = false;
    TRY(catalog_apply_view(m->rows->txn, &query, &merged, &has_own_row));
    TRY(catalog_where_get(m->rows->txn, instance->node, instance->id, &where));
    bool is_ghost = !where.is_deployed && is_left_behind(instance, &m->before);
    m->before = *instance;
    if (has_own_row) {
        return ERR_OK;
    }
    enum err err = begin_instance(m->rows, instance, status);
    err = err == ERR_OK ? write_lists_and_checks(m->rows, instance) : err;
    err = err == ERR_OK ? write_registration(m->rows, instance) : err;
    json_out_field_bool(m->rows->out, "ghost", is_ghost);
    err = err == ERR_OK ? write_verdict(m->rows, instance, status) : err;
    json_out_object_end(m->rows->out);
    return err;
}

static enum err write_instance(void *context, const struct registry_instance *instance,
                               enum registry_status status)
{
    struct service_rows *rows = context;
    struct json_out *out = rows->out;
    enum err err = begin_instance(rows, instance, status);
    if (err != ERR_OK) {
        return err;
    }
    err = write_lists_and_checks(rows, instance);
    err = err == ERR_OK ? write_registration(rows, instance) : err;
    if (err == ERR_OK && rows->in_detail) {
        struct merging merging = {.rows = rows};
        err = write_verdict(rows, instance, status);
        json_out_key(out, "doubles");
        json_out_array(out);
        err = err == ERR_OK ? catalog_doubles(rows->txn, instance, write_double, &merging) : err;
        json_out_array_end(out);
    }
    json_out_object_end(out);
    return err;
}

/* ---- services -------------------------------------------------------------------------------- */

/* Up to the beginning of its instances. */
static enum err write_service_head(const struct service_rows *rows,
                                   const struct registry_service *service)
{
    enum registry_mode mode = REGISTRY_MODE_NONE;
    enum err err = registry_mode_get(rows->txn, service->name, &mode);
    json_out_field_bytes(rows->out, "name", service->name);
    json_out_field_u64(rows->out, "modify_index", service->modify_index);
    json_out_field_str(rows->out, "mode",
                       mode == REGISTRY_MODE_NONE ? "default" : registry_mode_name(mode));
    json_out_key(rows->out, "instances");
    json_out_array(rows->out);
    return err;
}

/* Begins the answer's object, with what its header says of it. */
static void write_answer_head(const struct api_read *read, struct json_out *out,
                              const struct node_snapshot *snapshot, uint64_t index)
{
    char text[DISCOVERY_CONSISTENCY_MAX];
    json_out_object(out);
    json_out_field_u64(out, "index", index);
    json_out_field_bytes(
        out, "consistency",
        discovery_consistency(read->ask.frontend->web->edge, snapshot, read->service, text));
}

static enum err write_service(void *context, const struct registry_service *service)
{
    struct service_rows *rows = context;
    struct json_out *out = rows->out;
    const struct catalog_ask ask = {
        .service = service->key,
        .visit = write_instance,
        .context = rows,
        .audience = CATALOG_FOR_OPERATORS,
    };
    if (!web_may(rows->ask, ACCESS_SERVICE, ACCESS_READ, service->name)) {
        return ERR_OK;
    }
    json_out_object(out);
    enum err err = write_service_head(rows, service);
    err = err == ERR_OK ? catalog_instances(rows->txn, &ask) : err;
    json_out_array_end(out);
    json_out_object_end(out);
    return err;
}

static enum err render(struct api_read *read, struct json_out *out,
                       const struct node_snapshot *snapshot, uint64_t index)
{
    struct service_rows rows = {
        .ask = &read->ask,
        .out = out,
        .txn = snapshot->txn,
    };
    if (!read->begun) {
        read->begun = true;
        write_answer_head(read, out, snapshot, index);
        json_out_key(out, "services");
        json_out_array(out);
    }
    enum err err = registry_services(snapshot->txn, write_service, &rows);
    if (err == ERR_OK) {
        json_out_array_end(out);
        json_out_object_end(out);
    }
    return err;
}

/* Everything that the answer shows. */
static enum err index_of(struct web_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    (void)read;
    uint64_t services = 0;
    uint64_t checks = 0;
    uint64_t members = 0;
    enum err err = registry_index_of_all_services(txn, &services);
    if (err == ERR_OK) {
        err = registry_index_of_checks(txn, &checks);
    }
    if (err == ERR_OK) {
        err = member_index(txn, &members);
    }
    if (err == ERR_OK) {
        uint64_t newest = services > checks ? services : checks;
        *ret_index = newest > members ? newest : members;
    }
    return err;
}

static void answer_catalog(struct web_read *web_read, const struct node_snapshot *snapshot,
                           uint64_t index)
{
    struct api_read *read = CONTAINER_OF(web_read, struct api_read, read);
    web_tell_consistency(&read->ask, snapshot, read->service);
    api_read_answer(web_read, snapshot, index);
}

/* in_parts: the table whose rows may be too many for one turn. NULL: refused. */
static struct api_read *read_of_catalog(const struct web_ask *ask, enum table_id in_parts)
{
    struct api_read *read = api_read_new(ask);
    if (read != NULL) {
        read->read.group = CATALOG_GROUP;
        read->read.falls_back = !http_query_has(ask->http->query, "consistent");
        web_stream_scans(&read->stream, ask->http->arena, in_parts);
        read->read.index = index_of;
        read->read.answer = answer_catalog;
        read->read.topics[0] = (struct web_topic){.table = TABLE_INSTANCES, .prefix = true};
        read->read.topics[1] = (struct web_topic){.table = TABLE_CHECKS, .prefix = true};
        read->read.topics[2] = (struct web_topic){.table = TABLE_MEMBERS, .prefix = true};
        read->read.topic_count = 3;
    }
    return read;
}

void api_services(const struct web_ask *ask)
{
    struct api_read *read = read_of_catalog(ask, TABLE_SERVICES);
    if (read != NULL) {
        read->render = render;
        api_read_start(read);
    }
}

/* One that has a mode is there without instances, too. */
static enum err render_service(struct api_read *read, struct json_out *out,
                               const struct node_snapshot *snapshot, uint64_t index)
{
    struct service_rows rows = {&read->ask, out, snapshot->txn, true};
    const struct catalog_ask ask = {.service = read->service,
                                    .visit = write_instance,
                                    .context = &rows,
                                    .audience = CATALOG_FOR_OPERATORS};
    enum err err = ERR_OK;
    if (!read->begun) {
        struct registry_service service = {.name = read->service};
        enum registry_mode mode = REGISTRY_MODE_NONE;
        read->begun = true;
        err = registry_mode_get(snapshot->txn, read->service, &mode);
        err = err == ERR_OK ? registry_service_get(snapshot->txn, read->service, &service) : err;
        if (err != ERR_OK && (err != ERR_NOT_FOUND || mode == REGISTRY_MODE_NONE)) {
            return err;
        }
        write_answer_head(read, out, snapshot, index);
        err = write_service_head(&rows, &service);
    }
    err = err == ERR_OK ? catalog_instances(snapshot->txn, &ask) : err;
    if (err == ERR_OK) {
        json_out_array_end(out);
        json_out_object_end(out);
    }
    return err;
}

/* It waits as the list does: the state of nodes is no part of a service's own index. */
void api_service_read(const struct web_ask *ask, struct bytes name)
{
    struct api_read *read = read_of_catalog(ask, TABLE_INSTANCES);
    if (read != NULL) {
        read->render = render_service;
        read->service = name;
        api_read_start(read);
    }
}
