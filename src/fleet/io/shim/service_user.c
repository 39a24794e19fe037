/* Allocates a dedicated user for each service. See runner_priv.h and ADR 0063.
 *
 * A user ID is reserved by a symbolic link, USERS_DIR/ID -> OWNER:SERVICE. Creating a link is
 * atomic, so shims need no lock. Links are never removed, so no service inherits the files of
 * another service. The search for a free ID starts at a hash of the name, so a service usually has
 * the same ID on all machines. */
#include "shim/runner_priv.h"

#include "crc/crc32c.h"
#include "file/file.h"
#include "mem/mem.h"
#include "netplan/netplan.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define USERS_DIR RUNNER_SERVICES_DIR "/users"

enum {
    /* Allocated user IDs start above the ranges of subuid(5) and of systemd's containers
     * (https://systemd.io/UIDS-GIDS). */
    ID_TRIES = 64,
    DATABASE_BYTES_MAX = 64 * 1024 * 1024
};

/* Reserves the user and group ID `id` for `holder`. Returns ERR_IN_USE if another user, group or
 * service has the ID, or ERR_IO with errno set. */
static enum err reserve_user_id(uid_t id, const char *holder)
{
    char path[sizeof(USERS_DIR) + 16];
    char found[RUNNER_TAG_MAX] = "";
    (void)snprintf(path, sizeof(path), USERS_DIR "/%u", id);
    if (getpwuid(id) != NULL || getgrgid(id) != NULL) {
        return ERR_IN_USE;
    }
    if ((symlink(holder, path) != 0 && errno != EEXIST) ||
        readlink(path, found, sizeof(found) - 1) < 0) {
        return ERR_IO;
    }
    return strcmp(found, holder) == 0 ? ERR_OK : ERR_IN_USE;
}

enum err service_user_allocate(struct instance_user *ret_user, uid_t owner, struct bytes service,
                               struct err_note *note)
{
    char holder[RUNNER_TAG_MAX];
    char name[RUNNER_TAG_MAX];
    if (geteuid() != 0 || !wire_name_is_valid(service) || !state_prepare_services_dir()) {
        return err_note_set(note, ERR_DENIED,
                            "this node can no longer give a service its own user: check that root "
                            "can write to " RUNNER_SERVICES_DIR ", and restart the server");
    }
    (void)mkdir(USERS_DIR, 0700);
    (void)snprintf(holder, sizeof(holder), "%u:%.*s", owner, BYTES_PRINT(service));
    (void)snprintf(name, sizeof(name), "flotilla-%.*s", BYTES_PRINT(service));
    const uint32_t hash = crc32c(0, service.data, service.len);
    enum err err = ERR_IN_USE;
    for (uint32_t i = 0; i < ID_TRIES && err == ERR_IN_USE; i++) {
        const uid_t id = NETPLAN_USERS_FIRST + (hash + i) % NETPLAN_USERS_COUNT;
        err = reserve_user_id(id, holder);
        if (err == ERR_OK) {
            *ret_user = (struct instance_user){
                .uid = id, .gid = id, .name = mem_strdup(name), .is_allocated = true};
            return ERR_OK;
        }
    }
    return err_note_set(note, err, "cannot reserve a user ID in " USERS_DIR ": %s",
                        err == ERR_IO ? strerrordesc_np(errno) : "no free ID was found");
}

uint32_t shim_usual_user_id(struct bytes service)
{
    return NETPLAN_USERS_FIRST + crc32c(0, service.data, service.len) % NETPLAN_USERS_COUNT;
}

/* Bind-mounts over the file `database` (/etc/passwd or /etc/group) a copy that has `line`
 * appended. */
static void mount_account_file_with_extra_line(const char *database, const char *tag,
                                               const char *line)
{
    char path[PATH_MAX];
    struct buf text;
    (void)snprintf(path, sizeof(path), USERS_DIR "/%s", tag);
    buf_init(&text, DATABASE_BYTES_MAX);
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
    if (fd >= 0 && file_read(database, &text, NULL) == ERR_OK &&
        file_write_fd(fd, buf_bytes(&text)) == ERR_OK &&
        dprintf(fd, "%s%s\n", text.len > 0 && text.data[text.len - 1] != '\n' ? "\n" : "", line) >
            0) {
        (void)mount(path, database, NULL, MS_BIND, NULL);
    }
    (void)unlink(path);
    wire_close_fd(&fd);
    buf_done(&text);
}

void service_user_add_to_passwd(const struct instance_context *context)
{
    const struct instance_user *user = &context->user;
    char line[2 * RUNNER_TAG_MAX + 128];
    (void)snprintf(line, sizeof(line), "%s:x:%u:%u::%s:/bin/sh", user->name, user->uid, user->gid,
                   context->state != NULL ? context->state : "/");
    mount_account_file_with_extra_line("/etc/passwd", context->tag, line);
    (void)snprintf(line, sizeof(line), "%s:x:%u:", user->name, user->gid);
    mount_account_file_with_extra_line("/etc/group", context->tag, line);
}

/* Tests the steps that running a service as its own user requires. These include mounting, which an
 * instance needs to reach its release's files. Call it only in a child process that exits
 * afterwards. */
static enum wire_dedicated_user_support test_dedicated_user_setup(void)
{
    static struct instance_context context;
    if (!state_prepare_services_dir()) {
        return WIRE_ISOLATION_NO_DIRECTORY;
    }
    context.spec.dir = BYTES_LITERAL(RUNNER_SERVICES_DIR);
    context.dir = open(RUNNER_SERVICES_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (!mount_namespace_create(&context) || !mount_namespace_enter(&context)) {
        return WIRE_ISOLATION_NO_MOUNTS;
    }
    const uid_t id = NETPLAN_USERS_FIRST;
    return setgroups(0, NULL) == 0 && setresgid(id, id, id) == 0 && setresuid(id, id, id) == 0
               ? WIRE_ISOLATION_WORKS
               : WIRE_ISOLATION_NO_IDS;
}

enum wire_dedicated_user_support service_user_test_isolation(void)
{
    int status = 0;
    pid_t child = fork();
    if (child == 0) {
        _exit((int)test_dedicated_user_setup());
    }
    return child > 0 && waitpid(child, &status, 0) == child && WIFEXITED(status)
               ? (enum wire_dedicated_user_support)WEXITSTATUS(status)
               : WIRE_ISOLATION_UNKNOWN;
}
