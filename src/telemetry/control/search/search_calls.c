/* Implements the requesting side of the LANES_SEARCH protocol: sends search requests to nodes and
 * receives their responses. See search_wire.h. */
#include "search/search_wire.h"

enum {
    /* memory budget for large responses; a single response may always be received */
    CALLS_BUDGET_BYTES = 8 * 1024 * 1024
};

enum err search_send_with_body(struct lanes *lanes, raft_node_id to, enum search_message_kind kind,
                               uint64_t tag, struct bytes body)
{
    uint8_t *message = mem_resize(NULL, WIRE_HEAD_BYTES + body.len);
    message[0] = (uint8_t)kind;
    put_u64(message + 1, tag);
    bytes_copy(message + WIRE_HEAD_BYTES, body);
    const enum err err =
        search_send_message(lanes, to, bytes_of(message, WIRE_HEAD_BYTES + body.len));
    mem_free(message);
    return err;
}

static struct writer remote_call_begin(struct search_outgoing_calls *calls,
                                       struct search_outgoing_call *call,
                                       enum search_message_kind kind)
{
    call->state = CALL_UNSENT;
    buf_init(&call->request, 2 * SEARCH_REQUEST_BYTES_MAX);
    buf_init(&call->response, UNIT_RESPONSE_BYTES_MAX);
    struct writer to = writer_of(&call->request);
    write_u8(&to, (uint8_t)kind);
    write_u64(&to, request_table_add(&calls->all, &call->entry, call->to));
    return to;
}

static bool call_send_request(struct search_outgoing_calls *calls,
                              struct search_outgoing_call *call)
{
    enum err err = search_send_message(calls->lanes, call->to, buf_bytes(&call->request));
    if (err == ERR_OK) {
        call->state = CALL_WAITS;
        buf_done(&call->request);
    }
    return err == ERR_OK || err == ERR_FULL;
}

bool call_request_log_file_list(struct search_outgoing_calls *calls,
                                struct search_outgoing_call *call, struct search_time_range times)
{
    struct writer to = remote_call_begin(calls, call, WIRE_LIST);
    write_u64(&to, (uint64_t)times.from);
    write_u64(&to, (uint64_t)times.to);
    return call_send_request(calls, call);
}

bool call_request_log_file_search(struct search_outgoing_calls *calls,
                                  struct search_outgoing_call *call,
                                  const struct logstore_file_info *unit,
                                  const struct search_request *request)
{
    struct writer to = remote_call_begin(calls, call, WIRE_READ);
    search_encode_log_file_info(unit, &to);
    search_request_write(request, &to);
    CHECK(to.err == ERR_OK);
    return call_send_request(calls, call);
}

void calls_send_pending(struct search_outgoing_calls *calls)
{
    /* Memory is granted in list order, or else the largest response would starve. */
    bool fits = true;
    LIST_FOREACH_ENTRY (struct search_outgoing_call, call, &calls->all.entries, entry.link) {
        if (call->state == CALL_UNSENT) {
            (void)call_send_request(calls, call);
        } else if (call->state == CALL_NEEDS_MEMORY) {
            fits &= calls->granted == 0 || calls->granted + call->size <= CALLS_BUDGET_BYTES;
            if (fits && search_send_bodyless_message(calls->lanes, call->to, WIRE_MORE,
                                                     call->entry.id) == ERR_OK) {
                call->state = CALL_RECEIVES;
                call->granted = call->size;
                calls->granted += call->size;
            }
        }
    }
}

void remote_call_release(struct search_outgoing_calls *calls, struct search_outgoing_call *call)
{
    if (call->state != CALL_UNSENT && call->state != CALL_OVER) {
        /* If this send fails, the node's next heartbeat triggers another cancel. */
        (void)search_send_bodyless_message(calls->lanes, call->to, WIRE_CANCEL, call->entry.id);
    }
    request_table_remove(&calls->all, &call->entry);
    buf_done(&call->request);
    buf_done(&call->response);
    calls->granted -= call->granted;
    if (call->granted > 0 || call->state == CALL_NEEDS_MEMORY) {
        calls_send_pending(calls);
    }
}

static void remote_call_complete(struct search_outgoing_call *call, enum err err)
{
    call->state = CALL_OVER;
    call->done(call, err);
}

static void call_receive_piece(struct search_outgoing_calls *calls,
                               struct search_outgoing_call *call, struct bytes message)
{
    struct reader from = reader_of(message);
    size_t size = read_u32(&from);
    struct bytes piece = read_raw(&from, reader_left(&from));
    bool is_first = call->state == CALL_WAITS;
    bool is_expected = is_first ? piece.len <= WIRE_FIRST_PIECE_BYTES
                                : call->state == CALL_RECEIVES && size == call->size;
    if (!reader_ok(&from) || !is_expected || size > UNIT_RESPONSE_BYTES_MAX ||
        call->response.len + piece.len > size) {
        remote_call_complete(call, ERR_MISMATCH);
        return;
    }
    CHECK_OK(buf_append(&call->response, piece));
    call->size = size;
    if (call->response.len == size) {
        remote_call_complete(call, ERR_OK);
    } else if (is_first) {
        call->state = CALL_NEEDS_MEMORY;
        calls_send_pending(calls);
    }
}

void calls_on_message(struct search_outgoing_calls *calls,
                      const struct search_peer_message *message)
{
    /* Heartbeats can be delayed behind long messages, so a long message resets the timeout of all
     * calls to that node. */
    if (message->rest.len >= WIRE_LONG_MESSAGE_BYTES) {
        LIST_FOREACH_ENTRY (struct search_outgoing_call, call, &calls->all.entries, entry.link) {
            call->silent_ticks = call->to == message->from ? 0 : call->silent_ticks;
        }
    }
    if (message->kind != WIRE_PIECE && message->kind != WIRE_HEARTBEAT) {
        return;
    }
    struct pending_request *entry = request_table_find(&calls->all, message->from, message->tag);
    struct search_outgoing_call *call =
        entry == NULL ? NULL : CONTAINER_OF(entry, struct search_outgoing_call, entry);
    if (call != NULL && call->state != CALL_OVER) {
        call->silent_ticks = 0;
        if (message->kind == WIRE_PIECE) {
            call_receive_piece(calls, call, message->rest);
        }
    } else if (message->kind == WIRE_HEARTBEAT) {
        (void)search_send_bodyless_message(calls->lanes, message->from, WIRE_CANCEL, message->tag);
    }
}

/* Fails the calls to `node` and the calls that have timed out; pass node 0 for only the timed-out
 * calls. Restarts from the head of the list after each failure, because done() may end other
 * calls. */
static void remote_calls_fail(struct search_outgoing_calls *calls, raft_node_id node, enum err why)
{
    struct list *link = calls->all.entries.next;
    while (link != &calls->all.entries) {
        struct search_outgoing_call *call =
            CONTAINER_OF(link, struct search_outgoing_call, entry.link);
        link = link->next;
        if (call->state != CALL_OVER &&
            (call->to == node || call->silent_ticks > WIRE_SILENT_TICKS_MAX)) {
            remote_call_complete(call, why);
            link = calls->all.entries.next;
        }
    }
}

void calls_on_peer_lost(struct search_outgoing_calls *calls, raft_node_id node)
{
    remote_calls_fail(calls, node, ERR_CLOSED);
}

void remote_calls_tick(struct search_outgoing_calls *calls)
{
    LIST_FOREACH_ENTRY (struct search_outgoing_call, call, &calls->all.entries, entry.link) {
        call->silent_ticks += call->to != calls->self ? 1 : 0;
    }
    remote_calls_fail(calls, 0, ERR_TIMEOUT);
}
