/* Implements the legacy ACL tokens of Consul before 1.4, for older clients.
 *
 * A legacy token is identified by its secret and contains its own rules, each of which applies to a
 * prefix. Flotilla stores it as a token and a policy with the same ID. The policy has the rules in
 * the current syntax, and a comment with the original text, which is returned to the client. The
 * policy is written first and removed last, so a request that fails halfway never grants more than
 * was requested. */
#include "clk/clk_now.h"
#include "consul_acl/consul_acl.h"
#include "token_cache/token_cache.h"

enum {
    LEGACY_COMMAND_MAX = 2 * ACCESS_RULES_MAX,
    LEGACY_SCRATCH_CHUNK = 32 * 1024,
    LEGACY_SECRET_MAX = 256
};

#define ORIGINAL_RULES_PREFIX "# as it was given, in base64: "
#define POLICY_PREFIX         "legacy-"

struct legacy_token {
    struct bytes secret;
    struct bytes name;
    struct bytes rules; /* the rules as the client sent them */
    bool manages;
    bool has_policy;
    struct access_object token; /* only the ID and the indexes are valid */
};

/* The state of a legacy ACL request, whose steps run in sequence, starting with the read. Allocated
 * by web_op_new. */
struct legacy_request {
    struct web_read read; /* must be the first member */
    struct web_write write;
    struct web_ask request;
    struct legacy_token wanted;
    bool exists;
    char made_secret[ACCESS_ID_TEXT];
};

static enum err copy_into_arena(struct arena *arena, struct bytes *text)
{
    text->data = arena_dup(arena, *text);
    return text->data == NULL ? ERR_FULL : ERR_OK;
}

/* ---- reading --------------------------------------------------------------------------------- */

static enum err decode_original_rules(struct bytes rules, struct arena *arena,
                                      struct bytes *ret_rules)
{
    struct buf text;
    if (!bytes_has_prefix(rules, BYTES_LITERAL(ORIGINAL_RULES_PREFIX))) {
        *ret_rules = rules; /* the policy was edited through another API */
        return copy_into_arena(arena, ret_rules);
    }
    rules.len = bytes_find(rules, '\n');
    buf_init(&text, ACCESS_RULES_MAX);
    enum err err = text_base64_decode(bytes_from(rules, strlen(ORIGINAL_RULES_PREFIX)), &text);
    *ret_rules = err == ERR_OK ? buf_bytes(&text) : rules;
    err = copy_into_arena(arena, ret_rules);
    buf_done(&text);
    return err;
}

/* Fills `view` with the legacy form of `token`. The strings are allocated in `arena`. */
static enum err convert_token_to_legacy(struct table_txn *txn, const struct access_object *token,
                                        struct arena *arena, struct legacy_token *view)
{
    struct access_object policy;
    struct access_grant grant;
    struct bytes grants = token->grants;
    *view = (struct legacy_token){.name = token->description, .token = *token};
    while (access_grant_next(&grants, &grant)) {
        view->manages = view->manages ||
                        (grant.kind == ACCESS_GRANT_POLICY &&
                         bytes_eq(grant.text, bytes_of(ACCESS_MANAGEMENT.bytes, ACCESS_ID_BYTES)));
    }
    enum err err = access_get(txn, ACCESS_POLICY, &token->id, &policy);
    view->has_policy = err == ERR_OK && bytes_has_prefix(policy.name, BYTES_LITERAL(POLICY_PREFIX));
    if (view->has_policy) {
        err = decode_original_rules(policy.rules, arena, &view->rules);
    }
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        return copy_into_arena(arena, &view->name);
    }
    return err;
}

static enum err find_legacy_token(const struct web_ask *request, struct table_txn *txn,
                                  struct bytes secret, struct legacy_token *ret_view)
{
    struct web *web = request->frontend->web;
    struct access_object token;
    uint8_t hash[ACCESS_HASH_BYTES];
    token_cache_hash_secret(secret, hash);
    const struct access_holder *who =
        access_by_secret(token_cache_table_unconfirmed(web->edge), hash, clk_cluster_ms());
    const struct access_id *id = bytes_eq_str(secret, "anonymous") ? &ACCESS_ANONYMOUS
                                 : who != NULL                     ? &who->id
                                                                   : NULL;
    if (id == NULL) {
        return ERR_NOT_FOUND;
    }
    TRY(access_get(txn, ACCESS_TOKEN, id, &token));
    return convert_token_to_legacy(txn, &token, request->http->arena, ret_view);
}

static void write_legacy_token(struct json_out *out, const struct legacy_token *view,
                               struct bytes secret)
{
    json_out_object(out);
    json_out_field_bytes(out, "ID", secret);
    json_out_field_bytes(out, "Name", view->name);
    json_out_field_str(out, "Type", view->manages ? "management" : "client");
    json_out_field_bytes(out, "Rules", view->rules);
    json_out_field_u64(out, "CreateIndex", view->token.create_index);
    json_out_field_u64(out, "ModifyIndex", view->token.modify_index);
    json_out_object_end(out);
}

static enum err render_legacy_info(struct consul_read *read, struct consul_view *view)
{
    struct legacy_token found;
    enum err err = find_legacy_token(&read->ask, view->txn, read->ask.rest, &found);
    json_out_array(view->out);
    if (err == ERR_OK) {
        write_legacy_token(view->out, &found, read->ask.rest);
    }
    json_out_array_end(view->out);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct legacy_token_list_writer {
    const struct consul_read *read;
    struct consul_view *view;
    struct arena scratch;
};

/* Writes a token to the list if the legacy format can represent it. Only the caller's own secret is
 * known, so other secrets are hidden. */
static enum err write_listed_legacy_token(void *context, const struct access_object *token)
{
    struct legacy_token_list_writer *rows = context;
    const struct http_request *request = rows->read->ask.http;
    const struct access_holder *who = web_caller(request);
    bool is_anonymous = access_id_eq(&token->id, &ACCESS_ANONYMOUS);
    struct legacy_token found;
    arena_reset(&rows->scratch);
    enum err err = convert_token_to_legacy(rows->view->txn, token, &rows->scratch, &found);
    if (err == ERR_OK && (found.has_policy || found.manages)) {
        bool is_own = who != NULL && access_id_eq(&who->id, &token->id);
        write_legacy_token(rows->view->out, &found,
                           is_anonymous ? BYTES_LITERAL("anonymous")
                           : is_own     ? web_request_token_secret(request)
                                        : BYTES_LITERAL("<hidden>"));
    }
    return err;
}

static enum err render_legacy_list(struct consul_read *read, struct consul_view *view)
{
    struct legacy_token_list_writer rows = {.read = read, .view = view};
    arena_init(&rows.scratch, LEGACY_SCRATCH_CHUNK, LEGACY_COMMAND_MAX);
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    enum err err = access_each(view->txn, ACCESS_TOKEN, write_listed_legacy_token, &rows);
    if (err == ERR_OK) {
        json_out_array_end(view->out);
    }
    arena_done(&rows.scratch);
    return err;
}

void consul_acl_legacy_read(const struct web_ask *request)
{
    bool lists = bytes_eq_str(request->http->path, "/v1/acl/list");
    struct consul_read *read = consul_acl_is_off(request) ? NULL : consul_read_new(request);
    if (read != NULL) {
        read->render = lists ? render_legacy_list : render_legacy_info;
        read->acl_kind = ACCESS_TOKEN;
        if (lists) {
            consul_read_scans(read, TABLE_ACCESS);
        }
        consul_acl_watch_and_start_read(read, false);
    }
}

/* ---- steps ----------------------------------------------------------------------------------- */

static struct legacy_request *legacy_request_from_write(struct web_write *write)
{
    return CONTAINER_OF(write, struct legacy_request, write);
}

/* Proposes one command, and calls `next` when it has been applied. Frees `body`. */
static void
propose_next_step(struct legacy_request *call, uint16_t kind, enum err err, struct buf *body,
                  void (*next)(struct web_write *write, const struct node_result *result))
{
    call->write = (struct web_write){
        .op = {.frontend = call->request.frontend, .request = call->request.http}, .done = next};
    if (kind == ACCESS_CMD_PUT) {
        consul_acl_propose_command(&call->write, err, kind, body);
    } else {
        web_write_start(&call->write, err, kind, buf_bytes(body));
    }
    buf_done(body);
}

static void log_legacy_change(const struct legacy_request *call, const char *what)
{
    char id[ACCESS_ID_TEXT];
    access_id_text(&call->wanted.token.id, id);
    consul_acl_log_change(call->request.http, what, id);
}

static void respond_with_secret(struct web_write *write, const struct node_result *result)
{
    struct legacy_request *call = legacy_request_from_write(write);
    struct json_out out;
    (void)result;
    log_legacy_change(call, call->exists ? "token_updated" : "token_created");
    web_json_object_begin(&call->request, &out);
    json_out_field_bytes(&out, "ID", call->wanted.secret);
    web_send_json_object(&call->request, &out);
}

static void put_legacy_token(struct web_write *write, const struct node_result *result)
{
    struct legacy_request *call = legacy_request_from_write(write);
    const struct legacy_token *wanted = &call->wanted;
    struct access_object token = {
        .kind = ACCESS_TOKEN, .id = wanted->token.id, .description = wanted->name};
    const struct access_grant own = {ACCESS_GRANT_POLICY,
                                     bytes_of(token.id.bytes, ACCESS_ID_BYTES)};
    const struct access_grant all = {ACCESS_GRANT_POLICY,
                                     bytes_of(ACCESS_MANAGEMENT.bytes, ACCESS_ID_BYTES)};
    struct buf grants;
    struct buf body;
    (void)result;
    buf_init(&grants, ACCESS_TEXT_MAX);
    buf_init(&body, LEGACY_COMMAND_MAX);
    token_cache_hash_secret(wanted->secret, token.secret);
    enum err err = access_grant_add(&grants, wanted->manages ? &all : &own);
    token.grants = buf_bytes(&grants);
    if (err == ERR_OK) {
        err = access_put_encode(call->exists ? ACCESS_UPDATE : ACCESS_CREATE, &token, &body);
    }
    buf_done(&grants);
    propose_next_step(call, ACCESS_CMD_PUT, err, &body, respond_with_secret);
}

static enum err write_as_prefix_rule(void *context, const struct access_rule *rule)
{
    struct access_rule about_all = *rule;
    about_all.is_prefix = true;
    return consul_acl_append_rule_text(&about_all, context);
}

static void put_legacy_policy(struct legacy_request *call)
{
    const struct legacy_token *wanted = &call->wanted;
    char name[sizeof(POLICY_PREFIX) + ACCESS_ID_TEXT] = POLICY_PREFIX;
    struct err_note note = {{0}};
    struct buf rules;
    struct buf body;
    (void)err_note_set(&note, ERR_TOO_LARGE,
                       "the rules are too long: the limit is %d bytes for the translated rules "
                       "plus a base64 copy of the original",
                       ACCESS_RULES_MAX);
    buf_init(&rules, ACCESS_RULES_MAX);
    buf_init(&body, LEGACY_COMMAND_MAX);
    access_id_text(&wanted->token.id, name + strlen(POLICY_PREFIX));
    enum err err = buf_append(&rules, BYTES_LITERAL(ORIGINAL_RULES_PREFIX));
    if (err == ERR_OK) {
        err = text_base64_encode(wanted->rules, &rules);
    }
    if (err == ERR_OK) {
        err = buf_append(&rules, BYTES_LITERAL("\n"));
    }
    if (err == ERR_OK) {
        err = access_rules_parse(wanted->rules, call->request.http->arena, write_as_prefix_rule,
                                 &rules, &note);
    }
    const struct access_object policy = {.kind = ACCESS_POLICY,
                                         .id = wanted->token.id,
                                         .name = bytes_of_str(name),
                                         .rules = buf_bytes(&rules)};
    if (err == ERR_OK) {
        err = access_put_encode(wanted->has_policy ? ACCESS_UPDATE : ACCESS_CREATE, &policy, &body);
        propose_next_step(call, ACCESS_CMD_PUT, err, &body, put_legacy_token);
    } else {
        web_refuse(call->request.frontend, call->request.http, ERR_BAD_INPUT,
                   "ACL rule compilation failed: %s", note.text);
    }
    buf_done(&rules);
}

static void respond_destroyed(struct web_write *write, const struct node_result *result)
{
    (void)result;
    web_answer_text(&legacy_request_from_write(write)->request, 200, "application/json", "true");
}

static void propose_legacy_object_removal(struct legacy_request *call, enum access_object_kind kind,
                                          void (*next)(struct web_write *write,
                                                       const struct node_result *result))
{
    struct buf body;
    buf_init(&body, LEGACY_COMMAND_MAX);
    enum err err = access_remove_encode(kind, &call->wanted.token.id, &body);
    propose_next_step(call, ACCESS_CMD_REMOVE, err, &body, next);
}

static void remove_legacy_policy(struct web_write *write, const struct node_result *result)
{
    struct legacy_request *call = legacy_request_from_write(write);
    log_legacy_change(call, "token_removed");
    if (call->wanted.has_policy) {
        propose_legacy_object_removal(call, ACCESS_POLICY, respond_destroyed);
    } else {
        respond_destroyed(write, result);
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

static void start_creating_legacy_token(struct legacy_request *call)
{
    if (call->wanted.secret.len == 0) {
        const struct access_id secret = consul_acl_random_id();
        access_id_text(&secret, call->made_secret);
        call->wanted.secret = bytes_of_str(call->made_secret);
    }
    call->exists = false;
    call->wanted.has_policy = false;
    call->wanted.token.id = consul_acl_random_id();
    put_legacy_policy(call);
}

static void start_legacy_change_after_read(struct web_read *read,
                                           const struct node_snapshot *snapshot, uint64_t index)
{
    struct legacy_request *call = CONTAINER_OF(read, struct legacy_request, read);
    const struct web_ask *request = &call->request;
    bool destroys = bytes_has_prefix(request->http->path, BYTES_LITERAL("/v1/acl/destroy/"));
    struct bytes secret = request->rest.len > 0 ? request->rest : call->wanted.secret;
    struct legacy_token found = {.manages = false};
    (void)index;
    enum err err =
        secret.len > 0 ? find_legacy_token(request, snapshot->txn, secret, &found) : ERR_NOT_FOUND;
    call->exists = err == ERR_OK;
    if (err == ERR_NOT_FOUND && destroys) {
        respond_destroyed(&call->write, NULL);
    } else if (err == ERR_NOT_FOUND && request->rest.len == 0) {
        start_creating_legacy_token(call);
    } else if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err == ERR_NOT_FOUND ? ERR_DENIED : err,
                   err == ERR_NOT_FOUND ? "ACL not found" : NULL);
    } else if (destroys) {
        call->wanted = found;
        propose_legacy_object_removal(call, ACCESS_TOKEN, remove_legacy_policy);
    } else if (request->rest.len > 0) {
        call->wanted = found;
        start_creating_legacy_token(call);
    } else {
        call->wanted.token = found.token;
        call->wanted.has_policy = found.has_policy;
        put_legacy_policy(call);
    }
}

/* Decodes a legacy token from the request body. Returns false if the request was rejected. */
static bool parse_legacy_body_or_reject(const struct web_ask *request, struct legacy_token *wanted)
{
    struct bytes type = {NULL, 0};
    const struct web_field fields[] = {
        {"id", WEB_STRING, &wanted->secret},
        {"name", WEB_STRING, &wanted->name},
        {"rules", WEB_STRING, &wanted->rules},
        {"type", WEB_STRING, &type},
    };
    struct err_note note = {{0}};
    json_t *root = NULL;
    enum err err = web_json_parse(
        request->http->body.len > 0 ? request->http->body : BYTES_LITERAL("{}"), &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields(root, fields, COUNT_OF(fields), &note);
    }
    wanted->manages = bytes_eq_str(type, "management");
    if (err == ERR_OK && type.len > 0 && !wanted->manages && !bytes_eq_str(type, "client")) {
        err = err_note_set(&note, ERR_BAD_INPUT, "Invalid ACL Type");
    } else if (err == ERR_OK && wanted->secret.len == 0 &&
               bytes_eq_str(request->http->path, "/v1/acl/update")) {
        err = err_note_set(&note, ERR_BAD_INPUT, "ACL ID must be set");
    } else if (wanted->secret.len > LEGACY_SECRET_MAX || wanted->name.len > ACCESS_TEXT_MAX ||
               bytes_eq_str(wanted->secret, "<hidden>")) {
        err = err_note_set(&note, ERR_BAD_INPUT,
                           "invalid token ID or name: the ID can have at most %d bytes and must "
                           "not be \"<hidden>\", and the name can have at most %d bytes",
                           LEGACY_SECRET_MAX, ACCESS_TEXT_MAX);
    }
    for (size_t i = 0; err == ERR_OK && fields[i].to != &type; i++) {
        err = copy_into_arena(request->http->arena, fields[i].to);
    }
    json_decref(root);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, note.text[0] != '\0' ? "%s" : NULL,
                   note.text);
    }
    return err == ERR_OK;
}

void consul_acl_legacy_change(const struct web_ask *request)
{
    bool has_body = strchr(request->route->path, '*') == NULL;
    if (consul_acl_is_off(request) || consul_refuse_scope(request) ||
        (!has_body && consul_refuse_name(request, "ACL"))) {
        return;
    }
    struct legacy_request *call = web_op_new(request->frontend, request->http, sizeof(*call));
    if (call != NULL && (!has_body || parse_legacy_body_or_reject(request, &call->wanted))) {
        call->request = *request;
        call->read.consistency = NODE_CONSISTENT;
        call->read.answer = start_legacy_change_after_read;
        web_read_start(&call->read);
    }
}

/* ---- translating legacy rules to the current syntax ------------------------------------------ */

/* Prints a rule with exactly Consul's layout, because clients compare the text. */
static enum err print_rule_in_consul_layout(void *context, const struct access_rule *rule)
{
    struct buf *to = context;
    struct json_out name;
    const char *level = access_level_name(rule->level);
    enum err err =
        buf_printf(to, "%s%s", to->len > 0 ? "\n\n" : "", access_resource_name(rule->resource));
    if (!access_resource_has_names(rule->resource)) {
        TRY(err);
        return buf_printf(to, " = \"%s\"", level);
    }
    if (err == ERR_OK) {
        err = buf_append(to, BYTES_LITERAL("_prefix "));
    }
    json_out_init(&name, to, false);
    json_out_bytes(&name, rule->name);
    TRY(err);
    TRY(name.err);
    return buf_printf(to, " {\n  policy = \"%s\"\n}", level);
}

static void respond_with_translated_rules(const struct web_ask *request, struct bytes rules)
{
    struct err_note note = {{0}};
    struct buf text;
    (void)err_note_set(
        &note, ERR_TOO_LARGE,
        "the rules are too long: the limit is %d bytes, and %d bytes after translation",
        ACCESS_RULES_MAX, LEGACY_COMMAND_MAX);
    buf_init(&text, LEGACY_COMMAND_MAX);
    if (rules.len > ACCESS_RULES_MAX ||
        access_rules_parse(rules, request->http->arena, print_rule_in_consul_layout, &text,
                           &note) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "Failed to parse rules: %s",
                   note.text);
    } else {
        http_respond(request->http, &(struct http_answer){
                                        .status = 200,
                                        .content_type = BYTES_LITERAL("text/plain; charset=utf-8"),
                                        .body = buf_bytes(&text)});
    }
    buf_done(&text);
}

void consul_acl_translate(const struct web_ask *request)
{
    if (!consul_acl_is_off(request) && !consul_refuse_scope(request)) {
        respond_with_translated_rules(request, request->http->body);
    }
}

static void respond_with_token_rules(struct web_read *read, const struct node_snapshot *snapshot,
                                     uint64_t index)
{
    const struct web_ask *request = &CONTAINER_OF(read, struct legacy_request, read)->request;
    struct legacy_token view = {.manages = false};
    struct access_object token;
    struct access_id id;
    (void)index;
    enum err err = access_id_parse(request->rest, &id)
                       ? access_get(snapshot->txn, ACCESS_TOKEN, &id, &token)
                       : ERR_NOT_FOUND;
    if (err == ERR_OK) {
        err = convert_token_to_legacy(snapshot->txn, &token, request->http->arena, &view);
    }
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err == ERR_NOT_FOUND ? ERR_DENIED : err,
                   err == ERR_NOT_FOUND ? "ACL not found" : NULL);
    } else if (view.rules.len == 0) {
        web_refuse(request->frontend, request->http, ERR_REFUSED,
                   "The specified token does not have any rules set");
    } else {
        respond_with_translated_rules(request, view.rules);
    }
}

void consul_acl_translate_token(const struct web_ask *request)
{
    if (consul_acl_is_off(request) || consul_refuse_scope(request) ||
        consul_refuse_name(request, "token ID")) {
        return;
    }
    struct legacy_request *call = web_op_new(request->frontend, request->http, sizeof(*call));
    if (call != NULL) {
        call->request = *request;
        call->read.consistency = NODE_CONSISTENT;
        call->read.answer = respond_with_token_rules;
        web_read_start(&call->read);
    }
}
