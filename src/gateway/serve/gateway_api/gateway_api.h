/* Declares the gateway subsystem's part of the HTTP API: routes, the whole configuration and its
 * versions. */
#ifndef GATEWAY_API_GATEWAY_API_H
#define GATEWAY_API_GATEWAY_API_H

#include "api/api_read.h"
#include "certificate/certificate.h"

struct traffic_plan;

struct certificate_key_encryptor;

/* Adds the routes to the API on `web`. */
void gateway_api_mount(struct web *web, struct certificate_key_encryptor *keys);

/* The handlers of the routes. */
void api_routes(const struct web_ask *ask);
void api_route(const struct web_ask *ask);
void api_gateway(const struct web_ask *ask);
void api_gateway_versions(const struct web_ask *ask);
void api_gateway_version(const struct web_ask *ask);

/* Writes the fields "auth_warnings" and "guard_warnings" for the configuration that `plan` and the
 * deployed services make together, or for the stored configuration if `plan` is NULL. Returns
 * ERR_BAD_INPUT with a note if `plan` has a malformed CA. */
ERR_CHECKED enum err api_gateway_guards(const struct traffic_plan *plan, struct table_txn *txn,
                                        struct json_out *out, struct err_note *note);
void api_list_certificates(const struct web_ask *request);
void api_put_or_delete_certificate(const struct web_ask *request);

/* Converts a certificate's name as a user writes it to the stored form, which is ASCII in lower
 * case. Returns ERR_BAD_INPUT with a note. */
ERR_CHECKED enum err api_parse_certificate_name(struct bytes given,
                                                char dest[CERTIFICATE_NAME_MAX + 1],
                                                struct err_note *note);

#endif
