/* flotilla snapshot inspect: are these snapshot files whole, and what is in them.
 *
 * Place: app/cli, over io/store's reader: the checks are those that a node makes before it takes
 * anything from a file. Each file is read once for the verdict and the counts, and once more to
 * list rows: no row is shown before the whole file is verified. Nothing is made or removed.
 *
 * A running node deletes and replaces its files at any time. A listed file that changes in this way
 * is skipped, and the directory is listed again for the file that superseded it. */
#include "cli/cli_priv.h"
#include "cli_common/cli_dump.h"
#include "grid/grid.h"
#include "mem/mem.h"
#include "payloads/payloads_backup.h"
#include "store/snapshot_file.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define NAME_SNAPSHOT                                                                              \
    "specify a file written by flotilla cluster snapshot save, or a node's data directory, that "  \
    "this user can read"

enum {
    ROWS_DEFAULT = 1000,
    NAMES_MAX = 4096,
    TABLES_MAX = 256 /* a table's number is one byte */
};

struct table_sum {
    uint64_t rows;
    uint64_t key_bytes;
    uint64_t value_bytes;
};

struct inspection {
    struct cli_dump dump;
    struct cli_files_options options;
    struct snapshot_dir *dir;
    const char *path; /* of the directory */
    char (*names)[SNAPSHOT_NAME_MAX];
    size_t name_count;
    size_t left_out;   /* names beyond NAMES_MAX */
    size_t done_count; /* the first names, which earlier listings of the directory had */
    bool is_listed;    /* the current file comes from a listing, not from the command line */
    ino_t inode;       /* of the current file before it was read */
    bool superseded;   /* the current file was skipped, because it was deleted or replaced */
    struct table_sum sums[TABLES_MAX];
    uint64_t matched; /* rows of this file that the prefix lets through */
    uint64_t shown;
    size_t whole;
    size_t bad;
    uint8_t side; /* that the state of this file is on */
};

/* A table that a newer program made has a number only. "aside": the rows are not of the state, but
 * of a restore that is under way or has left them. */
static const char *table_shown(const struct inspection *at, enum table_id stored, char dest[24])
{
    enum table_id table;
    bool aside = !table_in_state(stored, at->side, &table) && table != TABLE_META;
    const char *name = table_name(table);
    if (name == NULL) {
        (void)snprintf(dest, 24, "%u", (unsigned)stored);
    } else {
        (void)snprintf(dest, 24, "%s%s", name, aside ? " aside" : "");
    }
    return dest;
}

/* ---- files that a running node changes ------------------------------------------------------- */

/* Returns 0 if the directory has no such entry. */
static ino_t inode_of(const struct inspection *at, const char *name)
{
    char path[PATH_MAX + SNAPSHOT_NAME_MAX];
    struct stat status;
    (void)snprintf(path, sizeof(path), "%s/%s", at->path, name);
    if (lstat(path, &status) == 0) {
        return status.st_ino;
    }
    return errno == ENOENT ? 0 : (ino_t)-1;
}

static void report_skipped(struct inspection *at, const char *name, const char *why)
{
    cli_dump_text(&at->dump, "%s/%s: skipped: %s\n", at->path, name, why);
    if (at->dump.json) {
        cli_dump_object(&at->dump, "passed_over");
        json_out_field_str(&at->dump.out, "file", name);
        json_out_field_str(&at->dump.out, "why", why);
        cli_dump_object_end(&at->dump);
    }
}

/* Call this after a failed read. Returns true if the failure says nothing about the directory,
 * because the file is no longer in it. */
static bool skip_if_superseded(struct inspection *at, const char *name)
{
    const ino_t now = inode_of(at, name);
    at->superseded = at->is_listed && (now == 0 || now != at->inode);
    if (at->superseded) {
        report_skipped(at, name, "the file was deleted or replaced during the inspection");
    }
    return at->superseded;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static enum err count_row(void *context, enum table_id table, struct bytes key, struct bytes value)
{
    struct inspection *at = context;
    struct table_sum *sum = &at->sums[(unsigned)table % TABLES_MAX];
    struct table_applied applied;
    if (table == TABLE_META && table_applied_row(key, value, &applied)) {
        at->side = applied.side; /* comes before all rows that it matters for */
    }
    sum->rows++;
    sum->key_bytes += key.len;
    sum->value_bytes += value.len;
    return ERR_OK;
}

static enum err show_row(void *context, enum table_id table, struct bytes key, struct bytes value)
{
    struct inspection *at = context;
    const char *prefix = at->options.prefix == NULL ? "" : at->options.prefix;
    char shown[CLI_SHOWN_MAX];
    char number[24];
    const char *name = table_shown(at, table, number);
    if (!bytes_has_prefix(key, bytes_of_str(prefix))) {
        return ERR_OK;
    }
    at->matched++;
    if (at->shown >= at->options.limit) {
        return ERR_OK;
    }
    at->shown++;
    if (!at->dump.json) {
        cli_dump_text(&at->dump, "  %-12s %8zu  %s\n", name, value.len, cli_dump_shown(key, shown));
        return ERR_OK;
    }
    cli_dump_object(&at->dump, "row");
    json_out_field_str(&at->dump.out, "table", name);
    json_out_field_str(&at->dump.out, "key", cli_dump_shown(key, shown));
    json_out_key(&at->dump.out, "key_base64");
    json_out_base64(&at->dump.out, key);
    json_out_field_u64(&at->dump.out, "size", value.len);
    cli_dump_object_end(&at->dump);
    return ERR_OK;
}

static void show_rows(struct inspection *at, const char *name, const struct snapshot_part *part)
{
    struct snapshot_rows rows = {.row = show_row, .context = at};
    struct snapshot_info info;
    struct err_note note = {{0}};
    at->matched = 0;
    at->shown = 0;
    cli_dump_text(&at->dump, "\n  %-12s %8s  %s\n", "TABLE", "BYTES", "KEY");
    if (snapshot_read_rows(at->dir, name, part, &rows, &info, &note) != ERR_OK &&
        !skip_if_superseded(at, name)) {
        at->bad++;
        (void)cli_dump_fail(&at->dump, "%s", note.text);
    }
    if (at->matched > at->shown) {
        cli_dump_text(&at->dump, "  %llu more are not shown (--limit)\n",
                      (unsigned long long)(at->matched - at->shown));
    }
}

/* ---- one file -------------------------------------------------------------------------------- */

static void tables_text(struct inspection *at)
{
    static const char *const headings[] = {"TABLE", "ROWS", "KEY BYTES", "VALUE BYTES"};
    struct grid grid;
    struct buf text;
    char name[24];
    grid_init(&grid, 4, headings);
    for (unsigned table = 0; table < TABLES_MAX; table++) {
        const struct table_sum *sum = &at->sums[table];
        if (sum->rows > 0) {
            grid_cell(&grid, "%s", table_shown(at, (enum table_id)table, name));
            grid_cell(&grid, "%llu", (unsigned long long)sum->rows);
            grid_cell(&grid, "%llu", (unsigned long long)sum->key_bytes);
            grid_cell(&grid, "%llu", (unsigned long long)sum->value_bytes);
        }
    }
    buf_init(&text, GRID_BYTES_MAX);
    if (grid_print(&grid, &text) == ERR_OK) {
        struct bytes left = buf_bytes(&text);
        while (left.len > 0) {
            size_t line = bytes_find(left, '\n');
            cli_dump_text(&at->dump, "  %.*s\n", (int)line, (const char *)left.data);
            left = bytes_from(left, line + 1);
        }
    }
    buf_done(&text);
    grid_done(&grid);
}

static void info_text(struct inspection *at, const struct snapshot_info *info)
{
    char members[CLI_MEMBERS_TEXT_MAX];
    cli_dump_text(&at->dump, "%s/%s: %s\n", at->path, info->name,
                  info->base == 0 ? "intact" : "intact, including the files that it is based on");
    cli_dump_text(&at->dump, "  group %u, up to entry %llu of term %llu\n", info->group,
                  (unsigned long long)info->meta.index, (unsigned long long)info->meta.term);
    cli_dump_text(&at->dump, "  members %s (configuration of entry %llu)\n",
                  cli_dump_members(&info->meta.config, members),
                  (unsigned long long)info->meta.config_index);
    cli_dump_text(&at->dump, "  %llu bytes, %llu rows, digest %016llx%016llx\n",
                  (unsigned long long)info->size_bytes, (unsigned long long)info->rows,
                  (unsigned long long)info->digest.high, (unsigned long long)info->digest.low);
    if (info->base != 0) {
        cli_dump_text(&at->dump, "  incremental snapshot: changes since entry %llu, %llu bytes\n",
                      (unsigned long long)info->base, (unsigned long long)info->file_bytes);
    }
    tables_text(at);
}

static void info_json(struct inspection *at, const struct snapshot_info *info)
{
    struct json_out *out = &at->dump.out;
    char text[33];
    cli_dump_object(&at->dump, "snapshot");
    json_out_field_str(out, "directory", at->path);
    json_out_field_str(out, "file", info->name);
    json_out_field_u64(out, "group", info->group);
    json_out_field_u64(out, "index", info->meta.index);
    json_out_field_u64(out, "term", info->meta.term);
    json_out_field_u64(out, "config_index", info->meta.config_index);
    cli_dump_members_json(&at->dump, &info->meta.config);
    json_out_field_u64(out, "bytes", info->size_bytes);
    json_out_field_u64(out, "rows", info->rows);
    json_out_field_u64(out, "since", info->base);
    json_out_field_u64(out, "file_bytes", info->file_bytes);
    (void)snprintf(text, sizeof(text), "%016llx%016llx", (unsigned long long)info->digest.high,
                   (unsigned long long)info->digest.low);
    json_out_field_str(out, "digest", text);
    cli_dump_object_end(&at->dump);
    for (unsigned table = 0; table < TABLES_MAX; table++) {
        const struct table_sum *sum = &at->sums[table];
        if (sum->rows > 0) {
            cli_dump_object(&at->dump, "table");
            json_out_field_str(out, "file", info->name);
            json_out_field_str(out, "table", table_shown(at, (enum table_id)table, text));
            json_out_field_u64(out, "rows", sum->rows);
            json_out_field_u64(out, "key_bytes", sum->key_bytes);
            json_out_field_u64(out, "value_bytes", sum->value_bytes);
            cli_dump_object_end(&at->dump);
        }
    }
}

static void damaged(struct inspection *at, const char *name, const struct err_note *why)
{
    at->bad++;
    cli_dump_text(&at->dump, "CORRUPT: %s\n", why->text);
    if (at->dump.json) {
        cli_dump_object(&at->dump, "damage");
        json_out_field_str(&at->dump.out, "directory", at->path);
        json_out_field_str(&at->dump.out, "file", name);
        json_out_field_str(&at->dump.out, "why", why->text);
        cli_dump_object_end(&at->dump);
    }
}

/* A file that has a snapshot's name must have its own; what somebody copied under another name is
 * as good as its bytes. */
static enum err name_check(const struct inspection *at, const struct snapshot_info *info,
                           struct err_note *note)
{
    char name[SNAPSHOT_NAME_MAX];
    snapshot_name_of(info, name);
    if (snapshot_name_kind(info->name, NULL) != SNAPSHOT_NAME_FILE ||
        strcmp(name, info->name) == 0) {
        return ERR_OK;
    }
    return err_note_set(note, ERR_CORRUPT,
                        "%s/%s: the file name does not match the contents, which belong to %s",
                        at->path, info->name, name);
}

static void inspect_part(struct inspection *at, const char *name, const struct snapshot_part *part)
{
    struct snapshot_rows rows = {.row = count_row, .context = at};
    struct snapshot_info info;
    struct err_note note = {{0}};
    memset(at->sums, 0, sizeof(at->sums));
    /* Only a backup has messages: a node's own files rest on its blocks. */
    const struct payloads_backup_part backed_up = {at->dir, name, part};
    enum err err = part->offset > 0 ? payloads_backup_read(&backed_up, &rows, NULL, &info, &note)
                                    : snapshot_read_rows(at->dir, name, part, &rows, &info, &note);
    if (err == ERR_OK) {
        err = name_check(at, &info, &note);
    }
    if (err != ERR_OK && skip_if_superseded(at, name)) {
        return;
    }
    if (err == ERR_CORRUPT || err == ERR_MISMATCH) {
        damaged(at, name, &note);
        return;
    }
    if (err != ERR_OK) {
        at->bad++;
        (void)cli_dump_fail(&at->dump, "%s", note.text);
        return;
    }
    at->whole++;
    if (at->dump.json) {
        info_json(at, &info);
    } else {
        info_text(at, &info);
    }
    if (part->messages > 0) {
        cli_dump_text(&at->dump, "  stream messages: intact, %llu bytes\n",
                      (unsigned long long)part->messages);
    }
    if (at->options.rows) {
        show_rows(at, name, part);
    }
}

/* A backup may have several parts. */
static void inspect_file(struct inspection *at, const char *name)
{
    struct snapshot_parts parts = {0};
    struct err_note note = {{0}};
    at->inode = inode_of(at, name);
    at->superseded = false;
    enum err err = snapshot_parts_get(at->dir, name, &parts, &note);
    if (err != ERR_OK && skip_if_superseded(at, name)) {
        return;
    }
    if (err == ERR_CORRUPT) {
        damaged(at, name, &note);
    } else if (err != ERR_OK) {
        at->bad++;
        (void)cli_dump_fail(&at->dump, "%s", note.text);
    }
    for (uint32_t i = 0; i < parts.count && !at->superseded; i++) {
        inspect_part(at, name, &parts.list[i]);
    }
    snapshot_parts_done(&parts);
}

/* ---- a directory ----------------------------------------------------------------------------- */

static bool is_done(const struct inspection *at, const char *name)
{
    for (size_t i = 0; i < at->done_count; i++) {
        if (strcmp(at->names[i], name) == 0) {
            return true;
        }
    }
    return false;
}

static void on_name(void *context, const char *name)
{
    struct inspection *at = context;
    enum snapshot_name_kind kind = snapshot_name_kind(name, NULL);
    if (kind == SNAPSHOT_NAME_UNFINISHED && at->done_count == 0) {
        report_skipped(at, name, "the file is still being written or received, or is a leftover");
    }
    if (kind != SNAPSHOT_NAME_FILE || is_done(at, name)) {
        return;
    }
    if (at->name_count == NAMES_MAX) {
        at->left_out++;
        return;
    }
    enum err err =
        bytes_to_cstr(bytes_of_str(name), at->names[at->name_count++], SNAPSHOT_NAME_MAX);
    CHECK(err == ERR_OK);
}

/* Fixed width: the order of names is that of groups and indices. */
static int name_order(const void *a, const void *b)
{
    return strcmp(a, b);
}

static int total(struct inspection *at)
{
    if (at->dump.json) {
        cli_dump_object(&at->dump, "total");
        json_out_field_u64(&at->dump.out, "whole", at->whole);
        json_out_field_u64(&at->dump.out, "damaged", at->bad);
        cli_dump_object_end(&at->dump);
    }
    cli_dump_text(&at->dump, "%sTotal: %zu intact, %zu corrupt or unreadable\n",
                  at->whole + at->bad > 0 ? "\n" : "", at->whole, at->bad);
    return at->bad == 0 ? CLIENT_OK : CLIENT_FAILED;
}

/* Inspects the files that are new in the last listing. Returns true if one was superseded. */
static bool inspect_listed(struct inspection *at)
{
    bool any_superseded = false;
    qsort(at->names + at->done_count, at->name_count - at->done_count, sizeof(*at->names),
          name_order);
    for (; at->done_count < at->name_count; at->done_count++) {
        char *name = at->names[at->done_count];
        cli_dump_text(&at->dump, "%s", at->done_count > 0 ? "\n" : "");
        inspect_file(at, name);
        if (at->superseded) {
            name[0] = '\0'; /* its replacement may have the same name */
            any_superseded = true;
        }
    }
    return any_superseded;
}

/* may_be_empty: a node that has not needed a snapshot yet. */
static int inspect_dir(struct inspection *at, bool may_be_empty)
{
    at->names = mem_alloc_array(NAMES_MAX, sizeof(*at->names));
    at->is_listed = true;
    enum err err = ERR_OK;
    do {
        at->left_out = 0;
        err = snapshot_each_name(at->dir, on_name, at);
    } while (err == ERR_OK && inspect_listed(at));
    int code = CLIENT_OK;
    if (err != ERR_OK) {
        code = cli_dump_fail(&at->dump, "%s: %s", at->path, err_text(err));
    } else if (at->name_count == 0 && !may_be_empty) {
        code = client_next(cli_dump_fail(&at->dump, "%s has no snapshot files", at->path),
                           NAME_SNAPSHOT);
    } else {
        code = total(at);
    }
    if (at->left_out > 0) {
        code = cli_dump_fail(&at->dump, "%zu more files were not inspected", at->left_out);
    }
    mem_free(at->names);
    return code;
}

/* ---- the command ----------------------------------------------------------------------------- */

/* The type bits of its mode; 0 with errno when there is nothing. */
static mode_t type_of(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 ? status.st_mode & S_IFMT : 0;
}

static int open_dir(struct inspection *at, const char *path)
{
    struct err_note note = {{0}};
    at->path = path;
    if (snapshot_dir_look(path, &at->dir, &note) != ERR_OK) {
        return client_next(cli_dump_fail(&at->dump, "%s", note.text), NAME_SNAPSHOT);
    }
    return CLIENT_OK;
}

static int inspect_path(struct inspection *at, const char *word)
{
    char path[PATH_MAX];
    int len = snprintf(path, sizeof(path), "%s/snapshots", word);
    if (len < 0 || (size_t)len >= sizeof(path)) {
        return cli_dump_fail(&at->dump, "the path is too long: the limit is %zu bytes",
                             sizeof(path) - sizeof("/snapshots"));
    }
    mode_t type = type_of(word);
    if (type != S_IFDIR && type != S_IFREG) {
        return cli_file_failed(
            at->dump.call, word,
            type == 0 ? strerrordesc_np(errno) : "not a regular file or directory", NAME_SNAPSHOT);
    }
    if (type == S_IFDIR) {
        bool is_data = type_of(path) == S_IFDIR;
        int code = open_dir(at, is_data ? path : word);
        return code == CLIENT_OK ? inspect_dir(at, is_data) : code;
    }
    path[strlen(word)] = '\0';
    char *slash = strrchr(path, '/');
    const char *name = slash == NULL ? path : slash + 1;
    const char *dir = slash == path ? "/" : ".";
    if (slash != NULL && slash != path) {
        *slash = '\0';
        dir = path;
    }
    int code = open_dir(at, dir);
    if (code == CLIENT_OK) {
        inspect_file(at, name);
        code = total(at);
    }
    return code;
}

static int inspect_bare(void *at, const char *path)
{
    return inspect_path(at, path);
}

int cli_snapshot_inspect(const struct cli_call *call)
{
    struct flag_words words;
    struct inspection at = {.options = {.limit = ROWS_DEFAULT}};
    int code = CLIENT_OK;
    if (!cli_read(call, &at.options, 1, 1, &words, &code)) {
        return code;
    }
    if (at.options.prefix != NULL && !at.options.rows) {
        return cli_usage(call, "--prefix requires --rows: use --rows --prefix %s",
                         at.options.prefix);
    }
    cli_dump_init(&at.dump, call, at.options.json);
    code = cli_with_bare_file(call, words.at[0], inspect_bare, &at);
    snapshot_dir_close(at.dir);
    return cli_dump_done(&at.dump, code);
}
