/* Benchmark of core/stream on io/store: CPU microseconds that a replica's state machine spends on a
 * message, and the longest entry, for which everybody else waits (ADR 0044).
 *
 * Usage: stream_apply [DIRECTORY, default .] [MESSAGES, default 1000000]. Works in a new directory
 * below it and removes it. Messages have 128 bytes; an entry is a batch of them, and a transaction
 * of its own. Writing the batches is counted too; keeping the payloads is not. */
#include "check/check.h"
#include "machine/machine.h"
#include "measure.h"
#include "rnd/rnd.h"
#include "store/store.h"
#include "stream/stream.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    GROUP = 2,
    DATA_BYTES = 128,
    KEYS = 100000
};

struct bench {
    struct store *store;
    struct machine machine;
    struct rnd rnd;
    struct stream_batch batch;
    struct buf command;
    uint64_t index;
    uint64_t stream;
    double from;
    double longest;
};

struct load {
    const char *what;
    uint64_t part; /* of the messages */
    uint32_t batch;
    uint32_t subjects;
    bool ids;
    struct stream_config config;
};

static double cpu_seconds(void)
{
    return measure_seconds(CLOCK_PROCESS_CPUTIME_ID);
}

/* Returns the first result. */
static struct stream_result apply_batch(struct bench *b)
{
    struct machine_command command = {.kind = STREAM_CMD_BATCH,
                                      .proposer = {1, 1, ++b->index},
                                      .body = buf_bytes(&b->batch.body)};
    struct machine_result result;
    struct stream_result first;
    struct table_txn txn;
    double from = cpu_seconds();
    buf_clear(&b->command);
    CHECK(machine_command_encode(&command, &b->command) == ERR_OK);
    struct machine_entry entry = {b->index, b->index, buf_bytes(&b->command)};
    CHECK(store_write_begin(b->store, NULL) == ERR_OK);
    store_write_tables(b->store, GROUP, &txn);
    CHECK(machine_apply(&b->machine, &txn, &entry, NULL, &result) == ERR_OK);
    CHECK(table_txn_finish(&txn) == ERR_OK && store_write_commit(b->store, NULL) == ERR_OK);
    double took = cpu_seconds() - from;
    b->longest = took > b->longest ? took : b->longest;
    struct reader reply = reader_of(result.reply);
    CHECK(stream_result_next(&reply, &first) && first.error == 0);
    stream_batch_clear(&b->batch);
    return first;
}

static void report(struct bench *b, const char *what, uint64_t messages)
{
    printf("%-44s %9llu %7.3f us, longest entry %6.2f ms\n", what, (unsigned long long)messages,
           (cpu_seconds() - b->from) * 1e6 / (double)messages, b->longest * 1e3);
    b->longest = 0;
    b->from = cpu_seconds();
}

static void publish_all(struct bench *b, const struct load *load, uint64_t messages)
{
    static const uint8_t data[DATA_BYTES];
    struct stream_entry entry = {.id = ++b->stream, .version = 1, .config = load->config};
    entry.config.name = BYTES_LITERAL("S");
    entry.config.duplicate_window_ns = CLK_S(120);
    CHECK(stream_write_configure(&b->batch, &entry) == ERR_OK);
    for (uint64_t i = 1; i <= messages; i++) {
        char subject[] = "orders.eu.000000";
        uint64_t id = rnd_u64(&b->rnd);
        for (uint64_t at = sizeof(subject) - 2, n = id % load->subjects; n > 0; n /= 10) {
            subject[at--] = (char)('0' + n % 10);
        }
        struct stream_publish publish = {
            .message = {.subject = bytes_of_str(subject), .data = bytes_of(data, sizeof(data))},
            .msg_id = bytes_of(&id, load->ids ? sizeof(id) : 0)};
        CHECK(stream_write_publish(&b->batch, b->stream, &publish) == ERR_OK);
        if (b->batch.count >= load->batch || i == messages) {
            (void)apply_batch(b);
        }
    }
    report(b, load->what, messages);
}

/* With the ticks that clear its rows away. */
static void purge(struct bench *b, const char *what, struct stream_purge which)
{
    CHECK(stream_write_purge(&b->batch, b->stream, &which) == ERR_OK);
    struct stream_result result = apply_batch(b);
    while (result.flag) {
        CHECK(stream_write(&b->batch, STREAM_OP_PURGE, b->stream, result.more) == ERR_OK);
        result = apply_batch(b);
    }
    do {
        CHECK(stream_write_tick(&b->batch) == ERR_OK);
    } while (apply_batch(b).flag);
    report(b, what, result.value > 0 ? result.value : 1);
}

static void run(struct bench *b, uint64_t messages)
{
    static const struct load loads[] = {
        {"1 subject, 1 in a batch", 20, 1, 1, false, {.max_bytes = 0}},
        {"1 subject, 32 in a batch", 1, 32, 1, false, {.max_bytes = 0}},
        {"1 subject, 512 in a batch, as all below", 1, 512, 1, false, {.max_bytes = 0}},
        {"1 subject, at max_msgs", 1, 512, 1, false, {.max_messages = 10000}},
        {"1 subject, Nats-Msg-Id", 4, 512, 1, true, {.max_bytes = 0}},
        {"1,024 subjects, at max_msgs", 2, 512, 1024, false, {.max_messages = 10000}},
        {"100,000 keys, history 1", 2, 512, KEYS, false, {.max_per_subject = 1}},
        {"100,000 keys, history 3", 2, 512, KEYS, false, {.max_per_subject = 3}},
    };
    static const struct load many = {"16 subjects", 1, 512, 16, false, {.max_bytes = 0}};
    for (size_t i = 0; i < sizeof(loads) / sizeof(loads[0]); i++) {
        publish_all(b, &loads[i], messages / loads[i].part + 1);
    }
    purge(b, "  purge all", (struct stream_purge){.keep = 0});
    publish_all(b, &many, 10 * messages);
    purge(b, "  purge one subject", (struct stream_purge){BYTES_LITERAL("orders.eu.000001"), 0, 0});
    purge(b, "  purge, keep half", (struct stream_purge){.keep = 5 * messages});
    purge(b, "  purge all", (struct stream_purge){.keep = 0});
}

int main(int argc, char **argv)
{
    struct bench b = {.index = 0};
    uint64_t messages = 1000000;
    char root[512];
    struct store_cfg cfg;
    struct err_note note = {""};
    bool trusted;
    if (argc > 2 && (text_parse_u64(bytes_of_str(argv[2]), &messages) != ERR_OK || messages == 0)) {
        (void)fprintf(stderr, "usage: stream_apply [DIRECTORY] [MESSAGES]\n");
        return 2;
    }
    (void)snprintf(root, sizeof(root), "%s/stream_apply.XXXXXX", argc > 1 ? argv[1] : ".");
    store_cfg_init(&cfg);
    if (mkdtemp(root) == NULL || store_open(root, &cfg, &b.store, &trusted, &note) != ERR_OK) {
        (void)fprintf(stderr, "stream_apply: cannot work in %s %s\n", root, note.text);
        return 1;
    }
    rnd_init(&b.rnd, 1);
    machine_init(&b.machine);
    stream_batch_init(&b.batch);
    buf_init(&b.command, MACHINE_COMMAND_MAX);
    b.from = cpu_seconds();
    run(&b, messages);
    CHECK(store_close(b.store, false, NULL) == ERR_OK);
    machine_done(&b.machine);
    stream_batch_done(&b.batch);
    buf_done(&b.command);
    measure_remove(root);
    return 0;
}
