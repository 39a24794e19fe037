/* Settings of the DNS frontend, and parsers for their text form.
 *
 * On invalid input the parsers return ERR_BAD_INPUT with a note that describes the accepted
 * form. */
#ifndef DNS_DNS_SETTINGS_H
#define DNS_DNS_SETTINGS_H

#include "dnsmsg/dnsmsg.h"
#include "net/net.h"

enum {
    /* Limit (count): The domains in `--dns-domain`. Consul allows two. */
    DNS_DOMAINS_MAX = 4,
    /* Limit (bytes): A domain in `--dns-domain`. A node name and a data center name must fit in
     * front. */
    DNS_DOMAIN_MAX = 100,
    /* Limit (count): The servers in `--dns-recursors`. A Consul agent warns and uses the first
     * ones. */
    DNS_RECURSORS_MAX = 32,
    DNS_TTL_MAX_S = 86400,
    DNS_UDP_ANSWERS_DEFAULT = 3
};

struct dns_cfg {
    struct net_addr addr; /* listen address; len is 0 if DNS is disabled */
    /* in lower case; the first is the primary domain */
    struct dnsmsg_name domains[DNS_DOMAINS_MAX];
    uint32_t domain_count;
    struct net_addr recursors[DNS_RECURSORS_MAX];
    uint32_t recursor_count;
    /* Networks that are trusted like this machine, valid for net_set_parse; may be NULL.
     * Borrowed. */
    const char *clients;
    /* File with the ACL token used for queries; NULL to use the anonymous token. Borrowed. */
    const char *token_file;
    /* Per-service TTL rules in the format of dns_ttl_from_rules; NULL if there are none.
     * Borrowed. */
    const char *service_ttls;
    uint32_t node_ttl_s;
    /* Maximum records of a service in a UDP response without EDNS; must be > 0. */
    uint32_t udp_answers;
    uint32_t addresses; /* Maximum address records of a service in any response; 0 for no limit. */
    bool only_passing;
    /* If true, the TC (truncated) flag is not set when only some of a service's instances fit in
     * the response. */
    bool never_truncates;
};

/* Parses a comma-separated list of domains, such as "consul,cluster.internal", into `cfg`. */
ERR_CHECKED enum err dns_domains_parse(struct bytes text, struct dns_cfg *cfg,
                                       struct err_note *note);
/* Parses a comma-separated list of recursor addresses, such as "10.0.0.2,[fd00::2]:5353", into
 * `cfg`. */
ERR_CHECKED enum err dns_recursors_parse(struct bytes text, struct dns_cfg *cfg,
                                         struct err_note *note);
/* Finds a service's TTL in rules such as "web=5s,db*=1m,*=1s". An exact match wins, then the
 * longest matching prefix; without a match the TTL is 0. Validates every rule. `note` may be
 * NULL. */
ERR_CHECKED enum err dns_ttl_from_rules(struct bytes rules, struct bytes service,
                                        uint32_t *ret_ttl_s, struct err_note *note);
/* Returns a service's TTL under the rules of `cfg`, which must be valid. */
uint32_t dns_service_ttl_s(const struct dns_cfg *cfg, struct bytes name);

#endif
