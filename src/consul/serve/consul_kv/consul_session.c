/* Handles Consul's /v1/session.
 *
 * Source: Consul's HTTP API, "Session". Status codes and error messages match Consul 1.7.3. */
#include "consul_kv/consul_session.h"
#include "text/text.h"

#include "consul_common/consul_state.h"
#include "consul_kv/consul_session_access_priv.h"
#include "json_in/json_in.h"
#include "level/level.h"
#include "lock/lock.h"
#include "process/process.h"
#include "setting/setting.h"

#include <inttypes.h>

#define RENEW_DEADLINE CLK_S(10)
#define DELAY_DEFAULT  CLK_S(15)

enum {
    LIST_BYTES_MAX = LOCK_CHECKS_MAX * (REGISTRY_CHECK_ID_MAX + 2),
    CREATE_MAX = LOCK_LISTS * LIST_BYTES_MAX + 2 * LOCK_NAME_MAX,
    END_MAX = 32,
    DELAY_SECONDS_BELOW = 1000 /* a LockDelay below this is in seconds, otherwise in nanoseconds */
};

/* ---- rows ------------------------------------------------------------------------------------ */

static void write_check_ids(struct json_out *out, const char *key, struct registry_list ids)
{
    struct bytes id;
    json_out_field_array(out, key);
    while (registry_tag_next(&ids, &id)) {
        json_out_bytes(out, id);
    }
    json_out_array_end(out);
}

static void write_service_checks(struct json_out *out, struct registry_list ids)
{
    struct bytes id;
    json_out_key(out, "ServiceChecks");
    if (ids.count == 0) {
        json_out_null(out);
        return;
    }
    json_out_array(out);
    while (registry_tag_next(&ids, &id)) {
        json_out_object(out);
        json_out_field_bytes(out, "ID", id);
        json_out_field_str(out, "Namespace", "");
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

static void write_session(struct json_out *out, const struct lock_session *session,
                          struct bytes node_name)
{
    char id[ACCESS_ID_TEXT];
    access_id_text(&session->id, id);
    json_out_object(out);
    json_out_field_str(out, "ID", id);
    json_out_field_bytes(out, "Name", session->name);
    json_out_field_bytes(out, "Node", node_name);
    json_out_field_u64(out, "LockDelay", session->delay_ns);
    json_out_field_str(out, "Behavior", session->deletes ? "delete" : "release");
    json_out_field_bytes(out, "TTL", session->ttl_text);
    write_check_ids(out, "NodeChecks", session->checks[LOCK_NODE_CHECKS]);
    write_service_checks(out, session->checks[LOCK_SERVICE_CHECKS]);
    if (session->checks[LOCK_CHECKS].count > 0) {
        write_check_ids(out, "Checks", session->checks[LOCK_CHECKS]);
    }
    json_out_field_u64(out, "CreateIndex", session->create_index);
    json_out_field_u64(out, "ModifyIndex", session->create_index);
    json_out_object_end(out);
}

/* Gets the name of the session's node. The name is empty if the node has just been removed. */
static enum err node_name_of(struct table_txn *txn, const struct lock_session *session,
                             struct bytes *ret_name)
{
    struct member member;
    enum err err = catalog_member(txn, session->node, &member);
    *ret_name = err == ERR_OK ? member.name : BYTES_LITERAL("");
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Parses the session ID in the request path. Returns true if the request was rejected. */
static bool parse_session_id_or_reject(const struct web_ask *request, struct access_id *ret_id)
{
    if (request->rest.len == 0) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "Missing session");
        return true;
    }
    if (request->rest.len != ACCESS_ID_TEXT - 1) {
        web_refuse_status(request->frontend, request->http, 500, "invalid_session",
                          CONSUL_NO_SESSION_ID);
        return true;
    }
    if (!access_id_parse(request->rest, ret_id)) {
        /* matches no session; Consul does not reject misplaced dashes */
        *ret_id = (struct access_id){{0}};
    }
    return false;
}

/* ---- sessions of deployed services ----------------------------------------------------------- */

struct session_use_check {
    const struct web_ask *request;
    struct access_id id;
};

static enum err check_session_use(void *context, struct table_txn *txn)
{
    const struct session_use_check *check = context;
    struct lock_session session;
    struct bytes node_name;
    TRY(lock_session_get(txn, &check->id, &session));
    TRY(node_name_of(txn, &session, &node_name));
    return consul_session_may_use(check->request, txn, &session, node_name);
}

enum err consul_session_check_use(const struct web_ask *request, struct bytes id)
{
    const struct access_holder *who = web_caller(request->http);
    struct session_use_check check = {.request = request};
    if (who == NULL || who->service.len == 0 || !access_id_parse(id, &check.id)) {
        return ERR_OK;
    }
    const enum err err = node_peek(request->frontend->web->edge, 0, check_session_use, &check);
    return err != ERR_NOT_FOUND ? err : request->caught_up ? ERR_OK : ERR_INCOMPLETE;
}

/* ---- info, node, list ------------------------------------------------------------------------ */

struct session_list_writer {
    struct consul_read *read;
    struct consul_view *view;
    bool omits_foreign; /* consul_session_may_list applies */
};

static enum err write_listed_session(void *context, const struct lock_session *session)
{
    const struct session_list_writer *list = context;
    struct bytes name;
    enum err err = node_name_of(list->view->txn, session, &name);
    const struct web_ask *request = &list->read->ask;
    if (err == ERR_OK && list->omits_foreign) {
        err = consul_session_may_list(request, list->view->txn, session, name);
    }
    if (err == ERR_OK && web_may(request, ACCESS_SESSION, ACCESS_READ, name)) {
        write_session(list->view->out, session, name);
    }
    TRY(err_ignore(err, ERR_DENIED));
    return list->view->out->err;
}

/* Writes the sessions that a request selects. Returns ERR_NOT_FOUND if the requested session or
 * node does not exist. */
typedef enum err select_fn(struct session_list_writer *list);

static enum err render_sessions(struct consul_read *read, struct consul_view *view,
                                select_fn *select)
{
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    enum err err =
        select(&(struct session_list_writer){read, view, consul_level(&read->ask) >= LEVEL_FIFTH});
    TRY(err_ignore(err, ERR_NOT_FOUND));
    json_out_array_end(view->out);
    return ERR_OK;
}

static enum err write_session_by_id(struct session_list_writer *list)
{
    struct access_id id;
    struct lock_session session;
    if (!access_id_parse(list->read->ask.rest, &id)) {
        return ERR_NOT_FOUND;
    }
    TRY(lock_session_get(list->view->txn, &id, &session));
    /* Services that share a lock read the session of its holder. */
    const struct access_holder *who = web_caller(list->read->ask.http);
    list->omits_foreign =
        who != NULL &&
        access_are_separated(who->member,
                             access_find_member(access_members_known_to(who), session.service));
    return write_listed_session(list, &session);
}

static enum err write_sessions_of_node(struct session_list_writer *list)
{
    struct member member;
    struct lock_row_key key;
    TRY(external_node_any_find(list->view->txn, list->read->ask.rest, &member));
    lock_check_binding_prefix(&key, member.node, bytes_of(NULL, 0));
    return lock_each_session(list->view->txn, lock_key_bytes(&key), write_listed_session, list);
}

static enum err write_all_sessions(struct session_list_writer *list)
{
    return lock_each_session(list->view->txn, LOCK_OF_SESSIONS, write_listed_session, list);
}

static enum err render_one_session(struct consul_read *read, struct consul_view *view)
{
    return render_sessions(read, view, write_session_by_id);
}

static enum err render_node_sessions(struct consul_read *read, struct consul_view *view)
{
    return render_sessions(read, view, write_sessions_of_node);
}

static enum err render_all_sessions(struct consul_read *read, struct consul_view *view)
{
    return render_sessions(read, view, write_all_sessions);
}

static enum err sessions_blocking_index(struct web_read *read, struct table_txn *txn,
                                        uint64_t *ret_index)
{
    (void)read;
    return lock_sessions_modify_index(txn, ret_index);
}

/* Creates a read of sessions. Returns NULL if the request was rejected. */
static struct consul_read *sessions_read_new(const struct web_ask *request)
{
    struct consul_read *read = consul_read_new(request);
    if (read != NULL) {
        read->read.index = sessions_blocking_index;
    }
    return read;
}

/* Handles /v1/session/info. A blocking query watches only its own session, so changes of other
 * sessions do not wake it. */
void consul_session_info(const struct web_ask *request)
{
    struct access_id id;
    struct consul_read *read =
        parse_session_id_or_reject(request, &id) ? NULL : sessions_read_new(request);
    struct lock_row_key *key =
        read != NULL ? arena_alloc(request->http->arena, sizeof(*key)) : NULL;
    if (key != NULL) {
        lock_session_row_key(key, lock_session_number(&id));
        read->render = render_one_session;
        consul_read_watch(read, TABLE_LOCKS, lock_key_bytes(key), false);
        consul_read_start(read);
    } else if (read != NULL) {
        web_refuse(request->frontend, request->http, ERR_FULL, NULL);
    }
}

static enum err node_sessions_blocking_index(struct web_read *web_read, struct table_txn *txn,
                                             uint64_t *ret_index)
{
    bool stays = false;
    TRY(consul_read_find_node(CONTAINER_OF(web_read, struct consul_read, read), txn, &stays));
    return !stays ? lock_sessions_modify_index(txn, ret_index) : ERR_OK;
}

static bool change_affects_node_sessions(struct web_read *web_read,
                                         const struct apply_change *change)
{
    uint32_t node = CONTAINER_OF(web_read, struct consul_read, read)->node;
    return node == 0 || change->more.len != sizeof(node) || get_u32(change->more.data) == node;
}

static void list_sessions(const struct web_ask *request, bool of_node)
{
    struct consul_read *read = sessions_read_new(request);
    if (read != NULL) {
        read->render = of_node ? render_node_sessions : render_all_sessions;
        consul_read_scans(read, TABLE_LOCKS);
        consul_read_watch(read, TABLE_LOCKS, LOCK_OF_SESSIONS, true);
        if (of_node) {
            read->read.index = node_sessions_blocking_index;
            read->read.topics[0].concerns = change_affects_node_sessions;
            consul_read_watch_node(read);
        }
        consul_read_start(read);
    }
}

void consul_session_node(const struct web_ask *request)
{
    if (!consul_refuse_name(request, "node name")) {
        list_sessions(request, true);
    }
}

void consul_session_list(const struct web_ask *request)
{
    list_sessions(request, false);
}

/* ---- create ---------------------------------------------------------------------------------- */

/* A session request that reads the state before it acts. Allocated by web_op_new. */
struct pending_session_request {
    struct web_read read; /* must be first: it starts with the web_op */
    struct web_ask request;
    struct access_id id;
    struct web_write write;
    /* The remaining fields are used only for renewals. */
    struct web_op wait;
    struct session_renewal_request renewal;
    uint64_t epoch; /* epoch of the lease manager (lease holder) that responded */
    bool is_ending;
    clk_ns deadline;
};

/* Allocates the state of a session request. Returns NULL if the request was rejected. */
static struct pending_session_request *session_op_new(const struct web_ask *request)
{
    struct pending_session_request *op =
        consul_refuse_scope(request) ? NULL
                                     : web_op_new(request->frontend, request->http, sizeof(*op));
    if (op != NULL) {
        op->request = *request;
        op->read.consistency = NODE_CONSISTENT;
        op->write.op = op->read.op;
        op->wait = op->read.op;
    }
    return op;
}

/* A decoded body of session/create. The slices borrow from its JSON tree and from `lists`. */
struct session_create_body {
    struct lock_session session;
    struct bytes node_name;
    struct bytes behavior;
    struct buf lists[LOCK_LISTS];
};

static enum err decode_check_ids(const json_t *array, struct registry_list *ids, struct buf *buffer,
                                 struct err_note *note)
{
    if (json_array_size(array) > LOCK_CHECKS_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "a session can have at most %d checks in each list", LOCK_CHECKS_MAX);
    }
    JSON_IN_FOREACH (item, array) {
        struct bytes id = json_is_string(item) ? web_json_text(item) : bytes_of(NULL, 0);
        if (json_is_object(item)) {
            TRY(web_json_fields(item, &(struct web_field){"id", WEB_STRING, &id}, 1, note));
            TRY(consul_check_body_scope(item, note));
        }
        const char *too_long = registry_check_id_length_fault(id.len, LEVEL_NEWEST);
        if (too_long != NULL) {
            return err_note_set(note, ERR_BAD_INPUT, "Request decode failed: %s", too_long);
        }
        if (!registry_id_ok(id, REGISTRY_CHECK_ID_MAX)) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "Request decode failed: a session's checks must be check IDs");
        }
        TRY(registry_tag_add(ids, id, buffer));
    }
    return ERR_OK;
}

/* Decodes a session's check lists. By default a session is bound to its node's serfHealth check.
 * Passing NodeChecks, or an empty Checks list, overrides that default. */
static enum err decode_session_checks(const json_t *const given[LOCK_LISTS],
                                      struct session_create_body *input, struct err_note *note)
{
    struct registry_list *checks = input->session.checks;
    struct bytes first = {NULL, 0};
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        TRY(decode_check_ids(given[i], &checks[i], &input->lists[i], note));
    }
    bool by_default = given[LOCK_NODE_CHECKS] == NULL &&
                      (given[LOCK_CHECKS] == NULL || checks[LOCK_CHECKS].count > 0);
    if (!by_default) {
        return ERR_OK;
    }
    struct registry_list old = checks[LOCK_CHECKS];
    if (old.count == 1 && registry_tag_next(&old, &first) && bytes_eq(first, LOCK_NODE_CHECK)) {
        checks[LOCK_CHECKS] = old;
    }
    return registry_tag_add(&checks[LOCK_NODE_CHECKS], LOCK_NODE_CHECK,
                            &input->lists[LOCK_NODE_CHECKS]);
}

static enum err decode_lock_delay(const json_t *value, uint64_t *ret_ns, struct err_note *note)
{
    uint64_t ms = 0;
    if (json_is_string(value) && text_parse_duration_ms(web_json_text(value), &ms) == ERR_OK) {
        *ret_ns = CLK_MS(ms);
        return ERR_OK;
    }
    double number = json_is_number(value) ? json_number_value(value) : -1;
    if (number < 0 || number >= (double)INT64_MAX) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "Request decode failed: LockDelay must be a duration such as \"15s\"");
    }
    *ret_ns = number < DELAY_SECONDS_BELOW ? CLK_S((uint64_t)number) : (uint64_t)number;
    return ERR_OK;
}

static enum err decode_session(const json_t *root, struct session_create_body *input,
                               struct err_note *note)
{
    const json_t *delay = NULL;
    const json_t *lists[LOCK_LISTS] = {NULL};
    const struct web_field fields[] = {
        {"name", WEB_STRING, &input->session.name},
        {"node", WEB_STRING, &input->node_name},
        {"ttl", WEB_STRING, &input->session.ttl_text},
        {"behavior", WEB_STRING, &input->behavior},
        {"lockdelay", WEB_ANY, &delay},
        {"checks", WEB_ARRAY, &lists[LOCK_CHECKS]},
        {"nodechecks", WEB_ARRAY, &lists[LOCK_NODE_CHECKS]},
        {"servicechecks", WEB_ARRAY, &lists[LOCK_SERVICE_CHECKS]},
    };
    /* Consul's Go client sends the body `null` when no options are set. */
    if (root != NULL && !json_is_null(root)) {
        TRY(web_json_fields(root, fields, COUNT_OF(fields), note));
        TRY(consul_check_body_scope(root, note));
    }
    if (input->session.name.len > LOCK_NAME_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "the session name exceeds %d bytes",
                            LOCK_NAME_MAX);
    }
    if (delay != NULL) {
        TRY(decode_lock_delay(delay, &input->session.delay_ns, note));
    }
    return decode_session_checks(lists, input, note);
}

/* In a snapshot an empty check list is null, which must not select the default check. */
enum err consul_session_encode_restore(const json_t *root, struct buf *to, struct err_note *note)
{
    struct session_create_body input = {.session = {.node = 1}};
    struct lock_session *session = &input.session;
    struct bytes id = {NULL, 0};
    json_t *exact = json_deep_copy(root);
    if (!json_is_array(json_object_get(exact, "NodeChecks"))) {
        (void)json_object_set_new(exact, "NodeChecks", json_array());
    }
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        buf_init(&input.lists[i], LIST_BYTES_MAX);
    }
    enum err err = web_json_fields(exact, &(struct web_field){"id", WEB_STRING, &id}, 1, note);
    if (err == ERR_OK) {
        err = decode_session(exact, &input, note);
    }
    session->deletes = bytes_eq_str(input.behavior, "delete");
    if (err == ERR_OK && session->ttl_text.len > 0) {
        err = text_parse_duration_ms(session->ttl_text, &session->ttl_ms);
    }
    if (err == ERR_OK && !access_id_parse(id, &session->id)) {
        err = ERR_BAD_INPUT;
    }
    if (err == ERR_OK) {
        err = lock_create_encode(session, to);
    }
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        buf_done(&input.lists[i]);
    }
    json_decref(exact);
    return err;
}

static enum err read_ttl_min(void *context, struct table_txn *txn)
{
    return setting_u64(txn, SETTING_SESSION_TTL_MIN_MS, context);
}

/* Validates and parses the session's Behavior and TTL. Here and below, ERR_REFUSED marks the errors
 * that Consul reports with status 500. */
static enum err parse_behavior_and_ttl(const struct web_ask *request,
                                       struct session_create_body *input, struct err_note *note)
{
    struct lock_session *session = &input->session;
    char least[TEXT_DURATION_MAX];
    uint64_t least_ms = 0;
    session->deletes = bytes_eq_str(input->behavior, "delete");
    if (!session->deletes && input->behavior.len > 0 && !bytes_eq_str(input->behavior, "release")) {
        return err_note_set(note, ERR_REFUSED, "Invalid Behavior setting '%.*s'",
                            BYTES_PRINT(input->behavior));
    }
    if (session->ttl_text.len == 0) {
        return ERR_OK;
    }
    if (session->ttl_text.len > LOCK_TTL_TEXT_MAX ||
        text_parse_duration_ms(session->ttl_text, &session->ttl_ms) != ERR_OK) {
        return err_note_set(note, ERR_REFUSED,
                            "Session TTL '%.*s' invalid: time: invalid duration %.*s",
                            BYTES_PRINT(session->ttl_text), BYTES_PRINT(session->ttl_text));
    }
    enum err err = node_peek(request->frontend->web->edge, 0, read_ttl_min, &least_ms);
    if (err != ERR_OK || session->ttl_ms == 0 ||
        (session->ttl_ms >= least_ms && session->ttl_ms <= LOCK_TTL_MAX_MS)) {
        return err;
    }
    text_duration(least_ms, least);
    return err_note_set(note, ERR_REFUSED,
                        "Invalid Session TTL '%" PRIu64 "', must be between [%s=24h0m0s]",
                        (uint64_t)CLK_MS(session->ttl_ms), least);
}

static enum err resolve_and_validate_session_node(struct table_txn *catalog,
                                                  struct session_create_body *input,
                                                  struct err_note *note)
{
    struct member member;
    struct lock_session_validity verdict = {.fault = LOCK_NO_NODE};
    if (input->node_name.len == 0) {
        return err_note_set(note, ERR_REFUSED, "Must provide Node");
    }
    enum err err = external_node_any_find(catalog, input->node_name, &member);
    if (err == ERR_OK) {
        input->session.node = member.node;
        err = lock_validate_session(catalog, &input->session, &verdict);
    }
    if ((err != ERR_OK && err != ERR_NOT_FOUND) || verdict.fault == LOCK_SESSION_VALID) {
        return err;
    }
    if (verdict.fault == LOCK_NO_NODE) {
        return err_note_set(note, ERR_REFUSED, "Missing node registration");
    }
    return verdict.fault == LOCK_NO_CHECK
               ? err_note_set(note, ERR_REFUSED, "Missing check '%.*s' registration",
                              BYTES_PRINT(verdict.check_id))
               : err_note_set(note, ERR_REFUSED, "Check '%.*s' is in critical state",
                              BYTES_PRINT(verdict.check_id));
}

static void on_session_created(struct web_write *write, const struct node_result *result)
{
    (void)result;
    struct pending_session_request *op = CONTAINER_OF(write, struct pending_session_request, write);
    char id[ACCESS_ID_TEXT];
    struct json_out out;
    access_id_text(&op->id, id);
    web_json_object_begin(&op->request, &out);
    json_out_field_str(&out, "ID", id);
    web_send_json_object(&op->request, &out);
}

static void propose_session(struct pending_session_request *op, struct lock_session *session)
{
    struct buf body;
    do {
        process_random(&op->id, sizeof(op->id));
    } while (lock_session_number(&op->id) == 0);
    session->id = op->id;
    const struct access_holder *who = web_caller(op->request.http);
    if (who != NULL && consul_level(&op->request) >= LEVEL_FIFTH) {
        session->has_creator = true;
        session->service = who->service;
    }
    buf_init(&body, CREATE_MAX);
    enum err err = lock_create_encode(session, &body);
    op->write.done = on_session_created;
    web_write_start(&op->write, err, LOCK_CMD_CREATE, buf_bytes(&body));
    buf_done(&body);
}

static void create_session(struct web_read *read, const struct node_snapshot *snapshot,
                           uint64_t index)
{
    (void)index;
    struct pending_session_request *op = CONTAINER_OF(read, struct pending_session_request, read);
    const struct web_ask *request = &op->request;
    struct session_create_body input = {.session = {.delay_ns = DELAY_DEFAULT},
                                        .node_name = consul_self_name(request)};
    struct err_note note = {0};
    json_t *root = NULL;
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        buf_init(&input.lists[i], LIST_BYTES_MAX);
    }
    enum err err =
        request->http->body.len > 0 ? web_json_parse(request->http->body, &root, &note) : ERR_OK;
    if (err == ERR_OK) {
        err = decode_session(root, &input, &note);
    }
    if (err != ERR_OK ||
        !web_refuse_access(request, ACCESS_SESSION, ACCESS_WRITE, input.node_name)) {
        if (err == ERR_OK) {
            err = parse_behavior_and_ttl(request, &input, &note);
        }
        if (err == ERR_OK) {
            err = resolve_and_validate_session_node(snapshot->txn, &input, &note);
        }
        if (err == ERR_OK) {
            propose_session(op, &input.session);
        } else {
            web_refuse(request->frontend, request->http, err, note.text[0] == '\0' ? NULL : "%s",
                       note.text);
        }
    }
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        buf_done(&input.lists[i]);
    }
    json_decref(root);
}

void consul_session_create(const struct web_ask *request)
{
    struct pending_session_request *op = web_refuse_data(request) ? NULL : session_op_new(request);
    if (op != NULL) {
        op->read.group = CATALOG_GROUP;
        op->read.answer = create_session;
        web_read_start(&op->read);
    }
}

/* ---- destroy and renew ----------------------------------------------------------------------- */

/* Looks up the session and checks that the caller may change it. Returns ERR_NOT_FOUND if the
 * session does not exist. After any other error the request has already been rejected. */
static enum err find_writable_session(struct pending_session_request *op, struct table_txn *txn,
                                      struct lock_session *ret_session, struct bytes *ret_node_name)
{
    enum err err = lock_session_get(txn, &op->id, ret_session);
    if (err == ERR_OK) {
        err = node_name_of(txn, ret_session, ret_node_name);
    }
    if (err == ERR_OK &&
        web_refuse_access(&op->request, ACCESS_SESSION, ACCESS_WRITE, *ret_node_name)) {
        return ERR_DENIED;
    }
    if (err == ERR_OK) {
        err = consul_session_may_use(&op->request, txn, ret_session, *ret_node_name);
    }
    if (err == ERR_DENIED) {
        web_refuse(op->request.frontend, op->request.http, ERR_DENIED, CONSUL_FOREIGN_SESSION);
        return ERR_DENIED;
    }
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        web_refuse(op->request.frontend, op->request.http, err, NULL);
    }
    return err;
}

static void propose_session_end(struct pending_session_request *op)
{
    struct buf body;
    buf_init(&body, END_MAX);
    enum err err = lock_end_encode(lock_session_number(&op->id), 0, &body);
    web_write_start(&op->write, err, LOCK_CMD_END, buf_bytes(&body));
    buf_done(&body);
}

/* Responds once all keys of the session are released; until then, proposes the end command
 * again. */
static void on_session_ended(struct web_write *write, const struct node_result *result)
{
    struct pending_session_request *op = CONTAINER_OF(write, struct pending_session_request, write);
    if (result->verdict.value == LOCK_UNFINISHED) {
        propose_session_end(op);
    } else {
        web_answer_text(&op->request, 200, "application/json", "true");
    }
}

static void destroy_session(struct web_read *read, const struct node_snapshot *snapshot,
                            uint64_t index)
{
    (void)index;
    struct pending_session_request *op = CONTAINER_OF(read, struct pending_session_request, read);
    struct lock_session session;
    struct bytes node_name;
    enum err err = find_writable_session(op, snapshot->txn, &session, &node_name);
    if (err == ERR_OK) {
        op->write.done = on_session_ended;
        propose_session_end(op);
    } else if (err == ERR_NOT_FOUND) {
        web_answer_text(&op->request, 200, "application/json", "true");
    }
}

void consul_session_destroy(const struct web_ask *request)
{
    struct access_id id;
    struct pending_session_request *op =
        parse_session_id_or_reject(request, &id) ? NULL : session_op_new(request);
    if (op != NULL) {
        op->id = id;
        op->read.answer = destroy_session;
        web_read_start(&op->read);
    }
}

static void on_renewal_response(struct session_renewal_request *renewal, uint64_t epoch,
                                bool is_ending)
{
    struct pending_session_request *op =
        CONTAINER_OF(renewal, struct pending_session_request, renewal);
    web_op_end(&op->wait);
    op->epoch = epoch;
    op->is_ending = is_ending;
    op->read.consistency = NODE_CONSISTENT;
    web_read_start(&op->read);
}

static void cancel_session_renewal(struct web_op *wait)
{
    lock_expiry_renew_cancel(&CONTAINER_OF(wait, struct pending_session_request, wait)->renewal);
}

static void send_renewal_to_expiry_node(struct pending_session_request *op, uint32_t manager)
{
    struct consul *consul = CONTAINER_OF(op->request.frontend, struct consul, frontend);
    if (loop_now(op->request.frontend->web->loop) > op->deadline) {
        web_refuse(op->request.frontend, op->request.http, ERR_NO_LEADER, NULL);
        return;
    }
    op->wait.cancel = cancel_session_renewal;
    web_op_begin(&op->wait);
    op->renewal.done = on_renewal_response;
    lock_expiry_renew_session(&consul->renewals, manager, lock_session_number(&op->id),
                              &op->renewal);
}

static void respond_with_renewed_session(const struct web_ask *request,
                                         const struct lock_session *session, struct bytes node_name)
{
    struct json_out out;
    web_json_begin(request, &out);
    json_out_array(&out);
    write_session(&out, session, node_name);
    json_out_array_end(&out);
    web_answer_json(request, &out, NULL, 0);
}

/* Advances a session renewal. The local state only determines which node (the lease manager)
 * receives the renewal; a consistent read decides the result (lock_expiry.h). */
static void renew_session(struct web_read *read, const struct node_snapshot *snapshot,
                          uint64_t index)
{
    (void)index;
    struct pending_session_request *op = CONTAINER_OF(read, struct pending_session_request, read);
    struct lock_session session;
    struct lock_session_lease_manager manager;
    struct bytes node_name;
    enum err err = lock_session_expiry_node_get(snapshot->txn, &manager);
    if (err != ERR_OK) {
        web_refuse(op->request.frontend, op->request.http, err, NULL);
        return;
    }
    err = find_writable_session(op, snapshot->txn, &session, &node_name);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return;
    }
    bool is_kept = op->epoch != 0 && op->epoch == manager.epoch;
    if (err == ERR_OK && session.ttl_ms > 0 && !is_kept) {
        send_renewal_to_expiry_node(op, manager.node);
    } else if (read->consistency == NODE_STALE) {
        read->consistency = NODE_CONSISTENT;
        web_read_start(read);
    } else if (err == ERR_OK && !op->is_ending) {
        respond_with_renewed_session(&op->request, &session, node_name);
    } else {
        web_refuse(op->request.frontend, op->request.http, ERR_NOT_FOUND,
                   "Session id '%.*s' not found", BYTES_PRINT(op->request.rest));
    }
}

void consul_session_renew(const struct web_ask *request)
{
    struct access_id id;
    struct pending_session_request *op =
        parse_session_id_or_reject(request, &id) ? NULL : session_op_new(request);
    if (op != NULL) {
        op->id = id;
        op->deadline = loop_now(request->frontend->web->loop) + RENEW_DEADLINE;
        op->read.consistency = NODE_STALE;
        op->read.answer = renew_session;
        web_read_start(&op->read);
    }
}
