/* Prepares the input of the fuzz targets that read tar archives. */
#ifndef TAR_INPUT_H
#define TAR_INPUT_H

#include "archive/tar.h"
#include "check/check.h"
#include "file/file.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

/* Corrects the checksum of each header. Otherwise no mutation would get past the first check. */
static inline void tar_input_fix_checksums(uint8_t *tar, size_t size)
{
    enum {
        SUM_AT = 148,
        SUM_BYTES = 8,
        MAGIC_AT = 257
    };

    for (size_t at = 0; at + TAR_BLOCK <= size; at += TAR_BLOCK) {
        uint8_t *head = tar + at;
        unsigned sum = 0;
        if (memcmp(head + MAGIC_AT, "ustar", strlen("ustar")) == 0) {
            memset(head + SUM_AT, ' ', SUM_BYTES);
            for (size_t i = 0; i < TAR_BLOCK; i++) {
                sum += head[i];
            }
            (void)snprintf((char *)head + SUM_AT, SUM_BYTES, "%06o", sum & 0777777U);
        }
    }
}

/* Returns a file in memory, positioned at its start. */
static inline int tar_input_file(struct bytes contents)
{
    const int fd = memfd_create("archive", MFD_CLOEXEC);
    CHECK(file_write_fd(fd, contents) == ERR_OK && lseek(fd, 0, SEEK_SET) == 0);
    return fd;
}

#endif
