/* Compresses the points of one series without loss.
 *
 * Scrapes happen at regular intervals on whole milliseconds, and counters are integers that rise at
 * a fairly steady rate. Each time and value is therefore stored as its deviation from the straight
 * line through the previous two (delta-of-delta encoding, as used for timestamps in Pelkonen and
 * others, "Gorilla", 2015). Points in reverse order compress equally well. Any other order works
 * too, but takes more space.
 *
 *   point  = time number | value number
 *   number = varint of 2 * zigzag(deviation), for an integer
 *            or the byte 1 followed by the raw bits as u64, otherwise */
#include "logql_promql_eval/metric_eval_priv.h"

#include "bytes/word.h"

enum {
    NS_OF_MS = 1000000,
    NUMBER_IS_RAW = 1,
    /* integers are below 2^53, so each of the two deviations takes at most 9 bytes */
    POINT_BYTES_MAX = 18
};

static void update_predictor(struct linear_predictor *predictor, uint64_t deviation)
{
    predictor->stride += deviation;
    predictor->last += predictor->stride;
}

static void pack_integer(struct writer *to, struct linear_predictor *predictor, int64_t number)
{
    uint64_t deviation = (uint64_t)number - predictor->last - predictor->stride;
    write_varint(to, 2 * zigzag_encode(deviation));
    update_predictor(predictor, deviation);
}

static void pack_uncompressed_number(struct writer *to, const void *bits)
{
    write_u8(to, NUMBER_IS_RAW);
    write_u64(to, get_u64(bits));
}

/* Decodes one number. For an integer, stores it in `predictor->last` and returns true. Otherwise
 * writes the 8 raw bytes to `raw` and returns false. */
static bool unpack_number(struct reader *from, struct linear_predictor *predictor, void *raw)
{
    uint64_t head = read_varint(from);
    if (head == NUMBER_IS_RAW) {
        put_u64(raw, read_u64(from));
        return false;
    }
    update_predictor(predictor, zigzag_decode(head / 2));
    return true;
}

size_t metric_eval_pack_extra_bytes_needed(const struct compressed_points *pack)
{
    const struct buf *bytes = &pack->bytes;
    return bytes->cap - bytes->len < POINT_BYTES_MAX ? bytes->cap / 16 + POINT_BYTES_MAX : 0;
}

void metric_eval_pack_point(struct metric_evaluation *evaluation, struct compressed_points *pack,
                            struct metric_eval_point point)
{
    size_t cap = pack->bytes.cap;
    /* limit the growth; by default the buffer would double */
    pack->bytes.max = cap + metric_eval_pack_extra_bytes_needed(pack);
    CHECK_OK(buf_reserve(&pack->bytes, POINT_BYTES_MAX));
    evaluation->arrays_bytes += pack->bytes.cap - cap;
    struct writer to = writer_of(&pack->bytes);
    if (point.time % NS_OF_MS == 0) {
        pack_integer(&to, &pack->time, point.time / NS_OF_MS);
    } else {
        pack_uncompressed_number(&to, &point.time);
    }
    if (fabs(point.value) < 0x1p53 &&
        metric_eval_compare_doubles((double)(int64_t)point.value, point.value) == 0) {
        pack_integer(&to, &pack->value, (int64_t)point.value);
    } else {
        pack_uncompressed_number(&to, &point.value);
    }
    CHECK(to.err == ERR_OK);
    pack->count++;
}

void metric_eval_pack_rewind(struct compressed_points *pack)
{
    pack->time = pack->value = (struct linear_predictor){0};
    pack->read = 0;
}

struct metric_eval_point metric_eval_unpack_point(struct compressed_points *pack)
{
    CHECK(pack->count > 0);
    struct reader from = reader_of(bytes_from(buf_bytes(&pack->bytes), pack->read));
    struct metric_eval_point point = {0};
    if (unpack_number(&from, &pack->time, &point.time)) {
        point.time = (int64_t)pack->time.last * NS_OF_MS;
    }
    if (unpack_number(&from, &pack->value, &point.value)) {
        point.value = (double)(int64_t)pack->value.last;
    }
    pack->read = pack->bytes.len - reader_left(&from);
    if (--pack->count == 0) {
        buf_clear(&pack->bytes);
        metric_eval_pack_rewind(pack);
    }
    return point;
}
