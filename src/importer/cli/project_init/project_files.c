/* Finds and reads a project's files. */
#include "bytes/buf_local.h"
#include "file/file.h"
#include "project_init/project_init_priv.h"
#include "text/text.h"
#include "upload/upload_gitignore.h"
#include "upload/upload_review.h"

#include <glob.h>
#include <limits.h>
#include <regex.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

enum {
    VALUE_MAX = 4096
};

/* Writes the path of the project's file `name` to `dest`. Returns true if it is a regular file. */
static bool find_project_file(const struct detected_project *p, const char *name,
                              char dest[PATH_MAX])
{
    struct stat found;
    return snprintf(dest, PATH_MAX, "%s/%s", p->dir, name) < PATH_MAX && stat(dest, &found) == 0 &&
           S_ISREG(found.st_mode);
}

bool project_has_file(const struct detected_project *p, const char *name)
{
    char path[PATH_MAX];
    return find_project_file(p, name, path);
}

void project_warn_of_file(const struct detected_project *p, const char *name, const char *cause)
{
    char shown[PATH_MAX];
    (void)snprintf(shown, sizeof(shown), "%s%s", client_text(p->values, "dir"), name);
    text_hide_controls((uint8_t *)shown, strlen(shown));
    if (json_object_get(p->warnings, shown) == NULL) {
        (void)json_object_set_new_nocheck(p->warnings, shown, json_true());
        (void)client_fail(p->client, CLIENT_OK, "warning: cannot use %s: %s", shown, cause);
    }
}

/* Returns the length of the top directory of the repository that has the resolved path `dir`. A
 * home directory with a repository of settings does not count. */
static size_t find_repository(const char *dir)
{
    const char *home = getenv("HOME");
    const size_t len = upload_gitignore_find_repository(dir);
    return home != NULL && bytes_eq_str(bytes_of(dir, len), home) ? strlen(dir) : len;
}

/* True if `name` leads from the resolved path `dir` to `target` without a symbolic link. */
static bool is_direct_path(const char *dir, const char *name, const char *target)
{
    BUF_LOCAL(path, SIZE_MAX);
    CHECK_OK(buf_printf(&path, "%s", dir[1] != '\0' ? dir : ""));
    for (const char *at = name; *at != '\0'; at += strspn(at, "/")) {
        const struct bytes part = bytes_of(at, strcspn(at, "/"));
        if (bytes_eq_str(part, "..")) {
            while (path.len > 0 && path.data[--path.len] != '/') {
            }
        } else if (part.len > 0 && !bytes_eq_str(part, ".")) {
            CHECK_OK(buf_printf(&path, "/%.*s", BYTES_PRINT(part)));
        }
        at += part.len;
    }
    return bytes_eq_str(buf_bytes(&path), target);
}

/* Returns why the file `name` must not be used, or NULL. Anyone may have written a repository's
 * links. A path without links may lead upwards, as to the build that includes a module. */
static const char *find_link_fault(const char *dir, const char *name, const char *target)
{
    const size_t top = find_repository(dir);
    const char *slash = strrchr(name, '/');
    if (is_direct_path(dir, name, target)) {
        return NULL;
    }
    if (strncmp(target, dir, top) != 0 || (top > 1 && target[top] != '/' && target[top] != '\0')) {
        return "a symbolic link leads out of the repository";
    }
    const bool is_renamed_secret = upload_review_is_secret_name(bytes_of_str(basename(target))) &&
                                   strcmp(basename(target), slash != NULL ? slash + 1 : name) != 0;
    return is_renamed_secret || strstr(target + top, "/.git/") != NULL
               ? "a symbolic link leads to a private file"
               : NULL;
}

bool project_may_use_path(const struct detected_project *p, const char *name)
{
    char path[PATH_MAX];
    char dir[PATH_MAX];
    char target[PATH_MAX];
    const bool is_file = find_project_file(p, name, path);
    if (realpath(p->dir, dir) == NULL || realpath(path, target) == NULL) {
        return false;
    }
    const char *fault = find_link_fault(dir, name, target);
    if (fault != NULL && is_file) {
        project_warn_of_file(p, name, fault);
    }
    return fault == NULL;
}

struct bytes project_read_file(struct detected_project *p, const char *name)
{
    char path[PATH_MAX];
    struct err_note note = {{0}};
    buf_clear(&p->scratch);
    if (find_project_file(p, name, path) && project_may_use_path(p, name) &&
        file_read_text(path, &p->scratch, &note) != ERR_OK) {
        project_warn_of_file(p, name, note.text);
        buf_clear(&p->scratch);
    }
    return buf_bytes(&p->scratch);
}

/* Appends the matches of `pattern` in the project's directory `below`, which is empty or ends with
 * a slash. */
static void append_matches(const struct detected_project *p, const char *below, const char *pattern,
                           json_t *to)
{
    struct buf escaped;
    glob_t matches = {0};
    buf_init(&escaped, SIZE_MAX);
    for (const char *at = p->dir; *at != '\0'; at++) {
        CHECK_OK(buf_printf(&escaped, "%s%c", strchr("\\*?[{", *at) != NULL ? "\\" : "", *at));
    }
    CHECK_OK(buf_printf(&escaped, "/%s%s%c", below, pattern, '\0'));
    const bool has_matches = glob((const char *)escaped.data, GLOB_BRACE, NULL, &matches) == 0;
    for (size_t i = 0; has_matches && i < matches.gl_pathc; i++) {
        const char *name = matches.gl_pathv[i] + strlen(p->dir);
        check_allocated(json_array_append_new(to, json_string_nocheck(name + strspn(name, "/"))) ==
                        0);
    }
    globfree(&matches);
    buf_done(&escaped);
}

/* `name` ends with a slash. Symbolic links are not followed, so that a search ends. */
static bool holds_sources(const struct detected_project *p, const char *name)
{
    char path[PATH_MAX];
    struct stat found;
    if (!project_is_safe_word(bytes_of_str(name)) ||
        snprintf(path, sizeof(path), "%s/%.*s", p->dir, (int)strlen(name) - 1, name) >= PATH_MAX ||
        lstat(path, &found) != 0 || !S_ISDIR(found.st_mode)) {
        return false;
    }
    (void)snprintf(path, sizeof(path), "%spyvenv.cfg", name);
    return !project_has_file(p, path) &&
           !project_text_matches(bytes_of_str(name),
                                 "(^|/)(node_modules|vendor|target|build|dist|static|public|tests?|"
                                 "testdata|e2e|examples|__pycache__)/$");
}

json_t *project_list_files(const struct detected_project *p, const char *pattern)
{
    json_t *files = json_array();
    const char *stars = strstr(pattern, "**/");
    if (stars == NULL) {
        append_matches(p, "", pattern, files);
        return files;
    }
    json_t *directories = json_array();
    (void)json_array_append_new(directories,
                                json_stringn_nocheck(pattern, (size_t)(stars - pattern)));
    for (size_t i = 0; i < json_array_size(directories); i++) {
        const char *below = json_string_value(json_array_get(directories, i));
        if (i == 0 || holds_sources(p, below)) {
            append_matches(p, below, stars + strlen("**/"), files);
            append_matches(p, below, "*/", directories);
        }
    }
    json_decref(directories);
    return files;
}

struct bytes project_take_line(struct bytes *rest)
{
    struct bytes line = bytes_of(rest->data, bytes_find(*rest, '\n'));
    line.len = bytes_find(line, '\r');
    *rest = bytes_from(*rest, line.len + (line.len < rest->len ? 1 : 0));
    return text_trim(line);
}

bool project_text_has(struct bytes text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

bool project_text_matches(struct bytes text, const char *pattern)
{
    regex_t regex;
    char *copy = mem_alloc(text.len + 1);
    bytes_copy(copy, text);
    check_allocated(regcomp(&regex, pattern, REG_EXTENDED | REG_NEWLINE | REG_NOSUB) == 0);
    const bool is_found = regexec(&regex, copy, 0, NULL, 0) == 0;
    regfree(&regex);
    mem_free(copy);
    return is_found;
}

bool project_is_safe_word(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.data[i];
        const bool is_letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
        if (!is_letter && (c < '-' || c > '9') && c != '_') {
            return false;
        }
    }
    return name.len > 0 && name.len <= PROJECT_WORD_MAX && name.data[0] != '-';
}

void project_set(struct detected_project *p, const char *key, const char *format, ...)
{
    char value[VALUE_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(value, sizeof(value), format, args);
    va_end(args);
    check_allocated(json_object_set_new(p->values, key, json_string_nocheck(value)) == 0);
}
