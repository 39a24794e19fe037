/* Tests which parts of a value of `env` are references. */
#include "manifest/manifest_env.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void only_variables_of_needs_and_secrets_are_references(void **state)
{
    /* A variable is shown as <NAME>, and a secret as [secret:PATH]. */
    static const char *const CASES[][2] = {
        {"redis://${USER_DB_HOST}:${USER_DB_PORT}/0", "redis://<USER_DB_HOST>:<USER_DB_PORT>/0"},
        {"${NATS_URL}${secret:a/b}", "<NATS_URL>[secret:a/b]"},
        {"$${USER_DB_URL} $${secret:a}", "${USER_DB_URL} ${secret:a}"},
        {"$$${USER_DB_URL}", "$${USER_DB_URL}"},
        {"${server.port:${USER_DB_PORT}}", "${server.port:<USER_DB_PORT>}"},
        {"${USER_DB_HOST:localhost} $USER_DB_HOST", "${USER_DB_HOST:localhost} $USER_DB_HOST"},
        {"pa$$word$ $${HOME} ${DB_HOST} ${", "pa$$word$ $${HOME} ${DB_HOST} ${"},
    };
    const struct shape_item needs[] = {{.name = BYTES_LITERAL("user-db")},
                                       {.name = BYTES_LITERAL("queue:JOBS")}};
    const struct manifest manifest = {.needs = {.at = needs, .count = COUNT_OF(needs)}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        struct bytes rest = bytes_of_str(CASES[i][0]);
        struct buf shown;
        buf_init(&shown, 256);
        for (struct manifest_env_part part; manifest_env_next_part(&manifest, &rest, &part);) {
            const char *marks = part.kind == MANIFEST_ENV_VARIABLE ? "<>"
                                : part.kind == MANIFEST_ENV_SECRET ? "[]"
                                                                   : "\0";
            assert_int_equal(
                buf_printf(&shown, "%.1s%.*s%s", marks, BYTES_PRINT(part.text), marks + 1), ERR_OK);
        }
        if (!bytes_eq_str(buf_bytes(&shown), CASES[i][1])) {
            fail_msg("%s gives %.*s", CASES[i][0], BYTES_PRINT(buf_bytes(&shown)));
        }
        buf_done(&shown);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_variables_of_needs_and_secrets_are_references)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
