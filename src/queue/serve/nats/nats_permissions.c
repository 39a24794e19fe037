/* Decides which subjects a NATS client may publish and subscribe to.
 *
 * A token has rules for the `subject` resource: read allows subscribing, and write also allows
 * publishing. A user from a nats-server configuration file has allow and deny lists. Both can be
 * granted temporary permission to reply to the requests that they receive; otherwise every service
 * would need access to all inboxes. A token's rules do not apply in the system account. */
#include "access/access_needs.h"
#include "audit/audit.h"
#include "map/map_hashed.h"
#include "nats/nats_priv.h"
#include "stream/stream.h"

#define INBOX BYTES_LITERAL("_INBOX")

enum {
    TOKEN_REPLY_TTL_MS = 120000,
    REPLY_GRANTS_MAX = 65536 /* reply permissions per connection; the oldest is evicted */
};

/* A temporary permission to publish to a reply subject, identified by a keyed hash of the
 * subject. */
struct reply_subject_permission {
    struct map_node by_subject;
    struct list link;
    clk_ns until;
    uint64_t remaining;
};

/* ---- a user's allow and deny lists ----------------------------------------------------------- */

static bool any_rule_matches(const struct nats_permission_rule *rule, struct bytes subject,
                             struct bytes queue,
                             bool (*fits)(struct bytes subject, struct bytes filter))
{
    for (; rule != NULL; rule = rule->next) {
        bool of_queue =
            rule->queue.len == 0 || (queue.len > 0 && subject_matches(rule->queue, queue));
        if (of_queue && fits(subject, rule->filter)) {
            return true;
        }
    }
    return false;
}

/* True if the allow rules permit subscribing to `filter` in `queue`. If any matching rule names a
 * queue group, only such rules can permit a queue subscription. */
static bool rules_allow_subscription(const struct nats_permission_rule *rule, struct bytes filter,
                                     struct bytes queue)
{
    bool by_plain = false;
    bool names_queues = false;
    for (; rule != NULL; rule = rule->next) {
        if (!subject_is_subset(filter, rule->filter)) {
            continue;
        }
        if (rule->queue.len > 0 && subject_matches(rule->queue, queue)) {
            return true;
        }
        by_plain = by_plain || rule->queue.len == 0;
        names_queues = names_queues || rule->queue.len > 0;
    }
    return by_plain && (queue.len == 0 || !names_queues);
}

static enum nats_subscribe_access_extent
access_by_user_rules(const struct nats_permissions *rights, struct bytes filter, struct bytes queue)
{
    if ((rights->is_listed && !rules_allow_subscription(rights->allow, filter, queue)) ||
        any_rule_matches(rights->deny, filter, queue, subject_is_subset)) {
        return NATS_ACCESS_NONE;
    }
    return any_rule_matches(rights->deny, filter, queue, subject_overlaps) ? NATS_ACCESS_SOME
                                                                           : NATS_ACCESS_ALL;
}

/* ---- a token's rules ------------------------------------------------------------------------- */

/* Returns the part of `filter` before its first wildcard, or the whole filter if it has none. */
static struct bytes literal_prefix(struct bytes filter)
{
    struct bytes token;
    for (struct bytes rest = filter; subject_next_token(&rest, &token);) {
        if (bytes_eq_str(token, "*") || bytes_eq_str(token, ">")) {
            return bytes_of(filter.data, (size_t)(token.data - filter.data));
        }
    }
    return filter;
}

/* True unless the filter may match an inbox or a subject of the server. A service can edit the
 * subjects of its stream, and must not gain those that way. */
static bool is_application_subject(struct bytes filter)
{
    return literal_prefix(filter).len > 0 && !bytes_has_prefix(filter, INBOX) &&
           (filter.data[0] != '$' || bytes_has_prefix(filter, BYTES_LITERAL("$KV.")) ||
            bytes_has_prefix(filter, BYTES_LITERAL("$O.")));
}

/* True if the holder is a deployed service, and a stream in its `needs` stores all of `filter`. */
static bool is_subject_of_needed_stream(const struct nats_conn *conn,
                                        const struct access_holder *holder, struct bytes filter)
{
    struct bytes needs = holder != NULL ? holder->needs : bytes_of(NULL, 0);
    for (struct access_need need; access_needs_next(&needs, &need);) {
        struct bytes subjects = need.kind == ACCESS_NEED_QUEUE
                                    ? broker_stream_subjects(conn->edge->broker, need.name)
                                    : bytes_of(NULL, 0);
        for (struct bytes stored; stream_filters_next(&subjects, &stored);) {
            if (subject_is_subset(filter, stored)) {
                return is_application_subject(filter);
            }
        }
    }
    return false;
}

static enum nats_subscribe_access_extent
subscribe_access_of_token(const struct nats_conn *conn, const struct access_holder *holder,
                          struct bytes filter)
{
    struct bytes fixed = literal_prefix(filter);
    if (is_subject_of_needed_stream(conn, holder, filter)) {
        return NATS_ACCESS_ALL;
    }
    if (holder == NULL || !access_may(holder, ACCESS_SUBJECT, ACCESS_READ, filter)) {
        return NATS_ACCESS_NONE;
    }
    return fixed.len == filter.len ||
                   access_allows_whole_prefix(holder, ACCESS_SUBJECT, ACCESS_READ, fixed)
               ? NATS_ACCESS_ALL
               : NATS_ACCESS_SOME;
}

static bool token_may_publish(const struct nats_conn *conn, const struct access_holder *holder,
                              struct bytes subject)
{
    return is_subject_of_needed_stream(conn, holder, subject) ||
           (holder != NULL && access_may(holder, ACCESS_SUBJECT, ACCESS_WRITE, subject));
}

/* ---- temporary reply permissions ------------------------------------------------------------- */

static struct reply_subject_permission *find_reply_grant(const struct nats_conn *conn,
                                                         uint64_t hash)
{
    struct map_node *node = map_find_by_hash_only(&conn->identity.reply_grants, hash);
    return node == NULL ? NULL : CONTAINER_OF(node, struct reply_subject_permission, by_subject);
}

static void drop_reply_grant(struct nats_conn *conn, struct reply_subject_permission *grant)
{
    map_remove(&conn->identity.reply_grants, &grant->by_subject);
    list_remove(&grant->link);
    conn->edge->subs_bytes -= sizeof(*grant);
    mem_free(grant);
}

static struct reply_subject_permission *oldest_reply_grant(const struct nats_conn *conn)
{
    const struct list *grants = &conn->identity.reply_grants_by_age;
    return list_empty(grants) ? NULL
                              : CONTAINER_OF(grants->next, struct reply_subject_permission, link);
}

void nats_grant_reply_permission(struct nats_conn *conn, struct bytes reply)
{
    struct nats_thread_state *edge = conn->edge;
    const struct nats_user *user = conn->identity.user;
    clk_ns now = loop_now(edge->loop);
    if (user != NULL ? user->replies_max == 0 : !bytes_has_prefix(reply, INBOX)) {
        return;
    }
    struct reply_subject_permission *grant = NULL;
    while ((grant = oldest_reply_grant(conn)) != NULL &&
           (grant->until <= now || conn->identity.reply_grants.count >= REPLY_GRANTS_MAX ||
            edge->subs_bytes >= NATS_SUBS_BYTES_MAX / 2)) {
        drop_reply_grant(conn, grant);
    }
    uint64_t hash = hash_bytes(edge->seed, reply);
    if ((grant = find_reply_grant(conn, hash)) != NULL) {
        drop_reply_grant(conn, grant);
    }
    grant = mem_alloc(sizeof(*grant));
    grant->until = now + CLK_MS(user != NULL ? user->reply_ttl_ms : TOKEN_REPLY_TTL_MS);
    grant->remaining = user != NULL ? user->replies_max : 1;
    map_insert(&conn->identity.reply_grants, &grant->by_subject, hash);
    list_push_back(&conn->identity.reply_grants_by_age, &grant->link);
    edge->subs_bytes += sizeof(*grant);
}

static bool use_reply_grant(struct nats_conn *conn, struct bytes subject)
{
    struct reply_subject_permission *grant =
        conn->identity.reply_grants.count == 0
            ? NULL
            : find_reply_grant(conn, hash_bytes(conn->edge->seed, subject));
    if (grant == NULL) {
        return false;
    }
    bool in_time = grant->until > loop_now(conn->edge->loop);
    if (!in_time || --grant->remaining == 0) {
        drop_reply_grant(conn, grant);
    }
    return in_time;
}

void nats_clear_reply_grants(struct nats_conn *conn)
{
    struct reply_subject_permission *grant = NULL;
    while ((grant = oldest_reply_grant(conn)) != NULL) {
        drop_reply_grant(conn, grant);
    }
    map_done(&conn->identity.reply_grants);
}

/* ---- checks for both users and tokens -------------------------------------------------------- */

bool nats_may_publish_to_all_subjects(const struct nats_conn *conn)
{
    const struct nats_user *user = conn->identity.user;
    const struct access_holder *holder = nats_conn_acl_token(conn);
    if (user != NULL) {
        return !user->publish.is_listed && user->publish.deny == NULL;
    }
    return !conn->identity.has_token ||
           (holder != NULL && !conn->stats.is_system &&
            access_allows_whole_prefix(holder, ACCESS_SUBJECT, ACCESS_WRITE, BYTES_LITERAL("")));
}

bool nats_may_publish(struct nats_conn *conn, struct bytes subject)
{
    const struct nats_user *user = conn->identity.user;
    const struct access_holder *holder = nats_conn_acl_token(conn);
    if (use_reply_grant(conn, subject)) {
        return true;
    }
    if (user != NULL) {
        return access_by_user_rules(&user->publish, subject, bytes_of(NULL, 0)) == NATS_ACCESS_ALL;
    }
    if (conn->stats.is_system) {
        /* The token may only read, so it must not imitate the nodes' events. */
        const struct bytes sent = subject_strip_system_prefix(subject);
        return !bytes_has_prefix(sent, BYTES_LITERAL("$SYS.")) ||
               bytes_has_prefix(sent, BYTES_LITERAL("$SYS.REQ."));
    }
    return token_may_publish(conn, holder, subject);
}

enum nats_subscribe_access_extent nats_may_subscribe(const struct nats_conn *conn,
                                                     struct bytes filter, struct bytes queue)
{
    if (conn->identity.user != NULL) {
        return access_by_user_rules(&conn->identity.user->subscribe, filter, queue);
    }
    return conn->identity.has_token && !conn->stats.is_system
               ? subscribe_access_of_token(conn, nats_conn_acl_token(conn), filter)
               : NATS_ACCESS_ALL;
}

bool nats_may_claim(const struct nats_conn *conn, struct bytes filter)
{
    const struct access_holder *holder =
        conn->identity.publishes_all ? NULL : nats_conn_acl_token(conn);
    return holder == NULL || holder->service.len == 0 ||
           (subscribe_access_of_token(conn, holder, filter) == NATS_ACCESS_ALL &&
            token_may_publish(conn, holder, filter));
}

/* ---- recording administrative requests ------------------------------------------------------- */

void nats_audit_api_request(struct nats_conn *conn, struct bytes subject)
{
    /* Deployed services delete messages as a part of their work, and all applications delete
     * temporary consumers. */
    static const struct {
        const char *name;

        enum {
            OF_ALL,
            NOT_OF_SERVICES,
            OF_OPERATORS
        } recorded;
    } ACTIONS[] = {{"STREAM.CREATE.", OF_ALL},
                   {"STREAM.UPDATE.", OF_ALL},
                   {"STREAM.DELETE.", OF_ALL},
                   {"STREAM.SNAPSHOT.", OF_ALL},
                   {"STREAM.RESTORE.", OF_ALL},
                   {"STREAM.PURGE.", NOT_OF_SERVICES},
                   {"STREAM.MSG.DELETE.", NOT_OF_SERVICES},
                   {"CONSUMER.DELETE.", OF_OPERATORS}};

    const struct bytes prefix = BYTES_LITERAL("$JS.API.");
    if (!bytes_has_prefix(subject, prefix)) {
        return;
    }
    for (size_t i = 0; i < COUNT_OF(ACTIONS); i++) {
        if (!bytes_has_prefix(bytes_from(subject, prefix.len), bytes_of_str(ACTIONS[i].name))) {
            continue;
        }
        const struct access_holder *holder = nats_conn_acl_token(conn);
        const bool is_service = holder != NULL && holder->service.len > 0;
        if (ACTIONS[i].recorded == OF_OPERATORS ? audit_is_operator(holder)
                                                : ACTIONS[i].recorded == OF_ALL || !is_service) {
            struct audit_caller caller =
                audit_caller_of(holder, nats_conn_is_relayed(conn) ? (struct net_addr){.len = 0}
                                                                   : conn->stats.peer);
            caller.name = conn->identity.user != NULL ? conn->identity.user->name : caller.name;
            audit_record(&caller, BYTES_LITERAL("NATS"), subject);
        }
    }
}

/* ---- recording denials ----------------------------------------------------------------------- */

static bool begin_probe(struct nats_conn *conn, bool is_denied, struct denial_probe *probe)
{
    struct nats_identity *identity = &conn->identity;
    *probe =
        (struct denial_probe){.edge = conn->edge->node,
                              .conn = &conn->net,
                              .memo = &identity->denials,
                              .caller = nats_conn_acl_token(conn),
                              .is_denied = is_denied,
                              .request = {.protocol = "NATS", .hold = &identity->denials.hold}};
    if (probe->caller == NULL && identity->has_secret) {
        probe->caller =
            access_by_secret(token_cache_table_unconfirmed(probe->edge), identity->secret, 0);
        probe->has_unknown_secret = probe->caller == NULL;
    }
    return denial_probe_begin(probe);
}

static void record_operation(const struct nats_conn *conn, struct denial_probe *probe,
                             enum access_level level, struct bytes subject)
{
    struct denied_request *request = &probe->request;
    struct reader texts = reader_of(buf_bytes(&conn->stats.texts));
    const struct bytes name = read_blob(&texts, conn->stats.texts.len);
    request->agent = name.len > 0 ? name : read_blob(&texts, conn->stats.texts.len);
    request->wanted = (struct access_rule){ACCESS_SUBJECT, level, false, subject};
    request->verb = bytes_of_str(level == ACCESS_WRITE  ? "PUB"
                                 : level == ACCESS_READ ? "SUB"
                                                        : "CONNECT");
    request->target = subject;
    /* An inbox has a random name, and comes with any entry of `needs` for subjects. */
    if (level == ACCESS_NONE ||
        (bytes_has_prefix(subject, BYTES_LITERAL("_INBOX.")) && probe->strict.service.len > 0 &&
         !access_allows_any_name(&probe->strict, ACCESS_SUBJECT))) {
        request->wanted = (struct access_rule){.resource = ACCESS_SUBJECT, .level = ACCESS_WRITE};
    }
    /* The command line is not recorded. */
    if (!bytes_eq_str(name, "flotilla") || probe->strict.service.len > 0) {
        denial_probe_record(probe);
    }
}

void nats_predict_denial(struct nats_conn *conn, enum access_level level, struct bytes subject)
{
    struct nats_identity *identity = &conn->identity;
    struct denial_probe probe;
    identity->is_settled = identity->user != NULL || conn->stats.is_system ||
                           !token_cache_predicts_denials(conn->edge->node);
    const uint64_t hash = level == ACCESS_WRITE ? hash_bytes(conn->edge->seed, subject) : 0;
    if (identity->is_settled || (level == ACCESS_WRITE && hash == identity->known_subject) ||
        !begin_probe(conn, false, &probe)) {
        return;
    }
    const struct access_holder *who = &probe.strict;
    const bool is_rejected =
        access_id_eq(&who->id, &ACCESS_ANONYMOUS) && !access_allows_any_name(who, ACCESS_SUBJECT);
    /* A reply needs no rule. */
    const bool may = level == ACCESS_WRITE
                         ? bytes_has_prefix(subject, INBOX) || token_may_publish(conn, who, subject)
                         : level == ACCESS_NONE ||
                               subscribe_access_of_token(conn, who, subject) != NATS_ACCESS_NONE;
    if (is_rejected || !may) {
        record_operation(conn, &probe, level, subject);
        identity->is_settled = is_rejected && level == ACCESS_WRITE;
    } else if (level == ACCESS_WRITE) {
        identity->known_subject = hash;
    }
}

void nats_record_denial(struct nats_conn *conn, enum access_level level, struct bytes subject,
                        struct writer *message)
{
    struct denial_probe probe;
    char hint[DENIAL_REMEDY_MAX];
    if (conn->identity.has_token && !conn->stats.is_system && begin_probe(conn, true, &probe)) {
        record_operation(conn, &probe, level, subject);
        denial_format_hint(&probe.strict, &probe.request.wanted, hint);
        write_raw(message, bytes_of_str(hint));
    }
}
