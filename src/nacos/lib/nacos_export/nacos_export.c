/* Turns the files of Nacos's export into documents, and checks them against its metadata. */
#include "nacos_export/nacos_export.h"

#include "archive/zip_reader.h"
#include "bytes/buf_local.h"
#include "doc/doc.h"
#include "kv/kv.h"
#include "text/text.h"
#include "text/utf8.h"

#include <stdlib.h>

enum {
    ARENA_CHUNK = 64 * 1024,
    METADATA_MAX = 32 * 1024 * 1024
};

#define METADATA     ".metadata.yml"
#define OLD_METADATA ".meta.yml"

struct export_file {
    struct zip_entry entry;               /* its name has slashes only */
    const struct nacos_loose_file *loose; /* if set, `entry` has only the name */
};

struct export_reader {
    struct nacos_export *export;
    struct export_file *files;
    size_t count;
    struct buf contents;  /* one file's contents */
    struct buf converted; /* the same as UTF-8, if they are UTF-16 */
    struct err_note *note;
};

static struct bytes last_segment(struct bytes path)
{
    size_t start = path.len;
    while (start > 0 && path.data[start - 1] != '/') {
        start--;
    }
    return bytes_from(path, start);
}

static enum err keep(struct export_reader *reader, struct bytes *text)
{
    text->data = arena_dup(&reader->export->arena, *text);
    return text->data != NULL
               ? ERR_OK
               : err_note_set(reader->note, ERR_TOO_LARGE,
                              "the documents exceed the limit of %d bytes", NACOS_EXPORT_MAX);
}

/* ---- the list of files ----------------------------------------------------------------------- */

static bool is_system_file(struct bytes path)
{
    const struct bytes name = last_segment(path);
    return bytes_has_prefix(path, BYTES_LITERAL("__MACOSX/")) ||
           bytes_has_prefix(name, BYTES_LITERAL("._")) || bytes_eq_str(name, ".DS_Store") ||
           bytes_eq_nocase(name, BYTES_LITERAL("Thumbs.db")) ||
           bytes_eq_nocase(name, BYTES_LITERAL("desktop.ini"));
}

static enum err add_file(struct export_reader *reader, struct zip_entry entry,
                         const struct nacos_loose_file *loose)
{
    TRY(keep(reader, &entry.name));
    uint8_t *name = (uint8_t *)(uintptr_t)entry.name.data;
    for (size_t i = 0; i < entry.name.len; i++) {
        name[i] = name[i] == '\\' ? '/' : name[i];
    }
    if (is_system_file(entry.name)) {
        reader->export->system_files++;
    } else {
        reader->files[reader->count++] = (struct export_file){entry, loose};
    }
    return ERR_OK;
}

static int compare_files(const void *a, const void *b)
{
    return bytes_cmp(((const struct export_file *)a)->entry.name,
                     ((const struct export_file *)b)->entry.name);
}

static enum err list_files(struct export_reader *reader, struct bytes file)
{
    struct zip_reader zip;
    struct zip_entry entry;
    enum err err = ERR_OK;
    uint64_t unpacked = 0;
    TRY(zip_reader_open(file, &zip, reader->note));
    if (zip.count > NACOS_EXPORT_ENTRIES_MAX) {
        return err_note_set(reader->note, ERR_TOO_LARGE, "the archive has more than %d entries",
                            NACOS_EXPORT_ENTRIES_MAX);
    }
    reader->files = mem_alloc_array(zip.count, sizeof(*reader->files));
    while ((err = zip_reader_next(&zip, &entry, reader->note)) == ERR_OK) {
        /* A file beyond the limit of a value is not unpacked, unless it is the metadata. */
        unpacked += min_u64(entry.size, KV_VALUE_MAX);
        if (!entry.is_directory) {
            TRY(add_file(reader, entry, NULL));
        }
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (unpacked > NACOS_EXPORT_MAX) {
        return err_note_set(reader->note, ERR_TOO_LARGE,
                            "the unpacked archive exceeds the limit of %d bytes", NACOS_EXPORT_MAX);
    }
    return ERR_OK;
}

static enum err sort_files(struct export_reader *reader)
{
    if (reader->count == 0) {
        return ERR_OK;
    }
    qsort(reader->files, reader->count, sizeof(*reader->files), compare_files);
    for (size_t i = 1; i < reader->count; i++) {
        if (compare_files(&reader->files[i - 1], &reader->files[i]) == 0) {
            return err_note_set(reader->note, ERR_BAD_INPUT, "there are two files named %.*s",
                                BYTES_PRINT(reader->files[i].entry.name));
        }
    }
    return ERR_OK;
}

static bool is_metadata(struct bytes name)
{
    return bytes_eq_str(name, METADATA) || bytes_eq_str(name, OLD_METADATA);
}

/* Removes the first folder from all names, if they all have it and it cannot be their group. */
static bool strip_enclosing_folder(struct export_reader *reader)
{
    const struct bytes first = reader->count > 0 ? reader->files[0].entry.name : bytes_of(NULL, 0);
    const struct bytes folder = bytes_of(first.data, bytes_find(first, '/') + 1);
    bool is_enclosing = false;
    for (size_t i = 0; i < reader->count; i++) {
        const struct bytes name = reader->files[i].entry.name;
        if (folder.len > first.len || !bytes_has_prefix(name, folder)) {
            return false;
        }
        const struct bytes rest = bytes_from(name, folder.len);
        is_enclosing = is_enclosing || is_metadata(rest) || bytes_find(rest, '/') < rest.len;
    }
    for (size_t i = 0; i < reader->count && is_enclosing; i++) {
        reader->files[i].entry.name = bytes_from(reader->files[i].entry.name, folder.len);
    }
    return is_enclosing;
}

/* ---- documents ------------------------------------------------------------------------------- */

/* The text is valid until the next call. */
static enum err read_text(struct export_reader *reader, const struct export_file *file, size_t max,
                          struct bytes *ret_text, struct err_note *why)
{
    struct text_place bad = {0, 0};
    buf_done(&reader->contents);
    buf_init(&reader->contents, max);
    buf_clear(&reader->converted);
    if (file->entry.is_link) {
        return err_note_set(why, ERR_BAD_INPUT, "it is a symbolic link");
    }
    if (file->loose == NULL) {
        TRY(zip_entry_read(&file->entry, &reader->contents, why));
    } else if (file->loose->fault != NULL) {
        return err_note_set(why, ERR_BAD_INPUT, "%s", file->loose->fault);
    } else if (buf_append(&reader->contents, file->loose->content) != ERR_OK) {
        return err_note_set(why, ERR_TOO_LARGE, "it has %zu bytes, and the limit is %zu",
                            file->loose->content.len, max);
    }
    if (text_to_utf8(buf_bytes(&reader->contents), &reader->converted, ret_text, &bad) != ERR_OK) {
        return err_note_set(why, ERR_BAD_INPUT, "line %u is not UTF-8 text; save it as UTF-8",
                            bad.line);
    }
    return ret_text->len <= max ? ERR_OK
                                : err_note_set(why, ERR_TOO_LARGE,
                                               "as UTF-8 it exceeds the limit of %zu bytes", max);
}

static enum err add_document(struct export_reader *reader, const struct export_file *file)
{
    struct nacos_export *export = reader->export;
    struct nacos_exported *document = &export->documents[export->count++];
    const struct bytes path = file->entry.name;
    struct err_note why = {{0}};
    *document = (struct nacos_exported){.path = path,
                                        .group = bytes_of(path.data, bytes_find(path, '/')),
                                        .data_id = last_segment(path)};
    enum err err = ERR_OK;
    if (!text_is_utf8(path)) {
        err = err_note_set(&why, ERR_BAD_INPUT,
                           "its name is not UTF-8; import the archive as Nacos exported it");
    } else if (document->group.len + 1 + document->data_id.len != path.len) {
        err = err_note_set(&why, ERR_BAD_INPUT,
                           "its path is not GROUP/DATAID; import one namespace at a time");
    } else {
        err = read_text(reader, file, KV_VALUE_MAX, &document->content, &why);
    }
    if (err != ERR_OK) {
        document->content = bytes_of(NULL, 0);
        document->is_skipped = true;
        export->report(export, true, path, why.text);
        return ERR_OK;
    }
    if (!bytes_eq(document->content, buf_bytes(&reader->contents))) {
        export->report(export, false, path, "was converted to UTF-8 without a byte order mark");
    }
    if (bytes_has_prefix(document->data_id, BYTES_LITERAL("cipher-"))) {
        export->report(export, false, path, "is stored as Nacos exported it, without encryption");
    }
    return keep(reader, &document->content);
}

static int compare_path_with_document(const void *path, const void *document)
{
    return bytes_cmp(*(const struct bytes *)path, ((const struct nacos_exported *)document)->path);
}

struct nacos_exported *nacos_export_find(const struct nacos_export *self, struct bytes path)
{
    return bsearch(&path, self->documents, self->count, sizeof(*self->documents),
                   compare_path_with_document);
}

/* ---- metadata -------------------------------------------------------------------------------- */

static struct bytes text_of(const struct doc *item, const char *name)
{
    const struct doc *value = doc_find(item, name);
    return value != NULL && value->kind == DOC_TEXT ? value->text : bytes_of(NULL, 0);
}

static enum err apply_listed_item(struct export_reader *reader, const struct doc *item)
{
    struct nacos_export *export = reader->export;
    struct buf *path = &reader->converted;
    if (item->kind != DOC_MAP || text_of(item, "group").len == 0 ||
        text_of(item, "dataId").len == 0) {
        (void)err_note_set(reader->note, ERR_BAD_INPUT, "the entry has no group or no dataId");
        return doc_refuse(item, reader->note);
    }
    struct writer w = writer_of_cleared_buf(path);
    write_raw(&w, text_of(item, "group"));
    write_u8(&w, '/');
    write_raw(&w, text_of(item, "dataId"));
    TRY(w.err);
    struct nacos_exported *document = nacos_export_find(export, buf_bytes(path));
    export->listed++;
    if (document == NULL) {
        export->report(export, true, buf_bytes(path),
                       METADATA " lists it, but the archive has no such file");
    } else if (document->is_listed) {
        (void)err_note_set(reader->note, ERR_BAD_INPUT, "%.*s is listed twice",
                           BYTES_PRINT(document->path));
        return doc_refuse(item, reader->note);
    } else {
        document->is_listed = true;
        document->type = text_of(item, "type");
        export->labelled += text_of(item, "desc").len > 0 || text_of(item, "appName").len > 0 ||
                            text_of(item, "configTags").len > 0;
    }
    return ERR_OK;
}

static enum err apply_metadata(struct export_reader *reader, struct bytes text)
{
    struct nacos_export *export = reader->export;
    const struct doc *root = NULL;
    TRY(doc_parse(text, &export->arena, &root, reader->note));
    const struct doc *list =
        root != NULL && root->kind == DOC_MAP ? doc_find(root, "metadata") : NULL;
    if (list == NULL || list->kind != DOC_LIST) {
        return err_note_set(reader->note, ERR_BAD_INPUT, "it has no list named \"metadata\"");
    }
    export->has_list = true;
    for (const struct doc *item = list->first; item != NULL; item = item->next) {
        TRY(apply_listed_item(reader, item));
    }
    for (size_t i = 0; i < export->count; i++) {
        if (!export->documents[i].is_listed && !export->documents[i].is_skipped) {
            export->report(export, false, export->documents[i].path, "is not listed in " METADATA);
        }
    }
    return ERR_OK;
}

/* True if the archive has the document that .meta.yml calls GROUP.NAME~EXTENSION. Both the group
 * and the name may contain dots, so each dot is tried as the slash. */
static bool has_old_style_name(struct export_reader *reader, struct bytes name)
{
    uint8_t path[KV_KEY_MAX];
    bool found = false;
    if (name.len > sizeof(path)) {
        return false;
    }
    for (size_t i = 0; i < name.len; i++) {
        path[i] = name.data[i] == '~' ? '.' : name.data[i];
    }
    for (size_t i = 0; i < name.len && !found; i++) {
        if (name.data[i] == '.') {
            path[i] = '/';
            found = nacos_export_find(reader->export, bytes_of(path, name.len)) != NULL;
            path[i] = '.';
        }
    }
    return found;
}

/* Each line is NAME.app=APPLICATION. The file names only the documents that have an application. */
static enum err apply_old_metadata(struct export_reader *reader, struct bytes text)
{
    const struct bytes suffix = BYTES_LITERAL(".app");
    for (unsigned number = 1; text.len > 0; number++) {
        const size_t end = min_u64(bytes_find(text, '\n'), bytes_find(text, '\r'));
        const struct bytes line = text_trim(bytes_of(text.data, end));
        struct bytes name = bytes_of(line.data, bytes_find(line, '='));
        const bool is_crlf = bytes_has_prefix(bytes_from(text, end), BYTES_LITERAL("\r\n"));
        text = bytes_from(text, min_u64(end + (is_crlf ? 2 : 1), text.len));
        if (line.len == 0) {
            continue;
        }
        if (name.len == line.len || name.len < suffix.len ||
            !bytes_eq(bytes_from(name, name.len - suffix.len), suffix)) {
            return err_note_set(reader->note, ERR_BAD_INPUT, "line %u is not NAME.app=APPLICATION",
                                number);
        }
        name.len -= suffix.len;
        if (has_old_style_name(reader, name)) {
            reader->export->labelled++;
        } else {
            reader->export->report(reader->export, true, name,
                                   OLD_METADATA " lists it, but the archive has no such file");
        }
    }
    return ERR_OK;
}

static enum err read_metadata(struct export_reader *reader, const struct export_file *file)
{
    struct bytes text = {NULL, 0};
    enum err err = read_text(reader, file, METADATA_MAX, &text, reader->note);
    if (err == ERR_OK) {
        err = bytes_eq_str(file->entry.name, METADATA) ? apply_metadata(reader, text)
                                                       : apply_old_metadata(reader, text);
    }
    return err == ERR_OK ? ERR_OK
                         : err_note_wrap(reader->note, err, "%.*s", BYTES_PRINT(file->entry.name));
}

/* ---- archives and folders -------------------------------------------------------------------- */

static enum err list_archive(struct export_reader *reader, struct bytes file)
{
    TRY(list_files(reader, file));
    TRY(sort_files(reader));
    /* Unpacking into a folder and zipping that folder again can nest the export twice. */
    if (strip_enclosing_folder(reader)) {
        (void)strip_enclosing_folder(reader);
    }
    return ERR_OK;
}

static enum err list_folder(struct export_reader *reader, const struct nacos_loose_file *files,
                            size_t count)
{
    reader->files = mem_alloc_array(count, sizeof(*reader->files));
    for (size_t i = 0; i < count; i++) {
        TRY(add_file(reader, (struct zip_entry){.name = files[i].path}, &files[i]));
    }
    return sort_files(reader);
}

static enum err read_listed_files(struct export_reader *reader)
{
    reader->export->documents = mem_alloc_array(reader->count, sizeof(struct nacos_exported));
    for (size_t i = 0; i < reader->count; i++) {
        if (!is_metadata(reader->files[i].entry.name)) {
            TRY(add_document(reader, &reader->files[i]));
        }
    }
    for (size_t i = 0; i < reader->count; i++) {
        if (is_metadata(reader->files[i].entry.name)) {
            TRY(read_metadata(reader, &reader->files[i]));
        }
    }
    return reader->export->count > 0
               ? ERR_OK
               : err_note_set(reader->note, ERR_BAD_INPUT, "it has no documents");
}

/* Reads the files, unless `err`, the result of listing them, is a failure. Frees the reader. */
static enum err finish_reading(struct export_reader *reader, enum err err)
{
    buf_init(&reader->contents, KV_VALUE_MAX);
    buf_init(&reader->converted, 2 * (size_t)METADATA_MAX);
    if (err == ERR_OK) {
        err = read_listed_files(reader);
    }
    buf_done(&reader->contents);
    buf_done(&reader->converted);
    mem_free(reader->files);
    return err;
}

enum err nacos_export_read(struct nacos_export *self, struct bytes file, struct err_note *note)
{
    struct export_reader reader = {.export = self, .note = note};
    nacos_export_begin(self);
    return finish_reading(&reader, list_archive(&reader, file));
}

enum err nacos_export_read_files(struct nacos_export *self, const struct nacos_loose_file *files,
                                 size_t count, struct err_note *note)
{
    struct export_reader reader = {.export = self, .note = note};
    nacos_export_begin(self);
    return finish_reading(&reader, list_folder(&reader, files, count));
}

/* ---- sources with namespaces ----------------------------------------------------------------- */

void nacos_export_begin(struct nacos_export *self)
{
    *self = (struct nacos_export){.report = self->report, .only_tenant = self->only_tenant};
    /* The names and the metadata's tree come on top of the contents. */
    arena_init(&self->arena, ARENA_CHUNK, 2 * (size_t)NACOS_EXPORT_MAX);
    buf_init(&self->added, SIZE_MAX); /* bounded by the arena */
}

enum err nacos_export_add(struct nacos_export *self, struct nacos_document_name name,
                          struct bytes content, struct bytes type, struct err_note *note)
{
    BUF_LOCAL(path, SIZE_MAX); /* bounded by the source */
    struct export_reader reader = {.export = self, .note = note};
    name.tenant = name.tenant.len > 0 ? name.tenant : BYTES_LITERAL("public");
    if (self->only_tenant.len > 0 && !bytes_eq(name.tenant, self->only_tenant)) {
        self->of_other_tenants++;
        return ERR_OK;
    }
    TRY(buf_printf(&path, "%.*s/%.*s/%.*s", BYTES_PRINT(name.tenant), BYTES_PRINT(name.group),
                   BYTES_PRINT(name.data_id)));
    struct nacos_exported document = {buf_bytes(&path), name.tenant,        name.group,
                                      name.data_id,     .content = content, .type = type};
    const char *fault = content.len > KV_VALUE_MAX ? "it exceeds the limit of 512 KiB"
                        : !text_is_utf8(content)   ? "it is not UTF-8 text"
                        : bytes_find(name.tenant, '/') < name.tenant.len
                            ? "its namespace contains a slash"
                            : NULL;
    if (fault != NULL) {
        document.is_skipped = true;
        self->report(self, true, document.path, fault);
    }
    struct bytes *const texts[] = {&document.path,    &document.tenant,  &document.group,
                                   &document.data_id, &document.content, &document.type};
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        TRY(keep(&reader, texts[i]));
    }
    return buf_append(&self->added, bytes_of(&document, sizeof(document)));
}

static int compare_documents(const void *a, const void *b)
{
    return compare_path_with_document(&((const struct nacos_exported *)a)->path, b);
}

/* Nacos 3 stores a document of the default namespace twice, under "" and under "public". */
enum err nacos_export_finish(struct nacos_export *self, struct err_note *note)
{
    struct nacos_exported *added = (void *)self->added.data;
    const size_t count = self->added.len / sizeof(*added);
    if (count == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "it has no documents%s",
                            self->of_other_tenants > 0 ? " in that namespace" : "");
    }
    qsort(added, count, sizeof(*added), compare_documents);
    self->documents = mem_alloc_array(count, sizeof(*added));
    self->documents[self->count++] = added[0];
    for (size_t i = 1; i < count; i++) {
        struct nacos_exported *last = &self->documents[self->count - 1];
        if (!bytes_eq(last->path, added[i].path)) {
            self->documents[self->count++] = added[i];
        } else if (!last->is_skipped && !bytes_eq(last->content, added[i].content)) {
            last->is_skipped = true;
            self->report(self, true, last->path,
                         "two rows have this name, and their contents differ");
        }
    }
    return ERR_OK;
}

void nacos_export_done(struct nacos_export *self)
{
    buf_done(&self->added);
    mem_free(self->documents);
    arena_done(&self->arena);
}
