/* Blocks on a disk in memory: what was synced is there after any crash, nothing is ever given out
 * that was not appended under that name, and space comes back. */
#include "blocks/blocks.h"
#include "mem/mem.h"
#include "mem_disk.h"
#include "rnd/rnd.h"
#include "test.h"

#include <string.h>

enum {
    FILE_BYTES = 16 * 1024,
    SEQS = 4096,
    TEXT_MAX = 200
};

static const struct blocks_stream_key orders = {.group = 2, .stream = 7, .born = 11};

struct rig {
    struct mem_disk *disk;
    struct block_store *blocks;
    struct blocks_needed_seq_iterator liveness;
    struct blocks_read_request reader;
    const struct blocks_stream_key *key;
    bool dead[SEQS];
    bool found[SEQS];
};

/* Of a size of its own, now and then empty. */
static struct bytes text_of(const struct blocks_stream_key *key, uint64_t seq, uint8_t to[TEXT_MAX])
{
    size_t len = seq % 17 == 0 ? 0 : 20 + seq * 37 % 100;
    for (size_t i = 0; i < len; i++) {
        to[i] = (uint8_t)(key->stream * 3 + key->born * 5 + seq + i * seq / 7);
    }
    return bytes_of(to, len);
}

static bool next_alive(struct blocks_needed_seq_iterator *liveness, uint64_t from,
                       struct blocks_seq_mask *ret_span)
{
    const struct rig *rig = CONTAINER_OF(liveness, struct rig, liveness);
    while (from < SEQS && rig->dead[from]) {
        from++;
    }
    *ret_span = (struct blocks_seq_mask){.first = from};
    for (uint64_t i = 0; i < BLOCKS_SPAN && from + i < SEQS; i++) {
        ret_span->mask |= (uint64_t)!rig->dead[from + i] << i;
    }
    return from < SEQS;
}

static void reopen(struct rig *rig)
{
    blocks_close(rig->blocks);
    assert_int_equal(blocks_open(mem_disk_base(rig->disk), FILE_BYTES, 0, &rig->blocks, NULL),
                     ERR_OK);
}

static struct rig *rig_on(struct mem_disk *disk)
{
    struct rig *rig = mem_alloc(sizeof(*rig));
    rig->disk = disk;
    rig->key = &orders;
    rig->liveness = (struct blocks_needed_seq_iterator){.next = next_alive, .is_complete = true};
    reopen(rig);
    return rig;
}

static void rig_free(struct rig *rig)
{
    blocks_close(rig->blocks);
    mem_disk_free(rig->disk);
    mem_free(rig);
}

static enum err try_append(struct rig *rig, enum blocks_age_class age, uint64_t first,
                           uint64_t last)
{
    uint8_t(*texts)[TEXT_MAX] = mem_alloc_array(last - first + 1, TEXT_MAX);
    struct blocks_message *messages = mem_alloc_array(last - first + 1, sizeof(*messages));
    for (uint64_t seq = first; seq <= last; seq++) {
        messages[seq - first] =
            (struct blocks_message){seq, text_of(rig->key, seq, texts[seq - first])};
    }
    enum err err = blocks_append(rig->blocks, rig->key, age, messages, last - first + 1, NULL);
    mem_free(messages);
    mem_free(texts);
    return err;
}

static void append(struct rig *rig, uint64_t first, uint64_t last)
{
    assert_int_equal(try_append(rig, BLOCKS_NEW, first, last), ERR_OK);
}

static void sync_all(struct rig *rig)
{
    assert_int_equal(blocks_sync(rig->blocks, 0, NULL), ERR_OK);
}

static bool compare(struct blocks_read_request *reader, size_t at, const struct bytes *message)
{
    struct rig *rig = CONTAINER_OF(reader, struct rig, reader);
    uint8_t text[TEXT_MAX];
    rig->found[reader->seqs[at]] = message != NULL;
    assert_true(message == NULL || bytes_eq(*message, text_of(rig->key, reader->seqs[at], text)));
    return true;
}

/* How many of them are there; afterwards the indexes say the same. */
static uint64_t present(struct rig *rig, uint64_t first, uint64_t last)
{
    static uint64_t seqs[SEQS];
    uint64_t count = 0;
    for (uint64_t seq = first; seq <= last; seq++) {
        seqs[seq - first] = seq;
    }
    rig->reader = (struct blocks_read_request){seqs, last - first + 1, compare};
    assert_int_equal(blocks_read(rig->blocks, rig->key, &rig->reader), ERR_OK);
    for (uint64_t from = first; from <= last; from += BLOCKS_SPAN) {
        struct blocks_seq_mask span = {from, UINT64_MAX};
        assert_int_equal(blocks_find_missing_seqs(rig->blocks, rig->key, &span, 1), ERR_OK);
        for (uint64_t i = 0; i < BLOCKS_SPAN && from + i <= last; i++) {
            assert_int_equal(span.mask >> i & 1, !rig->found[from + i]);
            count += rig->found[from + i];
        }
    }
    return count;
}

/* The disk counts a removed file until its name has gone for certain. */
static uint64_t used(struct rig *rig)
{
    assert_int_equal(disk_sync_dir(mem_disk_base(rig->disk), NULL), ERR_OK);
    return mem_disk_used(rig->disk);
}

static void compact_all(struct rig *rig)
{
    int calls = 0;
    do {
        assert_int_equal(blocks_compact(rig->blocks, rig->key, &rig->liveness, NULL), ERR_OK);
        assert_true(++calls < 100);
    } while (rig->liveness.again);
}

static void remove_all_but_each(struct rig *rig, uint64_t upto, uint64_t each)
{
    for (uint64_t seq = 0; seq <= upto; seq++) {
        rig->dead[seq] = each == 0 || seq % each != 0;
    }
}

static void assert_alive_are_there(struct rig *rig, uint64_t last)
{
    (void)present(rig, 1, last);
    for (uint64_t seq = 1; seq <= last; seq++) {
        assert_true(rig->dead[seq] || rig->found[seq]);
    }
}

static void messages_come_back_in_whatever_order_they_came(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    assert_int_equal(present(rig, 1, 100), 0);
    append(rig, 2001, 3000);
    for (uint64_t last = 2000; last > 100; last -= 50) {
        assert_int_equal(try_append(rig, BLOCKS_OLD, last - 49, last), ERR_OK);
    }
    assert_int_equal(present(rig, 1, 3100), 2900);
    sync_all(rig);
    assert_int_equal(present(rig, 1, 3100), 2900);
    mem_disk_crash(rig->disk, MEM_DISK_LOST);
    reopen(rig);
    assert_int_equal(present(rig, 101, 3000), 2900);
    rig_free(rig);
}

static void a_start_reads_nothing_and_a_sealed_file_is_not_read_whole(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 4000);
    sync_all(rig);
    uint64_t reads = mem_disk_stats(rig->disk).reads;
    reopen(rig);
    assert_int_equal(mem_disk_stats(rig->disk).reads, reads);
    assert_int_equal(present(rig, 5, 5), 1);
    uint64_t files = blocks_stats(rig->blocks).files;
    assert_true(files > 15);
    assert_in_range(mem_disk_stats(rig->disk).reads - reads, files, files + 4);
    rig_free(rig);
}

static void what_was_synced_survives_a_crash_at_any_byte(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 170);
    append(rig, 171, 365); /* a second file is nearly full */
    sync_all(rig);         /* which leaves the seal of the first unsynced */
    append(rig, 366, 400);
    uint64_t before = 0;
    for (uint64_t bytes = 0; bytes <= mem_disk_unsynced_bytes(rig->disk); bytes++) {
        struct mem_disk *disk = mem_disk_clone(rig->disk, bytes);
        mem_disk_crash_prefix(disk, bytes);
        struct rig *after = rig_on(disk);
        uint64_t count = present(after, 1, 400);
        assert_true(count >= before && after->found[365] && after->found[count]);
        before = count;
        if (bytes % 64 == 0) { /* the log is applied again */
            append(after, 366, 400);
            compact_all(after);
            assert_int_equal(present(after, 1, 400), 400);
        }
        rig_free(after);
    }
    assert_int_equal(before, 400);
    rig_free(rig);
}

static void a_flipped_bit_costs_one_message_at_most(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 220);
    sync_all(rig);
    for (size_t file = 0; file < 2; file++) { /* a sealed one, and one that is not */
        const char *name = mem_disk_name(rig->disk, file);
        size_t size = mem_disk_content(rig->disk, name).len;
        for (size_t at = 0; at < size; at += at < 200 || at + 200 > size ? 1 : 41) {
            assert_true(mem_disk_flip(rig->disk, name, at, at % 8));
            reopen(rig);
            assert_in_range(present(rig, 1, 220), 219, 220);
            assert_true(mem_disk_flip(rig->disk, name, at, at % 8));
        }
    }
    rig_free(rig);
}

static void a_file_under_another_name_gives_nothing(void **state)
{
    (void)state;
    static const struct blocks_stream_key others[] = {{3, 7, 11}, {2, 8, 11}, {2, 7, 12}};
    static const char *const names[] = {"3-7-b-9.blk", "2-8-b-9.blk", "2-7-c-9.blk"};
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 220);
    sync_all(rig);
    for (size_t i = 0; i < 3; i++) {
        mem_disk_link(rig->disk, "2-7-b-1.blk", names[i]);
        mem_disk_put(rig->disk, "2-7-b-01.blk", BYTES_LITERAL("no block"));
        mem_disk_put(rig->disk, "2-", BYTES_LITERAL("no block"));
        reopen(rig);
        rig->key = &others[i];
        assert_int_equal(present(rig, 1, 200), 0);
        assert_int_equal(blocks_stats(rig->blocks).files, 3 + i);
    }
    rig_free(rig);
}

/* As a backup has it, or as a publisher may make it: a stream's key is easy to guess. */
static void a_record_inside_of_a_torn_message_is_no_message(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    struct buf inner;
    buf_init(&inner, 100);
    append(rig, 1, 10);
    sync_all(rig);
    reopen(rig);
    assert_int_equal(
        blocks_record_encode(&orders, &(struct blocks_message){5, BYTES_LITERAL("wrong")}, &inner),
        ERR_OK);
    assert_int_equal(buf_append(&inner, BYTES_LITERAL("the end")), ERR_OK);
    const struct blocks_message outer = {11, buf_bytes(&inner)};
    assert_int_equal(blocks_append(rig->blocks, &orders, BLOCKS_NEW, &outer, 1, NULL), ERR_OK);
    assert_int_equal(disk_sync_dir(mem_disk_base(rig->disk), NULL), ERR_OK);
    mem_disk_crash_prefix(rig->disk, mem_disk_unsynced_bytes(rig->disk) - 1);
    reopen(rig);
    assert_int_equal(present(rig, 5, 11), 6);
    assert_int_equal(blocks_stats(rig->blocks).damaged_files, 1);
    buf_done(&inner);
    rig_free(rig);
}

static void scrub_all(struct rig *rig)
{
    struct blocks_scrub_cursor scrub = {0};
    while (!scrub.is_finished) {
        assert_int_equal(blocks_scrub(rig->blocks, rig->key, &scrub, 5000), ERR_OK);
    }
}

static void the_scrubber_finds_corruption_and_the_file_is_deleted_after_repair(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 1000);
    sync_all(rig);
    scrub_all(rig);
    assert_int_equal(blocks_stats(rig->blocks).damages, 0);
    assert_true(mem_disk_flip(rig->disk, "2-7-b-1.blk", 9000, 1));
    assert_true(mem_disk_spoil(rig->disk, "2-7-b-2.blk", 5000, 1));
    assert_true(mem_disk_forget(rig->disk, "2-7-b-3.blk"));
    scrub_all(rig);
    assert_int_equal(blocks_stats(rig->blocks).damaged_files, 3);
    rig->liveness.is_complete = false;
    compact_all(rig);
    assert_int_equal(blocks_stats(rig->blocks).damaged_files, 3);
    assert_in_range(present(rig, 1, 1000), 700, 800);
    for (uint64_t seq = 1; seq <= 1000; seq++) {
        assert_true(rig->found[seq] || try_append(rig, BLOCKS_OLD, seq, seq) == ERR_OK);
    }
    rig->liveness.is_complete = true;
    compact_all(rig);
    assert_int_equal(blocks_stats(rig->blocks).damaged_files, 0);
    mem_disk_crash(rig->disk, MEM_DISK_LOST);
    reopen(rig);
    assert_int_equal(present(rig, 1, 1000), 1000);
    rig_free(rig);
}

static void files_go_whole_when_their_messages_have_gone(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 4000);
    sync_all(rig);
    uint64_t written = blocks_stats(rig->blocks).written;
    for (uint64_t upto = 10; upto <= 3000; upto += 10) { /* a queue at work */
        remove_all_but_each(rig, upto, 0);
        assert_int_equal(blocks_compact(rig->blocks, rig->key, &rig->liveness, NULL), ERR_OK);
    }
    assert_int_equal(blocks_stats(rig->blocks).written, written);
    assert_in_range(used(rig), written / 4, written / 4 + FILE_BYTES);
    assert_alive_are_there(rig, 4000);
    remove_all_but_each(rig, 4000, 0);
    compact_all(rig);
    assert_null(mem_disk_name(rig->disk, 0));
    assert_int_equal(blocks_stats(rig->blocks).bytes, 0);
    rig_free(rig);
}

static void sparse_files_are_compacted_and_no_failure_of_that_loses_anything(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 1000);
    sync_all(rig);
    uint64_t full = used(rig);
    for (uint32_t step = 0; step < 12 * MEM_DISK_FAULTS; step++) {
        struct rig *tried = rig_on(mem_disk_clone(rig->disk, step));
        remove_all_but_each(tried, 1000, 10);
        (void)present(tried, 1, 1);
        if (step % MEM_DISK_FAULTS != MEM_DISK_FAULT_READ) {
            mem_disk_fail(tried->disk, step % MEM_DISK_FAULTS, (int)step / MEM_DISK_FAULTS);
        }
        for (int i = 0;
             i < 4 && blocks_compact(tried->blocks, &orders, &tried->liveness, NULL) == ERR_OK;) {
            i++;
        }
        mem_disk_fail(tried->disk, step % MEM_DISK_FAULTS, -1);
        mem_disk_crash(tried->disk, step / 3 % MEM_DISK_CRASH_KINDS);
        reopen(tried);
        assert_alive_are_there(tried, 1000);
        rig_free(tried);
    }
    remove_all_but_each(rig, 1000, 10);
    compact_all(rig);
    assert_alive_are_there(rig, 1000);
    assert_true(used(rig) < full / 7);
    rig_free(rig);
}

static void what_many_starts_have_written_again_and_again_is_kept_once(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    for (uint64_t start = 0; start < 30; start++) {
        append(rig, start < 10 ? 1 : 91 + start, start < 10 ? 100 : 91 + start);
        mem_disk_crash(rig->disk, MEM_DISK_KILLED);
        reopen(rig);
    }
    compact_all(rig);
    assert_true(blocks_stats(rig->blocks).files <= 10 && used(rig) < FILE_BYTES);
    mem_disk_crash(rig->disk, MEM_DISK_LOST);
    reopen(rig);
    assert_int_equal(present(rig, 1, 120), 120);
    rig_free(rig);
}

static void a_full_disk_takes_the_messages_later_and_a_failed_sync_is_final(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 100);
    mem_disk_space(rig->disk, used(rig) + 10);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(try_append(rig, BLOCKS_NEW, 101, 300), ERR_NO_SPACE);
    }
    assert_int_equal(blocks_stats(rig->blocks).files, 1);
    mem_disk_space(rig->disk, UINT64_MAX);
    append(rig, 101, 300);
    sync_all(rig);
    assert_int_equal(present(rig, 1, 300), 300);
    append(rig, 301, 302);
    mem_disk_fail(rig->disk, MEM_DISK_FAULT_SYNC, 0);
    assert_int_equal(blocks_sync(rig->blocks, 0, NULL), ERR_POISONED);
    assert_int_equal(blocks_sync(rig->blocks, 0, NULL), ERR_POISONED);
    rig_free(rig);
}

static void a_group_is_synced_and_forgotten_by_itself(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    struct blocks_stream_key key = {.born = 1};
    rig->key = &key;
    for (key.stream = 1; key.stream <= 100; key.stream++) {
        key.group = 2 + key.stream % 2;
        append(rig, 1, 2);
    }
    assert_int_equal(blocks_sync(rig->blocks, 2, NULL), ERR_OK);
    assert_int_equal(blocks_sync(rig->blocks, 2, NULL), ERR_OK);
    assert_int_equal(blocks_stats(rig->blocks).syncs, 50);
    blocks_discard_group(rig->blocks, 3);
    key = (struct blocks_stream_key){3, 1, 1};
    assert_int_equal(present(rig, 1, 2), 0);
    append(rig, 3, 3); /* the replica is back before its files have gone */
    while (blocks_delete_discarded(rig->blocks)) {
    }
    assert_int_equal(present(rig, 1, 3), 1);
    assert_non_null(mem_disk_name(rig->disk, 50));
    assert_null(mem_disk_name(rig->disk, 51));
    rig_free(rig);
}

static void truncated_messages_do_not_come_back(void **state)
{
    (void)state;
    struct rig *rig = rig_on(mem_disk_new(1));
    append(rig, 1, 1000);
    sync_all(rig);
    assert_true(mem_disk_flip(rig->disk, "2-7-b-3.blk", 45, 1));
    reopen(rig);
    assert_int_equal(blocks_truncate(rig->blocks, &orders, 500, NULL), ERR_OK);
    sync_all(rig);
    mem_disk_crash(rig->disk, MEM_DISK_LOST);
    reopen(rig);
    assert_int_equal(present(rig, 1, 500), 499);
    assert_int_equal(present(rig, 501, 1000), 0);
    rig_free(rig);
}

static void a_record_by_itself_is_bound_to_its_stream(void **state)
{
    (void)state;
    const struct blocks_stream_key reborn = {2, 7, 12};
    struct blocks_message message = {5, BYTES_LITERAL("five")};
    struct buf record;
    buf_init(&record, 100);
    assert_int_equal(blocks_record_encode(&orders, &message, &record), ERR_OK);
    assert_int_equal(blocks_record_bytes(record.data), record.len);
    assert_true(blocks_record_decode(&orders, buf_bytes(&record), &message));
    assert_true(message.seq == 5 && bytes_eq_str(message.bytes, "five"));
    assert_false(blocks_record_decode(&reborn, buf_bytes(&record), &message));
    assert_int_equal(blocks_record_encode(&orders, &(struct blocks_message){.seq = 6}, &record),
                     ERR_OK);
    assert_false(blocks_record_decode(&orders, buf_bytes(&record), &message));
    buf_done(&record);
}

/* As a node does it: after a crash all that was not synced is appended again. */
static void random_operations_lose_nothing_that_was_synced(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct rig *rig = rig_on(mem_disk_new(seed));
        struct rnd rnd;
        uint64_t last = 0;
        uint64_t synced = 0;
        rnd_init(&rnd, seed);
        while (last < 2000) {
            uint64_t what = rnd_below(&rnd, 10);
            uint64_t count = rnd_range(&rnd, 1, 120);
            if (what < 4) {
                append(rig, last + 1, last + count);
                last += count;
            } else if (what < 6) {
                for (uint64_t i = 0, at = rnd_below(&rnd, last + 1); i < 2 * count; i++) {
                    rig->dead[at + i] |= at + i <= synced && rnd_below(&rnd, 10) > 0;
                }
            } else if (what < 8) {
                assert_int_equal(blocks_compact(rig->blocks, &orders, &rig->liveness, NULL),
                                 ERR_OK);
            } else if (what < 9) {
                sync_all(rig);
                synced = last;
            } else {
                mem_disk_crash(rig->disk, (uint32_t)rnd_below(&rnd, MEM_DISK_CRASH_KINDS));
                reopen(rig);
                last = synced;
                assert_alive_are_there(rig, last);
            }
        }
        assert_alive_are_there(rig, last);
        rig_free(rig);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_come_back_in_whatever_order_they_came),
        cmocka_unit_test(a_start_reads_nothing_and_a_sealed_file_is_not_read_whole),
        cmocka_unit_test(what_was_synced_survives_a_crash_at_any_byte),
        cmocka_unit_test(a_flipped_bit_costs_one_message_at_most),
        cmocka_unit_test(a_file_under_another_name_gives_nothing),
        cmocka_unit_test(a_record_inside_of_a_torn_message_is_no_message),
        cmocka_unit_test(the_scrubber_finds_corruption_and_the_file_is_deleted_after_repair),
        cmocka_unit_test(files_go_whole_when_their_messages_have_gone),
        cmocka_unit_test(sparse_files_are_compacted_and_no_failure_of_that_loses_anything),
        cmocka_unit_test(what_many_starts_have_written_again_and_again_is_kept_once),
        cmocka_unit_test(a_full_disk_takes_the_messages_later_and_a_failed_sync_is_final),
        cmocka_unit_test(a_group_is_synced_and_forgotten_by_itself),
        cmocka_unit_test(truncated_messages_do_not_come_back),
        cmocka_unit_test(a_record_by_itself_is_bound_to_its_stream),
        cmocka_unit_test(random_operations_lose_nothing_that_was_synced),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
