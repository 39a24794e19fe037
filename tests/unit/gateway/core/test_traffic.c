/* Tests of core/traffic: changes, versions, going back, orders; and the bytes of it all. */
#include "traffic/traffic_table.h"

#include "traffic_rows.h"
#include "world.h"

#include <stdio.h>

static struct bytes str(const char *text)
{
    return bytes_of_str(text);
}

static enum err put(struct world *w, const char *id, const char *match, const char *service)
{
    assert_int_equal(route_put(&w->body, id, match, service), ERR_OK);
    return world_run(w, TRAFFIC_CMD_CHANGE);
}

static enum err put_if(struct world *w, uint64_t version, const char *id, const char *service)
{
    struct buf fields;
    buf_init(&fields, 1024);
    assert_int_equal(traffic_change_begin(version, str("why"), &w->body), ERR_OK);
    struct bytes row = route_fields(&fields, "/*", service);
    assert_int_equal(traffic_change_put(TABLE_ROUTES, str(id), row, &w->body), ERR_OK);
    buf_done(&fields);
    return world_run(w, TRAFFIC_CMD_CHANGE);
}

static enum err remove_route(struct world *w, const char *id)
{
    assert_int_equal(traffic_change_begin(0, str(""), &w->body), ERR_OK);
    assert_int_equal(traffic_change_remove(TABLE_ROUTES, str(id), &w->body), ERR_OK);
    return world_run(w, TRAFFIC_CMD_CHANGE);
}

static enum err back(struct world *w, uint64_t version)
{
    assert_int_equal(traffic_rollback_encode(version, &w->body), ERR_OK);
    return world_run(w, TRAFFIC_CMD_ROLLBACK);
}

/* The one service of a route; "-": there is no such route. */
static const char *service_of(struct world *w, const char *id)
{
    static char name[64];
    struct arena arena;
    struct traffic_row row;
    struct route route;
    const char *reason = NULL;
    if (traffic_get(&w->txn, TABLE_ROUTES, str(id), &row) == ERR_NOT_FOUND) {
        return "-";
    }
    arena_init(&arena, 4096, 65536);
    assert_int_equal(route_load(row.fields, &arena, &route, &reason), ERR_OK);
    assert_int_equal(bytes_to_cstr(route.to.at[0].name, name, sizeof(name)), ERR_OK);
    arena_done(&arena);
    return name;
}

static struct traffic_state state_of(struct world *w)
{
    struct traffic_state state;
    assert_int_equal(traffic_state(&w->txn, &state), ERR_OK);
    return state;
}

static void each_change_is_a_version(void **state)
{
    struct world *w = *state;
    assert_int_equal(state_of(w).version, 0);
    assert_int_equal(put(w, "a", "/*", "one"), ERR_OK);
    assert_int_equal(w->result.result.value, 1);
    assert_int_equal(world_changes_of(w, TABLE_ROUTES, str("a")), 1);
    assert_int_equal(put(w, "a", "/*", "one"), ERR_OK); /* nothing new */
    assert_int_equal(w->result.result.value, 1);
    assert_int_equal(w->change_count, 0);
    assert_int_equal(put(w, "a", "/*", "two"), ERR_OK);
    assert_int_equal(w->result.result.value, 2);
    struct traffic_row row;
    assert_int_equal(traffic_get(&w->txn, TABLE_ROUTES, str("a"), &row), ERR_OK);
    assert_int_equal(row.created, 1);
    assert_int_equal(row.changed, 2);
    assert_int_equal(remove_route(w, "a"), ERR_OK);
    assert_int_equal(remove_route(w, "a"), ERR_NOT_FOUND);
    assert_string_equal(w->result.result.reason, "no such route: \"a\"");
    struct traffic_state now = state_of(w);
    assert_int_equal(now.version, 3);
    assert_int_equal(now.routes, 0);
    assert_int_equal(now.bytes, 0);
}

static void a_change_is_all_or_nothing(void **state)
{
    struct world *w = *state;
    struct buf fields;
    buf_init(&fields, 1024);
    assert_int_equal(traffic_change_begin(0, str(""), &w->body), ERR_OK);
    struct bytes good = route_fields(&fields, "/*", "web");
    assert_int_equal(traffic_change_put(TABLE_ROUTES, str("good"), good, &w->body), ERR_OK);
    buf_clear(&fields);
    struct bytes bad = route_fields(&fields, "no-path", "web");
    assert_int_equal(traffic_change_put(TABLE_ROUTES, str("bad"), bad, &w->body), ERR_OK);
    assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE), ERR_BAD_INPUT);
    assert_string_equal(w->result.result.reason, "the route is malformed: \"bad\"");
    assert_string_equal(service_of(w, "good"), "-");
    assert_int_equal(w->change_count, 0);
    buf_done(&fields);
}

static void who_does_not_know_the_newest_version_is_refused(void **state)
{
    struct world *w = *state;
    assert_int_equal(put(w, "a", "/*", "one"), ERR_OK);
    assert_int_equal(put_if(w, 1, "a", "two"), ERR_OK);
    assert_int_equal(put_if(w, 1, "a", "three"), ERR_CONFLICT);
    assert_string_equal(service_of(w, "a"), "two");
}

static void every_version_can_be_brought_back(void **state)
{
    struct world *w = *state;
    assert_int_equal(put(w, "a", "/*", "one"), ERR_OK);
    assert_int_equal(put(w, "b", "/b", "two"), ERR_OK);
    assert_int_equal(put(w, "a", "/*", "three"), ERR_OK);
    assert_int_equal(remove_route(w, "b"), ERR_OK);
    assert_int_equal(put(w, "a", "/*", "four"), ERR_OK);
    assert_int_equal(back(w, 2), ERR_OK); /* version 6 */
    assert_int_equal(w->result.result.value, 6);
    assert_string_equal(service_of(w, "a"), "one");
    assert_string_equal(service_of(w, "b"), "two");
    struct traffic_row row;
    assert_int_equal(traffic_get(&w->txn, TABLE_ROUTES, str("b"), &row), ERR_OK);
    assert_int_equal(row.created, 2); /* as old as it was */
    assert_int_equal(back(w, 5), ERR_OK);
    assert_string_equal(service_of(w, "a"), "four");
    assert_string_equal(service_of(w, "b"), "-");
    assert_int_equal(back(w, 0), ERR_OK);
    assert_string_equal(service_of(w, "a"), "-");
    assert_int_equal(state_of(w).routes, 0);
    assert_int_equal(back(w, 9), ERR_NOT_FOUND);
    assert_int_equal(back(w, 8), ERR_OK); /* it is so already */
    assert_int_equal(w->result.result.value, 8);
}

struct seen {
    uint64_t first;
    uint64_t last;
    uint32_t count;
};

static enum err see(void *context, const struct traffic_version *version)
{
    struct seen *seen = context;
    seen->first = seen->count == 0 ? version->number : seen->first;
    seen->last = version->number;
    seen->count++;
    return ERR_OK;
}

static void only_the_last_versions_are_kept(void **state)
{
    struct world *w = *state;
    char service[16];
    size_t rows = 0;
    for (int i = 1; i <= TRAFFIC_VERSIONS_MAX + 20; i++) {
        (void)snprintf(service, sizeof(service), "s%d", i);
        assert_int_equal(put(w, "a", "/*", service), ERR_OK);
        rows = i == TRAFFIC_VERSIONS_MAX + 1 ? table_mem_count(w->mem) : rows;
    }
    assert_int_equal(table_mem_count(w->mem), rows);
    struct seen seen = {0};
    assert_int_equal(traffic_versions(&w->txn, see, &seen), ERR_OK);
    assert_int_equal(seen.count, TRAFFIC_VERSIONS_MAX);
    assert_int_equal(seen.last, TRAFFIC_VERSIONS_MAX + 20);
    assert_int_equal(back(w, seen.first - 2), ERR_NOT_FOUND);
    assert_int_equal(back(w, seen.first - 1), ERR_OK);
    assert_string_equal(service_of(w, "a"), "s20");
}

/* Random changes, and random steps back: always what a copy of that time says. */
static void going_back_is_exact(void **state)
{
    struct world *w = *state;

    enum {
        STEPS = 60,
        ROUTES = 5
    };

    char names[STEPS * 2][ROUTES][8];
    struct rnd rnd;
    rnd_init(&rnd, 7);
    memset(names, 0, sizeof(names));
    for (uint64_t step = 0; step < STEPS; step++) {
        char id[2] = {(char)('a' + (char)rnd_below(&rnd, ROUTES)), '\0'};
        char service[8];
        (void)snprintf(service, sizeof(service), "s%d", (int)rnd_below(&rnd, 4));
        uint64_t version = state_of(w).version;
        if (rnd_below(&rnd, 4) == 0) {
            uint64_t to = rnd_below(&rnd, version + 1);
            assert_int_equal(back(w, to), ERR_OK);
            memcpy(names[w->result.result.value], names[to], sizeof(names[0]));
        } else {
            bool gone = rnd_below(&rnd, 3) == 0;
            enum err err = gone ? remove_route(w, id) : put(w, id, "/*", service);
            assert_true(err == ERR_OK || (gone && err == ERR_NOT_FOUND));
            uint64_t now = state_of(w).version;
            memmove(names[now], names[version], sizeof(names[0]));
            (void)snprintf(names[now][id[0] - 'a'], sizeof(service), "%s", gone ? "" : service);
        }
        for (int i = 0; i < ROUTES; i++) {
            char of[2] = {(char)('a' + i), '\0'};
            const char *expected = names[state_of(w).version][i];
            assert_string_equal(service_of(w, of), expected[0] == '\0' ? "-" : expected);
        }
    }
}

static void routes_policies_and_orders_meet_in_the_table(void **state)
{
    struct world *w = *state;
    struct buf fields;
    buf_init(&fields, 1024);
    assert_int_equal(put(w, "a", "shop.example/api/*", "cart"), ERR_OK);
    assert_int_equal(traffic_change_begin(0, str(""), &w->body), ERR_OK);
    struct bytes all = policy_fields(&fields, 5000);
    assert_int_equal(traffic_change_put(TABLE_POLICIES, str("*"), all, &w->body), ERR_OK);
    buf_clear(&fields);
    struct bytes own = policy_fields(&fields, 7000);
    assert_int_equal(traffic_change_put(TABLE_POLICIES, str("slow"), own, &w->body), ERR_OK);
    assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE), ERR_OK);
    struct traffic_order order = {str("cart"), str("cart-1"), BREAKER_FORCED_OPEN};
    assert_int_equal(traffic_order_encode(&order, &w->body), ERR_OK);
    assert_int_equal(world_run(w, TRAFFIC_CMD_ORDER), ERR_OK);
    struct traffic_table *table = NULL;
    assert_int_equal(traffic_table_build(&w->txn, &table), ERR_OK);
    const struct traffic_service *cart = traffic_table_find(table, str("cart"));
    assert_int_equal(cart->policy.timeout, CLK_S(5));
    assert_true(bytes_eq_str(cart->orders->order.instance, "cart-1"));
    assert_int_equal(traffic_table_find(table, str("slow"))->policy.timeout, CLK_S(7));
    assert_int_equal(traffic_table_find(table, str("other"))->policy.timeout, CLK_S(5));
    struct traffic_match match;
    struct traffic_ask ask = {.host = str("SHOP.example."), .path = str("/api/x")};
    assert_true(traffic_table_match(table, &ask, &match));
    assert_ptr_equal(traffic_rule_pick(match.rule, 123), cart);
    traffic_table_free(table);
    order.order = BREAKER_AUTO;
    assert_int_equal(traffic_order_encode(&order, &w->body), ERR_OK);
    assert_int_equal(world_run(w, TRAFFIC_CMD_ORDER), ERR_OK);
    assert_int_equal(world_changes(w, TABLE_ORDERS), 1);
    buf_done(&fields);
}

/* The row as another version may have written it: with a field that this one does not know. */
static void spoil(struct world *w, enum table_id table, const char *key, bool all)
{
    static const uint8_t unknown[] = {200, 0, 0};
    static const uint8_t head[] = {1, 1, 1};
    struct bytes row;
    struct buf copy;
    buf_init(&copy, 1024);
    assert_int_equal(table_get(&w->txn, table, str(key), &row), ERR_OK);
    assert_int_equal(buf_append(&copy, all ? bytes_of(head, sizeof(head)) : row), ERR_OK);
    assert_int_equal(buf_append(&copy, bytes_of(unknown, sizeof(unknown))), ERR_OK);
    assert_int_equal(table_put(&w->txn, table, str(key), buf_bytes(&copy)), ERR_OK);
    buf_done(&copy);
}

static const struct traffic_rule *rule_for(const struct traffic_table *table, const char *path)
{
    struct traffic_match match;
    const struct traffic_ask ask = {.host = str("h"), .path = str(path)};
    assert_true(traffic_table_match(table, &ask, &match));
    return match.rule;
}

static void what_this_version_refuses_costs_nothing_else(void **state)
{
    struct world *w = *state;
    struct buf fields;
    buf_init(&fields, 1024);
    assert_int_equal(put(w, "all", "/*", "web"), ERR_OK);
    assert_int_equal(put(w, "admin", "/admin/*", "login"), ERR_OK);
    assert_int_equal(put(w, "lost", "/lost/*", "none"), ERR_OK);
    assert_int_equal(traffic_change_begin(0, str(""), &w->body), ERR_OK);
    struct bytes policy = policy_fields(&fields, 7000);
    assert_int_equal(traffic_change_put(TABLE_POLICIES, str("web"), policy, &w->body), ERR_OK);
    assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE), ERR_OK);
    spoil(w, TABLE_ROUTES, "admin", false);
    spoil(w, TABLE_ROUTES, "lost", true);
    spoil(w, TABLE_POLICIES, "web", false);
    struct traffic_table *table = NULL;
    assert_int_equal(traffic_table_build(&w->txn, &table), ERR_OK);
    /* The broader route does not get what the refused one is for. */
    assert_string_equal(rule_for(table, "/admin/x")->fault, "the route is malformed");
    assert_null(rule_for(table, "/x")->fault);
    assert_true(bytes_eq_str(rule_for(table, "/lost")->route.id, "all"));
    assert_int_equal(traffic_table_rules(table), 2);
    assert_true(traffic_table_find(table, str("web"))->policy.timeout == CLK_NEVER);
    const struct traffic_refused *refused = traffic_table_refused(table);
    assert_true(bytes_eq_str(refused->key, "lost") && refused->lost);
    refused = refused->next;
    assert_true(bytes_eq_str(refused->key, "admin") && !refused->lost);
    refused = refused->next;
    assert_true(refused->table == TABLE_POLICIES && bytes_eq_str(refused->key, "web"));
    assert_null(refused->next);
    traffic_table_free(table);
    buf_done(&fields);
}

static enum err give_order(struct world *w, const char *service, uint8_t what)
{
    const struct traffic_order order = {.service = str(service), .order = what};
    assert_int_equal(traffic_order_encode(&order, &w->body), ERR_OK);
    return world_run(w, TRAFFIC_CMD_ORDER);
}

/* Tests the limit TRAFFIC_ORDERS_MAX. */
static void an_order_can_be_changed_when_no_other_has_room(void **state)
{
    struct world *w = *state;
    for (int i = 0; i < TRAFFIC_ORDERS_MAX; i++) {
        char service[16];
        (void)snprintf(service, sizeof(service), "s%d", i);
        assert_int_equal(give_order(w, service, BREAKER_FORCED_OPEN), ERR_OK);
    }
    assert_int_equal(give_order(w, "more", BREAKER_FORCED_OPEN), ERR_FULL);
    assert_int_equal(give_order(w, "s7", BREAKER_FORCED_CLOSED), ERR_OK);
    assert_int_equal(give_order(w, "s7", BREAKER_AUTO), ERR_OK);
    assert_int_equal(give_order(w, "more", BREAKER_FORCED_OPEN), ERR_OK);
}

static void assert_bytes(struct bytes found, struct bytes expected)
{
    assert_int_equal(found.len, expected.len);
    assert_memory_equal(found.data, expected.data, expected.len);
}

/* These bytes are in logs and snapshots: they never change their meaning. */
static void commands_and_rows_keep_their_bytes(void **state)
{
    struct world *w = *state;
    assert_int_equal(route_put(&w->body, "r", "a/*", "web"), ERR_OK);
    static const uint8_t body[] = {
        1,  0, 0,   0, 0,   0,   0,   0, 0, 4, 't', 'e', 's', 't',     /* any version, the note */
        10, 1, 'r', 1, 15,                                             /* the route, 15 bytes */
        1,  4, 0,   3, 'a', '/', '*', 5, 5, 0, 3,   'w', 'e', 'b', 1}; /* match, to */
    assert_bytes(buf_bytes(&w->body), bytes_of(body, sizeof(body)));
    assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE), ERR_OK);
    struct bytes row;
    assert_int_equal(table_get(&w->txn, TABLE_ROUTES, str("r"), &row), ERR_OK);
    static const uint8_t stored[] = {1,   1, 1, 1, 4, 0,   3,   'a', '/',
                                     '*', 5, 5, 0, 3, 'w', 'e', 'b', 1};
    assert_bytes(row, bytes_of(stored, sizeof(stored)));
    static const uint8_t zero[8] = {0};
    assert_int_equal(table_get(&w->txn, TABLE_TRAFFIC, bytes_of(zero, 8), &row), ERR_OK);
    static const uint8_t summary[] = {1, 1, 0, 0, 0, 0,  0, 0, 0, 1, 0, 0,  0, 0,
                                      0, 0, 0, 1, 0, 0,  0, 0, 0, 0, 0, 16, 0, 0,
                                      0, 0, 0, 0, 0, 10, 0, 0, 0, 0, 0, 0,  0};
    assert_bytes(row, bytes_of(summary, sizeof(summary)));
}

/* Requests come in normal form; rows that are stored keep what was written. */
static void places_are_compared_in_normal_form(void **state)
{
    struct world *w = *state;
    assert_int_equal(put(w, "a", "/%7eanna/%c3%b8/*,/x%2fy", "one"), ERR_OK);
    struct traffic_table *table = NULL;
    struct traffic_match match;
    assert_int_equal(traffic_table_build(&w->txn, &table), ERR_OK);
    static const char *const paths[] = {"/~anna/%C3%B8", "/~anna/%C3%B8/b", "/x%2Fy"};
    for (size_t i = 0; i < 3; i++) {
        const struct traffic_ask ask = {.path = str(paths[i]), .method = 1};
        assert_true(traffic_table_match(table, &ask, &match));
    }
    assert_true(bytes_eq_str(match.rule->route.match.at[1].name, "/x%2fy"));
    traffic_table_free(table);
}

/* Older programs refuse a setting that they do not know, and replicas must judge alike. */
static void what_came_later_needs_a_body_of_its_level(void **state)
{
    struct world *w = *state;
    static const uint8_t codes[] = {6, 4, 0, 13, 1, 0, 2}; /* breaker: {codes: 500} */
    struct bytes fields = bytes_of(codes, sizeof(codes));
    assert_null(traffic_newer(TABLE_POLICIES, fields, 2));
    assert_string_equal(traffic_newer(TABLE_POLICIES, fields, 1)->name, "codes");
    for (uint8_t level = 1; level <= 2; level++) {
        assert_int_equal(traffic_change_begin(0, str(""), &w->body), ERR_OK);
        assert_int_equal(traffic_change_put(TABLE_POLICIES, str("web"), fields, &w->body), ERR_OK);
        assert_int_equal(w->body.data[0], 2);
        w->body.data[0] = level;
        assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE), level == 1 ? ERR_BAD_INPUT : ERR_OK);
        assert_string_equal(w->result.result.reason,
                            level == 1 ? "the policy is malformed: \"web\"" : "");
    }
}

/* A node at level 2 rejects these rows, so every replica must reject them in a body of level 2. */
static void a_path_pattern_needs_a_body_of_the_third_level(void **state)
{
    struct world *w = *state;
    static const char *const places[] = {"/*", "/a/*", "/*.js", "/a/*/b"};
    struct buf fields;
    buf_init(&fields, SHAPE_BYTES_MAX);
    for (size_t i = 0; i < COUNT_OF(places); i++) {
        const struct shape_item place = {.name = str(places[i])};
        const uint8_t level = i < 2 ? 1 : 3;
        buf_clear(&fields);
        assert_int_equal(
            route_plain(&(struct shape_list){&place, 1}, str("web"), (struct bytes){0}, &fields),
            ERR_OK);
        for (uint8_t version = 2; version <= 3; version++) {
            assert_int_equal(traffic_change_begin(0, str(""), &w->body), ERR_OK);
            assert_int_equal(
                traffic_change_put(TABLE_ROUTES, str("r"), buf_bytes(&fields), &w->body), ERR_OK);
            assert_int_equal(w->body.data[0], level);
            w->body.data[0] = version;
            assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE),
                             version < level ? ERR_BAD_INPUT : ERR_OK);
        }
    }
    buf_done(&fields);
}

static void more_than_16_hosts_need_a_body_of_the_fourth_level(void **state)
{
    struct world *w = *state;
    struct shape_item places[17];
    struct buf fields;
    buf_init(&fields, SHAPE_BYTES_MAX);
    for (size_t i = 0; i < COUNT_OF(places); i++) {
        places[i] = (struct shape_item){.name = str("/a")};
    }
    const struct shape_list match = {places, COUNT_OF(places)};
    assert_int_equal(route_plain(&match, str("web"), (struct bytes){0}, &fields), ERR_OK);
    for (uint8_t version = 3; version <= 4; version++) {
        assert_int_equal(traffic_change_begin(0, str(""), &w->body), ERR_OK);
        assert_int_equal(traffic_change_put(TABLE_ROUTES, str("r"), buf_bytes(&fields), &w->body),
                         ERR_OK);
        assert_int_equal(w->body.data[0], 4);
        w->body.data[0] = version;
        assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE), version == 3 ? ERR_BAD_INPUT : ERR_OK);
    }
    buf_done(&fields);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(each_change_is_a_version),
        WORLD_TEST(a_change_is_all_or_nothing),
        WORLD_TEST(who_does_not_know_the_newest_version_is_refused),
        WORLD_TEST(every_version_can_be_brought_back),
        WORLD_TEST(only_the_last_versions_are_kept),
        WORLD_TEST(going_back_is_exact),
        WORLD_TEST(more_than_16_hosts_need_a_body_of_the_fourth_level),
        WORLD_TEST(routes_policies_and_orders_meet_in_the_table),
        WORLD_TEST(what_this_version_refuses_costs_nothing_else),
        WORLD_TEST(an_order_can_be_changed_when_no_other_has_room),
        WORLD_TEST(places_are_compared_in_normal_form),
        WORLD_TEST(what_came_later_needs_a_body_of_its_level),
        WORLD_TEST(a_path_pattern_needs_a_body_of_the_third_level),
        WORLD_TEST(commands_and_rows_keep_their_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
