/* Declares the state of an ACL change, which the write requests and the bootstrap share. */
#ifndef CONSUL_ACL_CONSUL_ACL_CHANGE_H
#define CONSUL_ACL_CONSUL_ACL_CHANGE_H

#include "consul_acl/consul_acl.h"

enum {
    CONSUL_ACL_COMMAND_MAX = ACCESS_RULES_MAX + ACCESS_GRANTS_BYTES_MAX + 4096
};

/* An ACL change in progress. Allocated by web_op_new. */
struct pending_acl_write {
    struct web_write write;       /* must be the first member */
    char what[32];                /* name of the change for the log, such as "token_created" */
    enum access_object_kind kind; /* of the object that a PUT stores */
    char id[ACCESS_ID_TEXT];
    char secret[CONSUL_FIRST_TOKEN_MAX + 1]; /* the secret of a newly created token, otherwise "" */
};

/* Allocates the state of an ACL change. `of` is the object kind for the log, such as "token", or
 * "". Returns NULL if the request was rejected. */
struct pending_acl_write *consul_acl_pending_write_new(const struct web_ask *request,
                                                       const char *of, const char *what,
                                                       const struct access_id *id);

/* Parses the UUID in `given`, or generates a random UUID if `given` is empty. Returns false if the
 * request was rejected. */
bool consul_acl_parse_or_generate_id(const struct web_ask *request, const char *field,
                                     struct bytes given, struct access_id *ret_id);

/* Checks the Owner of a token. Returns ERR_BAD_INPUT with a note if it is invalid. */
ERR_CHECKED enum err consul_acl_validate_owner(struct bytes owner, struct err_note *note);

/* Sets the token's secret and its hash. `given` must already be validated, and be exactly the text
 * that clients will present. If it is empty, a random secret is generated. */
void consul_acl_set_or_generate_secret(struct pending_acl_write *write, struct bytes given,
                                       struct access_object *token);

#endif
