/* Behind proxies that are known: who the client is, for limits, the log and the instance. */
#include "gateway_rig.h"

#include <stdio.h>
#include <string.h>

/* Asks with these fields; the head that the instance gets. */
static const char *forwarded_head(const char *fields)
{
    char request[600];
    struct peer *client = rig_client();
    (void)snprintf(request, sizeof(request), "GET /x HTTP/1.1\r\nHost: h\r\n%s\r\n", fields);
    peer_say(client, request);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    static char text[2000];
    (void)snprintf(text, sizeof(text), "%s", conn->text);
    peer_clear(conn);
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    peer_close(client);
    return text;
}

static void assert_has(const char *fields, const char *text, const char *line)
{
    if (strstr(text, line) == NULL) {
        fail_msg("%s: there is no %s in %s", fields, line, text);
    }
}

static void the_last_untrusted_hop_is_the_client(void **state)
{
    (void)state;

    static const struct {
        const char *fields;
        const char *client;
        const char *passed; /* of X-Forwarded-For, but for the connection's own */
    } cases[] = {
        {"", "127.0.0.1", ""},
        {"X-Forwarded-For: 192.0.2.1\r\n", "192.0.2.1", "192.0.2.1, "},
        {"X-Forwarded-For: 1.1.1.1, 192.0.2.1\r\n", "192.0.2.1", "1.1.1.1, 192.0.2.1, "},
        {"X-Forwarded-For: 1.1.1.1, 192.0.2.1, 10.1.2.3\r\n", "192.0.2.1",
         "1.1.1.1, 192.0.2.1, 10.1.2.3, "},
        {"X-Forwarded-For: 1.1.1.1\r\nX-Forwarded-For: 192.0.2.1 ,10.1.2.3\r\n", "192.0.2.1",
         "1.1.1.1, 192.0.2.1 ,10.1.2.3, "},
        {"X-Forwarded-For: 10.9.9.9, 10.1.2.3\r\n", "10.9.9.9", "10.9.9.9, 10.1.2.3, "},
        {"X-Forwarded-For: 1.1.1.1, unknown, 10.1.2.3\r\n", "10.1.2.3",
         "1.1.1.1, unknown, 10.1.2.3, "},
        {"X-Forwarded-For: nonsense\r\n", "127.0.0.1", "nonsense, "},
        {"X-Forwarded-For: 192.0.2.1:4711\r\n", "192.0.2.1", "192.0.2.1:4711, "},
        {"X-Forwarded-For: 2001:db8::1, fd00::7\r\n", "2001:db8::1", "2001:db8::1, fd00::7, "},
        {"X-Forwarded-For: [2001:db8::1]:4711\r\n", "2001:db8::1", "[2001:db8::1]:4711, "},
        {"X-Forwarded-For: ::ffff:192.0.2.1\r\n", "192.0.2.1", "::ffff:192.0.2.1, "},
        {"Forwarded: for=1.1.1.1, For=\"[2001:db8::1]:4711\";proto=https, for=10.1.2.3\r\n",
         "2001:db8::1", "2001:db8::1, "},
        {"Forwarded: for=192.0.2.1;by=10.1.1.1\r\nX-Real-IP: 1.1.1.1\r\n", "192.0.2.1",
         "192.0.2.1, "},
        {"X-Real-IP: 192.0.2.1\r\n", "192.0.2.1", "192.0.2.1, "},
        {"X-Forwarded-For: 192.0.2.1\r\nX-Real-IP: 1.1.1.1\r\nForwarded: for=2.2.2.2\r\n",
         "192.0.2.1", "192.0.2.1, "},
    };

    rig_open_behind_trusted("127.0.0.1,10.0.0.0/8,fd00::/8");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char line[200];
        const char *text = forwarded_head(cases[i].fields);
        (void)snprintf(line, sizeof(line), "\r\nX-Real-IP: %s\r\n", cases[i].client);
        assert_has(cases[i].fields, text, line);
        (void)snprintf(line, sizeof(line), "\r\nX-Forwarded-For: %s127.0.0.1\r\n", cases[i].passed);
        assert_has(cases[i].fields, text, line);
    }
    assert_non_null(strstr(rig_log(), "\"client\":\"2001:db8::1\""));
    rig_close();
}

static void the_original_scheme_and_host_are_forwarded(void **state)
{
    (void)state;

    static const char *const rows[][2] = {
        {"X-Forwarded-Proto: https\r\n", "\r\nX-Forwarded-Proto: https\r\n"},
        {"Forwarded: for=192.0.2.1;proto=https\r\n", "\r\nX-Forwarded-Proto: https\r\n"},
        {"X-Forwarded-Host: shop.example\r\n", "\r\nX-Forwarded-Host: shop.example\r\n"},
        {"Forwarded: host=\"shop.example:81\";for=192.0.2.1\r\n",
         "\r\nX-Forwarded-Host: shop.example:81\r\n"},
        {"X-Forwarded-Port: 8443\r\n", "\r\nX-Forwarded-Port: 8443\r\n"},
        {"X-Forwarded-Port: 8443\r\n", "\r\nX-Forwarded-Host: h\r\nX-Forwarded-Prefix"},
        {"X-Forwarded-Proto: https\r\n", "\r\nX-Forwarded-Port: 443\r\n"},
        {"X-Forwarded-Host: a:81, b:82\r\n", "\r\nX-Forwarded-Port: 81\r\n"},
        {"X-Forwarded-Host: [::1]:81\r\n", "\r\nX-Forwarded-Port: 81\r\n"},
        {"X-Forwarded-Host: [::1]\r\n", "\r\nX-Forwarded-Port: 80\r\n"},
        {"X-Forwarded-Host: 10.0.0.1\r\n", "\r\nX-Forwarded-Port: 80\r\n"},
        {"Forwarded: for=192.0.2.1\r\n", "\r\nForwarded: for=192.0.2.1\r\n"},
        {"X-Forwarded-Prefix: /outer/\r\n", "\r\nX-Forwarded-Prefix: /outer/x\r\n"},
        {"", "\r\nX-Forwarded-Prefix: /x\r\n"},
        {"", "\r\nX-Forwarded-Host: h\r\n"},
    };

    rig_open_behind_trusted("127.0.0.1");
    rig_traffic("routes: [{match: /x/*, to: web, rewrite: {strip: /x}}]");
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_has(rows[i][0], forwarded_head(rows[i][0]), rows[i][1]);
    }
    rig_close();
}

static void headers_of_untrusted_peers_are_replaced(void **state)
{
    (void)state;
    rig_open_behind_trusted("10.0.0.0/8");
    const char *text = forwarded_head(
        "X-Forwarded-For: 10.1.1.1\r\nForwarded: for=10.1.1.1\r\nX-Real-IP: 10.1.1.1\r\n"
        "X-Forwarded-Proto: https\r\nX-Forwarded-Host: 10.1.1.1\r\nX-Forwarded-Port: 1\r\n");
    assert_null(strstr(text, "10.1.1.1"));
    assert_null(strstr(text, "X-Forwarded-Port: 1"));
    assert_has("", text, "\r\nX-Forwarded-Port: 80\r\n");
    assert_has("", text, "\r\nX-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\n");
    assert_has("", text, "\r\nX-Real-IP: 127.0.0.1\r\n");
    assert_non_null(strstr(rig_log(), "\"client\":\"127.0.0.1\""));
    rig_close();
}

static void limits_are_for_the_client_not_for_its_proxy(void **state)
{
    (void)state;

    static const struct {
        const char *client;
        const char *status;
    } cases[] = {{"192.0.2.1", "200"}, {"192.0.2.2", "200"}, {"192.0.2.1", "429"}};

    rig_open_behind_trusted("127.0.0.1");
    rig.origins[0].answer = OK_ANSWER;
    rig_traffic("routes: [{match: /*, to: web, rate: {limit: 1, per: 1h, by: client}}]");
    struct peer *client = rig_client();
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char text[200];
        (void)snprintf(text, sizeof(text),
                       "GET / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: %s\r\n\r\n", cases[i].client);
        peer_clear(client);
        peer_say(client, text);
        (void)snprintf(text, sizeof(text), "HTTP/1.1 %s ", cases[i].status);
        peer_wait(client, text);
        rig_settle();
    }
    rig_close();
}

/* Its clients come from elsewhere, on whatever machine it runs. */
static void proxied_clients_cannot_call_services_by_name(void **state)
{
    (void)state;
    static const size_t one[] = {1};
    rig_open_behind_trusted("127.0.0.1");
    rig.origins[0].answer = OK_ANSWER;
    rig.origins[1].answer = OK_ANSWER;
    rig_service("inner", one, 1);
    struct peer *client = rig_client();
    peer_say(client, "GET /x HTTP/1.1\r\nHost: inner\r\nX-Service: inner\r\n"
                     "X-Forwarded-For: 127.0.0.1\r\n\r\n");
    peer_wait(client, "ok");
    assert_int_equal(rig.origins[1].answered, 0);
    rig_close();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_last_untrusted_hop_is_the_client),
        cmocka_unit_test(the_original_scheme_and_host_are_forwarded),
        cmocka_unit_test(headers_of_untrusted_peers_are_replaced),
        cmocka_unit_test(limits_are_for_the_client_not_for_its_proxy),
        cmocka_unit_test(proxied_clients_cannot_call_services_by_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
