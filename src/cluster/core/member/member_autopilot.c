/* Encodes, applies and reads the autopilot settings (member_autopilot.h). */
#include "member/member_autopilot.h"

#include "setting/setting.h"

#define AUTOPILOT_SETTING BYTES_LITERAL(SETTING_OF_CLUSTER "pilot")

static void write_autopilot(struct writer *w, const struct member_pilot *autopilot)
{
    write_u8(w, autopilot->removes_dead ? 1 : 0);
    write_u32(w, autopilot->voters_min);
    write_u64(w, autopilot->settling_ms);
    write_u32(w, autopilot->trailing_max);
    write_u64(w, autopilot->contact_ms);
    write_u8(w, autopilot->no_migration ? 1 : 0);
    write_blob(w, autopilot->zone_tag);
    write_blob(w, autopilot->version_tag);
    write_u64(w, autopilot->modify_index);
}

static bool read_autopilot(struct reader *r, struct member_pilot *autopilot)
{
    autopilot->removes_dead = read_u8(r) != 0;
    autopilot->voters_min = read_u32(r);
    autopilot->settling_ms = read_u64(r);
    autopilot->trailing_max = read_u32(r);
    autopilot->contact_ms = read_u64(r);
    autopilot->no_migration = read_u8(r) != 0;
    autopilot->zone_tag = read_blob(r, MEMBER_AUTOPILOT_TAG_MAX);
    autopilot->version_tag = read_blob(r, MEMBER_AUTOPILOT_TAG_MAX);
    autopilot->modify_index = read_u64(r);
    return apply_body_whole(r);
}

enum err member_autopilot_encode(const struct member_pilot *autopilot, bool compares,
                                 struct buf *to)
{
    struct writer w = writer_of(to);
    if (autopilot->zone_tag.len > MEMBER_AUTOPILOT_TAG_MAX ||
        autopilot->version_tag.len > MEMBER_AUTOPILOT_TAG_MAX) {
        return ERR_TOO_LARGE;
    }
    write_u8(&w, APPLY_BODY_VERSION);
    write_u8(&w, compares ? 1 : 0);
    write_autopilot(&w, autopilot);
    return w.err;
}

enum err member_pilot_get(struct table_txn *txn, struct member_pilot *ret_autopilot)
{
    static const struct member_pilot unset = {
        .trailing_max = 250, .contact_ms = 2000, .modify_index = 1};
    struct member_pilot autopilot;
    struct bytes value = {NULL, 0};
    enum err err = setting_text(txn, AUTOPILOT_SETTING, &value);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct reader r = reader_of(value);
    *ret_autopilot = err == ERR_OK && read_autopilot(&r, &autopilot) ? autopilot : unset;
    return ERR_OK;
}

enum err member_pilot_apply(struct apply *a, struct reader *r)
{
    struct member_pilot wanted;
    struct member_pilot stored;
    bool compares = read_u8(r) != 0;
    if (!read_autopilot(r, &wanted)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the member command is malformed");
    }
    enum err err = member_pilot_get(a->txn, &stored);
    if (err != ERR_OK || (compares && wanted.modify_index != stored.modify_index)) {
        return err;
    }
    struct buf value;
    buf_init(&value, SETTING_VALUE_MAX);
    struct writer w = writer_of(&value);
    wanted.modify_index = a->index;
    write_autopilot(&w, &wanted);
    err = w.err;
    if (err == ERR_OK) {
        err = setting_store(a, AUTOPILOT_SETTING, buf_bytes(&value));
    }
    buf_done(&value);
    return err;
}
