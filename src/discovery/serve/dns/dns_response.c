/* Builds the response to a DNS query: follows CNAME aliases, and chooses the error response when
 * the query cannot be resolved. */
#include "dns/dns_priv.h"

#include "clk/clk_now.h"
#include "dns/dns_agent_override.h"
#include "log/log.h"
#include "token_cache/token_cache_denials.h"
#include "token_cache/token_cache_service.h"
#include "token_use/token_use.h"

#define TRUNCATION_LOG_PAUSE CLK_S(60)

/* Extended DNS Error codes (RFC 8914 section 4). */
enum {
    WHY_OTHER = 0,
    WHY_NOT_READY = 14,
    WHY_PROHIBITED = 18,
    WHY_NOT_AUTHORITATIVE = 20,
    WHY_NOT_SUPPORTED = 21,
    WHY_UNREACHABLE = 22,
    WHY_NOTHING = UINT16_MAX /* no extended error; the response code is enough */
};

/* clang-format off */
static const struct {
    const char *name;
    enum dnsmsg_rcode code;
    uint16_t why;
} OUTCOMES[DNS_OUTCOMES] = {
    [DNS_ANSWERED] =         {"answered",         DNSMSG_NOERROR,  WHY_NOTHING},
    [DNS_NO_NAME] =          {"no_name",          DNSMSG_NXDOMAIN, WHY_NOTHING},
    [DNS_MALFORMED] =        {"malformed",        DNSMSG_FORMERR,  WHY_NOTHING},
    [DNS_OTHER_EDNS] =       {"other_edns",       DNSMSG_BADVERS,  WHY_NOTHING},
    [DNS_NOT_IMPLEMENTED] =        {"not_built",        DNSMSG_NOTIMP,   WHY_NOT_SUPPORTED},
    [DNS_NO_RECURSORS] =     {"no_recursors",     DNSMSG_REFUSED,  WHY_NOT_AUTHORITATIVE},
    [DNS_NO_RECURSION] =     {"no_recursion",     DNSMSG_REFUSED,  WHY_PROHIBITED},
    [DNS_NO_TOKENS_YET] =    {"no_tokens_yet",    DNSMSG_REFUSED,  WHY_PROHIBITED},
    [DNS_UNKNOWN_TOKEN] =    {"unknown_token",    DNSMSG_SERVFAIL, WHY_PROHIBITED},
    [DNS_NOT_READY] =        {"not_ready",        DNSMSG_SERVFAIL, WHY_NOT_READY},
    [DNS_OTHER_DATACENTER] = {"other_datacenter", DNSMSG_SERVFAIL, WHY_UNREACHABLE},
    [DNS_RECURSORS_FAILED] = {"recursors_failed", DNSMSG_SERVFAIL, WHY_UNREACHABLE},
    [DNS_BUSY] =             {"busy",             DNSMSG_SERVFAIL, WHY_OTHER},
    [DNS_SENT_TO_TCP] =      {"sent_to_tcp",      DNSMSG_NOERROR,  WHY_NOTHING},
    [DNS_DROPPED] =          {"dropped",          DNSMSG_NOERROR,  WHY_NOTHING},
};

/* clang-format on */

const char *dns_outcome_name(enum dns_outcome outcome)
{
    return OUTCOMES[outcome].name;
}

static bool can_recurse(const struct dns_request *request)
{
    return request->may_recurse && !request->agent_recurses &&
           request->edge->cfg->recursor_count > 0;
}

/* Starts writing a response. May be called again to discard a partly written response. */
static void begin_response(struct dns_response_builder *reply, struct dns_request *request)
{
    reply->request = request;
    reply->is_for_subnet = false;
    reply->omits_answers = false;
    reply->flags = DNSMSG_QR | (can_recurse(request) || request->agent_recurses ? DNSMSG_RA : 0);
    dnsmsg_write_begin(&reply->w, dns_response_buffer(request), request->max, &request->query);
}

/* Writes the name in lower case with dots between its labels, and returns the text. */
static struct bytes format_name(const struct dnsmsg_name *name, struct dnsmsg_name *dest)
{
    dnsmsg_name_lower(name, dest);
    for (size_t at = 0; at < name->len && name->wire[at] > 0; at += 1u + name->wire[at]) {
        dest->wire[at] = '.';
    }
    return name->len > 2 ? bytes_of(dest->wire + 1, name->len - 2u) : BYTES_LITERAL(".");
}

static const char *truncation_reason(const struct dns_request *request, enum dns_outcome outcome)
{
    if (outcome == DNS_SENT_TO_TCP) {
        return "rate";
    }
    if (request->conn != NULL) {
        return "size";
    }
    if (!request->query.has_edns) {
        return "no_edns";
    }
    return request->may_recurse ? "size" : "untrusted";
}

static void log_truncation(const struct dns_request *request, enum dns_outcome outcome)
{
    struct dns_thread_state *edge = request->edge;
    struct dnsmsg_name text;
    char client[NET_IP_TEXT_MAX];
    /* A query that an agent forwards to its own recursors has no address here. */
    if (!request->query.has_question || request->forward != NULL) {
        return;
    }
    const struct bytes name = format_name(&request->query.question.name, &text);
    const clk_ns now = loop_now(edge->loop);
    clk_ns *logged_at =
        &edge->truncation_logged_at[hash_bytes(edge->cache.seed, name) % DNS_TRUNCATION_SLOTS];
    if (*logged_at == 0 || now - *logged_at >= TRUNCATION_LOG_PAUSE) {
        struct net_addr peer = request->path.peer;
        net_addr_unmap(&peer);
        *logged_at = now;
        log_event(LOG_DNS_RESPONSE_TRUNCATED, "name=%.*s client=%s reason=%s max_bytes=%zu",
                  BYTES_PRINT(name), net_ip_format(&peer, client),
                  truncation_reason(request, outcome), request->max);
    }
}

static void finish_and_send_response(struct dns_response_builder *reply, enum dns_outcome outcome)
{
    struct dns_stats *stats = &reply->request->edge->stats;
    uint16_t why = OUTCOMES[outcome].why;
    const struct dnsmsg_response_rcode_and_flags end = {
        .flags = reply->flags,
        .code = OUTCOMES[outcome].code,
        .why = why == WHY_NOTHING ? NULL : OUTCOMES[outcome].name,
        .why_code = why,
        .is_for_subnet = reply->is_for_subnet};
    metric_add(&stats->outcomes[outcome], 1);
    metric_add(&stats->truncated, (reply->flags & DNSMSG_TC) != 0 ? 1 : 0);
    if (reply->omits_answers || outcome == DNS_SENT_TO_TCP) {
        log_truncation(reply->request, outcome);
    }
    dns_send_response(reply->request, dnsmsg_write_end(&reply->w, &end));
}

void dns_respond_with_status_only(struct dns_request *request, enum dns_outcome outcome)
{
    struct dns_response_builder reply;
    begin_response(&reply, request);
    reply.flags |= outcome == DNS_SENT_TO_TCP ? DNSMSG_TC : 0;
    finish_and_send_response(&reply, outcome);
}

static void write_cname_record(struct dns_response_builder *reply, uint32_t number)
{
    const struct dns_request *request = reply->request;
    const struct dnsmsg_name *owner =
        number == 0 ? &request->query.question.name : &request->aliases[number - 1].name;
    const struct dnsmsg_record_to_write alias = {
        .section = DNSMSG_ANSWER,
        .type = DNSMSG_CNAME,
        .ttl_s = request->aliases[number].ttl_s,
        .owner = dnsmsg_name_bytes(owner),
        .names = {dnsmsg_name_bytes(&request->aliases[number].name)}};
    if (!dnsmsg_write_record(&reply->w, &alias)) {
        reply->flags |= DNSMSG_TC;
    }
}

/* Copies a recursor's records into the response, with their TTLs reduced by `age_s`.
 * Additional-section records that do not fit are omitted without setting the TC flag (RFC 2181
 * section 9). */
static void copy_recursor_records(struct dns_response_builder *reply, struct dnsmsg_reader *reader,
                                  uint32_t age_s)
{
    struct dnsmsg_record record;
    while ((reply->flags & DNSMSG_TC) == 0 && dnsmsg_read_record(reader, &record) == ERR_OK) {
        uint32_t ttl_s = dns_cache_capped_record_ttl_s(&record);
        record.ttl_s = ttl_s > age_s ? ttl_s - age_s : 0;
        if (record.type != DNSMSG_OPT && !dnsmsg_copy_record(&reply->w, &record)) {
            reply->flags |= record.section == DNSMSG_ADDITIONAL ? 0 : DNSMSG_TC;
            return;
        }
    }
}

void dns_respond_from_recursor(struct dns_request *request, struct bytes message, uint32_t age_s)
{
    struct dns_response_builder reply;
    struct dnsmsg_reader reader;
    struct dnsmsg_question question;
    enum dns_outcome outcome = request->alias_count > 0 ? DNS_ANSWERED : DNS_RECURSORS_FAILED;
    begin_response(&reply, request);
    for (uint32_t i = 0; i < request->alias_count; i++) {
        reply.flags |= DNSMSG_AA;
        write_cname_record(&reply, i);
    }
    if (dnsmsg_read_begin(message, &reader, &question) == ERR_OK) {
        outcome = (reader.flags & DNSMSG_RCODE) == DNSMSG_NXDOMAIN ? DNS_NO_NAME : DNS_ANSWERED;
        copy_recursor_records(&reply, &reader, age_s);
    }
    finish_and_send_response(&reply, outcome);
}

/* Sets `*ret_who` to the ACL token whose permissions apply to this query. Returns DNS_ANSWERED if
 * the query may proceed, otherwise the reason to reject it. */
static enum dns_outcome authorize_request(const struct dns_request *request,
                                          const struct access_holder **ret_who)
{
    struct dns_thread_state *edge = request->edge;
    const struct access_table *table = token_cache_table_nowait(edge->node);
    if (table == NULL) {
        return DNS_NOT_READY;
    }
    if (!access_is_on(table)) {
        bool is_closed = request->is_remote && node_config(node_edge_node(edge->node))->http_closed;
        *ret_who = NULL;
        return is_closed ? DNS_NO_TOKENS_YET : DNS_ANSWERED;
    }
    *ret_who = edge->token == NULL ? access_anonymous_token(table)
                                   : access_by_secret(table, edge->token, clk_cluster_ms());
    token_use_note(*ret_who, NULL);
    return DNS_ANSWERED;
}

/* Handles a name that this zone cannot resolve: forwards the query to a recursor if that is
 * allowed, and otherwise responds immediately. */
static void forward_or_reject(struct dns_response_builder *reply,
                              const struct dns_parsed_name *subject)
{
    struct dns_request *request = reply->request;
    if (can_recurse(request)) {
        dns_lookup_start(request);
    } else if (request->alias_count > 0) {
        finish_and_send_response(reply, DNS_ANSWERED);
    } else if (subject->kind == DNS_REVERSE) {
        finish_and_send_response(reply, DNS_NO_NAME);
    } else {
        dns_respond_with_status_only(
            request, request->edge->cfg->recursor_count > 0 ? DNS_NO_RECURSION : DNS_NO_RECURSORS);
    }
}

/* Returns the reason why a name in this zone cannot be served (unknown token, or another data
 * center), or DNS_ANSWERED if it can be served. */
static enum dns_outcome check_token_and_datacenter(const struct dns_response_builder *reply,
                                                   const struct dns_parsed_name *subject)
{
    const struct dns_thread_state *edge = reply->request->edge;
    const char *own = node_config(node_edge_node(edge->node))->datacenter;
    if (edge->token != NULL && reply->who == NULL &&
        access_is_on(token_cache_table_nowait(edge->node))) {
        return DNS_UNKNOWN_TOKEN;
    }
    bool is_elsewhere = subject->datacenter.len > 0 && subject->kind != DNS_ADDRESS &&
                        subject->kind != DNS_NOTHING &&
                        !bytes_eq_nocase(subject->datacenter, bytes_of_str(own));
    return is_elsewhere ? DNS_OTHER_DATACENTER : DNS_ANSWERED;
}

/* Records a lookup that the default policy deny would leave without results. */
static void predict_denial(const struct dns_response_builder *reply,
                           const struct dns_parsed_name *subject)
{
    const struct dns_request *request = reply->request;
    if ((subject->kind != DNS_SERVICE && subject->kind != DNS_NODE) ||
        !token_cache_predicts_denials(request->edge->node)) {
        return;
    }
    const enum access_resource resource = subject->kind == DNS_NODE ? ACCESS_NODE : ACCESS_SERVICE;
    struct denial_probe probe = {
        .edge = request->edge->node,
        .caller = reply->who,
        .request = {.wanted = {resource, ACCESS_READ, false, subject->name},
                    .protocol = "DNS",
                    .peer = request->path.peer,
                    .verb = BYTES_LITERAL("lookup of"),
                    .target = subject->name}};
    if (!denial_probe_begin(&probe)) {
        return;
    }
    /* An instance is listed only if its node is readable too. */
    if (denial_is_granted(&probe.strict, &probe.request.wanted)) {
        probe.request.wanted = (struct access_rule){.resource = ACCESS_NODE, .level = ACCESS_READ};
    }
    if (!denial_is_granted(&probe.strict, &probe.request.wanted)) {
        denial_probe_record(&probe);
    }
}

/* Responds to an SOA or NS query. As in Consul, every name in the domain returns the domain's
 * records. */
static void answer_soa_or_ns_query(struct dns_response_builder *reply, struct bytes domain)
{
    bool is_soa = reply->request->query.question.type == DNSMSG_SOA;
    if (is_soa) {
        dns_records_write_soa(reply, DNSMSG_ANSWER, domain);
    }
    dns_records_write_ns(reply, is_soa ? DNSMSG_AUTHORITY : DNSMSG_ANSWER, domain);
    finish_and_send_response(reply, DNS_ANSWERED);
}

/* Resolves the query's current name and responds. Returns false, without responding, if that name
 * is an alias whose target must be resolved next. */
static bool resolve_current_name(struct dns_response_builder *reply)
{
    struct dns_request *request = reply->request;
    uint16_t type = request->query.question.type;
    struct dns_parsed_name subject;
    struct dns_cname alias;
    const struct dns_record_name_and_section owner = {
        DNSMSG_ANSWER, dnsmsg_name_bytes(dns_request_current_name(request)),
        request->alias_count == 0 ? DNSMSG_HEADER : 0};
    dns_parse_name(reply->cfg, dns_request_current_name(request), &subject);
    enum dns_outcome hindrance =
        subject.kind == DNS_FOREIGN ? DNS_ANSWERED : check_token_and_datacenter(reply, &subject);
    bool is_own = subject.kind != DNS_FOREIGN && subject.kind != DNS_REVERSE;
    if (hindrance != DNS_ANSWERED) {
        dns_respond_with_status_only(request, hindrance);
        return true;
    }
    if (is_own && (type == DNSMSG_SOA || type == DNSMSG_NS)) {
        answer_soa_or_ns_query(reply, subject.domain);
        return true;
    }
    if (subject.kind != DNS_FOREIGN) {
        reply->service = dns_find_calling_service(request);
    }
    predict_denial(reply, &subject);
    size_t count = reply->w.counts[DNSMSG_ANSWER];
    enum err err = dns_records_write(reply, &subject, type, &owner, &alias);
    if (err == ERR_INCOMPLETE && request->alias_count < DNS_ALIASES_MAX) {
        request->aliases[request->alias_count] = alias;
        write_cname_record(reply, request->alias_count++);
        if (type != DNSMSG_CNAME && type != DNSMSG_ANY && (reply->flags & DNSMSG_TC) == 0) {
            return false;
        }
    }
    if (err == ERR_NOT_FOUND && !is_own) {
        forward_or_reject(reply, &subject);
    } else if (err != ERR_OK && err != ERR_NOT_FOUND && err != ERR_INCOMPLETE) {
        dns_respond_with_status_only(request, err == ERR_DENIED    ? DNS_UNKNOWN_TOKEN
                                              : err == ERR_TIMEOUT ? DNS_BUSY
                                                                   : DNS_NOT_READY);
    } else {
        /* A negative response includes the SOA record (RFC 2308 section 3). */
        if (is_own && err != ERR_INCOMPLETE && reply->w.counts[DNSMSG_ANSWER] == count) {
            dns_records_write_soa(reply, DNSMSG_AUTHORITY, subject.domain);
        }
        finish_and_send_response(reply, err == ERR_NOT_FOUND ? DNS_NO_NAME : DNS_ANSWERED);
    }
    return true;
}

enum dns_outcome dns_validate_query(const struct dnsmsg_query *query, enum dnsmsg_rcode code)
{
    const struct dnsmsg_question *question = &query->question;
    if (code != DNSMSG_NOERROR) {
        return code == DNSMSG_FORMERR   ? DNS_MALFORMED
               : code == DNSMSG_BADVERS ? DNS_OTHER_EDNS
                                        : DNS_NOT_IMPLEMENTED;
    }
    bool is_built = question->type != DNSMSG_AXFR && question->type != DNSMSG_IXFR &&
                    (question->class == DNSMSG_CLASS_IN || question->class == DNSMSG_ANY);
    return is_built ? DNS_ANSWERED : DNS_NOT_IMPLEMENTED;
}

void dns_respond(struct dns_request *request, struct bytes message, enum dnsmsg_rcode code)
{
    struct dns_thread_state *edge = request->edge;
    struct dns_response_builder reply;
    enum dns_outcome outcome = dns_validate_query(&request->query, code);
    outcome = outcome == DNS_ANSWERED ? authorize_request(request, &reply.who) : outcome;
    if (outcome != DNS_ANSWERED) {
        dns_respond_with_status_only(request, outcome);
        return;
    }
    struct dns_agent_settings override;
    bool is_relayed = !request->is_remote && dns_read_agent_settings(message, edge->cfg, &override);
    reply.cfg = is_relayed ? &override.cfg : edge->cfg;
    if (dns_awaits_directory(request, message, reply.cfg)) {
        return;
    }
    request->agent_recurses = is_relayed && override.agent_recurses;
    uint64_t made = edge->zone.sets_built;
    reply.service = NULL;
    request->alias_count = 0;
    begin_response(&reply, request);
    reply.flags |= DNSMSG_AA;
    while (!resolve_current_name(&reply)) {
        /* Each iteration follows one alias, at most DNS_ALIASES_MAX in total. */
    }
    metric_add(&edge->stats.rendered, edge->zone.sets_built - made);
    dns_lru_trim(&edge->zone.sets);
}
