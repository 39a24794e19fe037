/* Parses server URLs and logins in the format that NATS clients use. */
#include "nats_client/nats_client.h"
#include "text/text.h"

enum {
    NATS_PORT = 4222
};

static enum err copy_credential(struct bytes text, bool is_encoded,
                                char dest[NATS_CLIENT_SECRET_MAX])
{
    struct buf plain;
    buf_init(&plain, NATS_CLIENT_SECRET_MAX);
    enum err err = is_encoded ? text_percent_decode(text, false, &plain) : buf_append(&plain, text);
    if (err == ERR_OK) {
        err = bytes_to_cstr(buf_bytes(&plain), dest, NATS_CLIENT_SECRET_MAX);
    }
    buf_done(&plain);
    return err;
}

static enum err parse_credentials(struct bytes text, bool is_encoded, struct nats_client_cfg *cfg,
                                  struct err_note *note)
{
    size_t colon = bytes_find(text, ':');
    bool has_user = colon < text.len;
    if (copy_credential(bytes_of(text.data, has_user ? colon : 0), is_encoded, cfg->user) !=
            ERR_OK ||
        copy_credential(bytes_from(text, has_user ? colon + 1 : 0), is_encoded, cfg->secret) !=
            ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the credentials are too long%s: the limit is %d bytes each for the "
                            "user name and the password or token",
                            is_encoded ? ", or contain a % that is not written %25" : "",
                            NATS_CLIENT_SECRET_MAX - 1);
    }
    return ERR_OK;
}

enum err nats_client_parse_credentials(struct bytes text, struct nats_client_cfg *cfg,
                                       struct err_note *note)
{
    return parse_credentials(text, false, cfg, note);
}

static bool strip_url_scheme(struct bytes *text, const char *scheme)
{
    size_t len = strlen(scheme);
    bool has = text->len >= len && bytes_eq_nocase(bytes_of(text->data, len), bytes_of_str(scheme));
    *text = bytes_from(*text, has ? len : 0);
    return has;
}

static enum err parse_server_address(struct bytes text, struct nats_client_server *server)
{
    text.len -= text.len > 0 && text.data[text.len - 1] == '/';
    if (text.len == 0 || bytes_find(text, '/') < text.len) {
        return ERR_BAD_INPUT;
    }
    bool bracketed = text.data[0] == '[' && text.data[text.len - 1] == ']';
    server->port = NATS_PORT;
    enum err err = ERR_OK;
    if (bracketed || bytes_find(text, ':') == text.len) {
        text = bracketed ? bytes_of(text.data + 1, text.len - 2) : text;
        err = bytes_to_cstr(text, server->host, sizeof(server->host));
    } else {
        err = text_parse_host_port(text, server->host, sizeof(server->host), &server->port);
    }
    return err == ERR_OK && server->host[0] != '\0' && server->port != 0 ? ERR_OK : ERR_BAD_INPUT;
}

static enum err add_server_url(struct bytes text, struct nats_client_cfg *cfg,
                               struct err_note *note)
{
    if (cfg->count == NATS_CLIENT_SERVERS_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "at most %d servers are allowed",
                            NATS_CLIENT_SERVERS_MAX);
    }
    if (!strip_url_scheme(&text, "nats://") && strip_url_scheme(&text, "tls://")) {
        cfg->secure = true;
    }
    size_t host = text.len;
    while (host > 0 && text.data[host - 1] != '@') {
        host--;
    }
    bool has_scheme = text.len > 0 && memmem(text.data, text.len, "://", 3) != NULL;
    if (has_scheme ||
        parse_server_address(bytes_from(text, host), &cfg->servers[cfg->count]) != ERR_OK) {
        return err_note_set(
            note, ERR_BAD_INPUT,
            "expected an address such as nats://HOST:4222 or tls://USER:PASSWORD@HOST");
    }
    cfg->count++;
    return host == 0 ? ERR_OK : parse_credentials(bytes_of(text.data, host - 1), true, cfg, note);
}

enum err nats_client_parse_server_urls(const char *text, struct nats_client_cfg *cfg,
                                       struct err_note *note)
{
    struct bytes rest = bytes_of_str(text);
    struct bytes one;
    while (text_next_item(&rest, &one)) {
        TRY(add_server_url(one, cfg, note));
    }
    return ERR_OK;
}
