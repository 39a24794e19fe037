/* Encodes and decodes circuit breaker reports. */
#include "breaker_report/breaker_report.h"

#include "map/map.h"

uint64_t breaker_name_hash(struct bytes host)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < host.len; i++) {
        hash = hash_u64(hash + (host.data[i] | 0x20u));
    }
    return hash;
}

static uint32_t to_capped_ms(clk_ns time)
{
    uint64_t ms = time / CLK_MS(1);
    return ms < UINT32_MAX ? (uint32_t)ms : UINT32_MAX;
}

void breaker_said_encode(const struct breaker_said *report, uint8_t to[BREAKER_SAID_BYTES])
{
    to[0] = report->state;
    to[1] = report->order;
    to[2] = report->cause;
    to[3] = report->trips;
    put_u32(to + 4, to_capped_ms(report->age));
    put_u32(to + 8, to_capped_ms(report->left));
    for (size_t i = 0; i < BREAKER_RESULTS; i++) {
        put_u32(to + 12 + 4 * i, report->results[i]);
    }
    to[28] = report->wanted ? 1 : 0;
    put_u64(to + 29, report->name);
}

enum err breaker_said_decode(struct bytes from, struct breaker_said *ret_report)
{
    struct reader r = reader_of(from);
    struct breaker_said report = {.state = read_u8(&r)};
    report.order = read_u8(&r);
    report.cause = read_u8(&r);
    report.trips = read_u8(&r);
    report.age = CLK_MS(read_u32(&r));
    report.left = CLK_MS(read_u32(&r));
    for (size_t i = 0; i < BREAKER_RESULTS; i++) {
        report.results[i] = read_u32(&r);
    }
    report.wanted = read_u8(&r) != 0;
    /* Reports from nodes at feature level 1 end before the name. */
    report.name = reader_left(&r) > 0 ? read_u64(&r) : 0;
    if (!reader_ok(&r) || report.state > BREAKER_HALF_OPEN ||
        report.order > BREAKER_FORCED_CLOSED || report.cause > BREAKER_BY_ANSWERS) {
        return ERR_BAD_INPUT;
    }
    *ret_report = report;
    return ERR_OK;
}
