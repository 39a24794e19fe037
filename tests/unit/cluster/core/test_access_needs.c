/* Tests of the permissions that follow from a deployed service's `needs`. */
#include "access/access_needs.h"

#include "test.h"

#define NEEDS                                                                                      \
    BYTES_LITERAL("users\nregister:front\nqueue:NEXT\nsubject:a.*.c\nsubject:e.>\nkey:r/:ro\n"     \
                  "key:w/\nznode:/locks\n")

static bool allows(enum access_resource resource, enum access_level level, const char *name)
{
    const struct access_rule wanted = {resource, level, false, bytes_of_str(name)};
    return access_needs_allow(BYTES_LITERAL("shop"), NEEDS, &wanted);
}

static bool reads_all(enum access_resource resource, const char *prefix)
{
    const struct access_rule wanted = {resource, ACCESS_READ, true, bytes_of_str(prefix)};
    return access_needs_allow(BYTES_LITERAL("shop"), NEEDS, &wanted);
}

static void a_service_discovers_itself_and_its_needs(void **state)
{
    (void)state;
    assert_true(allows(ACCESS_SERVICE, ACCESS_READ, "SHOP"));
    assert_false(allows(ACCESS_SERVICE, ACCESS_WRITE, "shop"));
    assert_true(allows(ACCESS_SERVICE, ACCESS_WRITE, "front"));
    assert_true(allows(ACCESS_SERVICE, ACCESS_READ, "users"));
    assert_false(allows(ACCESS_SERVICE, ACCESS_WRITE, "users"));
    assert_false(allows(ACCESS_SERVICE, ACCESS_READ, "billing"));
    assert_false(reads_all(ACCESS_SERVICE, "shop"));
    assert_false(allows(ACCESS_NODE, ACCESS_WRITE, "n1"));
    assert_false(allows(ACCESS_LOGS, ACCESS_READ, ""));
    assert_false(allows(ACCESS_FLEET, ACCESS_READ, ""));
}

static void keys_and_znodes_end_at_their_boundaries(void **state)
{
    (void)state;
    assert_true(reads_all(ACCESS_KEY, "config/shop,dev/") && reads_all(ACCESS_KEY, "r/"));
    assert_false(reads_all(ACCESS_KEY, "config/shop") || reads_all(ACCESS_KEY, "r"));
    assert_false(allows(ACCESS_KEY, ACCESS_READ, "config/shop-admin/password"));
    assert_false(allows(ACCESS_KEY, ACCESS_WRITE, "r/a"));
    assert_true(allows(ACCESS_KEY, ACCESS_WRITE, "w/a"));
    assert_true(allows(ACCESS_ZNODE, ACCESS_WRITE, "/locks/a") &&
                reads_all(ACCESS_ZNODE, "/locks"));
    assert_false(allows(ACCESS_ZNODE, ACCESS_READ, "/locksmith"));
    assert_true(reads_all(ACCESS_ZNODE, "/config/shop"));
    assert_false(allows(ACCESS_ZNODE, ACCESS_WRITE, "/config/shop/a"));
}

static bool nacos_allows(const char *project, enum access_level level, const char *key)
{
    const struct access_rule wanted = {ACCESS_KEY, level, false, bytes_of_str(key)};
    assert_false(access_needs_allow_nacos(bytes_of_str(project), NEEDS, &wanted));
    return access_needs_allow_nacos(bytes_of_str(project), BYTES_LITERAL("a\nregistry:nacos\n"),
                                    &wanted);
}

static void a_nacos_client_reads_its_documents_and_writes_only_those_of_dubbo(void **state)
{
    (void)state;
    assert_true(nacos_allows("", ACCESS_READ, "nacos/dev/G/app.yml"));
    assert_false(nacos_allows("", ACCESS_READ, "my-shop/nacos/dev/G/app.yml"));
    assert_true(nacos_allows("my_shop", ACCESS_READ, "my-shop/nacos/dev/G/app.yml"));
    assert_false(nacos_allows("my_shop", ACCESS_READ, "nacos/dev/G/app.yml"));
    assert_true(nacos_allows("", ACCESS_WRITE, "nacos/public/mapping/a.Tax"));
    assert_true(nacos_allows("", ACCESS_WRITE, "nacos/public/dubbo/a.Tax:::provider:tax"));
    assert_false(nacos_allows("", ACCESS_WRITE, "nacos/public/dubbo/dubbo.properties"));
    assert_false(nacos_allows("", ACCESS_WRITE, "nacos/mapping/G/provider"));
}

static void a_stream_is_found_at_its_place_in_a_subject(void **state)
{
    (void)state;
    assert_true(allows(ACCESS_SUBJECT, ACCESS_WRITE, "$JS.API.CONSUMER.MSG.NEXT.NEXT.c"));
    assert_true(allows(ACCESS_SUBJECT, ACCESS_WRITE, "$JS.API.STREAM.INFO.NEXT-dead"));
    assert_false(allows(ACCESS_SUBJECT, ACCESS_WRITE, "$JS.API.CONSUMER.MSG.NEXT.OTHER.c"));
    assert_false(allows(ACCESS_SUBJECT, ACCESS_READ, "$JS.API.CONSUMER.*.NEXT.>"));
    assert_false(allows(ACCESS_SUBJECT, ACCESS_READ, "$JS.API.STREAM.NAMES"));
}

static void a_subject_covers_only_narrower_filters(void **state)
{
    (void)state;
    assert_true(allows(ACCESS_SUBJECT, ACCESS_READ, "a.*.c") && reads_all(ACCESS_SUBJECT, "e."));
    assert_true(reads_all(ACCESS_SUBJECT, "_INBOX.x."));
    assert_false(allows(ACCESS_SUBJECT, ACCESS_READ, "a.>") || reads_all(ACCESS_SUBJECT, "a.b.c"));
    assert_false(allows(ACCESS_SUBJECT, ACCESS_READ, "a.b.c.d") || reads_all(ACCESS_SUBJECT, "e"));
    assert_false(allows(ACCESS_SUBJECT, ACCESS_READ, "e") || reads_all(ACCESS_SUBJECT, "_INBOX."));
}

/* Tests the limit ACCESS_NEED_MAX. */
static void the_suggested_entry_is_valid_and_grants_the_permission(void **state)
{
    (void)state;
    char entry[ACCESS_NEED_MAX + 1];
    char key[ACCESS_NEED_MAX];
    memset(key, 'k', sizeof(key));
    struct access_rule wanted[] = {
        {ACCESS_KEY, ACCESS_WRITE, false, bytes_of(key, ACCESS_NEED_MAX - strlen("key:"))},
        {ACCESS_ZNODE, ACCESS_READ, true, BYTES_LITERAL("/a")},
        {ACCESS_SERVICE, ACCESS_WRITE, false, BYTES_LITERAL("billing")},
        {ACCESS_SUBJECT, ACCESS_READ, true, BYTES_LITERAL("a.")}};
    for (size_t i = 0; i < COUNT_OF(wanted); i++) {
        assert_true(access_need_for_permission(&wanted[i], entry));
        const struct access_need need = access_need_parse(bytes_of_str(entry));
        assert_null(access_need_validate(&need));
        assert_true(access_needs_allow(BYTES_LITERAL("shop"), bytes_of_str(entry), &wanted[i]));
    }
    wanted[0].name.len++;
    assert_false(access_need_for_permission(&wanted[0], entry));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_service_discovers_itself_and_its_needs),
        cmocka_unit_test(keys_and_znodes_end_at_their_boundaries),
        cmocka_unit_test(a_nacos_client_reads_its_documents_and_writes_only_those_of_dubbo),
        cmocka_unit_test(a_stream_is_found_at_its_place_in_a_subject),
        cmocka_unit_test(a_subject_covers_only_narrower_filters),
        cmocka_unit_test(the_suggested_entry_is_valid_and_grants_the_permission),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
