/* Tests which plain values of a service file count as passwords. */
#include "manifest/manifest_password.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void expect_passwords(const struct manifest *manifest, const char *expected)
{
    struct buf list;
    manifest_list_plain_passwords(manifest, &list);
    if (!bytes_eq_str(buf_bytes(&list), expected)) {
        fail_msg("found \"%.*s\" instead of \"%s\"", BYTES_PRINT(buf_bytes(&list)), expected);
    }
    buf_done(&list);
}

static void variables_have_passwords_by_their_name_or_within_their_value(void **state)
{
    static const char *const CASES[][3] = {
        {"DB_PASSWORD", "correct horse", "correct horse\n"},
        {"DATABASE_URL", "postgres://shop:hunter2hunter@db:5432/shop", "hunter2hunter\n"},
        {"JDBC", "jdbc:mysql://db/shop?user=shop&password=hunter2hunter&ssl=1", "hunter2hunter\n"},
        {"DB_PASSWORD", "wordpress", ""},
        {"DB_PASSWORD", "short1", ""},
        {"DB_PASSWORD", "secret:shop/password", ""},
        {"DATABASE_URL", "postgres://shop:${secret:password}@db/shop", ""},
        {"JWT_SECRET", "/run/secrets/jwt", ""},
        {"ROUTING_KEY", "orders.created", ""},
        {"PEER", "http://orders:123456789/a@b", ""},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        const struct shape_item variable = {.name = bytes_of_str(CASES[i][0]),
                                            .text = bytes_of_str(CASES[i][1])};
        expect_passwords(&(struct manifest){.env = {.at = &variable, .count = 1}}, CASES[i][2]);
    }
}

static void commands_have_passwords_in_their_options(void **state)
{
    const struct shape_item args[] = {{.name = BYTES_LITERAL("--requirepass")},
                                      {.name = BYTES_LITERAL("hunter2hunter")},
                                      {.name = BYTES_LITERAL("appendonly.aof")}};
    (void)state;
    expect_passwords(&(struct manifest){.container.args = {.at = args, .count = COUNT_OF(args)}},
                     "hunter2hunter\n");
    expect_passwords(&(struct manifest){.run = BYTES_LITERAL(
                                            "java -Ddb.password='first-2024' --token second-2024 "
                                            "--no-password --port=123456789 shop-1.0.jar")},
                     "first-2024\nsecond-2024\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(variables_have_passwords_by_their_name_or_within_their_value),
        cmocka_unit_test(commands_have_passwords_in_their_options)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
