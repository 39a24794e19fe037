/* Adapts the timeout of greetings (discovery requests), which includes the TLS handshake. A client
 * agent doubles it while all greetings time out. An overloaded server would otherwise spend its
 * time on handshakes that the agents have already abandoned. */
#ifndef AGENT_SYNC_DISCOVERY_TIMEOUT_H
#define AGENT_SYNC_DISCOVERY_TIMEOUT_H

#include "http/http_call.h"

#define DISCOVERY_TIMEOUT_MIN CLK_S(2)
#define DISCOVERY_TIMEOUT_MAX CLK_S(16)

/* Returns the timeout of the next round, given the timeout and the results of the last round. */
clk_ns discovery_timeout_next(clk_ns timeout, bool is_server, const struct http_result *results,
                              size_t count);

#endif
