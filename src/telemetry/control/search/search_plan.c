/* Plans which log files a search reads, and in which order; see search_plan.h. After sorting, all
 * copies of a file are adjacent, with the origin node's copy first. */
#include "search/search_plan.h"

#include <stdlib.h>

enum {
    AGENDA_UNIT_BYTES = 41
};

void agenda_write_unit(const struct logstore_unit_info *unit, struct writer *to)
{
    write_u64(to, unit->origin);
    write_u64(to, unit->number);
    write_u64(to, (uint64_t)unit->oldest);
    write_u64(to, (uint64_t)unit->newest);
    write_u8(to, unit->is_sealed);
    write_u64(to, unit->size);
}

struct logstore_unit_info agenda_read_unit(struct reader *from)
{
    struct logstore_unit_info unit = {.origin = read_u64(from)};
    unit.number = read_u64(from);
    unit.oldest = (int64_t)read_u64(from);
    unit.newest = (int64_t)read_u64(from);
    unit.is_sealed = read_u8(from) != 0;
    unit.size = read_u64(from);
    return unit;
}

void agenda_write_list(uint64_t storage_id, bool is_whole, const struct logstore_unit_info *units,
                       size_t count, struct writer *to)
{
    write_u64(to, storage_id);
    write_u8(to, is_whole);
    for (size_t i = 0; i < count && i <= AGENDA_STEPS_MAX; i++) {
        agenda_write_unit(&units[i], to);
    }
}

enum err agenda_add(struct agenda *agenda, uint8_t holder, struct bytes list)
{
    CHECK(holder < AGENDA_HOLDERS_MAX);
    struct reader from = reader_of(list);
    uint64_t storage_id = read_u64(&from);
    bool is_whole = read_u8(&from) != 0;
    if (!reader_ok(&from) || reader_left(&from) % AGENDA_UNIT_BYTES != 0) {
        return ERR_MISMATCH;
    }
    size_t count = agenda->count + reader_left(&from) / AGENDA_UNIT_BYTES;
    if (count > AGENDA_STEPS_MAX) {
        return ERR_TOO_LARGE;
    }
    agenda->steps = mem_resize(agenda->steps, (count + 1) * sizeof(*agenda->steps));
    while (agenda->count < count) {
        struct logstore_unit_info unit = agenda_read_unit(&from);
        agenda->steps[agenda->count++] = (struct agenda_step){
            .unit = unit, .holder = holder, .is_origin = is_whole && unit.origin == storage_id};
    }
    return ERR_OK;
}

static bool agenda_are_copies(const struct agenda_step *a, const struct agenda_step *b)
{
    return a->unit.origin == b->unit.origin && a->unit.number == b->unit.number;
}

static int agenda_compare(const void *left, const void *right)
{
    const struct agenda_step *a = left;
    const struct agenda_step *b = right;
    if (a->rank != b->rank) {
        return a->rank > b->rank ? -1 : 1;
    }
    if (a->unit.origin != b->unit.origin) {
        return a->unit.origin < b->unit.origin ? -1 : 1;
    }
    if (a->unit.number != b->unit.number) {
        return a->unit.number > b->unit.number ? -1 : 1;
    }
    return a->is_origin != b->is_origin ? b->is_origin - a->is_origin : a->holder - b->holder;
}

/* Returns the widest time range that the unit can have when it is read. The range of a segment is
 * unbounded, because the segment may grow and be sealed into a part before it is opened. */
static struct times agenda_times_at_most(const struct logstore_unit_info *unit)
{
    return unit->is_sealed ? (struct times){unit->oldest, unit->newest}
                           : (struct times){0, INT64_MAX};
}

/* Sets the rank and initial state of the steps, starting at index `first`, that read copies of the
 * same unit. Returns the number of these steps. */
static size_t agenda_rank_unit(struct agenda *agenda, size_t first, const struct query *query)
{
    struct agenda_step *steps = &agenda->steps[first];
    int64_t rank = INT64_MIN;
    size_t count = 0;
    for (; first + count < agenda->count && agenda_are_copies(&steps[0], &steps[count]); count++) {
        const struct logstore_unit_info *unit = &steps[count].unit;
        /* this rank also serves as `gather_input.horizon` */
        int64_t own = query->shape == QUERY_SERIES ? agenda_times_at_most(unit).to
                      : query->backward            ? unit->newest
                                                   : -1 - unit->oldest;
        rank = own > rank ? own : rank;
    }
    for (size_t i = 0; i < count; i++) {
        steps[i].rank = rank;
        steps[i].is_read = false;
        steps[i].state = i > 0 && steps[0].is_origin ? AGENDA_SPARE : AGENDA_DUE;
    }
    return count;
}

void agenda_sort(struct agenda *agenda, const struct query *query)
{
    agenda->first = 0;
    if (agenda->count == 0) {
        return;
    }
    qsort(agenda->steps, agenda->count, sizeof(*agenda->steps), agenda_compare);
    for (size_t i = 0; i < agenda->count;) {
        i += agenda_rank_unit(agenda, i, query);
    }
    qsort(agenda->steps, agenda->count, sizeof(*agenda->steps), agenda_compare);
}

bool agenda_step_matters(const struct agenda_step *step, struct times times)
{
    const struct times own = {step->unit.oldest, step->unit.newest};
    return !times_are_empty(times_common(own, times));
}

struct agenda_step *agenda_take(struct agenda *agenda, struct times times, uint64_t busy)
{
    for (size_t i = agenda->first; i < agenda->count && i < agenda->first + AGENDA_WINDOW; i++) {
        struct agenda_step *step = &agenda->steps[i];
        if (step->state != AGENDA_DUE) {
            continue;
        }
        if (!agenda_step_matters(step, times) || (agenda->lost >> step->holder & 1) != 0) {
            agenda_settle(agenda, step, false);
        } else if ((busy >> step->holder & 1) == 0) {
            step->state = AGENDA_TAKEN;
            return step;
        }
    }
    return NULL;
}

struct gather_input agenda_input(const struct agenda *agenda, const struct agenda_step *step)
{
    CHECK(step->state == AGENDA_TAKEN);
    struct gather_input input = {.times = agenda_times_at_most(&step->unit),
                                 .horizon = agenda->steps[agenda->first].rank};
    size_t at = (size_t)(step - agenda->steps);
    for (size_t i = at > AGENDA_WINDOW ? at - AGENDA_WINDOW : 0;
         i < agenda->count && i < at + AGENDA_WINDOW; i++) {
        input.is_again |= agenda->steps[i].is_read && agenda_are_copies(&agenda->steps[i], step);
    }
    return input;
}

void agenda_settle(struct agenda *agenda, struct agenda_step *step, bool is_sound)
{
    step->state = AGENDA_DONE;
    step->is_read = is_sound;
    for (struct agenda_step *copy = step + 1;
         copy < agenda->steps + agenda->count && copy->state == AGENDA_SPARE; copy++) {
        copy->state = is_sound ? AGENDA_DONE : AGENDA_DUE;
    }
    while (agenda->first < agenda->count && agenda->steps[agenda->first].state == AGENDA_DONE) {
        agenda->first++;
    }
}

void agenda_done(struct agenda *agenda)
{
    mem_free(agenda->steps);
}
