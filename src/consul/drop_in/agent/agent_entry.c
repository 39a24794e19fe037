/* Converts between registrations and the entries of the client agent's store (agent_store.h). */
#include "agent/agent_store.h"

#include "clk/clk_now.h"
#include "level/level.h"

#include <stdio.h>

enum {
    FILE_DEPTH_MAX = WEB_JSON_DEPTH_MAX + 4
};

const char *agent_store_key(bool is_check, struct bytes id, char key[AGENT_KEY_MAX])
{
    id = registry_id_ok(id, REGISTRY_CHECK_ID_MAX) ? id : BYTES_LITERAL("");
    (void)snprintf(key, AGENT_KEY_MAX, "%s/%.*s", is_check ? "check" : "service", BYTES_PRINT(id));
    return key;
}

const char *agent_key_from_listing(struct bytes name, char key[AGENT_KEY_MAX])
{
    size_t slash = bytes_find(name, '/');
    return agent_store_key(name.data[0] == 'c',
                           bytes_from(name, slash < name.len ? slash + 1 : slash), key);
}

json_t *agent_json_string_from_bytes(struct bytes text)
{
    text.len = bytes_find(text, 0); /* json_in_parse would reject the whole file */
    json_t *string = text.len > 0 ? json_stringn((const char *)text.data, text.len) : NULL;
    return string != NULL ? string : json_string("");
}

/* Uses the wall clock, because a TTL keeps running while the agent is stopped. */
static uint64_t machine_wall_clock_ms(void)
{
    return (uint64_t)clk_machine_us() / 1000;
}

void agent_entry_set_status(json_t *entry, enum registry_status status, struct bytes output)
{
    char text[REGISTRY_OUTPUT_MAX + 1];
    if (output.len > REGISTRY_OUTPUT_MAX) {
        output = registry_output_shorten(output, PROBER_OUTPUT_KEPT, text);
    }
    (void)json_object_set_new(entry, "status", json_string(registry_status_name(status)));
    (void)json_object_set_new(entry, "output", agent_json_string_from_bytes(output));
    agent_entry_set_ms(entry, "status_ms", machine_wall_clock_ms());
}

/* ---- encoding -------------------------------------------------------------------------------- */

static void entry_add_text(json_t *body, const char *name, struct bytes text)
{
    if (text.len > 0) {
        (void)json_object_set_new(body, name, agent_json_string_from_bytes(text));
    }
}

static void entry_add_count(json_t *body, const char *name, uint32_t count)
{
    if (count > 0) {
        (void)json_object_set_new(body, name, json_integer(count));
    }
}

static void entry_add_duration(json_t *body, const char *name, uint64_t ms)
{
    if (ms > 0) {
        (void)json_object_set_new(body, name, json_sprintf("%llums", (unsigned long long)ms));
    }
}

static void append_to_json_array_member(json_t *object, struct bytes name, struct bytes text)
{
    if (json_object_getn(object, (const char *)name.data, name.len) == NULL) {
        (void)json_object_setn_new(object, (const char *)name.data, name.len, json_array());
    }
    (void)json_array_append_new(json_object_getn(object, (const char *)name.data, name.len),
                                agent_json_string_from_bytes(text));
}

/* Adds the fields that say what a check probes. */
static void entry_add_probe_target(json_t *body, const struct registry_check *check)
{
    static const char *const FIELDS[REGISTRY_CHECK_ALIAS + 1][2] = {
        [REGISTRY_CHECK_TCP] = {"TCP", "TCPUseTLS"},
        [REGISTRY_CHECK_UDP] = {"UDP", "TCPUseTLS"},
        [REGISTRY_CHECK_GRPC] = {"GRPC", "GRPCUseTLS"},
        [REGISTRY_CHECK_H2PING] = {"H2PING", "H2PingUseTLS"}};
    struct registry_check_def def = check->def;
    if (FIELDS[check->type][0] != NULL) {
        entry_add_text(body, FIELDS[check->type][0], def.tcp.len > 0 ? def.tcp : def.target);
        agent_entry_set_flag(body, FIELDS[check->type][1], def.tcp_tls);
    }
    if (check->type == REGISTRY_CHECK_HTTP) {
        json_t *headers = json_object();
        for (struct registry_pair pair; registry_pair_next(&def.headers, &pair);) {
            append_to_json_array_member(headers, pair.key, pair.value);
        }
        (void)json_object_set_new(body, "Header", headers);
        entry_add_text(body, "HTTP", def.http);
        entry_add_text(body, "Method", def.method);
        entry_add_text(body, "Body", def.body);
        agent_entry_set_flag(body, "DisableRedirects", def.stays);
    }
    for (struct bytes arg; registry_tag_next(&def.args, &arg);) {
        append_to_json_array_member(body, BYTES_LITERAL("Args"), arg);
    }
    entry_add_text(body, "AliasNode", def.alias_node);
    entry_add_text(body, "AliasService", def.alias_service);
    entry_add_text(body, "TLSServerName", def.tls_name);
    agent_entry_set_flag(body, "TLSSkipVerify", def.tls_any);
}

void agent_entries_add_check(json_t *to, const struct registry_check *check)
{
    const struct registry_check_def *def = &check->def;
    char key[AGENT_KEY_MAX];
    if (bytes_eq_str(check->id, CONSUL_AGENT_BEAT)) {
        return;
    }
    json_t *body = json_pack("{ss}", "Status", registry_status_name(check->status));
    entry_add_text(body, "CheckID", check->id);
    entry_add_text(body, "Name", check->name);
    entry_add_text(body, "Notes", check->notes);
    entry_add_text(body, "ServiceID", check->instance_id);
    entry_add_duration(body, "TTL", def->ttl_ms);
    entry_add_duration(body, "Interval", def->interval_ms);
    entry_add_duration(body, "Timeout", def->timeout_ms);
    entry_add_duration(body, "DeregisterCriticalServiceAfter", def->deregister_critical_after_ms);
    entry_add_count(body, "SuccessBeforePassing", def->success_before_passing);
    entry_add_count(body, "FailuresBeforeWarning", def->failures_before_warning);
    entry_add_count(body, "FailuresBeforeCritical", def->failures_before_critical);
    entry_add_count(body, "OutputMaxSize", def->output_max);
    entry_add_probe_target(body, check);
    json_t *entry = json_pack("{so so ss*}", "body", body, "service",
                              agent_json_string_from_bytes(check->instance_id), "name",
                              check->instance_id.len == 0 ? "" : NULL);
    agent_entry_set_status(entry, check->status, BYTES_LITERAL(""));
    (void)json_object_set_new(to, agent_store_key(true, check->id, key), entry);
}

static enum err entries_add_check_from_json(json_t *to, const json_t *body, struct arena *arena,
                                            struct err_note *note)
{
    struct registry_check check;
    const char *reason = NULL;
    TRY(consul_decode_check(body, true, arena, &check, note));
    if (check.name.len == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "Missing check name");
    }
    check.id = check.id.len > 0 ? check.id : check.name;
    check.node = REGISTRY_OUTSIDE_FIRST;
    enum err err = registry_check_check(&check, LEVEL_NEWEST, &reason);
    if (err != ERR_OK) {
        return err_note_set(note, err, "%s", reason);
    }
    agent_entries_add_check(to, &check);
    return ERR_OK;
}

static enum err entries_add_service_from_json(json_t *to, const json_t *body, struct arena *arena,
                                              struct err_note *note)
{
    struct consul_registration found = {.arena = arena, .level = LEVEL_NEWEST};
    char key[AGENT_KEY_MAX];
    const char *field = NULL;
    json_t *value = NULL;
    void *next = NULL;
    TRY(consul_decode_service(body, &found, note));
    json_t *bare = json_deep_copy(body);
    json_object_foreach_safe(bare, next, field, value)
    {
        if (strcasecmp(field, "check") == 0 || strcasecmp(field, "checks") == 0) {
            (void)json_object_del(bare, field);
        }
    }
    (void)json_object_set_new(to, agent_store_key(false, found.instance.id, key),
                              json_pack("{so so}", "body", bare, "name",
                                        agent_json_string_from_bytes(found.instance.service)));
    for (uint32_t i = 0; i < found.check_count; i++) {
        struct registry_check check = found.checks[i];
        uint8_t id[REGISTRY_CHECK_ID_MAX];
        char name[REGISTRY_NAMES_MAX];
        (void)snprintf(name, sizeof(name), "Service '%.*s' check", BYTES_PRINT(check.service));
        check.name = check.name.len > 0 ? check.name : bytes_of_str(name);
        if (check.id.len == 0) {
            check.id = registry_generated_id(check.instance_id, i + 1, found.check_count, id);
        }
        agent_entries_add_check(to, &check);
    }
    return ERR_OK;
}

enum err agent_entries_add_from_json(json_t *to, const json_t *body, bool is_check,
                                     struct err_note *note)
{
    struct arena arena;
    arena_init(&arena, 4096, AGENT_DECODED_MAX);
    enum err err = is_check ? entries_add_check_from_json(to, body, &arena, note)
                            : entries_add_service_from_json(to, body, &arena, note);
    arena_done(&arena);
    return err;
}

/* ---- decoding -------------------------------------------------------------------------------- */

static bool entry_key_is_valid(const char *key)
{
    char valid[AGENT_KEY_MAX];
    return strchr(key, '/') != NULL && agent_key_id(key).len > 0 &&
           strcmp(key, agent_store_key(agent_key_is_check(key), agent_key_id(key), valid)) == 0;
}

enum err agent_entries_parse_store_file(json_t *to, struct bytes text, bool *ret_complete,
                                        struct err_note *note)
{
    static const char *const DISCARDED[] = {"tell", "seen", "since_ms", "refused", "retry_ms"};
    json_t *root = NULL;
    const char *key = NULL;
    json_t *entry = NULL;
    TRY(json_in_parse(text, FILE_DEPTH_MAX, &root, note));
    json_t *entries = json_object_get(root, "entries");
    enum err err = json_is_object(entries)
                       ? ERR_OK
                       : err_note_set(note, ERR_CORRUPT, "the entries object is missing");
    json_object_foreach(entries, key, entry)
    {
        if (json_is_object(entry) && entry_key_is_valid(key)) {
            for (size_t i = 0; i < COUNT_OF(DISCARDED); i++) {
                (void)json_object_del(entry, DISCARDED[i]);
            }
            (void)json_object_set(to, key, entry);
        } else if (err == ERR_OK) {
            err = err_note_set(note, ERR_CORRUPT, "the entry %s is malformed", key);
        }
    }
    if (err == ERR_OK) {
        *ret_complete = agent_entry_has_flag(root, "complete");
    }
    json_decref(root);
    return err;
}

bool agent_entry_decode_service(const json_t *entry, struct arena *arena,
                                struct registry_instance *ret_instance)
{
    struct consul_registration found = {.arena = arena, .level = LEVEL_NEWEST};
    struct err_note note = {{0}};
    const json_t *body = json_object_get(entry, "body");
    if (body == NULL || consul_decode_service(body, &found, &note) != ERR_OK) {
        return false;
    }
    *ret_instance = found.instance;
    ret_instance->node = REGISTRY_OUTSIDE_FIRST;
    return true;
}

bool agent_entry_decode_check(const json_t *entry, struct arena *arena,
                              struct registry_check *ret_check)
{
    struct registry_check check;
    struct err_note note = {{0}};
    const char *reason = NULL;
    const json_t *body = json_object_get(entry, "body");
    bool runs = !agent_is_maintenance_check_id(json_member_text(body, "CheckID"));
    if (body == NULL || consul_decode_check(body, runs, arena, &check, &note) != ERR_OK) {
        return false;
    }
    check.node = REGISTRY_OUTSIDE_FIRST;
    if (runs && registry_check_check(&check, LEVEL_NEWEST, &reason) != ERR_OK) {
        return false;
    }
    (void)registry_status_parse(json_member_text(entry, "status"), &check.status);
    check.output = json_member_text(entry, "output");
    if (check.type == REGISTRY_CHECK_TTL &&
        machine_wall_clock_ms() > json_member_u64(entry, "status_ms") + check.def.ttl_ms) {
        check.status = REGISTRY_CRITICAL;
        check.output = BYTES_LITERAL("TTL expired");
    }
    *ret_check = check;
    return true;
}
