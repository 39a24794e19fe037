/* Parses nats-server's configuration file format, which also accepts JSON.
 *
 *   map   = { ( "include" text | text [ ":" | "=" ] value ) [ "," | ";" ] }
 *   value = text | "$" name | "{" map "}" | "[" { value [ "," ] } "]"
 *   text  = a word | "..." | '...' | ( lines, up to a line that is ")" )
 *
 * A backslash starts an escape only in a value that is a word or "...". Comments start with # or //
 * wherever a word could start. $NAME refers to the nearest preceding setting of that name, or else
 * to the environment variable, whose text is parsed as a value. The parser keeps one stack for all
 * open maps, lists, included files and variables. */
#include "file/file.h"
#include "nats_conf/nats_conf_priv.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

/* The no-break space U+00A0, which appears in text copied from web pages. */
#define HARD_BLANK BYTES_LITERAL("\xc2\xa0")

enum {
    /* Limit (count): The nesting of blocks, lists, includes and variables in a nats-server
     * configuration file. */
    NATS_CONF_DEPTH_MAX = 32,
    /* Limit (bytes): One nats-server configuration file. */
    NATS_CONF_FILE_MAX = 16 * 1024 * 1024,
    /* Limit (count): The includes and references to environment variables in a nats-server
     * configuration. */
    NATS_CONF_INCLUDES_MAX = 16384,
    /* Limit (count): The settings and variables in one block of a nats-server configuration. */
    NATS_CONF_ENTRIES_MAX = 10000,
    PATH_BYTES_MAX = 4096
};

struct parser_input {
    const char *file;
    struct bytes rest;
    uint32_t line;
};

struct parser_frame {
    struct conf_value *value;  /* a map or a list */
    struct conf_value *last;   /* the last item, if `value` is a list */
    uint8_t closer;            /* the closing bracket; 0 if the frame ends with its input */
    struct parser_input outer; /* if `closer` is 0, the input to resume afterwards */
};

struct conf_parser {
    struct nats_conf *conf;
    struct err_note *note;
    bool may_include;
    struct parser_input in;
    struct parser_frame open[NATS_CONF_DEPTH_MAX];
    size_t depth;
    size_t files;
    struct buf word;
};

/* ---- the tree -------------------------------------------------------------------------------- */

void *conf_alloc(struct nats_conf *conf, size_t size)
{
    void *memory = arena_alloc(&conf->users->arena, size);
    return memory == NULL ? NULL : memset(memory, 0, size);
}

const char *conf_copy_string(struct nats_conf *conf, struct bytes text)
{
    char *copy = conf_alloc(conf, text.len + 1);
    return copy == NULL || text.data == NULL ? copy : memcpy(copy, text.data, text.len);
}

enum err conf_map_put(struct conf_value *map, struct conf_value *value)
{
    struct conf_value **at = &map->first;
    size_t count = 0;
    while (*at != NULL) {
        if (strcmp((*at)->name, value->name) == 0) {
            value->is_variable = (*at)->is_variable;
            *at = (*at)->next;
        } else {
            at = &(*at)->next;
            count++;
        }
    }
    *at = value;
    return count < NATS_CONF_ENTRIES_MAX ? ERR_OK : ERR_FULL;
}

bool conf_name_matches(const struct conf_value *value, const char *names)
{
    for (size_t len = 0; *names != '\0'; names += len + (names[len] == '|' ? 1 : 0)) {
        len = strcspn(names, "|");
        if (strlen(value->name) == len && strncasecmp(value->name, names, len) == 0) {
            return true;
        }
    }
    return false;
}

struct conf_value *conf_map_find(const struct conf_value *map, const char *names)
{
    struct conf_value *found = NULL;
    for (struct conf_value *each = map == NULL || map->kind != CONF_MAP ? NULL : map->first;
         each != NULL; each = each->next) {
        found = conf_name_matches(each, names) ? each : found;
    }
    return found;
}

enum err conf_report_error(const struct conf_value *at, struct err_note *note, const char *format,
                           ...)
{
    char why[ERR_NOTE_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, sizeof(why), format, args);
    va_end(args);
    if (at->line == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "%s: %s", at->file, why);
    }
    return err_note_set(note, ERR_BAD_INPUT, "%s:%u: %s%s%s", at->file, at->line, at->name,
                        at->name[0] != '\0' ? ": " : "", why);
}

/* ---- tokens ---------------------------------------------------------------------------------- */

static enum err report_syntax_error(const struct conf_parser *p, const char *why)
{
    return conf_report_error(
        &(struct conf_value){.name = "", .file = p->in.file, .line = p->in.line}, p->note, "%s",
        why);
}

static enum err report_exceeded_limit(const struct conf_parser *p, const char *why, int limit,
                                      const char *unit)
{
    return conf_report_error(
        &(struct conf_value){.name = "", .file = p->in.file, .line = p->in.line}, p->note,
        "%s: the limit is %d %s", why, limit, unit);
}

static uint8_t peek_byte(const struct conf_parser *p)
{
    return p->in.rest.len == 0 ? 0 : p->in.rest.data[0];
}

static uint8_t consume_byte(struct conf_parser *p)
{
    uint8_t byte = peek_byte(p);
    p->in.rest = bytes_from(p->in.rest, p->in.rest.len > 0 ? 1 : 0);
    p->in.line += byte == '\n' || (byte == '\r' && peek_byte(p) != '\n') ? 1 : 0;
    return byte;
}

/* Skips the characters in `these`, as well as comments and no-break spaces. */
static void skip_chars_and_comments(struct conf_parser *p, const char *these)
{
    for (;;) {
        if (peek_byte(p) == '#' || bytes_has_prefix(p->in.rest, BYTES_LITERAL("//"))) {
            while (strchr("\r\n", peek_byte(p)) == NULL) {
                (void)consume_byte(p);
            }
        } else if (bytes_has_prefix(p->in.rest, HARD_BLANK)) {
            p->in.rest = bytes_from(p->in.rest, HARD_BLANK.len);
        } else if (peek_byte(p) != 0 && strchr(these, peek_byte(p)) != NULL) {
            (void)consume_byte(p);
        } else {
            return;
        }
    }
}

static enum err parse_escape(struct conf_parser *p, struct writer *w)
{
    uint8_t byte = consume_byte(p);
    if (byte == 'x') {
        int high = text_hex_digit(consume_byte(p));
        int low = text_hex_digit(consume_byte(p));
        byte = (uint8_t)(high < 0 || low < 0 ? 0 : high << 4 | low);
    } else if (byte != '"' && byte != '\\') {
        byte = byte == 't' ? '\t' : byte == 'n' ? '\n' : byte == 'r' ? '\r' : 0;
    }
    write_u8(w, byte);
    return byte != 0
               ? ERR_OK
               : report_syntax_error(p, "invalid escape: a backslash must be followed by t, n, r, "
                                        "\", \\ or xHH; use single quotes for a literal backslash");
}

static enum err parse_quoted_string(struct conf_parser *p, bool has_escapes, struct writer *w)
{
    const struct parser_input begun = p->in;
    uint8_t opener = consume_byte(p);
    struct bytes closer = opener == '(' ? BYTES_LITERAL("\n)") : bytes_of(&opener, 1);
    enum err err = ERR_OK;
    while (err == ERR_OK && !bytes_has_prefix(p->in.rest, closer)) {
        uint8_t byte = consume_byte(p);
        if (byte == 0) {
            p->in = begun;
            return report_syntax_error(p, "unterminated string");
        }
        if (byte == '\\' && has_escapes && opener == '"') {
            err = parse_escape(p, w);
        } else {
            write_u8(w, byte);
        }
    }
    for (size_t i = 0; i < closer.len; i++) {
        (void)consume_byte(p);
    }
    return err;
}

/* Reads a quoted string or an unquoted word into `*ret_text`. `enders` lists the characters that
 * end an unquoted word. */
static enum err parse_string_or_bare_token(struct conf_parser *p, const char *enders,
                                           bool has_escapes, const char **ret_text)
{
    struct writer w = writer_of_cleared_buf(&p->word);
    bool is_quoted = peek_byte(p) != 0 && strchr("\"'(", peek_byte(p)) != NULL;
    enum err err = is_quoted ? parse_quoted_string(p, has_escapes, &w) : ERR_OK;
    while (err == ERR_OK && !is_quoted && strchr(enders, peek_byte(p)) == NULL &&
           !bytes_has_prefix(p->in.rest, HARD_BLANK)) {
        uint8_t byte = consume_byte(p);
        if (byte == '\\' && has_escapes) {
            err = parse_escape(p, &w);
        } else {
            write_u8(&w, byte);
        }
    }
    if (err == ERR_OK && !is_quoted && p->word.len == 0) {
        return report_syntax_error(
            p, peek_byte(p) == '}' || peek_byte(p) == ']'
                   ? "unexpected closing bracket, or a value is missing before it"
                   : "expected a key or a value");
    }
    *ret_text = conf_copy_string(p->conf, buf_bytes(&p->word));
    TRY(err);
    return *ret_text == NULL || w.err != ERR_OK ? ERR_FULL : ERR_OK;
}

/* ---- the stack of open frames ---------------------------------------------------------------- */

static enum err push_frame(struct conf_parser *p, struct conf_value *value, uint8_t closer)
{
    if (p->depth == NATS_CONF_DEPTH_MAX) {
        return report_exceeded_limit(p, "brackets, includes or variables are nested too deeply",
                                     NATS_CONF_DEPTH_MAX, "levels");
    }
    p->open[p->depth++] = (struct parser_frame){.value = value, .closer = closer, .outer = p->in};
    return ERR_OK;
}

/* Starts parsing `text`, whose settings are added to `map`. The settings may be enclosed in braces,
 * as in JSON. */
static enum err push_text_input(struct conf_parser *p, struct conf_value *map, const char *file,
                                struct bytes text)
{
    enum err err = push_frame(p, map, 0);
    const char *kept = conf_copy_string(p->conf, text);
    TRY(err);
    if (kept == NULL) {
        return ERR_FULL;
    }
    p->in = (struct parser_input){file, bytes_of_str(kept), 1};
    skip_chars_and_comments(p, " \t\r\n");
    return peek_byte(p) == '{' && consume_byte(p) != 0 ? push_frame(p, map, '}') : ERR_OK;
}

static enum err push_file_input(struct conf_parser *p, struct conf_value *map, const char *path)
{
    struct err_note why = {{0}};
    struct buf text;
    buf_init(&text, NATS_CONF_FILE_MAX);
    enum err err = file_read_text(path, &text, &why);
    if (err == ERR_OK) {
        err = push_text_input(p, map, path, buf_bytes(&text));
    } else {
        err = err_note_set(p->note, err, "%s: %s", path, why.text);
    }
    buf_done(&text);
    return err;
}

/* Handles an `include` directive. A relative path is resolved against the directory of the
 * including file. */
static enum err include_file(struct conf_parser *p, struct conf_value *map)
{
    char path[PATH_BYTES_MAX];
    const char *name = "";
    const char *slash = strrchr(p->in.file, '/');
    TRY(parse_string_or_bare_token(p, " \t\r\n;,}", false, &name));
    if (!p->may_include || p->files++ == NATS_CONF_INCLUDES_MAX) {
        return report_exceeded_limit(p, "too many files are included", NATS_CONF_INCLUDES_MAX,
                                     "files and environment variables");
    }
    int folder = slash == NULL || name[0] == '/' ? 0 : (int)(slash + 1 - p->in.file);
    if (snprintf(path, sizeof(path), "%.*s%s", folder, p->in.file, name) >= PATH_BYTES_MAX) {
        return report_exceeded_limit(p, "the path of the included file is too long",
                                     PATH_BYTES_MAX - 1, "bytes");
    }
    const char *kept = conf_copy_string(p->conf, bytes_of_str(path));
    return kept == NULL ? ERR_FULL : push_file_input(p, map, kept);
}

/* ---- values ---------------------------------------------------------------------------------- */

static struct conf_value *find_variable(const struct conf_parser *p, const char *name)
{
    for (size_t i = p->depth; i > 0; i--) {
        const struct conf_value *map = p->open[i - 1].value;
        for (struct conf_value *each = map->kind == CONF_MAP ? map->first : NULL; each != NULL;
             each = each->next) {
            bool is_open = false;
            for (size_t k = i; k < p->depth; k++) {
                is_open = is_open || p->open[k].value == each;
            }
            if (!is_open && strcmp(each->name, name) == 0) {
                return each;
            }
        }
    }
    return NULL;
}

/* Expands the $NAME reference in `value`. Sets `*ret_again` if the parser has switched to the text
 * of an environment variable, from which the caller must parse the value. */
static enum err expand_variable(struct conf_parser *p, struct conf_value *value, bool *ret_again)
{
    const char *name = value->text + 1;
    struct conf_value *known = find_variable(p, name);
    const char *text = known != NULL || !p->may_include ? NULL : getenv(name);
    if (known != NULL) {
        known->is_variable = true;
        value->kind = known->kind;
        value->text = known->text;
        value->first = known->first;
        return ERR_OK;
    }
    if (text != NULL && p->files++ == NATS_CONF_INCLUDES_MAX) {
        return report_exceeded_limit(p, "too many environment variables are used",
                                     NATS_CONF_INCLUDES_MAX, "files and environment variables");
    }
    if (text == NULL) {
        return conf_report_error(
            value, p->note,
            "undefined variable %s: it is neither an earlier setting nor an environment variable",
            name);
    }
    value->text = "";
    struct conf_value *rest = conf_alloc(p->conf, sizeof(*rest));
    if (rest == NULL) {
        return ERR_FULL;
    }
    TRY(push_frame(p, rest, 0));
    p->in.rest = bytes_of_str(text);
    skip_chars_and_comments(p, " \t\r\n");
    *ret_again = peek_byte(p) != 0;
    return ERR_OK;
}

static enum err add_to_open_map_or_list(const struct conf_parser *p, struct parser_frame *frame,
                                        struct conf_value *value)
{
    if (frame->value->kind == CONF_MAP) {
        return conf_map_put(frame->value, value) == ERR_OK
                   ? ERR_OK
                   : report_exceeded_limit(p, "the block is too large", NATS_CONF_ENTRIES_MAX,
                                           "settings and variables");
    }
    *(frame->last == NULL ? &frame->value->first : &frame->last->next) = value;
    frame->last = value;
    return ERR_OK;
}

static enum err parse_value(struct conf_parser *p, struct conf_value *value)
{
    struct parser_frame *around = &p->open[p->depth - 1];
    for (bool again = true; again;) {
        uint8_t first = peek_byte(p);
        again = false;
        if (first == '{' || first == '[') {
            value->kind = consume_byte(p) == '{' ? CONF_MAP : CONF_LIST;
            TRY(push_frame(p, value, first == '{' ? '}' : ']'));
            break;
        }
        size_t before = p->in.rest.len;
        TRY(parse_string_or_bare_token(p, " \t\r\n;,}]", true, &value->text));
        /* A bcrypt hash (which has more "$" characters) and a word with an escape are not variable
         * references. */
        if (first == '$' && strchr(value->text + 1, '$') == NULL &&
            p->word.len == before - p->in.rest.len) {
            TRY(expand_variable(p, value, &again));
        }
    }
    return add_to_open_map_or_list(p, around, value);
}

static enum err parse_setting_or_list_element(struct conf_parser *p, struct parser_frame *frame)
{
    struct conf_value *value = conf_alloc(p->conf, sizeof(*value));
    if (value == NULL) {
        return ERR_FULL;
    }
    *value = (struct conf_value){.name = "", .text = "", .file = p->in.file, .line = p->in.line};
    if (frame->value->kind == CONF_TEXT) {
        return report_syntax_error(
            p, "the environment variable contains more than one value: quote its content");
    }
    if (frame->value->kind == CONF_MAP) {
        TRY(parse_string_or_bare_token(p, " \t\r\n:={[]},;", false, &value->name));
        skip_chars_and_comments(p, " \t\r\n");
        if (peek_byte(p) == ':' || peek_byte(p) == '=') {
            (void)consume_byte(p);
            skip_chars_and_comments(p, " \t\r\n");
        } else if (conf_name_matches(value, "include")) {
            return include_file(p, frame->value);
        }
        /* An unquoted word on a later line starts the next setting, so this setting has no
         * value. */
        if (p->in.line > value->line && strchr("{[(\"'", peek_byte(p)) == NULL) {
            return conf_report_error(
                value, p->note,
                "expected a value on the same line; quote a string that contains spaces");
        }
    }
    return parse_value(p, value);
}

static enum err parse_entry_or_closing_bracket(struct conf_parser *p)
{
    struct parser_frame *frame = &p->open[p->depth - 1];
    skip_chars_and_comments(p, " \t\r\n,;");
    if (peek_byte(p) == frame->closer) {
        (void)consume_byte(p);
        p->in = frame->closer == 0 ? frame->outer : p->in;
        p->depth--;
        return ERR_OK;
    }
    if (peek_byte(p) == 0) {
        p->in = frame->outer;
        return report_syntax_error(p, "the bracket that opens here is not closed");
    }
    return parse_setting_or_list_element(p, frame);
}

enum err conf_parse(struct nats_conf *conf, const char *path, struct bytes text,
                    struct err_note *note)
{
    struct conf_parser p = {.conf = conf, .note = note, .may_include = path != NULL};
    p.in = (struct parser_input){.file = path != NULL ? path : "text"};
    buf_init(&p.word, NATS_CONF_FILE_MAX);
    enum err err = path != NULL ? push_file_input(&p, conf->root, path)
                                : push_text_input(&p, conf->root, p.in.file, text);
    while (err == ERR_OK && p.depth > 0) {
        err = parse_entry_or_closing_bracket(&p);
    }
    buf_done(&p.word);
    return err == ERR_FULL && note->text[0] == '\0'
               ? report_exceeded_limit(&p, "the configuration is too large", CONF_MEMORY_MIB,
                                       "MiB of memory")
               : err;
}
