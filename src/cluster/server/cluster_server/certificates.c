/* Creates, reloads and frees the TLS contexts for listeners and for outgoing connections. */
#include "cluster_server/certificates.h"

#include "mem/mem.h"

static void free_contexts(struct tls_context **contexts, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        tls_context_free(contexts[i]);
        contexts[i] = NULL;
    }
}

void certificates_free(struct server_tls_contexts *certificates)
{
    free_contexts(certificates->serving, NODE_EDGES_MAX);
    free_contexts(certificates->gateway, NODE_EDGES_MAX);
    free_contexts(certificates->outgoing, NODE_EDGES_MAX + 1);
}

static enum err open_server_contexts(const struct tls_files *files, uint32_t count,
                                     struct tls_context **ret_contexts, struct err_note *note)
{
    for (uint32_t i = 0; i < count && files != NULL; i++) {
        TRY(tls_context_open(files, &ret_contexts[i], note));
    }
    return ERR_OK;
}

enum err certificates_open(struct server_tls_contexts *certificates, struct err_note *note)
{
    uint32_t count = node_edge_count(certificates->node);
    enum err err = ERR_OK;
    for (uint32_t i = 0; i <= count && err == ERR_OK; i++) {
        err = tls_context_trust(&certificates->trust, &certificates->outgoing[i], note);
    }
    if (err == ERR_OK) {
        err = open_server_contexts(certificates->files, count, certificates->serving, note);
    }
    if (err == ERR_OK) {
        err = open_server_contexts(certificates->gateway_files, count, certificates->gateway, note);
    }
    if (err != ERR_OK) {
        certificates_free(certificates);
    }
    return err;
}

struct renewal {
    struct tls_context *context;
    struct tls_context *by;
};

static void apply_renewed_context(void *self)
{
    struct renewal *renewal = self;
    tls_context_renew(renewal->context, renewal->by);
    mem_free(renewal);
}

/* Has the edge thread replace the contents of `context` with the reloaded context `by`. Does
 * nothing if `by` is NULL. */
static void post_tls_context_swap(struct node_edge *edge, struct tls_context *context,
                                  struct tls_context *by)
{
    if (by == NULL) {
        return;
    }
    struct renewal *renewal = mem_alloc(sizeof(*renewal));
    *renewal = (struct renewal){context, by};
    /* The queue of posts is unbounded, since only the node itself posts, and rarely. */
    NODE_EDGE_MUST_POST(edge, apply_renewed_context, renewal);
}

enum err certificates_reload(struct server_tls_contexts *certificates, struct err_note *note)
{
    struct node *node = certificates->node;
    struct server_tls_contexts fresh = *certificates;
    memset(fresh.serving, 0, sizeof(fresh.serving));
    memset(fresh.gateway, 0, sizeof(fresh.gateway));
    memset(fresh.outgoing, 0, sizeof(fresh.outgoing));
    TRY(certificates_open(&fresh, note));
    for (uint32_t i = 0; i <= node_edge_count(node); i++) {
        post_tls_context_swap(node_edge_at(node, i), certificates->outgoing[i], fresh.outgoing[i]);
    }
    for (uint32_t i = 0; i < node_edge_count(node); i++) {
        post_tls_context_swap(node_edge_at(node, i), certificates->serving[i], fresh.serving[i]);
        post_tls_context_swap(node_edge_at(node, i), certificates->gateway[i], fresh.gateway[i]);
    }
    return ERR_OK;
}
