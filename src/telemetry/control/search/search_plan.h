/* The read plan of a search: decides which units (log segments and parts) to read, on which node,
 * and in which order. This code uses neither threads nor lanes.
 *
 * Each member (a "holder") lists the units that it has for the time range. A unit is read on the
 * node where it originated, provided that this node still has all its own log lines. Otherwise, or
 * if that read fails, every copy of the unit is read, because no copy is known to be the longest.
 *
 *   list = storage id u64 | is whole u8 | { unit }
 *   unit = origin u64 | number u64 | oldest i64 | newest i64 | is sealed u8 | size u64 */
#ifndef SEARCH_SEARCH_PLAN_H
#define SEARCH_SEARCH_PLAN_H

#include "search/search_response.h"

enum {
    READ_PLAN_HOLDERS_MAX = RAFT_MEMBERS_MAX + 1,
    READ_PLAN_STEPS_MAX = 200000,
    /* A step may start only within this many steps of the first unfinished step. A search that has
     * to end early thus has the newest lines of all nodes. */
    READ_PLAN_WINDOW = 64
};

enum read_step_state {
    READ_STEP_FALLBACK, /* a copy that is read only if reading the unit on its origin node fails */
    READ_STEP_DUE,
    READ_STEP_STARTED,
    READ_STEP_DONE
};

struct log_file_read_step {
    struct logstore_file_info unit;
    int64_t rank; /* sort key, the same for all copies of a unit; the highest rank is read first */
    enum read_step_state state;
    uint8_t holder;
    /* true if the holder is the unit's origin node and still has all its own log lines */
    bool is_origin;
    bool is_read;    /* true if the unit was read without errors */
    bool is_corrupt; /* set by the caller if the file is corrupt, unreadable or missing */
};

/* The ordered list of file reads (steps) of a search. A zeroed struct is an empty plan. */
struct read_plan {
    struct log_file_read_step *steps;
    size_t count;
    size_t first; /* index of the first unfinished step; equals `count` when all steps are done */
    /* bit mask of the holders (nodes) that are no longer queried; set by the caller */
    uint64_t lost;
};

void search_encode_log_file_info(const struct logstore_file_info *unit, struct writer *to);
struct logstore_file_info search_decode_log_file_info(struct reader *from);
/* Encodes a node's list of units. Writes at most READ_PLAN_STEPS_MAX + 1 units, which is enough for
 * the receiver to detect that there are too many. */
void search_encode_log_file_list(uint64_t storage_id, bool is_whole,
                                 const struct logstore_file_info *units, size_t count,
                                 struct writer *to);

/* Adds a step for each unit in the encoded `list` of node `holder`. Returns ERR_MISMATCH if the
 * list is malformed, and ERR_TOO_LARGE if the plan would exceed READ_PLAN_STEPS_MAX. */
ERR_CHECKED enum err read_plan_add_node_file_list(struct read_plan *plan, uint8_t holder,
                                                  struct bytes list);
/* Sorts the steps into reading order. Call after the last read_plan_add_node_file_list, and again
 * to start over. */
void read_plan_sort(struct read_plan *plan, const struct prepared_query *query);
/* Returns whether the time range of the step's unit overlaps `times`. */
bool read_step_overlaps_time_range(const struct log_file_read_step *step,
                                   struct search_time_range times);
/* Marks as taken, and returns, the next due step whose holder (node) has no bit set in `busy`.
 * Returns NULL if no step can start now. */
struct log_file_read_step *read_plan_start_next(struct read_plan *plan,
                                                struct search_time_range times, uint64_t busy);
/* Returns the parameters that merger_add_response needs to merge the response of a taken step. */
struct file_search_result_to_merge
read_plan_build_merge_input(const struct read_plan *plan, const struct log_file_read_step *step);
/* Marks a step as done. If the read was not successful (`succeeded` is false), the other copies of
 * the unit become due. */
void read_plan_finish_step(struct read_plan *plan, struct log_file_read_step *step, bool succeeded);
/* Returns a corrupt file that no copy that was read replaces, or NULL. */
const struct logstore_file_info *read_plan_find_lost_file(const struct read_plan *plan);
void read_plan_done(struct read_plan *plan);

#endif
