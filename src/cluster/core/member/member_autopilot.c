/* Encodes, applies and reads the autopilot settings (member_autopilot.h). */
#include "member/member_autopilot.h"

#include "setting/setting.h"

#define PILOT_SETTING BYTES_LITERAL(SETTING_OF_CLUSTER "pilot")

static void write_pilot(struct writer *w, const struct member_pilot *pilot)
{
    write_u8(w, pilot->removes_dead ? 1 : 0);
    write_u32(w, pilot->voters_min);
    write_u64(w, pilot->settling_ms);
    write_u32(w, pilot->trailing_max);
    write_u64(w, pilot->contact_ms);
    write_u8(w, pilot->no_migration ? 1 : 0);
    write_blob(w, pilot->zone_tag);
    write_blob(w, pilot->version_tag);
    write_u64(w, pilot->modify_index);
}

static bool read_pilot(struct reader *r, struct member_pilot *pilot)
{
    pilot->removes_dead = read_u8(r) != 0;
    pilot->voters_min = read_u32(r);
    pilot->settling_ms = read_u64(r);
    pilot->trailing_max = read_u32(r);
    pilot->contact_ms = read_u64(r);
    pilot->no_migration = read_u8(r) != 0;
    pilot->zone_tag = read_blob(r, MEMBER_PILOT_TAG_MAX);
    pilot->version_tag = read_blob(r, MEMBER_PILOT_TAG_MAX);
    pilot->modify_index = read_u64(r);
    return apply_body_whole(r);
}

enum err member_pilot_encode(const struct member_pilot *pilot, bool compares, struct buf *to)
{
    struct writer w = writer_of(to);
    if (pilot->zone_tag.len > MEMBER_PILOT_TAG_MAX ||
        pilot->version_tag.len > MEMBER_PILOT_TAG_MAX) {
        return ERR_TOO_LARGE;
    }
    write_u8(&w, APPLY_BODY_VERSION);
    write_u8(&w, compares ? 1 : 0);
    write_pilot(&w, pilot);
    return w.err;
}

enum err member_pilot_get(struct table_txn *txn, struct member_pilot *ret_pilot)
{
    static const struct member_pilot unset = {
        .trailing_max = 250, .contact_ms = 2000, .modify_index = 1};
    struct member_pilot pilot;
    struct bytes value = {NULL, 0};
    enum err err = setting_text(txn, PILOT_SETTING, &value);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct reader r = reader_of(value);
    *ret_pilot = err == ERR_OK && read_pilot(&r, &pilot) ? pilot : unset;
    return ERR_OK;
}

enum err member_pilot_apply(struct apply *a, struct reader *r)
{
    struct member_pilot wanted;
    struct member_pilot stored;
    bool compares = read_u8(r) != 0;
    if (!read_pilot(r, &wanted)) {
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
    write_pilot(&w, &wanted);
    err = w.err;
    if (err == ERR_OK) {
        err = setting_store(a, PILOT_SETTING, buf_bytes(&value));
    }
    buf_done(&value);
    return err;
}
