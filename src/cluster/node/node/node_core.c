/* The core thread: engine and peers on one loop; what edges ask for; what apply reports.
 *
 * Everything that a loop turn brought (frames, requests, disk completions) ends in one engine_turn
 * at the end of the turn: that is where batches form, without ever waiting for one. */
#include "check/check.h"
#include "log/log.h"
#include "loop/loop_delay.h"
#include "loop/loop_progress.h"
#include "mem/mem.h"
#include "node/node_priv.h"
#include "write_back/write_back.h"

#include <stdio.h>
#include <string.h>

#define PUBLISH_EVERY CLK_MS(50)
#define DRAIN_LIMIT   CLK_S(5)

struct core_msg *node_core_msg_new(enum core_msg_kind kind, size_t extra)
{
    struct core_msg *msg = mem_alloc(sizeof(*msg) + extra);
    msg->kind = kind;
    return msg;
}

/* ---- to the edges ---------------------------------------------------------------------------- */

void node_core_to_edge(struct node *node, uint32_t edge, struct edge_msg *msg)
{
    CHECK(edge < node->edge_count);
    struct edge_out *out = &node->core.outs[edge];
    if (!list_empty(&out->waiting) || inbox_push(&node->edges[edge].from_core, msg) != ERR_OK) {
        list_push_back(&out->waiting, &msg->link); /* as many as an edge has asked for, at most */
    }
    out->wake = true;
}

static void flush_edges(struct node *node)
{
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct edge_out *out = &node->core.outs[i];
        struct loop_inbox *inbox = &node->edges[i].from_core;
        while (!list_empty(&out->waiting) && inbox_room(inbox) > 0) {
            struct list *link = list_pop_front(&out->waiting);
            enum err err = inbox_push(inbox, CONTAINER_OF(link, struct edge_msg, link));
            CHECK(err == ERR_OK);
        }
        if (out->wake) {
            out->wake = !list_empty(&out->waiting);
            inbox_wake(inbox);
        }
    }
}

struct edge_msg *node_core_edge_msg_new(enum edge_msg_kind kind, size_t size)
{
    struct edge_msg *msg = mem_alloc(sizeof(*msg) + size);
    msg->kind = kind;
    msg->body_len = (uint32_t)size;
    return msg;
}

/* With a copy of the bytes as its body. */
static struct edge_msg *edge_msg_with(enum edge_msg_kind kind, struct bytes body)
{
    struct edge_msg *msg = node_core_edge_msg_new(kind, body.len);
    if (body.len > 0) {
        memcpy(msg->body, body.data, body.len);
    }
    return msg;
}

static uint32_t edge_of_tag(uint64_t tag)
{
    CHECK(tag >> TAG_EDGE_SHIFT > 0);
    return (uint32_t)(tag >> TAG_EDGE_SHIFT) - 1;
}

void node_core_answer(struct node *node, enum edge_msg_kind kind, uint64_t tag, enum err err,
                      uint64_t index)
{
    struct edge_msg *msg = node_core_edge_msg_new(kind, 0);
    msg->tag = tag;
    msg->err = err;
    msg->index = index;
    node_core_to_edge(node, edge_of_tag(tag), msg);
}

void node_core_frame(struct node *node, raft_node_id from, uint8_t kind, struct bytes body)
{
    uint32_t duties = node_edge_number(node_duties(node));
    if (!list_empty(&node->core.outs[duties].waiting)) {
        /* They are behind; frames may be lost, and memory is bounded. */
        if (kind == PEERS_FRAME_ASK || kind == PEERS_FRAME_PROPOSE) {
            node_ask_refuse(node, from, body);
        }
        return;
    }
    struct edge_msg *msg = edge_msg_with(EDGE_FRAME, body);
    msg->from = from;
    msg->frame_kind = kind;
    node_core_to_edge(node, duties, msg);
}

void node_core_backup_piece(struct node *node, uint64_t tag, enum err err, raft_index index,
                            uint64_t size, struct bytes piece)
{
    struct edge_msg *msg = edge_msg_with(EDGE_BACKUP, piece);
    msg->tag = tag;
    msg->err = err;
    msg->index = index;
    msg->size = size;
    node_core_to_edge(node, edge_of_tag(tag), msg);
}

static void event_to_all(struct node *node, enum node_event event)
{
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct edge_msg *msg = node_core_edge_msg_new(EDGE_EVENT, 0);
        msg->event = event;
        node_core_to_edge(node, i, msg);
    }
}

/* ---- the engine's environment ---------------------------------------------------------------- */

static bool env_send(void *self, raft_node_id to, struct bytes frame)
{
    struct node *node = self;
    return peers_send(node->peers, to, PEERS_LOG, PEERS_FRAME_ENGINE, frame);
}

static void submit(struct node *node, struct apply_work *work)
{
    if (!list_empty(&node->core.works) || !node_apply_submit(node, work)) {
        /* bounded by the engine's unapplied limit */
        list_push_back(&node->core.works, &work->link);
    }
}

static void env_apply(void *self, raft_group_id group, const struct engine_entry *entries,
                      size_t count)
{
    struct apply_work *work = mem_alloc(sizeof(*work) + count * sizeof(*entries));
    work->group = group;
    work->count = (uint32_t)count;
    memcpy(work->entries, entries, count * sizeof(*entries));
    if (count > 0) { /* readers on followers need the group's lead, too */
        (void)node_clock_lead_ms(self, group, entries[count - 1].time_ms);
    }
    submit(self, work);
}

static void env_proposer_last(void *self, raft_group_id group, raft_node_id of,
                              uint64_t *ret_incarnation, uint64_t *ret_sequence)
{
    struct node *node = self;
    *ret_incarnation = 0;
    *ret_sequence = 0;
    struct machine_proposer last = {0};
    enum err err = store_read_begin(node->core.reader);
    if (err == ERR_OK) {
        struct table_txn txn;
        store_read_tables(node->core.reader, group, &txn);
        err = machine_last_of(&txn, of, &last);
        store_read_end(node->core.reader);
    }
    if (err == ERR_OK) {
        *ret_incarnation = last.incarnation;
        *ret_sequence = last.sequence;
    } else if (err != ERR_NOT_FOUND) {
        node_core_fatal(node, err, "the state cannot be read");
    }
}

clk_ms node_core_applied_time(void *self, raft_group_id group)
{
    struct node *node = self;
    clk_ms time_ms = 0;
    enum err err = store_read_begin(node->core.reader);
    if (err == ERR_OK) {
        struct table_txn txn;
        store_read_tables(node->core.reader, group, &txn);
        err = table_applied_time(&txn, &time_ms);
        store_read_end(node->core.reader);
    }
    if (err != ERR_OK) {
        node_core_fatal(node, err, "the state cannot be read");
    }
    return time_ms;
}

static void env_proposal_failed(void *self, uint64_t tag, enum err err)
{
    node_core_answer(self, EDGE_PROPOSAL_FAILED, tag, err, 0);
}

static void env_read_done(void *self, uint64_t tag, enum err err, raft_index index)
{
    node_core_answer(self, EDGE_READ_READY, tag, err, index);
}

static void env_damage_met(void *self, const struct wal_damage *damage)
{
    (void)self;
    struct err_note where = {{0}};
    wal_damage_text(damage, &where);
    log_event(LOG_WAL_DAMAGED, "found=running detail=%s", where.text);
}

static void env_diverged(void *self, const struct engine_divergence *what)
{
    struct node *node = self;
    char text[ERR_NOTE_MAX];
    switch (what->kind) {
    case ENGINE_UNDECIDED:
        log_event(LOG_STATE_UNDECIDED, "group=%u index=%llu", what->group,
                  (unsigned long long)what->index);
        (void)node_snapshot_write(node, what->group); /* which looks at every row */
        return;
    case ENGINE_DIVERGED:
        (void)atomic_fetch_or(&node->diverged,
                              what->group == META_GROUP ? WRONG_META : WRONG_UNTIL_START);
        if (what->group != META_GROUP) {
            node->cfg.payloads->distrust(node->payloads, what->group, what->sound);
        }
        log_event(LOG_STATE_DIVERGED, "group=%u index=%llu agreed=%llu", what->group,
                  (unsigned long long)what->index, (unsigned long long)what->sound);
        return;
    case ENGINE_REBUILD:
        (void)snprintf(text, sizeof(text),
                       "the state differs from the quorum's at entry %llu and is being rebuilt",
                       (unsigned long long)what->index);
        node_snapshot_rebuild(node, &(struct node_rebuild){.group = what->group,
                                                           .sound = what->sound,
                                                           .received = what->received,
                                                           .text = text});
        return;
    }
    CHECK_UNREACHABLE();
}

static void env_role_changed(void *self, raft_group_id group)
{
    struct node *node = self;
    node_groups_changed(node);
    if (group != META_GROUP) {
        return;
    }
    struct raft_view view;
    enum err err = engine_view(node->engine, group, &view);
    CHECK(err == ERR_OK);
    bool led = atomic_load_explicit(&node->leads, memory_order_relaxed);
    raft_node_id leader = atomic_load_explicit(&node->leader, memory_order_relaxed);
    if (led && view.role != RAFT_LEADER) {
        log_event(LOG_LEADERSHIP_LOST, "group=%u term=%llu", group, (unsigned long long)view.term);
    }
    if (view.leader != 0 && view.leader != leader) {
        log_event(LOG_LEADER_ELECTED, "group=%u leader=%u term=%llu", group, view.leader,
                  (unsigned long long)view.term);
    }
    node->core.published_at = 0;
    node_status_publish(node);
    event_to_all(node, NODE_EVENT_LEADER);
}

static void env_snapshot_send(void *self, raft_group_id group, raft_node_id to, raft_index at_least)
{
    node_snapshot_send(self, group, to, at_least);
}

static void env_snapshot_write(void *self, raft_group_id group)
{
    node_snapshot_begin(self, group);
}

static bool env_messages_sync(void *self, raft_group_id group, uint64_t ticket)
{
    return node_snapshot_sync(self, group, ticket);
}

static void env_snapshot_install(void *self, raft_group_id group,
                                 const struct raft_snapshot_meta *meta)
{
    struct apply_work *work = mem_alloc(sizeof(*work));
    work->kind = APPLY_INSTALL;
    work->group = group;
    work->index = meta->index;
    submit(self, work);
}

static void env_group_closed(void *self, raft_group_id group)
{
    struct node *node = self;
    struct apply_work *work = mem_alloc(sizeof(*work));
    work->kind = APPLY_DROP;
    work->group = group;
    submit(node, work);
    node_snapshot_drop(node, group);
    cluster_clock_group_closed(node->clock, group);
    node_groups_changed(node);
}

static enum err env_adopt_cluster(void *self, uint64_t cluster_id)
{
    struct node *node = self;
    struct err_note note = {{0}};
    enum err err = identity_adopt(disk_loop_base(node->disk), &node->identity, cluster_id, &note);
    if (err != ERR_OK) {
        log_event(LOG_IDENTITY_REFUSED, "error=%s detail=%s", err_name(err), note.text);
    }
    return err;
}

static void env_lift_claim(void *self, raft_node_id peer)
{
    struct node *node = self;
    struct err_note note = {{0}};
    enum err err = claims_lift(disk_loop_base(node->disk), &node->claims, peer, &note);
    if (err != ERR_OK) {
        log_event(LOG_PEERS_UNSAVED, "error=%s detail=%s", err_name(err), note.text);
    }
}

static void env_level_rose(void *self, uint32_t level)
{
    node_level_rose(self, level);
}

static void env_fatal(void *self, enum err why, const char *text)
{
    node_core_fatal(self, why, text);
}

void node_core_fatal(struct node *node, enum err why, const char *text)
{
    if (why == ERR_DIVERGED) {
        (void)atomic_fetch_or(&node->diverged, WRONG_UNTIL_START);
        node->cfg.payloads->distrust(node->payloads, 0, 0);
    }
    log_event(why == ERR_NO_SPACE                    ? LOG_DISK_FULL
              : why == ERR_DIVERGED                  ? LOG_STATE_DIVERGED
              : why == ERR_POISONED || why == ERR_IO ? LOG_WAL_FAILED
                                                     : LOG_APPLY_STOPPED,
              "error=%s detail=%s", err_name(why), text);
    (void)pthread_mutex_lock(&node->status_lock);
    void (*fn)(void *self, enum err err, const char *said) = node->on_fatal;
    void *fn_self = node->on_fatal_self;
    node->on_fatal = NULL;
    if (node->fatal == ERR_OK) {
        node->fatal = why;
        (void)snprintf(node->fatal_text, sizeof(node->fatal_text), "%s", text);
    }
    (void)pthread_mutex_unlock(&node->status_lock);
    if (fn != NULL) {
        fn(fn_self, why, text);
    }
}

/* ---- the peers' environment ------------------------------------------------------------------ */

static void peers_hello(void *self, raft_node_id to, struct engine_hello *ret_hello)
{
    struct node *node = self;
    engine_hello_get(node->engine, to, ret_hello);
}

static void heard(struct node *node, raft_node_id from)
{
    atomic_store_explicit(&node->peer_heard[from], loop_now(node->core.loop), memory_order_relaxed);
    atomic_store_explicit(&node->suspicion_contact[from], loop_suspicion_now(node->core.loop),
                          memory_order_relaxed);
}

static enum err peers_up(void *self, const struct engine_hello *hello, bool *ret_trusted,
                         struct err_note *note)
{
    struct node *node = self;
    enum err err =
        engine_peer_up(node->engine, loop_now(node->core.loop), hello, ret_trusted, note);
    if (err == ERR_OK) {
        heard(node, hello->node);
        cluster_clock_peer_up(node->clock, hello->node, hello->level);
    }
    return err;
}

static void peers_down(void *self, raft_node_id peer)
{
    struct node *node = self;
    engine_peer_down(node->engine, loop_now(node->core.loop), peer);
    node_lanes_down(node, peer);
    cluster_clock_peer_down(node->clock, peer);
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct edge_msg *msg = node_core_edge_msg_new(EDGE_PEER_DOWN, 0);
        msg->from = peer;
        node_core_to_edge(node, i, msg);
    }
    if (node->transfer != NULL) {
        transfer_peer_down(node->transfer, peer);
    }
}

static enum err peers_frame(void *self, raft_node_id from, enum peers_channel channel, uint8_t kind,
                            struct bytes body)
{
    struct node *node = self;
    (void)channel;
    heard(node, from);
    if (kind == PEERS_FRAME_ENGINE) {
        return engine_receive(node->engine, loop_now(node->core.loop),
                              cluster_clock_entry_ms(node->clock), from, body);
    }
    if (kind == PEERS_FRAME_CLOCK) {
        return cluster_clock_frame(node->clock, from, body);
    }
    if (kind == PEERS_FRAME_BOOK) {
        return node_peers_book(node, body);
    }
    if (kind == PEERS_FRAME_SNAPSHOT) {
        return transfer_frame(node->transfer, from, body);
    }
    if (kind == PEERS_FRAME_TRANSFER) {
        return node_transfer_receive(node, from, body);
    }
    if (kind == PEERS_FRAME_ANSWER) {
        return node_ask_answered(node, from, body);
    }
    node_core_frame(node, from, kind, body);
    return ERR_OK;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void on_propose(struct node *node, const struct core_msg *msg)
{
    struct engine_proposal proposal = {
        .group = msg->group,
        .kind = msg->command_kind,
        .principal = bytes_of(msg->bytes, msg->principal_len),
        .trace_id = msg->trace_id,
        .body = bytes_of(msg->bytes + msg->principal_len, msg->body_len),
        .tag = msg->tag,
        .deadline = msg->deadline,
        .leaves_room = msg->leaves_room,
    };
    enum err err = engine_propose(node->engine, loop_now(node->core.loop), &proposal);
    if (err != ERR_OK) {
        node_core_answer(node, EDGE_PROPOSAL_FAILED, msg->tag, err, 0);
    }
}

static void keep_digest(struct node_core *core, const struct core_msg *msg)
{
    if (msg->group == META_GROUP) {
        memmove(core->digests, core->digests + 1, sizeof(core->digests) - sizeof(core->digests[0]));
        core->digests[NODE_DIGESTS - 1] = (struct node_digest){msg->index, msg->digest};
    }
}

static void on_msg(struct node *node, const struct core_msg *msg)
{
    clk_ns now = loop_now(node->core.loop);
    enum err err = ERR_OK;
    switch (msg->kind) {
    case CORE_PROPOSE:
        on_propose(node, msg);
        break;
    case CORE_READ:
        err = engine_read(node->engine, now, msg->group, msg->tag);
        if (err != ERR_OK) {
            node_core_answer(node, EDGE_READ_READY, msg->tag, err, 0);
        }
        break;
    case CORE_FRAME:
        if (msg->to == node->cfg.id) { /* it has asked itself */
            err = node_ask_answered(node, node->cfg.id, bytes_of(msg->bytes, msg->body_len));
            CHECK(err == ERR_OK);
            break;
        }
        (void)peers_send(node->peers, msg->to, PEERS_LOG, msg->frame_kind,
                         bytes_of(msg->bytes, msg->body_len));
        break;
    case CORE_APPLIED:
        engine_applied(node->engine, now, msg->group, msg->index);
        break;
    case CORE_DIGEST:
        keep_digest(&node->core, msg);
        engine_digest(node->engine, now, msg->group, msg->index, msg->digest.low, msg->digest.high);
        break;
    case CORE_ASK:
        node_ask_on_msg(node, msg);
        break;
    case CORE_LEVEL:
        engine_rise(node->engine, (uint32_t)msg->index);
        break;
    case CORE_BACKUP:
        node_backup_begin(node, msg);
        break;
    case CORE_BACKUP_NEXT:
        node_backup_more(node, msg->tag);
        break;
    case CORE_BACKUP_END:
        node_backup_end(node, msg->tag);
        break;
    case CORE_FATAL:
        node_core_fatal(node, msg->err, (const char *)msg->bytes);
        break;
    case CORE_PEERS:
    case CORE_JOINED:
    case CORE_CHANGE:
    case CORE_TRANSFER:
        node_members_on_msg(node, msg);
        break;
    case CORE_GROUP:
    case CORE_GROUPS:
        node_groups_on_msg(node, msg);
        break;
    case CORE_TIDY:
        node_room_tidy(node);
        break;
    case CORE_LANE_LOST:
        peers_lane_lost(node->peers, msg->to, msg->tag);
        break;
    }
}

static void take(struct node *node, struct loop_inbox *inbox)
{
    struct core_msg *msg = NULL;
    while ((msg = inbox_pop(inbox)) != NULL) {
        if (!node->core.stopping) {
            on_msg(node, msg);
        }
        mem_free(msg);
    }
}

static void on_from_edge(struct loop_inbox *inbox)
{
    take(CONTAINER_OF(inbox, struct node_edge, to_core)->node, inbox);
}

static void on_from_apply(struct loop_inbox *inbox)
{
    take(CONTAINER_OF(inbox, struct node, core.from_apply), inbox);
}

/* ---- the turn -------------------------------------------------------------------------------- */

static void on_timer(struct loop_timer *timer)
{
    (void)timer; /* firing makes a turn, and that is all that was wanted */
}

static void flush_works(struct node *node)
{
    while (!list_empty(&node->core.works)) {
        struct apply_work *work = CONTAINER_OF(node->core.works.next, struct apply_work, link);
        list_remove(&work->link);
        if (!node_apply_submit(node, work)) {
            list_push_front(&node->core.works, &work->link);
            break;
        }
    }
    if (node->core.wake_apply) {
        node->core.wake_apply = false;
        inbox_wake(&node->apply.from_core);
    }
}

void node_set_secret(struct node *node, const struct secret_ring *ring)
{
    (void)pthread_mutex_lock(&node->status_lock);
    node->new_secret = *ring;
    (void)pthread_mutex_unlock(&node->status_lock);
    atomic_store_explicit(&node->has_new_secret, true, memory_order_release);
    loop_wake(node->core.loop);
}

static void take_secret(struct node *node)
{
    if (!atomic_exchange_explicit(&node->has_new_secret, false, memory_order_acquire)) {
        return;
    }
    (void)pthread_mutex_lock(&node->status_lock);
    struct secret_ring ring = node->new_secret;
    secret_forget(&node->new_secret);
    (void)pthread_mutex_unlock(&node->status_lock);
    if (ring.count > 0) { /* 0: two came at once, and the later one was taken already */
        peers_set_secret(node->peers, &ring);
    }
    secret_forget(&ring);
}

static void on_turn_end(struct loop_hook *hook)
{
    struct node *node = CONTAINER_OF(hook, struct node, core.hook);
    struct node_core *core = &node->core;
    clk_ns now = loop_now(core->loop);
    if (!core->stopping) {
        node_hand_over_turn(node, now);
        take_secret(node);
        node_peers_turn(node, now);
        commit_file_turn(node->commit_file, node->jobs, node->engine, node->core.status.meta.commit,
                         now);
        engine_set_overloaded(
            node->engine, suspicion_self_is_overloaded(loop_local_stall_clock(core->loop), now));
        engine_turn(node->engine, now, cluster_clock_entry_ms(node->clock));
        transfer_look(node->transfer);
    }
    flush_works(node);
    flush_edges(node);
    if (engine_has_waiting_reads(node->engine)) {
        inbox_end_polling(&core->from_apply); /* the next CORE_APPLIED may complete them */
    }
    if (now >= core->published_at + PUBLISH_EVERY) {
        node_status_publish(node);
    }
    clk_ns at = core->stopping ? wal_deadline(node->wal) : engine_deadline(node->engine);
    if (at != CLK_NEVER) {
        loop_timer_set(core->loop, &core->timer, at > now ? at : now + 1, on_timer);
    }
}

/* ---- stopping -------------------------------------------------------------------------------- */

static void on_peers_closed(void *self)
{
    struct node *node = self;
    node->core.peers_closed = true;
}

static void drop_waiting(struct node *node)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&node->core.works)) != NULL) {
        mem_free(CONTAINER_OF(link, struct apply_work, link));
    }
    for (uint32_t i = 0; i < node->edge_count; i++) {
        while ((link = list_pop_front(&node->core.outs[i].waiting)) != NULL) {
            struct edge_msg *msg = CONTAINER_OF(link, struct edge_msg, link);
            node_lanes_refuse(msg);
            mem_free(msg);
        }
    }
}

/* Still on the core thread (a ring belongs to its thread): turns until nothing is under way. */
static void drain(struct node *node)
{
    struct node_core *core = &node->core;
    core->stopping = true;
    peers_close(node->peers, on_peers_closed, node);
    wal_scrub_stop(node->wal);
    if (wal_status(node->wal, NULL) == ERR_OK) {
        wal_seal(node->wal);
    }
    clk_ns until = loop_now(core->loop) + DRAIN_LIMIT;
    while ((!core->peers_closed || !wal_idle(node->wal)) && loop_now(core->loop) < until) {
        loop_turn(core->loop, CLK_MS(10));
    }
}

static void *thread_main(void *arg)
{
    struct node *node = arg;
    loop_progress_name_thread("core thread", true);
    loop_run(node->core.loop);
    drain(node);
    return NULL;
}

/* ---- life ------------------------------------------------------------------------------------ */

static void peers_join(void *self, uint64_t ticket, struct bytes body)
{
    node_members_on_join(self, ticket, body);
}

static void peers_lane(void *self, const struct peers_lane *lane)
{
    node_lane_made(self, lane);
}

static enum err start_peers(struct node *node, struct err_note *note)
{
    struct peers_env env = {.self = node,
                            .hello = peers_hello,
                            .up = peers_up,
                            .down = peers_down,
                            .frame = peers_frame,
                            .join = peers_join,
                            .lane = peers_lane};
    return node_peers_start(node, &env, note);
}

struct engine_env node_core_env(struct node *node)
{
    return (struct engine_env){
        .self = node,
        .send = env_send,
        .apply = env_apply,
        .proposer_last = env_proposer_last,
        .applied_time = node_core_applied_time,
        .time_lead = node_clock_lead_ms,
        .proposal_failed = env_proposal_failed,
        .read_done = env_read_done,
        .role_changed = env_role_changed,
        .group_closed = env_group_closed,
        .damage_met = env_damage_met,
        .diverged = env_diverged,
        .snapshot_send = env_snapshot_send,
        .snapshot_write = env_snapshot_write,
        .messages_sync = env_messages_sync,
        .snapshot_install = env_snapshot_install,
        .adopt_cluster = env_adopt_cluster,
        .lift_claim = env_lift_claim,
        .level_rose = env_level_rose,
        .fatal = env_fatal,
    };
}

enum err node_core_start(struct node *node, struct err_note *note)
{
    struct node_core *core = &node->core;
    list_init(&core->works);
    for (uint32_t i = 0; i < EDGES_MAX; i++) {
        list_init(&core->outs[i].waiting);
    }
    inbox_init(&core->from_apply, core->loop, INBOX_ITEMS * 2, on_from_apply);
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct node_edge *edge = &node->edges[i];
        inbox_init(&edge->to_core, core->loop, node_edge_inbox_items(edge), on_from_edge);
    }
    /* Before the peers' own hook, so that a turn's frames leave in the same turn. */
    loop_hook_add(core->loop, &core->hook, on_turn_end);
    enum err err = store_reader_new(node->store, &core->reader);
    if (err == ERR_OK) {
        err = start_peers(node, note);
    }
    if (err == ERR_OK) {
        node_scrub_start(node);
        node->write_back = node_start_write_back(node);
        node_status_publish(node); /* clients may ask before the thread's first turn */
        node_clock_start(node);
        check_resource(pthread_create(&core->thread, NULL, thread_main, node), "create a thread");
        core->running = true;
    }
    return err;
}

void node_core_stop(struct node *node)
{
    struct node_core *core = &node->core;
    take(node, &core->from_apply);
    for (uint32_t i = 0; i < node->edge_count; i++) {
        if (node->edges[i].loop != NULL) {
            take(node, &node->edges[i].to_core);
            inbox_done(&node->edges[i].to_core);
        }
    }
    inbox_done(&core->from_apply);
    drop_waiting(node);
    loop_timer_cancel(core->loop, &core->timer);
    loop_timer_cancel(core->loop, &node->snapshot_retry);
    loop_timer_cancel(core->loop, &node->aside.timer);
    node_scrub_stop(node);
    write_back_free(node->write_back);
    loop_hook_remove(&core->hook);
    store_reader_free(core->reader);
}
