/* Engine: the birth of a cluster, that is of its group 1; the others are founded by one node each
 * (engine_groups.c).
 *
 * The initial voters start with empty directories, each with a storage id of its own. The
 * one with the lowest id waits until all of them are connected and fresh, makes the first
 * configuration with everybody's storage id, writes it at index 1 and sends it
 * around (BOOTSTRAP). Who has it passes it on, as long as nothing is committed, to pinned peers
 * that do not: so a crash in the middle heals. A node takes it only with an empty log and only when
 * it names the node's own disk: a wiped directory, whose new storage id no configuration names, can
 * never vote itself back in.
 *
 * With tolerates_absence, the first configuration may leave out one initial voter, which the leader
 * adds later like any new member (ADR 0093).
 *
 * BOOTSTRAP:  cluster id u64 | encoded configuration (the rest) */
#include "check/check.h"
#include "engine/engine_priv.h"
#include "map/map.h"

#include <string.h>

enum {
    MESSAGE_HEADER = 5
};

#define BOOTSTRAP_EVERY CLK_MS(100)
#define ABSENCE_GRACE   CLK_S(1) /* how long a bootstrap waits for an absent initial voter */

/* ---- birth ----------------------------------------------------------------------------------- */

bool engine_is_other_cluster(const struct engine *engine, uint64_t cluster_id)
{
    return cluster_id != 0 && engine->cfg.cluster_id != 0 && cluster_id != engine->cfg.cluster_id;
}

void engine_boot_adopt(struct engine *engine, uint64_t cluster_id)
{
    if (engine->cfg.cluster_id != 0 || cluster_id == 0) {
        return;
    }
    enum err err = engine->env.adopt_cluster(engine->env.self, cluster_id);
    if (err != ERR_OK) {
        engine_fail(engine, err, "the cluster's identity could not be made durable");
        return;
    }
    engine->cfg.cluster_id = cluster_id;
    /* A peer of another cluster has accepted this node's hello only because it named no cluster. */
    for (uint32_t i = 0; i < engine->peers_seen_count; i++) {
        if (engine_is_other_cluster(engine, engine->peers[engine->peers_seen[i]].cluster_id)) {
            engine_peer_down(engine, engine->now, engine->peers_seen[i]);
        }
    }
}

static bool is_fresh(const struct engine *engine, struct raft_view *view)
{
    enum err err = raft_view(engine->raft, 1, view);
    CHECK(err == ERR_OK);
    return view->last == 0 && !view->repairing;
}

static bool is_initial_voter(const struct engine *engine, raft_node_id node)
{
    for (uint32_t i = 0; i < engine->cfg.voter_count; i++) {
        if (engine->cfg.voters[i] == node) {
            return true;
        }
    }
    return false;
}

/* Follows from the disks alone, so that a bootstrap that is tried again has the same result. */
static uint64_t cluster_id_of(const struct raft_config *config)
{
    uint64_t id = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        id = hash_u64(id ^ hash_u64(config->members[i].storage_id));
    }
    return id == 0 ? 1 : id;
}

/* True if this node has the lowest id of the connected initial voters, all of them are empty, and
 * enough of them are connected. `ret_config` then lists these voters. */
static bool may_bootstrap(const struct engine *engine, struct raft_config *ret_config)
{
    const struct engine_cfg *cfg = &engine->cfg;
    if (!is_initial_voter(engine, cfg->self)) {
        return false;
    }
    *ret_config = (struct raft_config){.count = 0};
    for (uint32_t i = 0; i < cfg->voter_count; i++) {
        const struct engine_peer *peer = &engine->peers[cfg->voters[i]];
        bool self = cfg->voters[i] == cfg->self;
        if (!self && !peer->up) {
            continue;
        }
        if (cfg->voters[i] < cfg->self || (!self && !peer->fresh)) {
            return false;
        }
        ret_config->members[ret_config->count++] =
            (struct raft_member){.node = cfg->voters[i],
                                 .role = RAFT_VOTER,
                                 .storage_id = self ? cfg->storage_id : peer->storage_id};
    }
    /* A quorum of the new configuration must be a majority of all initial voters. Each disk adopts
     * one cluster only, so at most one such configuration can ever elect a leader. */
    return ret_config->count == cfg->voter_count ||
           (cfg->tolerates_absence && ret_config->count / 2 >= cfg->voter_count / 2);
}

/* An attempt that was cut short left this very id, and nothing else may have been there before. */
static bool ids_allow(const struct engine *engine, const struct raft_config *config)
{
    uint64_t id = cluster_id_of(config);
    if (engine->cfg.cluster_id != 0 && engine->cfg.cluster_id != id) {
        return false;
    }
    for (uint32_t i = 0; i < config->count; i++) {
        uint64_t theirs = engine->peers[config->members[i].node].cluster_id;
        if (theirs != 0 && theirs != id) {
            return false;
        }
    }
    return true;
}

static void send_config(struct engine *engine, raft_node_id to, const struct raft_config *config)
{
    buf_clear(&engine->message);
    struct writer w = writer_of(&engine->message);
    write_u8(&w, FRAME_BOOTSTRAP);
    write_u32(&w, 0);
    write_u64(&w, engine->cfg.cluster_id);
    enum err err = raft_config_encode(config, &engine->message);
    CHECK(err == ERR_OK && w.err == ERR_OK);
    put_u32(engine->message.data + 1, (uint32_t)(engine->message.len - MESSAGE_HEADER));
    engine_send_now(engine, to, buf_bytes(&engine->message));
}

/* To peers that are pinned in the configuration and had nothing when they connected. True: some. */
static bool pass_on(struct engine *engine, const struct raft_config *config)
{
    bool any = false;
    for (uint32_t i = 0; i < config->count; i++) {
        const struct engine_peer *peer = &engine->peers[config->members[i].node];
        if (peer->up && peer->fresh && peer->storage_id == config->members[i].storage_id) {
            send_config(engine, peer->id, config);
            any = true;
        }
    }
    return any;
}

void engine_boot_turn(struct engine *engine)
{
    struct raft_view view;
    struct raft_config config;
    if (engine->is_born) {
        return;
    }
    if (is_fresh(engine, &view)) {
        if (!may_bootstrap(engine, &config) || !ids_allow(engine, &config)) {
            engine->bootstrap_at = CLK_NEVER;
            return;
        }
        if (engine->bootstrap_at == CLK_NEVER) {
            engine->bootstrap_at = engine->now + ABSENCE_GRACE;
        }
        if (config.count < engine->cfg.voter_count && engine->now < engine->bootstrap_at) {
            return;
        }
        engine_boot_adopt(engine, cluster_id_of(&config));
        buf_clear(&engine->message);
        enum err err = raft_config_encode(&config, &engine->message);
        CHECK(err == ERR_OK);
        engine_group_begin(engine, engine_group_of(engine, 1), buf_bytes(&engine->message));
        engine->bootstrap_at = engine->now;
    }
    if (view.commit > 0) {
        engine->is_born = true;
        engine->bootstrap_at = CLK_NEVER;
        return;
    }
    if (engine->bootstrap_at == CLK_NEVER || engine->now >= engine->bootstrap_at) {
        /* Only the founding entry: a later configuration, taken for it by a fresh disk, would be
         * another entry at index 1 than everybody else's. */
        bool founding = !is_fresh(engine, &view) && view.config_index == 1;
        struct raft_config current = founding ? view.config : (struct raft_config){0};
        (void)pass_on(engine, &current);
        engine->bootstrap_at = engine->now + BOOTSTRAP_EVERY;
    }
}

enum err engine_boot_receive(struct engine *engine, struct reader *in)
{
    uint64_t cluster_id = read_u64(in);
    struct bytes encoded = read_raw(in, reader_left(in));
    struct raft_config config;
    if (!reader_ok(in) || cluster_id == 0 || raft_config_decode(encoded, &config) != ERR_OK) {
        return ERR_BAD_INPUT;
    }
    struct raft_view view;
    bool same = engine->cfg.cluster_id == 0 || engine->cfg.cluster_id == cluster_id;
    if (!is_fresh(engine, &view) || !same) {
        return ERR_OK;
    }
    for (uint32_t i = 0; i < config.count; i++) {
        if (config.members[i].node == engine->cfg.self &&
            config.members[i].storage_id == engine->cfg.storage_id) {
            engine_boot_adopt(engine, cluster_id);
            engine_group_begin(engine, engine_group_of(engine, 1), encoded);
        }
    }
    return ERR_OK;
}
