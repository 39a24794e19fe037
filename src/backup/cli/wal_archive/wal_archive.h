/* The archive of PostgreSQL's write-ahead log, which restores a database to a point in time
 * (ADR 0209). The functions return exit codes, as in offsite.h.
 *
 * Each location has a second restic repository for the archive, so that its many snapshots and its
 * locks do not hinder the backups. Every snapshot has the tags cluster:ID and volume:NAME,
 * and one of these:
 *
 *   wal-piece   a piece (wal_chain.h), with chain:, from:, to:, marker:, at: and clock:
 *   wal-data    the output of pg_basebackup, which may be truncated
 *   wal-base    declares such output complete, with chain:, from:, to:, at:, size: and data:ID
 *
 * The tag clock: has the marker's time on the database's machine. The tag at: has the same time,
 * unless the archiver's clock differs by seconds; it then has the archiver's time. */
#ifndef WAL_ARCHIVE_WAL_ARCHIVE_H
#define WAL_ARCHIVE_WAL_ARCHIVE_H

#include "offsite/offsite.h"
#include "wal_chain/wal_chain.h"

/* Archives the log of all databases until an hour after the last expiry, and then deletes what has
 * expired. The leader runs this as a child process. The arguments are the time of the last expiry,
 * that of the last one that was not interrupted, and the host name of an interrupted one or "". */
int wal_archiver_run(struct offsite_command_context *o);

/* Returns the service whose log the cluster archives in a row of the list of volumes, or NULL. */
const json_t *wal_archive_service_of(const json_t *volume);

/* These return a part for offsite_replay.c, for a row of the list of volumes. They fail if the
 * archive lacks the time, which may be WAL_CHAIN_LATEST. */
int wal_archive_find_part(struct offsite_command_context *o, const json_t *volume, clk_ms time_ms,
                          json_t **ret_part);
/* For the restore of a cluster. Returns the volume's last archived commits if they are newer than
 * `stored`, which is the volume's part of the chosen backup, and otherwise NULL. */
json_t *wal_archive_find_newer_part(struct offsite_command_context *o, const json_t *volume,
                                    const json_t *stored);

#endif
