/* Validates and matches NATS subjects, and provides a tree that finds the filters matching a
 * subject.
 *
 * A subject is a sequence of tokens separated by dots. In a filter, the token `*` matches one token
 * and a final `>` matches one or more. Inside a longer token, both are ordinary characters. */
#ifndef SUBJECT_SUBJECT_H
#define SUBJECT_SUBJECT_H

#include "bytes/bytes.h"
#include "list/list.h"
#include "map/map.h"

/* True if `text` is a valid filter: no token is empty or contains a space, tab, CR, LF or form
 * feed, and `>` appears only as the last token. */
bool subject_is_filter(struct bytes text);
/* True if `text` is a valid filter without wildcards. */
bool subject_is_literal(struct bytes text);

/* Inside the broker, the subjects and filters of the system account have this prefix. No valid
 * subject contains a tab, so clients cannot name them. In a subject tree, no wildcard matches the
 * prefix. */
#define SUBJECT_SYSTEM_PREFIX "\t."

/* Returns `text` without SUBJECT_SYSTEM_PREFIX, if it has that prefix. */
struct bytes subject_strip_system_prefix(struct bytes text);

/* Removes the first token from *rest and stores it in *ret_token. Returns false if *rest is
 * empty. */
bool subject_next_token(struct bytes *rest, struct bytes *ret_token);

/* True if `filter` matches `subject`. Wildcards in `subject` count as ordinary tokens. This
 * function and the next two accept arbitrary bytes. */
bool subject_matches(struct bytes filter, struct bytes subject);
/* True if at least one subject matches both filters. */
bool subject_overlaps(struct bytes a, struct bytes b);
/* True if every subject that matches the filter `part` also matches the filter `whole`. */
bool subject_is_subset(struct bytes part, struct bytes whole);

/* ---- the filter tree ------------------------------------------------------------------------- */

struct subject_tree;
struct subject_node;

/* Intrusive link: embed it in an object to register that object under a filter in a subject
 * tree. */
struct subject_entry {
    struct list link;
    struct subject_node *node;
};

/* The entries found by a search. The array is valid until the next call on the same tree. */
struct subject_match_list {
    struct subject_entry *const *entries;
    size_t count;
};

/* Creates an empty tree. `seed` must be random. The tree has no memory limit, so the caller must
 * limit what it adds. */
struct subject_tree *subject_tree_new(struct hash_seed seed);
/* Returns the bytes of memory that a filter uses in a tree if it shares no token with another
 * filter. */
size_t subject_tree_memory_cost(struct bytes filter);
/* Enables a 64 KiB cache of the match results of recent subjects. */
void subject_tree_enable_cache(struct subject_tree *tree);
/* Frees the tree, which must be empty. Accepts NULL. */
void subject_tree_free(struct subject_tree *tree);
/* Adds `entry` under `filter`, which must be valid and is copied. Any number of entries may have
 * the same filter. */
void subject_tree_add(struct subject_tree *tree, struct subject_entry *entry, struct bytes filter);
void subject_tree_remove(struct subject_tree *tree, struct subject_entry *entry);
/* Returns the entries whose filters match `subject`. The subject may be arbitrary bytes; a subject
 * with an empty token matches nothing. */
struct subject_match_list subject_tree_match(struct subject_tree *tree, struct bytes subject);
/* Returns the entries whose subjects match `filter`, in a tree that contains only literal subjects.
 * This is the reverse of subject_tree_match. */
struct subject_match_list subject_tree_select_by_filter(struct subject_tree *tree,
                                                        struct bytes filter);

#endif
