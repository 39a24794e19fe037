/* The private temporary directories of the `flotilla offsite` commands, which contain secrets.
 *
 * A command locks its directory while it runs, so an unlocked directory is left over from a kill or
 * a power loss. All calls block. */
#ifndef BACKUP_SCHEDULER_BACKUP_TEMP_H
#define BACKUP_SCHEDULER_BACKUP_TEMP_H

enum {
    BACKUP_TEMP_PATH_MAX = 512
};

/* Returns TMPDIR, or else /var/tmp. */
const char *backup_temp_parent(void);
/* Creates a directory, and returns the descriptor that holds its lock. Returns -1 and sets errno on
 * failure. */
int backup_temp_create(char dest[BACKUP_TEMP_PATH_MAX]);
/* Deletes this user's leftover directories. */
void backup_temp_delete_leftovers(void);

#endif
