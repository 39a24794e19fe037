/* Executes a NATS client's operations and delivers messages to its subscriptions. */
#include "access/access_isolation.h"
#include "nats/nats_priv.h"
#include "natsmsg/natsmsg_header.h"
#include "token_use/token_use.h"

/* Clients may not use reply subjects with this prefix, because a reply there would acknowledge a
 * JetStream message. */
#define RESERVED_REPLY BYTES_LITERAL("$JS.ACK.")

static void send_ok_if_verbose(struct nats_conn *conn)
{
    if (conn->verbose) {
        nats_send(conn, BYTES_LITERAL("+OK\r\n"));
    }
}

/* ---- errors that leave the connection open --------------------------------------------------- */

/* Writes `before`, then `text` quoted and escaped. Clients extract the subject from the error with
 * a regular expression. */
static void write_quoted(struct writer *w, const char *before, struct bytes text)
{
    write_raw(w, bytes_of_str(before));
    write_u8(w, '"');
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '"' || text.data[i] == '\\') {
            write_u8(w, '\\');
        }
        write_u8(w, text.data[i]);
    }
    write_u8(w, '"');
}

static struct writer begin_permission_error(struct nats_conn *conn, const char *what,
                                            struct bytes subject)
{
    struct writer w = writer_of_cleared_buf(&conn->edge->line);
    metric_add(&conn->edge->metrics.denied, 1);
    write_raw(&w, BYTES_LITERAL("Permissions Violation for "));
    write_quoted(&w, what, subject);
    return w;
}

static void reject_publish(struct nats_conn *conn, struct bytes subject)
{
    struct writer w = begin_permission_error(conn, "Publish to ", subject);
    nats_record_denial(conn, ACCESS_WRITE, subject, &w);
    nats_send_error(conn, buf_bytes(w.to));
}

void nats_reject_subscription(struct nats_conn *conn, struct bytes filter, struct bytes queue,
                              struct bytes sid)
{
    struct writer w = begin_permission_error(conn, "Subscription to ", filter);
    if (queue.len > 0) {
        write_quoted(&w, " using queue ", queue);
    }
    if (sid.len > 0) {
        write_quoted(&w, " (sid ", sid);
        write_u8(&w, ')');
    }
    nats_record_denial(conn, ACCESS_READ, filter, &w);
    nats_send_error(conn, buf_bytes(w.to));
}

/* ---- subscriptions --------------------------------------------------------------------------- */

void nats_sub_free(struct nats_conn *conn, struct nats_sub *sub)
{
    struct nats_thread_state *edge = conn->edge;
    if (conn->pushed == sub) {
        conn->pushed = NULL;
    }
    broker_unsubscribe(edge->broker, &sub->sub);
    map_remove(&conn->subs_by_sid, &sub->by_sid);
    list_remove(&sub->link);
    edge->sub_count--;
    edge->subs_bytes -= sub->bytes;
    mem_free(sub);
}

void nats_unsubscribe_all(struct nats_conn *conn)
{
    while (!list_empty(&conn->subs)) {
        nats_sub_free(conn, CONTAINER_OF(conn->subs.next, struct nats_sub, link));
    }
}

static void detect_push_consumer_subscription(struct nats_conn *conn, struct nats_sub *sub,
                                              const struct broker_msg *msg)
{
    if (!msg->is_pulled && bytes_has_prefix(msg->reply, RESERVED_REPLY)) {
        sub->use = NATS_USE_PUSH;
        conn->pushed = sub;
        nats_on_push_delivery(conn, sub, bytes_from(msg->reply, RESERVED_REPLY.len));
    } else if (sub->use == NATS_USE_UNKNOWN &&
               !bytes_has_prefix(msg->headers, BYTES_LITERAL("NATS/1.0 100 "))) {
        sub->use = NATS_USE_OTHER;
    }
}

static bool deliver_to_client(struct broker_sub *to, const struct broker_msg *msg)
{
    struct nats_sub *sub = CONTAINER_OF(to, struct nats_sub, sub);
    struct nats_conn *conn = CONTAINER_OF(to->client, struct nats_conn, client);
    struct nats_metrics *metrics = &conn->edge->metrics;
    struct natsmsg_op op; /* only the fields that a MSG uses are set */
    struct broker_msg stripped;
    if (conn->stats.is_system) {
        stripped = *msg;
        stripped.subject = subject_strip_system_prefix(msg->subject);
        stripped.reply = subject_strip_system_prefix(msg->reply);
        msg = &stripped;
    }
    if (sub->checks_each_message &&
        nats_may_subscribe(conn, msg->subject, broker_sub_queue_group(to)) != NATS_ACCESS_ALL) {
        return false;
    }
    op.subject = msg->shown.len > 0 ? msg->shown : msg->subject;
    op.sid = bytes_of(sub->sid, sub->sid_len);
    op.reply = msg->reply;
    op.headers = bytes_of(msg->headers.data, conn->has_headers ? msg->headers.len : 0);
    op.data = msg->data;
    uint8_t *at = nats_output_reserve(conn, natsmsg_msg_max_size(&op));
    if (at == NULL) {
        return false;
    }
    conn->out.at = natsmsg_put_msg(at, &op);
    conn->stats.out_msgs++;
    conn->stats.out_bytes += op.headers.len + op.data.len;
    metric_add(&metrics->out_msgs, 1);
    metric_add(&metrics->out_bytes, op.headers.len + op.data.len);
    if (!conn->identity.publishes_all && msg->reply.len > 0) {
        nats_grant_reply_permission(conn, msg->reply);
    }
    if (sub->use != NATS_USE_OTHER) {
        detect_push_consumer_subscription(conn, sub, msg);
    }
    if (++sub->delivered == sub->max) {
        nats_sub_free(conn, sub);
    }
    return true;
}

static bool has_sid(const struct map_node *node, const void *key)
{
    const struct nats_sub *sub = CONTAINER_OF_CONST(node, struct nats_sub, by_sid);
    return bytes_eq(bytes_of(sub->sid, sub->sid_len), *(const struct bytes *)key);
}

static struct nats_sub *find_sub(const struct nats_conn *conn, struct bytes sid)
{
    struct map_node *node =
        map_find(&conn->subs_by_sid, hash_bytes(conn->edge->seed, sid), has_sid, &sid);
    return node == NULL ? NULL : CONTAINER_OF(node, struct nats_sub, by_sid);
}

static enum err add_sub(struct nats_conn *conn, const struct natsmsg_op *op,
                        bool checks_each_message)
{
    struct nats_thread_state *edge = conn->edge;
    uint64_t most = edge->limits->subscriptions_max;
    size_t bytes = sizeof(struct nats_sub) + op->sid.len + op->subject.len + op->queue.len;
    if ((most > 0 && conn->subs_by_sid.count >= most) ||
        edge->subs_bytes + bytes > NATS_SUBS_BYTES_MAX) {
        return ERR_FULL;
    }
    struct nats_sub *sub = mem_alloc(sizeof(*sub) + op->sid.len);
    sub->sub = (struct broker_sub){.deliver = deliver_to_client, .client = &conn->client};
    sub->checks_each_message = checks_each_message;
    sub->bytes = (uint32_t)bytes;
    sub->sid_len = (uint32_t)op->sid.len;
    memcpy(sub->sid, op->sid.data, op->sid.len);
    uint8_t prefixed[BROKER_SUBJECT_MAX];
    const struct bytes filter =
        conn->stats.is_system ? nats_system_subject(op->subject, prefixed) : op->subject;
    enum err err = broker_subscribe(edge->broker, &sub->sub, filter, op->queue);
    if (err != ERR_OK) {
        mem_free(sub);
        return err;
    }
    map_insert(&conn->subs_by_sid, &sub->by_sid, hash_bytes(edge->seed, op->sid));
    list_push_back(&conn->subs, &sub->link);
    edge->sub_count++;
    edge->subs_bytes += bytes;
    return ERR_OK;
}

static void subscribe_client(struct nats_conn *conn, const struct natsmsg_op *op)
{
    enum nats_subscribe_access_extent access = nats_may_subscribe(conn, op->subject, op->queue);
    if (access == NATS_ACCESS_NONE) {
        nats_reject_subscription(conn, op->subject, op->queue, bytes_of(NULL, 0));
        return;
    }
    nats_predict_denial(conn, ACCESS_READ, op->subject);
    /* If the subscription ID is already in use, the existing subscription is kept. */
    enum err err =
        find_sub(conn, op->sid) != NULL ? ERR_OK : add_sub(conn, op, access == NATS_ACCESS_SOME);
    if (err == ERR_OK) {
        send_ok_if_verbose(conn);
    } else if (err == ERR_FULL) {
        nats_send_error(conn, BYTES_LITERAL("maximum subscriptions exceeded"));
    } else {
        nats_send_error(conn, BYTES_LITERAL("Invalid Subject"));
    }
}

static void unsubscribe_client(struct nats_conn *conn, const struct natsmsg_op *op)
{
    struct nats_sub *sub = find_sub(conn, op->sid);
    if (sub != NULL && op->max > sub->delivered) {
        sub->max = op->max;
    } else if (sub != NULL) {
        nats_sub_free(conn, sub);
    }
    send_ok_if_verbose(conn);
}

/* ---- publishing ------------------------------------------------------------------------------ */

/* JetStream sends messages of a stream to the reply subject. An isolated service must not make the
 * server or a responder send anything to another project's subjects. */
static bool has_forbidden_reply(const struct nats_conn *conn, const struct natsmsg_op *op)
{
    return (op->reply.len > RESERVED_REPLY.len && op->reply.data[0] == '$' &&
            bytes_has_prefix(op->reply, RESERVED_REPLY)) ||
           (op->reply.len > 0 && !conn->identity.publishes_all &&
            (bytes_has_prefix(op->subject, BYTES_LITERAL("$JS.")) ||
             access_is_isolated(nats_conn_acl_token(conn))) &&
            !nats_may_claim(conn, op->reply));
}

/* Runs the rarely needed checks on a publish. Returns false if the message is rejected. */
static bool validate_publish(struct nats_conn *conn, const struct natsmsg_op *op)
{
    if (op->has_headers && !conn->has_headers) {
        nats_conn_close(conn, NATS_END_HEADERS);
        return false;
    }
    if (op->subject.len > BROKER_SUBJECT_MAX || op->reply.len > BROKER_SUBJECT_MAX) {
        nats_conn_close(conn, NATS_END_LINE);
        return false;
    }
    if (conn->pedantic && !subject_is_literal(op->subject)) {
        /* the message is still published */
        nats_send_error(conn, BYTES_LITERAL("Invalid Publish Subject"));
    }
    if (!conn->identity.publishes_all && !nats_may_publish(conn, op->subject)) {
        reject_publish(conn, op->subject);
        return false;
    }
    if (!conn->identity.is_settled) {
        nats_predict_denial(conn, ACCESS_WRITE, op->subject);
    }
    if (has_forbidden_reply(conn, op)) {
        nats_send_error(
            conn, buf_bytes(begin_permission_error(conn, "Publish with Reply of ", op->reply).to));
        return false;
    }
    send_ok_if_verbose(conn);
    return true;
}

/* Removes the JetStream domain from a subject: $JS.DOMAIN.API.x becomes $JS.API.x, and
 * $JS.DOMAIN.API.$KV.x becomes $KV.x. */
static struct bytes strip_jetstream_domain(struct nats_thread_state *edge, struct bytes subject)
{
    const char *const tokens[] = {"$JS", edge->nats->cfg.domain, "API"};
    struct bytes rest = subject;
    struct bytes token;
    for (size_t i = 0; i < 3; i++) {
        if (tokens[1] == NULL || !subject_next_token(&rest, &token) ||
            !bytes_eq_str(token, tokens[i]) || rest.len == 0) {
            return subject;
        }
    }
    if (bytes_has_prefix(rest, BYTES_LITERAL("$KV."))) {
        return rest;
    }
    struct writer w = writer_of_cleared_buf(&edge->subject);
    write_raw(&w, BYTES_LITERAL("$JS.API."));
    write_raw(&w, rest);
    return buf_bytes(w.to);
}

static __attribute__((noinline)) void send_no_responders(struct nats_conn *conn, struct bytes reply)
{
    uint8_t prefixed[BROKER_SUBJECT_MAX];
    const struct broker_msg none = {
        .subject = conn->stats.is_system ? nats_system_subject(reply, prefixed) : reply,
        .headers = NATSMSG_NO_RESPONDERS};
    broker_deliver_to_client(conn->edge->broker, &conn->client, &none);
}

/* True for a traced message that its sender does not want delivered (NATS ADR-41). As in
 * nats-server, Nats-Trace-Only has no effect without Nats-Trace-Dest. */
static __attribute__((noinline)) bool is_trace_only(struct bytes headers)
{
    struct bytes only;
    struct bytes destination;
    return natsmsg_find_field(headers, BYTES_LITERAL("Nats-Trace-Only"), &only) &&
           (bytes_eq_nocase(only, BYTES_LITERAL("true")) ||
            bytes_eq_nocase(only, BYTES_LITERAL("on")) || bytes_eq_str(only, "1")) &&
           natsmsg_find_field(headers, BYTES_LITERAL("Nats-Trace-Dest"), &destination) &&
           destination.len > 0 && !bytes_eq_str(destination, "trace disabled");
}

static void publish_message(struct nats_conn *conn, struct natsmsg_op *op)
{
    struct nats_thread_state *edge = conn->edge;
    if (op->subject.data[0] == '$') {
        op->subject = strip_jetstream_domain(edge, op->subject);
    }
    conn->stats.in_msgs++;
    conn->stats.in_bytes += op->headers.len + op->data.len;
    metric_add(&edge->metrics.in_msgs, 1);
    metric_add(&edge->metrics.in_bytes, op->headers.len + op->data.len);
    if (!validate_publish(conn, op) || (op->headers.len > 0 && is_trace_only(op->headers))) {
        return;
    }
    if (op->subject.data[0] == '$') {
        nats_audit_api_request(conn, op->subject);
    }
    const struct broker_msg msg = {
        .subject = op->subject, .reply = op->reply, .headers = op->headers, .data = op->data};
    bool is_taken = conn->stats.is_system ? nats_system_publish(conn, &msg)
                                          : broker_publish(edge->broker, &conn->client, &msg);
    if (op->subject.data[0] == '$' && nats_serve_account_request(conn, &msg)) {
        is_taken = true;
    }
    if (!is_taken && op->reply.len > 0 && conn->no_responders) {
        send_no_responders(conn, op->reply);
    }
}

/* ---- dispatching operations ------------------------------------------------------------------ */

static void execute_non_publish_op(struct nats_conn *conn, const struct natsmsg_op *op)
{
    switch (op->verb) {
    case NATSMSG_SUB:
        subscribe_client(conn, op);
        break;
    case NATSMSG_UNSUB:
        unsubscribe_client(conn, op);
        break;
    case NATSMSG_CONNECT:
        nats_handle_connect(conn, op->data);
        break;
    case NATSMSG_PING:
        nats_send(conn, BYTES_LITERAL("PONG\r\n"));
        conn->has_pong = true;
        nats_send_info_if_changed(conn);
        break;
    case NATSMSG_PONG:
        if (conn->pings > 0) {
            conn->stats.rtt = loop_now(conn->edge->loop) - conn->pinged_at;
        }
        conn->pings = 0;
        if (conn->identity.denials.hold == 0) {
            nats_predict_denial(conn, ACCESS_NONE, BYTES_LITERAL(""));
        }
        break;
    case NATSMSG_ERR:
        nats_conn_close(conn, NATS_END_CLIENT);
        break;
    case NATSMSG_MSG:
        nats_conn_close(conn, NATS_END_VERB);
        break;
    case NATSMSG_INFO:
    case NATSMSG_OK:
    case NATSMSG_PUB:
        break;
    }
}

static void close_on_parse_error(struct nats_conn *conn, enum natsmsg_parse_result result)
{
    enum nats_close_reason end = result == NATSMSG_BAD_ARGUMENTS   ? NATS_END_ARGUMENTS
                                 : result == NATSMSG_LONG_LINE     ? NATS_END_LINE
                                 : result == NATSMSG_LARGE_PAYLOAD ? NATS_END_PAYLOAD
                                                                   : NATS_END_VERB;
    nats_conn_close(conn, end);
}

/* Returns the subject of the subscription that `op` ends or publishes to, if a push consumer may
 * deliver to that subscription. Otherwise returns an empty string. */
static struct bytes push_consumer_subject_of_op(const struct nats_conn *conn,
                                                const struct natsmsg_op *op)
{
    if (op->verb == NATSMSG_PUB) {
        bool is_to_push = bytes_eq(op->subject, broker_sub_filter(&conn->pushed->sub));
        return is_to_push ? op->subject : bytes_of(NULL, 0);
    }
    const struct nats_sub *sub = find_sub(conn, op->sid);
    bool ends_push = sub != NULL && op->max <= sub->delivered && sub->use != NATS_USE_OTHER &&
                     subject_is_literal(broker_sub_filter(&sub->sub));
    return ends_push ? broker_sub_filter(&sub->sub) : bytes_of(NULL, 0);
}

/* True if `op` would overtake deliveries that the client has caused, and has to wait for them. A
 * delivery is synced to disk after the response to the request that caused it (ADR 0043). */
static bool must_wait_for_push_deliveries(struct nats_conn *conn, const struct natsmsg_op *op)
{
    struct broker *broker = conn->edge->broker;
    if (!broker_client_barrier_is_armed(broker, &conn->client)) {
        return false;
    }
    struct bytes subject = push_consumer_subject_of_op(conn, op);
    if (subject.len == 0) {
        return false;
    }
    if (broker_client_must_pause(broker, &conn->client)) {
        return true;
    }
    conn->at_barrier = broker_wait_at_barrier(broker, &conn->client, subject);
    return conn->at_barrier;
}

static inline bool operation_must_wait(struct nats_conn *conn, const struct natsmsg_op *op)
{
    const enum natsmsg_verb verb = op->verb;
    if (conn->is_early) {
        return verb != NATSMSG_CONNECT && verb != NATSMSG_PING;
    }
    if (conn->at_barrier) {
        conn->at_barrier = broker_client_must_pause(conn->edge->broker, &conn->client);
        return conn->at_barrier;
    }
    if ((verb == NATSMSG_UNSUB || (verb == NATSMSG_PUB && conn->pushed != NULL)) &&
        must_wait_for_push_deliveries(conn, op)) {
        return true;
    }
    if (verb == NATSMSG_PING) {
        broker_request_forward_acks(conn->edge->broker, &conn->client);
    }
    return (verb == NATSMSG_PUB || verb == NATSMSG_PING) &&
           broker_client_must_pause(conn->edge->broker, &conn->client);
}

size_t nats_execute_operations(struct nats_conn *conn, struct bytes input, bool *ret_waits)
{
    struct nats_thread_state *edge = conn->edge;
    size_t done = 0;
    bool waits = false;
    conn->need = 0;
    while (done < input.len && conn->state == NATS_OPEN && !conn->is_waiting) {
        struct natsmsg_op op;
        size_t size = 0;
        /* An unauthenticated client may only send CONNECT, the only verb that starts with C.
         * Checking the first byte avoids buffering a message from such a client. */
        if (!conn->identity.is_admitted && (input.data[done] | 0x20) != 'c') {
            waits = conn->is_early;
            if (!waits) {
                nats_conn_close(conn, NATS_END_DENIED);
            }
            break;
        }
        enum natsmsg_parse_result result = natsmsg_parse(
            bytes_of(input.data + done, input.len - done), &edge->parsing, &op, &size);
        if (result == NATSMSG_MORE) {
            conn->need = size;
            break;
        }
        if (result != NATSMSG_WHOLE) {
            close_on_parse_error(conn, result);
            break;
        }
        if (operation_must_wait(conn, &op)) {
            waits = true;
            break;
        }
        if (op.verb == NATSMSG_PUB) {
            publish_message(conn, &op);
        } else {
            execute_non_publish_op(conn, &op);
        }
        done += size;
    }
    token_use_note(nats_conn_acl_token(conn), &conn->net);
    *ret_waits = waits || conn->is_waiting;
    return done;
}
