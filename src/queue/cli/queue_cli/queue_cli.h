/* Declarations shared by the `flotilla queue` commands and `flotilla import nats`.
 *
 * These commands are ordinary NATS clients (see nats_client.h), so all of them except replay and
 * import also work against a nats-server. */
#ifndef QUEUE_CLI_QUEUE_CLI_H
#define QUEUE_CLI_QUEUE_CLI_H

#include "cli_common/cli_common.h"
#include "nats_client/nats_client.h"

/* The commands, help topics and reason codes of this subsystem. */
extern const struct cli_table QUEUE_CLI;

/* The flag values of this subsystem's commands. */
struct queue_cli_options {
    struct cli_options common;
    const char *nats;
    const char *subject;
    const char *consumer;
    const char *below;
    const char *id;
    uint64_t newest;
    uint64_t limit; /* 0 after cli_queue_begin if --limit was not given */
    struct flag_texts streams;
    struct flag_texts headers;
    bool last;
    bool raw;
    bool core;
    bool work_queue;
};

static inline struct queue_cli_options *queue_cli_get_options(const struct cli_work *work)
{
    return work->own;
}

struct cli_queue_command {
    struct cli_work work;
    struct nats_client *nats_client;
    const char *stream; /* stream name, for commands that take one as their first argument */
    struct err_note note;
};

/* Creates a NATS client for the URL in --nats or FLOTILLA_NATS, or else for the NATS port of the
 * node at --addr. If the URL has no credentials, the client sends the ACL token, but only to
 * Flotilla nodes, never to a nats-server. The caller owns `*ret_client`. */
int cli_queue_new_client(const struct cli_work *work, struct nats_client **ret_client);
/* Parses the command line, which must have `min` to `max` positional arguments, and creates the
 * NATS client. If `of_stream` is true, the first argument is a stream name. Returns false if the
 * command must exit with `*ret_code`. Otherwise the command must finish with cli_queue_end. */
bool cli_queue_begin(const struct cli_call *call, size_t min, size_t max, bool of_stream,
                     struct cli_queue_command *queue, int *ret_code);
/* Frees the NATS client and returns the exit code. If `err` is ERR_OK, that is `code`. Otherwise
 * prints `queue->note` and returns the exit code for `err`. */
int cli_queue_end(struct cli_queue_command *queue, enum err err, int code);

/* Appends the names of all streams to `found`, for shell completion. `url` is the value of --nats,
 * or NULL. */
void cli_queue_fetch_stream_names(const struct cli_work *work, const char *url, json_t *found);

int cli_queue_ls(const struct cli_call *call);
int cli_queue_info(const struct cli_call *call);
int cli_queue_peek(const struct cli_call *call);
int cli_queue_add(const struct cli_call *call);
int cli_queue_publish(const struct cli_call *call);
int cli_queue_dead_letters(const struct cli_call *call);
int cli_queue_replay(const struct cli_call *call);
int cli_queue_purge(const struct cli_call *call);
int cli_queue_rm(const struct cli_call *call);
int cli_import_nats(const struct cli_work *work);

#endif
