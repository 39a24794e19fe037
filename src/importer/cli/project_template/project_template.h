/* Declares the files of the top-level folder `templates`, which tools/embed.py embeds at build
 * time, and expands their placeholders. */
#ifndef PROJECT_TEMPLATE_PROJECT_TEMPLATE_H
#define PROJECT_TEMPLATE_PROJECT_TEMPLATE_H

#include "bytes/bytes.h"

#include <jansson.h>

struct project_template {
    const char *name; /* such as "add_redis.yaml" */
    struct bytes content;
};

extern const struct project_template PROJECT_TEMPLATES[];
extern const size_t PROJECT_TEMPLATE_COUNT;

/* Returns the content of the template `name`, which must exist. */
struct bytes project_template_content(const char *name);
/* Appends the template with each {{key}} replaced by that string of `values`, and without each
 * {{?key}}. A line is left out if `values` lacks one of its keys. A line with {{>NAME}} is replaced
 * by the template NAME, at that indentation. Can fail with ERR_FULL. */
ERR_CHECKED enum err project_template_expand(const char *name, const json_t *values,
                                             struct buf *to);

#endif
