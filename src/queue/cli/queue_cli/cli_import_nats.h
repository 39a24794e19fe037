/* Internal interface of `flotilla import nats`. cli_import_stream.c copies one stream;
 * cli_import_nats.c runs the rounds over all streams and their consumers.
 *
 * The import keeps no state between runs: the destination stream shows how far the copy has
 * progressed. The node accepts a copied message only directly after its predecessor, and only into
 * a stream to which no client has published. So no run leaves a gap or modifies a stream that is
 * already in use at the destination. */
#ifndef QUEUE_CLI_CLI_IMPORT_NATS_H
#define QUEUE_CLI_CLI_IMPORT_NATS_H

#include "cli_common/cli_import.h"
#include "queue_cli/queue_cli.h"

/* The state of one run of the import, which lasts for all its rounds. */
struct nats_import {
    struct cli_import import;
    struct nats_client *source;
    struct nats_client *destination;
    /* configurations that this run has applied, keyed by "STREAM" or "STREAM.CONSUMER" */
    json_t *configs;
    /* each source stream's creation time, keyed by name; JSON false if the stream was replaced */
    json_t *sources;
    json_t *reported; /* set of the items already reported as skipped */
    bool has_listed;  /* the list of streams has been printed on standard output */
    /* how many of the API requests for counting streams the source has denied */
    size_t denied_counts;
};

/* Reports, once per run, that the item "`kind` `name`" was not imported. If `is_loss` is true, the
 * omission also makes the exit code non-zero. */
void nats_import_report_skipped(struct nats_import *self, const char *kind, const char *name,
                                bool is_loss, const char *why);
/* Updates the destination stream to match the source stream. `source` and `dest` are the stream
 * info from the source and from the destination; `dest` is NULL if the stream does not exist there
 * yet. After a failure, the call may be retried with freshly fetched `dest`. */
ERR_CHECKED enum err nats_import_stream(struct nats_import *self, const json_t *source,
                                        const json_t *dest, struct err_note *note);
/* Compares message counts, and reports source messages that are missing at the destination although
 * the copy has already passed their sequence numbers. */
ERR_CHECKED enum err nats_import_verify_count(struct nats_import *self, const json_t *source,
                                              struct err_note *note);
/* Returns a copy of the configuration in the stream or consumer `info`, without the "_nats."
 * metadata that only the server may set. The caller owns the result. */
json_t *nats_import_clone_config_json(const json_t *info);

#endif
