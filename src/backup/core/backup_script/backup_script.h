/* Makes a shell script fail if a stage of one of its pipelines fails (ADR 0193). */
#ifndef BACKUP_SCRIPT_BACKUP_SCRIPT_H
#define BACKUP_SCRIPT_BACKUP_SCRIPT_H

#include "bytes/bytes.h"
#include "err/err.h"

/* The program that runs a wrapped script. Its arguments are the script and the shells to try, of
 * which the first is the usual one: sh -c RUNNER sh WRAPPED /bin/sh /bin/bash. */
extern const char BACKUP_SCRIPT_RUNNER[];

/* Appends `script` with a check around each stage. `*ret_is_complete` is false if some pipeline
 * could not be wrapped. Without `checks_last_stage`, the script may ignore the status of a last
 * stage, like that of any other command. Errors: ERR_FULL. */
ERR_CHECKED enum err backup_script_wrap(const char *script, bool checks_last_stage, struct buf *to,
                                        bool *ret_is_complete);

#endif
