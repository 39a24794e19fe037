/* Parses the time of `flotilla backups restore --at`. See wal_chain.h. */
#include "wal_chain/wal_chain.h"

#include "text/text.h"

enum {
    TIME_TEXT_MAX = 64,
    DATE_LEN = 10,
    MINUTES_END = 16
};

static bool strip_suffix(struct bytes *text, const char *suffix)
{
    const size_t len = text->len - min_u64(text->len, strlen(suffix));
    const bool has = bytes_eq_nocase(bytes_from(*text, len), bytes_of_str(suffix));
    *text = has ? text_trim(bytes_of(text->data, len)) : *text;
    return has;
}

static bool parse_age(struct bytes text, uint64_t *ret_ms)
{
    static const struct {
        const char *name;
        uint64_t ms;
    } UNITS[] = {{"second", 1000},  {"minute", 60000},         {"min", 60000},
                 {"hour", 3600000}, {"day", WAL_CHAIN_DAY_MS}, {"d", WAL_CHAIN_DAY_MS}};

    if (text_parse_duration_ms(text, ret_ms) == ERR_OK) {
        return true;
    }
    (void)strip_suffix(&text, "s");
    for (size_t i = 0; i < COUNT_OF(UNITS); i++) {
        uint64_t count = 0;
        if (strip_suffix(&text, UNITS[i].name)) {
            const bool is_valid = text_parse_u64(text, &count) == ERR_OK && count <= UINT32_MAX;
            *ret_ms = count * UNITS[i].ms;
            return is_valid;
        }
    }
    return false;
}

/* Accepts what people and PostgreSQL write: a space before the time or the zone, no seconds, and an
 * offset without minutes or without a colon. */
static bool parse_date_and_time(struct bytes text, clk_ms *ret_time_ms)
{
    uint8_t space[2 * TIME_TEXT_MAX];
    struct buf standard = {.data = space, .cap = sizeof(space), .max = sizeof(space)};
    struct writer w = writer_of(&standard);
    const bool is_utc = strip_suffix(&text, "UTC") || strip_suffix(&text, "Z");
    if (text.len < MINUTES_END || text.len > TIME_TEXT_MAX ||
        (text.data[DATE_LEN] != ' ' && text.data[DATE_LEN] != 'T')) {
        return false;
    }
    struct bytes time = bytes_from(text, DATE_LEN + 1);
    const size_t sign = min_u64(bytes_find(time, '+'), bytes_find(time, '-'));
    const struct bytes offset = bytes_from(time, sign);
    const struct bytes hours = bytes_of(offset.data, min_u64(offset.len, 3));
    struct bytes minutes = bytes_from(offset, hours.len);
    minutes = bytes_from(minutes, bytes_has_prefix(minutes, BYTES_LITERAL(":")) ? 1 : 0);
    time = text_trim(bytes_of(time.data, sign));
    write_raw(&w, bytes_of(text.data, DATE_LEN));
    write_u8(&w, 'T');
    write_raw(&w, time);
    write_raw(&w, bytes_of_str(time.len == MINUTES_END - DATE_LEN - 1 ? ":00" : ""));
    write_raw(&w, hours);
    write_raw(&w, bytes_of_str(is_utc ? "Z" : (minutes.len > 0 ? ":" : ":00")));
    write_raw(&w, minutes);
    return is_utc != (offset.len > 0) && w.err == ERR_OK &&
           text_parse_utc(buf_bytes(&standard), ret_time_ms) == ERR_OK;
}

bool wal_time_parse(struct bytes text, clk_ms now_ms, clk_ms *ret_time_ms)
{
    uint64_t age_ms = 0;
    text = text_trim(text);
    if (!strip_suffix(&text, " ago")) {
        return parse_date_and_time(text, ret_time_ms);
    }
    if (!parse_age(text, &age_ms) || age_ms > now_ms) {
        return false;
    }
    *ret_time_ms = now_ms - age_ms;
    return true;
}
