/* Access to the folder of archives beside a backup file, shared by the files of this module. */
#ifndef ARCHIVE_BACKUP_ARCHIVE_BACKUP_PRIV_H
#define ARCHIVE_BACKUP_ARCHIVE_BACKUP_PRIV_H

#include "archive_backup/archive_backup.h"

#define ARCHIVE_FOLDER "archives"

/* Opens the directory that contains `path`. Returns -1 and sets errno on failure. */
int archive_open_parent(const char *path);
/* Opens the folder of archives beside a backup file, or returns -1. */
int archive_open_folder(const char *backup_path);
/* Opens an archive in `folder_fd`, which may be -1, and verifies its hash. On success the caller
 * owns `*ret_fd`. Errors, explained in `note`: ERR_NOT_FOUND, ERR_CORRUPT, system errors. */
ERR_CHECKED enum err archive_open_verified(int folder_fd, const struct release_archive_entry *entry,
                                           int *ret_fd, uint64_t *ret_bytes, struct err_note *note);
/* Names an archive as the current step of the progress report. `verb` is like "downloading". */
void archive_show_progress(const char *verb, const struct archive_list *list, size_t index,
                           uint64_t total_bytes);
/* Prints a warning about an archive that is not available, and counts it. */
void archive_report_missing(const char *title, const struct release_archive_entry *entry,
                            const char *cause, struct archive_intact_missing_counts *totals);

#endif
