/* Reads the rule files of Prometheus and Loki, and converts each alerting rule to the JSON body of
 * PUT /v1/flotilla/rules/NAME. Also reads a Kubernetes PrometheusRule.
 *
 * Everything that is not converted is reported. An invalid rule does not affect the other rules.
 * Queries and limits are validated by the server. */
#ifndef RULE_FILE_RULE_FILE_H
#define RULE_FILE_RULE_FILE_H

#include "bytes/bytes.h"

enum {
    RULE_FILE_BYTES_MAX = 4 * 1024 * 1024,
    RULE_FILE_NAME_MAX = 54,   /* maximum length of a rule's name */
    RULE_FILE_RULES_MAX = 2000 /* maximum number of rules that one reader converts */
};

/* A group or a rule in a file. `title` is its name there, which is untrusted and may be empty. */
struct rule_file_location {
    uint32_t line;
    struct bytes title;
};

/* Set the first three fields and zero the others. The callbacks' arguments are borrowed. */
struct rule_file_reader {
    struct bytes receiver; /* the receiver of all rules; may be empty */
    /* Called for each converted rule. `name` is made from the names of the group and the alert, and
     * is unique among the files of this reader. */
    void (*rule)(struct rule_file_reader *reader, struct rule_file_location location,
                 const char *name, struct bytes body);
    /* Called when a group or rule is skipped (`is_skipped`), or a part of it is ignored. */
    void (*problem)(struct rule_file_reader *reader, struct rule_file_location location,
                    bool is_skipped, const char *why);
    /* The remaining fields are private. */
    char (*names)[RULE_FILE_NAME_MAX + 1];
    size_t name_count;
};

/* Reads one file. Returns ERR_BAD_INPUT or ERR_TOO_LARGE, with the reason in `note`, if the file as
 * a whole is not a rule file; no callback was called then. */
ERR_CHECKED enum err rule_file_read(struct rule_file_reader *reader, struct bytes file,
                                    struct err_note *note);
void rule_file_reader_done(struct rule_file_reader *reader);

#endif
