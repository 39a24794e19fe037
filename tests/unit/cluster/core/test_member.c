/* Tests of core/member and core/setting: the member table and the replicated settings. */
#include "member/member.h"

#include "setting/setting.h"
#include "world.h"

#include <stdio.h>

static struct bytes str(const char *text)
{
    return bytes_of_str(text);
}

static struct member node(uint32_t id, const char *name)
{
    return (struct member){
        .node = id,
        .storage_id = 7,
        .boot_count = 1,
        .state = MEMBER_ALIVE,
        .name = bytes_of_str(name),
        .peer_address = BYTES_LITERAL("127.0.0.1:8300"),
        .http_address = BYTES_LITERAL("127.0.0.1:8500"),
        .version = BYTES_LITERAL("0.1.0"),
    };
}

static enum err put(struct world *w, const struct member *member)
{
    assert_int_equal(member_put_encode(member, &w->body), ERR_OK);
    return world_run(w, MEMBER_CMD_PUT);
}

static enum err set_state(struct world *w, uint32_t id, uint64_t boot_count,
                          enum member_state member_state)
{
    assert_int_equal(member_state_encode(id, boot_count, member_state, &w->body), ERR_OK);
    return world_run(w, MEMBER_CMD_STATE);
}

static struct member get(struct world *w, uint32_t id)
{
    struct member member = {.node = 0};
    assert_int_equal(member_get(&w->txn, id, &member), ERR_OK);
    return member;
}

static enum err leave(struct world *w, uint32_t id)
{
    assert_int_equal(member_leave_encode(id, &w->body), ERR_OK);
    return world_run(w, MEMBER_CMD_LEAVE);
}

static enum err wish(struct world *w, uint32_t id, enum member_wish asked)
{
    assert_int_equal(member_wish_encode(id, asked, false, &w->body), ERR_OK);
    return world_run(w, MEMBER_CMD_WISH);
}

static enum err join(struct world *w, uint32_t id, uint64_t storage_id, const char *name,
                     uint32_t floor)
{
    struct member m = node(id, name);
    m.storage_id = storage_id;
    m.wish = MEMBER_VOTER;
    assert_int_equal(member_join_encode(&m, floor, &w->body), ERR_OK);
    return world_run(w, MEMBER_CMD_JOIN);
}

static void observe(struct world *w, uint32_t id, enum raft_member_role role, uint64_t lag)
{
    struct member_observed seen = {.node = id, .role = role, .lag = lag};
    assert_int_equal(member_observed_encode(&seen, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, MEMBER_CMD_OBSERVED), ERR_OK);
}

static uint64_t members_index(struct world *w)
{
    uint64_t index = 0;
    assert_int_equal(member_index(&w->txn, &index), ERR_OK);
    return index;
}

/* Commands and rows without one are as before it existed. */
static void address_for_zookeeper_clients_is_kept(void **state)
{
    struct world *w = *state;
    struct member n1 = node(1, "n1");
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_int_equal(get(w, 1).zookeeper_address.len, 0);
    assert_int_equal(member_put_encode(&n1, &w->body), ERR_OK);
    size_t without = w->body.len;
    buf_clear(&w->body);
    n1.zookeeper_address = str("zk1:2181");
    assert_int_equal(member_put_encode(&n1, &w->body), ERR_OK);
    assert_int_equal(w->body.len, without + 9);
    buf_clear(&w->body);
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_true(bytes_eq_str(get(w, 1).zookeeper_address, "zk1:2181"));
    n1.zookeeper_address = str("zk 1:2181");
    assert_int_equal(member_put_encode(&n1, &w->body), ERR_BAD_INPUT);
}

static void member_is_put_found_and_leaves(void **state)
{
    struct world *w = *state;
    assert_int_equal(members_index(w), 1);
    w->index = 4;
    struct member n1 = node(1, "n1");
    assert_int_equal(put(w, &n1), ERR_OK);
    struct member m = get(w, 1);
    assert_int_equal(m.storage_id, 7);
    assert_int_equal(m.create_index, 5);
    assert_int_equal(m.since_ms, w->time_ms);
    assert_true(bytes_eq_str(m.http_address, "127.0.0.1:8500"));
    assert_int_equal(m.gateway_address.len, 0);
    assert_int_equal(member_find(&w->txn, str("N1"), &m), ERR_OK);
    assert_int_equal(m.node, 1);
    assert_int_equal(member_find(&w->txn, str("n2"), &m), ERR_NOT_FOUND);
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_int_equal(w->change_count, 0);
    assert_int_equal(members_index(w), 5);
    assert_int_equal(leave(w, 2), ERR_NOT_FOUND);
    assert_int_equal(leave(w, 1), ERR_CONFLICT); /* nobody knows who votes */
    struct member n2 = node(2, "n2");
    assert_int_equal(put(w, &n2), ERR_OK);
    observe(w, 2, RAFT_VOTER, 0);
    w->time_ms += 5;
    assert_int_equal(leave(w, 1), ERR_OK);
    assert_int_equal(members_index(w), 11);
    assert_int_equal(get(w, 1).state, MEMBER_LEFT);
    assert_int_equal(get(w, 1).since_ms, w->time_ms);
    /* Neither it nor the leader's late verdict brings it back, and its name is free. */
    n1.boot_count = 9;
    assert_int_equal(put(w, &n1), ERR_DENIED);
    assert_int_equal(set_state(w, 1, 1, MEMBER_ALIVE), ERR_OK);
    assert_int_equal(get(w, 1).state, MEMBER_LEFT);
    assert_int_equal(member_find(&w->txn, str("n1"), &m), ERR_NOT_FOUND);
}

static void joining_gives_an_id_once_for_each_disk(void **state)
{
    struct world *w = *state;
    struct member n1 = node(1, "n1");
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_int_equal(join(w, 0, 50, "", 3), ERR_OK);
    /* 2 and 3 are founders that have not put themselves */
    assert_int_equal(w->result.result.value, 4);
    assert_true(bytes_eq_str(get(w, 4).name, "n4"));
    assert_int_equal(get(w, 4).wish, MEMBER_VOTER);
    assert_int_equal(join(w, 0, 50, "", 3), ERR_OK);
    assert_int_equal(w->result.result.value, 4);
    assert_int_equal(join(w, 9, 50, "other", 3), ERR_OK);
    assert_int_equal(w->result.result.value, 4);
    assert_true(bytes_eq_str(get(w, 4).name, "other"));
    assert_int_equal(join(w, 4, 51, "", 3), ERR_EXISTS);
    assert_int_equal(join(w, 0, 51, "n1", 3), ERR_EXISTS);
    /* An attempt that was cut short: nobody ever came with disk 50. But one may be on its way. */
    assert_int_equal(join(w, 0, 51, "other", 3), ERR_CONFLICT);
    assert_int_equal(set_state(w, 4, 0, MEMBER_UNSEEN), ERR_OK);
    observe(w, 4, RAFT_LEARNER, 0);
    assert_int_equal(join(w, 0, 51, "other", 3), ERR_EXISTS);
    observe(w, 4, RAFT_NOT_A_MEMBER, 0);
    assert_int_equal(join(w, 0, 51, "other", 3), ERR_OK);
    assert_int_equal(w->result.result.value, 4);
    assert_int_equal(get(w, 4).storage_id, 51);
    assert_int_equal(join(w, 7, 52, "n7", 3), ERR_OK);
    assert_int_equal(w->result.result.value, 7);
    assert_int_equal(join(w, 0, 53, "", 3), ERR_OK);
    assert_int_equal(w->result.result.value, 8);
    observe(w, 1, RAFT_VOTER, 0);
    assert_int_equal(leave(w, 8), ERR_OK);
    assert_int_equal(join(w, 0, 53, "", 3), ERR_OK); /* asked for again */
    assert_int_equal(w->result.result.value, 8);
    assert_int_equal(get(w, 8).state, MEMBER_ALIVE);
}

static void ids_of_the_gone_are_given_when_there_are_no_others(void **state)
{
    struct world *w = *state;
    for (uint32_t i = 1; i <= RAFT_NODE_ID_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "m%u", i);
        struct member m = node(i, name);
        assert_int_equal(put(w, &m), ERR_OK);
    }
    observe(w, RAFT_NODE_ID_MAX, RAFT_VOTER, 0);
    observe(w, 3, RAFT_LEARNER, 0);
    for (uint32_t i = 3; i < RAFT_NODE_ID_MAX; i++) {
        assert_int_equal(leave(w, i), ERR_OK);
    }
    assert_int_equal(join(w, 0, 60, "", 0), ERR_OK);
    assert_int_equal(w->result.result.value, 4); /* 3 is still a member */
    assert_int_equal(get(w, 4).storage_id, 60);
    observe(w, 3, RAFT_NOT_A_MEMBER, 0);
    assert_int_equal(join(w, 0, 61, "", 0), ERR_OK);
    assert_int_equal(w->result.result.value, 3);
}

/* Tests the limit RAFT_MEMBERS_MAX. */
static void joining_has_its_limits(void **state)
{
    struct world *w = *state;
    struct member last = node(RAFT_NODE_ID_MAX, "last");
    assert_int_equal(put(w, &last), ERR_OK);
    assert_int_equal(join(w, 0, 60, "17", 0), ERR_BAD_INPUT); /* it would be taken for an id */
    for (uint32_t i = 1; i < RAFT_MEMBERS_MAX; i++) {
        assert_int_equal(join(w, 0, 100 + i, "", 0), ERR_OK);
        assert_int_equal(w->result.result.value, i); /* the highest is taken: from below */
    }
    assert_int_equal(join(w, 0, 60, "", 0), ERR_FULL);
    assert_int_equal(join(w, 0, 101, "", 0), ERR_OK); /* a member already */
}

static void an_old_disk_does_not_take_its_place_back(void **state)
{
    struct world *w = *state;
    struct member n2 = node(2, "n2");
    struct member voter = node(1, "n1");
    voter.storage_id = 70;
    assert_int_equal(put(w, &voter), ERR_OK);
    observe(w, 1, RAFT_VOTER, 0);
    n2.boot_count = 5;
    assert_int_equal(put(w, &n2), ERR_OK);
    assert_int_equal(leave(w, 2), ERR_OK);
    n2.storage_id = 80;
    n2.boot_count = 1;
    assert_int_equal(put(w, &n2), ERR_DENIED); /* a wiped one is removed, too */
    assert_int_equal(join(w, 2, 80, "n2", 0), ERR_OK);
    assert_int_equal(put(w, &n2), ERR_OK);
    n2.storage_id = 7;
    n2.boot_count = 6;
    assert_int_equal(put(w, &n2), ERR_DENIED);
    assert_int_equal(get(w, 2).storage_id, 80);
}

static void a_voter_goes_only_when_the_others_can_go_on(void **state)
{
    struct world *w = *state;
    static const char *const names[] = {"", "n1", "n2", "n3"};
    for (uint32_t i = 1; i <= 3; i++) {
        struct member m = node(i, names[i]);
        assert_int_equal(put(w, &m), ERR_OK);
        observe(w, i, RAFT_VOTER, 0);
    }
    /* Who shall be a worker does not count on for the next. */
    assert_int_equal(wish(w, 2, MEMBER_WORKER), ERR_OK);
    assert_int_equal(wish(w, 3, MEMBER_WORKER), ERR_OK);
    assert_int_equal(wish(w, 1, MEMBER_WORKER), ERR_CONFLICT);
    assert_int_equal(wish(w, 2, MEMBER_VOTER), ERR_OK);
    assert_int_equal(wish(w, 3, MEMBER_VOTER), ERR_OK);
    assert_int_equal(set_state(w, 3, 1, MEMBER_UNSEEN), ERR_OK);
    assert_int_equal(leave(w, 1), ERR_CONFLICT);
    assert_true(strstr(w->result.result.reason, "1 of the 2 other voters") != NULL);
    assert_int_equal(wish(w, 1, MEMBER_WORKER), ERR_CONFLICT);
    assert_int_equal(leave(w, 3), ERR_OK); /* the dead one may */
    assert_int_equal(leave(w, 2), ERR_OK);
    assert_int_equal(leave(w, 1), ERR_CONFLICT);
    assert_string_equal(w->result.result.reason, "the node is the only voter in the cluster");
    assert_int_equal(wish(w, 1, MEMBER_VOTER), ERR_OK);       /* what it says already */
    assert_int_equal(wish(w, 2, MEMBER_VOTER), ERR_CONFLICT); /* it has left */
    assert_int_equal(member_wish_encode(2, MEMBER_WORKER, true, &w->body), ERR_OK);
    assert_int_equal(world_run(w, MEMBER_CMD_WISH), ERR_OK);
    assert_int_equal(get(w, 2).state, MEMBER_ALIVE);
    assert_int_equal(get(w, 2).wish, MEMBER_WORKER);
    assert_int_equal(wish(w, 9, MEMBER_WORKER), ERR_NOT_FOUND);
}

static void what_the_leader_observes_outlives_a_restart_of_the_member(void **state)
{
    struct world *w = *state;
    struct member n1 = node(1, "n1");
    assert_int_equal(put(w, &n1), ERR_OK);
    struct member n3 = node(3, "n3");
    assert_int_equal(put(w, &n3), ERR_OK);
    observe(w, 3, RAFT_VOTER, 0);
    assert_int_equal(wish(w, 1, MEMBER_WORKER), ERR_OK);
    uint64_t index = members_index(w);
    observe(w, 1, RAFT_LEARNER, 77);
    assert_int_equal(w->change_count, 0); /* nobody is woken by it */
    assert_int_equal(members_index(w), index);
    observe(w, 2, RAFT_LEARNER, 77); /* unknown here: passed by */
    n1.boot_count = 2;
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_int_equal(get(w, 1).role, RAFT_LEARNER);
    assert_int_equal(get(w, 1).lag, 77);
    assert_int_equal(get(w, 1).wish, MEMBER_WORKER);
}

/* Rows of programs that knew of no wishes. */
static void a_row_of_version_1_is_a_voter_that_nobody_looked_at(void **state)
{
    struct world *w = *state;
    static const uint8_t old[] = {1, 3, 0, 0, 0, 0, 0, 0, 0, 4,   0, 0,   0, 0, 0, 0,  0,
                                  2, 2, 1, 0, 0, 0, 0, 0, 0, 1,   0, 0,   0, 0, 0, 0,  0,
                                  1, 0, 0, 0, 0, 0, 0, 0, 1, 'n', 1, 'p', 0, 0, 1, 'v'};
    assert_int_equal(
        table_put(&w->txn, TABLE_MEMBERS, bytes_of("\0\0\0\002", 4), bytes_of(old, sizeof(old))),
        ERR_OK);
    struct member m = get(w, 2);
    assert_int_equal(m.wish, MEMBER_VOTER);
    assert_int_equal(m.role, RAFT_NOT_A_MEMBER);
    assert_int_equal(m.lag, 0);
    assert_true(bytes_eq_str(m.peer_address, "p"));
}

static void advertised_host_is_that_of_the_member(void **state)
{
    struct world *w = *state;
    struct member member = {.node = 1,
                            .storage_id = 1,
                            .boot_count = 1,
                            .state = MEMBER_ALIVE,
                            .name = str("n1"),
                            .peer_address = str("10.0.0.1:8300"),
                            .advertised = str("box.example")};
    assert_int_equal(member_put_encode(&member, &w->body), ERR_OK);
    assert_int_equal(w->body.data[0], 2); /* the level that it needs */
    assert_int_equal(world_run(w, MEMBER_CMD_PUT), ERR_OK);
    assert_int_equal(member_get(&w->txn, 1, &member), ERR_OK);
    assert_true(bytes_eq_str(member_host(&member), "box.example"));
    assert_int_equal(member.zookeeper_address.len, 0);
    member.advertised = str("");
    assert_int_equal(member_put_encode(&member, &w->body), ERR_OK);
    assert_int_equal(w->body.data[0], 1);
    assert_int_equal(world_run(w, MEMBER_CMD_PUT), ERR_OK);
    assert_int_equal(member_get(&w->txn, 1, &member), ERR_OK);
    assert_true(bytes_eq_str(member_host(&member), "10.0.0.1"));
}

static void metadata_is_kept_when_it_is_whole_pairs(void **state)
{
    struct world *w = *state;
    struct member member = node(1, "n1");
    member.meta = str("\4rack\0017");
    assert_int_equal(member_put_encode(&member, &w->body), ERR_OK);
    assert_int_equal(w->body.data[0], 2); /* the level that it needs */
    assert_int_equal(world_run(w, MEMBER_CMD_PUT), ERR_OK);
    assert_true(bytes_eq(get(w, 1).meta, member.meta));
    member.meta = str("\4rack");
    assert_int_equal(member_put_encode(&member, &w->body), ERR_BAD_INPUT);
}

static void state_change_is_for_one_life_of_the_node(void **state)
{
    struct world *w = *state;
    struct member n1 = node(1, "n1");
    assert_int_equal(put(w, &n1), ERR_OK);
    clk_ms began = w->time_ms;
    w->time_ms += 1000;
    assert_int_equal(set_state(w, 1, 2, MEMBER_UNSEEN), ERR_CONFLICT);
    assert_int_equal(get(w, 1).state, MEMBER_ALIVE);
    assert_int_equal(get(w, 1).since_ms, began);
    assert_int_equal(set_state(w, 1, 1, MEMBER_UNSEEN), ERR_OK);
    assert_int_equal(world_changes(w, TABLE_MEMBERS), 1);
    assert_int_equal(get(w, 1).since_ms, w->time_ms);
    assert_true(bytes_eq_str(get(w, 1).name, "n1"));
    assert_int_equal(set_state(w, 1, 1, MEMBER_UNSEEN), ERR_OK);
    assert_int_equal(w->change_count, 0);
    n1.boot_count = 2;
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_int_equal(get(w, 1).state, MEMBER_ALIVE);
    assert_int_equal(get(w, 1).since_ms, w->time_ms);
    w->time_ms += 1000;
    n1.boot_count = 3;
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_int_equal(get(w, 1).since_ms, w->time_ms - 1000);
    n1.boot_count = 1;
    assert_int_equal(put(w, &n1), ERR_CONFLICT);
    /* Another disk begins its own count. */
    n1.storage_id = 8;
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_int_equal(set_state(w, 9, 1, MEMBER_ALIVE), ERR_NOT_FOUND);
}

/* Of the others only the wishes are left: a new disk of any age takes the place, by itself or by
 * joining under the old name, and who had left has to be called back. */
static void new_beginning_leaves_rows_for_new_disks(void **state)
{
    struct world *w = *state;
    static const char *const names[] = {"n1", "n2", "n3", "n4"};
    for (uint32_t id = 1; id <= 4; id++) {
        struct member m = node(id, names[id - 1]);
        m.storage_id = 10 + id;
        m.boot_count = 9;
        assert_int_equal(put(w, &m), ERR_OK);
        observe(w, id, RAFT_VOTER, 0);
    }
    assert_int_equal(wish(w, 2, MEMBER_WORKER), ERR_OK);
    assert_int_equal(leave(w, 4), ERR_OK);
    assert_int_equal(member_alone_encode(3, 30, &w->body), ERR_OK);
    assert_int_equal(world_run(w, MEMBER_CMD_ALONE), ERR_OK);
    assert_int_equal(get(w, 3).storage_id, 30);
    assert_int_equal(get(w, 3).role, RAFT_VOTER);
    assert_int_equal(get(w, 3).state, MEMBER_ALIVE);
    assert_int_equal(get(w, 1).storage_id, 0);
    assert_int_equal(get(w, 1).role, RAFT_NOT_A_MEMBER);
    assert_int_equal(get(w, 1).state, MEMBER_UNSEEN);
    assert_int_equal(get(w, 4).state, MEMBER_LEFT);
    assert_int_equal(join(w, 1, 50, "n1", 3), ERR_OK);
    assert_int_equal(w->result.result.value, 1);
    struct member back = node(2, "n2");
    back.boot_count = MEMBER_NEW_BOOTS + 1;
    assert_int_equal(put(w, &back), ERR_OK);
    assert_int_equal(get(w, 2).wish, MEMBER_WORKER);
    back = node(4, "n4");
    assert_int_equal(put(w, &back), ERR_DENIED);
    assert_int_equal(member_alone_encode(3, 0, &w->body), ERR_BAD_INPUT);
}

static void names_are_unique_and_members_bounded(void **state)
{
    struct world *w = *state;
    struct member n1 = node(1, "n1");
    struct member n2 = node(2, "N1");
    assert_int_equal(put(w, &n1), ERR_OK);
    assert_int_equal(put(w, &n2), ERR_EXISTS);
    for (uint32_t i = 2; i <= MEMBER_COUNT_MAX + 1; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "n%u", i);
        n2 = node(i, name);
        assert_int_equal(put(w, &n2), i <= MEMBER_COUNT_MAX ? ERR_OK : ERR_FULL);
    }
}

static void malformed_members_are_refused(void **state)
{
    struct world *w = *state;
    struct member m = node(0, "n1");
    assert_int_equal(member_put_encode(&m, &w->body), ERR_BAD_INPUT);
    m = node(1, "n 1");
    assert_int_equal(member_put_encode(&m, &w->body), ERR_BAD_INPUT);
    m = node(1, "");
    assert_int_equal(member_put_encode(&m, &w->body), ERR_BAD_INPUT);
    m = node(1, "n1");
    m.peer_address = str("a b");
    assert_int_equal(member_put_encode(&m, &w->body), ERR_BAD_INPUT);
    char large[MEMBER_ADDRESS_MAX + 1];
    memset(large, 'x', sizeof(large));
    m.peer_address = bytes_of(large, sizeof(large));
    assert_int_equal(member_put_encode(&m, &w->body), ERR_TOO_LARGE);
    assert_int_equal(member_state_encode(0, 1, MEMBER_ALIVE, &w->body), ERR_BAD_INPUT);
    assert_int_equal(member_state_encode(1, 1, MEMBER_LEFT, &w->body), ERR_BAD_INPUT);
    assert_int_equal(w->body.len, 0);
    assert_int_equal(member_leave_encode(0, &w->body), ERR_BAD_INPUT);
    assert_int_equal(member_wish_encode(1, (enum member_wish)3, false, &w->body), ERR_BAD_INPUT);
    assert_int_equal(member_observed_encode(NULL, 0, &w->body), ERR_BAD_INPUT);
    assert_string_equal(member_state_name(MEMBER_UNSEEN), "unseen");
}

static void member_body_and_row_have_golden_bytes(void **state)
{
    struct world *w = *state;
    struct member m = {.node = 2,
                       .storage_id = 3,
                       .boot_count = 4,
                       .state = MEMBER_UNSEEN,
                       .name = str("n"),
                       .peer_address = str("p"),
                       .version = str("v")};
    assert_int_equal(member_put_encode(&m, &w->body), ERR_OK);
    static const uint8_t body[] = {1, 2, 0, 0, 0, 3, 0, 0, 0,   0, 0,   0, 0, 4, 0,
                                   0, 0, 0, 0, 0, 0, 2, 1, 'n', 1, 'p', 0, 0, 1, 'v'};
    assert_int_equal(w->body.len, sizeof(body));
    assert_memory_equal(w->body.data, body, sizeof(body));
    w->time_ms = 0x0102;
    assert_int_equal(world_run(w, MEMBER_CMD_PUT), ERR_OK);
    struct bytes row;
    assert_int_equal(table_get(&w->txn, TABLE_MEMBERS, bytes_of("\0\0\0\002", 4), &row), ERR_OK);
    static const uint8_t golden[] = {2, 3, 0, 0, 0, 0, 0, 0, 0, 4, 0,   0, 0,   0, 0, 0, 0,
                                     2, 2, 1, 0, 0, 0, 0, 0, 0, 1, 0,   0, 0,   0, 0, 0, 0,
                                     1, 0, 0, 0, 0, 0, 0, 0, 1, 1, 'n', 1, 'p', 0, 0, 1, 'v'};
    assert_int_equal(row.len, sizeof(golden));
    assert_memory_equal(row.data, golden, sizeof(golden));
}

/* ---- settings -------------------------------------------------------------------------------- */

static uint64_t tombstones_max(struct world *w)
{
    uint64_t value = 0;
    assert_int_equal(setting_u64(&w->txn, SETTING_TOMBSTONES_MAX, &value), ERR_OK);
    return value;
}

static void set(struct world *w, const char *name, const char *value)
{
    assert_int_equal(setting_put_encode(str(name), str(value), &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
}

static void setting_counts_until_removed_and_is_clamped(void **state)
{
    struct world *w = *state;
    const struct setting_info *info = setting_info(SETTING_TOMBSTONES_MAX);
    assert_int_equal(tombstones_max(w), info->fallback);
    set(w, info->name, "100");
    assert_int_equal(world_changes_of(w, TABLE_SETTINGS, str(info->name)), 1);
    assert_int_equal(tombstones_max(w), 100);
    set(w, info->name, "1");
    assert_int_equal(tombstones_max(w), info->min);
    set(w, info->name, "99999999999");
    assert_int_equal(tombstones_max(w), info->max);
    set(w, info->name, "many");
    assert_int_equal(tombstones_max(w), info->fallback);
    assert_int_equal(setting_remove_encode(str(info->name), &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_REMOVE), ERR_OK);
    assert_int_equal(setting_remove_encode(str(info->name), &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_REMOVE), ERR_NOT_FOUND);
    /* A name that this program does not know is kept: another version may know it. */
    set(w, "some.future_name", "x");
}

static void doors_are_told_what_is_wrong_with_a_setting(void **state)
{
    struct world *w = *state;
    const char *reason = NULL;
    struct bytes name = str("tombstones.max");
    assert_int_equal(setting_check(name, str("64"), &reason), ERR_OK);
    assert_int_equal(setting_check(name, str("63"), &reason), ERR_TOO_LARGE);
    assert_int_equal(setting_check(name, str("x"), &reason), ERR_BAD_INPUT);
    assert_int_equal(setting_check(str("x"), str("64"), &reason), ERR_NOT_FOUND);
    assert_non_null(reason);
    assert_int_equal(setting_put_encode(str("A"), str("1"), &w->body), ERR_BAD_INPUT);
    assert_int_equal(setting_put_encode(str(""), str("1"), &w->body), ERR_BAD_INPUT);
    char large[SETTING_VALUE_MAX + 1];
    memset(large, 'x', sizeof(large));
    struct bytes value = bytes_of(large, sizeof(large));
    assert_int_equal(setting_put_encode(name, value, &w->body), ERR_TOO_LARGE);
    assert_int_equal(setting_put_encode(value, name, &w->body), ERR_TOO_LARGE);
}

static void setting_body_and_row_have_golden_bytes(void **state)
{
    struct world *w = *state;
    assert_int_equal(setting_put_encode(str("a.b"), str("v"), &w->body), ERR_OK);
    static const uint8_t body[] = {1, 3, 'a', '.', 'b', 1, 'v'};
    assert_int_equal(w->body.len, sizeof(body));
    assert_memory_equal(w->body.data, body, sizeof(body));
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
    struct bytes row;
    assert_int_equal(table_get(&w->txn, TABLE_SETTINGS, str("a.b"), &row), ERR_OK);
    static const uint8_t golden[] = {1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 'v'};
    assert_int_equal(row.len, sizeof(golden));
    assert_memory_equal(row.data, golden, sizeof(golden));
}

static void member_is_reached_where_its_peers_reach_it(void **state)
{
    (void)state;

    static const struct {
        const char *peer;
        const char *http;
        const char *host;
    } cases[] = {
        {"10.0.0.1:8300", "127.0.0.1:8500", "10.0.0.1"},
        {"10.0.0.1:8300", "0.0.0.0:8500", "10.0.0.1"},
        {"10.0.0.1:8300", "192.168.0.1:8500", "10.0.0.1"},
        {"[2001:db8::1]:8300", "[::]:8500", "2001:db8::1"},
        {"127.0.0.1:8300", "0.0.0.0:8500", "127.0.0.1"},
        {"127.0.0.1:8300", "", "127.0.0.1"},
        {"127.0.0.1:8300", "10.0.0.7:8500", "10.0.0.7"}, /* alone, and there for others */
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct member member = {.peer_address = bytes_of_str(cases[i].peer),
                                      .http_address = bytes_of_str(cases[i].http)};
        if (!bytes_eq_str(member_host(&member), cases[i].host)) {
            fail_msg("%s, %s", cases[i].peer, cases[i].http);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(member_is_reached_where_its_peers_reach_it),
        WORLD_TEST(member_is_put_found_and_leaves),
        WORLD_TEST(address_for_zookeeper_clients_is_kept),
        WORLD_TEST(advertised_host_is_that_of_the_member),
        WORLD_TEST(metadata_is_kept_when_it_is_whole_pairs),
        WORLD_TEST(state_change_is_for_one_life_of_the_node),
        WORLD_TEST(joining_gives_an_id_once_for_each_disk),
        WORLD_TEST(ids_of_the_gone_are_given_when_there_are_no_others),
        WORLD_TEST(joining_has_its_limits),
        WORLD_TEST(an_old_disk_does_not_take_its_place_back),
        WORLD_TEST(a_voter_goes_only_when_the_others_can_go_on),
        WORLD_TEST(what_the_leader_observes_outlives_a_restart_of_the_member),
        WORLD_TEST(a_row_of_version_1_is_a_voter_that_nobody_looked_at),
        WORLD_TEST(new_beginning_leaves_rows_for_new_disks),
        WORLD_TEST(names_are_unique_and_members_bounded),
        WORLD_TEST(malformed_members_are_refused),
        WORLD_TEST(member_body_and_row_have_golden_bytes),
        WORLD_TEST(setting_counts_until_removed_and_is_clamped),
        WORLD_TEST(doors_are_told_what_is_wrong_with_a_setting),
        WORLD_TEST(setting_body_and_row_have_golden_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
