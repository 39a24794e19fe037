/* Finds the stray data that a release, an operation or a plan would discard. See
 * rollout_stray.h. */
#include "rollout/rollout_stray.h"

#include "fleet/fleet_release.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "rollout/rollout_priv.h"
#include "text/text.h"

/* clang-format off */
static const char *const DATA_DIRECTORIES[] = {
    "upload", "uploads", "uploaded", "attachments", "avatars", "media", "data"};
static const char *const DERIVED_DIRECTORIES[] = {
    "thumb", "thumbs", "thumbnail", "thumbnails", "previews", "resized", "generated", "captcha"};
static const char *const DOCUMENT_EXTENSIONS[] = {
    "jpg", "jpeg", "png", "gif", "webp", "avif", "heic", "pdf", "epub", "doc", "docx", "xls",
    "xlsx", "pptx", "odt", "ods", "mp3", "m4a", "ogg", "flac", "mp4", "mov", "webm", "mkv"};
/* clang-format on */

enum {
    PATH_SHOWN_MAX = 80
};

struct stray_check {
    struct table_txn *txn;
    const struct fleet_release *release;
    const struct manifest *manifest;
    struct err_note *note;
    uint32_t serving;          /* number of instances */
    struct err_note shrinking; /* the warning if the release allows fewer instances */
};

bool rollout_stray_next(struct bytes *list, struct bytes *ret_path)
{
    *ret_path = bytes_of(list->data, bytes_find(*list, '\n'));
    *list = bytes_from(*list, min_u64(ret_path->len + 1, list->len));
    return ret_path->len > 0;
}

static bool is_one_of(struct bytes name, const char *const *names, size_t count)
{
    bool found = false;
    for (size_t i = 0; i < count && !found; i++) {
        found = bytes_eq_nocase(name, bytes_of_str(names[i]));
    }
    return found;
}

/* Returns the length of `path` up to and including the slash after its first directory that has one
 * of the names, or 0 if it has no such directory. */
static size_t find_directory(struct bytes path, const char *const *names, size_t count)
{
    struct bytes rest = path;
    for (size_t slash; (slash = bytes_find(rest, '/')) < rest.len;) {
        const struct bytes directory = bytes_of(rest.data, slash);
        rest = bytes_from(rest, slash + 1);
        if (is_one_of(directory, names, count)) {
            return path.len - rest.len;
        }
    }
    return 0;
}

/* Returns the length of `path` up to and including the last `separator`, or 0. */
static size_t find_last(struct bytes path, char separator)
{
    size_t len = path.len;
    while (len > 0 && path.data[len - 1] != (uint8_t)separator) {
        len--;
    }
    return len;
}

bool rollout_stray_is_directory(struct bytes path)
{
    return path.len > 0 && path.data[path.len - 1] == '/';
}

bool rollout_stray_is_user_content(struct bytes path)
{
    const size_t extension = find_last(path, '.');
    if (rollout_stray_is_directory(path)) {
        return true;
    }
    if (find_directory(path, DERIVED_DIRECTORIES, COUNT_OF(DERIVED_DIRECTORIES)) > 0) {
        return false;
    }
    return find_directory(path, DATA_DIRECTORIES, COUNT_OF(DATA_DIRECTORIES)) > 0 ||
           (extension > 0 && is_one_of(bytes_from(path, extension), DOCUMENT_EXTENSIONS,
                                       COUNT_OF(DOCUMENT_EXTENSIONS)));
}

struct bytes rollout_stray_directory_of(struct bytes path)
{
    const size_t len = find_directory(path, DATA_DIRECTORIES, COUNT_OF(DATA_DIRECTORIES));
    return bytes_of(path.data, len > 0 ? len : find_last(path, '/'));
}

static bool is_disposable(struct bytes path, const struct manifest *m)
{
    bool found = false;
    for (uint32_t i = 0; i < m->disposable.count && !found; i++) {
        found = manifest_disposable_covers(m->disposable.at[i].name, path);
    }
    return found;
}

/* Returns the first path that the manifest does not declare disposable, or an empty slice. */
static struct bytes find_needed_path(struct bytes list, const struct manifest *m)
{
    for (struct bytes path; rollout_stray_next(&list, &path);) {
        if (!is_disposable(path, m)) {
            return text_truncate(path, PATH_SHOWN_MAX);
        }
    }
    return BYTES_LITERAL("");
}

static struct bytes find_needed_user_content(struct bytes files, const struct manifest *m)
{
    for (struct bytes path; rollout_stray_next(&files, &path);) {
        if (rollout_stray_is_user_content(path) && !is_disposable(path, m)) {
            /* Commands and "disposable" take a directory without its final slash. */
            path.len -= path.len > 1 && rollout_stray_is_directory(path);
            return text_truncate(path, PATH_SHOWN_MAX);
        }
    }
    return BYTES_LITERAL("");
}

static bool has_volume(const struct manifest *m, struct bytes name)
{
    bool found = false;
    for (uint32_t i = 0; i < m->volumes.count && !found; i++) {
        found = bytes_eq(manifest_volume_at(m, i).name, name);
    }
    return found;
}

static enum err describe_loss(const struct stray_check *check, const struct fleet_row *row,
                              bool is_replaced, struct err_note *note)
{
    const struct manifest *m = check->manifest;
    const struct bytes volume = row->report.captured_volume;
    const struct bytes database = find_needed_path(row->report.stray_databases, m);
    const struct bytes path =
        database.len > 0 ? database : find_needed_path(row->report.stray_files, m);
    const bool may_reject = is_replaced && manifest_is_second_edition(m);
    char id[FLEET_ID_MAX];
    if (path.len == 0 || has_volume(m, volume)) {
        return ERR_OK;
    }
    (void)fleet_instance_id(row->name, row->number, id);
    if (volume.len > 0) {
        return err_note_set(note, may_reject ? ERR_CONFLICT : ERR_OK,
                            "%.*s of %s was copied into the volume %.*s: add it to \"volumes\"",
                            BYTES_PRINT(path), id, BYTES_PRINT(manifest_short_volume(m, volume)));
    }
    if (may_reject && database.len > 0) {
        return err_note_set(note, ERR_CONFLICT,
                            "the database %.*s is outside every volume, and would be lost: run "
                            "flotilla volume capture %s VOLUME, or list the path in \"disposable\"",
                            BYTES_PRINT(path), id);
    }
    const struct bytes content = find_needed_user_content(row->report.stray_files, m);
    if (may_reject && content.len > 0) {
        return err_note_set(note, ERR_CONFLICT,
                            "%.*s is outside every volume, and would be lost: run flotilla volume "
                            "capture %s VOLUME DIRECTORY, or list that directory in "
                            "\"disposable\"",
                            BYTES_PRINT(content), id);
    }
    return err_note_set(note, ERR_OK,
                        "a new release discards data that %s keeps outside every volume, such as "
                        "%.*s: save it with flotilla volume capture, or list it in \"disposable\"",
                        id, BYTES_PRINT(path));
}

/* Canaries and the instances of failed releases do not count, because a rollback discards their
 * data too. */
static enum err check_instance(void *context, const struct fleet_row *row)
{
    struct stray_check *check = context;
    struct fleet_row instance;
    struct fleet_row running;
    if (fleet_state_is_final(row->report.state)) {
        return ERR_OK;
    }
    enum err err = fleet_get_row(check->txn, FLEET_INSTANCE, row->name, row->number, &instance);
    if (err != ERR_OK || instance.instance.desired != FLEET_SERVING) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    check->serving++;
    if (row->report.stray_databases.len + row->report.stray_files.len == 0) {
        return ERR_OK;
    }
    err = fleet_get_row(check->txn, FLEET_RELEASE, row->name, instance.instance.release, &running);
    if (err != ERR_OK || running.release.phase < FLEET_PROMOTING ||
        running.release.phase > FLEET_STABLE) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    const bool is_replaced =
        check->release == NULL || !fleet_releases_share_instances(&running.release, check->release);
    return describe_loss(check, row, is_replaced, is_replaced ? check->note : &check->shrinking);
}

enum err rollout_stray_check(struct table_txn *txn, const struct fleet_release *release,
                             const struct manifest *manifest, struct err_note *note)
{
    struct stray_check check = {.txn = txn, .release = release, .manifest = manifest, .note = note};
    TRY(fleet_each_row(txn, FLEET_REPORT, manifest->name, check_instance, &check));
    if (check.shrinking.text[0] != '\0' && check.serving > manifest->scale.max) {
        *note = check.shrinking;
    }
    return ERR_OK;
}

/* ---- operations ------------------------------------------------------------------------------ */

struct stray_search {
    struct table_txn *txn;
    uint32_t node;
    uint32_t serving;        /* number of instances */
    uint32_t holders;        /* number of those that have stray data */
    struct fleet_row report; /* of one holder, with a database if any has one */
};

static enum err note_holder(void *context, const struct fleet_row *row)
{
    struct stray_search *search = context;
    struct fleet_row instance;
    const enum err err =
        fleet_get_row(search->txn, FLEET_INSTANCE, row->name, row->number, &instance);
    if (err != ERR_OK || instance.instance.desired != FLEET_SERVING ||
        fleet_state_is_final(row->report.state) ||
        (search->node != 0 && instance.instance.node != search->node)) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    search->serving++;
    if (row->report.stray_databases.len + row->report.stray_files.len > 0 &&
        row->report.captured_volume.len == 0) {
        search->holders++;
        search->report = search->report.report.stray_databases.len == 0 ? *row : search->report;
    }
    return ERR_OK;
}

enum err rollout_stray_warn(struct table_txn *txn, const struct rollout_stray_operation *operation,
                            struct err_note *note)
{
    struct stray_search search = {.txn = txn, .node = operation->node};
    TRY(fleet_each_row(txn, FLEET_REPORT, operation->service, note_holder, &search));
    if (search.holders == 0 || search.serving <= operation->remaining) {
        return ERR_OK;
    }
    const struct fleet_row *row = &search.report;
    const bool is_database = row->report.stray_databases.len > 0;
    struct bytes list = is_database ? row->report.stray_databases : row->report.stray_files;
    struct bytes path;
    char id[FLEET_ID_MAX];
    (void)rollout_stray_next(&list, &path);
    (void)fleet_instance_id(row->name, row->number, id);
    return err_note_set(note, ERR_OK, "%s %s %.*s, which %s keeps outside every volume%s",
                        operation->effect, is_database ? "the database" : "files such as",
                        BYTES_PRINT(text_truncate(path, PATH_SHOWN_MAX)), id,
                        search.holders > 1 ? "; further instances have such data" : "");
}

/* ---- the planner ----------------------------------------------------------------------------- */

bool rollout_has_protected_data(const struct rollout_instance *instance)
{
    const struct manifest *m = instance->release->manifest;
    return instance->row.desired == FLEET_SERVING && rollout_is_alive(instance) &&
           manifest_is_second_edition(m) &&
           (find_needed_path(instance->report.stray_databases, m).len > 0 ||
            find_needed_user_content(instance->report.stray_files, m).len > 0);
}

uint32_t rollout_count_protected_instances(const struct rollout_service_evaluation *eval)
{
    uint32_t count = 0;
    for (const struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
        count += rollout_has_protected_data(at);
    }
    return count;
}
