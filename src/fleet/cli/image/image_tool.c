/* Runs other programs for the image module, and manages their temporary directory. */
#include "file/file.h"
#include "image/image_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

/* Starts a program with default signal handling, and destroys `files`. Returns 0 on failure. */
static pid_t start_tool(const char *const *argv, posix_spawn_file_actions_t *files, short flags)
{
    posix_spawnattr_t how;
    sigset_t none;
    sigset_t pipe;
    pid_t child = 0;
    (void)sigemptyset(&none);
    pipe = none;
    (void)sigaddset(&pipe, SIGPIPE);
    (void)fflush(stdout);
    flags |= POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF;
    int rc = posix_spawnattr_init(&how) | posix_spawnattr_setsigmask(&how, &none) |
             posix_spawnattr_setsigdefault(&how, &pipe) | posix_spawnattr_setflags(&how, flags);
    rc = rc != 0
             ? ENOMEM
             : posix_spawnp(&child, argv[0], files, &how, (char *const *)(uintptr_t)argv, environ);
    (void)posix_spawn_file_actions_destroy(files);
    (void)posix_spawnattr_destroy(&how);
    errno = rc;
    return rc == 0 ? child : 0;
}

int image_make_temp_dir(struct image *image)
{
    const char *const cleaner[] = {"/bin/sh", "-c", "read end; exec /bin/rm -rf -- \"$0\"",
                                   image->dir, NULL};
    /* Images are large, and /tmp is often kept in memory. */
    const char *parent = getenv("TMPDIR");
    parent = parent == NULL || parent[0] == '\0' ? "/var/tmp" : parent;
    char path[PATH_MAX];
    int ends[2] = {-1, -1};
    posix_spawn_file_actions_t files;
    (void)snprintf(path, sizeof(path), "%s/flotilla-image-XXXXXX", parent);
    if (mkdtemp(path) != NULL && realpath(path, image->dir) != NULL &&
        pipe2(ends, O_CLOEXEC) == 0) {
        check_allocated((posix_spawn_file_actions_init(&files) |
                         posix_spawn_file_actions_adddup2(&files, ends[0], STDIN_FILENO)) == 0);
        image->cleaner = start_tool(cleaner, &files, POSIX_SPAWN_SETSID);
        image->cleaner_fd = ends[1];
    }
    const int code = image->cleaner > 0
                         ? CLIENT_OK
                         : client_fail(image->request.client, CLIENT_FAILED,
                                       "cannot create a temporary directory in %s (TMPDIR): %s",
                                       parent, strerrordesc_np(errno));
    if (ends[0] >= 0) {
        (void)close(ends[0]);
    }
    return code;
}

void image_close(struct image *image)
{
    if (image->cleaner > 0) {
        (void)close(image->cleaner_fd);
        (void)waitpid(image->cleaner, NULL, 0);
    }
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

static int redirect_tool_output(const struct image *image, posix_spawn_file_actions_t *files,
                                int fd, const char *name)
{
    char path[IMAGE_PATH_MAX];
    return name == NULL
               ? posix_spawn_file_actions_adddup2(files, STDERR_FILENO, fd)
               : posix_spawn_file_actions_addopen(files, fd, image_temp_path(image, "", name, path),
                                                  O_WRONLY | O_CREAT | O_TRUNC, 0600);
}

bool image_tool_run(const struct image *image, const struct image_subprocess_spec *tool)
{
    posix_spawn_file_actions_t files;
    int status = 0;
    check_allocated(
        posix_spawn_file_actions_init(&files) == 0 &&
        redirect_tool_output(image, &files, STDOUT_FILENO, tool->output) == 0 &&
        redirect_tool_output(image, &files, STDERR_FILENO, tool->errors) == 0 &&
        (tool->cwd == NULL || posix_spawn_file_actions_addchdir_np(&files, tool->cwd) == 0));
    const pid_t child = start_tool(tool->argv, &files, 0);
    if (child == 0) {
        (void)client_fail(image->request.client, CLIENT_FAILED, "cannot run %s in %s: %s",
                          tool->argv[0], tool->cwd != NULL ? tool->cwd : ".",
                          strerrordesc_np(errno));
    }
    return child > 0 && waitpid(child, &status, 0) == child && status == 0;
}
