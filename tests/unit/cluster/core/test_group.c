/* Tests of core/group: the table of the data groups and its commands. */
#include "group/group.h"

#include "member/member.h"
#include "setting/setting.h"
#include "world.h"

#include <stdio.h>

static void add_members(struct world *w, uint32_t count)
{
    for (uint32_t i = 1; i <= count; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "n%u", i);
        struct member m = {.node = i, .state = MEMBER_ALIVE, .name = bytes_of_str(name)};
        assert_int_equal(member_put_encode(&m, &w->body), ERR_OK);
        assert_int_equal(world_run(w, MEMBER_CMD_PUT), ERR_OK);
    }
}

static int set_up(void **state)
{
    int err = world_set_up(state);
    add_members(*state, 6);
    return err;
}

static enum err create(struct world *w, const raft_node_id *nodes, uint32_t count)
{
    assert_int_equal(group_create_encode(7, nodes, count, &w->body), ERR_OK);
    return world_run(w, GROUP_CMD_CREATE);
}

/* On nodes 1, 2 and 3. */
static raft_group_id create_one(struct world *w)
{
    assert_int_equal(create(w, (const raft_node_id[]){1, 2, 3}, 3), ERR_OK);
    return (raft_group_id)w->result.result.value;
}

static enum err wish(struct world *w, raft_group_id id, raft_node_id from, raft_node_id to,
                     raft_node_id leader)
{
    struct group_wish wanted = {.group = id, .from = from, .to = to, .leader = leader};
    assert_int_equal(group_wish_encode(&wanted, &w->body), ERR_OK);
    return world_run(w, GROUP_CMD_WISH);
}

static enum err take_away(struct world *w, raft_group_id id, bool again)
{
    assert_int_equal(group_remove_encode(id, again, &w->body), ERR_OK);
    return world_run(w, GROUP_CMD_REMOVE);
}

/* "1v 2l": who is in the configuration. */
static struct group_observed seen_of(raft_group_id id, raft_index index, raft_term term,
                                     const char *text)
{
    struct group_observed seen = {
        .group = id, .config_index = index, .term = term, .leader = (raft_node_id)(text[0] - '0')};
    for (; text[0] != '\0'; text += text[2] == ' ' ? 3 : 2) {
        seen.members[seen.member_count++] =
            (struct group_member){.node = (raft_node_id)(text[0] - '0'),
                                  .storage_id = 100u + (raft_node_id)(text[0] - '0'),
                                  .role = text[1] == 'v' ? RAFT_VOTER : RAFT_LEARNER};
    }
    return seen;
}

static void observe(struct world *w, raft_group_id id, raft_index index, raft_term term,
                    const char *text)
{
    struct group_observed seen = seen_of(id, index, term, text);
    assert_int_equal(group_observed_encode(&seen, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_OBSERVED), ERR_OK);
}

static struct group get(struct world *w, raft_group_id id)
{
    struct group group = {.id = 0};
    assert_int_equal(group_get(&w->txn, id, &group), ERR_OK);
    return group;
}

static uint32_t count_of(struct world *w)
{
    raft_group_id next = 0;
    uint32_t count = 0;
    assert_int_equal(group_numbers(&w->txn, &next, &count), ERR_OK);
    return count;
}

static uint64_t wanted_groups(struct world *w)
{
    uint64_t value = 0;
    assert_int_equal(setting_u64(&w->txn, SETTING_GROUPS, &value), ERR_OK);
    return value;
}

static void assert_replicas(struct world *w, raft_group_id id, const char *wanted)
{
    struct group g = get(w, id);
    char text[64] = "";
    for (uint32_t i = 0; i < g.replica_count; i++) {
        size_t len = strlen(text);
        (void)snprintf(text + len, sizeof(text) - len, "%u%s ", g.replicas[i],
                       g.replicas[i] == g.leader ? "*" : "");
    }
    assert_string_equal(text, wanted);
}

static void ids_rise_and_never_come_back(void **state)
{
    struct world *w = *state;
    assert_int_equal(create_one(w), 2);
    assert_int_equal(create_one(w), 3);
    assert_int_equal(world_changes(w, TABLE_GROUPS), 2); /* and the numbers */
    assert_int_equal(count_of(w), 2);
    assert_int_equal(take_away(w, 3, false), ERR_OK);
    assert_int_equal(take_away(w, 3, false), ERR_NOT_FOUND);
    assert_int_equal(take_away(w, 0, false), ERR_NOT_FOUND);
    assert_int_equal(count_of(w), 1);
    assert_int_equal(create_one(w), 4);
    raft_group_id next = 0;
    uint32_t count = 0;
    assert_int_equal(group_numbers(&w->txn, &next, &count), ERR_OK);
    assert_int_equal(next, 5);
}

static void no_more_groups_are_made_than_wanted(void **state)
{
    struct world *w = *state;
    assert_int_equal(wanted_groups(w), 8);
    for (uint32_t i = 0; i < 8; i++) {
        assert_int_equal(create_one(w), GROUP_FIRST_ID + i);
    }
    assert_int_equal(create(w, (const raft_node_id[]){1}, 1), ERR_EXISTS);
    assert_int_equal(group_add_encode(2, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_ADD), ERR_OK);
    assert_int_equal(w->result.result.value, 10);
    assert_int_equal(create_one(w), 10);
    /* One that a person removes is not made anew, one whose founder was lost is. */
    assert_int_equal(take_away(w, 5, true), ERR_OK);
    assert_int_equal(wanted_groups(w), 10);
    assert_int_equal(take_away(w, 6, false), ERR_OK);
    assert_int_equal(wanted_groups(w), 9);
}

/* Tests the limit GROUP_COUNT_MAX. */
static void more_groups_than_nodes_have_places_for_are_refused_with_the_number(void **state)
{
    struct world *w = *state;
    char limit[16];
    (void)snprintf(limit, sizeof(limit), " %d ", GROUP_COUNT_MAX);
    assert_int_equal(setting_info(SETTING_GROUPS)->max, GROUP_COUNT_MAX);
    assert_int_equal(group_add_encode(GROUP_COUNT_MAX, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_ADD), ERR_FULL);
    assert_non_null(strstr(w->result.result.reason, limit));
    assert_int_equal(group_add_encode(GROUP_COUNT_MAX - 8, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_ADD), ERR_OK);
    assert_int_equal(group_add_encode(1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_ADD), ERR_FULL);
}

static void a_group_serves_when_all_wished_replicas_vote(void **state)
{
    struct world *w = *state;
    raft_group_id id = create_one(w);
    observe(w, id, 1, 1, "1v");
    observe(w, id, 2, 1, "1v 2l 3l");
    assert_int_equal(get(w, id).state, GROUP_FORMING);
    observe(w, id, 4, 1, "1v 2v 3v");
    struct group g = get(w, id);
    assert_int_equal(g.state, GROUP_SERVING);
    assert_true(group_is_settled(&g));
    assert_int_equal(take_away(w, id, true), ERR_CONFLICT);
    /* It goes on serving while it changes. */
    assert_int_equal(wish(w, id, 3, 4, 0), ERR_OK);
    observe(w, id, 6, 1, "1v 2v 3v 4v");
    g = get(w, id);
    assert_int_equal(g.state, GROUP_SERVING);
    assert_true(group_is_whole(&g));
    assert_false(group_is_settled(&g));
}

static void a_group_is_lost_with_the_disks_of_most_of_its_voters(void **state)
{
    struct world *w = *state;
    raft_group_id id = create_one(w);
    observe(w, id, 5, 1, "1v 2v 3v 4l");
    struct group g = get(w, id);
    struct group_disk disks[] = {{1, 101, true}, {2, 102, true}, {3, 103, false}, {4, 104, true}};
    assert_int_equal(group_fate(&g, disks, 4), GROUP_LIVES);
    disks[1].alive = false;
    assert_int_equal(group_fate(&g, disks, 4), GROUP_WAITS);
    disks[1] = (struct group_disk){2, 202, true}; /* an empty one */
    assert_int_equal(group_fate(&g, disks, 4), GROUP_WAITS);
    disks[2] = (struct group_disk){3, 203, true};
    assert_int_equal(group_fate(&g, disks, 4), GROUP_LOST);
    assert_int_equal(group_fate(&g, disks, 1), GROUP_LOST); /* they have left */
}

static void what_was_observed_only_goes_forward(void **state)
{
    struct world *w = *state;
    raft_group_id id = create_one(w);
    observe(w, id, 4, 3, "2v 1v 3v");
    observe(w, id, 5, 2, "1v");
    observe(w, id, 3, 3, "1v");
    assert_int_equal(w->change_count, 0);
    assert_int_equal(get(w, id).seen.leader, 2);
    assert_int_equal(group_role_seen(&(struct group){.id = 0}, 1), RAFT_NOT_A_MEMBER);
    observe(w, 77, 1, 1, "1v"); /* no such group: passed by */
}

static void wishes_move_add_and_drop_replicas(void **state)
{
    struct world *w = *state;
    raft_group_id id = create_one(w);
    assert_replicas(w, id, "1* 2 3 ");
    assert_int_equal(wish(w, id, 1, 4, 0), ERR_CONFLICT); /* it is founding the group */
    observe(w, id, 4, 1, "1v 2v 3v");
    assert_int_equal(wish(w, id, 1, 4, 0), ERR_OK);
    assert_replicas(w, id, "4* 2 3 ");
    assert_int_equal(get(w, id).wish_index, w->index);
    assert_int_equal(wish(w, id, 0, 0, 2), ERR_OK);
    assert_replicas(w, id, "4 2* 3 ");
    assert_int_equal(wish(w, id, 0, 0, 2), ERR_OK);
    assert_int_equal(w->change_count, 0);
    assert_int_equal(wish(w, id, 0, 5, 5), ERR_OK);
    assert_replicas(w, id, "4 2 3 5* ");
    assert_int_equal(wish(w, id, 5, 0, 0), ERR_OK);
    assert_replicas(w, id, "4* 2 3 ");
    assert_int_equal(wish(w, id, 4, 0, 3), ERR_OK);
    assert_replicas(w, id, "2 3* ");
}

static void impossible_wishes_are_refused(void **state)
{
    struct world *w = *state;
    raft_group_id id = create_one(w);
    observe(w, id, 4, 1, "1v 2v 3v");
    assert_int_equal(wish(w, id + 1, 1, 4, 0), ERR_NOT_FOUND);
    assert_int_equal(wish(w, id, 4, 5, 0), ERR_NOT_FOUND);
    assert_int_equal(wish(w, id, 1, 2, 0), ERR_EXISTS);
    assert_int_equal(wish(w, id, 1, 1, 0), ERR_EXISTS);
    assert_int_equal(wish(w, id, 1, 9, 0), ERR_NOT_FOUND); /* no such member */
    assert_int_equal(wish(w, id, 0, 0, 4), ERR_NOT_FOUND);
    assert_int_equal(wish(w, id, 1, 4, 1), ERR_NOT_FOUND);
    assert_int_equal(wish(w, id, 0, 4, 0), ERR_OK);
    assert_int_equal(wish(w, id, 0, 5, 0), ERR_OK);
    assert_int_equal(wish(w, id, 0, 6, 0), ERR_FULL);
    assert_replicas(w, id, "1* 2 3 4 5 ");
    assert_int_equal(create(w, (const raft_node_id[]){1}, 1), ERR_OK);
    assert_int_equal(wish(w, id + 1, 1, 0, 0), ERR_CONFLICT);
    struct member_observed voter = {.node = 1, .role = RAFT_VOTER};
    assert_int_equal(member_observed_encode(&voter, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, MEMBER_CMD_OBSERVED), ERR_OK);
    assert_int_equal(member_leave_encode(6, &w->body), ERR_OK);
    assert_int_equal(world_run(w, MEMBER_CMD_LEAVE), ERR_OK);
    assert_int_equal(wish(w, id, 5, 6, 0), ERR_NOT_FOUND); /* it has left */
}

static void malformed_groups_are_refused(void **state)
{
    struct world *w = *state;
    const raft_node_id twice[] = {1, 1};
    const raft_node_id high[] = {RAFT_NODE_ID_MAX + 1};
    assert_int_equal(create(w, twice, 2), ERR_BAD_INPUT);
    assert_int_equal(create(w, high, 1), ERR_BAD_INPUT);
    assert_int_equal(group_create_encode(7, twice, 0, &w->body), ERR_BAD_INPUT);
    assert_int_equal(group_create_encode(0, twice, 1, &w->body), ERR_BAD_INPUT);
    assert_int_equal(group_add_encode(0, &w->body), ERR_BAD_INPUT);
    buf_clear(&w->body);
    assert_int_equal(group_observed_encode(NULL, 0, &w->body), ERR_BAD_INPUT);
    struct group_observed seen = seen_of(2, 1, 1, "1v");
    seen.members[0].role = RAFT_NOT_A_MEMBER;
    assert_int_equal(group_observed_encode(&seen, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_OBSERVED), ERR_BAD_INPUT);
}

static void assert_bytes(struct bytes got, const uint8_t *wanted, size_t len)
{
    assert_int_equal(got.len, len);
    assert_memory_equal(got.data, wanted, len);
}

static void group_bodies_and_row_have_golden_bytes(void **state)
{
    struct world *w = *state;
    static const uint8_t add[] = {1, 5, 0, 0, 0};
    assert_int_equal(group_add_encode(5, &w->body), ERR_OK);
    assert_bytes(buf_bytes(&w->body), add, sizeof(add));
    buf_clear(&w->body);
    static const uint8_t remove[] = {1, 9, 0, 0, 0, 1};
    assert_int_equal(group_remove_encode(9, true, &w->body), ERR_OK);
    assert_bytes(buf_bytes(&w->body), remove, sizeof(remove));
    buf_clear(&w->body);
    static const uint8_t wished[] = {1, 9, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0};
    assert_int_equal(group_wish_encode(&(struct group_wish){9, 1, 2, 3}, &w->body), ERR_OK);
    assert_bytes(buf_bytes(&w->body), wished, sizeof(wished));
    buf_clear(&w->body);
    static const uint8_t created[] = {1, 7, 0, 0, 0, 0, 0, 0, 0, 2, 1, 0, 0, 0, 2, 0, 0, 0};
    assert_int_equal(group_create_encode(7, (const raft_node_id[]){1, 2}, 2, &w->body), ERR_OK);
    assert_bytes(buf_bytes(&w->body), created, sizeof(created));
    assert_int_equal(world_run(w, GROUP_CMD_CREATE), ERR_OK);
    static const uint8_t observed[] = {1, 1, 0, 0, 0,   2, 0, 0, 0, 4, 0, 0, 0, 0, 0,
                                       0, 0, 3, 0, 0,   0, 0, 0, 0, 0, 1, 0, 0, 0, 1,
                                       1, 0, 0, 0, 101, 0, 0, 0, 0, 0, 0, 0, 1};
    struct group_observed seen = seen_of(2, 4, 3, "1v");
    assert_int_equal(group_observed_encode(&seen, 1, &w->body), ERR_OK);
    assert_bytes(buf_bytes(&w->body), observed, sizeof(observed));
    assert_int_equal(world_run(w, GROUP_CMD_OBSERVED), ERR_OK);
    struct bytes row;
    assert_int_equal(table_get(&w->txn, TABLE_GROUPS, bytes_of("\0\0\0\002", 4), &row), ERR_OK);
    static const uint8_t golden[] = {1, 1, 7, 0, 0, 0, 0, 0,   0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 7,
                                     0, 0, 0, 0, 0, 0, 0, 1,   0, 0, 0, 2, 1, 0, 0, 0, 2, 0, 0,
                                     0, 4, 0, 0, 0, 0, 0, 0,   0, 3, 0, 0, 0, 0, 0, 0, 0, 1, 0,
                                     0, 0, 1, 1, 0, 0, 0, 101, 0, 0, 0, 0, 0, 0, 0, 1};
    assert_bytes(row, golden, sizeof(golden));
}

#define GROUP_TEST(name) cmocka_unit_test_setup_teardown(name, set_up, world_tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        GROUP_TEST(ids_rise_and_never_come_back),
        GROUP_TEST(no_more_groups_are_made_than_wanted),
        GROUP_TEST(more_groups_than_nodes_have_places_for_are_refused_with_the_number),
        GROUP_TEST(a_group_serves_when_all_wished_replicas_vote),
        GROUP_TEST(a_group_is_lost_with_the_disks_of_most_of_its_voters),
        GROUP_TEST(what_was_observed_only_goes_forward),
        GROUP_TEST(wishes_move_add_and_drop_replicas),
        GROUP_TEST(impossible_wishes_are_refused),
        GROUP_TEST(malformed_groups_are_refused),
        GROUP_TEST(group_bodies_and_row_have_golden_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
