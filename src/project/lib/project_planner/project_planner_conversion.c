/* Finishes the conversion of a database with `ha` while its deployment is rolled back (ADR 0208).
 *
 * Once the first member has converted the data, the database serves only if the other members and
 * the proxy follow. Each of them names the member before it in `after`. */
#include "project_planner/project_planner_priv.h"

#include "manifest/manifest_database.h"

/* True if the member runs no release yet, or one of another major version. */
static bool needs_converted_data(struct project_plan *p, const struct planned_service *s)
{
    struct manifest running;
    const char *reason = NULL;
    return s->member.live.number == 0 ||
           (manifest_load(s->member.live.release.manifest, &p->arena, &running, &reason) ==
                ERR_OK &&
            !bytes_eq(manifest_member_version(&running), manifest_member_version(&s->manifest)));
}

/* True for the single server that has given its volume to a member, and becomes the proxy. */
static bool has_handed_over(const struct project_plan *p, const struct planned_service *s)
{
    SERVICES_FOREACH (p, other) {
        struct bytes list = other->row.predecessors;
        if (planner_next_listed(p, &list) == s && other->next.progress.release > 0) {
            return true;
        }
    }
    return false;
}

static bool is_due(struct project_plan *p, const struct planned_service *s)
{
    const struct bytes group = s->manifest.place.replica_group;
    struct bytes list = s->row.after;
    if (!planner_is_unreleased(s) || s->next.progress.state != DEPLOYMENT_SERVICE_SKIPPED) {
        return false;
    }
    for (const struct planned_service *first; (first = planner_next_listed(p, &list)) != NULL;) {
        const struct bytes its_group = first->manifest.place.replica_group;
        if (its_group.len > 0 && planner_serves_new_release(first) &&
            (bytes_eq(group, its_group) ? needs_converted_data(p, s) : has_handed_over(p, s))) {
            return true;
        }
    }
    return false;
}

bool planner_continue_conversions(struct project_plan *p)
{
    bool has_continued = false;
    SERVICES_FOREACH (p, s) {
        if (is_due(p, s)) {
            s->next.progress.state = DEPLOYMENT_SERVICE_WAITING;
            s->next.progress.reason = BYTES_LITERAL("");
            planner_start_release(p, s);
            has_continued = true;
        }
    }
    return has_continued;
}

bool planner_can_finish_conversion(const struct project_plan *p, const struct planned_service *s)
{
    struct bytes list = s->row.predecessors;
    const struct planned_service *proxy = planner_next_listed(p, &list);
    bool can_finish = proxy != NULL && proxy->row.action == DEPLOYMENT_RELEASE &&
                      s->manifest.place.replica_group.len > 0;
    SERVICES_FOREACH (p, other) {
        const bool is_part = other == proxy || bytes_eq(other->manifest.place.replica_group,
                                                        s->manifest.place.replica_group);
        can_finish &= !is_part || other->next.progress.state != DEPLOYMENT_SERVICE_FAILED;
    }
    return can_finish;
}
