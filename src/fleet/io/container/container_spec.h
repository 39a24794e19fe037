/* Describes a container, as the server sends it to a shim.
 *
 * The shim runs as root and does not trust this description: no value can name a path of the host
 * or grant more than a container's default rights. */
#ifndef CONTAINER_CONTAINER_SPEC_H
#define CONTAINER_CONTAINER_SPEC_H

#include "bytes/bytes.h"

/* A member that is called a list holds words, each of which is followed by a zero byte. */
struct container_spec {
    /* list of the hexadecimal SHA-256 of the image's layers, from the bottom up; empty if the
     * instance is a plain process */
    struct bytes layers;
    struct bytes entrypoint; /* list */
    struct bytes args;       /* list; follows `entrypoint` unless the instance has a command line */
    struct bytes user;       /* USER or USER:GROUP, as names or numbers; empty for root */
    struct bytes workdir;    /* empty for "/" */
    struct bytes hostname;
    struct bytes hosts;   /* list of "NAME:ADDRESS", or "NAME" for the container's address */
    struct bytes tmpfs;   /* list of "/PATH" or "/PATH:OPTIONS" */
    struct bytes mounts;  /* list of "PATH:/TARGET", where PATH is below the instance's directory */
    struct bytes ulimits; /* list of "NAME=LIMIT" or "NAME=SOFT:HARD" */
    struct bytes permissions; /* list of "/PATH:OPTIONS", for files of `mounts` and secrets */
    struct bytes secrets;     /* list of "NAME:/TARGET": further paths of secret files */
    uint64_t capabilities;    /* bit N is set if the container has capability N */
    uint64_t shm_size;        /* size of /dev/shm in bytes; 0 for the default */
    bool read_only;
    bool has_no_init;      /* true if the command is process 1 */
    bool has_exact_limits; /* true if a ulimit of -1 must not become the node's maximum */
    /* true if no variable holds the path of a secret file */
    bool has_no_secret_variables;
    bool has_open_stdin;           /* true if the standard input never ends */
    bool allows_new_privileges;    /* true if set-user-ID bits and file capabilities apply */
    bool allows_file_capabilities; /* the same, but only if the image has file capabilities */
    /* For a sidecar: the PID of the shim of its primary, whose network it shares; otherwise 0. */
    uint32_t network_pid;
};

static inline bool container_spec_is_set(const struct container_spec *spec)
{
    return spec->layers.len > 0;
}

/* Removes the first word from `*list` and stores it in `*ret_word`. The byte after the word is
 * zero. Returns false if the list has no further complete word. */
static inline bool container_next_list_item(struct bytes *list, struct bytes *ret_word)
{
    const size_t len = bytes_find(*list, 0);
    if (len == list->len) {
        return false;
    }
    *ret_word = bytes_of(list->data, len);
    *list = bytes_from(*list, len + 1);
    return true;
}

#endif
