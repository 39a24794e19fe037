/* Profiles: which faults a run may have, and what its seed draws. See sim.h.
 *
 * A seed does not use all that its profile allows: each kind is left out in some runs, and rates
 * differ from run to run ("swarm testing", Groce et al., 2012), because faults hide each other. */
#include "sim.h"

#include <string.h>

struct profile {
    const char *name;
    clk_ns every[SIM_FAULTS]; /* mean time between two, before the seed changes it */
    uint32_t wild_percent;    /* of the runs have a wild network */
    bool early;
    bool narrow;            /* most runs have few appends under way */
    bool single;            /* runs with one node, too */
    bool lease;             /* lease reads in all runs, and clocks far apart */
    uint32_t churn_percent; /* of the runs have members that come and go */
    bool growth;
    bool checked;           /* with scrubber and digests */
    clk_ns restore_every;   /* mean time between two that a node begins; 0: never */
    uint32_t moves_percent; /* of the runs without churn have groups that come, move and go */
    bool sessions;          /* of ZooKeeper's and Consul's clients */
    bool votes;             /* are lost by disks (sim_votes.c) */
    bool levels;            /* programs of two levels (sim_level.c) */
    bool streams;           /* in the data groups (sim_stream.c) */
};

static const struct profile profiles[] = {
    {.name = "calm", .single = true},
    {.name = "network",
     .every = {[SIM_CUT] = CLK_MS(700),
               [SIM_LAG] = CLK_MS(700),
               [SIM_RESET] = CLK_MS(250),
               [SIM_PAUSE] = CLK_MS(1200)},
     .churn_percent = 25,
     .wild_percent = 40},
    {.name = "crash",
     .every = {[SIM_CRASH] = CLK_MS(400),
               [SIM_DOOM] = CLK_MS(400),
               [SIM_STOP] = CLK_MS(1500),
               [SIM_RESET] = CLK_MS(1500),
               [SIM_CUT] = CLK_MS(900)},
     .churn_percent = 25,
     .wild_percent = 20,
     .single = true},
    {.name = "leaders",
     .every = {[SIM_DOOM] = CLK_MS(80),
               [SIM_CUT] = CLK_MS(1200),
               [SIM_TRANSFER] = CLK_MS(400),
               [SIM_RUSH] = CLK_MS(900),
               [SIM_CRASH] = CLK_MS(1200)},
     .churn_percent = 25,
     .wild_percent = 20,
     .narrow = true},
    {.name = "disk",
     .every = {[SIM_SLOW] = CLK_MS(900),
               [SIM_STALL] = CLK_MS(1500),
               [SIM_IO_ERROR] = CLK_MS(1500),
               [SIM_FULL] = CLK_MS(1500),
               [SIM_FLIP] = CLK_MS(2000),
               [SIM_MISDIRECTED] = CLK_MS(2000),
               [SIM_STALE_BLOCK] = CLK_MS(2000),
               [SIM_SHORT] = CLK_MS(3000),
               [SIM_LOST] = CLK_MS(3000),
               [SIM_UNREADABLE] = CLK_MS(2000),
               [SIM_NO_FILE] = CLK_MS(2000),
               [SIM_CRASH] = CLK_MS(1500)},
     .wild_percent = 10},
    {.name = "identity",
     .every = {[SIM_WIPE] = CLK_MS(3000),
               [SIM_ROLLBACK] = CLK_MS(1500),
               [SIM_CRASH] = CLK_MS(1200),
               [SIM_CUT] = CLK_MS(1500)},
     .churn_percent = 25,
     .wild_percent = 10},
    {.name = "lease",
     .every = {[SIM_ORPHAN] = CLK_MS(250),
               [SIM_LAG] = CLK_MS(1200),
               [SIM_RESET] = CLK_MS(500),
               [SIM_PAUSE] = CLK_MS(1200),
               [SIM_TRANSFER] = CLK_MS(1200),
               [SIM_CRASH] = CLK_MS(900),
               [SIM_STALL] = CLK_MS(2500)},
     .wild_percent = 30,
     .lease = true},
    {.name = "birth",
     .every = {[SIM_CRASH] = CLK_MS(150), [SIM_CUT] = CLK_MS(300), [SIM_RESET] = CLK_MS(150)},
     .wild_percent = 30,
     .early = true,
     .single = true},
    {.name = "everything",
     .every = {[SIM_CUT] = CLK_MS(900),          [SIM_LAG] = CLK_MS(2500),
               [SIM_RESET] = CLK_MS(600),        [SIM_CRASH] = CLK_MS(900),
               [SIM_DOOM] = CLK_MS(900),         [SIM_STOP] = CLK_MS(2500),
               [SIM_TRANSFER] = CLK_MS(700),     [SIM_PAUSE] = CLK_MS(1500),
               [SIM_SLOW] = CLK_MS(1500),        [SIM_STALL] = CLK_MS(2500),
               [SIM_CLOCK] = CLK_MS(1000),       [SIM_IO_ERROR] = CLK_MS(2500),
               [SIM_FULL] = CLK_MS(2500),        [SIM_FLIP] = CLK_MS(6000),
               [SIM_MISDIRECTED] = CLK_MS(6000), [SIM_STALE_BLOCK] = CLK_MS(6000),
               [SIM_SHORT] = CLK_MS(8000),       [SIM_LOST] = CLK_MS(8000),
               [SIM_UNREADABLE] = CLK_MS(6000),  [SIM_NO_FILE] = CLK_MS(6000),
               [SIM_WIPE] = CLK_MS(6000),        [SIM_ROLLBACK] = CLK_MS(4000),
               [SIM_RUSH] = CLK_MS(1500)},
     .churn_percent = 40,
     .moves_percent = 30,
     .wild_percent = 30},
    {.name = "groups",
     .every = {[SIM_CUT] = CLK_MS(1200),
               [SIM_LAG] = CLK_MS(2500),
               [SIM_RESET] = CLK_MS(900),
               [SIM_CRASH] = CLK_MS(900),
               [SIM_DOOM] = CLK_MS(900),
               [SIM_STOP] = CLK_MS(2500),
               [SIM_TRANSFER] = CLK_MS(1500),
               [SIM_PAUSE] = CLK_MS(2500),
               [SIM_STALL] = CLK_MS(3500),
               [SIM_IO_ERROR] = CLK_MS(3500),
               [SIM_FLIP] = CLK_MS(2500),
               [SIM_WIPE] = CLK_MS(4000),
               [SIM_ROLLBACK] = CLK_MS(4000)},
     .wild_percent = 20,
     .moves_percent = 100},
    {.name = "rot",
     .every = {[SIM_ROT] = CLK_MS(500),
               [SIM_WARP] = CLK_MS(700),
               [SIM_CUT] = CLK_MS(1500),
               [SIM_STOP] = CLK_MS(2500),
               [SIM_CRASH] = CLK_MS(1500)},
     .wild_percent = 10,
     .checked = true},
    {.name = "restore",
     .every = {[SIM_CUT] = CLK_MS(900),
               [SIM_RESET] = CLK_MS(600),
               [SIM_CRASH] = CLK_MS(500),
               [SIM_DOOM] = CLK_MS(900),
               [SIM_STOP] = CLK_MS(1500),
               [SIM_TRANSFER] = CLK_MS(700),
               [SIM_PAUSE] = CLK_MS(1500)},
     .wild_percent = 20,
     .single = true,
     .checked = true,
     .restore_every = CLK_MS(600)},
    {.name = "churn",
     .every = {[SIM_CUT] = CLK_MS(1200),
               [SIM_LAG] = CLK_MS(2500),
               [SIM_RESET] = CLK_MS(900),
               [SIM_CRASH] = CLK_MS(900),
               [SIM_DOOM] = CLK_MS(900),
               [SIM_STOP] = CLK_MS(2500),
               [SIM_TRANSFER] = CLK_MS(700),
               [SIM_PAUSE] = CLK_MS(2500),
               [SIM_STALL] = CLK_MS(3500),
               [SIM_WIPE] = CLK_MS(1500),
               [SIM_ROLLBACK] = CLK_MS(4000)},
     .wild_percent = 20,
     .single = true,
     .churn_percent = 100},
    {.name = "growth", .churn_percent = 100, .growth = true},
    {.name = "levels",
     .every = {[SIM_CUT] = CLK_MS(1500),
               [SIM_LAG] = CLK_MS(2500),
               [SIM_RESET] = CLK_MS(400),
               [SIM_CRASH] = CLK_MS(1500),
               [SIM_DOOM] = CLK_MS(1500),
               [SIM_TRANSFER] = CLK_MS(400),
               [SIM_PAUSE] = CLK_MS(1500)},
     .wild_percent = 20,
     .levels = true},
    {.name = "sessions",
     .every = {[SIM_CUT] = CLK_MS(2500),
               [SIM_LAG] = CLK_MS(5000),
               [SIM_RESET] = CLK_MS(1500),
               [SIM_CRASH] = CLK_MS(1500),
               [SIM_DOOM] = CLK_MS(2500),
               [SIM_STOP] = CLK_MS(4000),
               [SIM_TRANSFER] = CLK_MS(2500),
               [SIM_PAUSE] = CLK_MS(2500)},
     .wild_percent = 20,
     .single = true,
     .sessions = true},
    {.name = "votes",
     .every = {[SIM_RESET] = CLK_MS(2500),
               [SIM_CRASH] = CLK_MS(5000),
               [SIM_TRANSFER] = CLK_MS(5000),
               [SIM_PAUSE] = CLK_MS(5000),
               [SIM_STALL] = CLK_MS(5000)},
     .wild_percent = 10,
     .votes = true},
    {.name = "streams",
     .every = {[SIM_CUT] = CLK_MS(1200),
               [SIM_RESET] = CLK_MS(1200),
               [SIM_CRASH] = CLK_MS(900),
               [SIM_DOOM] = CLK_MS(1500),
               [SIM_STOP] = CLK_MS(2500),
               [SIM_TRANSFER] = CLK_MS(1200),
               [SIM_PAUSE] = CLK_MS(2500),
               [SIM_FULL] = CLK_MS(5000),
               [SIM_FLIP] = CLK_MS(4000),
               [SIM_WIPE] = CLK_MS(6000),
               [SIM_ROLLBACK] = CLK_MS(4000),
               [SIM_BLOCKS_FAIL] = CLK_MS(1200),
               [SIM_BLOCKS_ROT] = CLK_MS(300)},
     .wild_percent = 10,
     .single = true,
     .moves_percent = 40,
     .streams = true},
};

size_t sim_profile_count(void)
{
    return sizeof(profiles) / sizeof(profiles[0]);
}

size_t sim_profile_by_seed(uint64_t seed)
{
    /* The last six take longer, or are about what lies on Raft, not about Raft. */
    enum {
        SLOW = 6,
        TURNS = 25,
        RARE_TURNS = 50,
        VOTES_TURN = 25,
        SESSIONS_TURN = 49,
        LEVELS_TURN = 13,
        /* Disks become nearly full only with odd seeds, so streams need seeds of both kinds. */
        EVEN_STREAMS_TURN = 38,
        ODD_STREAMS_TURN = 89
    };

    size_t often = sim_profile_count() - SLOW;
    uint64_t turn = seed % TURNS;
    if (seed % RARE_TURNS == VOTES_TURN) {
        return sim_profile_count() - 2;
    }
    if (seed % RARE_TURNS == SESSIONS_TURN) {
        return sim_profile_count() - 3;
    }
    if (seed % RARE_TURNS == LEVELS_TURN) {
        return sim_profile_count() - 4;
    }
    uint64_t streams_turn = seed % (2 * (uint64_t)RARE_TURNS);
    if (streams_turn == EVEN_STREAMS_TURN || streams_turn == ODD_STREAMS_TURN) {
        return sim_profile_count() - 1;
    }
    return turn % 12 == 0 && turn > 0 ? often + turn / 12 - 1 : seed % often;
}

const char *sim_profile_name(size_t profile)
{
    CHECK(profile < sim_profile_count());
    return profiles[profile].name;
}

static bool percent(struct rnd *rnd, uint32_t chance)
{
    return rnd_below(rnd, 100) < chance;
}

static void draw_network(struct sim_params *params, const struct profile *profile, struct rnd *rnd)
{
    static const clk_ns highest[] = {CLK_US(300), CLK_MS(2), CLK_MS(8), CLK_MS(25)};
    params->wild = percent(rnd, profile->wild_percent);
    params->delay_low = CLK_US(20);
    params->delay_high = highest[rnd_below(rnd, 4)];
    params->drop_ppm =
        params->wild ? (uint32_t)rnd_below(rnd, percent(rnd, 30) ? 400000 : 80000) : 0;
    params->double_ppm = params->wild ? (uint32_t)rnd_below(rnd, 80000) : 0;
    params->reorder_ppm = params->wild ? (uint32_t)rnd_below(rnd, 200000) : 0;
    params->snapshot_loss_ppm = percent(rnd, 50) ? 0 : 300000;
}

static void draw_disk(struct sim_params *params, const struct profile *profile, struct rnd *rnd)
{
    static const clk_ns highest[] = {CLK_US(200), CLK_MS(1), CLK_MS(4), CLK_MS(12)};
    static const uint32_t segments[] = {16384, 32768, 65536};
    params->disk_low = CLK_US(50);
    params->disk_high = highest[rnd_below(rnd, 4)];
    params->apply_high = percent(rnd, 50) ? CLK_US(100) : CLK_MS(10);
    params->transfer_high = CLK_MS(120);
    params->segment_bytes = segments[rnd_below(rnd, 3)];
    params->wal_pending_bytes = percent(rnd, 70) ? 1024 * 1024 : 4096;
    bool narrow = params->relay || percent(rnd, profile->narrow ? 70 : 40);
    params->inflight_msgs = narrow ? (uint32_t)rnd_range(rnd, 1, 6) : 0;
    /* Often so few that an append has one command: an old leader's entries spread one by one. */
    params->inflight_bytes = narrow ? (uint32_t)rnd_range(rnd, 1, percent(rnd, 60) ? 40 : 1000) : 0;
    params->cache_bytes = percent(rnd, 50) ? 1024 : 64 * 1024;
    params->unapplied_bytes = percent(rnd, 80) ? 1024 * 1024 : 4096;
    params->snapshot_log_bytes = percent(rnd, 30) ? 1024 * 1024 : rnd_range(rnd, 2048, 16384);
}

/* A relay is Figure 8 of the paper with any length: leaders that reached nobody follow each
 * other. */
static void draw_dooms(struct sim_params *params, const struct profile *profile, struct rnd *rnd)
{
    params->relay = percent(rnd, profile->narrow ? 60 : 10);
    uint32_t moment = (uint32_t)rnd_range(rnd, SIM_NO_MOMENT + 1, SIM_MOMENTS - 1);
    params->moments = params->relay ? 1u << SIM_ELECTED | 1u << SIM_HEIR
                                    : 1u << moment | (uint32_t)rnd_below(rnd, 1u << SIM_MOMENTS);
}

static void draw_reluctance(struct sim_params *params, struct rnd *rnd)
{
    bool all_alike = percent(rnd, 60);
    for (uint32_t id = 1; id <= SIM_NODES_MAX; id++) {
        params->reluctance[id] = all_alike ? 0 : (uint32_t)rnd_below(rnd, 3) * 50;
    }
}

/* Two clocks are 10 % apart at most, as the nodes are told. */
static void draw_clocks(struct sim_params *params, const struct profile *profile, struct rnd *rnd)
{
    enum {
        DRIFT_PERCENT = 10,
        PPM_MAX = 47000, /* 1.047 / 0.953 is less than 1.1 */
    };

    bool apart = percent(rnd, profile->lease ? 80 : 40);
    bool extremes = percent(rnd, 50);
    bool lease = profile->lease || percent(rnd, 20);
    bool mixed = percent(rnd, 50); /* some nodes take and give no leases */
    for (uint32_t id = 1; id <= SIM_NODES_MAX; id++) {
        int32_t ppm = (int32_t)rnd_below(rnd, 2 * PPM_MAX + 1) - PPM_MAX;
        ppm = extremes ? (ppm < 0 ? -PPM_MAX : PPM_MAX) : ppm;
        params->clock_ppm[id] = apart ? ppm : 0;
        bool takes = lease && !(mixed && percent(rnd, 30));
        params->lease_drift_percent[id] = takes ? DRIFT_PERCENT : 0;
    }
}

/* From a copy of the generator, as in draw_churn. Groups rest while clients are busy with
 * others. */
static void draw_quiet(struct sim_params *params, struct rnd rnd)
{
    (void)rnd_u64(&rnd);
    if (percent(&rnd, 60)) {
        params->quiet_after = percent(&rnd, 70) ? CLK_MS(1) : CLK_MS(300);
        params->turn = percent(&rnd, 80) ? CLK_MS(200) << rnd_below(&rnd, 3) : 0;
    }
}

/* From a copy of the generator: what a seed without churn draws stays what it was. */
static void draw_churn(struct sim_params *params, const struct profile *profile, struct rnd rnd)
{
    params->nodes = params->founders;
    if (!percent(&rnd, profile->churn_percent)) {
        return;
    }
    params->churn = true;
    params->nodes = SIM_NODES_MAX;
    params->growth = profile->growth;
    params->churn_every = CLK_MS(150) << rnd_below(&rnd, 3);
    params->clients = 1;
    if (profile->growth) {
        params->founders = 1;
        params->nodes = 5;
        params->chaos = CLK_S(8);
        params->inflight_msgs = 0; /* as in the program: how fast one catches up is measured */
        params->inflight_bytes = 0;
        params->cache_bytes = 1024 * 1024;
        params->unapplied_bytes = 1024 * 1024;
        params->wal_pending_bytes = 1024 * 1024;
        /* Who is brought up by a file needs what was written meanwhile. */
        params->files_late = true;
        params->transfer_high = CLK_S(1);
        params->snapshot_loss_ppm = 0;
        params->snapshot_log_bytes = 1024;
    } else if (percent(&rnd, 20)) {
        params->founders = 1;
    }
}

/* The first group is the only one that is there from the beginning. Likewise from a copy. */
static void draw_moves(struct sim_params *params, const struct profile *profile, struct rnd rnd)
{
    if (params->churn || !percent(&rnd, profile->moves_percent)) {
        return;
    }
    params->moves = true;
    params->moves_every = CLK_MS(100) << rnd_below(&rnd, 4);
    params->founders = percent(&rnd, 75) ? 5 : 3;
    params->nodes = params->founders;
    params->clients = 1;
    params->groups = 1;
    params->chaos = CLK_S(6);
    /* A group may go while its state machine is far behind. */
    params->apply_high = percent(&rnd, 40) ? CLK_MS(400) : params->apply_high;
}

/* They are about seconds, and about one group. Likewise from a copy. */
static void draw_sessions(struct sim_params *params, struct rnd rnd)
{
    params->restore_every = percent(&rnd, 25) ? CLK_S(5) : 0; /* it ends them all */
    params->sessions = SIM_ZK_MAX;
    params->groups = 1;
    params->clients = 1;
    params->chaos = CLK_S(15);
    params->think = CLK_MS(500);
    params->quiet_after = 0;
    params->inflight_msgs = 0; /* there are about 50 commands a second */
    params->inflight_bytes = 0;
}

/* Whoever is asked late for its vote must not have a longer log by then, so little is written.
 * Likewise from a copy. */
static void draw_votes(struct sim_params *params, struct rnd rnd)
{
    params->every[SIM_SPLIT] = CLK_MS(100);
    params->founders = 5;
    params->nodes = 5;
    params->groups = 1;
    params->clients = 1;
    params->chaos = CLK_S(20);
    params->think = CLK_S(4) << rnd_below(&rnd, 3);
    params->quiet_after = 0;
}

void sim_params_draw(struct sim_params *params, size_t profile_index, struct rnd *rnd)
{
    CHECK(profile_index < sim_profile_count());
    const struct profile *profile = &profiles[profile_index];
    params->founders = percent(rnd, 75) ? 3 : 5;
    if (profile->single && percent(rnd, 12)) {
        params->founders = 1;
    }
    params->groups = 3;
    params->clients = params->founders == 5 ? 1 : 2;
    params->keys = (uint32_t)rnd_range(rnd, 1, 4);
    params->chaos = profile->early ? CLK_S(3) : CLK_S(4);
    params->think = CLK_MS(20) << rnd_below(rnd, profile->lease ? 2 : 4);
    params->early = profile->early;
    draw_dooms(params, profile, rnd);
    draw_network(params, profile, rnd);
    draw_disk(params, profile, rnd);
    draw_reluctance(params, rnd);
    draw_clocks(params, profile, rnd);
    for (size_t i = 0; i < SIM_FAULTS; i++) {
        bool in_the_way = params->relay && i == SIM_CUT; /* its end would end the relay's */
        if (profile->every[i] > 0 && percent(rnd, 80) && !in_the_way) {
            params->every[i] = profile->every[i] * rnd_range(rnd, 50, 200) / 100;
        }
    }
    draw_quiet(params, *rnd);
    draw_churn(params, profile, *rnd);
    draw_moves(params, profile, *rnd);
    params->restore_every = profile->restore_every;
    params->levels = profile->levels;
    if (profile->streams) {
        params->streams = true;
        params->restore_every = percent(rnd, 50) ? CLK_S(1) << rnd_below(rnd, 4) : 0;
        params->clients = 1;
        params->inflight_msgs = params->inflight_bytes =
            0; /* there are hundreds of entries a second */
    }
    if (profile->sessions) {
        draw_sessions(params, *rnd);
    }
    if (profile->votes) {
        draw_votes(params, *rnd);
    }
    if (profile->checked) {
        params->mark_every = (uint32_t)rnd_range(rnd, 4, 16);
        params->scrub_rate = percent(rnd, 70) ? 2 * 1024 * 1024 : 0;
        params->state_checked = percent(rnd, 50);
        params->wild = false; /* an answer that is lost is found by the next mark only */
    }
}
