/* Searches the policies and the needs of deployed services for NATS subjects. */
#include "access/access_subject_use.h"

#include "access/access_isolation.h"
#include "access/access_needs.h"
#include "access/access_table_priv.h"
#include "list/list.h"

/* A prefix is compared only with the part of the filter before its first wildcard. */
static bool may_match_prefix(struct bytes filter, struct bytes prefix)
{
    const struct bytes fixed =
        bytes_of(filter.data, min_u64(bytes_find(filter, '*'), bytes_find(filter, '>')));
    return bytes_has_prefix(fixed, prefix) ||
           (fixed.len < filter.len && bytes_has_prefix(prefix, fixed));
}

static bool is_named_by_policy(const struct access_policy *policy, struct bytes filter,
                               access_overlap_fn *overlaps)
{
    for (uint32_t i = 0; i < policy->count; i++) {
        const struct compiled_rule *rule = &policy->entries[i];
        if (rule->resource == ACCESS_SUBJECT && rule->name.len > 0 &&
            (rule->is_prefix ? may_match_prefix(filter, rule->name)
                             : overlaps(filter, rule->name))) {
            return true;
        }
    }
    return false;
}

static bool is_named_by_needs(struct bytes needs, struct bytes filter, access_overlap_fn *overlaps)
{
    for (struct access_need need; access_needs_next(&needs, &need);) {
        if (need.kind == ACCESS_NEED_SUBJECT && !bytes_eq_str(need.name, ">") &&
            overlaps(filter, need.name)) {
            return true;
        }
    }
    return false;
}

bool access_may_take_unused_subjects(const struct access_holder *who, struct bytes filter,
                                     access_overlap_fn *overlaps)
{
    const struct access_table *table = who->table;
    MAP_FOREACH (node, &table->policies) {
        if (is_named_by_policy(CONTAINER_OF(node, struct access_policy, known.by_id), filter,
                               overlaps)) {
            return false;
        }
    }
    for (size_t i = 0; i < table->service_count; i++) {
        const struct access_holder *other = &table->services[i].holder;
        if (!bytes_eq_nocase(other->service, who->service) &&
            is_named_by_needs(other->needs, filter, overlaps)) {
            return false;
        }
    }
    return !access_is_isolated(who);
}
