/* Encodes AP store updates into batches, and decodes them on the apply thread.
 *
 * Items in the queue:
 *   record:       1 | lapsed u8 | gone u8 | time u64 | key blob | value blob
 *   reachability: 2 | one byte for each node id */
#include "ap_store_queue/ap_store_queue.h"

#include "check/check.h"
#include "mem/mem.h"

enum {
    AP_ITEM_RECORD = 1,
    AP_ITEM_REACHABILITY = 2,
    AP_BATCHES = 4,
    AP_BEHIND_BYTES = 16 * 1024 * 1024,
    AP_ITEMS_PER_TXN = 500 /* about 20 ms of work */
};

struct ap_update_batch {
    struct buf items;
    size_t taken; /* bytes of `items` already consumed */
};

/* ---- on the controller thread ---------------------------------------------------------------- */

static struct writer begin_queue_item(struct soft_queue *queue, uint8_t kind)
{
    if (queue->open == NULL) {
        queue->open = mem_alloc(sizeof(*queue->open));
        /* no limit here; ap_queue_is_behind provides back-pressure */
        buf_init(&queue->open->items, SIZE_MAX);
    }
    struct writer w = writer_of(&queue->open->items);
    write_u8(&w, kind);
    queue->added++;
    return w;
}

void ap_queue_add_record(struct soft_queue *queue, const struct soft_record *record)
{
    struct writer w = begin_queue_item(queue, AP_ITEM_RECORD);
    write_u8(&w, record->lapsed ? 1 : 0);
    write_u8(&w, record->gone ? 1 : 0);
    write_u64(&w, record->term == 0 && record->seen == 0 ? record->stamp : 0);
    write_blob(&w, record->key);
    write_blob(&w, record->gone ? (struct bytes){NULL, 0} : record->value);
    CHECK(w.err == ERR_OK);
}

void ap_queue_add_reachability(struct soft_queue *queue,
                               const uint8_t reachability[MEMBER_COUNT_MAX + 1])
{
    struct writer w = begin_queue_item(queue, AP_ITEM_REACHABILITY);
    for (size_t i = 0; i <= MEMBER_COUNT_MAX; i++) {
        write_u8(&w, reachability[i] == AP_UNKNOWN ? CATALOG_AS_STORED
                     : reachability[i] == AP_DEAD  ? CATALOG_DEAD
                                                   : CATALOG_ALIVE);
    }
    CHECK(w.err == ERR_OK);
}

uint64_t ap_queue_added_count(const struct soft_queue *queue)
{
    return queue->added;
}

uint64_t ap_queue_applied_count(const struct soft_queue *queue)
{
    return atomic_load_explicit(&queue->visible, memory_order_acquire);
}

bool ap_queue_is_behind(const struct soft_queue *queue)
{
    return queue->open != NULL && queue->open->items.len > AP_BEHIND_BYTES;
}

/* No retry timer is needed if the inbox is full: the apply thread then has work, and wakes the
 * controller thread when that is done. */
void ap_queue_flush_to_apply_thread(struct soft_queue *queue)
{
    if (queue->open != NULL && inbox_push(&queue->to_apply, queue->open) == ERR_OK) {
        queue->open = NULL;
        inbox_wake(&queue->to_apply);
    }
}

/* ---- on the apply thread --------------------------------------------------------------------- */

static void free_update_batch(struct ap_update_batch *batch)
{
    if (batch != NULL) {
        buf_done(&batch->items);
        mem_free(batch);
    }
}

bool soft_queue_waits(struct soft_queue *queue)
{
    if (queue->taking == NULL || queue->taking->taken == queue->taking->items.len) {
        free_update_batch(queue->taking);
        queue->taking = inbox_pop(&queue->to_apply);
    }
    return queue->taking != NULL;
}

static enum err apply_queue_item(const struct catalog_hooks *hooks, struct catalog *catalog,
                                 const struct catalog_work *work, struct reader *r)
{
    if (read_u8(r) == AP_ITEM_REACHABILITY) {
        hooks->set_liveness(catalog, read_raw(r, MEMBER_COUNT_MAX + 1).data);
        return ERR_OK;
    }
    struct catalog_ap_record record = {.lapsed = read_u8(r) != 0};
    record.gone = read_u8(r) != 0;
    record.time_ms = read_u64(r);
    record.key = read_blob(r, AP_KEY_MAX);
    record.value = read_blob(r, AP_VALUE_MAX);
    CHECK(reader_ok(r));
    return hooks->apply_ap_record(catalog, work, &record);
}

enum err soft_queue_take(struct soft_queue *queue, const struct catalog_hooks *hooks,
                         struct catalog *catalog, const struct catalog_work *work)
{
    enum err err = ERR_OK;
    for (size_t i = 0; i < AP_ITEMS_PER_TXN && err == ERR_OK && soft_queue_waits(queue); i++) {
        struct ap_update_batch *batch = queue->taking;
        struct reader r = reader_of(bytes_from(buf_bytes(&batch->items), batch->taken));
        err = apply_queue_item(hooks, catalog, work, &r);
        batch->taken = batch->items.len - reader_left(&r);
        queue->taken++;
    }
    return err;
}

bool soft_queue_publish(struct soft_queue *queue)
{
    bool rises = queue->taken != atomic_load_explicit(&queue->visible, memory_order_relaxed);
    if (rises) {
        atomic_store_explicit(&queue->visible, queue->taken, memory_order_release);
    }
    return rises;
}

void soft_queue_init(struct soft_queue *queue, struct loop *loop,
                     void (*on_items)(struct loop_inbox *inbox))
{
    inbox_init(&queue->to_apply, loop, AP_BATCHES, on_items);
}

void soft_queue_discard(struct soft_queue *queue)
{
    while (soft_queue_waits(queue)) {
        queue->taking->taken = queue->taking->items.len;
    }
}

void soft_queue_done(struct soft_queue *queue)
{
    soft_queue_discard(queue);
    free_update_batch(queue->open);
    queue->open = NULL;
    inbox_done(&queue->to_apply);
}
