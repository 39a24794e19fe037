/* Implements the forwarder as the state of an edge thread that has neither a node nor a zone. */
#include "dns/dns_forwarder.h"

#include "dns/dns_priv.h"

struct dns_forwarder {
    struct dns_thread_state edge;
};

struct dns_forwarder *dns_forwarder_new(struct loop *loop, const struct dns_cfg *cfg)
{
    CHECK(cfg->recursor_count > 0);
    struct dns_forwarder *forwarder = mem_alloc_aligned(64, sizeof(*forwarder));
    struct dns_thread_state *edge = &forwarder->edge;
    edge->cfg = cfg;
    edge->loop = loop;
    edge->open = 1; /* never released, because dns_thread_state_unref would then close the zone */
    edge->message = mem_resize(NULL, DNSMSG_MESSAGE_MAX);
    list_init(&edge->lookups);
    dns_lru_init(&edge->cache, DNS_CACHE_BYTES);
    return forwarder;
}

void dns_forwarder_free(struct dns_forwarder *forwarder)
{
    if (forwarder == NULL) {
        return;
    }
    struct dns_thread_state *edge = &forwarder->edge;
    dns_lookups_abort(edge);
    while (edge->lookup_count > 0) {
        loop_turn(edge->loop, CLK_NEVER);
    }
    dns_lru_clear(&edge->cache);
    mem_free(edge->message);
    mem_free(forwarder);
}

static struct dns_request make_forwarder_request(struct dns_forwarder *forwarder,
                                                 struct dns_forward_request *forward)
{
    return (struct dns_request){.edge = &forwarder->edge,
                                .forward = forward,
                                .max = forward->max,
                                .may_recurse = true,
                                .query = *forward->query};
}

static enum dns_name_kind requested_name_kind(const struct dns_request *request)
{
    struct dns_parsed_name subject;
    dns_parse_name(request->edge->cfg, dns_request_current_name(request), &subject);
    return subject.kind;
}

/* Starts the lookup if `is_needed` and the query is of a supported kind. */
static bool start_lookup_if_needed(struct dns_request *request, bool is_needed)
{
    if (!is_needed || dns_validate_query(&request->query, DNSMSG_NOERROR) != DNS_ANSWERED) {
        return false;
    }
    dns_lookup_start(request);
    return true;
}

bool dns_forwarder_try_forward_query(struct dns_forwarder *forwarder,
                                     struct dns_forward_request *forward)
{
    struct dns_request request = make_forwarder_request(forwarder, forward);
    return start_lookup_if_needed(&request, requested_name_kind(&request) == DNS_FOREIGN);
}

/* Copies the response's answer section to request->aliases. Returns false if the section has
 * anything but a short chain of aliases. */
static bool copy_cname_chain(struct dnsmsg_reader *reader, struct dns_request *request)
{
    struct dnsmsg_record record;
    while (reader->left[DNSMSG_ANSWER] > 0) {
        if (request->alias_count == DNS_ALIASES_MAX ||
            dnsmsg_read_record(reader, &record) != ERR_OK || record.type != DNSMSG_CNAME) {
            return false;
        }
        request->aliases[request->alias_count++] =
            (struct dns_cname){.ttl_s = record.ttl_s, .name = record.names[0]};
    }
    return true;
}

bool dns_forwarder_follow_cname(struct dns_forwarder *forwarder,
                                struct dns_forward_request *forward, struct bytes response)
{
    struct dns_request request = make_forwarder_request(forwarder, forward);
    struct dnsmsg_reader reader;
    struct dnsmsg_question question;
    enum dns_name_kind kind = requested_name_kind(&request);
    bool has_name = dnsmsg_read_begin(response, &reader, &question) == ERR_OK &&
                    (reader.flags & DNSMSG_RCODE) == DNSMSG_NOERROR;
    if (kind == DNS_FOREIGN || !has_name) {
        return start_lookup_if_needed(&request, kind == DNS_FOREIGN || kind == DNS_REVERSE);
    }
    return start_lookup_if_needed(
        &request, question.type != DNSMSG_CNAME && question.type != DNSMSG_ANY &&
                      (reader.flags & DNSMSG_TC) == 0 && copy_cname_chain(&reader, &request) &&
                      requested_name_kind(&request) == DNS_FOREIGN);
}
