/* Pools: objects of one size, recycled through a free list.
 *
 * Place: base. A free object's first bytes are the link to the next free one. Its second word is
 * a mark, so that only a suspected double release has to search the list. */
#include "mem/mem.h"

#include "check/check.h"
#include "mem/mem_priv.h"

struct __attribute__((may_alias)) free_object {
    struct free_object *next;
    const struct pool *mark;
};

void pool_init(struct pool *pool, size_t object_size, size_t live_max, size_t cached_max)
{
    CHECK(object_size > 0);
    CHECK(live_max > 0);
    *pool = (struct pool){
        .object_size = max_u64(object_size, sizeof(struct free_object)),
        .live_max = live_max,
        .cached_max = cached_max,
    };
}

void *pool_get(struct pool *pool)
{
    CHECK(pool->live <= pool->live_max);
    if (pool->live == pool->live_max) {
        return NULL;
    }
    pool->live++;
    struct free_object *object = pool->free_list;
    if (object == NULL) {
        object = mem_resize(NULL, pool->object_size);
    } else {
        CHECK(pool->cached > 0);
        pool->cached--;
        pool->free_list = object->next;
        MEM_ALLOW(object, pool->object_size);
    }
    object->mark = NULL;
    return object;
}

void pool_put(struct pool *pool, void *object)
{
    if (object == NULL) {
        return;
    }
    CHECK(pool->live > 0);
    pool->live--;
    struct free_object *freed = object;
    if (freed->mark == pool) {
        for (const struct free_object *at = pool->free_list; at != NULL; at = at->next) {
            CHECK(at != freed);
        }
    }
    if (pool->cached >= pool->cached_max) {
        mem_free(object);
        return;
    }
    *freed = (struct free_object){pool->free_list, pool};
    MEM_FORBID(freed + 1, pool->object_size - sizeof(*freed));
    pool->free_list = object;
    pool->cached++;
}

void pool_done(struct pool *pool)
{
    if (pool == NULL) {
        return;
    }
    CHECK(pool->live == 0);
    while (pool->free_list != NULL) {
        void *object = pool->free_list;
        memcpy(&pool->free_list, object, sizeof(void *));
        mem_free(object);
    }
    pool->cached = 0;
}
