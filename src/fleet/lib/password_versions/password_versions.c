/* Searches the releases for the versions of a password. See password_versions.h. */
#include "password_versions/password_versions.h"

#include "fleet/fleet.h"
#include "manifest/manifest_env.h"
#include "manifest/manifest_project.h"
#include "project_scope/project_scope.h"

enum {
    /* An instance on a lost node never reports its end. It counts for this long after the time that
     * its service allows for a stop. */
    STOP_MARGIN_MS = 120 * 1000
};

struct version_search {
    struct table_txn *txn;
    struct bytes path;
    clk_ms now_ms;
    struct password_versions *versions;
    /* The release that is being examined: */
    uint32_t release;
    struct manifest manifest;
};

/* The store keeps no more versions than `numbers` can hold. */
static void add_version(struct password_versions *versions, uint32_t number)
{
    size_t at = 0;
    while (at < versions->count && versions->numbers[at] < number) {
        at++;
    }
    if ((at < versions->count && versions->numbers[at] == number) ||
        versions->count == COUNT_OF(versions->numbers)) {
        return;
    }
    for (size_t i = versions->count++; i > at; i--) {
        versions->numbers[i] = versions->numbers[i - 1];
    }
    versions->numbers[at] = number;
}

static size_t count_login_suffixes(const struct manifest *m, struct bytes path)
{
    size_t count = 0;
    for (uint32_t i = 0; m->expand_env && i < m->env.count; i++) {
        struct bytes rest = m->env.at[i].text;
        struct secret_reference name;
        for (struct manifest_env_part part; manifest_env_next_part(m, &rest, &part);) {
            count += part.filter == MANIFEST_ENV_LOGIN_SUFFIX &&
                     secret_reference_parse(part.text, &name) && bytes_eq(name.path, path);
        }
    }
    return count;
}

/* A release has a pin for each reference, so a client that gives each password a suffix has twice
 * as many pins as suffixes. */
static void add_pinned_versions(const struct version_search *search, struct bytes pins)
{
    const size_t suffixes = count_login_suffixes(&search->manifest, search->path);
    const bool is_fixed = search->manifest.password.variable.len == 0 &&
                          secret_reference_count_pins(pins, search->path) > 2 * suffixes;
    struct secret_reference pin;
    search->versions->is_suffix_used = search->versions->is_suffix_used || suffixes > 0;
    search->versions->has_fixed_user = search->versions->has_fixed_user || is_fixed;
    for (struct reader r = reader_of(pins); secret_reference_read(&r, &pin);) {
        if (bytes_eq(pin.path, search->path)) {
            add_version(search->versions, pin.version);
        }
    }
}

/* Ends the iteration with ERR_EXISTS at an instance of the release that may still run. */
static enum err find_running_instance(void *context, const struct fleet_row *row)
{
    const struct version_search *search = context;
    const struct manifest *m = &search->manifest;
    const clk_ms stop_ms = (m->stop.drain + m->stop.grace) / CLK_MS(1) + STOP_MARGIN_MS;
    struct fleet_row report;
    if (row->instance.release != search->release ||
        (row->instance.desired == FLEET_GONE &&
         search->now_ms > row->instance.desired_ms + stop_ms)) {
        return ERR_OK;
    }
    const enum err err = fleet_get_row(search->txn, FLEET_REPORT, row->name, row->number, &report);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return err == ERR_OK && fleet_state_is_final(report.report.state) ? ERR_OK : ERR_EXISTS;
}

enum err password_versions_check_offer(struct table_txn *txn, const struct manifest *m,
                                       struct bytes path, bool *ret_is_offered)
{
    char label[MANIFEST_NAME_MAX];
    struct err_note why = {{0}};
    const struct bytes folder = bytes_of(path.data, bytes_find(path, '/'));
    const bool is_own =
        folder.len == path.len || bytes_eq(folder, manifest_project_label(m->project, label));
    const enum err err = is_own ? ERR_OK : project_scope_check_boundary(txn, m, false, &why);
    *ret_is_offered = err == ERR_OK;
    return err_ignore(err_ignore(err, ERR_CONFLICT), ERR_DENIED);
}

static enum err add_release_if_in_use(struct version_search *search, const struct fleet_row *row)
{
    struct fleet_row service;
    bool is_offered = false;
    TRY(password_versions_check_offer(search->txn, &search->manifest, search->path, &is_offered));
    TRY(fleet_get_row(search->txn, FLEET_SERVICE, row->name, 0, &service));
    search->release = row->number;
    const enum err err =
        row->release.phase <= FLEET_STABLE && !service.service.removed
            ? ERR_EXISTS
            : fleet_each_row(search->txn, FLEET_INSTANCE, row->name, find_running_instance, search);
    if (err == ERR_EXISTS && is_offered) {
        add_pinned_versions(search, row->release.secrets);
    }
    return err_ignore(err, ERR_EXISTS);
}

static enum err examine_release(void *context, const struct fleet_row *row)
{
    struct version_search *search = context;
    struct arena arena;
    const char *reason = NULL;
    if (secret_reference_count_pins(row->release.secrets, search->path) == 0) {
        return ERR_OK;
    }
    manifest_arena_init(&arena);
    const enum err err =
        manifest_load(row->release.manifest, &arena, &search->manifest, &reason) == ERR_OK
            ? add_release_if_in_use(search, row)
            : ERR_OK; /* no node starts such a release */
    arena_done(&arena);
    return err;
}

enum err password_versions_find(struct table_txn *txn, struct bytes path, clk_ms now_ms,
                                struct password_versions *ret_versions)
{
    struct version_search search = {
        .txn = txn, .path = path, .now_ms = now_ms, .versions = ret_versions};
    *ret_versions = (struct password_versions){.count = 0};
    return fleet_each_row(txn, FLEET_RELEASE, BYTES_LITERAL(""), examine_release, &search);
}
