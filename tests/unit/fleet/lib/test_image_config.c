/* Tests of lib/image_config: the parsers of an image's name, manifest and configuration. */
#include "image_config/image_config.h"

#include "image_config/image_source.h"
#include "image_config/image_volumes.h"
#include "test.h"

#include <stdio.h>

#define HEX    "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define DIGEST "{\"digest\": \"sha256:" HEX "\"}"

static struct arena arena;
static struct image_config config;
static struct err_note note;

static enum err parse_settings(const char *settings)
{
    char json[1024];
    (void)snprintf(json, sizeof(json),
                   "{\"os\":\"linux\",\"architecture\":\"arm64\",\"config\":%s}", settings);
    arena_reset(&arena);
    return image_config_parse(bytes_of_str(json), &arena, &config, &note);
}

static void assert_list(struct image_string_list list, const char *joined)
{
    char text[256] = "";
    for (size_t i = 0, len = 0; i < list.count; i++) {
        len +=
            (size_t)snprintf(text + len, sizeof(text) - len, "%.*s|", BYTES_PRINT(list.items[i]));
    }
    assert_string_equal(text, joined);
}

static void all_settings_are_read(void **state)
{
    (void)state;
    assert_int_equal(
        parse_settings(
            "{\"Entrypoint\":[\"start.sh\"],\"Cmd\":[\"nginx\",\"\"],\"Env\":[\"A=b=c\",\"E=\"],"
            "\"User\":\"app:1\",\"WorkingDir\":\"/srv\",\"StopSignal\":\"SIGQUIT\",\"Labels\":{},"
            "\"ExposedPorts\":{\"80/tcp\":{},\"53/udp\":{}},\"Volumes\":{\"/data\":{}},"
            "\"Healthcheck\":{\"Test\":[\"CMD-SHELL\",\"a "
            "b\"],\"Interval\":5000000000,\"Retries\":3}}"),
        ERR_OK);
    assert_list(config.entrypoint, "start.sh|");
    assert_list(config.cmd, "nginx||");
    assert_list(config.env, "A=b=c|E=|");
    assert_list(config.ports, "80/tcp|53/udp|");
    assert_list(config.volumes, "/data|");
    assert_list(config.health.command, "/bin/sh|-c|a b|");
    assert_true(bytes_eq_str(config.user, "app:1") && bytes_eq_str(config.workdir, "/srv") &&
                bytes_eq_str(config.stop_signal, "SIGQUIT"));
    assert_true(config.health.interval == CLK_S(5) && config.health.retries == 3);
    assert_true(bytes_eq(config.architecture, image_architecture(BYTES_LITERAL("aarch64"))));
    assert_int_equal(parse_settings("{\"Healthcheck\":{\"Test\":[\"CMD\",\"a\",\"b\"]}}"), ERR_OK);
    assert_list(config.health.command, "a|b|");
}

static void null_and_none_mean_absent(void **state)
{
    (void)state;
    assert_int_equal(parse_settings("null"), ERR_OK);
    assert_int_equal(
        parse_settings("{\"Cmd\":null,\"User\":null,\"Healthcheck\":{\"Test\":[\"NONE\"]}}"),
        ERR_OK);
    assert_int_equal(config.cmd.count + config.user.len + config.health.command.count, 0);
}

static void an_invalid_setting_is_named(void **state)
{
    static const char *const CASES[][2] = {{"{\"Cmd\":\"ls\"}", "Cmd must be a list"},
                                           {"{\"Cmd\":[1]}", "Cmd must be a list of strings"},
                                           {"{\"User\":0}", "User must be a string"},
                                           {"{\"Env\":[\"=x\"]}", "Env must"},
                                           {"{\"Env\":[\"x\"]}", "Env must"},
                                           {"{\"Cmd\":[\"a\\u0000\"]}", "invalid"},
                                           {"{\"Healthcheck\":{\"Timeout\":-1}}", "Timeout must"},
                                           {"{\"Healthcheck\":{\"Test\":[\"CMD\"]}}", "Test must"},
                                           {"{", "line 1"}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_int_equal(parse_settings(CASES[i][0]), ERR_BAD_INPUT);
        assert_non_null(strstr(note.text, CASES[i][1]));
    }
    assert_int_equal(image_config_parse(BYTES_LITERAL("[]"), &arena, &config, &note),
                     ERR_BAD_INPUT);
}

static void a_name_selects_its_source(void **state)
{
    static const char *const CASES[][3] = {
        {"postgres:16", "docker://postgres:16", "docker.io"},
        {"grafana/loki", "docker://grafana/loki", "docker.io"},
        {"localhost/a", "docker://localhost/a", "localhost"},
        {"host:5000/a:1@sha256:ff", "docker://host:5000/a@sha256:ff", "host:5000"},
        {"host:5000/a@sha256:ff", "docker://host:5000/a@sha256:ff", "host:5000"},
        {"--help", "docker://--help", "docker.io"},
        {"oci:my images:1", "oci:my images:1", ""},
        {"docker-archive:a.tar", "docker-archive:a.tar", ""}};
    static const char *const INVALID[] = {"", "oci:", "a b", "@sha256:ff", "https://host/a", "a\n"};
    struct image_source source;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_true(image_source_parse(bytes_of_str(CASES[i][0]), &source));
        assert_string_equal(source.text, CASES[i][1]);
        assert_true(bytes_eq_str(source.registry, CASES[i][2]));
    }
    for (size_t i = 0; i < COUNT_OF(INVALID); i++) {
        assert_false(image_source_parse(bytes_of_str(INVALID[i]), &source));
    }
}

static void names_get_the_defaults_of_docker(void **state)
{
    static const char *const CASES[][4] = {
        {"postgres", "docker.io", "library/postgres", "latest"},
        {"index.docker.io/library/postgres:16", "docker.io", "library/postgres", "16"},
        {"gitea/gitea:1@sha256:ab", "docker.io", "gitea/gitea", "sha256:ab"},
        {"localhost:5000/app", "localhost:5000", "app", "latest"}};
    struct image_name name;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_true(image_name_parse(bytes_of_str(CASES[i][0]), &name));
        assert_string_equal(name.registry, CASES[i][1]);
        assert_string_equal(name.repository, CASES[i][2]);
        assert_string_equal(name.reference, CASES[i][3]);
    }
    assert_false(image_name_parse(BYTES_LITERAL("oci:images:web"), &name));
}

static enum err parse_manifest(int version, const char *layer, size_t count,
                               struct image_blob_digests *blobs)
{
    struct buf json;
    buf_init(&json, 65536);
    enum err err =
        buf_printf(&json, "{\"schemaVersion\":%d,\"config\":" DIGEST ",\"layers\":[", version);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = buf_printf(&json, "%s%s", i > 0 ? "," : "", layer);
    }
    assert_int_equal(err | buf_printf(&json, "]}"), ERR_OK);
    err = image_blobs_parse(buf_bytes(&json), blobs, &note);
    buf_done(&json);
    return err;
}

/* Tests the limit MANIFEST_LAYERS_MAX. */
static void a_manifest_lists_only_digests_within_the_limit(void **state)
{
    static struct image_blob_digests blobs;
    (void)state;
    assert_int_equal(parse_manifest(2, DIGEST, 127, &blobs), ERR_OK);
    assert_int_equal(blobs.count, 128);
    assert_string_equal(blobs.digests[127], HEX);
    assert_int_equal(parse_manifest(2, DIGEST, 128, &blobs), ERR_FULL);
    assert_int_equal(parse_manifest(2, DIGEST, 0, &blobs), ERR_BAD_INPUT);
    assert_int_equal(parse_manifest(1, DIGEST, 1, &blobs), ERR_BAD_INPUT);
    assert_int_equal(parse_manifest(2, "{\"digest\":\"sha256:../../etc/passwd\"}", 1, &blobs),
                     ERR_BAD_INPUT);
    assert_int_equal(parse_manifest(2, "{\"digest\":\"sha512:" HEX "\"}", 1, &blobs),
                     ERR_BAD_INPUT);
}

static void anonymous_volumes_are_the_paths_that_nothing_else_mounts(void **state)
{
    (void)state;
    const struct shape_item named = {.name = BYTES_LITERAL("pg:/var/lib/pg/")};
    const struct shape_item tmpfs = {.name = BYTES_LITERAL("/cache:size=1m")};
    const struct shape_item own[] = {{.name = BYTES_LITERAL("/var/lib/pg/wal")},
                                     {.name = BYTES_LITERAL("/data")}};
    const struct manifest manifest = {.volumes = {&named, 1},
                                      .container = {.tmpfs = {&tmpfs, 1}, .volumes = {own, 2}}};
    const struct bytes expected = BYTES_LITERAL("/var/lib/pg/wal\0/data\0/var/lib/pg2\0/b\0");
    assert_int_equal(parse_settings("{\"Volumes\":[\"data/\",\"/var/lib/pg/data\",\"/var/lib/pg2\","
                                    "\"/cache\",\"/\",\"/sys/fs/cgroup\",\"//a/./../b\"]}"),
                     ERR_OK);
    for (size_t excess = 0; excess <= 1; excess++) {
        struct buf paths;
        buf_init(&paths, expected.len - excess);
        assert_int_equal(image_list_anonymous_volumes(&config, &manifest, &paths),
                         excess == 0 ? ERR_OK : ERR_FULL);
        assert_int_equal(bytes_eq(buf_bytes(&paths), expected), excess == 0);
        buf_done(&paths);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_get_the_defaults_of_docker),
        cmocka_unit_test(all_settings_are_read),
        cmocka_unit_test(anonymous_volumes_are_the_paths_that_nothing_else_mounts),
        cmocka_unit_test(null_and_none_mean_absent),
        cmocka_unit_test(an_invalid_setting_is_named),
        cmocka_unit_test(a_name_selects_its_source),
        cmocka_unit_test(a_manifest_lists_only_digests_within_the_limit),
    };
    arena_init(&arena, 1024, IMAGE_CONFIG_BYTES_MAX);
    const int failures = cmocka_run_group_tests(tests, NULL, NULL);
    arena_done(&arena);
    return failures;
}
