/* Handles the write requests of Consul's /v1/acl.
 *
 * A token's secret is generated here or supplied by the caller. It appears only in the response;
 * the command contains only its hash. Names of policies and roles are resolved when the command is
 * applied. */
#include "consul_acl/consul_acl_change.h"

#include "access/access_read_only.h"
#include "access/access_template.h"
#include "access/access_token_info.h"
#include "clk/clk_now.h"
#include "json_in/json_in.h"
#include "level/level.h"
#include "log/log.h"
#include "process/process.h"
#include "text/text.h"
#include "token_cache/token_cache.h"

#include <stdio.h>

/* ---- responses ------------------------------------------------------------------------------- */

void consul_acl_log_change(struct http_request *request, const char *what, const char *id)
{
    char from[NET_IP_TEXT_MAX] = "";
    struct net_addr peer = http_request_peer(request);
    const struct node_call call = web_call(request);
    log_event(LOG_ACCESS_CHANGED, "change=%s id=%s who=%.*s from=%s", what, id,
              BYTES_PRINT(call.principal), peer.len > 0 ? net_ip_format(&peer, from) : "");
}

static void log_acl_change(const struct pending_acl_write *write)
{
    consul_acl_log_change(write->write.op.request, write->what, write->id);
}

struct acl_object_response_builder {
    struct node_reading reading;
    struct json_out out;
    const struct access_object *object;
    struct bytes secret;
};

static void write_acl_object_from_snapshot(struct node_reading *reading, enum err err,
                                           const struct node_snapshot *snapshot)
{
    struct acl_object_response_builder *r =
        CONTAINER_OF(reading, struct acl_object_response_builder, reading);
    if (err == ERR_OK) {
        consul_acl_write_json(&r->out, snapshot->txn, r->object, r->secret, CONSUL_ACL_SECRETS);
    } else {
        r->out.err = err;
    }
}

static void respond_with_object(struct web_write *web_write, const struct node_result *result)
{
    const struct pending_acl_write *write =
        CONTAINER_OF(web_write, struct pending_acl_write, write);
    const struct web_ask request = {.frontend = web_write->op.frontend,
                                    .http = web_write->op.request};
    struct access_object object;
    struct acl_object_response_builder r = {.reading = {.done = write_acl_object_from_snapshot},
                                            .object = &object,
                                            .secret = bytes_of_str(write->secret)};
    struct node_call call = web_call(request.http);
    log_acl_change(write);
    enum err err = access_decode_object_from_reply(result->reply, &object);
    web_json_begin(&request, &r.out);
    if (err == ERR_OK) {
        err = node_read(request.frontend->web->edge, &call, NODE_STALE, &r.reading);
    }
    if (err == ERR_OK) {
        web_answer_json(&request, &r.out, NULL, 0);
    } else {
        web_refuse(request.frontend, request.http, err, NULL);
    }
}

static void respond_removed(struct web_write *web_write, const struct node_result *result)
{
    (void)result;
    const struct web_ask request = {.frontend = web_write->op.frontend,
                                    .http = web_write->op.request};
    log_acl_change(CONTAINER_OF(web_write, struct pending_acl_write, write));
    web_answer_text(&request, 200, "application/json", "true");
}

struct pending_acl_write *consul_acl_pending_write_new(const struct web_ask *request,
                                                       const char *of, const char *what,
                                                       const struct access_id *id)
{
    struct pending_acl_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
    if (write != NULL) {
        (void)snprintf(write->what, sizeof(write->what), "%s%s%s", of, of[0] != '\0' ? "_" : "",
                       what);
        write->write.done = respond_with_object;
        write->write.refused = web_write_refuse_by_rule;
        access_id_text(id, write->id);
    }
    return write;
}

/* ---- ids and secrets ------------------------------------------------------------------------- */

struct access_id consul_acl_random_id(void)
{
    struct access_id id;
    process_random(id.bytes, sizeof(id.bytes));
    id.bytes[6] = (uint8_t)((id.bytes[6] & 0x0f) | 0x40);
    id.bytes[8] = (uint8_t)((id.bytes[8] & 0x3f) | 0x80);
    return id;
}

bool consul_acl_parse_or_generate_id(const struct web_ask *request, const char *field,
                                     struct bytes given, struct access_id *ret_id)
{
    if (given.len == 0) {
        *ret_id = consul_acl_random_id();
        return true;
    }
    if (access_id_parse(given, ret_id)) {
        return true;
    }
    web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
               "Invalid Token: %s is not a valid UUID", field);
    return false;
}

/* ---- request bodies -------------------------------------------------------------------------- */

struct acl_request_body {
    bool has_newer_rule;
    json_t *root;
    struct access_object object;
    struct buf grants;
    struct bytes id;
    struct bytes secret;
    /* Flotilla extension: a client with a certificate of this name needs no secret */
    struct bytes certificate;
    struct access_token_info info; /* the request sets only `owner`, another extension */
    const json_t *policies;
    const json_t *roles;
    const json_t *services;
    const json_t *nodes;
    const json_t *templates;
    uint64_t ttl_ms;
    struct bytes end;
    struct err_note note;
};

static void free_acl_request_body(struct acl_request_body *body)
{
    json_decref(body->root);
    buf_done(&body->grants);
}

static enum err add_grant(struct acl_request_body *body, enum access_grant_kind kind,
                          struct bytes text)
{
    const struct access_grant grant = {kind, text};
    enum err err = access_grant_add(&body->grants, &grant);
    if (err != ERR_OK) {
        return err_note_set(&body->note, err,
                            "the policies, roles and identities are too many or too long: a "
                            "token or role can have at most %d, with names of 1 to %d bytes",
                            ACCESS_GRANTS_MAX, ACCESS_NAME_MAX);
    }
    return ERR_OK;
}

/* Decodes a link to a policy or role, given as {"ID": ...} or {"Name": ...}. */
static enum err decode_policy_or_role_link(struct acl_request_body *body, const json_t *link,
                                           bool is_role)
{
    struct bytes id_text = {NULL, 0};
    struct bytes name = {NULL, 0};
    struct access_id id;
    const struct web_field fields[] = {{"id", WEB_STRING, &id_text}, {"name", WEB_STRING, &name}};
    TRY(web_json_fields(link, fields, COUNT_OF(fields), &body->note));
    if (id_text.len > 0 && access_id_parse(id_text, &id)) {
        return add_grant(body, is_role ? ACCESS_GRANT_ROLE : ACCESS_GRANT_POLICY,
                         bytes_of(id.bytes, sizeof(id.bytes)));
    }
    name = id_text.len > 0 ? id_text : name;
    if (!is_role && bytes_eq_nocase(name, BYTES_LITERAL(ACCESS_READ_ONLY_NAME))) {
        return add_grant(body, ACCESS_GRANT_POLICY,
                         bytes_of(ACCESS_READ_ONLY.bytes, ACCESS_ID_BYTES));
    }
    return name.len > 0
               ? add_grant(body, is_role ? ACCESS_GRANT_ROLE_BY_NAME : ACCESS_GRANT_POLICY_BY_NAME,
                           name)
               : err_note_set(&body->note, ERR_BAD_INPUT,
                              "a policy or role link requires an ID or a Name");
}

/* Decodes the data centers to which the object is restricted. `is_one` is for node identities,
 * which have a single data center. */
static enum err decode_datacenters(struct acl_request_body *body, const json_t *object, bool is_one)
{
    const json_t *list = NULL;
    struct bytes one = {NULL, 0};
    const struct web_field fields[] = {{"datacenters", WEB_ARRAY, &list},
                                       {"datacenter", WEB_STRING, &one}};
    enum err err = web_json_fields(object, fields, COUNT_OF(fields), &body->note);
    if (err == ERR_OK && (is_one ? json_array_size(list) : one.len) > 0) {
        err =
            err_note_set(&body->note, ERR_BAD_INPUT,
                         "use Datacenter for a node identity and Datacenters for everything else");
    }
    if (err == ERR_OK && one.len > 0) {
        err = add_grant(body, ACCESS_GRANT_ONLY_IN, one);
    }
    for (size_t i = 0; err == ERR_OK && i < json_array_size(list); i++) {
        struct bytes place = json_in_text(json_array_get(list, i));
        err = place.len > 0 ? add_grant(body, ACCESS_GRANT_ONLY_IN, place)
                            : err_note_set(&body->note, ERR_BAD_INPUT,
                                           "Datacenters must be a list of datacenter names");
    }
    return err;
}

static enum err decode_service_or_node_identity(struct acl_request_body *body,
                                                const json_t *identity, bool is_node)
{
    struct bytes name = {NULL, 0};
    const struct web_field field = {is_node ? "nodename" : "servicename", WEB_STRING, &name};
    TRY(web_json_fields(identity, &field, 1, &body->note));
    if (name.len == 0) {
        return err_note_set(&body->note, ERR_BAD_INPUT, "an identity requires a name");
    }
    TRY(add_grant(body, is_node ? ACCESS_GRANT_NODE : ACCESS_GRANT_SERVICE, name));
    return decode_datacenters(body, identity, is_node);
}

static enum err decode_templated_policy(struct acl_request_body *body, const json_t *object)
{
    struct bytes called = {NULL, 0};
    struct bytes name = {NULL, 0};
    const json_t *variables = NULL;
    const struct web_field fields[] = {{"templatename", WEB_STRING, &called},
                                       {"templatevariables", WEB_OBJECT, &variables}};
    const struct web_field variable = {"name", WEB_STRING, &name};
    TRY(web_json_fields(object, fields, COUNT_OF(fields), &body->note));
    if (variables != NULL) {
        TRY(web_json_fields(variables, &variable, 1, &body->note));
    }
    enum access_template template = access_template_by_name(called);
    if (template == ACCESS_TEMPLATE_NONE) {
        return err_note_set(&body->note, ERR_BAD_INPUT,
                            "no such ACL templated policy with Name \"%.*s\"", BYTES_PRINT(called));
    }
    enum err err = access_template_append_grant(&body->grants, template, name);
    if (err == ERR_BAD_INPUT) {
        return err_note_set(&body->note, err, CONSUL_TEMPLATE_NEEDS_NAME, BYTES_PRINT(called));
    }
    if (err != ERR_OK) {
        return err_note_set(&body->note, ERR_BAD_INPUT,
                            "too many templated policies: a token or role can have at "
                            "most %d policies, roles and identities in total",
                            ACCESS_GRANTS_MAX);
    }
    return decode_datacenters(body, object, false);
}

static enum err decode_grants(struct acl_request_body *body)
{
    for (size_t i = 0; i < json_array_size(body->policies); i++) {
        TRY(decode_policy_or_role_link(body, json_array_get(body->policies, i), false));
    }
    for (size_t i = 0; i < json_array_size(body->roles); i++) {
        TRY(decode_policy_or_role_link(body, json_array_get(body->roles, i), true));
    }
    for (size_t i = 0; i < json_array_size(body->services); i++) {
        TRY(decode_service_or_node_identity(body, json_array_get(body->services, i), false));
    }
    for (size_t i = 0; i < json_array_size(body->nodes); i++) {
        TRY(decode_service_or_node_identity(body, json_array_get(body->nodes, i), true));
    }
    for (size_t i = 0; i < json_array_size(body->templates); i++) {
        TRY(decode_templated_policy(body, json_array_get(body->templates, i)));
    }
    return ERR_OK;
}

static enum err note_rule_of_fifth_level(void *context, const struct access_rule *rule)
{
    struct acl_request_body *body = context;
    body->has_newer_rule = body->has_newer_rule || rule->resource >= ACCESS_HOST_USER;
    return ERR_OK;
}

static enum err validate_policy_rules(struct acl_request_body *body, struct arena *arena)
{
    enum err err =
        access_rules_parse(body->object.rules, arena, note_rule_of_fifth_level, body, &body->note);
    return err == ERR_UNSUPPORTED ? ERR_BAD_INPUT : err;
}

/* Stores `info` in a token, with the spelling of an AccessorID that has capital letters. Does
 * nothing for other objects. */
static enum err set_token_info(struct access_object *token, struct access_token_info info,
                               struct bytes given, struct arena *arena)
{
    char lower[ACCESS_ID_TEXT];
    access_id_text(&token->id, lower);
    bool differs = bytes_eq_nocase(given, bytes_of_str(lower)) && !bytes_eq_str(given, lower);
    info.spelled_id = differs ? given : BYTES_LITERAL("");
    return token->kind == ACCESS_TOKEN ? access_token_set_info(token, &info, arena) : ERR_OK;
}

/* Records the owner of a new token, and the caller as its creator. Returns false if the request was
 * rejected. */
static bool set_new_token_info(const struct web_ask *request, struct access_object *token,
                               struct bytes owner, struct bytes given_id)
{
    const struct access_holder *who = web_caller(request->http);
    struct access_token_info info = {.owner = owner};
    if (who != NULL) {
        info.creator = who->description.len > 0 ? text_truncate(who->description, ACCESS_NAME_MAX)
                                                : bytes_of_str(who->text);
    }
    const enum err err = set_token_info(token, info, given_id, request->http->arena);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
    }
    return err == ERR_OK;
}

enum err consul_acl_validate_owner(struct bytes owner, struct err_note *note)
{
    return owner.len <= ACCESS_NAME_MAX && bytes_find(owner, '\n') == owner.len
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT, "Owner must be one line of at most %d bytes",
                              ACCESS_NAME_MAX);
}

/* Decodes the fields of a token, policy or role. */
static enum err decode_token_policy_or_role(struct acl_request_body *body, struct arena *arena)
{
    enum access_object_kind kind = body->object.kind;
    const struct web_field fields[] = {
        {kind == ACCESS_TOKEN ? "accessorid" : "id", WEB_STRING, &body->id},
        {"secretid", WEB_STRING, &body->secret},
        {kind == ACCESS_TOKEN ? "authmethod" : "name", WEB_STRING, &body->object.name},
        {"description", WEB_STRING, &body->object.description},
        {"rules", WEB_STRING, &body->object.rules},
        {"policies", WEB_ARRAY, &body->policies},
        {"roles", WEB_ARRAY, &body->roles},
        {"serviceidentities", WEB_ARRAY, &body->services},
        {"nodeidentities", WEB_ARRAY, &body->nodes},
        {"templatedpolicies", WEB_ARRAY, &body->templates},
        {"local", WEB_BOOL, &body->object.local},
        {"certificatename", WEB_STRING, &body->certificate},
        {"owner", WEB_STRING, &body->info.owner},
        {"expirationttl", WEB_DURATION, &body->ttl_ms},
        {"expirationtime", WEB_STRING, &body->end},
    };
    enum err err = web_json_fields(body->root, fields, COUNT_OF(fields), &body->note);
    if (err == ERR_OK) {
        err = consul_acl_validate_owner(body->info.owner, &body->note);
    }
    if (err == ERR_OK && kind == ACCESS_POLICY) {
        err = decode_datacenters(body, body->root, false);
        if (err == ERR_OK) {
            err = validate_policy_rules(body, arena);
        }
    } else if (err == ERR_OK) {
        err = decode_grants(body);
    }
    body->object.grants = buf_bytes(&body->grants);
    return err;
}

/* Parses the request body into `*body`. Returns false if the request was rejected; `*body` is then
 * already freed. */
static bool parse_acl_body_or_reject(const struct web_ask *request, enum access_object_kind kind,
                                     struct acl_request_body *body)
{
    static const char *const UNSUPPORTED_IN_TOKEN[] = {"Name", NULL};
    *body = (struct acl_request_body){.object = {.kind = kind}};
    buf_init(&body->grants, ACCESS_GRANTS_BYTES_MAX);
    enum err err = web_json_parse(request->http->body, &body->root, &body->note);
    if (err == ERR_OK) {
        err = decode_token_policy_or_role(body, request->http->arena);
    }
    if (err == ERR_OK) {
        err = consul_check_body_scope(body->root, &body->note);
    }
    if (err == ERR_OK && kind == ACCESS_TOKEN) {
        err = consul_check_unsupported(body->root, UNSUPPORTED_IN_TOKEN, &body->note);
    }
    /* An older node would ignore the rule, and so allow what it denies. */
    if (err == ERR_OK && body->has_newer_rule &&
        node_level(request->frontend->web->node) < LEVEL_FIFTH) {
        err = err_note_set(&body->note, ERR_UNSUPPORTED,
                           "a rule for host_user or project: " WEB_NOT_YET);
    }
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "Request decode failed: %s",
                   body->note.text);
        free_acl_request_body(body);
    }
    return err == ERR_OK;
}

/* Parses a date and converts it to cluster time, which is the clock used for token expiry. */
static enum err parse_expiry_as_cluster_time(struct bytes date, clk_ms *ret_ms)
{
    clk_ms date_ms = 0;
    TRY(text_parse_utc(date, &date_ms));
    *ret_ms = clk_shift(date_ms, -clk_cluster_offset_ms());
    return ERR_OK;
}

enum err consul_acl_encode_restore(const json_t *root, enum access_object_kind kind,
                                   struct arena *arena, struct buf *to, struct err_note *note)
{
    struct acl_request_body body = {.root = json_deep_copy(root), .object = {.kind = kind}};
    struct access_object *object = &body.object;
    struct bytes created = json_in_text(json_object_get(root, "CreateTime"));
    buf_init(&body.grants, ACCESS_GRANTS_BYTES_MAX);
    enum err err = decode_token_policy_or_role(&body, arena);
    if (err == ERR_OK && !access_id_parse(body.id, &object->id)) {
        err = ERR_BAD_INPUT;
    }
    if (err == ERR_OK && body.end.len > 0) {
        err = parse_expiry_as_cluster_time(body.end, &object->expires_ms);
    }
    if (err == ERR_OK && created.len > 0) {
        err = text_parse_utc(created, &object->created_ms);
    }
    object->created_ms = clk_shift(object->created_ms, -clk_meta_offset_ms());
    if (err == ERR_OK) {
        err = set_token_info(object, body.info, body.id, arena);
    }
    if (body.secret.len > 0 && !access_id_eq(&object->id, &ACCESS_ANONYMOUS)) {
        token_cache_hash_secret(body.secret, object->secret);
    }
    if (err == ERR_OK && access_validate(object) != NULL) {
        err = err_note_set(&body.note, ERR_BAD_INPUT, "%s", access_validate(object));
    }
    if (err == ERR_OK) {
        err = access_put_encode(ACCESS_AGAIN, object, to);
    }
    *note = body.note;
    free_acl_request_body(&body);
    return err;
}

/* ---- proposals ------------------------------------------------------------------------------- */

static void respond_acl_put_rejected(struct web_write *write, const struct node_result *result)
{
    if (result->verdict.err == ERR_FULL) {
        consul_acl_reject_too_many_objects(
            write, CONTAINER_OF(write, struct pending_acl_write, write)->kind);
    } else {
        web_write_refuse_by_rule(write, result);
    }
}

static void propose_acl_put(struct pending_acl_write *write, enum access_put_mode mode,
                            const struct access_object *object)
{
    struct buf command;
    buf_init(&command, CONSUL_ACL_COMMAND_MAX);
    enum err err = access_put_encode(mode, object, &command);
    if (err == ERR_BAD_INPUT) {
        web_refuse(write->write.op.frontend, write->write.op.request, err, "%s",
                   access_validate(object));
    } else {
        write->kind = object->kind;
        write->write.refused = respond_acl_put_rejected;
        consul_acl_propose_command(&write->write, err, ACCESS_CMD_PUT, &command);
    }
    buf_done(&command);
}

void consul_acl_set_or_generate_secret(struct pending_acl_write *write, struct bytes given,
                                       struct access_object *token)
{
    if (given.len == 0) {
        const struct access_id made = consul_acl_random_id();
        access_id_text(&made, write->secret);
    } else {
        CHECK_OK(bytes_to_cstr(given, write->secret, sizeof(write->secret)));
    }
    token_cache_hash_secret(bytes_of_str(write->secret), token->secret);
}

/* Sets a new token's expiry from ExpirationTTL or ExpirationTime. With neither, the token never
 * expires. Returns false if the request was rejected. */
static bool set_token_expiry(const struct web_ask *request, struct acl_request_body *body)
{
    clk_ms now_ms = clk_cluster_ms();
    const char *fault = NULL;
    if (body->end.len == 0) {
        body->object.expires_ms = body->ttl_ms > 0 ? now_ms + body->ttl_ms : 0;
    } else if (body->ttl_ms > 0) {
        fault = "and ExpirationTTL cannot both be set";
    } else if (parse_expiry_as_cluster_time(body->end, &body->object.expires_ms) != ERR_OK) {
        fault = "must be a timestamp such as 2030-01-31T12:00:00Z";
    } else if (body->object.expires_ms <= now_ms) {
        fault = "is in the past";
    }
    if (fault != NULL) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "Invalid Token: ExpirationTime %s", fault);
    }
    return fault == NULL;
}

static void create_acl_object(const struct web_ask *request, enum access_object_kind kind)
{
    struct acl_request_body body;
    struct access_id secret;
    if (!parse_acl_body_or_reject(request, kind, &body)) {
        return;
    }
    /* Only a token imported from Consul may name an auth method; it stays linked to that method. */
    if (kind == ACCESS_TOKEN && body.object.name.len > 0 && !web_flag(request, "imported")) {
        web_refuse(request->frontend, request->http, ERR_REFUSED,
                   "AuthMethod field is disallowed outside of Login");
        free_acl_request_body(&body);
        return;
    }
    struct bytes id = kind == ACCESS_TOKEN ? body.id : bytes_of(NULL, 0);
    bool is_sound = consul_acl_parse_or_generate_id(request, "AccessorID", id, &body.object.id) &&
                    consul_acl_parse_or_generate_id(request, "SecretID", body.secret, &secret) &&
                    !consul_acl_reject_bad_cert_name(request, body.certificate) &&
                    (kind != ACCESS_TOKEN || set_token_expiry(request, &body)) &&
                    set_new_token_info(request, &body.object, body.info.owner, id);
    struct pending_acl_write *write =
        is_sound ? consul_acl_pending_write_new(request, consul_acl_kind_name(kind), "created",
                                                &body.object.id)
                 : NULL;
    if (write != NULL) {
        if (kind == ACCESS_TOKEN) {
            if (body.certificate.len > 0) {
                token_cache_hash_certificate_name(body.certificate, body.object.secret);
            } else {
                consul_acl_set_or_generate_secret(write, body.secret, &body.object);
            }
        }
        propose_acl_put(write, ACCESS_CREATE, &body.object);
    }
    free_acl_request_body(&body);
}

void consul_acl_propose_put(const struct web_ask *request, enum access_put_mode mode,
                            const struct access_object *object)
{
    struct pending_acl_write *write =
        consul_acl_pending_write_new(request, consul_acl_kind_name(object->kind),
                                     mode == ACCESS_CREATE ? "created" : "updated", &object->id);
    if (write != NULL) {
        propose_acl_put(write, mode, object);
    }
}

struct token_update {
    struct acl_request_body *body;
    const struct web_ask *request;
};

/* Gives the updated token its stored creator, and its stored owner unless the update has one.
 * Returns ERR_BAD_INPUT with a note if the update has another secret or expiry than the token. */
static enum err keep_fixed_token_fields(void *context, struct table_txn *txn)
{
    enum {
        EXPIRY_TOLERANCE_MS = 2000 /* clients round the time, and nodes convert it separately */
    };
    const struct token_update *update = context;
    struct acl_request_body *body = update->body;
    struct access_object old;
    uint8_t hash[ACCESS_HASH_BYTES];
    TRY(access_get(txn, ACCESS_TOKEN, &body->object.id, &old));
    token_cache_hash_secret(body->secret, hash);
    if (body->secret.len > 0 && !bytes_eq_str(body->secret, "<hidden>") &&
        !access_id_eq(&old.id, &ACCESS_ANONYMOUS) && memcmp(hash, old.secret, sizeof(hash)) != 0) {
        return err_note_set(&body->note, ERR_BAD_INPUT, "SecretID");
    }
    clk_ms end_ms = old.expires_ms;
    const bool is_time =
        body->end.len > 0 && parse_expiry_as_cluster_time(body->end, &end_ms) == ERR_OK;
    if (body->ttl_ms > 0 ||
        (is_time &&
         max_u64(end_ms, old.expires_ms) - min_u64(end_ms, old.expires_ms) > EXPIRY_TOLERANCE_MS)) {
        return err_note_set(&body->note, ERR_BAD_INPUT, "expiration time");
    }
    struct access_token_info info = access_token_info_of(&old);
    info.owner = body->info.owner.data != NULL ? body->info.owner : info.owner;
    return set_token_info(&body->object, info, body->id.len > 0 ? body->id : update->request->rest,
                          update->request->http->arena);
}

static void update_acl_object(const struct web_ask *request, enum access_object_kind kind,
                              const struct access_id *id)
{
    struct acl_request_body body;
    struct bytes cas = {NULL, 0};
    uint64_t modify_index = 0;
    const bool has_cas = web_param(request, "cas", &cas);
    if (has_cas && text_parse_u64(cas, &modify_index) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "cas must be a ModifyIndex, not \"%.*s\"", BYTES_PRINT(cas));
        return;
    }
    if (!parse_acl_body_or_reject(request, kind, &body)) {
        return;
    }
    body.object.id = *id;
    body.object.modify_index = modify_index;
    struct token_update update = {&body, request};
    const enum err err = kind == ACCESS_TOKEN ? node_peek(request->frontend->web->edge, 0,
                                                          keep_fixed_token_fields, &update)
                                              : ERR_OK;
    if (err == ERR_NOT_FOUND && !request->caught_up) {
        web_catch_up(request);
    } else if (err == ERR_BAD_INPUT) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "Cannot change the %s of a token: create a new token instead", body.note.text);
    } else if (err != ERR_OK && err != ERR_NOT_FOUND) {
        web_refuse(request->frontend, request->http, err, NULL);
    } else {
        consul_acl_propose_put(request, has_cas ? ACCESS_UPDATE_CAS : ACCESS_UPDATE, &body.object);
    }
    free_acl_request_body(&body);
}

/* Handles a rejected removal. As in Consul, removing an auth method or binding rule that does not
 * exist succeeds. */
static void on_removal_rejected(struct web_write *write, const struct node_result *result)
{
    const struct web_ask request = {.frontend = write->op.frontend, .http = write->op.request};
    if (result->verdict.err == ERR_NOT_FOUND) {
        web_answer_text(&request, 200, "application/json", "true");
    } else {
        web_write_refuse_by_rule(write, result);
    }
}

void consul_acl_remove(const struct web_ask *request, enum access_object_kind kind,
                       const struct access_id *id)
{
    struct pending_acl_write *write =
        consul_acl_pending_write_new(request, consul_acl_kind_name(kind), "removed", id);
    struct buf command;
    buf_init(&command, CONSUL_ACL_COMMAND_MAX);
    if (write != NULL) {
        write->write.done = respond_removed;
        write->write.refused = kind == ACCESS_METHOD || kind == ACCESS_BINDING
                                   ? on_removal_rejected
                                   : web_write_refuse_by_rule;
        enum err err = access_remove_encode(kind, id, &command);
        web_write_start(&write->write, err, ACCESS_CMD_REMOVE, buf_bytes(&command));
    }
    buf_done(&command);
}

void consul_acl_create_login_token(const struct web_ask *request, struct access_object *token,
                                   uint64_t method_index)
{
    token->id = consul_acl_random_id();
    struct pending_acl_write *write =
        consul_acl_pending_write_new(request, "", "login", &token->id);
    struct buf command;
    buf_init(&command, CONSUL_ACL_COMMAND_MAX);
    if (write != NULL) {
        consul_acl_set_or_generate_secret(write, bytes_of(NULL, 0), token);
        enum err err = access_login_encode(token, method_index, &command);
        consul_acl_propose_command(&write->write, err, ACCESS_CMD_LOGIN, &command);
    }
    buf_done(&command);
}

/* ---- cloning tokens -------------------------------------------------------------------------- */

struct token_clone_request {
    struct node_reading reading;
    const struct web_ask *request;
    struct access_id id;
    struct bytes description; /* empty to keep the original token's description */
    struct bytes owner;       /* likewise */
    enum err err;
};

static void create_clone_of_read_token(struct node_reading *reading, enum err err,
                                       const struct node_snapshot *snapshot)
{
    struct token_clone_request *cloning =
        CONTAINER_OF(reading, struct token_clone_request, reading);
    struct access_object token;
    if (err == ERR_OK) {
        err = access_get(snapshot->txn, ACCESS_TOKEN, &cloning->id, &token);
    }
    cloning->err = err;
    if (err != ERR_OK) {
        return;
    }
    if (token.name.len > 0) {
        web_refuse(cloning->request->frontend, cloning->request->http, ERR_REFUSED,
                   "Cannot clone a token created from an auth method");
        return;
    }
    token.description = cloning->description.len > 0 ? cloning->description : token.description;
    token.id = consul_acl_random_id();
    const struct bytes owner =
        cloning->owner.len > 0 ? cloning->owner : access_token_info_of(&token).owner;
    struct pending_acl_write *write =
        set_new_token_info(cloning->request, &token, owner, BYTES_LITERAL(""))
            ? consul_acl_pending_write_new(cloning->request, "token", "created", &token.id)
            : NULL;
    if (write != NULL) {
        consul_acl_set_or_generate_secret(write, bytes_of(NULL, 0), &token);
        propose_acl_put(write, ACCESS_CREATE, &token);
    }
}

static void clone_token(const struct web_ask *request, const struct access_id *id)
{
    struct token_clone_request cloning = {
        .reading = {.done = create_clone_of_read_token}, .request = request, .id = *id};
    struct node_call call = web_call(request->http);
    struct acl_request_body body = {.root = NULL};
    if (request->http->body.len > 0 && !parse_acl_body_or_reject(request, ACCESS_TOKEN, &body)) {
        return;
    }
    cloning.description = body.object.description;
    cloning.owner = body.info.owner;
    enum err err = node_read(request->frontend->web->edge, &call, NODE_STALE, &cloning.reading);
    if (err == ERR_OK) {
        err = cloning.err;
    }
    free_acl_request_body(&body);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err,
                   err == ERR_NOT_FOUND ? "ACL not found: there is no such token" : NULL);
    }
}

/* ---- dispatch by path ------------------------------------------------------------------------ */

void consul_acl_handle_write_request(const struct web_ask *request, enum access_object_kind kind)
{
    struct bytes rest = request->rest;
    struct bytes clone = BYTES_LITERAL("/clone");
    struct access_id id;
    if (consul_acl_is_off(request) || consul_refuse_scope(request)) {
        return;
    }
    if (rest.len == 0 && request->http->method == HTTP1_METHOD_PUT) {
        create_acl_object(request, kind);
        return;
    }
    bool clones = kind == ACCESS_TOKEN && request->http->method == HTTP1_METHOD_PUT &&
                  rest.len > clone.len && bytes_eq(bytes_from(rest, rest.len - clone.len), clone);
    rest.len -= clones ? clone.len : 0;
    if (!access_id_parse(rest, &id)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "\"%.*s\" is not a valid UUID",
                   BYTES_PRINT(rest));
    } else if (kind == ACCESS_POLICY && access_id_eq(&id, &ACCESS_READ_ONLY)) {
        web_refuse_by_rule(request->frontend, request->http, ERR_DENIED,
                           "the policy " ACCESS_READ_ONLY_NAME " cannot be changed or removed");
    } else if (request->http->method != HTTP1_METHOD_PUT) {
        consul_acl_remove(request, kind, &id);
    } else if (clones) {
        clone_token(request, &id);
    } else {
        update_acl_object(request, kind, &id);
    }
}
