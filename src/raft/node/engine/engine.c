/* Engine: life cycle, inputs and turns. See engine.h for what it is, engine_priv.h for its
 * parts. */
#include "engine/engine.h"

#include "check/check.h"
#include "engine/engine_priv.h"
#include "level/level.h"
#include "map/map.h"
#include "mem/mem.h"
#include "raft/raft_split_vote.h"

#include <stdio.h>
#include <string.h>

enum {
    DEFAULT_INFLIGHT_MSGS = 256,
    DEFAULT_INFLIGHT_BYTES = 4 * 1024 * 1024,
};

static void cfg_defaults(struct engine_cfg *cfg)
{
    if (cfg->heartbeat == 0) {
        cfg->heartbeat = CLK_MS(50);
        cfg->election_min = CLK_MS(300);
        cfg->election_max = CLK_MS(600);
    }
    if (cfg->inflight_msgs_max == 0) {
        cfg->inflight_msgs_max = DEFAULT_INFLIGHT_MSGS;
    }
    if (cfg->inflight_bytes_max == 0) {
        cfg->inflight_bytes_max = DEFAULT_INFLIGHT_BYTES;
    }
    if (cfg->cache_bytes_max == 0) {
        cfg->cache_bytes_max = 4u * 1024 * 1024;
    }
    if (cfg->pending_bytes_max == 0) {
        cfg->pending_bytes_max = 32u * 1024 * 1024;
    }
    if (cfg->unapplied_bytes_max == 0) {
        cfg->unapplied_bytes_max = 64u * 1024 * 1024;
    }
    if (cfg->program_level == 0) {
        cfg->program_level = LEVEL_NEWEST;
    }
    if (cfg->snapshot_log_bytes == 0) {
        cfg->snapshot_log_bytes = 64u * 1024 * 1024;
    }
}

static struct raft_host *new_host(const struct engine_cfg *cfg)
{
    struct raft_host_cfg raft_cfg = {
        .self = cfg->self,
        .storage_id = cfg->storage_id,
        .boot_count = cfg->boot_count,
        .token_start = hash_u64(cfg->seed),
        .groups_max = ENGINE_GROUPS_MAX,
        .heartbeat = cfg->heartbeat,
        .election_min = cfg->election_min,
        .election_max = cfg->election_max,
        .inflight_msgs_max = cfg->inflight_msgs_max,
        .inflight_bytes_max = cfg->inflight_bytes_max,
        .reads_max = ENGINE_READS_MAX,
        .uncommitted_bytes_max = cfg->pending_bytes_max,
        .seed = cfg->seed,
        .reluctance = cfg->reluctance,
        .lease_drift_percent = cfg->lease_drift_percent,
        .quiet_after = cfg->quiet_after,
    };
    struct raft_host *host = raft_host_new(&raft_cfg);
    if (cfg->program_level < LEVEL_THIRD) {
        raft_rivals_disable(host); /* the simulator models an older binary */
    }
    return host;
}

/* Most ids are never used, and their pages never written. */
struct engine_peer *engine_peer_of(struct engine *engine, raft_node_id node)
{
    struct engine_peer *peer = &engine->peers[node];
    if (peer->engine == NULL) {
        peer->engine = engine;
        peer->id = node;
        buf_init(&peer->frame, 2u * ENGINE_FRAME_MAX);
        buf_init(&peer->gated, 2u * ENGINE_FRAME_MAX);
        list_init(&peer->fetches);
    }
    return peer;
}

enum err engine_open(const struct engine_cfg *cfg, const struct engine_env *env,
                     const struct engine_start *start, struct engine **ret_engine,
                     struct err_note *note)
{
    CHECK(cfg->self > 0 && cfg->self < NODE_IDS);
    struct engine *engine = mem_alloc_sparse(sizeof(*engine));
    engine->cfg = *cfg;
    engine->env = *env;
    engine->wal = start->wal;
    engine->claims = start->claims;
    engine->now = start->now;
    engine->cluster_ms = start->cluster_ms;
    engine->level = LEVEL_FIRST;
    engine->start_seq = wal_durable_sequence(start->wal);
    cfg_defaults(&engine->cfg);
    buf_init(&engine->message, 2u * ENGINE_FRAME_MAX);
    engine->raft = new_host(&engine->cfg);
    engine->bootstrap_at = CLK_NEVER;
    list_init(&engine->busy);
    list_init(&engine->proposing);
    heap_init(&engine->timers);
    enum err err = engine_groups_start(engine, start, note);
    if (err != ERR_OK) {
        engine_close(engine);
        return err;
    }
    *ret_engine = engine;
    return ERR_OK;
}

void engine_close(struct engine *engine)
{
    if (engine == NULL) {
        return;
    }
    engine_groups_done(engine);
    for (uint32_t i = 0; i < NODE_IDS; i++) {
        struct engine_peer *peer = &engine->peers[i];
        if (peer->engine == NULL) {
            continue;
        }
        engine_send_drop(peer);
        buf_done(&peer->frame);
        buf_done(&peer->gated);
        mem_free(peer->read_buffer);
        mem_free(peer->read_entries);
    }
    mem_free(engine->scratch);
    buf_done(&engine->message);
    raft_host_free(engine->raft);
    mem_free(engine);
}

void engine_fail(struct engine *engine, enum err why, const char *text)
{
    if (!engine->failed) {
        engine->failed = true;
        engine->env.fatal(engine->env.self, why, text);
    }
}

void engine_feed(struct engine *engine, const struct raft_input *input)
{
    struct raft_fed fed = {0};
    enum err err = raft_feed(engine->raft, engine->now, input, &fed);
    CHECK(err == ERR_OK);
}

/* ---- peers ----------------------------------------------------------------------------------- */

/* Tells two starts with the same boot count apart. */
static uint64_t boot_id_of(const struct engine *engine)
{
    return hash_u64(engine->cfg.seed ^ hash_u64(engine->cfg.storage_id)) | 1;
}

void engine_hello_get(const struct engine *engine, raft_node_id to, struct engine_hello *ret_hello)
{
    struct raft_view view;
    enum err err = raft_view(engine->raft, 1, &view);
    CHECK(err == ERR_OK);
    *ret_hello = (struct engine_hello){
        .node = engine->cfg.self,
        .cluster_id = engine->cfg.cluster_id,
        .storage_id = engine->cfg.storage_id,
        .boot_count = engine->cfg.boot_count,
        .durable_seq = engine_trust_claim(engine, to, wal_durable_sequence(engine->wal)),
        .start_seq = engine_trust_claim(engine, to, engine->start_seq),
        .boot_id = boot_id_of(engine),
        .fresh = view.last == 0 && !view.repairing,
        .level = engine->cfg.program_level,
        .lowest_level = engine->cfg.lowest_level,
    };
}

void engine_remember(struct engine *engine, raft_node_id node, uint64_t storage_id,
                     uint64_t boot_count, uint64_t durable_seq)
{
    CHECK(node > 0 && node < NODE_IDS);
    struct engine_peer *peer = &engine->peers[node];
    if (peer->storage_id != storage_id) {
        peer->storage_id = storage_id;
        peer->boot_count = 0;
        peer->durable_seq = 0;
        peer->boot_id = 0;
    }
    if (boot_count > peer->boot_count) {
        peer->boot_count = boot_count;
        peer->boot_id = 0;
    }
    if (durable_seq > peer->durable_seq) {
        peer->durable_seq = durable_seq;
    }
}

bool engine_remembered(const struct engine *engine, raft_node_id node,
                       struct engine_hello *ret_hello)
{
    CHECK(node > 0 && node < NODE_IDS);
    const struct engine_peer *peer = &engine->peers[node];
    ret_hello->storage_id = peer->storage_id;
    ret_hello->boot_count = peer->boot_count;
    ret_hello->durable_seq = peer->durable_seq;
    return peer->storage_id != 0;
}

bool engine_trusts(const struct engine *engine, raft_node_id node)
{
    CHECK(node > 0 && node < NODE_IDS);
    return engine->peers[node].up && engine->peers[node].trusted;
}

uint32_t engine_reluctance(const struct engine *engine, raft_node_id node)
{
    return raft_reluctance(engine->raft, node);
}

static void see_peer(struct engine *engine, raft_node_id node)
{
    for (uint32_t i = 0; i < engine->peers_seen_count; i++) {
        if (engine->peers_seen[i] == node) {
            return;
        }
    }
    engine->peers_seen[engine->peers_seen_count++] = node;
}

enum err engine_peer_up(struct engine *engine, clk_ns now, const struct engine_hello *hello,
                        bool *ret_trusted, struct err_note *note)
{
    engine->now = now;
    if (hello->node == 0 || hello->node >= NODE_IDS || hello->node == engine->cfg.self) {
        return err_note_set(note, ERR_BAD_INPUT, "node id %u is this node's own or out of range",
                            hello->node);
    }
    if (engine_is_other_cluster(engine, hello->cluster_id)) {
        return err_note_set(note, ERR_MISMATCH,
                            "node %u belongs to cluster %016llx, this node to %016llx; clusters "
                            "cannot merge, so stop the wrong one",
                            hello->node, (unsigned long long)hello->cluster_id,
                            (unsigned long long)engine->cfg.cluster_id);
    }
    if (hello->level < engine->level) {
        return err_note_set(note, ERR_MISMATCH,
                            "the cluster is at feature version %u, but node %u supports only up to "
                            "%u: upgrade that node",
                            engine->level, hello->node, hello->level);
    }
    struct engine_peer *peer = engine_peer_of(engine, hello->node);
    bool trusted = !engine_trust_lost(peer, hello, note);
    struct raft_input up = {.kind = RAFT_IN_PEER_UP,
                            .node = hello->node,
                            .storage_id = hello->storage_id,
                            .trusted = trusted};
    enum err err = raft_feed(engine->raft, now, &up, NULL);
    if (err != ERR_OK) {
        CHECK(err == ERR_FULL);
        return err_note_set(note, err,
                            "node %u: the limit of %d members and connected nodes is reached",
                            hello->node, RAFT_PEERS_MAX);
    }
    engine_send_drop(peer);
    peer->hello = *hello;
    peer->told = false;
    peer->up = true;
    peer->trusted = trusted;
    peer->fresh = hello->fresh;
    peer->cluster_id = hello->cluster_id;
    see_peer(engine, hello->node);
    if (trusted) {
        engine_remember(engine, hello->node, hello->storage_id, hello->boot_count,
                        hello->durable_seq);
        peer->boot_id = hello->boot_id;
    }
    peer->tell_at = now;
    LIST_FOREACH (link, &engine->proposing) {
        struct engine_group *group = CONTAINER_OF(link, struct engine_group, proposing);
        if (group->stream.target == hello->node) {
            group->stream.to_send = group->stream.first;
            engine_group_touch(engine, group);
        }
    }
    *ret_trusted = trusted;
    return ERR_OK;
}

void engine_peer_down(struct engine *engine, clk_ns now, raft_node_id node)
{
    engine->now = now;
    CHECK(node > 0 && node < NODE_IDS);
    struct engine_peer *peer = &engine->peers[node];
    if (!peer->up) {
        return;
    }
    peer->up = false;
    peer->told = false;
    engine_send_drop(peer);
    engine_feed(engine, &(struct raft_input){.kind = RAFT_IN_PEER_DOWN, .node = node});
}

/* ---- requests and progress ------------------------------------------------------------------- */

enum err engine_read(struct engine *engine, clk_ns now, raft_group_id group, uint64_t tag)
{
    engine->now = now;
    const struct engine_group *g = engine_group_of(engine, group);
    if (g != NULL && engine_reads_are_full(g)) {
        return ERR_FULL;
    }
    struct raft_input input = {.kind = RAFT_IN_READ, .group = group, .tag = tag};
    return raft_feed(engine->raft, now, &input, NULL);
}

enum err engine_change_members(struct engine *engine, clk_ns now, raft_group_id group,
                               const struct raft_config *target, raft_index expected)
{
    engine->now = now;
    struct raft_input input = {
        .kind = RAFT_IN_CONFIG, .group = group, .config = target, .index = expected};
    return raft_feed(engine->raft, now, &input, NULL);
}

enum err engine_transfer(struct engine *engine, clk_ns now, raft_group_id group, raft_node_id to)
{
    engine->now = now;
    struct raft_input input = {.kind = RAFT_IN_TRANSFER, .group = group, .node = to};
    return raft_feed(engine->raft, now, &input, NULL);
}

void engine_retire(struct engine *engine, clk_ns now)
{
    engine->now = now;
    enum err err = raft_feed(engine->raft, now, &(struct raft_input){.kind = RAFT_IN_RETIRE}, NULL);
    CHECK(err == ERR_OK);
}

void engine_set_overloaded(struct engine *engine, bool is_overloaded)
{
    raft_set_overloaded(engine->raft, is_overloaded);
}

static void take_file(struct engine *engine, struct engine_group *g,
                      const struct raft_snapshot_meta *meta)
{
    if (meta->index <= g->snapshot_index) {
        return;
    }
    if (wal_compact(engine->wal, engine->now, g->id, meta) != ERR_OK) {
        return; /* the WAL is busy or failed: the next snapshot will do */
    }
    engine_keep_after(engine, g, meta);
}

void engine_applied(struct engine *engine, clk_ns now, raft_group_id group, raft_index index)
{
    engine->now = now;
    struct engine_group *g = engine_group_of(engine, group);
    if (g == NULL) {
        bool closing = engine_closing_applied(engine, group, index);
        CHECK(closing);
        return;
    }
    if (index <= g->applied) {
        return;
    }
    g->applied = index;
    if (g->handed < index) {
        g->handed = index; /* by a snapshot */
    }
    if (g->installing > 0 && index >= g->installing) {
        g->installing = 0;
        g->replaced = true;
        engine_fifo_release(&g->cache.payloads, g->cache.first - 1);
    }
    engine_feed(engine,
                &(struct raft_input){.kind = RAFT_IN_APPLIED, .group = group, .index = index});
    engine_group_touch(engine, g);
    if (index <= g->cache.last) {
        engine_cache_evict(&g->cache, index, engine->cfg.cache_bytes_max);
    }
    if (g->written != NULL && g->written->index <= index) {
        struct raft_snapshot_meta *written = g->written;
        g->written = NULL;
        take_file(engine, g, written);
        mem_free(written);
    }
}

void engine_snapshot_sent(struct engine *engine, clk_ns now, raft_group_id group, raft_node_id to,
                          bool ok)
{
    engine->now = now;
    if (engine_group_of(engine, group) != NULL) {
        engine_feed(engine, &(struct raft_input){
                                .kind = RAFT_IN_SNAP_SENT, .group = group, .node = to, .ok = ok});
    }
}

bool engine_snapshot_write(struct engine *engine, raft_group_id group)
{
    struct engine_group *g = engine_group_of(engine, group);
    if (g != NULL && !g->snapshot_running) {
        g->snapshot_running = true;
        engine->env.snapshot_write(engine->env.self, group);
    }
    return g != NULL;
}

void engine_snapshot_written(struct engine *engine, clk_ns now, raft_group_id group,
                             const struct raft_snapshot_meta *meta)
{
    engine->now = now;
    struct engine_group *g = engine_group_of(engine, group);
    if (g == NULL) {
        bool closing = engine_closing_written(engine, group);
        CHECK(closing);
        return;
    }
    g->snapshot_running = false;
    engine_group_touch(engine, g);
    if (meta == NULL) {
        return;
    }
    if (meta->index <= g->applied) {
        take_file(engine, g, meta);
        return;
    }
    /* The file has what another thread has just applied, and will say in a moment. */
    mem_free(g->written);
    g->written = mem_alloc(sizeof(*g->written));
    *g->written = *meta;
}

raft_index engine_snapshot_floor(const struct engine *engine, raft_group_id group)
{
    return wal_snapshot_durable(engine->wal, group);
}

enum err engine_snapshot_meta(const struct engine *engine, raft_group_id group, raft_index applied,
                              struct raft_snapshot_meta *ret_meta)
{
    return raft_meta_at(engine->raft, group, applied, ret_meta);
}

/* ---- the turn -------------------------------------------------------------------------------- */

void engine_turn(struct engine *engine, clk_ns now, clk_ms cluster_ms)
{
    CHECK(!engine->in_turn);
    engine->now = now;
    engine->cluster_ms = cluster_ms;
    if (engine->failed) {
        return;
    }
    engine_level_turn(engine);
    engine->in_turn = true;
    wal_wake(engine->wal, now);
    if (engine->durable_news) {
        engine->durable_news = false;
        engine_feed(engine,
                    &(struct raft_input){.kind = RAFT_IN_DURABLE, .wal_seq = engine->durable});
    }
    if (raft_deadline(engine->raft) <= now) {
        engine_feed(engine, &(struct raft_input){.kind = RAFT_IN_WAKE});
    }
    engine_boot_turn(engine);
    engine_busy_wake(engine);
    LIST_FOREACH (link, &engine->busy) {
        struct engine_group *group = CONTAINER_OF(link, struct engine_group, busy);
        engine_arrival_turn(engine, group);
        engine_stream_turn(engine, group);
    }
    engine_effects_run(engine);
    engine_trust_turn(engine);
    LIST_FOREACH (link, &engine->busy) {
        struct engine_group *group = CONTAINER_OF(link, struct engine_group, busy);
        engine_reads_applied(engine, group);
        engine_digest_turn(engine, group);
    }
    wal_flush(engine->wal);
    engine_send_frames(engine);
    engine_busy_end(engine);
    engine_closing_turn(engine);
    engine->in_turn = false;
}

clk_ns engine_deadline(const struct engine *engine)
{
    if (engine->failed) {
        return CLK_NEVER; /* turns do nothing any more */
    }
    clk_ns earliest = raft_deadline(engine->raft);
    clk_ns wal_at = wal_deadline(engine->wal);
    if (wal_at < earliest) {
        earliest = wal_at;
    }
    clk_ns group_at = engine->closing_news ? engine->now : engine_busy_deadline(engine);
    if (group_at < earliest) {
        earliest = group_at;
    }
    if (engine->bootstrap_at < earliest) {
        earliest = engine->bootstrap_at;
    }
    clk_ns send_at = engine_send_deadline(engine);
    if (send_at < earliest) {
        earliest = send_at;
    }
    clk_ns tell_at = engine_trust_deadline(engine);
    return tell_at < earliest ? tell_at : earliest;
}

void engine_wal_durable(struct engine *engine, uint64_t wal_seq)
{
    CHECK(wal_seq >= engine->durable);
    engine->durable = wal_seq;
    engine->durable_news = true;
}

void engine_wal_failed(struct engine *engine, enum err why, const struct err_note *note)
{
    engine_fail(engine, why, note->text);
}

/* ---- inspection ------------------------------------------------------------------------------ */

enum err engine_view(const struct engine *engine, raft_group_id group, struct raft_view *ret_view)
{
    return raft_view(engine->raft, group, ret_view);
}

bool engine_accepts(const struct engine *engine, raft_group_id group)
{
    struct raft_view view;
    if (raft_view(engine->raft, group, &view) != ERR_OK) {
        return false;
    }
    return view.role == RAFT_LEADER && view.leads_safely &&
           raft_term_at(engine->raft, group, view.applied) == view.term;
}

struct raft_host *engine_raft(struct engine *engine)
{
    return engine->raft;
}

uint64_t engine_cluster_id(const struct engine *engine)
{
    return engine->cfg.cluster_id;
}

void engine_check(const struct engine *engine)
{
    raft_check(engine->raft);
    GROUPS_FOREACH (group, engine) {
        struct raft_view view;
        enum err err = raft_view(engine->raft, group->id, &view);
        CHECK(err == ERR_OK);
        CHECK(group->cache.last == view.last);
        CHECK(group->cache.first <= group->applied + 1 || group->cache.first == view.first);
        CHECK(group->applied <= group->handed);
        CHECK(group->stream.first <= group->stream.next);
        /* Invariant 3. */
        uint64_t unapplied = engine_cache_bytes_after(&group->cache, group->applied);
        CHECK(group->cache.bytes - unapplied <= engine->cfg.cache_bytes_max);
        CHECK(group->stream.bytes <= engine->cfg.pending_bytes_max);
    }
}
