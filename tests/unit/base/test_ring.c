/* Tests of base/ring, also with two threads (run under ThreadSanitizer in the tsan profile). */
#include "ring/ring.h"

#include "test.h"

#include <pthread.h>
#include <sched.h>

enum {
    RECORDS = 200000
};

/* A record of a length that follows from its number, full of it. */
static size_t length_of(uint32_t number)
{
    return number * 7 % 41;
}

static bool put_record(struct spsc_byte_ring *ring, uint32_t number)
{
    uint8_t *at = ring_reserve(ring, length_of(number));
    if (at != NULL) {
        assert_int_equal((uintptr_t)at % 8, 0);
        memset(at, (int)(number & 0xff), length_of(number));
    }
    return at != NULL;
}

static void check_record(struct bytes record, uint32_t number)
{
    assert_int_equal(record.len, length_of(number));
    for (size_t i = 0; i < record.len; i++) {
        assert_int_equal(record.data[i], number & 0xff);
    }
}

static void records_come_out_whole_and_in_order(void **state)
{
    (void)state;
    struct spsc_byte_ring ring;
    struct bytes record;
    ring_init(&ring, 256);
    uint32_t put_count = 0;
    for (uint32_t taken = 0; taken < 1000;) {
        while (put_record(&ring, put_count)) {
            put_count++;
        }
        assert_true(ring_publish(&ring));
        while (ring_next(&ring, &record)) {
            check_record(record, taken++);
        }
        assert_int_equal(taken, put_count);
        assert_true(ring_release_consumed_records(&ring)); /* the last put was refused */
    }
    ring_free_buffer(&ring);
}

static void unpublished_records_are_invisible(void **state)
{
    (void)state;
    struct spsc_byte_ring ring;
    struct bytes record;
    ring_init(&ring, 64);
    assert_false(ring_publish(&ring));
    assert_true(put_record(&ring, 1));
    assert_false(ring_next(&ring, &record));
    assert_true(ring_publish(&ring));
    assert_false(ring_publish(&ring));
    assert_true(ring_next(&ring, &record));
    assert_false(ring_next(&ring, &record));
    assert_false(ring_release_consumed_records(&ring)); /* nobody was refused */
    ring_free_buffer(&ring);
}

static void the_longest_record_fits_wherever_the_end_is(void **state)
{
    (void)state;
    struct spsc_byte_ring ring;
    struct bytes record;
    ring_init(&ring, 128);
    for (int round = 0; round < 100; round++) {
        size_t len = round % 2 == 0 ? ring_max_record_size(&ring) : (size_t)round % 24;
        assert_non_null(ring_reserve(&ring, len));
        assert_true(ring_publish(&ring));
        assert_true(ring_next(&ring, &record));
        assert_int_equal(record.len, len);
        (void)ring_release_consumed_records(&ring);
    }
    ring_free_buffer(&ring);
}

static void space_is_reused_only_after_release(void **state)
{
    (void)state;
    struct spsc_byte_ring ring;
    struct bytes record;
    ring_init(&ring, 64);
    assert_non_null(ring_reserve(&ring, 24));
    assert_non_null(ring_reserve(&ring, 24));
    assert_null(ring_reserve(&ring, 0));
    assert_true(ring_publish(&ring));
    assert_true(ring_next(&ring, &record));
    assert_null(ring_reserve(&ring, 0));
    assert_true(ring_release_consumed_records(&ring));
    assert_false(ring_release_consumed_records(&ring));
    assert_non_null(ring_reserve(&ring, 24));
    assert_null(ring_reserve(&ring, 0));
    ring_free_buffer(&ring);
}

static void *produce(void *argument)
{
    struct spsc_byte_ring *ring = argument;
    for (uint32_t i = 0; i < RECORDS; i++) {
        while (!put_record(ring, i)) {
            (void)ring_publish(ring);
            sched_yield();
        }
        if (i % 5 == 0) {
            (void)ring_publish(ring);
        }
    }
    (void)ring_publish(ring);
    return NULL;
}

static void two_threads_hand_over_every_record_once_and_in_order(void **state)
{
    (void)state;
    static struct spsc_byte_ring ring;
    ring_init(&ring, 1024);
    pthread_t producer;
    assert_int_equal(pthread_create(&producer, NULL, produce, &ring), 0);
    for (uint32_t i = 0; i < RECORDS;) {
        struct bytes record;
        while (ring_next(&ring, &record)) {
            check_record(record, i++);
        }
        (void)ring_release_consumed_records(&ring);
        sched_yield();
    }
    assert_int_equal(pthread_join(producer, NULL), 0);
    ring_free_buffer(&ring);
}

/* Sleeps when it was refused, until the other one says that there is room. */
struct sleeper {
    struct spsc_byte_ring ring;
    _Atomic bool notified;
};

static void *produce_when_notified(void *argument)
{
    struct sleeper *sleeper = argument;
    for (uint32_t i = 0; i < RECORDS; i++) {
        while (!put_record(&sleeper->ring, i)) {
            (void)ring_publish(&sleeper->ring);
            while (!atomic_exchange(&sleeper->notified, false)) {
                sched_yield();
            }
        }
    }
    (void)ring_publish(&sleeper->ring);
    return NULL;
}

static void a_blocked_producer_is_always_notified(void **state)
{
    (void)state;
    static struct sleeper sleeper;
    ring_init(&sleeper.ring, 256);
    pthread_t producer;
    assert_int_equal(pthread_create(&producer, NULL, produce_when_notified, &sleeper), 0);
    for (uint32_t i = 0; i < RECORDS;) {
        struct bytes record;
        if (ring_next(&sleeper.ring, &record)) {
            check_record(record, i++);
            if (ring_release_consumed_records(&sleeper.ring)) {
                atomic_store(&sleeper.notified, true);
            }
        } else {
            sched_yield();
        }
    }
    assert_int_equal(pthread_join(producer, NULL), 0);
    ring_free_buffer(&sleeper.ring);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_come_out_whole_and_in_order),
        cmocka_unit_test(unpublished_records_are_invisible),
        cmocka_unit_test(the_longest_record_fits_wherever_the_end_is),
        cmocka_unit_test(space_is_reused_only_after_release),
        cmocka_unit_test(two_threads_hand_over_every_record_once_and_in_order),
        cmocka_unit_test(a_blocked_producer_is_always_notified),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
