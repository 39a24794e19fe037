/* The HTTP client with which CLI commands send requests to a node. It is built on http_call.h.
 *
 * Each function prints its own failure to standard error, as one line with the cause and one line
 * with what to do next, and returns the program's exit code. */
#ifndef CLIENT_CLIENT_H
#define CLIENT_CLIENT_H

#include "context/context.h"
#include "error_help/error_help.h"
#include "http/http_call.h"
#include "resolver/reach.h"

#include <jansson.h>

/* Exit codes of all commands; documented in --help and README. */
enum client_exit_code {
    CLIENT_OK = 0,
    CLIENT_FAILED = 1, /* the server rejected the request or failed, or the object does not exist */
    CLIENT_USAGE = 2,  /* the command line is wrong */
    CLIENT_UNREACHABLE = 3, /* no response from the server */
    CLIENT_PARTIAL = 4,     /* the printed log entries may be incomplete */
};

/* Like TRY, for exit codes: returns the value from the calling function unless it is CLIENT_OK. */
#define CLIENT_TRY(...)                                                                            \
    do {                                                                                           \
        int try_code = (__VA_ARGS__);                                                              \
        if (try_code != CLIENT_OK) {                                                               \
            return try_code;                                                                       \
        }                                                                                          \
    } while (0)

enum {
    /* Limit (bytes): The path and query of a command's request, with its percent-encoded
     * arguments. */
    CLIENT_TARGET_TEXT_MAX = 8191,
    CLIENT_TARGET_MAX = CLIENT_TARGET_TEXT_MAX + 1, /* with the terminating zero */
    CLIENT_TIMEOUT_S = 15
};

#define CLIENT_PORT_DEFAULT CONTEXT_PORT_DEFAULT
#define CLIENT_ADDR_DEFAULT "127.0.0.1:" CLIENT_PORT_DEFAULT

struct client {
    const char *command;   /* for messages: "flotilla kv get" */
    const char *addr_text; /* for messages; client_open points it at `full_addr` */
    char full_addr[272];   /* [https://]HOST:PORT */
    struct net_addr addr;
    struct reach reach; /* all addresses of the host name; the first is `addr` */
    uint64_t timeout_s;
    bool secure;            /* use HTTPS */
    struct tls_trust trust; /* for HTTPS: TLS settings from the environment */
    char server_name[256];  /* for HTTPS: the server's name */
    bool in_context;        /* the address belongs to a context, whose CA and token apply */
    /* Requests go to any live node of the context. `addr`, `reach` and `server_name` are then not
     * valid, and only one thread may use the client; see client_pin. */
    bool fails_over;
    /* for hints: the command that lists the objects this command takes; may be NULL */
    const char *listed_by;
    /* for hints: looks up the explanation of a reason code */
    bool (*find_reason)(struct bytes code, struct error_help *ret_help);
};

/* Initializes a client for `addr_text`, which has the form [https://]HOST[:PORT]. If it is NULL,
 * uses FLOTILLA_ADDR or else the default address. The default port is 8500, or 443 with HTTPS. Host
 * names are resolved. A copy of `client` must not outlive the original.
 *
 * With HTTPS, FLOTILLA_TLS_SERVERS names a file of CA certificates to trust instead of the
 * system's. FLOTILLA_TLS_CERTIFICATE and FLOTILLA_TLS_KEY name the client certificate and its
 * key. */
int client_open(struct client *client, const char *command, const char *addr_text,
                uint64_t timeout_s);
/* Like client_open, but uses the selected context unless `addr_text` or FLOTILLA_ADDR names an
 * address outside it. Without an address, the client fails over between the context's nodes. No
 * node is contacted before the first request. */
int client_open_in_context(struct client *client, const char *command, const char *addr_text,
                           uint64_t timeout_s);
/* Sets the value of --context, which may be NULL. `name` is borrowed. */
void client_request_context(const char *name);
/* Reads the context that --context, FLOTILLA_CONTEXT or `flotilla context use` has selected. Its
 * `name` is NULL if there is none. Free it with context_done. */
ERR_CHECKED enum err client_selected_context(struct context *ret_context, struct err_note *note);
/* Returns the name of the client's context, or NULL if it uses none. */
const char *client_context_name(const struct client *client);
/* Makes a copy of `client` that stays with one live node, for a connection or a series of requests
 * that cannot move. Errors are as for client_try. */
ERR_CHECKED enum err client_pin(const struct client *client, struct client *ret_pinned,
                                struct err_note *note);
/* Makes a client that fails over try the other nodes first for its next request. */
void client_leave_node(const struct client *client);
/* Loads the trusted CAs and the client certificate named by the FLOTILLA_TLS_* environment
 * variables. Can fail with ERR_BAD_INPUT. */
ERR_CHECKED enum err client_read_trust(struct tls_trust *trust, struct err_note *note);
/* True if the client may connect to the plain HTTP addresses that members advertise. With TLS or a
 * context it must not, and a loopback address would lead to the wrong machine. */
bool client_may_use_member_addrs(const struct client *client);
/* Makes a copy of `client` that connects to another node, over plain HTTP. Returns
 * CLIENT_UNREACHABLE without a message if the address is invalid or must not be used. */
int client_open_other(const struct client *client, struct bytes addr_text,
                      struct client *ret_other);

/* Returns a request to the client's node, whose other fields the caller fills in. The result
 * borrows from `client`. */
struct http_call client_call(const struct client *client, enum http1_method method,
                             struct bytes target);
/* Reads the token for all further requests of this process from the first line of a file. If `path`
 * is "-", prompts for the token or reads it from standard input. Without this call, the token comes
 * from FLOTILLA_TOKEN. */
int client_token_file(const struct client *client, const char *path);
/* Returns the token from --token-file or FLOTILLA_TOKEN, or "". The string is borrowed. */
const char *client_token(void);
/* Returns the token that the client's requests send: client_token, or else that of its context. */
const char *client_token_for(const struct client *client);
/* Reads the cluster secret from `path`. All further requests include a proof that this process has
 * the secret. */
int client_secret_file(const struct client *client, const char *path);
/* Makes further requests to this node include the node's key, if the node is on this machine and
 * the user can read its key file. */
void client_find_key(const struct client *client);

/* Like http_call, for a call that client_call has just returned. A client that fails over repeats
 * the request on another node if it was certainly not applied, or if `is_read` is true. */
ERR_CHECKED enum err client_send(const struct client *client, const struct http_call *call,
                                 bool is_read, struct http_reply *ret_reply, struct err_note *note);
/* Sends one request. Returns CLIENT_OK for any HTTP status from a node. The caller must free the
 * reply with http_reply_done. */
int client_ask(const struct client *client, enum http1_method method, struct bytes target,
               struct bytes body, struct http_reply *ret_reply);
/* Like client_ask, but writes the error message to `note` instead of printing it. */
ERR_CHECKED enum err client_try(const struct client *client, enum http1_method method,
                                struct bytes target, struct bytes body,
                                struct http_reply *ret_reply, struct err_note *note);
/* Prints the error of a request that got no response, and what to do next. Returns
 * CLIENT_UNREACHABLE. */
int client_unanswered(const struct client *client, enum err err, const struct err_note *note);
/* Call this when a list is empty. Prints a note to standard error if the cause may be the token:
 * it is missing or unknown, or belongs to a context with limited permissions. */
void client_explain_empty_list(const struct client *client);
/* Prints a hint with the command that lists valid names. Call after client_fail has reported an
 * unknown name. Returns CLIENT_FAILED. */
int client_next_list(const struct client *client);
/* Prints why the server rejected the request, and what to do next. Returns CLIENT_FAILED. */
int client_refused(const struct client *client, const struct http_reply *reply);
/* Sends one request, and fails unless the response status is 2xx. */
int client_do(const struct client *client, enum http1_method method, struct bytes target,
              struct bytes body);
/* Sends one request, and fails unless the response is a 200 with JSON. The caller owns `*ret_json`
 * (json_decref). */
int client_ask_json(const struct client *client, enum http1_method method, struct bytes target,
                    struct bytes body, json_t **ret_json);
/* Calls client_ask_json with the method GET. */
int client_json(const struct client *client, struct bytes target, json_t **ret_json);
/* Returns the JSON of a GET request, or NULL after any failure. Prints nothing. */
json_t *client_try_get_json(const struct client *client, const char *target);
/* Parses JSON text into a tree. Returns ERR_BAD_INPUT if the text is invalid. */
ERR_CHECKED enum err client_parse(struct bytes text, json_t **ret_json);

/* Return a string or number member of a JSON object, or "" and 0 if it is missing. The string is
 * borrowed from `object`. */
const char *client_text(const json_t *object, const char *key);
uint64_t client_number(const json_t *object, const char *key);

/* Prints "COMMAND: text" as one line to standard error, and returns `code`. */
int client_fail(const struct client *client, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Prints the line "Next: text" that follows an error message, and returns `code`. The text should
 * name a command if one would help. */
int client_next(int code, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* If the process fails, prints what it has written to the stream `stderr` as a JSON object. That
 * stream is delayed from now on, so a prompt must be written to the descriptor. */
void client_print_errors_as_json(const char *command);
/* Prints the text that is held back unchanged, so that it does not become part of a later error. */
void client_flush_notes(void);
/* While suspended, errors go straight to the descriptor, so that the caller can redirect them. */
void client_suspend_json_errors(bool is_suspended);
/* A forked child that runs a part of the command calls these two, first and last, so that its
 * errors have the same form as the parent's. */
void client_begin_child(void);
_Noreturn void client_exit_child(int code);
/* Writes `text` to standard output. Returns CLIENT_FAILED if the write fails. */
int client_print(const struct client *client, struct bytes text);
/* Writes a stored value unchanged to standard output. On a terminal, adds a final newline if it is
 * missing. */
int client_print_value(const struct client *client, struct bytes value);
/* Writes a fragment of JSON to standard output, escaping terminal control characters as \uNNNN. */
bool client_put_json(struct bytes text);
/* Prints a JSON tree with indentation, escaped as by client_put_json. */
int client_print_json(const struct client *client, const json_t *json);

#endif
