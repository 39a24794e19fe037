/* Matches regular expressions in Go's syntax, optimized for searching many long texts.
 *
 * The expressions of regex.h live in the arena of one request. These live as long as a query, and
 * are compiled to machine code. Only one thread at a time may use an expression.
 *
 * Invariants:
 *   1. Features that Go lacks are rejected: backreferences, lookaround and possessive quantifiers.
 *   2. The cost of a search is bounded by a constant per byte of text, one or two microseconds. The
 *      search backtracks while that is cheap; after that, an automaton (PCRE2's DFA matcher)
 *      decides whether there is a match.
 *   3. An invalid UTF-8 byte matches as U+FFFD, and appears as U+FFFD in captured groups.
 *
 * Source: the "Syntax" page of RE2. */
#ifndef REGEX_REGEX_GO_H
#define REGEX_REGEX_GO_H

#include "bytes/bytes.h"

enum {
    /* Limit (bytes): A regular expression in LogQL or PromQL. An expression that captures nothing
     * may also have one list of alternatives of any length, such as the values of a variable. */
    REGEX_GO_PATTERN_MAX = 16 * 1024,
    REGEX_GO_LITERALS_MAX = 4
};

enum regex_go_match_mode {
    REGEX_GO_PLAIN,
    REGEX_GO_ANYWHERE, /* match anywhere; a dot also matches a newline */
    REGEX_GO_WHOLE     /* match the whole text; a dot also matches a newline */
};

struct regex_go;

/* Compiles `pattern`. If it is invalid, returns ERR_BAD_INPUT with a note that explains the
 * error. */
ERR_CHECKED enum err regex_go_new(struct bytes pattern, enum regex_go_match_mode mode,
                                  struct regex_go **ret_regex, struct err_note *note);
/* Frees the expression. Accepts NULL. */
void regex_go_free(struct regex_go *regex);
/* Sets `*ret_literals` to literal substrings that every match contains, and returns their number.
 * They are borrowed from `regex`. */
size_t regex_go_required_literals(const struct regex_go *regex, const struct bytes **ret_literals);
/* If the mode is REGEX_GO_WHOLE and the pattern is a list of literals, sets `*ret_values` to the
 * texts that match, sorted and borrowed from `regex`, and returns their number. Otherwise returns
 * 0. */
size_t regex_go_exact_values(const struct regex_go *regex, const struct bytes **ret_values);
/* Returns the number of capture groups. Groups are numbered from 1. */
size_t regex_go_group_count(const struct regex_go *regex);
/* Returns the name of a capture group, borrowed from `regex`, or an empty slice if the group has no
 * name. */
struct bytes regex_go_group_name(const struct regex_go *regex, size_t group);

/* Sets `*ret_found` to whether the expression matches `text`. Returns ERR_TOO_LARGE with a note if
 * the search exceeds its cost limit. */
ERR_CHECKED enum err regex_go_matches(struct regex_go *regex, struct bytes text, bool *ret_found,
                                      struct err_note *note);
/* regex_go_find_first finds the first match in `text`, and regex_go_find_next finds each following
 * match. The text must stay valid meanwhile. Both return ERR_TOO_LARGE with a note if the search
 * exceeds its cost limit, or if only the fallback automaton finds a match, since it cannot capture
 * groups, or if the pattern is longer than REGEX_GO_PATTERN_MAX. */
ERR_CHECKED enum err regex_go_find_first(struct regex_go *regex, struct bytes text, bool *ret_found,
                                         struct err_note *note);
ERR_CHECKED enum err regex_go_find_next(struct regex_go *regex, bool *ret_found,
                                        struct err_note *note);
/* Returns the text that a group captured in the current match; group 0 is the whole match. Returns
 * an empty slice if there is no such group. The result, like that of
 * regex_go_next_replacement_piece, is valid until another text is searched. */
struct bytes regex_go_group(const struct regex_go *regex, size_t group);
/* Removes the next piece from the non-empty template `*replacement`, and returns its expansion for
 * the current match. $1, ${1}, $name and ${name} expand to capture groups, and $$ to a dollar
 * sign. */
struct bytes regex_go_next_replacement_piece(const struct regex_go *regex,
                                             struct bytes *replacement);
/* Returns the text that the last search skipped before its match, or all remaining text if it found
 * no match. */
struct bytes regex_go_text_before_match(const struct regex_go *regex);

#endif
