/* Records which streams a NATS client publishes to and consumes, for the service map (ADR 0086).
 *
 * A connection remembers the uses that it has recorded in the current period. Most messages
 * therefore cost only a search of a short array. */
#include "nats/nats_priv.h"

#include "token_cache/token_cache_service.h"

#define OWN_NAME "flotilla" /* the connection name of the command line */

/* A period is 2^32 ns, about 4 s. A client that was not identified is tried again in the next. */
static uint32_t current_period(const struct nats_conn *conn)
{
    return (uint32_t)(loop_now(conn->edge->loop) >> 32) + 1;
}

/* Returns the deployed service that the client is, or NULL. */
static const struct access_holder *service_of_client(const struct nats_conn *conn)
{
    struct node_edge *edge = conn->edge->node;
    const struct access_holder *holder =
        conn->identity.has_secret ? token_cache_service_by_secret(edge, conn->identity.secret)
                                  : NULL;
    return holder != NULL ? holder : token_cache_service_of_connection(edge, &conn->net);
}

static void record_use(const struct nats_conn *conn, enum dependency_relation relation,
                       struct bytes stream)
{
    const clk_ns now = loop_now(conn->edge->loop);
    const struct access_holder *holder = service_of_client(conn);
    if (holder != NULL) {
        dependencies_record(holder->service, relation, stream, now);
        return;
    }
    struct reader texts = reader_of(buf_bytes(&conn->stats.texts));
    const struct bytes name = read_blob(&texts, conn->stats.texts.len);
    if (!bytes_eq_str(name, OWN_NAME)) {
        dependencies_record_self_named(name, relation, stream, now);
    }
}

void nats_on_stream_use(struct broker_client *client, uint64_t id, struct bytes stream,
                        bool is_consumer)
{
    struct nats_conn *conn = CONTAINER_OF(client, struct nats_conn, client);
    if (recent_uses_add(&conn->stream_uses, current_period(conn), 2 * id + is_consumer)) {
        record_use(conn, is_consumer ? DEPENDENCY_CONSUME : DEPENDENCY_PUBLISH, stream);
    }
}

void nats_on_push_delivery(struct nats_conn *conn, struct nats_sub *sub, struct bytes ack_tokens)
{
    const uint32_t period = current_period(conn);
    if (sub->recorded_period != period) {
        sub->recorded_period = period;
        record_use(conn, DEPENDENCY_CONSUME,
                   bytes_of(ack_tokens.data, bytes_find(ack_tokens, '.')));
    }
}
