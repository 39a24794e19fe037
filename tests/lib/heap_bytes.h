/* How much the program has allocated. */
#ifndef HEAP_BYTES_H
#define HEAP_BYTES_H

#include <malloc.h>

/* Of the sanitizers' allocators; those programs do not have mallinfo2's numbers. */
extern size_t __sanitizer_get_current_allocated_bytes(void) __attribute__((weak));

static inline size_t heap_bytes(void)
{
    return __sanitizer_get_current_allocated_bytes != NULL
               ? __sanitizer_get_current_allocated_bytes()
               : mallinfo2().uordblks + mallinfo2().hblkhd;
}

#endif
