/* Recognizes the deployed service that has sent a query, because names depend on its project.
 *
 * Just after the start of an instance or of the server, the directory of instances may lack an
 * isolated instance. The query of an unrecognized sender then waits for it (ADR 0149). */
#include "dns/dns_priv.h"

#include "mem/mem.h"
#include "token_cache/token_cache_service.h"

struct query_awaiting_directory {
    struct list link;
    struct dns_request request;
    struct buf message;
};

const struct access_holder *dns_find_calling_service(const struct dns_request *request)
{
    const struct dns_thread_state *edge = request->edge;
    struct net_addr peer = request->path.peer;
    struct net_addr here =
        net_addr_with_port(request->path.local.len > 0 ? &request->path.local : &edge->cfg->addr,
                           net_addr_port(&edge->cfg->addr));
    net_addr_unmap(&peer);
    net_addr_unmap(&here);
    return token_cache_service_of_sender(edge->node, &peer, &here, request->conn == NULL);
}

static void free_query(struct query_awaiting_directory *query)
{
    if (query->request.conn != NULL) {
        dns_conn_end_pending_query(query->request.conn);
    }
    query->request.edge->unknown_caller_count--;
    buf_done(&query->message);
    mem_free(query);
}

static void respond_to_unknown_callers(void *self)
{
    struct dns_thread_state *edge = self;
    LIST_DRAIN (struct query_awaiting_directory, query, &edge->unknown_callers, link) {
        dns_respond(&query->request, buf_bytes(&query->message), DNSMSG_NOERROR);
        free_query(query);
    }
}

static void on_directory_complete(struct token_cache_catch_up_wait *wait, enum err err)
{
    (void)err;
    struct dns_thread_state *edge = CONTAINER_OF(wait, struct dns_thread_state, directory);
    dns_zone_with_snapshot(&edge->zone, respond_to_unknown_callers, edge);
}

static void await_directory(const struct dns_request *request, struct bytes message)
{
    struct dns_thread_state *edge = request->edge;
    struct query_awaiting_directory *query = mem_alloc(sizeof(*query));
    query->request = *request;
    query->request.has_awaited_directory = true;
    buf_init(&query->message, message.len);
    CHECK_OK(buf_append(&query->message, message));
    list_push_back(&edge->unknown_callers, &query->link);
    edge->unknown_caller_count++;
    if (request->conn != NULL) {
        dns_conn_add_pending_query(request->conn);
    }
    if (!list_linked(&edge->directory.link)) {
        edge->directory.done = on_directory_complete;
        token_cache_await_services(edge->node, &edge->directory);
    }
}

bool dns_awaits_directory(struct dns_request *request, struct bytes message,
                          const struct dns_cfg *cfg)
{
    /* An instance of this node has a trusted or a private address, and so may recurse. */
    if (!request->may_recurse || request->has_awaited_directory ||
        !token_cache_isolation_is_pending(request->edge->node)) {
        return false;
    }
    struct dns_parsed_name name;
    dns_parse_name(cfg, &request->query.question.name, &name);
    if (name.kind == DNS_FOREIGN || dns_find_calling_service(request) != NULL) {
        return false;
    }
    if (request->edge->unknown_caller_count == DNS_WAITERS_MAX) {
        dns_respond_with_status_only(request, DNS_BUSY);
    } else {
        await_directory(request, message);
    }
    return true;
}

void dns_unknown_callers_abort(struct dns_thread_state *edge)
{
    token_cache_cancel_wait(&edge->directory);
    LIST_DRAIN (struct query_awaiting_directory, query, &edge->unknown_callers, link) {
        dns_respond_with_status_only(&query->request, DNS_NOT_READY);
        free_query(query);
    }
}
