/* Writes the DNS records for services, nodes and addresses. */
#include "clk/clk_now.h"
#include "coordinate_controller/coordinate_controller.h"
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
struct offer {
    struct dns_reply *reply;
    struct dns_set *set;
    const struct dns_owner *owner;
    struct bytes domain;
    const struct access_holder *who; /* token for ACL checks; NULL if no checks are made */
    struct coordinate_controller_origin origin; /* targets nearest to this origin come first */
    bool has_tag;
    bool hides_nodes; /* true if the token may not read all nodes */
    uint64_t tag;
    uint32_t ttl_s;
    uint32_t left; /* number of records that may still be added */
};

static bool offer_shows(const struct offer *offer, enum access_resource resource, struct bytes name)
{
    return offer->who == NULL || access_may(offer->who, resource, ACCESS_READ, name);
}

static bool is_offered(void *context, const struct dns_set *set, const struct dns_target *target)
{
    const struct offer *offer = context;
    struct bytes tags = dns_set_text(set, target->tags);
    bool fits = !offer->has_tag;
    for (size_t i = 0; i < tags.len && !fits; i += sizeof(offer->tag)) {
        fits = get_u64(tags.data + i) == offer->tag;
    }
    return fits && (!offer->hides_nodes ||
                    offer_shows(offer, ACCESS_NODE, dns_set_text(set, target->owner)));
}

/* Returns the targets of kind `choice` that pass the tag and ACL filters. The list is valid until
 * the next call. */
static struct dns_list offered(struct offer *offer, enum dns_choice choice)
{
    struct dns_list list = offer->set->lists[choice];
    struct buf *room = &offer->reply->ask->edge->chosen;
    if (list.count > 0 && (offer->has_tag || offer->hides_nodes)) {
        /* the buffer's limit is as large as a whole set */
        CHECK_OK(buf_reserve(room, offer->set->count * sizeof(*list.at)));
        list.at = (void *)room->data;
        dns_set_choose(offer->set, choice, is_offered, offer, &list);
    }
    return list;
}

static int by_target_rank(const void *left, const void *right, void *context)
{
    const struct dns_target *targets = context;
    uint64_t a = targets[*(const uint32_t *)left].rank;
    uint64_t b = targets[*(const uint32_t *)right].rank;
    return (a > b) - (a < b);
}

/* Returns the filtered targets, ready for draw_target. If the query has an origin node, they are
 * sorted by distance from that node. */
static struct dns_list lined_up(struct offer *offer, enum dns_choice choice)
{
    struct dns_list list = offered(offer, choice);
    if (offer->origin.node != 0) {
        for (uint32_t i = 0; i < list.count; i++) {
            struct dns_target *target = &offer->set->targets[list.at[i]];
            target->rank = (uint64_t)coordinate_controller_rtt_rank(&offer->origin, target->node)
                               << 32 |
                           rnd_u64(loop_rnd(offer->reply->ask->edge->loop)) >> 32;
        }
        qsort_r(list.at, list.count, sizeof(*list.at), by_target_rank, offer->set->targets);
    }
    return list;
}

/* Removes and returns one target from the list: the nearest if the query has an origin, otherwise a
 * random target (one step of a Fisher-Yates shuffle). */
static uint32_t draw_target(const struct offer *offer, struct dns_list *list)
{
    uint32_t *one = list->at;
    if (offer->origin.node == 0) {
        one += rnd_below(loop_rnd(offer->reply->ask->edge->loop), list->count);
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
static void note_cut(const struct offer *offer)
{
    struct dns_reply *reply = offer->reply;
    bool is_empty = reply->w.counts[DNSMSG_ANSWER] == 0;
    if (offer->owner->section == DNSMSG_ANSWER && reply->ask->conn == NULL &&
        (is_empty || !reply->cfg->is_silent)) {
        reply->flags |= DNSMSG_TC;
    }
}

static bool write_ip(struct dns_reply *reply, const struct dns_owner *owner,
                     const struct dns_ip *ip, uint32_t ttl_s)
{
    return dnsmsg_write_record(&reply->w,
                               &(struct dnsmsg_out){.section = owner->section,
                                                    .type = ip->len == 4 ? DNSMSG_A : DNSMSG_AAAA,
                                                    .ttl_s = ttl_s,
                                                    .owner = owner->name,
                                                    .owner_at = owner->at,
                                                    .before = bytes_of(ip->bytes, ip->len)});
}

static bool write_pointing(struct dns_reply *reply, const struct dns_owner *owner, uint16_t type,
                           const struct dns_alias *to)
{
    return dnsmsg_write_record(&reply->w, &(struct dnsmsg_out){.section = owner->section,
                                                               .type = type,
                                                               .ttl_s = to->ttl_s,
                                                               .owner = owner->name,
                                                               .owner_at = owner->at,
                                                               .names = {dnsmsg_wire(&to->name)}});
}

/* Builds the target's fully qualified name. Returns false if the name is too long once the domain
 * is appended. */
static bool name_of_target(const struct offer *offer, const struct dns_target *target,
                           struct dnsmsg_name *ret_name)
{
    struct bytes domain = target->ip.len > 0 ? offer->domain : bytes_of("", 1);
    return dnsmsg_name_join(dns_set_text(offer->set, target->name), domain, ret_name);
}

static void write_addresses(struct offer *offer, enum dns_choice choice)
{
    struct dns_list list = lined_up(offer, choice);
    uint32_t most = offer->reply->cfg->addresses;
    for (uint32_t i = 0; list.count > 0 && (most == 0 || i < most); i++) {
        const struct dns_target *target = &offer->set->targets[draw_target(offer, &list)];
        if (offer->left == 0 || !write_ip(offer->reply, offer->owner, &target->ip, offer->ttl_s)) {
            note_cut(offer);
            return;
        }
        offer->left--;
    }
}

/* Writes the node's metadata as TXT records. Returns false if not all records fit. */
static bool write_metas(struct offer *offer, const struct dns_owner *owner,
                        const struct dns_target *target)
{
    struct dnsmsg_out text = {.section = owner->section,
                              .type = DNSMSG_TXT,
                              .ttl_s = offer->ttl_s,
                              .owner = owner->name,
                              .owner_at = owner->at};
    bool fits = true;
    for (struct reader r = reader_of(dns_set_text(offer->set, target->metas));
         fits && reader_left(&r) > 0;) {
        text.before = read_blob(&r, reader_left(&r));
        fits = dnsmsg_write_record(&offer->reply->w, &text);
    }
    return fits;
}

/* ---- SRV records ----------------------------------------------------------------------------- */

/* Writes an SRV target's addresses to the additional section (RFC 2782), if the target belongs to
 * this zone. */
static void write_glue(struct offer *offer, const struct dns_picked *picked)
{
    const struct dns_target *target = &offer->set->targets[picked->target];
    struct dnsmsg_name name;
    struct dns_subject subject;
    struct dns_alias alias;
    (void)name_of_target(offer, target, &name);
    const struct dns_owner owner = {DNSMSG_ADDITIONAL, dnsmsg_wire(&name), picked->name_at};
    if (target->ip.len > 0) {
        (void)write_ip(offer->reply, &owner, &target->ip, offer->ttl_s);
        return;
    }
    dns_subject_of(offer->reply->cfg, &name, &subject);
    if (subject.about == DNS_NODE || subject.about == DNS_SERVICE) {
        enum err err = dns_records_write(offer->reply, &subject, DNSMSG_ANY, &owner, &alias);
        (void)err; /* the client can query any missing address itself */
    }
}

static void write_all_glue(struct offer *offer, struct dns_picked *picked, size_t count)
{
    size_t hosts = 0;
    offer->set->marks++;
    for (size_t i = 0; i < count; i++) {
        if (dns_set_mark(offer->set, picked[i].target, DNS_SAME_HOST)) {
            picked[hosts++] = picked[i];
        }
    }
    for (size_t i = 0; i < hosts; i++) {
        write_glue(offer, &picked[i]);
    }
    for (size_t i = 0; i < hosts; i++) { /* Add the metadata records if space remains. */
        const struct dns_target *target = &offer->set->targets[picked[i].target];
        struct dnsmsg_name name;
        if (target->metas.len > 0 && name_of_target(offer, target, &name)) {
            const struct dns_owner owner = {DNSMSG_ADDITIONAL, dnsmsg_wire(&name),
                                            picked[i].name_at};
            (void)write_metas(offer, &owner, target);
        }
    }
}

static bool write_place(struct offer *offer, const struct dns_target *target, struct bytes name)
{
    uint8_t head[SRV_HEAD];
    dnsmsg_put_u16(head, SRV_PRIORITY);
    dnsmsg_put_u16(head + 2, target->weight);
    dnsmsg_put_u16(head + 4, target->port);
    return dnsmsg_write_record(&offer->reply->w,
                               &(struct dnsmsg_out){.section = DNSMSG_ANSWER,
                                                    .type = DNSMSG_SRV,
                                                    .ttl_s = offer->ttl_s,
                                                    .owner = offer->owner->name,
                                                    .owner_at = offer->owner->at,
                                                    .before = bytes_of(head, sizeof(head)),
                                                    .names = {name}});
}

/* Writes SRV records and the address records of their targets. In a UDP response each SRV record
 * reserves space for its address, because some clients make no follow-up query. */
static void write_places(struct offer *offer)
{
    struct dnsmsg_writer *w = &offer->reply->w;
    struct dns_picked *picked = offer->reply->ask->edge->picked;
    struct dns_list list = lined_up(offer, DNS_PLACES);
    size_t room = w->room;
    size_t count = 0;
    while (list.count > 0 && count < DNS_PICKED_MAX) {
        uint32_t number = draw_target(offer, &list);
        const struct dns_target *target = &offer->set->targets[number];
        struct dnsmsg_name name;
        if (!name_of_target(offer, target, &name)) {
            continue;
        }
        size_t glue = 2u + DNSMSG_RECORD_HEAD + target->ip.len;
        w->room -= offer->reply->ask->conn == NULL && target->ip.len > 0 ? glue : 0;
        if (count == offer->left || !write_place(offer, target, dnsmsg_wire(&name))) {
            note_cut(offer);
            break;
        }
        picked[count++] = (struct dns_picked){number, (uint32_t)(w->len - name.len)};
    }
    w->room = room;
    write_all_glue(offer, picked, count);
}

/* ---- resolving names ------------------------------------------------------------------------- */

/* Returns the client's IP address as text: from the EDNS client subnet option (RFC 7871) if
 * present, otherwise the query's source address. */
static struct bytes ip_of_asker(const struct dns_ask *ask, char dest[NET_IP_TEXT_MAX])
{
    const struct dnsmsg_query *query = &ask->query;
    struct net_addr addr = ask->path.peer;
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
static enum err offer_as_prepared(struct offer *offer)
{
    const struct dns_ask *ask = offer->reply->ask;
    struct dns_edge *edge = ask->edge;
    const struct dns_prepared *query = &offer->set->query;
    struct bytes near = dns_set_text(offer->set, query->near);
    char ip[NET_IP_TEXT_MAX];
    if (offer->who != NULL && query->has_token) {
        offer->who = access_by_secret(token_cache_table_unconfirmed(edge->node), query->token,
                                      clk_cluster_ms());
        if (offer->who == NULL) {
            return ERR_DENIED;
        }
    }
    if (near.len > 0 && edge->zone.view != NULL) {
        offer->reply->is_for_subnet = bytes_eq_str(near, "_ip");
        offer->origin = coordinate_controller_find_origin(edge->node, edge->zone.view->txn, near,
                                                          ip_of_asker(ask, ip));
    }
    return offer_shows(offer, ACCESS_SERVICE, dns_set_text(offer->set, query->service))
               ? ERR_OK
               : ERR_NOT_FOUND;
}

/* Returns the TTL of the offer's records. The set's TTL follows the node's settings, so it is
 * computed again for a client agent that sent its own. */
static uint32_t offer_ttl_s(const struct offer *offer, enum dns_about about, struct bytes name)
{
    const struct dns_cfg *cfg = offer->reply->cfg;
    const struct dns_set *set = offer->set;
    if (cfg == offer->reply->ask->edge->cfg || about == DNS_REVERSE || set->query.has_ttl) {
        return set->ttl_s;
    }
    return about == DNS_NODE
               ? cfg->node_ttl_s
               : dns_service_ttl_s(cfg, about == DNS_QUERY ? dns_set_text(set, set->query.service)
                                                           : name);
}

static enum err offer_open(struct offer *offer, enum dns_about about, struct bytes name)
{
    const struct dns_ask *ask = offer->reply->ask;
    offer->who = offer->reply->who;
    if (about == DNS_SERVICE && !offer_shows(offer, ACCESS_SERVICE, name)) {
        return ERR_NOT_FOUND;
    }
    bool only_passing = about == DNS_SERVICE && offer->reply->cfg->only_passing;
    enum err err =
        dns_zone_find(&ask->edge->zone, only_passing ? DNS_PASSING : about, name, &offer->set);
    offer->ttl_s = err == ERR_OK ? offer_ttl_s(offer, about, name) : 0;
    if (err == ERR_OK && about == DNS_QUERY) {
        err = offer_as_prepared(offer);
    }
    offer->hides_nodes = offer->who != NULL &&
                         !access_may_all(offer->who, ACCESS_NODE, ACCESS_READ, bytes_of(NULL, 0));
    offer->left =
        ask->conn == NULL && !ask->query.has_edns ? offer->reply->cfg->udp_answers : UINT32_MAX;
    return err;
}

/* Writes the records of the requested type, or returns ERR_INCOMPLETE with a CNAME target in
 * `*ret_alias`. A name either has addresses or is an alias, never both (RFC 1034 section 3.6.2). */
static enum err write_offer(struct offer *offer, uint16_t type, struct dns_alias *ret_alias)
{
    size_t len = offer->reply->w.len;
    if (type == DNSMSG_SRV) {
        write_places(offer);
    }
    if (type == DNSMSG_A || type == DNSMSG_ANY) {
        write_addresses(offer, DNS_V4);
    }
    if (type == DNSMSG_AAAA || type == DNSMSG_ANY) {
        write_addresses(offer, DNS_V6);
    }
    if (offer->reply->w.len > len || offered(offer, DNS_V4).count > 0 ||
        offered(offer, DNS_V6).count > 0) {
        return ERR_OK;
    }
    struct dns_list named = lined_up(offer, DNS_NAMED);
    if (named.count == 0) {
        return ERR_NOT_FOUND;
    }
    if (type != DNSMSG_A && type != DNSMSG_AAAA && type != DNSMSG_ANY && type != DNSMSG_CNAME) {
        return ERR_OK;
    }
    ret_alias->ttl_s = offer->ttl_s;
    (void)name_of_target(offer, &offer->set->targets[draw_target(offer, &named)], &ret_alias->name);
    return ERR_INCOMPLETE;
}

/* Writes the records of a node. The node's metadata is the answer to a TXT query, and goes in the
 * additional section of an address response. */
static enum err write_node_offer(struct offer *offer, uint16_t type, struct dns_alias *ret_alias)
{
    struct dns_owner owner = *offer->owner;
    size_t len = offer->reply->w.len;
    enum err err = write_offer(offer, type == DNSMSG_SRV ? 0 : type, ret_alias);
    if (err != ERR_OK || owner.section != DNSMSG_ANSWER) {
        return err;
    }
    if (type == DNSMSG_TXT || type == DNSMSG_ANY) {
        offer->reply->flags |= write_metas(offer, &owner, offer->set->targets) ? 0 : DNSMSG_TC;
    } else if (offer->reply->w.len > len) {
        owner.section = DNSMSG_ADDITIONAL;
        (void)write_metas(offer, &owner, offer->set->targets);
    }
    return ERR_OK;
}

/* Writes the PTR record for an IP address: the name of a node with that address if there is such a
 * node, otherwise the name of a service. */
static enum err write_reverse(struct offer *offer, const struct dns_ip *ip, uint16_t type)
{
    const struct dns_set *set = offer->set;
    size_t low = 0;
    for (size_t high = set->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        bool is_below = memcmp(&set->targets[middle].ip, ip, sizeof(*ip)) < 0;
        low = is_below ? middle + 1 : low;
        high = is_below ? high : middle;
    }
    for (; low < set->count && memcmp(&set->targets[low].ip, ip, sizeof(*ip)) == 0; low++) {
        const struct dns_target *target = &set->targets[low];
        struct dns_alias to = {.ttl_s = offer->ttl_s};
        if (!offer_shows(offer, target->is_service ? ACCESS_SERVICE : ACCESS_NODE,
                         dns_set_text(set, target->owner)) ||
            !name_of_target(offer, target, &to.name)) {
            continue;
        }
        if ((type == DNSMSG_PTR || type == DNSMSG_ANY) &&
            !write_pointing(offer->reply, offer->owner, DNSMSG_PTR, &to)) {
            note_cut(offer);
        }
        return ERR_OK;
    }
    return ERR_NOT_FOUND;
}

enum err dns_records_write(struct dns_reply *reply, const struct dns_subject *subject,
                           uint16_t type, const struct dns_owner *owner,
                           struct dns_alias *ret_alias)
{
    struct dns_edge *edge = reply->ask->edge;
    struct offer offer = {.reply = reply, .owner = owner, .domain = subject->domain};
    if (subject->about == DNS_ADDRESS) {
        if ((type == DNSMSG_ANY || type == (subject->ip.len == 4 ? DNSMSG_A : DNSMSG_AAAA)) &&
            !write_ip(reply, owner, &subject->ip, reply->cfg->node_ttl_s)) {
            note_cut(&offer);
        }
        return ERR_OK;
    }
    if (subject->about == DNS_FOREIGN || subject->about == DNS_NOTHING) {
        return ERR_NOT_FOUND;
    }
    TRY(offer_open(&offer, subject->about, subject->name));
    if (subject->about == DNS_REVERSE) {
        return write_reverse(&offer, &subject->ip, type);
    }
    offer.has_tag = subject->tag.len > 0;
    offer.tag = offer.has_tag ? dns_zone_tag(&edge->zone, subject->tag) : 0;
    return subject->about == DNS_NODE ? write_node_offer(&offer, type, ret_alias)
                                      : write_offer(&offer, type, ret_alias);
}

/* ---- SOA and NS records of the domain -------------------------------------------------------- */

void dns_records_soa(struct dns_reply *reply, enum dnsmsg_section section, struct bytes domain)
{
    struct dnsmsg_name server;
    struct dnsmsg_name mailbox;
    /* The last number (the negative-caching TTL) stays 0, so that resolvers do not cache missing
     * names. */
    uint8_t numbers[20] = {0};
    (void)dnsmsg_name_join(bytes_of("\2ns", sizeof("\2ns")), domain, &server);
    (void)dnsmsg_name_join(bytes_of("\12hostmaster", sizeof("\12hostmaster")), domain, &mailbox);
    put_u32_be(numbers, (uint32_t)(loop_wall_ms(reply->ask->edge->loop) / 1000));
    put_u32_be(numbers + 4, SOA_REFRESH_S);
    put_u32_be(numbers + 8, SOA_RETRY_S);
    put_u32_be(numbers + 12, SOA_EXPIRE_S);
    const struct dnsmsg_out soa = {.section = section,
                                   .type = DNSMSG_SOA,
                                   .owner = domain,
                                   .names = {dnsmsg_wire(&server), dnsmsg_wire(&mailbox)},
                                   .after = bytes_of(numbers, sizeof(numbers))};
    if (!dnsmsg_write_record(&reply->w, &soa)) {
        reply->flags |= DNSMSG_TC;
    }
}

void dns_records_servers(struct dns_reply *reply, enum dnsmsg_section section, struct bytes domain)
{
    const struct dns_owner owner = {section, domain, 0};
    struct offer offer = {.reply = reply, .owner = &owner, .domain = domain};
    struct dns_picked picked[SERVERS_MAX];
    size_t count = 0;
    if (offer_open(&offer, DNS_SERVICE, BYTES_LITERAL("consul")) != ERR_OK) {
        return;
    }
    for (struct dns_list list = offered(&offer, DNS_PLACES);
         list.count > 0 && count < SERVERS_MAX;) {
        uint32_t number = draw_target(&offer, &list);
        struct dns_alias to = {.ttl_s = reply->cfg->node_ttl_s};
        if (name_of_target(&offer, &offer.set->targets[number], &to.name) &&
            write_pointing(reply, &owner, DNSMSG_NS, &to)) {
            picked[count++] = (struct dns_picked){number, 0};
        }
    }
    write_all_glue(&offer, picked, count);
}
