/* Compares modes, members, the leader, settings and the gateway configuration with the previous
 * scan, and records the differences in the change history. */
#include "changes/changes_priv.h"

#include "mem/mem.h"
#include "setting/setting.h"
#include "text/text.h"
#include "traffic/traffic.h"

static void changes_tell(struct changes *c, enum log_id event, const struct log_field *fields,
                         size_t count)
{
    if (c->looked) {
        changes_add(c, event, fields, count);
    }
}

/* ---- the principal behind a change ----------------------------------------------------------- */

static struct bytes name_of(const struct changes *c, const struct changes_who *who)
{
    return who->look == c->look ? who->name : (struct bytes){NULL, 0};
}

/* ---- consistency modes ----------------------------------------------------------------------- */

static enum err look_at_mode(struct changes *c, struct table_txn *txn, struct bytes service,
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
    changes_tell(c, LOG_MODE_CHANGED, FIELDS_KNOWN(fields));
    return ERR_OK;
}

/* ---- members --------------------------------------------------------------------------------- */

static enum log_id member_event(const struct changes_member *was, const struct member *is)
{
    if (is->state != MEMBER_LEFT && (!was->there || was->state == MEMBER_LEFT)) {
        return LOG_MEMBER_JOINED;
    }
    if (is->state != was->state) {
        return is->state == MEMBER_LEFT     ? LOG_MEMBER_LEFT
               : is->state == MEMBER_UNSEEN ? LOG_MEMBER_UNSEEN
                                            : LOG_MEMBER_BACK;
    }
    return is->boot_count != was->boot_count ? LOG_MEMBER_RESTARTED : LOG_ID_COUNT;
}

static enum err look_at_member(void *context, const struct member *member)
{
    struct changes *c = context;
    struct changes_member *known =
        &c->known_members[member->node <= NODE_ID_MAX ? member->node : 0];
    enum log_id event = member_event(known, member);
    char id[TEXT_U64_MAX];
    bool same = bytes_eq_str(member->version, known->version);
    struct bytes other = same ? (struct bytes){NULL, 0} : bytes_of_str(known->version);
    /* other member events are not caused by a user request */
    bool asked = event == LOG_MEMBER_JOINED || event == LOG_MEMBER_LEFT;
    struct bytes who = asked ? name_of(c, &c->members_who) : (struct bytes){NULL, 0};
    const struct log_field fields[] = {
        {"member", member->name},
        {"id", text_u64(member->node, id)},
        {"version", member->version},
        event == LOG_MEMBER_RESTARTED ? (struct log_field){"was", other}
                                      : (struct log_field){"who", who},
    };
    if (event != LOG_ID_COUNT) {
        changes_tell(c, event, FIELDS_KNOWN(fields));
    }
    *known = (struct changes_member){
        .there = true, .state = member->state, .boot_count = member->boot_count};
    return bytes_to_cstr(member->version, known->version, sizeof(known->version)) == ERR_OK
               ? ERR_OK
               : ERR_CORRUPT;
}

void changes_note_own_restart(struct changes *c, struct table_txn *txn)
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
        changes_add(c, LOG_MEMBER_RESTARTED, FIELDS(fields));
    }
    mem_free(status);
}

static void look_at_leader(struct changes *c, struct table_txn *txn)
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
        if (c->looked) { /* add only a history entry; the core thread already logs this event */
            changes_list(c, loop_wall_ms(c->controller.loop), LOG_LEADER_ELECTED, FIELDS(fields));
        }
        c->leader = leader;
    }
    mem_free(status);
}

/* ---- settings and the gateway's configuration ------------------------------------------------ */

static enum err look_at_setting(struct changes *c, struct table_txn *txn, struct bytes name,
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
            changes_tell(c, LOG_SETTING_CHANGED, FIELDS_KNOWN(fields));
        }
        return err;
    }
    return ERR_OK; /* an internal setting, which is not reported */
}

static enum err look_at_version(void *context, const struct traffic_version *version)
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
        changes_tell(c, LOG_ROUTES_CHANGED, FIELDS(fields));
    }
    return ERR_OK;
}

/* ---- the complete scan ----------------------------------------------------------------------- */

static enum err look_at_noted(struct changes *c, struct table_txn *txn)
{
    struct changes_noted one;
    for (struct reader notes = reader_of(buf_bytes(&c->noted)); changes_next_noted(&notes, &one);) {
        if (one.table == TABLE_MEMBERS) {
            changes_add_who(c, &c->members_who, one.who);
        }
    }
    struct reader notes = reader_of(buf_bytes(&c->noted));
    while (changes_next_noted(&notes, &one)) {
        if (one.table == TABLE_MODES) {
            TRY(look_at_mode(c, txn, one.key, one.who));
        } else if (one.table == TABLE_SETTINGS) {
            TRY(look_at_setting(c, txn, one.key, one.who));
        } else if (one.table == TABLE_FLEET) {
            TRY(changes_look_at_deployment(c, txn, &one));
        } else if (one.table == TABLE_MEMBERS) {
            TRY(member_each_row(txn, look_at_member, c));
        } else if (one.table == TABLE_TRAFFIC) {
            TRY(traffic_versions(txn, look_at_version, c));
        }
    }
    return ERR_OK;
}

static enum err look_at_all(struct changes *c, struct table_txn *txn)
{
    TRY(member_each_row(txn, look_at_member, c));
    TRY(changes_look_at_deployments(c, txn));
    return traffic_versions(txn, look_at_version, c);
}

enum err changes_look(struct changes *c, struct table_txn *txn)
{
    enum err err = table_applied_time(txn, &c->time_ms);
    c->look++;
    if (err == ERR_OK) {
        err = c->all_changed ? look_at_all(c, txn) : look_at_noted(c, txn);
    }
    if (err == ERR_OK) {
        look_at_leader(c, txn);
        err = node_peek(c->controller.edge, CATALOG_GROUP, changes_look_at_catalog, c);
    }
    buf_clear(&c->noted);
    c->all_changed = err != ERR_OK;
    return err;
}
