/* Tests of the records of which services discovery clients have listed. */
#include "discovery/discovery_list_reads.h"

#include "mem/mem.h"
#include "test.h"

#define T0   CLK_S(1000)
#define SHOP BYTES_LITERAL("shop")

static clk_ns expiry_of(struct list_reads *reads, struct bytes service, clk_ns unlisted_at)
{
    struct list_cache_expiry expiry = {0};
    list_reads_raise_expiry(reads, list_reads_key(service), unlisted_at, &expiry);
    return expiry.at;
}

static void a_list_is_used_for_one_cache_period(void **state)
{
    (void)state;
    struct list_reads *reads = list_reads_new();
    list_reads_record(reads, LIST_EUREKA, BYTES_LITERAL("SHOP"), 0, T0);
    assert_int_equal(expiry_of(reads, SHOP, T0 + CLK_S(10)), T0 + CLK_S(70));
    assert_int_equal(expiry_of(reads, BYTES_LITERAL("cart"), T0), 0);
    list_reads_record(reads, LIST_EUREKA, BYTES_LITERAL(""), 0, T0 + CLK_S(60));
    assert_int_equal(expiry_of(reads, SHOP, T0 + CLK_S(10)), T0 + CLK_S(80));
    assert_int_equal(expiry_of(reads, BYTES_LITERAL("cart"), T0), T0 + CLK_S(70));
    list_reads_free(reads);
}

static void a_ttl_extends_the_period_and_a_watcher_gets_time_to_react(void **state)
{
    (void)state;
    struct list_reads *reads = list_reads_new();
    list_reads_record(reads, LIST_DNS, SHOP, CLK_S(60), T0);
    assert_int_equal(expiry_of(reads, SHOP, T0), T0 + CLK_S(95));
    list_reads_record(reads, LIST_ZOOKEEPER, SHOP, 0, T0);
    assert_int_equal(expiry_of(reads, SHOP, 2 * T0), 2 * T0 + CLK_S(10));
    list_reads_free(reads);
}

/* Sends at the time T0 + 5 s of `from`, which is the time 9 * T0 of `to`. */
static size_t send_records(struct list_reads *from, bool all, struct list_reads *to)
{
    struct buf message;
    buf_init(&message, 1024);
    struct writer w = writer_of(&message);
    list_reads_encode(from, all, T0 + CLK_S(5), &w);
    struct reader r = reader_of(buf_bytes(&message));
    list_reads_merge(to, &r, 9 * T0);
    const size_t len = message.len;
    buf_done(&message);
    return len;
}

static void records_reach_a_node_with_another_clock(void **state)
{
    (void)state;
    struct list_reads *from = list_reads_new();
    struct list_reads *to = list_reads_new();
    list_reads_record(from, LIST_CONSUL, SHOP, 0, T0);
    assert_int_not_equal(send_records(from, false, to), 0);
    assert_int_equal(expiry_of(to, SHOP, 9 * T0), 9 * T0 + CLK_S(35));
    assert_int_equal(send_records(from, false, to), 0);
    assert_int_not_equal(send_records(from, true, to), 0);
    list_reads_free(from);
    list_reads_free(to);
}

static void nacos_reads_keep_the_record_format_of_released_versions(void **state)
{
    (void)state;
    struct list_reads *from = list_reads_new();
    struct list_reads *to = list_reads_new();
    struct list_cache_expiry expiry = {0};
    list_reads_record(from, LIST_NACOS, SHOP, 0, T0);
    /* The key, one slot with two varints of 3 bytes, and three empty slots. */
    assert_int_equal(send_records(from, false, to), 8 + 6 + 3 * 2);
    list_reads_raise_expiry(to, list_reads_key(SHOP), 9 * T0, &expiry);
    assert_true(expiry.at == 9 * T0 + CLK_S(35) && expiry.protocol == LIST_NACOS);
    list_reads_free(from);
    list_reads_free(to);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_list_is_used_for_one_cache_period),
        cmocka_unit_test(a_ttl_extends_the_period_and_a_watcher_gets_time_to_react),
        cmocka_unit_test(records_reach_a_node_with_another_clock),
        cmocka_unit_test(nacos_reads_keep_the_record_format_of_released_versions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
