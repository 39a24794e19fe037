/* Edits a parsed document tree in place. New nodes take the line and column of the value that they
 * replace, so that later errors point to what the user wrote. */
#ifndef GATEWAY_FILE_DOC_EDIT_H
#define GATEWAY_FILE_DOC_EDIT_H

#include "doc/doc.h"

/* The state of a tree rewrite. `full` is set when an allocation in the arena `tree` fails. */
struct doc_editor {
    struct arena *tree;
    bool full;
    /* The first and the last item of the list that doc_edit_add_text last extended. */
    const struct doc *first;
    struct doc *last;
    struct err_note *note;
    enum err err; /* of the first value that was rejected */
};

typedef void doc_edit_fn(struct doc_editor *w, struct doc *value);

/* Allocates a text node with a copy of `text` and the line and column of `like`. Returns NULL if
 * the arena is full. */
struct doc *doc_edit_new_text(struct doc_editor *w, const struct doc *like, struct bytes text);
/* Replaces the text of `node` with a copy of `text`. */
void doc_edit_set_text(struct doc_editor *w, struct doc *node, struct bytes text);
/* Turns `node` into an empty list or mapping. */
void doc_edit_make_empty(struct doc *node, enum doc_node_kind kind);
/* Appends a text node to a list or mapping. `name` is its key in a mapping, and NULL in a list. */
void doc_edit_add_text(struct doc_editor *w, struct doc *list, const struct bytes *name,
                       struct bytes text);
/* Appends `name: text` to a mapping. */
void doc_edit_add_field(struct doc_editor *w, struct doc *map, const char *name, struct bytes text);
/* True if the node is a text that is not empty. */
bool doc_edit_is_nonempty_text(const struct doc *node);
/* Replaces `value` with the mapping {name: value}. */
void doc_edit_wrap_in_mapping(struct doc_editor *w, struct doc *value, const char *name);
/* Turns a comma-separated string such as "a, b" into a list. */
void doc_edit_split_at_commas(struct doc_editor *w, struct doc *value);
/* Turns a comma-separated string into a list, but only if every item contains one of the characters
 * in `letters`. Otherwise the comma may be part of a single value. */
void doc_edit_split_if_items_have_chars(struct doc_editor *w, struct doc *value,
                                        const char *letters);
/* Calls `write` for each string in a list, or for `value` itself if it is a single string. */
void doc_edit_each_text(struct doc_editor *w, struct doc *value, doc_edit_fn *write);
/* Returns the mutable value of the key `name` in a mapping, or NULL if the key is missing. */
struct doc *doc_edit_find(const struct doc *map, const char *name);

#endif
