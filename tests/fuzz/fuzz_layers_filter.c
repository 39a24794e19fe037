/* Fuzz target of layers_filter_archive. The filter rejects its input with a message, or its output:
 *
 * - is a complete archive, by a parser of this file's own;
 * - has no device, absolute path, unmapped owner or global header;
 * - has no pax record but times, sparse maps and file capabilities;
 * - stays the same if it is filtered again.
 *
 * The input is a tar archive. */
#include "layers/layers_filter.h"
#include "mem/mem.h"
#include "tar_input.h"
#include "text/text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    CONTAINER_IDS = 65536,
    OUTPUT_MAX = 64 * 1024 * 1024,
    HEADER_CONTINUES_AT = 482,
    MAP_CONTINUES_AT = 504
};

static enum err run_filter(struct bytes input, struct buf *ret_output)
{
    struct err_note note = {{0}};
    const int from = tar_input_file(input);
    const int to = tar_input_file(bytes_of(NULL, 0));
    const enum err err = layers_filter_archive(from, to, &note);
    CHECK(err == ERR_OK || (err == ERR_BAD_INPUT && note.text[0] != '\0'));
    buf_init(ret_output, OUTPUT_MAX);
    CHECK(lseek(to, 0, SEEK_SET) == 0 && file_read_fd(to, ret_output, NULL) == ERR_OK);
    CHECK(close(from) == 0 && close(to) == 0);
    return err;
}

static const uint8_t *take(struct reader *r, size_t len)
{
    const uint8_t *data = reader_take(r, len + tar_padding(len));
    CHECK(reader_ok(r) && data != NULL);
    return data;
}

static void check_pax_records(struct bytes records)
{
    while (records.len > 0) {
        const size_t space = bytes_find(records, ' ');
        uint64_t len = 0;
        CHECK(text_parse_u64(bytes_of(records.data, space), &len) == ERR_OK);
        CHECK(len > space + 1 && len <= records.len && records.data[len - 1] == '\n');
        const struct bytes pair = bytes_of(records.data + space + 1, len - space - 1);
        CHECK(bytes_find(pair, '=') < pair.len);
        CHECK(bytes_has_prefix(pair, BYTES_LITERAL("mtime=")) ||
              bytes_has_prefix(pair, BYTES_LITERAL("SCHILY.xattr.security.capability=")) ||
              (bytes_has_prefix(pair, BYTES_LITERAL("GNU.sparse.")) &&
               !bytes_has_prefix(pair, BYTES_LITERAL("GNU.sparse.name="))));
        records = bytes_from(records, len);
    }
}

static void check_header(const struct tar_header *head)
{
    CHECK(head->type != '3' && head->type != '4' && head->type != TAR_PAX_GLOBAL);
    CHECK(head->user < CONTAINER_IDS && head->group < CONTAINER_IDS);
    CHECK(head->prefix.len == 0 && head->name.len > 0 && head->name.data[0] != '/');
    CHECK(head->type != TAR_HARD_LINK || (head->target.len > 0 && head->target.data[0] != '/'));
    CHECK(head->type < TAR_HARD_LINK || head->type > TAR_FIFO || head->size == 0);
}

static void check_archive(struct bytes archive)
{
    struct reader r = reader_of(archive);
    for (;;) {
        struct tar_header head;
        const uint8_t *block = take(&r, TAR_BLOCK);
        const enum err err = tar_header_decode(block, &head);
        if (err == ERR_NOT_FOUND) {
            CHECK(reader_left(&r) == TAR_BLOCK);
            return;
        }
        CHECK(err == ERR_OK);
        check_header(&head);
        for (bool continues = head.type == 'S' && block[HEADER_CONTINUES_AT] != 0; continues;) {
            continues = take(&r, TAR_BLOCK)[MAP_CONTINUES_AT] != 0;
        }
        const struct bytes content = bytes_of(take(&r, head.size), head.size);
        if (head.type == TAR_PAX) {
            check_pax_records(content);
        }
        CHECK(head.type != TAR_LONG_NAME || content.data[0] != '/');
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf first;
    struct buf second;
    uint8_t *tar = mem_alloc(size + 1);
    bytes_copy(tar, bytes_of(data, size));
    tar_input_fix_checksums(tar, size);
    if (run_filter(bytes_of(tar, size), &first) == ERR_OK) {
        check_archive(buf_bytes(&first));
        CHECK(run_filter(buf_bytes(&first), &second) == ERR_OK);
        CHECK(bytes_eq(buf_bytes(&first), buf_bytes(&second)));
        buf_done(&second);
    }
    buf_done(&first);
    mem_free(tar);
    return 0;
}
