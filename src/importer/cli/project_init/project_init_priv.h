/* Declares the parts of `flotilla init` and `flotilla add`: the readers of a project's files, and
 * the editor of service files. */
#ifndef PROJECT_INIT_PROJECT_INIT_PRIV_H
#define PROJECT_INIT_PROJECT_INIT_PRIV_H

#include "client/client.h"
#include "manifest/manifest.h"
#include "service_file/doc_services.h"

enum {
    PROJECT_WORD_MAX = 200
};

struct detected_project {
    const struct client *client; /* for warnings about files that cannot be used */
    const char *dir;
    struct buf scratch; /* holds the file that was read last */
    char name[MANIFEST_NAME_MAX + 1];
    json_t *values;   /* of the placeholders */
    json_t *warnings; /* has a key for each file that a warning has named */
};

/* ---- project_files.c ------------------------------------------------------------------------- */

bool project_has_file(const struct detected_project *p, const char *name);
/* Warns only once of each file. */
void project_warn_of_file(const struct detected_project *p, const char *name, const char *cause);
/* False if `name` is missing, or if a symbolic link leads it out of the repository or to a private
 * file. Warns of a regular file behind such a link. */
bool project_may_use_path(const struct detected_project *p, const char *name);
/* Returns the project's file `name` as UTF-8, valid until the next read. The result is empty if the
 * file is missing or, after a warning, if it cannot or may not be read. */
struct bytes project_read_file(struct detected_project *p, const char *name);
/* Returns a new array of the paths that match the glob `pattern`, in the order of its braces. One
 * component may be `**`, which stands for any directories except those of packages and tests. */
json_t *project_list_files(const struct detected_project *p, const char *pattern);

/* Removes the first line from `*rest`, and returns it without surrounding white space. */
struct bytes project_take_line(struct bytes *rest);
bool project_text_has(struct bytes text, const char *part);
/* True if a line of `text` matches the extended regular expression. */
bool project_text_matches(struct bytes text, const char *pattern);
/* True if `name` can be a word of a shell command without quotes, and is not an option. */
bool project_is_safe_word(struct bytes name);

/* Sets a placeholder to text that is safe in YAML as it is. */
void project_set(struct detected_project *p, const char *key, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- project_database.c ---------------------------------------------------------------------- */

struct database_kind {
    const char *program;
    const char *template; /* entries of `services`; the application needs the entry {{name}} */
    const char *name;
    const char *version;
    const char *variable;
    const char *python_driver; /* for Django, or NULL */
    const char *java_driver;
};

/* Returns NULL for an unknown program. */
const struct database_kind *project_database_find_kind(struct bytes program);
/* Sets the placeholders of the kind's template, for the database `p->name`. */
void project_database_set_values(struct detected_project *p, const struct database_kind *kind,
                                 const char *version);
/* Gives the key `database` to each service in the valid `text` that has all keys of a template
 * unchanged, and removes those keys. Other keys stay as overrides. The four services of --ha
 * become one. Reports each such service. */
void project_database_replace_templates(struct buf *text, struct writer *report);

/* ---- project_edit.c -------------------------------------------------------------------------- */

enum {
    /* Limit (bytes): A service file that `flotilla add` or `modernize` changes. */
    ADD_FILE_MAX = 16 * 1024 * 1024
};

struct edited_file {
    const char *path;
    struct buf text;
    bool has_crlf;
    struct arena arena;
    struct doc_services before; /* the file as it was read */
};

/* Reads and validates `file->path`. Call project_edit_done even after a failure. */
int project_edit_read(const struct client *client, struct edited_file *file);
/* Stores the text with the file's line endings. */
int project_edit_write(const struct client *client, const struct edited_file *file);
void project_edit_done(struct edited_file *file);
/* Replaces the target of a symbolic link, and keeps the file's mode. */
int project_edit_replace_file(const struct client *client, const char *path, struct bytes text);
/* Returns the printable text of the note, or `otherwise` if the note is empty. */
const char *project_edit_explain(enum err err, struct err_note *note, const char *otherwise);

/* These functions change the text of a valid service file, which is UTF-8 with "\n" after each
 * line. They keep its comments and layout, and return ERR_BAD_INPUT if its style prevents that. The
 * caller must validate the result. */

/* Sets a top-level key to a value that needs no quotes. A new key becomes the first. */
ERR_CHECKED enum err project_edit_set_key(struct buf *text, const char *key, const char *value);
/* Moves the keys of a file's only service below `services`. */
ERR_CHECKED enum err project_edit_nest_service(struct buf *text, struct bytes name);
/* Replaces the service's keys that the mapping `keys` also has with the unindented `lines`. */
ERR_CHECKED enum err project_edit_replace_keys(struct buf *text, struct bytes service,
                                               const struct doc *keys, struct bytes lines);
/* Replaces the services that the mapping `names` also has with the unindented `entries`. */
ERR_CHECKED enum err project_edit_replace_services(struct buf *text, const struct doc *names,
                                                   struct bytes entries);
/* Appends entries, which are not indented, to `services`. */
ERR_CHECKED enum err project_edit_append_services(struct buf *text, struct bytes entries);
/* Adds `need` to the service's `needs`, and to the lists that replace it in an environment. */
ERR_CHECKED enum err project_edit_add_need(struct buf *text, struct bytes service,
                                           const char *need);

#endif
