/* Reads a list of networks of any length, as flags have it, into a set. */
#ifndef NET_NET_SET_H
#define NET_NET_SET_H

#include "map/ip_set.h"
#include "net/net.h"

/* Parses addresses and networks that are separated by commas or white space, such as
 * "10.0.0.0/8,192.0.2.7,::1". NULL gives the empty set. Release the set with net_set_done. Returns
 * ERR_BAD_INPUT with a note that quotes the first invalid entry. */
ERR_CHECKED enum err net_set_parse(const char *text, struct ip_set *ret_set, struct err_note *note);
/* Returns the set of those entries that are single addresses. `text` must be NULL or valid. */
struct ip_set net_set_of_addresses(const char *text);
void net_set_done(struct ip_set *set);
/* True if `addr` is in one of the networks. False if `addr` is unset. */
bool net_set_has(const struct ip_set *set, const struct net_addr *addr);

#endif
