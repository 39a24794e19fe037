/* Requests an image's manifest from its registry. skopeo can only download a manifest, which Docker
 * Hub counts as a pull. A HEAD request returns the digest, and is not counted.
 *
 * Any failure here only means that skopeo is used, so nothing is printed.
 *
 * Sources: the OCI distribution specification 1.0; Docker's "Token Authentication Specification";
 * containers-auth.json(5). */
#include "http/http_call.h"
#include "image/image_priv.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define DOCKER_HUB "docker.io"
#define MANIFEST_TYPES                                                                             \
    "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, "        \
    "application/vnd.docker.distribution.manifest.list.v2+json, "                                  \
    "application/vnd.docker.distribution.manifest.v2+json"

enum {
    REQUEST_TIMEOUT_S = 5,
    TEXT_BYTES_MAX = 1024 * 1024,
    HOST_MAX = 256
};

struct registry_client {
    const struct image_name *name;
    bool is_insecure; /* the user has named the registry in --insecure-registry */
    bool is_plain;    /* HTTPS has failed */
    struct tls_trust trust;
    char authorities[IMAGE_PATH_MAX];
    struct buf authorization; /* the value of that header; empty for none */
    struct buf url;
    struct http_reply reply; /* of the latest request; its status is 0 after a failure */
};

/* Sends a request to `url`. A registry without HTTPS must be insecure or on this machine. */
static void send_request(struct registry_client *c, enum http1_method method)
{
    const struct bytes url = buf_bytes(&c->url);
    const bool is_https = bytes_has_prefix(url, BYTES_LITERAL("https://"));
    const struct bytes rest = bytes_from(url, min_u64(bytes_find(url, '/') + 2, url.len));
    const struct bytes authority = bytes_of(rest.data, bytes_find(rest, '/'));
    const struct http_field fields[] = {
        {BYTES_LITERAL("Accept"), BYTES_LITERAL(MANIFEST_TYPES ", application/json")},
        {BYTES_LITERAL("Authorization"), buf_bytes(&c->authorization)}};
    struct err_note note = {{0}};
    struct reach reach;
    char host[HOST_MAX];
    uint16_t port = 0;
    http_reply_done(&c->reply);
    c->reply = (struct http_reply){.status = 0};
    if (text_parse_host_port(authority, host, sizeof(host), &port) != ERR_OK) {
        port = is_https ? 443 : 80;
    }
    if (authority.len == rest.len ||
        bytes_to_cstr(text_host_of(authority), host, sizeof(host)) != ERR_OK ||
        reach_find(host, port, CLK_S(REQUEST_TIMEOUT_S), &reach, &note) != ERR_OK) {
        return;
    }
    const bool allows_http =
        c->is_insecure || (c->is_plain && reach_is_local_addr(&reach.addrs[0]));
    const struct http_call call = {.addr = reach.addrs[0],
                                   .method = method,
                                   .target = bytes_from(rest, authority.len),
                                   .host = authority,
                                   .fields = fields,
                                   .field_count = c->authorization.len > 0 ? 2 : 1,
                                   .trust = is_https ? &c->trust : NULL,
                                   .server_name = bytes_of_str(host),
                                   .unverified = c->is_insecure,
                                   .timeout = CLK_S(REQUEST_TIMEOUT_S),
                                   .body_max = TEXT_BYTES_MAX};
    if ((is_https || allows_http) && http_call(&call, &c->reply, &note) != ERR_OK) {
        c->reply.status = 0;
    }
}

static void request_manifest(struct registry_client *c, enum http1_method method)
{
    const struct image_name *name = c->name;
    buf_clear(&c->url);
    CHECK_OK(buf_printf(&c->url, "%s://%s/v2/%s/manifests/%s", c->is_plain ? "http" : "https",
                        strcmp(name->registry, DOCKER_HUB) == 0 ? "registry-1." DOCKER_HUB
                                                                : name->registry,
                        name->repository, name->reference));
    send_request(c, method);
}

/* Takes the user's password from one file, if it has one for the registry. As with skopeo, a
 * password travels without TLS only to a registry that the user has declared insecure. */
static void read_credentials(struct registry_client *c, const char *variable, const char *below)
{
    char path[IMAGE_PATH_MAX];
    const char *top = getenv(variable);
    if (top == NULL || c->authorization.len > 0 || (c->is_plain && !c->is_insecure)) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s%s", top, below);
    json_t *file = json_load_file(path, 0, NULL);
    const json_t *all = json_object_get(file, "auths");
    const json_t *entry = json_object_get(all, c->name->registry);
    if (entry == NULL && strcmp(c->name->registry, DOCKER_HUB) == 0) {
        entry = json_object_get(all, "https://index." DOCKER_HUB "/v1/");
    }
    if (client_text(entry, "auth")[0] != '\0' &&
        buf_printf(&c->authorization, "Basic %s", client_text(entry, "auth")) != ERR_OK) {
        buf_clear(&c->authorization);
    }
    json_decref(file);
}

/* Returns the value of a parameter such as realm="VALUE", or an empty text. */
static struct bytes challenge_parameter(struct bytes challenge, const char *start)
{
    const uint8_t *at = memmem(challenge.data, challenge.len, start, strlen(start));
    const struct bytes rest = bytes_from(
        challenge, at != NULL ? (size_t)(at - challenge.data) + strlen(start) : challenge.len);
    return bytes_of(rest.data, bytes_find(rest, '"'));
}

/* Sets `authorization` as the challenge in the latest response demands. */
static void authenticate(struct registry_client *c)
{
    const struct bytes challenge = http_reply_header(&c->reply, BYTES_LITERAL("WWW-Authenticate"));
    json_t *answer = NULL;
    read_credentials(c, "REGISTRY_AUTH_FILE", "");
    if (getenv("REGISTRY_AUTH_FILE") == NULL) {
        read_credentials(c, "XDG_RUNTIME_DIR", "/containers/auth.json");
        read_credentials(c, "HOME", "/.config/containers/auth.json");
        read_credentials(c, "DOCKER_CONFIG", "/config.json");
        read_credentials(c, "HOME", "/.docker/config.json");
    }
    if (!bytes_eq_nocase(text_truncate(challenge, strlen("Bearer ")), BYTES_LITERAL("Bearer "))) {
        return;
    }
    const struct bytes realm = challenge_parameter(challenge, "realm=\"");
    buf_clear(&c->url);
    if (buf_printf(&c->url, "%.*s%cscope=repository:%s:pull&service=", BYTES_PRINT(realm),
                   bytes_find(realm, '?') < realm.len ? '&' : '?', c->name->repository) == ERR_OK &&
        text_percent_encode(challenge_parameter(challenge, "service=\""), "", &c->url) == ERR_OK) {
        send_request(c, HTTP1_METHOD_GET);
    }
    buf_clear(&c->authorization);
    if (c->reply.status == 200 && client_parse(buf_bytes(&c->reply.body), &answer) == ERR_OK &&
        buf_printf(&c->authorization, "Bearer %s",
                   client_text(answer, json_object_get(answer, "token") != NULL
                                           ? "token"
                                           : "access_token")) != ERR_OK) {
        buf_clear(&c->authorization);
    }
    json_decref(answer);
}

static void find_authorities(struct registry_client *c, const char *certs)
{
    static const char *const DIRS[] = {"/etc/containers/certs.d/", "/etc/docker/certs.d/"};
    for (size_t i = 0; i < COUNT_OF(DIRS) && c->trust.authorities == NULL; i++) {
        (void)snprintf(c->authorities, sizeof(c->authorities), "%s%s/ca.crt",
                       certs != NULL ? certs : DIRS[i], certs != NULL ? "" : c->name->registry);
        c->trust.authorities = access(c->authorities, R_OK) == 0 ? c->authorities : NULL;
    }
}

uint16_t image_request_manifest(const struct image *image, const struct image_name *name,
                                enum http1_method method, char ret_digest[IMAGE_DIGEST_MAX])
{
    const struct bytes prefix = BYTES_LITERAL("sha256:");
    struct registry_client c = {
        .name = name,
        .is_insecure = image_is_insecure_registry(image, bytes_of_str(name->registry))};
    buf_init(&c.authorization, TEXT_BYTES_MAX);
    buf_init(&c.url, TEXT_BYTES_MAX);
    find_authorities(&c, image->request.certs);
    request_manifest(&c, method);
    if (c.reply.status == 0) {
        c.is_plain = true;
        request_manifest(&c, method);
    }
    if (c.reply.status == 401) {
        authenticate(&c);
        request_manifest(&c, method);
    }
    const uint16_t status = c.reply.status;
    const struct bytes digest =
        status == 200 ? http_reply_header(&c.reply, BYTES_LITERAL("Docker-Content-Digest"))
                      : BYTES_LITERAL("");
    if (!bytes_has_prefix(digest, prefix) ||
        bytes_to_cstr(bytes_from(digest, prefix.len), ret_digest, IMAGE_DIGEST_MAX) != ERR_OK) {
        ret_digest[0] = '\0';
    }
    http_reply_done(&c.reply);
    buf_done(&c.url);
    buf_done(&c.authorization);
    return status;
}
