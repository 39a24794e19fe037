/* Finds services that still run on the unreachable node of a volume that is about to be restored.
 *
 * Services outlive their node's server, so a node can be unreachable while its database accepts
 * writes. A failed connection proves nothing, because the machine may be behind a partition. */
#include "fleet_cli/cli_volume.h"
#include "json_in/json_member.h"
#include "net/net.h"
#include "volume_restore/volume_restore_priv.h"

#include <errno.h>
#include <poll.h>
#include <unistd.h>

enum {
    CONNECT_TIMEOUT_MS = 1500 /* allows for one lost SYN */
};

static bool accepts_connections(const char *address)
{
    struct net_addr addr;
    struct pollfd attempt = {.fd = -1, .events = POLLOUT};
    if (net_addr_parse(bytes_of_str(address), &addr) != ERR_OK ||
        net_socket(&addr, &attempt.fd) != ERR_OK) {
        return false;
    }
    const bool accepts =
        (connect(attempt.fd, &addr.sa.any, addr.len) == 0 || errno == EINPROGRESS) &&
        poll(&attempt, 1, CONNECT_TIMEOUT_MS) == 1 && attempt.revents == POLLOUT;
    (void)close(attempt.fd);
    return accepts;
}

static int require_silent_service(struct offsite_command_context *o, const json_t *volume,
                                  const char *name)
{
    json_t *service = offsite_keep_json_until_exit(
        o, cli_fleet_try_get(o->client, offsite_sprintf(o, CLI_FLEET_SERVICES "/%s", name)));
    JSON_IN_FOREACH (instance, json_object_get(service, "instances")) {
        const char *address = client_text(instance, "address");
        if (client_number(instance, "node_id") == client_number(volume, "node_id") &&
            cli_fleet_field_is(instance, "state", "ready") && accepts_connections(address)) {
            (void)client_fail(o->client, CLIENT_FAILED,
                              "nothing was changed, because %s still accepts connections at %s, "
                              "and a restore would lose its writes",
                              name, address);
            return client_next(CLIENT_FAILED,
                               "start Flotilla on %s again, which loses nothing, or turn that "
                               "machine off",
                               client_text(volume, "node"));
        }
    }
    return CLIENT_OK;
}

int restore_require_silent_old_machines(const struct restore_plan *plan)
{
    OFFSITE_FOREACH_KEY (at, plan->targets) {
        const json_t *volume = cli_volume_find(plan->volumes, json_object_iter_key(at));
        /* The address of a removed node may belong to a new machine. */
        if (!cli_fleet_field_is(volume, "state", "node_unreachable")) {
            continue;
        }
        JSON_IN_FOREACH (service, json_object_get(volume, "services")) {
            CLIENT_TRY(require_silent_service(plan->o, volume, client_text(service, "name")));
        }
    }
    return CLIENT_OK;
}
