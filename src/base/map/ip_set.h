/* Implements an immutable set of IP networks, in which a lookup is a binary search. */
#ifndef MAP_IP_SET_H
#define MAP_IP_SET_H

#include "bytes/bytes.h"

enum {
    IP_KEY_BYTES = 17 /* the length of the address, then the address, padded with zeros */
};

struct ip_range {
    uint8_t first[IP_KEY_BYTES];
    uint8_t last[IP_KEY_BYTES];
};

/* A zeroed struct is the empty set. */
struct ip_set {
    struct ip_range *ranges; /* sorted and disjoint; the set's creator owns them */
    size_t count;
};

/* Returns the network with the first `bits` bits of `address`, which has 4 or 16 bytes. Here and in
 * ip_set_has, an IPv4-mapped IPv6 address counts as the IPv4 address. */
struct ip_range ip_range_of(struct bytes address, size_t bits);
/* Sorts `ranges` in place, removes those that another one contains, and returns them as a set. */
struct ip_set ip_set_of(struct ip_range *ranges, size_t count);
/* True if `address`, which has 4 or 16 bytes, is in one of the networks. */
bool ip_set_has(const struct ip_set *set, struct bytes address);

#endif
