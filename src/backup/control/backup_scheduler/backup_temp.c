/* Creates the temporary directories of off-site backups, and deletes leftovers. See
 * backup_temp.h. */
#include "backup_scheduler/backup_temp.h"

#include "file_tree/file_tree.h"

#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define PREFIX "/flotilla-offsite-"

const char *backup_temp_parent(void)
{
    const char *parent = getenv("TMPDIR");
    return parent == NULL || parent[0] == '\0' ? "/var/tmp" : parent;
}

int backup_temp_create(char dest[BACKUP_TEMP_PATH_MAX])
{
    for (;;) {
        /* mkdtemp rejects a truncated template. */
        (void)snprintf(dest, BACKUP_TEMP_PATH_MAX, "%s" PREFIX "XXXXXX", backup_temp_parent());
        if (mkdtemp(dest) == NULL) {
            return -1;
        }
        const int fd = open(dest, FILE_TREE_DIR_FLAGS);
        (void)flock(fd, LOCK_SH);
        /* Another process may have taken the directory for a leftover before it was locked. */
        if (access(dest, F_OK) == 0) {
            return fd;
        }
        if (fd >= 0) {
            (void)close(fd);
        }
    }
}

static void delete_if_left_over(const char *path)
{
    struct stat status;
    const int fd = open(path, FILE_TREE_DIR_FLAGS);
    if (fd < 0) {
        return;
    }
    if (fstat(fd, &status) == 0 && status.st_uid == geteuid() &&
        (status.st_mode & ALLPERMS) == S_IRWXU && flock(fd, LOCK_EX | LOCK_NB) == 0) {
        (void)file_tree_remove(path, NULL);
    }
    (void)close(fd);
}

void backup_temp_delete_leftovers(void)
{
    char pattern[BACKUP_TEMP_PATH_MAX];
    glob_t found = {0};
    const int len = snprintf(pattern, sizeof(pattern), "%s" PREFIX "??????", backup_temp_parent());
    if (len < (int)sizeof(pattern) && glob(pattern, GLOB_NOSORT, NULL, &found) == 0) {
        for (size_t i = 0; i < found.gl_pathc; i++) {
            delete_if_left_over(found.gl_pathv[i]);
        }
    }
    globfree(&found);
}
