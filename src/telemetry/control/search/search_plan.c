/* Plans which log files a search reads, and in which order; see search_plan.h. After sorting, all
 * copies of a file are adjacent, with the origin node's copy first. */
#include "search/search_plan.h"

#include <stdlib.h>

enum {
    READ_PLAN_UNIT_BYTES = 41
};

void search_encode_log_file_info(const struct logstore_file_info *unit, struct writer *to)
{
    write_u64(to, unit->origin);
    write_u64(to, unit->number);
    write_u64(to, (uint64_t)unit->oldest);
    write_u64(to, (uint64_t)unit->newest);
    write_u8(to, unit->is_sealed);
    write_u64(to, unit->size);
}

struct logstore_file_info search_decode_log_file_info(struct reader *from)
{
    struct logstore_file_info unit = {.origin = read_u64(from)};
    unit.number = read_u64(from);
    unit.oldest = (int64_t)read_u64(from);
    unit.newest = (int64_t)read_u64(from);
    unit.is_sealed = read_u8(from) != 0;
    unit.size = read_u64(from);
    return unit;
}

void search_encode_log_file_list(uint64_t storage_id, bool is_whole,
                                 const struct logstore_file_info *units, size_t count,
                                 struct writer *to)
{
    write_u64(to, storage_id);
    write_u8(to, is_whole);
    for (size_t i = 0; i < count && i <= READ_PLAN_STEPS_MAX; i++) {
        search_encode_log_file_info(&units[i], to);
    }
}

enum err read_plan_add_node_file_list(struct read_plan *plan, uint8_t holder, struct bytes list)
{
    CHECK(holder < READ_PLAN_HOLDERS_MAX);
    struct reader from = reader_of(list);
    uint64_t storage_id = read_u64(&from);
    bool is_whole = read_u8(&from) != 0;
    if (!reader_ok(&from) || reader_left(&from) % READ_PLAN_UNIT_BYTES != 0) {
        return ERR_MISMATCH;
    }
    size_t count = plan->count + reader_left(&from) / READ_PLAN_UNIT_BYTES;
    if (count > READ_PLAN_STEPS_MAX) {
        return ERR_TOO_LARGE;
    }
    plan->steps = mem_resize(plan->steps, (count + 1) * sizeof(*plan->steps));
    while (plan->count < count) {
        struct logstore_file_info unit = search_decode_log_file_info(&from);
        plan->steps[plan->count++] = (struct log_file_read_step){
            .unit = unit, .holder = holder, .is_origin = is_whole && unit.origin == storage_id};
    }
    return ERR_OK;
}

static bool steps_read_same_log_file(const struct log_file_read_step *a,
                                     const struct log_file_read_step *b)
{
    return a->unit.origin == b->unit.origin && a->unit.number == b->unit.number;
}

static int compare_read_steps(const void *left, const void *right)
{
    const struct log_file_read_step *a = left;
    const struct log_file_read_step *b = right;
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
static struct search_time_range widest_time_range(const struct logstore_file_info *unit)
{
    return unit->is_sealed ? (struct search_time_range){unit->oldest, unit->newest}
                           : (struct search_time_range){0, INT64_MAX};
}

/* Sets the rank and initial state of the steps, starting at index `first`, that read copies of the
 * same unit. Returns the number of these steps. */
static size_t rank_replicas_of_log_file(struct read_plan *plan, size_t first,
                                        const struct prepared_query *query)
{
    struct log_file_read_step *steps = &plan->steps[first];
    int64_t rank = INT64_MIN;
    size_t count = 0;
    for (; first + count < plan->count && steps_read_same_log_file(&steps[0], &steps[count]);
         count++) {
        const struct logstore_file_info *unit = &steps[count].unit;
        /* this rank also serves as `file_search_result_to_merge.horizon` */
        int64_t own = query->kind == QUERY_SERIES ? widest_time_range(unit).to
                      : query->backward           ? unit->newest
                                                  : -1 - unit->oldest;
        rank = own > rank ? own : rank;
    }
    for (size_t i = 0; i < count; i++) {
        steps[i].rank = rank;
        steps[i].is_read = steps[i].is_corrupt = false;
        steps[i].state = i > 0 && steps[0].is_origin ? READ_STEP_FALLBACK : READ_STEP_DUE;
    }
    return count;
}

void read_plan_sort(struct read_plan *plan, const struct prepared_query *query)
{
    plan->first = 0;
    if (plan->count == 0) {
        return;
    }
    qsort(plan->steps, plan->count, sizeof(*plan->steps), compare_read_steps);
    for (size_t i = 0; i < plan->count;) {
        i += rank_replicas_of_log_file(plan, i, query);
    }
    qsort(plan->steps, plan->count, sizeof(*plan->steps), compare_read_steps);
}

bool read_step_overlaps_time_range(const struct log_file_read_step *step,
                                   struct search_time_range times)
{
    const struct search_time_range own = {step->unit.oldest, step->unit.newest};
    return !time_range_is_empty(time_range_intersect(own, times));
}

struct log_file_read_step *read_plan_start_next(struct read_plan *plan,
                                                struct search_time_range times, uint64_t busy)
{
    for (size_t i = plan->first; i < plan->count && i < plan->first + READ_PLAN_WINDOW; i++) {
        struct log_file_read_step *step = &plan->steps[i];
        if (step->state != READ_STEP_DUE) {
            continue;
        }
        if (!read_step_overlaps_time_range(step, times) || (plan->lost >> step->holder & 1) != 0) {
            read_plan_finish_step(plan, step, false);
        } else if ((busy >> step->holder & 1) == 0) {
            step->state = READ_STEP_STARTED;
            return step;
        }
    }
    return NULL;
}

struct file_search_result_to_merge
read_plan_build_merge_input(const struct read_plan *plan, const struct log_file_read_step *step)
{
    CHECK(step->state == READ_STEP_STARTED);
    struct file_search_result_to_merge input = {.times = widest_time_range(&step->unit),
                                                .horizon = plan->steps[plan->first].rank};
    size_t at = (size_t)(step - plan->steps);
    for (size_t i = at > READ_PLAN_WINDOW ? at - READ_PLAN_WINDOW : 0;
         i < plan->count && i < at + READ_PLAN_WINDOW; i++) {
        input.is_again |= plan->steps[i].is_read && steps_read_same_log_file(&plan->steps[i], step);
    }
    return input;
}

void read_plan_finish_step(struct read_plan *plan, struct log_file_read_step *step, bool succeeded)
{
    step->state = READ_STEP_DONE;
    step->is_read = succeeded;
    for (struct log_file_read_step *copy = step + 1;
         copy < plan->steps + plan->count && copy->state == READ_STEP_FALLBACK; copy++) {
        copy->state = succeeded ? READ_STEP_DONE : READ_STEP_DUE;
    }
    while (plan->first < plan->count && plan->steps[plan->first].state == READ_STEP_DONE) {
        plan->first++;
    }
}

static bool has_intact_copy(const struct read_plan *plan, size_t at)
{
    const struct log_file_read_step *corrupt = &plan->steps[at];
    for (size_t i = at > READ_PLAN_WINDOW ? at - READ_PLAN_WINDOW : 0;
         i < plan->count && i < at + READ_PLAN_WINDOW; i++) {
        const struct log_file_read_step *copy = &plan->steps[i];
        if (copy->is_read && steps_read_same_log_file(copy, corrupt) &&
            (copy->unit.is_sealed ||
             (!corrupt->unit.is_sealed && copy->unit.size >= corrupt->unit.size))) {
            return true;
        }
    }
    return false;
}

const struct logstore_file_info *read_plan_find_lost_file(const struct read_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        if (plan->steps[i].is_corrupt && !has_intact_copy(plan, i)) {
            return &plan->steps[i].unit;
        }
    }
    return NULL;
}

void read_plan_done(struct read_plan *plan)
{
    mem_free(plan->steps);
}
