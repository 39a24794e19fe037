/* Declares the translation of regular expressions from Go's syntax to PCRE2's. Private to the regex
 * module. */
#ifndef REGEX_REGEX_PRIV_H
#define REGEX_REGEX_PRIV_H

#include "regex/regex_go.h"

/* Literal substrings that every match of an expression contains. */
struct regex_required_literals {
    struct buf text;
    struct bytes list[REGEX_GO_LITERALS_MAX]; /* slices of `text`, longest first */
    size_t count;
};

/* Translates a Go pattern and appends the equivalent PCRE2 pattern, with a callout at every point
 * that a search can backtrack to. With `for_automaton`, repetitions are written so that they keep
 * no unbounded counter, because each counter value would be a separate state.
 *
 * `literals` may be NULL. Otherwise it must be zeroed, and the caller frees its `text` buffer.
 * Returns ERR_BAD_INPUT with a note if the pattern is invalid. */
ERR_CHECKED enum err regex_translate(struct bytes pattern, bool for_automaton, struct buf *to,
                                     struct regex_required_literals *literals,
                                     struct err_note *note);

/* A pattern, divided around a list of alternatives. A text matches the pattern if and only if it
 * matches with some part of the list in place of the whole list. */
struct regex_alternation {
    struct bytes before;
    struct bytes list; /* a|b|c */
    struct bytes after;
};

/* Returns false if the pattern cannot be divided in that way. */
bool regex_find_alternation(struct bytes pattern, struct regex_alternation *ret_alternation);
/* Returns the length of the alternatives at the start of `list` that fit into `len_max` bytes, or
 * of the first alternative if it is longer. */
size_t regex_alternatives_len(struct bytes list, size_t len_max);

/* The only texts that an expression matches as a whole. */
struct regex_literal_set {
    struct bytes *values; /* sorted and distinct; the owner frees the array with mem_free */
    size_t count;
};

/* Returns false if the pattern is not a plain list of literals. */
bool regex_literal_set_init(const struct regex_alternation *alternation,
                            struct regex_literal_set *ret_set);
bool regex_literal_set_contains(const struct regex_literal_set *set, struct bytes text);

#endif
