/* flotilla zk: connecting, and what the commands share. */
#include "zookeeper_cli/zookeeper_cli.h"

#include "bytes/buf_local.h"
#include "cli_common/cli_project.h"
#include "client/client_stream.h"
#include "file/file.h"
#include "file/password_prompt.h"
#include "mem/mem.h"
#include "tree/tree.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <unistd.h>

enum {
    PATHS_BYTES_MAX = 1024 * 1024 * 1024,
    AUTH_BYTES_MAX = 4096,
    QUESTION_MAX = 128
};

void cli_zk_stay(struct cli_zk *zk)
{
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGINT);
    (void)sigaddset(&signals, SIGTERM);
    int rc = sigprocmask(SIG_BLOCK, &signals, NULL);
    CHECK(rc == 0);
    zk->stop_fd = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
    CHECK(zk->stop_fd >= 0);
    keeper_stop_on(zk->keeper, zk->stop_fd);
}

enum err cli_zk_again(struct cli_zk *zk, enum err why, bool *ret_same_session,
                      struct err_note *note)
{
    char text[NET_ADDR_TEXT_MAX];
    if (why == ERR_CANCELED) {
        return why;
    }
    (void)client_fail(&zk->work.client, CLIENT_FAILED, "%s; reconnecting", note->text);
    enum err err = ERR_OK;
    do {
        err = keeper_open_again(zk->keeper, ret_same_session, note);
    } while (err == ERR_CLOSED || err == ERR_REFUSED || err == ERR_TIMEOUT);
    if (err == ERR_OK) {
        (void)client_fail(&zk->work.client, CLIENT_FAILED,
                          "connected to %s; changes made while disconnected were missed",
                          net_addr_format(keeper_server(zk->keeper), text));
    }
    return err;
}

/* Returns the servers that the user has named, or NULL. */
static const char *named_servers(const struct cli_zk_options *options)
{
    const char *variable = options->context == NULL ? getenv("FLOTILLA_ZOOKEEPER") : NULL;
    const char *text = options->servers != NULL ? options->servers : variable;
    return text == NULL || text[0] == '\0' ? NULL : text;
}

/* If a context is in use, makes `cfg` connect through its nodes' HTTP API. */
static int open_context(struct cli_zk *zk, struct keeper_cfg *cfg)
{
    struct client *client = &zk->work.client;
    struct context context = {0};
    struct err_note note = {{0}};
    const bool has_none =
        client_selected_context(&context, &note) == ERR_OK && context.name == NULL;
    context_done(&context);
    if (has_none) {
        return CLIENT_OK;
    }
    CLIENT_TRY(cli_open(zk->work.call, client, NULL, NULL, zk->options.timeout_s));
    cfg->relay = client->in_context ? client : NULL;
    cfg->servers.count = 1;
    return CLIENT_OK;
}

/* The file's first line, without its end. */
static enum err read_auth_file(const char *path, struct buf *to, struct err_note *note)
{
    enum err err = file_read_text(path, to, note);
    size_t end = bytes_find(buf_bytes(to), '\n');
    to->len = end > 0 && to->data[end - 1] == '\r' ? end - 1 : end;
    return err;
}

/* "USER" becomes "USER:PASSWORD". */
static enum err ask_password(const char *user, struct buf *to, struct err_note *note)
{
    char question[QUESTION_MAX];
    (void)snprintf(question, sizeof(question), "Password for %.80s: ", user);
    if (isatty(STDIN_FILENO) != 1) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "cannot prompt for the password without a terminal; use --auth-file "
                            "FILE or FLOTILLA_ZOOKEEPER_AUTH");
    }
    enum err err = buf_printf(to, "%s:", user);
    return err == ERR_OK ? typed_read(question, to) : err;
}

int cli_zk_auth_read(const struct cli_call *call, struct cli_zk_auth *auth, const char **ret_auth)
{
    struct err_note note = {{0}};
    const char *given = auth->text;
    enum err err = ERR_OK;
    buf_init(&auth->secret, AUTH_BYTES_MAX);
    if (given == NULL && auth->file == NULL) {
        given = getenv("FLOTILLA_ZOOKEEPER_AUTH");
    } else if (given != NULL && strchr(given, ':') != NULL) {
        (void)fprintf(stderr,
                      "%s: --auth: a password on the command line is visible to other users of "
                      "this machine; use --auth-file FILE, or --auth USER to be prompted\n",
                      call->title);
    }
    if (auth->file != NULL) {
        err = read_auth_file(auth->file, &auth->secret, &note);
        err = err == ERR_OK ? ERR_OK : err_note_wrap(&note, err, "%s", auth->file);
    } else if (given == NULL || given[0] == '\0') {
        return CLIENT_OK;
    } else {
        err = strchr(given, ':') != NULL ? buf_append(&auth->secret, bytes_of_str(given))
                                         : ask_password(given, &auth->secret, &note);
    }
    if (err == ERR_OK && bytes_find(buf_bytes(&auth->secret), ':') == auth->secret.len) {
        err =
            err_note_set(&note, ERR_BAD_INPUT, "%s must contain a line USER:PASSWORD", auth->file);
    }
    if (err == ERR_OK) {
        err = buf_append(&auth->secret, bytes_of("", 1));
    }
    if (err != ERR_OK) {
        buf_done(&auth->secret);
        return note.text[0] == '\0' ? cli_usage(call, "--auth is too long: the limit is %d bytes",
                                                AUTH_BYTES_MAX - 1)
                                    : cli_usage(call, "%s", note.text);
    }
    *ret_auth = (const char *)auth->secret.data;
    return CLIENT_OK;
}

/* ZooKeeper's protocol has no place for a token: it is sent as a password
 * (docs/guides/access-control.md). */
static int read_token(struct cli_zk *zk, const char **ret_token)
{
    const char *file = zk->options.token_file;
    int code = file != NULL ? client_token_file(&zk->work.client, file) : CLIENT_OK;
    buf_init(&zk->token, AUTH_BYTES_MAX);
    const char *token = client_token_for(&zk->work.client);
    if (code == CLIENT_OK && token[0] != '\0' &&
        buf_printf(&zk->token, "any:%s%c", token, 0) == ERR_OK) {
        *ret_token = (const char *)zk->token.data;
    }
    return code;
}

/* The user may believe that the command reads or changes the cluster at that address. */
static void warn_of_unused_address(const struct cli_zk *zk)
{
    const char *address = getenv("FLOTILLA_ADDR");
    if (address != NULL && address[0] != '\0' && strcmp(address, CLIENT_ADDR_DEFAULT) != 0 &&
        strcmp(address, "localhost:" CLIENT_PORT_DEFAULT) != 0) {
        (void)client_fail(&zk->work.client, CLIENT_OK,
                          "warning: this command uses " KEEPER_DEFAULT ", not FLOTILLA_ADDR; "
                          "set FLOTILLA_ZOOKEEPER or pass --zookeeper to choose the servers");
    }
}

static int connect_to(struct cli_zk *zk)
{
    struct err_note note = {{0}};
    struct keeper_cfg cfg = {.patience = CLK_S(zk->options.timeout_s)};
    int code = cli_zk_auth_read(zk->work.call, &zk->options.auth, &cfg.auth);
    const char *servers = named_servers(&zk->options);
    code = code == CLIENT_OK && servers == NULL ? open_context(zk, &cfg) : code;
    if (code == CLIENT_OK && servers == NULL && cfg.relay == NULL) {
        warn_of_unused_address(zk);
    }
    code = code == CLIENT_OK ? read_token(zk, &cfg.token) : code;
    if (code == CLIENT_OK && cfg.relay != NULL) {
        code = client_check_relay(cfg.relay, "zookeeper");
    }
    if (code != CLIENT_OK) {
        return code;
    }
    enum err err =
        cfg.relay != NULL
            ? ERR_OK
            : keeper_servers_parse(servers != NULL ? servers : KEEPER_DEFAULT, &cfg.servers, &note);
    if (err == ERR_BAD_INPUT) {
        return cli_usage(zk->work.call, "--zookeeper: %s", note.text);
    }
    if (err == ERR_OK) {
        err = keeper_open(&cfg, &zk->keeper, &note);
    }
    return err == ERR_OK ? CLIENT_OK : cli_zk_lost(zk, &note);
}

/* A named server may be outside the cluster, so the directory says nothing about it. The API gets a
 * client of its own, because a context's token must not reach such a server. */
static int enter_project(struct cli_zk *zk)
{
    const struct cli_zk_options *options = &zk->options;
    const struct cli_call *call = zk->work.call;
    struct cli_work api = {.call = call,
                           .options = {.project = options->project, .env = options->env}};
    if (options->project == NULL && options->env == NULL &&
        (named_servers(options) != NULL || !cli_directory_has_edition())) {
        return CLIENT_OK;
    }
    CLIENT_TRY(cli_open(call, &api.client, NULL, options->token_file, options->timeout_s));
    CLIENT_TRY(cli_enter_project(&api, CLI_ABOUT_PROJECT));
    const char *project = call->view->project;
    if (zk->work.words.count > 0) {
        return cli_resolve_name(&api, CLI_ABOUT_KEY, &zk->work.words.at[0]);
    }
    if (project != NULL && !cli_is_implied_project(project)) {
        BUF_LOCAL(root, SIZE_MAX);
        CHECK_OK(buf_printf(&root, "/%s",
                            cli_resolve_secret(&api, (struct cli_scope){.project = project}, "")));
        zk->path = bytes_of_str(cli_keep_text(&api, bytes_of(root.data, root.len - 1)));
    }
    return CLIENT_OK;
}

bool cli_zk_begin(const struct cli_call *call, size_t min, size_t max, struct cli_zk *zk,
                  int *ret_code)
{
    *zk = (struct cli_zk){.work = {.call = call, .client = {.command = call->title}},
                          .options = {.timeout_s = CLIENT_TIMEOUT_S, .version = CLI_ZK_ANY_VERSION},
                          .stop_fd = -1};
    if (!cli_read(call, &zk->options, min, max, &zk->work.words, ret_code)) {
        return false;
    }
    zk->work.options.yes = zk->options.yes;
    zk->path = zk->work.words.count > 0 ? bytes_of_str(zk->work.words.at[0]) : BYTES_LITERAL("/");
    if (zk->path.len == 0 || zk->path.data[0] != '/') {
        *ret_code = cli_usage(call, "invalid path \"%.*s\": a path must start with /",
                              BYTES_PRINT(zk->path));
        return false;
    }
    if (zk->options.timeout_s == 0 || zk->options.timeout_s > UINT32_MAX) {
        *ret_code = cli_usage(call, "--timeout must be at least 1 second");
        return false;
    }
    *ret_code = enter_project(zk);
    if (*ret_code == CLIENT_OK) {
        *ret_code = connect_to(zk);
    }
    if (*ret_code != CLIENT_OK) {
        (void)cli_zk_end(zk, *ret_code);
        return false;
    }
    return true;
}

int cli_zk_end(struct cli_zk *zk, int code)
{
    keeper_close(zk->keeper);
    buf_done(&zk->options.auth.secret);
    buf_done(&zk->token);
    if (zk->stop_fd >= 0) {
        (void)close(zk->stop_fd);
    }
    return code;
}

int cli_zk_refused(const struct cli_zk *zk, struct bytes path, int32_t error)
{
    const int code = client_fail(&zk->work.client, CLIENT_FAILED, "%.*s: %s", BYTES_PRINT(path),
                                 keeper_error_text(error));
    return error == JUTE_NO_NODE
               ? client_next(code, "list the existing znodes with flotilla kv zk ls PATH")
               : code;
}

int cli_zk_lost(const struct cli_zk *zk, const struct err_note *note)
{
    return client_next(
        client_fail(&zk->work.client, CLIENT_UNREACHABLE, "%s", note->text),
        "find the ZooKeeper addresses with flotilla status, then use --zookeeper HOST:PORT");
}

int cli_zk_do(struct cli_zk *zk, const struct jute_request *request, struct jute_answer *ret_answer)
{
    struct err_note note = {{0}};
    if (keeper_do(zk->keeper, request, ret_answer, &note) != ERR_OK) {
        return cli_zk_lost(zk, &note);
    }
    return ret_answer->error == JUTE_OK ? CLIENT_OK
                                        : cli_zk_refused(zk, request->path, ret_answer->error);
}

/* ---- import and export ----------------------------------------------------------------------- */

bool cli_move_read(const struct cli_call *call, const char *question,
                   struct cli_move_options *ret_options, int *ret_code)
{
    struct flag_words words;
    *ret_options = (struct cli_move_options){.path = "/", .timeout_s = CLIENT_TIMEOUT_S};
    if (!cli_read(call, ret_options, 0, 0, &words, ret_code)) {
        return false;
    }
    if (ret_options->ensemble == NULL || ret_options->path[0] != '/' ||
        ret_options->timeout_s == 0 || ret_options->timeout_s > UINT32_MAX) {
        *ret_code = cli_usage(call,
                              "%s HOST:PORT,... is required; --path must start with /, and "
                              "--timeout must be positive",
                              question);
        return false;
    }
    return true;
}

bool cli_move_is_own(struct bytes path)
{
    return path.len > 1 && tree_path_is_fixed(path);
}

bool cli_move_is_in(struct bytes path, struct bytes top)
{
    return top.len == 1 ||
           (bytes_has_prefix(path, top) && (path.len == top.len || path.data[top.len] == '/'));
}

/* ---- lists ----------------------------------------------------------------------------------- */

void cli_zk_list_init(struct cli_zk_list *list)
{
    *list = (struct cli_zk_list){.at = NULL};
    buf_init(&list->text, PATHS_BYTES_MAX);
}

void cli_zk_list_done(struct cli_zk_list *list)
{
    buf_done(&list->text);
    mem_free(list->at);
}

enum err cli_zk_list_add(struct cli_zk_list *list, struct bytes text)
{
    struct writer w = writer_of(&list->text);
    write_blob(&w, text);
    list->count += w.err == ERR_OK;
    return w.err;
}

static int compare(const void *a, const void *b)
{
    return bytes_cmp(*(const struct bytes *)a, *(const struct bytes *)b);
}

void cli_zk_list_sort(struct cli_zk_list *list)
{
    struct reader r = reader_of(buf_bytes(&list->text));
    CHECK(list->at == NULL);
    list->at = mem_alloc_array(list->count, sizeof(*list->at));
    for (size_t i = 0; i < list->count; i++) {
        list->at[i] = read_blob(&r, reader_left(&r));
    }
    qsort(list->at, list->count, sizeof(*list->at), compare);
}

bool cli_zk_list_has(const struct cli_zk_list *list, struct bytes text)
{
    return bsearch(&text, list->at, list->count, sizeof(*list->at), compare) != NULL;
}

struct collecting {
    struct cli_zk *zk;
    struct cli_zk_list *list;
    int code;
};

static enum err collect(void *context, const struct keeper_node *node, struct err_note *note)
{
    struct collecting *to = context;
    (void)note;
    if (node->error != JUTE_OK) {
        to->code = cli_zk_refused(to->zk, node->path, node->error);
        return ERR_OK;
    }
    return cli_zk_list_add(to->list, node->path);
}

int cli_zk_collect(struct cli_zk *zk, struct cli_zk_list *list)
{
    struct err_note note = {{0}};
    struct collecting to = {.zk = zk, .list = list, .code = CLIENT_OK};
    const struct keeper_walk walk = {.visit = collect, .context = &to};
    if (keeper_walk(zk->keeper, zk->path, &walk, &note) != ERR_OK) {
        return cli_zk_lost(zk, &note);
    }
    if (list->count == 0 && to.code == CLIENT_OK) {
        return cli_zk_refused(zk, zk->path, JUTE_NO_NODE);
    }
    cli_zk_list_sort(list);
    return to.code;
}
