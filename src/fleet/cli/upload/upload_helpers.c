/* Writes and removes the helper programs of presets. See upload_helpers.h. */
#include "upload/upload_helpers.h"

#include "bytes/buf_local.h"
#include "file/file.h"
#include "file/file_replace.h"
#include "file_tree/file_tree.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

/* The text of .flotilla/.gitignore, which also marks the directory as a deployment's. */
#define MARK "# flotilla deploy has written this directory, and removes it after the upload.\n*\n"

enum {
    HELPER_PATH_MAX = PATH_MAX + NAME_MAX
};

static const char *path_of(const char *dir, const char *name, char dest[HELPER_PATH_MAX])
{
    (void)snprintf(dest, HELPER_PATH_MAX, "%s/.flotilla%s%s", dir, name[0] != '\0' ? "/" : "",
                   name);
    return dest;
}

static bool is_marked(const char *dir)
{
    char path[HELPER_PATH_MAX];
    struct stat found;
    BUF_LOCAL(text, sizeof(MARK));
    return lstat(path_of(dir, "", path), &found) == 0 && S_ISDIR(found.st_mode) &&
           file_read(path_of(dir, ".gitignore", path), &text, NULL) == ERR_OK &&
           bytes_eq_str(buf_bytes(&text), MARK);
}

static int write_file(const struct client *client, const char *dir, const char *name,
                      struct bytes content)
{
    char path[HELPER_PATH_MAX];
    struct err_note note = {{0}};
    const struct file_options options = {.durability = FILE_NOT_SYNCED, .mode = 0666};
    return file_replace(path_of(dir, name, path), content, options, &note) == ERR_OK
               ? CLIENT_OK
               : client_fail(client, CLIENT_FAILED, "%s", note.text);
}

static int create_directory(const struct client *client, const char *dir)
{
    char path[HELPER_PATH_MAX];
    (void)rmdir(path_of(dir, "", path)); /* a deployment may have been killed before its mark */
    if (mkdir(path, 0777) == 0) {
        return write_file(client, dir, ".gitignore", BYTES_LITERAL(MARK));
    }
    if (errno != EEXIST) {
        return client_fail(client, CLIENT_FAILED, "cannot create %s for \"preset\": %s", path,
                           strerrordesc_np(errno));
    }
    return client_next(
        client_fail(client, CLIENT_FAILED, "%s has files that \"preset\" would replace", path),
        "remove that directory, or remove \"preset\" to keep your own copies of the helpers");
}

int upload_helpers_write(const struct client *client, const char *dir,
                         const struct preset_use *preset)
{
    if (!is_marked(dir)) {
        CLIENT_TRY(create_directory(client, dir));
    }
    for (const struct doc *at = preset->helpers; at != NULL; at = at->next) {
        const struct preset_file *file = preset_find_file(at->text, "");
        CHECK(file != NULL);
        CLIENT_TRY(write_file(client, dir, file->name, file->content));
    }
    return CLIENT_OK;
}

/* The mark goes last, so that the rest of an interrupted removal is still known as a
 * deployment's. */
static enum err remove_directory(const char *dir, struct err_note *note)
{
    char path[HELPER_PATH_MAX];
    struct file_tree_walk walk = {0};
    enum err err = ERR_OK;
    (void)file_tree_enter(&walk, AT_FDCWD, path_of(dir, "", path));
    for (struct file_tree_entry entry; err == ERR_OK && file_tree_next(&walk, &entry);) {
        if (strcmp(entry.name, ".gitignore") != 0) {
            err = file_tree_remove(path_of(dir, entry.name, path), note);
        }
    }
    file_tree_close(&walk);
    TRY(err);
    return file_tree_remove(path_of(dir, "", path), note);
}

int upload_helpers_remove(const struct client *client, const char *dir,
                          const struct preset_use *preset)
{
    struct err_note note = {{0}};
    (void)preset;
    return !is_marked(dir) || remove_directory(dir, &note) == ERR_OK
               ? CLIENT_OK
               : client_fail(client, CLIENT_OK, "warning: %s", note.text);
}
