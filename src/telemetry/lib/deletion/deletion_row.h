/* Stores deletions in the replicated state. Each is a setting (setting.h), written only from
 * feature level 3.
 *
 *   "logs.deletion." ID -> version u8 = 3 | one deletion, as in the list of deletion.h
 *
 * ID is a hash of the query and the time range, so a request that is repeated is stored once. */
#ifndef DELETION_DELETION_ROW_H
#define DELETION_DELETION_ROW_H

#include "deletion/deletion.h"
#include "table/table.h"

enum {
    DELETION_ID_SIZE = 17, /* 16 hexadecimal digits and a zero byte */
    DELETION_COMMAND_MAX = 1200
};

void deletion_id(const struct deletion_request *deletion, char dest[DELETION_ID_SIZE]);
/* Validates a deletion, and writes the body of its SETTING_CMD_PUT. Returns ERR_BAD_INPUT or
 * ERR_TOO_LARGE, with the reason in `note`. */
ERR_CHECKED enum err deletion_put_encode(const struct deletion_request *deletion, struct buf *to,
                                         struct err_note *note);
/* Writes the body of the SETTING_CMD_REMOVE for a deletion. */
ERR_CHECKED enum err deletion_remove_encode(const struct deletion_request *deletion,
                                            struct buf *to);
/* Appends the list of all deletions to `list`, a struct buf whose limit is DELETION_LIST_BYTES_MAX.
 * The signature is that of node_peek_fn. */
ERR_CHECKED enum err deletion_list_read(void *list, struct table_txn *txn);

#endif
