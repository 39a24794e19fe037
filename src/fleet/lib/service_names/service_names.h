/* Writes the DNS names of services into a network plan (ADR 0134).
 *
 * A container of a project resolves the names of its own project first. These lead to a second
 * virtual address of the service, which depends only on the project and the short name. The address
 * is therefore known before the service is deployed and has got its cluster-wide name. */
#ifndef SERVICE_NAMES_SERVICE_NAMES_H
#define SERVICE_NAMES_SERVICE_NAMES_H

#include "manifest/manifest.h"
#include "netplan/netplan.h"

enum {
    NETPLAN_PROJECT_KEY_MAX = 2 * MANIFEST_NAME_MAX + 1
};

/* The instances of one node that belong to a project. */
struct netplan_projects {
    struct buf members;
    uint16_t process_count; /* of the projects that have only processes */
};

void netplan_projects_init(struct netplan_projects *projects);
void netplan_projects_done(struct netplan_projects *projects);
/* Writes the entries that put the container `slot` into its project, if it has one. A process has
 * slot 0, and must follow all containers. `manifest` must stay valid until `projects` is done. */
void netplan_write_project_member(struct writer *w, struct netplan_projects *projects,
                                  const struct manifest *manifest, uint16_t slot);
/* Returns the number that stands for `project` in the plan, or 0 if it has no instance here. It is
 * below NETPLAN_SLOT_MIN if the project has only processes here. */
uint16_t netplan_project_number(const struct netplan_projects *projects, struct bytes project);
/* Returns the text from which netplan_service_virtual_ip derives the address that the service
 * `name` has within `project`. */
struct bytes netplan_project_key(struct bytes project, struct bytes name,
                                 char dest[NETPLAN_PROJECT_KEY_MAX]);
/* Writes the short name and the aliases of a release, for all containers. */
void netplan_write_aliases(struct writer *w, const struct manifest *manifest, uint32_t address);
/* Writes the short name and the aliases of a release, for the containers of project `number`. */
void netplan_write_project_names(struct writer *w, const struct manifest *manifest, uint16_t number,
                                 uint32_t address);

#endif
