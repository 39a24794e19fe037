/* A folder for the files of a test's nodes: below TMPDIR, which ./test keeps in memory. */
#ifndef TEST_DIR_H
#define TEST_DIR_H

#include "test.h"

#include <stdio.h>
#include <stdlib.h>

/* Makes a new one, and writes its path. The caller removes it. */
static inline void test_make_dir(char *path, size_t size)
{
    const char *base = getenv("TMPDIR");
    int length = snprintf(path, size, "%s/flotilla-XXXXXX", base != NULL ? base : "/tmp");
    assert_in_range(length, 1, size - 1);
    assert_non_null(mkdtemp(path));
}

#endif
