/* The two checks of a volume's backup. A check that does not pass prints the reason on standard
 * error. */
#ifndef BACKUP_VERIFY_BACKUP_VERIFY_PRIV_H
#define BACKUP_VERIFY_BACKUP_VERIFY_PRIV_H

#include "backup_verify/backup_verify.h"

/* A higher value is a worse result. */
enum verification_result {
    VERIFICATION_PASSED,
    VERIFICATION_NOT_VERIFIED, /* the check could not run, so the backup may be good */
    VERIFICATION_FAILED
};

/* Loads the dump of `part` into a scratch copy of its service, and runs backup.verify there. */
enum verification_result backup_verify_dump(struct offsite_command_context *o, const json_t *volume,
                                            const json_t *part);
/* Reads the archive of `part`, and checks the integrity of each SQLite database in it. */
enum verification_result backup_verify_files(struct offsite_command_context *o, const json_t *part);

#endif
