/* Turns the query and form of an HTTP request, or the JSON object of a gRPC call, into one list of
 * text parameters. The functions are pure. They fail with ERR_BAD_INPUT or ERR_FULL, and a note for
 * the client. */
#ifndef NACOS_NACOS_PARAMS_H
#define NACOS_NACOS_PARAMS_H

#include "json_in/json_in.h"
#include "mem/mem.h"

enum {
    /* Limit (count): The parameters or top-level fields in a request of a Nacos client. */
    NACOS_PARAMS_MAX = 256,
    /* Limit (count): The JSON values in a request of a Nacos client. */
    NACOS_JSON_VALUES_MAX = 250000
};

struct nacos_param {
    struct bytes name;
    struct bytes value; /* `data` is never NULL */
};

/* The parameters are in an arena, or borrowed from the query and the form. */
struct nacos_params {
    struct nacos_param *at;
    size_t count;
};

ERR_CHECKED enum err nacos_params_from_form(struct bytes query, struct bytes form,
                                            struct arena *arena, struct nacos_params *ret_params,
                                            struct err_note *note);
/* Parses the body of a gRPC message, which must be an object. Release `*ret_root` with
 * json_decref. */
ERR_CHECKED enum err nacos_json_parse(struct bytes text, json_t **ret_root, struct err_note *note);
/* Copies the strings, numbers and booleans among the fields of `object`. */
ERR_CHECKED enum err nacos_params_from_json(json_t *object, struct arena *arena,
                                            struct nacos_params *ret_params, struct err_note *note);
/* Returns the first parameter with this name, or {NULL, 0}. */
struct bytes nacos_params_find(const struct nacos_params *params, const char *name);

#endif
