/* Reads the source of `flotilla import nacos`: an archive, a dump, a folder or stored documents. */
#include "access/access_needs.h"
#include "bytes/buf_local.h"
#include "file/file.h"
#include "file_tree/file_tree.h"
#include "nacos_cli/nacos_cli.h"
#include "shared_config/shared_config.h"
#include "text/text.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    ARENA_CHUNK = 64 * 1024
};

static int reject_source(const struct cli_work *work, struct bytes name, struct err_note *note)
{
    text_hide_controls((uint8_t *)note->text, strlen(note->text));
    return client_fail(&work->client, CLIENT_FAILED, "%.*s: %s; nothing was imported",
                       BYTES_PRINT(name), note->text);
}

static bool has_sql_extension(struct bytes path)
{
    return path.len >= 4 && bytes_eq_nocase(bytes_from(path, path.len - 4), BYTES_LITERAL(".sql"));
}

static bool names_table(struct bytes file)
{
    return file.len > 0 &&
           memmem(file.data, file.len, "config_info", strlen("config_info")) != NULL;
}

/* ---- folders --------------------------------------------------------------------------------- */

struct folder_listing {
    const char *default_group;
    char *root; /* the folder's real path */
    struct file_tree_walk walk;
    struct buf path;
    size_t lengths[FILE_TREE_DEPTH_MAX + 1]; /* of the path of the folder at each depth */
    struct buf files;                        /* array of struct nacos_loose_file */
    struct arena arena;
    size_t hidden;
};

/* A mounted ConfigMap has links within itself. Any other link in a checkout could publish a private
 * file of this computer. */
static bool leads_outside(const struct folder_listing *listing, const struct file_tree_entry *entry)
{
    BUF_LOCAL(link, PATH_MAX);
    char target[PATH_MAX];
    const size_t len = strlen(listing->root);
    return buf_printf(&link, "%s/%.*s%s%c", listing->root, (int)listing->lengths[entry->depth],
                      (const char *)listing->path.data, entry->name, 0) != ERR_OK ||
           realpath((const char *)link.data, target) == NULL ||
           strncmp(target, listing->root, len) != 0 || target[len] != '/';
}

/* A pipe would block. */
static enum err read_entry(const struct folder_listing *listing,
                           const struct file_tree_entry *entry, struct buf *to,
                           struct err_note *why)
{
    struct stat status;
    if (S_ISLNK(entry->status.st_mode) && leads_outside(listing, entry)) {
        return err_note_set(why, ERR_BAD_INPUT, "it is a link to no file within the folder");
    }
    const int fd = openat(entry->parent, entry->name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return err_note_set(why, ERR_IO, "%s", err_system_text(err_from_errno(errno)));
    }
    const enum err err = fstat(fd, &status) == 0 && S_ISREG(status.st_mode)
                             ? file_read_fd(fd, to, why)
                             : err_note_set(why, ERR_BAD_INPUT, "it is not a regular file");
    (void)close(fd);
    return err == ERR_OK && has_sql_extension(bytes_of_str(entry->name)) &&
                   names_table(buf_bytes(to))
               ? err_note_set(why, ERR_BAD_INPUT, "it is an SQL dump; import that file by itself")
               : err;
}

static enum err add_entry(struct folder_listing *listing, const struct file_tree_entry *entry,
                          struct err_note *note)
{
    BUF_LOCAL(content, NACOS_EXPORT_MAX);
    struct err_note why = {{0}};
    const bool is_metadata = entry->depth == 0 && (strcmp(entry->name, ".metadata.yml") == 0 ||
                                                   strcmp(entry->name, ".meta.yml") == 0);
    const bool is_folder = S_ISDIR(entry->status.st_mode);
    if (entry->name[0] == '.' && !is_metadata) {
        listing->hidden++;
        return ERR_OK;
    }
    listing->path.len = listing->lengths[entry->depth];
    if (entry->depth == 0 && !is_folder && !is_metadata) {
        TRY(buf_printf(&listing->path, "%s/", listing->default_group));
    }
    TRY(buf_printf(&listing->path, "%s%s", entry->name, is_folder ? "/" : ""));
    if (is_folder) {
        listing->lengths[entry->depth + 1] = listing->path.len;
        return file_tree_enter(&listing->walk, entry->parent, entry->name)
                   ? ERR_OK
                   : err_note_set(note, ERR_IO, "%s: %s", entry->name,
                                  err_system_text(err_from_errno(errno)));
    }
    const bool is_read = read_entry(listing, entry, &content, &why) == ERR_OK;
    const struct bytes kept =
        is_read ? buf_bytes(&content) : bytes_of(why.text, strlen(why.text) + 1);
    struct nacos_loose_file file = {
        .path = bytes_of(arena_dup(&listing->arena, buf_bytes(&listing->path)), listing->path.len),
        .content = bytes_of(arena_dup(&listing->arena, kept), kept.len)};
    file.fault = is_read ? NULL : (const char *)file.content.data;
    return file.path.data != NULL && file.content.data != NULL &&
                   buf_append(&listing->files, bytes_of(&file, sizeof(file))) == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE, "the folder has more than %d files or %d bytes",
                              NACOS_EXPORT_ENTRIES_MAX, NACOS_EXPORT_MAX);
}

static enum err read_folder(const char *path, const char *default_group,
                            struct nacos_export *export, struct err_note *note)
{
    struct folder_listing listing = {.default_group = default_group, .root = mem_alloc(PATH_MAX)};
    enum err err = ERR_OK;
    if (realpath(path, listing.root) == NULL ||
        !file_tree_enter(&listing.walk, AT_FDCWD, listing.root)) {
        listing.walk.error = errno;
    }
    buf_init(&listing.path, SIZE_MAX); /* bounded by the depth */
    buf_init(&listing.files, NACOS_EXPORT_ENTRIES_MAX * sizeof(struct nacos_loose_file));
    arena_init(&listing.arena, ARENA_CHUNK, NACOS_EXPORT_MAX);
    for (struct file_tree_entry entry; err == ERR_OK && file_tree_next(&listing.walk, &entry);) {
        err = add_entry(&listing, &entry, note);
    }
    if (err == ERR_OK && listing.walk.error != 0) {
        err = err_note_set(note, ERR_IO, "%s", err_text(err_from_errno(listing.walk.error)));
    }
    if (err == ERR_OK) {
        err = nacos_export_read_files(export, (const void *)listing.files.data,
                                      listing.files.len / sizeof(struct nacos_loose_file), note);
        export->system_files += listing.hidden;
    }
    file_tree_close(&listing.walk);
    mem_free(listing.root);
    buf_done(&listing.path);
    buf_done(&listing.files);
    arena_done(&listing.arena);
    return err;
}

/* ---- files ----------------------------------------------------------------------------------- */

static bool is_dump(struct bytes path, struct bytes file)
{
    return has_sql_extension(path) ||
           (!bytes_has_prefix(file, BYTES_LITERAL("PK")) && names_table(file));
}

int cli_nacos_read_path(const struct cli_work *work, const char *path, struct nacos_export *export)
{
    const struct nacos_cli_options *options = work->own;
    const struct bytes name = bytes_of_str(path);
    struct err_note note = {{0}};
    struct stat status;
    BUF_LOCAL(file, NACOS_EXPORT_MAX);
    if (stat(path, &status) == 0 && S_ISDIR(status.st_mode)) {
        return read_folder(path, options->group != NULL ? options->group : "DEFAULT_GROUP", export,
                           &note) == ERR_OK
                   ? CLIENT_OK
                   : reject_source(work, name, &note);
    }
    if (file_read(path, &file, &note) != ERR_OK) {
        return cli_file_failed(work->call, path, note.text, NULL);
    }
    if (options->group != NULL) {
        return cli_usage(work->call, "--group applies only to a folder");
    }
    if (is_dump(name, buf_bytes(&file))) {
        return nacos_export_read_dump(export, buf_bytes(&file), &note) == ERR_OK
                   ? CLIENT_OK
                   : reject_source(work, name, &note);
    }
    return nacos_export_read(export, buf_bytes(&file), &note) == ERR_OK
               ? CLIENT_OK
               : client_next(reject_source(work, name, &note),
                             "export the namespace again from the configuration list of Nacos's "
                             "console, or name an uncompressed SQL dump or a folder");
}

/* ---- stored documents ------------------------------------------------------------------------ */

int cli_nacos_each_key(const struct cli_work *work, struct bytes prefix, cli_kv_row_fn *visit,
                       void *context)
{
    const struct client *client = &work->client;
    char target[CLIENT_TARGET_MAX];
    struct cli_mapped_text text = {.map = NULL};
    struct http_reply reply;
    struct err_note note = {{0}};
    cli_kv_target(prefix, "?recurse&general&consistent", target);
    const enum err err = cli_mapped_text_fetch(client, bytes_of_str(target),
                                               work->options.timeout_s, &text, &reply, &note);
    if (err != ERR_OK) {
        return client_unanswered(client, err, &note);
    }
    int code =
        reply.status == 200 || cli_kv_is_none(&reply) ? CLIENT_OK : client_refused(client, &reply);
    if (reply.status == 200 && cli_kv_rows(text.text, visit, context, &note) != ERR_OK) {
        code = client_fail(client, CLIENT_FAILED, "%s", note.text);
    }
    http_reply_done(&reply);
    cli_mapped_text_done(&text);
    return code;
}

/* Dubbo's metadata describes the source's own instances. */
static enum err add_stored_document(void *export, const struct cli_kv_row *row,
                                    struct err_note *note)
{
    const struct bytes path = bytes_from(row->key, shared_config_document_root_len(row->key));
    if (!shared_config_names_one_document(row->key) || access_is_dubbo_metadata(path)) {
        return ERR_OK;
    }
    struct nacos_document_name name = {.tenant = bytes_of(path.data, bytes_find(path, '/'))};
    const struct bytes rest = bytes_from(path, name.tenant.len + 1);
    name.group = bytes_of(rest.data, bytes_find(rest, '/'));
    name.data_id = bytes_from(rest, name.group.len + 1);
    return nacos_export_add(export, name, row->value,
                            bytes_of_str(nacos_document_type(row->key, row->flags)), note);
}

int cli_nacos_read_keys(const struct cli_work *work, struct bytes root, struct nacos_export *export)
{
    struct err_note note = {{0}};
    nacos_export_begin(export);
    CLIENT_TRY(cli_nacos_each_key(work, root, add_stored_document, export));
    return nacos_export_finish(export, &note) == ERR_OK
               ? CLIENT_OK
               : client_next(reject_source(work, root, &note),
                             "check that the token may read these keys");
}
