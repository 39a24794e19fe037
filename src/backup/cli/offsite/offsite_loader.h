/* Loads a dump with a temporary copy of its service, the *loader*. The loader has another name, and
 * no routes, offers or registrations, so no client ever reaches a database that is empty or half
 * loaded. The functions return exit codes, as in offsite.h.
 *
 * Call offsite_prepare_loader, change `file` if needed, and call offsite_start_loader and
 * offsite_load_dump. Call offsite_remove_loader whatever their results are. */
#ifndef OFFSITE_OFFSITE_LOADER_H
#define OFFSITE_OFFSITE_LOADER_H

#include "offsite/offsite.h"
#include "restore_recovery/restore_recovery.h"

/* All fields last until the command ends. */
struct offsite_loader {
    const char *service;
    const char *name;
    const json_t *release; /* the service's, as of offsite_current_release */
    json_t *file;          /* the loader's service file; it has no key "backup" at first */
    bool has_no_server;
};

/* Returns the name of the service's loader, which begins with `prefix`. */
const char *offsite_loader_name(struct offsite_command_context *o, const char *prefix,
                                const char *service);
/* Derives the loader's file from the service's current release. Changes nothing in the cluster. */
int offsite_prepare_loader(struct offsite_command_context *o, const char *prefix,
                           const char *service, struct offsite_loader *ret_loader);
/* Deploys the loader, and waits until it is ready and its database server is the final one. */
int offsite_start_loader(struct offsite_command_context *o, const struct offsite_loader *loader);
/* Downloads the dump of `part`, and passes it to the service's `backup.restore` in the loader. */
int offsite_load_dump(struct offsite_command_context *o, const struct offsite_loader *loader,
                      const char *label, const json_t *part);
/* For a running loader whose dump did not load. If the image's initialization scripts may have
 * created the schema, changes `file` to hide them and returns true. The caller then starts over. */
bool offsite_hide_init_scripts(struct offsite_command_context *o, struct offsite_loader *loader);
/* Removes the loader with this name if it exists, and waits until it is gone. */
int offsite_remove_loader(struct offsite_command_context *o, const char *name);

/* ---- offsite_replay.c ------------------------------------------------------------------------ */

/* True for a part from the archive of logs. */
bool offsite_is_replay(const json_t *part);
/* Changes `file`, so that the loader leaves its volume empty for such a part. */
void offsite_disable_server(struct offsite_loader *loader);
/* Unpacks the part's base backup in the loader, and replays its log. If the loader has a server,
 * that server then loads a dump of the result. */
int offsite_replay(struct offsite_command_context *o, const struct offsite_loader *loader,
                   const char *label, const json_t *part);
/* Writes all streams of the part to `to`. */
int offsite_fetch_replay(struct offsite_command_context *o, const char *label, const json_t *part,
                         int to);

#endif
