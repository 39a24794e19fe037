/* What the measuring files of app/doctor give each other. */
#ifndef DOCTOR_DOCTOR_PRIV_H
#define DOCTOR_DOCTOR_PRIV_H

#include "doctor/doctor.h"

enum doctor_answer doctor_measure_clock(void);
/* pid: of the server; 0: none. `uring` is of this process. */
void doctor_measure_limits(long pid, struct doctor_limits *limits);
void doctor_measure_disk(const char *path, struct doctor_disk *disk);
void doctor_measure_backups(const char *path, struct doctor_backups *backups);

#endif
