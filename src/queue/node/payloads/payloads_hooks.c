/* The table through which the node calls the payload store. */
#include "payloads/payloads.h"
#include "payloads/payloads_backup.h"
#include "payloads/payloads_node.h"

const struct payloads_hooks PAYLOADS_HOOKS = {
    .open = payloads_open,
    .join = payloads_register_edge,
    .leave = payloads_unregister_edge,
    .close = payloads_close,
    .destroy = payloads_free,
    .put = payloads_buffer_message,
    .make_room = payloads_flush_if_full,
    .loading = payloads_mark_snapshot_loading,
    .compare = payloads_schedule_repair,
    .drop = payloads_drop_group,
    .sync = payloads_sync,
    .distrust = payloads_mark_diverged,
    .are_distrusted = payloads_are_diverged,
    .set_short = payloads_set_disk_low,
    .scrubbed = payloads_add_scrub_stats,
    .incomplete = payloads_incomplete,
    .are_none = payloads_group_is_empty,
    .are_at = payloads_peer_has_all_messages,
    .end_round = payloads_expire_replica_checks,
    .export_new = payloads_export_new,
    .export_choose = payloads_export_set_snapshot,
    .export_read = payloads_export_read,
    .export_free = payloads_export_free,
    .import_new = payloads_import_new,
    .import_row = payloads_import_note_live_messages,
    .import_has_streams = payloads_import_has_streams,
    .import_next = payloads_import_next,
    .import_free = payloads_import_free,
};
