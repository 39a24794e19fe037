/* The instance feed keeps the instances of a replaced gateway current while it drains (ADR 0169).
 * The feed is a file in memory. The new gateway appends to it, and the old gateway reads it. */
#ifndef GATEWAY_GATEWAY_FEED_H
#define GATEWAY_GATEWAY_FEED_H

#include "clk/clk.h"

/* Creates a feed, to which the next gateway of this process writes for about `drain`. Returns a
 * descriptor that the caller owns, or -1. */
int gateway_feed_create(clk_ns drain);
/* Takes the feed that the next retiring gateway of this process reads, or -1, and closes the
 * previous one. No gateway may be retiring. */
void gateway_feed_set_source(int fd);

#endif
