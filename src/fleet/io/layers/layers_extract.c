/* Extracts a layer's archive with bsdtar, which handles the tar dialects and the compression.
 *
 * bsdtar runs as root of a user namespace with the containers' ID mapping, and changes its root to
 * the layer. So the kernel shifts the owners and refuses devices, and a bug in bsdtar gives an
 * archive no more than a container's IDs. */
#include "file/file.h"
#include "layers/layers_priv.h"
#include "process/descriptors.h"
#include "text/text.h"

#include <errno.h>
#include <grp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    CONTAINER_IDS = 65536,
    LAYER_GIB_MAX = 256,
    SPARE_INODES = 1024,
    LIMIT_CHECK_MS = 20,
    BSDTAR_NICE = 5,
    BSDTAR_MEMORY_MAX = 1024 * 1024 * 1024,
    EXIT_NO_IDS = 126,
    EXIT_NO_PROGRAM = 127,
    MESSAGE_MAX = 8192
};

struct layer_extraction {
    struct artifact_store_op *task;
    pid_t child;
    int output; /* socket to bsdtar's standard output and standard error */
    char line[MESSAGE_MAX];
    size_t line_len;
    bool has_finished;        /* bsdtar has reached the end, after errors */
    char fault[ERR_NOTE_MAX]; /* bsdtar's first message that is not harmless */
};

/* ---- the child ------------------------------------------------------------------------------- */

static _Noreturn void exec_bsdtar(int files, int archive, int output)
{
    static const char *const ARGV[] = {
        "bsdtar",       "-xpf",        "-",         "--chroot",    "--numeric-owner",
        "--same-owner", "--no-xattrs", "--no-acls", "--no-fflags", NULL};
    /* In the C locale, bsdtar keeps the bytes of names; in others it normalizes them. */
    static const char *const ENVIRONMENT[] = {"LC_ALL=C", NULL};
    const struct rlimit memory = {BSDTAR_MEMORY_MAX, BSDTAR_MEMORY_MAX};
    const pid_t parent = getppid();
    char go = 0;
    /* The parent sends a byte once it has mapped the IDs. */
    if (dup2(output, STDOUT_FILENO) < 0 || dup2(output, STDERR_FILENO) < 0 ||
        dup2(archive, STDIN_FILENO) < 0 || lseek(archive, 0, SEEK_SET) != 0 ||
        read(output, &go, 1) != 1 || fchdir(files) != 0 || setgroups(0, NULL) != 0 ||
        setresgid(CONTAINER_IDS, CONTAINER_IDS, CONTAINER_IDS) != 0 || setresuid(0, 0, 0) != 0 ||
        prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent ||
        prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || !descriptors_close_from(STDERR_FILENO + 1)) {
        _exit(EXIT_NO_IDS);
    }
    (void)setpriority(PRIO_PROCESS, 0, BSDTAR_NICE);
    (void)setrlimit(RLIMIT_AS, &memory);
    (void)execvpe(ARGV[0], (char *const *)(uintptr_t)ARGV, (char *const *)(uintptr_t)ENVIRONMENT);
    _exit(EXIT_NO_PROGRAM);
}

/* The extra group ID is bsdtar's own, so the directories that it creates unasked get that group. */
static bool write_id_map(pid_t child, const char *file, bool has_extra)
{
    char path[64];
    char map[64];
    (void)snprintf(path, sizeof(path), "/proc/%d/%s", (int)child, file);
    int len = snprintf(map, sizeof(map), "0 %d %d\n", MANIFEST_CONTAINER_ID_BASE, CONTAINER_IDS);
    if (has_extra) {
        len += snprintf(map + len, sizeof(map) - (size_t)len, "%d %d 1\n", CONTAINER_IDS,
                        LAYERS_IMPLIED_GROUP);
    }
    const int fd = open(path, O_WRONLY | O_CLOEXEC);
    const bool ok = fd >= 0 && write(fd, map, (size_t)len) == len;
    layers_close_fd(fd);
    return ok;
}

static enum err start_bsdtar(struct layer_extraction *self, int files, int archive)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        return layers_errno_error("cannot start bsdtar", &self->task->note);
    }
    self->output = pair[0];
    self->child = (pid_t)syscall(SYS_clone, CLONE_NEWUSER | SIGCHLD, NULL, NULL, NULL, NULL);
    if (self->child == 0) {
        layers_close_fd(pair[0]);
        exec_bsdtar(files, archive, pair[1]);
    }
    layers_close_fd(pair[1]);
    if (self->child < 0 || !write_id_map(self->child, "uid_map", false) ||
        !write_id_map(self->child, "gid_map", true) ||
        send(self->output, "", 1, MSG_NOSIGNAL) != 1) {
        return err_note_set(&self->task->note, ERR_IO,
                            "cannot create a user namespace: %s. Check the sysctl "
                            "user.max_user_namespaces and the unit's RestrictNamespaces",
                            strerrordesc_np(errno));
    }
    return ERR_OK;
}

/* ---- the parent ------------------------------------------------------------------------------ */

/* bsdtar exits with 1 after any problem, so its messages decide. An unknown message is an error. */
static void classify_bsdtar_message(struct layer_extraction *self)
{
    static const char *const HARMLESS[][2] = {
        {"bsdtar: Removing leading ", ""},
        {" can't be converted from ", "to current locale."},
        /* an ID above 65535; the file belongs to the container's root instead, without setuid */
        {": Can't set user=", ": Invalid argument"},
        {": Can't make file S", "ID"},
        {": Can't restore S", "ID bit"},
        /* a device */
        {": Can't create '", ": Operation not permitted"}};
    const char *line = self->line;
    self->line[self->line_len] = '\0';
    self->line_len = 0;
    bool is_harmless = self->has_finished =
        strcmp(line, "bsdtar: Error exit delayed from previous errors.") == 0;
    for (size_t i = 0; i < COUNT_OF(HARMLESS); i++) {
        const char *at = strstr(line, HARMLESS[i][0]);
        is_harmless = is_harmless || (at != NULL && strstr(at, HARMLESS[i][1]) != NULL);
    }
    if (!is_harmless && self->fault[0] == '\0') {
        (void)snprintf(self->fault, sizeof(self->fault), "%.120s", line);
    }
}

/* Returns false at the end of the output. */
static bool read_bsdtar_output(struct layer_extraction *self)
{
    char piece[1024];
    const ssize_t len = read(self->output, piece, sizeof(piece));
    for (ssize_t i = 0; i < len; i++) {
        if (piece[i] == '\n') {
            classify_bsdtar_message(self);
        } else if (self->line_len + 1 < sizeof(self->line)) {
            self->line[self->line_len++] = piece[i];
        }
    }
    return len > 0;
}

/* Returns how many bytes a process has written, or 0 if the kernel does not count them. */
static uint64_t read_process_bytes_written(pid_t child)
{
    static const char KEY[] = "wchar: ";
    char path[32];
    struct buf text;
    uint64_t written = 0;
    (void)snprintf(path, sizeof(path), "/proc/%d/io", (int)child);
    buf_init(&text, 4096);
    const uint8_t *at = file_read(path, &text, NULL) == ERR_OK && text.len > 0
                            ? memmem(text.data, text.len, KEY, strlen(KEY))
                            : NULL;
    if (at != NULL) {
        struct bytes value = bytes_from(buf_bytes(&text), (size_t)(at - text.data) + strlen(KEY));
        value.len = bytes_find(value, '\n');
        written = text_parse_u64(value, &written) == ERR_OK ? written : 0;
    }
    buf_done(&text);
    return written;
}

static enum err enforce_disk_limits_on_bsdtar(const struct layer_extraction *self)
{
    struct artifact_store_op *task = self->task;
    struct artifact_store_op at_once = *task;
    struct statvfs fs;
    at_once.space_timeout = 0;
    if (artifact_store_wait_for_space(&at_once, 0, NULL) != ERR_OK) {
        /* Logs and unused releases are being deleted to make space. */
        (void)kill(self->child, SIGSTOP);
        TRY(artifact_store_wait_for_space(task, 0, &task->note));
        (void)kill(self->child, SIGCONT);
    }
    if (statvfs(".", &fs) == 0 && fs.f_files > 0 && fs.f_favail < SPARE_INODES) {
        return err_note_set(&task->note, ERR_NO_SPACE, "the disk has no free inodes (df -i)");
    }
    if (read_process_bytes_written(self->child) >> 30 >= LAYER_GIB_MAX) {
        return err_note_set(&task->note, ERR_BAD_INPUT,
                            "the layer exceeds %d GiB when unpacked. Split it", LAYER_GIB_MAX);
    }
    return ERR_OK;
}

static enum err watch_bsdtar(struct layer_extraction *self, int server)
{
    for (bool is_running = true; is_running;) {
        struct pollfd polls[] = {{self->output, POLLIN, 0}, {server, POLLIN, 0}};
        (void)poll(polls, COUNT_OF(polls), LIMIT_CHECK_MS);
        if (polls[1].revents != 0) {
            return ERR_CANCELED;
        }
        is_running = polls[0].revents == 0 || read_bsdtar_output(self);
        TRY(enforce_disk_limits_on_bsdtar(self));
    }
    return ERR_OK;
}

static enum err check_bsdtar_exit(const struct layer_extraction *self, int status)
{
    struct err_note *note = &self->task->note;
    if (WIFSIGNALED(status)) {
        return err_note_set(note, ERR_IO, "bsdtar was killed by signal %d", WTERMSIG(status));
    }
    const int code = WEXITSTATUS(status);
    if (code == EXIT_NO_IDS) {
        return err_note_set(note, ERR_IO,
                            "cannot become the containers' root user. Check that no security "
                            "module restricts user namespaces");
    }
    if (code == EXIT_NO_PROGRAM) {
        return err_note_set(note, ERR_IO,
                            "bsdtar is not installed on this node: apt install libarchive-tools");
    }
    if (code == 0 || (code == 1 && self->has_finished && self->fault[0] == '\0')) {
        return ERR_OK;
    }
    if (strstr(self->fault, "No space left") != NULL) {
        return err_note_set(note, ERR_NO_SPACE, "not enough disk space");
    }
    return err_note_set(note, ERR_BAD_INPUT,
                        "the layer is corrupt or unsafe (%s). Rebuild the image", self->fault);
}

enum err layers_extract(int dir, int archive, int server, struct artifact_store_op *task)
{
    struct layer_extraction self = {.task = task, .child = -1, .output = -1};
    int status = 0;
    TRY(artifact_store_wait_for_space(task, task->bytes, &task->note));
    const int files =
        mkdirat(dir, LAYERS_FILES, 0755) == 0 ? openat(dir, LAYERS_FILES, LAYERS_DIR_FLAGS) : -1;
    enum err err =
        files >= 0 && fchown(files, MANIFEST_CONTAINER_ID_BASE, MANIFEST_CONTAINER_ID_BASE) == 0
            ? start_bsdtar(&self, files, archive)
            : layers_errno_error("cannot create a directory for the containers' root user",
                                 &task->note);
    if (err == ERR_OK) {
        err = watch_bsdtar(&self, server);
    }
    if (self.child > 0) {
        if (err != ERR_OK) {
            (void)kill(self.child, SIGKILL);
        }
        (void)waitpid(self.child, &status, 0);
    }
    layers_close_fd(self.output);
    layers_close_fd(files);
    TRY(err);
    return check_bsdtar_exit(&self, status);
}
