/* Parses the DNS settings: domains, recursors and per-service TTL rules. */
#include "dns/dns_settings.h"

#include "resolver/resolver.h"
#include "text/text.h"

enum {
    DNS_PORT = 53
};

enum err dns_domains_parse(struct bytes text, struct dns_cfg *cfg, struct err_note *note)
{
    cfg->domain_count = 0;
    for (struct bytes one; text_next_item(&text, &one);) {
        struct dnsmsg_name name;
        one = bytes_from(one, bytes_has_prefix(one, BYTES_LITERAL(".")) ? 1 : 0);
        if (one.len > DNS_DOMAIN_MAX || !dnsmsg_name_from_text(one, &name) ||
            !resolver_is_host(bytes_of(one.data, name.len - 2u))) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "\"%.*s\" is not a valid domain: use a name such as consul or "
                                "cluster.internal, of at most %d characters",
                                BYTES_PRINT(one), DNS_DOMAIN_MAX);
        }
        if (cfg->domain_count == DNS_DOMAINS_MAX) {
            return err_note_set(note, ERR_BAD_INPUT, "at most %d domains are allowed",
                                DNS_DOMAINS_MAX);
        }
        dnsmsg_name_lower(&name, &cfg->domains[cfg->domain_count++]);
    }
    return ERR_OK;
}

enum err dns_recursors_parse(struct bytes text, struct dns_cfg *cfg, struct err_note *note)
{
    cfg->recursor_count = 0;
    for (struct bytes one; text_next_item(&text, &one);) {
        struct net_addr addr;
        if ((net_addr_make(one, DNS_PORT, &addr) != ERR_OK &&
             net_addr_parse(one, &addr) != ERR_OK) ||
            net_addr_port(&addr) == 0 || net_addr_is_any(&addr)) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "\"%.*s\" is not an address such as 10.0.0.2 or 10.0.0.2:53",
                                BYTES_PRINT(one));
        }
        if (net_addr_eq(&addr, &cfg->addr)) {
            return err_note_set(note, ERR_BAD_INPUT, "%.*s is this node's own DNS address",
                                BYTES_PRINT(one));
        }
        if (cfg->recursor_count == DNS_RECURSORS_MAX) {
            return err_note_set(note, ERR_BAD_INPUT, "at most %d addresses are allowed",
                                DNS_RECURSORS_MAX);
        }
        cfg->recursors[cfg->recursor_count++] = addr;
    }
    return ERR_OK;
}

/* Returns how well a TTL rule's name matches the service: SIZE_MAX for an exact match, the
 * pattern's length for a prefix match, and 0 for no match. */
static size_t ttl_rule_match_length(struct bytes name, struct bytes service)
{
    if (name.data[name.len - 1] != '*') {
        return bytes_eq_nocase(name, service) ? SIZE_MAX : 0;
    }
    size_t len = name.len - 1;
    bool begins = len <= service.len &&
                  bytes_eq_nocase(bytes_of(name.data, len), bytes_of(service.data, len));
    return begins ? name.len : 0;
}

/* Parses a TTL written as a duration such as "5s" or as a number of seconds. Returns false if it is
 * invalid or too large. */
static bool parse_ttl_seconds(struct bytes text, uint64_t *ret_s)
{
    if (text_read_time_ms(text, ret_s) == ERR_OK) {
        *ret_s /= 1000;
    } else if (text_read_count(text, ret_s) != ERR_OK) {
        return false;
    }
    return *ret_s <= DNS_TTL_MAX_S;
}

enum err dns_ttl_from_rules(struct bytes rules, struct bytes service, uint32_t *ret_ttl_s,
                            struct err_note *note)
{
    size_t best = 0;
    uint64_t ttl_s = 0;
    for (struct bytes one; text_next_item(&rules, &one);) {
        size_t equals = bytes_find(one, '=');
        bool is_named = equals < one.len;
        struct bytes name = is_named ? text_trim(bytes_of(one.data, equals)) : BYTES_LITERAL("*");
        uint64_t s = 0;
        if (name.len == 0 || bytes_find(name, '*') < name.len - 1 ||
            !parse_ttl_seconds(text_trim(bytes_from(one, is_named ? equals + 1 : 0)), &s)) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "\"%.*s\" is invalid: expected NAME=TIME such as web=5s, db*=1m or "
                                "*=1s, with a TTL of at most one day",
                                BYTES_PRINT(one));
        }
        size_t fit = ttl_rule_match_length(name, service);
        ttl_s = fit > best ? s : ttl_s;
        best = fit > best ? fit : best;
    }
    *ret_ttl_s = (uint32_t)ttl_s;
    return ERR_OK;
}

uint32_t dns_service_ttl_s(const struct dns_cfg *cfg, struct bytes name)
{
    uint32_t ttl_s = 0;
    if (cfg->service_ttls != NULL) {
        /* the rules were validated when the settings were loaded */
        CHECK_OK(dns_ttl_from_rules(bytes_of_str(cfg->service_ttls), name, &ttl_s, NULL));
    }
    return ttl_s;
}
