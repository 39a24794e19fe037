/* Fuzz target: packs of access log entries (proto/request_pack), as another node may send them.
 *
 * Input: a sequence of packs. Whatever the bytes are:
 *   - each entry is rendered within the size limit, and has the predicted length;
 *   - every other entry of a pack fits in the size of that pack, which log deletion relies on. */
#include "mem/mem.h"
#include "request_pack/request_pack.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_pack(const struct request_pack *pack, uint8_t *buffer)
{
    uint8_t *copy = mem_alloc(pack->whole.len);
    struct access_log_pack_writer packer = request_packer_at(copy);
    struct request_cursor cursor;
    request_cursor_init(&cursor, pack);
    for (uint32_t i = 0; request_cursor_next(&cursor); i++) {
        const size_t len = request_line_render(&cursor.entry, buffer).len;
        CHECK(len <= REQUEST_LINE_BYTES_MAX && len == request_line_json_size(&cursor.entry));
        CHECK(i < pack->count && request_line_optional_field_mask(&cursor.entry) < REQUEST_SHAPES);
        if ((i + pack->time_ms) % 2 == 0) {
            request_packer_add(&packer, &cursor.entry);
        }
    }
    CHECK(packer.end <= copy + pack->whole.len);
    mem_free(copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *buffer = mem_alloc(REQUEST_LINE_BYTES_MAX);
    struct request_pack pack;
    for (struct bytes packs = bytes_of(data, size); request_pack_next(&packs, &pack);) {
        read_pack(&pack, buffer);
    }
    mem_free(buffer);
    return 0;
}
