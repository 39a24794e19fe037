/* Implements what HTTP/2 connections to clients and to instances share; see h2.h.
 *
 * nghttp2 allocates about a dozen small objects per stream. They come from free lists of the edge
 * thread, because malloc's own per-thread cache is too short for a batch of streams and the heap
 * behind it takes a lock. */
#include "proxy_io/h2.h"

#include "check/check.h"
#include "proxy_state/state.h"

enum {
    BLOCK_MIN = 128,          /* size of the smallest class; each further class doubles it */
    BLOCK_HEADER = 16,        /* holds the requested size, and keeps the memory aligned */
    CACHED_BYTES = 256 * 1024 /* of free blocks per class */
};

const struct http1_limits GW_OWN_HEADS = {.body_max_bytes = UINT64_MAX,
                                          .start_line_max = HTTP1_START_LINE_MAX,
                                          .field_block_max = HTTP1_OWN_BLOCK_MAX,
                                          .field_count_max = HTTP1_OWN_COUNT_MAX,
                                          .trailer_block_max = HTTP1_TRAILER_BLOCK_MAX,
                                          .underscore = HTTP1_UNDERSCORE_KEEP};

/* ---- memory ---------------------------------------------------------------------------------- */

void gw_h2_init(struct gateway_edge *edge)
{
    edge->grpc_limits = edge->limits.http1;
    edge->grpc_limits.underscore = HTTP1_UNDERSCORE_KEEP;
    for (size_t i = 0; i < COUNT_OF(edge->h2_blocks); i++) {
        const size_t size = (size_t)BLOCK_MIN << i;
        pool_init(&edge->h2_blocks[i], size, SIZE_MAX, CACHED_BYTES / size);
    }
}

void gw_h2_done(struct gateway_edge *edge)
{
    for (size_t i = 0; i < COUNT_OF(edge->h2_blocks); i++) {
        pool_done(&edge->h2_blocks[i]);
    }
}

/* Returns NULL for a size that has no class. */
static struct pool *pool_for(struct gateway_edge *edge, size_t size)
{
    for (size_t i = 0; i < COUNT_OF(edge->h2_blocks); i++) {
        if (size <= ((size_t)BLOCK_MIN << i) - BLOCK_HEADER) {
            return &edge->h2_blocks[i];
        }
    }
    return NULL;
}

static size_t size_of(const void *memory)
{
    size_t size = 0;
    memcpy(&size, (const uint8_t *)memory - BLOCK_HEADER, sizeof(size));
    return size;
}

static void *block_get(size_t size, void *edge)
{
    struct pool *pool = pool_for(edge, size);
    uint8_t *block = pool != NULL ? pool_get(pool) : mem_resize(NULL, BLOCK_HEADER + size);
    memcpy(block, &size, sizeof(size));
    return block + BLOCK_HEADER;
}

static void block_put(void *memory, void *edge)
{
    if (memory == NULL) {
        return;
    }
    struct pool *pool = pool_for(edge, size_of(memory));
    uint8_t *block = (uint8_t *)memory - BLOCK_HEADER;
    if (pool != NULL) {
        pool_put(pool, block);
    } else {
        mem_free(block);
    }
}

static void *block_get_zeroed(size_t count, size_t size, void *edge)
{
    CHECK(size == 0 || count <= SIZE_MAX / 2 / size);
    return memset(block_get(count * size, edge), 0, count * size);
}

static void *block_resize(void *old, size_t size, void *edge)
{
    void *memory = block_get(size, edge);
    if (old != NULL) {
        memcpy(memory, old, min_u64(size, size_of(old)));
        block_put(old, edge);
    }
    return memory;
}

void *gw_h2_alloc(struct gateway_edge *edge, size_t size)
{
    return memset(block_get(size, edge), 0, size);
}

void gw_h2_free(struct gateway_edge *edge, void *memory)
{
    block_put(memory, edge);
}

nghttp2_session *gw_h2_session_new(struct gateway_edge *edge, bool is_server,
                                   nghttp2_session_callbacks *callbacks, void *self)
{
    nghttp2_mem mem = {.mem_user_data = edge,
                       .malloc = block_get,
                       .free = block_put,
                       .calloc = block_get_zeroed,
                       .realloc = block_resize};
    nghttp2_option *option = NULL;
    nghttp2_session *session = NULL;
    check_allocated(nghttp2_option_new(&option) == 0);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_no_closed_streams(option, 1);
    int rc = is_server ? nghttp2_session_server_new3(&session, callbacks, self, option, &mem)
                       : nghttp2_session_client_new3(&session, callbacks, self, option, &mem);
    nghttp2_option_del(option);
    nghttp2_session_callbacks_del(callbacks);
    check_allocated(rc == 0);
    return session;
}

/* ---- fields ---------------------------------------------------------------------------------- */

size_t gw_h2_pairs(const struct http1_head *head, const uint8_t *data, nghttp2_nv *pairs)
{
    size_t count = 0;
    for (size_t i = 0; i < head->field_count; i++) {
        const struct http1_field *field = &head->fields[i];
        const uint8_t id = field->id;
        if (id == HTTP1_HEADER_CONNECTION || id == HTTP1_HEADER_TRANSFER_ENCODING ||
            id == HTTP1_HEADER_UPGRADE || id == HTTP1_HEADER_HOST) {
            continue;
        }
        pairs[count] =
            gw_h2_pair(http1_span_bytes(field->name, data), http1_span_bytes(field->value, data));
        /* A value that never repeats would only push useful entries out of the HPACK table. */
        if (id == HTTP1_HEADER_X_REQUEST_ID || id == HTTP1_HEADER_TRACEPARENT) {
            pairs[count].flags = NGHTTP2_NV_FLAG_NO_INDEX;
        }
        count++;
    }
    return count;
}

bool gw_h2_trailers_are_whole(struct bytes section)
{
    return section.len >= 4 ? memcmp(section.data + section.len - 4, "\r\n\r\n", 4) == 0
                            : bytes_eq(section, BYTES_LITERAL("\r\n"));
}

bool gw_h2_end_body(nghttp2_session *session, int32_t id, struct bytes section, uint32_t *flags)
{
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (section.len <= 2) {
        return true;
    }
    struct http1_head head;
    nghttp2_nv pairs[HTTP1_OWN_COUNT_MAX];
    http1_head_init_trailers(&head, &GW_OWN_HEADS);
    *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return http1_head_parse(&head, section.data, section.len) == ERR_OK &&
           nghttp2_submit_trailer(session, id, pairs, gw_h2_pairs(&head, section.data, pairs)) == 0;
}
