/* Declares the state of one running watch, which belongs to the thread of the watches.
 *
 *   pause --> query --> the result has changed --> handler --+
 *     ^-------------------------------------------------------+
 *
 * A watch is in one of these steps at a time, so its handler never runs twice at once. */
#ifndef AGENT_WATCH_AGENT_WATCH_PRIV_H
#define AGENT_WATCH_AGENT_WATCH_PRIV_H

#include "http/http_server.h"
#include "json_in/json_in.h"
#include "process/process.h"
#include "text/text.h"
#include "url_fetch/url_fetch.h"

enum {
    AGENT_WATCH_DATA_MAX = 64 * 1024 * 1024
};

struct agent_watch {
    struct list link;
    struct loop *loop;
    const char *origin; /* "http://ADDRESS" of this process's API */
    json_t *spec;       /* an element of agent_conf.watches */
    struct loop_timer pause;
    struct url_fetcher *fetcher; /* NULL once it has closed */
    struct url_fetch fetch;
    struct url_fetch_overrides custom;
    struct http_field *fields;
    struct process script;
    bool is_fetching;
    bool is_running_script;
    bool is_stopping;

    char index[TEXT_U64_MAX]; /* X-Consul-Index of the last response; empty to query at once */
    struct buf data;          /* the handler's last input; empty before the first */
    json_t *last_event;       /* ID of the newest event that the handler got, or NULL */
    unsigned failures;        /* consecutive failed queries */
    struct err_note logged;   /* the last logged failure of these queries */
};

/* Starts a watch and adds it to `list`. Takes a reference to `spec`. */
void agent_watch_open(struct list *list, struct loop *loop, const char *origin, json_t *spec);
/* Stops a watch, which later removes itself from its list. A running script keeps the watch alive
 * until the script exits, unless `abandons_script` is set. May be called repeatedly. */
void agent_watch_close(struct agent_watch *watch, bool abandons_script);
/* Ends the handler step. `failure` is the text to log, or NULL if the handler succeeded. */
void agent_watch_handler_done(struct agent_watch *watch, const char *failure);

/* Runs the handler with watch->data, and calls agent_watch_handler_done now or later. */
void agent_watch_run_handler(struct agent_watch *watch);

/* Converts a response body into the handler's input, and stores that input in watch->data. `body`
 * is empty if the key or prefix does not exist. Returns ERR_NOT_FOUND if the handler has nothing
 * new to see, and ERR_BAD_INPUT or ERR_FULL if the body is unusable. */
ERR_CHECKED enum err agent_watch_update_handler_input(struct agent_watch *watch, struct bytes body);

static inline bool agent_watch_has_type(const struct agent_watch *watch, const char *type)
{
    return bytes_eq_str(json_in_text(json_object_get(watch->spec, "type")), type);
}

#endif
