/* Edits the text of a service file for `flotilla add` and `modernize`. The parser's lines and
 * columns locate each change, and all other text stays as it is. */
#include "bytes/buf_local.h"
#include "doc/doc.h"
#include "file/file.h"
#include "file/file_replace.h"
#include "project_init/project_init_priv.h"
#include "service_file/doc_services.h"
#include "text/text.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

const char *project_edit_explain(enum err err, struct err_note *note, const char *otherwise)
{
    if (err == ERR_FULL && note->text[0] == '\0') {
        (void)err_note_set(note, err, "the text exceeds the limit of %d MiB", ADD_FILE_MAX >> 20);
    }
    text_hide_controls((uint8_t *)note->text, strlen(note->text));
    return note->text[0] != '\0' ? note->text : otherwise;
}

int project_edit_read(const struct client *client, struct edited_file *file)
{
    struct err_note note = {{0}};
    struct bytes text = {0};
    BUF_LOCAL(raw, 2 * (size_t)ADD_FILE_MAX);
    BUF_LOCAL(converted, ADD_FILE_MAX);
    buf_init(&file->text, ADD_FILE_MAX);
    arena_init(&file->arena, MANIFEST_CHUNK_BYTES, DOC_SERVICES_TREE_MAX);
    enum err err = file_read(file->path, &raw, &note);
    const bool is_read = err == ERR_OK;
    err = is_read ? doc_utf8(buf_bytes(&raw), &converted, &text, &note) : err;
    for (size_t i = 0; err == ERR_OK && i < text.len; i++) {
        const bool is_crlf = bytes_has_prefix(bytes_from(text, i), BYTES_LITERAL("\r\n"));
        file->has_crlf = file->has_crlf || is_crlf;
        err = is_crlf ? ERR_OK
                      : buf_printf(&file->text, "%c", text.data[i] == '\r' ? '\n' : text.data[i]);
    }
    if (err == ERR_OK && file->text.len > 0 && file->text.data[file->text.len - 1] != '\n') {
        err = buf_printf(&file->text, "\n");
    }
    err = err == ERR_OK ? doc_services(buf_bytes(&file->text), &file->arena, &file->before, &note)
                        : err;
    if (err == ERR_OK) {
        return CLIENT_OK;
    }
    (void)client_fail(client, CLIENT_FAILED, "%s: %s", file->path,
                      project_edit_explain(err, &note, err_text(err)));
    return client_next(CLIENT_FAILED, is_read ? "correct the file, and run the command again"
                                              : "create a service file with flotilla init");
}

int project_edit_replace_file(const struct client *client, const char *path, struct bytes text)
{
    char real[PATH_MAX];
    struct stat old;
    struct err_note note = {{0}};
    if (realpath(path, real) == NULL || stat(real, &old) != 0) {
        return client_fail(client, CLIENT_FAILED, "cannot write %s: %s", path,
                           strerrordesc_np(errno));
    }
    return file_replace(real, text, (struct file_options){.like = &old}, &note) == ERR_OK
               ? CLIENT_OK
               : client_fail(client, CLIENT_FAILED, "%s", note.text);
}

int project_edit_write(const struct client *client, const struct edited_file *file)
{
    BUF_LOCAL(raw, SIZE_MAX);
    for (size_t i = 0; i < file->text.len; i++) {
        const char c = (char)file->text.data[i];
        CHECK_OK(buf_printf(&raw, "%s%c", c == '\n' && file->has_crlf ? "\r" : "", c));
    }
    return project_edit_replace_file(client, file->path, buf_bytes(&raw));
}

void project_edit_done(struct edited_file *file)
{
    arena_done(&file->arena);
    buf_done(&file->text);
}

/* ---- positions ------------------------------------------------------------------------------- */

static struct bytes line_at(struct bytes text, size_t offset)
{
    text = bytes_from(text, offset);
    return bytes_of(text.data, min_u64(bytes_find(text, '\n') + 1, text.len));
}

static size_t offset_of(struct bytes text, uint32_t line, uint32_t column)
{
    size_t offset = 0;
    for (uint32_t i = 1; i < line; i++) {
        offset += line_at(text, offset).len;
    }
    for (uint32_t i = 1; i < column && offset < text.len; i++) {
        offset += max_u64(text_letter_len(bytes_from(text, offset)), 1);
    }
    return offset;
}

/* True if only spaces precede the node in its line. */
static bool begins_line(struct bytes text, const struct doc *node)
{
    const size_t start = offset_of(text, node->line, 1);
    return text_trim(bytes_of(text.data + start, offset_of(text, node->line, node->column) - start))
               .len == 0;
}

static bool is_block_mapping(struct bytes text, const struct doc *map)
{
    const size_t offset = offset_of(text, map->line, map->column);
    return offset < text.len && text.data[offset] != '{' && map->kind == DOC_MAP &&
           map->first != NULL && begins_line(text, map->first->name);
}

/* Returns where the entry of a top-level mapping begins, with the comments directly above it. After
 * the last entry, that is the end of the document. */
static size_t start_of_entry(struct bytes text, const struct doc *entry)
{
    if (entry == NULL) {
        const uint8_t *marker = memmem(text.data, text.len, "\n...", 4);
        return marker != NULL ? (size_t)(marker + 1 - text.data) : text.len;
    }
    uint32_t line = entry->name->line;
    while (line > 1 && text.data[offset_of(text, line - 1, 1)] == '#') {
        line--;
    }
    return offset_of(text, line > 1 ? line : entry->name->line, 1);
}

static enum err append_indented(struct buf *to, struct bytes lines, uint32_t indent)
{
    for (size_t offset = 0; offset < lines.len; offset += line_at(lines, offset).len) {
        const struct bytes line = line_at(lines, offset);
        TRY(buf_printf(to, "%*s%.*s", line.len > 1 ? (int)indent : 0, "", BYTES_PRINT(line)));
    }
    return ERR_OK;
}

/* An edit writes the whole new text to `to`, or nothing if it has nothing to change. */
typedef enum err edit_function(struct bytes text, const struct doc *root, const void *argument,
                               struct buf *to);

/* `argument` has the key and its value. This is the only edit that also works in JSON. */
static enum err set_key(struct bytes text, const struct doc *root, const void *argument,
                        struct buf *to)
{
    const char *const *pair = argument;
    const struct doc *old = doc_find(root, pair[0]);
    size_t offset = offset_of(text, root->line, root->column);
    if (old != NULL) {
        offset = offset_of(text, old->line, old->column);
        offset += offset < text.len && (text.data[offset] == '"' || text.data[offset] == '\'');
        return old->text.len > 0 && bytes_has_prefix(bytes_from(text, offset), old->text)
                   ? buf_printf(to, "%.*s%s%.*s", (int)offset, (const char *)text.data, pair[1],
                                BYTES_PRINT(bytes_from(text, offset + old->text.len)))
                   : ERR_BAD_INPUT;
    }
    if (offset < text.len && text.data[offset] == '{') {
        return buf_printf(to, "%.*s{\"%s\": \"%s\", %.*s", (int)offset, (const char *)text.data,
                          pair[0], pair[1], BYTES_PRINT(bytes_from(text, offset + 1)));
    }
    offset = start_of_entry(text, root->first);
    return buf_printf(to, "%.*s%*s%s: %s\n%.*s", (int)offset, (const char *)text.data,
                      (int)root->first->name->column - 1, "", pair[0], pair[1],
                      BYTES_PRINT(bytes_from(text, offset)));
}

static enum err apply_edit(struct buf *text, edit_function *edit, const void *argument)
{
    struct arena arena;
    struct buf changed;
    const struct doc *root = NULL;
    arena_init(&arena, MANIFEST_CHUNK_BYTES, DOC_SERVICES_TREE_MAX);
    buf_init(&changed, SIZE_MAX);
    enum err err = doc_parse(buf_bytes(text), &arena, &root, &(struct err_note){{0}});
    if (err == ERR_OK) {
        err = root != NULL && (edit == set_key || is_block_mapping(buf_bytes(text), root))
                  ? edit(buf_bytes(text), root, argument, &changed)
                  : ERR_BAD_INPUT;
    }
    if (err == ERR_OK && changed.len > 0) {
        buf_clear(text);
        err = buf_append(text, buf_bytes(&changed));
    }
    buf_done(&changed);
    arena_done(&arena);
    return err;
}

enum err project_edit_set_key(struct buf *text, const char *key, const char *value)
{
    return apply_edit(text, set_key, (const char *const[]){key, value});
}

/* ---- services -------------------------------------------------------------------------------- */

/* The parts of the new file, in their order. An anchor must precede its aliases. */
enum file_part {
    PART_TOP,
    PART_SERVICE,
    PART_ENVIRONMENTS
};

static enum file_part part_of(const struct doc *entry)
{
    const struct bytes key = entry->name->text;
    if (bytes_eq_str(key, "project") || bytes_eq_str(key, "isolated") ||
        bytes_eq_str(key, "edition") || bytes_has_prefix(key, BYTES_LITERAL("x-"))) {
        return PART_TOP;
    }
    return bytes_eq_str(key, "environments") ? PART_ENVIRONMENTS : PART_SERVICE;
}

static enum err nest_service(struct bytes text, const struct doc *root, const void *argument,
                             struct buf *to)
{
    const struct bytes *name = argument;
    const int margin = (int)root->first->name->column - 1;
    TRY(buf_append(to, bytes_of(text.data, start_of_entry(text, root->first))));
    for (enum file_part part = PART_TOP; part <= PART_ENVIRONMENTS; part++) {
        if (part == PART_SERVICE) {
            TRY(buf_printf(to, "%*sservices:\n%*s  %.*s:\n", margin, "", margin, "",
                           BYTES_PRINT(*name)));
        }
        for (const struct doc *at = root->first; at != NULL; at = at->next) {
            const size_t start = start_of_entry(text, at);
            const size_t end = start_of_entry(text, at->next);
            if (end <= start) { /* a merge key has moved the entries */
                return ERR_BAD_INPUT;
            }
            const struct bytes lines = bytes_of(text.data + start, end - start);
            const bool is_redundant = bytes_eq_str(at->name->text, "name") &&
                                      bytes_find(lines, '#') == lines.len &&
                                      bytes_find(lines, '&') == lines.len;
            if (part_of(at) == part && !is_redundant) {
                TRY(append_indented(to, lines, part == PART_SERVICE ? 4 : 0));
            }
        }
    }
    return buf_append(to, bytes_from(text, start_of_entry(text, NULL)));
}

enum err project_edit_nest_service(struct buf *text, struct bytes name)
{
    return apply_edit(text, nest_service, &name);
}

static enum err append_services(struct bytes text, const struct doc *root, const void *argument,
                                struct buf *to)
{
    const struct doc *services = doc_find(root, "services");
    if (services == NULL || !is_block_mapping(text, services)) {
        return ERR_BAD_INPUT;
    }
    const size_t end = start_of_entry(text, services->next);
    const bool has_gap = text.data[end - 2] == '\n';
    TRY(buf_printf(to, "%.*s%s", (int)end, (const char *)text.data, has_gap ? "" : "\n"));
    TRY(append_indented(to, *(const struct bytes *)argument, services->first->name->column - 1));
    return buf_printf(to, "%s%.*s", has_gap && end < text.len ? "\n" : "",
                      BYTES_PRINT(bytes_from(text, end)));
}

enum err project_edit_append_services(struct buf *text, struct bytes entries)
{
    return apply_edit(text, append_services, &entries);
}

/* ---- needs ----------------------------------------------------------------------------------- */

struct need_edit {
    struct bytes service;
    const char *need;
};

static const struct doc *find_service(const struct doc *parent, struct bytes name)
{
    const struct doc *services = doc_find(parent, "services");
    const struct doc *at = services != NULL && services->kind == DOC_MAP ? services->first : NULL;
    while (at != NULL && !bytes_eq(at->name->text, name)) {
        at = at->next;
    }
    return at;
}

/* Returns the `needs` of the mapping, if it has that key and the value lacks `need`. */
static const struct doc *find_incomplete_needs(const struct doc *map, const char *need)
{
    return map != NULL && !doc_service_needs(map, bytes_of_str(need)) ? doc_find(map, "needs")
                                                                      : NULL;
}

static enum err extend_needs(struct bytes text, const struct doc *needs, const char *need,
                             struct buf *to)
{
    const struct doc *place = needs->first != NULL ? needs->first : needs;
    const size_t offset = offset_of(text, place->line, place->column);
    const size_t line = offset_of(text, place->line, 1);
    struct bytes rest = bytes_from(text, offset);
    TRY(buf_append(to, bytes_of(text.data, offset)));
    size_t replaced = 0;
    if (needs->first != NULL && text_trim(line_at(text, line)).data[0] == '-') {
        TRY(buf_printf(to, "%s\n%.*s", need, (int)(offset - line), (const char *)text.data + line));
    } else if (needs->first != NULL) {
        TRY(buf_printf(to, "%s, ", need));
    } else if (needs->kind == DOC_LIST) {
        replaced = 1;
        TRY(buf_printf(to, "[%s", need));
    } else if (needs->text.len == 0) {
        replaced = needs->null.len;
        TRY(buf_printf(to, "%s[%s]", replaced == 0 ? " " : "", need));
    } else {
        replaced = needs->text.len + (rest.data[0] == '"' || rest.data[0] == '\'' ? 2 : 0);
        TRY(buf_printf(to, "[%s, '%.*s']", need, BYTES_PRINT(needs->text)));
    }
    return buf_append(to, bytes_from(rest, min_u64(replaced, rest.len)));
}

/* Changes one place at a time, because a change moves all later text. */
static enum err add_need(struct bytes text, const struct doc *root, const void *argument,
                         struct buf *to)
{
    const struct need_edit *edit = argument;
    const struct doc *service = find_service(root, edit->service);
    const struct doc *environments = doc_find(root, "environments");
    if (service == NULL || service->first == NULL) {
        return ERR_BAD_INPUT;
    }
    if (doc_find(service, "needs") == NULL) {
        const struct doc *key = service->first->name;
        const size_t below = offset_of(text, service->name->line + 1, 1);
        const size_t offset = offset_of(text, service->line, service->column) + 1;
        if (text.data[offset - 1] == '{') {
            return buf_printf(to, "%.*sneeds: [%s], %.*s", (int)offset, (const char *)text.data,
                              edit->need, BYTES_PRINT(bytes_from(text, offset)));
        }
        for (const struct doc *at = service->first; at != NULL; at = at->next) {
            key = key->line <= service->name->line ? at->name : key; /* it is from an anchor */
        }
        return buf_printf(to, "%.*s%*sneeds: [%s]\n%.*s", (int)below, (const char *)text.data,
                          (int)key->column - 1, "", edit->need,
                          BYTES_PRINT(bytes_from(text, below)));
    }
    const struct doc *needs = find_incomplete_needs(service, edit->need);
    for (const struct doc *block = environments != NULL ? environments->first : NULL;
         block != NULL && needs == NULL; block = block->next) {
        needs = find_incomplete_needs(block, edit->need);
        if (needs == NULL) {
            needs = find_incomplete_needs(find_service(block, edit->service), edit->need);
        }
    }
    return needs != NULL ? extend_needs(text, needs, edit->need, to) : ERR_OK;
}

enum err project_edit_add_need(struct buf *text, struct bytes service, const char *need)
{
    for (size_t i = 0; i < 2 * (size_t)DOC_ENVIRONMENTS_MAX + 2; i++) {
        const size_t len = text->len;
        TRY(apply_edit(text, add_need, &(struct need_edit){service, need}));
        if (text->len == len) {
            return ERR_OK;
        }
    }
    return ERR_BAD_INPUT;
}

/* ---- replacing keys -------------------------------------------------------------------------- */

struct key_replacement {
    struct bytes service;
    const struct doc *keys;
    struct bytes lines;
};

static size_t indent_of(struct bytes line)
{
    size_t len = 0;
    while (len < line.len && line.data[len] == ' ') {
        len++;
    }
    return len;
}

/* True for a line that is part of the value of a key with this indentation. */
static bool continues_value(struct bytes line, size_t indent)
{
    return indent_of(line) > indent ||
           (indent_of(line) == indent && bytes_has_prefix(text_trim(line), BYTES_LITERAL("- ")));
}

/* Finds the lines of an entry of a block mapping, with the comments directly above it. */
static void find_entry_lines(struct bytes text, const struct doc *entry, size_t *ret_start,
                             size_t *ret_end)
{
    const size_t indent = entry->name->column - 1;
    uint32_t first = entry->name->line;
    size_t end = offset_of(text, first + 1, 1);
    for (; first > 1; first--) {
        const struct bytes above = line_at(text, offset_of(text, first - 1, 1));
        if (indent_of(above) != indent || above.data[indent] != '#') {
            break;
        }
    }
    for (size_t at = end; at < text.len; at += line_at(text, at).len) {
        const struct bytes line = line_at(text, at);
        if (text_trim(line).len > 0 && !continues_value(line, indent)) {
            break;
        }
        end = text_trim(line).len > 0 ? at + line.len : end;
    }
    *ret_start = offset_of(text, first, 1);
    *ret_end = end;
}

static bool has_key(const struct doc *map, struct bytes key)
{
    const struct doc *at = map->first;
    while (at != NULL && !bytes_eq(at->name->text, key)) {
        at = at->next;
    }
    return at != NULL;
}

static enum err replace_keys(struct bytes text, const struct doc *root, const void *argument,
                             struct buf *to)
{
    const struct key_replacement *change = argument;
    const struct doc *service = doc_find(root, "services")->first;
    while (service != NULL && !bytes_eq(service->name->text, change->service)) {
        service = service->next;
    }
    if (service == NULL || service->has_anchor || !is_block_mapping(text, service)) {
        return ERR_BAD_INPUT;
    }
    size_t copied = offset_of(text, service->name->line + 1, 1);
    TRY(buf_append(to, bytes_of(text.data, copied)));
    TRY(append_indented(to, change->lines, service->first->name->column - 1));
    for (const struct doc *at = service->first; at != NULL; at = at->next) {
        size_t start = 0;
        size_t end = 0;
        find_entry_lines(text, at, &start, &end);
        if (start < copied) {
            return ERR_BAD_INPUT; /* the key comes from a merged mapping */
        }
        if (has_key(change->keys, at->name->text)) {
            TRY(buf_append(to, bytes_of(text.data + copied, start - copied)));
            copied = end;
        }
    }
    return buf_append(to, bytes_from(text, copied));
}

enum err project_edit_replace_keys(struct buf *text, struct bytes service, const struct doc *keys,
                                   struct bytes lines)
{
    return apply_edit(text, replace_keys, &(struct key_replacement){service, keys, lines});
}

static enum err replace_services(struct bytes text, const struct doc *root, const void *argument,
                                 struct buf *to)
{
    const struct key_replacement *change = argument;
    const struct doc *services = doc_find(root, "services");
    size_t copied = 0;
    if (!is_block_mapping(text, services)) {
        return ERR_BAD_INPUT;
    }
    for (const struct doc *at = services->first; at != NULL; at = at->next) {
        size_t start = 0;
        size_t end = 0;
        if (!has_key(change->keys, at->name->text)) {
            continue;
        }
        find_entry_lines(text, at, &start, &end);
        if (start < copied || at->name->line < services->name->line) {
            return ERR_BAD_INPUT; /* the service comes from a merged mapping */
        }
        TRY(buf_append(to, bytes_of(text.data + copied, start - copied)));
        TRY(copied == 0 ? append_indented(to, change->lines, at->name->column - 1) : ERR_OK);
        copied = end;
    }
    return buf_append(to, bytes_from(text, copied));
}

enum err project_edit_replace_services(struct buf *text, const struct doc *names,
                                       struct bytes entries)
{
    return apply_edit(text, replace_services,
                      &(struct key_replacement){.keys = names, .lines = entries});
}
