/* Implements the bootstrap listener: a peer listener without peers, on a loop of its own. */
#include "peers/peers_lobby.h"

#include "loop/loop.h"
#include "mem/mem.h"
#include "peers/peers_join.h"

struct bootstrap_listener {
    const struct peers_bootstrap_cfg *cfg;
    struct peers *peers;
    struct peers_look no_cluster;
    bool is_done;
    bool is_closed;
};

static void on_probe_or_join_request(void *self, uint64_t ticket, struct bytes question)
{
    struct bootstrap_listener *listener = self;
    uint64_t number = 0;
    struct buf body;
    buf_init(&body, PEERS_JOINED_BYTES_MAX);
    if (peers_look_ask_decode(question, &number)) {
        listener->is_done =
            listener->cfg->on_probe(listener->cfg->self, number) || listener->is_done;
        peers_look_encode(&listener->no_cluster, &body);
    } else {
        peers_join_refusal_encode(PEERS_JOIN_LATER, "this node is not part of a cluster yet",
                                  &body);
    }
    peers_answer_join(listener->peers, ticket, buf_bytes(&body));
    buf_done(&body);
}

static void on_listener_closed(void *self)
{
    ((struct bootstrap_listener *)self)->is_closed = true;
}

enum err peers_bootstrap_listen(const struct peers_bootstrap_cfg *cfg, struct err_note *note)
{
    struct loop *loop = NULL;
    struct loop_config loop_cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    TRY(loop_new(&loop_cfg, &loop, note));
    struct bootstrap_listener *listener = mem_alloc(sizeof(*listener));
    listener->cfg = cfg;
    const struct peers_env env = {.self = listener, .join = on_probe_or_join_request};
    const struct peers_cfg peers = {.listen = cfg->listen, .secret = cfg->secret};
    enum err err = peers_new(loop, &peers, &env, &listener->peers, note);
    if (err == ERR_OK) {
        clk_ns until = loop_now(loop) + cfg->duration;
        while (!listener->is_done && loop_now(loop) < until) {
            loop_turn(loop, until - loop_now(loop));
        }
        peers_close(listener->peers, on_listener_closed, listener);
        while (!listener->is_closed) {
            loop_turn(loop, CLK_MS(10));
        }
        peers_free(listener->peers);
    }
    mem_free(listener);
    loop_free(loop);
    return err;
}
