/* Decides whether a machine can join a cluster, and describes a cluster's failure tolerance. The
 * code is pure. */
#include "join/join.h"

#include "level/level.h"

#include <string.h>

/* Checks that no member has this machine's address or name, and that the cluster is not full.
 * Members that requested to join but never started are no conflict, since they may be earlier
 * attempts by this machine. */
static enum err check_member_conflicts(const struct join_candidate *self,
                                       const struct peers_look *cluster, struct err_note *note)
{
    for (uint32_t i = 0; i < cluster->count; i++) {
        const struct peers_seen *other = &cluster->members[i];
        if (other->boot_count > 0 && strcmp(other->addr, self->addr) == 0) {
            return err_note_set(
                note, ERR_CONFLICT,
                "the member %s already has the address %s, but its data is not on this machine: if "
                "that node is gone, run \"flotilla members remove %s\" on a member first",
                other->name, other->addr, other->name);
        }
        if (other->boot_count > 0 &&
            bytes_eq_nocase(bytes_of_str(other->name), bytes_of_str(self->name))) {
            return err_note_set(note, ERR_CONFLICT,
                                "the member at %s is also named %s: change or remove \"name\" in "
                                "this machine's configuration",
                                other->addr, other->name);
        }
    }
    return cluster->count < RAFT_MEMBERS_MAX
               ? ERR_OK
               : err_note_set(note, ERR_FULL,
                              "the cluster already has the maximum of %d members: remove one first",
                              RAFT_MEMBERS_MAX);
}

enum err join_precheck(const struct join_candidate *self, const struct peers_look *cluster,
                       struct err_note *note)
{
    if (cluster->level > LEVEL_NEWEST) {
        return err_note_set(note, ERR_UNSUPPORTED,
                            "the cluster runs Flotilla %s at feature version %u, but this binary "
                            "supports only up to %d: install the cluster's version on this machine",
                            cluster->version, cluster->level, LEVEL_NEWEST);
    }
    if (cluster->removed != 0 && !self->move_aside) {
        return err_note_set(
            note, ERR_DENIED,
            "this node was removed from the cluster: run \"flotilla members add %u\" on a member "
            "to add it back, or use --move-aside to join as a new node",
            cluster->removed);
    }
    bool is_known = self->cluster_id != 0 && self->cluster_id == cluster->cluster_id;
    for (uint32_t i = 0; i < cluster->count && self->storage_id != 0; i++) {
        is_known = is_known ||
                   (self->cluster_id == 0 && cluster->members[i].storage_id == self->storage_id);
    }
    if (is_known && cluster->removed == 0) {
        return ERR_EXISTS;
    }
    if (cluster->leader == 0) {
        return err_note_set(note, ERR_NO_LEADER,
                            "cannot join a cluster that has no leader: run \"flotilla status\" on "
                            "a member to see which nodes are unreachable");
    }
    return check_member_conflicts(self, cluster, note);
}

bool join_describe_tolerance(uint32_t nodes, uint32_t voters, uint32_t group_voters,
                             struct err_note *ret_sentence)
{
    uint32_t borne = voters > 0 ? (voters - 1) / 2 : 0;
    uint32_t group_borne = group_voters > 0 ? (group_voters - 1) / 2 : borne;
    if (borne > 0 && group_borne == 0) {
        (void)err_note_set(ret_sentence, ERR_OK,
                           "%u nodes, %u voters, but a data group has fewer than three replicas "
                           "and cannot tolerate a node failure",
                           nodes, voters);
    } else if (borne > 0) {
        (void)err_note_set(ret_sentence, ERR_OK, "%u nodes, %u voters: the cluster tolerates %s%s",
                           nodes, voters, borne == 1 ? "one node failure" : "two node failures",
                           group_borne < borne ? ", but its queues tolerate only one" : "");
    } else if (nodes <= 2) {
        (void)err_note_set(ret_sentence, ERR_OK,
                           "%s cannot tolerate a node failure; that requires three nodes",
                           nodes == 2 ? "A 2-node cluster" : "A single-node cluster");
    } else {
        (void)err_note_set(
            ret_sentence, ERR_OK,
            "%u nodes, but fewer than three voters: the cluster cannot tolerate a node failure",
            nodes);
    }
    return borne > 0 && group_borne > 0;
}
