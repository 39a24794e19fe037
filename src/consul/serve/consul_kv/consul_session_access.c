/* Keeps a deployed service to the sessions that it has created.
 *
 * Before feature level 5, services could share sessions. In a cluster from that time they still
 * can, where that gives a service no power over keys that it lacks. */
#include "consul_kv/consul_session_access_priv.h"

#include "kv/kv_lock_index.h"
#include "level/level_origin.h"

/* True if the caller is a deployed service that has not created the session, and that has the
 * permission `need` on sessions only through its `needs`, if at all. */
static bool is_foreign_to_service(const struct web_ask *request, const struct lock_session *session,
                                  enum access_level need, struct bytes node_name)
{
    const struct access_holder *who = web_caller(request->http);
    if (who == NULL || who->service.len == 0 || bytes_eq_nocase(who->service, session->service)) {
        return false;
    }
    struct access_holder without_needs = *who;
    without_needs.needs = BYTES_LITERAL("");
    return !access_may(&without_needs, ACCESS_SESSION, need, node_name);
}

/* The keys that a session holds. */
struct locked_keys {
    const struct web_ask *request;
    bool is_any_readable;
    bool are_all_writable;
};

static enum err note_locked_key(void *context, struct bytes key)
{
    struct locked_keys *keys = context;
    keys->is_any_readable =
        keys->is_any_readable || web_may(keys->request, ACCESS_KEY, ACCESS_READ, key);
    keys->are_all_writable =
        keys->are_all_writable && web_may(keys->request, ACCESS_KEY, ACCESS_WRITE, key);
    return ERR_OK;
}

/* Returns ERR_DENIED in a newer cluster, and across the boundary of an isolated project. */
static enum err read_shared_keys(const struct web_ask *request, struct table_txn *txn,
                                 const struct lock_session *session, struct locked_keys *ret_keys)
{
    const struct access_holder *who = web_caller(request->http);
    char id[ACCESS_ID_TEXT];
    uint32_t origin = 0;
    TRY(level_read_origin(txn, &origin));
    if (origin >= LEVEL_FIFTH ||
        access_are_separated(who->member,
                             access_find_member(access_members_known_to(who), session->service))) {
        return ERR_DENIED;
    }
    access_id_text(&session->id, id);
    *ret_keys = (struct locked_keys){.request = request, .are_all_writable = true};
    return kv_each_locked_key(txn, bytes_of_str(id), note_locked_key, ret_keys);
}

/* A session without a known creator stays usable for every service that has its ID. */
enum err consul_session_may_use(const struct web_ask *request, struct table_txn *txn,
                                const struct lock_session *session, struct bytes node_name)
{
    struct locked_keys keys;
    if (!session->has_creator ||
        !is_foreign_to_service(request, session, ACCESS_WRITE, node_name)) {
        return ERR_OK;
    }
    TRY(read_shared_keys(request, txn, session, &keys));
    return keys.are_all_writable ? ERR_OK : ERR_DENIED;
}

/* A list gives away the session's ID, which a reader of one of its keys has anyway. */
enum err consul_session_may_list(const struct web_ask *request, struct table_txn *txn,
                                 const struct lock_session *session, struct bytes node_name)
{
    struct locked_keys keys;
    if (!is_foreign_to_service(request, session, ACCESS_READ, node_name)) {
        return ERR_OK;
    }
    TRY(read_shared_keys(request, txn, session, &keys));
    return keys.is_any_readable ? ERR_OK : ERR_DENIED;
}
