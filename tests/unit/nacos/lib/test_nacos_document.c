/* Tests the keys, types and hashes of Nacos's documents, and the entries of a long poll. */
#include "bytes/buf_local.h"
#include "kv/kv.h"
#include "nacos_document/nacos_document.h"

#include "test.h"

/* `expected` is the key, or a part of the error. */
static void assert_key(const char *project, const char *tenant, const char *group, enum err result,
                       const char *expected)
{
    const struct nacos_document_name name = {bytes_of_str(tenant), bytes_of_str(group),
                                             BYTES_LITERAL("a/b:c")};
    struct err_note note = {{0}};
    BUF_LOCAL(key, KV_KEY_MAX);
    assert_int_equal(nacos_document_key(bytes_of_str(project), &name, &key, &note), result);
    assert_true(result == ERR_OK ? bytes_eq_str(buf_bytes(&key), expected)
                                 : strstr(note.text, expected) != NULL);
}

static void a_key_has_the_project_and_one_spelling_of_the_namespace(void **state)
{
    (void)state;
    assert_key("", "", "G", ERR_OK, "nacos/public/G/a/b:c");
    assert_key("shop", "public", "G", ERR_OK, "shop/nacos/public/G/a/b:c");
    assert_key("shop", "my_blog/my_dev", "G", ERR_OK, "my-blog/nacos/my_dev/G/a/b:c");
    assert_key("shop", "/dev", "G", ERR_BAD_INPUT, "project");
    assert_key("", "blog/dev/G", "G", ERR_BAD_INPUT, "slash");
    assert_key("", "", "", ERR_BAD_INPUT, "group is missing");
    assert_key("", "", "\xff", ERR_BAD_INPUT, "UTF-8");
}

static void flags_name_a_type_only_if_the_extension_does_not(void **state)
{
    const struct bytes key = BYTES_LITERAL("nacos/public/G/app.YML");
    uint64_t flags = UINT64_MAX;
    (void)state;
    assert_false(nacos_document_flags(key, BYTES_LITERAL("unset"), &flags));
    assert_string_equal(nacos_document_type(key, flags), "yaml");
    assert_true(nacos_document_flags(key, BYTES_LITERAL("yaml"), &flags));
    assert_int_equal(flags, 0);
    assert_true(nacos_document_flags(key, BYTES_LITERAL("json"), &flags));
    assert_int_equal(flags, 4);
    assert_string_equal(nacos_document_type(BYTES_LITERAL("nacos/public/G.xml/app"), 0), "text");
}

/* The example is from RFC 1321, appendix A.5. */
static void the_md5_is_lower_case_hexadecimal(void **state)
{
    char md5[NACOS_MD5_TEXT];
    (void)state;
    assert_int_equal(nacos_document_md5(BYTES_LITERAL("a"), md5), ERR_OK);
    assert_string_equal(md5, "0cc175b9c0f1b6a831c399e269772661");
}

static void a_polled_entry_has_three_or_four_fields(void **state)
{
    static const char *const malformed[] = {"", "\1", "a\2g\1", "a\2g\2m", "a\2g\2m\2t\2\1"};
    struct bytes list = BYTES_LITERAL("a\2g\2\1b\2h\2m\2t\1");
    struct nacos_document_name name;
    struct bytes md5;
    (void)state;
    assert_int_equal(nacos_document_next_polled(&list, &name, &md5), ERR_OK);
    assert_true(bytes_eq_str(name.data_id, "a") && md5.len == 0 && name.tenant.len == 0);
    assert_int_equal(nacos_document_next_polled(&list, &name, &md5), ERR_OK);
    assert_true(bytes_eq_str(name.group, "h") && bytes_eq_str(md5, "m") &&
                bytes_eq_str(name.tenant, "t") && list.len == 0);
    for (size_t i = 0; i < COUNT_OF(malformed); i++) {
        list = bytes_of_str(malformed[i]);
        assert_int_equal(nacos_document_next_polled(&list, &name, &md5), ERR_BAD_INPUT);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_key_has_the_project_and_one_spelling_of_the_namespace),
        cmocka_unit_test(flags_name_a_type_only_if_the_extension_does_not),
        cmocka_unit_test(the_md5_is_lower_case_hexadecimal),
        cmocka_unit_test(a_polled_entry_has_three_or_four_fields),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
