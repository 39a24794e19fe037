/* Tests the recognition of key files. */
#include "key_file/key_file.h"

#include "test.h"

static void the_keys_of_common_applications_match(void **state)
{
    (void)state;
    static const char *const PATHS[] = {"key",
                                        "rsa_key.pem",
                                        "config/master.key",
                                        "SECRET_KEY",
                                        "tmp/local_secret.txt",
                                        ".env",
                                        "jwt/private.pem",
                                        "ssh/ssh_host_ed25519_key.pub"};
    for (size_t i = 0; i < COUNT_OF(PATHS); i++) {
        assert_true(key_file_matches(bytes_of_str(PATHS[i]), 32));
    }
}

static void files_that_may_hold_loaded_data_do_not_match(void **state)
{
    (void)state;
    static const char *const PATHS[] = {"rows",        "keys.json", "keyspace",      "monkey",
                                        "key/rows",    "key.db",    "secret.db-wal", "api_key.ibd",
                                        "api_key.MYD", "key.cmrk2"};
    for (size_t i = 0; i < COUNT_OF(PATHS); i++) {
        assert_false(key_file_matches(bytes_of_str(PATHS[i]), 32));
    }
    assert_true(key_file_matches(BYTES_LITERAL("key"), KEY_FILE_BYTES_MAX));
    assert_false(key_file_matches(BYTES_LITERAL("key"), KEY_FILE_BYTES_MAX + 1));
    assert_false(key_file_matches(BYTES_LITERAL("key"), 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_keys_of_common_applications_match),
        cmocka_unit_test(files_that_may_hold_loaded_data_do_not_match),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
