/* Tests of core/route: what hosts and paths may be, and new paths. */
#include "route/route.h"

#include "policy/policy.h"
#include "test.h"
#include "json/json_out.h"

static struct bytes str(const char *text)
{
    return bytes_of_str(text);
}

static bool match_ok(const char *text)
{
    const struct shape_field *field = &ROUTE_SHAPE.fields[0];
    assert_string_equal(field->name, "match");
    return field->fault(str(text)) == NULL;
}

static void places_are_a_host_and_a_path(void **state)
{
    (void)state;
    static const char *const good[] = {
        "/*",      "/",         "/a",       "/a/",  "a/*",    "a.b-c/d", "*.a.b/*",    "10.0.0.1/",
        "a/b/c/*", "_x.y/%20~", "a/.b/..c", "/*/a", "/a/*/*", "/*.js",   "a/*/b/*.js", "/*/"};
    static const char *const bad[] = {
        "",     "a",     "*/*", "a:80/", "A/",    "a./*",  ".a/*",  "a..b/", "*a/",   "*./",
        "*.*/", "a.*/",  "//",  "a//b",  "/a//*", "/./a",  "/a/..", "/a?b",  "/a#b",  "/a b",
        "/a*",  "/*a/b", "/**", "/*.*",  "/*/a*", "/*//a", "/*/..", "/*a b", "/\x7f", "/a//"};
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        assert_true(match_ok(good[i]));
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        if (match_ok(bad[i])) {
            fail_msg("%s", bad[i]);
        }
    }
    char text[ROUTE_PATH_MAX + 3];
    memset(text, 'a', sizeof(text));
    text[0] = '/';
    text[ROUTE_PATH_MAX + 1] = '\0';
    assert_false(match_ok(text));
    text[ROUTE_PATH_MAX] = '\0';
    assert_true(match_ok(text));
}

/* Kubernetes Gateway API v1, HTTPPathModifier.replacePrefixMatch: its table. */
static void a_prefix_is_replaced_at_element_borders(void **state)
{
    (void)state;
    static const char *const rows[][4] = {
        {"/foo/*", "/foo/bar", "/xyz", "/xyz/bar"},
        {"/foo/*", "/foo/bar", "/xyz/", "/xyz/bar"},
        {"/foo/*", "/foo", "/xyz", "/xyz"},
        {"/foo/*", "/foo/", "/xyz", "/xyz/"},
        {"/foo/*", "/foo/bar", "/", "/bar"},
        {"/foo/*", "/foo/", "/", "/"},
        {"/foo/*", "/foo", "/", "/"},
        {"/*", "/a", "/b", "/b/a"},
        {"/a/b", "/a/b", "/c", "/c"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char text[64];
        struct route_place place = route_place_of(str(rows[i][0]));
        struct route_path change = {.prefix = str(rows[i][2])};
        struct route_target target = route_new_path(&change, &place, str(rows[i][1]));
        memcpy(text, target.head.data, target.head.len);
        assert_int_equal(bytes_to_cstr(target.rest, text + target.head.len, 32), ERR_OK);
        assert_string_equal(text, rows[i][3]);
    }
}

static void a_path_is_stripped_or_replaced(void **state)
{
    (void)state;
    struct route_place place = route_place_of(str("/api/v1/*"));
    struct route_path strip = {.strip = str("/api/")};
    struct route_target target = route_new_path(&strip, &place, str("/api/v1/x"));
    assert_int_equal(target.head.len, 0);
    assert_true(bytes_eq_str(target.rest, "/v1/x"));
    struct route_path full = {.full = str("/new")};
    target = route_new_path(&full, &place, str("/api/v1/x"));
    assert_true(bytes_eq_str(target.head, "/new") && target.rest.len == 0);
    target = route_new_path(&(struct route_path){.full = {NULL, 0}}, &place, str("/api/v1/x"));
    assert_true(bytes_eq_str(target.head, "/api/v1/x") && target.rest.len == 0);
}

/* Another version may know more of them. */
static void an_unknown_choice_is_shown_by_its_number(void **state)
{
    (void)state;
    static const uint8_t row[] = {6, 4, 0, 5, 1, 0, 9}; /* redirect: {scheme: the ninth} */
    struct json_out out;
    struct buf text;
    buf_init(&text, 256);
    json_out_init(&out, &text, false);
    json_out_object(&out);
    shape_show(&ROUTE_SHAPE, bytes_of(row, sizeof(row)), &out);
    json_out_object_end(&out);
    assert_true(bytes_eq_str(buf_bytes(&text), "{\"redirect\":{\"scheme\":9}}"));
    buf_done(&text);
}

static void an_answer_s_path_is_what_clients_call_it(void **state)
{
    (void)state;

    static const struct {
        const char *match;
        struct route_path change;
        const char *rows[4][2]; /* what the service says, what clients call it */
        const char *taken;
    } cases[] = {

#define TEXT(text) {(const uint8_t *)(text), sizeof(text) - 1}
        {"/old/*",
         {.strip = TEXT("/old")},
         {{"/docs/", "/old/docs/"}, {"/", "/old/"}, {"/old", "/old"}, {"/old/a", "/old/a"}},
         "/old"},
        {"/a/b/*", {.strip = TEXT("/a/")}, {{"/b/x", "/a/b/x"}, {"/a/b/x", "/a/b/x"}}, "/a"},
        {"/old/*", {.prefix = TEXT("/")}, {{"/x", "/old/x"}, {"/older", "/old/older"}}, "/old"},
        {"/shop/*",
         {.prefix = TEXT("/app")},
         {{"/app/x", "/shop/x"}, {"/app", "/shop"}, {"/apps", "/apps"}, {"/shop/x", "/shop/x"}},
         ""},
        {"/*", {.prefix = TEXT("/app")}, {{"/app/x", "/x"}, {"/app", "/"}, {"/x", "/x"}}, ""},
        {"/a/b/*", {.prefix = TEXT("/a")}, {{"/a/x", "/a/b/x"}, {"/a/b/x", "/a/b/x"}}, ""},
        {"/*", {.full = TEXT("/one")}, {{"/one", "/one"}, {"/x", "/x"}}, ""},
        {"/a/*", {.full = {NULL, 0}}, {{"/a/x", "/a/x"}, {"/x", "/x"}}, ""},
#undef TEXT
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct route_place place = route_place_of(str(cases[i].match));
        assert_true(bytes_eq_str(route_taken_prefix(&cases[i].change, &place), cases[i].taken));
        for (size_t k = 0; k < 4 && cases[i].rows[k][0] != NULL; k++) {
            const char *const *row = cases[i].rows[k];
            struct route_target target = route_old_path(&cases[i].change, &place, str(row[0]));
            size_t len = target.head.len;
            if (len + target.rest.len != strlen(row[1]) ||
                memcmp(target.head.data, row[1], len) != 0 ||
                (target.rest.len > 0 &&
                 memcmp(target.rest.data, row[1] + len, target.rest.len) != 0)) {
                fail_msg("%s, %s: not %s", cases[i].match, row[0], row[1]);
            }
        }
    }
}

static void check_ascending(const struct shape *shape)
{
    for (size_t i = 0; i < shape->count; i++) {
        const struct shape_field *field = &shape->fields[i];
        if (i > 0 && field->number <= field[-1].number) {
            fail_msg("an object with both %s and %s cannot be read", field[-1].name, field->name);
        }
        if (field->part != NULL) {
            check_ascending(field->part);
        }
    }
}

static void the_fields_of_routes_and_policies_are_in_stored_order(void **state)
{
    (void)state;
    check_ascending(&ROUTE_SHAPE);
    check_ascending(&POLICY_SHAPE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(places_are_a_host_and_a_path),
        cmocka_unit_test(a_prefix_is_replaced_at_element_borders),
        cmocka_unit_test(a_path_is_stripped_or_replaced),
        cmocka_unit_test(an_answer_s_path_is_what_clients_call_it),
        cmocka_unit_test(an_unknown_choice_is_shown_by_its_number),
        cmocka_unit_test(the_fields_of_routes_and_policies_are_in_stored_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
