/* Sends a session renewal from an edge thread to the lease manager (the node that holds the
 * leases), and handles the response.
 *
 *   LANES_LOCK_RENEW:  tag u64 | number u64
 *   LANES_LOCK_RENEWED:  tag u64 | epoch u64 | is ending u8 */
#include "lock_expiry/lock_expiry.h"
#include "node/node_ext.h"

/* timeout for the lease manager's response; by then there may be a new leader */
#define RESPONSE_TIMEOUT CLK_S(1)
/* delay before reporting that there is currently no lease manager */
#define PAUSE CLK_MS(50)

void lock_expiry_renew_cancel(struct session_renewal_request *renewal)
{
    struct pending_session_renewals *renewals = renewal->renewals;
    loop_timer_cancel(node_edge_loop(renewals->edge), &renewal->timer);
    request_table_remove(&renewals->waiting, &renewal->request);
    if (request_table_count(&renewals->waiting) == 0) {
        request_table_clear(&renewals->waiting);
        lanes_set_handler(node_lanes(renewals->edge), LANES_LOCK_RENEWED, NULL);
    }
}

static void on_renewal_timeout(struct loop_timer *timer)
{
    struct session_renewal_request *renewal =
        CONTAINER_OF(timer, struct session_renewal_request, timer);
    lock_expiry_renew_cancel(renewal);
    renewal->done(renewal, 0, false);
}

static void set_renewal_timeout(struct session_renewal_request *renewal, clk_ns time)
{
    struct loop *loop = node_edge_loop(renewal->renewals->edge);
    loop_timer_after(loop, &renewal->timer, time, on_renewal_timeout);
}

/* Handles the lease manager's response to a renewal. */
static void on_renewal_response(struct lanes_handler *handler,
                                struct lanes_node_thread_address from, struct bytes body)
{
    struct pending_session_renewals *renewals =
        CONTAINER_OF(handler, struct pending_session_renewals, handler);
    struct reader r = reader_of(body);
    uint64_t tag = read_u64(&r);
    uint64_t epoch = read_u64(&r);
    bool is_ending = read_u8(&r) != 0;
    struct pending_request *request = request_table_find(&renewals->waiting, from.node, tag);
    if (request == NULL) {
        return;
    }
    struct session_renewal_request *renewal =
        CONTAINER_OF(request, struct session_renewal_request, request);
    if (epoch == 0 || !reader_ok(&r)) {
        set_renewal_timeout(renewal, PAUSE);
    } else {
        lock_expiry_renew_cancel(renewal);
        renewal->done(renewal, epoch, is_ending);
    }
}

static void on_renewal_lost(struct pending_request *request)
{
    set_renewal_timeout(CONTAINER_OF(request, struct session_renewal_request, request), PAUSE);
}

static void on_lease_manager_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct pending_session_renewals *renewals =
        CONTAINER_OF(handler, struct pending_session_renewals, handler);
    request_table_fail_peer(&renewals->waiting, node, on_renewal_lost);
}

void lock_expiry_renewals_init(struct pending_session_renewals *renewals, struct node_edge *edge)
{
    *renewals = (struct pending_session_renewals){
        .edge = edge,
        .handler = {.message = on_renewal_response, .lost = on_lease_manager_lost},
    };
    request_table_init(&renewals->waiting, loop_rnd(node_edge_loop(edge)));
}

void lock_expiry_renew_session(struct pending_session_renewals *renewals, uint32_t manager,
                               uint64_t number, struct session_renewal_request *renewal)
{
    struct lanes *lanes = node_lanes(renewals->edge);
    uint8_t body[2 * sizeof(uint64_t)];
    CHECK(renewal->done != NULL);
    renewal->renewals = renewals;
    lanes_set_handler(lanes, LANES_LOCK_RENEWED, &renewals->handler);
    put_u64(body, request_table_add(&renewals->waiting, &renewal->request, manager));
    put_u64(body + sizeof(uint64_t), number);
    bool sent =
        manager != 0 && manager <= NODE_ID_MAX &&
        lanes_send(lanes, (struct lanes_node_thread_address){manager, LANES_CONTROLLER_THREAD},
                   LANES_LOCK_RENEW, bytes_of(body, sizeof(body))) == ERR_OK;
    set_renewal_timeout(renewal, sent ? RESPONSE_TIMEOUT : PAUSE);
}
