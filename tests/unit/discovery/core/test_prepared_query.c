/* Tests of core/prepared_query: its bytes, its bounds, and what a removal leaves behind. */
#include "prepared_query/prepared_query.h"

#include "lock/lock.h"
#include "world.h"

#include <stdio.h>

#define OK(call) assert_int_equal((call), ERR_OK)

static const struct access_id SESSION = {{[7] = 1}};

static enum err put_query(struct world *w, uint16_t kind, uint32_t number, const char *name,
                          bool bound)
{
    struct prepared_query query = {
        .name = bytes_of_str(name), .session = SESSION, .has_session = bound};
    put_u32(query.id.bytes, number);
    OK(prepared_query_put_encode(&query, &w->body));
    return world_run(w, kind);
}

static enum err count_row(void *context, struct bytes key, struct bytes row)
{
    (void)key;
    (void)row;
    ++*(size_t *)context;
    return ERR_OK;
}

static void a_sessions_queries_are_limited_and_end_with_it(void **state)
{
    struct world *w = *state;
    size_t rows = 0;
    OK(lock_create_encode(&(struct lock_session){.id = SESSION, .node = 1}, &w->body));
    OK(world_run(w, LOCK_CMD_CREATE));
    for (uint32_t i = 0; i < PREPARED_QUERY_OF_SESSION_MAX; i++) {
        OK(put_query(w, PREPARED_QUERY_CMD_CREATE, i, "", true));
    }
    assert_int_equal(put_query(w, PREPARED_QUERY_CMD_CREATE, 999, "", true), ERR_FULL);
    OK(put_query(w, PREPARED_QUERY_CMD_UPDATE, 1, "goes", true));
    OK(put_query(w, PREPARED_QUERY_CMD_UPDATE, 2, "stays", false));
    OK(lock_end_encode(lock_session_number(&SESSION), 0, &w->body));
    OK(world_run(w, LOCK_CMD_END));
    OK(table_each(&w->txn, TABLE_QUERIES, bytes_of(NULL, 0), count_row, &rows));
    assert_int_equal(rows, 3); /* the one that stays, its name, the count */
}

/* Tests the limit PREPARED_QUERY_COUNT_MAX. */
static void a_cluster_stores_queries_up_to_the_limit(void **state)
{
    struct world *w = *state;
    char name[16];
    for (uint32_t i = 0; i < PREPARED_QUERY_COUNT_MAX; i++) {
        (void)snprintf(name, sizeof(name), "q%u", i);
        OK(put_query(w, PREPARED_QUERY_CMD_CREATE, i, name, false));
    }
    assert_int_equal(
        put_query(w, PREPARED_QUERY_CMD_CREATE, PREPARED_QUERY_COUNT_MAX, "surplus", false),
        ERR_FULL);
    assert_string_equal(w->result.result.reason, "there are at most 65536 prepared queries");
    OK(put_query(w, PREPARED_QUERY_CMD_UPDATE, 1, "renamed", false));
}

static void the_body_format_is_fixed_and_truncation_is_rejected(void **state)
{
    struct world *w = *state;
    const struct prepared_query query = {
        .name = BYTES_LITERAL("n"),
        .service = BYTES_LITERAL("s"),
        .only_passing = true,
        .lists = {[PREPARED_QUERY_NODE_META] = {BYTES_LITERAL("\1k\1v"), 1}}};
    const struct bytes end =
        BYTES_LITERAL("\x10\0\0\0\0\1n\0\1s\0\0\0\0\0\0\0\0\0\0\0\1\0\4\1k\1v\0\0\0");
    const size_t head = 1 + 2 * ACCESS_ID_BYTES + ACCESS_HASH_BYTES;
    for (size_t len = 1; len < head + end.len; len++) {
        OK(prepared_query_put_encode(&query, &w->body));
        w->body.len = len;
        assert_int_equal(world_run(w, PREPARED_QUERY_CMD_CREATE), ERR_BAD_INPUT);
    }
    OK(prepared_query_put_encode(&query, &w->body));
    assert_true(bytes_eq(bytes_from(buf_bytes(&w->body), head), end));
    OK(world_run(w, PREPARED_QUERY_CMD_CREATE));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(a_sessions_queries_are_limited_and_end_with_it),
        WORLD_TEST(a_cluster_stores_queries_up_to_the_limit),
        WORLD_TEST(the_body_format_is_fixed_and_truncation_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
