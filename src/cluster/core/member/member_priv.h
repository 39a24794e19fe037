/* Private declarations shared by the source files of the member table. */
#ifndef MEMBER_MEMBER_PRIV_H
#define MEMBER_MEMBER_PRIV_H

#include "member/member.h"

static inline bool member_wish_ok(uint8_t desired_role)
{
    return desired_role == MEMBER_VOTER || desired_role == MEMBER_WORKER;
}

static inline bool member_role_ok(uint8_t role)
{
    return role <= RAFT_PROMOTABLE;
}

/* State of a scan of the member table that finds the member called `name` and counts the rows. */
struct member_named {
    struct bytes name;
    struct member found;
    bool any;
    uint32_t count;
};

ERR_CHECKED enum err member_look_for(struct table_txn *txn, struct member_named *named);
ERR_CHECKED enum err member_limits(const struct member *member);
void member_write_blobs(struct writer *w, const struct member *member);
void member_read_blobs(struct reader *r, struct member *ret_member);
ERR_CHECKED enum err member_observe(struct apply *a, uint32_t node, enum raft_member_role role,
                                    uint64_t lag);
/* Writes the member's row. The member's slices may be borrowed from the transaction. */
ERR_CHECKED enum err member_store(struct apply *a, struct member *member);

/* Command handlers, defined in member_ask.c. */
ERR_CHECKED enum err member_apply_join(struct apply *a, struct reader *r);
ERR_CHECKED enum err member_apply_leave(struct apply *a, struct reader *r);
ERR_CHECKED enum err member_apply_wish(struct apply *a, struct reader *r);
ERR_CHECKED enum err member_apply_observed(struct apply *a, struct reader *r);
ERR_CHECKED enum err member_apply_alone(struct apply *a, struct reader *r);

#endif
