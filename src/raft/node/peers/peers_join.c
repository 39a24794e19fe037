/* Joining, both sides: see peers_join.h. */
#include "peers/peers_join.h"

#include "check/check.h"
#include "level/level.h"
#include "log/log.h"
#include "mem/mem.h"
#include "peers/peers_priv.h"
#include "process/process.h"
#include "text/text.h"

#include <stdio.h>

enum {
    JOIN_VERSION = 1,
    LOOK_VERSION = 2,
    RETRY_MS = 250
};

/* ---- bytes ----------------------------------------------------------------------------------- */

static void ask_encode(const struct peers_join_ask *ask, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, JOIN_VERSION);
    write_u8(&w, ask->wish);
    write_u32(&w, ask->node);
    write_u64(&w, ask->storage_id);
    write_blob(&w, ask->name);
    write_blob(&w, ask->peer_address);
    write_blob(&w, ask->http_address);
    write_blob(&w, ask->gateway_address);
    struct err_note level = {{0}};
    (void)err_note_set(&level, ERR_OK, "%u", ask->level);
    write_blob(&w, bytes_of_str(level.text));
    CHECK(w.err == ERR_OK);
}

enum err peers_join_ask_decode(struct bytes body, struct peers_join_ask *ret_ask)
{
    struct reader r = reader_of(body);
    struct peers_join_ask ask = {0};
    uint8_t version = read_u8(&r);
    ask.wish = read_u8(&r);
    ask.node = read_u32(&r);
    ask.storage_id = read_u64(&r);
    ask.name = read_blob(&r, PEERS_HELLO_BYTES_MAX);
    ask.peer_address = read_blob(&r, PEERS_HELLO_BYTES_MAX);
    ask.http_address = read_blob(&r, PEERS_HELLO_BYTES_MAX);
    ask.gateway_address = read_blob(&r, PEERS_HELLO_BYTES_MAX);
    uint64_t level = 0;
    if (text_parse_u64(read_blob(&r, PEERS_HELLO_BYTES_MAX), &level) != ERR_OK ||
        level > UINT32_MAX) {
        level = LEVEL_FIRST;
    }
    ask.level = (uint32_t)level;
    if (!reader_ok(&r) || version != JOIN_VERSION || reader_left(&r) > 0) {
        return ERR_BAD_INPUT;
    }
    *ret_ask = ask;
    return ERR_OK;
}

void peers_join_welcome_encode(const struct peers_join_answer *answer, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, JOIN_VERSION);
    write_u8(&w, PEERS_JOIN_WELCOME);
    write_u64(&w, answer->cluster_id);
    write_u32(&w, answer->node);
    write_blob(&w, bytes_of_str(answer->name));
    write_u16(&w, (uint16_t)answer->count);
    for (uint32_t i = 0; i < answer->count; i++) {
        write_u32(&w, answer->known[i].id);
        write_blob(&w, bytes_of_str(answer->known[i].addr));
    }
    CHECK(w.err == ERR_OK);
}

void peers_join_refusal_encode(enum peers_join_status status, const char *reason, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, JOIN_VERSION);
    write_u8(&w, (uint8_t)status);
    write_raw(&w, bytes_of_str(reason));
    CHECK(w.err == ERR_OK && status != PEERS_JOIN_WELCOME);
}

static bool welcome_decode(struct reader *r, struct peers_join_answer *ret_answer)
{
    ret_answer->cluster_id = read_u64(r);
    ret_answer->node = read_u32(r);
    struct bytes name = read_blob(r, PEERS_NAME_MAX - 1);
    uint16_t count = read_u16(r);
    bool ok = reader_ok(r) && count <= RAFT_PEERS_MAX && ret_answer->node != 0 &&
              ret_answer->node <= RAFT_NODE_ID_MAX && ret_answer->cluster_id != 0 &&
              bytes_to_cstr(name, ret_answer->name, sizeof(ret_answer->name)) == ERR_OK;
    for (uint16_t i = 0; i < count && ok; i++) {
        struct peers_known *known = &ret_answer->known[ret_answer->count++];
        known->id = read_u32(r);
        struct bytes addr = read_blob(r, PEERS_ADDR_TEXT_MAX - 1);
        ok = reader_ok(r) && known->id != 0 && known->id <= RAFT_NODE_ID_MAX &&
             bytes_to_cstr(addr, known->addr, sizeof(known->addr)) == ERR_OK;
    }
    return ok && reader_left(r) == 0;
}

bool peers_look_ask_decode(struct bytes body, uint64_t *ret_storage_id)
{
    struct reader r = reader_of(body);
    uint8_t version = read_u8(&r);
    uint64_t storage_id = read_u64(&r);
    if (!reader_ok(&r) || version != LOOK_VERSION) {
        return false;
    }
    *ret_storage_id = storage_id;
    return true;
}

void peers_look_encode(const struct peers_look *look, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, JOIN_VERSION);
    write_u8(&w, PEERS_JOIN_WELCOME);
    write_u64(&w, look->cluster_id);
    write_u64(&w, look->wall_ms);
    write_u32(&w, look->level);
    write_u32(&w, look->leader);
    write_u32(&w, look->removed);
    write_blob(&w, bytes_of_str(look->version));
    write_u16(&w, (uint16_t)look->count);
    for (uint32_t i = 0; i < look->count; i++) {
        write_u32(&w, look->members[i].id);
        write_u64(&w, look->members[i].storage_id);
        write_u64(&w, look->members[i].boot_count);
        write_blob(&w, bytes_of_str(look->members[i].name));
        write_blob(&w, bytes_of_str(look->members[i].addr));
    }
    CHECK(w.err == ERR_OK);
}

/* It is shown to people. */
static bool read_shown(struct reader *r, char *dest, size_t size)
{
    struct bytes text = read_blob(r, size - 1);
    if (!reader_ok(r) || bytes_to_cstr(text, dest, size) != ERR_OK) {
        return false;
    }
    text_hide_controls((uint8_t *)dest, text.len);
    return true;
}

static bool look_decode(struct reader *r, struct peers_look *look)
{
    look->cluster_id = read_u64(r);
    look->wall_ms = read_u64(r);
    look->level = read_u32(r);
    look->leader = read_u32(r);
    look->removed = read_u32(r);
    bool ok = read_shown(r, look->version, sizeof(look->version));
    look->count = read_u16(r);
    ok = ok && reader_ok(r) && look->count <= RAFT_MEMBERS_MAX;
    for (uint32_t i = 0; i < look->count && ok; i++) {
        struct peers_seen *seen = &look->members[i];
        seen->id = read_u32(r);
        seen->storage_id = read_u64(r);
        seen->boot_count = read_u64(r);
        ok = read_shown(r, seen->name, sizeof(seen->name)) &&
             read_shown(r, seen->addr, sizeof(seen->addr));
    }
    return ok;
}

/* ---- the side that is asked ------------------------------------------------------------------ */

void peers_join_receive(struct peers_conn *conn, struct bytes body)
{
    struct peers *peers = conn->peers;
    if (peers->env.join == NULL) {
        peers_conn_refuse(conn, "this node does not accept join requests");
        return;
    }
    conn->state = PEERS_JOINING;
    conn->ticket = ++peers->tickets;
    peers_conn_wait(conn, CLK_MS(PEERS_JOIN_TIMEOUT_MS));
    peers->env.join(peers->env.self, conn->ticket, body);
}

void peers_answer_join(struct peers *peers, uint64_t ticket, struct bytes body)
{
    CHECK(body.len <= PEERS_JOINED_BYTES_MAX);
    LIST_FOREACH (link, &peers->conns) {
        struct peers_conn *conn = CONTAINER_OF(link, struct peers_conn, link_all);
        if (conn->state == PEERS_JOINING && conn->ticket == ticket && !conn->closing) {
            peers_conn_last_word(conn, PEERS_FRAME_JOINED, body);
            return;
        }
    }
}

/* ---- the side that asks ---------------------------------------------------------------------- */

struct peers_asker {
    struct buf ask;
    struct peers_join_answer *answer; /* one of the two is NULL */
    struct peers_look *look;
    struct err_note *note;
    bool ended; /* this attempt */
    enum err err;
};

static void ended(struct peers_asker *asker, enum err err, const char *reason)
{
    asker->ended = true;
    asker->err = err_note_set(asker->note, err, "%s", reason);
}

void peers_join_lost(struct peers_conn *conn, const char *reason)
{
    if (!conn->asker->ended) {
        ended(conn->asker, ERR_TIMEOUT, reason);
    }
}

void peers_join_refused(struct peers_conn *conn, const char *reason)
{
    ended(conn->asker, ERR_DENIED, reason);
    peers_conn_drop(conn, reason);
}

void peers_join_answered(struct peers_conn *conn, uint8_t kind, struct bytes body)
{
    struct peers_asker *asker = conn->asker;
    struct reader r = reader_of(body);
    char text[ERR_NOTE_MAX];
    if (kind == PEERS_FRAME_REFUSE) {
        peers_quote(body, text);
        ended(asker, ERR_DENIED, text);
    } else if (read_u8(&r) != JOIN_VERSION) {
        ended(asker, ERR_DENIED, "the member responded with a different protocol version");
    } else if (asker->look != NULL) {
        bool knows = read_u8(&r) == PEERS_JOIN_WELCOME && look_decode(&r, asker->look);
        ended(asker, knows ? ERR_OK : ERR_UNSUPPORTED,
              knows ? "" : "the member runs an older version");
    } else {
        uint8_t status = read_u8(&r);
        *asker->answer = (struct peers_join_answer){0};
        if (status != PEERS_JOIN_WELCOME) {
            peers_quote(read_raw(&r, reader_left(&r)), text);
            ended(asker, status == PEERS_JOIN_LATER ? ERR_TIMEOUT : ERR_DENIED, text);
        } else if (!welcome_decode(&r, asker->answer)) {
            ended(asker, ERR_DENIED, "the member's response is malformed");
        } else {
            asker->ended = true;
            asker->err = ERR_OK;
        }
    }
    peers_conn_drop(conn, "the peer has responded");
}

void peers_join_ask(struct peers_conn *conn)
{
    if (conn->asker->look == NULL) { /* a look needs no leader: the hello's limit applies */
        peers_conn_wait(conn, CLK_MS(PEERS_JOIN_TIMEOUT_MS) + CLK_S(1));
    }
    bool queued = peers_conn_queue(conn, PEERS_FRAME_JOIN, buf_bytes(&conn->asker->ask));
    CHECK(queued);
    peers_conn_flush(conn);
}

void peers_teller_free(struct peers_asker *teller)
{
    if (teller != NULL) {
        buf_done(&teller->ask);
        mem_free(teller->answer);
        mem_free(teller->note);
        mem_free(teller);
    }
}

/* Sends a join request to a random peer, without waiting for the response. */
static void ask_random_peer(struct peers *peers, const struct peers_join_ask *ask,
                            bool only_connected)
{
    const struct peers_peer *chosen = NULL;
    uint64_t count = 0;
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        const struct peers_peer *peer = &peers->peers[i];
        bool fits =
            only_connected ? peer->up && peer->verified : peer->id != 0 && peer->addr.len > 0;
        if (fits && rnd_below(loop_rnd(peers->loop), ++count) == 0) {
            chosen = peer;
        }
    }
    if (chosen == NULL || (peers->teller != NULL && !peers->teller->ended)) {
        return;
    }
    if (peers->teller == NULL) {
        peers->teller = mem_alloc(sizeof(*peers->teller));
        peers->teller->answer = mem_alloc(sizeof(*peers->teller->answer));
        peers->teller->note = mem_alloc(sizeof(*peers->teller->note));
        buf_init(&peers->teller->ask, PEERS_HELLO_BYTES_MAX);
    }
    buf_clear(&peers->teller->ask);
    ask_encode(ask, &peers->teller->ask);
    peers->teller->ended = false;
    struct peers_conn *conn = peers_conn_new(peers);
    conn->asker = peers->teller;
    peers->stranger_count++;
    peers_conn_dial(conn, &chosen->addr);
}

void peers_tell_address(struct peers *peers, const struct peers_join_ask *ask)
{
    ask_random_peer(peers, ask, true);
}

void peers_ask_admission(struct peers *peers, const struct peers_join_ask *ask)
{
    ask_random_peer(peers, ask, false);
}

static void try_once(struct peers *peers, struct peers_asker *asker, const struct net_addr *addr)
{
    struct peers_conn *conn = peers_conn_new(peers);
    conn->asker = asker;
    peers->stranger_count++;
    asker->ended = false;
    peers_conn_dial(conn, addr);
    /* Until the connection is gone: it must not outlive what it points to. */
    while (!list_empty(&peers->conns)) {
        loop_turn(peers->loop, CLK_MS(RETRY_MS));
    }
    CHECK(asker->ended);
    if (asker->err != ERR_OK) {
        char text[NET_ADDR_TEXT_MAX];
        asker->err = err_note_wrap(asker->note, asker->err, "%s", net_addr_format(addr, text));
    }
}

static void pause_between(struct loop *loop)
{
    clk_ns until = loop_now(loop) + CLK_MS(RETRY_MS);
    while (loop_now(loop) < until) {
        loop_turn(loop, until - loop_now(loop));
    }
}

static void ask_all(struct peers *peers, struct peers_asker *asker,
                    const struct peers_join_cfg *cfg)
{
    clk_ns until = loop_now(peers->loop) + cfg->patience;
    for (uint32_t i = 0;
         asker->err == ERR_TIMEOUT && (i < cfg->addr_count || loop_now(peers->loop) < until); i++) {
        if (i > 0 && i % cfg->addr_count == 0) {
            pause_between(peers->loop);
        }
        try_once(peers, asker, &cfg->addrs[i % cfg->addr_count]);
        if (asker->err == ERR_TIMEOUT && process_is_told_to_stop()) {
            return;
        }
    }
}

static enum err run_asker(const struct peers_join_cfg *cfg, struct peers_asker *asker)
{
    CHECK(cfg->addr_count > 0);
    struct loop *loop = NULL;
    /* A loop of its own: the node's belong to their threads from the first turn on. */
    struct loop_config loop_cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    enum err err = loop_new(&loop_cfg, &loop, asker->note);
    if (err != ERR_OK) {
        return err;
    }
    struct peers *peers = peers_alloc(loop, &(struct peers_cfg){.secret = cfg->secret});
    asker->err = ERR_TIMEOUT;
    ask_all(peers, asker, cfg);
    tls_context_free(peers->tls);
    mem_free(peers);
    loop_free(loop);
    return asker->err;
}

enum err peers_join(const struct peers_join_cfg *cfg, struct peers_join_answer *ret_answer,
                    struct err_note *note)
{
    struct peers_asker asker = {.answer = ret_answer, .note = note};
    buf_init(&asker.ask, PEERS_HELLO_BYTES_MAX);
    ask_encode(&cfg->ask, &asker.ask);
    enum err err = run_asker(cfg, &asker);
    buf_done(&asker.ask);
    return err;
}

enum err peers_look(const struct secret_ring *secret, const struct net_addr *addr,
                    uint64_t storage_id, struct peers_look *ret_look, struct err_note *note)
{
    const struct peers_join_cfg cfg = {.secret = secret, .addrs = addr, .addr_count = 1};
    struct peers_look look = {0};
    struct peers_asker asker = {.look = &look, .note = note};
    buf_init(&asker.ask, PEERS_HELLO_BYTES_MAX);
    struct writer w = writer_of(&asker.ask);
    write_u8(&w, LOOK_VERSION);
    write_u64(&w, storage_id);
    CHECK(w.err == ERR_OK);
    enum err err = run_asker(&cfg, &asker);
    buf_done(&asker.ask);
    if (err == ERR_OK) {
        *ret_look = look;
    }
    return err;
}
