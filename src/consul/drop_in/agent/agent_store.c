/* Keeps the client agent's services and checks in memory and in DATA-DIR/flotilla.registered, and
 * runs the operations on them one at a time. agent_store.h describes the entries. */
#include "agent/agent_store.h"

#include "file/file.h"
#include "file/file_replace.h"
#include "log/log.h"

#include <limits.h>
#include <stdio.h>

enum {
    /* Limit (count): The services and checks that a Consul client agent stores. An agent that has
     * this many refuses all registrations. */
    AGENT_STORE_ENTRIES_MAX = 16384,
    /* Limit (bytes): The registrations that a Consul client agent stores, together with the body of
     * a new registration. */
    AGENT_STORE_BYTES_MAX = 16 * 1024 * 1024,
    /* also has space for the largest output of every check */
    STORE_FILE_MAX = 128 * 1024 * 1024
};

/* ---- entries --------------------------------------------------------------------------------- */

json_t *agent_store_find(const struct agent *agent, bool is_check, struct bytes id)
{
    char key[AGENT_KEY_MAX];
    json_t *entry = json_object_get(agent->store.entries, agent_store_key(is_check, id, key));
    return agent_entry_has_flag(entry, "gone") ? NULL : entry;
}

bool agent_store_has_capacity(const struct agent *agent, size_t body_len)
{
    return json_object_size(agent->store.entries) < AGENT_STORE_ENTRIES_MAX &&
           agent->store.text.len + body_len <= AGENT_STORE_BYTES_MAX;
}

void agent_store_put(struct agent *agent, json_t *entries, struct bytes token, const char *flag)
{
    static const char *const KEPT[] = {"status", "output", "status_ms", "tell"};
    const char *key = NULL;
    json_t *entry = NULL;
    json_object_foreach(entries, key, entry)
    {
        const json_t *old = json_object_get(agent->store.entries, key);
        for (size_t i = 0; i < COUNT_OF(KEPT); i++) {
            (void)json_object_set(entry, KEPT[i], json_object_get(old, KEPT[i]));
        }
        (void)json_object_set_new(entry, "token", agent_json_string_from_bytes(token));
        agent_entry_set_ms(entry, "since_ms", agent_now_ms(agent));
        if (flag != NULL) {
            agent_entry_set_flag(entry, flag, true);
        }
        (void)json_object_set(agent->store.entries, key, entry);
    }
    agent->store.probes_due = true;
}

static void store_remove_one(struct agent_store *store, const char *key, bool from_catalog)
{
    json_t *old = json_object_get(store->entries, key);
    if (!from_catalog) {
        (void)json_object_del(store->entries, key);
        return;
    }
    /* The name and token let the same client register the service again without a server. */
    (void)json_object_set_new(store->entries, key,
                              json_pack("{sb sb sO* sO* sO*}", "gone", true, "dirty", true, "name",
                                        json_object_get(old, "name"), "token",
                                        json_object_get(old, "token"), "adopted",
                                        json_object_get(old, "adopted")));
}

void agent_store_remove(struct agent *agent, const char *key, bool from_catalog)
{
    if (agent_key_id(key).len == 0) {
        return;
    }
    AGENT_STORE_FOREACH (&agent->store, other, entry) {
        if (!agent_key_is_check(key) && agent_entry_is_check_of(entry, agent_key_id(key))) {
            store_remove_one(&agent->store, other, from_catalog);
        }
    }
    store_remove_one(&agent->store, key, from_catalog);
    agent->store.probes_due = true;
}

void agent_store_set_check_status(struct agent *agent, struct bytes id, enum registry_status status,
                                  struct bytes output)
{
    json_t *entry = agent_store_find(agent, true, id);
    if (entry != NULL) {
        agent_entry_set_status(entry, status, output);
        agent->store.is_unsaved = true;
    }
}

void agent_store_load_definitions(struct agent *agent)
{
    json_t *defined = agent_sync_copy_definitions(agent->syncer, &agent->store.files_version);
    if (defined == NULL) {
        return;
    }
    json_t *obsolete = json_object();
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        if (agent_entry_has_flag(entry, "file")) {
            (void)json_object_set(obsolete, key, entry);
        }
    }
    json_object_foreach(defined, key, entry)
    {
        struct err_note note = {{0}};
        json_t *entries = json_object();
        if (agent_entries_add_from_json(entries, json_object_get(entry, "body"),
                                        agent_key_is_check(key), &note) == ERR_OK) {
            agent_store_put(agent, entries, json_member_text(entry, "token"), "file");
        }
        json_decref(entries);
    }
    json_object_foreach(obsolete, key, entry)
    {
        if (json_object_get(agent->store.entries, key) == entry) {
            agent_store_remove(agent, key, false); /* the syncer deregisters the definition */
        }
    }
    json_decref(obsolete);
    json_decref(defined);
}

bool agent_store_can_reregister_all(const struct agent *agent)
{
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        if (agent_entry_has_flag(entry, "adopted") && !agent_entry_has_flag(entry, "gone") &&
            (agent_uses_acls(agent) || json_object_get(entry, "body") == NULL)) {
            return false;
        }
    }
    return agent->store.is_complete;
}

/* ---- the file -------------------------------------------------------------------------------- */

/* Returns false if the agent has no data directory. */
static bool store_path(const struct agent *agent, char path[PATH_MAX])
{
    const char *dir = agent->conf->data_dir;
    (void)snprintf(path, PATH_MAX, "%s/flotilla.registered", dir != NULL ? dir : "");
    return dir != NULL;
}

static void store_encode(struct agent_store *store)
{
    json_t *saved = json_object();
    AGENT_STORE_FOREACH (store, key, entry) {
        if (!agent_entry_has_flag(entry, "file")) {
            (void)json_object_set(saved, key, entry);
        }
    }
    json_t *root = json_pack("{sb so}", "complete", store->is_complete, "entries", saved);
    buf_clear(&store->text);
    store->save_err = json_in_write(root, &store->text);
    (void)err_note_set(&store->save_note, ERR_FULL, "the registrations are too large");
    store->save_due = false;
    store->is_unsaved = false;
    json_decref(root);
}

static void store_write(struct job *job)
{
    struct agent *agent = CONTAINER_OF(job, struct agent, store.job);
    struct agent_store *store = &agent->store;
    char path[PATH_MAX];
    if (store->save_err == ERR_OK && store_path(agent, path)) {
        store->save_err =
            file_replace(path, buf_bytes(&store->text), FILE_PRIVATE_SYNCED, &store->save_note);
    }
}

static void store_on_written(struct job *job)
{
    struct agent *agent = CONTAINER_OF(job, struct agent, store.job);
    struct agent_store *store = &agent->store;
    struct http_request *request = store->writer;
    store->is_saving = false;
    store->writer = NULL;
    if (store->save_err != ERR_OK) {
        log_event(LOG_FILES_REFUSED, "detail=%s", store->save_note.text);
        store->is_unsaved = true;
    }
    if (request != NULL && store->save_err != ERR_OK) {
        http_respond_text(request, 500, "the change is in effect, but could not be saved: %s",
                          store->save_note.text);
    } else if (request != NULL) {
        http_respond(request, &(struct http_answer){.status = 200});
    }
    agent_store_run_pending_work(agent);
}

void agent_store_save(struct agent *agent)
{
    struct agent_store *store = &agent->store;
    store_encode(store);
    store->job = (struct job){.work = store_write, .done = store_on_written, .rank = JOB_SHORT};
    store->is_saving = true;
    if (jobs_run(store->jobs, &store->job) != ERR_OK) {
        store_write(&store->job);
        store_on_written(&store->job);
    }
}

static enum err store_read(struct agent_store *store, const char *path, struct err_note *note)
{
    TRY(file_read(path, &store->text, note));
    return agent_entries_parse_store_file(store->entries, buf_bytes(&store->text),
                                          &store->is_complete, note);
}

/* ---- operations ------------------------------------------------------------------------------ */

static bool store_is_busy(const struct agent_store *store)
{
    return store->is_saving || store->writer != NULL || agent_rpc_in_flight(&store->update.rpc);
}

void agent_store_run_pending_work(struct agent *agent)
{
    struct agent_store *store = &agent->store;
    if (agent->stopping) {
        return;
    }
    agent_store_load_definitions(agent);
    while (!store_is_busy(store) && !list_empty(&store->writes)) {
        struct list *first = list_pop_front(&store->writes);
        agent_forward_or_write_locally(
            agent, CONTAINER_OF(first, struct agent_queued_write, link)->request);
    }
    if (agent->is_disconnected && store->probes_due) {
        store->probes_due = false;
        agent_checks_start_from_store(agent);
    }
    if (!store_is_busy(store) && store->save_due) {
        agent_store_save(agent);
    } else if (!store_is_busy(store) && agent->is_known && !agent->is_disconnected) {
        agent_send_next_catalog_update(agent);
    }
}

void agent_store_open(struct agent *agent)
{
    struct agent_store *store = &agent->store;
    struct err_note note = {{0}};
    char path[PATH_MAX];
    *store = (struct agent_store){
        .entries = json_object(), .sent = json_array(), .workers = workers_new()};
    store->probes_due = true;
    store->jobs = jobs_new(store->workers, agent->loop);
    list_init(&store->writes);
    buf_init(&store->text, STORE_FILE_MAX);
    buf_init(&store->update.text, STORE_FILE_MAX);
    enum err err = store_path(agent, path) ? store_read(store, path, &note) : ERR_OK;
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        (void)err_note_wrap(&note, err, "flotilla.registered is rebuilt from the catalog");
        log_event(LOG_FILES_REFUSED, "detail=%s", note.text);
    }
    agent_store_load_definitions(agent);
}

void agent_store_close(struct agent *agent)
{
    struct agent_store *store = &agent->store;
    while (!list_empty(&store->writes)) {
        struct list *first = list_pop_front(&store->writes);
        agent_sync_respond_error(CONTAINER_OF(first, struct agent_queued_write, link)->request, 503,
                                 err_name(ERR_STOPPING), "the agent is stopping");
    }
    while (store->is_saving) {
        loop_turn(agent->loop, CLK_NEVER);
    }
    if (store->is_unsaved || store->save_due) {
        store_encode(store);
        store_write(&store->job);
        store_on_written(&store->job);
    }
    jobs_free(store->jobs);
    workers_free(store->workers);
    json_decref(store->entries);
    json_decref(store->sent);
    buf_done(&store->text);
    buf_done(&store->update.text);
}
