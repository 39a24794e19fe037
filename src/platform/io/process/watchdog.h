/* The server's watchdog: a thread that checks each event loop of the process every second, and
 * sends systemd's keep-alive messages (sd_notify(3), ADR 0191). It also keeps the list of the
 * node's recent hangs. Any thread may call these functions.
 *
 * A server is *supervised* if systemd runs it and accepts its messages. Only such a server is ended
 * when it hangs, because nothing is known to start any other server again. */
#ifndef PROCESS_WATCHDOG_H
#define PROCESS_WATCHDOG_H

#include "clk/clk.h"

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* A symbolic link in the data directory that tells the next server why its predecessor was ended.
 * Its text is "DOUBLINGS PART". A short link needs no disk space, and root can create it safely. */
#define WATCHDOG_RECORD           "last-hang"
#define WATCHDOG_RECORD_OF_SERVER "0 server"

enum {
    WATCHDOG_PART_BYTES = 128,
    WATCHDOG_INCIDENTS = 16
};

/* The spawner sends these numbers, so they never change. */
enum watchdog_outcome {
    WATCHDOG_HANGS,
    WATCHDOG_RESUMED,
    WATCHDOG_REPLACED,
    WATCHDOG_EXITED,
    WATCHDOG_RESTARTED,
    WATCHDOG_OUTCOMES
};

struct watchdog_incident {
    char part[WATCHDOG_PART_BYTES];
    const char *detail;
    clk_ns listed_until;
};

/* Call this with signals blocked. */
void watchdog_start(const char *data_dir);
void watchdog_stop(void);
bool watchdog_is_supervised(void);
/* Starts the keep-alive messages. Call it once this process is the node's server. */
void watchdog_arm(void);
/* Names the server that is taking over, which is killed if a signal stops it. 0 names none. */
void watchdog_set_successor(pid_t pid);
/* Ends the keep-alive messages. `heir` is the server that sends them from now on. If it is 0,
 * systemd stops expecting them. */
void watchdog_hand_over(pid_t heir);
/* Kills a supervised server if `part` has been out of order for long enough, and otherwise
 * returns. `limit` doubles with each such restart in a row. */
void watchdog_restart_if_due(const char *part, clk_ns stalled, clk_ns limit);

/* Logs an incident, and lists it for a minute. Repeat WATCHDOG_HANGS while the hang lasts. */
void watchdog_report(const char *part, enum watchdog_outcome outcome);
/* Reports and deletes WATCHDOG_RECORD, if it exists. */
void watchdog_report_record(void);
/* Copies the latest incidents that are still listed, and returns their number. */
size_t watchdog_list_incidents(struct watchdog_incident dest[WATCHDOG_INCIDENTS]);

#endif
