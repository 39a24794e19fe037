/* Parses the configuration of a container image, which is untrusted JSON.
 *
 * Sources: the OCI image format specification 1.0, config.md; Docker's image specification 1.3 for
 * Healthcheck. */
#ifndef IMAGE_CONFIG_IMAGE_CONFIG_H
#define IMAGE_CONFIG_IMAGE_CONFIG_H

#include "clk/clk.h"
#include "mem/mem.h"

enum {
    /* Limit (bytes): The configuration of an image, with its variables, labels and history. */
    IMAGE_CONFIG_BYTES_MAX = 4 * 1024 * 1024,
    /* arena size that is enough for any configuration: a string of 4 bytes can take 32 */
    IMAGE_CONFIG_ARENA_BYTES = 8 * IMAGE_CONFIG_BYTES_MAX
};

struct image_string_list {
    const struct bytes *items;
    size_t count;
};

/* The image's HEALTHCHECK. A number that the image does not set is 0. */
struct image_healthcheck {
    /* the arguments of the command, with /bin/sh -c in front for the shell form; empty for none */
    struct image_string_list command;
    clk_ns interval;
    clk_ns timeout;
    clk_ns start_period;
    uint32_t retries;
};

/* Missing values are empty. No text contains a NUL byte. */
struct image_config {
    struct bytes os;           /* such as "linux" */
    struct bytes architecture; /* such as "amd64" */
    struct image_string_list entrypoint;
    struct image_string_list cmd;
    struct image_string_list env; /* each item is NAME=VALUE */
    struct bytes user;            /* USER or USER:GROUP, as names or numbers */
    struct bytes workdir;
    struct bytes stop_signal;       /* such as "SIGQUIT" or "3" */
    struct image_string_list ports; /* ExposedPorts, such as "80/tcp" or "80" */
    struct image_string_list volumes;
    struct image_healthcheck health;
};

/* Parses a configuration, and copies its values into `arena`. Errors, explained in `note`:
 * ERR_BAD_INPUT, ERR_FULL. */
ERR_CHECKED enum err image_config_parse(struct bytes json, struct arena *arena,
                                        struct image_config *ret_config, struct err_note *note);

/* Returns the image architecture for a machine name of uname(2), such as "amd64" for "x86_64". The
 * result is static, or is `machine` itself. */
struct bytes image_architecture(struct bytes machine);

#endif
