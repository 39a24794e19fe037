/* The queue of AP store updates, with hooks that record what a catalog would receive. */
#include "ap_store_queue/ap_store_queue.h"
#include "loop_test.h"

struct catalog {
    int records;
    bool gone;
    uint8_t liveness[3];
};

static enum err record_ap_update(struct catalog *catalog, const struct catalog_work *work,
                                 const struct catalog_ap_record *record)
{
    (void)work;
    assert_true(bytes_eq_str(record->key, "key"));
    catalog->records++;
    catalog->gone = record->gone;
    return ERR_OK;
}

static void record_liveness(struct catalog *catalog, const uint8_t *liveness)
{
    assert_int_equal(catalog->records, 1);
    memcpy(catalog->liveness, liveness, sizeof(catalog->liveness));
}

static void ignore_items(struct loop_inbox *inbox)
{
    (void)inbox;
}

static void updates_reach_the_hooks_in_order_and_count_as_shown_once_published(void **state)
{
    (void)state;
    static const struct catalog_hooks hooks = {.apply_ap_record = record_ap_update,
                                               .set_liveness = record_liveness};
    const uint8_t liveness[MEMBER_COUNT_MAX + 1] = {AP_UNKNOWN, AP_SILENT, AP_DEAD};
    const uint8_t seen[] = {CATALOG_AS_STORED, CATALOG_ALIVE, CATALOG_DEAD};
    struct soft_record record = {.key = BYTES_LITERAL("key")};
    struct catalog catalog = {0};
    struct soft_queue queue = {0};
    struct err_note note = {{0}};
    struct loop *loop = NULL;
    assert_int_equal(loop_new(&(struct loop_config){.backend = LOOP_BACKEND_EPOLL}, &loop, &note),
                     ERR_OK);
    soft_queue_init(&queue, loop, ignore_items);

    ap_queue_add_record(&queue, &record);
    ap_queue_add_reachability(&queue, liveness);
    record.gone = true;
    ap_queue_add_record(&queue, &record);
    assert_int_equal(ap_queue_added_count(&queue), 3);
    assert_false(soft_queue_waits(&queue));

    ap_queue_flush_to_apply_thread(&queue);
    assert_int_equal(soft_queue_take(&queue, &hooks, &catalog, NULL), ERR_OK);
    assert_int_equal(catalog.records, 2);
    assert_true(catalog.gone);
    assert_memory_equal(catalog.liveness, seen, sizeof(seen));
    assert_int_equal(ap_queue_applied_count(&queue), 0);

    assert_true(soft_queue_publish(&queue));
    assert_int_equal(ap_queue_applied_count(&queue), 3);
    assert_false(soft_queue_publish(&queue));
    soft_queue_done(&queue);
    loop_free(loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(updates_reach_the_hooks_in_order_and_count_as_shown_once_published),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
