/* Declares the client agent's store of services and checks (ADR 0090).
 *
 *   client --> agent_local_write.c --> server (if reachable) --> store --> file --> response
 *   store --> agent_anti_entropy.c --> server        (anti-entropy)
 *
 * The store maps "service/ID" and "check/ID" to entries, which are JSON objects:
 *
 *   body      the registration. A service's checks are entries of their own. An adopted entry that
 *             the agent's token could not read has no body.
 *   token     the token of the registration; empty for the default token
 *   name      a service's name; empty for a node check, absent for a service check
 *   service   the ID of a check's service; empty for a node check
 *   status, output, status_ms     a check's latest result, and its wall-clock time
 *   file      the configuration files define the entry, so the entry is not saved
 *   adopted   the entry was copied from the catalog, so its token is unknown
 *   gone      the entry was deregistered, and the catalog may still have it
 *   dirty     the catalog must be updated
 *
 * These members are discarded at startup:
 *
 *   tell      the catalog lacks the latest result of a TTL check
 *   seen      the catalog has listed the entry since `since_ms`, the time of its registration
 *   refused   the servers rejected the last update
 *   retry_ms  the earliest time of the next update
 *
 * At most one client write, catalog update or save is in progress, so the store and the catalog see
 * changes in the same order. Everything runs on the loop's thread, except the writing of the
 * file. */
#ifndef AGENT_AGENT_STORE_H
#define AGENT_AGENT_STORE_H

#include "agent/agent_priv.h"
#include "consul_common/consul_common.h"
#include "json_in/json_member.h"

enum {
    AGENT_DECODED_MAX = 4 * 1024 * 1024 /* arena limit for decoding one registration */
};

/* A client's write that waits for its turn, allocated in the request's arena. */
struct agent_queued_write {
    struct list link;
    struct http_request *request;
};

/* Iterates over the store. The body may delete the current entry, but no other entry. */
#define AGENT_STORE_FOREACH(store, key, entry)                                                     \
    const char *key = NULL;                                                                        \
    json_t *entry = NULL;                                                                          \
    void *entry##_next = NULL;                                                                     \
    json_object_foreach_safe((store)->entries, entry##_next, key, entry)

static inline bool agent_entry_has_flag(const json_t *entry, const char *flag)
{
    return json_member_is_true(entry, flag);
}

static inline void agent_entry_set_flag(json_t *entry, const char *flag, bool value)
{
    (void)json_object_set_new(entry, flag, json_boolean(value));
}

static inline void agent_entry_set_ms(json_t *entry, const char *member, uint64_t ms)
{
    (void)json_object_set_new(entry, member, json_integer((json_int_t)ms));
}

/* True if `entry` is a registered check of the service `id`, or of the node if `id` is empty. */
static inline bool agent_entry_is_check_of(const json_t *entry, struct bytes id)
{
    return json_object_get(entry, "service") != NULL && !agent_entry_has_flag(entry, "gone") &&
           bytes_eq(json_member_text(entry, "service"), id);
}

static inline bool agent_key_is_check(const char *key)
{
    return key[0] == 'c';
}

static inline struct bytes agent_key_id(const char *key)
{
    return bytes_of_str(strchr(key, '/') + 1);
}

static inline bool agent_is_maintenance_check_id(struct bytes check_id)
{
    return registry_is_maintenance(check_id) || bytes_eq(check_id, REGISTRY_NODE_MAINTENANCE);
}

static inline uint64_t agent_now_ms(const struct agent *agent)
{
    return loop_now(agent->loop) / CLK_MS(1);
}

/* True if ACLs may be in force, so that the agent cannot serve every client on its own. */
static inline bool agent_uses_acls(const struct agent *agent)
{
    return agent->conf->acl == AGENT_CONF_YES || agent->own_fields[1].value.len > 0;
}

/* ---- entries: agent_entry.c ------------------------------------------------------------------ */

/* Formats the key of a service or check. An invalid ID gives a key that no entry has. */
const char *agent_store_key(bool is_check, struct bytes id, char key[AGENT_KEY_MAX]);
/* Like agent_store_key, for a non-empty name in a listing (CONSUL_AGENT_CHECKS). */
const char *agent_key_from_listing(struct bytes name, char key[AGENT_KEY_MAX]);
/* These functions add entries to the JSON object `to`. A service brings its checks. The decoding
 * function fails like consul_decode_service. */
void agent_entries_add_check(json_t *to, const struct registry_check *check);
ERR_CHECKED enum err agent_entries_add_from_json(json_t *to, const json_t *body, bool is_check,
                                                 struct err_note *note);
/* Adds the entries in the text of the store's file to `to`. Fails with a note that names the first
 * fault, but still adds the entries that are well formed. */
ERR_CHECKED enum err agent_entries_parse_store_file(json_t *to, struct bytes text,
                                                    bool *ret_complete, struct err_note *note);
/* These functions decode an entry, which may be NULL. They return false if the entry has no valid
 * body. The result borrows from the entry and `arena`. A check has its current status. */
bool agent_entry_decode_service(const json_t *entry, struct arena *arena,
                                struct registry_instance *ret_instance);
bool agent_entry_decode_check(const json_t *entry, struct arena *arena,
                              struct registry_check *ret_check);
/* Records the latest result of a check. */
void agent_entry_set_status(json_t *entry, enum registry_status status, struct bytes output);
/* Returns a new JSON string with `text` up to its first zero byte. The string is empty if that text
 * is not UTF-8. */
json_t *agent_json_string_from_bytes(struct bytes text);

/* ---- the store: agent_store.c ---------------------------------------------------------------- */

/* Returns the entry of a registered service or check, or NULL. */
json_t *agent_store_find(const struct agent *agent, bool is_check, struct bytes id);
/* True if the store can take a registration of this size. */
bool agent_store_has_capacity(const struct agent *agent, size_t body_len);
/* Stores `entries` with `token`. Sets `flag` on each entry, unless `flag` is NULL. A check that is
 * registered again keeps its status. */
void agent_store_put(struct agent *agent, json_t *entries, struct bytes token, const char *flag);
/* Removes an entry; a service takes its checks along. With `from_catalog`, the entries remain as
 * "gone" until the catalog has removed them too. */
void agent_store_remove(struct agent *agent, const char *key, bool from_catalog);
/* Updates the entries that the configuration files define, if the files were reloaded. */
void agent_store_load_definitions(struct agent *agent);
/* Starts writing the file, and then responds to `store.writer`. No save may be in progress. */
void agent_store_save(struct agent *agent);

/* ---- clients: agent_local_write.c, agent_local_read.c ---------------------------------------- */

/* Starts a write that has waited for its turn. */
void agent_forward_or_write_locally(struct agent *agent, struct http_request *request);
/* True if the request may use `entry` without a decision by the servers. */
bool agent_request_may_use_entry(const struct agent *agent, struct http_request *request,
                                 const json_t *entry);
/* Returns whether the path begins with `prefix`, and decodes the rest of the path. */
bool agent_match_path_prefix(struct http_request *request, const char *prefix,
                             struct bytes *ret_rest);
/* Responds to a GET from the store. Returns false if the servers must respond. */
bool agent_local_read(struct agent *agent, struct http_request *request);

/* ---- anti-entropy: agent_anti_entropy.c ------------------------------------------------------ */

/* Sends the next change that the catalog lacks, if there is any. */
void agent_send_next_catalog_update(struct agent *agent);
/* True if the catalog lacks a change that the servers have not rejected. */
bool agent_catalog_is_behind(const struct agent *agent);
/* Schedules the registration of an entry that the catalog has lost. */
void agent_mark_for_reregistration(json_t *entry);

#endif
