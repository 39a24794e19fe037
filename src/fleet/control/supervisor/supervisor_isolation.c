/* Decides which instances run as their service's own user (ADR 0063).
 *
 * A release that has run as the node's user may depend on that user's files. So when a node first
 * becomes able to isolate services, it records the existing releases, and these keep the node's
 * user. So does a later release with the same service file and artifact, such as a rollback or a
 * release for a new version of a secret. Every other release is isolated; if it fails for that
 * reason, its rollout is rolled back.
 *
 * The file DATA/shared-user-releases holds the made_ms of each recorded release, as u64. */
#include "file/file.h"
#include "file/file_replace.h"
#include "log/log.h"
#include "shim/spawner.h"
#include "supervisor/supervisor_priv.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define LIST_FILE "shared-user-releases"

enum {
    LIST_BYTES_MAX = 8 * 1024 * 1024
};

static void format_data_path(const struct supervisor *s, const char *name, char dest[PATH_MAX])
{
    (void)snprintf(dest, PATH_MAX, "%s/%s", node_config(s->controller.node)->data_dir, name);
}

static enum err append_unisolated_release(void *context, const struct fleet_row *row)
{
    struct writer w = writer_of(context);
    write_u64(&w, row->release.created_ms);
    return w.err;
}

static enum err append_all_unisolated_releases(void *context, struct table_txn *txn)
{
    return fleet_each_row(txn, FLEET_RELEASE, bytes_of(NULL, 0), append_unisolated_release,
                          context);
}

/* Saves the list of releases that keep the node's user. Blocks for two syncs, which is
 * acceptable because the list rarely changes. */
static void save_unisolated_releases(struct supervisor *s)
{
    struct err_note note = {{0}};
    char path[PATH_MAX];
    format_data_path(s, LIST_FILE, path);
    s->is_list_saved =
        file_replace(path, buf_bytes(&s->shared_releases), FILE_PRIVATE_SYNCED, &note) == ERR_OK;
    if (!s->is_list_saved) {
        log_event(LOG_FLEET_LIMITED, "detail=%s", note.text);
    }
}

void supervisor_isolation_open(struct supervisor *s)
{
    char path[PATH_MAX];
    buf_init(&s->shared_releases, LIST_BYTES_MAX);
    format_data_path(s, LIST_FILE, path);
    s->is_list_saved = file_read(path, &s->shared_releases, NULL) == ERR_OK;
    format_data_path(s, "shims", path);
    const bool has_run_services = access(path, F_OK) == 0;
    if (!s->is_list_saved && has_run_services &&
        spawner_explain_no_isolation(s->deps.spawner) == NULL &&
        node_peek(s->controller.edge, 0, append_all_unisolated_releases, &s->shared_releases) ==
            ERR_OK) {
        save_unisolated_releases(s);
    }
}

static bool is_unisolated_release(const struct supervisor *s, clk_ms made_ms)
{
    struct reader r = reader_of(buf_bytes(&s->shared_releases));
    while (reader_left(&r) >= sizeof(uint64_t)) {
        if (read_u64(&r) == made_ms) {
            return true;
        }
    }
    return false;
}

struct identical_release_search {
    const struct supervisor *supervisor;
    struct fleet_release wanted;
    bool is_found;
};

static enum err find_identical_unisolated_release(void *context, const struct fleet_row *row)
{
    struct identical_release_search *search = context;
    search->is_found =
        search->is_found || (bytes_eq(row->release.manifest, search->wanted.manifest) &&
                             bytes_eq(row->release.artifact, search->wanted.artifact) &&
                             is_unisolated_release(search->supervisor, row->release.created_ms));
    return ERR_OK;
}

bool supervised_gets_own_user(const struct supervised_instance *it, struct table_txn *txn)
{
    struct supervisor *s = it->supervisor;
    if (spawner_explain_no_isolation(s->deps.spawner) != NULL) {
        return false;
    }
    const struct bytes name = bytes_of_str(it->key.name);
    struct identical_release_search search = {.supervisor = s};
    struct fleet_row row;
    enum err err = fleet_get_row(txn, FLEET_RELEASE, name, it->memo.release, &row);
    if (err == ERR_OK) {
        search.wanted = row.release;
        err = fleet_each_row(txn, FLEET_RELEASE, name, find_identical_unisolated_release, &search);
    }
    /* Add this release to the list too, because the identical earlier release is not kept
     * forever. */
    if (err == ERR_OK && search.is_found && !is_unisolated_release(s, row.release.created_ms) &&
        append_unisolated_release(&s->shared_releases, &row) == ERR_OK) {
        s->is_list_saved = false;
    }
    if (!s->is_list_saved) {
        save_unisolated_releases(s);
    }
    return !search.is_found;
}

const char *supervisor_isolation_problem(const struct supervisor *s)
{
    const char *gap = spawner_explain_no_isolation(s->deps.spawner);
    if (gap != NULL || s->cfg.is_off) {
        return s->cfg.is_off ? "" : gap;
    }
    MAP_FOREACH (node, &s->instances) {
        const struct supervised_instance *it =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        if (it->shim != NULL && shim_status(it->shim)->state < SHIM_ENDED &&
            !it->memo.has_own_user && it->manifest.user.len == 0) {
            return "some instances belong to releases that predate isolation, and run as the "
                   "node's user. Deploy a new release of each such service";
        }
    }
    return "";
}
