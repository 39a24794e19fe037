/* Prepares a user's own dump for `flotilla backups load`, before any service is stopped. */
#include "fleet_cli/cli_volume.h"
#include "json_in/json_member.h"
#include "manifest/manifest_database.h"
#include "offsite/offsite_loader.h"
#include "recipe/recipe.h"
#include "volume_restore/volume_restore_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    HEAD_BYTES = 512
};

struct dump_file {
    const char *path;
    uint64_t size;
    struct bytes head;
};

static int read_head(struct offsite_command_context *o, const char *path, struct dump_file *file)
{
    uint8_t *head = offsite_alloc(o, HEAD_BYTES);
    struct stat status = {0};
    const int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    const ssize_t len = fd >= 0 && fstat(fd, &status) == 0 ? pread(fd, head, HEAD_BYTES, 0) : -1;
    const char *cause = len == 0          ? "the file is empty"
                        : errno == ESPIPE ? "save the dump as a file first"
                                          : strerrordesc_np(errno);
    (void)close(fd);
    *file = (struct dump_file){path, (uint64_t)status.st_size,
                               bytes_of(head, len > 0 ? (size_t)len : 0)};
    return len > 0 ? CLIENT_OK : client_fail(o->client, CLIENT_FAILED, "%s: %s", path, cause);
}

static int decompress(struct offsite_command_context *o, struct dump_file *file)
{
    const char *path = offsite_sprintf(o, "%s/dump", o->dir);
    const struct offsite_child_process_spec gzip = {
        .argv = OFFSITE_ARGS("gzip", "--decompress", "--stdout", "--", file->path),
        .output = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600),
        .activity = "decompressing the dump"};
    const bool is_written = gzip.output >= 0 && offsite_run_child(o, &gzip) == CLIENT_OK;
    (void)close(gzip.output);
    return is_written ? read_head(o, path, file)
                      : client_fail(o->client, CLIENT_FAILED, "cannot decompress %s into %s",
                                    file->path, o->dir);
}

/* A client that gets binary data in place of SQL may skip it without an error. */
static int read_dump_file(struct offsite_command_context *o, const char *path,
                          struct dump_file *file)
{
    CLIENT_TRY(read_head(o, path, file));
    CLIENT_TRY(bytes_has_prefix(file->head, BYTES_LITERAL("\x1f\x8b")) ? decompress(o, file)
                                                                       : CLIENT_OK);
    if (bytes_has_prefix(file->head, BYTES_LITERAL("\xff\xfe"))) {
        return client_next(client_fail(o->client, CLIENT_FAILED,
                                       "%s is in UTF-16, as after the > of PowerShell", path),
                           "let the dump program write the file itself, as with pg_dump --file");
    }
    return bytes_find(file->head, 0) == file->head.len ||
                   bytes_has_prefix(file->head, BYTES_LITERAL("PGDMP")) ||
                   bytes_has_prefix(file->head, BYTES_LITERAL("REDIS"))
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED,
                             "%s is neither SQL, nor the custom format of pg_dump, nor an RDB "
                             "file; only gzip is decompressed",
                             path);
}

/* Sets `*ret_part` if the volume has the data of a service with a recipe. */
static int find_recipe(struct offsite_command_context *o, const json_t *volume, json_t **ret_part)
{
    JSON_IN_FOREACH (service, json_object_get(volume, "services")) {
        const char *name = client_text(service, "name");
        struct recipe_command command;
        json_t *release = NULL;
        if (bytes_has_prefix(bytes_of_str(name), BYTES_LITERAL(RESTORE_LOADER_PREFIX))) {
            continue;
        }
        CLIENT_TRY(offsite_current_release(o, name, &release));
        const json_t *file = json_object_get(release, "file");
        if (offsite_is_first_volume_of_service(file, client_text(volume, "name")) &&
            recipe_parse_command(json_member_text(json_object_get(file, "backup"), "restore"),
                                 &command)) {
            *ret_part = offsite_keep_json_until_exit(
                o, json_pack("{s:s,s:s}", "service", name, "load",
                             offsite_sprintf(o, MANIFEST_RECIPE_COMMAND "%.*s load",
                                             BYTES_PRINT(command.recipe))));
        }
    }
    return CLIENT_OK;
}

int restore_choose_own_dump(struct restore_plan *plan, json_t *names, const char *path)
{
    struct offsite_command_context *o = plan->o;
    struct dump_file file = {0};
    OFFSITE_FOREACH_KEY (at, names) {
        json_t *part = NULL;
        CLIENT_TRY(find_recipe(o, cli_volume_find(plan->volumes, json_object_iter_key(at)), &part));
        (void)json_object_set(plan->parts, json_object_iter_key(at), part);
    }
    if (json_object_size(plan->parts) != 1) {
        return client_fail(o->client, CLIENT_FAILED,
                           "%s is not one deployed service with the key \"database\"", o->args[0]);
    }
    CLIENT_TRY(read_dump_file(o, path, &file));
    void *only = json_object_iter(plan->parts);
    (void)json_object_set_new(json_object_iter_value(only), "file", json_string_nocheck(file.path));
    (void)json_object_clear(names);
    (void)json_object_set(names, json_object_iter_key(only), json_true());
    offsite_print("Volume %s gets the %s of this dump, in place of all its data.",
                  json_object_iter_key(only), offsite_format_size(o, file.size));
    return CLIENT_OK;
}
