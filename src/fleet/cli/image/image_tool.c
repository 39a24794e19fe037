/* Runs other programs for the image module, and manages their temporary directory. */
#include "file/file.h"
#include "image/image_priv.h"
#include "process/program.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int image_make_temp_dir(struct image *image)
{
    /* Images are large, and /tmp is often kept in memory. */
    const char *parent = getenv("TMPDIR");
    parent = parent == NULL || parent[0] == '\0' ? "/var/tmp" : parent;
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/flotilla-image-XXXXXX", parent);
    if (mkdtemp(path) == NULL || realpath(path, image->dir) == NULL ||
        !file_tree_cleaner_start(&image->cleaner, image->dir)) {
        return client_fail(image->request.client, CLIENT_FAILED,
                           "cannot create a temporary directory in %s (TMPDIR): %s", parent,
                           strerrordesc_np(errno));
    }
    return CLIENT_OK;
}

void image_close(struct image *image)
{
    file_tree_cleaner_finish(&image->cleaner);
    arena_done(&image->arena);
}

const char *image_temp_path(const struct image *image, const char *prefix, const char *name,
                            char dest[IMAGE_PATH_MAX])
{
    (void)snprintf(dest, IMAGE_PATH_MAX, "%s%s/%s", prefix, image->dir, name);
    return dest;
}

void image_read_temp_file(const struct image *image, const char *name, struct buf *ret_text)
{
    char path[IMAGE_PATH_MAX];
    buf_init(ret_text, IMAGE_CONFIG_BYTES_MAX);
    if (file_read(image_temp_path(image, "", name, path), ret_text, NULL) != ERR_OK) {
        buf_clear(ret_text);
    }
}

bool image_tool_exists(const char *program)
{
    const char *dirs = getenv("PATH");
    char path[PATH_MAX];
    for (dirs = dirs != NULL ? dirs : "/usr/bin"; *dirs != '\0'; dirs += *dirs == ':' ? 1 : 0) {
        const size_t len = strcspn(dirs, ":");
        (void)snprintf(path, sizeof(path), "%.*s/%s", (int)len, dirs, program);
        if (access(path, X_OK) == 0) {
            return true;
        }
        dirs += len;
    }
    return false;
}

/* Returns a new descriptor of the temporary file `name`, or of standard error if that is NULL. */
static int open_tool_output(const struct image *image, const char *name)
{
    char path[IMAGE_PATH_MAX];
    return name == NULL ? fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1)
                        : open(image_temp_path(image, "", name, path),
                               O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
}

bool image_tool_run(const struct image *image, const struct image_subprocess_spec *tool)
{
    struct err_note note = {{0}};
    pid_t pid = 0;
    const struct program_options options = {.argv = tool->argv,
                                            .cwd = tool->cwd,
                                            .output = open_tool_output(image, tool->output),
                                            .errors = open_tool_output(image, tool->errors)};
    if (program_start(&options, &pid, &note) != ERR_OK) {
        (void)client_fail(image->request.client, CLIENT_FAILED, "%s", note.text);
    }
    (void)close(options.output);
    (void)close(options.errors);
    return program_wait(pid) == 0;
}
