/* Recognizes the files of databases in a volume. Names and contents are untrusted. */
#include "volume/volume_priv.h"

#include "mem/mem.h"

#include <fnmatch.h>
#include <stdio.h>
#include <unistd.h>

#define SQLITE_HEADER "SQLite format 3"

enum {
    SQLITE_PAGE_BYTES_MIN = 512
};

/* Patterns are for fnmatch(3) with FNM_EXTMATCH. A system without `proof` and `command` is never
 * left out of a backup, because its files cannot be told from others with certainty. */
struct volume_database_system {
    const char *name;
    const char *marker;  /* a file that identifies the system's directory */
    const char *members; /* the entries of that directory that belong to the database */
    const char *proof;   /* a dump replaces the database if the directory also has this entry */
    const char *command; /* a dump replaces the database if its command matches this */
};

/* clang-format off */
static const struct volume_database_system SQLITE = {"SQLite", NULL, NULL, NULL, "*sqlite*"};
static const struct volume_database_system SYSTEMS[] = {
    {"PostgreSQL", "PG_VERSION",
     "@(PG_VERSION|base|global|pg_*|postmaster.*|postgresql.*|*.signal|recovery.*|backup_*|tablespace_map*|current_logfiles|patroni.*)",
     "global", NULL},
    {"MySQL", "ibdata1", "*", "mysql", NULL},
    {"MongoDB", "WiredTiger", "*", "WiredTiger.turtle", NULL},
    {"Redis", "@(dump.rdb|appendonly.aof|appendonlydir)", "@(dump.rdb|temp-*.@(rdb|aof)|appendonly.aof|appendonlydir)",
     NULL, "*@(redis|valkey|.rdb)*"},
    {"LevelDB or RocksDB", "MANIFEST-+([0-9])", "@(CURRENT|IDENTITY|LOCK|LOG*|MANIFEST-*|OPTIONS-*|+([0-9]).*)", NULL, NULL},
    {"Elasticsearch", "node.lock", "@(node.lock|nodes|indices|_state|snapshot_cache)", NULL, NULL},
    {"ClickHouse", "preprocessed_configs", "@(data|metadata*|store|uuid|status)", NULL, NULL},
    {"InfluxDB", "influxd.bolt", "@(influxd.*|engine)", NULL, NULL},
    {"SQL Server", "master.mdf", "*.[lmn]df", NULL, NULL},
    {"LMDB", "data.mdb", "@(data|lock).mdb", NULL, NULL},
    {"H2", "*.mv.db", "*.@(mv|trace|lock).db", NULL, NULL},
};
/* clang-format on */

const char *const VOLUME_SQLITE_JOURNALS[VOLUME_SQLITE_JOURNAL_COUNT] = {"-journal", "-wal",
                                                                         "-shm"};

static bool matches(const char *pattern, const char *text)
{
    return pattern != NULL && fnmatch(pattern, text, FNM_EXTMATCH) == 0;
}

bool volume_is_sqlite(int parent, const char *name)
{
    char header[sizeof(SQLITE_HEADER)];
    struct stat status;
    if (fstatat(parent, name, &status, AT_SYMLINK_NOFOLLOW) != 0 || !S_ISREG(status.st_mode) ||
        status.st_size == 0 || status.st_size % SQLITE_PAGE_BYTES_MIN != 0) {
        return false;
    }
    const int fd = openat(parent, name, VOLUME_FILE_FLAGS);
    const bool has_header = fd >= 0 && read(fd, header, sizeof(header)) == sizeof(header) &&
                            memcmp(header, SQLITE_HEADER, sizeof(header)) == 0;
    volume_close_fd(fd);
    return has_header;
}

size_t volume_sqlite_journal_suffix_len(const char *name)
{
    const size_t len = strlen(name);
    for (size_t i = 0; i < VOLUME_SQLITE_JOURNAL_COUNT; i++) {
        const size_t suffix_len = strlen(VOLUME_SQLITE_JOURNALS[i]);
        if (len > suffix_len && strcmp(name + len - suffix_len, VOLUME_SQLITE_JOURNALS[i]) == 0) {
            return suffix_len;
        }
    }
    return 0;
}

bool volume_database_has_path(const struct volume_database *database, const char *path)
{
    char name[NAME_MAX + 1];
    const size_t len = strlen(database->path);
    if (strncmp(path, database->path, len) != 0) {
        return false;
    }
    const char *rest = path + len;
    if (database->is_sqlite) {
        return strlen(rest) == 0 || strlen(rest) == volume_sqlite_journal_suffix_len(path);
    }
    if (rest[0] != '/') {
        return false;
    }
    (void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(rest + 1, "/"), rest + 1);
    return matches(database->system->members, name);
}

bool volume_databases_have_path(const struct volume_databases *found, const char *path)
{
    for (size_t i = 0; i < found->count; i++) {
        if (volume_database_has_path(&found->at[i], path)) {
            return true;
        }
    }
    return false;
}

static void add_database(struct volume_databases *found, struct volume_database database)
{
    found->at = mem_resize(found->at, (found->count + 1) * sizeof(*found->at));
    database.name = database.system->name;
    found->at[found->count++] = database;
}

/* PostgreSQL also has its marker in subdirectories, which the walk may visit first. */
static void remove_databases_within(struct volume_databases *found,
                                    const struct volume_database *outer)
{
    size_t kept = 0;
    for (size_t i = 0; i < found->count; i++) {
        if (!found->at[i].is_sqlite && volume_database_has_path(outer, found->at[i].path)) {
            mem_free(found->at[i].path);
        } else {
            found->at[kept++] = found->at[i];
        }
    }
    found->count = kept;
}

bool volume_databases_add(struct volume_databases *found, const struct volume_tree_entry *entry)
{
    if (entry->status.st_size % SQLITE_PAGE_BYTES_MIN == 0 &&
        volume_is_sqlite(entry->parent, entry->name)) {
        add_database(found, (struct volume_database){.system = &SQLITE,
                                                     .path = mem_strdup(entry->path),
                                                     .is_sqlite = true});
        return true;
    }
    for (const struct volume_database_system *s = SYSTEMS; s < SYSTEMS + COUNT_OF(SYSTEMS); s++) {
        if (matches(s->marker, entry->name) && !volume_databases_have_path(found, entry->path)) {
            const struct volume_database database = {
                .system = s,
                .path = mem_dup_bytes(
                    bytes_of(entry->path, strlen(entry->path) - strlen(entry->name) - 1)),
                .has_proof = s->proof != NULL &&
                             faccessat(entry->parent, s->proof, F_OK, AT_SYMLINK_NOFOLLOW) == 0};
            remove_databases_within(found, &database);
            add_database(found, database);
        }
    }
    return false;
}

const struct volume_database *volume_database_replaced_by(const struct volume_databases *found,
                                                          const char *dump_command)
{
    const struct volume_database *only = found->count == 1 ? found->at : NULL;
    return only != NULL &&
                   (only->has_proof || matches(only->system->command, dump_command) ||
                    (only->is_sqlite && strstr(dump_command, strrchr(only->path, '/')) != NULL))
               ? only
               : NULL;
}

void volume_databases_done(struct volume_databases *found)
{
    for (size_t i = 0; i < found->count; i++) {
        mem_free(found->at[i].path);
    }
    mem_free(found->at);
}
