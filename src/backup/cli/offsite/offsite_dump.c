/* Runs a service's backup commands, and recognizes dumps without data. */
#include "offsite/offsite.h"

#include "backup_script/backup_script.h"
#include "bytes/buf_local.h"
#include "file/file.h"
#include "recipe/recipe.h"

enum {
    DUMP_HEAD_BYTES = 512 /* a compressed stream without data is shorter */
};

/* The first bytes of a dump, which have been read before restic starts. */
struct dump_head {
    struct offsite_filter filter;
    struct offsite_command_context *o;
    const char *label;
    size_t len;
    uint8_t data[DUMP_HEAD_BYTES];
};

static const char *wrap_pipelines(struct offsite_command_context *o, const char *service,
                                  const char *command, enum offsite_checked_stages stages)
{
    bool is_complete = false;
    BUF_LOCAL(wrapped, SIZE_MAX);
    CHECK_OK(backup_script_wrap(command, stages == OFFSITE_ALL_STAGES, &wrapped, &is_complete));
    if (!is_complete) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: a backup command of %s has a pipeline whose stages cannot be "
                          "checked: use POSIX syntax, and move the pipeline out of quotes",
                          service);
    }
    return offsite_sprintf(o, "%.*s", BYTES_PRINT(buf_bytes(&wrapped)));
}

struct offsite_child_process_spec offsite_shell_spec(struct offsite_command_context *o,
                                                     const char *service, const char *script)
{
    const char *const args[] = {"/bin/sh", "-c", script, NULL};
    return (struct offsite_child_process_spec){
        .argv = memcpy(offsite_alloc(o, sizeof(args)), args, sizeof(args)), .service = service};
}

/* The shell splits the arguments into words. A recipe's script checks its own pipelines. */
static struct offsite_child_process_spec recipe_command_spec(struct offsite_command_context *o,
                                                             const char *service,
                                                             const struct recipe_command *command)
{
    const char *script = recipe_script(command->recipe);
    return offsite_shell_spec(
        o, service,
        offsite_sprintf(o, RECIPE_PROGRAM_FORMAT, BYTES_PRINT(command->arguments), script));
}

struct offsite_child_process_spec offsite_service_command_spec(struct offsite_command_context *o,
                                                               const char *service,
                                                               const char *command,
                                                               enum offsite_checked_stages stages)
{
    struct recipe_command recipe;
    if (recipe_parse_command(bytes_of_str(command), &recipe)) {
        return recipe_command_spec(o, service, &recipe);
    }
    if (stages == OFFSITE_NO_STAGES || strchr(command, '|') == NULL) {
        return offsite_shell_spec(o, service, command);
    }
    const char *const args[] = {"/bin/sh",
                                "-c",
                                BACKUP_SCRIPT_RUNNER,
                                "sh",
                                wrap_pipelines(o, service, command, stages),
                                "/bin/sh",
                                "/bin/bash",
                                "bash",
                                NULL};
    return (struct offsite_child_process_spec){
        .argv = memcpy(offsite_alloc(o, sizeof(args)), args, sizeof(args)), .service = service};
}

static bool is_empty_dump(struct bytes dump)
{
    /* Each format has a magic number, and `proof` at `offset` only if it has no data. */
    const struct {
        struct bytes magic;
        size_t offset;
        struct bytes proof;
    } formats[] = {
        /* gzip ends with the checksum and the size of the data. */
        {BYTES_LITERAL("\x1f\x8b"), dump.len - 8, BYTES_LITERAL("\0\0\0\0\0\0\0\0")},
        {BYTES_LITERAL("\x28\xb5\x2f\xfd"), 6, BYTES_LITERAL("\x01\0\0")}, /* zstd */
        {BYTES_LITERAL("\xfd\x37zXZ"), 12, BYTES_LITERAL("\0\0")},
        {BYTES_LITERAL("BZh"), 4, BYTES_LITERAL("\x17\x72\x45\x38\x50\x90")},
        {BYTES_LITERAL("\x04\x22\x4d\x18"), 7, BYTES_LITERAL("\0\0\0\0")}, /* lz4 */
    };

    for (size_t i = 0; i < COUNT_OF(formats); i++) {
        if (bytes_has_prefix(dump, formats[i].magic) && formats[i].offset < dump.len &&
            bytes_has_prefix(bytes_from(dump, formats[i].offset), formats[i].proof)) {
            return true;
        }
    }
    return dump.len == 0;
}

static bool copy_head_and_rest(struct offsite_filter *filter, int from, int to, uint64_t *ret_bytes)
{
    const struct dump_head *head = CONTAINER_OF(filter, struct dump_head, filter);
    const bool ok = file_write_fd(to, bytes_of(head->data, head->len)) == ERR_OK &&
                    offsite_copy_fd_with_progress(head->o, head->label, from, to, ret_bytes);
    *ret_bytes += head->len;
    return ok;
}

int offsite_store_dump(struct offsite_command_context *o, const char *label, int from, json_t *part)
{
    struct dump_head head = {{copy_head_and_rest}, o, label, 0, {0}};
    for (ssize_t got = 1; got > 0 && head.len < sizeof(head.data); head.len += (size_t)got) {
        got = offsite_read_with_idle_timeout(o, from, head.data + head.len,
                                             sizeof(head.data) - head.len);
        if (got < 0) {
            return client_fail(o->client, CLIENT_FAILED, "%s: %s", label, offsite_read_error(o));
        }
    }
    return head.len < sizeof(head.data) && is_empty_dump(bytes_of(head.data, head.len))
               ? CLIENT_FAILED
               : offsite_store_stream(o, label, from, &head.filter, part);
}
