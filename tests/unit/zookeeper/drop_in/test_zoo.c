/* A zoo.cfg: what is read, what is said, and what becomes of it. */
#include "test.h"

#include "zoo_cfg/zoo.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static bool says(const struct buf *lines, const char *words)
{
    return memmem(lines->data, lines->len, words, strlen(words)) != NULL;
}

static void a_larger_maxbuffer_is_not_passed_over_in_silence(void **state)
{
    (void)state;
    struct zoo zoo;
    zoo_init(&zoo);
    assert_int_equal(zoo_set_property(&zoo, "jute.maxbuffer=4194304", NULL), ERR_OK);
    assert_true(says(&zoo.said, "jute.maxbuffer: "));
    zoo_done(&zoo);
}

/* Writes the file, and reads it into zoo. */
static enum err read_bytes(struct zoo *zoo, const char *text, size_t len, struct err_note *note)
{
    char path[] = "/tmp/flotilla-test-zoo-XXXXXX";
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, len), len);
    assert_int_equal(close(fd), 0);
    enum err err = zoo_read(zoo, path, note);
    assert_int_equal(unlink(path), 0);
    return err;
}

static enum err read_text(struct zoo *zoo, const char *text, struct err_note *note)
{
    return read_bytes(zoo, text, strlen(text), note);
}

static void a_value_goes_on_behind_a_backslash_as_in_properties(void **state)
{
    (void)state;
    struct zoo zoo;
    struct err_note note = {{0}};
    zoo_init(&zoo);
    assert_int_equal(read_text(&zoo,
                               "# no more than this \\\n"
                               "4lw.commands.whitelist=stat,\\\r\n"
                               " \t ruok,\\\n"
                               "#,\\\n"
                               "\n"
                               "dataDir=/a\\\\\n"
                               "clientPort=2181\\",
                               &note),
                     ERR_OK);
    assert_string_equal(zoo.config.zookeeper.words, "stat,ruok,#,");
    assert_string_equal(zoo.data_dir, "/a\\");
    assert_string_equal(zoo.client_port, "2181");
    zoo_done(&zoo);
}

static void a_file_is_read_however_it_was_saved(void **state)
{
    (void)state;

    static const struct {
        const char *text;
        size_t len;
    } files[] = {

#define FILE_OF(text) {text, sizeof(text) - 1}
        FILE_OF("tickTime=2000\nclientPort=2181\n"),
        FILE_OF("\xef\xbb\xbftickTime=2000\r\nclientPort=2181"),
        FILE_OF("# caf\xe9\ntickTime = 2_000\nclientport: 2181\n"), /* Latin-1 */
        FILE_OF("ticktime 2000\rCLIENTPORT 2181\r"),
        FILE_OF("\xff\xfet\0i\0c\0k\0T\0i\0m\0e\0=\0002\0000\0000\0000\0\r\0\n\0c\0l\0i\0e\0n\0t"
                "\0P\0o\0r\0t\0=\0002\0001\0008\0001\0"),
    };
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct zoo zoo;
        struct err_note note = {{0}};
        zoo_init(&zoo);
        assert_int_equal(read_bytes(&zoo, files[i].text, files[i].len, &note), ERR_OK);
        assert_int_equal(zoo.config.zookeeper.tick, 2000);
        assert_string_equal(zoo.client_port, "2181");
        assert_int_equal(zoo.unknown.len, 0);
        zoo_done(&zoo);
    }
}

static void an_error_names_the_line_where_its_setting_begins(void **state)
{
    (void)state;
    struct zoo zoo;
    struct err_note note = {{0}};
    zoo_init(&zoo);
    assert_int_equal(read_text(&zoo, "initLimit=\\\n10\ntickTime=\\\nx\n", &note), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, ":3: tickTime=x is not a whole number"));
    zoo_done(&zoo);
}

/* The plan of a file with these lines. */
static void plan_text(struct zoo *zoo, const char *lines, struct server_plan *ret_plan)
{
    struct err_note note = {{0}};
    char text[512];
    zoo_init(zoo);
    (void)snprintf(text, sizeof(text), "dataDir=/nowhere\n%s\n", lines);
    assert_int_equal(read_text(zoo, text, &note), ERR_OK);
    if (zoo_plan(zoo, ret_plan, &note) != ERR_OK) {
        fail_msg("%s: %s", lines, note.text);
    }
}

static void addresses_are_taken_as_java_takes_them(void **state)
{
    (void)state;
    struct net_addr all = net_addr_all(2181);
    char of_all[NET_ADDR_TEXT_MAX];
    (void)net_addr_format(&all, of_all);

    const struct {
        const char *lines;
        const char *expected;
    } cases[] = {
        {"clientPort=2181", of_all},
        {"clientPort=2181\nclientPortAddress=0.0.0.0", of_all},
        {"clientPort=2181\nclientPortAddress=::", of_all},
        {"clientPort=2181\nclientPortAddress=[::]", of_all},
        {"clientPort=2181\nclientPortAddress=::1", "[::1]:2181"},
        {"clientPort=2181\nclientPortAddress=[::1]", "[::1]:2181"},
        {"clientPort=2181\nclientPortAddress=127.0.0.1", "127.0.0.1:2181"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct zoo zoo;
        static struct server_plan plan;
        char text[NET_ADDR_TEXT_MAX];
        plan_text(&zoo, cases[i].lines, &plan);
        assert_string_equal(net_addr_format(&plan.zookeeper.cfg.addr, text), cases[i].expected);
        zoo_done(&zoo);
    }
}

static void the_other_doors_are_on_all_addresses_too(void **state)
{
    (void)state;
    struct zoo zoo;
    static struct server_plan plan;
    plan_text(&zoo,
              "clientPort=2181\nsecureClientPort=2281\nssl.keyStore.location=/k\n"
              "ssl.clientAuth=none\nadmin.serverPort=8081\nadmin.serverAddress=::",
              &plan);
    struct net_addr secure = net_addr_all(2281);
    struct net_addr commands = net_addr_all(8081);
    assert_true(net_addr_eq(&plan.zookeeper.cfg.secure, &secure));
    assert_true(net_addr_eq(&plan.zookeeper.cfg.commands, &commands));
    zoo_done(&zoo);
}

static void ports_that_nobody_names_keep_off_those_that_somebody_does(void **state)
{
    (void)state;
    struct zoo zoo;
    static struct server_plan plan;
    plan_text(&zoo, "clientPort=2181", &plan);
    assert_int_equal(net_addr_port(&plan.cluster.http), 8500);
    assert_int_equal(net_addr_port(&plan.gateway.cfg.addr), 8080);
    assert_string_equal(plan.cluster.node.peer_addr, "127.0.0.1:8300");
    assert_true(plan.cluster.http_unnamed && plan.gateway.unnamed && plan.cluster.peer_unnamed);
    zoo_done(&zoo);
    plan_text(&zoo, "clientPort=2181\nadmin.serverPort=8080\nflotilla.http=127.0.0.1:8300", &plan);
    assert_int_equal(net_addr_port(&plan.gateway.cfg.addr), 8180);
    assert_string_equal(plan.cluster.node.peer_addr, "127.0.0.1:8400");
    assert_true(!plan.cluster.http_unnamed && plan.gateway.unnamed);
    zoo_done(&zoo);
}

/* With these servers; this one is the first. A secret needs no more than its name here. */
static void plan_first(struct zoo *zoo, const char *lines, struct server_plan *ret_plan)
{
    char dir[] = "/tmp/flotilla-test-zoo-XXXXXX";
    char path[64];
    char text[512];
    assert_non_null(mkdtemp(dir));
    (void)snprintf(path, sizeof(path), "%s/myid", dir);
    FILE *file = fopen(path, "we");
    assert_non_null(file);
    assert_true(fputs("1\n", file) >= 0);
    assert_int_equal(fclose(file), 0);
    (void)snprintf(text, sizeof(text), "clientPort=2181\ndataDir=%s\n%s", dir, lines);
    plan_text(zoo, text, ret_plan);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(dir), 0);
}

static void a_server_may_listen_elsewhere_than_the_others_find_it(void **state)
{
    (void)state;

    const struct {
        const char *lines;
        const char *peer;
        bool everywhere;
    } cases[] = {
        {"server.1=192.0.2.1:2888:3888\nflotilla.secret-file=/s\n", "192.0.2.1:2888", false},
        {"server.1=192.0.2.1:2888:3888\nflotilla.secret-file=/s\nquorumListenOnAllIPs=true\n",
         "192.0.2.1:2888", true},
        {"server.1=0.0.0.0:2888:3888\nserver.2=127.0.0.1:2889:3888\n"
         "server.3=127.0.0.1:2890:3888\nflotilla.secret-file=/s\n",
         "127.0.0.1:2888", true},
        {"server.1=0.0.0.0:2888:3888\n", "127.0.0.1:2888", false},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct zoo zoo;
        static struct server_plan plan; /* too large for the stack frame */
        plan_first(&zoo, cases[i].lines, &plan);
        assert_string_equal(plan.cluster.node.peer_addr, cases[i].peer);
        assert_string_equal(plan.cluster.node.peers[0].peer_addr, cases[i].peer);
        assert_int_equal(plan.cluster.node.peer_everywhere, cases[i].everywhere);
        zoo_done(&zoo);
    }
}

static void values_outside_the_limits_are_capped_with_their_line(void **state)
{
    (void)state;
    struct zoo zoo;
    static struct server_plan plan;
    plan_text(&zoo, "clientPort=2181\ntickTime=900000\nmaxClientCnxns=-1\nadmin.serverPort=0",
              &plan);
    assert_int_equal(plan.zookeeper.limits.tick_ms, 600000);
    assert_int_equal(plan.zookeeper.limits.clients_per_address, 0);
    assert_true(
        says(&zoo.said, ":3: tickTime: 900000 is outside the supported range; using 600000"));
    assert_true(says(&zoo.said, ":4: maxClientCnxns: -1 is outside"));
    assert_true(says(&zoo.said, ":5: admin.serverPort: port 0 disables"));
    zoo_done(&zoo);
}

static void long_lines_and_names_do_not_stop_the_start(void **state)
{
    (void)state;
    struct zoo zoo;
    static char text[8192];
    (void)snprintf(text, sizeof(text), "%0100d=%06000d\nclientPort=2181\n", 1, 2);
    zoo_init(&zoo);
    assert_int_equal(read_text(&zoo, text, NULL), ERR_OK);
    assert_string_equal(zoo.client_port, "2181");
    assert_true(says(&zoo.said, ":1: 0000"));
    zoo_done(&zoo);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_larger_maxbuffer_is_not_passed_over_in_silence),
        cmocka_unit_test(a_value_goes_on_behind_a_backslash_as_in_properties),
        cmocka_unit_test(a_file_is_read_however_it_was_saved),
        cmocka_unit_test(an_error_names_the_line_where_its_setting_begins),
        cmocka_unit_test(addresses_are_taken_as_java_takes_them),
        cmocka_unit_test(the_other_doors_are_on_all_addresses_too),
        cmocka_unit_test(a_server_may_listen_elsewhere_than_the_others_find_it),
        cmocka_unit_test(values_outside_the_limits_are_capped_with_their_line),
        cmocka_unit_test(long_lines_and_names_do_not_stop_the_start),
        cmocka_unit_test(ports_that_nobody_names_keep_off_those_that_somebody_does),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
