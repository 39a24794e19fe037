/* Writes the DNS names of services into a network plan. See service_names.h. */
#include "service_names/service_names.h"

#include "manifest/manifest_project.h"

#include <stdio.h>

struct project_member {
    const struct manifest *manifest;
    uint16_t number;
};

void netplan_projects_init(struct netplan_projects *projects)
{
    buf_init(&projects->members, SIZE_MAX);
    projects->process_count = 0;
}

void netplan_projects_done(struct netplan_projects *projects)
{
    buf_done(&projects->members);
}

static const struct project_member *member_at(const struct netplan_projects *projects,
                                              size_t offset)
{
    return (const void *)(projects->members.data + offset);
}

uint16_t netplan_project_number(const struct netplan_projects *projects, struct bytes project)
{
    for (size_t at = 0; at < projects->members.len; at += sizeof(struct project_member)) {
        if (bytes_eq(member_at(projects, at)->manifest->project, project)) {
            return member_at(projects, at)->number;
        }
    }
    return 0;
}

struct bytes netplan_project_key(struct bytes project, struct bytes name,
                                 char dest[NETPLAN_PROJECT_KEY_MAX])
{
    name.len = min_u64(name.len, MANIFEST_NAME_MAX);
    bytes_copy(dest, project);
    dest[project.len] = '/';
    bytes_copy(dest + project.len + 1, name);
    return bytes_of(dest, project.len + 1 + name.len);
}

static bool declares_same_names(const struct manifest *a, const struct manifest *b)
{
    bool is_same =
        bytes_eq(a->project, b->project) && a->project_names.count == b->project_names.count;
    for (uint32_t i = 0; is_same && i < a->project_names.count; i++) {
        is_same = bytes_eq(a->project_names.at[i].name, b->project_names.at[i].name);
    }
    return is_same;
}

/* Also writes the two names that Docker Compose derives from `name`. */
static void write_project_name(struct writer *w, struct bytes project, uint16_t number,
                               struct bytes name, enum netplan_rank rank, uint32_t address)
{
    char text[NETPLAN_NAME_MAX + 1];
    struct netplan_entry entry = {.kind = NETPLAN_PROJECT_NAME,
                                  .address = address,
                                  .port = (uint16_t)rank,
                                  .slot = number,
                                  .name = name};
    netplan_write_entry(w, &entry);
    if (name.len > MANIFEST_NAME_MAX) {
        return;
    }
    entry.port += (uint16_t)NETPLAN_RANK_DERIVED;
    (void)snprintf(text, sizeof(text), "%.*s-%.*s-1", BYTES_PRINT(project), BYTES_PRINT(name));
    entry.name = bytes_of_str(text);
    netplan_write_entry(w, &entry);
    (void)snprintf(text, sizeof(text), "%.*s.%.*s_default", BYTES_PRINT(name),
                   BYTES_PRINT(project));
    entry.name = bytes_of_str(text);
    netplan_write_entry(w, &entry);
}

static void write_declared_names(struct writer *w, const struct manifest *manifest, uint16_t number)
{
    char key[NETPLAN_PROJECT_KEY_MAX];
    for (uint32_t i = 0; i < manifest->project_names.count; i++) {
        const struct bytes text = manifest->project_names.at[i].name;
        const struct bytes name = bytes_of(text.data, bytes_find(text, ':'));
        const struct bytes service = name.len < text.len ? bytes_from(text, name.len + 1) : name;
        write_project_name(
            w, manifest->project, number, name, NETPLAN_RANK_DECLARED,
            netplan_service_virtual_ip(netplan_project_key(manifest->project, service, key), 0));
    }
}

void netplan_write_project_member(struct writer *w, struct netplan_projects *projects,
                                  const struct manifest *manifest, uint16_t slot)
{
    uint16_t number = netplan_project_number(projects, manifest->project);
    if (manifest->project.len == 0 ||
        (number == 0 && slot == 0 && projects->process_count + 1 == NETPLAN_SLOT_MIN)) {
        return;
    }
    number = number != 0 ? number : slot != 0 ? slot : ++projects->process_count;
    bool is_declared = false;
    for (size_t at = 0; at < projects->members.len && !is_declared;
         at += sizeof(struct project_member)) {
        is_declared = declares_same_names(member_at(projects, at)->manifest, manifest);
    }
    if (!is_declared) {
        const struct project_member member = {manifest, number};
        CHECK_OK(buf_append(&projects->members, bytes_of(&member, sizeof(member))));
    }
    if (slot != 0) {
        netplan_write_entry(
            w, &(struct netplan_entry){.kind = NETPLAN_PROJECT_MEMBER,
                                       .address = manifest->isolated ? NETPLAN_ISOLATED : 0,
                                       .port = number,
                                       .slot = slot});
    }
    if (!is_declared) {
        write_declared_names(w, manifest, number);
    }
}

void netplan_write_aliases(struct writer *w, const struct manifest *manifest, uint32_t address)
{
    struct netplan_entry entry = {.kind = NETPLAN_ALIAS,
                                  .address = address,
                                  .port = manifest->project.len > 0 ? NETPLAN_IF_UNIQUE : 0,
                                  .name = manifest->short_name};
    if (entry.name.len > 0) {
        netplan_write_entry(w, &entry);
    }
    for (uint32_t i = 0; i < manifest->aliases.count; i++) {
        entry.name = manifest->aliases.at[i].name;
        netplan_write_entry(w, &entry);
    }
}

void netplan_write_project_names(struct writer *w, const struct manifest *manifest, uint16_t number,
                                 uint32_t address)
{
    write_project_name(w, manifest->project, number, manifest_short_name(manifest),
                       NETPLAN_RANK_NAME, address);
    for (uint32_t i = 0; i < manifest->aliases.count; i++) {
        write_project_name(w, manifest->project, number, manifest->aliases.at[i].name,
                           NETPLAN_RANK_ALIAS, address);
    }
}
