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
    AGENDA_HOLDERS_MAX = RAFT_MEMBERS_MAX + 1,
    AGENDA_STEPS_MAX = 200000,
    /* A step may start only within this many steps of the first unfinished step. A search that has
     * to end early thus has the newest lines of all nodes. */
    AGENDA_WINDOW = 64
};

enum agenda_state {
    AGENDA_SPARE, /* a copy that is read only if reading the unit on its origin node fails */
    AGENDA_DUE,
    AGENDA_TAKEN,
    AGENDA_DONE
};

struct agenda_step {
    struct logstore_unit_info unit;
    int64_t rank; /* sort key, the same for all copies of a unit; the highest rank is read first */
    enum agenda_state state;
    uint8_t holder;
    /* true if the holder is the unit's origin node and still has all its own log lines */
    bool is_origin;
    bool is_read; /* true if the unit was read without errors */
};

/* The ordered list of file reads (steps) of a search. A zeroed struct is an empty plan. */
struct agenda {
    struct agenda_step *steps;
    size_t count;
    size_t first; /* index of the first unfinished step; equals `count` when all steps are done */
    /* bit mask of the holders (nodes) that are no longer queried; set by the caller */
    uint64_t lost;
};

void agenda_write_unit(const struct logstore_unit_info *unit, struct writer *to);
struct logstore_unit_info agenda_read_unit(struct reader *from);
/* Encodes a node's list of units. Writes at most AGENDA_STEPS_MAX + 1 units, which is enough for
 * the receiver to detect that there are too many. */
void agenda_write_list(uint64_t storage_id, bool is_whole, const struct logstore_unit_info *units,
                       size_t count, struct writer *to);

/* Adds a step for each unit in the encoded `list` of node `holder`. Returns ERR_MISMATCH if the
 * list is malformed, and ERR_TOO_LARGE if the plan would exceed AGENDA_STEPS_MAX. */
ERR_CHECKED enum err agenda_add(struct agenda *agenda, uint8_t holder, struct bytes list);
/* Sorts the steps into reading order. Call after the last agenda_add, and again to start over. */
void agenda_sort(struct agenda *agenda, const struct query *query);
/* Returns whether the time range of the step's unit overlaps `times`. */
bool agenda_step_matters(const struct agenda_step *step, struct times times);
/* Marks as taken, and returns, the next due step whose holder (node) has no bit set in `busy`.
 * Returns NULL if no step can start now. */
struct agenda_step *agenda_take(struct agenda *agenda, struct times times, uint64_t busy);
/* Returns the parameters that gather_add needs to merge the response of a taken step. */
struct gather_input agenda_input(const struct agenda *agenda, const struct agenda_step *step);
/* Marks a step as done. If the read was not successful (`is_sound` is false), the other copies of
 * the unit become due. */
void agenda_settle(struct agenda *agenda, struct agenda_step *step, bool is_sound);
void agenda_done(struct agenda *agenda);

#endif
