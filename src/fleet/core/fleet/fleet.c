/* Reads and writes fleet rows, applies the commands for nodes and for restores, and dispatches all
 * fleet commands.
 *
 * Command bodies, after version u8 = 1 (a row is encoded by fleet_row_write):
 *   drain:   node u32 | draining u8
 *   offer:   row
 *   report:  row ...; in REPORT_PORTS, each row is followed by two blobs, ports and token_hash,
 *            and in REPORT_STRAY by stray_databases, stray_files and captured_volume
 *   again:   row, or nothing */
#include "fleet/fleet.h"

#include "fleet/fleet_priv.h"
#include "level/level.h"

/* ---- reading --------------------------------------------------------------------------------- */

/* Reads the fields that reports have gained up to this feature level. */
static void read_later_report_fields(struct reader *r, uint32_t level,
                                     struct fleet_instance_report *report)
{
    const struct bytes none = {NULL, 0};
    report->ports = level >= LEVEL_FOURTH ? read_blob(r, FLEET_PORTS_TEXT_MAX) : none;
    report->token_hash = level >= LEVEL_FOURTH ? read_blob(r, FLEET_HASH_BYTES) : none;
    report->stray_databases = level >= LEVEL_SIXTH ? read_blob(r, FLEET_TEXT_MAX) : none;
    report->stray_files = level >= LEVEL_SIXTH ? read_blob(r, FLEET_TEXT_MAX) : none;
    report->captured_volume = level >= LEVEL_SIXTH ? read_blob(r, MANIFEST_NAME_MAX) : none;
}

static void write_later_report_fields(struct writer *w, uint32_t level,
                                      const struct fleet_instance_report *report)
{
    if (level >= LEVEL_FOURTH) {
        write_blob(w, report->ports);
        write_blob(w, report->token_hash);
    }
    if (level >= LEVEL_SIXTH) {
        write_blob(w, report->stray_databases);
        write_blob(w, report->stray_files);
        write_blob(w, report->captured_volume);
    }
}

enum err fleet_value_decode(struct bytes value, struct fleet_row *row)
{
    struct reader r = reader_of(value);
    const uint8_t version = read_u8(&r);
    const bool known =
        version == FLEET_ROW_VERSION ||
        (row->kind == FLEET_REPORT && (version == LEVEL_FOURTH || version == LEVEL_SIXTH));
    fleet_fields_read(&r, row);
    if (row->kind == FLEET_REPORT) {
        read_later_report_fields(&r, version, &row->report);
    }
    return known && apply_body_whole(&r) ? ERR_OK : ERR_CORRUPT;
}

enum err fleet_get_row(struct table_txn *txn, enum fleet_row_kind kind, struct bytes name,
                       uint32_t number, struct fleet_row *ret_row)
{
    uint8_t key[FLEET_KEY_MAX];
    struct bytes value = {NULL, 0};
    memset(ret_row, 0, sizeof(*ret_row));
    ret_row->kind = kind;
    ret_row->name = name;
    ret_row->number = number;
    if (name.len > MANIFEST_NAME_MAX) {
        return ERR_NOT_FOUND;
    }
    TRY(table_get(txn, TABLE_FLEET, fleet_key_encode(kind, name, number, key), &value));
    return fleet_value_decode(value, ret_row);
}

struct row_visitor {
    fleet_visit_fn *visit;
    void *context;
};

static enum err visit_fleet_row(void *context, struct bytes key, struct bytes value)
{
    const struct row_visitor *walk = context;
    struct fleet_row row;
    if (!fleet_key_decode(key, &row)) {
        return ERR_CORRUPT;
    }
    TRY(fleet_value_decode(value, &row));
    return walk->visit(walk->context, &row);
}

enum err fleet_each_row(struct table_txn *txn, enum fleet_row_kind kind, struct bytes name,
                        fleet_visit_fn *visit, void *context)
{
    uint8_t key[FLEET_KEY_MAX];
    struct row_visitor walk = {visit, context};
    if (name.len > MANIFEST_NAME_MAX) {
        return ERR_OK;
    }
    struct bytes prefix = fleet_key_encode(kind, name, 0, key);
    prefix.len = name.len == 0 ? 1 : prefix.len - sizeof(uint32_t);
    return table_each(txn, TABLE_FLEET, prefix, visit_fleet_row, &walk);
}

enum err fleet_totals_get(struct table_txn *txn, struct fleet_table_counters *ret_totals)
{
    struct bytes value = {NULL, 0};
    enum err err = table_get(txn, TABLE_FLEET, FLEET_TOTALS_KEY, &value);
    struct reader r = reader_of(err == ERR_OK ? value : bytes_of(NULL, 0));
    ret_totals->plans = read_u64(&r);
    ret_totals->services = read_u32(&r);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err fleet_applied_plan_count(struct table_txn *txn, uint64_t *ret_plans)
{
    struct fleet_table_counters totals;
    enum err err = fleet_totals_get(txn, &totals);
    *ret_plans = totals.plans;
    return err;
}

enum err fleet_count_services(struct table_txn *txn, uint32_t *ret_services)
{
    struct fleet_table_counters totals;
    enum err err = fleet_totals_get(txn, &totals);
    *ret_services = totals.services;
    return err;
}

enum err fleet_last_change_index(struct table_txn *txn, uint64_t *ret_index)
{
    return apply_area_index(txn, APPLY_AREA_FLEET, ret_index);
}

/* ---- writing --------------------------------------------------------------------------------- */

enum err fleet_totals_add(struct apply *a, uint64_t plans, int services)
{
    struct fleet_table_counters totals;
    uint8_t value[sizeof(totals.plans) + sizeof(totals.services)];
    TRY(fleet_totals_get(a->txn, &totals));
    put_u64(value, totals.plans + plans);
    put_u32(value + sizeof(totals.plans), (uint32_t)((int64_t)totals.services + services));
    return table_put(a->txn, TABLE_FLEET, FLEET_TOTALS_KEY, bytes_of(value, sizeof(value)));
}

enum err fleet_store_row(struct apply *a, const struct fleet_row *row)
{
    uint8_t key[FLEET_KEY_MAX];
    struct writer w = writer_of_cleared_buf(a->record);
    const struct fleet_instance_report *report = &row->report;
    uint8_t version = FLEET_ROW_VERSION;
    if (row->kind == FLEET_REPORT && report->stray_databases.len + report->stray_files.len > 0) {
        version = LEVEL_SIXTH;
    } else if (row->kind == FLEET_REPORT && report->ports.len + report->token_hash.len > 0) {
        version = LEVEL_FOURTH;
    }
    write_u8(&w, version);
    fleet_fields_write(&w, row);
    write_later_report_fields(&w, version, report);
    TRY(w.err);
    TRY(apply_put(a, TABLE_FLEET, fleet_key_encode(row->kind, row->name, row->number, key),
                  buf_bytes(a->record)));
    return apply_area_bump(a, APPLY_AREA_FLEET);
}

enum err fleet_delete_row(struct apply *a, enum fleet_row_kind kind, struct bytes name,
                          uint32_t number)
{
    uint8_t key_buffer[FLEET_KEY_MAX];
    struct bytes key = fleet_key_encode(kind, name, number, key_buffer);
    struct bytes value;
    enum err err = table_get(a->txn, TABLE_FLEET, key, &value);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    TRY(apply_delete(a, TABLE_FLEET, key));
    return apply_area_bump(a, APPLY_AREA_FLEET);
}

enum err fleet_append_row(const struct fleet_row *row, struct buf *to)
{
    struct writer w = writer_of(to);
    fleet_row_write(&w, row);
    return w.err;
}

/* ---- nodes ----------------------------------------------------------------------------------- */

enum err fleet_drain_encode(uint32_t node, bool draining, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u32(&w, node);
    write_u8(&w, draining);
    return w.err;
}

static enum err apply_drain(struct apply *a, struct reader *r)
{
    uint32_t node = read_u32(r);
    uint8_t draining = read_u8(r);
    struct fleet_row row;
    if (!apply_body_whole(r) || draining > 1) {
        return apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
    }
    enum err err = fleet_get_row(a->txn, FLEET_NODE, bytes_of(NULL, 0), node, &row);
    if (err == ERR_NOT_FOUND) {
        return apply_refuse(a, err, "no service has been deployed since this node is there");
    }
    TRY(err);
    row.node.draining = draining == 1;
    return fleet_store_row(a, &row);
}

enum err fleet_node_offer_encode(uint32_t node, const struct fleet_node_capacity *offer,
                                 struct buf *to)
{
    struct writer w = apply_body_begin(to);
    fleet_row_write(&w, &(struct fleet_row){.kind = FLEET_NODE, .number = node, .node = *offer});
    return w.err;
}

static enum err apply_node_offer(struct apply *a, struct reader *r)
{
    struct fleet_row row;
    struct fleet_row old;
    fleet_row_read(r, &row);
    if (!apply_body_whole(r) || row.kind != FLEET_NODE || row.number > UINT8_MAX) {
        return apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
    }
    enum err err = fleet_get_row(a->txn, FLEET_NODE, row.name, row.number, &old);
    row.node.draining = err == ERR_OK && old.node.draining;
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return fleet_store_row(a, &row);
}

enum err fleet_report_encode_begin(struct buf *to)
{
    return apply_body_begin(to).err;
}

enum err fleet_append_report_with_ports(const struct fleet_row *row, struct buf *to)
{
    struct writer w = writer_of(to);
    fleet_row_write(&w, row);
    write_later_report_fields(&w, LEVEL_FOURTH, &row->report);
    return w.err;
}

enum err fleet_append_report_with_stray(const struct fleet_row *row, struct buf *to)
{
    struct writer w = writer_of(to);
    fleet_row_write(&w, row);
    write_later_report_fields(&w, LEVEL_SIXTH, &row->report);
    return w.err;
}

static void read_report(struct reader *r, uint16_t kind, struct fleet_row *ret_row)
{
    fleet_row_read(r, ret_row);
    if (kind != FLEET_CMD_REPORT) {
        read_later_report_fields(r, kind == FLEET_CMD_REPORT_PORTS ? LEVEL_FOURTH : LEVEL_SIXTH,
                                 &ret_row->report);
    }
}

static enum err store_instance_report(struct apply *a, struct fleet_row *row)
{
    struct fleet_row old;
    enum err err = fleet_get_row(a->txn, FLEET_INSTANCE, row->name, row->number, &old);
    if (err != ERR_OK || old.instance.created_index != row->report.created_index) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    err = fleet_get_row(a->txn, FLEET_REPORT, row->name, row->number, &old);
    if (err != ERR_NOT_FOUND && (err != ERR_OK || fleet_state_is_final(old.report.state))) {
        return err;
    }
    bool is_unchanged = err == ERR_OK && old.report.state == row->report.state &&
                        old.report.restarts == row->report.restarts;
    row->report.state_ms = is_unchanged ? old.report.state_ms : a->time_ms;
    return fleet_store_row(a, row);
}

static enum err apply_reports(struct apply *a, uint16_t kind, struct reader *r)
{
    struct fleet_row row = {.kind = FLEET_REPORT};
    struct reader ahead = *r;
    while (reader_left(&ahead) > 0 && row.kind == FLEET_REPORT) {
        read_report(&ahead, kind, &row);
    }
    if (!reader_ok(&ahead) || row.kind != FLEET_REPORT) {
        return apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
    }
    while (reader_left(r) > 0) {
        read_report(r, kind, &row);
        TRY(store_instance_report(a, &row));
    }
    return ERR_OK;
}

/* ---- restores -------------------------------------------------------------------------------- */

/* These rows describe the moment of the snapshot, and would be wrong at any later time. */
static bool is_left_out_of_restores(const struct fleet_row *row)
{
    return row->kind == FLEET_KEPT || row->kind == FLEET_PAUSE;
}

enum err fleet_restore_encode(struct bytes key, struct bytes value, struct buf *to)
{
    struct fleet_row row;
    struct writer w = apply_body_begin(to);
    if (bytes_eq(key, FLEET_TOTALS_KEY)) {
        return w.err;
    }
    if (!fleet_key_decode(key, &row) || fleet_value_decode(value, &row) != ERR_OK) {
        return ERR_CORRUPT;
    }
    if (!is_left_out_of_restores(&row)) {
        fleet_row_write(&w, &row);
    }
    return w.err;
}

uint32_t fleet_restore_required_level(struct bytes key, struct bytes value)
{
    struct fleet_row row;
    if (!fleet_key_decode(key, &row) || fleet_value_decode(value, &row) != ERR_OK) {
        return LEVEL_SECOND;
    }
    if (row.kind == FLEET_ARGUMENTS) {
        return fleet_job_run_command_kind(row.arguments) == FLEET_CMD_RUN ? LEVEL_THIRD
                                                                          : LEVEL_FOURTH;
    }
    if (row.kind == FLEET_FORMER_OWNER) {
        return LEVEL_SIXTH;
    }
    if (row.kind == FLEET_ANONYMOUS || row.kind == FLEET_OWNER) {
        return row.kind == FLEET_OWNER ? LEVEL_FIFTH : LEVEL_FOURTH;
    }
    if (row.kind != FLEET_RELEASE) {
        return row.kind == FLEET_VOLUME || row.kind == FLEET_DISCARD ? LEVEL_THIRD : LEVEL_SECOND;
    }
    const uint16_t kind = fleet_deploy_command_kind(row.release.manifest);
    return kind == FLEET_CMD_DEPLOY          ? LEVEL_SECOND
           : kind == FLEET_CMD_DEPLOY_THIRD  ? LEVEL_THIRD
           : kind == FLEET_CMD_DEPLOY_FOURTH ? LEVEL_FOURTH
           : kind == FLEET_CMD_DEPLOY_FIFTH  ? LEVEL_FIFTH
                                             : LEVEL_SIXTH;
}

/* Restores one row from a backup. Log indices in the row are adjusted, because a backup from
 * another cluster can contain indices that this log has not reached. */
static enum err apply_restored_row(struct apply *a, uint16_t kind, struct reader *r)
{
    struct fleet_row row;
    struct fleet_row other;
    if (reader_ok(r) && reader_left(r) == 0) {
        return ERR_OK;
    }
    fleet_row_read(r, &row);
    if (!apply_body_whole(r) || is_left_out_of_restores(&row) ||
        (row.kind == FLEET_ANONYMOUS && kind == FLEET_CMD_AGAIN)) {
        return apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
    }
    enum err err = ERR_OK;
    if (row.kind == FLEET_SERVICE) {
        row.service.revision = a->index;
        row.service.restarted = row.service.restarted > a->index ? 0 : row.service.restarted;
        err = fleet_get_row(a->txn, FLEET_SERVICE, row.name, 0, &other);
        err = err == ERR_NOT_FOUND ? fleet_totals_add(a, 0, 1) : err;
    } else if (row.kind == FLEET_INSTANCE && row.instance.created_index > a->index) {
        row.instance.created_index = a->index;
    } else if (row.kind == FLEET_DISCARD && kind == FLEET_CMD_AGAIN) {
        return ERR_OK; /* the directory may be in use, which only newer commits check */
    } else if (row.kind == FLEET_VOLUME) {
        /* A copy may have been committed since the backup. Canceling it would delete the data. */
        const bool is_import = row.volume.home.id == 0 && row.volume.next.id != 0;
        row.volume.home = is_import ? row.volume.next : row.volume.home;
        row.volume.next = (struct fleet_volume_directory){0};
    } else if (row.kind == FLEET_REPORT) {
        err = fleet_get_row(a->txn, FLEET_INSTANCE, row.name, row.number, &other);
        /* Keep the report of a test or task: without the report, the finished instance would run
         * again. */
        if (err == ERR_OK && other.instance.role != FLEET_SERVER) {
            row.report.created_index = other.instance.created_index;
        }
        if (err != ERR_OK || other.instance.created_index != row.report.created_index) {
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
    }
    TRY(err);
    return fleet_store_row(a, &row);
}

enum err fleet_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    TRY(apply_body_open(body, &r));
    switch (kind) {
    case FLEET_CMD_DEPLOY:
    case FLEET_CMD_DEPLOY_THIRD:
    case FLEET_CMD_DEPLOY_FOURTH:
    case FLEET_CMD_DEPLOY_FIFTH:
    case FLEET_CMD_DEPLOY_SIXTH:
        return fleet_apply_deploy(a, kind, &r);
    case FLEET_CMD_ORDER:
    case FLEET_CMD_PAUSE:
    case FLEET_CMD_RUN:
    case FLEET_CMD_RUN_LARGE:
        return fleet_apply_operation(a, kind, &r);
    case FLEET_CMD_DRAIN:
        return apply_drain(a, &r);
    case FLEET_CMD_PLAN:
        return fleet_apply_plan(a, &r);
    case FLEET_CMD_OFFER:
        return apply_node_offer(a, &r);
    case FLEET_CMD_REPORT:
    case FLEET_CMD_REPORT_PORTS:
    case FLEET_CMD_REPORT_STRAY:
        return apply_reports(a, kind, &r);
    case FLEET_CMD_AGAIN:
    case FLEET_CMD_AGAIN_FOURTH:
        return apply_restored_row(a, kind, &r);
    case FLEET_CMD_VOLUME:
    case FLEET_CMD_VOLUME_OF_PROJECT:
        return fleet_apply_volume(a, kind, &r);
    case FLEET_CMD_VOLUMES:
        return fleet_apply_volumes(a, &r);
    case FLEET_CMD_ANONYMOUS:
        return fleet_apply_anonymous(a, &r);
    default:
        return ERR_UNSUPPORTED;
    }
}
