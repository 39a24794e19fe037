/* Tests of core/coordinate: round trips become distances. */
#include "coordinate/coordinate.h"

#include "test.h"

enum {
    MACHINES = 6,
    ROUNDS = 300
};

static void distances_are_those_of_consuls_clients(void **state)
{
    (void)state;
    struct coordinate a = {.at = {0.003}, .height = 0.001, .adjustment = 0.0005};
    const struct coordinate b = {.at = {0, 0.004}, .height = 0.002};
    assert_int_equal((int64_t)(coordinate_distance_s(&a, &b) * 1e12 + 0.5), 8500000000);
    a.adjustment = -1;
    assert_int_equal((int64_t)(coordinate_distance_s(&a, &b) * 1e12 + 0.5), 8000000000);
}

/* Three places, 20 ms from one to the next, with two machines each. */
static double true_rtt_s(size_t a, size_t b)
{
    size_t apart = a / 2 > b / 2 ? a / 2 - b / 2 : b / 2 - a / 2;
    return 0.001 + 0.02 * (double)apart;
}

static void coordinates_converge_from_a_common_origin(void **state)
{
    (void)state;
    struct coordinate_estimator all[MACHINES];
    struct rnd rnd;
    rnd_init(&rnd, 1);
    for (size_t i = 0; i < MACHINES; i++) {
        all[i] = (struct coordinate_estimator){.now = COORDINATE_ORIGIN};
    }
    for (size_t i = 0; i < ROUNDS * MACHINES; i++) {
        size_t a = i % MACHINES;
        size_t b = (a + 1 + i / MACHINES % (MACHINES - 1)) % MACHINES;
        coordinate_add_rtt_sample(&all[a], &all[b].now, true_rtt_s(a, b), &rnd);
    }
    for (size_t a = 0; a < MACHINES; a++) {
        for (size_t b = 0; b < a; b++) {
            double miss_s = coordinate_distance_s(&all[a].now, &all[b].now) - true_rtt_s(a, b);
            assert_true(miss_s > -0.002 && miss_s < 0.002);
        }
    }
}

static void a_coordinate_with_nan_is_rejected(void **state)
{
    (void)state;
    uint8_t bytes[COORDINATE_BYTES] = {0};
    struct coordinate c;
    struct reader r = reader_of(bytes_of(bytes, sizeof(bytes)));
    assert_true(coordinate_read(&r, &c));
    memset(bytes + sizeof(double), 0xff, sizeof(double));
    r = reader_of(bytes_of(bytes, sizeof(bytes)));
    assert_false(coordinate_read(&r, &c));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(distances_are_those_of_consuls_clients),
        cmocka_unit_test(coordinates_converge_from_a_common_origin),
        cmocka_unit_test(a_coordinate_with_nan_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
