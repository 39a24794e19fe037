/* The record of the scheduled off-site backups, and the decisions that follow from it (ADR 0120).
 *
 * The record is the value of one setting, which nodes change by compare-and-set:
 *
 *   version u8 = 1 | the numbers of the struct, in order, as varints | progress blob | error blob
 *
 * Times are wall clock times, except `configured_ms`, which only identifies a schedule. */
#ifndef BACKUP_RECORD_BACKUP_RECORD_H
#define BACKUP_RECORD_BACKUP_RECORD_H

#include "setting/setting.h"

/* A restore into the running cluster keeps settings with this prefix. */
#define BACKUP_RECORD_SETTING SETTING_OF_CLUSTER "backup"
/* The variable in which `flotilla offsite backup` gets the schedule and its repository. */
#define BACKUP_SCHEDULE_VARIABLE "FLOTILLA_OFFSITE"
#define BACKUP_SCHEDULE_DEFAULT  "0 3 * * *"
#define BACKUP_LOGS_TUNNEL       "log-files"
/* The location whose repositories are on the nodes, in this directory of their data directories. */
#define BACKUP_CLUSTER_LOCATION "cluster:"
#define BACKUP_COPIES_DIR       "backup-copies"
/* The arguments of these tunnels are words, each of which ends with a zero byte. The first runs a
 * verb of `flotilla backups`. The second has the words ACTION and the repository's ID, where ACTION
 * is "serve" (SFTP), or "describe", "prepare" or "remove", which respond with JSON. */
#define BACKUP_COMMAND_TUNNEL "backup-command"
#define BACKUP_COPIES_TUNNEL  "backup-copies"
/* The first arguments of the helper processes at both ends of those tunnels. */
#define BACKUP_COMMAND_FLAG "--backup-command"
#define BACKUP_GRANTED_FLAG "--backup-granted" /* for TUNNEL_BACKUP_GRANTED */
#define BACKUP_COPIES_FLAG  "--backup-copies"
#define BACKUP_RELAY_FLAG   "--backup-relay"
/* The first argument of the process that archives the write-ahead logs. */
#define BACKUP_ARCHIVER_FLAG "--backup-archiver"
/* In place of a volume, names the record of the last expiry. Its `last_ms` is 0 if that has left
 * the archive empty. */
#define BACKUP_WHOLE_ARCHIVE "flotilla.archive"

enum {
    BACKUP_COPIES_FULL_EXIT = 28, /* the helper has stopped at the limit of the disk budget */
    BACKUP_SCHEDULE_MAX = 64 * 1024,
    BACKUP_TEXT_MAX = 500, /* of the progress, and of the error */
    BACKUP_RECORD_MAX = 2 * BACKUP_TEXT_MAX + 128,
    BACKUP_LOCATION_MAX = 512,
    BACKUP_HOURLY_MS = 3600 * 1000,
    BACKUP_CHEAP_MS = 120 * 1000,
    BACKUP_RETRY_MS = 3600 * 1000,
    BACKUP_GRACE_MS = 3600 * 1000
};

struct scheduled_backup_status {
    clk_ms configured_ms; /* when the schedule that the last backup followed was stored */
    uint64_t node;        /* the node that is taking a backup; 0 if none is */
    clk_ms started_ms;    /* of the last backup */
    clk_ms next_ms;       /* when the next backup starts */
    clk_ms due_ms;        /* the first scheduled time for which no backup has succeeded */
    clk_ms succeeded_ms;  /* the start of the last successful backup; 0 if there was none */
    clk_ms took_ms;       /* the duration of that backup */
    struct bytes progress;
    struct bytes error; /* why the last finished backup has failed; empty if it has not */
};

/* Reads the record, which is all zeros if it is missing or malformed. `*ret_stored` is its encoded
 * form. The slices are borrowed from the transaction. */
ERR_CHECKED enum err backup_record_get(struct table_txn *txn,
                                       struct scheduled_backup_status *ret_record,
                                       struct bytes *ret_stored);
/* Appends the encoded record. Its texts have at most BACKUP_TEXT_MAX bytes each. */
ERR_CHECKED enum err backup_record_encode(const struct scheduled_backup_status *record,
                                          struct buf *to);

/* True if the leader should start a backup for the schedule that was stored at `configured_ms`. */
bool backup_record_is_due(const struct scheduled_backup_status *record, clk_ms configured_ms,
                          clk_ms now_ms);
/* True if the last backup was cheap, and is an hour old. The default schedule then repeats it. */
bool backup_record_is_hourly_due(const struct scheduled_backup_status *record, clk_ms now_ms);
/* True if a scheduled time has passed, by more than a backup takes, without a successful backup. */
bool backup_record_is_overdue(const struct scheduled_backup_status *record, clk_ms now_ms);
void backup_record_start(struct scheduled_backup_status *record, clk_ms configured_ms,
                         uint32_t node, clk_ms now_ms);
/* Records the end of the backup, which has failed unless `error` is empty. */
void backup_record_finish(struct scheduled_backup_status *record, struct bytes cron,
                          struct bytes error, clk_ms now_ms);

/* Copies a repository's location, without any user name and password in its URL. */
void backup_location_redact(struct bytes location, char dest[BACKUP_LOCATION_MAX]);

#endif
