/* Checks the access control settings of the gateway's file, with errors that name their line. */
#ifndef GATEWAY_FILE_DOC_AUTH_H
#define GATEWAY_FILE_DOC_AUTH_H

#include "doc/doc.h"

/* Checks each policy in the "auth" mapping of `owner`, if it has one. Returns ERR_BAD_INPUT. */
ERR_CHECKED enum err doc_check_auth(const struct doc *owner, struct err_note *note);
/* Rejects an empty "allow" list in `owner`, which would allow every address. */
ERR_CHECKED enum err doc_check_allow(const struct doc *owner, struct err_note *note);

#endif
