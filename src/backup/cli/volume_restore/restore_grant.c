/* Checks the plan of a restore or an undo against the caller's grant (backup_grant.h). */
#include "backup_grant/backup_grant.h"
#include "fleet_cli/cli_volume.h"
#include "volume_restore/volume_restore_priv.h"

int restore_check_granted_sources(const struct restore_plan *plan, json_t *names)
{
    OFFSITE_FOREACH_KEY (at, backup_grant_is_active() ? names : NULL) {
        const char *name = json_object_iter_key(at);
        const json_t *part = json_object_get(plan->parts, name);
        struct offsite_command_context source = *plan->o;
        source.repository = json_object_get(part, "repository");
        CLIENT_TRY(backup_grant_check_volume(plan->o, name));
        CLIENT_TRY(backup_grant_check_part(&source,
                                           cli_volume_find_live_or_kept(plan->volumes, name), part,
                                           client_text(part, "backup")));
    }
    return CLIENT_OK;
}

static int check_target(const struct restore_plan *plan, const json_t *now, const char *name)
{
    const json_t *volume = cli_volume_find_live_or_kept(now, name);
    const json_t *before = cli_volume_find_live_or_kept(plan->volumes, name);
    const json_t *target = json_object_get(plan->targets, name);
    CLIENT_TRY(backup_grant_check_volume(plan->o, name));
    if (!cli_fleet_field_is(volume, "made", client_text(before, "made"))) {
        return client_fail(plan->o->client, CLIENT_FAILED,
                           "nothing was changed, because volume %s was removed meanwhile", name);
    }
    return cli_fleet_field_is_truthy(target, "service")
               ? backup_grant_check_service(plan->o, now, client_text(target, "service"))
               : CLIENT_OK;
}

int restore_check_granted_targets(const struct restore_plan *plan)
{
    json_t *now = NULL;
    if (!backup_grant_is_active()) {
        return CLIENT_OK;
    }
    if (json_object_size(plan->lost) > 0) {
        return client_next(client_fail(plan->o->client, CLIENT_FAILED,
                                       "Permission denied: the restore would remove the "
                                       "unreachable node %s, which requires acl:write",
                                       json_object_iter_key(json_object_iter(plan->lost))),
                           "an administrator can run flotilla backups restore --lost");
    }
    CLIENT_TRY(offsite_api_get_json(plan->o, CLI_VOLUMES, &now));
    OFFSITE_FOREACH_KEY (at, plan->targets) {
        CLIENT_TRY(check_target(plan, now, json_object_iter_key(at)));
    }
    OFFSITE_FOREACH_KEY (at, plan->services) {
        CLIENT_TRY(backup_grant_check_service(plan->o, now, json_object_iter_key(at)));
    }
    return CLIENT_OK;
}
