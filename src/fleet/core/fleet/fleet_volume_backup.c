/* Stores and reads the backup results of volumes. See fleet_volume_backup.h. */
#include "fleet/fleet_volume_backup.h"

#include "fleet/fleet_volume.h"
#include "map/map.h"
#include "member/member.h"
#include "text/text.h"

enum {
    RESULT_VERSION = 1,
    FLAG_CONSISTENT = 1 << 0,
    FLAG_SHORT_OF_SPACE = 1 << 1
};

static struct bytes setting_name(enum fleet_backup_result_kind kind, struct bytes volume,
                                 char dest[SETTING_NAME_MAX])
{
    const struct bytes prefix = BYTES_LITERAL(FLEET_BACKUP_SETTING_PREFIX);
    static const char *const SUFFIXES[] = {[FLEET_BACKUP_TAKEN] = ".backup",
                                           [FLEET_BACKUP_VERIFIED] = ".verification",
                                           [FLEET_BACKUP_ARCHIVED] = ".archive"};
    const struct bytes suffix = bytes_of_str(SUFFIXES[kind]);
    const size_t len = prefix.len + 16;
    bytes_copy(dest, prefix);
    text_hex64(hash_bytes((struct hash_seed){0, 0}, volume), dest + prefix.len);
    bytes_copy(dest + len, suffix);
    return bytes_of(dest, len + suffix.len);
}

static void write_text(struct writer *w, struct bytes text)
{
    const struct bytes mark =
        text.len > FLEET_BACKUP_TEXT_MAX ? BYTES_LITERAL("...") : BYTES_LITERAL("");
    text = text_truncate(text, FLEET_BACKUP_TEXT_MAX - mark.len);
    write_varint(w, text.len + mark.len);
    write_raw(w, text);
    write_raw(w, mark);
}

enum err fleet_backup_result_encode(enum fleet_backup_result_kind kind, struct bytes volume,
                                    const struct fleet_backup_result *result, struct buf *to)
{
    char name[SETTING_NAME_MAX];
    uint8_t space[SETTING_VALUE_MAX];
    struct buf value = {.data = space, .cap = sizeof(space), .max = sizeof(space)};
    struct writer w = writer_of(&value);
    write_u8(&w, RESULT_VERSION);
    write_varint(&w, result->time_ms);
    write_varint(&w, result->node);
    write_u8(&w, (uint8_t)((result->is_consistent ? FLAG_CONSISTENT : 0) |
                           (result->is_short_of_space ? FLAG_SHORT_OF_SPACE : 0)));
    write_text(&w, result->backup);
    write_text(&w, result->result);
    write_text(&w, result->detail);
    if (kind == FLEET_BACKUP_ARCHIVED) {
        write_varint(&w, result->first_ms);
        write_varint(&w, result->last_ms);
        write_varint(&w, result->position);
        write_varint(&w, result->gap_start_ms);
        write_varint(&w, result->gap_end_ms);
    }
    TRY(w.err);
    return setting_put_encode(setting_name(kind, volume, name), buf_bytes(&value), to);
}

enum err fleet_backup_result_remove_encode(enum fleet_backup_result_kind kind, struct bytes volume,
                                           struct buf *to)
{
    char name[SETTING_NAME_MAX];
    return setting_remove_encode(setting_name(kind, volume, name), to);
}

/* A malformed value is no result. */
static struct fleet_backup_result decode_result(enum fleet_backup_result_kind kind,
                                                struct bytes value)
{
    struct fleet_backup_result result = {0};
    struct reader r = reader_of(value);
    const uint8_t version = read_u8(&r);
    result.time_ms = read_varint(&r);
    result.node = (uint32_t)read_varint(&r);
    const uint8_t flags = read_u8(&r);
    result.is_consistent = (flags & FLAG_CONSISTENT) != 0;
    result.is_short_of_space = (flags & FLAG_SHORT_OF_SPACE) != 0;
    result.backup = read_blob(&r, FLEET_BACKUP_TEXT_MAX);
    result.result = read_blob(&r, FLEET_BACKUP_TEXT_MAX);
    result.detail = read_blob(&r, FLEET_BACKUP_TEXT_MAX);
    if (kind == FLEET_BACKUP_ARCHIVED) {
        result.first_ms = read_varint(&r);
        result.last_ms = read_varint(&r);
        result.position = read_varint(&r);
        result.gap_start_ms = read_varint(&r);
        result.gap_end_ms = read_varint(&r);
    }
    return reader_ok(&r) && version == RESULT_VERSION ? result : (struct fleet_backup_result){0};
}

enum err fleet_backup_result_get(struct table_txn *txn, enum fleet_backup_result_kind kind,
                                 struct bytes volume, clk_ms since_ms,
                                 struct fleet_backup_result *ret_result)
{
    char name[SETTING_NAME_MAX];
    struct bytes value = {NULL, 0};
    TRY(err_ignore(setting_text(txn, setting_name(kind, volume, name), &value), ERR_NOT_FOUND));
    const struct fleet_backup_result result = decode_result(kind, value);
    *ret_result = result.time_ms >= since_ms ? result : (struct fleet_backup_result){0};
    return ERR_OK;
}

enum err fleet_backup_state_get(struct table_txn *txn, const struct fleet_backup_result *taken,
                                uint32_t home, enum fleet_backup_state *ret_state)
{
    struct member member;
    if (taken->node == 0) {
        *ret_state = taken->time_ms == 0 ? FLEET_BACKUP_NONE : FLEET_BACKUP_SEPARATE;
        return ERR_OK;
    }
    const enum err err = member_get(txn, taken->node, &member);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    *ret_state = err != ERR_OK || member_is_gone(&member) ? FLEET_BACKUP_NODE_REMOVED
                 : taken->node == home                    ? FLEET_BACKUP_SAME_NODE
                                                          : FLEET_BACKUP_SEPARATE;
    return ERR_OK;
}

bool fleet_volume_skips_backup(struct bytes claims, struct bytes volume)
{
    bool skips = false;
    for (struct fleet_service_volume_claim claim; claims.len > 0;
         claims = bytes_from(claims, sizeof(claim))) {
        memcpy(&claim, claims.data, sizeof(claim));
        if (bytes_eq(claim.volume, volume)) {
            if (!claim.skips_backup && !claim.is_read_only) {
                return false;
            }
            skips = skips || claim.skips_backup;
        }
    }
    return skips;
}
