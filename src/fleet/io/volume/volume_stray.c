/* Implements volume_stray.h. The headers are those of each system's own file format. */
#include "volume/volume_stray.h"

#include "manifest/manifest_volume.h"
#include "text/text.h"
#include "volume/volume_priv.h"

#include <fnmatch.h>
#include <stdio.h>
#include <unistd.h>

/* Directories in which tools and browsers keep databases of their own. */
#define CACHE_DIRECTORIES "@(.cache|.pki|.mypy_cache|puppeteer_dev_*|playwright_*|*.org.chromium.*)"

/* Celery's scheduler only notes when its tasks have run, in SQLite from Python 3.13. */
#define CELERY_SCHEDULE "@(*celerybeat-schedule|" ROLLOUT_STRAY_STATE "/schedule)?(.db|-wal|-shm)"

/* clang-format off */
/* Directories whose ordinary files nobody keeps. A pattern with a slash matches the whole path. */
static const char *const SCRATCH_DIRECTORIES[] = {
    "*cache", "*caches", "cache[-_.]*", "__pycache__", "tmp", ".tmp", "temp", "log", "logs",
    "*session", "*sessions", "pids", "locks", "compiled", "templates_c", "node_modules",
    "site-packages", ".next", ".nuxt", ".npm", ".m2", ".gradle", ".java", ".pm2", ".streamlit",
    "configstore", "*storage/framework", "*/work/Catalina", "*/.config/go", "/run", "/var/run",
    "/var/lib/apt", "/var/lib/dpkg", "/var/lib/nginx"};
static const char *const SCRATCH_FILES[] = {
    "*.log", "*.log.*", "*[-_]log", "*.out", "*.pid", "*.lock", "*.lck", "*.tmp", "*.temp",
    "*.part", "*.swp", "*.cache", "*.pyc", "*.class", "sess_*", ".*history", ".lesshst", ".viminfo",
    ".wget-hsts", "core", "core.[0-9]*", "*heartbeat*", "*[-.]wal", "*-shm", "*-journal",
    "*.trace.db"};
/* clang-format on */

enum {
    HEADER_BYTES = 32,
    SECTOR_BYTES = 512 /* the files of HEADERS consist of whole sectors */
};

static const struct {
    size_t offset;
    const char *magic;
} HEADERS[] = {
    {0, "SQLite format 3"},
    {0, "H:2,"}, /* H2 */
    {8, "DUCK"},
    {16, "\xed\xda\x0c\xed"}, /* BoltDB */
    {16, "\xde\xc0\xef\xbe"}, /* LMDB */
};

/* ---- finding --------------------------------------------------------------------------------- */

static bool read_header(const struct file_tree_entry *entry, char dest[HEADER_BYTES])
{
    const int fd = openat(entry->parent, entry->name, VOLUME_FILE_FLAGS);
    const bool is_read = read(fd, memset(dest, 0, HEADER_BYTES), HEADER_BYTES) > 0;
    volume_close_fd(fd);
    return is_read;
}

static bool has_database_header(const struct file_tree_entry *entry)
{
    char header[HEADER_BYTES];
    const bool is_read = read_header(entry, header);
    bool found = false;
    for (size_t i = 0; i < COUNT_OF(HEADERS) && is_read && !found; i++) {
        found = memcmp(header + HEADERS[i].offset, HEADERS[i].magic, strlen(HEADERS[i].magic)) == 0;
    }
    return found;
}

static bool begins_with(const struct file_tree_entry *entry, const char *text)
{
    char header[HEADER_BYTES];
    return read_header(entry, header) &&
           bytes_has_prefix(bytes_of(header, sizeof(header)), bytes_of_str(text));
}

/* Derby writes the first file when it creates a database, and the second when it opens one. */
static bool marks_derby_directory(const struct file_tree_entry *entry)
{
    struct stat status;
    return (strcmp(entry->name, "service.properties") == 0 || strcmp(entry->name, "db.lck") == 0) &&
           fstatat(entry->parent, "seg0", &status, AT_SYMLINK_NOFOLLOW) == 0;
}

/* Recognizes the directories of PostgreSQL, MySQL, MongoDB, CubDB, LevelDB or RocksDB, Derby and
 * HSQLDB. */
static bool marks_database_directory(const struct file_tree_entry *entry)
{
    const char *name = entry->name;
    const size_t digits = strspn(name, "0123456789ABCDEF");
    return strcmp(name, "postmaster.opts") == 0 || strcmp(name, "ibdata1") == 0 ||
           strcmp(name, "WiredTiger.wt") == 0 ||
           (digits > 0 && strcmp(name + digits, ".cub") == 0) ||
           (strcmp(name, "CURRENT") == 0 && begins_with(entry, "MANIFEST-")) ||
           marks_derby_directory(entry) ||
           (fnmatch("*.properties", name, 0) == 0 && begins_with(entry, "#HSQL Database Engine"));
}

/* A write sets both times to one value. A release's file gets its time of modification after it was
 * written, and so does a file that overlayfs copies because a program opens it for writing. */
static bool was_written(const struct volume_stray_scan *scan, const struct stat *status)
{
    const int order = volume_compare_times(status->st_mtim, status->st_ctim);
    return order == 0 || (order < 0 && volume_compare_times(status->st_mtim, scan->started) >= 0);
}

static bool has_write_ahead_log(const struct file_tree_entry *entry)
{
    char name[NAME_MAX + sizeof("-wal")];
    struct stat status;
    bool found = false;
    for (const char *separator = "-."; *separator != '\0' && !found; separator++) {
        (void)snprintf(name, sizeof(name), "%s%cwal", entry->name, *separator);
        found =
            fstatat(entry->parent, name, &status, AT_SYMLINK_NOFOLLOW) == 0 && status.st_size > 0;
    }
    return found;
}

static bool list_covers(struct bytes list, struct bytes path)
{
    bool found = false;
    for (struct bytes entry; !found && rollout_stray_next(&list, &entry);) {
        found = rollout_stray_is_directory(entry) ? bytes_has_prefix(path, entry)
                                                  : manifest_disposable_covers(entry, path);
    }
    return found;
}

static struct bytes paths_of(const struct volume_stray_list *list)
{
    return bytes_of(list->paths, list->len);
}

static bool needs_listing(const struct volume_stray_scan *scan, const struct volume_stray_list *in,
                          struct bytes path)
{
    return !list_covers(scan->disposable, path) && !list_covers(paths_of(in), path) &&
           fnmatch(CELERY_SCHEDULE, scan->path, FNM_EXTMATCH) != 0;
}

/* Returns false if `path` is empty, or if the list would grow beyond `limit` bytes. */
static bool append_path(struct volume_stray_list *to, struct bytes path, size_t limit)
{
    if (path.len == 0 || to->len + path.len >= limit) {
        return false;
    }
    bytes_copy(to->paths + to->len, path);
    text_hide_controls((uint8_t *)to->paths + to->len, path.len);
    to->len += path.len;
    to->paths[to->len++] = '\n';
    return true;
}

static void add_to_rest(struct volume_stray_list *to, struct bytes path)
{
    size_t len = 0;
    while (len < min_u64(path.len, sizeof(to->rest) - 1) &&
           (!to->has_rest || (uint8_t)to->rest[len] == path.data[len])) {
        to->rest[len] = (char)path.data[len];
        len++;
    }
    to->rest[len] = '\0';
    to->has_rest = true;
}

static void add_database(struct volume_stray_scan *scan, struct bytes path)
{
    struct volume_stray_list *to = &scan->databases;
    if (needs_listing(scan, to, path) && !append_path(to, path, sizeof(to->paths))) {
        add_to_rest(to, path);
    }
}

/* Paths of files may fill half of the list. The other half is for the directories of further user
 * content, so that many other files cannot keep an upload from being protected. */
static void add_file(struct volume_stray_scan *scan, struct bytes path)
{
    struct volume_stray_list *to = &scan->files;
    if (!needs_listing(scan, to, path) || append_path(to, path, sizeof(to->paths) / 2)) {
        return;
    }
    const bool is_content = rollout_stray_is_user_content(path);
    if (!is_content || !append_path(to, rollout_stray_directory_of(path), sizeof(to->paths))) {
        add_to_rest(to, path);
        to->rest_has_user_content |= is_content;
    }
}

static bool matches_any(const char *const *patterns, size_t count, const char *path,
                        const char *name)
{
    bool found = false;
    for (size_t i = 0; i < count && !found; i++) {
        found = fnmatch(patterns[i], strchr(patterns[i], '/') ? path : name, FNM_CASEFOLD) == 0;
    }
    return found;
}

static bool is_user_file(const struct volume_stray_scan *scan, const struct file_tree_entry *entry)
{
    const struct stat *status = &entry->status;
    bool is_new = scan->started_up.tv_sec > 0 && was_written(scan, status) &&
                  volume_compare_times(status->st_mtim, scan->started_up) > 0;
    for (struct bytes list = scan->known_files, known;
         !is_new && rollout_stray_next(&list, &known);) {
        is_new = bytes_eq_str(known, scan->path) ||
                 (rollout_stray_is_directory(known) && was_written(scan, status) &&
                  bytes_has_prefix(bytes_of_str(scan->path),
                                   bytes_of(known.data, bytes_find(known, '*'))));
    }
    return is_new && !matches_any(SCRATCH_FILES, COUNT_OF(SCRATCH_FILES), scan->path, entry->name);
}

/* `scan->path` is the path of the entry. */
static void examine_file(struct volume_stray_scan *scan, const struct file_tree_entry *entry,
                         bool is_scratch)
{
    const struct bytes path = bytes_of_str(scan->path);
    const size_t name_len = strlen(entry->name);
    if (!S_ISREG(entry->status.st_mode) || entry->status.st_size == 0) {
        return;
    }
    if (marks_database_directory(entry) && was_written(scan, &entry->status)) {
        add_database(scan,
                     path.len > name_len + 1 ? bytes_of(path.data, path.len - name_len - 1) : path);
    } else if (entry->status.st_size % SECTOR_BYTES == 0 &&
               (was_written(scan, &entry->status) || has_write_ahead_log(entry)) &&
               has_database_header(entry)) {
        add_database(scan, path);
    } else if (!is_scratch && is_user_file(scan, entry) &&
               !list_covers(scan->known_databases, path)) {
        add_file(scan, path);
    }
}

void volume_stray_enter(struct volume_stray_scan *scan, int parent, const char *name,
                        struct bytes prefix, bool is_scratch)
{
    struct stat status;
    if (fstatat(parent, name, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
        bytes_to_cstr(prefix, scan->path, sizeof(scan->path)) == ERR_OK &&
        file_tree_enter(&scan->walk, parent, name)) {
        scan->device = status.st_dev;
        scan->directory_len[0] = (uint16_t)prefix.len;
        scan->is_scratch[0] = is_scratch;
    }
}

void volume_stray_visit(struct volume_stray_scan *scan, const struct file_tree_entry *entry)
{
    const size_t start = scan->directory_len[entry->depth];
    const size_t end = start + strlen(entry->name);
    if (end + 1 >= sizeof(scan->path)) {
        return;
    }
    memcpy(scan->path + start, entry->name, end - start + 1);
    if (!S_ISDIR(entry->status.st_mode)) {
        examine_file(scan, entry, scan->is_scratch[entry->depth]);
    } else if (entry->status.st_dev == scan->device &&
               fnmatch(CACHE_DIRECTORIES, entry->name, FNM_EXTMATCH) != 0 &&
               file_tree_enter(&scan->walk, entry->parent, entry->name)) {
        scan->is_scratch[entry->depth + 1] =
            scan->is_scratch[entry->depth] ||
            matches_any(SCRATCH_DIRECTORIES, COUNT_OF(SCRATCH_DIRECTORIES), scan->path,
                        entry->name);
        scan->path[end] = '/';
        scan->directory_len[entry->depth + 1] = (uint16_t)(end + 1);
    }
}

void volume_stray_visit_path(struct volume_stray_scan *scan, struct bytes path)
{
    struct file_tree_entry entry = {.parent = AT_FDCWD, .name = scan->path};
    if (bytes_to_cstr(path, scan->path, sizeof(scan->path)) == ERR_OK &&
        fnmatch("*/" CACHE_DIRECTORIES "/*", scan->path, FNM_EXTMATCH) != 0 &&
        lstat(scan->path, &entry.status) == 0) {
        examine_file(scan, &entry, true);
    }
}

static void finish_list(struct volume_stray_list *list, struct buf *to)
{
    buf_clear(to);
    CHECK_OK(buf_append(to, paths_of(list)));
    if (list->has_rest) {
        text_hide_controls((uint8_t *)list->rest, strlen(list->rest));
        CHECK_OK(buf_printf(to, "%s*%s\n", list->rest, list->rest_has_user_content ? "/" : ""));
    }
    list->len = 0;
    list->has_rest = false;
    list->rest_has_user_content = false;
}

void volume_stray_finish(struct volume_stray_scan *scan, struct buf *databases, struct buf *files)
{
    finish_list(&scan->databases, databases);
    finish_list(&scan->files, files);
    scan->known_databases = buf_bytes(databases);
    scan->known_files = buf_bytes(files);
}

/* ---- packing --------------------------------------------------------------------------------- */

static struct bytes base_name(struct bytes path)
{
    const uint8_t *slash = memrchr(path.data, '/', path.len);
    return bytes_from(path, slash != NULL ? (size_t)(slash - path.data) + 1 : 0);
}

static enum err check_source(const struct volume_stray_source *source, struct err_note *note)
{
    const struct bytes directory = source->directory;
    if (directory.len + source->databases.len == 0) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the instance has no database outside volumes: name a directory");
    }
    for (struct bytes list = source->databases, path; rollout_stray_next(&list, &path);) {
        if (directory.len > 0 && !manifest_disposable_covers(directory, path)) {
            return err_note_set(note, ERR_BAD_INPUT, "the database %.*s is not in %.*s",
                                BYTES_PRINT(path), BYTES_PRINT(directory));
        }
        bool is_ambiguous = path.data[path.len - 1] == '*';
        for (struct bytes later = list, other; rollout_stray_next(&later, &other);) {
            is_ambiguous |= bytes_eq(base_name(path), base_name(other));
        }
        if (directory.len == 0 && is_ambiguous) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "several databases are named %.*s: name their common directory",
                                BYTES_PRINT(base_name(path)));
        }
    }
    return ERR_OK;
}

/* Adds the database `name` in `dir`, and its journals. */
static enum err pack_database(struct volume_packer *packer, int dir, struct bytes name,
                              struct err_note *note)
{
    static const char *const SUFFIXES[] = {"", "-journal", "-wal", ".wal"};
    for (size_t i = 0; i < COUNT_OF(SUFFIXES); i++) {
        char path[PATH_MAX];
        (void)snprintf(path, sizeof(path), "./%.*s%s", BYTES_PRINT(name), SUFFIXES[i]);
        struct volume_tree_entry entry = {dir, path + strlen("./"), path, {0}};
        if (fstatat(dir, entry.name, &entry.status, AT_SYMLINK_NOFOLLOW) != 0) {
            TRY(i == 0 ? volume_errno_error(note, "read", entry.name) : ERR_OK);
        } else if (!S_ISREG(entry.status.st_mode)) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "%s is not a single file: name its directory as the last argument",
                                entry.name);
        } else {
            TRY(volume_packer_add(packer, &entry));
        }
    }
    return ERR_OK;
}

/* The volume gets the owner and the mode of the first database's directory, in which the program
 * could create its journals. */
static enum err pack_databases(const struct volume_stray_source *source,
                               struct volume_packer *packer, struct err_note *note)
{
    for (struct bytes list = source->databases, path; rollout_stray_next(&list, &path);) {
        const struct bytes name = base_name(path);
        const int dir =
            source->open_directory(source->context, bytes_of(path.data, path.len - name.len));
        enum err err =
            dir >= 0 ? ERR_OK : volume_errno_error(note, "open", "a database's directory");
        if (err == ERR_OK && path.data == source->databases.data) {
            err = volume_packer_begin(packer, dir);
        }
        if (err == ERR_OK) {
            err = pack_database(packer, dir, name, note);
        }
        volume_close_fd(dir);
        TRY(err);
    }
    return volume_packer_finish(packer);
}

enum err volume_stray_pack(const struct volume_stray_source *source, int to, struct err_note *note)
{
    TRY(check_source(source, note));
    struct volume_packer *packer = volume_packer_new(to, note);
    enum err err = ERR_OK;
    volume_packer_write_pieces(packer);
    if (source->directory.len == 0) {
        err = pack_databases(source, packer, note);
    } else {
        const int dir = source->open_directory(source->context, source->directory);
        err = dir >= 0 ? volume_packer_add_tree(packer, dir)
                       : volume_errno_error(note, "open", "the directory");
        volume_close_fd(dir);
    }
    volume_packer_free(packer);
    return err;
}
