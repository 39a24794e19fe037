/* Encodes and decodes the reply of a transaction.
 *
 * Each item is: what u8 | operation u8 | text blob | row blob. The row depends on the item's kind:
 *   an error:   empty
 *   a key:      its record (kv.h)
 *   a node:     see external_node.h
 *   a service:  an entry without checks (registry_entry.h)
 *   a check:    its instance's tags: count u32 | items blob; node u32 | the check as in an entry */
#include "registry/registry_entry.h"
#include "txn/txn_priv.h"

static enum err encode_reply_item(struct buf *reply, uint8_t what, uint32_t op, struct bytes text,
                                  struct bytes row)
{
    struct writer w = writer_of(reply);
    write_u8(&w, what);
    write_u8(&w, (uint8_t)op);
    write_blob(&w, text);
    write_blob(&w, row);
    return w.err;
}

enum err txn_error_add(uint32_t op, struct bytes text, struct buf *reply)
{
    return encode_reply_item(reply, 0, op, text, bytes_of(NULL, 0));
}

enum err txn_fail(struct txn_execution *run, enum err err)
{
    if (!run->failed) {
        buf_clear(run->a.reply);
        run->failed = true;
    }
    TRY(err);
    return txn_error_add(run->at, buf_bytes(&run->scratch), run->a.reply);
}

/* Adds an item to the reply, with the row that is in `run->scratch`. `err` is the result of
 * encoding that row. */
static enum err add_result_item(struct txn_execution *run, enum err err, enum txn_object_kind what,
                                struct bytes text)
{
    if (err != ERR_OK || run->failed) {
        return err;
    }
    return encode_reply_item(run->a.reply, (uint8_t)what, run->at, text, buf_bytes(&run->scratch));
}

enum err txn_reply_add_key(struct txn_execution *run, struct bytes key,
                           const struct kv_record *record)
{
    buf_clear(&run->scratch);
    return add_result_item(run, kv_record_encode(record, &run->scratch), TXN_KEY, key);
}

enum err txn_reply_add_node(struct txn_execution *run, const struct external_node_node *node)
{
    buf_clear(&run->scratch);
    return add_result_item(run, external_node_encode(node, &run->scratch), TXN_NODE,
                           bytes_of(NULL, 0));
}

enum err txn_reply_add_service(struct txn_execution *run, const struct registry_instance *instance)
{
    return add_result_item(run, registry_entry_encode_instance(instance, &run->scratch),
                           TXN_SERVICE, bytes_of(NULL, 0));
}

enum err txn_reply_add_check(struct txn_execution *run, const struct registry_check *check,
                             struct bytes node_name, struct registry_list tags)
{
    struct writer w = writer_of_cleared_buf(&run->scratch);
    write_u32(&w, tags.count);
    write_blob(&w, tags.items);
    write_u32(&w, check->node);
    TRY(w.err);
    return add_result_item(run, registry_entry_append_check(check, &run->scratch), TXN_CHECK,
                           node_name);
}

static bool read_check_item(struct bytes row, struct txn_item *item)
{
    struct reader r = reader_of(row);
    item->instance.tags.count = read_u32(&r);
    item->instance.tags.items = read_blob(&r, reader_left(&r));
    uint32_t node = read_u32(&r);
    return registry_entry_read_check(&r, node, &item->check) == ERR_OK;
}

bool txn_item_next(struct reader *reply, struct txn_item *ret_item)
{
    struct registry_instance_with_checks entry = {.instance = {.node = 0}};
    *ret_item = (struct txn_item){.what = (enum txn_object_kind)read_u8(reply)};
    ret_item->op = read_u8(reply);
    ret_item->text = read_blob(reply, reader_left(reply));
    struct bytes row = read_blob(reply, reader_left(reply));
    bool is_whole = reader_ok(reply);
    if (ret_item->what == TXN_KEY) {
        is_whole = kv_record_decode(row, &ret_item->record) == ERR_OK;
    } else if (ret_item->what == TXN_NODE) {
        is_whole = external_node_decode(row, &ret_item->node) == ERR_OK;
    } else if (ret_item->what == TXN_SERVICE) {
        is_whole = registry_entry_decode(row, &entry) == ERR_OK;
        ret_item->instance = entry.instance;
    } else if (ret_item->what == TXN_CHECK) {
        is_whole = read_check_item(row, ret_item);
    }
    return is_whole;
}
