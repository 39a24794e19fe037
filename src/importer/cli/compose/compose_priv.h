/* Declares the steps of translating a Compose project.
 *
 * A step removes each key that it translates from the input tree. compose_report_untranslated then
 * reports whatever is left, so no key can be dropped silently, even one that a later Compose
 * adds. */
#ifndef COMPOSE_COMPOSE_PRIV_H
#define COMPOSE_COMPOSE_PRIV_H

#include "compose/compose.h"
#include "manifest/manifest.h"

/* The sections of the report, in the order in which they are printed. */
enum compose_report_section {
    COMPOSE_REJECTED, /* the service is written only as a comment */
    COMPOSE_COMMAND,  /* a command to run before the first deployment */
    COMPOSE_BUILT_IN, /* Flotilla replaces the service, or can replace it */
    COMPOSE_WARNING,  /* the service may behave differently */
    COMPOSE_NOTE,
    COMPOSE_LEVELS
};

struct compose_service {
    struct compose_project *project;
    const char *original; /* the name in the compose file */
    const char *name;
    json_t *in;     /* the keys that are not translated yet */
    json_t *out;    /* the keys of the service file */
    json_t *recipe; /* the plan by which a database replaces the image, or NULL */
    bool is_job;
    bool is_rejected;
    bool is_disabled; /* has 0 replicas, or is replaced */
    bool is_replaced;
    bool has_debugger;
    bool is_routed; /* by --route, so its main port is not published */
};

/* The state of the translation of one Compose project. */
struct compose_project {
    const char *dir;
    const char *home;
    struct compose_choices choices;
    const char *name;
    json_t *in;
    const json_t *whole; /* a copy of the input, with only `volumes_from` resolved */
    json_t *kept;        /* owns temporary values until the translation ends */
    json_t *hosts;       /* maps each DNS name to the service that has it */
    json_t *volumes;     /* maps each volume to the Docker volume or path that it replaces */
    json_t
        *report[COMPOSE_LEVELS]; /* each maps a message to the set of services that it is about */
    struct compose_result *result;
    struct compose_service *services;
    size_t count;
};

/* ---- compose.c ------------------------------------------------------------------------------- */

/* Formats a text that is valid until the translation ends. */
const char *compose_sprintf(struct compose_project *project, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Converts `text` to a valid name of a service or volume. */
const char *compose_to_dns_label(struct compose_project *project, const char *text);
/* Keeps `value` until the translation ends, and returns it. Steals the reference. */
json_t *compose_retain(struct compose_project *project, json_t *value);
/* Returns the service's keys as the compose file has them. */
json_t *compose_definition(const struct compose_service *service);
/* Returns the service with this name in the compose file, or NULL. */
struct compose_service *compose_find_service(struct compose_project *project, const char *original);

/* In the following functions, `path` is a sequence of keys with dots between them. */

json_t *compose_get_key(const json_t *object, const char *path);
/* Removes and returns the value at `path` if it is of the given type. Otherwise returns NULL.
 * Do not call it in the arguments of a loop macro, which evaluates them repeatedly. */
json_t *compose_take_key(struct compose_project *project, json_t *object, const char *path,
                         json_type type);
/* Like compose_take_key for a string, a number or true, which is returned as text. */
const char *compose_take_text(struct compose_project *project, json_t *object, const char *path);
/* Returns the object or array at `path` in the service's output, and creates it if necessary. */
json_t *compose_get_or_create_output_key(struct compose_service *service, const char *path,
                                         json_type type);
/* Sets a key of the service's output. Does nothing if `text` is NULL. */
void compose_set_output(struct compose_service *service, const char *path, const char *text);
/* Appends `text` to a list of the service's output, unless the list already has it. */
void compose_append_output_if_new(struct compose_service *service, const char *path,
                                  const char *text);

/* ---- the steps ------------------------------------------------------------------------------- */

void compose_translate_image(struct compose_service *service);
void compose_translate_process(struct compose_service *service);
void compose_translate_environment(struct compose_service *service);
void compose_translate_lifecycle(struct compose_service *service);
/* Translates the keys that decide how a container starts and when it is ready. Runs after
 * compose_translate_lifecycle. */
void compose_translate_startup(struct compose_service *service);
/* True if another service has the same image or build context. */
bool compose_shares_image(const struct compose_service *service);
/* True if the service only waits for `dependency` to start, and the health check of `dependency`
 * connects to the service. Neither would become ready if the service waited for that check. */
bool compose_is_needed_by_dependency(const struct compose_service *service, const char *dependency);
/* Returns the service that owns the network that this service shares, or NULL if it has its own. */
struct compose_service *compose_find_primary(const struct compose_service *service);
/* Gives the ports of all sidecars to their services. Runs before any service is translated. */
void compose_move_sidecar_ports(struct compose_project *project);
/* Translates `network_mode: service:NAME`. Returns false if the service is not a sidecar. */
bool compose_translate_sidecar(struct compose_service *service);
/* Rejects a sidecar whose service is not imported. Runs after all services are translated. */
void compose_check_primary(struct compose_service *service);
/* True if the service's name, image or command suggests a script, such as a migration. */
bool compose_is_likely_one_shot(const struct compose_service *service);
/* Applies --route. Call it before the services are translated. Returns ERR_NOT_FOUND with a note if
 * a value names no service that can have a route. */
ERR_CHECKED enum err compose_add_routes(struct compose_project *project, struct err_note *note);
void compose_translate_ports(struct compose_service *service);
void compose_translate_aliases(struct compose_service *service);
/* Rejects a service whose link has the name of another service. Runs after all services are
 * translated. */
void compose_check_links(struct compose_service *service);
void compose_translate_storage(struct compose_service *service);
void compose_translate_secrets(struct compose_service *service);
/* Gives a database the backup commands of `flotilla add`, unless the output has `backup`. Runs
 * after the volumes and the command are translated. */
void compose_add_database_backup(struct compose_service *service);

/* ---- compose_storage.c ----------------------------------------------------------------------- */

/* Returns the path from the directory `from` to `to`. Both are absolute and normalized. */
const char *compose_relative_path(struct compose_project *project, const char *from,
                                  const char *to);
/* True if the absolute path belongs to the project, not to the host. */
bool compose_is_project_path(struct compose_project *project, const char *path);
/* Adds a file to the result, and returns its absolute path. */
const char *compose_add_file(struct compose_service *service, const char *name,
                             const char *content);
/* Returns `text` as one word for a POSIX shell. */
const char *compose_shell_quote(struct compose_project *project, const char *text);

/* ---- compose_project.c ----------------------------------------------------------------------- */

/* Returns the value of the service file's key `project`. */
const char *compose_project_key(struct compose_project *project);
/* Warns if the project has the name of a directory that many applications have. `top` stands for
 * the project in the report. */
void compose_warn_of_common_name(struct compose_service *top);
/* Lists those of the service's volumes in `external_volumes` that are not the project's own. */
void compose_mark_external_volumes(struct compose_service *service);

/* ---- compose_binds.c ------------------------------------------------------------------------- */

/* Returns the outermost directory that is or contains `source`, and that a service of the project
 * mounts to store data. Returns NULL if there is none, or if `source` is a file. */
const char *compose_find_data_directory(struct compose_project *project, const char *source);
/* True if programs commonly store data at this path of a container. */
bool compose_is_data_target(const char *target);
/* True if the file's name is that of a well-known database or log. */
bool compose_is_data_file(const char *source);
/* True if a new, empty volume would differ from the directory. */
bool compose_has_contents_or_owner(const char *directory);
/* Translates the `uid`, `gid` and `mode` of a config or secret, which is at `path` in the
 * container. `defaults` has options of container.permissions for those that the entry omits. */
void compose_translate_permissions(struct compose_service *service, json_t *entry, const char *path,
                                   const char *defaults);
/* Returns the owner and mode of `file` as such options, or "" if every user may read it. */
const char *compose_private_file_permissions(struct compose_project *project, const char *file);

/* ---- compose_sharing.c, compose_order.c ------------------------------------------------------ */

/* Replaces `volumes_from` in the input of all services with entries of `volumes`. */
void compose_expand_volumes_from(struct compose_project *project);
/* Adds subpaths and options to the `volumes` that compose_translate_storage has written. */
void compose_translate_volume_options(struct compose_service *service);
/* True if the name or the image of the service is that of a database or a broker. */
bool compose_has_database_name(const struct compose_service *service);
/* Sets rollout.order. Runs last, because it depends on the other keys of the output. */
void compose_choose_rollout_order(struct compose_service *service);
/* Sets `protocol` if the compose file shows that the main port speaks HTTP. */
void compose_choose_protocol(struct compose_service *service);

/* ---- compose_replace.c, compose_prometheus.c, compose_recipe.c ------------------------------- */

/* True if --replace has this value. */
bool compose_is_replacement_requested(const struct compose_project *project, const char *name);
/* Reports the databases that a recipe can replace, and prepares those that `replace` names. Runs
 * before the services are translated. Fails with ERR_NOT_FOUND and a note. */
ERR_CHECKED enum err compose_choose_recipes(struct compose_project *project, struct err_note *note);
/* Completes that replacement, and connects the clients. Runs after all services are translated. */
void compose_apply_recipe(struct compose_service *server);
/* Reports the services that Flotilla can replace, and replaces those that `replace` selects. Runs
 * after all services are translated. Fails with ERR_NOT_FOUND and a note. */
ERR_CHECKED enum err compose_replace_services(struct compose_project *project,
                                              struct err_note *note);
/* Sets `metrics` in those of `drafts`, a copy of the project's services, that the Prometheus
 * `server` scrapes. Returns a description of what would be lost, or NULL. */
const char *compose_import_scrape_targets(const struct compose_service *server,
                                          struct compose_service *drafts);

/* ---- compose_report.c ------------------------------------------------------------------------ */

/* Adds a message about the service to the report. */
void compose_add_report_message(struct compose_service *service, enum compose_report_section level,
                                const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Removes the messages about the service, and its keys that the report would name later. */
void compose_withdraw_report_messages(struct compose_service *service);
/* Rejects the service if it needs privileges, devices, the host's namespaces, or another key that
 * is not supported and that it would not work without. */
void compose_reject_unsupported_keys(struct compose_service *service);
/* Reports every key below `value` that has an effect. `path` is the path of `value`, or "". */
void compose_report_untranslated(struct compose_service *service, const char *path, json_t *value);
void compose_write_report(struct compose_project *project, struct writer *w);

/* ---- compose_yaml.c -------------------------------------------------------------------------- */

/* Writes the members of `map` as YAML, with `prefix` before each line. */
void compose_write_yaml(struct compose_project *project, struct writer *w, const char *prefix,
                        json_t *map);

#endif
