/* Implements the spool, a ring buffer of output lines in a file. See spool.h. */
#include "shim/spool.h"

#include "crc/crc32c.h"
#include "mem/mem.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

enum {
    PAGE = 4096,
    SIZE_MIN = 2 * PAGE,
    HEADER_BYTES = 24,
    RECORD_HEAD = 17,
    RECORD_MAX = RECORD_HEAD + SHIM_LINE_MAX,
    BATCH_BYTES = 64 * 1024,
    NOTICE_MAX = 128
};

void spool_init(struct spool *spool, int fd, uint64_t size)
{
    size = size == 0 || size > SHIM_SPOOL_BYTES ? SHIM_SPOOL_BYTES : size;
    *spool = (struct spool){.fd = fd, .size = size < SIZE_MIN ? SIZE_MIN : size - size % PAGE};
    buf_init(&spool->batch, BATCH_BYTES + RECORD_MAX + RECORD_HEAD + NOTICE_MAX);
}

bool spool_load(struct spool *spool, int fd)
{
    uint8_t header[HEADER_BYTES];
    if (pread(fd, header, sizeof(header), 0) != HEADER_BYTES) {
        return false;
    }
    spool_init(spool, fd, get_u64(header));
    spool->acknowledged = get_u64(header + 8);
    spool->end = get_u64(header + 16);
    return true;
}

static bool write_spool_header(const struct spool *spool, uint64_t end)
{
    uint8_t header[HEADER_BYTES];
    put_u64(header, spool->size);
    put_u64(header + 8, spool->acknowledged);
    put_u64(header + 16, end);
    return pwrite(spool->fd, header, sizeof(header), 0) == HEADER_BYTES;
}

enum spool_operation {
    SPOOL_READ,
    SPOOL_WRITE,
    SPOOL_PUNCH
};

/* Reads, writes or punches a hole in `len` bytes of the ring at `offset`. A range that wraps around
 * the end of the ring is handled in two pieces. */
static bool read_write_or_punch_ring(const struct spool *spool, enum spool_operation operation,
                                     uint64_t offset, uint8_t *data, size_t len)
{
    for (size_t done = 0; done < len;) {
        uint64_t index = (offset + done) % spool->size;
        size_t piece = len - done < spool->size - index ? len - done : spool->size - index;
        off_t at = (off_t)(PAGE + index);
        bool ok = operation == SPOOL_READ
                      ? pread(spool->fd, data + done, piece, at) == (ssize_t)piece
                  : operation == SPOOL_WRITE
                      ? pwrite(spool->fd, data + done, piece, at) == (ssize_t)piece
                      : fallocate(spool->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at,
                                  (off_t)piece) == 0;
        if (!ok) {
            return false;
        }
        done += piece;
    }
    return true;
}

static uint32_t record_crc(uint64_t offset, const uint8_t *record, size_t len)
{
    return crc32c(crc32c(0, &offset, sizeof(offset)), record + 4, len - 4);
}

/* True if `bytes` more bytes fit into the spool. One page always stays free, so that the page that
 * contains `acknowledged` can later become a hole. */
static bool spool_has_space(const struct spool *spool, size_t bytes)
{
    return spool->end - spool->acknowledged + spool->batch.len + bytes <= spool->size - PAGE;
}

static uint64_t read_unix_ns(void)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_REALTIME, &now);
    return CLK_S(now.tv_sec) + (uint64_t)now.tv_nsec;
}

uint64_t spool_next_timestamp(struct spool *spool)
{
    const uint64_t ns = read_unix_ns();
    /* Timestamps increase strictly. The exception is a clock that was set back, after which they
     * would otherwise stay in the future. */
    const bool is_set_back = ns + CLK_S(1) < spool->last_ns;
    spool->last_ns = ns > spool->last_ns || is_set_back ? ns : spool->last_ns + 1;
    return spool->last_ns;
}

static void append_record(struct spool *spool, enum shim_output_stream stream, struct bytes text,
                          uint64_t unix_ns)
{
    size_t at = spool->batch.len;
    struct writer w = writer_of(&spool->batch);
    write_u32(&w, 0);
    write_u32(&w, (uint32_t)text.len);
    write_u64(&w, unix_ns);
    write_u8(&w, (uint8_t)stream);
    write_raw(&w, text);
    CHECK(w.err == ERR_OK);
    uint8_t *record = spool->batch.data + at;
    put_u32(record, record_crc(spool->end + at, record, RECORD_HEAD + text.len));
}

/* Appends a notice with the number of dropped lines, if the spool has space for the notice plus
 * `more` bytes. */
static void append_drop_notice(struct spool *spool, size_t more)
{
    char text[NOTICE_MAX];
    if (spool->unreported > 0 && spool_has_space(spool, RECORD_HEAD + NOTICE_MAX + more)) {
        (void)snprintf(text, sizeof(text),
                       "flotilla: %" PRIu64 " lines were dropped here: the spool or its disk "
                       "was full",
                       spool->unreported);
        append_record(spool, SHIM_STDERR, bytes_of_str(text), spool_next_timestamp(spool));
        spool->batch_reported += spool->unreported;
        spool->unreported = 0;
    }
}

static void write_batch(struct spool *spool)
{
    struct buf *batch = &spool->batch;
    if (batch->len > 0 &&
        read_write_or_punch_ring(spool, SPOOL_WRITE, spool->end, batch->data, batch->len) &&
        write_spool_header(spool, spool->end + batch->len)) {
        spool->end += batch->len;
    } else {
        spool->dropped += spool->batch_lines;
        spool->unreported += spool->batch_lines + spool->batch_reported;
    }
    spool->batch_lines = 0;
    spool->batch_reported = 0;
    buf_clear(batch);
}

void spool_add_line(struct spool *spool, enum shim_output_stream stream, struct bytes text,
                    uint64_t unix_ns)
{
    CHECK(text.len <= SHIM_LINE_MAX);
    append_drop_notice(spool, RECORD_HEAD + text.len);
    if (spool->unreported > 0 || !spool_has_space(spool, RECORD_HEAD + text.len)) {
        spool->dropped++;
        spool->unreported++;
        return;
    }
    /* A line that is too late gets a newer time. So do the following lines of its stream, which
     * must not appear to precede it. */
    const uint64_t now = read_unix_ns();
    uint64_t *previous = &spool->added_ns[stream];
    unix_ns = unix_ns + SHIM_LINE_DELAY_MAX < now ? now - SHIM_LINE_DELAY_MAX : unix_ns;
    *previous = unix_ns <= *previous && *previous < now + CLK_S(1) ? *previous + 1 : unix_ns;
    append_record(spool, stream, text, *previous);
    spool->batch_lines++;
    if (spool->batch.len >= BATCH_BYTES) {
        write_batch(spool);
    }
}

void spool_flush(struct spool *spool)
{
    write_batch(spool);
    buf_done(&spool->batch);
}

void spool_acknowledge(struct spool *spool, uint64_t offset)
{
    if (offset <= spool->acknowledged || offset > spool->end) {
        return;
    }
    uint64_t from = spool->acknowledged - spool->acknowledged % PAGE;
    spool->acknowledged = offset;
    if (offset < spool->end || ftruncate(spool->fd, 0) != 0) {
        (void)write_spool_header(spool, spool->end);
        (void)read_write_or_punch_ring(spool, SPOOL_PUNCH, from, NULL,
                                       offset - offset % PAGE - from);
    }
    append_drop_notice(spool, 0);
    spool_flush(spool);
}

enum spool_read_result {
    SPOOL_MORE,
    SPOOL_STOPPED,
    SPOOL_CORRUPT
};

/* Calls `visit` for each complete record in `chunk`, which starts at spool offset `*from`, and
 * advances `*from`. */
static enum spool_read_result visit_records(struct bytes chunk, uint64_t *from, shim_line_fn *visit,
                                            void *context)
{
    /* any record fits into a chunk, so finding none means corruption */
    enum spool_read_result found = SPOOL_CORRUPT;
    while (chunk.len >= RECORD_HEAD && get_u32(chunk.data + 4) <= chunk.len - RECORD_HEAD) {
        size_t len = RECORD_HEAD + get_u32(chunk.data + 4);
        if (get_u32(chunk.data) != record_crc(*from, chunk.data, len)) {
            return SPOOL_CORRUPT;
        }
        const struct shim_output_line line = {.unix_ns = get_u64(chunk.data + 8),
                                              .stream =
                                                  chunk.data[16] == 0 ? SHIM_STDOUT : SHIM_STDERR,
                                              .text = {chunk.data + RECORD_HEAD, len - RECORD_HEAD},
                                              .next = *from + len};
        if (!visit(context, &line)) {
            return SPOOL_STOPPED;
        }
        *from = line.next;
        chunk = bytes_from(chunk, len);
        found = SPOOL_MORE;
    }
    return found;
}

uint64_t spool_read(const struct spool *spool, uint64_t from, shim_line_fn *visit, void *context)
{
    enum spool_read_result found = SPOOL_MORE;
    while (found == SPOOL_MORE && from < spool->end) {
        size_t len = spool->end - from < RECORD_MAX ? spool->end - from : RECORD_MAX;
        uint8_t *chunk = mem_resize(NULL, len);
        found = read_write_or_punch_ring(spool, SPOOL_READ, from, chunk, len)
                    ? visit_records(bytes_of(chunk, len), &from, visit, context)
                    : SPOOL_CORRUPT;
        mem_free(chunk);
    }
    return found == SPOOL_CORRUPT ? spool->end : from;
}
