/* Implements `flotilla ui`: checks the token, starts the proxy and the browser, and follows the
 * context's live node.
 *
 * The command runs until a signal ends the process. It leaves nothing behind, so it has no
 * cleanup. */
#include "ui_cli/ui_cli.h"

#include "client/client_origin.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "process/process.h"
#include "text/text.h"
#include "ui_cli/ui_proxy.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    CODE_LIFETIME_MINUTES = 15,
    NODE_CHECK_MS = 250,
    LINK_SIZE = 128
};

struct ui_options {
    struct cli_options common;
    uint64_t port;
    bool no_browser;
};

struct ui_command {
    struct ui_proxy proxy;
    struct process browser;
    /* The search for a live node blocks, so a thread of its own does it, and uses `client`. */
    const struct client *client;
    pthread_mutex_t lock; /* guards `live` */
    struct client live;
};

/* Fails if no node responds, or if the console would not be signed in. */
static int check_token(const struct client *client)
{
    json_t *status = NULL;
    CLIENT_TRY(client_started_status(client, &status));
    const bool has_acls = json_is_true(json_object_get(status, "asks_for_tokens"));
    json_decref(status);
    if (!http1_is_field_value(bytes_of_str(client_token_for(client)))) {
        return client_fail(client, CLIENT_USAGE, "the token contains a control character");
    }
    if (has_acls && client_token_for(client)[0] == '\0') {
        return client_next(
            client_fail(client, CLIENT_FAILED, "the cluster requires a token, and none is set"),
            "select a context with flotilla context use NAME, or pass --token-file FILE");
    }
    return has_acls ? client_do(client, HTTP1_METHOD_GET, BYTES_LITERAL("/v1/acl/token/self?stale"),
                                bytes_of(NULL, 0))
                    : CLIENT_OK;
}

static void generate_secret(char dest[UI_GATE_SECRET_SIZE])
{
    uint64_t random[2];
    process_random(random, sizeof(random));
    text_hex64(random[0], dest);
    text_hex64(random[1], dest + UI_GATE_SECRET_SIZE / 2);
}

/* Besides the key, the console learns how the commands that it shows can reach the cluster. */
static char *format_grant(const struct ui_command *ui)
{
    const struct client *node = &ui->proxy.node;
    const char *context = client_context_name(ui->client);
    json_t *grant = json_pack("{s:s, s:[s,s], s:s+}", "key", ui->proxy.gate.key, "flags",
                              context != NULL ? "--context" : "--addr",
                              context != NULL ? context : node->full_addr, "origin",
                              node->secure ? "" : "http://", node->full_addr);
    char *text = json_dumps(grant, JSON_COMPACT);
    check_allocated(text != NULL);
    json_decref(grant);
    return text;
}

static enum err start_proxy(struct ui_command *ui, uint16_t port, struct err_note *note)
{
    struct ui_proxy *proxy = &ui->proxy;
    const char *sudo_uid = getenv("SUDO_UID");
    uint64_t uid = getuid();
    if (sudo_uid != NULL && text_parse_u64(bytes_of_str(sudo_uid), &uid) != ERR_OK) {
        uid = getuid();
    }
    proxy->invoking_uid = (uint32_t)uid;
    TRY(client_pin(ui->client, &proxy->node, note));
    if (ui->client->secure) {
        TRY(tls_context_trust(&ui->client->trust, &proxy->tls, note));
    }
    TRY(loop_new(&(struct loop_config){.recv_chunks = 64}, &proxy->loop, note));
    generate_secret(proxy->gate.key);
    generate_secret(proxy->gate.code);
    proxy->gate.code_expiry = loop_clock() + CLK_S(60) * CODE_LIFETIME_MINUTES;
    proxy->gate.token = client_token_for(ui->client);
    proxy->gate.grant = format_grant(ui);
    ui->live = proxy->node;
    return ui_proxy_listen(proxy, port, note);
}

static void *follow_live_node(void *self)
{
    struct ui_command *ui = self;
    for (;;) {
        struct client found;
        struct err_note note = {{0}};
        if (client_pin(ui->client, &found, &note) == ERR_OK) {
            mutex_lock(&ui->lock);
            ui->live = found;
            mutex_unlock(&ui->lock);
        }
        cli_pause_ms(NODE_CHECK_MS);
    }
    return NULL;
}

/* ---- the browser ----------------------------------------------------------------------------- */

static bool has_variable(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != '\0';
}

static void on_browser_exit(struct process *process, int exit_code, int signal)
{
    (void)process;
    (void)signal;
    if (exit_code != 0) {
        (void)fprintf(stderr, "The browser has failed to start. Open the link yourself.\n");
    }
}

static bool start_browser(struct ui_command *ui, const char *link)
{
    const bool has_display = has_variable("DISPLAY") || has_variable("WAYLAND_DISPLAY");
    const char *const programs[] = {has_variable("BROWSER") ? getenv("BROWSER") : NULL,
                                    has_variable("WSL_DISTRO_NAME") ? "wslview" : NULL,
                                    has_display ? "xdg-open" : NULL};
    /* The browser must not inherit a token. */
    size_t count = 0;
    while (environ[count] != NULL) {
        count++;
    }
    const char **environment = mem_alloc_array(count + 1, sizeof(*environment));
    for (size_t i = 0, kept = 0; i < count; i++) {
        const char *token = ui->proxy.gate.token;
        if (!bytes_has_prefix(bytes_of_str(environ[i]), BYTES_LITERAL("FLOTILLA_")) &&
            !(token[0] != '\0' && strchr(environ[i], '=') != NULL &&
              strcmp(strchr(environ[i], '=') + 1, token) == 0)) {
            environment[kept++] = environ[i];
        }
    }
    bool is_started = false;
    for (size_t i = 0; i < COUNT_OF(programs) && !is_started; i++) {
        struct err_note note = {{0}};
        const struct process_spec spec = {.argv = (const char *const[]){programs[i], link, NULL},
                                          .envp = environment,
                                          .output_path = "/dev/null",
                                          .own_group = true};
        is_started = programs[i] != NULL && process_spawn(&ui->browser, ui->proxy.loop, &spec,
                                                          on_browser_exit, &note) == ERR_OK;
    }
    mem_free((void *)environment);
    return is_started;
}

static void announce_link(struct ui_command *ui, const struct ui_options *options)
{
    const struct net_addr addr = tcp_listener_addr(&ui->proxy.listener);
    const unsigned port = net_addr_port(&addr);
    char link[LINK_SIZE];
    (void)snprintf(link, sizeof(link), "http://127.0.0.1:%u" UI_GATE_SIGN_IN_PATH "#%s", port,
                   ui->proxy.gate.code);
    const bool is_started = !options->no_browser && start_browser(ui, link);
    if (options->common.json) {
        (void)printf("{\"url\": \"%s\"}\n", link);
    } else {
        (void)printf("%s The link works once, within %d minutes:\n  %s\n",
                     is_started ? "Opening the console in your browser."
                                : "Open the console in a browser.",
                     CODE_LIFETIME_MINUTES, link);
        if (!is_started) {
            (void)printf("If your browser is on another machine, first run there:\n"
                         "  ssh -N -L %u:127.0.0.1:%u USER@THIS-MACHINE\n",
                         port, port);
        }
        (void)printf("The console works while this command runs. Press Ctrl-C to stop it.\n");
    }
    (void)fflush(stdout);
}

static int run_ui(const struct cli_work *work)
{
    static struct ui_command ui = {.lock = PTHREAD_MUTEX_INITIALIZER};
    const struct ui_options *options = work->own;
    struct err_note note = {{0}};
    pthread_t follower;
    if (options->port > UINT16_MAX) {
        return cli_usage(work->call, "--port must be from 0 to 65535");
    }
    CLIENT_TRY(check_token(&work->client));
    ui.client = &work->client;
    const enum err err = start_proxy(&ui, (uint16_t)options->port, &note);
    if (err != ERR_OK) {
        const int code = client_fail(ui.client, CLIENT_FAILED, "%s", note.text);
        return options->port != 0 ? client_next(code, "omit --port to use any free port") : code;
    }
    announce_link(&ui, options);
    if (ui.client->fails_over) {
        check_resource(pthread_create(&follower, NULL, follow_live_node, &ui), "start a thread");
    }
    for (;;) {
        loop_turn(ui.proxy.loop, CLK_MS(NODE_CHECK_MS));
        mutex_lock(&ui.lock);
        ui_proxy_use_node(&ui.proxy, &ui.live);
        mutex_unlock(&ui.lock);
    }
}

/* clang-format off */
static const struct flag FLAGS_UI[] = {
    {"port", FLAG_NUMBER, "PORT", "Local port of the proxy (default: any free port)",
     offsetof(struct ui_options, port)},
    {"no-browser", FLAG_SWITCH, NULL, "Print the link without starting a browser",
     offsetof(struct ui_options, no_browser)},
    CLI_FLAGS_COMMON};

static const struct cli_command COMMANDS[] = {
    {"ui", "", "Open the web console, signed in",
     "Starts a proxy on 127.0.0.1 that only you can use, and opens a one-time link to it with BROWSER\n"
     "or xdg-open. The proxy verifies the node's certificate and adds your token, so the browser needs\n"
     "neither. With a context, it moves to another node when one fails. It runs until you stop it.\n",
     "  flotilla ui\n"
     "  flotilla ui --context staging\n"
     "  flotilla ui --no-browser --port 8600\n",
     FLAGS_OF(FLAGS_UI), CLI_ACTION(run_ui, 0, 0)},
};

static const struct cli_topic TOPIC_CONSOLE = {"console", "Web console",
    "The console shows services, the gateway, deployments, queues, logs, keys and nodes, and the\n"
    "equivalent command for each action. It has the permissions of your token.\n"
    "\n"
    "Every node also serves the console at /ui on its HTTP port: http://127.0.0.1:8500/ui. There\n"
    "it prompts for a token if ACLs are enabled.\n",
    CLI_ROWS(COMMANDS)};
/* clang-format on */

const struct cli_table UI_CLI = {.topics = {&TOPIC_CONSOLE}, CLI_OPTIONS(ui_options, .port = 0)};
