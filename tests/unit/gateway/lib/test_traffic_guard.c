/* Tests which guards a request inherits, and which open routes get a warning. */
#include "guard_rig.h"
#include "test.h"
#include "traffic_text.h"

#include <stdio.h>

#define POLICIES                                                                                   \
    "auth: {p: {forward: {service: login}}, q: {forward: {service: login}}, "                      \
    "key: {key: {keys: {a: 'secret:a'}}}, office: {forward: {service: login}, allow: 10.0.0.1}}\n"
#define COMBINE "guards: combine"
#define SITE    "{id: site, match: /*, to: app}, "

/* A request and its outcome: "open", a refusal, or the IDs of its guards. */
struct guard_example {
    const char *request; /* METHOD URL, and optionally one header */
    const char *outcome;
};

static struct traffic_table *build_table(const char *more, const char *routes)
{
    char text[2048];
    assert_in_range(snprintf(text, sizeof(text), POLICIES "%s\nroutes: [%s]", more, routes), 1,
                    sizeof(text) - 1);
    return traffic_text_table(text);
}

static void describe_outcome(const struct guard_outcome *verdict, struct buf *to)
{
    const struct traffic_guards *guards = &verdict->guards;
    struct writer w = writer_of_cleared_buf(to);
    if (guards->blocker != NULL) {
        write_raw(&w, BYTES_LITERAL("blocked"));
    } else if (guards->conflict != NULL) {
        write_raw(&w, BYTES_LITERAL("conflict"));
    } else if (guards->is_ambiguous || guards->needs_https) {
        write_raw(&w, bytes_of_str(guards->is_ambiguous ? "ambiguous" : "https"));
    } else if (guards->count == 0) {
        write_raw(&w, BYTES_LITERAL("open"));
    } else {
        for (uint32_t i = 0; i < guards->count; i++) {
            write_raw(&w, bytes_of_str(i > 0 ? " " : ""));
            write_raw(&w, guards->rules[i]->route.id);
            if (guards->kinds[i] != UINT32_MAX) {
                char kinds[TRAFFIC_GUARD_KINDS_TEXT_MAX];
                write_u8(&w, ':');
                write_raw(&w, bytes_of_str(traffic_guard_kinds_text(guards->kinds[i], kinds)));
            }
        }
    }
    assert_int_equal(w.err, ERR_OK);
}

static void expect_outcomes(struct traffic_table *table, const struct guard_example *examples,
                            size_t count)
{
    struct buf outcome;
    buf_init(&outcome, 256);
    for (size_t i = 0; i < count; i++) {
        struct guard_outcome verdict;
        assert_true(guard_rig_request(table, examples[i].request, &verdict));
        describe_outcome(&verdict, &outcome);
        if (!bytes_eq_str(buf_bytes(&outcome), examples[i].outcome)) {
            fail_msg("%s: %.*s, expected %s", examples[i].request, BYTES_PRINT(buf_bytes(&outcome)),
                     examples[i].outcome);
        }
    }
    buf_done(&outcome);
    traffic_table_free(table);
}

#define EXPECT_WITH(more, routes, ...)                                                             \
    expect_outcomes(build_table(more, routes), (const struct guard_example[]){__VA_ARGS__},        \
                    sizeof((const struct guard_example[]){__VA_ARGS__}) /                          \
                        sizeof(struct guard_example))
#define EXPECT(routes, ...) EXPECT_WITH("", routes, __VA_ARGS__)

/* clang-format off */
static void other_spellings_of_a_protected_path_inherit_its_guard(void **state)
{
    (void)state;
    EXPECT(SITE "{id: g, match: [/admin/*, /metrics, /login.php, /%C3%BCber, /a.html, /x%2Fy], to: app, auth: p}",
           {"GET http://h/Admin/users", "g"},       {"GET http://h/metrics/", "g"},
           {"GET http://h/METRICS//", "g"},         {"GET http://h/metrics%0A", "g"},
           {"GET http://h/admin./x", "g"},          {"GET http://h/admin.json", "g"},
           {"GET http://h/metrics.css", "g"},       {"GET http://h/admin.css", "g"},
           {"GET http://h/metrics/index.html", "g"}, {"GET http://h/login.php/x", "g"},
           {"GET http://h/index.php/admin", "g"},   {"GET http://h/%C3%9Cber", "g"},
           {"GET http://h/adm%C4%B1n", "g"},        {"GET http://h/a", "g"},
           {"GET http://h/x/y", "g"},               {"GET http://h//admin", "ambiguous"},
           {"GET http://h/admin%2Fx", "ambiguous"}, {"GET http://h/admin;a/x", "ambiguous"},
           {"GET http://h//host/admin", "ambiguous"}, {"GET http://h/admin%5Cx", "ambiguous"},
           {"GET http://h/%2561dmin", "ambiguous"}, {"GET http://h/admin%252fx", "ambiguous"},
           {"GET http://h/a/%252e%252e/admin", "ambiguous"}, {"GET http://h/a/..%20/admin", "ambiguous"});
}

static void private_paths_are_blocked_in_every_spelling_at_their_service_only(void **state)
{
    (void)state;
    EXPECT("{match: [h/*, h/actuator/health], to: app, private_paths: [/actuator, /*.map, /a/b/, /*/ops]},"
           "{match: g/old/*, to: app, rewrite: {strip: /old}}, {match: /*, to: other}",
           {"GET http://h/actuator", "blocked"},       {"POST http://h/Actuator/env", "blocked"},
           {"GET http://h//actuator/", "blocked"},     {"GET http://h/actuator;a/env", "blocked"},
           {"GET http://h/;/actuator", "blocked"},     {"GET http://h/%2561ctuator", "blocked"},
           {"GET http://h/actuator%2Fenv", "blocked"}, {"GET http://h/x/%252e%252e/actuator", "ambiguous"},
           {"GET http://h/v1/ops", "blocked"},         {"GET http://h/v1/ops/env", "blocked"},
           {"GET http://h/js/a.js.map", "blocked"},    {"GET http://h/a/b/c", "blocked"},
           {"GET http://g/old/actuator", "blocked"},   {"GET http://h/actuator/health", "open"},
           {"GET http://h/actuators", "open"},         {"GET http://other/actuator", "open"});
}

static void similar_public_paths_stay_open(void **state)
{
    (void)state;
    EXPECT(SITE "{id: g, match: [/admin/*, /metrics], to: app, auth: p}",
           {"GET http://h/administrator", "open"}, {"GET http://h/admin-guide", "open"},
           {"GET http://h/admin.1f.js", "open"},   {"GET http://h/metrics/x", "open"},
           {"GET http://h/blog/Admin", "open"},    {"GET http://h/admin%20x", "open"},
           {"GET http://h/50%25", "open"},         {"GET http://h/go/a%252Fb%2520c", "open"},
           {"GET http://h/img/https://a.example/b%20c%2Fd.html;e", "open"});
}

static void a_narrower_route_is_an_exception_for_its_own_paths_only(void **state)
{
    (void)state;
    EXPECT("{id: g, match: /*, to: app, auth: p}, {match: [/health.json, /hooks/*, /*.css], to: app},"
           "{id: deep, match: /hooks/secret, to: app, auth: q}",
           {"GET http://h/health.json", "open"},  {"POST http://h/hooks/a%2Fb;c", "open"},
           {"GET http://h/a/b.min.css", "open"},  {"GET http://h/admin;.css", "ambiguous"},
           {"GET http://h/admin.php/a.css", "g"}, {"GET http://h/hooks/Secret", "deep"},
           {"GET http://h/hooks/secret", "deep"}, {"GET http://h/Hooks/a", "g"},
           {"GET http://h/My%20Dir//A.css", "open"}, {"GET http://h/a.CSS;.css", "ambiguous"});
    EXPECT("{id: g, match: /*.pdf, to: app, auth: p}, {match: /docs/*, to: app}",
           {"GET http://h/docs/a.pdf", "g"}, {"GET http://h/docs/a.txt", "open"});
    EXPECT(SITE "{id: g, match: /app/*, to: app, auth: p}, {match: /app.js, to: app}",
           {"GET http://h/app.js", "open"}, {"GET http://h/app.json", "g"});
}

static void a_deny_list_never_replaces_another_guard(void **state)
{
    (void)state;
    EXPECT("{id: g, match: a.example/admin/*, to: app, auth: p},"
           "{id: d, match: b.example, to: app, deny: 192.0.2.1}",
           {"GET http://b.example/admin", "d g"}, {"GET http://b.example/", "d"});
    EXPECT("{id: g, match: /*, methods: GET, to: app, allow: 10.0.0.0/8},"
           "{id: d, match: /*, to: app, deny: 192.0.2.1}",
           {"POST http://h/", "d g"}, {"GET http://h/", "g d"});
}

static void conditions_do_not_limit_what_a_guard_protects(void **state)
{
    (void)state;
    EXPECT(SITE "{id: get, match: /a/*, methods: GET, to: app, auth: p},"
           "{id: head, match: /b/*, headers: {X-V: 2}, to: app, auth: p},"
           "{id: query, match: /c/*, query: {v: 2}, to: app, allow: 10.0.0.0/8},"
           "{id: tls, match: /d/*, scheme: https, to: app, auth: p}",
           {"HEAD http://h/a", "get"},  {"POST http://h/a", "get"},  {"GET http://h/b", "head"},
           {"GET http://h/c", "query"}, {"GET http://h/d", "https"}, {"GET https://h/D", "tls"});
}

static void an_exception_holds_only_if_the_service_sees_its_conditions_too(void **state)
{
    (void)state;
    EXPECT("{id: g, match: /*, to: app, auth: p}, {match: /forms, methods: [POST, PUT], to: app},"
           "{match: /*, query: {action: feed}, to: app, public: true}",
           {"POST http://h/forms", "open"},        {"POST http://h/forms?_method=put", "open"},
           {"POST http://h/forms?_method=GET", "g"},
           {"POST http://h/forms X-HTTP-Method-Override:DELETE", "g"},
           {"GET http://h/?action=feed", "open"},  {"GET http://h/?action=feed&action=edit", "g"});
}

static void a_guard_for_html_files_protects_their_paths_without_the_extension(void **state)
{
    (void)state;
    EXPECT(SITE "{id: g, match: /docs/*.html, to: app, auth: p}, {match: /docs/api/*, to: app}",
           {"GET http://h/docs/report", "g"},   {"GET http://h/docs/v1.2/", "g"},
           {"GET http://h/docs/a.css", "open"}, {"GET http://h/docs/api/x", "open"},
           {"GET http://h/blog/", "open"});
}

static void a_host_with_its_own_guard_inherits_too(void **state)
{
    (void)state;
    EXPECT("{id: users, match: [shop.test, www.test], to: app, auth: p},"
           "{id: office, match: shop.test/admin/*, to: app, allow: 10.0.0.1},"
           "{id: lan, match: [a.lan, b.lan], to: app, auth: q}",
           {"GET http://www.test/admin", "users office"}, {"GET http://a.lan/admin", "lan office"});
}

static void a_guard_for_writes_leaves_reads_open(void **state)
{
    (void)state;
    EXPECT(SITE "{id: g, match: /api/*, methods: [PUT, DELETE], to: app, auth: p}",
           {"GET http://h/api/x", "open"}, {"OPTIONS http://h/api/x", "open"},
           {"POST http://h/api/x", "g"},   {"delete http://h/api/x", "g"},
           {"GET http://h/api/x?a=1&_method=DELETE", "g"},
           {"GET http://h/api/x X-HTTP-Method-Override:DELETE", "g"});
}

static void a_route_for_the_same_paths_inherits_unless_it_is_public(void **state)
{
    (void)state;
    EXPECT("{id: g, match: '*.test', to: app, auth: p}, {match: a.test, to: app, gzip: true},"
           "{match: '*.test', headers: {X-Canary: '*'}, to: next}, {match: blog.test, to: blog},"
           "{match: b.test, to: app, public: true}, {id: admin, match: /admin/*, to: app, allow: 10.0.0.1},"
           "{id: lan, match: c.test, to: app, allow: 10.0.0.0/8}, {match: d.test, redirect: /x}",
           {"GET http://a.test/", "g"},          {"GET http://x.test/ X-Canary:1", "g"},
           {"GET http://blog.test/", "open"},    {"GET http://b.test/", "open"},
           {"GET http://b.test/admin", "admin"}, {"GET http://blog.test/admin", "admin"},
           {"GET http://c.test/", "lan g"},      {"GET http://d.test/admin", "open"});
}

static void guards_for_the_same_paths_are_alternatives(void **state)
{
    (void)state;
    EXPECT("{id: users, match: /*, to: app, auth: p}, {id: delete, match: /*, methods: DELETE, to: app, auth: q},"
           "{id: debug, match: /*, query: {debug: 'on'}, to: app, auth: q}",
           {"POST http://h/", "users"},          {"DELETE http://h/", "delete"},
           {"GET http://h/?debug=on", "debug"},  {"GET http://h/?debug=off", "users"},
           {"GET http://h/?debug=off&debug=on", "ambiguous"},
           {"POST http://h/?_method=DELETE", "ambiguous"});
    EXPECT("{id: users, match: /*, to: app, auth: p}, {id: admins, match: /admin/*, to: app, auth: q}",
           {"GET http://h/admin", "admins"}, {"GET http://h/Admin", "ambiguous"});
}

static void a_guard_protects_its_paths_at_its_service(void **state)
{
    (void)state;
    EXPECT_WITH("services: {app: {upstreams: 'a:1'}, slow: {upstreams: ['b:1', 'a:1']}}",
           "{id: g, match: shop.test/admin/*, to: app, auth: p}," SITE
           "{match: a.test/v1/*, to: app, rewrite: {strip: /v1}}, {match: b.test, to: slow},"
           "{match: c.test, to: blog}, {match: d.test, to: blog, fallback: app},"
           "{id: lan, match: e.test, to: app, allow: 10.0.0.0/8}, {match: f.test/admin/*, to: app}",
           {"GET http://10.0.0.1/admin", "g"},  {"GET http://a.test/v1/Admin", "g"},
           {"GET http://a.test/v1/x", "open"},  {"GET http://b.test/admin", "g"},
           {"GET http://c.test/admin", "open"}, {"GET http://d.test/admin", "g"},
           {"GET http://e.test/admin", "lan g"}, {"GET http://f.test/admin", "open"});
}

static void a_fixed_refusal_takes_the_other_spellings_of_its_path(void **state)
{
    (void)state;
    EXPECT("{match: /*, respond: 404}, {match: h/*, to: app}, {match: h/.git/*, respond: 403},"
           "{match: h/old, respond: moved}",
           {"GET http://h/.GIT/config", "blocked"}, {"GET http://h//.git", "blocked"},
           {"GET http://h/", "open"},               {"GET http://h/Old", "open"});
    struct guard_outcome verdict;
    struct traffic_table *table = build_table("", SITE "{match: /a, respond: {status: 410, body: private}, auth: p}");
    assert_true(guard_rig_request(table, "GET http://h/A", &verdict));
    assert_non_null(verdict.guards.blocker);
    assert_ptr_equal(verdict.guards.verifier, verdict.guards.blocker);
    traffic_table_free(table);
}

/* clang-format on */

static void only_open_exceptions_at_the_same_service_get_a_warning(void **state)
{
    (void)state;
    struct traffic_table *table = build_table(
        "", "{id: g, match: [a.test, b.test], to: app, auth: p},"
            "{id: warn-deny, match: a.test/feed, to: app, deny: 192.0.2.1},"
            "{id: first, match: 0.test, to: wiki, auth: p},"
            "{id: g-wiki, match: wiki.test, to: wiki, auth: p},"
            "{id: warn-wiki, match: wiki.test/health, to: wiki},"
            "{id: news, match: news.test, to: news, deny: 192.0.2.1},"
            "{id: news-api, match: news.test/api/*, to: news, deny: 192.0.2.1},"
            "{id: warn-hook, match: [a.test/hook, b.test/hook], to: app},"
            "{id: warn-host, match: c.test, to: app},"
            "{id: marked, match: a.test/health, to: app, public: true},"
            "{id: gzip, match: a.test, scheme: https, to: app, gzip: true},"
            "{id: elsewhere, match: a.test/blog/*, to: blog},"
            "{id: shop, match: [shop.test, www.test], to: shop},"
            "{id: shop-admin, match: shop.test/admin/*, to: shop, auth: p},"
            "{id: writes, match: [shop.test, www.test], methods: POST, to: shop, auth: p}");
    for (uint32_t i = 0; i < traffic_table_rules(table); i++) {
        const struct traffic_rule *rule = traffic_table_rule(table, i);
        struct traffic_open_route_under_guard exposure;
        const bool is_expected = bytes_has_prefix(rule->route.id, BYTES_LITERAL("warn-"));
        if (traffic_guards_find_exposed_by_route(traffic_table_guards(table), rule, &exposure) !=
            is_expected) {
            fail_msg("route %.*s", BYTES_PRINT(rule->route.id));
        }
        assert_true(!is_expected || exposure.guard->route.id.data[0] == 'g');
    }
    traffic_table_free(table);
}

/* clang-format off */
static void a_guard_keeps_the_other_kinds_of_broader_guards(void **state)
{
    (void)state;
    EXPECT_WITH(COMBINE, "{id: g, match: h/*, to: app, allow: 10.0.0.1, deny: 10.0.0.2},"
                "{id: admin, match: h/admin/*, to: other, auth: p}, {id: own, match: h/own/*, to: app, allow: 10.0.0.3},"
                "{id: skips, match: h/skips/*, to: app, auth: p, skip_guards: [allow, deny]},"
                "{id: pub, match: h/pub/*, to: app, deny: 10.0.0.3, public: true}, {id: open, match: h/open, to: app},"
                "{id: header, match: h/admin/*, headers: {X-V: 1}, to: other}",
                {"GET http://h/admin/x", "admin g:allow, deny"}, {"GET http://h/admin/x X-V:1", "admin g:allow, deny"},
                {"GET http://h/own/x", "own g:deny"},            {"GET http://h/skips/x", "skips"},
                {"GET http://h/pub/x", "pub"},                   {"GET http://h/open", "open"});
    EXPECT_WITH(COMBINE, "{id: g, match: /*, scheme: https, to: app, auth: office},"
                "{id: same, match: /same/*, to: app, auth: p}, {id: key, match: /key/*, to: app, auth: key},"
                "{id: deny, match: /deny/*, to: app, deny: 10.0.0.2}, {id: hook, match: /hook, to: app, skip_guards: auth}",
                {"GET https://h/same/x", "same g:allow"},       {"GET http://h/same/x", "https"},
                {"GET https://h/deny/x", "deny g:allow, auth"}, {"GET https://h/key/x", "conflict"},
                {"GET https://h/hook", "g:allow"});
}

static void the_nearest_guard_of_a_kind_applies(void **state)
{
    (void)state;
    EXPECT_WITH(COMBINE, "{id: g, match: /*, to: app, allow: 10.0.0.1}, {id: near, match: /a/*, to: app, allow: 10.0.0.2},"
                "{id: a, match: /a/b/*, to: app, auth: p}, {id: skips, match: /s/*, to: app, auth: p, skip_guards: allow},"
                "{id: s, match: /s/b/*, to: app, auth: q}, {id: post, match: /p/*, methods: POST, to: app, allow: 10.0.0.3},"
                "{id: p, match: /p/b/*, to: app, auth: p}, {id: site, match: other.test/a/b/*, to: other, auth: p}",
                {"GET http://h/a/b/c", "a near:allow"}, {"GET http://h/s/b/c", "s"},
                {"GET http://h/p/b/c", "p g:allow"},    {"POST http://h/p/b/c", "p post:allow"},
                {"GET http://other.test/a/b/c", "site"});
}

static void credentials_for_the_same_paths_are_alternatives(void **state)
{
    (void)state;
    EXPECT_WITH(COMBINE, "{id: key, match: /*, headers: {X-V: '*'}, to: app, auth: key}, {id: user, match: /*, to: app, auth: p},"
                "{id: admin, match: /admin/*, to: app, auth: q}, {id: feed, match: /feed/*, to: app, auth: key},"
                "{id: list, match: /list/*, to: app, allow: 10.0.0.1}, {id: host, match: api.test, to: app, auth: key}",
                {"GET http://h/x X-V:1", "key"},                {"GET http://h/x", "user"},
                {"GET http://h/admin/x X-V:1", "admin"},        {"GET http://h/feed/x", "feed"},
                {"GET http://h/list/x X-V:1", "list key:auth"}, {"GET http://h/list/x", "list user:auth"},
                {"GET http://api.test/x", "host"});
    EXPECT_WITH(COMBINE, "{id: key, match: /*, headers: {X-V: '*'}, to: app, auth: key}, {id: user, match: /*, to: app, auth: office}",
                {"GET http://h/x X-V:1", "key user:allow"});
    EXPECT_WITH(COMBINE, "{id: read, match: /*, to: app, auth: key}, {id: write, match: /*, methods: POST, to: app, auth: p},"
                "{id: feed, match: /feed/*, to: app, auth: key}",
                {"GET http://h/x", "read"},                   {"POST http://h/x", "write"},
                {"GET http://h/x?_method=POST", "ambiguous"}, {"POST http://h/feed/x", "conflict"});
}

/* Returns what is wrong with the route "a": the kinds that it lifts, "conflict", or "". */
static const char *describe_mismatch(const char *mode, const char *guard, char text[TRAFFIC_GUARD_KINDS_TEXT_MAX])
{
    char routes[256];
    struct traffic_guard_mismatch mismatch;
    assert_in_range(snprintf(routes, sizeof(routes), "{id: a, match: h/admin/*, to: app, %s},"
                             "{id: g, match: h/*, to: app, auth: office}", guard), 1, sizeof(routes) - 1);
    struct traffic_table *table = build_table(mode, routes);
    const bool is_found = traffic_guards_find_mismatch(table, traffic_table_rule(table, 0), &mismatch);
    traffic_table_free(table);
    if (!is_found) {
        return "";
    }
    return mismatch.is_conflict ? "conflict" : traffic_guard_kinds_text(mismatch.kinds, text);
}

static void an_older_cluster_keeps_its_behavior_and_gets_a_warning(void **state)
{
    (void)state;
    char text[TRAFFIC_GUARD_KINDS_TEXT_MAX];
    EXPECT("{id: g, match: h/*, to: app, allow: 10.0.0.1}, {id: admin, match: h/admin/*, to: app, auth: p}",
           {"GET http://h/admin/x", "admin"});
    assert_string_equal(describe_mismatch("", "auth: p", text), "allow");
    assert_string_equal(describe_mismatch("", "auth: key", text), "allow, auth");
    assert_string_equal(describe_mismatch("", "auth: p, allow: 10.0.0.2", text), "");
    assert_string_equal(describe_mismatch("", "auth: p, skip_guards: allow", text), "");
    assert_string_equal(describe_mismatch("guards: replace", "auth: p", text), "");
    assert_string_equal(describe_mismatch(COMBINE, "auth: p", text), "");
    assert_string_equal(describe_mismatch(COMBINE, "auth: key", text), "conflict");
}

/* clang-format on */

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(other_spellings_of_a_protected_path_inherit_its_guard),
        cmocka_unit_test(private_paths_are_blocked_in_every_spelling_at_their_service_only),
        cmocka_unit_test(similar_public_paths_stay_open),
        cmocka_unit_test(a_narrower_route_is_an_exception_for_its_own_paths_only),
        cmocka_unit_test(a_deny_list_never_replaces_another_guard),
        cmocka_unit_test(conditions_do_not_limit_what_a_guard_protects),
        cmocka_unit_test(an_exception_holds_only_if_the_service_sees_its_conditions_too),
        cmocka_unit_test(a_guard_for_html_files_protects_their_paths_without_the_extension),
        cmocka_unit_test(a_host_with_its_own_guard_inherits_too),
        cmocka_unit_test(a_guard_for_writes_leaves_reads_open),
        cmocka_unit_test(a_route_for_the_same_paths_inherits_unless_it_is_public),
        cmocka_unit_test(guards_for_the_same_paths_are_alternatives),
        cmocka_unit_test(a_guard_protects_its_paths_at_its_service),
        cmocka_unit_test(a_fixed_refusal_takes_the_other_spellings_of_its_path),
        cmocka_unit_test(only_open_exceptions_at_the_same_service_get_a_warning),
        cmocka_unit_test(a_guard_keeps_the_other_kinds_of_broader_guards),
        cmocka_unit_test(the_nearest_guard_of_a_kind_applies),
        cmocka_unit_test(credentials_for_the_same_paths_are_alternatives),
        cmocka_unit_test(an_older_cluster_keeps_its_behavior_and_gets_a_warning),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
