/* Expands the templates in the labels and annotations of an alerting rule.
 *
 * The syntax is that of Prometheus' rule files. A template is translated to a line_format template
 * of LogQL, whose engine runs it, so it has the same functions and no loops or queries. */
#ifndef ALERT_TEMPLATE_ALERT_TEMPLATE_H
#define ALERT_TEMPLATE_ALERT_TEMPLATE_H

#include "bytes/bytes.h"

/* Returns ERR_BAD_INPUT or ERR_TOO_LARGE, with the reason in `note`, if the template is invalid or
 * uses an unsupported feature. */
ERR_CHECKED enum err alert_template_check(struct bytes text, struct err_note *note);

struct alert_template;

/* Compiles a template, which may be invalid. The result borrows `text`. */
struct alert_template *alert_template_new(struct bytes text);
void alert_template_free(struct alert_template *compiled);
/* Appends the template's expansion for a series with these labels (labels.h) and this value, as far
 * as it fits into `to`. If the expansion fails, appends the template itself. */
void alert_template_expand(struct alert_template *compiled, struct bytes labels, double value,
                           struct buf *to);

#endif
