/* Reads the rule files of Prometheus and Loki, and converts each rule to the JSON body of
 * PUT /v1/flotilla/rules/NAME. Also reads a Kubernetes PrometheusRule.
 *
 * Everything that is not converted is reported. An invalid rule does not affect the other rules.
 * Queries and limits are validated by the server. */
#ifndef RULE_FILE_RULE_FILE_H
#define RULE_FILE_RULE_FILE_H

#include "bytes/bytes.h"

enum {
    /* Limit (bytes): A rule file. */
    RULE_FILE_BYTES_MAX = 32 * 1024 * 1024,
    RULE_FILE_NAME_MAX = 49 /* leaves space for a suffix such as "-2" in a rule's name */
};

/* A group or a rule in a file. `title` is its name there, which is untrusted and may be empty. */
struct rule_file_location {
    uint32_t line;
    struct bytes title;
};

enum rule_file_language {
    /* Each query has the only language in which it is valid. A query that is valid in both is LogQL
     * if the file has queries that are only LogQL and none that are only PromQL, and else
     * PromQL. */
    RULE_FILE_DETECT,
    RULE_FILE_PROMQL,
    RULE_FILE_LOGQL
};

/* What happens to a group or a rule with a problem. */
enum rule_file_outcome {
    RULE_FILE_SKIPPED,
    RULE_FILE_IGNORED, /* a part of it is not converted */
    RULE_FILE_ASSUMED  /* the language of its query is a guess */
};

/* The callbacks' arguments are borrowed. */
struct rule_file_reader {
    struct bytes receiver; /* the receiver of all rules; may be empty */
    struct bytes file;     /* identifies the file among all that are imported; may be empty */
    enum rule_file_language language;
    /* The cluster is below feature level 4, so the bodies have only the fields that it accepts. */
    bool is_for_third_level;
    /* Called for each converted rule. `name` is made from the names of the group and the rule, and
     * need not be unique. */
    void (*rule)(struct rule_file_reader *reader, struct rule_file_location location,
                 const char *name, struct bytes body);
    void (*problem)(struct rule_file_reader *reader, struct rule_file_location location,
                    enum rule_file_outcome outcome, const char *why);
};

/* Reads one file. Returns ERR_BAD_INPUT or ERR_TOO_LARGE, with the reason in `note`, if the file as
 * a whole is not a rule file; no callback was called then. */
ERR_CHECKED enum err rule_file_read(struct rule_file_reader *reader, struct bytes file,
                                    struct err_note *note);

#endif
