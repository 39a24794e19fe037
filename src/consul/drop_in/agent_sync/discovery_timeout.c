/* Doubles and halves the timeout of greetings. See discovery_timeout.h. */
#include "agent_sync/discovery_timeout.h"

clk_ns discovery_timeout_next(clk_ns timeout, bool is_server, const struct http_result *results,
                              size_t count)
{
    bool all_timed_out = count > 0 && !is_server;
    for (size_t i = 0; i < count; i++) {
        all_timed_out = all_timed_out && results[i].err == ERR_TIMEOUT;
    }
    return all_timed_out ? min_u64(timeout * 2, DISCOVERY_TIMEOUT_MAX)
                         : max_u64(timeout / 2, DISCOVERY_TIMEOUT_MIN);
}
