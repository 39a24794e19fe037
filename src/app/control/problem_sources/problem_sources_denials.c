/* Reports the deployed services whose requests this node has denied. Deletes the records that a
 * service's newest release has made obsolete. */
#include "problem_sources/problem_sources_priv.h"

#include "denials/denials.h"
#include "fleet/fleet_project.h"
#include "manifest/manifest.h"

/* A client may try only once, when it starts. */
#define REPORTED_FOR CLK_S(3600)

struct callee_search {
    struct table_txn *txn;
    struct bytes project;
    struct bytes name;
};

static enum err stop_at_callee(void *context, const struct fleet_row *row)
{
    const struct callee_search *search = context;
    struct fleet_membership callee;
    TRY(fleet_get_membership(search->txn, row->name, &callee));
    return bytes_eq_nocase(row->name, search->name) ||
                   (bytes_eq(callee.project, search->project) &&
                    bytes_eq_nocase(callee.short_name, search->name))
               ? ERR_EXISTS
               : ERR_OK;
}

/* A caller may start before the service that it looks up is deployed. */
static bool is_still_external(struct table_txn *txn, const struct manifest *caller,
                              const char *name)
{
    struct callee_search search = {txn, caller->project, bytes_of_str(name)};
    return caller->isolated && fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), stop_at_callee,
                                              &search) != ERR_EXISTS;
}

/* True if the service was removed, or if the needs of its newest release grant the permission. */
static bool is_obsolete(struct table_txn *txn, const struct denial *denial)
{
    const struct bytes name = bytes_of_str(denial->service);
    struct fleet_row row;
    const enum err err = fleet_get_row(txn, FLEET_SERVICE, name, 0, &row);
    if (err != ERR_OK || row.service.removed) {
        return err == ERR_OK || err == ERR_NOT_FOUND;
    }
    if (fleet_get_row(txn, FLEET_RELEASE, name, row.service.last_release, &row) != ERR_OK) {
        return false;
    }
    struct arena arena;
    struct manifest manifest;
    struct buf needs;
    const char *reason = NULL;
    bool is_resolved = false;
    manifest_arena_init(&arena);
    buf_init(&needs, SIZE_MAX);
    if (manifest_load(row.release.manifest, &arena, &manifest, &reason) == ERR_OK) {
        for (uint32_t i = 0; i < manifest.needs.count; i++) {
            CHECK_OK(buf_printf(&needs, "%.*s\n", BYTES_PRINT(manifest.needs.at[i].name)));
        }
        is_resolved =
            denial_is_resolved_by(denial, buf_bytes(&needs)) ||
            (denial_is_external(denial) && !is_still_external(txn, &manifest, denial->name));
    }
    buf_done(&needs);
    arena_done(&arena);
    return is_resolved;
}

static bool report_denial(void *context, const struct denial *denial)
{
    const struct problem_scan *scan = context;
    if (denial->service[0] == '\0') {
        return true;
    }
    if (is_obsolete(scan->txn, denial)) {
        return false;
    }
    if (denial->is_enforced &&
        denial->last + REPORTED_FOR > loop_now(scan->sources->controller.loop)) {
        char remedy[DENIAL_REMEDY_MAX];
        denial_remedy(denial, remedy);
        const char *part =
            denial->need[0] != '\0' ? denial->need : access_resource_name(denial->resource);
        problem_add(scan->found,
                    &(struct problem){.code = PROBLEM_ACCESS_DENIED,
                                      .subject = bytes_of_str(denial->service),
                                      .part = bytes_of_str(part),
                                      .params = {PROBLEM_STRING("protocol", denial->protocol),
                                                 PROBLEM_STRING("request", denial->operation),
                                                 PROBLEM_STRING("remedy", remedy)}});
    }
    return true;
}

enum err problem_scan_denials(struct problem_scan *scan)
{
    (void)denials_visit(denials_of_process(), loop_now(scan->sources->controller.loop),
                        report_denial, scan);
    return ERR_OK;
}
