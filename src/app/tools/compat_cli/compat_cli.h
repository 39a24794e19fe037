/* The commands that run a node in place of a Consul agent, a ZooKeeper server or a nats-server,
 * with the flags and files of those programs. */
#ifndef COMPAT_CLI_COMPAT_CLI_H
#define COMPAT_CLI_COMPAT_CLI_H

#include "cli_common/cli_common.h"

/* Creates a directory and all its parents. Errors are ignored; they are reported later by the code
 * that uses the directory. */
void cli_make_folders(const char *folder);
/* Creates a temporary directory for a server whose data is not kept. `path` must hold PATH_MAX
 * bytes; it is set to "" on failure. */
ERR_CHECKED enum err cli_temp_dir_create(char *path, struct err_note *note);
/* These functions write and read a server's pid file. cli_pid_file_write and cli_pid_file_remove do
 * nothing if `path` is NULL. */
ERR_CHECKED enum err cli_pid_file_write(const char *path, struct err_note *note);
ERR_CHECKED enum err cli_pid_file_read(const char *path, uint64_t *ret_pid, struct err_note *note);
/* Removes the pid file, unless it now holds the pid of another process that has taken over. */
void cli_pid_file_remove(const char *path);

int cli_nats_server(const struct cli_call *call);
int cli_consul_agent(const struct cli_call *call);
int cli_consul_validate(const struct cli_call *call);
int cli_consul_version(const struct cli_call *call);
int cli_zookeeper(const struct cli_call *call);

#endif
