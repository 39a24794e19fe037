/* Parses a queried DNS name to find the service, node, prepared query or address that it refers
 * to. */
#include "dns/dns_name_parser.h"

#include "text/text.h"

#define IN_ADDR_ARPA bytes_of("\7in-addr\4arpa", sizeof("\7in-addr\4arpa"))
#define IP6_ARPA     bytes_of("\3ip6\4arpa", sizeof("\3ip6\4arpa"))

/* clang-format off */
static const struct {
    const char *word;
    enum dns_name_kind about;
} KINDS[] = {
    {"service", DNS_SERVICE}, {"node", DNS_NODE}, {"query", DNS_QUERY}, {"addr", DNS_ADDRESS},
    {"connect", DNS_NOTHING}, {"ingress", DNS_NOTHING}, {"virtual", DNS_NOTHING},
};

/* clang-format on */

static bool parse_hex_ip(struct bytes text, struct dns_ip *ip)
{
    bool fits = text.len == 8 || text.len == 32;
    ip->len = (uint8_t)(text.len / 2);
    for (size_t i = 0; fits && i < ip->len; i++) {
        int high = text_hex_digit(text.data[2 * i]);
        int low = text_hex_digit(text.data[2 * i + 1]);
        ip->bytes[i] = (uint8_t)(high * 16 + low);
        fits = high >= 0 && low >= 0;
    }
    return fits;
}

static bool parse_reverse_name(const struct dnsmsg_name *name, struct bytes *labels,
                               struct dns_ip *ip)
{
    size_t count = 0;
    bool fits = dnsmsg_name_is_in_zone(name, IN_ADDR_ARPA, labels, &count) && count == 4;
    if (fits) {
        ip->len = 4;
        for (size_t i = 0; i < 4; i++) {
            uint64_t byte = 0;
            fits = fits && text_parse_u64(labels[3 - i], &byte) == ERR_OK && byte <= UINT8_MAX;
            ip->bytes[i] = (uint8_t)byte;
        }
        return fits;
    }
    uint8_t digits[32];
    fits = dnsmsg_name_is_in_zone(name, IP6_ARPA, labels, &count) && count == sizeof(digits);
    for (size_t i = 0; fits && i < sizeof(digits); i++) {
        digits[sizeof(digits) - 1 - i] = labels[i].data[0];
        fits = labels[i].len == 1;
    }
    return fits && parse_hex_ip(bytes_of(digits, sizeof(digits)), ip);
}

/* Joins adjacent labels into one dotted name, in place, by overwriting the length bytes between
 * them with dots. */
static struct bytes join_labels(struct dnsmsg_name *text, const struct bytes *labels, size_t count)
{
    if (count == 0) {
        return bytes_of(NULL, 0);
    }
    for (size_t i = 1; i < count; i++) {
        text->wire[labels[i].data - text->wire - 1] = '.';
    }
    return bytes_of(labels[0].data,
                    (size_t)(labels[count - 1].data - labels[0].data) + labels[count - 1].len);
}

/* Parses the labels after the kind label ("service", "node", ...). Accepts no label, a single data
 * center name, or pairs such as "DC.dc" and "default.ns". */
static bool parse_datacenter_labels(const struct bytes *labels, size_t count,
                                    struct dns_parsed_name *subject)
{
    if (count == 1) {
        subject->datacenter = labels[0];
        return true;
    }
    for (size_t i = 0; i + 1 < count; i += 2) {
        bool is_default = bytes_eq_str(labels[i], "default") &&
                          (bytes_eq_str(labels[i + 1], "ns") || bytes_eq_str(labels[i + 1], "ap"));
        if (bytes_eq_str(labels[i + 1], "dc")) {
            subject->datacenter = labels[i];
        } else if (!is_default) {
            return false;
        }
    }
    return count % 2 == 0;
}

/* Parses the labels before the kind label ("service", "node", ...) into the subject's name, tag or
 * address. */
static bool parse_name_and_tag_labels(const struct bytes *labels, size_t count,
                                      struct dns_parsed_name *subject)
{
    bool is_2782 = count >= 2 && labels[0].data[0] == '_' && labels[count - 1].data[0] == '_';
    if (subject->kind == DNS_ADDRESS) {
        return count == 1 && parse_hex_ip(labels[0], &subject->ip);
    }
    if (subject->kind == DNS_SERVICE && is_2782 && count == 2) {
        subject->name = bytes_from(labels[0], 1);
        subject->tag = bytes_from(labels[1], bytes_eq_str(labels[1], "_tcp") ? labels[1].len : 1);
    } else if (subject->kind == DNS_SERVICE && count > 0) {
        subject->name = labels[count - 1];
        subject->tag = join_labels(&subject->text, labels, count - 1);
    } else if (subject->kind == DNS_QUERY && is_2782) {
        subject->name = bytes_from(join_labels(&subject->text, labels, count - 1), 1);
    } else {
        subject->name = join_labels(&subject->text, labels, count);
    }
    return subject->name.len > 0;
}

static bool parse_kind_label(struct bytes label, enum dns_name_kind *ret_kind)
{
    for (size_t i = 0; i < COUNT_OF(KINDS); i++) {
        if (label.data[0] == (uint8_t)KINDS[i].word[0] && bytes_eq_str(label, KINDS[i].word)) {
            *ret_kind = KINDS[i].about;
            return true;
        }
    }
    return false;
}

/* Parses the labels before the domain. The last label that names a kind ("service", "node", ...)
 * decides the form; an RFC 2782 name such as "_web._tcp" needs no kind label. */
static bool parse_consul_name(const struct bytes *labels, size_t count,
                              struct dns_parsed_name *subject)
{
    for (size_t i = count; i > 0; i--) {
        bool has_word = parse_kind_label(labels[i - 1], &subject->kind);
        if (has_word || labels[i - 1].data[0] == '_') {
            subject->kind = has_word ? subject->kind : DNS_SERVICE;
            return parse_datacenter_labels(labels + i, count - i, subject) &&
                   parse_name_and_tag_labels(labels, has_word ? i - 1 : i, subject);
        }
    }
    return false;
}

void dns_parse_name(const struct dns_cfg *cfg, const struct dnsmsg_name *name,
                    struct dns_parsed_name *ret_subject)
{
    struct dns_parsed_name *subject = ret_subject;
    struct bytes labels[DNSMSG_LABELS_MAX];
    size_t count = 0;
    memset(subject, 0, offsetof(struct dns_parsed_name, text));
    dnsmsg_name_lower(name, &subject->text);
    /* Use the longest match, because one domain may be a subdomain of another. */
    for (uint32_t i = 0; i < cfg->domain_count; i++) {
        struct bytes domain = dnsmsg_name_bytes(&cfg->domains[i]);
        size_t below = 0;
        if (domain.len > subject->domain.len &&
            dnsmsg_name_is_in_zone(&subject->text, domain, labels, &below)) {
            subject->domain = domain;
            count = below;
        }
    }
    if (subject->domain.len == 0) {
        subject->kind =
            parse_reverse_name(&subject->text, labels, &subject->ip) ? DNS_REVERSE : DNS_FOREIGN;
        subject->domain = dnsmsg_name_bytes(&cfg->domains[0]);
    } else if (!parse_consul_name(labels, count, subject)) {
        subject->kind = DNS_NOTHING;
    }
}
