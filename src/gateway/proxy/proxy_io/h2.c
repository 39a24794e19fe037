/* Implements what HTTP/2 connections to clients and to instances share; see h2.h.
 *
 * nghttp2 allocates about a dozen small objects per stream. They come from free lists of the edge
 * thread, because malloc's own per-thread cache is too short for a batch of streams and the heap
 * behind it takes a lock. */
#include "proxy_io/h2.h"

#include "check/check.h"
#include "proxy_io/pen.h"
#include "proxy_state/state.h"
#include "shape/shape.h"
#include "text/text.h"

enum {
    /* Above any head that the gateway writes: a route's settings plus a received head. */
    HEAD_BYTES_MAX = 2 * SHAPE_BYTES_MAX,
    BLOCK_MIN = 128,          /* size of the smallest class; each further class doubles it */
    BLOCK_HEADER = 16,        /* holds the requested size, and keeps the memory aligned */
    CACHED_BYTES = 256 * 1024 /* of free blocks per class */
};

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
static struct pool *pool_for_size(struct gateway_edge *edge, size_t size)
{
    for (size_t i = 0; i < COUNT_OF(edge->h2_blocks); i++) {
        if (size <= ((size_t)BLOCK_MIN << i) - BLOCK_HEADER) {
            return &edge->h2_blocks[i];
        }
    }
    return NULL;
}

static size_t block_size(const void *memory)
{
    size_t size = 0;
    memcpy(&size, (const uint8_t *)memory - BLOCK_HEADER, sizeof(size));
    return size;
}

static void *alloc_pooled_block(size_t size, void *edge)
{
    struct pool *pool = pool_for_size(edge, size);
    uint8_t *block = pool != NULL ? pool_get(pool) : mem_resize(NULL, BLOCK_HEADER + size);
    memcpy(block, &size, sizeof(size));
    return block + BLOCK_HEADER;
}

static void free_pooled_block(void *memory, void *edge)
{
    if (memory == NULL) {
        return;
    }
    struct pool *pool = pool_for_size(edge, block_size(memory));
    uint8_t *block = (uint8_t *)memory - BLOCK_HEADER;
    if (pool != NULL) {
        pool_put(pool, block);
    } else {
        mem_free(block);
    }
}

static void *alloc_zeroed_block(size_t count, size_t size, void *edge)
{
    CHECK(size == 0 || count <= SIZE_MAX / 2 / size);
    return memset(alloc_pooled_block(count * size, edge), 0, count * size);
}

static void *resize_pooled_block(void *old, size_t size, void *edge)
{
    void *memory = alloc_pooled_block(size, edge);
    if (old != NULL) {
        memcpy(memory, old, min_u64(size, block_size(old)));
        free_pooled_block(old, edge);
    }
    return memory;
}

void *gw_h2_alloc(struct gateway_edge *edge, size_t size)
{
    return memset(alloc_pooled_block(size, edge), 0, size);
}

void gw_h2_free(struct gateway_edge *edge, void *memory)
{
    free_pooled_block(memory, edge);
}

nghttp2_session *gw_h2_session_new(struct gateway_edge *edge, bool is_server,
                                   nghttp2_session_callbacks *callbacks, void *self)
{
    nghttp2_mem mem = {.mem_user_data = edge,
                       .malloc = alloc_pooled_block,
                       .free = free_pooled_block,
                       .calloc = alloc_zeroed_block,
                       .realloc = resize_pooled_block};
    nghttp2_option *option = NULL;
    nghttp2_session *session = NULL;
    check_allocated(nghttp2_option_new(&option) == 0);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_no_closed_streams(option, 1);
    nghttp2_option_set_max_send_header_block_length(option, HEAD_BYTES_MAX);
    int rc = is_server ? nghttp2_session_server_new3(&session, callbacks, self, option, &mem)
                       : nghttp2_session_client_new3(&session, callbacks, self, option, &mem);
    nghttp2_option_del(option);
    nghttp2_session_callbacks_del(callbacks);
    check_allocated(rc == 0);
    return session;
}

/* ---- fields ---------------------------------------------------------------------------------- */

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || byte == '\t';
}

static struct bytes trim_blanks(const uint8_t *begin, const uint8_t *end)
{
    while (begin < end && is_blank(*begin)) {
        begin++;
    }
    while (begin < end && is_blank(end[-1])) {
        end--;
    }
    return bytes_of(begin, (size_t)(end - begin));
}

/* Identifies the names that add_http2_field looks for. Most other names differ in length or in
 * their first letter, and need no lookup. */
static enum http1_header identify_special_header(struct bytes name)
{
    static const char initials[] = {
        [4] = 'h', [7] = 'u', [10] = 'c', [11] = 't', [12] = 'x', [14] = 'c', [17] = 't'};
    return name.len < sizeof(initials) && initials[name.len] == (name.data[0] | 0x20)
               ? http1_header_of(name)
               : HTTP1_HEADER_OTHER;
}

static void add_http2_field(struct gw_h2_fields *fields, struct bytes name, struct bytes value)
{
    const enum http1_header id = identify_special_header(name);
    if (id == HTTP1_HEADER_HOST) {
        fields->host = value;
    } else if (id == HTTP1_HEADER_TRANSFER_ENCODING) {
        fields->framing = HTTP1_FRAMING_CHUNKED;
    } else if (id != HTTP1_HEADER_CONNECTION && id != HTTP1_HEADER_UPGRADE) {
        nghttp2_nv *pair = &fields->pairs[fields->count++];
        *pair = gw_h2_header_pair(name, value);
        /* A value that never repeats would only push useful entries out of the HPACK table. */
        if (id == HTTP1_HEADER_X_REQUEST_ID || id == HTTP1_HEADER_TRACEPARENT) {
            pair->flags = NGHTTP2_NV_FLAG_NO_INDEX;
        }
    }
    if (id == HTTP1_HEADER_CONTENT_LENGTH && fields->framing == HTTP1_FRAMING_NONE &&
        text_parse_u64(value, &fields->content_length) == ERR_OK) {
        fields->framing = HTTP1_FRAMING_LENGTH;
    }
}

/* Moves the pairs to an allocation that also holds every line of `rest`. */
static void grow_header_pairs(struct gw_h2_fields *fields, struct bytes rest)
{
    size_t count = fields->count;
    for (size_t i = 0; i < rest.len; i++) {
        count += rest.data[i] == '\r';
    }
    fields->pairs = mem_alloc_array(count, sizeof(*fields->pairs));
    memcpy(fields->pairs, fields->usual, sizeof(fields->usual));
}

bool gw_h2_read_fields(struct bytes lines, size_t pseudo_count, struct gw_h2_fields *fields)
{
    const uint8_t *at = lines.data;
    const uint8_t *end = lines.data + lines.len;
    memset(fields, 0, offsetof(struct gw_h2_fields, pairs));
    fields->pairs = fields->usual;
    fields->count = pseudo_count;
    while (end - at >= 2 && *at != '\r') {
        const uint8_t *cr = memchr(at, '\r', (size_t)(end - at) - 1);
        const uint8_t *colon = cr != NULL ? memchr(at, ':', (size_t)(cr - at)) : NULL;
        if (colon == NULL) {
            break;
        }
        if (fields->count == GW_H2_USUAL_FIELDS && fields->pairs == fields->usual) {
            grow_header_pairs(fields, bytes_of(at, (size_t)(end - at)));
        }
        add_http2_field(fields, bytes_of(at, (size_t)(colon - at)), trim_blanks(colon + 1, cr));
        at = cr + 2;
    }
    if (end - at < 2 || *at != '\r') {
        gw_h2_fields_done(fields);
        return false;
    }
    fields->len = (size_t)(at - lines.data) + 2;
    return true;
}

enum err gw_h2_write_field(struct gateway_edge *edge, struct buf *to, struct bytes name,
                           struct bytes value, enum gw_hold_use if_large)
{
    const size_t len = name.len + value.len + 4;
    TRY(gw_hold_reserve(edge, to, len, if_large));
    struct pen pen = {to->data + to->len, to->data + to->len + len};
    pen_put(&pen, name);
    pen_line(&pen, BYTES_LITERAL(": "), value);
    to->len += len;
    return ERR_OK;
}

bool gw_h2_trailers_complete(struct bytes section)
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
    struct gw_h2_fields fields;
    *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    if (!gw_h2_read_fields(section, 0, &fields)) {
        return false;
    }
    const int rc = nghttp2_submit_trailer(session, id, fields.pairs, fields.count);
    gw_h2_fields_done(&fields);
    return rc == 0;
}
