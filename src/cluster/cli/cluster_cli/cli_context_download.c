/* Writes the shell command that downloads the static client from the nodes of a context.
 *
 * The command has no token. It trusts only the context's CA, and gets the checksum over the same
 * authenticated connection as the binary, so it stays valid when the cluster is upgraded. */
#include "cluster_cli/cluster_cli.h"
#include "json_in/json_in.h"
#include "text/text.h"

#include <stdio.h>
#include <string.h>

/* The script is written between single quotes. Its arguments are the nodes' URLs. */
#define SCRIPT_START                                                                               \
    "sh -c 'd=$(mktemp -d \"$PWD/.flotilla.XXXXXX\") && cd \"$d\" || exit; "                       \
    "trap \"rm -r \\\"\\$d\\\"\" EXIT; trap exit INT TERM; "
#define SCRIPT_END                                                                                 \
    "get() { c=$(curl -q -gsS %s--connect-timeout 5 -y 15 -Y 1 -w \"%%{http_code}\" -o $1 "        \
    "\"$u/v1/flotilla/client/$(uname -s)-$(uname -m)$2\") && "                                     \
    "{ [ $c = 200 ] || ! echo \"$u: $(head -c 999 $1)\" >&2; }; }; "                               \
    "for u; do get sum .sha256 && get flotilla && sha256sum -c sum && chmod 755 flotilla && "      \
    "mv -T flotilla ../flotilla && exit; done; "                                                   \
    "echo \"The client was not downloaded.\" >&2; exit 1' sh"

static enum err append_url(struct bytes address, struct buf *to)
{
    struct context_addr addr;
    TRY(context_parse_addr(address, &addr));
    const bool is_ipv6 = strchr(addr.host, ':') != NULL;
    TRY(buf_printf(to, " '%s://%s", addr.secure ? "https" : "http", is_ipv6 ? "[" : ""));
    TRY(text_percent_encode(bytes_of_str(addr.host), ":", to));
    return buf_printf(to, "%s:%u'", is_ipv6 ? "]" : "", addr.port);
}

enum err cli_context_write_download(const struct context *context, struct buf *to)
{
    const bool has_ca = context->ca[0] != '\0';
    TRY(buf_append(to, BYTES_LITERAL(SCRIPT_START)));
    if (has_ca) {
        TRY(buf_append(to, BYTES_LITERAL("echo ")));
        TRY(text_base64_encode(bytes_of_str(context->ca), to));
        TRY(buf_append(to, BYTES_LITERAL(" | base64 -d >ca; ")));
    }
    TRY(buf_printf(to, SCRIPT_END, has_ca ? "--cacert ca --capath . " : ""));
    struct bytes rest = bytes_of_str(context->addrs);
    for (struct bytes address; text_next_item(&rest, &address) && address.len > 0;) {
        TRY(append_url(address, to));
    }
    return ERR_OK;
}

static void print_clients(const json_t *listing)
{
    const json_t *clients = json_object_get(listing, "clients");
    JSON_IN_FOREACH (one, clients) {
        (void)fprintf(stderr, "The client for %s now has the SHA-256 checksum %s.\n",
                      client_text(one, "platform"), client_text(one, "sha256"));
    }
    if (json_array_size(clients) == 0) {
        (void)fprintf(stderr,
                      "Warning: the node has no static client, so the download fails until you "
                      "supply one.\nBuild it with make static, and copy it to %s/flotilla-amd64 "
                      "(or flotilla-arm64) on each node.\n",
                      client_text(listing, "directory"));
    }
}

void cli_context_describe_clients(const struct client *client)
{
    struct http_reply reply;
    struct err_note note = {{0}};
    json_t *listing = NULL;
    if (client_try(client, HTTP1_METHOD_GET, BYTES_LITERAL("/v1/flotilla/client"),
                   bytes_of(NULL, 0), &reply, &note) != ERR_OK) {
        (void)fprintf(stderr, "Warning: cannot check that the cluster has a static client: %s\n",
                      note.text);
        return;
    }
    if (reply.status == 200 && client_parse(buf_bytes(&reply.body), &listing) == ERR_OK) {
        print_clients(listing);
    } else if (reply.status == 404) {
        (void)fprintf(stderr, "Warning: the node's version has no static client, so the download "
                              "fails until you run flotilla cluster upgrade.\n");
    } else {
        (void)fprintf(stderr,
                      "Warning: the node cannot serve the static client (HTTP status %u). The "
                      "download prints the cause.\n",
                      reply.status);
    }
    json_decref(listing);
    http_reply_done(&reply);
}
