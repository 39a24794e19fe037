/* Applies the guards of a request: those of its route, and those that it inherits. */
#ifndef ROUTING_GUARD_H
#define ROUTING_GUARD_H

#include "proxy_state/reason.h"
#include "traffic/traffic_guard.h"

struct gw_asked;
struct gw_exchange;
struct gw_table;

/* Finds the guards of a request that `match` has won. Call it only if `table->guards` is set. */
void gw_guards_find(const struct gw_table *table, const struct gw_asked *match_input,
                    const struct traffic_match *match, struct traffic_guards *ret_guards);
/* Returns why the guards reject the request whoever sends it, or GATEWAY_REASON_NONE. */
enum gateway_reason gw_guards_refusal(const struct traffic_guards *guards);
/* Applies everything but the check of credentials, and sets `ex->guard`. Returns false if the
 * request was rejected. */
bool gw_guards_admit(struct gw_exchange *ex, const struct traffic_guards *guards);
/* Checks the credentials for `ex->guard`. Returns false if the request was rejected or is
 * waiting. */
bool gw_guard_verifies(struct gw_exchange *ex, const struct traffic_guards *guards,
                       const struct gw_asked *request);

#endif
