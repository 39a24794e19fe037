/* Implements the forwarder as the state of an edge thread that has neither a node nor a zone. */
#include "dns/dns_forwarder.h"

#include "dns/dns_priv.h"

struct dns_forwarder {
    struct dns_edge edge;
};

struct dns_forwarder *dns_forwarder_new(struct loop *loop, const struct dns_cfg *cfg)
{
    CHECK(cfg->recursor_count > 0);
    struct dns_forwarder *forwarder = mem_alloc_aligned(64, sizeof(*forwarder));
    struct dns_edge *edge = &forwarder->edge;
    edge->cfg = cfg;
    edge->loop = loop;
    edge->open = 1; /* never released, because dns_edge_release would then close the zone */
    edge->message = mem_resize(NULL, DNSMSG_MESSAGE_MAX);
    list_init(&edge->lookups);
    dns_shelf_init(&edge->cache, DNS_CACHE_BYTES);
    return forwarder;
}

void dns_forwarder_free(struct dns_forwarder *forwarder)
{
    if (forwarder == NULL) {
        return;
    }
    struct dns_edge *edge = &forwarder->edge;
    dns_lookups_end(edge);
    while (edge->lookup_count > 0) {
        loop_turn(edge->loop, CLK_NEVER);
    }
    dns_shelf_clear(&edge->cache);
    mem_free(edge->message);
    mem_free(forwarder);
}

static struct dns_ask forwarder_ask(struct dns_forwarder *forwarder, struct dns_forward *forward)
{
    return (struct dns_ask){.edge = &forwarder->edge,
                            .forward = forward,
                            .max = forward->max,
                            .may_recurse = true,
                            .query = *forward->query};
}

static enum dns_about forwarder_about(const struct dns_ask *ask)
{
    struct dns_subject subject;
    dns_subject_of(ask->edge->cfg, dns_ask_name(ask), &subject);
    return subject.about;
}

/* Starts the lookup if `is_needed` and the query is of a supported kind. */
static bool forwarder_look_up(struct dns_ask *ask, bool is_needed)
{
    if (!is_needed || dns_query_fault(&ask->query, DNSMSG_NOERROR) != DNS_ANSWERED) {
        return false;
    }
    dns_lookup_start(ask);
    return true;
}

bool dns_forwarder_start(struct dns_forwarder *forwarder, struct dns_forward *forward)
{
    struct dns_ask ask = forwarder_ask(forwarder, forward);
    return forwarder_look_up(&ask, forwarder_about(&ask) == DNS_FOREIGN);
}

/* Copies the response's answer section to request->aliases. Returns false if the section has
 * anything but a short chain of aliases. */
static bool forwarder_take_aliases(struct dnsmsg_reader *reader, struct dns_ask *ask)
{
    struct dnsmsg_record record;
    while (reader->left[DNSMSG_ANSWER] > 0) {
        if (ask->alias_count == DNS_ALIASES_MAX || dnsmsg_read_record(reader, &record) != ERR_OK ||
            record.type != DNSMSG_CNAME) {
            return false;
        }
        ask->aliases[ask->alias_count++] =
            (struct dns_alias){.ttl_s = record.ttl_s, .name = record.names[0]};
    }
    return true;
}

bool dns_forwarder_continue(struct dns_forwarder *forwarder, struct dns_forward *forward,
                            struct bytes response)
{
    struct dns_ask ask = forwarder_ask(forwarder, forward);
    struct dnsmsg_reader reader;
    struct dnsmsg_question question;
    enum dns_about about = forwarder_about(&ask);
    bool has_name = dnsmsg_read_begin(response, &reader, &question) == ERR_OK &&
                    (reader.flags & DNSMSG_RCODE) == DNSMSG_NOERROR;
    if (about == DNS_FOREIGN || !has_name) {
        return forwarder_look_up(&ask, about == DNS_FOREIGN || about == DNS_REVERSE);
    }
    return forwarder_look_up(&ask, question.type != DNSMSG_CNAME && question.type != DNSMSG_ANY &&
                                       (reader.flags & DNSMSG_TC) == 0 &&
                                       forwarder_take_aliases(&reader, &ask) &&
                                       forwarder_about(&ask) == DNS_FOREIGN);
}
