/* What senders and bad luck do. */
#include "logs/world.h"

#include "segment/segment.h"

enum {
    STEPS = 120, /* of an epoch */
    PROBES_MAX = 3 * NODES_MAX
};

/* ---- senders --------------------------------------------------------------------------------- */

static void on_put_done(struct logstore_put_request *put, enum err err)
{
    struct batch *batch = CONTAINER_OF(put, struct batch, put);
    struct node *node = batch->at;
    const uint64_t alone_puts = logstore_get_counters(node->store).alone_puts;
    const bool is_alone = alone_puts != node->alone_puts;
    trace("n%u: batch %zu %s%s", node->id, (size_t)(batch - world.batches), err_name(err),
          is_alone ? ", alone" : "");
    node->alone_puts = alone_puts;
    batch->at = NULL;
    if (err != ERR_OK) {
        world.seen->refused++;
        return;
    }
    batch->safe |= node == world.victim && world.profile->has_rot ? 0 : 1U << node->id;
    batch->acknowledged_at = world.now;
    batch->is_doubled = batch->is_doubled || !is_alone;
    world.seen->acknowledged++;
    world.seen->alone += is_alone;
}

static void send_to(struct node *node, struct batch *batch)
{
    if (node->store != NULL && !node->is_stopping && batch->at == NULL) {
        batch->at = node;
        batch->put =
            (struct logstore_put_request){.record = buf_bytes(&batch->record), .done = on_put_done};
        logstore_put(node->store, &batch->put);
    }
}

/* The value of each sample is its position in the batch. */
static void write_samples(uint32_t number, struct batch_writer *writer)
{
    const struct batch *batch = &world.batches[number];
    struct label labels[] = {{LABEL_METRIC, BYTES_LITERAL("orders")},
                             {BYTES_LITERAL("batch"), bytes_of(&number, sizeof(number))}};
    writer->has_binary_samples = true;
    batch_begin_series(writer, labels, COUNT_OF(labels));
    for (uint32_t line = 0; line < batch->lines; line++) {
        batch_add_sample(writer, batch->date + line, line);
    }
}

static void write_lines(uint32_t number, struct batch_writer *writer)
{
    const struct batch *batch = &world.batches[number];
    struct label label = {BYTES_LITERAL("app"), BYTES_LITERAL("shop")};
    struct buf text;
    buf_init(&text, 200);
    batch_begin_stream(writer, &label, 1);
    for (uint32_t line = 0; line < batch->lines; line++) {
        batch_text(number, line, &text);
        batch_add_line(writer, batch->date + line, buf_bytes(&text), NULL, 0);
    }
    buf_done(&text);
}

void push_batch(struct node *node)
{
    CHECK(world.batch_count < BATCHES_MAX);
    const uint32_t number = world.batch_count++;
    struct batch *batch = &world.batches[number];
    struct batch_writer writer;
    buf_init(&batch->record, RECORD_BYTES_MAX);
    struct writer head = writer_of(&batch->record);
    (void)writer_take(&head, SEGMENT_HEAD_BYTES);
    batch->time = wall_ns();
    batch->date = batch->time + date_step_ns();
    batch->lines = (uint32_t)(one_in(25) ? draw(60, 130) : draw(1, 8));
    batch_writer_init(&writer, &batch->record);
    (world.profile->holds_metrics ? write_samples : write_lines)(number, &writer);
    CHECK(writer.err == ERR_OK && writer.lines == batch->lines);
    segment_record_finish(batch->record.data, batch->record.len, bytes_of(NULL, 0));
    send_to(node, batch);
}

static void push_something(void)
{
    if (world.batch_count > 0 && one_in(5)) {
        world.seen->retried++;
        send_to(some_node(),
                &world.batches[world.batch_count - 1 - draw(0, world.batch_count < 8 ? 0 : 7)]);
    } else if (world.batch_count < BATCHES_MAX - PROBES_MAX) {
        push_batch(some_node());
    }
}

/* ---- faults that lose nothing that was synced ------------------------------------------------ */

static clk_ns random_duration(void)
{
    return world.now + draw(CLK_MS(50), one_in(3) ? 2 * PATIENCE : CLK_S(3));
}

static void partition_node(struct node *node, struct node *other, clk_ns until)
{
    if (node == other) {
        return;
    }
    trace("n%u and n%u are cut until %.3f", node->id, other->id, (double)until / 1e9);
    node->to[other->id - 1].silent_until = until;
    other->to[node->id - 1].silent_until = one_in(5) ? 0 : until;
    if (!one_in(3)) {
        node->to[other->id - 1].breaks_at = one_in(2) ? world.now : draw(world.now, until);
    }
}

static void fail_disk(struct node *node)
{
    trace("n%u: its disk will fail", node->id);
    world.seen->disk_errors++;
    if (one_in(5)) {
        mem_disk_space(node->disk, mem_disk_used(node->disk) + draw(0, 2000));
    } else {
        mem_disk_fail(node->disk, (enum mem_disk_fault)draw(0, MEM_DISK_FAULTS - 1),
                      (int)draw(0, 3));
    }
}

void disarm_disk(struct node *node)
{
    for (int fault = 0; fault < MEM_DISK_FAULTS; fault++) {
        mem_disk_fail(node->disk, (enum mem_disk_fault)fault, -1);
    }
    mem_disk_space(node->disk, UINT64_MAX);
}

static void inject_fault(struct node *node)
{
    const clk_ns until = random_duration();
    switch (draw(0, world.profile->has_errors ? 11 : 7)) {
    case 0:
    case 1:
        node_crash(node, (enum mem_disk_crash_kind)draw(0, MEM_DISK_CRASH_KINDS));
        break;
    case 2:
        node->dies_in_job = true;
        break;
    case 3:
        world.seen->stops++;
        node->is_stopping = true;
        logstore_stop(node->store);
        break;
    case 4:
        trace("n%u pauses until %.3f", node->id, (double)until / 1e9);
        world.seen->pauses++;
        node->paused_until = until;
        break;
    case 5:
        world.seen->cuts++;
        partition_node(node, some_node(), until);
        break;
    case 6:
        world.seen->cuts++;
        for (struct node *other = world.nodes; other < world.end; other++) {
            partition_node(node, other, until);
        }
        break;
    case 7:
        trace("n%u: its disk hangs until %.3f", node->id, (double)until / 1e9);
        world.seen->stalls++;
        mem_disk_stall(node->disk, until);
        break;
    default:
        fail_disk(node);
    }
}

/* ---- the victim ------------------------------------------------------------------------------ */

static void announce_members(void)
{
    for (struct node *node = world.nodes; node < world.end; node++) {
        node->learns_at = world.now + draw(0, CLK_S(1));
    }
}

static void flip_a_bit(struct node *node)
{
    size_t count = 0;
    while (mem_disk_name(node->disk, count) != NULL) {
        count++;
    }
    const char *name = mem_disk_name(node->disk, one_in(2) ? count - 1 : draw(0, count));
    const size_t size = name != NULL ? mem_disk_content(node->disk, name).len : 0;
    if (size > 0 && mem_disk_flip(node->disk, name, draw(0, size - 1), (unsigned)draw(0, 7))) {
        trace("n%u: a bit of %s flips", node->id, name);
        world.seen->flips++;
    }
}

static void lose_disk(struct node *node)
{
    if (node->store != NULL) {
        node_crash(node, MEM_DISK_LOST);
    }
    if (node->backup != NULL && one_in(2)) {
        trace("n%u is put back from an old copy", node->id);
        world.seen->rollbacks++;
        mem_disk_free(node->disk);
        node->disk = mem_disk_clone(node->backup, rnd_u64(&world.rnd));
        mem_disk_crash(node->disk, MEM_DISK_TORN_512);
        node->skew_ms = (int64_t)draw(0, 2000) - 1000;
        return;
    }
    trace("n%u is wiped", node->id);
    world.seen->wipes++;
    node_new_disk(node);
    if (one_in(3)) {
        return; /* its folder of lines alone */
    }
    node->storage = rnd_u64(&world.rnd);
    mem_disk_free(node->backup);
    node->backup = NULL;
    if (world.profile->nodes > 2 && one_in(2)) {
        trace("n%u is removed", node->id);
        world.seen->removals++;
        node->is_member = false;
        announce_members();
    }
}

static void strike_victim(void)
{
    struct node *node = world.victim = world.victim != NULL ? world.victim : some_node();
    for (uint32_t i = 0; i < world.batch_count; i++) {
        world.batches[i].safe &= ~(1U << node->id);
    }
    if (world.profile->has_rot && !one_in(5)) {
        flip_a_bit(node);
    } else if (node->is_member) {
        lose_disk(node);
    }
}

/* ---- epochs ---------------------------------------------------------------------------------- */

void run_with_faults(void)
{
    const uint64_t fault_rarity = draw(5, 30);
    uint32_t members = 0;
    for (struct node *node = world.nodes; node < world.end; node++) {
        members += node->is_member;
        node->is_member = true;
    }
    announce_members();
    run_for(CLK_MS(1100)); /* no node can know of copies on one of which it has not heard */
    for (int step = 0; step < STEPS; step++) {
        push_something();
        run_for(draw(0, one_in(3) ? CLK_MS(600) : CLK_MS(6)));
        struct node *node = some_node();
        if (one_in(fault_rarity) && node->store != NULL) {
            inject_fault(node);
        } else if (one_in(25)) {
            mem_disk_free(node->backup);
            node->backup = mem_disk_clone(node->disk, 0);
        } else if (world.profile->has_victim && members > 1 &&
                   one_in(world.profile->has_rot ? 20 : 70)) {
            strike_victim();
        } else if (one_in(25)) {
            check_searches();
        } else if (world.profile->holds_metrics && node->store != NULL && one_in(10)) {
            end_query(node);
            node->pinned =
                logstore_pin_sample_files(node->store, 0, INT64_MAX, &node->pinned_count);
        }
    }
}

void heal(void)
{
    trace("all heals");
    for (struct node *node = world.nodes; node < world.end; node++) {
        end_query(node);
        disarm_disk(node);
        mem_disk_stall(node->disk, 0);
        node->dies_in_job = false;
        node->starts_at = node->paused_until = 0;
        for (struct node *other = world.nodes; other < world.end; other++) {
            node->to[other->id - 1].silent_until = 0;
        }
    }
}
