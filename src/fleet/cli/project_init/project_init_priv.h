/* Declares the detection of a project: it chooses a template and the values of its placeholders. */
#ifndef PROJECT_INIT_PROJECT_INIT_PRIV_H
#define PROJECT_INIT_PROJECT_INIT_PRIV_H

#include "client/client.h"
#include "manifest/manifest.h"

enum {
    PROJECT_TEXT_MAX = 1024,
    PROJECT_WORD_MAX = 200,
    PROJECT_SUPPORT_FILES_MAX = 3
};

struct project_kind {
    const char *description; /* such as "a Go project"; NULL if nothing was recognized */
    const char *template;
    /* templates that are copied into .flotilla */
    const char *support_files[PROJECT_SUPPORT_FILES_MAX];
    const char *next_step; /* what the user must do before deploying; may be NULL */
};

struct detected_project {
    const struct client *client; /* for warnings about files that cannot be used */
    const char *dir;
    struct buf scratch; /* holds the file that was read last */
    /* The remaining fields are the result. */
    char name[MANIFEST_NAME_MAX + 1];
    const struct project_kind *kind;
    json_t *values;         /* of the placeholders, as YAML */
    const char *dockerfile; /* name of the project's Dockerfile, or NULL */
    bool uses_dockerfile;
    const char *next_step; /* replaces that of `kind`; may be NULL */
};

/* ---- project_files.c ------------------------------------------------------------------------- */

bool project_has_file(const struct detected_project *p, const char *name);
/* Returns the first file of the NULL-terminated list `names` that the project has, or NULL. */
const char *project_first_file(const struct detected_project *p, const char *const *names);
void project_warn_of_file(const struct detected_project *p, const char *name, const char *cause);
/* Returns the project's file `name` as UTF-8, valid until the next read. The result is empty if the
 * file is missing or, after a warning, if it cannot be read. */
struct bytes project_read_file(struct detected_project *p, const char *name);
/* Writes the name of the first file that matches the glob `pattern` and contains `text`. */
bool project_find_file(struct detected_project *p, const char *pattern, const char *text,
                       char dest[PROJECT_TEXT_MAX]);

/* Removes the first line from `*rest`, and returns it without surrounding white space. */
struct bytes project_take_line(struct bytes *rest);
/* Splits a line such as "key = value" at the first `sign`. Returns false if there is none. */
bool project_split_line(struct bytes line, uint8_t sign, struct bytes *ret_key,
                        struct bytes *ret_value);
bool project_text_has(struct bytes text, const char *part);
/* Writes what the last group of the extended regular expression matches in `text`. Lines end at \n,
 * and the first match counts. */
bool project_capture(struct bytes text, const char *pattern, char dest[PROJECT_WORD_MAX]);
/* True if `name` can be a word of a shell command without quotes, and is not an option. */
bool project_is_safe_word(struct bytes name);

/* Sets a placeholder to text that is safe in YAML as it is. */
void project_set(struct detected_project *p, const char *key, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Sets a placeholder to a whole YAML value, in quotes if YAML would read it differently. */
void project_set_quoted(struct detected_project *p, const char *key, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- project_init.c -------------------------------------------------------------------------- */

/* Copies the templates into .flotilla in the open directory `dir`. Keeps files that exist. */
int project_create_support_files(struct detected_project *p, int dir,
                                 const char *const files[PROJECT_SUPPORT_FILES_MAX]);

/* ---- project_edit.c -------------------------------------------------------------------------- */

/* These functions change the text of a valid service file, which is UTF-8 with "\n" after each
 * line. They keep its comments and layout, and return ERR_BAD_INPUT if its style prevents that. The
 * caller must validate the result. */

/* Moves the keys of a file's only service below `services`. */
ERR_CHECKED enum err project_edit_nest_service(struct buf *text, struct bytes name);
/* Appends entries, which are not indented, to `services`. */
ERR_CHECKED enum err project_edit_append_services(struct buf *text, struct bytes entries);
/* Adds `need` to the service's `needs`, and to the lists that replace it in an environment. */
ERR_CHECKED enum err project_edit_add_need(struct buf *text, struct bytes service,
                                           const char *need);

/* ---- detectors: each returns NULL if it does not recognize the project ----------------------- */

const struct project_kind *project_detect_django(struct detected_project *p);
const struct project_kind *project_detect_fastapi(struct detected_project *p);
const struct project_kind *project_detect_python(struct detected_project *p);
/* Fills in the result fields of `p`. */
void project_detect(struct detected_project *p, bool allows_dockerfile);

#endif
