/* Builds, caches and sends the response bodies that identical requests share. */
#include "web/web_shared.h"

#include "check/check.h"
#include "token_cache/token_cache.h"
#include "web/web_access.h"

#include <stdlib.h>

#define ZLIB_CONST
#include <zlib.h>

#define SWEEP_PAUSE CLK_S(15)

enum {
    ALL_BODIES_MAX = 4 * WEB_CACHE_BYTES_MAX,
    KEY_MAX = HTTP1_START_LINE_MAX + 64,
    COPIED_MAX = 1024,   /* a body up to this size is cheaper to copy than to send by reference */
    DEFLATED_MIN = 1400, /* a body that fits into one packet is not worth compressing */
    DEFLATE_PART = 32 * 1024,
    GZIP_WINDOW = 15 + 16,
    GZIP_MEMORY = 8
};

struct sortable_body_item {
    double rank;
    size_t from;
    size_t len;
};

/* The state that is needed only while a body is being built. */
struct cached_body_builder {
    struct web_slice slice;
    struct web_cached_body *body;
    struct web_shared *source; /* the request whose write() builds the body; also in `waiters` */
    struct list waiters;       /* struct web_shared */
    struct json_out out;
    struct table_mark mark;
    struct buf ranks; /* struct sortable_body_item */
    struct buf plain; /* the uncompressed body, during compression */
    z_stream zip;
    bool takes_gzip;
};

/* A response body. The cache, its builder and each response that is being sent hold references. */
struct web_cached_body {
    struct web *web;
    struct map_node node;
    struct list link; /* link in web->kept, most recently used last; unlinked if not in the cache */
    struct cached_body_builder *builder; /* NULL once the body is complete */
    struct buf text;
    struct http_field extra_header;
    size_t counted; /* bytes that this body contributes to the totals in struct web */
    uint32_t references;
    uint64_t state;
    uint64_t losses;
    bool is_used; /* requested since the last sweep */
    bool is_deflated;
    bool is_too_large;
    size_t key_len;
    uint8_t key[];
};

/* ---- the cache ------------------------------------------------------------------------------- */

static void account_body_bytes(struct web_cached_body *body, size_t bytes)
{
    struct web *web = body->web;
    web->body_bytes += bytes - body->counted;
    web->kept_bytes += list_linked(&body->link) ? bytes - body->counted : 0;
    body->counted = bytes;
}

static void release_body(struct web_cached_body *body)
{
    if (--body->references == 0) {
        account_body_bytes(body, 0);
        buf_done(&body->text);
        mem_free(body);
    }
}

static void evict_body(struct web_cached_body *body)
{
    if (list_linked(&body->link)) {
        list_remove(&body->link);
        map_remove(&body->web->bodies, &body->node);
        body->web->kept_bytes -= body->counted;
        release_body(body);
    }
}

static struct web_cached_body *oldest_body(const struct web *web)
{
    return CONTAINER_OF(web->kept.next, struct web_cached_body, link);
}

static void evict_unused_bodies(struct loop_timer *timer)
{
    struct web *web = CONTAINER_OF(timer, struct web, sweep);
    while (!list_empty(&web->kept) && !oldest_body(web)->is_used) {
        evict_body(oldest_body(web));
    }
    LIST_FOREACH (link, &web->kept) {
        CONTAINER_OF(link, struct web_cached_body, link)->is_used = false;
    }
    if (!list_empty(&web->kept)) {
        loop_timer_after(web->loop, timer, SWEEP_PAUSE, evict_unused_bodies);
    }
}

static void mark_body_used(struct web_cached_body *body)
{
    body->is_used = true;
    list_move_to_tail(&body->web->kept, &body->link);
}

void web_bodies_open(struct web *web)
{
    list_init(&web->kept);
    buf_init(&web->body_key, KEY_MAX);
    web->body_seed = (struct hash_seed){rnd_u64(loop_rnd(web->loop)), rnd_u64(loop_rnd(web->loop))};
}

void web_bodies_close(struct web *web)
{
    while (!list_empty(&web->kept)) {
        evict_body(oldest_body(web));
    }
    loop_timer_cancel(web->loop, &web->sweep);
    map_done(&web->bodies);
    buf_done(&web->body_key);
}

static struct bytes build_cache_key(const struct web_ask *request, bool takes_gzip)
{
    struct web *web = request->frontend->web;
    const struct access_holder *who =
        web_asks(request) ? web_caller(request->http) : web_calling_service(request->http);
    struct bytes query = request->http->query.text;
    struct http_param param;
    struct writer w = writer_of_cleared_buf(&web->body_key);
    write_u8(&w,
             (uint8_t)((takes_gzip ? 1 : 0) | (web_asks(request) ? 2 : 0) | (who != NULL ? 4 : 0)));
    if (who != NULL) {
        write_u64(&w, token_cache_generation(web->edge));
        write_raw(&w, bytes_of(&who->id, sizeof(who->id)));
    }
    write_blob(&w, request->http->path);
    while (http_query_next(&query, &param)) {
        if (!bytes_eq_str(param.name, "index") && !bytes_eq_str(param.name, "wait")) {
            write_raw(&w, param.name);
            write_raw(&w, param.has_value ? BYTES_LITERAL("=") : BYTES_LITERAL(""));
            write_raw(&w, param.value);
            write_u8(&w, '&');
        }
    }
    CHECK(w.err == ERR_OK); /* fits, since the key is barely longer than the request line */
    return buf_bytes(&web->body_key);
}

static bool body_has_key(const struct map_node *node, const void *key)
{
    const struct web_cached_body *body = CONTAINER_OF_CONST(node, struct web_cached_body, node);
    return bytes_eq(bytes_of(body->key, body->key_len), *(const struct bytes *)key);
}

/* ---- sending --------------------------------------------------------------------------------- */

static void on_body_sent(struct http_loan *loan)
{
    release_body(CONTAINER_OF(loan, struct web_shared, loan)->body);
}

static void send_body(struct web_shared *shared, struct web_cached_body *body)
{
    struct http_field fields[WEB_SHARED_FIELDS_MAX + 3];
    struct http_answer answer = {
        .status = 200,
        .content_type = BYTES_LITERAL("application/json"),
        .fields = fields,
        .field_count = shared->field_count,
    };
    memcpy(fields, shared->fields, shared->field_count * sizeof(fields[0]));
    fields[answer.field_count++] =
        (struct http_field){BYTES_LITERAL("Vary"), BYTES_LITERAL("Accept-Encoding")};
    if (body->is_deflated) {
        fields[answer.field_count++] =
            (struct http_field){BYTES_LITERAL("Content-Encoding"), BYTES_LITERAL("gzip")};
    }
    if (body->extra_header.name.len > 0) {
        fields[answer.field_count++] = body->extra_header;
    }
    if (body->text.len <= COPIED_MAX) {
        answer.body = buf_bytes(&body->text);
        http_respond(shared->op.request, &answer);
        return;
    }
    body->references++;
    shared->body = body;
    shared->piece = (struct iovec){body->text.data, body->text.len};
    shared->loan =
        (struct http_loan){.pieces = &shared->piece, .count = 1, .returned = on_body_sent};
    http_respond_lent(shared->op.request, &answer, &shared->loan);
}

/* ---- building a body ------------------------------------------------------------------------- */

enum err web_shared_add_sortable_item(struct web_shared *shared, size_t from, double rank)
{
    const struct buf *text = &shared->body->text;
    from += text->data[from] == ',' ? 1 : 0;
    const struct sortable_body_item item = {rank, from, text->len - from};
    enum err err = buf_append(&shared->body->builder->ranks, bytes_of(&item, sizeof(item)));
    return err == ERR_OK ? ERR_OK : ERR_TOO_LARGE;
}

void web_shared_remark(struct web_shared *shared, struct http_field field)
{
    shared->body->extra_header = field;
}

static int compare_ranks(const void *one, const void *other)
{
    const struct sortable_body_item *a = one;
    const struct sortable_body_item *b = other;
    if (a->rank < b->rank || a->rank > b->rank) {
        return a->rank < b->rank ? -1 : 1;
    }
    return (a->from > b->from) - (a->from < b->from);
}

/* Sorts the body's array items by rank, in place. The items and their commas take the same space in
 * any order. */
static void sort_items_by_rank(struct cached_body_builder *builder)
{
    struct buf *text = &builder->body->text;
    struct sortable_body_item *items = (void *)builder->ranks.data;
    size_t count = builder->ranks.len / sizeof(*items);
    if (count < 2) {
        return;
    }
    char *before = mem_dup_bytes(buf_bytes(text));
    size_t at = items[0].from;
    qsort(items, count, sizeof(*items), compare_ranks);
    for (size_t i = 0; i < count; i++) {
        if (i > 0) {
            text->data[at++] = ',';
        }
        CHECK(items[i].len <= text->len - at);
        memcpy(text->data + at, before + items[i].from, items[i].len);
        at += items[i].len;
    }
    mem_free(before);
}

static void *zlib_alloc(void *context, unsigned count, unsigned size)
{
    (void)context;
    return mem_resize(NULL, (size_t)count * size);
}

static void zlib_free(void *context, void *memory)
{
    (void)context;
    mem_free(memory);
}

static enum err begin_deflating(struct cached_body_builder *builder)
{
    struct web_cached_body *body = builder->body;
    z_stream *zip = &builder->zip;
    *zip = (z_stream){.zalloc = zlib_alloc, .zfree = zlib_free};
    int status =
        deflateInit2(zip, Z_BEST_SPEED, Z_DEFLATED, GZIP_WINDOW, GZIP_MEMORY, Z_DEFAULT_STRATEGY);
    check_allocated(status == Z_OK);
    body->is_deflated = true;
    builder->plain = body->text;
    buf_init(&body->text, deflateBound(zip, builder->plain.len));
    CHECK_OK(buf_reserve(&body->text, body->text.max));
    zip->next_in = builder->plain.data;
    zip->next_out = body->text.data;
    zip->avail_out = (unsigned)body->text.max;
    return ERR_INCOMPLETE;
}

static enum err deflate_next_part(struct cached_body_builder *builder)
{
    z_stream *zip = &builder->zip;
    size_t left = builder->plain.len - zip->total_in;
    zip->avail_in = left < DEFLATE_PART ? (unsigned)left : DEFLATE_PART;
    int status = deflate(zip, left <= DEFLATE_PART ? Z_FINISH : Z_NO_FLUSH);
    CHECK(status == Z_OK || status == Z_STREAM_END);
    builder->body->text.len = zip->total_out;
    return status == Z_OK ? ERR_INCOMPLETE : ERR_OK;
}

static enum err build_next_part(struct web_slice *slice, const struct node_snapshot *snapshot)
{
    struct cached_body_builder *builder = CONTAINER_OF(slice, struct cached_body_builder, slice);
    struct web_cached_body *body = builder->body;
    if (body->is_deflated) {
        return deflate_next_part(builder);
    }
    snapshot->txn->mark = builder->source->scans != 0 ? &builder->mark : NULL;
    enum err err = builder->source->write(builder->source, snapshot, &builder->out);
    snapshot->txn->mark = NULL;
    account_body_bytes(body, sizeof(*body) + body->key_len + body->text.len + builder->ranks.len);
    body->is_too_large = builder->out.err != ERR_OK;
    if (body->is_too_large || body->web->body_bytes > ALL_BODIES_MAX) {
        return ERR_TOO_LARGE;
    }
    TRY(err);
    sort_items_by_rank(builder);
    return builder->takes_gzip && body->text.len >= DEFLATED_MIN ? begin_deflating(builder)
                                                                 : ERR_OK;
}

/* Finishes building a body, successfully or not, and evicts bodies as needed. The waiting requests
 * remain in `builder`, which the caller must free. */
static void finish_body(struct cached_body_builder *builder, enum err err)
{
    struct web_cached_body *body = builder->body;
    struct web *web = body->web;
    body->builder = NULL;
    if (body->is_deflated) {
        (void)deflateEnd(&builder->zip);
    }
    buf_done(&builder->plain);
    buf_done(&builder->ranks);
    if (err != ERR_OK) {
        buf_done(&body->text);
    } else if (body->text.len > 0) {
        body->text.data = mem_resize(body->text.data, body->text.len);
        body->text.cap = body->text.len;
    }
    account_body_bytes(body, sizeof(*body) + body->key_len + body->text.len);
    if ((err != ERR_OK && !body->is_too_large) || builder->source->is_fleeting) {
        evict_body(body);
    }
    while (web->kept_bytes > WEB_CACHE_BYTES_MAX) {
        evict_body(oldest_body(web));
    }
}

static void on_body_built(struct web_slice *slice, enum err err,
                          const struct node_snapshot *snapshot)
{
    (void)snapshot;
    struct cached_body_builder *builder = CONTAINER_OF(slice, struct cached_body_builder, slice);
    finish_body(builder, err);
    LIST_DRAIN (struct web_shared, shared, &builder->waiters, link) {
        web_op_end(&shared->op);
        if (err == ERR_OK) {
            send_body(shared, builder->body);
        } else {
            shared->failed(shared, err);
        }
    }
    release_body(builder->body);
    mem_free(builder);
}

/* Cancels a request that waits for a body. The request that builds the body continues for the other
 * waiters even if its client disconnects. It is cancelled only by web_close, which cancels the
 * other waiters too. */
static void on_waiter_cancel(struct web_op *op)
{
    struct web_shared *shared = CONTAINER_OF(op, struct web_shared, op);
    list_remove(&shared->link);
    struct cached_body_builder *builder = shared->body == NULL ? NULL : shared->body->builder;
    if (builder == NULL) {
        return;
    }
    web_slice_cancel(&builder->slice);
    finish_body(builder, ERR_STOPPING);
    while (list_pop_front(&builder->waiters) != NULL) {
    }
    release_body(builder->body);
    mem_free(builder);
}

static void wait_for_body(struct web_shared *shared, struct cached_body_builder *builder)
{
    shared->op.cancel = on_waiter_cancel;
    shared->op.for_client_only = shared != builder->source;
    web_op_begin(&shared->op);
    list_push_back(&builder->waiters, &shared->link);
}

static struct web_cached_body *new_body(struct web *web, struct bytes key, uint64_t hash,
                                        uint64_t state)
{
    struct web_cached_body *body = mem_alloc(sizeof(*body) + key.len);
    body->web = web;
    body->references = 2; /* one reference for the map, one for the build */
    body->state = state;
    body->losses = web->losses;
    body->key_len = key.len;
    memcpy(body->key, key.data, key.len);
    buf_init(&body->text, WEB_BODY_MAX);
    list_init(&body->link);
    mark_body_used(body);
    map_insert(&web->bodies, &body->node, hash);
    loop_timer_after_if_unset(web->loop, &web->sweep, SWEEP_PAUSE, evict_unused_bodies);
    return body;
}

static void start_building_body(struct web_shared *shared, const struct web_ask *request,
                                bool takes_gzip, const struct node_snapshot *snapshot)
{
    struct cached_body_builder *builder = mem_alloc(sizeof(*builder));
    builder->slice = (struct web_slice){.part = build_next_part, .done = on_body_built};
    builder->body = shared->body;
    builder->body->builder = builder;
    builder->source = shared;
    builder->takes_gzip = takes_gzip;
    list_init(&builder->waiters);
    json_out_init(&builder->out, &builder->body->text, web_flag(request, "pretty"));
    table_mark_begin(&builder->mark, shared->scans);
    buf_init(&builder->ranks, WEB_BODY_MAX);
    wait_for_body(shared, builder);
    enum err err = web_slice_start(request->frontend->web, &builder->slice, snapshot);
    if (err != ERR_INCOMPLETE) {
        on_body_built(&builder->slice, err, snapshot);
    }
}

void web_shared_answer(struct web_shared *shared, const struct web_ask *request,
                       const struct node_snapshot *snapshot)
{
    CHECK(shared->field_count <= WEB_SHARED_FIELDS_MAX);
    struct web *web = request->frontend->web;
    bool takes_gzip = http1_takes_gzip(request->http->head, request->http->head_data);
    struct bytes key = build_cache_key(request, takes_gzip);
    uint64_t hash = hash_bytes(web->body_seed, key);
    struct map_node *node = map_find(&web->bodies, hash, body_has_key, &key);
    struct web_cached_body *body =
        node == NULL ? NULL : CONTAINER_OF(node, struct web_cached_body, node);
    shared->op = (struct web_op){.frontend = request->frontend, .request = request->http};
    if (body == NULL || body->state != shared->state || body->losses != web->losses) {
        if (body != NULL) {
            evict_body(body);
        }
        shared->body = new_body(web, key, hash, shared->state);
        start_building_body(shared, request, takes_gzip, snapshot);
        return;
    }
    mark_body_used(body);
    if (body->builder != NULL) {
        wait_for_body(shared, body->builder);
    } else if (body->is_too_large) {
        shared->failed(shared, ERR_TOO_LARGE);
    } else {
        send_body(shared, body);
    }
}
