/* Private declarations shared by the source files of the restore_merge module. */
#ifndef RESTORE_MERGE_RESTORE_PRIV_H
#define RESTORE_MERGE_RESTORE_PRIV_H

#include "member/member.h"
#include "restore_merge/restore_merge.h"

/* Finds the external node with the next higher number after `node`. Returns ERR_NOT_FOUND if there
 * is none. */
ERR_CHECKED enum err restore_next_external_node(struct table_txn *txn, uint32_t node,
                                                uint32_t *ret_node);

#endif
