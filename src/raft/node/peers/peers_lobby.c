/* Implements the bootstrap listener: a peer listener without peers, on a loop of its own. */
#include "peers/peers_lobby.h"

#include "loop/loop.h"
#include "mem/mem.h"
#include "peers/peers_join.h"

struct lobby {
    const struct peers_lobby_cfg *cfg;
    struct peers *peers;
    struct peers_look no_cluster;
    bool is_done;
    bool is_closed;
};

static void lobby_on_join(void *self, uint64_t ticket, struct bytes question)
{
    struct lobby *lobby = self;
    uint64_t number = 0;
    struct buf body;
    buf_init(&body, PEERS_JOINED_BYTES_MAX);
    if (peers_look_ask_decode(question, &number)) {
        lobby->is_done = lobby->cfg->looked(lobby->cfg->self, number) || lobby->is_done;
        peers_look_encode(&lobby->no_cluster, &body);
    } else {
        peers_join_refusal_encode(PEERS_JOIN_LATER, "this node is not part of a cluster yet",
                                  &body);
    }
    peers_answer_join(lobby->peers, ticket, buf_bytes(&body));
    buf_done(&body);
}

static void lobby_on_closed(void *self)
{
    ((struct lobby *)self)->is_closed = true;
}

enum err peers_lobby_run(const struct peers_lobby_cfg *cfg, struct err_note *note)
{
    struct loop *loop = NULL;
    struct loop_config loop_cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    TRY(loop_new(&loop_cfg, &loop, note));
    struct lobby *lobby = mem_alloc(sizeof(*lobby));
    lobby->cfg = cfg;
    const struct peers_env env = {.self = lobby, .join = lobby_on_join};
    const struct peers_cfg peers = {.listen = cfg->listen, .secret = cfg->secret};
    enum err err = peers_new(loop, &peers, &env, &lobby->peers, note);
    if (err == ERR_OK) {
        clk_ns until = loop_now(loop) + cfg->duration;
        while (!lobby->is_done && loop_now(loop) < until) {
            loop_turn(loop, until - loop_now(loop));
        }
        peers_close(lobby->peers, lobby_on_closed, lobby);
        while (!lobby->is_closed) {
            loop_turn(loop, CLK_MS(10));
        }
        peers_free(lobby->peers);
    }
    mem_free(lobby);
    loop_free(loop);
    return err;
}
