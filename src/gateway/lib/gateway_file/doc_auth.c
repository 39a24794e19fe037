/* Checks the access control settings of the gateway's file, with errors that name their line. */
#include "gateway_file/doc_auth.h"

#include "auth_policy/auth_policy.h"
#include "doc/doc_row.h"

enum {
    SCRATCH_CHUNK = 16 * 1024,
    SCRATCH_MAX = 64 * SHAPE_BYTES_MAX
};

enum err doc_check_allow(const struct doc *owner, struct err_note *note)
{
    const struct doc *allow = doc_find(owner, "allow");
    if (allow == NULL || allow->first != NULL || allow->text.len > 0) {
        return ERR_OK;
    }
    (void)err_note_set(note, ERR_BAD_INPUT,
                       "\"allow\" is empty: list networks, or remove it to allow every address");
    return doc_refuse(allow, note);
}

/* Explains how to write several issuers, which the schema would reject as a wrong type. */
static enum err reject_issuer_list(const struct doc *policy, struct err_note *note)
{
    const struct doc *jwt = policy->kind == DOC_MAP ? doc_find(policy, "jwt") : NULL;
    const struct doc *several = jwt != NULL && jwt->kind == DOC_MAP ? doc_find(jwt, "issuer") : jwt;
    if (several == NULL || several->kind != DOC_LIST) {
        return ERR_OK;
    }
    (void)err_note_set(note, ERR_BAD_INPUT,
                       "to accept several issuers, write \"jwt: {issuers: [URL, URL], ...}\"");
    return doc_refuse(several, note);
}

static enum err check_auth_policy(const struct doc *node, struct err_note *note)
{
    struct buf row;
    struct arena scratch;
    struct auth_policy policy;
    const char *fault = NULL;
    TRY(reject_issuer_list(node, note));
    buf_init(&row, SHAPE_BYTES_MAX);
    arena_init(&scratch, SCRATCH_CHUNK, SCRATCH_MAX);
    enum err err = doc_row(&AUTH_POLICY_SHAPE, node, NULL, &row, note);
    if (err == ERR_OK) {
        err = doc_check_allow(node, note);
    }
    if (err == ERR_FULL) {
        (void)err_note_set(note, ERR_BAD_INPUT,
                           "the policy is too large: the limit is %d bytes when encoded",
                           SHAPE_BYTES_MAX);
        err = doc_refuse(node->name, note);
    } else if (err == ERR_OK &&
               auth_policy_load(buf_bytes(&row), &scratch, &policy, &fault) != ERR_OK) {
        (void)err_note_set(note, ERR_BAD_INPUT, "%s", fault);
        err = doc_refuse(node->name, note);
    }
    arena_done(&scratch);
    buf_done(&row);
    return err;
}

enum err doc_check_auth(const struct doc *owner, struct err_note *note)
{
    const struct doc *policies = doc_find(owner, "auth");
    const bool is_map = policies != NULL && policies->kind == DOC_MAP;
    for (const struct doc *at = is_map ? policies->first : NULL; at != NULL; at = at->next) {
        TRY(check_auth_policy(at, note));
    }
    return ERR_OK;
}
