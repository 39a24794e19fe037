/* Pins the versions of the secrets that a release uses, and computes the release's hash. */
#include "manifest/manifest_env.h"
#include "mem/mem.h"
#include "secret_manager/secret_manager.h"

#include <openssl/sha.h>
#include <unistd.h>

/* Gets the value at index `place`, counting through the manifest's `env` and then its `files`.
 * Returns false if there are no more values. */
static bool get_env_or_file_value(const struct manifest *manifest, uint32_t place,
                                  struct bytes *ret_text)
{
    const struct shape_list *list = place < manifest->env.count ? &manifest->env : &manifest->files;
    place -= list == &manifest->env ? 0 : manifest->env.count;
    if (place < list->count) {
        *ret_text = list->at[place].text;
    }
    return place < list->count;
}

/* True if the value at `place` is a text in which references are replaced. */
static bool is_expanded(const struct manifest *manifest, uint32_t place, struct bytes text)
{
    return manifest->expand_env && place < manifest->env.count &&
           !bytes_has_prefix(text, MANIFEST_SECRET);
}

static enum err pin_secret_reference(struct table_txn *txn, struct bytes text, bool is_variable,
                                     struct writer *pins, size_t *ret_size, struct err_note *note)
{
    struct secret_reference name;
    struct encrypted_secret stored;
    if (!secret_store_parse_reference(text, &name)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            SECRET_STORE_PATH_RULE ", optionally followed by #VERSION: %.*s",
                            BYTES_PRINT(text));
    }
    if (secret_store_is_for_backups(name.path)) {
        return err_note_set(note, ERR_BAD_INPUT, SECRET_STORE_BACKUP_RESERVED);
    }
    enum err err = secret_store_get(txn, name, &stored);
    if (err == ERR_NOT_FOUND) {
        return name.version == 0
                   ? err_note_set(note, err, "a secret is not set: run flotilla secret set %.*s",
                                  BYTES_PRINT(name.path))
                   : err_note_set(
                         note, err,
                         "this secret version does not exist (see flotilla secret list): %.*s",
                         BYTES_PRINT(text));
    }
    TRY(err);
    const size_t size = secret_store_plaintext_size(stored.boxes);
    if (is_variable && size > MANIFEST_VALUE_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "a secret in \"env\" has %zu bytes, and the limit of a variable is %d; "
                            "move it to \"files\": %.*s",
                            size, MANIFEST_VALUE_MAX, BYTES_PRINT(text));
    }
    *ret_size = size;
    secret_store_write_reference(pins, stored.name);
    return pins->err;
}

/* Before feature level 5, ${secret:PATH} was literal, so an older file may mean no secret. The hint
 * is left out if it would truncate the command at the end of the note. */
static enum err add_literal_hint(struct err_note *note, enum err err)
{
    static const char HINT[] = "${secret:...} in \"env\" (for literal text, write $${secret:...})";
    const bool fits =
        note != NULL && strlen(note->text) + strlen(": ") + sizeof(HINT) <= sizeof(note->text);
    return fits ? err_note_wrap(note, err, "%s", HINT) : err;
}

/* Adds the sizes of the secrets within a value to `*size`. */
static enum err pin_embedded_secrets(struct table_txn *txn, const struct manifest *manifest,
                                     struct bytes text, struct writer *pins, size_t *size,
                                     struct err_note *note)
{
    for (struct manifest_env_part part; manifest_env_next_part(manifest, &text, &part);) {
        size_t secret_size = 0;
        if (part.kind == MANIFEST_ENV_SECRET) {
            const enum err err =
                pin_secret_reference(txn, part.text, true, pins, &secret_size, note);
            TRY(err == ERR_OK ? err : add_literal_hint(note, err));
        }
        *size += secret_size;
    }
    return ERR_OK;
}

/* Pins the secrets, and rejects values that are too large together. The node that starts an
 * instance checks again, with the variables that it adds and with its own ARG_MAX. */
static enum err pin_manifest_secrets(struct table_txn *txn, const struct manifest *manifest,
                                     struct writer *pins, struct err_note *note)
{
    size_t values = 0;
    size_t environment = 0; /* as execve(2) counts it */
    struct bytes text;
    for (uint32_t i = 0; get_env_or_file_value(manifest, i, &text); i++) {
        const bool is_variable = i < manifest->env.count;
        size_t size = text.len;
        if (bytes_has_prefix(text, MANIFEST_SECRET)) {
            TRY(pin_secret_reference(txn, text, is_variable, pins, &size, note));
        } else if (is_expanded(manifest, i, text)) {
            TRY(pin_embedded_secrets(txn, manifest, text, pins, &size, note));
        }
        values += size;
        if (is_variable) {
            environment += manifest->env.at[i].name.len + size + sizeof("=") + sizeof(char *);
        }
    }
    if (values > INSTANCE_ENVIRONMENT_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "the variables and secret files have %zu bytes, and the limit is %d: "
                            "remove some from \"env\" or \"files\"",
                            values, INSTANCE_ENVIRONMENT_MAX);
    }
    const long most = sysconf(_SC_ARG_MAX);
    return most < 0 || environment < (size_t)most
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE,
                              "the variables have %zu bytes, and the limit of Linux (getconf "
                              "ARG_MAX) is %ld: move large secrets from \"env\" to \"files\"",
                              environment, most);
}

/* True for a field that Flotilla sets itself, and whose change alone is no new release. */
static bool is_hint(const struct shape_field *field)
{
    return field->at == offsetof(struct manifest, image_digest) ||
           field->at == offsetof(struct manifest, image_capabilities) ||
           field->at == offsetof(struct manifest, withhold_registration) ||
           field->at == offsetof(struct manifest, volume_group) ||
           field->at == offsetof(struct manifest, project_names);
}

static void copy_manifest_without_hints(struct bytes manifest, struct buf *to)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    struct reader r = reader_of(manifest);
    struct writer w = writer_of(to);
    for (const uint8_t *start = r.at; shape_next(&MANIFEST_SHAPE, &r, &field, &value);
         start = r.at) {
        write_raw(&w, bytes_of(start, is_hint(field) ? 0 : (size_t)(r.at - start)));
    }
    check_allocated(w.err == ERR_OK);
}

static void hash_release(const struct fleet_release *release, uint8_t hash[FLEET_HASH_BYTES])
{
    struct buf manifest;
    buf_init(&manifest, SIZE_MAX);
    copy_manifest_without_hints(release->manifest, &manifest);
    const struct bytes parts[] = {buf_bytes(&manifest), release->artifact, release->secrets};
    uint8_t sums[3][SHA256_DIGEST_LENGTH];
    for (size_t i = 0; i < 3; i++) {
        (void)SHA256(parts[i].data, parts[i].len, sums[i]);
    }
    (void)SHA256((const uint8_t *)sums, sizeof(sums), hash);
    buf_done(&manifest);
}

static enum err pick_newest_unfailed_release(void *context, const struct fleet_row *row)
{
    if (row->release.phase <= FLEET_STABLE) {
        *(struct fleet_release *)context = row->release;
    }
    return ERR_OK;
}

static enum err reject_hidden_values(const struct shape_list *given,
                                     const struct shape_list *stored, struct err_note *note)
{
    for (uint32_t i = 0; i < given->count; i++) {
        const bool is_hidden = bytes_eq(given->at[i].text, SHAPE_HIDDEN_VARIABLE);
        for (uint32_t k = 0; is_hidden && k < stored->count; k++) {
            if (bytes_eq(stored->at[k].name, given->at[i].name) &&
                !bytes_eq(stored->at[k].text, SHAPE_HIDDEN_VARIABLE)) {
                return err_note_set(note, ERR_BAD_INPUT,
                                    "the variable %.*s has the placeholder of a hidden value: "
                                    "write the value, or read the release with write permission",
                                    BYTES_PRINT(given->at[i].name));
            }
        }
    }
    return ERR_OK;
}

/* "***" is a valid value, unless it would replace a value for which it has been shown. */
static enum err reject_hidden_variables(struct table_txn *txn, const struct manifest *manifest,
                                        struct arena *arena, struct err_note *note)
{
    struct fleet_release newest = {.repeats = 0};
    struct manifest stored;
    const char *reason = NULL;
    TRY(fleet_each_row(txn, FLEET_RELEASE, manifest->name, pick_newest_unfailed_release, &newest));
    if (manifest_load(newest.manifest, arena, &stored, &reason) != ERR_OK) {
        return ERR_OK; /* the service is new */
    }
    TRY(reject_hidden_values(&manifest->env, &stored.env, note));
    return reject_hidden_values(&manifest->build.args, &stored.build.args, note);
}

enum err secret_manager_pin_versions(struct table_txn *txn, struct arena *arena,
                                     struct fleet_release *release, struct err_note *note)
{
    struct manifest manifest;
    struct buf pins;
    const char *reason = "the service file is too large";
    struct arena lists;
    manifest_arena_init(&lists);
    uint8_t *hash = arena_alloc(arena, FLEET_HASH_BYTES);
    enum err err =
        hash == NULL ? ERR_FULL : manifest_load(release->manifest, &lists, &manifest, &reason);
    if (err != ERR_OK) {
        arena_done(&lists);
        return err_note_set(note, err, "%s", reason);
    }
    buf_init(&pins, SHAPE_BYTES_MAX); /* a pin is shorter than its reference in the manifest */
    struct writer w = writer_of(&pins);
    err = reject_hidden_variables(txn, &manifest, &lists, note);
    err = err == ERR_OK ? pin_manifest_secrets(txn, &manifest, &w, note) : err;
    const uint8_t *kept = arena_dup(arena, buf_bytes(&pins));
    if (err == ERR_OK && kept == NULL) {
        err = err_note_set(note, ERR_FULL, "%s", reason);
    }
    if (err == ERR_OK) {
        release->secrets = bytes_of(kept, pins.len);
        release->hash = bytes_of(hash, FLEET_HASH_BYTES);
        hash_release(release, hash);
    }
    buf_done(&pins);
    arena_done(&lists);
    return err;
}

/* ---- redeploying when a secret changes ------------------------------------------------------- */

static bool refers_to_latest_version(struct bytes text, struct bytes path)
{
    struct secret_reference name;
    return secret_store_parse_reference(text, &name) && name.version == 0 &&
           bytes_eq(name.path, path);
}

static bool uses_latest_secret_version(const struct fleet_release *release, struct bytes path,
                                       struct arena *arena)
{
    struct manifest manifest;
    struct bytes text;
    const char *reason = NULL;
    if (manifest_load(release->manifest, arena, &manifest, &reason) != ERR_OK) {
        return false;
    }
    for (uint32_t i = 0; get_env_or_file_value(&manifest, i, &text); i++) {
        if (refers_to_latest_version(text, path)) {
            return true;
        }
        text.len = is_expanded(&manifest, i, text) ? text.len : 0;
        for (struct manifest_env_part part; manifest_env_next_part(&manifest, &text, &part);) {
            if (part.kind == MANIFEST_ENV_SECRET && refers_to_latest_version(part.text, path)) {
                return true;
            }
        }
    }
    return false;
}

enum err secret_manager_redeploy_encode(struct table_txn *txn, struct bytes service,
                                        struct bytes path, struct buf *to, uint16_t *ret_kind,
                                        struct err_note *note)
{
    struct fleet_release release = {.repeats = 0};
    struct fleet_row row;
    struct encrypted_secret newest;
    struct arena arena;
    enum err err = fleet_get_row(txn, FLEET_SERVICE, service, 0, &row);
    if (err == ERR_OK) {
        err = fleet_each_row(txn, FLEET_RELEASE, service, pick_newest_unfailed_release, &release);
    }
    const uint32_t pinned = secret_store_pinned_version(release.secrets, path);
    if (err == ERR_OK && pinned > 0) {
        err = secret_store_get(txn, (struct secret_reference){path, 0}, &newest);
    }
    if (err != ERR_OK || pinned == 0 || pinned == newest.name.version || row.service.removed) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    manifest_arena_init(&arena);
    if (uses_latest_secret_version(&release, path, &arena)) {
        err = secret_manager_pin_versions(txn, &arena, &release, note);
        if (err == ERR_OK) {
            err = fleet_auto_deploy_encode(&release, row.service.revision, to);
        }
        *ret_kind = fleet_deploy_command_kind(release.manifest);
    }
    arena_done(&arena);
    return err;
}
