/* Restores replica groups (place.replica_group).
 *
 * If the other members have backup.skip, the backup of one member's volume is that of the group. A
 * restore loads it into one reachable member, and empties the other reachable members in the same
 * switch, so that no newer data is left to overwrite it. An unreachable member is left alone: its
 * node stays in the cluster, and the service must discard that member's data when it returns. */
#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "volume_restore/volume_restore_priv.h"

static const json_t *all_volumes(const struct restore_plan *plan)
{
    return json_object_get(plan->volumes, "volumes");
}

static const char *member_of(const json_t *volume)
{
    return client_text(volume, "replica_member");
}

/* True if the backup of `volume` also is that of `replica`. */
static bool stands_for(const json_t *volume, const json_t *replica)
{
    return cli_volume_are_replicas(volume, replica) &&
           cli_fleet_field_is(json_object_get(replica, "backup"), "state", "skipped") &&
           !cli_fleet_field_is(json_object_get(volume, "backup"), "state", "skipped");
}

int restore_add_volumes_of_group(const struct restore_plan *plan, const char *service,
                                 json_t *names)
{
    json_t *list = NULL;
    CLIENT_TRY(offsite_api_get_json(plan->o, CLI_FLEET_SERVICES, &list));
    JSON_IN_FOREACH (row, json_object_get(list, "services")) {
        const char *group =
            client_text(row, cli_fleet_field_is_truthy(row, "short_name") ? "short_name" : "name");
        JSON_IN_FOREACH (volume,
                         cli_fleet_field_is(row, "name", service) ? all_volumes(plan) : NULL) {
            if (cli_fleet_field_is(volume, "replica_group", group) &&
                strcmp(client_text(volume, "project"), client_text(row, "project")) == 0) {
                (void)json_object_set(names, client_text(volume, "name"), json_false());
            }
        }
    }
    return CLIENT_OK;
}

void restore_use_backups_of_groups(const struct restore_plan *plan, json_t *names)
{
    JSON_IN_FOREACH (volume, all_volumes(plan)) {
        JSON_IN_FOREACH (replica, all_volumes(plan)) {
            if (stands_for(volume, replica) &&
                json_object_del(names, client_text(replica, "name")) == 0) {
                (void)json_object_set(names, client_text(volume, "name"), json_true());
            }
        }
    }
}

int restore_find_backed_up_member(const struct restore_plan *plan, const char **service)
{
    json_t *names = offsite_keep_json_until_exit(plan->o, json_object());
    CLIENT_TRY(restore_add_volumes_of_group(plan, *service, names));
    JSON_IN_FOREACH (volume, all_volumes(plan)) {
        JSON_IN_FOREACH (replica, all_volumes(plan)) {
            if (stands_for(volume, replica) &&
                (json_object_get(names, client_text(replica, "name")) != NULL ||
                 strcmp(member_of(replica), *service) == 0)) {
                *service = member_of(volume);
            }
        }
    }
    return CLIENT_OK;
}

/* A database gives the files of a member the same identity as the newer data of the others. */
static int require_dump(const struct restore_plan *plan, const json_t *volume, const json_t *part)
{
    json_t *release = NULL;
    CLIENT_TRY(offsite_current_release(plan->o, member_of(volume), &release));
    const json_t *commands = json_object_get(json_object_get(release, "file"), "backup");
    if (offsite_is_dump(part) || !cli_fleet_field_is_truthy(commands, "dump")) {
        return CLIENT_OK;
    }
    return client_next(
        client_fail(plan->o->client, CLIENT_FAILED,
                    "the backup of %s has no dump, because no member of %s was running; the other "
                    "members would overwrite its files",
                    client_text(volume, "name"), client_text(volume, "replica_group")),
        "select an earlier backup with --backup, or first stop the other members and remove their "
        "volumes");
}

/* Only such a volume is known to correspond to that of another member. */
static bool is_only_volume_of_member(const struct restore_plan *plan, const json_t *volume)
{
    size_t count = 0;
    JSON_IN_FOREACH (other, all_volumes(plan)) {
        count += strcmp(member_of(other), member_of(volume)) == 0;
    }
    return count == 1;
}

/* Returns the volume that is restored in place of `lost`. */
static const json_t *move_target(struct restore_plan *plan, const json_t *lost,
                                 const json_t *replica)
{
    json_t *target = json_object_get(plan->targets, client_text(lost, "name"));
    offsite_print("%s is unreachable, so %s loads the backup.", member_of(lost),
                  member_of(replica));
    (void)json_object_update_new(target,
                                 json_pack("{s:s,s:s}", "node", client_text(replica, "node"),
                                           "service", member_of(replica)));
    (void)json_object_set(plan->targets, client_text(replica, "name"), target);
    (void)json_object_del(plan->targets, client_text(lost, "name"));
    (void)json_object_del(plan->services, member_of(lost));
    return replica;
}

static int extend_to_group(struct restore_plan *plan, const json_t *volume, const json_t *part)
{
    const json_t *loaded = volume;
    JSON_IN_FOREACH (replica, all_volumes(plan)) {
        const char *name = client_text(replica, "name");
        if (!stands_for(volume, replica) || cli_fleet_field_is(replica, "state", "node_removed")) {
            continue;
        }
        CLIENT_TRY(require_dump(plan, volume, part));
        if (restore_is_lost(replica) || json_object_get(plan->targets, name) != NULL) {
            continue;
        }
        restore_add_services(plan, replica);
        if (restore_is_lost(loaded) && plan->o->options->node == NULL &&
            is_only_volume_of_member(plan, volume)) {
            loaded = move_target(plan, volume, replica);
            continue;
        }
        offsite_print("%s starts empty, and copies the restored data.", member_of(replica));
        (void)json_object_set_new(plan->targets, name,
                                  json_pack("{s:s}", "node", client_text(replica, "node")));
    }
    return CLIENT_OK;
}

int restore_extend_to_groups(struct restore_plan *plan)
{
    JSON_IN_FOREACH (volume, all_volumes(plan)) {
        const json_t *part =
            json_object_get(json_object_get(plan->targets, client_text(volume, "name")), "part");
        CLIENT_TRY(part != NULL ? extend_to_group(plan, volume, part) : CLIENT_OK);
    }
    return CLIENT_OK;
}

static const char *node_after_restore(const struct restore_plan *plan, const json_t *volume)
{
    const json_t *target = json_object_get(plan->targets, client_text(volume, "name"));
    return client_text(target != NULL ? target : volume, "node");
}

int restore_check_replica_nodes(const struct restore_plan *plan)
{
    OFFSITE_FOREACH_KEY (at, plan->targets) {
        const json_t *volume = cli_volume_find(plan->volumes, json_object_iter_key(at));
        const char *node = client_text(json_object_iter_value(at), "node");
        JSON_IN_FOREACH (replica, all_volumes(plan)) {
            if (cli_volume_are_replicas(volume, replica) &&
                strcmp(client_text(volume, "node"), node) != 0 &&
                !cli_fleet_field_is(replica, "state", "node_removed") &&
                strcmp(node_after_restore(plan, replica), node) == 0) {
                return client_next(
                    client_fail(plan->o->client, CLIENT_FAILED,
                                "%s and %s would both be on %s, but each member of a replica group "
                                "needs its own node; nothing was changed",
                                member_of(volume), member_of(replica), node),
                    "restore one member at a time, with a --node that has no other member");
            }
        }
    }
    return CLIENT_OK;
}
