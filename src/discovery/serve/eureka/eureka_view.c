/* Implements the Eureka view: stores entries in pages, renders pages into cached pieces, and tracks
 * recent changes. eureka_view.h lists the invariants. */
#include "eureka/eureka_view.h"

#include "mem/mem.h"
#include "text/text.h"

#define ZLIB_CONST
#include <zlib.h>

enum {
    /* maximum bytes of documents per page, unless a single document is larger */
    PAGE_BYTES = 64 * 1024,
    AGED_AT_ONCE = 512,
    PIECE_MAX = 16 * EUREKA_DERIVED_MAX, /* allows for growth through escaping */
    SCRATCH_KEPT = 256 * 1024,
    DEFLATE_LEVEL = 4,
    DEFLATE_RAW = -15,
    DEFLATE_MEMORY = 7
};

/* ---- rendered pieces ------------------------------------------------------------------------- */

void eureka_piece_leave(struct eureka_view *view, struct eureka_piece *piece)
{
    if (--piece->users == 0) {
        view->orphan_bytes -= piece->len;
        mem_free(piece);
    }
}

static void disown(struct eureka_view *view, struct eureka_piece **slot)
{
    if (*slot != NULL) {
        view->orphan_bytes += (*slot)->len;
        eureka_piece_leave(view, *slot);
        *slot = NULL;
    }
}

static bool is_in_part(const struct eureka_entry *entry, enum eureka_part part)
{
    bool gone = entry->now.news == EUREKA_DELETED;
    return part == EUREKA_GONE ? gone
                               : !gone && (part == EUREKA_ALL || list_linked(&entry->recent));
}

static bool has_address(struct bytes list, struct bytes wanted)
{
    struct bytes item;
    while (list.len > 0 && text_next_item(&list, &item)) {
        if (bytes_eq_nocase(item, wanted)) {
            return true;
        }
    }
    return false;
}

uint64_t eureka_page_choose(const struct eureka_page *page, const struct eureka_choice *choice)
{
    uint64_t chosen = 0;
    for (uint32_t i = 0; i < page->count; i++) {
        const struct eureka_entry *entry = page->entries[i];
        if (is_in_part(entry, choice->part) &&
            (choice->vip.len == 0 ||
             has_address(choice->secure ? entry->secure_vip : entry->vip, choice->vip))) {
            chosen |= UINT64_C(1) << i;
        }
    }
    return chosen;
}

void eureka_entry_instance(const struct eureka_entry *entry, struct eureka_instance *ret_instance)
{
    bool ok = eureka_document_decode(bytes_of(entry->document, entry->len), ret_instance);
    CHECK(ok);
    ret_instance->now = entry->now;
    /* Other protocols report no timestamps, so use the times that the view recorded. */
    if (entry->now.origin != REGISTRY_ORIGIN_EUREKA) {
        ret_instance->registered_ms = ret_instance->up_ms = entry->first_ms;
        ret_instance->now.dirty_ms = entry->now.updated_ms;
    }
}

/* Compresses `view->plain` into `view->packed` as a deflate block that refers to no earlier data
 * and ends on a byte boundary. Such blocks can be concatenated in any order (RFC 1951 section
 * 3.2.4). */
static enum err deflate_plain(struct eureka_view *view)
{
    if (view->deflater == NULL) {
        view->deflater = mem_alloc(sizeof(*view->deflater));
        int rc = deflateInit2(view->deflater, DEFLATE_LEVEL, Z_DEFLATED, DEFLATE_RAW,
                              DEFLATE_MEMORY, Z_DEFAULT_STRATEGY);
        check_allocated(rc == Z_OK);
    }
    z_stream *stream = view->deflater;
    /* 64 extra bytes for the sync flush */
    size_t room = deflateBound(stream, view->plain.len) + 64;
    TRY(buf_reserve(&view->packed, room));
    stream->next_in = view->plain.data;
    stream->avail_in = (uInt)view->plain.len;
    stream->next_out = view->packed.data;
    stream->avail_out = (uInt)room;
    int rc = deflate(stream, Z_SYNC_FLUSH);
    CHECK(rc == Z_OK && stream->avail_in == 0 && stream->avail_out > 0);
    view->packed.len = room - stream->avail_out;
    (void)deflateReset(stream);
    return ERR_OK;
}

static enum err make_piece(struct eureka_view *view, const struct eureka_page *page,
                           const struct eureka_choice *choice, struct eureka_piece **ret_piece)
{
    struct writer w = writer_of(&view->plain);
    for (uint64_t left = eureka_page_choose(page, choice); left != 0; left &= left - 1) {
        struct eureka_instance instance;
        eureka_entry_instance(page->entries[__builtin_ctzll(left)], &instance);
        if (choice->form == EUREKA_JSON && view->plain.len > 0) {
            write_u8(&w, ',');
        }
        eureka_render(&w, choice->form, &instance);
    }
    enum err err = w.err;
    if (err == ERR_OK && choice->deflated) {
        err = deflate_plain(view);
    }
    if (err == ERR_OK) {
        struct bytes made = buf_bytes(choice->deflated ? &view->packed : &view->plain);
        struct eureka_piece *piece = mem_resize(NULL, sizeof(*piece) + made.len);
        *piece = (struct eureka_piece){.users = 1, .plain_len = view->plain.len, .len = made.len};
        if (choice->deflated) {
            piece->crc = (uint32_t)crc32_z(0, view->plain.data, view->plain.len);
            piece->crc_op = crc32_combine_gen((z_off_t)view->plain.len);
        }
        memcpy(piece->data, made.data, made.len);
        view->rendered++;
        *ret_piece = piece;
    }
    buf_recycle(&view->plain, SCRATCH_KEPT);
    buf_recycle(&view->packed, SCRATCH_KEPT);
    return err;
}

enum err eureka_page_piece(struct eureka_view *view, struct eureka_page *page,
                           const struct eureka_choice *choice, struct eureka_piece **ret_piece)
{
    enum eureka_part part = choice->part;
    if (part == EUREKA_CHANGED && page->in_part[part] == page->in_part[EUREKA_ALL]) {
        part = EUREKA_ALL; /* every entry has changed, so both pieces would be identical */
    }
    if (choice->vip.len > 0 &&
        (uint32_t)__builtin_popcountll(eureka_page_choose(page, choice)) < page->in_part[part]) {
        enum err err = make_piece(view, page, choice, ret_piece);
        view->orphan_bytes += err == ERR_OK ? (*ret_piece)->len : 0;
        return err;
    }
    struct eureka_piece **slot = &page->pieces[part][choice->form][choice->deflated];
    if (*slot == NULL) {
        TRY(make_piece(view, page, choice, slot));
    }
    (*slot)->users++;
    *ret_piece = *slot;
    return ERR_OK;
}

void eureka_view_forget(struct eureka_view *view, enum eureka_form form, bool deflated)
{
    for (size_t i = 0; i < view->app_count; i++) {
        LIST_FOREACH_ENTRY (struct eureka_page, page, &view->apps[i]->pages, link) {
            for (size_t part = 0; part < EUREKA_PARTS; part++) {
                disown(view, &page->pieces[part][form][deflated]);
            }
        }
    }
}

/* ---- apps and pages -------------------------------------------------------------------------- */

size_t eureka_view_place(const struct eureka_view *view, struct bytes key)
{
    size_t low = 0;
    for (size_t high = view->app_count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (bytes_cmp(view->apps[middle]->key, key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct eureka_app *app_of(const struct eureka_view *view, struct bytes key)
{
    size_t at = eureka_view_place(view, key);
    return at < view->app_count && bytes_eq(view->apps[at]->key, key) ? view->apps[at] : NULL;
}

static struct eureka_app *app_new(struct eureka_view *view, struct bytes key)
{
    struct eureka_app *app = mem_alloc(sizeof(*app) + key.len);
    memcpy(app->key_bytes, key.data, key.len);
    app->key = bytes_of(app->key_bytes, key.len);
    list_init(&app->pages);
    if (view->app_count == view->app_room) {
        view->app_room = 2 * view->app_room + 16;
        view->apps = mem_resize(view->apps, view->app_room * sizeof(struct eureka_app *));
    }
    size_t at = eureka_view_place(view, key);
    memmove(&view->apps[at + 1], &view->apps[at],
            (view->app_count++ - at) * sizeof(struct eureka_app *));
    view->apps[at] = app;
    return app;
}

/* Frees the page if it has no entries, and frees its app too if that was the app's last page. */
static void tidy_page(struct eureka_view *view, struct eureka_page *page)
{
    struct eureka_app *app = page->app;
    if (page->count > 0) {
        return;
    }
    list_remove(&page->link);
    mem_free(page->entries);
    mem_free(page);
    if (list_empty(&app->pages)) {
        size_t at = eureka_view_place(view, app->key);
        memmove(&view->apps[at], &view->apps[at + 1],
                (--view->app_count - at) * sizeof(struct eureka_app *));
        mem_free(app);
    }
}

static bool page_takes(const struct eureka_page *page, size_t bytes)
{
    return page->count == 0 ||
           (page->count < EUREKA_PAGE_ENTRIES && page->bytes + bytes <= PAGE_BYTES);
}

static struct eureka_page *page_for(struct eureka_app *app, size_t bytes)
{
    for (struct list *link = app->pages.prev; link != &app->pages; link = link->prev) {
        struct eureka_page *page = CONTAINER_OF(link, struct eureka_page, link);
        if (page_takes(page, bytes)) {
            return page;
        }
    }
    struct eureka_page *page = mem_alloc(sizeof(*page));
    page->app = app;
    list_push_back(&app->pages, &page->link);
    return page;
}

/* ---- entries --------------------------------------------------------------------------------- */

void eureka_counts_add(struct eureka_counts *counts, const struct eureka_now *now, int step)
{
    counts->of[now->status] += (uint32_t)step;
    counts->kept += now->kept ? (uint32_t)step : 0;
}

/* Counts the entry into (`step` 1) or out of (`step` -1) one subset of its page, and invalidates
 * the cached pieces of that subset. */
static void tally_part(struct eureka_view *view, const struct eureka_entry *entry,
                       enum eureka_part part, int step)
{
    struct eureka_page *page = entry->page;
    page->in_part[part] += (uint32_t)step;
    page->app->in_part[part] += (uint32_t)step;
    for (size_t form = 0; form < EUREKA_FORMS; form++) {
        disown(view, &page->pieces[part][form][false]);
        disown(view, &page->pieces[part][form][true]);
    }
}

/* Calls tally_part for every subset that contains the entry, and updates the instance counts or the
 * count of deleted entries. */
static void tally(struct eureka_view *view, const struct eureka_entry *entry, int step)
{
    for (enum eureka_part part = 0; part < EUREKA_PARTS; part++) {
        if (is_in_part(entry, part)) {
            tally_part(view, entry, part, step);
        }
    }
    if (is_in_part(entry, EUREKA_GONE)) {
        view->gone_count += (size_t)step;
    } else {
        eureka_counts_add(&entry->page->app->counts, &entry->now, step);
    }
}

/* Removes and frees an entry. Its page may now be empty, so the caller must refill the page or call
 * tidy_page. */
static void entry_free(struct eureka_view *view, struct eureka_entry *entry)
{
    struct eureka_page *page = entry->page;
    uint32_t at = 0;
    while (page->entries[at] != entry) {
        at++;
    }
    tally(view, entry, -1);
    memmove(&page->entries[at], &page->entries[at + 1],
            (--page->count - at) * sizeof(struct eureka_entry *));
    page->bytes -= entry->len;
    map_remove(&view->entries, &entry->by_id);
    map_remove(&view->catalog_watch, &entry->by_instance_key);
    list_remove(&entry->recent);
    mem_free(entry);
}

static void note_change(const struct eureka_look *look, struct eureka_entry *entry,
                        enum eureka_news news)
{
    entry->now.news = news;
    entry->now.updated_ms = look->wall_ms;
    entry->changed_at = look->now;
    list_move_back(&look->view->recent, &entry->recent);
    tally(look->view, entry, 1);
    look->view->version = look->index;
}

struct wanted_entry {
    struct bytes id;
    bool also_gone;
    bool (*fits)(void *self, struct bytes app);
    void *self;
};

static bool is_wanted_entry(const struct map_node *node, const void *key)
{
    const struct eureka_entry *entry = CONTAINER_OF_CONST(node, struct eureka_entry, by_id);
    const struct wanted_entry *wanted = key;
    return bytes_eq(entry->id, wanted->id) &&
           (wanted->also_gone || is_in_part(entry, EUREKA_ALL)) &&
           wanted->fits(wanted->self, entry->page->app->key);
}

static struct eureka_entry *find_entry(const struct eureka_view *view,
                                       const struct wanted_entry *wanted)
{
    struct map_node *node =
        map_find(&view->entries, hash_bytes(view->seed, wanted->id), is_wanted_entry, wanted);
    return node == NULL ? NULL : CONTAINER_OF(node, struct eureka_entry, by_id);
}

const struct eureka_entry *eureka_view_find(const struct eureka_view *view, struct bytes id,
                                            bool (*fits)(void *self, struct bytes app), void *self)
{
    const struct wanted_entry wanted = {.id = id, .fits = fits, .self = self};
    return find_entry(view, &wanted);
}

static bool is_this_key(void *self, struct bytes app)
{
    return bytes_eq(*(const struct bytes *)self, app);
}

static bool shows_the_same(const struct eureka_entry *entry, struct bytes document,
                           const struct eureka_now *now)
{
    const struct eureka_now *was = &entry->now;
    return was->status == now->status && was->override == now->override && was->kept == now->kept &&
           was->dirty_ms == now->dirty_ms &&
           bytes_eq(bytes_of(entry->document, entry->len), document);
}

static uint64_t hash_instance_key(const struct eureka_view *view, const struct eureka_app *app,
                                  struct bytes id)
{
    return hash_bytes(view->seed, id) ^ hash_u64((uint64_t)(uintptr_t)app);
}

static struct eureka_entry *entry_new(struct eureka_view *view, struct eureka_page *page,
                                      const struct registry_instance *of, struct bytes document)
{
    struct eureka_entry *entry = mem_alloc(sizeof(*entry) + document.len + of->id.len);
    struct eureka_instance instance;
    memcpy(entry->document, document.data, document.len);
    memcpy(entry->document + document.len, of->id.data, of->id.len);
    entry->instance_key_id = bytes_of(entry->document + document.len, of->id.len);
    entry->apart = catalog_apart(of);
    entry->len = document.len;
    eureka_entry_instance(entry, &instance);
    entry->id = instance.texts[EUREKA_ID];
    entry->vip = instance.texts[EUREKA_VIP];
    entry->secure_vip = instance.texts[EUREKA_SECURE_VIP];
    entry->page = page;
    list_init(&entry->recent);
    page->entries = mem_resize(page->entries, (page->count + 1) * sizeof(struct eureka_entry *));
    page->entries[page->count++] = entry;
    page->bytes += document.len;
    map_insert(&view->entries, &entry->by_id, hash_bytes(view->seed, entry->id));
    map_insert(&view->catalog_watch, &entry->by_instance_key,
               hash_instance_key(view, page->app, of->id));
    return entry;
}

void eureka_look_begin(const struct eureka_look *look)
{
    struct eureka_app *app = app_of(look->view, look->at.service);
    look->view->looks++;
    if (app != NULL && look->at.id.len == 0) {
        app->has_namesakes = false;
    }
}

bool eureka_view_has_namesakes(const struct eureka_view *view, struct bytes key)
{
    const struct eureka_app *app = app_of(view, key);
    return app != NULL && app->has_namesakes;
}

static bool sits_at(const struct eureka_entry *entry, struct bytes id, uint32_t apart)
{
    return entry->apart == apart && bytes_eq(entry->instance_key_id, id);
}

bool eureka_look_show(const struct eureka_look *look, const struct registry_instance *instance,
                      struct bytes document, const struct eureka_now *now)
{
    struct eureka_view *view = look->view;
    struct eureka_instance shown;
    struct bytes key = look->at.service;
    if (!eureka_document_decode(document, &shown)) {
        return false;
    }
    const struct wanted_entry wanted = {shown.texts[EUREKA_ID], true, is_this_key, &key};
    struct eureka_entry *entry = find_entry(view, &wanted);
    bool is_there = entry != NULL && is_in_part(entry, EUREKA_ALL);
    bool is_its = is_there && sits_at(entry, instance->id, catalog_apart(instance));
    if (is_there && !is_its && (entry->seen == view->looks || look->at.id.len > 0)) {
        entry->page->app->has_namesakes = true;
        return true;
    }
    if (is_its && shows_the_same(entry, document, now)) {
        entry->seen = view->looks;
        return true;
    }
    struct eureka_page *before = entry == NULL ? NULL : entry->page;
    uint64_t first_ms = is_there ? entry->first_ms : look->wall_ms;
    if (entry != NULL) {
        entry_free(view, entry);
    }
    struct eureka_app *app = app_of(view, key);
    /* An emptied page always accepts the entry, so no page is left empty. */
    bool stays = before != NULL && page_takes(before, document.len);
    entry = entry_new(
        view, stays ? before : page_for(app != NULL ? app : app_new(view, key), document.len),
        instance, document);
    entry->now = *now;
    entry->first_ms = first_ms;
    entry->seen = view->looks;
    /* Report a listed instance as MODIFIED, because eureka-js-client ignores ADDED for an instance
     * that it already has. */
    note_change(look, entry, is_there ? EUREKA_MODIFIED : EUREKA_ADDED);
    return true;
}

static bool is_missed(const struct eureka_view *view, const struct eureka_entry *entry)
{
    return entry->seen != view->looks && is_in_part(entry, EUREKA_ALL);
}

/* Marks an entry as deleted, or frees it if EUREKA_GONE_MAX deleted entries are already kept. The
 * caller must then call tidy_page on the entry's page. */
static void let_go(const struct eureka_look *look, struct eureka_entry *entry)
{
    struct eureka_view *view = look->view;
    if (view->gone_count == EUREKA_GONE_MAX) {
        entry_free(view, entry);
        view->version = look->index;
    } else {
        tally(view, entry, -1);
        note_change(look, entry, EUREKA_DELETED);
    }
}

static void end_page(const struct eureka_look *look, struct eureka_page *page)
{
    for (uint32_t i = page->count; i-- > 0;) {
        if (is_missed(look->view, page->entries[i])) {
            let_go(look, page->entries[i]);
        }
    }
    tidy_page(look->view, page);
}

static bool is_missed_at_instance_key(const struct map_node *node, const void *key)
{
    const struct eureka_entry *entry =
        CONTAINER_OF_CONST(node, struct eureka_entry, by_instance_key);
    const struct eureka_look *look = key;
    return is_missed(look->view, entry) && sits_at(entry, look->at.id, look->at.apart) &&
           bytes_eq(entry->page->app->key, look->at.service);
}

static void end_instance_key(const struct eureka_look *look, const struct eureka_app *app)
{
    struct eureka_view *view = look->view;
    struct map_node *node =
        map_find(&view->catalog_watch, hash_instance_key(view, app, look->at.id),
                 is_missed_at_instance_key, look);
    if (node != NULL) {
        struct eureka_entry *entry = CONTAINER_OF(node, struct eureka_entry, by_instance_key);
        struct eureka_page *page = entry->page;
        let_go(look, entry);
        tidy_page(view, page);
    }
}

void eureka_look_end(const struct eureka_look *look)
{
    struct eureka_app *app = app_of(look->view, look->at.service);
    if (app != NULL && look->at.id.len > 0) {
        end_instance_key(look, app);
        return;
    }
    struct list *link = app == NULL ? NULL : app->pages.next;
    while (link != NULL) {
        /* read the link first, because end_page may free the app */
        struct list *next = link->next == &app->pages ? NULL : link->next;
        end_page(look, CONTAINER_OF(link, struct eureka_page, link));
        link = next;
    }
}

bool eureka_view_age(struct eureka_view *view, clk_ns now)
{
    size_t aged = 0;
    for (; aged < AGED_AT_ONCE && !list_empty(&view->recent); aged++) {
        struct eureka_entry *entry = CONTAINER_OF(view->recent.next, struct eureka_entry, recent);
        struct eureka_page *page = entry->page;
        if (now - entry->changed_at < EUREKA_DELTA_TIME) {
            break;
        }
        if (is_in_part(entry, EUREKA_GONE)) {
            entry_free(view, entry);
            tidy_page(view, page);
        } else {
            tally_part(view, entry, EUREKA_CHANGED, -1);
            list_remove(&entry->recent);
        }
    }
    return aged > 0;
}

/* ---- creation and destruction ---------------------------------------------------------------- */

void eureka_view_init(struct eureka_view *view, struct hash_seed seed)
{
    *view = (struct eureka_view){.seed = seed, .version = 1};
    list_init(&view->recent);
    buf_init(&view->plain, PIECE_MAX);
    buf_init(&view->packed, 2 * (size_t)PIECE_MAX);
}

void eureka_view_done(struct eureka_view *view)
{
    while (view->app_count > 0) {
        struct eureka_app *app = view->apps[view->app_count - 1];
        struct eureka_page *page = CONTAINER_OF(app->pages.next, struct eureka_page, link);
        while (page->count > 0) {
            entry_free(view, page->entries[page->count - 1]);
        }
        tidy_page(view, page);
    }
    CHECK(view->orphan_bytes == 0);
    if (view->deflater != NULL) {
        (void)deflateEnd(view->deflater);
        mem_free(view->deflater);
    }
    mem_free(view->apps);
    map_done(&view->entries);
    map_done(&view->catalog_watch);
    buf_done(&view->plain);
    buf_done(&view->packed);
}
