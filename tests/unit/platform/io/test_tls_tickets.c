/* Sessions that are taken up: for how long, and with whose rights. The clock is the test's. */
#include "certificates.h"
#include "loop/loop.h"
#include "tls/tls.h"

#include <openssl/ssl.h>

enum {
    BUFFER_BYTES = 1024 * 1024,
    HOUR_S = 60 * 60
};

static struct test_ca CA;
static struct test_ca OTHER;
static clk_ns PASSED_S; /* since the test began */

clk_ns __wrap_loop_clock(void);

clk_ns __wrap_loop_clock(void)
{
    return CLK_S(1 + PASSED_S);
}

/* ---- a client that comes again --------------------------------------------------------------- */

struct client {
    SSL_CTX *ctx;
    SSL_SESSION *session; /* the last one */
    char name[64];        /* the common one by which the server knows it */
};

static void client_init(struct client *client, int version)
{
    *client = (struct client){.ctx = SSL_CTX_new(TLS_client_method())};
    assert_int_equal(SSL_CTX_set_max_proto_version(client->ctx, version), 1);
    assert_int_equal(SSL_CTX_use_certificate_file(client->ctx, authority_path(&CA, "ann", "crt"),
                                                  SSL_FILETYPE_PEM),
                     1);
    assert_int_equal(SSL_CTX_use_PrivateKey_file(client->ctx, authority_path(&CA, "ann", "key"),
                                                 SSL_FILETYPE_PEM),
                     1);
}

static void client_done(struct client *client)
{
    SSL_SESSION_free(client->session);
    SSL_CTX_free(client->ctx);
}

static void on_name(void *self, enum tls_name kind, struct bytes name)
{
    struct client *client = self;
    if (kind == TLS_NAME_COMMON) {
        (void)snprintf(client->name, sizeof(client->name), "%.*s", (int)name.len,
                       (const char *)name.data);
    }
}

/* Everything that one says goes to the other, until the client has read a byte of the server's. */
static enum err run_handshake(SSL *ssl, struct tls *tls)
{
    struct buf wire;
    enum err err = ERR_INCOMPLETE;
    char byte = 0;
    buf_init(&wire, BUFFER_BYTES);
    while (SSL_read(ssl, &byte, 1) != 1 && (err == ERR_INCOMPLETE || err == ERR_OK)) {
        char *output = NULL;
        struct bytes plain = {0};
        struct bytes all = {0};
        long len = BIO_get_mem_data(SSL_get_wbio(ssl), &output);
        bool open = tls_is_open(tls);
        tls_feed(tls, bytes_of(output, (size_t)len));
        err = tls_read(tls, &plain, NULL);
        assert_int_equal(BIO_reset(SSL_get_wbio(ssl)), 1);
        if (!open && tls_is_open(tls)) {
            all = BYTES_LITERAL("!");
        }
        assert_int_equal(tls_write(tls, all, &wire), ERR_OK);
        assert_int_equal(BIO_write(SSL_get_rbio(ssl), wire.data, (int)wire.len), wire.len);
        buf_clear(&wire);
    }
    buf_done(&wire);
    return byte == '!' ? ERR_OK : err;
}

/* Takes up its last session, if that is allowed: ret_again. */
static enum err try_connect(struct client *client, struct tls_context *context, bool *ret_again)
{
    SSL *ssl = SSL_new(client->ctx);
    struct tls *tls = tls_new(context, false);
    SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(ssl);
    if (client->session != NULL) {
        assert_int_equal(SSL_set_session(ssl, client->session), 1);
    }
    client->name[0] = '\0';
    enum err err = run_handshake(ssl, tls);
    if (err == ERR_OK) {
        tls_names(tls, on_name, client);
        *ret_again = SSL_session_reused(ssl) == 1;
        SSL_SESSION_free(client->session);
        client->session = SSL_get1_session(ssl);
        (void)SSL_shutdown(ssl);
    }
    SSL_free(ssl);
    tls_free(tls);
    return err;
}

static bool connect_and_check_resumed(struct client *client, struct tls_context *context)
{
    bool again = false;
    assert_int_equal(try_connect(client, context, &again), ERR_OK);
    return again;
}

static struct tls_context *new_server_context(struct test_ca *clients)
{
    struct tls_context *context = NULL;
    struct tls_files files = {.certificate = authority_path(&CA, "server", "crt"),
                              .key = authority_path(&CA, "server", "key"),
                              .clients =
                                  clients == NULL ? NULL : authority_path(clients, "ca", "crt")};
    assert_int_equal(tls_context_open(&files, &context, NULL), ERR_OK);
    return context;
}

/* ---- tests ----------------------------------------------------------------------------------- */

static const int VERSIONS[] = {TLS1_2_VERSION, TLS1_3_VERSION};

static void keys_are_renewed(void **state)
{
    (void)state;
    struct tls_context *context = new_server_context(NULL);
    for (size_t i = 0; i < 2; i++) {
        struct client client;
        client_init(&client, VERSIONS[i]);
        assert_false(connect_and_check_resumed(&client, context));
        PASSED_S += 2 * HOUR_S;
        /* the key before the last one opens */
        assert_true(connect_and_check_resumed(&client, context));
        PASSED_S += 2 * HOUR_S;
        /* and the answer had a ticket of the last one */
        assert_true(connect_and_check_resumed(&client, context));
        PASSED_S += 4 * HOUR_S;
        assert_false(connect_and_check_resumed(&client, context));
        client_done(&client);
    }
    tls_context_free(context);
}

static void a_session_ends_with_the_certificate_that_was_shown(void **state)
{
    (void)state;
    struct tls_context *context = new_server_context(&CA);
    for (size_t i = 0; i < 2; i++) {
        struct client client;
        client_init(&client, VERSIONS[i]);
        PASSED_S = 0;
        assert_false(connect_and_check_resumed(&client, context));
        assert_string_equal(client.name, "ann");
        PASSED_S = HOUR_S - 60;
        assert_true(connect_and_check_resumed(&client, context));
        assert_string_equal(client.name, "ann");
        PASSED_S = HOUR_S + 60; /* a ticket that was renewed lasts no longer */
        assert_false(connect_and_check_resumed(&client, context));
        client_done(&client);
    }
    tls_context_free(context);
}

static void sessions_resume_only_with_the_same_cas(void **state)
{
    (void)state;
    struct tls_context *nobody = new_server_context(NULL);
    struct tls_context *one = new_server_context(&CA);
    struct tls_context *same = new_server_context(&CA);
    struct tls_context *other = new_server_context(&OTHER);
    for (size_t i = 0; i < 2; i++) {
        struct client client;
        client_init(&client, VERSIONS[i]);
        PASSED_S = 0;
        assert_false(connect_and_check_resumed(&client, nobody));
        assert_false(connect_and_check_resumed(&client, one));
        assert_true(connect_and_check_resumed(&client, same));
        bool again = false;
        assert_int_equal(try_connect(&client, other, &again), ERR_DENIED);
        client_done(&client);
    }
    tls_context_free(nobody);
    tls_context_free(one);
    tls_context_free(same);
    tls_context_free(other);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_are_renewed),
        cmocka_unit_test(a_session_ends_with_the_certificate_that_was_shown),
        cmocka_unit_test(sessions_resume_only_with_the_same_cas),
    };
    authority_init(&CA);
    authority_init(&OTHER);
    authority_sign(&CA, "server", "DNS:one.test");
    authority_sign(&CA, "ann", "DNS:ann.test");
    int rc = cmocka_run_group_tests(tests, NULL, NULL);
    authority_done(&CA);
    authority_done(&OTHER);
    return rc;
}
