/* Records what a scan has found: reads the changes noted since the last scan, attributes a change
 * to its principal, and adds events to the history. */
#include "changes/changes_priv.h"

#include "clk/clk_now.h"

void changes_record_node_start(struct changes *c)
{
    const struct log_field fields[] = {
        {"member", bytes_of_str(node_config(c->controller.node)->name)}};
    if (!c->has_start_entry) {
        changes_store_add(&c->store,
                          &(struct changes_event_to_record){clk_meta_date(c->opened_ms),
                                                            LOG_NODE_STARTED, FIELDS(fields)});
    }
    c->has_start_entry = true;
}

void changes_log_and_record(struct changes *c, enum log_id event, const struct log_field *fields,
                            size_t count)
{
    log_event_fields(event, fields, count);
    changes_record_event(c, clk_meta_date(c->time_ms), event, fields, count);
}

void changes_record_event(struct changes *c, clk_ms time_ms, enum log_id event,
                          const struct log_field *fields, size_t count)
{
    changes_record_node_start(c);
    changes_store_add(&c->store, &(struct changes_event_to_record){time_ms, event, fields, count});
}

void changes_merge_author(const struct changes *c, struct changes_author *who, struct bytes name)
{
    bool alone = who->scan_number != c->scan_number || bytes_eq(who->name, name);
    who->scan_number = c->scan_number;
    who->name = alone ? name : (struct bytes){NULL, 0};
}

bool changes_next_dirty_row(struct reader *notes, struct changes_dirty_row *ret_noted)
{
    if (reader_left(notes) == 0) {
        return false;
    }
    ret_noted->table = (enum table_id)read_u8(notes);
    ret_noted->key = read_blob(notes, reader_left(notes));
    ret_noted->who = read_blob(notes, reader_left(notes));
    return true;
}
