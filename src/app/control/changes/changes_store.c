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

static uint16_t owner_of(const char *text, bool is_key)
{
    struct bytes name = changes_field(text, is_key ? "key" : "service");
    if (is_key) {
        name = changes_key_folder(name.len > 0 ? name : changes_field(text, "prefix"));
    }
    return (uint16_t)(hash_bytes((struct hash_seed){0, 0}, name) % CHANGES_OWNERS +
                      (is_key ? CHANGES_OWNERS : 0));
}

static void fill_place(struct changes_lines *lines, struct changes_line *line, uint64_t number,
                       struct bytes text)
{
    if (line->text != NULL) {
        lines->owned[line->owner]--;
        mem_free(line->text);
    }
    line->text = mem_dup_bytes(text);
    line->number = number;
    line->owner = owner_of(line->text, line >= &lines->at[CHANGES_LINES]);
    lines->owned[line->owner]++;
    lines->next = number >= lines->next ? number + 1 : lines->next;
}

/* Returns a free one of `count` slots, or else the slot of the entry to evict (see invariant 1 in
 * changes.h). The newest `spared` entries are not evicted. */
static size_t choose_place(const struct changes_lines *lines, const struct changes_line *slots,
                           size_t count, uint64_t spared)
{
    size_t best = 0;
    uint16_t most = 0;
    for (size_t i = 0; i < count; i++) {
        const struct changes_line *line = &slots[i];
        uint16_t owned = lines->owned[line->owner];
        if (line->text == NULL) {
            return i;
        }
        if (lines->next_serial - line->serial >= spared &&
            (owned > most || (owned == most && line->number < slots[best].number))) {
            best = i;
            most = owned;
        }
    }
    return best;
}

static void note_evicted(struct changes_lines *lines, const struct changes_line *line)
{
    char *newest = lines->evicted[line >= &lines->at[CHANGES_LINES]];
    if (line->text != NULL && memcmp(line->text + TIME_AT, newest, TIME_LEN) > 0) {
        mutex_lock(&lines->lock);
        memcpy(newest, line->text + TIME_AT, TIME_LEN);
        mutex_unlock(&lines->lock);
    }
}

/* The file does not say what an earlier process evicted. If all `count` slots are in use, assumes
 * that any entry but the newest `spared` may have been. */
static void assume_evicted(struct changes_lines *lines, const struct changes_line *slots,
                           size_t count, uint64_t spared)
{
    for (size_t i = 0; slots[count - 1].text != NULL && i < count; i++) {
        if (lines->next_serial - slots[i].serial >= spared) {
            note_evicted(lines, &slots[i]);
        }
    }
}

size_t changes_lines_key_slot(struct changes_lines *lines)
{
    const size_t slot = choose_place(lines, &lines->at[CHANGES_LINES], CHANGES_KEY_LINES, 0);
    note_evicted(lines, &lines->at[CHANGES_LINES + slot]);
    return slot;
}

/* ---- the file -------------------------------------------------------------------------------- */

/* Returns the sequence number in the text of a history entry, or 0 if the text is not a valid
 * entry. */
static uint64_t number_of(struct bytes text)
{
    uint64_t value = 0;
    struct bytes number = bytes_from(text, NUMBER_AT);
    number.len = bytes_find(number, ',');
    bool is_line = bytes_has_prefix(text, BYTES_LITERAL("{\"time\":\"")) &&
                   text_parse_u64(number, &value) == ERR_OK;
    return is_line ? value : 0;
}

static void read_place(struct changes_lines *lines, size_t at,
                       const uint8_t place[CHANGES_LINE_BYTES])
{
    struct bytes text = bytes_of(place, CHANGES_LINE_BYTES - 1);
    uint64_t number = number_of(text);
    if (number == 0 || place[text.len] != '\n' || bytes_find(text, '\0') < text.len) {
        return; /* the slot is unused or was only partly written */
    }
    while (text.data[text.len - 1] == ' ') {
        text.len--;
    }
    fill_place(lines, &lines->at[at], number, text);
    lines->at[at].serial = number;
}

static void read_file(struct changes_lines *lines)
{
    ssize_t got = 0;
    for (size_t first = 0; first < CHANGES_SLOTS; first += CHANGES_PIECE) {
        got = pread(lines->fd, lines->piece, sizeof(lines->piece),
                    (off_t)(first * CHANGES_LINE_BYTES));
        for (size_t i = 0; got > 0 && i < (size_t)got / CHANGES_LINE_BYTES; i++) {
            read_place(lines, first + i, lines->piece[i]);
        }
    }
}

void changes_lines_open(struct changes_lines *lines, struct loop *loop, const char *path)
{
    CHECK(pthread_mutex_init(&lines->lock, NULL) == 0);
    lines->loop = loop;
    lines->next = 1;
    lines->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (lines->fd >= 0) {
        read_file(lines);
    }
    lines->next_serial = lines->next;
    assume_evicted(lines, lines->at, CHANGES_LINES, CHANGES_LINES / 2);
    assume_evicted(lines, &lines->at[CHANGES_LINES], CHANGES_KEY_LINES, 0);
}

static void finish(struct changes_lines *lines)
{
    if (lines->fd >= 0) {
        (void)close(lines->fd);
    }
    for (size_t i = 0; i < CHANGES_SLOTS; i++) {
        mem_free(lines->at[i].text);
    }
    (void)pthread_mutex_destroy(&lines->lock);
    lines->closed(lines->self);
}

static void save(struct changes_lines *lines);

static void on_saved(struct file_op *op, enum err err, size_t bytes)
{
    struct changes_lines *lines = CONTAINER_OF(op, struct changes_lines, op);
    (void)err; /* a full disk is reported by other events */
    (void)bytes;
    lines->saving = false;
    save(lines);
    if (!lines->saving && lines->closed != NULL) {
        finish(lines);
    }
}

static void write_place(uint8_t place[CHANGES_LINE_BYTES], const char *line)
{
    memset(place, ' ', CHANGES_LINE_BYTES - 1);
    memcpy(place, line, strlen(line));
    place[CHANGES_LINE_BYTES - 1] = '\n';
}

/* Starts writing the next run of adjacent unsaved entries to the file. */
static void save(struct changes_lines *lines)
{
    if (lines->fd < 0 || lines->saving || lines->unsaved == 0) {
        return;
    }
    size_t first = 0;
    size_t count = 0;
    while (!lines->at[first].unsaved) {
        first++;
    }
    while (count < CHANGES_PIECE && first + count < CHANGES_SLOTS &&
           lines->at[first + count].unsaved) {
        write_place(lines->piece[count], lines->at[first + count].text);
        lines->at[first + count].unsaved = false;
        lines->unsaved--;
        count++;
    }
    lines->saving = true;
    lines->iov = (struct iovec){lines->piece, count * CHANGES_LINE_BYTES};
    lines->op = (struct file_op){.kind = FILE_WRITE,
                                 .fd = lines->fd,
                                 .offset = first * CHANGES_LINE_BYTES,
                                 .iov = &lines->iov,
                                 .iov_count = 1,
                                 .on_done = on_saved};
    file_start(lines->loop, &lines->op);
}

void changes_lines_close(struct changes_lines *lines, void (*closed)(void *self), void *self)
{
    lines->closed = closed;
    lines->self = self;
    if (!lines->saving) {
        finish(lines);
    }
}

/* ---- adding and reading entries -------------------------------------------------------------- */

static struct bytes cut(struct bytes text, size_t most)
{
    text.len = text.len < most ? text.len : most;
    return text;
}

/* Returns a service name as entries have it. A long name does not fit in a slot, and becomes its
 * beginning, "..." and a hash that ignores case, so that each service keeps its own history. */
static struct bytes abbreviate(struct bytes name, char dest[NAME_WHOLE_MAX])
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
static bool write_line(struct buf *to, uint64_t number, const struct changes_event *event,
                       size_t most)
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
        json_out_field_bytes(&out, field->key,
                             whole ? abbreviate(field->value, name) : cut(field->value, most));
    }
    json_out_object_end(&out);
    return out.err == ERR_OK;
}

static void put_line(struct changes_lines *lines, struct changes_line *line,
                     const struct changes_event *event)
{
    struct buf text;
    buf_init(&text, CHANGES_LINE_BYTES - 1);
    size_t most = TEXT_FIRST;
    while (!write_line(&text, lines->next, event, most)) {
        CHECK(most > 0); /* every event fits once its values are empty */
        most /= 2;
    }
    lines->unsaved += line->unsaved ? 0 : 1;
    line->unsaved = true;
    mutex_lock(&lines->lock);
    fill_place(lines, line, lines->next, buf_bytes(&text));
    mutex_unlock(&lines->lock);
    buf_done(&text);
    save(lines);
}

void changes_lines_add(struct changes_lines *lines, const struct changes_event *event)
{
    struct changes_line *line =
        &lines->at[choose_place(lines, lines->at, CHANGES_LINES, CHANGES_LINES / 2)];
    note_evicted(lines, line);
    line->serial = lines->next_serial++;
    put_line(lines, line, event);
}

void changes_lines_put_key(struct changes_lines *lines, size_t slot,
                           const struct changes_event *event)
{
    put_line(lines, &lines->at[CHANGES_LINES + slot], event);
}

struct found_line {
    uint64_t number;
    const char *text;
};

static int compare_found(const void *a, const void *b)
{
    uint64_t one = ((const struct found_line *)a)->number;
    uint64_t other = ((const struct found_line *)b)->number;
    return (one > other) - (one < other);
}

/* Appends the entries that match `filter` to `to`, oldest first. `service` is the wanted name as
 * changes_field returns it. */
static enum err append_lines(const struct changes_lines *lines, const struct changes_wanted *wanted,
                             struct bytes service, struct buf *to)
{
    char since[TIME_LEN + 1];
    text_utc(wanted->since_ms, since);
    struct found_line *found = mem_alloc_array(CHANGES_SLOTS, sizeof(*found));
    size_t count = 0;
    enum err err = ERR_OK;
    for (size_t i = 0; i < CHANGES_SLOTS; i++) {
        const char *text = lines->at[i].text;
        if (text != NULL && memcmp(text + TIME_AT, since, TIME_LEN) >= 0 &&
            (service.len == 0 || bytes_eq_nocase(changes_field(text, "service"), service)) &&
            changes_is_wanted(wanted, text)) {
            found[count++] = (struct found_line){lines->at[i].number, text};
        }
    }
    qsort(found, count, sizeof(*found), compare_found);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = buf_printf(to, "%s%s", i > 0 ? ",\n" : "", found[i].text);
    }
    mem_free(found);
    return err;
}

enum err changes_lines_read(struct changes_lines *lines, const struct changes_wanted *wanted,
                            struct buf *to, bool *ret_has_evicted)
{
    char since[TIME_LEN + 1];
    text_utc(wanted->since_ms, since);
    struct buf quoted;
    struct json_out out;
    buf_init(&quoted, (size_t)2 * CHANGES_LINE_BYTES);
    json_out_init(&out, &quoted, false);
    char name[NAME_WHOLE_MAX];
    json_out_bytes(&out, abbreviate(wanted->service, name));
    mutex_lock(&lines->lock);
    enum err err = out.err;
    if (err == ERR_OK) {
        err = append_lines(lines, wanted, bytes_of(quoted.data + 1, quoted.len - 2), to);
    }
    *ret_has_evicted =
        memcmp(lines->evicted[0], since, TIME_LEN) >= 0 ||
        (wanted->service.len == 0 && memcmp(lines->evicted[1], since, TIME_LEN) >= 0);
    mutex_unlock(&lines->lock);
    buf_done(&quoted);
    return err;
}
