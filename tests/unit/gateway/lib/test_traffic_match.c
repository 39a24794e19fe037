/* Tests of the matcher of core/traffic, on routes as files say them. */
#include "rnd/rnd.h"
#include "test.h"
#include "traffic_text.h"

#include <stdio.h>
#include <stdlib.h>

static struct bytes str(const char *text)
{
    return bytes_of_str(text);
}

/* "x-a: 1" and "x-b: 2", or only one of them. */
struct headers {
    bool a;
    bool b;
};

static bool find_header(const void *context, struct bytes name, struct bytes *ret_value)
{
    const struct headers *headers = context;
    bool a = bytes_eq_nocase(name, str("X-A")) && headers->a;
    bool b = bytes_eq_nocase(name, str("X-B")) && headers->b;
    *ret_value = a ? str("1") : str("2");
    return a || b;
}

/* "METHOD host/path?query", as the id of the route that gets it; "-": none. */
static const char *match_with(const struct traffic_table *table, const char *request,
                              const struct headers *headers)
{
    static char id[ROUTE_ID_MAX + 1];
    struct bytes rest = str(request);
    size_t blank = bytes_find(rest, ' ');
    struct traffic_ask ask = {.method = route_method(bytes_of(rest.data, blank)),
                              .header = find_header,
                              .context = headers};
    rest = bytes_from(rest, blank + 1);
    size_t slash = bytes_find(rest, '/');
    ask.host = bytes_of(rest.data, slash);
    rest = bytes_from(rest, slash);
    size_t mark = bytes_find(rest, '?');
    ask.path = bytes_of(rest.data, mark);
    ask.query = bytes_from(rest, mark < rest.len ? mark + 1 : mark);
    struct traffic_match match;
    if (!traffic_table_match(table, &ask, &match)) {
        return "-";
    }
    assert_int_equal(bytes_to_cstr(match.rule->route.id, id, sizeof(id)), ERR_OK);
    return id;
}

static const char *match(const struct traffic_table *table, const char *request)
{
    return match_with(table, request, &(const struct headers){false, false});
}

static void hosts_and_paths_go_from_exact_to_general(void **state)
{
    (void)state;
    struct traffic_table *table =
        traffic_text_table("routes:\n"
                           "- {id: all, match: /*, to: s}\n"
                           "- {id: all-x, match: /x/y/z, to: s}\n"
                           "- {id: wild, match: '*.example/*', to: s}\n"
                           "- {id: wilder, match: '*.b.example/a/*', to: s}\n"
                           "- {id: exact, match: a.b.example/a/b/*, to: s}\n"
                           "- {id: one, match: a.b.example/a/b/c, to: s}\n"
                           "- {id: root, match: root/, to: s}\n");
    assert_string_equal(match(table, "GET h/"), "all");
    assert_string_equal(match(table, "GET h/x/y/z"), "all-x");
    assert_string_equal(match(table, "GET h/x/y/z/"), "all");
    assert_string_equal(match(table, "GET example/"), "all");
    assert_string_equal(match(table, "GET EXAMPLE./"), "all");
    assert_string_equal(match(table, "GET x.Example./q"), "wild");
    assert_string_equal(match(table, "GET x.y.example/q"), "wild");
    assert_string_equal(match(table, "GET x.b.example/a"), "wilder");
    assert_string_equal(match(table, "GET x.b.example/ab"), "wild");
    assert_string_equal(match(table, "GET a.b.example/a/b"), "exact");
    assert_string_equal(match(table, "GET a.b.example/a/b/"), "exact");
    assert_string_equal(match(table, "GET a.b.example/a/b/c"), "one");
    assert_string_equal(match(table, "GET a.b.example/a/b/c/d"), "exact");
    assert_string_equal(match(table, "GET a.b.example/a/bb"), "wilder");
    assert_string_equal(match(table, "GET a.b.example/z"), "wild");
    assert_string_equal(match(table, "GET root/"), "root");
    assert_string_equal(match(table, "GET root/a"), "all");
    traffic_table_free(table);
    table = traffic_text_table("routes: [{match: only/a/*, to: s}]");
    assert_string_equal(match(table, "GET only/"), "-");
    assert_string_equal(match(table, "GET other/a"), "-");
    traffic_table_free(table);
}

static void conditions_decide_among_equal_places(void **state)
{
    (void)state;
    struct traffic_table *table =
        traffic_text_table("routes:\n"
                           "- {id: plain, match: /*, to: s}\n"
                           "- {id: post, match: /*, methods: [POST, PUT], to: s}\n"
                           "- {id: a, match: /*, headers: {X-A: '1'}, to: s}\n"
                           "- {id: ab, match: /*, headers: {x-a: '*', x-b: '2'}, to: s}\n"
                           "- {id: q, match: /*, query: {'a b': 'c&d'}, to: s}\n"
                           "- {id: qq, match: /*, query: {'a b': '*', 'z': ''}, to: s}\n"
                           "- {id: longer, match: /l/*, to: s}\n");
    const struct headers a = {.a = true};
    const struct headers both = {.a = true, .b = true};
    assert_string_equal(match(table, "GET h/"), "plain");
    assert_string_equal(match(table, "POST h/"), "post");
    assert_string_equal(match(table, "BREW h/"), "plain");
    assert_string_equal(match_with(table, "GET h/", &a), "a");
    assert_string_equal(match_with(table, "GET h/", &both), "ab");
    assert_string_equal(match_with(table, "PUT h/", &both), "post");
    assert_string_equal(match_with(table, "GET h/l", &both), "longer");
    assert_string_equal(match(table, "GET h/?x=1&a+b=c%26d"), "q");
    assert_string_equal(match(table, "GET h/?a%20b=c%26"), "plain");
    assert_string_equal(match(table, "GET h/?z&a%20b"), "qq");
    assert_string_equal(match(table, "GET h/?a%2"), "plain");
    traffic_table_free(table);
}

static void the_first_segment_that_differs_decides_among_patterns(void **state)
{
    (void)state;
    struct traffic_table *table =
        traffic_text_table("routes:\n"
                           "- {id: all, match: /*, to: s}\n"
                           "- {id: js, match: /*.js, to: s}\n"
                           "- {id: min, match: /*.min.js, to: s}\n"
                           "- {id: admin, match: /admin/*, to: s}\n"
                           "- {id: admin-css, match: /admin/*.css, to: s}\n"
                           "- {id: below, match: /u/*/orders/*, to: s}\n"
                           "- {id: orders, match: /u/*/orders, to: s}\n"
                           "- {id: any, match: /u/*/*/x, to: s}\n"
                           "- {id: me, match: /u/me/*, to: s}\n"
                           "- {id: img, match: /*/%7eimg/*, to: s}\n");
    static const char *const rows[][2] = {
        {"GET h/a.js", "js"},
        {"GET h/a/b/c.js?d", "js"},
        {"GET h/a.js/", "all"},
        {"GET h/a.json", "all"},
        {"GET h/a.JS", "all"},
        {"GET h/", "all"},
        {"GET h/a.min.js", "min"},
        {"GET h/admin/a.js", "admin"},
        {"GET h/admin/a.css", "admin-css"},
        {"GET h/admin.css", "all"},
        {"GET h/u/7/orders", "orders"},
        {"GET h/u/7/orders/", "below"},
        {"GET h/u/7/orders/x", "below"},
        {"GET h/u/7/other/x", "any"},
        {"GET h/u//orders", "all"},
        {"GET h/u/7/8/orders", "all"},
        {"GET h/u/7/orders2", "all"},
        {"GET h/u", "all"},
        {"GET h/u/me/orders", "me"},
        {"GET h/a/~img/b.js", "img"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_string_equal(match(table, rows[i][0]), rows[i][1]);
    }
    traffic_table_free(table);
}

/* ---- against the naive way ------------------------------------------------------------------- */

static const char *pick(struct rnd *rnd, const char *const *list, size_t count)
{
    return list[rnd_below(rnd, count)];
}

#define PICK(rnd, list) pick((rnd), (list), sizeof(list) / sizeof((list)[0]))

static const char *const HOSTS[] = {"", "", "a", "b.a", "c.b.a", "'*.a", "'*.b.a"};
static const char *const PATHS[] = {"/*",  "/",    "/x",     "/x/*", "/x/y/*", "/x/y",  "/x/y/z/*",
                                    "/y/", "/*/y", "/*/y/*", "/*z",  "/x/*zz", "/x/*/z"};
static const char *const METHODS[] = {
    "", "", "methods: GET, ", "methods: [GET, POST], ", "scheme: http, ", "scheme: https, "};
static const char *const HEADERS[] = {"", "", "headers: {x-a: '1'}, ",
                                      "headers: {x-a: '*', x-b: '2'}, "};
static const char *const QUERIES[] = {"", "", "query: {q: '1'}, ", "query: {q: '*', r: ''}, "};

static void add_route(struct buf *text, struct rnd *rnd, uint64_t id)
{
    const char *host = PICK(rnd, HOSTS);
    enum err err =
        buf_printf(text, "- {id: r%llu, match: %s%s%s, %s%s%sto: s}\n", (unsigned long long)id,
                   host, PICK(rnd, PATHS), host[0] == '\'' ? "'" : "", PICK(rnd, METHODS),
                   PICK(rnd, HEADERS), PICK(rnd, QUERIES));
    assert_int_equal(err, ERR_OK);
}

static const char *naive(const struct traffic_table *table, const struct traffic_ask *ask)
{
    static char id[ROUTE_ID_MAX + 1];
    struct traffic_match best = {.rule = NULL};
    for (uint32_t i = 0; i < traffic_table_rules(table); i++) {
        struct traffic_match found;
        struct bytes what;
        if (traffic_rule_look(traffic_table_rule(table, i), ask, &found, &what) == TRAFFIC_FITS &&
            (best.rule == NULL || traffic_match_before(&found, &best))) {
            best = found;
        }
    }
    if (best.rule == NULL) {
        return "-";
    }
    assert_int_equal(bytes_to_cstr(best.rule->route.id, id, sizeof(id)), ERR_OK);
    return id;
}

static void ask_both(const struct traffic_table *table, struct rnd *rnd)
{
    static const char *const hosts[] = {"", "a", "b.a", "B.A.", "c.b.a", "d.c.b.a", "x.a", "z"};
    static const char *const paths[] = {"/",      "/x",      "/x/", "/x/y", "/x/y/",
                                        "/x/y/z", "/x/y/zz", "/y/", "/y",   "/x//y"};
    static const char *const queries[] = {"", "q=1", "q=2&r", "r=&q=%31", "r"};
    static const char *const methods[] = {"GET", "POST", "PUT"};
    const struct headers headers = {rnd_below(rnd, 2) == 0, rnd_below(rnd, 2) == 0};
    const struct traffic_ask ask = {.host = str(PICK(rnd, hosts)),
                                    .path = str(PICK(rnd, paths)),
                                    .query = str(PICK(rnd, queries)),
                                    .method = route_method(str(PICK(rnd, methods))),
                                    .by_tls = rnd_below(rnd, 2) == 0,
                                    .header = find_header,
                                    .context = &headers};
    struct traffic_match found;
    const char *expected = naive(table, &ask);
    bool fits = traffic_table_match(table, &ask, &found);
    if (fits ? !bytes_eq_str(found.rule->route.id, expected) : strcmp(expected, "-") != 0) {
        fail_msg("%.*s%.*s?%.*s: %.*s, not %s", BYTES_PRINT(ask.host), BYTES_PRINT(ask.path),
                 BYTES_PRINT(ask.query), fits ? (int)found.rule->route.id.len : 0,
                 fits ? (const char *)found.rule->route.id.data : "", expected);
    }
}

static void the_index_finds_what_looking_at_all_routes_finds(void **state)
{
    (void)state;
    struct rnd rnd;
    struct buf text;
    rnd_init(&rnd, 11);
    buf_init(&text, 65536);
    for (int round = 0; round < 200; round++) {
        uint64_t count = 1 + rnd_below(&rnd, 24);
        buf_clear(&text);
        assert_int_equal(buf_append(&text, str("routes:\n")), ERR_OK);
        for (uint64_t i = 0; i < count; i++) {
            add_route(&text, &rnd, i);
        }
        assert_int_equal(buf_append(&text, bytes_of("", 1)), ERR_OK);
        struct traffic_table *table = traffic_text_table((const char *)text.data);
        for (int i = 0; i < 200; i++) {
            ask_both(table, &rnd);
        }
        traffic_table_free(table);
    }
    buf_done(&text);
}

static void weights_share_the_requests(void **state)
{
    (void)state;
    struct traffic_table *table =
        traffic_text_table("routes: [{match: /*, to: {a: 95, none: 0, b: 5}}]");
    const struct traffic_rule *rule = traffic_table_rule(table, 0);
    uint32_t counts[3] = {0};
    for (uint64_t draw = 0; draw < 1000; draw++) {
        const struct traffic_service *service = traffic_rule_pick(rule, draw);
        counts[service == rule->to[0].service ? 0 : service == rule->to[2].service ? 2 : 1]++;
    }
    assert_int_equal(counts[0], 950);
    assert_int_equal(counts[1], 0);
    assert_int_equal(counts[2], 50);
    traffic_table_free(table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hosts_and_paths_go_from_exact_to_general),
        cmocka_unit_test(conditions_decide_among_equal_places),
        cmocka_unit_test(the_first_segment_that_differs_decides_among_patterns),
        cmocka_unit_test(the_index_finds_what_looking_at_all_routes_finds),
        cmocka_unit_test(weights_share_the_requests),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
