/* Declares the files of the top-level folder `templates`, which tools/embed.py embeds at build
 * time, and expands their placeholders. */
#ifndef PROJECT_TEMPLATE_PROJECT_TEMPLATE_H
#define PROJECT_TEMPLATE_PROJECT_TEMPLATE_H

#include "bytes/bytes.h"

#include <jansson.h>

struct project_template {
    const char *name; /* such as "django.yaml" */
    struct bytes content;
};

extern const struct project_template PROJECT_TEMPLATES[];
extern const size_t PROJECT_TEMPLATE_COUNT;

/* Returns the content of the template `name`, which must exist. */
struct bytes project_template_content(const char *name);
/* Returns the string `key` of `values`, or NULL. The key "a.b" names b in the object a. */
const char *project_template_value(const json_t *values, struct bytes key);
/* Appends `text` with each {{key}} replaced by that string of `values`, or by nothing. A key can be
 * followed by filters, as in {{key|name}}; templates/README.md lists them. Can fail with
 * ERR_FULL. */
ERR_CHECKED enum err project_template_expand_text(struct bytes text, const json_t *values,
                                                  struct buf *to);
/* Appends the template with each {{key}} replaced as above, and without each {{?key}}. A line is
 * left out if `values` lacks one of its keys. A line that ends with {{*key}} is repeated for each
 * line of the value. A line with {{>NAME}} is replaced by the template NAME, at that indentation.
 * Can fail with ERR_FULL. */
ERR_CHECKED enum err project_template_expand(const char *name, const json_t *values,
                                             struct buf *to);

#endif
