/* Engine: messages to peers. One frame per peer and turn, gates, entries that only the WAL still
 * has.
 *
 * A commit notice is an append without entries and without a new token. While writes follow each
 * other closely, a notice stays in the peer's frame for up to ENGINE_NOTICE_DELAY and leaves with
 * the next message. That saves the peer a wake-up and a reply per write.
 *
 * Frame:    version u8 = 1 | durable WAL record of the sender u64 | messages
 * Message:  kind u8 | length u32 | body          (little-endian)
 *   RAFT           struct raft_msg (RAFT_MSG_BYTES) | for APPEND: count u32, then per entry
 *                  term u64 | time u64 | size u32 | kind u8 | payload
 *   the others:    engine_stream.c, engine_boot.c, engine_trust.c, engine_digest.c */
#include "check/check.h"
#include "engine/engine_priv.h"
#include "mem/mem.h"

#include <string.h>

/* How long after its last proposal a peer gets its commit notices without delay. */
#define PROPOSER_WAITS CLK_MS(100)

#define RELEASE_BUFFERS_EVERY CLK_S(1)

enum {
    FRAME_VERSION = 1,
    FRAME_HEADER_BYTES = 9,
    MESSAGE_HEADER_BYTES = 5,
    ENTRY_HEADER_BYTES = 21,
    GATE_HEADER_BYTES = 12,
    KEEP_BYTES = 256 * 1024, /* buffers over this are given back at the end of the turn */
};

/* ---- frames ---------------------------------------------------------------------------------- */

static void hand_out(struct engine *engine, struct engine_peer *peer)
{
    if (peer->frame.len > 0) {
        put_u64(peer->frame.data + 1,
                engine_trust_claim(engine, peer->id, wal_durable_sequence(engine->wal)));
        (void)engine->env.send(engine->env.self, peer->id, buf_bytes(&peer->frame));
    }
    buf_recycle(&peer->frame, KEEP_BYTES);
    peer->notices.delayed_len = 0;
}

void engine_send_now(struct engine *engine, raft_node_id to, struct bytes message)
{
    struct engine_peer *peer = &engine->peers[to];
    if (!peer->up || !engine_level_fits(peer)) {
        return;
    }
    if (peer->frame.len + message.len > FRAME_FLUSH_BYTES && peer->frame.len > 0) {
        hand_out(engine, peer);
    }
    if (peer->frame.len == 0) {
        uint8_t header[FRAME_HEADER_BYTES] = {FRAME_VERSION};
        if (buf_append(&peer->frame, bytes_of(header, sizeof(header))) != ERR_OK) {
            return;
        }
        engine_trust_begin_frame(peer);
    }
    if (buf_append(&peer->frame, message) != ERR_OK) {
        return; /* larger than any frame: treated as lost, the core will try otherwise */
    }
}

void engine_send_drop(struct engine_peer *peer)
{
    buf_clear(&peer->frame);
    peer->notices = (struct notices){0};
    buf_clear(&peer->gated);
    struct list *link = NULL;
    while ((link = list_pop_front(&peer->fetches)) != NULL) {
        mem_free(CONTAINER_OF(link, struct fetch, link));
    }
    peer->fetch_count = 0;
    peer->read_void = peer->reading;
}

void engine_send_forget(struct engine *engine, raft_group_id group)
{
    for (uint32_t i = 0; i < engine->peers_seen_count; i++) {
        struct engine_peer *peer = &engine->peers[engine->peers_seen[i]];
        struct list *first = peer->fetches.next;
        LIST_FOREACH_SAFE (link, after, &peer->fetches) {
            struct fetch *fetch = CONTAINER_OF(link, struct fetch, link);
            if (fetch->msg.group == group) {
                peer->read_void = peer->read_void || (peer->reading && link == first);
                list_remove(link);
                peer->fetch_count--;
                mem_free(fetch);
            }
        }
    }
}

static void gate(struct engine_peer *peer, uint64_t after_wal_seq, struct bytes message)
{
    uint8_t header[GATE_HEADER_BYTES];
    put_u64(header, after_wal_seq);
    put_u32(header + 8, (uint32_t)message.len);
    if (buf_reserve(&peer->gated, sizeof(header) + message.len) != ERR_OK) {
        return; /* the disk is far behind: dropping an acknowledgement is safe */
    }
    CHECK(buf_append(&peer->gated, bytes_of(header, sizeof(header))) == ERR_OK);
    CHECK(buf_append(&peer->gated, message) == ERR_OK);
}

void engine_send_gated(struct engine *engine, raft_node_id to, uint64_t after_wal_seq,
                       struct bytes message)
{
    if (after_wal_seq <= engine->durable) {
        engine_send_now(engine, to, message);
    } else if (engine->peers[to].up) {
        gate(&engine->peers[to], after_wal_seq, message);
    }
}

static void open_gates(struct engine *engine, struct engine_peer *peer)
{
    size_t at = 0;
    while (at < peer->gated.len && get_u64(peer->gated.data + at) <= engine->durable) {
        size_t len = get_u32(peer->gated.data + at + 8);
        engine_send_now(engine, peer->id, bytes_of(peer->gated.data + at + GATE_HEADER_BYTES, len));
        at += GATE_HEADER_BYTES + len;
    }
    if (at == peer->gated.len) {
        buf_recycle(&peer->gated, KEEP_BYTES);
    } else {
        buf_consume(&peer->gated, at);
    }
}

/* An idle node must not keep the buffers of its last burst of writes. */
static void release_empty_buffers(struct engine *engine)
{
    engine->release_buffers_at = engine->now + RELEASE_BUFFERS_EVERY;
    for (uint32_t i = 0; i < engine->peers_seen_count; i++) {
        struct engine_peer *peer = &engine->peers[engine->peers_seen[i]];
        buf_release_if_empty(&peer->frame);
        buf_release_if_empty(&peer->gated);
    }
    buf_release_if_empty(&engine->message);
}

void engine_send_frames(struct engine *engine)
{
    for (uint32_t i = 0; i < engine->peers_seen_count; i++) {
        struct engine_peer *peer = &engine->peers[engine->peers_seen[i]];
        open_gates(engine, peer);
        if (peer->frame.len != peer->notices.delayed_len) {
            hand_out(engine, peer);
        } else if (peer->frame.len > 0 && engine->now >= peer->notices.send_at) {
            peer->notices.entries_follow = false;
            hand_out(engine, peer);
        }
    }
    buf_recycle(&engine->message, KEEP_BYTES);
    if (engine->now >= engine->release_buffers_at) {
        release_empty_buffers(engine);
    }
}

/* ---- commit notices -------------------------------------------------------------------------- */

static void send_notice(struct engine *engine, struct engine_peer *peer, struct bytes message)
{
    struct notices *notices = &peer->notices;
    bool may_wait = notices->entries_follow && engine->now >= notices->urgent_until &&
                    peer->frame.len == notices->delayed_len;
    notices->last_at = engine->now;
    engine_send_now(engine, peer->id, message);
    if (!may_wait) {
        return;
    }
    if (notices->delayed_len == 0) {
        notices->send_at = engine->now + ENGINE_NOTICE_DELAY;
    }
    notices->delayed_len = peer->frame.len;
}

void engine_send_note_proposals(struct engine *engine, raft_node_id from)
{
    engine->peers[from].notices.urgent_until = engine->now + PROPOSER_WAITS;
}

clk_ns engine_send_deadline(const struct engine *engine)
{
    clk_ns earliest = CLK_NEVER;
    for (uint32_t i = 0; i < engine->peers_seen_count; i++) {
        const struct notices *notices = &engine->peers[engine->peers_seen[i]].notices;
        if (notices->delayed_len > 0 && notices->send_at < earliest) {
            earliest = notices->send_at;
        }
    }
    return earliest;
}

/* ---- appends --------------------------------------------------------------------------------- */

static void begin_message(struct engine *engine, const struct raft_msg *msg)
{
    buf_clear(&engine->message);
    struct writer w = writer_of(&engine->message);
    write_u8(&w, FRAME_RAFT);
    write_u32(&w, 0); /* the length, by end_message */
    enum err err = raft_msg_encode(msg, &engine->message);
    CHECK(w.err == ERR_OK && err == ERR_OK);
}

static struct bytes end_message(struct engine *engine)
{
    put_u32(engine->message.data + 1, (uint32_t)(engine->message.len - MESSAGE_HEADER_BYTES));
    return buf_bytes(&engine->message);
}

static void write_entry(struct writer *w, raft_term term, clk_ms time_ms, enum raft_entry_kind kind,
                        struct bytes payload)
{
    write_u64(w, term);
    write_u64(w, time_ms);
    write_u32(w, (uint32_t)payload.len);
    write_u8(w, (uint8_t)kind);
    write_raw(w, payload);
}

/* Encodes entries from the cache within the budget, at least one; tells how far it got. */
static void write_cached(struct engine *engine, const struct engine_group *group,
                         const struct raft_effect *effect, raft_index *ret_last,
                         uint64_t *ret_bytes)
{
    struct writer w = writer_of(&engine->message);
    size_t count_at = engine->message.len;
    write_u32(&w, 0);
    uint64_t bytes = 0;
    raft_index index = effect->first;
    for (; index <= effect->last; index++) {
        const struct cached_entry *entry = engine_cache_at(&group->cache, index);
        CHECK(entry != NULL);
        if (index > effect->first && bytes + entry->size > effect->budget_bytes) {
            break;
        }
        write_entry(&w, entry->term, entry->time_ms, entry->kind,
                    bytes_of(entry->payload, entry->size));
        bytes += entry->size;
    }
    CHECK(w.err == ERR_OK);
    put_u32(engine->message.data + count_at, (uint32_t)(index - effect->first));
    *ret_last = index - 1;
    *ret_bytes = bytes;
}

/* ---- entries from the WAL -------------------------------------------------------------------- */

static void fetch_next(struct engine_peer *peer);

/* The message of an append whose entries were read. The entries belong to the message only while
 * this node still leads in the message's term: a leader never changes its own log. */
static void send_fetched(struct engine_peer *peer, const struct fetch *fetch)
{
    struct engine *engine = peer->engine;
    struct raft_view view;
    enum err err = raft_view(engine->raft, fetch->msg.group, &view);
    CHECK(err == ERR_OK);
    if (!peer->up || view.role != RAFT_LEADER || view.term != fetch->msg.term) {
        return;
    }
    begin_message(engine, &fetch->msg);
    struct writer w = writer_of(&engine->message);
    write_u32(&w, (uint32_t)peer->read.count);
    for (size_t i = 0; i < peer->read.count; i++) {
        const struct wal_entry *entry = &peer->read_entries[i];
        write_entry(&w, entry->term, entry->time_ms, entry->kind, entry->payload);
    }
    CHECK(w.err == ERR_OK);
    engine_send_now(engine, peer->id, end_message(engine));
}

static void on_read(struct wal_read *read, enum err err)
{
    struct engine_peer *peer = CONTAINER_OF(read, struct engine_peer, read);
    bool wanted = !peer->read_void;
    peer->reading = false;
    peer->read_void = false;
    if (!wanted) {
        fetch_next(peer); /* the connection broke meanwhile */
        return;
    }
    struct list *link = list_pop_front(&peer->fetches);
    CHECK(link != NULL);
    struct fetch *fetch = CONTAINER_OF(link, struct fetch, link);
    peer->fetch_count--;
    if (err == ERR_TOO_LARGE) {
        peer->read_buffer = mem_resize(peer->read_buffer, read->needed);
        read->buffer_bytes = read->needed;
        list_push_front(&peer->fetches, &fetch->link);
        peer->fetch_count++;
    } else {
        CHECK(fetch->first == read->first && fetch->msg.group == read->group);
        if (err == ERR_OK) {
            send_fetched(peer, fetch);
        } else if (err == ERR_CORRUPT) {
            /* The follower asks again with the next heartbeats, until a snapshot is there. */
            engine_damage_read(peer->engine, &read->damage);
        }
        mem_free(fetch);
    }
    fetch_next(peer);
}

static void fetch_next(struct engine_peer *peer)
{
    if (peer->reading) {
        return;
    }
    while (!list_empty(&peer->fetches)) {
        struct fetch *fetch = CONTAINER_OF(peer->fetches.next, struct fetch, link);
        if (peer->read_buffer == NULL) {
            peer->read_buffer = mem_alloc(FETCH_BUFFER_BYTES);
            peer->read.buffer_bytes = FETCH_BUFFER_BYTES;
            peer->read_entries = mem_alloc_array(FETCH_ENTRIES_MAX, sizeof(*peer->read_entries));
        }
        peer->read.group = fetch->msg.group;
        peer->read.first = fetch->first;
        peer->read.last = fetch->last;
        peer->read.buffer = peer->read_buffer;
        peer->read.entries = peer->read_entries;
        peer->read.entries_max = FETCH_ENTRIES_MAX;
        peer->read.on_done = on_read;
        if (wal_read_start(peer->engine->wal, &peer->read) == ERR_OK) {
            peer->reading = true;
            return;
        }
        list_remove(&fetch->link);
        peer->fetch_count--;
        mem_free(fetch); /* lost: the next probe tries again */
    }
}

/* True when the entries are in the log, so that reading them was begun or the message counts as
 * lost. */
static bool fetch(struct engine_peer *peer, const struct raft_effect *effect, raft_index last)
{
    raft_index first_kept = 0;
    raft_index last_kept = 0;
    enum err err = wal_log_range(peer->engine->wal, effect->group, &first_kept, &last_kept);
    if (err != ERR_OK || effect->first < first_kept) {
        return false;
    }
    if (peer->up && peer->fetch_count < FETCHES_MAX) {
        struct fetch *fetch = mem_alloc(sizeof(*fetch));
        *fetch = (struct fetch){.msg = effect->msg, .first = effect->first, .last = last};
        list_push_back(&peer->fetches, &fetch->link);
        peer->fetch_count++;
        fetch_next(peer);
    }
    return true;
}

/* ---- one effect ------------------------------------------------------------------------------ */

/* As many entries as one read may give; what does not fit its buffer counts as lost on the way. */
static raft_index fetch_last(const struct raft_effect *effect)
{
    raft_index last = effect->first + FETCH_ENTRIES_MAX - 1;
    return last < effect->last ? last : effect->last;
}

static void send_append(struct engine *engine, struct engine_group *group,
                        const struct raft_effect *effect)
{
    struct engine_peer *peer = engine_peer_of(engine, effect->msg.to);
    raft_index last = 0;
    uint64_t bytes = 0;
    peer->notices.entries_follow = engine->now < peer->notices.last_at + ENGINE_NOTICE_DELAY;
    if (engine_cache_at(&group->cache, effect->first) == NULL || peer->fetch_count > 0) {
        last = fetch_last(effect);
        if (!fetch(peer, effect, last)) {
            last = effect->first - 1;
        }
        raft_sent(engine->raft, group->id, peer->id, last,
                  last < effect->first ? 0 : FETCH_BUFFER_BYTES);
        return;
    }
    begin_message(engine, &effect->msg);
    write_cached(engine, group, effect, &last, &bytes);
    engine_send_now(engine, peer->id, end_message(engine));
    raft_sent(engine->raft, group->id, peer->id, last, bytes);
}

void engine_send_msg(struct engine *engine, const struct raft_effect *effect)
{
    CHECK(effect->msg.to > 0 && effect->msg.to < NODE_IDS);
    struct engine_group *group = engine_group_of(engine, effect->group);
    struct engine_peer *peer = engine_peer_of(engine, effect->msg.to);
    /* The leader waits for the reply to a new token, for example to confirm reads. */
    bool begins_round =
        effect->msg.type == RAFT_MSG_APPEND && effect->msg.token > peer->notices.token;
    if (begins_round) {
        peer->notices.token = effect->msg.token;
    }
    CHECK(effect->msg.type != RAFT_MSG_APPEND || effect->after_wal_seq == 0);
    if (effect->msg.type == RAFT_MSG_APPEND && effect->first > 0) {
        send_append(engine, group, effect);
        return;
    }
    begin_message(engine, &effect->msg);
    if (effect->msg.type == RAFT_MSG_APPEND) {
        struct writer w = writer_of(&engine->message);
        write_u32(&w, 0);
        CHECK(w.err == ERR_OK);
    }
    if (effect->msg.type == RAFT_MSG_APPEND && !begins_round) {
        send_notice(engine, peer, end_message(engine));
        return;
    }
    engine_send_gated(engine, effect->msg.to, effect->after_wal_seq, end_message(engine));
}
