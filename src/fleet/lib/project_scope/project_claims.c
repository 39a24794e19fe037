/* Lists what releases use, and compares such claims. See project_claims.h. */
#include "project_scope/project_claims.h"

#include "access/access_needs.h"
#include "access/access_project.h"
#include "manifest/manifest_env.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "project_scope/project_scope_priv.h"
#include "secret_store/secret_store.h"
#include "subject/subject.h"

static const char *const KIND_NAMES[] = {
    [PROJECT_CLAIM_SERVICE] = "service",   [PROJECT_CLAIM_SIDECAR] = "sidecar_of",
    [PROJECT_CLAIM_REGISTER] = "register", [PROJECT_CLAIM_SECRET] = "secret",
    [PROJECT_CLAIM_VOLUME] = "volume",     [PROJECT_CLAIM_HOST] = "host",
    [PROJECT_CLAIM_PORT] = "publish",      [PROJECT_CLAIM_QUEUE] = "queue",
    [PROJECT_CLAIM_SUBJECT] = "subject",   [PROJECT_CLAIM_KEY] = "key",
    [PROJECT_CLAIM_ZNODE] = "znode",       [PROJECT_CLAIM_EXTERNAL] = "external"};

const char *project_claim_word(enum project_claim_kind kind)
{
    return KIND_NAMES[kind];
}

static struct bytes text_before(struct bytes text, uint8_t separator)
{
    return bytes_of(text.data, bytes_find(text, separator));
}

static bool has_suffix(struct bytes text, struct bytes suffix)
{
    return text.len >= suffix.len && bytes_eq(bytes_from(text, text.len - suffix.len), suffix);
}

/* ---- listing --------------------------------------------------------------------------------- */

static void add_claim(struct buf *to, struct project_claim claim)
{
    CHECK_OK(buf_append(to, bytes_of(&claim, sizeof(claim))));
}

static void add_secret(const struct manifest *m, struct bytes text, struct buf *to)
{
    struct secret_reference reference;
    if (secret_reference_parse(text, &reference)) {
        add_claim(to, (struct project_claim){PROJECT_CLAIM_SECRET, reference.path, m, false});
    }
}

static void list_secrets(const struct manifest *m, struct buf *to)
{
    for (uint32_t i = 0; i < m->files.count; i++) {
        add_secret(m, m->files.at[i].text, to);
    }
    for (uint32_t i = 0; i < m->env.count; i++) {
        struct bytes rest = m->env.at[i].text;
        add_secret(m, rest, to);
        for (struct manifest_env_part part;
             m->expand_env && manifest_env_next_part(m, &rest, &part);) {
            if (part.kind == MANIFEST_ENV_SECRET) {
                add_secret(m, part.text, to);
            }
        }
    }
}

bool project_claim_of_need(struct bytes entry, const struct manifest *of,
                           struct project_claim *ret_claim)
{
    static const enum project_claim_kind KINDS[] = {[ACCESS_NEED_SERVICE] = PROJECT_CLAIM_SERVICE,
                                                    [ACCESS_NEED_QUEUE] = PROJECT_CLAIM_QUEUE,
                                                    [ACCESS_NEED_REGISTER] = PROJECT_CLAIM_REGISTER,
                                                    [ACCESS_NEED_EXTERNAL] = PROJECT_CLAIM_EXTERNAL,
                                                    [ACCESS_NEED_SUBJECT] = PROJECT_CLAIM_SUBJECT,
                                                    [ACCESS_NEED_KEY] = PROJECT_CLAIM_KEY,
                                                    [ACCESS_NEED_ZNODE] = PROJECT_CLAIM_ZNODE};

    const struct access_need need = access_need_parse(entry);
    if (need.kind == ACCESS_NEED_REGISTRY) {
        return false;
    }
    *ret_claim = (struct project_claim){KINDS[need.kind], need.name, of, need.is_read_only};
    return true;
}

static void list_needs(const struct manifest *m, struct buf *to)
{
    for (uint32_t i = 0; i < m->needs.count; i++) {
        struct project_claim claim;
        if (project_claim_of_need(m->needs.at[i].name, m, &claim)) {
            add_claim(to, claim);
        }
    }
}

void project_claims_list(const struct manifest *m, struct buf *to)
{
    add_claim(to, (struct project_claim){PROJECT_CLAIM_REGISTER, m->name, m, false});
    list_needs(m, to);
    list_secrets(m, to);
    if (m->sidecar_of.len > 0) {
        add_claim(to, (struct project_claim){PROJECT_CLAIM_SIDECAR, m->sidecar_of, m, false});
    }
    if (m->scale.on.queue.len > 0) {
        const struct bytes stream = text_before(m->scale.on.queue, '/');
        add_claim(to, (struct project_claim){PROJECT_CLAIM_QUEUE, stream, m, false});
    }
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        const struct bytes name = manifest_volume_at(m, i).name;
        add_claim(to, (struct project_claim){PROJECT_CLAIM_VOLUME, name, m, false});
    }
    for (uint32_t i = 0; i < m->route.count; i++) {
        const struct bytes host = text_before(m->route.at[i].name, '/');
        add_claim(to, (struct project_claim){PROJECT_CLAIM_HOST, host, m, false});
    }
    for (uint32_t i = 0; i < m->publish.count; i++) {
        add_claim(to, (struct project_claim){PROJECT_CLAIM_PORT, m->publish.at[i].name, m, false});
    }
}

struct claim_scan {
    struct project_claims *claims;
    struct fleet_membership membership;
    uint32_t newest;
    struct buf *to;
};

static enum err add_claims_of_release(void *context, const struct fleet_row *row)
{
    const struct claim_scan *scan = context;
    struct project_claims *claims = scan->claims;
    const struct bytes project = scan->membership.project;
    const char *reason = NULL;
    if (row->release.phase > FLEET_STABLE && row->number != scan->newest) {
        return ERR_OK;
    }
    struct manifest *m = arena_alloc(&claims->arena, sizeof(*m));
    CHECK(m != NULL); /* the arena has no limit */
    if (manifest_load(row->release.manifest, &claims->arena, m, &reason) == ERR_OK) {
        m->project = project;
        m->offer.count = row->number == scan->membership.release ? m->offer.count : 0;
        project_claims_list(m, scan->to);
    }
    return ERR_OK;
}

static enum err add_claims_of_service(void *context, const struct fleet_row *row)
{
    struct claim_scan scan = {.claims = context, .newest = row->service.last_release};
    const struct manifest *deployed = scan.claims->deployed;
    TRY(fleet_get_membership(scan.claims->txn, row->name, &scan.membership));
    const bool is_own =
        bytes_eq(row->name, scan.claims->name) ||
        (deployed->project.len > 0 && bytes_eq(scan.membership.project, deployed->project));
    if (!is_own && (row->service.removed || !(deployed->isolated || scan.membership.is_isolated))) {
        return ERR_OK;
    }
    scan.to = is_own ? &scan.claims->own : &scan.claims->outside;
    return fleet_each_row(scan.claims->txn, FLEET_RELEASE, row->name, add_claims_of_release, &scan);
}

struct pending_scan {
    struct table_txn *txn;
    project_pending_fn *visit;
    void *context;
    struct bytes project;
};

static enum err visit_pending_service(void *context, const struct deployment_service *service)
{
    const struct pending_scan *scan = context;
    return service->action == DEPLOYMENT_RELEASE &&
                   service->progress.state == DEPLOYMENT_SERVICE_WAITING
               ? scan->visit(scan->context, scan->project, service)
               : ERR_OK;
}

static enum err visit_unfinished_deployment(void *context, const struct deployment *d)
{
    struct pending_scan *scan = context;
    scan->project = d->project;
    return deployment_has_ended(d->state)
               ? ERR_OK
               : deployment_each_service(scan->txn, d->project, d->number, visit_pending_service,
                                         scan);
}

enum err project_each_pending_service(struct table_txn *txn, project_pending_fn *visit,
                                      void *context)
{
    return deployment_each(txn, BYTES_LITERAL(""), visit_unfinished_deployment,
                           &(struct pending_scan){.txn = txn, .visit = visit, .context = context});
}

/* Another project must not take what a queued deployment was admitted with. */
static enum err add_claims_of_pending_service(void *context, struct bytes project,
                                              const struct deployment_service *service)
{
    struct project_claims *claims = context;
    const char *reason = NULL;
    if (bytes_eq(project, claims->deployed->project) || bytes_eq(service->name, claims->name)) {
        return ERR_OK;
    }
    struct manifest *m = arena_alloc(&claims->arena, sizeof(*m));
    CHECK(m != NULL); /* the arena has no limit */
    if (manifest_load(service->manifest, &claims->arena, m, &reason) == ERR_OK &&
        (m->isolated || claims->deployed->isolated)) {
        m->offer.count = 0;
        project_claims_list(m, &claims->outside);
    }
    return ERR_OK;
}

enum err project_claims_collect(struct table_txn *txn, const struct manifest *deployed,
                                struct bytes name, struct project_claims *ret_claims)
{
    *ret_claims = (struct project_claims){.txn = txn, .deployed = deployed, .name = name};
    buf_init(&ret_claims->own, SIZE_MAX);
    buf_init(&ret_claims->outside, SIZE_MAX);
    manifest_arena_init(&ret_claims->arena);
    TRY(fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), add_claims_of_service, ret_claims));
    return project_each_pending_service(txn, add_claims_of_pending_service, ret_claims);
}

void project_claims_free(struct project_claims *claims)
{
    buf_done(&claims->own);
    buf_done(&claims->outside);
    arena_done(&claims->arena);
}

/* ---- comparing ------------------------------------------------------------------------------- */

/* A stream's dead letters belong to it. */
static bool stream_covers(struct bytes whole, struct bytes part)
{
    return bytes_has_prefix(part, whole) &&
           (part.len == whole.len || bytes_eq_str(bytes_from(part, whole.len), "-dead"));
}

static bool host_covers(struct bytes whole, struct bytes part)
{
    return whole.len == 0 || bytes_eq(whole, part) ||
           (whole.data[0] == '*' && has_suffix(part, bytes_from(whole, 1)));
}

static bool znode_covers(struct bytes whole, struct bytes part)
{
    return bytes_has_prefix(part, whole) &&
           (part.len == whole.len || whole.len == 1 || part.data[whole.len] == '/');
}

bool project_claim_covers(const struct project_claim *whole, const struct project_claim *part)
{
    if (whole->kind != part->kind || (whole->is_read_only && !part->is_read_only)) {
        return false;
    }
    return whole->kind == PROJECT_CLAIM_QUEUE      ? stream_covers(whole->name, part->name)
           : whole->kind == PROJECT_CLAIM_SUBJECT  ? subject_is_subset(part->name, whole->name)
           : whole->kind == PROJECT_CLAIM_KEY      ? bytes_has_prefix(part->name, whole->name)
           : whole->kind == PROJECT_CLAIM_ZNODE    ? znode_covers(whole->name, part->name)
           : whole->kind == PROJECT_CLAIM_HOST     ? host_covers(whole->name, part->name)
           : whole->kind <= PROJECT_CLAIM_REGISTER ? bytes_eq_nocase(whole->name, part->name)
                                                   : bytes_eq(whole->name, part->name);
}

/* A service may give its stream the subjects that begin with the stream's name, in any case. */
static bool reaches_stream(const struct project_claim *claim, const struct project_claim *stream)
{
    const struct bytes first = text_before(claim->name, '.');
    return stream->kind == PROJECT_CLAIM_QUEUE &&
           (claim->kind == PROJECT_CLAIM_SUBJECT || claim->kind == PROJECT_CLAIM_QUEUE) &&
           (bytes_eq_nocase(first, stream->name) || bytes_eq_str(first, "*") ||
            bytes_eq_str(first, ">") || bytes_eq_str(first, "$JS"));
}

bool project_claims_overlap(const struct project_claim *a, const struct project_claim *b)
{
    const struct project_claim x = {.kind = a->kind, .name = a->name};
    const struct project_claim y = {.kind = b->kind, .name = b->name};
    if (a->kind == PROJECT_CLAIM_SUBJECT && b->kind == PROJECT_CLAIM_SUBJECT) {
        return subject_overlaps(a->name, b->name);
    }
    return project_claim_covers(&x, &y) || project_claim_covers(&y, &x) || reaches_stream(a, b) ||
           reaches_stream(b, a);
}

static bool begins_with_label(struct bytes name, struct bytes label, uint8_t separator)
{
    return name.len > label.len && bytes_has_prefix(name, label) &&
           name.data[label.len] == separator;
}

/* No label contains one of these separators, so a name has at most one such project. */
bool project_claim_is_named_after(const struct project_claim *claim, struct bytes project)
{
    static const char *const SHARED_ROOTS[] = {"config", "dubbo", "nacos", "services", "zookeeper"};
    char text[MANIFEST_NAME_MAX];
    const struct bytes label = manifest_project_label(project, text);
    struct bytes name = claim->name;
    bool is_usable = label.len > 0;
    for (size_t i = 0; i < COUNT_OF(SHARED_ROOTS) && claim->kind >= PROJECT_CLAIM_KEY; i++) {
        is_usable = is_usable && !bytes_eq_str(label, SHARED_ROOTS[i]);
    }
    if (claim->kind == PROJECT_CLAIM_QUEUE && (bytes_has_prefix(name, BYTES_LITERAL("KV_")) ||
                                               bytes_has_prefix(name, BYTES_LITERAL("OBJ_")))) {
        name = bytes_from(name, bytes_find(name, '_') + 1);
    }
    return is_usable &&
           (claim->kind == PROJECT_CLAIM_QUEUE     ? begins_with_label(name, label, '_')
            : claim->kind == PROJECT_CLAIM_SUBJECT ? begins_with_label(name, label, '.')
            : claim->kind == PROJECT_CLAIM_ZNODE
                ? bytes_eq(text_before(bytes_from(name, 1), '/'), label)
                : (claim->kind == PROJECT_CLAIM_KEY || claim->kind == PROJECT_CLAIM_SECRET) &&
                      begins_with_label(name, label, '/'));
}

/* ---- offers ---------------------------------------------------------------------------------- */

/* Returns a secret or a volume as the file of its project may have it, without the project. */
static struct bytes name_within_project(const struct project_claim *claim, struct bytes project)
{
    if (claim->kind == PROJECT_CLAIM_SECRET && project_claim_is_named_after(claim, project)) {
        return bytes_from(claim->name, project.len + 1);
    }
    return claim->kind == PROJECT_CLAIM_VOLUME ? manifest_strip_project(project, claim->name)
                                               : claim->name;
}

bool project_claim_is_offered(const struct project_claim *wanted, const struct manifest *offerer,
                              struct bytes project)
{
    for (uint32_t i = 0; offerer != NULL && i < offerer->offer.count; i++) {
        const struct manifest_offer offer = manifest_parse_offer(offerer->offer.at[i].name);
        struct project_claim offered = {.kind = wanted->kind, .name = offer.name};
        if (!bytes_eq_str(offer.kind, KIND_NAMES[wanted->kind]) ||
            !access_project_matches(offer.projects, project)) {
            continue;
        }
        offered.is_read_only =
            wanted->kind >= PROJECT_CLAIM_KEY && has_suffix(offer.name, BYTES_LITERAL(":ro"));
        offered.name.len -= offered.is_read_only ? strlen(":ro") : 0;
        offered.name = wanted->kind == PROJECT_CLAIM_SERVICE ? wanted->name : offered.name;
        if (project_claim_covers(&offered, wanted) ||
            (offered.name.len < wanted->name.len &&
             bytes_eq(offered.name, name_within_project(wanted, offerer->project)))) {
            return true;
        }
    }
    return false;
}

const struct project_claim *project_claims_find_own(const struct project_claims *claims,
                                                    const struct project_claim *wanted)
{
    const struct project_claim *found = NULL;
    PROJECT_CLAIMS_FOREACH (claim, &claims->own) {
        /* A route with a wildcard gives way to the others, so it grants no host. */
        if (project_claim_covers(claim, wanted) && (found == NULL || claim->of->isolated) &&
            (wanted->kind != PROJECT_CLAIM_HOST || bytes_eq(claim->name, wanted->name))) {
            found = claim;
        }
    }
    return found;
}

bool project_claims_has_offer(const struct project_claims *claims,
                              const struct project_claim *wanted)
{
    PROJECT_CLAIMS_FOREACH (claim, &claims->outside) {
        const bool may_offer =
            claim->of != NULL &&
            (claim->kind == PROJECT_CLAIM_REGISTER
                 ? (wanted->kind == PROJECT_CLAIM_SERVICE &&
                    bytes_eq_nocase(claim->name, wanted->name)) ||
                       project_claim_is_named_after(wanted, claim->of->project)
                 : wanted->kind != PROJECT_CLAIM_SERVICE && project_claim_covers(claim, wanted));
        if (may_offer && project_claim_is_offered(wanted, claim->of, claims->deployed->project)) {
            return true;
        }
    }
    return false;
}
