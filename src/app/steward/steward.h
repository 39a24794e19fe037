/* The steward: a thread beside a server or an agent of `flotilla consul agent`, for what blocks. It
 * greets the servers (roster.h), reads the files again when it is told to, and registers their
 * services and checks as any client would, until the cluster has them.
 *
 * Place: app. Any thread may call. */
#ifndef STEWARD_STEWARD_H
#define STEWARD_STEWARD_H

#include "persona/persona.h"
#include "steward/roster.h"

struct steward;
struct http_request;

/* All is borrowed until steward_stop. */
struct steward_cfg {
    const struct persona *persona; /* planned */
    const struct persona_plan *plan;
    struct roster *roster;
    int argc; /* from which the persona was read */
    char **argv;
    /* On the steward's thread, after each round of greetings. True: the next one is wanted soon. */
    bool (*on_round)(void *self);
    void *self;
};

struct steward *steward_start(const struct steward_cfg *cfg);
/* Waits for the request that is under way, some seconds at most. */
void steward_stop(struct steward *steward);
/* The next round begins now. */
void steward_wake(struct steward *steward);
/* The cluster can be asked: all that the files define is registered, also when it has been.
 * vouched: by which a server knows its own steward (callers_vouch); copied. */
void steward_serve(struct steward *steward, const char *vouched);
/* Nothing more is registered or removed; returns at once. */
void steward_rest(struct steward *steward);
/* Of "HOST" or "HOST:PORT", as one of -retry-join. ERR_FULL, ERR_BAD_INPUT. */
ERR_CHECKED enum err steward_join(struct steward *steward, struct bytes address);

/* Reads the files again. A mistake in them changes nothing. */
void steward_reload(struct steward *steward);
/* Sends this process SIGHUP, which is to lead to steward_reload, and ends the request when that is
 * done. On the thread of the request's loop. */
void steward_reload_for(struct steward *steward, struct http_request *request);

/* Whether the files define "service/ID" or "check/ID". */
bool steward_defines(struct steward *steward, struct bytes name);
/* Whether they have a check of this very command. */
bool steward_defines_script(struct steward *steward, struct registry_list command);

#define STEWARD_NOT_ADMITTED                                                                       \
    "Permission denied: before a cluster is known, give acl.tokens.agent_recovery of the files"

/* For what a process does itself while it has no cluster to ask: whether its files ask for no
 * token, or the request has the one that they name for that, or their first. */
bool steward_admits(const struct persona *persona, const struct http_request *request);
/* Whether it reads /v1/agent/self or /members, by which programs wait for a process to come up. */
bool steward_is_about_self(const struct http_request *request);
/* Ends such a request while no cluster is known: the process is the only member. */
void steward_describe_alone(const struct persona *persona, const struct persona_plan *plan,
                            struct http_request *request);
/* Ends a request at a port that has no node behind it. reason: as of web_refuse_status. */
void steward_refuse(struct http_request *request, uint16_t status, const char *reason,
                    const char *text);

/* Replaces a small file at once and durably; others may not read it. Errors by errno, with a note
 * that names it. */
ERR_CHECKED enum err steward_write_file(const char *path, struct bytes text, struct err_note *note);

#endif
