/* Defines the report that a gateway broadcasts about one circuit breaker, and its wire format.
 *
 * Gateways read the reports to share breaker state. Discovery reads them to hide instances that a
 * majority of the gateways have ejected. */
#ifndef BREAKER_REPORT_BREAKER_REPORT_H
#define BREAKER_REPORT_BREAKER_REPORT_H

#include "bytes/bytes.h"
#include "clk/clk.h"

enum breaker_state {
    BREAKER_CLOSED,
    BREAKER_OPEN,
    BREAKER_HALF_OPEN
};

/* The outcome of a request that was sent upstream. */
enum breaker_result {
    BREAKER_OK,
    BREAKER_SLOW,
    BREAKER_FAILED,    /* the response had one of the failure statuses of the service */
    BREAKER_UNREACHED, /* no response: connection refused, reset or timed out */
    BREAKER_RESULTS
};

/* An operator's override of a breaker's state. It takes precedence over all request results. */
enum breaker_order {
    BREAKER_AUTO,
    BREAKER_FORCED_OPEN,
    BREAKER_FORCED_CLOSED
};

/* The reason why a breaker opened or closed again. */
enum breaker_cause {
    BREAKER_BY_OTHERS,
    BREAKER_BY_SILENCE, /* this breaker's own requests got no response */
    BREAKER_BY_ANSWERS,
    BREAKER_CAUSES
};

enum {
    BREAKER_SAID_BYTES = 37
};

struct breaker_said {
    uint8_t state;                     /* enum breaker_state */
    uint8_t order;                     /* enum breaker_order */
    uint8_t cause;                     /* enum breaker_cause of the last state change */
    bool wanted;                       /* true if requests have arrived recently */
    uint8_t trips;                     /* consecutive openings, capped at 255 */
    clk_ns age;                        /* time since the current state began */
    clk_ns left;                       /* remaining open time while OPEN */
    uint32_t results[BREAKER_RESULTS]; /* result counts of the last ten seconds */
    uint64_t name;                     /* hash of the instance's host name; 0 if it has none */
};

/* Returns a case-insensitive hash of a host name that is the same on all nodes, or 0 for an empty
 * name. */
uint64_t breaker_name_hash(struct bytes host);

/* Encodes a report. Times are stored in milliseconds and capped at UINT32_MAX. */
void breaker_said_encode(const struct breaker_said *report, uint8_t to[BREAKER_SAID_BYTES]);
/* Decodes a breaker's report. Returns ERR_BAD_INPUT if it is malformed. */
ERR_CHECKED enum err breaker_said_decode(struct bytes from, struct breaker_said *ret_report);

#endif
