/* The bytes of messages on whole nodes: in the tail, in blocks, on other replicas. */
#include "group/group.h"
#include "groups/groups.h"
#include "loop_test.h"
#include "members/members.h"
#include "node_test.h"
#include "payloads/payloads.h"
#include "payloads/payloads_node.h"
#include "restore/restore.h"
#include "restore/restore_rows.h"
#include "setting/setting.h"
#include "stream/stream.h"

#include <fcntl.h>
#include <glob.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    GROUP = 2,
    STREAM = 1,
    DATA_BYTES = 500,
    BATCH = 100,
    TRIES = 6000 /* of 10 ms */
};

#define WAIT_UNTIL(condition)                                                                      \
    for (int tries = 0; !(condition); tries++) {                                                   \
        assert_true(tries < TRIES);                                                                \
        (void)usleep(10000);                                                                       \
    }

struct rig {
    struct test_cluster cluster;
    struct members *members[CLUSTER_MAX];
    struct groups *groups[CLUSTER_MAX];
    struct stream_batch batch;
    uint64_t last;
};

static void post(void *self)
{
    (void)sem_post(self);
}

static void start_parts(struct rig *rig, uint32_t n)
{
    struct node *node = rig->cluster.nodes[n];
    assert_int_equal(members_start(node, "test", bytes_of(NULL, 0), &rig->members[n]), ERR_OK);
    assert_int_equal(groups_start(node, &rig->groups[n]), ERR_OK);
}

static void start(struct rig *rig, uint32_t n)
{
    test_cluster_start(&rig->cluster, n);
    start_parts(rig, n);
}

static void stop(struct rig *rig, uint32_t n)
{
    sem_t done;
    (void)sem_init(&done, 0, 0);
    groups_stop(rig->groups[n], post, &done);
    assert_int_equal(sem_wait(&done), 0);
    members_stop(rig->members[n], post, &done);
    assert_int_equal(sem_wait(&done), 0);
    (void)sem_destroy(&done);
    test_cluster_stop(&rig->cluster, n);
}

/* ---- rows ------------------------------------------------------------------------------------ */

struct look {
    struct node *node;
    struct group group;
    struct stream stream;
};

static enum err get_group(void *self, struct table_txn *txn)
{
    return group_get(txn, GROUP, self);
}

static enum err get_stream(void *self, struct table_txn *txn)
{
    return stream_get(txn, STREAM, self);
}

static void look_on_edge(void *self)
{
    struct look *look = self;
    struct node_edge *edge = node_edge_at(look->node, 0);
    if (node_peek(edge, 0, get_group, &look->group) != ERR_OK) {
        look->group.id = 0;
    }
    if (node_peek(edge, GROUP, get_stream, &look->stream) != ERR_OK) {
        look->stream.id = 0;
    }
}

static struct look look_at(struct rig *rig, uint32_t n)
{
    struct look look = {.node = rig->cluster.nodes[n]};
    test_on_edge(look.node, look_on_edge, &look);
    return look;
}

static bool is_settled(struct rig *rig, uint32_t replicas)
{
    struct group group = look_at(rig, 0).group;
    return group.id == GROUP && group.state == GROUP_SERVING && group.replica_count == replicas &&
           group_is_settled(&group);
}

static uint32_t leader_of(struct rig *rig)
{
    return look_at(rig, 0).group.seen.leader - 1;
}

/* All that is proposed here may be applied twice. */
static void propose(struct rig *rig, uint32_t n, raft_group_id group, uint16_t kind,
                    struct buf *body)
{
    WAIT_UNTIL(test_propose_in(rig->cluster.nodes[n], group, kind, buf_bytes(body)) == ERR_OK);
    buf_clear(body);
}

static void commit(struct rig *rig)
{
    propose(rig, leader_of(rig), GROUP, STREAM_CMD_BATCH, &rig->batch.body);
    stream_batch_clear(&rig->batch);
}

static void rig_init(struct rig *rig, uint32_t nodes, uint32_t replicas, uint64_t max_messages)
{
    struct buf body;
    *rig = (struct rig){0};
    buf_init(&body, 1024);
    test_cluster_init(&rig->cluster, nodes);
    rig->cluster.snapshot_log_bytes = 256 * 1024;
    test_cluster_start_all(&rig->cluster);
    test_cluster_raise(&rig->cluster);
    assert_int_equal(setting_put_encode(BYTES_LITERAL("groups.count"), BYTES_LITERAL("1"), &body),
                     ERR_OK);
    propose(rig, 0, 0, SETTING_CMD_PUT, &body);
    assert_int_equal(setting_put_encode(BYTES_LITERAL("groups.replicas"),
                                        bytes_of_str(replicas == 1 ? "1" : "3"), &body),
                     ERR_OK);
    propose(rig, 0, 0, SETTING_CMD_PUT, &body);
    buf_done(&body);
    for (uint32_t n = 0; n < nodes; n++) {
        start_parts(rig, n);
    }
    WAIT_UNTIL(is_settled(rig, replicas));
    const struct stream_entry entry = {.id = STREAM,
                                       .group = GROUP,
                                       .version = 1,
                                       .config = {.name = BYTES_LITERAL("S"),
                                                  .subjects = BYTES_LITERAL("s"),
                                                  .max_messages = max_messages,
                                                  .duplicate_window_ns = CLK_S(1),
                                                  .replicas = 1}};
    stream_batch_init(&rig->batch);
    assert_int_equal(stream_write_configure(&rig->batch, &entry), ERR_OK);
    commit(rig);
}

static void rig_done(struct rig *rig)
{
    for (uint32_t n = 0; n < rig->cluster.size; n++) {
        stop(rig, n);
    }
    stream_batch_done(&rig->batch);
    test_cluster_done(&rig->cluster);
}

static struct bytes data_of(uint64_t seq, uint8_t to[DATA_BYTES])
{
    memset(to, (int)(seq % 251), DATA_BYTES);
    put_u64(to, seq);
    return bytes_of(to, DATA_BYTES);
}

static void publish(struct rig *rig, uint64_t count)
{
    for (uint64_t i = 1; i <= count; i++) {
        uint8_t data[DATA_BYTES];
        rig->last++;
        const struct stream_publish one = {
            .message = {.subject = BYTES_LITERAL("s"), .data = data_of(rig->last, data)},
            .expects_last = true,
            .expected_last = rig->last - 1};
        assert_int_equal(stream_write_publish(&rig->batch, STREAM, &one), ERR_OK);
        if (i % BATCH == 0 || i == count) {
            commit(rig);
        }
    }
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct reading {
    struct payloads_read read;
    struct payloads_item items[PAYLOADS_READ_MAX];
    struct node *node;
    uint64_t next;
    uint64_t last;
    sem_t done;
    /* What has come of it: */
    uint64_t right;
    uint64_t removed;
    uint64_t unreadable;
    uint64_t waits;
};

static void take(struct reading *r)
{
    for (uint32_t i = 0; i < r->read.got; i++) {
        const struct payloads_item *item = &r->items[i];
        struct stream_message message;
        uint8_t data[DATA_BYTES];
        r->right += item->err == ERR_OK && stream_message_decode(item->message, &message) &&
                    bytes_eq(message.data, data_of(r->next + i, data));
        r->removed += item->err == ERR_NOT_FOUND;
        r->unreadable += item->err == ERR_CORRUPT;
    }
    r->next += r->read.got;
    payloads_read_end(&r->read);
}

static void read_on(void *self)
{
    struct reading *r = self;
    while (r->next <= r->last) {
        for (r->read.count = 0;
             r->read.count < PAYLOADS_READ_MAX && r->next + r->read.count <= r->last;
             r->read.count++) {
            r->items[r->read.count].seq = r->next + r->read.count;
        }
        /* One that is given up does no harm to the next. */
        (void)payloads_read(node_edge_at(r->node, 0), &r->read);
        payloads_read_end(&r->read);
        if (!payloads_read(node_edge_at(r->node, 0), &r->read)) {
            r->waits++;
            return;
        }
        take(r);
    }
    (void)sem_post(&r->done);
}

static void on_read(struct payloads_read *read)
{
    struct reading *r = CONTAINER_OF(read, struct reading, read);
    take(r);
    read_on(r);
}

/* Good until the next call. */
static const struct reading *read_all(struct rig *rig, uint32_t n)
{
    static struct reading r;
    WAIT_UNTIL(look_at(rig, n).stream.last == rig->last);
    r = (struct reading){.node = rig->cluster.nodes[n], .next = 1, .last = rig->last};
    r.read = (struct payloads_read){.group = GROUP,
                                    .stream = STREAM,
                                    .born = look_at(rig, n).stream.born,
                                    .items = r.items,
                                    .done = on_read};
    (void)sem_init(&r.done, 0, 0);
    test_on_edge(r.node, read_on, &r);
    assert_int_equal(sem_wait(&r.done), 0);
    (void)sem_destroy(&r.done);
    return &r;
}

/* ---- files ----------------------------------------------------------------------------------- */

static void find_blocks(struct rig *rig, uint32_t n, glob_t *found)
{
    char pattern[256];
    char dir[200];
    (void)snprintf(pattern, sizeof(pattern), "%s/blocks/*.blk",
                   test_cluster_dir(&rig->cluster, n, dir, sizeof(dir)));
    *found = (glob_t){0};
    (void)glob(pattern, 0, NULL, found); /* NOLINT(concurrency-mt-unsafe): no ~ in it */
}

static uint64_t bytes_in_blocks(struct rig *rig, uint32_t n)
{
    glob_t found;
    uint64_t bytes = 0;
    find_blocks(rig, n, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        struct stat file;
        bytes += stat(found.gl_pathv[i], &file) == 0 ? (uint64_t)file.st_size : 0;
    }
    globfree(&found);
    return bytes;
}

/* Of the first message. Says which file has it. */
static void spoil(struct rig *rig, uint32_t n, char path[256])
{
    glob_t found;
    find_blocks(rig, n, &found);
    assert_true(found.gl_pathc > 0);
    const char *oldest = found.gl_pathv[0];
    for (size_t i = 1; i < found.gl_pathc; i++) {
        oldest = strlen(found.gl_pathv[i]) < strlen(oldest) ? found.gl_pathv[i] : oldest;
    }
    (void)snprintf(path, 256, "%s", oldest);
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    assert_int_equal(pwrite(fd, "rot", 3, 100), 3);
    (void)close(fd);
    globfree(&found);
}

static void lose_blocks(struct rig *rig, uint32_t n)
{
    glob_t found;
    find_blocks(rig, n, &found);
    assert_true(found.gl_pathc > 0);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        assert_int_equal(unlink(found.gl_pathv[i]), 0);
    }
    globfree(&found);
}

/* ---- moves and restores ---------------------------------------------------------------------- */

static void wish_move(struct rig *rig, uint32_t from, uint32_t to)
{
    struct buf body;
    buf_init(&body, 1024);
    assert_int_equal(group_wish_encode(&(struct group_wish){GROUP, from + 1, to + 1, 0}, &body),
                     ERR_OK);
    propose(rig, 0, 0, GROUP_CMD_WISH, &body);
    buf_done(&body);
}

struct asking {
    struct node *node;
    raft_index index;
    bool whole;
    sem_t done;
};

static void ask_on_duties(void *self)
{
    struct asking *a = self;
    a->whole = payloads_are_at(node_duties(a->node), node_config(a->node)->id, GROUP, a->index);
    (void)sem_post(&a->done);
}

static bool is_whole_at(struct rig *rig, uint32_t n, raft_index index)
{
    struct asking a = {.node = rig->cluster.nodes[n], .index = index};
    (void)sem_init(&a.done, 0, 0);
    assert_int_equal(node_edge_post(node_duties(a.node), ask_on_duties, &a), ERR_OK);
    assert_int_equal(sem_wait(&a.done), 0);
    (void)sem_destroy(&a.done);
    return a.whole;
}

struct copy {
    struct node *node;
    struct restore_rows rows;
    enum table_id table;
    enum err err;
};

static enum err copy_row(void *self, struct bytes key, struct bytes value)
{
    struct copy *copy = self;
    return restore_rows_add(&copy->rows, copy->table, key, value);
}

static enum err copy_tables(void *self, struct table_txn *txn)
{
    struct copy *copy = self;
    copy->table = TABLE_STREAMS;
    enum err err = table_each(txn, copy->table, bytes_of(NULL, 0), copy_row, copy);
    copy->table = TABLE_STREAM_PARTS;
    return err == ERR_OK ? table_each(txn, copy->table, bytes_of(NULL, 0), copy_row, copy) : err;
}

static void copy_on_edge(void *self)
{
    struct copy *copy = self;
    copy->err = node_peek(node_edge_at(copy->node, 0), GROUP, copy_tables, copy);
}

/* Restore 1 gets the stream as it is, and is not committed. Returns the number of its commands. */
static uint64_t fill_restore(struct rig *rig, struct buf *body)
{
    uint32_t leader = leader_of(rig);
    struct copy copy = {.node = rig->cluster.nodes[leader]};
    uint64_t count = 0;
    restore_rows_init(&copy.rows);
    test_on_edge(copy.node, copy_on_edge, &copy);
    assert_int_equal(copy.err, ERR_OK);
    assert_int_equal(restore_anew_encode(1, body), ERR_OK);
    propose(rig, leader, GROUP, RESTORE_CMD_ANEW, body);
    for (uint64_t seq = 1; seq <= rig->last; seq++) {
        uint8_t stored[5 + DATA_BYTES] = {1, 0, 0, 0, 's'};
        (void)data_of(seq, stored + 5);
        assert_int_equal(
            restore_rows_add_message(&copy.rows, STREAM, seq, bytes_of(stored, sizeof(stored))),
            ERR_OK);
        if (seq % BATCH == 0 || seq == rig->last) {
            assert_int_equal(restore_rows_encode(1, count++, buf_bytes(&copy.rows.commands), body),
                             ERR_OK);
            propose(rig, leader, GROUP, RESTORE_CMD_ROWS, body);
            restore_rows_clear(&copy.rows);
        }
    }
    restore_rows_done(&copy.rows);
    return count;
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void one_node_gives_each_message_or_says_why_not(void **state)
{
    (void)state;
    struct rig rig;
    char path[256];
    rig_init(&rig, 1, 1, 0);
    publish(&rig, 3000);
    assert_int_equal(read_all(&rig, 0)->right, 3000);
    stop(&rig, 0);
    start(&rig, 0);
    publish(&rig, 10);
    const struct reading *r = read_all(&rig, 0);
    assert_true(r->right == 3010 && r->waits >= 3);

    spoil(&rig, 0, path);
    r = read_all(&rig, 0);
    assert_true(r->right == 3009 && r->unreadable == 1);
    assert_int_equal(stream_write_erase(&rig.batch, STREAM, 1), ERR_OK);
    commit(&rig);
    r = read_all(&rig, 0);
    assert_true(r->right == 3009 && r->removed == 1);

    assert_int_equal(stream_write_drop(&rig.batch, STREAM), ERR_OK);
    commit(&rig);
    WAIT_UNTIL(bytes_in_blocks(&rig, 0) == 0);
    rig_done(&rig);
}

static void messages_that_go_soon_never_reach_a_block(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 1, 1, 10);
    publish(&rig, 3000);
    stop(&rig, 0);
    assert_in_range(bytes_in_blocks(&rig, 0), 10 * DATA_BYTES, 310 * (DATA_BYTES + 100));
    start(&rig, 0);
    const struct reading *r = read_all(&rig, 0);
    assert_true(r->right >= 10 && r->right + r->removed == 3000);
    rig_done(&rig);
}

static void what_is_damaged_comes_from_another_replica_and_is_mended(void **state)
{
    (void)state;
    struct rig rig;
    char path[256];
    rig_init(&rig, 3, 3, 0);
    publish(&rig, 1000);
    assert_int_equal(read_all(&rig, 2)->right, 1000);
    stop(&rig, 2);
    spoil(&rig, 2, path);
    start(&rig, 2);
    WAIT_UNTIL(read_all(&rig, 2)->right == 1000); /* once it is connected */
    WAIT_UNTIL(access(path, F_OK) != 0);
    stop(&rig, 0);
    stop(&rig, 1);
    assert_int_equal(read_all(&rig, 2)->right, 1000);
    start(&rig, 0);
    start(&rig, 1);
    rig_done(&rig);
}

static void the_only_replica_goes_when_the_new_one_has_all_messages(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 3, 1, 0);
    publish(&rig, 10000);
    uint32_t from = leader_of(&rig);
    uint32_t to = (from + 1) % 3;
    wish_move(&rig, from, to);
    WAIT_UNTIL(is_settled(&rig, 1) && leader_of(&rig) == to);
    stop(&rig, from);
    const struct reading *r = read_all(&rig, to);
    assert_true(r->right == 10000 && r->waits > 0);
    start(&rig, from);
    WAIT_UNTIL(bytes_in_blocks(&rig, from) == 0);
    rig_done(&rig);
}

static void a_restore_keeps_its_messages_when_the_group_moves_meanwhile(void **state)
{
    (void)state;
    struct rig rig;
    struct buf body;
    rig_init(&rig, 3, 1, 0);
    publish(&rig, 10000);
    uint32_t from = leader_of(&rig);
    uint32_t to = (from + 1) % 3;
    buf_init(&body, RESTORE_COMMANDS_MAX);
    uint64_t count = fill_restore(&rig, &body);
    assert_int_equal(stream_write_drop(&rig.batch, STREAM), ERR_OK);
    commit(&rig);
    wish_move(&rig, from, to);
    WAIT_UNTIL(is_settled(&rig, 1) && leader_of(&rig) == to);
    assert_int_equal(restore_commit_encode(1, count, &body), ERR_OK);
    propose(&rig, to, GROUP, RESTORE_CMD_COMMIT, &body);
    buf_done(&body);
    assert_int_equal(read_all(&rig, to)->right, 10000);
    rig_done(&rig);
}

/* The other two stand for replicas that have installed a snapshot and fetched nothing yet. */
static void a_replica_that_is_away_stays_while_it_may_have_the_only_copy(void **state)
{
    (void)state;
    struct rig rig;
    uint32_t on[3];
    uint32_t to = 0 + 1 + 2 + 3;
    rig_init(&rig, 4, 3, 0);
    publish(&rig, 3000);
    struct group group = look_at(&rig, 0).group;
    uint32_t first = group.replicas[0] == 1 ? 1 : 0; /* node 0 is needed to look */
    for (uint32_t i = 0; i < 3; i++) {
        on[i] = group.replicas[(first + i) % 3] - 1;
        to -= on[i];
        assert_int_equal(read_all(&rig, on[i])->right, 3000);
    }
    stop(&rig, on[0]);
    for (uint32_t i = 1; i < 3; i++) {
        stop(&rig, on[i]);
        lose_blocks(&rig, on[i]);
    }
    start(&rig, on[1]);
    start(&rig, on[2]);
    wish_move(&rig, on[0], to);
    /* A leader reports its term in the look in which it plans. */
    raft_term term = look_at(&rig, 0).group.seen.term;
    struct node_group_status status;
    WAIT_UNTIL(test_group(rig.cluster.nodes[on[1]], GROUP, &status) && status.leader != 0 &&
               status.leader != on[0] + 1);
    stop(&rig, status.leader - 1);
    start(&rig, status.leader - 1);
    term = status.term > term ? status.term : term;
    WAIT_UNTIL(look_at(&rig, 0).group.seen.term > term);
    start(&rig, on[0]);
    WAIT_UNTIL(is_settled(&rig, 3));
    stop(&rig, on[0]);
    assert_int_equal(read_all(&rig, to)->right, 3000);
    start(&rig, on[0]);
    rig_done(&rig);
}

/* A replica may lead while it still loads its snapshot. */
static void rows_that_are_behind_do_not_tell_that_there_are_no_streams(void **state)
{
    (void)state;
    struct rig rig;
    struct node_group_status status;
    rig_init(&rig, 1, 1, 0);
    assert_int_equal(stream_write_drop(&rig.batch, STREAM), ERR_OK);
    commit(&rig);
    assert_true(test_group(rig.cluster.nodes[0], GROUP, &status));
    WAIT_UNTIL(is_whole_at(&rig, 0, status.commit));
    assert_false(is_whole_at(&rig, 0, status.commit + 1000));
    rig_done(&rig);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_node_gives_each_message_or_says_why_not),
        cmocka_unit_test(messages_that_go_soon_never_reach_a_block),
        cmocka_unit_test(what_is_damaged_comes_from_another_replica_and_is_mended),
        cmocka_unit_test(the_only_replica_goes_when_the_new_one_has_all_messages),
        cmocka_unit_test(a_restore_keeps_its_messages_when_the_group_moves_meanwhile),
        cmocka_unit_test(a_replica_that_is_away_stays_while_it_may_have_the_only_copy),
        cmocka_unit_test(rows_that_are_behind_do_not_tell_that_there_are_no_streams),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
