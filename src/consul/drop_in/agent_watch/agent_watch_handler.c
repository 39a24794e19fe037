/* Runs the handler of a watch: a program that reads the data from standard input, or an HTTP
 * request with the data as its body. */
#include "agent_watch/agent_watch_priv.h"

#include "json_in/json_member.h"
#include "log/log.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#define INDEX_VARIABLE "CONSUL_INDEX="

enum {
    SHELL_ARGS = 3,
    STANDARD_FIELDS = 2,
    HANDLER_RESPONSE_KEPT = 4096
};

/* ---- scripts --------------------------------------------------------------------------------- */

static void script_on_exit(struct process *process, int exit_code, int signal)
{
    struct agent_watch *watch = CONTAINER_OF(process, struct agent_watch, script);
    struct err_note note;
    (void)err_note_set(&note, ERR_IO, "the script %s %d",
                       signal != 0 ? "was killed by signal" : "exited with code",
                       signal != 0 ? signal : exit_code);
    watch->is_running_script = false;
    agent_watch_handler_done(watch, exit_code == 0 ? NULL : note.text);
}

/* Returns the script's argument list. The caller frees the array, but not the strings. */
static const char **script_arguments(const json_t *spec)
{
    const json_t *args = json_object_get(spec, "args");
    const char **argv = mem_alloc_array(json_array_size(args) + SHELL_ARGS + 1, sizeof(*argv));
    for (size_t i = 0; i < json_array_size(args); i++) {
        argv[i] = json_string_value(json_array_get(args, i));
    }
    if (argv[0] == NULL) {
        const char *shell = getenv("SHELL");
        argv[0] = shell != NULL && shell[0] != '\0' ? shell : "/bin/sh";
        argv[1] = "-c";
        argv[2] = json_string_value(json_object_get(spec, "handler"));
    }
    return argv;
}

/* Returns the variable `index` and this process's environment, except for the FLOTILLA_ variables,
 * which may hold the cluster secret. The caller frees the array, but not the strings. */
static const char **script_environment(const char *index)
{
    char **end = environ;
    while (*end != NULL) {
        end++;
    }
    const char **envp = mem_alloc_array((size_t)(end - environ) + 2, sizeof(*envp));
    const char **next = envp;
    for (char **one = environ; one < end; one++) {
        if (!bytes_has_prefix(bytes_of_str(*one), BYTES_LITERAL("FLOTILLA_")) &&
            !bytes_has_prefix(bytes_of_str(*one), BYTES_LITERAL(INDEX_VARIABLE))) {
            *next++ = *one;
        }
    }
    *next = index;
    return envp;
}

/* Starts the script. Its input is a file in memory, so a script that does not read blocks nothing.
 * As in Consul, its output is visible only at the log level debug. */
static enum err script_start(struct agent_watch *watch, struct err_note *note)
{
    char index[sizeof(INDEX_VARIABLE) + sizeof(watch->index)];
    (void)snprintf(index, sizeof(index), INDEX_VARIABLE "%s", watch->index);
    const char **argv = script_arguments(watch->spec);
    const char **envp = script_environment(index);
    int input = memfd_create("watch", MFD_CLOEXEC);
    const struct process_spec spec = {.argv = argv,
                                      .envp = envp,
                                      .input_fd = input,
                                      .output_path =
                                          log_writes(LOG_LEVEL_DEBUG) ? NULL : "/dev/null"};
    enum err err = input >= 0 && pwrite(input, watch->data.data, watch->data.len, 0) ==
                                     (ssize_t)watch->data.len
                       ? process_spawn(&watch->script, watch->loop, &spec, script_on_exit, note)
                       : err_note_set(note, ERR_IO, "cannot store the script's input: %s",
                                      strerrordesc_np(errno));
    if (input >= 0) {
        (void)close(input);
    }
    mem_free(argv);
    mem_free(envp);
    return err;
}

/* ---- HTTP requests --------------------------------------------------------------------------- */

static void webhook_on_done(struct url_fetch *fetch, enum err err, struct bytes body,
                            struct err_note *note)
{
    struct agent_watch *watch = CONTAINER_OF(fetch, struct agent_watch, fetch);
    (void)body;
    watch->is_fetching = false;
    agent_watch_handler_done(watch, err == ERR_OK ? NULL : note->text);
}

/* Fills watch->fields with the request's headers, and returns their count. */
static size_t build_webhook_headers(struct agent_watch *watch, json_t *header)
{
    size_t count = STANDARD_FIELDS;
    watch->fields = mem_resize(watch->fields, count * sizeof(*watch->fields));
    watch->fields[0] =
        (struct http_field){BYTES_LITERAL("Content-Type"), BYTES_LITERAL("application/json")};
    watch->fields[1] =
        (struct http_field){BYTES_LITERAL("X-Consul-Index"), bytes_of_str(watch->index)};
    for (void *at = json_object_iter(header); at != NULL; at = json_object_iter_next(header, at)) {
        struct bytes name = bytes_of_str(json_object_iter_key(at));
        JSON_IN_FOREACH (value, json_object_iter_value(at)) {
            size_t slot = bytes_eq_nocase(name, watch->fields[0].name) ? 0 : count++;
            watch->fields = mem_resize(watch->fields, count * sizeof(*watch->fields));
            watch->fields[slot] = (struct http_field){name, json_in_text(value)};
        }
    }
    return count;
}

static void webhook_start(struct agent_watch *watch, const json_t *http)
{
    size_t field_count = build_webhook_headers(watch, json_object_get(http, "header"));
    uint64_t timeout_ms = (uint64_t)json_integer_value(json_object_get(http, "timeout_ms"));
    watch->custom =
        (struct url_fetch_overrides){.method = http1_method_of(json_member_text(http, "method")),
                                     .fields = watch->fields,
                                     .field_count = field_count,
                                     .body = buf_bytes(&watch->data),
                                     .unverified = json_member_is_true(http, "tls_skip_verify"),
                                     .cut_body = true};
    watch->fetch.done = webhook_on_done;
    watch->is_fetching = true;
    url_fetch_start(watch->fetcher, &watch->fetch,
                    &(struct url_fetch_request){.url = json_member_text(http, "path"),
                                                .custom = &watch->custom,
                                                .answer_max = HANDLER_RESPONSE_KEPT,
                                                .timeout = CLK_MS(timeout_ms)});
}

void agent_watch_run_handler(struct agent_watch *watch)
{
    const json_t *http = json_object_get(watch->spec, "http_handler_config");
    struct err_note note = {{0}};
    if (http != NULL) {
        webhook_start(watch, http);
    } else if (script_start(watch, &note) == ERR_OK) {
        watch->is_running_script = true;
    } else {
        agent_watch_handler_done(watch, note.text);
    }
}
