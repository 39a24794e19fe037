/* Keeps a service's gateway route in sync with its releases, within the log entry that changes
 * them.
 *
 * The route comes from the newest release that has passed its canary steps. A `route:` setting
 * therefore takes effect together with the program that serves it, and is rolled back with that
 * program. The exception is a newly added `auth:`, which applies as soon as its release exists,
 * because the canary may already rely on it. */
#include "fleet/fleet_priv.h"
#include "traffic/traffic.h"

struct route_manifest_selection {
    struct bytes manifest;
    bool promoted;
    struct bytes newest; /* the manifest of the newest release that has not ended */
};

static enum err select_route_manifest(void *context, const struct fleet_row *row)
{
    struct route_manifest_selection *source = context;
    const uint32_t phase = row->release.phase;
    const bool promoted = phase >= FLEET_PROMOTING && phase <= FLEET_STABLE;
    if (promoted || (!source->promoted && !fleet_phase_is_final(phase))) {
        source->manifest = row->release.manifest;
        source->promoted = promoted;
    }
    if (!fleet_phase_is_final(phase)) {
        source->newest = row->release.manifest;
    }
    return ERR_OK;
}

/* Returns the `auth` of a manifest, borrowed from its row. */
static struct bytes find_manifest_auth(struct bytes row)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    struct reader r = reader_of(row);
    while (shape_next(&MANIFEST_SHAPE, &r, &field, &value)) {
        if (field->at == offsetof(struct manifest, auth)) {
            return value;
        }
    }
    return (struct bytes){NULL, 0};
}

enum err fleet_update_route(struct apply *a, struct bytes name)
{
    struct route_manifest_selection source = {.promoted = false};
    struct fleet_row row;
    enum err err = fleet_get_row(a->txn, FLEET_SERVICE, name, 0, &row);
    if (err == ERR_OK && !row.service.removed) {
        err = fleet_each_row(a->txn, FLEET_RELEASE, name, select_route_manifest, &source);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct arena arena;
    struct manifest manifest;
    const char *reason = NULL;
    manifest_arena_init(&arena);
    if (manifest_load(source.manifest, &arena, &manifest, &reason) != ERR_OK) {
        manifest.route.count = 0;
        manifest.auth.len = 0;
    }
    err = traffic_set_fleet_route(a, name, &manifest.route,
                                  manifest.auth.len > 0 ? manifest.auth
                                                        : find_manifest_auth(source.newest));
    arena_done(&arena);
    return err;
}
