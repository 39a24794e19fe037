/* Encodes and decodes the record with a client agent's DNS settings. Its data is:
 *
 *   flags (1 byte), node TTL (4), UDP answer limit (2), address limit (2), domains, TTL rules
 *
 * The last two are blobs in the text form of the flags --dns-domain and --dns-service-ttl. */
#include "dns/dns_agent_override.h"

#include "dns/dns_name_parser.h"

#include <stdio.h>

enum {
    OVERRIDE_TYPE = 65310,
    OVERRIDE_ONLY_PASSING = 1,
    OVERRIDE_SILENT = 2,
    OVERRIDE_RECURSES = 4,
    DOMAINS_TEXT_MAX = DNS_DOMAINS_MAX * (DNS_DOMAIN_MAX + 2),
    OVERRIDE_DATA_MAX = 16 + DOMAINS_TEXT_MAX + DNS_OVERRIDE_RULES_MAX,
    ARCOUNT_AT = 10,
    OPT_SIZE_AT = 3
};

static void override_write_domains(const struct dns_cfg *own, struct writer *w)
{
    uint8_t text[DOMAINS_TEXT_MAX];
    size_t len = 0;
    for (uint32_t i = 0; i < own->domain_count; i++) {
        const uint8_t *wire = own->domains[i].wire;
        for (const uint8_t *label = wire; *label != 0; label += 1 + *label) {
            text[len] = label == wire ? ',' : '.';
            memcpy(text + len + 1, label + 1, *label);
            len += 1u + *label;
        }
    }
    write_blob(w, bytes_from(bytes_of(text, len), 1));
}

static void override_write_ttl_rules(const struct dns_cfg *own, const struct dnsmsg_query *query,
                                     struct writer *w)
{
    struct bytes rules = bytes_of_str(own->service_ttls != NULL ? own->service_ttls : "");
    char one[sizeof("4294967295")];
    if (rules.len > DNS_OVERRIDE_RULES_MAX) {
        struct dns_parsed_name subject;
        uint32_t ttl_s = 0;
        dns_parse_name(own, &query->question.name, &subject);
        CHECK_OK(dns_ttl_from_rules(rules, subject.name, &ttl_s, NULL));
        (void)snprintf(one, sizeof(one), "%u", ttl_s);
        rules = bytes_of_str(one);
    }
    write_blob(w, rules);
}

struct bytes dns_encode_query_with_settings(const struct dns_cfg *own,
                                            const struct dnsmsg_query *query,
                                            uint8_t dest[DNS_OVERRIDE_QUERY_MAX])
{
    uint8_t storage[OVERRIDE_DATA_MAX];
    struct buf data = {.data = storage, .cap = sizeof(storage), .max = sizeof(storage)};
    struct writer w = writer_of(&data);
    write_u8(&w, (uint8_t)((own->only_passing ? OVERRIDE_ONLY_PASSING : 0) |
                           (own->never_truncates ? OVERRIDE_SILENT : 0) |
                           (own->recursor_count > 0 ? OVERRIDE_RECURSES : 0)));
    write_u32(&w, own->node_ttl_s);
    write_u16(&w, (uint16_t)own->udp_answers);
    write_u16(&w, (uint16_t)own->addresses);
    override_write_domains(own, &w);
    override_write_ttl_rules(own, query, &w);

    struct dnsmsg_writer message;
    dnsmsg_write_begin(&message, dest, DNS_OVERRIDE_QUERY_MAX, query);
    bool fits =
        dnsmsg_write_record(&message, &(struct dnsmsg_record_to_write){.section = DNSMSG_ADDITIONAL,
                                                                       .type = OVERRIDE_TYPE,
                                                                       .owner = bytes_of("", 1),
                                                                       .before = buf_bytes(&data)});
    CHECK(fits && w.err == ERR_OK);
    size_t opt_at = message.len;
    size_t len = dnsmsg_write_end(
        &message, &(struct dnsmsg_response_rcode_and_flags){.code = DNSMSG_NOERROR});
    if (query->has_edns) {
        dnsmsg_put_u16(dest + opt_at + OPT_SIZE_AT, query->size); /* the client's size, not ours */
    }
    return bytes_of(dest, len);
}

static bool decode_agent_dns_settings(struct bytes data, struct dns_agent_settings *override)
{
    struct dns_cfg *cfg = &override->cfg;
    struct reader r = reader_of(data);
    uint32_t ttl_s = 0;
    uint8_t flags = read_u8(&r);
    cfg->only_passing = (flags & OVERRIDE_ONLY_PASSING) != 0;
    cfg->never_truncates = (flags & OVERRIDE_SILENT) != 0;
    override->agent_recurses = (flags & OVERRIDE_RECURSES) != 0;
    cfg->node_ttl_s = read_u32(&r);
    cfg->udp_answers = read_u16(&r);
    cfg->addresses = read_u16(&r);
    struct bytes domains = read_blob(&r, DOMAINS_TEXT_MAX);
    struct bytes rules = read_blob(&r, DNS_OVERRIDE_RULES_MAX);
    cfg->service_ttls = rules.len > 0 ? override->rules : NULL;
    return reader_ok(&r) && cfg->node_ttl_s <= DNS_TTL_MAX_S && cfg->udp_answers > 0 &&
           dns_domains_parse(domains, cfg, NULL) == ERR_OK && cfg->domain_count > 0 &&
           bytes_to_cstr(rules, override->rules, sizeof(override->rules)) == ERR_OK &&
           (rules.len == 0 || dns_ttl_from_rules(bytes_of_str(override->rules), BYTES_LITERAL(""),
                                                 &ttl_s, NULL) == ERR_OK);
}

bool dns_read_agent_settings(struct bytes message, const struct dns_cfg *base,
                             struct dns_agent_settings *ret_override)
{
    struct dnsmsg_reader reader;
    struct dnsmsg_question question;
    struct dnsmsg_record record;
    if (message.len < DNSMSG_HEADER || dnsmsg_get_u16(message.data + ARCOUNT_AT) == 0 ||
        dnsmsg_read_begin(message, &reader, &question) != ERR_OK ||
        dnsmsg_read_record(&reader, &record) != ERR_OK || record.type != OVERRIDE_TYPE) {
        return false;
    }
    ret_override->cfg = *base;
    return decode_agent_dns_settings(record.before, ret_override);
}
