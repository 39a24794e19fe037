/* Edits the text of a settings file line by line, to preserve the author's formatting and comments.
 * The parser gives the position of each key. The result is accepted only if all other settings are
 * unchanged and a server could start with it. */
#include "local_node/local_node.h"

#include "doc/doc.h"
#include "text/text.h"

#include <string.h>

#define PLAIN "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:"

enum {
    EDIT_CHUNK_BYTES = 16 * 1024,
    EDIT_TREE_MAX = 16 * 1024 * 1024
};

/* Returns the offset at which line number `line` (from 1) starts, or the length of `text` if it has
 * fewer lines. */
static size_t line_offset(struct bytes text, uint32_t line)
{
    size_t at = 0;
    for (; line > 1 && at < text.len; line--) {
        at += bytes_find(bytes_from(text, at), '\n') + 1;
    }
    return at < text.len ? at : text.len;
}

/* Writes the lines of a setting to `w` as comments, and returns the number of bytes consumed.
 * Trailing comments and blank lines are not consumed, because they belong to the next setting. */
static size_t comment_out_setting(struct writer *w, struct bytes lines)
{
    size_t end = 0;
    for (size_t at = 0, len = 0; at < lines.len; at += len + 1) {
        len = bytes_find(bytes_from(lines, at), '\n');
        struct bytes content = text_trim(bytes_of(lines.data + at, len));
        if (content.len > 0 && content.data[0] != '#') {
            write_raw(w, bytes_of(lines.data + end, at - end));
            write_raw(w, BYTES_LITERAL("# "));
            write_raw(w, bytes_of(lines.data + at, len));
            write_u8(w, '\n');
            end = at + len < lines.len ? at + len + 1 : lines.len;
        }
    }
    return end;
}

static void write_setting(struct writer *w, const struct local_node_setting_change *setting,
                          uint32_t column)
{
    const char *value = setting->value;
    bool is_plain = value[strspn(value, PLAIN)] == '\0';
    for (uint32_t i = 1; i < column; i++) {
        write_u8(w, ' ');
    }
    write_raw(w, bytes_of_str(setting->name));
    write_raw(w, is_plain ? BYTES_LITERAL(": ") : BYTES_LITERAL(": '"));
    for (; *value != '\0'; value++) {
        write_raw(w, *value == '\'' ? BYTES_LITERAL("''") : bytes_of(value, 1));
    }
    write_raw(w, is_plain ? BYTES_LITERAL("\n") : BYTES_LITERAL("'\n"));
}

/* Writes `text` to `to` with one setting changed. `root` is the parsed text and must be a non-empty
 * mapping. */
static enum err rewrite_one_setting(struct bytes text, const struct doc *root,
                                    const struct local_node_setting_change *setting, struct buf *to)
{
    const struct doc *old = doc_find(root, setting->name);
    struct writer w = writer_of(to);
    bool stays = setting->value == NULL ? old == NULL
                                        : old != NULL && old->kind == DOC_TEXT &&
                                              bytes_eq_str(old->text, setting->value);
    if (stays) {
        return buf_append(to, text);
    }
    size_t at = old != NULL ? line_offset(text, old->name->line) : text.len;
    write_raw(&w, bytes_of(text.data, at));
    if (old != NULL) {
        size_t end = old->next != NULL ? line_offset(text, old->next->name->line) : text.len;
        at += comment_out_setting(&w, bytes_of(text.data + at, end - at));
    } else if (text.data[at - 1] != '\n') {
        write_u8(&w, '\n');
    }
    if (setting->value != NULL) {
        write_setting(&w, setting, root->first->name->column);
    }
    write_raw(&w, bytes_from(text, at));
    return w.err;
}

static bool is_same_text(const struct doc *a, const struct doc *b)
{
    return a->kind == b->kind && bytes_eq(a->text, b->text) &&
           (a->name == NULL || bytes_eq(a->name->text, b->name->text));
}

/* Returns whether two settings are equal. One level of comparison is enough, because a value is a
 * string, or a list or mapping of strings. */
static bool is_same_setting(const struct doc *a, const struct doc *b)
{
    bool same = is_same_text(a, b) && a->count == b->count;
    for (a = a->first, b = b->first; same && a != NULL; a = a->next, b = b->next) {
        same = is_same_text(a, b);
    }
    return same;
}

static bool differs_only_in_setting(const struct doc *before, const struct doc *after,
                                    const struct local_node_setting_change *setting)
{
    const struct doc *old = doc_find(before, setting->name);
    const struct doc *new = doc_find(after, setting->name);
    bool same = (new != NULL) == (setting->value != NULL) &&
                before->count + (new != NULL ? 1 : 0) == after->count + (old != NULL ? 1 : 0);
    const struct doc *b = after->first;
    for (const struct doc *a = before->first; same && a != NULL; a = a->next) {
        b = b != NULL && b == new ? b->next : b;
        if (a != old) {
            same = b != NULL && is_same_setting(a, b);
            b = same ? b->next : NULL;
        }
    }
    return same;
}

/* False for a mapping in braces, which starts before its first key, and for keys that were merged
 * from another place. */
static bool has_one_key_per_line(const struct doc *root)
{
    if (root == NULL || root->kind != DOC_MAP || root->first == NULL) {
        return false;
    }
    bool ok = root->line == root->first->name->line;
    for (const struct doc *at = root->first; ok && at != NULL; at = at->next) {
        ok = at->name->column == root->column &&
             (at->next == NULL || at->next->name->line > at->name->line);
    }
    return ok;
}

static enum err apply_setting_edit(struct buf *text,
                                   const struct local_node_setting_change *setting,
                                   struct err_note *note)
{
    struct arena tree;
    struct buf next;
    const struct doc *root = NULL;
    const struct doc *edited = NULL;
    arena_init(&tree, EDIT_CHUNK_BYTES, EDIT_TREE_MAX);
    buf_init(&next, text->max);
    enum err err = doc_parse(buf_bytes(text), &tree, &root, note);
    if (err == ERR_OK && !has_one_key_per_line(root)) {
        err = err_note_set(note, ERR_BAD_INPUT,
                           "cannot edit the file: write it without braces and without a top-level "
                           "merge key (<<), with one setting per line");
    }
    if (err == ERR_OK) {
        err = rewrite_one_setting(buf_bytes(text), root, setting, &next);
    }
    if (err == ERR_OK &&
        (doc_parse(buf_bytes(&next), &tree, &edited, note) != ERR_OK || edited == NULL ||
         edited->kind != DOC_MAP || !differs_only_in_setting(root, edited, setting))) {
        err = err_note_set(note, ERR_BAD_INPUT,
                           "cannot change \"%s\" without affecting other settings: end every line, "
                           "including the last, with LF or CR LF, remove any trailing \"...\", and "
                           "define no anchor in this setting",
                           setting->name);
    }
    arena_done(&tree);
    buf_done(text);
    *text = next;
    return err;
}

static enum err validate_edited_settings(struct bytes text, struct err_note *note)
{
    struct config config;
    struct server_plan *plan = mem_alloc(sizeof(*plan));
    config_init(&config);
    enum err err = config_read_text(&config, text, note);
    if (err == ERR_OK) {
        err = config_plan(&config, plan, note);
    }
    config_done(&config);
    mem_free(plan);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "the new configuration is invalid");
    }
    return ERR_OK;
}

enum err local_node_settings_edit(struct bytes text,
                                  const struct local_node_setting_change *settings, size_t count,
                                  struct buf *to, struct err_note *note)
{
    struct buf scratch;
    buf_init(&scratch, LOCAL_NODE_SETTINGS_MAX);
    buf_clear(to);
    enum err err = doc_utf8(text, &scratch, &text, note);
    if (err == ERR_OK) {
        err = buf_append(to, text);
    }
    buf_done(&scratch);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = apply_setting_edit(to, &settings[i], note);
    }
    TRY(err);
    return validate_edited_settings(buf_bytes(to), note);
}
