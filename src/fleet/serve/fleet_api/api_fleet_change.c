/* Implements the API endpoints that change the fleet's desired state.
 *
 *   POST   deploy                  a service file; ?artifact=HASH, ?force, ?dry-run
 *   POST   services/NAME/scale     {"count": N | "auto"}
 *   POST   services/NAME/rollback  {"release": N}, or no body
 *   POST   services/NAME/run       {"args": [TEXT, ...]}, or no body
 *   POST   services/NAME/stop, start, restart, promote
 *   DELETE services/NAME
 *   PUT, DELETE nodes/NODE/drain */
#include "alert_rules/rule.h"
#include "api/api_look.h"
#include "artifact/artifact.h"
#include "artifact_sync/artifact_sync.h"
#include "catalog/catalog.h"
#include "fleet/fleet_rollback.h"
#include "fleet_api/api_fleet.h"
#include "level/level.h"
#include "manifest/manifest_network.h"
#include "manifest/manifest_show.h"
#include "secret_manager/secret_manager.h"
#include "service_file/doc_manifest.h"
#include "text/text.h"
#include "web/web_json.h"
#include "web/web_owner.h"
#include "zoneinfo/zoneinfo.h"

/* How long a rollback waits to confirm that its release's files exist. A rollback is urgent, so
 * after this time it proceeds without confirmation. */
#define FILES_PATIENCE CLK_S(10)

enum {
    /* the parsed form of a service file, in which each string takes a hundred bytes more */
    SERVICE_TREE_MAX = 32 * 1024 * 1024,
    ORDER_BYTES_MAX = MANIFEST_NAME_MAX + FLEET_ARGUMENTS_MAX + 32
};

/* State of one write to the fleet. Allocated by web_op_new. */
struct fleet_write {
    struct web_write write; /* must be the first member */
    struct bytes name;
    /* JSON field for the number in the result, such as "release"; NULL to omit it */
    const char *made;
    uint32_t before; /* for a deploy: the newest release before the write */
};

static void answer_fleet_write(struct web_write *write, const struct node_result *result)
{
    const struct fleet_write *self = CONTAINER_OF(write, struct fleet_write, write);
    const struct web_ask ask = {.frontend = write->op.frontend, .http = write->op.request};
    struct json_out out;
    web_object_begin(&ask, &out);
    json_out_field_u64(&out, "index", result->index);
    json_out_field_bytes(&out, "service", self->name);
    if (self->made != NULL) {
        json_out_field_u64(&out, self->made, result->verdict.value);
        json_out_field_bool(&out, "new", result->verdict.value != self->before);
    }
    web_answer_object(&ask, &out);
}

/* ---- deploy ---------------------------------------------------------------------------------- */

/* State of one deploy request. Allocated by web_op_new. */
struct fleet_deploy {
    struct api_look look; /* must be the first member, because it begins with struct web_op */
    bool dry;
    enum admit_who admitted;
    struct artifact_hash artifact;
    struct fleet_release release;
    struct manifest manifest;
    uint32_t newest;
    bool was_listed; /* the newest release registers its instances in the service registry */
};

/* Validates a log or metric query from a service file at deploy time. Otherwise the leader would
 * hit the error later, when no user is watching. */
static enum err check_service_query(const char *key, struct bytes query, struct arena *arena,
                                    struct err_note *note)
{
    static const char VARIABLE[] = "$release";
    enum ql_dialect dialect = QL_DIALECT_LOGQL;
    uint8_t *copy = arena_dup(arena, query);
    if (copy == NULL || query.len == 0) {
        return copy != NULL ? ERR_OK : ERR_FULL;
    }
    for (uint8_t *at = NULL; (at = memmem(copy, query.len, VARIABLE, strlen(VARIABLE))) != NULL;) {
        memset(at, '1', strlen(VARIABLE));
    }
    enum err err = rule_detect_dialect(bytes_of(copy, query.len), &dialect, note);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "%s", key);
    }
    return ERR_OK;
}

static bool is_listed(const struct manifest *manifest)
{
    return !manifest->job.given && manifest->listen != MANIFEST_LISTEN_NONE;
}

static bool is_newest_listed(const struct fleet_deploy *self, struct table_txn *txn)
{
    struct fleet_row row;
    struct manifest before;
    const char *reason = NULL;
    struct arena arena;
    manifest_arena_init(&arena);
    const bool listed =
        fleet_get_row(txn, FLEET_RELEASE, self->manifest.name, self->newest, &row) == ERR_OK &&
        manifest_load(row.release.manifest, &arena, &before, &reason) == ERR_OK &&
        is_listed(&before);
    arena_done(&arena);
    return listed;
}

/* Sets the manifest, as a row and as a struct. Only those stay in the request's arena, which is too
 * small for the tree of a large file. */
static enum err parse_service_file(struct fleet_deploy *self, struct err_note *note)
{
    struct http_request *http = self->look.ask.http;
    struct bytes row = {NULL, 0};
    struct arena tree;
    const char *reason = NULL;
    arena_init(&tree, MANIFEST_CHUNK_BYTES, SERVICE_TREE_MAX);
    enum err err = doc_manifest(http->body, &tree, &row, &self->manifest, note);
    if (err == ERR_OK) {
        err = zoneinfo_resolve(&self->manifest, &row, &tree, note);
    }
    self->release.manifest = bytes_of(err == ERR_OK ? arena_dup(http->arena, row) : NULL, row.len);
    arena_done(&tree);
    TRY(err);
    return self->release.manifest.data != NULL
               ? manifest_load(self->release.manifest, http->arena, &self->manifest, &reason)
               : ERR_FULL;
}

/* Each list of ports has its own limit in the schema, but a container's limit covers them all. */
static enum err check_port_count(const struct manifest *m, struct err_note *note)
{
    bool(*is_named)[UINT16_MAX + 1] = mem_alloc_array(2, sizeof(*is_named)); /* TCP and UDP */
    size_t count = m->ports.count + (m->port != 0);
    is_named[0][m->port] = true;
    for (uint32_t i = 0; i < m->expose.count + m->publish.count; i++) {
        const struct shape_item *item =
            i < m->expose.count ? &m->expose.at[i] : &m->publish.at[i - m->expose.count];
        struct manifest_port port;
        if (manifest_port_read(item->name, &port) && !is_named[port.is_udp][port.number]) {
            is_named[port.is_udp][port.number] = true;
            count++;
        }
    }
    mem_free(is_named);
    return count <= MANIFEST_CONTAINER_PORTS_MAX
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "port, ports, expose and publish name %zu ports, and the limit of a "
                              "container is %d: remove some",
                              count, MANIFEST_CONTAINER_PORTS_MAX);
}

static enum err read_service_file(struct api_look *look, struct table_txn *txn)
{
    struct fleet_deploy *self = CONTAINER_OF(look, struct fleet_deploy, look);
    struct http_request *http = look->ask.http;
    struct fleet_row row;
    TRY(parse_service_file(self, &look->note));
    const struct manifest *m = &self->manifest;
    TRY(check_port_count(m, &look->note));
    TRY(check_service_query("scale.on.query", m->scale.on.query, http->arena, &look->note));
    TRY(check_service_query("rollout.fail.query", m->rollout.fail.query, http->arena, &look->note));
    if (!self->dry && self->manifest.dir.len > 0 && self->release.artifact.len == 0) {
        return err_note_set(&look->note, ERR_BAD_INPUT,
                            "the service file sets \"dir\": upload the directory first, and pass "
                            "its hash as ?artifact=HASH");
    }
    if (!self->dry && manifest_is_container(m) && m->image_blobs.count < 2) {
        return err_note_set(&look->note, ERR_BAD_INPUT,
                            "nodes do not pull or build images: use flotilla deploy, or upload the "
                            "image's configuration and layers as artifacts, and list their hashes "
                            "in \"image_blobs\"");
    }
    enum err err = fleet_get_row(txn, FLEET_SERVICE, self->manifest.name, 0, &row);
    self->newest = row.service.last_release;
    self->was_listed = err == ERR_OK && is_newest_listed(self, txn);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return secret_manager_pin(txn, http->arena, &self->release, &look->note);
}

static void answer_dry_run(const struct fleet_deploy *self)
{
    const struct web_ask *ask = &self->look.ask;
    struct json_out out;
    web_object_begin(ask, &out);
    json_out_field_bytes(&out, "service", self->manifest.name);
    json_out_key(&out, "file");
    out.err = manifest_show(&self->manifest, &out);
    web_answer_object(ask, &out);
}

static enum err find_registered(void *context, struct table_txn *txn)
{
    const struct fleet_deploy *self = context;
    struct registry_service service;
    return registry_service_get(txn, self->manifest.name, &service);
}

/* Checks that the caller may deploy under this service name, and returns true after sending an
 * error response. The ACL rule fleet = "write" includes write access to the services that the fleet
 * runs. It does not override a rule that denies the service, and does not cover a service that
 * others have registered. */
static bool refuse_service_name(struct fleet_deploy *self)
{
    const struct web_ask *ask = &self->look.ask;
    const struct manifest *m = &self->manifest;
    if (!web_asks(ask) || !is_listed(m)) {
        return false;
    }
    const struct access_holder *who = web_caller(ask->http);
    const bool needs_rule =
        who == NULL || access_denies(who, ACCESS_SERVICE, m->name) ||
        (!self->was_listed && node_peek(ask->frontend->web->edge, CATALOG_GROUP, find_registered,
                                        self) != ERR_NOT_FOUND);
    return needs_rule && web_refuse_access(ask, ACCESS_SERVICE, ACCESS_WRITE, m->name);
}

static void propose_release(struct api_look *look)
{
    struct fleet_deploy *self = CONTAINER_OF(look, struct fleet_deploy, look);
    const struct web_ask *ask = &look->ask;
    if (look->err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, look->err, "%s",
                   look->note.text[0] != '\0' ? look->note.text : err_text(look->err));
        return;
    }
    if (node_level(ask->frontend->web->node) < LEVEL_SECOND) {
        web_refuse(ask->frontend, ask->http, ERR_UNSUPPORTED, WEB_NOT_YET);
        return;
    }
    const uint32_t level = node_level(ask->frontend->web->node);
    char key[MANIFEST_KEY_MAX];
    if (fleet_deploy_kind(self->release.manifest) == FLEET_CMD_DEPLOY_FOURTH &&
        shape_check_level(&MANIFEST_SHAPE, self->release.manifest, level, &look->note) != ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_UNSUPPORTED, "%s", look->note.text);
        return;
    }
    if (manifest_newer_key(self->release.manifest, level, key)) {
        web_refuse(ask->frontend, ask->http, ERR_UNSUPPORTED, "\"%s\": " WEB_NOT_YET, key);
        return;
    }
    if (!web_may_bring_services(ask)) {
        web_refuse_status(ask->frontend, ask->http, 403, "may_not_deploy",
                          "a token is not enough for a cluster's first deployment: " WEB_AS_OWNER);
        return;
    }
    if (refuse_service_name(self)) {
        return;
    }
    if (self->dry) {
        answer_dry_run(self);
        return;
    }
    struct fleet_write *write = web_op_new(ask->frontend, ask->http, sizeof(*write));
    if (write != NULL) {
        struct buf body;
        buf_init(&body, API_FLEET_DEPLOY_BYTES_MAX);
        write->write.done = answer_fleet_write;
        write->write.refused = api_fleet_reject;
        write->name = self->manifest.name;
        write->made = "release";
        write->before = self->newest;
        enum err err = admit_encode(self->admitted, &body);
        if (err == ERR_OK) {
            err = fleet_deploy_encode(&self->release, web_flag(ask, "force"), &body);
        }
        web_write_start(&write->write, err, fleet_deploy_kind(self->release.manifest),
                        buf_bytes(&body));
        buf_done(&body);
    }
}

void api_fleet_deploy(const struct web_ask *ask)
{
    struct fleet_deploy *self = web_op_new(ask->frontend, ask->http, sizeof(*self));
    struct bytes name;
    if (self == NULL) {
        return;
    }
    if (web_param(ask, "artifact", &name)) {
        self->release.artifact = bytes_of(self->artifact.bytes, sizeof(self->artifact.bytes));
        if (!artifact_name_parse(name, &self->artifact)) {
            web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                       "artifact must be a SHA-256, as 64 lower-case hexadecimal digits");
            return;
        }
    }
    self->dry = web_flag(ask, "dry-run");
    self->admitted = web_admitted_as(ask);
    self->look.ask = *ask;
    self->look.consistency = NODE_CONSISTENT;
    self->look.work = read_service_file;
    self->look.answer = propose_release;
    self->look.lasts = true;
    api_look_start(&self->look);
}

/* ---- service actions (scale, stop, rollback and others) -------------------------------------- */

static const struct fleet_word {
    const char *word;
    enum fleet_operation verb;
    const char *field; /* the request body's field that holds the argument */
    const char *made;
} FLEET_WORDS[] = {
    {"", FLEET_REMOVE, NULL, NULL},         {"scale", FLEET_PIN, "count", NULL},
    {"stop", FLEET_STOP, NULL, NULL},       {"rollback", FLEET_ROLLBACK, "release", "release"},
    {"start", FLEET_START, NULL, NULL},     {"restart", FLEET_RESTART, NULL, NULL},
    {"promote", FLEET_PROMOTE, NULL, NULL}, {"run", FLEET_RUN_JOB, "args", "run"},
};

struct fleet_order {
    enum fleet_operation verb;
    struct bytes name;
    uint32_t number;
    struct bytes arguments; /* of a job run, as in struct fleet_row */
    const char *made;
};

static void propose_fleet_order(const struct web_ask *ask, const struct fleet_order *order)
{
    const bool has_arguments = order->arguments.len > 0;
    if (has_arguments && node_level(ask->frontend->web->node) < LEVEL_THIRD) {
        web_refuse(ask->frontend, ask->http, ERR_UNSUPPORTED, WEB_NOT_YET);
        return;
    }
    const uint16_t kind = has_arguments ? fleet_run_kind(order->arguments) : FLEET_CMD_ORDER;
    if (kind == FLEET_CMD_RUN_LARGE && node_level(ask->frontend->web->node) < LEVEL_FOURTH) {
        web_refuse(ask->frontend, ask->http, ERR_UNSUPPORTED,
                   "arguments of more than %d bytes: " WEB_NOT_YET, FLEET_TEXT_MAX);
        return;
    }
    struct fleet_write *write = web_op_new(ask->frontend, ask->http, sizeof(*write));
    if (write != NULL) {
        struct buf body;
        buf_init(&body, ORDER_BYTES_MAX);
        write->write.done = answer_fleet_write;
        write->write.refused = api_fleet_reject;
        write->name = order->name;
        write->made = order->made;
        enum err err = has_arguments
                           ? fleet_run_encode(order->name, order->arguments, &body)
                           : fleet_operation_encode(order->verb, order->name, order->number, &body);
        web_write_start(&write->write, err, kind, buf_bytes(&body));
        buf_done(&body);
    }
}

/* State of a rollback request while the cluster is searched for its release's files. Allocated by
 * web_op_new. */
struct fleet_rollback {
    struct web_op op; /* must be the first member */
    struct web_ask ask;
    struct fleet_order order;
    uint32_t release;
    struct artifact_hash files[ARTIFACT_SYNC_LIST_MAX];
    size_t unchecked; /* number of `files` that have not been searched for yet */
    struct artifact_sync_put put;
    struct loop_timer patience;
};

/* Finds the target release of a rollback and the hashes of its files. Returns ERR_NOT_FOUND if
 * there is nothing to check: the rollback needs only files that are already in use, or it will be
 * rejected anyway. */
static enum err find_rollbacks_files(void *context, struct table_txn *txn)
{
    struct fleet_rollback *self = context;
    struct fleet_row row;
    TRY(fleet_find_rollback_target(txn, self->order.name, self->order.number, &row));
    if (row.release.phase != FLEET_RETIRED) {
        return ERR_NOT_FOUND;
    }
    self->release = row.number;
    self->unchecked = artifact_sync_list_hashes(&row.release, self->files);
    return ERR_OK;
}

/* Starts searching the cluster for the next artifact. Returns false if no search has started. */
static bool search_next_file(struct fleet_rollback *self)
{
    const struct fleet_api *api = api_context(&self->ask);
    struct err_note note = {{0}};
    if (self->unchecked == 0) {
        return false;
    }
    const struct artifact_sync_upload_info offer = {.hash = self->files[--self->unchecked]};
    if (artifact_sync_put_start(api->artifacts, self->ask.frontend->web->edge, &offer, &self->put,
                                &note) != ERR_OK) {
        return false;
    }
    artifact_sync_put_end(&self->put);
    return true;
}

/* Proposes the rollback unless it is certain that no node has the release's files. One copy is
 * enough, even if a disk is full or a voter is unreachable. */
static void on_rollbacks_files(struct artifact_sync_put *put, enum err err, const char *text)
{
    (void)text;
    struct fleet_rollback *self = CONTAINER_OF(put, struct fleet_rollback, put);
    if (err != ERR_NOT_FOUND && search_next_file(self)) {
        return;
    }
    loop_timer_cancel(self->op.frontend->web->loop, &self->patience);
    web_op_end(&self->op);
    if (err == ERR_NOT_FOUND) {
        web_refuse(self->op.frontend, self->op.request, ERR_CONFLICT,
                   "no node has the files of release %u, so nothing was changed: deploy its "
                   "directory or image again",
                   self->release);
    } else {
        propose_fleet_order(&self->ask, &self->order);
    }
}

static void on_rollbacks_patience(struct loop_timer *timer)
{
    struct fleet_rollback *self = CONTAINER_OF(timer, struct fleet_rollback, patience);
    artifact_sync_put_cancel(&self->put);
    self->unchecked = 0;
    on_rollbacks_files(&self->put, ERR_TIMEOUT, "");
}

static void cancel_fleet_rollback(struct web_op *op)
{
    struct fleet_rollback *self = CONTAINER_OF(op, struct fleet_rollback, op);
    loop_timer_cancel(op->frontend->web->loop, &self->patience);
    artifact_sync_put_cancel(&self->put);
}

static void begin_fleet_rollback(const struct web_ask *ask, const struct fleet_order *order)
{
    struct web *web = ask->frontend->web;
    struct fleet_rollback *self = web_op_new(ask->frontend, ask->http, sizeof(*self));
    if (self == NULL) {
        return;
    }
    self->ask = *ask;
    self->order = *order;
    self->put.done = on_rollbacks_files;
    if (node_peek(web->edge, 0, find_rollbacks_files, self) != ERR_OK || !search_next_file(self)) {
        propose_fleet_order(ask, order);
        return;
    }
    self->op.cancel = cancel_fleet_rollback;
    web_op_begin(&self->op);
    loop_timer_after(web->loop, &self->patience, FILES_PATIENCE, on_rollbacks_patience);
}

/* Converts the JSON list `args`, which may be NULL, to the arguments of a job run. */
static enum err parse_run_arguments(const json_t *args, struct buf *to, struct err_note *note)
{
    struct writer w = writer_of(to);
    bool is_text = args == NULL || json_is_array(args);
    for (size_t i = 0; is_text && i < json_array_size(args); i++) {
        const json_t *item = json_array_get(args, i);
        const struct bytes text = json_is_string(item) ? web_json_text(item) : BYTES_LITERAL("\0");
        is_text = bytes_find(text, 0) == text.len;
        write_raw(&w, text);
        write_u8(&w, 0);
    }
    if (!is_text) {
        return err_note_set(note, ERR_BAD_INPUT, "\"args\" must be a list of strings without NUL");
    }
    if (w.err != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the arguments exceed the limit of %d bytes in total: pass "
                            "larger input through the key/value store or a queue",
                            FLEET_ARGUMENTS_MAX);
    }
    return ERR_OK;
}

/* The order's arguments are stored in `arguments`. */
static enum err parse_fleet_order(const struct fleet_word *word, struct bytes body,
                                  struct buf *arguments, struct fleet_order *order,
                                  struct err_note *note)
{
    json_t *root = NULL;
    const json_t *value = NULL;
    const struct web_field field = {word->field, WEB_ANY, &value};
    enum err err =
        web_json_parse(text_trim(body).len > 0 ? body : BYTES_LITERAL("{}"), &root, note);
    if (err == ERR_OK) {
        err = web_json_fields_only(root, &field, word->field != NULL ? 1 : 0, note);
    }
    if (err == ERR_OK && word->verb == FLEET_RUN_JOB) {
        err = parse_run_arguments(value, arguments, note);
        order->arguments = buf_bytes(arguments);
    }
    const bool pins = word->verb == FLEET_PIN;
    const bool unpins = pins && json_is_string(value) && bytes_eq_str(web_json_text(value), "auto");
    const json_int_t number = json_integer_value(value);
    const bool fits = json_is_integer(value) ? number >= 0 && number <= UINT32_MAX
                                             : unpins || (value == NULL && !pins);
    if (err == ERR_OK && !fits && word->verb != FLEET_RUN_JOB) {
        err = err_note_set(note, ERR_BAD_INPUT, "\"%s\" must be a whole number%s", word->field,
                           pins ? ", or \"auto\"" : "");
    }
    json_decref(root);
    order->verb = unpins ? FLEET_UNPIN : word->verb;
    order->number = (uint32_t)number;
    return err;
}

void api_fleet_order(const struct web_ask *ask, struct bytes name, struct bytes word)
{
    const struct fleet_word *found = NULL;
    for (size_t i = 0; i < COUNT_OF(FLEET_WORDS); i++) {
        found = bytes_eq_str(word, FLEET_WORDS[i].word) ? &FLEET_WORDS[i] : found;
    }
    if (found == NULL || manifest_name_fault(name) != NULL) {
        web_refuse_path(ask->frontend, ask->http);
        return;
    }
    if ((found->verb == FLEET_REMOVE) != (ask->http->method == HTTP1_METHOD_DELETE)) {
        web_refuse_method(ask->frontend, ask->http, word.len > 0 ? "POST" : "GET,HEAD,DELETE");
        return;
    }
    struct err_note note = {{0}};
    struct fleet_order order = {.name = name, .made = found->made};
    struct buf arguments;
    buf_init(&arguments, FLEET_ARGUMENTS_MAX);
    enum err err = parse_fleet_order(found, ask->http->body, &arguments, &order, &note);
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, "%s", note.text);
    } else if (order.verb != FLEET_ROLLBACK) {
        propose_fleet_order(ask, &order);
    } else if (!ask->caught_up) {
        web_catch_up(ask); /* the rollback's target depends on the newest releases */
    } else {
        begin_fleet_rollback(ask, &order);
    }
    buf_done(&arguments);
}

void api_fleet_node(const struct web_ask *ask)
{
    struct bytes rest = ask->rest;
    uint64_t node = 0;
    if (text_parse_u64(api_fleet_element(&rest), &node) != ERR_OK || node > UINT32_MAX ||
        !bytes_eq_str(rest, "drain")) {
        web_refuse_path(ask->frontend, ask->http);
        return;
    }
    struct web_write *write = web_op_new(ask->frontend, ask->http, sizeof(*write));
    if (write != NULL) {
        struct buf body;
        buf_init(&body, ORDER_BYTES_MAX);
        write->done = web_answer_index;
        write->refused = api_fleet_reject;
        enum err err =
            fleet_drain_encode((uint32_t)node, ask->http->method == HTTP1_METHOD_PUT, &body);
        web_write_start(write, err, FLEET_CMD_DRAIN, buf_bytes(&body));
        buf_done(&body);
    }
}
