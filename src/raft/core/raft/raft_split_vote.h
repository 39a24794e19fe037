/* Lets simulations turn off the rules that resolve contested elections (raft_rivals.c). */
#ifndef RAFT_RAFT_SPLIT_VOTE_H
#define RAFT_RAFT_SPLIT_VOTE_H

#include "raft/raft.h"

/* Makes the host rely on timeouts alone after a failed election, as binaries below feature level 3
 * do. Call it before the first group is opened. */
void raft_rivals_disable(struct raft_host *host);

#endif
