/* Decides which services the instances of one node may call, and writes that into a network plan
 * (ADR 0177). A caller may call a separated service only if its `needs` names the service, and the
 * service is offered to its project.
 *
 * A callee is a member, or NULL for a name that no deployed service has. */
#ifndef SERVICE_NAMES_SERVICE_SEPARATION_H
#define SERVICE_NAMES_SERVICE_SEPARATION_H

#include "access/access_project.h"
#include "service_names/service_names.h"

struct separation {
    struct access_members members;
    bool has_isolated_member;
    bool has_separated_members;
    bool is_filtered; /* true if the plan has rules for connections */
    struct buf callers;
    uint32_t *groups; /* for each member, and last for NULL; 0 until the plan has its group */
};

/* `members` must stay valid until `separation` is done. A zeroed struct may be done too. */
void separation_init(struct separation *separation, struct access_members members);
void separation_done(struct separation *separation);

/* Adds an instance of this node, whose `manifest` must stay valid until `separation` is done. The
 * instance runs in the container `slot`, or else as `user`. If both are 0, its connections are not
 * filtered. Add all callers before any callee. */
void separation_add_caller(struct separation *separation, struct writer *w,
                           const struct manifest *manifest, uint32_t user, uint16_t slot);
/* True if `caller`, a service whose `needs` names `callee`, may call that service. */
bool separation_allows_need(const struct separation *separation, struct bytes caller,
                            struct bytes callee);
/* Writes that `at`, in the form of a target of NETPLAN_CALLEE, leads to `callee`. `protocol` is
 * IPPROTO_TCP, IPPROTO_UDP, or 0 for both. */
void separation_write_callee(struct separation *separation, struct writer *w,
                             const struct access_member *callee, struct netplan_endpoint at,
                             uint8_t protocol);
/* Writes the NETPLAN_PROJECT_NAME `entry` for each project that may call `callee`, if isolation
 * hides the callee's cluster-wide names from that project. */
void separation_write_name(const struct separation *separation, struct writer *w,
                           const struct netplan_projects *projects,
                           const struct access_member *callee, struct netplan_entry entry);

#endif
