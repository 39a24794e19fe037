/* Fuzz target: the files of io/blocks, damaged.
 *
 * Input: steps {what u8, a u8, b u16} on one shelf, on a disk in memory; what is one of enum step.
 * Damage is scrambled, so that the fuzzer cannot forge a checksum that it has seen compared.
 * Whatever happens to the files:
 *   - a message that is given out has the bytes that were appended under its name;
 *   - without damage all are there;
 *   - after the scrubber, what cannot be read is reported as missing;
 *   - once that is appended again, damaged files go, and the next start finds all. */
#include "blocks/blocks.h"
#include "check/check.h"
#include "map/map.h"
#include "mem_disk.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    STEPS_MAX = 64,
    SEQS = 3 * BLOCKS_SPAN,
    MESSAGE_MAX = 100,
    FILE_BYTES = 1024,
    SCRUB_BYTES = 300
};

enum step {
    STEP_APPEND, /* a messages from sequence b on */
    STEP_SYNC,
    STEP_START,
    STEP_READ,
    STEP_COMPACT,
    STEP_FLIP, /* this and the rest: of file a, at byte b */
    STEP_RUBBISH,
    STEP_ZEROES,
    STEP_MISPLACE, /* gets the bytes of another place, of this file or the next */
    STEP_SPOIL,    /* its one page cannot be read */
    STEP_TRUNCATE,
    STEP_FORGET,
    STEPS
};

static const struct blocks_stream_key KEY = {.group = 2, .stream = 1, .born = 5};

struct fuzz_state {
    struct mem_disk *disk;
    struct block_store *blocks;
    struct blocks_read_request reader;
    struct blocks_needed_seq_iterator liveness;
    bool damaged;
    bool appended[SEQS + 1];
    bool found[SEQS + 1]; /* by the last read */
};

/* None ends with a zero: a file that has lost only such reads as before until the next start. */
static struct bytes message_of(uint64_t seq, uint8_t buffer[MESSAGE_MAX])
{
    size_t len = hash_u64(seq) % MESSAGE_MAX;
    for (size_t i = 0; i < len; i++) {
        buffer[i] = (uint8_t)(seq % 3 == 0 ? 0 : seq * 31 + i);
    }
    buffer[len] = 1;
    return bytes_of(buffer, len + 1);
}

/* ---- what a node does ------------------------------------------------------------------------ */

static void start(struct fuzz_state *run)
{
    blocks_close(run->blocks);
    /* As a node's random leap: the number of a file that was lost is not given again. */
    uint32_t leap = (uint32_t)mem_disk_stats(run->disk).writes;
    enum err err = blocks_open(mem_disk_base(run->disk), FILE_BYTES, leap, &run->blocks, NULL);
    CHECK(err == ERR_OK);
}

static void expect(const struct fuzz_state *run, enum err err)
{
    CHECK(err == ERR_OK || run->damaged);
}

static enum err append(struct fuzz_state *run, uint64_t seq, enum blocks_age_class age)
{
    uint8_t buffer[MESSAGE_MAX];
    const struct blocks_message message = {seq, message_of(seq, buffer)};
    run->appended[seq] = true;
    return blocks_append(run->blocks, &KEY, age, &message, 1, NULL);
}

static bool take(struct blocks_read_request *reader, size_t at, const struct bytes *message)
{
    struct fuzz_state *run = CONTAINER_OF(reader, struct fuzz_state, reader);
    uint8_t buffer[MESSAGE_MAX];
    uint64_t seq = reader->seqs[at];
    CHECK(message == NULL || (run->appended[seq] && bytes_eq(*message, message_of(seq, buffer))));
    CHECK(message != NULL || !run->appended[seq] || run->damaged);
    run->found[seq] = message != NULL;
    return true;
}

static void read_all(struct fuzz_state *run)
{
    static uint64_t seqs[SEQS];
    for (size_t i = 0; i < SEQS; i++) {
        seqs[i] = i + 1;
    }
    run->reader = (struct blocks_read_request){.seqs = seqs, .count = SEQS, .on_message = take};
    enum err err = blocks_read(run->blocks, &KEY, &run->reader);
    CHECK(err == ERR_OK);
}

static bool want_all(struct blocks_needed_seq_iterator *liveness, uint64_t from,
                     struct blocks_seq_mask *ret_span)
{
    (void)liveness;
    *ret_span = (struct blocks_seq_mask){from, UINT64_MAX};
    return true;
}

static void compact_blocks(struct fuzz_state *run, bool whole)
{
    run->liveness = (struct blocks_needed_seq_iterator){.next = want_all, .is_complete = whole};
    expect(run, blocks_compact(run->blocks, &KEY, &run->liveness, NULL));
}

static void repair_missing(struct fuzz_state *run)
{
    struct blocks_seq_mask spans[SEQS / BLOCKS_SPAN];
    for (struct blocks_scrub_cursor scrub = {.is_finished = false}; !scrub.is_finished;) {
        enum err err = blocks_scrub(run->blocks, &KEY, &scrub, SCRUB_BYTES);
        CHECK(err == ERR_OK);
    }
    for (size_t i = 0; i < SEQS / BLOCKS_SPAN; i++) {
        spans[i] = (struct blocks_seq_mask){1 + i * BLOCKS_SPAN, UINT64_MAX};
    }
    enum err err = blocks_find_missing_seqs(run->blocks, &KEY, spans, SEQS / BLOCKS_SPAN);
    CHECK(err == ERR_OK);
    read_all(run);
    for (uint64_t seq = 1; seq <= SEQS; seq++) {
        bool missing = (blocks_seq_mask_rebase(spans[(seq - 1) / BLOCKS_SPAN], seq) & 1) != 0;
        CHECK(missing || run->found[seq]);
        err = missing && run->appended[seq] ? append(run, seq, BLOCKS_OLD) : ERR_OK;
        CHECK(err == ERR_OK);
    }
}

/* ---- what a disk does ------------------------------------------------------------------------ */

/* NULL: there are no files. */
static const char *file_at(const struct fuzz_state *run, size_t number)
{
    size_t count = 0;
    while (mem_disk_name(run->disk, count) != NULL) {
        count++;
    }
    return count > 0 ? mem_disk_name(run->disk, number % count) : NULL;
}

static void damage(struct fuzz_state *run, enum step what, uint8_t a, uint16_t b)
{
    char name[DISK_NAME_MAX];
    uint8_t with[UINT8_MAX] = {0};
    const char *chosen = file_at(run, a % 16);
    if (chosen == NULL || bytes_to_cstr(bytes_of_str(chosen), name, sizeof(name)) != ERR_OK) {
        return;
    }
    size_t size = mem_disk_content(run->disk, name).len;
    size_t at = b % (size + 1);
    size_t len = 1 + a / 16u * 16u < size - at ? 1 + a / 16u * 16u : size - at;
    struct bytes other = mem_disk_content(run->disk, file_at(run, a % 16u + b / 0x8000u));
    for (size_t i = 0; i < len; i++) {
        with[i] = what == STEP_RUBBISH                     ? (uint8_t)hash_u64(b + i)
                  : what == STEP_MISPLACE && other.len > 0 ? other.data[(b / 16 + i) % other.len]
                                                           : 0;
    }
    run->damaged |= what == STEP_FLIP       ? mem_disk_flip(run->disk, name, at, a / 32u)
                    : what == STEP_SPOIL    ? mem_disk_spoil(run->disk, name, 0, size)
                    : what == STEP_TRUNCATE ? mem_disk_truncate(run->disk, name, at)
                    : what == STEP_FORGET
                        ? mem_disk_forget(run->disk, name)
                        : mem_disk_overwrite(run->disk, name, at, bytes_of(with, len));
}

/* ---- a run ----------------------------------------------------------------------------------- */

static void do_step(struct fuzz_state *run, enum step what, uint8_t a, uint16_t b)
{
    if (what == STEP_APPEND) {
        for (uint64_t i = 0; i <= a % 32u; i++) {
            expect(run, append(run, 1 + (b + i) % SEQS, a < 128 ? BLOCKS_NEW : BLOCKS_OLD));
        }
    } else if (what == STEP_SYNC) {
        expect(run, blocks_sync(run->blocks, 0, NULL));
    } else if (what == STEP_START) {
        start(run);
    } else if (what == STEP_READ) {
        read_all(run);
    } else if (what == STEP_COMPACT) {
        compact_blocks(run, a % 2 == 1);
    } else {
        damage(run, what, a, b);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_state run = {.disk = mem_disk_new(1)};
    struct reader r = reader_of(bytes_of(data, size));
    start(&run);
    for (int i = 0; i < STEPS_MAX && reader_left(&r) >= 4; i++) {
        enum step what = (enum step)(read_u8(&r) % STEPS);
        uint8_t a = read_u8(&r);
        do_step(&run, what, a, read_u16(&r));
    }
    if (blocks_sync(run.blocks, 0, NULL) != ERR_OK) {
        CHECK(run.damaged);
        start(&run);
    }
    repair_missing(&run);
    run.damaged = false;
    while (blocks_stats(run.blocks).damaged_files > 0) {
        compact_blocks(&run, true);
    }
    expect(&run, blocks_sync(run.blocks, 0, NULL));
    start(&run);
    read_all(&run);
    blocks_close(run.blocks);
    mem_disk_free(run.disk);
    return 0;
}
