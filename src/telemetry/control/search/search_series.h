/* Connects series_query.h to the node's threads and lanes. From feature version 4, it runs all
 * searches for metric samples (ADR 0139).
 *
 * The coordinator is a job that blocks while it waits for a member. The controller thread moves its
 * messages, and runs one job on a member for each request. The tag identifies the session.
 *
 *   message = kind u8 | tag u64 | SESSION_OPEN, SESSION_REQUEST, SESSION_LONG_REQUEST request
 *                               | SESSION_RESPONSE response
 *                               | SESSION_HEARTBEAT  at each tick, while the session exists
 *                               | SESSION_CLOSE      also sent for an unexpected heartbeat
 *
 * Invariants:
 *   1. Coordinators, members of short queries and members of long queries have separate workers.
 *      A member's job never waits for a coordinator, so there is no deadlock.
 *   2. Long queries have their own queue, and urgent queries need none. */
#ifndef SEARCH_SEARCH_SERIES_H
#define SEARCH_SEARCH_SERIES_H

#include "search/search_wire.h"
#include "series_query/series_query.h"

struct search_service;
struct series_run;

struct series_searches {
    struct series_query_node node;
    struct list queued[2]; /* searches that are short, and searches that are long */
    struct list running;   /* each search stays here until it is freed or queued again */
    struct list sessions;  /* of this node as a member */
    size_t session_count;
    uint64_t last_tag;
};

/* ---- search_series.c ------------------------------------------------------------------------- */

void series_searches_init(struct search_service *searches);
/* Takes over a new search, and queues it. */
void series_run_enqueue(struct search_coordinator_state *run);
/* Starts the queued searches for which there is capacity. */
void series_runs_start_queued(struct search_service *searches);
/* Ends a search that has failed, as soon as its job has ended. */
void series_run_abort(struct search_coordinator_state *run);
/* Frees `series`, which may be NULL. */
void series_run_free(struct series_run *series);
/* Handles WIRE_SESSION_RESPONSE and WIRE_SESSION_HEARTBEAT. Any long message shows that its sender
 * is alive. */
void series_runs_on_message(struct search_service *searches,
                            const struct search_peer_message *message);
void series_runs_send_pending(struct search_service *searches);
void series_runs_on_peer_lost(struct search_service *searches, raft_node_id node);
void series_runs_tick(struct search_service *searches);
bool series_searches_are_idle(const struct series_searches *series);

/* ---- search_sessions.c ----------------------------------------------------------------------- */

/* Handles the messages that a coordinator sends, and ignores all others. */
void sessions_on_message(struct search_service *searches,
                         const struct search_peer_message *message);
/* Sends the responses, and starts the jobs, that have had to wait. */
void sessions_resume(struct search_service *searches);
void sessions_send_heartbeats(struct search_service *searches);
/* Ends the sessions of `node`, or all if `node` is 0. A session stays until its job has ended. */
void sessions_drop_for_node(struct search_service *searches, raft_node_id node);

#endif
