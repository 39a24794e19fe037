/* Maintains the two clocks that the nodes of a cluster agree on, whatever each machine's own clock
 * shows (ADR 0058).
 *
 * This module is pure. cluster_clock.c and the simulator read the machine's clocks, carry the
 * messages and store the file.
 *
 *   cluster time  Measures durations and timestamps log entries. It starts at the wall clock and
 *                 then advances with the machine's uptime, so wall clock steps do not move it.
 *   wall time     The date: the median of the voters' wall clocks.
 *
 * After a reboot a node can only estimate cluster time, from how far its wall clock has moved. The
 * estimate is confirmed by a peer that has kept the time, or else by a quorum of voters. Nothing
 * may be timestamped or deleted based on an estimate (clocks_are_usable).
 *
 * Each clock is stored as a base: its value minus this machine's uptime, in microseconds. A base
 * stays constant while the clock runs normally, so an old sample of a peer's clock remains valid.
 *
 * A group's log can have timestamps later than cluster time, because an older version followed a
 * wrong clock. Such a group has a "lead": its time is cluster time plus the lead, and so still runs
 * at the right speed. */
#ifndef CLOCKS_CLOCKS_H
#define CLOCKS_CLOCKS_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "err/err.h"

#include <stdbool.h>
#include <stddef.h>

struct table_txn;

enum {
    CLOCKS_NODES = 256, /* node ids are below this */
    CLOCKS_LEADS_MAX = 4096,
    CLOCKS_MESSAGE_BYTES = 34,
    CLOCKS_FILE_BYTES_MAX = 64 + 12 * CLOCKS_LEADS_MAX,
    CLOCKS_TICK_MS = 500, /* how often to poll the peers and call clocks_update */
    /* a non-voter whose clocks agree is polled once in this many ticks */
    CLOCKS_SLOW_POLL_TICKS = 10,
    CLOCKS_FAST_POLL_MS = 50, /* the polling interval while the clocks are not usable */
    CLOCKS_SKEW_MS = 1000,    /* a wall clock this far from the majority's is reported */
    /* a smaller clock difference is corrected gradually, never by a step */
    CLOCKS_STEP_THRESHOLD_MS = 2000,
    CLOCKS_QUORUM_WAIT_MS = 3000 /* how long a quorum that disagrees waits for the other voters */
};

/* The clocks of one machine at one moment. */
struct clocks_uptime_and_wall_time {
    int64_t uptime_us; /* includes time spent suspended, and continues across process restarts */
    int64_t wall_us;   /* since 1970 */
};

struct clocks_peer {
    bool is_voter;
    bool is_silent; /* the peer is connected, but its version does not exchange clocks */
    bool has_sample;
    bool is_confirmed;
    int64_t cluster_base;
    /* the cluster time that the peer had saved: a lower bound on the true time */
    int64_t floor_base;
    int64_t wall_base; /* the wall clock of the peer's machine, minus this machine's uptime */
    int64_t error_us;  /* measurement error of cluster_base and wall_base */
};

struct clocks_raft_group_time_ahead {
    uint32_t group;
    clk_ms lead_ms;
};

/* Callers read the fields, and set is_voter and is_silent in `nodes`. */
struct cluster_clock_sync {
    uint32_t self;
    uint64_t boot_id; /* differs after each reboot of the machine; 0: unknown */
    bool is_confirmed;
    int64_t cluster_base;
    int64_t wall_base;
    /* Wall time minus cluster time in whole seconds, and 0 unless a majority's clocks have stepped.
     * It converts stored times to dates, so it does not follow small differences. */
    int64_t offset_ms;
    struct clocks_peer nodes[CLOCKS_NODES]; /* by id, this node included */

    size_t lead_count;
    struct clocks_raft_group_time_ahead leads[CLOCKS_LEADS_MAX];

    /* Until cluster time is confirmed, its estimate is the machine's wall clock plus this shift,
     * but no earlier than the floor. */
    int64_t estimate_shift_us;
    int64_t estimate_floor_base;
    int64_t quorum_since_us; /* uptime at which a quorum began to disagree; 0 if none disagrees */
    int64_t updated_us;
};

/* Initializes cluster time and wall time from the machine's wall clock. */
void clocks_init(struct cluster_clock_sync *clocks, uint32_t self, uint64_t boot_id,
                 struct clocks_uptime_and_wall_time now);
/* For a node without a saved file: cluster time is estimated as the wall clock minus the offset. */
void clocks_set_initial_wall_offset(struct cluster_clock_sync *clocks, int64_t offset_ms);
/* Combines the machine's clocks with the peers' newest samples. */
void clocks_update(struct cluster_clock_sync *clocks, struct clocks_uptime_and_wall_time now);
/* Forgets the samples of a peer whose connection has ended. */
void clocks_forget_peer(struct cluster_clock_sync *clocks, uint32_t node);

/* True if `node` must be polled at every tick, and not only once in CLOCKS_SLOW_POLL_TICKS. */
bool clocks_need_sample(const struct cluster_clock_sync *clocks, uint32_t node);

/* True if log entries may be timestamped: either cluster time is confirmed, or peers of an older
 * version are connected, which cannot confirm it and also rely on their own clocks. */
bool clocks_are_usable(const struct cluster_clock_sync *clocks);
clk_ms clocks_cluster_ms(const struct cluster_clock_sync *clocks, int64_t uptime_us);
/* Computes how far a node's wall clock is ahead of the cluster's wall time. Returns false if there
 * is no sample from that node. */
bool clocks_skew_ms(const struct cluster_clock_sync *clocks, uint32_t node, int64_t *ret_skew_ms);

/* ---- groups that are ahead ------------------------------------------------------------------- */

clk_ms clocks_group_time_ahead_ms(const struct cluster_clock_sync *clocks, uint32_t group);
/* Returns the lead (offset from cluster time) that a group needs if its log has an entry ahead_ms
 * later than cluster time. The result is never below the group's current lead. */
clk_ms clocks_next_group_time_ahead_ms(const struct cluster_clock_sync *clocks, uint32_t group,
                                       int64_t ahead_ms);
/* Sets how far the group's time is ahead of cluster time. 0 removes the lead. */
void clocks_set_group_time_ahead(struct cluster_clock_sync *clocks, uint32_t group, clk_ms lead_ms);

/* ---- messages and the file (clocks_codec.c) -------------------------------------------------- */

void clocks_encode_request(struct clocks_uptime_and_wall_time now,
                           uint8_t dest[CLOCKS_MESSAGE_BYTES]);
/* Handles a clock message from a peer. For a request, *ret_responds is true and the caller must
 * send `response` back. Returns ERR_BAD_INPUT if the message is malformed. */
ERR_CHECKED enum err clocks_handle_message(struct cluster_clock_sync *clocks,
                                           struct clocks_uptime_and_wall_time now, uint32_t from,
                                           struct bytes message,
                                           uint8_t response[CLOCKS_MESSAGE_BYTES],
                                           bool *ret_responds);

/* Encodes the clocks for the file `clock`. The clocks must be confirmed. ERR_FULL if the buffer is
 * full. */
ERR_CHECKED enum err clocks_encode_state_file(const struct cluster_clock_sync *clocks,
                                              struct clocks_uptime_and_wall_time now,
                                              struct buf *to);
/* Restores the clocks from a saved file. Call it directly after clocks_init. On ERR_CORRUPT nothing
 * was changed. */
ERR_CHECKED enum err clocks_restore_from_state_file(struct cluster_clock_sync *clocks,
                                                    struct clocks_uptime_and_wall_time now,
                                                    struct bytes file);

/* ---- the offset in the replicated state (clocks_offset.c) ------------------------------------ */

/* Encodes the body of the SETTING_CMD_PUT that stores the clock offset. ERR_FULL if the buffer is
 * full. */
ERR_CHECKED enum err clocks_offset_encode(int64_t offset_ms, struct buf *to);
/* Reads the stored clock offset into the int64_t at ret_offset_ms; 0 if none is recorded. Errors:
 * ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err clocks_offset_read(void *ret_offset_ms, struct table_txn *txn);

#endif
