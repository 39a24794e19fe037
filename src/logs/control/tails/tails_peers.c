/* Manages live tail subscriptions in both directions: this node's subscription to the other nodes'
 * log lines, and their subscriptions to this node's lines. The messages are described in
 * tails_priv.h. */
#include "node/node_ext.h"
#include "search/search_members.h"
#include "tails/tails_priv.h"

enum {
    SILENT_TICKS = 10, /* after this many ticks without a message, a node counts as unresponsive */
    UNRENEWED_TICKS = 60, /* after this many ticks without renewal, a peer's subscription expires */
    WISHES_HEAD = 1 + 8
};

static struct tails_peer *tails_peer_of(struct tails *tails, raft_node_id node)
{
    if (tails->peers[node] == NULL) {
        struct tails_peer *peer = tails->peers[node] = mem_alloc(sizeof(*peer));
        peer->node = node;
        buf_init(&peer->wishes, TAILS_WIRE_MAX);
        buf_init(&peer->feed.wishes, TAILS_WIRE_MAX);
        list_init(&peer->outgoing);
        list_init(&peer->feed.made);
    }
    return tails->peers[node];
}

static enum err tails_peer_tell(struct tails *tails, const struct tails_peer *peer,
                                struct bytes message)
{
    return lanes_send(tails->lanes, (struct lanes_at){peer->node, LANES_CONTROLLER_THREAD},
                      LANES_TAIL, message);
}

/* ---- subscribing to other nodes -------------------------------------------------------------- */

static void word_of_peer(struct tails *tails, raft_node_id node, const char *what,
                         struct err_note *ret_sentence)
{
    (void)err_note_set(ret_sentence, ERR_OK, "node %s %s",
                       search_get_node_name(tails->controller.edge, node).text, what);
}

void tails_peer_word_missed(struct tails *tails, raft_node_id node, struct err_note *ret_sentence)
{
    word_of_peer(tails, node,
                 "is not responding: logs that it receives are not shown until it responds; see "
                 "flotilla status",
                 ret_sentence);
}

static void warn_of_peer(struct tails *tails, const struct tails_peer *peer, const char *what)
{
    struct err_note sentence;
    word_of_peer(tails, peer->node, what, &sentence);
    tail_query_warn(tails, NULL, sentence.text);
}

static void miss_peer(struct tails *tails, struct tails_peer *peer)
{
    if (peer->is_member && !peer->is_missed) {
        struct err_note sentence;
        tails_peer_word_missed(tails, peer->node, &sentence);
        tail_query_warn(tails, NULL, sentence.text);
        peer->is_missed = true;
    }
}

/* Refreshes the set of members to subscribe to. A member that joins while tails are open may
 * already have ingested lines, so readers are warned as for an unresponsive node. */
static void look_at_members(struct tails *tails)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    struct node_soft_status soft;
    struct queried_members members;
    node_status_get(tails->controller.edge, status);
    node_soft_status_get(tails->controller.edge, &soft);
    search_select_members(status, &soft, node_level(tails->controller.node), &members);
    mem_free(status);
    bool belongs[NODE_ID_MAX + 1] = {false};
    for (size_t i = 1; i < members.count; i++) {
        struct tails_peer *peer = tails_peer_of(tails, members.holders[i].node);
        belongs[peer->node] = true;
        if (!peer->is_member) {
            peer->is_missed = tails->is_asking;
            peer->is_asked = false;
            peer->heard = peer->silent = 0;
            if (peer->is_missed) {
                warn_of_peer(tails, peer, "has joined: its logs are not shown until it responds");
            }
        }
    }
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        if (tails->peers[node] != NULL) {
            tails->peers[node]->is_member = belongs[node];
        }
    }
}

static void write_wishes(const struct tails *tails, struct buf *to)
{
    struct writer w = writer_of(to);
    uint32_t count = 0;
    write_u8(&w, TAILS_WISHES);
    write_u64(&w, tails->version);
    write_u32(&w, count);
    LIST_FOREACH_ENTRY (const struct tail_query, query, &tails->queries, link) {
        if (query->users > 0) {
            write_blob(&w, buf_bytes(&query->selector));
            count++;
        }
    }
    CHECK(w.err == ERR_OK);
    put_u32(to->data + WISHES_HEAD, count);
}

/* Sends this node's subscription to the members that need it. If `renews` is true, also sends it to
 * members that already have it or have not responded yet. */
static void say_wishes(struct tails *tails, bool renews)
{
    struct buf wishes;
    buf_init(&wishes, TAILS_WIRE_MAX);
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        struct tails_peer *peer = tails->peers[node];
        if (peer == NULL || !peer->is_member ||
            (!renews && (peer->is_asked || peer->heard == tails->version))) {
            continue;
        }
        if (wishes.len == 0) {
            write_wishes(tails, &wishes);
        }
        size_t len = peer->heard == tails->version ? WISHES_HEAD : wishes.len;
        enum err err = tails_peer_tell(tails, peer, bytes_of(wishes.data, len));
        peer->is_asked = true;
        if (err != ERR_OK && err != ERR_FULL) {
            miss_peer(tails, peer);
        }
    }
    buf_done(&wishes);
}

void tails_peers_ask(struct tails *tails)
{
    bool has_wishes = !list_empty(&tails->queries);
    if (has_wishes && !tails->is_asking) {
        look_at_members(tails);
    }
    say_wishes(tails, tails->is_asking && !has_wishes);
    for (raft_node_id node = 1; tails->is_asking && !has_wishes && node <= NODE_ID_MAX; node++) {
        if (tails->peers[node] != NULL) {
            tails->peers[node]->is_member = false;
        }
    }
    tails->is_asking = has_wishes;
}

bool tails_peers_have(const struct tails *tails, uint64_t version)
{
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        const struct tails_peer *peer = tails->peers[node];
        if (peer != NULL && peer->is_member && !peer->is_missed &&
            (peer->heard < version || peer->heard > tails->version)) {
            return false;
        }
    }
    return true;
}

static void take_heard(struct tails *tails, struct tails_peer *peer, struct reader *from)
{
    uint64_t heard = read_u64(from);
    bool has_lost = read_u8(from) != 0;
    if (!peer->is_member || !reader_ok(from)) {
        return;
    }
    if (heard == 0) {
        miss_peer(tails, peer); /* The peer no longer has this node's subscription. */
    } else if (peer->is_missed && heard == tails->version) {
        peer->is_missed = false;
        warn_of_peer(
            tails, peer,
            "is now included in the tail: run a query to see the logs that it received earlier");
    }
    if (has_lost) {
        warn_of_peer(tails, peer,
                     "receives logs faster than it can forward them, so some entries were skipped: "
                     "select fewer streams, or run a query to see them");
    }
    peer->heard = heard;
    peer->is_asked = false;
}

/* ---- serving other nodes' subscriptions ------------------------------------------------------ */

void tails_peer_send(struct tails *tails, struct tails_peer *peer)
{
    LIST_FOREACH_ENTRY_SAFE (struct tails_piece, piece, &peer->outgoing, link) {
        if (peer->wishes.len > 0 &&
            tails_peer_tell(tails, peer, bytes_of(piece->bytes, piece->size)) == ERR_FULL) {
            return;
        }
        list_remove(&piece->link);
        peer->outgoing_bytes -= piece->size + TAILS_ITEM_COST;
        tails->outgoing_bytes -= piece->size + TAILS_ITEM_COST;
        mem_free(piece);
    }
}

/* Replaces a peer's subscription with the encoded selectors in `list`. An empty `list` removes the
 * subscription. */
static void set_wishes(struct tails *tails, struct tails_peer *peer, uint64_t version,
                       struct bytes list)
{
    tails->wisher_count -= peer->wishes.len > 0;
    buf_done(&peer->wishes);
    peer->version = buf_append(&peer->wishes, list) == ERR_OK ? version : 0;
    tails->wisher_count += peer->wishes.len > 0;
    peer->wishes_are_new = true;
    peer->has_lost &= peer->wishes.len > 0;
    tails_peer_send(tails, peer);
}

static void take_wishes(struct tails *tails, struct tails_peer *peer, struct reader *from)
{
    uint64_t version = read_u64(from);
    struct bytes list = read_raw(from, reader_left(from));
    if (list.len >= sizeof(uint32_t) && version != peer->version) {
        set_wishes(tails, peer, version,
                   bytes_of(list.data, get_u32(list.data) > 0 ? list.len : 0));
    }
    peer->unrenewed = 0;
    uint8_t heard[1 + 8 + 1] = {TAILS_HEARD};
    put_u64(heard + 1, peer->version);
    heard[1 + 8] = peer->has_lost;
    peer->has_lost &= tails_peer_tell(tails, peer, bytes_of(heard, sizeof(heard))) != ERR_OK;
}

/* ---- events for both directions -------------------------------------------------------------- */

void tails_peers_tick(struct tails *tails)
{
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        struct tails_peer *peer = tails->peers[node];
        if (peer != NULL && ++peer->silent > SILENT_TICKS) {
            miss_peer(tails, peer);
        }
        if (peer != NULL && peer->version != 0 && ++peer->unrenewed > UNRENEWED_TICKS) {
            set_wishes(tails, peer, 0, bytes_of(NULL, 0));
        }
    }
    if (tails->is_asking) {
        look_at_members(tails);
        say_wishes(tails, true);
    }
}

static void tails_on_message(struct lanes_handler *handler, struct lanes_at at, struct bytes body)
{
    struct tails *tails = CONTAINER_OF(handler, struct tails, handler);
    struct tails_peer *peer = tails_peer_of(tails, at.node);
    struct reader from = reader_of(body);
    uint8_t kind = read_u8(&from);
    if (kind == TAILS_WISHES) {
        take_wishes(tails, peer, &from);
    } else if (kind == TAILS_HEARD) {
        peer->silent = 0;
        take_heard(tails, peer, &from);
    } else if (kind == TAILS_PIECE && body.len > TAILS_PIECE_HEAD && tails->is_asking) {
        peer->silent = 0;
        tails_take(tails, at.node, bytes_of(body.data, TAILS_PIECE_HEAD),
                   bytes_from(body, TAILS_PIECE_HEAD));
    }
    tails_stir(tails);
}

static void tails_on_room(struct lanes_handler *handler, raft_node_id node)
{
    struct tails *tails = CONTAINER_OF(handler, struct tails, handler);
    if (tails->peers[node] != NULL) {
        tails_peer_send(tails, tails->peers[node]);
    }
}

static void tails_on_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct tails *tails = CONTAINER_OF(handler, struct tails, handler);
    struct tails_peer *peer = tails->peers[node];
    if (peer != NULL) {
        miss_peer(tails, peer);
        peer->heard = 0;
        set_wishes(tails, peer, 0, bytes_of(NULL, 0));
        tails_stir(tails);
    }
}

void tails_peers_open(struct tails *tails)
{
    tails->lanes = node_lanes(tails->controller.edge);
    tails->handler = (struct lanes_handler){
        .message = tails_on_message, .room = tails_on_room, .lost = tails_on_lost};
    lanes_handle(tails->lanes, LANES_TAIL, &tails->handler);
}

void tails_peers_close(struct tails *tails)
{
    lanes_handle(tails->lanes, LANES_TAIL, NULL);
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        if (tails->peers[node] != NULL) {
            set_wishes(tails, tails->peers[node], 0, bytes_of(NULL, 0));
        }
    }
}

void tails_peers_free(struct tails *tails)
{
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        mem_free(tails->peers[node]);
    }
}
