/* The Consul door, /v1/acl: how tokens, policies and roles are written as JSON.
 *
 * Place: serve/consul only. */
#ifndef CONSUL_CONSUL_ACL_H
#define CONSUL_CONSUL_ACL_H

#include "consul/consul_priv.h"

/* Refuses while nobody is asked who they are, as Consul does; true: refused. */
bool consul_acl_is_off(const struct web_ask *ask);
/* secret: of a token, as its maker or holder may see it; empty: it is hidden. whole: with the rules
 * of a policy, which lists leave out. */
void consul_acl_write(struct json_out *out, struct table_txn *txn,
                      const struct access_object *object, struct bytes secret, bool whole);

void consul_acl_bootstrap(const struct web_ask *ask);
void consul_acl_self(const struct web_ask *ask);
void consul_acl_replication(const struct web_ask *ask);
/* One token, policy or role by its id: GET, PUT, DELETE; without an id: PUT makes one. */
/* Starts a read of read->acl_kind that may block; by_id: about the one whose id is ask.rest. */
void consul_acl_read_start(struct consul_read *read, bool by_id);

void consul_acl_token(const struct web_ask *ask);
void consul_acl_policy(const struct web_ask *ask);
void consul_acl_role(const struct web_ask *ask);
void consul_acl_policy_called(const struct web_ask *ask);
void consul_acl_role_called(const struct web_ask *ask);
void consul_acl_tokens(const struct web_ask *ask);
void consul_acl_policies(const struct web_ask *ask);
void consul_acl_roles(const struct web_ask *ask);
/* There are no auth methods: their lists, and those of binding rules, are empty. */
void consul_acl_no_methods(const struct web_ask *ask);
/* And nobody logs in or out. */
void consul_acl_no_login(const struct web_ask *ask);

/* PUT and DELETE of these: consul_acl_change.c. */
void consul_acl_change(const struct web_ask *ask, enum access_kind kind);
/* A random UUID (RFC 9562, version 4). */
struct access_id consul_acl_random_id(void);
/* Logs a change that the request has made. what: "token_created" */
void consul_acl_note(struct http_request *request, const char *what, const char *id);

/* consul_acl_template.c: all; one by its name; the policy that it makes. */
void consul_acl_templates(const struct web_ask *ask);
void consul_acl_template(const struct web_ask *ask);
void consul_acl_template_preview(const struct web_ask *ask);
/* Appends a line of a policy. ERR_FULL. */
ERR_CHECKED enum err consul_acl_rule_text(const struct access_rule *rule, struct buf *to);

#define CONSUL_TEMPLATE_NEEDS_NAME                                                                 \
    "validation error for templated policy \"%.*s\": its Name has small letters and digits, with " \
    "- and _ between them"

/* /acl/info and /list; /acl/create, /update, /clone and /destroy: consul_acl_legacy.c. */
void consul_acl_legacy_read(const struct web_ask *ask);
void consul_acl_legacy_change(const struct web_ask *ask);

#endif
