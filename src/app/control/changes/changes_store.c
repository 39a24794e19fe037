/* Stores the entries of the change history in memory and in a file. */
#include "changes/changes_priv.h"

#include "check/check.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "text/text.h"
#include "json/json_out.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    TIME_AT = 9, /* offset of the timestamp, after {"time":" */
    TIME_LEN = CHANGES_TIME_LEN,
    NUMBER_AT = TIME_AT + TIME_LEN + 6, /* offset of the sequence number, after ","n": */
    NAME_WHOLE_MAX = 128,               /* a longer service name is abbreviated */
    NAME_KEPT = 96,
    TEXT_LAST = 20,  /* below this length limit, the service name is truncated too */
    TEXT_FIRST = 160 /* initial length limit for a value; halved until the entry fits */
};

/* ---- slots ----------------------------------------------------------------------------------- */

static uint16_t hash_entry_service_or_key_prefix(const char *text, bool is_key)
{
    struct bytes name = changes_entry_field(text, is_key ? "key" : "service");
    if (is_key) {
        name = changes_key_first_segment(name.len > 0 ? name : changes_entry_field(text, "prefix"));
    }
    return (uint16_t)(hash_bytes((struct hash_seed){0, 0}, name) % CHANGES_OWNERS +
                      (is_key ? CHANGES_OWNERS : 0));
}

static void store_change_in_slot(struct changes_store *store, struct changes_history_slot *entry,
                                 uint64_t number, struct bytes text)
{
    if (entry->text != NULL) {
        store->owned[entry->owner]--;
        mem_free(entry->text);
    }
    entry->text = mem_dup_bytes(text);
    entry->number = number;
    entry->owner =
        hash_entry_service_or_key_prefix(entry->text, entry >= &store->at[CHANGES_ENTRIES]);
    store->owned[entry->owner]++;
    store->next = number >= store->next ? number + 1 : store->next;
}

/* Returns a free one of `count` slots, or else the slot of the entry to evict (see invariant 1 in
 * changes.h). The newest `spared` entries are not evicted. */
static size_t find_free_or_evictable_slot(const struct changes_store *store,
                                          const struct changes_history_slot *slots, size_t count,
                                          uint64_t spared)
{
    size_t best = 0;
    uint16_t most = 0;
    for (size_t i = 0; i < count; i++) {
        const struct changes_history_slot *entry = &slots[i];
        uint16_t owned = store->owned[entry->owner];
        if (entry->text == NULL) {
            return i;
        }
        if (store->next_serial - entry->serial >= spared &&
            (owned > most || (owned == most && entry->number < slots[best].number))) {
            best = i;
            most = owned;
        }
    }
    return best;
}

static void note_eviction_time(struct changes_store *store,
                               const struct changes_history_slot *entry)
{
    char *newest = store->evicted[entry >= &store->at[CHANGES_ENTRIES]];
    if (entry->text != NULL && memcmp(entry->text + TIME_AT, newest, TIME_LEN) > 0) {
        mutex_lock(&store->lock);
        memcpy(newest, entry->text + TIME_AT, TIME_LEN);
        mutex_unlock(&store->lock);
    }
}

/* The file does not say what an earlier process evicted. If all `count` slots are in use, assumes
 * that any entry but the newest `spared` may have been. */
static void assume_earlier_evictions(struct changes_store *store,
                                     const struct changes_history_slot *slots, size_t count,
                                     uint64_t spared)
{
    for (size_t i = 0; slots[count - 1].text != NULL && i < count; i++) {
        if (store->next_serial - slots[i].serial >= spared) {
            note_eviction_time(store, &slots[i]);
        }
    }
}

size_t changes_store_allocate_key_slot(struct changes_store *store)
{
    const size_t slot =
        find_free_or_evictable_slot(store, &store->at[CHANGES_ENTRIES], CHANGES_KEY_ENTRIES, 0);
    note_eviction_time(store, &store->at[CHANGES_ENTRIES + slot]);
    return slot;
}

/* ---- the file -------------------------------------------------------------------------------- */

/* Returns the sequence number in the text of a history entry, or 0 if the text is not a valid
 * entry. */
static uint64_t parse_entry_number(struct bytes text)
{
    uint64_t value = 0;
    struct bytes number = bytes_from(text, NUMBER_AT);
    number.len = bytes_find(number, ',');
    bool is_line = bytes_has_prefix(text, BYTES_LITERAL("{\"time\":\"")) &&
                   text_parse_u64(number, &value) == ERR_OK;
    return is_line ? value : 0;
}

static void load_slot(struct changes_store *store, size_t at,
                      const uint8_t slot[CHANGES_ENTRY_BYTES])
{
    struct bytes text = bytes_of(slot, CHANGES_ENTRY_BYTES - 1);
    uint64_t number = parse_entry_number(text);
    if (number == 0 || slot[text.len] != '\n' || bytes_find(text, '\0') < text.len) {
        return; /* the slot is unused or was only partly written */
    }
    while (text.data[text.len - 1] == ' ') {
        text.len--;
    }
    store_change_in_slot(store, &store->at[at], number, text);
    store->at[at].serial = number;
}

static void load_history_file(struct changes_store *store)
{
    ssize_t got = 0;
    for (size_t first = 0; first < CHANGES_SLOTS; first += CHANGES_IO_ENTRIES) {
        got = pread(store->fd, store->piece, sizeof(store->piece),
                    (off_t)(first * CHANGES_ENTRY_BYTES));
        for (size_t i = 0; got > 0 && i < (size_t)got / CHANGES_ENTRY_BYTES; i++) {
            load_slot(store, first + i, store->piece[i]);
        }
    }
}

void changes_store_open(struct changes_store *store, struct loop *loop, const char *path)
{
    CHECK(pthread_mutex_init(&store->lock, NULL) == 0);
    store->loop = loop;
    store->next = 1;
    store->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (store->fd >= 0) {
        load_history_file(store);
    }
    store->next_serial = store->next;
    assume_earlier_evictions(store, store->at, CHANGES_ENTRIES, CHANGES_ENTRIES / 2);
    assume_earlier_evictions(store, &store->at[CHANGES_ENTRIES], CHANGES_KEY_ENTRIES, 0);
}

static void finish_close(struct changes_store *store)
{
    if (store->fd >= 0) {
        (void)close(store->fd);
    }
    for (size_t i = 0; i < CHANGES_SLOTS; i++) {
        mem_free(store->at[i].text);
    }
    (void)pthread_mutex_destroy(&store->lock);
    store->closed(store->self);
}

static void save_unsaved_entries(struct changes_store *store);

static void on_entries_saved(struct file_op *op, enum err err, size_t bytes)
{
    struct changes_store *store = CONTAINER_OF(op, struct changes_store, op);
    (void)err; /* a full disk is reported by other events */
    (void)bytes;
    store->saving = false;
    save_unsaved_entries(store);
    if (!store->saving && store->closed != NULL) {
        finish_close(store);
    }
}

static void encode_slot(uint8_t slot[CHANGES_ENTRY_BYTES], const char *entry)
{
    memset(slot, ' ', CHANGES_ENTRY_BYTES - 1);
    memcpy(slot, entry, strlen(entry));
    slot[CHANGES_ENTRY_BYTES - 1] = '\n';
}

/* Starts writing the next run of adjacent unsaved entries to the file. */
static void save_unsaved_entries(struct changes_store *store)
{
    if (store->fd < 0 || store->saving || store->unsaved == 0) {
        return;
    }
    size_t first = 0;
    size_t count = 0;
    while (!store->at[first].unsaved) {
        first++;
    }
    while (count < CHANGES_IO_ENTRIES && first + count < CHANGES_SLOTS &&
           store->at[first + count].unsaved) {
        encode_slot(store->piece[count], store->at[first + count].text);
        store->at[first + count].unsaved = false;
        store->unsaved--;
        count++;
    }
    store->saving = true;
    store->iov = (struct iovec){store->piece, count * CHANGES_ENTRY_BYTES};
    store->op = (struct file_op){.kind = FILE_WRITE,
                                 .fd = store->fd,
                                 .offset = first * CHANGES_ENTRY_BYTES,
                                 .iov = &store->iov,
                                 .iov_count = 1,
                                 .on_done = on_entries_saved};
    file_start(store->loop, &store->op);
}

void changes_store_close(struct changes_store *store, void (*closed)(void *self), void *self)
{
    store->closed = closed;
    store->self = self;
    if (!store->saving) {
        finish_close(store);
    }
}

/* ---- adding and reading entries -------------------------------------------------------------- */

static struct bytes truncate_text(struct bytes text, size_t most)
{
    text.len = text.len < most ? text.len : most;
    return text;
}

/* Returns a service name or an instance ID as entries have it. A long name does not fit in a slot,
 * and becomes its beginning, "..." and a hash that ignores case, so that names stay distinct. */
static struct bytes shorten_name_with_hash(struct bytes name, char dest[NAME_WHOLE_MAX])
{
    if (name.len <= NAME_WHOLE_MAX) {
        return name;
    }
    uint64_t hash = 0;
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.data[i];
        hash = hash_u64(hash ^ (c >= 'A' && c <= 'Z' ? c | 0x20U : c));
    }
    (void)snprintf(dest, NAME_WHOLE_MAX, "%.*s...%016llx",
                   BYTES_PRINT(text_truncate(name, NAME_KEPT)), (unsigned long long)hash);
    return bytes_of_str(dest);
}

/* Formats an event as JSON with each value truncated to `most` bytes. Returns false if the result
 * does not fit into `to`. */
static bool format_entry(struct buf *to, uint64_t number,
                         const struct changes_event_to_record *event, size_t most)
{
    char time[TIME_LEN + 1];
    struct json_out out;
    text_utc(event->time_ms, time);
    buf_clear(to);
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_str(&out, "time", time);
    json_out_field_u64(&out, "n", number);
    json_out_field_str(&out, "event", log_event_name(event->id));
    for (size_t i = 0; i < event->count; i++) {
        const struct log_field *field = &event->fields[i];
        /* Keep the service name whole if possible, because queries filter by it. */
        char name[NAME_WHOLE_MAX];
        const bool whole = most >= TEXT_LAST && strcmp(field->key, "service") == 0;
        const bool is_long_id =
            field->value.len > TEXT_FIRST && strcmp(field->key, "instance") == 0;
        const struct bytes value =
            whole || is_long_id ? shorten_name_with_hash(field->value, name) : field->value;
        json_out_field_bytes(&out, field->key, whole ? value : truncate_text(value, most));
    }
    json_out_object_end(&out);
    return out.err == ERR_OK;
}

static void store_entry(struct changes_store *store, struct changes_history_slot *entry,
                        const struct changes_event_to_record *event)
{
    struct buf text;
    buf_init(&text, CHANGES_ENTRY_BYTES - 1);
    size_t most = TEXT_FIRST;
    while (!format_entry(&text, store->next, event, most)) {
        CHECK(most > 0); /* every event fits once its values are empty */
        most /= 2;
    }
    store->unsaved += entry->unsaved ? 0 : 1;
    entry->unsaved = true;
    mutex_lock(&store->lock);
    store_change_in_slot(store, entry, store->next, buf_bytes(&text));
    mutex_unlock(&store->lock);
    buf_done(&text);
    save_unsaved_entries(store);
}

void changes_store_add(struct changes_store *store, const struct changes_event_to_record *event)
{
    struct changes_history_slot *entry = &store->at[find_free_or_evictable_slot(
        store, store->at, CHANGES_ENTRIES, CHANGES_ENTRIES / 2)];
    note_eviction_time(store, entry);
    entry->serial = store->next_serial++;
    store_entry(store, entry, event);
}

void changes_store_put_key_write(struct changes_store *store, size_t slot,
                                 const struct changes_event_to_record *event)
{
    store_entry(store, &store->at[CHANGES_ENTRIES + slot], event);
}

struct matching_history_entry {
    uint64_t number;
    const char *text;
};

static int compare_entry_numbers(const void *a, const void *b)
{
    uint64_t one = ((const struct matching_history_entry *)a)->number;
    uint64_t other = ((const struct matching_history_entry *)b)->number;
    return (one > other) - (one < other);
}

/* Appends the entries that match `filter` to `to`, oldest first. `service` is the wanted name as
 * changes_entry_field returns it. */
static enum err append_matching_entries(const struct changes_store *store,
                                        const struct changes_filter *filter, struct bytes service,
                                        struct buf *to)
{
    char since[TIME_LEN + 1];
    text_utc(filter->since_ms, since);
    struct matching_history_entry *found = mem_alloc_array(CHANGES_SLOTS, sizeof(*found));
    size_t count = 0;
    enum err err = ERR_OK;
    for (size_t i = 0; i < CHANGES_SLOTS; i++) {
        const char *text = store->at[i].text;
        if (text != NULL && memcmp(text + TIME_AT, since, TIME_LEN) >= 0 &&
            (service.len == 0 || bytes_eq_nocase(changes_entry_field(text, "service"), service)) &&
            changes_filter_matches(filter, text)) {
            found[count++] = (struct matching_history_entry){store->at[i].number, text};
        }
    }
    qsort(found, count, sizeof(*found), compare_entry_numbers);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = buf_printf(to, "%s%s", i > 0 ? ",\n" : "", found[i].text);
    }
    mem_free(found);
    return err;
}

enum err changes_store_read(struct changes_store *store, const struct changes_filter *filter,
                            struct buf *to, bool *ret_has_evicted)
{
    char since[TIME_LEN + 1];
    text_utc(filter->since_ms, since);
    struct buf quoted;
    struct json_out out;
    buf_init(&quoted, (size_t)2 * CHANGES_ENTRY_BYTES);
    json_out_init(&out, &quoted, false);
    char name[NAME_WHOLE_MAX];
    json_out_bytes(&out, shorten_name_with_hash(filter->service, name));
    mutex_lock(&store->lock);
    enum err err = out.err;
    if (err == ERR_OK) {
        err = append_matching_entries(store, filter, bytes_of(quoted.data + 1, quoted.len - 2), to);
    }
    *ret_has_evicted =
        memcmp(store->evicted[0], since, TIME_LEN) >= 0 ||
        (filter->service.len == 0 && memcmp(store->evicted[1], since, TIME_LEN) >= 0);
    mutex_unlock(&store->lock);
    buf_done(&quoted);
    return err;
}
