/* Lets a restore wait for the others that concern its volumes or their services, because it would
 * remove the services that load their dumps.
 *
 * A restore holds a lock (restore_locks.h) on each of the first reachable members, so the lock
 * outlasts the failure of a node. All restores take the members in one order, and cannot deadlock.
 */
#include "backup_scheduler/restore_locks.h"
#include "bytes/buf_local.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "loop/loop.h"
#include "tunnel_client/tunnel_client.h"
#include "volume_restore/volume_restore_priv.h"

#include <unistd.h>

enum {
    LOCK_NODES = 3,
    LOCK_RETRY_MS = 1000
};

static int lock_on_node(struct offsite_command_context *o, uint32_t node, struct bytes names,
                        struct tunnel_client **ret_tunnel)
{
    const clk_ns deadline = loop_clock() + CLK_S(min_u64(o->options->wait_s, UINT32_MAX));
    for (bool is_first = true;; is_first = false) {
        struct tunnel_client *tunnel = NULL;
        uint8_t granted = 0;
        CLIENT_TRY(tunnel_client_open(o->client, node, RESTORE_LOCK_TUNNEL, names, &tunnel));
        if (read(tunnel_client_fd(tunnel), &granted, 1) == 1) {
            *ret_tunnel = tunnel;
            return CLIENT_OK;
        }
        tunnel_client_abort(tunnel);
        if (loop_clock() >= deadline) {
            return client_fail(o->client, CLIENT_FAILED,
                               "nothing was changed, because another restore is in progress");
        }
        if (is_first) {
            offsite_print("Waiting for the restore that is in progress");
        }
        cli_pause_ms(LOCK_RETRY_MS);
    }
}

static int lock_on_members(struct offsite_command_context *o, struct bytes names,
                           struct tunnel_client *tunnels[LOCK_NODES])
{
    json_t *table = NULL;
    size_t count = 0;
    bool has_older_node = false;
    CLIENT_TRY(offsite_api_get_json(o, CLI_FLEET_NODES, &table));
    JSON_IN_FOREACH (member, json_object_get(table, "nodes")) {
        if (count == LOCK_NODES || !cli_fleet_field_is(member, "state", "alive")) {
            continue;
        }
        /* A request without names finds the nodes to skip, and prints no error for them. */
        const uint32_t node = cli_fleet_uint_field(member, "id");
        const char *target = offsite_sprintf(o, "/v1/fleet/tunnels/%u/" RESTORE_LOCK_TUNNEL, node);
        struct http_reply reply;
        CLIENT_TRY(client_ask(o->client, HTTP1_METHOD_POST, bytes_of_str(target), bytes_of(NULL, 0),
                              &reply));
        const bool is_skipped = reply.status >= 500;
        has_older_node |= reply.status == 501;
        http_reply_done(&reply);
        CLIENT_TRY(is_skipped ? CLIENT_OK : lock_on_node(o, node, names, &tunnels[count++]));
    }
    return count > 0 || has_older_node
               ? CLIENT_OK
               : client_fail(
                     o->client, CLIENT_FAILED,
                     "nothing was changed, because no node could lock the volumes: try again");
}

static bool have_common_service(const json_t *volume, const json_t *other)
{
    JSON_IN_FOREACH (a, json_object_get(volume, "services")) {
        JSON_IN_FOREACH (b, json_object_get(other, "services")) {
            if (cli_fleet_field_is(a, "name", client_text(b, "name"))) {
                return true;
            }
        }
    }
    return false;
}

int restore_run_locked(const struct restore_plan *plan, int (*run)(const struct restore_plan *plan))
{
    struct tunnel_client *tunnels[LOCK_NODES] = {0};
    BUF_LOCAL(names, SIZE_MAX);
    OFFSITE_FOREACH_KEY (at, plan->targets) {
        const char *volume = json_object_iter_key(at);
        if (cli_volume_find(plan->volumes, volume) == NULL) {
            continue; /* A project's token may not name a volume that has no owner yet. */
        }
        CHECK_OK(buf_printf(&names, "%s%c", volume, 0));
        JSON_IN_FOREACH (other, json_object_get(plan->volumes, "volumes")) {
            const char *name = client_text(other, "name");
            if (json_object_get(plan->targets, name) == NULL &&
                have_common_service(cli_volume_find(plan->volumes, volume), other)) {
                CHECK_OK(buf_printf(&names, "%s%c", name, 0));
            }
        }
    }
    int code = names.len > 0 ? lock_on_members(plan->o, buf_bytes(&names), tunnels) : CLIENT_OK;
    code = code == CLIENT_OK ? run(plan) : code;
    for (size_t i = 0; i < LOCK_NODES && tunnels[i] != NULL; i++) {
        tunnel_client_abort(tunnels[i]);
    }
    return code;
}
