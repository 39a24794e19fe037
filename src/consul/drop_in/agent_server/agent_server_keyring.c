/* Handles `consul keyring` requests, and applies keyring changes to a server's listeners. */
#include "agent_server/agent_server_keyring.h"

#include "agent_sync/agent_sync.h"
#include "consul_operator/consul_operator.h"
#include "http/http_server.h"
#include "text/text.h"
#include "web/web_json.h"

#define KEYS_POLL_INTERVAL CLK_MS(250)
/* shorter than the 30 s that a client agent waits for a response */
#define CHANGE_TIMEOUT CLK_S(28)
/* Delay before closing connections that use a removed key, since the removal request may have
 * arrived on such a connection. */
#define DISCONNECT_AFTER CLK_S(30)

/* ---- the listener ---------------------------------------------------------------------------- */

static void poll_keyring(struct loop_timer *timer)
{
    struct listener_tls_keys *keys = CONTAINER_OF(timer, struct listener_tls_keys, poll_timer);
    const struct tls_keys ring = keyring_keys(keys->keyring);
    clk_ns now = loop_now(keys->server->loop);
    if (memcmp(&ring, &keys->keys, sizeof(ring)) != 0) {
        keys->keys = ring;
        keys->disconnect_at = now + DISCONNECT_AFTER;
        tls_context_set_keys(keys->tls, &ring);
        http_server_keep_keys(keys->server, &ring, false);
    } else if (keys->disconnect_at != 0 && now >= keys->disconnect_at) {
        keys->disconnect_at = 0;
        http_server_keep_keys(keys->server, &ring, true);
    }
    loop_timer_set(keys->server->loop, timer, now + KEYS_POLL_INTERVAL, poll_keyring);
}

void listener_keys_open(struct listener_tls_keys *keys, struct keyring *keyring,
                        struct http_server *server, bool rotates)
{
    *keys = (struct listener_tls_keys){
        .keyring = keyring, .server = server, .keys = keyring_keys(keyring)};
    keys->tls = keys->keys.count > 0 ? tls_context_new(&keys->keys, 0) : NULL;
    if (rotates) {
        poll_keyring(&keys->poll_timer);
    }
}

void listener_keys_close(struct listener_tls_keys *keys)
{
    if (loop_timer_is_set(&keys->poll_timer)) {
        loop_timer_cancel(keys->server->loop, &keys->poll_timer);
    }
    tls_context_free(keys->tls);
    keys->tls = NULL;
}

/* ---- the route ------------------------------------------------------------------------------- */

/* State of a request that changes the keyring, allocated in the request's arena. */
struct keyring_change_request {
    struct loop_timer timer;
    struct keyring *keyring;
    struct http_request *request;
    enum keyring_operation step;
    char key[KEYRING_TEXT_MAX];
    clk_ns from;
    clk_ns until;
    bool is_made;
    /* Consecutive polls in which all nodes had the new keyring. Several are required, because the
     * other nodes' listeners also pick up keys by polling. */
    unsigned agreed;
};

static void on_client_disconnected(struct http_request *request)
{
    struct keyring_change_request *change = request->user;
    loop_timer_cancel(request->server->loop, &change->timer);
    http_request_cancel(request);
}

static void poll_key_change(struct loop_timer *timer)
{
    struct keyring_change_request *change =
        CONTAINER_OF(timer, struct keyring_change_request, timer);
    struct loop *loop = change->request->server->loop;
    struct err_note note = {.text = "not all members have responded yet"};
    bool is_agreed =
        loop_now(loop) >= change->from && keyring_peers_in_sync(change->keyring, &note);
    enum err err = ERR_OK;
    change->agreed = is_agreed && change->is_made ? change->agreed + 1 : 0;
    if (change->is_made && !keyring_reflects_change(change->keyring, change->step, change->key)) {
        err = err_note_set(&note, ERR_CONFLICT, "another change was made at the same time");
    } else if (change->agreed > 2) {
        http_respond(change->request, &(struct http_answer){.status = 200});
        return;
    } else if (!is_agreed && loop_now(loop) >= change->until) {
        err = err_note_wrap(&note, ERR_TIMEOUT, "%s",
                            change->is_made ? "the change has not reached all members"
                                            : "nothing was changed");
    } else if (is_agreed && !change->is_made) {
        err = keyring_change(change->keyring, change->step, change->key, &note);
        change->is_made = true;
    }
    if (err != ERR_OK) {
        agent_sync_respond_error(change->request, 500, err_name(err), note.text);
    } else {
        loop_timer_after(loop, timer, KEYS_POLL_INTERVAL, poll_key_change);
    }
}

static void key_change_start(const struct web_ask *web_request, struct keyring *keyring,
                             clk_ns known_from)
{
    struct http_request *request = web_request->http;
    struct keyring_change_request *change = arena_alloc(request->arena, sizeof(*change));
    struct bytes text = BYTES_LITERAL("");
    const struct web_field field = {"key", WEB_STRING, &text};
    struct err_note note = {{0}};
    struct tls_key key;
    json_t *root = NULL;
    if (change == NULL) {
        web_refuse(web_request->frontend, request, ERR_FULL, NULL);
        return;
    }
    *change = (struct keyring_change_request){
        .keyring = keyring,
        .request = request,
        .step = request->method == HTTP1_METHOD_POST  ? KEYRING_INSTALL
                : request->method == HTTP1_METHOD_PUT ? KEYRING_USE
                                                      : KEYRING_REMOVE,
        .from = known_from,
        .until = request->since + CHANGE_TIMEOUT};
    enum err err = web_json_parse(request->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields(root, &field, 1, &note);
    }
    uint16_t status = err == ERR_OK ? 500 : 400;
    if (err == ERR_OK) {
        err = agent_conf_tls_key_from_gossip_key(text, &key, &note);
    }
    if (err == ERR_OK) {
        err = bytes_to_cstr(text_trim(text), change->key, sizeof(change->key));
    }
    json_decref(root);
    if (err != ERR_OK) {
        agent_sync_respond_error(request, status, err_name(err), note.text);
        return;
    }
    request->user = change;
    request->on_gone = on_client_disconnected;
    poll_key_change(&change->timer);
}

void agent_server_handle_keyring(const struct web_ask *request, struct keyring *keyring,
                                 clk_ns known_from)
{
    bool is_local = false;
    struct json_out out;
    if (consul_reject_bad_keyring_request(request, &is_local)) {
        return;
    }
    if (request->http->method != HTTP1_METHOD_GET && request->http->method != HTTP1_METHOD_HEAD) {
        key_change_start(request, keyring, known_from);
        return;
    }
    web_json_begin(request, &out);
    json_out_array(&out);
    if (!is_local) {
        keyring_write_json(keyring, true, &out);
    }
    keyring_write_json(keyring, false, &out);
    json_out_array_end(&out);
    web_answer_json(request, &out, NULL, 0);
}
