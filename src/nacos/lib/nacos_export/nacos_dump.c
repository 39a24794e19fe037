/* Reads the table config_info from a MySQL script, as mysqldump, Navicat and projects write it.
 *
 * The reader runs CREATE TABLE for the order of the columns, INSERT with literal values, and the
 * simple UPDATE with which projects patch their dumps. It reports any other statement that would
 * change the table's rows, and ignores the other tables.
 *
 * Source: the MySQL manual, section "String Literals", and mysql-schema.sql in Nacos. */
#include "bytes/buf_local.h"
#include "nacos_export/nacos_export.h"
#include "text/text.h"

#include <stdio.h>

enum dump_column {
    COLUMN_ID,
    COLUMN_DATA_ID,
    COLUMN_GROUP,
    COLUMN_CONTENT,
    COLUMN_TENANT,
    COLUMN_TYPE,
    COLUMN_DATA_KEY,
    COLUMN_DESCRIPTION,
    COLUMN_APPLICATION,
    COLUMN_OTHER
};

static const char *const COLUMN_NAMES[COLUMN_OTHER] = {
    "id",     "data_id", "group_id", "content", "tenant_id", "type", "encrypted_data_key",
    "c_desc", "app_name"};

struct dump_row {
    struct bytes at[COLUMN_OTHER + 1]; /* NULL is empty */
};

enum token_kind {
    TOKEN_END,    /* of the statement */
    TOKEN_WORD,   /* a keyword, a number or a name, which may be in backticks */
    TOKEN_STRING, /* with its quotes */
    TOKEN_SIGN
};

struct dump_reader {
    struct nacos_export *export;
    struct bytes text;
    size_t at; /* after `token` */
    enum token_kind kind;
    struct bytes token;
    bool is_truncated; /* the file ends inside quotes or a comment */
    size_t counted;    /* the offset up to which `line` is known */
    unsigned line;
    struct buf declared; /* the columns of CREATE TABLE, one byte for each */
    struct buf rows;     /* array of struct dump_row */
    struct err_note *note;
};

/* ---- tokens ---------------------------------------------------------------------------------- */

static bool is_word_byte(uint8_t byte)
{
    return text_is_digit(byte) || byte == '_' || byte == '$' ||
           ((byte | 0x20) >= 'a' && (byte | 0x20) <= 'z');
}

/* Returns the length of the white space or the comment with which `rest` begins, or 0. Outside
 * quotes, a character beyond ASCII is a no-break space, or the byte order mark of a joined file. */
static size_t measure_gap(struct dump_reader *r, struct bytes rest)
{
    if (rest.data[0] == '#' || bytes_has_prefix(rest, BYTES_LITERAL("--"))) {
        return bytes_find(bytes_of(rest.data, bytes_find(rest, '\n')), '\r');
    }
    if (!bytes_has_prefix(rest, BYTES_LITERAL("/*"))) {
        return rest.data[0] <= ' ' || rest.data[0] >= 0x80 ? 1 : 0;
    }
    const uint8_t *end = memmem(rest.data + 2, rest.len - 2, "*/", 2);
    r->is_truncated = end == NULL;
    return end != NULL ? (size_t)(end - rest.data) + 2 : rest.len;
}

static size_t measure_quoted(struct dump_reader *r, struct bytes rest)
{
    const uint8_t quote = rest.data[0];
    for (size_t i = 1; i < rest.len; i++) {
        if (rest.data[i] == quote && (i + 1 == rest.len || rest.data[i + 1] != quote)) {
            return i + 1;
        }
        i += rest.data[i] == quote || (rest.data[i] == '\\' && quote != '`') ? 1 : 0;
    }
    r->is_truncated = true;
    return rest.len;
}

static void advance(struct dump_reader *r)
{
    for (size_t gap = 1; gap > 0 && r->at < r->text.len; r->at += gap) {
        gap = measure_gap(r, bytes_from(r->text, r->at));
    }
    const struct bytes rest = bytes_from(r->text, r->at);
    const uint8_t first = rest.len > 0 ? rest.data[0] : ';';
    size_t len = min_u64(rest.len, 1);
    r->kind = first == ';' ? TOKEN_END : TOKEN_SIGN;
    if (first == '\'' || first == '"' || first == '`') {
        len = measure_quoted(r, rest);
        r->kind = r->is_truncated ? TOKEN_END : first == '`' ? TOKEN_WORD : TOKEN_STRING;
    } else if (is_word_byte(first)) {
        while (len < rest.len && is_word_byte(rest.data[len])) {
            len++;
        }
        r->kind = TOKEN_WORD;
    }
    r->token = first == '`' && !r->is_truncated ? bytes_of(rest.data + 1, len - 2)
                                                : bytes_of(rest.data, len);
    r->at += len;
}

static bool is_at(const struct dump_reader *r, const char *word)
{
    return r->kind != TOKEN_END && bytes_eq_nocase(r->token, bytes_of_str(word));
}

static bool take(struct dump_reader *r, const char *word)
{
    const bool is_there = is_at(r, word);
    if (is_there) {
        advance(r);
    }
    return is_there;
}

static unsigned current_line(struct dump_reader *r)
{
    for (; r->text.data + r->counted < r->token.data; r->counted++) {
        r->line += r->text.data[r->counted] == '\n' ? 1 : 0;
    }
    return r->line;
}

static enum err reject(struct dump_reader *r, const char *why)
{
    return err_note_set(r->note, ERR_BAD_INPUT, "line %u: %s", current_line(r),
                        r->kind == TOKEN_END && r->at == r->text.len
                            ? "the file ends inside a statement; it may be truncated"
                            : why);
}

/* Moves to the comma, the parenthesis or the WHERE that ends an item of a list. */
static void skip_item(struct dump_reader *r)
{
    for (size_t depth = 0; r->kind != TOKEN_END &&
                           (depth > 0 || !(is_at(r, ",") || is_at(r, ")") || is_at(r, "WHERE")));
         advance(r)) {
        depth += is_at(r, "(") ? 1 : 0;
        depth -= is_at(r, ")") ? 1 : 0;
    }
}

/* ---- values ---------------------------------------------------------------------------------- */

static enum err keep_value(struct dump_reader *r, const struct writer *w, struct bytes *ret_value)
{
    const uint8_t *copy = w->err == ERR_OK ? arena_dup(&r->export->arena, buf_bytes(w->to)) : NULL;
    *ret_value = bytes_of(copy, w->to->len);
    return copy != NULL ? ERR_OK
                        : err_note_set(r->note, ERR_TOO_LARGE,
                                       "the rows exceed the limit of %d bytes", NACOS_EXPORT_MAX);
}

/* Like the mysql client, takes a literal CR LF for a line feed. */
static void write_unescaped(struct writer *w, struct bytes quoted)
{
    const struct bytes letters = BYTES_LITERAL("0bnrtZ");
    for (size_t i = 1; i + 1 < quoted.len; i++) {
        uint8_t byte = quoted.data[i];
        if (byte == '\\') {
            byte = quoted.data[++i];
            const size_t found = bytes_find(letters, byte);
            write_raw(w, bytes_of("\\", byte == '%' || byte == '_' ? 1 : 0));
            byte = found < letters.len ? (uint8_t)"\0\b\n\r\t\x1a"[found] : byte;
        } else if (byte == quoted.data[0] || (byte == '\r' && quoted.data[i + 1] == '\n')) {
            byte = quoted.data[++i];
        }
        write_u8(w, byte);
    }
}

static bool write_hexadecimal(struct writer *w, struct bytes digits)
{
    for (size_t i = 0; i + 1 < digits.len; i += 2) {
        const int high = text_hex_digit(digits.data[i]);
        const int low = text_hex_digit(digits.data[i + 1]);
        if (high < 0 || low < 0) {
            return false;
        }
        write_u8(w, (uint8_t)(high * 16 + low));
    }
    return digits.len % 2 == 0;
}

/* Returns ERR_UNSUPPORTED, without a note, for anything but a literal. */
static enum err read_literal(struct dump_reader *r, struct bytes *ret_value)
{
    BUF_LOCAL(value, NACOS_EXPORT_MAX);
    struct writer w = writer_of(&value);
    if (r->kind == TOKEN_WORD &&
        (is_at(r, "N") || bytes_has_prefix(r->token, BYTES_LITERAL("_")))) {
        advance(r); /* a character set, such as _utf8mb4 */
    }
    if (r->kind == TOKEN_STRING) {
        write_unescaped(&w, r->token);
    } else if (bytes_has_prefix(r->token, BYTES_LITERAL("0x"))) {
        if (!write_hexadecimal(&w, bytes_from(r->token, 2))) {
            return ERR_UNSUPPORTED;
        }
    } else if (r->token.len > 0 && text_is_digit(r->token.data[0])) {
        write_raw(&w, r->token);
    } else if (!is_at(r, "NULL") && !is_at(r, "DEFAULT")) {
        return ERR_UNSUPPORTED;
    }
    advance(r);
    return keep_value(r, &w, ret_value);
}

static enum dump_column read_column(struct dump_reader *r)
{
    enum dump_column column = COLUMN_ID;
    while (column < COLUMN_OTHER && !is_at(r, COLUMN_NAMES[column])) {
        column++;
    }
    if (r->kind != TOKEN_END) {
        advance(r);
    }
    return column;
}

/* ---- statements ------------------------------------------------------------------------------ */

/* Reads the columns of an INSERT or of a CREATE TABLE, whose keys follow its columns. */
static enum err read_columns(struct dump_reader *r, struct buf *columns)
{
    static const char *const KEYS[] = {"PRIMARY", "UNIQUE",     "KEY",
                                       "INDEX",   "CONSTRAINT", "FULLTEXT"};
    struct writer w = writer_of_cleared_buf(columns);
    bool is_key = false;
    do {
        for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
            is_key = is_key || is_at(r, KEYS[i]);
        }
        if (!is_key) {
            write_u8(&w, (uint8_t)read_column(r));
        }
        skip_item(r);
    } while (take(r, ","));
    return take(r, ")") ? w.err : reject(r, "the list of columns does not end");
}

static enum err read_row(struct dump_reader *r, struct bytes columns)
{
    struct dump_row row = {0};
    size_t count = 0;
    if (!take(r, "(")) {
        return reject(r, "expected a row in parentheses");
    }
    do {
        const uint8_t column = count < columns.len ? columns.data[count] : COLUMN_OTHER;
        enum err err = ERR_OK;
        count++;
        if (column == COLUMN_OTHER) {
            skip_item(r);
        } else {
            err = read_literal(r, &row.at[column]);
        }
        TRY(err_ignore(err, ERR_UNSUPPORTED));
        if (err != ERR_OK || !(is_at(r, ",") || is_at(r, ")"))) {
            return reject(r, "a value is not a literal in MySQL's syntax");
        }
    } while (take(r, ","));
    if (count != columns.len) {
        return reject(r, "the row has more or fewer values than the table has columns");
    }
    advance(r);
    return buf_append(&r->rows, bytes_of(&row, sizeof(row))) == ERR_OK
               ? ERR_OK
               : err_note_set(r->note, ERR_TOO_LARGE, "the table has more than %d rows",
                              NACOS_EXPORT_ENTRIES_MAX);
}

static enum err read_insert(struct dump_reader *r)
{
    BUF_LOCAL(named, SIZE_MAX); /* bounded by the file */
    TRY(take(r, "(") ? read_columns(r, &named) : ERR_OK);
    const struct bytes columns = buf_bytes(named.len > 0 ? &named : &r->declared);
    if (!take(r, "VALUES") && !take(r, "VALUE")) {
        return ERR_UNSUPPORTED;
    }
    for (unsigned column = COLUMN_DATA_ID; column <= COLUMN_CONTENT; column++) {
        if (bytes_find(columns, (uint8_t)column) == columns.len) {
            return reject(r, "neither the INSERT nor a CREATE TABLE names the columns data_id, "
                             "group_id and content; run mysqldump with --complete-insert");
        }
    }
    do {
        TRY(read_row(r, columns));
    } while (take(r, ","));
    return r->kind == TOKEN_END || is_at(r, "ON")
               ? ERR_OK
               : reject(r, "expected a comma or a semicolon after the row");
}

/* A column's new value. If `old` is set, `value` replaces each occurrence of it. */
struct dump_assignment {
    bool is_set;
    struct bytes old;
    struct bytes value;
};

static enum err read_assignment(struct dump_reader *r, struct dump_assignment *changes)
{
    const enum dump_column column = read_column(r);
    struct dump_assignment *change = &changes[column];
    if (!take(r, "=") || change->is_set) {
        return ERR_UNSUPPORTED;
    }
    if (column == COLUMN_OTHER) {
        skip_item(r);
        return ERR_OK;
    }
    change->is_set = true;
    if (!take(r, "REPLACE")) {
        return read_literal(r, &change->value);
    }
    TRY(take(r, "(") && read_column(r) == column && take(r, ",") ? read_literal(r, &change->old)
                                                                 : ERR_UNSUPPORTED);
    TRY(take(r, ",") ? read_literal(r, &change->value) : ERR_UNSUPPORTED);
    return take(r, ")") && change->old.len > 0 ? ERR_OK : ERR_UNSUPPORTED;
}

static enum err assign(struct dump_reader *r, const struct dump_assignment *change,
                       struct bytes *value)
{
    BUF_LOCAL(text, NACOS_EXPORT_MAX);
    struct writer w = writer_of(&text);
    struct bytes rest = *value;
    while (change->old.len > 0 && rest.len > 0) {
        const uint8_t *found = memmem(rest.data, rest.len, change->old.data, change->old.len);
        const size_t kept = found != NULL ? (size_t)(found - rest.data) : rest.len;
        write_raw(&w, bytes_of(rest.data, kept));
        write_raw(&w, found != NULL ? change->value : BYTES_LITERAL(""));
        rest = bytes_from(rest, found != NULL ? kept + change->old.len : kept);
    }
    write_raw(&w, change->old.len == 0 ? change->value : BYTES_LITERAL(""));
    return keep_value(r, &w, value);
}

/* A condition on a column. `text.data` is NULL if there is none. */
struct dump_condition {
    struct bytes text;
    bool is_part; /* LIKE '%TEXT%' */
};

/* Reads WHERE COLUMN = LITERAL, or COLUMN LIKE '%TEXT%', and more of these after AND. */
static enum err read_conditions(struct dump_reader *r, struct dump_condition *conditions)
{
    for (bool has_more = take(r, "WHERE"); has_more; has_more = take(r, "AND")) {
        const enum dump_column column = read_column(r);
        struct dump_condition *condition = &conditions[column];
        struct bytes *text = &condition->text;
        condition->is_part = take(r, "LIKE");
        if (column == COLUMN_OTHER || text->data != NULL || !(condition->is_part || take(r, "="))) {
            return ERR_UNSUPPORTED;
        }
        TRY(read_literal(r, text));
        if (condition->is_part) {
            if (text->len < 3 || text->data[0] != '%' ||
                bytes_find(bytes_from(*text, 1), '%') != text->len - 2 ||
                bytes_find(*text, '_') < text->len || bytes_find(*text, '\\') < text->len) {
                return ERR_UNSUPPORTED;
            }
            *text = bytes_of(text->data + 1, text->len - 2);
        }
    }
    return r->kind == TOKEN_END ? ERR_OK : ERR_UNSUPPORTED;
}

static bool meets(struct bytes value, const struct dump_condition *condition)
{
    const struct bytes text = condition->text;
    return condition->is_part
               ? value.len > 0 && memmem(value.data, value.len, text.data, text.len) != NULL
               : text.data == NULL || bytes_eq(value, text);
}

static void report_statement(struct dump_reader *r, unsigned line, bool is_skipped, const char *why)
{
    char place[64];
    (void)snprintf(place, sizeof(place), "the statement in line %u", line);
    r->export->report(r->export, is_skipped, bytes_of_str(place), why);
}

static enum err read_update(struct dump_reader *r, unsigned line)
{
    struct dump_assignment changes[COLUMN_OTHER + 1] = {0};
    struct dump_condition conditions[COLUMN_OTHER + 1] = {0};
    struct dump_row *rows = (void *)r->rows.data;
    bool has_match = false;
    for (bool has_more = take(r, "SET"); has_more; has_more = take(r, ",")) {
        TRY(read_assignment(r, changes));
    }
    TRY(read_conditions(r, conditions));
    for (size_t i = 0; i < r->rows.len / sizeof(*rows); i++) {
        bool matches = true;
        for (size_t k = 0; k < COLUMN_OTHER; k++) {
            matches = matches && meets(rows[i].at[k], &conditions[k]);
        }
        for (size_t k = 0; k < COLUMN_OTHER && matches; k++) {
            TRY(changes[k].is_set ? assign(r, &changes[k], &rows[i].at[k]) : ERR_OK);
        }
        has_match = has_match || matches;
    }
    if (!has_match) {
        report_statement(r, line, false, "matches no row of the file");
    }
    return ERR_OK;
}

/* Skips the keywords before a table's name, and reads that name without its database. Other
 * databases have other escapes, so their ways to name the table are errors. */
static enum err read_table_name(struct dump_reader *r, struct bytes *ret_name)
{
    static const char *const KEYWORDS[] = {"LOW_PRIORITY", "DELAYED", "IGNORE", "INTO",  "FROM",
                                           "TABLE",        "IF",      "NOT",    "EXISTS"};
    for (size_t i = 0; i < COUNT_OF(KEYWORDS); i++) {
        (void)take(r, KEYWORDS[i]);
    }
    for (bool has_more = true; has_more && r->kind != TOKEN_END; has_more = take(r, ".")) {
        if (is_at(r, "public") || is_at(r, "\"config_info\"")) {
            return reject(r, "this is not a dump of MySQL, and other databases are not supported");
        }
        *ret_name = r->token;
        advance(r);
    }
    return ERR_OK;
}

static enum err read_statement(struct dump_reader *r)
{
    const unsigned line = current_line(r);
    const bool inserts = take(r, "INSERT") || take(r, "REPLACE");
    const bool creates = !inserts && take(r, "CREATE");
    const bool updates = !inserts && take(r, "UPDATE");
    const bool deletes = !inserts && (take(r, "DELETE") || take(r, "TRUNCATE"));
    if (!inserts && !creates && !updates && !deletes) {
        return ERR_OK;
    }
    struct bytes table = BYTES_LITERAL("");
    TRY(read_table_name(r, &table));
    if (inserts && (bytes_eq_nocase(table, BYTES_LITERAL("config_info_beta")) ||
                    bytes_eq_nocase(table, BYTES_LITERAL("config_info_gray")) ||
                    bytes_eq_nocase(table, BYTES_LITERAL("config_info_tag")))) {
        report_statement(r, line, true, "beta and tag releases are not supported");
    }
    if (!bytes_eq_nocase(table, BYTES_LITERAL("config_info"))) {
        return ERR_OK;
    }
    if (creates) {
        return take(r, "(") ? read_columns(r, &r->declared) : ERR_OK;
    }
    const enum err err = inserts            ? read_insert(r)
                         : r->rows.len == 0 ? ERR_OK
                         : updates          ? read_update(r, line)
                                            : ERR_UNSUPPORTED;
    if (err == ERR_UNSUPPORTED) {
        report_statement(r, line, true,
                         "it changes config_info in a way that only MySQL can; load the "
                         "file into MySQL, and dump it again");
    }
    return err_ignore(err, ERR_UNSUPPORTED);
}

/* ---- the file -------------------------------------------------------------------------------- */

static enum err add_rows(struct dump_reader *r)
{
    const struct dump_row *rows = (const void *)r->rows.data;
    for (size_t i = 0; i < r->rows.len / sizeof(*rows); i++) {
        const struct bytes *at = rows[i].at;
        const struct nacos_document_name name = {at[COLUMN_TENANT], at[COLUMN_GROUP],
                                                 at[COLUMN_DATA_ID]};
        r->export->labelled += at[COLUMN_DESCRIPTION].len + at[COLUMN_APPLICATION].len > 0 ? 1 : 0;
        /* Some dumps have the text "null" in place of NULL. */
        if (at[COLUMN_DATA_KEY].len > 0 && !bytes_eq_str(at[COLUMN_DATA_KEY], "null")) {
            r->export->report(r->export, true, name.data_id, "it is encrypted");
        } else {
            TRY(nacos_export_add(r->export, name, at[COLUMN_CONTENT], at[COLUMN_TYPE], r->note));
        }
    }
    return nacos_export_finish(r->export, r->note);
}

static enum err read_script(struct dump_reader *r)
{
    while (r->at < r->text.len) {
        advance(r);
        TRY(read_statement(r));
        while (r->kind != TOKEN_END) {
            if (!take(r, "INTO")) {
                advance(r);
            } else if (is_at(r, "config_info")) {
                return reject(r, "expected a semicolon before this INSERT");
            }
        }
    }
    if (r->is_truncated) {
        return reject(r, "a quote or a comment does not end");
    }
    return r->rows.len > 0
               ? add_rows(r)
               : err_note_set(
                     r->note, ERR_BAD_INPUT,
                     "it has no documents: expected INSERT statements for the table config_info");
}

enum err nacos_export_read_dump(struct nacos_export *self, struct bytes file, struct err_note *note)
{
    BUF_LOCAL(converted, 2 * (size_t)NACOS_EXPORT_MAX);
    struct dump_reader r = {.export = self, .line = 1, .note = note};
    struct text_place bad = {0, 0};
    nacos_export_begin(self);
    if (text_to_utf8(file, &converted, &r.text, &bad) != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "line %u is not UTF-8 text; save the file as UTF-8", bad.line);
    }
    buf_init(&r.declared, SIZE_MAX); /* bounded by the file */
    buf_init(&r.rows, NACOS_EXPORT_ENTRIES_MAX * sizeof(struct dump_row));
    const enum err err = read_script(&r);
    buf_done(&r.declared);
    buf_done(&r.rows);
    return err;
}
