/* Keeps the catalog in step with the client agent's store (Consul's "anti-entropy").
 *
 * The agent registers everything again when it joins or regains its servers. In between, it
 * compares the store with each listing of its node (CONSUL_AGENT_CHECKS). */
#include "agent/agent_store.h"

#include "log/log.h"
#include "registry/registry_entry.h"

enum {
    RETRY_MS = 3000,
    RETRY_REFUSED_MS = 10 * 1000,
    SWEEP_EVERY_MS = 30 * 1000
};

/* ---- comparing ------------------------------------------------------------------------------- */

void agent_mark_for_reregistration(json_t *entry)
{
    agent_entry_set_flag(entry, "dirty", true);
    agent_entry_set_flag(entry, "seen", false);
    agent_entry_set_flag(entry, "tell",
                         json_object_get(json_object_get(entry, "body"), "TTL") != NULL);
}

void agent_catalog_resync_all(struct agent *agent)
{
    struct arena arena;
    arena_init(&arena, 4096, AGENT_DECODED_MAX);
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        struct registry_instance instance = {.enable_tag_override = false};
        struct bytes service = json_member_text(entry, "service");
        if (service.len > 0 && agent_store_find(agent, false, service) == NULL) {
            agent_store_remove(agent, key, false); /* the files no longer define its service */
            continue;
        }
        (void)(!agent_key_is_check(key) && agent_entry_decode_service(entry, &arena, &instance));
        /* The syncer registers the definitions of the files. Adopted entries, and services whose
         * tags others may change, are registered only if the catalog lacks them. */
        if (!agent_entry_has_flag(entry, "file") && !agent_entry_has_flag(entry, "adopted") &&
            !instance.enable_tag_override) {
            agent_entry_set_flag(entry, "dirty", true);
        }
        agent_entry_set_flag(entry, "seen", false);
        agent_entry_set_ms(entry, "retry_ms", 0);
        arena_reset(&arena);
    }
    arena_done(&arena);
    agent->store.sweep_ms = 0;
    agent->store.is_compared = false;
    agent->listing_etag[0] = '\0';
}

bool agent_has_tag_override(const struct agent *agent)
{
    struct arena arena;
    bool has = false;
    arena_init(&arena, 4096, AGENT_DECODED_MAX);
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        struct registry_instance instance;
        has = has ||
              (!agent_key_is_check(key) && agent_entry_decode_service(entry, &arena, &instance) &&
               instance.enable_tag_override);
        arena_reset(&arena);
    }
    arena_done(&arena);
    return has;
}

/* Returns the keys in a listing as a JSON object. The value is true for services and node checks.
 * It is false for the checks of services, which the agent never sweeps: they are listed only if
 * probed, or for maintenance mode, which an operator can also start at a server. */
static json_t *parse_listed_keys(struct bytes listing)
{
    struct reader r = reader_of(listing);
    struct registry_check row;
    char key[AGENT_KEY_MAX];
    json_t *keys = json_object();
    for (struct bytes name; (name = read_blob(&r, reader_left(&r))).len > 0;) {
        (void)agent_key_from_listing(name, key);
        bool is_of_service = agent_key_is_check(key) && registry_is_maintenance(agent_key_id(key));
        (void)json_object_set_new(keys, key, json_boolean(!is_of_service));
    }
    while (reader_left(&r) > 0 &&
           registry_entry_read_check(&r, REGISTRY_OUTSIDE_FIRST, &row) == ERR_OK) {
        agent_entry_set_flag(keys, agent_store_key(true, row.id, key), row.instance_id.len == 0);
    }
    return keys;
}

/* True if the catalog has the entry. A listing omits the TTL and alias checks of services, so those
 * checks count as present together with their service. */
static bool catalog_has_entry(const json_t *listed, const char *key, const json_t *entry)
{
    const json_t *body = json_object_get(entry, "body");
    struct bytes service = json_member_text(entry, "service");
    char parent[AGENT_KEY_MAX];
    bool is_probed =
        json_object_get(body, "Interval") != NULL && json_object_get(body, "TTL") == NULL;
    bool is_omitted =
        service.len > 0 && !is_probed && !agent_is_maintenance_check_id(agent_key_id(key));
    return json_object_get(listed, is_omitted ? agent_store_key(false, service, parent) : key) !=
           NULL;
}

/* True if the servers have removed the service `id` because of DeregisterCriticalServiceAfter. The
 * servers time that period; its half only rules out a listing from a server that lags. */
static bool was_service_reaped(const struct agent *agent, struct bytes id, struct arena *arena)
{
    const json_t *service = agent_store_find(agent, false, id);
    uint64_t age_ms = agent_now_ms(agent) - json_member_u64(service, "since_ms");
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        struct registry_check check;
        if (agent_entry_is_check_of(entry, id) && agent_entry_decode_check(entry, arena, &check) &&
            check.status == REGISTRY_CRITICAL && check.def.deregister_critical_after_ms > 0 &&
            age_ms >= check.def.deregister_critical_after_ms / 2) {
            return true;
        }
    }
    return false;
}

/* Handles an entry that the catalog lacks. */
static void reregister_or_drop_missing_entry(struct agent *agent, const char *key,
                                             struct arena *arena)
{
    json_t *entry = agent_store_find(agent, agent_key_is_check(key), agent_key_id(key));
    if (entry == NULL) {
        return;
    }
    if (json_object_get(entry, "body") == NULL ||
        (!agent_key_is_check(key) && agent_entry_has_flag(entry, "seen") &&
         was_service_reaped(agent, agent_key_id(key), arena))) {
        agent_store_remove(agent, key, false);
        agent->store.save_due = true;
    } else {
        agent_mark_for_reregistration(entry);
    }
}

/* True if `entry` is the maintenance mode of a service, and an operator has ended it at a
 * server. */
static bool has_maintenance_ended(const json_t *listed, const char *key, const json_t *entry)
{
    char parent[AGENT_KEY_MAX];
    return agent_key_is_check(key) && registry_is_maintenance(agent_key_id(key)) &&
           agent_entry_has_flag(entry, "seen") && !agent_entry_has_flag(entry, "dirty") &&
           json_object_get(
               listed, agent_store_key(false, json_member_text(entry, "service"), parent)) != NULL;
}

/* Deregisters what the catalog has on this node and the agent does not know. */
static void deregister_unknown_entries(struct agent *agent, json_t *listed)
{
    const char *key = NULL;
    json_t *value = NULL;
    json_object_foreach(listed, key, value)
    {
        if (json_is_true(value) && json_object_get(agent->store.entries, key) == NULL &&
            !agent_sync_has_definition(agent->syncer, bytes_of_str(key))) {
            agent_store_remove(agent, key, true);
        }
    }
    agent->store.sweep_ms = agent_now_ms(agent) + SWEEP_EVERY_MS;
}

void agent_reconcile_with_catalog(struct agent *agent, struct bytes listing)
{
    json_t *listed = parse_listed_keys(listing);
    json_t *missing = json_array();
    struct arena arena;
    arena_init(&arena, 4096, AGENT_DECODED_MAX);
    agent_store_load_definitions(agent);
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        bool is_left_to_syncer =
            agent_entry_has_flag(entry, "file") && !agent_entry_has_flag(entry, "seen");
        if (catalog_has_entry(listed, key, entry)) {
            agent_entry_set_flag(entry, "seen", true);
        } else if (has_maintenance_ended(listed, key, entry)) {
            agent_store_remove(agent, key, false);
            agent->store.save_due = true;
        } else if (!is_left_to_syncer) {
            (void)json_array_append_new(missing, json_string(key));
        }
    }
    JSON_IN_FOREACH (name, missing) {
        reregister_or_drop_missing_entry(agent, json_string_value(name), &arena);
        arena_reset(&arena);
    }
    if (agent->store.is_complete && agent_now_ms(agent) >= agent->store.sweep_ms) {
        deregister_unknown_entries(agent, listed);
    }
    agent->store.is_compared = true;
    arena_done(&arena);
    json_decref(missing);
    json_decref(listed);
    agent_store_run_pending_work(agent);
}

/* ---- updating -------------------------------------------------------------------------------- */

static bool entry_needs_update(const json_t *entry)
{
    return agent_entry_has_flag(entry, "dirty") || agent_entry_has_flag(entry, "tell");
}

bool agent_catalog_is_behind(const struct agent *agent)
{
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        if (entry_needs_update(entry) && !agent_entry_has_flag(entry, "refused")) {
            return true;
        }
    }
    return false;
}

static void mark_sent_entries_synced(struct agent *agent)
{
    struct agent_store *store = &agent->store;
    for (size_t i = 0; i < json_array_size(store->sent); i++) {
        json_t *entry = json_array_get(store->sent, i);
        agent_entry_set_flag(entry, "dirty", false);
        agent_entry_set_flag(entry, "refused", false);
        agent_entry_set_ms(entry, "since_ms", agent_now_ms(agent));
    }
    if (agent_entry_has_flag(json_object_get(store->entries, store->sent_key), "gone") &&
        json_object_get(store->entries, store->sent_key) == json_array_get(store->sent, 0)) {
        (void)json_object_del(store->entries, store->sent_key);
    }
    store->is_unsaved = true;
    agent->listing_etag[0] = '\0';
}

static void on_catalog_update_response(struct agent_rpc *rpc, enum err err)
{
    struct agent *agent = CONTAINER_OF(rpc, struct agent, store.update.rpc);
    struct agent_store *store = &agent->store;
    json_t *entry = json_array_get(store->sent, 0);
    uint16_t status = err == ERR_OK ? rpc->fetch.status : 0;
    bool is_refused = status >= 400 && status < 500 && status != 429;
    if (status == 200 && !store->sent_status) {
        mark_sent_entries_synced(agent);
    } else if (store->sent_status && status == 404) {
        agent_mark_for_reregistration(entry);
    } else if (status != 200) {
        if (is_refused && !agent_entry_has_flag(entry, "refused")) {
            log_event(LOG_DEFINITION_REFUSED, "what=%s detail=%.*s", store->sent_key,
                      BYTES_PRINT(rpc->fetch.answer));
        }
        agent_entry_set_flag(entry, "tell",
                             store->sent_status || agent_entry_has_flag(entry, "tell"));
        for (size_t i = 0; i < json_array_size(store->sent); i++) {
            agent_entry_set_flag(json_array_get(store->sent, i), "refused", is_refused);
        }
    }
    if (status != 200) {
        agent_entry_set_ms(entry, "retry_ms",
                           agent_now_ms(agent) + (is_refused ? RETRY_REFUSED_MS : RETRY_MS));
    }
    /* After a temporary failure, the next heartbeat resumes the updates. */
    if (status == 200 || is_refused || !list_empty(&store->writes)) {
        agent_store_run_pending_work(agent);
    }
    if (status == 200 && !agent_rpc_in_flight(rpc)) {
        agent_checks_fetch(agent);
    }
}

/* Returns the registration of a check. A TTL check starts with its current status if the catalog
 * lacks it, which no listing may have shown. The catalog keeps the status of a check that it
 * has. */
static json_t *catalog_check_body(const json_t *entry)
{
    json_t *body = json_copy(json_object_get(entry, "body"));
    struct registry_check check;
    struct arena arena;
    arena_init(&arena, 4096, AGENT_DECODED_MAX);
    if (agent_entry_decode_check(entry, &arena, &check) && check.type == REGISTRY_CHECK_TTL) {
        (void)json_object_set_new(body, "Status", json_string(registry_status_name(check.status)));
    }
    arena_done(&arena);
    return body;
}

/* Returns the registration of a service with its checks, so that the catalog never has the service
 * without them. Adds the checks to `sent`. */
static json_t *catalog_service_body(struct agent_store *store, struct bytes id, json_t *service)
{
    json_t *body = json_copy(json_object_get(service, "body"));
    json_t *checks = json_array();
    AGENT_STORE_FOREACH (store, key, entry) {
        if (agent_entry_is_check_of(entry, id) &&
            !agent_is_maintenance_check_id(agent_key_id(key)) &&
            json_array_size(checks) < REGISTRY_CHECKS_MAX) {
            (void)json_array_append_new(checks, catalog_check_body(entry));
            (void)json_array_append(store->sent, entry);
        }
    }
    (void)json_object_set_new(body, "Checks", checks);
    return body;
}

static enum err build_maintenance_request_url(const json_t *entry, struct buf *to)
{
    struct bytes service = json_member_text(entry, "service");
    TRY(buf_printf(to,
                   service.len > 0 ? "/v1/agent/service/maintenance/" : "/v1/agent/maintenance"));
    TRY(text_percent_encode(service, "", to));
    TRY(buf_printf(to, "?enable=true&reason="));
    return text_percent_encode(json_member_text(json_object_get(entry, "body"), "Notes"), "", to);
}

/* Sends a registration with the token of its entry, so that the servers' ACLs apply to it. */
static void set_update_token(struct agent *agent, const json_t *entry)
{
    struct agent_store *store = &agent->store;
    struct bytes token = json_member_text(entry, "token");
    token = token.len > 0 ? token : agent->default_token;
    token = token.len == 0 && agent_entry_has_flag(entry, "adopted") ? agent->own_fields[1].value
                                                                     : token;
    store->fields[0] = agent->own_fields[0];
    /* The agent checks its script settings again before it runs a script. */
    store->fields[1] = (struct http_field){BYTES_LITERAL(CONSUL_AGENT_SCRIPTS), BYTES_LITERAL("1")};
    store->fields[2] = (struct http_field){BYTES_LITERAL("X-Consul-Token"), token};
    store->update.rpc.fetch.fields = store->fields;
    store->update.rpc.fetch.field_count = token.len > 0 ? 3 : 2;
}

static void catalog_send_entry(struct agent *agent, const char *key, json_t *entry)
{
    struct agent_store *store = &agent->store;
    struct buf *text = &store->update.text;
    bool is_check = agent_key_is_check(key);
    bool is_gone = agent_entry_has_flag(entry, "gone");
    json_t *body = NULL;
    buf_clear(text);
    if (is_gone) {
        CHECK_OK(buf_printf(text, "/v1/catalog/deregister"));
        body = json_pack("{ss so}", "Node", agent->conf->config.cluster.name,
                         is_check ? "CheckID" : "ServiceID",
                         agent_json_string_from_bytes(agent_key_id(key)));
    } else if (is_check && agent_is_maintenance_check_id(agent_key_id(key))) {
        text->len = build_maintenance_request_url(entry, text) == ERR_OK ? text->len : 0;
    } else {
        CHECK_OK(buf_printf(text, "/v1/agent/%s/register", is_check ? "check" : "service"));
        body = is_check ? catalog_check_body(entry)
                        : catalog_service_body(store, agent_key_id(key), entry);
    }
    size_t target_len = text->len;
    /* On error send an empty body, which the server rejects. */
    text->len = body != NULL && json_in_write(body, text) == ERR_OK ? text->len : target_len;
    json_decref(body);
    agent_own_rpc_start(agent, &store->update, HTTP1_METHOD_PUT, target_len,
                        on_catalog_update_response);
    if (!is_gone) {
        set_update_token(agent, entry);
    }
}

static void catalog_send_status(struct agent *agent, const char *key, json_t *entry)
{
    struct registry_check check = {.status = REGISTRY_CRITICAL};
    struct arena arena;
    arena_init(&arena, 4096, AGENT_DECODED_MAX);
    (void)agent_entry_decode_check(entry, &arena, &check);
    agent_entry_set_flag(entry, "tell", false);
    agent_report_check_status(agent, &agent->store.update, agent_key_id(key), check.status,
                              check.output, on_catalog_update_response);
    arena_done(&arena);
}

/* Returns the rank of an entry's update; the highest rank goes first. Checks go before other
 * services, because maintenance and node checks keep traffic away. 0 means that the update must
 * wait. */
static int catalog_update_priority(const struct agent *agent, const char *key, const json_t *entry)
{
    if (!entry_needs_update(entry) || json_member_u64(entry, "retry_ms") > agent_now_ms(agent)) {
        return 0;
    }
    if (!agent_key_is_check(key)) {
        return 1;
    }
    const json_t *service = agent_store_find(agent, false, json_member_text(entry, "service"));
    return agent_entry_has_flag(service, "dirty") ? 0 : 2;
}

void agent_send_next_catalog_update(struct agent *agent)
{
    struct agent_store *store = &agent->store;
    const char *next = NULL;
    int highest = 0;
    AGENT_STORE_FOREACH (store, key, entry) {
        int rank = catalog_update_priority(agent, key, entry);
        next = rank > highest ? key : next;
        highest = rank > highest ? rank : highest;
    }
    /* The first listing shows which TTL checks have lost their status, so it must come first. */
    if (next == NULL || !store->is_compared) {
        return;
    }
    entry = json_object_get(store->entries, next);
    CHECK_OK(bytes_to_cstr(bytes_of_str(next), store->sent_key, sizeof(store->sent_key)));
    (void)json_array_clear(store->sent);
    (void)json_array_append(store->sent, entry);
    store->sent_status = !agent_entry_has_flag(entry, "dirty");
    if (store->sent_status) {
        catalog_send_status(agent, next, entry);
    } else {
        catalog_send_entry(agent, next, entry);
    }
}
