/* Turns a service file into a release, and decides whether the caller may deploy that release. A
 * single service and each service of a project's deployment pass the same three steps. */
#ifndef FLEET_API_API_ADMISSION_H
#define FLEET_API_API_ADMISSION_H

#include "fleet_api/api_database_version.h"
#include "project_scope/project_scope.h"

enum {
    /* how often a request is admitted again after a concurrent deployment has outdated it */
    API_ADMISSION_RETRIES_MAX = 3
};

struct api_admission {
    /* The caller sets these fields, and zeroes the others. */
    const struct web_ask *request;
    struct arena *arena; /* holds the results */
    bool dry;
    bool is_complete; /* a dry run has the file of the real request, and its artifacts */
    bool ignores_rivals;
    struct project_scope_options scope;

    struct artifact_hash artifact;
    struct fleet_release release;
    struct manifest manifest;
    struct api_database_change database; /* for api_database_check_version */
    struct bytes literal_variable;       /* see struct api_env_decision */
    struct err_note warning;             /* empty if there is none */
    struct err_note loss; /* a warning of stray data that the release discards, or empty */
    uint32_t newest;      /* the number of the service's newest release */
    bool was_deployed;
    bool was_listed;   /* the newest release registers its instances in the service registry */
    bool was_withheld; /* the newest release has `withhold_registration` */
};

/* Sets the release's artifact from its hash in hexadecimal digits. Error: ERR_BAD_INPUT. */
ERR_CHECKED enum err api_admission_set_artifact(struct api_admission *self, struct bytes name,
                                                struct err_note *note);
/* Step 1, on a worker thread: sets the manifest as the file has it. */
ERR_CHECKED enum err api_admission_parse(struct api_admission *self, struct bytes file,
                                         struct err_note *note);
/* Step 2, on a worker thread: completes the release, and compares it with the cluster's state. Show
 * the note only to a caller that passes api_fleet_guard_project. */
ERR_CHECKED enum err api_admission_resolve(struct api_admission *self, struct table_txn *txn,
                                           struct err_note *note);
/* Step 3, on the request's thread: applies the caller's permissions. Returns true after sending an
 * error response. */
bool api_admission_reject(struct api_admission *self);

#endif
