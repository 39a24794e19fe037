/* For tests of core/filter: a type of rows that has every kind, and regular expressions. */
#ifndef FILTER_ROWS_H
#define FILTER_ROWS_H

#include "filter/filter.h"
#include "regex/regex.h"

/* clang-format off */
static const struct filter_type text_type = {FILTER_TEXT, NULL, NULL};
static const struct filter_type number_type = {FILTER_NUMBER, NULL, NULL};
static const struct filter_type flag_type = {FILTER_FLAG, NULL, NULL};
static const struct filter_type texts_type = {FILTER_LIST, NULL, &text_type};
static const struct filter_type pairs_type = {FILTER_MAP, NULL, &text_type};
static const struct filter_schema_field part_fields[] = {
    {"Name", &text_type}, {"Size", &number_type}, {NULL, NULL}};
static const struct filter_type part_type = {FILTER_RECORD, part_fields, NULL};
static const struct filter_type parts_type = {FILTER_LIST, NULL, &part_type};
static const struct filter_type named_type = {FILTER_MAP, NULL, &part_type};
static const struct filter_schema_field row_fields[] = {
    {"Name", &text_type}, {"Kind", &text_type}, {"Port", &number_type}, {"On", &flag_type},
    {"Tags", &texts_type}, {"Meta", &pairs_type}, {"Parts", &parts_type}, {"Named", &named_type},
    {"Main", &part_type}, {NULL, NULL}};
static const struct filter_type row_type = {FILTER_RECORD, row_fields, NULL};
/* clang-format on */

static const char FILTER_ROW[] =
    "{\"Name\":\"web \\\"}\\n\\u0001\xc3\xa9\",\"Port\":80,\"On\":true,\"Tags\":[\"a\",\"b,]\"],"
    "\"Meta\":{\"k\":\"v\",\"a-\\\\b\":\"x.y\",\"none\":\"\"},\"Parts\":[{\"Name\":\"p\",\"Size\":"
    "1},"
    "{\"Name\":\"q\",\"Size\":-2}],\"Named\":{\"n\":{\"Size\":3}},\"Main\":null}";

static inline enum err compile_filter(struct bytes text, struct arena *arena,
                                      struct filter **ret_filter, struct err_note *note)
{
    static const struct filter_regex_ops patterns = {regex_compile, regex_search};
    const struct filter_cfg cfg = {.row = &row_type, .patterns = &patterns, .arena = arena};
    return filter_compile(text, &cfg, ret_filter, note);
}

#endif
