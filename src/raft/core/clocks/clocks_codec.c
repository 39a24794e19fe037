/* Clocks: the messages between nodes and the file `clock`. Integers are little-endian, and times
 * are microseconds.
 *
 *   message = kind u8 | confirmed u8 | the requester's uptime i64 | cluster time i64 |
 *             the machine's wall clock i64 | the floor of cluster time i64 |
 *             later versions may append
 *
 * A request has only the kind and the uptime. docs/internals/disk-format.md describes the file. */
#include "clocks/clocks.h"

#include "check/check.h"
#include "crc/crc32c.h"

#include <string.h>

/* Larger values are rejected, so that sums of a few times cannot overflow. */
#define TIME_MAX_US (INT64_C(1) << 59)

enum {
    REQUEST = 1,
    RESPONSE = 2,
    ROUND_TRIP_MAX_US = 1000000, /* a slower response, as after a pause, is too imprecise to use */
    NOISE_US = 20000,            /* tolerated difference between synchronized clocks */
    FILE_VERSION = 1,
    LEAD_BYTES = 4 + 8,
    CRC_BYTES = 4
};

static int64_t read_time(struct reader *r, bool *is_valid)
{
    const int64_t time = (int64_t)read_u64(r);
    *is_valid = *is_valid && time > -TIME_MAX_US && time < TIME_MAX_US;
    return time;
}

/* ---- messages -------------------------------------------------------------------------------- */

void clocks_encode_request(struct clocks_uptime_and_wall_time now,
                           uint8_t dest[CLOCKS_MESSAGE_BYTES])
{
    memset(dest, 0, CLOCKS_MESSAGE_BYTES);
    dest[0] = REQUEST;
    put_u64(dest + 2, (uint64_t)now.uptime_us);
}

enum err clocks_handle_message(struct cluster_clock_sync *clocks,
                               struct clocks_uptime_and_wall_time now, uint32_t from,
                               struct bytes message, uint8_t response[CLOCKS_MESSAGE_BYTES],
                               bool *ret_responds)
{
    CHECK(from < CLOCKS_NODES && from != clocks->self);
    struct reader r = reader_of(message);
    bool is_valid = true;
    const uint8_t kind = read_u8(&r);
    const bool is_confirmed = read_u8(&r) != 0;
    const int64_t requested_us = read_time(&r, &is_valid);
    const int64_t cluster_us = read_time(&r, &is_valid);
    const int64_t wall_us = read_time(&r, &is_valid);
    const int64_t floor_us = read_time(&r, &is_valid);
    if (!reader_ok(&r) || !is_valid || (kind != REQUEST && kind != RESPONSE)) {
        return ERR_BAD_INPUT;
    }
    const int64_t round_trip_us = now.uptime_us - requested_us;
    *ret_responds = kind == REQUEST;
    if (kind == REQUEST) {
        response[0] = RESPONSE;
        response[1] = clocks->is_confirmed ? 1 : 0;
        put_u64(response + 2, (uint64_t)requested_us);
        put_u64(response + 10, (uint64_t)(now.uptime_us + clocks->cluster_base));
        put_u64(response + 18, (uint64_t)now.wall_us);
        put_u64(response + 26, (uint64_t)(now.uptime_us + clocks->estimate_floor_base));
    } else if (round_trip_us >= 0 && round_trip_us <= ROUND_TRIP_MAX_US) {
        const int64_t read_at_us = requested_us + round_trip_us / 2;
        struct clocks_peer *peer = &clocks->nodes[from];
        peer->has_sample = true;
        peer->is_confirmed = is_confirmed;
        peer->cluster_base = cluster_us - read_at_us;
        peer->floor_base = floor_us - read_at_us;
        peer->wall_base = wall_us - read_at_us;
        peer->error_us = round_trip_us / 2 + NOISE_US;
    }
    return ERR_OK;
}

/* ---- the file -------------------------------------------------------------------------------- */

enum err clocks_encode_state_file(const struct cluster_clock_sync *clocks,
                                  struct clocks_uptime_and_wall_time now, struct buf *to)
{
    CHECK(clocks->is_confirmed);
    const size_t begin = to->len;
    struct writer w = writer_of(to);
    write_u8(&w, FILE_VERSION);
    write_u64(&w, clocks->boot_id);
    write_u64(&w, (uint64_t)now.uptime_us);
    write_u64(&w, (uint64_t)now.wall_us);
    write_u64(&w, (uint64_t)(now.uptime_us + clocks->cluster_base));
    write_u64(&w, (uint64_t)(now.uptime_us + clocks->wall_base));
    write_u64(&w, (uint64_t)clocks->offset_ms);
    for (size_t i = 0; i < clocks->lead_count; i++) {
        write_u32(&w, clocks->leads[i].group);
        write_u64(&w, clocks->leads[i].lead_ms);
    }
    if (w.err == ERR_OK) {
        write_u32(&w, crc32c(0, to->data + begin, to->len - begin));
    }
    return w.err;
}

static bool has_good_checksum(struct bytes file)
{
    return file.len >= CRC_BYTES &&
           get_u32(file.data + file.len - CRC_BYTES) == crc32c(0, file.data, file.len - CRC_BYTES);
}

enum err clocks_restore_from_state_file(struct cluster_clock_sync *clocks,
                                        struct clocks_uptime_and_wall_time now, struct bytes file)
{
    if (!has_good_checksum(file)) {
        return ERR_CORRUPT;
    }
    struct reader r = reader_of(bytes_of(file.data, file.len - CRC_BYTES));
    bool is_valid = read_u8(&r) == FILE_VERSION;
    const uint64_t boot_id = read_u64(&r);
    const int64_t uptime_us = read_time(&r, &is_valid);
    const int64_t machine_us = read_time(&r, &is_valid);
    const int64_t cluster_us = read_time(&r, &is_valid);
    const int64_t wall_us = read_time(&r, &is_valid);
    const int64_t offset_ms = read_time(&r, &is_valid);
    if (!reader_ok(&r) || !is_valid || reader_left(&r) % LEAD_BYTES != 0) {
        return ERR_CORRUPT;
    }
    /* If the machine has not rebooted, the uptime shows exactly how long the process was
     * stopped. */
    clocks->is_confirmed = boot_id != 0 && boot_id == clocks->boot_id && uptime_us <= now.uptime_us;
    clocks->estimate_floor_base = cluster_us - now.uptime_us;
    clocks->estimate_shift_us = cluster_us - machine_us;
    clocks->cluster_base = cluster_us - (clocks->is_confirmed ? uptime_us : now.uptime_us);
    clocks->wall_base = clocks->cluster_base + (wall_us - cluster_us);
    clocks->offset_ms = offset_ms;
    while (reader_left(&r) > 0) {
        const uint32_t group = read_u32(&r);
        clocks_set_group_time_ahead(clocks, group, read_u64(&r));
    }
    return ERR_OK;
}
