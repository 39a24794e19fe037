/* Version vectors, which record the writes (dots) that a node has seen, and sets of node ids.
 *
 * A vector has one line for each owner that has written. A line holds the newest SOFT_INCARNATIONS
 * incarnations that wrote, each with the counter up to which no write is missing. An incarnation
 * that no longer fits is no longer covered: its records become strays and get new dots.
 *
 * A line also "names" the owner's newest write that was seen beyond a gap. The gap may never close
 * and the record may be removed, and then nothing else would show that the write happened. */
#ifndef AP_STORE_AP_VERSION_VECTOR_PRIV_H
#define AP_STORE_AP_VERSION_VECTOR_PRIV_H

#include "ap_store/ap_store.h"

/* Every stamp, counter and incarnation is below this limit, so the sum of two cannot overflow. */
#define SOFT_NUMBER_LIMIT (UINT64_C(1) << 63)

struct soft_set {
    uint64_t words[(SOFT_NODE_MAX + 1) / 64];
};

static inline bool soft_set_has(const struct soft_set *set, uint32_t node)
{
    return (set->words[node / 64] >> (node % 64) & 1) != 0;
}

static inline void soft_set_add(struct soft_set *set, uint32_t node)
{
    set->words[node / 64] |= UINT64_C(1) << (node % 64);
}

bool soft_set_is_empty(const struct soft_set *set);
void soft_set_write(struct writer *w, const struct soft_set *set);
void soft_set_read(struct reader *r, struct soft_set *ret_set);

struct soft_line {
    uint32_t owner;
    uint32_t count;
    uint64_t floor; /* this incarnation and all earlier incarnations are fully covered */

    struct soft_span {
        uint64_t incarnation;
        uint64_t counter;
    } spans[SOFT_INCARNATIONS]; /* oldest first; all are above `floor` */

    /* newest write seen beyond a gap; meaningless once the line covers it */
    struct soft_span named;
};

/* A version vector: the writes that a node has seen, by owner. A zeroed vector covers nothing. */
struct soft_vector {
    struct soft_line *lines;
    uint32_t count;
    /* 1-based index into `lines` for each owner; 0 if the owner has no line */
    uint8_t place[SOFT_NODE_MAX + 1];
};

/* Frees the vector's memory and resets it to cover nothing. */
void soft_vector_clear(struct soft_vector *vector);
/* Replaces the contents of `vector` with those of `other`. */
void soft_vector_copy(struct soft_vector *vector, const struct soft_vector *other);
/* Returns a hash of everything that soft_vector_write would write of the line. */
uint64_t soft_line_hash(const struct soft_line *line);
/* Returns the vector's line for `owner`, or an empty line if there is none. Never returns NULL. */
const struct soft_line *soft_vector_line(const struct soft_vector *vector, uint32_t owner);
/* Returns the counter up to which the line covers `incarnation`, or UINT64_MAX if it covers the
 * whole incarnation. */
uint64_t soft_line_counter(const struct soft_line *line, uint64_t incarnation);
/* True if `line` covers every write that `other` covers, ignoring incarnations that do not fit in
 * `line`. */
bool soft_line_covers(const struct soft_line *line, const struct soft_line *other);
bool soft_vector_has(const struct soft_vector *vector, struct soft_dot dot);
bool soft_vector_covers(const struct soft_vector *vector, const struct soft_vector *other);
/* Extends the vector to cover `dot` and all earlier writes of the same incarnation. Returns true if
 * that incarnation is new to the vector, in which case it may have evicted another. */
bool soft_vector_raise(struct soft_vector *vector, struct soft_dot dot);
/* Extends the vector to cover all incarnations of `owner` before `incarnation`. Returns true if the
 * vector changed. */
bool soft_vector_seal(struct soft_vector *vector, uint32_t owner, uint64_t incarnation);
/* Records that the write `dot` exists, without covering it. Returns true if it became the owner's
 * newest known write beyond a gap (`named`). */
bool soft_vector_name(struct soft_vector *vector, struct soft_dot dot);
/* Calls soft_vector_name for the `named` write of each line of `other`. Returns true if the vector
 * changed. */
bool soft_vector_join_names(struct soft_vector *vector, const struct soft_vector *other);
/* Returns the newest write that the line covers or holds in `named`. If that is the incarnation
 * `floor`, the counter is UINT64_MAX. */
struct soft_dot soft_line_newest(const struct soft_line *line);
/* Merges `other` into `vector`, including the `named` writes. Returns true if the vector gained an
 * incarnation. */
bool soft_vector_join(struct soft_vector *vector, const struct soft_vector *other);

void soft_vector_write(struct writer *w, const struct soft_vector *vector);
/* Reads a vector, replacing the contents of `vector`. Returns false if the input is malformed; the
 * caller must then clear the vector. */
bool soft_vector_read(struct reader *r, struct soft_vector *vector);

#endif
