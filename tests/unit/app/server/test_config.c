/* The server's settings: files, flags, and what is refused with which words. */
#include "test.h"

#include "config/config.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static struct config config;
static struct server_plan plan;
static struct err_note note;
static char path[] = "/tmp/flotilla-config-XXXXXX";

static int set_up(void **state)
{
    (void)state;
    config_init(&config);
    note = (struct err_note){{0}};
    (void)snprintf(path, sizeof(path), "/tmp/flotilla-config-XXXXXX");
    int fd = mkstemp(path);
    return fd < 0 ? -1 : close(fd);
}

static int tear_down(void **state)
{
    (void)state;
    config_done(&config);
    return unlink(path);
}

static void write_file(const char *text)
{
    FILE *file = fopen(path, "we");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static enum err read_file(const char *text)
{
    write_file(text);
    return config_read_file(&config, path, &note);
}

/* What the note says behind the file's name. */
static void refused_at(const char *text)
{
    size_t len = strlen(path);
    assert_memory_equal(note.text, path, len);
    assert_string_equal(note.text + len, text);
}

static enum err check(void)
{
    return config_plan(&config, &plan, &note);
}

/* ---- files ----------------------------------------------------------------------------------- */

static void a_file_has_the_names_of_the_flags(void **state)
{
    (void)state;
    assert_int_equal(read_file("# node 2\nid: 2\ndata: /tmp/n2\npeers: [1=127.0.0.1:1301, "
                               "2=127.0.0.1:1302,\n  3=127.0.0.1:1303]\n"
                               "peer-listen: 127.0.0.1:1302\nloop: epoll\nedges: 3\n"
                               "log-level: \"debug\"\naccess-log: /tmp/a.log\n"
                               "election-priority: 30\nread-lease: \"on\"\nclock-drift: 5\n"),
                     ERR_OK);
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(plan.cluster.node.id, 2);
    assert_string_equal(plan.cluster.node.name, "n2");
    assert_string_equal(plan.cluster.node.data_dir, "/tmp/n2");
    assert_int_equal(plan.cluster.node.peer_count, 3);
    assert_int_equal(plan.cluster.node.peers[2].id, 3);
    assert_string_equal(plan.cluster.node.peers[2].peer_addr, "127.0.0.1:1303");
    assert_string_equal(plan.cluster.node.peer_addr, "127.0.0.1:1302");
    assert_int_equal(plan.cluster.node.edge_count, 3);
    assert_int_equal(plan.cluster.node.reluctance, 70);
    assert_int_equal(plan.cluster.node.lease_drift_percent, 5);
    assert_int_equal(plan.cluster.log_level, LOG_LEVEL_DEBUG);
    assert_string_equal(plan.gateway.access_log, "/tmp/a.log");
    assert_int_equal(net_addr_port(&plan.cluster.http), 8500);
}

static void a_file_may_have_anchors_and_extension_keys(void **state)
{
    (void)state;
    assert_int_equal(read_file("x-common: &common {id: 2, name: a}\n<<: *common\nname: b\n"),
                     ERR_OK);
    assert_int_equal(config.cluster.id, 2);
    assert_string_equal(config.cluster.name, "b");
}

static void flags_win_over_the_file(void **state)
{
    (void)state;
    write_file("id: 2\nname: from-file\ndata: /tmp/n2\n");
    char flag[] = "--config";
    char name[] = "--name=from-flag";
    char *argv[] = {name, flag, path};
    struct flag_words words;
    assert_int_equal(config_read(&config, 3, argv, &words, &note), ERR_OK);
    assert_int_equal(config.cluster.id, 2);
    assert_string_equal(config.cluster.name, "from-flag");
    assert_string_equal(config.cluster.data, "/tmp/n2");
}

static void files_are_read_as_people_write_them(void **state)
{
    (void)state;
    assert_int_equal(
        read_file("\xef\xbb\xbfID: 2\r\ndata: /tmp/n2\r\npeers:\r\n  1: 10.0.0.1:1301\r\n"
                  "  2: 10.0.0.2:1302\r\n  3: http://10.0.0.3:1303/\r\n"
                  "secret_file: /tmp/secret\r\nhttp: :8500\r\ninsecure_clients: Yes\r\n"
                  "zookeeper: False\r\naccess-log: no\r\nread-lease: true\r\nclock-drift: 5 %\r\n"
                  "drain: 2 min\r\nscrub-rate: 16MB\r\nscrub-every: 1h\r\nlog-level: Debug\r\n"
                  "gateway-callers:\r\n- 10.0.0.0/8\r\n- 192.0.2.7\r\n"
                  "gateway-proxies: 10.1.0.0/16, 10.2.0.0/16\r\n"
                  "http-names: [consul.example.com, 'https://flotilla.example.com']\r\n"),
        ERR_OK);
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(plan.cluster.node.peer_count, 3);
    assert_string_equal(plan.cluster.node.peers[2].peer_addr, "10.0.0.3:1303");
    assert_string_equal(plan.cluster.node.peer_addr, "10.0.0.2:1302");
    assert_true(net_addr_is_any(&plan.cluster.http));
    assert_int_equal(net_addr_port(&plan.cluster.http), 8500);
    assert_int_equal(plan.zookeeper.cfg.addr.len, 0);
    assert_null(plan.gateway.access_log);
    assert_int_equal(plan.cluster.node.lease_drift_percent, 5);
    assert_true(plan.cluster.drain == CLK_S(120));
    assert_int_equal(plan.cluster.node.scrub_bytes_per_s, 16 * 1024 * 1024);
    assert_true(plan.cluster.node.scrub_every == CLK_S(3600));
    assert_string_equal(plan.gateway.cfg.peers.callers, "10.0.0.0/8,192.0.2.7");
    assert_string_equal(plan.gateway.cfg.peers.proxies, "10.1.0.0/16, 10.2.0.0/16");
    assert_string_equal(plan.cluster.node.http_names,
                        "consul.example.com,https://flotilla.example.com");
}

static void assert_renamed_settings_are_set(void)
{
    assert_int_equal(config.cluster.edges, 3);
    assert_string_equal(config.cluster.loop, "epoll");
    assert_true(config.cluster.worker);
    assert_true(config.discovery.dns.silent_cut);
    config_done(&config);
    config_init(&config);
}

static void renamed_keys_are_read_under_both_names(void **state)
{
    (void)state;
    assert_int_equal(
        read_file("io-threads: 3\nio_backend: epoll\nnon-voter: true\ndns-no-truncate: true\n"),
        ERR_OK);
    assert_renamed_settings_are_set();
    assert_int_equal(read_file("edges: 3\nloop: epoll\nworker: true\ndns_silent_cut: true\n"),
                     ERR_OK);
    assert_renamed_settings_are_set();
}

static void renamed_flags_are_read_under_both_names(void **state)
{
    (void)state;
    char rows[][4][24] = {
        {"--io-threads=3", "--io-backend=epoll", "--non-voter", "--dns-no-truncate"},
        {"--edges=3", "--loop=epoll", "--worker", "--dns-silent-cut"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        char *argv[] = {rows[i][0], rows[i][1], rows[i][2], rows[i][3]};
        struct flag_words words;
        assert_int_equal(config_read(&config, 4, argv, &words, &note), ERR_OK);
        assert_renamed_settings_are_set();
    }
}

static void key_under_both_names_is_a_duplicate(void **state)
{
    (void)state;
    assert_int_equal(read_file("edges: 2\nio-threads: 3\n"), ERR_BAD_INPUT);
    refused_at(": line 2, column 1: duplicate key \"io-threads\", first set on line 1");
}

static void durations_take_a_unit_and_bare_numbers_keep_theirs(void **state)
{
    (void)state;
    assert_int_equal(read_file("drain: 2min\nscrub-every: 1h\nzookeeper-tick: 3s\n"), ERR_OK);
    assert_int_equal(config.cluster.drain, 120);
    assert_int_equal(config.cluster.scrub_every, 3600);
    assert_int_equal(config.zookeeper.tick, 3000);
    assert_int_equal(read_file("drain: 5\nscrub-every: 6\nzookeeper-tick: 700\n"), ERR_OK);
    assert_int_equal(config.cluster.drain, 5);
    assert_int_equal(config.cluster.scrub_every, 6);
    assert_int_equal(config.zookeeper.tick, 700);
}

static void an_empty_file_says_nothing(void **state)
{
    (void)state;
    assert_int_equal(read_file(""), ERR_OK);
    assert_int_equal(read_file("# nothing\n"), ERR_OK);
    assert_true(config.cluster.id == CONFIG_ID_UNSET);
}

static void an_unknown_name_is_refused_with_its_line(void **state)
{
    (void)state;
    assert_int_equal(read_file("id: 1\nhtpp: 127.0.0.1:1\n"), ERR_BAD_INPUT);
    refused_at(": line 2, column 1: unknown name \"htpp\": did you mean \"http\"?");
    assert_int_equal(read_file("\n\nsomething: {a: 1}\n"), ERR_BAD_INPUT);
    refused_at(": line 3, column 1: unknown name \"something\"");
}

static void bad_values_are_refused_with_their_line(void **state)
{
    (void)state;
    assert_int_equal(read_file("data: x\nid: one\n"), ERR_BAD_INPUT);
    refused_at(": line 2, column 5: id: \"one\" is not a whole number");
    assert_int_equal(read_file("id: [1]\n"), ERR_BAD_INPUT);
    refused_at(": line 1, column 5: expected a single value, not a list or a mapping");
    assert_int_equal(read_file("peers: [[a]]\n"), ERR_BAD_INPUT);
    refused_at(": line 1, column 9: list items must be plain values");
    assert_int_equal(read_file("http:\n"), ERR_BAD_INPUT);
    refused_at(": line 1, column 6: the value is missing; remove the key to use the default");
    assert_int_equal(read_file("drain: 1500ms\n"), ERR_BAD_INPUT);
    refused_at(
        ": line 1, column 8: drain: \"1500ms\" is not a duration in whole seconds, such as 30, 30s "
        "or 1min");
    assert_int_equal(read_file("config: other.yaml\n"), ERR_BAD_INPUT);
    refused_at(": line 1, column 1: config: a configuration file cannot include another one");
}

static void what_is_not_one_mapping_is_refused(void **state)
{
    (void)state;
    assert_int_equal(read_file("- id\n"), ERR_BAD_INPUT);
    assert_int_equal(read_file("id: 1\n---\nid: 2\n"), ERR_BAD_INPUT);
    refused_at(": line 2, column 1: only one YAML document is allowed");
    assert_int_equal(read_file("id: 'open\n"), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, ": line 2, column 1: found unexpected end"));
    assert_int_equal(read_file("? [a]\n: 1\n"), ERR_BAD_INPUT);
    refused_at(": line 1, column 3: expected a key");
}

static void a_missing_or_unreadable_file_is_named(void **state)
{
    (void)state;
    assert_int_equal(config_read_file(&config, "/nowhere/x.yaml", &note), ERR_NOT_FOUND);
    assert_string_equal(note.text, "configuration file /nowhere/x.yaml: No such file or directory");
    assert_int_not_equal(config_read_file(&config, "/tmp", &note), ERR_OK);
    assert_string_equal(note.text, "configuration file /tmp: Is a directory");
}

/* ---- checks ---------------------------------------------------------------------------------- */

static void a_single_node_needs_a_directory_only(void **state)
{
    (void)state;
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_string_equal(note.text, "--data DIR is required: the node's data directory");
    config.cluster.data = "/tmp/x";
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(plan.cluster.node.peer_count, 1);
    assert_string_equal(plan.cluster.node.peers[0].peer_addr, "127.0.0.1:8300");
    assert_null(plan.gateway.access_log);
}

static void addresses_beyond_loopback_are_refused(void **state)
{
    (void)state;
    config.cluster.data = "/tmp/x";
    config.cluster.http = "0.0.0.0:8500";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "--http: 0.0.0.0:8500 is a non-loopback address"));
    assert_non_null(strstr(note.text, "--secret-file"));
    config.cluster.http = "127.0.0.1:8500";
    config.gateway.addr = "10.0.0.1:80";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "--gateway: 10.0.0.1:80 is a non-loopback address"));
    assert_null(strstr(note.text, "--secret-file"));
    config.gateway.addr = "[::1]:8080";
    assert_int_equal(check(), ERR_OK);
    config.cluster.peers = "1=127.0.0.1:8300,2=10.0.0.2:8300,3=127.0.0.1:8320";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "--peers: 10.0.0.2:8300 is a non-loopback address"));
    assert_non_null(strstr(note.text, "--secret-file FILE"));
}

static void cuts_are_for_clusters_on_loopback(void **state)
{
    (void)state;
    config.cluster.data = "/tmp/x";
    config.cluster.dev_cuts = "cuts";
    config.cluster.secret_file = "secret";
    config.cluster.peer_listen = "127.0.0.1:8300";
    assert_int_equal(check(), ERR_OK);
    config.cluster.peer_listen = "10.0.0.1:8300";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "--dev-cuts"));
}

/* Nodes and the API with a secret: whoever calls from elsewhere must prove it, until there are
 * tokens. Other clients when somebody has said in so many words that it is insecure. */
static void a_secret_opens_the_nodes_port_and_a_flag_the_doors(void **state)
{
    (void)state;
    config.cluster.data = "/tmp/x";
    config.cluster.peer_listen = "10.0.0.1:8300";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "--peer-listen: 10.0.0.1:8300 is a non-loopback address"));
    config.cluster.secret_file = "/tmp/x/secret";
    assert_int_equal(check(), ERR_OK);
    config.cluster.peers = "1=10.0.0.1:8300,2=10.0.0.2:8300,3=[2001:db8::3]:8320";
    assert_int_equal(check(), ERR_OK);
    assert_string_equal(plan.cluster.node.secret_file, "/tmp/x/secret");
    config.cluster.peer_listen = "0.0.0.0:8300";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "other nodes cannot connect to"));
    config.cluster.peer_listen = "10.0.0.1:8300";
    config.cluster.http = "10.0.0.1:8500";
    assert_int_equal(check(), ERR_OK);
    assert_true(plan.cluster.node.http_closed);
    config.gateway.addr = "0.0.0.0:80";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "--gateway: 0.0.0.0:80 is a non-loopback address"));
    assert_non_null(strstr(note.text, "--insecure-clients"));
    config.cluster.insecure_clients = true;
    assert_int_equal(check(), ERR_OK);
    assert_false(plan.cluster.node.http_closed);
    config.cluster.secret_file = NULL;
    assert_int_equal(check(), ERR_BAD_INPUT); /* it is for clients only */
}

static void clients_are_told_only_where_all_of_them_get(void **state)
{
    (void)state;
    config.cluster.data = "/tmp/x";
    config.cluster.secret_file = "/tmp/x/secret";
    static const char *const bad[] = {"zk1", "zk1:0", "a;b:1", "0.0.0.0:2181", "[::]:2181"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        config.zookeeper.advertise = bad[i];
        assert_int_equal(check(), ERR_BAD_INPUT);
    }
    config.zookeeper.advertise = "127.0.0.1:2181";
    assert_int_equal(check(), ERR_OK);
    config.cluster.peer_listen = "10.0.0.1:8300";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "cannot reach this node at 127.0.0.1:2181"));
    config.zookeeper.advertise = "localhost:2181";
    assert_int_equal(check(), ERR_BAD_INPUT);
    config.zookeeper.advertise = "zk-1.example.com:2181";
    assert_int_equal(check(), ERR_OK);
    assert_string_equal(plan.cluster.node.zookeeper_advertised, "zk-1.example.com:2181");
}

static void what_is_off_has_no_address(void **state)
{
    (void)state;
    config_init(&config);
    config.cluster.data = "/tmp/x";
    config.zookeeper.addr = "off";
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(plan.zookeeper.cfg.addr.len, 0);
}

static void a_door_is_wanted_when_something_of_it_is_named(void **state)
{
    (void)state;
    config_init(&config);
    config.cluster.data = "/tmp/x";
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(net_addr_port(&plan.gateway.cfg.addr), 8080);
    assert_int_equal(net_addr_port(&plan.zookeeper.cfg.addr), 2181);
    assert_true(plan.gateway.unnamed && plan.zookeeper.unnamed && !plan.cluster.http_unnamed);
    config.gateway.addr = "127.0.0.1:8080";
    config.zookeeper.advertise = "zk-1.example.com:2181";
    assert_int_equal(check(), ERR_OK);
    assert_true(!plan.gateway.unnamed && !plan.zookeeper.unnamed);
}

struct refusal {
    const char *name;
    const char *text;
    const char *words;
};

static void the_ports_of_logs_yield_to_those_that_are_named(void **state)
{
    (void)state;
    config.cluster.data = "d";
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(net_addr_port(&plan.logs.loki), 3100);
    assert_int_equal(net_addr_port(&plan.logs.syslog), 5514);
    assert_true(plan.logs.loki_unnamed && plan.logs.syslog_unnamed);
    config.cluster.http = "127.0.0.1:3100";
    config.gateway.addr = "127.0.0.1:5514";
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(plan.logs.loki.len + plan.logs.syslog.len, 0);
    config.logs.loki = "127.0.0.1:3100";
    assert_int_equal(check(), ERR_BAD_INPUT);
}

static void default_trace_ports_yield_and_follow_the_loki_port(void **state)
{
    (void)state;
    const struct net_addr *ports = plan.logs.receivers;
    config.cluster.data = "d";
    config.gateway.addr = "127.0.0.1:9411";
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(net_addr_port(&ports[LOKI_OTLP_HTTP]), 4318);
    assert_int_equal(net_addr_port(&ports[LOKI_OTLP_GRPC]), 4317);
    assert_int_equal(ports[LOKI_ZIPKIN].len, 0);
    config.logs.loki = "127.0.0.1:3110";
    config.logs.receivers[LOKI_OTLP_GRPC] = "127.0.0.1:4327";
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(ports[LOKI_OTLP_HTTP].len, 0);
    assert_int_equal(net_addr_port(&ports[LOKI_OTLP_GRPC]), 4327);
    config.logs.receivers[LOKI_OTLP_GRPC] = "0.0.0.0:4317";
    assert_int_equal(check(), ERR_BAD_INPUT);
}

static void a_secret_opens_the_ports_with_tls_at_which_tokens_count(void **state)
{
    (void)state;
    assert_int_equal(read_file("data: d\ntls-certificate: c\ntls-key: k\nhttp-tls: 10.0.0.1:1\n"
                               "eureka-tls: 10.0.0.1:2\nloki-tls: 10.0.0.1:3\n"),
                     ERR_OK);
    assert_int_equal(config_plan(&config, &plan, &note), ERR_BAD_INPUT);
    config.cluster.secret_file = "secret";
    assert_int_equal(config_plan(&config, &plan, &note), ERR_OK);
    assert_true(plan.cluster.node.http_closed);
    config.zookeeper.tls = "10.0.0.1:4";
    assert_int_equal(config_plan(&config, &plan, &note), ERR_BAD_INPUT);
}

static void a_secret_opens_lokis_port_but_not_that_of_syslog(void **state)
{
    (void)state;
    config.cluster.data = "d";
    config.logs.loki = "0.0.0.0:3100";
    assert_int_equal(check(), ERR_BAD_INPUT);
    config.cluster.secret_file = "secret";
    assert_int_equal(check(), ERR_OK);
    config.logs.syslog = "0.0.0.0:5514";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "--syslog: "));
}

static void what_logs_keep_is_said_with_units(void **state)
{
    (void)state;
    assert_int_equal(read_file("data: d\nlogs-retention: 7d\nlogs-disk: 2GiB\n"), ERR_OK);
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(plan.logs.store.retention_ms, 7 * 86400 * 1000);
    assert_int_equal(plan.logs.store.disk_bytes, UINT64_C(2) << 30);
    config.logs.retention = 365; /* days were meant */
    assert_int_equal(check(), ERR_BAD_INPUT);
}

static uint64_t metric_retention_days(const char *file)
{
    assert_int_equal(read_file(file), ERR_OK);
    assert_int_equal(check(), ERR_OK);
    return plan.logs.store.metric_retention_ms / 86400000;
}

static void metrics_follow_only_an_explicit_retention_of_logs(void **state)
{
    (void)state;
    assert_int_equal(metric_retention_days("data: d\n"), 397);
    assert_int_equal(plan.logs.store.retention_ms / 86400000, 30);
    assert_int_equal(metric_retention_days("data: d\nlogs-retention: 30d\n"), 30);
    assert_int_equal(metric_retention_days("data: d\nlogs-retention: 7d\nmetrics-retention: 90d\n"),
                     90);
    config.logs.disk = config.logs.metrics_disk = 100;
    assert_int_equal(check(), ERR_BAD_INPUT);
    config.logs.metrics_disk = 99;
    assert_int_equal(check(), ERR_OK);
    config.logs.metrics_retention = 13; /* months were meant */
    assert_int_equal(check(), ERR_BAD_INPUT);
}

static void what_a_node_offers_to_services_is_checked(void **state)
{
    (void)state;
    assert_int_equal(read_file("data: d\nlabels: {zone: a, disk: ssd}\nfleet-memory: 2GiB\n"),
                     ERR_OK);
    assert_int_equal(check(), ERR_OK);
    assert_string_equal(plan.fleet.cfg.labels, ",zone=a,disk=ssd");
    assert_int_equal(plan.fleet.cfg.memory, UINT64_C(2) << 30);
    static const char *const labels[] = {"ssd", "zone=", "zone=a b", "node=other"};
    static const char *const ports[] = {"20000", "80-90", "3000-2000", "2000-70000"};
    const struct fleet_settings valid = config.fleet;
    for (size_t i = 0; i < 4; i++) {
        config.fleet = valid;
        config.fleet.labels = labels[i];
        assert_int_equal(check(), ERR_BAD_INPUT);
        assert_non_null(strstr(note.text, "--labels: "));
        config.fleet = valid;
        config.fleet.ports = ports[i];
        assert_int_equal(check(), ERR_BAD_INPUT);
        assert_non_null(strstr(note.text, "--fleet-ports: "));
    }
}

static void a_node_finds_its_id_in_the_list_of_peers(void **state)
{
    (void)state;
    config_init(&config);
    config.cluster.data = "/tmp/x";
    config.cluster.peers = "4=127.0.0.1:8310,5=127.0.0.1:8300,6=127.0.0.1:8320";
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(plan.cluster.node.id, 5);
    config.cluster.peer_listen = "127.0.0.1:8330";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_true(strstr(note.text, "--peers does not list this node (--peer-listen") != NULL);
}

static void a_node_listens_where_the_list_of_peers_has_it(void **state)
{
    (void)state;
    config.cluster.data = "/tmp/x";
    config.cluster.id = 2;
    config.cluster.secret_file = "/tmp/x/secret";
    config.cluster.peers = "22=10.0.0.22:8300,2=10.0.0.2:8300,3=10.0.0.3:8300";
    assert_int_equal(check(), ERR_OK);
    assert_string_equal(plan.cluster.node.peer_addr, "10.0.0.2:8300");
    config.cluster.peer_listen = "10.0.0.4:8300";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_string_equal(
        note.text, "--peers lists node 2 at 10.0.0.2:8300, but --peer-listen is 10.0.0.4:8300");
}

static void a_node_that_joins_founds_nothing(void **state)
{
    (void)state;
    config_init(&config);
    config.cluster.data = "/tmp/x";
    config.cluster.join = "127.0.0.1:8310,127.0.0.1:8320";
    config.cluster.worker = true;
    assert_int_equal(check(), ERR_OK);
    assert_int_equal(plan.cluster.node.id, 0);
    assert_string_equal(plan.cluster.node.name, "");
    assert_int_equal(plan.cluster.node.peer_count, 0);
    assert_int_equal(plan.cluster.node.join_count, 2);
    assert_string_equal(plan.cluster.node.joins, "127.0.0.1:8310,127.0.0.1:8320");
    assert_true(plan.cluster.node.worker);
    config.cluster.join = "127.0.0.1:8300";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_string_equal(note.text, "--join: 127.0.0.1:8300 is this node's own peer address: set a "
                                   "different one with --peer-listen");
    config.cluster.join = "127.0.0.1";
    assert_int_equal(check(), ERR_BAD_INPUT);
    config.cluster.join = "10.0.0.1:8300";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_true(strstr(note.text, "cluster secret") != NULL);
    config.cluster.join = "127.0.0.1:8310";
    config.cluster.peers = "1=127.0.0.1:8300";
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_true(strstr(note.text, "--peers and --join cannot be combined") != NULL);
    config.cluster.join = NULL;
    config.cluster.peers = NULL;
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_true(strstr(note.text, "--non-voter requires --join") != NULL);
}

/* Tests the limit NODE_JOIN_TEXT_MAX. */
static void many_join_addresses_fit_up_to_the_limit(void **state)
{
    (void)state;
    static char list[2 * NODE_JOIN_TEXT_MAX];
    size_t len = 0;
    while (len < NODE_JOIN_TEXT_MAX - 32) {
        len += (size_t)snprintf(list + len, sizeof(list) - len, "127.0.0.1:%zu,", 10000 + len);
    }
    config.cluster.data = "/tmp/x";
    config.cluster.join = list;
    const int name_len = (int)(NODE_JOIN_TEXT_MAX - len - strlen(":8300"));
    const char *name = "a-host-name-with-more-than-32-bytes";
    config.cluster.secret_file = "/tmp/secret";
    (void)snprintf(list + len, sizeof(list) - len, "%.*s:8300", name_len, name);
    assert_int_equal(check(), ERR_OK);
    assert_string_equal(plan.cluster.node.joins, list);
    (void)snprintf(list + len, sizeof(list) - len, "%.*s:18300", name_len, name);
    assert_int_equal(check(), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "--join: the addresses exceed the limit of 2047 bytes"));
}

/* Tests the limit NODE_ID_MAX. */
/* Tests the limit NODE_EDGES_MAX. */
static void the_highest_id_and_the_most_threads_are_accepted(void **state)
{
    (void)state;
    config.cluster.data = "/tmp/x";
    config.cluster.id = NODE_ID_MAX;
    config.cluster.edges = NODE_EDGES_MAX;
    assert_int_equal(check(), ERR_OK);
    config.cluster.edges++;
    assert_int_equal(check(), ERR_BAD_INPUT);
    config.cluster.edges--;
    config.cluster.id++;
    assert_int_equal(check(), ERR_BAD_INPUT);
}

static void each_bad_setting_is_named(void **state)
{
    (void)state;
    static const struct refusal REFUSALS[] = {
        {"id", "0", "--id must be from 1 to 255"},
        {"id", "256", "--id must be from 1 to 255"},
        {"edges", "17", "--io-threads must be at most 16"},
        {"read-lease", "often", "--read-lease: \"often\" is not off or on"},
        {"clock-drift", "0", "--clock-drift must be from 1 to 50 percent"},
        {"clock-drift", "51", "--clock-drift must be from 1 to 50 percent"},
        {"election-priority", "101", "--election-priority must be from 0 to 100"},
        {"loop", "select", "--io-backend: \"select\" is not auto, uring or epoll"},
        {"log-level", "loud", "--log-level: \"loud\" is not debug, info, warn or error"},
        {"name", "a b", "--name: \"a b\": only letters, digits, - _ and . are allowed"},
        {"name", "", "--name is empty"},
        {"http", "8500", "--http: \"8500\" is not an address like 127.0.0.1:8500"},
        {"http", "127.0.0.1:0", "--http: \"127.0.0.1:0\" is not an address"},
        {"http", "127.0.0.1:8080", "need different addresses"},
        {"peers", "1=127.0.0.1:8300,2=127.0.0.1:8310", "1, 3 or 5 nodes, not 2"},
        {"peers", "1:127.0.0.1:8300", "is not an entry like 1=127.0.0.1:8300"},
        {"peers", "", "is not an entry like 1=127.0.0.1:8300"},
        {"peers", "2=127.0.0.1:8300", "--peers does not list this node (--id 1)"},
        {"peers", "1=10.0.0.1:8300",
         "--peers: 10.0.0.1:8300 is a non-loopback address, which requires a"},
        {"peers", "1=127.0.0.1:8300,1=127.0.0.1:8310,3=127.0.0.1:8320", "is listed twice"},
    };
    for (size_t i = 0; i < sizeof(REFUSALS) / sizeof(REFUSALS[0]); i++) {
        config_init(&config);
        config.cluster.data = "/tmp/x";
        config.cluster.id = 1;
        struct err_note why = {{0}};
        assert_int_equal(flags_set(CONFIG_FLAGS, REFUSALS[i].name, REFUSALS[i].text, &config, &why),
                         ERR_OK);
        assert_int_equal(config_plan(&config, &plan, &why), ERR_BAD_INPUT);
        if (strstr(why.text, REFUSALS[i].words) == NULL) {
            fail_msg("\"%s\" does not say \"%s\"", why.text, REFUSALS[i].words);
        }
    }
}

#define CONFIG_TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

static void machine_is_advertised_where_others_reach_it(void **state)
{
    (void)state;
    static const char *const bad[] = {"",        "10.0.0.1:8500", "http://a",
                                      "0.0.0.0", "127.0.0.1",     "localhost"};
    config.cluster.data = "/tmp/x";
    config.cluster.peer_listen = "10.0.0.1:8300";
    config.cluster.secret_file = "/tmp/secret";
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        config.cluster.advertise = bad[i];
        if (check() != ERR_BAD_INPUT || strstr(note.text, "--advertise") == NULL) {
            fail_msg("%s: %s", bad[i], note.text);
        }
    }
    config.cluster.advertise = "box-1.example.com";
    assert_int_equal(check(), ERR_OK);
    assert_string_equal(plan.cluster.node.advertised, "box-1.example.com");
    config.cluster.peer_listen = NULL; /* alone, on loopback */
    config.cluster.advertise = "127.0.0.1";
    assert_int_equal(check(), ERR_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CONFIG_TEST(machine_is_advertised_where_others_reach_it),
        CONFIG_TEST(a_file_has_the_names_of_the_flags),
        CONFIG_TEST(a_file_may_have_anchors_and_extension_keys),
        CONFIG_TEST(flags_win_over_the_file),
        CONFIG_TEST(files_are_read_as_people_write_them),
        CONFIG_TEST(renamed_keys_are_read_under_both_names),
        CONFIG_TEST(renamed_flags_are_read_under_both_names),
        CONFIG_TEST(key_under_both_names_is_a_duplicate),
        CONFIG_TEST(durations_take_a_unit_and_bare_numbers_keep_theirs),
        CONFIG_TEST(an_empty_file_says_nothing),
        CONFIG_TEST(an_unknown_name_is_refused_with_its_line),
        CONFIG_TEST(bad_values_are_refused_with_their_line),
        CONFIG_TEST(what_is_not_one_mapping_is_refused),
        CONFIG_TEST(a_missing_or_unreadable_file_is_named),
        CONFIG_TEST(a_single_node_needs_a_directory_only),
        CONFIG_TEST(addresses_beyond_loopback_are_refused),
        CONFIG_TEST(cuts_are_for_clusters_on_loopback),
        CONFIG_TEST(a_secret_opens_the_nodes_port_and_a_flag_the_doors),
        CONFIG_TEST(clients_are_told_only_where_all_of_them_get),
        CONFIG_TEST(what_is_off_has_no_address),
        CONFIG_TEST(a_door_is_wanted_when_something_of_it_is_named),
        CONFIG_TEST(the_ports_of_logs_yield_to_those_that_are_named),
        CONFIG_TEST(a_secret_opens_lokis_port_but_not_that_of_syslog),
        CONFIG_TEST(default_trace_ports_yield_and_follow_the_loki_port),
        CONFIG_TEST(a_secret_opens_the_ports_with_tls_at_which_tokens_count),
        CONFIG_TEST(what_logs_keep_is_said_with_units),
        CONFIG_TEST(metrics_follow_only_an_explicit_retention_of_logs),
        CONFIG_TEST(what_a_node_offers_to_services_is_checked),
        CONFIG_TEST(a_node_finds_its_id_in_the_list_of_peers),
        CONFIG_TEST(a_node_listens_where_the_list_of_peers_has_it),
        CONFIG_TEST(a_node_that_joins_founds_nothing),
        CONFIG_TEST(many_join_addresses_fit_up_to_the_limit),
        CONFIG_TEST(the_highest_id_and_the_most_threads_are_accepted),
        CONFIG_TEST(each_bad_setting_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
