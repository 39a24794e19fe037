/* Finds out whether the other instances of a service serve a port. See lifecycle_worker.h. */
#include "lifecycle/lifecycle_worker.h"

struct peer_search {
    struct table_txn *txn;
    uint32_t number;
    bool is_undeclared;
};

static enum err stop_at_serving_peer(void *context, const struct fleet_row *row)
{
    const struct peer_search *search = context;
    struct fleet_row found;
    if (row->number == search->number || row->instance.role != FLEET_SERVER) {
        return ERR_OK;
    }
    const enum err err = fleet_get_row(search->txn, FLEET_REPORT, row->name, row->number, &found);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    const bool serves =
        search->is_undeclared
            ? bytes_eq_str(found.report.text, LIFECYCLE_LISTENING)
            : found.report.address.len > 0 && !bytes_eq_str(found.report.text, LIFECYCLE_WORKER);
    return row->instance.desired != FLEET_GONE && found.report.state == FLEET_READY && serves
               ? ERR_EXISTS
               : ERR_OK;
}

bool lifecycle_has_serving_peer(struct table_txn *txn, struct bytes name, uint32_t number,
                                bool is_undeclared)
{
    struct peer_search search = {txn, number, is_undeclared};
    return fleet_each_row(txn, FLEET_INSTANCE, name, stop_at_serving_peer, &search) != ERR_OK;
}
