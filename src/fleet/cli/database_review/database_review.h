/* Compares the databases of a service file with those that run, before `flotilla deploy` changes
 * anything. The key `database` derives the name of a volume from the name of its service, so a
 * small edit could otherwise give an application an empty database. */
#ifndef DATABASE_REVIEW_DATABASE_REVIEW_H
#define DATABASE_REVIEW_DATABASE_REVIEW_H

#include "client/client.h"
#include "manifest/manifest.h"

/* Fails if the cluster cannot run recipes, if `database` would be empty while the file drops a
 * running database of its kind, or if its volume has the data of another kind. `database` is a
 * service of a recipe, and `all` has the `count` services of its file. Returns an exit code. */
int database_review(const struct client *client, const struct manifest *database,
                    const struct manifest *const *all, size_t count);

#endif
