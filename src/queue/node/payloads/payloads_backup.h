/* Exports message payloads to a backup and imports them again.
 *
 * In a backup, each data group's snapshot is followed by exactly the messages that are live in that
 * snapshot, ordered by stream and sequence number: first SNAPSHOT_MESSAGES_MAGIC, then one record
 * (see blocks.h) per message. Export and import both build the same list of messages from the rows
 * and iterate over it. The list takes 16 bytes of memory per 64 messages.
 *
 * Only one thread at a time may use an object. Calls may block unless their comment says
 * otherwise. */
#ifndef PAYLOADS_PAYLOADS_BACKUP_H
#define PAYLOADS_PAYLOADS_BACKUP_H

#include "blocks/blocks.h"
#include "node_hooks/payloads_hooks.h"
#include "store/snapshot_file.h"

/* ---- exporting to a backup ------------------------------------------------------------------- */

/* Starts an export. Until the export is freed, this node keeps every message of the group that is
 * live in any snapshot at least as new as the current state. Neither of these two functions blocks,
 * and payloads_export_free accepts NULL. */
struct payloads_export *payloads_export_new(struct payloads *payloads, raft_group_id group);
void payloads_export_free(struct payloads_export *export);
/* Selects the snapshot whose messages are exported; call it once. From then on, the export retains
 * only that snapshot's messages. Sets *ret_any if the snapshot has any messages. Returns the same
 * errors as snapshot_read_rows. */
ERR_CHECKED enum err payloads_export_set_snapshot(struct payloads_export *export,
                                                  struct snapshot_dir *dir, const char *name,
                                                  bool *ret_any);
/* Reads the next bytes of the export; *ret_len is 0 at the end. ERR_INCOMPLETE means that this
 * replica lacks the next message and is trying to fetch it; retry shortly. Other errors: ERR_FULL,
 * ERR_DENIED. */
ERR_CHECKED enum err payloads_export_read(struct payloads_export *export, uint8_t *dest, size_t len,
                                          size_t *ret_len);

/* ---- importing from a backup ----------------------------------------------------------------- */

/* Starts an import. The struct `*file` is copied. Neither of these two functions blocks, and
 * payloads_import_free accepts NULL. */
struct payloads_import *payloads_import_new(const struct payloads_backup_file *file,
                                            const struct snapshot_part *part);
void payloads_import_free(struct payloads_import *import);
/* Passes one snapshot row to the import. Call it for every row of the backup part before reading
 * messages. Returns ERR_CORRUPT for an invalid row. */
ERR_CHECKED enum err payloads_import_note_live_messages(struct payloads_import *import,
                                                        enum table_id stored, struct bytes key,
                                                        struct bytes value);
bool payloads_import_has_streams(const struct payloads_import *import);
/* Reads the next message of the backup part, after all rows were passed to
 * payloads_import_note_live_messages. The message is valid until the next call. `group` is the
 * group recorded in the part's snapshot. Returns ERR_NOT_FOUND at the end, ERR_CORRUPT if the
 * messages are corrupt or do not match the rows, or an error from reading the file. */
ERR_CHECKED enum err payloads_import_next(struct payloads_import *import, raft_group_id group,
                                          struct apply_message *ret_message, struct err_note *note);

struct payloads_backup_part {
    struct snapshot_dir *dir;
    const char *name;
    const struct snapshot_part *part;
};

/* Reads a whole backup part in one call, for tools. Reads the rows like snapshot_read_rows, then
 * verifies the messages. If `data_dir` is not NULL, also writes the messages to the block files
 * there and syncs them. Returns the errors of the import functions, or disk errors. */
ERR_CHECKED enum err payloads_backup_read(const struct payloads_backup_part *from,
                                          const struct snapshot_rows *rows, const char *data_dir,
                                          struct snapshot_info *ret_info, struct err_note *note);

#endif
