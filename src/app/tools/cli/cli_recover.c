/* flotilla recover: a cluster that has lost its majority for good goes on with one survivor.
 *
 * Place: app/cli, over node/recover. Without --i-accept-data-loss it reads and reports; with it,
 * the same report is printed from the locked directory before anything is written. */
#include "cli/cli_priv.h"
#include "cli_common/cli_dump.h"
#include "disk/disk.h"
#include "gossip/gossip.h"
#include "loop/loop.h"
#include "mem/mem.h"
#include "payloads/payloads_node.h"
#include "process/process.h"
#include "recover/recover.h"
#include "state_backup/cli_backup.h"
#include "store/snapshot_file.h"
#include "store/store.h"

#include <stdio.h>

enum {
    META_GROUP = 1,
    PATH_BYTES = 1024
};

/* That of a clean stop, or nothing. */
struct saved_state {
    struct store *store;
    struct store_reader *reader; /* NULL: it tells nothing */
    bool trusted;
};

struct recovery {
    const struct cli_call *call;
    struct cli_recover_options options;
    struct cli_dump dump;
    struct recover_report report;
    struct saved_state states[2]; /* the present one, and what a start has set aside */
};

/* ---- the state ------------------------------------------------------------------------------- */

/* Without its mark it is not opened: that would begin a new one. */
static void open_state(struct saved_state *self, const char *data, const char *name)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof(path), "%s/%s", data, name);
    if (!store_is_marked(path)) {
        return;
    }
    struct store_cfg cfg;
    store_cfg_init(&cfg);
    if (store_open(path, &cfg, &self->store, &self->trusted, NULL) != ERR_OK) {
        self->store = NULL;
    } else if (!self->trusted || store_reader_new(self->store, &self->reader) != ERR_OK ||
               store_read_begin(self->reader) != ERR_OK) {
        store_reader_free(self->reader);
        self->reader = NULL;
    }
}

static void close_state(struct saved_state *self)
{
    store_reader_free(self->reader);
    if (store_close(self->store, self->trusted, NULL) != ERR_OK) {
        return; /* without its mark the next start builds it anew */
    }
}

/* Binds the view to the state that has more of the group. 0: neither has any, and it is not
 * bound. */
static raft_index view_group(const struct recovery *self, raft_group_id group,
                             struct table_txn *ret_view)
{
    raft_index most = 0;
    for (size_t i = 0; i < sizeof(self->states) / sizeof(self->states[0]); i++) {
        struct table_txn view;
        raft_index applied = 0;
        if (self->states[i].reader == NULL) {
            continue;
        }
        store_read_tables(self->states[i].reader, group, &view);
        if (table_applied(&view, &applied) == ERR_OK && applied > most) {
            most = applied;
            *ret_view = view;
        }
    }
    return most;
}

static raft_index applied_of(void *context, raft_group_id group)
{
    struct table_txn view;
    return view_group(context, group, &view);
}

/* The states that take the place of a log with a hole become snapshot files. */
static enum err save_states(const struct recovery *self, struct err_note *note)
{
    char path[PATH_BYTES];
    struct snapshot_dir *dir = NULL;
    (void)snprintf(path, sizeof(path), "%s/snapshots", self->options.data);
    enum err err = snapshot_dir_open(path, &dir, note);
    for (uint32_t i = 0; i < self->report.group_count && err == ERR_OK; i++) {
        const struct recover_group *group = &self->report.groups[i];
        if (group->from_state && group->unfit == NULL) {
            struct raft_snapshot_meta meta = recover_meta(group);
            struct table_txn view;
            struct snapshot_info info;
            err = view_group(self, group->group, &view) == meta.index
                      ? snapshot_write(dir, &view, &meta, NULL, &info, note)
                      : err_note_set(note, ERR_IO, "cannot read the saved state");
        }
    }
    snapshot_dir_close(dir);
    return err;
}

/* ---- the report ------------------------------------------------------------------------------ */

/* The other members, and what this node was itself. */
static void say_members(struct recovery *self, const struct recover_group *group)
{
    const struct identity *identity = &self->report.identity;
    char members[CLI_MEMBERS_TEXT_MAX];
    const struct raft_member *own = NULL;
    if (group->members_lost) {
        cli_dump_text(&self->dump, "  members                  unknown (no longer in the log)\n");
        return;
    }
    cli_dump_text(&self->dump, "  members at entry %llu     voters %s%s\n",
                  (unsigned long long)group->config_index,
                  cli_dump_members(&group->config, members),
                  group->config.joint ? " (a membership change was in progress)" : "");
    if (group->config.count > 1) {
        cli_dump_text(&self->dump, "  permanently removed     ");
    }
    for (uint32_t i = 0; i < group->config.count; i++) {
        const struct raft_member *member = &group->config.members[i];
        if (member->node == identity->node_id) {
            own = member;
        } else {
            cli_dump_text(&self->dump, " %u", member->node);
        }
    }
    cli_dump_text(&self->dump, group->config.count > 1 ? "\n" : "");
    if (own == NULL || own->storage_id != identity->storage_id) {
        cli_dump_text(
            &self->dump,
            "  CAUTION: this disk was not a cluster member and may be missing a lot of data\n");
    } else if (own->role != RAFT_VOTER) {
        cli_dump_text(&self->dump, "  CAUTION: this node was not a voter, so entries may have been "
                                   "acknowledged without it\n");
    }
}

/* What the hole in the log takes away, or does not. */
static void say_hole(struct recovery *self, const struct recover_group *group)
{
    unsigned long long last = group->last;
    if (group->from_state) {
        cli_dump_text(&self->dump,
                      "  The log has a gap. The state saved at the last clean shutdown covers "
                      "entries up to %llu and is used instead\n",
                      last);
        if (group->lost > last) {
            cli_dump_text(&self->dump,
                          "  LOST: all later entries, up to entry %llu. A survivor without a gap "
                          "may have them\n",
                          (unsigned long long)group->lost);
        }
        return;
    }
    if (!group->cut) {
        return;
    }
    cli_dump_text(&self->dump,
                  "  LOST: entry %llu is corrupt or missing on this disk. It is discarded",
                  last + 1);
    if (group->lost > last + 1) {
        cli_dump_text(&self->dump, ", along with all later entries up to entry %llu",
                      (unsigned long long)group->lost);
    } else {
        cli_dump_text(&self->dump, ", along with any later entries");
    }
    cli_dump_text(&self->dump, ".\n"
                               "  A survivor without a gap, or a backup, may have more data\n");
}

static void say_group(struct recovery *self, const struct recover_group *group)
{
    if (group->unfit != NULL) {
        cli_dump_text(&self->dump,
                      "Data group %u cannot be recovered and will be marked \"lost\": %s\n",
                      group->group, group->unfit);
        return;
    }
    if (group->group != META_GROUP) { /* there may be a thousand of them */
        cli_dump_text(&self->dump, "Data group %u continues from entry %llu of term %llu\n",
                      group->group, (unsigned long long)group->last,
                      (unsigned long long)group->last_term);
        say_hole(self, group);
        return;
    }
    cli_dump_text(&self->dump, "Group %u\n", group->group);
    say_members(self, group);
    cli_dump_text(&self->dump, "  last entry               %llu of term %llu; highest term %llu\n",
                  (unsigned long long)group->last, (unsigned long long)group->last_term,
                  (unsigned long long)group->term);
    cli_dump_text(&self->dump, "  known to be committed    up to entry %llu\n",
                  (unsigned long long)group->committed);
    cli_dump_text(
        &self->dump,
        "  possibly committed       %llu later entries, which are kept and become committed\n",
        (unsigned long long)(group->last - group->committed));
    cli_dump_text(&self->dump,
                  "  possibly lost            any entries after %llu that were acknowledged "
                  "without this disk\n",
                  (unsigned long long)group->last);
    say_hole(self, group);
}

static void say(struct recovery *self)
{
    const struct identity *identity = &self->report.identity;
    cli_dump_text(&self->dump, "%s: node %u of cluster %016llx, disk %016llx\n", self->options.data,
                  identity->node_id, (unsigned long long)identity->cluster_id,
                  (unsigned long long)identity->storage_id);
    if (self->report.torn) {
        cli_dump_text(
            &self->dump,
            "An incomplete write at the end of the log is discarded; it was never acknowledged\n");
    }
    for (uint32_t i = 0; i < self->report.group_count; i++) {
        say_group(self, &self->report.groups[i]);
    }
}

/* ---- the two ways ---------------------------------------------------------------------------- */

static enum err look(struct recovery *self, struct disk *disk, struct err_note *note)
{
    const struct recover_state state = {.applied = applied_of, .context = self};
    open_state(&self->states[0], self->options.data, "state");
    open_state(&self->states[1], self->options.data, "state.ahead");
    enum err err = recover_look(disk, &state, &self->report, note);
    if (err == ERR_OK && !recover_is_needed(&self->report)) {
        err = err_note_set(
            note, ERR_EXISTS,
            "node %u is already the only member and needs no recovery: start it normally",
            self->report.identity.node_id);
    }
    return err;
}

/* A log with a hole may have lost the configuration that names others. */
static const char *what_to_weigh(const struct recover_group *meta)
{
    if (meta->config.count > 1) {
        return "If the removed nodes are permanently lost and no survivor has a later last entry\n"
               "(compare their reports by term, then by entry),";
    }
    return meta->cut || meta->from_state
               ? "If other nodes of the cluster are running, start this node and they will repair "
                 "it.\n"
                 "If this is the only node and you want to continue with the remaining data,"
               : "To continue with the remaining data,";
}

static int dry_run(struct recovery *self)
{
    struct err_note note = {{0}};
    struct disk_loop *disk = NULL;
    long holder = 0;
    enum err err = disk_look_open(self->options.data, &disk, &holder, &note);
    if (err == ERR_OK && holder != 0) {
        err = err_note_set(&note, ERR_IN_USE, "process %ld is using this directory: stop it first",
                           holder);
    }
    if (err == ERR_OK) {
        err = look(self, disk_loop_base(disk), &note);
    }
    disk_loop_close(disk);
    if (err != ERR_OK) {
        return cli_dump_fail(&self->dump, "%s: %s", self->options.data, note.text);
    }
    say(self);
    cli_dump_text(&self->dump, "\nNothing was changed. %s run again with --i-accept-data-loss.\n",
                  what_to_weigh(&self->report.groups[0]));
    return CLIENT_FAILED;
}

static enum err do_it(struct recovery *self, struct loop *loop, struct err_note *note)
{
    struct disk_loop *disk = NULL;
    uint64_t random = 0;
    uint64_t cluster_id = 0;
    enum err err = disk_loop_open(loop, self->options.data, false, &disk, note);
    if (err != ERR_OK) {
        return err;
    }
    err = look(self, disk_loop_base(disk), note);
    if (err == ERR_OK) {
        say(self);
        process_random(&random, sizeof(random));
        err = save_states(self, note);
    }
    if (err == ERR_OK) {
        err = payloads_doubt(self->options.data, note);
    }
    if (err == ERR_OK) {
        err = gossip_file_bequeath(disk_loop_base(disk), self->report.identity.cluster_id, note);
    }
    if (err == ERR_OK) {
        err = recover_write(loop, disk_loop_base(disk), &self->report, random, &cluster_id, note);
    }
    disk_loop_close(disk);
    if (err == ERR_OK) {
        cli_dump_text(&self->dump,
                      "\n"
                      "Done: node %u is the only voter of the new cluster %016llx. Start it, and "
                      "it becomes the leader immediately.\n"
                      "%s",
                      self->report.identity.node_id, (unsigned long long)cluster_id,
                      self->report.groups[0].config.count == 1 &&
                              !self->report.groups[0].members_lost
                          ? ""
                          : "Wipe the data directories of the other nodes, then start them as "
                            "before. Nodes with old data are rejected.\n");
    }
    return err;
}

static int recover(struct recovery *self)
{
    struct err_note note = {{0}};
    struct loop *loop = NULL;
    struct loop_config cfg = {.backend = LOOP_BACKEND_EPOLL};
    enum err err = loop_new(&cfg, &loop, &note);
    if (err == ERR_OK) {
        err = do_it(self, loop, &note);
    }
    loop_free(loop);
    return err == ERR_OK ? CLIENT_OK
                         : cli_dump_fail(&self->dump, "%s: %s", self->options.data, note.text);
}

/* What root writes must be the server's. */
static int run(struct recovery *self)
{
    struct err_note note = {{0}};
    if (process_become_owner(self->options.data, PROCESS_KEEP_NOTHING, &note) != ERR_OK) {
        return cli_dump_fail(&self->dump, "%s", note.text);
    }
    return self->options.accept ? recover(self) : dry_run(self);
}

int cli_recover(const struct cli_call *call)
{
    struct recovery *self = mem_alloc(sizeof(*self));
    struct flag_words words;
    int code = CLIENT_OK;
    if (!cli_read(call, &self->options, 0, 0, &words, &code)) {
        mem_free(self);
        return code;
    }
    if (self->options.data == NULL) {
        code = cli_usage(call, "--data DIR is required");
    } else {
        cli_dump_init(&self->dump, call, false);
        code = cli_dump_done(&self->dump, run(self));
        close_state(&self->states[0]);
        close_state(&self->states[1]);
        recover_report_done(&self->report);
    }
    mem_free(self);
    return code;
}
