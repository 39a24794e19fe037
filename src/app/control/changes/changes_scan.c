/* Compares modes, members, the leader, settings and the gateway configuration with the previous
 * scan, and records the differences in the change history. */
#include "changes/changes_priv.h"

#include "mem/mem.h"
#include "setting/setting_create.h"
#include "text/text.h"
#include "traffic/traffic.h"

static void record_if_caught_up(struct changes *c, enum log_id event,
                                const struct log_field *fields, size_t count)
{
    if (c->has_caught_up) {
        changes_log_and_record(c, event, fields, count);
    }
}

/* ---- the principal behind a change ----------------------------------------------------------- */

static struct bytes current_author_name(const struct changes *c, const struct changes_author *who)
{
    return who->scan_number == c->scan_number ? who->name : (struct bytes){NULL, 0};
}

/* ---- consistency modes ----------------------------------------------------------------------- */

static enum err scan_service_mode(struct changes *c, struct table_txn *txn, struct bytes service,
                                  struct bytes who)
{
    enum registry_mode mode = REGISTRY_MODE_NONE;
    enum err err = registry_mode_get(txn, service, &mode);
    const struct log_field fields[] = {
        {"service", service},
        {"mode", bytes_of_str(mode == REGISTRY_MODE_NONE ? "default" : registry_mode_name(mode))},
        {"who", who},
    };
    TRY(err);
    record_if_caught_up(c, LOG_MODE_CHANGED, FIELDS_KNOWN(fields));
    return ERR_OK;
}

/* ---- members --------------------------------------------------------------------------------- */

static enum log_id classify_member_change(const struct changes_tracked_member *was,
                                          const struct member *is)
{
    if (is->state != MEMBER_LEFT && (!was->exists || was->state == MEMBER_LEFT)) {
        return LOG_MEMBER_JOINED;
    }
    if (is->state != was->state) {
        return is->state == MEMBER_LEFT     ? LOG_MEMBER_LEFT
               : is->state == MEMBER_UNSEEN ? LOG_MEMBER_UNSEEN
                                            : LOG_MEMBER_BACK;
    }
    return is->boot_count != was->boot_count ? LOG_MEMBER_RESTARTED : LOG_ID_COUNT;
}

static enum err scan_member(void *context, const struct member *member)
{
    struct changes *c = context;
    struct changes_tracked_member *known =
        &c->known_members[member->node <= NODE_ID_MAX ? member->node : 0];
    enum log_id event = classify_member_change(known, member);
    char id[TEXT_U64_MAX];
    bool same = bytes_eq_str(member->version, known->version);
    struct bytes other = same ? (struct bytes){NULL, 0} : bytes_of_str(known->version);
    /* other member events are not caused by a user request */
    bool is_requested = event == LOG_MEMBER_JOINED || event == LOG_MEMBER_LEFT;
    struct bytes who =
        is_requested ? current_author_name(c, &c->members_who) : (struct bytes){NULL, 0};
    const struct log_field fields[] = {
        {"member", member->name},
        {"id", text_u64(member->node, id)},
        {"version", member->version},
        event == LOG_MEMBER_RESTARTED ? (struct log_field){"was", other}
                                      : (struct log_field){"who", who},
    };
    if (event != LOG_ID_COUNT) {
        record_if_caught_up(c, event, FIELDS_KNOWN(fields));
    }
    *known = (struct changes_tracked_member){
        .exists = true, .state = member->state, .boot_count = member->boot_count};
    return bytes_to_cstr(member->version, known->version, sizeof(known->version)) == ERR_OK
               ? ERR_OK
               : ERR_CORRUPT;
}

void changes_record_own_restart(struct changes *c, struct table_txn *txn)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    struct member member;
    node_status_get(c->controller.edge, status);
    if (status->boot_count > 1 && member_get(txn, status->self, &member) == ERR_OK &&
        member.boot_count == status->boot_count) {
        char id[TEXT_U64_MAX];
        const struct log_field fields[] = {
            {"member", member.name},
            {"id", text_u64(member.node, id)},
            {"version", member.version},
        };
        changes_log_and_record(c, LOG_MEMBER_RESTARTED, FIELDS(fields));
    }
    mem_free(status);
}

static void scan_leader(struct changes *c, struct table_txn *txn)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    struct member member;
    char term[TEXT_U64_MAX];
    node_status_get(c->controller.edge, status);
    raft_node_id leader = status->meta.leader;
    if (leader != 0 && leader != c->leader) {
        enum err err = member_get(txn, leader, &member);
        const struct log_field fields[] = {
            {"member", err == ERR_OK ? member.name : BYTES_LITERAL("?")},
            {"term", text_u64(status->meta.term, term)},
        };
        /* add only a history entry; the core thread already logs this event */
        if (c->has_caught_up) {
            changes_record_event(c, loop_wall_ms(c->controller.loop), LOG_LEADER_ELECTED,
                                 FIELDS(fields));
        }
        c->leader = leader;
    }
    mem_free(status);
}

/* ---- settings and the gateway's configuration ------------------------------------------------ */

static enum err scan_setting(struct changes *c, struct table_txn *txn, struct bytes name,
                             struct bytes who)
{
    char digits[TEXT_U64_MAX];
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        const struct setting_info *info = setting_info((enum setting_id)i);
        if (!bytes_eq_str(name, info->name)) {
            continue;
        }
        struct bytes value = {NULL, 0};
        uint64_t number = 0;
        enum err err = info->path != NULL ? setting_path(txn, (enum setting_id)i, &value)
                                          : setting_u64(txn, (enum setting_id)i, &number);
        const struct log_field fields[] = {
            {"setting", name},
            {"value", info->path != NULL ? value : text_u64(number, digits)},
            {"who", who},
        };
        if (err == ERR_OK) {
            record_if_caught_up(c, LOG_SETTING_CHANGED, FIELDS_KNOWN(fields));
        }
        return err;
    }
    if (bytes_eq_str(name, CLUSTER_CA_SETTING) &&
        !bytes_has_prefix(who, BYTES_LITERAL("system:"))) {
        const struct log_field fields[] = {{"setting", name}, {"who", who}};
        record_if_caught_up(c, LOG_SETTING_CHANGED, FIELDS_KNOWN(fields));
    }
    return ERR_OK; /* other internal settings are not reported */
}

static enum err scan_gateway_version(void *context, const struct traffic_version *version)
{
    struct changes *c = context;
    char number[TEXT_U64_MAX];
    char rows[TEXT_U64_MAX];
    const struct log_field fields[] = {
        {"version", text_u64(version->number, number)},
        {"changes", text_u64(version->rows, rows)},
        {"who", version->who},
        {"note", version->note},
    };
    if (version->number > c->version) {
        c->version = version->number;
        record_if_caught_up(c, LOG_ROUTES_CHANGED, FIELDS(fields));
    }
    return ERR_OK;
}

/* ---- the complete scan ----------------------------------------------------------------------- */

/* Runs before every scan, because a full one cannot tell which modes and settings have changed, or
 * who has changed the members. */
static enum err scan_dirty_settings(struct changes *c, struct table_txn *txn)
{
    struct changes_dirty_row one;
    for (struct reader notes = reader_of(buf_bytes(&c->dirty_rows));
         changes_next_dirty_row(&notes, &one);) {
        if (one.table == TABLE_MODES) {
            TRY(scan_service_mode(c, txn, one.key, one.who));
        } else if (one.table == TABLE_SETTINGS) {
            TRY(scan_setting(c, txn, one.key, one.who));
        } else if (one.table == TABLE_MEMBERS) {
            changes_merge_author(c, &c->members_who, one.who);
        }
    }
    return ERR_OK;
}

static enum err scan_dirty_rows(struct changes *c, struct table_txn *txn)
{
    struct changes_dirty_row one;
    struct reader notes = reader_of(buf_bytes(&c->dirty_rows));
    while (changes_next_dirty_row(&notes, &one)) {
        if (one.table == TABLE_FLEET) {
            TRY(changes_scan_deployment(c, txn, &one));
        } else if (one.table == TABLE_MEMBERS) {
            TRY(member_each_row(txn, scan_member, c));
        } else if (one.table == TABLE_TRAFFIC) {
            TRY(traffic_versions(txn, scan_gateway_version, c));
        }
    }
    return ERR_OK;
}

static enum err scan_all_rows(struct changes *c, struct table_txn *txn)
{
    TRY(member_each_row(txn, scan_member, c));
    TRY(changes_scan_deployments(c, txn));
    return traffic_versions(txn, scan_gateway_version, c);
}

enum err changes_scan(struct changes *c, struct table_txn *txn)
{
    enum err err = table_applied_time(txn, &c->time_ms);
    c->scan_number++;
    if (err == ERR_OK) {
        err = scan_dirty_settings(c, txn);
    }
    if (err == ERR_OK) {
        err = c->all_changed ? scan_all_rows(c, txn) : scan_dirty_rows(c, txn);
    }
    if (err == ERR_OK) {
        scan_leader(c, txn);
        err = node_peek(c->controller.edge, CATALOG_GROUP, changes_scan_catalog, c);
    }
    buf_clear(&c->dirty_rows);
    c->all_changed = err != ERR_OK;
    return err;
}
