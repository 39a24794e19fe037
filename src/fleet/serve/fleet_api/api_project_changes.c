/* Describes what a deployment changes. Service files are compared as the caller may see them, so a
 * difference never reveals a hidden value. */
#include "fleet_api/api_projects_priv.h"

#include "bytes/buf_local.h"
#include "fleet/deployment_step.h"
#include "fleet/fleet_release.h"
#include "fleet/fleet_rollback.h"
#include "json_in/json_member.h"
#include "manifest/manifest_project.h"
#include "release_values/release_values.h"
#include "route/route.h"
#include "text/text.h"

/* Keys that users do not write. */
static const char *const DERIVED_KEYS[] = {"name",           "short_name",
                                           "project_names",  "volume_group",
                                           "borrowed_needs", "withhold_registration"};

static struct bytes text_of(const struct fleet_release *release, size_t offset)
{
    struct bytes value;
    return manifest_row_has(release->manifest, offset, &value) ? value : BYTES_LITERAL("");
}

/* Returns the file and the artifact of `release`, without the environment's variables. */
static enum err content_to_json(struct api_fleet_render_params page,
                                const struct fleet_release *release,
                                const struct fleet_release *other, json_t **ret_json)
{
    BUF_LOCAL(own, SIZE_MAX);
    BUF_LOCAL(others, SIZE_MAX);
    BUF_LOCAL(text, SIZE_MAX);
    struct json_out out;
    const size_t variables = offsetof(struct manifest, variables);
    TRY(release_values_replace_field(release->manifest, variables, BYTES_LITERAL(""), &own));
    TRY(release_values_replace_field(other->manifest, variables, BYTES_LITERAL(""), &others));
    json_out_init(&out, &text, false);
    page.out = &out;
    json_out_object(&out);
    TRY(api_fleet_render_file(&page, buf_bytes(&own), buf_bytes(&others)));
    if (page.hides_artifacts) {
        json_out_field_str(&out, "artifact",
                           bytes_eq(release->artifact, other->artifact) ? "***" : "*** (changed)");
    } else {
        api_fleet_render_hash(&out, "artifact", release->artifact);
    }
    json_out_object_end(&out);
    TRY(web_json_parse(buf_bytes(&text), ret_json, &(struct err_note){{0}}));
    for (size_t i = 0; i < COUNT_OF(DERIVED_KEYS); i++) {
        (void)json_object_del(json_object_get(*ret_json, "file"), DERIVED_KEYS[i]);
    }
    return ERR_OK;
}

/* Appends {"key", "from", "to"} for each value that differs. `from` and `to` may be NULL. */
static void list_differences(const char *key, json_t *from, json_t *to, json_t *differences)
{
    if (!json_is_object(from) && !json_is_object(to)) {
        if (!json_equal(from, to)) {
            (void)json_array_append_new(
                differences, json_pack("{sssO?sO?}", "key", key, "from", from, "to", to));
        }
        return;
    }
    json_t *both = json_object();
    (void)json_object_update(both, from);
    (void)json_object_update(both, to);
    for (void *at = json_object_iter(both); at != NULL; at = json_object_iter_next(both, at)) {
        const char *name = json_object_iter_key(at);
        json_t *path = json_sprintf("%s%s%s", key, key[0] != '\0' ? "." : "", name);
        check_allocated(path != NULL);
        list_differences(json_string_value(path), json_object_get(from, name),
                         json_object_get(to, name), differences);
        json_decref(path);
    }
    json_decref(both);
}

static enum err compare_content(const struct api_fleet_render_params *page,
                                const struct fleet_release *before,
                                const struct fleet_release *after, bool compares_build,
                                json_t *differences)
{
    json_t *from = NULL;
    json_t *to = NULL;
    enum err err = content_to_json(*page, before, before, &from);
    err = err == ERR_OK ? content_to_json(*page, after, before, &to) : err;
    if (compares_build) {
        list_differences("artifact", json_object_get(from, "artifact"),
                         json_object_get(to, "artifact"), differences);
    } else {
        (void)json_object_del(json_object_get(from, "file"), "image_blobs");
        (void)json_object_del(json_object_get(to, "file"), "image_blobs");
    }
    list_differences("", json_object_get(from, "file"), json_object_get(to, "file"), differences);
    json_decref(from);
    json_decref(to);
    return err;
}

struct change_summary {
    const char *word;
    bool restarts;
    struct bytes renamed_from;
    json_t *differences;
};

bool api_projects_is_rename(const struct api_fleet_render_params *page,
                            const struct api_service_change *old,
                            const struct api_service_change *added)
{
    const size_t run = offsetof(struct manifest, run);
    struct bytes predecessors = added->row.predecessors;
    struct bytes first;
    if (old->row.action == DEPLOYMENT_RELEASE || added->row.action != DEPLOYMENT_RELEASE) {
        return false;
    }
    if (added->row.is_renamed && deployment_next_name(&predecessors, &first)) {
        return bytes_eq(first, old->row.name);
    }
    json_t *differences = json_array();
    const bool is_same =
        old->before.manifest.len > 0 &&
        bytes_eq(text_of(&old->before, run), text_of(&added->after, run)) &&
        compare_content(page, &old->before, &added->after, false, differences) == ERR_OK &&
        json_array_size(differences) == 0;
    json_decref(differences);
    return is_same;
}

static enum err summarize_update(const struct api_fleet_render_params *page,
                                 const struct api_service_change *change,
                                 enum api_changes_view view, struct change_summary *summary)
{
    const struct fleet_release *before = &change->before;
    const struct fleet_release *after = &change->after;
    if (!bytes_eq(before->manifest, after->manifest) ||
        !bytes_eq(before->artifact, after->artifact)) {
        TRY(compare_content(page, before, after, !change->lacks_image, summary->differences));
    }
    const bool differs = json_array_size(summary->differences) > 0;
    bool has_other_keys = false;
    JSON_IN_FOREACH (difference, summary->differences) {
        has_other_keys |=
            !bytes_has_prefix(json_member_text(difference, "key"), BYTES_LITERAL("scale."));
    }
    if (before->phase > FLEET_STABLE) {
        summary->restarts = true; /* every release of the service has failed */
    } else if (change->lacks_image) {
        summary->restarts = has_other_keys || !bytes_eq(before->secrets, after->secrets);
    } else if (view != API_CHANGES_PLANNED && !differs) {
        summary->restarts = change->row.progress.is_new; /* a record has no versions of secrets */
    } else {
        summary->restarts = (differs || !bytes_eq(before->hash, after->hash)) &&
                            !fleet_releases_share_instances(before, after);
    }
    if (differs) {
        summary->word = has_other_keys || summary->restarts ? "changed" : "scaled";
    } else {
        summary->word = summary->restarts ? "restarted" : "unchanged";
    }
    return ERR_OK;
}

static enum err summarize_change(const struct api_fleet_render_params *page,
                                 const struct buf *changes, const struct api_service_change *change,
                                 enum api_changes_view view, struct change_summary *summary)
{
    if (change->row.action != DEPLOYMENT_RELEASE) {
        summary->word = change->row.action == DEPLOYMENT_KEEP ? "left_running" : "removed";
    } else if (change->before.manifest.len > 0) {
        return summarize_update(page, change, view, summary);
    } else if (change->row.progress.before == 0) {
        API_CHANGES_FOREACH (old, changes) {
            if (summary->renamed_from.len == 0 && api_projects_is_rename(page, old, change)) {
                summary->renamed_from = old->row.name;
            }
        }
        summary->word = summary->renamed_from.len > 0 ? "renamed" : "added";
    } else { /* the earlier deployment is no longer retained */
        summary->restarts = change->row.progress.is_new;
        summary->word = summary->restarts ? "changed" : "unchanged";
    }
    return ERR_OK;
}

static void render_service_progress(const struct api_fleet_render_params *page,
                                    const struct deployment_service *row)
{
    struct json_out *out = page->out;
    json_out_field_str(out, "action", DEPLOYMENT_ACTION_NAMES[row->action]);
    json_out_field_str(out, "state", DEPLOYMENT_SERVICE_STATE_NAMES[row->progress.state]);
    char reason[APPLY_REASON_MAX];
    char message[API_FLEET_REJECTION_MAX];
    json_out_field_bytes(out, "reason",
                         bytes_to_cstr(row->progress.reason, reason, sizeof(reason)) == ERR_OK
                             ? bytes_of_str(api_fleet_rejection_message(reason, message))
                             : row->progress.reason);
    json_out_field_u64(out, "release", row->progress.release);
    json_out_field_bool(out, "new", row->progress.is_new);
    json_out_field_u64(out, "before", row->progress.before);
    json_out_field_u64(out, "reverted", row->progress.reverted);
    json_out_field_u64(out, "run", row->progress.run);
    json_out_field_bytes(out, "commit", row->commit);
    json_out_field_bytes(out, "schema", row->schema);
    json_out_field_bytes(out, "build", row->annotations);
}

static enum err render_change_details(const struct api_fleet_render_params *page,
                                      const struct api_service_change *change,
                                      const struct change_summary *summary)
{
    struct json_out *out = page->out;
    const struct bytes file = change->after.manifest;
    BUF_LOCAL(differences, SIZE_MAX);
    TRY(json_in_write(summary->differences, &differences));
    json_out_field_raw(out, "differences", buf_bytes(&differences));
    json_out_field_bool(out, "restarts", summary->restarts);
    json_out_field_bool(out, "database", change->row.is_database);
    json_out_field_array(out, "after");
    for (struct bytes list = change->row.after, name; deployment_next_name(&list, &name);) {
        json_out_bytes(out, name);
    }
    json_out_array_end(out);
    api_fleet_render_hash(out, "artifact",
                          page->hides_artifacts ? BYTES_LITERAL("") : change->row.artifact);
    if (change->literal_variable.len > 0) {
        json_out_field_bytes(out, "literal_variable", change->literal_variable);
    }
    return page->files && file.len > 0 ? api_fleet_render_file(page, file, file) : ERR_OK;
}

static enum err render_change(const struct api_fleet_render_params *page,
                              const struct api_service_change *change, enum api_changes_view view,
                              const struct change_summary *summary)
{
    struct json_out *out = page->out;
    if (view == API_CHANGES_BRIEF &&
        (change->row.action == DEPLOYMENT_KEEP || strcmp(summary->word, "unchanged") == 0)) {
        return ERR_OK;
    }
    const struct bytes short_name =
        text_of(change->after.manifest.len > 0 ? &change->after : &change->before,
                offsetof(struct manifest, short_name));
    json_out_object(out);
    json_out_field_bytes(out, "name", change->row.name);
    json_out_field_bytes(out, "short_name", short_name.len > 0 ? short_name : change->row.name);
    json_out_field_str(out, "change", summary->word);
    json_out_field_bytes(out, "renamed_from", summary->renamed_from);
    json_out_field_array(out, "keys");
    JSON_IN_FOREACH (difference, summary->differences) {
        json_out_bytes(out, json_member_text(difference, "key"));
    }
    json_out_array_end(out);
    if (view == API_CHANGES_RECORDED) {
        render_service_progress(page, &change->row);
    }
    TRY(view != API_CHANGES_BRIEF ? render_change_details(page, change, summary) : ERR_OK);
    json_out_object_end(out);
    return ERR_OK;
}

enum err api_projects_render_changes(const struct api_fleet_render_params *page,
                                     const struct buf *changes, enum api_changes_view view)
{
    json_out_field_array(page->out, view == API_CHANGES_BRIEF ? "changes" : "services");
    API_CHANGES_FOREACH (change, changes) {
        struct change_summary summary = {.word = "", .differences = json_array()};
        enum err err = summarize_change(page, changes, change, view, &summary);
        err = err == ERR_OK ? render_change(page, change, view, &summary) : err;
        json_decref(summary.differences);
        TRY(err);
    }
    json_out_array_end(page->out);
    return ERR_OK;
}

void api_projects_warn_of_unknown_after(const struct api_fleet_render_params *page,
                                        struct bytes service, struct bytes name)
{
    struct err_note note;
    (void)err_note_set(&note, ERR_OK,
                       "%.*s does not wait for \"%.*s\" in \"after\": no such service is in this "
                       "deployment or in the project",
                       BYTES_PRINT(service), BYTES_PRINT(text_truncate(name, MANIFEST_NAME_MAX)));
    json_out_str(page->out, note.text);
}

static void collect_private_paths(struct bytes manifest, json_t *set)
{
    struct bytes paths;
    if (!manifest_row_has(manifest, offsetof(struct manifest, private_paths), &paths)) {
        return;
    }
    for (struct reader r = reader_of(paths); reader_ok(&r) && reader_left(&r) > 0;) {
        const struct bytes path = read_blob(&r, paths.len);
        (void)json_object_setn_new_nocheck(set, (const char *)path.data, path.len, json_true());
    }
}

/* Counts what the planner's rollback would give the service `name`, which runs `manifest`. */
static size_t count_kept_private_paths(const struct buf *changes, struct bytes name,
                                       struct bytes manifest)
{
    json_t *set = json_object();
    collect_private_paths(manifest, set);
    API_CHANGES_FOREACH (change, changes) {
        const struct bytes next = change->after.manifest;
        bool replaces = bytes_eq(change->row.name, name);
        for (struct bytes list = change->row.predecessors, old;
             deployment_next_name(&list, &old);) {
            replaces |= bytes_eq(old, name);
        }
        if (manifest_row_has(next, offsetof(struct manifest, private_paths), NULL) &&
            (replaces || fleet_manifests_share_route(next, manifest))) {
            collect_private_paths(next, set);
        }
    }
    const size_t count = json_object_size(set);
    json_decref(set);
    return count;
}

enum err api_projects_check_private_paths(const struct api_fleet_render_params *page,
                                          const struct buf *changes, struct err_note *note)
{
    API_CHANGES_FOREACH (change, changes) {
        struct deployment_member member;
        TRY(deployment_get_member(page->txn, page->project, change->row.name, change->row.adopts,
                                  &member));
        if (change->row.action == DEPLOYMENT_KEEP || member.serving.number == 0) {
            continue;
        }
        const size_t count =
            count_kept_private_paths(changes, change->row.name, member.serving.release.manifest);
        if (count > ROUTE_PRIVATE_PATHS_MAX) {
            return err_note_set(
                note, ERR_BAD_INPUT,
                "a rollback of %.*s would keep %zu old and new \"private_paths\", but the limit is "
                "%d: remove old entries in a deployment of their own first",
                BYTES_PRINT(change->row.name), count, ROUTE_PRIVATE_PATHS_MAX);
        }
    }
    return ERR_OK;
}

/* Takes away the services that wait for no other. Those that remain would wait forever. */
enum err api_projects_check_order(const struct buf *changes, struct err_note *note)
{
    json_t *waiting = json_object();
    API_CHANGES_FOREACH (change, changes) {
        const struct bytes name = change->row.name;
        if (change->row.action == DEPLOYMENT_RELEASE) {
            (void)json_object_setn_new(waiting, (const char *)name.data, name.len, json_true());
        }
    }
    for (size_t before = 0; before != json_object_size(waiting);) {
        before = json_object_size(waiting);
        API_CHANGES_FOREACH (change, changes) {
            const struct deployment_service *row = &change->row;
            bool waits = false;
            for (struct bytes list = row->after, name;
                 !waits && deployment_next_name(&list, &name);) {
                waits = json_object_getn(waiting, (const char *)name.data, name.len) != NULL;
            }
            if (!waits) {
                (void)json_object_deln(waiting, (const char *)row->name.data, row->name.len);
            }
        }
    }
    const char *stuck = json_object_iter_key(json_object_iter(waiting));
    const enum err err =
        stuck == NULL ? ERR_OK
                      : err_note_set(note, ERR_BAD_INPUT,
                                     "\"after\" has a cycle, so %s would never start", stuck);
    json_decref(waiting);
    return err;
}
