/* Compares the contents of releases. See fleet_release.h. */
#include "fleet/fleet_release.h"

#include "manifest/manifest_env.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "manifest/secret_reference.h"

bool fleet_release_is_hint(const struct shape_field *field)
{
    return field->at == offsetof(struct manifest, image_digest) ||
           field->at == offsetof(struct manifest, image_capabilities) ||
           field->at == offsetof(struct manifest, withhold_registration) ||
           field->at == offsetof(struct manifest, borrowed_needs) ||
           field->at == offsetof(struct manifest, volume_group) ||
           field->at == offsetof(struct manifest, project_names);
}

enum {
    IGNORE_SCALE = 1, /* and the other fields that do not affect instances */
    IGNORE_VARIABLES = 2
};

/* Returns the next encoded field that is not ignored, or an empty slice at the end. */
static struct bytes read_compared_field(struct reader *r, unsigned ignored)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    for (const uint8_t *start = r->at; shape_next(&MANIFEST_SHAPE, r, &field, &value);
         start = r->at) {
        const bool is_scale = field->at == offsetof(struct manifest, scale) ||
                              field->at == offsetof(struct manifest, preview) ||
                              field->at == offsetof(struct manifest, expires);
        const bool is_variables = field->at == offsetof(struct manifest, variables);
        if (!fleet_release_is_hint(field) && !(is_scale && (ignored & IGNORE_SCALE) != 0) &&
            !(is_variables && (ignored & IGNORE_VARIABLES) != 0)) {
            return bytes_of(start, (size_t)(r->at - start));
        }
    }
    return bytes_of(NULL, 0);
}

static bool are_alike(const struct fleet_release *a, const struct fleet_release *b,
                      unsigned ignored)
{
    struct reader left = reader_of(a->manifest);
    struct reader right = reader_of(b->manifest);
    bool is_same = bytes_eq(a->artifact, b->artifact);
    for (bool has_more = true; is_same && has_more;) {
        const struct bytes field = read_compared_field(&left, ignored);
        is_same = bytes_eq(field, read_compared_field(&right, ignored));
        has_more = field.len > 0;
    }
    return is_same;
}

bool fleet_releases_have_same_content(const struct fleet_release *a, const struct fleet_release *b)
{
    return are_alike(a, b, IGNORE_VARIABLES);
}

bool fleet_releases_run_same_program(const struct fleet_release *a, const struct fleet_release *b)
{
    return are_alike(a, b, IGNORE_VARIABLES | IGNORE_SCALE);
}

/* scale.max decides whether an instance locks its volumes against all other instances. */
static bool have_same_volume_locks(struct bytes a, struct bytes b)
{
    struct arena arena;
    struct manifest left;
    struct manifest right;
    const char *reason = NULL;
    manifest_arena_init(&arena);
    const bool is_same = manifest_load(a, &arena, &left, &reason) == ERR_OK &&
                         manifest_load(b, &arena, &right, &reason) == ERR_OK &&
                         manifest_is_sole_writer(&left) == manifest_is_sole_writer(&right);
    arena_done(&arena);
    return is_same;
}

/* Returns the secret that the instances take without a restart. Its path is empty if there is none,
 * or if another variable has the secret too. */
static struct secret_reference find_password(const struct fleet_release *release,
                                             const struct manifest *manifest)
{
    struct secret_reference name;
    if (!secret_reference_parse(manifest_env_password(manifest), &name) ||
        secret_reference_count_pins(release->secrets, name.path) != 1) {
        return (struct secret_reference){BYTES_LITERAL(""), 0};
    }
    name.version = secret_reference_pinned_version(release->secrets, name.path);
    return name;
}

uint32_t fleet_release_password_version(const struct fleet_release *release,
                                        const struct manifest *manifest)
{
    return find_password(release, manifest).version;
}

/* For releases that are alike, and therefore name the same secrets in the same order. */
static bool differ_only_in_password(const struct fleet_release *a, const struct fleet_release *b)
{
    struct arena arena;
    struct manifest manifest;
    struct secret_reference pin;
    struct secret_reference other;
    const char *reason = NULL;
    if (!manifest_row_has(a->manifest, offsetof(struct manifest, password), NULL)) {
        return false;
    }
    manifest_arena_init(&arena);
    bool is_same = manifest_load(a->manifest, &arena, &manifest, &reason) == ERR_OK;
    const struct bytes path = is_same ? find_password(a, &manifest).path : BYTES_LITERAL("");
    struct reader right = reader_of(b->secrets);
    for (struct reader left = reader_of(a->secrets);
         is_same && secret_reference_read(&left, &pin);) {
        is_same = secret_reference_read(&right, &other) && bytes_eq(pin.path, other.path) &&
                  (pin.version == other.version || bytes_eq(pin.path, path));
    }
    arena_done(&arena);
    return is_same && reader_left(&right) == 0;
}

bool fleet_releases_share_instances(const struct fleet_release *a, const struct fleet_release *b)
{
    if (a->hash.len > 0 && bytes_eq(a->hash, b->hash)) {
        return true;
    }
    return are_alike(a, b, IGNORE_SCALE) &&
           (bytes_eq(a->secrets, b->secrets) || differ_only_in_password(a, b)) &&
           have_same_volume_locks(a->manifest, b->manifest);
}
