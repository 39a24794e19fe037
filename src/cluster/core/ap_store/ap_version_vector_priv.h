/* Version vectors, which record the writes (dots) that a node has seen, and sets of node ids.
 *
 * A vector has one line for each owner that has written. A line holds the newest AP_INCARNATIONS
 * incarnations that wrote, each with the counter up to which no write is missing. An incarnation
 * that no longer fits is no longer covered: its records become strays and get new dots.
 *
 * A line also "names" the owner's newest write that was seen beyond a gap. The gap may never close
 * and the record may be removed, and then nothing else would show that the write happened. */
#ifndef AP_STORE_AP_VERSION_VECTOR_PRIV_H
#define AP_STORE_AP_VERSION_VECTOR_PRIV_H

#include "ap_store/ap_store.h"

/* Every stamp, counter and incarnation is below this limit, so the sum of two cannot overflow. */
#define AP_NUMBER_LIMIT (UINT64_C(1) << 63)

struct ap_node_set {
    uint64_t bits[(AP_NODE_MAX + 1) / 64];
};

static inline bool ap_node_set_has(const struct ap_node_set *set, uint32_t node)
{
    return (set->bits[node / 64] >> (node % 64) & 1) != 0;
}

static inline void ap_node_set_add(struct ap_node_set *set, uint32_t node)
{
    set->bits[node / 64] |= UINT64_C(1) << (node % 64);
}

bool ap_node_set_is_empty(const struct ap_node_set *set);
void ap_node_set_write(struct writer *w, const struct ap_node_set *set);
void ap_node_set_read(struct reader *r, struct ap_node_set *ret_set);

struct ap_version_vector_entry {
    uint32_t owner;
    uint32_t count;
    uint64_t floor; /* this incarnation and all earlier incarnations are fully covered */

    struct ap_incarnation_span {
        uint64_t incarnation;
        uint64_t counter;
    } spans[AP_INCARNATIONS]; /* oldest first; all are above `floor` */

    /* newest write seen beyond a gap; meaningless once the line covers it */
    struct ap_incarnation_span past_gap;
};

/* A version vector: the writes that a node has seen, by owner. A zeroed vector covers nothing. */
struct ap_version_vector {
    struct ap_version_vector_entry *lines;
    uint32_t count;
    /* 1-based index into `lines` for each owner; 0 if the owner has no line */
    uint8_t place[AP_NODE_MAX + 1];
};

/* Frees the vector's memory and resets it to cover nothing. */
void ap_vector_clear(struct ap_version_vector *vector);
/* Replaces the contents of `vector` with those of `other`. */
void ap_vector_copy(struct ap_version_vector *vector, const struct ap_version_vector *other);
/* Returns a hash of everything that ap_vector_write would write of the line. */
uint64_t ap_vector_entry_hash(const struct ap_version_vector_entry *line);
/* Returns the vector's line for `owner`, or an empty line if there is none. Never returns NULL. */
const struct ap_version_vector_entry *
ap_vector_entry_of_owner(const struct ap_version_vector *vector, uint32_t owner);
/* Returns the counter up to which the line covers `incarnation`, or UINT64_MAX if it covers the
 * whole incarnation. */
uint64_t ap_owner_counter_of_incarnation(const struct ap_version_vector_entry *line,
                                         uint64_t incarnation);
/* True if `line` covers every write that `other` covers, ignoring incarnations that do not fit in
 * `line`. */
bool ap_vector_entry_covers(const struct ap_version_vector_entry *line,
                            const struct ap_version_vector_entry *other);
bool ap_vector_has_write(const struct ap_version_vector *vector, struct ap_write_id dot);
bool ap_vector_covers(const struct ap_version_vector *vector,
                      const struct ap_version_vector *other);
/* Extends the vector to cover `dot` and all earlier writes of the same incarnation. Returns true if
 * that incarnation is new to the vector, in which case it may have evicted another. */
bool ap_vector_add_write(struct ap_version_vector *vector, struct ap_write_id dot);
/* Extends the vector to cover all incarnations of `owner` before `incarnation`. Returns true if the
 * vector changed. */
bool ap_vector_cover_older_incarnations(struct ap_version_vector *vector, uint32_t owner,
                                        uint64_t incarnation);
/* Records that the write `dot` exists, without covering it. Returns true if it became the owner's
 * newest known write beyond a gap (`past_gap`). */
bool ap_vector_add_out_of_order(struct ap_version_vector *vector, struct ap_write_id dot);
/* Calls ap_vector_add_out_of_order for the `past_gap` write of each line of `other`. Returns true
 * if the vector changed. */
bool ap_vector_merge_out_of_order(struct ap_version_vector *vector,
                                  const struct ap_version_vector *other);
/* Returns the newest write that the line covers or holds in `past_gap`. If that is the incarnation
 * `floor`, the counter is UINT64_MAX. */
struct ap_write_id ap_owner_newest_write(const struct ap_version_vector_entry *line);
/* Merges `other` into `vector`, including the `past_gap` writes. Returns true if the vector gained
 * an incarnation. */
bool ap_vector_merge(struct ap_version_vector *vector, const struct ap_version_vector *other);

void ap_vector_write(struct writer *w, const struct ap_version_vector *vector);
/* Reads a vector, replacing the contents of `vector`. Returns false if the input is malformed; the
 * caller must then clear the vector. */
bool ap_vector_read(struct reader *r, struct ap_version_vector *vector);

#endif
