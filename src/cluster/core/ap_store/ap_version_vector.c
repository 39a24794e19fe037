/* Implements version vectors and sets of node ids, including their encoding
 * (ap_version_vector_priv.h). */
#include "ap_store/ap_version_vector_priv.h"
#include "mem/mem.h"

enum {
    /* flag in a line's count byte: the `past_gap` write follows the spans */
    LINE_HAS_PAST_GAP = 0x80
};

bool ap_node_set_is_empty(const struct ap_node_set *set)
{
    const struct ap_node_set none = {{0}};
    return memcmp(set, &none, sizeof(none)) == 0;
}

void ap_node_set_write(struct writer *w, const struct ap_node_set *set)
{
    const uint8_t *bits = (const uint8_t *)set->bits;
    size_t len = sizeof(set->bits);
    while (len > 0 && bits[len - 1] == 0) {
        len--;
    }
    write_blob(w, bytes_of(bits, len));
}

void ap_node_set_read(struct reader *r, struct ap_node_set *ret_set)
{
    struct bytes bits = read_blob(r, sizeof(ret_set->bits));
    *ret_set = (struct ap_node_set){{0}};
    bytes_copy(ret_set->bits, bits);
}

void ap_vector_clear(struct ap_version_vector *vector)
{
    mem_free(vector->lines);
    *vector = (struct ap_version_vector){0};
}

void ap_vector_copy(struct ap_version_vector *vector, const struct ap_version_vector *other)
{
    ap_vector_clear(vector);
    if (other->count > 0) {
        const size_t size = other->count * sizeof(*other->lines);
        *vector = *other;
        vector->lines = memcpy(mem_alloc(size), other->lines, size);
    }
}

const struct ap_version_vector_entry *
ap_vector_entry_of_owner(const struct ap_version_vector *vector, uint32_t owner)
{
    static const struct ap_version_vector_entry empty;
    return vector->place[owner] != 0 ? &vector->lines[vector->place[owner] - 1] : &empty;
}

static struct ap_version_vector_entry *get_or_add_owner_entry(struct ap_version_vector *vector,
                                                              uint32_t owner)
{
    CHECK(owner >= 1 && owner <= AP_NODE_MAX);
    if (vector->place[owner] == 0) {
        vector->lines = mem_resize(vector->lines, (vector->count + 1) * sizeof(*vector->lines));
        vector->lines[vector->count++] = (struct ap_version_vector_entry){.owner = owner};
        vector->place[owner] = (uint8_t)vector->count;
    }
    return &vector->lines[vector->place[owner] - 1];
}

uint64_t ap_owner_counter_of_incarnation(const struct ap_version_vector_entry *line,
                                         uint64_t incarnation)
{
    for (uint32_t i = line->count; i > 0; i--) {
        if (line->spans[i - 1].incarnation == incarnation) {
            return line->spans[i - 1].counter;
        }
    }
    return incarnation <= line->floor ? UINT64_MAX : 0;
}

/* Returns the index of the span to evict from a full line. The incarnation just above the floor is
 * kept: it was running when removals were last forgotten, and nothing else shows that its writes
 * were seen. */
static uint32_t choose_span_to_evict(const struct ap_version_vector_entry *line)
{
    return line->spans[0].incarnation == line->floor + 1 ? 1 : 0;
}

static bool is_incarnation_too_old(const struct ap_version_vector_entry *line, uint64_t incarnation)
{
    return line->count == AP_INCARNATIONS && incarnation != line->floor + 1 &&
           incarnation < line->spans[choose_span_to_evict(line)].incarnation;
}

bool ap_vector_entry_covers(const struct ap_version_vector_entry *line,
                            const struct ap_version_vector_entry *other)
{
    for (uint32_t i = 0; i < other->count; i++) {
        if (ap_owner_counter_of_incarnation(line, other->spans[i].incarnation) <
                other->spans[i].counter &&
            !is_incarnation_too_old(line, other->spans[i].incarnation)) {
            return false;
        }
    }
    return line->floor >= other->floor;
}

bool ap_vector_has_write(const struct ap_version_vector *vector, struct ap_write_id dot)
{
    return ap_owner_counter_of_incarnation(ap_vector_entry_of_owner(vector, dot.owner),
                                           dot.incarnation) >= dot.counter;
}

bool ap_vector_covers(const struct ap_version_vector *vector, const struct ap_version_vector *other)
{
    for (uint32_t i = 0; i < other->count; i++) {
        if (!ap_vector_entry_covers(ap_vector_entry_of_owner(vector, other->lines[i].owner),
                                    &other->lines[i])) {
            return false;
        }
    }
    return true;
}

static void raise_incarnation_floor(struct ap_version_vector_entry *line, uint64_t floor)
{
    if (floor <= line->floor) {
        return;
    }
    uint32_t below = 0;
    while (below < line->count && line->spans[below].incarnation <= floor) {
        below++;
    }
    line->floor = floor;
    line->count -= below;
    memmove(line->spans, line->spans + below, line->count * sizeof(line->spans[0]));
}

bool ap_vector_cover_older_incarnations(struct ap_version_vector *vector, uint32_t owner,
                                        uint64_t incarnation)
{
    struct ap_version_vector_entry *line = get_or_add_owner_entry(vector, owner);
    const bool grows = line->floor < incarnation - 1;
    raise_incarnation_floor(line, incarnation - 1);
    return grows;
}

bool ap_vector_add_write(struct ap_version_vector *vector, struct ap_write_id dot)
{
    if (ap_vector_has_write(vector, dot) ||
        is_incarnation_too_old(ap_vector_entry_of_owner(vector, dot.owner), dot.incarnation)) {
        return false;
    }
    struct ap_version_vector_entry *line = get_or_add_owner_entry(vector, dot.owner);
    uint32_t at = line->count;
    while (at > 0 && line->spans[at - 1].incarnation > dot.incarnation) {
        at--;
    }
    if (at > 0 && line->spans[at - 1].incarnation == dot.incarnation) {
        line->spans[at - 1].counter = dot.counter;
        return false;
    }
    if (line->count == AP_INCARNATIONS) {
        const uint32_t drop = choose_span_to_evict(line);
        line->count--;
        memmove(line->spans + drop, line->spans + drop + 1,
                (line->count - drop) * sizeof(line->spans[0]));
        at -= at > drop ? 1 : 0;
    }
    memmove(line->spans + at + 1, line->spans + at, (line->count - at) * sizeof(line->spans[0]));
    line->spans[at] = (struct ap_incarnation_span){dot.incarnation, dot.counter};
    line->count++;
    return true;
}

static struct ap_write_id last_write_id_of_span(const struct ap_version_vector_entry *line,
                                                struct ap_incarnation_span span)
{
    return (struct ap_write_id){line->owner, span.incarnation, span.counter};
}

static bool is_later_span(struct ap_incarnation_span a, struct ap_incarnation_span b)
{
    return a.incarnation != b.incarnation ? a.incarnation > b.incarnation : a.counter > b.counter;
}

static bool owner_has_write_past_gap(const struct ap_version_vector_entry *line)
{
    return ap_owner_counter_of_incarnation(line, line->past_gap.incarnation) <
           line->past_gap.counter;
}

static uint64_t hash_span(uint64_t hash, struct ap_incarnation_span span)
{
    return hash_u64(hash_u64(hash ^ span.incarnation) ^ span.counter);
}

uint64_t ap_vector_entry_hash(const struct ap_version_vector_entry *line)
{
    uint64_t hash = hash_u64(hash_u64(line->owner | line->count << 8) ^ line->floor);
    for (uint32_t i = 0; i < line->count; i++) {
        hash = hash_span(hash, line->spans[i]);
    }
    return owner_has_write_past_gap(line) ? hash_span(hash, line->past_gap) : hash;
}

bool ap_vector_add_out_of_order(struct ap_version_vector *vector, struct ap_write_id dot)
{
    const struct ap_incarnation_span span = {dot.incarnation, dot.counter};
    if (ap_vector_has_write(vector, dot) ||
        !is_later_span(span, ap_vector_entry_of_owner(vector, dot.owner)->past_gap)) {
        return false;
    }
    get_or_add_owner_entry(vector, dot.owner)->past_gap = span;
    return true;
}

bool ap_vector_merge_out_of_order(struct ap_version_vector *vector,
                                  const struct ap_version_vector *other)
{
    bool grew = false;
    for (uint32_t i = 0; i < other->count; i++) {
        grew |= ap_vector_add_out_of_order(
            vector, last_write_id_of_span(&other->lines[i], other->lines[i].past_gap));
    }
    return grew;
}

struct ap_write_id ap_owner_newest_write(const struct ap_version_vector_entry *line)
{
    const struct ap_incarnation_span covered =
        line->count > 0 ? line->spans[line->count - 1]
                        : (struct ap_incarnation_span){line->floor, UINT64_MAX};
    return last_write_id_of_span(line,
                                 is_later_span(line->past_gap, covered) ? line->past_gap : covered);
}

bool ap_vector_merge(struct ap_version_vector *vector, const struct ap_version_vector *other)
{
    bool grew = false;
    for (uint32_t i = 0; i < other->count; i++) {
        const struct ap_version_vector_entry *line = &other->lines[i];
        raise_incarnation_floor(get_or_add_owner_entry(vector, line->owner), line->floor);
        for (uint32_t j = 0; j < line->count; j++) {
            grew |= ap_vector_add_write(vector, last_write_id_of_span(line, line->spans[j]));
        }
    }
    (void)ap_vector_merge_out_of_order(vector, other);
    return grew;
}

static void write_vector_span(struct writer *w, struct ap_incarnation_span span)
{
    write_u64(w, span.incarnation);
    write_varint(w, span.counter);
}

void ap_vector_write(struct writer *w, const struct ap_version_vector *vector)
{
    write_u8(w, (uint8_t)vector->count);
    for (uint32_t i = 0; i < vector->count; i++) {
        const struct ap_version_vector_entry *line = &vector->lines[i];
        write_u8(w, (uint8_t)line->owner);
        write_varint(w, line->floor);
        write_u8(w,
                 (uint8_t)(line->count | (owner_has_write_past_gap(line) ? LINE_HAS_PAST_GAP : 0)));
        for (uint32_t j = 0; j < line->count; j++) {
            write_vector_span(w, line->spans[j]);
        }
        if (owner_has_write_past_gap(line)) {
            write_vector_span(w, line->past_gap);
        }
    }
}

static bool read_vector_span(struct reader *r, uint64_t above, struct ap_incarnation_span *span)
{
    span->incarnation = read_u64(r);
    span->counter = read_varint(r);
    return span->incarnation > above && span->counter != 0 &&
           (span->incarnation | span->counter) < AP_NUMBER_LIMIT;
}

static bool read_owner_versions(struct reader *r, struct ap_version_vector_entry *line)
{
    uint64_t before = line->floor = read_varint(r);
    const uint32_t byte = read_u8(r);
    const uint32_t count = byte & ~(uint32_t)LINE_HAS_PAST_GAP;
    if (count > AP_INCARNATIONS) {
        return false;
    }
    for (line->count = 0; line->count < count; line->count++) {
        struct ap_incarnation_span *span = &line->spans[line->count];
        if (!read_vector_span(r, before, span)) {
            return false;
        }
        before = span->incarnation;
    }
    return before < AP_NUMBER_LIMIT &&
           (byte == count || read_vector_span(r, line->floor, &line->past_gap));
}

bool ap_vector_read(struct reader *r, struct ap_version_vector *vector)
{
    ap_vector_clear(vector);
    for (uint32_t left = read_u8(r); left > 0; left--) {
        uint32_t owner = read_u8(r);
        if (owner == 0 || vector->place[owner] != 0 ||
            !read_owner_versions(r, get_or_add_owner_entry(vector, owner))) {
            return false;
        }
    }
    return reader_ok(r);
}
