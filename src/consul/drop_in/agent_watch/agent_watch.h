/* Runs the `watches` of Consul's configuration files, for both servers and client agents.
 *
 * Each watch is a blocking query to this process's own HTTP API, so it has the permissions and the
 * failover of any other client. When the result changes, the watch runs its handler and then
 * queries again. The watches share one thread, which exists only if there are any.
 *
 * The functions may be called from any thread. */
#ifndef AGENT_WATCH_AGENT_WATCH_H
#define AGENT_WATCH_AGENT_WATCH_H

#include "agent_conf/agent_conf.h"

struct agent_watch_thread_state;

/* Prepares the watches of `conf`, which must have passed agent_conf_addresses_and_keys. Nothing is
 * borrowed. */
struct agent_watch_thread_state *
agent_watches_new(const struct agent_conf *conf, const struct agent_conf_addresses_and_keys *plan);
/* Starts the watches. Call it once the process serves its API; further calls have no effect. */
void agent_watches_start(struct agent_watch_thread_state *watches);
/* Replaces all watches with those of `conf`. As in Consul, each of them then runs its handler. */
void agent_watches_reload(struct agent_watch_thread_state *watches, const struct agent_conf *conf);
/* Stops and frees the watches. Scripts that are running are neither awaited nor killed. */
void agent_watches_free(struct agent_watch_thread_state *watches);

#endif
