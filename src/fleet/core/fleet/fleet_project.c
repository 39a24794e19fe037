/* Reads the project of a service from its releases. See fleet_project.h. */
#include "fleet/fleet_project.h"

#include "fleet/fleet_priv.h"
#include "manifest/manifest_project.h"

struct membership_scan {
    struct fleet_membership found;
    bool has_release_without_project;
    bool has_live_release; /* one that is stable or is being rolled out */
};

static enum err read_release_project(void *context, const struct fleet_row *row)
{
    struct membership_scan *scan = context;
    const struct shape_field *field = NULL;
    struct bytes project = {NULL, 0};
    struct bytes name = {NULL, 0};
    struct bytes value;
    struct reader r = reader_of(row->release.manifest);
    struct bytes environment = BYTES_LITERAL("");
    bool is_isolated = false;
    while (shape_next(&MANIFEST_SHAPE, &r, &field, &value)) {
        if (field->at == offsetof(struct manifest, isolated)) {
            is_isolated = value.len > 0 && value.data[0] != 0;
        } else if (field->at == offsetof(struct manifest, environment)) {
            environment = value;
        } else if (field->at == offsetof(struct manifest, project)) {
            project = value;
        } else if (field->at == offsetof(struct manifest, name) ||
                   field->at == offsetof(struct manifest, short_name)) {
            name = value; /* `short_name` comes later in the row */
        }
    }
    if (row->release.phase <= FLEET_STABLE || !scan->has_live_release) {
        scan->has_live_release = row->release.phase <= FLEET_STABLE;
        scan->found.release = row->number;
        scan->found.manifest = row->release.manifest;
        scan->found.is_isolated = is_isolated;
        scan->found.environment = environment;
    }
    if (project.len > 0) {
        scan->found.project = project;
        scan->found.short_name = name;
    } else {
        scan->has_release_without_project = true;
    }
    return ERR_OK;
}

enum err fleet_get_membership(struct table_txn *txn, struct bytes name,
                              struct fleet_membership *ret_membership)
{
    struct membership_scan scan = {.has_release_without_project = false};
    struct fleet_row service;
    TRY(fleet_get_row(txn, FLEET_SERVICE, name, 0, &service));
    TRY(fleet_each_row(txn, FLEET_RELEASE, name, read_release_project, &scan));
    scan.found.is_adopted = scan.found.project.len > 0 && scan.has_release_without_project;
    *ret_membership = scan.found;
    return ERR_OK;
}

static bool is_same_member(const struct fleet_membership *membership, const struct manifest *m)
{
    return bytes_eq(membership->project, m->project) &&
           (m->project.len == 0 || bytes_eq(membership->short_name, manifest_short_name(m)));
}

struct member_search {
    struct table_txn *txn;
    const struct manifest *manifest;
};

static enum err reject_same_member(void *context, const struct fleet_row *row)
{
    const struct member_search *search = context;
    struct fleet_membership membership;
    TRY(fleet_get_membership(search->txn, row->name, &membership));
    return is_same_member(&membership, search->manifest) ? ERR_EXISTS : ERR_OK;
}

enum err fleet_check_project(struct table_txn *txn, const struct manifest *manifest, bool adopts)
{
    struct fleet_membership membership;
    struct member_search search = {txn, manifest};
    const enum err err = fleet_get_membership(txn, manifest->name, &membership);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_OK && is_same_member(&membership, manifest)) {
        return ERR_OK;
    }
    if (err == ERR_OK && (membership.project.len > 0 || !adopts)) {
        return ERR_EXISTS;
    }
    return manifest->project.len > 0
               ? fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), reject_same_member, &search)
               : ERR_OK;
}
