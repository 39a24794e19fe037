/* Applies the key `preset`. A preset is a file of templates/presets, which has default keys for a
 * kind of project, and names the helper programs that its commands use (ADR 0214). The service file
 * refers to one as NAME, or as NAME:DIR for a project in another directory than its own. */
#ifndef SERVICE_FILE_PRESET_H
#define SERVICE_FILE_PRESET_H

#include "doc/doc.h"

/* tools/embed.py generates the table. */
struct preset_file {
    const char *name; /* such as "python.yaml" or "prepare.py" */
    struct bytes content;
};

extern const struct preset_file PRESET_FILES[];
extern const size_t PRESET_FILE_COUNT;

/* A preset that a service uses. */
struct preset_use {
    struct bytes dir;          /* relative to the service file; "." for its own directory */
    const struct doc *helpers; /* the first name of a preset_file, linked by `next` */
    const struct preset_use *next;
};

/* Returns the file whose name is `stem` and then `suffix`, or NULL. */
const struct preset_file *preset_find_file(struct bytes stem, const char *suffix);
/* Appends the preset's YAML for a project in `dir`. Errors: ERR_NOT_FOUND, ERR_FULL. */
ERR_CHECKED enum err preset_write_keys(struct bytes name, struct bytes dir, struct buf *to);
/* Gives `service` the keys of the presets that `first` and its siblings name. The service's own
 * keys override them, except that `include`, `ignore` and `writable` extend them. If its
 * instances run helpers, `dir`, `include` and $PYTHONPATH are made to lead to those. Returns
 * ERR_BAD_INPUT or ERR_TOO_LARGE with a note. */
ERR_CHECKED enum err preset_apply(struct doc *service, const struct doc *first, struct arena *arena,
                                  const struct preset_use **ret_uses, struct err_note *note);

#endif
