/* Detects the kind of project in a directory, and proposes how to run it, for `flotilla init`. */
#ifndef FLEET_CLI_CLI_PROJECT_DETECT_H
#define FLEET_CLI_CLI_PROJECT_DETECT_H

#include "client/client.h"
#include "manifest/manifest.h"

enum {
    CLI_PROJECT_TEXT_MAX = 1024
};

struct cli_detected_project {
    const struct client *client; /* for warnings about files that cannot be used */
    const char *dir;
    /* The remaining fields are the result. */
    char name[MANIFEST_NAME_MAX + 1];
    const char *kind; /* such as "a Go project"; NULL if nothing was recognized */
    char run[CLI_PROJECT_TEXT_MAX];
    char prepare[CLI_PROJECT_TEXT_MAX]; /* what the user must do before deploying; may be empty */
    const char *ignore;                 /* a YAML list of patterns, or NULL */
    const char *dockerfile;             /* name of the project's Dockerfile, or NULL */
    bool is_static;                     /* the files are served, and `run` is empty */
    bool is_worker;                     /* the process does not listen on a port */
};

/* Fills in the result fields of `project`, which must be zero. */
void cli_project_detect(struct cli_detected_project *project);

#endif
