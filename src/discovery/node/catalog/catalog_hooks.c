/* The table through which the node calls the catalog. */
#include "catalog/catalog_priv.h"

const struct catalog_hooks CATALOG_HOOKS = {
    .create = catalog_new,
    .destroy = catalog_free,
    .note = catalog_note,
    .note_all = catalog_note_all,
    .apply_ap_record = catalog_take,
    .set_liveness = catalog_see,
    .is_behind = catalog_is_behind,
    .settle = catalog_settle,
    .print_metrics = catalog_print_metrics,
};
