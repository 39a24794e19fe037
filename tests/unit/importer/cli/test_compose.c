/* Tests the translation of the output of `docker compose config` into a service file. */
#include "test.h"

#include "compose/compose.h"
#include "doc/doc.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static char dir[] = "/tmp/flotilla-test-XXXXXX"; /* the project's directory */
static struct compose_result result;

static const char *text_of(struct buf *b)
{
    assert_int_equal(buf_reserve(b, 1), ERR_OK);
    b->data[b->len] = 0;
    return (const char *)b->data;
}

/* In `config`, ' stands for " and ~ for the project's directory. */
static enum err translate(const char *config, struct err_note *note)
{
    struct buf json;
    buf_init(&json, 65536);
    struct writer w = writer_of(&json);
    for (const char *at = config; *at != '\0'; at++) {
        write_raw(&w, *at == '~' ? bytes_of_str(dir) : bytes_of(*at == '\'' ? "\"" : at, 1));
    }
    compose_result_done(&result);
    const enum err err = compose_translate(buf_bytes(&json), dir, "/home/me",
                                           (struct compose_choices){0}, &result, note);
    buf_done(&json);
    return err;
}

static void import_project(const char *services, const char *top)
{
    char config[4096];
    struct err_note note = {{0}};
    (void)snprintf(config, sizeof(config), "{'name': 'p', 'services': {%s}%s}", services, top);
    assert_int_equal(translate(config, &note), ERR_OK);
}

static void import_services(const char *services)
{
    import_project(services, "");
}

static void expect_contains(struct buf *text, const char *part, bool wanted)
{
    if ((strstr(text_of(text), part) != NULL) != wanted) {
        fail_msg("%s \"%s\" in:\n%s", wanted ? "missing" : "unexpected", part, text_of(text));
    }
}

#define HAS(part)     expect_contains(&result.file, part, true)
#define OMITS(part)   expect_contains(&result.file, part, false)
#define REPORTS(part) expect_contains(&result.report, part, true)

static void common_keys_are_translated(void **state)
{
    (void)state;
    import_services(
        "'web': {'image': 'nginx:1', 'command': ['a b', ''], 'entrypoint': [], 'user': '1:2',"
        "'mem_limit': '1073741824', 'cpus': 0.5, 'stop_signal': 'quit', 'restart': "
        "'on-failure:3', 'extra_hosts': ['h=host-gateway'], 'deploy': {'replicas': 2},"
        "'environment': {'A': '1', 'B': '2'}, 'networks': {'m': null, 'n': {'aliases': ['w']}},"
        "'ulimits': {'memlock': -1, 'nofile': {'soft': 100, 'hard': 200}}, 'healthcheck': {'test': "
        "['CMD-SHELL', 'true'], 'interval': '1m0s', 'retries': 10}}");
    assert_int_equal(result.imported, 1);
    HAS("  web:\n    image: nginx:1\n");
    HAS("entrypoint: [\"\"]");
    HAS("args: [a b, \"\"]");
    HAS("limit: {memory: 1024MiB, cpu_max: 0.5}");
    HAS("stop: {signal: SIGQUIT}");
    HAS("restart: {when: on-failure, budget: 3}");
    HAS("hosts: [h:host-gateway]");
    HAS("ulimits: {memlock: \"-1:-1\", nofile: 100:200}");
    HAS("    env:\n      A: 1\n      B: 2\n");
    HAS("aliases: [w]");
    HAS("ready: {run: true, every: 1m0s, timeout: 30s, fails: 10}");
    HAS("start: 10m0s");
    HAS("scale: 2");
    OMITS("Warnings");
}

static void an_external_network_is_replaced_by_needs_and_offer(void **state)
{
    (void)state;
    import_project("'a': {'image': 'x', 'networks': {'proxy': null}}",
                   ", 'networks': {'proxy': {'external': true}}");
    REPORTS("proxy is external");
}

static void every_key_that_is_not_translated_is_reported(void **state)
{
    (void)state;
    import_project(
        "'a': {'image': 'x', 'logging': {'driver': 'd'}, 'deploy': {'future': {'key': 1}},"
        "'ports': [{'target': 80, 'app_protocol': 'h2'}], 'user': ['mistyped']},"
        "'b': {'image': 'x', 'logging': {'driver': 'd'}, 'command': null}",
        ", 'volumes': {'u': {}, 'v': {'name': 'p_v', 'driver': 'nfs'}}, 'models': {'m': 1}");
    assert_int_equal(result.imported, 2);
    REPORTS("a, b: logging is not imported");
    REPORTS("a: deploy.future.key is not imported");
    REPORTS("a: ports.app_protocol is not imported");
    REPORTS("a: user is not imported");
    REPORTS("project: volumes.v.driver is not imported");
    REPORTS("project: models.m is not imported");
    OMITS("command");
}

static void host_access_and_privileges_reject_only_their_service(void **state)
{
    static const char *const KEYS[] = {
        "'privileged': true",
        "'network_mode': 'host'",
        "'pid': 'host'",
        "'cap_add': ['CHOWN', 'NET_ADMIN']",
        "'security_opt': ['seccomp=unconfined']",
        "'devices': [{'source': '/dev/kvm'}]",
        "'volumes': [{'type': 'bind', 'source': '/var/run/docker.sock', 'target': '/s'}]",
        "'volumes': [{'type': 'bind', 'source': '~/docker.sock', 'target': '/s'}]",
        "'volumes': [{'type': 'bind', 'source': '/', 'target': '/host'}]",
        "'volumes': [{'type': 'bind', 'source': '/home/me/.ssh', 'target': '/s'}]",
    };
    char services[512];
    (void)state;
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        (void)snprintf(services, sizeof(services),
                       "'a': {'image': 'x', %s}, 'b': {'image': 'x', 'depends_on': {'a': {}}}",
                       KEYS[i]);
        import_services(services);
        assert_int_equal(result.rejected, 1);
        assert_int_equal(result.imported, 1);
        HAS("  # a:\n");
        OMITS(" after:");
    }
    import_services("'a': {'image': 'x', 'privileged': false, 'cap_drop': ['ALL'], 'cap_add': "
                    "['CAP_CHOWN'], 'security_opt': ['no-new-privileges:true']}");
    assert_int_equal(result.rejected, 0);
}

static void a_service_is_rejected_if_it_would_break_without_a_key(void **state)
{
    static const char *const KEYS[] = {
        "'pid': 'service:b'",
        "'ipc': 'service:b'",
        "'runtime': 'runsc'",
        "'group_add': ['mail']",
        "'dns': ['8.8.8.8', '10.0.0.2']",
        "'dns_search': ['corp.example']",
        "'sysctls': {'net.ipv4.ip_forward': '1'}",
        "'network_mode': 'none'",
        "'stop_signal': 'SIGWINCH'",
        "'post_start': [{'command': ['chown']}]",
        "'configs': [{'source': 'c'}]",
        "'networks': {'n': {'aliases': ['api']}}",
        "'networks': {'n': {'ipv4_address': '172.20.0.5'}}",
        "'volumes': [{'type': 'volume', 'source': 'nas', 'target': '/s'}]",
        "'volumes': [{'type': 'image', 'source': 'x', 'target': '/s'}]",
    };
    char services[512];
    (void)state;
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        (void)snprintf(services, sizeof(services),
                       "'b': {'image': 'x', 'extra_hosts': ['h=172.20.0.5'], 'networks': {'n': "
                       "{'aliases': ['api']}}}, 'a': {'image': 'x', %s}",
                       KEYS[i]);
        import_project(services, ", 'volumes': {'nas': {'driver_opts': {'device': ':/export'}}}");
        assert_int_equal(result.rejected, 1);
        HAS("  # a:\n");
    }
    import_services(
        "'a': {'image': 'x', 'runtime': 'runc', 'dns': ['208.67.222.222'], 'ipc': 'shareable', "
        "'sysctls': {'net.core.somaxconn': '65535', 'net.ipv4.tcp_syncookies': '0'}, "
        "'stop_signal': 'SIGKILL', "
        "'hostname': 'mail', 'domainname': 'example.com', 'volumes': [{'type': "
        "'tmpfs', 'target': '/t', 'tmpfs': {'mode': 448}}], 'networks': {'n': "
        "{'ipv4_address': '172.20.0.5'}}}");
    assert_int_equal(result.rejected, 0);
    REPORTS("a: sysctls: net.core.somaxconn keeps the kernel's default");
    HAS("stop: {grace: 0s}");
    HAS("hostname: mail.example.com");
    HAS("/t:mode=700");
}

static void only_a_service_on_internal_networks_is_internal(void **state)
{
    (void)state;
    import_project("'a': {'image': 'x', 'ports': [{'target': 1, 'published': '1'}], 'networks': "
                   "{'n': null}}, 'b': {'image': 'x', 'ports': [{'target': 2, 'published': '2'}], "
                   "'networks': {'n': null, 'm': null}}",
                   ", 'networks': {'n': {'internal': true}, 'm': {}}");
    assert_int_equal(result.imported, 2);
    OMITS("publish: [1:1]");
    HAS("publish: [2:2]");
    const char *key = strstr(text_of(&result.file), "internal: true");
    assert_true(key != NULL && key < strstr(text_of(&result.file), "  b:"));
    assert_null(strstr(key + 1, "internal: true"));
    REPORTS("networks: all are internal");
    REPORTS("networks is not imported: the project has one network");
}

static void names_become_unique_labels_and_remain_aliases(void **state)
{
    (void)state;
    import_services(
        "'my_db': {'image': 'x', 'container_name': 'Main.DB', 'hostname': 'web'}, 'my-db': "
        "{'image': 'x'}, 'web': {'image': 'x', 'links': ['my_db:sql'], 'depends_on': "
        "{'my_db': {'condition': 'service_healthy'}}}");
    HAS("hostname: web");
    assert_int_equal(result.imported, 3);
    HAS("  my-db-2:\n    image: x\n    pull: missing\n    aliases: [my_db, main.db, sql]\n");
    HAS("after: [my-db-2]");
    REPORTS("my_db: the host name web is not imported");
}

static void a_link_never_leads_to_the_wrong_service(void **state)
{
    (void)state;
    import_services("'a': {'image': 'x'}, 'b': {'image': 'x'}, 'c': {'image': 'x', 'links': "
                    "['a:db', 'b']}, 'd': {'image': 'x', 'links': ['b:DB']}");
    assert_int_equal(result.rejected, 1);
    REPORTS("d: links: db already leads to the service a");
}

static void a_service_does_not_wait_for_a_health_check_that_needs_it(void **state)
{
    (void)state;
    import_services(
        "'a': {'image': 'x', 'healthcheck': {'test': ['CMD', 'wget', 'http://web']}},"
        "'b': {'image': 'x', 'healthcheck': {'test': ['CMD-SHELL', 'nc -z web 80']}},"
        "'c': {'image': 'x', 'healthcheck': {'test': ['CMD-SHELL', 'pg_isready -U web']}},"
        "'web': {'image': 'x', 'depends_on': {'a': {'condition': 'service_started'}, 'b': "
        "{'condition': 'service_started'}, 'c': {'condition': 'service_started'}}}");
    HAS("after: [c]");
}

static void a_terminal_keeps_the_standard_input_open(void **state)
{
    (void)state;
    import_services("'a': {'image': 'x', 'tty': true}");
    HAS("stdin_open: true");
    import_services("'a': {'image': 'x', 'stdin_open': true}");
    HAS("stdin_open: true");
    OMITS("Warnings");
}

static void an_anonymous_volume_with_nocopy_is_rejected(void **state)
{
    (void)state;
    import_services("'a': {'image': 'x', 'volumes': [{'type': 'volume', 'target': '/data', "
                    "'volume': {'nocopy': true}}]}");
    assert_int_equal(result.rejected, 1);
}

static void any_text_survives_the_service_file(void **state)
{
    static const char *const VALUES[][2] = {
        {"a$$b $$$$", "a$b $$"},
        {"null", "null"},
        {"", ""},
        {"x: y # z", "x: y # z"},
        {"\\\"\\\\\\n", "\"\\\n"},
        {" a ", " a "},
        {"[*&!", "[*&!"},
        {"-", "-"},
        {"\\u001b\\u2028\\u0085\\ufeff\\u00e9", "\x1b\xe2\x80\xa8\xc2\x85\xef\xbb\xbf\xc3\xa9"},
    };
    char services[512];
    (void)state;
    for (size_t i = 0; i < COUNT_OF(VALUES); i++) {
        struct arena arena;
        const struct doc *root = NULL;
        (void)snprintf(services, sizeof(services),
                       "'a': {'image': 'x', 'environment': {'V': '%s'}, 'k%s': 1}", VALUES[i][0],
                       VALUES[i][0]);
        import_services(services);
        arena_init(&arena, 4096, 1 << 20);
        assert_int_equal(doc_parse(buf_bytes(&result.file), &arena, &root, NULL), ERR_OK);
        const struct doc *env = doc_find(doc_find(doc_find(root, "services"), "a"), "env");
        assert_true(bytes_eq_str(doc_find(env, "V")->text, VALUES[i][1]));
        assert_int_equal(root->count, 3);
        arena_done(&arena);
        OMITS("\x1b");
    }
}

static void passwords_and_secrets_are_named(void **state)
{
    (void)state;
    import_project(
        "'a': {'image': 'x', 'environment': {'URL': 'pg://u:hush@db/d', 'X': 'secret:y z',"
        "'PASSWORD_FILE': '/f', 'UNSET': null}, 'secrets': [{'source': 'db-pw', 'target': "
        "'/run/secrets/db-pw'}]}",
        ", 'secrets': {'db-pw': {'name': 'p_db-pw', 'file': '~/pw 1.txt'}}");
    assert_int_equal(result.imported, 1);
    assert_true(result.has_passwords);
    HAS("X: secret:p/a/X");
    HAS("files: {db-pw: secret:p/db-pw}");
    REPORTS("  printf %s 'secret:y z' | flotilla secret set p/a/X\n");
    REPORTS("  flotilla secret set p/db-pw --from-file 'pw 1.txt'\n");
    REPORTS("environment: URL may contain a password");
    REPORTS("UNSET has no value");
    expect_contains(&result.report, "hush", false);
}

static void ports_come_from_the_service_itself(void **state)
{
    (void)state;
    import_services(
        "'a': {'image': 'x', 'environment': {'PORT': '81', 'DB': 'pg://db:1234@db:5432/d'},"
        "'ports': [{'target': 80, 'published': '8080'}, {'target': 81, 'published': '81',"
        "'host_ip': '127.0.0.1'}, {'target': 53, 'published': '53', 'protocol': 'udp'}],"
        "'expose': ['90-91']}, 'db': {'image': 'x'}, 'worker': {'image': 'x'}");
    assert_int_equal(result.imported, 3);
    HAS("port: 81\n    expose: [80, 53/udp, 90, 91]\n    publish: [8080:80, 81:81, 53:53/udp]\n");
    HAS("loopback_ports: [81]\n");
    HAS("  db:\n    image: x\n    pull: missing\n    restart");
    HAS("  worker:\n    image: x\n    pull: missing\n    restart");
    import_services(
        "'a': {'image': 'x', 'ports': [{'target': 80, 'published': '80', 'host_ip': '10.0.0.5'}]}");
    REPORTS("cannot be bound to 10.0.0.5");
    import_services("'a': {'image': 'x', 'ports': [{'target': 4317, 'published': '4317'}]}");
    REPORTS("the nodes use port 4317");
    import_services("'a': {'image': 'x', 'expose': ['2-1']}");
    REPORTS("\"2-1\" is not imported");
}

static void a_debugger_does_not_get_the_main_port(void **state)
{
    static const char *const CASES[][2] = {
        {"'expose': ['9229', '3000']", "port: 3000"},
        {"'ports': [{'target': 9229}, {'target': 3000}]", "port: 3000"},
        {"'expose': ['5005', '80'], 'build': {'context': '~'}", "port: 80"},
        {"'expose': ['7', '80'], 'command': ['node', '--inspect=0.0.0.0:7', 'a.js']", "port: 80"},
        {"'expose': ['7', '80'], 'command': ['debugpy', '--listen', '0.0.0.0:7']", "port: 80"},
        {"'expose': ['7', '80'], 'command': ['sh', '-c', 'dlv exec --listen=:7 a']", "port: 80"},
        {"'expose': ['7'], 'environment': {'A': '-agentlib:jdwp=server=y,address=*:7'}",
         "worker_after: 30s"},
        {"'expose': ['7', '70'], 'command': ['node', '--inspect=70']", "port: 7\n"},
        {"'expose': ['5678', '5679']", "port: 5678"},
        {"'expose': ['9229'], 'ports': [{'target': 9229}]", "port: 9229"},
        {"'expose': ['80', '9229'], 'environment': {'PORT': '9229'}", "port: 9229"},
    };
    char services[512];
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        (void)snprintf(services, sizeof(services), "'a': {'image': 'x', %s}", CASES[i][0]);
        import_services(services);
        HAS(CASES[i][1]);
    }
}

static void all_ports_are_imported_or_the_service_is_rejected(void **state)
{
    (void)state;
    import_services(
        "'a': {'image': 'x', 'expose': ['1-512']}, 'b': {'image': 'x', 'expose': ['1-512/udp']}");
    assert_int_equal(result.imported, 2);
    HAS("512/udp");
    import_services(
        "'a': {'image': 'x', 'expose': ['1-513']}, 'b': {'image': 'x', 'expose': ['1-512/udp', "
        "'80']}");
    assert_int_equal(result.rejected, 2);
    REPORTS("the limit of 512 ports");
}

static void a_number_that_is_lowered_is_reported(void **state)
{
    (void)state;
    import_services(
        "'a': {'image': 'x', 'restart': 'on-failure:500', 'healthcheck': {'test': ['CMD', 'x'], "
        "'retries': 2000, 'interval': '100s'}}");
    REPORTS("restart: on-failure is lowered from 500 to the limit of 100");
    REPORTS("healthcheck.retries is lowered from 2000 to the limit of 1000");
    REPORTS("is lowered from 100000000 to the limit of 86400000");
}

static void a_service_that_others_wait_to_complete_becomes_a_job(void **state)
{
    (void)state;
    import_services("'web': {'image': 'app', 'build': {'context': '~/w'}, 'depends_on': {'init': "
                    "{'condition': 'service_completed_successfully'}}}, 'init': {'image': 'app', "
                    "'container_name': 'i', 'restart': 'on-failure:2', 'ports': [{'target': 80}]}");
    assert_int_equal(result.imported, 2);
    HAS("after: [init]");
    HAS("  init:\n    build: {context: w}\n    job: {retries: 2}\n");
    REPORTS("a job has no ports");
}

static void the_file_names_the_project_and_the_volumes_outside_it(void **state)
{
    (void)state;
    struct err_note note = {{0}};
    import_project("'a': {'image': 'x', 'volumes': ["
                   "{'type': 'volume', 'source': 'own', 'target': '/o'},"
                   "{'type': 'volume', 'source': 'named', 'target': '/n'},"
                   "{'type': 'volume', 'source': 'other', 'target': '/e'}]}",
                   ", 'volumes': {'own': {'name': 'p_own'}, 'named': {'name': 'media'},"
                   "'other': {'name': 'p_q_data', 'external': true}}");
    HAS("\nedition: 2\nproject: p\nservices:\n");
    HAS("external_volumes: [media, p-q-data]");
    HAS("seed: {p-q-data: external}");
    assert_int_equal(translate("{'name': 'my_p', 'services': {'a': {'image': 'x'}}}", &note),
                     ERR_OK);
    HAS("\nproject: my_p\n");
    assert_int_equal(translate("{'name': 'My P', 'services': {'a': {'image': 'x'}}}", &note),
                     ERR_OK);
    HAS("\nproject: my-p-");
    OMITS("--project");
    assert_int_equal(translate("{'name': 'docker', 'services': {'a': {'image': 'x'}}}", &note),
                     ERR_OK);
    REPORTS("\"docker\" is common");
}

static void data_becomes_volumes_and_project_files_become_mounts(void **state)
{
    (void)state;
    import_project(
        "'a': {'image': 'x', 'deploy': {'replicas': 3}, 'volumes': ["
        "{'type': 'volume', 'source': 'db_data', 'target': '/d'},"
        "{'type': 'bind', 'source': '~/missing', 'target': '/m'},"
        "{'type': 'bind', 'source': '~/pg', 'target': '/pg'},"
        "{'type': 'bind', 'source': '~/site', 'target': '/s'},"
        "{'type': 'bind', 'source': '~/schema.sql', 'target': '/s.sql'}]},"
        "'b': {'image': 'x', 'volumes': [{'type': 'volume', 'target': '/anon'},"
        "{'type': 'volume', 'source': 'db-data', 'target': '/d'}]}",
        ", 'volumes': {'db_data': {'name': 'p_db_data'}, 'db-data': {'name': 'p_db-data'}}");
    assert_int_equal(result.imported, 2);
    HAS("volumes: [p-db-data:/d, p-missing:/m, p-pg:/pg]\n    seed: {p-pg: pg}\n    dir: .\n");
    HAS("mounts: [site:/s, schema.sql:/s.sql]");
    HAS("volumes: [p-db-data-2:/d]");
    HAS("volumes: [/anon]");
    HAS("scale: 3");
    import_services("'a': {'build': {'context': '~'}, 'volumes': [{'type': 'bind', 'source': '~', "
                    "'target': '/app'}, {'type': 'volume', 'target': '/app/node_modules'}]}");
    OMITS("mounts");
    REPORTS("/app looks like a mount for development");
}

static void source_code_is_never_taken_for_data(void **state)
{
    (void)state;
    import_services(
        "'a': {'build': {'context': '~/pg'}, 'volumes': [{'type': 'bind', 'source': '~/pg', "
        "'target': '/app'}, {'type': 'volume', 'source': 'media', 'target': '/app/media'},"
        "{'type': 'bind', 'source': '~/schema.sql', 'target': '/app/a.sql'},"
        "{'type': 'bind', 'source': '~/schema.sql', 'target': '/app/PG_VERSION'}]}");
    HAS("mounts: [pg:/app, ");
    OMITS("seed:");
    import_services(
        "'a': {'build': {'context': '~'}, 'volumes': [{'type': 'bind', 'source': '~/pg', "
        "'target': '/data'}, {'type': 'volume', 'target': '/data/cache'}]}");
    HAS("volumes: [p-pg:/data]");
}

static void a_writable_directory_is_copied_into_a_volume_unless_it_is_configuration(void **state)
{
    (void)state;
    import_services("'a': {'image': 'x', 'volumes': [{'type': 'bind', 'source': '~/gitea', "
                    "'target': '/srv'}]}, 'b': {'image': 'x', 'volumes': [{'type': 'bind', "
                    "'source': '~/gitea/conf', 'target': '/etc/g', 'read_only': true}]}");
    HAS("volumes: [p-gitea:/srv]\n    seed: {p-gitea: gitea}");
    HAS("volumes: [p-gitea/conf:/etc/g:ro]\n    seed: {p-gitea: gitea}");
    REPORTS("a, b: volumes: gitea becomes the volume p-gitea");
    import_services("'a': {'image': 'x', 'volumes': [{'type': 'bind', 'source': '~/gitea/conf', "
                    "'target': '/data'}]}");
    HAS("seed: {p-gitea-conf: gitea/conf}");
    import_services(
        "'a': {'image': 'x', 'volumes': [{'type': 'bind', 'source': '~/gitea/conf', 'target': "
        "'/srv'}, {'type': 'bind', 'source': '~/gitea', 'target': '/etc/app'}, {'type': 'bind', "
        "'source': '~/pg', 'target': '/data', 'read_only': true}]}");
    OMITS("seed:");
    HAS("keep_permissions: true");
    REPORTS("gitea/conf looks like configuration or code");
    import_services("'a': {'image': 'x', 'volumes': [{'type': 'bind', 'source': '~/a.db', "
                    "'target': '/a.db'}]}");
    assert_int_equal(result.rejected, 1);
}

static void volumes_with_the_same_name_are_reported(void **state)
{
    (void)state;
    import_services("'a': {'image': 'x', 'volumes': [{'type': 'volume', 'source': 'd_1', 'target': "
                    "'/a'}, {'type': 'volume', 'source': 'd.1', 'target': '/b'}]}");
    REPORTS("d.1 is named d-1-2");
}

static void pull_policies_and_privileges_are_translated(void **state)
{
    (void)state;
    import_services("'a': {'image': 'x', 'security_opt': ['no-new-privileges:true']}");
    HAS("pull: missing");
    HAS("no_new_privileges: true");
    import_services("'a': {'image': 'x', 'pull_policy': 'always', 'security_opt': "
                    "['no-new-privileges=false']}, 'b': {'image': 'oci:x:1'}");
    OMITS("pull");
    OMITS("no_new_privileges: true");
    HAS("no_new_privileges: false");
}

static void a_second_command_in_a_built_image_is_a_worker_unless_it_is_called(void **state)
{
    (void)state;
    import_services(
        "'web': {'build': {'context': '~'}, 'command': ['serve']}, 'proxy': {'image': 'x', "
        "'depends_on': {'web': {}}, 'environment': {'HOST': 'api'}}, 'api': {'build': "
        "{'context': '~'}, 'command': ['api']}, 'tasks': {'build': {'context': '~'}, "
        "'command': ['work'], 'container_name': 'celery'}");
    assert_int_equal(result.imported, 4);
    REPORTS("\n  tasks: imported as a worker");
    HAS("  tasks:\n    build: {context: .}\n    listen: none\n    aliases: [celery]\n");
}

static void variables_keep_the_names_of_java_and_dotnet(void **state)
{
    (void)state;
    import_services("'a': {'image': 'x', 'environment': {'Logging:Level': '1', 'a.b[0].c-d': '2'}},"
                    "'b': {'image': 'x', 'environment': {'A': '1', 'two words': 'hush'}}");
    assert_int_equal(result.imported, 1);
    REPORTS("b: the translated service is invalid: two words: a variable name");
}

static void overrides_apply_and_are_validated(void **state)
{
    (void)state;
    import_services(
        "'a': {'image': 'x', 'expose': ['80'], 'x-flotilla': {'route': '/*', 'scale': {'max': "
        "4}}}, 'b': {'image': 'x', 'x-flotilla': {'rout': '/*'}}");
    HAS("    route: \"/*\"\n    scale: {max: 4}\n");
    assert_int_equal(result.rejected, 1);
    REPORTS("b: the translated service is invalid");
}

static void only_a_possible_worker_may_be_ready_without_its_port(void **state)
{
    static const char *const SERVICES[][2] = {
        {"'jobs': {'image': 'x'}", "health: {worker_after: 5s}"},
        {"'jobs': {'image': 'x', 'expose': ['80']}", "health: {worker_after: 30s}"},
        {"'jobs': {'image': 'y', 'command': ['run']}", "health: {worker_after: 30s}"},
        {"'jobs': {'image': 'y'}", NULL},
        {"'jobs': {'image': 'x', 'healthcheck': {'test': ['CMD', 'true']}}", NULL}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(SERVICES); i++) {
        char services[256];
        (void)snprintf(services, sizeof(services),
                       "'web': {'image': 'x', 'ports': [{'target': 80, 'published': '80'}]}, %s",
                       SERVICES[i][0]);
        import_services(services);
        expect_contains(&result.file, SERVICES[i][1] != NULL ? SERVICES[i][1] : "worker_after",
                        SERVICES[i][1] != NULL);
    }
}

static void a_shared_network_makes_a_sidecar(void **state)
{
    (void)state;
    import_services("'a': {'image': 'x', 'network_mode': 'service:b', 'expose': ['81']},"
                    "'b': {'image': 'x', 'network_mode': 'container:own'},"
                    "'c': {'image': 'y', 'container_name': 'own'},"
                    "'d': {'image': 'x', 'network_mode': 'container:other'}");
    HAS("  a:\n    image: x\n    pull: missing\n    sidecar_of: c\n");
    HAS("  b:\n    image: x\n    pull: missing\n    sidecar_of: c\n");
    HAS("  c:\n    image: y\n    pull: missing\n    port: 81\n");
    REPORTS("d: network_mode: container:other is not in this project");
    assert_int_equal(result.imported, 3);
}

static void other_input_is_an_error_or_a_rejection(void **state)
{
    static const char *const INVALID[] = {"", "[]", "{'name': 'p'}", "{'services': {'a': {}}}",
                                          "{'name': 'p', 'services': [1]}"};
    struct err_note note;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(INVALID); i++) {
        assert_int_equal(translate(INVALID[i], &note), ERR_BAD_INPUT);
    }
    import_services("'a': 1, '': {}, 'c': {'image': 'x', 'ports': ['80:80'], 'volumes': ['a:/b']}");
    assert_int_equal(result.rejected, 3);
}

static const char *const ENTRIES[] = {
    "pg/",    "pg/PG_VERSION", "site/",       "site/a.html",        "schema.sql",
    "gitea/", "gitea/HEAD",    "gitea/conf/", "gitea/conf/app.ini", "a.db"};

static int create_project(void **state)
{
    (void)state;
    bool ok = mkdtemp(dir) != NULL && chdir(dir) == 0;
    for (size_t i = 0; ok && i < COUNT_OF(ENTRIES); i++) {
        const bool is_dir = ENTRIES[i][strlen(ENTRIES[i]) - 1] == '/';
        ok = (is_dir ? mkdir(ENTRIES[i], 0700) : mknod(ENTRIES[i], S_IFREG | 0600, 0)) == 0;
    }
    return ok ? 0 : -1;
}

static int remove_project(void **state)
{
    (void)state;
    compose_result_done(&result);
    for (size_t i = COUNT_OF(ENTRIES); i-- > 0;) {
        (void)remove(ENTRIES[i]);
    }
    return rmdir(dir);
}

int main(void)
{

    const struct CMUnitTest tests[] = {
        cmocka_unit_test(common_keys_are_translated),
        cmocka_unit_test(an_external_network_is_replaced_by_needs_and_offer),
        cmocka_unit_test(every_key_that_is_not_translated_is_reported),
        cmocka_unit_test(host_access_and_privileges_reject_only_their_service),
        cmocka_unit_test(a_service_is_rejected_if_it_would_break_without_a_key),
        cmocka_unit_test(only_a_service_on_internal_networks_is_internal),
        cmocka_unit_test(names_become_unique_labels_and_remain_aliases),
        cmocka_unit_test(a_link_never_leads_to_the_wrong_service),
        cmocka_unit_test(a_service_does_not_wait_for_a_health_check_that_needs_it),
        cmocka_unit_test(a_terminal_keeps_the_standard_input_open),
        cmocka_unit_test(an_anonymous_volume_with_nocopy_is_rejected),
        cmocka_unit_test(any_text_survives_the_service_file),
        cmocka_unit_test(passwords_and_secrets_are_named),
        cmocka_unit_test(ports_come_from_the_service_itself),
        cmocka_unit_test(a_debugger_does_not_get_the_main_port),
        cmocka_unit_test(all_ports_are_imported_or_the_service_is_rejected),
        cmocka_unit_test(a_number_that_is_lowered_is_reported),
        cmocka_unit_test(a_service_that_others_wait_to_complete_becomes_a_job),
        cmocka_unit_test(the_file_names_the_project_and_the_volumes_outside_it),
        cmocka_unit_test(data_becomes_volumes_and_project_files_become_mounts),
        cmocka_unit_test(source_code_is_never_taken_for_data),
        cmocka_unit_test(a_writable_directory_is_copied_into_a_volume_unless_it_is_configuration),
        cmocka_unit_test(volumes_with_the_same_name_are_reported),
        cmocka_unit_test(pull_policies_and_privileges_are_translated),
        cmocka_unit_test(a_second_command_in_a_built_image_is_a_worker_unless_it_is_called),
        cmocka_unit_test(variables_keep_the_names_of_java_and_dotnet),
        cmocka_unit_test(overrides_apply_and_are_validated),
        cmocka_unit_test(a_shared_network_makes_a_sidecar),
        cmocka_unit_test(only_a_possible_worker_may_be_ready_without_its_port),
        cmocka_unit_test(other_input_is_an_error_or_a_rejection),
    };
    return cmocka_run_group_tests(tests, create_project, remove_project);
}
