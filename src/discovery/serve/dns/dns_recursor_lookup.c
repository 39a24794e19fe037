/* Forwards DNS queries to recursors, with retries and fallback to TCP.
 *
 *   start --> UDP query to a recursor --truncated--> retry by TCP --> cache, respond to waiters
 *                 ^        | timeout, rejection or failure   |
 *                 +-- next recursor <------------------------+
 *
 * Identical queries wait for a single lookup, which also breaks forwarding loops. Each attempt uses
 * its own random port and random ID, and accepts only a response that matches its question exactly
 * (RFC 5452 section 9). */
#include "dns/dns_priv.h"

#include "log/log.h"
#include "mem/mem.h"
#include "process/process.h"

#define ATTEMPT_TIME         CLK_S(2)
#define FAILURE_LOG_INTERVAL CLK_S(60)

enum {
    LENGTH_BYTES = 2,
    ATTEMPTS_MIN = 2 /* a single recursor is tried twice, because a datagram may be lost */
};

struct query_awaiting_recursor {
    struct list link;
    struct dns_request request;
};

enum lookup_transport {
    LOOKUP_CLOSED,
    LOOKUP_UDP,
    LOOKUP_TCP
};

struct recursor_lookup {
    struct dns_thread_state *edge;
    struct list link; /* in the edge's `lookups` until the waiting queries get their responses */
    struct list waiters;
    struct dnsmsg_query query;
    struct bytes key;
    uint8_t key_bytes[DNS_KEY_MAX];
    uint32_t recursor;
    uint32_t attempts_left;
    enum lookup_transport transport; /* the transport that is open and not being closed */
    bool needs_tcp;
    struct loop_timer timer;
    struct udp_socket udp;
    struct tcp_conn tcp;
    struct tcp_send_req send;
    struct iovec iov;
    uint8_t question[LENGTH_BYTES + DNSMSG_PLAIN_MAX];
    struct buf in;
};

static void continue_lookup(struct recursor_lookup *lookup);

static void on_lookup_udp_closed(struct udp_socket *udp)
{
    continue_lookup(CONTAINER_OF(udp, struct recursor_lookup, udp));
}

static void on_lookup_tcp_closed(struct tcp_conn *tcp)
{
    continue_lookup(CONTAINER_OF(tcp, struct recursor_lookup, tcp));
}

/* Cancels the attempt's timer and closes its socket. The close callback then calls
 * continue_lookup. */
static void end_attempt(struct recursor_lookup *lookup)
{
    loop_timer_cancel(lookup->edge->loop, &lookup->timer);
    if (lookup->transport == LOOKUP_UDP) {
        udp_close(&lookup->udp, on_lookup_udp_closed);
    } else if (lookup->transport == LOOKUP_TCP) {
        tcp_close(&lookup->tcp, on_lookup_tcp_closed);
    }
    lookup->transport = LOOKUP_CLOSED;
}

static void respond_to_waiting_queries(struct recursor_lookup *lookup, struct bytes message)
{
    list_remove(&lookup->link);
    LIST_DRAIN (struct query_awaiting_recursor, waiter, &lookup->waiters, link) {
        dns_respond_from_recursor(&waiter->request, message, 0);
        if (waiter->request.conn != NULL) {
            dns_conn_end_pending_query(waiter->request.conn);
        }
        lookup->edge->waiter_count--;
        mem_free(waiter);
    }
}

/* Ends a failed attempt and selects the next recursor. `why` is the reason to log; it is NULL if
 * the recursor works but could not resolve this query. */
static void fail_over_to_next_recursor(struct recursor_lookup *lookup, const char *why)
{
    struct dns_thread_state *edge = lookup->edge;
    clk_ns *named_at = &edge->failure_logged_at[lookup->recursor];
    char addr[NET_ADDR_TEXT_MAX];
    if (why != NULL &&
        (*named_at == 0 || loop_now(edge->loop) - *named_at > FAILURE_LOG_INTERVAL)) {
        *named_at = loop_now(edge->loop);
        log_event(LOG_DNS_RECURSOR_FAILING, "addr=%s reason=%s",
                  net_addr_format(&edge->cfg->recursors[lookup->recursor], addr), why);
    }
    lookup->recursor = (lookup->recursor + 1) % edge->cfg->recursor_count;
    lookup->attempts_left--;
    lookup->needs_tcp = false;
    end_attempt(lookup);
}

/* Processes a message from a recursor. Returns false if the message is not a response to this
 * lookup's query. */
static bool handle_recursor_response(struct recursor_lookup *lookup, struct bytes message)
{
    const struct dnsmsg_question *sent = &lookup->query.question;
    struct dnsmsg_reader reader;
    struct dnsmsg_question question;
    if (dnsmsg_read_begin(message, &reader, &question) != ERR_OK || reader.id != lookup->query.id ||
        (reader.flags & (DNSMSG_QR | DNSMSG_OPCODE)) != DNSMSG_QR || question.type != sent->type ||
        question.class != sent->class ||
        !bytes_eq_nocase(dnsmsg_name_bytes(&question.name), dnsmsg_name_bytes(&sent->name))) {
        return false;
    }
    unsigned code = reader.flags & DNSMSG_RCODE;
    bool is_cut = (reader.flags & DNSMSG_TC) != 0 || message.len == UDP_RECV_MAX;
    if (is_cut && lookup->transport == LOOKUP_UDP) {
        lookup->needs_tcp = true;
        end_attempt(lookup);
    } else if (code == DNSMSG_FORMERR && lookup->query.has_edns) {
        /* Retry without EDNS (RFC 6891 section 7). */
        lookup->query.has_edns = false;
        end_attempt(lookup);
    } else if (code != DNSMSG_NOERROR && code != DNSMSG_NXDOMAIN) {
        fail_over_to_next_recursor(lookup, code == DNSMSG_SERVFAIL ? NULL : "denied");
    } else if (!dns_cache_put(lookup->edge, lookup->key, message)) {
        fail_over_to_next_recursor(lookup, "bad_input");
    } else {
        lookup->edge->recursor = lookup->recursor;
        respond_to_waiting_queries(lookup, message);
        end_attempt(lookup);
    }
    return true;
}

static void on_lookup_datagram(struct udp_socket *udp, enum err err,
                               const struct udp_datagram *datagrams, size_t count)
{
    struct recursor_lookup *lookup = CONTAINER_OF(udp, struct recursor_lookup, udp);
    if (count == 0) {
        fail_over_to_next_recursor(lookup, err_name(err));
    } else {
        (void)handle_recursor_response(lookup, datagrams[0].data);
    }
}

static void on_lookup_bytes(struct tcp_conn *tcp, enum err err, struct bytes data)
{
    struct recursor_lookup *lookup = CONTAINER_OF(tcp, struct recursor_lookup, tcp);
    if (err == ERR_OK && data.len == 0) {
        err = ERR_CLOSED;
    }
    if (err == ERR_OK) {
        err = buf_append(&lookup->in, data);
    }
    struct bytes all = buf_bytes(&lookup->in);
    if (err != ERR_OK) {
        fail_over_to_next_recursor(lookup, err_name(err));
    } else if (all.len >= LENGTH_BYTES && all.len - LENGTH_BYTES >= dnsmsg_get_u16(all.data) &&
               !handle_recursor_response(
                   lookup, bytes_of(all.data + LENGTH_BYTES, dnsmsg_get_u16(all.data)))) {
        fail_over_to_next_recursor(lookup, "bad_input");
    }
}

static void on_lookup_connect(struct tcp_conn *tcp, enum err err)
{
    struct recursor_lookup *lookup = CONTAINER_OF(tcp, struct recursor_lookup, tcp);
    if (err != ERR_OK && lookup->transport == LOOKUP_TCP) {
        fail_over_to_next_recursor(lookup, err_name(err));
    }
}

/* Ignores the result of the send, because the receive callback reports any failure. */
static void on_lookup_sent(struct tcp_send_req *req, enum err err)
{
    (void)req;
    (void)err;
}

static void on_lookup_timeout(struct loop_timer *timer)
{
    fail_over_to_next_recursor(CONTAINER_OF(timer, struct recursor_lookup, timer),
                               err_name(ERR_TIMEOUT));
}

static enum err begin_attempt(struct recursor_lookup *lookup)
{
    struct loop *loop = lookup->edge->loop;
    const struct net_addr *addr = &lookup->edge->cfg->recursors[lookup->recursor];
    uint8_t *question = lookup->question + LENGTH_BYTES;
    struct dnsmsg_writer w;
    process_random(&lookup->query.id, sizeof(lookup->query.id));
    dnsmsg_write_begin(&w, question, DNSMSG_PLAIN_MAX, &lookup->query);
    size_t len =
        dnsmsg_write_end(&w, &(struct dnsmsg_response_rcode_and_flags){.code = DNSMSG_NOERROR});
    if (lookup->needs_tcp) {
        dnsmsg_put_u16(lookup->question, (uint16_t)len);
        lookup->iov = (struct iovec){lookup->question, LENGTH_BYTES + len};
        buf_clear(&lookup->in);
        tcp_connect(&lookup->tcp, loop, addr, CLK_NEVER, on_lookup_connect);
        tcp_send(&lookup->tcp, &lookup->send, &lookup->iov, 1, on_lookup_sent);
        tcp_recv_start(&lookup->tcp, on_lookup_bytes);
    } else {
        TRY(udp_connect(&lookup->udp, loop, addr));
        memcpy(udp_reserve_send(&lookup->udp, len), question, len);
        udp_send(&lookup->udp, NULL, len);
        udp_recv_start(&lookup->udp, on_lookup_datagram);
    }
    lookup->transport = lookup->needs_tcp ? LOOKUP_TCP : LOOKUP_UDP;
    metric_add(&lookup->edge->stats.forwarded, 1);
    loop_timer_after(loop, &lookup->timer, ATTEMPT_TIME, on_lookup_timeout);
    return ERR_OK;
}

/* Starts the next attempt, or finishes and frees the lookup if no attempt is needed or left. The
 * lookup must have no open socket. */
static void continue_lookup(struct recursor_lookup *lookup)
{
    struct dns_thread_state *edge = lookup->edge;
    while (list_linked(&lookup->link) && lookup->attempts_left > 0) {
        enum err err = begin_attempt(lookup);
        if (err == ERR_OK) {
            return;
        }
        fail_over_to_next_recursor(lookup, err_name(err));
    }
    respond_to_waiting_queries(lookup, bytes_of(NULL, 0));
    buf_done(&lookup->in);
    mem_free(lookup);
    edge->lookup_count--;
    dns_thread_state_unref(edge);
}

static struct recursor_lookup *lookup_new(const struct dns_request *request)
{
    struct dns_thread_state *edge = request->edge;
    uint32_t recursors = edge->cfg->recursor_count;
    struct recursor_lookup *lookup = mem_alloc(sizeof(*lookup));
    lookup->edge = edge;
    lookup->key = dns_cache_key(request, lookup->key_bytes);
    lookup->query = (struct dnsmsg_query){.flags = DNSMSG_RD | (request->query.flags & DNSMSG_CD),
                                          .has_question = true,
                                          .has_edns = true,
                                          .wants_dnssec = request->query.wants_dnssec,
                                          .question = request->query.question};
    dnsmsg_name_lower(dns_request_current_name(request), &lookup->query.question.name);
    lookup->recursor = edge->recursor;
    lookup->attempts_left = recursors > ATTEMPTS_MIN ? recursors : ATTEMPTS_MIN;
    list_init(&lookup->waiters);
    buf_init(&lookup->in, 2 * DNSMSG_MESSAGE_MAX);
    list_push_back(&edge->lookups, &lookup->link);
    edge->lookup_count++;
    edge->open++;
    return lookup;
}

static struct recursor_lookup *find_pending_lookup(struct dns_thread_state *edge, struct bytes key)
{
    LIST_FOREACH_ENTRY (struct recursor_lookup, lookup, &edge->lookups, link) {
        if (bytes_eq(lookup->key, key)) {
            return lookup;
        }
    }
    return NULL;
}

void dns_lookup_start(struct dns_request *request)
{
    struct dns_thread_state *edge = request->edge;
    uint8_t dest[DNS_KEY_MAX];
    struct bytes key = dns_cache_key(request, dest);
    if (dns_respond_from_cache(request, key)) {
        return;
    }
    struct recursor_lookup *lookup = find_pending_lookup(edge, key);
    bool is_new = lookup == NULL;
    if (edge->waiter_count == DNS_WAITERS_MAX ||
        (is_new && edge->lookup_count == DNS_LOOKUPS_MAX)) {
        dns_respond_with_status_only(request, DNS_BUSY);
        return;
    }
    lookup = is_new ? lookup_new(request) : lookup;
    struct query_awaiting_recursor *waiter = mem_alloc(sizeof(*waiter));
    waiter->request = *request;
    list_push_back(&lookup->waiters, &waiter->link);
    edge->waiter_count++;
    if (request->conn != NULL) {
        dns_conn_add_pending_query(request->conn);
    }
    if (is_new) {
        continue_lookup(lookup);
    }
}

void dns_lookups_abort(struct dns_thread_state *edge)
{
    while (!list_empty(&edge->lookups)) {
        struct recursor_lookup *lookup =
            CONTAINER_OF(edge->lookups.next, struct recursor_lookup, link);
        respond_to_waiting_queries(lookup, bytes_of(NULL, 0));
        end_attempt(lookup);
    }
}
