/* The apply thread: the only writer of the store.
 *
 * Works through what core hands over, in transactions of bounded size, each with entries of any
 * groups. Order within one transaction:
 *   apply entries -> settle the catalog -> give the batches to the edges -> commit
 *     -> publish its number -> wake edges, tell core
 * so an edge whose snapshot shows transaction T has everything up to T in its inbox already. */
#include "check/check.h"
#include "clk/clk_now.h"
#include "log/log.h"
#include "loop/loop_progress.h"
#include "machine_hooks/machine_hooks.h"
#include "mem/mem.h"
#include "node/node_priv.h"
#include "terms/terms.h"

#include <stdio.h>

enum {
    BATCH_BYTES_MAX = 256 * 1024 * 1024,
    /* One command may delete any number of keys: above this its edges re-read everything. */
    BATCH_CHANGES_MAX = 32 * 1024 * 1024,
    CACHE_LINE = 64,
    ROW_AHEAD = 2,     /* entries between the prefetch of a row and its change */
    COMMAND_AHEAD = 4, /* the same for a command, which the core thread wrote */
    DROP_ROWS = 1000   /* a few milliseconds */
};

#define RETRY_EVERY CLK_MS(10)
/* Of one transaction: what it has done is seen when it ends, and commands are of any size. */
#define TXN_TIME CLK_MS(50)

/* ---- batches --------------------------------------------------------------------------------- */

static struct batch *batch_for(struct node *node, uint32_t edge)
{
    struct node_apply *apply = &node->apply;
    if (apply->open[edge] == NULL) {
        struct batch *batch = mem_alloc(sizeof(*batch));
        list_init(&batch->link);
        buf_init(&batch->items, BATCH_BYTES_MAX);
        apply->open[edge] = batch;
    }
    return apply->open[edge];
}

static bool has_lagged(const struct node_edge *edge)
{
    return atomic_load_explicit(&edge->backlog, memory_order_relaxed) > EDGE_BACKLOG_MAX;
}

static bool is_told(struct node *node, uint32_t edge, const struct apply_change *change)
{
    uint64_t followed = atomic_load_explicit(&node->followed, memory_order_relaxed);
    return edge != node_duties(node)->number || change->table == 0 ||
           (followed & UINT64_C(1) << change->table) != 0;
}

static void on_change(struct apply_sink *sink, const struct apply_change *change)
{
    struct node_apply *apply = CONTAINER_OF(sink, struct node_apply, sink);
    struct node *node = CONTAINER_OF(apply, struct node, apply);
    apply->level_stale =
        apply->level_stale || (apply->bound == META_GROUP && change->table == TABLE_SETTINGS &&
                               level_is_row(change->key));
    if (apply->bound == META_GROUP) {
        node->cfg.catalog->note(apply->catalog, change, apply->time_ms);
    }
    for (uint32_t i = 0; i < node->edge_count; i++) {
        if (!is_told(node, i, change)) {
            continue;
        }
        struct batch *batch = batch_for(node, i);
        if (has_lagged(&node->edges[i]) || batch->items.len > BATCH_CHANGES_MAX) {
            batch->lost_changes = true;
        } else {
            node_feed_put_change(batch, apply->bound, change);
            batch->is_urgent = batch->is_urgent || node_feed_is_awaited(&node->edges[i], change);
        }
    }
}

/* Tells every edge that a group's whole state is another one, or is gone. */
static void put_replaced(struct node *node, raft_group_id group, uint64_t index)
{
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct batch *batch = batch_for(node, i);
        if (group == META_GROUP) {
            batch->lost_changes = true;
        } else {
            node_feed_put_replaced(batch, group, index);
        }
    }
}

static void on_replaced(struct apply_sink *sink, uint64_t index)
{
    struct node_apply *apply = CONTAINER_OF(sink, struct node_apply, sink);
    struct node *node = CONTAINER_OF(apply, struct node, apply);
    log_event(LOG_STATE_RESTORED, "group=%u index=%llu", apply->bound, (unsigned long long)index);
    put_replaced(node, apply->bound, index);
    apply->replaced = true;
    if (apply->bound == META_GROUP) {
        node->cfg.catalog->note_all(apply->catalog);
    }
}

static void on_stored(struct apply_sink *sink, const struct apply_message *message)
{
    struct node_apply *apply = CONTAINER_OF(sink, struct node_apply, sink);
    struct node *node = CONTAINER_OF(apply, struct node, apply);
    if (apply->bound != META_GROUP) {
        node->cfg.payloads->put(node->payloads, apply->bound, message);
    }
}

static void drop_open(struct node *node)
{
    for (uint32_t i = 0; i < node->edge_count; i++) {
        if (node->apply.open[i] != NULL) {
            buf_done(&node->apply.open[i]->items);
            mem_free(node->apply.open[i]);
            node->apply.open[i] = NULL;
        }
    }
}

static bool flush_waiting(struct node *node, uint32_t number)
{
    struct list *waiting = &node->apply.waiting[number];
    struct loop_inbox *inbox = &node->edges[number].from_apply;
    while (!list_empty(waiting) && inbox_room(inbox) > 0) {
        struct list *link = list_pop_front(waiting);
        enum err err = inbox_push(inbox, CONTAINER_OF(link, struct batch, link));
        CHECK(err == ERR_OK);
    }
    return list_empty(waiting);
}

/* An edge that takes nothing has one batch that grows, by results only, beside its full inbox. */
static bool merged(struct list *waiting, struct batch *batch)
{
    if (list_empty(waiting)) {
        return false;
    }
    struct batch *last = CONTAINER_OF(waiting->prev, struct batch, link);
    if (buf_append(&last->items, buf_bytes(&batch->items)) != ERR_OK) {
        return false;
    }
    last->number = batch->number;
    last->lost_changes = last->lost_changes || batch->lost_changes;
    buf_done(&batch->items);
    mem_free(batch);
    return true;
}

static void on_retry(struct loop_timer *timer);

static void push_batches(struct node *node, uint64_t number)
{
    bool all = true;
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct node_edge *edge = &node->edges[i];
        struct batch *batch = node->apply.open[i];
        node->apply.open[i] = NULL;
        /* The edge may have emptied its inbox and gone to sleep while these batches waited. */
        node->apply.told[i] = node->apply.told[i] || !list_empty(&node->apply.waiting[i]);
        if (batch != NULL) {
            node->apply.told[i] = node->apply.told[i] || batch->is_urgent || batch->lost_changes;
            node->apply.told_lazily[i] = true;
            batch->number = number;
            if (!merged(&node->apply.waiting[i], batch)) {
                (void)atomic_fetch_add_explicit(&edge->backlog, 1, memory_order_relaxed);
                list_push_back(&node->apply.waiting[i], &batch->link);
            }
        }
        all = flush_waiting(node, i) && all;
    }
    if (!all && !loop_timer_is_set(&node->apply.retry)) {
        struct loop *loop = node->apply.loop;
        loop_timer_set(loop, &node->apply.retry, loop_now(loop) + RETRY_EVERY, on_retry);
    }
}

static void wake_edges(struct node *node)
{
    atomic_thread_fence(memory_order_seq_cst); /* with the one in node_edge.c */
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct node_edge *edge = &node->edges[i];
        if (node->apply.told[i] || atomic_load_explicit(&edge->waits, memory_order_relaxed)) {
            node->apply.told[i] = false;
            inbox_wake(&edge->from_apply);
        } else if (node->apply.told_lazily[i]) {
            inbox_wake_soon(&edge->from_apply);
        }
        node->apply.told_lazily[i] = false;
    }
}

/* Nothing else may come that would push what waits. */
static void on_retry(struct loop_timer *timer)
{
    struct node_apply *apply = CONTAINER_OF(timer, struct node_apply, retry);
    struct node *node = CONTAINER_OF(apply, struct node, apply);
    push_batches(node, 0);
    wake_edges(node);
}

/* ---- telling core ---------------------------------------------------------------------------- */

static void tell_core(struct node *node, struct core_msg *msg)
{
    bool may_wait = msg->kind == CORE_APPLIED;
    enum err err = inbox_push(&node->core.from_apply, msg);
    /* One per work item, per ENGINE_MARK_EVERY entries and per TXN_TIME, and there are fewer of
     * those than the inbox holds: core would have to stand still for minutes. */
    CHECK(err == ERR_OK);
    if (may_wait) {
        inbox_wake_soon(&node->core.from_apply);
    } else {
        inbox_wake(&node->core.from_apply);
    }
}

static void tell_applied(struct node *node, raft_group_id group, raft_index index)
{
    struct core_msg *msg = node_core_msg_new(CORE_APPLIED, 0);
    msg->group = group;
    msg->index = index;
    tell_core(node, msg);
}

/* Before anything is answered, and so proposed, in the new state. */
static enum err look_at_level(struct node *node, struct err_note *note)
{
    uint32_t before = node_level(node);
    enum err err = node_level_look(node, note);
    if (err == ERR_OK && node_level(node) > before) {
        log_event(LOG_LEVEL_RAISED, "level=%u", node_level(node));
        struct core_msg *msg = node_core_msg_new(CORE_LEVEL, 0);
        msg->index = node_level(node);
        tell_core(node, msg);
    }
    return err;
}

/* What was committed to the store can be seen, and what waits for it is woken. */
static void publish(struct node *node)
{
    struct node_apply *apply = &node->apply;
    for (size_t i = 0; i < apply->done_count; i++) {
        if (apply->done[i].group == META_GROUP) {
            atomic_store_explicit(&node->committed, apply->done[i].index, memory_order_release);
            atomic_store_explicit(&node->installing, false, memory_order_release);
        }
    }
    atomic_store_explicit(&node->shown, store_number(node->store), memory_order_release);
    if (soft_queue_publish(&node->soft)) {
        apply->told[node_duties(node)->number] = true;
    }
    wake_edges(node);
    for (size_t i = 0; i < apply->done_count; i++) {
        if (apply->replaced) {
            node->cfg.payloads->compare(node->payloads, apply->done[i].group);
        }
        tell_applied(node, apply->done[i].group, apply->done[i].index);
    }
    apply->replaced = false;
    apply->done_count = 0;
}

static void die(struct node *node, enum err why, const char *what, const struct err_note *note)
{
    char text[ERR_NOTE_MAX + 64];
    int len = snprintf(text, sizeof(text), "%s: %s", what,
                       note->text[0] != '\0' ? note->text : err_text(why));
    node->apply.dead = true;
    drop_open(node);
    struct core_msg *msg = node_core_msg_new(CORE_FATAL, sizeof(text));
    msg->err = why;
    msg->body_len = (uint32_t)len;
    memcpy(msg->bytes, text, sizeof(text));
    tell_core(node, msg);
}

/* ---- applying -------------------------------------------------------------------------------- */

static enum err apply_entry(struct node *node, const struct engine_entry *entry)
{
    struct node_apply *apply = &node->apply;
    const struct raft_position before = {entry->index - 1, entry->ended};
    enum err err = entry->ended != 0 ? terms_note(&apply->tables, before) : ERR_OK;
    if (err != ERR_OK) {
        return err;
    }
    if (entry->kind != RAFT_ENTRY_COMMAND) {
        return table_set_applied(&apply->tables, entry->index, entry->time_ms);
    }
    struct machine_entry in = {
        .index = entry->index, .time_ms = entry->time_ms, .command = entry->payload};
    struct machine_result result;
    apply->time_ms = entry->time_ms;
    err = machine_apply(&apply->machine, &apply->tables, &in, &apply->sink, &result);
    if (err != ERR_OK) {
        return err;
    }
    uint32_t edge = (uint32_t)(entry->tag >> TAG_EDGE_SHIFT);
    if (edge > 0 && edge <= node->edge_count) {
        node_feed_put_result(batch_for(node, edge - 1), entry->tag, entry->index, &result);
    }
    return ERR_OK;
}

/* What the state is after this entry, for the comparison with the peers'. It may be told before it
 * is committed to the store: a transaction that fails ends the node. */
static enum err tell_digest(struct node *node, raft_group_id group, raft_index index)
{
    struct table_digest digest;
    enum err err = table_digest(&node->apply.tables, &digest);
    if (err == ERR_OK) {
        struct core_msg *msg = node_core_msg_new(CORE_DIGEST, 0);
        msg->group = group;
        msg->index = index;
        msg->digest = digest;
        tell_core(node, msg);
    }
    return err;
}

/* Takes the next work when the current one is done; false: there is none, or it is no entries. */
static bool next_entries(struct node_apply *apply)
{
    if (apply->work != NULL && apply->work->kind != APPLY_ENTRIES) {
        return false;
    }
    if (apply->work == NULL || apply->work_at == apply->work->count) {
        mem_free(apply->work);
        apply->work = inbox_pop(&apply->from_core);
        apply->work_at = 0;
    }
    return apply->work != NULL && apply->work->kind == APPLY_ENTRIES &&
           apply->work->group != apply->dropping;
}

static void note_done(struct node_apply *apply, raft_group_id group, raft_index index)
{
    if (apply->done_count > 0 && apply->done[apply->done_count - 1].group == group) {
        apply->done[apply->done_count - 1].index = index;
        return;
    }
    if (apply->done_count == apply->done_size) {
        apply->done_size = apply->done_size == 0 ? 16 : apply->done_size * 2;
        apply->done = mem_resize(apply->done, apply->done_size * sizeof(apply->done[0]));
    }
    apply->done[apply->done_count++] = (struct group_index){.group = group, .index = index};
}

/* The running transaction goes on in the tables of this group; 0: it ends. */
static enum err bind_tables(struct node *node, raft_group_id group)
{
    struct node_apply *apply = &node->apply;
    if (group == apply->bound) {
        return ERR_OK;
    }
    enum err err = apply->bound != 0 ? table_txn_finish(&apply->tables) : ERR_OK;
    apply->bound = group;
    if (group != 0) {
        store_write_tables(node->store, group, &apply->tables);
    }
    return err;
}

/* Starts the memory loads for the entries that follow the current one (ADR 0098). */
static void prefetch_ahead(struct node *node)
{
    struct node_apply *apply = &node->apply;
    const struct engine_entry *entries = &apply->work->entries[apply->work_at];
    uint32_t left = apply->work->count - apply->work_at;
    if (left > COMMAND_AHEAD && entries[COMMAND_AHEAD].payload.len > 0) {
        const struct bytes payload = entries[COMMAND_AHEAD].payload;
        __builtin_prefetch(payload.data);
        __builtin_prefetch(payload.data + (payload.len > CACHE_LINE ? CACHE_LINE : 0));
    }
    struct machine_command command;
    if (left <= ROW_AHEAD || entries[ROW_AHEAD].kind != RAFT_ENTRY_COMMAND ||
        machine_command_decode(entries[ROW_AHEAD].payload, &command) != ERR_OK) {
        return;
    }
    MACHINE_HOOKS_FOREACH (hooks, node->cfg.machine, expected_row) {
        enum table_id table;
        struct bytes key;
        if (hooks->expected_row(command.kind, command.body, &table, &key)) {
            (void)store_write_prefetch(node->store, &apply->tables, table, key);
            return;
        }
    }
}

/* The rest of the current work, at most so many entries. */
static enum err apply_work(struct node *node, uint32_t most, uint32_t *ret_count)
{
    struct node_apply *apply = &node->apply;
    const struct apply_work *work = apply->work;
    enum err err = bind_tables(node, work->group);
    uint32_t count = 0;
    while (err == ERR_OK && count < most && apply->work_at < work->count &&
           loop_clock() < apply->until) {
        prefetch_ahead(node);
        const struct engine_entry *entry = &work->entries[apply->work_at++];
        err = apply_entry(node, entry);
        if (err == ERR_OK && entry->index % ENGINE_MARK_EVERY == 0) {
            err = tell_digest(node, work->group, entry->index);
        }
        count++;
    }
    if (count > 0) {
        note_done(apply, work->group, work->entries[apply->work_at - 1].index);
    }
    *ret_count = count;
    return err;
}

/* In the running transaction, after its entries. */
static enum err settle_catalog(struct node *node)
{
    struct node_apply *apply = &node->apply;
    struct table_txn strong;
    if (!soft_queue_waits(&node->soft) && !node->cfg.catalog->is_behind(apply->catalog)) {
        return ERR_OK;
    }
    enum err err = bind_tables(node, CATALOG_GROUP);
    store_write_tables(node->store, META_GROUP, &strong);
    const struct catalog_work work = {.strong = &strong,
                                      .own = &apply->tables,
                                      .changes = apply->running ? &apply->sink : NULL,
                                      .now_ms = clk_meta_ms()};
    err = err == ERR_OK ? soft_queue_take(&node->soft, node->cfg.catalog, apply->catalog, &work)
                        : err;
    return err == ERR_OK ? node->cfg.catalog->settle(apply->catalog, &work) : err;
}

/* Applies up to so many entries of the current and the following work. */
static enum err run_transaction(struct node *node, uint32_t most, struct err_note *note)
{
    struct node_apply *apply = &node->apply;
    enum err err = store_write_begin(node->store, note);
    if (err != ERR_OK) {
        return err;
    }
    uint32_t done = 0;
    apply->until = loop_clock() + TXN_TIME;
    while (err == ERR_OK && done < most && loop_clock() < apply->until && next_entries(apply)) {
        uint32_t count = 0;
        err = apply_work(node, most - done, &count);
        done += count;
    }
    err = err == ERR_OK ? settle_catalog(node) : err;
    enum err finished = bind_tables(node, 0);
    err = err == ERR_OK ? finished : err;
    if (err != ERR_OK) {
        store_write_abort(node->store);
        return err;
    }
    push_batches(node, store_write_number(node->store));
    err = store_write_commit(node->store, note);
    if (err == ERR_OK && apply->level_stale) {
        apply->level_stale = false;
        err = look_at_level(node, note);
    }
    return err;
}

static bool is_wanted(const struct raft_snapshot_meta *meta, const void *context)
{
    const struct apply_work *work = context;
    return meta->index == work->index;
}

static enum err run_install(struct node *node, struct err_note *note)
{
    struct node_apply *apply = &node->apply;
    raft_group_id group = apply->work->group;
    raft_index index = apply->work->index;
    if (node->cfg.payloads->are_distrusted(node->payloads, group)) {
        return err_note_set(note, ERR_DIVERGED,
                            "group %u: its stream messages may also have diverged", group);
    }
    if (group == META_GROUP) {
        atomic_store_explicit(&node->installing, true, memory_order_release);
    }
    put_replaced(node, group, index);
    push_batches(node, store_number(node->store) + 1);
    node->cfg.payloads->loading(node->payloads, group);
    /* This file and not the newest one: another may have arrived since, which core/raft has not
     * taken. */
    struct node_state_file file = {.group = group, .fits = is_wanted, .context = apply->work};
    enum err err = node_snapshot_load(node, &file, &index, note);
    node->cfg.payloads->loading(node->payloads, 0);
    if (err == ERR_OK && group == META_GROUP) {
        apply->level_stale = true;
        node->cfg.catalog->note_all(apply->catalog);
        err = run_transaction(node, 0, note);
    }
    if (err == ERR_OK) {
        unsigned mended = group == META_GROUP ? WRONG_META : 0;
        (void)atomic_fetch_and(&node->diverged, ~mended);
        note_done(apply, group, index);
        publish(node);
    }
    return err;
}

/* A replica has ended, and its rows go, some after each transaction with entries of others. The
 * group may come back meanwhile: its entries wait, and all that is no entries. */
static void drop_some(struct node *node, struct err_note *note)
{
    bool empty = false;
    enum err err = store_drop_rows(node->store, node->apply.dropping, DROP_ROWS, &empty, note);
    if (err != ERR_OK) {
        die(node, err, "cannot remove a group's rows", note);
    } else if (empty) {
        node->cfg.payloads->drop(node->payloads, node->apply.dropping);
        put_replaced(node, node->apply.dropping, 0);
        push_batches(node, store_number(node->store));
        publish(node);
        node->apply.dropping = 0;
    }
}

static bool has_work(struct node_apply *apply)
{
    bool entries = next_entries(apply);
    return apply->work != NULL && (!entries || apply->work_at < apply->work->count);
}

static void run_entries(struct node *node, struct err_note *note)
{
    enum err err = run_transaction(node, APPLY_ENTRIES_PER_TXN, note);
    if (err == ERR_OK) {
        publish(node);
        err = node->cfg.payloads->make_room(node->payloads, note);
    }
    if (err == ERR_CORRUPT && note->text[0] == '\0') {
        (void)err_note_set(note, err, "a row of the state cannot be read");
    }
    if (err != ERR_OK) {
        /* The commands are sound: the next start makes new rows of them. */
        die(node, err == ERR_CORRUPT ? ERR_DIVERGED : err, "cannot apply committed commands", note);
    }
}

static void run_work(struct node *node, struct err_note *note)
{
    struct node_apply *apply = &node->apply;
    if (apply->work->kind == APPLY_ENTRIES) {
        run_entries(node, note);
        return;
    }
    enum err err = ERR_OK;
    if (apply->work->kind == APPLY_INSTALL) {
        err = run_install(node, note);
    } else {
        apply->dropping = apply->work->group;
    }
    mem_free(apply->work);
    apply->work = NULL;
    if (err != ERR_OK) {
        die(node, err, "cannot install a snapshot", note);
    }
}

/* Returns whether there was any. */
static bool work_a_little(struct node *node)
{
    struct node_apply *apply = &node->apply;
    struct err_note note = {{0}};
    bool drops = apply->dropping != 0;
    if (drops) {
        drop_some(node, &note);
    }
    if (apply->dead) {
        return false;
    }
    if (has_work(apply) && (apply->dropping == 0 || next_entries(apply))) {
        run_work(node, &note);
    } else if (soft_queue_waits(&node->soft) || node->cfg.catalog->is_behind(apply->catalog)) {
        run_entries(node, &note); /* none: the catalog alone */
    } else {
        return drops;
    }
    return true;
}

static void work_until_idle(struct node *node)
{
    bool more = true;
    while (more && !node->apply.dead) {
        more = work_a_little(node);
    }
    if (node->apply.dead) {
        soft_queue_discard(&node->soft);
    }
}

static void on_work(struct loop_inbox *inbox)
{
    struct node_apply *apply = CONTAINER_OF(inbox, struct node_apply, from_core);
    work_until_idle(CONTAINER_OF(apply, struct node, apply));
}

static void on_soft(struct loop_inbox *inbox)
{
    struct soft_queue *soft = CONTAINER_OF(inbox, struct soft_queue, to_apply);
    work_until_idle(CONTAINER_OF(soft, struct node, soft));
}

bool node_apply_submit(struct node *node, struct apply_work *work)
{
    if (inbox_push(&node->apply.from_core, work) != ERR_OK) {
        return false;
    }
    node->core.wake_apply = true;
    return true;
}

/* ---- life ------------------------------------------------------------------------------------ */

static void *thread_main(void *arg)
{
    struct node *node = arg;
    loop_progress_name_thread("apply thread", false);
    loop_run(node->apply.loop);
    work_until_idle(node);
    return NULL;
}

enum err node_apply_start(struct node *node, struct err_note *note)
{
    struct node_apply *apply = &node->apply;
    struct loop_config cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    enum err err = loop_new(&cfg, &apply->loop, note);
    if (err != ERR_OK) {
        return err;
    }
    machine_init(&apply->machine, node->cfg.machine);
    apply->sink.change = on_change;
    apply->sink.replaced = on_replaced;
    apply->sink.message = on_stored;
    for (uint32_t i = 0; i < EDGES_MAX; i++) {
        list_init(&apply->waiting[i]);
    }
    inbox_init(&apply->from_core, apply->loop, INBOX_ITEMS, on_work);
    soft_queue_init(&node->soft, apply->loop, on_soft);
    node_note_side(node, 1, 1, 0);
    apply->catalog = node->cfg.catalog->create(node->cfg.id, &node->metrics);
    err = run_transaction(node, 0, note);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "cannot build the service catalog");
    }
    atomic_store(&node->shown, store_number(node->store));
    apply->running = true;
    check_resource(pthread_create(&apply->thread, NULL, thread_main, node), "create a thread");
    return ERR_OK;
}

void node_apply_stop(struct node *node)
{
    struct node_apply *apply = &node->apply;
    if (apply->loop == NULL) {
        return;
    }
    if (apply->running) {
        loop_stop(apply->loop);
        (void)pthread_join(apply->thread, NULL);
    }
    struct apply_work *work = NULL;
    while ((work = inbox_pop(&apply->from_core)) != NULL) {
        mem_free(work);
    }
    mem_free(apply->work);
    mem_free(apply->done);
    loop_timer_cancel(apply->loop, &apply->retry);
    drop_open(node);
    for (uint32_t i = 0; i < node->edge_count; i++) {
        struct list *link = NULL;
        while ((link = list_pop_front(&apply->waiting[i])) != NULL) {
            struct batch *batch = CONTAINER_OF(link, struct batch, link);
            buf_done(&batch->items);
            mem_free(batch);
        }
    }
    inbox_done(&apply->from_core);
    soft_queue_done(&node->soft);
    machine_done(&apply->machine);
    loop_free(apply->loop);
    apply->loop = NULL;
}
