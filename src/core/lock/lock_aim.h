/* Locks: a session for a node whose number was not known when its body was made.
 *
 * Place: core; see lock.h. */
#ifndef LOCK_LOCK_AIM_H
#define LOCK_LOCK_AIM_H

#include "lock/lock.h"

/* The same body of LOCK_CMD_CREATE for this node. Errors as lock_create_encode. */
ERR_CHECKED enum err lock_create_on(uint32_t node, struct bytes body, struct buf *to);

#endif
