/* Stores a consumer's pending messages in pages, at about six bytes per message. consumer_priv.h
 * describes the layout.
 *
 * An acknowledgement marks its message in the cached page. The row is written when another page is
 * needed, or at the end of the Raft entry. */
#include "consumer/consumer_priv.h"

#define OPEN_TOP UINT64_MAX

enum {
    PAGE_PREFIX = CONSUMER_KEY_HEAD + 8
};

static struct bytes page_key(struct consumer_row_key *key, const struct consumer *consumer,
                             uint64_t top)
{
    uint8_t rest[16];
    put_u64_be(rest, consumer->id);
    put_u64_be(rest + 8, top);
    return consumer_make_key(key, consumer->stream, CONSUMER_ROW_PAGE,
                             bytes_of(rest, sizeof(rest)));
}

enum err consumer_page_header_read(struct bytes key, struct bytes value,
                                   struct consumer_pending_page_header *ret_head)
{
    struct reader r = reader_of(value);
    struct consumer_pending_page_header head;
    uint8_t version = read_u8(&r);
    head.count = read_varint(&r);
    head.held = read_varint(&r);
    head.redelivered = read_varint(&r);
    head.first_seq = read_varint(&r);
    head.first_consumer_seq = read_varint(&r);
    head.due_ms = read_varint(&r);
    head.entries = read_raw(&r, reader_left(&r));
    if (!reader_ok(&r) || version != CONSUMER_ROW_VERSION || key.len != PAGE_PREFIX + 8 ||
        head.count == 0 || head.count > CONSUMER_PAGE_ENTRIES) {
        return ERR_CORRUPT;
    }
    head.top = get_u64_be(key.data + PAGE_PREFIX);
    *ret_head = head;
    return ERR_OK;
}

enum err consumer_page_header_seek(struct table_txn *txn, const struct consumer *consumer,
                                   uint64_t seq, struct consumer_pending_page_header *ret_head)
{
    struct consumer_row_key key;
    struct bytes from =
        page_key(&key, consumer, seq > consumer->pages_from ? seq : consumer->pages_from);
    struct table_scan scan;
    enum err err =
        table_scan_from(&scan, txn, TABLE_CONSUMERS, bytes_of(from.data, PAGE_PREFIX), from);
    if (err == ERR_OK) {
        err = consumer_page_header_read(scan.key, scan.value, ret_head);
    }
    table_scan_end(&scan);
    return err;
}

enum err consumer_page_header_each(struct table_txn *txn, const struct consumer *consumer,
                                   consumer_page_header_fn *visit, void *context)
{
    struct consumer_row_key key;
    struct bytes from = page_key(&key, consumer, consumer->pages_from);
    struct table_scan scan;
    enum err visited = ERR_OK;
    enum err err =
        table_scan_from(&scan, txn, TABLE_CONSUMERS, bytes_of(from.data, PAGE_PREFIX), from);
    while (err == ERR_OK && visited == ERR_OK) {
        struct consumer_pending_page_header head;
        visited = consumer_page_header_read(scan.key, scan.value, &head);
        if (visited == ERR_OK) {
            visited = visit(context, &head);
        }
        err = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    return visited != ERR_OK ? visited : err_ignore(err, ERR_NOT_FOUND);
}

enum err consumer_page_header_next(struct table_txn *txn, const struct consumer *consumer,
                                   struct consumer_pending_page_header *head)
{
    return head->top == OPEN_TOP ? ERR_NOT_FOUND
                                 : consumer_page_header_seek(txn, consumer, head->top + 1, head);
}

/* Writes the signed difference `to - from` as a zigzag varint, so that small differences of either
 * sign are short. */
static void write_zigzag_delta(struct writer *w, uint64_t from, uint64_t to)
{
    uint64_t step = to - from;
    write_varint(w, step << 1 ^ (0 - (step >> 63)));
}

static uint64_t read_zigzag_delta(struct reader *r, uint64_t from)
{
    uint64_t folded = read_varint(r);
    return from + (folded >> 1 ^ (0 - (folded & 1)));
}

enum err consumer_page_read(const struct consumer_pending_page_header *head,
                            struct consumer_pending_page *page)
{
    struct reader r = reader_of(head->entries);
    struct consumer_unacked_msg_entry entry = {.seq = head->first_seq};
    for (uint32_t i = 0; i < head->count; i++) {
        entry.seq += read_varint(&r);
        entry.consumer_seq = read_zigzag_delta(&r, entry.consumer_seq);
        entry.first_consumer_seq = read_zigzag_delta(&r, entry.consumer_seq);
        entry.due_ms = read_zigzag_delta(&r, entry.due_ms);
        uint64_t both = read_varint(&r);
        entry.deliveries = both >> 2;
        entry.state = (enum consumer_msg_state)(both & 3);
        entry.key = (uint32_t)read_varint(&r);
        page->entries[i] = entry;
    }
    page->top = head->top;
    page->count = (uint32_t)head->count;
    page->is_stored = true;
    page->is_dirty = false;
    return apply_body_whole(&r) ? ERR_OK : ERR_CORRUPT;
}

static void drop_finished_entries(struct consumer_pending_page *page)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < page->count; i++) {
        if (page->entries[i].state != CONSUMER_ENDED) {
            page->entries[kept++] = page->entries[i];
        }
    }
    page->count = kept;
}

static void write_page_header(struct writer *w, const struct consumer_pending_page *page)
{
    struct consumer_pending_page_header head = {.due_ms = CLK_NEVER};
    for (uint32_t i = 0; i < page->count; i++) {
        const struct consumer_unacked_msg_entry *entry = &page->entries[i];
        head.redelivered += entry->deliveries > 1;
        if (entry->state == CONSUMER_HELD) {
            head.held++;
        } else if (entry->due_ms < head.due_ms) {
            head.due_ms = entry->due_ms;
        }
    }
    write_u8(w, CONSUMER_ROW_VERSION);
    write_varint(w, page->count);
    write_varint(w, head.held);
    write_varint(w, head.redelivered);
    write_varint(w, page->entries[0].seq);
    write_varint(w, page->entries[0].first_consumer_seq);
    write_varint(w, head.due_ms);
}

static enum err encode_pending_page(const struct consumer_pending_page *page, struct buf *to)
{
    struct writer w = writer_of_cleared_buf(to);
    write_page_header(&w, page);
    struct consumer_unacked_msg_entry before = {.seq = page->entries[0].seq};
    for (uint32_t i = 0; i < page->count; i++) {
        const struct consumer_unacked_msg_entry *entry = &page->entries[i];
        write_varint(&w, entry->seq - before.seq);
        write_zigzag_delta(&w, before.consumer_seq, entry->consumer_seq);
        write_zigzag_delta(&w, entry->consumer_seq, entry->first_consumer_seq);
        write_zigzag_delta(&w, before.due_ms, entry->due_ms);
        write_varint(&w, entry->deliveries << 2 | entry->state);
        write_varint(&w, entry->key);
        before = *entry;
    }
    return w.err;
}

enum err consumer_page_store_if_dirty(struct apply *a, const struct consumer *consumer,
                                      struct consumer_pending_page *page)
{
    if (!page->is_dirty) {
        return ERR_OK;
    }
    drop_finished_entries(page);
    struct consumer_row_key key_buffer;
    struct bytes key = page_key(&key_buffer, consumer, page->top);
    bool was_stored = page->is_stored;
    page->is_dirty = false;
    page->is_stored = page->count > 0;
    if (page->count == 0) {
        return was_stored ? table_delete(a->txn, TABLE_CONSUMERS, key) : ERR_OK;
    }
    TRY(encode_pending_page(page, a->record));
    return table_put(a->txn, TABLE_CONSUMERS, key, buf_bytes(a->record));
}

static struct consumer_unacked_msg_entry *entry_in_page(struct consumer_pending_page *page,
                                                        uint64_t seq)
{
    uint32_t low = 0;
    uint32_t high = page->count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (page->entries[middle].seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    bool is_there = low < page->count && page->entries[low].seq == seq;
    return is_there && page->entries[low].state != CONSUMER_ENDED ? &page->entries[low] : NULL;
}

enum err consumer_find_pending_entry(struct table_txn *txn, struct apply *a,
                                     const struct consumer *consumer,
                                     struct consumer_pending_page *page, uint64_t seq,
                                     struct consumer_unacked_msg_entry **ret_entry)
{
    if (seq <= consumer->floor.seq || seq > consumer->delivered.seq) {
        return ERR_NOT_FOUND;
    }
    if (page->count == 0 || seq < page->entries[0].seq || seq > page->top) {
        struct consumer_pending_page_header head;
        if (a != NULL) {
            TRY(consumer_page_store_if_dirty(a, consumer, page));
        }
        TRY(consumer_page_header_seek(txn, consumer, seq, &head));
        if (seq < head.first_seq) {
            return ERR_NOT_FOUND;
        }
        TRY(consumer_page_read(&head, page));
    }
    struct consumer_unacked_msg_entry *entry = entry_in_page(page, seq);
    if (entry == NULL) {
        return ERR_NOT_FOUND;
    }
    *ret_entry = entry;
    return ERR_OK;
}

static enum err load_open_page(struct apply *a, const struct consumer *consumer,
                               struct consumer_pending_page *page)
{
    struct consumer_pending_page_header head;
    enum err err = consumer_page_store_if_dirty(a, consumer, page);
    if (err == ERR_OK) {
        err = consumer_page_header_seek(a->txn, consumer, OPEN_TOP, &head);
    }
    if (err != ERR_NOT_FOUND) {
        TRY(err);
        return consumer_page_read(&head, page);
    }
    page->top = OPEN_TOP;
    page->count = 0;
    page->is_stored = false;
    return ERR_OK;
}

/* Writes the full last page to a row of its own and starts an empty page. The row of the open page
 * (the page that takes new messages) is rewritten with the next message. */
static enum err seal_open_page(struct apply *a, const struct consumer *consumer,
                               struct consumer_pending_page *page)
{
    bool was_stored = page->is_stored;
    page->top = page->entries[page->count - 1].seq;
    page->is_dirty = true;
    enum err err = consumer_page_store_if_dirty(a, consumer, page);
    page->top = OPEN_TOP;
    page->count = 0;
    page->is_stored = was_stored;
    return err;
}

enum err consumer_page_append(struct apply *a, const struct consumer *consumer,
                              struct consumer_pending_page *page,
                              const struct consumer_unacked_msg_entry *entry)
{
    if (page->top != OPEN_TOP) {
        TRY(load_open_page(a, consumer, page));
    }
    if (page->count == CONSUMER_PAGE_ENTRIES) {
        drop_finished_entries(page);
        if (page->count == CONSUMER_PAGE_ENTRIES) {
            TRY(seal_open_page(a, consumer, page));
        }
    }
    page->entries[page->count++] = *entry;
    page->is_dirty = true;
    return ERR_OK;
}

enum err consumer_pages_discard_below(struct stream_opened_for_apply *handle,
                                      struct consumer *consumer, uint64_t below)
{
    struct consumer_row_key key;
    struct bytes prefix = bytes_of(page_key(&key, consumer, 0).data, PAGE_PREFIX);
    consumer->pages_from = below;
    return stream_discard_consumer_rows_below(handle, prefix, below);
}

/* Also deletes the pages already marked as garbage, so that a backup never contains pages without
 * their consumer. */
enum err consumer_pages_delete(struct apply *a, const struct consumer *consumer, uint64_t *rows)
{
    const struct consumer whole = {.stream = consumer->stream, .id = consumer->id};
    struct consumer_pending_page_header head;
    enum err err = consumer_page_header_seek(a->txn, &whole, 0, &head);
    while (err == ERR_OK) {
        struct consumer_row_key key;
        *rows += CONSUMER_WRITE_ROWS;
        err = table_delete(a->txn, TABLE_CONSUMERS, page_key(&key, &whole, head.top));
        if (err == ERR_OK) {
            err = consumer_page_header_next(a->txn, &whole, &head);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}
