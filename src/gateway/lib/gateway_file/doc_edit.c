/* Implements the edits of a document tree; see doc_edit.h. */
#include "gateway_file/doc_edit.h"

#include "text/text.h"

struct doc *doc_edit_new_text(struct doc_editor *w, const struct doc *like, struct bytes text)
{
    struct doc *node = arena_alloc(w->tree, sizeof(*node));
    uint8_t *copy = node != NULL ? arena_dup(w->tree, text) : NULL;
    if (copy == NULL) {
        w->full = true;
        return NULL;
    }
    *node = (struct doc){.kind = DOC_TEXT,
                         .line = like->line,
                         .column = like->column,
                         .text = bytes_of(copy, text.len)};
    return node;
}

void doc_edit_set_text(struct doc_editor *w, struct doc *node, struct bytes text)
{
    const struct doc *copy = doc_edit_new_text(w, node, text);
    if (copy != NULL) {
        node->text = copy->text;
    }
}

void doc_edit_make_empty(struct doc *node, enum doc_node_kind kind)
{
    node->kind = (uint8_t)kind;
    node->first = NULL;
    node->count = 0;
}

void doc_edit_add_text(struct doc_editor *w, struct doc *list, const struct bytes *name,
                       struct bytes text)
{
    struct doc **end = w->last != NULL && w->first == list->first ? &w->last->next : &list->first;
    while (*end != NULL) {
        end = &(*end)->next;
    }
    struct doc *node = doc_edit_new_text(w, list, text);
    struct doc *called = name != NULL && node != NULL ? doc_edit_new_text(w, list, *name) : NULL;
    if (node != NULL) {
        node->name = called;
        *end = node;
        list->count++;
        w->first = list->first;
        w->last = node;
    }
}

void doc_edit_add_field(struct doc_editor *w, struct doc *map, const char *name, struct bytes text)
{
    const struct bytes called = bytes_of_str(name);
    doc_edit_add_text(w, map, &called, text);
}

bool doc_edit_is_nonempty_text(const struct doc *node)
{
    return node->kind == DOC_TEXT && node->text.len > 0;
}

void doc_edit_wrap_in_mapping(struct doc_editor *w, struct doc *value, const char *name)
{
    struct doc *inner = doc_edit_new_text(w, value, (struct bytes){NULL, 0});
    struct doc *called = inner != NULL ? doc_edit_new_text(w, value, bytes_of_str(name)) : NULL;
    if (called != NULL) {
        *inner = *value;
        inner->name = called;
        inner->next = NULL;
        doc_edit_make_empty(value, DOC_MAP);
        value->first = inner;
        value->count = 1;
    }
}

void doc_edit_split_at_commas(struct doc_editor *w, struct doc *value)
{
    struct bytes item;
    struct bytes rest = value->text;
    if (doc_edit_is_nonempty_text(value) && bytes_find(rest, ',') < rest.len) {
        doc_edit_make_empty(value, DOC_LIST);
        while (text_next_item(&rest, &item)) {
            doc_edit_add_text(w, value, NULL, item);
        }
    }
}

void doc_edit_split_if_items_have_chars(struct doc_editor *w, struct doc *value,
                                        const char *letters)
{
    struct bytes item;
    struct bytes rest = value->text;
    bool all = doc_edit_is_nonempty_text(value);
    while (all && text_next_item(&rest, &item)) {
        all = bytes_find(item, (uint8_t)letters[0]) < item.len ||
              bytes_find(item, (uint8_t)letters[1]) < item.len;
    }
    if (all) {
        doc_edit_split_at_commas(w, value);
    }
}

void doc_edit_each_text(struct doc_editor *w, struct doc *value, doc_edit_fn *write)
{
    if (doc_edit_is_nonempty_text(value)) {
        write(w, value);
    }
    for (struct doc *at = value->kind == DOC_LIST ? value->first : NULL; at != NULL;
         at = at->next) {
        if (doc_edit_is_nonempty_text(at)) {
            write(w, at);
        }
    }
}

struct doc *doc_edit_find(const struct doc *map, const char *name)
{
    struct doc *at = map->kind == DOC_MAP ? map->first : NULL;
    while (at != NULL && !text_same_name(at->name->text, bytes_of_str(name))) {
        at = at->next;
    }
    return at;
}
