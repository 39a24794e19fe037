/* Tests an ACME order against scripted responses (io/acme). The wire tests use a real CA. */
#include "acme/acme_order.h"
#include "mem/mem.h"
#include "test.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#define NOW_S   1800000000 /* Fri, 15 Jan 2027 08:00:00 GMT */
#define HOST    "shop.example"
#define PROBLEM "{\"type\":\"urn:ietf:params:acme:error:"
#define PENDING                                                                                    \
    "{\"status\":\"pending\",\"authorizations\":[\"https://ca/authz\"],\"challenges\":["           \
    "{\"type\":\"http-01\",\"status\":\"pending\",\"url\":\"https://ca/challenge\"}]}"

struct rig {
    struct acme_key *key;
    struct acme_order order;
    const char *retry_after;
    const char *resume_url;
    struct buf chain;
    char error[8192];
};

static void restart_order(struct rig *rig)
{
    static const struct acme_account_urls session = {"https://ca/nonce", "https://ca/new",
                                                     "https://ca/account"};
    const struct acme_order_cfg cfg = {
        "https://ca/dir", "", HOST, rig->key, rig->key, 4096, .resume_url = rig->resume_url};
    acme_order_done(&rig->order);
    acme_order_init(&rig->order, &cfg, &session);
}

static int set_up(void **state)
{
    struct rig *rig = *state = mem_alloc(sizeof(*rig));
    assert_int_equal(acme_key_new(&rig->key), ERR_OK);
    rig->retry_after = "";
    buf_init(&rig->chain, 8192);
    restart_order(rig);
    return 0;
}

static int tear_down(void **state)
{
    struct rig *rig = *state;
    acme_order_done(&rig->order);
    acme_key_free(rig->key);
    buf_done(&rig->chain);
    mem_free(rig);
    return 0;
}

static const char *order_error_text(struct rig *rig)
{
    assert_int_equal(bytes_to_cstr(buf_bytes(&rig->order.error), rig->error, sizeof(rig->error)),
                     ERR_OK);
    return rig->error;
}

/* Checks the URL of the next request, and responds to it. */
static void respond(struct rig *rig, const char *url, uint16_t status, const char *body)
{
    struct buf sent;
    buf_init(&sent, 8192);
    const char *requested_url = acme_order_next_request(&rig->order, &sent);
    buf_done(&sent);
    assert_non_null(requested_url);
    assert_string_equal(requested_url, url);
    acme_order_on_response(
        &rig->order, &(struct acme_response){
                         status, BYTES_LITERAL("nonce"), BYTES_LITERAL("https://ca/order"),
                         bytes_of_str(rig->retry_after), bytes_of_str(body), NOW_S * 1000ull});
}

static void respond_to_new_order(struct rig *rig, uint16_t status, const char *body)
{
    restart_order(rig);
    respond(rig, "https://ca/nonce", 204, "");
    respond(rig, "https://ca/new", status, body);
}

/* Appends a self-signed certificate to the rig's chain. */
static void add_certificate(struct rig *rig, const struct acme_key *key, const char *name,
                            int seconds_left)
{
    struct buf pem;
    char *data = NULL;
    buf_init(&pem, ACME_KEY_PEM_MAX);
    assert_int_equal(acme_key_write_pem(key, &pem), ERR_OK);
    BIO *text = BIO_new(BIO_s_mem());
    assert_true(BIO_write(text, pem.data, (int)pem.len) > 0);
    EVP_PKEY *pair = PEM_read_bio_PrivateKey(text, NULL, NULL, NULL);
    X509 *certificate = X509_new();
    X509_EXTENSION *names = X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name, name);
    assert_true(X509_set_pubkey(certificate, pair) && X509_add_ext(certificate, names, -1) &&
                ASN1_TIME_set(X509_getm_notBefore(certificate), NOW_S - 100) &&
                ASN1_TIME_set(X509_getm_notAfter(certificate), NOW_S + seconds_left) &&
                X509_sign(certificate, pair, EVP_sha256()) &&
                PEM_write_bio_X509(text, certificate));
    long len = BIO_get_mem_data(text, &data);
    assert_int_equal(buf_append(&rig->chain, bytes_of(data, (size_t)len)), ERR_OK);
    X509_EXTENSION_free(names);
    X509_free(certificate);
    EVP_PKEY_free(pair);
    BIO_free(text);
    buf_done(&pem);
}

/* Delivers the rig's chain to a new order. Returns the order's error, which is "" on success. */
static const char *deliver_chain(struct rig *rig)
{
    assert_int_equal(buf_append(&rig->chain, bytes_of("", 1)), ERR_OK);
    respond_to_new_order(rig, 201, "{\"status\":\"valid\",\"certificate\":\"https://ca/cert\"}");
    respond(rig, "https://ca/cert", 200, (const char *)rig->chain.data);
    buf_clear(&rig->chain);
    return order_error_text(rig);
}

static void only_a_valid_chain_for_the_key_and_the_host_is_accepted(void **state)
{
    struct rig *rig = *state;
    struct acme_key *other = NULL;
    assert_int_equal(acme_key_new(&other), ERR_OK);
    assert_int_equal(buf_printf(&rig->chain, "-----END CERTIFICATE-----"), ERR_OK);
    assert_non_null(strstr(deliver_chain(rig), "not a PEM"));
    add_certificate(rig, other, "DNS:" HOST, 100);
    assert_non_null(strstr(deliver_chain(rig), "different key"));
    add_certificate(rig, rig->key, "DNS:other.example", 100);
    assert_non_null(strstr(deliver_chain(rig), "different host"));
    add_certificate(rig, rig->key, "DNS:" HOST, -1);
    assert_non_null(strstr(deliver_chain(rig), "expired"));
    add_certificate(rig, rig->key, "DNS:" HOST, 100);
    add_certificate(rig, other, "DNS:ca", 100);
    assert_non_null(strstr(deliver_chain(rig), "not signed by"));
    add_certificate(rig, rig->key, "DNS:" HOST, 100);
    assert_string_equal(deliver_chain(rig), "");
    assert_int_equal(rig->order.step, ACME_ISSUED);
    assert_int_equal(rig->order.validity.not_after_ms, (NOW_S + 100) * 1000ull);
    acme_key_free(other);
}

static void retry_after_is_read_as_seconds_or_a_date_and_is_bounded(void **state)
{
    static const struct {
        const char *header;
        clk_ms ms;
    } cases[] = {{"120", 120000},
                 {"Fri, 15 Jan 2027 09:00:00 GMT", 3600000},
                 {"Fri, 15 Jan 2027 07:00:00 GMT", 0},
                 {"99999999999999999", 7 * 86400000},
                 {"soon", 0}};
    struct rig *rig = *state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        rig->retry_after = cases[i].header;
        respond_to_new_order(rig, 403, PROBLEM "rateLimited\",\"detail\":\"a\\nb\"}");
        assert_string_equal(rig->order.reason, "acme_rate_limited");
        assert_non_null(strstr(order_error_text(rig), "403 rateLimited: a?b"));
        assert_int_equal(rig->order.delay_ms, cases[i].ms);
    }
}

static void a_bad_nonce_is_retried_but_not_forever(void **state)
{
    struct rig *rig = *state;
    respond_to_new_order(rig, 400, PROBLEM "badNonce\"}");
    for (int i = 0; i < 10; i++) {
        respond(rig, "https://ca/new", 400, PROBLEM "badNonce\"}");
    }
    assert_string_equal(rig->order.reason, "acme_rejected");
}

static void an_authorization_that_stays_pending_times_out(void **state)
{
    struct rig *rig = *state;
    respond_to_new_order(rig, 201, PENDING);
    respond(rig, "https://ca/authz", 200, PENDING);
    rig->retry_after = "120";
    respond(rig, "https://ca/challenge", 200, "{}");
    respond(rig, "https://ca/authz", 200, PENDING);
    assert_int_equal(rig->order.delay_ms, 120000);
    respond(rig, "https://ca/authz", 200, PENDING);
    assert_string_equal(rig->order.reason, "acme_timeout");
}

static void an_https_ca_cannot_direct_the_client_to_plain_http(void **state)
{
    struct rig *rig = *state;
    respond_to_new_order(rig, 201, "{\"status\":\"ready\",\"finalize\":\"http://ca/finalize\"}");
    assert_string_equal(rig->order.reason, "acme_bad_response");
}

static void a_failed_download_is_repeated_and_then_leaves_the_order_resumable(void **state)
{
    struct rig *rig = *state;
    respond_to_new_order(rig, 201, "{\"status\":\"valid\",\"certificate\":\"https://ca/cert\"}");
    respond(rig, "https://ca/cert", 404, "");
    respond(rig, "https://ca/cert", 200, "-----BEGIN CERTIFICATE-----\nMII");
    acme_order_on_fetch_error(&rig->order, ERR_IO, "reset");
    respond(rig, "https://ca/nonce", 204, "");
    respond(rig, "https://ca/cert", 503, "");
    respond(rig, "https://ca/cert", 503, "");
    assert_string_equal(rig->order.reason, "acme_server_error");
    assert_true(rig->order.is_resumable);
    rig->resume_url = "https://ca/order";
    restart_order(rig);
    respond(rig, "https://ca/nonce", 204, "");
    respond(rig, "https://ca/order", 200, "{\"status\":\"invalid\"}");
    assert_string_equal(rig->order.reason, "acme_rejected");
    assert_false(rig->order.is_resumable);
}

static void a_download_that_is_refused_or_is_no_certificate_is_resumed_once(void **state)
{
    static const char valid[] = "{\"status\":\"valid\",\"certificate\":\"https://ca/cert\"}";
    static const uint16_t statuses[] = {404, 403, 200};
    struct rig *rig = *state;
    for (size_t i = 0; i < 2 * COUNT_OF(statuses); i++) {
        const bool is_resumed = i % 2 == 1;
        rig->resume_url = is_resumed ? "https://ca/order" : NULL;
        restart_order(rig);
        respond(rig, "https://ca/nonce", 204, "");
        respond(rig, is_resumed ? "https://ca/order" : "https://ca/new", 200, valid);
        while (rig->order.step == ACME_CERTIFICATE) {
            respond(rig, "https://ca/cert", statuses[i / 2], "<html>");
        }
        assert_int_equal(rig->order.is_resumable, !is_resumed);
    }
}

static void after_a_lost_finalize_response_the_order_is_read_again(void **state)
{
    static const char ready[] = "{\"status\":\"ready\",\"finalize\":\"https://ca/finalize\"}";
    struct rig *rig = *state;
    respond_to_new_order(rig, 201, ready);
    respond(rig, "https://ca/finalize", 504, "");
    respond(rig, "https://ca/order", 200, ready);
    respond(rig, "https://ca/finalize", 400, PROBLEM "badCSR\"}");
    assert_string_equal(rig->order.reason, "acme_rejected");
    assert_false(rig->order.is_resumable);
}

static void the_message_has_every_subproblem(void **state)
{
    struct rig *rig = *state;
    respond_to_new_order(
        rig, 400,
        PROBLEM "compound\",\"detail\":\"two\",\"subproblems\":[" PROBLEM
                "caa\",\"detail\":\"forbidden\",\"identifier\":{\"value\":\"a.example\"}}," PROBLEM
                "dns\",\"detail\":\"SERVFAIL\"}]}");
    assert_string_equal(order_error_text(rig), "the CA's new order response is 400 compound: two; "
                                               "a.example caa: forbidden; dns: SERVFAIL");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_a_valid_chain_for_the_key_and_the_host_is_accepted),
        TEST(retry_after_is_read_as_seconds_or_a_date_and_is_bounded),
        TEST(a_failed_download_is_repeated_and_then_leaves_the_order_resumable),
        TEST(a_download_that_is_refused_or_is_no_certificate_is_resumed_once),
        TEST(after_a_lost_finalize_response_the_order_is_read_again),
        TEST(the_message_has_every_subproblem),
        TEST(a_bad_nonce_is_retried_but_not_forever),
        TEST(an_authorization_that_stays_pending_times_out),
        TEST(an_https_ca_cannot_direct_the_client_to_plain_http),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
