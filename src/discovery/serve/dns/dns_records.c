/* Writes the DNS records for services, nodes and addresses. */
#include "access/access_isolation.h"
#include "clk/clk_now.h"
#include "coordinate_controller/coordinate_controller.h"
#include "discovery/discovery_list_reads.h"
#include "dns/dns_priv.h"

#include <stdlib.h>

enum {
    SERVERS_MAX = 3,
    SRV_HEAD = 6,
    SRV_PRIORITY = 1,
    /* The timer values of Consul's SOA record. */
    SOA_REFRESH_S = 3600,
    SOA_RETRY_S = 600,
    SOA_EXPIRE_S = 86400
};

/* Describes which targets of a set one response may include, and in what order. */
struct dns_answer_section_builder {
    struct dns_response_builder *reply;
    struct dns_target_set *set;
    const struct dns_record_name_and_section *owner;
    struct bytes domain;
    const struct access_holder *who;       /* token for ACL checks; NULL if no checks are made */
    struct rtt_sort_reference_node origin; /* targets nearest to this origin come first */
    bool has_tag;
    bool hides_nodes; /* true if the token may not read all nodes */
    uint64_t tag;
    uint32_t ttl_s;
    uint32_t left; /* number of records that may still be added */
};

static bool token_may_read(const struct dns_answer_section_builder *answer,
                           enum access_resource resource, struct bytes name)
{
    return (answer->who == NULL || access_may(answer->who, resource, ACCESS_READ, name)) &&
           (resource != ACCESS_SERVICE ||
            !access_isolation_denies_call(answer->reply->service, name));
}

static bool target_passes_filters(void *context, const struct dns_target_set *set,
                                  const struct dns_target *target)
{
    const struct dns_answer_section_builder *answer = context;
    struct bytes tags = dns_target_set_text_at(set, target->tags);
    bool fits = !answer->has_tag;
    for (size_t i = 0; i < tags.len && !fits; i += sizeof(answer->tag)) {
        fits = get_u64(tags.data + i) == answer->tag;
    }
    return fits &&
           (!answer->hides_nodes ||
            token_may_read(answer, ACCESS_NODE, dns_target_set_text_at(set, target->owner)));
}

/* Returns the targets of kind `choice` that pass the tag and ACL filters. The list is valid until
 * the next call. */
static struct dns_target_index_list filtered_targets(struct dns_answer_section_builder *answer,
                                                     enum dns_target_address_kind choice)
{
    struct dns_target_index_list list = answer->set->lists[choice];
    struct buf *buffer = &answer->reply->request->edge->chosen;
    if (list.count > 0 && (answer->has_tag || answer->hides_nodes)) {
        /* the buffer's limit is as large as a whole set */
        CHECK_OK(buf_reserve(buffer, answer->set->count * sizeof(*list.at)));
        list.at = (void *)buffer->data;
        dns_set_filter_targets(answer->set, choice, target_passes_filters, answer, &list);
    }
    return list;
}

static int compare_target_ranks(const void *left, const void *right, void *context)
{
    const struct dns_target *targets = context;
    uint64_t a = targets[*(const uint32_t *)left].rank;
    uint64_t b = targets[*(const uint32_t *)right].rank;
    return (a > b) - (a < b);
}

/* Returns the filtered targets, ready for pop_next_target. If the query has an origin node, they
 * are sorted by distance from that node. */
static struct dns_target_index_list ordered_targets(struct dns_answer_section_builder *answer,
                                                    enum dns_target_address_kind choice)
{
    struct dns_target_index_list list = filtered_targets(answer, choice);
    if (answer->origin.node != 0) {
        for (uint32_t i = 0; i < list.count; i++) {
            struct dns_target *target = &answer->set->targets[list.at[i]];
            target->rank = (uint64_t)coordinate_controller_rtt_rank(&answer->origin, target->node)
                               << 32 |
                           rnd_u64(loop_rnd(answer->reply->request->edge->loop)) >> 32;
        }
        qsort_r(list.at, list.count, sizeof(*list.at), compare_target_ranks, answer->set->targets);
    }
    return list;
}

/* Removes and returns one target from the list: the nearest if the query has an origin, otherwise a
 * random target (one step of a Fisher-Yates shuffle). */
static uint32_t pop_next_target(const struct dns_answer_section_builder *answer,
                                struct dns_target_index_list *list)
{
    uint32_t *one = list->at;
    if (answer->origin.node == 0) {
        one += rnd_below(loop_rnd(answer->reply->request->edge->loop), list->count);
    }
    uint32_t target = *one;
    *one = list->at[0];
    list->at[0] = target;
    list->at++;
    list->count--;
    return target;
}

/* Handles records that did not fit: sets the TC flag of a UDP response, unless `never_truncates` is
 * configured and the response has at least one answer record. */
static void mark_response_truncated(const struct dns_answer_section_builder *answer)
{
    struct dns_response_builder *reply = answer->reply;
    bool is_empty = reply->w.counts[DNSMSG_ANSWER] == 0;
    reply->omits_answers = reply->omits_answers || answer->owner->section == DNSMSG_ANSWER;
    if (answer->owner->section == DNSMSG_ANSWER && reply->request->conn == NULL &&
        (is_empty || !reply->cfg->never_truncates)) {
        reply->flags |= DNSMSG_TC;
    }
}

static bool write_address_record(struct dns_response_builder *reply,
                                 const struct dns_record_name_and_section *owner,
                                 const struct dns_ip *ip, uint32_t ttl_s)
{
    return dnsmsg_write_record(
        &reply->w, &(struct dnsmsg_record_to_write){.section = owner->section,
                                                    .type = ip->len == 4 ? DNSMSG_A : DNSMSG_AAAA,
                                                    .ttl_s = ttl_s,
                                                    .owner = owner->name,
                                                    .owner_at = owner->at,
                                                    .before = bytes_of(ip->bytes, ip->len)});
}

static bool write_record_pointing_to_name(struct dns_response_builder *reply,
                                          const struct dns_record_name_and_section *owner,
                                          uint16_t type, const struct dns_cname *to)
{
    return dnsmsg_write_record(
        &reply->w, &(struct dnsmsg_record_to_write){.section = owner->section,
                                                    .type = type,
                                                    .ttl_s = to->ttl_s,
                                                    .owner = owner->name,
                                                    .owner_at = owner->at,
                                                    .names = {dnsmsg_name_bytes(&to->name)}});
}

/* Builds the target's fully qualified name. Returns false if the name is too long once the domain
 * is appended. */
static bool build_target_name(const struct dns_answer_section_builder *answer,
                              const struct dns_target *target, struct dnsmsg_name *ret_name)
{
    struct bytes domain = target->ip.len > 0 ? answer->domain : bytes_of("", 1);
    return dnsmsg_name_join(dns_target_set_text_at(answer->set, target->name), domain, ret_name);
}

static void write_address_records(struct dns_answer_section_builder *answer,
                                  enum dns_target_address_kind choice)
{
    struct dns_target_index_list list = ordered_targets(answer, choice);
    uint32_t most = answer->reply->cfg->addresses;
    for (uint32_t i = 0; list.count > 0 && (most == 0 || i < most); i++) {
        const struct dns_target *target = &answer->set->targets[pop_next_target(answer, &list)];
        if (answer->left == 0 ||
            !write_address_record(answer->reply, answer->owner, &target->ip, answer->ttl_s)) {
            mark_response_truncated(answer);
            return;
        }
        answer->left--;
    }
}

/* Writes the node's metadata as TXT records. Returns false if not all records fit. */
static bool write_metadata_txt_records(struct dns_answer_section_builder *answer,
                                       const struct dns_record_name_and_section *owner,
                                       const struct dns_target *target)
{
    struct dnsmsg_record_to_write text = {.section = owner->section,
                                          .type = DNSMSG_TXT,
                                          .ttl_s = answer->ttl_s,
                                          .owner = owner->name,
                                          .owner_at = owner->at};
    bool fits = true;
    for (struct reader r = reader_of(dns_target_set_text_at(answer->set, target->metas));
         fits && reader_left(&r) > 0;) {
        text.before = read_blob(&r, reader_left(&r));
        fits = dnsmsg_write_record(&answer->reply->w, &text);
    }
    return fits;
}

/* ---- SRV records ----------------------------------------------------------------------------- */

/* Writes an SRV target's addresses to the additional section (RFC 2782), if the target belongs to
 * this zone. */
static void write_glue_records(struct dns_answer_section_builder *answer,
                               const struct dns_srv_target *picked)
{
    const struct dns_target *target = &answer->set->targets[picked->target];
    struct dnsmsg_name name;
    struct dns_parsed_name subject;
    struct dns_cname alias;
    (void)build_target_name(answer, target, &name);
    const struct dns_record_name_and_section owner = {DNSMSG_ADDITIONAL, dnsmsg_name_bytes(&name),
                                                      picked->name_at};
    if (target->ip.len > 0) {
        (void)write_address_record(answer->reply, &owner, &target->ip, answer->ttl_s);
        return;
    }
    dns_parse_name(answer->reply->cfg, &name, &subject);
    if (subject.kind == DNS_NODE || subject.kind == DNS_SERVICE) {
        enum err err = dns_records_write(answer->reply, &subject, DNSMSG_ANY, &owner, &alias);
        (void)err; /* the client can query any missing address itself */
    }
}

static void write_additional_section(struct dns_answer_section_builder *answer,
                                     struct dns_srv_target *picked, size_t count)
{
    size_t hosts = 0;
    answer->set->marks++;
    for (size_t i = 0; i < count; i++) {
        if (dns_mark_target_if_new(answer->set, picked[i].target, DNS_SAME_HOST)) {
            picked[hosts++] = picked[i];
        }
    }
    for (size_t i = 0; i < hosts; i++) {
        write_glue_records(answer, &picked[i]);
    }
    for (size_t i = 0; i < hosts; i++) { /* Add the metadata records if space remains. */
        const struct dns_target *target = &answer->set->targets[picked[i].target];
        struct dnsmsg_name name;
        if (target->metas.len > 0 && build_target_name(answer, target, &name)) {
            const struct dns_record_name_and_section owner = {
                DNSMSG_ADDITIONAL, dnsmsg_name_bytes(&name), picked[i].name_at};
            (void)write_metadata_txt_records(answer, &owner, target);
        }
    }
}

static bool write_srv_record(struct dns_answer_section_builder *answer,
                             const struct dns_target *target, struct bytes name)
{
    uint8_t head[SRV_HEAD];
    dnsmsg_put_u16(head, SRV_PRIORITY);
    dnsmsg_put_u16(head + 2, target->weight);
    dnsmsg_put_u16(head + 4, target->port);
    return dnsmsg_write_record(
        &answer->reply->w, &(struct dnsmsg_record_to_write){.section = DNSMSG_ANSWER,
                                                            .type = DNSMSG_SRV,
                                                            .ttl_s = answer->ttl_s,
                                                            .owner = answer->owner->name,
                                                            .owner_at = answer->owner->at,
                                                            .before = bytes_of(head, sizeof(head)),
                                                            .names = {name}});
}

/* Writes SRV records and the address records of their targets. In a UDP response each SRV record
 * reserves space for its address, because some clients make no follow-up query. */
static void write_srv_records(struct dns_answer_section_builder *answer)
{
    struct dnsmsg_writer *w = &answer->reply->w;
    struct dns_srv_target *picked = answer->reply->request->edge->picked;
    struct dns_target_index_list list = ordered_targets(answer, DNS_SRV_TARGETS);
    size_t capacity = w->records_limit;
    size_t count = 0;
    while (list.count > 0 && count < DNS_PICKED_MAX) {
        uint32_t number = pop_next_target(answer, &list);
        const struct dns_target *target = &answer->set->targets[number];
        struct dnsmsg_name name;
        if (!build_target_name(answer, target, &name)) {
            continue;
        }
        size_t glue = 2u + DNSMSG_RECORD_HEAD + target->ip.len;
        w->records_limit -= answer->reply->request->conn == NULL && target->ip.len > 0 ? glue : 0;
        if (count == answer->left || !write_srv_record(answer, target, dnsmsg_name_bytes(&name))) {
            mark_response_truncated(answer);
            break;
        }
        picked[count++] = (struct dns_srv_target){number, (uint32_t)(w->len - name.len)};
    }
    w->records_limit = capacity;
    write_additional_section(answer, picked, count);
}

/* ---- resolving names ------------------------------------------------------------------------- */

/* Returns the client's IP address as text: from the EDNS client subnet option (RFC 7871) if
 * present, otherwise the query's source address. */
static struct bytes format_client_ip(const struct dns_request *request, char dest[NET_IP_TEXT_MAX])
{
    const struct dnsmsg_query *query = &request->query;
    struct net_addr addr = request->path.peer;
    if (query->subnet_len > 4) {
        bool is_v4 = query->subnet[1] == 1;
        addr = (struct net_addr){.len = is_v4 ? sizeof(addr.sa.v4) : sizeof(addr.sa.v6)};
        addr.sa.any.sa_family = is_v4 ? AF_INET : AF_INET6;
        memcpy(is_v4 ? (void *)&addr.sa.v4.sin_addr : (void *)&addr.sa.v6.sin6_addr,
               query->subnet + 4, query->subnet_len - 4u);
    }
    net_addr_unmap(&addr);
    return bytes_of_str(net_ip_format(&addr, dest));
}

/* Applies a prepared query's own ACL token and sort order, if it defines them. */
static enum err apply_prepared_query_options(struct dns_answer_section_builder *answer)
{
    const struct dns_request *request = answer->reply->request;
    struct dns_thread_state *edge = request->edge;
    const struct dns_prepared_query_info *query = &answer->set->query;
    struct bytes near = dns_target_set_text_at(answer->set, query->near);
    char ip[NET_IP_TEXT_MAX];
    if (answer->who != NULL && query->has_token) {
        answer->who = access_by_secret(token_cache_table_unconfirmed(edge->node), query->token,
                                       clk_cluster_ms());
        if (answer->who == NULL) {
            return ERR_DENIED;
        }
    }
    if (near.len > 0 && edge->zone.snapshot != NULL) {
        answer->reply->is_for_subnet = bytes_eq_str(near, "_ip");
        answer->origin = coordinate_controller_find_origin(edge->node, edge->zone.snapshot->txn,
                                                           near, format_client_ip(request, ip));
    }
    return token_may_read(answer, ACCESS_SERVICE,
                          dns_target_set_text_at(answer->set, query->service))
               ? ERR_OK
               : ERR_NOT_FOUND;
}

/* Returns the TTL of the offer's records. The set's TTL follows the node's settings, so it is
 * computed again for a client agent that sent its own. */
static uint32_t answer_ttl_s(const struct dns_answer_section_builder *answer,
                             enum dns_name_kind kind, struct bytes name)
{
    const struct dns_cfg *cfg = answer->reply->cfg;
    const struct dns_target_set *set = answer->set;
    if (cfg == answer->reply->request->edge->cfg || kind == DNS_REVERSE || set->query.has_ttl) {
        return set->ttl_s;
    }
    return kind == DNS_NODE
               ? cfg->node_ttl_s
               : dns_service_ttl_s(cfg, kind == DNS_QUERY
                                            ? dns_target_set_text_at(set, set->query.service)
                                            : name);
}

/* Records the read at most once per second for each cached set, because the records have a lock. */
static void record_list_read(const struct dns_answer_section_builder *answer, struct bytes service)
{
    struct node_edge *edge = answer->reply->request->edge->zone.edge;
    const clk_ns now = loop_now(node_edge_loop(edge));
    if (answer->set->count > 0 && service.len > 0 && now >= answer->set->record_due) {
        answer->set->record_due = now + CLK_S(1);
        list_reads_record(list_reads_of(node_edge_node(edge)), LIST_DNS, service,
                          CLK_S(answer->ttl_s), now);
    }
}

static enum err authorize_and_load_targets(struct dns_answer_section_builder *answer,
                                           enum dns_name_kind kind, struct bytes name)
{
    const struct dns_request *request = answer->reply->request;
    answer->who = answer->reply->who;
    name = kind == DNS_SERVICE ? access_cluster_name(answer->reply->service, name) : name;
    if (kind == DNS_SERVICE && !token_may_read(answer, ACCESS_SERVICE, name)) {
        return ERR_NOT_FOUND;
    }
    bool only_passing = kind == DNS_SERVICE && answer->reply->cfg->only_passing;
    enum err err = dns_zone_get_target_set(&request->edge->zone, only_passing ? DNS_PASSING : kind,
                                           name, &answer->set);
    answer->ttl_s = err == ERR_OK ? answer_ttl_s(answer, kind, name) : 0;
    if (err == ERR_OK && kind == DNS_QUERY) {
        err = apply_prepared_query_options(answer);
    }
    if (err == ERR_OK && (kind == DNS_SERVICE || kind == DNS_QUERY)) {
        record_list_read(answer,
                         kind == DNS_SERVICE
                             ? name
                             : dns_target_set_text_at(answer->set, answer->set->query.service));
    }
    answer->hides_nodes =
        answer->who != NULL &&
        !access_allows_whole_prefix(answer->who, ACCESS_NODE, ACCESS_READ, bytes_of(NULL, 0));
    answer->left = request->conn == NULL && !request->query.has_edns
                       ? answer->reply->cfg->udp_answers
                       : UINT32_MAX;
    return err;
}

/* Writes the records of the requested type, or returns ERR_INCOMPLETE with a CNAME target in
 * `*ret_alias`. A name either has addresses or is an alias, never both (RFC 1034 section 3.6.2). */
static enum err write_answer_records(struct dns_answer_section_builder *answer, uint16_t type,
                                     struct dns_cname *ret_alias)
{
    size_t len = answer->reply->w.len;
    if (type == DNSMSG_SRV) {
        write_srv_records(answer);
    }
    if (type == DNSMSG_A || type == DNSMSG_ANY) {
        write_address_records(answer, DNS_V4);
    }
    if (type == DNSMSG_AAAA || type == DNSMSG_ANY) {
        write_address_records(answer, DNS_V6);
    }
    if (answer->reply->w.len > len || filtered_targets(answer, DNS_V4).count > 0 ||
        filtered_targets(answer, DNS_V6).count > 0) {
        return ERR_OK;
    }
    struct dns_target_index_list named = ordered_targets(answer, DNS_NAMED);
    if (named.count == 0) {
        return ERR_NOT_FOUND;
    }
    if (type != DNSMSG_A && type != DNSMSG_AAAA && type != DNSMSG_ANY && type != DNSMSG_CNAME) {
        return ERR_OK;
    }
    ret_alias->ttl_s = answer->ttl_s;
    (void)build_target_name(answer, &answer->set->targets[pop_next_target(answer, &named)],
                            &ret_alias->name);
    return ERR_INCOMPLETE;
}

/* Writes the records of a node. The node's metadata is the answer to a TXT query, and goes in the
 * additional section of an address response. */
static enum err write_node_records(struct dns_answer_section_builder *answer, uint16_t type,
                                   struct dns_cname *ret_alias)
{
    struct dns_record_name_and_section owner = *answer->owner;
    size_t len = answer->reply->w.len;
    enum err err = write_answer_records(answer, type == DNSMSG_SRV ? 0 : type, ret_alias);
    if (err != ERR_OK || owner.section != DNSMSG_ANSWER) {
        return err;
    }
    if (type == DNSMSG_TXT || type == DNSMSG_ANY) {
        answer->reply->flags |=
            write_metadata_txt_records(answer, &owner, answer->set->targets) ? 0 : DNSMSG_TC;
    } else if (answer->reply->w.len > len) {
        owner.section = DNSMSG_ADDITIONAL;
        (void)write_metadata_txt_records(answer, &owner, answer->set->targets);
    }
    return ERR_OK;
}

/* Writes the PTR record for an IP address: the name of a node with that address if there is such a
 * node, otherwise the name of a service. */
static enum err write_ptr_record(struct dns_answer_section_builder *answer, const struct dns_ip *ip,
                                 uint16_t type)
{
    const struct dns_target_set *set = answer->set;
    size_t low = 0;
    for (size_t high = set->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        bool is_below = memcmp(&set->targets[middle].ip, ip, sizeof(*ip)) < 0;
        low = is_below ? middle + 1 : low;
        high = is_below ? high : middle;
    }
    for (; low < set->count && memcmp(&set->targets[low].ip, ip, sizeof(*ip)) == 0; low++) {
        const struct dns_target *target = &set->targets[low];
        struct dns_cname to = {.ttl_s = answer->ttl_s};
        if (!token_may_read(answer, target->is_service ? ACCESS_SERVICE : ACCESS_NODE,
                            dns_target_set_text_at(set, target->owner)) ||
            !build_target_name(answer, target, &to.name)) {
            continue;
        }
        if ((type == DNSMSG_PTR || type == DNSMSG_ANY) &&
            !write_record_pointing_to_name(answer->reply, answer->owner, DNSMSG_PTR, &to)) {
            mark_response_truncated(answer);
        }
        return ERR_OK;
    }
    return ERR_NOT_FOUND;
}

enum err dns_records_write(struct dns_response_builder *reply,
                           const struct dns_parsed_name *subject, uint16_t type,
                           const struct dns_record_name_and_section *owner,
                           struct dns_cname *ret_alias)
{
    struct dns_thread_state *edge = reply->request->edge;
    struct dns_answer_section_builder answer = {
        .reply = reply, .owner = owner, .domain = subject->domain};
    if (subject->kind == DNS_ADDRESS) {
        if ((type == DNSMSG_ANY || type == (subject->ip.len == 4 ? DNSMSG_A : DNSMSG_AAAA)) &&
            !write_address_record(reply, owner, &subject->ip, reply->cfg->node_ttl_s)) {
            mark_response_truncated(&answer);
        }
        return ERR_OK;
    }
    if (subject->kind == DNS_FOREIGN || subject->kind == DNS_NOTHING) {
        return ERR_NOT_FOUND;
    }
    TRY(authorize_and_load_targets(&answer, subject->kind, subject->name));
    if (subject->kind == DNS_REVERSE) {
        return write_ptr_record(&answer, &subject->ip, type);
    }
    answer.has_tag = subject->tag.len > 0;
    answer.tag = answer.has_tag ? dns_zone_hash_tag(&edge->zone, subject->tag) : 0;
    return subject->kind == DNS_NODE ? write_node_records(&answer, type, ret_alias)
                                     : write_answer_records(&answer, type, ret_alias);
}

/* ---- SOA and NS records of the domain -------------------------------------------------------- */

void dns_records_write_soa(struct dns_response_builder *reply, enum dnsmsg_section section,
                           struct bytes domain)
{
    struct dnsmsg_name server;
    struct dnsmsg_name mailbox;
    /* The last number (the negative-caching TTL) stays 0, so that resolvers do not cache missing
     * names. */
    uint8_t numbers[20] = {0};
    (void)dnsmsg_name_join(bytes_of("\2ns", sizeof("\2ns")), domain, &server);
    (void)dnsmsg_name_join(bytes_of("\12hostmaster", sizeof("\12hostmaster")), domain, &mailbox);
    put_u32_be(numbers, (uint32_t)(loop_wall_ms(reply->request->edge->loop) / 1000));
    put_u32_be(numbers + 4, SOA_REFRESH_S);
    put_u32_be(numbers + 8, SOA_RETRY_S);
    put_u32_be(numbers + 12, SOA_EXPIRE_S);
    const struct dnsmsg_record_to_write soa = {
        .section = section,
        .type = DNSMSG_SOA,
        .owner = domain,
        .names = {dnsmsg_name_bytes(&server), dnsmsg_name_bytes(&mailbox)},
        .after = bytes_of(numbers, sizeof(numbers))};
    if (!dnsmsg_write_record(&reply->w, &soa)) {
        reply->flags |= DNSMSG_TC;
    }
}

void dns_records_write_ns(struct dns_response_builder *reply, enum dnsmsg_section section,
                          struct bytes domain)
{
    const struct dns_record_name_and_section owner = {section, domain, 0};
    struct dns_answer_section_builder answer = {.reply = reply, .owner = &owner, .domain = domain};
    struct dns_srv_target picked[SERVERS_MAX];
    size_t count = 0;
    if (authorize_and_load_targets(&answer, DNS_SERVICE, BYTES_LITERAL("consul")) != ERR_OK) {
        return;
    }
    for (struct dns_target_index_list list = filtered_targets(&answer, DNS_SRV_TARGETS);
         list.count > 0 && count < SERVERS_MAX;) {
        uint32_t number = pop_next_target(&answer, &list);
        struct dns_cname to = {.ttl_s = reply->cfg->node_ttl_s};
        if (build_target_name(&answer, &answer.set->targets[number], &to.name) &&
            write_record_pointing_to_name(reply, &owner, DNSMSG_NS, &to)) {
            picked[count++] = (struct dns_srv_target){number, 0};
        }
    }
    write_additional_section(&answer, picked, count);
}
