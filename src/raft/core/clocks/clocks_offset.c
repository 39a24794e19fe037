/* Stores the offset between wall time and cluster time as a setting, so that backups include it.
 * Every released version can apply the command that writes it, and a restore into a running cluster
 * keeps that cluster's own row. */
#include "clocks/clocks.h"

#include "setting/setting.h"
#include "text/text.h"

#define OFFSET_ROW    SETTING_OF_CLUSTER "clock_offset_ms"
#define OFFSET_MAX_MS (UINT64_C(1) << 48)

enum err clocks_offset_encode(int64_t offset_ms, struct buf *to)
{
    struct err_note value = {{0}};
    (void)err_note_set(&value, ERR_OK, "%lld", (long long)offset_ms);
    return setting_put_encode(BYTES_LITERAL(OFFSET_ROW), bytes_of_str(value.text), to);
}

enum err clocks_offset_read(void *ret_offset_ms, struct table_txn *txn)
{
    struct bytes text = {0};
    uint64_t size_ms = 0;
    const enum err err = setting_text(txn, BYTES_LITERAL(OFFSET_ROW), &text);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    const bool is_negative = bytes_has_prefix(text, BYTES_LITERAL("-"));
    if (text_parse_u64(is_negative ? bytes_from(text, 1) : text, &size_ms) != ERR_OK ||
        size_ms > OFFSET_MAX_MS) {
        size_ms = 0;
    }
    *(int64_t *)ret_offset_ms = is_negative ? -(int64_t)size_ms : (int64_t)size_ms;
    return ERR_OK;
}
