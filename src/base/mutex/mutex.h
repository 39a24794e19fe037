/* Taking and giving back a mutex, which fails only by a programmer's error.
 *
 * Place: base; not for core and proto, which know no threads. */
#ifndef MUTEX_MUTEX_H
#define MUTEX_MUTEX_H

#include "check/check.h"

#include <pthread.h>

static inline void mutex_lock(pthread_mutex_t *mutex)
{
    int rc = pthread_mutex_lock(mutex);
    CHECK(rc == 0);
}

static inline void mutex_unlock(pthread_mutex_t *mutex)
{
    int rc = pthread_mutex_unlock(mutex);
    CHECK(rc == 0);
}

#endif
