/* Searches and merges the mappings of a document tree, and converts files to UTF-8. */
#include "doc/doc.h"

#include "doc/doc_priv.h"
#include "text/text.h"

#include <stdlib.h>

enum err doc_refuse(const struct doc *at, struct err_note *note)
{
    return err_note_wrap(note, ERR_BAD_INPUT, "line %u, column %u", at->line, at->column);
}

const struct doc *doc_find(const struct doc *map, const char *name)
{
    for (const struct doc *at = map->kind == DOC_MAP ? map->first : NULL; at != NULL;
         at = at->next) {
        if (text_same_name(at->name->text, bytes_of_str(name))) {
            return at;
        }
    }
    return NULL;
}

struct sorted_key {
    const struct doc *value;
    size_t position;
    bool ignore_case;
};

static int lower(uint8_t c)
{
    return c >= 'A' && c <= 'Z' ? c | 0x20 : c;
}

static int compare_names(const struct sorted_key *a, const struct sorted_key *b)
{
    const struct bytes x = a->value->name->text;
    const struct bytes y = b->value->name->text;
    int order = (x.len > y.len) - (x.len < y.len);
    for (size_t i = 0; i < x.len && order == 0; i++) {
        order = a->ignore_case ? lower(x.data[i]) - lower(y.data[i]) : x.data[i] - y.data[i];
    }
    return order;
}

static int compare_keys(const void *left, const void *right)
{
    const struct sorted_key *a = left;
    const struct sorted_key *b = right;
    const int order = compare_names(a, b);
    return order != 0 ? order : (a->position > b->position) - (a->position < b->position);
}

/* Returns the keys of a mapping sorted by name and then by position. The caller frees them. */
static struct sorted_key *sort_keys(const struct doc *map, bool ignore_case, size_t *ret_count)
{
    size_t count = 0;
    for (const struct doc *at = map->first; at != NULL; at = at->next) {
        count++;
    }
    struct sorted_key *keys = mem_alloc_array(count, sizeof(*keys));
    size_t position = 0;
    for (const struct doc *at = map->first; at != NULL; at = at->next, position++) {
        keys[position] = (struct sorted_key){at, position, ignore_case};
    }
    qsort(keys, count, sizeof(*keys), compare_keys);
    *ret_count = count;
    return keys;
}

const struct doc *doc_find_repeated(const struct doc *map, bool ignore_case)
{
    if (map->kind != DOC_MAP) {
        return NULL;
    }
    size_t count = 0;
    struct sorted_key *keys = sort_keys(map, ignore_case, &count);
    struct sorted_key first = {.position = SIZE_MAX};
    for (size_t i = 1; i < count; i++) {
        if (keys[i].position < first.position && compare_names(&keys[i - 1], &keys[i]) == 0) {
            first = keys[i];
        }
    }
    mem_free(keys);
    return first.value;
}

#define OVERRIDDEN UINT32_MAX

/* Moves the entries of all `sources` to the end of `map`. Returns the rank of each entry: 0 for the
 * entries of `map`, 1 for those of the first source, and so on. The caller frees the result. */
static uint32_t *concatenate(struct doc *map, struct doc *sources)
{
    size_t count = map->count;
    for (const struct doc *source = sources; source != NULL; source = source->next) {
        count += source->count;
    }
    uint32_t *ranks = mem_alloc_array(count, sizeof(*ranks));
    struct doc **end = &map->first;
    size_t position = 0;
    for (uint32_t rank = 0;; rank++, sources = sources->next) {
        for (; *end != NULL; end = &(*end)->next) {
            ranks[position++] = rank;
        }
        if (sources == NULL) {
            return ranks;
        }
        *end = sources->first;
    }
}

void doc_merge(struct doc *map, struct doc *sources)
{
    size_t count = 0;
    uint32_t *ranks = concatenate(map, sources);
    struct sorted_key *keys = sort_keys(map, false, &count);
    /* A key that is repeated within one mapping stays repeated, so that the reader reports it. */
    for (size_t i = 1, winner = 0; i < count; i++) {
        if (compare_names(&keys[winner], &keys[i]) != 0) {
            winner = i;
        } else if (ranks[keys[i].position] != ranks[keys[winner].position]) {
            ranks[keys[i].position] = OVERRIDDEN;
        }
    }
    struct doc **end = &map->first;
    map->count = 0;
    for (size_t i = 0; i < count && *end != NULL; i++) {
        if (ranks[i] == OVERRIDDEN) {
            *end = (*end)->next;
        } else {
            end = &(*end)->next;
            map->count++;
        }
    }
    mem_free(keys);
    mem_free(ranks);
}

enum err doc_refuse_size(const struct arena *arena, struct err_note *note)
{
    return err_note_set(note, ERR_TOO_LARGE,
                        "the document is too large: the limit is %zu KiB of memory when parsed",
                        arena->max / 1024);
}

enum err doc_utf8(struct bytes file, struct buf *scratch, struct bytes *ret_text,
                  struct err_note *note)
{
    struct text_place place = {0, 0};
    enum err err = text_to_utf8(file, scratch, ret_text, &place);
    if (err != ERR_BAD_INPUT) {
        return err == ERR_OK ? ERR_OK
                             : err_note_set(note, ERR_TOO_LARGE, "the document is too large");
    }
    const struct doc at = {.line = place.line, .column = place.column};
    (void)err_note_set(note, err, "invalid UTF-8 character: save the file as UTF-8");
    return doc_refuse(&at, note);
}
