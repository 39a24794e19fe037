/* Implements the templates of line_format and label_format: the commonly used subset of
 * Go's text/template.
 *
 *   template = { text | "{{" action "}}" }          "{{- " and " -}}" trim adjacent white space
 *   action   = pipe | $name (":=" | "=") pipe | ("if" | "with") pipe | "else" ["if" pipe] | "end"
 *            | "range" [[$name ","] $name ":="] pipe
 *   pipe     = command { "|" command }              a value is the next command's last operand
 *   command  = operand | function { operand }
 *   operand  = .label | . | $name | string | number | true | false | "(" pipe ")" | function
 *            | operand .member
 *
 * Where Go rejects an operand of the wrong type, most functions here convert the operand.
 *
 * Only the results of fromJson have members and can be iterated over. */
#ifndef LOGQL_PIPELINE_TEMPLATE_H
#define LOGQL_PIPELINE_TEMPLATE_H

#include "logql_pipeline/logql_pipeline_priv.h"
#include "json/json_scan.h"

enum {
    TEMPLATE_OPERANDS_MAX = 24,
    TEMPLATE_TEXT_MAX = 1024 * 1024 /* maximum bytes of each string that a template produces */
};

struct template;

struct template *template_compile(struct pipeline_compile_context *plan, struct bytes text);
/* Runs the template on the current line. `*ret_text` is valid until the next line. Returns false if
 * a template function failed, which also sets the line's __error__. */
bool template_run(const struct template *template, struct line_fields *fields,
                  struct bytes *ret_text);

/* ---- support for template functions ---------------------------------------------------------- */

enum template_value_kind {
    DATUM_TEXT,
    DATUM_INTEGER,
    DATUM_BOOL,
    DATUM_TIME, /* Unix time in ns */
    DATUM_REAL,
    DATUM_JSON /* the source text of a valid JSON object or array */
};

struct template_value {
    enum template_value_kind kind;
    struct bytes text;
    int64_t integer; /* the value of an integer, boolean or time */
    double real;
};

/* A string builder whose memory lives until the next log line. */
struct text_builder {
    struct line_fields *fields;
    uint8_t *data;
    size_t len;
    size_t capacity;
};

struct template_call {
    struct line_fields *fields;
    const struct template_value *operands;
    size_t count;
    int variant;
    struct regex_go *regex; /* the first operand, compiled as a regular expression */
    const char *error;      /* error message, set by a function that fails */
};

struct template_function {
    const char *name;
    struct template_value (*call)(struct template_call *call);
    uint8_t min_operands; /* minimum number of operands; the next field is the maximum */
    uint8_t max_operands;
    int variant; /* distinguishes functions that share the same `call` */
    bool takes_regex;
};

/* Returns the template function with this name, or NULL if there is none. */
const struct template_function *template_function_named(struct bytes name);

static inline struct template_value datum_of_text(struct bytes text)
{
    return (struct template_value){.kind = DATUM_TEXT, .text = text};
}

bool datum_is_true(const struct template_value *datum);
/* Converts a value to text, formatted as Go prints it. */
struct bytes datum_to_text(const struct template_value *datum, struct line_fields *fields);
/* These two convert a value to an integer or a double. They return 0 if the value is not a
 * number. */
int64_t datum_to_integer(const struct template_value *datum);
double datum_to_double(const struct template_value *datum);

void text_builder_add(struct text_builder *to, struct bytes text);
void text_builder_repeat(struct text_builder *to, struct bytes text, int64_t times);

static inline struct bytes text_builder_bytes(const struct text_builder *from)
{
    return bytes_of(from->data, from->len);
}

/* Returns the byte length of the first `count` UTF-8 characters. An invalid byte counts as one
 * character. */
size_t utf8_prefix_bytes(struct bytes text, int64_t count);
int64_t utf8_char_count(struct bytes text);
struct template_value template_printf(struct template_call *call);
struct template_value template_humanize(struct template_call *call);
/* These two format and parse a time with a Go layout. A layout is Go's reference time written in
 * the desired format, such as "2006-01-02 15:04:05". */
struct bytes time_format_layout(int64_t time, struct bytes layout, struct line_fields *fields);
/* `zone` has the rules (timezone/timezone.h) that apply if the text has no UTC offset. */
bool time_parse_layout(struct bytes text, struct bytes layout, struct bytes zone,
                       int64_t *ret_time);
/* Looks up a time zone's rules, which are valid until the next call. Returns an error message, or
 * NULL on success. */
const char *time_zone_lookup(struct bytes name, struct line_fields *fields,
                             struct bytes *ret_rules);

/* Iterates over the members of a JSON object or the items of an array. */
struct json_member_iterator {
    struct json_scan scan;
    bool is_array;
    int64_t count;
};

/* A value that is not of the kind DATUM_JSON has no members. */
struct json_member_iterator json_members_of(const struct template_value *datum,
                                            struct line_fields *fields);
/* Returns false at the end. The key of an array item is its index. */
bool json_members_next(struct json_member_iterator *members, struct template_value *ret_key,
                       struct template_value *ret_value);
/* Returns the member with this key or index, or an empty string if there is none. */
struct template_value json_find_member(const struct template_value *datum,
                                       const struct template_value *key,
                                       struct line_fields *fields);
struct template_value template_from_json(struct template_call *call);
struct template_value template_index(struct template_call *call);

#endif
