/* Copies the registrations of the client agent's node from the catalog into its store.
 *
 * An agent does this once, when it has no complete store: after an upgrade from a version that
 * stored nothing, or with an empty disk. The agent removes nothing from the catalog before that. */
#include "agent/agent_store.h"

#include "registry/registry_entry.h"

/* Stores those of `entries` that neither the store nor the files have. Takes over `entries`. */
static void import_catalog_entries_to_store(struct agent *agent, json_t *entries)
{
    const char *key = NULL;
    json_t *entry = NULL;
    void *next = NULL;
    json_object_foreach_safe(entries, next, key, entry)
    {
        struct bytes service = json_member_text(entry, "service");
        const json_t *parent = agent_store_find(agent, false, service);
        /* The files define all checks of their services, except for maintenance. */
        bool is_orphan = service.len > 0 &&
                         (parent == NULL || (agent_entry_has_flag(parent, "file") &&
                                             !agent_is_maintenance_check_id(agent_key_id(key))));
        if (is_orphan || agent_key_id(key).len == 0 ||
            json_object_get(agent->store.entries, key) != NULL ||
            agent_sync_was_defined_at_start(agent->syncer, key)) {
            (void)json_object_del(entries, key);
        }
    }
    agent_store_put(agent, entries, BYTES_LITERAL(""), "adopted");
    json_decref(entries);
}

/* Adds a row of /v1/agent/checks to `to`. Probed checks are skipped, because such a row hides their
 * secrets. */
static void adopt_check(json_t *to, json_t *row)
{
    struct err_note note = {{0}};
    struct bytes type = json_member_text(row, "Type");
    if (bytes_eq_str(type, "maintenance")) {
        struct registry_check check = {.node = REGISTRY_OUTSIDE_FIRST};
        uint8_t id[REGISTRY_CHECK_ID_MAX];
        registry_maintenance_check(&check, json_member_text(row, "ServiceID"),
                                   json_member_text(row, "Notes"), id);
        agent_entries_add_check(to, &check);
    } else if (bytes_eq_str(type, "ttl") || bytes_eq_str(type, "alias")) {
        json_t *body = json_copy(json_object_get(row, "Definition"));
        (void)json_object_update_missing(body, row);
        enum err err = agent_entries_add_from_json(to, body, true, &note);
        (void)err; /* the check stays in the catalog without a copy */
        json_decref(body);
    }
}

static void adopt_services_or_checks(struct agent *agent, struct bytes answer, bool of_checks)
{
    struct err_note note = {{0}};
    json_t *rows = NULL;
    json_t *entries = json_object();
    const char *id = NULL;
    json_t *row = NULL;
    enum err err = json_in_parse(answer, WEB_JSON_DEPTH_MAX + 1, &rows, &note);
    json_object_foreach(rows, id, row)
    {
        if (of_checks) {
            adopt_check(entries, row);
        } else {
            err = agent_entries_add_from_json(entries, row, false, &note);
        }
    }
    /* import_checks_from_catalog_list keeps the name of whatever could not be read here */
    (void)err;
    import_catalog_entries_to_store(agent, entries);
    json_decref(rows);
}

static void import_checks_from_catalog_list(struct agent *agent, struct bytes listing)
{
    struct reader r = reader_of(listing);
    struct registry_check row;
    char key[AGENT_KEY_MAX];
    json_t *names = json_object();
    json_t *checks = json_object();
    for (struct bytes name; (name = read_blob(&r, reader_left(&r))).len > 0;) {
        (void)json_object_set_new(names, agent_key_from_listing(name, key), json_object());
    }
    while (reader_left(&r) > 0 &&
           registry_entry_read_check(&r, REGISTRY_OUTSIDE_FIRST, &row) == ERR_OK) {
        row.status = REGISTRY_CRITICAL; /* a later registration must not start as passing */
        agent_entries_add_check(checks, &row);
    }
    import_catalog_entries_to_store(agent, checks);
    import_catalog_entries_to_store(agent, names);
    agent->store.is_complete = reader_ok(&r);
    agent->store.save_due = true;
}

void agent_import_catalog_registrations(struct agent *agent, struct bytes answer)
{
    if (agent->step == AGENT_ADOPTS_REST) {
        import_checks_from_catalog_list(agent, answer);
    } else if (agent->step == AGENT_ADOPTS_SERVICES || agent->step == AGENT_ADOPTS_CHECKS) {
        adopt_services_or_checks(agent, answer, agent->step == AGENT_ADOPTS_CHECKS);
    }
}
