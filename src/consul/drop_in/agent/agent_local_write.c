/* Serves the requests that change the client agent's services and checks.
 *
 * A reachable server decides first, so that its ACLs apply and the catalog has the change when the
 * client gets its response. Without a server the agent decides, and updates the catalog later. In
 * both cases a registration is on disk before the response. */
#include "agent/agent_store.h"

#include "token_cache/token_cache.h"

#define CHECK_PATH   "/v1/agent/check/"
#define SERVICE_PATH "/v1/agent/service/"

/* The change that a request describes. */
struct registration_change {
    json_t *entries;         /* entries to store */
    char key[AGENT_KEY_MAX]; /* entry to remove, or an empty string */
    bool may_be_absent;      /* removing an absent entry succeeds */
    struct bytes service;    /* the ID of a service that must exist, or empty */
    struct bytes replaces;   /* the ID of a service whose other checks are removed, or empty */
};

bool agent_match_path_prefix(struct http_request *request, const char *prefix,
                             struct bytes *ret_rest)
{
    return bytes_has_prefix(request->path, bytes_of_str(prefix)) &&
           http_percent_decode(bytes_from(request->path, strlen(prefix)), HTTP_PLUS_IS_PLUS,
                               request->arena, ret_rest) == ERR_OK;
}

static struct bytes query_param(struct http_request *request, const char *name)
{
    struct bytes value = {NULL, 0};
    return http_query_get(request->query, name, request->arena, &value) == ERR_OK
               ? value
               : BYTES_LITERAL("");
}

static bool is_false_value(struct bytes value)
{
    return bytes_eq_str(value, "0") || bytes_eq_nocase(value, BYTES_LITERAL("false"));
}

/* ---- access without a server ----------------------------------------------------------------- */

/* True if the agent may serve this client on its own. As on a server, web pages are excluded, and
 * other machines need ACLs or -insecure-clients. */
static bool may_serve_client_locally(const struct agent *agent, struct http_request *request)
{
    struct bytes host = text_host_of(http1_span_bytes(request->head->host, request->head_data));
    struct net_addr addr;
    bool is_near = !http_request_is_from_afar(request) &&
                   (text_is_localhost(host) || net_addr_make(host, 1, &addr) == ERR_OK);
    return http_request_header(request, BYTES_LITERAL("Origin")).len == 0 &&
           (is_near || agent->conf->config.cluster.insecure_clients ||
            (agent_uses_acls(agent) && web_presented_token(request, true).len > 0));
}

bool agent_request_may_use_entry(const struct agent *agent, struct http_request *request,
                                 const json_t *entry)
{
    struct bytes tokens[] = {web_presented_token(request, true), json_member_text(entry, "token")};
    uint8_t hashes[2][ACCESS_HASH_BYTES];
    if (!agent_uses_acls(agent) && tokens[1].len == 0) {
        return true;
    }
    /* Compare hashes, so that timing reveals nothing about the stored token. */
    for (size_t i = 0; i < COUNT_OF(tokens); i++) {
        token_cache_hash_secret(tokens[i].len > 0 ? tokens[i] : agent->default_token, hashes[i]);
    }
    return !agent_entry_has_flag(entry, "adopted") &&
           memcmp(hashes[0], hashes[1], sizeof(hashes[0])) == 0;
}

/* True if the request's token has registered a service of this name, or a node check if `name` is
 * empty. */
static bool may_register_name(const struct agent *agent, struct http_request *request,
                              const json_t *name)
{
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        if (json_equal(json_object_get(entry, "name"), name) &&
            !agent_entry_has_flag(entry, "refused") &&
            agent_request_may_use_entry(agent, request, entry)) {
            return true;
        }
    }
    return !agent_uses_acls(agent);
}

static bool may_store_entries(const struct agent *agent, struct http_request *request,
                              json_t *entries)
{
    const char *key = NULL;
    json_t *entry = NULL;
    json_object_foreach(entries, key, entry)
    {
        const json_t *old = agent_store_find(agent, agent_key_is_check(key), agent_key_id(key));
        const json_t *name = json_object_get(entry, "name");
        bool is_script = agent_key_is_check(key) &&
                         json_object_get(json_object_get(entry, "body"), "Args") != NULL;
        if ((old != NULL && !agent_request_may_use_entry(agent, request, old)) ||
            (name != NULL && !may_register_name(agent, request, name)) ||
            (is_script && !agent->conf->config.cluster.enable_script_checks)) {
            return false;
        }
    }
    return true;
}

/* Returns ERR_OK if the request may use the service or check `id`, ERR_NOT_FOUND if the agent
 * certainly has no such ID, and ERR_DENIED if only the servers can decide. */
static enum err authorize_service_or_check_id(const struct agent *agent,
                                              struct http_request *request, bool is_check,
                                              struct bytes id, struct err_note *note)
{
    const json_t *entry = agent_store_find(agent, is_check, id);
    if (entry != NULL) {
        return agent_request_may_use_entry(agent, request, entry) ? ERR_OK : ERR_DENIED;
    }
    if (!agent->store.is_complete || agent_uses_acls(agent)) {
        return ERR_DENIED;
    }
    return is_check ? err_note_set(note, ERR_NOT_FOUND, CONSUL_UNKNOWN_CHECK " " CONSUL_NOT_TTL,
                                   BYTES_PRINT(id), BYTES_PRINT(id))
                    : err_note_set(note, ERR_NOT_FOUND, CONSUL_UNKNOWN_SERVICE, BYTES_PRINT(id));
}

static enum err authorize_change(const struct agent *agent, struct http_request *request,
                                 const struct registration_change *change, struct err_note *note)
{
    if (change->service.len > 0) {
        TRY(authorize_service_or_check_id(agent, request, false, change->service, note));
    }
    if (change->key[0] != '\0') {
        enum err err = authorize_service_or_check_id(
            agent, request, agent_key_is_check(change->key), agent_key_id(change->key), note);
        return err == ERR_NOT_FOUND && change->may_be_absent ? ERR_OK : err;
    }
    return may_store_entries(agent, request, change->entries) ? ERR_OK : ERR_DENIED;
}

/* Responds with an error and returns true, unless `err` is ERR_DENIED. */
static bool respond_with_error_unless_denied(struct http_request *request, enum err err,
                                             const struct err_note *note)
{
    if (err != ERR_DENIED) {
        uint16_t status = err == ERR_NOT_FOUND ? 404 : err == ERR_TOO_LARGE ? 413 : 400;
        agent_sync_respond_error(request, status, err_name(err),
                                 note->text[0] != '\0' ? note->text : err_text(err));
    }
    return err != ERR_DENIED;
}

/* ---- registrations --------------------------------------------------------------------------- */

static bool is_register_request(const struct http_request *request)
{
    return bytes_eq_str(request->path, SERVICE_PATH "register") ||
           bytes_eq_str(request->path, CHECK_PATH "register");
}

/* True if the request names another node, as the console's requests can. The same ID may exist on
 * both nodes. */
static bool is_request_for_other_node(const struct agent *agent, struct http_request *request)
{
    struct bytes node = query_param(request, "node");
    return node.len > 0 && !is_register_request(request) &&
           !bytes_eq_str(request->path, "/v1/agent/maintenance") &&
           !bytes_eq_nocase(node, bytes_of_str(agent->conf->config.cluster.name));
}

static bool is_registration_change_request(struct http_request *request)
{
    struct bytes id = {NULL, 0};
    return request->method == HTTP1_METHOD_PUT &&
           (is_register_request(request) || bytes_eq_str(request->path, "/v1/agent/maintenance") ||
            ((agent_match_path_prefix(request, SERVICE_PATH "deregister/", &id) ||
              agent_match_path_prefix(request, SERVICE_PATH "maintenance/", &id) ||
              agent_match_path_prefix(request, CHECK_PATH "deregister/", &id)) &&
             registry_id_ok(id, REGISTRY_CHECK_ID_MAX)));
}

static enum err parse_registration_request(struct http_request *request,
                                           struct registration_change *change,
                                           struct err_note *note)
{
    bool is_check = bytes_has_prefix(request->path, BYTES_LITERAL(CHECK_PATH));
    json_t *body = NULL;
    enum err err = web_json_parse(request->body, &body, note);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "Request decode failed");
    }
    err = agent_entries_add_from_json(change->entries, body, is_check, note);
    json_decref(body);
    void *first = json_object_iter(change->entries);
    if (first != NULL && is_check) {
        change->service = json_member_text(json_object_iter_value(first), "service");
    } else if (first != NULL && http_query_has(request->query, "replace-existing-checks") &&
               !is_false_value(query_param(request, "replace-existing-checks"))) {
        change->replaces = agent_key_id(json_object_iter_key(first));
    }
    return err;
}

static enum err parse_maintenance_request(const struct agent *agent, struct http_request *request,
                                          struct registration_change *change, struct err_note *note)
{
    struct bytes enable = query_param(request, "enable");
    struct bytes reason = query_param(request, "reason");
    struct registry_check check = {.node = REGISTRY_OUTSIDE_FIRST};
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    (void)agent_match_path_prefix(request, SERVICE_PATH "maintenance/", &change->service);
    if (change->service.len > REGISTRY_ID_MAX || reason.len > REGISTRY_NOTES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "the service ID exceeds %d bytes or the reason exceeds %d bytes",
                            REGISTRY_ID_MAX, REGISTRY_NOTES_MAX);
    }
    registry_maintenance_check(&check, change->service, reason, id);
    if (is_false_value(enable)) {
        (void)agent_store_key(true, check.id, change->key);
        change->may_be_absent = true;
        return ERR_OK;
    }
    if (!bytes_eq_str(enable, "1") && !bytes_eq_nocase(enable, BYTES_LITERAL("true"))) {
        return err_note_set(note, ERR_BAD_INPUT, "Invalid value for enable: \"%.*s\"",
                            BYTES_PRINT(enable));
    }
    const json_t *body = json_object_get(agent_store_find(agent, true, check.id), "body");
    if (body != NULL) {
        check.notes = json_member_text(body, "Notes"); /* the first reason stays, as in Consul */
    }
    agent_entries_add_check(change->entries, &check);
    return ERR_OK;
}

static enum err parse_local_change(const struct agent *agent, struct http_request *request,
                                   struct registration_change *change, struct err_note *note)
{
    struct bytes id = {NULL, 0};
    bool is_check = agent_match_path_prefix(request, CHECK_PATH "deregister/", &id);
    if (is_check || agent_match_path_prefix(request, SERVICE_PATH "deregister/", &id)) {
        (void)agent_store_key(is_check, id, change->key);
        return ERR_OK;
    }
    return is_register_request(request) ? parse_registration_request(request, change, note)
                                        : parse_maintenance_request(agent, request, change, note);
}

static void apply_local_change(struct agent *agent, struct http_request *request,
                               const struct registration_change *change, bool in_catalog)
{
    /* Until adoption has ended, a "gone" entry also keeps the old registration from returning. */
    bool from_catalog = !in_catalog || !agent->store.is_complete;
    if (change->key[0] != '\0') {
        agent_store_remove(agent, change->key, from_catalog);
    }
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        if (change->replaces.len > 0 && agent_entry_is_check_of(entry, change->replaces) &&
            json_object_get(change->entries, key) == NULL) {
            /* A server does not always end maintenance mode for such a request. */
            agent_store_remove(agent, key,
                               from_catalog || agent_is_maintenance_check_id(agent_key_id(key)));
        }
    }
    agent_store_put(agent, change->entries, web_presented_token(request, true),
                    in_catalog ? NULL : "dirty");
    agent->all_of_files = false;
    agent->listing_etag[0] = '\0';
    agent_checks_fetch(agent);
}

/* Applies a write to the store, and responds when the store is saved. `in_catalog` is true if a
 * server has executed the write. Returns false if only the servers can decide. */
static bool commit_local_write(struct agent *agent, struct http_request *request, bool in_catalog)
{
    struct registration_change change = {.entries = json_object()};
    struct err_note note = {{0}};
    enum err err = in_catalog || may_serve_client_locally(agent, request)
                       ? parse_local_change(agent, request, &change, &note)
                       : ERR_DENIED;
    if (err == ERR_OK && !in_catalog) {
        err = authorize_change(agent, request, &change, &note);
    }
    if (err == ERR_OK) {
        apply_local_change(agent, request, &change, in_catalog);
        agent->store.writer = request;
        agent_store_save(agent);
    }
    json_decref(change.entries);
    return err == ERR_OK || respond_with_error_unless_denied(request, err, &note);
}

/* True if the agent should not wait for a server. An agent that has yet to adopt its registrations
 * tries the servers until a heartbeat has failed. */
static bool has_no_server(const struct agent *agent)
{
    return agent->is_disconnected ||
           (agent->store.is_complete && (!agent->is_known || agent->server.len == 0));
}

void agent_forward_or_write_locally(struct agent *agent, struct http_request *request)
{
    if (is_register_request(request) && !agent_store_has_capacity(agent, request->body.len)) {
        agent_sync_respond_error(request, 429, err_name(ERR_FULL),
                                 "an agent stores at most 16,384 services and checks, and 16 MiB: "
                                 "deregister the services that no longer run");
    } else if (!has_no_server(agent) || !commit_local_write(agent, request, false)) {
        agent->store.writer = request;
        agent_forward(agent, request);
    }
}

/* ---- TTL updates ----------------------------------------------------------------------------- */

struct ttl_update {
    struct bytes id;
    enum registry_status status;
    struct bytes output;
};

/* Returns false unless the request is a valid update of a TTL check. */
static bool parse_ttl_update(struct http_request *request, struct ttl_update *update)
{
    static const char *const PATHS[] = {[REGISTRY_PASSING] = CHECK_PATH "pass/",
                                        [REGISTRY_WARNING] = CHECK_PATH "warn/",
                                        [REGISTRY_CRITICAL] = CHECK_PATH "fail/"};
    struct bytes word = {NULL, 0};
    struct bytes output = {NULL, 0};
    const struct web_field fields[] = {{"status", WEB_STRING, &word},
                                       {"output", WEB_STRING, &output}};
    struct err_note note = {{0}};
    json_t *body = NULL;
    for (size_t status = REGISTRY_PASSING; status < COUNT_OF(PATHS); status++) {
        if (agent_match_path_prefix(request, PATHS[status], &update->id)) {
            update->status = (enum registry_status)status;
            update->output = query_param(request, "note");
            return true;
        }
    }
    bool is_valid = agent_match_path_prefix(request, CHECK_PATH "update/", &update->id) &&
                    web_json_parse(request->body, &body, &note) == ERR_OK &&
                    web_json_fields(body, fields, COUNT_OF(fields), &note) == ERR_OK &&
                    registry_status_parse(word, &update->status);
    const uint8_t *copy = output.len > 0 ? arena_dup(request->arena, output) : NULL;
    update->output = bytes_of(copy, copy != NULL ? output.len : 0);
    json_decref(body);
    return is_valid;
}

/* Responds to a TTL update that no server has executed. `is_lost` is true if the catalog lacks the
 * check. Returns false if only the servers can decide. */
static bool apply_ttl_update_locally(struct agent *agent, struct http_request *request,
                                     bool is_lost)
{
    struct ttl_update update = {.status = REGISTRY_CRITICAL};
    struct err_note note = {{0}};
    if (!may_serve_client_locally(agent, request) || !parse_ttl_update(request, &update)) {
        return false;
    }
    enum err err = authorize_service_or_check_id(agent, request, true, update.id, &note);
    if (err != ERR_OK) {
        return respond_with_error_unless_denied(request, err, &note);
    }
    json_t *entry = agent_store_find(agent, true, update.id);
    if (json_object_get(json_object_get(entry, "body"), "TTL") == NULL) {
        return false;
    }
    agent_store_set_check_status(agent, update.id, update.status, update.output);
    agent_entry_set_flag(entry, "tell", true);
    if (is_lost) {
        agent_mark_for_reregistration(entry);
    }
    http_respond(request, &(struct http_answer){.status = 200});
    agent_store_run_pending_work(agent);
    return true;
}

/* ---- before and after forwarding ------------------------------------------------------------- */

bool agent_try_serving_locally(struct agent *agent, struct http_request *request)
{
    if (!bytes_has_prefix(request->path, BYTES_LITERAL("/v1/agent/")) ||
        is_request_for_other_node(agent, request)) {
        return false;
    }
    if (is_registration_change_request(request)) {
        struct agent_queued_write *write = arena_alloc(request->arena, sizeof(*write));
        if (write == NULL) {
            agent_sync_respond_error(request, 429, err_name(ERR_FULL), err_text(ERR_FULL));
            return true;
        }
        *write = (struct agent_queued_write){.request = request};
        list_push_back(&agent->store.writes, &write->link);
        agent_store_run_pending_work(agent);
        return true;
    }
    if (request->method == HTTP1_METHOD_PUT) {
        return has_no_server(agent) && apply_ttl_update_locally(agent, request, false);
    }
    /* A blocking query waits at a server. With ACLs, the servers know best what a token may see. */
    return !http_query_has(request->query, "hash") &&
           (has_no_server(agent) || (!agent_uses_acls(agent) && agent_catalog_is_behind(agent))) &&
           may_serve_client_locally(agent, request) && agent_local_read(agent, request);
}

bool agent_apply_forwarded_write(struct agent *agent, struct http_request *request, uint16_t status)
{
    bool is_undecided = !agent->stopping && (status == 0 || status == 404 || status >= 500);
    struct ttl_update update = {.status = REGISTRY_CRITICAL};
    if (request == agent->store.writer) {
        agent->store.writer = NULL;
        bool is_taken =
            (status == 200 || is_undecided) && commit_local_write(agent, request, status == 200);
        agent_store_run_pending_work(agent);
        return is_taken;
    }
    if (is_request_for_other_node(agent, request)) {
        return false;
    }
    if (request->method != HTTP1_METHOD_PUT) {
        return is_undecided && status == 0 && may_serve_client_locally(agent, request) &&
               agent_local_read(agent, request);
    }
    if (status == 200 && parse_ttl_update(request, &update)) {
        agent_store_set_check_status(agent, update.id, update.status, update.output);
    }
    return is_undecided && apply_ttl_update_locally(agent, request, status == 404);
}
