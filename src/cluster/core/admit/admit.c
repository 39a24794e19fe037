/* Rechecks at apply time the commands that were accepted without a token (admit.h). */
#include "admit/admit.h"

#include "access/access.h"
#include "machine_hooks/machine_hooks.h"
#include "restore/restore.h"

enum {
    ADMITTED_VERSION = 2,
    ADMITTED_HEAD = 2 /* bytes */
};

enum err admit_encode(enum admit_who who, struct buf *to)
{
    const uint8_t head[ADMITTED_HEAD] = {ADMITTED_VERSION, (uint8_t)who};
    return who == ADMIT_TOKEN ? ERR_OK : buf_append(to, bytes_of(head, sizeof(head)));
}

enum err admit_has_ever_deployed(const struct machine_table *machine, struct table_txn *txn,
                                 bool *ret_has)
{
    MACHINE_HOOKS_FOREACH (hooks, machine, has_deployed) {
        return hooks->has_deployed(txn, ret_has);
    }
    *ret_has = false;
    return ERR_OK;
}

static bool is_restore_commit(uint16_t kind)
{
    return kind == RESTORE_CMD_COMMIT || kind == RESTORE_CMD_COMMIT_SPARING ||
           kind == RESTORE_CMD_MERGE || kind == RESTORE_CMD_COMMIT_FOURTH ||
           kind == RESTORE_CMD_COMMIT_SPARING_FOURTH;
}

static enum err recheck_tokenless_command(struct apply *a, uint16_t kind, uint8_t who,
                                          struct bytes body, machine_apply_fn *apply)
{
    struct access_state access;
    struct restore restore;
    bool has_fleet = false;
    TRY(access_state_get(a->txn, &access));
    TRY(restore_get(a->txn, &restore));
    TRY(admit_has_ever_deployed(a->machine, a->txn, &has_fleet));
    /* A second token bootstrap and a repeated restore commit are passed through, since their own
     * modules produce the right response. */
    if ((kind == ACCESS_CMD_BEGIN && access.on) ||
        (is_restore_commit(kind) && !restore_awaits(&restore, body))) {
        return apply(a, kind, body);
    }
    if (access.on && (who == ADMIT_STRANGER || !has_fleet)) {
        return apply_refuse(a, ERR_DENIED,
                            "ACLs were bootstrapped while the request was in flight: if you "
                            "bootstrapped them, repeat the request with a token");
    }
    if (has_fleet && who == ADMIT_STRANGER) {
        return apply_refuse(
            a, ERR_DENIED,
            "a service was deployed while the request was in flight: repeat the request on the "
            "node's machine as root or the node's user, or use --secret-file FILE");
    }
    return apply(a, kind, body);
}

enum err admit_recheck_and_apply(struct apply *a, uint16_t kind, struct bytes body,
                                 machine_apply_fn *apply)
{
    struct reader r = reader_of(body);
    const uint8_t version = read_u8(&r);
    const uint8_t who = read_u8(&r);
    const bool needs_recheck =
        version == ADMITTED_VERSION && (who == ADMIT_OWNER || who == ADMIT_STRANGER);
    return needs_recheck
               ? recheck_tokenless_command(a, kind, who, bytes_from(body, ADMITTED_HEAD), apply)
               : apply(a, kind, body);
}
