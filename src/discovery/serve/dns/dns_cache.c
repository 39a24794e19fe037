/* Caches the responses of DNS recursors. A response is cached as a whole and only for its own
 * question, so an extra record in one response is never trusted for another question. Source: RFC
 * 2181 section 8, RFC 2308 section 5. */
#include "dns/dns_priv.h"

enum {
    KEEP_MAX_S = 3600,
    KEEP_ABSENCE_MAX_S = 300,
    SOA_MINIMUM_AT = 16
};

struct cached_response {
    struct dns_lru_item item;
    clk_ns since;
    uint32_t ttl_s;
    size_t len;
    uint8_t message[];
};

struct bytes dns_cache_key(const struct dns_request *request, uint8_t dest[DNS_KEY_MAX])
{
    const struct dnsmsg_query *query = &request->query;
    struct dnsmsg_name name;
    dnsmsg_name_lower(dns_request_current_name(request), &name);
    put_u16(dest, query->question.type);
    put_u16(dest + 2, query->question.class);
    dest[4] = (uint8_t)((query->flags & DNSMSG_CD) | query->wants_dnssec);
    memcpy(dest + 5, name.wire, name.len);
    return bytes_of(dest, 5u + name.len);
}

uint32_t dns_cache_capped_record_ttl_s(const struct dnsmsg_record *record)
{
    uint32_t ttl_s = record->ttl_s > INT32_MAX ? 0 : record->ttl_s;
    uint32_t most_s = KEEP_MAX_S;
    if (record->type == DNSMSG_SOA && record->section == DNSMSG_AUTHORITY) {
        most_s = get_u32_be(record->after.data + SOA_MINIMUM_AT);
        most_s = most_s < KEEP_ABSENCE_MAX_S ? most_s : KEEP_ABSENCE_MAX_S;
    }
    return ttl_s < most_s ? ttl_s : most_s;
}

bool dns_respond_from_cache(struct dns_request *request, struct bytes key)
{
    struct dns_thread_state *edge = request->edge;
    struct dns_lru_item *item = dns_lru_find(&edge->cache, key);
    if (item == NULL) {
        return false;
    }
    const struct cached_response *kept = CONTAINER_OF(item, struct cached_response, item);
    uint64_t age_s = (loop_now(edge->loop) - kept->since) / CLK_S(1);
    if (age_s >= kept->ttl_s) {
        dns_lru_remove(&edge->cache, item);
        return false;
    }
    metric_add(&edge->stats.cached, 1);
    dns_respond_from_recursor(request, bytes_of(kept->message, kept->len), (uint32_t)age_s);
    return true;
}

/* Computes how long a recursor's response may be cached. A negative response is cached only if it
 * has an SOA record, and only as long as that record allows. */
static enum err compute_cache_ttl(struct bytes message, uint32_t *ret_ttl_s)
{
    struct dnsmsg_reader reader;
    struct dnsmsg_question question;
    struct dnsmsg_record record;
    uint32_t least_s = KEEP_MAX_S;
    bool says = false;
    enum err err = dnsmsg_read_begin(message, &reader, &question);
    while (err == ERR_OK && (err = dnsmsg_read_record(&reader, &record)) == ERR_OK) {
        if (record.type == DNSMSG_OPT && record.ttl_s >> 24 != 0) {
            return ERR_BAD_INPUT; /* the upper bits of an extended response code are set */
        }
        uint32_t ttl_s =
            record.type == DNSMSG_OPT ? least_s : dns_cache_capped_record_ttl_s(&record);
        least_s = ttl_s < least_s ? ttl_s : least_s;
        says = says || record.type == DNSMSG_SOA ||
               (record.section == DNSMSG_ANSWER && record.type == question.type);
    }
    *ret_ttl_s = says ? least_s : 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

bool dns_cache_put(struct dns_thread_state *edge, struct bytes key, struct bytes message)
{
    uint32_t ttl_s = 0;
    if (compute_cache_ttl(message, &ttl_s) != ERR_OK) {
        return false;
    }
    if (ttl_s > 0) {
        struct cached_response *kept = dns_lru_add(&edge->cache, key, sizeof(*kept) + message.len);
        kept->since = loop_now(edge->loop);
        kept->ttl_s = ttl_s;
        kept->len = message.len;
        memcpy(kept->message, message.data, message.len);
        dns_lru_trim(&edge->cache);
    }
    return true;
}
