/* Tests how the import of a Compose project replaces registries and monitoring services. */
#include "test.h"

#include "compose/compose.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define EUREKA                                                                                     \
    "'names': {'image': 'shop/eureka-server:1', 'container_name': 'n1', 'privileged': true,"       \
    "'ports': [{'target': 8070, 'published': '8070'}]}"
#define JAEGER "'j': {'image': 'jaegertracing/all-in-one'}"
#define PROMETHEUS                                                                                 \
    "'p': {'image': 'prom/prometheus', 'command': ['--config.file=/c/p.yml'], 'volumes': "         \
    "[{'type': 'bind', 'source': '~', 'target': '/c', 'read_only': true}]}"

static char dir[] = "/tmp/flotilla-test-XXXXXX"; /* the project's directory */
static char config_path[sizeof(dir) + sizeof("/p.yml")];
static struct compose_result result;
static const char *route; /* the value of --route, or NULL */

/* In `services`, ' stands for " and ~ for the project's directory. `replace` may be NULL. */
static enum err translate(const char *services, const char *replace)
{
    struct err_note note = {{0}};
    struct buf json;
    buf_init(&json, 65536);
    struct writer w = writer_of(&json);
    write_raw(&w, BYTES_LITERAL("{\"name\": \"p\", \"services\": {"));
    for (const char *at = services; *at != '\0'; at++) {
        write_raw(&w, *at == '~' ? bytes_of_str(dir) : bytes_of(*at == '\'' ? "\"" : at, 1));
    }
    write_raw(&w, BYTES_LITERAL("}}"));
    compose_result_done(&result);
    const struct compose_choices names = {.replace = {&replace, replace != NULL},
                                          .routes = {&route, route != NULL}};
    const enum err err =
        compose_translate(buf_bytes(&json), dir, "/home/me", names, &result, &note);
    buf_done(&json);
    return err;
}

static void import(const char *services, const char *replace, size_t imported)
{
    assert_int_equal(translate(services, replace), ERR_OK);
    assert_int_equal(result.imported, imported);
}

static void expect(const char *part, bool wanted)
{
    if ((memmem(result.file.data, result.file.len, part, strlen(part)) != NULL) != wanted) {
        fail_msg("%s \"%s\" in:\n%.*s", wanted ? "missing" : "unexpected", part,
                 BYTES_PRINT(buf_bytes(&result.file)));
    }
}

#define HAS(part)   expect(part, true)
#define OMITS(part) expect(part, false)

static void write_config(const char *text)
{
    FILE *file = fopen(config_path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static void servers_are_recognized_and_kept_by_default(void **state)
{
    static const char *const CASES[][2] = {
        {"'image': 'shop/registry', 'expose': ['8761']", "Eureka"},
        {"'build': {'context': '~/demo-eureka-server'}", "Eureka"},
        {"'image': 'hub:5000/hashicorp/consul:1.20'", "Consul"},
        {"'image': 'nacos/nacos-server:v3.0.2'", "Nacos"},
        {"'image': 'shop/nacos-client'", NULL},
        {"'image': 'openzipkin/zipkin-slim@sha256:00'", "Zipkin"},
        {"'image': 'jaegertracing/jaeger:2'", "Jaeger"},
        {"'build': {'context': '~/docker/prometheus'}", "Prometheus"},
        {"'image': 'shop/eureka-client'", NULL},
        {"'image': 'jhipster/jhipster-registry', 'expose': ['8761']", NULL},
        {"'image': 'hashicorp/consul-template'", NULL},
        {"'image': 'nextcloud/all-in-one'", NULL},
        {"'image': 'quay.io/prometheus/node-exporter'", NULL},
    };
    char text[256];
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        (void)snprintf(text, sizeof(text), "'a': {'image': 'x'}, 's': {%s}", CASES[i][0]);
        import(text, NULL, 2);
        (void)snprintf(text, sizeof(text), "s: Flotilla can replace %s",
                       CASES[i][1] != NULL ? CASES[i][1] : "");
        expect(text, CASES[i][1] != NULL);
        OMITS("host-gateway");
    }
}

static void only_a_recognized_service_can_be_replaced(void **state)
{
    (void)state;
    assert_int_equal(translate("'a': {'image': 'x'}", "a"), ERR_NOT_FOUND);
    assert_int_equal(translate("'a': {'image': 'x'}", "b"), ERR_NOT_FOUND);
    import("'a': {'image': 'x'}", "all", 1);
}

static void the_clients_of_a_registry_use_their_node(void **state)
{
    (void)state;
    import(
        EUREKA
        ", 'a': {'image': 'x', 'depends_on': {'names': {}}, 'command': ['wait', "
        "'n1:8070'], 'x-flotilla': {'needs': 'queue:Q'}, 'environment': {'A': "
        "'http://names:8070/eureka,http://n1:8070', 'B': 'my-names:8070,names:1@x', 'C': 'names',"
        "'SPRING_APPLICATION_NAME': 'Owners'}}",
        "names", 1);
    assert_int_equal(result.rejected, 0);
    HAS("args: [wait, n1:8761]");
    HAS("A: \"http://names:8761/eureka,http://n1:8761\"\n      B: \"my-names:8070,names:1@x\"\n    "
        "  C: names\n");
    HAS("EUREKA_CLIENT_SERVICEURL_DEFAULTZONE: \"${EUREKA_URL}\"");
    HAS("hosts: [names:host-gateway, n1:host-gateway]");
    HAS("needs: [queue:Q, registry:eureka, register:owners]");
    HAS("names: Flotilla replaces Eureka\n");
    OMITS("privileged");
    OMITS("depends_on");
    OMITS("after: [");
    import(EUREKA ", 'db': {'image': 'postgres'}, 'g': {'image': 'grafana/grafana:9'}", "all", 2);
    OMITS("registry:eureka");
}

static void an_obstacle_keeps_a_server_unless_it_is_named(void **state)
{
    static const char *const CASES[][2] = {
        {JAEGER ", 'a': {'image': 'x'}", "no variable shows"},
        {JAEGER ", 'a': {'image': 'x', 'environment': {'A': 'j:6831'}}", "a.env.A refers"},
        {JAEGER ", 'a': {'image': 'x', 'environment': {'J_HOST': 'j'}}", "a.env.J_HOST refers"},
        {"'j': {'image': 'zipkin'}, 'a': {'image': 'otel/opentelemetry-collector-contrib:1'}",
         "a may use it"},
        {"'j': {'image': 'consul', 'volumes': [{'type': 'volume', 'source': 'v', 'target': '/d'}]},"
         "'a': {'image': 'x'}",
         "are not copied"},
        {"'j': {'image': 'eureka', 'expose': ['8070']},"
         "'a': {'image': 'x', 'environment': {'E_HOST': 'j'}}",
         "a.env.E_HOST refers"},
        {"'j': {'image': 'nacos/nacos-server'}, 'a': {'image': 'x'}", "flotilla import nacos"},
        {"'j': {'image': 'prometheus'}, 'a': {'image': 'x'}", "cannot be read"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        import(CASES[i][0], "all", 2);
        HAS(CASES[i][1]);
        OMITS("host-gateway");
        import(CASES[i][0], "j", 1);
        HAS(CASES[i][1]);
    }
    import(JAEGER ", 'a': {'image': 'x', 'environment': {'A': 'http://j:4317'}}", "all", 1);
    HAS("A: http://j:4318");
}

static void the_targets_of_prometheus_are_scraped(void **state)
{
    static const char SERVICES[] = PROMETHEUS ", 'a': {'image': 'x', 'expose': ['80']},"
                                              "'b': {'image': 'x', 'container_name': 'b1'}";
    (void)state;
    write_config("global: {scrape_interval: 5s}\nrule_files: []\nscrape_configs:\n"
                 "- {metrics_path: , static_configs: [{targets: ['a:80', 'localhost:9090']}]}\n"
                 "- {metrics_path: /m, scheme: http, static_configs: [{targets: ['b1:81']}]}\n");
    import(SERVICES, "all", 2);
    HAS("    metrics: /metrics\n");
    HAS("    port: 81\n    metrics: /m\n");
    write_config("rule_files: [r.yml]\nscrape_configs:\n"
                 "- {scheme: https, static_configs: [{targets: ['a:81', 'db.example:9187']}]}\n");
    import(SERVICES, "all", 3);
    HAS("not imported: rule_files, scheme, a:81, db.example:9187\n");
    write_config("scrape_configs: [");
    import(SERVICES, "all", 3);
    HAS("cannot be read: line ");
}

static void a_route_replaces_the_published_main_port(void **state)
{
    (void)state;
    static const char WEB[] = "'web': {'image': 'x', 'ports': [{'target': 80, 'published': '8080'},"
                              "{'target': 81, 'published': '81'}]}";
    import(WEB, NULL, 1);
    HAS("import with --route web ");
    OMITS("route:");
    route = "web=shop.example";
    import(WEB, NULL, 1);
    HAS("route: [shop.example]\n");
    HAS("publish: [81:81]\n");
    HAS("\nedition: 2\n"); /* which verifies routes */
    route = "wbe";
    assert_int_equal(translate(WEB, NULL), ERR_NOT_FOUND);
    route = NULL;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(servers_are_recognized_and_kept_by_default),
        cmocka_unit_test(only_a_recognized_service_can_be_replaced),
        cmocka_unit_test(the_clients_of_a_registry_use_their_node),
        cmocka_unit_test(an_obstacle_keeps_a_server_unless_it_is_named),
        cmocka_unit_test(the_targets_of_prometheus_are_scraped),
        cmocka_unit_test(a_route_replaces_the_published_main_port),
    };
    if (mkdtemp(dir) == NULL) {
        return 1;
    }
    (void)snprintf(config_path, sizeof(config_path), "%s/p.yml", dir);
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    compose_result_done(&result);
    (void)unlink(config_path);
    (void)rmdir(dir);
    return failed;
}
