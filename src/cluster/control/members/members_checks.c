/* Reassigns health checks so that each has a live owner. The leader does this only at the first
 * feature level; at higher levels each node's catalog computes the owners itself. */
#include "members/members_priv.h"

#include "level/level.h"
#include "machine_hooks/machine_hooks.h"
#include "text/text.h"

/* ---- finding checks that need a new owner ---------------------------------------------------- */

bool members_owns_checks(const struct members *members, struct table_txn *txn, uint32_t node)
{
    MACHINE_HOOKS_FOREACH (hooks, node_config(members->node)->machine, owns_checks) {
        return hooks->owns_checks(txn, node);
    }
    return false;
}

static void queue_check_reassignment(struct members *members, const struct judged *judged)
{
    if (members->found_count < MEMBERS_JUDGED_MAX) {
        members->found[members->found_count++] = *judged;
    }
}

void members_checks_look(struct members *members, struct table_txn *txn)
{
    MACHINE_HOOKS_FOREACH (hooks, node_config(members->node)->machine, check_owner_after) {
        uint32_t owner = 0;
        while (node_level(members->node) == LEVEL_FIRST &&
               hooks->check_owner_after(txn, owner, &owner) == ERR_OK) {
            struct member member;
            if (member_get(txn, owner, &member) == ERR_NOT_FOUND) {
                /* This owner was never a member of this cluster: its checks came from a restored
                 * backup. */
                queue_check_reassignment(members,
                                         &(struct judged){.node = owner, .reassign = true});
            }
        }
    }
}

/* ---- choosing the new owner ------------------------------------------------------------------ */

/* True if both hosts are the same machine. Nodes that reach each other over loopback share a
 * machine even if their addresses differ. */
static bool is_same_machine(struct bytes host, struct bytes other)
{
    return bytes_eq_nocase(host, other) ||
           (text_is_this_machine(host) && text_is_this_machine(other));
}

/* Returns the live member with the next higher ID after `dead`, wrapping around, or 0 if there is
 * none. If `host` is not NULL, only members on that machine are considered. */
static uint32_t next_live_member(const struct members *members, struct table_txn *txn,
                                 uint32_t dead, const struct bytes *host)
{
    uint32_t best = 0;
    for (uint32_t i = 0; i < members->alive_count; i++) {
        uint32_t candidate = members->alive[i];
        bool after = candidate > dead;
        bool best_after = best > dead;
        struct member member;
        if (host != NULL && (member_get(txn, candidate, &member) != ERR_OK ||
                             !is_same_machine(member_host(&member), *host))) {
            continue;
        }
        if (best == 0 || (after && !best_after) || (after == best_after && candidate < best)) {
            best = candidate;
        }
    }
    return best;
}

enum err members_reassign_encode(const struct members *members, struct table_txn *txn,
                                 uint32_t dead, struct buf *to, uint16_t *ret_kind)
{
    uint32_t new_owner = 0;
    struct member member;
    enum err err = member_get(txn, dead, &member);
    if (err == ERR_OK) { /* prefer a new owner on the same machine */
        struct bytes host = member_host(&member);
        new_owner = next_live_member(members, txn, dead, &host);
    } else if (err != ERR_NOT_FOUND) {
        return err;
    }
    new_owner = new_owner != 0 ? new_owner : next_live_member(members, txn, dead, NULL);
    MACHINE_HOOKS_FOREACH (hooks, node_config(members->node)->machine, encode_reassign) {
        return hooks->encode_reassign(dead, new_owner, to, ret_kind);
    }
    return ERR_UNSUPPORTED;
}
