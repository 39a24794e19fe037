/* Warns about packed files that look secret or that git ignores. */
#include "upload/upload_review.h"

#include "artifact/artifact.h"
#include "process/program.h"
#include "text/text.h"

#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>

enum {
    GIT_LISTING_MAX = 64 * 1024 * 1024,
    REVIEW_NAMES_SHOWN = 10,
    KEY_SEARCH_BYTES = 4096
};

#define SECRET_NAMES                                                                               \
    ".env, .env.*, *.env, .envrc, .netrc, .pgpass, .pypirc, .git-credentials, .htpasswd, "         \
    "credentials, credentials.json, secrets.json, secrets.y*ml, master.key, *.p12, *.pfx, *.jks, " \
    "*.tfstate, *.tfvars"
#define SAMPLE_NAMES "*example*, *sample*, *template*, *.dist, *.defaults"
/* Packages ship test keys, and a service needs its packages although git ignores them. */
#define PACKAGE_DIRECTORIES "node_modules, vendor, site-packages, .venv, venv"
#define BUILD_DIRECTORIES   "__pycache__, .next, .nuxt, .output, dist, build, target, out, bin, obj"

static bool name_matches_any(struct bytes name, const char *patterns)
{
    char text[NAME_MAX + 1];
    char pattern[32];
    struct bytes rest = bytes_of_str(patterns);
    const bool fits = bytes_to_cstr(name, text, sizeof(text)) == ERR_OK;
    for (struct bytes item; fits && text_next_item(&rest, &item);) {
        if (bytes_to_cstr(item, pattern, sizeof(pattern)) == ERR_OK &&
            fnmatch(pattern, text, 0) == 0) {
            return true;
        }
    }
    return false;
}

bool upload_review_is_secret_name(struct bytes name)
{
    return name_matches_any(name, SECRET_NAMES) && !name_matches_any(name, SAMPLE_NAMES);
}

static bool is_probably_secret(struct bytes name, struct bytes start)
{
    static const char KEY[] = "PRIVATE KEY-----";
    static const char TOKEN[] = "_authToken=";
    const size_t len = min_u64(start.len, KEY_SEARCH_BYTES);
    const char *key = memmem(start.data, len, KEY, strlen(KEY));
    const char *end = key != NULL ? key + strlen(KEY) : NULL;
    /* In PEM, or in PEM inside JSON, a line ending follows. In source code, a quote follows. */
    if (key != NULL && end < (const char *)start.data + len && strchr("\r\n\\", *end) != NULL) {
        return true;
    }
    if (bytes_eq_str(name, ".npmrc")) {
        const char *token = memmem(start.data, len, TOKEN, strlen(TOKEN));
        end = token != NULL ? token + strlen(TOKEN) : NULL;
        return token != NULL && end < (const char *)start.data + len && *end != '$';
    }
    return len > 0 && upload_review_is_secret_name(name);
}

void upload_review_flag_if_sensitive(struct upload_sensitive_file_scan *review, const char *path,
                                     struct bytes start, bool is_wanted)
{
    struct bytes name = bytes_of_str(path);
    size_t ignored_len = 0; /* length of the prefix of `path` that git ignores */
    bool is_built = false;
    for (size_t slash; (slash = bytes_find(name, '/')) < name.len;) {
        const struct bytes directory = bytes_of(name.data, slash);
        if (name_matches_any(directory, PACKAGE_DIRECTORIES)) {
            return;
        }
        is_built = is_built || name_matches_any(directory, BUILD_DIRECTORIES);
        name = bytes_from(name, slash + 1);
        const size_t len = (size_t)((const char *)name.data - path);
        if (ignored_len == 0 && json_object_getn(review->git_ignores, path, len) != NULL) {
            ignored_len = len;
        }
    }
    if (ignored_len == 0 && json_object_get(review->git_ignores, path) != NULL) {
        ignored_len = strlen(path);
    }
    if (is_probably_secret(name, start)) {
        (void)json_object_set_nocheck(review->secret, path, json_true());
    } else if (ignored_len > 0 && !is_built && !is_wanted) {
        (void)json_object_setn_nocheck(review->ignored, path, ignored_len, json_true());
    }
}

/* Appends the zero-terminated paths that git ignores below `dir`. */
static void list_git_ignored_paths(const char *dir, struct buf *to)
{
    const char *const argv[] = {
        "git",         "-C", dir,        "-c",        "core.fsmonitor=false",
        "ls-files",    "-z", "--others", "--ignored", "--exclude-standard",
        "--directory", NULL};
    const struct program_options git = {
        .argv = argv, .input = PROGRAM_DEV_NULL, .errors = PROGRAM_DEV_NULL};
    if (program_run(git, NULL, to, NULL) != ERR_OK) {
        buf_clear(to);
    }
}

void upload_review_begin(struct upload_sensitive_file_scan *review, const char *dir)
{
    struct buf listing;
    *review = (struct upload_sensitive_file_scan){json_object(), json_object(), json_object(),
                                                  json_object()};
    buf_init(&listing, GIT_LISTING_MAX);
    list_git_ignored_paths(dir, &listing);
    struct bytes rest = buf_bytes(&listing);
    for (size_t len; (len = bytes_find(rest, 0)) < rest.len; rest = bytes_from(rest, len + 1)) {
        (void)json_object_set_nocheck(review->git_ignores, (const char *)rest.data, json_true());
    }
    buf_done(&listing);
}

/* Writes the first keys of `paths` to `names`, which must be empty, and returns `names`. */
static const char *list_paths(json_t *paths, char names[ARTIFACT_PATH_MAX])
{
    size_t count = 0;
    for (void *at = json_object_iter(paths); at != NULL && count < REVIEW_NAMES_SHOWN;
         at = json_object_iter_next(paths, at)) {
        const size_t len = strlen(names);
        (void)snprintf(names + len, ARTIFACT_PATH_MAX - len, "%s%s", count > 0 ? ", " : "",
                       json_object_iter_key(at));
        count++;
    }
    if (count < json_object_size(paths)) {
        (void)snprintf(names + strlen(names), ARTIFACT_PATH_MAX - strlen(names), " and %zu more",
                       json_object_size(paths) - count);
    }
    text_hide_controls((uint8_t *)names, strlen(names));
    return names;
}

static void warn_of_paths(const struct client *client, json_t *paths, const char *which,
                          const char *more)
{
    char first[ARTIFACT_PATH_MAX] = "";
    char names[ARTIFACT_PATH_MAX] = "";
    if (json_object_size(paths) > 0) {
        (void)snprintf(first, sizeof(first), "%s", json_object_iter_key(json_object_iter(paths)));
        text_hide_controls((uint8_t *)first, strlen(first));
        (void)client_fail(client, CLIENT_OK,
                          "warning: the release includes files that %s: %s; to leave them out, "
                          "list them in the service file, as in ignore: [\"%s\"]%s",
                          which, list_paths(paths, names), first, more);
    }
}

void upload_review_print_warnings(struct upload_sensitive_file_scan *review,
                                  const struct client *client)
{
    char names[ARTIFACT_PATH_MAX] = "";
    if (json_object_size(review->excluded) > 0) {
        (void)client_fail(client, CLIENT_OK, "not uploaded, because of .gitignore: %s",
                          list_paths(review->excluded, names));
    }
    warn_of_paths(client, review->secret, "look secret, and stores them unencrypted",
                  ", and pass secrets with flotilla secret set");
    warn_of_paths(client, review->ignored, "git ignores", "");
    json_decref(review->git_ignores);
    json_decref(review->secret);
    json_decref(review->ignored);
    json_decref(review->excluded);
}
