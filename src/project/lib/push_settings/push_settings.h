/* Validates and interprets the push settings of a project, and the build settings of the cluster.
 * Both are JSON objects, which docs/guides/git-push.md and docs/reference/builds.md describe. All
 * functions but the two checks expect settings that have passed their check. NULL counts as an
 * empty object. */
#ifndef PUSH_SETTINGS_PUSH_SETTINGS_H
#define PUSH_SETTINGS_PUSH_SETTINGS_H

#include "manifest/manifest.h"

#include <jansson.h>

enum {
    /* Limit (count): The mirrors, proxies and other private destinations that builds may reach. */
    PUSH_DESTINATIONS_MAX = 32,
    PUSH_HOST_MAX = 256,
    PUSH_NAME_SIZE = MANIFEST_NAME_MAX + 1
};

/* Both return ERR_BAD_INPUT with a note. The first one adds the default of "branches". */
ERR_CHECKED enum err push_check_project_settings(json_t *settings, struct err_note *note);
ERR_CHECKED enum err push_check_build_settings(const json_t *settings, struct err_note *note);

struct push_target {
    char environment[PUSH_NAME_SIZE];
    char project[PUSH_NAME_SIZE]; /* the environment's cluster-wide name, such as shop-staging */
    bool is_preview;              /* the environment is named after the branch */
};

/* Returns false if the environment's name is invalid, or too long for the project. */
bool push_target_of(struct bytes project, struct bytes environment, struct push_target *ret_target);
/* Errors, with a note: ERR_NOT_FOUND if the branch is not deployed, ERR_BAD_INPUT. */
ERR_CHECKED enum err push_map_branch(const json_t *settings, struct bytes project,
                                     struct bytes branch, struct push_target *ret_target,
                                     struct err_note *note);

struct push_limits {
    uint64_t cpu;          /* in thousandths of a core; 0 leaves the choice to the node */
    uint64_t memory_bytes; /* likewise */
    uint64_t disk_bytes;
    uint64_t time_ms;
    uint64_t push_bytes;
    uint64_t parallel;
    bool requires_cgroups; /* a node that cannot limit CPU and memory refuses to build */
};

struct push_limits push_read_limits(const json_t *settings);

struct push_destination {
    char host[PUSH_HOST_MAX];
    uint16_t port;
};

/* Lists the entries of "allow", and the servers in the URLs of "variables" and "registries".
 * Returns their number, but stores at most PUSH_DESTINATIONS_MAX. */
size_t push_list_destinations(const json_t *settings, struct push_destination *dest);
/* Appends a containers-registries.conf(5) for "registries". */
ERR_CHECKED enum err push_write_registries(const json_t *settings, struct buf *to);

/* ---- push_toolchain.c ------------------------------------------------------------------------ */

bool push_is_language(const char *name);
/* Returns the language that a command of `prepare` needs. If the command does not tell, the files
 * in its directory do. Returns "other" if neither does. */
const char *push_guess_language(struct bytes command, bool (*has_file)(const char *name));
/* Returns an image whose programs and output run with the C library of every node. `runtimes`
 * is $FLOTILLA_RUNTIMES, such as "node=18 glibc=2.36 glibc=2.34". */
const char *push_default_image(const char *language, const char *runtimes);

#endif
