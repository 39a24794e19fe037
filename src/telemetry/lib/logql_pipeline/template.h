/* Implements the templates of line_format and label_format: the commonly used subset of Go's
 * text/template.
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

struct template *template_of(struct plan *plan, struct bytes text);
/* Runs the template on the current line. `*ret_text` is valid until the next line. Returns false if
 * a template function failed, which also sets the line's __error__. */
bool template_run(const struct template *template, struct fields *fields, struct bytes *ret_text);

/* ---- support for template functions ---------------------------------------------------------- */

enum datum_kind {
    DATUM_TEXT,
    DATUM_WHOLE,
    DATUM_FLAG,
    DATUM_TIME, /* Unix time in ns */
    DATUM_REAL,
    DATUM_JSON /* the source text of a valid JSON object or array */
};

struct datum {
    enum datum_kind kind;
    struct bytes text;
    int64_t whole; /* the value of an integer, boolean or time */
    double real;
};

/* A string builder whose memory lives until the next log line. */
struct growing {
    struct fields *fields;
    uint8_t *data;
    size_t len;
    size_t room;
};

struct template_call {
    struct fields *fields;
    const struct datum *operands;
    size_t count;
    int variant;
    struct regex_go *regex; /* the first operand, compiled as a regular expression */
    const char *wrong;      /* error message, set by a function that fails */
};

struct template_function {
    const char *name;
    struct datum (*call)(struct template_call *call);
    uint8_t least; /* minimum number of operands; the next field is the maximum */
    uint8_t most;
    int variant; /* distinguishes functions that share the same `call` */
    bool takes_regex;
};

/* Returns the template function with this name, or NULL if there is none. */
const struct template_function *template_function_named(struct bytes name);

static inline struct datum datum_of_text(struct bytes text)
{
    return (struct datum){.kind = DATUM_TEXT, .text = text};
}

bool datum_is_true(const struct datum *datum);
/* Converts a value to text, formatted as Go prints it. */
struct bytes datum_text(const struct datum *datum, struct fields *fields);
/* These two convert a value to an integer or a double. They return 0 if the value is not a
 * number. */
int64_t datum_whole(const struct datum *datum);
double datum_real(const struct datum *datum);

void growing_add(struct growing *to, struct bytes text);
void growing_repeat(struct growing *to, struct bytes text, int64_t times);

static inline struct bytes growing_text(const struct growing *from)
{
    return bytes_of(from->data, from->len);
}

/* Returns the byte length of the first `count` UTF-8 characters. An invalid byte counts as one
 * character. */
size_t letters_len(struct bytes text, int64_t count);
int64_t letters_count(struct bytes text);
struct datum template_printf(struct template_call *call);
struct datum template_humanize(struct template_call *call);
/* These two format and parse a time with a Go layout. A layout is Go's reference time written in
 * the desired format, such as "2006-01-02 15:04:05". */
struct bytes time_by_layout(int64_t time, struct bytes layout, struct fields *fields);
/* `zone` has the rules (timezone/timezone.h) that apply if the text has no UTC offset. */
bool time_from_layout(struct bytes text, struct bytes layout, struct bytes zone, int64_t *ret_time);
/* Looks up a time zone's rules, which are valid until the next call. Returns an error message, or
 * NULL on success. */
const char *time_zone_named(struct bytes name, struct fields *fields, struct bytes *ret_rules);

/* Iterates over the members of a JSON object or the items of an array. */
struct json_members {
    struct json_scan scan;
    bool is_array;
    int64_t count;
};

/* A value that is not of the kind DATUM_JSON has no members. */
struct json_members json_members_of(const struct datum *datum, struct fields *fields);
/* Returns false at the end. The key of an array item is its index. */
bool json_members_next(struct json_members *members, struct datum *ret_key,
                       struct datum *ret_value);
/* Returns the member with this key or index, or an empty string if there is none. */
struct datum json_member(const struct datum *datum, const struct datum *key, struct fields *fields);
struct datum template_from_json(struct template_call *call);
struct datum template_index(struct template_call *call);

#endif
