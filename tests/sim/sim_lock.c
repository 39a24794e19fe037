/* Sessions of Consul's clients, which contend for one key. Each renews through any node, as
 * serve/consul does, and believes that it holds the lock for a TTL from when it sent the last
 * renewal that counted. Nodes keep the leases as control/lock_expiry does, but worse: a lease
 * manager is slow to notice that it does not lead, and is reached across every cut. See sim.h.
 *
 * Checked, whatever goes wrong: no two clients believe that they hold the key, and no lease manager
 * ends a session that its client may count on. After healing, all sessions of silent clients
 * end. */
#include "lock/lock.h"
#include "sim.h"

#define KEY               BYTES_LITERAL("lock")
#define TTL               CLK_MS(TTL_MS)
#define LEASE_CHECK_EVERY CLK_MS(25)
#define AGAIN             CLK_MS(1000)
#define REQUEST_TIMEOUT   CLK_MS(700)

enum {
    CONTENDERS = 4,
    TTL_MS = 1000,
    LEASE_MS = 1100 /* a node's clock may be 5 % off */
};

/* The low byte of a tag; those of sim_session.c are below. */
enum lock_request_kind {
    LOCK_REQUEST_CREATE = 0x80,
    LOCK_REQUEST_ACQUIRE,
    LOCK_REQUEST_CONFIRM, /* the read after the lease manager's response */
    LOCK_REQUEST_KEEP,
    LOCK_REQUEST_OTHER /* nobody waits for its answer */
};

struct lock_contender {
    enum {
        IDLE,
        WAITS,     /* for a proposal or a read */
        RENEWS,    /* its message is on the way to the lease manager */
        CATCHES_UP /* until its node has applied `wanted` */
    } step;

    uint64_t requests;
    struct sim_node *node;
    clk_ns sent;
    raft_index wanted;
    uint64_t epoch; /* of the lease manager that has responded */
    bool is_ending;
    struct access_id id;
    clk_ns alive_until; /* as it believes; 0: it has no session */
    clk_ns ended_at;    /* in truth; 0: not yet */
    bool holds;
};

struct lease_manager {
    uint32_t incarnation;
    uint64_t epoch; /* 0: it is none */
    bool proposes;
    struct session_leases leases;
};

struct sim_locks {
    struct lock_contender contenders[CONTENDERS];
    struct lease_manager managers[SIM_NODES_MAX + 1];
    uint64_t last_number;
};

static bool is_node_serving(struct sim_node *node)
{
    return node->running && !sim_node_paused(node) && node->states[0].open;
}

static uint64_t make_request_tag(struct sim *sim, const struct lock_contender *c,
                                 enum lock_request_kind what)
{
    uint64_t number =
        c == NULL ? 0 : c->requests * CONTENDERS + (uint64_t)(c - sim->locks->contenders);
    return SIM_SESSION_TAG | number << 8 | what;
}

/* The body is in sim->scratch, unless that has failed with err. */
static bool propose_lock(struct sim_node *node, enum err err, uint16_t kind, uint64_t tag)
{
    CHECK(err == ERR_OK);
    return sim_session_propose(node, kind, tag);
}

/* ---- lease managers -------------------------------------------------------------------------- */

static void reset_lease_manager(struct lease_manager *manager)
{
    manager->epoch = 0;
    session_leases_done(&manager->leases);
    session_leases_init(&manager->leases);
}

static struct lease_manager *lease_manager_of(struct sim_node *node)
{
    struct lease_manager *manager = &node->sim->locks->managers[node->id];
    if (manager->incarnation != node->life) {
        reset_lease_manager(manager);
        manager->incarnation = node->life;
        manager->proposes = false;
    }
    return manager;
}

static enum err grant_lease(void *context, const struct lock_session *session)
{
    struct lease_manager *manager = lease_manager_of(context);
    const struct session lease = {
        .id = lock_session_number(&session->id), .epoch = manager->epoch, .timeout_ms = LEASE_MS};
    if (!session_lease_has(&manager->leases, lease.id, 0)) {
        session_lease_put(&manager->leases, &lease, sim_node_clock(context));
    }
    return ERR_OK;
}

static void manage_leases(struct sim_node *node, struct table_txn *txn)
{
    struct sim *sim = node->sim;
    struct lease_manager *manager = lease_manager_of(node);
    struct session_due due;
    CHECK(lock_each_session(txn, LOCK_OF_SESSIONS, grant_lease, node) == ERR_OK);
    while (session_lease_due(&manager->leases, sim_node_clock(node), AGAIN, &due)) {
        struct access_id id = {{0}};
        struct lock_session session;
        put_u64_be(id.bytes, due.id);
        buf_clear(&sim->scratch);
        if (lock_session_get(txn, &id, &session) != ERR_OK) {
            session_lease_forget(&manager->leases, due.id);
        } else {
            (void)propose_lock(node, lock_end_encode(due.id, due.epoch, &sim->scratch),
                               LOCK_CMD_END, make_request_tag(sim, NULL, LOCK_REQUEST_OTHER));
        }
    }
}

static void on_lease_check(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    struct raft_view view;
    struct lock_session_lease_manager known;
    uint64_t count = 0;
    heap_set(&sim->events, &event->due, sim->now + LEASE_CHECK_EVERY);
    if (!is_node_serving(node)) {
        return;
    }
    struct lease_manager *manager = lease_manager_of(node);
    struct table_txn txn = sim_state_txn(node, 0, true);
    CHECK(engine_view(node->engine, 1, &view) == ERR_OK);
    CHECK(lock_session_expiry_node_get(&txn, &known) == ERR_OK &&
          lock_session_count(&txn, &count) == ERR_OK);
    bool leads = view.role == RAFT_LEADER;
    if (manager->epoch != 0 && (leads ? known.epoch != manager->epoch : sim_chance(sim, 2))) {
        reset_lease_manager(manager);
    }
    if (manager->epoch != 0) {
        manage_leases(node, &txn);
    } else if (leads && count > 0 && !manager->proposes) {
        buf_clear(&sim->scratch);
        manager->proposes =
            propose_lock(node, lock_set_expiry_node_encode(node->id, &sim->scratch), LOCK_CMD_KEEP,
                         make_request_tag(sim, NULL, LOCK_REQUEST_KEEP));
    }
}

/* ---- contenders ------------------------------------------------------------------------------ */

static void give_up_session(struct lock_contender *c)
{
    *c = (struct lock_contender){.requests = c->requests + 1};
}

static void extend_believed_lease(struct sim *sim, struct lock_contender *c)
{
    c->alive_until = c->sent + TTL;
    if (c->ended_at != 0 && c->ended_at < c->alive_until) {
        sim_violation(sim, "a renewal has counted, and its session has ended within the TTL");
    }
}

static void deliver_renewal(struct sim *sim, struct lock_contender *c)
{
    struct lock_session_lease_manager known;
    struct table_txn txn = sim_state_txn(c->node, 0, true);
    CHECK(lock_session_expiry_node_get(&txn, &known) == ERR_OK);
    struct sim_node *node = &sim->nodes[known.node];
    if (known.node == 0 || !is_node_serving(node)) {
        return;
    }
    struct lease_manager *manager = lease_manager_of(node);
    c->epoch = manager->epoch;
    c->is_ending = session_lease_was_due(&manager->leases, lock_session_number(&c->id));
    if (!c->is_ending) {
        (void)session_lease_touch(&manager->leases, lock_session_number(&c->id),
                                  sim_node_clock(node));
    }
    uint64_t tag = make_request_tag(sim, c, LOCK_REQUEST_CONFIRM);
    c->step = WAITS;
    if (engine_read(c->node->engine, sim_node_clock(c->node), 1, tag) != ERR_OK) {
        c->step = IDLE;
    }
    sim_node_touch(c->node);
}

static void confirm_renewal(struct sim *sim, struct lock_contender *c)
{
    struct table_txn txn = sim_state_txn(c->node, 0, true);
    struct lock_session session;
    struct lock_session_lease_manager known;
    CHECK(lock_session_expiry_node_get(&txn, &known) == ERR_OK);
    bool is_kept = c->epoch != 0 && c->epoch == known.epoch;
    c->step = IDLE;
    if (lock_session_get(&txn, &c->id, &session) != ERR_OK || (is_kept && c->is_ending)) {
        give_up_session(c);
    } else if (is_kept) {
        extend_believed_lease(sim, c);
        sim->coverage->lock_renewals++;
    }
}

static void begin_lock_request(struct sim *sim, struct lock_contender *c)
{
    const struct lock_claim claim = {.session = c->id, .key = KEY};
    struct buf *body = &sim->scratch;
    c->requests++;
    c->sent = sim->now;
    c->step = WAITS;
    buf_clear(body);
    if (c->alive_until == 0) {
        c->ended_at = 0;
        put_u64_be(c->id.bytes, ++sim->locks->last_number);
        const struct lock_session session = {.id = c->id, .node = 1, .ttl_ms = TTL_MS};
        (void)propose_lock(c->node, lock_create_encode(&session, body), LOCK_CMD_CREATE,
                           make_request_tag(sim, c, LOCK_REQUEST_CREATE));
    } else if (!c->holds && sim_chance(sim, 40)) {
        (void)propose_lock(c->node, lock_claim_encode(&claim, body), LOCK_CMD_ACQUIRE,
                           make_request_tag(sim, c, LOCK_REQUEST_ACQUIRE));
    } else {
        c->step = RENEWS;
    }
}

static void check_mutual_exclusion(struct sim *sim)
{
    uint32_t holders = 0;
    for (size_t i = 0; i < CONTENDERS; i++) {
        const struct lock_contender *c = &sim->locks->contenders[i];
        holders += c->holds && c->alive_until > sim->now ? 1 : 0;
    }
    if (holders > 1) {
        sim_violation(sim, "%u clients believe that they hold the lock", holders);
    }
}

/* Now and then it is silent for about as long as its lease, so that renewals and ends cross. */
static void step_contender(struct sim *sim, struct sim_event *event)
{
    struct lock_contender *c = &sim->locks->contenders[event->number];
    bool dozes = c->step == IDLE && sim_chance(sim, 8);
    clk_ns pause = dozes ? sim_between(sim, TTL / 2, TTL * 3 / 2) : sim_between(sim, 1, CLK_MS(60));
    if (sim->phase != SIM_CHAOS) {
        heap_set(&sim->events, &event->due, CLK_NEVER);
        return;
    }
    heap_set(&sim->events, &event->due, sim->now + pause);
    if (c->step == IDLE || sim->now - c->sent > REQUEST_TIMEOUT) {
        c->node = &sim->nodes[1 + rnd_below(&sim->rnd, sim->params.nodes)];
        c->step = IDLE;
        c->requests++;
    }
    if (dozes || !is_node_serving(c->node)) {
        return;
    }
    if (c->step == IDLE) {
        begin_lock_request(sim, c);
    } else if (c->step == RENEWS) {
        deliver_renewal(sim, c);
    } else if (c->step == CATCHES_UP && c->node->states[0].applied >= c->wanted) {
        confirm_renewal(sim, c);
    }
    check_mutual_exclusion(sim);
}

/* ---- answers and the log --------------------------------------------------------------------- */

bool sim_lock_told(struct sim_node *node, uint64_t tag, enum err err,
                   const struct machine_result *result, raft_index index)
{
    struct sim *sim = node->sim;
    enum lock_request_kind what = (enum lock_request_kind)(tag & 0xff);
    uint64_t number = (tag & ~SIM_SESSION_TAG) >> 8;
    if (what < LOCK_REQUEST_CREATE) {
        return false;
    }
    struct lock_contender *c = &sim->locks->contenders[number % CONTENDERS];
    bool done =
        err == ERR_OK && result != NULL && !result->duplicate && result->result.err == ERR_OK;
    if (what == LOCK_REQUEST_KEEP) {
        lease_manager_of(node)->proposes = false;
        lease_manager_of(node)->epoch = done ? index : 0;
    }
    if (what >= LOCK_REQUEST_KEEP || c->requests != number / CONTENDERS) {
        return true;
    }
    c->step = what == LOCK_REQUEST_CONFIRM && err == ERR_OK ? CATCHES_UP : IDLE;
    c->wanted = index;
    if (done && what == LOCK_REQUEST_CREATE) {
        extend_believed_lease(sim, c);
    } else if (done && result->result.value == LOCK_DONE) {
        c->holds = true;
        sim->coverage->locks++;
    }
    check_mutual_exclusion(sim);
    return true;
}

void sim_lock_applied(struct sim *sim, const struct machine_command *command,
                      const struct machine_result *result)
{
    if (command->kind != LOCK_CMD_END || result->result.err != ERR_OK) {
        return;
    }
    for (size_t i = 0; i < CONTENDERS; i++) {
        struct lock_contender *c = &sim->locks->contenders[i];
        if (lock_session_number(&c->id) != get_u64(command->body.data + 1) || c->ended_at != 0) {
            continue;
        }
        c->ended_at = sim->now;
        if (c->alive_until > sim->now) {
            sim_violation(sim, "node %u has ended a session that its client counts on",
                          command->proposer.node);
        }
    }
}

void sim_locks_replaced(struct sim *sim)
{
    for (size_t i = 0; sim->locks != NULL && i < CONTENDERS; i++) {
        give_up_session(&sim->locks->contenders[i]);
    }
}

bool sim_locks_are_left(struct sim *sim)
{
    uint64_t count = 0;
    for (uint32_t id = 1; id <= sim->params.nodes && count == 0; id++) {
        if (is_node_serving(&sim->nodes[id])) {
            struct table_txn txn = sim_state_txn(&sim->nodes[id], 0, true);
            CHECK(lock_session_count(&txn, &count) == ERR_OK);
        }
    }
    return count > 0;
}

void sim_locks_start(struct sim *sim)
{
    sim->locks = mem_alloc(sizeof(*sim->locks));
    for (uint32_t i = 0; i < CONTENDERS; i++) {
        sim_at(sim, sim->now + sim_between(sim, 0, CLK_S(1)), step_contender)->number = i;
    }
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        session_leases_init(&sim->locks->managers[id].leases);
        sim_at(sim, sim->now + sim_between(sim, 0, LEASE_CHECK_EVERY), on_lease_check)->node = id;
    }
}

void sim_locks_done(struct sim *sim)
{
    for (uint32_t id = 1; sim->locks != NULL && id <= sim->params.nodes; id++) {
        session_leases_done(&sim->locks->managers[id].leases);
    }
    mem_free(sim->locks);
}
