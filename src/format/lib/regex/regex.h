/* Matches untrusted regular expressions, with a limit on the cost of each search.
 *
 * This module is the only user of PCRE2 (ADR 0033). The syntax is Perl's, of which Go's RE2 syntax
 * is nearly a subset. Text is UTF-8, and $ matches only at the very end, as in Go. All memory comes
 * from the caller's arena, so nothing needs to be freed. A compiled expression must be used by only
 * one thread. */
#ifndef REGEX_REGEX_H
#define REGEX_REGEX_H

#include "mem/mem.h"

enum {
    /* Limit (bytes): A regular expression in a Consul filter or a prepared query. */
    REGEX_PATTERN_MAX = 4096,
    REGEX_GROUPS_MAX = 16
};

struct regex;

/* Compiles `pattern` in the arena. Returns ERR_BAD_INPUT with a note that gives the error and its
 * position, or ERR_FULL if the arena's limit is reached. */
ERR_CHECKED enum err regex_compile(struct bytes pattern, struct arena *arena,
                                   struct regex **ret_regex, struct err_note *note);
/* Sets `*ret_found` to whether the expression matches anywhere in `text`. Subtracts the cost from
 * the budget `*steps`; a step is about a nanosecond. Returns ERR_TOO_LARGE if the budget runs out
 * or the search needs more than 512 KiB of the arena. */
ERR_CHECKED enum err regex_search(struct regex *regex, struct bytes text, uint64_t *steps,
                                  bool *ret_found);
/* Returns the part of `text` that a group captured in the last successful search, which must have
 * been on this text. Group 0 is the whole match. Returns an empty slice if there is no such
 * group. */
struct bytes regex_group(const struct regex *regex, struct bytes text, size_t group);

#endif
