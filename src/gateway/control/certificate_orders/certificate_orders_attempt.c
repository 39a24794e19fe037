/* Runs one attempt to obtain a certificate: commits the time of the next try, exchanges the order's
 * requests with the CA, and commits the result. An attempt waits for one thing at a time. */
#include "certificate_orders/certificate_orders_priv.h"

#include "clk/clk_now.h"
#include "http/http_client.h"
#include "log/log.h"
#include "secret_box/secret_box.h"
#include "text/text.h"

#define REQUEST_TIMEOUT CLK_S(30)
#define COMMIT_PAUSE    CLK_S(1)
#define SPREAD_MIN      CLK_MS(50)
#define SPREAD_MAX      CLK_S(2)

enum {
    REQUEST_BODY_MAX = 32 * 1024,
    SPREAD_COMMITS = 4,
    /* An issued certificate counts toward the CA's limits, so its commit outlasts an election. */
    COMMIT_TRIES_MAX = 30
};

struct orders_attempt {
    struct certificate_orders *orders;
    size_t slot;
    char host[CERTIFICATE_NAME_MAX + 1];
    char directory[CERTIFICATE_DIRECTORY_MAX + 1];
    char email[CERTIFICATE_NAME_MAX + 2];
    struct buf ca_pem;
    uint32_t failures;  /* including this attempt, until it succeeds */
    clk_ms next_try_ms; /* as committed before the order */
    clk_ns began_at;
    clk_ns challenge_at; /* the earliest time at which to ask the CA for validation */
    struct acme_key *account_key;
    struct acme_key *key;
    struct buf sealed_key;
    struct acme_order order;

    struct loop_timer timer;
    struct url_fetch fetch;
    bool is_fetching;
    struct node_proposal proposal;
    bool is_proposing;
    struct buf command;
    uint16_t result_kind; /* the kind of `command` once it holds the result; 0 before */
    uint32_t commit_tries;
};

static void free_attempt(struct orders_attempt *attempt)
{
    struct controller *controller = &attempt->orders->controller;
    attempt->orders->attempts[attempt->slot] = NULL;
    loop_timer_cancel(controller->loop, &attempt->timer);
    if (attempt->is_fetching) {
        url_fetch_cancel(&attempt->fetch);
    }
    if (attempt->is_proposing) {
        node_propose_cancel(controller->edge, &attempt->proposal);
    }
    acme_order_done(&attempt->order);
    acme_key_free(attempt->account_key);
    acme_key_free(attempt->key);
    buf_done(&attempt->ca_pem);
    buf_done(&attempt->sealed_key);
    buf_done(&attempt->command);
    mem_free(attempt);
}

void orders_attempts_cancel(struct certificate_orders *orders, bool all)
{
    for (size_t i = 0; i < ORDERS_AT_ONCE; i++) {
        if (orders->attempts[i] != NULL && (all || orders->attempts[i]->result_kind == 0)) {
            free_attempt(orders->attempts[i]);
        }
    }
}

/* Proposes the attempt's command. `done` may be called before this function returns. */
static void propose(struct orders_attempt *attempt, uint16_t kind,
                    void (*done)(struct node_proposal *, enum err, const struct node_result *))
{
    attempt->proposal.done = done;
    enum err err = node_propose(attempt->orders->controller.edge, ORDERS_CALLER, kind,
                                buf_bytes(&attempt->command), &attempt->proposal);
    attempt->is_proposing = err == ERR_OK;
    if (err != ERR_OK) {
        done(&attempt->proposal, err, NULL);
    }
}

/* ---- committing the result ------------------------------------------------------------------- */

static void commit_result(struct loop_timer *timer);

static void on_result_committed(struct node_proposal *proposal, enum err err,
                                const struct node_result *result)
{
    struct orders_attempt *attempt = CONTAINER_OF(proposal, struct orders_attempt, proposal);
    attempt->is_proposing = false;
    if (err != ERR_OK && ++attempt->commit_tries < COMMIT_TRIES_MAX) {
        loop_timer_after(attempt->orders->controller.loop, &attempt->timer, COMMIT_PAUSE,
                         commit_result);
        return;
    }
    err = err != ERR_OK || result->duplicate ? err : result->verdict.err;
    if (attempt->result_kind == CERTIFICATE_CMD_PUT && err == ERR_OK) {
        char not_after[25];
        text_utc(attempt->order.validity.not_after_ms, not_after);
        log_event(LOG_CERTIFICATE_ISSUED, "host=%s not_after=%s", attempt->host, not_after);
    } else if (attempt->result_kind == CERTIFICATE_CMD_PUT) {
        log_event(LOG_CERTIFICATE_FAILED, "host=%s reason=certificate_not_stored error=%s",
                  attempt->host, err_text(err));
    }
    orders_scan_soon(attempt->orders);
    free_attempt(attempt);
}

static void commit_result(struct loop_timer *timer)
{
    struct orders_attempt *attempt = CONTAINER_OF(timer, struct orders_attempt, timer);
    propose(attempt, attempt->result_kind, on_result_committed);
}

static void commit_failure(struct orders_attempt *attempt, const char *reason, const char *error)
{
    char delay[TEXT_DURATION_MAX];
    clk_ms delay_ms = max_u64(renewal_backoff_ms(attempt->failures), attempt->order.delay_ms);
    const struct certificate row = {.name = bytes_of_str(attempt->host),
                                    .next_try_ms = clk_cluster_ms() + delay_ms,
                                    .failures = attempt->failures,
                                    .reason = bytes_of_str(reason),
                                    .error = bytes_of_str(error)};
    text_duration(delay_ms, delay);
    log_event(LOG_CERTIFICATE_FAILED, "host=%s reason=%s retry_in=%s error=%s", attempt->host,
              reason, delay, error);
    buf_clear(&attempt->command);
    CHECK_OK(certificate_try_encode(&row, attempt->next_try_ms, &attempt->command));
    attempt->result_kind = CERTIFICATE_CMD_TRY;
    commit_result(&attempt->timer);
}

static void commit_certificate(struct orders_attempt *attempt)
{
    struct certificate row = {.name = bytes_of_str(attempt->host),
                              .origin = CERTIFICATE_ACME,
                              .chain = buf_bytes(&attempt->order.chain),
                              .key = buf_bytes(&attempt->sealed_key),
                              .directory = bytes_of_str(attempt->directory),
                              .not_before_ms = attempt->order.validity.not_before_ms,
                              .not_after_ms = attempt->order.validity.not_after_ms};
    row.next_try_ms =
        renewal_time_ms(&row, (struct renewal_clocks){clk_cluster_ms(), clk_wall_ms()});
    buf_clear(&attempt->command);
    CHECK_OK(certificate_put_encode(&row, bytes_of(NULL, 0), &attempt->command));
    attempt->result_kind = CERTIFICATE_CMD_PUT;
    commit_result(&attempt->timer);
}

/* ---- the order ------------------------------------------------------------------------------- */

static void send_request(struct loop_timer *timer)
{
    struct orders_attempt *attempt = CONTAINER_OF(timer, struct orders_attempt, timer);
    struct certificate_orders *orders = attempt->orders;
    struct buf body;
    buf_init(&body, REQUEST_BODY_MAX);
    const char *url = acme_order_request(&attempt->order, &body);
    if (url != NULL) {
        const struct url_fetch_request request = {.url = bytes_of_str(url),
                                                  .authorities = buf_bytes(&attempt->ca_pem),
                                                  .accept = BYTES_LITERAL("*/*"),
                                                  .body = buf_bytes(&body),
                                                  .type = BYTES_LITERAL("application/jose+json"),
                                                  .answer_max = ACME_RESPONSE_MAX,
                                                  .timeout = REQUEST_TIMEOUT};
        if (orders->fetcher == NULL) {
            orders->fetcher = url_fetcher_new(orders->controller.loop);
        }
        attempt->is_fetching = true;
        url_fetch_start(orders->fetcher, &attempt->fetch, &request);
    } else if (attempt->order.step == ACME_ISSUED) {
        commit_certificate(attempt);
    } else {
        /* The CA may have lost the account or changed its URLs. */
        orders->session.account[0] = '\0';
        commit_failure(attempt, attempt->order.reason, attempt->order.error.text);
    }
    buf_done(&body);
}

static void on_response(struct url_fetch *fetch, enum err err, struct bytes answer,
                        struct err_note *note)
{
    struct orders_attempt *attempt = CONTAINER_OF(fetch, struct orders_attempt, fetch);
    struct certificate_orders *orders = attempt->orders;
    struct acme_order *order = &attempt->order;
    const struct http_fetch *http = fetch->response;
    bool had_account = order->session.account[0] != '\0';
    (void)answer;
    attempt->is_fetching = false;
    if (http == NULL) {
        acme_order_abort(order, err, note->text);
    } else {
        acme_order_respond(order,
                           &(struct acme_response){
                               .status = http->status,
                               .nonce = http_fetch_header(http, BYTES_LITERAL("Replay-Nonce")),
                               .location = http_fetch_header(http, BYTES_LITERAL("Location")),
                               .retry_after = http_fetch_header(http, BYTES_LITERAL("Retry-After")),
                               .body = http->answer,
                               .wall_ms = clk_wall_ms()});
    }
    if (!had_account && order->session.account[0] != '\0') {
        orders->session = order->session;
        orders_scan_soon(orders); /* other hosts have waited for the account */
    }
    struct loop *loop = orders->controller.loop;
    const clk_ns due = loop_now(loop) + (order->step < ACME_ISSUED ? CLK_MS(order->delay_ms) : 0);
    loop_timer_set(loop, &attempt->timer,
                   order->step == ACME_CHALLENGE ? max_u64(due, attempt->challenge_at) : due,
                   send_request);
}

enum err orders_seal(struct certificate_keys *keys, struct bytes name, const struct acme_key *key,
                     struct buf *to)
{
    struct buf pem;
    buf_init(&pem, ACME_KEY_PEM_MAX);
    enum err err = acme_key_write(key, &pem);
    if (err == ERR_OK) {
        err = certificate_keys_seal(keys, name, buf_bytes(&pem), to);
    }
    secret_box_wipe(&pem);
    return err;
}

/* The CA may contact any node, so all nodes need time to load the route and the account. Both were
 * committed before the try. The duration of that commit shows how slow the nodes are at present. */
static clk_ns challenge_time(const struct orders_attempt *attempt)
{
    const clk_ns now = loop_now(attempt->orders->controller.loop);
    const clk_ns spread = SPREAD_COMMITS * (now - attempt->began_at);
    return now + min_u64(max_u64(spread, SPREAD_MIN), SPREAD_MAX);
}

/* The key is encrypted before the order, so that no certificate is issued that cannot be stored. */
static void on_try_committed(struct node_proposal *proposal, enum err err,
                             const struct node_result *result)
{
    struct orders_attempt *attempt = CONTAINER_OF(proposal, struct orders_attempt, proposal);
    struct certificate_orders *orders = attempt->orders;
    attempt->is_proposing = false;
    if (err != ERR_OK || result->duplicate || result->verdict.err != ERR_OK) {
        orders_scan_later(orders);
        free_attempt(attempt);
        return;
    }
    attempt->challenge_at = challenge_time(attempt);
    err = acme_key_new(&attempt->key);
    if (err == ERR_OK) {
        err = orders_seal(orders->scan.keys, bytes_of_str(attempt->host), attempt->key,
                          &attempt->sealed_key);
    }
    if (err == ERR_DENIED) {
        commit_failure(attempt, "no_cluster_secret", CERTIFICATE_KEYS_NO_SECRET);
    } else if (err != ERR_OK || attempt->account_key == NULL) {
        commit_failure(attempt, "acme_internal", "OpenSSL cannot generate a P-256 key");
    } else {
        const struct acme_order_cfg cfg = {attempt->directory, attempt->email,
                                           attempt->host,      attempt->account_key,
                                           attempt->key,       CERTIFICATE_CHAIN_MAX};
        acme_order_init(&attempt->order, &cfg, &orders->session);
        send_request(&attempt->timer);
    }
}

/* Returns a free slot for `host`, or ORDERS_AT_ONCE. Until the account's URL is known, one attempt
 * runs alone, so that the account is registered only once. */
static size_t find_slot(const struct certificate_orders *orders, struct bytes host)
{
    size_t slot = ORDERS_AT_ONCE;
    for (size_t i = 0; i < ORDERS_AT_ONCE; i++) {
        const struct orders_attempt *other = orders->attempts[i];
        if (other == NULL) {
            slot = i;
        } else if (bytes_eq_str(host, other->host) || (orders->session.account[0] == '\0' &&
                                                       other->order.session.account[0] == '\0')) {
            return ORDERS_AT_ONCE;
        }
    }
    return slot;
}

void orders_attempt_begin(struct certificate_orders *orders, const struct certificate *row)
{
    const struct orders_settings *settings = &orders->scan.settings;
    size_t slot = find_slot(orders, row->name);
    if (slot == ORDERS_AT_ONCE) {
        return;
    }
    /* The attempt counts as a failure until it succeeds, in case this node dies during it. */
    struct certificate claim = *row;
    claim.failures = (uint32_t)min_u64((uint64_t)row->failures + 1, UINT32_MAX);
    claim.next_try_ms = clk_cluster_ms() + renewal_backoff_ms(claim.failures);
    struct orders_attempt *attempt = mem_alloc(sizeof(*attempt));
    attempt->orders = orders;
    attempt->slot = slot;
    attempt->began_at = loop_now(orders->controller.loop);
    attempt->failures = claim.failures;
    attempt->next_try_ms = claim.next_try_ms;
    attempt->account_key = acme_key_copy(orders->scan.account_key);
    attempt->fetch.done = on_response;
    orders->attempts[slot] = attempt;
    buf_init(&attempt->ca_pem, settings->ca_pem.len + 1);
    buf_init(&attempt->sealed_key, CERTIFICATE_BOXES_MAX);
    buf_init(&attempt->command, CERTIFICATE_COMMAND_MAX);
    /* The state machine has validated the lengths of all these texts. */
    CHECK_OK(buf_append(&attempt->ca_pem, settings->ca_pem));
    CHECK_OK(bytes_to_cstr(row->name, attempt->host, sizeof(attempt->host)));
    CHECK_OK(bytes_to_cstr(settings->directory, attempt->directory, sizeof(attempt->directory)));
    CHECK_OK(bytes_to_cstr(settings->email, attempt->email, sizeof(attempt->email)));
    CHECK_OK(certificate_try_encode(&claim, row->next_try_ms, &attempt->command));
    propose(attempt, CERTIFICATE_CMD_TRY, on_try_committed);
}
