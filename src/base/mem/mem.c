/* The process heap: allocation that never fails, because failing is fatal.
 *
 * Place: base. Nothing else of the program calls malloc and its family. */
#include "mem/mem.h"

#include "check/check.h"

#include <errno.h>
#include <malloc.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static _Noreturn void out_of_memory(size_t size)
{
    char action[64];
    if (size > SIZE_MAX / 2) {
        check_failed(__FILE__, __LINE__, "out of memory: a size has overflowed");
    }
    (void)snprintf(action, sizeof(action), "allocate %zu bytes", size);
    check_resource(ENOMEM, action);
    CHECK_UNREACHABLE();
}

void *mem_alloc(size_t size)
{
    CHECK(size > 0);
    void *memory = calloc(1, size);
    if (memory == NULL) {
        out_of_memory(size);
    }
    return memory;
}

/* Memory from the heap is cleared by writing; pages that are dropped read as zeros, too. */
static void *drop_pages(uint8_t *memory, size_t size)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    size_t before = (page - (uintptr_t)memory % page) % page;
    if (size >= before + page) {
        (void)madvise(memory + before, (size - before) / page * page, MADV_DONTNEED);
    }
    return memory;
}

void *mem_alloc_sparse(size_t size)
{
    return drop_pages(mem_alloc(size), size);
}

void *mem_alloc_aligned(size_t alignment, size_t size)
{
    CHECK(size > 0);
    CHECK(alignment >= 16 && (alignment & (alignment - 1)) == 0);
    if (size > SIZE_MAX - alignment) {
        out_of_memory(size);
    }
    /* C17 7.22.3.1: portable sizes are multiples of the alignment. */
    size_t rounded = (size + alignment - 1) & ~(alignment - 1);
    void *memory = aligned_alloc(alignment, rounded);
    if (memory == NULL) {
        out_of_memory(size);
    }
    return drop_pages(memset(memory, 0, rounded), rounded);
}

void *mem_alloc_array(size_t count, size_t size)
{
    size_t product;
    if (__builtin_mul_overflow(count, size, &product)) {
        out_of_memory(SIZE_MAX);
    }
    return mem_alloc(product == 0 ? 1 : product);
}

void *mem_resize(void *old, size_t size)
{
    CHECK(size > 0);
    void *memory = realloc(old, size);
    if (memory == NULL) {
        out_of_memory(size);
    }
    return memory;
}

void mem_share_heap(void)
{
    (void)mallopt(M_ARENA_MAX, 1); /* refused by sanitizers' heaps */
}

/* glibc does not give back the free end of any heap but the first. */
void mem_give_back(void)
{
    (void)malloc_trim(0);
}

char *mem_strdup(const char *text)
{
    return mem_dup_bytes(bytes_of_str(text));
}

char *mem_dup_bytes(struct bytes slice)
{
    CHECK(slice.len < SIZE_MAX);
    char *copy = mem_resize(NULL, slice.len + 1);
    if (slice.len > 0) {
        memcpy(copy, slice.data, slice.len);
    }
    copy[slice.len] = '\0';
    return copy;
}

void mem_free(void *memory)
{
    free(memory);
}
