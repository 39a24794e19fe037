/* Tells the bind mounts of a Compose project that hold data from those that hold configuration or
 * code, and translates the owners and modes of configs and secrets (ADR 0132). */
#include "compose/compose_priv.h"

#include "manifest/manifest_container.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <fts.h>
#include <stdlib.h>
#include <sys/stat.h>

/* clang-format off */
/* Patterns for fnmatch(3). Each list ends with NULL. */
static const char *const DATABASE_FILES[] = {
    "PG_VERSION", "pgdata", "ibdata1", "WiredTiger", "*.rdb", "appendonly*", "mnesia", ".minio.sys",
    "node.lock", "meta.properties", "*.mdf", "*.db", "*.sqlite", "*.sqlite3", "*.log", "wal",
    "acme.json", NULL};
static const char *const DATA_TARGETS[] = {
    "*data", "*/data/*", "/var/lib/*", "*upload*", "*/media", "*/storage", "*/log", "*/logs",
    "/var/log/*", "*/cache", "*/backup*", "*/state", "*/output", "/config", "/etc/letsencrypt",
    "/etc/gitea", "/etc/gitlab", NULL};
static const char *const CONFIGURATION_TARGETS[] = {
    "/etc/*", "*/etc/*", "/docker-entrypoint*", "*/conf", "*/config", "*.d", "/run/secrets*",
    "/usr/share/nginx/*", NULL};
static const char *const CONFIGURATION_OR_CODE_FILES[] = {
    "*.conf", "*.cnf", "*.cfg", "*.ini", "*.yml", "*.yaml", "*.toml", "*.properties", "*.xml",
    "*.template", "*.pem", "*.crt", "*.key", "*.sql", "*.sh", "*.py", "*.pyc", "*.js", "*.jsx",
    "*.ts", "*.tsx", "*.vue", "*.rb", "*.go", "*.lua", "*.html", "*.css", "README*", ".git?*", NULL};

/* clang-format on */

static bool matches_any(const char *const *patterns, const char *text)
{
    while (*patterns != NULL && fnmatch(*patterns, text, 0) != 0) {
        patterns++;
    }
    return *patterns != NULL;
}

bool compose_is_data_file(const char *source)
{
    return matches_any(DATABASE_FILES, strrchr(source, '/') + 1);
}

bool compose_is_data_target(const char *target)
{
    return matches_any(DATA_TARGETS, target);
}

enum directory_contents {
    CONTENTS_NOT_A_DIRECTORY,
    CONTENTS_NONE, /* the directory is missing or empty */
    CONTENTS_UNREADABLE,
    CONTENTS_DATABASE,
    CONTENTS_OTHER
};

static enum directory_contents inspect_directory(const char *source)
{
    enum directory_contents found = CONTENTS_NONE;
    DIR *dir = opendir(source);
    if (dir == NULL) {
        return errno == ENOTDIR  ? CONTENTS_NOT_A_DIRECTORY
               : errno == ENOENT ? CONTENTS_NONE
                                 : CONTENTS_UNREADABLE;
    }
    for (const struct dirent *entry;
         found != CONTENTS_DATABASE && (entry = readdir(dir)) != NULL;) {
        const char *name = entry->d_name;
        if (name[strspn(name, ".")] != '\0' && fnmatch(".git?*", name, 0) != 0) {
            found = matches_any(DATABASE_FILES, name) ? CONTENTS_DATABASE : CONTENTS_OTHER;
        }
    }
    (void)closedir(dir);
    return found;
}

static bool has_only_configuration_or_code(const char *source)
{
    char *top = mem_strdup(source);
    FTS *walk = fts_open((char *[]){top, NULL}, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
    const FTSENT *entry = NULL;
    size_t files = 0;
    while (walk != NULL && (entry = fts_read(walk)) != NULL &&
           (entry->fts_info == FTS_D || entry->fts_info == FTS_DP ||
            matches_any(CONFIGURATION_OR_CODE_FILES, entry->fts_name))) {
        files += entry->fts_info == FTS_F;
    }
    if (walk != NULL) {
        (void)fts_close(walk);
    }
    mem_free(top);
    return entry == NULL && files > 0;
}

/* A volume works for any directory, and an upload only for one that is never written to. So a
 * writable directory counts as data unless it is clearly something else. */
static bool is_data_mount(struct compose_project *project, const json_t *service,
                          const json_t *entry, const char *source)
{
    const char *target = json_string_value(json_object_get(entry, "target"));
    /* Source code stays code even if a log or a database file lies in it. */
    if (target == NULL ||
        manifest_is_path_within(bytes_of_str(project->dir), bytes_of_str(source)) ||
        bytes_eq_str(json_in_text(compose_get_key(service, "build.context")), source)) {
        return false;
    }
    const enum directory_contents contents = inspect_directory(source);
    if (contents == CONTENTS_NONE || contents == CONTENTS_UNREADABLE) {
        return true;
    }
    return contents != CONTENTS_NOT_A_DIRECTORY &&
           !json_is_true(json_object_get(entry, "read_only")) &&
           (contents == CONTENTS_DATABASE || compose_is_data_target(target) ||
            (!matches_any(CONFIGURATION_TARGETS, target) &&
             !has_only_configuration_or_code(source)));
}

const char *compose_find_data_directory(struct compose_project *project, const char *source)
{
    const char *outermost = NULL;
    const char *name;
    json_t *service;
    if (inspect_directory(source) == CONTENTS_NOT_A_DIRECTORY) {
        return NULL;
    }
    json_object_foreach(json_object_get(project->whole, "services"), name, service)
    {
        JSON_IN_FOREACH (entry, json_object_get(service, "volumes")) {
            const char *other = json_string_value(json_object_get(entry, "source"));
            if (other != NULL && compose_is_project_path(project, other) &&
                manifest_is_path_within(bytes_of_str(outermost != NULL ? outermost : source),
                                        bytes_of_str(other)) &&
                is_data_mount(project, service, entry, other)) {
                outermost = other;
            }
        }
    }
    return outermost;
}

bool compose_has_contents_or_owner(const char *directory)
{
    struct stat status;
    return inspect_directory(directory) != CONTENTS_NONE ||
           (stat(directory, &status) == 0 && status.st_uid != 0);
}

void compose_translate_permissions(struct compose_service *service, json_t *entry, const char *path,
                                   const char *defaults)
{
    static const char *const KEYS[] = {"uid", "gid", "mode"};
    struct compose_project *project = service->project;
    /* Compose prints a mode as a number or, in later versions, as a string in octal. */
    const json_t *number = compose_take_key(project, entry, "mode", JSON_INTEGER);
    const char *options = number != NULL
                              ? compose_sprintf(project, ",mode=%04llo",
                                                (unsigned long long)json_integer_value(number))
                              : "";
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        const char *value = compose_take_text(project, entry, KEYS[i]);
        if (value != NULL && value[0] != '\0') {
            options = compose_sprintf(project, "%s,%s=%s", options, KEYS[i], value);
        }
    }
    for (struct manifest_text_pair rest = {.second = bytes_of_str(defaults)};
         rest.second.len > 0;) {
        rest = manifest_split_at_separator(rest.second, ',');
        const struct bytes key = manifest_split_at_separator(rest.first, '=').first;
        if (memmem(options, strlen(options), key.data, key.len) == NULL) {
            options = compose_sprintf(project, "%s,%.*s", options, BYTES_PRINT(rest.first));
        }
    }
    if (options[0] != '\0') {
        compose_append_output_if_new(service, "container.permissions",
                                     compose_sprintf(project, "%s:%s", path, options + 1));
    }
}

const char *compose_private_file_permissions(struct compose_project *project, const char *file)
{
    struct stat status;
    if (file == NULL || stat(file, &status) != 0 || (status.st_mode & S_IROTH) != 0 ||
        status.st_uid > UINT16_MAX || status.st_gid > UINT16_MAX) {
        return "";
    }
    return compose_sprintf(project, "uid=%u,gid=%u,mode=%04o", status.st_uid, status.st_gid,
                           status.st_mode & ACCESSPERMS);
}
