/* Plans the steps of removals, and the expiry of previews. A visitor that has completed the plan's
 * command ends its iteration with ERR_EXISTS.
 *
 * A preview expires only when two clocks agree: cluster time, and the running time that the leaders
 * have added up. The first one jumps if the cluster boots with a wrong date (ADR 0058). */
#include "environment_planner/environment_planner.h"

#include "bytes/buf_local.h"
#include "fleet/fleet_anonymous.h"
#include "fleet/fleet_project.h"
#include "fleet/fleet_volume.h"
#include "fleet/fleet_volume_backup.h"
#include "kv/kv.h"
#include "manifest/manifest_project.h"
#include "nacos_instance/nacos_name.h"
#include "renewal/renewal_routes.h"
#include "secret_store/secret_store.h"
#include "stream/stream.h"
#include "tree/tree.h"

enum {
    STEP_BYTES = 16 * 1024, /* a few hundred deletions */
    AGE_UPDATES = 20,       /* in the lifetime of a preview, within the next two bounds */
    AGE_EVERY_MIN_MS = 1000,
    AGE_EVERY_MAX_MS = 10 * 60 * 1000
};

struct planner_pass {
    struct table_txn *txn;
    struct environment_plan *plan;
    struct bytes project; /* that is being removed */
    struct environment *environment;
    size_t leaves_data_at; /* the offset of that field in a step */
    struct buf body;       /* of the command that is added next */
    struct buf previews;   /* the projects that have been visited, as blobs */
    struct bytes outdated; /* a project whose row differs from what its services say */
    struct bytes old_ages;
    struct buf ages;
};

/* ---- removals -------------------------------------------------------------------------------- */

/* `encoded` is the result of encoding the command into `pass->body`. */
static enum err add_command(struct planner_pass *pass, uint16_t kind, enum err encoded)
{
    struct writer w = {&pass->plan->command, encoded};
    write_u16(&w, kind);
    write_blob(&w, buf_bytes(&pass->body));
    buf_clear(&pass->body);
    return w.err;
}

static enum err stop_if_full(const struct planner_pass *pass)
{
    return pass->plan->command.len >= STEP_BYTES ? ERR_EXISTS : ERR_OK;
}

static enum err delete_znode_if_leaf(struct planner_pass *pass, struct bytes path)
{
    const struct tree_id super = {BYTES_LITERAL("super"), BYTES_LITERAL("")};
    struct tree_change_writer change;
    struct tree_node node;
    const enum err err = tree_get(pass->txn, path, &node);
    if (err != ERR_OK || node.stat.children > 0) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    tree_change_begin(&change, &(struct tree_client){.id_count = 1, .ids = &super}, &pass->body);
    tree_change_newest(&change);
    tree_change_add(&change, &(struct tree_op){TREE_OP_DELETE, path, .version = -1});
    TRY(add_command(pass, TREE_CMD_CHANGE, tree_change_end(&change)));
    return stop_if_full(pass);
}

static enum err visit_znode_row(void *pass, struct bytes key, struct bytes value)
{
    TREE_TEXT(path);
    (void)value;
    return delete_znode_if_leaf(pass, tree_path_of_key(key, &path));
}

/* In a key, a zero byte follows the root for its children, and a slash for deeper znodes. */
static enum err delete_leaves(struct planner_pass *pass, struct bytes root)
{
    uint8_t text[MANIFEST_NAME_MAX + 2] = {0};
    const struct bytes prefix = bytes_of(text, root.len + 1);
    bytes_copy(text, root);
    TRY(table_each(pass->txn, TABLE_ZNODES, prefix, visit_znode_row, pass));
    text[root.len] = '/';
    TRY(table_each(pass->txn, TABLE_ZNODES, prefix, visit_znode_row, pass));
    return delete_znode_if_leaf(pass, root);
}

static enum err delete_volume(struct planner_pass *pass, const struct environment_item *item)
{
    struct buf *body = &pass->body;
    for (enum fleet_backup_result_kind kind = 0; kind <= FLEET_BACKUP_ARCHIVED; kind++) {
        TRY(add_command(pass, SETTING_CMD_REMOVE,
                        fleet_backup_result_remove_encode(kind, item->name, body)));
    }
    if (item->service.len > 0) {
        return add_command(pass, FLEET_CMD_ANONYMOUS,
                           fleet_anonymous_remove_encode(item->service, item->id, body));
    }
    const struct fleet_volume_directory all = {0};
    return add_command(pass, FLEET_CMD_VOLUMES,
                       fleet_volumes_encode(FLEET_VOLUMES_PURGE, item->name, all, body));
}

static enum err delete_item(void *context, const struct environment_item *item)
{
    struct planner_pass *pass = context;
    struct buf *body = &pass->body;
    const struct bytes name = item->name;
    pass->plan->command.data[pass->leaves_data_at] = true;
    if (item->kept_because != NULL || (pass->environment->flags & ENVIRONMENT_DELETES_DATA) == 0) {
        return ERR_OK;
    }
    TRY(stop_if_full(pass));
    switch (item->kind) {
    case ENVIRONMENT_VOLUME:
        return delete_volume(pass, item);
    case ENVIRONMENT_SECRET:
        return add_command(pass, SECRET_STORE_CMD_REMOVE, secret_store_remove_encode(name, body));
    case ENVIRONMENT_STREAM: /* the leader of the stream's shard completes the deletion */
        return add_command(pass, STREAM_CMD_DELETE, stream_delete_encode(name, body));
    case ENVIRONMENT_KEYS:
        return add_command(pass, KV_CMD_REMOVE_TREE, kv_remove_tree_encode(name, KV_AT_ONCE, body));
    case ENVIRONMENT_ZNODES:
        break;
    }
    return delete_leaves(pass, name);
}

/* An application's own registration may have no lease, and then outlasts its process. */
static enum err deregister_if_owned(void *context, const struct registry_instance *instance)
{
    struct planner_pass *pass = context;
    const struct nacos_name name = nacos_name_decode(instance->service);
    struct fleet_row row;
    if (!bytes_eq(name.project, pass->environment->project) &&
        (!environment_list_has(&pass->environment->services, name.service) ||
         fleet_get_row(pass->txn, FLEET_SERVICE, name.service, 0, &row) != ERR_NOT_FOUND)) {
        return ERR_OK;
    }
    TRY(add_command(pass, REGISTRY_CMD_SERVICE_DEREGISTER,
                    registry_deregister_here_encode(instance->node, instance->id, &pass->body)));
    return stop_if_full(pass);
}

/* Ends the step, because the next deletion must read the issue times that this one writes. */
static enum err delete_certificate_if_owned(void *context, const struct certificate *row)
{
    struct planner_pass *pass = context;
    if (row->origin == CERTIFICATE_MANUAL || row->chain.len == 0 ||
        !environment_list_has(&pass->environment->hosts, row->name) ||
        renewal_is_named(pass->txn, row)) {
        return ERR_OK;
    }
    TRY(add_command(pass, SETTING_CMD_PUT, renewal_deleted_encode(pass->txn, row, &pass->body)));
    TRY(add_command(pass, CERTIFICATE_CMD_REMOVE,
                    certificate_remove_encode(row->name, CERTIFICATE_ACME, &pass->body)));
    return ERR_EXISTS;
}

static enum err add_deletions(struct planner_pass *pass)
{
    if ((pass->environment->flags & ENVIRONMENT_OWNS_ALL) != 0) {
        TRY(certificate_each(pass->txn, delete_certificate_if_owned, pass));
        TRY(registry_definitions(pass->txn, deregister_if_owned, pass));
    }
    return environment_each_item(pass->txn, pass->environment, delete_item, pass);
}

/* Stops at a removal that can proceed. Its step is planned outside this scan, which would take one
 * of the transaction's few cursors. */
static enum err find_removal(void *context, struct bytes key, struct bytes value)
{
    struct planner_pass *pass = context;
    ENVIRONMENT_LOCAL(e);
    if (!environment_row_has(value, ENVIRONMENT_REMOVING)) {
        return ERR_OK;
    }
    TRY(environment_read(pass->txn, bytes_from(key, 1), &e));
    pass->project = e.project;
    return e.service_count == 0 || e.is_deployed ? ERR_EXISTS : ERR_OK;
}

static enum err plan_step(struct planner_pass *pass)
{
    uint64_t index = 0;
    TRY(table_applied(pass->txn, &index));
    TRY(environment_read(pass->txn, pass->project, pass->environment));
    struct writer w = apply_body_begin(&pass->plan->command);
    write_blob(&w, pass->project);
    write_varint(&w, index);
    pass->leaves_data_at = w.to->len;
    write_u8(&w, false);
    TRY(w.err);
    pass->plan->kind = ENVIRONMENT_CMD_STEP;
    return pass->environment->is_deployed ? ERR_OK : add_deletions(pass);
}

/* ---- expiry ---------------------------------------------------------------------------------- */

static clk_ms current_age_ms(const struct planner_pass *pass, const struct environment *e)
{
    const struct environment_plan *plan = pass->plan;
    struct reader r = reader_of(pass->old_ages);
    clk_ms age_ms = plan->elapsed_ms;
    (void)read_u8(&r);
    for (struct bytes project; environment_list_next(&r, &project);) {
        const bool matches = read_varint(&r) == e->deployed_ms && bytes_eq(project, e->project);
        const clk_ms stored_ms = read_varint(&r);
        age_ms += matches ? stored_ms : 0;
    }
    return min_u64(age_ms, plan->meta_ms - min_u64(plan->meta_ms, e->deployed_ms));
}

static bool is_record_outdated(const struct environment *e)
{
    if (!e->is_preview || e->name.len == 0) {
        return e->recorded.name.len > 0;
    }
    return e->recorded.expires_ms != e->expires_ms || e->recorded.deployed_ms != e->deployed_ms;
}

static enum err age_preview(struct planner_pass *pass, struct bytes project)
{
    struct environment_plan *plan = pass->plan;
    ENVIRONMENT_LOCAL(e);
    if (environment_list_has(&pass->previews, project)) {
        return ERR_OK;
    }
    struct writer w = writer_of(&pass->previews);
    write_blob(&w, project);
    TRY(environment_read(pass->txn, project, &e));
    if ((e.flags & ENVIRONMENT_REMOVING) != 0) {
        return w.err;
    }
    pass->outdated = is_record_outdated(&e) ? project : pass->outdated;
    if (e.expires_ms == 0 || e.is_deploying || e.is_locked || e.name.len == 0) {
        return w.err;
    }
    const clk_ms age_ms = current_age_ms(pass, &e);
    if (age_ms >= e.expires_ms) {
        plan->kind = ENVIRONMENT_CMD_REMOVE;
        plan->expired = project;
        TRY(environment_remove_encode(
            &(struct environment_request){e.project, e.name, true, e.deployed_ms}, &plan->command));
        return ERR_EXISTS;
    }
    plan->wait_ms = min_u64(plan->wait_ms, max_u64(e.expires_ms / AGE_UPDATES, AGE_EVERY_MIN_MS));
    w = pass->ages.len == 0 ? apply_body_begin(&pass->ages) : writer_of(&pass->ages);
    write_blob(&w, e.project);
    write_varint(&w, e.deployed_ms);
    write_varint(&w, age_ms);
    return w.err;
}

static enum err age_preview_of_service(void *context, const struct fleet_row *row)
{
    struct planner_pass *pass = context;
    struct fleet_membership member;
    TRY(fleet_get_membership(pass->txn, row->name, &member));
    return !row->service.removed &&
                   manifest_row_has(member.manifest, offsetof(struct manifest, expires), NULL)
               ? age_preview(pass, member.project)
               : ERR_OK;
}

static enum err age_preview_of_row(void *pass, struct bytes key, struct bytes value)
{
    return environment_row_has(value, ENVIRONMENT_HAS_PREVIEW)
               ? age_preview(pass, bytes_from(key, 1))
               : ERR_OK;
}

static enum err plan_expiry(struct planner_pass *pass)
{
    struct environment_plan *plan = pass->plan;
    TRY(err_ignore(table_get(pass->txn, TABLE_FLEET, ENVIRONMENT_AGES, &pass->old_ages),
                   ERR_NOT_FOUND));
    TRY(fleet_each_row(pass->txn, FLEET_SERVICE, BYTES_LITERAL(""), age_preview_of_service, pass));
    TRY(table_each(pass->txn, TABLE_FLEET, ENVIRONMENT_REMOVALS, age_preview_of_row, pass));
    if (pass->ages.len > 0 ? plan->elapsed_ms >= plan->wait_ms : pass->old_ages.len > 0) {
        plan->kind = ENVIRONMENT_CMD_PUT;
        return environment_put_encode(ENVIRONMENT_AGES, buf_bytes(&pass->ages), &plan->command);
    }
    if (pass->outdated.len == 0) {
        return ERR_OK;
    }
    plan->kind = ENVIRONMENT_CMD_DECLARE;
    return environment_declare_encode(&(struct environment_declaration){.project = pass->outdated},
                                      &plan->command);
}

enum err environment_plan(struct table_txn *txn, struct environment_plan *plan)
{
    ENVIRONMENT_LOCAL(removed);
    struct planner_pass pass = {.txn = txn, .plan = plan, .environment = &removed};
    buf_init(&pass.body, SIZE_MAX);
    buf_init(&pass.previews, SIZE_MAX);
    buf_init(&pass.ages, SIZE_MAX);
    buf_clear(&plan->command);
    plan->kind = 0;
    plan->wait_ms = AGE_EVERY_MAX_MS;
    enum err err = table_each(txn, TABLE_FLEET, ENVIRONMENT_REMOVALS, find_removal, &pass);
    err = err == ERR_EXISTS ? plan_step(&pass) : err == ERR_OK ? plan_expiry(&pass) : err;
    buf_done(&pass.body);
    buf_done(&pass.previews);
    buf_done(&pass.ages);
    return err_ignore(err, ERR_EXISTS);
}
