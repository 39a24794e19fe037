/* Applies the key `environments` of a service file: the overrides with which `deploy --env`
 * runs the file as another project. See docs/guides/environments.md.
 *
 * A block is one value of that mapping. Its key is an environment's name, or the beginning of
 * names and a star. */
#ifndef SERVICE_FILE_DOC_ENVIRONMENT_H
#define SERVICE_FILE_DOC_ENVIRONMENT_H

#include "doc/doc.h"

enum {
    /* Limit (count): The blocks under `environments` in a service file. */
    DOC_ENVIRONMENTS_MAX = 100
};

/* Checks the keys of `environments`, and that each block is a mapping. */
ERR_CHECKED enum err doc_environment_check_blocks(const struct doc *environments,
                                                  struct err_note *note);
/* Returns the block with the name, or else with the longest pattern that matches the name.
 * `environments` and the result may be NULL. */
struct doc *doc_environment_find_block(const struct doc *environments, struct bytes name);

struct doc_environment {
    struct bytes name;
    struct doc *block;   /* NULL if the file has none for the environment */
    struct doc excluded; /* set by doc_environment_apply: maps names to the removed services */
};

/* Rewrites the mapping `services` to what the environment runs. Returns ERR_BAD_INPUT or
 * ERR_TOO_LARGE with a note. */
ERR_CHECKED enum err doc_environment_apply(struct doc_environment *environment,
                                           struct doc *services, struct arena *arena,
                                           struct err_note *note);

/* Sets the keys of the mapping `overrides` in `service`, by the rules of a block, but without
 * replacing placeholders. Returns ERR_BAD_INPUT or ERR_TOO_LARGE with a note. */
ERR_CHECKED enum err doc_environment_override(struct doc *service, struct doc *overrides,
                                              struct arena *arena, struct err_note *note);

/* Replaces ${project} in the `needs` and `env` of the services that have `provides`, so that a
 * database has keys of its own in every environment. Returns ERR_TOO_LARGE with a note. */
ERR_CHECKED enum err doc_environment_expand_project(struct doc *services, struct arena *arena,
                                                    struct err_note *note);

/* Return the value that an applied block, which may be NULL, gives to a key of the service or to a
 * variable in its `env`. The result is NULL if the service inherits the value. */
const struct doc *doc_environment_find_override(const struct doc *block, struct bytes service,
                                                const char *key);
const struct doc *doc_environment_find_variable(const struct doc *block, struct bytes service,
                                                struct bytes name);

#endif
