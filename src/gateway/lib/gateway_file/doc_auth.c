/* Checks the access control settings of the gateway's file, with errors that name their line. */
#include "gateway_file/doc_auth.h"

#include "auth_policy/auth_policy.h"
#include "doc/doc_row.h"

enum {
    SCRATCH_CHUNK = 16 * 1024,
    SCRATCH_MAX = 1024 * 1024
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

static enum err check_policy(const struct doc *node, struct err_note *note)
{
    struct buf row;
    struct arena scratch;
    struct auth_policy policy;
    const char *fault = NULL;
    buf_init(&row, SHAPE_BYTES_MAX);
    arena_init(&scratch, SCRATCH_CHUNK, SCRATCH_MAX);
    enum err err = doc_row(&AUTH_POLICY_SHAPE, node, NULL, &row, note);
    err = err == ERR_OK ? doc_check_allow(node, note) : err;
    if (err == ERR_OK && auth_policy_load(buf_bytes(&row), &scratch, &policy, &fault) != ERR_OK) {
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
        TRY(check_policy(at, note));
    }
    return ERR_OK;
}
