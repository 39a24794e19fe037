/* core/stream beside a naive stream, an array of messages: random batches, every result and every
 * kind of read compared. The consumers are two made-up operations and a coin. */
#include "map/map.h"
#include "rnd/rnd.h"
#include "stream/stream_apply.h"
#include "stream_test.h"
#include "subject/subject.h"

#include <stdio.h>

enum {
    SEEDS = 40,
    ENTRIES = 70,
    OPS_MAX = 120,
    SEQUENCES = 12000,
    SUBJECTS_MAX = 300,
    IDS = 30,
    OP_RELEASE = STREAM_OP_CONSUMER,
    OP_REVIEW,
    WINDOW_MS = 3000
};

static const char *const FILTERS[] = {"",      ">",       "s.>",           "s.*.*",
                                      "s.0.*", "s.*.1",   "s.0.0",         "s.1.4",
                                      "t.>",   "s.2.999", "s.0.* s.*.0 t", "s.0.0 s.1.1"};

enum {
    FILTER_COUNT = sizeof(FILTERS) / sizeof(FILTERS[0]),
    SINGLE_FILTERS = FILTER_COUNT - 2
};

struct model_message {
    bool live;
    uint32_t subject;
    uint32_t size;
    uint64_t time_ns;
};

struct model {
    struct apply_sink sink; /* first */
    struct world *w;
    struct rnd rnd;
    struct stream_op_batch batch;
    struct stream_dir_entry entry;
    uint32_t subject_count;
    char subjects[SUBJECTS_MAX][16];
    uint32_t counts[SUBJECTS_MAX];
    uint64_t coin;
    uint64_t first; /* none is live below */
    uint64_t last;
    uint64_t last_ns;
    uint64_t messages;
    uint64_t bytes;
    uint64_t erased;
    uint64_t stored;
    uint64_t sunk;
    uint32_t reports;
    uint32_t last_id; /* 0: none */
    uint64_t id_sequence[IDS];
    clk_ms id_ms[IDS];
    struct stream_op_result wanted[OPS_MAX];
    struct model_message kept[SEQUENCES];
};

static uint64_t random_below(struct model *m, uint64_t bound)
{
    return rnd_below(&m->rnd, bound);
}

static bool one_in(struct model *m, uint64_t count)
{
    return random_below(m, count) == 0;
}

/* ---- the naive stream ------------------------------------------------------------------------ */

static uint64_t weight_of(uint32_t size)
{
    return size - STREAM_STORED_HEAD + 30;
}

static bool is_needed(const struct model *m, uint64_t sequence)
{
    return hash_u64(sequence ^ m->coin) % 4 != 0;
}

static bool is_live(const struct model *m, uint64_t sequence)
{
    return sequence <= m->last && m->kept[sequence].live;
}

static uint64_t first_of_all(struct model *m)
{
    while (m->first <= m->last && !m->kept[m->first].live) {
        m->first++;
    }
    return m->first;
}

static void remove_message(struct model *m, uint64_t sequence, bool by_consumers)
{
    struct model_message *kept = &m->kept[sequence];
    m->erased += !by_consumers && sequence != first_of_all(m) ? 1 : 0;
    kept->live = false;
    m->counts[kept->subject]--;
    m->messages--;
    m->bytes -= weight_of(kept->size);
}

/* 0: it has none. */
static uint64_t end_of(const struct model *m, uint32_t subject, bool last)
{
    for (uint64_t i = 0; m->counts[subject] > 0; i++) {
        uint64_t at = last ? m->last - i : m->first + i;
        if (m->kept[at].live && m->kept[at].subject == subject) {
            return at;
        }
    }
    return 0;
}

static void trim_subject(struct model *m, uint32_t subject, uint64_t most)
{
    while (most > 0 && m->counts[subject] > most) {
        remove_message(m, end_of(m, subject, false), false);
    }
}

static void trim(struct model *m)
{
    const struct stream_config *c = &m->entry.config;
    while (m->messages > 0 &&
           ((c->max_messages > 0 && m->messages > c->max_messages) ||
            (c->max_bytes > 0 && m->bytes > c->max_bytes) ||
            (c->max_age_ns > 0 &&
             m->kept[first_of_all(m)].time_ns + c->max_age_ns <= CLK_MS(m->w->time_ms)))) {
        remove_message(m, first_of_all(m), false);
    }
}

static bool exceeds_limits(const struct model *m, uint32_t subject, uint32_t size)
{
    const struct stream_config *c = &m->entry.config;
    bool replaces = c->max_per_subject > 0 && m->counts[subject] >= c->max_per_subject;
    uint64_t freed = replaces ? weight_of(m->kept[end_of(m, subject, false)].size) : 0;
    return c->discard_new &&
           ((replaces && c->discard_new_per_subject) ||
            (!replaces && c->max_messages > 0 && m->messages >= c->max_messages) ||
            (c->max_bytes > 0 && m->bytes + weight_of(size) - freed > c->max_bytes));
}

static void store_message(struct model *m, uint32_t subject, uint32_t size,
                          enum stream_rollup rollup)
{
    while (rollup == STREAM_ROLLUP_ALL && m->messages > 0) {
        remove_message(m, first_of_all(m), false);
    }
    m->kept[++m->last] = (struct model_message){true, subject, size, m->last_ns};
    m->counts[subject]++;
    m->messages++;
    m->stored++;
    m->bytes += weight_of(size);
    trim_subject(m, subject, rollup == STREAM_ROLLUP_SUBJECT ? 1 : m->entry.config.max_per_subject);
    trim(m);
}

static struct stream_op_result apply_publish(struct model *m, const struct stream_publish *p,
                                             uint32_t subject, uint32_t id)
{
    uint32_t size = (uint32_t)(STREAM_STORED_HEAD + p->message.subject.len + p->message.data.len);
    if (id > 0 && m->id_sequence[id] > 0 && m->w->time_ms - m->id_ms[id] < WINDOW_MS) {
        return (struct stream_op_result){.flag = true, .value = m->id_sequence[id]};
    }
    if ((p->expects_subject_last && p->expected_subject_last != end_of(m, subject, true)) ||
        (p->expects_last && p->expected_last != m->last)) {
        return (struct stream_op_result){.error = STREAM_E_WRONG_SEQUENCE};
    }
    if (p->expected_msg_id.len > 0 && p->expected_msg_id.len != m->last_id) {
        return (struct stream_op_result){.error = STREAM_E_WRONG_MSG_ID};
    }
    if (exceeds_limits(m, subject, size)) {
        return (struct stream_op_result){.error = STREAM_E_STORE_FAILED};
    }
    uint64_t now_ns = CLK_MS(m->w->time_ms);
    m->last_ns = m->last_ns + 1000 > now_ns ? m->last_ns + 1000 : now_ns;
    m->last_id = id;
    m->id_sequence[id] = m->last + 1;
    m->id_ms[id] = m->w->time_ms;
    if (m->entry.config.retention == STREAM_INTEREST && !is_needed(m, m->last + 1)) {
        m->last++;
    } else {
        store_message(m, subject, size, p->rollup);
    }
    return (struct stream_op_result){.value = m->last};
}

static bool is_selected(const struct model *m, const struct stream_message_filter *choice,
                        uint64_t at)
{
    uint32_t subject = m->kept[at].subject;
    return m->kept[at].live && at >= choice->from && (choice->to == 0 || at <= choice->to) &&
           stream_filters_match(choice->filters, bytes_of_str(m->subjects[subject])) &&
           (at > choice->lasts_to || at == end_of(m, subject, true));
}

/* ---- operations: each is written, and done to the naive stream ------------------------------- */

static uint64_t random_sequence(struct model *m)
{
    uint64_t first = first_of_all(m);
    return one_in(m, 4) ? m->last : first - 1 + random_below(m, m->last + 3 - first);
}

static struct stream_op_result random_publish(struct model *m)
{
    static const char text[IDS + 10] = "ids differ by their length";
    uint32_t subject =
        (uint32_t)random_below(m, one_in(m, 2) ? m->subject_count : 1 + m->subject_count / 9);
    uint32_t id = one_in(m, 6) ? (uint32_t)random_below(m, IDS) : 0;
    struct stream_publish p = {
        .message = {bytes_of_str(m->subjects[subject]),
                    {NULL, 0},
                    bytes_of(text, random_below(m, 40))},
        .msg_id = bytes_of(text, id),
        .expected_msg_id = bytes_of(text, one_in(m, 20) ? m->last_id + random_below(m, 2) : 0),
        .expects_last = one_in(m, 20),
        .expected_last = m->last + random_below(m, 2),
        .expects_subject_last = one_in(m, 8),
        .expected_subject_last = one_in(m, 3) ? 0 : end_of(m, subject, true),
        .rollup = one_in(m, 1500) ? STREAM_ROLLUP_ALL
                  : one_in(m, 90) ? STREAM_ROLLUP_SUBJECT
                                  : STREAM_ROLLUP_NONE,
    };
    assert_int_equal(stream_batch_add_publish(&m->batch, STREAM_TEST_ID, &p), ERR_OK);
    return apply_publish(m, &p, subject, id);
}

static struct stream_op_result random_purge(struct model *m)
{
    struct stream_purge_options purge = {
        .filter = bytes_of_str(FILTERS[random_below(m, SINGLE_FILTERS)])};
    struct stream_message_filter choice = {.filters = purge.filter};
    struct stream_op_result result = {.error = 0};
    purge.below = one_in(m, 2) ? random_sequence(m) : 0;
    purge.keep = purge.below == 0 ? random_below(m, 1 + m->messages / (1 + random_below(m, 9))) : 0;
    assert_int_equal(stream_batch_add_purge(&m->batch, STREAM_TEST_ID, &purge), ERR_OK);
    uint64_t end = purge.below > 0 ? purge.below : m->last + 1;
    for (uint64_t left = purge.keep; left > 0 && end > 1;) {
        left -= is_selected(m, &choice, --end) ? 1 : 0;
    }
    for (uint64_t at = m->first; at < end; at++) {
        if (is_selected(m, &choice, at)) {
            remove_message(m, at, false);
            result.value++;
        }
    }
    return result;
}

static struct stream_op_result random_erase(struct model *m)
{
    uint64_t at = random_sequence(m);
    assert_int_equal(stream_batch_add_delete_msg(&m->batch, STREAM_TEST_ID, at), ERR_OK);
    if (is_live(m, at)) {
        remove_message(m, at, false);
        return (struct stream_op_result){.error = 0};
    }
    bool inside = at >= first_of_all(m) && at <= m->last;
    return (struct stream_op_result){.error = inside ? STREAM_E_SEQUENCE_NOT_FOUND
                                                     : STREAM_E_DELETE_FAILED};
}

static struct stream_op_result random_acknowledgement(struct model *m)
{
    uint8_t op = one_in(m, 20) ? OP_REVIEW : OP_RELEASE;
    uint64_t ends[2] = {random_sequence(m), 0};
    enum stream_retention retention = m->entry.config.retention;
    ends[1] = ends[0] + (op == OP_REVIEW ? random_below(m, 200) : 0);
    assert_int_equal(
        stream_batch_add_op(&m->batch, op, STREAM_TEST_ID, bytes_of(ends, sizeof(ends))), ERR_OK);
    for (uint64_t at = ends[0]; at <= ends[1] && retention != STREAM_LIMITS; at++) {
        if (is_live(m, at) &&
            (retention == STREAM_WORK_QUEUE ? op == OP_RELEASE : !is_needed(m, at))) {
            remove_message(m, at, true);
        }
    }
    return (struct stream_op_result){.error = 0};
}

static struct stream_op_result random_configuration(struct model *m)
{
    static const uint64_t per_subject[] = {0, 0, 0, 1, 2, 5, 64, 70};
    struct stream_config *c = &m->entry.config;
    c->max_messages = one_in(m, 3) ? 1 + random_below(m, 600) : 0;
    c->max_bytes = one_in(m, 4) ? 100 + random_below(m, 40000) : 0;
    c->max_age_ns = one_in(m, 4) ? CLK_MS(4500 + 1000 * random_below(m, 20)) : 0;
    c->max_per_subject = per_subject[random_below(m, 8)];
    c->discard_new = one_in(m, 4);
    c->discard_new_per_subject = c->discard_new && c->max_per_subject > 0 && one_in(m, 3);
    m->entry.version++;
    assert_int_equal(stream_batch_add_configure(&m->batch, &m->entry), ERR_OK);
    for (uint32_t i = 0; i < m->subject_count; i++) {
        trim_subject(m, i, c->max_per_subject);
    }
    trim(m);
    return (struct stream_op_result){.flag = true};
}

static struct stream_op_result random_operation(struct model *m)
{
    if (one_in(m, 30)) {
        assert_int_equal(stream_batch_add_maintenance(&m->batch), ERR_OK);
        trim(m);
        return (struct stream_op_result){.error = 0};
    }
    return one_in(m, 8)     ? random_acknowledgement(m)
           : one_in(m, 8)   ? random_erase(m)
           : one_in(m, 400) ? random_purge(m)
                            : random_publish(m);
}

/* ---- the real one ---------------------------------------------------------------------------- */

static enum err on_operate(void *self, struct stream_opened_for_apply *open, uint8_t op,
                           struct bytes body, struct stream_op_result *result)
{
    (void)self;
    (void)result;
    enum err err = get_u64(body.data) % 3 == 0 ? stream_flush_cache(open) : ERR_OK;
    assert_int_equal(err, ERR_OK);
    return op == OP_RELEASE
               ? stream_remove_acked_if_unneeded(open, get_u64(body.data))
               : stream_recheck_interest(open, get_u64(body.data), get_u64(body.data + 8));
}

static enum err on_needs(void *self, struct stream_opened_for_apply *open, uint64_t sequence,
                         struct bytes subject, bool *ret_needed)
{
    (void)open;
    assert_true(subject_matches(BYTES_LITERAL("s.*.*"), subject));
    *ret_needed = is_needed(self, sequence);
    return ERR_OK;
}

static enum err on_finish(void *self)
{
    (void)self;
    return ERR_OK;
}

static void on_change(struct apply_sink *self, const struct apply_change *change)
{
    assert_int_equal(change->table, TABLE_STREAMS);
    ((struct model *)(void *)self)->reports++;
}

static void on_message(struct apply_sink *self, const struct apply_message *message)
{
    struct model *m = (struct model *)(void *)self;
    struct stream_message parts;
    assert_true(stream_message_decode(message->bytes, &parts));
    assert_true(bytes_eq_str(parts.subject, m->subjects[m->kept[message->seq].subject]));
    assert_int_equal(message->bytes.len, m->kept[message->seq].size);
    m->sunk++;
}

static void run_batch(struct model *m)
{
    static const struct stream_consumer_hooks hooks = {on_operate, on_needs, on_finish, NULL, NULL};
    struct world *w = m->w;
    struct apply_result outcome = {.err = ERR_OK};
    struct apply a = {.txn = &w->txn,
                      .index = ++w->index,
                      .time_ms = w->time_ms,
                      .changes = &m->sink,
                      .reply = &w->machine.reply,
                      .result = &outcome};
    buf_clear(a.reply);
    m->reports = 0;
    assert_int_equal(stream_apply(&a, STREAM_CMD_BATCH, buf_bytes(&m->batch.body), &hooks, m),
                     ERR_OK);
    assert_true(m->reports <= 1);
    struct reader reply = reader_of(buf_bytes(a.reply));
    for (uint32_t i = 0; i < m->batch.count; i++) {
        struct stream_op_result got = {.error = 0};
        assert_true(stream_result_next(&reply, &got));
        assert_int_equal(got.error, m->wanted[i].error);
        assert_int_equal(got.value, m->wanted[i].value);
        assert_int_equal(got.flag, m->wanted[i].flag);
    }
    stream_batch_clear(&m->batch);
}

/* ---- reads ----------------------------------------------------------------------------------- */

static void compare_selection(struct model *m, const struct stream *stream)
{
    struct stream_message_filter choice = {
        .filters = bytes_of_str(FILTERS[random_below(m, FILTER_COUNT)])};
    struct stream_cursor cursor;
    struct stream_msg_meta item;
    uint64_t count = 0;
    uint64_t counted = 0;
    choice.from = one_in(m, 2) ? random_sequence(m) : 0;
    choice.to = one_in(m, 3) ? random_sequence(m) : 0;
    choice.lasts_to = one_in(m, 3) ? random_sequence(m) : 0;
    stream_cursor_init(&cursor, &m->w->txn, stream, &choice);
    for (uint64_t at = m->first; at <= m->last + 1; at++) {
        if (at <= m->last && !is_selected(m, &choice, at)) {
            continue;
        }
        enum err err = ERR_INCOMPLETE;
        while (err == ERR_INCOMPLETE) {
            cursor.budget = 1;
            assert_true(cursor.next <= at || choice.from > at);
            err = stream_cursor_next(&cursor, &item);
        }
        assert_int_equal(err, at <= m->last ? ERR_OK : ERR_NOT_FOUND);
        if (err == ERR_OK) {
            assert_int_equal(item.sequence, at);
            assert_int_equal(item.size, m->kept[at].size);
            assert_int_equal(item.time_ns, m->kept[at].time_ns);
            count++;
        }
    }
    assert_int_equal(stream_count_messages(&m->w->txn, stream, &choice, &counted), ERR_OK);
    assert_int_equal(counted, count);
}

static void compare_points(struct model *m, const struct stream *stream)
{
    struct table_txn *txn = &m->w->txn;
    struct stream_message_filter choice = {
        .filters = bytes_of_str(FILTERS[random_below(m, SINGLE_FILTERS)])};
    struct stream_msg_meta item;
    uint64_t from = random_sequence(m);
    uint64_t got = 0;
    uint64_t mask = 0;
    uint64_t at = m->last;
    assert_int_equal(stream_msg_meta_get(txn, stream, from, &item),
                     is_live(m, from) ? ERR_OK : ERR_NOT_FOUND);
    while (at > 0 && !is_selected(m, &choice, at)) {
        at--;
    }
    struct stream_last_message_search search = {.found = 0};
    enum err err = ERR_INCOMPLETE;
    while (err == ERR_INCOMPLETE) {
        search.rows = 4;
        err = stream_search_last_seq(txn, stream, choice.filters, &search);
    }
    assert_int_equal(err, ERR_OK);
    assert_int_equal(search.found, at);
    for (at = from; at <= m->last && !m->kept[at].live;) {
        at++;
    }
    assert_int_equal(stream_next_live_mask(txn, stream, from, &got, &mask),
                     at <= m->last ? ERR_OK : ERR_NOT_FOUND);
    for (uint64_t i = 0; i < 64 && at <= m->last; i++) {
        assert_int_equal(got, at);
        assert_int_equal(mask >> i & 1, is_live(m, at + i));
    }
    uint64_t time_ns = m->kept[from].time_ns + random_below(m, 2);
    for (at = 1; at <= m->last && !(m->kept[at].live && m->kept[at].time_ns >= time_ns);) {
        at++;
    }
    assert_int_equal(stream_first_seq_at_time(txn, stream, time_ns, &got), ERR_OK);
    assert_int_equal(got, at);
}

static void compare(struct model *m)
{
    struct stream stream = stream_test_get(m->w, STREAM_TEST_ID);
    uint64_t subjects = 0;
    assert_int_equal(m->sunk, m->stored);
    assert_int_equal(stream.messages, m->messages);
    assert_int_equal(stream.bytes, m->bytes);
    assert_int_equal(stream.last, m->last);
    assert_int_equal(stream.first, m->last > 0 ? first_of_all(m) : 0);
    assert_int_equal(stream.first_ns, m->kept[stream.first].time_ns);
    for (uint32_t i = 0; i < m->subject_count; i++) {
        struct stream_subject_info got = {.last = 0};
        enum err err = stream_subject_get(&m->w->txn, &stream, bytes_of_str(m->subjects[i]), &got);
        assert_int_equal(err, m->counts[i] > 0 ? ERR_OK : ERR_NOT_FOUND);
        assert_int_equal(got.messages, m->counts[i]);
        assert_int_equal(got.last, end_of(m, i, true));
        assert_true(got.first <= end_of(m, i, false));
        subjects += m->counts[i] > 0 ? 1 : 0;
    }
    assert_int_equal(stream.subjects, subjects);
    for (int i = 0; i < 3; i++) {
        compare_selection(m, &stream);
        compare_points(m, &stream);
    }
}

/* In which order a new configuration takes messages is not said, and with it what was erased. */
static void run_entry(struct model *m, bool configures)
{
    uint64_t erased = configures ? 0 : stream_test_get(m->w, STREAM_TEST_ID).interior_removals;
    m->w->time_ms += 1000 * random_below(m, 2);
    m->coin += random_below(m, 2);
    m->erased = 0;
    for (uint64_t i = 0, count = 1 + random_below(m, one_in(m, 4) ? 3 : OPS_MAX); i < count; i++) {
        m->wanted[i] = configures && i == 0 ? random_configuration(m) : random_operation(m);
    }
    run_batch(m);
    compare(m);
    if (!configures) {
        assert_int_equal(stream_test_get(m->w, STREAM_TEST_ID).interior_removals - erased,
                         m->erased);
    }
}

static void run_seed(uint64_t seed)
{
    static const uint32_t subject_counts[] = {1, 5, 40, SUBJECTS_MAX};
    struct model *m = test_calloc(1, sizeof(*m));
    m->sink = (struct apply_sink){.change = on_change, .message = on_message};
    m->w = world_new();
    m->first = 1;
    m->subject_count = subject_counts[seed % 4];
    m->entry = (struct stream_dir_entry){.id = STREAM_TEST_ID,
                                         .config = {.name = BYTES_LITERAL("S"),
                                                    .retention = (enum stream_retention)(seed % 3),
                                                    .duplicate_window_ns = CLK_MS(WINDOW_MS),
                                                    .allow_rollup = true}};
    rnd_init(&m->rnd, seed);
    stream_batch_init(&m->batch);
    for (uint32_t i = 0; i < m->subject_count; i++) {
        (void)snprintf(m->subjects[i], sizeof(m->subjects[i]), "s.%u.%u", i % 3, i);
    }
    for (uint32_t i = 0; i < ENTRIES; i++) {
        run_entry(m, i == 0 || one_in(m, 20));
    }
    assert_int_equal(stream_batch_add_drop(&m->batch, STREAM_TEST_ID), ERR_OK);
    assert_true(stream_test_run_one_op(m->w, &m->batch).flag);
    m->w->time_ms += UINT64_C(2) * 60 * 60 * 1000;
    (void)stream_test_run_ticks(m->w);
    assert_int_equal(stream_test_count_rows(m->w, TABLE_STREAM_PARTS), 0);
    assert_int_equal(stream_test_count_rows(m->w, TABLE_STREAMS), 0);
    world_free(m->w);
    test_free(m);
}

static void a_stream_is_what_an_array_of_messages_would_be(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        run_seed(seed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stream_is_what_an_array_of_messages_would_be),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
