/* Extracts a layer's archive with a pipeline of three processes:
 *
 *   bsdcat (decompresses) | layers_filter_archive | bsdtar
 *
 * The layer is complete if all three exit with 0. Their messages are shown, but never interpreted.
 *
 * Each runs as root of a user namespace with the containers' ID mapping, and bsdtar changes its
 * root to the layer. So the kernel shifts the owners and refuses devices, and a bug in a parser
 * gives an archive no more than a container's IDs. */
#include "file/file.h"
#include "layers/layers_filter.h"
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
    LAYER_GIB_MAX = 256,
    SPARE_INODES = 1024,
    FULL_DISK_BYTES = 1024 * 1024,
    LIMIT_CHECK_MS = 20,
    STAGE_NICE = 5,
    STAGE_MEMORY_MAX = 1024 * 1024 * 1024,
    PIPE_BYTES = 1024 * 1024,
    EXIT_NO_IDS = 126,
    EXIT_NO_PROGRAM = 127,
    MESSAGE_MAX = 120
};

enum extraction_stage {
    STAGE_DECOMPRESS,
    STAGE_FILTER,
    STAGE_BSDTAR,
    STAGES
};

static const char *const STAGE_NAMES[STAGES] = {"bsdcat", "the filter of the archive", "bsdtar"};

struct layer_extraction {
    struct artifact_store_op *task;
    int files; /* the directory to extract into */
    pid_t children[STAGES];
    int statuses[STAGES];
    int output[2];                 /* the two ends of a socket to the children's standard error */
    char message[MESSAGE_MAX + 1]; /* the beginning of their output */
    size_t message_len;
};

/* ---- the children ---------------------------------------------------------------------------- */

static _Noreturn void run_filter(void)
{
    struct err_note note = {{0}};
    const enum err err = layers_filter_archive(STDIN_FILENO, STDOUT_FILENO, &note);
    if (note.text[0] != '\0') {
        (void)dprintf(STDERR_FILENO, "%s\n", note.text);
    }
    _exit(err == ERR_OK ? 0 : 1);
}

static _Noreturn void run_stage(const struct layer_extraction *self, size_t stage, int from, int to)
{
    static const char *const BSDCAT[] = {"bsdcat", NULL};
    static const char *const BSDTAR[] = {
        "bsdtar",       "-xpf",     "-",         "--chroot",    "--numeric-owner",
        "--same-owner", "--xattrs", "--no-acls", "--no-fflags", NULL};
    /* In the C locale, bsdtar keeps the bytes of names; in others it normalizes them. */
    static const char *const ENVIRONMENT[] = {"LC_ALL=C", NULL};
    const char *const *argv = stage == STAGE_BSDTAR ? BSDTAR : BSDCAT;
    const struct rlimit memory = {STAGE_MEMORY_MAX, STAGE_MEMORY_MAX};
    const pid_t parent = getppid();
    char go = 0;
    layers_close_fd(self->output[0]);
    /* The parent sends a byte for each child once it has mapped the IDs of all. */
    if (dup2(self->output[1], STDERR_FILENO) < 0 || dup2(from, STDIN_FILENO) < 0 ||
        dup2(to, STDOUT_FILENO) < 0 || read(STDERR_FILENO, &go, 1) != 1 ||
        fchdir(self->files) != 0 || setgroups(0, NULL) != 0 ||
        setresgid(LAYERS_CONTAINER_IDS, LAYERS_CONTAINER_IDS, LAYERS_CONTAINER_IDS) != 0 ||
        setresuid(0, 0, 0) != 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent ||
        prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || !descriptors_close_from(STDERR_FILENO + 1)) {
        _exit(EXIT_NO_IDS);
    }
    (void)setpriority(PRIO_PROCESS, 0, STAGE_NICE);
    if (stage == STAGE_FILTER) {
        run_filter();
    }
    (void)setrlimit(RLIMIT_AS, &memory);
    (void)execvpe(argv[0], (char *const *)(uintptr_t)argv, (char *const *)(uintptr_t)ENVIRONMENT);
    _exit(EXIT_NO_PROGRAM);
}

/* The extra group ID is bsdtar's own, so the directories that it creates unasked get that group. */
static bool write_id_map(pid_t child, const char *file, bool has_extra)
{
    char path[64];
    char map[64];
    (void)snprintf(path, sizeof(path), "/proc/%d/%s", (int)child, file);
    int len =
        snprintf(map, sizeof(map), "0 %d %d\n", MANIFEST_CONTAINER_ID_BASE, LAYERS_CONTAINER_IDS);
    if (has_extra) {
        len += snprintf(map + len, sizeof(map) - (size_t)len, "%d %d 1\n", LAYERS_CONTAINER_IDS,
                        LAYERS_IMPLIED_GROUP);
    }
    const int fd = open(path, O_WRONLY | O_CLOEXEC);
    const bool ok = fd >= 0 && write(fd, map, (size_t)len) == len;
    layers_close_fd(fd);
    return ok;
}

static bool start_stage(struct layer_extraction *self, size_t stage, int from, int to)
{
    const pid_t child = (pid_t)syscall(SYS_clone, CLONE_NEWUSER | SIGCHLD, NULL, NULL, NULL, NULL);
    if (child == 0) {
        run_stage(self, stage, from, to);
    }
    self->children[stage] = child;
    return child > 0 && write_id_map(child, "uid_map", false) &&
           write_id_map(child, "gid_map", true);
}

static enum err start_pipeline(struct layer_extraction *self, int archive)
{
    static const char GO[STAGES];
    int plain[2] = {-1, -1};
    int filtered[2] = {-1, -1};
    enum err err = ERR_OK;
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, self->output) != 0 ||
        pipe2(plain, O_CLOEXEC) != 0 || pipe2(filtered, O_CLOEXEC) != 0 ||
        lseek(archive, 0, SEEK_SET) != 0) {
        err = layers_errno_error("cannot start bsdtar", &self->task->note);
    } else if (!start_stage(self, STAGE_DECOMPRESS, archive, plain[1]) ||
               !start_stage(self, STAGE_FILTER, plain[0], filtered[1]) ||
               !start_stage(self, STAGE_BSDTAR, filtered[0], self->output[1]) ||
               send(self->output[0], GO, sizeof(GO), MSG_NOSIGNAL) != sizeof(GO)) {
        err = err_note_set(&self->task->note, ERR_IO,
                           "cannot create a user namespace: %s. Check the sysctl "
                           "user.max_user_namespaces and the unit's RestrictNamespaces",
                           strerrordesc_np(errno));
    }
    (void)fcntl(plain[0], F_SETPIPE_SZ, PIPE_BYTES);
    (void)fcntl(filtered[0], F_SETPIPE_SZ, PIPE_BYTES);
    for (size_t i = 0; i < 2; i++) {
        layers_close_fd(plain[i]);
        layers_close_fd(filtered[i]);
    }
    layers_close_fd(self->output[1]);
    return err;
}

/* ---- the parent ------------------------------------------------------------------------------ */

/* Returns false at the end of the output. */
static bool read_output(struct layer_extraction *self)
{
    char piece[1024];
    const ssize_t len = read(self->output[0], piece, sizeof(piece));
    for (ssize_t i = 0; i < len && self->message_len < MESSAGE_MAX; i++) {
        self->message[self->message_len++] = piece[i];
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
        (void)kill(self->children[STAGE_BSDTAR], SIGSTOP);
        TRY(artifact_store_wait_for_space(task, 0, &task->note));
        (void)kill(self->children[STAGE_BSDTAR], SIGCONT);
    }
    if (statvfs(".", &fs) == 0 && fs.f_files > 0 && fs.f_favail < SPARE_INODES) {
        return err_note_set(&task->note, ERR_NO_SPACE, "the disk has no free inodes (df -i)");
    }
    if (read_process_bytes_written(self->children[STAGE_BSDTAR]) >> 30 >= LAYER_GIB_MAX) {
        return err_note_set(&task->note, ERR_BAD_INPUT,
                            "the layer exceeds %d GiB when unpacked. Split it", LAYER_GIB_MAX);
    }
    return ERR_OK;
}

static enum err watch_pipeline(struct layer_extraction *self, int server)
{
    for (bool is_running = true; is_running;) {
        struct pollfd polls[] = {{self->output[0], POLLIN, 0}, {server, POLLIN, 0}};
        (void)poll(polls, COUNT_OF(polls), LIMIT_CHECK_MS);
        if (polls[1].revents != 0) {
            return ERR_CANCELED;
        }
        is_running = polls[0].revents == 0 || read_output(self);
        TRY(enforce_disk_limits_on_bsdtar(self));
    }
    return ERR_OK;
}

static enum err check_exit_statuses(const struct layer_extraction *self)
{
    struct err_note *note = &self->task->note;
    struct statvfs fs;
    bool is_complete = true;
    for (size_t i = 0; i < STAGES; i++) {
        const int status = self->statuses[i];
        if (WIFSIGNALED(status) && WTERMSIG(status) != SIGPIPE) {
            return err_note_set(note, ERR_IO, "%s was killed by signal %d", STAGE_NAMES[i],
                                WTERMSIG(status));
        }
        if (WEXITSTATUS(status) == EXIT_NO_IDS) {
            return err_note_set(note, ERR_IO,
                                "cannot become the containers' root user. Check that no security "
                                "module restricts user namespaces");
        }
        if (WEXITSTATUS(status) == EXIT_NO_PROGRAM) {
            return err_note_set(note, ERR_IO,
                                "%s is not installed on this node: apt install libarchive-tools",
                                STAGE_NAMES[i]);
        }
        is_complete = is_complete && status == 0;
    }
    if (is_complete) {
        return ERR_OK;
    }
    if (statvfs(".", &fs) == 0 && fs.f_bavail * fs.f_frsize < FULL_DISK_BYTES) {
        return err_note_set(note, ERR_NO_SPACE, "not enough disk space");
    }
    return err_note_set(note, ERR_BAD_INPUT,
                        "the layer is corrupt or unsafe (%.*s). Rebuild the image",
                        (int)strcspn(self->message, "\n"), self->message);
}

enum err layers_extract(int dir, int archive, int server, struct artifact_store_op *task)
{
    struct layer_extraction self = {.task = task, .output = {-1, -1}};
    TRY(artifact_store_wait_for_space(task, task->bytes, &task->note));
    self.files =
        mkdirat(dir, LAYERS_FILES, 0755) == 0 ? openat(dir, LAYERS_FILES, LAYERS_DIR_FLAGS) : -1;
    enum err err =
        self.files >= 0 &&
                fchown(self.files, MANIFEST_CONTAINER_ID_BASE, MANIFEST_CONTAINER_ID_BASE) == 0
            ? start_pipeline(&self, archive)
            : layers_errno_error("cannot create a directory for the containers' root user",
                                 &task->note);
    if (err == ERR_OK) {
        err = watch_pipeline(&self, server);
    }
    for (size_t i = 0; i < STAGES && self.children[i] > 0; i++) {
        if (err != ERR_OK) {
            (void)kill(self.children[i], SIGKILL);
        }
        (void)waitpid(self.children[i], &self.statuses[i], 0);
    }
    layers_close_fd(self.output[0]);
    layers_close_fd(self.files);
    TRY(err);
    return check_exit_statuses(&self);
}
