/* Implements the encoding and decoding of tar (ustar) headers. */
#include "archive/tar.h"

enum {
    TAR_MODE_AT = 100,
    TAR_USER_AT = 108,
    TAR_GROUP_AT = 116,
    TAR_SIZE_AT = 124,
    TAR_TIME_AT = 136,
    TAR_SUM_AT = 148,
    TAR_TYPE_AT = 156,
    TAR_TARGET_AT = 157,
    TAR_MAGIC_AT = 257,
    TAR_PREFIX_AT = 345,
    TAR_PREFIX_BYTES = 155,
    TAR_SHORT = 8, /* size of a short numeric field, in bytes */
    TAR_LONG = 12
};

static const uint8_t TAR_MAGIC[] = {'u', 's', 't', 'a', 'r', 0, '0', '0'};

/* Returns the header's checksum, computed with the checksum field treated as spaces. */
static unsigned header_checksum(const uint8_t block[TAR_BLOCK])
{
    unsigned sum = 0;
    for (size_t i = 0; i < TAR_BLOCK; i++) {
        sum += i >= TAR_SUM_AT && i < TAR_TYPE_AT ? ' ' : block[i];
    }
    return sum;
}

static void write_numeric_field(uint8_t *field, size_t len, uint64_t number)
{
    if (number >> 3 * (len - 1) != 0) {
        /* Use GNU tar's base-256 encoding for a number that has too many octal digits. */
        put_u64_be(field + len - sizeof(number), number);
        field[0] = 0x80;
        return;
    }
    for (size_t i = len - 1; i > 0; i--, number /= 8) {
        field[i - 1] = (uint8_t)('0' + number % 8);
    }
}

static void write_text_field(uint8_t *field, struct bytes text)
{
    if (text.len > 0) {
        memcpy(field, text.data, text.len < TAR_NAME_BYTES ? text.len : TAR_NAME_BYTES);
    }
}

void tar_header_encode(const struct tar_header *head, uint8_t block[TAR_BLOCK])
{
    memset(block, 0, TAR_BLOCK);
    write_text_field(block, head->name);
    write_numeric_field(block + TAR_MODE_AT, TAR_SHORT, head->mode);
    write_numeric_field(block + TAR_USER_AT, TAR_SHORT, head->user);
    write_numeric_field(block + TAR_GROUP_AT, TAR_SHORT, head->group);
    write_numeric_field(block + TAR_SIZE_AT, TAR_LONG, head->size);
    write_numeric_field(block + TAR_TIME_AT, TAR_LONG, head->time);
    block[TAR_TYPE_AT] = head->type;
    write_text_field(block + TAR_TARGET_AT, head->target);
    memcpy(block + TAR_MAGIC_AT, TAR_MAGIC, sizeof(TAR_MAGIC));
    write_numeric_field(block + TAR_SUM_AT, TAR_SHORT - 1, header_checksum(block));
}

static uint64_t parse_numeric_field(const uint8_t *field, size_t len)
{
    uint64_t number = 0;
    if (field[0] == 0x80) {
        return len == TAR_LONG ? get_u64_be(field + 4) : get_u32_be(field + 4);
    }
    for (size_t i = 0; i < len; i++) {
        number = field[i] >= '0' && field[i] <= '7' ? number * 8 + field[i] - '0' : number;
    }
    return number;
}

static struct bytes parse_text_field(const uint8_t *field, size_t len)
{
    return bytes_of(field, strnlen((const char *)field, len));
}

enum err tar_header_decode(const uint8_t block[TAR_BLOCK], struct tar_header *ret_head)
{
    static const uint8_t ZEROS[TAR_BLOCK];
    if (memcmp(block, ZEROS, TAR_BLOCK) == 0) {
        return ERR_NOT_FOUND;
    }
    if (parse_numeric_field(block + TAR_SUM_AT, TAR_SHORT) != header_checksum(block)) {
        return ERR_CORRUPT;
    }
    const bool is_ustar = memcmp(block + TAR_MAGIC_AT, TAR_MAGIC, sizeof(TAR_MAGIC)) == 0;
    *ret_head = (struct tar_header){
        .type = block[TAR_TYPE_AT] == 0 ? TAR_FILE : block[TAR_TYPE_AT],
        .mode = (uint32_t)parse_numeric_field(block + TAR_MODE_AT, TAR_SHORT),
        .user = (uint32_t)parse_numeric_field(block + TAR_USER_AT, TAR_SHORT),
        .group = (uint32_t)parse_numeric_field(block + TAR_GROUP_AT, TAR_SHORT),
        .time = parse_numeric_field(block + TAR_TIME_AT, TAR_LONG),
        .size = parse_numeric_field(block + TAR_SIZE_AT, TAR_LONG),
        .prefix = parse_text_field(block + TAR_PREFIX_AT, is_ustar ? TAR_PREFIX_BYTES : 0),
        .name = parse_text_field(block, TAR_NAME_BYTES),
        .target = parse_text_field(block + TAR_TARGET_AT, TAR_NAME_BYTES)};
    return ERR_OK;
}
