/* Runs a command of `prepare` in a child process, and waits for it. */
#include "upload/upload_prepare.h"

#include "image_config/image_config.h"
#include "process/program.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

enum {
    EXIT_NOT_FOUND = 127
};

int upload_prepare_lock(const struct client *client, const char *dir)
{
    /* A deployment that a command of `prepare` has started would wait for its own parent. */
    const bool is_nested = getenv("FLOTILLA_RUNTIMES") != NULL;
    const int fd = is_nested ? -1 : open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        (void)client_fail(client, CLIENT_OK, "waiting for another deployment's build in %s", dir);
        (void)TEMP_FAILURE_RETRY(flock(fd, LOCK_EX));
    }
    return fd;
}

int upload_prepare_run(const struct client *client, struct bytes command, const char *dir,
                       const char *architectures, const char *runtimes)
{
    struct err_note note = {{0}};
    char commonest[NAME_MAX];
    char all[PATH_MAX];
    char versions[PATH_MAX];
    pid_t pid = 0;
    const struct bytes first = bytes_of(architectures, strcspn(architectures, " "));
    (void)snprintf(commonest, sizeof(commonest), "FLOTILLA_ARCH=%.*s",
                   BYTES_PRINT(image_architecture(first)));
    (void)snprintf(all, sizeof(all), "FLOTILLA_ARCHITECTURES=%s", architectures);
    (void)snprintf(versions, sizeof(versions), "FLOTILLA_RUNTIMES=%s", runtimes);
    char *text = mem_alloc(command.len + 1);
    bytes_copy(text, command);
    const struct program_options shell = {.argv = (const char *const[]){"sh", "-c", text, NULL},
                                          .path = "/bin/sh",
                                          .variables =
                                              (const char *const[]){commonest, all, versions, NULL},
                                          .cwd = dir,
                                          .output = STDERR_FILENO,
                                          .inherits_descriptors = true};
    const enum err err = program_start(&shell, &pid, &note);
    mem_free(text);
    if (err != ERR_OK) {
        return client_fail(client, CLIENT_FAILED, "the command in \"prepare\" failed: %s",
                           note.text);
    }
    const int code = program_wait(pid);
    if (code == 0) {
        return CLIENT_OK;
    }
    (void)client_fail(client, CLIENT_FAILED,
                      "the command in \"prepare\" %s %d; nothing was deployed",
                      code > 0 ? "exited with code" : "was killed by signal", abs(code));
    return client_next(CLIENT_FAILED, "%s",
                       code == EXIT_NOT_FOUND
                           ? "install the missing program on this machine, where \"prepare\" runs"
                           : "fix the error above, and run flotilla deploy again");
}
