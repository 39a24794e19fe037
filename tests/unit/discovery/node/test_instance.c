/* Tests of node/catalog's reading: documents and URLs as real clients write them. */
#include "catalog/instance.h"

#include "test.h"

#include <stdio.h>
#include <string.h>

/* Spring Cloud ZooKeeper. */
#define SPRING                                                                                     \
    "{\"name\":\"orders\",\"id\":\"6d1f0a52-7c0e-4c5e-9d8a-0a4b5f4f2c11\","                        \
    "\"address\":\"10.1.2.3\",\"port\":8081,\"sslPort\":null,\"payload\":{\"@class\":"             \
    "\"org.springframework.cloud.zookeeper.discovery.ZookeeperInstance\",\"id\":"                  \
    "\"application-1\",\"name\":\"orders\",\"metadata\":{\"instance_status\":\"%s\","              \
    "\"zone\":\"a\"}},\"registrationTimeUTC\":1700000000000,\"serviceType\":\"DYNAMIC\","          \
    "\"uriSpec\":{\"parts\":[{\"value\":\"scheme\",\"variable\":true},{\"value\":\"://\","         \
    "\"variable\":false},{\"value\":\"address\",\"variable\":true},{\"value\":\":\","              \
    "\"variable\":false},{\"value\":\"port\",\"variable\":true}]}}"

/* Dubbo's registration by application. */
#define DUBBO                                                                                      \
    "{\"name\":\"shop\",\"id\":\"10.0.0.7:20880\",\"address\":\"10.0.0.7\",\"port\":20880,"        \
    "\"sslPort\":null,\"payload\":{\"@class\":"                                                    \
    "\"org.apache.dubbo.registry.zookeeper.ZookeeperInstance\",\"id\":\"10.0.0.7:20880\","         \
    "\"name\":\"shop\",\"metadata\":{\"dubbo.endpoints\":"                                         \
    "\"[{\\\"port\\\":20880,\\\"protocol\\\":\\\"dubbo\\\"}]\","                                   \
    "\"dubbo.metadata.revision\":\"7d1c9c0b\",\"dubbo.metadata.storage-type\":\"local\"}},"        \
    "\"registrationTimeUTC\":1700000000000,\"serviceType\":\"DYNAMIC\",\"uriSpec\":null}"

/* Dubbo's registration by interface. */
#define PROVIDER                                                                                   \
    "dubbo%3A%2F%2F10.0.0.7%3A20880%2Fcom.shop.Orders%3Fanyhost%3Dtrue%26application%3Dshop"       \
    "%26deprecated%3Dfalse%26dubbo%3D2.0.2%26dynamic%3Dtrue%26interface%3Dcom.shop.Orders"         \
    "%26methods%3Dfind%2Cplace%26pid%3D4242%26side%3Dprovider%26timestamp%3D1700000000000"

static void read_spring(const char *status, struct instance_document *doc)
{
    char text[1024];
    (void)snprintf(text, sizeof(text), SPRING, status);
    assert_int_equal(instance_document_read(bytes_of_str(text), doc), ERR_OK);
}

static void a_spring_application_is_an_instance(void **state)
{
    (void)state;
    struct instance_document doc;
    read_spring("UP", &doc);
    assert_true(bytes_eq_str(doc.instance.address, "10.1.2.3"));
    assert_int_equal(doc.instance.port, 8081);
    struct registry_pair pair;
    assert_int_equal(doc.instance.meta.count, 2);
    assert_true(registry_pair_next(&doc.instance.meta, &pair));
    assert_true(registry_pair_next(&doc.instance.meta, &pair));
    assert_true(bytes_eq_str(pair.key, "zone") && bytes_eq_str(pair.value, "a"));
    assert_int_equal(doc.instance.tags.count, 0);
    assert_false(doc.out_of_service);
    instance_document_done(&doc);
}

static void an_application_may_say_that_it_is_out_of_service(void **state)
{
    (void)state;
    struct instance_document doc;
    read_spring("OUT_OF_SERVICE", &doc);
    assert_true(doc.out_of_service);
    instance_document_done(&doc);
    const struct bytes disabled = BYTES_LITERAL("{\"address\":\"a\",\"enabled\":false}");
    assert_int_equal(instance_document_read(disabled, &doc), ERR_OK);
    assert_true(doc.out_of_service);
    instance_document_done(&doc);
}

static void a_tls_only_instance_has_a_port(void **state)
{
    (void)state;
    struct instance_document doc;
    struct registry_pair pair;
    const struct bytes data = BYTES_LITERAL("{\"address\":\"a\",\"port\":null,\"sslPort\":8443}");
    assert_int_equal(instance_document_read(data, &doc), ERR_OK);
    assert_int_equal(doc.instance.port, 8443);
    assert_true(registry_pair_next(&doc.instance.meta, &pair) && bytes_eq_str(pair.key, "secure"));
    instance_document_done(&doc);
}

static void a_dubbo_application_has_a_tag(void **state)
{
    (void)state;
    struct instance_document doc;
    assert_int_equal(instance_document_read(BYTES_LITERAL(DUBBO), &doc), ERR_OK);
    assert_int_equal(doc.instance.port, 20880);
    struct bytes tag;
    assert_true(registry_tag_next(&doc.instance.tags, &tag) && bytes_eq_str(tag, "dubbo"));
    assert_false(registry_tag_next(&doc.instance.tags, &tag));
    assert_int_equal(doc.instance.meta.count, 3);
    instance_document_done(&doc);
}

static void metadata_beyond_the_limits_is_omitted(void **state)
{
    (void)state;
    static char text[REGISTRY_META_VALUE_MAX + 256] =
        "{\"address\":\"a\",\"payload\":{\"metadata\":{\"number\":1,\"long\":\"";
    size_t used = strlen(text);
    memset(text + used, 'x', REGISTRY_META_VALUE_MAX + 1);
    (void)snprintf(text + used + REGISTRY_META_VALUE_MAX + 1, 64, "\",\"\":\"\",\"k\":\"v\"}}}");
    struct instance_document doc;
    assert_int_equal(instance_document_read(bytes_of_str(text), &doc), ERR_OK);
    struct registry_pair pair;
    assert_true(registry_pair_next(&doc.instance.meta, &pair) && bytes_eq_str(pair.key, "k"));
    assert_int_equal(doc.instance.meta.count, 0);
    assert_int_equal(doc.omitted, 3);
    instance_document_done(&doc);
}

static void an_invalid_document_is_rejected(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "",
        "10.0.0.1",
        "{",
        "[]",
        "null",
        "{\"port\":80}",
        "{\"address\":null,\"port\":80}",
        "{\"address\":5,\"port\":80}",
        "{\"address\":\"a\",\"port\":65536}",
        "{\"address\":\"a\",\"port\":-1}",
        "[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]",
        "{\"address\":\"\xff\"}",
    };
    struct instance_document doc;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_int_equal(instance_document_read(bytes_of_str(texts[i]), &doc), ERR_BAD_INPUT);
    }
}

static void a_provider_is_read_from_its_name(void **state)
{
    (void)state;
    struct buf text;
    struct instance_provider provider;
    buf_init(&text, 4096);
    assert_int_equal(instance_provider_read(BYTES_LITERAL(PROVIDER), &text, &provider), ERR_OK);
    assert_true(bytes_eq_str(provider.application, "shop"));
    assert_string_equal(provider.host, "10.0.0.7");
    assert_int_equal(provider.port, 20880);
    assert_false(provider.disabled);
    const struct bytes other =
        BYTES_LITERAL("tri%3A%2F%2Fme%40%5B%3A%3A1%5D%3A1%3Fdisabled%3Dtrue%26application%3Da");
    assert_int_equal(instance_provider_read(other, &text, &provider), ERR_OK);
    assert_string_equal(provider.host, "::1");
    assert_true(provider.disabled);
    const struct bytes nameless = BYTES_LITERAL("dubbo%3A%2F%2Fa%3A1%2Fcom.shop.Cart%3Fgroup%3D");
    assert_int_equal(instance_provider_read(nameless, &text, &provider), ERR_OK);
    assert_true(bytes_eq_str(provider.application, "com.shop.Cart"));
    buf_done(&text);
}

static void disabled_takes_precedence_over_enabled(void **state)
{
    (void)state;

    static const struct {
        const char *url;
        bool disabled;
    } cases[] = {
        {"dubbo://a:1/b?enabled=false", true},
        {"dubbo://a:1/b?enabled=no", true},
        {"dubbo://a:1/b?enabled=TRUE", false},
        {"dubbo://a:1/b?enabled=", false},
        {"dubbo://a:1/b?disabled=false&enabled=false", false},
        {"dubbo://a:1/b?enabled=true&disabled=True", true},
        {"dubbo://a:1/b?disabled=&enabled=false", true},
    };
    struct buf text;
    buf_init(&text, 4096);
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct instance_provider provider;
        assert_int_equal(instance_provider_read(bytes_of_str(cases[i].url), &text, &provider),
                         ERR_OK);
        assert_int_equal(provider.disabled, cases[i].disabled);
    }
    buf_done(&text);
}

static void an_invalid_provider_url_is_rejected(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "",
        "dubbo",
        "dubbo%3A%2F%2F",
        "dubbo%3A%2F%2Fa%3A1%2F",
        "a%3A%2F%2Fb%3Fapplication%3Dc",
        "%zz",
        "%3A%2F%2F%3F%26%3D",
        "dubbo%3A%2F%2Fa%3A1%2Fi%3Fapplication%3Dc%00d",
    };
    struct buf text;
    struct instance_provider provider;
    buf_init(&text, 4096);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_int_equal(instance_provider_read(bytes_of_str(texts[i]), &text, &provider),
                         ERR_BAD_INPUT);
    }
    buf_done(&text);
}

static void only_paths_in_a_known_layout_are_instances(void **state)
{
    (void)state;
    struct instance_place place;
    assert_true(instance_place_curator(BYTES_LITERAL("/a/services/orders\0one"), &place));
    assert_true(bytes_eq_str(place.root, "/a/services"));
    assert_true(bytes_eq_str(place.service, "orders"));
    assert_true(bytes_eq_str(place.name, "one"));
    assert_false(instance_place_curator(BYTES_LITERAL("\0services"), &place));
    assert_false(instance_place_curator(BYTES_LITERAL("services"), &place));
    assert_true(instance_place_dubbo(BYTES_LITERAL("/dubbo/com.a/providers\0url"), &place));
    assert_true(bytes_eq_str(place.root, "/dubbo"));
    assert_true(bytes_eq_str(place.service, "com.a"));
    assert_true(bytes_eq_str(place.name, "url"));
    assert_false(instance_place_dubbo(BYTES_LITERAL("/dubbo/com.a/consumers\0url"), &place));
    assert_false(instance_place_dubbo(BYTES_LITERAL("/dubbo/com.a\0providers"), &place));
    assert_false(instance_place_dubbo(BYTES_LITERAL("/providers\0url"), &place));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_spring_application_is_an_instance),
        cmocka_unit_test(an_application_may_say_that_it_is_out_of_service),
        cmocka_unit_test(a_tls_only_instance_has_a_port),
        cmocka_unit_test(a_dubbo_application_has_a_tag),
        cmocka_unit_test(metadata_beyond_the_limits_is_omitted),
        cmocka_unit_test(an_invalid_document_is_rejected),
        cmocka_unit_test(a_provider_is_read_from_its_name),
        cmocka_unit_test(disabled_takes_precedence_over_enabled),
        cmocka_unit_test(an_invalid_provider_url_is_rejected),
        cmocka_unit_test(only_paths_in_a_known_layout_are_instances),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
