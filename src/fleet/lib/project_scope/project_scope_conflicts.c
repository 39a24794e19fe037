/* Finds volumes and published ports that a project's service would share with others by accident,
 * and volumes that a running service would lose when it joins a project. */
#include "manifest/manifest_network.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "project_scope/project_scope_priv.h"

struct conflict_scan {
    struct table_txn *txn;
    const struct manifest *written;
    const struct manifest *converted;
    struct err_note *note;
    struct arena arena;
    struct manifest other; /* of the current release of the service that is being compared */
};

static bool uses_volume(const struct manifest *m, struct bytes name)
{
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        if (bytes_eq(manifest_volume_at(m, i).name, name)) {
            return true;
        }
    }
    return false;
}

/* `other` is the service's own current release. */
static enum err check_volumes_stay(const struct conflict_scan *scan)
{
    for (uint32_t i = 0; i < scan->written->volumes.count && scan->other.project.len == 0; i++) {
        const struct bytes name = manifest_volume_at(scan->written, i).name;
        const bool changes_variable = !manifest_is_container(scan->written) &&
                                      manifest_short_volume(scan->written, name).len < name.len;
        if (uses_volume(&scan->other, name) &&
            (changes_variable || !uses_volume(scan->converted, name))) {
            return err_note_set(scan->note, ERR_CONFLICT,
                                "in a project, the service would no longer find its volume "
                                "\"%.*s\": add that name to \"external_volumes\"",
                                BYTES_PRINT(name));
        }
    }
    return ERR_OK;
}

static enum err check_volumes_are_own(const struct conflict_scan *scan, struct bytes service,
                                      struct bytes project)
{
    const struct manifest *m = scan->converted;
    /* A service without a project may share the volume, or may be about to be adopted. */
    const bool is_rival = project.len > 0 || bytes_eq(service, manifest_short_name(m));
    for (uint32_t i = 0; i < m->volumes.count && is_rival; i++) {
        const struct bytes name = manifest_volume_at(m, i).name;
        if (uses_volume(&scan->other, name) && !manifest_is_volume_external(m, name) &&
            !manifest_is_volume_external(&scan->other, name)) {
            return err_note_set(scan->note, ERR_CONFLICT,
                                "the service %.*s, which is not in this project, uses the volume "
                                "\"%.*s\": %s",
                                BYTES_PRINT(service), BYTES_PRINT(name),
                                project.len > 0
                                    ? "rename the volume, or share it with \"external_volumes\""
                                    : "adopt or remove that service");
        }
    }
    return ERR_OK;
}

/* Returns a number that identifies the node's port and its protocol. */
static uint32_t published_port_key(const struct manifest *m, uint32_t index)
{
    struct manifest_port port = {.number = 0};
    (void)manifest_parse_port(m->publish.at[index].name, &port);
    return (uint32_t)(port.node_port != 0 ? port.node_port : port.number) * 2 + port.is_udp;
}

static enum err check_ports_are_free(const struct conflict_scan *scan, struct bytes service)
{
    for (uint32_t i = 0; i < scan->converted->publish.count; i++) {
        const uint32_t key = published_port_key(scan->converted, i);
        for (uint32_t k = 0; k < scan->other.publish.count; k++) {
            if (published_port_key(&scan->other, k) == key) {
                return err_note_set(scan->note, ERR_CONFLICT,
                                    "the service %.*s, which is not in this project, publishes "
                                    "port %u: change \"publish\", or remove that service",
                                    BYTES_PRINT(service), key / 2);
            }
        }
    }
    return ERR_OK;
}

static enum err compare_with_service(void *context, const struct fleet_row *row)
{
    struct conflict_scan *scan = context;
    struct fleet_membership membership;
    const char *reason = NULL;
    const bool is_self = bytes_eq(row->name, scan->converted->name);
    TRY(fleet_get_membership(scan->txn, row->name, &membership));
    arena_reset(&scan->arena);
    if ((!is_self && bytes_eq(membership.project, scan->converted->project)) ||
        row->service.removed ||
        manifest_load(membership.manifest, &scan->arena, &scan->other, &reason) != ERR_OK) {
        return ERR_OK;
    }
    if (is_self) {
        return check_volumes_stay(scan);
    }
    TRY(check_volumes_are_own(scan, row->name, membership.project));
    return check_ports_are_free(scan, row->name);
}

enum err project_scope_check_conflicts(struct table_txn *txn, const struct manifest *written,
                                       const struct manifest *converted, struct err_note *note)
{
    struct conflict_scan scan = {
        .txn = txn, .written = written, .converted = converted, .note = note};
    if (converted->volumes.count + converted->publish.count == 0) {
        return ERR_OK;
    }
    manifest_arena_init(&scan.arena);
    const enum err err =
        fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), compare_with_service, &scan);
    arena_done(&scan.arena);
    return err;
}
