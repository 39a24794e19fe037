/* Recovery of a cluster that has lost its majority; see recover/recover.h. */
#include "recover/recover.h"

#include "check/check.h"
#include "cluster_machine/cluster_machine.h"
#include "loop/loop.h"
#include "machine/machine.h"
#include "map/map.h"
#include "mem/mem.h"
#include "member/member.h"
#include "wal/wal_inspect.h"

/* ---- looking --------------------------------------------------------------------------------- */

enum {
    META_GROUP = 1,
    /* Configurations of a group that a truncation could bring back; older ones were committed. */
    CONFIGS_MAX = 8,
    COMMAND_BYTES_MAX = 256
};

struct seen_config {
    raft_index index;
    struct raft_config config;
};

/* What the records of one group have said so far. */
struct seen_group {
    raft_group_id group;
    struct seen_config configs[CONFIGS_MAX]; /* ascending */
    uint32_t config_count;
    raft_index last; /* that any whole header tells of, also one whose entry is damaged */
    raft_term last_term;
    clk_ms last_time_ms;
    raft_index applied;  /* what the state has; 0: it tells nothing */
    raft_index near;     /* the newest entry up to it of which the log has at least the term */
    raft_term near_term; /* 0: there is none */
};

struct look {
    struct recover_report *report;
    const struct recover_state *state;
    struct seen_group *groups;
    uint32_t group_count;
    uint32_t group_size;
    uint32_t latest; /* the group that was asked for last: records of one come in a row */
};

static struct seen_group *group_of(struct look *look, raft_group_id group)
{
    uint32_t at = look->latest;
    if (look->group_count == 0 || look->groups[at].group != group) {
        at = 0;
        while (at < look->group_count && look->groups[at].group != group) {
            at++;
        }
    }
    if (at == look->group_size) {
        look->group_size = look->group_size == 0 ? 8 : look->group_size * 2;
        look->groups = mem_resize(look->groups, look->group_size * sizeof(*look->groups));
    }
    if (at == look->group_count) {
        look->groups[look->group_count++] = (struct seen_group){
            .group = group, .applied = look->state->applied(look->state->context, group)};
    }
    look->latest = at;
    return &look->groups[at];
}

static void cut_configs(struct seen_group *group, raft_index from)
{
    while (group->config_count > 0 && group->configs[group->config_count - 1].index >= from) {
        group->config_count--;
    }
}

static void add_config(struct seen_group *group, raft_index index, const struct raft_config *config)
{
    cut_configs(group, index);
    if (group->config_count == CONFIGS_MAX) {
        memmove(group->configs, group->configs + 1, (CONFIGS_MAX - 1) * sizeof(*group->configs));
        group->config_count--;
    }
    group->configs[group->config_count].index = index;
    group->configs[group->config_count++].config = *config;
}

/* A snapshot's configuration counts when the log has shown none that is newer. */
static void add_snapshot(struct seen_group *group, const struct raft_snapshot_meta *meta)
{
    bool newer = group->config_count == 0 ||
                 group->configs[group->config_count - 1].index < meta->config_index;
    if (meta->index > 0 && newer) {
        add_config(group, meta->config_index, &meta->config);
    }
}

/* The log has, or had, this entry. */
static void see_term(struct seen_group *group, raft_index index, raft_term term)
{
    if (index >= group->near && index <= group->applied && term > 0) {
        group->near = index;
        group->near_term = term;
    }
}

static void see_entry(struct seen_group *group, const struct wal_seen *seen)
{
    struct raft_config config;
    group->last = seen->record.index;
    group->last_term = seen->record.term;
    group->last_time_ms = seen->record.time_ms;
    group->near = group->near < seen->record.index ? group->near : 0; /* it takes their place */
    see_term(group, seen->record.index, seen->record.term);
    cut_configs(group, seen->record.index);
    if (seen->state == WAL_SEEN_WHOLE &&
        wal_record_entry_kind(&seen->record) == RAFT_ENTRY_CONFIG &&
        raft_config_decode(seen->payload, &config) == ERR_OK) {
        add_config(group, seen->record.index, &config);
    }
}

/* An entry again, whose first place may be gone while later entries have been seen. */
static void see_carried(struct seen_group *group, const struct wal_seen *seen)
{
    struct raft_config config;
    if (seen->record.index > group->last) {
        see_entry(group, seen);
    } else if (seen->state == WAL_SEEN_WHOLE &&
               wal_record_entry_kind(&seen->record) == RAFT_ENTRY_CONFIG &&
               (group->config_count == 0 ||
                group->configs[group->config_count - 1].index < seen->record.index) &&
               raft_config_decode(seen->payload, &config) == ERR_OK) {
        add_config(group, seen->record.index, &config);
    }
}

/* The groups' states at a segment's beginning: segments before it may be gone. */
static void see_segment(struct look *look, const struct wal_seen *seen)
{
    struct reader r = reader_of(seen->payload);
    struct wal_segment_head head;
    struct wal_group_state state;
    if (wal_head_decode(&r, &head) != ERR_OK) {
        return;
    }
    for (uint32_t i = 0; i < head.group_count && wal_group_decode(&r, &state) == ERR_OK; i++) {
        struct raft_snapshot_meta meta = wal_mark_meta(&state.snapshot);
        struct seen_group *group = group_of(look, state.group);
        add_snapshot(group, &meta);
        see_term(group, meta.index, meta.term);
        see_term(group, state.last, state.last_term);
        if (state.last > group->last) {
            group->last = state.last;
            group->last_term = state.last_term;
        }
    }
}

static void on_record(void *context, const struct wal_seen *seen)
{
    struct look *look = context;
    struct wal_mark mark;
    bool entry_header = seen->state == WAL_SEEN_DAMAGED && wal_record_is_entry(&seen->record) &&
                        seen->record.index > 0;
    if (seen->state != WAL_SEEN_WHOLE && !entry_header) {
        return;
    }
    if (seen->record.kind == WAL_SEGMENT) {
        see_segment(look, seen);
        return;
    }
    if (seen->record.group == 0) {
        return;
    }
    struct seen_group *group = group_of(look, seen->record.group);
    if (seen->record.kind == WAL_ENTRY) {
        see_entry(group, seen);
    } else if (seen->record.kind == WAL_CARRIED) {
        see_carried(group, seen);
    } else if (seen->record.kind == WAL_TRUNCATE) {
        cut_configs(group, seen->record.index);
        group->last = seen->record.index - 1;
    } else if (seen->record.kind == WAL_SNAPSHOT &&
               wal_snapshot_decode(seen->payload, &seen->record, &mark) == ERR_OK) {
        struct raft_snapshot_meta meta = wal_mark_meta(&mark);
        add_snapshot(group, &meta);
        see_term(group, meta.index, meta.term);
    } else if (seen->record.kind == WAL_DROP) {
        *group = (struct seen_group){.group = group->group, .applied = group->applied};
    }
}

/* Whether it matters the groups tell: a snapshot may cover it. */
static void on_damage(void *context, const struct wal_damage *damage)
{
    (void)context;
    (void)damage;
}

static void on_torn(void *context, const struct wal_torn *torn)
{
    struct look *look = context;
    look->report->torn = torn->certain;
}

static struct raft_config alone(const struct identity *self)
{
    return (struct raft_config){
        .count = 1,
        .members = {{.node = self->node_id, .role = RAFT_VOTER, .storage_id = self->storage_id}}};
}

/* Nobody else has a say in the group. */
static bool is_alone(const struct raft_config *config, const struct identity *self)
{
    return config->count == 1 && !config->joint && config->members[0].role == RAFT_VOTER &&
           config->members[0].node == self->node_id &&
           config->members[0].storage_id == self->storage_id;
}

/* The new cluster does without a data group that others had, too: what is left of it here would be
 * taken for all of it. Of what only this disk had, and of group 1, the rest is better than nothing.
 * shared: by the newest configuration, which may lie behind the damage. */
static const char *why_unfit(const struct wal_group_seen *found, const struct recover_group *group,
                             bool shared)
{
    if (group->config.count == 0 || group->last == 0) {
        return "its log contains no membership configuration";
    }
    if (!group->cut || group->group == META_GROUP || !shared) {
        return NULL;
    }
    return found->damaged ? "entries that may have been acknowledged are corrupt on this disk"
                          : "this disk is still missing log entries";
}

/* What the log says of the state's last entry, or the least that it can have been. */
static raft_term term_of_state(const struct seen_group *seen, const struct wal_group_seen *found)
{
    raft_term term = seen->near_term > 0 ? seen->near_term : found->hard.term;
    return term > 0 ? term : 1;
}

/* The newest configuration up to the group's last entry. When the state has replaced a log that
 * tells of none, nobody but this node is left to go on with it. */
static void find_config(struct recover_group *group, struct seen_group *seen,
                        const struct identity *self)
{
    cut_configs(seen, group->last + 1);
    if (seen->config_count > 0) {
        group->config_index = seen->configs[seen->config_count - 1].index;
        group->config = seen->configs[seen->config_count - 1].config;
    } else if (group->from_state) {
        group->config_index = group->last;
        group->config = alone(self);
        group->members_lost = true;
    }
}

static void on_group(void *context, const struct wal_group_seen *found)
{
    struct look *look = context;
    struct recover_report *report = look->report;
    struct seen_group *seen = group_of(look, found->group);
    bool hole = found->damaged || found->hard.repairing;
    bool ahead = hole && seen->applied > found->last;
    bool was_empty = found->group != META_GROUP && found->last == 0 && !found->damaged && !ahead;
    if (found->dropped || was_empty) {
        return; /* It has no replica here, or one that was not a member yet. */
    }
    report->groups =
        mem_resize(report->groups, (report->group_count + 1) * sizeof(*report->groups));
    struct recover_group *group = &report->groups[report->group_count++];
    *group = (struct recover_group){
        .group = found->group,
        .cut = hole && !ahead,
        .from_state = ahead,
        .first = ahead ? seen->applied + 1 : found->first,
        .last = ahead ? seen->applied : found->last,
        .last_term = ahead ? term_of_state(seen, found) : found->last_term,
        .last_time_ms = seen->last_time_ms,
        .term = found->hard.term > seen->last_term ? found->hard.term : seen->last_term,
    };
    group->term = group->term > group->last_term ? group->term : group->last_term;
    group->lost = hole && seen->last > group->last ? seen->last : 0;
    group->committed = seen->applied <= group->last && seen->applied > found->snapshot
                           ? seen->applied
                           : found->snapshot;
    bool shared = seen->config_count > 0 &&
                  !is_alone(&seen->configs[seen->config_count - 1].config, &report->identity);
    find_config(group, seen, &report->identity);
    group->unfit = why_unfit(found, group, shared);
}

/* Without group 1 there is no cluster; the others may be left out. */
static enum err verdict(const struct recover_report *report, struct err_note *note)
{
    if (report->group_count == 0 || report->groups[0].group != META_GROUP) {
        return err_note_set(note, ERR_NOT_FOUND,
                            "the log is empty: there is nothing to recover on this disk");
    }
    if (report->groups[0].unfit != NULL) {
        return err_note_set(note, ERR_CORRUPT,
                            "cannot recover the cluster's metadata (group 1) from this node: %s: "
                            "use another surviving node, or restore a backup",
                            report->groups[0].unfit);
    }
    return ERR_OK;
}

enum err recover_look(struct disk *disk, const struct recover_state *state,
                      struct recover_report *ret_report, struct err_note *note)
{
    struct recover_report *report = ret_report;
    *report = (struct recover_report){0};
    enum err err = identity_read(disk, &report->identity, note);
    if (err == ERR_NOT_FOUND) {
        return err_note_set(note, err, "not a data directory: the file %s is missing",
                            IDENTITY_NAME);
    }
    if (err != ERR_OK) {
        return err;
    }
    if (report->identity.cluster_id == 0) {
        return err_note_set(note, ERR_NOT_FOUND, "the data directory never belonged to a cluster");
    }
    struct look *look = mem_alloc(sizeof(*look));
    look->report = report;
    look->state = state;
    struct wal_inspector inspector = {.on_record = on_record,
                                      .on_damage = on_damage,
                                      .on_torn = on_torn,
                                      .on_group = on_group,
                                      .context = look};
    struct wal_report log;
    err = wal_inspect(disk, report->identity.storage_id, &inspector, &log, note);
    if (err == ERR_OK) {
        err = verdict(report, note);
    }
    mem_free(look->groups);
    mem_free(look);
    return err;
}

void recover_report_done(struct recover_report *report)
{
    mem_free(report->groups);
    report->groups = NULL;
    report->group_count = 0;
}

bool recover_is_needed(const struct recover_report *report)
{
    for (uint32_t i = 0; i < report->group_count; i++) {
        const struct recover_group *group = &report->groups[i];
        bool whole = !group->cut && !group->from_state;
        if (group->unfit != NULL || !whole || !is_alone(&group->config, &report->identity)) {
            return true;
        }
    }
    return false;
}

/* ---- writing --------------------------------------------------------------------------------- */

struct writing {
    struct wal *wal;
    uint64_t appended;
    uint64_t durable;
    enum err failed;
    struct err_note why;
};

static void on_durable(void *context, uint64_t wal_seq)
{
    struct writing *writing = context;
    writing->durable = wal_seq;
}

static void on_failed(void *context, enum err err, const struct err_note *note)
{
    struct writing *writing = context;
    writing->failed = err;
    writing->why = *note;
}

/* Encodes the command that follows the new configuration. In group 1, it removes the other disks
 * from the member table. In a data group, it only records its proposer. */
static enum err encode_command(const struct identity *self, const struct recover_group *group,
                               struct buf *to)
{
    const bool is_meta = group->group == META_GROUP;
    struct buf body;
    buf_init(&body, COMMAND_BYTES_MAX);
    enum err err = is_meta ? member_alone_encode(self->node_id, self->storage_id, &body) : ERR_OK;
    if (err == ERR_OK) {
        static const struct machine_table table = {{&RAFT_MACHINE, &CLUSTER_MACHINE}};
        struct machine_command command = {
            .kind = is_meta ? MEMBER_CMD_ALONE : MACHINE_CMD_CANCELED,
            .proposer = {.node = MACHINE_OFFLINE, .incarnation = group->last + 2, .sequence = 1},
            .principal = BYTES_LITERAL("system:recover"),
            .body = buf_bytes(&body)};
        err = machine_command_encode(&table, &command, to);
    }
    buf_done(&body);
    return err;
}

/* Appends a configuration of one voter and a command to the group's log, in a new term. */
static enum err append_alone(struct writing *writing, struct loop *loop,
                             const struct identity *self, const struct recover_group *group)
{
    struct raft_config config = alone(self);
    struct raft_hard_state hard = {.term = group->term + 1};
    struct buf payload;
    struct buf command;
    buf_init(&payload, RAFT_CONFIG_BYTES_MAX);
    buf_init(&command, COMMAND_BYTES_MAX);
    enum err err = raft_config_encode(&config, &payload);
    if (err == ERR_OK) {
        err = encode_command(self, group, &command);
    }
    if (err == ERR_OK) {
        /* Only a running node knows cluster time; this machine's clock could expire data. */
        clk_ms time_ms = group->last_time_ms;
        struct wal_entry entries[] = {{.index = group->last + 1,
                                       .term = hard.term,
                                       .kind = RAFT_ENTRY_CONFIG,
                                       .time_ms = time_ms,
                                       .payload = buf_bytes(&payload)},
                                      {.index = group->last + 2,
                                       .term = hard.term,
                                       .kind = RAFT_ENTRY_COMMAND,
                                       .time_ms = time_ms,
                                       .payload = buf_bytes(&command)}};
        struct wal_write write = {.wal_seq = ++writing->appended,
                                  .group = group->group,
                                  .hard_state = &hard,
                                  .entries = entries,
                                  .entry_count = COUNT_OF(entries)};
        err = wal_append(writing->wal, loop_now(loop), &write);
    }
    buf_done(&payload);
    buf_done(&command);
    return err;
}

/* Turns the loop until all that was appended is on the disk, sealed, and the log idle. */
static enum err settle(struct writing *writing, struct loop *loop)
{
    wal_flush(writing->wal);
    bool sealed = false;
    while (writing->failed == ERR_OK &&
           (writing->durable < writing->appended || !sealed || !wal_idle(writing->wal))) {
        if (writing->durable >= writing->appended && !sealed) {
            wal_seal(writing->wal);
            sealed = true;
            continue;
        }
        loop_turn(loop, CLK_MS(10));
        wal_wake(writing->wal, loop_now(loop));
    }
    return writing->failed;
}

/* No operation of the log may be under way when it is freed. */
static void run_dry(struct writing *writing, struct loop *loop)
{
    while (!wal_idle(writing->wal) && loop_active_count(loop) > 0) {
        loop_turn(loop, CLK_MS(10));
    }
}

static enum err open_log(struct writing *writing, struct disk *disk, uint64_t storage_id,
                         struct err_note *note)
{
    *writing = (struct writing){.failed = ERR_OK};
    struct wal_callbacks callbacks = {
        .on_durable = on_durable, .on_failed = on_failed, .context = writing};
    struct wal_config config = wal_config_default(storage_id);
    enum err err = wal_open(disk, &config, &callbacks, &writing->wal, note);
    if (err == ERR_OK) {
        wal_boot_done(writing->wal);
    }
    return err;
}

/* Writes what was appended, unless err says that something could not be; closes. */
static enum err close_log(struct writing *writing, struct loop *loop, enum err err,
                          struct err_note *note)
{
    if (err == ERR_OK) {
        err = settle(writing, loop);
    }
    run_dry(writing, loop);
    if (err != ERR_OK) {
        err_note_set(note, err, "cannot append to the log: %s",
                     writing->why.text[0] != '\0' ? writing->why.text : err_text(err));
    }
    wal_free(writing->wal);
    return err;
}

struct raft_snapshot_meta recover_meta(const struct recover_group *group)
{
    return (struct raft_snapshot_meta){.index = group->last,
                                       .term = group->last_term,
                                       .config_index = group->config_index,
                                       .config = group->config};
}

static enum err write_group(struct writing *writing, struct loop *loop, const struct identity *self,
                            const struct recover_group *group)
{
    raft_index first = 0;
    raft_index last = 0;
    if (group->unfit != NULL) {
        return wal_drop(writing->wal, loop_now(loop), group->group, false);
    }
    enum err err = wal_log_range(writing->wal, group->group, &first, &last);
    if (err == ERR_OK && group->from_state) {
        struct raft_snapshot_meta meta = recover_meta(group);
        struct wal_write mark = {
            .wal_seq = ++writing->appended, .group = group->group, .snapshot = &meta};
        err = wal_append(writing->wal, loop_now(loop), &mark);
    } else if (err == ERR_OK && last != group->last) {
        err = ERR_CONFLICT; /* somebody wrote after the look, without the lock */
    }
    return err == ERR_OK ? append_alone(writing, loop, self, group) : err;
}

static enum err write_log(struct loop *loop, struct disk *disk, const struct recover_report *report,
                          struct err_note *note)
{
    struct writing writing;
    enum err err = open_log(&writing, disk, report->identity.storage_id, note);
    if (err != ERR_OK) {
        return err;
    }
    for (uint32_t i = 0; i < report->group_count && err == ERR_OK; i++) {
        err = write_group(&writing, loop, &report->identity, &report->groups[i]);
    }
    return close_log(&writing, loop, err, note);
}

/* A start refuses a mark that cannot be: so it must not be written. */
static enum err check_marks(const struct recover_report *report, struct err_note *note)
{
    for (uint32_t i = 0; i < report->group_count; i++) {
        const struct recover_group *group = &report->groups[i];
        struct raft_snapshot_meta meta = recover_meta(group);
        if (group->from_state && !raft_snapshot_meta_valid(&meta)) {
            return err_note_set(note, ERR_CORRUPT,
                                "group %u: entry %llu of term %llu cannot end a snapshot: nothing "
                                "was changed",
                                group->group, (unsigned long long)meta.index,
                                (unsigned long long)meta.term);
        }
    }
    return ERR_OK;
}

enum err recover_write(struct loop *loop, struct disk *disk, const struct recover_report *report,
                       uint64_t random, uint64_t *ret_cluster_id, struct err_note *note)
{
    CHECK(report->group_count > 0);
    struct identity identity = report->identity;
    uint64_t id = hash_u64(identity.cluster_id ^ hash_u64(random));
    while (id == 0 || id == identity.cluster_id) {
        id = hash_u64(id + 1);
    }
    enum err err = check_marks(report, note);
    if (err == ERR_OK) {
        err = identity_refound(disk, &identity, id, note);
    }
    if (err == ERR_OK) {
        err = write_log(loop, disk, report, note);
    }
    if (err == ERR_OK) {
        *ret_cluster_id = id;
    }
    return err;
}

/* ---- founding -------------------------------------------------------------------------------- */

enum err recover_is_empty(struct disk *disk, struct err_note *note)
{
    bool log = false;
    struct identity found;
    enum err err = wal_present(disk, &log, note);
    if (err != ERR_OK) {
        return err;
    }
    err = identity_read(disk, &found, note);
    if (log || err != ERR_NOT_FOUND) {
        return err_note_set(
            note, ERR_EXISTS,
            "the directory is already in use: restore the backup into an empty directory");
    }
    return ERR_OK;
}

/* In a term in which nobody has reported of it: the next report counts. */
static enum err found_group(struct writing *writing, struct loop *loop,
                            const struct identity *identity, const struct recover_backup *backup,
                            const struct recover_part *part)
{
    bool late = backup->groups_term > part->meta.term;
    struct wal_write mark = {
        .wal_seq = ++writing->appended, .group = part->group, .snapshot = &part->meta};
    struct recover_group group = {.group = part->group,
                                  .last = part->meta.index,
                                  .last_time_ms = part->time_ms,
                                  .term = late ? backup->groups_term : part->meta.term};
    enum err err = wal_append(writing->wal, loop_now(loop), &mark);
    return err == ERR_OK ? append_alone(writing, loop, identity, &group) : err;
}

static enum err found_log(struct loop *loop, struct disk *disk, const struct identity *identity,
                          const struct recover_backup *backup, struct err_note *note)
{
    struct writing writing;
    struct wal_config config = wal_config_default(identity->storage_id);
    enum err err = wal_create(disk, &config, note);
    if (err == ERR_OK) {
        err = open_log(&writing, disk, identity->storage_id, note);
    }
    if (err != ERR_OK) {
        return err;
    }
    struct wal_write mark = {
        .wal_seq = ++writing.appended, .group = META_GROUP, .snapshot = &backup->meta};
    struct recover_group group = {.group = META_GROUP,
                                  .last = backup->meta.index,
                                  .last_time_ms = backup->time_ms,
                                  .term = backup->meta.term};
    err = wal_append(writing.wal, loop_now(loop), &mark);
    if (err == ERR_OK) {
        err = append_alone(&writing, loop, identity, &group);
    }
    for (uint32_t i = 0; i < backup->group_count && err == ERR_OK; i++) {
        err = found_group(&writing, loop, identity, backup, &backup->groups[i]);
    }
    return close_log(&writing, loop, err, note);
}

enum err recover_found(struct loop *loop, struct disk *disk, const struct recover_backup *backup,
                       const uint64_t random[2], uint64_t *ret_cluster_id, struct err_note *note)
{
    struct identity identity = {.node_id = backup->node,
                                .storage_id = random[0] != 0 ? random[0] : 1};
    struct identity_want want = {.node_id = backup->node,
                                 .new_storage_id = identity.storage_id,
                                 .cluster_id = random[1] != 0 ? random[1] : 1};
    enum err err = recover_is_empty(disk, note);
    if (err == ERR_OK) {
        err = found_log(loop, disk, &identity, backup, note);
    }
    if (err == ERR_OK) {
        /* Last: without it nobody starts from this directory. */
        err = identity_open(disk, &want, false, &identity, note);
    }
    if (err == ERR_OK) {
        *ret_cluster_id = identity.cluster_id;
    }
    return err;
}

enum err recover_note_predecessor(struct disk *disk, const struct raft_config *members,
                                  raft_node_id node, struct err_note *note)
{
    const struct raft_member *member = raft_config_find(members, node);
    uint8_t content[sizeof(uint64_t)];
    if (member == NULL) {
        return ERR_OK;
    }
    put_u64(content, member->storage_id);
    return disk_replace(disk, RECOVER_PREDECESSOR_FILE, bytes_of(content, sizeof(content)), note);
}
