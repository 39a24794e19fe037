/* Holds the labels of the log line that a pipeline is processing, and all other state that the
 * stages modify.
 *
 * A field is the slot for one label. Each name that the query mentions has a permanent ("named")
 * field, so stages need no lookups. Other names get a field only when all labels are requested, and
 * only for one line.
 *
 * Invariants:
 *   1. On a name conflict, stream labels win over metadata, and metadata wins over parsed labels.
 *      The losing label is renamed to NAME_extracted. If a name is parsed several times, the first
 *      value is used.
 *   2. The content of a line cannot set an error, because __error__ is treated as a label of every
 *      stream.
 *   3. If NAME_extracted has a permanent field, so does NAME, because NAME decides which of the two
 *      is set. */
#ifndef LOGQL_PIPELINE_FIELDS_H
#define LOGQL_PIPELINE_FIELDS_H

#include "lines/batch.h"
#include "mem/mem.h"
#include "progress/progress.h"

enum {
    FIELDS_NAMED_MAX = 256,
    FIELDS_MAX = 2048,
    FIELDS_ZONES_MAX = 16,
    FIELD_NAME_MAX = 1024, /* maximum name length in bytes; longer keys in a line are skipped */
    FIELDS_ARENA_MAX = 8 * 1024 * 1024 /* maximum bytes that the stages may allocate for one line */
};

/* Indexes of the fields that always exist (__error__ and __error_details__). FIELD_NONE means that
 * a name has no field. */
enum {
    FIELD_ERROR,
    FIELD_DETAILS,
    FIELD_NONE = UINT16_MAX
};

enum field_source {
    FIELD_UNSET,
    FIELD_OF_STREAM,
    FIELD_OF_METADATA,
    FIELD_PARSED
};

struct line_field {
    struct bytes name;
    struct bytes value; /* empty while the field is unset */
    struct bytes of_stream;
    enum field_source source;
    bool was_parsed; /* a parser has set this field; stays true after a drop */
    uint16_t place;  /* slot of this field in the hash table */
};

struct line_fields {
    struct line_field *list;
    uint16_t *table;   /* open-addressing hash table; each slot is 1 + an index into `list`, or 0 */
    uint16_t capacity; /* capacity of `list`; `table` has four times as many slots */
    uint16_t named;    /* number of permanent fields, which come first in `list` */
    /* end of the stream's other labels in `list`, which follow the permanent fields */
    uint16_t stream_count;
    uint16_t count;
    /* prefilter with one bit per permanent field, chosen by its name's first byte and length */
    uint64_t initials;
    bool names_error;  /* the query mentions __error__ or __error_details__ */
    struct buf stream; /* copy of the labels of the most recent stream */
    /* log level found in the stream's labels; valid if `knows_stream_level` */
    struct bytes stream_level;
    bool knows_stream_level;
    struct arena line_arena; /* memory that lives until the next line */
    struct buf escape_scratch;
    const struct progress *progress;               /* checked for cancellation; may be NULL */
    const struct ql_clock_and_zone_provider *host; /* may be NULL */
    /* the time zones that templates have used: { name blob | is known u8 | rules blob } */
    struct buf zones;
    /* State of the current line. */
    bool wants_all;
    uint16_t missing; /* number of permanent fields that no parser has set yet */
    int64_t time;
    struct bytes text;
    enum err err; /* an error that aborts processing of the line */
    struct err_note *note;
};

void fields_init(struct line_fields *fields);
void fields_done(struct line_fields *fields);
/* Finds or creates the permanent field for `name`. Call this before the first line. `name` must
 * outlive `fields`. Returns ERR_TOO_LARGE and sets `note` if there are too many names. */
ERR_CHECKED enum err fields_declare_query_label(struct line_fields *fields, struct bytes name,
                                                uint16_t *ret_field, struct err_note *note);
uint16_t fields_find(const struct line_fields *fields, struct bytes name);
/* Discards the previous line's state and starts a new line. The data of `line` must stay valid
 * until the next call. */
void fields_begin_line(struct line_fields *fields, struct bytes labels,
                       const struct log_entry *line, bool wants_all);
/* Aborts the current line with ERR_TOO_LARGE because the stages have exceeded the memory limit for
 * one line. */
void fields_abort_on_memory_limit(struct line_fields *fields);
/* Allocates memory that lives until the next line. If the limit is exceeded, aborts the line and
 * returns NULL. */
void *fields_alloc(struct line_fields *fields, size_t size);
/* Copies `text` into memory that lives until the next line. Returns an empty text if the memory
 * limit is exceeded. */
struct bytes fields_copy_text(struct line_fields *fields, struct bytes text);
/* Returns a scratch buffer as large as the line's text, for use by a JSON scanner. The next scan
 * overwrites the buffer. */
uint8_t *fields_json_scratch(struct line_fields *fields);
/* Returns `value`, or a copy that lives until the next line if `value` points into the scratch
 * buffer of fields_json_scratch. */
struct bytes fields_copy_if_scratch(struct line_fields *fields, struct bytes value);

/* Finds or creates the field for `name`, which must stay valid for the current line. Returns
 * FIELD_NONE if the query does not need this label, or if the line has too many labels, which also
 * sets __error__. */
uint16_t fields_find_or_add(struct line_fields *fields, struct bytes name);
/* Returns the field that should store a parsed value for `field`: the field itself, or
 * NAME_extracted if the stream or the metadata already uses the name. Returns FIELD_NONE if there
 * is no such field. */
uint16_t fields_add_suffix_if_name_taken(struct line_fields *fields, uint16_t field);
/* Returns the field that should store the value of a raw `key` found in the line; combines
 * fields_find_or_add and fields_add_suffix_if_name_taken. `prefix` holds the sanitized keys of the
 * enclosing objects. Returns FIELD_NONE if the label is not needed or has already been parsed. */
uint16_t fields_resolve_extracted_key(struct line_fields *fields, struct bytes prefix,
                                      struct bytes key);
/* Appends `key`, sanitized, to the label name in the first `len` bytes of `name`. Returns the new
 * length, or a value above FIELD_NAME_MAX if the key does not fit. */
size_t fields_sanitize_key(struct bytes key, uint8_t name[FIELD_NAME_MAX], size_t len);
/* Sets a field to a parsed value, which must stay valid for the current line. Does nothing for
 * FIELD_NONE. */
void fields_set(struct line_fields *fields, uint16_t field, struct bytes value);
void fields_drop(struct line_fields *fields, uint16_t field);
/* Sets __error__ and __error_details__. */
void fields_set_error(struct line_fields *fields, const char *error, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Returns false if the line has been aborted or the query canceled. Call this before any work whose
 * cost grows with the length of the line. */
static inline bool fields_not_aborted_or_canceled(struct line_fields *fields)
{
    if (fields->progress != NULL && progress_is_canceled(fields->progress)) {
        fields->err = ERR_CANCELED;
    }
    return fields->err == ERR_OK;
}

static inline bool fields_have_error(const struct line_fields *fields)
{
    return fields->list[FIELD_ERROR].value.len > 0;
}

/* True if every label that the query needs has been parsed, so a parser can stop early. */
static inline bool fields_all_needed_are_parsed(const struct line_fields *fields)
{
    return fields->missing == 0 && !fields->wants_all;
}

/* Returns the number of fields in use for the current line. */
static inline uint16_t fields_active_count(const struct line_fields *fields)
{
    return fields->wants_all ? fields->count : fields->named;
}

#endif
