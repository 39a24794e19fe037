/* Carries the DNS settings of a client agent to a server, inside the query that the agent relays.
 *
 * The settings are the data of one additional record with a type from the private range (RFC 6895
 * section 3.1). A server of an older version ignores that record. The settings affect only the
 * response to their own query, and grant no access. */
#ifndef DNS_DNS_AGENT_OVERRIDE_H
#define DNS_DNS_AGENT_OVERRIDE_H

#include "dns/dns_settings.h"

enum {
    DNS_OVERRIDE_RULES_MAX = 1024, /* maximum bytes of TTL rules in a query */
    DNS_OVERRIDE_QUERY_MAX = 2048
};

struct dns_agent_settings {
    struct dns_cfg cfg;                     /* the server's settings, changed as the agent asks */
    bool agent_recurses;                    /* true if the agent has its own recursors */
    char rules[DNS_OVERRIDE_RULES_MAX + 1]; /* storage for cfg.service_ttls */
};

/* Writes `query`, which must be valid, to `dest` together with the settings `own`, and returns the
 * message. If the TTL rules are too long, only the TTL of the queried service is sent. */
struct bytes dns_encode_query_with_settings(const struct dns_cfg *own,
                                            const struct dnsmsg_query *query,
                                            uint8_t dest[DNS_OVERRIDE_QUERY_MAX]);
/* Applies the settings in the query `message` to a copy of `base`. Returns false if the query has
 * no valid settings; `*ret_override` is then undefined. */
bool dns_read_agent_settings(struct bytes message, const struct dns_cfg *base,
                             struct dns_agent_settings *ret_override);

#endif
