/* Registers the services and checks that the configuration files define, and deregisters those that
 * the files no longer define.
 *
 * Each name is saved to a file before it is registered. A service whose file is deleted while the
 * process is down is therefore removed at the next start. */
#include "agent_sync/agent_sync_priv.h"

#include "consul_common/consul_agents.h"
#include "consul_common/consul_check_def.h"
#include "file/file.h"
#include "file/file_replace.h"
#include "json_in/json_in.h"
#include "log/log.h"
#include "text/text.h"

#include <limits.h>
#include <stdio.h>

#define REQUEST_TIMEOUT CLK_S(5)

enum {
    REGISTERED_FILE_MAX = 8 * 1024 * 1024,
    AGENT_LIST_DEPTH_MAX = 16,
    REQUEST_TARGET_MAX = 8192
};

/* Writes the path of the file that lists the registered definitions. Returns false if the process
 * has no data directory. */
static bool registered_definitions_file_path(const struct agent_sync_thread_state *syncer,
                                             char path[PATH_MAX])
{
    const char *dir = syncer->cfg.conf->data_dir;
    (void)snprintf(path, PATH_MAX, "%s/flotilla.defined", dir != NULL ? dir : "");
    return dir != NULL;
}

static void save_registered_definitions(const struct agent_sync_thread_state *syncer)
{
    char path[PATH_MAX];
    struct err_note note = {{0}};
    struct buf text;
    buf_init(&text, REGISTERED_FILE_MAX);
    if (registered_definitions_file_path(syncer, path) &&
        json_in_write(syncer->registered, &text) == ERR_OK &&
        file_replace(path, buf_bytes(&text), FILE_PRIVATE_SYNCED, &note) != ERR_OK) {
        log_event(LOG_FILES_REFUSED, "detail=%s", note.text);
    }
    buf_done(&text);
}

static void mark_all_pending(struct agent_sync_thread_state *syncer)
{
    (void)json_object_clear(syncer->pending);
    for (void *at = json_object_iter(syncer->wanted); at != NULL;
         at = json_object_iter_next(syncer->wanted, at)) {
        (void)json_object_set_new(syncer->pending, json_object_iter_key(at), json_false());
    }
}

void agent_sync_set_definitions(struct agent_sync_thread_state *syncer,
                                const struct agent_conf *conf)
{
    const char *token = conf->files_token != NULL     ? conf->files_token
                        : conf->default_token != NULL ? conf->default_token
                        : conf->agent_token != NULL   ? conf->agent_token
                                                      : conf->first_token;
    json_t *wanted = json_deep_copy(conf->defined);
    json_t *before = json_deep_copy(syncer->registered);
    for (void *at = json_object_iter(wanted); at != NULL; at = json_object_iter_next(wanted, at)) {
        json_t *entry = json_object_iter_value(at);
        if (json_object_get(entry, "token") == NULL) {
            (void)json_object_set_new(entry, "token", json_string(token != NULL ? token : ""));
        }
        (void)json_object_set_new(syncer->registered, json_object_iter_key(at),
                                  json_deep_copy(json_object_get(entry, "token")));
    }
    if (!json_equal(before, syncer->registered)) {
        save_registered_definitions(syncer);
    }
    json_decref(before);
    (void)pthread_mutex_lock(&syncer->lock);
    json_decref(syncer->wanted);
    syncer->wanted = wanted;
    syncer->wanted_version++;
    (void)pthread_mutex_unlock(&syncer->lock);
    mark_all_pending(syncer);
}

void agent_sync_definitions_open(struct agent_sync_thread_state *syncer)
{
    char path[PATH_MAX];
    struct buf text;
    buf_init(&text, REGISTERED_FILE_MAX);
    if (!registered_definitions_file_path(syncer, path) ||
        file_read(path, &text, &syncer->last_error) != ERR_OK ||
        json_in_parse(buf_bytes(&text), 1, &syncer->registered, &syncer->last_error) != ERR_OK ||
        !json_is_object(syncer->registered)) {
        json_decref(syncer->registered);
        syncer->registered = json_object();
    }
    buf_done(&text);
    syncer->pending = json_object();
    syncer->first_token_due = syncer->cfg.conf->server && syncer->cfg.conf->acl == AGENT_CONF_YES &&
                              syncer->cfg.conf->first_token != NULL;
    agent_sync_set_definitions(syncer, syncer->cfg.conf);
    syncer->defined_at_start = json_deep_copy(syncer->registered);
}

bool agent_sync_was_defined_at_start(const struct agent_sync_thread_state *syncer, const char *name)
{
    return json_object_get(syncer->defined_at_start, name) != NULL;
}

json_t *agent_sync_copy_definitions(struct agent_sync_thread_state *syncer, uint64_t *version)
{
    (void)pthread_mutex_lock(&syncer->lock);
    json_t *copy = *version != syncer->wanted_version ? json_deep_copy(syncer->wanted) : NULL;
    *version = syncer->wanted_version;
    (void)pthread_mutex_unlock(&syncer->lock);
    return copy;
}

bool agent_sync_has_definition(struct agent_sync_thread_state *syncer, struct bytes name)
{
    (void)pthread_mutex_lock(&syncer->lock);
    bool defines = json_object_getn(syncer->wanted, (const char *)name.data, name.len) != NULL;
    (void)pthread_mutex_unlock(&syncer->lock);
    return defines;
}

static bool check_runs_command(const json_t *check, struct bytes container, const json_t *args)
{
    const json_t *defined = json_object_get(check, "docker_container_id");
    return bytes_eq(bytes_of(json_string_value(defined), json_string_length(defined)), container) &&
           (json_equal(json_object_get(check, "args"), args) ||
            json_equal(json_object_get(check, "script_args"), args));
}

bool agent_sync_defines_script(struct agent_sync_thread_state *syncer, struct registry_list command)
{
    const struct bytes container = consul_take_container(&command);
    json_t *args = json_array();
    bool whole = true;
    bool defines = false;
    for (struct bytes one; whole && registry_tag_next(&command, &one);) {
        whole = json_array_append_new(
                    args, json_stringn(one.len > 0 ? (const char *)one.data : "", one.len)) == 0;
    }
    (void)pthread_mutex_lock(&syncer->lock);
    for (void *at = json_object_iter(syncer->wanted); at != NULL && !defines;
         at = json_object_iter_next(syncer->wanted, at)) {
        const json_t *body = json_object_get(json_object_iter_value(at), "body");
        const json_t *checks = json_object_get(body, "checks");
        defines = check_runs_command(body, container, args);
        for (size_t i = 0; i < json_array_size(checks); i++) {
            defines = defines || check_runs_command(json_array_get(checks, i), container, args);
        }
    }
    (void)pthread_mutex_unlock(&syncer->lock);
    json_decref(args);
    return whole && defines;
}

/* ---- API requests ---------------------------------------------------------------------------- */

struct api_request {
    enum http1_method method;
    const char *path;
    const char *rest; /* appended to `path`, percent-encoded; may be NULL */
    const json_t *token;
    const json_t *body; /* NULL for a request without a body */
};

static bool may_send_requests(struct agent_sync_thread_state *syncer)
{
    (void)pthread_mutex_lock(&syncer->lock);
    bool may = syncer->serves && !syncer->stopping;
    (void)pthread_mutex_unlock(&syncer->lock);
    return may;
}

/* Chooses the address to send an API request to: a server uses its own agent port, and a client
 * agent any running server. Returns false if no server is available. */
static bool choose_api_address(struct agent_sync_thread_state *syncer,
                               struct net_addr *ret_frontend)
{
    struct net_addr addresses[SERVER_LIST_MAX];
    *ret_frontend = syncer->cfg.plan->frontend;
    if (syncer->cfg.conf->server) {
        return !net_addr_is_any(ret_frontend) ||
               net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(ret_frontend),
                             ret_frontend) == ERR_OK;
    }
    size_t count = server_list_addresses(syncer->cfg.servers, true, addresses);
    *ret_frontend = count > 0 ? addresses[loop_clock() / CLK_MS(1) % count] : *ret_frontend;
    return count > 0;
}

static enum err call_server(struct agent_sync_thread_state *syncer, const struct tls_keys *keys,
                            const struct http_call *call, struct http_reply *ret_reply)
{
    struct http_result result;
    http_caller_run(agent_sync_http_caller(syncer, keys), call, 1, &result);
    *ret_reply = result.reply;
    return result.err;
}

/* Sends an API request. Returns ERR_OK for status 200, and ERR_DENIED, with the reason in `note`,
 * if the cluster rejects the request. Other errors may be temporary. The caller must free `reply`
 * in all cases. */
static enum err send_api_request(struct agent_sync_thread_state *syncer,
                                 const struct api_request *request, struct http_reply *reply,
                                 struct err_note *note)
{
    const struct tls_keys keys = keyring_keys(syncer->cfg.keyring);
    char vouched[TOKEN_CACHE_VOUCHED_MAX];
    (void)pthread_mutex_lock(&syncer->lock);
    memcpy(vouched, syncer->vouched, sizeof(vouched));
    (void)pthread_mutex_unlock(&syncer->lock);
    const struct agent_conf *conf = syncer->cfg.conf;
    bool scripts = conf->local_scripts || conf->config.cluster.enable_script_checks;
    const struct http_field fields[] = {
        {BYTES_LITERAL("X-Consul-Token"), json_in_text(request->token)},
        {BYTES_LITERAL(TOKEN_CACHE_VOUCHED), bytes_of_str(vouched)},
        {BYTES_LITERAL(CONSUL_AGENT_NAME),
         bytes_of_str(conf->server ? "" : conf->config.cluster.name)},
        {BYTES_LITERAL(CONSUL_AGENT_SCRIPTS), bytes_of_str(scripts ? "1" : "")}};
    struct http_call call = {.method = request->method,
                             .fields = fields,
                             .field_count = COUNT_OF(fields),
                             .keys = keys.count > 0 ? &keys : NULL,
                             .timeout = REQUEST_TIMEOUT};
    struct buf target;
    struct buf body;
    buf_init(&target, REQUEST_TARGET_MAX);
    buf_init(&body, REGISTERED_FILE_MAX);
    enum err err = buf_append(&target, bytes_of_str(request->path));
    if (err == ERR_OK && request->rest != NULL) {
        err = text_percent_encode(bytes_of_str(request->rest), "", &target);
    }
    if (err == ERR_OK && request->body != NULL) {
        err = json_in_write(request->body, &body);
    }
    call.target = buf_bytes(&target);
    call.body = buf_bytes(&body);
    if (err == ERR_OK) {
        bool can = choose_api_address(syncer, &call.addr) && may_send_requests(syncer);
        err = can ? call_server(syncer, &keys, &call, reply) : ERR_REFUSED;
    }
    buf_done(&target);
    buf_done(&body);
    if (err != ERR_OK || reply->status == 200) {
        return err;
    }
    bool is_final = bytes_eq_str(http_reply_header(reply, BYTES_LITERAL("X-Flotilla-Reason")),
                                 "scripts_disabled");
    return (reply->status >= 500 && !is_final) || reply->status == 429
               ? ERR_NO_LEADER
               : err_note_set(note, ERR_DENIED, "%.*s", BYTES_PRINT(buf_bytes(&reply->body)));
}

/* Bootstraps ACLs with the configured initial management token. A cluster that already has tokens
 * rejects the request, which is not treated as an error. */
static enum err bootstrap_initial_token(struct agent_sync_thread_state *syncer)
{
    const struct agent_conf *conf = syncer->cfg.conf;
    struct http_reply reply = {.status = 0};
    struct err_note note = {{0}};
    bool denies = conf->acl_default != NULL && strcmp(conf->acl_default, "deny") == 0;
    json_t *body = json_pack("{ss}", "InitialManagement", conf->first_token);
    const struct api_request request = {.method = HTTP1_METHOD_PUT,
                                        .path = denies ? "/v1/acl/bootstrap"
                                                       : "/v1/acl/bootstrap?default=allow",
                                        .body = body};
    enum err err = send_api_request(syncer, &request, &reply, &note);
    if (err == ERR_DENIED && reply.status != 403) {
        log_event(LOG_DEFINITION_REFUSED, "what=%s detail=%s", "initial_management", note.text);
    }
    syncer->first_token_due = err != ERR_OK && err != ERR_DENIED;
    json_decref(body);
    http_reply_done(&reply);
    return syncer->first_token_due ? err : ERR_OK;
}

/* Deregisters the service or check `key`. First checks that this node has the ID, because
 * deregistering it could otherwise remove another node's entry. */
static enum err deregister_definition(struct agent_sync_thread_state *syncer, const char *key,
                                      const json_t *token, struct err_note *note)
{
    bool is_check = key[0] == 'c';
    const char *id = strchr(key, '/') != NULL ? strchr(key, '/') + 1 : "";
    struct http_reply reply = {.status = 0};
    struct api_request request = {.method = HTTP1_METHOD_GET,
                                  .path = is_check ? "/v1/agent/checks" : "/v1/agent/services",
                                  .token = token};
    json_t *own = NULL;
    enum err err = send_api_request(syncer, &request, &reply, note);
    if (err == ERR_OK) {
        err = json_in_parse(buf_bytes(&reply.body), AGENT_LIST_DEPTH_MAX, &own, NULL);
    }
    http_reply_done(&reply);
    if (err == ERR_OK && json_object_get(own, id) != NULL) {
        request.method = HTTP1_METHOD_PUT;
        request.path = is_check ? "/v1/agent/check/deregister/" : "/v1/agent/service/deregister/";
        request.rest = id;
        err = send_api_request(syncer, &request, &reply, note);
        http_reply_done(&reply);
    }
    json_decref(own);
    return err;
}

static enum err register_definition(struct agent_sync_thread_state *syncer, const char *key,
                                    struct err_note *note)
{
    const json_t *entry = json_object_get(syncer->wanted, key);
    struct http_reply reply = {.status = 0};
    const struct api_request request = {
        .method = HTTP1_METHOD_PUT,
        .path = key[0] == 'c'
                    ? "/v1/agent/check/register"
                    : "/v1/agent/service/register?replace-existing-checks&" CONSUL_FROM_FILES,
        .token = json_object_get(entry, "token"),
        .body = json_object_get(entry, "body")};
    enum err err = send_api_request(syncer, &request, &reply, note);
    http_reply_done(&reply);
    return err;
}

/* ---- reconciling ----------------------------------------------------------------------------- */

/* Registers the pending definitions whose keys start with `first` ('s' for services, 'c' for
 * checks). A rejected definition is logged once and does not stop the others. */
static enum err register_pending_definitions(struct agent_sync_thread_state *syncer, char first,
                                             struct err_note *note)
{
    enum err err = ERR_OK;
    for (void *at = json_object_iter(syncer->pending); at != NULL && err == ERR_OK;) {
        void *next = json_object_iter_next(syncer->pending, at);
        const char *key = json_object_iter_key(at);
        err = key[0] == first ? register_definition(syncer, key, note) : ERR_NOT_FOUND;
        if (err == ERR_OK) {
            (void)json_object_del(syncer->pending, key);
        } else if (err == ERR_DENIED) {
            if (json_is_false(json_object_iter_value(at))) {
                log_event(LOG_DEFINITION_REFUSED, "what=%s detail=%s", key, note->text);
            }
            (void)err_note_wrap(note, err, "%s", key);
            (void)json_object_iter_set_new(syncer->pending, at, json_true());
        }
        err = err == ERR_DENIED || err == ERR_NOT_FOUND ? ERR_OK : err;
        at = next;
    }
    return err;
}

/* Deregisters the definitions that are no longer in the files. If the cluster rejects a removal, it
 * is logged and not retried. */
static enum err deregister_obsolete(struct agent_sync_thread_state *syncer, struct err_note *note)
{
    size_t before = json_object_size(syncer->registered);
    enum err err = ERR_OK;
    for (void *at = json_object_iter(syncer->registered); at != NULL && err == ERR_OK;) {
        void *next = json_object_iter_next(syncer->registered, at);
        const char *key = json_object_iter_key(at);
        if (json_object_get(syncer->wanted, key) == NULL) {
            err = deregister_definition(syncer, key, json_object_iter_value(at), note);
            if (err == ERR_DENIED) {
                log_event(LOG_DEFINITION_REFUSED, "what=%s detail=%s", key, note->text);
                err = ERR_OK;
            }
            if (err == ERR_OK) {
                (void)json_object_del(syncer->registered, key);
            }
        }
        at = next;
    }
    if (json_object_size(syncer->registered) != before) {
        save_registered_definitions(syncer);
    }
    return err;
}

bool agent_sync_apply_definitions(struct agent_sync_thread_state *syncer, struct err_note *note)
{
    (void)pthread_mutex_lock(&syncer->lock);
    bool register_all = syncer->register_all;
    syncer->register_all = false;
    (void)pthread_mutex_unlock(&syncer->lock);
    if (register_all) {
        mark_all_pending(syncer);
    }
    enum err err = syncer->first_token_due ? bootstrap_initial_token(syncer) : ERR_OK;
    if (err == ERR_OK) {
        err = register_pending_definitions(syncer, 's', note);
    }
    if (err == ERR_OK) {
        err = register_pending_definitions(syncer, 'c', note);
    }
    if (err == ERR_OK) {
        err = deregister_obsolete(syncer, note);
    }
    return err == ERR_OK && json_object_size(syncer->pending) == 0;
}
