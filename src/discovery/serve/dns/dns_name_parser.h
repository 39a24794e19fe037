/* Parses a queried DNS name into its subject: one of Consul's name forms (service, node, prepared
 * query, address), or the reverse name of an IP address.
 *
 * The parser is pure (no I/O). Source: Consul's "DNS interface", RFC 2782, RFC 3596 section 2.5. */
#ifndef DNS_DNS_NAME_PARSER_H
#define DNS_DNS_NAME_PARSER_H

#include "dns/dns_settings.h"

enum dns_name_kind {
    DNS_FOREIGN, /* name outside all configured domains */
    DNS_REVERSE, /* reverse-lookup name of `ip`, also outside the domains */
    DNS_NOTHING, /* name in a configured domain, but in no supported form */
    DNS_SERVICE,
    DNS_PASSING, /* only for sets: a service without the instances that have a warning */
    DNS_NODE,
    DNS_QUERY,
    DNS_ADDRESS /* name that encodes `ip` in hexadecimal */
};

struct dns_ip {
    uint8_t len; /* 4 or 16; 0 if there is no address */
    uint8_t bytes[16];
};

/* The parsed form of a queried name. `datacenter`, `name` and `tag` are in lower case and point
 * into `text`. */
struct dns_parsed_name {
    enum dns_name_kind kind;
    struct bytes domain;     /* in DNS wire format; borrowed from the settings */
    struct bytes datacenter; /* empty if the name specifies no data center */
    struct bytes name;
    struct bytes tag; /* service tag to filter by; empty for no filter */
    struct dns_ip ip;
    struct dnsmsg_name text;
};

void dns_parse_name(const struct dns_cfg *cfg, const struct dnsmsg_name *name,
                    struct dns_parsed_name *ret_subject);

#endif
