/* Rewrites the selectors in the text of a query. The parser finds them, so none is missed. */
#ifndef LOGQL_PROMQL_PARSER_QL_REWRITE_H
#define LOGQL_PROMQL_PARSER_QL_REWRITE_H

#include "logql_promql_parser/ql_parser.h"

struct ql_rewrite {
    struct bytes matcher; /* becomes the first matcher between the braces of each selector */
    bool is_selector;     /* the text is parsed as by ql_parse_selector */
    /* Returns another value for a matcher with = or !=, or an empty text. Neither the value nor
     * the matcher's name is escaped. */
    struct bytes (*replace_value)(const void *context, const struct ql_matcher *matcher);
    const void *context;
};

/* Appends the rewritten text. Returns the errors of ql_parse. */
ERR_CHECKED enum err ql_rewrite_selectors(const struct ql_rewrite *rewrite, struct bytes text,
                                          enum ql_dialect dialect, struct buf *to,
                                          struct err_note *note);

#endif
