/* flotilla wal dump: what lies in the write-ahead log of a data directory, record by record.
 *
 * Place: app/cli, over io/wal's inspection, whose verdicts are those of a start. Nothing of the
 * directory changes: files are opened for reading only, and no lock is taken. */
#include "app_machine/app_machine.h"
#include "cli/cli_priv.h"
#include "cli_common/cli_dump.h"
#include "disk/disk.h"
#include "disk/identity.h"
#include "grid/grid.h"
#include "machine/machine.h"
#include "wal/wal_inspect.h"

#include <stdio.h>
#include <string.h>

struct wal_dump {
    struct cli_dump dump;
    struct cli_files_options options;
    struct grid groups;
    uint64_t matched; /* records that the filters let through */
    uint64_t shown;
    long holder;  /* process that uses the directory; 0: none */
    bool headed;  /* the heading is printed */
    bool damaged; /* beside what the report says: the identity */
};

/* ---- records --------------------------------------------------------------------------------- */

static bool has_index(const struct wal_record *record)
{
    return wal_record_is_entry(record) || record->kind == WAL_TRUNCATE ||
           record->kind == WAL_SNAPSHOT;
}

static bool matches(const struct cli_files_options *options, const struct wal_record *record)
{
    bool any_index = options->from == 0 && options->to == UINT64_MAX;
    bool in_range =
        has_index(record) && record->index >= options->from && record->index <= options->to;
    return (options->group == 0 || options->group == record->group) && (any_index || in_range);
}

static const char *state_name(enum wal_seen_state state)
{
    return state == WAL_SEEN_WHOLE ? "whole" : state == WAL_SEEN_TORN ? "torn" : "damaged";
}

/* The command of an entry, when it is one. */
static bool command_of(const struct wal_seen *seen, struct machine_command *ret_command)
{
    return seen->state != WAL_SEEN_DAMAGED && wal_record_is_entry(&seen->record) &&
           wal_record_entry_kind(&seen->record) == RAFT_ENTRY_COMMAND &&
           machine_command_decode(seen->payload, ret_command) == ERR_OK;
}

/* The configuration of an entry or of a snapshot mark. */
static bool config_of(const struct wal_seen *seen, struct raft_config *ret_config)
{
    const struct wal_record *record = &seen->record;
    struct wal_mark mark;
    if (seen->state == WAL_SEEN_DAMAGED) {
        return false;
    }
    if (wal_record_is_entry(record) && wal_record_entry_kind(record) == RAFT_ENTRY_CONFIG) {
        return raft_config_decode(seen->payload, ret_config) == ERR_OK;
    }
    if (record->kind != WAL_SNAPSHOT ||
        wal_snapshot_decode(seen->payload, record, &mark) != ERR_OK) {
        return false;
    }
    return raft_config_decode(mark.config, ret_config) == ERR_OK;
}

/* A number, or "-" where the kind has none. */
static const char *number(char dest[24], bool there, uint64_t value)
{
    (void)snprintf(dest, 24, there ? "%llu" : "-", (unsigned long long)value);
    return dest;
}

static void describe_entry(const struct wal_seen *seen, char *dest, size_t size)
{
    struct machine_command command;
    struct raft_config config;
    char members[CLI_MEMBERS_TEXT_MAX];
    enum raft_entry_kind kind = wal_record_entry_kind(&seen->record);
    if (command_of(seen, &command) && command.proposer.node == MACHINE_OFFLINE) {
        (void)snprintf(dest, size, "%s, written by a recovery",
                       machine_kind_name(&APP_MACHINE, command.kind));
    } else if (command_of(seen, &command)) {
        (void)snprintf(dest, size, "%s, node %u's command %llu",
                       machine_kind_name(&APP_MACHINE, command.kind), command.proposer.node,
                       (unsigned long long)command.proposer.sequence);
    } else if (config_of(seen, &config)) {
        (void)snprintf(dest, size, "configuration: %s", cli_dump_members(&config, members));
    } else {
        (void)snprintf(dest, size, "%s",
                       kind == RAFT_ENTRY_COMMAND  ? "command"
                       : kind == RAFT_ENTRY_CONFIG ? "configuration"
                                                   : "no-op");
    }
}

static void describe(const struct wal_seen *seen, char *dest, size_t size)
{
    const struct wal_record *record = &seen->record;
    struct raft_config config;
    char members[CLI_MEMBERS_TEXT_MAX] = "?";
    char vote[24];
    struct wal_segment_head head = {0};
    struct reader reader = reader_of(seen->payload);
    dest[0] = '\0';
    switch (record->kind) {
    case WAL_SEGMENT:
        if (wal_head_decode(&reader, &head) == ERR_OK) {
            (void)snprintf(dest, size, "begins with the state of %u group%s", head.group_count,
                           head.group_count == 1 ? "" : "s");
        }
        break;
    case WAL_HARD_STATE:
        (void)snprintf(dest, size, "vote %s%s", number(vote, record->index != 0, record->index),
                       (record->detail & 1) != 0 ? ", repairing" : "");
        break;
    case WAL_ENTRY:
    case WAL_CARRIED:
        describe_entry(seen, dest, size);
        break;
    case WAL_TRUNCATE:
        (void)snprintf(dest, size, "this entry and all later ones are discarded");
        break;
    case WAL_SNAPSHOT:
        if (config_of(seen, &config)) {
            (void)cli_dump_members(&config, members);
        }
        (void)snprintf(dest, size, "%s; members %s",
                       record->detail != 0 ? "the log is replaced" : "the log continues", members);
        break;
    case WAL_SEAL:
        (void)snprintf(dest, size, "%s",
                       record->length > 0 ? "padding up to the end of the page"
                                          : "all earlier records are durable");
        break;
    case WAL_DROP:
        (void)snprintf(dest, size, "replica removed; %s",
                       record->detail == 0 ? "term and vote are kept" : "nothing is kept");
        break;
    case WAL_KIND_END:
        break;
    }
}

static void heading(struct wal_dump *wal)
{
    if (!wal->headed) {
        cli_dump_text(&wal->dump, "%-12s  %8s  %8s  %-10s  %5s  %8s  %5s  %7s  %s\n", "SEGMENT",
                      "OFFSET", "SEQUENCE", "KIND", "GROUP", "INDEX", "TERM", "SIZE", "DETAILS");
    }
    wal->headed = true;
}

static void record_text(struct wal_dump *wal, const struct wal_seen *seen)
{
    const struct wal_record *record = &seen->record;
    char file[DISK_NAME_MAX];
    char what[2 * CLI_SHOWN_MAX];
    char group[24];
    char index[24];
    char term[24];
    bool has_term = record->kind == WAL_HARD_STATE || wal_record_is_entry(record) ||
                    record->kind == WAL_SNAPSHOT;
    wal_segment_name(seen->segment, file);
    describe(seen, what, sizeof(what));
    heading(wal);
    cli_dump_text(&wal->dump, "%-12s  %8llu  %8llu  %-10s  %5s  %8s  %5s  %7u  %s%s\n", file,
                  (unsigned long long)seen->offset, (unsigned long long)record->sequence,
                  wal_kind_name(record->kind), number(group, record->group != 0, record->group),
                  number(index, has_index(record), record->index),
                  number(term, has_term, record->term), record->length,
                  seen->state == WAL_SEEN_WHOLE  ? ""
                  : seen->state == WAL_SEEN_TORN ? "TORN "
                                                 : "CORRUPT ",
                  what);
    if (wal->options.payload) {
        cli_dump_bytes(&wal->dump, seen->payload);
    }
}

static void place_json(struct cli_dump *dump, uint64_t segment, uint64_t offset, uint64_t sequence)
{
    char file[DISK_NAME_MAX];
    wal_segment_name((uint32_t)segment, file);
    json_out_field_u64(&dump->out, "segment", segment);
    json_out_field_str(&dump->out, "file", file);
    json_out_field_u64(&dump->out, "offset", offset);
    json_out_field_u64(&dump->out, "sequence", sequence);
}

static void record_json(struct wal_dump *wal, const struct wal_seen *seen)
{
    const struct wal_record *record = &seen->record;
    struct json_out *out = &wal->dump.out;
    struct machine_command command;
    struct raft_config config;
    char what[2 * CLI_SHOWN_MAX];
    describe(seen, what, sizeof(what));
    cli_dump_object(&wal->dump, "record");
    place_json(&wal->dump, seen->segment, seen->offset, record->sequence);
    json_out_field_str(out, "kind", wal_kind_name(record->kind));
    json_out_field_str(out, "state", state_name(seen->state));
    json_out_field_u64(out, "group", record->group);
    if (has_index(record)) {
        json_out_field_u64(out, "index", record->index);
    }
    json_out_field_u64(out, "term", record->term);
    json_out_field_u64(out, "size", record->length);
    json_out_field_u64(out, "behind", record->behind);
    json_out_field_u64(out, "back", record->back);
    json_out_field_u64(out, "time_ms", record->time_ms);
    json_out_field_str(out, "what", what);
    if (record->kind == WAL_HARD_STATE) {
        json_out_field_u64(out, "vote", record->index);
    }
    if (command_of(seen, &command)) {
        json_out_field_str(out, "command", machine_kind_name(&APP_MACHINE, command.kind));
    }
    if (config_of(seen, &config)) {
        cli_dump_members_json(&wal->dump, &config);
    }
    if (wal->options.payload) {
        json_out_key(out, "payload");
        json_out_base64(out, seen->payload);
    }
    cli_dump_object_end(&wal->dump);
}

static void on_record(void *context, const struct wal_seen *seen)
{
    struct wal_dump *wal = context;
    if (!matches(&wal->options, &seen->record)) {
        return;
    }
    wal->matched++;
    if (wal->shown >= wal->options.limit) {
        return;
    }
    wal->shown++;
    if (wal->dump.json) {
        record_json(wal, seen);
    } else {
        record_text(wal, seen);
    }
}

/* ---- verdicts: never filtered ---------------------------------------------------------------- */

static void on_damage(void *context, const struct wal_damage *damage)
{
    struct wal_dump *wal = context;
    if (!wal->dump.json) {
        struct err_note note;
        wal_damage_text(damage, &note);
        cli_dump_text(&wal->dump, "CORRUPT: %s\n", note.text);
        return;
    }
    cli_dump_object(&wal->dump, "damage");
    place_json(&wal->dump, damage->segment, damage->offset, damage->sequence);
    json_out_field_u64(&wal->dump.out, "group", damage->group);
    json_out_field_u64(&wal->dump.out, "index", damage->index);
    json_out_field_str(&wal->dump.out, "why", damage->why);
    cli_dump_object_end(&wal->dump);
}

static void on_torn(void *context, const struct wal_torn *torn)
{
    struct wal_dump *wal = context;
    if (!torn->certain && !wal->dump.json) {
        cli_dump_text(&wal->dump,
                      "End: segment %u, offset %llu: no more records; the remaining bytes are left "
                      "over from an earlier use of the segment\n",
                      torn->segment, (unsigned long long)torn->offset);
        return;
    }
    if (!wal->dump.json) {
        cli_dump_text(
            &wal->dump,
            "TORN: segment %u, offset %llu, record %llu: %s; this write was never acknowledged%s\n",
            torn->segment, (unsigned long long)torn->offset, (unsigned long long)torn->sequence,
            torn->why,
            wal->holder != 0 ? " (it may still be in progress)"
                             : ", so the node truncates the log here at its next start");
        return;
    }
    cli_dump_object(&wal->dump, torn->certain ? "torn" : "end");
    place_json(&wal->dump, torn->segment, torn->offset, torn->sequence);
    json_out_field_u64(&wal->dump.out, "bytes", torn->bytes);
    json_out_field_str(&wal->dump.out, "why", torn->why);
    cli_dump_object_end(&wal->dump);
}

/* ---- summary --------------------------------------------------------------------------------- */

static const char *const GROUP_HEADINGS[] = {"GROUP", "FIRST",    "LAST",          "TERM",
                                             "VOTE",  "SNAPSHOT", "SNAPSHOT TERM", "STATE"};

static void group_text(struct grid *grid, const struct wal_group_seen *group)
{
    bool empty = group->first > group->last;
    char text[24];
    grid_cell(grid, "%u", group->group);
    grid_cell(grid, "%s", number(text, !empty, group->first));
    grid_cell(grid, "%llu", (unsigned long long)group->last);
    grid_cell(grid, "%llu", (unsigned long long)group->hard.term);
    grid_cell(grid, "%s", number(text, group->hard.vote != 0, group->hard.vote));
    grid_cell(grid, "%s", number(text, group->snapshot != 0, group->snapshot));
    grid_cell(grid, "%s", number(text, group->snapshot != 0, group->snapshot_term));
    grid_cell(grid, "%s",
              group->damaged          ? "corrupt"
              : group->hard.repairing ? "repairing earlier corruption"
              : group->dropped        ? "dropped"
                                      : "intact");
}

static void on_group(void *context, const struct wal_group_seen *group)
{
    struct wal_dump *wal = context;
    if (wal->options.group != 0 && wal->options.group != group->group) {
        return;
    }
    if (!wal->dump.json) {
        group_text(&wal->groups, group);
        return;
    }
    struct json_out *out = &wal->dump.out;
    cli_dump_object(&wal->dump, "group");
    json_out_field_u64(out, "group", group->group);
    json_out_field_u64(out, "first", group->first);
    json_out_field_u64(out, "last", group->last);
    json_out_field_u64(out, "term", group->hard.term);
    json_out_field_u64(out, "vote", group->hard.vote);
    json_out_field_u64(out, "snapshot", group->snapshot);
    json_out_field_u64(out, "snapshot_term", group->snapshot_term);
    json_out_field_bool(out, "dropped", group->dropped);
    json_out_field_bool(out, "repairing", group->hard.repairing);
    json_out_field_bool(out, "damaged", group->damaged);
    cli_dump_object_end(&wal->dump);
}

static void total_json(struct wal_dump *wal, const struct wal_report *report, bool damaged)
{
    struct json_out *out = &wal->dump.out;
    cli_dump_object(&wal->dump, "total");
    json_out_field_u64(out, "segments", report->segments);
    json_out_field_u64(out, "prepared", report->prepared);
    json_out_field_u64(out, "records", report->records);
    json_out_field_u64(out, "restarts", report->restarts);
    json_out_field_u64(out, "shown", wal->shown);
    json_out_field_u64(out, "not_shown", wal->matched - wal->shown);
    json_out_field_u64(out, "damages", report->damages);
    json_out_field_bool(out, "torn", report->torn);
    json_out_field_bool(out, "damaged", damaged);
    cli_dump_object_end(&wal->dump);
}

static void total_text(struct wal_dump *wal, const struct wal_report *report, bool damaged)
{
    char first[DISK_NAME_MAX] = "-";
    char last[DISK_NAME_MAX] = "-";
    if (report->segments > 0) {
        wal_segment_name(report->first_segment, first);
        wal_segment_name(report->last_segment, last);
    }
    if (report->restarts > 0) {
        cli_dump_text(&wal->dump, "The node deleted old segments while the log was being read; the "
                                  "summary covers the remaining segments\n");
    }
    if (wal->matched > wal->shown) {
        cli_dump_text(&wal->dump, "%llu more matching records are not shown (--limit)\n",
                      (unsigned long long)(wal->matched - wal->shown));
    }
    struct buf text;
    buf_init(&text, GRID_BYTES_MAX);
    if (grid_print(&wal->groups, &text) == ERR_OK) {
        cli_dump_text(&wal->dump, "\n%.*s", BYTES_PRINT(buf_bytes(&text)));
    }
    buf_done(&text);
    cli_dump_text(
        &wal->dump, "\nTotal: %llu records in %zu segment%s (%s to %s), %zu prepared; %llu shown\n",
        (unsigned long long)report->records, report->segments, report->segments == 1 ? "" : "s",
        first, last, report->prepared, (unsigned long long)wal->shown);
    if (damaged && report->damages == 0 && !wal->damaged) {
        cli_dump_text(&wal->dump, "Verdict: CORRUPT: entries that no snapshot mark covers are "
                                  "missing; an older segment must have been lost\n");
    } else if (damaged) {
        cli_dump_text(&wal->dump, "Verdict: CORRUPT: %llu location%s, %zu group%s\n",
                      (unsigned long long)(report->damages + (wal->damaged ? 1 : 0)),
                      report->damages + (wal->damaged ? 1 : 0) == 1 ? "" : "s",
                      report->damaged_groups, report->damaged_groups == 1 ? "" : "s");
    } else {
        cli_dump_text(&wal->dump, "Verdict: intact%s\n",
                      report->torn ? "; the last write is torn, but no acknowledged data is lost"
                                   : "");
    }
}

/* ---- the directory --------------------------------------------------------------------------- */

#define NAME_DATA                                                                                  \
    "pass a node's data directory as --data (the package uses /var/lib/flotilla), and run as "     \
    "root or its owner"

static void identity_show(struct wal_dump *wal, const struct identity *identity)
{
    const char *data = wal->options.data;
    if (wal->dump.json) {
        struct json_out *out = &wal->dump.out;
        cli_dump_object(&wal->dump, "directory");
        json_out_field_str(out, "data", data);
        json_out_field_u64(out, "node", identity->node_id);
        cli_dump_hex(&wal->dump, "cluster_id", identity->cluster_id);
        cli_dump_hex(&wal->dump, "storage_id", identity->storage_id);
        json_out_field_u64(out, "starts", identity->boot_count);
        json_out_field_u64(out, "process", (uint64_t)wal->holder);
        cli_dump_object_end(&wal->dump);
        return;
    }
    cli_dump_text(&wal->dump, "%s: node %u of cluster %016llx, disk %016llx, started %llu time%s\n",
                  data, identity->node_id, (unsigned long long)identity->cluster_id,
                  (unsigned long long)identity->storage_id,
                  (unsigned long long)identity->boot_count, identity->boot_count == 1 ? "" : "s");
    if (wal->holder != 0) {
        cli_dump_text(&wal->dump,
                      "Process %ld is using this directory: the newest records may be missing\n",
                      wal->holder);
    }
    cli_dump_text(&wal->dump, "\n");
}

/* Without a readable identity the log is still read: its segments name their disk. ERR_OK, or why
 * there is nothing to read. */
static enum err identity_look(struct wal_dump *wal, struct disk *disk, uint64_t *ret_storage_id,
                              struct err_note *note)
{
    struct identity identity = {0};
    bool log = false;
    enum err err = wal_present(disk, &log, note);
    if (err != ERR_OK) {
        return err;
    }
    err = identity_read(disk, &identity, note);
    if (err == ERR_NOT_FOUND && !log) {
        return err_note_set(note, err,
                            "%s is not a data directory: it has neither %s nor wal-* files",
                            wal->options.data, IDENTITY_NAME);
    }
    if (err == ERR_NOT_FOUND) {
        err_note_set(note, err, "the file %s is missing", IDENTITY_NAME);
    } else if (err != ERR_OK && err != ERR_CORRUPT) {
        return err;
    }
    *ret_storage_id = identity.storage_id;
    identity_show(wal, &identity);
    if (err == ERR_OK) {
        return ERR_OK;
    }
    wal->damaged = true;
    cli_dump_text(&wal->dump,
                  "CORRUPT: %s; reading the log with the disk ID stored in its segments\n",
                  note->text);
    if (wal->dump.json) {
        cli_dump_object(&wal->dump, "damage");
        json_out_field_str(&wal->dump.out, "file", IDENTITY_NAME);
        json_out_field_str(&wal->dump.out, "why", note->text);
        cli_dump_object_end(&wal->dump);
    }
    return ERR_OK;
}

static int dump_log(struct wal_dump *wal, struct disk *disk)
{
    const struct wal_inspector inspector = {.on_record = on_record,
                                            .on_damage = on_damage,
                                            .on_torn = on_torn,
                                            .on_group = on_group,
                                            .context = wal};
    struct err_note note = {{0}};
    struct wal_report report = {0};
    uint64_t storage_id = 0;
    enum err err = identity_look(wal, disk, &storage_id, &note);
    if (err == ERR_OK) {
        err = wal_inspect(disk, storage_id, &inspector, &report, &note);
    }
    if (err != ERR_OK) {
        const int code = cli_dump_fail(&wal->dump, "%s: %s", wal->options.data, note.text);
        return client_next(code, err == ERR_CONFLICT
                                     ? "write the output to a file, or stop the node first"
                                     : NAME_DATA);
    }
    bool damaged = wal->damaged || report.damages > 0 || report.damaged_groups > 0;
    if (wal->dump.json) {
        total_json(wal, &report, damaged);
    } else {
        total_text(wal, &report, damaged);
    }
    return damaged ? CLIENT_FAILED : CLIENT_OK;
}

static int dump_directory(struct wal_dump *wal)
{
    struct err_note note = {{0}};
    struct disk_loop *disk = NULL;
    if (disk_look_open(wal->options.data, &disk, &wal->holder, &note) != ERR_OK) {
        return client_next(cli_dump_fail(&wal->dump, "%s", note.text), NAME_DATA);
    }
    grid_init(&wal->groups, sizeof(GROUP_HEADINGS) / sizeof(GROUP_HEADINGS[0]), GROUP_HEADINGS);
    int code = dump_log(wal, disk_loop_base(disk));
    grid_done(&wal->groups);
    disk_loop_close(disk);
    return code;
}

int cli_wal_dump(const struct cli_call *call)
{
    struct wal_dump wal = {.options = CLI_FILES_DEFAULTS};
    struct flag_words words;
    int code = CLIENT_OK;
    if (!cli_read(call, &wal.options, 0, 0, &words, &code)) {
        return code;
    }
    if (wal.options.data == NULL) {
        return cli_usage(call, "--data DIR is required");
    }
    if (wal.options.from > wal.options.to) {
        return cli_usage(call, "--from %llu is greater than --to %llu",
                         (unsigned long long)wal.options.from, (unsigned long long)wal.options.to);
    }
    cli_dump_init(&wal.dump, call, wal.options.json);
    return cli_dump_done(&wal.dump, dump_directory(&wal));
}
