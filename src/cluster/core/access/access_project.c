/* Looks up the members of projects. See access_project.h. */
#include "access/access_project.h"

bool access_project_matches(struct bytes pattern, struct bytes project)
{
    return pattern.len > 0 && pattern.data[pattern.len - 1] == '*'
               ? bytes_has_prefix(project, bytes_of(pattern.data, pattern.len - 1))
               : bytes_eq(pattern, project);
}

static int compare_with_lower_case(struct bytes lower, struct bytes name)
{
    for (size_t i = 0; i < lower.len && i < name.len; i++) {
        const int c = name.data[i] + (name.data[i] >= 'A' && name.data[i] <= 'Z' ? 'a' - 'A' : 0);
        if (lower.data[i] != c) {
            return lower.data[i] - c;
        }
    }
    return (lower.len > name.len) - (lower.len < name.len);
}

const struct access_member *access_find_member(struct access_members members, struct bytes name)
{
    for (size_t low = 0, high = members.count; low < high;) {
        const size_t middle = low + (high - low) / 2;
        const int order = compare_with_lower_case(members.at[middle].name, name);
        if (order == 0) {
            return &members.at[middle];
        }
        low = order < 0 ? middle + 1 : low;
        high = order < 0 ? high : middle;
    }
    return NULL;
}

const struct access_member *access_find_short_name(struct access_members members,
                                                   struct bytes project, struct bytes short_name)
{
    for (size_t i = 0; i < members.count; i++) {
        if (bytes_eq(members.at[i].project, project) &&
            bytes_eq_nocase(members.at[i].short_name, short_name)) {
            return &members.at[i];
        }
    }
    return NULL;
}

bool access_are_separated(const struct access_member *a, const struct access_member *b)
{
    return ((a != NULL && a->is_isolated) || (b != NULL && b->is_isolated)) &&
           (a == NULL || b == NULL || !bytes_eq(a->project, b->project));
}

bool access_is_offered(const struct access_member *callee, struct bytes project)
{
    for (struct bytes rest = callee->offered_to; rest.len > 0;) {
        const struct bytes pattern = bytes_of(rest.data, bytes_find(rest, '\n'));
        if (access_project_matches(pattern, project)) {
            return true;
        }
        rest = bytes_from(rest, pattern.len + 1);
    }
    return false;
}
