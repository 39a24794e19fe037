/* Admission: rechecks at apply time a command that was accepted while the cluster required no
 * tokens.
 *
 * Permission to create the first token, to restore, and to deploy the first service (web_owner.h)
 * depends on which of these has already happened, and only the log orders them. So the frontend
 * records in the command what kind of caller it accepted: the owner, which has the cluster secret
 * or the node's key, or a stranger.
 *
 *   1. A stranger's command is rejected once a service has been deployed or tokens exist.
 *   2. The owner's command is rejected if tokens were created first, since they may belong to
 *      a stranger.
 *
 * The apply function of each such command calls admit_recheck_and_apply.
 *
 * Body of such a command (feature level 2): version u8 = 2 | `who` u8 | the ordinary body. */
#ifndef ADMIT_ADMIT_H
#define ADMIT_ADMIT_H

#include "machine/machine_table.h"

/* How the frontend identified the caller. These numbers are stored in the log: never change their
 * meaning. */
enum admit_who {
    ADMIT_TOKEN, /* the request was checked against tokens, so no recheck is needed */
    ADMIT_OWNER,
    ADMIT_STRANGER
};

/* Writes the admission header. Call it before encoding the body of ACCESS_CMD_BEGIN,
 * FLEET_CMD_DEPLOY or any kind of restore commit. The command may then be rejected with ERR_DENIED.
 * Error: ERR_FULL (buffer). */
ERR_CHECKED enum err admit_encode(enum admit_who who, struct buf *to);

/* Checks the admission header, if the command has one. Then calls `apply` with the ordinary body,
 * or rejects the command. */
ERR_CHECKED enum err admit_recheck_and_apply(struct apply *a, uint16_t kind, struct bytes body,
                                             machine_apply_fn *apply);

/* Reports whether a service has ever been deployed. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err admit_has_ever_deployed(const struct machine_table *machine,
                                             struct table_txn *txn, bool *ret_has);

#endif
