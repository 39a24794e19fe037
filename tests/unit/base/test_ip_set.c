/* Tests sets of IP networks against a linear search. */
#include "map/ip_set.h"
#include "map/map.h"
#include "test.h"

static void a_set_has_exactly_the_addresses_of_its_networks(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < 200; round++) {
        struct ip_range ranges[32];
        bool expected[256] = {false};
        const size_t count = round % (COUNT_OF(ranges) + 1);
        for (size_t i = 0; i < count; i++) {
            const uint64_t random = hash_u64(round * COUNT_OF(ranges) + i);
            const uint8_t address[4] = {192, 0, 2, (uint8_t)random};
            const size_t host_bits = (random >> 8) % 6;
            ranges[i] = ip_range_of(bytes_of(address, 4), 32 - host_bits);
            for (size_t last = 0; last < 256; last++) {
                expected[last] |= last >> host_bits == (size_t)address[3] >> host_bits;
            }
        }
        const struct ip_set set = ip_set_of(ranges, count);
        for (size_t last = 0; last < 256; last++) {
            const uint8_t address[4] = {192, 0, 2, (uint8_t)last};
            assert_int_equal(ip_set_has(&set, bytes_of(address, 4)), expected[last]);
        }
    }
}

static void families_are_separate_except_for_mapped_addresses(void **state)
{
    const uint8_t plain[4] = {10, 1, 2, 3};
    const uint8_t mapped[16] = {[10] = 0xff, 0xff, 10, 1, 2, 3};
    const uint8_t other[16] = {10, 1, 2, 3};
    (void)state;
    struct ip_range range = ip_range_of(bytes_of(mapped, 16), 104);
    const struct ip_set set = ip_set_of(&range, 1);
    assert_true(ip_set_has(&set, bytes_of(plain, 4)) && ip_set_has(&set, bytes_of(mapped, 16)));
    assert_false(ip_set_has(&set, bytes_of(other, 16)));
    range = ip_range_of(bytes_of(other, 16), 0);
    assert_true(ip_set_has(&set, bytes_of(other, 16)));
    assert_false(ip_set_has(&set, bytes_of(plain, 4)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_set_has_exactly_the_addresses_of_its_networks),
        cmocka_unit_test(families_are_separate_except_for_mapped_addresses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
