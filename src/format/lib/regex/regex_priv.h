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

#endif
