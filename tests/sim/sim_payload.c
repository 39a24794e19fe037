/* The bytes of messages on a node. See sim.h.
 *
 * io/blocks is the program's own, on a disk in memory beside that of the log, and so is the judge
 * of what the rows want (payloads_rows.h). The threads of node/payloads are played here, by their
 * rules (ADR 0046): messages wait in a tail, and are written late and only if they are still
 * wanted; blocks are synced before a snapshot and a clean stop; after a start, a snapshot of
 * another node, a restore or damage, and only then, a replica compares its rows with its blocks and
 * fetches what it lacks. In the runs with odd seeds, disks also become nearly full and recover, and
 * their nodes skip messages as offload.h decides. */
#include "sim.h"

#include "offload/offload.h"
#include "payloads/payloads_rows.h"

enum {
    FILE_BYTES = 8192,
    SECTOR_BYTES = 512,
    TAIL_MAX = 1024,
    INBOX_MAX = 32
};

struct sim_message_copy {
    struct blocks_stream_key key;
    uint64_t seq;
    raft_index index; /* also stands for the number of the store transaction */
    size_t len;
    uint8_t bytes[SIM_MESSAGE_MAX];
};

/* A request for a confirmation, or a confirmation, that its node has not handled yet. */
struct offload_packet {
    raft_node_id from; /* 0 if this slot is free */
    uint32_t group;
    bool is_confirmation;
    struct offload_request request;
};

/* Of one life. */
struct sim_payloads {
    struct apply_sink sink;
    struct sim_node *node;
    uint32_t group; /* whose entry is being applied */
    struct block_store *blocks;
    uint64_t doubts;
    bool compares[SIM_GROUPS_MAX];

    /* By group and stream: live messages up to this one were synced, and have to stay so. */
    struct synced_range {
        uint64_t born;
        uint64_t last;
    } promised[SIM_GROUPS_MAX][SIM_STREAMS + 1];

    /* By group: the committed entries on the disk, when a snapshot came last. */
    struct committed_range {
        raft_index first;
        raft_index last;
    } had[SIM_GROUPS_MAX];

    bool is_disk_low;
    struct offload_period periods[SIM_GROUPS_MAX]; /* the tag is 0 outside a period */
    struct offload_packet inbox[INBOX_MAX];

    bool unsaved[SIM_GROUPS_MAX]; /* the last sync for a snapshot that came has failed */
    struct sim_message_copy *tail;
    size_t count;
    size_t cap;
};

/* ---- the tail -------------------------------------------------------------------------------- */

static void ignore_change(struct apply_sink *self, const struct apply_change *change)
{
    (void)self;
    (void)change;
}

static void on_replaced(struct apply_sink *self, uint64_t index)
{
    struct sim_payloads *p = CONTAINER_OF(self, struct sim_payloads, sink);
    (void)index;
    p->compares[p->group] = true;
}

static void record_stored_message(struct sim_group *group, raft_index index,
                                  const struct apply_message *message)
{
    if (index <= group->applied) {
        return;
    }
    if (group->brought_count == group->brought_cap) {
        group->brought_cap = 2 * group->brought_cap + 16;
        group->brought = mem_resize(group->brought, group->brought_cap * sizeof(group->brought[0]));
    }
    group->brought[group->brought_count++] = (struct sim_stored_message){
        .index = index, .stream = message->stream, .born = message->born, .seq = message->seq};
}

static struct sim_stored_message *find_stored_message(struct sim *sim,
                                                      const struct sim_message_copy *kept)
{
    const struct sim_group *group = &sim->groups[kept->key.group - 1];
    for (size_t i = group->brought_count; i-- > 0 && group->brought[i].index >= kept->index;) {
        struct sim_stored_message *stored = &group->brought[i];
        if (stored->index == kept->index && stored->stream == kept->key.stream &&
            stored->born == kept->key.born && stored->seq == kept->seq) {
            return stored;
        }
    }
    return NULL;
}

static void on_message(struct apply_sink *self, const struct apply_message *message)
{
    struct sim_payloads *p = CONTAINER_OF(self, struct sim_payloads, sink);
    sim_stream_stored(p->node, p->group, message);
    record_stored_message(&p->node->sim->groups[p->group], p->node->states[p->group].applied + 1,
                          message);
    if (p->count == p->cap) {
        p->cap = 2 * p->cap + 16;
        p->tail = mem_resize(p->tail, p->cap * sizeof(p->tail[0]));
    }
    struct sim_message_copy *kept = &p->tail[p->count++];
    *kept = (struct sim_message_copy){.key = {p->group + 1, message->stream, message->born},
                                      .seq = message->seq,
                                      .index = p->node->states[p->group].applied + 1,
                                      .len = message->bytes.len};
    CHECK(kept->len <= sizeof(kept->bytes));
    memcpy(kept->bytes, message->bytes.data, kept->len);
    struct sim_stored_message *stored = find_stored_message(p->node->sim, kept);
    if (stored != NULL) {
        stored->lacking_on &= ~(1u << p->node->id);
    }
}

struct apply_sink *sim_payloads_sink(struct sim_node *node, uint32_t group)
{
    node->payloads->group = group;
    return &node->payloads->sink;
}

/* A sync that has failed ends the node; other errors are tried again. */
static bool check_blocks_result(struct sim_node *node, enum err err, const struct err_note *note)
{
    if (err != ERR_OK) {
        sim_note(node->sim, "node %u: blocks: %s", node->id, err_name(err));
    }
    if (err == ERR_POISONED) {
        node->dir.blocks_poisoned = true;
        node->rebuilds = node->fatal = true;
        (void)err_note_set(&node->fatal_note, err, "%s", note->text);
        sim_node_touch(node);
    }
    return err == ERR_OK;
}

static bool is_message_live(struct sim_node *node, const struct sim_message_copy *kept)
{
    struct table_txn txn = sim_state_txn(node, kept->key.group - 1, true);
    struct payloads_needed_seq_iterator rows;
    payloads_needed_seqs_init(&rows, &txn, &kept->key);
    return payloads_seq_is_needed(&rows, &(struct blocks_seq_mask){0}, kept->seq);
}

/* Returns true if the message need not be written. Checks that a quorum keeps it. */
static bool skip_if_confirmed(struct sim_node *node, const struct sim_message_copy *kept)
{
    struct sim *sim = node->sim;
    const uint32_t group = kept->key.group - 1;
    const struct offload_period *period = &node->payloads->periods[group];
    struct sim_stored_message *stored =
        offload_may_skip_disk_write(period, kept->index) ? find_stored_message(sim, kept) : NULL;
    if (stored == NULL) {
        return false;
    }
    node->payloads->compares[group] = true;
    sim->coverage->messages_skipped++;
    stored->skipped_by |= 1u << node->id;
    stored->lacking_on |= 1u << node->id;
    if (!sim->params.churn && !sim->params.moves &&
        2 * (uint32_t)__builtin_popcount(stored->lacking_on) >= period->awaited.total) {
        sim_violation(sim, "node %u group %u stream %llu: no quorum keeps message %llu", node->id,
                      group + 1, (unsigned long long)stored->stream,
                      (unsigned long long)stored->seq);
    }
    return true;
}

/* The oldest `count`; of one group only, unless that is SIM_GROUPS_MAX. */
static bool write_tail(struct sim_node *node, size_t count, uint32_t group)
{
    struct sim_payloads *p = node->payloads;
    struct err_note note = {""};
    enum err err = ERR_OK;
    size_t left = 0;
    for (size_t i = 0; i < p->count; i++) {
        const struct sim_message_copy *kept = &p->tail[i];
        bool goes =
            err == ERR_OK && i < count && (group == SIM_GROUPS_MAX || kept->key.group == group + 1);
        if (goes && is_message_live(node, kept) && !skip_if_confirmed(node, kept)) {
            struct blocks_message message = {kept->seq, bytes_of(kept->bytes, kept->len)};
            err = blocks_append(p->blocks, &kept->key, BLOCKS_NEW, &message, 1, &note);
        }
        if (!goes || err != ERR_OK) {
            p->tail[left++] = *kept;
        }
    }
    p->count = left;
    return check_blocks_result(node, err, &note);
}

static void wait_for_confirmations(struct sim_node *node);

bool sim_payloads_sync(struct sim_node *node, uint32_t group)
{
    struct sim_payloads *p = node->payloads;
    struct err_note note = {""};
    raft_group_id id = group == SIM_GROUPS_MAX ? 0 : group + 1;
    if (p == NULL) {
        return true;
    }
    wait_for_confirmations(node);
    if (!write_tail(node, SIZE_MAX, group) ||
        !check_blocks_result(node, blocks_sync(p->blocks, id, &note), &note)) {
        return false;
    }
    if (id != 0 && !p->compares[group] && !node->dir.blocks_rotten) {
        struct table_txn txn = sim_state_txn(node, group, true);
        for (struct stream s = {.id = 0}; stream_get_next_by_id(&txn, s.id, &s) == ERR_OK;) {
            p->promised[group][s.id] = (struct synced_range){s.born, s.last};
        }
    }
    return true;
}

/* ---- reading --------------------------------------------------------------------------------- */

struct message_read {
    struct blocks_read_request reader;
    struct sim_message_copy *to;
};

static bool copy_read_message(struct blocks_read_request *reader, size_t at,
                              const struct bytes *message)
{
    struct sim_message_copy *to = CONTAINER_OF(reader, struct message_read, reader)->to;
    (void)at;
    if (message != NULL) {
        CHECK(message->len <= sizeof(to->bytes));
        to->len = message->len;
        memcpy(to->bytes, message->data, message->len);
    }
    return true;
}

static const struct sim_message_copy *find_in_tail(const struct sim_payloads *p,
                                                   const struct sim_message_copy *name)
{
    for (size_t i = p->count; i-- > 0;) {
        if (p->tail[i].seq == name->seq && blocks_key_eq(&p->tail[i].key, &name->key)) {
            return &p->tail[i];
        }
    }
    return NULL;
}

/* Whatever is read is held against what was published. */
static bool read_local_message(struct sim_node *node, struct sim_message_copy *message)
{
    const struct sim_message_copy *kept = find_in_tail(node->payloads, message);
    struct message_read reading = {{&message->seq, 1, copy_read_message}, message};
    message->len = 0;
    if (kept != NULL) {
        *message = *kept;
    } else if (blocks_read(node->payloads->blocks, &message->key, &reading.reader) != ERR_OK ||
               message->len == 0) {
        return false;
    }
    sim_stream_stored(node, message->key.group - 1,
                      &(struct apply_message){message->key.stream, message->key.born, message->seq,
                                              bytes_of(message->bytes, message->len)});
    return true;
}

static bool is_peer_reachable(const struct sim_node *node, const struct sim_node *peer)
{
    const struct sim *sim = node->sim;
    return peer->running && !sim_node_paused(peer) && !sim->cut[peer->id][node->id] &&
           !sim->cut[node->id][peer->id];
}

/* ERR_NOT_FOUND: all others say that they have none. */
static enum err fetch_from_replicas(struct sim_node *node, struct sim_message_copy *message)
{
    struct sim *sim = node->sim;
    enum err err = ERR_NOT_FOUND;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        struct sim_node *peer = &sim->nodes[id];
        if (peer != node && !is_peer_reachable(node, peer)) {
            err = ERR_UNKNOWN;
        } else if (peer != node && read_local_message(peer, message)) {
            struct blocks_message found = {message->seq, bytes_of(message->bytes, message->len)};
            struct err_note note = {""};
            sim->coverage->messages_fetched++;
            err =
                blocks_append(node->payloads->blocks, &message->key, BLOCKS_OLD, &found, 1, &note);
            return check_blocks_result(node, err, &note) ? ERR_OK : ERR_IO;
        }
    }
    return err;
}

bool sim_payloads_read(struct sim_node *node, uint32_t group, const struct stream *stream,
                       uint64_t seq, bool from_others)
{
    struct sim_message_copy message = {.key = {group + 1, stream->id, stream->born}, .seq = seq};
    return read_local_message(node, &message) ||
           (from_others && fetch_from_replicas(node, &message) == ERR_OK);
}

/* ---- the care -------------------------------------------------------------------------------- */

/* False: something still lacks. `budget` messages are fetched at most. What nobody has of a restore
 * that is under way is still to come. */
static bool repair_stream(struct sim_node *node, uint32_t group, struct table_txn *txn,
                          const struct stream *stream, uint64_t *budget)
{
    struct sim_message_copy message = {.key = {group + 1, stream->id, stream->born}};
    struct blocks_seq_mask span;
    bool whole = true;
    for (uint64_t from = 1;
         stream_next_live_mask(txn, stream, from, &span.first, &span.mask) == ERR_OK;
         from = span.first + BLOCKS_SPAN) {
        if (blocks_find_missing_seqs(node->payloads->blocks, &message.key, &span, 1) != ERR_OK) {
            return false;
        }
        for (; span.mask != 0; span.mask &= span.mask - 1) {
            message.seq = span.first + (uint64_t)__builtin_ctzll(span.mask);
            if (find_in_tail(node->payloads, &message) == NULL) {
                enum err err = *budget > 0 ? fetch_from_replicas(node, &message) : ERR_INCOMPLETE;
                whole = whole && (err == ERR_OK || (err == ERR_NOT_FOUND && txn->other));
                *budget -= err == ERR_OK ? 1 : 0;
            }
        }
    }
    return whole;
}

static void repair_group(struct sim_node *node, uint32_t group)
{
    struct table_txn txn = sim_state_txn(node, group, true);
    uint64_t budget = rnd_range(&node->sim->rnd, 1, 100);
    bool whole = true;
    for (int side = payloads_restore_is_running(&txn) == ERR_OK ? 1 : 0; side >= 0; side--) {
        table_turn(&txn, side == 1);
        for (struct stream s = {.id = 0}; stream_get_next_by_id(&txn, s.id, &s) == ERR_OK;) {
            whole = repair_stream(node, group, &txn, &s, &budget) && whole;
        }
    }
    node->payloads->compares[group] = !whole || !sim_payloads_sync(node, group);
    const struct sim_group *known = &node->sim->groups[group];
    for (size_t i = 0; !node->payloads->compares[group] && i < known->brought_count &&
                       known->brought[i].index <= node->states[group].applied;
         i++) {
        known->brought[i].lacking_on &= ~(1u << node->id);
    }
}

static void compare_after_corruption(struct sim_payloads *p)
{
    uint64_t doubts = blocks_stats(p->blocks).suspicions;
    for (uint32_t g = 0; g < SIM_GROUPS_MAX && doubts != p->doubts; g++) {
        p->compares[g] = true;
    }
    p->doubts = doubts;
}

static bool is_comparing(const struct sim_node *node)
{
    for (uint32_t g = 1; g < node->sim->group_count; g++) {
        if (node->states[g].open && node->payloads->compares[g]) {
            return true;
        }
    }
    return false;
}

static void compact_stream_blocks(struct sim_node *node, const struct blocks_stream_key *key)
{
    struct sim_payloads *p = node->payloads;
    struct table_txn txn = sim_state_txn(node, key->group - 1, true);
    struct payloads_needed_seq_iterator rows;
    struct blocks_seq_mask any;
    struct err_note note = {""};
    payloads_needed_seqs_init(&rows, &txn, key);
    rows.liveness.is_complete = rows.status == PAYLOADS_PRESENT && !p->compares[key->group - 1];
    if (rows.liveness.next(&rows.liveness, 1, &any)) {
        (void)check_blocks_result(node, blocks_compact(p->blocks, key, &rows.liveness, &note),
                                  &note);
    } else {
        blocks_discard_stream(p->blocks, key);
    }
}

/* Damage that was found and not mended is forgotten by a crash, until the scrubber comes again. */
static void maintain_stream_blocks(struct sim_node *node, bool scrubs)
{
    struct sim_payloads *p = node->payloads;
    size_t count = 0;
    struct blocks_stream_key *keys = blocks_list_streams(p->blocks, &count);
    bool all = true;
    for (size_t i = 0; i < count && !node->fatal; i++) {
        struct blocks_scrub_cursor scrub = {.is_finished = !scrubs};
        while (all && !scrub.is_finished) {
            all = blocks_scrub(p->blocks, &keys[i], &scrub, FILE_BYTES) == ERR_OK;
        }
        compare_after_corruption(p);
        compact_stream_blocks(node, &keys[i]);
    }
    node->dir.blocks_rotten =
        node->dir.blocks_rotten && (!scrubs || !all || node->fatal || is_comparing(node));
    mem_free(keys);
}

static void check_synced_range(struct sim_node *node, uint32_t group, const struct stream *stream,
                               struct block_store *after)
{
    struct table_txn txn = sim_state_txn(node, group, true);
    struct blocks_stream_key key = {group + 1, stream->id, stream->born};
    struct synced_range promise = node->payloads->promised[group][stream->id];
    uint64_t promised = promise.born == stream->born ? promise.last : 0;
    struct blocks_seq_mask span;
    for (uint64_t from = 1;
         from <= promised &&
         stream_next_live_mask(&txn, stream, from, &span.first, &span.mask) == ERR_OK;
         from = span.first + BLOCKS_SPAN) {
        enum err err = blocks_find_missing_seqs(after, &key, &span, 1);
        CHECK(err == ERR_OK);
        uint64_t seq = span.mask != 0 ? span.first + (uint64_t)__builtin_ctzll(span.mask) : 0;
        if (seq != 0 && seq <= promised) {
            sim_violation(
                node->sim,
                "node %u group %u stream %llu: message %llu was synced, and is not on the disk",
                node->id, group + 1, (unsigned long long)stream->id, (unsigned long long)seq);
        }
    }
}

/* What a start would find if the power failed now. The other replicas would hide a loss. */
static struct block_store *open_blocks_after_crash(const struct sim_node *node,
                                                   struct mem_disk **ret_disk)
{
    struct block_store *after = NULL;
    *ret_disk = mem_disk_clone(node->dir.blocks, 1);
    mem_disk_crash(*ret_disk, MEM_DISK_LOST);
    enum err err = blocks_open(mem_disk_base(*ret_disk), FILE_BYTES, 0, &after, NULL);
    CHECK(err == ERR_OK);
    return after;
}

static void check_synced_ranges(struct sim_node *node)
{
    struct mem_disk *disk = NULL;
    struct block_store *after = open_blocks_after_crash(node, &disk);
    for (uint32_t g = 1; g < node->sim->group_count; g++) {
        struct table_txn txn = sim_state_txn(node, g, true);
        for (struct stream s = {.id = 0};
             node->states[g].open && stream_get_next_by_id(&txn, s.id, &s) == ERR_OK;) {
            check_synced_range(node, g, &s, after);
        }
    }
    blocks_close(after);
    mem_disk_free(disk);
}

/* The packet that was in the slot is lost. */
static void send_offload_packet(struct sim_node *from, raft_node_id to,
                                struct offload_packet packet)
{
    struct sim_node *peer = &from->sim->nodes[to];
    packet.from = from->id;
    if (is_peer_reachable(from, peer)) {
        peer->payloads->inbox[rnd_below(&from->sim->rnd, INBOX_MAX)] = packet;
    }
}

static void receive_offload_packet(struct sim_node *node, struct offload_packet packet)
{
    if (packet.is_confirmation) {
        offload_record_confirmation(&node->payloads->periods[packet.group], packet.from,
                                    packet.request);
    } else if (sim_payloads_are_at(node, packet.group, packet.request.index)) {
        packet.is_confirmation = true;
        send_offload_packet(node, packet.from, packet);
    }
}

/* Every reachable voter seems to have space, because reports of full disks can be late. */
static void run_offload_round(struct sim_node *node, uint32_t group)
{
    struct offload_period *period = &node->payloads->periods[group];
    struct offload_voters voters = {0};
    struct raft_view view;
    const bool is_wanted = node->payloads->is_disk_low && node->states[group].open &&
                           engine_view(node->engine, group + 1, &view) == ERR_OK;
    for (uint32_t i = 0; is_wanted && i < view.config.count; i++) {
        const raft_node_id id = view.config.members[i].node;
        if (raft_member_votes(&view.config.members[i])) {
            voters.total++;
            if (id != node->id && is_peer_reachable(node, &node->sim->nodes[id])) {
                voters.storing[voters.storing_count++] = id;
            }
        }
    }
    if (!offload_is_possible(&voters)) {
        *period = (struct offload_period){0};
        return;
    }
    const raft_index applied = node->states[group].applied;
    struct offload_packet packet = {.group = group};
    period->tag = period->tag != 0 ? period->tag : rnd_u64(&node->sim->rnd) | 1;
    if (offload_start_round(period, &voters, (struct offload_position){applied, applied},
                            &packet.request)) {
        for (uint32_t i = 0; i < voters.storing_count; i++) {
            send_offload_packet(node, voters.storing[i], packet);
        }
    }
}

/* Some packets are delayed. */
static void handle_inbox(struct sim_node *node)
{
    struct sim_payloads *p = node->payloads;
    for (size_t i = 0; i < INBOX_MAX; i++) {
        if (p->inbox[i].from != 0 && sim_chance(node->sim, 75)) {
            receive_offload_packet(node, p->inbox[i]);
            p->inbox[i].from = 0;
        }
    }
}

static void run_offload_rounds(struct sim_node *node)
{
    for (uint32_t g = 1; g < node->sim->group_count; g++) {
        run_offload_round(node, g);
    }
}

/* A sync on a nearly full disk waits for some rounds. Here they take no time. */
static void wait_for_confirmations(struct sim_node *node)
{
    struct sim *sim = node->sim;
    for (int round = 0; round < 3 && node->running && node->payloads->is_disk_low; round++) {
        run_offload_rounds(node);
        for (uint32_t id = 1; id <= sim->params.nodes; id++) {
            if (id != node->id && is_peer_reachable(node, &sim->nodes[id])) {
                handle_inbox(&sim->nodes[id]);
            }
        }
        handle_inbox(node);
    }
}

static void fill_or_free_disk_and_offload(struct sim_node *node)
{
    struct sim *sim = node->sim;
    struct sim_payloads *p = node->payloads;
    p->is_disk_low = sim->phase == SIM_CHAOS && sim_chance(sim, p->is_disk_low ? 88 : 4);
    handle_inbox(node);
    run_offload_rounds(node);
}

static void on_maintenance_timer(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    struct sim_payloads *p = node->payloads;
    heap_set(&sim->events, &event->due, sim->now + sim_between(sim, CLK_MS(10), CLK_MS(150)));
    if (sim_node_paused(node) || node->fatal) {
        return;
    }
    if (sim->seed % 2 == 1) {
        fill_or_free_disk_and_offload(node);
    }
    /* While the disk is nearly full, messages wait for their confirmation. */
    if (sim_chance(sim, p->is_disk_low ? 15 : 40) || p->count > TAIL_MAX) {
        (void)write_tail(node, rnd_below(&sim->rnd, p->count + 1), SIM_GROUPS_MAX);
    }
    if (sim_chance(sim, 50)) {
        maintain_stream_blocks(node, sim_chance(sim, node->dir.blocks_rotten ? 50 : 5));
        (void)blocks_delete_discarded(p->blocks);
    }
    if (sim_chance(sim, 10) && !node->fatal) {
        check_synced_ranges(node);
    }
    compare_after_corruption(p);
    for (uint32_t g = 1; g < sim->group_count && !node->fatal; g++) {
        if (p->compares[g] && node->states[g].open && p->periods[g].tag == 0) {
            repair_group(node, g);
        }
    }
}

/* ---- a snapshot replaces the log ------------------------------------------------------------- */

static void sync_for_snapshot(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    node->payloads->unsaved[event->group] = !sim_payloads_sync(node, event->group);
    engine_messages_synced(node->engine, sim_node_clock(node), event->group + 1, event->number);
    sim_node_touch(node);
}

bool sim_payloads_save(void *self, raft_group_id group, uint64_t ticket)
{
    struct sim_node *node = self;
    struct sim *sim = node->sim;
    struct sim_event *event =
        sim_at(sim, sim->now + sim_between(sim, 0, CLK_MS(60)), sync_for_snapshot);
    event->node = node->id;
    event->life = node->life;
    event->group = group - 1;
    event->number = ticket;
    return true;
}

void sim_payloads_log_may_go(struct sim_node *node, uint32_t group, raft_index index)
{
    struct raft_view view;
    if (node->payloads == NULL || engine_view(node->engine, group + 1, &view) != ERR_OK) {
        return;
    }
    raft_index last = view.durable < index ? view.durable : index;
    while (last >= view.first && raft_term_at(engine_raft(node->engine), group + 1, last) !=
                                     node->sim->groups[group].entries[last].term) {
        last--;
    }
    node->payloads->had[group] = (struct committed_range){view.first, last};
}

void sim_payloads_log_gone(struct sim_node *node, uint32_t group,
                           const struct sim_snapshot *snapshot)
{
    const struct sim_payloads *p = node->payloads;
    if (p == NULL || p->unsaved[group] || node->dir.blocks_rotten) {
        return;
    }
    const struct sim_group *known = &node->sim->groups[group];
    struct mem_disk *disk = NULL;
    struct block_store *after = open_blocks_after_crash(node, &disk);
    struct table_txn txn;
    table_txn_init(&txn, table_mem_backend(), snapshot->state, group + 1, true);
    for (size_t i = 0; i < known->brought_count; i++) {
        const struct sim_stored_message *message = &known->brought[i];
        const struct blocks_stream_key key = {group + 1, message->stream, message->born};
        struct blocks_seq_mask is_incomplete = {message->seq, 1};
        struct payloads_needed_seq_iterator rows;
        if (message->index < p->had[group].first || message->index > p->had[group].last ||
            (message->skipped_by >> node->id & 1) != 0) {
            continue;
        }
        payloads_needed_seqs_init(&rows, &txn, &key);
        if (!payloads_seq_is_needed(&rows, &(struct blocks_seq_mask){0}, message->seq)) {
            continue;
        }
        if (blocks_find_missing_seqs(after, &key, &is_incomplete, 1) != ERR_OK ||
            is_incomplete.mask != 0) {
            sim_violation(node->sim, "node %u group %u stream %llu: message %llu went with the log",
                          node->id, group + 1, (unsigned long long)message->stream,
                          (unsigned long long)message->seq);
        }
        node->sim->coverage->messages_saved++;
    }
    blocks_close(after);
    mem_disk_free(disk);
}

/* ---- life ------------------------------------------------------------------------------------ */

void sim_payloads_open(struct sim_node *node)
{
    struct sim *sim = node->sim;
    struct err_note note = {""};
    if (!sim->params.streams) {
        return;
    }
    if (node->dir.blocks == NULL) {
        node->dir.blocks = mem_disk_new(rnd_u64(&sim->rnd));
    }
    struct sim_payloads *p = mem_alloc(sizeof(*p));
    p->sink = (struct apply_sink){
        .change = ignore_change, .replaced = on_replaced, .message = on_message};
    p->node = node;
    memset(p->compares, true, sizeof(p->compares));
    enum err err = blocks_open(mem_disk_base(node->dir.blocks), FILE_BYTES, 0, &p->blocks, &note);
    CHECK(err == ERR_OK);
    node->payloads = p;
    struct sim_event *event = sim_at(sim, sim->now + CLK_MS(10), on_maintenance_timer);
    event->node = node->id;
    event->life = node->life;
}

void sim_payloads_close(struct sim_node *node)
{
    if (node->payloads != NULL) {
        blocks_close(node->payloads->blocks);
        mem_free(node->payloads->tail);
        mem_free(node->payloads);
        node->payloads = NULL;
    }
}

static void clear_disk_faults(struct mem_disk *disk)
{
    mem_disk_space(disk, UINT64_MAX);
    for (int fault = 0; fault < MEM_DISK_FAULTS; fault++) {
        mem_disk_fail(disk, (enum mem_disk_fault)fault, -1);
    }
}

/* What a failed sync has left is seen until the power fails, and no program can tell it from what
 * is durable: here it fails at once. */
void sim_payloads_crash(struct sim_node *node, enum mem_disk_crash_kind kind)
{
    struct mem_disk *disk = node->dir.blocks;
    if (disk == NULL) {
        return;
    }
    if (kind != MEM_DISK_KILLED && sim_chance(node->sim, 50)) {
        mem_disk_crash_prefix(disk, rnd_below(&node->sim->rnd, mem_disk_unsynced_bytes(disk) + 1));
    } else {
        mem_disk_crash(disk, node->dir.blocks_poisoned ? MEM_DISK_LOST : kind);
    }
    node->dir.blocks_poisoned = false;
    clear_disk_faults(disk);
}

void sim_payloads_compare(struct sim_node *node, uint32_t group)
{
    if (node->payloads != NULL) {
        node->payloads->compares[group] = true;
    }
}

void sim_payloads_drop(struct sim_node *node, uint32_t group)
{
    struct sim_payloads *p = node->payloads;
    size_t left = 0;
    if (p == NULL) {
        return;
    }
    for (size_t i = 0; i < p->count; i++) {
        if (p->tail[i].key.group != group + 1) {
            p->tail[left++] = p->tail[i];
        }
    }
    p->count = left;
    p->periods[group] = (struct offload_period){0};
    memset(p->promised[group], 0, sizeof(p->promised[group]));
    blocks_discard_group(p->blocks, group + 1);
}

bool sim_payloads_are_at(struct sim_node *node, uint32_t group, raft_index index)
{
    return node->running && node->states[group].open && node->states[group].applied >= index &&
           !node->payloads->compares[group] && node->payloads->periods[group].tag == 0;
}

bool sim_payloads_are_whole(struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.nodes && sim->params.streams; id++) {
        struct sim_node *node = &sim->nodes[id];
        if (!node->running || node->dir.blocks_rotten || is_comparing(node)) {
            return false;
        }
    }
    return true;
}

/* ---- what goes wrong ------------------------------------------------------------------------- */

static void on_disk_faults_end(struct sim *sim, struct sim_event *event)
{
    clear_disk_faults(sim->nodes[event->node].dir.blocks);
}

bool sim_payloads_trouble(struct sim_node *node)
{
    struct sim *sim = node->sim;
    if (node->payloads == NULL) {
        return false;
    }
    struct mem_disk *disk = node->dir.blocks;
    uint64_t what = rnd_range(&sim->rnd, MEM_DISK_FAULT_WRITE, MEM_DISK_FAULTS);
    if (what == MEM_DISK_FAULTS) {
        mem_disk_space(disk, mem_disk_used(disk) + rnd_below(&sim->rnd, 1000));
    } else {
        mem_disk_fail(disk, (enum mem_disk_fault)what, (int)rnd_below(&sim->rnd, 4));
    }
    struct sim_event *event =
        sim_at(sim, sim->now + sim_between(sim, CLK_MS(100), CLK_MS(1000)), on_disk_faults_end);
    event->node = node->id;
    event->life = node->life;
    sim_note(sim, "the blocks of node %u will meet trouble %u", node->id, (unsigned)what);
    return true;
}

bool sim_payloads_rot(struct sim_node *node)
{
    struct rnd *rnd = &node->sim->rnd;
    struct mem_disk *disk = node->dir.blocks;
    size_t count = 0;
    while (mem_disk_name(disk, count) != NULL) {
        count++;
    }
    char name[128];
    const char *chosen = mem_disk_name(disk, rnd_below(rnd, count + 1));
    if (chosen == NULL || bytes_to_cstr(bytes_of_str(chosen), name, sizeof(name)) != ERR_OK) {
        return false;
    }
    uint64_t size = mem_disk_content(disk, name).len;
    uint64_t at = rnd_below(rnd, size + 1);
    uint64_t sector = at / SECTOR_BYTES * SECTOR_BYTES;
    uint64_t sector_bytes = size - sector < SECTOR_BYTES ? size - sector : SECTOR_BYTES;
    uint64_t what = rnd_below(rnd, 6);
    bool hit = what == 0   ? mem_disk_forget(disk, name)
               : what == 1 ? mem_disk_truncate(disk, name, at)
               : what == 2 ? mem_disk_spoil(disk, name, sector, sector_bytes)
                           : mem_disk_flip(disk, name, at, (unsigned)rnd_below(rnd, 8));
    node->dir.blocks_rotten = hit;
    memset(node->payloads->promised, 0, sizeof(node->payloads->promised));
    sim_note(node->sim, "block %s of node %u: damage %u at %llu", name, node->id, (unsigned)what,
             (unsigned long long)at);
    return hit;
}
