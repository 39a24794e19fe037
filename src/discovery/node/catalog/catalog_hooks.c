/* The table through which the node calls the catalog. */
#include "catalog/catalog_priv.h"

const struct catalog_hooks CATALOG_HOOKS = {
    .create = catalog_new,
    .destroy = catalog_free,
    .note = catalog_queue_change,
    .note_all = catalog_queue_full_rebuild,
    .apply_ap_record = catalog_apply_ap_record,
    .set_liveness = catalog_set_member_liveness,
    .is_behind = catalog_has_pending_changes,
    .settle = catalog_update,
    .print_metrics = catalog_print_metrics,
};
