/* What must hold.
 *
 *   1. A search that reads no copies of whole origins finds every acknowledged batch, unchanged;
 *      with any one node away, too, unless the batch was acknowledged alone.
 *   2. After all has healed, soon each unit is a part on exactly two nodes, its origin is one of
 *      them, damage that a copy can mend is mended; and then nothing is sent or written any more.
 *   3. A put is done soon, and not alone when all are well.
 *   4. A node's files take no more than its limit, and one write of each kind.
 *   5. The metric store deletes no file that a query has pinned.
 *   6. With any nodes away, a search that lacks an acknowledged batch is partial, provided that
 *      the querying node has had a heartbeat from those nodes since the acknowledgement.
 *   7. When all is well, a search is complete unless some file is only on the nodes that are away.
 *      A search for later times is complete in any case. */
#include "logs/world.h"

#include "map/map.h"
#include "mem/mem.h"
#include "series_block/series_block.h"
#include "series_block/series_reader.h"

enum {
    FILES_MAX = 256,
    REST_S = 45,  /* less than between two sweeps, which must not be needed */
    QUIET_S = 12, /* more than any pause before another attempt */
    SWEEP_S = 60,
    UNIT_TIME_SHIFT = 22 /* a unit's number begins with its time: docs/internals/disk-format.md */
};

/* A file as a reader finds it. */
struct found {
    struct logstore_file_info unit;
    struct node *node;
    bool fails; /* the reader knows that it is damaged */
    uint8_t lines[BATCHES_MAX];
};

struct reading {
    struct part_scan scan;
    struct found *found;
    struct buf text;
};

static struct found files[NODES_MAX * FILES_MAX];
static size_t file_count;

void batch_text(uint32_t batch, uint32_t line, struct buf *to)
{
    buf_clear(to);
    enum err err = buf_printf(to, "%03u order %u was paid by %llx", batch, line,
                              (unsigned long long)hash_u64(batch * 1000U + line));
    CHECK(err == ERR_OK);
}

static uint64_t bytes_in_files(const struct node *node)
{
    uint64_t bytes = 0;
    const char *name;
    for (size_t i = 0; (name = mem_disk_name(node->disk, i)) != NULL; i++) {
        bytes += mem_disk_content(node->disk, name).len;
    }
    return bytes;
}

void check_budget(const struct node *node)
{
    /* Its own write, a seal, and what comes from each of the others. */
    const uint64_t slack = (uint64_t)(world.profile->nodes + 1) * RECORD_BYTES_MAX;
    if (world.profile->limit > 0 && bytes_in_files(node) > node->limit + slack) {
        violated("n%u takes %llu bytes, its limit is %llu", node->id,
                 (unsigned long long)bytes_in_files(node), (unsigned long long)node->limit);
    }
}

/* ---- searches -------------------------------------------------------------------------------- */

static bool wants_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    (void)scan;
    (void)stream;
    return true;
}

static enum err count_line(struct part_scan *scan, const struct part_line *line)
{
    struct reading *reading = CONTAINER_OF(scan, struct reading, scan);
    const struct logstore_file_info *unit = &reading->found->unit;
    const uint8_t *text = line->line.text.data;
    const uint32_t batch = (uint32_t)((text[0] - '0') * 100 + (text[1] - '0') * 10 + text[2] - '0');
    CHECK(batch < world.batch_count);
    batch_text(batch, (uint32_t)(line->line.time - world.batches[batch].date), &reading->text);
    if (!bytes_eq(line->line.text, buf_bytes(&reading->text))) {
        violated("a line of batch %u has changed", batch);
    }
    if (line->line.time < unit->oldest || line->line.time > unit->newest) {
        violated("a line of batch %u is outside of its unit's times", batch);
    }
    reading->found->lines[batch]++;
    return ERR_OK;
}

static void list_files(void)
{
    file_count = 0;
    for (struct node *node = world.nodes; node < world.end; node++) {
        size_t count = 0;
        struct logstore_file_info *units =
            node->store != NULL ? logstore_list_files_in_range(node->store, 0, INT64_MAX, &count)
                                : NULL;
        for (size_t i = 0; i < count; i++) {
            files[file_count++] = (struct found){.unit = units[i], .node = node};
        }
        mem_free(units);
    }
}

static struct part_or_segment_file open_found(const struct found *found)
{
    struct part_or_segment_file file;
    struct err_note note;
    if (logstore_open_log_file(found->node->store, &found->unit, &file, &note) != ERR_OK) {
        violated("n%u cannot open what it lists: %s", found->node->id, note.text);
    }
    return file;
}

void end_query(struct node *node)
{
    for (size_t i = 0; i < node->pinned_count; i++) {
        disarm_disk(node);
        disk_close(open_found(&(struct found){.unit = node->pinned[i], .node = node}).file);
        logstore_unpin_file(node->store, &node->pinned[i]);
        world.seen->pinned_files++;
    }
    mem_free(node->pinned);
    node->pinned = NULL;
    node->pinned_count = 0;
}

static enum err count_series(struct series_cursor *cursor, struct bytes labels, struct found *found)
{
    uint32_t batch = 0;
    memcpy(&batch, labels_get(labels, BYTES_LITERAL("batch")).data, sizeof(batch));
    CHECK(batch < world.batch_count);
    for (struct sample_run run = {.count = 1}; run.count > 0;) {
        TRY(cursor->next_samples(cursor, &run));
        for (size_t i = 0; i < run.count; i++) {
            const int64_t time = run.times[i];
            if ((int64_t)run.values[i] != time - world.batches[batch].date) {
                violated("a sample of batch %u has changed", batch);
            }
            if (time < found->unit.oldest || time > found->unit.newest) {
                violated("a sample of batch %u is outside of its unit's times", batch);
            }
            found->lines[batch]++;
        }
    }
    return ERR_OK;
}

/* Returns false if the file is corrupt. */
static bool count_samples(const struct part_or_segment_file *opened, struct found *found)
{
    const struct series_file file = {
        opened->file, opened->is_sealed ? SERIES_FILE_BLOCK : SERIES_FILE_SEGMENT, opened->size};
    struct series_reader *reader = NULL;
    struct series_cursor *cursor = NULL;
    struct err_note note;
    CHECK_OK(series_reader_new(&(struct series_selection){.to = INT64_MAX}, &reader, &note));
    const bool is_intact = series_reader_add(reader, &file, &note) == ERR_OK;
    enum err err = series_reader_start(reader, &cursor, &note);
    struct bytes labels;
    while (err == ERR_OK && (err = cursor->next_series(cursor, &labels)) == ERR_OK &&
           labels.len > 0) {
        err = count_series(cursor, labels, found);
    }
    series_reader_free(reader);
    return is_intact && err == ERR_OK;
}

static void read_files(void)
{
    struct part_reader *reader = part_reader_new();
    struct reading reading;
    struct err_note note;
    buf_init(&reading.text, 200);
    list_files();
    for (struct found *found = files; found < files + file_count; found++) {
        const struct part_or_segment_file file = open_found(found);
        reading.found = found;
        reading.scan =
            (struct part_scan){.to = INT64_MAX, .stream = wants_stream, .line = count_line};
        found->fails = world.profile->holds_metrics
                           ? !count_samples(&file, found)
                           : part_scan(reader, &file, &reading.scan, &note) != ERR_OK;
        disk_close(file.file);
    }
    buf_done(&reading.text);
    part_reader_free(reader);
}

static bool answers_for_itself(const struct node *node)
{
    for (const struct found *found = files; found < files + file_count; found++) {
        if (found->node == node && found->unit.origin == node->storage && found->fails) {
            world.seen->second_rounds++;
            return false;
        }
    }
    const bool is_whole = logstore_has_all_own_lines(node->store);
    world.seen->not_whole += !is_whole;
    return is_whole;
}

static bool must_be_found(const struct batch *batch, const struct node *away)
{
    const int64_t age_ms = (wall_ns() - batch->time) / 1000000;
    const uint32_t others = away != NULL ? batch->safe & ~(1U << away->id) : batch->safe;
    const bool has_spare = away == NULL || world.victim == NULL || world.victim == away;
    return age_ms + 2000 < (int64_t)world.profile->retention_ms &&
           (others != 0 || (batch->is_doubled && has_spare));
}

static void search_without(const struct node *away, uint32_t first_batch)
{
    uint64_t speaks[NODES_MAX] = {0};
    bool is_found[BATCHES_MAX] = {0};
    for (struct node *node = world.nodes; node < world.end; node++) {
        if (node != away && node->store != NULL && answers_for_itself(node)) {
            speaks[node->id - 1] = node->storage;
        }
    }
    for (const struct found *found = files; found < files + file_count; found++) {
        bool is_read = found->node != away;
        for (struct node *node = world.nodes; node < world.end; node++) {
            is_read =
                is_read && (node == found->node || speaks[node->id - 1] != found->unit.origin);
        }
        for (uint32_t i = first_batch; is_read && i < world.batch_count; i++) {
            is_found[i] = is_found[i] || found->lines[i] == world.batches[i].lines;
        }
    }
    for (uint32_t i = first_batch; i < world.batch_count; i++) {
        if (!is_found[i] && must_be_found(&world.batches[i], away)) {
            violated("batch %u is not found with n%u away", i, away != NULL ? away->id : 0);
        }
    }
    world.seen->searches++;
}

static void search_from(uint32_t first_batch)
{
    const struct node *down = NULL;
    for (struct node *node = world.nodes; node < world.end; node++) {
        if (node->store == NULL && down != NULL) {
            return;
        }
        down = node->store == NULL ? node : down;
        disarm_disk(node);
    }
    read_files();
    search_without(down, first_batch);
    for (struct node *node = world.nodes; node < world.end; node++) {
        if (down == NULL) {
            search_without(node, first_batch);
        }
    }
}

/* ---- partial results ------------------------------------------------------------------------- */

/* The sets of nodes below have bit `id - 1` for each node. */
static bool is_in_set(uint32_t set, const struct node *node)
{
    return (set >> (node->id - 1) & 1) != 0;
}

static bool is_partial(const struct node *querier, uint32_t away, int64_t from, int64_t to)
{
    struct logstore_query_scope scope = {.from = from, .to = to};
    for (const struct node *node = world.nodes; node < world.end; node++) {
        scope.has_responded[node->id] = !is_in_set(away, node);
    }
    for (const struct node *node = world.nodes; node < world.end; node++) {
        if (node->is_member && is_in_set(away, node) &&
            logstore_may_lack_data_of(querier->store, node->id, &scope)) {
            return true;
        }
    }
    return false;
}

static uint32_t holders_of_batch(uint32_t batch)
{
    uint32_t holders = 0;
    for (const struct found *found = files; found < files + file_count; found++) {
        if (found->lines[batch] == world.batches[batch].lines) {
            holders |= 1U << (found->node->id - 1);
        }
    }
    return holders;
}

/* A report can also be outdated because the copy that it names has moved to another node. */
static bool has_heartbeats_since(const struct node *querier, uint32_t away, clk_ns since)
{
    for (const struct node *node = world.nodes; node < world.end; node++) {
        const struct heartbeat last = querier->heartbeats[node->id - 1];
        if (is_in_set(away, node) &&
            (last.sent_at <= since || last.informed_at <= world.dropped_at)) {
            return false;
        }
    }
    return true;
}

/* Takes away the nodes that are down, and the others that have the batch. */
static void check_that_missing_batch_is_reported(uint32_t number)
{
    const struct batch *batch = &world.batches[number];
    uint32_t away = holders_of_batch(number);
    for (const struct node *node = world.nodes; node < world.end; node++) {
        away |= node->store == NULL ? 1U << (node->id - 1) : 0;
    }
    for (const struct node *node = world.nodes; node < world.end; node++) {
        if (!has_heartbeats_since(node, away, batch->acknowledged_at) || is_in_set(away, node)) {
            continue;
        }
        if (!is_partial(node, away, batch->date, batch->date)) {
            violated("n%u lacks batch %u without the nodes 0x%x, and reports a complete result",
                     node->id, number, away);
        }
        world.seen->partial_for_missing_data++;
    }
}

/* Eviction, and a disk that loses synced data, can remove a copy before any report shows that. */
static void check_that_missing_data_is_reported(void)
{
    if (file_count == 0 || world.victim != NULL || world.profile->limit > 0) {
        return;
    }
    for (uint32_t i = 0; i < world.batch_count; i++) {
        if (world.batches[i].safe != 0 && must_be_found(&world.batches[i], NULL)) {
            check_that_missing_batch_is_reported(i);
        }
    }
}

static bool is_any_file_only_on(uint32_t away)
{
    for (const struct found *found = files; found < files + file_count; found++) {
        bool has_copy = false;
        for (const struct found *copy = files; copy < files + file_count; copy++) {
            has_copy |= copy->unit.number == found->unit.number &&
                        copy->unit.origin == found->unit.origin && !is_in_set(away, copy->node);
        }
        if (!has_copy) {
            return true;
        }
    }
    return false;
}

static void check_that_complete_data_is_not_partial(void)
{
    const int64_t later =
        wall_ns() + (date_step_ns() > 0 ? date_step_ns() : 0) + (int64_t)CLK_S(10);
    const struct profile *profile = world.profile;
    if (profile->has_rot || profile->has_errors || profile->retention_ms < 1000000) {
        return; /* a copy may be corrupt or about to expire */
    }
    list_files();
    for (uint32_t away = 1; away < 1U << profile->nodes; away++) {
        const int64_t from = is_any_file_only_on(away) ? later : 0;
        for (const struct node *node = world.nodes; node < world.end; node++) {
            if (node->store == NULL || is_in_set(away, node)) {
                continue;
            }
            if (is_partial(node, away, from, INT64_MAX)) {
                violated("n%u needs none of the nodes 0x%x, and reports a partial result", node->id,
                         away);
            }
            world.seen->complete_without_nodes++;
        }
    }
}

void check_searches(void)
{
    file_count = 0;
    search_from(world.profile->limit > 0 ? world.batch_count : 0);
    check_that_missing_data_is_reported();
    for (const struct found *found = files; found < files + file_count; found++) {
        if (found->fails && found->node->store != NULL && one_in(2)) {
            logstore_report_corrupt(found->node->store, &found->unit);
        }
    }
    file_count = 0;
}

/* ---- rest ------------------------------------------------------------------------------------ */

/* Of the parts of one unit. */
struct service_summary {
    uint32_t sound;
    uint64_t least; /* that a sound one covers */
    uint64_t most;
    uint32_t damaged;
    uint64_t least_damaged;
    bool is_at_origin;
};

/* Returns whether a part or block is sound, and sets `*covers` unless its summary is corrupt. */
static bool examine_sealed_file(struct disk_file *file, uint64_t *covers)
{
    struct err_note note;
    if (world.profile->holds_metrics) {
        struct series_block_summary summary;
        if (series_block_read_summary(file, &summary, &note) != ERR_OK) {
            return false;
        }
        *covers = summary.segment_bytes;
        return summary.damaged_bytes == 0 &&
               (!world.profile->has_rot || series_block_verify(file, NULL, &note) == ERR_OK);
    }
    struct part_summary summary;
    if (part_summary_read(file, &summary, &note) != ERR_OK) {
        return false;
    }
    *covers = summary.segment_bytes;
    return summary.damaged_bytes == 0 &&
           (!world.profile->has_rot || part_verify(file, NULL, &note) == ERR_OK);
}

static void count_part(const struct found *found, struct service_summary *service_summary)
{
    const struct part_or_segment_file file = open_found(found);
    uint64_t covers = 0;
    const bool is_sound = examine_sealed_file(file.file, &covers);
    /* Without a summary only its node may still know how much it had. */
    covers = covers > 0 ? covers : UINT64_MAX;
    disk_close(file.file);
    if (is_sound) {
        service_summary->sound++;
        service_summary->least = covers < service_summary->least ? covers : service_summary->least;
        service_summary->most = covers > service_summary->most ? covers : service_summary->most;
    } else {
        service_summary->damaged++;
        service_summary->least_damaged =
            covers < service_summary->least_damaged ? covers : service_summary->least_damaged;
    }
    service_summary->is_at_origin =
        service_summary->is_at_origin || found->node->storage == found->unit.origin;
}

/* NULL: nothing. */
static const char *find_unit_violation(const struct logstore_file_info *unit, uint32_t members)
{
    struct service_summary service_summary = {.least = UINT64_MAX, .least_damaged = UINT64_MAX};
    bool has_origin = false;
    for (const struct found *found = files; found < files + file_count; found++) {
        if (found->unit.number == unit->number && found->unit.origin == unit->origin) {
            count_part(found, &service_summary);
        }
    }
    for (struct node *node = world.nodes; node < world.end; node++) {
        has_origin = has_origin || node->storage == unit->origin;
    }
    const uint32_t wanted =
        members - service_summary.damaged < 2 ? members - service_summary.damaged : 2;
    const int64_t closed_by = (int64_t)(CLK_MS(unit->number >> UNIT_TIME_SHIFT) + SEGMENT_AGE);
    const int64_t aged_from = date_step_ns() == 0 ? unit->newest : closed_by;
    const int64_t left_ms =
        (int64_t)world.profile->retention_ms - (wall_ns() - aged_from) / 1000000;
    world.seen->damaged_at_rest += service_summary.damaged;
    if (left_ms < -(SWEEP_S + 5) * 1000 && service_summary.sound > 0) {
        return "is kept too long";
    }
    if (world.profile->limit > 0 || left_ms < 15000 || service_summary.sound == 0) {
        return service_summary.sound > 2 && left_ms >= 15000 ? "is on too many nodes" : NULL;
    }
    if (service_summary.least_damaged <= service_summary.most ||
        service_summary.least != service_summary.most) {
        return "is better on another node";
    }
    if (has_origin && !service_summary.is_at_origin) {
        return "is not at its origin";
    }
    return service_summary.sound == wanted ? NULL : "is not on two nodes";
}

static const char *why_not_quiescent(const struct found **ret_found)
{
    uint32_t members = 0;
    *ret_found = NULL;
    for (struct node *node = world.nodes; node < world.end; node++) {
        members += node->is_member;
        if (node->is_member && (node->store == NULL || node->is_stopping)) {
            return "a node is down";
        }
    }
    for (uint32_t i = 0; i < world.batch_count; i++) {
        if (world.batches[i].at != NULL) {
            return "a put is not done";
        }
    }
    list_files();
    const char *why = NULL;
    for (size_t i = 0; why == NULL && i < 2 * file_count; i++) {
        *ret_found = &files[i % file_count];
        if (i >= file_count) {
            why = find_unit_violation(&(*ret_found)->unit, members);
        } else if (!files[i].unit.is_sealed) {
            why = "is not sealed";
        }
    }
    return why;
}

static uint64_t work_done(void)
{
    uint64_t work = world.file_messages;
    for (struct node *node = world.nodes; node < world.end; node++) {
        work += mem_disk_stats(node->disk).writes;
    }
    return work;
}

static void wait_until_quiescent(void)
{
    const struct profile *profile = world.profile;
    const bool needs_sweep = profile->has_errors || profile->has_rot || profile->limit > 0;
    const clk_ns limit = world.now + CLK_S(REST_S + (needs_sweep ? SWEEP_S : 0) +
                                           (profile->has_rot ? FILES_MAX : 0));
    for (;;) {
        const struct found *found = NULL;
        const uint64_t before = work_done();
        run_for(CLK_S(QUIET_S));
        const char *why =
            work_done() != before ? "it goes on sending or writing" : why_not_quiescent(&found);
        if (why == NULL) {
            return;
        }
        if (world.now > limit + CLK_S(QUIET_S) && found != NULL) {
            violated("unit %016llx of n%u %s", (unsigned long long)found->unit.number,
                     found->node->id, why);
        } else if (world.now > limit + CLK_S(QUIET_S)) {
            violated("%s", why);
        }
    }
}

static void check_statuses(void)
{
    const bool is_plain = !world.profile->has_rot && !world.profile->has_errors;
    for (struct node *node = world.nodes; node < world.end; node++) {
        if (!node->is_member) {
            continue;
        }
        const struct logs_status status = logstore_status(node->store);
        if (status.disk_bytes > bytes_in_files(node) ||
            (is_plain && status.disk_bytes != bytes_in_files(node))) {
            violated("n%u counts %llu bytes, and has %llu", node->id,
                     (unsigned long long)status.disk_bytes,
                     (unsigned long long)bytes_in_files(node));
        }
        /* Nobody has waited for units that are about to be too old. */
        const bool is_repaired = is_plain && world.profile->retention_ms > 1000000;
        if ((is_plain && status.damaged > 0) ||
            (is_repaired && !logstore_has_all_own_lines(node->store))) {
            violated("n%u is not whole at rest", node->id);
        }
        if (is_repaired && status.alone_bytes > 0) {
            violated("n%u does not know of its copies", node->id);
        }
    }
}

static void probe(struct node *node)
{
    push_batch(node);
    run_for(CLK_S(4));
    const struct batch *batch = &world.batches[world.batch_count - 1];
    const bool has_company = world.profile->nodes > 1 && world.profile->limit == 0;
    if (batch->safe == 0 || (has_company && !batch->is_doubled)) {
        violated("n%u does not take a batch well though all is well", node->id);
    }
    if (world.profile->limit > 0) {
        search_from(world.batch_count - 1);
    }
}

void check_quiescent_state(void)
{
    wait_until_quiescent();
    world.seen->units_at_rest += file_count;
    world.victim = NULL;
    for (uint32_t i = 0; i < world.batch_count && world.profile->nodes > 1; i++) {
        struct batch *batch = &world.batches[i];
        batch->is_doubled = batch->is_doubled || batch->safe != 0;
    }
    check_statuses();
    check_searches();
    struct node *node = some_node();
    if (node->is_member) {
        probe(node);
    }
    check_that_complete_data_is_not_partial();
}
