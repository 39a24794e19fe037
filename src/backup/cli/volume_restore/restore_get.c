/* Implements `flotilla backups get`, which writes a file, a directory or a dump as its output. */
#include "archive/tar_reader.h"
#include "file/file.h"
#include "volume_restore/volume_restore_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

enum {
    CHUNK_BYTES = 128 * TAR_BLOCK
};

struct archive_input {
    int fd;
    int output;
    bool is_past_head;
    struct buf head; /* the headers of the first member */
    struct tar_reader reader;
    uint8_t *chunk; /* CHUNK_BYTES long */
};

static enum err read_archive(void *self, uint8_t *dest, size_t max, size_t *ret_len)
{
    struct archive_input *input = self;
    const ssize_t len = read(input->fd, dest, max);
    TRY(len >= 0 ? ERR_OK : ERR_IO);
    *ret_len = (size_t)len;
    return input->is_past_head ? ERR_OK : buf_append(&input->head, bytes_of(dest, *ret_len));
}

/* Writes the file `path` if the archive begins with it, or else the whole archive. */
static enum err write_file_or_archive(struct offsite_command_context *o,
                                      struct archive_input *input, char *path)
{
    const struct tar_header *member = &input->reader.member;
    TRY(tar_reader_next(&input->reader));
    input->is_past_head = true;
    char *name = offsite_alloc(o, member->name.len + 1);
    TRY(bytes_to_cstr(member->name, name, member->name.len + 1));
    const bool is_file = !input->reader.is_at_end && member->type == TAR_FILE &&
                         tar_confine_path(name, SIZE_MAX) && tar_confine_path(path, SIZE_MAX) &&
                         strcmp(name, path) == 0;
    TRY(is_file ? ERR_OK : file_write_fd(input->output, buf_bytes(&input->head)));
    size_t len = 1;
    for (uint64_t left = is_file ? member->size : 0; left > 0; left -= len) {
        len = min_u64(left, CHUNK_BYTES);
        TRY(tar_reader_read(&input->reader, input->chunk, len));
        TRY(file_write_fd(input->output, bytes_of(input->chunk, len)));
    }
    while (len > 0) {
        TRY(read_archive(input, input->chunk, CHUNK_BYTES, &len));
        TRY(is_file ? ERR_OK : file_write_fd(input->output, bytes_of(input->chunk, len)));
    }
    return ERR_OK;
}

/* Runs in a child process, so that the data needs no space on a disk. */
static int unpack_to_output(struct offsite_command_context *o, int from, int to, const char *path)
{
    struct archive_input *input = offsite_alloc(o, sizeof(*input));
    char *copy = offsite_alloc(o, strlen(path) + 1);
    struct err_note note = {{0}};
    memcpy(copy, path, strlen(path) + 1);
    *input =
        (struct archive_input){.fd = from, .output = to, .chunk = offsite_alloc(o, CHUNK_BYTES)};
    buf_init(&input->head, SIZE_MAX);
    tar_reader_init(&input->reader, (struct tar_reader_options){.read = read_archive,
                                                                .self = input,
                                                                .path_bytes_max = CHUNK_BYTES,
                                                                .note = &note});
    const enum err err = write_file_or_archive(o, input, copy + strspn(copy, "/"));
    if (err != ERR_OK && input->is_past_head) { /* before that, the parent explains the failure */
        (void)client_fail(o->client, CLIENT_FAILED, "cannot write the output: %s",
                          note.text[0] != '\0' ? note.text : err_text(err));
    }
    return err == ERR_OK ? CLIENT_OK : CLIENT_FAILED;
}

static int get_path(struct offsite_command_context *o, const char *label, const json_t *files,
                    const char *path, int to)
{
    int ends[2];
    const pid_t pid = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;
    if (pid < 0) {
        return client_fail(o->client, CLIENT_FAILED, "cannot start a process: %s",
                           strerrordesc_np(errno));
    }
    (void)close(ends[pid == 0]);
    if (pid == 0) {
        _exit(unpack_to_output(o, ends[0], to, path));
    }
    const int code = offsite_fetch_path(o, label, files, path, ends[1]);
    (void)close(ends[1]);
    return offsite_wait_for_child(pid) == CLIENT_OK ? code : CLIENT_FAILED;
}

/* Of a service's volumes, --dump means the one with the dump. */
static const char *choose_volume(const struct restore_plan *plan, json_t *names)
{
    OFFSITE_FOREACH_KEY (at, names) {
        const json_t *part = json_object_get(plan->parts, json_object_iter_key(at));
        if (json_object_size(names) == 1 || (plan->o->options->dump && offsite_is_dump(part))) {
            return json_object_iter_key(at);
        }
    }
    return NULL;
}

int volume_restore_get(struct offsite_command_context *o)
{
    struct restore_plan plan;
    json_t *names = offsite_keep_json_until_exit(o, json_object());
    if (o->options->dump && o->arg_count > 1) {
        return cli_usage(o->work->call, "--dump cannot be combined with a path");
    }
    /* Messages go to standard error, since the data goes to standard output. */
    const int output = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    if (output < 0 || dup2(STDERR_FILENO, STDOUT_FILENO) < 0) {
        return client_fail(o->client, CLIENT_FAILED, "cannot use standard output: %s",
                           strerrordesc_np(errno));
    }
    offsite_allow_stale_reads(o);
    CLIENT_TRY(restore_plan_init(o, &plan));
    CLIENT_TRY(restore_resolve_argument(&plan, o->args[0], names));
    CLIENT_TRY(restore_choose_parts(&plan, names));
    const char *name = choose_volume(&plan, names);
    if (name == NULL) {
        return cli_usage(o->work->call, "%s has several volumes: name one, such as %s", o->args[0],
                         json_object_iter_key(json_object_iter(names)));
    }
    CLIENT_TRY(restore_avoid_failed_parts(
        &plan, offsite_keep_json_until_exit(o, json_pack("{s:b}", name, true))));
    const json_t *part = restore_find_part(&plan, name);
    const char *label = offsite_sprintf(o, "volume %s", name);
    CLIENT_TRY(part != NULL ? CLIENT_OK : CLIENT_FAILED);
    if (o->options->dump ? !offsite_is_dump(part) : offsite_files_of(part) == NULL) {
        return client_fail(o->client, CLIENT_FAILED, "the backup of %s has %s", label,
                           o->options->dump ? "files, but no dump: leave out --dump"
                                            : "only a dump: add --dump");
    }
    offsite_print("The backup of %s is from %s.%s", label,
                  offsite_format_age(o, client_text(part, "time")),
                  offsite_is_dump(part) && !o->options->dump
                      ? " Its database is not among the files; --dump writes that."
                      : "");
    part = o->options->dump ? part : offsite_files_of(part);
    return o->arg_count > 1 ? get_path(o, label, part, o->args[1], output)
                            : offsite_fetch_part(o, label, part, output);
}
