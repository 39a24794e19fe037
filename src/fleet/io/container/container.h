/* Starts OCI containers with runc, and runs further commands in them (ADR 0067).
 *
 * The calls block and need root, except container_check_required_binaries. The runtime only sets a
 * container up: it manages no cgroup, and its state is in a file system that ends with the caller's
 * mount namespace. So killing the caller leaves nothing but the files that container_remove_files
 * removes.
 *
 *   /var/lib/flotilla-services/
 *     containers/TAG/state    $STATE_DIRECTORY, which lasts from the first run to the last
 *     containers/TAG/run      the writable layer and the /etc files of the latest run
 *     bundle                  empty; each run mounts its own tmpfs here */
#ifndef CONTAINER_CONTAINER_H
#define CONTAINER_CONTAINER_H

#include "cgroup/cgroup.h"
#include "container/container_spec.h"
#include "layers/layers.h"
#include "place/place.h"
#include "volume/volume.h"

#include <limits.h>
#include <sys/types.h>

/* Paths inside a container. */
#define CONTAINER_STATE   "/run/state"
#define CONTAINER_SECRETS "/run/secrets"

#define CONTAINER_MONITOR_NAME "flotilla-keeper" /* of the process that calls container_start */
#define CONTAINER_RUNTIME      "runc"            /* the default runtime */

struct container_secret {
    const char *name; /* the file's name in CONTAINER_SECRETS */
    struct bytes value;
};

struct container_volume {
    const struct volume_attachment *hold;
    struct bytes target;
    struct bytes subpath; /* empty for the whole volume */
    bool is_read_only;
    bool skips_copy; /* an empty directory does not get the image's files */
};

/* The container whose network a sidecar shares. Descriptors are -1 if they are not open. */
struct container_primary {
    int shim; /* pidfd */
    /* Of the primary's latest run: */
    int init; /* pidfd */
    int user_namespace;
    int network_namespace;
};

/* What all runs of a container share. The caller sets every member but `layers` and `primary`. */
struct container {
    const struct container_spec *spec;
    const char *tag;     /* unique on the machine */
    const char *runtime; /* name or absolute path of the runtime */
    uid_t owner;         /* the server's user, who must own the sources of `spec->mounts` */
    int home;            /* the shims' directory */
    int dir;             /* the release's files; -1 if it has none */
    const struct cgroup *cgroup;
    const struct cgroup_limits *limits;
    uint32_t files; /* limit on open files; 0 for the default */
    uint32_t network_slot; /* 0 for a container without a network */ /* see veth.h */
    char **variables; /* NAME=VALUE, terminated by NULL; HOME is added if it is missing */
    struct container_secret *secrets;
    size_t secret_count;
    struct container_volume *volumes;
    size_t volume_count;
    struct container_primary primary; /* valid if the spec has a `network_pid` */
    struct image_layer_fds layers;    /* held open so that no layer is removed between runs */
    bool keeps_layer;                 /* the next run gets the writable layer of the last one */
};

struct container_start_options {
    char *const *argv;
    bool signals_group; /* true if signals go to the command's whole process group */
    int lease_timer;    /* the start fails once this descriptor is readable; may be -1 */
};

/* Tests whether the programs that containers need are installed. `runtime` is an absolute path, or
 * a name that is searched in the system's directories. */
enum place_container_support container_check_required_binaries(const char *runtime);

/* Validates the container's description and opens its layers. */
ERR_CHECKED enum err container_open(struct container *container, struct err_note *note);
/* Finds the running primary of a sidecar, whose network the next run then shares. Errors:
 * ERR_INCOMPLETE if the primary does not run now, ERR_CLOSED if its shim has ended. */
ERR_CHECKED enum err container_find_primary(struct container *container);
/* True if the run that container_find_primary found has ended. */
bool container_has_lost_primary(const struct container *container);
/* True if the container of the process `monitor` listens for TCP on a non-loopback
 * address. */
bool container_has_listener(pid_t monitor);
/* True if a client outside that container has connected to it over TCP in its current run. */
bool container_has_had_client(pid_t monitor);
/* Opens the root directory of that container. Returns -1 on failure. */
int container_open_root(pid_t monitor);
/* Starts one run, with the caller's standard input and output, and returns the PID of its process
 * 1. The caller must be process 1 of a new PID namespace, and its working directory must be the
 * shims' directory. The caller becomes the container's parent, is moved to a new mount namespace,
 * and must exit after a failure or when the run is over. */
ERR_CHECKED enum err container_start(const struct container *container,
                                     const struct container_start_options *run, pid_t *ret_init,
                                     struct err_note *note);
/* Passes a signal on to the container whose process 1 is `init`. Only the caller of container_start
 * may call this. */
void container_signal(const struct container *container, const struct container_start_options *run,
                      pid_t init, int signal);
/* Runs a command in the running container whose process 1 has the pidfd `init`, with the same
 * environment and restrictions, and exits with the command's status. If `user` is empty, the
 * command has the container's user. Call it in a child process
 * that has joined the cgroup and has set up descriptors 0 to 2. Without a terminal, the command
 * stays in the caller's process group. It inherits $TERM. Failures are written to standard
 * error. */
_Noreturn void container_exec(const struct container *container, int init, struct bytes user,
                              char *const *argv);
/* Writes to `dest` the path of the directory with all files that a container has written, except
 * for its volumes. */
void container_format_storage_dir(const char *tag, char dest[PATH_MAX]);
/* Removes the files of a container that has no processes any more, if it has any. */
void container_remove_files(const char *tag);

#endif
