/* Finds the central directory of a zip archive, lists its entries and decompresses them. */
#include "archive/zip_reader.h"

#include "decompress/decompress.h"

#include <zlib.h>

enum {
    LOCAL_SIGNATURE = 0x04034b50,
    ENTRY_SIGNATURE = 0x02014b50,
    END_SIGNATURE = 0x06054b50,
    END64_SIGNATURE = 0x06064b50,
    LOCATOR_SIGNATURE = 0x07064b50,
    END_BYTES = 22,
    LOCATOR_BYTES = 20,
    EXTRA_ZIP64 = 0x0001,
    EXTRA_UNICODE_PATH = 0x7075,
    METHOD_STORED = 0,
    METHOD_DEFLATE = 8,
    FLAG_ENCRYPTED = 1,
    SYSTEM_UNIX = 3,
    MODE_TYPE = 0170000,
    MODE_LINK = 0120000
};

static enum err report_corruption(struct err_note *note, const char *what)
{
    return err_note_set(note, ERR_BAD_INPUT, "the zip archive is corrupt: %s", what);
}

static void skip(struct reader *r, size_t len)
{
    (void)read_raw(r, len);
}

/* The reader has failed if `offset` is past the end. */
static struct reader reader_at(struct bytes file, uint64_t offset)
{
    struct reader r = reader_of(file);
    skip(&r, offset);
    return r;
}

static uint32_t checksum(struct bytes data)
{
    return (uint32_t)crc32(0, data.data, (uInt)data.len);
}

/* The end record is followed by a comment of up to 65,535 bytes. */
static bool find_end_record(struct bytes file, size_t *ret_offset)
{
    for (size_t back = END_BYTES; back <= min_u64(file.len, END_BYTES + UINT16_MAX); back++) {
        const uint8_t *record = file.data + file.len - back;
        if (get_u32(record) == END_SIGNATURE &&
            get_u16(record + END_BYTES - 2) <= back - END_BYTES) {
            *ret_offset = file.len - back;
            return true;
        }
    }
    return false;
}

enum err zip_reader_open(struct bytes file, struct zip_reader *ret_reader, struct err_note *note)
{
    size_t end = 0;
    CHECK(file.len <= UINT32_MAX);
    if (!find_end_record(file, &end)) {
        return err_note_set(note, ERR_BAD_INPUT, "%s",
                            bytes_has_prefix(file, BYTES_LITERAL("PK"))
                                ? "the zip archive is truncated: it has no end record"
                                : "this is not a zip archive");
    }
    struct reader r = reader_at(file, end + sizeof(uint32_t));
    uint32_t disk = read_u16(&r);
    skip(&r, 4); /* the directory's disk, and the entries on this disk */
    uint64_t count = read_u16(&r);
    uint64_t size = read_u32(&r);
    uint64_t offset = read_u32(&r);
    if (end >= LOCATOR_BYTES && get_u32(file.data + end - LOCATOR_BYTES) == LOCATOR_SIGNATURE) {
        r = reader_at(file, get_u64(file.data + end - LOCATOR_BYTES + 8));
        if (read_u32(&r) != END64_SIGNATURE) {
            return report_corruption(note, "its ZIP64 end record is missing");
        }
        skip(&r, 12); /* the record's size and two versions */
        disk = read_u32(&r);
        skip(&r, 12); /* the directory's disk, and the entries on this disk */
        count = read_u64(&r);
        size = read_u64(&r);
        offset = read_u64(&r);
    }
    if (disk != 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the zip archive is split into several files");
    }
    struct reader directory = reader_at(file, offset);
    const struct bytes entries = read_raw(&directory, size);
    if (!reader_ok(&r) || !reader_ok(&directory)) {
        return report_corruption(note, "its directory lies outside the file");
    }
    *ret_reader = (struct zip_reader){count, file, reader_of(entries), 0};
    return ERR_OK;
}

/* `numbers` are the size, the packed size and the offset. ZIP64 replaces those that overflowed. */
static void read_extra_fields(struct bytes extra, struct zip_entry *entry, uint64_t numbers[3])
{
    for (struct reader fields = reader_of(extra); reader_left(&fields) > 0;) {
        const uint16_t id = read_u16(&fields);
        struct reader r = reader_of(read_raw(&fields, read_u16(&fields)));
        for (size_t i = 0; id == EXTRA_ZIP64 && i < 3; i++) {
            if (numbers[i] == UINT32_MAX && reader_left(&r) >= sizeof(uint64_t)) {
                numbers[i] = read_u64(&r);
            }
        }
        /* A tool that renames the entry without knowing this field leaves a stale checksum. */
        if (id == EXTRA_UNICODE_PATH && read_u8(&r) == 1 && read_u32(&r) == checksum(entry->name) &&
            reader_left(&r) > 0) {
            entry->name = read_raw(&r, reader_left(&r));
        }
    }
}

static bool find_packed_data(struct bytes file, uint64_t offset, uint64_t len,
                             struct bytes *ret_packed)
{
    struct reader r = reader_at(file, offset);
    const uint32_t signature = read_u32(&r);
    skip(&r, 22); /* the fields that the directory repeats */
    const size_t name_len = read_u16(&r);
    skip(&r, name_len + read_u16(&r));
    *ret_packed = read_raw(&r, len);
    return reader_ok(&r) && signature == LOCAL_SIGNATURE;
}

enum err zip_reader_next(struct zip_reader *reader, struct zip_entry *ret_entry,
                         struct err_note *note)
{
    struct reader *r = &reader->directory;
    if ((reader_left(r) == 0) != (reader->seen == reader->count)) {
        return report_corruption(note, "its end record has another number of entries");
    }
    if (reader->seen == reader->count) {
        return ERR_NOT_FOUND;
    }
    const uint32_t signature = read_u32(r);
    const unsigned system = read_u16(r) >> 8U;
    skip(r, 2); /* the version needed to extract */
    struct zip_entry entry = {.flags = read_u16(r)};
    uint64_t numbers[3];
    entry.method = read_u16(r);
    skip(r, 4); /* the time and the date */
    entry.crc = read_u32(r);
    numbers[1] = read_u32(r);
    numbers[0] = read_u32(r);
    const uint16_t name_len = read_u16(r);
    const uint16_t extra_len = read_u16(r);
    const uint16_t comment_len = read_u16(r);
    skip(r, 4); /* the disk and the internal attributes */
    const uint32_t mode = read_u32(r) >> 16U;
    numbers[2] = read_u32(r);
    entry.name = read_raw(r, name_len);
    read_extra_fields(read_raw(r, extra_len), &entry, numbers);
    skip(r, comment_len);
    if (!reader_ok(r) || signature != ENTRY_SIGNATURE || name_len == 0 ||
        !find_packed_data(reader->file, numbers[2], numbers[1], &entry.packed)) {
        return report_corruption(note, "an entry of its directory is invalid");
    }
    const uint8_t last = entry.name.data[entry.name.len - 1];
    entry.size = numbers[0];
    entry.is_directory = entry.size == 0 && (last == '/' || last == '\\');
    entry.is_link = system == SYSTEM_UNIX && (mode & MODE_TYPE) == MODE_LINK;
    reader->seen++;
    *ret_entry = entry;
    return ERR_OK;
}

enum err zip_entry_read(const struct zip_entry *entry, struct buf *to, struct err_note *note)
{
    buf_clear(to);
    if ((entry->flags & FLAG_ENCRYPTED) != 0) {
        return err_note_set(note, ERR_BAD_INPUT, "it is encrypted; zip it without a password");
    }
    if (entry->method != METHOD_STORED && entry->method != METHOD_DEFLATE) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "it has compression method %u; zip it with Deflate", entry->method);
    }
    if (entry->size > to->max) {
        return err_note_set(note, ERR_TOO_LARGE, "it has %llu bytes, and the limit is %zu",
                            (unsigned long long)entry->size, to->max);
    }
    /* Deflate adds five bytes to a block. This bounds the work if entries share their data. */
    enum err err = entry->packed.len / 2 > entry->size + 1024 ? ERR_BAD_INPUT : ERR_OK;
    if (err == ERR_OK) {
        err = entry->method == METHOD_STORED
                  ? buf_append(to, entry->packed)
                  : decompress(COMPRESSION_DEFLATE, entry->packed, max_u64(entry->size, 1), to);
    }
    if (err != ERR_OK || to->len != entry->size || checksum(buf_bytes(to)) != entry->crc) {
        return err_note_set(note, ERR_BAD_INPUT, "it is corrupt: its size or checksum is wrong");
    }
    return ERR_OK;
}
