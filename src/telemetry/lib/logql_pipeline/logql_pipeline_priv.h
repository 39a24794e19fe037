/* Private declarations of the logql_pipeline module. Each stage is prepared once as a `struct
 * pipeline_step`, and then run for every line.
 *
 * Source: the Loki 3 manual, "Log queries". */
#ifndef LOGQL_PIPELINE_LOGQL_PIPELINE_PRIV_H
#define LOGQL_PIPELINE_LOGQL_PIPELINE_PRIV_H

#include "logql_pipeline/fields.h"
#include "logql_pipeline/logql_pipeline.h"
#include "regex/regex_go.h"

#define LABEL_LEVEL BYTES_LITERAL("detected_level")

enum {
    PLAN_REGEXES_MAX = 64,
    PLAN_HINTS_MAX = 16,  /* maximum search strings, and maximum labels, given as scan hints */
    PLAN_ASSIGNS_MAX = 64 /* maximum label assignments per stage */
};

/* Context for preparing the stages. After the first error nothing that was prepared is used. The
 * helper functions therefore return harmless values on error, and `err` only needs to be checked
 * once, at the end. */
struct pipeline_compile_context {
    struct arena arena;
    struct line_fields fields;
    struct regex_go *regexes[PLAN_REGEXES_MAX];
    size_t regex_count;
    struct bytes needles[PLAN_HINTS_MAX];
    size_t needle_count;
    struct label labels[PLAN_HINTS_MAX];
    size_t label_count;
    bool text_is_changed; /* a stage prepared so far modifies the line's text */
    bool labels_are_made;
    enum err err;
    struct err_note *note;
};

/* Allocates zeroed memory that lives as long as the pipeline. */
void *plan_alloc(struct pipeline_compile_context *plan, size_t size)
    __attribute__((returns_nonnull));
void plan_fail(struct pipeline_compile_context *plan, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
uint16_t plan_declare_field(struct pipeline_compile_context *plan, struct bytes name);
/* Compiles a regular expression owned by the plan. Returns NULL if this or an earlier preparation
 * step failed. */
struct regex_go *plan_compile_regex(struct pipeline_compile_context *plan, struct bytes pattern,
                                    enum regex_go_match_mode mode);
/* Records, as a scan hint, that every passing line contains `needle` at this point of the pipeline.
 * Ignored if an earlier stage modifies the text. */
void plan_add_substring_hint(struct pipeline_compile_context *plan, struct bytes needle);

struct pipeline_step {
    const struct logql_stage *stage;
    /* Runs the stage on the current line. Returns false if the line is filtered out. Errors are
     * stored in `fields`. */
    bool (*run)(const struct pipeline_step *step, struct line_fields *fields);
    void *data; /* prepared data specific to the stage */
    size_t count;
};

/* Each of these functions prepares `step` for running. `step->stage` must be of the kind that the
 * function is named after. */
void prepare_line_filter_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_label_filter_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_drop_or_keep_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_json_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_unpack_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_logfmt_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_pattern_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_regexp_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_line_format_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_label_format_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
void prepare_decolorize_step(struct pipeline_compile_context *plan, struct pipeline_step *step);
/* Returns the number of label assignments in the step's stage. Fails the plan if there are more
 * than PLAN_ASSIGNS_MAX. */
size_t step_count_assignments(struct pipeline_compile_context *plan,
                              const struct pipeline_step *step);
size_t count_label_matchers(const struct ql_matcher *matcher);

/* Returns the offset of the first occurrence of `part` in `text`, or SIZE_MAX if there is none. */
static inline size_t offset_in_text(struct bytes text, struct bytes part)
{
    if (part.len == 0 || text.len < part.len) {
        return part.len == 0 ? 0 : SIZE_MAX;
    }
    const uint8_t *found = memmem(text.data, text.len, part.data, part.len);
    return found == NULL ? SIZE_MAX : (size_t)(found - text.data);
}

/* ---- filters.c ------------------------------------------------------------------------------- */

/* A prepared string comparison with one of the operators =, !=, =~ and !~. */
struct string_matcher {
    struct bytes text;
    struct regex_go *regex;
    bool is_negated;
};

struct string_matcher string_matcher_compile(struct pipeline_compile_context *plan,
                                             enum ql_compare_op op, struct bytes text);
bool string_matcher_matches(const struct string_matcher *test, struct bytes value,
                            struct line_fields *fields);
/* Parses a label's value as a number of the given unit. On failure, returns false and sets the
 * line's __error__ to `error`, unless `error` is NULL. */
bool read_field_number(struct line_fields *fields, uint16_t field, enum ql_value_unit unit,
                       const char *error, double *ret_number);

/* ---- ip_filter.c ----------------------------------------------------------------------------- */

struct address_range;

/* Parses an IP address range: "10.0.0.1", "10.0.0.0/8", "10.0.0.1-10.0.0.9", or the IPv6
 * equivalents. */
const struct address_range *address_range_compile(struct pipeline_compile_context *plan,
                                                  struct bytes text);
/* True if `text` contains an IP address that is within the range. */
bool address_range_occurs_in(const struct address_range *range, struct bytes text);

/* ---- pattern_regexp_parsers.c ---------------------------------------------------------------- */

struct pattern_piece;

/* Compiles the pattern of a line filter, which must not have named captures. Returns NULL for an
 * empty pattern. If `is_needed`, the pattern's literal texts become scan hints. */
const struct pattern_piece *pattern_compile_filter(struct pipeline_compile_context *plan,
                                                   struct bytes text, bool is_needed);
bool pattern_matches(const struct pattern_piece *pattern, struct bytes text);

/* ---- logfmt.c -------------------------------------------------------------------------------- */

struct logfmt_scan {
    struct bytes text;
    size_t at;
    struct bytes key;
    struct bytes value; /* the value, without its quotes */
    bool has_escapes;
    /* syntax error in the last pair, which must then be skipped; NULL if there is none */
    const char *error;
    size_t error_at;
};

/* Advances to the next key=value pair. Returns false at the end of the text. */
bool logfmt_next(struct logfmt_scan *scan);

/* ---- level.c --------------------------------------------------------------------------------- */

/* Returns the value of detected_level for the current line. Call this before any stage has modified
 * the line. */
struct bytes level_detect(struct line_fields *fields, struct bytes metadata);
/* Normalizes a log level, for example "WARNING" to "warn". Returns an unknown level unchanged. */
struct bytes level_normalize(struct bytes level);

#endif
