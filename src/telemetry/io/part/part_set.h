/* A set of strings, numbered from 0 in insertion order. */
#ifndef PART_PART_SET_H
#define PART_PART_SET_H

#include "map/map.h"

struct part_string_set {
    struct buf keys; /* all keys, concatenated */
    uint32_t count;
    uint32_t count_max;
    uint32_t *ends;
    uint32_t *slots;
    uint32_t slot_count;
    struct hash_seed seed;
    size_t ignored_bytes; /* this many bytes at the end of each key are stored but not compared */
};

void part_string_set_init(struct part_string_set *set, uint32_t count_max, size_t bytes_max);
/* Empties the set and frees its memory. The set may be used again afterwards. */
void part_string_set_done(struct part_string_set *set);
void part_string_set_clear(struct part_string_set *set);
/* Sets `*ret_number` to the key's number. A new key is copied and gets the next number. Returns
 * false if the key is new and the set is full. */
bool part_string_set_intern(struct part_string_set *set, struct bytes key, uint32_t *ret_number);
struct bytes part_string_set_get(const struct part_string_set *set, uint32_t number);

#endif
