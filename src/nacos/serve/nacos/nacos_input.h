/* Reads an instance from a JSON object, or from the parameters of an HTTP request. The functions
 * are pure. They fail with ERR_BAD_INPUT and a note for the client. */
#ifndef NACOS_NACOS_INPUT_H
#define NACOS_NACOS_INPUT_H

#include "nacos/nacos_params.h"
#include "nacos_instance/nacos_instance.h"

/* Reads "true" or "false". An absent or empty parameter leaves `*value` as it is. */
ERR_CHECKED enum err nacos_input_bool(const struct nacos_params *params, const char *name,
                                      bool *value, struct err_note *note);
/* These read a valid instance, except for `service` and `holder`. The result points into the input
 * and into `meta`, which is emptied first. */
ERR_CHECKED enum err nacos_input_json(const json_t *object, struct buf *meta,
                                      struct nacos_instance *ret_instance, struct err_note *note);
ERR_CHECKED enum err nacos_input_params(const struct nacos_params *params, struct buf *meta,
                                        struct nacos_instance *ret_instance, struct err_note *note);

#endif
