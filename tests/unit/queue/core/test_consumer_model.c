/* Random stories of publishes, removals, deliveries and answers, beside a stream and consumers that
 * keep a flag for every message and count by looking at all of them. */
#include "consumer_rig.h"
#include "mem/mem.h"
#include "rnd/rnd.h"
#include "subject/subject.h"

enum {
    MESSAGES_MAX = 1500,
    CONSUMERS = 10, /* more than an entry keeps in memory */
    OPS_MAX = 12,
    SUBJECTS = 6,
    SEEDS = 36
};

static const char *const subjects[SUBJECTS] = {"s.a.1", "s.a.2", "s.b.1",
                                               "s.b.2", "s.c.1", "s.c.2"};
static const char *const filters[] = {"", "s.a.1", "s.*.2", "s.b.>", "s.a.* s.c.2", "s.>"};
static const char *const names[CONSUMERS] = {"0", "1", "2", "3", "4", "5", "6", "7", "8", "9"};

struct naive_pending {
    bool is_there;
    bool is_held;
    bool is_terminated;
    uint64_t consumer_seq;
    uint64_t deliveries;
    clk_ms due_ms;
};

struct naive_consumer {
    bool exists;
    struct consumer_config config;
    uint64_t seq;
    uint64_t consumer_seq;
    uint64_t lasts_upto;
    struct naive_pending pending[MESSAGES_MAX + 1];
    /* What a home keeps. */
    struct consumer_num_pending_cache tally;
    struct consumer_position cursor;
};

struct expected_results {
    bool is_consumers;
    bool is_open; /* about a message that is gone: either answer is right */
    enum consumer_result_code verdict;
    enum consumer_delivery_stop_reason stop;
    bool has_stop;
    uint32_t count;
    struct consumer_delivery deliveries[2 * CONSUMER_BATCH_MAX];
};

struct model_run {
    struct rig *rig;
    struct rnd rnd;
    struct stream_config rules;
    uint64_t last;
    uint64_t letters;

    struct {
        bool is_live;
        uint8_t subject;
        uint8_t size;
    } messages[MESSAGES_MAX + 1];

    struct naive_consumer consumers[CONSUMERS];
    uint32_t count;
    struct expected_results expected[OPS_MAX + 1];
};

static uint64_t random_below(struct model_run *s, uint64_t bound)
{
    return rnd_below(&s->rnd, bound);
}

static struct expected_results *expect_next(struct model_run *s, bool is_consumers)
{
    struct expected_results *e = &s->expected[s->count++];
    e->is_consumers = is_consumers;
    e->is_open = e->has_stop = false;
    e->verdict = CONSUMER_DONE;
    e->count = 0;
    return e;
}

static bool is_cursor(const struct model_run *s, const struct naive_consumer *c)
{
    return c->config.acks == CONSUMER_ACKS_NONE && !c->config.is_durable &&
           s->rules.retention == STREAM_LIMITS;
}

static bool matches(const struct naive_consumer *c, uint8_t subject)
{
    return stream_filters_match(c->config.filters, bytes_of_str(subjects[subject]));
}

static bool consumer_wants_message(const struct model_run *s, const struct naive_consumer *c,
                                   uint64_t seq)
{
    if (!s->messages[seq].is_live || !matches(c, s->messages[seq].subject)) {
        return false;
    }
    for (uint64_t later = seq + 1; seq <= c->lasts_upto && later <= s->last; later++) {
        if (s->messages[later].is_live && s->messages[later].subject == s->messages[seq].subject) {
            return false;
        }
    }
    return true;
}

static void remove_message(struct model_run *s, uint64_t seq)
{
    s->messages[seq].is_live = false;
    for (size_t i = 0; i < CONSUMERS; i++) {
        s->consumers[i].pending[seq].is_there = false;
    }
}

static bool is_needed(const struct model_run *s, uint64_t seq, uint8_t subject)
{
    for (size_t i = 0; i < CONSUMERS; i++) {
        const struct naive_consumer *c = &s->consumers[i];
        if (c->exists && matches(c, subject) && (seq > c->seq || c->pending[seq].is_there)) {
            return true;
        }
    }
    return false;
}

static void finish_message(struct model_run *s, struct naive_consumer *c, uint64_t seq)
{
    c->pending[seq].is_there = false;
    if (s->rules.retention != STREAM_LIMITS && !is_needed(s, seq, s->messages[seq].subject)) {
        remove_message(s, seq);
    }
}

/* subject SUBJECTS: any. */
static void keep_newest(struct model_run *s, uint64_t most, uint8_t subject)
{
    uint64_t kept = 0;
    for (uint64_t seq = s->last; most > 0 && seq > 0; seq--) {
        bool counts = subject == SUBJECTS || s->messages[seq].subject == subject;
        if (s->messages[seq].is_live && counts && ++kept > most) {
            remove_message(s, seq);
        }
    }
}

static void publish(struct model_run *s)
{
    if (s->last == MESSAGES_MAX) {
        return;
    }
    uint8_t subject = (uint8_t)random_below(s, SUBJECTS);
    uint64_t seq = ++s->last;
    s->messages[seq].subject = subject;
    s->messages[seq].size = (uint8_t)random_below(s, 50);
    s->messages[seq].is_live = s->rules.retention != STREAM_INTEREST || is_needed(s, seq, subject);
    keep_newest(s, s->rules.max_per_subject, subject);
    keep_newest(s, s->rules.max_messages, SUBJECTS);
    rig_publish(s->rig, subjects[subject], s->messages[seq].size);
    expect_next(s, false);
}

static void remove_some(struct model_run *s)
{
    uint64_t seq = 1 + random_below(s, s->last + 1);
    if (seq > s->last || !s->messages[seq].is_live) {
        return;
    }
    expect_next(s, false);
    if (random_below(s, 8) > 0) {
        assert_int_equal(stream_batch_add_delete_msg(&s->rig->batch, RIG_STREAM, seq), ERR_OK);
        remove_message(s, seq);
        return;
    }
    struct stream_purge_options purge = {.filter = bytes_of_str(filters[random_below(s, 4)]),
                                         .below = seq + 1};
    assert_int_equal(stream_batch_add_purge(&s->rig->batch, RIG_STREAM, &purge), ERR_OK);
    for (; seq > 0; seq--) {
        if (stream_filters_match(purge.filter, bytes_of_str(subjects[s->messages[seq].subject]))) {
            remove_message(s, seq);
        }
    }
}

static bool is_exhausted(const struct naive_consumer *c, const struct naive_pending *p)
{
    return p->is_terminated ||
           (c->config.max_deliver > 0 && p->deliveries >= c->config.max_deliver);
}

static bool is_due(const struct model_run *s, const struct naive_pending *p)
{
    return p->is_there && !p->is_held && p->due_ms <= s->rig->now_ms;
}

static bool is_given_up(const struct model_run *s, const struct naive_consumer *c, uint64_t seq)
{
    const struct naive_pending *p = &c->pending[seq];
    return is_due(s, p) && is_exhausted(c, p) && c->config.dead == CONSUMER_DEAD_NONE;
}

static uint64_t count_in_flight(const struct model_run *s, const struct naive_consumer *c,
                                bool held)
{
    uint64_t count = 0;
    for (uint64_t seq = 1; seq <= c->seq; seq++) {
        count +=
            c->pending[seq].is_there && c->pending[seq].is_held == held && !is_given_up(s, c, seq);
    }
    return count;
}

/* The key is the second token. */
static bool key_is_busy(const struct model_run *s, const struct naive_consumer *c, uint64_t seq)
{
    for (uint64_t other = 1; c->config.key_tokens != 0 && other < seq; other++) {
        if (c->pending[other].is_there && !is_given_up(s, c, other) &&
            s->messages[other].subject / 2 == s->messages[seq].subject / 2) {
            return true;
        }
    }
    return false;
}

static clk_ms deadline(const struct model_run *s, const struct naive_consumer *c,
                       uint64_t deliveries)
{
    uint64_t ns = c->config.ack_wait_ns;
    if (c->config.backoff_count > 0) {
        ns = c->config.backoff_ns[deliveries > 1];
    }
    return s->rig->now_ms + ns / CLK_MS(1);
}

struct delivery_round {
    struct naive_consumer *c;
    struct expected_results *e;
    uint32_t count;
    uint64_t bytes;
    uint64_t out;
    bool is_too_large;
};

static bool send_one(struct model_run *s, struct delivery_round *r, uint64_t seq)
{
    uint64_t size = s->messages[seq].size + strlen(subjects[0]) + 3;
    if (size > r->bytes) {
        r->is_too_large = true;
        return false;
    }
    struct naive_pending *p = &r->c->pending[seq];
    r->bytes -= size;
    r->count--;
    r->out += !p->is_there || p->is_held;
    uint64_t deliveries = p->is_there ? p->deliveries + 1 : 1;
    *p = (struct naive_pending){.is_there = r->c->config.acks != CONSUMER_ACKS_NONE ||
                                            s->rules.retention != STREAM_LIMITS,
                                .consumer_seq = ++r->c->consumer_seq,
                                .deliveries = deliveries,
                                .due_ms = deadline(s, r->c, deliveries)};
    r->out -= !p->is_there;
    r->e->deliveries[r->e->count++] = (struct consumer_delivery){seq, p->consumer_seq, deliveries};
    return true;
}

static void naive_pending_round(struct model_run *s, struct delivery_round *r)
{
    struct naive_consumer *c = r->c;
    for (uint64_t seq = 1; seq <= c->seq; seq++) {
        struct naive_pending *p = &c->pending[seq];
        if (is_given_up(s, c, seq)) {
            p->is_there = false;
            r->e->deliveries[r->e->count++] = (struct consumer_delivery){seq, 0, p->deliveries};
        } else if (p->is_there && r->count > 0 && !r->is_too_large &&
                   (p->is_held ? r->out < c->config.max_ack_pending && !key_is_busy(s, c, seq)
                               : is_due(s, p) && !is_exhausted(c, p))) {
            send_one(s, r, seq);
        }
    }
}

static void naive_deliver(struct model_run *s, struct delivery_round *r)
{
    struct naive_consumer *c = r->c;
    r->out = count_in_flight(s, c, false);
    naive_pending_round(s, r);
    r->e->has_stop = true;
    for (uint64_t seq = c->seq + 1; r->count > 0 && !r->is_too_large; seq++) {
        if (r->out >= c->config.max_ack_pending || seq > s->last) {
            bool is_full = r->out >= c->config.max_ack_pending;
            r->e->stop = is_full ? CONSUMER_STOP_PENDING : CONSUMER_STOP_END;
            c->seq = is_full ? c->seq : s->last;
            return;
        }
        if (!consumer_wants_message(s, c, seq)) {
            continue;
        }
        if (key_is_busy(s, c, seq)) {
            c->pending[seq] = (struct naive_pending){.is_there = true, .is_held = true};
            c->seq = seq;
        } else if (send_one(s, r, seq)) {
            c->seq = seq;
        }
    }
    r->e->stop = r->is_too_large ? CONSUMER_STOP_BYTES : CONSUMER_STOP_COUNT;
}

static void deliver(struct model_run *s, struct naive_consumer *c)
{
    struct consumer_op op = {.kind = CONSUMER_OP_DELIVER,
                             .name = c->config.name,
                             .count = (uint32_t)random_below(s, random_below(s, 3) == 0 ? 300 : 10),
                             .bytes = random_below(s, 4) == 0 ? 1 + random_below(s, 200) : 0,
                             .overhead = 3};
    struct delivery_round r = {.c = c, .e = expect_next(s, true), .count = op.count};
    r.bytes = op.bytes == 0 ? UINT64_MAX : op.bytes;
    naive_deliver(s, &r);
    rig_add(s->rig, &op);
}

static void naive_ack(struct model_run *s, struct naive_consumer *c, const struct consumer_op *op,
                      struct expected_results *e)
{
    struct naive_pending *p = &c->pending[op->seq];
    bool is_stale = op->consumer_seq != p->consumer_seq && op->kind != CONSUMER_OP_PROGRESS &&
                    op->kind != CONSUMER_OP_TERM;
    bool ends = op->kind == CONSUMER_OP_ACK || op->kind == CONSUMER_OP_DEAD_LETTER ||
                (op->kind == CONSUMER_OP_TERM && c->config.dead == CONSUMER_DEAD_NONE);
    if (!p->is_there || p->is_held ||
        (!ends && (is_stale || p->is_terminated || p->deliveries == 0))) {
        e->verdict = CONSUMER_NOT_PENDING;
    } else if (ends) {
        s->letters += op->kind == CONSUMER_OP_DEAD_LETTER;
        finish_message(s, c, op->seq);
    } else if (op->kind == CONSUMER_OP_PROGRESS) {
        p->due_ms = deadline(s, c, p->deliveries);
    } else {
        p->is_terminated = op->kind == CONSUMER_OP_TERM;
        p->deliveries -= op->kind == CONSUMER_OP_RETURN;
        bool waits = op->kind == CONSUMER_OP_NAK && !is_exhausted(c, p);
        p->due_ms = s->rig->now_ms + (waits ? op->delay_ms : 0);
    }
}

static void random_ack(struct model_run *s, struct naive_consumer *c)
{
    static const enum consumer_op_kind kinds[] = {
        CONSUMER_OP_ACK,      CONSUMER_OP_ACK,  CONSUMER_OP_ACK,    CONSUMER_OP_NAK,
        CONSUMER_OP_PROGRESS, CONSUMER_OP_TERM, CONSUMER_OP_RETURN, CONSUMER_OP_DEAD_LETTER};
    struct consumer_op op = {.kind = kinds[random_below(s, 8)],
                             .name = c->config.name,
                             .seq = 1 + random_below(s, c->seq + 1),
                             .delay_ms = random_below(s, 100),
                             .letter = {.stream = RIG_DEAD, .subject = BYTES_LITERAL("dead.x")}};
    bool seeks = random_below(s, 8) > 0;
    while (seeks && op.seq < c->seq && !c->pending[op.seq].is_there) {
        op.seq++;
    }
    if (op.seq > s->last || (op.kind == CONSUMER_OP_DEAD_LETTER && !s->messages[op.seq].is_live)) {
        return;
    }
    op.consumer_seq = c->pending[op.seq].consumer_seq + (random_below(s, 8) == 0);
    op.consumer_seq += op.consumer_seq == 0;
    rig_add(s->rig, &op);
    struct expected_results *e = expect_next(s, true);
    e->is_open = !s->messages[op.seq].is_live;
    bool is_done = op.kind == CONSUMER_OP_ACK || op.kind == CONSUMER_OP_TERM;
    if (!is_done || c->config.acks == CONSUMER_ACKS_EXPLICIT) {
        naive_ack(s, c, &op, e);
        return;
    }
    e->is_open = true;
    for (uint64_t seq = 1; seq <= op.seq; seq++) {
        if (c->pending[seq].is_there) {
            finish_message(s, c, seq);
        }
    }
}

static void random_config(struct model_run *s, size_t number, struct consumer_config *config)
{
    bool is_queue = s->rules.retention == STREAM_WORK_QUEUE;
    *config = (struct consumer_config){
        .name = bytes_of_str(names[number]),
        .filters = bytes_of_str(is_queue ? subjects[number] : filters[random_below(s, 6)]),
        .is_durable = random_below(s, 2) == 0,
        .start = is_queue ? CONSUMER_START_ALL : (enum consumer_deliver_policy)random_below(s, 6),
        .start_seq = 1 + random_below(s, s->last + 5),
        .acks = is_queue || random_below(s, 2) == 0 ? CONSUMER_ACKS_EXPLICIT
                                                    : (enum consumer_ack_policy)random_below(s, 2),
        .ack_wait_ns = CLK_MS(50 + random_below(s, 2000)),
        .max_deliver = random_below(s, 4),
        .max_ack_pending = random_below(s, 2) == 0 ? 1 + random_below(s, 20) : 1000,
        .backoff_count = random_below(s, 4) == 0 ? 2 : 0,
        .backoff_ns = {CLK_MS(30), CLK_MS(200)}};
    if (config->acks == CONSUMER_ACKS_EXPLICIT) {
        config->key_tokens = random_below(s, 3) == 0 ? 2 : 0;
        config->dead = random_below(s, 3) == 0 ? CONSUMER_DEAD_STREAM : CONSUMER_DEAD_NONE;
    }
}

static void create(struct model_run *s, size_t number)
{
    struct naive_consumer *c = &s->consumers[number];
    memset(c, 0, sizeof(*c));
    random_config(s, number, &c->config);
    c->exists = true;
    bool from_end = c->config.start == CONSUMER_START_NEW || c->config.start == CONSUMER_START_LAST;
    c->seq = from_end ? s->last : 0;
    for (uint64_t seq = 1; c->config.start == CONSUMER_START_LAST && seq <= s->last; seq++) {
        c->seq = consumer_wants_message(s, c, seq) ? seq - 1 : c->seq;
    }
    if (c->config.start == CONSUMER_START_SEQUENCE) {
        c->seq = c->config.start_seq > s->last ? s->last : c->config.start_seq - 1;
    }
    if (c->config.start == CONSUMER_START_LAST_PER_SUBJECT) {
        c->lasts_upto = s->last;
        while (c->seq < s->last && !consumer_wants_message(s, c, c->seq + 1)) {
            c->seq++;
        }
    }
    assert_int_equal(rig_put(s->rig, &c->config).verdict, CONSUMER_CREATED);
    struct consumer made = rig_consumer(s->rig, c->config.name);
    c->lasts_upto = made.lasts_upto;
    c->cursor = made.delivered;
}

static void change_consumers(struct model_run *s)
{
    size_t number = random_below(s, s->rules.retention == STREAM_WORK_QUEUE ? SUBJECTS : CONSUMERS);
    struct naive_consumer *c = &s->consumers[number];
    if (!c->exists) {
        create(s, number);
    } else if (random_below(s, 3) > 0) {
        c->config.max_ack_pending = 1 + random_below(s, 400);
        if (s->rules.retention == STREAM_LIMITS) {
            c->config.filters = bytes_of_str(filters[random_below(s, 6)]);
        }
        assert_int_equal(rig_put(s->rig, &c->config).verdict, CONSUMER_DONE);
    } else {
        struct consumer_op op = {.kind = CONSUMER_OP_DELETE, .name = c->config.name};
        assert_int_equal(rig_do(s->rig, &op).verdict, CONSUMER_DONE);
        c->exists = false;
        for (uint64_t seq = 1; s->rules.retention == STREAM_INTEREST && seq <= s->last; seq++) {
            finish_message(s, c, seq);
        }
    }
}

static void compare_results(struct model_run *s)
{
    for (uint32_t i = 0; i < s->count; i++) {
        const struct expected_results *e = &s->expected[i];
        if (!e->is_consumers) {
            rig_stream_result(s->rig);
            continue;
        }
        struct consumer_op_result result = rig_result(s->rig);
        struct consumer_delivery delivery;
        assert_true(e->is_open || result.verdict == e->verdict);
        for (uint32_t k = 0; k < e->count; k++) {
            assert_true(consumer_result_next_delivery(&result, &delivery));
            assert_int_equal(delivery.seq, e->deliveries[k].seq);
            assert_int_equal(delivery.consumer_seq, e->deliveries[k].consumer_seq);
            assert_int_equal(delivery.deliveries, e->deliveries[k].deliveries);
        }
        assert_false(consumer_result_next_delivery(&result, &delivery));
        assert_true(!e->has_stop || result.value == e->stop);
    }
    s->count = 0;
}

static void move_cursor(struct model_run *s, struct naive_consumer *c, const struct consumer *real)
{
    struct consumer_delivery deliveries[20];
    struct consumer_unreplicated_fetch take = {.count = (uint32_t)random_below(s, 20),
                                               .deliveries = deliveries};
    struct delivery_round r = {
        .c = c, .e = expect_next(s, true), .count = take.count, .bytes = UINT64_MAX};
    naive_deliver(s, &r);
    assert_int_equal(consumer_fetch_without_raft(&s->rig->txn, real, &c->cursor, &take), ERR_OK);
    assert_int_equal(take.taken, r.e->count);
    assert_int_equal(take.stop, r.e->stop);
    assert_memory_equal(deliveries, r.e->deliveries, take.taken * sizeof(deliveries[0]));
    s->count = 0;
}

static struct consumer_ack_pending_status naive_status(const struct model_run *s,
                                                       const struct naive_consumer *c,
                                                       uint64_t wanted, uint64_t *ret_oldest)
{
    struct consumer_ack_pending_status o = {.ack_pending = count_in_flight(s, c, false),
                                            .held = count_in_flight(s, c, true),
                                            .due_ms = CLK_NEVER};
    o.is_full = o.ack_pending >= c->config.max_ack_pending;
    o.can_deliver = wanted > 0 && !o.is_full;
    for (uint64_t seq = c->seq; seq > 0; seq--) {
        const struct naive_pending *p = &c->pending[seq];
        o.can_give_up |= is_given_up(s, c, seq);
        if (!p->is_there || is_given_up(s, c, seq)) {
            continue;
        }
        *ret_oldest = seq;
        o.redelivered += p->deliveries > 1;
        o.has_dead_letter |= is_due(s, p) && is_exhausted(c, p);
        o.can_deliver |= p->is_held ? !o.is_full && !key_is_busy(s, c, seq)
                                    : is_due(s, p) && !is_exhausted(c, p);
        if (!p->is_held && !is_due(s, p) && p->due_ms < o.due_ms) {
            o.due_ms = p->due_ms;
        }
    }
    return o;
}

static void compare_consumer(struct model_run *s, struct naive_consumer *c)
{
    struct consumer real = rig_consumer(s->rig, c->config.name);
    assert_int_equal(real.is_cursor, is_cursor(s, c));
    if (real.is_cursor) {
        move_cursor(s, c, &real);
    }
    uint64_t wanted = 0;
    for (uint64_t seq = c->seq + 1; seq <= s->last; seq++) {
        wanted += consumer_wants_message(s, c, seq);
    }
    uint64_t reported;
    uint64_t after = real.is_cursor ? c->cursor.seq : real.delivered.seq;
    assert_int_equal(consumer_count_pending(&s->rig->txn, &real, after, &c->tally, &reported),
                     ERR_OK);
    assert_int_equal(reported, wanted);
    if (real.is_cursor) {
        return;
    }
    uint64_t oldest = UINT64_MAX;
    struct consumer_ack_pending_status naive = naive_status(s, c, wanted, &oldest);
    struct consumer_ack_pending_status status = rig_consumer_status(s->rig, c->config.name);
    assert_int_equal(status.ack_pending, naive.ack_pending);
    assert_int_equal(status.redelivered, naive.redelivered);
    assert_int_equal(status.held, naive.held);
    assert_int_equal(status.is_full, naive.is_full);
    assert_int_equal(status.can_deliver, naive.can_deliver);
    assert_int_equal(status.can_give_up, naive.can_give_up);
    assert_int_equal(status.has_dead_letter, naive.has_dead_letter);
    assert_int_equal(status.due_ms, naive.due_ms);
    assert_true(status.floor.seq < oldest);
    assert_true(oldest != UINT64_MAX || status.floor.consumer_seq == c->consumer_seq);
    struct consumer_pending_msg dying;
    assert_int_equal(consumer_next_dead_letter(&s->rig->txn, &real, s->rig->now_ms, 0, &dying),
                     naive.has_dead_letter ? ERR_OK : ERR_NOT_FOUND);
}

static void apply_random_entry(struct model_run *s)
{
    for (uint64_t ops = 1 + random_below(s, OPS_MAX); ops > 0; ops--) {
        struct naive_consumer *c = &s->consumers[random_below(s, CONSUMERS)];
        uint64_t dice = random_below(s, 100);
        if (dice < 45) {
            publish(s);
        } else if (dice < 47) {
            remove_some(s);
        } else if (c->exists && !is_cursor(s, c)) {
            (dice < 60 ? deliver : random_ack)(s, c);
        }
    }
    if (s->count > 0) {
        rig_run(s->rig);
        compare_results(s);
    }
}

static void run_random_scenario(uint64_t seed)
{
    struct model_run *s = mem_alloc(sizeof(*s));
    s->rig = rig_new();
    rnd_init(&s->rnd, seed);
    s->rules = (struct stream_config){.retention = (enum stream_retention)(seed % 3),
                                      .max_messages = seed / 3 % 4 == 1 ? 150 : 0,
                                      .max_per_subject = seed / 3 % 4 == 2 ? 20 : 0};
    rig_stream(s->rig, RIG_STREAM, s->rules);
    rig_stream(s->rig, RIG_DEAD, (struct stream_config){0});
    for (int step = 0; step < 400; step++) {
        if (random_below(s, 10) == 0) {
            change_consumers(s);
        }
        apply_random_entry(s);
        s->rig->now_ms += random_below(s, 30);
        uint64_t live = 0;
        for (uint64_t seq = 1; seq <= s->last; seq++) {
            live += s->messages[seq].is_live;
        }
        assert_int_equal(rig_state(s->rig, RIG_STREAM).messages, live);
        assert_int_equal(rig_state(s->rig, RIG_DEAD).messages, s->letters);
        struct naive_consumer *c = &s->consumers[random_below(s, CONSUMERS)];
        if (c->exists) {
            compare_consumer(s, c);
        }
    }
    rig_free(s->rig);
    mem_free(s);
}

static void consumers_do_what_naive_ones_do(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        run_random_scenario(seed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(consumers_do_what_naive_ones_do)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
