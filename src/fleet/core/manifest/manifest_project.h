/* Defines how the names in a service file relate to its project.
 *
 * A stored manifest has only cluster-wide names. A project's own volumes, and those of its services
 * whose name was taken, begin with the project's label and a hyphen. Its secrets are below the
 * label. See docs/adr/0129-projects.md. */
#ifndef MANIFEST_MANIFEST_PROJECT_H
#define MANIFEST_MANIFEST_PROJECT_H

#include "manifest/manifest.h"

/* Returns the name by which the service is known within its project. */
static inline struct bytes manifest_short_name(const struct manifest *manifest)
{
    return manifest->short_name.len > 0 ? manifest->short_name : manifest->name;
}

/* Converts a valid project name to a DNS label in `dest`: "my_shop" becomes "my-shop". */
struct bytes manifest_project_label(struct bytes project, char dest[MANIFEST_NAME_MAX]);
/* Returns `name` without the project's label and the hyphen after it. Returns all of `name` if it
 * does not begin with those, or if `project` is empty. */
struct bytes manifest_strip_project(struct bytes project, struct bytes name);
/* True if `needs` has exactly this entry. */
bool manifest_has_need(const struct manifest *manifest, struct bytes entry);
/* True if `external_volumes` lists the volume. */
bool manifest_is_volume_external(const struct manifest *manifest, struct bytes name);
/* Returns the name from which a volume's variable is made: without the project, unless the volume
 * is external. */
struct bytes manifest_short_volume(const struct manifest *manifest, struct bytes name);
/* Returns an entry of `needs` without the project, as a second name for its variables. The result
 * is empty if the entry does not begin with the project, or if `needs` has that name too. */
struct bytes manifest_short_need(const struct manifest *manifest, struct bytes need);

/* Calls `found` for each host in the value of `variable`, an item of `env`, that is a service of
 * the same file. `service` is that service's name within the project. A host is part of a URL, has
 * a port, or is the value of a variable with a name such as DB_HOST. */
void manifest_find_service_hosts(const struct manifest *manifest, const struct shape_item *variable,
                                 void (*found)(void *self, struct bytes service), void *self);

/* Returns the project of which the manifest's project is an environment, or that project itself. */
struct bytes manifest_base_project(const struct manifest *manifest);

/* True if the encoded manifest sets the field at `offset` of struct manifest. `ret_value` may be
 * NULL. */
bool manifest_row_has(struct bytes row, size_t offset, struct bytes *ret_value);
bool manifest_row_is_second_edition(struct bytes row);

/* The thing that stands for the service itself in `offer`. */
#define MANIFEST_OFFER_SERVICE BYTES_LITERAL("service")

/* An entry of `offer`, which is written as "THING to PROJECTS". */
struct manifest_offer {
    struct bytes kind; /* "service", "secret", "volume", "host", or that of an entry of `needs` */
    struct bytes name; /* follows the kind and a colon; empty for the service */
    struct bytes projects; /* a pattern for access_project_matches */
};

struct manifest_offer manifest_parse_offer(struct bytes entry);

shape_fault_fn manifest_validate_offer;
/* Return a message that says why a project's name, or the project keys together, are invalid;
 * otherwise NULL. */
shape_fault_fn manifest_validate_project_name;
const char *manifest_validate_project(const struct manifest *manifest);

#endif
