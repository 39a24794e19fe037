/* Chooses the files of a query and finds its shared series. See series_query_plan.h. */
#include "series_query/series_query_plan.h"

static bool is_same_file(const struct metric_file *a, const struct metric_file *b)
{
    return a->unit.origin == b->unit.origin && a->unit.number == b->unit.number &&
           a->is_log_file == b->is_log_file;
}

static bool has_whole_origin(const struct series_member_plan *members, size_t member_count,
                             const struct metric_file *file)
{
    for (size_t i = 0; i < member_count; i++) {
        if (members[i].files.is_whole && members[i].files.storage_id == file->unit.origin) {
            return true;
        }
    }
    return false;
}

static bool has_replacement(const struct series_member_plan *members, size_t member_count,
                            const struct metric_file *failed)
{
    for (const struct series_member_plan *at = members; at < members + member_count; at++) {
        for (size_t i = 0; i < at->files.count; i++) {
            const struct metric_file *copy = &at->files.list[i];
            if (bitmap_has(at->chosen, i) && is_same_file(copy, failed) &&
                (copy->unit.is_sealed ||
                 (!failed->unit.is_sealed && copy->unit.size >= failed->unit.size))) {
                return true;
            }
        }
    }
    return false;
}

const struct series_failed_copy *series_plan_choose_files(struct series_member_plan *members,
                                                          size_t member_count,
                                                          const struct series_failed_copy *failed,
                                                          size_t failed_count)
{
    for (size_t number = 0; number < member_count; number++) {
        struct series_member_plan *member = &members[number];
        member->chosen = mem_alloc_array(bitmap_bytes(member->files.count), 1);
        for (size_t i = 0; i < member->files.count; i++) {
            const struct metric_file *file = &member->files.list[i];
            bool is_needed = file->unit.origin == member->files.storage_id ||
                             !has_whole_origin(members, member_count, file);
            bool has_failed = false;
            for (size_t k = 0; k < failed_count; k++) {
                is_needed |= is_same_file(file, &failed[k].file);
                has_failed |= is_same_file(file, &failed[k].file) && failed[k].member == number;
            }
            if (is_needed && !has_failed) {
                bitmap_set(member->chosen, i);
                member->chosen_count++;
            }
        }
    }
    for (size_t k = 0; k < failed_count; k++) {
        if (!has_replacement(members, member_count, &failed[k].file)) {
            return &failed[k];
        }
    }
    return NULL;
}

static bool read_hash(const struct series_member_plan *member, size_t index, uint64_t *ret_hash)
{
    if (index >= member->hashes.len / sizeof(uint64_t)) {
        return false;
    }
    *ret_hash = get_u64(member->hashes.data + index * sizeof(uint64_t));
    return true;
}

void series_plan_find_shared(struct series_member_plan *members, size_t member_count)
{
    size_t next[SERIES_QUERY_MEMBERS_MAX] = {0};
    for (size_t i = 0; i < member_count; i++) {
        members[i].shared =
            mem_alloc_array(bitmap_bytes(members[i].hashes.len / sizeof(uint64_t)), 1);
    }
    for (size_t holders = 1; holders > 0;) {
        uint64_t least = UINT64_MAX;
        uint64_t hash = 0;
        holders = 0;
        for (size_t i = 0; i < member_count; i++) {
            if (read_hash(&members[i], next[i], &hash) && hash <= least) {
                holders = hash < least ? 1 : holders + 1;
                least = hash;
            }
        }
        for (size_t i = 0; i < member_count; i++) {
            if (!read_hash(&members[i], next[i], &hash) || hash != least) {
                continue;
            }
            if (holders > 1) {
                bitmap_set(members[i].shared, next[i]);
                members[i].shared_count++;
            }
            next[i]++;
        }
    }
}

void series_member_plan_done(struct series_member_plan *member)
{
    mem_free(member->files.list);
    mem_free(member->chosen);
    buf_done(&member->hashes);
    mem_free(member->shared);
    *member = (struct series_member_plan){0};
}
