/* Serves the two requests of `git push`, GET /git/PROJECT.git/info/refs and POST
 * /git/PROJECT.git/git-receive-pack. This file checks the token and the size, and relays each
 * request to a session process (push_api.h). Source: gitprotocol-http(5). */
#include "api/api_read.h"
#include "bytes/buf_local.h"
#include "git_protocol/git_protocol.h"
#include "json_in/json_in.h"
#include "loop/tcp.h"
#include "manifest/manifest_project.h"
#include "member/member.h"
#include "node/node_ext.h"
#include "process/capture.h"
#include "push_api/push_api_priv.h"
#include "push_record/push_record.h"
#include "push_settings/push_settings.h"
#include "shim/wire.h"
#include "text/text.h"
#include "web/web_params.h"

#include <unistd.h>

enum {
    MIB_SHIFT = 20
};

/* The link to a session. It outlives its request until the socket and the child have ended. */
struct session_link {
    struct web_op *op; /* NULL once the request has ended */
    struct process child;
    struct tcp_conn conn;
    unsigned references;
    uint64_t body_bytes;
    uint64_t body_max;
    struct buf piece; /* of the request's body, while it is being sent */
    struct iovec iov;
    struct tcp_send_req send;
    struct buf response; /* what the client has not taken yet */
    bool has_responded;
    bool is_refused;
    struct git_framing framing;
};

struct git_request {
    struct web_op op; /* must be the first member */
    struct session_link *link;
};

/* ---- the relay ------------------------------------------------------------------------------- */

static void release_link(struct session_link *link)
{
    if (--link->references == 0) {
        buf_done(&link->piece);
        buf_done(&link->response);
        mem_free(link);
    }
}

/* The child exits at once, and leaves the session to a process that outlives this server. */
static void on_child_exit(struct process *child, int exit_code, int signal)
{
    (void)exit_code;
    (void)signal;
    release_link(CONTAINER_OF(child, struct session_link, child));
}

static void on_link_closed(struct tcp_conn *conn)
{
    release_link(CONTAINER_OF(conn, struct session_link, conn));
}

static struct session_link *link_of(const struct http_request *http)
{
    return CONTAINER_OF(http->user, struct git_request, op)->link;
}

static void close_link(struct web_op *op)
{
    struct session_link *link = CONTAINER_OF(op, struct git_request, op)->link;
    link->op = NULL;
    tcp_close(&link->conn, on_link_closed);
}

/* Returns the request, which the caller must end. */
static struct http_request *detach_request(struct session_link *link)
{
    struct web_op *op = link->op;
    close_link(op);
    web_op_end(op);
    return op->request;
}

static void refuse_size(struct http_request *http, uint64_t max)
{
    http_respond_text(http, 413,
                      "The push exceeds the limit of %llu MiB, which is the build setting "
                      "\"push_size\".\n",
                      (unsigned long long)(max >> MIB_SHIFT));
}

static void on_body_piece(struct http_request *http, struct bytes piece);

static void read_next_piece(struct session_link *link)
{
    if (link->op->request->in_pieces) {
        http_request_take(link->op->request, on_body_piece);
    } else {
        tcp_shutdown(&link->conn);
    }
}

/* After an error, the session's response or its end tells the cause. */
static void on_piece_sent(struct tcp_send_req *send, enum err err)
{
    struct session_link *link = CONTAINER_OF(send, struct session_link, send);
    if (err == ERR_OK && link->op != NULL) {
        read_next_piece(link);
    }
}

static void on_body_piece(struct http_request *http, struct bytes piece)
{
    struct session_link *link = link_of(http);
    link->body_bytes += piece.len;
    buf_clear(&link->piece);
    if (link->body_bytes > link->body_max || buf_append(&link->piece, piece) != ERR_OK) {
        refuse_size(detach_request(link), link->body_max);
    } else if (piece.len == 0) {
        read_next_piece(link);
    } else {
        link->iov = (struct iovec){link->piece.data, link->piece.len};
        tcp_send(&link->conn, &link->send, &link->iov, 1, on_piece_sent);
    }
}

static void begin_response(struct http_request *http, uint8_t mark)
{
    const struct http_field uncached = {BYTES_LITERAL("Cache-Control"), BYTES_LITERAL("no-store")};
    const char *type = mark != PUSH_SESSION_ACCEPTS ? "text/plain; charset=utf-8"
                       : http->method == HTTP1_METHOD_POST
                           ? "application/x-" GIT_PUSH_SERVICE "-result"
                           : "application/x-" GIT_PUSH_SERVICE "-advertisement";
    /* Not 503, which a gateway would count against the node's API. */
    http_respond_begin(http,
                       &(struct http_answer){mark == PUSH_SESSION_ACCEPTS ? 200 : 409,
                                             bytes_of_str(type), &uncached, .field_count = 1});
}

static void on_session_bytes(struct tcp_conn *conn, enum err err, struct bytes data);

static void write_response(struct http_request *http)
{
    struct session_link *link = link_of(http);
    if (http_respond_write(http, buf_bytes(&link->response)) == ERR_FULL) {
        tcp_recv_stop(&link->conn);
        http_respond_on_room(http, write_response);
    } else {
        buf_clear(&link->response);
        tcp_recv_start(&link->conn, on_session_bytes);
    }
}

static void on_session_bytes(struct tcp_conn *conn, enum err err, struct bytes data)
{
    struct session_link *link = CONTAINER_OF(conn, struct session_link, conn);
    if (err != ERR_OK || data.len == 0) {
        if (link->has_responded && !link->is_refused && !link->framing.is_complete) {
            /* Git would wait forever for the rest of a response that ends in order. */
            http_request_cancel(detach_request(link));
        } else if (link->has_responded) {
            http_respond_end(detach_request(link));
        } else {
            http_respond_text(detach_request(link), 500, "The node's push session has failed.\n");
        }
        return;
    }
    if (!link->has_responded) {
        link->has_responded = true;
        link->is_refused = data.data[0] != PUSH_SESSION_ACCEPTS;
        begin_response(link->op->request, data.data[0]);
        data = bytes_from(data, 1);
    }
    git_follow_framing(&link->framing, data);
    if (data.len > 0) {
        check_allocated(buf_append(&link->response, data) == ERR_OK);
        write_response(link->op->request);
    }
}

/* ---- starting a session ---------------------------------------------------------------------- */

struct job_builder {
    const struct web_ask *request;
    struct bytes project;
    json_t *job;
};

static const struct push_api *api_of(const struct web_ask *request)
{
    return CONTAINER_OF_CONST(request->frontend, struct push_api, git);
}

static json_t *json_of(struct bytes text)
{
    return json_stringn(text.len > 0 ? (const char *)text.data : "", text.len);
}

static enum err add_branch(void *context, struct bytes branch, struct bytes value)
{
    const struct job_builder *b = context;
    struct push_target target;
    (void)value;
    if (push_map_branch(json_object_get(b->job, "settings"), b->project, branch, &target, NULL) ==
            ERR_OK &&
        !api_of(b->request)
             ->is_project_denied(b->request, bytes_of_str(target.project), ACCESS_WRITE)) {
        (void)json_array_append_new(json_object_get(b->job, "branches"), json_of(branch));
    }
    return ERR_OK;
}

static enum err add_node_hosts(void *context, const struct member *member)
{
    json_t *hosts = context;
    (void)json_array_append_new(hosts, json_of(text_host_of(member->peer_address)));
    (void)json_array_append_new(hosts, json_of(member_host(member)));
    return ERR_OK;
}

static enum err add_settings(json_t *job, const char *key, struct table_txn *txn,
                             struct bytes project)
{
    struct bytes text;
    TRY(push_get_settings(txn, project, &text));
    json_t *settings = json_loadb((const char *)text.data, text.len, 0, NULL);
    return json_object_set_new(job, key, settings) == 0 ? ERR_OK : ERR_CORRUPT;
}

static enum err read_job(void *context, struct table_txn *txn)
{
    const struct job_builder *b = context;
    TRY(add_settings(b->job, "settings", txn, b->project));
    TRY(err_ignore(add_settings(b->job, "build", txn, BYTES_LITERAL("")), ERR_NOT_FOUND));
    TRY(member_each(txn, add_node_hosts, json_object_get(b->job, "nodes")));
    return push_each_branch(txn, b->project, add_branch, context);
}

static json_t *new_job(const struct web_ask *request, struct bytes project)
{
    const struct push_api *api = api_of(request);
    char address[NET_ADDR_TEXT_MAX];
    struct net_addr http = api->http;
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(request->frontend->web->edge, status);
    if (net_addr_is_any(&http)) {
        CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(&http), &http));
    }
    json_t *job = json_pack("{so sb sb ss ss sI s[] s[]}", "project", json_of(project), "is_push",
                            request->http->method == HTTP1_METHOD_POST, "has_whole_project",
                            !api->is_project_denied(request, project, ACCESS_WRITE), "api",
                            net_addr_format(&http, address), "data",
                            node_config(request->frontend->web->node)->data_dir, "disk_reserve",
                            (json_int_t)status->room.reserve_bytes, "nodes", "branches");
    (void)json_object_set_new(
        job, "host",
        json_of(text_host_of(http_request_header(request->http, BYTES_LITERAL("Host")))));
    mem_free(status);
    return job;
}

static enum err spawn_session(const struct web_ask *request, const json_t *job, int socket,
                              struct process *child)
{
    BUF_LOCAL(variable, SIZE_MAX);
    BUF_LOCAL(token, SIZE_MAX);
    TRY(buf_printf(&variable, PUSH_SESSION_VARIABLE "="));
    TRY(json_in_write(job, &variable));
    TRY(buf_append(&variable, bytes_of("", 1)));
    TRY(buf_printf(&token, "FLOTILLA_TOKEN=%.*s%c",
                   BYTES_PRINT(web_request_token_secret(request->http)), 0));
    const char **envp = capture_build_environment(
        (const char *const[]){(const char *)variable.data, (const char *)token.data, NULL});
    const struct process_spec spec = {
        .argv = (const char *const[]){"/proc/self/exe", PUSH_SESSION_NAME, NULL},
        .envp = envp,
        .output_path = "/dev/null",
        .input_fd = socket};
    const enum err err = process_spawn(child, request->frontend->web->loop, &spec, on_child_exit,
                                       &(struct err_note){{0}});
    mem_free(envp);
    return err;
}

static bool send_spawner(int socket, int spawner)
{
    union {
        struct cmsghdr head;
        uint8_t bytes[CMSG_SPACE(sizeof(int))];
    } control = {.head = {CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS}};

    uint8_t byte = 0;
    struct iovec iov = {&byte, 1};
    const struct msghdr message = {.msg_iov = &iov,
                                   .msg_iovlen = 1,
                                   .msg_control = &control,
                                   .msg_controllen = spawner >= 0 ? sizeof(control) : 0};
    memcpy(control.bytes + CMSG_LEN(0), &spawner, sizeof(spawner));
    return sendmsg(socket, &message, MSG_NOSIGNAL) == 1;
}

static void start_session(const struct web_ask *request, const json_t *job, uint64_t body_max)
{
    struct git_request *own = web_op_new(request->frontend, request->http, sizeof(*own));
    int pair[2] = {-1, -1};
    if (own == NULL) {
        return;
    }
    struct session_link *link = mem_alloc(sizeof(*link));
    const bool is_started =
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) == 0 &&
        send_spawner(pair[0], api_of(request)->spawner) &&
        spawn_session(request, job, pair[1], &link->child) == ERR_OK;
    wire_close_fd(&pair[1]);
    if (!is_started) {
        wire_close_fd(&pair[0]);
        mem_free(link);
        http_respond_text(request->http, 500, "The node cannot start a push session.\n");
        return;
    }
    link->op = &own->op;
    link->references = 2;
    link->body_max = body_max;
    buf_init(&link->piece, SIZE_MAX);
    buf_init(&link->response, SIZE_MAX);
    own->link = link;
    own->op.cancel = close_link;
    own->op.for_client_only = true;
    web_op_begin(&own->op);
    tcp_open_unix(&link->conn, request->frontend->web->loop, pair[0]);
    tcp_recv_start(&link->conn, on_session_bytes);
    read_next_piece(link);
}

/* ---- requests -------------------------------------------------------------------------------- */

static void serve_project(const struct web_ask *request, struct bytes project)
{
    const struct push_api *api = api_of(request);
    struct http_request *http = request->http;
    struct job_builder builder = {request, project, new_job(request, project)};
    const enum err err =
        builder.job != NULL && push_api_concerns_caller(api, request, project, ACCESS_WRITE)
            ? node_peek(request->frontend->web->edge, 0, read_job, &builder)
            : ERR_NOT_FOUND;
    const uint64_t max = push_read_limits(json_object_get(builder.job, "build")).push_bytes;
    if (err == ERR_NOT_FOUND) {
        http_respond_text(http, 404,
                          "There is no such project, or the token may not deploy it. Create the "
                          "project in the console, or with: flotilla git init PROJECT\n");
    } else if (err != ERR_OK) {
        web_refuse(request->frontend, http, err, NULL);
    } else if (!api->can_build || api->http.len == 0) {
        http_respond_text(http, 409,
                          "This node cannot build. Its server must be started as root, with "
                          "--fleet on and an HTTP API without TLS. Push to another node.\n");
    } else if (http->head->framing == HTTP1_FRAMING_LENGTH && http->head->content_length > max) {
        refuse_size(http, max);
    } else {
        start_session(request, builder.job, max);
    }
    json_decref(builder.job);
}

static void handle_git(const struct web_ask *request)
{
    struct bytes service = {NULL, 0};
    (void)web_param(request, "service", &service);
    const struct bytes project =
        git_parse_push_url(request->http->method == HTTP1_METHOD_POST, request->rest, service);
    if (project.len == 0) {
        http_respond_text(request->http, 403,
                          "This address only accepts git push. It is not a copy of your "
                          "repository.\n");
    } else if (!request->caught_up) {
        web_catch_up(request); /* for settings that another node has just stored */
    } else {
        serve_project(request, project);
    }
}

/* Git asks for a password after this status, and forgets a stored one. */
static void request_password(struct http_request *http)
{
    const struct http_field challenge = {BYTES_LITERAL("WWW-Authenticate"),
                                         BYTES_LITERAL("Basic realm=\"Flotilla\"")};
    http_respond(http, &(struct http_answer){
                           401, BYTES_LITERAL("text/plain"), &challenge, 1,
                           .body = BYTES_LITERAL("Use any user name, and a valid token as the "
                                                 "password.\n")});
}

static bool refuse_unless_known(const struct web_ask *request)
{
    const struct access_holder *caller = web_caller(request->http);
    if (!web_asks(request)) {
        http_respond_text(request->http, 403,
                          "A push requires a token. Enable ACLs with: flotilla access init\n");
    } else if (caller != NULL && !access_id_eq(&caller->id, &ACCESS_ANONYMOUS)) {
        return false;
    } else if (!request->caught_up) {
        web_catch_up(request);
    } else {
        request_password(request->http);
    }
    return true;
}

static void on_request(struct web_frontend *entrance, struct http_request *http)
{
    if (web_request_token_secret(http).len == 0) {
        http->secret = web_basic_auth_password(http);
    }
    if (web_request_token_secret(http).len == 0) {
        request_password(http);
    } else if (!web_route(&CONTAINER_OF(entrance, struct push_api, entrance)->git, http)) {
        web_refuse_path(entrance, http);
    }
}

static bool has_body(const struct http_request *http)
{
    return http->method == HTTP1_METHOD_POST;
}

/* WEB_PUBLIC lets refuse_unless_known respond to a wrong password. It admits no stranger. */
static const struct web_route ROUTES[] = {
    {"/git/*", WEB_GET | WEB_POST | WEB_BY_PROJECT | WEB_PUBLIC, ACCESS_FLEET, WEB_WRITES,
     handle_git},
};

void push_git_mount(struct web *web, struct push_api *api)
{
    api->entrance = (struct web_frontend){.on_request = on_request, .wants_pieces = has_body};
    api->git = (struct web_frontend){.routes = ROUTES,
                                     .route_count = COUNT_OF(ROUTES),
                                     .refuses = refuse_unless_known,
                                     .web = web};
    web_mount(web, BYTES_LITERAL("/git/"), &api->entrance);
}
