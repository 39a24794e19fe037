/* Tests the header fields of gRPC calls. */
#include "grpc/grpc_call.h"

#include "test.h"

static uint64_t timeout_of(const char *text)
{
    uint64_t us = 0;
    return grpc_timeout_read(bytes_of_str(text), &us) ? us : UINT64_MAX;
}

static void timeouts_are_read_in_every_unit(void **state)
{
    (void)state;
    assert_int_equal(timeout_of("1001n"), 2);
    assert_int_equal(timeout_of("7u"), 7);
    assert_int_equal(timeout_of("250m"), 250000);
    assert_int_equal(timeout_of("2S"), 2000000);
    assert_int_equal(timeout_of("1M"), 60000000);
    assert_int_equal(timeout_of("99999999H"), UINT64_C(99999999) * 3600000000);
    static const char *const malformed[] = {"", "S", "5", "5s", "-5S", "1.5S", "123456789S"};
    for (size_t i = 0; i < COUNT_OF(malformed); i++) {
        assert_int_equal(timeout_of(malformed[i]), UINT64_MAX);
    }
}

static void a_written_timeout_has_eight_digits_and_is_rounded_up(void **state)
{
    (void)state;
    char text[GRPC_TIMEOUT_MAX];
    assert_true(bytes_eq_str(grpc_timeout_write(99999999, text), "99999999u"));
    assert_true(bytes_eq_str(grpc_timeout_write(100000001, text), "100001m"));
    assert_true(bytes_eq_str(grpc_timeout_write(UINT64_MAX, text), "99999999H"));
}

static void grpc_web_is_not_grpc(void **state)
{
    (void)state;
    assert_true(grpc_is_content_type(BYTES_LITERAL("application/grpc")));
    assert_true(grpc_is_content_type(BYTES_LITERAL("application/grpc+proto")));
    assert_false(grpc_is_content_type(BYTES_LITERAL("application/grpc-web")));
}

static void an_unknown_status_is_a_server_error(void **state)
{
    (void)state;
    assert_int_equal(grpc_status_to_http(grpc_status_read(BYTES_LITERAL("16"))), 401);
    assert_int_equal(grpc_status_to_http(grpc_status_read(BYTES_LITERAL("17"))), 500);
    assert_int_equal(grpc_status_to_http(grpc_status_read(BYTES_LITERAL(""))), 500);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(timeouts_are_read_in_every_unit),
        cmocka_unit_test(a_written_timeout_has_eight_digits_and_is_rounded_up),
        cmocka_unit_test(grpc_web_is_not_grpc),
        cmocka_unit_test(an_unknown_status_is_a_server_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
