/* Derives cluster time and wall time from the clock samples of all nodes. */
#include "clocks/clocks.h"

#include "check/check.h"

#include <string.h>

#define US_PER_MS         INT64_C(1000)
#define SECOND_US         INT64_C(1000000)
#define STEP_THRESHOLD_US (CLOCKS_STEP_THRESHOLD_MS * US_PER_MS)

enum {
    SLEW_PART = 500 /* cluster time runs at most 0.2 % fast or slow */
};

/* The bases (clock value minus local uptime) of one clock on several nodes, in ascending order. */
struct sorted_node_clock_offsets {
    size_t count;
    int64_t at[CLOCKS_NODES];
};

static int64_t abs_difference(int64_t a, int64_t b)
{
    return a > b ? a - b : b - a;
}

/* Inserts a sample in sorted order. A sample within its measurement error of this node's own clock
 * counts as equal to that clock. Synchronized clocks therefore give exactly the machine's time,
 * without network jitter. */
static void insert_sorted_clock_offset(struct sorted_node_clock_offsets *bases, int64_t base,
                                       int64_t error_us, int64_t own)
{
    base = abs_difference(base, own) <= error_us ? own : base;
    size_t place = bases->count++;
    for (; place > 0 && bases->at[place - 1] > base; place--) {
        bases->at[place] = bases->at[place - 1];
    }
    bases->at[place] = base;
}

static size_t count_voters(const struct cluster_clock_sync *clocks)
{
    size_t count = 0;
    for (uint32_t id = 0; id < CLOCKS_NODES; id++) {
        count += clocks->nodes[id].is_voter ? 1 : 0;
    }
    return count;
}

static bool has_peer_without_clock_sync(const struct cluster_clock_sync *clocks)
{
    for (uint32_t id = 0; id < CLOCKS_NODES; id++) {
        if (clocks->nodes[id].is_silent) {
            return true;
        }
    }
    return false;
}

static void sample_own_clocks(struct cluster_clock_sync *clocks,
                              struct clocks_uptime_and_wall_time now)
{
    struct clocks_peer *self = &clocks->nodes[clocks->self];
    self->has_sample = true;
    self->is_confirmed = clocks->is_confirmed;
    self->cluster_base = clocks->cluster_base;
    self->floor_base = clocks->estimate_floor_base;
    self->wall_base = now.wall_us - now.uptime_us;
}

/* ---- cluster time ---------------------------------------------------------------------------- */

/* Moves the unconfirmed estimate of cluster time. Wall time moves with it, which preserves the
 * saved difference between the two. */
static void move_unconfirmed_time_estimate(struct cluster_clock_sync *clocks, int64_t base)
{
    clocks->wall_base += base - clocks->cluster_base;
    clocks->cluster_base = base;
}

static void follow_own_wall_clock(struct cluster_clock_sync *clocks,
                                  struct clocks_uptime_and_wall_time now)
{
    const int64_t base = now.wall_us - now.uptime_us + clocks->estimate_shift_us;
    move_unconfirmed_time_estimate(
        clocks, base > clocks->estimate_floor_base ? base : clocks->estimate_floor_base);
}

static void collect_confirmed_clock_offsets(const struct cluster_clock_sync *clocks,
                                            struct sorted_node_clock_offsets *ret_bases)
{
    ret_bases->count = 0;
    for (uint32_t id = 0; id < CLOCKS_NODES; id++) {
        const struct clocks_peer *node = &clocks->nodes[id];
        if (node->has_sample && node->is_confirmed) {
            insert_sorted_clock_offset(ret_bases, node->cluster_base, node->error_us,
                                       clocks->cluster_base);
        }
    }
}

/* Confirms cluster time when no node has kept it. The result is the latest time that a quorum of
 * voters has reached, so a minority of wrong clocks can make the downtime seem shorter, but never
 * longer. The result is not earlier than the time that any voter has saved. */
static void confirm_time_from_voter_quorum(struct cluster_clock_sync *clocks,
                                           struct clocks_uptime_and_wall_time now)
{
    const size_t voters = count_voters(clocks);
    const size_t quorum = voters / 2 + 1;
    struct sorted_node_clock_offsets estimates = {0};
    int64_t floor = INT64_MIN;
    for (uint32_t id = 0; id < CLOCKS_NODES; id++) {
        const struct clocks_peer *node = &clocks->nodes[id];
        if (node->has_sample && node->is_voter) {
            insert_sorted_clock_offset(&estimates, node->cluster_base, node->error_us,
                                       clocks->cluster_base);
            floor = node->floor_base > floor ? node->floor_base : floor;
        }
    }
    if (!clocks->nodes[clocks->self].is_voter || estimates.count < quorum) {
        clocks->quorum_since_us = 0;
        return;
    }
    const int64_t reached = estimates.at[estimates.count - quorum];
    const bool agree = estimates.at[quorum - 1] - reached <= STEP_THRESHOLD_US;
    if (clocks->quorum_since_us == 0 || has_peer_without_clock_sync(clocks)) {
        clocks->quorum_since_us = now.uptime_us;
    }
    if (agree || estimates.count == voters ||
        now.uptime_us - clocks->quorum_since_us >= CLOCKS_QUORUM_WAIT_MS * US_PER_MS) {
        move_unconfirmed_time_estimate(clocks,
                                       floor - reached > STEP_THRESHOLD_US ? floor : reached);
        clocks->is_confirmed = true;
    }
}

static void confirm_cluster_time(struct cluster_clock_sync *clocks,
                                 struct clocks_uptime_and_wall_time now)
{
    struct sorted_node_clock_offsets confirmed;
    collect_confirmed_clock_offsets(clocks, &confirmed);
    if (confirmed.count == 0) {
        confirm_time_from_voter_quorum(clocks, now);
        return;
    }
    move_unconfirmed_time_estimate(clocks, confirmed.at[(confirmed.count - 1) / 2]);
    clocks->is_confirmed = true;
}

/* Steps cluster time to `base`. A forward step reduces each group's lead by the same amount,
 * because the group only seemed that far ahead while this node was behind. */
static void step_cluster_time(struct cluster_clock_sync *clocks, int64_t base)
{
    const int64_t forward_ms = (base - clocks->cluster_base) / US_PER_MS;
    for (size_t i = clocks->lead_count; forward_ms > 0 && i-- > 0;) {
        const struct clocks_raft_group_time_ahead lead = clocks->leads[i];
        const int64_t left_ms = (int64_t)lead.lead_ms - forward_ms;
        clocks_set_group_time_ahead(clocks, lead.group,
                                    left_ms > CLOCKS_STEP_THRESHOLD_MS ? (clk_ms)left_ms : 0);
    }
    clocks->cluster_base = base;
}

static void slew_cluster_time(struct cluster_clock_sync *clocks, int64_t goal, int64_t elapsed_us)
{
    const int64_t most = elapsed_us / SLEW_PART;
    const int64_t wanted = goal - clocks->cluster_base;
    clocks->cluster_base += wanted > most ? most : wanted < -most ? -most : wanted;
}

/* Keeps cluster time close to the median of the confirmed nodes. This is needed because uptime
 * clocks drift, and stop while a virtual machine is paused. */
static void sync_to_median_time(struct cluster_clock_sync *clocks, int64_t elapsed_us)
{
    struct sorted_node_clock_offsets confirmed;
    collect_confirmed_clock_offsets(clocks, &confirmed);
    const int64_t median = confirmed.at[(confirmed.count - 1) / 2];
    size_t near = 0;
    for (size_t i = 0; i < confirmed.count; i++) {
        near += abs_difference(confirmed.at[i], median) <= STEP_THRESHOLD_US ? 1 : 0;
    }
    if (abs_difference(median, clocks->cluster_base) > STEP_THRESHOLD_US) {
        if (2 * near > confirmed.count) {
            step_cluster_time(clocks, median);
        }
        return;
    }
    slew_cluster_time(
        clocks,
        abs_difference(clocks->wall_base, median) <= STEP_THRESHOLD_US ? clocks->wall_base : median,
        elapsed_us);
}

/* ---- wall time ------------------------------------------------------------------------------- */

static void update_wall_time_from_voter_median(struct cluster_clock_sync *clocks)
{
    const int64_t own = clocks->nodes[clocks->self].wall_base;
    struct sorted_node_clock_offsets walls = {0};
    for (uint32_t id = 0; id < CLOCKS_NODES; id++) {
        const struct clocks_peer *node = &clocks->nodes[id];
        if (node->has_sample && node->is_voter) {
            insert_sorted_clock_offset(&walls, node->wall_base, node->error_us, own);
        }
    }
    if (2 * walls.count > count_voters(clocks)) {
        /* With two middle values, choose the clock nearer to the previous wall time, because that
         * clock has not stepped. */
        const int64_t low = walls.at[(walls.count - 1) / 2];
        const int64_t high = walls.at[walls.count / 2];
        const bool is_low =
            abs_difference(low, clocks->wall_base) <= abs_difference(high, clocks->wall_base);
        clocks->wall_base = is_low ? low : high;
    } else if (has_peer_without_clock_sync(clocks) && !clocks->is_confirmed) {
        clocks->wall_base = own;
    }
}

static void update_wall_offset(struct cluster_clock_sync *clocks)
{
    const int64_t offset_us = clocks->wall_base - clocks->cluster_base;
    if (abs_difference(offset_us, 0) <= STEP_THRESHOLD_US) {
        clocks->offset_ms = 0;
    } else if (abs_difference(offset_us, clocks->offset_ms * US_PER_MS) > SECOND_US) {
        const int64_t half = offset_us > 0 ? SECOND_US / 2 : -SECOND_US / 2;
        clocks->offset_ms = (offset_us + half) / SECOND_US * (SECOND_US / US_PER_MS);
    }
}

/* ---- interface ------------------------------------------------------------------------------- */

void clocks_init(struct cluster_clock_sync *clocks, uint32_t self, uint64_t boot_id,
                 struct clocks_uptime_and_wall_time now)
{
    CHECK(self > 0 && self < CLOCKS_NODES);
    memset(clocks, 0, sizeof(*clocks));
    clocks->self = self;
    clocks->boot_id = boot_id;
    clocks->cluster_base = clocks->wall_base = now.wall_us - now.uptime_us;
    clocks->estimate_floor_base = -now.uptime_us;
    clocks->updated_us = now.uptime_us;
    sample_own_clocks(clocks, now);
}

void clocks_set_initial_wall_offset(struct cluster_clock_sync *clocks, int64_t offset_ms)
{
    CHECK(!clocks->is_confirmed);
    clocks->estimate_shift_us = -offset_ms * US_PER_MS;
    clocks->cluster_base = clocks->wall_base + clocks->estimate_shift_us;
    clocks->offset_ms = offset_ms;
}

void clocks_update(struct cluster_clock_sync *clocks, struct clocks_uptime_and_wall_time now)
{
    const bool was_confirmed = clocks->is_confirmed;
    if (!was_confirmed) {
        follow_own_wall_clock(clocks, now);
    }
    sample_own_clocks(clocks, now);
    if (!was_confirmed) {
        confirm_cluster_time(clocks, now);
    }
    update_wall_time_from_voter_median(clocks);
    if (was_confirmed) {
        sync_to_median_time(clocks, now.uptime_us - clocks->updated_us);
    }
    update_wall_offset(clocks);
    clocks->updated_us = now.uptime_us;
}

void clocks_forget_peer(struct cluster_clock_sync *clocks, uint32_t node)
{
    CHECK(node < CLOCKS_NODES && node != clocks->self);
    clocks->nodes[node] = (struct clocks_peer){.is_voter = clocks->nodes[node].is_voter};
}

static bool is_peer_synchronized(const struct cluster_clock_sync *clocks,
                                 const struct clocks_peer *node)
{
    const int64_t most_us = CLOCKS_SKEW_MS * US_PER_MS / 2;
    return node->has_sample && node->is_confirmed &&
           abs_difference(node->cluster_base, clocks->cluster_base) < most_us &&
           abs_difference(node->wall_base, clocks->wall_base) < most_us;
}

/* An old sample stays valid unless this machine's uptime has stopped. The voters' samples reveal
 * that, so non-voters can wait while a quorum of voters, without this node, agrees with it. */
bool clocks_need_sample(const struct cluster_clock_sync *clocks, uint32_t node)
{
    CHECK(node < CLOCKS_NODES);
    if (clocks->nodes[node].is_voter || !clocks->is_confirmed ||
        !is_peer_synchronized(clocks, &clocks->nodes[node])) {
        return true;
    }
    size_t agreeing = 0;
    for (uint32_t id = 0; id < CLOCKS_NODES; id++) {
        const struct clocks_peer *other = &clocks->nodes[id];
        agreeing +=
            other->is_voter && id != clocks->self && is_peer_synchronized(clocks, other) ? 1 : 0;
    }
    return 2 * agreeing <= count_voters(clocks);
}

bool clocks_are_usable(const struct cluster_clock_sync *clocks)
{
    return clocks->is_confirmed || has_peer_without_clock_sync(clocks);
}

clk_ms clocks_cluster_ms(const struct cluster_clock_sync *clocks, int64_t uptime_us)
{
    const int64_t time_ms = (uptime_us + clocks->cluster_base) / US_PER_MS;
    return time_ms > 0 ? (clk_ms)time_ms : 1;
}

bool clocks_skew_ms(const struct cluster_clock_sync *clocks, uint32_t node, int64_t *ret_skew_ms)
{
    CHECK(node < CLOCKS_NODES);
    const struct clocks_peer *peer = &clocks->nodes[node];
    if (!peer->has_sample) {
        return false;
    }
    const int64_t skew_us = peer->wall_base - clocks->wall_base;
    *ret_skew_ms = abs_difference(skew_us, 0) <= peer->error_us ? 0 : skew_us / US_PER_MS;
    return true;
}

/* ---- groups that are ahead ------------------------------------------------------------------- */

static size_t find_group_time_ahead_index(const struct cluster_clock_sync *clocks, uint32_t group)
{
    size_t at = 0;
    while (at < clocks->lead_count && clocks->leads[at].group != group) {
        at++;
    }
    return at;
}

clk_ms clocks_group_time_ahead_ms(const struct cluster_clock_sync *clocks, uint32_t group)
{
    const size_t at = find_group_time_ahead_index(clocks, group);
    return at < clocks->lead_count ? clocks->leads[at].lead_ms : 0;
}

clk_ms clocks_next_group_time_ahead_ms(const struct cluster_clock_sync *clocks, uint32_t group,
                                       int64_t ahead_ms)
{
    const clk_ms lead_ms = clocks_group_time_ahead_ms(clocks, group);
    const bool grows =
        clocks->is_confirmed && ahead_ms > (int64_t)lead_ms + CLOCKS_STEP_THRESHOLD_MS;
    return grows ? (clk_ms)ahead_ms : lead_ms;
}

void clocks_set_group_time_ahead(struct cluster_clock_sync *clocks, uint32_t group, clk_ms lead_ms)
{
    const size_t at = find_group_time_ahead_index(clocks, group);
    if (lead_ms == 0 && at < clocks->lead_count) {
        clocks->leads[at] = clocks->leads[--clocks->lead_count];
    } else if (lead_ms > 0 && at < CLOCKS_LEADS_MAX) {
        clocks->leads[at] = (struct clocks_raft_group_time_ahead){group, lead_ms};
        clocks->lead_count += at == clocks->lead_count ? 1 : 0;
    }
}
