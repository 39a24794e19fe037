/* Chooses the cluster-wide name of a project's service, and rewrites the names in its manifest. See
 * project_scope.h. */
#include "project_scope/project_scope.h"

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

struct project_member {
    struct bytes short_name;
    struct bytes name;
};

struct conversion {
    struct table_txn *txn;
    const struct manifest *manifest; /* as it was written */
    struct err_note *note;
    struct bytes label;
    struct bytes name;      /* the service's cluster-wide name */
    struct bytes lookalike; /* another project with the same label; empty if there is none */
    struct buf members;     /* array of struct project_member */
    struct writer row;      /* the converted manifest */
    char label_text[MANIFEST_NAME_MAX];
    char name_text[QUALIFIED_MAX];
};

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

static enum err choose_name(struct conversion *c, bool adopts)
{
    TRY(fleet_each_row(c->txn, FLEET_SERVICE, BYTES_LITERAL(""), collect_member, c));
    if (c->lookalike.len > 0 && c->members.len == 0) {
        return err_note_set(c->note, ERR_CONFLICT,
                            "the project %.*s would share the volumes and secrets of the project "
                            "%.*s: use that name for the same application, or a different one",
                            BYTES_PRINT(c->manifest->project), BYTES_PRINT(c->lookalike));
    }
    c->name = find_member(c, manifest_short_name(c->manifest));
    for (unsigned attempt = 0; c->name.len == 0; attempt++) {
        struct fleet_membership owner;
        const struct bytes name =
            attempt == 0 ? c->manifest->name : format_qualified_name(c, attempt);
        const enum err err = fleet_get_membership(c->txn, name, &owner);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (err == ERR_NOT_FOUND || (attempt == 0 && adopts && owner.project.len == 0)) {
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

/* A node derives variables such as DB_URL by removing the project from the stored name. */
static enum err write_needs(struct conversion *c)
{
    const struct manifest *m = c->manifest;
    for (uint32_t i = 0; i < m->needs.count; i++) {
        const struct bytes need = m->needs.at[i].name;
        const struct bytes name = convert_service_name(c, need);
        if (!bytes_eq(name, need) && !bytes_eq(manifest_strip_project(m->project, name), need)) {
            return err_note_set(c->note, ERR_BAD_INPUT,
                                "needs: replace \"%.*s\" with its cluster-wide name \"%.*s\"",
                                BYTES_PRINT(need), BYTES_PRINT(name));
        }
        write_blob(&c->row, name);
    }
    return ERR_OK;
}

/* ---- volumes and secrets --------------------------------------------------------------------- */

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

static enum err write_volumes(struct conversion *c)
{
    const struct manifest *m = c->manifest;
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        const struct bytes name = manifest_volume_at(m, i).name;
        if (manifest_is_volume_external(m, name) ||
            manifest_strip_project(m->project, name).len < name.len) {
            write_blob(&c->row, m->volumes.at[i].name);
        } else if (c->label.len + 1 + name.len <= MANIFEST_NAME_MAX) {
            write_qualified_blob(c, BYTES_LITERAL(""), '-', m->volumes.at[i].name);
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

static bool is_project_secret(const struct conversion *c, struct bytes value)
{
    char path[MANIFEST_NAME_MAX + SECRET_STORE_PATH_MAX + 2];
    struct secret_reference reference;
    if (!secret_store_parse_reference(value, &reference) ||
        bytes_find(reference.path, '/') < reference.path.len) {
        return false;
    }
    (void)snprintf(path, sizeof(path), "%.*s/%.*s", BYTES_PRINT(c->label),
                   BYTES_PRINT(reference.path));
    return secret_store_path_is_valid(bytes_of_str(path)) &&
           (has_secret(c, bytes_of_str(path)) || !has_secret(c, reference.path));
}

/* Writes a value in which each ${secret:NAME} of the project's own secrets has the full path. */
static void write_value_with_references(struct conversion *c, struct bytes value)
{
    struct buf text;
    buf_init(&text, SIZE_MAX);
    struct writer w = writer_of(&text);
    struct bytes rest = value;
    for (struct manifest_env_part part; manifest_env_next_part(c->manifest, &rest, &part);) {
        if (part.kind == MANIFEST_ENV_SECRET && is_project_secret(c, part.text)) {
            const size_t path_at = (size_t)(part.text.data - value.data) + MANIFEST_SECRET.len;
            write_raw(&w, bytes_of(value.data, path_at));
            write_raw(&w, c->label);
            write_u8(&w, '/');
            value = bytes_from(value, path_at);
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
        write_blob(&c->row, variables->at[i].name);
        if (is_project_secret(c, value)) {
            write_qualified_blob(c, MANIFEST_SECRET, '/', bytes_from(value, MANIFEST_SECRET.len));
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

static enum err write_row(struct conversion *c, struct bytes row)
{
    for (size_t i = 0; i < MANIFEST_SHAPE.count; i++) {
        const struct shape_field *field = &MANIFEST_SHAPE.fields[i];
        struct bytes value = manifest_short_name(c->manifest);
        const bool is_set = field->at == offsetof(struct manifest, short_name)
                                ? !bytes_eq(c->name, value)
                                : shape_find(&MANIFEST_SHAPE, row, field, &value);
        if (is_set) {
            const size_t start = shape_field_begin(field, &c->row);
            TRY(write_value(c, field, value));
            shape_field_end(start, &c->row);
        }
    }
    return c->row.err;
}

static enum err convert(struct conversion *c, bool adopts, struct arena *arena, struct bytes *row,
                        struct manifest *ret_manifest)
{
    const char *reason = NULL;
    TRY(choose_name(c, adopts));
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

enum err project_scope_apply(struct table_txn *txn, bool adopts, struct arena *arena,
                             struct bytes *row, struct manifest *manifest, struct err_note *note)
{
    if (manifest->project.len == 0) {
        return reject_name_of_project_service(txn, manifest->name, note);
    }
    const struct manifest written = *manifest;
    struct buf converted;
    buf_init(&converted, SHAPE_BYTES_MAX);
    struct conversion c = {
        .txn = txn, .manifest = &written, .note = note, .row = writer_of(&converted)};
    c.label = manifest_project_label(written.project, c.label_text);
    buf_init(&c.members, FLEET_SERVICES_MAX * sizeof(struct project_member));
    const enum err err = convert(&c, adopts, arena, row, manifest);
    buf_done(&c.members);
    buf_done(&converted);
    return err;
}
