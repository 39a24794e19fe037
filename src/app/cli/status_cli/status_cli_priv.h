/* The sections of the text that `flotilla status` prints. */
#ifndef STATUS_CLI_STATUS_CLI_PRIV_H
#define STATUS_CLI_STATUS_CLI_PRIV_H

#include "status_cli/status_cli.h"

/* Appends the tables of services and streams. Streams are left out unless `has_leader`. */
ERR_CHECKED enum err cli_add_workloads(const struct cli_work *work, bool has_leader,
                                       struct buf *to);
/* Removes the problems of other projects, and counts them in "other_projects". */
void cli_filter_problems(const struct cli_work *work, json_t *list);
/* Appends the response of /v1/flotilla/problems as text. `list` is NULL if there was none. */
ERR_CHECKED enum err cli_add_problems(const json_t *list, struct buf *to);
/* Returns a new array of the databases in view for whose tag another service runs a newer image.
 * A request that fails only makes the array shorter. */
json_t *cli_find_newer_images(const struct cli_work *work);
ERR_CHECKED enum err cli_add_newer_images(const json_t *entries, struct buf *to);
/* Appends a line for each wall clock problem that a node's `status` reports. */
ERR_CHECKED enum err cli_add_clocks(const json_t *status, struct buf *to);

#endif
