/* The bytes of messages on whole nodes: in the tail, in blocks, on other replicas. */
#include "app_machine/app_machine.h"
#include "group/group.h"
#include "groups/groups.h"
#include "loop_test.h"
#include "mem/mem.h"
#include "member/member.h"
#include "members/members.h"
#include "node/node_ext.h"
#include "node_test.h"
#include "payloads/payloads.h"
#include "payloads/payloads_node.h"
#include "payloads/payloads_rows.h"
#include "restore/restore.h"
#include "restore/restore_rows.h"
#include "setting/setting.h"
#include "store/snapshot_file.h"
#include "store/store.h"
#include "stream/stream.h"

#include <fcntl.h>
#include <glob.h>
#include <semaphore.h>
#include <stdatomic.h>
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

struct fatal_error {
    _Atomic enum err why; /* a node has stopped by itself */
};

struct rig {
    struct test_cluster cluster;
    struct members *members[CLUSTER_MAX];
    struct groups *groups[CLUSTER_MAX];
    struct stream_op_batch batch;
    uint64_t last;
    size_t padding; /* behind the data of each message */
    struct fatal_error fatal[CLUSTER_MAX];
};

static void post(void *self)
{
    (void)sem_post(self);
}

static void on_fatal(void *self, enum err why, const char *text)
{
    (void)text;
    ((struct fatal_error *)self)->why = why;
}

static void start_parts(struct rig *rig, uint32_t n)
{
    struct node *node = rig->cluster.nodes[n];
    rig->fatal[n].why = ERR_OK;
    node_on_fatal(node, on_fatal, &rig->fatal[n]);
    assert_int_equal(members_start(node, "test", bytes_of(NULL, 0), &rig->members[n]), ERR_OK);
    assert_int_equal(groups_start(node, &rig->groups[n]), ERR_OK);
}

static void start_node(struct rig *rig, uint32_t n)
{
    test_cluster_start(&rig->cluster, n);
    start_parts(rig, n);
}

static void stop_node(struct rig *rig, uint32_t n)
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

struct state_query {
    struct node *node;
    struct group group;
    struct stream stream;
    enum raft_member_role roles[CLUSTER_MAX]; /* in the cluster */
};

static enum err take_role(void *self, const struct member *member)
{
    ((struct state_query *)self)->roles[member->node - 1] = member->role;
    return ERR_OK;
}

static enum err get_roles(void *self, struct table_txn *txn)
{
    return member_each(txn, take_role, self);
}

static enum err get_group(void *self, struct table_txn *txn)
{
    return group_get(txn, GROUP, self);
}

static enum err get_stream(void *self, struct table_txn *txn)
{
    return stream_get(txn, STREAM, self);
}

static void query_on_edge(void *self)
{
    struct state_query *query = self;
    struct node_edge *edge = node_edge_at(query->node, 0);
    if (node_peek(edge, 0, get_group, &query->group) != ERR_OK ||
        node_peek(edge, 0, get_roles, query) != ERR_OK) {
        query->group.id = 0;
    }
    if (node_peek(edge, GROUP, get_stream, &query->stream) != ERR_OK) {
        query->stream.id = 0;
    }
}

static struct state_query query_node_state(struct rig *rig, uint32_t n)
{
    struct state_query query = {.node = rig->cluster.nodes[n]};
    test_on_edge(query.node, query_on_edge, &query);
    return query;
}

static bool is_settled(struct rig *rig, uint32_t replicas)
{
    struct group group = query_node_state(rig, 0).group;
    return group.id == GROUP && group.state == GROUP_SERVING && group.replica_count == replicas &&
           group_is_settled(&group);
}

static uint32_t leader_of(struct rig *rig)
{
    return query_node_state(rig, 0).group.seen.leader - 1;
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
    struct group group = query_node_state(rig, 0).group;
    propose(rig, group_wants(&group, 1) ? 0 : group.seen.leader - 1, GROUP, STREAM_CMD_BATCH,
            &rig->batch.body);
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
    for (uint32_t n = 0; n < nodes; n++) {
        start_parts(rig, n);
    }
    WAIT_UNTIL(is_settled(rig, replicas));
    const struct stream_dir_entry entry = {.id = STREAM,
                                           .group = GROUP,
                                           .version = 1,
                                           .config = {.name = BYTES_LITERAL("S"),
                                                      .subjects = BYTES_LITERAL("s"),
                                                      .max_messages = max_messages,
                                                      .duplicate_window_ns = CLK_S(1),
                                                      .replicas = 1}};
    assert_int_equal(stream_create_encode(&entry.config, GROUP, &body), ERR_OK);
    propose(rig, 0, 0, STREAM_CMD_CREATE, &body);
    buf_done(&body);
    stream_batch_init(&rig->batch);
    assert_int_equal(stream_batch_add_configure(&rig->batch, &entry), ERR_OK);
    commit(rig);
}

static void rig_done(struct rig *rig)
{
    for (uint32_t n = 0; n < rig->cluster.size; n++) {
        if (rig->cluster.nodes[n] != NULL) {
            stop_node(rig, n);
        }
    }
    stream_batch_done(&rig->batch);
    test_cluster_done(&rig->cluster);
}

static struct bytes payload_of_seq(uint64_t seq, uint8_t to[DATA_BYTES])
{
    memset(to, (int)(seq % 251), DATA_BYTES);
    put_u64(to, seq);
    return bytes_of(to, DATA_BYTES);
}

static void add_message(struct rig *rig, uint64_t seq, struct bytes data)
{
    const struct stream_publish one = {.message = {.subject = BYTES_LITERAL("s"), .data = data},
                                       .expects_last = true,
                                       .expected_last = seq - 1};
    assert_int_equal(stream_batch_add_publish(&rig->batch, STREAM, &one), ERR_OK);
}

static void publish(struct rig *rig, uint64_t count)
{
    uint8_t *data = mem_alloc(DATA_BYTES + rig->padding);
    for (uint64_t i = 1; i <= count; i++) {
        (void)payload_of_seq(++rig->last, data);
        add_message(rig, rig->last, bytes_of(data, DATA_BYTES + rig->padding));
        if (i % BATCH == 0 || i == count || rig->padding > 0) {
            commit(rig);
        }
    }
    mem_free(data);
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct read_probe {
    struct payloads_read read;
    struct payloads_read_item items[PAYLOADS_READ_MAX];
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

static void copy_read_results(struct read_probe *r)
{
    for (uint32_t i = 0; i < r->read.got; i++) {
        const struct payloads_read_item *item = &r->items[i];
        struct stream_message message;
        uint8_t data[DATA_BYTES];
        r->right += item->err == ERR_OK && stream_message_decode(item->message, &message) &&
                    bytes_has_prefix(message.data, payload_of_seq(r->next + i, data));
        r->removed += item->err == ERR_NOT_FOUND;
        r->unreadable += item->err == ERR_CORRUPT;
    }
    r->next += r->read.got;
    payloads_read_end(&r->read);
}

static void continue_read(void *self)
{
    struct read_probe *r = self;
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
        copy_read_results(r);
    }
    (void)sem_post(&r->done);
}

static void on_read(struct payloads_read *read)
{
    struct read_probe *r = CONTAINER_OF(read, struct read_probe, read);
    copy_read_results(r);
    continue_read(r);
}

/* Good until the next call. */
static const struct read_probe *read_all(struct rig *rig, uint32_t n)
{
    static struct read_probe r;
    WAIT_UNTIL(query_node_state(rig, n).stream.last == rig->last);
    r = (struct read_probe){.node = rig->cluster.nodes[n], .next = 1, .last = rig->last};
    r.read = (struct payloads_read){.group = GROUP,
                                    .stream = STREAM,
                                    .born = query_node_state(rig, n).stream.born,
                                    .items = r.items,
                                    .done = on_read};
    (void)sem_init(&r.done, 0, 0);
    test_on_edge(r.node, continue_read, &r);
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
static void corrupt_blocks(struct rig *rig, uint32_t n, char path[256])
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

/* Nothing can be made in it any more. */
static void remove_blocks_directory(struct rig *rig, uint32_t n)
{
    char dir[200];
    char path[256];
    (void)test_cluster_dir(&rig->cluster, n, dir, sizeof(dir));
    (void)snprintf(path, sizeof(path), "%s/blocks/lock", dir);
    assert_int_equal(unlink(path), 0);
    (void)snprintf(path, sizeof(path), "%s/blocks", dir);
    assert_int_equal(rmdir(path), 0);
}

/* As after a crash: the next start has the log, and nothing that was made of it. */
static void lose_state(struct rig *rig, uint32_t n)
{
    char dir[200];
    char path[256];
    (void)snprintf(path, sizeof(path), "%s/state/clean",
                   test_cluster_dir(&rig->cluster, n, dir, sizeof(dir)));
    assert_int_equal(unlink(path), 0);
}

/* As if they had been received. */
static void copy_snapshots(struct rig *rig, uint32_t from, uint32_t to)
{
    char dir[200];
    char path[300];
    glob_t found;
    (void)snprintf(path, sizeof(path), "%s/snapshots/snapshot-%08x-*",
                   test_cluster_dir(&rig->cluster, from, dir, sizeof(dir)), (unsigned)GROUP);
    assert_int_equal(glob(path, 0, NULL, &found), 0); /* NOLINT(concurrency-mt-unsafe): no ~ */
    for (size_t i = 0; i < found.gl_pathc; i++) {
        (void)snprintf(path, sizeof(path), "%s/snapshots%s",
                       test_cluster_dir(&rig->cluster, to, dir, sizeof(dir)),
                       strrchr(found.gl_pathv[i], '/'));
        assert_true(link(found.gl_pathv[i], path) == 0 || access(path, F_OK) == 0);
    }
    globfree(&found);
}

/* ---- states that are wrong ------------------------------------------------------------------- */

struct saved_tables {
    struct buf rows;
    struct writer w;
    enum table_id table;
};

static enum err save_row(void *self, struct bytes key, struct bytes value)
{
    struct saved_tables *saved = self;
    write_u8(&saved->w, (uint8_t)saved->table);
    write_blob(&saved->w, key);
    write_blob(&saved->w, value);
    return saved->w.err;
}

static enum err save_tables(void *self, struct table_txn *txn)
{
    struct saved_tables *saved = self;
    saved->table = TABLE_STREAMS;
    TRY(table_each(txn, saved->table, bytes_of(NULL, 0), save_row, saved));
    saved->table = TABLE_STREAM_PARTS;
    return table_each(txn, saved->table, bytes_of(NULL, 0), save_row, saved);
}

static struct store *open_state(struct rig *rig, uint32_t n)
{
    char dir[200];
    char path[256];
    struct store_cfg cfg;
    struct store *store = NULL;
    bool trusted = false;
    (void)snprintf(path, sizeof(path), "%s/state",
                   test_cluster_dir(&rig->cluster, n, dir, sizeof(dir)));
    store_cfg_init(&cfg);
    assert_int_equal(store_open(path, &cfg, &store, &trusted, NULL), ERR_OK);
    assert_true(trusted);
    return store;
}

/* The stream's rows, of a node that is stopped. */
static void save_rows(struct rig *rig, uint32_t n, struct saved_tables *saved)
{
    struct store *store = open_state(rig, n);
    buf_init(&saved->rows, 1024 * 1024);
    saved->w = writer_of(&saved->rows);
    assert_int_equal(store_look(store, GROUP, save_tables, saved), ERR_OK);
    assert_int_equal(store_close(store, true, NULL), ERR_OK);
}

/* Each with at most so many bytes of its value. */
static void put_rows_back(struct rig *rig, uint32_t n, struct saved_tables *saved, size_t bytes)
{
    struct store *store = open_state(rig, n);
    struct table_txn txn;
    assert_int_equal(store_write_begin(store, NULL), ERR_OK);
    store_write_tables(store, GROUP, &txn);
    for (struct reader r = reader_of(buf_bytes(&saved->rows)); reader_left(&r) > 0;) {
        enum table_id table = (enum table_id)read_u8(&r);
        struct bytes key = read_blob(&r, saved->rows.len);
        struct bytes value = read_blob(&r, saved->rows.len);
        value.len = value.len < bytes ? value.len : bytes;
        assert_int_equal(table_put(&txn, table, key, value), ERR_OK);
    }
    assert_int_equal(table_txn_finish(&txn), ERR_OK);
    assert_int_equal(store_write_commit(store, NULL), ERR_OK);
    assert_int_equal(store_close(store, true, NULL), ERR_OK);
    buf_done(&saved->rows);
}

/* ---- moves and restores ---------------------------------------------------------------------- */

static void request_replica_move(struct rig *rig, uint32_t from, uint32_t to)
{
    struct buf body;
    buf_init(&body, 1024);
    assert_int_equal(group_wish_encode(&(struct group_wish){GROUP, from + 1, to + 1, 0}, &body),
                     ERR_OK);
    propose(rig, 0, 0, GROUP_CMD_WISH, &body);
    buf_done(&body);
}

struct completeness_probe {
    struct node *node;
    raft_node_id whom;
    raft_index index;
    bool none;
    bool whole;
    bool whole_again; /* at once after that */
    sem_t done;
};

static void probe_on_controller_thread(void *self)
{
    struct completeness_probe *a = self;
    a->none = payloads_group_is_empty(node_duties(a->node), GROUP, a->index);
    a->whole = payloads_peer_has_all_messages(node_duties(a->node), a->whom, GROUP, a->index);
    a->whole_again = payloads_peer_has_all_messages(node_duties(a->node), a->whom, GROUP, a->index);
    (void)sem_post(&a->done);
}

/* Good until the next call. */
static const struct completeness_probe *probe_completeness(struct rig *rig, uint32_t n,
                                                           uint32_t whom, raft_index index)
{
    static struct completeness_probe a;
    a = (struct completeness_probe){
        .node = rig->cluster.nodes[n], .whom = whom + 1, .index = index};
    (void)sem_init(&a.done, 0, 0);
    assert_int_equal(node_edge_post(node_duties(a.node), probe_on_controller_thread, &a), ERR_OK);
    assert_int_equal(sem_wait(&a.done), 0);
    (void)sem_destroy(&a.done);
    return &a;
}

static uint32_t incomplete_at(struct rig *rig, uint32_t n, uint32_t whom)
{
    return payloads_incomplete(rig->cluster.nodes[n], whom + 1);
}

static raft_index log_begins_at(struct rig *rig, uint32_t n)
{
    struct node_group_status status;
    assert_true(test_group(rig->cluster.nodes[n], GROUP, &status));
    return status.first;
}

/* The third node, which is stopped, will need a snapshot. */
static void make_replica_lag(struct rig *rig)
{
    struct node_group_status status;
    publish(rig, 1);
    assert_true(test_group(rig->cluster.nodes[0], GROUP, &status));
    while (log_begins_at(rig, 0) <= status.commit + 1 ||
           log_begins_at(rig, 1) <= status.commit + 1) {
        publish(rig, BATCH);
    }
}

/* Until a snapshot of n has all that there is now. By no messages, and through the third node,
 * which so never lags. */
static void fill_log(struct rig *rig, uint32_t n)
{
    static char value[32 * 1024];
    struct node_group_status status;
    memset(value, 'v', sizeof(value) - 1);
    assert_true(test_group(rig->cluster.nodes[2], GROUP, &status));
    while (log_begins_at(rig, n) <= status.commit + 1) {
        WAIT_UNTIL(test_put_in(rig->cluster.nodes[2], GROUP, "k", value) == ERR_OK);
    }
}

/* Of four nodes *ret_away is stopped, and has the only copy of the first message: the other two
 * replicas stand for such as have installed a snapshot and fetched nothing yet. Returns the
 * fourth. */
static uint32_t stop_the_only_copy(struct rig *rig, uint32_t *ret_away)
{
    uint32_t on[3];
    uint32_t fourth = 0 + 1 + 2 + 3;
    rig_init(rig, 4, 3, 0);
    publish(rig, 1);
    struct node_group_status status;
    assert_true(test_group(rig->cluster.nodes[leader_of(rig)], GROUP, &status));
    struct group group = query_node_state(rig, 0).group;
    uint32_t first = group.replicas[0] == 1 ? 1 : 0; /* node 0 is needed to look */
    for (uint32_t i = 0; i < 3; i++) {
        on[i] = group.replicas[(first + i) % 3] - 1;
        fourth -= on[i];
        while (log_begins_at(rig, on[i]) <= status.commit + 1) {
            publish(rig, BATCH);
        }
    }
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(read_all(rig, on[i])->right, rig->last);
    }
    stop_node(rig, on[0]);
    for (uint32_t i = 1; i < 3; i++) {
        stop_node(rig, on[i]);
        lose_blocks(rig, on[i]);
    }
    start_node(rig, on[1]);
    start_node(rig, on[2]);
    *ret_away = on[0];
    return fourth;
}

static enum raft_member_role role_in_group(struct rig *rig, uint32_t n)
{
    struct group group = query_node_state(rig, 0).group;
    return group_role_seen(&group, n + 1);
}

/* It loses its vote in the cluster, and a successor comes; neither goes further. */
static void remove_the_only_copy(struct rig *rig, uint32_t away, uint32_t successor)
{
    struct buf body;
    buf_init(&body, 1024);
    WAIT_UNTIL(query_node_state(rig, 0).roles[away] == RAFT_VOTER);
    assert_int_equal(member_leave_encode(away + 1, &body), ERR_OK);
    WAIT_UNTIL(test_propose(rig->cluster.nodes[0], MEMBER_CMD_LEAVE, buf_bytes(&body)) == ERR_OK);
    buf_done(&body);
    WAIT_UNTIL(query_node_state(rig, 0).roles[away] != RAFT_VOTER);
    WAIT_UNTIL(role_in_group(rig, successor) != RAFT_NOT_A_MEMBER);
    assert_int_equal(query_node_state(rig, 0).roles[away], RAFT_LEARNER);
    assert_int_equal(role_in_group(rig, away), RAFT_VOTER);
    assert_int_equal(role_in_group(rig, successor), RAFT_LEARNER);
}

struct table_copy {
    struct node *node;
    struct restore_rows rows;
    enum table_id table;
    enum err err;
};

static enum err copy_row(void *self, struct bytes key, struct bytes value)
{
    struct table_copy *copy = self;
    return restore_rows_add(&copy->rows, copy->table, key, value);
}

static enum err copy_tables(void *self, struct table_txn *txn)
{
    struct table_copy *copy = self;
    copy->table = TABLE_STREAMS;
    TRY(table_each(txn, copy->table, bytes_of(NULL, 0), copy_row, copy));
    copy->table = TABLE_STREAM_PARTS;
    return table_each(txn, copy->table, bytes_of(NULL, 0), copy_row, copy);
}

static void copy_on_edge(void *self)
{
    struct table_copy *copy = self;
    copy->err = node_peek(node_edge_at(copy->node, 0), GROUP, copy_tables, copy);
}

/* Restore 1 gets the stream as it is, and is not committed. Returns the number of its commands. */
static uint64_t fill_restore(struct rig *rig, struct buf *body)
{
    uint32_t leader = leader_of(rig);
    struct table_copy copy = {.node = rig->cluster.nodes[leader]};
    uint64_t count = 0;
    restore_rows_init(&copy.rows, &APP_MACHINE);
    test_on_edge(copy.node, copy_on_edge, &copy);
    assert_int_equal(copy.err, ERR_OK);
    assert_int_equal(restore_anew_encode(1, body), ERR_OK);
    propose(rig, leader, GROUP, RESTORE_CMD_ANEW, body);
    for (uint64_t seq = 1; seq <= rig->last; seq++) {
        uint8_t stored[5 + DATA_BYTES] = {1, 0, 0, 0, 's'};
        (void)payload_of_seq(seq, stored + 5);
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

static void a_single_node_returns_each_message_or_an_error(void **state)
{
    (void)state;
    struct rig rig;
    char path[256];
    rig_init(&rig, 1, 1, 0);
    publish(&rig, 3000);
    assert_int_equal(read_all(&rig, 0)->right, 3000);
    stop_node(&rig, 0);
    start_node(&rig, 0);
    publish(&rig, 10);
    const struct read_probe *r = read_all(&rig, 0);
    assert_true(r->right == 3010 && r->waits >= 3);

    corrupt_blocks(&rig, 0, path);
    r = read_all(&rig, 0);
    assert_true(r->right == 3009 && r->unreadable == 1);
    assert_int_equal(stream_batch_add_delete_msg(&rig.batch, STREAM, 1), ERR_OK);
    commit(&rig);
    r = read_all(&rig, 0);
    assert_true(r->right == 3009 && r->removed == 1);

    assert_int_equal(stream_batch_add_drop(&rig.batch, STREAM), ERR_OK);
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
    stop_node(&rig, 0);
    assert_in_range(bytes_in_blocks(&rig, 0), 10 * DATA_BYTES, 310 * (DATA_BYTES + 100));
    start_node(&rig, 0);
    const struct read_probe *r = read_all(&rig, 0);
    assert_true(r->right >= 10 && r->right + r->removed == 3000);
    rig_done(&rig);
}

static void corrupt_payloads_are_fetched_from_another_replica_and_repaired(void **state)
{
    (void)state;
    struct rig rig;
    char path[256];
    rig_init(&rig, 3, 3, 0);
    publish(&rig, 1000);
    assert_int_equal(read_all(&rig, 2)->right, 1000);
    stop_node(&rig, 2);
    corrupt_blocks(&rig, 2, path);
    start_node(&rig, 2);
    WAIT_UNTIL(read_all(&rig, 2)->right == 1000); /* once it is connected */
    WAIT_UNTIL(access(path, F_OK) != 0);
    stop_node(&rig, 0);
    stop_node(&rig, 1);
    assert_int_equal(read_all(&rig, 2)->right, 1000);
    start_node(&rig, 0);
    start_node(&rig, 1);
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
    request_replica_move(&rig, from, to);
    WAIT_UNTIL(is_settled(&rig, 1) && leader_of(&rig) == to);
    stop_node(&rig, from);
    const struct read_probe *r = read_all(&rig, to);
    assert_true(r->right == 10000 && r->waits > 0);
    start_node(&rig, from);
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
    assert_int_equal(stream_batch_add_drop(&rig.batch, STREAM), ERR_OK);
    commit(&rig);
    request_replica_move(&rig, from, to);
    WAIT_UNTIL(is_settled(&rig, 1) && leader_of(&rig) == to);
    assert_int_equal(restore_commit_encode(1, count, &body), ERR_OK);
    propose(&rig, to, GROUP, RESTORE_CMD_COMMIT, &body);
    buf_done(&body);
    assert_int_equal(read_all(&rig, to)->right, 10000);
    rig_done(&rig);
}

static void expire_absence_timeout(struct rig *rig)
{
    struct buf body;
    buf_init(&body, 1024);
    assert_int_equal(
        setting_put_encode(BYTES_LITERAL("groups.patience_ms"), BYTES_LITERAL("1000"), &body),
        ERR_OK);
    propose(rig, 0, 0, SETTING_CMD_PUT, &body);
    buf_done(&body);
}

static void a_node_that_is_away_stays_while_it_may_have_the_only_copy(void **state)
{
    (void)state;
    struct rig rig;
    uint32_t away = 0;
    uint32_t to = stop_the_only_copy(&rig, &away);
    remove_the_only_copy(&rig, away, to);
    WAIT_UNTIL(incomplete_at(&rig, 0, to) == 1);
    start_node(&rig, away);
    WAIT_UNTIL(is_settled(&rig, 3) && role_in_group(&rig, away) == RAFT_NOT_A_MEMBER);
    WAIT_UNTIL(incomplete_at(&rig, 0, to) == 0);
    /* these nodes have no control/logstore_controller to say that no lines are left */
    expire_absence_timeout(&rig);
    WAIT_UNTIL(query_node_state(&rig, 0).roles[away] == RAFT_NOT_A_MEMBER);
    stop_node(&rig, away);
    assert_int_equal(read_all(&rig, to)->right, rig.last);
    rig_done(&rig);
}

static void messages_that_nobody_has_any_more_keep_no_group_waiting(void **state)
{
    (void)state;
    struct rig rig;
    uint32_t away = 0;
    uint32_t to = stop_the_only_copy(&rig, &away);
    remove_the_only_copy(&rig, away, to);
    expire_absence_timeout(&rig);
    WAIT_UNTIL(role_in_group(&rig, away) == RAFT_NOT_A_MEMBER);
    stop_node(&rig, to); /* else it asks again after 30 s */
    start_node(&rig, to);
    WAIT_UNTIL(is_settled(&rig, 3));
    assert_true(read_all(&rig, to)->unreadable > 0);
    rig_done(&rig);
}

/* It has all that anybody has, which is nothing. */
static void a_completeness_response_is_valid_once_and_for_one_start(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 3, 1, 0);
    publish(&rig, 10);
    uint32_t on = leader_of(&rig);
    uint32_t requester = (on + 1) % 3;
    stop_node(&rig, on);
    lose_blocks(&rig, on);
    start_node(&rig, on);
    const struct completeness_probe *answer = NULL;
    WAIT_UNTIL((answer = probe_completeness(&rig, requester, on, 1))->whole);
    assert_false(answer->whole_again);
    WAIT_UNTIL(incomplete_at(&rig, requester, on) == 1);
    stop_node(&rig, on);
    WAIT_UNTIL(incomplete_at(&rig, requester, on) == 0);
    assert_false(probe_completeness(&rig, requester, on, 1)->whole);
    rig_done(&rig);
}

enum {
    MESSAGES_BEFORE_LAST_SNAPSHOT = 1700 /* the next snapshot is the last before the comparison */
};

static struct payloads *_Atomic slow_payloads; /* of the node whose next snapshot ends late */
static struct fatal_error *_Atomic awaited_error;
static atomic_bool is_writing_late;
static _Thread_local bool is_late_writer;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
__typeof__(payloads_sync) __real_payloads_sync, __wrap_payloads_sync;
__typeof__(snapshot_prune) __real_snapshot_prune, __wrap_snapshot_prune;

/* A snapshot calls this function after it has written its file. */
enum err __wrap_snapshot_prune(struct snapshot_dir *dir, raft_group_id group, size_t keep,
                               raft_index floor)
{
    if (is_late_writer) {
        is_late_writer = false;
        is_writing_late = false;
    }
    return __real_snapshot_prune(dir, group, keep, floor);
}

/* A snapshot calls this function before it writes its file. */
enum err __wrap_payloads_sync(struct payloads *payloads, raft_group_id group, struct err_note *note)
{
    struct payloads *expected = payloads;
    if (atomic_compare_exchange_strong(&slow_payloads, &expected, NULL)) {
        is_late_writer = true;
        is_writing_late = true;
        for (int tries = 0; awaited_error->why == ERR_OK && tries < TRIES / 4; tries++) {
            (void)usleep(10000);
        }
    }
    return __real_payloads_sync(payloads, group, note);
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Node 2 forgets the second message, and gives its sequence to one that the others refuse. */
static void a_state_that_differs_takes_its_messages_with_it(void **state)
{
    (void)state;
    struct rig rig;
    struct saved_tables saved;
    rig_init(&rig, 3, 3, 0);
    publish(&rig, 1);
    assert_int_equal(read_all(&rig, 2)->right, 1);
    stop_node(&rig, 2);
    save_rows(&rig, 2, &saved);
    start_node(&rig, 2);
    publish(&rig, 1);
    assert_int_equal(read_all(&rig, 2)->right, 2);
    stop_node(&rig, 2);
    put_rows_back(&rig, 2, &saved, SIZE_MAX);
    start_node(&rig, 2);
    add_message(&rig, 2, BYTES_LITERAL("refused"));
    commit(&rig);
    assert_int_equal(read_all(&rig, 2)->right, 1);
    publish(&rig, 1000); /* for a snapshot of the wrong state */
    awaited_error = &rig.fatal[2];
    while (rig.fatal[2].why == ERR_OK) {
        publish(&rig, 1);
        if (rig.last == MESSAGES_BEFORE_LAST_SNAPSHOT) {
            slow_payloads = node_payloads(rig.cluster.nodes[2]);
        }
        assert_true(rig.last < 10000);
    }
    assert_int_equal(rig.fatal[2].why, ERR_DIVERGED);
    slow_payloads = NULL;
    /* A stop would cancel the late snapshot. The delayed call may have been no snapshot at all. */
    for (int tries = 0; is_writing_late && tries < TRIES / 10; tries++) {
        (void)usleep(10000);
    }
    stop_node(&rig, 2);
    start_node(&rig, 2);
    WAIT_UNTIL(rig.fatal[2].why != ERR_OK || query_node_state(&rig, 2).stream.last == rig.last);
    assert_int_equal(rig.fatal[2].why, ERR_OK);
    WAIT_UNTIL(read_all(&rig, 2)->right == rig.last); /* once it is connected */
    assert_int_equal(read_all(&rig, 0)->right, rig.last);
    assert_int_equal(query_node_state(&rig, 2).stream.bytes,
                     query_node_state(&rig, 0).stream.bytes);
    rig_done(&rig);
}

/* The others stand for one that has lost its disk and one that still fetches. Their snapshot is of
 * a later term than all that the log has. */
static void a_snapshot_waits_for_the_messages_that_only_the_log_has(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 3, 3, 0);
    publish(&rig, 10);
    for (uint32_t n = 0; n < 3; n++) {
        assert_int_equal(read_all(&rig, n)->right, 10);
    }
    for (uint32_t n = 0; n < 3; n++) {
        stop_node(&rig, n);
        lose_blocks(&rig, n);
    }
    lose_state(&rig, 2);
    start_node(&rig, 0);
    start_node(&rig, 1);
    make_replica_lag(&rig);
    start_node(&rig, 2);
    WAIT_UNTIL(read_all(&rig, 2)->right == rig.last);
    rig_done(&rig);
}

static void a_start_passes_over_no_messages_for_a_file_that_was_received(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 3, 3, 0);
    fill_log(&rig, 2);
    stop_node(&rig, 2);
    rig.cluster.snapshot_log_bytes = 0; /* it writes no more files */
    start_node(&rig, 2);
    publish(&rig, 10);
    for (uint32_t n = 0; n < 3; n++) {
        assert_int_equal(read_all(&rig, n)->right, 10);
    }
    fill_log(&rig, 0);
    for (uint32_t n = 0; n < 3; n++) {
        stop_node(&rig, n);
        lose_blocks(&rig, n);
    }
    lose_state(&rig, 2);
    copy_snapshots(&rig, 0, 2);
    for (uint32_t n = 0; n < 3; n++) {
        start_node(&rig, n);
    }
    assert_int_equal(read_all(&rig, 2)->right, 10);
    rig_done(&rig);
}

/* The others are away until it has heard that its state is wrong. */
static void a_snapshot_does_not_repair_messages_that_may_be_wrong(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 3, 3, 0);
    stop_node(&rig, 2);
    make_replica_lag(&rig);
    stop_node(&rig, 0);
    stop_node(&rig, 1);
    start_node(&rig, 2);
    payloads_mark_diverged(node_payloads(rig.cluster.nodes[2]), GROUP, 0);
    start_node(&rig, 0);
    start_node(&rig, 1);
    WAIT_UNTIL(rig.fatal[2].why == ERR_DIVERGED);
    stop_node(&rig, 2);
    start_node(&rig, 2);
    WAIT_UNTIL(read_all(&rig, 2)->right == rig.last);
    rig_done(&rig);
}

static void blocks_are_truncated_to_a_rebuilt_state(void **state)
{
    (void)state;
    struct rig rig;
    struct saved_tables saved;
    glob_t found;
    rig_init(&rig, 3, 3, 0);
    publish(&rig, 10);
    assert_int_equal(read_all(&rig, 2)->right, 10);
    stop_node(&rig, 2);
    find_blocks(&rig, 2, &found);
    assert_int_equal(found.gl_pathc, 1);
    save_rows(&rig, 2, &saved);
    put_rows_back(&rig, 2, &saved, 1);
    start_node(&rig, 2);
    publish(&rig, 1);
    WAIT_UNTIL(rig.fatal[2].why == ERR_DIVERGED);
    stop_node(&rig, 2);
    start_node(&rig, 2);
    assert_int_not_equal(access(found.gl_pathv[0], F_OK), 0);
    globfree(&found);
    assert_int_equal(read_all(&rig, 2)->right, 11);
    rig_done(&rig);
}

static void a_full_tail_that_cannot_be_written_stops_the_node_and_loses_nothing(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 1, 1, 0);
    remove_blocks_directory(&rig, 0);
    rig.padding = PAYLOADS_TAIL_MAX / 64;
    publish(&rig, 64);
    WAIT_UNTIL(rig.fatal[0].why != ERR_OK);
    stop_node(&rig, 0);
    start_node(&rig, 0);
    assert_int_equal(read_all(&rig, 0)->right, 64);
    rig_done(&rig);
}

static struct payloads *_Atomic full_payloads;   /* of the node whose disk counts as full */
static _Thread_local struct rig *recovering_rig; /* set if the next flush lets that disk recover */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
void __real_payloads_set_disk_low(struct payloads *payloads, bool is_disk_low);
void __wrap_payloads_set_disk_low(struct payloads *payloads, bool is_disk_low);
void __real_payloads_retain_for_backups(struct payloads_needed_seq_iterator *rows,
                                        struct payloads *payloads);
void __wrap_payloads_retain_for_backups(struct payloads_needed_seq_iterator *rows,
                                        struct payloads *payloads);

void __wrap_payloads_set_disk_low(struct payloads *payloads, bool is_disk_low)
{
    __real_payloads_set_disk_low(payloads, is_disk_low || payloads == full_payloads);
}

/* A flush calls this function after it has selected messages, and before it removes them. */
void __wrap_payloads_retain_for_backups(struct payloads_needed_seq_iterator *rows,
                                        struct payloads *payloads)
{
    struct rig *rig = recovering_rig;
    recovering_rig = NULL;
    if (rig != NULL) {
        full_payloads = NULL;
        WAIT_UNTIL(probe_completeness(rig, 0, 2, 1)->whole);
        stop_node(rig, 0);
        stop_node(rig, 1);
    }
    __real_payloads_retain_for_backups(rows, payloads);
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* The third node's disk recovers while that node is about to skip messages. The node then confirms
 * to the first node that it has them. */
static void a_replica_does_not_skip_what_it_has_confirmed(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 3, 3, 0);
    WAIT_UNTIL(probe_completeness(&rig, 2, 2, 1)->whole);
    full_payloads = node_payloads(rig.cluster.nodes[2]);
    WAIT_UNTIL(!probe_completeness(&rig, 2, 2, 1)->whole);
    publish(&rig, 10);
    assert_int_equal(read_all(&rig, 2)->right, 10);
    recovering_rig = &rig;
    assert_int_equal(payloads_sync(full_payloads, GROUP, NULL), ERR_OK);
    recovering_rig = NULL;
    full_payloads = NULL;
    assert_int_equal(read_all(&rig, 2)->right, 10);
    rig_done(&rig);
}

/* A replica may lead while it still loads its snapshot. */
static void lagging_rows_do_not_report_a_group_as_empty(void **state)
{
    (void)state;
    struct rig rig;
    struct node_group_status status;
    rig_init(&rig, 1, 1, 0);
    assert_int_equal(stream_batch_add_drop(&rig.batch, STREAM), ERR_OK);
    commit(&rig);
    assert_true(test_group(rig.cluster.nodes[0], GROUP, &status));
    WAIT_UNTIL(probe_completeness(&rig, 0, 0, status.commit)->none);
    assert_false(probe_completeness(&rig, 0, 0, status.commit + 1000)->none);
    rig_done(&rig);
}

/* ---- files that are discarded after the last commit ------------------------------------------ */

#define QUIET_TIME CLK_MS(2500) /* more than twice the pause between two passes over the blocks */

static atomic_bool defers_discard;
static struct block_store *_Atomic deferred_blocks;
static _Atomic clk_ns last_pass_at;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
void __real_blocks_discard_group(struct block_store *blocks, uint32_t group);
void __wrap_blocks_discard_group(struct block_store *blocks, uint32_t group);
bool __real_blocks_delete_discarded(struct block_store *blocks);
bool __wrap_blocks_delete_discarded(struct block_store *blocks);

void __wrap_blocks_discard_group(struct block_store *blocks, uint32_t group)
{
    if (atomic_exchange(&defers_discard, false)) {
        last_pass_at = loop_clock();
        deferred_blocks = blocks;
    } else {
        __real_blocks_discard_group(blocks, group);
    }
}

/* Each pass over the blocks calls this function. */
bool __wrap_blocks_delete_discarded(struct block_store *blocks)
{
    if (blocks == deferred_blocks) {
        last_pass_at = loop_clock();
    }
    return __real_blocks_delete_discarded(blocks);
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void an_idle_node_deletes_the_blocks_of_a_replica_that_has_ended(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig, 3, 1, 0);
    publish(&rig, 3000);
    const uint32_t from = leader_of(&rig);
    WAIT_UNTIL(bytes_in_blocks(&rig, from) > 0);
    defers_discard = true;
    request_replica_move(&rig, from, (from + 1) % 3);
    WAIT_UNTIL(deferred_blocks != NULL && loop_clock() > last_pass_at + QUIET_TIME);
    assert_true(bytes_in_blocks(&rig, from) > 0);
    blocks_discard_group(deferred_blocks, GROUP);
    WAIT_UNTIL(bytes_in_blocks(&rig, from) == 0);
    rig_done(&rig);
}

int main(int argc, char **argv)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_single_node_returns_each_message_or_an_error),
        cmocka_unit_test(messages_that_go_soon_never_reach_a_block),
        cmocka_unit_test(corrupt_payloads_are_fetched_from_another_replica_and_repaired),
        cmocka_unit_test(the_only_replica_goes_when_the_new_one_has_all_messages),
        cmocka_unit_test(a_restore_keeps_its_messages_when_the_group_moves_meanwhile),
        cmocka_unit_test(a_node_that_is_away_stays_while_it_may_have_the_only_copy),
        cmocka_unit_test(messages_that_nobody_has_any_more_keep_no_group_waiting),
        cmocka_unit_test(a_completeness_response_is_valid_once_and_for_one_start),
        cmocka_unit_test(a_state_that_differs_takes_its_messages_with_it),
        cmocka_unit_test(a_snapshot_waits_for_the_messages_that_only_the_log_has),
        cmocka_unit_test(a_start_passes_over_no_messages_for_a_file_that_was_received),
        cmocka_unit_test(a_snapshot_does_not_repair_messages_that_may_be_wrong),
        cmocka_unit_test(blocks_are_truncated_to_a_rebuilt_state),
        cmocka_unit_test(a_full_tail_that_cannot_be_written_stops_the_node_and_loses_nothing),
        cmocka_unit_test(a_replica_does_not_skip_what_it_has_confirmed),
        cmocka_unit_test(an_idle_node_deletes_the_blocks_of_a_replica_that_has_ended),
        cmocka_unit_test(lagging_rows_do_not_report_a_group_as_empty),
    };
    cmocka_set_test_filter(argc > 1 ? argv[1] : NULL);
    cmocka_set_skip_filter(argc > 2 ? argv[2] : NULL);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
