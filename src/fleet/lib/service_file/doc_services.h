/* Parses the file that `flotilla deploy` reads: one service, or several under the key `services`.
 *
 * The keys `services`, `environments`, `database`, `after`, `env_file`, `generate_secrets`,
 * `migrations` and `preset` exist only in this file. The CLI resolves them, and nodes never see
 * them. */
#ifndef SERVICE_FILE_DOC_SERVICES_H
#define SERVICE_FILE_DOC_SERVICES_H

#include "service_file/doc_environment.h"
#include "service_file/doc_manifest.h"
#include "service_file/preset.h"

enum {
    /* Limit (count): The services in one service file or Compose project. */
    DOC_SERVICES_MAX = 1024,
    DOC_SERVICES_TREE_MAX = 1024 * 1024 * 1024 /* enough for an arena that holds a parsed file */
};

struct doc_service {
    struct bytes fields; /* a row of MANIFEST_SHAPE, without the variables of `env_files` */
    struct manifest manifest;
    const struct doc *env_files; /* first path of `env_file`, linked by `next`; NULL if none */
    const struct doc *generated_secrets; /* likewise for `generate_secrets` */
    const struct doc *migrations;        /* likewise for `migrations` */
    const struct preset_use *presets;
    const struct doc *provides; /* the value of that key, or NULL */
    /* the entry of `services` whose key `database` has produced this service; otherwise empty */
    struct bytes database;
    /* the file has no anchors, and none of the keys that only the CLI knows */
    bool is_plain;
    bool drops_scheme;            /* `route` has a URL scheme, which is ignored */
    bool after[DOC_SERVICES_MAX]; /* by index in the file: this service waits for that service */
};

struct doc_services {
    struct doc_service *at; /* in the order of the file */
    size_t count;
    bool is_several;                /* the file has the key `services`, even if with one service */
    const struct doc *environments; /* the value of that key, or NULL */
    const struct doc *block;        /* the block of `environments` that was applied, or NULL */
};

/* Parses and validates all services of the file. The result points into the arena. The order that
 * `after` gives has no cycle. Returns ERR_BAD_INPUT with a note such as "service web: line 12,
 * column 5: ...", or ERR_TOO_LARGE. */
ERR_CHECKED enum err doc_services(struct bytes text, struct arena *arena,
                                  struct doc_services *ret_services, struct err_note *note);
/* Like doc_services, for a file that it has accepted, as the environment `name` runs it. */
ERR_CHECKED enum err doc_services_of_environment(struct bytes text, struct bytes name,
                                                 struct arena *arena,
                                                 struct doc_services *ret_services,
                                                 struct err_note *note);
/* Likewise for the block of `environments` with this key. A star counts as "1". */
ERR_CHECKED enum err doc_services_of_block(struct bytes text, const struct doc *key,
                                           struct arena *arena, struct doc_services *ret_services,
                                           struct err_note *note);

/* True if the `needs` of the mapping `service` lists `name`. */
bool doc_service_needs(const struct doc *service, struct bytes name);

#endif
