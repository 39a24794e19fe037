/* Lists the names that belong to deployed services, with their projects and offers. */
#include "access/access_needs.h"
#include "fleet/fleet_project.h"
#include "manifest/manifest_project.h"
#include "service_identity/service_identity.h"

#include <stdlib.h>

/* A deployed service precedes a name in `register:`, and so keeps its name. */
struct ranked_member {
    struct access_member member;
    size_t rank;
};

struct member_scan {
    struct table_txn *txn;
    struct arena *arena;
    struct arena manifests;
    struct buf found; /* array of struct ranked_member */
};

static struct bytes copy_in_lower_case(struct arena *arena, struct bytes text)
{
    uint8_t *copy = arena_dup(arena, text);
    CHECK(copy != NULL); /* the arena has no limit */
    for (size_t i = 0; i < text.len; i++) {
        copy[i] = (uint8_t)(copy[i] >= 'A' && copy[i] <= 'Z' ? copy[i] - 'A' + 'a' : copy[i]);
    }
    return bytes_of(copy, text.len);
}

static struct bytes list_offered_projects(const struct manifest *m, struct arena *arena)
{
    struct buf list;
    buf_init(&list, SIZE_MAX);
    for (uint32_t i = 0; i < m->offer.count; i++) {
        const struct manifest_offer offer = manifest_parse_offer(m->offer.at[i].name);
        if (bytes_eq(offer.kind, MANIFEST_OFFER_SERVICE)) {
            CHECK_OK(buf_printf(&list, "%.*s\n", BYTES_PRINT(offer.projects)));
        }
    }
    const struct bytes copy = copy_in_lower_case(arena, buf_bytes(&list));
    buf_done(&list);
    return copy;
}

static void add_member(struct member_scan *scan, struct ranked_member added, struct bytes name,
                       struct bytes short_name)
{
    added.member.name = copy_in_lower_case(scan->arena, name);
    added.member.short_name = copy_in_lower_case(scan->arena, short_name);
    CHECK_OK(buf_append(&scan->found, bytes_of(&added, sizeof(added))));
}

static enum err add_names_of_service(void *context, const struct fleet_row *row)
{
    struct member_scan *scan = context;
    struct fleet_membership membership;
    struct manifest m;
    const char *reason = NULL;
    TRY(fleet_get_membership(scan->txn, row->name, &membership));
    arena_reset(&scan->manifests);
    if (manifest_load(membership.manifest, &scan->manifests, &m, &reason) != ERR_OK) {
        return ERR_OK;
    }
    struct ranked_member added = {
        .member = {.project = copy_in_lower_case(scan->arena, membership.project),
                   .offered_to = list_offered_projects(&m, scan->arena),
                   .is_isolated = m.isolated}};
    add_member(scan, added, row->name,
               membership.project.len > 0 ? membership.short_name : row->name);
    for (uint32_t i = 0; i < m.needs.count; i++) {
        const struct access_need need = access_need_parse(m.needs.at[i].name);
        if (need.kind == ACCESS_NEED_REGISTER) {
            added.rank = 1 + scan->found.len;
            add_member(scan, added, need.name, manifest_strip_project(m.project, need.name));
        }
    }
    return ERR_OK;
}

static int compare_ranked_members(const void *a, const void *b)
{
    const struct ranked_member *x = a;
    const struct ranked_member *y = b;
    const int order = bytes_cmp(x->member.name, y->member.name);
    return order != 0 ? order : (x->rank > y->rank) - (x->rank < y->rank);
}

enum err service_identity_list_members(struct table_txn *txn, struct arena *arena,
                                       struct access_members *ret_members)
{
    struct member_scan scan = {.txn = txn, .arena = arena};
    manifest_arena_init(&scan.manifests);
    buf_init(&scan.found, SIZE_MAX);
    const enum err err =
        fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), add_names_of_service, &scan);
    struct ranked_member *found = (void *)scan.found.data;
    const size_t count = scan.found.len / sizeof(*found);
    struct access_member *members = arena_alloc(arena, (count + 1) * sizeof(*members));
    size_t kept = 0;
    CHECK(members != NULL);
    if (count > 0) {
        qsort(found, count, sizeof(*found), compare_ranked_members);
    }
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || !bytes_eq(members[kept - 1].name, found[i].member.name)) {
            members[kept++] = found[i].member;
        }
    }
    *ret_members = (struct access_members){members, kept};
    buf_done(&scan.found);
    arena_done(&scan.manifests);
    return err;
}
