/* Snapshot files that have only what changed: they stand for the whole state, cost what changed,
 * and never lose what they rest on. */
#include "store/snapshot_file.h"

#include "mem/mem.h"
#include "rnd/rnd.h"
#include "store_test.h"

enum {
    GROUP = 3,
    TERM = 5,
    KEYS = 3000,
    VALUE_BYTES = 200, /* together three chunks */
    FILE_MAX = 4 << 20
};

struct bench {
    char root[SCRATCH_PATH_MAX];
    char files[SCRATCH_PATH_MAX + 8];
    struct snapshot_dir *dir;
    struct snapshot_dir *wholes; /* for comparison */
    struct table_mem *mem;
    struct table_txn txn;
    raft_index index;
    uint8_t fill;
};

/* Every seventh is too long for the store. */
static struct bytes key_number(uint32_t number, uint8_t dest[600])
{
    size_t len = number % 7 == 3 ? 600 : 12;
    memset(dest, 'k', len);
    put_u32_be(dest, number);
    return bytes_of(dest, len);
}

static void put_keys(struct bench *b, uint32_t from, uint32_t count)
{
    uint8_t key[600];
    uint8_t value[VALUE_BYTES];
    memset(value, ++b->fill, sizeof(value));
    for (uint32_t i = from; i < from + count; i++) {
        struct bytes bytes = bytes_of(value, (i + b->fill) % 50 == 0 ? 0 : sizeof(value));
        assert_int_equal(table_put(&b->txn, TABLE_KV, key_number(i, key), bytes), ERR_OK);
    }
}

static void remove_keys(struct bench *b, uint32_t from, uint32_t count)
{
    uint8_t key[600];
    for (uint32_t i = from; i < from + count; i++) {
        enum err err = table_delete(&b->txn, TABLE_KV, key_number(i, key));
        assert_true(err == ERR_OK || err == ERR_NOT_FOUND);
    }
}

static struct snapshot_info write_into(struct bench *b, struct snapshot_dir *dir,
                                       snapshot_write_fn *write_file)
{
    struct raft_snapshot_meta meta = {.index = b->index, .term = TERM, .config_index = 1};
    struct snapshot_info info;
    meta.config.count = 1;
    meta.config.members[0] = (struct raft_member){.node = 1, .role = RAFT_VOTER, .storage_id = 7};
    assert_int_equal(write_file(dir, &b->txn, &meta, NULL, &info, NULL), ERR_OK);
    return info;
}

static struct snapshot_info write_next(struct bench *b)
{
    assert_int_equal(table_set_applied(&b->txn, ++b->index, 0), ERR_OK);
    assert_int_equal(table_txn_finish(&b->txn), ERR_OK);
    return write_into(b, b->dir, snapshot_write_changes);
}

/* With a state and its first file, of index 1. */
static int set_up(void **state)
{
    struct bench *b = mem_alloc(sizeof(*b));
    char path[SCRATCH_PATH_MAX + 8];
    scratch_make(b->root);
    (void)snprintf(b->files, sizeof(b->files), "%s/files", b->root);
    (void)snprintf(path, sizeof(path), "%s/wholes", b->root);
    assert_int_equal(snapshot_dir_open(b->files, &b->dir, NULL), ERR_OK);
    assert_int_equal(snapshot_dir_open(path, &b->wholes, NULL), ERR_OK);
    b->mem = table_mem_new();
    table_txn_init(&b->txn, table_mem_backend(), b->mem, GROUP, false);
    put_keys(b, 0, KEYS);
    assert_int_equal(write_next(b).base, 0);
    *state = b;
    return 0;
}

static int tear_down(void **state)
{
    struct bench *b = *state;
    table_mem_free(b->mem);
    snapshot_dir_close(b->dir);
    snapshot_dir_close(b->wholes);
    scratch_remove(b->root);
    mem_free(b);
    return 0;
}

static const char *name_at(raft_index index, char dest[SNAPSHOT_NAME_MAX])
{
    const struct snapshot_info info = {.group = GROUP, .meta = {.index = index, .term = TERM}};
    snapshot_name_of(&info, dest);
    return dest;
}

static int open_at(const struct bench *b, raft_index index)
{
    char path[2 * SCRATCH_PATH_MAX];
    char name[SNAPSHOT_NAME_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", b->files, name_at(index, name));
    return open(path, O_RDWR | O_CLOEXEC);
}

/* 0: there is no such file. */
static uint64_t bytes_at(const struct bench *b, raft_index index)
{
    int fd = open_at(b, index);
    off_t size = fd < 0 ? 0 : lseek(fd, 0, SEEK_END);
    assert_true(fd < 0 || close(fd) == 0);
    return (uint64_t)size;
}

static void flip(const struct bench *b, raft_index index, off_t at)
{
    uint8_t byte = 0;
    int fd = open_at(b, index);
    assert_int_equal(pread(fd, &byte, 1, at), 1);
    byte ^= 0x10;
    assert_int_equal(pwrite(fd, &byte, 1, at), 1);
    assert_int_equal(close(fd), 0);
}

static uint64_t bytes_of_all(const struct bench *b)
{
    uint64_t sum = 0;
    for (raft_index index = 1; index <= b->index; index++) {
        sum += bytes_at(b, index);
    }
    return sum;
}

/* The bytes of a whole file of the state; owned. */
static uint8_t *whole_file(struct bench *b, struct snapshot_info *ret_info)
{
    struct snapshot_source *source = NULL;
    uint8_t *bytes = mem_alloc(FILE_MAX);
    size_t len = 0;
    *ret_info = write_into(b, b->wholes, snapshot_write);
    assert_int_equal(snapshot_source_open(b->wholes, ret_info->name, &source), ERR_OK);
    assert_int_equal(snapshot_source_read(source, 0, bytes, FILE_MAX, &len), ERR_OK);
    assert_int_equal(len, ret_info->file_bytes);
    snapshot_source_close(source);
    assert_int_equal(snapshot_remove(b->wholes, ret_info->name), ERR_OK);
    return bytes;
}

static void expect_piece(struct snapshot_source *source, struct bytes whole, size_t at, size_t len)
{
    uint8_t *piece = mem_alloc(len + 1);
    size_t got = SIZE_MAX;
    size_t left = at < whole.len ? whole.len - at : 0;
    assert_int_equal(snapshot_source_read(source, at, piece, len, &got), ERR_OK);
    assert_int_equal(got, left < len ? left : len);
    assert_true(got == 0 || memcmp(piece, whole.data + at, got) == 0);
    mem_free(piece);
}

/* Verified and sent, it cannot be told from a whole file. */
static void expect_the_state(struct bench *b, const struct snapshot_info *written)
{
    struct snapshot_info whole;
    struct snapshot_info read;
    struct snapshot_source *source = NULL;
    uint8_t *bytes = whole_file(b, &whole);
    assert_int_equal(snapshot_verify(b->dir, written->name, &read, NULL), ERR_OK);
    assert_memory_equal(&read.digest, &whole.digest, sizeof(read.digest));
    assert_true(read.rows == whole.rows && written->rows == whole.rows);
    assert_true(read.size_bytes == whole.file_bytes && written->size_bytes == whole.file_bytes);
    assert_int_equal(snapshot_source_open(b->dir, written->name, &source), ERR_OK);
    assert_int_equal(snapshot_source_size(source), whole.file_bytes);
    for (size_t at = 0; at < whole.file_bytes + 100000; at += 100000) {
        expect_piece(source, bytes_of(bytes, whole.file_bytes), at, 100000);
    }
    snapshot_source_close(source);
    mem_free(bytes);
}

static void a_file_costs_what_changed(void **state)
{
    struct bench *b = *state;
    put_keys(b, 100, 3);
    put_keys(b, KEYS + 5, 2);
    remove_keys(b, 0, 3);
    struct snapshot_info info = write_next(b);
    assert_true(info.base == 1 && info.root == 1);
    assert_int_equal(info.file_bytes, bytes_at(b, 2));
    assert_in_range(info.file_bytes, 4 * VALUE_BYTES, 4000);
    expect_the_state(b, &info);
    info = write_next(b);
    assert_true(info.base == 2 && info.root == 1);
    assert_in_range(info.file_bytes, 1, 400);
    expect_the_state(b, &info);
}

static void a_chain_is_loaded_as_its_state(void **state)
{
    struct bench *b = *state;
    char path[SCRATCH_PATH_MAX + 8];
    struct snapshot_info loaded;
    struct store_reader *reader = NULL;
    struct table_txn view;
    remove_keys(b, 10, 20);
    (void)write_next(b);
    put_keys(b, 15, 30);
    struct snapshot_info info = write_next(b);
    assert_int_equal(info.base, 2);
    (void)snprintf(path, sizeof(path), "%s/state", b->root);
    struct store *store = open_store(path, false);
    assert_int_equal(snapshot_load(b->dir, info.name, store, &loaded, NULL), ERR_OK);
    assert_int_equal(store_reader_new(store, &reader), ERR_OK);
    assert_int_equal(store_read_begin(reader), ERR_OK);
    store_read_tables(reader, GROUP, &view);
    assert_int_equal(snapshot_write(b->wholes, &view, &info.meta, NULL, &loaded, NULL), ERR_OK);
    assert_memory_equal(&loaded.digest, &info.digest, sizeof(info.digest));
    assert_int_equal(loaded.file_bytes, info.size_bytes);
    store_reader_free(reader);
    close_store(store, true);
}

/* And the disk never has more than half again as much as the newest state needs. */
static void any_story_of_changes_gives_the_state(void **state)
{
    struct bench *b = *state;
    struct rnd rnd;
    size_t wholes = 0;
    rnd_init(&rnd, 14);
    for (int step = 0; step < 30; step++) {
        for (uint64_t left = rnd_below(&rnd, 4); left > 0; left--) {
            uint32_t from = (uint32_t)rnd_below(&rnd, KEYS + 500);
            uint32_t count = (uint32_t)rnd_below(&rnd, 600);
            (rnd_below(&rnd, 3) == 0 ? remove_keys : put_keys)(b, from, count);
        }
        struct snapshot_info info = write_next(b);
        wholes += info.base == 0 ? 1 : 0;
        assert_int_equal(snapshot_prune(b->dir, GROUP, 1, b->index), ERR_OK);
        assert_in_range(bytes_of_all(b), 1, info.size_bytes * 3 / 2 + info.size_bytes / 100);
        expect_the_state(b, &info);
    }
    assert_in_range(wholes, 1, 10);
}

static void rows_that_change_over_and_over_never_make_it_write_the_others(void **state)
{
    struct bench *b = *state;
    for (int step = 0; step < 3 * SNAPSHOT_CHAIN_MAX; step++) {
        put_keys(b, 0, step % 2 == 0 ? KEYS / 5 : KEYS / 100);
        struct snapshot_info info = write_next(b);
        assert_int_equal(info.root, 1);
        assert_in_range(info.file_bytes, 1, info.size_bytes / 4);
    }
}

static void the_length_of_a_chain_is_limited(void **state)
{
    struct bench *b = *state;
    for (int files = 2; files <= SNAPSHOT_CHAIN_MAX; files++) {
        assert_int_equal(write_next(b).base, files - 1);
    }
    assert_int_equal(write_next(b).base, 1);
}

static void a_file_is_whole_when_most_has_changed_or_little_is_there(void **state)
{
    struct bench *b = *state;
    put_keys(b, 0, KEYS * 2 / 3);
    assert_int_equal(write_next(b).base, 0);
    remove_keys(b, 0, KEYS * 2 / 5);
    assert_int_equal(write_next(b).base, 0);
    remove_keys(b, 0, KEYS - 10);
    assert_int_equal(write_next(b).base, 0);
    assert_int_equal(write_next(b).base, 0);
}

static void deleting_rows_frees_space_on_a_nearly_full_disk(void **state)
{
    struct bench *b = *state;
    remove_keys(b, 0, KEYS / 10);
    assert_int_equal(write_next(b).base, 1);
    snapshot_dir_set_short(b->dir, true);
    assert_int_equal(write_next(b).base, 0);
    struct snapshot_info info = write_next(b);
    assert_int_equal(snapshot_prune(b->dir, GROUP, SNAPSHOT_KEEP, b->index - 1), ERR_OK);
    assert_in_range(bytes_of_all(b), 1, info.size_bytes + 1000);
}

/* It may replace the base of another. */
static void a_file_that_is_not_the_newest_is_whole(void **state)
{
    struct bench *b = *state;
    (void)write_next(b);
    struct snapshot_info newest = write_next(b);
    b->index = 1;
    assert_int_equal(write_next(b).base, 0);
    assert_int_equal(snapshot_verify(b->dir, newest.name, &newest, NULL), ERR_OK);
    assert_int_equal(newest.root, 2);
}

static void a_chain_is_read_from_any_offset_and_after_it_was_removed(void **state)
{
    struct bench *b = *state;
    struct snapshot_info whole;
    struct snapshot_source *source = NULL;
    put_keys(b, 700, 100);
    struct snapshot_info info = write_next(b);
    uint8_t *bytes = whole_file(b, &whole);
    struct bytes all = bytes_of(bytes, whole.file_bytes);
    assert_int_equal(snapshot_source_open(b->dir, info.name, &source), ERR_OK);
    expect_piece(source, all, 600000, 0);
    expect_piece(source, all, 600000, 1);
    expect_piece(source, all, all.len - 10, 20);
    expect_piece(source, all, all.len + 10, 20);
    expect_piece(source, all, 5, 300000);
    assert_int_equal(snapshot_drop_group(b->dir, GROUP), ERR_OK);
    assert_int_equal(bytes_of_all(b), 0);
    expect_piece(source, all, 300005, FILE_MAX);
    snapshot_source_close(source);
    mem_free(bytes);
}

static void pruning_keeps_the_bases_of_retained_snapshots(void **state)
{
    struct bench *b = *state;
    while (b->index < SNAPSHOT_CHAIN_MAX + 1) {
        (void)write_next(b);
        assert_int_equal(snapshot_prune(b->dir, GROUP, SNAPSHOT_KEEP, b->index - 1), ERR_OK);
    }
    for (raft_index index = 1; index <= b->index; index++) {
        assert_true(bytes_at(b, index) > 0);
    }
    struct snapshot_info info = write_next(b);
    assert_int_equal(snapshot_prune(b->dir, GROUP, SNAPSHOT_KEEP, b->index - 1), ERR_OK);
    for (raft_index index = 1; index <= b->index; index++) {
        assert_int_equal(bytes_at(b, index) > 0, index == 1 || index > SNAPSHOT_CHAIN_MAX);
    }
    expect_the_state(b, &info);
}

static void removing_a_base_removes_its_dependents(void **state)
{
    struct bench *b = *state;
    char name[SNAPSHOT_NAME_MAX];
    while (b->index < SNAPSHOT_CHAIN_MAX + 1) {
        (void)write_next(b);
    }
    assert_int_equal(snapshot_remove(b->dir, name_at(3, name)), ERR_OK);
    for (raft_index index = 1; index <= b->index; index++) {
        assert_int_equal(bytes_at(b, index) > 0, index < 3 || index == b->index);
    }
}

static enum err check_alone(struct bench *b, raft_index index)
{
    char name[SNAPSHOT_NAME_MAX];
    struct snapshot_check *check = NULL;
    uint64_t read = 0;
    bool done = false;
    enum err err = snapshot_check_open(b->dir, name_at(index, name), &check, NULL);
    while (err == ERR_OK && !done) {
        err = snapshot_check_some(check, 1, NULL, &read, &done, NULL);
    }
    snapshot_check_close(check);
    return err;
}

static void a_corrupt_base_is_reported_and_not_reused(void **state)
{
    struct bench *b = *state;
    char name[SNAPSHOT_NAME_MAX];
    struct err_note note = {""};
    struct snapshot_info info = write_next(b);
    flip(b, 1, 700000);
    assert_int_equal(snapshot_verify(b->dir, info.name, &info, &note), ERR_CORRUPT);
    assert_non_null(strstr(note.text, name_at(1, name)));
    assert_int_equal(check_alone(b, 1), ERR_CORRUPT);
    assert_int_equal(check_alone(b, 2), ERR_OK);
    assert_int_equal(write_next(b).base, 0);
}

static void each_damaged_byte_of_the_changes_shows(void **state)
{
    struct bench *b = *state;
    remove_keys(b, 0, 1);
    struct snapshot_info info = write_next(b);
    for (off_t at = 0; at < (off_t)info.file_bytes; at++) {
        flip(b, 2, at);
        assert_int_equal(check_alone(b, 2), ERR_CORRUPT);
        flip(b, 2, at);
    }
    flip(b, 2, (off_t)info.file_bytes - 60);
    assert_int_equal(write_next(b).base, 1);
}

static void a_base_that_is_missing_or_another_is_named(void **state)
{
    struct bench *b = *state;
    char path[2 * SCRATCH_PATH_MAX];
    char name[SNAPSHOT_NAME_MAX];
    struct err_note note = {""};
    struct snapshot_info info = write_next(b);
    put_keys(b, 0, 1);
    b->index = 0;
    (void)write_next(b);
    assert_int_equal(snapshot_verify(b->dir, info.name, &info, &note), ERR_CORRUPT);
    assert_non_null(strstr(note.text, "belongs to a different state"));
    (void)snprintf(path, sizeof(path), "%s/%s", b->files, name_at(1, name));
    assert_int_equal(unlink(path), 0);
    assert_int_equal(snapshot_verify(b->dir, info.name, &info, &note), ERR_CORRUPT);
    assert_non_null(strstr(note.text, "is not in the same directory"));
    assert_int_equal(check_alone(b, 2), ERR_CORRUPT);
}

/* Although the base is there: it is this node's, and the file is somebody else's. */
static void an_incremental_file_is_rejected_without_its_base(void **state)
{
    struct bench *b = *state;
    uint8_t bytes[1000];
    struct err_note note = {""};
    struct snapshot_info info = write_next(b);
    int fd = open_at(b, 2);
    struct bytes file = bytes_of(bytes, (size_t)read(fd, bytes, sizeof(bytes)));
    assert_int_equal(close(fd), 0);

    struct snapshot_upload *upload = NULL;
    struct snapshot_check *check = NULL;
    assert_int_equal(snapshot_upload_new(b->dir, &upload, NULL), ERR_OK);
    assert_int_equal(snapshot_upload_write(upload, file, NULL), ERR_OK);
    assert_int_equal(snapshot_upload_check(upload, NULL, &check, &note), ERR_CORRUPT);
    assert_non_null(strstr(note.text, "flotilla cluster snapshot save"));
    snapshot_upload_close(upload);

    struct snapshot_sink *sink = NULL;
    const struct snapshot_offer offer = {GROUP, 2, TERM, file.len};
    assert_int_equal(snapshot_sink_open(b->dir, &offer, FILE_MAX, &sink, NULL), ERR_OK);
    assert_int_equal(snapshot_sink_write(sink, 0, file, NULL), ERR_OK);
    assert_int_equal(snapshot_sink_finish(sink, NULL, &info, NULL), ERR_CORRUPT);
    snapshot_sink_close(sink);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_file_costs_what_changed),
        CASE(a_chain_is_loaded_as_its_state),
        CASE(any_story_of_changes_gives_the_state),
        CASE(rows_that_change_over_and_over_never_make_it_write_the_others),
        CASE(the_length_of_a_chain_is_limited),
        CASE(a_file_is_whole_when_most_has_changed_or_little_is_there),
        CASE(deleting_rows_frees_space_on_a_nearly_full_disk),
        CASE(a_file_that_is_not_the_newest_is_whole),
        CASE(a_chain_is_read_from_any_offset_and_after_it_was_removed),
        CASE(pruning_keeps_the_bases_of_retained_snapshots),
        CASE(removing_a_base_removes_its_dependents),
        CASE(a_corrupt_base_is_reported_and_not_reused),
        CASE(each_damaged_byte_of_the_changes_shows),
        CASE(a_base_that_is_missing_or_another_is_named),
        CASE(an_incremental_file_is_rejected_without_its_base),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
