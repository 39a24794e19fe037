/* Tests of io/doc: documents, the gateway's file and service files, right and wrong. */
#include "gateway_file/doc_traffic.h"
#include "manifest/manifest_show.h"
#include "service_file/doc_manifest.h"
#include "test.h"
#include "traffic/traffic_show.h"
#include "traffic_text.h"

#include <stdio.h>

/* ---- documents ------------------------------------------------------------------------------- */

static void parts_know_their_place(void **state)
{
    (void)state;
    struct arena arena;
    const struct doc *root = NULL;
    struct err_note note = {{0}};
    arena_init(&arena, 4096, 65536);
    assert_int_equal(
        doc_parse(BYTES_LITERAL("a: 1\nb:\n  - x\n  - {c: 'y z'}\n"), &arena, &root, &note),
        ERR_OK);
    assert_int_equal(root->kind, DOC_MAP);
    assert_int_equal(root->count, 2);
    const struct doc *list = doc_find(root, "b");
    assert_int_equal(list->count, 2);
    assert_int_equal(list->first->line, 3);
    assert_int_equal(list->first->column, 5);
    const struct doc *c = doc_find(list->first->next, "c");
    assert_true(bytes_eq_str(c->text, "y z"));
    assert_int_equal(c->column, 9);
    assert_int_equal(c->name->column, 6);
    arena_done(&arena);
}

/* ---- the file -------------------------------------------------------------------------------- */

static const char *const wrong_files[][2] = {
    {"", "the file is empty"},
    {"# nothing\n", "the file is empty"},
    {"[]", "line 1, column 1: the file must be a mapping with the keys \"defaults\", \"services\" "
           "and \"routes\""},
    {"route: []", "line 1, column 1: unknown name \"route\": did you mean \"routes\"?"},
    {"a: [", "line 2, column 1: did not find expected node content"},
    {"a:\n  b: *.example.com", "line 2, column 6: a string that begins with * must be quoted"},
    {"a: @b", "line 1, column 4: a string that begins with @ must be quoted"},
    {"a:\n\tb: 1", "line 2, column 1: unexpected tab: indent with spaces only"},
    {"a:\n  b: 1\n  \tc: 1", "line 3, column 3: unexpected tab: indent with spaces only"},
    {"a:\n  b:\xc2\xa0"
     "1\n",
     "line 2, column 3: unexpected no-break space: use a regular space"},
    {"a:\xc2\xa0/b\nc: 1", "line 1, column 1: unexpected no-break space: use a regular space"},
    {"# caf\xe9\nroutes: []", "line 1, column 6: invalid UTF-8 character: save the file as UTF-8"},
    {"routes: []\n---\nroutes: []", "line 2, column 1: only one YAML document is allowed"},
    {"routes: {a: 1}", "line 1, column 9: \"routes\" must be a list"},
    {"services: [a]",
     "line 1, column 11: \"services\" must be a mapping of service names to options"},
    {"services: {'*': {}}", "line 1, column 12: put options for all services under \"defaults\""},
    {"services: {a: {timeout: 5s}, A: {}}",
     "line 1, column 30: \"a\" is already defined on line 1"},
    {"services:\n  a:\n    breaker: {ration: 50%}",
     "line 3, column 15: unknown name \"ration\": did you mean \"ratio\"?"},
    {"services: {a: {breaker: {ratio: 50}}}",
     "line 1, column 33: \"50\" must be a fraction such as 20% or 0.2"},
    {"services: {a: {breaker: {ratio: 101%}}}",
     "line 1, column 33: \"101%\" must be a fraction such as 20% or 0.2"},
    {"services: {a: {balance: round}}", "line 1, column 25: unknown name \"round\": write one of "
                                        "p2c, round-robin, weighted, least-request, hash"},
    {"services: {a: {at: ['http://a', 'https://b']}}",
     "line 1, column 33: expected an address such as 10.0.0.7:8080 or app.example:8080"},
    {"services: {a: {at: [10.0.0.1]}}",
     "line 1, column 21: expected an address such as 10.0.0.7:8080 or app.example:8080"},
    {"services: {a: {timeout: [1s]}}", "line 1, column 25: expected a single value"},
    {"routes: [{match: /*}]", "line 1, column 10: a route must have either \"to\" (the target "
                              "service) or a redirect, but not both"},
    {"routes: [{to: a}]", "line 1, column 10: a route needs \"match\" to select its requests"},
    {"routes: [{match: api, to: a}]",
     "line 1, column 18: expected HOST/PATH, such as shop.example/api/*, or /api/* for any "
     "host"},
    {"routes: [{match: /*, to: a, to: b}]", "line 1, column 29: \"to\" is set twice"},
    {"routes: [{match: /*, to: {a: 0}}]",
     "line 1, column 10: at least one service must have a weight above 0"},
    {"routes: [{match: /*, to: a}, {match: /*, to: b}]",
     "line 1, column 30: \"all\" is already defined on line 1: give each route a unique id"},
    {"routes: [{match: /*, to: a, request: {set: {Host: b}}}]",
     "line 1, column 45: the gateway manages this header, so a route cannot change it"},
    {"routes: [{match: /*, to: a, response: {set: {X: \"a\\r\\nb\"}}}]",
     "line 1, column 49: the value must not contain control characters"},
    {"routes: [{match: /*, to: a, methods: [GET, PSOT]}]",
     "line 1, column 44: unknown name \"PSOT\": did you mean \"POST\"?"},
    {"routes: [{match: /*, to: a, rewrite: {strip: /b}}]",
     "line 1, column 10: strip must be a prefix of every path that the route matches"},
    {"routes: [{match: /*, redirect: {code: 305, host: a}}]",
     "line 1, column 10: the redirect code must be 301, 302, 303, 307 or 308"},
    {"routes: [{match: /*, redirect: {}}]",
     "line 1, column 10: a redirect must change the URL: set a scheme, host, port or path"},
    {"routes: [{match: /*, to: a, timeout: 0}]",
     "line 1, column 38: \"0\" is out of range: at least 1ms"},
    {"routes: [{match: /*, to: a, headers: [b]}]",
     "line 1, column 39: expected a mapping of keys to values"},
    {"routes: [{match: /*, to: a, fallback: {status: 204, body: b}}]",
     "line 1, column 10: a response with status 204 or 304 cannot have a body"},
    {"routes: [{match: /*, to: a, cors: {origins: ['http://a', '*'], credentials: true}}]",
     "line 1, column 10: cors with credentials requires explicit origins, not \"*\""},
    {"routes: [{match: [/*, /%2e%2E/a], to: a}]",
     "line 1, column 23: no request can match this: the path climbs above its root or "
     "hides dot segments"},
    {"routes: [{match: /a%zz, to: a}]",
     "line 1, column 18: no request can match this: a percent escape is malformed"},
    {"routes: [{match: '/users/{id}', to: a}]",
     "line 1, column 18: no request can match this: \"{\" placeholders are not supported: write "
     "\"*\" in place of the segment"},
    {"routes: [{match: /*, to: a, headers: {x_a: b}}]",
     "line 1, column 10: no request can match this: headers with \"_\" in their names are dropped "
     "before routing"},
    {"routes: [{match: /*, to: a, methods: connect}]",
     "line 1, column 10: no request can match this: the gateway does not support CONNECT tunnels"},
    {"routes: [{match: /*, to: {'a=90,b=10': 1}}]",
     "line 1, column 26: a service name must not contain \"=\" or \",\"; write weights as "
     "{orders: 90, orders-v2: 10}"},
    {"routes: [{match: /*, to: 'http://a:80'}]",
     "line 1, column 26: \"to\" takes a service name; put the address in \"upstreams\" under "
     "\"services\""},
    {"routes: [{match: /*, to: a, breaker: off}]",
     "line 1, column 38: a route's \"breaker\" takes a breaker name; turn breakers on or off under "
     "\"services\""},
    {"defaults: {at: 10.0.0.1:80}", "line 1, column 16: \"upstreams\" cannot be a default: set it "
                                    "for a service under \"services\""},
    {"defaults: {upstreams: 10.0.0.1:80}", "line 1, column 23: \"upstreams\" cannot be a default: "
                                           "set it for a service under \"services\""},
    {"services: {a: {upstreams: b:1, at: c:1}}",
     "line 1, column 32: \"at\" is the old name of \"upstreams\", and both are set: keep only "
     "\"upstreams\""},
    {"services: {a: {tls: {any: on, insecure_skip_verify: on}}}",
     "line 1, column 22: \"any\" is the old name of \"insecure_skip_verify\", and both are set: "
     "keep only \"insecure_skip_verify\""},
    {"services: {a: {tls: {ca_pem: ca.pem}}}",
     "line 1, column 30: \"ca_pem\" must contain PEM certificates, not a file name"},
    {"routes: []\nroutes: [{match: /*, to: a}]", "line 2, column 1: \"routes\" is set twice"},
};

static void wrong_files_are_refused_with_place_and_reason(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(wrong_files) / sizeof(wrong_files[0]); i++) {
        struct traffic_plan plan;
        struct err_note note = {{0}};
        traffic_plan_init(&plan);
        assert_int_equal(doc_traffic(bytes_of_str(wrong_files[i][0]), 2, &plan, &note),
                         ERR_BAD_INPUT);
        assert_string_equal(note.text, wrong_files[i][1]);
        traffic_plan_done(&plan);
    }
}

static void values_are_read_as_people_write_them(void **state)
{
    (void)state;
    static const char *const same[] = {
        "{match: /*, to: a, gzip: true, body_max: 10MiB, timeout: 5s, idle_timeout: none,"
        " methods: [GET, POST], mirror: {b: 50%}, rate: {limit: 1000, per: 1m, by: client}}",
        "Match: /*\r\nto: a\r\ngzip: Yes\r\nbody-max: 10 MB\r\ntimeout: 5 s\r\nidle-timeout: "
        "off\r\n"
        "methods:\r\n- get\r\n- Post\r\nmirror: {b: 0.5}\r\n"
        "rate: {limit: 1_000, per: 1 min, by: Client}\r\n",
    };
    struct buf rows[2];
    for (size_t i = 0; i < 2; i++) {
        struct err_note note = {{0}};
        buf_init(&rows[i], 1024);
        if (doc_route(bytes_of_str(same[i]), BYTES_LITERAL("x"), 2, &rows[i], &note) != ERR_OK) {
            fail_msg("%s", note.text);
        }
    }
    assert_true(bytes_eq(buf_bytes(&rows[0]), buf_bytes(&rows[1])));
    buf_done(&rows[0]);
    buf_done(&rows[1]);
}

/* Other ways to say a thing, each after the one that is shown again. */
#define PEM "\"-----BEGIN CERTIFICATE-----\\nAA==\\n-----END CERTIFICATE-----\\n\""

static const char *const same_files[][2] = {
    {"services: {a: {breaker: {off: true}}, b: {breaker: {off: false}}}",
     "services: {a: {breaker: off}, b: {breaker: on}}"},
    {"services: {a: {retries: {max: 2}, limit: {in_flight: 9}, hash: {by: path}}}",
     "services: {a: {retries: 2, limit: 9, hash: path, sticky: off}}"},
    {"services: {a: {slow_start: 0s, log: 0%, trace: 100%}}",
     "services: {a: {slow_start: off, log: no, trace: on}}"},
    {"routes: [{id: x, match: /*, to: a, cors: ['https://a', 'http://b', 'https://c:80']}]",
     "routes: [{id: x, match: /*, to: a, cors: 'https://a:443, http://b:80/, https://c:80/'}]"},
    {"services: {a: {retries: {max: 0}, sticky: flotilla}}",
     "services: {a: {retries: off, sticky: yes}}"},
    {"services: {a: {at: ['app:80', 'b:81']}, b: {at: ['app:443'], tls: on}}",
     "services: {a: {upstreams: 'http://app, b:81'}, b: {upstreams: 'https://app'}}"},
    {"services: {a: {tls: {any: true}}, b: {tls: {authorities: " PEM "}}}",
     "services: {a: {tls: {insecure_skip_verify: true}}, b: {tls: {ca_pem: " PEM "}}}"},
    {"services: {a: {at: ['app:8080']}, b: {at: ['app:80', '[::1]:81']}}",
     "services: {a: {at: 'http://app:8080/'}, b: {at: 'http://app, http://[::1]:81'}}"},
    {"services: {a: {at: ['app:443', 'b:8443'], tls: {off: false}}, b: {tls: {name: x.y}}}",
     "services: {a: {at: 'https://app, https://b:8443/'}, b: {tls: X.y}}"},
    {"routes: [{id: x, match: [a.example/*, b.example/c%20d, /%C3%B8/*], to: a}]",
     "routes: [{id: x, match: ['https://a.example', 'B.example/c d', /\xc3\xb8/**], to: a}]"},
    {"routes: [{id: x, match: [a.example/*, '*.b.example/*', /*, /c], to: a}]",
     "routes: [{id: x, match: ['a.example', '*.b.example', '*', '*/c'], to: a}]"},
    {"routes: [{id: x, match: [/a/*, /b], to: {a: 90, b: 10}}]",
     "routes: [{id: x, match: '/a/*, /b', to: 'a=90, b=10'}]"},
    {"routes: [{id: x, match: /*, to: a, headers: {Origin: 'null'}}]",
     "routes: [{id: x, match: /*, to: a, headers: {Origin: null}}]"},
    {"routes: [{id: x, match: [a.example/*, b.example/*], to: a}]",
     "routes: [{id: x, match: 'a.example/*,b.example/*', to: a}]"},
    {"routes: [{id: x, match: ['/map/52.5,13.4/*'], to: a}]",
     "routes: [{id: x, match: '/map/52.5,13.4/*', to: a}]"},
    {"routes: [{id: x, match: /*, to: {a: 90, b: 10}, rate: {limit: 100, per: 1m}}]",
     "routes: [{id: x, match: /*, to: {a: 90%, b: 10 %}, rate: 100r/min, mirror: off}]"},
    {"routes: [{id: x, match: /*, to: {a: 1, b: 1}, cors: {origins: '*'}}]",
     "routes: [{id: x, match: /*, to: 'a, b', cors: on, fallback: none}]"},
    {"routes: [{id: x, match: /*, to: a, cors: {origins: ['http://a', 'http://b']}}]",
     "routes: [{id: x, match: /*, to: a, cors: ['http://a', 'http://b'], rate: no}]"},
    {"routes: [{id: x, match: /*, to: a, retries: 0, fallback: {service: b}}]",
     "routes: [{id: x, match: /*, to: a, retries: off, fallback: b}]"},
    {"routes: [{id: x, match: /*, to: a, fallback: {status: 503}}]",
     "routes: [{id: x, match: /*, to: a, fallback: 503}]"},
    {"routes: [{id: x, match: /*, redirect: {scheme: https, host: b.c, port: 1, path: /d}}]",
     "routes: [{id: x, match: /*, redirect: 'https://b.c:1/d'}]"},
    {"services: {a: {breaker: {codes: [500, 502]}}, b: {breaker: {codes: [500, 501, 502, 503, 504, "
     "505, 506, 507, 508, 509, 510, 511, 520, 521, 522, 523, 524, 525, 526, 527, 528, 529, 530]}}}",
     "services: {a: {breaker: {codes: '500, 502'}}, b: {breaker: {codes: 5xx}}}"},
    {"services: {a: {breaker: {codes: '429, 5xx'}}}",
     "services: {a: {breaker: {codes: [429, 5XX]}}}"},
    {"routes: [{id: x, match: /*, to: a, methods: [GET, POST], response: {remove: [A, B]}, cors: "
     "{origins: ['http://a', 'http://b'], headers: [X, Y]}}]",
     "routes: [{id: x, match: /*, to: a, methods: 'get, post', response: {remove: 'A,B'}, cors: "
     "{origins: 'http://a, http://b', headers: 'X, Y'}}]"},
    {"routes: [{id: x, match: /a, redirect: {path: /b}}]",
     "routes: [{id: x, match: /a, redirect: /b}]"},
};

static void what_means_the_same_is_the_same(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(same_files) / sizeof(same_files[0]); i++) {
        struct table_mem *mem = table_mem_new();
        struct table_txn txn;
        struct traffic_state after;
        struct err_note note = {{0}};
        table_txn_init(&txn, table_mem_backend(), mem, 1, false);
        if (traffic_text_apply(&txn, 1, same_files[i][0], &note) != ERR_OK ||
            traffic_text_apply(&txn, 2, same_files[i][1], &note) != ERR_OK) {
            fail_msg("%s: %s", same_files[i][1], note.text);
        }
        assert_int_equal(traffic_state(&txn, &after), ERR_OK);
        if (after.version != 1) {
            fail_msg("%s: is something else", same_files[i][1]);
        }
        table_mem_free(mem);
    }
}

/* Everything that can be said, in one file. */
/* clang-format off */
static const char ALL[] =
    "defaults:\n"
    "  retries: {max: 1, budget: 20%, floor: 10, spent_is_503: true}\n"
    "  timeout: 15s\n"
    "services:\n"
    "  legacy:\n"
    "    at: [\"10.0.0.7:8080\", \"10.0.0.8:8080\"]\n"
    "    balance: round-robin\n"
    "  orders:\n"
    "    balance: hash\n"
    "    hash: {by: header, name: x-user}\n"
    "    sticky: orders\n"
    "    slow_start: 10s\n"
    "    breaker: {off: false, ratio: 12.5%, min: 20, instance_min: 10, consecutive: 5, slow: 2s,"
    " slow_ratio: 80%, open: 5s, open_max: 1m, probes: 3, successes: 3, max_ejected: 50%}\n"
    "    limit: {in_flight: 512, per_instance: 64, queue: 0, wait: 250ms}\n"
    "    timeout: none\n"
    "    try_timeout: 3s\n"
    "    connect_timeout: 1500ms\n"
    "    idle_timeout: 2m\n"
    "  plain: {}\n"
    "routes:\n"
    "  - id: old\n"
    "    match: old.example/*\n"
    "    redirect: {host: shop.example, scheme: https, port: 8443, code: 308}\n"
    "  - id: orders\n"
    "    match: [shop.example/api/*, \"*.shop.example/api/v1\"]\n"
    "    methods: [GET, POST]\n"
    "    headers: {X-Canary: \"*\", X-A: \"a: b\", Origin: \"null\"}\n"
    "    query: {beta: 1}\n"
    "    to: {orders: 95, orders-next: 5}\n"
    "    rewrite: {strip: /api, host: orders.internal}\n"
    "    request: {set: {X-Env: prod}, add: {X-Via: \"a, b\"}, remove: X-Debug}\n"
    "    response: {remove: [Server, X-Powered-By]}\n"
    "    mirror: {orders-next: 15%}\n"
    "    cors: {origins: \"https://shop.example\", methods: [GET, PATCH], headers: X-A,"
    " expose: X-B, credentials: true, max_age: 10m}\n"
    "    gzip: true\n"
    "    rate: {limit: 100, per: 1m, burst: 200, by: header, header: x-key}\n"
    "    body_max: 1MiB\n"
    "    timeout: 1h\n"
    "    try_timeout: 1s\n"
    "    retries: 0\n"
    "    fallback: {status: 503, type: text/plain, body: \"later\\n\"}\n"
    "    idle_timeout: none\n"
    "  - id: rest\n"
    "    match: /*\n"
    "    to: legacy\n"
    "    mirror: orders\n"
    "    fallback: {service: plain}\n";

/* clang-format on */

static void what_is_shown_is_what_was_read(void **state)
{
    (void)state;
    struct table_mem *mem = table_mem_new();
    struct table_txn txn;
    struct err_note note = {{0}};
    struct buf text;
    table_txn_init(&txn, table_mem_backend(), mem, 1, false);
    if (traffic_text_apply(&txn, 1, ALL, &note) != ERR_OK) {
        fail_msg("%s", note.text);
    }
    buf_init(&text, 65536);
    assert_int_equal(traffic_show_yaml(&txn, TRAFFIC_VIEW_WHOLE, &text), ERR_OK);
    assert_int_equal(buf_append(&text, bytes_of("", 1)), ERR_OK);
    static const char head[] = "# version 1\n";
    assert_memory_equal(text.data, head, sizeof(head) - 1);
    assert_string_equal((const char *)text.data + sizeof(head) - 1, ALL);
    buf_clear(&text);
    struct json_out out;
    struct traffic_state after;
    json_out_init(&out, &text, true);
    assert_int_equal(traffic_show(&txn, TRAFFIC_VIEW_WHOLE, &out), ERR_OK);
    assert_int_equal(buf_append(&text, bytes_of("", 1)), ERR_OK);
    assert_int_equal(traffic_text_apply(&txn, 2, (const char *)text.data, &note), ERR_OK);
    assert_int_equal(traffic_state(&txn, &after), ERR_OK);
    assert_int_equal(after.version, 1); /* JSON says the same: nothing changed */
    buf_done(&text);
    table_mem_free(mem);
}

static void what_is_refused_is_shown_with_its_reason(void **state)
{
    (void)state;
    struct table_mem *mem = table_mem_new();
    struct table_txn txn;
    struct err_note note = {{0}};
    struct buf text;
    struct json_out out;
    table_txn_init(&txn, table_mem_backend(), mem, 1, false);
    assert_int_equal(traffic_text_apply(&txn, 1, "routes: [{id: a, match: /a, to: web}]", &note),
                     ERR_OK);
    traffic_text_spoil(&txn, "a");
    buf_init(&text, 65536);
    assert_int_equal(traffic_show_yaml(&txn, TRAFFIC_VIEW_WHOLE, &text), ERR_OK);
    assert_int_equal(buf_append(&text, bytes_of("", 1)), ERR_OK);
    assert_string_equal((const char *)text.data,
                        "# version 1\n"
                        "routes:\n"
                        "  # rejected by this version: the route is malformed\n"
                        "  - id: a\n"
                        "    match: /a\n"
                        "    to: web\n");
    buf_clear(&text);
    json_out_init(&out, &text, false);
    assert_int_equal(traffic_show(&txn, TRAFFIC_VIEW_WHOLE, &out), ERR_OK);
    assert_int_equal(buf_append(&text, bytes_of("", 1)), ERR_OK);
    assert_non_null(strstr((const char *)text.data, "\"refused\":\"the route is malformed\""));
    buf_done(&text);
    table_mem_free(mem);
}

static void knobs_reach_the_data_path(void **state)
{
    (void)state;
    struct traffic_table *table = traffic_text_table(ALL);
    const struct policy *policy = &traffic_table_find(table, BYTES_LITERAL("orders"))->policy;
    assert_int_equal(policy->balance.kind, BALANCE_HASH);
    assert_int_equal(policy->balance.key, BALANCE_KEY_HEADER);
    assert_int_equal(policy->breaker.ratio, 125);
    assert_int_equal(policy->breaker.open_max, CLK_S(60));
    assert_int_equal(policy->limit.queue, 0);
    assert_int_equal(policy->retry.budget_floor, 10);
    assert_true(policy->timeout == CLK_NEVER);
    assert_int_equal(policy->connect_timeout, CLK_MS(1500));
    const struct traffic_rule *rule = traffic_table_rule(table, 1);
    const struct route *route = &rule->route;
    assert_true(bytes_eq_str(route->id, "orders"));
    assert_int_equal(route->methods,
                     route_method(BYTES_LITERAL("GET")) | route_method(BYTES_LITERAL("POST")));
    assert_true(bytes_eq_str(route->request.set.at[0].text, "prod"));
    assert_int_equal(route->response.remove.count, 2);
    assert_int_equal(route->rate.per, CLK_S(60));
    assert_int_equal(route->body_max, 1024 * 1024);
    assert_int_equal(route->retries, 0);
    assert_int_equal(rule->mirror[0].upto, 150);
    assert_true(route->cors.given && !route->redirect.given && route->fallback.given);
    assert_ptr_equal(traffic_table_rule(table, 2)->fallback,
                     traffic_table_find(table, BYTES_LITERAL("plain")));
    assert_int_equal(traffic_table_rule(table, 2)->route.retries, ROUTE_RETRIES_OF_SERVICE);
    traffic_table_free(table);
}

static void a_misspelled_key_is_corrected_to_its_standard_name(void **state)
{
    (void)state;
    struct traffic_plan plan;
    struct err_note note = {{0}};
    traffic_plan_init(&plan);
    assert_int_equal(doc_traffic(BYTES_LITERAL("services: {a: {upstream: b:1}}"), 2, &plan, &note),
                     ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "did you mean \"upstreams\"?"));
    traffic_plan_done(&plan);
}

static void what_came_later_waits_for_the_clusters_level(void **state)
{
    (void)state;
    static const char *const files[][2] = {
        {"services: {web: {breaker: {codes: 500}}}", "\"codes\""},
        {"services: {web: {at: [a:1, my-loadbalancer-1234567890.eu-central-1.elb.example:80]}}",
         "this value of \"upstreams\""},
    };
    for (uint32_t i = 0; i < 4; i++) {
        uint32_t level = 1 + i % 2;
        char wanted[160] = "";
        struct traffic_plan plan;
        struct err_note note = {{0}};
        traffic_plan_init(&plan);
        if (level == 1) {
            (void)snprintf(wanted, sizeof(wanted),
                           "line 1, column 17: %s requires feature version 2, but the cluster "
                           "is at 1: see \"flotilla status\"",
                           files[i / 2][1]);
        }
        assert_int_equal(doc_traffic(bytes_of_str(files[i / 2][0]), level, &plan, &note),
                         level == 1 ? ERR_BAD_INPUT : ERR_OK);
        assert_string_equal(note.text, wanted);
        traffic_plan_done(&plan);
    }
}

static void a_tcp_port_is_rejected_while_older_nodes_are_members(void **state)
{
    (void)state;
    struct traffic_plan plan;
    struct err_note note = {{0}};
    traffic_plan_init(&plan);
    assert_int_equal(doc_traffic(BYTES_LITERAL("services: {db: {tcp: 5432}}"), 2, &plan, &note),
                     ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "\"tcp\" requires feature version 3"));
    traffic_plan_done(&plan);
}

static void the_limits_of_feature_version_3_apply_while_it_is_active(void **state)
{
    static const struct {
        const char *before;
        const char *item; /* repeated; "#" stands for a number */
        const char *after;
        unsigned most;
    } lists[] = {
        {"routes: [{to: a, match: [", "h#.example,", "]}]", 16},
        {"routes: [{match: /, to: [", "s#,", "]}]", 16},
        {"routes: [{match: /, to: a, mirror: [", "s#,", "]}]", 4},
        {"routes: [{match: /, to: a, headers: {", "h#: v,", "}}]", 16},
        {"routes: [{match: /, to: a, query: {", "q#: v,", "}}]", 16},
        {"routes: [{match: /, to: a, request: {add: {", "h#: v,", "}}}]", 16},
        {"routes: [{match: /, to: a, request: {remove: [", "h#,", "]}}]", 16},
        {"routes: [{match: /, to: a, response: {set: {h: ", "v", "}}}]", 2048},
        {"routes: [{match: /, to: a, cors: [", "'https://h#',", "]}]", 16},
        {"routes: [{match: /, to: a, cors: {origins: '*', expose: [", "h#,", "]}}]", 16},
        {"routes: [{match: /, to: a, fallback: {status: 503, body: ", "b", "}}]", 8192},
        {"defaults: {error_pages: {", "4#: <p>,", "}}", 16},
        {"defaults: {error_pages: {404: ", "<", "}}", 16384},
        {"services: {a: {upstreams: [", "'h:#',", "]}}", 256},
        {"services: {", "s#: {tcp: #},", "}", 16},
    };

    (void)state;
    for (size_t i = 0; i < 2 * COUNT_OF(lists); i++) {
        struct traffic_plan plan;
        struct err_note note = {{0}};
        struct buf file;
        buf_init(&file, SHAPE_BYTES_MAX);
        assert_int_equal(buf_append(&file, bytes_of_str(lists[i / 2].before)), ERR_OK);
        for (unsigned k = 0; k < lists[i / 2].most + i % 2; k++) {
            for (const char *c = lists[i / 2].item; *c != '\0'; c++) {
                assert_int_equal(*c == '#' ? buf_printf(&file, "%u", 10 + k)
                                           : buf_append(&file, bytes_of(c, 1)),
                                 ERR_OK);
            }
        }
        assert_int_equal(buf_append(&file, bytes_of_str(lists[i / 2].after)), ERR_OK);
        traffic_plan_init(&plan);
        assert_int_equal(doc_traffic(buf_bytes(&file), 3, &plan, &note),
                         i % 2 == 0 ? ERR_OK : ERR_BAD_INPUT);
        assert_true(i % 2 == 0 || strstr(note.text, "feature version 4") != NULL);
        traffic_plan_done(&plan);
        buf_done(&file);
    }
}

/* ---- service files --------------------------------------------------------------------------- */

#define SERVICE "name: a\nrun: b\n"

/* The file with all its defaults, as JSON or YAML; or why it is refused. */
static void show_service_file(struct bytes text, bool yaml, struct buf *ret_shown)
{
    struct arena arena;
    struct manifest manifest;
    struct bytes fields;
    struct json_out out;
    struct err_note note = {{0}};
    arena_init(&arena, 4096, 1 << 20);
    buf_init(ret_shown, 1 << 20);
    json_out_init(&out, ret_shown, false);
    enum err err = doc_manifest(text, &arena, &fields, &manifest, &note);
    err = err != ERR_OK ? buf_append(ret_shown, bytes_of_str(note.text))
          : yaml        ? manifest_show_yaml(&manifest, fields, ret_shown)
                        : manifest_show(&manifest, &out);
    assert_int_equal(err, ERR_OK);
    arena_done(&arena);
}

static void a_viewer_gets_placeholders_for_the_commands_of_a_container(void **state)
{
    (void)state;
    struct arena arena;
    struct manifest manifests[2];
    struct bytes fields;
    struct buf shown;
    struct buf refusal;
    struct json_out out;
    const char *const files[] = {
        "{name: a, build: {args: {A: hush}}, env: {B: 'secret:b'}, health: {live: {exec: [hush]}}, "
        "container: {entrypoint: [hush], args: [--password, hush]}}",
        "{name: a, image: b, container: {entrypoint: [hush], args: [--password, other]}}"};
    arena_init(&arena, 4096, 1 << 20);
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        struct err_note note = {{0}};
        assert_int_equal(
            doc_manifest(bytes_of_str(files[i]), &arena, &fields, &manifests[i], &note), ERR_OK);
    }
    buf_init(&shown, 1 << 20);
    json_out_init(&out, &shown, false);
    assert_int_equal(manifest_show_hidden(&manifests[0], &manifests[1], true, UINT32_MAX, &out),
                     ERR_OK);
    show_service_file(buf_bytes(&shown), false, &refusal);
    assert_non_null(memmem(refusal.data, refusal.len, "placeholder", strlen("placeholder")));
    assert_int_equal(buf_append(&shown, bytes_of("", 1)), ERR_OK);
    assert_null(strstr((const char *)shown.data, "hush"));
    assert_non_null(strstr((const char *)shown.data, "\"B\":\"secret:b\""));
    assert_non_null(strstr((const char *)shown.data,
                           "\"entrypoint\":[\"*** (hidden)\"],\"args\":[\"*** (changed)\"]"));
    buf_done(&refusal);
    buf_done(&shown);
    arena_done(&arena);
}

static void assert_same_service(struct bytes one, struct bytes other)
{
    struct buf shown[2];
    show_service_file(one, false, &shown[0]);
    show_service_file(other, false, &shown[1]);
    assert_int_equal(shown[0].data[0], '{');
    assert_true(bytes_eq(buf_bytes(&shown[0]), buf_bytes(&shown[1])));
    buf_done(&shown[0]);
    buf_done(&shown[1]);
}

static void service_files_mean_the_same_when_short_and_with_all_defaults(void **state)
{
    static const char *const pairs[][2] = {
        {SERVICE "scale: 3\nrestart: never",
         SERVICE "scale: {min: 3, max: 3}\nrestart: {when: never}"},
        {SERVICE "health: /up\ntest: make",
         SERVICE "health: {ready: {get: /up}}\ntest: {gate: make}"},
        {SERVICE "env: [A=1=2, B=]\nneeds: x, y", SERVICE "env: {A: 1=2, B: ''}\nneeds: [x, y]"},
        {SERVICE "route: https://Shop.example", SERVICE "route: [shop.example/*]"},
        {SERVICE "rollout: {steps: []}\nenv: {A: 'null', B: \"x\\n# y\"}",
         SERVICE "rollout: {steps: }\nenv: {A: null, B: \"x\\n# y\"}"},
        {SERVICE "rollout: {steps: none, watch: off}\nenv: [a=1, A=2]",
         SERVICE "rollout: {steps: [], watch: 0s}\nenv: {a: 1, A: 2}"},
        {SERVICE "meta: {a.B: 1}\nmetrics: /m", SERVICE "meta: {a.B: '1'}\nmetrics: '/m'"},
        {SERVICE "scale: {stabilization_window: 20s}", SERVICE "scale: {patience: 20s}"},
        {SERVICE "job:\nlimit: {cpu: 0.5}", SERVICE "job: {count: 1}\nlimit: {cpu: 500m}"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        struct buf whole;
        show_service_file(bytes_of_str(pairs[i][0]), true, &whole);
        assert_same_service(bytes_of_str(pairs[i][0]), bytes_of_str(pairs[i][1]));
        assert_same_service(bytes_of_str(pairs[i][0]), buf_bytes(&whole));
        buf_done(&whole);
    }
}

static bool accepts_metadata(size_t count, size_t value_bytes)
{
    struct buf file;
    struct buf shown;
    buf_init(&file, SHAPE_BYTES_MAX);
    CHECK_OK(buf_printf(&file, SERVICE "meta:\n"));
    for (size_t i = 0; i < count; i++) {
        CHECK_OK(buf_printf(&file, "  k%zu: '%0*d'\n", i, (int)value_bytes, 0));
    }
    show_service_file(buf_bytes(&file), false, &shown);
    const bool is_accepted = !bytes_has_prefix(buf_bytes(&shown), BYTES_LITERAL("line "));
    buf_done(&shown);
    buf_done(&file);
    return is_accepted;
}

/* Tests the limit MANIFEST_META_MAX. */
/* Tests the limit MANIFEST_META_VALUE_MAX. */
static void metadata_is_accepted_up_to_its_limits(void **state)
{
    (void)state;
    assert_true(accepts_metadata(MANIFEST_META_MAX, 1));
    assert_false(accepts_metadata(MANIFEST_META_MAX + 1, 1));
    assert_true(accepts_metadata(1, MANIFEST_META_VALUE_MAX));
    assert_false(accepts_metadata(1, MANIFEST_META_VALUE_MAX + 1));
}

static void wrong_service_files_are_refused_with_place_and_reason(void **state)
{
    static const char *const files[][2] = {
        {"name: a", "\"name\" and \"run\" (the command that starts the service) are required"},
        {SERVICE "scale: {mxa: 2}",
         "line 3, column 9: unknown name \"mxa\": did you mean \"max\"?"},
        {SERVICE "scale: {stabilization_window: 1s, patience: 1s}",
         "line 3, column 35: scale.patience is the old name of scale.stabilization_window"},
        {SERVICE "env: [A=1, B]", "line 3, column 7: expected a mapping of keys to values"},
        {SERVICE "needs: ['registry:etcd']", "line 3, column 9: expected registry:consul, "},
        {SERVICE "meta: {flotilla-release: 1}", "line 3, column 8: container_ports and keys"},
        {SERVICE "metrics: true", "line 3, column 10: expected a URL path"},
        {SERVICE "metrics: /a\nmeta: {metrics_path: /b}", "both \"metrics\" and \"meta\""},
        {SERVICE "ports: [a]\nmeta: {a_port: 1}", "\"meta\" has the key NAME_port"},
        {SERVICE "listen: none\nmetrics: /a", "\"meta\" and \"metrics\" are not allowed"},
        {SERVICE "listen: none\nstop: {delay: 1s}", "\"stop.delay\" is not allowed"},
        {SERVICE "env: {PORT: 80}", "line 3, column 7: PORT is assigned automatically"},
        {SERVICE "route: [/a, '/b/{id}']", "line 3, column 13: no request can match this"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct buf said;
        show_service_file(bytes_of_str(files[i][0]), false, &said);
        assert_memory_equal(said.data, files[i][1], strlen(files[i][1]));
        buf_done(&said);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parts_know_their_place),
        cmocka_unit_test(a_viewer_gets_placeholders_for_the_commands_of_a_container),
        cmocka_unit_test(wrong_files_are_refused_with_place_and_reason),
        cmocka_unit_test(values_are_read_as_people_write_them),
        cmocka_unit_test(what_means_the_same_is_the_same),
        cmocka_unit_test(a_misspelled_key_is_corrected_to_its_standard_name),
        cmocka_unit_test(what_came_later_waits_for_the_clusters_level),
        cmocka_unit_test(a_tcp_port_is_rejected_while_older_nodes_are_members),
        cmocka_unit_test(the_limits_of_feature_version_3_apply_while_it_is_active),
        cmocka_unit_test(what_is_shown_is_what_was_read),
        cmocka_unit_test(what_is_refused_is_shown_with_its_reason),
        cmocka_unit_test(knobs_reach_the_data_path),
        cmocka_unit_test(service_files_mean_the_same_when_short_and_with_all_defaults),
        cmocka_unit_test(metadata_is_accepted_up_to_its_limits),
        cmocka_unit_test(wrong_service_files_are_refused_with_place_and_reason),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
