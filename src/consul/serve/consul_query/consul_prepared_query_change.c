/* Creates, updates and deletes Consul prepared queries. In this file, ERR_REFUSED marks the errors
 * that Consul reports with status 500. */
#include "consul_query/consul_query.h"
#include "process/process.h"
#include "query_controller/query_controller.h"
#include "token_cache/token_cache.h"

/* A change of a prepared query, in progress. Allocated by web_op_new. */
struct prepared_query_write_request {
    struct web_read read; /* must be first: it starts with the web_op */
    struct web_write write;
    struct web_ask request;
    struct access_id id;
    uint16_t kind;
};

/* A decoded request body. The slices borrow from its JSON tree and from the buffers in
 * `buffers`. */
struct query_request_body {
    struct prepared_query query;
    struct bytes id;
    struct bytes session;
    struct bytes token;
    struct bytes type;
    struct bytes sameness;
    const json_t *targets;
    const json_t *lists[PREPARED_QUERY_LISTS];
    struct buf buffers[PREPARED_QUERY_LISTS];
};

#define FIELDS(object, fields, note)                                                               \
    ((object) == NULL ? ERR_OK : web_json_fields(object, fields, COUNT_OF(fields), note))

static enum err decode_query_service(const json_t *object, struct query_request_body *input,
                                     struct err_note *note)
{
    struct prepared_query *query = &input->query;
    const json_t *failover = NULL;
    const struct web_field of_service[] = {
        {"service", WEB_STRING, &query->service},
        {"failover", WEB_OBJECT, &failover},
        {"onlypassing", WEB_BOOL, &query->only_passing},
        {"ignorecheckids", WEB_ARRAY, &input->lists[PREPARED_QUERY_IGNORED]},
        {"near", WEB_STRING, &query->near},
        {"tags", WEB_ARRAY, &input->lists[PREPARED_QUERY_TAGS]},
        {"nodemeta", WEB_OBJECT, &input->lists[PREPARED_QUERY_NODE_META]},
        {"servicemeta", WEB_OBJECT, &input->lists[PREPARED_QUERY_SERVICE_META]},
        {"connect", WEB_BOOL, &query->connect},
        {"samenessgroup", WEB_STRING, &input->sameness},
        {"peer", WEB_STRING, &input->sameness},
    };
    const json_t *nearest = NULL;
    const struct web_field as_given[] = {{"nearestn", WEB_ANY, &nearest}};
    const struct web_field of_failover[] = {
        {"nearestn", WEB_COUNT, &query->nearest_datacenters},
        {"datacenters", WEB_ARRAY, &input->lists[PREPARED_QUERY_DATACENTERS]},
        {"targets", WEB_ARRAY, &input->targets},
    };
    TRY(FIELDS(object, of_service, note));
    TRY(consul_check_body_scope(object, note));
    TRY(FIELDS(failover, as_given, note));
    if (json_integer_value(nearest) < 0) {
        return err_note_set(note, ERR_REFUSED,
                            "Invalid prepared query: Bad NearestN '%lld', must be >= 0",
                            (long long)json_integer_value(nearest));
    }
    TRY(FIELDS(failover, of_failover, note));
    if (input->sameness.len > 0 || json_array_size(input->targets) > 0) {

        return err_note_set(
            note, ERR_BAD_INPUT,
            "cluster peering is not supported: remove Peer, SamenessGroup and Targets");
    }
    return ERR_OK;
}

static enum err decode_query_list(struct query_request_body *input, size_t which,
                                  struct err_note *note)
{
    /* jansson cannot iterate over a const object */
    json_t *given = (json_t *)(uintptr_t)input->lists[which];
    struct registry_list *list = &input->query.lists[which];
    const char *key = NULL;
    json_t *item = NULL;
    bool are_texts = true;
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(given) && are_texts && err == ERR_OK; i++) {
        item = json_array_get(given, i);
        are_texts = json_is_string(item);
        err = are_texts ? registry_tag_add(list, web_json_text(item), &input->buffers[which]) : err;
    }
    json_object_foreach(given, key, item)
    {
        are_texts = are_texts && json_is_string(item);
        if (are_texts && err == ERR_OK) {
            const struct registry_pair pair = {bytes_of_str(key), web_json_text(item)};
            err = registry_pair_add(list, &pair, &input->buffers[which]);
        }
    }
    return are_texts ? err
                     : err_note_set(note, ERR_BAD_INPUT,
                                    "Request decode failed: the lists and metadata of a query must "
                                    "contain only strings");
}

static enum err decode_query(const json_t *root, struct query_request_body *input,
                             struct err_note *note)
{
    struct prepared_query *query = &input->query;
    const json_t *service = NULL;
    const json_t *template = NULL;
    const json_t *dns = NULL;
    const struct web_field of_query[] = {
        {"id", WEB_STRING, &input->id},
        {"name", WEB_STRING, &query->name},
        {"session", WEB_STRING, &input->session},
        {"token", WEB_STRING, &input->token},
        {"service", WEB_OBJECT, &service},
        {"template", WEB_OBJECT, &template},
        {"dns", WEB_OBJECT, &dns},
    };
    const struct web_field of_template[] = {
        {"type", WEB_STRING, &input->type},
        {"regexp", WEB_STRING, &query->expression},
        {"removeemptytags", WEB_BOOL, &query->removes_empty_tags},
    };
    const struct web_field of_dns[] = {{"ttl", WEB_STRING, &query->ttl}};
    enum err err = FIELDS(root, of_query, note);
    if (err == ERR_OK) {
        err = FIELDS(template, of_template, note);
    }
    if (err == ERR_OK) {
        err = FIELDS(dns, of_dns, note);
    }
    if (err == ERR_OK) {
        err = decode_query_service(service, input, note);
    }
    for (size_t i = 0; i < PREPARED_QUERY_LISTS && err == ERR_OK; i++) {
        err = decode_query_list(input, i, note);
    }
    query->is_template = input->type.len > 0;
    query->has_session = input->session.len > 0;
    return err;
}

enum err consul_query_encode_restore(const json_t *root, struct buf *to, struct err_note *note)
{
    struct query_request_body input = {.query = {.has_token = false}};
    struct prepared_query *query = &input.query;
    for (size_t i = 0; i < PREPARED_QUERY_LISTS; i++) {
        buf_init(&input.buffers[i], PREPARED_QUERY_BODY_MAX);
    }
    enum err err = decode_query(root, &input, note);
    query->has_token = input.token.len > 0;
    if (query->has_token) {
        token_cache_hash_secret(input.token, query->token);
    }
    bool has_ids = access_id_parse(input.id, &query->id) &&
                   (!query->has_session || access_id_parse(input.session, &query->session));
    if (err == ERR_OK) {
        err = has_ids ? prepared_query_put_encode(query, to) : ERR_BAD_INPUT;
    }
    for (size_t i = 0; i < PREPARED_QUERY_LISTS; i++) {
        buf_done(&input.buffers[i]);
    }
    return err;
}

/* Validates a query template by expanding it for the query's own name. */
static enum err check_query_template(const struct query_request_body *input, struct arena *arena,
                                     struct err_note *note)
{
    struct prepared_query filled = input->query;
    enum err err = bytes_eq_str(input->type, "name_prefix_match")
                       ? query_controller_expand_template(&filled, filled.name, arena, note)
                       : err_note_set(note, ERR_BAD_INPUT, "Bad Template.Type '%.*s'",
                                      BYTES_PRINT(input->type));
    return err == ERR_BAD_INPUT ? err_note_wrap(note, ERR_REFUSED, "failed compiling template")
                                : err;
}

static enum err validate_query_input(const struct prepared_query_write_request *change,
                                     struct query_request_body *input, struct err_note *note)
{
    struct prepared_query *query = &input->query;
    uint64_t ttl_ms = 0;
    if (change->kind == PREPARED_QUERY_CMD_CREATE && input->id.len > 0) {
        return err_note_set(note, ERR_REFUSED,
                            "ID must be empty when creating a new prepared query");
    }
    if (!prepared_query_is_named(query) && !query->has_session) {
        return err_note_set(note, ERR_REFUSED,
                            "Invalid prepared query: Must be bound to a session");
    }
    if (query->service.len == 0) {
        return err_note_set(note, ERR_REFUSED,
                            "Invalid prepared query: Must provide a Service name to query");
    }
    if (query->ttl.len > 0 && text_parse_duration_ms(query->ttl, &ttl_ms) != ERR_OK) {
        return err_note_set(
            note, ERR_REFUSED,
            "Invalid prepared query: Bad DNS TTL '%.*s': time: invalid duration %.*s",
            BYTES_PRINT(query->ttl), BYTES_PRINT(query->ttl));
    }
    if (query->has_session && !access_id_parse(input->session, &query->session)) {
        return err_note_set(note, ERR_REFUSED, "invalid session \"%.*s\"",
                            BYTES_PRINT(input->session));
    }
    return query->is_template ? check_query_template(input, change->request.http->arena, note)
                              : ERR_OK;
}

/* Sets the query's token hash. A caller with ACL write permission would see the real secret in
 * Consul, so it may send back the "<hidden>" placeholder to keep the existing token. */
static enum err set_query_token(const struct web_ask *request, struct query_request_body *input,
                                const struct prepared_query *old, struct err_note *note)
{
    input->query.has_token = input->token.len > 0;
    if (!bytes_eq_str(input->token, CONSUL_HIDDEN_TOKEN)) {
        if (input->query.has_token) {
            token_cache_hash_secret(input->token, input->query.token);
        }
        return ERR_OK;
    }
    if (!old->has_token || !web_may(request, ACCESS_ACL, ACCESS_WRITE, bytes_of(NULL, 0))) {
        return err_note_set(note, ERR_REFUSED,
                            "Invalid prepared query: Bad Token '" CONSUL_HIDDEN_TOKEN
                            "', it looks like a query definition with a redacted token was "
                            "submitted");
    }
    memcpy(input->query.token, old->token, sizeof(old->token));
    return ERR_OK;
}

static void on_query_changed(struct web_write *write, const struct node_result *result)
{
    (void)result;
    struct prepared_query_write_request *change =
        CONTAINER_OF(write, struct prepared_query_write_request, write);
    char id[ACCESS_ID_TEXT];
    struct json_out out;
    if (change->kind != PREPARED_QUERY_CMD_CREATE) {
        web_answer_text(&change->request, 200, NULL, "");
        return;
    }
    access_id_text(&change->id, id);
    web_json_object_begin(&change->request, &out);
    json_out_field_str(&out, "ID", id);
    web_send_json_object(&change->request, &out);
}

static bool reject_if_query_write_denied(const struct web_ask *request,
                                         const struct prepared_query *query)
{
    return prepared_query_is_named(query) &&
           web_refuse_access(request, ACCESS_QUERY, ACCESS_WRITE, query->name);
}

/* Decodes and validates the request body, and encodes the command into `body`. Returns false if the
 * request was rejected. */
static bool encode_query_command(struct prepared_query_write_request *change,
                                 const struct prepared_query *old, struct buf *body)
{
    const struct web_ask *request = &change->request;
    struct query_request_body input = {.query = {.id = change->id}};
    struct err_note note = {{0}};
    json_t *root = NULL;
    for (size_t i = 0; i < PREPARED_QUERY_LISTS; i++) {
        buf_init(&input.buffers[i], PREPARED_QUERY_BODY_MAX);
    }
    enum err err = web_json_parse(request->http->body, &root, &note);
    if (err == ERR_OK) {
        err = decode_query(root, &input, &note);
    }
    bool is_denied = err == ERR_OK && reject_if_query_write_denied(request, &input.query);
    if (!is_denied) {
        if (err == ERR_OK) {
            err = validate_query_input(change, &input, &note);
        }
        if (err == ERR_OK) {
            err = set_query_token(request, &input, old, &note);
        }
        if (err == ERR_OK) {
            err = prepared_query_put_encode(&input.query, body);
        }
    }
    if (err == ERR_FULL || err == ERR_TOO_LARGE) {
        web_refuse(request->frontend, request->http, ERR_TOO_LARGE,
                   "the prepared query exceeds %d bytes or its name exceeds %d bytes",
                   PREPARED_QUERY_BODY_MAX, PREPARED_QUERY_NAME_MAX);
    } else if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s", note.text);
    }
    for (size_t i = 0; i < PREPARED_QUERY_LISTS; i++) {
        buf_done(&input.buffers[i]);
    }
    json_decref(root);
    return err == ERR_OK && !is_denied;
}

/* Checks permissions and proposes the change. A change of a query that does not exist is rejected
 * when the command is applied. */
static void propose_query_change(struct web_read *read, const struct node_snapshot *snapshot,
                                 uint64_t index)
{
    (void)index;
    struct prepared_query_write_request *change =
        CONTAINER_OF(read, struct prepared_query_write_request, read);
    struct prepared_query old = {.has_token = false};
    struct buf body;
    enum err err = prepared_query_get(snapshot->txn, &change->id, &old);
    if (err == ERR_OK && reject_if_query_write_denied(&change->request, &old)) {
        return;
    }
    err = err_ignore(err, ERR_NOT_FOUND);
    buf_init(&body, PREPARED_QUERY_BODY_MAX);
    if (err == ERR_OK && change->kind == PREPARED_QUERY_CMD_REMOVE) {
        err = prepared_query_remove_encode(&change->id, &body);
    }
    if (err != ERR_OK || change->kind == PREPARED_QUERY_CMD_REMOVE ||
        encode_query_command(change, &old, &body)) {
        web_write_start(&change->write, err, change->kind, buf_bytes(&body));
    }
    buf_done(&body);
}

void consul_query_change(const struct web_ask *request, const struct access_id *id)
{
    bool removes = request->http->method == HTTP1_METHOD_DELETE;
    if (consul_refuse_scope(request) || (!removes && web_refuse_data(request))) {
        return;
    }
    struct prepared_query_write_request *change =
        web_op_new(request->frontend, request->http, sizeof(*change));
    if (change == NULL) {
        return;
    }
    change->request = *request;
    change->kind = id == NULL ? PREPARED_QUERY_CMD_CREATE
                   : removes  ? PREPARED_QUERY_CMD_REMOVE
                              : PREPARED_QUERY_CMD_UPDATE;
    if (id == NULL) {
        process_random(&change->id, sizeof(change->id));
    } else {
        change->id = *id;
    }
    change->write.op = change->read.op;
    change->write.done = on_query_changed;
    change->read.consistency = id == NULL ? NODE_STALE : NODE_CONSISTENT;
    change->read.answer = propose_query_change;
    web_read_start(&change->read);
}
