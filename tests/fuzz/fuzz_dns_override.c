/* Fuzz target of the DNS settings in a relayed query: settings that can be read are the same after
 * they were written and read again. */
#include "check/check.h"
#include "dns/dns_agent_override.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct dns_cfg base = {.udp_answers = DNS_UDP_ANSWERS_DEFAULT};
    static struct dns_agent_settings first;
    static struct dns_agent_settings second;
    uint8_t dest[DNS_OVERRIDE_QUERY_MAX];
    struct dnsmsg_query query;
    enum dnsmsg_rcode code = DNSMSG_NOERROR;
    if (!dns_read_agent_settings(bytes_of(data, size), &base, &first) ||
        !dnsmsg_read_query(bytes_of(data, size), &query, &code) || code != DNSMSG_NOERROR) {
        return 0;
    }
    CHECK(dns_read_agent_settings(dns_encode_query_with_settings(&first.cfg, &query, dest), &base,
                                  &second));
    CHECK(first.cfg.only_passing == second.cfg.only_passing &&
          first.cfg.never_truncates == second.cfg.never_truncates &&
          first.cfg.node_ttl_s == second.cfg.node_ttl_s &&
          first.cfg.udp_answers == second.cfg.udp_answers &&
          first.cfg.addresses == second.cfg.addresses &&
          first.cfg.domain_count == second.cfg.domain_count &&
          strcmp(first.rules, second.rules) == 0);
    for (uint32_t i = 0; i < first.cfg.domain_count; i++) {
        CHECK(bytes_eq(dnsmsg_name_bytes(&first.cfg.domains[i]),
                       dnsmsg_name_bytes(&second.cfg.domains[i])));
    }
    return 0;
}
