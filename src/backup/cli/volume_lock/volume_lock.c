/* The command's end of the locks of volumes. See volume_lock.h. */
#include "volume_lock/volume_lock.h"

#include "backup_scheduler/restore_locks.h"
#include "bytes/buf_local.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "loop/loop.h"

#include <stdio.h>
#include <unistd.h>

enum {
    LOCK_RETRY_MS = 1000
};

struct lock_request {
    const struct client *client;
    struct bytes names;
    clk_ns deadline;
};

/* Leaves `*ret_tunnel` unchanged if the node cannot record the lock. */
static int lock_on_node(const struct lock_request *request, uint32_t node,
                        struct tunnel_client **ret_tunnel)
{
    for (bool is_first = true;; is_first = false) {
        struct tunnel_client *tunnel = NULL;
        uint8_t verdict = 0;
        CLIENT_TRY(tunnel_client_open(request->client, node, RESTORE_LOCK_TUNNEL, request->names,
                                      &tunnel));
        const bool is_free = read(tunnel_client_fd(tunnel), &verdict, 1) == 1;
        if (is_free && verdict == RESTORE_LOCK_GRANTED) {
            *ret_tunnel = tunnel;
            return CLIENT_OK;
        }
        tunnel_client_abort(tunnel);
        if (is_free) {
            return CLIENT_OK;
        }
        if (loop_clock() >= request->deadline) {
            return client_fail(request->client, CLIENT_FAILED,
                               "nothing was changed, because another restore is in progress");
        }
        if (is_first) {
            (void)fputs("Waiting for the restore that is in progress\n", stderr);
        }
        cli_pause_ms(LOCK_RETRY_MS);
    }
}

static int lock_on_members(const struct lock_request *request, const json_t *members,
                           struct volume_lock *lock)
{
    size_t count = 0;
    bool has_older_node = false;
    JSON_IN_FOREACH (member, members) {
        if (count == VOLUME_LOCK_NODES || !cli_fleet_field_is(member, "state", "alive")) {
            continue;
        }
        /* A request without names finds the nodes to skip, and prints no error for them. */
        const uint32_t node = cli_fleet_uint_field(member, "id");
        char target[CLI_FLEET_PATH_MAX];
        struct http_reply reply;
        (void)snprintf(target, sizeof(target), "/v1/fleet/tunnels/%u/" RESTORE_LOCK_TUNNEL, node);
        CLIENT_TRY(client_ask(request->client, HTTP1_METHOD_POST, bytes_of_str(target),
                              bytes_of(NULL, 0), &reply));
        /* An older node denies a project's token every kind of tunnel that it does not know. */
        const bool is_older = reply.status == 501 || reply.status == 403;
        const bool is_skipped = is_older || reply.status >= 500;
        has_older_node |= is_older;
        http_reply_done(&reply);
        CLIENT_TRY(is_skipped ? CLIENT_OK : lock_on_node(request, node, &lock->tunnels[count]));
        count += lock->tunnels[count] != NULL;
    }
    return count > 0 || has_older_node
               ? CLIENT_OK
               : client_fail(
                     request->client, CLIENT_FAILED,
                     "nothing was changed, because no node could lock the volumes: try again");
}

/* The caller has chosen its nodes by `before`, and a move may have ended since. */
static int check_volumes_have_not_moved(const struct client *client, const json_t *before,
                                        const json_t *targets)
{
    json_t *now = NULL;
    const char *moved = NULL;
    CLIENT_TRY(cli_fleet_get(client, CLI_VOLUMES, &now));
    JSON_IN_FOREACH (volume, json_object_get(before, "volumes")) {
        const char *name = client_text(volume, "name");
        if (json_object_get(targets, name) != NULL &&
            client_number(volume, "node_id") !=
                client_number(cli_volume_find(now, name), "node_id")) {
            moved = name;
        }
    }
    json_decref(now);
    return moved == NULL ? CLIENT_OK
                         : client_fail(client, CLIENT_FAILED,
                                       "nothing was changed, because volume %s was moved or "
                                       "removed meanwhile: run the command again",
                                       moved);
}

/* A volume that does not exist yet is not locked: it has no services, and a project's token may
 * not name it. */
int volume_lock_acquire(struct volume_lock *lock, const struct client *client,
                        const json_t *listing, const json_t *targets, uint64_t wait_s)
{
    json_t *table = NULL;
    BUF_LOCAL(names, SIZE_MAX);
    JSON_IN_FOREACH (volume, json_object_get(listing, "volumes")) {
        if (json_object_get(targets, client_text(volume, "name")) != NULL) {
            CHECK_OK(buf_printf(&names, "%s%c", client_text(volume, "name"), 0));
        }
    }
    if (names.len == 0) {
        return CLIENT_OK;
    }
    const struct lock_request request = {client, buf_bytes(&names),
                                         loop_clock() + CLK_S(min_u64(wait_s, UINT32_MAX))};
    CLIENT_TRY(cli_fleet_get(client, CLI_FLEET_NODES, &table));
    const int code = lock_on_members(&request, json_object_get(table, "nodes"), lock);
    json_decref(table);
    CLIENT_TRY(code);
    return check_volumes_have_not_moved(client, listing, targets);
}

void volume_lock_release(struct volume_lock *lock)
{
    for (size_t i = 0; i < VOLUME_LOCK_NODES && lock->tunnels[i] != NULL; i++) {
        tunnel_client_abort(lock->tunnels[i]);
        lock->tunnels[i] = NULL;
    }
}
