/* An agent: `flotilla consul agent` without -server. It has no node and keeps no state: it passes
 * its clients' requests on to a server, in its own node's name, and runs the checks of that node.
 *
 * Place: app; one loop, and the steward beside it. What the servers do for it:
 * serve/consul/consul_agents.h. Why it is built so: docs/adr/0036-consuls-agent.md.
 *
 *   clients --> pass --+
 *   prober --> checks -+--> link: one server, another one when that fails --> the agents' door
 *   heartbeat ---------+ */
#ifndef AGENT_AGENT_H
#define AGENT_AGENT_H

#include "persona/persona.h"

/* Until SIGINT, SIGTERM or `consul leave`: 0. 1: it could not start, and has said why. persona:
 * planned, of these arguments; settings: its persona_server_plan. Signals are blocked. */
int agent_run(const struct persona *persona, const struct persona_plan *plan,
              const struct server_plan *settings, int argc, char **argv);

#endif
