/* Decides whether a new release expands the references in `env`.
 *
 * References were literal text before feature level 5, and applications may expand them on their
 * own. A cluster from that time therefore expands them only if the file clearly means them:
 *   1. `expand_env` in the file decides. The copy of a release that loads a dump has that
 *      release's key, so there a missing key means false.
 *   2. A service whose newest release expands references keeps doing so.
 *   3. A value that the newest release passes literally is no evidence, unless its secret was
 *      created after that release.
 *   4. Any other value counts if it names a secret that exists and that the project may use, or if
 *      the file has a key of feature level 5.
 * For such a copy, and for a file of the second edition, rule 1 applies in every cluster. */
#include "fleet_api/api_env_references_priv.h"

#include "level/level_origin.h"
#include "manifest/manifest_env.h"
#include "manifest/manifest_project.h"
#include "secret_store/secret_store.h"

/* What a decision by the rules 2 to 4 depends on. */
struct expansion_evidence {
    struct table_txn *txn;
    bool has_new_keys;
    struct manifest scoped; /* the file with its cluster-wide names, if it were expanded */
    bool is_within_boundary;
    struct manifest newest; /* zeroed for a new service */
    clk_ms newest_ms;
};

static enum err load_newest_release(struct expansion_evidence *e, struct arena *arena)
{
    struct fleet_row row;
    const char *reason = NULL;
    TRY(fleet_get_row(e->txn, FLEET_SERVICE, e->scoped.name, 0, &row));
    TRY(fleet_get_row(e->txn, FLEET_RELEASE, e->scoped.name, row.service.last_release, &row));
    e->newest_ms = row.release.created_ms;
    return manifest_load(row.release.manifest, arena, &e->newest, &reason);
}

static bool is_in_newest_release(const struct expansion_evidence *e, struct bytes value)
{
    for (uint32_t i = 0; i < e->newest.env.count; i++) {
        if (bytes_eq(e->newest.env.at[i].text, value)) {
            return true;
        }
    }
    return false;
}

/* Returns ERR_OK if the references in `written` are clearly meant, and ERR_NOT_FOUND if not.
 * `scoped` is the same value with cluster-wide paths. */
static enum err find_meant_reference(const struct expansion_evidence *e, struct bytes written,
                                     struct bytes scoped)
{
    const bool was_literal = is_in_newest_release(e, written);
    if (!was_literal && e->has_new_keys) {
        return ERR_OK;
    }
    for (struct manifest_env_part part;
         e->is_within_boundary && manifest_env_next_part(&e->scoped, &scoped, &part);) {
        struct secret_reference name;
        struct encrypted_secret secret;
        if (part.kind != MANIFEST_ENV_SECRET || !secret_reference_parse(part.text, &name)) {
            continue;
        }
        name.version = was_literal ? 1 : 0; /* the first version, or the newest */
        const enum err err = secret_store_get(e->txn, name, &secret);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (err == ERR_OK && (!was_literal || secret.created_ms > e->newest_ms)) {
            return ERR_OK;
        }
    }
    return ERR_NOT_FOUND;
}

/* Returns ERR_OK if the file is to be expanded by the rules 2 to 4, and ERR_NOT_FOUND if not. The
 * deployment converts the file again, and then reports the errors that remain. */
static enum err find_evidence(struct table_txn *txn, const struct api_env_file *file,
                              struct arena *arena)
{
    const struct manifest *m = file->manifest;
    struct expansion_evidence e = {.txn = txn,
                                   .has_new_keys = fleet_deploy_command_kind(file->row) >=
                                                   FLEET_CMD_DEPLOY_FIFTH,
                                   .scoped = *m};
    struct bytes row = file->row;
    struct err_note note = {{0}};
    e.scoped.expand_env = true;
    const bool is_scoped =
        manifest_env_has(m, MANIFEST_ENV_SECRET) &&
        project_scope_apply(txn, file->scope, arena, &row, &e.scoped, &note) == ERR_OK;
    e.scoped.expand_env = true; /* a project's manifest was loaded again, from a row without it */
    e.is_within_boundary =
        is_scoped &&
        project_scope_check_boundary(txn, &e.scoped, file->scope.is_confined, &note) == ERR_OK;
    TRY(err_ignore(load_newest_release(&e, arena), ERR_NOT_FOUND));
    enum err err = e.newest.expand_env ? ERR_OK : ERR_NOT_FOUND;
    for (uint32_t i = 0; i < m->env.count && err == ERR_NOT_FOUND; i++) {
        const struct bytes value = m->env.at[i].text;
        if (manifest_env_value_has(m, value, MANIFEST_ENV_ESCAPED)) {
            err = find_meant_reference(&e, value,
                                       e.is_within_boundary ? e.scoped.env.at[i].text : value);
        }
    }
    return err;
}

/* Until feature level 5, the variables of `needs` stay literal, as they do on older nodes. A
 * reference to a secret can be chosen for expansion at any level, so that the release is
 * rejected. */
enum err api_env_decide_expansion(struct table_txn *txn, const struct api_env_file *file,
                                  struct api_env_decision *ret_decision)
{
    const struct manifest *m = file->manifest;
    const enum manifest_env_kind least =
        file->level >= LEVEL_FIFTH ? MANIFEST_ENV_ESCAPED : MANIFEST_ENV_SECRET;
    struct api_env_decision decision = {.expands = manifest_env_has(m, least)};
    uint32_t origin = 0;
    TRY(level_read_origin(txn, &origin));
    const bool is_copy = m->backup.scratch || m->backup.staged.count > 0;
    if (is_copy || manifest_is_second_edition(m)) {
        decision.expands = decision.expands && m->expand_env;
    } else if (decision.expands && origin < LEVEL_FIFTH && !m->expand_env) {
        struct arena arena;
        manifest_arena_init(&arena);
        const bool is_declined =
            manifest_row_has(file->row, offsetof(struct manifest, expand_env), NULL);
        const enum err err = is_declined ? ERR_NOT_FOUND : find_evidence(txn, file, &arena);
        arena_done(&arena);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        decision.expands = err == ERR_OK;
    }
    for (uint32_t i = m->env.count; i > 0 && !decision.expands; i--) {
        if (manifest_env_value_has(m, m->env.at[i - 1].text, least)) {
            decision.literal_variable = m->env.at[i - 1].name;
        }
    }
    *ret_decision = decision;
    return ERR_OK;
}
