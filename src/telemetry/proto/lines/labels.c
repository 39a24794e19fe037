/* Sorts, encodes, searches and prints label sets, and sanitizes label names. */
#include "lines/labels.h"

#include "lines/lines_priv.h"
#include "mem/mem.h"
#include "text/utf8.h"

enum {
    INSERTION_SORT_MAX = 16 /* up to this many labels are insertion-sorted, without allocating */
};

static void insertion_sort_labels(struct label *list, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        const struct label label = list[i];
        size_t at = i;
        for (; at > 0 && bytes_cmp(list[at - 1].name, label.name) > 0; at--) {
            list[at] = list[at - 1];
        }
        list[at] = label;
    }
}

/* Merges the sorted ranges [0, middle) and [middle, count) of `list`. `scratch` must hold `middle`
 * labels. */
static void merge_sorted_label_runs(struct label *list, size_t middle, size_t count,
                                    struct label *scratch)
{
    memcpy(scratch, list, middle * sizeof(*list));
    size_t right = middle;
    for (size_t left = 0, to = 0; left < middle; to++) {
        bool is_left = right == count || bytes_cmp(scratch[left].name, list[right].name) <= 0;
        list[to] = is_left ? scratch[left++] : list[right++];
    }
}

/* Sorts the labels by name. The sort is stable: labels with equal names keep their order. */
static void sort_labels(struct label *list, size_t count)
{
    for (size_t at = 0; at < count; at += INSERTION_SORT_MAX) {
        insertion_sort_labels(list + at,
                              count - at < INSERTION_SORT_MAX ? count - at : INSERTION_SORT_MAX);
    }
    if (count <= INSERTION_SORT_MAX) {
        return;
    }
    struct label *scratch = mem_alloc_array(count, sizeof(*scratch));
    for (size_t run = INSERTION_SORT_MAX; run < count; run *= 2) {
        for (size_t at = 0; at + run < count; at += 2 * run) {
            merge_sorted_label_runs(list + at, run, count - at < 2 * run ? count - at : 2 * run,
                                    scratch);
        }
    }
    mem_free(scratch);
}

enum err labels_encode(struct label *list, size_t count, struct buf *to)
{
    sort_labels(list, count);
    struct writer writer = writer_of(to);
    const struct label *last = NULL;
    for (size_t i = 0; i < count; i++) {
        if (list[i].value.len > 0 && (last == NULL || !bytes_eq(last->name, list[i].name))) {
            last = &list[i];
            write_blob(&writer, last->name);
            write_blob(&writer, last->value);
        }
    }
    return writer.err;
}

bool labels_next(struct bytes *labels, struct label *ret_label)
{
    struct reader from = reader_of(*labels);
    struct label label;
    if (!lines_read_blob(&from, &label.name) || !lines_read_blob(&from, &label.value)) {
        return false;
    }
    *labels = bytes_of(from.at, reader_left(&from));
    *ret_label = label;
    return true;
}

bool labels_have_overflow(struct bytes labels)
{
    for (struct label label; labels_next(&labels, &label);) {
        if (bytes_eq(label.value, LABEL_VALUE_OVERFLOW)) {
            return true;
        }
    }
    return false;
}

struct bytes labels_get(struct bytes labels, struct bytes name)
{
    struct label label;
    while (labels_next(&labels, &label)) {
        if (bytes_eq(label.name, name)) {
            return label.value;
        }
    }
    return BYTES_LITERAL("");
}

/* Writes a quoted label value with Go-style escapes. Non-ASCII characters are not escaped. */
static void write_quoted_value(struct writer *to, struct bytes value)
{
    write_u8(to, '"');
    for (size_t i = 0; i < value.len; i++) {
        const uint8_t byte = value.data[i];
        if (byte == '"' || byte == '\\' || byte == '\n') {
            write_u8(to, '\\');
            write_u8(to, byte == '\n' ? 'n' : byte);
        } else if (byte < ' ' || byte == 0x7f) {
            if (to->err == ERR_OK) {
                to->err = buf_printf(to->to, "\\x%02x", (unsigned)byte);
            }
        } else {
            write_u8(to, byte);
        }
    }
    write_u8(to, '"');
}

enum err labels_print(struct bytes labels, struct buf *to)
{
    struct writer writer = writer_of(to);
    struct label label;
    write_u8(&writer, '{');
    while (labels_next(&labels, &label)) {
        write_raw(&writer, label.name);
        write_u8(&writer, '=');
        write_quoted_value(&writer, label.value);
        write_raw(&writer, labels.len > 0 ? BYTES_LITERAL(", ") : BYTES_LITERAL(""));
    }
    write_u8(&writer, '}');
    return writer.err;
}

static bool is_label_name_char(uint8_t byte)
{
    return ((byte | 0x20) >= 'a' && (byte | 0x20) <= 'z') || byte == '_' || text_is_digit(byte);
}

bool label_name_is_valid(struct bytes name)
{
    size_t good = 0;
    while (good < name.len && is_label_name_char(name.data[good])) {
        good++;
    }
    return good == name.len && good > 0 && !text_is_digit(name.data[0]);
}

bool label_name_is_valid_utf8(struct bytes name)
{
    return name.len > 0 && text_is_utf8(name);
}

enum err label_name_sanitize(struct bytes name, struct buf *to)
{
    CHECK(name.len > 0);
    struct writer writer = writer_of(to);
    if (text_is_digit(name.data[0])) {
        write_u8(&writer, '_');
    }
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t byte = name.data[i];
        /* true for a UTF-8 continuation byte */
        const bool goes_on = i > 0 && text_is_utf8_continuation(byte) && name.data[i - 1] >= 0x80;
        if (!goes_on) {
            write_u8(&writer, is_label_name_char(byte) ? byte : '_');
        }
    }
    return writer.err;
}
