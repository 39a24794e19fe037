/* A server of `flotilla consul agent`: it meets the others until it knows its cluster, and then
 * runs as `flotilla server` does, with the agents' door and Consul's reload, join and leave.
 *
 * Place: app/steward. */
#ifndef STEWARD_HOST_H
#define STEWARD_HOST_H

#include "persona/persona.h"

/* As server_run. persona: planned, of these arguments; its config is completed. Signals are
 * blocked, and no thread runs yet. */
int host_run(struct persona *persona, const struct persona_plan *plan, int argc, char **argv);

#endif
