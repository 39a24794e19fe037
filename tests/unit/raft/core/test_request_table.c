/* Tests of the table of pending requests. */
#include "request_table/request_table.h"

#include "mem/mem.h"
#include "rnd/rnd.h"
#include "test.h"

enum {
    MANY = 50000,
    PREFIX = 17
};

static void start_process(struct request_table *table, uint64_t seed)
{
    struct rnd rnd;
    rnd_init(&rnd, seed);
    request_table_init_prefixed(table, &rnd, PREFIX);
}

static void a_response_needs_the_id_and_the_sender_and_counts_once(void **state)
{
    (void)state;
    struct request_table table;
    struct pending_request entry = {0};
    start_process(&table, 1);
    const uint64_t id = request_table_add(&table, &entry, 2);
    assert_null(request_table_take(&table, 3, id));
    assert_null(request_table_take(&table, REQUEST_PEER_LOCAL, id));
    assert_null(request_table_take(&table, REQUEST_PEER_ANY, id));
    assert_null(request_table_take(&table, 2, id + 1));
    assert_ptr_equal(request_table_find(&table, 2, id), &entry);
    assert_ptr_equal(request_table_take(&table, 2, id), &entry);
    assert_null(request_table_take(&table, 2, id));
    assert_true(list_empty(&table.entries));
    request_table_clear(&table);
}

static void any_node_may_respond_to_a_request_to_all(void **state)
{
    (void)state;
    struct request_table table;
    struct pending_request entry = {0};
    start_process(&table, 1);
    const uint64_t id = request_table_add(&table, &entry, REQUEST_PEER_ANY);
    assert_ptr_equal(request_table_find(&table, 2, id), &entry);
    assert_ptr_equal(request_table_find(&table, 3, id), &entry);
    request_table_clear(&table);
}

static void no_id_of_an_earlier_process_matches(void **state)
{
    (void)state;
    struct pending_request *old = mem_alloc_array(MANY, sizeof(*old));
    struct pending_request *fresh = mem_alloc_array(MANY, sizeof(*fresh));
    struct request_table before;
    struct request_table after;
    start_process(&before, 1);
    start_process(&after, 2);
    for (size_t i = 0; i < MANY; i++) {
        (void)request_table_add(&before, &old[i], 2);
        (void)request_table_add(&after, &fresh[i], 2);
    }
    for (size_t i = 0; i < MANY; i++) {
        assert_null(request_table_find(&after, 2, old[i].id));
        assert_ptr_equal(request_table_find(&after, 2, fresh[i].id), &fresh[i]);
        /* The request is alone in its bucket, so a lookup is one step. */
        assert_ptr_equal(fresh[i].by_id.next, &fresh[i].by_id);
    }
    assert_int_equal(request_table_count(&after), MANY);
    request_table_clear(&before);
    request_table_clear(&after);
    mem_free(old);
    mem_free(fresh);
}

static void a_counter_that_wraps_keeps_the_prefix_and_skips_zero(void **state)
{
    (void)state;
    struct request_table table;
    struct pending_request entry = {0};
    start_process(&table, 1);
    table.counter = (UINT64_C(1) << REQUEST_PREFIX_SHIFT) - 1;
    assert_int_equal(request_table_add(&table, &entry, 2),
                     (uint64_t)PREFIX << REQUEST_PREFIX_SHIFT);
    request_table_remove(&table, &entry);
    request_table_clear(&table);

    struct rnd rnd;
    rnd_init(&rnd, 1);
    request_table_init(&table, &rnd);
    table.counter = UINT64_MAX;
    assert_int_equal(request_table_add(&table, &entry, 2), 1);
    request_table_clear(&table);
}

static void removing_an_absent_request_does_nothing(void **state)
{
    (void)state;
    struct request_table table;
    struct pending_request entry = {0};
    struct pending_request never_added = {0};
    start_process(&table, 1);
    const uint64_t id = request_table_add(&table, &entry, 2);
    struct pending_request copy = entry;
    request_table_remove(&table, &never_added);
    request_table_remove(&table, &copy);
    assert_int_equal(request_table_count(&table), 1);
    request_table_remove(&table, &entry);
    request_table_remove(&table, &entry);
    assert_int_equal(request_table_count(&table), 0);
    request_table_clear(&table);
    assert_int_equal(request_table_add(&table, &entry, 2), id + 1);
    request_table_clear(&table);
}

struct probe {
    struct pending_request entry;
    struct request_table *table;
    struct probe *cancels;
    bool retries;
    int *failures;
    int failed_as; /* 1 for the first failure; 0 if it has not failed */
};

static void on_failed(struct pending_request *entry)
{
    struct probe *probe = CONTAINER_OF(entry, struct probe, entry);
    probe->failed_as = ++*probe->failures;
    if (probe->cancels != NULL) {
        request_table_remove(probe->table, &probe->cancels->entry);
    }
    if (probe->retries) {
        (void)request_table_add(probe->table, entry, entry->peer);
    }
}

static void a_lost_peer_fails_its_requests_in_order_while_callbacks_change_the_table(void **state)
{
    (void)state;
    struct request_table table;
    int failures = 0;
    static const uint32_t peers[] = {2, 2, 3, 2, REQUEST_PEER_ANY};
    static const int expected[] = {1, 0, 0, 2, 0};
    struct probe probes[COUNT_OF(peers)];
    start_process(&table, 1);
    for (size_t i = 0; i < COUNT_OF(peers); i++) {
        probes[i] = (struct probe){.table = &table, .failures = &failures};
        (void)request_table_add(&table, &probes[i].entry, peers[i]);
    }
    probes[0].cancels = &probes[1];
    probes[3].retries = true;
    const uint64_t first_attempt = probes[3].entry.id;
    request_table_fail_peer(&table, 2, on_failed);
    for (size_t i = 0; i < COUNT_OF(peers); i++) {
        assert_int_equal(probes[i].failed_as, expected[i]);
    }
    assert_int_equal(request_table_count(&table), 3);
    assert_null(request_table_find(&table, 2, first_attempt));
    assert_ptr_equal(request_table_find(&table, 2, probes[3].entry.id), &probes[3].entry);
    request_table_clear(&table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_response_needs_the_id_and_the_sender_and_counts_once),
        cmocka_unit_test(any_node_may_respond_to_a_request_to_all),
        cmocka_unit_test(no_id_of_an_earlier_process_matches),
        cmocka_unit_test(a_counter_that_wraps_keeps_the_prefix_and_skips_zero),
        cmocka_unit_test(removing_an_absent_request_does_nothing),
        cmocka_unit_test(a_lost_peer_fails_its_requests_in_order_while_callbacks_change_the_table),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
