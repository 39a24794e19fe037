/* Chooses the cluster-wide name of a project's service, and rewrites the names in its manifest. See
 * project_scope.h. */
#include "project_scope/project_scope.h"

#include "access/access_needs.h"
#include "manifest/manifest_env.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "project_scope/project_scope_priv.h"
#include "secret_store/secret_store.h"

#include <stdio.h>

enum {
    QUALIFIED_MAX = 2 * MANIFEST_NAME_MAX + 16, /* PROJECT-NAME-NUMBER, before it is shortened */
    /* a shortened name keeps this much of a long project's name */
    SHORTENED_PROJECT_MAX = 24
};

struct conversion {
    struct table_txn *txn;
    const struct manifest *manifest; /* as it was written */
    struct project_scope_options options;
    struct err_note *note;
    struct bytes label;
    struct bytes name;      /* the service's cluster-wide name */
    struct bytes lookalike; /* another project with the same label; empty if there is none */
    struct buf members;     /* array of struct project_member */
    /* True if the project takes no free cluster-wide name, which its production may want later. */
    bool always_qualifies;
    struct project_claims claims; /* collected only for an isolated project */
    struct writer row;            /* the converted manifest */
    char label_text[MANIFEST_NAME_MAX];
    char name_text[QUALIFIED_MAX];
};

/* Writes one blob: `head`, the project's label, `separator` and `tail`. */
static void write_qualified_blob(struct conversion *c, struct bytes head, char separator,
                                 struct bytes tail)
{
    write_varint(&c->row, head.len + c->label.len + 1 + tail.len);
    write_raw(&c->row, head);
    write_raw(&c->row, c->label);
    write_u8(&c->row, (uint8_t)separator);
    write_raw(&c->row, tail);
}

/* ---- services -------------------------------------------------------------------------------- */

static enum err collect_member(void *context, const struct fleet_row *row)
{
    struct conversion *c = context;
    struct fleet_membership membership;
    TRY(fleet_get_membership(c->txn, row->name, &membership));
    if (bytes_eq(membership.project, c->manifest->project)) {
        const struct project_member member = {membership.short_name, row->name};
        return buf_append(&c->members, bytes_of(&member, sizeof(member)));
    }
    char label[MANIFEST_NAME_MAX];
    if (!row->service.removed &&
        bytes_eq(manifest_project_label(membership.project, label), c->label)) {
        c->lookalike = membership.project;
    }
    return ERR_OK;
}

/* The name of another project's pending service becomes a member that no short name finds. */
static enum err collect_pending_service(void *context, struct bytes project,
                                        const struct deployment_service *service)
{
    struct conversion *c = context;
    struct project_member member = {.name = service->name};
    if (bytes_eq(project, c->manifest->project) &&
        !manifest_row_has(service->manifest, offsetof(struct manifest, short_name),
                          &member.short_name)) {
        member.short_name = service->name;
    }
    return buf_append(&c->members, bytes_of(&member, sizeof(member)));
}

static bool is_reserved(const struct conversion *c, struct bytes name)
{
    const struct project_member *members = (const void *)c->members.data;
    for (size_t i = 0; i < c->members.len / sizeof(*members); i++) {
        if (bytes_eq(members[i].name, name)) {
            return true;
        }
    }
    return false;
}

/* Returns the cluster-wide name of the project's service `short_name`; empty if there is none. */
static struct bytes find_member(const struct conversion *c, struct bytes short_name)
{
    struct project_member member;
    for (size_t at = 0; at < c->members.len; at += sizeof(member)) {
        memcpy(&member, c->members.data + at, sizeof(member));
        if (bytes_eq(member.short_name, short_name)) {
            return member.name;
        }
    }
    return BYTES_LITERAL("");
}

/* Returns PROJECT-NAME, followed from the second attempt on by the attempt's number. */
static struct bytes format_qualified_name(struct conversion *c, unsigned attempt)
{
    char suffix[16] = "";
    const struct bytes name = manifest_short_name(c->manifest);
    if (attempt > 1) {
        (void)snprintf(suffix, sizeof(suffix), "-%u", attempt);
    }
    const size_t most = MANIFEST_NAME_MAX - strlen(suffix);
    struct bytes label = c->label;
    if (label.len + 1 + name.len > most) {
        label.len = min_u64(label.len, SHORTENED_PROJECT_MAX);
    }
    (void)snprintf(c->name_text, sizeof(c->name_text), "%.*s-%.*s", BYTES_PRINT(label),
                   BYTES_PRINT(name));
    size_t len = min_u64(strlen(c->name_text), most);
    while (c->name_text[len - 1] == '-') {
        len--;
    }
    memcpy(c->name_text + len, suffix, sizeof(suffix));
    return bytes_of_str(c->name_text);
}

static bool is_qualified(const struct conversion *c, struct bytes name)
{
    return manifest_strip_project(c->manifest->project, name).len < name.len;
}

/* Under a shortened or numbered name, the project's other services could not name this one in
 * `needs`. */
static enum err check_qualified_name_is_free(const struct conversion *c)
{
    char text[QUALIFIED_MAX];
    struct fleet_row row;
    (void)snprintf(text, sizeof(text), "%.*s-%.*s", BYTES_PRINT(c->label),
                   BYTES_PRINT(manifest_short_name(c->manifest)));
    if (strlen(text) > MANIFEST_NAME_MAX) {
        return err_note_set(c->note, ERR_BAD_INPUT,
                            "the name %s exceeds the limit of %d characters: shorten the name of "
                            "the environment, the project or the service",
                            text, MANIFEST_NAME_MAX);
    }
    const enum err err = fleet_get_row(c->txn, FLEET_SERVICE, bytes_of_str(text), 0, &row);
    return err == ERR_OK || is_reserved(c, bytes_of_str(text))
               ? err_note_set(c->note, ERR_CONFLICT,
                              "another service has the name %s: rename the environment "
                              "or the service",
                              text)
               : err_ignore(err, ERR_NOT_FOUND);
}

/* Takes a name that no service has, unless the service would inherit the gateway routes or the ACL
 * rules of another project's removed service. */
static enum err take_unused_name(struct conversion *c, struct bytes name)
{
    struct bytes former = BYTES_LITERAL("");
    if (manifest_is_second_edition(c->manifest)) {
        TRY(fleet_get_former_owner(c->txn, name, &former));
    }
    if (former.len == 0 || bytes_eq(former, c->manifest->project)) {
        c->name = name;
    } else if (c->always_qualifies) {
        return err_note_set(c->note, ERR_CONFLICT,
                            "gateway routes or ACL rules still refer to %.*s, a removed service of "
                            "the project %.*s: delete them, or rename the service",
                            BYTES_PRINT(name), BYTES_PRINT(former));
    }
    return ERR_OK;
}

static enum err choose_name(struct conversion *c)
{
    const bool adopts = c->options.adopts && !c->always_qualifies;
    TRY(fleet_each_row(c->txn, FLEET_SERVICE, BYTES_LITERAL(""), collect_member, c));
    if (c->lookalike.len > 0 && c->members.len == 0) {
        return err_note_set(c->note, ERR_CONFLICT,
                            "the project %.*s would share the volumes and secrets of the project "
                            "%.*s: use that name for the same application, or a different one",
                            BYTES_PRINT(c->manifest->project), BYTES_PRINT(c->lookalike));
    }
    TRY(buf_append(&c->members, bytes_of(c->options.siblings, c->options.sibling_count *
                                                                  sizeof(struct project_member))));
    TRY(project_each_pending_service(c->txn, collect_pending_service, c));
    c->name = find_member(c, manifest_short_name(c->manifest));
    const bool may_keep_name = !c->always_qualifies || bytes_eq(c->manifest->name, c->label) ||
                               is_qualified(c, c->manifest->name);
    for (unsigned attempt = may_keep_name ? 0 : 1; c->name.len == 0; attempt++) {
        struct fleet_membership owner;
        TRY(attempt == 1 && c->always_qualifies ? check_qualified_name_is_free(c) : ERR_OK);
        const struct bytes name =
            attempt == 0 ? c->manifest->name : format_qualified_name(c, attempt);
        const enum err err = fleet_get_membership(c->txn, name, &owner);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (err == ERR_NOT_FOUND) {
            TRY(is_reserved(c, name) ? ERR_OK : take_unused_name(c, name));
        } else if (attempt == 0 && adopts && owner.project.len == 0) {
            c->name = name;
        }
    }
    return ERR_OK;
}

static struct bytes convert_service_name(const struct conversion *c, struct bytes name)
{
    const struct bytes member =
        bytes_eq(name, manifest_short_name(c->manifest)) ? c->name : find_member(c, name);
    return member.len > 0 ? member : name;
}

static bool is_in_same_file(const struct manifest *m, struct bytes name)
{
    for (uint32_t i = 0; i < m->project_names.count; i++) {
        if (bytes_eq(m->project_names.at[i].name, name)) {
            return true;
        }
    }
    return false;
}

/* True if a service that is not deployed yet is certain to be named PROJECT-NAME. A name that is
 * taken, and is not in the same file, stays for the boundary check. */
static bool will_be_qualified(const struct conversion *c, struct bytes name)
{
    struct fleet_row row;
    if (!c->always_qualifies || is_qualified(c, name) || bytes_eq(name, c->label) ||
        find_member(c, name).len > 0 || bytes_eq(name, manifest_short_name(c->manifest))) {
        return false;
    }
    return fleet_get_row(c->txn, FLEET_SERVICE, name, 0, &row) != ERR_OK ||
           is_in_same_file(c->manifest, name);
}

static void write_registered_name(struct conversion *c, struct bytes entry, struct bytes name)
{
    const struct project_claim claim = {.kind = PROJECT_CLAIM_REGISTER, .name = name};
    if (c->always_qualifies && !is_qualified(c, name) &&
        project_claims_find_own(&c->claims, &claim) == NULL) {
        write_qualified_blob(c, bytes_of(entry.data, entry.len - name.len), '-', name);
    } else {
        write_blob(&c->row, entry);
    }
}

/* A node derives variables such as DB_URL by removing the project from the stored name. */
static enum err write_needs(struct conversion *c)
{
    const struct manifest *m = c->manifest;
    for (uint32_t i = 0; i < m->needs.count; i++) {
        const struct bytes entry = m->needs.at[i].name;
        const struct access_need need = access_need_parse(entry);
        const struct bytes name = convert_service_name(c, entry);
        if (need.kind == ACCESS_NEED_REGISTER) {
            write_registered_name(c, entry, need.name);
        } else if (need.kind == ACCESS_NEED_SERVICE && will_be_qualified(c, entry)) {
            write_qualified_blob(c, BYTES_LITERAL(""), '-', entry);
        } else if (bytes_eq(name, entry) ||
                   bytes_eq(manifest_strip_project(m->project, name), entry)) {
            write_blob(&c->row, name);
        } else {
            return err_note_set(c->note, ERR_BAD_INPUT,
                                "needs: replace \"%.*s\" with its cluster-wide name \"%.*s\"",
                                BYTES_PRINT(entry), BYTES_PRINT(name));
        }
    }
    return ERR_OK;
}

/* ---- volumes and secrets --------------------------------------------------------------------- */

static enum err write_volumes(struct conversion *c)
{
    const struct manifest *m = c->manifest;
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        const struct bytes name = manifest_volume_at(m, i).name;
        /* In the environment shop-staging, the file's shop-data becomes shop-staging-data. */
        const size_t skipped =
            name.len - manifest_strip_project(manifest_base_project(m), name).len;
        if (manifest_is_volume_external(m, name) || is_qualified(c, name)) {
            write_blob(&c->row, m->volumes.at[i].name);
        } else if (c->label.len + 1 + name.len - skipped <= MANIFEST_NAME_MAX) {
            write_qualified_blob(c, BYTES_LITERAL(""), '-',
                                 bytes_from(m->volumes.at[i].name, skipped));
        } else {
            return err_note_set(c->note, ERR_BAD_INPUT,
                                "with the project's name, the name of the volume \"%.*s\" exceeds "
                                "the limit of %d characters: shorten it",
                                BYTES_PRINT(name), MANIFEST_NAME_MAX);
        }
    }
    return ERR_OK;
}

static bool has_secret(const struct conversion *c, struct bytes path)
{
    struct encrypted_secret secret;
    return secret_store_get(c->txn, (struct secret_reference){path, 0}, &secret) != ERR_NOT_FOUND;
}

/* Returns true if the reference `value` means a secret of the project. `*ret_tail` is then the part
 * of `value` that follows the project's label and a slash. */
static bool is_project_secret(const struct conversion *c, struct bytes value,
                              struct bytes *ret_tail)
{
    char text[MANIFEST_NAME_MAX + SECRET_STORE_PATH_MAX + 2];
    struct secret_reference reference;
    if (!secret_reference_parse(value, &reference)) {
        return false;
    }
    const struct project_claim written = {.kind = PROJECT_CLAIM_SECRET, .name = reference.path};
    const struct bytes base = manifest_base_project(c->manifest);
    const size_t skipped = project_claim_is_named_after(&written, base) ? base.len + 1 : 0;
    (void)snprintf(text, sizeof(text), "%.*s/%.*s", BYTES_PRINT(c->label),
                   BYTES_PRINT(bytes_from(reference.path, skipped)));
    const struct bytes own = bytes_of_str(text);
    *ret_tail = bytes_from(value, MANIFEST_SECRET.len + skipped);
    if (!c->manifest->isolated) {
        return bytes_find(reference.path, '/') == reference.path.len &&
               secret_reference_path_is_valid(own) &&
               (has_secret(c, own) || !has_secret(c, reference.path));
    }
    return !project_claim_is_named_after(&written, c->manifest->project) &&
           (has_secret(c, own) || !(project_claims_find_own(&c->claims, &written) != NULL ||
                                    project_claims_has_offer(&c->claims, &written)));
}

/* Writes a value in which each ${secret:NAME} of the project's own secrets has the full path. */
static void write_value_with_references(struct conversion *c, struct bytes value)
{
    struct buf text;
    buf_init(&text, SIZE_MAX);
    struct writer w = writer_of(&text);
    struct bytes rest = c->manifest->expand_env ? value : bytes_of(NULL, 0);
    struct bytes tail;
    for (struct manifest_env_part part; manifest_env_next_part(c->manifest, &rest, &part);) {
        if (part.kind == MANIFEST_ENV_SECRET && is_project_secret(c, part.text, &tail)) {
            write_raw(&w, bytes_of(value.data,
                                   (size_t)(part.text.data - value.data) + MANIFEST_SECRET.len));
            write_raw(&w, c->label);
            write_u8(&w, '/');
            value = bytes_from(value, (size_t)(tail.data - value.data));
        }
    }
    write_raw(&w, value);
    check_allocated(w.err == ERR_OK);
    write_blob(&c->row, buf_bytes(&text));
    buf_done(&text);
}

static void write_variables(struct conversion *c, const struct shape_list *variables)
{
    for (uint32_t i = 0; i < variables->count; i++) {
        const struct bytes value = variables->at[i].text;
        struct bytes tail;
        write_blob(&c->row, variables->at[i].name);
        if (is_project_secret(c, value, &tail)) {
            write_qualified_blob(c, MANIFEST_SECRET, '/', tail);
        } else {
            write_value_with_references(c, value);
        }
    }
}

/* ---- the row --------------------------------------------------------------------------------- */

static enum err write_value(struct conversion *c, const struct shape_field *field,
                            struct bytes value)
{
    switch (field->at) {
    case offsetof(struct manifest, name):
        write_raw(&c->row, c->name);
        break;
    case offsetof(struct manifest, sidecar_of):
        if (will_be_qualified(c, value)) {
            write_raw(&c->row, c->label);
            write_u8(&c->row, '-');
        }
        write_raw(&c->row, convert_service_name(c, value));
        break;
    case offsetof(struct manifest, env):
        write_variables(c, &c->manifest->env);
        break;
    case offsetof(struct manifest, files):
        write_variables(c, &c->manifest->files);
        break;
    case offsetof(struct manifest, needs):
        return write_needs(c);
    case offsetof(struct manifest, volumes):
        return write_volumes(c);
    default:
        write_raw(&c->row, value);
        break;
    }
    return ERR_OK;
}

/* Ignores the key in the file, because a service must not declare itself an owner. */
static void write_borrowed_needs(struct conversion *c, const struct shape_field *field)
{
    const struct manifest *m = c->manifest;
    size_t start = 0;
    if (!m->isolated || !manifest_is_second_edition(m)) {
        return;
    }
    for (uint32_t i = 0; i < m->needs.count; i++) {
        if (project_claims_is_borrowed(&c->claims, m->needs.at[i].name)) {
            start = start > 0 ? start : shape_field_begin(field, &c->row);
            write_blob(&c->row, m->needs.at[i].name);
        }
    }
    if (start > 0) {
        shape_field_end(start, &c->row);
    }
}

static enum err write_row(struct conversion *c, struct bytes row)
{
    for (size_t i = 0; i < MANIFEST_SHAPE.count; i++) {
        const struct shape_field *field = &MANIFEST_SHAPE.fields[i];
        struct bytes value = manifest_short_name(c->manifest);
        const bool is_set = field->at == offsetof(struct manifest, short_name)
                                ? !bytes_eq(c->name, value)
                                : shape_find(&MANIFEST_SHAPE, row, field, &value);
        if (field->at == offsetof(struct manifest, borrowed_needs)) {
            write_borrowed_needs(c, field);
        } else if (is_set) {
            const size_t start = shape_field_begin(field, &c->row);
            TRY(write_value(c, field, value));
            shape_field_end(start, &c->row);
        }
    }
    return c->row.err;
}

static enum err convert(struct conversion *c, struct arena *arena, struct bytes *row,
                        struct manifest *ret_manifest)
{
    const char *reason = NULL;
    TRY(choose_name(c));
    TRY(c->manifest->isolated ? project_claims_collect(c->txn, c->manifest, c->name, &c->claims)
                              : ERR_OK);
    TRY(write_row(c, *row));
    *row = bytes_of(arena_dup(arena, buf_bytes(c->row.to)), c->row.to->len);
    if (row->data == NULL) {
        return ERR_FULL;
    }
    const enum err err = manifest_load(*row, arena, ret_manifest, &reason);
    if (err == ERR_BAD_INPUT) {
        return err_note_set(c->note, err, "after adding the project to its names: %s", reason);
    }
    TRY(err);
    return project_scope_check_conflicts(c->txn, c->manifest, ret_manifest, c->note);
}

static enum err reject_name_of_project_service(struct table_txn *txn, struct bytes name,
                                               struct err_note *note)
{
    struct fleet_membership owner;
    const enum err err = fleet_get_membership(txn, name, &owner);
    if (err != ERR_OK || owner.project.len == 0) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    return err_note_set(note, ERR_CONFLICT,
                        "the service %.*s belongs to the project %.*s: set \"project\" in the "
                        "file, or choose another name",
                        BYTES_PRINT(name), BYTES_PRINT(owner.project));
}

struct isolation_search {
    struct table_txn *txn;
    struct bytes project;
};

static enum err stop_at_isolated_member(void *context, const struct fleet_row *row)
{
    const struct isolation_search *search = context;
    struct fleet_membership membership;
    TRY(fleet_get_membership(search->txn, row->name, &membership));
    return membership.is_isolated && bytes_eq(membership.project, search->project) ? ERR_EXISTS
                                                                                   : ERR_OK;
}

enum err project_scope_find_isolated(struct table_txn *txn, struct bytes project)
{
    return fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), stop_at_isolated_member,
                          &(struct isolation_search){txn, project});
}

static void begin_conversion(struct conversion *c, struct project_scope_options options)
{
    const struct manifest *m = c->manifest;
    c->options = options;
    c->label = manifest_project_label(m->project, c->label_text);
    /* A restore finds the service that loads a dump by its name. */
    c->always_qualifies =
        (m->environment.len > 0 && m->backup.staged.count == 0 && !m->backup.scratch) ||
        options.is_confined;
    buf_init(&c->members, SIZE_MAX);
}

enum err project_scope_choose_name(struct table_txn *txn, struct project_scope_options options,
                                   struct arena *arena, const struct manifest *manifest,
                                   struct bytes *ret_name, struct err_note *note)
{
    struct conversion c = {.txn = txn, .manifest = manifest, .note = note};
    begin_conversion(&c, options);
    const enum err err = choose_name(&c);
    buf_done(&c.members);
    TRY(err);
    const uint8_t *copy = arena_dup(arena, c.name);
    if (copy == NULL) {
        return ERR_FULL;
    }
    *ret_name = bytes_of(copy, c.name.len);
    return ERR_OK;
}

enum err project_scope_apply(struct table_txn *txn, struct project_scope_options options,
                             struct arena *arena, struct bytes *row, struct manifest *manifest,
                             struct err_note *note)
{
    if (manifest->project.len == 0) {
        TRY(reject_name_of_project_service(txn, manifest->name, note));
        return project_scope_check_boundary(txn, manifest, options.is_confined, note);
    }
    const struct manifest written = *manifest;
    struct buf converted;
    buf_init(&converted, SHAPE_BYTES_MAX);
    struct conversion c = {
        .txn = txn, .manifest = &written, .note = note, .row = writer_of(&converted)};
    begin_conversion(&c, options);
    const enum err err = convert(&c, arena, row, manifest);
    if (c.claims.txn != NULL) {
        project_claims_free(&c.claims);
    }
    buf_done(&c.members);
    buf_done(&converted);
    TRY(err);
    return project_scope_check_boundary(txn, manifest, options.is_confined, note);
}
