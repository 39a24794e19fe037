/* Applies isolation to the permissions and the names of a deployed service. */
#include "access/access_isolation.h"

#include "access/access_needs.h"

/* Returns the position of the first `mark` in `text`, or text.len. */
static size_t find_mark(struct bytes text, const char *mark)
{
    size_t at = 0;
    while (at < text.len && !bytes_has_prefix(bytes_from(text, at), bytes_of_str(mark))) {
        at++;
    }
    return at;
}

/* Returns the deployed service that a name of the registry belongs to, or NULL. Nacos clients
 * register [[PROJECT##]NAMESPACE##]GROUP@@NAME, and any service stands for such a PROJECT. */
static const struct access_member *find_callee(const struct access_holder *who, struct bytes name)
{
    const struct access_members members = access_members_known_to(who);
    const struct bytes qualifiers = bytes_of(name.data, find_mark(name, "@@"));
    if (qualifiers.len == name.len) {
        return access_find_member(members, name);
    }
    const struct bytes first = bytes_of(name.data, find_mark(qualifiers, "##"));
    const struct bytes rest = bytes_from(qualifiers, min_u64(first.len + 2, qualifiers.len));
    const bool has_project = find_mark(rest, "##") < rest.len;
    for (size_t i = 0; has_project && i < members.count; i++) {
        if (members.at[i].is_isolated && bytes_eq_nocase(members.at[i].project, first)) {
            return &members.at[i];
        }
    }
    return access_find_member(members, bytes_from(name, qualifiers.len + 2));
}

/* `callee` is NULL for a name that no deployed service has. A service of the caller's project hides
 * a separated service that has the same name. */
static bool is_out_of_reach(const struct access_holder *who, const struct access_member *callee,
                            enum access_level level)
{
    const struct bytes project = who->member != NULL ? who->member->project : BYTES_LITERAL("");
    return access_are_separated(who->member, callee) &&
           (callee == NULL || level != ACCESS_READ || !access_is_offered(callee, project) ||
            !access_needs_have(who->needs, ACCESS_NEED_SERVICE, callee->name) ||
            !bytes_eq(access_cluster_name(who, callee->name), callee->name));
}

/* An `external:` entry grants nothing once a deployed service has the name. */
static bool is_name_out_of_reach(const struct access_holder *who, struct bytes name,
                                 enum access_level level)
{
    const struct access_member *callee = find_callee(who, name);
    return is_out_of_reach(who, callee, level) &&
           !(callee == NULL && level == ACCESS_READ &&
             access_needs_have(who->needs, ACCESS_NEED_EXTERNAL, name));
}

static bool includes_service_out_of_reach(const struct access_holder *who,
                                          const struct access_rule *wanted)
{
    const struct access_members members = access_members_known_to(who);
    if (!wanted->is_prefix) {
        return is_name_out_of_reach(who, wanted->name, wanted->level);
    }
    bool found = access_is_isolated(who);
    for (size_t i = 0; i < members.count && !found; i++) {
        const struct bytes name = members.at[i].name;
        found = bytes_eq_nocase(bytes_of(name.data, min_u64(name.len, wanted->name.len)),
                                wanted->name) &&
                is_out_of_reach(who, &members.at[i], wanted->level);
    }
    return found;
}

static bool is_shared_configuration(const struct access_rule *wanted)
{
    return wanted->level < ACCESS_WRITE &&
           (wanted->resource == ACCESS_KEY
                ? bytes_has_prefix(wanted->name, BYTES_LITERAL("config/"))
                : wanted->resource == ACCESS_ZNODE &&
                      bytes_has_prefix(wanted->name, BYTES_LITERAL("/config/")));
}

bool access_isolation_denies(const struct access_holder *who, const struct access_rule *wanted)
{
    if (who == NULL || who->service.len == 0) {
        return false;
    }
    return (wanted->resource == ACCESS_SERVICE && includes_service_out_of_reach(who, wanted)) ||
           (access_is_isolated(who) &&
            !access_needs_allow_isolated(who->service, who->needs, wanted) &&
            !access_needs_allow_nacos(who->member->project, who->needs, wanted));
}

bool access_isolation_denies_call(const struct access_holder *who, struct bytes service)
{
    return who != NULL && who->service.len > 0 && is_name_out_of_reach(who, service, ACCESS_READ);
}

bool access_isolation_hides_configuration(const struct access_holder *who,
                                          const struct access_rule *wanted)
{
    return is_shared_configuration(wanted) && access_isolation_denies(who, wanted);
}

struct bytes access_project_of_document(struct access_members members, struct bytes key)
{
    char prefix[ACCESS_NEED_MAX + 1];
    const struct bytes label = bytes_of(key.data, bytes_find(key, '/'));
    /* All projects share the keys below the last two names. */
    if (!bytes_has_prefix(bytes_from(key, label.len), BYTES_LITERAL("/nacos/")) ||
        bytes_eq_str(label, "nacos") || bytes_eq_str(label, "config")) {
        return BYTES_LITERAL("");
    }
    for (size_t i = 0; i < members.count; i++) {
        if (bytes_has_prefix(key, access_nacos_prefix(members.at[i].project, prefix))) {
            return members.at[i].project;
        }
    }
    return label;
}

bool access_translates_names(const struct access_holder *who)
{
    if (!access_is_isolated(who)) {
        return false;
    }
    const struct access_members members = access_members_known_to(who);
    for (size_t i = 0; i < members.count; i++) {
        if (bytes_eq(members.at[i].project, who->member->project) &&
            !bytes_eq(members.at[i].name, members.at[i].short_name)) {
            return true;
        }
    }
    return false;
}

struct bytes access_cluster_name(const struct access_holder *who, struct bytes name)
{
    const struct access_member *own =
        access_is_isolated(who)
            ? access_find_short_name(access_members_known_to(who), who->member->project, name)
            : NULL;
    return own != NULL && !bytes_eq(own->name, own->short_name) ? own->name : name;
}

struct bytes access_name_in_project(const struct access_holder *who, struct bytes name)
{
    const struct access_member *own =
        access_is_isolated(who) ? access_find_member(access_members_known_to(who), name) : NULL;
    /* If two of the project's names have one short name, only the first is translated. */
    return own != NULL && bytes_eq(access_cluster_name(who, own->short_name), own->name) &&
                   !bytes_eq(own->name, own->short_name)
               ? own->short_name
               : name;
}
