/* Network coordinates: points whose distances estimate the round-trip times between machines.
 *
 * Cluster members compute their coordinates from measurements (coordinate_controller.h); these are
 * never written to the Raft log. A coordinate that a client sets for a node, as Consul's external
 * service monitor does, is stored as a row.
 *
 * Sources: Dabek, Cox, Kaashoek, Morris, "Vivaldi", SIGCOMM 2004, with heights (section 5.4); the
 * adjustment of Lee et al., "On suitability of Euclidean embedding", 2010; gravity from Ledlie,
 * Gardner, Seltzer, "Network coordinates in the wild", 2007. The constants are the same as
 * Consul's, because Consul clients compute with them.
 *
 * Rows of TABLE_COORDINATES: node u32 be -> write time in ms, u64 | the coordinate */
#ifndef COORDINATE_COORDINATE_H
#define COORDINATE_COORDINATE_H

#include "apply/apply.h"
#include "rnd/rnd.h"

enum {
    COORDINATE_DIMENSIONS = 8,
    COORDINATE_BYTES = 8 * (COORDINATE_DIMENSIONS + 3),
    COORDINATE_WINDOW = 20 /* number of samples from which the adjustment is computed */
};

/* A Vivaldi network coordinate. Distances are in seconds. */
struct coordinate {
    double at[COORDINATE_DIMENSIONS];
    double error; /* estimated relative error */
    double adjustment;
    double height;
};

/* The initial coordinate of a node that has made no measurements. */
extern const struct coordinate COORDINATE_ORIGIN;

/* True if every component is a number (not NaN) whose magnitude is less than one day. */
bool coordinate_is_valid(const struct coordinate *c);
double coordinate_distance_s(const struct coordinate *a, const struct coordinate *b);
void coordinate_write(struct writer *w, const struct coordinate *c);
/* Decodes a coordinate. Returns false if the input is too short or fails coordinate_is_valid. */
bool coordinate_read(struct reader *r, struct coordinate *ret_coordinate);

/* A machine's own coordinate with its recent samples. Initialize it to zero, with `now` set to
 * COORDINATE_ORIGIN. */
struct coordinate_estimator {
    struct coordinate now;
    double residuals_s[COORDINATE_WINDOW];
    uint32_t samples;
};

/* Updates `own` with one measured round trip to the node at `other`, which must satisfy
 * coordinate_is_valid. */
void coordinate_add_rtt_sample(struct coordinate_estimator *own, const struct coordinate *other,
                               double trip_s, struct rnd *rnd);

/* ---- coordinates written by clients ---------------------------------------------------------- */

enum {
    COORDINATE_CMD_PUT = 0x1701 /* requires feature level 2 */
};

/* Encodes a command that sets a node's coordinate. Returns ERR_FULL if the buffer is full. Apply
 * can reject the command with ERR_BAD_INPUT or ERR_NOT_FOUND (no such node). */
ERR_CHECKED enum err coordinate_put_encode(uint32_t node, const struct coordinate *c,
                                           struct buf *to);
/* Encodes the command that recreates a row during a restore. Writes nothing for a cluster member's
 * row. Returns ERR_CORRUPT, or ERR_FULL if the buffer is full. */
ERR_CHECKED enum err coordinate_restore_encode(struct bytes key, struct bytes row, struct buf *to);
ERR_CHECKED enum err coordinate_apply(struct apply *a, uint16_t kind, struct bytes body);
/* Reads a node's stored coordinate and the time it was written. Can return ERR_NOT_FOUND,
 * ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err coordinate_get(struct table_txn *txn, uint32_t node,
                                    struct coordinate *ret_coordinate, clk_ms *ret_written_ms);

#endif
