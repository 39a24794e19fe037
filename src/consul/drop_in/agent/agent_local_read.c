/* Responds to reads of the client agent's services and checks from its store, in the same format as
 * a server. */
#include "agent/agent_store.h"

#include "consul_common/consul_rows.h"
#include "regex/regex.h"

enum {
    FILTER_STEPS_MAX = 200 * 1000 * 1000 /* for the whole response; a step is about 1 ns */
};

struct local_read_request {
    struct agent *agent;
    struct http_request *request;
    struct json_out out;
    struct consul_view view;
    struct arena arena;
    size_t usable;              /* number of entries that the client was allowed to read */
    enum registry_status worst; /* of the services in a health response; 0 if there are none */
    const char *word;           /* the name of `worst`, or "maintenance" */
};

static bool may_read_entry(struct local_read_request *read, const json_t *entry)
{
    bool may = json_object_get(entry, "body") != NULL &&
               agent_request_may_use_entry(read->agent, read->request, entry);
    read->usable += may ? 1 : 0;
    return may;
}

static void write_check_json(struct local_read_request *read, struct registry_check *check)
{
    struct registry_instance instance = {.node = 0};
    bool has_service = agent_entry_decode_service(
        agent_store_find(read->agent, false, check->instance_id), &read->arena, &instance);
    check->service = instance.service;
    consul_write_check_on(&read->view, check, read->agent->own_fields[0].value,
                          has_service ? &instance : NULL);
}

/* ---- lists ----------------------------------------------------------------------------------- */

static bool write_entry_json(struct local_read_request *read, const char *key, const json_t *entry)
{
    struct registry_instance instance;
    struct registry_check check;
    if (agent_key_is_check(key) && agent_entry_decode_check(entry, &read->arena, &check)) {
        write_check_json(read, &check);
        return true;
    }
    if (!agent_key_is_check(key) && agent_entry_decode_service(entry, &read->arena, &instance)) {
        consul_write_agent_service(&read->view, &instance);
        json_out_object_end(&read->out);
        return true;
    }
    return false;
}

/* Returns the status of the response, or 0 if the filter is invalid or too expensive. */
static uint16_t render_entry_list(struct local_read_request *read, bool of_checks)
{
    static const struct filter_regex_ops PATTERNS = {regex_compile, regex_search};
    struct http_request *request = read->request;
    const struct filter_cfg cfg = {.row = of_checks ? &CONSUL_ROW_CHECK : &CONSUL_ROW_SERVICE,
                                   .patterns = &PATTERNS,
                                   .arena = request->arena};
    struct filter *filter = NULL;
    struct bytes text = {NULL, 0};
    struct err_note note = {{0}};
    uint64_t steps = FILTER_STEPS_MAX;
    enum err err = http_query_get(request->query, "filter", request->arena, &text);
    if ((err != ERR_OK && err != ERR_NOT_FOUND) ||
        (text.len > 0 && filter_compile(text, &cfg, &filter, &note) != ERR_OK)) {
        return 0;
    }
    json_out_object(&read->out);
    AGENT_STORE_FOREACH (&read->agent->store, key, entry) {
        if (agent_key_is_check(key) != of_checks || !may_read_entry(read, entry)) {
            continue;
        }
        const struct bytes id = agent_key_id(key);
        const struct consul_row row = consul_row_begin(&read->view, &id);
        bool fits = write_entry_json(read, key, entry);
        struct bytes value = bytes_from(buf_bytes(request->out), row.value_from);
        if (read->out.err != ERR_OK ||
            (fits && filter != NULL && filter_evaluate(filter, value, &steps, &fits) != ERR_OK)) {
            return 0;
        }
        if (!fits) {
            read->out = row.before;
            request->out->len = row.from;
        }
        arena_reset(&read->arena);
    }
    json_out_object_end(&read->out);
    return 200;
}

static uint16_t render_service(struct local_read_request *read, struct bytes id)
{
    const json_t *entry = agent_store_find(read->agent, false, id);
    struct registry_instance instance;
    char hash[CONSUL_AGENT_HASH_MAX];
    if (!may_read_entry(read, entry) ||
        !agent_entry_decode_service(entry, &read->arena, &instance)) {
        return 404;
    }
    consul_write_agent_service(&read->view, &instance);
    text_hex64(hash_bytes((struct hash_seed){0, 0}, buf_bytes(read->request->out)), hash);
    json_out_field_str(&read->out, "ContentHash", hash);
    json_out_object_end(&read->out);
    return 200;
}

/* ---- health ---------------------------------------------------------------------------------- */

static void write_service_health(struct local_read_request *read,
                                 const struct registry_instance *instance)
{
    enum registry_status status = REGISTRY_PASSING;
    bool in_maintenance = false;
    json_out_object(&read->out);
    json_out_key(&read->out, "Service");
    consul_write_agent_service(&read->view, instance);
    json_out_object_end(&read->out);
    json_out_field_array(&read->out, "Checks");
    AGENT_STORE_FOREACH (&read->agent->store, key, entry) {
        struct registry_check check;
        if ((agent_entry_is_check_of(entry, instance->id) ||
             agent_entry_is_check_of(entry, BYTES_LITERAL(""))) &&
            agent_entry_decode_check(entry, &read->arena, &check)) {
            status = check.status > status ? check.status : status;
            in_maintenance = in_maintenance || agent_is_maintenance_check_id(check.id);
            write_check_json(read, &check);
        }
    }
    json_out_array_end(&read->out);
    const char *word = in_maintenance ? "maintenance" : registry_status_name(status);
    json_out_field_str(&read->out, "AggregatedStatus", word);
    json_out_object_end(&read->out);
    if (status > read->worst || in_maintenance) {
        read->worst = status;
        read->word = word;
    }
}

static uint16_t render_health(struct local_read_request *read, struct bytes wanted, bool by_id)
{
    static const uint16_t STATUSES[] = {
        [0] = 404, [REGISTRY_PASSING] = 200, [REGISTRY_WARNING] = 429, [REGISTRY_CRITICAL] = 503};
    if (!by_id) {
        json_out_array(&read->out);
    }
    AGENT_STORE_FOREACH (&read->agent->store, key, entry) {
        struct registry_instance instance;
        bool fits = by_id ? bytes_eq(agent_key_id(key), wanted)
                          : bytes_eq_nocase(json_member_text(entry, "name"), wanted);
        if (fits && !agent_key_is_check(key) && may_read_entry(read, entry) &&
            agent_entry_decode_service(entry, &read->arena, &instance)) {
            write_service_health(read, &instance);
            arena_reset(&read->arena);
        }
    }
    if (!by_id) {
        json_out_array_end(&read->out);
    }
    return STATUSES[read->worst];
}

/* ---- the response ---------------------------------------------------------------------------- */

/* Writes the response and returns its status. Returns 0 if the store cannot answer the request. */
static uint16_t render_local_response(struct local_read_request *read)
{
    struct http_request *request = read->request;
    struct bytes rest = {NULL, 0};
    bool of_checks = bytes_eq_str(request->path, "/v1/agent/checks");
    bool by_id = agent_match_path_prefix(request, "/v1/agent/health/service/id/", &rest);
    if (of_checks || bytes_eq_str(request->path, "/v1/agent/services")) {
        return render_entry_list(read, of_checks);
    }
    if (by_id || agent_match_path_prefix(request, "/v1/agent/health/service/name/", &rest)) {
        return render_health(read, rest, by_id);
    }
    return agent_match_path_prefix(request, "/v1/agent/service/", &rest)
               ? render_service(read, rest)
               : 0;
}

static void send_local_response(const struct local_read_request *read, uint16_t status)
{
    struct http_request *request = read->request;
    struct bytes format = http_request_header(request, BYTES_LITERAL("Accept"));
    struct bytes param = {NULL, 0};
    if (http_query_get(request->query, "format", request->arena, &param) == ERR_OK) {
        format = param;
    }
    if (read->word != NULL) {
        request->also =
            (struct http_field){BYTES_LITERAL("X-Consul-Reason"), bytes_of_str(read->word)};
    }
    if (status == 404) {
        buf_clear(request->out);
        agent_sync_respond_error(request, status, err_name(ERR_NOT_FOUND),
                                 "unknown service ID or name");
    } else if (read->word != NULL && (bytes_eq_str(format, "text") ||
                                      bytes_has_prefix(format, BYTES_LITERAL("text/plain")))) {
        buf_clear(request->out);
        http_respond_text(request, status, "%s", read->word);
    } else {
        http_respond(request,
                     &(struct http_answer){.status = status,
                                           .content_type = BYTES_LITERAL("application/json"),
                                           .body = buf_bytes(request->out)});
    }
}

bool agent_local_read(struct agent *agent, struct http_request *request)
{
    struct local_read_request read = {.agent = agent, .request = request};
    if (request->method != HTTP1_METHOD_GET && request->method != HTTP1_METHOD_HEAD) {
        return false;
    }
    agent_store_load_definitions(agent);
    read.view.out = &read.out;
    json_out_init(&read.out, request->out, http_query_has(request->query, "pretty"));
    arena_init(&read.arena, 4096, AGENT_DECODED_MAX);
    uint16_t status = render_local_response(&read);
    arena_done(&read.arena);
    if (status == 0 || read.out.err != ERR_OK || (status == 404 && !agent->store.is_complete) ||
        (agent_uses_acls(agent) && read.usable == 0)) {
        buf_clear(request->out);
        return false;
    }
    send_local_response(&read, status);
    return true;
}
